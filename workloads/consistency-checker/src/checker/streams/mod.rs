//! Checkers of delivery guarantees: Kafka-style logs, job queues and watches.
//!
//! Each has a function `check` for its own type of operations, which the importers produce, and
//! `check_run`, which converts the history of a run to that type.

pub mod jobs;
pub mod log;
pub mod watches;
