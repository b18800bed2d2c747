//! Compares tenures in pairs. A tenure is the period in which one holder has a lock under one
//! token.
//!
//! A response that names a holder and a token shows that the tenure included some moment during
//! that operation. A token is only granted once, so its tenure has no gaps:
//!
//! ```text
//!   |--acquire--|        |--renew--|          |--denied: c1 holds it--|
//!               F.........................L                                  evidence
//!                        |<------- time to live ------->|
//!               F......................................U                     held for certain
//! ```
//!
//! - The tenure has begun by **F**, the first completion among these operations.
//! - It does not end before **U**: the last invocation among these operations, or when the time to
//!   live expires, counting from when the last grant or renewal was *sent*. A release that may have
//!   taken effect cuts the time to live short at its invocation.
//!
//! Two tenures on one lock conflict if and only if F1 < U2 and F2 < U1; otherwise one fits before
//! the other. For example, if c1 certainly held the lock from 2 s to 7 s, and c2 from 5 s to 9 s,
//! they conflict. Without the time to live, this is Gibbons and Korach's zone condition ("Testing
//! shared memories", 1997). If no pair conflicts, [`succession`](super::succession) checks all
//! tenures together.
//!
//! We measure the time to live with the recorder's clock, which must run at the same rate as the
//! store's; on one host, they are the same clock. The time counts from when the request was *sent*.
//! That is all a holder can rely on, and all that a store guarantees if it creates its lease before
//! it takes the lock.

use rustc_hash::FxHashMap;
use splitbrain_history::operation::{ClientId, Op, Outcome, Reply, Token};
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_history::{Operation, OperationId};

use super::succession::{AcquireRequest, Succession, TenureSummary, schedule};
use super::{CertainHold, Clock, LockViolation, SendTime};
use crate::search::Budget;
use crate::support::findings::{Findings, Rank};
use crate::support::time::{Interval, LogicalTime};

/// The operations on one lock.
#[derive(Default)]
pub(super) struct LockHistory {
    tenures: FxHashMap<(ClientId, Token), Tenure>,
    acquires: FxHashMap<ClientId, Vec<Acquire>>,
    /// Responses saying that the lock was no longer held under a token.
    not_held: Vec<(ClientId, Token, Interval)>,
    /// Each tenure's first release that may have taken effect.
    released: FxHashMap<(ClientId, Token), Interval>,
    /// Responses that name a tenure after its release.
    after_release: Vec<AnswerAfterRelease>,
    /// Responses that denied a lock to its own holder.
    denied_own: Vec<Interval>,
    /// Pairs of concurrent releases that both succeeded for the same tenure.
    released_twice: Vec<(Interval, Interval)>,
    granted: u64,
    denied: u64,
}

/// A response that names a tenure after its release was acknowledged.
struct AnswerAfterRelease {
    holder: ClientId,
    token: Token,
    time: Interval,
    released: OperationId,
    is_denial: bool,
}

#[derive(Clone, Copy, Debug)]
struct Acquire {
    request: AcquireRequest,
    result: AcquireOutcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AcquireOutcome {
    Granted(Token),
    Unknown,
    /// The request was denied, or certainly failed.
    Nothing,
}

/// The evidence about one tenure.
#[derive(Clone, Copy, Debug)]
struct Tenure {
    /// The tenure had begun by the time this operation completed.
    first: Interval,
    /// The tenure had not ended when this operation was invoked.
    last: Interval,
    /// The last acknowledged renewal.
    renewed: Option<SendTime>,
    /// The acknowledged release that ended first.
    acknowledged_release: Option<Interval>,
}

/// The interval that a tenure certainly covers.
#[derive(Clone, Copy, Debug)]
struct TenureBounds {
    /// F: the tenure had begun by this time.
    from: LogicalTime,
    /// U: the tenure did not end before this time.
    until: LogicalTime,
    /// When the first request that may have started the tenure was invoked.
    requested: LogicalTime,
    hold: CertainHold,
}

impl LockHistory {
    /// Records an operation. Operations must come in order of invocation.
    pub(super) fn record(&mut self, operation: &Operation) {
        let time = Interval::for_operation(operation);
        let at = operation.invoked.at.0;

        match (&operation.op, &operation.outcome) {
            (Op::Acquire { holder, ttl_ms, .. }, outcome) => {
                self.record_acquire(*holder, AcquireRequest { time, at, ttl_ms: *ttl_ms }, outcome);
            }
            (Op::Renew { holder, token, .. }, Outcome::Ok(Reply::WasHeld(true))) => {
                let tenure = self.record_held(*holder, *token, time, false);
                tenure.renewed = Some(SendTime { at, by: operation.id });
            }
            (Op::Release { holder, token, .. }, Outcome::Ok(Reply::WasHeld(true))) => {
                self.record_release(*holder, *token, time);
            }
            (Op::Release { holder, token, .. }, Outcome::Info(_)) => {
                self.released.entry((*holder, *token)).or_insert(time);
            }
            (
                Op::Renew { holder, token, .. } | Op::Release { holder, token, .. },
                Outcome::Ok(Reply::WasHeld(false)),
            ) => self.not_held.push((*holder, *token, time)),
            _ => {}
        }
    }

    fn record_acquire(&mut self, client: ClientId, request: AcquireRequest, outcome: &Outcome) {
        let result = match outcome {
            Outcome::Ok(Reply::Granted { token }) => {
                self.granted += 1;
                self.record_held(client, *token, request.time, false);
                AcquireOutcome::Granted(*token)
            }
            Outcome::Ok(Reply::Denied { holder, token }) => {
                self.denied += 1;
                if *holder == client {
                    self.denied_own.push(request.time);
                }
                self.record_held(*holder, *token, request.time, true);
                AcquireOutcome::Nothing
            }
            Outcome::Info(_) => AcquireOutcome::Unknown,
            _ => AcquireOutcome::Nothing,
        };
        self.acquires.entry(client).or_default().push(Acquire { request, result });
    }

    /// Records a release that succeeded.
    fn record_release(&mut self, holder: ClientId, token: Token, time: Interval) {
        let tenure = self.record_held(holder, token, time, false);
        let earlier = tenure.acknowledged_release;
        if earlier.is_none_or(|earlier| time.end <= earlier.end) {
            tenure.acknowledged_release = Some(time);
        }

        // If the releases are sequential, `record_held` has already noted the second.
        if let Some(earlier) = earlier
            && earlier.end > time.begin
        {
            self.released_twice.push((earlier, time));
        }
        self.released.entry((holder, token)).or_insert(time);
    }

    /// Records a response showing that `holder` had the lock under `token` at some moment during
    /// `time`. `is_denial` means that it is the response to a denied request, which named the
    /// holder.
    ///
    /// Returns the *tenure*, which summarizes all such responses for this holder and token: `first`
    /// is the response that ended first, and `last` is the response that began last.
    fn record_held(
        &mut self,
        holder: ClientId,
        token: Token,
        time: Interval,
        is_denial: bool,
    ) -> &mut Tenure {
        let tenure = self.tenures.entry((holder, token)).or_insert(Tenure {
            first: time,
            last: time,
            renewed: None,
            acknowledged_release: None,
        });
        if time.end < tenure.first.end {
            tenure.first = time;
        }

        if let Some(release) = tenure.acknowledged_release
            && release.end < time.begin
        {
            // The holder had already released the lock. That is an anomaly, which we report later.
            // It is not evidence that the tenure lasted longer.
            let answer =
                AnswerAfterRelease { holder, token, time, released: release.by, is_denial };
            self.after_release.push(answer);
        } else if time.begin > tenure.last.begin {
            tenure.last = time;
        }
        tenure
    }

    pub(super) fn counts(&self) -> [(&'static str, u64); 2] {
        [("granted", self.granted), ("denied", self.denied)]
    }

    /// Reports this lock's anomalies. Returns false if the lock is undecided.
    pub(super) fn check(
        &self,
        clock: &Clock,
        findings: &mut Findings<LockViolation>,
        budget: Budget<'_>,
    ) -> bool {
        let found_before = findings.count();
        let mut all: Vec<TenureBounds> = Vec::with_capacity(self.tenures.len());
        for ((holder, token), tenure) in &self.tenures {
            all.push(self.bounds(*holder, *token, tenure, clock, findings));
        }
        all.sort_unstable_by_key(|bounds| (bounds.from, bounds.hold.token, bounds.hold.holder));

        check_overlaps(&all, findings);
        check_unique_tokens(&all, findings);
        self.check_answers(&all, findings);
        self.report_recorded(findings);

        // Without tokens, nothing says in which order the tenures came.
        if all.iter().any(|bounds| bounds.hold.token.as_label().is_some()) {
            return true;
        }
        check_token_order(&all, findings);

        // A conflicting pair is the better explanation, so look no further if there is one.
        findings.count() > found_before || self.check_succession(&all, clock, findings, budget)
    }

    /// Reports responses that name a tenure after its release, and responses that deny it while it
    /// certainly lasted.
    fn check_answers(&self, all: &[TenureBounds], findings: &mut Findings<LockViolation>) {
        let by_id: FxHashMap<(ClientId, Token), &TenureBounds> =
            all.iter().map(|bounds| ((bounds.hold.holder, bounds.hold.token), bounds)).collect();

        for &AnswerAfterRelease { holder, token, time, released, is_denial } in &self.after_release
        {
            let kind = if is_denial { AnomalyKind::StaleRead } else { AnomalyKind::Resurrected };
            let acquire = by_id.get(&(holder, token)).and_then(|bounds| bounds.hold.acquire);
            let rank = Rank { operations: 2, span: time.end - time.begin };
            let proof = LockViolation::Released { holder, token, acquire, released };
            findings.add(kind, time.by, rank, proof);
        }

        for (holder, token, not_held) in &self.not_held {
            let Some(held) = by_id.get(&(*holder, *token)) else { continue };
            if held.from < not_held.begin && not_held.end < held.until {
                let rank = Rank { operations: 3, span: not_held.end - held.from };
                let proof = LockViolation::LostEarly(held.hold);
                findings.add(AnomalyKind::LockLost, not_held.by, rank, proof);
            }
        }
    }

    /// Reports the anomalies that [`LockHistory::record`] found on its own.
    fn report_recorded(&self, findings: &mut Findings<LockViolation>) {
        for denied in &self.denied_own {
            let kind = AnomalyKind::SpuriousMismatch;
            findings.add(kind, denied.by, Rank::operations(1), LockViolation::DeniedOwnLock);
        }

        for (first, second) in &self.released_twice {
            let rank = Rank { operations: 2, span: second.begin - first.begin };
            let proof = LockViolation::ReleasedTwice { first: first.by };
            findings.add(AnomalyKind::Duplicate, second.by, rank, proof);
        }
    }

    /// Looks for an order that fits all tenures together. Returns false if that is undecided.
    fn check_succession(
        &self,
        all: &[TenureBounds],
        clock: &Clock,
        findings: &mut Findings<LockViolation>,
        budget: Budget<'_>,
    ) -> bool {
        let mut unanswered: FxHashMap<ClientId, Vec<AcquireRequest>> = FxHashMap::default();
        for (holder, acquires) in &self.acquires {
            let unknown =
                acquires.iter().filter(|acquire| acquire.result == AcquireOutcome::Unknown);
            unanswered.insert(*holder, unknown.map(|acquire| acquire.request).collect());
        }

        match schedule(&self.summarize_tenures(all), &unanswered, clock, budget) {
            Succession::Possible => true,
            Succession::Impossible(kind, culprit, proof) => {
                findings.add(kind, culprit, Rank::operations(4), proof);
                true
            }
            Succession::Undecided => false,
        }
    }

    /// Gathers all the evidence about each tenure (the period in which one holder has the lock
    /// under one token). `all` holds each tenure's bounds. Returns the summaries in token order.
    fn summarize_tenures(&self, all: &[TenureBounds]) -> Vec<TenureSummary> {
        // The renewals and releases that got the response "not held", by the tenure that they
        // named.
        let mut not_held: FxHashMap<(ClientId, Token), Vec<Interval>> = FxHashMap::default();
        for (holder, token, time) in &self.not_held {
            not_held.entry((*holder, *token)).or_default().push(*time);
        }

        let mut grants: FxHashMap<(ClientId, Token), Vec<AcquireRequest>> = FxHashMap::default();
        for (holder, acquires) in &self.acquires {
            for acquire in acquires {
                let AcquireOutcome::Granted(token) = acquire.result else { continue };
                grants.entry((*holder, token)).or_default().push(acquire.request);
            }
        }

        let mut summaries = Vec::with_capacity(all.len());
        for bounds in all {
            let CertainHold { holder, token, acquire, .. } = bounds.hold;
            let id = (holder, token);
            let tenure = &self.tenures[&id];
            let granted = grants.remove(&id).unwrap_or_default();
            // A grant starts the time to live just like a renewal does, so use whichever is later.
            let last_grant = granted.iter().map(|request| request.sent()).max();
            summaries.push(TenureSummary {
                holder,
                token,
                first: tenure.first,
                last: tenure.last,
                renewed: last_grant.max(tenure.renewed),
                granted,
                acknowledged_release: tenure.acknowledged_release,
                // The first release that was acknowledged or has an unknown outcome.
                possible_release: self.released.get(&id).copied(),
                not_held: not_held.remove(&id).unwrap_or_default(),
                until: bounds.until,
                acquire,
            });
        }

        summaries.sort_unstable_by_key(|tenure| tenure.token);
        summaries
    }

    /// Returns the interval in which `holder` certainly had the lock under `token`. Among the
    /// responses that say so, `tenure.first` ended first and `tenure.last` began last. Reports an
    /// anomaly if the holder had not requested the lock by the time the first ended.
    fn bounds(
        &self,
        holder: ClientId,
        token: Token,
        tenure: &Tenure,
        clock: &Clock,
        findings: &mut Findings<LockViolation>,
    ) -> TenureBounds {
        let acquires = self.acquires.get(&holder).map_or(&[][..], Vec::as_slice);
        let granted = acquires
            .iter()
            .filter(|acquire| acquire.result == AcquireOutcome::Granted(token))
            .map(|acquire| acquire.request);
        let first_grant = granted.clone().min_by_key(|request| request.time.begin);
        let last_grant = granted.max_by_key(|request| request.at);
        // The first request that may have started the tenure, because it was granted `token` or got
        // no response. `None` if there was no such request in time, which is an anomaly.
        let first_request = check_requested(acquires, holder, token, tenure, findings);

        // The responses alone show that the tenure lasted from `first` to `last`.
        let hold = CertainHold {
            holder,
            token,
            first: tenure.first.by,
            last: tenure.last.by,
            ttl_ms: None,
            renewed: None,
            acquire: first_grant.or(first_request).map(|request| request.time.by),
        };
        let requested = first_request.map_or(0, |request| request.time.begin);
        let mut bounds =
            TenureBounds { from: tenure.first.end, until: tenure.last.begin, requested, hold };

        // The tenure also lasted for a time to live, unless it was released. That time counts from the last
        // grant or renewal, or from the first request if neither was acknowledged.
        let renewed = last_grant.map(AcquireRequest::sent).max(tenure.renewed);
        if let Some(start) = renewed.or(first_request.map(AcquireRequest::sent)) {
            // We don't know here which request started the tenure, so assume the shortest time to
            // live.
            let ttl_ms = acquires.iter().map(|acquire| acquire.request.ttl_ms).min().unwrap_or(0);
            self.extend_by_ttl(&mut bounds, start, ttl_ms, clock);
        }
        bounds
    }

    /// Extends a tenure until its time to live runs out, or until a release that may have cut that
    /// short.
    fn extend_by_ttl(
        &self,
        bounds: &mut TenureBounds,
        start: SendTime,
        ttl_ms: u32,
        clock: &Clock,
    ) {
        let expiry = clock.expiry(start, ttl_ms);
        let release = self.released.get(&(bounds.hold.holder, bounds.hold.token));

        if let Some(release) = release
            && release.begin < expiry
        {
            if release.begin > bounds.until {
                bounds.until = release.begin;
                bounds.hold.last = release.by;
                bounds.hold.renewed = Some(start.by);
            }
        } else if expiry > bounds.until {
            bounds.until = expiry;
            bounds.hold.last = start.by;
            bounds.hold.ttl_ms = Some(ttl_ms);
        }
    }
}

/// Returns the first request in the holder's `acquires` that may have started a tenure. If none was
/// sent before the tenure was first observed, reports that and returns `None`.
fn check_requested(
    acquires: &[Acquire],
    holder: ClientId,
    token: Token,
    tenure: &Tenure,
    findings: &mut Findings<LockViolation>,
) -> Option<AcquireRequest> {
    let earliest = first_possible_request(acquires, token);
    if earliest.is_some_and(|request| request.time.begin < tenure.first.end) {
        return earliest;
    }

    let asked = earliest.map(|request| request.time.by);
    let kind = if asked.is_some() { AnomalyKind::FutureRead } else { AnomalyKind::Phantom };
    let proof = LockViolation::NoRequest { holder, token, asked };
    findings.add(kind, tenure.first.by, Rank::operations(2), proof);
    None
}

/// Returns a holder's first request that may have been granted `token`.
fn first_possible_request(acquires: &[Acquire], token: Token) -> Option<AcquireRequest> {
    let possible_results = [AcquireOutcome::Granted(token), AcquireOutcome::Unknown];
    acquires
        .iter()
        .filter(|acquire| possible_results.contains(&acquire.result))
        .map(|acquire| acquire.request)
        .min_by_key(|request| request.time.begin)
}

/// Reports conflicting pairs. Compares each tenure with the longest-lasting tenure that had begun
/// before its U. `all` is sorted by F.
fn check_overlaps(all: &[TenureBounds], findings: &mut Findings<LockViolation>) {
    // For each prefix of `all`, the index of the tenure that lasts longest.
    let mut longest: Vec<usize> = Vec::with_capacity(all.len());

    for (index, later) in all.iter().enumerate() {
        let begun = all[..index].partition_point(|earlier| earlier.from < later.until);
        if let Some(earlier) = begun.checked_sub(1).map(|last| &all[longest[last]])
            && earlier.until > later.from
        {
            let is_same_holder = earlier.hold.holder == later.hold.holder;
            let kind = if is_same_holder { AnomalyKind::LockLost } else { AnomalyKind::TwoHolders };
            let rank = Rank { operations: 4, span: later.from - earlier.from };
            let proof = LockViolation::Overlap(earlier.hold, later.hold);
            findings.add(kind, later.hold.first, rank, proof);
        }

        let best = match longest.last() {
            Some(best) if all[*best].until >= later.until => *best,
            _ => index,
        };
        longest.push(best);
    }
}

/// Reports tokens that were granted to several holders.
fn check_unique_tokens(all: &[TenureBounds], findings: &mut Findings<LockViolation>) {
    let mut by_token: Vec<&TenureBounds> = all.iter().collect();
    by_token.sort_by_key(|bounds| (bounds.hold.token, bounds.from));

    for pair in by_token.windows(2).filter(|pair| pair[0].hold.token == pair[1].hold.token) {
        let rank = Rank { operations: 2, span: pair[1].from - pair[0].from };
        let proof = LockViolation::SameToken(pair[0].hold, pair[1].hold);
        findings.add(AnomalyKind::Duplicate, pair[1].hold.first, rank, proof);
    }
}

/// Reports grants whose token is lower than a token that was granted before they were requested.
/// `all` is sorted by F.
fn check_token_order(all: &[TenureBounds], findings: &mut Findings<LockViolation>) {
    let mut by_request: Vec<&TenureBounds> = all.iter().collect();
    by_request.sort_by_key(|bounds| bounds.requested);

    let mut by_begin = all.iter().peekable();
    // The tenure with the highest token, among those that began before the request.
    let mut greatest: Option<&TenureBounds> = None;
    for later in by_request {
        while let Some(earlier) = by_begin.next_if(|earlier| earlier.from < later.requested) {
            if greatest.is_none_or(|greatest| greatest.hold.token < earlier.hold.token) {
                greatest = Some(earlier);
            }
        }

        if let Some(earlier) = greatest.filter(|earlier| earlier.hold.token > later.hold.token) {
            let rank = Rank { operations: 2, span: later.from.abs_diff(earlier.from) };
            let proof = LockViolation::SmallerToken { earlier: earlier.hold, later: later.hold };
            findings.add(AnomalyKind::TokenOrder, later.hold.first, rank, proof);
        }
    }
}
