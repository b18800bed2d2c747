//! Checks that a resource applies all writes with an older fencing token before any with a newer
//! one.
//!
//! The greatest token that a resource has seen never decreases. An accepted write shows that it
//! equaled the writer's token at some moment, a read shows the same for the write that it saw, and
//! a refusal shows that it was greater than the refused token. One pass compares each write and
//! read with the greatest token shown by the operations that ended before it began.
//!
//! Together with the linearizability of the register this is exact, as long as an operation with a
//! greater token ended before each refusal did. The operations can then be ordered by token, and
//! within a token as the register requires. If only a longer or unanswered write can explain a
//! refusal, the general search decides the whole resource ([`FencedRegister`]).
//!
//! If a read returns the value of a write that ended before the newer write began, the read is
//! stale and no token was ignored. The register checker reports that.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::operation::{Key, Op, Outcome, Reply, Token, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind};
use splitbrain_history::{History, Operation, OperationId};

use super::LockViolation;
use crate::search::Budget;
use crate::search::adapter::{self, SearchResult};
use crate::search::model::guarded::{FencedRegister, Input, Output};
use crate::support::findings::{Findings, Rank};
use crate::support::time::Interval;

/// A write with its token.
#[derive(Clone, Copy, Debug)]
struct FencedWrite {
    token: Token,
    time: Interval,
}

/// Evidence that the resource's greatest token was at least `token` at some moment of `time`.
#[derive(Clone, Copy, Debug)]
struct TokenObservation {
    token: Token,
    time: Interval,
    /// The write with that token; for a refusal, the refused write.
    write: Interval,
    source: Source,
}

/// The kind of operation that made a [`TokenObservation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    AcceptedWrite,
    RefusedWrite,
    Read,
}

/// The operations on one resource.
#[derive(Default)]
struct Resource {
    /// The writes that may have taken effect.
    writes: FxHashMap<Value, FencedWrite>,
    reads: Vec<(Value, Interval)>,
    /// The accepted and the refused writes. `check` adds the reads.
    observations: Vec<TokenObservation>,
}

/// The result of [`check`], apart from its findings.
pub(super) struct FencingResult {
    /// The numbers of accepted and of refused writes.
    pub(super) counts: [(&'static str, u64); 2],
    /// The anomalies that the general search found.
    pub(super) search_anomalies: Vec<Anomaly>,
    /// A reason for each resource on which the search gave up.
    pub(super) undecided: Vec<String>,
}

/// Checks that each resource refuses a write exactly if it has already accepted a greater fencing token.
///
/// Fast checks come first, and report to `findings`. The general search decides a resource that they leave
/// open. Its anomalies are returned, with the numbers of accepted and of refused writes.
pub(super) fn check(
    history: &History,
    findings: &mut Findings<LockViolation>,
    budget: Budget<'_>,
) -> FencingResult {
    let mut accepted = 0;
    let mut refused = 0;
    let mut search_anomalies = Vec::new();
    let mut undecided = Vec::new();

    for (key, mut resource) in group_by_resource(history) {
        accepted += resource.observations_by(Source::AcceptedWrite).count() as u64;
        refused += resource.observations_by(Source::RefusedWrite).count() as u64;

        let found_before = findings.count();
        resource.check(findings);
        let has_anomaly = findings.count() > found_before;
        if has_anomaly || resource.are_refusals_explained() {
            continue;
        }

        // A write was refused before any operation with a greater token had ended. Whether a write that
        // was still open explains that depends on the order of all operations.
        match adapter::search_key(&FencedRegister, history, budget, key, translate) {
            SearchResult::Linearizable => {}
            SearchResult::Violation(anomaly) => search_anomalies.push(anomaly),
            SearchResult::Undecided(overrun) => {
                undecided.push(format!("{key} is undecided: {}", adapter::gave_up(&overrun)))
            }
        }
    }

    let counts = [("accepted", accepted), ("refused", refused)];
    FencingResult { counts, search_anomalies, undecided }
}

fn group_by_resource(history: &History) -> BTreeMap<&Key, Resource> {
    let mut resources: BTreeMap<&Key, Resource> = BTreeMap::new();
    for operation in history.operations.iter().filter(|operation| !operation.op.is_local()) {
        let time = Interval::for_operation(operation);
        match (&operation.op, &operation.outcome) {
            (Op::WriteGuarded { resource, value, token }, outcome) => {
                let write = FencedWrite { token: *token, time };
                resources.entry(resource).or_default().record_write(*value, write, outcome);
            }
            (Op::ReadGuarded { resource, .. }, Outcome::Ok(Reply::Read(Some(value)))) => {
                resources.entry(resource).or_default().reads.push((*value, time));
            }
            _ => {}
        }
    }
    resources
}

/// Translates an operation for [`adapter::search_key`].
fn translate(operation: &Operation) -> Option<(Input, Option<Output>)> {
    Some(match (&operation.op, &operation.outcome) {
        (_, Outcome::Fail(_)) => return None,
        (Op::WriteGuarded { value, token, .. }, outcome) => {
            let output = match outcome {
                Outcome::Ok(Reply::StaleToken) => Some(Output::Refused),
                Outcome::Ok(_) => Some(Output::Accepted),
                _ => None,
            };
            (Input::Write(*value, *token), output)
        }
        (Op::ReadGuarded { .. }, Outcome::Ok(Reply::Read(value))) => {
            (Input::Read, Some(Output::Held(*value)))
        }
        _ => return None,
    })
}

impl Resource {
    fn record_write(&mut self, value: Value, write: FencedWrite, outcome: &Outcome) {
        let time = write.time;
        let observation = |token, source| TokenObservation { token, time, write: time, source };

        match outcome {
            Outcome::Fail(_) => {}
            Outcome::Ok(Reply::StaleToken) => {
                let greater = Token(write.token.0.saturating_add(1));
                self.observations.push(observation(greater, Source::RefusedWrite));
            }
            Outcome::Ok(_) => {
                self.writes.insert(value, write);
                self.observations.push(observation(write.token, Source::AcceptedWrite));
            }
            Outcome::Info(_) => {
                self.writes.insert(value, write);
            }
        }
    }

    fn observations_by(&self, source: Source) -> impl Iterator<Item = &TokenObservation> {
        self.observations.iter().filter(move |observation| observation.source == source)
    }

    fn check(&mut self, findings: &mut Findings<LockViolation>) {
        self.observe_reads();
        self.report_stale_tokens(findings);
        self.report_spurious_refusals(findings);
    }

    /// Adds an observation for each read: the token of the write that it saw.
    fn observe_reads(&mut self) {
        for (value, read) in &self.reads {
            // The register checker reports phantoms and future reads.
            let Some(write) = self.writes.get(value).filter(|write| write.time.begin < read.end)
            else {
                continue;
            };

            // The read took effect after its write began.
            let time = Interval { begin: read.begin.max(write.time.begin), ..*read };
            self.observations.push(TokenObservation {
                token: write.token,
                time,
                write: write.time,
                source: Source::Read,
            });
        }
    }

    /// Reports the accepted writes and the reads that show a smaller token than the resource had already
    /// seen.
    ///
    /// An *observation* is an operation that shows a token of the resource. An accepted write shows its own
    /// token, a read that of the write whose value it returned, and a refusal that the resource had a
    /// greater token than the refused one. Each is compared with those that ended before it began.
    fn report_stale_tokens(&mut self, findings: &mut Findings<LockViolation>) {
        let mut by_end = self.observations.clone();
        by_end.sort_unstable_by_key(|observation| observation.time.end);
        self.observations.sort_unstable_by_key(|observation| observation.time.begin);

        let mut by_end = by_end.iter().peekable();
        // Of the observations that ended before the current one began, the one with the greatest token.
        let mut greatest: Option<&TokenObservation> = None;
        // Reads of the values of these writes need no second report.
        let mut reported_writes = FxHashSet::default();
        for &TokenObservation { token, time, write, source } in &self.observations {
            while let Some(ended) = by_end.next_if(|other| other.time.end < time.begin) {
                if greatest.is_none_or(|greatest| greatest.token < ended.token) {
                    greatest = Some(ended);
                }
            }

            // A refusal gives only a lower bound, so a greater token does not contradict it.
            if source == Source::RefusedWrite {
                continue;
            }
            let Some(newer) = greatest.filter(|greatest| greatest.token > token) else { continue };

            let span = time.begin - newer.time.begin;
            // The write that gave the resource the greater token. A refusal does not say which one that
            // was, so it gets the write with the greatest token that had been sent by its end.
            let written = self.written(newer);
            if source == Source::AcceptedWrite {
                reported_writes.insert(time.by);
                let proof = LockViolation::Accepted { newer: newer.time.by, written };
                findings.add(AnomalyKind::StaleToken, time.by, Rank { operations: 2, span }, proof);
                continue;
            }

            // A read returned the value of `write`, so that has overwritten a value with a greater token,
            // if it can have come later. If it had ended before the write of `newer` began (for a refusal,
            // the refused write), this is an ordinary stale read, which is left to the checker of
            // registers.
            let can_follow_newer = newer.write.begin < write.end;
            if can_follow_newer && !reported_writes.contains(&write.by) {
                let proof =
                    LockViolation::Overwrote { newer: newer.time.by, written, older: write.by };
                findings.add(AnomalyKind::StaleToken, time.by, Rank { operations: 3, span }, proof);
            }
        }
    }

    /// Returns whether, for each refusal, an operation with a greater token ended before it did.
    fn are_refusals_explained(&self) -> bool {
        let mut by_end: Vec<&TokenObservation> = self.observations.iter().collect();
        by_end.sort_unstable_by_key(|observation| observation.time.end);

        // The token of a refusal is the refused one plus one.
        let mut greatest = Token(0);
        for observation in by_end {
            if observation.source != Source::RefusedWrite {
                greatest = greatest.max(observation.token);
            } else if observation.token > greatest {
                return false;
            }
        }
        true
    }

    /// Returns the write whose token an observation showed; for a refusal, the greatest token sent.
    fn written(&self, observation: &TokenObservation) -> OperationId {
        if observation.source != Source::RefusedWrite {
            return observation.write.by;
        }

        let sent = self.writes.values().filter(|write| write.time.begin < observation.time.end);
        let greatest = sent.max_by_key(|write| (write.token, write.time.by));
        greatest.map_or(observation.time.by, |write| write.time.by)
    }

    /// Reports writes that were refused although no greater token had been sent.
    fn report_spurious_refusals(&self, findings: &mut Findings<LockViolation>) {
        let mut writes: Vec<&FencedWrite> = self.writes.values().collect();
        writes.sort_unstable_by_key(|write| write.time.begin);

        // For each prefix of `writes`, the greatest token.
        let mut greatest = Vec::with_capacity(writes.len());
        for write in &writes {
            let before = greatest.last().copied().unwrap_or(Token(0));
            greatest.push(write.token.max(before));
        }

        for refusal in self.observations_by(Source::RefusedWrite) {
            let sent = writes.partition_point(|write| write.time.begin < refusal.time.end);
            if sent == 0 || greatest[sent - 1] < refusal.token {
                let kind = AnomalyKind::SpuriousMismatch;
                findings.add(kind, refusal.time.by, Rank::operations(1), LockViolation::Refused);
            }
        }
    }
}
