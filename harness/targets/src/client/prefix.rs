//! Gives each run's keys a unique prefix, for stores whose data may outlive a run. Otherwise a
//! value left by an earlier run would look like a phantom.
//!
//! For example, a write to `r0` reaches the store as a write to `sb0123abcd-r0`. We add the prefix
//! just before encoding the request, so the history still says `r0`.

use async_trait::async_trait;
use splitbrain_history::operation::{Key, NodeId, Op, Outcome, Reply};
use splitbrain_record::Exchange;
use splitbrain_results::hash::sha256;

use super::interface::Client;

/// One run's key prefix, such as `sb0123abcd-`. We keep it short, because stores limit key length.
#[derive(Clone, Copy, Debug)]
pub struct KeyPrefix(u32);

impl KeyPrefix {
    /// Derives a run's prefix from its `{cluster}` token.
    pub(crate) fn for_cluster(token: &str) -> KeyPrefix {
        let hash = sha256(token);
        KeyPrefix(u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]))
    }

    /// Returns the key under which the store holds `key`.
    pub fn prepend_to(self, key: &Key) -> Key {
        Key::new(format!("sb{:08x}-{key}", self.0))
    }

    /// Strips the prefix from a stored key. Returns `None` if the key belongs to another run.
    pub fn remove(self, key: &Key) -> Option<Key> {
        key.as_str().strip_prefix(self.prepend_to(&Key::new("")).as_str()).map(Key::new)
    }

    /// Makes an idempotency key unique to this run, since the store may remember earlier runs' keys
    /// too. A number can't take a prefix, so we XOR the prefix's 32 bits into the number's bits 20
    /// to 51. Distinct numbers stay distinct.
    fn add_to_idempotency_key(self, number: u64) -> u64 {
        number ^ (u64::from(self.0) << 20)
    }

    /// Adds this run's prefix to every key in an operation, so that it doesn't touch data left by
    /// earlier runs.
    fn add_to(self, op: &mut Op) {
        op.rename_keys(&|key| self.prepend_to(key));
    }

    /// Returns an operation as the store gets it. Emptying a store need not make it forget
    /// idempotency keys, so they are unique to this run even without `prefixes_keys`.
    fn apply(self, op: &Op, prefixes_keys: bool) -> Op {
        let mut op = op.clone();
        if let Op::Once { request, .. } = &mut op {
            request.0 = self.add_to_idempotency_key(request.0);
        }
        if prefixes_keys {
            self.add_to(&mut op);
        }
        op
    }
}

/// A client that adds the prefix to the keys it sends, and strips it from the keys it receives.
pub(crate) struct PrefixedClient {
    pub prefix: KeyPrefix,
    /// If `false`, only idempotency keys change.
    pub prefixes_keys: bool,
    pub client: Box<dyn Client>,
}

impl PrefixedClient {
    fn sent(&self, op: &Op) -> Op {
        self.prefix.apply(op, self.prefixes_keys)
    }

    fn received(&self, mut outcome: Outcome) -> Outcome {
        if let Outcome::Ok(Reply::Watched(watched)) = &mut outcome {
            // Leave a key without our prefix unchanged. We didn't watch it, and the checker should
            // see that.
            for event in &mut watched.events {
                event.key = self.prefix.remove(&event.key).unwrap_or_else(|| event.key.clone());
            }
        }
        outcome
    }
}

#[async_trait]
impl Client for PrefixedClient {
    async fn call(&mut self, op: &Op) -> Outcome {
        let op = self.sent(op);
        let outcome = self.client.call(&op).await;
        self.received(outcome)
    }

    async fn call_final(&mut self, op: &Op) -> Outcome {
        let op = self.sent(op);
        let outcome = self.client.call_final(&op).await;
        self.received(outcome)
    }

    fn redirected_to(&self) -> Option<NodeId> {
        self.client.redirected_to()
    }

    fn last_answer(&self) -> String {
        self.client.last_answer()
    }

    fn take_exchanges(&mut self) -> Vec<Exchange> {
        self.client.take_exchanges()
    }

    fn is_torn(&self) -> bool {
        self.client.is_torn()
    }

    fn as_curl(&self, op: &Op) -> Option<String> {
        self.client.as_curl(&self.sent(op))
    }

    fn session_position(&self) -> Option<String> {
        self.client.session_position()
    }

    fn resume_session(&mut self, position: Option<String>) {
        self.client.resume_session(position);
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::{Condition, RequestKey, Step, Transaction, Value};

    use super::*;

    #[test]
    fn two_runs_share_no_idempotency_key_even_if_they_share_their_other_keys() {
        let append = Box::new(Op::Append { key: Key::new("l0"), value: Value(1) });
        let once = Op::Once { request: RequestKey(1), op: append };

        let [one, another] =
            ["one", "another"].map(|run| KeyPrefix::for_cluster(run).apply(&once, false));
        assert_eq!(one.key(), another.key());
        assert_ne!(one, another);
    }

    #[test]
    fn every_key_of_a_transaction_gets_the_prefix_of_its_run() {
        let (prefix, key) = (KeyPrefix::for_cluster("one"), Key::new("k"));
        let mut op = Op::Transaction(Box::new(Transaction {
            conditions: vec![Condition(key.clone(), None)],
            then: vec![Step::Write(key.clone(), Value(1))],
            otherwise: vec![Step::Read(key.clone())],
        }));
        prefix.add_to(&mut op);
        let stored = prefix.prepend_to(&key);
        assert_eq!(op.keys(), [&stored; 3]);
        assert_eq!(prefix.remove(&stored), Some(key));
        assert_eq!(KeyPrefix::for_cluster("another").remove(&stored), None);
    }
}
