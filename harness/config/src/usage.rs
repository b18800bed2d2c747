//! User errors, which are passed around inside [`anyhow::Error`].

/// An error in the command-line arguments, or in a file that they name. The command exits with code
/// 2.
///
/// This is carried inside an [`anyhow::Error`]. We treat any other error as a problem with the
/// environment.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// Returns a [`UsageError`] with this message.
pub fn usage(message: impl ToString) -> anyhow::Error {
    UsageError(message.to_string()).into()
}
