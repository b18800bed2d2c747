//! Tests of outages and recoveries on hand-written histories.

use splitbrain_workloads::operation::{Key, Op, Reason, Value};

use super::*;
use crate::record::FaultId;
use crate::samples::{HistoryBuilder, fault};

/// The recovery from the only fault of a run.
fn recovery(history: &History, events: &[EventRecord], fault: &FaultRecord) -> Recovery {
    super::recovery(history, events, &[], fault)
}

fn service(history: &History, fault: &FaultRecord) -> Service {
    worst_service(history, &Groups::NONE, fault).0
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
    let outage = Service::Lost { from: Micros(100), until: Micros(200) };

    let faults = [cut(50, 20), cut(120, 20), cut(130, 20), cut(190, 500)];
    assert_eq!(outage.without_backoff(&faults).lost_for(), Some(Micros(60)));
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

    let members = Vec::from_iter(NodeId::first(3));
    let end =
        |others: &[&FaultRecord]| until_group_is_blocked(others, &members, Micros(5_000_000)).to;
    assert_eq!(end(&[&first]), Micros(u64::MAX));
    assert_eq!(Some(end(&[&second, &first])), second.requested);
    assert_eq!(Some(end(&[&of_leader])), of_leader.requested);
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
    let expected = Service::Sparse { at_least: Micros(400_000), at_most: Micros(6_001_000) };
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
