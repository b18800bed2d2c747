//! The section TIMELINE: faults, roles, throughput and latency over time.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use splitbrain_workloads::history::{Micros, OperationId};
use splitbrain_workloads::verdict::AnomalyKind;

use super::{RunDetail, page, table, theme, words};
use crate::measure::Window;
use crate::measure::cluster::NodeState;
use crate::measure::group_timeline::{GroupRow, GroupState};
use crate::measure::groups::Groups;
use crate::measure::timeline::{Difference, Span, Timeline};
use crate::record::{Convergence, RunRecord};
use crate::units;

/// Columns for the scales at the right.
const SCALE: usize = 22;
/// Columns for the labels at the left.
const LABEL: usize = 11;
/// Columns between two labelled ticks.
const TICK: usize = 10;
/// The number of groups that get a row.
const GROUPS_MAX: usize = 6;

/// Like [`section`], with the name of the run in the title.
pub(super) fn section_of(run: &RunRecord, detail: &RunDetail) -> Vec<String> {
    render(run, detail, &format!("{}; ", run.name))
}

/// Faults, roles, operations and anomalies over time.
pub(super) fn section(run: &RunRecord, detail: &RunDetail) -> Vec<String> {
    render(run, detail, "")
}

fn render(run: &RunRecord, detail: &RunDetail, of: &str) -> Vec<String> {
    let columns = page::width() - 3 - LABEL - SCALE;
    let timeline = Timeline::of(&detail.history, &detail.events, &run.faults, window(run), columns);
    if timeline.columns.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![String::new()];
    lines.extend(title(&timeline, of));
    lines.extend(axis(&timeline));
    lines.extend(fault_rows(&timeline));
    for (node, states) in &timeline.nodes {
        let glyphs: String = states.iter().map(|state| theme::node(*state).0).collect();
        lines.push(row(&node.to_string(), &glyphs));
    }
    lines.extend(group_rows(run, detail, &timeline));
    lines.extend(
        marks("keys moved", &timeline.moves)
            .map(|marks| noted(marks, Some(units::count(timeline.moves.len() as u64)))),
    );
    lines.extend(differences(&timeline));
    lines.push(throughput(&timeline));
    lines.extend(latency(&timeline));
    lines.extend(anomalies(run, detail, &timeline));
    lines
}

/// Returns the interval to draw: from the last whole second before the load to its end or the last
/// heal, and on until the nodes converged.
pub(crate) fn window(run: &RunRecord) -> Window {
    let healed = run.faults.iter().filter_map(|fault| fault.healed).max().unwrap_or_default();
    let load_ended = Micros(run.load_began.0 + run.load.0);
    let from = Micros(run.load_began.0 / 1_000_000 * 1_000_000);
    let converged = match run.convergence {
        // A little more, so that the last column shows the agreement.
        Some(Convergence::After { from, at_most, .. }) => (from.0 + at_most.0) * 21 / 20,
        // The whole wait would leave few columns for the load.
        Some(Convergence::Never { from, at_least, .. }) => from.0 + at_least.0.min(run.load.0 / 2),
        Some(Convergence::Unknown { .. }) | None => 0,
    };
    Window { from, to: load_ended.max(healed).max(Micros(converged)) }
}

fn row(label: &str, columns: &str) -> String {
    format!("  {:LABEL$} {columns}", table::shortened(label, LABEL))
}

/// Renders the title with the length of a column and the legend.
fn title(timeline: &Timeline, of: &str) -> Vec<String> {
    let mut states: Vec<NodeState> =
        timeline.nodes.iter().flat_map(|(_, states)| states).copied().collect();
    states.sort_unstable();
    states.dedup();
    let shown = states.into_iter().rev().filter(|state| *state != NodeState::Unknown);
    let legend = shown.map(theme::node).map(|(glyph, meaning)| format!("{glyph} {meaning}"));
    let mut legend: Vec<String> = legend.collect();
    if timeline.differences.contains(&Difference::None) {
        legend.push(format!("{} all nodes agree", theme::EQUAL));
    }
    let mut legend = legend.join(", ");
    if !timeline.groups.is_empty() {
        let states: BTreeSet<_> = timeline.groups.iter().flat_map(|row| &row.states).collect();
        let others = states.into_iter().filter(|state| !matches!(state, GroupState::Led(_)));
        legend.push_str("; in a group: 1 led by n1");
        for (glyph, meaning) in others.map(|state| theme::group(*state)) {
            legend.push_str(&format!(", {glyph} {meaning}"));
        }
    }
    let column = timeline.column.as_secs_f64();
    table::wrapped("TIMELINE  ", &format!("{of}one column = {column} s; {legend}"))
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

/// Renders one row for each kind of fault, or more if faults of a kind overlap. The digits are the
/// fault numbers.
fn fault_rows(timeline: &Timeline) -> Vec<String> {
    let mut rows: Vec<(&str, Vec<&Span>)> = Vec::new();
    for span in &timeline.faults {
        let free = rows.iter_mut().find(|(kind, spans)| {
            *kind == span.kind && spans.iter().all(|other| other.last < span.first)
        });
        match free {
            Some((_, spans)) => spans.push(span),
            None => rows.push((&span.kind, vec![span])),
        }
    }
    let drawn = rows.into_iter().map(|(kind, spans)| {
        let mut columns = vec!['.'; timeline.columns.len()];
        for span in spans {
            columns[span.first..=span.last].fill(theme::fault(span.fault));
        }
        row(kind, &columns.into_iter().collect::<String>())
    });
    drawn.collect()
}

/// Renders a row for each group. Of many groups it shows those with anomalies, those that faults chose,
/// and those that changed most.
fn group_rows(run: &RunRecord, detail: &RunDetail, timeline: &Timeline) -> Vec<String> {
    let groups = Groups::of(&detail.events);
    let culprits =
        run.judgements.iter().flat_map(|judgement| judgement.culprits.values().flatten());
    let culprits = culprits.filter_map(|id| detail.history.operations.get(id.0 as usize));
    let anomalous: BTreeSet<_> =
        culprits.flat_map(|culprit| groups.of_operation(culprit)).collect();
    let mut rows: Vec<&GroupRow> = timeline.groups.iter().collect();
    rows.sort_by_key(|row| {
        let is_chosen = run.faults.iter().any(|fault| fault.group == Some(row.group));
        let failing =
            row.states.iter().filter(|state| !matches!(state, GroupState::Led(_) | GroupState::Up));
        Reverse((anomalous.contains(&row.group), is_chosen, failing.count(), row.changes()))
    });
    let hidden = rows.split_off(rows.len().min(GROUPS_MAX));
    rows.sort_by_key(|row| row.group);
    let drawn = rows.into_iter().map(|GroupRow { group, nodes, states }| {
        let glyphs: String = states.iter().map(|state| theme::group(*state).0).collect();
        let on = match nodes.len() == timeline.nodes.len() {
            true => "all nodes".to_string(),
            false => nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
        };
        // A group may be named by a number or after a node.
        let label = format!("group {group}");
        let label = if label.chars().count() > LABEL { group.to_string() } else { label };
        noted(row(&label, &glyphs), Some(format!("on {on}")))
    });
    let mut lines: Vec<String> = drawn.collect();
    if !hidden.is_empty() {
        let changed = hidden.iter().filter(|row| row.changes() > 0).count();
        let more = units::counted(hidden.len() as u64, "more group");
        lines.push(row("", &format!("{more}, {changed} with changes")));
    }
    lines
}

/// Renders a row with `^` in these columns; `None` if there are none.
fn marks(label: &str, columns: &[usize]) -> Option<String> {
    let mut marks = vec![' '; columns.iter().max()? + 1];
    for column in columns {
        marks[*column] = '^';
    }
    Some(row(label, &marks.into_iter().collect::<String>()))
}

/// Appends a note to a row, if it fits.
fn noted(row: String, note: Option<String>) -> String {
    let noted = note.map(|note| format!("{row}  {note}"));
    noted.filter(|line| line.chars().count() <= page::width()).unwrap_or(row)
}

/// Renders the share of the compared keys on which the nodes differed.
fn differences(timeline: &Timeline) -> Option<String> {
    let shares = timeline.differences.iter().map(|difference| match difference {
        Difference::Share(share) => *share,
        _ => 0.0,
    });
    let most = shares.reduce(f64::max)?;
    let glyph = |difference: &Difference| match difference {
        Difference::NotCompared => theme::NOTHING,
        Difference::None => theme::EQUAL,
        Difference::Unknown => theme::node(NodeState::Silent).0,
        Difference::Share(share) => level(share / most),
    };
    let glyphs: String = timeline.differences.iter().map(glyph).collect();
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

/// Renders the p99 on a logarithmic scale, because an outage is a thousand times a normal latency.
fn latency(timeline: &Timeline) -> Option<String> {
    let known: Vec<Micros> = timeline.columns.iter().filter_map(|column| column.p99).collect();
    let (least, most) = (*known.iter().min()?, *known.iter().max()?);
    let span = ((most.0.max(1) as f64) / (least.0.max(1) as f64)).ln();
    let glyphs: String = timeline
        .columns
        .iter()
        .map(|column| match column.p99 {
            None => theme::NOTHING,
            Some(p99) if span > 0.0 => {
                level((p99.0.max(1) as f64 / least.0.max(1) as f64).ln() / span)
            }
            Some(_) => level(0.0),
        })
        .collect();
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
    let mut found = words::found(&run.judgements);
    let lost = found.remove(&AnomalyKind::LostWrite).map(units::count);
    let rows = [
        ("lost writes", true, lost),
        ("anomalies", false, Some(words::all(&found)).filter(|found| !found.is_empty())),
    ];
    let rows = rows.into_iter().filter_map(|(label, are_lost, found)| {
        let of = |kind: &AnomalyKind| (*kind == AnomalyKind::LostWrite) == are_lost;
        let culprits = run.judgements.iter().flat_map(|judgement| &judgement.culprits);
        let culprits = culprits.filter(|(kind, _)| of(kind)).flat_map(|(_, culprits)| culprits);
        let began = |culprit: &OperationId| {
            let culprit = detail.history.operations.get(culprit.0 as usize)?;
            timeline.column_of(culprit.invoked.at)
        };
        let columns: Vec<usize> = culprits.filter_map(began).collect();
        Some(noted(marks(label, &columns)?, found))
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::judge::{Options, judge};
    use splitbrain_workloads::operation::{Consistency, Key, Op, Outcome, Reply};
    use splitbrain_workloads::verdict::Judgement;

    use super::*;
    use crate::samples::{self, HistoryBuilder};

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
        run.judgements = judge(&history, Options::default()).judgements;
        let listed = run.judgements.iter().map(|judgement| judgement.anomalies.len()).max();
        assert_eq!(listed, Some(Judgement::ANOMALIES_MAX));
        let lines = section(&run, &RunDetail { history, events: Vec::new() });
        let columns = lines.iter().find(|line| line.starts_with("  ok/s")).unwrap();
        let columns = columns.chars().filter(|glyph| theme::LEVELS.contains(glyph)).count();
        let marks = lines.iter().find(|line| line.starts_with("  lost writes")).unwrap();
        assert_eq!(marks.matches('^').count(), columns, "{}", lines.join("\n"));
    }
}
