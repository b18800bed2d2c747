//! The COMMANDS section, and the commands' rows in the timeline.

use std::collections::BTreeSet;

use splitbrain_judge::measure::timeline::Timeline;
use splitbrain_record::{Event, EventRecord, Execution, ExecutionEnd, RunRecord, units};

use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::layout::words;

/// Explains the glyphs in [`timeline_row`].
pub(crate) const LEGEND: &str = "; a command: = runs, o exits with 0, k is killed, ! fails";

/// The glyphs, from the least to the most important.
const GLYPHS: &str = ".=ok!";

/// Adds a row for each command.
pub(crate) fn section(doc: &mut Document, run: &RunRecord) {
    let mut rows = Vec::new();
    for stats in &run.commands {
        let mut row = vec![stats.name.clone()];
        let failed = stats.executions - stats.ok - stats.killed;
        row.extend([stats.executions, stats.ok, failed, stats.killed].map(units::count));
        row.push(words::duration_cell(stats.longest));
        rows.push(row);
    }

    let header = ["command", "executions", "ok", "failed", "killed", "longest"];
    doc.heading("COMMANDS", "");
    doc.table(Table::new(&header, rows).right_aligned(&[1, 2, 3, 4, 5]));
}

/// Returns the commands that none of these runs executed.
pub(crate) fn never_run(runs: &[&RunRecord]) -> Vec<String> {
    let all = || runs.iter().flat_map(|run| &run.commands);
    let mut names: BTreeSet<_> = all().map(|stats| stats.name.clone()).collect();
    names.retain(|name| all().all(|stats| stats.name != *name || stats.executions == 0));
    names.into_iter().collect()
}

pub(crate) fn executions(events: &[EventRecord]) -> impl Iterator<Item = &Execution> {
    events.iter().filter_map(|record| match &record.event {
        Event::Executed(execution) => Some(execution),
        _ => None,
    })
}

/// Draws all executions of one command.
pub(crate) fn timeline_row(name: &str, events: &[EventRecord], timeline: &Timeline) -> String {
    let mut row = vec!['.'; timeline.columns.len()];
    for execution in executions(events).filter(|execution| execution.name == name) {
        for (column, shown) in row.iter_mut().enumerate() {
            let window = timeline.window_of(column);
            let glyph = match execution.end {
                _ if !window.touches(execution.began, execution.ended) => continue,
                _ if !window.contains(execution.ended) => '=',
                ExecutionEnd::Exited(0) => 'o',
                ExecutionEnd::Killed | ExecutionEnd::Stopped => 'k',
                ExecutionEnd::Exited(_) | ExecutionEnd::Stuck | ExecutionEnd::TimedOut => '!',
            };
            *shown = std::cmp::max_by_key(*shown, glyph, |glyph| GLYPHS.find(*glyph));
        }
    }
    row.into_iter().collect()
}
