//! Counts the acknowledged register writes that lost a conflict, which the conflict rule allows.
//!
//! A history reveals little about what a node had received, so the count is a lower bound. We count
//! a write if:
//!
//! - the final value was sent before it; or
//! - the next write went to another node, and either the two writes overlapped, or that node's
//!   latest response was an older value. One of the two writes is discarded.
//!
//! For example, if n1 acknowledges `x=1` while `x=2` is in progress on n2, only one can survive, so
//! we count one discarded write.

use splitbrain_history::{Operation, OperationId};

use super::overwrites::{Register, Site};
use super::{is_acknowledged, observed};
use crate::support::time::{begin, end};

/// Returns the acknowledged writes that conflict with the next write, in invocation order. Two
/// writes conflict if they went to different sites (nodes), and either they overlapped in time, or
/// the second write's site had last returned a value older than the first write.
pub(super) fn in_conflict(register: &Register<'_>, operations: &[&Operation]) -> Vec<OperationId> {
    let mut conflicts = Vec::new();
    let mut last_write: Option<&Operation> = None;
    // The sites whose latest response since `last_write` was acknowledged had an older value.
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

/// Returns whether `read` returned a value that was sent before `write`. Returns `None` if we can't
/// tell, because `read` began before `write` was acknowledged, or returned no value that a write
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
