//! The single rule that turns a run's checks into its result. Nothing changes the result
//! afterwards. The first step that applies wins:
//!
//! 1. If a check is broken and has no excuse, the run fails.
//! 2. If any other check is not accepted, its cause sets the result, usually undecided.
//! 3. If a canary's expected symptom is missing, the run fails.
//! 4. Otherwise, the run passes.
//!
//! For example, a run with a lost write fails even if one of its faults had no effect. Without the
//! lost write, the same run would be undecided.

use splitbrain_record::{Cause, Check, CheckName, Finding, RunRecord, RunResult, Symptom};

use crate::wording;

/// The step of the rule that decided a run.
enum Decision<'a> {
    Broken(&'a Check),
    Unknown(&'a Check, Cause),
    Missing(Symptom),
    Passed,
}

/// Applies the rule in `docs/reference/results.md`.
fn fold(run: &RunRecord) -> Decision<'_> {
    // Users know their own checks best, so we name those first.
    let broken = run.checks.iter().filter(|check| check.is_failure());
    if let Some(check) = broken.min_by_key(|check| !check.name.is_user_defined()) {
        return Decision::Broken(check);
    }

    // If an expected symptom is missing, any unknown check could be hiding it, so none is waived.
    let shown: Vec<Symptom> = run.checks.iter().flat_map(Check::symptoms).collect();
    let missing = run.expect.symptom().filter(|symptom| !shown.contains(symptom));
    let is_open =
        |check: &&Check| !check.is_accepted() || (missing.is_some() && check.outcome.is_unknown());

    // A broken check is only open if our own instruments may have broken it.
    let open = run.checks.iter().filter(is_open);
    let unknown = open.map(|check| (check, check.outcome.cause().unwrap_or(Cause::FaultMissed)));
    if let Some((check, cause)) = unknown.min_by_key(|(_, cause)| *cause) {
        return Decision::Unknown(check, cause);
    }

    missing.map_or(Decision::Passed, Decision::Missing)
}

/// Fills in a record's result from its checks and their excuses.
pub(crate) fn decided(record: RunRecord) -> RunRecord {
    let (result, why) = match fold(&record) {
        Decision::Broken(check) => (RunResult::Fail, why_broken(check, &record)),
        Decision::Unknown(check, cause) if check.outcome.is_broken() => {
            (cause.result(), why_artifact(check, &record.findings))
        }
        Decision::Unknown(check, cause) => (cause.result(), why_unknown(check, cause)),
        Decision::Missing(symptom) => (RunResult::Fail, why_missing(&symptom, &record)),
        Decision::Passed => (RunResult::Pass, why_passed(&record)),
    };
    RunRecord { result, why, ..record }
}

fn why_broken(check: &Check, run: &RunRecord) -> String {
    let Check { name, rule, outcome, .. } = check;
    match name {
        CheckName::Assertion(message) => {
            return format!("assertion \"{message}\" {}", outcome.text());
        }
        CheckName::Command(_) => return outcome.text().to_string(),
        CheckName::User(name) => return format!("your check script {name} failed"),
        _ if name.is_gate() => {
            return format!("gate {name}: {} (required: {rule})", outcome.text());
        }
        _ => {}
    }
    let Some(expected) = run.expect.symptom() else { return outcome.text().to_string() };

    let unexpected = check.symptoms().into_iter().filter(|symptom| run.fails_for(symptom));
    let unexpected =
        wording::row(&unexpected.map(|symptom| symptom.to_string()).collect::<Vec<_>>());
    format!("expected {expected}, but not {unexpected}: {}", outcome.text())
}

fn why_artifact(check: &Check, findings: &[Finding]) -> String {
    let mut bugs = findings.iter().filter_map(|finding| finding.resembles.as_ref());
    let how = bugs.find(|bug| bug.artifact).map(|bug| format!(": {}", bug.issue));
    format!(
        "{}, but Splitbrain may have caused that{}",
        check.outcome.text(),
        how.unwrap_or_default()
    )
}

fn why_unknown(check: &Check, cause: Cause) -> String {
    let Check { name, rule, outcome, .. } = check;
    let text = outcome.text();
    match (name, cause) {
        (_, Cause::HarnessBug | Cause::Setup) => text.to_string(),
        (
            CheckName::Completed
            | CheckName::Network
            | CheckName::FaultsTookEffect
            | CheckName::Command(_)
            | CheckName::AssertionLines,
            _,
        ) => text.to_string(),
        // This text names the command that hung.
        (CheckName::Operations | CheckName::TrafficIntoFaults, Cause::NoResponse) => {
            text.to_string()
        }
        (CheckName::AnyFault, _) => format!("no fault took effect ({text})"),
        (CheckName::Checker(_), _) => format!("{name}: {text}"),
        _ if name.is_gate() => format!("gate {name} ({rule}) is unknown: {text}"),
        _ => format!("not enough evidence for {name}: required {rule}, got {text}"),
    }
}

fn why_missing(symptom: &Symptom, record: &RunRecord) -> String {
    match symptom {
        Symptom::Check(name) if record.check(name).is_none() => {
            format!("{name} was expected to fail, but was never evaluated")
        }
        Symptom::Check(name) => format!("{name} held, but was expected to fail"),
        _ if record.faults.is_empty() => format!("no {symptom} was found"),
        _ => format!("no {symptom} was found although every fault took effect"),
    }
}

fn why_passed(record: &RunRecord) -> String {
    let known: Vec<_> = record.known_bugs_seen().into_iter().collect();
    match record.expect.symptom() {
        None if known.is_empty()
            && record.findings.iter().any(|finding| finding.provocation.is_none()) =>
        {
            "only the consequences of a known bug in another workload".to_string()
        }
        None if !known.is_empty() => format!("only known bugs: {}", known.join(", ")),
        None if !record.commands.is_empty() => "every assertion and every gate held".to_string(),
        None => "every checker and every gate passed".to_string(),
        Some(Symptom::Check(name)) => format!("{name} failed, as predicted"),
        Some(symptom) => format!("found {symptom}, as predicted"),
    }
}
