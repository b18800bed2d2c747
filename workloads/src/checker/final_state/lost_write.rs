//! Finds acknowledged writes that are missing from the final state although nothing overwrote them.
//!
//! The check trusts only the final reads, so it also applies to stores whose other reads may be
//! stale. It takes one pass and no search. If the final read of a register returns `v`, an
//! acknowledged write `b` of another value is lost
//!
//! - if `v` and `b` descend from a common version by compare-and-sets, but `v` does not descend
//!   from `b`;
//! - or if `v` or one of its ancestors had certainly taken effect before `b` was sent:
//!
//! ```text
//!   |--write v--|                                  |--final read: v--|
//!                   |--write b--| acknowledged
//! ```
//!
//! Otherwise `v` may have overwritten `b`, which then counts as superseded. An element of a set or
//! list is lost if the final read does not contain it.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::checker::linearizable::{VersionAccess, proof_closure};
use crate::checker::support::explanation::{self, Times};
use crate::checker::support::findings::{Candidate, Findings};
use crate::checker::support::time::{LogicalTime, NEVER, begin, end};
use crate::checker::support::versions::{
    ABSENT, Parent, Version, VersionId, Versions, beyond_registers, by_key,
};
use crate::checker::{list, unjudged};
use crate::history::{History, Kind, Operation, OperationId};
use crate::names::counted;
use crate::operation::{Key, Op, Outcome, Reply, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub(crate) const NAME: &str = "lost-write";

/// The fate of the writes of a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostWrites {
    /// All lost writes, in order of invocation. A judgement lists only the first hundred.
    pub lost: Vec<OperationId>,
    /// The number of acknowledged writes, compare-and-sets, adds and appends.
    pub acknowledged: u64,
    /// Acknowledged writes that the final read returned.
    pub observed: u64,
    /// Acknowledged writes that the final value may have overwritten.
    pub superseded: u64,
    /// Acknowledged writes whose key has no usable final read.
    pub unjudged: u64,
    /// Writes of unknown outcome that an operation observed.
    pub indeterminate_applied: u64,
    /// Writes of unknown outcome that no operation observed.
    pub indeterminate_absent: u64,
}

/// Classifies the writes of a history of registers, lists or a set. Without final reads no write
/// counts as lost.
pub fn lost_writes(history: &History) -> LostWrites {
    let mut result = match history.header.kind {
        Kind::Set => WriteAudit::of_set(history).writes,
        Kind::Append | Kind::IdempotentRetry => WriteAudit::of_lists(history).writes,
        _ => WriteAudit::of_registers(history).0.writes,
    };
    result.lost.sort_unstable();
    result
}

/// Returns whether the final reads of this kind of history reveal lost writes.
pub fn applies_to(kind: &Kind) -> bool {
    matches!(kind, Kind::Register | Kind::Set | Kind::Append | Kind::IdempotentRetry)
}

/// Judges registers. The verdict is `unknown` if a key with acknowledged writes has deletes,
/// repeated values, no final read, or a final value that was never written.
pub fn check_registers(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    if let Some(why) = beyond_registers(history) {
        return Judgement::unknown(NAME, why);
    }
    let (audit, keys) = WriteAudit::of_registers(history);
    audit.judge(|candidate| explain_register(history, &keys, candidate))
}

/// Judges a set. The verdict is `unknown` if no final read was answered.
pub fn check_set(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    WriteAudit::of_set(history).judge(|candidate| explain_element(history, candidate))
}

/// Judges lists. The verdict is `unknown` if a list with acknowledged appends has no final read.
pub fn check_lists(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    WriteAudit::of_lists(history).judge(|candidate| explain_element(history, candidate))
}

/// The proof that a write is lost.
#[derive(Clone, Copy, Debug)]
struct Loss {
    /// The index of the register; zero for sets and lists.
    key: usize,
    lost: OperationId,
    final_read: OperationId,
    /// The operation by whose end the final value or an ancestor had taken effect. `None` if the
    /// chain of the lost write proves the loss, or if the final value descends from the initial
    /// absence.
    in_place: Option<VersionAccess>,
    /// The version that the final read saw.
    final_version: VersionId,
}

struct WriteAudit {
    writes: LostWrites,
    findings: Findings<Loss>,
    /// The first reason why a write could not be judged.
    why: Option<String>,
}

impl WriteAudit {
    fn new() -> Self {
        WriteAudit { writes: LostWrites::default(), findings: Findings::new(), why: None }
    }

    fn of_registers(history: &History) -> (Self, Vec<Option<Versions<'_>>>) {
        let last_reads = last_reads(history);
        let mut audit = WriteAudit::new();
        let mut keys = Vec::new();
        for (index, (key, operations)) in by_key(history).into_iter().enumerate() {
            let acknowledged =
                operations.iter().filter(|id| is_acknowledged(history.operation(**id))).count();
            audit.writes.acknowledged += acknowledged as u64;
            match Versions::of(history, key.clone(), &operations) {
                Err(_) => {
                    let why = format!("{key} has deletes, or values that were written twice");
                    audit.skip(acknowledged, why);
                    keys.push(None);
                }
                Ok(versions) => {
                    audit.judge_key(&versions, index, &last_reads, acknowledged);
                    keys.push(Some(versions));
                }
            }
        }
        (audit, keys)
    }

    fn judge_key(
        &mut self,
        versions: &Versions<'_>,
        index: usize,
        last_reads: &FxHashMap<&str, OperationId>,
        acknowledged: usize,
    ) {
        for version in
            versions.versions.iter().filter(|version| is_indeterminate(versions, version))
        {
            if version.effective {
                self.writes.indeterminate_applied += 1;
            } else {
                self.writes.indeterminate_absent += 1;
            }
        }
        let key = &versions.key;
        let Some(final_read) = last_reads.get(key.as_str()).copied() else {
            return self.skip(acknowledged, format!("no final read of {key} was answered"));
        };
        let final_read = versions.operation(final_read);
        let Some(Reply::Read(value)) = final_read.reply() else { return };
        let Some(final_version) = versions.version_of(*value) else {
            let why = format!(
                "the final read of {key} returned {}, which was never written",
                explanation::value(*value)
            );
            return self.skip(acknowledged, why);
        };
        let lineage = FinalLineage::of(versions, final_version);
        let mut ancestors = SharedAncestry::new(versions, &lineage.path);
        for (version, at) in versions.versions.iter().enumerate().skip(1) {
            let Some(writer) = at.writer.filter(|_| at.end != NEVER) else { continue };
            if at.end >= begin(final_read) {
                self.skip(1, format!("a write of {key} was acknowledged after its final read"));
            } else if version == final_version {
                self.writes.observed += 1;
            } else if lineage.path.contains(&version) {
                self.writes.superseded += 1;
            } else {
                let in_place = match ancestors.shares_chain(version) {
                    true => Some(None),
                    false if lineage.since < at.begin => Some(lineage.in_place),
                    false => None,
                };
                match in_place {
                    None => self.writes.superseded += 1,
                    Some(in_place) => {
                        let final_read = final_read.id;
                        self.record_loss(
                            versions.history,
                            Loss { key: index, lost: writer, final_read, in_place, final_version },
                        );
                    }
                }
            }
        }
    }

    fn of_set(history: &History) -> Self {
        let mut audit = WriteAudit::new();
        let final_read = last_list(history);
        let mut seen: FxHashMap<Value, bool> = FxHashMap::default();
        for operation in history.operations.iter().filter(|operation| !operation.op.is_local()) {
            if let Some(Reply::Listed(values)) = operation.reply() {
                let is_last = Some(operation.id) == final_read;
                for value in values {
                    *seen.entry(*value).or_default() |= is_last;
                }
            }
        }
        for operation in &history.operations {
            let Op::Write { value, .. } = &operation.op else { continue };
            match &operation.outcome {
                Outcome::Fail(_) => {}
                Outcome::Info(_) if seen.contains_key(value) => {
                    audit.writes.indeterminate_applied += 1;
                }
                Outcome::Info(_) => audit.writes.indeterminate_absent += 1,
                Outcome::Ok(_) => {
                    audit.writes.acknowledged += 1;
                    let Some(final_read) = final_read else {
                        audit.skip(1, "no final list was answered".to_string());
                        continue;
                    };
                    if seen.get(value) == Some(&true) {
                        audit.writes.observed += 1;
                    } else if end(operation) >= begin(history.operation(final_read)) {
                        let why = "an add was acknowledged after the final list began";
                        audit.skip(1, why.to_string());
                    } else {
                        let lost = operation.id;
                        audit.record_loss(
                            history,
                            Loss { key: 0, lost, final_read, in_place: None, final_version: 0 },
                        );
                    }
                }
            }
        }
        audit
    }

    fn of_lists(history: &History) -> Self {
        let mut audit = WriteAudit::new();
        let lists = match list::lists(history) {
            Ok(lists) => lists,
            Err(why) => {
                audit.skip(1, why);
                return audit;
            }
        };
        for list in &lists {
            let is_final = |read: &&list::ListRead<'_>| history.operation(read.time.by).is_final;
            let final_read = list.reads.iter().filter(is_final).max_by_key(|read| read.time.begin);
            let seen: FxHashSet<Value> =
                list.reads.iter().flat_map(|read| read.values).copied().collect();
            let held: FxHashSet<Value> =
                final_read.map(|read| read.values.iter().copied().collect()).unwrap_or_default();
            let writes = &mut audit.writes;
            for (value, append) in list.appends.iter().filter(|(_, append)| !append.failed) {
                match (append.is_acknowledged(), seen.contains(value)) {
                    (true, _) => writes.acknowledged += 1,
                    (false, true) => writes.indeterminate_applied += 1,
                    (false, false) => writes.indeterminate_absent += 1,
                }
            }
            for (value, append) in
                list.appends.iter().filter(|(_, append)| append.is_acknowledged())
            {
                let key = &list.key;
                match final_read {
                    None => audit.skip(1, format!("no final read of {key} was answered")),
                    Some(_) if held.contains(value) => audit.writes.observed += 1,
                    Some(final_read) if append.time.end >= final_read.time.begin => {
                        let why =
                            format!("an append to {key} was acknowledged after its final read");
                        audit.skip(1, why);
                    }
                    Some(final_read) => {
                        let (lost, final_read) = (append.time.by, final_read.time.by);
                        audit.record_loss(
                            history,
                            Loss { key: 0, lost, final_read, in_place: None, final_version: 0 },
                        );
                    }
                }
            }
        }
        audit
    }

    fn record_loss(&mut self, history: &History, loss: Loss) {
        self.writes.lost.push(loss.lost);
        let span = begin(history.operation(loss.final_read)) - begin(history.operation(loss.lost));
        let operations = 2 + 2 * u64::from(loss.in_place.is_some());
        self.findings.add(AnomalyKind::LostWrite, loss.lost, (operations, span), loss);
    }

    fn skip(&mut self, acknowledged: usize, why: String) {
        if acknowledged > 0 {
            self.writes.unjudged += acknowledged as u64;
            self.why.get_or_insert(why);
        }
    }

    fn judge(self, explain: impl FnMut(&Candidate<Loss>) -> Anomaly) -> Judgement {
        let writes = &self.writes;
        let (verdict, summary) = if let Some(why) = &self.why {
            let writes = counted(writes.unjudged, "acknowledged write");
            (Verdict::Unknown, format!("{writes} cannot be checked: {why}"))
        } else if writes.acknowledged == 0 {
            (Verdict::Unknown, "no write was acknowledged, so none can be lost".to_string())
        } else {
            let writes = counted(writes.acknowledged, "acknowledged write");
            (Verdict::Pass, format!("none of {writes} is lost"))
        };
        let counts = [
            ("acknowledged", writes.acknowledged),
            ("observed", writes.observed),
            ("superseded", writes.superseded),
            ("lost", writes.lost.len() as u64),
            ("unjudged", writes.unjudged),
            ("indeterminate-applied", writes.indeterminate_applied),
            ("indeterminate-absent", writes.indeterminate_absent),
        ];
        let mut judgement = self.findings.judge(NAME, verdict, summary, explain);
        if judgement.verdict == Verdict::Fail {
            let (lost, all) = (self.writes.lost.len(), self.writes.acknowledged);
            // A transaction can lose several appends, and this checker counts writes, not
            // operations.
            judgement.found.insert(AnomalyKind::LostWrite, lost as u64);
            let are = if lost == 1 { "is" } else { "are" };
            judgement.summary =
                format!("{lost} of {} {are} lost", counted(all, "acknowledged write"));
        }
        judgement.with_counts(&counts)
    }
}

/// The final version and its ancestors.
struct FinalLineage {
    path: FxHashSet<VersionId>,
    /// The earliest time by which one of these versions had certainly taken effect.
    since: LogicalTime,
    in_place: Option<VersionAccess>,
}

impl FinalLineage {
    fn of(versions: &Versions<'_>, final_version: VersionId) -> Self {
        let mut lineage = FinalLineage { path: FxHashSet::default(), since: NEVER, in_place: None };
        for version in versions.ancestry(final_version) {
            lineage.path.insert(version);
            let at = &versions.versions[version];
            for (end, operation) in [(at.end, at.writer), at.first_read_end] {
                if end < lineage.since {
                    lineage.since = end;
                    lineage.in_place =
                        operation.map(|operation| VersionAccess { operation, version });
                }
            }
        }
        lineage
    }
}

/// A memoized test of whether a version descends from the final version or one of its ancestors.
struct SharedAncestry<'v, 'h> {
    versions: &'v Versions<'h>,
    /// The results so far, by version.
    known: Vec<Option<bool>>,
}

impl<'v, 'h> SharedAncestry<'v, 'h> {
    fn new(versions: &'v Versions<'h>, path: &FxHashSet<VersionId>) -> Self {
        let mut known = vec![None; versions.versions.len()];
        for version in path {
            known[*version] = Some(true);
        }
        SharedAncestry { versions, known }
    }

    fn shares_chain(&mut self, version: VersionId) -> bool {
        let mut walked = Vec::new();
        let mut at = version;
        let shares = loop {
            if let Some(known) = self.known[at] {
                break known;
            }
            walked.push(at);
            // A provisional result, so that the walk ends in a cycle.
            self.known[at] = Some(false);
            match self.versions.versions[at].parent {
                Parent::From(parent) => at = parent,
                Parent::None | Parent::Impossible => break false,
            }
        };
        for at in walked {
            self.known[at] = Some(shares);
        }
        shares
    }
}

/// Returns the last answered final read of each key.
fn last_reads(history: &History) -> FxHashMap<&str, OperationId> {
    final_reads(history)
        .filter(|operation| matches!(operation.op, Op::Read { .. }))
        .map(|operation| (operation.op.key().as_str(), operation.id))
        .collect()
}

fn last_list(history: &History) -> Option<OperationId> {
    final_reads(history)
        .filter(|operation| matches!(operation.op, Op::List { .. }))
        .map(|operation| operation.id)
        .last()
}

fn final_reads(history: &History) -> impl Iterator<Item = &Operation> {
    history.operations.iter().filter(|operation| {
        operation.is_final && !operation.op.is_local() && operation.reply().is_some()
    })
}

fn is_acknowledged(operation: &Operation) -> bool {
    matches!(operation.reply(), Some(Reply::Written | Reply::Compared { swapped: true, .. }))
}

fn is_indeterminate(versions: &Versions<'_>, version: &Version) -> bool {
    version.writer.is_some_and(|id| matches!(versions.operation(id).outcome, Outcome::Info(_)))
}

fn explain_register(
    history: &History,
    keys: &[Option<Versions<'_>>],
    candidate: &Candidate<Loss>,
) -> Anomaly {
    let loss = candidate.proof;
    let versions = keys[loss.key].as_ref().expect("a loss is of a key whose versions are known");
    let lost = versions.written_by(loss.lost).expect("what is lost was written");
    let accesses: Vec<VersionAccess> = [
        Some(VersionAccess { operation: loss.lost, version: lost }),
        Some(VersionAccess { operation: loss.final_read, version: loss.final_version }),
        loss.in_place,
    ]
    .into_iter()
    .flatten()
    .collect();
    let (operations, swaps) = proof_closure(versions, &accesses);
    let key: Key = versions.key.clone();
    let written = explanation::value(versions.versions[lost].value);
    let final_version = explanation::value(versions.versions[loss.final_version].value);
    let because = match loss.in_place {
        Some(access) if access.version == loss.final_version => {
            format!("although {final_version} was there before {written} was sent")
        }
        Some(access) => format!(
            "which came by compare-and-sets from {}, which was there before {written} was sent",
            explanation::value(versions.versions[access.version].value)
        ),
        None if loss.final_version == ABSENT => "although nothing was deleted".to_string(),
        None => format!("which did not come from {written}"),
    };
    let explanation = vec![format!(
        "{}; at the end {}, {because}: {written} is gone and nothing overwrote it.",
        explanation::changed(history.operation(loss.lost)),
        explanation::saw(history.operation(loss.final_read)),
    )];
    let Candidate { kind, culprit, .. } = *candidate;
    Anomaly { kind, key, culprit, operations, swaps, explanation }
}

fn explain_element(history: &History, candidate: &Candidate<Loss>) -> Anomaly {
    let Loss { lost, final_read, .. } = candidate.proof;
    let (add, list) = (history.operation(lost), history.operation(final_read));
    let value = match &add.op {
        Op::Write { value, .. } | Op::Append { value, .. } => value.to_string(),
        _ => "the appended element".to_string(),
    };
    let (append, key) = match &list.op {
        Op::List { prefix, .. } => {
            (explanation::added(add, prefix, Times::End), Key::new(explanation::set(prefix)))
        }
        other => (explanation::changed(add), other.key().clone()),
    };
    let explanation =
        vec![format!("{append}; at the end {}, without {value}.", explanation::saw(list))];
    candidate.anomaly(&key, [final_read], explanation)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::testing;

    #[test]
    fn every_write_of_a_register_is_classified() {
        let history = testing::history(
            "register",
            "
            c1 n1 10-20 write r1=1
            c1 n1 30-40 cas r1 1>2
            c2 n2 50-60 write r1=3
            c3 n3 61-? write r1=4
            c4 n3 62-? write r1=5
            c1 n1 70-80 read r1=4
            c2 n2 90-100 final read r1=2
            ",
        );
        let writes = lost_writes(&history);
        assert_eq!(writes.lost, [OperationId(2)]);
        assert_eq!((writes.acknowledged, writes.observed, writes.superseded), (3, 1, 1));
        assert_eq!((writes.indeterminate_applied, writes.indeterminate_absent), (1, 1));
    }

    #[test]
    fn every_element_of_a_set_is_classified() {
        let history = testing::history(
            "set",
            "
            c1 n1 10-20 write s/1=1
            c1 n1 30-40 write s/2=2
            c2 n2 50-60 write s/3=3
            c3 n3 61-? write s/4=4
            c4 n3 62-? write s/5=5
            c2 n2 90-100 final list s/ 2,3,4
            ",
        );
        let writes = lost_writes(&history);
        assert_eq!(writes.lost, [OperationId(0)]);
        assert_eq!((writes.acknowledged, writes.observed, writes.superseded), (3, 2, 0));
        assert_eq!((writes.indeterminate_applied, writes.indeterminate_absent), (1, 1));
    }
}
