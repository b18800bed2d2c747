//! Checkers: pure functions from a history to a [`Judgement`].
//!
//! | checker | checks | assumes |
//! |---|---|---|
//! | [`linearizable`] | linearizability of registers and sets | nothing |
//! | [`list`] | linearizability of append-only lists | unique elements |
//! | [`counter`] | linearizability of counters | increments by one |
//! | [`queue`] | linearizability of queues | unique elements, a final read |
//! | [`transactions`] | serializability and weaker isolation levels | unique values |
//! | [`rw_register`] | strict serializability on registers, by search | nothing |
//! | [`staleness`] | bounds on stale reads | timestamps, or unique values |
//! | [`sessions`] | session guarantees | one writer per key |
//! | [`bank`] | that every read has the same total | transfers preserve it |
//! | [`unique_ids`] | that no ID is issued twice | nothing |
//! | [`lock`] | mutual exclusion and fencing tokens | one clock |
//! | [`eventual`] | the levels `eventual` and `regular` | final reads of all replicas |
//! | [`siblings`] | that exactly the concurrent writes remain | unique values |
//! | [`final_state`] | lost writes, and agreement of replicas | correct final reads |
//! | [`streams`] | logs, jobs and watches | see each module |
//! | [`answers`] | that successful responses are well-formed | nothing |
//!
//! [`registry`] chooses the checkers of a history, [`consistency`] decides a level, and [`imported`] judges
//! histories that no run recorded. [`recheck`] confirms their results with code that shares nothing with them.

pub mod answers;
pub mod bank;
pub mod check;
pub mod counter;
pub mod eventual;
pub mod final_state;
pub mod linearizable;
pub mod list;
pub mod lock;
pub mod observation;
pub mod queue;
pub mod recheck;
pub mod rw_register;
pub mod search;
pub mod sessions;
pub mod siblings;
pub mod staleness;
pub mod streams;
pub mod support;
pub mod transactions;
pub mod unique_ids;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
