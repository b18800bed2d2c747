//! Tests on synthetic three-node runs. n1 leads, a fault lasts from 2 s to 3 s, and the limit is 4
//! s.

use splitbrain_history::operation::{ClientId, Consistency, Key, NodeId, Reason, Reply, Value};
use splitbrain_history::{Header, Origin, Timestamp, jsonl};
use splitbrain_record::{Role, json};

use super::keys::judge_keys;
use super::nodes::judge_nodes;
use super::*;

const HEALED: u64 = 3_000;

fn at(ms: u64, event: Event) -> EventRecord {
    EventRecord { us: Micros(ms * 1_000), event }
}

fn role(ms: u64, node: u16, role: Role) -> EventRecord {
    at(ms, Event::Role { node: NodeId(node), role, epoch: None, leader: None })
}

fn events(more: &[EventRecord]) -> Vec<EventRecord> {
    let recorded =
        json::read_events(&mut &include_bytes!("../../../tests/runs/pass/events.jsonl")[..])
            .unwrap();
    let Event::Setup(mut setup) = recorded[0].event.clone() else { panic!("no setup") };
    setup.settle_bound = Micros(4_000_000);
    let mut fault = faults(&recorded).next().unwrap().clone();
    fault.requested = Some(Micros(2_000_000));
    fault.healed = Some(Micros(HEALED * 1_000));

    let usual = [
        at(0, Event::Setup(setup)),
        role(0, 1, Role::Leader),
        at(0, Event::Phase(Phase::Load)),
        at(4_000, Event::Phase(Phase::Heal)),
        at(4_000, Event::FaultEnded(Box::new(fault))),
    ];
    [&usual, more].concat()
}

/// Returns a history with a write every 10 ms, sent to each node in turn. `succeeds` takes the node
/// and the time.
fn writes(until_ms: u64, succeeds: impl Fn(u16, u64) -> bool) -> History {
    writes_to(|_| "r0", until_ms, succeeds)
}

/// Like [`writes`], but `key` chooses each write's key from its time.
fn writes_to(
    key: impl Fn(u64) -> &'static str,
    until_ms: u64,
    succeeds: impl Fn(u16, u64) -> bool,
) -> History {
    let mut writer = jsonl::Writer::new(Vec::new(), Header::new("register", 3)).unwrap();
    for index in 0..until_ms / 10 {
        let node = NodeId(1 + (index % 3) as u16);
        let stamp = |step| Timestamp { seq: 2 * index + step, at: Micros(index * 10_000 + step) };
        let op = Op::Write { key: Key::new(key(index * 10)), value: Value(index as i64) };
        let is_ok = succeeds(node.0, index * 10);
        let outcome =
            if is_ok { Outcome::Ok(Reply::Written) } else { Outcome::Fail(Reason::new("busy")) };

        writer.invoke(stamp(0), ClientId(0), Some(node), Origin::Load(Micros(0)), &op).unwrap();
        writer.complete_at(stamp(1), ClientId(0), None, None, &outcome).unwrap();
    }
    jsonl::read(&writer.finish().unwrap()[..]).unwrap()
}

#[test]
fn a_collapsed_rate_fails_only_after_the_deadline() {
    let one_in_eight = |node, ms| node != 3 || ms < HEALED || ms % 80 == 0;

    assert!(matches!(
        judge_nodes(&events(&[]), &writes(6_000, one_in_eight)),
        Service::Unproven(_)
    ));
    assert!(matches!(judge_nodes(&events(&[]), &writes(8_000, one_in_eight)), Service::Failed(_)));
}

#[test]
fn a_node_that_recovers_just_in_time_never_fails() {
    let service = |until| {
        judge_nodes(
            &events(&[]),
            &writes(until, |node, ms| node != 3 || !(HEALED..6_950).contains(&ms)),
        )
    };

    assert!(matches!(service(7_200), Service::Unproven(_)));
    assert_eq!(service(8_000), Service::Restored);
}

#[test]
fn throttling_is_allowed_but_excuses_no_dead_node() {
    let throttled = |_, ms| ms % 40 == 0;
    let dead = |node, ms| throttled(node, ms) && (node != 3 || ms < HEALED);

    assert_eq!(judge_nodes(&events(&[]), &writes(9_000, throttled)), Service::Restored);
    assert!(matches!(judge_nodes(&events(&[]), &writes(9_000, dead)), Service::Failed(_)));
}

#[test]
fn a_former_leader_is_compared_with_the_followers() {
    let history = writes(9_000, |node, ms| node == if ms < HEALED { 1 } else { 2 });
    let failover = [role(2_500, 1, Role::Follower), role(2_500, 2, Role::Leader)];

    assert_eq!(judge_nodes(&events(&failover), &history), Service::Restored);
    assert!(matches!(judge_nodes(&events(&[]), &history), Service::Failed(_)));
}

#[test]
fn a_cluster_of_followers_does_not_serve() {
    let history = writes(9_000, |node, ms| node == 1 && ms < HEALED);

    assert!(matches!(
        judge_nodes(&events(&[role(2_500, 1, Role::Follower)]), &history),
        Service::Failed(_)
    ));
}

#[test]
fn starvation_delays_the_deadline_but_proves_no_service() {
    let history = writes(8_000, |_, ms| ms < HEALED);
    let starved = [at(6_000, Event::Starved(Micros(2_000_000)))];

    assert!(matches!(judge_nodes(&events(&starved), &history), Service::Unproven(_)));
}

#[test]
fn a_key_fails_after_refusing_its_rewrite_for_half_the_limit() {
    let events = events(&[at(8_000, Event::Phase(Phase::Rewrite))]);

    assert_eq!(judge_keys(&events, &writes(9_000, |_, ms| ms > 8_900)), Service::Restored);
    assert!(matches!(judge_keys(&events, &writes(9_000, |_, _| false)), Service::Unproven(_)));
    assert!(matches!(judge_keys(&events, &writes(10_100, |_, _| false)), Service::Failed(_)));
}

#[test]
fn a_stuck_key_is_quoted_at_a_node_that_accepts_other_keys() {
    let events = events(&[at(8_000, Event::Phase(Phase::Rewrite))]);
    let key = |ms: u64| if ms <= 8_070 { "r1" } else { "r0" };
    let history = writes_to(key, 10_100, |_, ms| ms == 8_070);

    let Service::Failed(proofs) = judge_keys(&events, &history) else { panic!("r0 is stuck") };
    let why = &proofs[0].summary;
    assert_eq!(history.operations.last().unwrap().node, Some(NodeId(2)));
    assert!(why.contains("the last attempt at n1 was"), "{why}");
}

#[test]
fn a_fault_that_leaves_no_baseline_does_not_hide_a_collapsed_rate() {
    let early = [at(
        0,
        Event::FaultEnded(splitbrain_record::testing::fault(2, "pause", &[1], 0, 1).into()),
    )];
    let one_in_four = writes(9_000, |_, ms| ms < HEALED || ms % 40 == 0);

    assert!(matches!(judge_nodes(&events(&early), &one_in_four), Service::Unproven(_)));
    assert_eq!(judge_nodes(&events(&early), &writes(9_000, |_, _| true)), Service::Restored);
}

/// Returns a final read at n1 every 10 ms. `read` chooses its key, and whether it is served or times out.
fn final_reads(from_ms: u64, until_ms: u64, read: impl Fn(u64) -> (&'static str, bool)) -> History {
    let mut writer = jsonl::Writer::new(Vec::new(), Header::new("register", 3)).unwrap();
    for index in from_ms / 10..until_ms / 10 {
        let (key, is_served) = read(index);
        let stamp = |step| Timestamp { seq: 2 * index + step, at: Micros(index * 10_000 + step) };
        let op = Op::Read { key: Key::new(key), consistency: Consistency::Linearizable };
        let outcome = if is_served {
            Outcome::Ok(Reply::Read(None))
        } else {
            Outcome::Info(Reason::new("timeout"))
        };
        let client = ClientId(index as u32);
        writer.invoke(stamp(0), client, Some(NodeId(1)), Origin::Final, &op).unwrap();
        writer.complete_at(stamp(1), client, None, None, &outcome).unwrap();
    }
    jsonl::read(&writer.finish().unwrap()[..]).unwrap()
}

#[test]
fn final_reads_that_hang_fail() {
    let events = events(&[at(12_000, Event::Phase(Phase::Rewrite))]);
    let reads = |until| final_reads(5_000, until, |_| ("r0", false));
    assert_eq!(judge_keys(&events, &reads(6_000)), Service::Restored);
    assert!(matches!(judge_keys(&events, &reads(9_000)), Service::Failed(_)));
}

#[test]
fn a_key_that_a_node_never_served_is_unproven_if_we_stopped_asking_too_soon() {
    let events = events(&[at(12_000, Event::Phase(Phase::Rewrite))]);
    let read = |index: u64| if index.is_multiple_of(2) { ("r0", true) } else { ("r1", false) };
    assert!(matches!(judge_keys(&events, &final_reads(5_000, 6_000, read)), Service::Unproven(_)));
}

#[test]
fn beside_prompt_peers_only_a_nodes_own_wait_delays_its_deadline() {
    let history = writes(9_000, |node, ms| node != 3 || ms < HEALED);
    let service = |node| {
        let waited = Micros(4_000_000);
        let starved = Event::NodeStarved { node: NodeId(node), waited, during: waited };
        judge_nodes(&events(&[at(8_000, starved)]), &history)
    };
    assert!(matches!(service(1), Service::Failed(_)));
    assert!(matches!(service(3), Service::Unproven(_)));
}

/// Judges a run in which n3 is `before` ms behind until the fault, and `after` says how far it is behind at a time.
fn with_lag(before: u64, after: impl Fn(u64) -> u64, until_ms: u64) -> Service {
    let lag = |ms, behind: u64| {
        let (node, behind) = (NodeId(3), Micros(behind * 1_000));
        at(ms, Event::Lag { node, group: Default::default(), behind, positions: 1, reported: None })
    };
    let later = (HEALED + 100..until_ms).step_by(100).map(|ms| lag(ms, after(ms)));
    let lags: Vec<EventRecord> = [lag(1_000, before)].into_iter().chain(later).collect();
    judge_nodes(&events(&lags), &writes(until_ms, |_, _| true))
}

#[test]
fn a_follower_that_stops_gaining_under_load_fails_after_the_deadline() {
    let in_a_loop = |ms| 1_500 + ms % 1_500;

    assert!(matches!(with_lag(0, in_a_loop, 6_000), Service::Unproven(_)));
    assert!(matches!(with_lag(0, in_a_loop, 8_000), Service::Failed(_)));
}

#[test]
fn a_follower_may_gain_slowly_and_need_not_do_better_than_before() {
    assert_eq!(with_lag(0, |ms| 12_000 - ms, 8_000), Service::Restored);
    assert_eq!(with_lag(0, |ms| if ms < 5_000 { 3_000 } else { 0 }, 6_000), Service::Restored);
    assert_eq!(with_lag(900, |_| 2_000, 8_000), Service::Restored);
}

#[test]
fn one_close_sample_does_not_show_that_a_follower_has_caught_up() {
    let falls_behind = |ms: u64| 600 + ms.saturating_sub(HEALED);

    assert!(matches!(with_lag(0, falls_behind, 8_000), Service::Failed(_)));
    assert_eq!(with_lag(0, |_| 600, 6_000), Service::Restored);
}
