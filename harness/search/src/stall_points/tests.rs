//! Tests a sweep's points and plans, without starting any processes.

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, EventRecord, RunResult};

use super::points::{IN_TURN, Victim};
use super::*;
use crate::subject::Given;
use crate::testing::{full, small, subject};

fn point(text: &str) -> Point {
    Point::parse(text).unwrap()
}

/// Returns the points for a recording in which the leader ran two functions, and a follower one.
fn recorded_points(victims: &[Victim], functions: &[&str]) -> Vec<String> {
    let ran = |(is_leader, function): (bool, &str)| EventRecord {
        us: Micros(0),
        event: Event::FunctionRan { node: NodeId(1), is_leader, function: function.to_string() },
    };
    let recording = [(true, "parse_header"), (false, "apply_entry"), (true, "apply_entry")];
    let scope = Scope {
        functions: functions.iter().map(|name| name.to_string().try_into().unwrap()).collect(),
        rounds: None,
        part: None,
        budget: Duration::MAX,
        until_failure: false,
    };

    let points = points::from_recording(&recording.map(ran), victims, &scope, Seed(1));
    points.iter().map(Point::to_string).collect()
}

#[test]
fn replication_functions_come_first_and_only_in_the_roles_that_ran_them() {
    assert_eq!(
        recorded_points(&[Victim::Leader, Victim::Follower], &[]),
        ["leader at apply_entry", "follower at apply_entry", "leader at parse_header"]
    );
    assert_eq!(recorded_points(&[Victim::Random], &["apply_*"]), ["random at apply_entry"]);
}

#[test]
fn a_point_is_blamed_only_if_it_fails_alone() {
    let header = Header::new(Kind::StallSweep, String::new(), String::new(), Seed(1));
    let mut log = Log::open(header, None).unwrap();
    for (result, parts) in [
        (RunResult::Fail, &[IN_TURN, "leader at a", "leader at b", "leader at c"][..]),
        (RunResult::Fail, &["leader at a"]),
        (RunResult::Pass, &["leader at b"]),
    ] {
        let trial = Trial::new(String::new(), result, String::new());
        log.trials
            .push(Trial { parts: parts.iter().map(|part| part.to_string()).collect(), ..trial });
    }

    let tally = Tally::from_log(&log);
    let outcome = |function| tally.row(&point(&format!("leader at {function}"))).outcome;
    assert_eq!(
        ["a", "b", "c", "d"].map(outcome),
        [
            StallOutcome::Failed,
            StallOutcome::Passed,
            StallOutcome::Undecided,
            StallOutcome::NotTried
        ]
    );
}

#[test]
fn a_role_whose_pause_is_excepted_is_not_stalled() {
    let keys = "explore: { guarantees: [{ except: { pause of leader: it has a lease } }] }";
    let mut store = full();
    store.general.explore = small(keys).general.explore;
    let subject = subject(store, Given::default());

    let planner = Planner::new(&subject).unwrap();

    assert_eq!(planner.victims, [Victim::Follower]);
    assert!(planner.left_out[0].contains("it has a lease"), "{:?}", planner.left_out);
    assert!(!planner.has_failover());
}

#[test]
fn a_plan_stalls_each_of_its_points() {
    let subject = subject(full(), Given::default());
    let points = ["leader at a", "follower at b"].map(point);

    let plan = Planner::new(&subject).unwrap().stalls("a", &points, Time::from_secs(1)).unwrap();

    let planned = plan.faults.iter().filter_map(|planned| Point::from_fault(&planned.fault));
    assert_eq!(planned.collect::<Vec<_>>(), points);
}
