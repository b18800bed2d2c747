//! Operations of the models that fit neither our own vocabulary nor a sequential specification: logs,
//! jobs and watches, of which only other tools have histories. Each has a checker of its own here.

use crate::history::OperationId;
use crate::operation::ClientId;

/// One operation. `T` says what was asked and answered, in the words of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation<T> {
    /// Who asked.
    pub client: ClientId,
    /// Its beginning, as a place in the order of events.
    pub began: u64,
    /// Its end, likewise. `None` if its outcome is unknown: then it never certainly ended.
    pub ended: Option<u64>,
    /// Whether it certainly had no effect.
    pub is_failed: bool,
    /// What was asked and answered.
    pub what: T,
}

impl<T> Observation<T> {
    /// Whether it was acknowledged.
    pub fn is_done(&self) -> bool {
        self.ended.is_some() && !self.is_failed
    }

    /// Whether its outcome is unknown.
    pub fn is_unknown(&self) -> bool {
        self.ended.is_none()
    }

    /// Whether it ended before another one began.
    pub fn is_before(&self, other: &Self) -> bool {
        self.ended.is_some_and(|ended| ended < other.began)
    }
}

/// The operations with their ids, which are their places in the slice.
pub(super) fn numbered<T>(
    operations: &[Observation<T>],
) -> impl Iterator<Item = (OperationId, &Observation<T>)> {
    (0..).map(OperationId).zip(operations)
}

/// How a text of an operation ends that was not acknowledged.
pub(super) fn outcome<T>(operation: &Observation<T>) -> &'static str {
    match (operation.is_failed, operation.ended) {
        (true, _) => " (failed)",
        (false, None) => " (no answer)",
        (false, Some(_)) => "",
    }
}
