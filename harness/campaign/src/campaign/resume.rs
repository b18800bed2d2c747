//! Takes over what a campaign's earlier sessions have left.
//!
//! For example, suppose SIGKILL ends a suite after its test `reads` has recorded a stale read. That run is
//! neither in the log nor in the summary. We judge its files and log the failure, so no later attempt can
//! take its place.

use std::collections::BTreeSet;

use splitbrain_judge::proof::is_old;
use splitbrain_record::{Cause, LoadedFile, RunRecord, Store, SuitePlan, changed_store};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_results::secret::masked_record;
use splitbrain_runner::batch::Targets;
use splitbrain_runner::inputs::cached_hash;
use splitbrain_targets::loading::TargetSpec;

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
    files.into_iter().find(is_edited).map(|file| file.name)
}

/// Returns whether a file that a run has loaded now has other contents.
pub(crate) fn is_edited(file: &LoadedFile) -> bool {
    let now = file.path.as_ref().and_then(|path| cached_hash(path.as_ref()));
    now.is_some_and(|now| now != file.sha256)
}

/// Returns the stores that some targets name. We compare with names that were masked when they were saved.
pub(super) fn stores(targets: &Targets) -> BTreeSet<(String, Store)> {
    let named = |(spec, record): (&TargetSpec, _)| {
        (masked_record(&spec.to_string()), Store::named_by(record))
    };
    targets.records().map(named).collect()
}

/// Returns whether a run has tested another store than the `earlier` runs of its target.
pub(super) fn is_other_store(run: &RunRecord, earlier: &[RunRecord]) -> bool {
    changed_store(std::slice::from_ref(run), earlier).is_some()
}

/// Rules out a pass if the runs have tested different stores, as after a rebuild in the middle of a suite, or
/// if a wrapper script has chosen another program.
pub(super) fn require_one_store(records: &[RunRecord], goals: &mut SuitePlan) {
    let (old, new): (Vec<RunRecord>, Vec<RunRecord>) = records.iter().cloned().partition(is_old);
    if let Some(difference) = changed_store(&old, &old).or_else(|| changed_store(&new, &new)) {
        let why = format!("the store changed between the tests: {difference}; start again");
        goals.add_gap(Cause::Setup, why);
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::RunId;

    use super::*;
    use crate::testing::passed_run;

    #[test]
    fn a_rebuild_between_two_tests_rules_out_a_pass_whatever_their_settings() {
        let gaps = |hashes: [&str; 2]| {
            let runs = [("a", hashes[0]), ("b", hashes[1])].map(|(mode, hash)| {
                let mut run = passed_run(RunId::own(mode));
                run.target.settings.insert("mode".into(), mode.into());
                let (name, sha256, path) = ("kv".into(), hash.into(), Some("/bin/kv".into()));
                run.loaded.push(LoadedFile { name, sha256, path, is_module: false });
                run
            });
            let mut goals = SuitePlan::default();
            require_one_store(&runs, &mut goals);
            goals.gaps.len()
        };

        assert_eq!((gaps(["1", "1"]), gaps(["1", "2"])), (0, 1));
    }
}
