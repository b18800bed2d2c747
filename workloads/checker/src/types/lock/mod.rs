//! Checks locks with a time to live, for mutual exclusion, increasing fencing tokens, and resources
//! that honor the tokens.
//!
//! For example, suppose c1 requests a lock at 1 s, and gets it for 5 s. Unless c1 releases it, it
//! certainly holds the lock until 6 s. If c2 is granted the same lock at 3 s, we report
//! `two-holders`.
//!
//! | question | anomalies |
//! |---|---|
//! | did two clients certainly hold one lock at the same time? | `two-holders` |
//! | was a lock lost before it expired? | `lock-lost` |
//! | does a later grant have a lower token, or the same one? | `token-order`, `duplicate` |
//! | did a write under an older token take effect after one under a newer token? | `stale-token` |
//! | does a response name a holder that never asked, or that had released the lock? | `phantom`, `future-read`, `stale-read`, `resurrected` |
//! | was a request refused without cause? | `spurious-mismatch` |
//!
//! We decide all of this exactly, within the search budget where a search is needed. [`tenure`]
//! compares grants in pairs, [`succession`] orders all of them, and [`fencing`] checks the
//! resources. [`check_values`] and [`check_lost`] judge the protected values as registers.

mod fencing;
mod succession;
mod tenure;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;

use splitbrain_history::names::counted;
use splitbrain_history::operation::{ClientId, Key, Op, Outcome, Reason, Reply, Token};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Micros, Operation, OperationId};

use crate::final_state::lost_write;
use crate::linearizable;
use crate::search::Budget;
use crate::support::findings::{Candidate, Findings, with_anomalies};
use crate::support::time::{LogicalTime, NEVER};
use crate::support::{explanation, unjudged};
use succession::{Blocker, EndReason};

pub(crate) const NAME: &str = "lock";

/// Judges all locks in a history, and fencing on the resources that they protect. If there is no
/// anomaly, the verdict is `unknown` if no lock was granted, or if we couldn't decide some lock or
/// resource.
pub fn check(history: &History, budget: Budget<'_>) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }

    let mut locks: BTreeMap<&Key, tenure::LockHistory> = BTreeMap::new();
    for operation in &history.operations {
        if matches!(operation.op, Op::Acquire { .. } | Op::Renew { .. } | Op::Release { .. }) {
            locks.entry(operation.op.key()).or_default().record(operation);
        }
    }

    let clock = Clock::new(history);
    let mut findings = Findings::new();
    let mut counts = BTreeMap::new();
    let mut undecided: Vec<String> = Vec::new();
    for (key, lock) in &locks {
        let is_decided = lock.check(&clock, &mut findings, budget);
        if !is_decided {
            undecided.push(format!("{key}: too many ways to explain requests without a response"));
        }
        for (name, count) in lock.counts() {
            *counts.entry(name.to_string()).or_insert(0) += count;
        }
    }

    let fenced = fencing::check(history, &mut findings, budget);
    for (name, count) in fenced.counts {
        counts.insert(name.to_string(), count);
    }
    undecided.extend(fenced.undecided);

    let granted = counts.get("granted").copied().unwrap_or(0);
    let (verdict, summary) = summarize(granted, locks.len(), &undecided);
    let judgement = findings.judge(NAME, verdict, summary, |found| explain(history, found));
    Judgement { counts, ..with_anomalies(judgement, fenced.search_anomalies) }
}

/// Returns the verdict and summary to use if there is no anomaly.
fn summarize(granted: u64, locks: usize, undecided: &[String]) -> (Verdict, String) {
    if granted == 0 {
        return (Verdict::Unknown, "no lock was granted, so nothing can be checked".to_string());
    }
    if let Some(why) = undecided.first() {
        return (Verdict::Unknown, why.clone());
    }

    let grants = counted(granted, "grant");
    let locks = counted(locks as u64, "lock");
    (Verdict::Pass, format!("{grants} of {locks}, and no lock was held twice at the same time"))
}

/// Checks that the protected resources are linearizable registers, regardless of the locks.
pub fn check_values(history: &History, budget: Budget<'_>) -> Judgement {
    linearizable::check_registers(&as_registers(history), budget)
}

/// Finds lost writes to the protected resources.
pub fn check_lost(history: &History) -> Judgement {
    lost_write::check_registers(&as_registers(history))
}

/// Translates fenced writes and reads to plain writes and reads, keeping all IDs.
fn as_registers(history: &History) -> History {
    let operations = history.operations.iter().map(as_register_operation).collect();
    history.translated(history.header.kind.clone(), operations)
}

/// Translates one operation for [`as_registers`]. A refused write becomes a failed write. A lock
/// operation becomes a read with an unknown outcome, which constrains nothing.
fn as_register_operation(operation: &Operation) -> Operation {
    let mut operation = operation.clone();
    match operation.op {
        Op::WriteGuarded { resource, value, .. } => {
            operation.op = Op::Write { key: resource, value };
            if operation.outcome == Outcome::Ok(Reply::StaleToken) {
                operation.outcome = Outcome::Fail(Reason::new("stale-token"));
            }
        }
        Op::ReadGuarded { resource, consistency } => {
            operation.op = Op::Read { key: resource, consistency };
        }
        Op::Acquire { lock, .. } | Op::Renew { lock, .. } | Op::Release { lock, .. } => {
            operation.op = Op::Read { key: lock, consistency: Default::default() };
            operation.outcome = Outcome::Info(Reason::new("no-register"));
        }
        _ => {}
    }
    operation
}

/// A map from clock times to logical times.
struct Clock {
    /// The events in logical order. If a clock time goes backward, we raise it to the latest time
    /// before it, which can only shorten how long a lock counts as held.
    events: Vec<(LogicalTime, u64)>,
}

impl Clock {
    fn new(history: &History) -> Clock {
        let mut events: Vec<(LogicalTime, u64)> = history
            .operations
            .iter()
            .flat_map(|operation| [Some(operation.invoked), operation.completed])
            .flatten()
            .map(|stamp| (stamp.seq.saturating_add(1), stamp.at.0))
            .collect();
        events.sort_unstable();

        let mut latest = 0;
        for (_, at) in &mut events {
            latest = latest.max(*at);
            *at = latest;
        }
        Clock { events }
    }

    /// Returns the logical time of the first event at which a time to live has run out, or
    /// [`NEVER`].
    fn expiry(&self, start: SendTime, ttl_ms: u32) -> LogicalTime {
        let expires_at = start.at.saturating_add(u64::from(ttl_ms) * 1000);
        let index = self.events.partition_point(|(_, at)| *at < expires_at);
        self.events.get(index).map_or(NEVER, |(time, _)| *time)
    }
}

/// The moment at which a lock request or renewal was sent. The time to live counts from then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SendTime {
    /// The clock time in microseconds.
    at: u64,
    by: OperationId,
}

/// The evidence that a lock was certainly held from one operation to another.
#[derive(Clone, Copy, Debug)]
struct CertainHold {
    holder: ClientId,
    token: Token,
    /// The lock was held by the time this operation ended.
    first: OperationId,
    /// The lock was still held when this operation was invoked, or this operation started its time
    /// to live.
    last: OperationId,
    /// The time to live in milliseconds, if `last` started it.
    ttl_ms: Option<u32>,
    /// If `last` is a release, the grant or renewal whose time to live was still running.
    renewed: Option<OperationId>,
    /// The holder's request.
    acquire: Option<OperationId>,
}

/// An anomaly's proof, apart from its culprit.
#[derive(Clone, Copy, Debug)]
enum LockViolation {
    /// Two holds overlap.
    Overlap(CertainHold, CertainHold),
    /// The lock was reported as not held while it was certainly held.
    LostEarly(CertainHold),
    /// Two grants have the same token.
    SameToken(CertainHold, CertainHold),
    /// A higher token had been granted before the `later` grant was requested.
    SmallerToken { earlier: CertainHold, later: CertainHold },
    /// A response names a holder that had not requested the lock.
    NoRequest { holder: ClientId, token: Token, asked: Option<OperationId> },
    /// A response names a holder that had released the lock.
    Released { holder: ClientId, token: Token, acquire: Option<OperationId>, released: OperationId },
    /// A write was accepted even though `newer` had shown a higher token. If `newer` is a read,
    /// `written` is the write under that token.
    Accepted { newer: OperationId, written: OperationId },
    /// A read saw a value from an older token after a newer token had taken effect.
    Overwrote { newer: OperationId, written: OperationId, older: OperationId },
    /// A write was refused even though no higher token had been sent.
    Refused,
    /// A lock was denied to its own holder.
    DeniedOwnLock,
    /// Two releases with the same token succeeded.
    ReleasedTwice { first: OperationId },
    /// A holder had the lock before a lower token's tenure could have ended.
    Succession { blocker: Blocker, acquire: Option<OperationId>, holder: ClientId, token: Token },
    /// The store said that the lock was not held, but a client must have held it at that time,
    /// whichever of its requests acquired it.
    HeldThroughout { blocker: Blocker },
    /// A holder has more tenures than requests.
    TooFewRequests { holder: ClientId, token: Token },
    /// No way of assigning the requests that got no response to tenures explains all responses.
    NoOrder,
}

fn explain(history: &History, found: &Candidate<LockViolation>) -> Anomaly {
    let key = history.operation(found.culprit).op.key();
    found.anomaly(key, proof_operations(history, found), proof_sentences(history, found))
}

/// Returns the operations that prove an anomaly together with its *culprit*, the operation whose
/// response we report as wrong.
fn proof_operations(history: &History, found: &Candidate<LockViolation>) -> Vec<OperationId> {
    match found.proof {
        LockViolation::Overlap(earlier, later)
        | LockViolation::SameToken(earlier, later)
        | LockViolation::SmallerToken { earlier, later } => {
            [earlier.operations(), later.operations()].concat()
        }
        LockViolation::LostEarly(hold) => hold.operations(),
        LockViolation::NoRequest { asked, .. } => asked.into_iter().collect(),
        LockViolation::Released { acquire, released, .. } => {
            acquire.into_iter().chain([released]).collect()
        }
        LockViolation::Accepted { newer, written } => vec![newer, written],
        LockViolation::Overwrote { newer, written, older } => vec![newer, written, older],
        LockViolation::Refused | LockViolation::DeniedOwnLock => Vec::new(),
        LockViolation::ReleasedTwice { first } => vec![first],
        LockViolation::Succession { blocker, acquire, .. } => {
            acquire.into_iter().chain(blocker.operations()).collect()
        }
        LockViolation::HeldThroughout { blocker } => blocker.operations().collect(),
        // These two have no short proof. Show the lock operations that may involve the culprit's
        // token or a lower one, either for one holder or for all.
        LockViolation::TooFewRequests { holder, .. } => {
            related_operations(history, found.culprit, Some(holder))
        }
        LockViolation::NoOrder => related_operations(history, found.culprit, None),
    }
}

/// Returns the sentences that explain an anomaly. Its *culprit* is the operation whose response we
/// report as wrong.
fn proof_sentences(history: &History, found: &Candidate<LockViolation>) -> Vec<String> {
    let describe = |id: OperationId| explanation::operation(history.operation(id));
    // This also says when the operation began, to show that it followed another operation.
    let describe_later = |id: OperationId| explanation::later(history.operation(id));
    let culprit = describe(found.culprit);

    match found.proof {
        // Mutual exclusion.
        LockViolation::Overlap(earlier, later) => explain_overlap(history, earlier, later),
        LockViolation::LostEarly(hold) => {
            vec![format!("{}.", hold.explain(history)), format!("But {culprit}.")]
        }
        LockViolation::HeldThroughout { blocker } => {
            vec![format!("{}.", blocker.explain(history)), format!("But {culprit}.")]
        }
        LockViolation::Succession { blocker, holder, token, .. } => {
            explain_succession(history, found, blocker, holder, token)
        }
        LockViolation::NoOrder => vec![format!(
            "{culprit}: no order of the requests allows this response, whatever happened to the \
             requests without a response."
        )],

        // Tokens.
        LockViolation::SameToken(earlier, later) => vec![format!(
            "{}; {}: {} was issued twice.",
            describe(earlier.first),
            describe(later.first),
            earlier.token
        )],
        LockViolation::SmallerToken { earlier, later } => vec![format!(
            "{}; only then {}, and token {} is smaller than {}.",
            describe(earlier.first),
            describe_later(later.first),
            later.token,
            earlier.token
        )],

        // Responses without a cause.
        LockViolation::NoRequest { asked: Some(asked), .. } => {
            vec![format!("{culprit}; only then {}.", describe_later(asked))]
        }
        LockViolation::NoRequest { holder, token, asked: None } => {
            vec![format!("{culprit}; but no request of {holder} can have given it token {token}.")]
        }
        LockViolation::TooFewRequests { holder, token } => vec![format!(
            "{culprit}; but each token needs its own request, and every request of {holder} that can \
             have led to {token} is needed for a smaller token."
        )],
        LockViolation::Released { holder, token, released, .. } => vec![format!(
            "{}; only then {}: {holder} had released the lock, and token {token} is never issued \
             again.",
            describe(released),
            describe_later(found.culprit)
        )],
        LockViolation::DeniedOwnLock => vec![format!("{culprit}: it was denied its own lock.")],
        LockViolation::ReleasedTwice { first } => {
            vec![format!("{}; {culprit}: the same lock was released twice.", describe(first))]
        }

        // Fencing. `newer` showed that the resource had a higher token, and `written` is the write
        // with that token. They are the same operation, unless `newer` is a read or a refused
        // write.
        LockViolation::Accepted { newer, written } if newer == written => {
            vec![format!("{}; only then {}.", describe(newer), describe_later(found.culprit))]
        }
        LockViolation::Accepted { newer, written } => {
            let accepted = describe_later(found.culprit);
            vec![format!("{}, and {}; only then {accepted}.", describe(written), describe(newer))]
        }
        LockViolation::Overwrote { newer, written, older } => {
            explain_overwrite(history, [older, written, newer, found.culprit])
        }
        LockViolation::Refused => {
            vec![format!("{culprit}; but no client had sent a greater token before.")]
        }
    }
}

fn explain_overlap(history: &History, earlier: CertainHold, later: CertainHold) -> Vec<String> {
    vec![
        format!("{}.", earlier.explain(history)),
        format!(
            "{}: {} and {} held it at the same time.",
            later.explain(history),
            earlier.holder,
            later.holder
        ),
    ]
}

/// Explains that `holder` had the lock under `token` too early, because `blocker` (a tenure with a
/// lower token) can't have ended by then. The culprit is the operation that first showed `token`.
fn explain_succession(
    history: &History,
    found: &Candidate<LockViolation>,
    blocker: Blocker,
    holder: ClientId,
    token: Token,
) -> Vec<String> {
    let Blocker { holder: other, token: smaller, .. } = blocker;
    let not_ended = blocker.explain(history);
    let culprit = explanation::operation(history.operation(found.culprit));

    match found.kind {
        AnomalyKind::TokenOrder => vec![
            format!("{culprit}."),
            format!(
                "{not_ended}; but {smaller} is smaller than {token}, so {other} must have lost \
                 the lock under {smaller} before {holder} got {token}."
            ),
        ],
        AnomalyKind::LockLost => vec![
            format!("{not_ended}."),
            format!("{culprit}: {holder} held it under both tokens at the same time."),
        ],
        _ => vec![
            format!("{not_ended}."),
            format!("{culprit}: {other} and {holder} held it at the same time."),
        ],
    }
}

/// Explains that the write `older` took effect after `written`: `newer` shows the newer token in
/// effect, and `read` later saw `older`'s value.
fn explain_overwrite(
    history: &History,
    [older, written, newer, read]: [OperationId; 4],
) -> Vec<String> {
    let operation = |id: OperationId| history.operation(id);
    let token = |id: OperationId| match &operation(id).op {
        Op::WriteGuarded { token, .. } => format!("token {token}"),
        other => other.to_string(),
    };

    let mut evidence = vec![older, written];
    evidence.sort_by_key(|id| operation(*id).invoked.seq);
    if newer != written {
        evidence.push(newer);
    }
    let clauses: Vec<String> =
        evidence.iter().map(|id| explanation::operation(operation(*id))).collect();

    // A refusal shows that there was a higher token, but not which one.
    let was_refused = operation(newer).reply() == Some(&Reply::StaleToken);
    let greater = if was_refused {
        "a write with a greater token".to_string()
    } else {
        format!("the write with {}", token(written))
    };

    vec![
        format!("{}.", clauses.join("; ")),
        format!(
            "{}: the write with {} came after {greater}, and should have been refused.",
            explanation::operation(operation(read)),
            token(older)
        ),
    ]
}

/// Returns the operations on the culprit's lock that may involve its token or a lower one, either
/// for one holder or for all.
fn related_operations(
    history: &History,
    culprit: OperationId,
    holder: Option<ClientId>,
) -> Vec<OperationId> {
    let culprit = history.operation(culprit);
    let culprit_token = named_tenure(culprit).and_then(|(_, token)| token);

    let mut related = Vec::new();
    for operation in &history.operations {
        if operation.op.key() != culprit.op.key() || matches!(operation.outcome, Outcome::Fail(_)) {
            continue;
        }
        let Some((named_holder, token)) = named_tenure(operation) else { continue };

        let has_related_token = token.is_none_or(|token| Some(token) <= culprit_token);
        if has_related_token && holder.is_none_or(|holder| holder == named_holder) {
            related.push(operation.id);
        }
    }
    related
}

/// Returns the holder and token that a lock operation refers to. A lock request with no response
/// has no token.
fn named_tenure(operation: &Operation) -> Option<(ClientId, Option<Token>)> {
    match (&operation.op, operation.reply()) {
        (Op::Acquire { .. }, Some(Reply::Denied { holder, token })) => {
            Some((*holder, Some(*token)))
        }
        (Op::Acquire { holder, .. }, Some(Reply::Granted { token })) => {
            Some((*holder, Some(*token)))
        }
        (Op::Acquire { holder, .. }, None) => Some((*holder, None)),
        (Op::Renew { holder, token, .. } | Op::Release { holder, token, .. }, _) => {
            Some((*holder, Some(*token)))
        }
        _ => None,
    }
}

impl Blocker {
    fn operations(&self) -> impl Iterator<Item = OperationId> {
        [Some(self.begun), Some(self.first), Some(self.by)]
            .into_iter()
            .chain(self.evidence)
            .flatten()
    }

    /// Explains why this *tenure* (the period in which `holder` had the lock under `token`) can't
    /// have ended earlier. The operation `by` shows that it had not ended yet, and `first` shows
    /// that it existed.
    ///
    /// The text is only part of an explanation. If it starts with "Only then", that refers to the
    /// response that contradicts the tenure, which the caller describes.
    fn explain(&self, history: &History) -> String {
        let Blocker { holder, token, by, first, begun, .. } = *self;
        let not_ended = explanation::operation(history.operation(by));
        let first_seen = explanation::operation(history.operation(first));

        match self.why {
            // `by` is the request that started the tenure.
            EndReason::Requested if first == by => format!("Only then {not_ended}"),
            EndReason::Requested => format!("Only then {not_ended}, and {first_seen}"),
            // `by` found the lock still held.
            EndReason::StillHeld => format!("Only then {not_ended}"),
            // `by` got the response "not held" too early to come after the tenure, so it must come
            // before.
            EndReason::NotYetHeld => {
                format!(
                    "Only then {not_ended}: it cannot have held the lock under {token} before, \
                     because {first_seen}"
                )
            }
            // `by` is the first release that may have taken effect.
            EndReason::Released => format!("{first_seen}; only then {not_ended}"),
            // `by` is the request or renewal that the time to live counts from, and `begun` is the
            // request that started the tenure.
            EndReason::TimeToLive(ttl_ms) => {
                let hold = CertainHold {
                    holder,
                    token,
                    first,
                    last: by,
                    ttl_ms: Some(ttl_ms),
                    renewed: None,
                    acquire: Some(begun),
                };
                hold.explain(history)
            }
        }
    }
}

impl CertainHold {
    fn operations(&self) -> Vec<OperationId> {
        [self.acquire, Some(self.first), self.renewed, Some(self.last)]
            .into_iter()
            .flatten()
            .collect()
    }

    /// Describes the evidence that `holder` certainly had the lock for some period. The period runs
    /// from the operation `first` until `last` was invoked or, if there is a `ttl_ms`, until the
    /// time to live that `last` started ran out.
    fn explain(&self, history: &History) -> String {
        let first = explanation::operation(history.operation(self.first));
        let last = history.operation(self.last);
        let holder = self.holder;
        let last_sent = explanation::at(last.invoked.at);

        match self.ttl_ms {
            Some(ttl) => {
                let until = Micros(last.invoked.at.0.saturating_add(u64::from(ttl) * 1000));
                let what = match last.op {
                    Op::Renew { .. } if last.client != holder => {
                        format!("when {} asked to renew it for {holder}", last.client)
                    }
                    Op::Renew { .. } => "when it asked to renew it".to_string(),
                    _ => "when it asked for it".to_string(),
                };
                format!(
                    "{first}; {holder} holds it at least until {}, {ttl} ms after {last_sent}, {what}",
                    explanation::at(until)
                )
            }
            None if self.first == self.last => first,
            None => {
                // If `last` is a release, `renewed` is the request whose time to live lasted until
                // then. We don't need to mention it if it is `first`, or `acquire` (the holder's
                // request for the lock).
                let renewal = match self.renewed {
                    Some(id) if id != self.first && Some(id) != self.acquire => {
                        format!("{}; ", explanation::operation(history.operation(id)))
                    }
                    _ => String::new(),
                };
                let last = explanation::operation(last);
                format!(
                    "{first}; {renewal}{holder} held it at least until {last_sent}, because {last}"
                )
            }
        }
    }
}
