//! Collects a response's body within a memory budget that all clients share.
//!
//! For example, if a node sends endless responses to 30 clients, they get 256 MiB between them. The
//! limits are ours and not the store's fault, so an operation that exceeds one has an unknown outcome.

use std::io::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering};

use flate2::write::MultiGzDecoder;
use reqwest::header::{CONTENT_ENCODING, HeaderMap};
use splitbrain_history::operation::{Outcome, Reason};

use super::answer::malformed;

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
    /// Present if the body is compressed with gzip.
    gzip: Option<MultiGzDecoder<Vec<u8>>>,
    has_input: bool,
}

impl Body {
    pub(super) fn new(headers: &HeaderMap) -> Body {
        let encoding = headers.get(CONTENT_ENCODING);
        let is_gzip = encoding.is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"gzip"));
        let gzip = is_gzip.then(|| MultiGzDecoder::new(Vec::new()));
        Body { bytes: Vec::new(), budget: &BUDGET, reserved: 0, gzip, has_input: false }
    }

    /// Decodes and appends a chunk.
    pub(super) fn extend(&mut self, chunk: &[u8]) -> Result<(), Outcome> {
        self.has_input |= !chunk.is_empty();
        if self.gzip.is_none() {
            return self.append(chunk);
        }

        // Each piece can grow a thousandfold, and must fit into the budget before the next one.
        for piece in chunk.chunks(1024) {
            let Some(gzip) = &mut self.gzip else { break };
            gzip.write_all(piece).and_then(|()| gzip.flush()).map_err(|_| undecodable())?;
            let decoded = std::mem::take(gzip.get_mut());
            self.append(&decoded)?;
        }
        Ok(())
    }

    /// Returns whether a compressed body has ended in the middle of a member.
    pub(super) fn is_unfinished(&mut self) -> bool {
        self.has_input && self.gzip.as_mut().is_some_and(|gzip| gzip.try_finish().is_err())
    }

    /// Waiting for the budget instead of failing would look like a slow store.
    fn append(&mut self, chunk: &[u8]) -> Result<(), Outcome> {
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

pub(super) fn undecodable() -> Outcome {
    malformed("a compressed body that cannot be decoded")
}

/// Returns the outcome for a response that exceeds one of our limits.
pub(super) fn too_large() -> Outcome {
    Outcome::Info(Reason::new(Reason::TOO_LARGE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_of_a_gzip_body_is_read() {
        let member = |text: &str| {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), Default::default());
            encoder.write_all(text.as_bytes()).unwrap();
            encoder.finish().unwrap()
        };
        let bytes = [member("7"), member("001")].concat();
        let received = |bytes: &[u8], size| {
            let mut body =
                Body::new(&HeaderMap::from_iter([(CONTENT_ENCODING, "gzip".parse().unwrap())]));
            bytes.chunks(size).for_each(|chunk| body.extend(chunk).unwrap());
            (!body.is_unfinished()).then(|| body.into_text())
        };

        for size in [1, 7, 4096] {
            assert_eq!(received(&bytes, size).as_deref(), Some("7001"));
        }
        assert_eq!(received(&bytes[..bytes.len() - 3], 4096), None);
        assert_eq!(received(&[], 1).as_deref(), Some(""));
    }

    #[test]
    fn large_bodies_share_the_budget_and_small_ones_need_none() {
        static SMALL_BUDGET: AtomicUsize = AtomicUsize::new(ALWAYS_ALLOWED);
        let body = || {
            let mut body = Body::new(&HeaderMap::new());
            body.budget = &SMALL_BUDGET;
            body
        };
        let large = vec![0; 2 * ALWAYS_ALLOWED];

        let mut first = body();
        assert_eq!(first.extend(&large), Ok(()));
        assert_eq!(body().extend(&large), Err(too_large()));
        assert_eq!(body().extend(&large[..ALWAYS_ALLOWED]), Ok(()));

        drop(first);
        assert_eq!(body().extend(&large), Ok(()));
    }
}
