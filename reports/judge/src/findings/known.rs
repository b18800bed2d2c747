//! Matches findings against known bugs.
//!
//! For example, `{ symptoms: lost-write, under: [disk-torn] }` matches a loss that was proven after a
//! torn write. It matches no other symptom, and nothing in a run without torn writes.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::log_line::{occurs, template};
use splitbrain_record::quantity::Time;
use splitbrain_record::{Check, CheckName, Event, Finding, KnownBug, Outcome, RunSetup, Symptom};

use super::context::Context;

/// How the message of a crash begins if only a log shows it.
pub(super) const LOGGED: &str = "logged: ";

/// Fills in the entries that match a finding. `is_logged` says whether an entry's `log` text appeared
/// where it counts for this finding.
pub(super) fn matched(
    finding: Finding,
    setup: &RunSetup,
    is_logged: impl Fn(&str) -> bool,
) -> Finding {
    let matches = |bug: &&KnownBug| {
        bug.symptoms.contains(&finding.symptom)
            && bug.affects(&setup.target.version)
            && bug.under.is_subset(&finding.faults)
            && bug.within.is_none_or(|limit| stays_within(&finding, limit))
            && bug.message.as_ref().is_none_or(|pattern| says(&finding, pattern))
            && bug.log.as_deref().is_none_or(&is_logged)
    };

    // Another entry for the same failure must not lift a deadline.
    let tolerated = setup.known.iter().filter(|bug| !bug.artifact).filter(matches);
    let bug = tolerated.min_by_key(|bug| !has_expired(bug, setup)).cloned();
    let resembles = setup.bugs.iter().chain(&setup.known).find(matches).cloned();
    Finding { resembles: resembles.filter(|_| bug.is_none()), bug, ..finding }
}

fn stays_within(finding: &Finding, limit: Time) -> bool {
    finding.symptom != Symptom::Anomaly(AnomalyKind::LostWrite)
        || finding.reach.is_some_and(|reach| u128::from(reach.0) <= limit.duration().as_micros())
}

/// Returns the `message` that matches this crash and no other: its words and where they came from, and a
/// `$` to say that there are no more.
pub(super) fn exact_pattern(crash: &Finding) -> Option<String> {
    let message = crash.message.as_ref()?;
    let prefix = if crash.is_only_logged() { LOGGED } else { "" };
    let mut pattern = template(&format!("{prefix}{message}"))?;

    // The outermost frame is least likely to be a helper that many crashes share. Its line may move.
    let frame = crash.frames.last().filter(|frame| !message.contains(*frame));
    let function =
        frame.and_then(|frame| template(frame.rsplit_once('(').map_or(frame, |it| it.0)));
    pattern.extend(function.map(|function| format!(" at {function}")));
    Some(pattern + "$")
}

fn says(finding: &Finding, pattern: &str) -> bool {
    let is_crash = finding.symptom == Symptom::Check(CheckName::NoCrash);
    match &finding.message {
        _ if is_crash && pattern.ends_with('$') => {
            exact_pattern(finding).as_deref() == Some(pattern)
        }
        // An entry for a panic that the process survives must not cover its death.
        Some(message) if finding.is_only_logged() => occurs(pattern, &format!("{LOGGED}{message}")),
        // The exit status is the same for most crashes.
        Some(message) if is_crash => occurs(pattern, message),
        Some(message) => occurs(pattern, message) || occurs(pattern, &finding.what),
        None => occurs(pattern, &finding.what),
    }
}

fn has_expired(bug: &KnownBug, setup: &RunSetup) -> bool {
    bug.until.is_some_and(|until| setup.day > until)
}

/// Returns the processes that logged an entry's `log` text, each as a node and the number of its start.
pub(super) fn logged_by(wanted: &str, run: &Context<'_>) -> BTreeSet<(NodeId, usize)> {
    let logged = run.events.iter().filter_map(|record| match &record.event {
        Event::KnownBugLogged { node, start, text } if text == wanted => Some((*node, *start)),
        _ => None,
    });
    logged.collect()
}

/// Returns the `issue` of each known bug that could have appeared in this run, and whether it did.
pub(crate) fn appearances(findings: &[Finding], run: &Context<'_>) -> BTreeMap<String, bool> {
    let faults = run.dated(Finding::new(Symptom::Anything, ""), None).faults;
    let possible = run.setup.known.iter().filter(|bug| {
        bug.under.is_subset(&faults) && bug.affects(&run.setup.target.version) && !bug.artifact
    });

    // The user can't remove a target's bug, so we don't say that it was absent.
    let own = possible.filter(|bug| !run.setup.bugs.contains(bug));
    let mut by_issue: BTreeMap<_, _> = own.map(|bug| (bug.issue.clone(), false)).collect();
    by_issue.extend(bugs_in(findings).map(|bug| (bug.issue.clone(), true)));
    by_issue
}

/// Requires that no known bug appeared after its `until`. Returns `None` if none appeared.
pub(crate) fn expiry(findings: &[Finding], setup: &RunSetup) -> Option<Check> {
    let check = |outcome| Check::new(CheckName::KnownBugs, "none has expired", outcome);

    if let Some(bug) = bugs_in(findings).find(|bug| has_expired(bug, setup)) {
        let why = format!("{} was to be fixed by {}", bug.issue, bug.until?);
        return Some(check(Outcome::broken(why)));
    }
    let issues: BTreeSet<&str> = bugs_in(findings).map(|bug| bug.issue.as_str()).collect();
    (!issues.is_empty()).then(|| check(Outcome::Held(Vec::from_iter(issues).join(", "))))
}

fn bugs_in(findings: &[Finding]) -> impl Iterator<Item = &KnownBug> {
    findings.iter().filter_map(|finding| finding.bug.as_ref())
}
