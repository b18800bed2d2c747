//! Groups failed runs by their cause, as far as it can be seen.
//!
//! Crashes with the same fatal log line have one cause. Any other failure joins a group with the same
//! worst symptom, if some harm is common to all its runs. Their other harms were then not needed.

use std::collections::BTreeSet;

use splitbrain_record::{Crash, FaultClass};

use super::log_lines;
use super::symptoms::{Severity, are_alike, name};
use crate::search::campaign::log::Log;
use crate::search::campaign::trial::{Failure, LinePattern, Observation, Trial};

/// One reason why a run failed. It has one for its worst anomaly, and one for each distinct crash.
#[derive(Clone, Copy)]
pub(super) struct Case<'a> {
    pub trial: &'a Trial,
    pub failure: &'a Failure,
    pub observation: &'a Observation,
    /// The pattern of the fatal line, if this is a crash.
    pub line: Option<LinePattern>,
}

impl<'a> Case<'a> {
    pub(super) fn all_of(trial: &'a Trial) -> Vec<Case<'a>> {
        let Some(failure) = &trial.failure else { return Vec::new() };

        let mut cases = Vec::new();
        for observation in &failure.symptoms {
            if Severity::for_symptom(&observation.symptom) == Severity::Crash {
                let line = observation.fatal_line.as_deref().map(log_lines::pattern);
                cases.push(Case { trial, failure, observation, line });
            } else if cases.is_empty() {
                cases.push(Case { trial, failure, observation, line: None });
            }
        }
        cases
    }

    /// Returns whether nodes that are down or stuck have made acknowledged data unreadable.
    pub(super) fn is_unreadable(&self) -> bool {
        self.failure.is_unreadable
            && Severity::for_symptom(&self.observation.symptom) >= Severity::Crash
    }

    pub(super) fn severity(&self) -> Severity {
        if self.is_unreadable() {
            Severity::Loss
        } else {
            Severity::for_symptom(&self.observation.symptom)
        }
    }

    /// Returns the names of all symptoms of its run, the most severe first.
    pub(super) fn symptoms(&self) -> Vec<String> {
        let mut names: Vec<String> =
            self.failure.symptoms.iter().map(|observation| name(&observation.symptom)).collect();
        names.dedup();
        names
    }

    /// Returns the names of the harms of its run.
    pub(super) fn fault_classes(&self) -> Vec<String> {
        self.failure.fault_classes.iter().map(ToString::to_string).collect()
    }

    /// Returns the kind of crash, if its run has started from a crash image.
    pub(super) fn crash(&self) -> Option<Crash> {
        Some(self.trial.cut.as_ref()?.image.crash)
    }

    /// Returns whether nothing that is used for grouping tells the two apart.
    pub(super) fn is_like(&self, other: &Case<'_>) -> bool {
        self.observation.symptom == other.observation.symptom
            && self.symptoms() == other.symptoms()
            && self.line == other.line
            && self.severity() == other.severity()
            && self.failure.fault_classes == other.failure.fault_classes
            && self.crash() == other.crash()
    }
}

/// The cases of one cause. The first is the most severe, and among those has the fewest harms.
pub(super) struct Group<'a>(pub Vec<Case<'a>>);

impl<'a> Group<'a> {
    pub(super) fn explains(&self, case: &Case<'_>) -> bool {
        let first = &self.0[0];
        if first.line.is_some() || case.line.is_some() {
            return first.line == case.line;
        }

        let fault_classes = self.fault_classes();
        are_alike(&first.observation.symptom, &case.observation.symptom)
            && (fault_classes.is_empty() || !fault_classes.is_disjoint(&case.failure.fault_classes))
    }

    /// Returns the harms that all its runs had.
    fn fault_classes(&self) -> BTreeSet<FaultClass> {
        let mut common = self.0[0].failure.fault_classes.clone();
        common.retain(|class| self.0.iter().all(|case| case.failure.fault_classes.contains(class)));
        common
    }

    /// Returns the names of its plans.
    pub(super) fn plans(&self) -> BTreeSet<&'a str> {
        self.0.iter().map(|case| case.trial.plan.as_str()).collect()
    }

    /// Counts the runs of a plan that have failed for this cause.
    pub(super) fn failures_of(&self, plan: &str) -> usize {
        let trials = self.0.iter().map(|case| case.trial);
        let failed = trials.filter(|trial| trial.plan == plan);
        failed.map(|trial| &trial.name).collect::<BTreeSet<_>>().len()
    }
}

/// Returns the groups of a campaign, the most severe first.
pub(super) fn from_log(log: &Log) -> Vec<Group<'_>> {
    let mut cases: Vec<Case<'_>> = log.trials.iter().flat_map(Case::all_of).collect();
    cases.sort_by_key(|case| (case.severity(), case.failure.fault_classes.len(), case.crash()));

    let mut groups: Vec<Group<'_>> = Vec::new();
    for case in cases {
        match groups.iter_mut().find(|group| group.explains(&case)) {
            Some(group) => group.0.push(case),
            None => groups.push(Group(vec![case])),
        }
    }
    groups
}
