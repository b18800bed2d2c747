//! Turns templates into plans for one store. The standard suite and the search both use this.
//!
//! ```text
//! parts.yaml, shapes.yaml -> catalog -+-> space -> a valid plan, or the reason why there is none
//!                         calibration -+
//! ```
//!
//! For example, `pause: { node: leader, for: 2E }` becomes a pause of 1.6 s for a store whose
//! failover takes 800 ms, and is refused for a store that reports no leader.

pub(crate) mod calibration;
pub(crate) mod catalog;
pub(crate) mod chores;
mod faults;
pub(crate) mod random;
pub(crate) mod space;
pub(crate) mod template;
pub(crate) mod variables;
mod walk;
