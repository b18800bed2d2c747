//! The router: it sends a client's request to the group that owns its keys. Every node has one.
//!
//! Its map is only a cache. A group that does not own a key answers with the group that got the key
//! from it (Redis Cluster: `MOVED`), and the router corrects its map and tries again. It also tries
//! again while keys are locked or frozen. It never repeats a request that may have taken effect.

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

/// The longest pause before a retry doubles from the first value to the last.
const BACKOFF_FIRST: Duration = Duration::from_millis(2);
const BACKOFF_LAST: Duration = Duration::from_millis(64);

/// The router follows corrections of its map at once, except that it pauses after this many.
const REDIRECTS_PER_PAUSE: u32 = 4;

/// Locks and resources are not sharded. A fencing token is a log index, so it could fall in a move.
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

/// Repeats a request while it is refused because its keys are elsewhere, locked or frozen.
async fn attempt_with_retries(task: &Task, request: &Request, deadline: Now) -> Outcome {
    // No pause reaches into the last quarter of the time, so that the client gets a definite answer.
    let give_up = deadline - deadline.saturating_sub(task.now()) / 4;
    let mut backoff = BACKOFF_FIRST;
    let mut redirects: u32 = 0;

    loop {
        let outcome = attempt(task, request, deadline).await;
        match outcome.answer() {
            // The router's map was outdated, and the group has answered with the owner that it knows.
            Some(Answer::Owner(placement)) => {
                task.host().map.assign(&placement.range, placement.group);
                redirects += 1;
                // Retry at once, but pause now and then: replicas that are behind can point at each other.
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

/// Says why shards do not offer a request.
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

/// Sends a request once, to the group that owns its keys by the router's map. A request without a key goes
/// to [`LOCK_GROUP`]. Lists, and transactions that span groups, are sent to several groups.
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

/// The owner of a key as far as the replicas know. It needs no leader.
async fn find_owner(task: &Task, key: &Arc<str>, deadline: Now) -> Placement {
    let position = task.settings.partitioning.position(key);
    if let Some(placement) = task.host().own_claim(&position) {
        return placement;
    }

    // A replica that does not answer must leave time to answer from the router's map.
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
    /// Updates the map from this node's own replicas, which spares most requests a correction.
    pub(super) fn refresh_map(&mut self) {
        for group in self.groups.hosted() {
            for range in self.groups.shard(group).into_iter().flat_map(|shard| shard.ranges()) {
                self.map.assign(&range, group);
            }
        }
    }

    /// The range around a position, if a replica of this node says that its group owns it.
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

    /// Divides the keys of a transaction among their owners, by the router's map.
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
