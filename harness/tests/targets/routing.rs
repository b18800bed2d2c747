//! Tests that clients move to the leader, and follow redirects through the proxies.

use splitbrain_history::Operation;
use splitbrain_history::operation::NodeId;
use splitbrain_runner::evaluate::read_history;

use crate::support::exit_codes::{FAIL, PASS};
use crate::support::toy::Toy;

/// Runs three nodes, asserts that the run passes, and returns its operations except the final ones.
fn load(toy: Toy) -> Vec<Operation> {
    let directory = tempfile::tempdir().unwrap();
    toy.nodes(3).with_positions().run("clients: 7").ends_in(&directory, PASS, &[]);
    let history = read_history(&directory.path().join("runs/latest/only/history.jsonl")).unwrap();
    history.operations.into_vec().into_iter().filter(|operation| !operation.is_final()).collect()
}

fn successes(operations: &[Operation]) -> usize {
    operations.iter().filter(|operation| operation.reply().is_some()).count()
}

#[test]
fn most_operations_succeed_if_only_the_leader_serves() {
    let operations = load(Toy::new().flaw("refuse").run("duration: 4s"));
    assert!(2 * successes(&operations) > operations.len());
    let late = &operations[operations.len() / 2..];
    assert!(NodeId::first(3).all(|node| late.iter().any(|operation| operation.node == Some(node))));
}

#[test]
#[ignore = "long"]
fn the_history_names_the_node_that_answered_a_redirected_operation() {
    for toy in [
        Toy::new().flaw("refuse").target("redirect: /leader"),
        Toy::new().flaw("redirect").target("redirect: location"),
        Toy::new().flaw("refuse").with_driver().target("redirect: driver"),
    ] {
        let mut operations = load(toy);
        operations.retain(|operation| operation.reply().is_some());
        assert!(operations.iter().all(|operation| operation.node == Some(NodeId(1))));
        assert!(operations.iter().any(|operation| operation.via == Some(NodeId(3))));
    }
}

#[test]
#[ignore = "long"]
fn a_partition_of_the_clients_stops_redirected_operations() {
    let toy = Toy::new().flaw("redirect").target("redirect: location").run("duration: 4s");
    let cut = "faults: [{ partition: { isolate: n1, scope: clients, at: 1s, for: 2s } }]";
    let operations = load(toy.run(cut));
    assert!(
        operations.iter().any(|operation| operation.via.is_some() && operation.reply().is_none())
    );
}

fn with_sessions(behavior: &str) -> Toy {
    Toy::new()
        .nodes(3)
        .flaw(&format!("sessions={behavior}"))
        .flaw("slow-replica=0.2")
        .instead_of("local: true }", "local: true, session: session }")
        .instead_of("/read, body: {", r#"/read, body: { seen: "{seen}","#)
        .target("seen: /position")
        .workload("{ sessions: { consistency: session } }")
        .run("duration: 4s")
}

#[test]
fn a_session_that_changes_its_node_shows_that_its_token_is_ignored() {
    with_sessions("ignores").ends(FAIL, &["sessions fail"]);
}

#[test]
#[ignore = "long"]
fn a_session_takes_its_token_to_the_other_node() {
    with_sessions("waits").ends(PASS, &[]);
}
