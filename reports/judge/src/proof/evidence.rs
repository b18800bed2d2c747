//! Decides from repeated runs whether a fix works.
//!
//! One failure of the new build settles the question. Clean runs only add up:
//!
//! - The new build's runs must rule out a bug that shows in one run of five. That takes 24 clean runs.
//! - Only the old build can show that the runs reach the bug. We compare the builds in pairs of runs, and skip the pairs in which
//!   they fare alike. If the fix changed nothing, each other pair is a coin toss, whatever the bug's rate.
//!   Seven wins in a row decide.
//!
//! A bug can hide behind an undecided run, so such a run counts against the new build. A run that missed
//! a fault says nothing about the bug, and does not count at all.

use splitbrain_record::{Baseline, ProofGoal, Rerun, RunRecord};

use super::{Answer, Outcome, outcome};
use crate::measure::sequential_test::SequentialTest;

/// With this nominal error, the real one is at most 1 in 100.
const ERROR: f64 = 1.0 / 101.0;

/// The failure rate that clean runs must rule out.
const RAREST: f64 = 0.2;

/// How often we expect a fixed build to win. The rest leaves room for a few undecided runs.
const FIXED_WINS: f64 = 0.97;

/// We give up on a build with this many inconclusive runs, if they are most of its runs.
const INCONCLUSIVE_MAX: usize = 3;

/// We give up on the new build if this many of its runs missed a fault, and none had them all.
const MISSED_MAX: usize = 6;

/// The highest number of a run that we accept, since a summary is untrusted input.
const RUNS_MAX: u32 = 10_000;

/// The outcomes in the order in which the runs started, with `None` for a run that has not ended.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// `None` if there is no old build.
    old: Option<Vec<Option<Outcome>>>,
    new: Vec<Option<Outcome>>,
}

impl Evidence {
    /// Collects the outcomes of a proof's runs.
    pub fn new(goal: &ProofGoal, runs: &[RunRecord]) -> Evidence {
        let (mut old, mut new) = (Vec::new(), Vec::new());
        for run in runs {
            let (outcomes, number) = match run.id.replay {
                Some(Rerun::Old(number @ 1..=RUNS_MAX)) => (&mut old, number as usize),
                Some(Rerun::New(number @ 1..=RUNS_MAX)) => (&mut new, number as usize),
                _ => continue,
            };
            outcomes.resize(outcomes.len().max(number), None);
            outcomes[number - 1] = Some(outcome(goal, run));
        }
        Evidence { old: (goal.baseline == Baseline::OldBuild).then_some(old), new }
    }

    /// Returns how many runs of the new build prove a fix, if all go as expected.
    pub fn new_runs_min() -> usize {
        let is_enough = |&runs: &usize| is_clean(&vec![Some(Outcome::Clean); runs]).is_some();
        (1..).find(is_enough).expect("clean runs prove a fix in the end")
    }

    /// Returns how many runs of the old build it takes, if each of them fails.
    pub fn old_runs_min() -> usize {
        let is_enough = |&runs: &usize| {
            is_better(&vec![Some(Outcome::Clean); runs], &vec![Some(Outcome::Failed); runs])
                .is_some()
        };
        (1..).find(is_enough).expect("failures of the old build decide in the end")
    }

    /// Returns whether another run of the old build could change the answer.
    pub fn needs_old_runs(&self) -> bool {
        self.old.as_ref().is_some_and(|old| is_better(&self.new, old).is_none())
    }

    /// Returns the answer, or `None` if it takes more runs.
    pub fn answer(&self) -> Option<Answer> {
        if self.new.contains(&Some(Outcome::Failed)) {
            return Some(Answer::NotFixed);
        }
        if self.new.contains(&Some(Outcome::FailedDifferently)) {
            return Some(Answer::FailsDifferently);
        }
        let missed = finished(&self.new).filter(|run| *run == Outcome::MissedFault).count();
        let is_out_of_reach = missed >= MISSED_MAX && !self.new.contains(&Some(Outcome::Clean));
        if is_out_of_reach || is_mostly(&self.new, Outcome::Undecided) {
            return Some(Answer::Undecided);
        }

        let answer = |is_clean| if is_clean { Answer::DidNotRecur } else { Answer::Undecided };
        let Some(old) = &self.old else { return is_clean(&self.new).map(answer) };
        if is_mostly(old, Outcome::Undecided) {
            return Some(Answer::Undecided);
        }

        let has_other_bug = is_mostly(old, Outcome::FailedDifferently);
        if !old.contains(&Some(Outcome::Failed)) && (has_other_bug || is_clean(old) == Some(true)) {
            return Some(Answer::OldDidNotFail);
        }
        match (is_clean(&self.new), is_better(&self.new, old)) {
            (Some(false), _) | (_, Some(false)) => Some(Answer::Undecided),
            (Some(true), Some(true)) => Some(Answer::Fixed),
            _ => None,
        }
    }
}

/// Returns the outcomes before the first run in progress. A run that hangs ends late, so the order
/// of the results would favor clean runs.
fn finished(runs: &[Option<Outcome>]) -> impl Iterator<Item = Outcome> {
    runs.iter().map_while(|run| *run)
}

fn is_mostly(runs: &[Option<Outcome>], outcome: Outcome) -> bool {
    let count = finished(runs).filter(|run| *run == outcome).count();
    count >= INCONCLUSIVE_MAX && 2 * count > finished(runs).count()
}

fn is_clean(runs: &[Option<Outcome>]) -> Option<bool> {
    let mut test = SequentialTest::new(1.0 - RAREST, FIXED_WINS, ERROR);
    let mut telling = finished(runs).filter(|run| *run != Outcome::MissedFault);
    telling.find_map(|run| test.observe(run == Outcome::Clean))
}

fn is_better(new: &[Option<Outcome>], old: &[Option<Outcome>]) -> Option<bool> {
    let mut test = SequentialTest::new(0.5, FIXED_WINS, ERROR);
    finished(new)
        .zip(finished(old))
        .filter(|(new, old)| ![*new, *old].contains(&Outcome::MissedFault))
        .map(|(new, old)| (new == Outcome::Clean, old == Outcome::Failed))
        .filter(|(new_is_clean, old_failed)| new_is_clean == old_failed)
        .find_map(|(has_won, _)| test.observe(has_won))
}

#[cfg(test)]
mod tests {
    use rand::RngExt;
    use splitbrain_history::seed::Seed;

    use super::Outcome::{Clean, Failed, FailedDifferently, MissedFault, Undecided};
    use super::*;

    /// Adds runs until there is an answer, and returns it with the new build's number of runs.
    fn prove(has_old: bool, mut run: impl FnMut(bool) -> Outcome) -> (Answer, usize) {
        let mut evidence = Evidence { old: has_old.then(Vec::new), new: Vec::new() };
        while evidence.new.len() < 1000 {
            evidence.old.iter_mut().for_each(|old| old.push(Some(run(true))));
            evidence.new.push(Some(run(false)));
            if let Some(answer) = evidence.answer() {
                return (answer, evidence.new.len());
            }
        }
        (Answer::Undecided, 1000)
    }

    fn constant(old: Option<Outcome>, new: Outcome) -> (Answer, usize) {
        prove(old.is_some(), |is_old| old.filter(|_| is_old).unwrap_or(new))
    }

    #[test]
    fn each_answer_takes_as_many_runs_as_the_docs_say() {
        assert_eq!(constant(Some(Failed), Clean), (Answer::Fixed, 24));
        assert_eq!((Evidence::new_runs_min(), Evidence::old_runs_min()), (24, 7));
        assert_eq!(constant(Some(Failed), MissedFault), (Answer::Undecided, 6));
        assert_eq!(constant(None, Clean), (Answer::DidNotRecur, 24));
        assert_eq!(constant(Some(Failed), Failed), (Answer::NotFixed, 1));
        assert_eq!(constant(None, FailedDifferently), (Answer::FailsDifferently, 1));
        assert_eq!(constant(Some(Clean), Clean), (Answer::OldDidNotFail, 24));
        assert_eq!(constant(Some(FailedDifferently), Clean), (Answer::OldDidNotFail, 3));
        assert_eq!(constant(Some(Failed), Undecided), (Answer::Undecided, 3));
        assert_eq!(constant(Some(Undecided), Clean), (Answer::Undecided, 3));
    }

    #[test]
    fn later_clean_runs_wait_for_a_run_in_progress() {
        let mut new = vec![Some(Clean); 40];
        new[5] = None;
        assert_eq!(Evidence { old: None, new }.answer(), None);
    }

    #[test]
    #[expect(clippy::print_stdout, reason = "`--nocapture` shows the error rates")]
    fn a_bug_in_one_run_of_five_is_called_fixed_at_most_once_in_a_hundred() {
        const PROOFS: usize = 20_000;
        let mut rng = Seed(131).stream("proofs");

        // In the new build, the bug either fails a run or only leaves it undecided. The old build may have
        // had the bug just as rarely, or in every run.
        for sign in [Failed, Undecided] {
            for old_rate in [None, Some(0.2), Some(1.0)] {
                let mut run = |is_old| {
                    let rate = if is_old { old_rate.unwrap() } else { 0.2 };
                    let shown = if is_old { Failed } else { sign };
                    if rng.random_bool(rate) { shown } else { Clean }
                };
                let answers = (0..PROOFS).map(|_| prove(old_rate.is_some(), &mut run).0);
                let wrong = answers
                    .filter(|answer| matches!(answer, Answer::Fixed | Answer::DidNotRecur))
                    .count();
                println!("old build: {old_rate:?}, {sign:?}: fixed in {wrong} of {PROOFS}");
                assert!(wrong <= PROOFS / 100, "{old_rate:?}, {sign:?}: {wrong}");
            }
        }
    }
}
