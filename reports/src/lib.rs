//! Renders results: [`text`] for people, and [`export`] for CI systems (JUnit, Markdown,
//! annotations and SVG).
//!
//! For example, suppose the judge found that killing the leader lost a write. On the terminal, that
//! becomes `FAIL  leader-killed  1 lost write`, followed by a short account of what happened. In
//! the full report it gets a timeline and a counterexample, and in JUnit it is a failed test case.
//!
//! This crate makes no decisions, opens no files and never reads the clock. Start with
//! `text/screens/result.rs`. `reports/samples/` has each report's expected output.

pub mod export;
#[cfg(test)]
mod tests;
pub mod text;
