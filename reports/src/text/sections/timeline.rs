//! The TIMELINE section: faults, roles, throughput and latency over time.
//!
//! In this example, fault 1 kills the leader n1. Throughput drops to zero until n2 wins the
//! election, and n1 comes back as a follower:
//!
//! ```text
//! kill   .....111111.....
//! n1     LLLLL-----?fffff
//! n2     fffffffcLLLLLLLL
//! ok/s   ▆▆▆▆█000▄▇▄▆▆▆▆▆
//! ```

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::verdict::AnomalyKind;
use splitbrain_history::{Micros, Operation};
use splitbrain_judge::measure::cluster::NodeState;
use splitbrain_judge::measure::group_timeline::{GroupRow, GroupState};
use splitbrain_judge::measure::groups::Groups;
use splitbrain_judge::measure::timeline::{Difference, Span, Timeline};
use splitbrain_record::{CheckName, Convergence, GroupId, RunRecord, Window, page, units};

use super::commands;
use crate::text::RunDetail;
use crate::text::layout::document::Document;
use crate::text::layout::{table, theme, words};

/// Columns for the scales on the right.
const SCALE: usize = 22;
/// Columns for the labels on the left.
const LABEL: usize = 11;
/// Columns between two labeled ticks.
const TICK: usize = 10;
/// The maximum number of groups that get a row.
const GROUPS_MAX: usize = 6;

/// Adds a run's timeline: rows for the faults, the nodes and the clients, below one time axis.
pub(crate) fn section(doc: &mut Document, run: &RunRecord, detail: &RunDetail) {
    // A row has two spaces before its label and one after it.
    let columns = page::width() - 3 - LABEL - SCALE;
    let timeline = Timeline::new(
        &detail.history,
        &detail.events,
        &run.faults,
        with_commands(window(run), detail),
        columns,
    );
    if timeline.columns.is_empty() {
        return;
    }

    let mut lines = axis(&timeline);

    // The faults, and the cluster's state.
    lines.extend(fault_rows(&timeline));
    for (node, states) in &timeline.nodes {
        let glyphs: String = states.iter().map(|state| theme::node(*state).0).collect();
        lines.push(row(&node.to_string(), &glyphs));
    }
    lines.extend(group_rows(run, detail, &timeline));
    if let Some(moves) = marks("keys moved", &timeline.moves) {
        lines.push(with_note(moves, &units::count(timeline.moves.len() as u64)));
    }
    lines.extend(differences(&timeline));

    // What the clients saw.
    if run.commands.is_empty() {
        lines.push(throughput(&timeline));
    }
    for command in run.commands.iter().filter(|command| command.executions > 0) {
        let (label, rest) = command.name.split_once('_').unwrap_or((&command.name, ""));
        let glyphs = commands::timeline_row(&command.name, &detail.events, &timeline);
        let note = table::shortened(rest.trim_start_matches("driver_"), SCALE - 2);
        lines.push(with_note(row(label, &glyphs), &note));
    }
    lines.extend(latency(&timeline));
    lines.extend(anomalies(run, detail, &timeline));
    let failed =
        run.incidents.iter().filter(|incident| matches!(incident.check, CheckName::Assertion(_)));
    lines.extend(marks(
        "assertion",
        &failed.filter_map(|incident| timeline.column_of(incident.at)).collect::<Vec<_>>(),
    ));

    doc.heading("TIMELINE", &caption(run, &timeline));
    doc.code("text", lines);
}

/// Returns the interval to draw. It starts at the last whole second before the load, and extends
/// until the load has ended, the last fault is healed and the nodes have converged.
pub(crate) fn window(run: &RunRecord) -> Window {
    let healed = run.faults.iter().filter_map(|fault| fault.healed).max().unwrap_or_default();
    let load_ended = run.load_began + run.load;
    let from = Micros(run.load_began.0 / 1_000_000 * 1_000_000);
    let converged = match run.convergence {
        // Add a little extra, so that the last column shows the agreement.
        Some(Convergence::After { from, at_most, .. }) => (from.0 + at_most.0) * 21 / 20,
        // Showing the whole wait would leave too few columns for the load.
        Some(Convergence::Never { from, at_least, .. }) => from.0 + at_least.0.min(run.load.0 / 2),
        Some(Convergence::Unknown { .. }) | None => 0,
    };
    Window { from, to: load_ended.max(healed).max(Micros(converged)) }
}

/// Widens a window to include the first and the final commands.
fn with_commands(mut window: Window, detail: &RunDetail) -> Window {
    for execution in commands::executions(&detail.events) {
        window.from = window.from.min(Micros(execution.began.0 / 1_000_000 * 1_000_000));
        // We read a command's last assertions just after it ends.
        window.to = window.to.max(execution.ended + Micros(100_000));
    }
    window
}

fn row(label: &str, columns: &str) -> String {
    format!("  {:LABEL$} {columns}", table::shortened(label, LABEL))
}

/// Returns a column's duration and the legend.
fn caption(run: &RunRecord, timeline: &Timeline) -> String {
    let mut legend = node_legend(timeline);
    if !timeline.groups.is_empty() {
        legend.push_str(&group_legend(timeline));
    }
    if !run.commands.is_empty() {
        legend.push_str(commands::LEGEND);
    }

    let column = timeline.column.as_secs_f64();
    format!("one column = {column} s; {legend}")
}

/// Explains the glyphs that appear in the node rows and the differences row.
fn node_legend(timeline: &Timeline) -> String {
    let states: BTreeSet<NodeState> =
        timeline.nodes.iter().flat_map(|(_, states)| states).copied().collect();

    let mut entries = Vec::new();
    for state in states.into_iter().rev().filter(|state| *state != NodeState::Unknown) {
        let (glyph, meaning) = theme::node(state);
        entries.push(format!("{glyph} {meaning}"));
    }
    if timeline.differences.contains(&Difference::None) {
        entries.push(format!("{} all nodes agree", theme::EQUAL));
    }
    entries.join(", ")
}

/// Explains the glyphs that appear in the group rows. One example stands for all leaders.
fn group_legend(timeline: &Timeline) -> String {
    let states: BTreeSet<GroupState> =
        timeline.groups.iter().flat_map(|row| &row.states).copied().collect();

    let mut legend = "; in a group: 1 led by n1".to_string();
    for state in states.into_iter().filter(|state| !matches!(state, GroupState::Led(_))) {
        let (glyph, meaning) = theme::group(state);
        legend.push_str(&format!(", {glyph} {meaning}"));
    }
    legend
}

fn axis(timeline: &Timeline) -> Vec<String> {
    let mut times = String::new();
    let mut ticks = String::new();
    for column in 0..timeline.columns.len() {
        ticks.push(match column % TICK {
            0 => '|',
            5 => '+',
            _ => '-',
        });

        if column % TICK == 0 {
            let time = timeline.window_of(column).from.as_secs_f64();
            let blanks = column.saturating_sub(times.chars().count());
            times.push_str(&" ".repeat(blanks));
            times.push_str(&time.to_string());
        }
    }

    vec![row("seconds", &times), row("", &ticks)]
}

/// Renders one row for each fault kind, or more if faults of the same kind overlap. The digits are
/// the fault numbers.
fn fault_rows(timeline: &Timeline) -> Vec<String> {
    // Put each fault in the first row for its kind where all other faults ended before it started.
    let mut rows: Vec<Vec<&Span>> = Vec::new();
    for span in &timeline.faults {
        let can_precede = |other: &&Span| other.kind == span.kind && other.last < span.first;
        match rows.iter_mut().find(|spans| spans.iter().all(can_precede)) {
            Some(spans) => spans.push(span),
            None => rows.push(vec![span]),
        }
    }

    let mut lines = Vec::new();
    for spans in rows {
        let mut columns = vec!['.'; timeline.columns.len()];
        for span in &spans {
            columns[span.first..=span.last].fill(theme::fault(span.fault));
        }
        lines.push(row(spans[0].kind.name(), &columns.into_iter().collect::<String>()));
    }
    lines
}

/// Renders a row for each group. If there are too many, we prefer groups with anomalies, then
/// groups that a fault targeted, then groups that changed the most.
fn group_rows(run: &RunRecord, detail: &RunDetail, timeline: &Timeline) -> Vec<String> {
    let anomalous = groups_with_anomalies(run, detail);
    let mut shown: Vec<&GroupRow> = timeline.groups.iter().collect();
    shown.sort_by_key(|row| Reverse(GroupPriority::new(row, run, &anomalous)));
    let hidden = shown.split_off(shown.len().min(GROUPS_MAX));

    shown.sort_by_key(|row| row.group);
    let mut lines: Vec<String> = shown.into_iter().map(|row| group_row(row, timeline)).collect();

    if !hidden.is_empty() {
        let changed = hidden.iter().filter(|row| row.changes() > 0).count();
        let more = units::counted(hidden.len() as u64, "more group");
        lines.push(row("", &format!("{more}, {changed} with changes")));
    }
    lines
}

/// Decides which groups get a row. Greater is more important, and earlier fields take precedence.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GroupPriority {
    has_anomaly: bool,
    is_chosen_by_fault: bool,
    /// How many columns show the group with no leader, several leaders, or only failing writes.
    unhealthy_columns: usize,
    /// How many times the group's state changed.
    changes: usize,
}

impl GroupPriority {
    fn new(row: &GroupRow, run: &RunRecord, anomalous: &BTreeSet<GroupId>) -> GroupPriority {
        let unhealthy =
            row.states.iter().filter(|state| !matches!(state, GroupState::Led(_) | GroupState::Up));
        GroupPriority {
            has_anomaly: anomalous.contains(&row.group),
            is_chosen_by_fault: run.faults.iter().any(|fault| fault.group == Some(row.group)),
            unhealthy_columns: unhealthy.count(),
            changes: row.changes(),
        }
    }
}

fn groups_with_anomalies(run: &RunRecord, detail: &RunDetail) -> BTreeSet<GroupId> {
    let groups = Groups::from_events(&detail.events);
    let culprits = culprits(run, detail, |_| true);
    culprits.into_iter().flat_map(|culprit| groups.operation_owners(culprit)).collect()
}

/// Returns the anomalous operations whose anomaly kind `is_wanted` accepts.
fn culprits<'d>(
    run: &RunRecord,
    detail: &'d RunDetail,
    is_wanted: fn(AnomalyKind) -> bool,
) -> Vec<&'d Operation> {
    let by_kind = run.judgements.iter().flat_map(|judgement| &judgement.culprits);
    let ids = by_kind.filter(|(kind, _)| is_wanted(**kind)).flat_map(|(_, ids)| ids);
    ids.filter_map(|id| detail.history.operations.get(id.0 as usize)).collect()
}

/// Returns the column in which each anomalous operation was invoked, for the wanted anomaly kinds.
fn anomaly_columns(
    run: &RunRecord,
    detail: &RunDetail,
    timeline: &Timeline,
    is_wanted: fn(AnomalyKind) -> bool,
) -> Vec<usize> {
    let culprits = culprits(run, detail, is_wanted);
    culprits.into_iter().filter_map(|culprit| timeline.column_of(culprit.invoked.at)).collect()
}

fn group_row(GroupRow { group, nodes, states }: &GroupRow, timeline: &Timeline) -> String {
    // Add a prefix if it fits, since a group's name may be just a number or a node's name.
    let long_label = format!("group {group}");
    let label = if long_label.chars().count() > LABEL { group.to_string() } else { long_label };

    let glyphs: String = states.iter().map(|state| theme::group(*state).0).collect();
    let members = if nodes.len() == timeline.nodes.len() {
        "all nodes".to_string()
    } else {
        nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    };
    with_note(row(&label, &glyphs), &format!("on {members}"))
}

/// Renders a row with `^` in these columns; `None` if there are none.
fn marks(label: &str, columns: &[usize]) -> Option<String> {
    let mut marks = vec![' '; columns.iter().max()? + 1];
    for column in columns {
        marks[*column] = '^';
    }
    Some(row(label, &marks.into_iter().collect::<String>()))
}

/// Appends a note to a row, if there is one and it fits.
fn with_note(row: String, note: &str) -> String {
    let line = format!("{row}  {note}");
    if note.is_empty() || line.chars().count() > page::width() { row } else { line }
}

/// Renders the share of compared keys on which the nodes differed.
fn differences(timeline: &Timeline) -> Option<String> {
    let shares = timeline.differences.iter().map(|difference| match difference {
        Difference::Share(share) => *share,
        _ => 0.0,
    });
    let most = shares.reduce(f64::max)?;

    let mut glyphs = String::new();
    for difference in &timeline.differences {
        glyphs.push(match difference {
            Difference::NotCompared => theme::NOTHING,
            Difference::None => theme::EQUAL,
            Difference::Unknown => theme::node(NodeState::Silent).0,
            Difference::Share(share) => level(share / most),
        });
    }
    Some(row("keys differ", &format!("{glyphs}  0 .. {:.0} %", (most * 100.0).ceil())))
}

fn throughput(timeline: &Timeline) -> String {
    let most = timeline.columns.iter().filter_map(|column| column.ok).max().unwrap_or(0);
    let glyphs: String = timeline
        .columns
        .iter()
        .map(|column| match column.ok {
            None => theme::NOTHING,
            Some(0) => theme::ZERO,
            Some(ok) => level(ok as f64 / most as f64),
        })
        .collect();
    row("ok/s", &format!("{glyphs}  0 .. {}", units::rate(most, timeline.column)))
}

/// Renders the p99 on a logarithmic scale, because latency in an outage is a thousand times the
/// normal latency.
fn latency(timeline: &Timeline) -> Option<String> {
    let known: Vec<Micros> = timeline.columns.iter().filter_map(|column| column.p99).collect();
    let least = *known.iter().min()?;
    let most = *known.iter().max()?;

    let log_above_least = |time: Micros| (time.0.max(1) as f64 / least.0.max(1) as f64).ln();
    let range = log_above_least(most);
    let mut glyphs = String::new();
    for column in &timeline.columns {
        glyphs.push(match column.p99 {
            None => theme::NOTHING,
            Some(p99) if range > 0.0 => level(log_above_least(p99) / range),
            Some(_) => level(0.0),
        });
    }

    let scale = format!("{} .. {}", units::duration(least), units::duration(most));
    Some(row("p99 (log)", &format!("{glyphs}  {scale}")))
}

/// Returns the bar for a share between 0 and 1.
fn level(share: f64) -> char {
    let top = theme::LEVELS.len() - 1;
    theme::LEVELS[((share * theme::LEVELS.len() as f64) as usize).min(top)]
}

/// Marks each column in which an anomalous operation was invoked. Lost writes get their own row.
fn anomalies(run: &RunRecord, detail: &RunDetail, timeline: &Timeline) -> Vec<String> {
    let mut found: BTreeMap<_, _> = words::distinct(&run.judgements).into_iter().collect();
    let lost_count = found.remove(&AnomalyKind::LostWrite).map(units::count).unwrap_or_default();
    let mut lines = Vec::new();

    let lost = anomaly_columns(run, detail, timeline, |kind| kind == AnomalyKind::LostWrite);
    if let Some(row) = marks("lost writes", &lost) {
        lines.push(with_note(row, &lost_count));
    }

    let others = anomaly_columns(run, detail, timeline, |kind| kind != AnomalyKind::LostWrite);
    if let Some(row) = marks("anomalies", &others) {
        lines.push(with_note(row, &words::all(&found)));
    }
    lines
}

#[cfg(test)]
mod tests {
    use consistency_checker::check::check_run;
    use splitbrain_history::operation::{Consistency, Key, Op, Outcome, Reply};
    use splitbrain_history::verdict::Judgement;

    use super::*;
    use crate::tests::samples::{self, HistoryBuilder};

    #[test]
    fn anomalies_beyond_the_listed_ones_are_marked_too() {
        let mut builder = HistoryBuilder::new("set", 3);
        let step = 20_000;
        for element in 0..400 {
            let from = 1_000_000 + element * step;
            builder.write(1, 1, &format!("s/{element:03}"), element as i64, from, from + 1_000);
        }
        let op = Op::List { prefix: Key::new("s/"), consistency: Consistency::Linearizable };
        let nothing = Outcome::Ok(Reply::Listed(Vec::new()));
        builder.push(2, 2, op, nothing, true, 9_500_000, 9_501_000);
        let history = builder.history();

        let (suite, _) = samples::release_gate();
        let mut run = suite.runs[0].clone();
        run.faults.clear();
        (run.load_began, run.load) = (Micros(1_000_000), Micros(400 * step));
        run.judgements = check_run(&history).judgements;
        let listed = run.judgements.iter().map(|judgement| judgement.anomalies.len()).max();
        assert_eq!(listed, Some(Judgement::ANOMALIES_MAX));
        let mut doc = Document::default();
        section(
            &mut doc,
            &run,
            &RunDetail {
                history,
                events: Vec::new(),
                exchanges: Default::default(),
                unusual_lines: None,
            },
        );
        let lines = doc.lines();
        let columns = lines.iter().find(|line| line.starts_with("  ok/s")).unwrap();
        let columns = columns.chars().filter(|glyph| theme::LEVELS.contains(glyph)).count();
        let marks = lines.iter().find(|line| line.starts_with("  lost writes")).unwrap();
        assert_eq!(marks.matches('^').count(), columns, "{}", lines.join("\n"));
    }
}
