//! Progress: whether a connected majority kept accepting writes.
//!
//! Progress is required while a majority of the nodes runs, all links between them are open, and
//! clients can reach at least one of them. It is not required in doubtful cases: while a running
//! node is under a fault, while links are slowed, reset, flapping or cut one way, or while a node
//! reaches only a part of the majority and may disturb every election. Each change of the majority
//! starts a new window. Nor is it required while a service or a sidecar is under a fault.
//!
//! With many leaders, each node is a group of its own: it must accept writes while it runs and is under
//! no fault other than one of its links to other nodes.
//!
//! In a sharded store each group must accept writes to its keys while a majority of its nodes is in the
//! connected majority. Groups can depend on each other and on nodes without data, so progress is required
//! only while those nodes are in the majority too, and most groups have a majority; all groups, if any
//! transaction spans several.
//!
//! Within a window, a *wait* lasts from the first write invoked after an acknowledgement until the
//! next acknowledgement, or the end of the window. A wait longer than the bound is a *stall*. If no
//! write is pending for [`IDLE`], the wait ends with the last pending write, because the workload
//! may have no more writes. Writes whose condition failed are ignored, since a read-only store can
//! answer them.

use std::collections::BTreeSet;

use splitbrain_workloads::history::{History, Micros, Operation};
use splitbrain_workloads::operation::{NodeId, Outcome};

use super::Window;
use super::groups::Groups;
use crate::record::{Event, EventRecord, FaultRecord, GroupId, Link, OnLinks, ProcessChange};

/// A wait ends when no write is pending for this long. The slowest load that a suite can set sends
/// about one write per second.
pub const IDLE: Micros = Micros(2_000_000);

/// An interval in which a connected majority must accept writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MajorityWindow {
    /// The group whose keys must be written.
    pub group: GroupId,
    /// The majority.
    pub nodes: Vec<NodeId>,
    /// The nodes of the majority that clients can reach.
    pub reachable: Vec<NodeId>,
    /// The interval.
    pub window: Window,
}

/// A wait longer than the bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The group that did not serve.
    pub group: GroupId,
    /// The majority that could have served.
    pub nodes: Vec<NodeId>,
    /// From the first unserved write to the end of the wait.
    pub window: Window,
}

/// The waits and stalls of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// How many windows were longer than the bound.
    pub windows: u64,
    /// The total length of all windows.
    pub demanded: Micros,
    /// The longest wait in them; `None` if no write was sent.
    pub longest: Option<Micros>,
    /// The groups that were sent a write in these windows.
    pub groups: BTreeSet<GroupId>,
    /// The waits that were longer than the bound.
    pub stalls: Vec<Stall>,
}

/// Returns the intervals of the load in which a connected majority of `nodes` existed.
pub fn demanded(
    nodes: u16,
    load: Window,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Vec<MajorityWindow> {
    windows(load, events, faults, |at| servers(nodes, at, events, faults))
}

/// Returns the intervals of the load in which each group of a sharded store had to accept writes.
pub fn demanded_of_groups(
    history: &History,
    groups: &Groups,
    load: Window,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Vec<MajorityWindow> {
    let spans_groups = history.operations.iter().any(|op| groups.of_operation(op).len() > 1);
    let mut all = Vec::new();
    for cluster in demanded(history.header.nodes, load, events, faults) {
        let members = groups.members(cluster.window.from);
        let serving = members.iter().filter_map(|(group, members)| {
            let connected = members.iter().copied().filter(|node| cluster.nodes.contains(node));
            let nodes: Vec<NodeId> = connected.collect();
            // A client may have to reach the leader itself.
            let is_reachable = nodes.iter().all(|node| cluster.reachable.contains(node));
            (nodes.len() * 2 > members.len() && is_reachable).then(|| MajorityWindow {
                group: *group,
                nodes,
                ..cluster.clone()
            })
        });
        let serving: Vec<MajorityWindow> = serving.collect();
        let needed = if spans_groups { members.len() } else { members.len() / 2 + 1 };
        let is_replica = |node: &NodeId| members.values().any(|members| members.contains(node));
        let mut others = NodeId::first(history.header.nodes).filter(|node| !is_replica(node));
        if serving.len() >= needed && others.all(|node| cluster.nodes.contains(&node)) {
            all.extend(serving);
        }
    }
    all
}

/// Returns the intervals of the load in which a node of a multi-leader store had to accept writes.
pub fn demanded_of_each(
    nodes: u16,
    load: Window,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Vec<MajorityWindow> {
    let of_node = |node: NodeId| {
        let disturbs = |fault: &FaultRecord| {
            let to_clients = [Link::to_node(node), Link::to_clients(node)];
            match fault.links.is_empty() {
                // The victim may be a sidecar or a service, which any node may need.
                true => fault.victims.iter().any(|victim| *victim == node || victim.0 > nodes),
                false => to_clients.iter().any(|link| fault.links.contains(link)),
            }
        };
        windows(load, events, faults, move |at| {
            let is_free =
                running(nodes, at, events).contains(&node) && !active(faults, at).any(disturbs);
            is_free.then(|| (vec![node], vec![node]))
        })
    };
    NodeId::first(nodes).flat_map(of_node).collect()
}

fn active(faults: &[FaultRecord], at: Micros) -> impl Iterator<Item = &FaultRecord> {
    faults.iter().filter(move |fault| {
        fault.requested.is_some_and(|from| from <= at) && fault.ended().is_none_or(|to| at < to)
    })
}

/// Cuts the load into the intervals in which `servers` returns the same nodes and reachable nodes.
fn windows(
    load: Window,
    events: &[EventRecord],
    faults: &[FaultRecord],
    servers: impl Fn(Micros) -> Option<(Vec<NodeId>, Vec<NodeId>)>,
) -> Vec<MajorityWindow> {
    let mut moments = BTreeSet::from([load.from, load.to]);
    moments.extend(events.iter().filter(|record| is_process(record)).map(|record| record.us));
    for fault in faults {
        moments.extend(fault.requested);
        moments.extend(fault.ended());
    }
    let within: Vec<Micros> =
        moments.into_iter().filter(|at| load.from <= *at && *at <= load.to).collect();
    let mut windows: Vec<MajorityWindow> = Vec::new();
    for pair in within.windows(2) {
        let &[from, to] = pair else { continue };
        let Some((nodes, reachable)) = servers(from) else { continue };
        match windows.last_mut() {
            Some(last)
                if last.window.to == from && last.nodes == nodes && last.reachable == reachable =>
            {
                last.window.to = to;
            }
            _ => windows.push(MajorityWindow {
                group: GroupId::DEFAULT,
                nodes,
                reachable,
                window: Window { from, to },
            }),
        }
    }
    windows
}

/// Measures the waits in these windows. A wait longer than `bound` is a stall.
pub fn progress(
    history: &History,
    groups: &Groups,
    demanded: &[MajorityWindow],
    bound: Micros,
) -> Progress {
    let mut progress = Progress::default();
    let mut operations = groups.operations(history);
    operations.insert(GroupId::DEFAULT, history.operations.iter().collect());
    for demand in demanded {
        let Some(operations) = operations.get(&demand.group) else { continue };
        progress.windows += u64::from(demand.window.length() > bound);
        progress.demanded.0 += demand.window.length().0;
        for wait in waits(operations, demand) {
            progress.groups.insert(demand.group);
            progress.longest = progress.longest.max(Some(wait.length()));
            if wait.length() > bound {
                progress.stalls.push(Stall {
                    group: demand.group,
                    nodes: demand.nodes.clone(),
                    window: wait,
                });
            }
        }
    }
    progress
}

fn waits(operations: &[&Operation], demand: &MajorityWindow) -> Vec<Window> {
    let Window { from, to } = demand.window;
    let is_relevant = |write: &&Operation| {
        !write.is_final
            && !write.op.is_read()
            && !write.outcome.is_unmet_condition()
            && write.first_node().is_some_and(|node| demand.reachable.contains(&node))
    };
    let writes: Vec<&Operation> = operations.iter().copied().filter(is_relevant).collect();
    let ended = |write: &Operation| write.completed.map_or(Micros(u64::MAX), |stamp| stamp.at);
    let mut asked: Vec<(Micros, Micros)> =
        writes.iter().map(|write| (write.invoked.at, ended(write))).collect();
    asked.sort_unstable();
    let acknowledged = |write: &&Operation| match write.outcome {
        Outcome::Ok(_) => write.completed.map(|stamp| stamp.at),
        Outcome::Fail(_) | Outcome::Info(_) => None,
    };
    let mut served: Vec<Micros> = writes.iter().filter_map(acknowledged).collect();
    served.retain(|at| from <= *at && *at < to);
    served.sort_unstable();
    served.push(to);

    let mut since = from;
    let mut waits = Vec::new();
    for until in served {
        let (first, last) = (
            asked.partition_point(|(at, _)| *at < since),
            asked.partition_point(|(at, _)| *at < until),
        );
        waits.extend(
            asked.get(first..last).into_iter().flat_map(|asked| without_idle(asked, until)),
        );
        since = until;
    }
    waits
}

/// Returns the waits up to `until`. `asked` holds the start and end of each write, ordered by
/// start.
fn without_idle(asked: &[(Micros, Micros)], until: Micros) -> Vec<Window> {
    let mut stretches: Vec<Window> = Vec::new();
    for (from, to) in asked {
        let to = (*to).min(until);
        match stretches.last_mut() {
            Some(last) if from.0 <= last.to.0.saturating_add(IDLE.0) => last.to = last.to.max(to),
            _ => stretches.push(Window { from: *from, to }),
        }
    }
    if let Some(last) = stretches.last_mut().filter(|last| until.0 - last.to.0 <= IDLE.0) {
        last.to = until;
    }
    stretches
}

fn is_process(record: &EventRecord) -> bool {
    matches!(record.event, Event::Process { .. })
}

/// Returns the connected majority at time `at`, and those of its nodes that clients can reach.
/// Returns `None` if progress is not required.
fn servers(
    nodes: u16,
    at: Micros,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Option<(Vec<NodeId>, Vec<NodeId>)> {
    let up = running(nodes, at, events);
    let mut cut: BTreeSet<Link> = BTreeSet::new();
    for fault in active(faults, at) {
        // Any node may need a service or a sidecar. They are numbered after the nodes.
        if fault.victims.iter().any(|victim| victim.0 > nodes) {
            return None;
        }
        match (fault.links.is_empty(), fault.on_links) {
            (true, _) if fault.victims.iter().any(|node| up.contains(node)) => return None,
            (true, _) => {}
            (false, OnLinks::Cut) => cut.extend(&fault.links),
            (false, _) => return None,
        }
    }
    let is_open = |from: NodeId, to: NodeId| !cut.contains(&Link::peers(from, to));
    // Require symmetric links here, and below that the majority is fully connected.
    for (index, one) in up.iter().enumerate() {
        for other in &up[index + 1..] {
            if is_open(*one, *other) != is_open(*other, *one) {
                return None;
            }
        }
    }
    let group = |of: NodeId| -> Vec<NodeId> {
        up.iter().copied().filter(|node| *node == of || is_open(of, *node)).collect()
    };
    let majority =
        up.iter().map(|node| group(*node)).find(|group| group.len() * 2 > nodes.into())?;
    if majority.iter().any(|node| group(*node) != majority) {
        return None;
    }
    let is_reachable = |node: &NodeId| {
        !cut.contains(&Link::to_node(*node)) && !cut.contains(&Link::to_clients(*node))
    };
    let reachable: Vec<NodeId> = majority.iter().copied().filter(is_reachable).collect();
    (!reachable.is_empty()).then_some((majority, reachable))
}

/// The nodes whose processes run at a moment, in order.
fn running(nodes: u16, at: Micros, events: &[EventRecord]) -> Vec<NodeId> {
    let mut up = BTreeSet::new();
    for record in events.iter().filter(|record| record.us <= at) {
        let Event::Process { node, change, .. } = &record.event else { continue };
        match change {
            ProcessChange::Started | ProcessChange::Continued => up.insert(*node),
            ProcessChange::Exited { .. } | ProcessChange::Stopped => up.remove(node),
        };
    }
    NodeId::first(nodes).filter(|node| up.contains(node)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{Events, HistoryBuilder, fault};

    const SECOND: u64 = 1_000_000;
    const LOAD: Window = Window { from: Micros(0), to: Micros(10 * SECOND) };
    const BOUND: Micros = Micros(2 * SECOND);

    fn progress(history: &History, demanded: &[MajorityWindow], bound: Micros) -> Progress {
        super::progress(history, &Groups::NONE, demanded, bound)
    }

    fn started() -> Events {
        let mut events = Events::default();
        events.started(0, 1).started(0, 2).started(0, 3);
        events
    }

    fn cut(links: &[&str]) -> FaultRecord {
        let mut cut = fault(1, "partition", &[1], 2 * SECOND, 8 * SECOND);
        cut.links = links.iter().map(|link| link.parse().unwrap()).collect();
        cut
    }

    fn isolated() -> FaultRecord {
        cut(&["n1->n2", "n2->n1", "n1->n3", "n3->n1"])
    }

    fn of(events: &Events, faults: &[FaultRecord]) -> Vec<(Vec<u16>, u64, u64)> {
        let demanded = demanded(3, LOAD, &events.records(), faults);
        let row = |demand: &MajorityWindow| {
            let nodes = demand.nodes.iter().map(|node| node.0).collect();
            (nodes, demand.window.from.0 / SECOND, demand.window.to.0 / SECOND)
        };
        demanded.iter().map(row).collect()
    }

    /// A write at every node each 100 ms; those invoked while `stuck` holds end unknown.
    fn writes(stuck: impl Fn(u16, u64) -> bool) -> History {
        let mut builder = HistoryBuilder::new("register", 3);
        for tick in 0..100 {
            for node in 1..=3 {
                let at = tick * 100_000 + u64::from(node);
                let (client, value) = (node.into(), (tick * 10) as i64 + i64::from(node));
                match stuck(node, at) {
                    true => {
                        builder.write_unknown(client, node, "r", value, at, at + 90_000, "timeout")
                    }
                    false => builder.write(client, node, "r", value, at, at + 1_000),
                }
            }
        }
        builder.history()
    }

    #[test]
    fn a_whole_cluster_that_stops_serving_stalls() {
        let demanded = demanded(3, LOAD, &started().records(), &[]);
        let fine = progress(&writes(|_, _| false), &demanded, BOUND);
        assert_eq!((fine.windows, fine.demanded), (1, Micros(10 * SECOND)));
        assert!(fine.stalls.is_empty() && fine.longest < Some(Micros(SECOND)), "{fine:?}");

        let history = writes(|_, at| (3 * SECOND..6 * SECOND).contains(&at));
        let stalled = progress(&history, &demanded, BOUND);
        let [stall] = &stalled.stalls[..] else { panic!("{stalled:?}") };
        assert_eq!(stall.nodes, [NodeId(1), NodeId(2), NodeId(3)]);
        assert!(stall.window.contains(Micros(3 * SECOND + 2)), "{stall:?}");
        assert!(stall.window.length() > Micros(2_900_000), "{stall:?}");
    }

    #[test]
    fn the_majority_side_of_a_cut_must_serve_and_the_minority_need_not() {
        let faults = [isolated()];
        assert_eq!(
            of(&started(), &faults),
            [(vec![1, 2, 3], 0, 2), (vec![2, 3], 2, 8), (vec![1, 2, 3], 8, 10)]
        );
        let demanded = demanded(3, LOAD, &started().records(), &faults);
        let cut = 2 * SECOND..8 * SECOND;
        let minority = writes(|node, at| node == 1 && cut.contains(&at));
        assert!(progress(&minority, &demanded, BOUND).stalls.is_empty());
        let majority = writes(|node, at| node != 1 && cut.contains(&at));
        let stalled = progress(&majority, &demanded, BOUND);
        let [stall] = &stalled.stalls[..] else { panic!("{stalled:?}") };
        assert_eq!(stall.nodes, [NodeId(2), NodeId(3)], "what n1 acknowledges is no service");
    }

    #[test]
    fn a_workload_without_more_writes_does_not_stall() {
        let demanded = demanded(3, LOAD, &started().records(), &[]);
        let mut builder = HistoryBuilder::new("set", 3);
        builder.write(1, 1, "s/1", 1, SECOND, SECOND + 1_000);
        builder.write_unknown(1, 1, "s/2", 2, 2 * SECOND, 3 * SECOND, "timeout");
        let ended = progress(&builder.history(), &demanded, BOUND);
        assert_eq!((ended.longest, &ended.stalls[..]), (Some(Micros(SECOND)), &[][..]));
        // A later write starts a new wait and does not extend the earlier one.
        builder.write(1, 1, "s/3", 3, 9 * SECOND, 9 * SECOND + 1_000);
        let again = progress(&builder.history(), &demanded, BOUND);
        assert_eq!((again.longest, &again.stalls[..]), (Some(Micros(SECOND)), &[][..]));
    }

    #[test]
    fn a_minority_need_not_make_progress() {
        let mut events = started();
        events.exited(2 * SECOND, 1).exited(2 * SECOND, 2);
        events.started(7 * SECOND, 1).started(7 * SECOND, 2);
        let kill = fault(1, "kill", &[1, 2], 2 * SECOND, 8 * SECOND);
        assert_eq!(of(&events, &[kill]), [(vec![1, 2, 3], 0, 2), (vec![1, 2, 3], 8, 10)]);
    }

    #[test]
    fn the_majority_must_make_progress_while_one_node_is_paused() {
        let mut events = started();
        events.paused(2 * SECOND, 3).continued(8 * SECOND, 3);
        let pause = fault(1, "pause", &[3], 2 * SECOND, 8 * SECOND);
        let expected = [(vec![1, 2, 3], 0, 2), (vec![1, 2], 2, 8), (vec![1, 2, 3], 8, 10)];
        assert_eq!(of(&events, &[pause]), expected);
    }

    #[test]
    fn progress_is_not_required_in_doubtful_cases() {
        let around = [(vec![1, 2, 3], 0, 2), (vec![1, 2, 3], 8, 10)];
        let mut slowed = isolated();
        slowed.on_links = OnLinks::Slowed;
        assert_eq!(of(&started(), &[slowed]), around, "slow links");
        assert_eq!(of(&started(), &[cut(&["n1->n2"])]), around, "half a link");
        let bridged = cut(&["n1->n3", "n3->n1"]);
        assert_eq!(of(&started(), &[bridged]), around, "n2 reaches both sides");
        let slow = fault(1, "slow", &[1], 2 * SECOND, 8 * SECOND);
        assert_eq!(of(&started(), &[slow]), around, "a node that runs under a fault");
    }

    #[test]
    fn progress_is_not_required_if_clients_cannot_reach_the_majority() {
        let of_clients = ["client->n1", "client->n2", "client->n3"];
        let around = [(vec![1, 2, 3], 0, 2), (vec![1, 2, 3], 8, 10)];
        assert_eq!(of(&started(), &[cut(&of_clients)]), around);
        let demanded = demanded(3, LOAD, &started().records(), &[]);
        let idle = HistoryBuilder::new("register", 3).history();
        assert_eq!(progress(&idle, &demanded, BOUND).longest, None);
    }
}
