//! Decides the result of a run from its records.

mod controls;
mod exit_code;
pub mod violation;
pub mod wording;

pub use controls::with_controls;
pub use exit_code::{ExitCode, exit_reason, worst};
