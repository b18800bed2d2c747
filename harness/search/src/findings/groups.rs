//! Groups failed runs by their cause, as far as we can tell.
//!
//! Crashes with the same message and stack frames belong together, and so do a command's failures
//! with the same message. Any other failure joins a group with the same worst symptom, as long as
//! some class of fault came before that symptom in all the group's runs.
//!
//! For example, suppose one run loses a write after a power failure, and another after a power
//! failure and a partition. They form one group. A run that loses a write after only a partition
//! starts a new group. If a symptom has appeared without any fault, it forms only one group.

use std::collections::BTreeSet;

use splitbrain_record::{Crash, FaultClass, Symptom};

use super::log_lines;
use super::symptoms::{Severity, are_alike};
use crate::campaign::log::Log;
use crate::campaign::trial::{Failure, LinePattern, Observation, Trial};

/// One reason why a run failed. A run has one case for its worst anomaly, and one for each distinct
/// crash.
#[derive(Clone, Copy)]
pub(super) struct Case<'a> {
    pub trial: &'a Trial,
    pub failure: &'a Failure,
    pub observation: &'a Observation,
    /// The pattern of the observation's message.
    pub line: Option<LinePattern>,
}

impl<'a> Case<'a> {
    pub(super) fn all_of(trial: &'a Trial) -> Vec<Case<'a>> {
        let Some(failure) = &trial.failure else { return Vec::new() };

        let mut cases = Vec::new();
        for observation in &failure.symptoms {
            if cases.is_empty() || Severity::for_symptom(&observation.symptom) == Severity::Crash {
                // Java wraps the same exception on some code paths.
                let message = observation
                    .message
                    .as_deref()
                    .map(|line| line.trim_start_matches("Caused by: "));
                let line = message.map(log_lines::pattern);
                cases.push(Case { trial, failure, observation, line });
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
        let mut symptoms: Vec<_> =
            observations.map(|observation| observation.symptom.clone()).collect();
        symptoms.dedup();
        symptoms
    }

    /// Returns whether the symptom appeared before any fault, or in a run without any.
    pub(super) fn needs_no_fault(&self) -> bool {
        self.observation.fault_classes.is_empty() && self.trial.cut.is_none()
    }

    /// Returns whether two cases have the same symptom, message and stack frames.
    fn has_same_message(&self, other: &Case<'_>) -> bool {
        self.observation.symptom == other.observation.symptom
            && self.line == other.line
            && self.observation.frames == other.observation.frames
    }

    /// Returns the kind of crash, if the run started from a crash image.
    pub(super) fn crash(&self) -> Option<Crash> {
        Some(self.trial.cut.as_ref()?.image.crash)
    }

    /// Returns whether the run started from a single crash that damaged at most one file.
    pub(super) fn is_simple_image(&self) -> bool {
        self.trial
            .cut
            .as_ref()
            .is_some_and(|cut| cut.image.earlier.is_none() && cut.image.damage.len() <= 1)
    }

    /// Returns whether two cases are identical in everything that we group by.
    pub(super) fn is_like(&self, other: &Case<'_>) -> bool {
        self.has_same_message(other)
            && self.symptoms() == other.symptoms()
            && self.severity() == other.severity()
            && self.observation.fault_classes == other.observation.fault_classes
            && self.crash() == other.crash()
            && self.is_simple_image() == other.is_simple_image()
    }
}

/// The cases that share one cause. The first case is the most severe, with ties going to the fewest
/// fault classes.
pub(super) struct Group<'a>(pub Vec<Case<'a>>);

impl<'a> Group<'a> {
    pub(super) fn explains(&self, case: &Case<'_>) -> bool {
        let first = &self.0[0];
        if first.line.is_some() || case.line.is_some() {
            return first.has_same_message(case);
        }

        let fault_classes = self.fault_classes();
        are_alike(&first.observation.symptom, &case.observation.symptom)
            && (fault_classes.is_empty()
                || !fault_classes.is_disjoint(&case.observation.fault_classes))
    }

    /// Returns the fault classes that all of the group's runs have in common.
    fn fault_classes(&self) -> BTreeSet<FaultClass> {
        let mut common = self.0[0].observation.fault_classes.clone();
        common.retain(|class| {
            self.0.iter().all(|case| case.observation.fault_classes.contains(class))
        });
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
    cases.sort_by_key(|case| {
        (
            case.severity(),
            case.observation.fault_classes.len(),
            case.crash(),
            !case.is_simple_image(),
        )
    });

    let mut groups: Vec<Group<'_>> = Vec::new();
    for case in cases {
        match groups.iter_mut().find(|group| group.explains(&case)) {
            Some(group) => group.0.push(case),
            None => groups.push(Group(vec![case])),
        }
    }
    groups
}
