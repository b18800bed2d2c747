//! Divides the idempotency keys among everything in a run that sends them.
//!
//! A store may remember a key for good, and respond to any later request with that key by repeating
//! its first response. So each sender numbers its own requests, and gets a range of keys that no
//! number can leave. For example, request 7 is `q7` in the load of `idempotent-retry`, and
//! `q10000000007` among the audit's rewrites.

use splitbrain_history::Kind;
use splitbrain_history::operation::RequestKey;

/// The size of each sender's range. A round number keeps the request's number readable.
const RANGE: u64 = 10_000_000_000;

const _: () = assert!(RANGE > u32::MAX as u64);

/// A part of a run that sends requests with idempotency keys. A run has each workload at most once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    /// The load of `idempotent-retry`.
    Retries,
    /// The audit's rewrites for `idempotent-retry`.
    RetriesAudit,
    /// The preflight check for `idempotent-retry`.
    RetriesPreflight,
    /// The load of `jobs`. The audit only repeats its requests.
    Jobs,
    /// The preflight check for `jobs`.
    JobsPreflight,
}

impl Sender {
    /// Returns the sender for a workload's preflight check, if the workload uses idempotency keys.
    pub fn for_preflight(kind: &Kind) -> Option<Sender> {
        match kind {
            Kind::IdempotentRetry => Some(Sender::RetriesPreflight),
            Kind::Jobs => Some(Sender::JobsPreflight),
            _ => None,
        }
    }

    /// Returns the key for this sender's request with this number.
    pub fn key(self, number: u32) -> RequestKey {
        RequestKey(self as u64 * RANGE + u64::from(number))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use splitbrain_history::operation::Capability;

    use super::*;
    use crate::{WORKLOADS, WorkloadSpec};

    #[test]
    fn every_workload_with_idempotency_keys_has_its_own_range_for_the_preflight() {
        let mut senders = Vec::new();
        for (name, _) in WORKLOADS.into_iter().filter(|(name, _)| *name != "commands") {
            let workload: WorkloadSpec = serde_json::from_value(json!({ name: {} })).unwrap();
            if workload.needs().contains(&Capability::IdempotencyKey) {
                senders.push(Sender::for_preflight(&workload.kind()).expect(name));
            }
        }
        assert_eq!(senders, [Sender::RetriesPreflight, Sender::JobsPreflight]);
    }
}
