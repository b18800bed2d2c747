//! The clusters that we model check, and the seeded bugs that model checking finds.

use std::fmt::{self, Write as _};

use stateright::{Checker, Expectation, HasDiscoveries, Model};

use super::{Budget, Cluster, Promise};
use crate::settings::Settings;
use crate::single_leader::tests::*;

struct StateCounts {
    /// Distinct cluster states.
    states: usize,
    /// Distinct single-node states.
    node_states: usize,
    /// The search depth.
    depth: usize,
    /// The first violated property, and the shortest trace to it.
    violation: Option<(Promise, String)>,
    /// The `sometimes` properties that were reached.
    witnessed: Vec<&'static str>,
}

impl fmt::Display for StateCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let StateCounts { states, node_states, depth, .. } = self;
        write!(
            f,
            "{states} states of the cluster, {node_states} of single nodes, {depth} events deep"
        )
    }
}

/// Explores all states, or stops at the first violation.
fn check(cluster: Cluster) -> StateCounts {
    let stop = HasDiscoveries::AnyFailures;
    let checker = cluster.checker().threads(1).finish_when(stop).spawn_bfs().join();
    let mut checked = StateCounts {
        states: checker.unique_state_count(),
        node_states: checker.model().node_states().count(),
        depth: checker.max_depth(),
        violation: None,
        witnessed: Vec::new(),
    };
    for (name, path) in checker.discoveries() {
        let Some(promise) = path.last_state().broken else {
            checked.witnessed.push(name);
            continue;
        };
        let mut way = String::new();
        for action in path.into_actions() {
            writeln!(way, "{}", checker.model().words(action)).expect("memory takes it");
        }
        checked.violation = Some((promise, way));
    }
    checked
}

/// Asserts that no property is violated, and that the interesting states were reached.
fn keeps_every_promise(cluster: Cluster) -> StateCounts {
    let hoped = cluster.properties().into_iter();
    let hoped = hoped.filter(|property| property.expectation == Expectation::Sometimes).count();
    let checked = check(cluster);
    if let Some((promise, way)) = &checked.violation {
        panic!("{promise:?} is broken\n{way}");
    }
    assert_eq!(checked.witnessed.len(), hoped, "in {checked} seen: {:?}", checked.witnessed);
    checked
}

fn raft(overrides: &[&str], bugs: Bugs) -> Settings {
    let overrides: Vec<String> = overrides.iter().map(ToString::to_string).collect();
    let settings = Settings::resolve("raft", &overrides).expect("the settings make sense");
    Settings { bugs, ..settings }
}

/// Asserts that a seeded bug violates this property first.
fn is_found(bug: Bug, budget: Budget, promise: Promise) {
    let settings = raft(&[], Bugs::NONE.with(bug));
    let checked = check(Cluster::new(3, settings, true, budget));
    let found = checked.violation.map(|(promise, _)| promise);
    assert_eq!(found, Some(promise), "{bug:?}: not in {} states", checked.states);
}

/// A write can only be lost with at least two elections.
const TWO: Budget = Budget {
    suspicions: 2,
    heartbeats: 0,
    writes: 0,
    adds: 0,
    removals: 0,
    crashes: 0,
    losses: 0,
    overtakes: 0,
};

#[test]
fn two_nodes_with_slow_disks_are_safe_in_every_order_of_events() {
    let budget = Budget { writes: 1, crashes: 1, ..TWO };
    let checked = keeps_every_promise(Cluster::new(2, raft(&[], Bugs::NONE), false, budget));
    assert!(checked.states > 10_000, "only {checked}");
}

#[test]
fn two_nodes_with_heartbeats_and_a_crash_are_safe_in_every_order_of_events() {
    let budget = Budget { heartbeats: 1, writes: 1, crashes: 1, ..TWO };
    let checked = keeps_every_promise(Cluster::new(2, raft(&[], Bugs::NONE), true, budget));
    assert!(checked.states > 10_000, "only {checked}");
}

#[test]
fn three_nodes_with_two_elections_are_safe_in_every_order_of_events() {
    let checked = keeps_every_promise(Cluster::new(3, raft(&[], Bugs::NONE), true, TWO));
    assert!(checked.states > 50_000, "only {checked}");
}

#[test]
fn removing_a_member_between_two_elections_is_safe_in_every_order_of_events() {
    let budget = Budget { removals: 1, crashes: 1, ..TWO };
    let checked = keeps_every_promise(Cluster::new(2, raft(&[], Bugs::NONE), true, budget));
    assert!(checked.states > 1_000, "only {checked}");
}

/// The first heartbeat probes the new node, and the second sends its entries. Larger clusters take
/// minutes; see `a_check_of_a_given_cluster`.
#[test]
fn adding_a_voter_between_two_elections_is_safe_in_every_order_of_events() {
    let budget = Budget { heartbeats: 2, adds: 1, crashes: 1, ..TWO };
    let checked = keeps_every_promise(Cluster::new(1, raft(&[], Bugs::NONE), false, budget));
    assert!(checked.states > 10_000, "only {checked}");
}

#[test]
fn two_removals_at_once_are_found() {
    let budget = Budget { removals: 2, ..TWO };
    is_found(Bug::ChangeTwiceAtOnce, budget, Promise::LeaderCompleteness);
}

#[test]
fn a_second_vote_in_one_epoch_is_found() {
    is_found(Bug::VoteTwice, TWO, Promise::ElectionSafety);
}

#[test]
fn an_election_by_half_of_the_votes_is_found() {
    is_found(Bug::ElectByHalf, TWO, Promise::ElectionSafety);
}

#[test]
fn an_unpersisted_vote_is_found() {
    let budget = Budget { crashes: 1, ..TWO };
    is_found(Bug::VoteNotPersisted, budget, Promise::ElectionSafety);
}

#[test]
fn a_commit_before_replication_is_found() {
    is_found(Bug::AcknowledgeBeforeReplication, TWO, Promise::StateMachineSafety);
}

#[test]
fn following_an_earlier_epoch_is_found() {
    is_found(Bug::AcceptLowerEpoch, TWO, Promise::LeaderCompleteness);
}

/// Run this by hand. `SPLITBRAIN_MODEL="3 prompt suspicions=2 writes=1"` gives the number of nodes,
/// `prompt` or `slow` disks, and the budget.
#[test]
#[ignore = "its cluster comes from the environment"]
fn a_check_of_a_given_cluster() {
    let given = std::env::var("SPLITBRAIN_MODEL").expect("SPLITBRAIN_MODEL is set");
    let mut words = given.split(' ');
    let nodes = words.next().and_then(|nodes| nodes.parse().ok()).expect("how many nodes");
    let prompt = match words.next() {
        Some("prompt") => true,
        Some("slow") => false,
        other => panic!("expected prompt or slow, got {other:?}"),
    };
    let mut budget = Budget::default();
    for word in words {
        let (kind, count) = word.split_once('=').expect("a kind and how much of it");
        let count = count.parse().expect("a number");
        *match kind {
            "suspicions" => &mut budget.suspicions,
            "heartbeats" => &mut budget.heartbeats,
            "writes" => &mut budget.writes,
            "adds" => &mut budget.adds,
            "removals" => &mut budget.removals,
            "crashes" => &mut budget.crashes,
            "losses" => &mut budget.losses,
            "overtakes" => &mut budget.overtakes,
            other => panic!("nothing of this kind happens: {other}"),
        } = count;
    }
    let checked = keeps_every_promise(Cluster::new(nodes, raft(&[], Bugs::NONE), prompt, budget));
    #[expect(clippy::print_stdout, reason = "the figure that is written down")]
    {
        println!("{checked}");
    }
}
