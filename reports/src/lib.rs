//! Renders results: [`text`] for people, and [`export`] for CI systems (JUnit, Markdown, annotations and SVG).
//!
//! The crate decides nothing, opens no file and reads no clock. Start with `text/run.rs`, the report of one run.
//! `reports/samples/` has the expected output of each report.

pub mod export;
#[cfg(test)]
mod samples;
pub mod text;
