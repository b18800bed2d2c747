//! Reads a run's files and hands them to the judge.

use std::io::BufReader;
use std::path::Path;

use anyhow::Context as _;
use splitbrain_history::{History, jsonl};
use splitbrain_judge::{self as judge, Evaluation};
use splitbrain_record::{Cause, Event, EventRecord, Phase, RunRecord, RunSetup, json, migrate};
use splitbrain_results::directory::{RunDirectory, write};
use splitbrain_results::input;
use splitbrain_results::{compressed, secret};

/// Judges a run that just ended, and writes a minimal history if there's a violation.
///
/// `executed` is the result from [`execute`](crate::run::execute). After an error, we still judge
/// whatever was recorded, because it may prove a violation.
pub fn evaluate(
    setup: &RunSetup,
    directory: &RunDirectory,
    executed: anyhow::Result<()>,
) -> RunRecord {
    let error = executed.err().map(|error| secret::masked(&format!("{error:#}")));
    let judge = |files: &RunDirectory| evaluate_workload(setup, files, directory, error.clone());

    let others = setup.alongside.iter().map(|name| (name.clone(), judge(&directory.inner(name))));
    judge::with_workloads(judge(directory), others.collect())
}

/// Judges the workload whose files are in `directory`, which is `run` or one of its subdirectories.
/// If the events are unreadable, we fall back on `setup`.
fn evaluate_workload(
    setup: &RunSetup,
    directory: &RunDirectory,
    run: &RunDirectory,
    error: Option<String>,
) -> RunRecord {
    let Evaluation { mut record, minimal } = match judge_files(setup, directory, error.as_deref()) {
        Ok(evaluation) => evaluation,
        Err(unreadable) => {
            let why = error.unwrap_or_else(|| format!("{unreadable:#}"));
            return judge::without_files(RunRecord::new(setup), Cause::Setup, why);
        }
    };

    let path = directory.minimal();
    if let Some(recheck) = &mut record.recheck
        && let Some(minimal) = minimal
        && write(&path, minimal).is_ok()
    {
        recheck.file = path.strip_prefix(run.path()).ok().map(|file| file.display().to_string());
    }
    record
}

/// Reads and judges one workload's history and events. If the run failed with `error`, we append it
/// as the last event.
fn judge_files(
    setup: &RunSetup,
    directory: &RunDirectory,
    error: Option<&str>,
) -> anyhow::Result<Evaluation> {
    let history = read_history(&directory.history())?;
    let mut events = match read_events(&directory.events()) {
        Ok(events) => events,
        // The history alone can prove a violation.
        Err(unreadable) => {
            let why = error.map_or_else(|| format!("{unreadable:#}"), str::to_string);
            events_of_aborted_run(setup, why)
        }
    };

    if let Some(error) = error {
        let us = events.last().map(|last| last.us).unwrap_or_default();
        events.push(EventRecord { us, event: Event::Aborted(error.to_string()) });
    }
    Ok(judge::evaluate(&events, &history)?)
}

/// Returns stand-in events for when the real ones are unreadable. They describe a run that was
/// aborted under load.
fn events_of_aborted_run(setup: &RunSetup, why: String) -> Vec<EventRecord> {
    let events =
        [Event::Setup(setup.clone().into()), Event::Phase(Phase::Load), Event::Aborted(why)];
    events.map(|event| EventRecord { us: Default::default(), event }).into()
}

/// Reads a `history.jsonl`, which may be compressed.
pub fn read_history(path: &Path) -> anyhow::Result<History> {
    let file = compressed::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    let mut history = jsonl::read(file).with_context(|| format!("in {}", path.display()))?;
    migrate::history(&mut history);
    Ok(history)
}

/// Reads an `events.jsonl`.
pub fn read_events(path: &Path) -> anyhow::Result<Vec<EventRecord>> {
    let file = input::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    let events = json::read_events(&mut BufReader::new(file));
    events.with_context(|| format!("in {}", path.display()))
}
