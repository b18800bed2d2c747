//! Checkers of delivery guarantees: Kafka-style logs, job queues and watches.
//!
//! No built-in workload produces these histories; they are imported from Jepsen tests.

pub mod jobs;
pub mod log;
pub mod watches;
