//! What the final audit must notice besides the flaws of the matrix: faults at the very end of
//! the load, and nodes that refuse only some requests.

use crate::broken_stores::{FAIL, PASS, Toy, UNDECIDED};

/// Returns a store whose last node is down until the load has ended.
fn killed_until_the_end(nodes: u16) -> Toy {
    let kill = format!("faults: [{{ kill: {{ node: n{nodes}, at: 2s, for: 1s }} }}]");
    Toy::new().nodes(nodes).target("timeouts: { settle: 5s }").run("duration: 3s").run(&kill)
}

#[test]
fn writes_that_are_dropped_only_after_the_load_has_ended_are_lost() {
    killed_until_the_end(1).flaw("drops-after-restart").ends(FAIL, &["lost"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_write_to_a_retired_key_must_take_effect() {
    for workload in ["register", "counter"] {
        let toy = Toy::new().target("timeouts: { settle: 5s }").workload(workload);

        toy.flaw("drops-rewrites=[rn].-[1-9]").ends(FAIL, &["write of the audit was missing"]);
    }
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn each_kind_of_write_of_the_audit_must_take_effect() {
    for (workload, kind) in [("register", "compare-and-set"), ("deletes", "delete")] {
        let toy = Toy::new().target("timeouts: { settle: 5s }").workload(workload);

        toy.flaw(&format!("drops-in-audit={kind}")).ends(FAIL, &["write of the audit was missing"]);
    }
}

#[test]
fn one_stale_read_of_the_audit_fails_a_linearizable_store() {
    let toy = Toy::new().workload("register").flaw("stale-once-in-audit");

    toy.ends(FAIL, &["a read of the audit was stale"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_write_of_the_audit_does_not_repair_a_key_for_another_kind_of_write() {
    for (workload, kind) in [("register", "compare-and-set"), ("deletes", "delete")] {
        let toy = killed_until_the_end(1).workload(workload);

        toy.flaw(&format!("stuck-after-restart={kind}")).ends(FAIL, &["not-loaded"]);
    }
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_pass_says_that_only_one_kind_of_write_can_reach_a_key_first() {
    killed_until_the_end(1).workload("register").ends(PASS, &["Not checked:", "write-order"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_replica_that_is_behind_while_another_node_is_down_is_no_divergence() {
    for toy in [Toy::new(), Toy::new().with_positions()] {
        let toy = toy.nodes(3).flaw("slow-replica=1.5").flaw("panic-after-pause");
        let toy = toy.run("faults: [{ pause: { node: n3, at: 500ms, for: 200ms } }]");

        let report = toy.ends(FAIL, &["no-crash"]);
        assert!(!report.contains("divergence"), "{report}");
    }
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn an_append_of_the_audit_must_keep_the_older_elements() {
    let toy = killed_until_the_end(1).workload("append").flaw("replaces-in-audit");

    toy.ends(FAIL, &["an older element was missing"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_compare_and_set_must_still_create_keys() {
    let toy = killed_until_the_end(1).workload("register").flaw("no-creation-after-restart");

    toy.ends(FAIL, &["no node served an operation", "no-index"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_store_that_can_create_no_more_keys_does_not_serve() {
    let toy = Toy::new().target("timeouts: { settle: 5s }").flaw("keys-max=14");

    toy.ends(FAIL, &["a key accepted no write", "index-full"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn one_element_that_is_listed_but_has_moved_to_another_key_does_not_pass() {
    killed_until_the_end(1)
        .workload("set")
        .flaw("renames-entry=8")
        .ends(FAIL, &["a listed element was not at its key"]);
}

/// Returns a store that hides an element of a set, or a register that the load writes once and never reads.
fn with_a_follower_that_hides_a_key() -> Toy {
    Toy::new().nodes(2).with_positions().target("timeouts: { settle: 5s }").flaw("hides=.+[-0]2")
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_follower_must_return_each_listed_element_by_its_key() {
    with_a_follower_that_hides_a_key().workload("set").ends(FAIL, &["not at its key"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_follower_must_end_with_the_answers_of_the_leader_even_if_stale_reads_are_allowed() {
    with_a_follower_that_hides_a_key()
        .run("consistency: sequential")
        .ends(FAIL, &["two nodes answered a read differently"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_follower_must_serve_every_key_also_in_a_run_without_faults() {
    with_a_follower_that_hides_a_key()
        .flaw("hides-with=corrupt")
        .ends(FAIL, &["n2 did not serve", "corrupt"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_pass_names_a_follower_that_refuses_a_key_for_a_usual_reason() {
    with_a_follower_that_hides_a_key()
        .flaw("throttles")
        .flaw("hides-with=slow-down")
        .ends(PASS, &["node-reads", "at n2"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_pass_says_that_followers_answered_no_final_read() {
    let toy = Toy::new().nodes(2).with_positions().flaw("refuse");

    toy.ends(PASS, &["only one node answered"]);
}

/// Returns a store whose followers refuse some final lists, and then omit an element.
fn with_short_lists_after(refusals: u32) -> Toy {
    let toy = Toy::new().nodes(3).with_positions().target("timeouts: { settle: 5s }");
    toy.workload("{ set: { lists: 0 } }").flaw(&format!("short-lists={refusals}"))
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_follower_that_refuses_a_final_read_once_is_asked_again() {
    with_short_lists_after(1).ends(FAIL, &["two nodes answered a read differently"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_follower_that_answers_a_final_read_only_when_it_is_probed_is_still_compared() {
    with_short_lists_after(5).ends(FAIL, &["two nodes answered a read differently"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_pass_names_the_elements_that_were_not_read_by_their_keys() {
    Toy::new().workload("{ set: { key-reads: 3 } }").ends(PASS, &["beyond 3 elements of a list"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_follower_that_never_read_an_element_by_its_key_is_not_blamed() {
    let toy = Toy::new().nodes(2).with_positions().workload("set").flaw("refuse-reads");

    toy.ends(PASS, &["where they did not work before the load"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_follower_that_cannot_read_a_retired_key_does_not_serve() {
    killed_until_the_end(2)
        .with_positions()
        .flaw("refuse-after-restart=r.-[1-4]")
        .ends(FAIL, &["n2 did not serve", "unreadable"]);
}

#[test]
#[cfg_attr(not(long_tests), ignore = "long")]
fn followers_are_not_blamed_for_a_refusal_that_the_description_does_not_list() {
    killed_until_the_end(3)
        .workload("{ register: { keys: 2 } }")
        .with_positions()
        .flaw("refuse")
        .instead_of("      create: {}\n", "")
        .instead_of("status: 503", "status: 599")
        .run("rate: 200")
        .ends(UNDECIDED, &["serving held", "nodes NOT ENOUGH"]);
}
