//! Checks the final reads, which happen after the faults are healed and the load has stopped.
//!
//! The final audit asks whether the replicas are equal, and whether the writes are durable. For
//! example, suppose `x=1` and then `x=2` are acknowledged. If only n3 ends with `x=1`, the replicas
//! diverged. If the whole cluster ends with `x=1`, a write was lost.
//!
//! [`agreement`] compares the replicas. Durability is checked the same way for every workload:
//! [`final_reads`] selects the reads that count, a rule for the data type says what happened to
//! each acknowledged write, and [`tally`] produces the judgement.
//!
//! | data | rule |
//! |---|---|
//! | registers, sets and lists with a single write order | [`lost_write`] |
//! | registers with deletes or conflicts; merged sets and lists | [`crate::final_state::eventual`] |
//! | sets whose missing elements were read by key | [`unlisted`] |
//! | registers in transactions | [`transactional`] |
//! | accounts | `types/bank/transfers.rs` |
//! | counters | `types/counter/sums.rs` |
//! | siblings | [`crate::types::siblings`] |
//!
//! The queue and log checkers find losses themselves, and only use the tally for its counts.
//! [`batches`] checks that no batch was kept in part.

pub mod agreement;
pub(crate) mod batches;
pub mod eventual;
pub mod final_reads;
pub mod lost_write;
pub(crate) mod tally;
pub(crate) mod transactional;
pub(crate) mod unanswered;
pub mod unlisted;
