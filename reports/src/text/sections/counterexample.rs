//! The COUNTEREXAMPLE section: a table of the operations that prove an anomaly.
//!
//! For example, here x=901 was acknowledged, but the final read returns the older value 899:
//!
//! ```text
//! sent      returned  client  node  request       response          leader  faults
//! 2.930 s   2.933 s   c104    n2    write x=899   ok                n1      -
//! 2.996 s   2.999 s   c102    n1    write x=901   ok <- lost write  n1      -
//! 10.452 s  10.453 s  c100    n1    final read x  899               n2      -
//! ```

use splitbrain_history::operation::{ClientId, Consistency, Op, Outcome, Reply, StepReply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind};
use splitbrain_history::{History, Operation, OperationId, Origin};
use splitbrain_judge::measure::cluster::ClusterHistory;
use splitbrain_judge::wording;
use splitbrain_record::{EventRecord, Exchanges, FaultRecord, Opinion, Recheck, units};

use super::exchanges;
use crate::text::layout::document::Document;
use crate::text::layout::table::{Table, shortened};
use crate::text::layout::words;

/// The columns that [`row`] fills.
pub(crate) const HEADER: [&str; 6] = ["sent", "returned", "client", "node", "request", "response"];

/// The maximum number of characters to quote from a response.
const ANSWER: usize = 20;
/// The maximum number of operations to list. A proof has at most six, or one per replica.
const ROWS_MAX: usize = 8;
/// How many elements to show from a list that a transaction read.
const ELEMENTS_MAX: usize = 4;

/// Data from the run in which a counterexample occurred.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunData<'a> {
    pub(crate) history: &'a History,
    /// Empty for a history that was recorded elsewhere.
    pub(crate) events: &'a [EventRecord],
    pub(crate) faults: &'a [FaultRecord],
    pub(crate) exchanges: &'a Exchanges,
    pub(crate) recheck: Option<&'a Recheck>,
}

/// Adds an anomaly's proof. Without the run's data there is no table, only the explanation.
pub(crate) fn section(doc: &mut Document, anomaly: &Anomaly, run: Option<RunData<'_>>) {
    let Anomaly { kind, key, explanation, .. } = anomaly;
    let caption = format!("{} on \"{key}\": {}", words::anomaly(*kind), kind.meaning());
    doc.heading("COUNTEREXAMPLE", &caption);
    let Some(run) = run else { return doc.items("  ", explanation) };

    let proof = proof(anomaly, run.history);
    let shown = select_rows(anomaly, &proof);
    doc.item("  ", &proof_size(anomaly, &proof, run.history));
    doc.table(table(anomaly, &shown, run));
    if shown.len() < proof.len() {
        doc.item("  ", &format!("and {} more, not shown", proof.len() - shown.len()));
    }

    doc.gap();
    doc.items("  ", explanation);
    if let Some(culprit) = proof.iter().find(|operation| operation.id == anomaly.culprit)
        && !culprit.is_standing()
        && !run.faults.is_empty()
    {
        let when = wording::faults_at(culprit.invoked.at, run.faults);
        doc.item("  ", &format!("{} sent {} {when}.", culprit.client, culprit.op));
    }
    doc.items("  ", run.recheck.map(second_opinion));
    exchanges::section(doc, &shown, run.exchanges);
}

/// Lists the operations, each with the cluster's state if we recorded it.
fn table(anomaly: &Anomaly, operations: &[&Operation], run: RunData<'_>) -> Table {
    let cells = |operation| row(operation, anomaly, Some(anomaly.kind), run.history);
    let mut rows: Vec<_> = operations.iter().copied().map(cells).collect();
    if run.events.is_empty() {
        return Table::new(&HEADER, rows);
    }

    let cluster = ClusterHistory::reconstruct(run.history.header.nodes, run.events, run.faults);
    for (row, operation) in rows.iter_mut().zip(operations) {
        row.extend([leaders(operation, &cluster), active_faults(operation, run.faults)]);
    }
    Table::new(&[&HEADER[..], &["leader", "faults"]].concat(), rows)
}

/// Returns an operation's cells. If it is the *culprit*, the operation that the checker blames for
/// `anomaly`, we add the `mark`.
pub(crate) fn row(
    operation: &Operation,
    anomaly: &Anomaly,
    mark: Option<AnomalyKind>,
    history: &History,
) -> Vec<String> {
    let mut response = answered(operation, culprit_value(anomaly, history));
    if operation.id == anomaly.culprit {
        response.extend(mark.map(|kind| format!(" <- {}", words::anomaly(kind))));
    }
    let responder = match operation.node {
        _ if operation.origin == Origin::Backup => "backup".to_string(),
        Some(node) => node.to_string(),
        None => "-".to_string(),
    };

    vec![
        units::moment(operation.invoked.at),
        operation.completed.map_or("never".to_string(), |end| units::moment(end.at)),
        operation.client.to_string(),
        responder,
        asked(operation),
        response,
    ]
}

/// Names the leaders when an operation was sent: `n1 and n3`, or `n1 in group g2` in a sharded store.
fn leaders(operation: &Operation, cluster: &ClusterHistory) -> String {
    let at = operation.invoked.at;
    let group = cluster.groups.owner(operation.op.key(), at);
    match &cluster.in_group(group).leaders(at)[..] {
        [] => "-".to_string(),
        leaders => words::nodes(leaders) + &group.unwrap_or_default().suffix(),
    }
}

/// Lists the faults, by number, that were active at any time during an operation.
fn active_faults(operation: &Operation, faults: &[FaultRecord]) -> String {
    let returned = operation.completed.unwrap_or(operation.invoked).at;
    let is_active = |fault: &&FaultRecord| {
        fault.began().is_some_and(|began| began <= returned)
            && fault.healed.is_none_or(|healed| healed > operation.invoked.at)
    };

    let ids: Vec<_> = faults.iter().filter(is_active).map(|fault| fault.id.0.to_string()).collect();
    if ids.is_empty() { "-".to_string() } else { ids.join(", ") }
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

/// Selects up to [`ROWS_MAX`] operations to list, always including the culprit.
pub(crate) fn select_rows<'a>(
    anomaly: &Anomaly,
    operations: &[&'a Operation],
) -> Vec<&'a Operation> {
    let mut shown: Vec<&Operation> = operations.iter().take(ROWS_MAX).copied().collect();
    let has_culprit = shown.iter().any(|operation| operation.id == anomaly.culprit);
    if !has_culprit
        && let Some(culprit) = operations.iter().find(|operation| operation.id == anomaly.culprit)
    {
        shown.pop();
        shown.push(culprit);
    }
    shown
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
fn culprit_value(anomaly: &Anomaly, history: &History) -> Option<Value> {
    history.operations.get(anomaly.culprit.0 as usize)?.op.sent_value()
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
        Outcome::Fail(reason) => format!("failed: {}", reason.code()),
        Outcome::Info(reason) => match reason.as_invalid_response() {
            Some((_, text)) => shortened(text, ANSWER),
            None => format!("unknown: {}", reason.code()),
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

#[cfg(test)]
mod tests {
    use splitbrain_record::Role;

    use super::*;
    use crate::tests::samples::{Events, HistoryBuilder, fault, lost_write};
    use crate::text::WIDTH;

    fn listed(
        builder: &HistoryBuilder,
        mut anomaly: Anomaly,
        events: &Events,
        faults: &[FaultRecord],
    ) -> String {
        let history = builder.history();
        anomaly.operations = (0..history.operations.len() as u32).map(OperationId).collect();
        let events = events.records();
        let exchanges = &Exchanges::new();
        let around =
            RunData { history: &history, events: &events, faults, exchanges, recheck: None };
        let mut doc = Document::default();
        section(&mut doc, &anomaly, Some(around));
        let lines = doc.lines();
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
        let text = listed(&builder, lost_write(0, "r0"), &Events::default(), &[]);
        insta::assert_snapshot!(text, @r#"
        COUNTEREXAMPLE  lost write on "r0": a write that was acknowledged or read is gone, and nothing
                        overwrote it
          proven by 4 of 4 operations
          sent     returned  client  node  request     response
          1.000 s  1.005 s   c0      n1    write r0=1  ok <- lost write
          1.002 s  1.502 s   c1      n2    write r0=2  unknown: timeout
          1.004 s  1.006 s   c2      n3    read r0     2
          5.000 s  5.001 s   c2      n3    read r0     absent
        "#);
    }

    #[test]
    fn two_simultaneous_leaders_are_shown_beside_the_operations() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 2_500_000, 2_501_000);
        builder.read(2, 3, "r0", None, 2_600_000, 2_601_000);
        let mut events = Events::default();
        events.role(0, 1, Role::Leader).role(2_200_000, 3, Role::Leader);
        let faults = [fault(1, "partition", &[1], 2_000_000, 3_000_000)];
        let text = listed(&builder, lost_write(0, "r0"), &events, &faults);
        insta::assert_snapshot!(text, @r#"
        COUNTEREXAMPLE  lost write on "r0": a write that was acknowledged or read is gone, and nothing
                        overwrote it
          proven by 2 of 2 operations
          sent     returned  client  node  request     response          leader     faults
          2.500 s  2.501 s   c0      n1    write r0=1  ok <- lost write  n1 and n3  1
          2.600 s  2.601 s   c2      n3    read r0     absent            n1 and n3  1

          c0 sent write r0=1 during fault 1 (partition of the leader n1).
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
        let text = listed(&builder, lost_write(11, "a-register"), &Events::default(), &[]);
        assert!(text.contains("and 4 more, not shown"), "{text}");
        assert!(text.contains(" c1011 "), "{text}");
    }
}
