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
use splitbrain_workloads::operation::NodeId;

use super::Window;
use super::groups::Groups;
use super::recovery::{ended_at, succeeded_at};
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
    /// Whether a write that was sent in the wait, but after the bound had passed, did not succeed either.
    pub has_late_failure: bool,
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

/// Returns the intervals of the load in which each group of a sharded store had to accept writes. They are
/// those in which the cluster had a connected majority, with a majority of that group in it.
///
/// A group may depend on other groups, and on nodes without data. So nothing is demanded while too few
/// groups can serve, or while such a node is outside the majority.
pub fn demanded_of_groups(
    history: &History,
    groups: &Groups,
    load: Window,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Vec<MajorityWindow> {
    let spans_groups = history.operations.iter().any(|op| groups.of_operation(op).len() > 1);
    let nodes = history.header.nodes;

    let mut all = Vec::new();
    for majority in demanded(nodes, load, events, faults) {
        let members = groups.members(majority.window.from);
        let able_to_serve: Vec<MajorityWindow> = members
            .iter()
            .filter_map(|(group, replicas)| majority_of_group(*group, replicas, &majority))
            .collect();
        // An operation that spans groups may need any of them. Otherwise it is unknown which groups depend
        // on which, and more than half of them must be able to serve.
        let groups_needed = if spans_groups { members.len() } else { members.len() / 2 + 1 };

        let is_replica = |node: &NodeId| members.values().any(|replicas| replicas.contains(node));
        let mut without_data = NodeId::first(nodes).filter(|node| !is_replica(node));
        if able_to_serve.len() >= groups_needed
            && without_data.all(|node| majority.nodes.contains(&node))
        {
            all.extend(able_to_serve);
        }
    }
    all
}

/// Narrows a window of the whole cluster to one group. Returns `None` unless most of its `replicas` are
/// in the majority of the cluster, and clients can reach all of those.
fn majority_of_group(
    group: GroupId,
    replicas: &[NodeId],
    cluster: &MajorityWindow,
) -> Option<MajorityWindow> {
    let nodes: Vec<NodeId> =
        replicas.iter().copied().filter(|node| cluster.nodes.contains(node)).collect();
    let is_majority = nodes.len() * 2 > replicas.len();
    // A client may have to reach the leader itself.
    let is_reachable = nodes.iter().all(|node| cluster.reachable.contains(node));

    (is_majority && is_reachable).then(|| MajorityWindow { group, nodes, ..cluster.clone() })
}

/// Returns the intervals of the load in which a node of a multi-leader store had to accept writes.
pub fn demanded_of_each_node(
    nodes: u16,
    load: Window,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Vec<MajorityWindow> {
    let mut all = Vec::new();
    for node in NodeId::first(nodes) {
        all.extend(windows(load, events, faults, |at| {
            let must_serve = running(nodes, at, events).contains(&node)
                && !active(faults, at).any(|fault| disturbs(fault, node, nodes));
            must_serve.then(|| Servers { nodes: vec![node], reachable: vec![node] })
        }));
    }
    all
}

/// Returns whether a fault may keep a node of a multi-leader store with `nodes` nodes from serving.
fn disturbs(fault: &FaultRecord, node: NodeId, nodes: u16) -> bool {
    if fault.links.is_empty() {
        // The victim may be a sidecar or a service, which any node may need.
        return fault.victims.iter().any(|victim| *victim == node || victim.0 > nodes);
    }
    fault.links.contains(&Link::to_node(node)) || fault.links.contains(&Link::to_clients(node))
}

/// The nodes that must accept writes at one moment.
struct Servers {
    /// The connected majority.
    nodes: Vec<NodeId>,
    /// The nodes of the majority that clients can reach.
    reachable: Vec<NodeId>,
}

/// Returns the faults that were requested by `at` and had not yet ended.
fn active(faults: &[FaultRecord], at: Micros) -> impl Iterator<Item = &FaultRecord> {
    faults.iter().filter(move |fault| {
        fault.requested.is_some_and(|from| from <= at) && fault.ended().is_none_or(|to| at < to)
    })
}

/// Cuts the load into the longest intervals in which the same nodes must accept writes. `servers` returns
/// those nodes at a moment, and which of them clients can reach. Times for which it returns `None` are left
/// out. Every interval gets the default group, which a caller replaces for a sharded store.
fn windows(
    load: Window,
    events: &[EventRecord],
    faults: &[FaultRecord],
    servers: impl Fn(Micros) -> Option<Servers>,
) -> Vec<MajorityWindow> {
    // The servers can change only when a process does, or when a fault begins or ends.
    let mut moments = BTreeSet::from([load.from, load.to]);
    moments.extend(events.iter().filter(|record| is_process(record)).map(|record| record.us));
    for fault in faults {
        moments.extend(fault.requested);
        moments.extend(fault.ended());
    }
    let within: Vec<Micros> =
        moments.into_iter().filter(|at| load.from <= *at && *at <= load.to).collect();

    let mut windows: Vec<MajorityWindow> = Vec::new();
    // Adjacent intervals with the same servers are merged.
    for pair in within.windows(2) {
        let &[from, to] = pair else { continue };
        let Some(Servers { nodes, reachable }) = servers(from) else { continue };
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

/// Measures how long clients waited for any write to be acknowledged, within the `demanded` windows, in
/// which the store had to accept writes. A wait longer than `bound` is a stall.
pub fn progress(
    history: &History,
    groups: &Groups,
    demanded: &[MajorityWindow],
    bound: Micros,
) -> Progress {
    let mut operations = groups.operations(history);
    // The windows of a store without shards are those of the default group, which gets all operations.
    operations.insert(GroupId::DEFAULT, history.operations.iter().collect());

    let mut progress = Progress::default();
    for demand in demanded {
        let Some(operations) = operations.get(&demand.group) else { continue };
        let is_long_enough_for_stall = demand.window.length() > bound;
        progress.windows += u64::from(is_long_enough_for_stall);
        progress.demanded.0 += demand.window.length().0;

        for wait in waits(operations, demand) {
            progress.groups.insert(demand.group);
            progress.longest = progress.longest.max(Some(wait.length()));
            if wait.length() > bound {
                // A write that was sent after the bound and did not succeed proves that the store was still
                // down. Without one, the clients may only have been waiting for earlier requests.
                let overdue = Window { from: wait.from + bound, to: wait.to };
                progress.stalls.push(Stall {
                    group: demand.group,
                    nodes: demand.nodes.clone(),
                    window: wait,
                    has_late_failure: has_failed_write(operations, demand, overdue),
                });
            }
        }
    }
    progress
}

/// Returns whether the majority was sent a write within `sent` that it never acknowledged.
fn has_failed_write(operations: &[&Operation], demand: &MajorityWindow, sent: Window) -> bool {
    let mut writes = operations.iter().filter(|op| is_relevant_write(op, demand));
    writes.any(|write| sent.contains(write.invoked.at) && succeeded_at(write).is_none())
}

/// Returns the waits in one window. A wait lasts from the first write that is invoked after an
/// acknowledgement until the next acknowledgement, without the times in which the clients were idle.
fn waits(operations: &[&Operation], demand: &MajorityWindow) -> Vec<Window> {
    let writes: Vec<&Operation> =
        operations.iter().copied().filter(|op| is_relevant_write(op, demand)).collect();

    let mut pending: Vec<Window> =
        writes.iter().map(|write| Window { from: write.invoked.at, to: ended_at(write) }).collect();
    pending.sort_unstable_by_key(|write| (write.from, write.to));

    // Each acknowledgement ends a wait, and so does the end of the window.
    let mut ends: Vec<Micros> = writes.iter().copied().filter_map(succeeded_at).collect();
    ends.retain(|at| demand.window.contains(*at));
    ends.sort_unstable();
    ends.push(demand.window.to);

    let mut waits = Vec::new();
    let mut since = demand.window.from;
    for until in ends {
        // `first..end` are the writes that were invoked in `since..until`.
        let first = pending.partition_point(|write| write.from < since);
        let end = pending.partition_point(|write| write.from < until);
        if let Some(sent) = pending.get(first..end) {
            waits.extend(without_idle(sent, until));
        }
        since = until;
    }
    waits
}

/// Returns whether an operation is a write of the load that shows whether the majority makes progress.
fn is_relevant_write(operation: &Operation, demand: &MajorityWindow) -> bool {
    !operation.is_final
        && !operation.outcome.is_not_offered()
        && !operation.op.is_read()
        && !operation.outcome.is_unmet_condition()
        && operation.first_node().is_some_and(|node| demand.reachable.contains(&node))
}

/// Returns the waits up to `until`. `pending` holds the start and end of each write, ordered by
/// start.
fn without_idle(pending: &[Window], until: Micros) -> Vec<Window> {
    let mut waits: Vec<Window> = Vec::new();
    for write in pending {
        let to = write.to.min(until);
        match waits.last_mut() {
            Some(last) if write.from.0 <= last.to.0.saturating_add(IDLE.0) => {
                last.to = last.to.max(to)
            }
            _ => waits.push(Window { from: write.from, to }),
        }
    }

    // The last wait lasts to the end, unless the clients were idle before that.
    if let Some(last) = waits.last_mut()
        && until - last.to <= IDLE
    {
        last.to = until;
    }
    waits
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
) -> Option<Servers> {
    let up = running(nodes, at, events);
    let cut = cut_links(nodes, &up, active(faults, at))?;
    let majority = connected_majority(nodes, &up, &cut)?;

    let is_reachable = |node: &NodeId| {
        !cut.contains(&Link::to_node(*node)) && !cut.contains(&Link::to_clients(*node))
    };
    let reachable: Vec<NodeId> = majority.iter().copied().filter(is_reachable).collect();
    (!reachable.is_empty()).then_some(Servers { nodes: majority, reachable })
}

/// Returns the links that `faults` cut. Returns `None` if one of them makes it doubtful whether the
/// nodes that are `up` can serve.
fn cut_links<'f>(
    nodes: u16,
    up: &[NodeId],
    faults: impl Iterator<Item = &'f FaultRecord>,
) -> Option<BTreeSet<Link>> {
    let mut cut: BTreeSet<Link> = BTreeSet::new();
    for fault in faults {
        // Any node may need a service or a sidecar. They are numbered after the nodes.
        let hits_service = fault.victims.iter().any(|victim| victim.0 > nodes);
        let is_doubtful = if fault.links.is_empty() {
            fault.victims.iter().any(|victim| up.contains(victim))
        } else {
            fault.on_links != OnLinks::Cut
        };
        if hits_service || is_doubtful {
            return None;
        }
        cut.extend(&fault.links);
    }
    Some(cut)
}

/// Returns a majority of `nodes` whose members all reach each other and no other running node. Returns
/// `None` if there is none, or if a link between running nodes is cut in only one direction.
fn connected_majority(nodes: u16, up: &[NodeId], cut: &BTreeSet<Link>) -> Option<Vec<NodeId>> {
    let is_open = |from: NodeId, to: NodeId| !cut.contains(&Link::peers(from, to));
    for (index, node) in up.iter().enumerate() {
        for peer in &up[index + 1..] {
            if is_open(*node, *peer) != is_open(*peer, *node) {
                return None;
            }
        }
    }

    let reached_from = |from: NodeId| -> Vec<NodeId> {
        up.iter().copied().filter(|to| *to == from || is_open(from, *to)).collect()
    };
    let majority = up
        .iter()
        .map(|node| reached_from(*node))
        .find(|reached| reached.len() * 2 > usize::from(nodes))?;
    let is_fully_connected = majority.iter().all(|node| reached_from(*node) == majority);
    is_fully_connected.then_some(majority)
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
                if stuck(node, at) {
                    builder.write_unknown(client, node, "r", value, at, at + 90_000, "timeout")
                } else {
                    builder.write(client, node, "r", value, at, at + 1_000)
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
