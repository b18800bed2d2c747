//! The faults from which a search chooses.

use crate::faults::schedule::Schedule;
use crate::faults::{AnyFault, KINDS};
use crate::store::spec::TargetKind;

/// Returns the examples of all faults that `nodes` nodes of this target support on this machine.
pub(super) fn supported(kind: &TargetKind, nodes: u16) -> Vec<AnyFault> {
    let is_usable = |fault: &AnyFault| {
        fault.refusal(&Schedule::default(), &kind.description).is_none()
            && fault.needs().unavailable_here(&kind.description).is_none()
            && fault.problems(nodes).is_empty()
    };
    KINDS.iter().flat_map(|kind| (kind.examples)()).filter(is_usable).collect()
}
