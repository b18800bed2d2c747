//! Tests outages and recoveries on synthetic runs. All times are in milliseconds.

use std::ops::Range;

use splitbrain_history::operation::{Key, NodeId};
use splitbrain_record::testing::{HistoryBuilder, fault};
use splitbrain_record::{Effect, Event, GroupId, Link, OnLinks, ReplicaRecord, Role};

use super::faults::measured_faults;
use super::*;

const LOAD: u64 = 12_000;

fn ms(time: u64) -> Micros {
    Micros(time * 1_000)
}

/// A run with three nodes. Each node gets a write every 20 ms, alternating between keys `a` and
/// `b`.
struct Run {
    history: History,
    events: Vec<EventRecord>,
    faults: Vec<FaultRecord>,
}

impl Run {
    /// Returns a run in which n1 is killed from 1 s to 2 s. `fails` gets a write's node, key and time.
    fn new(fails: impl Fn(u16, &str, u64) -> bool) -> Run {
        let mut builder = HistoryBuilder::new("register", 3);
        for time in (0..LOAD).step_by(20) {
            let key = if time % 40 == 0 { "a" } else { "b" };
            for node in 1..=3 {
                let from = ms(time).0;
                if fails(node, key, time) {
                    builder.write_unknown(node.into(), node, key, 1, from, from + 1, "down");
                } else {
                    builder.write(node.into(), node, key, 1, from, from + 1);
                }
            }
        }
        Run { history: builder.history(), events: Vec::new(), faults: Vec::new() }
            .kill(1_000..2_000)
    }

    fn down(time: Range<u64>) -> Run {
        Run::new(|_, _, at| time.contains(&at))
    }

    /// Adds a kill, after which all nodes catch up at once.
    fn kill(mut self, time: Range<u64>) -> Run {
        let kill =
            fault(self.faults.len() as u32 + 1, "kill", &[1], ms(time.start).0, ms(time.end).0);
        for node in NodeId::first(3) {
            self = self.event(time.end, Event::CaughtUp { fault: kill.id, node });
        }
        self.faults.push(kill);
        self
    }

    fn delay(self, time: Range<u64>) -> Run {
        let mut run = self.kill(time);
        let delay = run.faults.last_mut().unwrap();
        delay.links = vec![Link::to_node(NodeId(1))];
        delay.on_links = OnLinks::Slowed;
        run
    }

    fn event(mut self, at: u64, event: Event) -> Run {
        self.events.push(EventRecord { us: ms(at), event });
        self
    }

    /// Keeps only the writes that were sent outside `time`.
    fn idle(mut self, time: Range<u64>) -> Run {
        let mut builder = HistoryBuilder::new("register", 3);
        for write in self.history.operations.iter().cloned() {
            let Micros(at) = write.invoked.at;
            if !time.contains(&(at / 1_000)) {
                builder.push(
                    write.client.0,
                    write.node.unwrap().0,
                    write.op,
                    write.outcome,
                    false,
                    at,
                    at + 1,
                );
            }
        }
        self.history = builder.history();
        self
    }

    fn first_fault(&self) -> FaultRecord {
        let Run { history, events, faults } = self;
        let load = Window { from: ms(0), to: ms(LOAD) };
        measured_faults(MeasureInput { history, load, events, faults, judgements: &[] }).remove(0)
    }

    fn outage(&self) -> (u64, Option<u64>) {
        in_ms(self.first_fault().unavailable.unwrap())
    }

    fn recovery(&self) -> (u64, Option<u64>) {
        in_ms(self.first_fault().recovered_after.unwrap())
    }
}

fn in_ms(interval: Interval) -> (u64, Option<u64>) {
    (interval.at_least.0 / 1_000, interval.at_most.map(|time| time.0 / 1_000))
}

#[test]
fn an_outage_ends_between_the_last_failure_and_the_first_success() {
    let run = Run::down(1_000..5_000);
    assert_eq!(run.outage(), (3_980, Some(4_000)));
    assert_eq!(run.recovery(), (2_980, Some(3_000)));
}

#[test]
fn an_outage_counts_from_the_start_of_the_injection() {
    let mut run = Run::down(1_000..1_900);
    run.faults[0].in_force = Some(ms(1_900));
    assert_eq!(run.outage(), (880, Some(900)));
}

#[test]
fn a_node_that_stays_down_delays_the_recovery_but_is_no_outage() {
    let run = Run::new(|node, _, at| node == 1 && (1_000..5_000).contains(&at));
    assert_eq!(run.outage(), (0, Some(20)));
    assert_eq!(run.recovery(), (2_980, Some(3_000)));
}

#[test]
fn followers_that_never_serve_do_not_delay_the_recovery() {
    let leader = |at| if at < 1_000 { 1 } else { 2 };
    assert_eq!(Run::new(|node, _, at| node != leader(at)).recovery(), (0, Some(0)));
}

#[test]
fn a_few_responses_do_not_end_an_outage() {
    let relapse = Run::new(|_, _, at| (1_000..2_000).contains(&at) || (3_000..8_000).contains(&at));
    assert_eq!(relapse.recovery(), (5_980, Some(6_000)));

    let trickle = Run::new(|_, _, at| (1_000..8_000).contains(&at) && at % 500 != 0);
    assert_eq!(trickle.recovery(), (5_980, Some(6_000)));
}

#[test]
fn a_late_hiccup_is_not_part_of_the_recovery() {
    assert_eq!(Run::down(8_000..8_300).recovery(), (0, Some(0)));
}

#[test]
fn a_store_that_always_throttles_recovers() {
    assert_eq!(Run::new(|_, _, at| at % 400 >= 100).recovery(), (0, Some(0)));
}

#[test]
fn an_outage_whose_end_was_not_seen_has_no_upper_bound() {
    assert_eq!(Run::down(1_000..LOAD).outage(), (10_980, None));
    assert_eq!(Run::down(1_000..LOAD).recovery(), (9_980, None));

    let ends_at_the_heal = Run::down(0..0).idle(2_100..LOAD);
    assert_eq!(ends_at_the_heal.outage(), (0, None));
    assert_eq!(ends_at_the_heal.recovery(), (0, None));
}

#[test]
fn the_wait_between_the_load_and_the_audit_is_no_outage() {
    let outage = |run: Run| {
        let Run { history, events, faults } = &run;
        let load = Window { from: ms(0), to: ms(4_000) };
        let input = MeasureInput { history, load, events, faults, judgements: &[] };
        in_ms(measured_faults(input)[0].unavailable.unwrap())
    };

    assert_eq!(outage(Run::down(0..0).idle(4_000..11_000)), (0, Some(20)));
    // Writes failed when the load ended, so the store may have been down until the audit.
    assert_eq!(outage(Run::down(3_000..4_000).idle(4_000..11_000)), (980, Some(8_020)));
}

#[test]
fn doubt_lowers_only_the_lower_bound() {
    let down = || Run::down(1_000..8_000);
    let mut backed_off = down();
    backed_off.faults[0].backoff = Some(ms(4_000));

    assert_eq!(down().recovery(), (5_980, Some(6_000)));
    assert_eq!(backed_off.recovery(), (1_980, Some(6_000)));
    assert_eq!(down().delay(2_500..7_000).recovery(), (500, Some(6_000)));
    assert_eq!(down().kill(2_500..7_000).recovery(), (500, Some(6_000)));
    assert_eq!(down().event(5_000, Event::Starved(ms(1_000))).recovery(), (4_980, Some(6_000)));
    assert_eq!(down().idle(3_000..8_000).recovery(), (980, Some(6_000)));
}

#[test]
fn a_new_outage_belongs_to_a_later_kill_but_not_to_a_later_delay() {
    assert_eq!(Run::down(2_500..8_000).kill(2_500..8_000).recovery(), (0, Some(0)));
    assert_eq!(Run::down(2_500..8_000).delay(2_500..8_000).recovery(), (500, Some(6_000)));
}

#[test]
fn a_node_has_not_recovered_until_it_has_caught_up() {
    let mut run = Run::down(0..0);
    run.events[0].us = ms(5_000);
    assert_eq!(run.recovery(), (3_000, Some(3_000)));

    run.events.remove(0);
    assert_eq!(run.recovery(), (10_000, None));

    run.events.clear();
    assert_eq!(run.recovery(), (0, None), "the status has no positions");
}

#[test]
fn the_outage_of_one_group_counts_while_the_others_serve() {
    let mut run = Run::new(|_, key, at| key == "b" && (1_000..5_000).contains(&at));
    for name in ["a", "b"] {
        let group = GroupId::named(name);
        let replicas = vec![ReplicaRecord { group, role: Role::Leader, epoch: None, leader: None }];
        run = run.event(0, Event::Replicas { node: NodeId(1), replicas });
        run = run.event(0, Event::Owner { key: Key::new(name), group, moved_after: None });
    }

    assert_eq!(run.first_fault().unavailable_group, GroupId::named("b"));
    assert_eq!(run.outage(), (3_960, Some(4_000)));
    assert_eq!(run.recovery(), (2_980, Some(3_020)));
}

#[test]
fn a_lost_request_proves_no_outage_but_a_hanging_one_does() {
    let outage = |is_lost| {
        let mut builder = HistoryBuilder::new("register", 3);
        if is_lost {
            builder.write_unknown(1, 1, "a", 1, ms(1_000).0, ms(9_000).0, "timeout");
        } else {
            builder.write(1, 1, "a", 1, ms(1_000).0, ms(9_000).0);
        }
        builder.write(2, 1, "a", 2, ms(9_000).0, ms(9_000).0 + 1);
        Run { history: builder.history(), ..Run::down(0..0) }.outage()
    };

    assert_eq!(outage(true), (0, Some(8_000)));
    assert_eq!(outage(false), (8_000, Some(8_000)));
}

#[test]
fn neither_a_short_fault_nor_an_earlier_outage_hides_a_relapse() {
    assert_eq!(Run::down(3_500..6_000).kill(3_000..3_100).recovery(), (1_000, Some(4_000)));

    let unsteady = Run::new(|_, _, at| (20..900).contains(&at) || (2_500..4_000).contains(&at));
    assert_eq!(unsteady.recovery(), (0, Some(2_000)));
}

#[test]
fn a_failover_is_proven_by_a_new_writer_or_by_a_pause_in_writes() {
    let effect = |run: Run| failover::effect(&run.history, &run.events, ms(1_000));

    let handed_over = Run::new(|node, _, at| node != if at < 1_000 { 1 } else { 2 });
    assert_eq!(effect(handed_over), Effect::Seen("n2 began to acknowledge writes".to_string()));
    assert_eq!(effect(Run::down(1_000..2_000)), Effect::Seen("writes stopped".to_string()));
    assert!(matches!(effect(Run::down(1_000..1_060)), Effect::None(_)));
}

#[test]
fn a_pause_in_writes_is_no_failover_if_the_old_leader_stays() {
    let role = |node, role| Event::Role { node: NodeId(node), role, epoch: None, leader: None };
    let run =
        Run::down(1_000..2_000).event(0, role(1, Role::Leader)).event(0, role(2, Role::Follower));

    let why = "no failover was seen: no node took over from n1".to_string();
    assert_eq!(failover::effect(&run.history, &run.events, ms(1_000)), Effect::None(why));
}
