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
//! those of a run, and [`with_controls`] and [`worst`] combine the runs of a suite.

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
pub mod violation;
pub mod wording;
mod workloads;

use splitbrain_workloads::checker::consistency;
use splitbrain_workloads::history::History;
use splitbrain_workloads::judge::{Assessment, Options, judge};
use splitbrain_workloads::verdict::Judgement;
use splitbrain_workloads::verdict::Verdict;
use thiserror::Error;

use crate::measure::main_anomaly::main_anomaly;
use crate::measure::{MeasureInput, RunMeasures, availability, fault_coverage};
use crate::record::{EventRecord, Opinion, Recheck, RunRecord, RunResult, Settling};
pub use baseline::against_baseline;
pub use controls::with_controls;
pub use evidence::successes_required;
pub use exit_code::{ExitCode, exit_reason, worst};
use facts::Facts;
pub use recheck::recheck;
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

/// Judges a run.
pub fn evaluate(events: &[EventRecord], history: &History) -> Result<Evaluation, MissingSetup> {
    let mut run = Facts::collect(events, history).ok_or(MissingSetup)?;
    let setup = run.setup;
    let Assessment { mut verdict, mut judgements, .. } = judge(history, Options::default());
    if run.is_interrupted && verdict == Verdict::Fail {
        verdict = audit::withdraw_failures(&mut judgements);
    }
    missed_data::add_client_evidence(&mut run);
    // An anomaly shows that the faults reached the data, wherever that is.
    if verdict != Verdict::Fail {
        missed_data::withdraw_effects(&mut run);
    }
    let measures = measure(&run, &judgements);
    measures.fill(&mut run.faults);
    let hits = fault_coverage::hits(setup.target.nodes, events, &run.faults);

    let mut suite_gates = gates::of_suite(&run, &judgements, &measures);
    if !suite_gates.is_empty()
        && let Some(backoff) = run.faults.iter().filter_map(|fault| fault.backoff).max()
    {
        let mut plain = Facts::collect(events, history).ok_or(MissingSetup)?;
        plain.faults.iter_mut().for_each(|fault| fault.backoff = None);
        let unexcused = gates::of_suite(&plain, &judgements, &measure(&plain, &judgements));
        network::withdraw_excused(&mut suite_gates, &unexcused, backoff);
    }

    let checks = checks::gates(&run);
    let gates = [
        invariants::gates(&run),
        gates::built_in(&run, &measures),
        suite_gates.clone(),
        liveness::gates(&run),
        checks.clone(),
    ]
    .concat();
    let mut evidence = evidence::check(&run, &hits);
    evidence.extend(audit::evidence(&run, &judgements));

    let (mut result, mut why) = result::decide(&Findings {
        run: &run,
        verdict,
        judgements: &judgements,
        gates: &gates,
        suite_gates: &suite_gates,
        checks: &checks,
        evidence: &evidence,
    });
    let shown = main_anomaly(&judgements, setup.expectation.anomaly());
    let (recheck, minimal) = shown.map(|shown| recheck(history, shown)).unzip();
    if let Some(Recheck { opinion: Opinion::Contradicted, how, .. }) = &recheck {
        why = format!("the brute force disagrees with the checker: {how}; before: {why}");
        result = RunResult::HarnessBug;
    }

    // The levels are decided without the invalid answers, and would be reported as kept.
    let is_valid = history.operations.iter().all(|op| op.outcome.as_invalid().is_none());
    let levels = (result == RunResult::Fail && verdict == Verdict::Fail && is_valid)
        .then(|| consistency::summarize_levels(history, &judgements))
        .flatten();
    let ok_outside_faults = availability::percent_outside_faults(history, run.load(), &run.faults);
    let record = RunRecord {
        load: run.load().length(),
        load_began: run.load().from,
        verdict,
        judgements,
        levels: levels.map(|levels| levels.to_string()),
        gates,
        checks: run.checks,
        evidence: evidence.into_iter().map(|check| check.record).collect(),
        recovery: measures.recovery().exact(),
        unavailability: measures.unavailability(&run.faults).exact(),
        convergence: measures.convergence,
        operations: measures.operations,
        latency: measures.latency,
        shed: run.shed,
        ok_outside_faults,
        background_cpu: run.background_cpu,
        coverage: fault_coverage::matrix(&run.faults, &hits),
        faults: run.faults,
        settled_after: match run.settling {
            Some(Settling::After(time)) => Some(*time),
            _ => None,
        },
        recheck,
        regions: run.regions.cloned(),
        live_check: run.live_check,
        ..RunRecord::new(setup, result, why)
    };
    Ok(Evaluation { record, minimal: minimal.flatten() })
}

fn measure(run: &Facts<'_>, judgements: &[Judgement]) -> RunMeasures {
    let Facts { history, shed, events, ref faults, .. } = *run;
    RunMeasures::of(MeasureInput { history, load: run.load(), shed, events, faults, judgements })
}
