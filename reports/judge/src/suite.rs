//! The single function that turns a command's plan and its recorded runs into a result.
//!
//! The commands differ only in the goals that they list. The rule is:
//!
//! 1. Any failed run fails the suite, regardless of what other runs or later attempts showed.
//! 2. Each goal needs a run that passed, and has verified what the goal needs. Only a run's last attempt
//!    can meet a goal.
//! 3. A test that a known bug kept from verifying anything needs another test in its place. Known losses
//!    must leave the standard suite some write to verify.
//! 4. Each required assertion must have held in some run.
//! 5. Anything we couldn't evaluate is unknown, and rules out a pass.
//! 6. A proof's goal needs the answer *fixed*. Its old build is meant to fail.
//!
//! For example, suppose a search has the goal of testing `pause`. If one run with a pause is
//! undecided and another passes, the goal is met. If a third run fails, the whole search fails.

use std::collections::BTreeMap;

use splitbrain_history::verdict::Verdict;
use splitbrain_record::{
    AssertionCoverage, ExitCode, Expect, Goal, Rerun, RunId, RunOutcome, RunRecord, RunResult,
    SuitePlan, SuiteRecord, units,
};

use crate::proof::{self, Answer, Outcome};
use crate::{verification, wording};

/// The maximum number of tests to name in a reason.
const NAMED_MAX: usize = 8;

/// One reason why a suite does not pass.
struct Objection {
    result: RunResult,
    why: String,
}

/// Fills in a suite's result, exit code and reason from its plan and its runs.
pub fn conclude(suite: SuiteRecord) -> SuiteRecord {
    let mut runs = outcomes(&suite);

    let mut objections = unproven_fix(&suite);
    objections.extend(failures(&suite, &runs));
    for gap in &suite.plan.gaps {
        objections.push(Objection { result: gap.cause.result(), why: gap.why.clone() });
    }

    let last_attempts = last_attempts(&suite);
    runs.retain(|run| last_attempts[run.name.as_str()] == run.id.attempt);
    objections.extend(unmet_goals(&suite.plan, &runs));
    objections.extend(tests_not_started(&suite));
    objections.extend(unverified_test(&suite));
    if verification::tolerates_total_loss(&suite) {
        let why =
            "`known` tolerates the loss of every write, so no test verified durability".into();
        objections.push(Objection { result: RunResult::Undecided, why });
    }

    // A run that ended early, or never took place, might have reached a required assertion.
    if objections.is_empty() {
        objections.extend(missing_assertions(&suite.plan, &runs));
    }

    decided(suite, &objections)
}

/// Returns whether a run has proven a failure. Such a run always counts, even if it was cut short, and no
/// other attempt may take its place.
pub fn stands(run: &RunRecord, plan: &SuitePlan) -> bool {
    let Some(goal) = &plan.proof else { return run.result == RunResult::Fail };
    match proof::outcome(goal, run) {
        Outcome::Failed => true,
        // Before its audit, the old build's failure can look like another: a lost write is a stale read.
        Outcome::FailedDifferently => !proof::is_old(run),
        Outcome::Undecided | Outcome::MissedFault | Outcome::Clean => false,
    }
}

/// Returns the attempts whose place a later one has taken.
pub fn superseded(suite: &SuiteRecord) -> impl Iterator<Item = &RunOutcome> {
    let last_attempts = last_attempts(suite);
    suite.discarded.iter().filter(move |run| run.id.attempt < last_attempts[run.name.as_str()])
}

/// Returns the number of each run's last attempt, by name.
fn last_attempts(suite: &SuiteRecord) -> BTreeMap<&str, u32> {
    let kept = suite.runs.iter().map(|run| (&run.name, &run.id));
    let all = kept.chain(suite.discarded.iter().map(|run| (&run.name, &run.id)));

    let mut last = BTreeMap::new();
    for (name, RunId { attempt, .. }) in all {
        let highest = last.entry(name.as_str()).or_insert(*attempt);
        *highest = *attempt.max(highest);
    }
    last
}

/// Returns a suite reduced to the run `name`. That run also takes on the suite's required
/// assertions, since no single run is to blame if an assertion never held.
pub fn conclude_run(whole: SuiteRecord, name: &str) -> SuiteRecord {
    let is_fully_evaluated = whole.plan.gaps.is_empty()
        && whole.not_started().is_empty()
        && whole.runs.iter().all(|run| run.result == RunResult::Pass);
    let all = outcomes(&whole);
    let held = AssertionCoverage::sum(all.iter().map(|run| &run.assertions)).held;

    let mut single = SuiteRecord {
        plan: SuitePlan {
            goals: vec![Goal::test(name)],
            is_part: whole.plan.is_part || !is_fully_evaluated,
            ..SuitePlan::default()
        },
        discarded: Vec::new(),
        // The runs that tried other settings are left out, so there is nothing to compare.
        has_answer: false,
        ..whole
    };
    single.runs.retain(|run| run.name == name);
    single.runs.iter_mut().for_each(|run| run.assertions.held.extend(held.iter().cloned()));
    conclude(single)
}

/// Returns the most severe result, or undecided if there are no results.
pub fn worst(results: impl Iterator<Item = RunResult>) -> RunResult {
    results.max().unwrap_or(RunResult::Undecided)
}

fn outcomes(suite: &SuiteRecord) -> Vec<RunOutcome> {
    suite.runs.iter().map(RunOutcome::from).chain(suite.discarded.iter().cloned()).collect()
}

fn decided(suite: SuiteRecord, objections: &[Objection]) -> SuiteRecord {
    let result = objections.iter().map(|objection| objection.result).max();
    let result = result.unwrap_or(RunResult::Pass);
    let code = ExitCode::from_result(result);

    // Only fall back to the exit code's generic meaning if we have no better reason.
    let mut reasons: Vec<&str> = Vec::new();
    for Objection { why, .. } in objections.iter().filter(|objection| objection.result == result) {
        if why != code.meaning() && !reasons.contains(&why.as_str()) {
            reasons.push(why);
        }
    }
    let is_fixed = suite.plan.proof.is_some() && result == RunResult::Pass;
    let meaning = if is_fixed { Answer::Fixed.name() } else { code.meaning() };
    let mut exit_reason = if reasons.is_empty() { meaning.to_string() } else { reasons.join("; ") };

    if !suite.plan.over_budget.is_empty() {
        let tests = units::counted(suite.plan.over_budget.len() as u64, "test");
        exit_reason += &format!("; the budget left out {tests}");
    }
    match &suite.part {
        Some(part) if suite.is_empty_part() => {
            exit_reason = format!(
                "part {}/{} is empty: the other parts have all of the suite's tests",
                part.number, part.of
            );
        }
        Some(part) => {
            exit_reason += &format!("; this is only part {}/{} of the suite", part.number, part.of);
        }
        None => {}
    }
    SuiteRecord { result, exit_code: code as u8, exit_reason, ..suite }
}

/// Returns an objection for each run that failed or hit a bug in Splitbrain. No other run can make
/// up for these.
fn failures(suite: &SuiteRecord, runs: &[RunOutcome]) -> Vec<Objection> {
    let mut objections = Vec::new();
    for run in runs.iter().filter(|run| run.result >= RunResult::HarnessBug) {
        let record = suite.runs.iter().find(|record| record.id == run.id);
        let is_in_answer = suite.plan.proof.is_some()
            && match run.id.replay {
                Some(Rerun::Old(_)) => true,
                Some(Rerun::New(_)) => record.is_some(),
                _ => false,
            };
        let why = match record {
            _ if run.result == RunResult::Fail && is_in_answer => continue,
            Some(record) if run.result == RunResult::Fail => describe_failure(record),
            _ => ExitCode::from_result(run.result).meaning(),
        };
        objections.push(Objection { result: run.result, why: why.to_string() });
    }
    objections
}

/// Returns an objection unless a proof's runs show that the fix works.
fn unproven_fix(suite: &SuiteRecord) -> Vec<Objection> {
    let answer = suite.plan.proof.iter().map(|goal| proof::answer(goal, &suite.runs));
    let objection =
        |answer: Answer| Objection { result: answer.result(), why: answer.name().into() };
    answer.filter(|answer| *answer != Answer::Fixed).map(objection).collect()
}

fn describe_failure(run: &RunRecord) -> &'static str {
    if run.expect != Expect::Pass {
        "a canary did not fail as predicted, or broke a gate"
    } else if run.verdict == Verdict::Fail || run.main_incident().is_some() {
        "a violation was proven"
    } else {
        "a gate failed"
    }
}

/// Returns objections for the goals that no run decided.
fn unmet_goals(plan: &SuitePlan, runs: &[RunOutcome]) -> Vec<Objection> {
    if plan.goals.is_empty() && plan.proof.is_none() && !plan.is_part {
        let why = "nothing was tested".to_string();
        return vec![Objection { result: RunResult::Undecided, why }];
    }

    let by_name: BTreeMap<_, _> = runs.iter().map(|run| (&run.name, run)).collect();
    let mut objections = Vec::new();
    for goal in &plan.goals {
        let own = goal.runs.iter().filter_map(|name| by_name.get(name));
        let is_in_vain = |run: &RunOutcome| {
            run.result == RunResult::Pass && !goal.needs.without(&run.verified).is_empty()
        };
        let best = own.filter(|run| !is_in_vain(run)).min_by_key(|run| run.result);

        let result = best.map_or(RunResult::Undecided, |run| run.result);
        let why = match best {
            Some(_) if result == RunResult::Pass || result >= RunResult::HarnessBug => continue,
            Some(_) if goal.is_test() => ExitCode::from_result(result).meaning().to_string(),
            None if goal.is_test() && goal.needs.is_empty() => continue,
            // One example is enough for the last line.
            _ if objections.iter().any(|other: &Objection| other.result >= result) => continue,
            Some(run) => format!("{} was not tested, because {}", goal.name, describe_run(run)),
            None => goal.why_untested.clone().unwrap_or(format!("{} was not tested", goal.name)),
        };
        objections.push(Objection { result, why });
    }
    objections
}

fn describe_run(run: &RunOutcome) -> String {
    let verb = if run.result == RunResult::Undecided { "was undecided" } else { "could not run" };
    format!("{} {verb}: {}", run.name, run.why.lines().next().unwrap_or_default())
}

/// Returns an objection if no test makes up for an unverified one. In a search, such a run meets no goal.
fn unverified_test(suite: &SuiteRecord) -> Option<Objection> {
    let is_test = |run: &&RunRecord| suite.plan.goals.iter().any(|goal| goal.name == run.name);
    let mut passed = suite.runs.iter().filter(|run| run.result == RunResult::Pass).filter(is_test);
    passed.find_map(|run| {
        let missing = verification::missing_voucher(run, suite)?;
        let why = format!(
            "a known bug kept the test `{}` from its final checks, and {missing}",
            run.name
        );
        Some(Objection { result: RunResult::Undecided, why })
    })
}

fn tests_not_started(suite: &SuiteRecord) -> Option<Objection> {
    let missing = suite.not_started();
    if missing.is_empty() {
        return None;
    }

    let planned = units::counted((suite.runs.len() + missing.len()) as u64, "run");
    let (named, more) = missing.split_at(missing.len().min(NAMED_MAX));
    let mut why = format!("{} of {planned} did not start: {}", missing.len(), named.join(", "));
    if !more.is_empty() {
        why += &format!(" and {} more", more.len());
    }
    Some(Objection { result: RunResult::Undecided, why })
}

/// Returns an objection if a required assertion never held. If this is only one part of a split
/// suite, that is not yet a failure.
fn missing_assertions(plan: &SuitePlan, runs: &[RunOutcome]) -> Option<Objection> {
    let missing = AssertionCoverage::sum(runs.iter().map(|run| &run.assertions)).missing();
    if missing.is_empty() {
        return None;
    }

    let messages = wording::messages(&missing);
    Some(if plan.is_part {
        let why = format!(
            "a required assertion did not hold in these tests, but may hold in others: {messages}"
        );
        Objection { result: RunResult::Undecided, why }
    } else {
        let why = format!("a required assertion never held: {messages}");
        Objection { result: RunResult::Fail, why }
    })
}
