//! Runs the canaries of the built-in suites repeatedly, to measure how often and how soon the
//! harness catches each weakened store.

use anyhow::Context as _;
use splitbrain_reports::measure::rate::HitRate;
use splitbrain_reports::record::{Purpose, RunRecord, RunResult, SuiteRecord, Symptom};
use splitbrain_reports::text::{CanaryResult, Power};
use splitbrain_workloads::seed::Seed;
use splitbrain_workloads::verdict::AnomalyKind;

use super::replay::first_anomaly;
use crate::config::usage::usage;
use crate::run::batch::Batch;
use crate::store::description::Description;
use crate::suite;
use crate::suite::plan::{self, PlannedRun};

/// A canary with its control.
pub struct Canary {
    /// The plan on the weakened store.
    pub plan: PlannedRun,
    /// The same plan with the protection on.
    pub control: PlannedRun,
    /// The anomaly that the weakened store must show.
    pub expected: AnomalyKind,
}

/// Plans the built-in canaries whose name matches `only`.
pub fn canaries(
    kinds: &[Description],
    seed: Seed,
    only: Option<&str>,
) -> anyhow::Result<Vec<Canary>> {
    let mut canaries = Vec::new();
    for (name, text) in suite::canaries() {
        let suite = suite::parse(name, text, kinds)?;
        // `only` may match runs of another suite only.
        let Ok(runs) = plan::expand(&suite, kinds, seed, only) else { continue };
        for plan in &runs {
            let Some(expected) = plan.expect.anomaly() else { continue };
            let purpose = Purpose::Control { of: plan.name.clone() };
            let control = runs.iter().find(|run| run.purpose == purpose);
            let control = control.context("a canary is planned with its control")?.clone();
            canaries.push(Canary { plan: plan.clone(), control, expected });
        }
    }
    if canaries.is_empty() {
        return Err(usage(format!(
            "no canary matches `{}`\n  = help: `splitbrain selftest --list` prints their names",
            only.unwrap_or("*")
        )));
    }
    Ok(canaries)
}

/// Runs each canary `times` times and its control once. A canary passes if it is caught in at least
/// `min_percent` of its decided runs. The summary has one representative run for each canary.
pub fn run(
    batch: &Batch<'_>,
    canaries: &[Canary],
    (times, min_percent): (u32, u64),
    progress: &dyn Fn(&str),
) -> anyhow::Result<(Vec<CanaryResult>, SuiteRecord)> {
    // `report` needs a summary even if this process is killed.
    batch.save(Vec::new(), canaries.len())?;
    let (mut results, mut records) = (Vec::new(), Vec::new());
    for canary in canaries.iter().take_while(|_| !batch.pool.signals.is_interrupted()) {
        let (measured, example, worst) = measure(batch, canary, times)?;
        let name = canary.plan.name.clone();
        let why = format!("found {} in {}", canary.expected, measured.caught);
        progress(&format!("{name}: {why}"));
        let result = match measured.power(min_percent) {
            Power::Enough => RunResult::Pass,
            Power::TooLittle => RunResult::Fail,
            Power::Unknown => worst,
        };
        records.extend(example.map(|example| RunRecord { name, result, why, ..example }));
        results.push(measured);
    }
    Ok((results, batch.save(records, canaries.len())?))
}

/// Returns the rates of one canary, an example run, and the result to report if no run decides.
/// Removes the directories of the other runs that passed.
fn measure(
    batch: &Batch<'_>,
    Canary { plan, control, expected }: &Canary,
    times: u32,
) -> anyhow::Result<(CanaryResult, Option<RunRecord>, RunResult)> {
    let symptom = Symptom::Anomaly(*expected);
    let mut measured = CanaryResult {
        name: plan.name.clone(),
        expected: *expected,
        caught: HitRate::default(),
        undecided: 0,
        first_anomalies: Vec::new(),
        false_alarms: HitRate::default(),
    };
    let (mut example, mut worst) = (None::<RunRecord>, RunResult::Undecided);
    for (plan, times, is_control) in [(plan, times, false), (control, 1, true)] {
        let mut remaining = 0..times;
        let mut may_start = || remaining.next().is_some();
        batch.repeat(
            plan,
            (&batch.directory, &plan.name),
            &mut may_start,
            &mut |run, directory| {
                if matches!(run.result, RunResult::Environment | RunResult::HarnessBug) {
                    worst = worst.max(run.result);
                }
                let passed = run.result == RunResult::Pass;
                if is_control {
                    Symptom::Anything
                        .shows(&run)
                        .inspect(|alarm| measured.false_alarms.add(*alarm));
                } else {
                    match symptom.shows(&run) {
                        Some(caught) => measured.caught.add(caught),
                        None => measured.undecided += 1,
                    }
                    measured.first_anomalies.extend(first_anomaly(&run, &directory, &symptom));
                    // The best example is the first run that did not pass.
                    if example.as_ref().is_none_or(|old| old.result == RunResult::Pass && !passed) {
                        example = Some(run);
                        return Ok(false);
                    }
                }
                if passed {
                    directory.remove()?;
                }
                Ok(false)
            },
        )?;
    }
    Ok((measured, example, worst))
}
