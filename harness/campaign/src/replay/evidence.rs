//! Decides from repeated runs whether a fix works.
//!
//! One failure of the new build settles the question. Clean runs only add up:
//!
//! - Without the old build, we test against a bug that shows in one run of five. That takes 24 clean
//!   runs.
//! - With it, we compare the builds in pairs of runs, and skip the pairs in which they fare alike. If
//!   the fix changed nothing, each other pair is a coin toss, whatever the bug's rate. Seven wins in a
//!   row decide.
//!
//! A bug can hide behind an undecided run, so such a run counts against the new build.

use splitbrain_reports::text::{Answer, ReplayOutcome as Outcome};

use crate::sequential_test::SequentialTest;

/// With this nominal error, the real one is at most 1 in 100.
const ERROR: f64 = 1.0 / 101.0;

/// The failure rate that clean runs must rule out.
const RAREST: f64 = 0.2;

/// How often we expect a fixed build to win. The rest leaves room for a few undecided runs.
const FIXED_WINS: f64 = 0.97;

/// We give up on a build with this many inconclusive runs, if they are most of its runs.
const INCONCLUSIVE_MAX: usize = 3;

/// The outcomes in the order in which the runs started, with `None` for a run that has not ended.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    /// `None` if there is no old build.
    pub old: Option<Vec<Option<Outcome>>>,
    pub new: Vec<Option<Outcome>>,
}

impl Evidence {
    /// Returns how many runs of each build prove a fix, if all go as expected.
    pub(super) fn runs_min(has_old: bool) -> usize {
        let is_enough = |&runs: &usize| {
            let old = has_old.then(|| vec![Some(Outcome::Failed); runs]);
            Evidence { old, new: vec![Some(Outcome::Clean); runs] }.answer().is_some()
        };
        (1..).find(is_enough).expect("clean runs prove a fix in the end")
    }

    /// Returns a build's outcomes.
    pub(super) fn of_build(&mut self, is_old: bool) -> &mut Vec<Option<Outcome>> {
        self.old.as_mut().filter(|_| is_old).unwrap_or(&mut self.new)
    }

    /// Returns the answer, or `None` if it takes more runs.
    pub(super) fn answer(&self) -> Option<Answer> {
        if self.new.contains(&Some(Outcome::Failed)) {
            return Some(Answer::NotFixed);
        }
        if self.new.contains(&Some(Outcome::FailedDifferently)) {
            return Some(Answer::FailsDifferently);
        }
        if is_mostly(&self.new, Outcome::Undecided) {
            return Some(Answer::Undecided);
        }

        let answer = |is_fixed| if is_fixed { Answer::Fixed } else { Answer::Undecided };
        let Some(old) = &self.old else { return is_clean(&self.new).map(answer) };
        if is_mostly(old, Outcome::Undecided) {
            return Some(Answer::Undecided);
        }

        let has_other_bug = is_mostly(old, Outcome::FailedDifferently);
        if !old.contains(&Some(Outcome::Failed)) && (has_other_bug || is_clean(old) == Some(true)) {
            return Some(Answer::OldDidNotFail);
        }
        is_better(&self.new, old).map(answer)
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
    finished(runs).find_map(|run| test.observe(run == Outcome::Clean))
}

fn is_better(new: &[Option<Outcome>], old: &[Option<Outcome>]) -> Option<bool> {
    let mut test = SequentialTest::new(0.5, FIXED_WINS, ERROR);
    finished(new)
        .zip(finished(old))
        .map(|(new, old)| (new == Outcome::Clean, old == Outcome::Failed))
        .filter(|(new_is_clean, old_failed)| new_is_clean == old_failed)
        .find_map(|(has_won, _)| test.observe(has_won))
}

#[cfg(test)]
mod tests {
    use rand::RngExt;
    use splitbrain_history::seed::Seed;

    use super::Outcome::{Clean, Failed, FailedDifferently, Undecided};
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
        assert_eq!(constant(Some(Failed), Clean), (Answer::Fixed, 7));
        assert_eq!(constant(None, Clean), (Answer::Fixed, 24));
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

        // In the new build, the bug either fails a run or only leaves it undecided.
        for (has_old, sign) in
            [(false, Failed), (true, Failed), (false, Undecided), (true, Undecided)]
        {
            let mut run = |is_old| match rng.random_bool(0.2) {
                true if is_old => Failed,
                true => sign,
                false => Clean,
            };
            let wrong = (0..PROOFS).filter(|_| prove(has_old, &mut run).0 == Answer::Fixed).count();
            println!("old build: {has_old}, {sign:?}: fixed in {wrong} of {PROOFS}");
            assert!(wrong <= PROOFS / 100, "{has_old}, {sign:?}: {wrong}");
        }
    }
}
