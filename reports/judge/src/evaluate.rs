//! Judges one workload of a run: lists its checks, describes its findings, and applies the excuses and
//! the fold.

use std::borrow::Cow;

use consistency_checker::check::summary;
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::{History, Micros};
use splitbrain_record::{
    Cause, Check, CheckName, Event, EventRecord, Opinion, Outcome, RunRecord, RunResult, Settling,
    Symptom, Window,
};
use thiserror::Error;

use crate::applicable::not_applicable;
use crate::checks::effect::measured_faults;
use crate::checks::{
    assertions, audit, built_in, checkers, command_evidence, commands, completed, evidence, gates,
    instruments, invariants, membership, prediction, progress, recovery, serving, user_checks,
};
use crate::facts::Facts;
use crate::findings::{describe, known};
use crate::header::final_header;
use crate::measure::main_anomaly::main_anomaly;
use crate::measure::{self, availability, latency, operations};
use crate::recheck::recheck;
use crate::{excuses, fold, remarks};

/// The judge's output for one run.
#[derive(Debug)]
pub struct Evaluation {
    /// The run's entry in `summary.json`.
    pub record: RunRecord,
    /// After a violation, the contents of `minimal.jsonl`: just the operations that prove it.
    pub minimal: Option<String>,
}

/// The events have no [`Event::Setup`], so the criteria are unknown.
#[derive(Debug, Error)]
#[error("the events do not start with a run's setup")]
pub struct MissingSetup;

/// Judges one of a run's workloads. Anything after an
/// [`InstrumentFailed`](splitbrain_record::Event::InstrumentFailed) event is ignored, unless the
/// whole run passes with no broken check.
pub fn evaluate(events: &[EventRecord], history: &History) -> Result<Evaluation, MissingSetup> {
    let whole = evaluate_all(events, history)?;
    let is_unharmed = whole.record.result == RunResult::Pass
        && !whole.record.checks.iter().any(|check| check.outcome.is_broken());

    match instruments::before_failure(events, history) {
        Some((events, history)) if !is_unharmed => evaluate_all(&events, &history),
        _ => Ok(whole),
    }
}

fn evaluate_all(events: &[EventRecord], history: &History) -> Result<Evaluation, MissingSetup> {
    let history = &*with_final_members(events, history);
    let mut run = Facts::collect(events, history).ok_or(MissingSetup)?;
    let judgements = checkers::judgements(&run);
    let mut findings = describe::anomalies(&judgements, history, &run.context());

    // Reduce the anomaly that we'll report to the few operations that prove it, and have a second,
    // brute-force checker confirm them.
    let main_kind = run.excused(findings.clone(), Vec::new()).main_kind();
    let shown = main_anomaly(&judgements, main_kind);
    let (recheck, minimal) = shown.map(|shown| recheck(history, shown)).unzip();
    let is_disputed =
        recheck.as_ref().is_some_and(|second| second.opinion == Opinion::Contradicted);
    let proven = if is_disputed { &[] } else { &judgements[..] };
    findings.retain(|_| !is_disputed);

    run.faults = measured_faults(&run, &judgements);

    // Order matters: if several checks could explain the result, we name the first.
    let mut checks = vec![completed::check(&run, &judgements)];
    checks.extend(checkers::checks(&run, &judgements, main_kind, recheck.as_ref()));
    checks.extend(assertions::checks(&run));
    checks.extend(commands::checks(&run));
    checks.extend(all_gates(&run, proven));
    checks.extend(run.network.check());
    checks.extend(all_evidence(&run, proven));

    let ruled_out = not_applicable(run.setup);
    checks.retain(|check| ruled_out.iter().all(|other| other.name != check.name));
    checks.extend(ruled_out);

    // The checker's summary also says when the main anomaly happened, and during which fault.
    let main = shown.map(|shown| Symptom::Anomaly(shown.anomaly.kind));
    if let Some(finding) =
        findings.iter_mut().find(|finding| Some(&finding.symptom) == main.as_ref())
        && let Some(check) = checks.iter().find(|check| describe::breaks(finding, check))
    {
        finding.what = check.outcome.text().to_string();
    }

    let context = run.context();
    let incidents = [assertions::incidents(&run), commands::incidents(&run)].concat();
    let crashes = run.crashes_found.iter();
    findings.extend(
        crashes.filter(|crash| checks.iter().any(|check| describe::breaks(crash, check))).cloned(),
    );
    findings.extend(describe::gates(&checks, &incidents, &context));

    let expiry = Vec::from_iter(known::expiry(&findings, run.setup));
    findings.extend(describe::gates(&expiry, &[], &context));
    checks.extend(expiry);

    let verdicts = judgements.iter().map(|judgement| judgement.verdict);
    let verdict = verdicts.reduce(Verdict::and).unwrap_or(Verdict::Unknown);
    let known_bugs = known::appearances(&findings, &context);
    let remarks = remarks::all(&run, &judgements);
    let (quotes, has_hidden_exit) = (remarks::quotes(&run), remarks::has_hidden_exit(&run));
    let measured = RunRecord {
        remarks,
        quotes,
        has_hidden_exit,
        incidents,
        known_bugs,
        ..record_measurements(run)
    };
    let checked = RunRecord { checks, findings, verdict, judgements, recheck, ..measured };
    let mut record = fold::decided(excuses::apply_alone(checked));

    if record.result == RunResult::Fail && verdict == Verdict::Fail {
        record.levels = describe_levels(history, &record.judgements);
    }
    Ok(Evaluation { record, minimal: minimal.flatten() })
}

/// Returns the record for a run that has no files to judge. `run` only identifies the run.
pub fn without_files(run: RunRecord, cause: Cause, why: String) -> RunRecord {
    let check = Check::new(CheckName::Completed, completed::RULE, Outcome::Unknown(cause, why));
    fold::decided(RunRecord {
        checks: vec![check],
        findings: Vec::new(),
        alongside: Vec::new(),
        verdict: Verdict::Unknown,
        ..run
    })
}

/// Returns the history with its [`final_header`].
fn with_final_members<'h>(events: &[EventRecord], history: &'h History) -> Cow<'h, History> {
    let header = final_header(events, &history.header);
    if header == history.header {
        return Cow::Borrowed(history);
    }
    Cow::Owned(History { header, ..history.clone() })
}

fn all_gates(run: &Facts<'_>, judgements: &[Judgement]) -> Vec<Check> {
    if recovery::is_lone_start(run) {
        return built_in::no_crash(run);
    }

    let mut checks = invariants::gates(run);
    checks.extend(built_in::gates(run));
    checks.extend(membership::gate(run));
    checks.extend(run.setup.gates.iter().map(|gate| gates::check(gate, run, judgements)));
    checks.extend(progress::gate(run));
    if run.has_history() {
        checks.extend(serving::gates(run));
    }
    checks.extend(run.setup.checks.iter().map(|name| user_checks::check(name, run)));
    checks.extend(prediction::caused_by_fault(run, judgements));
    checks
}

fn all_evidence(run: &Facts<'_>, judgements: &[Judgement]) -> Vec<Check> {
    if run.setup.image.is_some() {
        return recovery::evidence(run, judgements);
    }

    if run.setup.is_recorded {
        return Vec::new();
    }

    let plan_checks = evidence::plan_checks(run);
    if run.has_history() {
        [evidence::load_checks(run), plan_checks, audit::evidence(run, judgements)].concat()
    } else {
        [command_evidence::checks(run), plan_checks].concat()
    }
}

/// Describes the consistency levels that a failed history satisfies and violates.
fn describe_levels(history: &History, judgements: &[Judgement]) -> Option<String> {
    // The level checks ignore invalid responses, so they would wrongly report the levels as
    // satisfied.
    if history.operations.iter().any(|op| op.outcome.as_invalid().is_some()) {
        return None;
    }
    summary::summarize_judgements(history, judgements).map(|levels| levels.to_string())
}

/// Returns a record with the run's facts and measurements, but no checks.
fn record_measurements(run: Facts<'_>) -> RunRecord {
    let load = run.load();
    let ok_outside_faults = availability::percent_outside_faults(run.history, load, &run.faults);
    let settled_after = match run.settling {
        Some(Settling::After(time)) => Some(*time),
        _ => None,
    };

    let resources = run.events.iter().find_map(|record| match record.event {
        Event::Used(resources) => Some(resources),
        _ => None,
    });

    let mut loaded = Vec::new();
    for record in run.events {
        if let Event::Loaded(files) = &record.event {
            loaded.extend_from_slice(files);
        }
    }

    let whole_run = Window { from: Micros(0), to: measure::END };
    let starved = run.starvation().within(if load.length().0 > 0 { load } else { whole_run });

    RunRecord {
        resources,
        starved,
        fault_classes: run.fault_classes(),
        load: load.length(),
        load_began: load.from,
        commands: commands::stats(&run),
        consistency: run.history.header.consistency.map(|level| level.to_string()),
        loaded,
        assertions: assertions::coverage(&run),
        user_checks: run.user_checks,
        recovery: measure::longest_recovery(&run.faults),
        unavailability: measure::longest_outage(&run.faults),
        convergence: run.convergence,
        operations: operations::count(run.history),
        latency: latency::summarize(run.history),
        shed: run.shed,
        ok_outside_faults,
        faults: run.faults,
        settled_after,
        regions: run.regions.cloned(),
        live_check: run.live_check,
        ..RunRecord::new(run.setup)
    }
}
