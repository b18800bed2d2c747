//! Compares tenures in pairs. A tenure is the time for which one holder has a lock with one token.
//!
//! An answer that names a holder and a token shows that the tenure included some moment of that
//! operation. A token is granted once, so its tenure has no gaps:
//!
//! ```text
//!   |--acquire--|        |--renew--|          |--denied: c1 holds it--|
//!               F.........................L                                  evidence
//!                        |<------- time to live ------->|
//!               F......................................U                     held for certain
//! ```
//!
//! - The tenure has begun by **F**, the first completion of such an operation.
//! - It does not end before **U**: the last invocation of such an operation, or the expiry of the
//!   time to live since the last grant or renewal was *sent*. A release that may have taken effect
//!   cuts the time to live short at its invocation.
//!
//! Two tenures of a lock conflict exactly if F1 < U2 and F2 < U1; otherwise one fits before the
//! other. Without the time to live this is the zone condition of Gibbons and Korach ("Testing
//! shared memories", 1997). If no pair conflicts, [`succession`](super::succession) checks all
//! tenures together.
//!
//! The time to live is measured by the recorder's clock, which must run at the rate of the store's;
//! on one host they are the same. It counts from when the request was *sent*. A holder can rely on
//! no more, and a store that creates its lease before it takes the lock promises no more.

use rustc_hash::FxHashMap;

use super::succession::{Request, Succession, TenureSummary, walk};
use super::{CertainHold, Clock, LockViolation};
use crate::checker::search::Budget;
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::findings::Findings;
use crate::checker::support::time::{Interval, LogicalTime};
use crate::history::{Operation, OperationId};
use crate::operation::{ClientId, Op, Outcome, Reply, Token};
use crate::verdict::AnomalyKind;

/// The operations on one lock.
#[derive(Default)]
pub(super) struct LockHistory {
    tenures: FxHashMap<(ClientId, Token), Tenure>,
    acquires: FxHashMap<ClientId, Vec<Acquire>>,
    /// Answers that the lock was no longer held under a token.
    not_held: Vec<(ClientId, Token, Interval)>,
    /// The first release of each tenure that may have taken effect.
    released: FxHashMap<(ClientId, Token), Interval>,
    /// Answers that name a tenure after its release.
    after_release: Vec<AnswerAfterRelease>,
    /// Answers that a lock was denied to its own holder.
    denied_own: Vec<Interval>,
    /// Pairs of concurrent releases of one tenure that both succeeded.
    released_twice: Vec<(Interval, Interval)>,
    granted: u64,
    denied: u64,
}

/// An answer that names a tenure after its release was acknowledged.
struct AnswerAfterRelease {
    holder: ClientId,
    token: Token,
    time: Interval,
    released: OperationId,
    is_denial: bool,
}

#[derive(Clone, Copy, Debug)]
struct Acquire {
    request: Request,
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
    /// The operation by whose completion the tenure had begun.
    first: Interval,
    /// The operation at whose invocation the tenure had not ended.
    last: Interval,
    /// The send time in microseconds and the ID of the last acknowledged renewal.
    renewed: Option<(u64, OperationId)>,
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
    /// The invocation of the first request that may have started the tenure.
    requested: LogicalTime,
    hold: CertainHold,
}

impl LockHistory {
    /// Records an operation. Operations must come in order of invocation.
    pub(super) fn record(&mut self, operation: &Operation) {
        let time = Interval::of(operation);
        let at = operation.invoked.at.0;
        match (&operation.op, &operation.outcome) {
            (Op::Acquire { holder, ttl_ms, .. }, outcome) => {
                let result = match outcome {
                    Outcome::Ok(Reply::Granted { token }) => AcquireOutcome::Granted(*token),
                    Outcome::Info(_) => AcquireOutcome::Unknown,
                    _ => AcquireOutcome::Nothing,
                };
                let request = Request { time, at, ttl_ms: *ttl_ms };
                self.acquires.entry(*holder).or_default().push(Acquire { request, result });
                match outcome {
                    Outcome::Ok(Reply::Granted { token }) => {
                        self.granted += 1;
                        self.record_held(*holder, *token, time, false);
                    }
                    Outcome::Ok(Reply::Denied { holder: by, token }) => {
                        self.denied += 1;
                        self.denied_own.extend((by == holder).then_some(time));
                        self.record_held(*by, *token, time, true);
                    }
                    _ => {}
                }
            }
            (Op::Renew { holder, token, .. }, Outcome::Ok(Reply::WasHeld(true))) => {
                self.record_held(*holder, *token, time, false).renewed = Some((at, operation.id));
            }
            (Op::Release { holder, token, .. }, Outcome::Ok(Reply::WasHeld(true))) => {
                let tenure = self.record_held(*holder, *token, time, false);
                let before = tenure.acknowledged_release;
                tenure.acknowledged_release = match before {
                    Some(before) if before.end < time.end => Some(before),
                    _ => Some(time),
                };
                // If the releases are sequential, `record_held` has already noted the second.
                let overlaps = |before: &Interval| before.end > time.begin;
                self.released_twice.extend(before.filter(overlaps).map(|before| (before, time)));
                self.released.entry((*holder, *token)).or_insert(time);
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

    /// Records that the lock was held with `token` at some moment of an operation.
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
        match tenure
            .acknowledged_release
            .filter(|acknowledged_release| acknowledged_release.end < time.begin)
        {
            // This answer is an anomaly of its own, and does not extend the tenure.
            Some(acknowledged_release) => {
                let released = acknowledged_release.by;
                self.after_release.push(AnswerAfterRelease {
                    holder,
                    token,
                    time,
                    released,
                    is_denial,
                });
            }
            None if time.begin > tenure.last.begin => tenure.last = time,
            None => {}
        }
        tenure
    }

    pub(super) fn counts(&self) -> [(&'static str, u64); 2] {
        [("granted", self.granted), ("denied", self.denied)]
    }

    /// Reports the anomalies of this lock. Returns false if it is undecided.
    pub(super) fn check(
        &self,
        clock: &Clock,
        findings: &mut Findings<LockViolation>,
        budget: Budget<'_>,
    ) -> bool {
        let before = findings.count();
        let mut all: Vec<TenureBounds> = Vec::with_capacity(self.tenures.len());
        for ((holder, token), tenure) in &self.tenures {
            all.push(self.bounds(*holder, *token, tenure, clock, findings));
        }
        all.sort_unstable_by_key(|bounds| (bounds.from, bounds.hold.token, bounds.hold.holder));
        self.check_overlaps(&all, findings);
        check_tokens(&all, findings);
        let by_id: FxHashMap<(ClientId, Token), &TenureBounds> =
            all.iter().map(|bounds| ((bounds.hold.holder, bounds.hold.token), bounds)).collect();
        for late in &self.after_release {
            let kind = match late.is_denial {
                true => AnomalyKind::StaleRead,
                false => AnomalyKind::Resurrected,
            };
            let (holder, token, released) = (late.holder, late.token, late.released);
            let acquire = by_id.get(&(holder, token)).and_then(|bounds| bounds.hold.acquire);
            let proof = LockViolation::Released { holder, token, acquire, released };
            let span = late.time.end - late.time.begin;
            findings.add(kind, late.time.by, (2, span), proof);
        }
        for (holder, token, not_held) in &self.not_held {
            let Some(held) = by_id.get(&(*holder, *token)) else { continue };
            if held.from < not_held.begin && not_held.end < held.until {
                let span = not_held.end - held.from;
                let proof = LockViolation::LostEarly(held.hold);
                findings.add(AnomalyKind::LockLost, not_held.by, (3, span), proof);
            }
        }
        for denied in &self.denied_own {
            let kind = AnomalyKind::SpuriousMismatch;
            findings.add(kind, denied.by, (1, 0), LockViolation::DeniedOwnLock);
        }
        for (one, other) in &self.released_twice {
            let proof = LockViolation::ReleasedTwice { one: one.by };
            let span = other.begin - one.begin;
            findings.add(AnomalyKind::Duplicate, other.by, (2, span), proof);
        }
        // A conflicting pair is the better explanation, so look no further if there is one.
        findings.count() > before || self.check_succession(&all, clock, findings, budget)
    }

    /// Looks for an order of all tenures together. Returns false if that is undecided.
    fn check_succession(
        &self,
        all: &[TenureBounds],
        clock: &Clock,
        findings: &mut Findings<LockViolation>,
        budget: Budget<'_>,
    ) -> bool {
        let mut not_held: FxHashMap<(ClientId, Token), Vec<Interval>> = FxHashMap::default();
        for (holder, token, time) in &self.not_held {
            not_held.entry((*holder, *token)).or_default().push(*time);
        }
        let unanswered = self.acquires.iter().map(|(holder, acquires)| {
            let related =
                acquires.iter().filter(|acquire| acquire.result == AcquireOutcome::Unknown);
            (*holder, related.map(|acquire| acquire.request).collect())
        });
        let unanswered: FxHashMap<ClientId, Vec<Request>> = unanswered.collect();
        let mut granted: FxHashMap<(ClientId, Token), Vec<Request>> = FxHashMap::default();
        for (holder, acquires) in &self.acquires {
            for acquire in acquires {
                let AcquireOutcome::Granted(token) = acquire.result else { continue };
                granted.entry((*holder, token)).or_default().push(acquire.request);
            }
        }
        let summarize = |bounds: &TenureBounds| {
            let id = (bounds.hold.holder, bounds.hold.token);
            let tenure = &self.tenures[&id];
            let granted = granted.remove(&id).unwrap_or_default();
            let again = granted.iter().map(|request| (request.at, request.time.by)).max();
            TenureSummary {
                holder: id.0,
                token: id.1,
                first: tenure.first,
                last: tenure.last,
                renewed: again.max(tenure.renewed),
                granted,
                acknowledged_release: tenure.acknowledged_release,
                possible_release: self.released.get(&id).copied(),
                not_held: not_held.remove(&id).unwrap_or_default(),
                until: bounds.until,
                acquire: bounds.hold.acquire,
            }
        };
        let mut tenures: Vec<TenureSummary> = all.iter().map(summarize).collect();
        tenures.sort_unstable_by_key(|tenure| tenure.token);
        match walk(&tenures, &unanswered, clock, budget) {
            Succession::Possible => true,
            Succession::Impossible(kind, culprit, proof) => {
                findings.add(kind, culprit, (4, 0), proof);
                true
            }
            Succession::Undecided => false,
        }
    }

    /// Computes the bounds of a tenure, and reports it if its holder had not requested the lock.
    fn bounds(
        &self,
        holder: ClientId,
        token: Token,
        tenure: &Tenure,
        clock: &Clock,
        findings: &mut Findings<LockViolation>,
    ) -> TenureBounds {
        let acquires = self.acquires.get(&holder).map_or(&[][..], Vec::as_slice);
        let granted = |acquire: &&Acquire| acquire.result == AcquireOutcome::Granted(token);
        let may =
            |acquire: &&Acquire| granted(acquire) || acquire.result == AcquireOutcome::Unknown;
        let first =
            acquires.iter().filter(granted).min_by_key(|acquire| acquire.request.time.begin);
        // The first request that may have been granted; the tenure cannot begin before it.
        let earliest = acquires.iter().filter(may).min_by_key(|acquire| acquire.request.time.begin);
        let in_time = earliest.filter(|acquire| acquire.request.time.begin < tenure.first.end);
        if in_time.is_none() {
            let (kind, by) = match earliest {
                Some(late) => (AnomalyKind::FutureRead, Some(late.request.time.by)),
                None => (AnomalyKind::Phantom, None),
            };
            let proof = LockViolation::NoRequest { holder, token, asked: by };
            findings.add(kind, tenure.first.by, (2, 0), proof);
        }
        // A second grant with the same token acts as a renewal.
        let ttl_ms = acquires.iter().map(|acquire| acquire.request.ttl_ms).min().unwrap_or(0);
        let again = acquires.iter().filter(granted).max_by_key(|acquire| acquire.request.at);
        let sent = |acquire: &Acquire| (acquire.request.at, acquire.request.time.by);
        let begun = [again.map(sent), tenure.renewed];
        let begun = begun.into_iter().flatten().max().or(in_time.map(sent));
        let released = self.released.get(&(holder, token));
        let released = released.filter(|_| !is_seeded(Bug::ForgetsReleases));
        let seen = (tenure.last.begin, tenure.last.by, None, None);
        let ends = begun.map(|(at, by)| {
            let end = clock.logical_time(at.saturating_add(u64::from(ttl_ms) * 1000));
            match released.filter(|released| released.begin < end) {
                Some(released) => (released.begin, released.by, None, Some(by)),
                None => (end, by, Some(ttl_ms), None),
            }
        });
        let (until, last, ttl_ms, renewed) = ends.filter(|end| end.0 > seen.0).unwrap_or(seen);
        let acquire = first.or(in_time).map(|acquire| acquire.request.time.by);
        let hold =
            CertainHold { holder, token, first: tenure.first.by, last, ttl_ms, renewed, acquire };
        let requested = in_time.map_or(0, |acquire| acquire.request.time.begin);
        TenureBounds { from: tenure.first.end, until, requested, hold }
    }

    /// Reports conflicting pairs. Compares each tenure with the longest-lasting one that had begun
    /// before its U.
    fn check_overlaps(&self, all: &[TenureBounds], findings: &mut Findings<LockViolation>) {
        let mut longest: Vec<usize> = Vec::with_capacity(all.len());
        for (index, later) in all.iter().enumerate() {
            let begun = all[..index].partition_point(|earlier| earlier.from < later.until);
            if let Some(earlier) = begun.checked_sub(1).map(|last| &all[longest[last]])
                && earlier.until > later.from
            {
                let kind = match earlier.hold.holder == later.hold.holder {
                    true => AnomalyKind::LockLost,
                    false => AnomalyKind::TwoHolders,
                };
                let span = later.from - earlier.from;
                let proof = LockViolation::Overlap(earlier.hold, later.hold);
                findings.add(kind, later.hold.first, (4, span), proof);
            }
            let best = match longest.last() {
                Some(best) if all[*best].until >= later.until => *best,
                _ => index,
            };
            longest.push(best);
        }
    }
}

/// Reports grants whose token is not greater than those of earlier grants.
fn check_tokens(all: &[TenureBounds], findings: &mut Findings<LockViolation>) {
    let mut by_token: Vec<&TenureBounds> = all.iter().collect();
    by_token.sort_by_key(|bounds| (bounds.hold.token, bounds.from));
    for pair in by_token.windows(2).filter(|pair| pair[0].hold.token == pair[1].hold.token) {
        let span = pair[1].from - pair[0].from;
        let proof = LockViolation::SameToken(pair[0].hold, pair[1].hold);
        findings.add(AnomalyKind::Duplicate, pair[1].hold.first, (2, span), proof);
    }
    let mut by_asked: Vec<&TenureBounds> = all.iter().collect();
    by_asked.sort_by_key(|bounds| bounds.requested);
    let (mut before, mut greatest) = (all.iter().peekable(), None::<&TenureBounds>);
    for later in by_asked {
        while let Some(earlier) = before.next_if(|earlier| earlier.from < later.requested) {
            if greatest.is_none_or(|greatest| greatest.hold.token < earlier.hold.token) {
                greatest = Some(earlier);
            }
        }
        if let Some(earlier) = greatest.filter(|earlier| earlier.hold.token > later.hold.token) {
            let span = later.from.abs_diff(earlier.from);
            let proof = LockViolation::SmallerToken { earlier: earlier.hold, later: later.hold };
            findings.add(AnomalyKind::TokenOrder, later.hold.first, (2, span), proof);
        }
    }
}
