//! The operation type of the log, job and watch checkers. These models occur only in imported
//! histories, and fit neither [`crate::operation::Op`] nor a sequential specification.

use crate::history::OperationId;
use crate::operation::ClientId;

/// One operation. `T` holds the model's request and response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation<T> {
    /// The calling client.
    pub client: ClientId,
    /// The sequence number of the invocation.
    pub began: u64,
    /// The sequence number of the completion; `None` if the outcome is unknown.
    pub ended: Option<u64>,
    /// Whether the operation definitely had no effect.
    pub is_failed: bool,
    /// The request and response.
    pub what: T,
}

impl<T> Observation<T> {
    /// Returns whether the operation was acknowledged.
    pub fn is_done(&self) -> bool {
        self.ended.is_some() && !self.is_failed
    }

    /// Returns whether the outcome is unknown.
    pub fn is_unknown(&self) -> bool {
        self.ended.is_none()
    }

    /// Returns whether this operation completed before `other` was invoked.
    pub fn is_before(&self, other: &Self) -> bool {
        self.ended.is_some_and(|ended| ended < other.began)
    }
}

/// Pairs operations with their IDs, which are their indices.
pub(super) fn numbered<T>(
    operations: &[Observation<T>],
) -> impl Iterator<Item = (OperationId, &Observation<T>)> {
    (0..).map(OperationId).zip(operations)
}

/// Returns the suffix that marks a failed or indeterminate operation in reports.
pub(super) fn outcome<T>(operation: &Observation<T>) -> &'static str {
    match (operation.is_failed, operation.ended) {
        (true, _) => " (failed)",
        (false, None) => " (no answer)",
        (false, Some(_)) => "",
    }
}
