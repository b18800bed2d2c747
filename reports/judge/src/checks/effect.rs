//! Decides whether a fault took effect. The injector's evidence is not enough: the fault must also
//! have reached the load's traffic and data.
//!
//! For example, a power failure on n1 may kill the process as planned. But if the store keeps its
//! files outside the data directory, we had no unsynced data to discard, so the fault doesn't
//! count.

use std::collections::BTreeSet;

use splitbrain_history::operation::Key;
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_record::{Effect, Event, FaultRecord, OnData};

use crate::facts::Facts;
use crate::measure::{self, MeasureInput, failover};

const KEEP_IN_DATA: &str = "make the store keep all its files in `{data}`";

/// Returns a fault's effect. If `has_anomaly` is set, the faults evidently reached the data,
/// wherever the store keeps it.
fn assess(fault: &FaultRecord, run: &Facts<'_>, has_anomaly: bool) -> Effect {
    if let Some(why) = run.network.evading(&fault.links) {
        return Effect::None(why);
    }
    // If the injector saw no effect, it can't tell synced data from data that is somewhere else.
    if matches!(fault.effect, Effect::None(_))
        && fault.began().is_some()
        && fault.on_data.is_some_and(|data| data.is_in_data_directory() && !data.is_destructive())
        && let Some(why) = why_missed(fault, run)
    {
        return Effect::None(why);
    }
    let (Effect::Seen(seen), Some(began)) = (&fault.effect, fault.requested) else {
        return fault.effect.clone();
    };
    if fault.needs_client_evidence {
        // We need a history to see whether clients noticed. For commands, validation ensures that a
        // second workload runs alongside and judges this.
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

/// Describes a fault's victims if they all hold replicas, but only for groups that own none of the
/// load's keys.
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

/// Explains why a fault that acts on stored data, such as a power failure or a key move, missed the
/// data that the load wrote. Returns `None` if it reached that data, or doesn't act on stored data.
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
        // A power failure can't lose anything if no file changed. But if a node failed to come back
        // (`failure`), the fault still had an effect, and may be why nothing was written.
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

/// Returns whether every key that the load had written kept its owner during a task.
fn moved_no_key(task: &FaultRecord, run: &Facts<'_>) -> bool {
    // We poll for owners, so we only know that a move happened between two polls.
    let mut moved: BTreeSet<&Key> = BTreeSet::new();
    for record in run.events {
        if let Event::Owner { key, moved_after: Some(after), .. } = &record.event
            && Some(*after) <= task.healed
            && Some(record.us) >= task.requested
        {
            moved.insert(key);
        }
    }

    // A task need not move the keys of every workload, and we only see this one's writes.
    if run.setup.is_alongside || !run.setup.alongside.is_empty() {
        return moved.is_empty();
    }

    let earlier =
        run.history.operations.iter().filter(|write| Some(write.invoked.at) < task.healed);
    let writes = earlier.filter(|write| !write.op.is_read() && write.reply().is_some());
    !writes.flat_map(|write| write.op.keys()).any(|key| moved.contains(key))
}

/// Returns the faults with their effects and measurements filled in.
pub(crate) fn measured_faults(run: &Facts<'_>, judgements: &[Judgement]) -> Vec<FaultRecord> {
    // A tolerated anomaly must not stand in for the evidence that a pass needs.
    let has_anomaly = run.setup.known.is_empty()
        && judgements.iter().any(|judgement| judgement.verdict == Verdict::Fail);
    let with_effect = |fault: &FaultRecord| FaultRecord {
        effect: assess(fault, run, has_anomaly),
        ..fault.clone()
    };
    let faults = &run.faults.iter().map(with_effect).collect::<Vec<_>>();

    if !run.has_history() {
        return faults.clone();
    }

    let Facts { history, events, .. } = *run;
    measure::faults::measured_faults(MeasureInput {
        history,
        load: run.load(),
        events,
        faults,
        judgements,
    })
}
