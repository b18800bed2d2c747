//! Checkers of the final reads, which run after the faults are healed and the load has stopped.
//!
//! They answer two questions of the final audit. [`agreement`] decides whether the replicas are equal.
//! Whether the writes are durable is decided in the same way for every workload: [`final_reads`] selects
//! the reads that count, a rule for the type of data says what became of each acknowledged write, and
//! [`tally`] makes the judgement.
//!
//! | data | rule |
//! |---|---|
//! | registers, sets and lists with one order of writes | [`lost_write`] |
//! | registers with deletes or conflicts; merged sets and lists | [`crate::final_state::eventual`] |
//! | registers in transactions | [`transactional`] |
//! | accounts | `types/bank/transfers.rs` |
//! | counters | `types/counter/sums.rs` |
//! | siblings | [`crate::types::siblings`] |
//!
//! The checkers of queues and logs find losses themselves, and use the tally only for its counts.

pub mod agreement;
pub mod eventual;
pub mod final_reads;
pub mod lost_write;
pub(crate) mod tally;
pub(crate) mod transactional;
pub(crate) mod unanswered;
