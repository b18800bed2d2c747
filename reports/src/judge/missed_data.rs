//! A fault on data has an effect only if it met the data of the load: a disk fault the files with its
//! writes, and a move a key that it had written.

use std::collections::BTreeSet;

use splitbrain_workloads::operation::Key;

use super::facts::Facts;
use crate::measure::failover;
use crate::record::{Effect, Event, FaultRecord, OnData};

const NO_FAILOVER: &str = "no failover was seen";

const KEEP_IN_DATA: &str = "make the store keep all its files in `{data}`";

/// Withdraws the evidence of the faults that missed the data.
pub(super) fn withdraw_effects(run: &mut Facts<'_>) {
    for index in 0..run.faults.len() {
        if let Effect::Seen(seen) = &run.faults[index].effect
            && let Some(why) = why_missed(&run.faults[index], run)
        {
            run.faults[index].effect = Effect::None(format!("{seen}, but {why}"));
        }
    }
}

/// Replaces the evidence of each fault that has none of its own with what the clients noticed.
pub(super) fn add_client_evidence(run: &mut Facts<'_>) {
    let faults = run.faults.iter_mut();
    for fault in faults.filter(|fault| fault.needs_client_evidence && fault.took_effect()) {
        let Some(began) = fault.requested else { continue };
        let noticed = failover::noticed(run.history, began);

        fault.effect = match (noticed, failover::unreplaced_leader(run.events)) {
            (None, _) => Effect::None(format!("{NO_FAILOVER}: clients noticed nothing")),
            (Some(sign), Some(leader)) => {
                Effect::None(format!("{NO_FAILOVER}: {sign}, but no node took over from {leader}"))
            }
            (Some(sign), None) => Effect::Seen(sign),
        };
    }
}

/// Returns why a fault that acts on stored data, such as a power cut or a move of keys, did not reach the
/// data that the load wrote. Returns `None` if it did, or if it is another kind of fault.
fn why_missed(fault: &FaultRecord, run: &Facts<'_>) -> Option<String> {
    let effect = fault.on_data?;
    let mut data_directory_changed = false;
    for record in run.events {
        match &record.event {
            Event::KeysOutsideData { file } if effect.is_in_data_directory() => {
                return Some(format!("the keys of the load are in {file}; {KEEP_IN_DATA}"));
            }
            Event::DataChanged { .. } => data_directory_changed = true,
            _ => {}
        }
    }

    match effect {
        // A power cut can lose nothing if no file changed. But if a node did not come back from it
        // (`failure`), it had an effect anyway, and may be the reason why nothing was written.
        OnData::UnsyncedLost if !data_directory_changed && fault.failure.is_none() => {
            Some(format!("the load changed no file that a power cut reaches; {KEEP_IN_DATA}"))
        }
        OnData::Moved if moved_no_key(fault, run) => Some(
            "no key that the load had written changed its owner; move a range with such keys, or \
             give the task `keeps-owners: true`"
                .to_string(),
        ),
        _ => None,
    }
}

/// Returns whether no key that the load had written changed its owner during a task.
fn moved_no_key(task: &FaultRecord, run: &Facts<'_>) -> bool {
    // Owners are polled, so a move is only known to lie between two answers.
    let mut moved: BTreeSet<&Key> = BTreeSet::new();
    for record in run.events {
        if let Event::Owner { key, moved_after: Some(after), .. } = &record.event
            && Some(*after) <= task.healed
            && Some(record.us) >= task.requested
        {
            moved.insert(key);
        }
    }

    // The first workload may be a bystander of the move. Each further one is still held to this rule.
    if !run.setup.alongside.is_empty() {
        return moved.is_empty();
    }

    let earlier =
        run.history.operations.iter().filter(|write| Some(write.invoked.at) < task.healed);
    let writes = earlier.filter(|write| !write.op.is_read() && write.reply().is_some());
    !writes.flat_map(|write| write.op.keys()).any(|key| moved.contains(key))
}
