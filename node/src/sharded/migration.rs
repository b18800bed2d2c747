//! Moving a range to another group. Switch: `move-order`.
//!
//! 1. `Move` freezes the range at the source. Prepared transactions may still end.
//! 2. `Install` copies it to the target in chunks. With the last chunk the target owns it.
//! 3. `Drop` ends the source's ownership, and deletes its copy in chunks.
//!
//! The source's leader drives the move from its replicated state, so its successor continues it.
//! Every step can be repeated.

use std::sync::Arc;

use super::task::{RETRY_PAUSE, Task, unknown};
use crate::replica::{Effect, Severity};
use crate::request::{Failure, FailureKind, Outcome};
use crate::state::{Answer, Chunk, GroupId, Move, MoveStage, Range, ShardCommand};
use crate::types::Now;

/// An operator's request: moves each part of a range from its owner, and waits until `to` has all.
pub(super) async fn request(task: &Task, mut range: Range, to: GroupId, deadline: Now) -> Outcome {
    if let Err(why) = check(task, &range, to) {
        return Outcome::Failed(Failure::definite(FailureKind::BadRequest, why));
    }
    let freezes = task.settings.freezes_first;
    while task.now() < deadline {
        let group = task.host().map.owner(&range.start);
        let command = ShardCommand::Move { range: range.clone(), to, freezes };
        if let Some(Answer::Owner(placement)) = task.propose(group, command).await.answer() {
            task.host().map.assign(&placement.range, placement.group);
            if group == to && placement.group == to {
                match placement.range.end.clone().filter(|end| range.ends_after(end)) {
                    Some(next) => range.start = next,
                    None => return Outcome::Answered(Answer::Written),
                }
            }
        }
        task.sleep(RETRY_PAUSE).await;
    }
    unknown("the range has not arrived yet; help: send the request again to wait for it")
}

fn check(task: &Task, range: &Range, to: GroupId) -> Result<(), String> {
    let shards = task.settings.shards;
    if to.0 >= shards {
        return Err(format!("to: expected g1 to g{shards}, got {to}"));
    }
    let mut bounds = range.end.iter().chain([&range.start]);
    match bounds.find(|bound| !task.settings.partitioning.is_bound(bound)) {
        Some(bound) => Err(format!(
            "start, end: expected a hash slot from \"0000\" to \"ffff\", because \
             partitioning=hash, got {bound:?}"
        )),
        None => Ok(()),
    }
}

/// At the source's leader: drives its move until that has ended or this node no longer leads.
pub(super) async fn drive(task: Task, source: GroupId) {
    let current = || {
        let groups = &task.host().groups;
        groups.shard(source)?.moving().filter(|_| groups.replica(source).is_leader()).cloned()
    };
    let Some(Move { number, range, to, .. }) = current() else { return };
    let log = |line| task.host().groups.effects.push(Effect::Log(Severity::Info, line));
    log(format!("{source}: moves {range} to {to}"));
    // The key at which the next chunk starts; `None` when the target has all.
    let mut from = Some(Arc::<str>::default());
    while let Some(moving) = current().filter(|moving| moving.number == number) {
        let is_copying = matches!(moving.stage, MoveStage::Copying { .. });
        let has_advanced = if let Some(start) = from.clone().filter(|_| is_copying) {
            let chunk = task.host().groups.replica(source).state().chunk_to_copy(number, &start);
            let Some(Chunk { entries, next }) = chunk else {
                task.sleep(RETRY_PAUSE).await;
                continue;
            };
            let (range, is_last) = (range.clone(), next.is_none());
            let install = ShardCommand::Install { source, number, range, entries, is_last };
            let is_installed = task.propose(to, install).await.is_written();
            if is_installed {
                from = next;
            }
            is_installed
        } else {
            task.propose(source, ShardCommand::Drop { number }).await.is_written()
        };
        if !has_advanced {
            task.sleep(RETRY_PAUSE).await;
        }
    }
}
