//! Reduces the file operations that a run has recorded to crash points.
//!
//! The method is that of ALICE (Pillai et al., OSDI 2014), applied to a live cluster.

use std::collections::BTreeSet;

use glob::Pattern;
use schemars::JsonSchema;
use serde::Deserialize;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge::measure::END;
use splitbrain_record::{Event, Phase as RunPhase};
use splitbrain_testbed::FileCall;

use super::catalog::CAUSE;
use super::file_names;
use crate::search::campaign::FinishedRun;
use crate::search::campaign::trial::FileOperation;

/// A phase of a node's life. The fault labelled [`CAUSE`] brings about all but the first two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Phase {
    FirstStart,
    Load,
    Task,
    Shutdown,
    Restart,
    CatchUp,
    Election,
}

impl Phase {
    /// Returns whether `node` was in this phase at a time of the run.
    pub(super) fn includes(self, run: &FinishedRun, node: NodeId, at: Micros) -> bool {
        let Some(cause) = run.fault(CAUSE) else {
            let has_load_begun = run.record.load > Micros(0) && at >= run.record.load_began;
            return self == if has_load_begun { Phase::Load } else { Phase::FirstStart };
        };

        let (from, to) = match self {
            Phase::FirstStart | Phase::Load => return false,
            Phase::Task | Phase::Election => (cause.in_force, cause.heal_requested),
            Phase::Shutdown => (cause.requested, cause.in_force),
            Phase::Restart => (cause.heal_requested, cause.healed),
            Phase::CatchUp => (cause.heal_requested, None),
        };
        let is_involved = self == Phase::Election || cause.victims.contains(&node);
        is_involved && (from.unwrap_or(END)..to.unwrap_or(END)).contains(&at)
    }
}

/// One recorded system call.
struct Call<'a> {
    /// The time since the start of the load.
    at: Micros,
    family: FileCall,
    files: &'a [String],
}

/// Returns the distinct file operations of a phase, in the order of their first calls.
pub(super) fn operations(run: &FinishedRun, phase: Phase) -> Vec<FileOperation> {
    let mut calls = Vec::new();
    let mut patterns = BTreeSet::new();
    let audit = Event::Phase(RunPhase::FinalReads);
    for record in run.events.iter().take_while(|record| record.event != audit) {
        let Event::FileCall { node, call, files } = &record.event else { continue };
        patterns.extend(files.iter().map(|file| file_names::pattern(file)));

        // Recovery cannot depend on a file that no longer has a name.
        let is_linked = !files.iter().any(|file| file.ends_with(" (deleted)"));
        if is_linked
            && phase.includes(run, *node, record.us)
            && let Some(family) = FileCall::ALL.into_iter().find(|family| family.name() == call)
        {
            calls.push(Call { at: record.us.saturating_sub(run.record.load_began), family, files });
        }
    }
    distinct(&calls, &patterns)
}

/// Groups calls by their family and file patterns. `patterns` has those of all the store's files.
fn distinct(calls: &[Call<'_>], patterns: &BTreeSet<String>) -> Vec<FileOperation> {
    let mut operations: Vec<FileOperation> = Vec::new();
    for (index, call) in calls.iter().enumerate() {
        let files =
            Vec::from_iter(call.files.iter().map(|file| file_names::pattern_among(file, patterns)));
        if let Some(known) =
            operations.iter_mut().find(|known| known.call == call.family && known.files == files)
        {
            known.count += 1;
            continue;
        }

        // A trigger also counts the other files that the pattern happens to match.
        let glob = Pattern::new(&files[0]).expect("its literal parts are escaped");
        let is_counted = |other: &&Call<'_>| {
            other.family == call.family && other.files.iter().any(|file| glob.matches(file))
        };
        let nth = calls[..=index].iter().filter(is_counted).count() as u32;
        operations.push(FileOperation { call: call.family, files, nth, at: call.at, count: 1 });
    }
    operations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_grouped_by_pattern_and_counted_as_a_trigger_would() {
        let files = ["s.1.tmp", "s.1", "s.2", "s.2.tmp", "s.3"].map(|file| [file.to_string()]);
        let calls =
            files.each_ref().map(|files| Call { at: Micros(0), family: FileCall::Sync, files });

        let found = distinct(&calls, &BTreeSet::new());
        let found = Vec::from_iter(found.iter().map(|one| (one.to_string(), one.nth, one.count)));
        assert_eq!(found, [("sync of s.*.tmp".into(), 1, 2), ("sync of s.*".into(), 2, 3)]);
    }
}
