//! Takes over what a campaign's earlier sessions have left.
//!
//! For example, suppose SIGKILL ends a suite after its test `reads` has recorded a stale read. That run is
//! neither in the log nor in the summary. We judge its files and log the failure, so no later attempt can
//! take its place.

use std::collections::BTreeSet;

use splitbrain_judge::proof::is_old;
use splitbrain_record::{Cause, RunRecord, SuitePlan, changed_store};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::inputs::cached_hash;

use super::log::{Log, other_store};
use super::trial::Trial;
use crate::results;

/// Brings `log` up to date with the directory, and returns the records that count so far. Fails if the
/// store has changed since.
pub(super) fn take_over(
    directory: &SuiteDirectory,
    log: &mut Log,
) -> anyhow::Result<Vec<RunRecord>> {
    // Another command may have been writing here until we got the lock.
    if directory.campaign().exists() {
        log.trials = Log::read(directory.path())?.trials;
    }
    if !directory.summary().exists() {
        return Ok(Vec::new());
    }

    let mut records = results::read_summary(directory)?.runs;
    if let Some(name) = edited_file(&records) {
        return Err(other_store(&format!("the file {name} differs")));
    }

    for record in &records {
        if log.trials.iter().all(|trial| !trial.has_record(record)) {
            log.trials.push(Trial { seconds: log.seconds(), ..Trial::from_record(record) });
        }
    }

    // A run that was cut short needs another attempt. A search keeps no such run.
    let is_cut_short =
        |run: &RunRecord| log.trials.iter().any(|it| it.has_record(run) && it.is_cut_short);
    records.retain(|run| !is_cut_short(run));
    Ok(records)
}

/// Returns a file that these runs loaded, and that now has other contents.
fn edited_file(records: &[RunRecord]) -> Option<String> {
    let files: BTreeSet<_> = records.iter().flat_map(|run| run.store().files).collect();
    let mut edited = files.into_iter().filter(|file| {
        let now = file.path.as_ref().and_then(|path| cached_hash(path.as_ref()));
        now.is_some_and(|now| now != file.sha256)
    });
    edited.next().map(|file| file.name)
}

/// Returns whether a run has tested another store than the `earlier` runs of its target.
pub(super) fn is_other_store(run: &RunRecord, earlier: &[RunRecord]) -> bool {
    changed_store(std::slice::from_ref(run), earlier).is_some()
}

/// Rules out a pass if the sessions have tested different stores. We only find out now if, say, a wrapper
/// script has chosen another program.
pub(super) fn require_one_store(records: &[RunRecord], goals: &mut SuitePlan) {
    let (old, new): (Vec<RunRecord>, Vec<RunRecord>) = records.iter().cloned().partition(is_old);
    if let Some(difference) = changed_store(&old, &old).or_else(|| changed_store(&new, &new)) {
        let why = format!("the earlier session tested something else: {difference}; start again");
        goals.add_gap(Cause::Setup, why);
    }
}
