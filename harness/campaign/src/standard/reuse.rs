//! Lets selected tests start at once, with the measurements of an earlier suite on the same target.
//!
//! The store may have been rebuilt since. So we measure again if a result casts doubt on the old
//! measurements, or if they ruled out a part of a selected test. They have *proved wrong* for a test
//! if the new ones give it another plan, and that test then runs again. For example, if `pause`
//! passed with a failover time of 500 ms, but writes stopped for 2 s, we measure again. If a failover
//! now takes 3 s, the pause was too short to cause one. A failure stands, whatever its plan was.

use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_record::{
    FaultRecord, Resources, RunRecord, RunResult, RunRole, TestId, Untested, Use, WaitResult,
};
use splitbrain_runner::suite::Run;

use super::list::{Instance, instances};
use super::survey::{Outcome, Outcomes, test_id};
use super::{FAILOVER_ASSUMED, StandardSuite};
use crate::suite::earlier::Earlier;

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
        wanted.retain(|test| !self.selection.only.matches(&test.to_string()));
        // Each part measures its own machine.
        if wanted.is_empty() || self.selection.part.is_some() {
            return;
        }

        let target = Some(self.target());
        for (_, request, log) in earlier.suites().filter(|(_, other, _)| other.target == target) {
            wanted.retain(|test| {
                let own = log
                    .trials
                    .iter()
                    .filter(|trial| trial.id.test == *test && trial.id.role == RunRole::Test);
                let own = own.filter(|trial| log.attempts(&trial.name).next_back() == Some(trial));
                let worst = own.filter_map(|trial| trial.standard).max_by_key(|run| run.result);
                let passed = worst.filter(|outcome| outcome.result == RunResult::Pass);
                self.reused.extend(passed.map(|outcome| (test.to_string(), outcome)));
                worst.is_none()
            });
            if wanted.is_empty() || !request.is_partial {
                break;
            }
        }
    }

    /// Drops the reused measurements that a resumed suite has made itself.
    pub(crate) fn prefer_own(&mut self, finished: &[RunRecord]) {
        self.reused.retain(|test, _| finished.iter().all(|run| run.id.test.to_string() != *test));
    }

    fn measuring_tests(&self) -> Vec<TestId> {
        let subject = &self.space.subject;
        let mut tests = Vec::new();
        for variant in &subject.variants {
            // A failover that a rebuilt store has missed once must be seen again.
            let is_reusable =
                |test: &Instance| test.template.measures.is_some() && !test.template.insists;
            let measuring = instances(variant).filter(is_reusable);
            tests.extend(measuring.map(|test| test_id(subject, variant, &test)));
        }
        tests
    }

    /// Returns whether a run's result may be due to the reused measurements.
    fn casts_doubt(&self, run: &RunRecord) -> bool {
        if !run.id.test.is_standard {
            return false;
        }

        let failover = self.reused.values().filter_map(|outcome| outcome.failover).min();
        let is_slower = |time| run.faults.iter().any(|fault| outlasts_failover(fault, time));
        match run.result {
            RunResult::Pass => failover.is_some_and(is_slower),
            RunResult::Undecided => true,
            RunResult::Fail | RunResult::Environment | RunResult::HarnessBug => false,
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

    /// Returns the tests whose plans the `old` measurements got wrong, by name.
    pub(crate) fn misled_tests(&self, old: &Outcomes, now: &Outcomes) -> Vec<String> {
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
        for mut survey in self.surveys(outcomes) {
            self.retain_selected(&mut survey.scope);
            untested.extend(survey.scope.untested);
            tests.extend(survey.tests.into_iter().map(|test| test.run));
        }
        tests.retain(|test| self.selection.only.matches(&test.name));
        (tests, untested)
    }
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
        startup: old.startup,
        latency: steady(new.latency, old.latency, |latency| latency.0),
        rate_limit: steady(new.rate_limit, old.rate_limit, u64::from),
        ..new
    }
}

fn micros(time: Time) -> u64 {
    u64::from(time.as_millis()) * 1000
}
