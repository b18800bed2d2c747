//! Finds the sets whose lists were cut short, as they are if the store returns one page at a time.
//!
//! We use only sizes and lookups, and assume nothing about a page's order. A set's lists count as
//! cut short if its last lists lack an element whose key exists, unless the history shows that they
//! had room for it:
//!
//! - they are empty, or much shorter than another list; or
//! - an earlier list already lacked such an element, and the lists have kept growing since.
//!
//! For example, if 300 elements exist and a list has 299, the limit might be 299. The audit then
//! adds 32 elements. If the next list has 331, there is no such limit, and the listing is wrong.

use std::borrow::Cow;
use std::collections::BTreeMap;

use rustc_hash::FxHashSet;
use splitbrain_history::level::Level;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Consistency, Key, Op, Value};
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::{History, Operation, Origin};

use super::lookups::is_run_of_sets;
use super::{Add, Lookups, adds_by_set, elements};
use crate::support::explanation;
use crate::support::time::{begin, end};

/// The name of the judgement that keeps a history with such lists from passing.
pub(crate) const NAME: &str = "listing";

/// Returns whether any set's lists were cut short.
pub fn has_cut_lists(history: &History) -> bool {
    !CutSets::find(history).is_empty()
}

/// Returns whether an add came between two of a set's longest lists. Without lookups, that may mean
/// either that the add was lost, or that the lists are first pages.
pub fn have_lists_stopped_growing(history: &History) -> bool {
    let mut lists = lists_by_set(history);
    adds_by_set(history).into_iter().any(|(prefix, adds)| {
        let mut lists = lists.remove(prefix).unwrap_or_default();
        let longest = longest_size(&lists);
        lists.retain(|list| elements(list).len() == longest);

        let [first, .., last] = lists[..] else { return false };
        adds.iter().any(|add| add.is_between(first, last))
    })
}

/// Prepares the history of a run whose audit is still to come, or never came. Without lookups, a
/// set's longest lists may be first pages, so what they lack proves nothing yet.
pub fn without_longest_lists(history: &History) -> Cow<'_, History> {
    if !is_run_of_sets(history) {
        return Cow::Borrowed(history);
    }

    let lists = lists_by_set(history);
    let mut operations = history.operations.to_vec();
    for lists in lists.values() {
        let longest = longest_size(lists);
        for list in lists.iter().filter(|list| longest > 0 && elements(list).len() == longest) {
            allow_omissions(&mut operations[list.id.0 as usize]);
        }
    }
    Cow::Owned(history.translated(history.header.kind.clone(), operations))
}

/// The sets whose lists were cut short, by prefix.
pub(crate) struct CutSets<'h>(BTreeMap<&'h Key, CutSet<'h>>);

/// The evidence that one set's lists were cut short.
struct CutSet<'h> {
    /// The size of the longest list.
    longest: usize,
    /// A key that exists, but that the last lists lack.
    unlisted: &'h Key,
    /// Whether we saw the lists stop growing. If not, we only can't rule that out.
    has_stopped_growing: bool,
}

impl<'h> CutSets<'h> {
    pub(crate) fn find(history: &'h History) -> Self {
        let lookups = Lookups::collect(history);
        if !lookups.has_found_any() {
            return CutSets(BTreeMap::new());
        }

        let are_lists_current = history.header.consistency.is_none_or(Level::is_strongest);
        let mut lists = lists_by_set(history);
        let mut sets = BTreeMap::new();
        for (prefix, adds) in adds_by_set(history) {
            let lists = lists.remove(prefix).unwrap_or_default();
            let set = SetLists { adds, lists, are_lists_current };
            sets.extend(set.evidence_of_cut(&lookups).map(|cut| (prefix, cut)));
        }
        CutSets(sets)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, prefix: &Key) -> bool {
        self.0.contains_key(prefix)
    }

    /// Returns whether an operation is a list that may have been cut short.
    pub(crate) fn covers(&self, list: &Operation) -> bool {
        let cut = self.0.get(list.op.key()).filter(|_| is_served_list(list));
        cut.is_some_and(|cut| is_near_limit(elements(list).len(), cut.longest))
    }

    /// Returns the history for the checkers that order the lists, with the same operation IDs.
    pub(crate) fn masked(&self, history: &'h History) -> Cow<'h, History> {
        if self.is_empty() {
            return Cow::Borrowed(history);
        }

        let mut operations = history.operations.to_vec();
        for list in operations.iter_mut().filter(|list| is_served_list(list)) {
            if self.covers(list) {
                allow_omissions(list);
            } else if list.is_final() && self.contains(list.op.key()) {
                // A list that was cut short follows it, so it doesn't show the final state.
                list.origin = Origin::LOAD;
            }
        }
        Cow::Owned(history.translated(history.header.kind.clone(), operations))
    }

    /// Judges the lists that were cut short, if there are any. They never pass, and they fail if
    /// `check_values` finds an element that no add explains.
    pub(crate) fn judge(
        &self,
        history: &History,
        check_values: fn(&History) -> Judgement,
    ) -> Option<Judgement> {
        let (prefix, cut) = self.0.first_key_value()?;

        // The checkers for `eventual` and `regular` look for such elements themselves.
        if !history.header.consistency.is_some_and(|level| level.is_convergent()) {
            let values = check_values(history);
            if values.verdict == Verdict::Fail {
                return Some(Judgement { checker: NAME.to_string(), ..values });
            }
        }

        let why = format!(
            "the list of {} {} cut short at {}, although {} exists; describe its pages with `next` \
             (a driver must return them all). If it has no more pages, its index has stopped growing",
            explanation::set(prefix),
            if cut.has_stopped_growing { "was" } else { "may have been" },
            counted(cut.longest as u64, "element"),
            cut.unlisted,
        );
        Some(Judgement::unknown(NAME, why))
    }
}

/// Returns whether a list is long enough to be a full page. A store may limit a page's bytes or the
/// time that it scans, so pages need not all have the same size.
fn is_near_limit(size: usize, longest: usize) -> bool {
    size > 0 && 3 * size >= 2 * longest
}

/// Turns a list into a local one, which at every level may lack any element.
fn allow_omissions(list: &mut Operation) {
    list.op = Op::List { prefix: list.op.key().clone(), consistency: Consistency::Local };
    list.origin = Origin::LOAD;
}

/// Returns whether the store responded to a list request. A backup's list is computed from a copy.
fn is_served_list(list: &Operation) -> bool {
    matches!(list.op, Op::List { .. }) && list.reply().is_some() && list.origin != Origin::Backup
}

fn lists_by_set(history: &History) -> BTreeMap<&Key, Vec<&Operation>> {
    let mut sets: BTreeMap<&Key, Vec<&Operation>> = BTreeMap::new();
    for list in history.operations.iter().filter(|list| is_served_list(list)) {
        sets.entry(list.op.key()).or_default().push(list);
    }
    sets
}

fn longest_size(lists: &[&Operation]) -> usize {
    lists.iter().map(|list| elements(list).len()).max().unwrap_or(0)
}

/// One set's adds and lists, each in invocation order.
struct SetLists<'h> {
    adds: Vec<Add<'h>>,
    lists: Vec<&'h Operation>,
    /// Whether the level requires ordinary lists to be up to date during the load too.
    are_lists_current: bool,
}

impl<'h> SetLists<'h> {
    /// Returns `None` if the last lists lack no existing element, or had room for it.
    fn evidence_of_cut(&self, lookups: &Lookups<'h>) -> Option<CutSet<'h>> {
        let last_lists = self.last_lists();
        let last = *last_lists.iter().max_by_key(|list| elements(list).len())?;
        let longest = longest_size(&self.lists);
        if !is_near_limit(elements(last).len(), longest) {
            return None;
        }

        let listed: FxHashSet<&Value> = last_lists.iter().flat_map(|list| elements(list)).collect();
        let mut found = self.adds.clone();
        found.retain(|add| lookups.finding(add.operation).is_some());
        let unlisted = found.iter().find(|add| !listed.contains(&add.element))?.operation.op.key();

        // Compare the last list with those that fell short before more elements were added.
        let mut has_stopped_growing = false;
        for earlier in self.record_lists().into_iter().filter(|list| lacks_any(list, &found)) {
            let added = self.added_between(earlier, last);
            if has_kept_growing(earlier, last, &added) {
                return None;
            }
            has_stopped_growing |= !added.is_empty();
        }
        Some(CutSet { longest, unlisted, has_stopped_growing })
    }

    /// Returns each node's last local and last ordinary list, among the final lists that followed
    /// the same adds as the very last one.
    fn last_lists(&self) -> Vec<&'h Operation> {
        let mut finals = self.lists.iter().copied().rev().filter(|list| list.is_final()).peekable();
        let adds = finals.peek().map(|last| self.adds_before(last));

        let mut readers = FxHashSet::default();
        let latest = finals.take_while(|list| Some(self.adds_before(list)) == adds);
        latest.filter(|list| readers.insert((list.node, list.op.is_local()))).collect()
    }

    /// Returns the lists that had to be up to date, and that were the longest yet when the next add
    /// was sent. Any other list may have been short because its replica lagged.
    fn record_lists(&self) -> Vec<&'h Operation> {
        let mut records: Vec<&Operation> = Vec::new();
        for &list in &self.lists {
            let record = records.last().copied();
            if record.is_some_and(|record| elements(list).len() < elements(record).len()) {
                continue;
            }
            if record.is_some_and(|record| self.adds_before(record) == self.adds_before(list)) {
                records.pop();
            }
            records.push(list);
        }

        records.retain(|list| list.is_final() || (self.are_lists_current && !list.op.is_local()));
        records
    }

    /// Counts the adds that were sent before a list.
    fn adds_before(&self, list: &Operation) -> usize {
        self.adds.partition_point(|add| add.operation.id < list.id)
    }

    fn added_between(&self, earlier: &Operation, later: &Operation) -> FxHashSet<Value> {
        let adds = self.adds[self.adds_before(earlier)..].iter();
        adds.filter(|add| add.is_between(earlier, later)).map(|add| add.element).collect()
    }
}

/// Returns whether a list lacks one of these elements, although its add had been acknowledged.
fn lacks_any(list: &Operation, adds: &[Add<'_>]) -> bool {
    let listed: FxHashSet<&Value> = elements(list).iter().collect();
    adds.iter().any(|add| end(add.operation) < begin(list) && !listed.contains(&add.element))
}

/// Returns whether a list took in most of the `added` elements, and grew by as many. A full page
/// can only take in an element by dropping another.
fn has_kept_growing(earlier: &Operation, later: &Operation, added: &FxHashSet<Value>) -> bool {
    let growth = elements(later).len().saturating_sub(elements(earlier).len());
    let taken_in = elements(later).iter().filter(|element| added.contains(element)).count();
    2 * growth.min(taken_in) > added.len()
}
