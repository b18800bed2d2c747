//! Confirms a verdict with code that the checkers do not share.

pub mod brute_force;
pub mod counterexample;
pub mod minimal;
pub mod replay;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod unordered;
