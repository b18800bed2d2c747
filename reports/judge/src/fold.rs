//! The single rule that turns a run's checks into its result. Nothing changes the result
//! afterwards. The first step that applies wins:
//!
//! 1. If a check is broken and we didn't expect that, the run fails.
//! 2. If a required check is unknown, its cause sets the result, usually undecided.
//! 3. If a canary's expected symptom is missing, the run fails.
//! 4. Otherwise, the run passes.
//!
//! For example, a run with a lost write fails even if one of its faults had no effect. Without the
//! lost write, the same run would be undecided.

use splitbrain_record::{Cause, Check, CheckName, Expectation, RunRecord, RunResult, Symptom};

/// The step of the rule that decided a run.
enum Decision<'a> {
    Broken(&'a Check),
    Unknown(&'a Check, Cause),
    Missing(&'a Symptom),
    Passed,
}

/// Applies the rule in `docs/reference/results.md`.
fn fold<'a>(checks: &'a [Check], expectation: &'a Expectation) -> Decision<'a> {
    // Users know their own checks best, so we name those first.
    let broken =
        checks.iter().filter(|check| check.outcome.is_broken() && !expectation.accepts(check));
    if let Some(check) = broken.min_by_key(|check| !check.name.is_user_defined()) {
        return Decision::Broken(check);
    }

    // If an expected symptom is missing, any unknown check could be hiding it, so no check is
    // optional.
    let shown: Vec<Symptom> = checks.iter().flat_map(Check::symptoms).collect();
    let missing = expectation.must_break.iter().find(|symptom| !shown.contains(symptom));
    let required = checks.iter().filter(|check| missing.is_some() || !expectation.accepts(check));
    let unknown = required.filter_map(|check| Some((check, check.outcome.cause()?)));
    if let Some((check, cause)) = unknown.min_by_key(|(_, cause)| *cause) {
        return Decision::Unknown(check, cause);
    }

    missing.map_or(Decision::Passed, Decision::Missing)
}

/// Fills in a record's result from its checks and its expectation.
pub(crate) fn decided(record: RunRecord) -> RunRecord {
    let (result, why) = match fold(&record.checks, &record.expectation) {
        Decision::Broken(check) => (RunResult::Fail, why_broken(check, &record.expectation)),
        Decision::Unknown(check, cause) => (cause.result(), why_unknown(check, cause)),
        Decision::Missing(symptom) => (RunResult::Fail, why_missing(symptom, &record)),
        Decision::Passed => (RunResult::Pass, why_passed(&record)),
    };
    RunRecord { result, why, ..record }
}

fn why_broken(check: &Check, expectation: &Expectation) -> String {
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
    if expectation.must_break.is_empty() {
        return outcome.text().to_string();
    }

    let unexpected = list(&expectation.unexpected(check));
    format!("expected {}, but not {unexpected}: {}", list(&expectation.must_break), outcome.text())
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
    match record.expectation.must_break.first() {
        None if !known.is_empty() => format!("only known bugs: {}", known.join(", ")),
        None if !record.commands.is_empty() => "every assertion and every gate held".to_string(),
        None => "every checker and every gate passed".to_string(),
        Some(Symptom::Check(name)) => format!("{name} failed, as predicted"),
        Some(symptom) => format!("found {symptom}, as predicted"),
    }
}

fn list<'a>(symptoms: impl IntoIterator<Item = &'a Symptom>) -> String {
    super::wording::row(&symptoms.into_iter().map(Symptom::to_string).collect::<Vec<_>>())
}
