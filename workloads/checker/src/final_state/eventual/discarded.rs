//! Counts the acknowledged writes of a register that lost a conflict, as the rule allows.
//!
//! A history does not show most of what a node had received, so the count is a lower bound. A write
//! counts if
//!
//! - the final value was sent before it; or
//! - the next write went to another node, and was either sent before this one was acknowledged, or
//!   that node had last returned an older value. Of these two writes, one is discarded.

use splitbrain_history::{Operation, OperationId};

use super::overwrites::{Register, Site};
use super::{is_acknowledged, observed};
use crate::support::time::{begin, end};

/// Returns the acknowledged writes that conflict with the next one, in order of invocation. Two writes
/// conflict if they went to different sites (nodes), and either overlapped in time, or the site of the
/// second had last returned a value older than the first.
pub(super) fn in_conflict(register: &Register<'_>, operations: &[&Operation]) -> Vec<OperationId> {
    let mut conflicts = Vec::new();
    let mut last_write: Option<&Operation> = None;
    // The sites whose latest answer since the acknowledgement of `last_write` was an older value.
    let mut behind: Vec<Site> = Vec::new();

    for operation in operations {
        let site = Site::handling(operation);

        // `None` means that `operation` does not show whether its site is behind: it began before `write`
        // was acknowledged, or returned no value that a write explains.
        if let Some(write) = last_write
            && let Some(is_older) = returned_older_value(register, operation, write)
        {
            behind.retain(|other| *other != site);
            if is_older {
                behind.push(site);
            }
        }

        if !is_acknowledged(operation) {
            continue;
        }
        if let Some(write) = last_write {
            let is_concurrent = begin(operation) < end(write) || behind.contains(&site);
            if Site::handling(write) != site && is_concurrent {
                conflicts.push(write.id);
            }
        }
        last_write = Some(*operation);
        behind.clear();
    }
    conflicts
}

/// Returns whether `read` returned a value that was sent before `write`. Returns `None` if `read` says
/// nothing about that: it began before `write` was acknowledged, or returned no value that a write
/// explains.
fn returned_older_value(
    register: &Register<'_>,
    read: &Operation,
    write: &Operation,
) -> Option<bool> {
    if begin(read) <= end(write) {
        return None;
    }
    let (_, version) = register.source(observed(read)?, read)?;
    Some(version.begin < begin(write))
}
