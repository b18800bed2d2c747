//! Checks that all tenures of a lock fit one after the other.
//!
//! Tokens increase from grant to grant, so they give the order of the tenures. It only remains to
//! choose where each begins and ends:
//!
//! ```text
//!  token 3  |--granted--|      |--denied: c1 holds it--|
//!                              U3: not over before
//!  token 5       |--denied: c2 holds it--|                        U3 < F5, and
//!                                        F5: has begun by         U3 < F7, and
//!  token 7                           |--granted--|                U5 < F7
//!                                                F7
//! ```
//!
//! A tenure begins no earlier than its request and the end of all earlier tenures. It can end once
//! its last observation has been invoked, and its time to live has passed or it may have been
//! released. Beginning and ending as early as possible is never worse, because later tenures only
//! wait for it. So one pass in token order finds a schedule, or the first tenure that must begin
//! before its predecessors can end.
//!
//! *An answer that the lock is not held* with a token must fall before or after that tenure. It
//! falls after the tenure if it completes late enough. Otherwise it falls before, and the tenure
//! begins no earlier than its invocation. That may delay the tenure's end, so the step repeats
//! until nothing changes. Each delay is forced, so the result is the earliest beginning. Such an
//! answer constrains no other tenure.
//!
//! *An unanswered request* may have started one tenure. A tenure that no answer names explains
//! nothing and is ignored, and so is a renewal of unknown outcome. Of two unanswered requests with
//! the same time to live, the earlier one is never worse. If the times differ, the pass follows
//! every assignment that no other dominates. With more than [`ASSIGNMENTS_MAX`] at once the lock is
//! undecided.
//!
//! With a single assignment the check takes O(n log n) time.

use rustc_hash::FxHashMap;

use super::{Clock, LockViolation};
use crate::checker::search::Budget;
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::time::{Interval, LogicalTime};
use crate::history::OperationId;
use crate::operation::{ClientId, Token};
use crate::verdict::AnomalyKind;

/// The limit on assignments that are followed at once. The built-in workload needs one: its clients
/// always request the same time to live, and take a new ID after an unanswered request.
const ASSIGNMENTS_MAX: usize = 1000;

/// A request that may have started a tenure.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) time: Interval,
    /// The send time in microseconds.
    pub(super) at: u64,
    pub(super) ttl_ms: u32,
}

/// A tenure with all evidence about it.
#[derive(Clone, Debug)]
pub(super) struct TenureSummary {
    pub(super) holder: ClientId,
    pub(super) token: Token,
    /// The operation by whose completion the tenure had begun.
    pub(super) first: Interval,
    /// The operation at whose invocation the tenure had not ended.
    pub(super) last: Interval,
    /// The send time and the ID of the last acknowledged grant or renewal.
    pub(super) renewed: Option<(u64, OperationId)>,
    /// The requests that were granted this token.
    pub(super) granted: Vec<Request>,
    pub(super) acknowledged_release: Option<Interval>,
    /// The first release that may have taken effect.
    pub(super) possible_release: Option<Interval>,
    /// Answers that the lock was not held with this token.
    pub(super) not_held: Vec<Interval>,
    /// The tenure does not end before this time, whichever request started it.
    pub(super) until: LogicalTime,
    /// A request that may have started the tenure.
    pub(super) acquire: Option<OperationId>,
}

/// A tenure that cannot end early enough, described for an explanation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Blocker {
    pub(super) holder: ClientId,
    pub(super) token: Token,
    /// The reason why the tenure cannot end earlier, and the operation that shows it.
    pub(super) why: EndReason,
    pub(super) by: OperationId,
    /// The request that started the tenure.
    pub(super) begun: OperationId,
    /// The first operation that observed the tenure.
    pub(super) first: OperationId,
    /// Further operations that show that the tenure lasted.
    pub(super) evidence: [Option<OperationId>; 2],
}

/// The result of [`walk`].
pub(super) enum Succession {
    /// An order exists.
    Possible,
    /// No order exists; the anomaly concerns the first tenure that does not fit.
    Impossible(AnomalyKind, OperationId, LockViolation),
    /// There were too many assignments, or the time limit has passed.
    Undecided,
}

/// The earliest time at which a tenure can end, and the reason.
#[derive(Clone, Copy, Debug)]
struct EarliestEnd {
    at_least: LogicalTime,
    tenure: usize,
    /// The request that started the tenure.
    begun: OperationId,
    why: EndReason,
    by: OperationId,
}

/// The reason why a tenure cannot end earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndReason {
    /// Its request was sent only then.
    Requested,
    /// An operation invoked then found that the tenure had not begun.
    NotYetHeld,
    /// An operation invoked then found the lock still held.
    StillHeld,
    /// Its time to live, in milliseconds, had to pass.
    TimeToLive(u32),
    /// The first release that may have taken effect was sent only then.
    Released,
}

/// The reason why a tenure does not fit.
#[derive(Clone, Copy, Debug)]
enum Conflict {
    /// It must have begun before an earlier tenure can end.
    Before(EarliestEnd),
    /// It must cover an answer that the lock was not held.
    Held { not_held: Interval, earliest_end: EarliestEnd },
    /// No request is left that can have started it.
    NoRequest,
}

/// An assignment of requests to the tenures so far.
struct Assignment {
    /// The earliest time at which all of them can have ended.
    earliest_end: Option<EarliestEnd>,
    /// The unanswered requests that are used up, for holders that have later tenures.
    used: Vec<OperationId>,
}

impl Assignment {
    fn at_least(&self) -> LogicalTime {
        self.earliest_end.map_or(0, |earliest_end| earliest_end.at_least)
    }

    /// Returns whether this assignment allows everything that `other` allows.
    fn dominates(&self, other: &Assignment) -> bool {
        self.at_least() <= other.at_least() && self.used.iter().all(|id| other.used.contains(id))
    }
}

/// Schedules the tenures of one lock, which are sorted by token and have distinct tokens.
/// `unanswered` has each holder's requests of unknown outcome, in order of invocation.
pub(super) fn walk(
    tenures: &[TenureSummary],
    unanswered: &FxHashMap<ClientId, Vec<Request>>,
    clock: &Clock,
    budget: Budget<'_>,
) -> Succession {
    let last_of: FxHashMap<ClientId, usize> =
        tenures.iter().enumerate().map(|(index, tenure)| (tenure.holder, index)).collect();
    let mut assignments = vec![Assignment { earliest_end: None, used: Vec::new() }];
    let mut is_forced = true;
    for (index, tenure) in tenures.iter().enumerate() {
        let unanswered = unanswered.get(&tenure.holder).map_or(&[][..], Vec::as_slice);
        let mut next: Vec<Assignment> = Vec::new();
        let mut conflict = Conflict::NoRequest;
        for assignment in &assignments {
            let granted = tenure.granted.iter().map(|request| (request, false));
            let others = unused(unanswered, &assignment.used).map(|request| (request, true));
            let in_time = |(request, _): &(&Request, bool)| request.time.begin < tenure.first.end;
            for (request, is_unanswered) in granted.chain(others).filter(in_time) {
                match tenure.follow(index, assignment.earliest_end, request, clock) {
                    Ok(earliest_end) => {
                        let mut used = assignment.used.clone();
                        used.extend(is_unanswered.then_some(request.time.by));
                        insert_undominated(
                            &mut next,
                            Assignment { earliest_end: Some(earliest_end), used },
                        );
                    }
                    Err(why) => conflict = why,
                }
            }
        }
        if next.is_empty() {
            let (kind, culprit, proof) = match is_forced {
                true => classify(tenures, index, conflict),
                false => (AnomalyKind::NonLinearizable, tenure.first.by, LockViolation::NoOrder),
            };
            return Succession::Impossible(kind, culprit, proof);
        }
        if next.len() > ASSIGNMENTS_MAX || next.len() > 1 && budget.is_time_over() {
            return Succession::Undecided;
        }
        is_forced &= next.len() == 1;
        assignments = next;
        if last_of[&tenure.holder] == index {
            for assignment in &mut assignments {
                assignment
                    .used
                    .retain(|id| !unanswered.iter().any(|request| request.time.by == *id));
            }
        }
    }
    Succession::Possible
}

/// Returns the first unused request for each time to live.
fn unused<'r>(
    unanswered: &'r [Request],
    used: &'r [OperationId],
) -> impl Iterator<Item = &'r Request> {
    let mut times: Vec<u32> = Vec::new();
    unanswered.iter().filter(|request| !used.contains(&request.time.by)).filter(move |request| {
        let is_first = !times.contains(&request.ttl_ms);
        times.push(request.ttl_ms);
        is_first
    })
}

/// Adds an assignment unless another dominates it, and removes those that it dominates.
fn insert_undominated(assignments: &mut Vec<Assignment>, assignment: Assignment) {
    if !assignments.iter().any(|kept| kept.dominates(&assignment)) {
        assignments.retain(|kept| !assignment.dominates(kept));
        assignments.push(assignment);
    }
}

impl TenureSummary {
    /// Returns the earliest end of this tenure and its predecessors, if `request` started it.
    fn follow(
        &self,
        tenure: usize,
        before: Option<EarliestEnd>,
        request: &Request,
        clock: &Clock,
    ) -> Result<EarliestEnd, Conflict> {
        let must_begin = self.first.end;
        if let Some(before) = before.filter(|before| before.at_least > must_begin)
            && !is_seeded(Bug::IgnoresSuccession)
        {
            return Err(Conflict::Before(before));
        }
        let earliest_end =
            |at_least, why, by| EarliestEnd { at_least, tenure, begun: request.time.by, why, by };
        let time = earliest_end(request.time.begin, EndReason::Requested, request.time.by);
        let mut begin = later(time, before);
        loop {
            let end = later(self.end(tenure, request, clock), Some(begin));
            let begun = begin.at_least;
            let in_between =
                |not_held: &&Interval| not_held.begin > begun && not_held.end < end.at_least;
            let Some(not_held) =
                self.not_held.iter().filter(in_between).max_by_key(|answer| answer.begin)
            else {
                return Ok(end);
            };
            if not_held.begin > must_begin {
                return Err(Conflict::Held { not_held: *not_held, earliest_end: end });
            }
            begin = earliest_end(not_held.begin, EndReason::NotYetHeld, not_held.by);
        }
    }

    /// Returns the earliest end that the tenure's own observations and time to live allow.
    fn end(&self, tenure: usize, request: &Request, clock: &Clock) -> EarliestEnd {
        let earliest_end =
            |at_least, why, by| EarliestEnd { at_least, tenure, begun: request.time.by, why, by };
        let seen = earliest_end(self.last.begin, EndReason::StillHeld, self.last.by);
        if self.acknowledged_release.is_some() {
            return seen;
        }
        let sent = (request.at, request.time.by);
        let (at, by) = self.renewed.map_or(sent, |renewed| renewed.max(sent));
        let ttl_ms = request.ttl_ms;
        let until = clock.logical_time(at.saturating_add(u64::from(ttl_ms) * 1000));
        let mut end = earliest_end(until, EndReason::TimeToLive(ttl_ms), by);
        if let Some(release) = self.possible_release.filter(|release| release.begin < until) {
            end = earliest_end(release.begin, EndReason::Released, release.by);
        }
        // In a tie prefer the observation, which does not depend on the request.
        later(seen, Some(end))
    }
}

/// Returns the later of two ends, or `one` in a tie.
fn later(one: EarliestEnd, other: Option<EarliestEnd>) -> EarliestEnd {
    other.filter(|other| other.at_least > one.at_least).unwrap_or(one)
}

/// Returns the anomaly, the culprit and the proof for a tenure that does not fit.
fn classify(
    tenures: &[TenureSummary],
    index: usize,
    conflict: Conflict,
) -> (AnomalyKind, OperationId, LockViolation) {
    let tenure = &tenures[index];
    let (holder, token, first) = (tenure.holder, tenure.token, tenure.first.by);
    let blocked = |earliest_end: EarliestEnd| {
        let EarliestEnd { why, by, begun, .. } = earliest_end;
        let before = &tenures[earliest_end.tenure];
        let renewed = before.renewed.map(|(_, by)| by);
        let evidence = match why {
            EndReason::NotYetHeld => [Some(before.last.by), renewed],
            EndReason::Released => [None, renewed],
            EndReason::Requested | EndReason::StillHeld | EndReason::TimeToLive(_) => [None, None],
        };
        let (holder, token, first) = (before.holder, before.token, before.first.by);
        Blocker { holder, token, why, by, begun, first, evidence }
    };
    match conflict {
        Conflict::NoRequest => {
            (AnomalyKind::Phantom, first, LockViolation::TooFewRequests { holder, token })
        }
        Conflict::Held { not_held, earliest_end } => (
            AnomalyKind::LockLost,
            not_held.by,
            LockViolation::HeldThroughout { blocker: blocked(earliest_end) },
        ),
        Conflict::Before(earliest_end) => {
            let before = &tenures[earliest_end.tenure];
            // If the tenures fit in the opposite order, only their tokens are wrong.
            let fits_behind = tenure.until <= before.first.end;
            let kind = match (fits_behind, before.holder == holder) {
                (true, _) => AnomalyKind::TokenOrder,
                (false, true) => AnomalyKind::LockLost,
                (false, false) => AnomalyKind::TwoHolders,
            };
            let (blocker, acquire) = (blocked(earliest_end), tenure.acquire);
            (kind, first, LockViolation::Succession { blocker, acquire, holder, token })
        }
    }
}
