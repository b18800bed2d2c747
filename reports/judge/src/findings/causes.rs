//! The one rule that groups findings, within a run and across runs: a cause is whatever one entry in
//! `known` would cover.
//!
//! For example, suppose one run loses a write after a power failure, and another after a power failure
//! and a partition. The first run's entry covers both, so they have one cause. A run that loses a write
//! after only a partition has another.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use splitbrain_record::log_line::template;
use splitbrain_record::quantity::Time;
use splitbrain_record::{CheckName, FaultClass, FaultKind, FaultName, Finding, KnownBug, Symptom};

use super::consequences::{explains, forks_the_log, stall_rank};
use super::known::{LOGGED, exact_pattern};
use super::severity::{Severity, are_alike};
use crate::measure::main_anomaly::rank;

const CRASH: Symptom = Symptom::Check(CheckName::NoCrash);
const LOSS_MARGIN_MS: u64 = 500;
const TORN: FaultName = FaultName::Kind(FaultKind::DiskTorn);

/// Returns the causes among the findings that fail a run, most severe first. We leave out each finding
/// that follows from another.
pub fn causes<'a>(failures: impl Iterator<Item = &'a Finding>) -> Vec<&'a Finding> {
    let mut failures: Vec<&Finding> = failures.collect();
    failures.sort_by_key(|finding| {
        let anomaly = finding.symptom.anomaly().map(|kind| (!forks_the_log(kind), rank(kind)));
        let stall = (stall_rank(&finding.symptom), Reverse(finding.outage));
        (Severity::for_finding(finding), anomaly, stall, finding.proven)
    });

    let mut causes: Vec<&Finding> = Vec::new();
    for finding in failures {
        let is_behind = |cause: &&Finding| {
            let is_repetition = cause.symptom == finding.symptom && has_same_cause(cause, finding);
            (explains(cause, finding) || is_repetition)
                && most_telling(&cause.faults).is_subset(&finding.faults)
        };
        if !causes.iter().any(is_behind) {
            causes.push(finding);
        }
    }
    causes
}

/// Groups items by the cause that each has. The first item in a group has the fewest kinds of fault
/// before its cause, and is the best example.
pub fn group<T>(mut items: Vec<T>, cause: impl Fn(&T) -> &Finding) -> Vec<Vec<T>> {
    items.sort_by_key(|item| cause(item).faults.iter().filter(|name| is_telling(name)).count());

    let mut groups: Vec<Vec<T>> = Vec::new();
    for item in items {
        match groups.iter_mut().find(|group| has_same_cause(cause(&group[0]), cause(&item))) {
            Some(group) => group.push(item),
            None => groups.push(vec![item]),
        }
    }
    groups
}

/// Returns whether `other` belongs to the group that `first` begins.
pub fn has_same_cause(first: &Finding, other: &Finding) -> bool {
    // A program's last words identify a bug better than the faults before them do.
    let is_identified = first.message.is_some()
        && matches!(first.symptom, Symptom::Check(CheckName::NoCrash | CheckName::Command(_)));

    are_alike(&first.symptom, &other.symptom)
        && (pattern(first), &first.frames) == (pattern(other), &other.frames)
        && (is_identified || most_telling(&first.faults).is_subset(&other.faults))
}

/// Returns the narrowest entry for `known` that covers a group, whose example is the run `test`. There
/// is none for a failure that needs no fault, because tolerating it would blind every test. Nor is there
/// one for a crash that gave no reason, because it would cover other crashes.
pub fn entry(group: &[&Finding], test: &str) -> Option<KnownBug> {
    let first = group.first()?;
    let is_unexplained = first.symptom == CRASH && first.message.is_none();
    let is_baseline = group.iter().any(|finding| finding.is_baseline);
    if is_baseline || is_unexplained || !KnownBug::can_name(&first.symptom) {
        return None;
    }

    let symptoms: BTreeSet<Symptom> = group.iter().map(|finding| finding.symptom.clone()).collect();
    let faults = group.iter().fold(first.faults.clone(), |common, other| &common & &other.faults);
    let issue = first.resembles.as_ref().map(|bug| bug.issue.clone());
    Some(KnownBug {
        symptoms: symptoms.into_iter().collect(),
        under: most_telling(&faults),
        within: loss_limit(group),
        tests: Vec::new(),
        versions: Vec::new(),
        message: if first.symptom == CRASH { exact_pattern(first) } else { pattern(first) },
        log: None,
        issue: issue.unwrap_or(format!("{}, found by {test}", first.symptom)),
        until: None,
        artifact: false,
    })
}

/// Returns how far a group's entry lets a loss reach. The next run may lose a little more than we saw.
fn loss_limit(group: &[&Finding]) -> Option<Time> {
    let seen = group.iter().filter_map(|finding| finding.reach).max()?;
    let millis = (2 * seen.0 / 1000 + LOSS_MARGIN_MS).next_multiple_of(100);
    Some(Time::from_millis(u32::try_from(millis).unwrap_or(u32::MAX)))
}

/// Returns whether a crash left nothing but its exit status, so that we can't tell it from any other.
pub fn is_silent_crash(finding: &Finding) -> bool {
    finding.symptom == CRASH && finding.message.is_none() && finding.last_line.is_none()
}

/// Returns the words that tell a finding from others with its symptom.
fn pattern(finding: &Finding) -> Option<String> {
    match &finding.message {
        Some(message) if finding.is_only_logged() => template(&format!("{LOGGED}{message}")),
        Some(message) => template(message),
        // Without a reason, we go by the crash's last line. If it logged nothing, we use its exit status.
        None => template(finding.last_line.as_ref().or(finding.exit.as_ref())?),
    }
}

/// Returns whether we use this name to describe a finding. We use classes, since one flaw usually shows under
/// several faults. But a store can get torn writes wrong, and still survive other power failures.
fn is_telling(name: &FaultName) -> bool {
    matches!(name, FaultName::Class(_)) || *name == TORN
}

/// Describes a set of faults, without the names that follow from another.
fn most_telling(faults: &BTreeSet<FaultName>) -> BTreeSet<FaultName> {
    const POWER_FAILURE: FaultName = FaultName::Class(FaultClass::PowerFailure);

    let mut names = faults.clone();
    names.retain(is_telling);
    if names.contains(&POWER_FAILURE) {
        names.remove(&FaultName::Class(FaultClass::Restart));
    }
    if names.contains(&TORN) {
        names.remove(&POWER_FAILURE);
    }
    names
}
