//! Shrinks a failing plan to the fewest faults with which it still fails in the same way.
//!
//! `Ddmin` is pure, and only proposes subsets of the faults. This module runs each proposal until
//! a sequential test decides whether it fails. For example, if the original plan loses a write in
//! half its runs, one pass doesn't rule out a candidate, so we rerun it until we can tell whether
//! it fails about as often. At the end we run the result ten more times to measure its failure
//! rate.
//!
//! The smallest plan so far is always in `shrunk.yaml`, and the campaign log lets us resume an
//! interrupted search.

mod ddmin;
mod hints;
mod required_rate;
mod sample;
#[cfg(test)]
mod tests;

use std::time::Duration;

use anyhow::bail;
use splitbrain_config::usage::usage;
use splitbrain_judge::measure::rate::HitRate;
use splitbrain_record::{Candidate, Diagnostic, ExitCode, FaultId, RunRole, Symptom, page};
use splitbrain_reports::text::{ShrinkReport, ShrinkStep};
use splitbrain_results::directory::{self, RunDirectory};
use splitbrain_runner::suite;
use splitbrain_runner::suite::gates::Gates;
use splitbrain_runner::suite::plan::{PlannedFault, PlannedRun};
use splitbrain_targets::KnownTargets;
use splitbrain_testbed::clock::micros;

use super::campaign::Campaign;
use super::campaign::log::{Header, Kind};
use super::replay::RecordedRun;
use super::{fingerprint, to_yaml};
use ddmin::Ddmin;
use required_rate::RequiredRate;
use sample::FailureSample;

/// How many failures we need to estimate the original plan's failure rate.
const ORIGINAL_FAILURES: u64 = 3;

/// How many times we run the original plan at most. A rarer failure would take hours to shrink.
const ORIGINAL_RUNS: u64 = 10;

/// How many runs we use to measure the result's failure rate.
const RESULT_RUNS: u64 = 10;

/// The fraction of our budget that goes to the search. We use the rest to measure the result.
const SEARCH_SHARE: f64 = 0.8;

/// A recorded failure to shrink.
pub struct RecordedFailure {
    recorded: RecordedRun,
    /// The anomaly or gate that a smaller plan must reproduce.
    pub symptom: Symptom,
    /// The recorded plan, without the checks that are irrelevant to the symptom.
    pub plan: PlannedRun,
}

/// A search step to show to the user.
pub enum Progress<'a> {
    /// We measured the original plan's failure rate.
    Original(HitRate),
    /// We tried a smaller plan.
    Step(ShrinkStep<'a>),
    /// The result never failed again, so the search falls back to the previous plan.
    Fallback(HitRate),
}

/// How a search ended.
pub enum Outcome {
    /// The original plan did not fail in this many runs.
    NotReproduced(u64),
    /// The search ended or was interrupted.
    Finished(Box<ShrinkReport>, ExitCode),
}

/// Why the search stopped proposing plans.
#[derive(Clone, Copy, PartialEq)]
enum End {
    Minimal,
    Interrupted,
    OutOfTime,
}

impl End {
    fn describe(self) -> &'static str {
        match self {
            End::Minimal => "no smaller plan fails as often",
            End::Interrupted => "interrupted",
            End::OutOfTime => "the --budget time limit was reached",
        }
    }
}

impl RecordedFailure {
    /// Prepares to shrink a run. Rejects a run that passed.
    pub fn new(recorded: RecordedRun) -> anyhow::Result<RecordedFailure> {
        let symptom = recorded.symptom();
        // A plan with fewer faults may lack the kind that a standard test insists on.
        let mut plan = recorded.plan.clone();
        // The fault that the test is about may be among those that we remove.
        if plan.evidence.kind().is_some() {
            plan.evidence = splitbrain_record::RequiredEvidence::AnyFault;
        }

        match symptom {
            Symptom::Anomaly(kind) => {
                plan.gates = Gates::default();
                plan.liveness = None;
                plan.stop = plan.stop.for_repetition(kind);
            }
            Symptom::Check(_) => {}
            Symptom::Anything => {
                let path = page::quoted(&recorded.directory.path().to_string_lossy());
                let message = format!(
                    "{path} did not fail, or its history is missing: expected an anomaly or a \
                     failed gate"
                );
                let help = format!("repeat the run until it fails: splitbrain replay {path} -n 10");
                return Err(usage(Diagnostic::new(message, help)));
            }
        }
        Ok(RecordedFailure { recorded, symptom, plan })
    }

    /// Returns the header for the campaign log.
    pub fn header(&self) -> Header {
        let subject = format!("shrinking {}", self.plan.id);
        Header::new(Kind::Shrink, subject, fingerprint(&to_yaml(&self.plan)), self.plan.seed)
    }

    /// Searches for a smaller plan. Apart from the first run, no run starts after `budget` is
    /// spent.
    pub fn shrink(
        &self,
        campaign: &mut Campaign<'_>,
        kinds: &KnownTargets,
        budget: Duration,
        progress: &dyn Fn(Progress<'_>),
    ) -> anyhow::Result<Outcome> {
        campaign.runs = campaign.batch.directory.attempts();
        Shrinker { failure: self, campaign, kinds, budget, progress, steps: 0 }.run()
    }
}

/// A running search.
struct Shrinker<'a, 'pool> {
    failure: &'a RecordedFailure,
    campaign: &'a mut Campaign<'pool>,
    kinds: &'a KnownTargets,
    budget: Duration,
    progress: &'a dyn Fn(Progress<'_>),
    steps: u64,
}

/// A plan that failed, with the evidence.
struct FailingPlan {
    plan: PlannedRun,
    failures: HitRate,
    /// One of its failed runs. We remove all others.
    example: Option<RunDirectory>,
}

impl FailingPlan {
    fn discard(self) -> anyhow::Result<()> {
        self.example.map_or(Ok(()), |example| example.remove())
    }
}

/// The result of testing a smaller plan.
enum Tested {
    Fails(Box<FailingPlan>),
    Holds,
    /// The budget or a signal ended the test.
    CutShort,
}

impl Shrinker<'_, '_> {
    /// Measures the original plan, searches for a smaller plan, and measures the result.
    fn run(mut self) -> anyhow::Result<Outcome> {
        let original = self.measure_original()?;
        let Some(rate) = original.failures.fraction().filter(|rate| *rate > 0.0) else {
            return Ok(Outcome::NotReproduced(original.failures.of));
        };

        let mut accepted = Vec::new();
        let end = self.minimize(rate, &mut accepted)?;
        let confirmed = self.confirm(accepted)?;
        self.conclude(original, confirmed, end)
    }

    /// Tests subsets of the faults, and adds those that fail about as often as `rate` to
    /// `accepted`, smallest last. Returns the reason why the search ended.
    fn minimize(&mut self, rate: f64, accepted: &mut Vec<FailingPlan>) -> anyhow::Result<End> {
        let RecordedFailure { recorded, symptom, plan: original } = self.failure;
        let hints = hints::suspect_faults(recorded, symptom).unwrap_or_default();
        let all = original.faults.iter().map(|fault| fault.id).collect();
        let mut ddmin = Ddmin::new(all).with_hints(hints);

        while let Some(faults) = ddmin.propose() {
            let tested = self.test(&faults, rate)?;
            ddmin.answer(matches!(tested, Tested::Fails(_)));
            match tested {
                Tested::Fails(failing) => {
                    self.write_suite(&failing.plan, HitRate::default())?;
                    accepted.push(*failing);
                }
                Tested::Holds => {}
                Tested::CutShort if self.campaign.batch.is_interrupted() => {
                    return Ok(End::Interrupted);
                }
                Tested::CutShort => return Ok(End::OutOfTime),
            }
            self.steps += 1;
        }
        Ok(End::Minimal)
    }

    /// Writes the smallest plan, and returns the report. `confirmed` is `None` if we found nothing
    /// smaller than the `unshrunk` plan.
    fn conclude(
        self,
        unshrunk: FailingPlan,
        confirmed: Option<FailingPlan>,
        end: End,
    ) -> anyhow::Result<Outcome> {
        let RecordedFailure { recorded, symptom, plan: original } = self.failure;

        let code = self.campaign.batch.executor.signals().exit_code(ExitCode::Pass);
        let reason = if code != ExitCode::Pass {
            code.meaning()
        } else if confirmed.is_some() {
            "a smaller plan also fails"
        } else if end == End::Minimal {
            // The search finished, and no smaller plan fails as often.
            end.describe()
        } else {
            "no smaller plan was found in time"
        };

        let before = unshrunk.failures;
        let FailingPlan { plan: best, failures: after, example } = match confirmed {
            Some(smaller) => {
                unshrunk.discard()?;
                smaller
            }
            None => unshrunk,
        };
        let report = ShrinkReport {
            recorded: recorded.directory.path().display().to_string(),
            symptom: symptom.clone(),
            ended: end.describe(),
            steps: self.steps,
            runs: self.campaign.log.trials.len() as u64,
            took: micros(self.campaign.elapsed()),
            recorded_faults: original.faults.len(),
            faults: best.faults.iter().map(describe_fault).collect(),
            before,
            after,
            file: self.write_suite(&best, after)?,
            example: example.map(|run| run.path().display().to_string()),
            exit: (code as u8, reason.to_string()),
        };
        Ok(Outcome::Finished(Box::new(report), code))
    }

    fn measure_original(&mut self) -> anyhow::Result<FailingPlan> {
        let mut enough =
            |share: HitRate, _| share.hits >= ORIGINAL_FAILURES || share.of >= ORIGINAL_RUNS;
        let FailureSample { failures, example, given_up, .. } =
            self.sample(Candidate::Recorded, &self.failure.plan, self.budget, &mut enough)?;
        if let Some(why) = given_up {
            bail!("every run of the recorded plan was undecided: {why}");
        }

        (self.progress)(Progress::Original(failures));
        Ok(FailingPlan { plan: self.failure.plan.clone(), failures, example })
    }

    /// Tests whether the plan with only these faults fails about as often as `rate`.
    fn test(&mut self, faults: &[FaultId], rate: f64) -> anyhow::Result<Tested> {
        let plan = &with_faults(&self.failure.plan, faults);
        let yaml = to_yaml(plan);
        if suite::parse("shrunk.yaml", &yaml, self.kinds).is_err() {
            // The result must be a valid suite.
            return Ok(Tested::Holds);
        }

        let number = self.steps + 1;
        let deadline = self.budget.mul_f64(SEARCH_SHARE);
        let mut test = RequiredRate::new(rate);
        let mut decision = None;
        let mut is_decided = |_: HitRate, failed: bool| {
            decision = test.observe(failed);
            decision.is_some()
        };
        let sample = self.sample(Candidate::Step(number), plan, deadline, &mut is_decided)?;

        (self.progress)(Progress::Step(ShrinkStep {
            number,
            faults,
            fails: decision,
            failures: sample.failures,
            elapsed: micros(self.campaign.elapsed()),
        }));

        let tested =
            FailingPlan { plan: plan.clone(), failures: sample.failures, example: sample.example };
        if decision == Some(true) {
            return Ok(Tested::Fails(Box::new(tested)));
        }
        tested.discard()?;
        // If we gave up on a plan, we treat it as not failing.
        let is_over = decision.is_some() || sample.given_up.is_some();
        Ok(if is_over { Tested::Holds } else { Tested::CutShort })
    }

    /// Measures the last accepted plan's failure rate, and returns that plan. If it never fails
    /// again, we accepted it by mistake, so we try the previous plan.
    fn confirm(&mut self, mut accepted: Vec<FailingPlan>) -> anyhow::Result<Option<FailingPlan>> {
        while let Some(mut best) = accepted.pop() {
            let candidate = Candidate::Result(accepted.len() as u64 + 1);
            let FailureSample { failures, example, .. } =
                self.sample(candidate, &best.plan, self.budget, &mut |share, _| {
                    share.of >= RESULT_RUNS
                })?;
            if failures.of > 0 && failures.hits == 0 {
                (self.progress)(Progress::Fallback(failures));
                best.discard()?;
                continue;
            }

            // If no time was left for new runs, the runs of the search are our evidence.
            if failures.hits > 0 {
                let measured = FailingPlan { plan: best.plan.clone(), failures, example };
                std::mem::replace(&mut best, measured).discard()?;
            }
            accepted.into_iter().try_for_each(FailingPlan::discard)?;
            return Ok(Some(best));
        }
        Ok(None)
    }

    fn sample(
        &mut self,
        candidate: Candidate,
        plan: &PlannedRun,
        deadline: Duration,
        enough: &mut dyn FnMut(HitRate, bool) -> bool,
    ) -> anyhow::Result<FailureSample> {
        let plan = PlannedRun { id: plan.id.with_role(RunRole::Shrunk(candidate)), ..plan.clone() };
        sample::take(self.campaign, plan, &self.failure.symptom, deadline, enough)
    }

    /// Writes `plan` to `shrunk.yaml`, and returns the path.
    fn write_suite(&self, plan: &PlannedRun, failures: HitRate) -> anyhow::Result<String> {
        let RecordedFailure { recorded, symptom, .. } = self.failure;
        let header = [
            format!(
                "splitbrain {}, {}",
                splitbrain_runner::VERSION,
                self.campaign.batch.origin.started
            ),
            format!("shrunk from {}", recorded.directory.path().display()),
            match failures.of {
                0 => format!("{symptom}, rate not measured yet"),
                _ => format!("{symptom} in {failures}"),
            },
        ];

        let path = self.campaign.batch.directory.path().join("shrunk.yaml");
        let suite = plan.to_suite(&format!("{}-shrunk", plan.id));
        directory::write(&path, splitbrain_results::plan::to_text(&suite, &header))?;
        Ok(path.display().to_string())
    }
}

/// Returns a plan with only these faults, sorted by start time and numbered from one.
fn with_faults(plan: &PlannedRun, kept: &[FaultId]) -> PlannedRun {
    let mut plan = plan.clone();
    plan.faults.retain(|fault| kept.contains(&fault.id));
    // The faults in steps come last, and keep their order.
    let scheduled = plan.faults.partition_point(|fault| fault.step.is_none());
    plan.faults[..scheduled].sort_by_key(|fault| fault.start.earliest());
    for (number, fault) in (1..).zip(&mut plan.faults) {
        fault.id = FaultId(number);
    }
    plan
}

fn describe_fault(fault: &PlannedFault) -> String {
    format!("{}  {} {}", fault.start, fault.fault.kind(), fault.describe())
}
