//! Loss (RPO): acknowledged writes that are gone, and the window they span.
//!
//! Which writes are lost is for the checker of lost writes to say, of all of them and not only of
//! those that a judgement lists; this file lays them over time and faults.
//!
//! The recovery point is how much time of acknowledged writes a fault cost: from the invocation of the
//! first of them to the fault, or to the acknowledgement of the last, if an old leader went on after the
//! fault. Faults that cost writes of the same time are one failure: a partition, and the promotion that followed.
//! Of several failures the one that cost most counts.
//!
//! A lost write is laid at the door of the faults, request to heal, during which it was invoked.
//! One that was invoked outside any is laid at the door of the fault nearest in time: what a leader
//! acknowledged a moment before it was killed is lost by that kill. While two nodes lead, what counts is
//! when that began: what an old leader still acknowledges is lost by the partition that made it old,
//! whatever else has happened since.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_workloads::checker::final_state::lost_write;
use splitbrain_workloads::history::{History, Micros, Operation, OperationId};
use splitbrain_workloads::operation::{NodeId, Op, Reply, Value};
use splitbrain_workloads::verdict::{AnomalyKind, Judgement, Verdict};

use super::Window;
use super::cluster::Cluster;
use crate::record::{FaultId, FaultRecord};

/// Acknowledged writes that are lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// How many.
    pub count: u64,
    /// When the first of them was invoked.
    pub first_invoked: Micros,
    /// When the last of them was acknowledged.
    pub last_acknowledged: Micros,
    /// The recovery point: the time of acknowledged writes that is gone.
    pub recovery_point: Micros,
    /// The faults at whose door they are laid, in order of their numbers.
    pub blamed: Vec<Blame>,
}

impl Loss {
    /// How many of them are laid at the door of a fault.
    pub fn by(&self, fault: FaultId) -> u64 {
        self.blamed.iter().find(|blame| blame.fault == fault).map_or(0, |blame| blame.count)
    }
}

/// A fault at whose door operations are laid that went wrong, and where they lie from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Blame {
    /// Which.
    pub fault: FaultId,
    /// How many operations.
    pub count: u64,
    /// Whether any was invoked while it was active.
    pub during: bool,
    /// How long before it the first of them was invoked, if one was.
    pub before: Option<Micros>,
    /// How long after its heal the last of them was invoked, if one was.
    pub after: Option<Micros>,
}

/// All lost writes, in order of invocation; `None` when no checker decided, or the one of lost writes did not,
/// for then nobody knows that there is none.
pub fn lost_writes(history: &History, judgements: &[Judgement]) -> Option<Vec<OperationId>> {
    let is_decided = |judgement: &Judgement| judgement.verdict != Verdict::Unknown;
    let own =
        judgements.iter().find(|judgement| judgement.checker == AnomalyKind::LostWrite.name());
    let decided = own.map_or_else(|| judgements.iter().any(is_decided), is_decided);
    let decided = decided && lost_write::applies_to(&history.header.kind);
    decided.then(|| lost_write::lost_writes(history).lost)
}

/// The nodes that still show lost writes when they are asked for their own data at the end, and how many.
/// Such writes are lost all the same, because whoever asks another node does not see them.
pub fn still_held(history: &History, lost: &[OperationId]) -> BTreeMap<NodeId, u64> {
    let written = lost.iter().filter_map(|id| match &history.operations.get(id.0 as usize)?.op {
        Op::Write { value, .. } | Op::Append { value, .. } => Some(*value),
        _ => None,
    });
    let written: BTreeSet<Value> = written.collect();
    let mut held: BTreeMap<NodeId, BTreeSet<Value>> = BTreeMap::new();
    for read in history.operations.iter().filter(|it| it.is_final && it.op.is_local()) {
        let values = match read.reply() {
            Some(Reply::Listed(values)) => &values[..],
            Some(Reply::Read(Some(value))) => std::slice::from_ref(value),
            _ => &[],
        };
        if let Some(node) = read.node {
            held.entry(node).or_default().extend(values.iter().filter(|it| written.contains(it)));
        }
    }
    let counted = held.into_iter().map(|(node, values)| (node, values.len() as u64));
    counted.filter(|(_, number)| *number > 0).collect()
}

/// Lays lost writes over time and faults. `None` when there is none.
pub fn of(
    history: &History,
    lost: &[OperationId],
    faults: &[FaultRecord],
    cluster: &Cluster,
) -> Option<Loss> {
    let writes: Vec<_> =
        lost.iter().filter_map(|id| history.operations.get(id.0 as usize)).collect();
    let acknowledged = |write: &Operation| write.completed.map_or(write.invoked.at, |it| it.at);
    let first_invoked = writes.iter().map(|write| write.invoked.at).min()?;
    let last_acknowledged = writes.iter().map(|write| acknowledged(write)).max()?;
    let splits = cluster.splits();
    // For each fault, from when to when it cost writes.
    let mut spans: BTreeMap<FaultId, (Micros, Micros)> = BTreeMap::new();
    for write in &writes {
        for fault in culprits(write.invoked.at, faults, &splits, true) {
            let struck = fault.in_force.unwrap_or(acknowledged(write));
            let (from, to) = spans.entry(fault.id).or_insert((write.invoked.at, struck));
            (*from, *to) = ((*from).min(write.invoked.at), (*to).max(acknowledged(write)));
        }
    }
    let lengths = joined(spans.into_values()).map(|(from, to)| Micros(to.0 - from.0));
    let whole = Micros(last_acknowledged.0.saturating_sub(first_invoked.0));
    let moments: Vec<Micros> = writes.iter().map(|write| write.invoked.at).collect();
    Some(Loss {
        count: writes.len() as u64,
        first_invoked,
        last_acknowledged,
        recovery_point: lengths.max().unwrap_or(whole),
        blamed: blamed(&moments, faults, cluster, true),
    })
}

/// The stretches of time that these ones cover together, without those that touch.
fn joined(spans: impl Iterator<Item = (Micros, Micros)>) -> impl Iterator<Item = (Micros, Micros)> {
    let mut spans: Vec<_> = spans.collect();
    spans.sort_unstable();
    let mut joined: Vec<(Micros, Micros)> = Vec::new();
    for (from, to) in spans {
        match joined.last_mut() {
            Some(before) if from <= before.1 => before.1 = before.1.max(to),
            _ => joined.push((from, to)),
        }
    }
    joined.into_iter()
}

/// How many of the operations that began at these moments and went wrong are laid at no fault's door.
pub fn unexplained(
    moments: &[Micros],
    faults: &[FaultRecord],
    cluster: &Cluster,
    is_loss: bool,
) -> usize {
    let splits = cluster.splits();
    let has_none = |at: &&Micros| culprits(**at, faults, &splits, is_loss).is_empty();
    moments.iter().filter(has_none).count()
}

/// The faults at whose door operations are laid that began at these moments and went wrong. Only a loss can
/// be the work of a fault that came later.
pub fn blamed(
    moments: &[Micros],
    faults: &[FaultRecord],
    cluster: &Cluster,
    is_loss: bool,
) -> Vec<Blame> {
    let splits = cluster.splits();
    let mut blamed: BTreeMap<FaultId, Blame> = BTreeMap::new();
    for at in moments {
        for fault in culprits(*at, faults, &splits, is_loss) {
            let blame = blamed.entry(fault.id).or_insert(Blame {
                fault: fault.id,
                count: 0,
                during: false,
                before: None,
                after: None,
            });
            blame.count += 1;
            // Told by when it was in force, as everywhere a moment is told by a fault.
            match (fault.in_force, fault.healed) {
                (Some(from), _) if from > *at => {
                    blame.before = blame.before.max(Some(Micros(from.0 - at.0)));
                }
                (_, Some(to)) if to <= *at => {
                    blame.after = blame.after.max(Some(Micros(at.0 - to.0)));
                }
                _ => blame.during = true,
            }
        }
    }
    blamed.into_values().collect()
}

/// The faults at whose door an operation is laid that began at a moment.
fn culprits<'a>(
    at: Micros,
    faults: &'a [FaultRecord],
    splits: &[Window],
    is_loss: bool,
) -> Vec<&'a FaultRecord> {
    let split = splits.iter().find(|split| split.contains(at));
    let at = split.map_or(at, |split| split.from);
    let windows = faults.iter().filter_map(|fault| Some((fault, Window::of_fault(fault)?)));
    let windows: Vec<_> = windows.filter(|(_, window)| is_loss || window.from <= at).collect();
    let during = windows.iter().filter(|(_, window)| window.contains(at));
    let during: Vec<_> = during.map(|(fault, _)| *fault).collect();
    if !during.is_empty() {
        return during;
    }
    let distance = |window: &Window| match window.from > at {
        true => window.from.0 - at.0,
        false => at.0.saturating_sub(window.to.0),
    };
    let nearest = windows.iter().min_by_key(|(_, window)| distance(window));
    nearest.map(|(fault, _)| *fault).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::{Consistency, Key, Outcome};

    use super::*;
    use crate::record::Role;
    use crate::samples::{Events, Tape, fault};

    fn of(history: &History, lost: &[OperationId], faults: &[FaultRecord]) -> Option<Loss> {
        super::of(history, lost, faults, &Cluster::of(3, &[], faults))
    }

    fn during(fault: u32, count: u64) -> Blame {
        Blame { fault: FaultId(fault), count, during: true, before: None, after: None }
    }

    fn tape() -> Tape {
        let mut tape = Tape::new("set", 3);
        tape.write(0, 1, "s/1", 1, 1_000_000, 1_001_000);
        tape.write(0, 1, "s/2", 2, 2_100_000, 2_101_000);
        tape.write(0, 1, "s/3", 3, 2_200_000, 2_203_000);
        tape.write(0, 1, "s/4", 4, 5_000_000, 5_001_000);
        tape
    }

    #[test]
    fn the_window_spans_the_lost_writes_and_names_the_faults_over_it() {
        let history = tape().history();
        let faults = [
            fault(1, "partition", &[1], 2_000_000, 3_000_000),
            fault(2, "kill", &[2], 4_900_000, 6_000_000),
        ];
        let lost = [OperationId(1), OperationId(2)];
        let loss = of(&history, &lost, &faults).unwrap();
        assert_eq!(loss.count, 2);
        assert_eq!(loss.first_invoked, Micros(2_100_000));
        assert_eq!(loss.last_acknowledged, Micros(2_203_000));
        assert_eq!(loss.recovery_point, Micros(103_000), "the old leader went on until then");
        assert_eq!(loss.blamed, [during(1, 2)]);
        assert_eq!((loss.by(FaultId(1)), loss.by(FaultId(2))), (2, 0));
    }

    #[test]
    fn a_partition_and_the_promotion_that_follows_it_are_one_failure() {
        let spans = [(5, 9), (1, 4), (3, 5), (12, 13)];
        let spans = spans.map(|(from, to)| (Micros(from), Micros(to)));
        let together: Vec<_> = joined(spans.into_iter()).map(|(from, to)| (from.0, to.0)).collect();
        assert_eq!(together, [(1, 9), (12, 13)]);
    }

    #[test]
    fn a_write_acknowledged_just_before_a_fault_is_lost_by_it() {
        let history = tape().history();
        let faults = [
            fault(1, "kill", &[1], 1_002_000, 1_500_000),
            fault(2, "kill", &[2], 4_900_000, 6_000_000),
        ];
        let lost = [OperationId(0)];
        let loss = of(&history, &lost, &faults).unwrap();
        let before = Blame { during: false, before: Some(Micros(2_000)), ..during(1, 1) };
        assert_eq!(loss.blamed, [before]);
        assert_eq!(loss.recovery_point, Micros(2_000), "from the write to the kill");
    }

    #[test]
    fn a_write_acknowledged_just_after_a_heal_is_lost_by_what_was_healed() {
        let history = tape().history();
        let faults = [
            fault(1, "partition", &[1], 1_500_000, 2_090_000),
            fault(2, "kill", &[2], 4_900_000, 6_000_000),
        ];
        let lost = [OperationId(1)];
        let after = Blame { during: false, after: Some(Micros(10_000)), ..during(1, 1) };
        assert_eq!(of(&history, &lost, &faults).unwrap().blamed, [after]);
    }

    #[test]
    fn what_an_old_leader_acknowledges_is_lost_by_what_made_it_old_and_not_by_what_came_since() {
        let mut events = Events::default();
        events.role(0, 1, Role::Leader).role(2_150_000, 3, Role::Leader);
        let faults = [
            fault(1, "partition", &[1], 2_000_000, 3_000_000),
            fault(2, "kill", &[2], 4_900_000, 6_000_000),
        ];
        let cluster = Cluster::of(3, &events.records(), &faults);
        let lost = [OperationId(2), OperationId(3)];
        let loss = super::of(&tape().history(), &lost, &faults, &cluster).unwrap();
        assert_eq!(loss.blamed, [Blame { after: Some(Micros(2_000_000)), ..during(1, 2) }]);
    }

    #[test]
    fn only_a_loss_is_laid_at_the_door_of_a_later_fault() {
        let faults = [fault(1, "kill", &[1], 2_000_000, 3_000_000)];
        let cluster = Cluster::of(3, &[], &faults);
        assert_eq!(blamed(&[Micros(1_900_000)], &faults, &cluster, false), []);
        assert_eq!(blamed(&[Micros(1_900_000)], &faults, &cluster, true).len(), 1);
    }

    #[test]
    fn what_one_node_still_has_is_counted_for_it() {
        let mut tape = tape();
        let list = |consistency| Op::List { prefix: Key::new("s/"), consistency };
        let listed = |values: &[i64]| {
            Outcome::Ok(Reply::Listed(values.iter().map(|value| Value(*value)).collect()))
        };
        let (one, all) = (Consistency::Local, Consistency::Linearizable);
        tape.push(1, 2, list(all), listed(&[1, 4]), true, 9_000_000, 9_001_000);
        tape.push(1, 1, list(one), listed(&[1, 2, 3]), true, 9_002_000, 9_003_000);
        tape.push(1, 2, list(one), listed(&[1, 4]), true, 9_004_000, 9_005_000);
        let lost = [OperationId(1), OperationId(2)];
        assert_eq!(still_held(&tape.history(), &lost), BTreeMap::from([(NodeId(1), 2)]));
    }

    #[test]
    fn the_recovery_point_is_that_of_the_fault_that_cost_most_and_not_their_sum() {
        let history = tape().history();
        let faults = [
            fault(1, "partition", &[1], 2_000_000, 3_000_000),
            fault(2, "kill", &[2], 5_500_000, 6_000_000),
        ];
        let lost = [OperationId(1), OperationId(2), OperationId(3)];
        assert_eq!(of(&history, &lost, &faults).unwrap().recovery_point, Micros(500_000));
    }

    #[test]
    fn without_lost_writes_there_is_no_loss_and_without_a_fault_nobody_to_blame() {
        let history = tape().history();
        assert_eq!(of(&history, &[], &[]), None);
        let loss = of(&history, &[OperationId(1)], &[]).unwrap();
        assert!(loss.blamed.is_empty());
    }

    #[test]
    fn a_workload_without_writes_to_lose_has_no_number_of_them() {
        let passed = Judgement {
            verdict: Verdict::Pass,
            ..Judgement::unknown("counter", "every sum is explained")
        };
        let history = |workload| Tape::new(workload, 3).history();
        assert_eq!(lost_writes(&history("counter"), std::slice::from_ref(&passed)), None);
        assert_eq!(lost_writes(&history("set"), &[passed]), Some(Vec::new()));
    }

    #[test]
    fn an_undecided_history_has_no_number_of_lost_writes() {
        let judgements = [Judgement::unknown("lost-write", "cut off")];
        assert_eq!(lost_writes(&tape().history(), &judgements), None);
    }
}
