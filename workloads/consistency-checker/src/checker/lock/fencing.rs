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

use rustc_hash::FxHashMap;

use super::LockViolation;
use crate::checker::search::Budget;
use crate::checker::search::adapter::{self, SearchResult};
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::findings::Findings;
use crate::checker::support::time::{LogicalTime, begin, end};
use crate::history::{History, Operation, OperationId};
use crate::model::guarded::{FencedRegister, Input, Output};

use crate::operation::{Key, Op, Outcome, Reply, Token, Value};
use crate::verdict::{Anomaly, AnomalyKind};

/// A write that may have taken effect.
#[derive(Clone, Copy, Debug)]
struct FencedWrite {
    token: Token,
    begin: LogicalTime,
    end: LogicalTime,
    by: OperationId,
}

/// Evidence that the resource's greatest token was at least `token` at some moment.
#[derive(Clone, Copy, Debug)]
struct TokenObservation {
    token: Token,
    begin: LogicalTime,
    end: LogicalTime,
    by: OperationId,
    /// The write with that token; for a refusal, the refused write.
    write: FencedWrite,
    is_read: bool,
    is_refusal: bool,
}

/// The operations on one resource.
#[derive(Default)]
struct Resource {
    writes: FxHashMap<Value, FencedWrite>,
    reads: Vec<(Value, LogicalTime, LogicalTime, OperationId)>,
    /// The accepted and the refused writes. `check` adds the reads.
    observations: Vec<TokenObservation>,
}

/// The result of [`check`], apart from its findings.
pub(super) struct FencingResult {
    /// The numbers of accepted and of refused writes.
    pub(super) counts: [(&'static str, u64); 2],
    /// The anomalies that the general search found.
    pub(super) searched: Vec<Anomaly>,
    /// A reason for each resource on which the search gave up.
    pub(super) undecided: Vec<String>,
}

/// Checks the fencing of every resource.
pub(super) fn check(
    history: &History,
    findings: &mut Findings<LockViolation>,
    budget: Budget<'_>,
) -> FencingResult {
    let mut resources: BTreeMap<&Key, Resource> = BTreeMap::new();
    for operation in history.operations.iter().filter(|operation| !operation.op.is_local()) {
        let (begin, end, by) = (begin(operation), end(operation), operation.id);
        match (&operation.op, &operation.outcome) {
            (Op::WriteGuarded { resource, value, token }, outcome) => {
                let resource = resources.entry(resource).or_default();
                let write = FencedWrite { token: *token, begin, end, by };
                let (token, is_refusal) = match outcome {
                    Outcome::Fail(_) => continue,
                    Outcome::Ok(Reply::StaleToken) => (Token(token.0.saturating_add(1)), true),
                    _ => (*token, false),
                };
                if !is_refusal {
                    resource.writes.insert(*value, write);
                }
                if matches!(outcome, Outcome::Ok(_)) {
                    let is_read = false;
                    resource.observations.push(TokenObservation {
                        token,
                        begin,
                        end,
                        by,
                        write,
                        is_read,
                        is_refusal,
                    });
                }
            }
            (Op::ReadGuarded { resource, .. }, Outcome::Ok(Reply::Read(Some(value)))) => {
                resources.entry(resource).or_default().reads.push((*value, begin, end, by));
            }
            _ => {}
        }
    }
    let (mut accepted, mut refused) = (0, 0);
    let (mut found, mut undecided) = (Vec::new(), Vec::new());
    for (key, resource) in &mut resources {
        refused += resource.observations.iter().filter(|observation| observation.is_refusal).count()
            as u64;
        accepted +=
            resource.observations.iter().filter(|observation| !observation.is_refusal).count()
                as u64;
        let before = findings.count();
        resource.check(findings);
        if findings.count() > before || resource.are_refusals_explained() {
            continue;
        }
        match adapter::search_key(&FencedRegister, history, budget, key, translate) {
            SearchResult::Linearizable => {}
            SearchResult::Violation(anomaly) => found.push(anomaly),
            SearchResult::Undecided(overrun) => {
                undecided.push(format!("{key} is undecided: {}", adapter::gave_up(&overrun)))
            }
        }
    }
    FencingResult {
        counts: [("accepted", accepted), ("refused", refused)],
        searched: found,
        undecided,
    }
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
    fn check(&mut self, findings: &mut Findings<LockViolation>) {
        for (value, begin, end, by) in &self.reads {
            // The register checker reports phantoms and future reads.
            let Some(write) = self.writes.get(value).filter(|write| write.begin < *end) else {
                continue;
            };
            let (token, is_refusal) = (write.token, false);
            // The read took effect after its write began.
            let (begin, end, by, write) = ((*begin).max(write.begin), *end, *by, *write);
            self.observations.push(TokenObservation {
                token,
                begin,
                end,
                by,
                write,
                is_read: true,
                is_refusal,
            });
        }
        let mut by_end = self.observations.clone();
        by_end.sort_unstable_by_key(|observation| observation.end);
        self.observations.sort_unstable_by_key(|observation| observation.begin);
        let (mut ended, mut newest) = (by_end.iter().peekable(), None::<&TokenObservation>);
        let mut accepted_late = rustc_hash::FxHashSet::default();
        for observation in &self.observations {
            while let Some(before) = ended.next_if(|before| before.end < observation.begin) {
                if newest.is_none_or(|newest| newest.token < before.token) {
                    newest = Some(before);
                }
            }
            // A refusal gives only a lower bound, so a greater token does not contradict it.
            let Some(newer) =
                newest.filter(|newest| newest.token > observation.token && !observation.is_refusal)
            else {
                continue;
            };
            let (span, written) = (observation.begin - newer.begin, self.written(newer));
            if !observation.is_read {
                accepted_late.insert(observation.by);
                let proof = LockViolation::Accepted { newer: newer.by, written };
                findings.add(AnomalyKind::StaleToken, observation.by, (2, span), proof);
            } else if newer.write.begin < observation.write.end
                && !accepted_late.contains(&observation.write.by)
            {
                let (older, newer) = (observation.write.by, newer.by);
                let proof = LockViolation::Overwrote { newer, written, older };
                findings.add(AnomalyKind::StaleToken, observation.by, (3, span), proof);
            }
        }
        self.report_spurious_refusals(findings);
    }

    /// Returns whether, for each refusal, an operation with a greater token ended before it did.
    fn are_refusals_explained(&self) -> bool {
        let mut by_end: Vec<&TokenObservation> = self.observations.iter().collect();
        by_end.sort_unstable_by_key(|observation| observation.end);
        let mut greatest = Token(0);
        by_end.iter().all(|observation| match observation.is_refusal {
            // The token of a refusal is the refused one plus one.
            true => observation.token <= greatest || is_seeded(Bug::AllowsAnyRefusal),
            false => {
                greatest = greatest.max(observation.token);
                true
            }
        })
    }

    /// Returns the write whose token an observation showed; for a refusal, the greatest token sent.
    fn written(&self, observation: &TokenObservation) -> OperationId {
        if !observation.is_refusal {
            return observation.write.by;
        }
        let sent = self.writes.values().filter(|write| write.begin < observation.end);
        sent.max_by_key(|write| (write.token, write.by)).map_or(observation.by, |write| write.by)
    }

    /// Reports writes that were refused although no greater token had been sent.
    fn report_spurious_refusals(&self, findings: &mut Findings<LockViolation>) {
        let mut writes: Vec<&FencedWrite> = self.writes.values().collect();
        writes.sort_unstable_by_key(|write| write.begin);
        let mut greatest = Vec::with_capacity(writes.len());
        for write in &writes {
            let before = greatest.last().copied().unwrap_or(Token(0));
            greatest.push(write.token.max(before));
        }
        for dead_end in self.observations.iter().filter(|observation| observation.is_refusal) {
            let sent = writes.partition_point(|write| write.begin < dead_end.end);
            let greatest = sent.checked_sub(1).map(|last| greatest[last]);
            if greatest.is_none_or(|greatest| greatest < dead_end.token) {
                let kind = AnomalyKind::SpuriousMismatch;
                findings.add(kind, dead_end.by, (1, 0), LockViolation::Refused);
            }
        }
    }
}
