//! Checks the kernel features that a run needs: FUSE, seccomp, ptrace and network namespaces.

use splitbrain_record::Diagnostic;
use splitbrain_targets::description::Description;
use splitbrain_testbed::Placement;
use splitbrain_testbed::machine::KernelFeature;

use crate::suite::plan::PlannedRun;

/// Returns why this machine can't execute `run`, or `None` if it can.
pub fn obstacle(run: &PlannedRun, description: &Description) -> Option<Diagnostic> {
    let placement = Placement::choose(description);
    if let Some(subject) = description.needs_own_networks()
        && let Err(error) = placement.require_switch(&format!("{}: {subject}", run.id))
    {
        return Some(error);
    }

    for planned in &run.faults {
        let holds_calls = !planned.start.calls().is_empty();
        let trigger = if holds_calls { KernelFeature::HeldCalls.check() } else { Ok(()) };
        if let Err(missing) =
            trigger.and_then(|()| planned.fault.needs().check_machine(description))
        {
            return Some(Diagnostic::new(
                format!("{}: cannot inject {}: {}", run.id, planned.fault.kind(), missing.message),
                format!("{}; or select the other tests with --only", missing.help),
            ));
        }
    }
    None
}
