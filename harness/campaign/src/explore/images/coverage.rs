//! Counts what a search's crash images have covered, from its log alone.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use splitbrain_record::{Examination, ImageCoverage, RunResult};

use crate::campaign::log::Log;
use crate::campaign::trial::Trial;
use crate::plans::catalog::CRASH_IMAGES;

/// Returns whether a run was recorded from its first start.
pub(crate) fn is_recording(trial: &Trial) -> bool {
    trial.has_part(CRASH_IMAGES)
}

/// Returns whether a run started only the crashed node.
pub(crate) fn is_lone_start(trial: &Trial) -> bool {
    trial.cut.as_ref().is_some_and(|cut| cut.image.examination == Examination::LoneStart)
}

/// Returns the image plans that have passed or failed, by name.
pub(crate) fn decided_images(log: &Log) -> HashSet<&str> {
    let decided = log.images().filter(|(trial, _)| trial.is_conclusive());
    decided.map(|(trial, _)| trial.plan.as_str()).collect()
}

/// Counts a search's crash images. Returns `None` if it recorded nothing.
pub(crate) fn coverage(log: &Log) -> Option<ImageCoverage> {
    let recorded = || log.trials.iter().filter(|trial| trial.recording.is_some());
    let recordings = || log.trials.iter().filter_map(|trial| trial.recording.as_ref());
    recordings().next()?;

    let classes: HashSet<&u64> = recordings().flat_map(|recording| &recording.classes).collect();
    let offered: u64 = recordings().map(|recording| recording.images).sum();
    let decided = || log.images().filter(|(trial, _)| trial.is_conclusive());
    let tested = || decided().filter(|(_, cut)| cut.is_counted).map(|(trial, _)| trial);

    Some(ImageCoverage {
        recordings: recorded().filter(|trial| trial.cut.is_none()).count(),
        recoveries: recorded().filter(|trial| trial.cut.is_some()).count(),
        classes: classes.len(),
        images: offered - log.header.duplicate_images,
        tested: count_plans(tested()),
        failed: count_plans(tested().filter(|trial| trial.result == RunResult::Fail)),
        lone_starts: count_plans(
            decided().map(|(trial, _)| trial).filter(|trial| is_lone_start(trial)),
        ),
        crashes: decided().map(|(_, cut)| cut.image.crash).collect(),
        gaps: recordings().flat_map(|recording| recording.gaps.clone()).collect(),
    })
}

fn count_plans<'a>(trials: impl Iterator<Item = &'a Trial>) -> u64 {
    trials.map(|trial| &trial.plan).collect::<BTreeSet<_>>().len() as u64
}

/// Returns the total run time spent so far on crash images (including recording), and on the search's
/// own plans.
pub(crate) fn time_spent(log: &Log) -> (Duration, Duration) {
    let sum = |serves_images: bool| {
        let trials = log
            .trials
            .iter()
            .filter(|trial| !trial.has_part(crate::standard::STANDARD))
            .filter(|trial| (trial.cut.is_some() || is_recording(trial)) == serves_images);
        Duration::from_micros(trials.map(|trial| trial.took.0).sum())
    };
    (sum(true), sum(false))
}
