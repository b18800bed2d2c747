//! Tests of outages and recoveries on hand-written histories.

use std::collections::BTreeMap;

use splitbrain_workloads::operation::{Key, NodeId, Op, Reason, Value};

use super::excuses::blocked_from;
use super::outage::{bounded, length_without_backoff};
use super::*;
use crate::measure::Window;
use crate::measure::groups::Groups;
use crate::record::{
    Event, EventRecord, FaultId, FaultRecord, GroupId, ReplicaRecord, Role, Settling, json,
};
use crate::samples::{HistoryBuilder, fault};

/// The recovery from the only fault of a run.
fn recovery(history: &History, events: &[EventRecord], fault: &FaultRecord) -> Recovery {
    super::recovery(history, events, &[], fault)
}

fn service(history: &History, fault: &FaultRecord) -> Service {
    worst_service(history, &[], fault).0
}

fn never(missing: &[u16], at_least: u64) -> Recovery {
    let missing = missing.iter().copied().map(NodeId).collect();
    Recovery::Never { missing, at_least: Micros(at_least) }
}

#[test]
fn only_the_backoff_within_an_outage_is_excused_and_only_once() {
    let cut = |healed, backoff| FaultRecord {
        healed: Some(Micros(healed)),
        backoff: Some(Micros(backoff)),
        ..FaultRecord::pending(crate::record::FaultId(1), "partition")
    };
    let outage = Window { from: Micros(100), to: Micros(200) };

    let faults = [cut(50, 20), cut(120, 20), cut(130, 20), cut(190, 500)];
    assert_eq!(length_without_backoff(outage, &faults), Micros(60));
}

#[test]
fn a_node_that_another_fault_keeps_away_counts_until_that_fault_began() {
    let builder = steady(5, 9_000_000, |node, at| match node {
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
        super::recovery(&builder.history(), &[], faults, &pause(1, 2, 1_000_000, 2_000_000))
    };
    assert_eq!(of_first(&faults), Recovery::Served(Micros(402_200)), "n2 still counts");
    let later = [pause(2, 3, 6_000_000, 7_000_000)];
    assert_eq!(of_first(&later), Recovery::Served(Micros(4_000_000)), "n3 was away before");
}

#[test]
fn faults_on_a_minority_of_followers_do_not_excuse_a_group() {
    let of_follower = |id, node, from| FaultRecord {
        leaders: Vec::new(),
        ..fault(id, "pause", &[node], from, 20_000_000)
    };
    let first = of_follower(2, 2, 1_000_000);
    let second = of_follower(3, 3, 8_000_000);
    let of_leader = FaultRecord { leaders: vec![NodeId(1)], ..of_follower(4, 1, 6_000_000) };

    let groups = Groups::from_events(&two_shards([0; 5]));
    let group = GroupId::named("g0");
    let end = |others: &[&FaultRecord]| blocked_from(others, &groups, group, Micros(5_000_000));
    assert_eq!(end(&[&first]), None);
    assert_eq!(end(&[&second, &first]), second.requested);
    assert_eq!(end(&[&of_leader]), of_leader.requested);
}

/// Returns the events of a store that has `r0` in g0 on n1 to n3, and `r1` in g1 on n3 to n5. `caught_up`
/// says when each node caught up after fault 1.
fn two_shards(caught_up: [u64; 5]) -> Vec<EventRecord> {
    let mut events = Vec::new();
    let mut hosted = BTreeMap::<NodeId, Vec<ReplicaRecord>>::new();
    for (key, name, members) in [("r0", "g0", [1, 2, 3]), ("r1", "g1", [3, 4, 5])] {
        let group = GroupId::named(name);
        events.push((0, Event::Owner { key: Key::new(key), group, moved_after: None }));
        for node in members {
            let replica = ReplicaRecord { group, role: Role::Follower, epoch: None, leader: None };
            hosted.entry(NodeId(node)).or_default().push(replica);
        }
    }

    for ((node, replicas), at) in hosted.into_iter().zip(caught_up) {
        events.push((0, Event::Replicas { node, replicas }));
        events.push((at, Event::CaughtUp { fault: FaultId(1), node }));
    }
    events.into_iter().map(|(at, event)| EventRecord { us: Micros(at), event }).collect()
}

/// Returns a fault that pauses a node from 2.5 s to 8 s. The node leads the groups `led`.
fn long_pause(node: u16, led: &[&str]) -> FaultRecord {
    let pause = fault(2, "pause", &[node], 2_500_000, 8_000_000);
    if led.is_empty() {
        return FaultRecord { leaders: Vec::new(), ..pause };
    }
    let groups = Vec::from_iter(led.iter().copied().map(GroupId::named));
    FaultRecord { led: [(NodeId(node), groups)].into(), ..pause }
}

/// Returns the recovery of [`two_shards`] from a fault that is healed at 3 s, beside the fault `other`.
fn recovery_beside(other: FaultRecord, builder: &HistoryBuilder, caught_up: [u64; 5]) -> Recovery {
    let first = fault(1, "pause", &[5], 2_000_000, 3_000_000);
    super::recovery(&builder.history(), &two_shards(caught_up), &[other], &first)
}

#[test]
fn a_fault_on_a_leader_excuses_only_its_groups_and_those_that_share_a_failed_transaction() {
    let mut builder = steady(5, 9_000_000, |_, _| false);
    builder.write_unknown(10, 3, "r1", 1, 3_000_000, 6_000_000, "timeout");
    builder.write(11, 3, "r1", 2, 6_000_000, 6_500_000);
    let beside = |other, builder: &HistoryBuilder| recovery_beside(other, builder, [3_000_000; 5]);
    let excused = Recovery::After(Micros(2_500));

    assert_eq!(beside(long_pause(1, &["g0"]), &builder), Recovery::After(Micros(3_500_000)));
    assert_eq!(beside(long_pause(4, &["g1"]), &builder), excused);
    let task = FaultRecord { kind: "task".to_string(), ..long_pause(1, &["g0"]) };
    assert_eq!(beside(task, &builder), excused);

    let transaction = r#"{"transaction":{"then":[{"write":["r0",1]},{"write":["r1",3]}]}}"#;
    let op: Op = serde_json::from_str(transaction).unwrap();
    builder.push(12, 2, op, Outcome::Info(Reason::new("timeout")), false, 2_600_000, 2_900_000);
    assert_eq!(beside(long_pause(1, &["g0"]), &builder), excused);
}

#[test]
fn a_delay_beside_a_fault_on_a_group_without_keys_is_neither_charged_nor_excused() {
    let replica = |group| ReplicaRecord { group, role: Role::Follower, epoch: None, leader: None };
    let replicas = Vec::from(["g0", "meta"].map(GroupId::named).map(replica));
    let hosted = Event::Replicas { node: NodeId(1), replicas };
    let mut events = two_shards([3_000_000; 5]);
    events.push(EventRecord { us: Micros(0), event: hosted });

    let first = fault(1, "pause", &[5], 2_000_000, 3_000_000);
    let others = [long_pause(1, &["meta"])];
    let measure =
        |builder: &HistoryBuilder| super::recovery(&builder.history(), &events, &others, &first);

    let mut builder = steady(5, 9_000_000, |_, _| false);
    assert_eq!(measure(&builder), Recovery::After(Micros(2_500)));

    builder.write_unknown(10, 3, "r1", 1, 3_000_000, 6_000_000, "timeout");
    builder.write(11, 3, "r1", 2, 6_000_000, 6_500_000);
    assert_eq!(measure(&builder), Recovery::Unconfirmed(Micros(0)));
}

#[test]
fn faults_on_half_of_a_group_excuse_it_only_if_they_overlap() {
    let mut builder = steady(5, 9_000_000, |_, _| false);
    builder.write_unknown(10, 3, "r1", 1, 3_000_000, 6_000_000, "timeout");
    builder.write(11, 3, "r1", 2, 6_000_000, 6_500_000);
    let first = fault(1, "pause", &[5], 2_000_000, 3_000_000);
    let on_follower = |id, node, from, to| FaultRecord {
        leaders: Vec::new(),
        ..fault(id, "pause", &[node], from, to)
    };
    let recovery_if_n4_is_paused_until = |healed| {
        let others =
            [on_follower(2, 4, 3_100_000, healed), on_follower(3, 5, 3_500_000, 8_000_000)];
        super::recovery(&builder.history(), &two_shards([3_000_000; 5]), &others, &first)
    };

    assert_eq!(recovery_if_n4_is_paused_until(3_300_000), Recovery::After(Micros(3_500_000)));
    assert_ne!(recovery_if_n4_is_paused_until(8_000_000), Recovery::After(Micros(3_500_000)));
}

#[test]
fn a_fault_on_the_leader_of_another_group_does_not_excuse_a_late_catch_up() {
    let builder = steady(5, 9_000_000, |_, _| false);
    let n5_is_late = [3_000_000, 3_000_000, 3_000_000, 3_000_000, 8_500_000];
    let beside = |other| recovery_beside(other, &builder, n5_is_late);

    assert_eq!(beside(long_pause(1, &["g0"])), Recovery::After(Micros(5_500_000)));
    assert_eq!(beside(long_pause(4, &["g1"])), Recovery::After(Micros(2_400)));
}

#[test]
fn a_write_that_fails_at_the_victim_of_another_fault_counts_unless_that_node_is_silent() {
    let recovery_if_n4 = |is_silent: bool| {
        let paused = 2_500_000..8_000_000;
        let mut builder =
            steady(5, 9_000_000, |node, at| is_silent && node == 4 && paused.contains(&at));
        builder.write_unknown(10, 4, "r1", 1, 3_500_000, 4_500_000, "timeout");
        builder.write(11, 3, "r1", 2, 4_800_000, 4_880_000);
        recovery_beside(long_pause(4, &[]), &builder, [3_000_000; 5])
    };

    assert_eq!(recovery_if_n4(true), Recovery::After(Micros(2_500)));
    assert_eq!(recovery_if_n4(false), Recovery::After(Micros(1_880_000)));
}

#[test]
fn recovery_is_a_lower_bound_if_the_writes_to_a_group_only_reach_a_silent_victim() {
    let mut builder =
        steady(5, 9_000_000, |node, at| node == 4 && (2_500_000..8_000_000).contains(&at));
    let measure =
        |builder: &HistoryBuilder| recovery_beside(long_pause(4, &[]), builder, [3_000_000; 5]);
    let unconfirmed = Recovery::Unconfirmed(Micros(2_500));

    builder.write_unknown(10, 4, "r1", 1, 3_500_000, 4_500_000, "timeout");
    assert_eq!(measure(&builder), unconfirmed, "g1 never served");

    builder.write_unknown(11, 4, "r1", 2, 6_500_000, 7_500_000, "timeout");
    builder.write(12, 4, "r1", 3, 8_100_000, 8_101_000);
    assert_eq!(measure(&builder), unconfirmed, "g1 served only after the other fault");
}

/// A write at every node every 20 ms. It times out if `silent(node, time)`.
fn steady(nodes: u16, until: u64, silent: impl Fn(u16, u64) -> bool) -> HistoryBuilder {
    let mut builder = HistoryBuilder::new("register", nodes);
    for tick in 0..until / 20_000 {
        let at = tick * 20_000;
        for node in 1..=nodes {
            let value = (tick * 10 + u64::from(node)) as i64;
            let at = at + u64::from(node) * 100;
            if silent(node, at) {
                builder.write_unknown(node.into(), node, "r0", value, at, at + 15_000, "timeout");
            } else {
                builder.write(node.into(), node, "r0", value, at, at + 2_000);
            }
        }
    }
    builder
}

#[test]
fn an_outage_lasts_from_the_fault_to_the_first_successful_write() {
    let builder = steady(3, 5_000_000, |_, at| (2_000_000..2_900_000).contains(&at));
    let kill = fault(1, "kill", &[1], 2_000_000, 3_000_000);
    let Service::Lost { from, until } = service(&builder.history(), &kill) else {
        panic!("service was lost");
    };
    assert_eq!(from, Micros(2_000_000));
    assert_eq!(until, Micros(2_902_100));
}

#[test]
fn the_outage_of_a_group_with_few_writes_is_only_bounded() {
    let mut builder = HistoryBuilder::new("register", 3);
    builder.write_unknown(0, 1, "r0", 1, 2_100_000, 2_400_000, "timeout");
    builder.write(1, 1, "r0", 2, 8_000_000, 8_001_000);
    let history = builder.history();
    let operations = Vec::from_iter(&history.operations);
    let whole = service(&history, &fault(1, "kill", &[1], 2_000_000, 3_000_000));
    let expected = Service::Sparse {
        from: Micros(2_000_000),
        at_least: Micros(400_000),
        at_most: Some(Micros(6_001_000)),
    };
    assert_eq!(bounded(whole, &operations, last_write(&history)), expected);
}

#[test]
fn a_node_that_rejoins_can_cause_an_outage() {
    let builder = steady(3, 9_000_000, |_, at| (3_050_000..7_000_000).contains(&at));
    let partition = fault(1, "partition", &[1], 2_000_000, 3_000_000);
    let Service::Lost { from, until } = service(&builder.history(), &partition) else {
        panic!("service was lost");
    };
    assert_eq!((from, until), (Micros(3_042_300), Micros(7_002_100)));
}

#[test]
fn a_majority_that_serves_through_a_partition_keeps_the_service() {
    let builder =
        steady(3, 5_000_000, |node, at| node == 1 && (2_000_000..3_000_000).contains(&at));
    let partition = fault(1, "partition", &[1], 2_000_000, 3_000_000);
    assert_eq!(service(&builder.history(), &partition), Service::Uninterrupted);
    let Recovery::Served(time) = recovery(&builder.history(), &[], &partition) else {
        panic!("every node served again");
    };
    assert!(time.0 < 25_000, "{time:?}");
}

#[test]
fn idle_clients_cause_no_outage_but_a_waiting_one_does() {
    let mut builder = HistoryBuilder::new("register", 3);
    builder.write(0, 1, "r0", 1, 1_900_000, 1_901_000);
    builder.write(0, 1, "r0", 2, 2_800_000, 2_801_000);
    builder.write(0, 1, "r0", 3, 3_100_000, 3_101_000);
    let kill = fault(1, "kill", &[3], 2_000_000, 3_000_000);
    assert_eq!(service(&builder.history(), &kill), Service::Uninterrupted);
    builder.write(1, 2, "r0", 4, 2_050_000, 2_790_000);
    let expected = Service::Lost { from: Micros(2_000_000), until: Micros(2_790_000) };
    assert_eq!(service(&builder.history(), &kill), expected);
}

#[test]
fn an_outage_without_an_end_has_no_length() {
    let builder = steady(3, 5_000_000, |_, at| at >= 2_000_000);
    let kill = fault(1, "kill", &[1], 2_000_000, 3_000_000);
    let history = builder.history();
    assert_eq!(
        service(&history, &kill),
        Service::NotRestored { from: Micros(2_000_000), at_least: Micros(2_980_300) }
    );
    assert_eq!(service(&history, &kill).lost_for(), None);
    assert_eq!(recovery(&history, &[], &kill), never(&[1, 2, 3], 1_980_300));
}

#[test]
fn an_outage_is_not_permanent_just_because_clients_stopped_writing() {
    // Like a set workload that has added all elements: only reads continue.
    let mut builder = steady(3, 2_500_000, |_, at| at >= 2_000_000);
    for node in 1..=3 {
        builder.read(node.into(), node, "r0", Some(1), 3_500_000, 3_501_000);
    }
    let history = builder.history();
    let kill = fault(1, "kill", &[1], 2_000_000, 3_000_000);
    let last_sent = Some(Micros(2_480_300));
    let at_least = Some(Micros(480_300));
    assert_eq!(service(&history, &kill), Service::NotObserved { last_sent, at_least });
    let later = fault(2, "kill", &[1], 3_200_000, 3_300_000);
    assert_eq!(service(&history, &later), Service::NotObserved { last_sent, at_least: None });
    let Recovery::Served(_) = recovery(&history, &[], &kill) else { panic!("reads show it") };
}

#[test]
fn a_node_that_never_serves_after_the_heal_is_named() {
    let builder = steady(3, 5_000_000, |node, at| node == 2 && at >= 2_000_000);
    let kill = fault(1, "kill", &[2], 2_000_000, 3_000_000);
    let expected = never(&[2], 1_980_200);
    assert_eq!(recovery(&builder.history(), &[], &kill), expected);
}

#[test]
fn a_follower_that_refuses_clients_has_recovered_once_it_has_caught_up() {
    let mut builder = steady(3, 5_000_000, |node, _| node == 3);
    for at in [1_000_000, 3_300_000] {
        let op = Op::Write { key: Key::new("r0"), value: Value(7) };
        let refusal = Outcome::Fail(Reason::new("read-only"));
        builder.push(9, 3, op, refusal, false, at, at + 1_000);
    }
    let history = builder.history();
    let kill = fault(1, "kill", &[1], 2_000_000, 3_000_000);
    let expected = never(&[3], 1_980_300);
    assert_eq!(recovery(&history, &[], &kill), expected, "its data is unknown");
    let events = [1, 2, 3].map(|node| EventRecord {
        us: Micros(3_000_100),
        event: Event::CaughtUp { fault: FaultId(1), node: NodeId(node) },
    });
    assert_eq!(recovery(&history, &events, &kill), Recovery::After(Micros(301_000)));
}

#[test]
fn a_node_can_recover_after_the_clients_have_stopped() {
    let builder = steady(3, 3_500_000, |node, at| node == 2 && at >= 2_000_000);
    let kill = fault(1, "kill", &[2], 2_000_000, 3_000_000);
    let caught_up = |node, us| EventRecord {
        us: Micros(us),
        event: Event::CaughtUp { fault: FaultId(1), node: NodeId(node) },
    };
    let events = [caught_up(1, 3_000_100), caught_up(3, 3_000_100), caught_up(2, 3_900_000)];
    let back = recovery(&builder.history(), &events, &kill);
    assert_eq!(back, Recovery::After(Micros(900_000)));
    let events = [caught_up(1, 3_000_100), caught_up(3, 3_000_100), caught_up(2, 3_400_000)];
    let back = recovery(&builder.history(), &events, &kill);
    assert_eq!(back, never(&[2], 480_200));
}

#[test]
fn a_node_that_serves_has_not_recovered_until_it_has_caught_up() {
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
fn recovery_is_unknown_if_the_clients_stopped_before_the_heal() {
    let builder = steady(3, 2_500_000, |node, at| node == 1 && at >= 2_000_000);
    let partition = fault(1, "partition", &[1], 2_000_000, 3_000_000);
    assert_eq!(recovery(&builder.history(), &[], &partition), Recovery::NotObserved);
    assert_eq!(service(&builder.history(), &partition), Service::Uninterrupted);
}

#[test]
fn a_fault_that_never_took_effect_has_no_measures() {
    let mut skipped = fault(1, "kill", &[1], 2_000_000, 3_000_000);
    (skipped.in_force, skipped.healed) = (None, None);
    let history = steady(3, 3_000_000, |_, _| false).history();
    assert_eq!(service(&history, &skipped), Service::NoFault);
    assert_eq!(recovery(&history, &[], &skipped), Recovery::NotObserved);
}

/// Returns the unavailability under the only fault of a run, which must be a lower bound.
#[track_caller]
fn lower_bound(builder: &HistoryBuilder, groups: &Groups, fault: &FaultRecord) -> Micros {
    let history = builder.history();
    let services = services(&history, groups, end_of_demand(&history, &[]), fault);
    match unavailability(&services, std::slice::from_ref(fault)) {
        LongestDuration::AtLeast(time, _) => time,
        other => panic!("{other:?} is no lower bound"),
    }
}

/// Returns the groups of a store in which the keys `r0` and `r1` have one each.
fn two_groups() -> Groups {
    let mut events = Vec::new();
    let mut replicas = Vec::new();
    for (key, name) in [("r0", "g0"), ("r1", "g1")] {
        let group = GroupId::named(name);
        events.push(Event::Owner { key: Key::new(key), group, moved_after: None });
        replicas.push(ReplicaRecord { group, role: Role::Leader, epoch: None, leader: None });
    }
    events.push(Event::Replicas { node: NodeId(1), replicas });

    let records = events.into_iter().map(|event| EventRecord { us: Micros(0), event });
    Groups::from_events(&Vec::from_iter(records))
}

#[test]
fn a_short_outage_without_an_end_does_not_hide_a_long_one_before_it() {
    let builder =
        steady(1, 5_500_000, |_, at| (2_000_000..5_000_000).contains(&at) || at >= 5_200_000);

    for healed in [5_000_000, 6_000_000] {
        let kill = fault(1, "kill", &[1], 2_000_000, healed);
        assert_eq!(lower_bound(&builder, &Groups::NONE, &kill), Micros(3_002_100));
    }
}

#[test]
fn an_outage_without_an_end_does_not_hide_a_longer_one_of_another_group() {
    let mut builder = steady(1, 5_500_000, |_, at| at >= 5_200_000);
    builder.write(2, 1, "r1", 1, 2_000_000, 5_000_000);

    let kill = fault(1, "kill", &[1], 2_000_000, 5_000_000);
    assert_eq!(lower_bound(&builder, &two_groups(), &kill), Micros(3_000_000));
}

#[test]
fn a_group_with_few_writes_that_never_serves_again_leaves_the_outage_unbounded() {
    // The outage of g0 is longer than the time from the last success of g1 to the end of the load.
    let mut builder = steady(1, 5_500_000, |_, at| (2_000_000..5_000_000).contains(&at));
    builder.write(2, 1, "r1", 1, 3_000_000, 3_001_000);
    builder.write_unknown(2, 1, "r1", 2, 3_200_000, 3_300_000, "timeout");

    let kill = fault(1, "kill", &[1], 2_000_000, 3_000_000);
    assert_eq!(lower_bound(&builder, &two_groups(), &kill), Micros(3_002_100));
}

#[test]
fn the_backoff_is_excused_in_a_group_with_few_writes() {
    let mut builder = HistoryBuilder::new("register", 1);
    builder.write_unknown(0, 1, "r0", 1, 2_100_000, 4_000_000, "timeout");
    builder.write(1, 1, "r0", 2, 8_000_000, 8_001_000);

    let partition = FaultRecord {
        backoff: Some(Micros(700_000)),
        ..fault(1, "partition", &[1], 2_000_000, 3_000_000)
    };
    assert_eq!(lower_bound(&builder, &two_groups(), &partition), Micros(1_300_000));
}

#[test]
fn all_nodes_are_missing_if_none_catches_up_although_the_target_reports_positions() {
    let history = steady(3, 2_500_000, |_, _| false).history();
    let kill = fault(2, "kill", &[1], 2_000_000, 3_000_000);
    let earlier_catch_up = EventRecord {
        us: Micros(1_000_000),
        event: Event::CaughtUp { fault: FaultId(1), node: NodeId(1) },
    };
    let unsettled = EventRecord {
        us: Micros(9_000_000),
        event: Event::Settling(Settling::Never { behind: Vec::new(), why: String::new() }),
    };

    let events = [earlier_catch_up, unsettled];
    assert_eq!(recovery(&history, &events, &kill), never(&[1, 2, 3], 6_000_000));
    assert_eq!(recovery(&history, &events[..1], &kill), Recovery::NotObserved, "it ended early");
    assert_eq!(recovery(&history, &events[1..], &kill), Recovery::NotObserved, "no positions");
}

#[test]
fn an_outage_is_unknown_if_the_clients_waited_for_their_writes_until_the_load_ended() {
    // The setup of this run has three clients.
    let events = include_str!("../../../tests/runs/pass/events.jsonl");
    let events = json::read_events(events.as_bytes()).unwrap();
    let pause = fault(1, "pause", &[1], 2_000_000, 3_000_000);
    let service =
        |builder: &HistoryBuilder| worst_service(&builder.history(), &events[..1], &pause).0;
    let with_blocked = |clients: u16| {
        let mut builder = steady(3, 2_000_000, |_, _| false);
        for node in 1..=clients {
            builder.write_unknown(node.into(), node, "r0", 0, 2_001_000, 7_001_000, "timeout");
        }
        builder
    };
    let unknown =
        Service::NotObserved { last_sent: Some(Micros(2_001_000)), at_least: Some(Micros(1_000)) };

    assert_eq!(service(&with_blocked(3)), unknown);

    let mut builder = with_blocked(2);
    assert_eq!(service(&builder), Service::Uninterrupted, "a free client sent nothing");
    builder.read(3, 3, "r0", None, 4_000_000, 4_001_000);
    assert_eq!(service(&builder), unknown, "the load went on");
}
