//! Judges the durability of a set's elements by the final lists and the lookups together.

use rustc_hash::FxHashSet;
use splitbrain_history::operation::{Key, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement};
use splitbrain_history::{History, Operation};

use crate::final_state::final_reads::{FinalReads, ObjectId};
use crate::final_state::tally::Tally;
use crate::listings::{Add, CutSets, Lookups, adds_by_set, elements, is_run_of_sets};
use crate::support::explanation::{self, Times};
use crate::support::findings::{Candidate, Findings, Rank};

/// Returns the keys that the audit should look up: those of the acknowledged elements that the
/// final lists lack.
pub fn unlisted_keys(history: &History) -> Vec<Key> {
    if !is_run_of_sets(history) {
        return Vec::new();
    }

    let finals = FinalReads::for_durability(history);
    let mut keys = Vec::new();
    for (prefix, adds) in adds_by_set(history) {
        let replicas = finals.keys.get(&set_with(prefix));
        if let Some(replicas) = replicas.filter(|replicas| !replicas.reads.is_empty()) {
            keys.extend(unlisted(adds, &replicas.reads).map(|add| add.op.key().clone()));
        }
    }
    keys
}

/// Judges the acknowledged adds. Returns `None` if no lookup found anything, in which case the
/// lists alone decide.
pub(crate) fn check_with_lookups(history: &History) -> Option<Judgement> {
    let lookups = Lookups::collect(history);
    if !lookups.has_found_any() {
        return None;
    }

    let cut = CutSets::find(history);
    let finals = FinalReads::for_durability(history);
    // Adds never conflict, so a level that allows conflicts discards none of them.
    let discarded = history.header.consistency.filter(|level| level.is_convergent()).map(|_| 0);
    let mut tally = Tally { discarded, ..Tally::default() };
    let mut findings = Findings::new();

    for (prefix, adds) in adds_by_set(history) {
        let operations: Vec<&Operation> = adds.iter().map(|add| add.operation).collect();
        let lists = finals.reads_of_object(set_with(prefix));
        let Some(lists) = tally.admit(&operations, lists) else { continue };

        let unlisted: Vec<&Operation> = unlisted(adds, lists).collect();
        tally.observed += (operations.len() - unlisted.len()) as u64;
        for add in unlisted {
            let evidence = if cut.contains(prefix) {
                lookups.missing(add).map(Evidence::Absent)
            } else {
                Some(lookups.finding(add).map_or(Evidence::Unlisted, Evidence::Omitted))
            };
            match evidence {
                Some(evidence) => record(Proof { add, lists, evidence }, &mut tally, &mut findings),
                None => tally.skip(1, "the list was cut short".to_string()),
            }
        }
    }
    Some(tally.judge(AnomalyKind::LostWrite.name(), findings, explain))
}

fn set_with(prefix: &Key) -> ObjectId<'_> {
    ObjectId { key: prefix.as_str(), is_set: true }
}

/// Returns the adds whose element none of the `lists` has.
fn unlisted<'h>(
    adds: Vec<Add<'h>>,
    lists: &[&Operation],
) -> impl Iterator<Item = &'h Operation> + use<'h> {
    let listed: FxHashSet<Value> = lists.iter().flat_map(|list| elements(list)).copied().collect();
    adds.into_iter().filter(move |add| !listed.contains(&add.element)).map(|add| add.operation)
}

/// The proof that the final `lists` should not lack the element of `add`.
#[derive(Clone, Copy)]
struct Proof<'a> {
    add: &'a Operation,
    /// Never empty.
    lists: &'a [&'a Operation],
    evidence: Evidence<'a>,
}

#[derive(Clone, Copy)]
enum Evidence<'a> {
    /// The lists are complete, and no lookup found the element.
    Unlisted,
    /// The lists are complete, although this lookup found the element.
    Omitted(&'a Operation),
    /// The lists were cut short, but this lookup missed the element too.
    Absent(&'a Operation),
}

impl<'a> Proof<'a> {
    fn last_list(self) -> &'a Operation {
        self.lists[self.lists.len() - 1]
    }
}

fn record<'a>(proof: Proof<'a>, tally: &mut Tally, findings: &mut Findings<Proof<'a>>) {
    if let Evidence::Omitted(_) = proof.evidence {
        tally.observed += 1;
        findings.add(AnomalyKind::StaleRead, proof.last_list().id, Rank::operations(3), proof);
    } else {
        tally.lost += 1;
        findings.add(AnomalyKind::LostWrite, proof.add.id, Rank::operations(2), proof);
    }
}

fn explain(candidate: &Candidate<Proof<'_>>) -> Anomaly {
    let Proof { add, lists, evidence } = candidate.proof;
    let list = candidate.proof.last_list();
    let added = explanation::added(add, list.op.key(), Times::End);
    let element = explanation::value(add.op.written_value().flatten());
    let listed = format!("{added}; at the end {}, without {element}", explanation::saw(list));

    let (reads, sentence) = match evidence {
        Evidence::Unlisted => (lists.to_vec(), format!("{listed}.")),
        Evidence::Omitted(lookup) => {
            let found = explanation::saw(lookup);
            let sentence = format!("{listed}; but {found}, so the list is inconsistent.");
            ([lists, &[lookup]].concat(), sentence)
        }
        Evidence::Absent(lookup) => {
            (vec![lookup], format!("{added}; at the end {}.", explanation::saw(lookup)))
        }
    };

    let operations = reads.into_iter().chain([add]).map(|operation| operation.id);
    candidate.anomaly(&explanation::object_name(list), operations, vec![sentence])
}
