//! The faults from which a search chooses.

use crate::faults::schedule::Schedule;
use crate::faults::{AnyFault, KINDS};
use crate::store::description::Description;

/// Returns the examples of all faults that `nodes` nodes of this target support on this machine.
pub(super) fn supported(kind: &Description, nodes: u16) -> Vec<AnyFault> {
    let is_usable = |fault: &AnyFault| {
        fault.refusal(&Schedule::default(), kind).is_none()
            && fault.needs().unavailable_here(kind).is_none()
            && fault.problems(nodes).is_empty()
    };
    KINDS.iter().flat_map(|kind| (kind.examples)()).filter(is_usable).collect()
}
