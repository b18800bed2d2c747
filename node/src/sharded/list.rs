//! Lists all keys with a prefix, asking only the groups that can own such keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::router::BUSY;
use super::task::{Host, Task};
use super::two_phase::{Entries, Scopes, coordinate, scatter_gather};
use crate::request::{Failure, FailureKind, Outcome, Request};
use crate::state::{
    Answer, GroupId, LIST_BYTES_MAX, LIST_ENTRIES_MAX, Listing, Range, Refusal, Scope, Writes,
};
use crate::types::Now;

/// The most cross-group lists that a node coordinates at once. Each can hold megabytes.
const LISTS_MAX: usize = 32;

/// Makes one attempt at `request`, which lists the keys with `prefix`. If only one group can own
/// such keys, we pass it the request unchanged. Otherwise each group lists its part.
pub(super) async fn list(
    task: &Task,
    request: &Request,
    prefix: &Arc<str>,
    deadline: Now,
) -> Outcome {
    let positions = task.settings.partitioning.positions_of_prefix(prefix);
    let parts = task.host().divide(&positions);
    if parts.len() == 1 {
        let group = parts.into_keys().next().unwrap_or_default();
        return task.call(group, request.clone(), deadline).await;
    }

    if task.host().lists >= LISTS_MAX {
        let why = "too many lists are read at once; help: try again later";
        return Outcome::Failed(Failure::definite(FailureKind::Overloaded, why));
    }

    let mut scopes = Scopes::new();
    for (group, ranges) in parts {
        let listing = Listing { prefix: Arc::clone(prefix), ranges };
        scopes.insert(group, Scope { listing: Some(listing), ..Scope::default() });
    }

    task.host().lists += 1;
    let outcome = list_across(task, request, scopes, &positions, deadline).await;
    task.host().lists -= 1;
    outcome
}

/// Reads a list's parts from several groups, with or without locks.
async fn list_across(
    task: &Task,
    request: &Request,
    scopes: Scopes,
    positions: &Range,
    deadline: Now,
) -> Outcome {
    if matches!(request, Request::ReadLocal(_)) {
        return scatter_gather(task, scopes, Request::ReadLocal, evaluate, deadline).await;
    }
    if !task.settings.locks_reads {
        return scatter_gather(task, scopes, Request::Read, evaluate, deadline).await;
    }

    // The attempt would fail, and its locks in the other groups would keep the move from finishing.
    if task.host().knows_frozen(positions) {
        return BUSY;
    }
    coordinate(task, scopes, evaluate, deadline).await
}

fn evaluate(entries: Entries) -> (Answer, Writes) {
    let bytes: usize = entries.iter().map(|(key, value)| key.len() + value.len()).sum();
    if entries.len() > LIST_ENTRIES_MAX || bytes > LIST_BYTES_MAX {
        return (Answer::Refused(Refusal::TooLarge), Writes::new());
    }
    (Answer::Entries(entries.into_iter().collect()), Writes::new())
}

impl Host {
    /// Splits a range by owning group, according to the router's map.
    fn divide(&self, range: &Range) -> BTreeMap<GroupId, Vec<Range>> {
        let mut parts = BTreeMap::<GroupId, Vec<Range>>::new();
        for placement in self.map.placements() {
            if let Some(part) = placement.range.intersection(range) {
                parts.entry(placement.group).or_default().push(part);
            }
        }
        parts
    }

    /// Whether any replica on this node has frozen part of `range`.
    fn knows_frozen(&self, range: &Range) -> bool {
        let mut shards = self.groups.hosted().filter_map(|group| self.groups.shard(group));
        shards.any(|shard| shard.is_frozen_in(range))
    }
}
