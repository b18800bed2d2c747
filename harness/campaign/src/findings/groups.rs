//! Collects a campaign's failures into the groups that the judge's rule gives them.

use std::collections::BTreeSet;

use splitbrain_judge::findings::{self, Severity, has_same_cause};
use splitbrain_record::{Crash, FaultName, Finding};

use crate::campaign::log::Log;
use crate::campaign::trial::{Failure, FailureCause, Trial};

/// One reason why a run failed.
#[derive(Clone, Copy)]
pub(super) struct Case<'a> {
    pub trial: &'a Trial,
    pub failure: &'a Failure,
    pub cause: &'a FailureCause,
}

impl<'a> Case<'a> {
    pub(super) fn all_of(trial: &'a Trial) -> Vec<Case<'a>> {
        let Some(failure) = &trial.failure else { return Vec::new() };
        failure.causes.iter().map(|cause| Case { trial, failure, cause }).collect()
    }

    pub(super) fn finding(&self) -> &'a Finding {
        &self.cause.finding
    }

    /// Returns whether acknowledged data is unreadable because nodes are down or stuck.
    pub(super) fn is_unreadable(&self) -> bool {
        self.failure.is_unreadable
            && Severity::for_symptom(&self.finding().symptom) >= Severity::Crash
    }

    pub(super) fn severity(&self) -> Severity {
        if self.is_unreadable() {
            Severity::Loss
        } else {
            Severity::for_symptom(&self.finding().symptom)
        }
    }

    /// Returns whether the symptom appeared before any fault, or in a run without any.
    pub(super) fn needs_no_fault(&self) -> bool {
        self.finding().faults.is_empty() && self.trial.cut.is_none()
    }

    /// Returns the classes of the faults before the symptom.
    pub(super) fn classes(&self) -> Vec<&'a FaultName> {
        self.finding().faults.iter().filter(|name| matches!(name, FaultName::Class(_))).collect()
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
        has_same_cause(self.finding(), other.finding())
            && has_same_cause(other.finding(), self.finding())
            && self.failure.symptoms == other.failure.symptoms
            && self.severity() == other.severity()
            && self.classes() == other.classes()
            && self.crash() == other.crash()
            && self.is_simple_image() == other.is_simple_image()
    }
}

/// The cases that share one cause. The first case has the fewest fault classes.
pub(super) struct Group<'a>(pub Vec<Case<'a>>);

impl<'a> Group<'a> {
    pub(super) fn explains(&self, case: &Case<'_>) -> bool {
        has_same_cause(self.0[0].finding(), case.finding())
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
    cases.sort_by_key(|case| (case.severity(), case.crash(), !case.is_simple_image()));

    let groups = findings::group(cases, |case| case.finding());
    let mut groups: Vec<Group<'_>> = groups.into_iter().map(Group).collect();
    groups.sort_by_key(|group| group.0.iter().map(Case::severity).min());
    groups
}
