//! Errors for the user, as they travel inside [`anyhow::Error`].

use splitbrain_reports::Diagnostic;

/// An error in the arguments or in a file that they name. The command exits with code 2.
///
/// It travels inside [`anyhow::Error`]; every other error there is one of the environment.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// Returns a [`UsageError`] with this message.
pub fn usage(message: impl ToString) -> anyhow::Error {
    UsageError(message.to_string()).into()
}

/// Returns the [`Diagnostic`] in an error, with the contexts above it in front of its message.
pub(crate) fn find_diagnostic(error: &anyhow::Error) -> Option<Diagnostic> {
    let mut contexts = String::new();
    for cause in error.chain() {
        if let Some(Diagnostic { message, help }) = cause.downcast_ref() {
            return Some(Diagnostic::new(contexts + message, help));
        }
        contexts += &format!("{cause}: ");
    }

    None
}
