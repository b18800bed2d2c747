//! Defines when a fault took effect. The injector's evidence is not enough: the fault must also have reached
//! the traffic and the data of the load.

use std::collections::BTreeSet;

use splitbrain_history::operation::Key;
use splitbrain_record::{Effect, Event, FaultRecord, OnData};

use crate::facts::Facts;
use crate::measure::failover;

const KEEP_IN_DATA: &str = "make the store keep all its files in `{data}`";

/// Returns the effect of a fault. `has_anomaly` shows that the faults reached the data, wherever it is kept.
pub(crate) fn assess(fault: &FaultRecord, run: &Facts<'_>, has_anomaly: bool) -> Effect {
    if let Some(why) = run.network.evading(&fault.links) {
        return Effect::None(why);
    }
    let (Effect::Seen(seen), Some(began)) = (&fault.effect, fault.requested) else {
        return fault.effect.clone();
    };
    if fault.needs_client_evidence {
        // Only a history shows that. Validation ensures that commands have a workload alongside to judge it.
        if !run.has_history() {
            return fault.effect.clone();
        }
        return failover::effect(run.history, run.events, began);
    }

    match why_missed(fault, run).or_else(|| idle_victims(fault, run)) {
        Some(why) if !has_anomaly => Effect::None(format!("{seen}, but {why}")),
        _ => fault.effect.clone(),
    }
}

/// Describes the victims of a fault if they all hold replicas, but only of groups without a key of the load.
fn idle_victims(fault: &FaultRecord, run: &Facts<'_>) -> Option<String> {
    let without_keys = run.groups.without_keys();
    let mut hit = run.groups.all();
    hit.retain(|_, members| fault.victims.iter().any(|victim| members.contains(victim)));

    let (group, _) = hit.first_key_value()?;
    let is_idle = run.has_history()
        && !fault.is_task()
        && hit.keys().all(|group| without_keys.contains(group));
    is_idle.then(|| format!("its group {group} holds no key of the load; hit a group that does"))
}

/// Returns why a fault that acts on stored data, such as a power cut or a move of keys, did not reach the
/// data that the load wrote. Returns `None` if it did, or if it is another kind of fault.
fn why_missed(fault: &FaultRecord, run: &Facts<'_>) -> Option<String> {
    let effect = fault.on_data?;
    let mut data_directory_changed = false;
    for record in run.events {
        match &record.event {
            Event::KeysOutsideData { file } if effect.is_in_data_directory() => {
                return Some(format!(
                    "the load wrote to {file}, which disk faults do not reach; {KEEP_IN_DATA}"
                ));
            }
            Event::DataChanged { .. } => data_directory_changed = true,
            _ => {}
        }
    }

    match effect {
        // A power cut can lose nothing if no file changed. But if a node did not come back from it
        // (`failure`), it had an effect anyway, and may be the reason why nothing was written.
        OnData::UnsyncedLost if !data_directory_changed && fault.failure.is_none() => {
            Some(format!("the load changed no file that a power failure reaches; {KEEP_IN_DATA}"))
        }
        OnData::Moved if moved_no_key(fault, run) => Some(
            "no key that the load had written changed owner; move a range with such keys, or give \
             the task `keeps-owners: true`"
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
