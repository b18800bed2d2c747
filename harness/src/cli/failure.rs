//! How a command ends: with an exit code, or with an error message and its exit code.

use std::fmt::Display;

use splitbrain_config::DocumentError;
use splitbrain_config::usage::UsageError;
use splitbrain_record::{Diagnostic, ExitCode};
use splitbrain_runner::pool::Aborted;

use super::style;

/// A command's error: a message for stderr and an exit code.
pub(super) struct Failure {
    pub(super) code: ExitCode,
    pub(super) text: String,
}

impl Failure {
    pub(super) fn new(code: ExitCode, text: impl Into<String>) -> Failure {
        Failure { code, text: text.into() }
    }

    /// Creates a failure with the text `error: {problem}`.
    pub(super) fn error(code: ExitCode, problem: impl Display) -> Failure {
        Failure::new(code, format!("error: {problem}"))
    }

    pub(super) fn usage(problem: impl Display) -> Failure {
        Failure::error(ExitCode::Usage, problem)
    }

    /// Creates the failure for an invalid suite or target file.
    pub(super) fn invalid_document(error: &DocumentError) -> Failure {
        Failure::new(ExitCode::Usage, error.render(style::stderr_color()))
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        if let Some(error) = error.downcast_ref::<DocumentError>() {
            Failure::invalid_document(error)
        } else if error.is::<UsageError>() {
            Failure::usage(error)
        } else if error.is::<Aborted>() {
            // `with_pool` replaces this code with the signal's exit code.
            Failure::new(ExitCode::Interrupted, error.to_string())
        } else {
            Failure::new(ExitCode::Environment, format!("error: {error:#}"))
        }
    }
}

impl From<Diagnostic> for Failure {
    fn from(error: Diagnostic) -> Failure {
        anyhow::Error::from(error).into()
    }
}

pub(super) type CommandResult = Result<ExitCode, Failure>;
