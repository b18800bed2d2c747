//! The judge turns a run's events and history into its result.
//!
//! ```text
//! history.jsonl --+--> checks: checkers, gates, evidence --+
//! events.jsonl ---+                                        +--> fold --> result
//!                 +--> expectation ------------------------+
//! ```
//!
//! For example, suppose a run kills the leader, and the final reads are missing an acknowledged
//! write. The lost-write checker's check is then broken. An ordinary run fails, but a canary that
//! expects `lost-write` passes.
//!
//! The judge does no I/O and never reads the clock, so `splitbrain check` always gets the same
//! result from a run's files, on any machine. Start with `fold.rs`, which has the rule, and
//! [`evaluate`], which lists the checks. [`conclude`] then combines the results of all runs into
//! the result for a suite or a search.

mod applicable;
pub mod checks;
mod consequences;
mod exit_code;
mod expectation;
mod facts;
mod fold;
pub mod known;
pub mod measure;
pub mod ongoing;
mod overload;
mod recheck;
mod remarks;
mod suite;
#[cfg(test)]
mod tests;
mod tolerated;
pub mod violation;
pub mod wording;
mod workloads;

use std::borrow::Cow;

pub use applicable::not_applicable;
pub use checks::assertions::assertion_coverage;
pub use checks::evidence::successes_required;
use consistency_checker::check::summary;
pub use exit_code::ExitCode;
pub use overload::was_overloaded;
pub use recheck::recheck;
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::{History, Micros};
pub use suite::{conclude, conclude_run, worst};
use thiserror::Error;
pub use workloads::with_workloads;

use splitbrain_record::{
    Cause, Check, CheckName, Event, EventRecord, FaultRecord, Opinion, Outcome, RunRecord,
    RunResult, Settling,
};

use self::facts::Facts;
use crate::checks::{
    assertions, audit, built_in, checkers, command_evidence, commands, completed, effect, evidence,
    gates, instruments, invariants, prediction, progress, recovery, serving, user_checks,
};
use crate::measure::main_anomaly::main_anomaly;
use crate::measure::{MeasureInput, availability, latency, operations};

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
    let mut expectation = expectation::for_run(&run, &judgements);

    // Reduce the anomaly that we'll report to the few operations that prove it, and have a second,
    // brute-force checker confirm them.
    let main_kind = expectation.main_kind(&judgements);
    let shown = main_anomaly(&judgements, main_kind);
    let (recheck, minimal) = shown.map(|shown| recheck(history, shown)).unzip();
    let is_disputed =
        recheck.as_ref().is_some_and(|second| second.opinion == Opinion::Contradicted);
    let proven = if is_disputed { &[] } else { &judgements[..] };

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

    let known_bugs = known::appearances(&run, &judgements, &checks);
    checks.extend(known::expiry(&run, &judgements, &checks));
    if known_bugs.values().any(|has_appeared| *has_appeared) {
        expectation::after_known_bug(&mut expectation, &run, &checks);
    }

    let verdicts = judgements.iter().map(|judgement| judgement.verdict);
    let verdict = verdicts.reduce(Verdict::and).unwrap_or(Verdict::Unknown);
    let remarks = remarks::all(&run, &judgements);
    let measured = RunRecord { remarks, ..record_measurements(run) };
    let checked = RunRecord { checks, known_bugs, verdict, judgements, recheck, ..measured };
    let mut record = fold::decided(RunRecord { expectation, ..checked });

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
        alongside: Vec::new(),
        verdict: Verdict::Unknown,
        ..run
    })
}

/// Returns the history with its [`ongoing::final_header`].
fn with_final_members<'h>(events: &[EventRecord], history: &'h History) -> Cow<'h, History> {
    let header = ongoing::final_header(events, &history.header);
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
    checks.extend(run.setup.gates.iter().map(|gate| gates::check(gate, run, judgements)));
    checks.extend(progress::gate(run));
    if run.has_history() {
        checks.push(serving::gate(run));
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

/// Returns the faults with their effects and measurements filled in.
fn measured_faults(run: &Facts<'_>, judgements: &[Judgement]) -> Vec<FaultRecord> {
    let has_anomaly = judgements.iter().any(|judgement| judgement.verdict == Verdict::Fail);
    let with_effect = |fault: &FaultRecord| FaultRecord {
        effect: effect::assess(fault, run, has_anomaly),
        ..fault.clone()
    };
    let faults = &run.faults.iter().map(with_effect).collect::<Vec<_>>();

    if !run.has_history() {
        return faults.clone();
    }

    let Facts { history, events, .. } = *run;
    measure::measured_faults(MeasureInput { history, load: run.load(), events, faults, judgements })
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

    let whole_run = measure::Window { from: Micros(0), to: measure::END };
    let starved = run.starvation().within(if load.length().0 > 0 { load } else { whole_run });

    RunRecord {
        resources,
        starved,
        fault_classes: run.fault_classes(),
        load: load.length(),
        load_began: load.from,
        commands: commands::stats(&run),
        incidents: [assertions::incidents(&run), commands::incidents(&run)].concat(),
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
