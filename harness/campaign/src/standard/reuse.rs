//! Lets selected tests start at once, with the measurements of an earlier suite on the same target.
//!
//! The store may have been rebuilt since. So we measure again if a result casts doubt on the old
//! measurements, or if they ruled out a part of a selected test. They have *proved wrong* for a test
//! if the new ones give it another plan, and that test then runs again. For example, if `pause`
//! passed with a failover time of 500 ms, but writes stopped for 2 s, we measure again. If a failover
//! now takes 3 s, the pause was too short to cause one.

use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_record::{
    CheckName, FaultRecord, Resources, RunRecord, RunResult, Untested, Use, WaitResult,
};
use splitbrain_runner::suite::Run;

use super::list::instances;
use super::survey::{Outcome, Outcomes, test_name};
use super::{FAILOVER_ASSUMED, StandardSuite};
use crate::suite::earlier::{Earlier, without_number};

/// Two measurements of a time agree if the longer is at most twice the shorter.
const TOLERANCE: u64 = 2;

/// An outage may also include this much time for clients to find the new leader.
const OUTAGE_SLACK: Micros = Micros(500_000);

impl StandardSuite {
    /// Returns a hash of the target's description and settings, which survives a rebuild.
    pub fn target(&self) -> String {
        self.space.subject.fingerprint("")
    }

    /// Takes over the last outcome of each measuring test that is not selected, if it was a pass.
    pub fn reuse(&mut self, earlier: &Earlier) {
        let mut wanted = self.measuring_tests();
        wanted.retain(|test| !self.selection.only.matches(test));
        // Each part measures its own machine.
        if wanted.is_empty() || self.selection.part.is_some() {
            return;
        }

        let target = Some(self.target());
        for (_, request, log) in earlier.suites().filter(|(_, other, _)| other.target == target) {
            wanted.retain(|test| {
                let own = log.trials.iter().filter(|trial| without_number(&trial.name) == test);
                let worst = own.filter_map(|trial| trial.standard).max_by_key(|run| run.result);
                let passed = worst.filter(|outcome| outcome.result == RunResult::Pass);
                self.reused.extend(passed.map(|outcome| (test.clone(), outcome)));
                worst.is_none()
            });
            if wanted.is_empty() || !request.is_partial {
                break;
            }
        }
    }

    /// Drops the reused measurements that a resumed suite has made itself.
    pub(crate) fn prefer_own(&mut self, finished: &[RunRecord]) {
        self.reused.retain(|test, _| finished.iter().all(|run| run.name != *test));
    }

    fn measuring_tests(&self) -> Vec<String> {
        let subject = &self.space.subject;
        let mut names = Vec::new();
        for variant in &subject.variants {
            let measuring = instances(variant).filter(|test| test.template.measures.is_some());
            names.extend(measuring.map(|test| test_name(subject, variant, &test)));
        }
        names
    }

    /// Returns whether a run's result may be due to the reused measurements.
    pub(crate) fn casts_doubt(&self, run: &RunRecord) -> bool {
        if self.reused.is_empty() || !self.all_runs().contains(&run.name) {
            return false;
        }

        let failover = self.reused.values().filter_map(|outcome| outcome.failover).min();
        let is_slower = |time| run.faults.iter().any(|fault| outlasts_failover(fault, time));
        match run.result {
            RunResult::Pass => failover.is_some_and(is_slower),
            RunResult::Undecided => true,
            RunResult::Fail => !has_proven_failure(run),
            RunResult::Environment | RunResult::HarnessBug => false,
        }
    }

    /// Drops and returns the reused measurements if they are in doubt, so that their tests become due.
    pub(crate) fn take_doubtful(&mut self, finished: &[RunRecord]) -> Option<Outcomes> {
        if self.reused.is_empty() {
            return None;
        }

        let is_in_doubt = finished.iter().any(|run| self.casts_doubt(run))
            || self.restricts_selection(&self.outcomes(finished));
        is_in_doubt.then(|| std::mem::take(&mut self.reused))
    }

    /// Returns whether the selected tests would differ if the store did what the reused measurements
    /// did not see, such as reading its clock.
    pub(super) fn restricts_selection(&self, outcomes: &Outcomes) -> bool {
        let has_leader = self.space.subject.variants[0].description.reports_leader();
        let mut widest = outcomes.clone();
        widest
            .extend(self.reused.iter().map(|(test, old)| (test.clone(), widen(*old, has_leader))));
        self.selected_tests(outcomes) != self.selected_tests(&widest)
    }

    /// Returns the finished runs whose plans the `old` measurements got wrong. A proven failure
    /// stands whatever its plan was, and so does any failure while a measurement is missing.
    pub(crate) fn misled_runs(&self, old: &Outcomes, finished: &[RunRecord]) -> Vec<String> {
        let now = self.outcomes(finished);
        let is_measured = self.surveys(&now, None).iter().all(|survey| survey.failover.is_some());
        let stands = |run: &RunRecord| {
            has_proven_failure(run) || (run.result == RunResult::Fail && !is_measured)
        };

        let misled = self.misled_tests(old, &now);
        let names: Vec<String> = misled.iter().flat_map(|test| self.run_names(test)).collect();
        let runs = finished.iter().filter(|run| names.contains(&run.name) && !stands(run));
        runs.map(|run| run.name.clone()).collect()
    }

    pub(super) fn misled_tests(&self, old: &Outcomes, now: &Outcomes) -> Vec<String> {
        let (mut before, mut after) = (now.clone(), now.clone());
        for (test, old) in old {
            before.insert(test.clone(), *old);
            after.entry(test.clone()).and_modify(|new| *new = without_noise(*new, *old));
        }

        let (before, after) = (self.selected_tests(&before).0, self.selected_tests(&after).0);
        before.into_iter().filter(|test| !after.contains(test)).map(|test| test.name).collect()
    }

    /// Returns the selected tests that these outcomes allow, and what they rule out.
    fn selected_tests(&self, outcomes: &Outcomes) -> (Vec<Run>, Vec<Untested>) {
        let (mut tests, mut untested) = (Vec::new(), Vec::new());
        for mut survey in self.surveys(outcomes, None) {
            self.retain_selected(&mut survey.scope);
            untested.extend(survey.scope.untested);
            tests.extend(survey.tests.into_iter().map(|test| test.run));
        }
        tests.retain(|test| self.selection.only.matches(&test.name));
        (tests, untested)
    }
}

/// Returns whether a run failed by a rule that no measurement affects. The standard suite only
/// requires progress if the store went on after a kill.
fn has_proven_failure(run: &RunRecord) -> bool {
    let mut failures =
        run.workloads().flat_map(|own| &own.checks).filter(|check| check.is_failure()).peekable();
    let is_only_progress =
        failures.peek().is_some() && failures.all(|check| check.name == CheckName::Progress);
    run.result == RunResult::Fail && !is_only_progress
}

/// Returns whether the loss of a leader stopped the store for much longer than `failover`.
fn outlasts_failover(fault: &FaultRecord, failover: Time) -> bool {
    let limit = TOLERANCE * micros(failover) + OUTAGE_SLACK.0;
    let is_long = fault.unavailable.is_some_and(|outage| outage.at_least.0 > limit);
    let has_given_up = fault.end_wait.as_ref().is_some_and(|wait| *wait != WaitResult::Met);
    fault.victims.len() == 1 && !fault.leaders.is_empty() && (is_long || has_given_up)
}

/// Returns an outcome as if the store had used every resource, and had shown every ability.
fn widen(outcome: Outcome, has_leader: bool) -> Outcome {
    let Resources { peer_links, connections, disks, wall_clock, .. } = outcome.resources;
    let resources = Resources {
        peer_links: peer_links.max(Use::Unknown),
        connections: connections.max(Use::Unknown),
        disks: disks.max(Use::Unknown),
        wall_clock: wall_clock.max(Use::Unknown),
        mapped_files: Use::Used,
    };
    let failover = outcome.failover.or(has_leader.then_some(FAILOVER_ASSUMED));
    Outcome { resources, failover, went_on: true, rate_limit: None, ..outcome }
}

/// Returns `new` with those of the `old` values that agree with it.
fn without_noise(new: Outcome, old: Outcome) -> Outcome {
    fn steady<T: Copy>(new: Option<T>, old: Option<T>, size: fn(T) -> u64) -> Option<T> {
        let agree = |(a, b): (u64, u64)| a.max(b) <= TOLERANCE * a.min(b);
        if new.map(size).zip(old.map(size)).is_some_and(agree) { old } else { new }
    }

    Outcome {
        failover: steady(new.failover, old.failover, micros),
        convergence: steady(new.convergence, old.convergence, micros),
        latency: steady(new.latency, old.latency, |latency| latency.0),
        rate_limit: steady(new.rate_limit, old.rate_limit, u64::from),
        ..new
    }
}

fn micros(time: Time) -> u64 {
    u64::from(time.as_millis()) * 1000
}
