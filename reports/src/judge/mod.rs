//! The judge: turns the events and the history of a run into its result.
//!
//! ```text
//! history.jsonl --> checkers --> verdict --+
//!       |                                  +--> result --> exit code
//! events.jsonl ---> gates and evidence ----+
//! ```
//!
//! It does no I/O and reads no clock, so `splitbrain check` gets the same result from the files of a
//! run, on any machine and any day. [`evaluate`] judges one workload, [`with_workloads`] combines
//! those of a run, and [`with_controls`] and [`worst`] combine the runs of a suite. [`trial`] has the
//! rules for the runs of a search.

mod audit;
mod baseline;
mod bypass;
mod check_crash;
mod checks;
mod controls;
mod evidence;
mod exit_code;
mod facts;
mod gates;
mod invariants;
mod liveness;
mod missed_data;
mod network;
mod recheck;
mod result;
mod schedule;
mod serving;
pub(crate) mod shards;
#[cfg(test)]
mod tests;
pub mod trial;
pub mod violation;
pub mod wording;
mod workloads;

use splitbrain_workloads::checker::consistency;
use splitbrain_workloads::history::History;
use splitbrain_workloads::judge::{Assessment, Options, judge};
use splitbrain_workloads::verdict::Judgement;
use splitbrain_workloads::verdict::Verdict;
use thiserror::Error;

use crate::measure::fault_coverage::Hit;
use crate::measure::main_anomaly::main_anomaly;
use crate::measure::{MeasureInput, RunMeasures, availability, fault_coverage};
use crate::record::{EventRecord, GateRecord, Opinion, Recheck, RunRecord, RunResult, Settling};
pub use baseline::against_baseline;
pub use controls::with_controls;
pub use evidence::successes_required;
pub use exit_code::{ExitCode, exit_reason, worst};
use facts::Facts;
pub use recheck::recheck;
pub use result::Decision;
use result::Findings;
pub use workloads::with_workloads;

/// The name of the evidence that the faults of a run took effect.
pub const FAULTS_TOOK_EFFECT: &str = "faults-took-effect";

/// The name of the evidence that the faults of a run ended as `until` asks.
pub const WAITS_MET: &str = "waits-met";

/// The output of the judge for one run.
#[derive(Debug)]
pub struct Evaluation {
    /// The run's entry in `summary.json`. A canary is not yet compared with its controls.
    pub record: RunRecord,
    /// After a violation, the content of `minimal.jsonl`: only the operations that prove it.
    pub minimal: Option<String>,
}

/// The events have no [`Event::Setup`](crate::record::Event::Setup), so the criteria are unknown.
#[derive(Debug, Error)]
#[error("the events do not begin with the setup of a run")]
pub struct MissingSetup;

/// Judges a run. Its result combines the *verdict* of the checkers on the history, the *gates*, which are
/// limits on what was measured, and the *evidence* that the run tested enough.
pub fn evaluate(events: &[EventRecord], history: &History) -> Result<Evaluation, MissingSetup> {
    let mut run = Facts::collect(events, history).ok_or(MissingSetup)?;
    let setup = run.setup;

    let Assessment { mut verdict, mut judgements, .. } = judge(history, Options::default());
    // The last reads of an interrupted audit may come from replicas that still had time to converge. So the
    // failures of checkers that rely on those reads become unknown; other failures stand.
    if run.is_interrupted && verdict == Verdict::Fail {
        verdict = audit::withdraw_failures(&mut judgements);
    }

    // Decide which faults took effect. A fault on stored data has none if it missed the data of the load.
    // That is not checked if the history has an anomaly, which shows that the data was reached.
    missed_data::add_client_evidence(&mut run);
    if verdict != Verdict::Fail {
        missed_data::withdraw_effects(&mut run);
    }

    let measures = measure(&run, &judgements);
    measures.fill(&mut run.faults);
    let hits = fault_coverage::hits(setup.target.nodes, events, &run.faults);

    let suite_gates = evaluate_suite_gates(&run, &judgements, &measures)?;
    let user_checks = checks::gates(&run);
    let gates = [
        invariants::gates(&run),
        gates::built_in(&run, &measures),
        suite_gates.clone(),
        liveness::gates(&run, &judgements),
        user_checks.clone(),
    ]
    .concat();

    let mut evidence = evidence::check(&run, &hits);
    evidence.extend(audit::evidence(&run, &judgements));

    let findings = Findings {
        run: &run,
        verdict,
        judgements: &judgements,
        gates: &gates,
        suite_gates: &suite_gates,
        checks: &user_checks,
        evidence: &evidence,
    };
    let mut decision = result::decide(&findings);
    // A search draws its faults at random. It accepts a run that is undecided only for lack of evidence
    // about them, if at least one took effect.
    let lacks_only_faults =
        decision.result == RunResult::Undecided && trial::lacks_only_faults(&findings);
    // A search also accepts a failure that known bugs explain, but only if nothing disturbed the run.
    let failed_with_disturbance =
        decision.result == RunResult::Fail && result::is_disturbed(&findings);

    // The anomaly that the report shows is reduced to the few operations that prove it (`minimal`), and a
    // second, brute-force checker judges those again.
    let shown = main_anomaly(&judgements, setup.expectation.anomaly());
    let (recheck, minimal) = shown.map(|shown| recheck(history, shown)).unzip();
    if let Some(Recheck { opinion: Opinion::Contradicted, how, .. }) = &recheck {
        let why =
            format!("the brute force disagrees with the checker: {how}; before: {}", decision.why);
        decision = Decision::new(RunResult::HarnessBug, why);
    }

    let is_violation = decision.result == RunResult::Fail && verdict == Verdict::Fail;
    let levels = if is_violation { describe_levels(history, &judgements) } else { None };
    let record = RunRecord {
        verdict,
        judgements,
        levels,
        gates,
        evidence: evidence.into_iter().map(|check| check.record).collect(),
        lacks_only_faults,
        failed_with_disturbance,
        recheck,
        ..record_measurements(run, measures, &hits, decision)
    };
    Ok(Evaluation { record, minimal: minimal.flatten() })
}

/// Evaluates the gates that the suite lists. If TCP backed off after a fault, they are evaluated a
/// second time without excusing that time, and a gate holds only if it holds both times.
fn evaluate_suite_gates(
    run: &Facts<'_>,
    judgements: &[Judgement],
    measures: &RunMeasures,
) -> Result<Vec<GateRecord>, MissingSetup> {
    let mut suite_gates = gates::listed_by_suite(run, judgements, measures);

    if !suite_gates.is_empty()
        && let Some(backoff) = run.faults.iter().filter_map(|fault| fault.backoff).max()
    {
        let mut plain = Facts::collect(run.events, run.history).ok_or(MissingSetup)?;
        for fault in &mut plain.faults {
            fault.backoff = None;
        }
        let unexcused = gates::listed_by_suite(&plain, judgements, &measure(&plain, judgements));
        network::withdraw_excused(&mut suite_gates, &unexcused, backoff);
    }
    Ok(suite_gates)
}

/// Describes the consistency levels that a failed history satisfies and violates.
fn describe_levels(history: &History, judgements: &[Judgement]) -> Option<String> {
    // The levels are decided without the invalid answers, and would be reported as kept.
    if history.operations.iter().any(|op| op.outcome.as_invalid().is_some()) {
        return None;
    }
    consistency::summarize_levels(history, judgements).map(|levels| levels.to_string())
}

/// Returns a record with the decision, the facts and the measures of a run, but without the output of
/// the checkers, gates and evidence.
fn record_measurements(
    run: Facts<'_>,
    measures: RunMeasures,
    hits: &[Hit],
    decision: Decision,
) -> RunRecord {
    let load = run.load();
    let ok_outside_faults = availability::percent_outside_faults(run.history, load, &run.faults);
    let settled_after = match run.settling {
        Some(Settling::After(time)) => Some(*time),
        _ => None,
    };

    RunRecord {
        load: load.length(),
        load_began: load.from,
        checks: run.checks,
        recovery: measures.recovery().exact(),
        unavailability: measures.unavailability().exact(),
        convergence: measures.convergence,
        operations: measures.operations,
        latency: measures.latency,
        shed: run.shed,
        ok_outside_faults,
        background_cpu: run.background_cpu,
        coverage: fault_coverage::matrix(&run.faults, hits),
        faults: run.faults,
        settled_after,
        regions: run.regions.cloned(),
        live_check: run.live_check,
        ..RunRecord::new(run.setup, decision.result, decision.why)
    }
}

fn measure(run: &Facts<'_>, judgements: &[Judgement]) -> RunMeasures {
    let Facts { history, shed, events, ref faults, .. } = *run;
    RunMeasures::compute(MeasureInput {
        history,
        load: run.load(),
        shed,
        events,
        faults,
        judgements,
    })
}
