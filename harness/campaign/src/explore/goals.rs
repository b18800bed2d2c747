//! What a search must show in order to pass. The judge decides whether it did.
//!
//! A search chooses its plans as it goes, so its goals are whatever it started to test. For
//! example, once it has tried a pause, some complete plan with a pause must reach a verdict. Twenty
//! passing plans with other faults tell us nothing about pauses.

use splitbrain_record::{Cause, FaultKind, Goal, Obstacle, RunResult, SuitePlan, Verified};
use splitbrain_reports::text::{Offer, OfferedPart};

use super::{images, is_recording};
use crate::campaign::log::Log;
use crate::campaign::trial::Trial;
use crate::plans::catalog::{Dimension, size_name};
use crate::standard::STANDARD;

/// Returns the goals for the search in `log`, apart from its standard tests.
pub(super) fn plan(log: &Log) -> SuitePlan {
    let offer = offer_with_observed_obstacles(log);
    let mut plan = log.empty_plan();

    for trial in &log.trials {
        for name in begun_by(trial, &offer) {
            plan.add_goal(goal(name, [trial]));
        }
        for kind in live_faults(trial) {
            let needs = Verified { faults: [*kind].into(), ..Verified::default() };
            plan.add_goal(Goal { needs, ..Goal::new(fault_goal(*kind)) });
        }
    }

    // A single undecided image could be the one that the store can't recover from. The same goes
    // for an image that the budget cut short after it had already run longer than any decided
    // image.
    let decided = images::decided_images(log);
    let slowest =
        log.images().filter(|(trial, _)| trial.is_conclusive()).map(|(trial, _)| trial.took).max();
    for (trial, cut) in log.images().filter(|(trial, _)| !images::is_lone_start(trial)) {
        let had_enough_time = !trial.is_cut_short || Some(trial.took) > slowest;
        if had_enough_time && !decided.contains(trial.plan.as_str()) {
            plan.add_goal(goal(format!("the recovery from a {}", cut.image), [trial]));
        }
    }

    let tests = log
        .trials
        .iter()
        .filter(|trial| trial.result == RunResult::Environment || !is_preparation(trial, &offer));
    let mut any_test = goal("the store".to_string(), tests);
    any_test.why_untested.get_or_insert_with(|| why_nothing_was_tested(log));
    plan.add_goal(any_test);

    for guarantee in offer.parts.iter().filter(|part| part.dimension == Dimension::Guarantee) {
        if !matches!(guarantee.obstacle, Some(Obstacle::Machine(_) | Obstacle::NotApplicable(_))) {
            let name = describe(guarantee);
            let why = format!("{name} was not tested; `--focus NAME` selects guarantees");
            if plan.goals.iter().all(|goal| goal.name != name) {
                plan.add_goal(Goal { why_untested: Some(why), ..Goal::new(name) });
            }
        }
    }

    // If this machine or the store's failover kept us from trying a part, the search has not done its work.
    for why in offer.parts.iter().filter_map(|it| it.obstacle.as_ref()?.objection(&offer.waived)) {
        plan.add_gap(Cause::FaultMissed, why);
    }
    plan
}

/// Returns whether `trial` started to test something that no conclusive run has covered yet.
pub(super) fn has_open_goal(trial: &Trial, log: &Log) -> bool {
    if trial.cut.is_some() {
        return !images::is_lone_start(trial)
            && !log.runs_of(&trial.plan).any(Trial::is_conclusive);
    }

    let offer = &log.header.offer;
    let conclusive = log.trials.iter().filter(|other| other.is_conclusive());
    let met: Vec<_> = conclusive.flat_map(|other| begun_by(other, offer)).collect();
    begun_by(trial, offer).iter().any(|goal| !met.contains(goal))
}

/// Returns a goal that these runs test. A run that passed without doing what its plan says doesn't
/// count.
fn goal<'a>(name: String, trials: impl IntoIterator<Item = &'a Trial>) -> Goal {
    let mut goal = Goal::new(name);
    for trial in trials {
        if trial.result == RunResult::Pass && !trial.is_complete {
            let (name, run, why) = (&goal.name, &trial.name, trial.reason());
            goal.why_untested = Some(format!("{name} was not tested, because in {run}, {why}"));
        } else if trial.result == RunResult::Undecided && trial.is_cut_short {
            goal.why_untested = Some(format!(
                "{} was not tested, because the search ended during {}; raise --budget, or \
                 continue the search",
                goal.name, trial.name
            ));
        } else {
            goal.runs.push(trial.name.clone());
        }
    }
    goal
}

/// Names the goals that a run started to test: its faults, workload and guarantee. A recorded run's
/// only goal is recovery from its recording.
fn begun_by(trial: &Trial, offer: &Offer) -> Vec<String> {
    if is_recording(trial) {
        // Not every store can run as a single node.
        let is_optional = |part: &OfferedPart| part.name == size_name(1) && !part.is_guaranteed;
        let was_an_experiment = trial.result == RunResult::Environment
            && trial.has_part(&size_name(1))
            && offer.parts.iter().any(is_optional);
        return if was_an_experiment {
            Vec::new()
        } else {
            vec![format!("the recovery from {}", trial.plan)]
        };
    }

    let mut goals: Vec<String> = live_faults(trial).copied().map(fault_goal).collect();
    if trial.result == RunResult::Environment && trial.faults.is_empty() {
        return goals;
    }
    if is_preparation(trial, offer) {
        return goals;
    }

    for part in
        offer.parts.iter().filter(|part| trial.has_part(&part.name) && part.obstacle.is_none())
    {
        if part.is_guaranteed
            || part.dimension == Dimension::Fault
            || part.dimension == Dimension::Workload
        {
            goals.push(describe(part));
        }
    }
    goals
}

fn describe(part: &OfferedPart) -> String {
    let noun = match part.dimension {
        Dimension::Fault => "fault",
        Dimension::Workload => "workload",
        Dimension::Size => "cluster size",
        _ => "guarantee",
    };
    format!("the {noun} `{}`", part.name)
}

/// Returns whether a run only prepares for other runs: it makes a recording, starts a lone node,
/// or measures the failover for a search with `--focus`.
fn is_preparation(trial: &Trial, offer: &Offer) -> bool {
    is_recording(trial)
        || images::is_lone_start(trial)
        || (trial.has_part(STANDARD) && offer.standard_tests.is_empty())
}

/// Returns the faults that took effect in a run, unless the run serves crash images.
fn live_faults(trial: &Trial) -> impl Iterator<Item = &FaultKind> {
    trial.faults.iter().filter(|_| !trial.id.is_for_images())
}

fn fault_goal(kind: FaultKind) -> String {
    format!("the fault `{kind}`")
}

fn why_nothing_was_tested(log: &Log) -> String {
    match images::coverage(log) {
        _ if log.trials.is_empty() => "no plan was possible".to_string(),
        Some(coverage) if coverage.classes == 0 => {
            let why =
                coverage.gaps.first().map_or("the nodes changed no file in `{data}`", String::as_str);
            format!("no crash image was tested, because {why}")
        }
        _ => "no fault was tested yet, apart from the initial measurements and recordings; raise --budget"
            .to_string(),
    }
}

/// Returns what the search can try. We mark a part as out of reach if several runs with it failed
/// to start and none succeeded.
pub(super) fn offer_with_observed_obstacles(log: &Log) -> Offer {
    let mut offer = log.header.offer.clone();
    let mut plans: Vec<&Trial> = log.plans().collect();

    // Go in reverse, so that sizes and guarantees come first. If one of them can't start, that
    // explains the errors for the parts that were combined with it.
    for part in offer.parts.iter_mut().rev() {
        let own: Vec<&Trial> =
            plans.iter().copied().filter(|trial| trial.has_part(&part.name)).collect();
        if own.len() < 2 || own.iter().any(|trial| trial.result != RunResult::Environment) {
            continue;
        }

        let why = format!("no such run started: {}", own[0].why.lines().next().unwrap_or_default());
        let is_optional = part.dimension == Dimension::Size && !part.is_guaranteed;
        part.obstacle = Some(if is_optional {
            Obstacle::Target(why)
        } else {
            Obstacle::Machine(splitbrain_record::Diagnostic::new(
                why,
                "fix the error that keeps these runs from starting",
            ))
        });
        plans.retain(|trial| !trial.has_part(&part.name));
    }
    offer
}
