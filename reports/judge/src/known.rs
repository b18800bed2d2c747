//! Decides what a known bug covers, and suggests the entry that would cover a failure.
//!
//! For example, `{ symptoms: lost-write, under: [disk-torn] }` covers a write that is lost after a torn
//! write, and the stale reads that follow from that loss. It covers nothing in a run without torn writes,
//! and nothing that was proven before the first one.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::{AnomalyKind, Judgement};
use splitbrain_history::{History, Micros};
use splitbrain_record::{
    Check, CheckName, Event, EventRecord, FaultClass, FaultKind, FaultName, KnownBug, Metric,
    Outcome, Restart, RunRecord, RunSetup, Symptom,
};

use crate::expectation::{consequences_of, sets_convergence};
use crate::facts::{Crash, Facts};
use crate::measure::END;
use crate::violation;

const CRASH: Symptom = Symptom::Check(CheckName::NoCrash);
const TORN: FaultName = FaultName::Kind(FaultKind::DiskTorn);

/// The gates that a stalled cluster breaks. Each usually brings the later ones with it.
static STALLS: [Symptom; 4] = [
    Symptom::Check(CheckName::CameBack),
    Symptom::Check(CheckName::Serving),
    Symptom::Check(CheckName::Settled),
    Symptom::Check(CheckName::Progress),
];

/// The fewest characters of a crash message that can tell it from other messages.
const MESSAGE_MIN: usize = 10;

/// Returns the symptoms other than crashes that a known bug covers in this run.
pub(crate) fn covered_by(
    bug: &KnownBug,
    run: &Facts<'_>,
    judgements: &[Judgement],
) -> BTreeSet<Symptom> {
    if !is_logged(bug, run, |_, _| true) {
        return BTreeSet::new();
    }

    let mut symptoms = with_consequences(&bug.symptoms, run.setup);
    symptoms.retain(|symptom| {
        *symptom != CRASH && bug.under.is_subset(&faults_before(symptom, run, judgements))
    });
    symptoms
}

/// Returns whether a crash is this known bug. The process that crashed must have logged the bug's text.
pub(crate) fn explains(bug: &KnownBug, crash: &Crash, run: &Facts<'_>) -> bool {
    let has_crashed =
        |node, start| node == crash.node && crash.start.is_none_or(|own| own == start);
    bug.symptoms.contains(&CRASH)
        && bug.under.is_subset(&faults_until(crash.at.unwrap_or(END), run))
        && is_logged(bug, run, has_crashed)
}

/// Returns the `issue` of each known bug that could have appeared in this run, and whether it did.
pub(crate) fn appearances(
    run: &Facts<'_>,
    judgements: &[Judgement],
    checks: &[Check],
) -> BTreeMap<String, bool> {
    let faults = faults_until(END, run);
    let mut by_issue = BTreeMap::new();
    for bug in run.setup.known.iter().filter(|bug| bug.under.is_subset(&faults)) {
        *by_issue.entry(bug.issue.clone()).or_default() |=
            has_appeared(bug, run, judgements, checks);
    }
    by_issue
}

/// Requires that no known bug appeared after its `until`. Returns `None` if none appeared.
pub(crate) fn expiry(run: &Facts<'_>, judgements: &[Judgement], checks: &[Check]) -> Option<Check> {
    let check = |outcome| Check::new(CheckName::KnownBugs, "none has expired", outcome);

    let mut issues = Vec::new();
    for bug in run.setup.known.iter().filter(|bug| has_appeared(bug, run, judgements, checks)) {
        if let Some(until) = bug.until.filter(|until| run.setup.day > *until) {
            return Some(check(Outcome::broken(format!(
                "{} was to be fixed by {until}",
                bug.issue
            ))));
        }
        issues.push(bug.issue.as_str());
    }
    (!issues.is_empty()).then(|| check(Outcome::Held(issues.join(", "))))
}

fn has_appeared(
    bug: &KnownBug,
    run: &Facts<'_>,
    judgements: &[Judgement],
    checks: &[Check],
) -> bool {
    let covered = covered_by(bug, run, judgements);
    checks.iter().flat_map(Check::symptoms).any(|symptom| covered.contains(&symptom))
        || run.crashes.iter().any(|crash| explains(bug, crash, run))
}

fn with_consequences(symptoms: &[Symptom], setup: &RunSetup) -> BTreeSet<Symptom> {
    let anomalies = symptoms.iter().filter_map(Symptom::anomaly);
    let mut all: BTreeSet<Symptom> =
        anomalies.flat_map(|kind| consequences_of(kind, setup)).collect();

    // A loss needs its own entry, or a known divergence would hide a store that never syncs.
    all.remove(&Symptom::Anomaly(AnomalyKind::LostWrite));

    // A forked log can stall a cluster, but so can any other bug. A stall needs its own entry.
    all.retain(|symptom| !STALLS.contains(symptom));
    all.extend(STALLS.iter().skip_while(|stall| !symptoms.contains(stall)).cloned());
    all.extend(symptoms.iter().cloned());

    if all.contains(&Symptom::Anomaly(AnomalyKind::Divergence)) && !sets_convergence(setup) {
        all.insert(Symptom::Check(CheckName::Gate(Metric::Convergence)));
    }
    all
}

/// Returns whether the bug's `log` text, if it has any, was logged. `may_log` takes a node and its start
/// number (1 for the first start), and says whether that process's log counts.
fn is_logged(bug: &KnownBug, run: &Facts<'_>, may_log: impl Fn(NodeId, usize) -> bool) -> bool {
    let Some(wanted) = &bug.log else { return true };
    run.events.iter().any(|record| match &record.event {
        Event::KnownBugLogged { node, start, text } => text == wanted && may_log(*node, *start),
        _ => false,
    })
}

/// Returns the faults that began before a symptom was first proven. Only an anomaly has such a time.
fn faults_before(
    symptom: &Symptom,
    run: &Facts<'_>,
    judgements: &[Judgement],
) -> BTreeSet<FaultName> {
    let proven =
        symptom.anomaly().and_then(|kind| violation::first_proven(kind, judgements, run.history));
    faults_until(proven.unwrap_or(END), run)
}

/// Returns the names of all faults that had begun by `time`, including the audit's restart of all nodes.
fn faults_until(time: Micros, run: &Facts<'_>) -> BTreeSet<FaultName> {
    let begun = run.faults.iter().filter(|fault| fault.requested.is_some_and(|at| at <= time));
    let mut names: BTreeSet<FaultName> = begun.flat_map(FaultName::all_of).collect();

    // A crash image is older than the run's own clock.
    if run.setup.image.is_some() {
        names.extend(run.faults.iter().flat_map(FaultName::all_of));
    }

    if violation::final_restart(run.events).is_some_and(|at| at <= time) {
        names.extend([FaultName::Class(FaultClass::Restart), FaultName::Kind(FaultKind::Kill)]);
        if run.setup.restart == Restart::PowerFailure {
            names.insert(FaultName::Class(FaultClass::PowerFailure));
        }
    }
    names
}

/// One way in which a test failed. A crash is told from others by its message, and any other symptom by the
/// faults before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The narrowest entry for `known` that covers the finding.
    pub entry: KnownBug,
    /// What the entry covers.
    covered: BTreeSet<Symptom>,
    /// All faults before the symptom.
    faults: BTreeSet<FaultName>,
    /// A crash's whole message.
    message: Option<String>,
}

impl Finding {
    /// Returns the findings in a failed run, without the symptoms that follow from an earlier one. `history`
    /// and `events` belong to the workload that `record` itself describes.
    pub fn all_in(record: &RunRecord, history: &History, events: &[EventRecord]) -> Vec<Finding> {
        let Some(run) = Facts::collect(events, history) else { return Vec::new() };

        let mut symptoms = BTreeSet::new();
        for workload in record.workloads() {
            symptoms.extend(
                workload.checks.iter().flat_map(|check| workload.expectation.unexpected(check)),
            );
        }
        symptoms.remove(&Symptom::Check(CheckName::KnownBugs));

        let mut candidates = Vec::new();
        if symptoms.remove(&CRASH) {
            // A node that is down breaks most gates.
            symptoms.retain(|symptom| symptom.anomaly().is_some());
            let crashes = run
                .crashes
                .iter()
                .filter(|crash| !record.expectation.may_crash.contains(&crash.node));
            candidates.extend(crashes.map(|crash| Finding::for_crash(crash, &run, &record.name)));
        }

        // A cause must come before its consequences.
        let mut symptoms: Vec<Symptom> = symptoms.into_iter().collect();
        symptoms.sort_by_key(|symptom| STALLS.iter().position(|stall| stall == symptom));
        for symptom in symptoms {
            let faults = faults_before(&symptom, &run, &record.judgements);
            candidates.push(Finding::new(symptom, faults, run.setup, &record.name));
        }

        let mut findings: Vec<Finding> = Vec::new();
        for candidate in candidates {
            match findings.iter_mut().find(|finding| finding.may_cause(&candidate)) {
                Some(finding) => finding.date_back_to(&candidate),
                None => findings.push(candidate),
            }
        }
        findings
    }

    fn new(symptom: Symptom, faults: BTreeSet<FaultName>, setup: &RunSetup, test: &str) -> Finding {
        // A gate such as `progress` breaks for too many reasons to excuse it in other tests.
        let is_gate = symptom.anomaly().is_none() && symptom != CRASH && !faults.is_empty();
        let entry = KnownBug {
            under: if is_gate { BTreeSet::new() } else { most_telling(&faults) },
            tests: if is_gate { vec![test.to_string()] } else { Vec::new() },
            log: None,
            issue: format!("{symptom}, found by {test}"),
            until: None,
            symptoms: vec![symptom],
        };
        Finding { covered: with_consequences(&entry.symptoms, setup), entry, faults, message: None }
    }

    fn for_crash(crash: &Crash, run: &Facts<'_>, test: &str) -> Finding {
        let faults = faults_until(crash.at.unwrap_or(END), run);
        let mut finding = Finding::new(CRASH, faults, run.setup, test);

        finding.message = run.events.iter().find_map(|record| match &record.event {
            Event::CrashCause { node, line, .. } if *node == crash.node => Some(line.clone()),
            _ => None,
        });
        if let Some(text) = finding.message.as_deref().and_then(constant_part) {
            finding.entry.log = Some(text.to_string());
            finding.entry.under.clear();
        }
        finding
    }

    /// Returns whether `other` is the same finding, or may follow from this one.
    pub fn covers(&self, other: &Finding) -> bool {
        self.may_cause(other) && self.entry.under.is_subset(&other.faults)
    }

    /// Like [`Finding::covers`], but regardless of the faults.
    fn may_cause(&self, other: &Finding) -> bool {
        let has_message =
            |text: &String| other.message.as_ref().is_some_and(|line| line.contains(text));
        self.covered.contains(&other.entry.symptoms[0])
            && self.entry.log.as_ref().is_none_or(has_message)
    }

    /// Forgets the faults that came after a `consequence` in the same run. For example, only the final reads
    /// prove a lost write, but a stale read may have shown the damage long before.
    fn date_back_to(&mut self, consequence: &Finding) {
        if !self.covers(consequence) {
            self.faults = &self.faults & &consequence.faults;
            self.entry.under = most_telling(&self.faults);
        }
    }

    /// Widens the entry to a finding that this one [covers](Finding::covers).
    pub fn absorb(&mut self, other: &Finding) {
        if !self.entry.tests.is_empty() {
            self.entry.tests.extend(other.entry.tests.iter().cloned());
        }
    }

    /// Counts the classes of fault that came before the symptom. The fewer, the simpler the example.
    pub fn complexity(&self) -> usize {
        self.faults.iter().filter(|name| is_telling(name)).count()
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

/// Returns the longest run of words in a log line that will be the same in the next crash. Absolute paths
/// vary, and so do words with a digit, which are times, IDs and addresses.
fn constant_part(line: &str) -> Option<&str> {
    let is_variable = |word: &str| {
        let is_path =
            word.split_once('/').is_some_and(|(before, _)| !before.ends_with(char::is_alphabetic));
        is_path || word.contains(|c: char| c.is_ascii_digit() || c == '…')
    };

    let mut parts = Vec::new();
    let mut start = 0;
    let mut end = 0;
    for word in line.split_inclusive(char::is_whitespace) {
        end += word.len();
        if is_variable(word) {
            start = end;
        }
        parts.push(line[start..end].trim());
    }
    parts.into_iter().max_by_key(|part| part.len()).filter(|part| part.len() >= MESSAGE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_message_is_quoted_without_its_numbers_and_paths() {
        let line = "12:00:01 n2 panic: cannot read the log header in /tmp/data/log at 4096";

        assert_eq!(constant_part(line), Some("panic: cannot read the log header in"));
        assert_eq!(constant_part("sqlite3.Error: disk I/O error"), Some("disk I/O error"));
        assert_eq!(constant_part("error 17"), None);
    }
}
