//! Checks linearizability for append-only lists with unique elements, one key at a time.
//!
//! The longest read gives the element order, and every other read must be a prefix of it. That
//! forces the order of all operations, except among reads with the same result:
//!
//! ```text
//!   reads of []   append 7   reads of [7]   append 3   reads of [7 3]   ...   unread appends
//! ```
//!
//! So a key is linearizable if and only if no operation ended before an operation at an earlier
//! position began. For example, if `append 3` ended before a read of `[7]` began, that read is a
//! violation.
//!
//! Checking this takes one pass, in time linear in the reads' total size. Each transaction step
//! counts as an operation that lasts for the whole transaction; [`crate::transactions`] checks
//! constraints between keys.

use std::cell::LazyCell;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Key, Op, Outcome, Reply, Step, StepReply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Operation, OperationId};

use crate::support::diverged::has_diverged;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::time::{ForcedOrder, Interval, NEVER};
use crate::support::{Undecidable, explanation, unjudged};

pub(crate) const NAME: &str = "list";

/// Judges all lists in a history, and passes if and only if each key is linearizable. The verdict
/// is `unknown` if two different requests appended the same element, or if we can't tell which
/// branch of a transaction made its appends.
pub fn check(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let lists = match all_lists(history.operations.iter(), |_| true) {
        Ok(lists) => lists,
        Err(why) => return Judgement::unknown(NAME, why),
    };

    let mut counts = ListCounts { appends: 0, reads: 0, lists: lists.len() as u64 };
    for list in lists.iter().filter(|list| list.undecided.is_none()) {
        let acknowledged = list.appends.values().filter(|append| append.is_acknowledged());
        counts.appends += acknowledged.count() as u64;
        counts.reads += list.reads.len() as u64;
    }
    counts.judge(history, &lists)
}

/// A list history's size, for the summary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ListCounts {
    /// The number of acknowledged appends.
    pub(crate) appends: u64,
    pub(crate) reads: u64,
    pub(crate) lists: u64,
}

impl ListCounts {
    /// Judges only the lists in `open`; the caller has proven the others linearizable. `nodes`
    /// holds the IDs of all operations on these lists, in invocation order.
    pub(crate) fn judge_some(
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

        if findings.is_empty()
            && let Some(why) = lists.iter().find_map(|list| list.undecided.clone())
        {
            return Judgement::unknown(NAME, why);
        }

        let (verdict, summary) = self.verdict_without_anomalies(history);
        let explain =
            |found: &Candidate<KeyedViolation>| explain(history, &lists[found.proof.list], found);
        findings.judge(NAME, verdict, summary, explain).with_counts(&[
            ("appends", self.appends),
            ("lists", self.lists),
            ("reads", self.reads),
        ])
    }

    /// Returns the verdict and the summary that apply if no list has an anomaly.
    fn verdict_without_anomalies(self, history: &History) -> (Verdict, String) {
        if self.reads == 0 {
            return (Verdict::Unknown, "no list was read, so nothing can be checked".to_string());
        }
        // We treat the appends in both branches as possible, even though they are mutually
        // exclusive.
        if history.operations.iter().any(may_have_appended_otherwise) {
            let why = "a transaction of unknown outcome also appends if a condition is false";
            return (Verdict::Unknown, why.to_string());
        }

        let appends = counted(self.appends, "append");
        let reads = counted(self.reads, "read");
        let lists = counted(self.lists, "list");
        (
            Verdict::Pass,
            format!("found a valid order of {appends} and {reads} of {lists}, key by key"),
        )
    }
}

/// One key's appends and reads.
pub(crate) struct List<'h> {
    pub(crate) key: Key,
    pub(crate) appends: FxHashMap<Value, Append>,
    pub(crate) reads: Vec<ListRead<'h>>,
    /// The reason why this list cannot be judged. Other lists are not affected.
    undecided: Option<Undecidable>,
}

/// One element's append.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Append {
    /// When the append ran. It ends at [`NEVER`] unless it was acknowledged.
    pub(crate) time: Interval,
    pub(crate) failed: bool,
}

impl Append {
    pub(crate) fn is_acknowledged(&self) -> bool {
        !self.failed && self.time.end != NEVER
    }
}

/// One read that returned the whole list.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ListRead<'h> {
    pub(crate) time: Interval,
    pub(crate) values: &'h [Value],
}

impl<'h> List<'h> {
    fn new(key: Key) -> Self {
        List { key, appends: FxHashMap::default(), reads: Vec::new(), undecided: None }
    }

    /// Returns the longest read, or the first one if there is a tie.
    pub(crate) fn longest(&self) -> Option<&ListRead<'h>> {
        self.reads.iter().rev().max_by_key(|read| read.values.len())
    }

    /// Records an append. A request that is retried with its idempotency key lasts from its first
    /// invocation to its first acknowledgement.
    fn add(&mut self, operation: &Operation, value: Value) {
        let failed = matches!(operation.outcome, Outcome::Fail(_));
        let mut append = Append { time: Interval::for_operation(operation), failed };
        if failed {
            append.time.end = NEVER;
        }

        let Some(before) = self.appends.get_mut(&value) else {
            self.appends.insert(value, append);
            return;
        };

        // A failed append had no effect, so it does not make the element ambiguous.
        if !before.failed && !failed && !matches!(operation.op, Op::Once { .. }) {
            self.undecided = Some(Undecidable::AppendedTwice { key: self.key.clone(), value });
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

/// Returns a history's lists in order of first use, ignoring local reads. Fails if any list cannot
/// be judged.
pub(crate) fn lists(history: &History) -> Result<Vec<List<'_>>, Undecidable> {
    let lists = all_lists(history.operations.iter(), |_| true)?;
    match lists.iter().find_map(|list| list.undecided.clone()) {
        Some(why) => Err(why),
        None => Ok(lists),
    }
}

/// Collects each selected key's appends and non-local reads. Fails if a selected key may have been
/// deleted, because the checks assume that a list only grows.
fn all_lists<'h>(
    operations: impl Iterator<Item = &'h Operation>,
    is_selected: impl Fn(&Key) -> bool,
) -> Result<Vec<List<'h>>, Undecidable> {
    let mut index: FxHashMap<&str, usize> = FxHashMap::default();
    let mut lists: Vec<List<'_>> = Vec::new();
    let mut deleted: FxHashSet<&str> = FxHashSet::default();

    for operation in operations.filter(|operation| !operation.op.is_local()) {
        deleted.extend(deletes(operation).into_iter().map(Key::as_str));

        for (key, access) in accesses(operation).into_iter().filter(|(key, _)| is_selected(key)) {
            let position = *index.entry(key.as_str()).or_insert_with(|| {
                lists.push(List::new(key.clone()));
                lists.len() - 1
            });
            match access {
                Access::Append(value) => lists[position].add(operation, value),
                Access::Read(values) => lists[position]
                    .reads
                    .push(ListRead { time: Interval::for_operation(operation), values }),
            }
        }
    }

    match deleted.into_iter().find(|key| index.contains_key(key)) {
        Some(key) => Err(Undecidable::DeletedList(Key::new(key))),
        None => Ok(lists),
    }
}

/// Returns the keys that an operation may have deleted.
fn deletes(operation: &Operation) -> Vec<&Key> {
    if matches!(operation.outcome, Outcome::Fail(_)) {
        return Vec::new();
    }

    match without_idempotency_key(&operation.op) {
        Op::Delete { key } => vec![key],
        Op::Transaction(transaction) => {
            let steps = transaction.then.iter().chain(&transaction.otherwise);
            steps.filter(|step| matches!(step, Step::Delete(_))).map(Step::key).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns whether this is a transaction with an unknown outcome that appends when its condition is
/// false.
fn may_have_appended_otherwise(operation: &Operation) -> bool {
    let Op::Transaction(transaction) = without_idempotency_key(&operation.op) else { return false };
    matches!(operation.outcome, Outcome::Info(_))
        && transaction.otherwise.iter().any(|step| matches!(step, Step::Append(..)))
}

fn without_idempotency_key(mut op: &Op) -> &Op {
    while let Op::Once { op: inner, .. } = op {
        op = inner;
    }
    op
}

/// An access to a list.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Access<'h> {
    Append(Value),
    Read(&'h [Value]),
}

/// Returns an operation's list accesses, in order. If a transaction got no reply, we don't know
/// what it read, so we return only the appends, from both branches.
pub(crate) fn accesses(operation: &Operation) -> Vec<(&Key, Access<'_>)> {
    match (without_idempotency_key(&operation.op), operation.reply()) {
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
            // An element that appears in both branches is still only appended once.
            let then = &transaction.then;
            let only_otherwise = transaction.otherwise.iter().filter(|step| !then.contains(step));
            then.iter().chain(only_otherwise).filter_map(appended).collect()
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

/// A violation, and its list's index.
#[derive(Clone, Copy, Debug)]
struct KeyedViolation {
    list: usize,
    violation: ListViolation,
}

/// An element, and the operation that appended it.
#[derive(Clone, Copy, Debug)]
struct Element {
    value: Value,
    by: OperationId,
}

#[derive(Clone, Copy, Debug)]
enum ListViolation {
    /// A read saw an element twice.
    Duplicate { read: OperationId, value: Value, by: Option<OperationId> },
    /// A read saw an element that was never appended, or whose append failed.
    Unwritten { read: OperationId, value: Value, failed: Option<OperationId> },
    /// Two reads differ at the same position.
    IncompatibleOrder { longest: OperationId, other: OperationId, values: [Value; 2] },
    /// A read saw an element whose append only began after the read ended.
    FutureRead { read: OperationId, by: OperationId, value: Value },
    /// A read is missing an element that was appended before it began, and that another read
    /// contains.
    MissedAppend { read: OperationId, by: OperationId, value: Value, seen: OperationId },
    /// A read is missing an element that an earlier read saw.
    MissedEarlierRead { read: OperationId, earlier: OperationId, value: Value },
    /// `first` precedes `second` in the list, although `second` was acknowledged before `first` was
    /// sent.
    OutOfOrder { first: Element, second: Element, read: OperationId },
    /// No read contains an acknowledged element, although a read began after the acknowledgement.
    Lost { by: OperationId, value: Value, read: OperationId },
}

impl ListViolation {
    /// Estimates how many operations it takes to prove the violation.
    fn operation_count(self) -> u64 {
        match self {
            ListViolation::Unwritten { failed: None, .. } => 1,
            ListViolation::Unwritten { failed: Some(_), .. }
            | ListViolation::Duplicate { .. }
            | ListViolation::FutureRead { .. }
            | ListViolation::Lost { .. } => 2,
            ListViolation::MissedAppend { .. }
            | ListViolation::MissedEarlierRead { .. }
            | ListViolation::OutOfOrder { .. } => 3,
            ListViolation::IncompatibleOrder { .. } => 4,
        }
    }

    /// Returns the operations that prove the violation.
    fn operations(self, list: &List<'_>) -> Vec<OperationId> {
        let appender = |value: Value| list.appends.get(&value).map(|append| append.time.by);
        match self {
            ListViolation::Duplicate { read, by, .. }
            | ListViolation::Unwritten { read, failed: by, .. } => {
                [read].into_iter().chain(by).collect()
            }
            ListViolation::IncompatibleOrder { longest, other, values } => [longest, other]
                .into_iter()
                .chain(values.into_iter().filter_map(appender))
                .collect(),
            ListViolation::FutureRead { read, by, .. } | ListViolation::Lost { read, by, .. } => {
                vec![read, by]
            }
            ListViolation::MissedAppend { read, by, seen, .. } => vec![read, by, seen],
            ListViolation::MissedEarlierRead { read, earlier, value } => {
                [read, earlier].into_iter().chain(appender(value)).collect()
            }
            ListViolation::OutOfOrder { first, second, read } => vec![first.by, second.by, read],
        }
    }
}

/// Checks one list.
struct ListChecker<'a, 'h> {
    history: &'a History,
    list: &'a List<'h>,
    index: usize,
    findings: &'a mut Findings<KeyedViolation>,
}

/// An operation's position in the order that the reads force.
#[derive(Clone, Copy)]
struct Position {
    /// The list's length after the operation.
    length: usize,
    is_read: bool,
}

impl ListChecker<'_, '_> {
    fn check(&mut self) {
        let list = self.list;
        let Some(longest) = list.longest() else { return };

        let mut is_one_order = true;
        for read in list.reads.iter().filter(|read| !longest.values.starts_with(read.values)) {
            is_one_order = false;
            self.report_fork(longest, read);
            self.check_elements(read);
        }
        is_one_order &= self.check_elements(longest);
        self.check_lost(longest);

        // If the reads disagree, there is no forced order to compare with real time.
        if is_one_order {
            let order = self.check_order(longest);
            self.check_unread_appends(longest, &order);
        }
    }

    /// Records a violation whose operations span `span` events.
    fn report(
        &mut self,
        kind: AnomalyKind,
        culprit: OperationId,
        span: u64,
        violation: ListViolation,
    ) {
        let proof = KeyedViolation { list: self.index, violation };
        let rank = Rank { operations: violation.operation_count(), span };
        self.findings.add(kind, culprit, rank, proof);
    }

    /// Reports the first position at which a read differs from the longest read.
    fn report_fork(&mut self, longest: &ListRead<'_>, read: &ListRead<'_>) {
        let mut pairs = longest.values.iter().zip(read.values);
        let Some((left, right)) = pairs.find(|(left, right)| left != right) else { return };

        // A phantom or an aborted read explains this more clearly than an incompatible order.
        let is_valid =
            |value: &Value| self.list.appends.get(value).is_some_and(|append| !append.failed);
        if !is_valid(left) || !is_valid(right) {
            return;
        }

        let later_read =
            if read.time.begin > longest.time.begin { read.time.by } else { longest.time.by };
        let span = read.time.begin.abs_diff(longest.time.begin);
        let violation = ListViolation::IncompatibleOrder {
            longest: longest.time.by,
            other: read.time.by,
            values: [*left, *right],
        };
        self.report(AnomalyKind::IncompatibleOrder, later_read, span, violation);
    }

    /// Reports a read's duplicate, failed and unwritten elements. Returns true if there are none.
    fn check_elements(&mut self, read: &ListRead<'_>) -> bool {
        let reader = read.time.by;
        let mut seen: FxHashSet<Value> = FxHashSet::default();
        let mut is_valid = true;

        // The 0 in each report is the proof's span in events, which is only used to sort the
        // anomalies.
        for value in read.values.iter().copied() {
            let is_repeated = !seen.insert(value);
            match self.list.appends.get(&value).copied() {
                // An element that was never appended is reported as a phantom, not as a duplicate.
                None if is_repeated => {}
                None => {
                    let violation = ListViolation::Unwritten { read: reader, value, failed: None };
                    self.report(AnomalyKind::Phantom, reader, 0, violation);
                }
                Some(append) if is_repeated => {
                    // Later reads repeat the duplicate, so blame the first read that shows it.
                    let first = self.first_read_with_duplicate(value).unwrap_or(reader);
                    let violation =
                        ListViolation::Duplicate { read: first, value, by: Some(append.time.by) };
                    self.report(AnomalyKind::Duplicate, first, 0, violation);
                }
                Some(append) if append.failed => {
                    let failed = Some(append.time.by);
                    let violation = ListViolation::Unwritten { read: reader, value, failed };
                    self.report(AnomalyKind::AbortedRead, reader, 0, violation);
                }
                // Only this element is valid; all other arms reach the line below.
                Some(_) => continue,
            }
            is_valid = false;
        }
        is_valid
    }

    fn first_read_with_duplicate(&self, value: Value) -> Option<OperationId> {
        let twice =
            |read: &&ListRead<'_>| read.values.iter().filter(|other| **other == value).count() > 1;
        self.list.reads.iter().find(twice).map(|read| read.time.by)
    }

    /// Reports acknowledged elements that no read contains, although the last read began after
    /// their appends. They are lost if that read shows the final state; otherwise the read is
    /// merely stale.
    fn check_lost(&mut self, longest: &ListRead<'_>) {
        let list = self.list;
        let Some(last_read) = list.reads.iter().map(|read| read.time).max_by_key(|time| time.begin)
        else {
            return;
        };

        let mut seen: FxHashSet<Value> = FxHashSet::default();
        for read in &list.reads {
            // To save time, skip reads that are prefixes of the longest read, since they add no
            // elements.
            let is_longest = read.time.by == longest.time.by;
            if is_longest || !longest.values.starts_with(read.values) {
                seen.extend(read.values);
            }
        }

        let history = self.history;
        let proves_loss = LazyCell::new(|| {
            history.shows_final_state(last_read.by)
                && !has_diverged(history, history.operation(last_read.by))
        });
        for (value, append) in &list.appends {
            let must_be_seen = append.is_acknowledged() && append.time.end < last_read.begin;
            if !must_be_seen || seen.contains(value) {
                continue;
            }

            let by = append.time.by;
            let span = last_read.begin - append.time.begin;
            let violation = ListViolation::Lost { by, value: *value, read: last_read.by };
            if *proves_loss {
                self.report(AnomalyKind::LostWrite, by, span, violation);
            } else {
                self.report(AnomalyKind::StaleRead, last_read.by, span, violation);
            }
        }
    }

    /// Compares the order that the reads force with real time, and returns that order.
    fn check_order(&mut self, longest: &ListRead<'_>) -> ForcedOrder<Position> {
        let mut reads_by_length: Vec<Vec<Interval>> = vec![Vec::new(); longest.values.len() + 1];
        for read in &self.list.reads {
            reads_by_length[read.values.len()].push(read.time);
        }

        // For each length, the append that reached it comes first, and then the reads that saw it.
        let mut order = ForcedOrder::new();
        for (length, reads) in reads_by_length.iter().enumerate() {
            if length > 0 {
                let time = self.list.appends[&longest.values[length - 1]].time;
                let append = [(time, Position { length, is_read: false })];
                order.push_group(append, |ended, began| {
                    self.report_inversion(longest, ended, began)
                });
            }

            let reads = reads.iter().map(|time| (*time, Position { length, is_read: true }));
            order.push_group(reads, |ended, began| self.report_inversion(longest, ended, began));
        }
        order
    }

    /// Reports acknowledged appends that no read saw, and that ended before an append in `order`
    /// began. Unread appends must come after all the others.
    fn check_unread_appends(&mut self, longest: &ListRead<'_>, order: &ForcedOrder<Position>) {
        let list = self.list;
        let seen: FxHashSet<Value> = longest.values.iter().copied().collect();

        for (value, unread) in &list.appends {
            if unread.is_acknowledged()
                && !seen.contains(value)
                && let Some((began, Position { length, is_read: false })) =
                    order.began_after(unread.time.end)
            {
                let violation = ListViolation::OutOfOrder {
                    first: Element { value: longest.values[length - 1], by: began.by },
                    second: Element { value: *value, by: unread.time.by },
                    read: longest.time.by,
                };
                let span = began.begin - unread.time.begin;
                self.report(AnomalyKind::OutOfOrder, began.by, span, violation);
            }
        }
    }

    /// Reports two operations that ran in an impossible order: `first` completed before `second`
    /// was invoked, but the list shows that `second` took effect earlier. Each is a read or an
    /// append, and its position holds the list's length after it. The read `longest` gives the
    /// element order.
    fn report_inversion(
        &mut self,
        longest: &ListRead<'_>,
        (first, first_position): (Interval, Position),
        (second, second_position): (Interval, Position),
    ) {
        // The element whose append gave the list this length.
        let element = |length: usize| longest.values[length - 1];
        let span = second.begin - first.end;

        match (first_position.is_read, second_position.is_read) {
            // An append, and then a read without its element.
            (false, true) => {
                let violation = ListViolation::MissedAppend {
                    read: second.by,
                    by: first.by,
                    value: element(first_position.length),
                    seen: longest.time.by,
                };
                self.report(AnomalyKind::StaleRead, second.by, span, violation);
            }
            // A read, and then a shorter read.
            (true, true) => {
                let value = element(second_position.length + 1);
                let violation =
                    ListViolation::MissedEarlierRead { read: second.by, earlier: first.by, value };
                self.report(AnomalyKind::StaleRead, second.by, span, violation);
            }
            // A read, and then an append of one of its elements.
            (true, false) => {
                let value = element(second_position.length);
                let violation = ListViolation::FutureRead { read: first.by, by: second.by, value };
                self.report(AnomalyKind::FutureRead, first.by, span, violation);
            }
            // An append, and then another append whose element comes earlier in the list.
            (false, false) => {
                let ahead = Element { value: element(second_position.length), by: second.by };
                let behind = Element { value: element(first_position.length), by: first.by };
                let read = longest.time.by;
                let violation = ListViolation::OutOfOrder { first: ahead, second: behind, read };
                self.report(AnomalyKind::OutOfOrder, second.by, span, violation);
            }
        }
    }
}

fn explain(history: &History, list: &List<'_>, candidate: &Candidate<KeyedViolation>) -> Anomaly {
    let violation = candidate.proof.violation;
    candidate.anomaly(&list.key, violation.operations(list), vec![sentence(history, violation)])
}

/// Returns the sentence that explains a violation.
fn sentence(history: &History, violation: ListViolation) -> String {
    let describe = |id: OperationId| explanation::operation(history.operation(id));
    let saw = |id: OperationId| explanation::saw(history.operation(id));
    let later = |id: OperationId| explanation::later(history.operation(id));

    match violation {
        ListViolation::Duplicate { read, value, by } => {
            let append = by.map(|by| format!("{}; ", describe(by))).unwrap_or_default();
            // `Some` if the append `by` was sent several times under one idempotency key.
            let retries = by.and_then(|by| describe_retries(history, by));
            let once = retries.unwrap_or_else(|| "it was appended once".to_string());
            format!("{append}{}, which includes {value} twice, although {once}.", saw(read))
        }
        ListViolation::Unwritten { read, value, failed: None } => {
            format!("{}, which includes {value}, but no client ever appended it.", saw(read))
        }
        ListViolation::Unwritten { read, value, failed: Some(failed) } => {
            format!("{}; {}, which includes {value}.", describe(failed), saw(read))
        }
        ListViolation::IncompatibleOrder { longest, other, values: [left, right] } => format!(
            "{}; {}: they share a prefix, but then one continues with {left} and the other with \
             {right}. A list never loses or moves an element.",
            saw(longest),
            saw(other)
        ),
        ListViolation::FutureRead { read, by, value } => {
            format!("{}, which includes {value}; only then {}.", saw(read), later(by))
        }
        ListViolation::MissedAppend { read, by, value, seen } => format!(
            "{}; {}, without {value}, which the read of {} contains.",
            describe(by),
            saw(read),
            history.operation(seen).client
        ),
        ListViolation::MissedEarlierRead { read, earlier, value } => format!(
            "{}; then {}, without {value}, which the earlier read contained.",
            saw(earlier),
            saw(read)
        ),
        // `first` and `second` refer to the list order. They were appended in the opposite order.
        ListViolation::OutOfOrder { first, second, read } => format!(
            "{}; only then {}; but {}, with {} before {}.",
            describe(second.by),
            later(first.by),
            saw(read),
            first.value,
            second.value
        ),
        ListViolation::Lost { by, value, read } => {
            format!("{}; {}, without {value}, and no read contains it.", describe(by), saw(read))
        }
    }
}

/// Describes how a request with an idempotency key was retried, if it was.
fn describe_retries(history: &History, by: OperationId) -> Option<String> {
    let Op::Once { request, .. } = &history.operation(by).op else { return None };
    let is_same =
        |other: &&Operation| matches!(&other.op, Op::Once { request: of, .. } if of == request);
    match history.operations.iter().filter(is_same).count() {
        0 | 1 => None,
        times => Some(format!(
            "{request} was sent {times} times, but is the same request and must be applied once"
        )),
    }
}
