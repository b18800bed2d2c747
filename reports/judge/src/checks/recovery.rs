//! Decides whether we examined the recovery from a crash image well enough to pass.
//!
//! An image may be taken before the first write, so we don't require anything from the load. The
//! store must return all the data it has, and accept a new write.

use splitbrain_history::Operation;
use splitbrain_history::verdict::Judgement;
use splitbrain_record::{Cause, Check, CheckName, Examination, Outcome, units};

use super::{audit, command_evidence};
use crate::facts::Facts;

pub(crate) fn evidence(run: &Facts<'_>, judgements: &[Judgement]) -> Vec<Check> {
    if is_lone_start(run) {
        return vec![came_up(run)];
    }
    if !run.has_history() {
        return vec![command_evidence::assertions(run)];
    }

    let mut checks = audit::final_read_checks(run, judgements);
    if !run.setup.needs_operator {
        checks.push(new_writes(run));
    }
    checks
}

/// Returns whether the run only shows that one node starts.
pub(crate) fn is_lone_start(run: &Facts<'_>) -> bool {
    run.setup.image.as_ref().is_some_and(|image| image.examination == Examination::LoneStart)
}

/// A node that neither crashes nor comes up may be waiting for its peers, so that is not a failure.
fn came_up(run: &Facts<'_>) -> Check {
    let is_up = run.faults.iter().any(|crash| crash.healed.is_some());
    let observed = if is_up { "it did" } else { "it never logged the text in `up-alone`" };
    let outcome = Outcome::evidence(is_up, Cause::NoResponse, observed.to_string());
    Check::new(CheckName::CameBack, "the crashed node starts alone", outcome)
}

fn new_writes(run: &Facts<'_>) -> Check {
    let is_new = |write: &&Operation| {
        write.invoked.at > run.load().to && write.op.is_acknowledged_write(&write.outcome)
    };
    let count = run.history.operations.iter().filter(is_new).count() as u64;

    let outcome = Outcome::evidence(count > 0, Cause::NoResponse, units::counted(count, "write"));
    Check::new(CheckName::Operations, "the recovered store acknowledges a write", outcome)
}
