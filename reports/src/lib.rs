//! Turns the files of a run into a result and a report.
//!
//! The crate is pure: it opens no file and reads no clock, so the same input always gives the same
//! bytes. Each module imports only those below it:
//!
//! ```text
//! export/     JUnit, Markdown, GitHub annotations, SVG
//! text/       the reports that people read
//! judge/      verdict, gates, evidence, result and exit code
//! measure/    availability, latency, recovery, loss and other numbers
//! record/     the formats of events.jsonl and summary.json
//! units.rs    formatting of durations, counts and sizes
//! diagnostic.rs   an error with a help text
//! ```

mod diagnostic;
pub mod export;
pub mod judge;
pub mod measure;
pub mod record;
#[cfg(test)]
mod samples;
pub mod text;
pub mod units;

pub use diagnostic::Diagnostic;
