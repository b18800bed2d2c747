//! Moving a range to another group. Switch: `move-order`.
//!
//! 1. `Move` freezes the range at the source. Prepared transactions may still end.
//! 2. `Install` copies it to the target in chunks. With the last chunk the target owns it.
//! 3. `Drop` ends the source's ownership, and deletes its copy in chunks.
//!
//! A target that is full refuses the move for good, and `Cancel` unfreezes the range at the source.
//!
//! The source's leader drives the move from its replicated state, so its successor continues it.
//! Every step can be repeated.

use std::sync::Arc;

use super::task::{RETRY_PAUSE, Task, unknown};
use crate::replica::{Effect, Severity};
use crate::request::{Failure, FailureKind, Outcome};
use crate::settings::Bug;
use crate::state::{Answer, Chunk, GroupId, Move, MoveStage, Range, Refusal, ShardCommand};
use crate::types::Now;

/// Handles an operator's request to move a range of keys to the group `to`. Several groups may own parts of
/// the range, and the parts are moved one after the other.
///
/// The same command `Move` starts a move and waits for its end. The source answers `Owner` once it has
/// handed the part over. That updates this node's map, so the next `Move` goes to the target, whose own
/// `Owner` confirms the arrival.
pub(super) async fn request(task: &Task, mut range: Range, to: GroupId, deadline: Now) -> Outcome {
    if let Err(why) = check_move(task, &range, to) {
        return Outcome::Failed(Failure::definite(FailureKind::BadRequest, why));
    }

    let freezes = task.settings.freezes_first;
    while task.now() < deadline {
        let group = task.host().map.owner(&range.start);
        let command = ShardCommand::Move { range: range.clone(), to, freezes };
        let outcome = task.propose(group, command).await;
        if is_quota_exceeded(&outcome) {
            return outcome;
        }

        if let Some(Answer::Owner(placement)) = outcome.answer() {
            task.host().map.assign(&placement.range, placement.group);
            // A part has arrived only when the target itself says that it owns it. The rest of the
            // range, if there is one, starts at the end of that part.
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

fn check_move(task: &Task, range: &Range, to: GroupId) -> Result<(), String> {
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

fn is_quota_exceeded(outcome: &Outcome) -> bool {
    outcome.answer() == Some(&Answer::Refused(Refusal::QuotaExceeded))
}

/// At the source's leader: drives its move until that has ended or this node no longer leads.
pub(super) async fn drive(task: Task, source: GroupId) {
    let current = || task.host().groups.led_shard(source)?.moving().cloned();
    let Some(Move { number, range, to, .. }) = current() else { return };
    let line = format!("{source}: moves {range} to {to}");
    task.host().groups.effects.push(Effect::Log(Severity::Info, line));

    // The key at which the next chunk starts; `None` when the target has all.
    let mut from = Some(Arc::<str>::default());
    while let Some(moving) = current().filter(|moving| moving.number == number) {
        let has_advanced = match moving.stage {
            MoveStage::Copying { .. } if from.is_some() => {
                copy_chunk(&task, source, &moving, &mut from).await
            }
            _ => task.propose(source, ShardCommand::Drop { number }).await.is_written(),
        };
        if !has_advanced {
            task.sleep(RETRY_PAUSE).await;
        }
    }
}

/// Copies the chunk that starts at `from` and advances `from`, or cancels the move if its target is
/// full. Returns whether it did either.
async fn copy_chunk(
    task: &Task,
    source: GroupId,
    moving: &Move,
    from: &mut Option<Arc<str>>,
) -> bool {
    let chunk = from.as_ref().and_then(|from| next_chunk(task, source, moving, from));
    let Some(Chunk { entries, next }) = chunk else { return false };

    let Move { number, range, to, .. } = moving.clone();
    let install = ShardCommand::Install { source, number, range, entries, is_last: next.is_none() };
    let outcome = task.propose(to, install).await;

    if is_quota_exceeded(&outcome) {
        return task.propose(source, ShardCommand::Cancel { number }).await.is_written();
    }
    if outcome.is_written() {
        *from = next;
    }
    outcome.is_written()
}

/// Returns `None` while a transaction that was prepared before the freeze has locks in the range.
fn next_chunk(task: &Task, source: GroupId, moving: &Move, from: &Arc<str>) -> Option<Chunk> {
    let host = task.host();
    let state = host.groups.replica(source)?.state();
    let shard = state.shard()?;

    let is_locked = shard.frozen().is_some_and(|range| shard.has_locks_in(range));
    if is_locked && !task.settings.groups.bugs.has(Bug::CopyDespiteLocks) {
        return None;
    }
    state.chunk_to_copy(moving.number, from)
}
