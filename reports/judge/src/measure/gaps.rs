//! Gaps in service: the periods between successful requests. We measure outages, recovery and
//! progress from these gaps.
//!
//! Clients only observe the store while they send requests, so a gap has three nested windows:
//!
//! ```text
//! ok       failed  failed  failed       ok
//! |------------- possible --------------|
//!          |--------- waited -----------|
//!          |--- certain ---|
//! ```
//!
//! For example, suppose a write succeeds at 1 s, writes fail at 2 s, 3 s and 4 s, and a write
//! succeeds at 5 s. The store was down for at least 2 s (certain) and at most 4 s (possible), and
//! clients waited for 3 s.

use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::{GroupId, Window};

use super::END;
use super::groups::Groups;

/// The shortest wait that counts as an outage. Shorter waits are normal, such as one fsync on a
/// busy machine.
pub const OUTAGE_MIN: Micros = Micros(100_000);

/// If two failed requests are at most this far apart, we assume the store stayed down in between.
/// The slowest load sends about one write per second.
pub(super) const IDLE_MAX: Micros = Micros(2_000_000);

/// A period without a successful request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// From one success to the next, or to [`END`] if none followed.
    pub possible: Window,
    /// From the first pending request to the next success, or else until the last request ended.
    pub waited: Window,
    /// The longest stretch in which requests kept failing or hanging.
    pub certain: Window,
}

/// Returns the gaps in `requests` from `since` onwards, in order. The last gap has no end. The
/// requests must be ordered by invocation.
pub fn find(requests: &[&Operation], since: Micros) -> Vec<Gap> {
    let mut ends: Vec<Micros> = requests.iter().copied().filter_map(succeeded_at).collect();
    ends.retain(|at| *at > since);
    ends.sort_unstable();
    ends.push(END);

    let mut gaps = Vec::new();
    let mut unsent = requests.iter().copied().peekable();
    let mut pending = Vec::new();
    let mut from = since;
    for to in ends {
        while let Some(request) = unsent.next_if(|request| request.invoked.at < to) {
            pending.push(request);
        }
        pending.retain(|request| ended_at(request) > from);

        let possible = Window { from, to };
        gaps.push(Gap {
            possible,
            waited: waited(&pending, possible),
            certain: certain(&pending, possible),
        });
        from = to;
    }
    gaps
}

/// Returns the gaps among the writes that were sent before the end of `period`.
pub fn in_writes<'h>(
    operations: impl IntoIterator<Item = &'h Operation>,
    period: Window,
) -> Vec<Gap> {
    let sent = operations.into_iter().filter(|operation| operation.invoked.at < period.to);
    find(&writes(sent), period.from)
}

/// Returns the gaps in each group's writes. The load may leave a group idle for any length of time,
/// so these gaps only start when a write is sent.
pub fn by_group(history: &History, groups: &Groups, period: Window) -> Vec<(GroupId, Vec<Gap>)> {
    let mut by_group = Vec::new();
    for (group, operations) in groups.operations(history) {
        let mut gaps = in_writes(operations, period);
        gaps.retain(|gap| gap.waited.length() > Micros(0));
        for gap in &mut gaps {
            gap.possible.from = gap.waited.from;
        }
        by_group.push((group, gaps));
    }
    by_group
}

/// Returns the load's writes that tell us whether the store accepts writes. This excludes writes
/// with an unmet condition, since even a read-only store can report that.
pub fn writes<'h>(operations: impl IntoIterator<Item = &'h Operation>) -> Vec<&'h Operation> {
    let writes = operations.into_iter().filter(|write| !write.is_final() && !write.op.is_read());
    writes
        .filter(|write| !write.outcome.is_unsupported() && !write.outcome.is_unmet_condition())
        .collect()
}

fn waited(pending: &[&Operation], gap: Window) -> Window {
    let Some(first) = pending.first() else { return Window::at(gap.from) };
    let last_end = pending.iter().copied().map(ended_at).fold(gap.from, Micros::max);
    Window { from: first.invoked.at, to: last_end }.within(gap)
}

fn certain(pending: &[&Operation], gap: Window) -> Window {
    let mut stretches: Vec<Window> = Vec::new();
    let mut busy_until = gap.from;

    for request in pending {
        let open = Window { from: request.invoked.at, to: ended_at(request) }.within(gap);
        let has_failed = request.reply().is_none();
        if !has_failed && open.length() < OUTAGE_MIN {
            continue;
        }

        // A request that gets lost in a failover waits out its timeout even after the store is
        // back. So a failure only shows that the store was down when the request was sent.
        let down = if has_failed { Window::at(open.from) } else { open };
        let follows = |earlier: Micros| down.from.saturating_sub(earlier) <= IDLE_MAX;
        match stretches.last_mut() {
            Some(last) if follows(last.to) || (has_failed && follows(busy_until)) => {
                last.to = last.to.max(down.to);
            }
            _ => stretches.push(down),
        }
        busy_until = busy_until.max(open.to);
    }

    stretches.into_iter().max_by_key(|stretch| stretch.length()).unwrap_or(Window::at(gap.from))
}

/// Returns the completion time, or [`END`] for a pending operation.
pub(super) fn ended_at(operation: &Operation) -> Micros {
    operation.completed.map_or(END, |stamp| stamp.at)
}

/// Returns the completion time, if the operation succeeded.
fn succeeded_at(operation: &Operation) -> Option<Micros> {
    operation.reply().map(|_| ended_at(operation))
}
