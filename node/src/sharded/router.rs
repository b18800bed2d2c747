//! The router sends a client's request to the group that owns its keys. Every node has one.
//!
//! The router's map is only a cache. For example, if a key has moved from g1 to g2, then g1
//! responds with the new owner (like Redis Cluster's `MOVED`), and we correct our map and retry at
//! g2. We also retry while keys are locked or frozen, but never if the request may have taken
//! effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::task::{Host, Task};
use super::{list, migration, two_phase};
use crate::replica::Effect;
use crate::request::{Failure, FailureKind, Outcome, Request, RequestId};
use crate::state::{
    Answer, Change, Command, GroupId, Partitioning, Placement, Query, Refusal, Scope, ShardCommand,
};
use crate::types::Now;

/// The maximum pause before a retry starts here, and doubles up to `BACKOFF_LAST`.
const BACKOFF_FIRST: Duration = Duration::from_millis(2);
const BACKOFF_LAST: Duration = Duration::from_millis(64);

/// The router follows redirects immediately, but pauses once per this many.
const REDIRECTS_PER_PAUSE: u32 = 4;

/// The group that holds all locks and resources. We don't shard them, because a fencing token is a
/// log index, so it could go backwards if its lock moved to another group.
const LOCK_GROUP: GroupId = GroupId(0);

pub(super) const BUSY: Outcome = Outcome::Answered(Answer::Refused(Refusal::Busy));

pub(super) async fn serve(task: Task, id: RequestId, request: Request, deadline: Now) {
    let mut outcome = route(&task, &request, deadline).await;
    if let Outcome::Failed(failure) = &mut outcome {
        failure.definite |= !request.is_write();
    }
    task.host().groups.effects.push(Effect::Reply { id, outcome });
}

/// Handles the requests that are meant for the router itself, and sends the others to their groups.
async fn route(task: &Task, request: &Request, deadline: Now) -> Outcome {
    if let Some(why) = unsupported(request) {
        return Outcome::Failed(Failure::definite(FailureKind::Unsupported, why));
    }

    match request {
        Request::Promote => return Box::pin(promote(task, deadline)).await,
        Request::ReadLocal(Query::Owner { key }) => {
            let placement = Box::pin(find_owner(task, key, deadline)).await;
            return Outcome::Answered(Answer::Owner(Box::new(placement)));
        }
        Request::Write(Change { command: Command::Shard(command), .. }) => {
            if let ShardCommand::Move { range, to, .. } = &**command {
                return Box::pin(migration::request(task, range.clone(), *to, deadline)).await;
            }
        }
        _ => {}
    }
    attempt_with_retries(task, request, deadline).await
}

/// Retries a request for as long as it is refused because its keys are elsewhere, locked or frozen.
async fn attempt_with_retries(task: &Task, request: &Request, deadline: Now) -> Outcome {
    // Stop retrying when a quarter of the time is left, so that the client gets a definite
    // response.
    let give_up = deadline - deadline.saturating_sub(task.now()) / 4;
    let mut backoff = BACKOFF_FIRST;
    let mut redirects: u32 = 0;

    loop {
        let outcome = attempt(task, request, deadline).await;
        match outcome.answer() {
            // Our map was out of date, and the group responded with the owner that it knows.
            Some(Answer::Owner(placement)) => {
                task.host().map.assign(&placement.range, placement.group);
                redirects += 1;
                // Retry immediately, but pause now and then: lagging replicas can point at each
                // other.
                if !redirects.is_multiple_of(REDIRECTS_PER_PAUSE) {
                    continue;
                }
            }
            Some(Answer::Refused(Refusal::Busy)) => {}
            _ => return outcome,
        }

        let pause = backoff.mul_f64(task.host().random.random_range(0.25..1.0));
        if task.now() + pause >= give_up {
            return BUSY;
        }
        task.sleep(pause).await;
        backoff = BACKOFF_LAST.min(2 * backoff);
    }
}

/// If a sharded store doesn't support this request, returns the reason.
fn unsupported(request: &Request) -> Option<&'static str> {
    Some(match request {
        Request::Write(Change { key: Some(_), .. }) => {
            "idempotency keys do not exist with shards, because they would not move with their \
             range; help: use a compare-and-set or a transaction with a comparison"
        }
        Request::ReadAfter { .. } => {
            "consistency=session does not exist with shards, because a position belongs to one \
             group; help: use consistency=linearizable or bounded"
        }
        Request::Read(Query::Changes { .. }) | Request::ReadLocal(Query::Changes { .. }) => {
            "watches do not exist with shards, because the groups have no common order of \
             revisions; help: read the keys instead"
        }
        Request::Configure(_) => {
            "members cannot change with shards; help: give every node all others with --peer"
        }
        _ => return None,
    })
}

/// Sends a request once, to the group that owns its keys according to our map. A request without a
/// key goes to [`LOCK_GROUP`]. Lists and cross-group transactions go to several groups.
async fn attempt(task: &Task, request: &Request, deadline: Now) -> Outcome {
    let partitioning = task.settings.partitioning;
    let owner = |key: &Arc<str>| task.host().map.owner(&partitioning.position(key));

    let group = match request {
        Request::Write(Change { command: Command::Transaction(transaction), .. }) => {
            let scopes = task.host().split(partitioning, transaction.scope());
            if scopes.len() > 1 {
                return Box::pin(two_phase::transact(task, transaction, scopes, deadline)).await;
            }
            scopes.into_keys().next().unwrap_or_default()
        }
        Request::Write(change) => change.command.key().map_or(LOCK_GROUP, owner),
        Request::Read(query) | Request::ReadLocal(query) | Request::ReadBounded { query, .. } => {
            match query {
                Query::List { prefix } => {
                    return Box::pin(list::list(task, request, prefix, deadline)).await;
                }
                Query::Get { key } => owner(key),
                _ => LOCK_GROUP,
            }
        }
        _ => LOCK_GROUP,
    };

    task.call(group, request.clone(), deadline).await
}

/// Finds a key's owner, as far as the replicas know. This works without a leader.
async fn find_owner(task: &Task, key: &Arc<str>, deadline: Now) -> Placement {
    let position = task.settings.partitioning.position(key);
    if let Some(placement) = task.host().own_claim(&position) {
        return placement;
    }

    // If a replica doesn't respond, we still need time to respond from our own map.
    let deadline = deadline - deadline.saturating_sub(task.now()) / 2;
    for _ in 0..task.settings.shards {
        let group = task.host().map.owner(&position);
        let query = Request::ReadLocal(Query::Owner { key: Arc::clone(key) });
        let outcome = task.call(group, query, deadline).await;
        let Some(Answer::Owner(placement)) = outcome.answer() else { break };

        task.host().map.assign(&placement.range, placement.group);
        if placement.group == group {
            break;
        }
    }
    task.host().map.placement(&position)
}

/// Makes this node a candidate in each of its groups.
async fn promote(task: &Task, deadline: Now) -> Outcome {
    let groups: Vec<GroupId> = task.host().groups.hosted().collect();
    let calls: Vec<_> =
        groups.into_iter().map(|group| task.call(group, Request::Promote, deadline)).collect();
    for call in calls {
        if let failed @ Outcome::Failed(_) = call.await {
            return failed;
        }
    }
    Outcome::Answered(Answer::Written)
}

impl Host {
    /// Updates the map from this node's own replicas, which saves most requests a redirect.
    pub(super) fn refresh_map(&mut self) {
        for group in self.groups.hosted() {
            for range in self.groups.shard(group).into_iter().flat_map(|shard| shard.ranges()) {
                self.map.assign(&range, group);
            }
        }
    }

    /// Returns the range containing `position`, if a replica on this node says that its group owns
    /// that range.
    fn own_claim(&self, position: &str) -> Option<Placement> {
        for group in self.groups.hosted() {
            let Some(shard) = self.groups.shard(group) else { continue };
            let placement = shard.map().placement(position);
            if placement.group == group {
                return Some(placement);
            }
        }
        None
    }

    /// Splits a transaction's keys by owning group, according to the router's map.
    fn split(&self, partitioning: Partitioning, scope: Scope) -> BTreeMap<GroupId, Scope> {
        let mut scopes = BTreeMap::<GroupId, Scope>::new();
        let owner = |key: &Arc<str>| self.map.owner(&partitioning.position(key));
        for key in scope.reads {
            scopes.entry(owner(&key)).or_default().reads.insert(key);
        }
        for key in scope.writes {
            scopes.entry(owner(&key)).or_default().writes.insert(key);
        }
        scopes
    }
}
