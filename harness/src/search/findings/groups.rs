//! Groups failed runs by their cause, as far as we can tell.
//!
//! Crashes with the same fatal log line have the same cause. Any other failure joins a group with
//! the same worst symptom, as long as all the group's runs still share a fault class.
//!
//! For example, suppose one run loses a write under a power failure, and another under a power
//! failure plus a partition. They form one group, and we conclude that the partition wasn't needed.
//! A run that loses a write under a partition alone starts a new group.

use std::collections::BTreeSet;

use splitbrain_record::{Crash, FaultClass, Symptom};

use super::log_lines;
use super::symptoms::{Severity, are_alike};
use crate::search::campaign::log::Log;
use crate::search::campaign::trial::{Failure, LinePattern, Observation, Trial};

/// One reason why a run failed. A run has one case for its worst anomaly, and one for each distinct
/// crash.
#[derive(Clone, Copy)]
pub(super) struct Case<'a> {
    pub trial: &'a Trial,
    pub failure: &'a Failure,
    pub observation: &'a Observation,
    /// The fatal line's pattern, if this is a crash.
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

    /// Returns whether acknowledged data is unreadable because nodes are down or stuck.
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

    /// Returns all symptoms in this case's run, most severe first.
    pub(super) fn symptoms(&self) -> Vec<Symptom> {
        let observations = self.failure.symptoms.iter();
        let mut symptoms =
            Vec::from_iter(observations.map(|observation| observation.symptom.clone()));
        symptoms.dedup();
        symptoms
    }

    /// Returns the names of the run's fault classes.
    pub(super) fn fault_classes(&self) -> Vec<String> {
        self.failure.fault_classes.iter().map(ToString::to_string).collect()
    }

    /// Returns the kind of crash, if the run started from a crash image.
    pub(super) fn crash(&self) -> Option<Crash> {
        Some(self.trial.cut.as_ref()?.image.crash)
    }

    /// Returns whether two cases are identical in everything that we group by.
    pub(super) fn is_like(&self, other: &Case<'_>) -> bool {
        self.observation.symptom == other.observation.symptom
            && self.symptoms() == other.symptoms()
            && self.line == other.line
            && self.severity() == other.severity()
            && self.failure.fault_classes == other.failure.fault_classes
            && self.crash() == other.crash()
    }
}

/// The cases that share one cause. The first case is the most severe, with ties going to the fewest
/// fault classes.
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

    /// Returns the fault classes that all of the group's runs have in common.
    fn fault_classes(&self) -> BTreeSet<FaultClass> {
        let mut common = self.0[0].failure.fault_classes.clone();
        common.retain(|class| self.0.iter().all(|case| case.failure.fault_classes.contains(class)));
        common
    }

    /// Returns the group's plans, by name.
    pub(super) fn plans(&self) -> BTreeSet<&'a str> {
        self.0.iter().map(|case| case.trial.plan.as_str()).collect()
    }

    /// Counts how many of a plan's runs failed for this cause.
    pub(super) fn failures_of(&self, plan: &str) -> usize {
        let trials = self.0.iter().map(|case| case.trial);
        let failed = trials.filter(|trial| trial.plan == plan);
        failed.map(|trial| &trial.name).collect::<BTreeSet<_>>().len()
    }
}

/// Returns a campaign's groups, most severe first.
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
