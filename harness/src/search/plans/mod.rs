//! Turns templates into plans for one store. The standard suite and the search both use this.
//!
//! ```text
//! parts.yaml, shapes.yaml -> catalog -+-> space -> a valid plan, or the reason why there is none
//!                         calibration -+
//! ```
//!
//! For example, `pause: { node: leader, for: 2E }` becomes a pause of 1.6 s for a store whose
//! failover takes 800 ms, and is refused for a store that reports no leader.

pub(super) mod calibration;
pub(super) mod catalog;
mod faults;
pub(super) mod random;
pub(super) mod space;
mod steps;
pub(super) mod template;
mod variables;
