//! Errors for the user, as they travel inside [`anyhow::Error`].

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
