//! Tests what the final audit must notice beyond the flaws in the matrix: faults at the very end of
//! the workload, and nodes that reject only some requests.

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED};
use crate::support::toy::Toy;

/// Returns a store whose last node is down until the planned duration is over.
fn killed_until_the_end(nodes: u16) -> Toy {
    let kill = format!("faults: [{{ kill: {{ node: n{nodes}, at: 2s, for: 1s }} }}]");
    Toy::new().nodes(nodes).target("timeouts: { settle: 5s }").run("duration: 3s").run(&kill)
}

#[test]
#[ignore = "long"]
fn writes_that_are_dropped_only_after_the_planned_duration_are_lost() {
    killed_until_the_end(1).flaw("drops-after-restart").fails_for("lost-write");
}

#[test]
#[ignore = "long"]
fn a_write_to_a_retired_key_must_take_effect() {
    for workload in ["register", "counter"] {
        let toy = Toy::new().target("timeouts: { settle: 5s }").workload(workload);

        toy.flaw("drops-rewrites=(r|num).-[1-9]").fails_for("lost-write");
    }
}

#[test]
fn one_stale_read_of_the_audit_fails_a_linearizable_store() {
    let toy = Toy::new().workload("register").flaw("stale-once-in-audit");

    toy.fails_for("stale-read");
}

#[test]
#[ignore = "long"]
fn a_write_of_the_audit_does_not_repair_a_key_for_another_kind_of_write() {
    for (workload, kind) in [("register", "compare-and-set"), ("deletes", "delete")] {
        let toy = killed_until_the_end(1).workload(workload);

        toy.flaw(&format!("stuck-after-restart={kind}")).ends(FAIL, &["not-loaded"]);
    }
}

#[test]
#[ignore = "long"]
fn a_replica_that_is_behind_while_another_node_is_down_is_no_divergence() {
    for toy in [Toy::new(), Toy::new().with_positions()] {
        let toy = toy.nodes(3).flaw("slow-replica=1.5").flaw("panic-after-pause");
        let toy = toy.run("faults: [{ pause: { node: n3, at: 500ms, for: 200ms } }]");

        let report = toy.ends(FAIL, &["no-crash BROKEN"]);
        assert!(!report.contains("divergence"), "{report}");
    }
}

#[test]
#[ignore = "long"]
fn an_append_of_the_audit_must_keep_the_older_elements() {
    let toy = killed_until_the_end(1).workload("append").flaw("replaces-in-audit");

    toy.fails_for("lost-write");
}

#[test]
#[ignore = "long"]
fn a_store_that_can_create_no_more_keys_does_not_serve() {
    let toy = Toy::new().target("timeouts: { settle: 5s }").flaw("keys-max=6");

    toy.ends(FAIL, &["a key accepted no write", "index-full"]);
}

#[test]
#[ignore = "long"]
fn one_element_that_has_moved_to_another_key_does_not_pass() {
    killed_until_the_end(1)
        .workload("{ set: { by-key: true } }")
        .flaw("renames-entry=8")
        .fails_for("lost-write");
}

/// Returns a store that hides one set element, or one register that the workload writes once and
/// never reads.
fn with_a_follower_that_hides_a_key() -> Toy {
    Toy::new().nodes(2).with_positions().target("timeouts: { settle: 5s }").flaw("hides=.+[-0]2")
}

#[test]
#[ignore = "long"]
fn a_follower_must_return_each_element_by_its_key() {
    with_a_follower_that_hides_a_key()
        .workload("{ set: { by-key: true, elements: 30 } }")
        .ends(FAIL, &["stale"]);
}

#[test]
#[ignore = "long"]
fn a_follower_must_end_with_the_answers_of_the_leader_even_if_stale_reads_are_allowed() {
    with_a_follower_that_hides_a_key()
        .run("consistency: sequential")
        .ends(FAIL, &["sequential fail"]);
}

#[test]
#[ignore = "long"]
fn a_follower_must_serve_every_key_also_in_a_run_without_faults() {
    with_a_follower_that_hides_a_key()
        .flaw("hides-with=corrupt")
        .ends(FAIL, &["a key could not be read", "at n2", "corrupt"]);
}

#[test]
#[ignore = "long"]
fn a_usual_refusal_does_not_excuse_an_unreadable_key() {
    with_a_follower_that_hides_a_key()
        .flaw("throttles")
        .flaw("hides-with=slow-down")
        .ends(FAIL, &["the last attempt at n2 was `read", "`: slow-down"]);
}

#[test]
#[ignore = "long"]
fn followers_may_refuse_everything_by_design() {
    let toy = Toy::new().nodes(2).with_positions().flaw("refuse");

    toy.ends(PASS, &["serving held"]);
}

/// Returns a store whose followers reject the first few final list requests, and then omit an
/// element.
fn with_short_lists_after(refusals: u32) -> Toy {
    let toy = Toy::new().nodes(3).with_positions().target("timeouts: { settle: 5s }");
    toy.workload("{ set: { lists: 0 } }").flaw(&format!("short-lists={refusals}"))
}

#[test]
#[ignore = "long"]
fn a_follower_that_refuses_a_final_read_at_first_is_asked_again() {
    with_short_lists_after(5).fails_for("stale-read");
}

#[test]
#[ignore = "long"]
fn a_follower_that_cannot_read_a_retired_key_does_not_serve() {
    // The audit samples the keys at even steps, so we break enough neighbors for any step.
    killed_until_the_end(2)
        .with_positions()
        .flaw("refuse-after-restart=r0-1.?")
        .ends(FAIL, &["a key could not be read", "at n2", "unreadable"]);
}

#[test]
#[ignore = "long"]
fn followers_are_not_blamed_for_a_refusal_that_the_description_does_not_list() {
    killed_until_the_end(3)
        .workload("{ register: { keys: 2 } }")
        .with_positions()
        .flaw("refuse")
        .instead_of("      create: {}\n", "")
        .instead_of("status: 503", "status: 599")
        .run("rate: 200")
        .ends(UNDECIDED, &["serving held", "nodes UNKNOWN"]);
}

#[test]
#[ignore = "long"]
fn a_compare_and_set_of_the_audit_must_take_effect() {
    let toy = Toy::new().workload("{ register: { compare-and-sets: 50 } }");

    toy.flaw("drops-in-audit=compare-and-set").fails_for("lost-write");
}

#[test]
#[ignore = "long"]
fn a_node_that_serves_one_request_in_eight_does_not_serve() {
    killed_until_the_end(2).flaw("flaky-after-restart").ends(FAIL, &["n2 served", "broken-pipe"]);
}

#[test]
fn the_final_restart_shows_writes_that_are_only_in_memory() {
    let toy =
        Toy::new().workload("set").target("survives: kill").target("timeouts: { settle: 5s }");

    toy.flaw("memory-only=15-20").ends(FAIL, &["5 lost writes"]);
}

#[test]
#[ignore = "long"]
fn a_cluster_must_recover_from_the_final_restart() {
    let toy = Toy::new().target("survives: kill").target("timeouts: { start: 10s, settle: 5s }");

    toy.flaw("broken-after-restart").ends(FAIL, &["came-back BROKEN", "after the final restart"]);
}

#[test]
#[ignore = "long"]
fn only_a_run_with_the_final_restart_is_called_durable() {
    Toy::new().target("survives: kill").ends(PASS, &["durable held"]);
    Toy::new().flaw("memory-only=15-20").ends(PASS, &["NOT CHECKED durable"]);
}

#[test]
#[ignore = "long"]
fn a_follower_may_learn_of_a_commit_from_the_next_entry() {
    for toy in [Toy::new(), Toy::new().with_positions()] {
        toy.nodes(2).flaw("lazy-replica").ends(PASS, &["agreement pass"]);
    }
}

#[test]
#[ignore = "long"]
fn a_duration_that_is_too_short_for_the_evidence_is_extended() {
    Toy::new().run("rate: 10").run("duration: 1s").ends(PASS, &[]);
}
