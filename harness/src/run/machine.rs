//! What a run needs of this machine beside the programs of its target: a file system of ours under the data of
//! its nodes, and a network for each node. `splitbrain run` asks before it starts anything, and
//! `splitbrain validate` says it beforehand.

use std::sync::OnceLock;

use crate::store::SetupError;
use crate::store::description::{Description, Links};
use crate::suite::plan::PlannedRun;
use crate::testbed::host::local::namespace::{self, Namespace};

/// What the machine does not allow a run on such a target; `None` if it allows everything.
pub fn forbids(run: &PlannedRun, description: &Description) -> Option<SetupError> {
    /// Tried once.
    static WHY: OnceLock<Option<String>> = OnceLock::new();
    if description.links == Links::Namespaces
        && let Some(why) = WHY.get_or_init(|| Some(Namespace::make().err()?.to_string()))
    {
        let what = format!("{}: each node needs a network of its own: {why}", run.name);
        return Some(SetupError { what, help: namespace::HELP.to_string() });
    }
    let injected = run.faults.iter().map(|planned| &planned.fault).find_map(|fault| {
        let why = fault.needs().unavailable_here(description)?;
        Some(format!("{}: cannot inject {}: {why}", run.name, fault.kind()))
    });
    let help = "run splitbrain as root; a container also needs `--device /dev/fuse --cap-add SYS_ADMIN`; \
                or leave this run out with --only";
    injected.map(|what| SetupError { what, help: help.to_string() })
}
