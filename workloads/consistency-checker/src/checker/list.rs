//! Linearizability of append-only lists with unique elements, key by key.
//!
//! The longest read gives the order of the elements, and every other read must be a prefix of it.
//! That forces the order of all operations, except among reads with the same result:
//!
//! ```text
//!   reads of []   append 7   reads of [7]   append 3   reads of [7 3]   ...   unread appends
//! ```
//!
//! A key is therefore linearizable exactly if no operation ended before one at an earlier position
//! began. Checking this takes one pass, linear in the size of the reads. Each step of a transaction
//! counts as an operation that lasts as long as the transaction; [`super::transactions`] checks
//! constraints between keys.

use rustc_hash::{FxHashMap, FxHashSet};

use super::support::explanation;
use super::support::findings::{Candidate, Findings};
use super::support::time::{ForcedOrder, Interval, NEVER};
use super::unjudged;
use crate::history::{History, Operation, OperationId};
use crate::names::counted;
use crate::operation::{Key, Op, Outcome, Reply, Step, StepReply, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub(super) const NAME: &str = "list";

/// Judges all lists of a history, and passes exactly if each key is linearizable. The verdict is
/// `unknown` if two different requests appended the same element.
pub fn check(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let lists = match all_lists(history.operations.iter(), |_| true) {
        Ok(lists) => lists,
        Err(why) => return Judgement::unknown(NAME, why),
    };
    let judged = || lists.iter().filter(|list| list.undecided.is_none());
    let is_acknowledged = |append: &&Append| append.is_acknowledged();
    let appends = judged().map(|list| list.appends.values().filter(is_acknowledged).count() as u64);
    let reads = judged().map(|list| list.reads.len() as u64);
    let counts =
        ListCounts { appends: appends.sum(), reads: reads.sum(), lists: lists.len() as u64 };
    counts.judge(history, &lists)
}

/// The size of a history of lists, for the summary.
#[derive(Clone, Copy, Debug)]
pub(super) struct ListCounts {
    /// The number of acknowledged appends.
    pub(super) appends: u64,
    pub(super) reads: u64,
    pub(super) lists: u64,
}

impl ListCounts {
    /// Judges only the lists in `open`; the caller has proven the others linearizable. `nodes` are
    /// the IDs of all operations on these lists, in order of invocation.
    pub(super) fn judge_some(
        self,
        history: &History,
        open: &FxHashSet<&Key>,
        nodes: &[u32],
    ) -> Judgement {
        let operations = nodes.iter().map(|node| history.operation(OperationId(*node)));
        match all_lists(operations, |key| open.contains(key)) {
            Ok(lists) => self.judge(history, &lists),
            Err(why) => Judgement::unknown(NAME, why),
        }
    }

    fn judge(self, history: &History, lists: &[List<'_>]) -> Judgement {
        let mut findings = Findings::new();
        for (index, list) in lists.iter().enumerate().filter(|(_, list)| list.undecided.is_none()) {
            ListChecker { history, list, index, findings: &mut findings }.check();
        }
        let undecided = lists.iter().find_map(|list| list.undecided.clone());
        if let Some(why) = undecided.filter(|_| findings.is_empty()) {
            return Judgement::unknown(NAME, why);
        }
        let explain =
            |found: &Candidate<KeyedViolation>| explain(history, &lists[found.proof.0], found);
        let ListCounts { appends, reads, lists } = self;
        let (verdict, summary) = match reads {
            0 => (Verdict::Unknown, "no list was read, so nothing can be checked".to_string()),
            _ => {
                let [appends, reads, lists] =
                    [(appends, "append"), (reads, "read"), (lists, "list")]
                        .map(|(number, noun)| counted(number, noun));
                let summary =
                    format!("one order of {appends} and {reads} of {lists} exists, key by key");
                (Verdict::Pass, summary)
            }
        };
        findings.judge(NAME, verdict, summary, explain).with_counts(&[
            ("appends", appends),
            ("lists", lists),
            ("reads", reads),
        ])
    }
}

/// The appends and reads of one key.
pub(super) struct List<'h> {
    pub(super) key: Key,
    pub(super) appends: FxHashMap<Value, Append>,
    pub(super) reads: Vec<ListRead<'h>>,
    /// The reason why this list cannot be judged. Other lists are not affected.
    undecided: Option<String>,
}

/// The append of one element.
#[derive(Clone, Copy, Debug)]
pub(super) struct Append {
    /// Ends at [`NEVER`] unless the append was acknowledged.
    pub(super) time: Interval,
    pub(super) failed: bool,
}

impl Append {
    pub(super) fn is_acknowledged(&self) -> bool {
        !self.failed && self.time.end != NEVER
    }
}

/// One read of the whole list.
#[derive(Clone, Copy, Debug)]
pub(super) struct ListRead<'h> {
    pub(super) time: Interval,
    pub(super) values: &'h [Value],
}

impl<'h> List<'h> {
    /// Returns the first of the longest reads.
    pub(super) fn longest(&self) -> Option<&ListRead<'h>> {
        self.reads.iter().rev().max_by_key(|read| read.values.len())
    }

    /// Records an append. A request that is retried with its idempotency key lasts from its first
    /// invocation to its first acknowledgement.
    fn add(&mut self, operation: &Operation, value: Value) {
        let failed = matches!(operation.outcome, Outcome::Fail(_));
        let mut append = Append { time: Interval::of(operation), failed };
        if failed {
            append.time.end = NEVER;
        }
        let Some(before) = self.appends.get_mut(&value) else {
            self.appends.insert(value, append);
            return;
        };
        // A failed append had no effect, so it does not make the element ambiguous.
        if !before.failed && !failed && !matches!(operation.op, Op::Once { .. }) {
            self.undecided = Some(format!("{value} was appended to {} twice: undecided", self.key));
        }
        // Explanations name the attempt that was acknowledged first.
        if before.failed {
            *before = append;
        } else if !failed && append.time.end < before.time.end {
            append.time.begin = append.time.begin.min(before.time.begin);
            *before = append;
        }
    }
}

/// Returns the lists of a history in order of first use, without local reads. Fails if one of them
/// cannot be judged.
pub(super) fn lists(history: &History) -> Result<Vec<List<'_>>, String> {
    let lists = all_lists(history.operations.iter(), |_| true)?;
    match lists.iter().find_map(|list| list.undecided.clone()) {
        Some(why) => Err(why),
        None => Ok(lists),
    }
}

/// Collects the lists of the selected keys. Fails if one of them was deleted.
fn all_lists<'h>(
    operations: impl Iterator<Item = &'h Operation>,
    is_selected: impl Fn(&Key) -> bool,
) -> Result<Vec<List<'h>>, String> {
    let mut index: FxHashMap<&str, usize> = FxHashMap::default();
    let mut lists: Vec<List<'_>> = Vec::new();
    let mut deleted: FxHashSet<&str> = FxHashSet::default();
    for operation in operations.filter(|operation| !operation.op.is_local()) {
        deleted.extend(deletes(operation).map(Key::as_str));
        for (key, access) in accesses(operation).into_iter().filter(|(key, _)| is_selected(key)) {
            let position = *index.entry(key.as_str()).or_insert_with(|| {
                let (appends, reads) = (FxHashMap::default(), Vec::new());
                lists.push(List { key: key.clone(), appends, reads, undecided: None });
                lists.len() - 1
            });
            match access {
                Access::Append(value) => lists[position].add(operation, value),
                Access::Read(values) => {
                    lists[position].reads.push(ListRead { time: Interval::of(operation), values })
                }
            }
        }
    }
    match deleted.into_iter().find(|key| index.contains_key(key)) {
        Some(key) => Err(format!("{key} is a list that was deleted: undecided")),
        None => Ok(lists),
    }
}

/// Returns the keys that an operation may have deleted.
fn deletes(operation: &Operation) -> impl Iterator<Item = &Key> {
    let mut op = &operation.op;
    while let Op::Once { op: inner, .. } = op {
        op = inner;
    }
    let happened = !matches!(operation.outcome, Outcome::Fail(_));
    let describe = if let Op::Delete { key } = op { Some(key) } else { None };
    let steps = match op {
        Op::Transaction(transaction) => [&transaction.then[..], &transaction.otherwise[..]],
        _ => [&[][..], &[][..]],
    };
    let in_steps = steps.into_iter().flatten().filter_map(|step| match step {
        Step::Delete(key) => Some(key),
        _ => None,
    });
    describe.into_iter().chain(in_steps).filter(move |_| happened)
}

/// An access to a list.
#[derive(Clone, Copy, Debug)]
pub(super) enum Access<'h> {
    Append(Value),
    Read(&'h [Value]),
}

/// Returns an operation's accesses to lists, in order. For a transaction of unknown outcome these
/// are the appends that it makes if its conditions hold; its reads are not known.
pub(super) fn accesses(operation: &Operation) -> Vec<(&Key, Access<'_>)> {
    let mut op = &operation.op;
    while let Op::Once { op: inner, .. } = op {
        op = inner;
    }
    match (op, operation.reply()) {
        (Op::Append { key, value }, _) => vec![(key, Access::Append(*value))],
        (Op::ReadList { key, .. }, Some(Reply::Listed(values))) => {
            vec![(key, Access::Read(values))]
        }
        (Op::Transaction(transaction), Some(Reply::Transacted { succeeded, results })) => {
            let steps = transaction.side(*succeeded).iter().zip(results);
            let accesses = steps.filter_map(|(step, result)| match (step, result) {
                (Step::ReadList(key), StepReply::Listed(values)) => {
                    Some((key, Access::Read(values.as_slice())))
                }
                _ => appended(step),
            });
            accesses.collect()
        }
        (Op::Transaction(transaction), None) => {
            transaction.then.iter().filter_map(appended).collect()
        }
        _ => Vec::new(),
    }
}

fn appended(step: &Step) -> Option<(&Key, Access<'_>)> {
    match step {
        Step::Append(key, value) => Some((key, Access::Append(*value))),
        _ => None,
    }
}

/// The index of a list, and a violation in it.
type KeyedViolation = (usize, ListViolation);

#[derive(Clone, Copy, Debug)]
enum ListViolation {
    /// A read saw an element twice.
    Duplicate { read: OperationId, value: Value, by: Option<OperationId> },
    /// A read saw an element that was never appended, or whose append failed.
    Unwritten { read: OperationId, value: Value, failed: Option<OperationId> },
    /// Two reads differ at the same position.
    IncompatibleOrder { one: OperationId, other: OperationId, values: (Value, Value) },
    /// A read saw an element whose append began only after it.
    FutureRead { read: OperationId, by: OperationId, value: Value },
    /// A read lacks an element that was appended before it began and that another read contains.
    MissedAppend { read: OperationId, by: OperationId, value: Value, seen: OperationId },
    /// A read lacks what an earlier read saw.
    MissedEarlierRead { read: OperationId, earlier: OperationId, value: Value },
    /// An element precedes one that was acknowledged before it was sent.
    OutOfOrder { first: (OperationId, Value), second: (OperationId, Value), read: OperationId },
    /// An acknowledged element is in no read, although a read began after it.
    Lost { by: OperationId, value: Value, read: OperationId },
}

/// The state of the check of one list.
struct ListChecker<'a, 'h> {
    history: &'a History,
    list: &'a List<'h>,
    index: usize,
    findings: &'a mut Findings<KeyedViolation>,
}

/// The position of an operation in the order that the reads force.
#[derive(Clone, Copy)]
struct Position {
    /// The length of the list after the operation.
    length: usize,
    is_read: bool,
}

impl ListChecker<'_, '_> {
    fn check(&mut self) {
        let list = self.list;
        let Some(longest) = list.longest() else { return };
        let mut is_one_order = true;
        for read in &list.reads {
            if longest.values.starts_with(read.values) {
                continue;
            }
            is_one_order = false;
            self.report_fork(longest, read);
            self.check_elements(read);
        }
        is_one_order &= self.check_elements(longest);
        self.check_lost(longest);
        // If the reads disagree, there is no forced order to compare with real time.
        if is_one_order {
            self.check_order(longest);
        }
    }

    fn push(
        &mut self,
        kind: AnomalyKind,
        culprit: OperationId,
        rank: (u64, u64),
        proof: ListViolation,
    ) {
        self.findings.add(kind, culprit, rank, (self.index, proof));
    }

    fn report_fork(&mut self, longest: &ListRead<'_>, read: &ListRead<'_>) {
        let at = longest.values.iter().zip(read.values).position(|(one, other)| one != other);
        let Some(at) = at else { return };
        let values = (longest.values[at], read.values[at]);
        let is_valid = |value| self.list.appends.get(&value).is_some_and(|append| !append.failed);
        // A phantom or an aborted read is a clearer explanation than the order.
        if !is_valid(values.0) || !is_valid(values.1) {
            return;
        }
        let (one, other) = (longest.time.by, read.time.by);
        let culprit = if read.time.begin > longest.time.begin { other } else { one };
        let span = read.time.begin.abs_diff(longest.time.begin);
        self.push(
            AnomalyKind::IncompatibleOrder,
            culprit,
            (4, span),
            ListViolation::IncompatibleOrder { one, other, values },
        );
    }

    /// Reports the duplicate, failed and unwritten elements of a read. Returns whether it has none.
    fn check_elements(&mut self, read: &ListRead<'_>) -> bool {
        let mut seen: FxHashSet<Value> = FxHashSet::default();
        let mut is_valid = true;
        for value in read.values {
            let append = self.list.appends.get(value).copied();
            if !seen.insert(*value) {
                is_valid = false;
                // An element that was never appended is reported as a phantom, not as a duplicate.
                if append.is_none() {
                    continue;
                }
                let read = self.first_read_with_duplicate(*value).unwrap_or(*read);
                let by = append.map(|append| append.time.by);
                let proof = ListViolation::Duplicate { read: read.time.by, value: *value, by };
                self.push(AnomalyKind::Duplicate, read.time.by, (2, 0), proof);
                continue;
            }
            let failed = match append {
                Some(append) if !append.failed => continue,
                Some(append) => Some(append.time.by),
                None => None,
            };
            is_valid = false;
            let kind = match failed {
                Some(_) => AnomalyKind::AbortedRead,
                None => AnomalyKind::Phantom,
            };
            let proof = ListViolation::Unwritten { read: read.time.by, value: *value, failed };
            self.push(kind, read.time.by, (1 + u64::from(failed.is_some()), 0), proof);
        }
        is_valid
    }

    fn first_read_with_duplicate(&self, value: Value) -> Option<ListRead<'_>> {
        let twice =
            |read: &&ListRead<'_>| read.values.iter().filter(|other| **other == value).count() > 1;
        self.list.reads.iter().find(twice).copied()
    }

    /// Reports acknowledged elements that no read contains, although a read began after them.
    fn check_lost(&mut self, longest: &ListRead<'_>) {
        let Some(last) = self.list.reads.iter().max_by_key(|read| read.time.begin).copied() else {
            return;
        };
        let mut seen: FxHashSet<Value> = FxHashSet::default();
        for read in &self.list.reads {
            // Prefixes of the longest read add no elements.
            if read.time.by == longest.time.by || !longest.values.starts_with(read.values) {
                seen.extend(read.values);
            }
        }
        for (value, append) in &self.list.appends {
            if append.is_acknowledged()
                && !seen.contains(value)
                && append.time.end < last.time.begin
            {
                let (by, span) = (append.time.by, last.time.begin - append.time.begin);
                let proof = ListViolation::Lost { by, value: *value, read: last.time.by };
                if self.history.shows_final_state(last.time.by) {
                    self.push(AnomalyKind::LostWrite, by, (2, span), proof);
                } else {
                    self.push(AnomalyKind::StaleRead, last.time.by, (2, span), proof);
                }
            }
        }
    }

    /// Compares the order that the reads force with real time.
    fn check_order(&mut self, longest: &ListRead<'_>) {
        let mut reads: Vec<Vec<ListRead<'_>>> = vec![Vec::new(); longest.values.len() + 1];
        for read in &self.list.reads {
            reads[read.values.len()].push(*read);
        }
        let mut order = ForcedOrder::new();
        for (length, reads) in reads.iter().enumerate() {
            let append = length.checked_sub(1).map(|last| self.list.appends[&longest.values[last]]);
            let append = append.map(|append| (append.time, Position { length, is_read: false }));
            let reads = reads.iter().map(|read| (read.time, Position { length, is_read: true }));
            order.push_group(append, |ended, began| self.report_inversion(longest, ended, began));
            order.push_group(reads, |ended, began| self.report_inversion(longest, ended, began));
        }
        // Acknowledged appends that no read saw come after all others.
        let seen: FxHashSet<Value> = longest.values.iter().copied().collect();
        for (value, unseen) in &self.list.appends {
            if unseen.is_acknowledged()
                && !seen.contains(value)
                && let Some((began, Position { length, is_read: false })) =
                    order.began_after(unseen.time.end)
            {
                let (first, second) =
                    ((began.by, longest.values[length - 1]), (unseen.time.by, *value));
                let proof = ListViolation::OutOfOrder { first, second, read: longest.time.by };
                self.push(
                    AnomalyKind::OutOfOrder,
                    began.by,
                    (3, began.begin - unseen.time.begin),
                    proof,
                );
            }
        }
    }

    /// Reports that `ended` has a later position than `began`, but ended before `began` began.
    fn report_inversion(
        &mut self,
        longest: &ListRead<'_>,
        (ended, later): (Interval, Position),
        (began, earlier): (Interval, Position),
    ) {
        let element = |length: usize| longest.values[length - 1];
        let (kind, culprit, operations, proof) = match (earlier.is_read, later.is_read) {
            (true, false) => {
                let (by, value) = (ended.by, element(later.length));
                let proof = ListViolation::MissedAppend {
                    read: began.by,
                    by,
                    value,
                    seen: longest.time.by,
                };
                (AnomalyKind::StaleRead, began.by, 3, proof)
            }
            (true, true) => {
                let value = element(earlier.length + 1);
                let proof =
                    ListViolation::MissedEarlierRead { read: began.by, earlier: ended.by, value };
                (AnomalyKind::StaleRead, began.by, 3, proof)
            }
            (false, true) => {
                let value = element(earlier.length);
                let proof = ListViolation::FutureRead { read: ended.by, by: began.by, value };
                (AnomalyKind::FutureRead, ended.by, 2, proof)
            }
            (false, false) => {
                let first = (began.by, element(earlier.length));
                let second = (ended.by, element(later.length));
                let proof = ListViolation::OutOfOrder { first, second, read: longest.time.by };
                (AnomalyKind::OutOfOrder, began.by, 3, proof)
            }
        };
        self.push(kind, culprit, (operations, began.begin - ended.end), proof);
    }
}

fn explain(history: &History, list: &List<'_>, candidate: &Candidate<KeyedViolation>) -> Anomaly {
    let describe = |id: OperationId| explanation::operation(history.operation(id));
    let saw = |id: OperationId| explanation::saw(history.operation(id));
    let later = |id: OperationId| explanation::later(history.operation(id));
    let by = |value: Value| list.appends.get(&value).map(|append| append.time.by);
    let (operations, sentence): (Vec<OperationId>, _) = match candidate.proof.1 {
        ListViolation::Duplicate { read, value, by } => {
            let append = by.map(|by| format!("{}; ", describe(by))).unwrap_or_default();
            let once = by.and_then(|by| describe_retries(history, by));
            let once = once.unwrap_or_else(|| "it was appended once".to_string());
            (
                [Some(read), by].into_iter().flatten().collect(),
                format!("{append}{}, which includes {value} twice, although {once}.", saw(read)),
            )
        }
        ListViolation::Unwritten { read, value, failed: None } => (
            vec![read],
            format!("{}, which includes {value}, but no client ever appended it.", saw(read)),
        ),
        ListViolation::Unwritten { read, value, failed: Some(failed) } => (
            vec![read, failed],
            format!("{}; {}, which includes {value}.", describe(failed), saw(read)),
        ),
        ListViolation::IncompatibleOrder { one, other, values: (left, right) } => (
            [Some(one), Some(other), by(left), by(right)].into_iter().flatten().collect(),
            format!(
                "{}; {}: both begin alike, but then one continues with {left} and the other with \
                 {right}. A list never loses or moves an element.",
                saw(one),
                saw(other)
            ),
        ),
        ListViolation::FutureRead { read, by, value } => (
            vec![read, by],
            format!("{}, which includes {value}; only then {}.", saw(read), later(by)),
        ),
        ListViolation::MissedAppend { read, by, value, seen } => (
            vec![read, by, seen],
            format!(
                "{}; {}, without {value}, which the read of {} contains.",
                describe(by),
                saw(read),
                history.operation(seen).client
            ),
        ),
        ListViolation::MissedEarlierRead { read, earlier, value } => (
            [Some(read), Some(earlier), by(value)].into_iter().flatten().collect(),
            format!(
                "{}; then {}, without {value}, which the earlier read contained.",
                saw(earlier),
                saw(read)
            ),
        ),
        ListViolation::OutOfOrder { first, second, read } => (
            vec![first.0, second.0, read],
            format!(
                "{}; only then {}; but {}, with {} before {}.",
                describe(second.0),
                later(first.0),
                saw(read),
                first.1,
                second.1
            ),
        ),
        ListViolation::Lost { by, value, read } => (
            vec![by, read],
            format!("{}; {}, without {value}, and no read contains it.", describe(by), saw(read)),
        ),
    };
    candidate.anomaly(&list.key, operations, vec![sentence])
}

/// Describes the retries of a request with an idempotency key, if there were any.
fn describe_retries(history: &History, by: OperationId) -> Option<String> {
    let Op::Once { request, .. } = &history.operation(by).op else { return None };
    let is_same =
        |other: &&Operation| matches!(&other.op, Op::Once { request: of, .. } if of == request);
    match history.operations.iter().filter(is_same).count() {
        0 | 1 => None,
        times => Some(format!(
            "{request} was sent {times} times, but is the same request and must be done once"
        )),
    }
}
