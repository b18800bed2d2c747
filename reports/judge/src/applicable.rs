//! Finds the checks that don't apply to a run. They depend only on the run's setup, so `validate`
//! can print them without running anything.

use splitbrain_history::operation::Consistency;
use splitbrain_record::{Check, CheckName, Outcome, Restart, RunSetup};

/// Returns the checks that the suite or the target rules out, each with the reason.
pub fn not_applicable(setup: &RunSetup) -> Vec<Check> {
    let mut checks = Vec::new();
    let mut rule_out = |name, reason: &str| {
        checks.push(Check::new(name, "", Outcome::NotApplicable(reason.to_string())));
    };

    if setup.is_external {
        rule_out(CheckName::NoCrash, "Splitbrain did not start the nodes");
    }
    if setup.is_external
        && (setup.guarantees_progress || setup.expects_progress)
        && setup.liveness.is_none()
    {
        rule_out(CheckName::Progress, "Splitbrain did not start the nodes");
    }

    if setup.image.is_some() && setup.guarantees_progress {
        rule_out(CheckName::Progress, "no load follows the recovery from a crash image");
    }

    if setup.needs_operator {
        rule_out(CheckName::Serving, "the target has `final-write: false`");
    }

    if setup.workload.is_commands() {
        if !setup.needs_operator {
            rule_out(CheckName::Serving, "only your commands know whether a request succeeded");
        }
        return checks;
    }
    if setup.restart == Restart::Nothing {
        rule_out(CheckName::Durable, "no final restart");
    }

    let has_replicas = setup.target.nodes > 1;
    if has_replicas && !setup.reads_locally {
        rule_out(CheckName::Replicas, "the target has no local reads");
    } else if has_replicas && setup.workload.first_reads(Consistency::Local).is_empty() {
        rule_out(CheckName::Replicas, "the workload has no local reads");
    }
    checks
}
