//! Tries a long test once more if a failure has ended it early, so that one shallow bug doesn't hide the others.
//!
//! For example, a node crashes for good after the walk's first disk error, and 40 faults never begin. The run
//! `walk-rest` then takes a walk without disk errors.

use splitbrain_history::seed::Seed;
use splitbrain_record::{FaultKind, FaultRecord, RunRecord, RunResult, RunRole};

use super::coverage::Coverage;
use super::fit::Store;
use super::list::{Instance, Test};
use super::survey::ReadyTest;
use super::{Priority, StandardSuite};
use crate::campaign::Proposal;
use crate::exception::Exception;

/// How many faults a failure must have prevented.
const PREVENTED_MIN: usize = 8;

impl StandardSuite {
    /// Returns the rest of each `finished` test that has one.
    pub(crate) fn rests(&self, finished: &[RunRecord], seed: Seed) -> Vec<(Proposal, Priority)> {
        let ended_early: Vec<&RunRecord> =
            finished.iter().filter(|run| has_ended_early(run)).collect();
        if ended_early.is_empty() {
            return Vec::new();
        }

        let mut rests = Vec::new();
        for (index, survey) in self.surveys(&self.outcomes(finished)).into_iter().enumerate() {
            for test in survey.tests.iter().filter(|test| test.template.measures.is_none()) {
                let Some(run) = ended_early.iter().find(|run| run.id.test == test.id) else {
                    continue;
                };
                let priority =
                    Priority { is_essential: false, ..Priority::new(test.template, None) };
                rests.extend(self.rest(test, index, run, seed).map(|rest| (rest, priority)));
            }
        }
        rests
    }

    /// Fits `test` again, as if the guarantee with this index excepted the fault that provoked `run`'s failure.
    fn rest(
        &self,
        test: &ReadyTest,
        index: usize,
        run: &RunRecord,
        seed: Seed,
    ) -> Option<Proposal> {
        let kind = provoking_fault(run, test.template)?;
        let mut space = self.space.clone();
        let exception = Exception::new(kind.name(), "it has already failed the test").ok()?;
        space.subject.variants[index].exceptions.push(exception);

        let variant = &space.subject.variants[index];
        let ReadyTest { template, calibration, configuration, .. } = test;
        let store = Store { space: &space, variant, calibration: *calibration, configuration };
        let rest = store.fit(&Instance { template, victim: None }, &Coverage::default()).run?;
        if template
            .any_of
            .is_some_and(|needed| rest.possible_faults().all(|spec| spec.fault.kind() != needed))
        {
            return None;
        }

        let id = run.id.with_role(RunRole::Rest);
        let mut proposal = ReadyTest { run: rest, ..test.clone() }.plan(&space, variant, id, seed);
        proposal.plan.draw.without = Some(kind);
        Some(proposal)
    }
}

fn has_ended_early(run: &RunRecord) -> bool {
    let prevented = run.faults.iter().filter(|fault| fault.began().is_none());
    run.id.test.is_standard
        && (run.id.role, run.id.replay, run.result) == (RunRole::Test, None, RunResult::Fail)
        && prevented.count() >= PREVENTED_MIN
}

/// Guesses the kind of fault that provoked a failure: the last one that began, among those that the test can
/// do without. A restart often only reveals what a disk error just before it has done.
fn provoking_fault(run: &RunRecord, test: &Test) -> Option<FaultKind> {
    if test.for_each.is_some() {
        return None;
    }

    let failed =
        run.workloads().flat_map(RunRecord::failures).filter_map(|finding| finding.proven).min();
    let is_suspect = |fault: &&FaultRecord| {
        fault.began().is_some_and(|began| failed.is_none_or(|failed| began <= failed))
            && fault.kind != FaultKind::Delay
            && Some(fault.kind) != test.any_of
    };
    let mut suspects: Vec<&FaultRecord> = run.faults.iter().filter(is_suspect).collect();
    suspects.sort_by_key(|fault| fault.began());

    match suspects[..] {
        [.., error, kill] if (error.kind, kill.kind) == (FaultKind::DiskError, FaultKind::Kill) => {
            Some(error.kind)
        }
        _ => Some(suspects.last()?.kind),
    }
}
