//! Tests which reactions to a failed sync can pass.

use crate::support::exit_codes::{FAIL, PASS};
use crate::support::toy::Toy;

/// Returns a store that shows `reaction` when its syncs fail. See `sync_log` in `toy_store.py`.
fn after_failed_sync(reaction: &str) -> Toy {
    Toy::new()
        .command("python3 toy_store.py {node} {client} {peer} --flaw data-directory={data}")
        .flaw(&format!("syncs={reaction}"))
        .workload("set")
        .run("duration: 60s")
        .run("stop: after-faults")
        .run("faults: [{ disk-error: { node: n1, on: syncs, at: 1s, for: 1s } }]")
}

#[test]
fn a_node_that_aborts_is_restarted_and_quoted() {
    needs!(Fuse);
    let note = "n1 stopped (signal SIGABRT) after a disk error, and was restarted";
    after_failed_sync("SIGABRT").ends(PASS, &[note, "cannot sync the log"]);
}

#[test]
#[ignore = "long"]
fn a_node_that_refuses_writes_or_connections_is_restarted() {
    needs!(Fuse);
    for reaction in ["read-only", "close"] {
        after_failed_sync(reaction).ends(PASS, &["n1 refused requests after a disk error"]);
    }
}

#[test]
#[ignore = "long"]
fn a_segmentation_fault_and_a_silent_hang_fail() {
    needs!(Fuse);
    after_failed_sync("SIGSEGV").ends(FAIL, &["no-crash BROKEN", "SIGSEGV"]);
    after_failed_sync("hang").target("timeouts: { settle: 5s }").ends(FAIL, &["gate serving"]);
}

#[test]
#[ignore = "long"]
fn a_node_that_cannot_restart_fails() {
    needs!(Fuse);
    let toy = after_failed_sync("SIGABRT").flaw("broken-after-restart");
    toy.target("timeouts: { start: 10s, settle: 5s }").ends(FAIL, &["came-back BROKEN"]);
}

#[test]
#[ignore = "long"]
fn an_exit_on_the_healed_disk_is_a_crash() {
    needs!(Fuse);
    let toy = after_failed_sync("1").flaw("exits-after-restart");
    toy.target("timeouts: { settle: 5s }").ends(FAIL, &["no-crash BROKEN", "the log is damaged"]);
}

#[test]
fn a_node_that_ignores_the_error_loses_writes() {
    needs!(Fuse);
    after_failed_sync("ignore").fails_for("lost-write");
}

#[test]
fn an_abort_for_corrupted_memory_is_no_safe_stop() {
    needs!(Fuse);
    after_failed_sync("corrupt").ends(FAIL, &["no-crash BROKEN", "realloc(): invalid pointer"]);
}

#[test]
#[ignore = "long"]
fn an_exit_is_no_safe_stop_if_no_call_has_failed() {
    needs!(Fuse);
    // The store never syncs, and exits for a reason of its own while its syncs would fail.
    let faults = "faults: [{ pause: { node: n1, at: 500ms, for: 100ms } }, \
                  { disk-error: { node: n1, on: syncs, at: 700ms, for: 3s } }]";
    Toy::new()
        .command("python3 toy_store.py {node} {client} {peer} --flaw data-directory={data}")
        .flaw("exit-after-pause=1")
        .run("duration: 4s")
        .run(faults)
        .ends(FAIL, &["no-crash BROKEN"]);
}
