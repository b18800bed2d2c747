//! The error of the harness's own requests to a store.

/// Why a probe or an administrative request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// A retry may succeed.
    #[error("{0}")]
    Transient(String),
    /// A retry cannot succeed, for example because the program does not exist.
    #[error("{0}")]
    Permanent(String),
}

impl RequestError {
    /// Creates the error for a request that the target does not describe.
    pub(crate) fn not_described(key: &str) -> RequestError {
        RequestError::Permanent(format!("the target has no `{key}`"))
    }
}
