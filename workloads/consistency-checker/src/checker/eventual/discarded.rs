//! Counts the acknowledged writes of a register that lost a conflict, as the rule allows.
//!
//! A history does not show most of what a node had received, so the count is a lower bound. A write
//! counts if
//!
//! - the final value was sent before it; or
//! - the next write went to another node, and was either sent before this one was acknowledged, or
//!   that node had last returned an older value. Of these two writes, one is discarded.

use super::overwrites::{Register, Site};
use super::{is_acknowledged, observed};
use crate::checker::support::time::{begin, end};
use crate::history::{Operation, OperationId};

/// Returns the acknowledged writes that conflict with the next one, in order of invocation. Two writes
/// conflict if they went to different sites, and either overlapped in time, or the site of the second
/// had last returned a value older than the first.
pub(super) fn in_conflict(register: &Register<'_>, operations: &[&Operation]) -> Vec<OperationId> {
    let mut conflicts = Vec::new();
    // The last acknowledged write so far.
    let mut previous: Option<&Operation> = None;
    // The sites that have returned an older value since `previous` was acknowledged.
    let mut behind: Vec<Site> = Vec::new();

    for operation in operations {
        let site = Site::handling(operation);

        // An answer after `previous` was acknowledged shows whether its site is behind.
        if let Some(previous) = previous
            && end(previous) < begin(operation)
            && let Some(value) = observed(operation)
            && let Some((_, source)) = register.source(value, operation)
        {
            behind.retain(|other| *other != site);
            if source.begin < begin(previous) {
                behind.push(site);
            }
        }

        if is_acknowledged(operation) {
            if let Some(previous) = previous
                && Site::handling(previous) != site
                && (begin(operation) < end(previous) || behind.contains(&site))
            {
                conflicts.push(previous.id);
            }
            previous = Some(*operation);
            behind.clear();
        }
    }
    conflicts
}
