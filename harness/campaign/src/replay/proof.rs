//! Proves a fix: replays a failure on the new build, in turns with the old one, until the judge has an answer.

use std::time::Duration;

use splitbrain_config::usage::usage;
use splitbrain_history::Micros;
use splitbrain_judge::findings::causes;
use splitbrain_judge::proof::{Evidence, bugs, planned_faults};
use splitbrain_record::{
    Baseline, CheckName, Diagnostic, Expect, FaultRecord, Finding, KnownBug, ProofGoal, Purpose,
    Rerun, RunRecord, RunResult, Store, SuiteRecord, Symptom, Verified, page,
};
use splitbrain_runner::inputs;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::loading::TargetSpec;

use super::weakening::weakened_key;
use super::{RecordedRun, ReplayPlan, old_build};
use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use crate::subject::describe;

/// The plans that decide whether a fix works.
pub struct Proof {
    /// What the fix must remove, and what a replay must verify.
    pub goal: ProofGoal,
    /// The replay on the new build.
    pub new: PlannedRun,
    /// The replay on the old build, if we have it.
    pub old: Option<PlannedRun>,
}

impl Proof {
    /// Plans to `replay` a `recorded` failure on the `new` build, and on the `old` one. By default, that is
    /// the store that failed, if we can bring it back.
    ///
    /// # Errors
    ///
    /// If the run showed no failure, or the new build's target weakens the check that failed.
    pub fn new(
        recorded: &RecordedRun,
        replay: &ReplayPlan,
        new: TargetSpec,
        old: Option<TargetSpec>,
        kinds: &KnownTargets,
    ) -> anyhow::Result<Proof> {
        let old = old.or_else(|| old_build::restore(recorded, kinds));
        let baseline = match old {
            Some(_) => Baseline::OldBuild,
            None => Baseline::Recorded(recorded_store(recorded, kinds)?),
        };
        let goal = goal(recorded, replay, baseline)?;

        // If the old build has the same edit and still fails, the edit hides nothing.
        let failing = describe(old.as_ref().unwrap_or(&recorded.plan.target), kinds)?;
        if let Some(key) = weakened_key(&goal, &failing, &describe(&new, kinds)?) {
            return Err(usage(Diagnostic::new(
                format!(
                    "the target's `{key}` has changed, and could hide {} without a fix",
                    goal.symptom
                ),
                format!(
                    "restore `{key}` for the proof, or add --old to show that the old build still fails"
                ),
            )));
        }

        let plan = |target| as_test(&replay.plan, target, &goal);
        Ok(Proof { new: plan(new), old: old.map(plan), goal })
    }

    /// Runs the builds in turns, after any runs that a resumed campaign already has, and saves the summary. Each
    /// build gets at most `runs_max` runs. With `fresh`, each pair of runs gets a new seed.
    pub fn run(
        &self,
        campaign: &mut Campaign<'_>,
        runs_max: u32,
        fresh: bool,
        progress: &dyn Fn(&RunRecord, Micros),
    ) -> anyhow::Result<SuiteRecord> {
        campaign.goals.proof = Some(self.goal.clone());
        campaign.save()?;

        let evidence = Evidence::new(&self.goal, &campaign.records);
        if evidence.answer().is_none() {
            campaign.run(
                &mut Turns { proof: self, runs_max, fresh, evidence, progress },
                Duration::MAX,
            )?;
        }
        campaign.conclude()
    }
}

/// Returns the store that failed.
fn recorded_store(recorded: &RecordedRun, kinds: &KnownTargets) -> anyhow::Result<Store> {
    let Some(record) = &recorded.record else {
        let message = format!(
            "{} has no events that say which build failed",
            recorded.directory.path().display()
        );
        return Err(usage(Diagnostic::new(message, "name that build with --old program=PATH")));
    };

    // Older results have no fingerprint.
    let target = &recorded.plan.target;
    let fingerprint = inputs::fingerprint(&describe(target, kinds)?, &target.all_settings());
    let mut store = record.store();
    store.target.get_or_insert(fingerprint);
    Ok(store)
}

/// Describes a recorded run's failure. Rejects a run that showed none.
fn goal(
    recorded: &RecordedRun,
    replay: &ReplayPlan,
    baseline: Baseline,
) -> anyhow::Result<ProofGoal> {
    let of = recorded.directory.path().display().to_string();
    let symptom = recorded.symptom();
    let mut goal = ProofGoal {
        of,
        symptom,
        causes: Vec::new(),
        needs: Verified::default(),
        faults: [].into(),
        baseline,
    };
    let Some(record) = &recorded.record else { return Ok(goal) };

    // If nothing failed the run, the user has fixed a bug that it tolerated.
    let mut found = causes(record.workloads().flat_map(RunRecord::failures));
    if found.is_empty() {
        found = causes(bugs(record));
    }
    if found.is_empty() && goal.symptom == Symptom::Anything && record.result != RunResult::Fail {
        let message =
            format!("{} did not fail, so there is no fix to prove", page::quoted(&goal.of));
        return Err(usage(Diagnostic::new(message, "give the directory of a run that failed")));
    }
    goal.causes = found.into_iter().cloned().collect();
    goal.needs.checks = broken_checks(record, &goal.causes).collect();

    // A crash image already has all that happened before the recovery.
    if replay.plan.image().is_none() {
        let proven = goal.causes.iter().map(|cause| cause.proven.unwrap_or(Micros(u64::MAX))).min();
        let came_before = |fault: &FaultRecord| {
            fault.took_effect()
                && proven.is_none_or(|proven| fault.began().is_some_and(|began| began <= proven))
        };
        let earlier = planned_faults(record, &came_before);
        let faults = replay.plan.faults.iter().zip(&replay.recorded_ids);
        goal.faults =
            faults.filter(|(_, id)| earlier.contains(id)).map(|(fault, _)| fault.id).collect();
    }
    Ok(goal)
}

/// Returns the checks that showed these causes.
fn broken_checks<'a>(
    run: &'a RunRecord,
    causes: &'a [Finding],
) -> impl Iterator<Item = CheckName> + 'a {
    let is_cause = |symptom: &Symptom| causes.iter().any(|cause| cause.symptom == *symptom);
    let checks = run.workloads().flat_map(|workload| &workload.checks);
    let broken = checks.filter(move |check| check.symptoms().iter().any(is_cause));

    broken.map(|check| check.name.clone()).filter(|name| match name {
        // These are about the test, and an ordinary replay has neither.
        CheckName::KnownBugs | CheckName::CausedByFault => false,
        // An assertion that never held may mark code that must not be reached.
        CheckName::Assertion(message) => run.assertions.held.contains(message),
        _ => true,
    })
}

/// Returns `replay` as an ordinary test on `target`, which ends once the goal's failure is proven.
fn as_test(replay: &PlannedRun, target: TargetSpec, goal: &ProofGoal) -> PlannedRun {
    let ProofGoal { symptom, causes, .. } = goal;

    // The failure counts even if it is tolerated, and a run would go on after it. Other bugs can have the same
    // gate or crash as their symptom.
    let only_tolerates_it = |bug: &KnownBug| {
        symptom.anomaly().is_some()
            && bug.symptoms == [symptom.clone()]
            && causes.iter().any(|cause| bug.under.is_subset(&cause.faults))
    };
    let mut known = replay.known.clone();
    known.retain(|bug| !only_tolerates_it(bug));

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

struct Turns<'a> {
    proof: &'a Proof,
    runs_max: u32,
    fresh: bool,
    evidence: Evidence,
    progress: &'a dyn Fn(&RunRecord, Micros),
}

impl Strategy for Turns<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let old = self.proof.old.as_ref().filter(|_| self.evidence.needs_old_runs());

        for number in 1..=self.runs_max {
            // The new build goes first, because its first failure ends the proof.
            let builds = [
                Some((Rerun::New(number), &self.proof.new)),
                old.map(|old| (Rerun::Old(number), old)),
            ];
            for (replay, plan) in builds.into_iter().flatten() {
                let id = plan.id.with_replay(Some(replay));
                if campaign.is_due(&id.to_string()) {
                    let seed =
                        if self.fresh { plan.seed.child(&number.to_string()) } else { plan.seed };
                    return Some(Proposal {
                        plan: PlannedRun { id, seed, ..plan.clone() },
                        parts: Vec::new(),
                    });
                }
            }
        }
        None
    }

    fn assess(&mut self, _campaign: &Campaign<'_>, run: &mut FinishedRun) -> Files {
        (self.progress)(&run.record, run.trial.took);
        Files::Keep
    }

    fn observe(&mut self, campaign: &mut Campaign<'_>, _trial: &Trial) -> anyhow::Result<Next> {
        campaign.save()?;
        self.evidence = Evidence::new(&self.proof.goal, &campaign.records);
        Ok(if self.evidence.answer().is_some() { Next::Stop } else { Next::Continue })
    }
}
