//! Tests for validation, and for the victims and links that faults resolve to.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;
use serde_json::{Value, json};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_record::Link;
use splitbrain_targets::ProcessRole;

use super::process::kill::Kill;
use super::process::pause::Pause;
use super::*;

fn view(nodes: u16, leader: Option<u16>) -> ClusterView {
    let leader = leader.map(NodeId);
    ClusterView {
        neighbors: Vec::new(),
        names: Default::default(),
        nodes: NodeId::first(nodes).collect(),
        leaders: splitbrain_record::Leaders::One,
        groups: BTreeMap::new(),
        group: None,
        leader,
        followers: NodeId::first(nodes).filter(|node| Some(*node) != leader).collect(),
        source: None,
        spares: Vec::new(),
        services: Vec::new(),
        role: ProcessRole::Node,
        faulted: BTreeSet::new(),
        regions: BTreeMap::new(),
    }
}

fn partition(parameters: Value) -> AnyFault {
    fault_of("partition", parameters)
}

fn fault_of(kind: &str, parameters: Value) -> AnyFault {
    AnyFault::read(kind, parameters).unwrap().unwrap()
}

/// Resolves a partition in a cluster that `n1` leads. Returns its links and its victims.
fn cut(nodes: u16, parameters: Value) -> (String, String) {
    let mut rng = Seed(1).stream("test");
    let action = partition(parameters).resolve(&view(nodes, Some(1)), &mut rng).unwrap();
    let links: Vec<String> = action.links.iter().map(ToString::to_string).collect();
    let victims: Vec<String> = action.victims.iter().map(ToString::to_string).collect();
    (links.join(" "), victims.join(" "))
}

#[test]
fn isolating_a_node_cuts_both_ways_to_every_peer() {
    let isolate = json!({ "isolate": "leader" });
    assert_eq!(cut(3, isolate.clone()), ("n1->n2 n1->n3 n2->n1 n3->n1".into(), "n1".into()));
    assert_eq!(cut(4, isolate.clone()).0, "n1->n2 n1->n3 n1->n4 n2->n1 n3->n1 n4->n1");
    assert_eq!(cut(5, isolate).0, "n1->n2 n1->n3 n1->n4 n1->n5 n2->n1 n3->n1 n4->n1 n5->n1");
    let with_clients = json!({ "isolate": "n2", "scope": "peers+clients" });
    assert_eq!(cut(3, with_clients).0, "n1->n2 n2->n1 n2->n3 n2->client n3->n2 client->n2");
    let shared_by_three = json!({ "isolate": "n4" });
    assert_eq!(cut(3, shared_by_three).0, "n1->n4 n2->n4 n3->n4 n4->n1 n4->n2 n4->n3");
}

#[test]
fn isolating_all_nodes_cuts_every_link_between_them() {
    let (links, victims) = cut(3, json!({ "isolate": "all" }));
    assert_eq!(links, "n1->n2 n1->n3 n2->n1 n2->n3 n3->n1 n3->n2");
    assert_eq!(victims, "n1 n2 n3");
}

#[test]
fn a_one_way_cut_holds_one_direction_only() {
    let one_way = |direction: &str, scope: &str| {
        let one_way = json!({ "node": "leader", "direction": direction });
        json!({ "one-way": one_way, "scope": scope })
    };
    assert_eq!(cut(3, one_way("outbound", "peers")).0, "n1->n2 n1->n3");
    assert_eq!(cut(3, one_way("inbound", "peers")).0, "n2->n1 n3->n1");
    assert_eq!(cut(4, one_way("outbound", "peers")).0, "n1->n2 n1->n3 n1->n4");
    assert_eq!(cut(4, one_way("inbound", "peers")).0, "n2->n1 n3->n1 n4->n1");
    assert_eq!(cut(5, one_way("outbound", "peers")).0, "n1->n2 n1->n3 n1->n4 n1->n5");
    assert_eq!(cut(5, one_way("inbound", "peers")).0, "n2->n1 n3->n1 n4->n1 n5->n1");
    assert_eq!(cut(3, one_way("outbound", "peers+clients")).0, "n1->n2 n1->n3 n1->client");
    assert_eq!(cut(3, one_way("inbound", "peers+clients")).0, "n2->n1 n3->n1 client->n1");
}

#[test]
fn halves_are_cut_from_each_other_and_stay_connected() {
    assert_eq!(
        cut(3, json!({ "halves": ["n2"] })),
        ("n1->n2 n2->n1 n2->n3 n3->n2".into(), "n2".into())
    );
    assert_eq!(
        cut(4, json!({ "halves": ["n3", "n1"] })),
        ("n1->n2 n1->n4 n2->n1 n2->n3 n3->n2 n3->n4 n4->n1 n4->n3".into(), "n1 n3".into())
    );
    assert_eq!(
        cut(5, json!({ "halves": ["n4", "n5"], "scope": "peers+clients" })).0,
        "n1->n4 n1->n5 n2->n4 n2->n5 n3->n4 n3->n5 n4->n1 n4->n2 n4->n3 n4->client \
         n5->n1 n5->n2 n5->n3 n5->client client->n4 client->n5"
    );
}

#[test]
fn in_a_majorities_ring_every_node_hears_a_majority_and_no_two_the_same() {
    let ring = |nodes: &[&str]| json!({ "majorities-ring": nodes });
    let links = |nodes: u16, order: &[&str]| cut(nodes, ring(order)).0;
    assert_eq!(links(3, &["n1", "n2", "n3"]), "n1->n3 n2->n1 n3->n2");
    assert_eq!(links(3, &["n1", "n3", "n2"]), "n1->n2 n2->n3 n3->n1");
    assert_eq!(links(4, &["n1", "n2", "n3", "n4"]), "n1->n3 n2->n4 n3->n1 n4->n2");
    assert_eq!(
        links(5, &["n1", "n2", "n3", "n4", "n5"]),
        "n1->n3 n1->n4 n2->n4 n2->n5 n3->n1 n3->n5 n4->n1 n4->n2 n5->n2 n5->n3"
    );
    for nodes in 3..=9_u16 {
        let mut rng = Seed(u64::from(nodes)).stream("test");
        let random = partition(json!({ "majorities-ring": "random" }));
        let action =
            random.randomized(nodes, &mut rng).resolve(&view(nodes, None), &mut rng).unwrap();
        let mut heard = BTreeSet::new();
        for to in NodeId::first(nodes) {
            let hears = |from: &NodeId| !action.links.contains(&Link::peers(*from, to));
            let set: Vec<NodeId> = NodeId::first(nodes).filter(hears).collect();
            assert_eq!(set.len(), usize::from(nodes) / 2 + 1, "{to} of {nodes} hears {set:?}");
            assert!(set.contains(&to) && heard.insert(set), "two nodes have the same majority");
        }
    }
}

#[test]
fn a_bridge_reaches_both_sides_which_do_not_reach_each_other() {
    for nodes in 3..=5_u16 {
        let (links, victims) = cut(nodes, json!({ "bridge": "leader" }));
        let near: Vec<&str> = victims.split(' ').collect();
        assert_eq!(near.len(), usize::from(nodes - 1) / 2);
        let names: Vec<String> = (2..=nodes).map(|node| format!("n{node}")).collect();
        let mut expected = BTreeSet::new();
        for far in names.iter().filter(|name| !near.contains(&name.as_str())) {
            for near in &near {
                expected.insert(format!("{near}->{far}"));
                expected.insert(format!("{far}->{near}"));
            }
        }
        assert_eq!(links.split(' ').map(str::to_string).collect::<BTreeSet<_>>(), expected);
        assert!(!victims.contains("n1"));
    }
    assert!(["n2->n3 n3->n2"].contains(&cut(3, json!({ "bridge": "n1" })).0.as_str()));
}

#[test]
fn groups_are_cut_from_each_other_and_the_largest_one_has_no_victim() {
    let groups = |groups: Value| json!({ "groups": groups });
    let three = groups(json!([["n1"], ["n2"], ["n3"]]));
    assert_eq!(cut(3, three).0, "n1->n2 n1->n3 n2->n1 n2->n3 n3->n1 n3->n2");
    let pairs = groups(json!([["n4", "n1"], ["n2", "n3"], ["n5"]]));
    let (links, victims) = cut(5, pairs);
    assert!(!links.contains("n1->n4") && !links.contains("n2->n3"), "{links}");
    assert_eq!(links.split(' ').count(), 20 - 4);
    assert_eq!(victims, "n2 n3 n5");
    for nodes in 2..=9_u16 {
        for seed in 0..50 {
            let mut rng = Seed(seed).stream("test");
            let random = partition(json!({ "groups": "random" }));
            let random_fault = random.randomized(nodes, &mut rng);
            assert_eq!(random_fault.problems(nodes), []);
            let action = random_fault.resolve(&view(nodes, None), &mut rng).unwrap();
            assert!(!action.links.is_empty() && !action.victims.is_empty());
            assert_eq!(
                random_fault.randomized(nodes, &mut rng),
                random_fault,
                "randomizing is idempotent"
            );
        }
    }
}

#[test]
fn listed_links_are_cut_and_no_others() {
    let links = json!({ "links": ["n3->n1", "client->n2"] });
    assert_eq!(cut(3, links), ("n3->n1 client->n2".into(), "n1 n2 n3".into()));
    let clients_alone = json!({ "links": ["n1->client"] });
    assert_eq!(cut(1, clients_alone), ("n1->client".into(), "n1".into()));
    let mut sizes = BTreeSet::new();
    for seed in 0..200 {
        let mut rng = Seed(seed).stream("test");
        let random = partition(json!({ "links": "random" }));
        let random_fault = random.randomized(3, &mut rng);
        assert_eq!(random_fault.problems(3), []);
        let action = random_fault.resolve(&view(3, None), &mut rng).unwrap();
        assert!(action.links.iter().all(|link| !link.to_string().contains("client")));
        sizes.insert(action.links.len());
    }
    assert_eq!(sizes, (1..=6).collect());
    for invalid in ["n1-n2", "n1->", "client->client", "n1->n1", "n0->n1"] {
        let read = AnyFault::read("partition", json!({ "links": [invalid] }));
        let error = read.unwrap().unwrap_err().to_string();
        assert!(error.contains("expected a link such as `n1->n2`"), "{error}");
    }
}

#[test]
fn direction_restricts_a_partition_of_any_form() {
    let one_way = |form: &str, value: Value, direction: &str| {
        let mut keys = json!({ "direction": direction });
        keys[form] = value;
        keys
    };
    let halves = json!(["n1", "n2"]);
    let out = one_way("halves", halves.clone(), "outbound");
    assert_eq!(cut(3, out.clone()).0, "n1->n3 n2->n3");
    assert_eq!(cut(4, out.clone()).0, "n1->n3 n1->n4 n2->n3 n2->n4");
    assert_eq!(cut(5, out).0, "n1->n3 n1->n4 n1->n5 n2->n3 n2->n4 n2->n5");
    let inbound = one_way("halves", halves, "inbound");
    assert_eq!(cut(4, inbound).0, "n3->n1 n3->n2 n4->n1 n4->n2");
    let isolate = one_way("isolate", json!("leader"), "inbound");
    assert_eq!(cut(3, isolate).0, "n2->n1 n3->n1");
    let minority = one_way("leader-side", json!("minority"), "outbound");
    assert_eq!(cut(3, minority).0, "n1->n2 n1->n3");
    let (bridge, victim) = cut(3, one_way("bridge", json!("n1"), "outbound"));
    let other = if victim == "n2" { "n3" } else { "n2" };
    assert_eq!(bridge, format!("{victim}->{other}"));
}

#[test]
fn the_scope_clients_cuts_links_of_clients_alone() {
    let isolate = json!({ "isolate": "n2", "scope": "clients" });
    for nodes in 3..=5 {
        assert_eq!(cut(nodes, isolate.clone()).0, "n2->client client->n2");
    }
    let inbound = json!({ "isolate": "n2", "scope": "clients", "direction": "inbound" });
    assert_eq!(cut(3, inbound).0, "client->n2");
}

#[test]
fn a_delay_a_bandwidth_and_a_reset_reach_the_links_of_their_nodes() {
    let links = |nodes: u16, kind: &str, keys: Value| {
        let mut rng = Seed(1).stream("test");
        let action = fault_of(kind, keys).resolve(&view(nodes, Some(1)), &mut rng).unwrap();
        action.links.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    };
    let delay = json!({ "node": "leader", "by": "5ms" });
    assert_eq!(links(3, "delay", delay.clone()), "n1->n2 n1->n3 n2->n1 n3->n1");
    assert_eq!(links(4, "delay", delay.clone()), "n1->n2 n1->n3 n1->n4 n2->n1 n3->n1 n4->n1");
    assert_eq!(links(5, "delay", delay), "n1->n2 n1->n3 n1->n4 n1->n5 n2->n1 n3->n1 n4->n1 n5->n1");
    let outbound = json!({ "node": "n2", "limit": "8kB", "direction": "outbound" });
    assert_eq!(links(3, "bandwidth", outbound), "n2->n1 n2->n3");
    let clients = json!({ "node": "n3", "scope": "clients" });
    assert_eq!(links(3, "reset", clients), "n3->client client->n3");
    let listed = json!({ "links": ["n3->n1", "n1->n2"], "by": "5ms" });
    assert_eq!(links(3, "delay", listed), "n1->n2 n3->n1");
    let all = json!({ "node": "all" });
    assert_eq!(links(3, "reset", all), "n1->n2 n1->n3 n2->n1 n2->n3 n3->n1 n3->n2");
}

#[test]
fn the_parameters_have_everything_but_the_selector() {
    let delay = json!({ "node": "leader", "by": "200ms", "direction": "outbound" });
    assert_eq!(fault_of("delay", delay).describe_parameters(), ["outbound", "200ms"]);

    let slow =
        json!({ "node": "leader", "processes": "20%", "stopped": "40ms", "running": "20ms" });
    assert_eq!(fault_of("slow", slow).describe_parameters()[0], "20% of the processes");

    let stall =
        fault_of("stall", json!({ "node": "leader", "function": "raft.commit", "late": "10ms" }));
    assert_eq!(stall.describe_parameters()[0], "at raft.commit");
    assert!(stall.describe().starts_with("leader, at raft.commit, "), "{}", stall.describe());
}

#[test]
fn a_minority_leaves_a_majority_and_a_majority_leaves_none() {
    for nodes in 3..=9_u16 {
        for seed in 0..20 {
            let mut rng = Seed(seed).stream("test");
            let mut hit = |selector: &str| {
                let kill = fault_of("kill", json!({ "node": selector }));
                kill.resolve(&view(nodes, Some(1)), &mut rng).unwrap().victims.len()
            };
            let all = usize::from(nodes);
            let (minority, majority) = (hit("minority"), hit("majority"));
            assert!(all - minority > all / 2 && all - minority - 1 <= all / 2);
            assert!(majority > all / 2 && majority - 1 <= all / 2);
        }
    }
}

#[test]
fn a_wipe_waits_for_all_other_faults_and_reserves_all_nodes() {
    let mut rng = Seed(1).stream("test");
    let wipe = fault_of("wipe", json!({ "node": "n2" }));
    let action = wipe.resolve(&view(3, Some(1)), &mut rng).unwrap();
    assert_eq!(action.victims, [NodeId(2)]);
    assert_eq!(action.reserves, [NodeId(1), NodeId(2), NodeId(3)]);
    let mut faulted = view(3, Some(1));
    faulted.faulted.insert(NodeId(3));
    let skip = wipe.resolve(&faulted, &mut rng).unwrap_err();
    assert_eq!(
        skip,
        Skip::wait("a fault is active on n3, so losing another disk could cost the majority")
    );
    for (nodes, selector) in [(2, "n1"), (3, "all"), (3, "majority"), (5, "minority")] {
        let wipe = fault_of("wipe", json!({ "node": selector }));
        assert!(!wipe.problems(nodes).is_empty(), "{selector} of {nodes}");
    }
}

#[test]
fn invalid_parameters_are_reported_at_their_key() {
    let cases = [
        ("partition", json!({ "halves": "redrawn" }), "halves"),
        ("partition", json!({ "majorities-ring": ["n1", "n2"] }), "majorities-ring"),
        ("partition", json!({ "bridge": "all" }), "bridge"),
        ("partition", json!({ "majorities-ring": "random", "direction": "inbound" }), "direction"),
        ("partition", json!({ "majorities-ring": "random", "scope": "clients" }), "scope"),
        ("partition", json!({ "isolate": "n1", "flap": { "cut": "1ms", "healed": "1s" } }), "flap"),
        ("partition", json!({ "groups": [["n1", "n2", "n3"]] }), "groups"),
        ("partition", json!({ "groups": [["n1", "n2"], []] }), "groups"),
        ("partition", json!({ "groups": [["n1"], ["n2"]] }), "groups"),
        ("partition", json!({ "groups": [["n1"], ["n2", "n1", "n3"]] }), "groups"),
        ("partition", json!({ "groups": "redrawn" }), "groups"),
        ("partition", json!({ "links": [] }), "links"),
        ("partition", json!({ "links": ["n1->n2", "n1->n2"] }), "links"),
        ("partition", json!({ "links": ["n1->n4"] }), "links"),
        ("partition", json!({ "links": "random", "scope": "clients" }), "scope"),
        ("partition", json!({ "links": "random", "direction": "inbound" }), "direction"),
        ("half-open", json!({ "node": "n4" }), "node"),
        ("restore", json!({ "node": "all" }), "node"),
        ("slow", json!({ "node": "n1", "stopped": "1ms", "running": "1s" }), "stopped"),
        ("delay", json!({ "node": "n1", "by": "0ms" }), "by"),
        ("delay", json!({ "node": "n1", "by": "5ms", "spread": "6ms" }), "spread"),
        ("delay", json!({ "node": "n4", "by": "5ms" }), "node"),
        ("reset", json!({ "node": "n1", "again": "1ms" }), "again"),
        ("reset", json!({ "node": "n1", "links": ["n1->n2"] }), "links"),
        ("delay", json!({ "links": ["n1->n4"], "by": "5ms" }), "links"),
        ("delay", json!({ "links": ["n1->n2"], "by": "5ms", "direction": "inbound" }), "direction"),
        ("half-open", json!({ "links": ["client->n1"] }), "links"),
        ("kill", json!({ "node": "all", "order": ["n1", "n1"] }), "order"),
        ("kill", json!({ "node": "all", "order": ["majority"] }), "order"),
        ("kill", json!({ "node": "n1", "order": ["n1"] }), "order"),
        ("kill", json!({ "node": "all", "apart": "1s" }), "apart"),
        ("restart", json!({ "node": "all", "down": "1s", "order": ["n4"] }), "order"),
    ];
    for (kind, keys, key) in cases {
        let problems = fault_of(kind, keys.clone()).problems(3);
        assert_eq!(problems.len(), 1, "{kind} {keys}: {problems:?}");
        assert_eq!(
            problems[0].path[0],
            splitbrain_config::Step::Key(key.to_string()),
            "{kind} {keys}"
        );
    }
    let limit = AnyFault::read("bandwidth", json!({ "node": "n1", "limit": "3" }));
    assert!(limit.unwrap().unwrap_err().to_string().contains("`1kB` to `1000MB`"));
}

#[test]
fn random_halves_have_the_right_size() {
    for nodes in [2, 3, 4, 5, 9] {
        for seed in 0..50 {
            let mut rng = Seed(seed).stream("test");
            let fault = partition(json!({ "halves": "random" }));
            for fault in [fault.randomized(nodes, &mut rng), fault] {
                assert_eq!(fault.problems(nodes), []);
                let action = fault.resolve(&view(nodes, None), &mut rng).unwrap();
                let half = usize::from(nodes) / 2;
                assert_eq!(action.victims.len(), half);
                assert_eq!(action.links.len(), 2 * half * (usize::from(nodes) - half));
            }
        }
    }
}

#[test]
fn the_leader_is_on_the_side_that_was_chosen() {
    for nodes in 3..=9_u16 {
        for seed in 0..50 {
            let minority = usize::from(nodes - 1) / 2;
            for side in ["minority", "majority"] {
                let mut rng = Seed(seed).stream("test");
                let fault = partition(json!({ "leader-side": side }));
                let action = fault.resolve(&view(nodes, Some(2)), &mut rng).unwrap();
                assert_eq!(action.victims.len(), minority, "{nodes} nodes, {side}");
                assert_eq!(action.victims.contains(&NodeId(2)), side == "minority");
                let links = 2 * minority * (usize::from(nodes) - minority);
                assert_eq!(action.links.len(), links);
            }
        }
    }
    let minority = json!({ "leader-side": "minority" });
    assert_eq!(cut(3, minority.clone()), ("n1->n2 n1->n3 n2->n1 n3->n1".into(), "n1".into()));
    assert_eq!(cut(4, minority).1, "n1");
}

#[test]
fn a_minority_of_two_holds_the_leader_and_one_follower() {
    let (links, victims) = cut(5, json!({ "leader-side": "minority" }));
    let other: u16 = victims.strip_prefix("n1 n").unwrap().parse().unwrap();
    let rest: Vec<u16> = (2..=5).filter(|node| *node != other).collect();
    let mut expected = BTreeSet::new();
    for far in rest {
        for near in [1, other] {
            expected.insert(format!("n{near}->n{far}"));
            expected.insert(format!("n{far}->n{near}"));
        }
    }
    assert_eq!(links.split(' ').map(str::to_string).collect::<BTreeSet<_>>(), expected);
}

#[test]
fn a_fault_on_the_leader_waits_while_there_is_none() {
    let mut rng = Seed(1).stream("test");
    let leaderless = view(3, None);
    for fault in [
        AnyFault::Kill(Kill::new(Selector::Leader)),
        AnyFault::Pause(Pause { node: Selector::Leader }),
        partition(json!({ "isolate": "leader" })),
        partition(json!({ "leader-side": "majority" })),
        partition(json!({ "bridge": "leader" })),
        fault_of("stop", json!({ "node": "leader" })),
        fault_of("delay", json!({ "node": "leader", "by": "5ms" })),
    ] {
        assert_eq!(
            fault.resolve(&leaderless, &mut rng).unwrap_err(),
            Skip::wait("there is no leader")
        );
    }
}

#[test]
fn a_fault_on_a_faulted_node_waits_for_its_heal() {
    let mut rng = Seed(1).stream("test");
    let mut view = view(3, Some(2));
    view.faulted.insert(NodeId(2));
    for node in [Selector::Leader, Selector::All, Selector::Node(NodeId(2))] {
        let skip = Kill::new(node).resolve(&view, &mut rng).unwrap_err();
        assert_eq!(skip, Skip::wait("another fault is active on n2"));
    }
}

#[test]
fn the_fallback_node_takes_a_role_that_is_vacant_or_reserved() {
    let mut rng = Seed(1).stream("test");
    let mut hit = |view: ClusterView, node| {
        Kill::new(node).resolve(&view, &mut rng).map(|action| action.victims)
    };
    let n2 = NodeId(2);
    assert_eq!(hit(view(3, None).with_fallback(n2), Selector::Leader).unwrap(), [n2]);
    let mut faulted = view(3, Some(1));
    faulted.faulted.insert(NodeId(1));
    assert_eq!(hit(faulted.clone().with_fallback(n2), Selector::Leader).unwrap(), [n2]);
    faulted.faulted.insert(n2);
    let skip = hit(faulted.with_fallback(n2), Selector::Leader).unwrap_err();
    assert_eq!(skip, Skip::wait("another fault is active on n2"));
    assert_eq!(hit(view(3, Some(1)).with_fallback(n2), Selector::Leader).unwrap(), [NodeId(1)]);
}

#[test]
fn no_fault_ever_hits_a_faulted_node() {
    let mut rng = Seed(3).stream("test");
    let selectors = ["leader", "follower", "random", "minority", "majority", "all", "n1", "n3"];
    let mut resolved = 0;
    for _ in 0..5000 {
        let nodes = rng.random_range(1..=9);
        let leader = rng.random_range(0..=nodes);
        let mut view = view(nodes, (leader > 0).then_some(leader));
        view.faulted = NodeId::first(nodes).filter(|_| rng.random_bool(0.3)).collect();
        let selector = selectors[rng.random_range(0..selectors.len())];
        let fault = match rng.random_range(0..18) {
            0 => AnyFault::Kill(Kill::new(selector.parse().unwrap())),
            1 => AnyFault::Pause(Pause { node: selector.parse().unwrap() }),
            2 => partition(json!({ "isolate": selector })),
            3 => partition(json!({ "halves": "random" })),
            4 => partition(json!({ "leader-side": "minority" })),
            5 => partition(json!({ "majorities-ring": "random" })),
            6 => partition(json!({ "bridge": "leader" })),
            7 => fault_of("restart", json!({ "node": "all", "down": "1s" })),
            8 => fault_of("reset", json!({ "node": selector })),
            9 => fault_of("delay", json!({ "node": selector, "by": "5ms" })),
            10 => fault_of("wipe", json!({ "node": selector })),
            11 => fault_of("promote", json!({ "node": selector })),
            12 => fault_of("half-open", json!({ "node": selector })),
            13 => fault_of("delay", json!({ "node": selector, "by": "5ms" })),
            14 => fault_of("restart", json!({ "node": selector })),
            15 => partition(json!({ "groups": "random" })),
            16 => partition(json!({ "links": "random" })),
            _ => partition(json!({
                "one-way": { "node": selector, "direction": "inbound" }
            })),
        };
        let fault = if rng.random_bool(0.5) { fault.randomized(nodes, &mut rng) } else { fault };
        let Ok(action) = fault.resolve(&view, &mut rng) else { continue };
        resolved += 1;
        let hit = action.victims.iter().find(|victim| view.faulted.contains(victim));
        assert_eq!(hit, None, "{fault:?} on {view:?}");
        assert!(action.links.is_sorted_by(|a, b| a < b), "duplicate or unsorted links: {action:?}");
    }
    assert!(resolved > 1000, "only {resolved} of 5000 were resolved");
}

#[test]
fn selectors_of_groups_choose_within_the_group_of_the_view() {
    let group = |members: [u16; 3], leader| GroupView {
        members: members.map(NodeId).into(),
        leader: Some(NodeId(leader)),
    };
    let [first, second] = ["g1", "g2"].map(splitbrain_targets::GroupId::named);
    let view = ClusterView {
        groups: [(first, group([1, 2, 3], 2)), (second, group([4, 5, 6], 4))].into(),
        group: Some(second),
        followers: vec![NodeId(5)],
        ..view(7, Some(4))
    };
    let pick = |text: &str| -> Vec<u16> {
        let selector: Selector = text.parse().unwrap();
        assert_eq!(selector.to_string(), text);
        let nodes = selector.pick(&view, &mut Seed(1).stream("test")).unwrap();
        nodes.iter().map(|node| node.0).collect()
    };
    assert_eq!(pick("leader of r0"), [4]);
    assert_eq!(pick("follower of r0"), [5]);
    assert_eq!(pick("group of r0"), [4, 5, 6]);
    assert_eq!(pick("leaders"), [2, 4]);
    assert!("leaders of r0".parse::<Selector>().is_err());

    let keeps_majority = |selector: &str| {
        let kill = AnyFault::Kill(Kill::new(selector.parse().unwrap()));
        let resolved = kill.resolve(&view, &mut Seed(1).stream("test")).unwrap();
        schedule::KeepRule::Majority.allows(&view, &resolved)
    };
    assert!(keeps_majority("leaders") && !keeps_majority("group of r0"));
}
