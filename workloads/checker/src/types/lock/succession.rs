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
use splitbrain_history::OperationId;
use splitbrain_history::operation::{ClientId, Token};
use splitbrain_history::verdict::AnomalyKind;

use super::{Clock, LockViolation, SendTime};
use crate::search::Budget;
use crate::support::time::{Interval, LogicalTime};

/// The limit on assignments that are followed at once. The built-in workload needs one: its clients
/// always request the same time to live, and take a new ID after an unanswered request.
const ASSIGNMENTS_MAX: usize = 1000;

/// A request that may have started a tenure.
#[derive(Clone, Copy, Debug)]
pub(super) struct AcquireRequest {
    pub(super) time: Interval,
    /// The send time in microseconds.
    pub(super) at: u64,
    pub(super) ttl_ms: u32,
}

impl AcquireRequest {
    pub(super) fn sent(self) -> SendTime {
        SendTime { at: self.at, by: self.time.by }
    }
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
    /// The last acknowledged grant or renewal.
    pub(super) renewed: Option<SendTime>,
    /// The requests that were granted this token.
    pub(super) granted: Vec<AcquireRequest>,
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

/// The result of [`schedule`].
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
    /// The index of the tenure.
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

    /// Removes these requests from those that are used up.
    fn forget(&mut self, requests: &[AcquireRequest]) {
        self.used.retain(|id| requests.iter().all(|request| request.time.by != *id));
    }
}

/// Decides whether the tenures of one lock can follow each other. A *tenure* is the time for which one
/// holder has the lock under one token. `tenures` are sorted by token and have distinct tokens.
///
/// Each tenure needs a request that started it: one that was granted its token, or one of its holder's
/// `unanswered` requests, which are in order of invocation and can start only one tenure each. An
/// *assignment* is one choice of requests for the tenures so far. Several are followed at once.
pub(super) fn schedule(
    tenures: &[TenureSummary],
    unanswered: &FxHashMap<ClientId, Vec<AcquireRequest>>,
    clock: &Clock,
    budget: Budget<'_>,
) -> Succession {
    let last_tenure_of: FxHashMap<ClientId, usize> =
        tenures.iter().enumerate().map(|(index, tenure)| (tenure.holder, index)).collect();
    let mut assignments = vec![Assignment { earliest_end: None, used: Vec::new() }];
    // Whether there has been only one assignment so far. Only then does its conflict explain a failure:
    // several assignments may each fail for another reason.
    let mut is_forced = true;

    for (index, tenure) in tenures.iter().enumerate() {
        let unanswered = unanswered.get(&tenure.holder).map_or(&[][..], Vec::as_slice);
        assignments = match extend_assignments(&assignments, index, tenure, unanswered, clock) {
            Ok(extended) => extended,
            Err(conflict) if is_forced => return classify(tenures, index, conflict),
            Err(_) => {
                let kind = AnomalyKind::NonLinearizable;
                return Succession::Impossible(kind, tenure.first.by, LockViolation::NoOrder);
            }
        };

        let has_choice = assignments.len() > 1;
        if assignments.len() > ASSIGNMENTS_MAX || (has_choice && budget.is_time_over()) {
            return Succession::Undecided;
        }
        is_forced &= !has_choice;

        // After a holder's last tenure, it no longer matters which of its requests are used up.
        if last_tenure_of[&tenure.holder] == index {
            for assignment in &mut assignments {
                assignment.forget(unanswered);
            }
        }
    }
    Succession::Possible
}

/// Extends each assignment, a choice of the requests that started the earlier tenures of a lock, by each
/// request that can have started `tenure`, the tenure at `index`. That is a request that was granted its
/// token, or one of the `unanswered` requests of its holder that the assignment has not used up.
///
/// Returns the new assignments, except those that are no better than another. If there are none, fails with
/// the last reason why a request did not fit.
fn extend_assignments(
    assignments: &[Assignment],
    index: usize,
    tenure: &TenureSummary,
    unanswered: &[AcquireRequest],
    clock: &Clock,
) -> Result<Vec<Assignment>, Conflict> {
    let mut extended: Vec<Assignment> = Vec::new();
    let mut conflict = Conflict::NoRequest;

    for assignment in assignments {
        let granted = tenure.granted.iter().map(|request| (request, false));
        let others = unused(unanswered, &assignment.used).map(|request| (request, true));
        for (request, is_unanswered) in granted.chain(others) {
            // A request that was sent after the tenure was first observed cannot have started it.
            if request.time.begin >= tenure.first.end {
                continue;
            }

            match tenure.schedule_after(index, assignment.earliest_end, request, clock) {
                Ok(end) => {
                    let mut used = assignment.used.clone();
                    if is_unanswered {
                        used.push(request.time.by);
                    }
                    insert_undominated(&mut extended, Assignment { earliest_end: Some(end), used });
                }
                Err(why) => conflict = why,
            }
        }
    }

    if extended.is_empty() { Err(conflict) } else { Ok(extended) }
}

/// Returns the first unused request for each time to live.
fn unused<'r>(
    unanswered: &'r [AcquireRequest],
    used: &'r [OperationId],
) -> impl Iterator<Item = &'r AcquireRequest> {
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
    /// Returns the earliest end of this tenure, the time for which one holder has the lock under one token,
    /// if `request` started it. `index` is its position among the tenures of the lock, and those before it
    /// cannot end before `previous_end`. Fails if it cannot have begun by the time it was first observed.
    fn schedule_after(
        &self,
        index: usize,
        previous_end: Option<EarliestEnd>,
        request: &AcquireRequest,
        clock: &Clock,
    ) -> Result<EarliestEnd, Conflict> {
        // The tenure had begun when the first operation that observed it ended.
        let latest_begin = self.first.end;
        if let Some(previous_end) = previous_end
            && previous_end.at_least > latest_begin
        {
            return Err(Conflict::Before(previous_end));
        }

        // The tenure begins after its request and after the previous tenures. A bound on its beginning is
        // also one on its end, so both have the same type.
        let begun = request.time.by;
        let bound = |at_least, why, by| EarliestEnd { at_least, tenure: index, begun, why, by };
        let requested = bound(request.time.begin, EndReason::Requested, request.time.by);
        let mut begin = previous_end.map_or(requested, |previous| later_of(requested, previous));

        // Whenever it begins, it lasts until its last observation, and until its release or expiry.
        let own_end = self.own_end(index, request, clock);

        // A renewal or release that was answered "not held" must lie before or after the tenure. If it
        // ended before the tenure can end, it lies before, so delay the beginning to its invocation.
        loop {
            let end = later_of(own_end, begin);
            let Some(not_held) = self.last_not_held_between(begin.at_least, end.at_least) else {
                return Ok(end);
            };
            // It cannot lie before the tenure either, which had begun by its invocation.
            if not_held.begin > latest_begin {
                return Err(Conflict::Held { not_held, earliest_end: end });
            }
            begin = bound(not_held.begin, EndReason::NotYetHeld, not_held.by);
        }
    }

    /// Of the answers that the lock was not held that lie strictly between two times, returns the
    /// one that began last.
    fn last_not_held_between(&self, from: LogicalTime, until: LogicalTime) -> Option<Interval> {
        let inside =
            self.not_held.iter().filter(|answer| answer.begin > from && answer.end < until);
        inside.max_by_key(|answer| answer.begin).copied()
    }

    /// Returns the earliest end that the tenure's own observations and time to live allow.
    fn own_end(&self, tenure: usize, request: &AcquireRequest, clock: &Clock) -> EarliestEnd {
        let bound =
            |at_least, why, by| EarliestEnd { at_least, tenure, begun: request.time.by, why, by };
        let seen = bound(self.last.begin, EndReason::StillHeld, self.last.by);
        if self.acknowledged_release.is_some() {
            return seen;
        }

        let start = self.renewed.map_or(request.sent(), |renewed| renewed.max(request.sent()));
        let expiry = clock.expiry(start, request.ttl_ms);
        let given_up = match self.possible_release {
            Some(release) if release.begin < expiry => {
                bound(release.begin, EndReason::Released, release.by)
            }
            _ => bound(expiry, EndReason::TimeToLive(request.ttl_ms), start.by),
        };

        // In a tie prefer the observation, which does not depend on the request.
        later_of(seen, given_up)
    }
}

/// Returns the later of two ends, or `preferred` in a tie.
fn later_of(preferred: EarliestEnd, other: EarliestEnd) -> EarliestEnd {
    if other.at_least > preferred.at_least { other } else { preferred }
}

/// Turns the reason why the tenure at `index` does not fit into an anomaly, its culprit and its proof. A
/// *tenure* is the time for which one holder has the lock under one token, and `tenures` are sorted by
/// token.
fn classify(tenures: &[TenureSummary], index: usize, conflict: Conflict) -> Succession {
    let tenure = &tenures[index];
    let TenureSummary { holder, token, acquire, .. } = *tenure;

    match conflict {
        // The holder has no request left that can have started the tenure.
        Conflict::NoRequest => {
            let proof = LockViolation::TooFewRequests { holder, token };
            Succession::Impossible(AnomalyKind::Phantom, tenure.first.by, proof)
        }
        // The holder was told that it did not have the lock, while the tenure must have lasted.
        Conflict::Held { not_held, earliest_end } => {
            let blocker = Blocker::new(tenures, earliest_end);
            let proof = LockViolation::HeldThroughout { blocker };
            Succession::Impossible(AnomalyKind::LockLost, not_held.by, proof)
        }
        // The tenure was observed before one with a smaller token can have ended.
        Conflict::Before(earliest_end) => {
            let other = &tenures[earliest_end.tenure];
            // If this tenure can have ended (`until` is its earliest end) before the other one began, only
            // their tokens are wrong. Otherwise they overlap: one holder got a new token while its old one
            // was still valid, or two clients held the lock.
            let latest_start_of_other = other.first.end;
            let fits_before_other = tenure.until <= latest_start_of_other;
            let kind = if fits_before_other {
                AnomalyKind::TokenOrder
            } else if other.holder == holder {
                AnomalyKind::LockLost
            } else {
                AnomalyKind::TwoHolders
            };

            let blocker = Blocker::new(tenures, earliest_end);
            let proof = LockViolation::Succession { blocker, acquire, holder, token };
            Succession::Impossible(kind, tenure.first.by, proof)
        }
    }
}

impl Blocker {
    /// Describes the tenure that cannot end before `earliest_end`.
    fn new(tenures: &[TenureSummary], earliest_end: EarliestEnd) -> Blocker {
        let EarliestEnd { why, by, begun, .. } = earliest_end;
        let tenure = &tenures[earliest_end.tenure];

        let renewed = tenure.renewed.map(|renewal| renewal.by);
        let evidence = match why {
            EndReason::NotYetHeld => [Some(tenure.last.by), renewed],
            EndReason::Released => [None, renewed],
            EndReason::Requested | EndReason::StillHeld | EndReason::TimeToLive(_) => [None, None],
        };

        let TenureSummary { holder, token, first, .. } = *tenure;
        Blocker { holder, token, why, by, begun, first: first.by, evidence }
    }
}
