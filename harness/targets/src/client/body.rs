//! Collects a response's body within a memory budget that all clients share.
//!
//! For example, if a node sends endless responses to 30 clients, they get 256 MiB between them. The
//! limits are ours and not the store's fault, so an operation that exceeds one has an unknown outcome.

use std::sync::atomic::{AtomicUsize, Ordering};

use splitbrain_history::operation::{Outcome, Reason};

/// The largest body, after decompression.
pub(super) const BODY_MAX: usize = 64 << 20;

/// A body of this size is always read, so that large responses never fail the ordinary ones.
const ALWAYS_ALLOWED: usize = 64 << 10;

/// The bytes that are left for larger bodies.
static BUDGET: AtomicUsize = AtomicUsize::new(4 * BODY_MAX);

/// A body that is being received.
pub(super) struct Body {
    pub(super) bytes: Vec<u8>,
    budget: &'static AtomicUsize,
    /// How much of the budget this body holds until it is dropped.
    reserved: usize,
}

impl Body {
    pub(super) fn new() -> Body {
        Body { bytes: Vec::new(), budget: &BUDGET, reserved: 0 }
    }

    /// Appends a chunk. Waiting for the budget instead of failing would look like a slow store.
    pub(super) fn extend(&mut self, chunk: &[u8]) -> Result<(), Outcome> {
        let length = self.bytes.len() + chunk.len();
        if length > BODY_MAX {
            return Err(too_large());
        }

        let needed = length.saturating_sub(ALWAYS_ALLOWED + self.reserved);
        let take = |left: usize| left.checked_sub(needed);
        if self.budget.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).is_err() {
            return Err(too_large());
        }

        self.reserved += needed;
        self.bytes.extend_from_slice(chunk);
        Ok(())
    }

    pub(super) fn into_text(mut self) -> String {
        let text = String::from_utf8(std::mem::take(&mut self.bytes));
        text.unwrap_or_else(|invalid| String::from_utf8_lossy(invalid.as_bytes()).into_owned())
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        self.budget.fetch_add(self.reserved, Ordering::Relaxed);
    }
}

/// Returns the outcome for a response that exceeds one of our limits.
pub(super) fn too_large() -> Outcome {
    Outcome::Info(Reason::new("response-too-large"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bodies_share_the_budget_and_small_ones_need_none() {
        static SMALL_BUDGET: AtomicUsize = AtomicUsize::new(ALWAYS_ALLOWED);
        let body = || Body { bytes: Vec::new(), budget: &SMALL_BUDGET, reserved: 0 };
        let large = vec![0; 2 * ALWAYS_ALLOWED];

        let mut first = body();
        assert_eq!(first.extend(&large), Ok(()));
        assert_eq!(body().extend(&large), Err(too_large()));
        assert_eq!(body().extend(&large[..ALWAYS_ALLOWED]), Ok(()));

        drop(first);
        assert_eq!(body().extend(&large), Ok(()));
    }
}
