//! The `idempotent-retry` workload: clients append to lists under an idempotency key, and resend
//! the request after a lost response, or sometimes after a successful one.
//!
//! For example, appending 5 under the key `q5` times out because the leader crashes, so we resend
//! it. If the first attempt took effect but the new leader doesn't know `q5`, the list ends up with
//! 5 twice. Each retry is a separate operation in the history, because clients never retry on their
//! own.

use std::collections::{BTreeSet, VecDeque};

use rand::RngExt;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, RequestKey, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::{Generator, Workload};
use crate::OutOfRange;
use crate::request_keys::Sender;

/// The `idempotent-retry` workload's parameters.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct IdempotentRetrySpec {
    /// The total number of lists, from 1 to 10000, named `l0`, `l1` and so on. Clients stop when
    /// all are full. Default: no limit.
    pub keys: Option<u32>,
    /// The maximum number of elements per list, from 1 to 5000.
    pub elements: u32,
    /// The percentage of operations that read a list, up to 90.
    pub reads: u8,
    /// The percentage of acknowledged requests that are resent. Unless it is 0, the last request
    /// before each fault and heal is also resent.
    pub again: u8,
    /// The minimum number of new requests, up to 10000, between an acknowledged request and its
    /// repetition. It does not apply once the lists are full.
    pub apart: u32,
}

impl Default for IdempotentRetrySpec {
    fn default() -> Self {
        IdempotentRetrySpec { keys: None, elements: 100, reads: 20, again: 10, apart: 0 }
    }
}

/// The maximum number of lists. We read each one on every node at the end, which takes time.
const KEYS_MAX: u32 = 10_000;

/// The maximum list length. The built-in store limits values to 64 KiB, or about 6,000 ten-digit
/// elements.
const ELEMENTS_MAX: u32 = 5_000;

/// The maximum number of attempts per request, so that retries end when the store is down.
const SENDINGS_MAX: u8 = 4;

/// The maximum for `apart`. The built-in store only remembers idempotency keys from its last
/// 100,000 log entries, up to 16 MiB, and other operations use log entries too.
const APART_MAX: u32 = 10_000;

impl Workload for IdempotentRetrySpec {
    fn describe(&self) -> String {
        let lists = self.keys.map_or("lists".to_string(), |keys| counted(keys.into(), "list"));
        format!("idempotent-retry, {lists} of up to {}", counted(self.elements.into(), "element"))
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[
            ("keys", self.keys.unwrap_or(1), 1, KEYS_MAX, "each is read at the end"),
            ("elements", self.elements, 1, ELEMENTS_MAX, "one value holds the whole list"),
            ("reads", u32::from(self.reads), 0, 90, "a run that appends little proves little"),
            ("again", u32::from(self.again), 0, 100, "this is a percentage"),
            ("apart", self.apart, 0, APART_MAX, "a store is allowed to forget old keys"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![Capability::ListAppend, Capability::IdempotencyKey]
    }

    fn kinds(&self) -> Vec<OpKind> {
        match self.reads {
            0 => vec![OpKind::Append],
            _ => vec![OpKind::Append, OpKind::ReadList],
        }
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(RetryGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            appended: 0,
            position: 0,
            resend_now: VecDeque::new(),
            resend_later: VecDeque::new(),
            attempts: FxHashMap::default(),
            last_done: None,
        })
    }

    fn final_reads(&self, written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        written.iter().map(|key| Op::ReadList { key: key.clone(), consistency }).collect()
    }
}

fn key(list: u32) -> Key {
    Key::new(format!("l{list}"))
}

struct RetryGenerator {
    spec: IdempotentRetrySpec,
    random: Stream,
    /// The number of elements appended to all lists, which fill up in order.
    appended: u32,
    /// Like `appended`, but also counting the unused room in retired lists.
    position: u32,
    /// The requests to resend as soon as possible.
    resend_now: VecDeque<Op>,
    /// The requests to resend once `appended` reaches their number.
    resend_later: VecDeque<(u32, Op)>,
    /// The attempt count for each request that may still be resent.
    attempts: FxHashMap<RequestKey, u8>,
    /// The last acknowledged request that we didn't schedule for resending.
    last_done: Option<Op>,
}

impl RetryGenerator {
    /// Returns the number of elements that all lists can hold together.
    fn capacity(&self) -> u32 {
        self.spec.keys.map_or(u32::MAX, |keys| keys * self.spec.elements)
    }

    /// Removes and returns a request that is due for resending. Once the lists are full, all
    /// requests are due.
    fn take_due_request(&mut self) -> Option<Op> {
        if let Some(op) = self.resend_now.pop_front() {
            return Some(op);
        }

        let (due, _) = self.resend_later.front()?;
        if *due > self.appended && self.appended != self.capacity() {
            return None;
        }
        self.resend_later.pop_front().map(|(_, op)| op)
    }
}

impl Generator for RetryGenerator {
    fn next(&mut self, _client: ClientId) -> Option<Op> {
        if let Some(op) = self.take_due_request() {
            return Some(op);
        }

        let capacity = self.capacity();
        let list = self.position.min(capacity - 1) / self.spec.elements;
        if self.random.random_range(0..100) < self.spec.reads {
            let consistency = Consistency::Linearizable;
            return Some(Op::ReadList { key: key(list), consistency });
        }
        if self.appended == capacity {
            return None;
        }

        self.appended += 1;
        self.position += 1;
        let op = Op::Append { key: key(list), value: Value(self.appended.into()) };
        Some(Op::Once { request: Sender::Retries.key(self.appended), op: Box::new(op) })
    }

    /// Resends the last request, to test that the store remembers its key across the fault. Also
    /// moves on to the next list, unless the number of lists is limited and we'd run out too early.
    fn retire_keys(&mut self) {
        if self.spec.again > 0
            && let Some(op @ Op::Once { request, .. }) = self.last_done.take()
        {
            self.attempts.insert(request, 1);
            self.resend_now.push_back(op);
        }

        if self.spec.keys.is_none() {
            self.position = self.position.next_multiple_of(self.spec.elements);
        }
    }

    /// Decides whether and when to resend a request with the same idempotency key. A delayed resend
    /// is due after `spec.apart` new requests, as counted by `appended`.
    fn completed(&mut self, _client: ClientId, op: &Op, outcome: &Outcome) {
        let Op::Once { request, .. } = op else { return };

        // If a resend was rejected, e.g. during an outage, try again later, to test whether the
        // store remembers the key across the outage. We skip this for a limited load: it only ends
        // when there's nothing left to send, so the retries could go on forever.
        let is_repetition = self.attempts.contains_key(request);
        let is_load_unlimited = self.spec.keys.is_none();
        if is_repetition && matches!(outcome, Outcome::Fail(_)) && is_load_unlimited {
            let due = self.appended.saturating_add(self.spec.apart.max(1));
            self.resend_later.push_back((due, op.clone()));
            return;
        }

        // `self.attempts` counts how often we sent a request, and only keeps requests that we'll
        // send again.
        let attempts = self.attempts.remove(request).unwrap_or(0) + 1;
        // After a lost response, retry at once, as a real client would.
        let is_lost = matches!(outcome, Outcome::Info(_));
        // Some acknowledged requests are repeated once, to see whether the store remembers their keys.
        let will_repeat = matches!(outcome, Outcome::Ok(_))
            && attempts == 1
            && self.random.random_range(0..100) < self.spec.again;

        if is_lost && attempts < SENDINGS_MAX {
            self.attempts.insert(*request, attempts);
            self.resend_now.push_back(op.clone());
        } else if will_repeat {
            self.attempts.insert(*request, attempts);
            let due = self.appended.saturating_add(self.spec.apart);
            self.resend_later.push_back((due, op.clone()));
        } else if matches!(outcome, Outcome::Ok(_)) {
            // `retire_keys` sends this request again at the next fault or heal.
            self.last_done = Some(op.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use splitbrain_history::operation::{Reason, Reply};

    use super::*;

    /// Returns each request's attempt count, given that every attempt has this outcome.
    fn sendings(outcome: &Outcome) -> HashMap<RequestKey, u32> {
        let spec = IdempotentRetrySpec { keys: Some(4), elements: 50, ..Default::default() };
        let mut generator = spec.generator(Seed(1));
        let mut sent = HashMap::new();
        while let Some(op) = generator.next(ClientId(0)) {
            if let Op::Once { request, .. } = &op {
                *sent.entry(*request).or_insert(0) += 1;
                generator.completed(ClientId(0), &op, outcome);
            }
        }
        sent
    }

    #[test]
    fn indeterminate_requests_are_retried_a_limited_number_of_times() {
        let sent = sendings(&Outcome::Info(Reason::new("timeout")));
        assert_eq!(sent.len(), 200);
        assert!(
            sent.values().all(|count| (2..=u32::from(SENDINGS_MAX)).contains(count)),
            "{sent:?}"
        );
    }

    #[test]
    fn some_acknowledged_requests_are_repeated() {
        let sent = sendings(&Outcome::Ok(Reply::Appended));
        let twice = sent.values().filter(|count| **count == 2).count();
        assert!((5..50).contains(&twice), "{twice}");
        assert!(sent.values().all(|count| *count <= 2));
    }

    #[test]
    fn repetitions_come_the_configured_number_of_requests_later() {
        let spec =
            IdempotentRetrySpec { keys: Some(4), elements: 50, reads: 0, again: 50, apart: 30 };
        let mut generator = spec.generator(Seed(1));
        let (mut last_new, mut repeated) = (0, 0);
        while let Some(op) = generator.next(ClientId(0)) {
            let Op::Once { request, .. } = &op else { panic!("nothing is read") };
            if request.0 > last_new {
                last_new = request.0;
            } else {
                repeated += 1;
                assert!(last_new >= request.0 + 30 || last_new == 200, "{request} at {last_new}");
            }
            generator.completed(ClientId(0), &op, &Outcome::Ok(Reply::Appended));
        }
        assert!((60..140).contains(&repeated), "{repeated} of 200");
    }

    #[test]
    fn failed_requests_are_not_retried() {
        let sent = sendings(&Outcome::Fail(Reason::new("no-leader")));
        assert!(sent.values().all(|count| *count == 1));
    }
}
