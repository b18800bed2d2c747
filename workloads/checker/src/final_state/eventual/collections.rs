//! Checks grow-only sets and append-only lists under `eventual` and `regular`.
//!
//! Adds never conflict, so under every conflict rule, each acknowledged element must end up on some
//! node. For example, if n1 acknowledges adding 1 while n2 acknowledges adding 2, and all nodes end
//! with `[2]`, the first add was lost.
//!
//! A merged list may have its elements in any order; `agreement` checks that all nodes have the
//! same order.

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::operation::{Reply, Value};
use splitbrain_history::verdict::{AnomalyKind, Judgement};
use splitbrain_history::{History, Kind, Operation};

use super::{WrongRead, add_unwritten, is_acknowledged, is_rejected, written};
use crate::final_state::final_reads::{FinalReads, ObjectId};
use crate::final_state::lost_write;
use crate::final_state::tally::Tally;
use crate::support::elements::Prefixes;
use crate::support::explanation::{self, Times};
use crate::support::findings::{Findings, Rank};
use crate::support::time::{begin, end};

/// The adds to one set or list.
#[derive(Default)]
struct Collection<'h> {
    adds: FxHashMap<Value, &'h Operation>,
    /// The acknowledged adds, in acknowledgement order.
    acknowledged: Vec<&'h Operation>,
}

/// Groups the adds into collections, by the key used to read each collection. An add to a set that
/// was never read is filed under its own key.
fn collections(history: &History) -> FxHashMap<&str, Collection<'_>> {
    let prefixes = Prefixes::from_history(history);
    let mut collections: FxHashMap<&str, Collection<'_>> = FxHashMap::default();
    for add in &history.operations {
        let Some(Some(element)) = written(add) else { continue };
        let key = prefixes.read_key(add.op.key());
        let collection = collections.entry(key.as_str()).or_default();
        collection.adds.insert(element, add);
        if is_acknowledged(add) {
            collection.acknowledged.push(add);
        }
    }

    for collection in collections.values_mut() {
        collection.acknowledged.sort_unstable_by_key(|add| end(add));
    }
    collections
}

/// Returns whether each element was added to its collection only once.
pub(super) fn has_unique_elements(history: &History) -> bool {
    let adds = history.operations.iter().filter(|add| written(add).is_some()).count();
    adds == collections(history).values().map(|collection| collection.adds.len()).sum::<usize>()
}

pub(super) fn elements(read: &Operation) -> Option<&[Value]> {
    match read.reply()? {
        Reply::Listed(elements) => Some(elements),
        _ => None,
    }
}

/// Describes an add to the collection that `read` reads.
pub(super) fn added(add: &Operation, read: &Operation) -> String {
    explanation::added(add, read.op.key(), Times::End)
}

/// Reports incorrect reads, and returns the total number of reads.
pub(super) fn check_reads<'h>(
    history: &'h History,
    is_regular: bool,
    findings: &mut Findings<WrongRead<'h>>,
) -> u64 {
    let collections = collections(history);
    let empty = Collection::default();

    let mut reads = 0;
    for read in &history.operations {
        let Some(elements) = elements(read) else { continue };
        reads += u64::from(!is_regular || !read.op.is_local());

        let collection = collections.get(read.op.key().as_str()).unwrap_or(&empty);
        let held = collection.check_elements(read, elements, findings);
        if is_regular && !read.op.is_local() {
            collection.report_missed_add(read, &held, findings);
        }
    }
    reads
}

impl<'h> Collection<'h> {
    /// Reports any elements in a read that are repeated, or that no add explains. Returns the
    /// elements that an add does explain.
    fn check_elements(
        &self,
        read: &Operation,
        elements: &[Value],
        findings: &mut Findings<WrongRead<'h>>,
    ) -> FxHashSet<Value> {
        let mut held = FxHashSet::default();
        for element in elements {
            match self.adds.get(element).copied() {
                Some(add) if !is_rejected(add) && begin(add) < end(read) => {
                    if !held.insert(*element) {
                        let proof = WrongRead::Duplicate(add);
                        findings.add(AnomalyKind::Duplicate, read.id, Rank::operations(2), proof);
                    }
                }
                add => add_unwritten(findings, read, Some(*element), add),
            }
        }
        held
    }

    /// Reports the first add that was acknowledged before `read` began, but is missing from `held`,
    /// the elements that the read returned.
    fn report_missed_add(
        &self,
        read: &Operation,
        held: &FxHashSet<Value>,
        findings: &mut Findings<WrongRead<'h>>,
    ) {
        let mut before = self.acknowledged.iter().take_while(|add| end(add) < begin(read));
        if let Some(&add) = before.find(|add| !is_in(held, add)) {
            let rank = Rank { operations: 2, span: begin(read) - end(add) };
            findings.add(AnomalyKind::StaleRead, read.id, rank, WrongRead::Missed(add));
        }
    }
}

fn is_in(elements: &FxHashSet<Value>, add: &Operation) -> bool {
    written(add).flatten().is_some_and(|element| elements.contains(&element))
}

/// Judges the final state of sets and lists: an acknowledged add is lost if no replica holds its
/// element.
pub(super) fn check_writes(history: &History) -> Judgement {
    let final_reads = FinalReads::for_durability(history);
    let mut collections: Vec<_> = collections(history).into_iter().collect();
    collections.sort_unstable_by_key(|(key, _)| *key);

    let is_set = history.header.kind == Kind::Set;
    // Adds never conflict, so the discarded count stays at zero.
    let mut tally = Tally { discarded: Some(0), ..Tally::default() };
    let mut findings = Findings::new();
    for (key, Collection { acknowledged, .. }) in collections {
        let reads = final_reads.reads_of_object(ObjectId { key, is_set });
        // Without usable final reads, the tally counts these adds as unjudged.
        let Some(reads) = tally.admit(&acknowledged, reads) else { continue };

        let held = reads.iter().filter_map(|read| elements(read)).flatten().copied().collect();
        for add in acknowledged {
            if is_in(&held, add) {
                tally.observed += 1;
            } else {
                tally.lost += 1;
                findings.add(AnomalyKind::LostWrite, add.id, Rank::operations(2), reads);
            }
        }
    }

    tally.judge(lost_write::NAME, findings, |found| {
        let add = history.operation(found.culprit);
        let reads = found.proof;
        let sentence = format!("{}; at the end no node holds this element.", added(add, reads[0]));
        let name = explanation::object_name(reads[0]);
        found.anomaly(&name, reads.iter().map(|read| read.id), vec![sentence])
    })
}
