//! The `queue` workload: enqueues and dequeues on a few FIFO queues. Each operation states the
//! position where we last saw the tail or head; see [`splitbrain_history::operation::queue`].
//!
//! Every fault causes dequeues with an unknown outcome, and these can hide data loss. For example,
//! if 5 is missing after a dequeue timed out, that dequeue may have taken it. So we retire queues
//! just like keys: we stop dequeuing from them, and their elements must still be there at the end.

use std::collections::BTreeSet;

use rand::RngExt;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, Reply, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::keys::Keys;
use super::{Generator, Workload};
use crate::OutOfRange;

/// The `queue` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct QueueSpec {
    /// The number of queues, from 1 to 1000, named `q0`, `q1` and so on.
    pub queues: u32,
}

impl Default for QueueSpec {
    fn default() -> Self {
        QueueSpec { queues: 4 }
    }
}

/// The maximum number of queues. We read each one on every node at the end, which takes time.
const QUEUES_MAX: u32 = 1_000;

/// The percentage of operations that are enqueues. It's just above half, so that the queues are
/// seldom empty, but stay short enough for a single final read each.
const ENQUEUE_PERCENT: u8 = 55;

impl Workload for QueueSpec {
    fn describe(&self) -> String {
        format!("queue, {}", counted(self.queues.into(), "queue"))
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[("queues", self.queues, 1, QUEUES_MAX, "each is read at the end")])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![Capability::Transaction, Capability::TransactionalDelete, Capability::List]
    }

    fn kinds(&self) -> Vec<OpKind> {
        vec![OpKind::Enqueue, OpKind::Dequeue]
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(QueueGenerator {
            random: seed.stream("workload"),
            queues: (0..self.queues).map(key).collect(),
            next_value: 1,
            tails: FxHashMap::default(),
            heads: FxHashMap::default(),
        })
    }

    fn final_reads(&self, written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        let queues: BTreeSet<Key> =
            (0..self.queues).map(key).chain(written.iter().cloned()).collect();
        queues.into_iter().map(|queue| Op::ReadQueue { queue, consistency }).collect()
    }
}

fn key(queue: u32) -> Key {
    Key::new(format!("q{queue}"))
}

struct QueueGenerator {
    random: Stream,
    queues: Keys,
    /// Unique across queues, so that a value identifies one operation.
    next_value: i64,
    /// Each queue's last observed tail and head position. A missing entry means
    /// 0.
    tails: FxHashMap<Key, u32>,
    heads: FxHashMap<Key, u32>,
}

impl Generator for QueueGenerator {
    fn next(&mut self, _client: ClientId) -> Option<Op> {
        let slot = self.random.random_range(0..self.queues.len());
        if self.random.random_range(0..100) >= ENQUEUE_PERCENT {
            let queue = self.queues.current(slot);
            let at = self.heads.get(&queue).copied().unwrap_or(0);
            return Some(Op::Dequeue { queue, at });
        }

        let queue = self.queues.for_write(slot);
        let at = self.tails.get(&queue).copied().unwrap_or(0);
        let value = Value(self.next_value);
        self.next_value += 1;
        Some(Op::Enqueue { queue, value, at })
    }

    fn retire_keys(&mut self) {
        self.queues.retire_recent();
    }

    fn completed(&mut self, _client: ClientId, op: &Op, outcome: &Outcome) {
        self.queues.completed(op, outcome);

        let (positions, at) = match op {
            Op::Enqueue { at, .. } => (&mut self.tails, *at),
            Op::Dequeue { at, .. } => (&mut self.heads, *at),
            _ => return,
        };
        let position = positions.entry(op.key().clone()).or_insert(0);
        match outcome {
            Outcome::Ok(Reply::Enqueued | Reply::Dequeued(Some(_))) => *position = at + 1,
            // The position may also move backwards, if the store lost data.
            Outcome::Ok(Reply::Missed { next }) => *position = *next,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    #[test]
    fn a_client_learns_the_positions_and_dequeues_in_order() {
        let mut generator = QueueSpec { queues: 1 }.generator(Seed(3));
        let (mut queue, mut head, mut tail): (VecDeque<Value>, u32, u32) = (VecDeque::new(), 5, 5);
        let (mut taken, mut missed) = (Vec::new(), 0);
        for _ in 0..500 {
            let op = generator.next(ClientId(0)).unwrap();
            let reply = match &op {
                Op::Enqueue { queue, .. } if *queue != key(0) => Reply::Enqueued,
                Op::Enqueue { value, at, .. } if *at == tail => {
                    queue.push_back(*value);
                    tail += 1;
                    Reply::Enqueued
                }
                Op::Enqueue { .. } => Reply::Missed { next: tail },
                Op::Dequeue { at, .. } if *at != head => Reply::Missed { next: head },
                Op::Dequeue { .. } => {
                    let first = queue.pop_front();
                    head += u32::from(first.is_some());
                    taken.extend(first);
                    Reply::Dequeued(first)
                }
                other => panic!("the queue workload does not {other}"),
            };
            missed += u32::from(matches!(reply, Reply::Missed { .. }));
            generator.completed(ClientId(0), &op, &Outcome::Ok(reply));
        }
        assert_eq!(missed, 2, "once at each end");
        assert!(taken.len() > 150 && taken.is_sorted(), "{}", taken.len());
    }

    #[test]
    fn a_retired_queue_gets_no_dequeue() {
        let mut generator = QueueSpec { queues: 1 }.generator(Seed(3));
        let enqueue = Op::Enqueue { queue: key(0), value: Value(1), at: 0 };
        generator.completed(ClientId(0), &enqueue, &Outcome::Ok(Reply::Enqueued));
        generator.retire_keys();

        assert!((0..100).all(|_| *generator.next(ClientId(0)).unwrap().key() != key(0)));
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        insta::assert_snapshot!(
            QueueSpec { queues: 0 }.validate().unwrap_err().to_string(),
            @"queues: expected 1 to 1000 (each is read at the end), got 0"
        );
    }
}
