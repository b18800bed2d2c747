//! Progress: whether a connected majority kept accepting writes.
//!
//! We require progress while a majority of nodes are running, all links between them are open, and
//! clients can reach at least one of them. For example, if n1 is cut off from n2 and n3 between 3 s
//! and 8 s, then n2 and n3 must accept writes in that window. Each change to the majority starts a
//! new window.
//!
//! We don't require progress in doubtful cases:
//!
//! - A running node, a service or a sidecar is under a fault.
//! - Links are reset, flapping, cut one way, throttled, or delayed by more than 30 ms.
//! - A node reaches only part of the majority, and so may disrupt every election.
//!
//! In a multi-leader store, each node is its own group. It must accept writes whenever it is
//! running and under no fault, other than faults on its links to other nodes.
//!
//! In a sharded store, a group must accept writes to its keys while most of its nodes are in the
//! connected majority. Groups can depend on each other, and on nodes without data. So we only
//! require progress while those nodes are in the majority too, and most groups have a majority. If
//! any transaction spans several groups, all groups must have a majority.
//!
//! Within a window, a *wait* lasts from the first write after an acknowledgement until the next
//! acknowledgement.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Micros};
use splitbrain_record::{Event, EventRecord, FaultRecord, GroupId, Link, OnLinks, ProcessChange};
use splitbrain_record::{FaultKind, Window};

use super::gaps::{self, Gap};
use super::groups::Groups;
use crate::measure::members::highest_member;
use crate::measure::members::members_at;

/// An interval in which a connected majority must accept writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MajorityWindow {
    /// The group that must accept writes to its keys.
    pub group: GroupId,
    /// The nodes in the majority.
    pub nodes: Vec<NodeId>,
    /// The majority's nodes that clients can reach.
    pub reachable: Vec<NodeId>,
    /// The interval.
    pub window: Window,
}

/// Returns the intervals during the load when `nodes` had a connected majority.
pub fn demanded(
    nodes: u16,
    load: Window,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Vec<MajorityWindow> {
    windows(load, events, faults, |at| servers(nodes, at, events, faults))
}

/// Returns the intervals during the load when each group in a sharded store had to accept writes:
/// the cluster had a connected majority, and it included most of that group's nodes.
///
/// A group may depend on other groups, and on nodes without data. So we require nothing while too
/// few groups can serve, or while a node without data is outside the majority.
pub fn demanded_of_groups(
    history: &History,
    groups: &Groups,
    load: Window,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Vec<MajorityWindow> {
    let spans_groups = history.operations.iter().any(|op| groups.operation_owners(op).len() > 1);
    let nodes = history.header.nodes;

    let mut all = Vec::new();
    for majority in demanded(nodes, load, events, faults) {
        let members = groups.members(majority.window.from);
        let able_to_serve: Vec<MajorityWindow> = members
            .iter()
            .filter_map(|(group, replicas)| majority_of_group(*group, replicas, &majority))
            .collect();
        // An operation that spans groups may need any of them. Otherwise we don't know which groups
        // depend on which, so we require that more than half can serve.
        let groups_needed = if spans_groups { members.len() } else { members.len() / 2 + 1 };

        let is_replica = |node: &NodeId| members.values().any(|replicas| replicas.contains(node));
        let mut without_data = members_at(nodes, events, majority.window.from)
            .into_iter()
            .filter(|node| !is_replica(node));
        if able_to_serve.len() >= groups_needed
            && without_data.all(|node| majority.nodes.contains(&node))
        {
            all.extend(able_to_serve);
        }
    }
    all
}

/// Narrows a cluster-wide window to one group. Returns `None` unless most of its `replicas` are in
/// the cluster's majority, and clients can reach each replica in that majority.
fn majority_of_group(
    group: GroupId,
    replicas: &[NodeId],
    cluster: &MajorityWindow,
) -> Option<MajorityWindow> {
    let nodes: Vec<NodeId> =
        replicas.iter().copied().filter(|node| cluster.nodes.contains(node)).collect();
    let is_majority = nodes.len() * 2 > replicas.len();
    // A client may need to reach the leader directly.
    let is_reachable = nodes.iter().all(|node| cluster.reachable.contains(node));

    (is_majority && is_reachable).then(|| MajorityWindow { group, nodes, ..cluster.clone() })
}

/// Returns the intervals during the load when each node in a multi-leader store had to accept
/// writes.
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

/// Returns whether a fault may keep `node` from serving, in a multi-leader store with `nodes`
/// nodes.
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
    /// The majority's nodes that clients can reach.
    reachable: Vec<NodeId>,
}

/// Returns the faults that were requested by `at` and had not yet ended.
fn active(faults: &[FaultRecord], at: Micros) -> impl Iterator<Item = &FaultRecord> {
    faults.iter().filter(move |fault| {
        fault.requested.is_some_and(|from| from <= at) && fault.ended().is_none_or(|to| at < to)
    })
}

/// Splits the load into maximal intervals in which the same nodes must accept writes. `servers`
/// returns those nodes at a given time, and which of them clients can reach. We skip times for
/// which it returns `None`. Every interval gets the default group; for a sharded store, the caller
/// replaces it.
fn windows(
    load: Window,
    events: &[EventRecord],
    faults: &[FaultRecord],
    servers: impl Fn(Micros) -> Option<Servers>,
) -> Vec<MajorityWindow> {
    // The servers can only change when a process changes state, or when a fault starts or ends.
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

/// Returns the waits for an acknowledgement within the `demanded` windows, each with its window.
pub fn waits<'w>(
    history: &History,
    groups: &Groups,
    demanded: &'w [MajorityWindow],
) -> Vec<(Gap, &'w MajorityWindow)> {
    let mut operations = groups.operations(history);
    operations.insert(GroupId::DEFAULT, history.operations.iter().collect());

    let mut waits = Vec::new();
    for demand in demanded {
        let MajorityWindow { group, reachable, window, .. } = demand;
        let sent = operations.get(group).into_iter().flatten().copied().filter(|operation| {
            window.contains(operation.invoked.at)
                && operation.first_node().is_some_and(|node| reachable.contains(&node))
        });

        for gap in gaps::find(&gaps::writes(sent), window.from) {
            let waited = gap.waited.within(*window);
            if waited.length() > Micros(0) {
                waits.push((Gap { waited, certain: gap.certain.within(*window), ..gap }, demand));
            }
        }
    }
    waits
}

fn is_process(record: &EventRecord) -> bool {
    matches!(record.event, Event::Process { .. })
}

/// Returns the connected majority at time `at`, and which of its nodes clients can reach. Returns
/// `None` if progress is not required.
fn servers(
    nodes: u16,
    at: Micros,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Option<Servers> {
    let up = running(nodes, at, events);
    let cut = cut_links(highest_member(nodes, events), &up, active(faults, at))?;
    let majority = connected_majority(members_at(nodes, events, at).len() as u16, &up, &cut)?;

    let is_reachable = |node: &NodeId| {
        !cut.contains(&Link::to_node(*node)) && !cut.contains(&Link::to_clients(*node))
    };
    let reachable: Vec<NodeId> = majority.iter().copied().filter(is_reachable).collect();
    (!reachable.is_empty()).then_some(Servers { nodes: majority, reachable })
}

/// Returns the links that `faults` cut. Returns `None` if any fault makes it doubtful that the
/// running nodes (`up`) can serve.
fn cut_links<'f>(
    nodes: u16,
    up: &[NodeId],
    faults: impl Iterator<Item = &'f FaultRecord>,
) -> Option<BTreeSet<Link>> {
    let mut cut: BTreeSet<Link> = BTreeSet::new();
    for fault in faults.filter(|fault| fault.on_links != OnLinks::SlightlySlowed) {
        // Any node may depend on a service or a sidecar. Their IDs come after the nodes' IDs.
        let hits_service = fault.victims.iter().any(|victim| victim.0 > nodes);
        let is_doubtful = if fault.links.is_empty() {
            // While the members change, we don't know how many nodes are a majority.
            fault.kind == FaultKind::Membership
                || fault.victims.iter().any(|victim| up.contains(victim))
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

/// Returns the nodes that are running at time `at`, in order.
fn running(nodes: u16, at: Micros, events: &[EventRecord]) -> Vec<NodeId> {
    let mut up = BTreeSet::new();
    for record in events.iter().filter(|record| record.us <= at) {
        let Event::Process { node, change, .. } = &record.event else { continue };
        match change {
            ProcessChange::Started | ProcessChange::Continued => up.insert(*node),
            ProcessChange::Exited { .. } | ProcessChange::Stopped => up.remove(node),
        };
    }
    members_at(nodes, events, at).into_iter().filter(|node| up.contains(node)).collect()
}

#[cfg(test)]
mod tests {
    use splitbrain_record::testing::{Events, HistoryBuilder, fault};

    use super::*;

    const SECOND: u64 = 1_000_000;
    const LOAD: Window = Window { from: Micros(0), to: Micros(10 * SECOND) };
    const BOUND: Micros = Micros(2 * SECOND);

    /// Returns the majorities that definitely kept a write waiting for longer than `BOUND`.
    fn stalled(history: &History, demanded: &[MajorityWindow]) -> Vec<Vec<NodeId>> {
        let mut waits = waits(history, &Groups::NONE, demanded);
        waits.retain(|(gap, _)| gap.certain.length() > BOUND);
        waits.into_iter().map(|(_, demand)| demand.nodes.clone()).collect()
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

    fn stalls(events: &Events, faults: &[FaultRecord]) -> Vec<(Vec<u16>, u64, u64)> {
        let demanded = demanded(3, LOAD, &events.records(), faults);
        let row = |demand: &MajorityWindow| {
            let nodes = demand.nodes.iter().map(|node| node.0).collect();
            (nodes, demand.window.from.0 / SECOND, demand.window.to.0 / SECOND)
        };
        demanded.iter().map(row).collect()
    }

    /// Sends a write to every node every 100 ms. Writes invoked while `stuck` is true get an
    /// unknown outcome.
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
        assert!(stalled(&writes(|_, _| false), &demanded).is_empty());

        let history = writes(|_, at| (3 * SECOND..6 * SECOND).contains(&at));
        assert_eq!(stalled(&history, &demanded), [[NodeId(1), NodeId(2), NodeId(3)]]);
    }

    #[test]
    fn the_majority_side_of_a_cut_must_serve_and_the_minority_need_not() {
        let faults = [isolated()];
        assert_eq!(
            stalls(&started(), &faults),
            [(vec![1, 2, 3], 0, 2), (vec![2, 3], 2, 8), (vec![1, 2, 3], 8, 10)]
        );
        let demanded = demanded(3, LOAD, &started().records(), &faults);
        let cut = 2 * SECOND..8 * SECOND;
        let minority = writes(|node, at| node == 1 && cut.contains(&at));
        assert!(stalled(&minority, &demanded).is_empty());
        let majority = writes(|node, at| node != 1 && cut.contains(&at));
        assert_eq!(stalled(&majority, &demanded), [[NodeId(2), NodeId(3)]]);
    }

    #[test]
    fn a_workload_without_more_writes_does_not_stall() {
        let demanded = demanded(3, LOAD, &started().records(), &[]);
        let mut builder = HistoryBuilder::new("set", 3);
        builder.write(1, 1, "s/1", 1, SECOND, SECOND + 1_000);
        builder.write_unknown(1, 1, "s/2", 2, 2 * SECOND, 3 * SECOND, "timeout");
        assert!(stalled(&builder.history(), &demanded).is_empty());
        // A later write starts a new wait and does not extend the earlier one.
        builder.write(1, 1, "s/3", 3, 9 * SECOND, 9 * SECOND + 1_000);
        assert!(stalled(&builder.history(), &demanded).is_empty());
    }

    #[test]
    fn a_minority_need_not_make_progress() {
        let mut events = started();
        events.exited(2 * SECOND, 1).exited(2 * SECOND, 2);
        events.started(7 * SECOND, 1).started(7 * SECOND, 2);
        let kill = fault(1, "kill", &[1, 2], 2 * SECOND, 8 * SECOND);
        assert_eq!(stalls(&events, &[kill]), [(vec![1, 2, 3], 0, 2), (vec![1, 2, 3], 8, 10)]);
    }

    #[test]
    fn the_majority_must_make_progress_while_one_node_is_paused() {
        let mut events = started();
        events.paused(2 * SECOND, 3).continued(8 * SECOND, 3);
        let pause = fault(1, "pause", &[3], 2 * SECOND, 8 * SECOND);
        let expected = [(vec![1, 2, 3], 0, 2), (vec![1, 2], 2, 8), (vec![1, 2, 3], 8, 10)];
        assert_eq!(stalls(&events, &[pause]), expected);
    }

    #[test]
    fn a_slight_delay_excuses_no_stall() {
        let delayed = FaultRecord { on_links: OnLinks::SlightlySlowed, ..isolated() };
        assert_eq!(stalls(&started(), &[delayed]), [(vec![1, 2, 3], 0, 10)]);
    }

    #[test]
    fn progress_is_not_required_in_doubtful_cases() {
        let around = [(vec![1, 2, 3], 0, 2), (vec![1, 2, 3], 8, 10)];
        let mut slowed = isolated();
        slowed.on_links = OnLinks::Slowed;
        assert_eq!(stalls(&started(), &[slowed]), around, "slow links");
        assert_eq!(stalls(&started(), &[cut(&["n1->n2"])]), around, "half a link");
        let bridged = cut(&["n1->n3", "n3->n1"]);
        assert_eq!(stalls(&started(), &[bridged]), around, "n2 reaches both sides");
        let slow = fault(1, "slow", &[1], 2 * SECOND, 8 * SECOND);
        assert_eq!(stalls(&started(), &[slow]), around, "a node that runs under a fault");
    }

    #[test]
    fn progress_is_not_required_if_clients_cannot_reach_the_majority() {
        let client_links = ["client->n1", "client->n2", "client->n3"];
        let around = [(vec![1, 2, 3], 0, 2), (vec![1, 2, 3], 8, 10)];
        assert_eq!(stalls(&started(), &[cut(&client_links)]), around);
        let demanded = demanded(3, LOAD, &started().records(), &[]);
        let idle = HistoryBuilder::new("register", 3).history();
        assert!(waits(&idle, &Groups::NONE, &demanded).is_empty());
    }
}
