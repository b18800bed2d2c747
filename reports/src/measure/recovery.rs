//! Recovery (RTO): how long a fault took the service away, and how long it took to be whole again.
//!
//! *Service* is somebody's write that ends `ok`, through whichever client: of a partition, the
//! majority that goes on serving counts. Writes and not reads, since a store that has lost its
//! leader may go on answering reads from what it has. Among the stretches without such a write
//! that begin while the fault is in force (at `in_force` itself, or at the last acknowledged write
//! before service was lost, up to `healed`) or soon after ([`HEALING`]), the longest is the loss of service. It ends with the
//! first write that ends `ok` afterwards, be that after the heal. A stretch counts only when it
//! is at least [`STRETCH_MIN`] long and some write was asked in vain: one that was open in it and
//! either did not end `ok` or waited that long; idle clients lose no service.
//! Nobody can tell whether service came back when no write was asked for any more after the heal,
//! nor whether it was lost when none was asked for since the fault came into force: clients may
//! have been closed by then, or have used up what their workload had to write.
//!
//! *Recovered* is every node, since writes of others do not notice a follower that stays deaf or
//! empty: the time from `healed` until each node has completed an operation `ok` for one of its
//! clients, and has applied everything that was committed at the heal. A follower without data can
//! serve clients, because it forwards their requests. A node that has applied everything and refuses its
//! clients is back too: where only the leader serves, a follower does nothing else. So is one that has applied
//! everything when the clients have already ended. Final reads do not count: they wait for the cluster to settle, and would measure that wait.
//! A node that another fault keeps away is counted only until that fault began; the rest belongs to the
//! recovery from the other fault.

use std::collections::BTreeMap;

use splitbrain_workloads::history::{History, Micros, Operation};
use splitbrain_workloads::operation::{NodeId, Outcome};

use crate::record::{Event, EventRecord, FaultRecord};

/// Shorter pauses between acknowledged writes are the ordinary gaps of a load, such as one fsync
/// or one scheduler's turn on a busy machine, and no loss of service.
pub const STRETCH_MIN: Micros = Micros(100_000);

/// How long after a heal a loss of service is still the work of the fault: a node that comes back with a newer term
/// makes the leader step down, within 0.1 s.
pub const HEALING: Micros = Micros(500_000);

/// Whether writes went on during a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// The fault never came into force.
    NoFault,
    /// They went on.
    Kept,
    /// They stopped and came back.
    Lost {
        /// When the stretch without them began.
        from: Micros,
        /// The first that ended well afterwards.
        until: Micros,
    },
    /// They stopped and did not come back after the heal while clients asked.
    NotRestored {
        /// When the stretch without them began.
        from: Micros,
        /// For how long writes were sent in vain.
        at_least: Micros,
    },
    /// Nobody can tell: no write was asked for that could have shown it.
    NotWatched {
        /// When the last write of the run was sent; `None` when there was none.
        last_asked: Option<Micros>,
        /// For how long writes had been asked for in vain by then. The loss lasted at least so
        /// long; `None` when none was asked for in vain.
        at_least: Option<Micros>,
    },
}

impl Service {
    /// How long service was lost; `None` when it was not, or for ever.
    pub fn lost_for(self) -> Option<Micros> {
        match self {
            Service::Lost { from, until } => Some(Micros(until.0 - from.0)),
            Service::NoFault
            | Service::Kept
            | Service::NotRestored { .. }
            | Service::NotWatched { .. } => None,
        }
    }
}

/// How fast every node was back after the heal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// Nobody can tell: the fault was not healed, or no client asked anything after the heal.
    NotWatched,
    /// Every node served and had caught up, the last after this time.
    After(Micros),
    /// Every node served after this time, but none is known to have caught up: the target reports
    /// no positions.
    Served(Micros),
    /// These nodes were asked after the heal, and served no client or did not catch up.
    Never {
        /// Which.
        missing: Vec<NodeId>,
        /// For how long after the heal one of them was seen missing.
        at_least: Micros,
    },
}

impl Recovery {
    /// The time, where there is one.
    pub fn after(&self) -> Option<Micros> {
        match self {
            Recovery::After(time) => Some(*time),
            Recovery::NotWatched | Recovery::Served(_) | Recovery::Never { .. } => None,
        }
    }
}

/// Measures the loss of service of one fault.
pub fn service(history: &History, fault: &FaultRecord) -> Service {
    let Some(in_force) = fault.in_force else { return Service::NoFault };
    let healed = fault.healed.unwrap_or(Micros(u64::MAX));
    let writes: Vec<&Operation> =
        history.operations.iter().filter(|op| !op.is_final && !op.op.is_read()).collect();
    let mut served: Vec<Micros> = writes.iter().filter_map(|write| succeeded_at(write)).collect();
    served.sort_unstable();

    let mut from = in_force;
    let mut longest: Option<(Micros, Micros)> = None;
    for until in served.into_iter().filter(|at| *at >= in_force) {
        let length = Micros(until.0 - from.0);
        let is_longest = longest.is_none_or(|(from, until)| until.0 - from.0 < length.0);
        if length >= STRETCH_MIN && is_longest && asked_in_vain(&writes, from, until) {
            longest = Some((from, until));
        }
        if until.0 > healed.0.saturating_add(HEALING.0) {
            return kept_or_lost(longest);
        }
        from = until;
    }
    // No write ended well from here on. That is a loss only if somebody still asked for one a good
    // while later; otherwise the clients had simply been closed.
    let last_asked = writes.iter().map(|write| write.invoked.at).max();
    let in_vain = last_asked.filter(|last| last.0 >= from.0 + STRETCH_MIN.0);
    match in_vain {
        Some(last) if last >= healed => {
            Service::NotRestored { from, at_least: Micros(last.0 - from.0) }
        }
        Some(last) => {
            let at_least = Some(Micros(last.0 - from.0));
            Service::NotWatched { last_asked, at_least }
        }
        None if writes.iter().all(|write| ended_at(write) < in_force) => {
            Service::NotWatched { last_asked, at_least: None }
        }
        None => kept_or_lost(longest),
    }
}

/// Measures the return of every node after `fault`, which is one of `faults`.
pub fn recovery(
    history: &History,
    events: &[EventRecord],
    faults: &[FaultRecord],
    fault: &FaultRecord,
) -> Recovery {
    let (Some(_), Some(healed)) = (fault.in_force, fault.healed) else {
        return Recovery::NotWatched;
    };
    let caught_up: BTreeMap<NodeId, Micros> = events
        .iter()
        .filter_map(|record| match record.event {
            Event::CaughtUp { fault: of, node } if of == fault.id => Some((node, record.us)),
            _ => None,
        })
        .collect();
    let nodes = history.header.nodes;
    let end = events.iter().map(|record| record.us).max().unwrap_or(healed);
    let since_heal = |at: Micros| Micros(at.0.saturating_sub(healed.0));
    let (mut slowest, mut missing, mut at_least) = (Micros(0), Vec::new(), Micros(0));
    for node in NodeId::first(nodes) {
        let caught_up = match caught_up.get(&node) {
            Some(at) => CatchUp::At(*at),
            None if caught_up.is_empty() => CatchUp::NotReported,
            None => CatchUp::NotUntil(end),
        };
        let Some(seen) = return_of(history, node, healed, caught_up) else {
            return Recovery::NotWatched;
        };
        let (Return::Back(until) | Return::Missing(until)) = seen;
        let others = faults.iter().filter(|other| other.id != fault.id);
        let kept_away = others.filter(|other| holds(other, node, nodes)).filter_map(|other| {
            let (from, to) = (other.requested?, other.heal_requested.unwrap_or(Micros(u64::MAX)));
            // A node that came back during the other fault was not kept away by it.
            let was_away = until >= to || matches!(seen, Return::Missing(_));
            (other.in_force.is_some() && to > healed && from < until && was_away).then_some(from)
        });
        match (kept_away.min(), seen) {
            (Some(at), _) | (None, Return::Back(at)) => slowest = slowest.max(since_heal(at)),
            (None, Return::Missing(until)) => {
                missing.push(node);
                at_least = at_least.max(since_heal(until));
            }
        }
    }
    match () {
        () if !missing.is_empty() => Recovery::Never { missing, at_least },
        // A single node has nothing to catch up with.
        () if caught_up.is_empty() && nodes > 1 => Recovery::Served(slowest),
        () => Recovery::After(slowest),
    }
}

/// When a node had applied everything that was committed at a heal.
#[derive(Clone, Copy)]
enum CatchUp {
    At(Micros),
    /// It had not by this time, the end of the run.
    NotUntil(Micros),
    /// The target reports no positions.
    NotReported,
}

/// What was seen of a node after a heal.
#[derive(Clone, Copy)]
enum Return {
    /// It was back at this time.
    Back(Micros),
    /// It was still missing at this time, when it was last observed.
    Missing(Micros),
}

/// `None` if the node was not observed after the heal.
fn return_of(history: &History, node: NodeId, healed: Micros, data: CatchUp) -> Option<Return> {
    let asked = history.operations.iter();
    let asked = asked.filter(|op| op.node == Some(node) && !op.is_final && !op.op.is_local());
    let served = asked.clone().filter_map(succeeded_at).filter(|at| *at >= healed).min();
    let last_asked = asked.clone().map(|op| op.invoked.at).max().filter(|at| *at >= healed);
    match data {
        CatchUp::NotReported => served.map(Return::Back).or(last_asked.map(Return::Missing)),
        CatchUp::NotUntil(end) => Some(Return::Missing(end)),
        CatchUp::At(caught_up) => {
            let refused = asked.filter(|op| op.outcome.is_refusal()).map(ended_at);
            let answered = served.or_else(|| refused.filter(|at| *at >= healed).min());
            Some(match (answered, last_asked) {
                (Some(at), _) => Return::Back(at.max(caught_up)),
                (None, Some(last)) if last >= caught_up => Return::Missing(last),
                // The clients ended before it came back, so only its data tells.
                (None, _) => Return::Back(caught_up),
            })
        }
    }
}

/// Whether a fault can keep a node from serving: it hits that node, the leader, or half of all nodes.
fn holds(fault: &FaultRecord, node: NodeId, nodes: u16) -> bool {
    fault.victims.contains(&node)
        || !fault.leaders.is_empty()
        || fault.victims.len() * 2 >= usize::from(nodes)
}

fn kept_or_lost(longest: Option<(Micros, Micros)>) -> Service {
    longest.map_or(Service::Kept, |(from, until)| Service::Lost { from, until })
}

/// When a write was no longer waited for; one that never completed was waited for to the end.
fn ended_at(operation: &Operation) -> Micros {
    operation.completed.map_or(Micros(u64::MAX), |stamp| stamp.at)
}

fn succeeded_at(operation: &Operation) -> Option<Micros> {
    match operation.outcome {
        Outcome::Ok(_) => operation.completed.map(|stamp| stamp.at),
        Outcome::Fail(_) | Outcome::Info(_) => None,
    }
}

/// Whether somebody wanted to write in the stretch and was not served: a write that was open in it
/// and did not end well, or had to wait. Without one the clients were merely idle.
fn asked_in_vain(writes: &[&Operation], from: Micros, until: Micros) -> bool {
    writes.iter().any(|write| {
        let began = write.invoked.at;
        let ended = ended_at(write);
        let unserved =
            succeeded_at(write).is_none() || ended.0.saturating_sub(began.0) >= STRETCH_MIN.0;
        began < until && ended > from && unserved
    })
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::{Key, Op, Reason, Value};

    use super::*;
    use crate::record::FaultId;
    use crate::samples::{Tape, fault};

    /// The recovery from the only fault of a run.
    fn recovery(history: &History, events: &[EventRecord], fault: &FaultRecord) -> Recovery {
        super::recovery(history, events, &[], fault)
    }

    fn never(missing: &[u16], at_least: u64) -> Recovery {
        let missing = missing.iter().copied().map(NodeId).collect();
        Recovery::Never { missing, at_least: Micros(at_least) }
    }

    #[test]
    fn a_node_that_another_fault_keeps_away_counts_until_that_fault_began() {
        let tape = steady(5, 9_000_000, |node, at| match node {
            2 => (1_000_000..2_400_000).contains(&at),
            3 => (1_500_000..7_000_000).contains(&at),
            _ => false,
        });
        let pause = |id, node, from, to| FaultRecord {
            leaders: Vec::new(),
            ..fault(id, "pause", &[node], from, to)
        };
        let faults = [pause(1, 2, 1_000_000, 2_000_000), pause(2, 3, 1_500_000, 7_000_000)];
        let of_first = |faults| {
            super::recovery(&tape.history(), &[], faults, &pause(1, 2, 1_000_000, 2_000_000))
        };
        assert_eq!(of_first(&faults), Recovery::Served(Micros(402_200)), "n2 still counts");
        let later = [pause(2, 3, 6_000_000, 7_000_000)];
        assert_eq!(of_first(&later), Recovery::Served(Micros(4_000_000)), "n3 was away before");
    }

    /// Writes that end well every 20 ms at every node, but for the stretches given.
    fn steady(nodes: u16, until: u64, silent: impl Fn(u16, u64) -> bool) -> Tape {
        let mut tape = Tape::new("register", nodes);
        for tick in 0..until / 20_000 {
            let at = tick * 20_000;
            for node in 1..=nodes {
                let value = (tick * 10 + u64::from(node)) as i64;
                let at = at + u64::from(node) * 100;
                if silent(node, at) {
                    tape.write_unknown(node.into(), node, "r0", value, at, at + 15_000, "timeout");
                } else {
                    tape.write(node.into(), node, "r0", value, at, at + 2_000);
                }
            }
        }
        tape
    }

    #[test]
    fn service_is_lost_from_the_fault_to_the_first_write_that_ends_well() {
        let tape = steady(3, 5_000_000, |_, at| (2_000_000..2_900_000).contains(&at));
        let kill = fault(1, "kill", &[1], 2_000_000, 3_000_000);
        let Service::Lost { from, until } = service(&tape.history(), &kill) else {
            panic!("service was lost");
        };
        assert_eq!(from, Micros(2_000_000));
        assert_eq!(until, Micros(2_902_100));
    }

    #[test]
    fn a_node_that_comes_back_can_take_the_service_away() {
        let tape = steady(3, 9_000_000, |_, at| (3_050_000..7_000_000).contains(&at));
        let partition = fault(1, "partition", &[1], 2_000_000, 3_000_000);
        let Service::Lost { from, until } = service(&tape.history(), &partition) else {
            panic!("service was lost");
        };
        assert_eq!((from, until), (Micros(3_042_300), Micros(7_002_100)));
    }

    #[test]
    fn a_majority_that_serves_through_a_partition_keeps_the_service() {
        let tape =
            steady(3, 5_000_000, |node, at| node == 1 && (2_000_000..3_000_000).contains(&at));
        let partition = fault(1, "partition", &[1], 2_000_000, 3_000_000);
        assert_eq!(service(&tape.history(), &partition), Service::Kept);
        let Recovery::Served(time) = recovery(&tape.history(), &[], &partition) else {
            panic!("every node served again");
        };
        assert!(time.0 < 25_000, "{time:?}");
    }

    #[test]
    fn idle_clients_lose_no_service_and_one_that_waits_does() {
        let mut tape = Tape::new("register", 3);
        tape.write(0, 1, "r0", 1, 1_900_000, 1_901_000);
        tape.write(0, 1, "r0", 2, 2_800_000, 2_801_000);
        tape.write(0, 1, "r0", 3, 3_100_000, 3_101_000);
        let kill = fault(1, "kill", &[3], 2_000_000, 3_000_000);
        assert_eq!(service(&tape.history(), &kill), Service::Kept);
        tape.write(1, 2, "r0", 4, 2_050_000, 2_790_000);
        let expected = Service::Lost { from: Micros(2_000_000), until: Micros(2_790_000) };
        assert_eq!(service(&tape.history(), &kill), expected);
    }

    #[test]
    fn service_that_does_not_come_back_is_no_zero() {
        let tape = steady(3, 5_000_000, |_, at| at >= 2_000_000);
        let kill = fault(1, "kill", &[1], 2_000_000, 3_000_000);
        let history = tape.history();
        assert_eq!(
            service(&history, &kill),
            Service::NotRestored { from: Micros(2_000_000), at_least: Micros(2_980_300) }
        );
        assert_eq!(service(&history, &kill).lost_for(), None);
        assert_eq!(recovery(&history, &[], &kill), never(&[1, 2, 3], 1_980_300));
    }

    #[test]
    fn writes_that_nobody_sent_any_more_are_not_said_to_have_stopped_for_good() {
        // A set of which all elements have been added: reads go on, and answer.
        let mut tape = steady(3, 2_500_000, |_, at| at >= 2_000_000);
        for node in 1..=3 {
            tape.read(node.into(), node, "r0", Some(1), 3_500_000, 3_501_000);
        }
        let history = tape.history();
        let kill = fault(1, "kill", &[1], 2_000_000, 3_000_000);
        let last_asked = Some(Micros(2_480_300));
        let at_least = Some(Micros(480_300));
        assert_eq!(service(&history, &kill), Service::NotWatched { last_asked, at_least });
        let later = fault(2, "kill", &[1], 3_200_000, 3_300_000);
        assert_eq!(service(&history, &later), Service::NotWatched { last_asked, at_least: None });
        let Recovery::Served(_) = recovery(&history, &[], &kill) else { panic!("reads show it") };
    }

    #[test]
    fn a_node_that_stays_deaf_after_the_heal_is_named() {
        let tape = steady(3, 5_000_000, |node, at| node == 2 && at >= 2_000_000);
        let kill = fault(1, "kill", &[2], 2_000_000, 3_000_000);
        let expected = never(&[2], 1_980_200);
        assert_eq!(recovery(&tape.history(), &[], &kill), expected);
    }

    #[test]
    fn a_follower_that_refuses_its_clients_is_back_when_it_has_everything() {
        let mut tape = steady(3, 5_000_000, |node, _| node == 3);
        for at in [1_000_000, 3_300_000] {
            let op = Op::Write { key: Key::new("r0"), value: Value(7) };
            let refusal = Outcome::Fail(Reason::new("read-only"));
            tape.push(9, 3, op, refusal, false, at, at + 1_000);
        }
        let history = tape.history();
        let kill = fault(1, "kill", &[1], 2_000_000, 3_000_000);
        let expected = never(&[3], 1_980_300);
        assert_eq!(recovery(&history, &[], &kill), expected, "nobody knows what it has");
        let events = [1, 2, 3].map(|node| EventRecord {
            us: Micros(3_000_100),
            event: Event::CaughtUp { fault: FaultId(1), node: NodeId(node) },
        });
        assert_eq!(recovery(&history, &events, &kill), Recovery::After(Micros(301_000)));
    }

    #[test]
    fn a_node_that_comes_back_after_the_clients_have_ended_is_back() {
        let tape = steady(3, 3_500_000, |node, at| node == 2 && at >= 2_000_000);
        let kill = fault(1, "kill", &[2], 2_000_000, 3_000_000);
        let caught_up = |node, us| EventRecord {
            us: Micros(us),
            event: Event::CaughtUp { fault: FaultId(1), node: NodeId(node) },
        };
        let events = [caught_up(1, 3_000_100), caught_up(3, 3_000_100), caught_up(2, 3_900_000)];
        let back = recovery(&tape.history(), &events, &kill);
        assert_eq!(back, Recovery::After(Micros(900_000)));
        let events = [caught_up(1, 3_000_100), caught_up(3, 3_000_100), caught_up(2, 3_400_000)];
        let back = recovery(&tape.history(), &events, &kill);
        assert_eq!(back, never(&[2], 480_200));
    }

    #[test]
    fn a_node_that_serves_without_its_data_is_not_back_before_it_has_caught_up() {
        let history = steady(3, 5_000_000, |_, _| false).history();
        let loss = fault(1, "disk-loss", &[2], 2_000_000, 3_000_000);
        let caught_up = |us, fault, node| EventRecord {
            us: Micros(us),
            event: Event::CaughtUp { fault: FaultId(fault), node: NodeId(node) },
        };
        let mut events: Vec<_> = [1, 3].map(|node| caught_up(3_000_100, 1, node)).into();
        events.push(caught_up(3_000_200, 2, 2));
        let expected = never(&[2], 200);
        assert_eq!(recovery(&history, &events, &loss), expected);
        events.push(caught_up(4_200_000, 1, 2));
        assert_eq!(recovery(&history, &events, &loss), Recovery::After(Micros(1_200_000)));
    }

    #[test]
    fn a_heal_after_the_clients_were_closed_is_not_watched() {
        let tape = steady(3, 2_500_000, |node, at| node == 1 && at >= 2_000_000);
        let partition = fault(1, "partition", &[1], 2_000_000, 3_000_000);
        assert_eq!(recovery(&tape.history(), &[], &partition), Recovery::NotWatched);
        assert_eq!(service(&tape.history(), &partition), Service::Kept);
    }

    #[test]
    fn a_fault_that_never_came_into_force_is_no_fault() {
        let mut skipped = fault(1, "kill", &[1], 2_000_000, 3_000_000);
        (skipped.in_force, skipped.healed) = (None, None);
        let history = steady(3, 3_000_000, |_, _| false).history();
        assert_eq!(service(&history, &skipped), Service::NoFault);
        assert_eq!(recovery(&history, &[], &skipped), Recovery::NotWatched);
    }
}
