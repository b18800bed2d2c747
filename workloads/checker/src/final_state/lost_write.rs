//! Finds acknowledged writes that are missing from the final state even though nothing overwrote
//! them.
//!
//! We only trust the final reads, so the check also works for stores whose other reads may be
//! stale. It takes one pass and no search. If a register's final read returns `v`, an acknowledged
//! write of another value `b` is lost if either:
//!
//! - `v` and `b` descend from a common version by compare-and-sets, but `v` does not descend from
//!   `b`; or
//! - `v` or one of its ancestors had certainly taken effect before `b` was sent:
//!
//! ```text
//!   |--write v--|                                  |--final read: v--|
//!                   |--write b--| acknowledged
//! ```
//!
//! Otherwise, `v` may have overwritten `b`, so `b` counts as superseded. A set or list element is
//! lost if the final read does not contain it.

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;
use splitbrain_history::operation::{Key, Op, Reply, StepReply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement};
use splitbrain_history::{History, Operation, OperationId};

use super::final_reads::{FinalReads, ObjectId, result_for};
use super::tally::Tally;
use crate::final_state::unlisted::check_with_lookups;
use crate::linearizable::{VersionAccess, list, proof_closure};
use crate::support::elements::Prefixes;
use crate::support::explanation::{self, Times};
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::time::{LogicalTime, NEVER, begin};
use crate::support::unjudged;
use crate::support::versions::{ABSENT, Parent, VersionId, Versions, beyond_registers, by_key};

/// The checker's name.
pub const NAME: &str = "lost-write";

/// Judges registers. The verdict is `unknown` if a key with acknowledged writes has deletes,
/// repeated values, no final read, or a final value that was never written.
pub fn check_registers(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    if let Some(why) = beyond_registers(history) {
        return Judgement::unknown(NAME, why);
    }

    let mut audit = WriteAudit::new(history);
    let mut keys = Vec::new();
    for (key, operations) in by_key(history) {
        let versions = Versions::build(history, key.clone(), &operations).ok();
        audit.add_register(keys.len(), &key, &operations, versions.as_ref());
        keys.push(versions);
    }
    audit.judge(|candidate| explain_register(history, &keys, candidate))
}

/// Returns true if no register was deleted or had the same value written twice.
pub(crate) fn has_unique_values(history: &History) -> bool {
    let mut seen = FxHashSet::default();
    let mut writes = history
        .operations
        .iter()
        .filter_map(|write| Some((write.op.written_value()?, write.op.key())));
    writes.all(|(value, key)| value.is_some() && seen.insert((value, key)))
}

/// Judges sets. The verdict is `unknown` if a set with acknowledged adds has no final read.
pub fn check_set(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    if let Some(judgement) = check_with_lookups(history) {
        return judgement;
    }

    let prefixes = Prefixes::from_history(history);
    let mut sets: BTreeMap<&Key, Vec<Element<'_>>> = BTreeMap::new();
    for add in history.operations.iter().filter(|add| is_acknowledged(add)) {
        let Op::Write { key, value } = &add.op else { continue };
        sets.entry(prefixes.read_key(key)).or_default().push((*value, add));
    }

    let mut audit = WriteAudit::new(history);
    for (prefix, elements) in sets {
        audit.add_collection(ObjectId { key: prefix.as_str(), is_set: true }, &elements);
    }
    audit.judge(|candidate| explain_element(history, candidate))
}

/// Judges lists. The verdict is `unknown` if a list with acknowledged appends has no final read.
pub fn check_lists(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let lists = match list::lists(history) {
        Ok(lists) => lists,
        Err(why) => return Judgement::unknown(NAME, why),
    };

    let mut audit = WriteAudit::new(history);
    for list in &lists {
        let appends = list.appends.iter().filter(|(_, append)| append.is_acknowledged());
        let elements = appends.map(|(value, append)| (*value, history.operation(append.time.by)));
        let object = ObjectId { key: list.key.as_str(), is_set: false };
        audit.add_collection(object, &elements.into_iter().collect::<Vec<_>>());
    }
    audit.judge(|candidate| explain_element(history, candidate))
}

/// A set or list element, and the acknowledged operation that added it.
type Element<'h> = (Value, &'h Operation);

/// The proof that a write is lost.
#[derive(Clone, Copy, Debug)]
struct Loss {
    /// The register's index; zero for sets and lists.
    key: usize,
    lost: OperationId,
    final_read: OperationId,
    /// The operation that shows when the final value (or an ancestor) was in place: it had taken
    /// effect by the time this operation ended. `None` if the lost write's chain proves the loss,
    /// or if the final value descends from the initial absence.
    in_place: Option<VersionAccess>,
    /// The version that the final read saw.
    final_version: VersionId,
}

/// Determines what happened to the acknowledged writes, one key at a time.
struct WriteAudit<'h> {
    history: &'h History,
    finals: FinalReads<'h>,
    tally: Tally,
    findings: Findings<Loss>,
}

impl<'h> WriteAudit<'h> {
    fn new(history: &'h History) -> Self {
        let finals = FinalReads::for_durability(history);
        WriteAudit { history, finals, tally: Tally::default(), findings: Findings::new() }
    }

    /// Counts a key's acknowledged writes. Returns the ordinary read to judge them by, and the
    /// responses of any diverged replicas.
    fn admit(
        &mut self,
        object: ObjectId<'_>,
        writes: &[&Operation],
    ) -> Option<(&'h Operation, Vec<&'h Reply>)> {
        let reads = self.tally.admit(writes, self.finals.reads_of_object(object))?;
        let (last, copies) = reads.split_last()?;
        let copies = copies.iter().filter_map(|read| self.history.operation(read.id).reply());
        Some((self.history.operation(last.id), copies.collect()))
    }

    /// Judges the writes among a register's operations. `versions` is `None` if the versions are
    /// ambiguous.
    fn add_register(
        &mut self,
        index: usize,
        key: &Key,
        operations: &[OperationId],
        versions: Option<&Versions<'_>>,
    ) {
        let history = self.history;
        let operations = operations.iter().map(|id| history.operation(*id));
        let writes: Vec<&Operation> = operations.filter(|write| is_acknowledged(write)).collect();
        let object = ObjectId { key: key.as_str(), is_set: false };
        let Some((final_read, copies)) = self.admit(object, &writes) else { return };

        let (Some(versions), Some(Reply::Read(value))) = (versions, final_read.reply()) else {
            let why = format!("{key} has deletes, or values that were written twice");
            return self.tally.skip(writes.len(), why);
        };
        let Some(final_version) = versions.version_of(*value) else {
            let value = explanation::value(*value);
            let why = format!("the final read of {key} returned {value}, which was never written");
            return self.tally.skip(writes.len(), why);
        };

        let on_replicas = copies.into_iter().filter_map(|copy| match copy {
            Reply::Read(value) => versions.version_of(*value),
            _ => None,
        });
        let on_replicas = on_replicas.map(|version| FinalLineage::new(versions, version)).collect();
        self.classify_versions(index, versions, final_read.id, final_version, on_replicas);
    }

    /// Classifies each acknowledged write to register `index`: observed if the final read returned
    /// it, superseded if the final value or one of those `on_replicas` could have overwritten it,
    /// and otherwise lost.
    ///
    /// Each write creates a version. A version's ancestors are the versions that led to it through
    /// compare-and-sets: after `write 1, cas 1->2, cas 2->3`, the ancestors of 3 are 2 and 1.
    fn classify_versions(
        &mut self,
        index: usize,
        versions: &Versions<'_>,
        final_read: OperationId,
        final_version: VersionId,
        mut on_replicas: Vec<FinalLineage<'_, '_>>,
    ) {
        let mut lineage = FinalLineage::new(versions, final_version);

        // Skip the initial absence, and the writes that were never acknowledged.
        for (version, written) in versions.versions.iter().enumerate().skip(1) {
            let Some(writer) = written.writer else { continue };
            if written.end == NEVER {
                continue;
            }

            if version == final_version {
                self.tally.observed += 1;
            } else if lineage.lacks(version)
                && on_replicas.iter_mut().all(|copy| copy.lacks(version))
            {
                let in_place = lineage.in_place.filter(|_| !lineage.ancestry.shares_chain(version));
                self.record_loss(Loss {
                    key: index,
                    lost: writer,
                    final_read,
                    in_place,
                    final_version,
                });
            } else {
                self.tally.superseded += 1;
            }
        }
    }

    /// Judges the elements in a set or list.
    fn add_collection(&mut self, object: ObjectId<'_>, elements: &[Element<'_>]) {
        let adds: Vec<&Operation> = elements.iter().map(|(_, add)| *add).collect();
        let Some((final_read, copies)) = self.admit(object, &adds) else { return };
        let ((Some(Reply::Listed(held)), _) | (_, Some(StepReply::Listed(held)))) =
            (final_read.reply(), result_for(final_read, object.key))
        else {
            let why = format!("the final read of {} is not a list", object.key);
            return self.tally.skip(adds.len(), why);
        };

        let mut held: FxHashSet<&Value> = held.iter().collect();
        for copy in copies {
            if let Reply::Listed(values) = copy {
                held.extend(values.iter());
            }
        }

        for (value, add) in elements {
            if held.contains(value) {
                self.tally.observed += 1;
            } else {
                self.record_loss(Loss {
                    key: 0,
                    lost: add.id,
                    final_read: final_read.id,
                    in_place: None,
                    final_version: 0,
                });
            }
        }
    }

    fn record_loss(&mut self, loss: Loss) {
        let began = |id| begin(self.history.operation(id));
        let span = began(loss.final_read) - began(loss.lost);
        let operations = 2 + 2 * u64::from(loss.in_place.is_some());

        self.tally.lost += 1;
        self.findings.add(AnomalyKind::LostWrite, loss.lost, Rank { operations, span }, loss);
    }

    fn judge(self, explain: impl FnMut(&Candidate<Loss>) -> Anomaly) -> Judgement {
        let lost = self.tally.lost;
        let mut judgement = self.tally.judge(NAME, self.findings, explain);

        // A transaction can lose several appends, and this checker counts writes, not operations.
        if lost > 0 {
            judgement.found.insert(AnomalyKind::LostWrite, lost);
        }
        judgement
    }
}

/// The final version and its ancestors.
struct FinalLineage<'v, 'h> {
    ancestry: SharedAncestry<'v, 'h>,
    path: FxHashSet<VersionId>,
    /// The earliest time by which one of these versions had certainly taken effect.
    since: LogicalTime,
    /// The operation that ended at `since`.
    in_place: Option<VersionAccess>,
}

impl<'v, 'h> FinalLineage<'v, 'h> {
    fn new(versions: &'v Versions<'h>, final_version: VersionId) -> Self {
        let path = versions.ancestry(final_version).into_iter().collect();
        let ancestry = SharedAncestry::new(versions, &path);

        let mut lineage = FinalLineage { ancestry, path, since: NEVER, in_place: None };
        for version in versions.ancestry(final_version) {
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

    /// Returns whether the final version cannot have overwritten `version`. Either that version
    /// branches off from this lineage, or the lineage was in place before its write was sent.
    fn lacks(&mut self, version: VersionId) -> bool {
        let sent = self.ancestry.versions.versions[version].begin;
        !self.path.contains(&version) && (self.ancestry.shares_chain(version) || self.since < sent)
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
            // Store a provisional result, so that the walk terminates if there is a cycle.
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

fn is_acknowledged(operation: &Operation) -> bool {
    matches!(operation.reply(), Some(Reply::Written | Reply::Compared { swapped: true, .. }))
}

/// Turns a lost register write into an anomaly. `keys` holds each register's versions.
fn explain_register(
    history: &History,
    keys: &[Option<Versions<'_>>],
    candidate: &Candidate<Loss>,
) -> Anomaly {
    let loss = candidate.proof;
    let versions = keys[loss.key].as_ref().expect("a loss is of a key whose versions are known");
    let lost = versions.written_by(loss.lost).expect("what is lost was written");

    // The proof consists of the lost write, the final read and, if needed, the operation that shows
    // that the final value is older than the write. `proof_closure` adds the writes that they
    // depend on.
    let mut accesses = vec![
        VersionAccess { operation: loss.lost, version: lost },
        VersionAccess { operation: loss.final_read, version: loss.final_version },
    ];
    accesses.extend(loss.in_place);
    let (operations, swaps) = proof_closure(versions, &accesses);

    let lost_value = explanation::value(versions.versions[lost].value);
    let explanation = vec![format!(
        "{}; at the end {}, {}: {lost_value} is gone and nothing overwrote it.",
        explanation::changed(history.operation(loss.lost)),
        explanation::saw(history.operation(loss.final_read)),
        explain_final_version(versions, loss, &lost_value),
    )];

    let Candidate { kind, culprit, .. } = *candidate;
    Anomaly { kind, key: versions.key.clone(), culprit, operations, swaps, explanation }
}

/// Says why the final version cannot have overwritten the lost value, `written`.
fn explain_final_version(versions: &Versions<'_>, loss: Loss, written: &str) -> String {
    let value = |version: VersionId| explanation::value(versions.versions[version].value);
    match loss.in_place {
        Some(access) if access.version == loss.final_version => {
            format!("although {} was there before {written} was sent", value(access.version))
        }
        Some(access) => format!(
            "which came by compare-and-sets from {}, which was there before {written} was sent",
            value(access.version)
        ),
        None if loss.final_version == ABSENT => "although nothing was deleted".to_string(),
        None => format!("which did not come from {written}"),
    }
}

fn explain_element(history: &History, candidate: &Candidate<Loss>) -> Anomaly {
    let add = history.operation(candidate.proof.lost);
    let read = history.operation(candidate.proof.final_read);

    let value = match &add.op {
        Op::Write { value, .. } | Op::Append { value, .. } => value.to_string(),
        _ => "the appended element".to_string(),
    };
    let added = match &read.op {
        Op::List { prefix, .. } => explanation::added(add, prefix, Times::End),
        _ => explanation::changed(add),
    };

    let sentence = format!("{added}; at the end {}, without {value}.", explanation::saw(read));
    candidate.anomaly(&explanation::object_name(read), [read.id], vec![sentence])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recheck::testing;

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
        let judgement = check_registers(&history);
        assert_eq!(judgement.culprits[&AnomalyKind::LostWrite], [OperationId(2)]);
        assert_eq!(
            ["acknowledged", "observed", "superseded"].map(|name| judgement.counts[name]),
            [3, 1, 1]
        );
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
        let judgement = check_set(&history);
        assert_eq!(judgement.culprits[&AnomalyKind::LostWrite], [OperationId(0)]);
        assert_eq!(
            ["acknowledged", "observed", "superseded"].map(|name| judgement.counts[name]),
            [3, 2, 0]
        );
    }
}
