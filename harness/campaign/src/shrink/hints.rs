//! Uses timing to guess which faults caused an anomaly. We try these guesses first.
//!
//! For example, if a stale read happened at 12 s while only fault 5 was active, we first try fault
//! 5 alone, and then faults 1 to 5. A hint is only a guess, which real runs then confirm or refute.

use splitbrain_history::Micros;
use splitbrain_record::{FaultId, FaultRecord, Symptom};
use splitbrain_runner::evaluate::read_history;

use crate::replay::RecordedRun;

/// Returns hints for the earliest anomaly that matches the symptom. A broken gate gives no hints.
pub(super) fn suspect_faults(
    recorded: &RecordedRun,
    symptom: &Symptom,
) -> Option<Vec<Vec<FaultId>>> {
    let record = recorded.record.as_ref()?;
    let Symptom::Anomaly(kind) = symptom else { return None };
    let history = read_history(&recorded.directory.for_workload(record).history()).ok()?;

    let culprits = record.judgements.iter().filter_map(|judgement| judgement.culprits.get(kind));
    let culprit = culprits
        .filter_map(|culprits| history.operations.get(culprits.first()?.0 as usize))
        .min_by_key(|operation| operation.invoked.at)?;

    let ended = culprit.completed.as_ref().map_or(culprit.invoked.at, |stamp| stamp.at);
    Some(hints(&record.faults, culprit.invoked.at, ended))
}

/// Returns the fault subsets to try first, for an anomalous operation that ran from `from` to `to`.
///
/// The first subset has the faults that were active during the operation. If there were none, it
/// has the previous fault, whose heal may have left two leaders, and the next fault, because a
/// crash can lose recent writes. The second subset adds all earlier faults.
fn hints(faults: &[FaultRecord], from: Micros, to: Micros) -> Vec<Vec<FaultId>> {
    let mut begun: Vec<&FaultRecord> =
        faults.iter().filter(|fault| fault.requested.is_some()).collect();
    begun.sort_by_key(|fault| fault.requested);

    let mut suspects = suspects(&begun, from, to);
    let last_suspect = begun.iter().rposition(|fault| suspects.contains(&fault.id));
    let count = last_suspect.map_or(0, |last| last + 1);
    let mut with_earlier: Vec<FaultId> = begun[..count].iter().map(|fault| fault.id).collect();
    suspects.sort();
    with_earlier.sort();

    let mut hints = vec![suspects, with_earlier];
    hints.dedup();
    hints.retain(|hint| !hint.is_empty());
    hints
}

/// Returns the faults that were active between `from` and `to`, or else the previous and the next
/// fault. `begun` must be sorted by start time.
fn suspects(begun: &[&FaultRecord], from: Micros, to: Micros) -> Vec<FaultId> {
    let (earlier, later) =
        begun.split_at(begun.partition_point(|fault| fault.requested <= Some(to)));

    let active = earlier.iter().filter(|fault| fault.healed.is_none_or(|healed| healed >= from));
    let active: Vec<FaultId> = active.map(|fault| fault.id).collect();
    if !active.is_empty() {
        return active;
    }
    earlier.last().into_iter().chain(later.first()).map(|fault| fault.id).collect()
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Effect;

    use super::*;

    fn fault(id: u32, from: u64, to: u64) -> FaultRecord {
        FaultRecord {
            requested: Some(Micros(from)),
            in_force: Some(Micros(from)),
            heal_requested: Some(Micros(to)),
            healed: Some(Micros(to)),
            effect: Effect::Seen(String::new()),
            ..FaultRecord::pending(FaultId(id), splitbrain_record::FaultKind::Kill)
        }
    }

    #[test]
    fn the_faults_around_the_anomaly_are_suspected_first() {
        let faults = [fault(1, 10, 20), fault(2, 30, 40), fault(3, 35, 60), fault(4, 70, 80)];
        let hints = |from, to| {
            let hints = hints(&faults, Micros(from), Micros(to)).into_iter();
            hints.map(|hint| hint.iter().map(|id| id.0).collect()).collect::<Vec<Vec<u32>>>()
        };
        assert_eq!(hints(36, 38), [vec![2, 3], vec![1, 2, 3]]);
        assert_eq!(hints(12, 14), [vec![1]], "nothing was before");
        assert_eq!(hints(62, 65), [vec![3, 4], vec![1, 2, 3, 4]], "around it, where none was");
        assert_eq!(hints(90, 95), [vec![4], vec![1, 2, 3, 4]], "the last one, after all");
        assert!(super::hints(&[], Micros(1), Micros(2)).is_empty(), "nothing to suspect");
    }
}
