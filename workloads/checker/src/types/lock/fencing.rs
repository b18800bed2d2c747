//! Checks that a resource applies all writes with an older fencing token before any with a newer
//! token. For example, once a write with token 7 is acknowledged, a write with token 5 that is sent
//! later must be refused.
//!
//! The highest token that a resource has seen never decreases. An accepted write shows that it
//! equaled the writer's token at some moment. A read shows the same for the write that it saw, and
//! a refusal shows that it was higher than the refused token. In one pass, we compare each write
//! and read with the highest token shown by the operations that ended before it began.
//!
//! Together with the register's linearizability, this is exact, as long as each refusal ended after
//! some operation with a higher token did. The operations can then be ordered by token, and within
//! a token as the register requires. If a refusal can only be explained by a write that ended later
//! or got no response, the general search decides the whole resource ([`FencedRegister`]).
//!
//! If a read returns a value whose write ended before the newer write began, the read is just
//! stale, and no token was ignored. The register checker reports that.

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

/// Evidence that the resource's highest token was at least `token` at some moment during `time`.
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

/// What [`check`] returns, in addition to its findings.
pub(super) struct FencingResult {
    /// How many writes were accepted, and how many were refused.
    pub(super) counts: [(&'static str, u64); 2],
    /// The anomalies that the general search found.
    pub(super) search_anomalies: Vec<Anomaly>,
    /// For each resource on which the search gave up, the reason why.
    pub(super) undecided: Vec<String>,
}

/// Checks that each resource refuses a write if and only if it already accepted a higher fencing
/// token.
///
/// The fast checks run first, and report to `findings`. The general search then decides any
/// resource that they leave open. Returns the search's anomalies, along with the accepted and
/// refused write counts.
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

        // A write was refused before any operation with a higher token had ended. A write that was
        // still open may explain that, but it depends on how all the operations are ordered.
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

    /// Adds an observation for each read, with the token from the write that it saw.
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

    /// Reports accepted writes and reads that show a lower token than the resource had already
    /// seen.
    ///
    /// An *observation* is an operation that reveals something about the resource's token. An
    /// accepted write shows its own token. A read shows the token of the write whose value it
    /// returned. A refusal shows that the resource had a higher token than the refused one. We
    /// compare each observation with the observations that ended before it began.
    fn report_stale_tokens(&mut self, findings: &mut Findings<LockViolation>) {
        let mut by_end = self.observations.clone();
        by_end.sort_unstable_by_key(|observation| observation.time.end);
        self.observations.sort_unstable_by_key(|observation| observation.time.begin);

        let mut by_end = by_end.iter().peekable();
        // The observation with the highest token, among those that ended before the current one
        // began.
        let mut greatest: Option<&TokenObservation> = None;
        // Reads that return these writes' values don't need a second report.
        let mut reported_writes = FxHashSet::default();
        for &TokenObservation { token, time, write, source } in &self.observations {
            while let Some(ended) = by_end.next_if(|other| other.time.end < time.begin) {
                if greatest.is_none_or(|greatest| greatest.token < ended.token) {
                    greatest = Some(ended);
                }
            }

            // A refusal only gives a lower bound, so a higher token does not contradict it.
            if source == Source::RefusedWrite {
                continue;
            }
            let Some(newer) = greatest.filter(|greatest| greatest.token > token) else { continue };

            let span = time.begin - newer.time.begin;
            // Find the write that gave the resource the higher token. A refusal does not say which
            // write that was, so we use the write with the highest token that had been sent by the
            // time it ended.
            let written = self.written(newer);
            if source == Source::AcceptedWrite {
                reported_writes.insert(time.by);
                let proof = LockViolation::Accepted { newer: newer.time.by, written };
                findings.add(AnomalyKind::StaleToken, time.by, Rank { operations: 2, span }, proof);
                continue;
            }

            // A read returned the value from `write`. If `write` could have come later, it
            // overwrote a value with a higher token. But if it ended before `newer`'s write began
            // (for a refusal, the refused write), this is an ordinary stale read, which we leave to
            // the register checker.
            let can_follow_newer = newer.write.begin < write.end;
            if can_follow_newer && !reported_writes.contains(&write.by) {
                let proof =
                    LockViolation::Overwrote { newer: newer.time.by, written, older: write.by };
                findings.add(AnomalyKind::StaleToken, time.by, Rank { operations: 3, span }, proof);
            }
        }
    }

    /// Returns whether each refusal ended after some operation with a higher token did.
    fn are_refusals_explained(&self) -> bool {
        let mut by_end: Vec<&TokenObservation> = self.observations.iter().collect();
        by_end.sort_unstable_by_key(|observation| observation.time.end);

        // A refusal's token is the refused token plus one.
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

    /// Returns the write whose token an observation showed. For a refusal, returns the write with
    /// the highest token sent.
    fn written(&self, observation: &TokenObservation) -> OperationId {
        if observation.source != Source::RefusedWrite {
            return observation.write.by;
        }

        let sent = self.writes.values().filter(|write| write.time.begin < observation.time.end);
        let greatest = sent.max_by_key(|write| (write.token, write.time.by));
        greatest.map_or(observation.time.by, |write| write.time.by)
    }

    /// Reports writes that were refused even though no higher token had been sent.
    fn report_spurious_refusals(&self, findings: &mut Findings<LockViolation>) {
        let mut writes: Vec<&FencedWrite> = self.writes.values().collect();
        writes.sort_unstable_by_key(|write| write.time.begin);

        // The highest token in each prefix of `writes`.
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
