//! The section COUNTEREXAMPLE: a diagram of the operations that prove an anomaly, one row each,
//! below the faults and leaders of that time.
//!
//! The horizontal axis shows the order of events and is not to scale, because a proof depends on
//! the order and may mix milliseconds with minutes. `//` marks a gap longer than [`GAP`].

use std::collections::BTreeSet;

use splitbrain_workloads::history::{History, Micros, Operation, OperationId};
use splitbrain_workloads::operation::{
    ClientId, Consistency, Op, Outcome, Reply, StepReply, Value,
};
use splitbrain_workloads::verdict::{Anomaly, Judgement};

use super::table::{shortened, wrapped};
use super::{faults, page, words};
use crate::judge::shards;
use crate::measure::cluster::ClusterHistory;
use crate::record::{EventRecord, FaultRecord, GroupId, Opinion, Recheck};
use crate::units;

/// Adjacent events further apart than this get a gap mark.
const GAP: Micros = Micros(100_000);
/// The distance between adjacent events, in columns.
const WIDE: TickSpacing = TickSpacing { near: 3, gap: 6 };
/// Used if the diagram does not fit with [`WIDE`].
const NARROW: TickSpacing = TickSpacing { near: 2, gap: 3 };
/// Columns reserved for the result of an operation.
const ANSWER: usize = 20;
/// The maximum number of operations drawn. A proof has at most six, or one for each replica.
const ROWS_MAX: usize = 8;
/// Maximum columns for the client and node.
const CALLER_MAX: usize = 12;
/// Maximum columns for the request.
const REQUEST_MAX: usize = 22;
/// How many further anomalies are named by one line each.
const OTHERS_MAX: usize = 3;

/// The data of the run in which a counterexample occurred.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunData<'a> {
    pub(super) history: &'a History,
    /// Empty for a history that was recorded elsewhere.
    pub(super) events: &'a [EventRecord],
    pub(super) faults: &'a [FaultRecord],
    pub(super) recheck: Option<&'a Recheck>,
}

/// Draws the first of the anomalies and names some of the others.
pub(super) fn section(anomalies: &[&Anomaly], total: u64, around: RunData<'_>) -> Vec<String> {
    let Some(first) = anomalies.first() else { return Vec::new() };
    let operations = operations(first, around.history);
    let title =
        format!("{} on \"{}\": {}", words::anomaly(first.kind), first.key, first.kind.meaning());
    let mut lines = vec![String::new()];
    lines.extend(wrapped("COUNTEREXAMPLE  ", &title));
    let asked = operations.iter().filter(|op| op.client != ClientId::INITIAL).count();
    let mut smallest =
        format!("proven by {} of {}", units::count(asked as u64), in_all(around.history, asked));
    if !first.swaps.is_empty() {
        let swaps = units::counted(first.swaps.len() as u64, "swap");
        smallest.push_str(&format!(
            ", with {swaps} (compare-and-sets) that lead from one value to the next"
        ));
    }
    lines.extend(wrapped("  ", &smallest));
    let drawn: Vec<&Operation> = drawn(first, &operations);
    lines.extend(draw(first, &drawn, around));
    if drawn.len() < operations.len() {
        lines.push(format!("  and {} more, not drawn", operations.len() - drawn.len()));
    }
    lines.push(String::new());
    for sentence in &first.explanation {
        lines.extend(wrapped("  ", sentence));
    }
    lines.extend(circumstances(first, around));
    if let Some(recheck) = around.recheck {
        let opinion = match recheck.opinion {
            Opinion::Confirmed => "checked again by brute force: confirmed,",
            Opinion::Contradicted => "checked again by brute force: CONTRADICTED,",
            Opinion::NotGiven => "not checked again by brute force:",
        };
        lines.extend(wrapped("  ", &format!("{opinion} {}", recheck.how)));
    }
    lines.extend(others(anomalies, total, around.history));
    lines
}

/// Formats the size of a history, such as `572 operations and 4 final reads`. Final reads are not
/// named separately if the proof needs all operations.
fn in_all(history: &History, needed: usize) -> String {
    if needed == history.client_operations() {
        return units::counted(needed as u64, "operation");
    }
    let finals = history.operations.iter().filter(|operation| operation.is_final).count();
    let others = units::counted((history.client_operations() - finals) as u64, "operation");
    match finals {
        0 => others,
        _ => format!("{others} and {}", units::counted(finals as u64, "final read")),
    }
}

/// The columns between two ticks, without and with a gap mark.
#[derive(Clone, Copy)]
struct TickSpacing {
    near: usize,
    gap: usize,
}

/// Returns the operations of an anomaly in order of invocation.
fn operations<'a>(anomaly: &Anomaly, history: &'a History) -> Vec<&'a Operation> {
    let mut ids: Vec<OperationId> = anomaly.operations.clone();
    ids.push(anomaly.culprit);
    ids.sort_unstable();
    ids.dedup();
    ids.iter().filter_map(|id| history.operations.get(id.0 as usize)).collect()
}

/// Returns at most [`ROWS_MAX`] of the operations, always including the culprit.
fn drawn<'a>(anomaly: &Anomaly, operations: &[&'a Operation]) -> Vec<&'a Operation> {
    let mut drawn: Vec<&Operation> = operations.iter().take(ROWS_MAX).copied().collect();
    let culprit = operations.iter().find(|operation| operation.id == anomaly.culprit);
    if let Some(culprit) = culprit.filter(|culprit| drawn.iter().all(|one| one.id != culprit.id)) {
        drawn.pop();
        drawn.push(culprit);
    }
    drawn
}

/// An invocation or completion on the axis.
#[derive(Clone, Copy)]
struct Tick {
    seq: u64,
    at: Micros,
    column: usize,
    gap_before: bool,
}

fn draw(anomaly: &Anomaly, operations: &[&Operation], around: RunData<'_>) -> Vec<String> {
    let who: Vec<String> = operations.iter().map(|operation| caller(operation)).collect();
    let asked: Vec<String> = operations.iter().map(|operation| asked(operation)).collect();
    let widest = |texts: &[String], max: usize| {
        texts.iter().map(|text| text.chars().count()).max().unwrap_or(0).min(max)
    };
    let (who_width, asked_width) = (widest(&who, CALLER_MAX).max(6), widest(&asked, REQUEST_MAX));
    let label = |who: &str, asked: &str| {
        let (who, asked) = (shortened(who, CALLER_MAX), shortened(asked, REQUEST_MAX));
        format!("  {who:who_width$}  {asked:asked_width$}  ")
    };
    let cluster = ClusterHistory::of(around.history.header.nodes, around.events, around.faults);
    let leads = |at, _| {
        let group = group_of(anomaly, around.history, &cluster, at);
        let leaders = cluster.of_group(group).leaders(at);
        match (words::nodes(&leaders).replace(" and ", " "), group) {
            _ if leaders.is_empty() => String::new(),
            (leaders, Some(group)) => format!("{group}:{leaders}"),
            (leaders, None) => leaders,
        }
    };
    // Include faults that begin and end between two ticks.
    let in_force = |from, to| {
        let faults = faults::in_force(around.faults, from, to);
        let named = faults.iter().map(|fault| format!("{} {}", fault.id.0, fault.kind));
        named.collect::<Vec<_>>().join(", ")
    };
    let mut ticks = ticks(operations);
    let fault_runs = runs(&ticks, in_force);
    let leader_runs = runs(&ticks, leads);
    place(&mut ticks, WIDE, &[&fault_runs, &leader_runs]);
    if label("", "").chars().count() + width(&ticks) + ANSWER > page::width() {
        place(&mut ticks, NARROW, &[]);
    }

    let mut lines = vec![format!("{}{}", label("", "seconds"), times(&ticks))];
    lines.push(format!("{}{}", label("", ""), scale(&ticks)));
    // Omit a row whose labels do not fit. The sentences below the diagram have the same facts.
    if fault_runs.iter().any(|run| !run.text.is_empty()) && fit(&ticks, &fault_runs) {
        lines.push(format!("{}{}", label("", "fault"), context(&ticks, &fault_runs)));
    }
    if leader_runs.iter().any(|run| !run.text.is_empty()) && fit(&ticks, &leader_runs) {
        lines.push(format!("{}{}", label("", "leads"), context(&ticks, &leader_runs)));
    }
    let element = element(anomaly, around.history);
    for ((operation, who), asked) in operations.iter().zip(&who).zip(&asked) {
        let bar = bar(operation, &ticks);
        let mut line = format!("{}{bar}  {}", label(who, asked), answered(operation, element));
        if operation.id == anomaly.culprit {
            line.replace_range(0..1, ">");
            line.push_str(&format!("  <- {}", words::anomaly(anomaly.kind)));
        }
        lines.push(shortened(&line, page::width()));
    }
    lines
}

/// Returns the group that owned the key of an anomaly at a time, or else the key of its culprit.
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
    match operation.node {
        Some(node) => format!("{} -> {node}", operation.client),
        None => operation.client.to_string(),
    }
}

/// Formats the request of an operation.
pub(super) fn asked(operation: &Operation) -> String {
    let weak = match &operation.op {
        Op::Read { consistency: Consistency::Session, .. } => "session ".to_string(),
        Op::Read { consistency: Consistency::Bounded(ms), .. } => format!("at most {ms} ms old "),
        op if op.is_local() => "local ".to_string(),
        _ => String::new(),
    };
    let is_final = if operation.is_final { "final " } else { "" };
    format!("{is_final}{weak}{}", operation.op)
}

/// Returns the value that the culprit wrote, so that a list can be shown as with or without it.
fn element(anomaly: &Anomaly, history: &History) -> Option<Value> {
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

fn answered(operation: &Operation, element: Option<Value>) -> String {
    let value = |value: &Option<Value>| value.map_or("absent".to_string(), |v| v.to_string());
    match &operation.outcome {
        Outcome::Ok(Reply::Read(held)) => value(held),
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
            format!("no match: {}", value(observed))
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

/// Formats the first and last position that a watch or a poll returned: `offsets 3..17`.
fn positions(noun: &str, mut all: impl DoubleEndedIterator<Item = u64>) -> String {
    match (all.next(), all.next_back()) {
        (Some(first), Some(last)) => format!("{noun}s {first}..{last}"),
        (Some(only), None) => format!("{noun} {only}"),
        (None, _) => "nothing".to_string(),
    }
}

/// Formats the results of a transaction's steps.
fn transacted(succeeded: bool, results: &[StepReply]) -> String {
    let seen = |result: &StepReply| match result {
        StepReply::Done => None,
        StepReply::Read(held) => Some(held.map_or("absent".to_string(), |v| v.to_string())),
        StepReply::Incremented(sum) => Some(sum.to_string()),
        StepReply::Listed(values) => {
            let values = values.iter().map(Value::to_string).collect::<Vec<_>>();
            Some(format!("[{}]", values.join(" ")))
        }
    };
    let seen = results.iter().filter_map(seen).collect::<Vec<_>>().join(", ");
    match (succeeded, seen.as_str()) {
        (true, "") => "ok".to_string(),
        (true, _) => seen,
        (false, "") => "no match".to_string(),
        (false, _) => format!("no match: {seen}"),
    }
}

/// Returns a tick for each invocation and each definite completion, in the order of the history.
fn ticks(operations: &[&Operation]) -> Vec<Tick> {
    let began = operations.iter().map(|operation| operation.invoked);
    let ended = operations
        .iter()
        .filter(|operation| operation.ended().is_some())
        .filter_map(|operation| operation.completed);
    let mut stamps: Vec<_> = began.chain(ended).collect();
    stamps.sort_by_key(|stamp| stamp.seq);
    let mut ticks: Vec<Tick> = Vec::new();
    for stamp in stamps {
        let gap_before =
            ticks.last().is_some_and(|last| stamp.at.0.saturating_sub(last.at.0) > GAP.0);
        ticks.push(Tick { seq: stamp.seq, at: stamp.at, column: 0, gap_before });
    }
    ticks
}

/// Consecutive ticks that share one label, such as the name of the leader.
struct Segment {
    first: usize,
    text: String,
}

fn runs(ticks: &[Tick], what: impl Fn(Micros, Micros) -> String) -> Vec<Segment> {
    let mut runs: Vec<Segment> = Vec::new();
    for (index, tick) in ticks.iter().enumerate() {
        let next = ticks.get(index + 1).unwrap_or(tick);
        let text = what(tick.at, next.at);
        if runs.last().is_none_or(|run| run.text != text) {
            runs.push(Segment { first: index, text });
        }
    }
    runs
}

/// Assigns a column to every tick, leaving room for the labels of the segments.
fn place(ticks: &mut [Tick], steps: TickSpacing, contexts: &[&[Segment]]) {
    for index in 1..ticks.len() {
        let step = if ticks[index].gap_before { steps.gap } else { steps.near };
        let mut column = ticks[index - 1].column + step;
        for runs in contexts {
            // Leave room for the label of the segment that ends here.
            let ends_here = runs.iter().position(|run| run.first == index);
            if let Some(before) = ends_here.and_then(|next| next.checked_sub(1)) {
                let run = &runs[before];
                column = column.max(ticks[run.first].column + run.text.chars().count() + 2);
            }
        }
        ticks[index].column = column;
    }
}

/// Whether every segment has room for its label.
fn fit(ticks: &[Tick], runs: &[Segment]) -> bool {
    let room = |pair: &[Segment]| ticks[pair[1].first].column - ticks[pair[0].first].column;
    runs.windows(2).all(|pair| pair[0].text.chars().count() < room(pair))
}

fn width(ticks: &[Tick]) -> usize {
    ticks.last().map_or(0, |last| last.column + 1)
}

/// Renders the times above the ticks, skipping those that do not fit.
fn times(ticks: &[Tick]) -> String {
    let mut line = String::new();
    for tick in ticks {
        let used = line.chars().count();
        if used == 0 || used < tick.column {
            line.push_str(&" ".repeat(tick.column - used));
            line.push_str(&format!("{:.3}", tick.at.as_secs_f64()));
        }
    }
    line
}

fn scale(ticks: &[Tick]) -> String {
    let mut line = vec!['-'; width(ticks)];
    for tick in ticks {
        line[tick.column] = '|';
    }
    mark_gaps(&mut line, ticks);
    line.into_iter().collect()
}

fn context(ticks: &[Tick], runs: &[Segment]) -> String {
    let mut line = vec![' '; width(ticks)];
    for (index, run) in runs.iter().enumerate() {
        if run.text.is_empty() {
            continue;
        }
        let first = ticks[run.first].column;
        let next = runs.get(index + 1).map(|next| ticks[next.first].column);
        let end = next.unwrap_or(line.len());
        line[first..end].fill('.');
        // Only the last label may extend beyond the axis.
        let room = next.map_or(run.text.chars().count(), |next| next - first);
        for (offset, glyph) in run.text.chars().take(room).enumerate() {
            line.resize(line.len().max(first + offset + 1), ' ');
            line[first + offset] = glyph;
        }
    }
    line.into_iter().collect()
}

/// Renders the bar of an operation. It ends with an arrow if the outcome is unknown.
fn bar(operation: &Operation, ticks: &[Tick]) -> String {
    let column = |seq: u64| ticks.iter().find(|tick| tick.seq == seq).map(|tick| tick.column);
    let first = column(operation.invoked.seq).unwrap_or(0);
    let end = operation.ended().and_then(column);
    let mut line = vec![' '; width(ticks)];
    // A damaged file may have a completion before its invocation.
    let last = end.unwrap_or(line.len() - 1).max(first);
    line[first..=last].fill('=');
    line[first] = '[';
    line[last] = if end.is_some() { ']' } else { '>' };
    mark_gaps(&mut line, ticks);
    line.into_iter().collect()
}

fn mark_gaps(line: &mut [char], ticks: &[Tick]) {
    for pair in ticks.windows(2) {
        let (before, after) = (pair[0], pair[1]);
        if after.gap_before {
            let middle = (before.column + after.column) / 2;
            line[middle..middle + 2].fill('/');
        }
    }
}

/// Describes the faults and leaders at the invocation of the culprit.
fn circumstances(anomaly: &Anomaly, around: RunData<'_>) -> Vec<String> {
    let Some(culprit) = around.history.operations.get(anomaly.culprit.0 as usize) else {
        return Vec::new();
    };
    if around.events.is_empty() && around.faults.is_empty() {
        return Vec::new();
    }
    let at = culprit.invoked.at;
    let cluster = ClusterHistory::of(around.history.header.nodes, around.events, around.faults);
    let group = group_of(anomaly, around.history, &cluster, at);
    let proof = operations(anomaly, around.history);
    let mut owners = String::new();
    let keys: BTreeSet<_> = proof.iter().flat_map(|operation| operation.op.keys()).collect();
    let owned = keys.into_iter().filter_map(|key| Some((cluster.groups.owner(key, at)?, key)));
    let owned: Vec<String> =
        owned.take(ROWS_MAX).map(|(group, key)| format!("{group} owned {key}")).collect();
    if !owned.is_empty() {
        owners = format!(" Group {}.", owned.join(", "));
    }
    owners.extend(shards::moves(&proof, &cluster).map(|moves| format!(" {moves}.")));
    let (cluster, place) = (cluster.of_group(group), group.unwrap_or_default().suffix());
    let leaders = cluster.leaders(at);
    let verb = match leaders.len() {
        0 => "was seen leading",
        1 => "led",
        2 => "both believed that they led",
        _ => "all believed that they led",
    };
    let in_force = faults::at(around.faults, at);
    // A store without one leader, or one that does not report it.
    if cluster.terms().is_empty() {
        let text =
            format!("At {}, when {} began: {in_force}.{owners}", units::moment(at), culprit.op);
        return wrapped("  ", &text);
    }
    let last = cluster.last_leader(at).map_or(String::new(), |(node, led)| {
        format!(" ({node} led until {})", units::moment(led.to))
    });
    let mut text = format!(
        "At {}, when {} began: {} {verb}{place}{last}; {in_force}.{owners}",
        units::moment(at),
        culprit.op,
        words::nodes(&leaders)
    );
    if let Some((next, moment)) = cluster.next_leader(at) {
        let seen = match cluster.led_before(next, at) {
            true => "seen leading again",
            false => "first seen leading",
        };
        let mut later = vec![(moment, format!("{next} was {seen} at {}", units::moment(moment)))];
        // Ignore the shutdown at the end of the run.
        let end = around.history.operations.iter().map(|operation| operation.invoked.at).max();
        later.extend(leaders.iter().filter_map(|leader| {
            let moment = cluster.stopped_leading(*leader, at).filter(|stop| Some(*stop) < end)?;
            Some((moment, format!("{leader} stopped leading at {}", units::moment(moment))))
        }));
        later.sort();
        for (_, sentence) in later {
            text.push_str(&format!(" {sentence}."));
        }
    }
    wrapped("  ", &text)
}

fn others(anomalies: &[&Anomaly], total: u64, history: &History) -> Vec<String> {
    if total <= 1 {
        return Vec::new();
    }
    let verb = if total == 2 { "was" } else { "were" };
    let mut lines = vec![format!("  {} more {verb} found:", units::count(total - 1))];
    // Two checkers may list the same anomaly. List and explain the first of each other kind first.
    let mut seen = BTreeSet::new();
    let distinct = anomalies.iter().filter(|anomaly| seen.insert((anomaly.kind, anomaly.culprit)));
    let mut kinds = BTreeSet::new();
    let (new, known): (Vec<&Anomaly>, Vec<&Anomaly>) =
        distinct.copied().partition(|anomaly| kinds.insert(anomaly.kind));
    let new = new.into_iter().skip(1).map(|anomaly| (anomaly, true));
    let named = new.chain(known.into_iter().map(|anomaly| (anomaly, false)));
    let named: Vec<_> = named.take(OTHERS_MAX.min(total as usize - 1)).collect();
    for (anomaly, is_explained) in &named {
        let Some(culprit) = history.operations.get(anomaly.culprit.0 as usize) else { continue };
        lines.push(format!(
            "    {}  {}  {}, {}",
            units::moment(culprit.invoked.at),
            caller(culprit),
            asked(culprit),
            words::anomaly(anomaly.kind)
        ));
        if *is_explained {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Role;
    use crate::samples::{Events, HistoryBuilder, fault, lost_write};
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
                    leads       n1 n3.....
        > c0 -> n1  write r0=1  [==]        ok  <- lost write
          c2 -> n3  read r0           [==]  absent

          At 2.500 s, when write r0=1 began: n1 and n3 both believed that they led; fault 1 (partition of
          the leader n1) had been active for 500 ms.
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
