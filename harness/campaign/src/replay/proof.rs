//! Proves a fix: replays a failure on the new build, in turns with the old one, until `evidence` has an
//! answer.

use std::time::Duration;

use splitbrain_config::usage::usage;
use splitbrain_judge::findings::{causes, has_same_cause};
use splitbrain_judge::measure::rate;
use splitbrain_record::{
    Diagnostic, Event, Excuse, Expect, Finding, Goal, KnownBug, Purpose, RunRecord, RunResult,
    SuitePlan, SuiteRecord, Symptom, page,
};
use splitbrain_reports::text::{Answer, ProofRun, ReplayOutcome as Outcome};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::loading::TargetSpec;

use super::RecordedRun;
use super::evidence::Evidence;
use crate::campaign::log::Log;
use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};

/// The failure that a fix must remove.
pub struct OriginalFailure {
    /// Its main symptom.
    pub symptom: Symptom,
    /// Its causes. Empty if the run came without its summary.
    causes: Vec<Finding>,
}

impl OriginalFailure {
    /// Describes a recorded run's failure. Rejects a run that showed none.
    pub fn new(recorded: &RecordedRun) -> anyhow::Result<OriginalFailure> {
        let symptom = recorded.symptom();
        let Some(record) = &recorded.record else {
            return Ok(OriginalFailure { symptom, causes: Vec::new() });
        };

        // If nothing failed the run, the user has fixed a bug that it tolerated.
        let mut found = causes(record.workloads().flat_map(RunRecord::failures));
        if found.is_empty() {
            found = causes(bugs(record));
        }
        if found.is_empty() && symptom == Symptom::Anything && record.result != RunResult::Fail {
            let path = page::quoted(&recorded.directory.path().to_string_lossy());
            let message = format!("{path} did not fail, so there is no fix to prove");
            return Err(usage(Diagnostic::new(message, "give the directory of a run that failed")));
        }
        Ok(OriginalFailure { symptom, causes: found.into_iter().cloned().collect() })
    }

    /// Returns whether this failure is all that an entry tolerates. Other bugs can have the same gate
    /// or crash as their symptom.
    fn is_all_that(&self, bug: &KnownBug) -> bool {
        self.symptom.anomaly().is_some()
            && bug.symptoms == [self.symptom.clone()]
            && self.causes.iter().any(|cause| bug.under.is_subset(&cause.faults))
    }

    /// Returns what a replay says about this failure. It counts even if `known` tolerates it.
    fn outcome(&self, run: &RunRecord) -> Outcome {
        // A failure may be proven earlier or later than before, and so after other faults.
        let is_original = |finding: &Finding| {
            let is_alike = |cause| has_same_cause(cause, finding) || has_same_cause(finding, cause);
            self.causes.iter().any(is_alike)
        };
        let has_recurred = if self.causes.is_empty() {
            rate::shows(&self.symptom, run) == Some(true)
        } else {
            bugs(run).any(is_original)
        };

        match run.result {
            _ if has_recurred => Outcome::Failed,
            RunResult::Fail => Outcome::FailedDifferently,
            RunResult::Pass => Outcome::Clean,
            _ => Outcome::Undecided,
        }
    }
}

/// Returns a run's findings that are the store's fault, whether or not they are tolerated.
fn bugs(run: &RunRecord) -> impl Iterator<Item = &Finding> {
    run.workloads().flat_map(|workload| &workload.findings).filter(|finding| {
        matches!(
            finding.excuse,
            None | Some(Excuse::KnownBug | Excuse::KnownConsequence | Excuse::Canary)
        )
    })
}

/// The plans that decide whether a fix works.
pub struct Proof {
    /// What the fix must remove.
    pub failure: OriginalFailure,
    /// The replay on the new build.
    pub new: PlannedRun,
    /// The replay on the old build, if the user has it.
    pub old: Option<PlannedRun>,
    /// The most runs for each build.
    pub runs_max: u32,
    /// Whether each pair of runs gets a new seed.
    pub fresh: bool,
}

impl Proof {
    /// Returns `replay` as an ordinary test on `target`, which ends once `failure` is proven.
    pub fn plan(replay: &PlannedRun, target: TargetSpec, failure: &OriginalFailure) -> PlannedRun {
        // The failure counts even if it is tolerated, and a run would go on after it.
        let symptom = &failure.symptom;
        let mut known = replay.known.clone();
        known.retain(|bug| !failure.is_all_that(bug));

        PlannedRun {
            target,
            purpose: Purpose::Test,
            stop: symptom.anomaly().map_or(replay.stop, |kind| replay.stop.for_repetition(kind)),
            expect: Expect::Pass,
            may_break: Vec::new(),
            control: None,
            known,
            ..replay.clone()
        }
    }

    /// Returns how many runs of each build prove a fix, if all go as expected.
    pub fn runs_min(&self) -> usize {
        Evidence::runs_min(self.old.is_some())
    }

    /// Runs the builds in turns, after any runs that a resumed campaign already has. Returns the answer and all runs that ended.
    pub fn run(
        &self,
        campaign: &mut Campaign<'_>,
        progress: &dyn Fn(&ProofRun),
    ) -> anyhow::Result<(Answer, Vec<ProofRun>)> {
        let evidence = Evidence { old: self.old.as_ref().map(|_| Vec::new()), new: Vec::new() };
        let mut turns = Turns { proof: self, evidence, runs: Vec::new(), progress };
        turns.resume(campaign)?;
        if turns.evidence.answer().is_none() {
            campaign.run(&mut turns, Duration::MAX)?;
        }

        let Turns { evidence, runs, .. } = turns;
        let has_old = |outcome| runs.iter().any(|run| run.is_old && run.outcome == outcome);
        let is_finished = !campaign.batch.pool.signals.is_interrupted();
        let answer = match evidence.answer() {
            Some(answer) => answer,
            None if is_finished && has_old(Outcome::Clean) && !has_old(Outcome::Failed) => {
                Answer::OldDidNotFail
            }
            None => Answer::Undecided,
        };
        Ok((answer, runs))
    }

    /// Saves the summary. Its result is the proof's, since the old build's runs are meant to fail.
    pub fn conclude(campaign: &Campaign<'_>, answer: Answer) -> anyhow::Result<SuiteRecord> {
        let goals = campaign.records.iter().map(|run| Goal::test(&run.name)).collect();
        let code = splitbrain_judge::ExitCode::from_result(answer.result());
        let summary = SuiteRecord {
            result: answer.result(),
            exit_code: campaign.batch.pool.signals.exit_code(code) as u8,
            exit_reason: answer.name().to_string(),
            ..campaign.summary(SuitePlan { goals, ..SuitePlan::default() })
        };
        campaign.batch.write(&summary)?;
        Ok(summary)
    }
}

struct Turns<'a> {
    proof: &'a Proof,
    evidence: Evidence,
    runs: Vec<ProofRun>,
    progress: &'a dyn Fn(&ProofRun),
}

impl Turns<'_> {
    /// Counts the runs of an earlier session. A run whose record was not saved is repeated.
    fn resume(&mut self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        let mut unsaved = Vec::new();
        for trial in &campaign.log.trials {
            match campaign.records.iter().find(|record| record.name == trial.name) {
                Some(record) => self.count(trial, record),
                None => unsaved.push(trial.plan.clone()),
            }
        }
        campaign.forget(&unsaved)
    }

    fn count(&mut self, trial: &Trial, record: &RunRecord) {
        let is_old = trial.has_part("old");
        let number = trial.parts.last().and_then(|number| number.parse::<usize>().ok());
        let number = number.expect("we numbered the run");
        let outcome = self.proof.failure.outcome(record);

        let outcomes = self.evidence.of_build(is_old);
        outcomes.resize(outcomes.len().max(number), None);
        outcomes[number - 1] = Some(outcome);
        self.runs.push(ProofRun { is_old, outcome, record: record.clone(), took: trial.took });
    }
}

impl Strategy for Turns<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        // The new build goes first, because its first failure ends the proof.
        let Proof { new, old, runs_max, fresh, .. } = self.proof;
        let builds = [("new", Some(new)), ("old", old.as_ref())];
        let turns = (1..=*runs_max).flat_map(|number| builds.map(|build| (number, build)));

        for (number, (build, plan)) in turns {
            let Some(plan) = plan else { continue };
            let name = format!("{}-{build}-{number}", plan.name);
            if campaign.is_untried(&name) {
                let number = number.to_string();
                let seed = if *fresh { plan.seed.child(&number) } else { plan.seed };
                let plan = PlannedRun { name, seed, ..plan.clone() };
                return Some(Proposal { plan, parts: vec![build.to_string(), number] });
            }
        }
        None
    }

    fn absorb(&mut self, run: FinishedRun) -> anyhow::Result<Option<FinishedRun>> {
        // Before its audit, the original failure can look like another: a lost write is a stale read.
        let is_interrupted = run.events.iter().any(|record| record.event == Event::Interrupted);
        if is_interrupted && self.proof.failure.outcome(&run.record) != Outcome::Failed {
            run.directory.remove()?;
            return Ok(None);
        }
        Ok(Some(run))
    }

    fn assess(&mut self, _log: &Log, run: &mut FinishedRun) -> Files {
        self.count(&run.trial, &run.record);
        (self.progress)(self.runs.last().expect("we have just counted it"));
        Files::Keep
    }

    fn observe(&mut self, campaign: &Campaign<'_>, _trial: &Trial) -> anyhow::Result<Next> {
        campaign.save_unfinished(SuitePlan::default())?;
        Ok(if self.evidence.answer().is_some() { Next::Stop } else { Next::Continue })
    }
}
