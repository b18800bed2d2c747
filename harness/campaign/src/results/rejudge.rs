//! Judges a stored run from its files.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use splitbrain_config::usage::usage;
use splitbrain_judge as judge;
use splitbrain_record::{Event, EventRecord, RunRecord};
use splitbrain_reports::text::RunDetail;
use splitbrain_results::directory::RunDirectory;
use splitbrain_runner::evaluate::{read_events, read_history};
use splitbrain_runner::exchanges::read_proofs;

/// What it took to judge one workload.
pub struct Effort {
    /// The number of operations in its history.
    pub operations: usize,
    /// The time to read its files.
    pub read: Duration,
    /// The time to judge them.
    pub judged: Duration,
}

/// Judges the run at `path`. Returns `None` if any of its workloads lacks a history or a setup event.
pub fn rejudge(
    path: &Path,
    report: &dyn Fn(Effort),
) -> anyhow::Result<Option<(RunRecord, RunDetail)>> {
    let Some((first, detail)) = rejudge_workload(path, report)? else { return Ok(None) };

    let mut others = Vec::new();
    let mut details = BTreeMap::new();
    for name in subdirectories(&detail.events) {
        let Some((other, detail)) = rejudge_workload(&path.join(name), report)? else {
            return Ok(None);
        };
        others.push((name.clone(), other));
        details.insert(name.clone(), detail);
    }

    let run = judge::with_workloads(first, others);
    // If the result comes from an additional workload, the report needs that workload's files.
    let other_detail = run.subdirectory.as_ref().and_then(|name| details.remove(name));
    Ok(Some((run, other_detail.unwrap_or(detail))))
}

/// Returns the subdirectories for the additional workloads that a run's setup event lists.
fn subdirectories(events: &[EventRecord]) -> impl Iterator<Item = &String> {
    events.iter().flat_map(|record| match &record.event {
        Event::Setup(setup) => setup.alongside.as_slice(),
        _ => &[],
    })
}

/// Judges the history and the events in one directory. Returns `None` if they cannot be judged.
fn rejudge_workload(
    path: &Path,
    report: &dyn Fn(Effort),
) -> anyhow::Result<Option<(RunRecord, RunDetail)>> {
    let Some(directory) = RunDirectory::open(path).filter(|run| run.events().is_file()) else {
        return Ok(None);
    };

    let unreadable = |error| usage(format!("{error:#}"));
    let began = Instant::now();
    let history = read_history(&directory.history()).map_err(unreadable)?;
    let events = read_events(&directory.events()).map_err(unreadable)?;
    let read = began.elapsed();

    let evaluation = judge::evaluate(&events, &history).ok();
    let judged = began.elapsed().saturating_sub(read);
    report(Effort { operations: history.operations.len(), read, judged });

    let Some(judge::Evaluation { record, .. }) = evaluation else { return Ok(None) };
    let exchanges = read_proofs(&directory, &record, &history);
    Ok(Some((record, RunDetail { history, events, exchanges, unusual_lines: None })))
}
