//! The operation type for the log, job and watch checkers. Imported histories for these models have
//! requests that [`splitbrain_history::operation::Op`] can't express, so we convert our own runs'
//! histories to this type instead.

use splitbrain_history::operation::{ClientId, Outcome};
use splitbrain_history::{History, Operation, OperationId};

/// One operation. `T` holds the model's request and response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation<T> {
    /// The calling client.
    pub client: ClientId,
    /// The invocation's sequence number.
    pub began: u64,
    /// The completion's sequence number; `None` if the outcome is unknown.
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

/// Converts the operations for which `convert` returns an action. Also returns their IDs in
/// `history`.
pub(crate) fn observe<T>(
    history: &History,
    mut convert: impl FnMut(&Operation) -> Option<T>,
) -> (Vec<Observation<T>>, Vec<OperationId>) {
    let mut observations = Vec::new();
    let mut ids = Vec::new();
    for operation in &history.operations {
        let Some(what) = convert(operation) else { continue };
        observations.push(Observation {
            client: operation.client,
            began: operation.invoked.seq,
            ended: operation.ended(),
            is_failed: matches!(operation.outcome, Outcome::Fail(_)),
            what,
        });
        ids.push(operation.id);
    }
    (observations, ids)
}

/// Pairs operations with their IDs, which are their indices.
pub(crate) fn numbered<T>(
    operations: &[Observation<T>],
) -> impl Iterator<Item = (OperationId, &Observation<T>)> {
    (0..).map(OperationId).zip(operations)
}

/// Returns the suffix that reports use to mark a failed operation, or one with an unknown outcome.
pub(crate) fn outcome<T>(operation: &Observation<T>) -> &'static str {
    match (operation.is_failed, operation.ended) {
        (true, _) => " (failed)",
        (false, None) => " (no response)",
        (false, Some(_)) => "",
    }
}
