//! The COUNTEREXAMPLE section: a diagram showing the operations that prove an anomaly.
//!
//! Each operation gets a row, below rows for the faults and leaders at that time. For example, here
//! x=901 was acknowledged, but the final read returns the older value 899:
//!
//! ```text
//!                             |--|--|--|---//--|--|
//!   c104 -> n2  write x=899   [==]         //        ok
//! > c102 -> n1  write x=901         [==]   //        ok  <- lost write
//!   c100 -> n1  final read x               //  [==]  899
//! ```
//!
//! [`crate::text::layout::axis`] lays out the time axis.

use std::collections::BTreeSet;

use splitbrain_history::operation::{ClientId, Consistency, Op, Outcome, Reply, StepReply, Value};
use splitbrain_history::verdict::{Anomaly, Judgement};
use splitbrain_history::{History, Micros, Operation, OperationId, Origin};
use splitbrain_judge::checks::shards;
use splitbrain_judge::measure::cluster::ClusterHistory;
use splitbrain_record::{EventRecord, FaultRecord, GroupId, Opinion, Recheck, page, units};

use super::faults;
use crate::text::layout::axis::{self, Axis};
use crate::text::layout::table::{self, paragraph, shortened, wrapped};
use crate::text::layout::words;

/// Columns reserved for an operation's result.
const ANSWER: usize = 20;
/// The maximum number of operations to draw. A proof has at most six, or one per replica.
const ROWS_MAX: usize = 8;
/// Minimum columns for the client and node.
const CALLER_MIN: usize = 6;
/// Maximum columns for the client and node.
const CALLER_MAX: usize = 14;
/// Maximum columns for the request.
const REQUEST_MAX: usize = 26;
/// How many elements to show from a list that a transaction read.
const ELEMENTS_MAX: usize = 4;
/// How many additional anomalies to list, one line each.
const OTHERS_MAX: usize = 3;

/// Data from the run in which a counterexample occurred.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunData<'a> {
    pub(crate) history: &'a History,
    /// Empty for a history that was recorded elsewhere.
    pub(crate) events: &'a [EventRecord],
    pub(crate) faults: &'a [FaultRecord],
    pub(crate) recheck: Option<&'a Recheck>,
}

/// Draws the first anomaly, and lists a few others. `total` is how many were found, which may be
/// more than `anomalies` contains.
pub(crate) fn section(anomalies: &[&Anomaly], total: u64, run: RunData<'_>) -> Vec<String> {
    let Some(first) = anomalies.first() else { return Vec::new() };
    let proof = proof(first, run.history);

    let title =
        format!("{} on \"{}\": {}", words::anomaly(first.kind), first.key, first.kind.meaning());
    let mut lines = paragraph("COUNTEREXAMPLE  ", &title);
    lines.extend(wrapped("  ", &proof_size(first, &proof, run.history)));

    let drawn = select_rows(first, &proof);
    lines.extend(draw(first, &drawn, run));
    if drawn.len() < proof.len() {
        lines.push(format!("  and {} more, not drawn", proof.len() - drawn.len()));
    }

    lines.push(String::new());
    for sentence in &first.explanation {
        lines.extend(wrapped("  ", sentence));
    }
    lines.extend(circumstances(first, run));
    if let Some(recheck) = run.recheck {
        lines.extend(wrapped("  ", &second_opinion(recheck)));
    }

    lines.extend(others(anomalies, total, run.history));
    lines
}

/// Says how many operations the proof needs: `proven by 3 of 572 operations`.
fn proof_size(anomaly: &Anomaly, proof: &[&Operation], history: &History) -> String {
    let needed = proof.iter().filter(|op| op.client != ClientId::INITIAL).count();
    let mut text =
        format!("proven by {} of {}", units::count(needed as u64), in_all(history, needed));

    if !anomaly.swaps.is_empty() {
        let swaps = units::counted(anomaly.swaps.len() as u64, "swap");
        text.push_str(&format!(
            ", with {swaps} (compare-and-sets) that lead from one value to the next"
        ));
    }
    text
}

fn second_opinion(recheck: &Recheck) -> String {
    let opinion = match recheck.opinion {
        Opinion::Confirmed => "checked again by brute force: confirmed,",
        Opinion::Contradicted => "checked again by brute force: CONTRADICTED,",
        Opinion::NotGiven => "not checked again by brute force:",
    };
    format!("{opinion} {}", recheck.how)
}

/// Formats a history's size, such as `572 operations and 4 final reads`. Doesn't list the final
/// reads separately if the proof needs all operations.
fn in_all(history: &History, needed: usize) -> String {
    if needed == history.client_operations() {
        return units::counted(needed as u64, "operation");
    }
    let finals = history.operations.iter().filter(|operation| operation.is_final()).count();
    let others = units::counted((history.client_operations() - finals) as u64, "operation");
    match finals {
        0 => others,
        _ => format!("{others} and {}", units::counted(finals as u64, "final read")),
    }
}

/// Returns an anomaly's operations in invocation order.
pub(crate) fn proof<'a>(anomaly: &Anomaly, history: &'a History) -> Vec<&'a Operation> {
    let mut ids: Vec<OperationId> = anomaly.operations.clone();
    ids.push(anomaly.culprit);
    ids.sort_unstable();
    ids.dedup();
    ids.iter().filter_map(|id| history.operations.get(id.0 as usize)).collect()
}

/// Selects up to [`ROWS_MAX`] operations to draw, always including the culprit.
pub(crate) fn select_rows<'a>(
    anomaly: &Anomaly,
    operations: &[&'a Operation],
) -> Vec<&'a Operation> {
    let mut drawn: Vec<&Operation> = operations.iter().take(ROWS_MAX).copied().collect();
    let has_culprit = drawn.iter().any(|operation| operation.id == anomaly.culprit);
    if !has_culprit
        && let Some(culprit) = operations.iter().find(|operation| operation.id == anomaly.culprit)
    {
        drawn.pop();
        drawn.push(culprit);
    }
    drawn
}

/// Draws an anomaly's diagram: a time axis, the faults and leaders along it, and a row for each
/// operation, with a bar from its invocation to its completion. We mark the *culprit*, the
/// operation that the checker blames.
fn draw(anomaly: &Anomaly, operations: &[&Operation], run: RunData<'_>) -> Vec<String> {
    let labels = LabelColumns::measure(operations);
    let cluster = ClusterHistory::reconstruct(run.history.header.nodes, run.events, run.faults);

    let mut axis = Axis::new(operations);
    let faults = axis.segments(|from, to| fault_label(run.faults, from, to));
    let leaders = axis.segments(|at, _| leader_label(anomaly, run.history, &cluster, at));
    // Space the ticks widely, with room for the labels, unless that makes the diagram wider than
    // the page.
    axis.place_ticks(axis::WIDE, &[&faults, &leaders]);
    if labels.width() + axis.width() + ANSWER > page::width() {
        axis.place_ticks(axis::NARROW, &[]);
    }

    let mut lines =
        vec![labels.row("", "seconds", &axis.times()), labels.row("", "", &axis.scale())];
    for (name, segments) in [("fault", &faults), ("leader", &leaders)] {
        // Omit a row whose labels do not fit. The sentences below the diagram have the same facts.
        if let Some(drawn) = axis.draw_segments(segments) {
            lines.push(labels.row("", name, &drawn));
        }
    }

    let written = culprit_value(anomaly, run.history);
    for operation in operations {
        let bar_and_answer = format!("{}  {}", axis.bar(operation), answered(operation, written));
        let mut line = labels.row(&caller(operation), &asked(operation), &bar_and_answer);
        if operation.id == anomaly.culprit {
            // Mark the culprit in the left margin, and name its anomaly at the right.
            line.replace_range(0..1, ">");
            let note = format!("  <- {}", words::anomaly(anomaly.kind));
            // On a narrow page, the response matters more than the name, which is in the title.
            if line.chars().count() + note.len() <= page::width() {
                line.push_str(&note);
            }
        }
        lines.push(shortened(&line, page::width()));
    }
    lines
}

/// The widths of the diagram's two label columns, on the left.
struct LabelColumns {
    caller_width: usize,
    request_width: usize,
}

impl LabelColumns {
    fn measure(operations: &[&Operation]) -> LabelColumns {
        let callers: Vec<String> = operations.iter().copied().map(caller).collect();
        let requests: Vec<String> = operations.iter().copied().map(asked).collect();
        LabelColumns {
            caller_width: table::width(&callers).clamp(CALLER_MIN, CALLER_MAX),
            request_width: table::width(&requests).min(REQUEST_MAX),
        }
    }

    /// Returns the label columns' total width, including the spaces around them.
    fn width(&self) -> usize {
        self.row("", "", "").chars().count()
    }

    /// Renders a diagram row, with `drawing` after the labels.
    fn row(&self, caller: &str, request: &str, drawing: &str) -> String {
        let LabelColumns { caller_width, request_width } = *self;
        let caller = shortened(caller, CALLER_MAX);
        let request = shortened(request, REQUEST_MAX);
        format!("  {caller:caller_width$}  {request:request_width$}  {drawing}")
    }
}

/// Names the faults that were active between two ticks, including faults that start and end in
/// between.
fn fault_label(records: &[FaultRecord], from: Micros, to: Micros) -> String {
    let in_force = faults::in_force(records, from, to);
    let names: Vec<String> =
        in_force.iter().map(|fault| format!("{} {}", fault.id.0, fault.kind)).collect();
    names.join(", ")
}

/// Names the leaders at time `at`: `n1 n3`, or `g2:n1` in a sharded store. Empty if there was no
/// leader.
fn leader_label(
    anomaly: &Anomaly,
    history: &History,
    cluster: &ClusterHistory,
    at: Micros,
) -> String {
    let group = group_of(anomaly, history, cluster, at);
    let leaders = cluster.in_group(group).leaders(at);
    if leaders.is_empty() {
        return String::new();
    }

    let names = words::nodes(&leaders).replace(" and ", " ");
    match group {
        Some(group) => format!("{group}:{names}"),
        None => names,
    }
}

/// Returns the group that owned the anomaly's key at time `at`, or else the group that owned the
/// culprit's key.
fn group_of(
    anomaly: &Anomaly,
    history: &History,
    cluster: &ClusterHistory,
    at: Micros,
) -> Option<GroupId> {
    let culprit = history.operations.get(anomaly.culprit.0 as usize)?;
    cluster.groups.owner(&anomaly.key, at).or_else(|| cluster.groups.owner(culprit.op.key(), at))
}

fn caller(operation: &Operation) -> String {
    match responder(operation) {
        Some(responder) => format!("{} -> {responder}", operation.client),
        None => operation.client.to_string(),
    }
}

/// Names the node that responded, or the backup that a read went to.
pub(crate) fn responder(operation: &Operation) -> Option<String> {
    if operation.origin == Origin::Backup {
        return Some("backup".to_string());
    }
    operation.node.map(|node| node.to_string())
}

/// Formats an operation's request.
pub(crate) fn asked(operation: &Operation) -> String {
    let weak = match &operation.op {
        Op::Read { consistency: Consistency::Session, .. } => "session ".to_string(),
        Op::Read { consistency: Consistency::Bounded(ms), .. } => format!("at most {ms} ms old "),
        op if op.is_local() => "local ".to_string(),
        _ => String::new(),
    };
    let is_final = if operation.is_final() { "final " } else { "" };
    format!("{is_final}{weak}{}", operation.op)
}

/// Returns the value that the culprit wrote, so that we can show whether a list contains it.
pub(crate) fn culprit_value(anomaly: &Anomaly, history: &History) -> Option<Value> {
    let mut op = &history.operations.get(anomaly.culprit.0 as usize)?.op;
    while let Op::Once { op: inner, .. } = op {
        op = inner;
    }

    match op {
        Op::Write { value, .. }
        | Op::CompareAndSet { value, .. }
        | Op::Append { value, .. }
        | Op::WriteSiblings { value, .. }
        | Op::Enqueue { value, .. }
        | Op::Send { value, .. }
        | Op::WriteGuarded { value, .. } => Some(*value),
        Op::Read { .. }
        | Op::Delete { .. }
        | Op::List { .. }
        | Op::ReadList { .. }
        | Op::Increment { .. }
        | Op::Add { .. }
        | Op::ReadSiblings { .. }
        | Op::Dequeue { .. }
        | Op::ReadQueue { .. }
        | Op::Acquire { .. }
        | Op::Renew { .. }
        | Op::Release { .. }
        | Op::ReadGuarded { .. }
        | Op::Watch { .. }
        | Op::Poll { .. }
        | Op::Transaction(_)
        | Op::Once { .. } => None,
    }
}

/// Formats an operation's outcome. For a list, we show whether it contains `element`.
pub(crate) fn answered(operation: &Operation, element: Option<Value>) -> String {
    match &operation.outcome {
        Outcome::Ok(Reply::Read(held)) => value_or_absent(*held),
        Outcome::Ok(Reply::Written | Reply::Deleted | Reply::Appended | Reply::Enqueued) => {
            "ok".to_string()
        }
        Outcome::Ok(Reply::Dequeued(taken)) => taken.map_or("empty".to_string(), |v| v.to_string()),
        Outcome::Ok(Reply::Granted { token }) => format!("granted, token {token}"),
        Outcome::Ok(Reply::Denied { holder, token }) => format!("held by {holder}, token {token}"),
        Outcome::Ok(Reply::WasHeld(true)) => "ok".to_string(),
        Outcome::Ok(Reply::WasHeld(false)) => "no longer held".to_string(),
        Outcome::Ok(Reply::StaleToken) => "refused, stale token".to_string(),
        Outcome::Ok(Reply::Missed { next }) => format!("missed, next at {next}"),
        Outcome::Ok(Reply::Sent { offset }) => format!("offset {offset}"),
        Outcome::Ok(Reply::Polled(messages)) => {
            positions("offset", messages.iter().map(|message| message.offset))
        }
        Outcome::Ok(Reply::Watched(watched)) => match watched.compacted {
            Some(oldest) if watched.events.is_empty() => format!("compacted before {oldest}"),
            _ => positions("revision", watched.events.iter().map(|event| event.revision)),
        },
        Outcome::Ok(Reply::Incremented(sum)) => sum.to_string(),
        Outcome::Ok(Reply::Siblings(siblings)) => shortened(&siblings.to_string(), ANSWER),
        Outcome::Ok(Reply::Transacted { succeeded, results }) => transacted(*succeeded, results),
        Outcome::Ok(Reply::Compared { swapped: true, .. }) => "ok, swapped".to_string(),
        Outcome::Ok(Reply::Compared { swapped: false, observed }) => {
            format!("no match: {}", value_or_absent(*observed))
        }
        Outcome::Ok(Reply::Listed(values)) => {
            let elements = units::counted(values.len() as u64, "element");
            match element {
                Some(element) if values.contains(&element) => format!("{elements}, with {element}"),
                Some(element) => format!("{elements}, no {element}"),
                None => elements,
            }
        }
        Outcome::Fail(reason) => format!("failed: {reason}"),
        Outcome::Info(reason) => match reason.as_invalid_answer() {
            Some((_, text)) => shortened(text, ANSWER),
            None => format!("unknown: {reason}"),
        },
    }
}

fn value_or_absent(value: Option<Value>) -> String {
    value.map_or("absent".to_string(), |value| value.to_string())
}

/// Formats the first and last position that a watch or a poll returned: `offsets 3..17`.
fn positions(noun: &str, mut all: impl DoubleEndedIterator<Item = u64>) -> String {
    match (all.next(), all.next_back()) {
        (Some(first), Some(last)) => format!("{noun}s {first}..{last}"),
        (Some(only), None) => format!("{noun} {only}"),
        (None, _) => "nothing".to_string(),
    }
}

/// Formats the results from a transaction's steps.
fn transacted(succeeded: bool, results: &[StepReply]) -> String {
    let seen = results.iter().filter_map(step_result).collect::<Vec<_>>().join(", ");
    match (succeeded, seen.as_str()) {
        (true, "") => "ok".to_string(),
        (true, _) => seen,
        (false, "") => "no match".to_string(),
        (false, _) => format!("no match: {seen}"),
    }
}

/// Formats what a transaction step returned, if anything.
fn step_result(result: &StepReply) -> Option<String> {
    match result {
        StepReply::Done => None,
        StepReply::Read(held) => Some(value_or_absent(*held)),
        StepReply::Incremented(sum) => Some(sum.to_string()),
        StepReply::Listed(values) => {
            // Show the last elements. Appends go at the end, so that is where two lists differ.
            let (earlier, last) = values.split_at(values.len().saturating_sub(ELEMENTS_MAX));
            let last = last.iter().map(Value::to_string).collect::<Vec<_>>().join(" ");
            Some(if earlier.is_empty() { format!("[{last}]") } else { format!("[.. {last}]") })
        }
    }
}

/// Describes the faults and leaders when the culprit was invoked. The culprit is the operation that
/// the checker blames for the anomaly. Empty for a history that was recorded elsewhere, since it
/// has no events or faults.
fn circumstances(anomaly: &Anomaly, run: RunData<'_>) -> Vec<String> {
    let Some(culprit) = run.history.operations.get(anomaly.culprit.0 as usize) else {
        return Vec::new();
    };
    if run.events.is_empty() && run.faults.is_empty() {
        return Vec::new();
    }

    let at = culprit.invoked.at;
    let cluster = ClusterHistory::reconstruct(run.history.header.nodes, run.events, run.faults);
    let group = group_of(anomaly, run.history, &cluster, at);
    let roles = cluster.in_group(group);

    let when = format!("At {}, when {} began", units::moment(at), culprit.op);
    let in_force = faults::at(run.faults, at);
    let owners = key_owners(&proof(anomaly, run.history), &cluster, at);

    // No node ever claimed to be the leader: either the store has no leader, or it doesn't report
    // one.
    if roles.terms().is_empty() {
        return wrapped("  ", &format!("{when}: {in_force}.{owners}"));
    }

    let mut text = format!("{when}: {}; {in_force}.{owners}", who_led(roles, group, at));
    for sentence in next_leader_change(roles, run.history, at) {
        text.push_str(&format!(" {sentence}."));
    }
    wrapped("  ", &text)
}

/// Says which groups owned the proof's keys, and which keys moved. Each sentence starts with a
/// space. Empty if no group owns any key.
fn key_owners(proof: &[&Operation], cluster: &ClusterHistory, at: Micros) -> String {
    let keys: BTreeSet<_> = proof.iter().flat_map(|operation| operation.op.keys()).collect();
    let mut owned = Vec::new();
    for key in keys {
        if let Some(group) = cluster.groups.owner(key, at) {
            owned.push(format!("{group} owned {key}"));
        }
    }
    owned.truncate(ROWS_MAX);

    let mut text = String::new();
    if !owned.is_empty() {
        text.push_str(&format!(" Group {}.", owned.join(", ")));
    }
    if let Some(moves) = shards::moves(proof, cluster) {
        text.push_str(&format!(" {moves}."));
    }
    text
}

/// Describes the leaders at time `at`: `n1 was leader`, `no node was seen as leader`.
fn who_led(roles: &ClusterHistory, group: Option<GroupId>, at: Micros) -> String {
    let leaders = roles.leaders(at);
    let verb = match leaders.len() {
        0 => "was seen as leader",
        1 => "was leader",
        2 => "both claimed to be leader",
        _ => "all claimed to be leader",
    };

    let place = group.unwrap_or_default().suffix();
    let last = match roles.last_leader(at) {
        Some((node, led)) => format!(" ({node} was leader until {})", units::moment(led.to)),
        None => String::new(),
    };
    format!("{} {verb}{place}{last}", words::nodes(&leaders))
}

/// Says when the next leader appeared, and when the leaders at time `at` stopped leading, in time
/// order. Empty if no leader followed.
fn next_leader_change(roles: &ClusterHistory, history: &History, at: Micros) -> Vec<String> {
    let Some((next, since)) = roles.next_leader(at) else { return Vec::new() };
    let seen =
        if roles.led_before(next, at) { "seen as leader again" } else { "first seen as leader" };
    let mut events = vec![(since, format!("{next} was {seen} at {}", units::moment(since)))];

    // Ignore the shutdown when the run ends.
    let last_invocation = history.operations.iter().map(|operation| operation.invoked.at).max();
    for leader in roles.leaders(at) {
        if let Some(stop) = roles.stopped_leading(leader, at)
            && last_invocation.is_some_and(|last| stop < last)
        {
            events
                .push((stop, format!("{leader} stopped being leader at {}", units::moment(stop))));
        }
    }

    events.sort();
    events.into_iter().map(|(_, sentence)| sentence).collect()
}

/// Counts the anomalies that weren't drawn, and lists a few. `total` is how many were found, which
/// may be more than `anomalies` contains.
fn others(anomalies: &[&Anomaly], total: u64, history: &History) -> Vec<String> {
    if total <= 1 {
        return Vec::new();
    }
    let verb = if total == 2 { "was" } else { "were" };
    let mut lines = vec![format!("  {} more {verb} found:", units::count(total - 1))];

    let mut named = order_others(anomalies);
    named.truncate(OTHERS_MAX.min(total as usize - 1));
    for OtherAnomaly { anomaly, is_first_of_kind } in &named {
        let Some(culprit) = history.operations.get(anomaly.culprit.0 as usize) else { continue };
        lines.push(format!(
            "    {}  {}  {}, {}",
            units::moment(culprit.invoked.at),
            caller(culprit),
            asked(culprit),
            words::anomaly(anomaly.kind)
        ));
        if *is_first_of_kind {
            lines.extend(wrapped("      ", &anomaly.explanation.join(" ")));
        }
    }

    let unnamed = total - 1 - named.len() as u64;
    if unnamed > 0 {
        lines.push(format!(
            "    ... and {} more (summary.json lists up to {} for each checker)",
            units::count(unnamed),
            Judgement::ANOMALIES_MAX
        ));
    }
    lines
}

/// An anomaly that is not drawn.
struct OtherAnomaly<'a> {
    anomaly: &'a Anomaly,
    /// Whether this is the first anomaly of its kind. We only explain the first.
    is_first_of_kind: bool,
}

/// Returns all anomalies but the first. The first example for each new kind comes before the rest.
fn order_others<'a>(anomalies: &[&'a Anomaly]) -> Vec<OtherAnomaly<'a>> {
    let mut seen = BTreeSet::new();
    let mut kinds = BTreeSet::new();
    let mut others = Vec::new();
    for (index, &anomaly) in anomalies.iter().enumerate() {
        // Two checkers may list the same anomaly.
        let is_distinct = seen.insert((anomaly.kind, anomaly.culprit));
        let is_first_of_kind = kinds.insert(anomaly.kind);
        if index > 0 && is_distinct {
            others.push(OtherAnomaly { anomaly, is_first_of_kind });
        }
    }

    others.sort_by_key(|other| !other.is_first_of_kind);
    others
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Role;

    use super::*;
    use crate::tests::samples::{Events, HistoryBuilder, fault, lost_write};
    use crate::text::WIDTH;

    fn drawn(
        builder: &HistoryBuilder,
        mut anomaly: Anomaly,
        events: &Events,
        faults: &[FaultRecord],
    ) -> String {
        let history = builder.history();
        anomaly.operations = (0..history.operations.len() as u32).map(OperationId).collect();
        let events = events.records();
        let around = RunData { history: &history, events: &events, faults, recheck: None };
        let lines = section(&[&anomaly], 1, around);
        assert!(lines.iter().all(|line| line.chars().count() <= WIDTH), "{lines:#?}");
        lines.into_iter().map(|line| line.trim_end().to_string()).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn overlapping_operations_keep_their_order_and_an_open_one_has_no_end() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 1_000_000, 1_005_000);
        builder.write_unknown(1, 2, "r0", 2, 1_002_000, 1_502_000, "timeout");
        builder.read(2, 3, "r0", Some(2), 1_004_000, 1_006_000);
        builder.read(2, 3, "r0", None, 5_000_000, 5_001_000);
        let text = drawn(&builder, lost_write(0, "r0"), &Events::default(), &[]);
        insta::assert_snapshot!(text, @r#"

        COUNTEREXAMPLE  lost write on "r0": a write that was acknowledged or read is gone, and nothing
                        overwrote it
          proven by 4 of 4 operations
                    seconds     1.000 1.004 1.006 5.000
                                |--|--|--|--|--//-|--|
        > c0 -> n1  write r0=1  [========]     //       ok  <- lost write
          c1 -> n2  write r0=2     [===========//====>  unknown: timeout
          c2 -> n3  read r0           [=====]  //       2
          c2 -> n3  read r0                    // [==]  absent
        "#);
    }

    #[test]
    fn two_simultaneous_leaders_are_shown_above_the_operations() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 2_500_000, 2_501_000);
        builder.read(2, 3, "r0", None, 2_600_000, 2_601_000);
        let mut events = Events::default();
        events.role(0, 1, Role::Leader).role(2_200_000, 3, Role::Leader);
        let faults = [fault(1, "partition", &[1], 2_000_000, 3_000_000)];
        let text = drawn(&builder, lost_write(0, "r0"), &events, &faults);
        insta::assert_snapshot!(text, @r#"

        COUNTEREXAMPLE  lost write on "r0": a write that was acknowledged or read is gone, and nothing
                        overwrote it
          proven by 2 of 2 operations
                    seconds     2.500 2.600
                                |--|--|--|
                    fault       1 partition
                    leader      n1 n3.....
        > c0 -> n1  write r0=1  [==]        ok  <- lost write
          c2 -> n3  read r0           [==]  absent

          At 2.500 s, when write r0=1 began: n1 and n3 both claimed to be leader; fault 1 (partition of the
          leader n1) had been active for 500 ms.
        "#);
    }

    #[test]
    fn a_long_proof_is_cut_but_keeps_the_culprit() {
        let mut builder = HistoryBuilder::new("register", 3);
        for step in 0..12 {
            let (client, from) = (1_000 + step as u32, 1_000_000 + step * 2_000_000);
            let value = 123_456_789_000 + step as i64;
            builder.mismatch(
                client,
                3,
                "a-register",
                value,
                value + 1,
                value,
                from,
                from + 900_000,
            );
        }
        let text = drawn(&builder, lost_write(11, "a-register"), &Events::default(), &[]);
        assert!(text.contains("and 4 more, not drawn"), "{text}");
        assert!(text.contains("\n> c1011 -> n3"), "{text}");
    }
}
