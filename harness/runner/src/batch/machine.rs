//! Checks the kernel features that a run needs: FUSE, seccomp, ptrace and network namespaces.

use splitbrain_faults::AnyFault;
use splitbrain_record::Diagnostic;
use splitbrain_targets::description::Description;
use splitbrain_testbed::Placement;
use splitbrain_testbed::host::local::intercept;

use crate::suite::plan::PlannedRun;

/// Returns why this machine can't execute `run`, or `None` if it can.
pub fn obstacle(run: &PlannedRun, description: &Description) -> Option<Diagnostic> {
    let placement = Placement::choose(description, &run.hosts);
    if !placement.is_on_this_machine() {
        return None;
    }

    if let Some(subject) = run.needs_switch(description)
        && let Err(error) = placement.require_switch(&format!("{}: {subject}", run.name))
    {
        return Some(error);
    }

    if let Some(planned) = run.faults.iter().find(|planned| !planned.start.calls().is_empty())
        && let Some(why) = intercept::unavailable()
    {
        let what =
            format!("{}: cannot begin {} on a system call: {why}", run.name, planned.fault.kind());
        let help = "allow seccomp(2) in the container, or select the other tests with --only";
        return Some(Diagnostic::new(what, help));
    }

    run.faults.iter().find_map(|planned| obstacle_to_fault(run, &planned.fault, description))
}

/// Returns why this machine can't inject one of `run`'s faults, or `None` if it can.
fn obstacle_to_fault(
    run: &PlannedRun,
    fault: &AnyFault,
    description: &Description,
) -> Option<Diagnostic> {
    let why = fault.needs().unavailable_here(description)?;

    let what = format!("{}: cannot inject {}: {why}", run.name, fault.kind());
    let remedy = if fault.needs().is_traced() {
        "use an x86-64 machine that allows ptrace(2): a container may need `--cap-add SYS_PTRACE`, and \
         kernel.yama.ptrace_scope must be 0 or 1"
    } else {
        "run splitbrain as root; a container also needs `--device /dev/fuse --cap-add SYS_ADMIN`"
    };
    Some(Diagnostic::new(what, format!("{remedy}; or select the other tests with --only")))
}
