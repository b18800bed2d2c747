//! Trials are short operation sequences that show whether a store and its client understand each
//! other. Both the preflight and `splitbrain driver test` use them.
//!
//! For example, the register trial writes 7001 to a fresh key, and expects to read it back. A trial
//! only has to succeed once, and only checks things that a wrong target description would break. A
//! store that's occasionally wrong, applies a write twice or grants a lock twice still passes,
//! since that's for the checkers to find.

mod expectation;
mod runner;
mod table;
#[cfg(test)]
mod tests;
mod usage;

pub(crate) use expectation::Expect;
pub(crate) use runner::{Rejection, Runner};
pub(crate) use table::{Probe, TRIALS, Trial};
pub(crate) use usage::{Scratch, Usage};
