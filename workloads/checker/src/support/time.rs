//! Logical time. Checkers order operations by event sequence numbers, never by clocks.

use splitbrain_history::{Operation, OperationId};

/// An event's sequence number plus one. Zero precedes all events, and [`NEVER`] follows them.
pub(crate) type LogicalTime = u64;

/// The end time of an operation whose outcome is unknown.
pub(crate) const NEVER: LogicalTime = LogicalTime::MAX;

/// Returns an operation's invocation time.
pub(crate) fn begin(operation: &Operation) -> LogicalTime {
    operation.invoked.seq.saturating_add(1)
}

/// Returns an operation's completion time, or [`NEVER`] if its outcome is unknown.
pub(crate) fn end(operation: &Operation) -> LogicalTime {
    operation.ended().map_or(NEVER, |seq| seq.saturating_add(1))
}

/// The time during which an operation may have taken effect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interval {
    pub(crate) begin: LogicalTime,
    pub(crate) end: LogicalTime,
    pub(crate) by: OperationId,
}

impl Interval {
    pub(crate) fn for_operation(operation: &Operation) -> Interval {
        Interval { begin: begin(operation), end: end(operation), by: operation.id }
    }
}

/// Compares an order that the replies force with the real-time order, in one pass.
///
/// The caller pushes groups of operations in the forced order; within a group, any order is
/// allowed. The two orders are compatible if no operation ends before an operation in an earlier
/// group begins.
pub(crate) struct ForcedOrder<T> {
    /// The operation that began last among all earlier groups, with the caller's data.
    latest: Option<(Interval, T)>,
}

impl<T: Copy> ForcedOrder<T> {
    pub(crate) fn new() -> Self {
        ForcedOrder { latest: None }
    }

    /// Returns an operation that began after `end`, from the groups pushed so far.
    pub(crate) fn began_after(&self, end: LogicalTime) -> Option<(Interval, T)> {
        self.latest.filter(|(latest, _)| end < latest.begin)
    }

    /// Appends a group. Calls `on_inversion(member, other)` for each member that ended before
    /// `other`, from an earlier group, began.
    pub(crate) fn push_group(
        &mut self,
        group: impl IntoIterator<Item = (Interval, T)>,
        mut on_inversion: impl FnMut((Interval, T), (Interval, T)),
    ) {
        let mut latest = self.latest;
        for member in group {
            if let Some(other) = self.began_after(member.0.end) {
                on_inversion(member, other);
            }
            if latest.is_none_or(|(latest, _)| latest.begin < member.0.begin) {
                latest = Some(member);
            }
        }
        self.latest = latest;
    }
}
