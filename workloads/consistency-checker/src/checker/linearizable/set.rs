//! Linearizability of grow-only sets with unique elements. A *list* is a read of the whole set.
//!
//! A list comes after the adds of its elements and before all other adds. So the lists must form a
//! chain by inclusion, which forces the order of all operations except within these groups:
//!
//! ```text
//! adds of S1 | lists of S1 | adds of S2 minus S1 | lists of S2 | ... | unlisted adds
//! ```
//!
//! An add of unknown outcome whose element was never listed is ignored. The history is linearizable
//! exactly if no operation ended before one of an earlier group began. Most violations involve a
//! single element, and get a more specific name from it.

use rustc_hash::{FxHashMap, FxHashSet};

use super::NAME;
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::elements::Prefixes;
use crate::checker::support::explanation::{self, Times};
use crate::checker::support::findings::{Candidate, Findings};
use crate::checker::support::time::{ForcedOrder, Interval, LogicalTime, NEVER, begin, end};
use crate::checker::unjudged;
use crate::history::{History, Operation, OperationId};
use crate::names::counted;
use crate::operation::{Key, Op, Outcome, Reply, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

/// Judges each set of a history. Apart from sorting, time and memory are linear in the operations
/// and the sizes of the lists.
///
/// Adds are [`Op::Write`]s of a key under the prefix of a set, every value once; reads are
/// [`Op::List`]s of the prefix. Local lists are left out.
pub fn check_set(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let sets = match SetHistory::all(history) {
        Ok(sets) => sets,
        Err(why) => return Judgement::unknown(NAME, why),
    };
    let mut findings = Findings::new();
    for set in &sets {
        set.check_elements(&mut findings);
    }
    if findings.is_empty() && !is_seeded(Bug::SetsUnordered) {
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
        (Verdict::Pass, format!("one order of all {adds} and {lists} exists"))
    };
    findings
        .judge(NAME, verdict, summary, |found| anomaly(history, found))
        .with_counts(&[("operations", history.client_operations() as u64), ("lists", lists)])
}

/// Returns a linearization of all sets, one after the other, for
/// [`crate::checker::recheck::replay`] to verify. Fails if the history has none.
pub fn witness_set(history: &History) -> Result<Vec<OperationId>, String> {
    if !history.complete {
        return Err("the history is cut off".to_string());
    }
    let judgement = check_set(history);
    if judgement.verdict == Verdict::Fail {
        return Err(format!("no order exists: {}", judgement.summary));
    }
    Ok(SetHistory::all(history)?.iter().flat_map(SetHistory::witness).collect())
}

/// The adds and lists of one set.
struct SetHistory<'h> {
    history: &'h History,
    elements: Vec<Element>,
    /// In order of invocation.
    lists: Vec<SetRead<'h>>,
    by_value: FxHashMap<Value, usize>,
    failed: FxHashMap<Value, OperationId>,
}

/// An element whose add may have taken effect.
struct Element {
    add: OperationId,
    begin: LogicalTime,
    end: LogicalTime,
}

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
    /// A list contains an element that was never added, or only by the add `failed`.
    Unwritten { list: OperationId, value: Value, failed: Option<OperationId> },
    /// A list holds an element twice.
    Duplicate { add: OperationId, list: OperationId },
    /// A list that ended before the add began holds its element.
    FutureRead { add: OperationId, list: OperationId },
    /// An element was present (`known` added or listed it), then absent, and then perhaps present
    /// `again`.
    Missing {
        add: OperationId,
        known: OperationId,
        absent: OperationId,
        again: Option<OperationId>,
    },
    /// One list holds x and not y, the other y and not x.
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
    /// Returns one entry for each set that was read, and one for the adds to all other sets.
    fn all(history: &'h History) -> Result<Vec<Self>, String> {
        let prefixes = Prefixes::of(history);
        let set = |_| SetHistory {
            history,
            elements: Vec::new(),
            lists: Vec::new(),
            by_value: FxHashMap::default(),
            failed: FxHashMap::default(),
        };
        let mut sets: Vec<Self> =
            prefixes.all().iter().copied().map(Some).chain([None]).map(set).collect();
        for operation in &history.operations {
            match &operation.op {
                op if op.is_local() => {}
                Op::List { prefix, .. } => {
                    if let Some(Reply::Listed(values)) = operation.reply() {
                        let (begin, end) = (begin(operation), end(operation));
                        let is_final = history.shows_final_state(operation.id);
                        let list = SetRead { id: operation.id, begin, end, values, is_final };
                        sets[prefixes.index(prefix)].lists.push(list);
                    }
                }
                Op::Write { key, value } => match prefixes.set_of(key) {
                    Some(set) => sets[set].record_add(operation, *value)?,
                    None if matches!(operation.outcome, Outcome::Fail(_)) => {}
                    None => {
                        let (begin, end) = (begin(operation), end(operation));
                        let others = sets.last_mut().expect("there is one more set than prefixes");
                        others.elements.push(Element { add: operation.id, begin, end });
                    }
                },
                other => return Err(format!("a set with \"{other}\" is undecided")),
            }
        }
        Ok(sets)
    }

    /// Returns a linearization. The set must have no violation.
    fn witness(&self) -> Vec<OperationId> {
        // Lists of the same size are equal. An add precedes the smallest list with its element.
        let mut smallest = vec![usize::MAX; self.elements.len()];
        let mut placed: Vec<(usize, bool, LogicalTime, OperationId)> = Vec::new();
        for list in &self.lists {
            let size = list.values.len();
            placed.push((size, true, list.begin, list.id));
            for element in list.values.iter().filter_map(|value| self.by_value.get(value)) {
                smallest[*element] = smallest[*element].min(size);
            }
        }
        for (element, size) in self.elements.iter().zip(smallest) {
            // Of the adds that were never listed, the acknowledged ones come last and the others
            // are omitted.
            if size != usize::MAX || element.end != NEVER {
                placed.push((size, false, element.begin, element.add));
            }
        }
        placed.sort_unstable();
        placed.into_iter().map(|(_, _, _, id)| id).collect()
    }

    fn record_add(&mut self, operation: &Operation, value: Value) -> Result<(), String> {
        if matches!(operation.outcome, Outcome::Fail(_)) {
            self.failed.insert(value, operation.id);
            return Ok(());
        }
        if self.by_value.insert(value, self.elements.len()).is_some() {
            return Err(format!("{value} was added more than once: undecided"));
        }
        let (begin, end) = (begin(operation), end(operation));
        self.elements.push(Element { add: operation.id, begin, end });
        Ok(())
    }

    /// Reports the violations that involve a single element.
    fn check_elements(&self, findings: &mut Findings<SetViolation>) {
        for (index, element) in self.listed(findings).iter().enumerate() {
            self.check_element(&self.elements[index], element, findings);
        }
    }

    /// Returns the ascending indices of the lists that contain each element. Reports phantoms and
    /// duplicates.
    fn listed(&self, findings: &mut Findings<SetViolation>) -> Vec<Vec<u32>> {
        let mut listed: Vec<Vec<u32>> = vec![Vec::new(); self.elements.len()];
        for (index, list) in self.lists.iter().enumerate() {
            let index = index as u32;
            for value in list.values {
                let Some(element) = self.by_value.get(value).copied() else {
                    let failed = self.failed.get(value).copied();
                    let proof = SetViolation::Unwritten { list: list.id, value: *value, failed };
                    let kind = match failed {
                        None => AnomalyKind::Phantom,
                        Some(_) => AnomalyKind::AbortedRead,
                    };
                    self.push(findings, kind, list.id, proof);
                    continue;
                };
                let add = self.elements[element].add;
                if listed[element].last() == Some(&index) {
                    let proof = SetViolation::Duplicate { add, list: list.id };
                    self.push(findings, AnomalyKind::Duplicate, list.id, proof);
                    continue;
                }
                listed[element].push(index);
            }
        }
        listed
    }

    fn check_element(
        &self,
        element: &Element,
        listed: &[u32],
        findings: &mut Findings<SetViolation>,
    ) {
        let add = element.add;
        // The first completion that shows the element to be present.
        let mut known = (element.end, add);
        for index in listed {
            let list = &self.lists[*index as usize];
            if list.end < element.begin && !is_seeded(Bug::AllowsFutureElements) {
                let proof = SetViolation::FutureRead { add, list: list.id };
                self.push(findings, AnomalyKind::FutureRead, list.id, proof);
            }
            known = known.min((list.end, list.id));
        }
        let (since, known) = known;
        let Some(absent) = self.first_absent(listed, since) else { return };
        let is_after = |index: &u32| self.lists[*index as usize].begin > absent.begin;
        let again = listed.last().filter(|index| is_after(index));
        let again = again.map(|index| self.lists[*index as usize].id);

        let final_list =
            self.lists.iter().rfind(|list| list.is_final && list.begin >= absent.begin);
        let (kind, culprit) = match again {
            None if final_list.is_some() => (AnomalyKind::LostWrite, add),
            None => (AnomalyKind::StaleRead, absent.id),
            Some(_) if known == add => (AnomalyKind::StaleRead, absent.id),
            Some(_) => (AnomalyKind::Resurrected, absent.id),
        };
        // For a lost element the last final list is the strongest evidence.
        let last = match final_list {
            Some(last) if kind == AnomalyKind::LostWrite => last,
            _ => absent,
        };
        let proof = SetViolation::Missing { add, known, absent: last.id, again };
        self.push(findings, kind, culprit, proof);
    }

    /// Returns the first list that began after `since` and is not in `listed`.
    fn first_absent(&self, listed: &[u32], since: LogicalTime) -> Option<&SetRead<'h>> {
        let first = self.lists.partition_point(|list| list.begin <= since);
        let mut holding =
            listed[listed.partition_point(|index| (*index as usize) < first)..].iter();
        (first..self.lists.len())
            .find(|index| holding.next().is_none_or(|held| *held as usize != *index))
            .map(|index| &self.lists[index])
    }

    /// Reports violations that involve two elements: lists of which neither includes the other, and
    /// an add that overtook another.
    fn check_order(&self, findings: &mut Findings<SetViolation>) {
        // The lists by size, which is their chain by inclusion if they form one. `rank` is its
        // inverse.
        let mut chain: Vec<usize> = (0..self.lists.len()).collect();
        chain.sort_by_key(|index| self.lists[*index].values.len());
        let listed = self.listed(findings);
        let mut rank = vec![0; chain.len()];
        for (position, list) in chain.iter().enumerate() {
            rank[*list] = position;
        }
        let mut firsts = Vec::with_capacity(listed.len());
        for (element, listed) in listed.iter().enumerate() {
            let first = listed.iter().map(|list| rank[*list as usize]).min();
            if let Some(first) = first
                && chain.len() - first != listed.len()
            {
                return self.push_fork(element, &chain[first..], listed, findings);
            }
            firsts.push(first);
        }
        self.check_overtaking(&chain, &firsts, findings);
    }

    /// Reports a fork: the first list of `chain` contains the element, and a later one does not.
    fn push_fork(
        &self,
        element: usize,
        chain: &[usize],
        listed: &[u32],
        findings: &mut Findings<SetViolation>,
    ) {
        let holders: FxHashSet<usize> = listed.iter().map(|list| *list as usize).collect();
        let Some(without) = chain.iter().find(|list| !holders.contains(list)) else { return };
        let (with_x, with_y) = (&self.lists[chain[0]], &self.lists[*without]);
        // The second list is no smaller and lacks an element, so it has one that the first lacks.
        let first: FxHashSet<Value> = with_x.values.iter().copied().collect();
        let Some(other) = with_y.values.iter().find(|value| !first.contains(value)) else { return };
        let y = self.elements[self.by_value[other]].add;
        let x = self.elements[element].add;
        let proof = SetViolation::Fork { x, y, with_x: with_x.id, with_y: with_y.id };
        self.push(findings, AnomalyKind::FlipFlop, with_x.id.max(with_y.id), proof);
    }

    /// Compares the forced order of the adds with real time. `firsts` has the position in `chain`
    /// of the first list that contains each element.
    fn check_overtaking(
        &self,
        chain: &[usize],
        firsts: &[Option<usize>],
        findings: &mut Findings<SetViolation>,
    ) {
        // The adds by that position. Acknowledged adds that were never listed come last.
        let mut adds: Vec<Vec<usize>> = vec![Vec::new(); chain.len() + 1];
        for (element, first) in firsts.iter().enumerate() {
            match first {
                Some(position) => adds[*position].push(element),
                None if self.elements[element].end != NEVER => adds[chain.len()].push(element),
                None => {}
            }
        }
        // Only pairs of adds remain: a pair that includes a list involves a single element, and has
        // been checked.
        let mut order = ForcedOrder::new();
        for (position, group) in adds.iter().enumerate() {
            let group = group.iter().map(|index| {
                let element = &self.elements[*index];
                let time = Interval { begin: element.begin, end: element.end, by: element.add };
                (time, (position, firsts[*index]))
            });
            order.push_group(group, |(first, (_, listed)), (second, (position, _))| {
                let list = self.lists[chain[position]].id;
                let (kind, culprit) = match listed {
                    None if self.history.shows_final_state(list) => {
                        (AnomalyKind::LostWrite, first.by)
                    }
                    _ => (AnomalyKind::StaleRead, list),
                };
                let again = listed.map(|position| self.lists[chain[position]].id);
                let proof =
                    SetViolation::Skipped { first: first.by, second: second.by, list, again };
                self.push(findings, kind, culprit, proof);
            });
        }
    }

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
    let is_list = |id: &OperationId| match &history.operation(*id).op {
        Op::List { prefix, .. } => Some(prefix),
        _ => None,
    };
    let prefix = operations.iter().find_map(is_list).expect("every proof has a list");
    let explanation = explain(history, prefix, candidate.proof);
    candidate.anomaly(&Key::new(explanation::set(prefix)), operations, explanation)
}

fn explain(history: &History, prefix: &Key, proof: SetViolation) -> Vec<String> {
    let saw = |id| explanation::saw(history.operation(id));
    let describe = |id, times| explanation::added(history.operation(id), prefix, times);
    let added = |id| describe(id, Times::End);
    let later = |id| describe(id, Times::Both);
    let value = |id: OperationId| match &history.operation(id).op {
        Op::Write { value, .. } => value.to_string(),
        other => other.to_string(),
    };
    let sentence = match proof {
        SetViolation::Unwritten { list, value, failed: None } => {
            format!("{}, with {value}, which no client ever added.", saw(list))
        }
        SetViolation::Unwritten { list, value, failed: Some(failed) } => {
            format!("{}; {}, with {value}.", added(failed), saw(list))
        }
        SetViolation::Duplicate { add, list } => {
            format!("{}; {}, with {} twice.", added(add), saw(list), value(add))
        }
        SetViolation::FutureRead { add, list } => {
            format!("{}, with {}; only then {}.", saw(list), value(add), later(add))
        }
        // Mention the add last, because it may have been acknowledged after these lists.
        SetViolation::Missing { add, known, absent, again: Some(again) } if known != add => {
            let value = value(add);
            return vec![
                format!(
                    "{}, with {value}; then {}, without {value}; then {}, with it again.",
                    saw(known),
                    saw(absent),
                    saw(again)
                ),
                format!("{}; nothing is ever removed.", added(add)),
            ];
        }
        SetViolation::Missing { add, known, absent, again } => {
            let (mut sentence, value) = (added(add), value(add));
            if known != add {
                sentence += &format!("; {}, with {value}", saw(known));
            }
            sentence += &format!("; {}, without {value}", saw(absent));
            match again {
                Some(again) => sentence += &format!("; but {}, with it.", saw(again)),
                None => sentence += ", and no later list has it.",
            }
            sentence
        }
        SetViolation::Fork { x, y, with_x, with_y } => format!(
            "{}, with {} but without {}; {}, with {} but without {}: neither can be the \
             earlier one, because nothing is ever removed.",
            saw(with_x),
            value(x),
            value(y),
            saw(with_y),
            value(y),
            value(x)
        ),
        SetViolation::Skipped { first, second, list, .. } => format!(
            "{}; only then {}; {}, with {} but without {}.",
            added(first),
            later(second),
            saw(list),
            value(second),
            value(first)
        ),
    };
    vec![sentence]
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
