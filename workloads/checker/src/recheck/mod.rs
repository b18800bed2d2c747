//! Confirms verdicts with independent code, to catch bugs in the checkers.
//!
//! For example, if a checker reports a stale read, `counterexample` cuts the history down to the
//! few operations that prove it, and `brute_force` tries every order of them. If it finds a legal
//! order, one of the two checkers is wrong.

pub mod brute_force;
pub mod counterexample;
pub mod minimal;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod unordered;
