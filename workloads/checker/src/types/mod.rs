//! Checkers for data types that have their own guarantees.
//!
//! Knowing the data type lets us avoid the general search, or check a guarantee other than
//! linearizability. For example, if two counter increments both return 5, an update was lost, and
//! we don't have to try any orders to see that.
//!
//! | checker | checks | assumes |
//! |---|---|---|
//! | [`counter`] | that counters are linearizable | increments by one |
//! | [`queue`] | that queues are linearizable | unique elements, a final read |
//! | [`bank`] | that every read has the same total | transfers preserve the total |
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
