//! Logical time: checkers order operations by the sequence numbers of events, never by clocks.

use crate::history::Operation;

/// An event's sequence number plus one. Zero precedes all events, and [`NEVER`] follows them.
pub(crate) type LogicalTime = u64;

/// The end of an operation whose outcome is unknown.
pub(crate) const NEVER: LogicalTime = LogicalTime::MAX;

/// Returns the time of an operation's invocation.
pub(crate) fn begin(operation: &Operation) -> LogicalTime {
    operation.invoked.seq.saturating_add(1)
}

/// Returns the time of an operation's completion, or [`NEVER`] if its outcome is unknown.
pub(crate) fn end(operation: &Operation) -> LogicalTime {
    operation.ended().map_or(NEVER, |seq| seq.saturating_add(1))
}
