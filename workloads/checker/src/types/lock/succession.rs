//! Checks that all of a lock's tenures fit one after another. A tenure is the period in which one
//! holder has the lock under one token.
//!
//! Tokens increase from grant to grant, so they give the tenure order. All that remains is to
//! choose where each tenure begins and ends:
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
//! A tenure can't begin before its request, or before all earlier tenures have ended. It can end
//! once its last observation has been invoked, and either its time to live has passed or it may
//! have been released. Beginning and ending as early as possible is never worse, because later
//! tenures only wait for it. So one pass in token order either finds a schedule, or finds the first
//! tenure that must begin before its predecessors can end.
//!
//! *A response that the lock is not held* with some token must fall before or after that token's
//! tenure. It falls after the tenure if it completes late enough. Otherwise it falls before, and
//! the tenure can't begin before that request's invocation. That may delay the tenure's end, so we
//! repeat this step until nothing changes. Each delay is forced, so the result is the earliest
//! possible beginning. These responses constrain no other tenure.
//!
//! *An unanswered request* (one that got no response) may have started one tenure. A tenure that no
//! response names explains nothing, so we ignore it, and we also ignore renewals with unknown
//! outcomes. Given two unanswered requests with the same time to live, using the earlier one is
//! never worse. If the times differ, we follow every assignment of requests to tenures that no
//! other assignment dominates. If there are more than [`ASSIGNMENTS_MAX`] at once, the lock is
//! undecided.
//!
//! With a single assignment, the check takes O(n log n) time.

use rustc_hash::FxHashMap;
use splitbrain_history::OperationId;
use splitbrain_history::operation::{ClientId, Token};
use splitbrain_history::verdict::AnomalyKind;

use super::{Clock, LockViolation, SendTime};
use crate::search::Budget;
use crate::support::time::{Interval, LogicalTime};

/// The most assignments that we follow at once. The built-in workload only needs one, because its
/// clients always request the same time to live, and take a new ID after a request gets no
/// response.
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

/// A tenure, with all the evidence about it.
#[derive(Clone, Debug)]
pub(super) struct TenureSummary {
    pub(super) holder: ClientId,
    pub(super) token: Token,
    /// The tenure had begun by the time this operation completed.
    pub(super) first: Interval,
    /// The tenure had not ended when this operation was invoked.
    pub(super) last: Interval,
    /// The last acknowledged grant or renewal.
    pub(super) renewed: Option<SendTime>,
    /// The requests that were granted this token.
    pub(super) granted: Vec<AcquireRequest>,
    pub(super) acknowledged_release: Option<Interval>,
    /// The first release that may have taken effect.
    pub(super) possible_release: Option<Interval>,
    /// Responses saying that the lock was not held with this token.
    pub(super) not_held: Vec<Interval>,
    /// The tenure does not end before this time, no matter which request started it.
    pub(super) until: LogicalTime,
    /// A request that may have started the tenure.
    pub(super) acquire: Option<OperationId>,
}

/// A tenure that cannot end early enough, described for an explanation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Blocker {
    pub(super) holder: ClientId,
    pub(super) token: Token,
    /// Why the tenure cannot end earlier. `by` is the operation that shows this.
    pub(super) why: EndReason,
    pub(super) by: OperationId,
    /// The request that started the tenure.
    pub(super) begun: OperationId,
    /// The first operation that observed the tenure.
    pub(super) first: OperationId,
    /// Additional operations that show that the tenure lasted.
    pub(super) evidence: [Option<OperationId>; 2],
}

/// The result of [`schedule`].
pub(super) enum Succession {
    /// An order exists.
    Possible,
    /// No order exists. The anomaly is about the first tenure that does not fit.
    Impossible(AnomalyKind, OperationId, LockViolation),
    /// There were too many assignments, or time ran out.
    Undecided,
}

/// The earliest time at which a tenure can end, and the reason.
#[derive(Clone, Copy, Debug)]
struct EarliestEnd {
    at_least: LogicalTime,
    /// The tenure's index.
    tenure: usize,
    /// The request that started the tenure.
    begun: OperationId,
    why: EndReason,
    by: OperationId,
}

/// The reason why a tenure cannot end earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndReason {
    /// The tenure's request was only sent at that time.
    Requested,
    /// An operation invoked at that time found that the tenure had not begun.
    NotYetHeld,
    /// An operation invoked at that time found the lock still held.
    StillHeld,
    /// The tenure's time to live, in milliseconds, had to pass.
    TimeToLive(u32),
    /// The first release that may have taken effect was only sent at that time.
    Released,
}

/// The reason why a tenure does not fit.
#[derive(Clone, Copy, Debug)]
enum Conflict {
    /// The tenure must have begun before an earlier tenure can end.
    Before(EarliestEnd),
    /// The tenure must overlap an entire operation that found the lock not held.
    Held { not_held: Interval, earliest_end: EarliestEnd },
    /// No request is left that could have started the tenure.
    NoRequest,
}

/// An assignment of requests to the tenures so far.
struct Assignment {
    /// The earliest time at which all the tenures so far can have ended.
    earliest_end: Option<EarliestEnd>,
    /// The unanswered requests that are used up. We only track them for holders that have later
    /// tenures.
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

    /// Removes these requests from the used-up list.
    fn forget(&mut self, requests: &[AcquireRequest]) {
        self.used.retain(|id| requests.iter().all(|request| request.time.by != *id));
    }
}

/// Decides whether one lock's tenures can follow each other. A *tenure* is the period in which one
/// holder has the lock under one token. `tenures` must be sorted by token, and have distinct
/// tokens.
///
/// Each tenure needs a request that started it: either a request that was granted its token, or one
/// of its holder's `unanswered` requests. Those are in invocation order, and can each start only
/// one tenure. An *assignment* is one choice of requests for the tenures so far. We follow several
/// at once.
pub(super) fn schedule(
    tenures: &[TenureSummary],
    unanswered: &FxHashMap<ClientId, Vec<AcquireRequest>>,
    clock: &Clock,
    budget: Budget<'_>,
) -> Succession {
    let last_tenure_of: FxHashMap<ClientId, usize> =
        tenures.iter().enumerate().map(|(index, tenure)| (tenure.holder, index)).collect();
    let mut assignments = vec![Assignment { earliest_end: None, used: Vec::new() }];
    // Whether there has only been one assignment so far. Only then does its conflict explain a
    // failure, since several assignments may each fail for a different reason.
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

/// Extends each assignment (a choice of requests for the earlier tenures) with each request that
/// could have started `tenure`, the tenure at `index`. That can be a request that was granted its
/// token, or any of its holder's `unanswered` requests that the assignment has not used up.
///
/// Returns the new assignments, except any that are no better than another. If there are none,
/// fails with the last reason why a request did not fit.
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
    /// Returns the earliest time at which this tenure can end, if `request` started it. `index` is
    /// its position among the lock's tenures, and the tenures before it cannot end before
    /// `previous_end`. Fails if the tenure can't have begun by the time it was first observed.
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

        // The tenure begins after its request and after the previous tenures. A bound on its
        // beginning is also a bound on its end, so both use the same type.
        let begun = request.time.by;
        let bound = |at_least, why, by| EarliestEnd { at_least, tenure: index, begun, why, by };
        let requested = bound(request.time.begin, EndReason::Requested, request.time.by);
        let mut begin = previous_end.map_or(requested, |previous| later_of(requested, previous));

        // No matter when it begins, it lasts until its last observation, and until its release or
        // expiry.
        let own_end = self.own_end(index, request, clock);

        // A renewal or release that got the response "not held" must come before or after the
        // tenure. If it ended before the tenure can end, it comes before, so delay the beginning
        // until its invocation.
        loop {
            let end = later_of(own_end, begin);
            let Some(not_held) = self.last_not_held_between(begin.at_least, end.at_least) else {
                return Ok(end);
            };
            // It cannot come before the tenure either, because the tenure had begun by its
            // invocation.
            if not_held.begin > latest_begin {
                return Err(Conflict::Held { not_held, earliest_end: end });
            }
            begin = bound(not_held.begin, EndReason::NotYetHeld, not_held.by);
        }
    }

    /// Returns the "not held" response that began last, among those that lie strictly between two
    /// times.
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

/// Returns the later of two ends, or `preferred` if they tie.
fn later_of(preferred: EarliestEnd, other: EarliestEnd) -> EarliestEnd {
    if other.at_least > preferred.at_least { other } else { preferred }
}

/// Turns the reason why the tenure at `index` does not fit into an anomaly, with its culprit and
/// proof. A *tenure* is the period in which one holder has the lock under one token, and `tenures`
/// is sorted by token.
fn classify(tenures: &[TenureSummary], index: usize, conflict: Conflict) -> Succession {
    let tenure = &tenures[index];
    let TenureSummary { holder, token, acquire, .. } = *tenure;

    match conflict {
        // The holder has no request left that could have started the tenure.
        Conflict::NoRequest => {
            let proof = LockViolation::TooFewRequests { holder, token };
            Succession::Impossible(AnomalyKind::Phantom, tenure.first.by, proof)
        }
        // The holder was told that it did not have the lock, at a time when the tenure must have
        // been ongoing.
        Conflict::Held { not_held, earliest_end } => {
            let blocker = Blocker::new(tenures, earliest_end);
            let proof = LockViolation::HeldThroughout { blocker };
            Succession::Impossible(AnomalyKind::LockLost, not_held.by, proof)
        }
        // The tenure was observed before a tenure with a lower token could have ended.
        Conflict::Before(earliest_end) => {
            let other = &tenures[earliest_end.tenure];
            // If this tenure could have ended before the other began (`until` is its earliest end),
            // only their tokens are wrong. Otherwise they overlap: either one holder got a new
            // token while its old token was still valid, or two clients held the lock.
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
