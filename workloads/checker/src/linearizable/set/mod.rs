//! Checks linearizability for grow-only sets with unique elements. A *list* is a read that returns
//! the whole set.
//!
//! A list comes after the adds of its elements, and before all other adds. So the lists must form a
//! chain by inclusion, which forces the order of all operations except within these groups:
//!
//! ```text
//! adds of S1 | lists of S1 | adds of S2 minus S1 | lists of S2 | ... | unlisted adds
//! ```
//!
//! The history is linearizable if and only if no operation ended before an operation in an earlier
//! group began. We ignore an add with an unknown outcome if its element was never listed.
//!
//! Most violations involve a single element, which lets us name them more precisely. For example,
//! if an add is acknowledged, the next list misses its element, and a later list has it, we report
//! a stale read.

#[cfg(test)]
pub(super) mod testing;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Key, Op, Outcome, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Operation, OperationId};

use super::NAME;
use crate::listings::{Lookups, is_lookup};
use crate::support::diverged::has_diverged;
use crate::support::elements::Prefixes;
use crate::support::explanation::{self, Times};
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::time::{ForcedOrder, Interval, LogicalTime, NEVER, begin, end};
use crate::support::{Undecidable, unjudged};

/// Judges each set in a history. Apart from sorting, time and memory are linear in the number of
/// operations and the list sizes.
///
/// An add is an [`Op::Write`] to a key under the set's prefix, and each value is added once. A read
/// is an [`Op::List`] on the prefix. Local lists are ignored, and a lookup only shows that a missing
/// element is not lost.
pub fn check_set(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let lookups = Lookups::collect(history);
    let sets = match SetHistory::all(history, &lookups) {
        Ok(sets) => sets,
        Err(why) => return Judgement::unknown(NAME, why),
    };

    let mut findings = Findings::new();
    for set in &sets {
        set.check_elements(&mut findings);
    }
    // Only check the order between elements if each element is correct on its own.
    if findings.is_empty() {
        for set in &sets {
            set.check_order(&mut findings);
        }
    }

    let lists = sets.iter().map(|set| set.lists.len() as u64).sum();
    let (verdict, summary) = if lists == 0 {
        (Verdict::Unknown, "nothing was read, so nothing can be checked".to_string())
    } else {
        let adds = counted(sets.iter().map(|set| set.elements.len() as u64).sum(), "add");
        let lists = counted(lists, "list");
        (Verdict::Pass, format!("found a valid order of all {adds} and {lists}"))
    };

    findings
        .judge(NAME, verdict, summary, |found| anomaly(history, found))
        .with_counts(&[("operations", history.client_operations() as u64), ("lists", lists)])
}

/// Returns a failure if a list holds an element twice, which no consistency level allows. Unlike
/// [`check_set`], this also works on histories with repeated adds or other operations.
pub(crate) fn find_duplicates(history: &History) -> Option<Judgement> {
    let adds = first_adds(history);

    let mut findings = Findings::new();
    for list in history.operations.iter().filter(|list| !list.op.is_local()) {
        let Op::List { prefix, .. } = &list.op else { continue };
        let Some(Reply::Listed(values)) = list.reply() else { continue };
        let mut seen = FxHashSet::default();
        for value in values {
            let is_repeated = !seen.insert(*value);
            if is_repeated && let Some(add) = adds.get(&(prefix, *value)) {
                let rank = Rank { operations: 2, span: begin(list).abs_diff(begin(add)) };
                let proof = SetViolation::Duplicate { add: add.id, list: list.id };
                findings.add(AnomalyKind::Duplicate, list.id, rank, proof);
            }
        }
    }

    if findings.is_empty() {
        return None;
    }
    Some(findings.judge(NAME, Verdict::Fail, String::new(), |found| anomaly(history, found)))
}

/// Returns each element's first add, by set prefix and value. Omits values that were added under
/// several keys, because a list correctly contains them once per key.
fn first_adds(history: &History) -> FxHashMap<(&Key, Value), &Operation> {
    let prefixes = Prefixes::from_history(history);
    let mut adds: FxHashMap<(&Key, Value), &Operation> = FxHashMap::default();
    let mut under_several_keys = FxHashSet::default();

    for add in &history.operations {
        let Op::Write { key, value } = &add.op else { continue };
        let Some(set) = prefixes.set_of(key) else { continue };
        let element = (prefixes.all()[set], *value);
        let first = adds.entry(element).or_insert(add);
        if first.op.key() != key {
            under_several_keys.insert(element);
        }
    }

    adds.retain(|element, _| !under_several_keys.contains(element));
    adds
}

/// One set's adds and lists.
struct SetHistory<'h> {
    history: &'h History,
    lookups: &'h Lookups<'h>,
    elements: Vec<Element>,
    /// The lists, in invocation order.
    lists: Vec<SetRead<'h>>,
    /// Each value's index in `elements`.
    by_value: FxHashMap<Value, usize>,
    /// The adds that certainly failed.
    failed: FxHashMap<Value, OperationId>,
}

/// An element whose add may have taken effect.
struct Element {
    add: OperationId,
    begin: LogicalTime,
    end: LogicalTime,
}

impl Element {
    fn new(add: &Operation) -> Element {
        Element { add: add.id, begin: begin(add), end: end(add) }
    }

    fn interval(&self) -> Interval {
        Interval { begin: self.begin, end: self.end, by: self.add }
    }
}

/// A list that got a response.
struct SetRead<'h> {
    id: OperationId,
    begin: LogicalTime,
    end: LogicalTime,
    values: &'h [Value],
    is_final: bool,
}

/// A reason why a set is not linearizable.
#[derive(Clone, Copy, Debug)]
enum SetViolation {
    /// A list contains an element that was never added, or whose only add, `failed`, was rejected.
    Unwritten { list: OperationId, value: Value, failed: Option<OperationId> },
    /// A list holds an element twice.
    Duplicate { add: OperationId, list: OperationId },
    /// A list holds an element, although it ended before the element's add began.
    FutureRead { add: OperationId, list: OperationId },
    /// An element was present (`known` added or listed it), then absent, and then perhaps present
    /// `again`, in a list or a lookup.
    Missing {
        add: OperationId,
        known: OperationId,
        absent: OperationId,
        again: Option<OperationId>,
    },
    /// One list holds x but not y, and the other holds y but not x.
    Fork { x: OperationId, y: OperationId, with_x: OperationId, with_y: OperationId },
    /// `first` was acknowledged before `second` was sent, but the list contains only `second`. The
    /// list `again` contains both.
    Skipped {
        first: OperationId,
        second: OperationId,
        list: OperationId,
        again: Option<OperationId>,
    },
}

impl<'h> SetHistory<'h> {
    fn new(history: &'h History, lookups: &'h Lookups<'h>) -> Self {
        SetHistory {
            history,
            lookups,
            elements: Vec::new(),
            lists: Vec::new(),
            by_value: FxHashMap::default(),
            failed: FxHashMap::default(),
        }
    }

    /// Returns one entry for each set that was read, and one for the adds to all other sets.
    fn all(history: &'h History, lookups: &'h Lookups<'h>) -> Result<Vec<Self>, Undecidable> {
        let prefixes = Prefixes::from_history(history);
        let mut sets: Vec<Self> =
            prefixes.all().iter().map(|_| SetHistory::new(history, lookups)).collect();
        let mut unread = SetHistory::new(history, lookups);

        for operation in &history.operations {
            match &operation.op {
                op if op.is_local() || is_lookup(history, operation) => {}
                Op::List { prefix, .. } => {
                    if let Some(Reply::Listed(values)) = operation.reply() {
                        sets[prefixes.index(prefix)].record_list(operation, values);
                    }
                }
                Op::Write { key, value } => match prefixes.set_of(key) {
                    Some(set) => sets[set].record_add(operation, *value)?,
                    None if matches!(operation.outcome, Outcome::Fail(_)) => {}
                    None => unread.elements.push(Element::new(operation)),
                },
                other => return Err(Undecidable::unsupported("set", other)),
            }
        }

        sets.push(unread);
        Ok(sets)
    }

    fn record_list(&mut self, operation: &Operation, values: &'h [Value]) {
        self.lists.push(SetRead {
            id: operation.id,
            begin: begin(operation),
            end: end(operation),
            values,
            is_final: self.history.shows_final_state(operation.id)
                && !has_diverged(self.history, operation),
        });
    }

    fn record_add(&mut self, operation: &Operation, value: Value) -> Result<(), Undecidable> {
        if matches!(operation.outcome, Outcome::Fail(_)) {
            self.failed.insert(value, operation.id);
            return Ok(());
        }
        if self.by_value.insert(value, self.elements.len()).is_some() {
            return Err(Undecidable::AddedTwice(value));
        }
        self.elements.push(Element::new(operation));
        Ok(())
    }

    /// Reports the violations that involve a single element.
    fn check_elements(&self, findings: &mut Findings<SetViolation>) {
        for (element, listed) in self.elements.iter().zip(self.lists_by_element(findings)) {
            self.check_element(element, &listed, findings);
        }
    }

    /// For each element, returns the indices of the lists that contain it, in ascending order. Also
    /// reports phantoms and duplicates.
    fn lists_by_element(&self, findings: &mut Findings<SetViolation>) -> Vec<Vec<u32>> {
        let mut listed: Vec<Vec<u32>> = vec![Vec::new(); self.elements.len()];
        for (list, index) in self.lists.iter().zip(0_u32..) {
            for value in list.values {
                let Some(element) = self.by_value.get(value).copied() else {
                    self.report_unwritten(list.id, *value, findings);
                    continue;
                };

                if listed[element].last() == Some(&index) {
                    let add = self.elements[element].add;
                    let proof = SetViolation::Duplicate { add, list: list.id };
                    self.push(findings, AnomalyKind::Duplicate, list.id, proof);
                } else {
                    listed[element].push(index);
                }
            }
        }
        listed
    }

    /// Reports a list with a value that was never added, or only by an add that failed.
    fn report_unwritten(
        &self,
        list: OperationId,
        value: Value,
        findings: &mut Findings<SetViolation>,
    ) {
        let failed = self.failed.get(&value).copied();
        let kind = match failed {
            None => AnomalyKind::Phantom,
            Some(_) => AnomalyKind::AbortedRead,
        };
        self.push(findings, kind, list, SetViolation::Unwritten { list, value, failed });
    }

    /// Reports an element that is listed before its add, or is missing after it was known to be
    /// present. `listed` indexes the lists that contain it.
    fn check_element(
        &self,
        element: &Element,
        listed: &[u32],
        findings: &mut Findings<SetViolation>,
    ) {
        let add = element.add;

        // The first completion that shows the element to be present.
        let mut first_evidence = (element.end, add);
        for index in listed {
            let list = &self.lists[*index as usize];
            if list.end < element.begin {
                let proof = SetViolation::FutureRead { add, list: list.id };
                self.push(findings, AnomalyKind::FutureRead, list.id, proof);
            }
            first_evidence = first_evidence.min((list.end, list.id));
        }

        let (since, known) = first_evidence;
        if let Some(absent) = self.first_absent(listed, since) {
            self.report_missing(add, known, absent, listed, findings);
        }
    }

    /// Reports that the list `absent` is missing the element from `add`, although the operation
    /// `known` had added or listed it. The anomaly kind depends on whether the element comes back.
    fn report_missing(
        &self,
        add: OperationId,
        known: OperationId,
        absent: &SetRead<'_>,
        listed: &[u32],
        findings: &mut Findings<SetViolation>,
    ) {
        let last_with_element = listed.last().map(|index| &self.lists[*index as usize]);
        let again = last_with_element.filter(|list| list.begin > absent.begin).map(|list| list.id);
        let final_list =
            self.lists.iter().rfind(|list| list.is_final && list.begin >= absent.begin);

        let lookup = self.lookups.finding(self.history.operation(add));
        let found = lookup.filter(|read| begin(read) > absent.begin).map(|read| read.id);

        let (kind, culprit, evidence) = match (again, final_list.filter(|_| found.is_none())) {
            // For a lost element the last final list is the strongest evidence.
            (None, Some(final_list)) => (AnomalyKind::LostWrite, add, final_list.id),
            (Some(_), _) if known != add => (AnomalyKind::Resurrected, absent.id, absent.id),
            _ => (AnomalyKind::StaleRead, absent.id, absent.id),
        };

        let proof = SetViolation::Missing { add, known, absent: evidence, again: again.or(found) };
        self.push(findings, kind, culprit, proof);
    }

    /// Returns the first list that began after `since` and is not in `listed`.
    fn first_absent(&self, listed: &[u32], since: LogicalTime) -> Option<&SetRead<'h>> {
        let first = self.lists.partition_point(|list| list.begin <= since);
        let later = &listed[listed.partition_point(|index| (*index as usize) < first)..];

        // The indices are ascending, so the first gap in them is the first list without the element.
        let consecutive =
            later.iter().zip(first..).take_while(|(index, next)| **index as usize == *next);
        self.lists.get(first + consecutive.count())
    }

    /// Reports violations that involve two elements: two lists where neither includes the other, or
    /// an add that overtook another add.
    fn check_order(&self, findings: &mut Findings<SetViolation>) {
        // Sort the lists by size. If they form a chain by inclusion, this is that chain.
        let mut chain: Vec<usize> = (0..self.lists.len()).collect();
        chain.sort_by_key(|index| self.lists[*index].values.len());
        let mut position_of = vec![0; chain.len()];
        for (position, list) in chain.iter().enumerate() {
            position_of[*list] = position;
        }

        // In a chain, once a list contains an element, all later lists do too.
        let mut firsts = Vec::with_capacity(self.elements.len());
        for (element, listed) in self.lists_by_element(findings).iter().enumerate() {
            let first = listed.iter().map(|list| position_of[*list as usize]).min();
            if let Some(first) = first
                && chain.len() - first != listed.len()
            {
                return self.report_fork(element, &chain[first..], listed, findings);
            }
            firsts.push(first);
        }

        // That only leaves the order between adds. The order between an add and a list involves a
        // single element, so `check_elements` already checked it.
        self.check_overtaking(&chain, &firsts, findings);
    }

    /// Reports a fork: the first list in `chain` contains the element, and a later list does not.
    fn report_fork(
        &self,
        element: usize,
        chain: &[usize],
        listed: &[u32],
        findings: &mut Findings<SetViolation>,
    ) {
        let holders: FxHashSet<usize> = listed.iter().map(|list| *list as usize).collect();
        let Some(without) = chain.iter().find(|list| !holders.contains(list)) else { return };
        let with_x = &self.lists[chain[0]];
        let with_y = &self.lists[*without];

        // The second list is no smaller and lacks an element, so it has one that the first lacks.
        let first: FxHashSet<Value> = with_x.values.iter().copied().collect();
        let Some(other) = with_y.values.iter().find(|value| !first.contains(value)) else { return };

        let x = self.elements[element].add;
        let y = self.elements[self.by_value[other]].add;
        let proof = SetViolation::Fork { x, y, with_x: with_x.id, with_y: with_y.id };
        self.push(findings, AnomalyKind::FlipFlop, with_x.id.max(with_y.id), proof);
    }

    /// Reports each add that was overtaken by another: adding x ended before adding y began, but a
    /// list (a read) has y without x. `chain` holds the list indices, smallest list first. `firsts`
    /// holds, for each element, the position in `chain` where it first appears.
    fn check_overtaking(
        &self,
        chain: &[usize],
        firsts: &[Option<usize>],
        findings: &mut Findings<SetViolation>,
    ) {
        let list_at = |position: usize| self.lists[chain[position]].id;

        // The adds must have taken effect in the order of their first lists.
        let groups = self.group_by_first_list(firsts, chain.len());
        let mut order = ForcedOrder::new();
        for (position, group) in groups.iter().enumerate() {
            let adds = group.iter().map(|index| (self.elements[*index].interval(), position));
            // The closure is called for each add x in this group that ended before an add y in an
            // earlier group began.
            order.push_group(adds, |(x, _), (y, position_of_y)| {
                let without_x = list_at(position_of_y);
                let with_x = if position < chain.len() { Some(list_at(position)) } else { None };
                self.report_skipped(x.by, y.by, without_x, with_x, findings);
            });
        }
    }

    /// Groups the elements by the position that `firsts` maps them to, with one group for each of
    /// the `lists` positions. An extra group at the end holds the acknowledged elements that were
    /// never listed.
    fn group_by_first_list(&self, firsts: &[Option<usize>], lists: usize) -> Vec<Vec<usize>> {
        let mut groups: Vec<Vec<usize>> = vec![Vec::new(); lists + 1];
        for (element, first) in firsts.iter().enumerate() {
            match first {
                Some(position) => groups[*position].push(element),
                None if self.elements[element].end != NEVER => groups[lists].push(element),
                None => {}
            }
        }
        groups
    }

    /// Reports a [`SetViolation::Skipped`]. The add `first` is lost if no list or lookup has it and
    /// `list` shows the final state.
    fn report_skipped(
        &self,
        first: OperationId,
        second: OperationId,
        list: OperationId,
        again: Option<OperationId>,
        findings: &mut Findings<SetViolation>,
    ) {
        let proof = SetViolation::Skipped { first, second, list, again };
        let is_final = self.lists.iter().any(|read| read.id == list && read.is_final);
        let exists = self.lookups.finding(self.history.operation(first)).is_some();
        if again.is_none() && is_final && !exists {
            self.push(findings, AnomalyKind::LostWrite, first, proof);
        } else {
            self.push(findings, AnomalyKind::StaleRead, list, proof);
        }
    }

    /// Records a violation, ranked by its number of operations and how far apart they were invoked.
    fn push(
        &self,
        findings: &mut Findings<SetViolation>,
        kind: AnomalyKind,
        culprit: OperationId,
        proof: SetViolation,
    ) {
        let operations = proof.operations();
        let operation = |id: &OperationId| self.history.operation(*id);
        let first = operations.iter().map(|id| begin(operation(id))).min().unwrap_or(0);
        let last = operations.iter().map(|id| begin(operation(id))).max().unwrap_or(0);
        findings.add(kind, culprit, (operations.len() as u64, last - first), proof);
    }
}

fn anomaly(history: &History, candidate: &Candidate<SetViolation>) -> Anomaly {
    let operations = candidate.proof.operations();
    let listed_prefix = |id: &OperationId| match &history.operation(*id).op {
        Op::List { prefix, .. } => Some(prefix),
        _ => None,
    };
    let prefix = operations.iter().find_map(listed_prefix).expect("every proof has a list");

    let explanation = Explainer { history, prefix }.explain(candidate.proof);
    candidate.anomaly(&Key::new(explanation::set(prefix)), operations, explanation)
}

/// Describes one set's violations.
struct Explainer<'a> {
    history: &'a History,
    prefix: &'a Key,
}

impl Explainer<'_> {
    /// Returns the sentences that explain a violation.
    fn explain(&self, proof: SetViolation) -> Vec<String> {
        let sentence = match proof {
            SetViolation::Unwritten { list, value, failed: None } => {
                format!("{}, with {value}, which no client ever added.", self.saw(list))
            }
            SetViolation::Unwritten { list, value, failed: Some(failed) } => {
                format!("{}; {}, with {value}.", self.added(failed), self.saw(list))
            }
            SetViolation::Duplicate { add, list } => {
                format!("{}; {}, with {} twice.", self.added(add), self.saw(list), self.value(add))
            }
            SetViolation::FutureRead { add, list } => {
                let added = self.added_later(add);
                format!("{}, with {}; only then {}.", self.saw(list), self.value(add), added)
            }
            SetViolation::Missing { add, known, absent, again } => {
                return self.explain_missing(add, known, absent, again);
            }
            SetViolation::Fork { x, y, with_x, with_y } => format!(
                "{}, with {} but without {}; {}, with {} but without {}: neither can be the \
                 earlier one, because nothing is ever removed.",
                self.saw(with_x),
                self.value(x),
                self.value(y),
                self.saw(with_y),
                self.value(y),
                self.value(x)
            ),
            SetViolation::Skipped { first, second, list, .. } => format!(
                "{}; only then {}; {}, with {} but without {}.",
                self.added(first),
                self.added_later(second),
                self.saw(list),
                self.value(second),
                self.value(first)
            ),
        };
        vec![sentence]
    }

    /// Explains why the list `absent` should have contained the element from `add`. `known` shows
    /// that the element was already there: it is either the add itself, or a list that contains the
    /// element. `again` is a later list or lookup that has it, if any.
    fn explain_missing(
        &self,
        add: OperationId,
        known: OperationId,
        absent: OperationId,
        again: Option<OperationId>,
    ) -> Vec<String> {
        let value = self.value(add);
        let was_listed = known != add;

        // Mention the add last, because it may have been acknowledged after these lists.
        if was_listed && let Some(again) = again {
            return vec![
                format!(
                    "{}, with {value}; then {}, without {value}; then {}, with it again.",
                    self.saw(known),
                    self.saw(absent),
                    self.saw(again)
                ),
                format!("{}; nothing is ever removed.", self.added(add)),
            ];
        }

        let mut sentence = self.added(add);
        if was_listed {
            sentence += &format!("; {}, with {value}", self.saw(known));
        }
        sentence += &format!("; {}, without {value}", self.saw(absent));
        match again {
            Some(again) if is_lookup(self.history, self.history.operation(again)) => {
                sentence += &format!("; but {}, so the list is inconsistent.", self.saw(again));
            }
            Some(again) => sentence += &format!("; but {}, with it.", self.saw(again)),
            None => sentence += ", and no later list has it.",
        }
        vec![sentence]
    }

    /// Describes a list.
    fn saw(&self, list: OperationId) -> String {
        explanation::saw(self.history.operation(list))
    }

    /// Describes an add with its end time.
    fn added(&self, add: OperationId) -> String {
        explanation::added(self.history.operation(add), self.prefix, Times::End)
    }

    /// Describes an add with its start and end times.
    fn added_later(&self, add: OperationId) -> String {
        explanation::added(self.history.operation(add), self.prefix, Times::Both)
    }

    /// Formats an add's element.
    fn value(&self, add: OperationId) -> String {
        match &self.history.operation(add).op {
            Op::Write { value, .. } => value.to_string(),
            other => other.to_string(),
        }
    }
}

impl SetViolation {
    fn operations(self) -> Vec<OperationId> {
        match self {
            SetViolation::Unwritten { list, failed, .. } => {
                failed.into_iter().chain([list]).collect()
            }
            SetViolation::Duplicate { add, list } | SetViolation::FutureRead { add, list } => {
                vec![add, list]
            }
            SetViolation::Missing { add, known, absent, again } => {
                let mut operations = vec![add, absent];
                operations.extend(again);
                if known != add {
                    operations.push(known);
                }
                operations
            }
            SetViolation::Fork { x, y, with_x, with_y } => vec![x, y, with_x, with_y],
            SetViolation::Skipped { first, second, list, again } => {
                [first, second, list].into_iter().chain(again).collect()
            }
        }
    }
}
