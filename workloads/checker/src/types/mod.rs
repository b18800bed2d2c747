//! The checkers of data types with guarantees of their own.
//!
//! | checker | checks | assumes |
//! |---|---|---|
//! | [`counter`] | linearizability of counters | increments by one |
//! | [`queue`] | linearizability of queues | unique elements, a final read |
//! | [`bank`] | that every read has the same total | transfers preserve it |
//! | [`unique_ids`] | that no ID is issued twice | nothing |
//! | [`lock`] | mutual exclusion and fencing tokens | one clock |
//! | [`siblings`] | that exactly the concurrent writes remain | unique values |
//! | [`log`], [`jobs`], [`watches`] | delivery guarantees | see each module |

pub mod bank;
pub mod counter;
pub mod jobs;
pub mod lock;
pub mod log;
pub mod queue;
pub mod siblings;
pub mod unique_ids;
pub mod watches;
