//! Implements queues on any target with conditional transactions, one request per operation.
//!
//! A queue `q` consists of these keys:
//!
//! ```text
//! q/0000000004, q/0000000005   the elements, by position
//! q.head = 4                   the first element's position; absent means 0
//! q.tail = 6                   the next enqueue's position; absent means 0
//! ```
//!
//! Like a compare-and-set, each operation states the position that it expects. An enqueue succeeds
//! if the tail is at that position, and a dequeue if that position holds an element. Positions are
//! never reused and are emptied in order, so an occupied position that isn't beyond the head must
//! be the head.
//!
//! An operation with an outdated position changes nothing and returns the current position; clients
//! never retry on their own. In the queue above, an enqueue at 6 succeeds, while a dequeue at 3
//! finds nothing and learns that the head is now 4.

use super::{Condition, Key, Op, Reply, Step, StepReply, Transaction, Value};

/// Translates a queue operation to a transaction or list. Returns `None` for any other operation.
///
/// A queue has one key per element, plus the keys `head` and `tail`, which hold the next dequeue
/// and enqueue positions. `at` is the position that the client expects. If it's outdated, the
/// transaction changes nothing and reads the current position instead.
pub fn encoded(op: &Op) -> Option<Op> {
    Some(match op {
        // The condition is that the tail is at the position `at`. An absent tail means 0.
        Op::Enqueue { queue, value, at } => transaction(Transaction {
            conditions: vec![Condition(tail(queue), (*at > 0).then(|| number(*at)))],
            then: vec![
                Step::Write(element(queue, *at), *value),
                Step::Write(tail(queue), number(at + 1)),
            ],
            otherwise: vec![Step::Read(tail(queue))],
        }),
        // The condition is that the position is empty, so `otherwise` is the branch that dequeues.
        Op::Dequeue { queue, at } => transaction(Transaction {
            conditions: vec![Condition(element(queue, *at), None)],
            then: vec![Step::Read(head(queue))],
            otherwise: vec![
                Step::Read(element(queue, *at)),
                Step::Delete(element(queue, *at)),
                Step::Write(head(queue), number(at + 1)),
            ],
        }),
        Op::ReadQueue { queue, consistency } => {
            Op::List { prefix: Key::new(format!("{queue}/")), consistency: *consistency }
        }
        _ => return None,
    })
}

/// Translates the reply to an [`encoded`] operation back. Returns `None` if the reply does not fit.
pub fn decoded(op: &Op, reply: Reply) -> Option<Reply> {
    Some(match (op, reply) {
        (Op::Enqueue { .. }, Reply::Transacted { succeeded: true, .. }) => Reply::Enqueued,
        (Op::Enqueue { .. }, Reply::Transacted { succeeded: false, results }) => {
            Reply::Missed { next: position(&results)? }
        }
        (Op::Dequeue { .. }, Reply::Transacted { succeeded: false, results }) => {
            match results.first() {
                Some(StepReply::Read(Some(value))) => Reply::Dequeued(Some(*value)),
                _ => return None,
            }
        }
        (Op::Dequeue { at, .. }, Reply::Transacted { succeeded: true, results }) => {
            match position(&results)? {
                head if head == *at => Reply::Dequeued(None),
                next => Reply::Missed { next },
            }
        }
        (Op::ReadQueue { .. }, reply @ Reply::Listed(_)) => reply,
        _ => return None,
    })
}

fn transaction(transaction: Transaction) -> Op {
    Op::Transaction(Box::new(transaction))
}

fn head(queue: &Key) -> Key {
    Key::new(format!("{queue}.head"))
}

fn tail(queue: &Key) -> Key {
    Key::new(format!("{queue}.tail"))
}

/// Returns an element's key. It's zero-padded, so that keys sort by position.
fn element(queue: &Key, at: u32) -> Key {
    Key::new(format!("{queue}/{at:010}"))
}

fn number(at: u32) -> Value {
    Value(i64::from(at))
}

fn position(results: &[StepReply]) -> Option<u32> {
    match results {
        [StepReply::Read(None)] => Some(0),
        [StepReply::Read(Some(at))] => u32::try_from(at.0).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::operation::Consistency;

    /// An in-memory store that executes [`encoded`] operations.
    #[derive(Default)]
    struct Map(BTreeMap<Key, Value>);

    impl Map {
        fn ask(&mut self, op: &Op) -> Reply {
            let reply = match encoded(op).expect("an operation on a queue") {
                Op::List { prefix, .. } => {
                    let under =
                        |entry: &(&Key, &Value)| entry.0.as_str().starts_with(prefix.as_str());
                    Reply::Listed(self.0.iter().filter(under).map(|entry| *entry.1).collect())
                }
                Op::Transaction(transaction) => {
                    let holds =
                        |condition: &Condition| self.0.get(&condition.0).copied() == condition.1;
                    let succeeded = transaction.conditions.iter().all(holds);
                    let steps = transaction.side(succeeded).to_vec();
                    let results = steps.iter().map(|step| self.step(step)).collect();
                    Reply::Transacted { succeeded, results }
                }
                other => panic!("no target has to know {other}"),
            };
            decoded(op, reply).expect("an answer")
        }

        fn step(&mut self, step: &Step) -> StepReply {
            match step {
                Step::Read(key) => return StepReply::Read(self.0.get(key).copied()),
                Step::Write(key, value) => self.0.insert(key.clone(), *value),
                Step::Delete(key) => self.0.remove(key),
                other => panic!("no queue needs {other}"),
            };
            StepReply::Done
        }
    }

    #[test]
    fn elements_leave_in_order_and_an_outdated_position_returns_the_current_one() {
        let queue = Key::new("q0");
        let add = |value, at| Op::Enqueue { queue: queue.clone(), value: Value(value), at };
        let take = |at| Op::Dequeue { queue: queue.clone(), at };
        let mut map = Map::default();
        assert_eq!(map.ask(&take(0)), Reply::Dequeued(None));
        assert_eq!(map.ask(&add(7, 0)), Reply::Enqueued);
        assert_eq!(map.ask(&add(8, 0)), Reply::Missed { next: 1 });
        assert_eq!(map.ask(&add(9, 1)), Reply::Enqueued);
        let consistency = Consistency::Linearizable;
        let all = Op::ReadQueue { queue: queue.clone(), consistency };
        assert_eq!(map.ask(&all), Reply::Listed(vec![Value(7), Value(9)]));
        assert_eq!(map.ask(&take(0)), Reply::Dequeued(Some(Value(7))));
        assert_eq!(map.ask(&take(0)), Reply::Missed { next: 1 });
        assert_eq!(map.ask(&take(1)), Reply::Dequeued(Some(Value(9))));
        assert_eq!(map.ask(&take(2)), Reply::Dequeued(None));
        assert_eq!(map.ask(&all), Reply::Listed(vec![]));
    }

    #[test]
    fn a_reply_of_the_wrong_form_is_not_decoded() {
        let op = Op::Dequeue { queue: Key::new("q0"), at: 0 };
        assert_eq!(decoded(&op, Reply::Written), None);
        let nothing = Reply::Transacted { succeeded: false, results: Vec::new() };
        assert_eq!(decoded(&op, nothing), None);
        assert_eq!(encoded(&Op::Delete { key: Key::new("q0") }), None);
    }
}
