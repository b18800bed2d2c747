//! Trials: short sequences of operations that show whether a store and its client understand each
//! other. The preflight and `splitbrain driver test` share them.
//!
//! A trial needs to succeed only once, and expects only what a wrong description would break. A
//! store that is sometimes wrong, applies a write twice or grants a lock twice passes, and is left
//! to the checkers.

mod expectation;
mod runner;
mod table;
#[cfg(test)]
mod tests;
mod usage;

pub(in crate::run) use expectation::Expect;
pub(in crate::run) use runner::{Rejection, Runner};
pub(in crate::run) use table::{Probe, TRIALS, Trial};
pub(in crate::run) use usage::{Scratch, Usage};
