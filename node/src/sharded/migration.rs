//! Moves a key range to another group. Implements the `move-order` switch.
//!
//! For example, to move a range from g1 to g2:
//!
//! 1. `Move` freezes the range at g1. Prepared transactions may still finish.
//! 2. `Install` copies the range to g2 in chunks. With the last chunk, g2 becomes the owner.
//! 3. `Drop` ends g1's ownership, and deletes its copy in chunks.
//!
//! If g2 is full, it refuses the move permanently, and `Cancel` unfreezes the range at g1.
//!
//! The source group's leader drives the move from the replicated state, so a new leader can pick it
//! up. Every step is safe to repeat.

use std::sync::Arc;

use super::task::{RETRY_PAUSE, Task, unknown};
use crate::replica::{Effect, Severity};
use crate::request::{Failure, FailureKind, Outcome};
use crate::settings::Bug;
use crate::state::{
    Answer, Chunk, GroupId, InvalidRequest, Move, MoveStage, Range, Refusal, ShardCommand,
};
use crate::types::Now;

/// Handles an operator's request to move a key range to the group `to`. If several groups own parts
/// of the range, we move the parts one at a time.
///
/// We use the same `Move` command both to start a move and to poll for its completion. Once the
/// source has handed its part over, it responds with `Owner`. That updates this node's map, so the
/// next `Move` goes to the target, whose own `Owner` response confirms the arrival.
pub(super) async fn request(task: &Task, mut range: Range, to: GroupId, deadline: Now) -> Outcome {
    if let Err(why) = check_move(task, &range, to) {
        return Outcome::Failed(Failure::definite(FailureKind::BadRequest, why.to_string()));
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
            // A part has arrived only when the target itself claims to own it. Any remaining range
            // starts where that part ends.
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

fn check_move(task: &Task, range: &Range, to: GroupId) -> Result<(), InvalidRequest> {
    let shards = task.settings.shards;
    if to.0 >= shards {
        return Err(InvalidRequest::NoSuchGroup { shards, got: to.to_string() });
    }

    let mut bounds = range.end.iter().chain([&range.start]);
    match bounds.find(|bound| !task.settings.partitioning.is_bound(bound)) {
        Some(bound) => Err(InvalidRequest::NotASlot(bound.to_string())),
        None => Ok(()),
    }
}

fn is_quota_exceeded(outcome: &Outcome) -> bool {
    outcome.answer() == Some(&Answer::Refused(Refusal::QuotaExceeded))
}

/// Runs on the source group's leader: drives its move until the move finishes or this node loses
/// leadership.
pub(super) async fn drive(task: Task, source: GroupId) {
    let current = || task.host().groups.led_shard(source)?.moving().cloned();
    let Some(Move { number, range, to, .. }) = current() else { return };
    let line = format!("{source}: moves {range} to {to}");
    task.host().groups.effects.push(Effect::Log(Severity::Info, line));

    // The key where the next chunk starts; `None` once the target has everything.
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

/// Returns the next chunk to copy, or `None` while a transaction that was prepared before the
/// freeze holds locks in the range.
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
