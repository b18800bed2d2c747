//! Tests that a network fault only counts if no traffic bypasses it.
//!
//! The toy store replicates through the proxies, so every partition here holds back some bytes.
//! `side_channel.py` adds traffic that takes another path. Namespaces would prevent that, so we
//! turn them off.

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, UNDECIDED};
use crate::support::toy::Toy;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/programs/side_channel.py");

const CUT: &str = "faults: [{ partition: { isolate: n2, at: 1s, for: 700ms } }]";

fn pair() -> Toy {
    Toy::new().nodes(2).target("links: proxies").run("duration: 3s")
}

fn with_side_channel(way: &str, address: &str) -> Toy {
    let line = format!("python3 \"{SCRIPT}\" {way} {{node}} {address} {{peer}}");
    pair().target(&format!("sidecars: {{ side: '{line}' }}"))
}

#[test]
fn a_long_lived_connection_past_the_proxies_is_reported() {
    with_side_channel("lasting", "{n1.peer}")
        .run(CUT)
        .ends(UNDECIDED, &["NO EFFECT: n2 talked to n1 directly (TCP, 127.", "{NODE.dial}"]);
}

#[test]
#[ignore = "long"]
fn short_connections_past_the_proxies_are_found() {
    with_side_channel("instant", "{n1.peer}").run(CUT).ends(UNDECIDED, &["bypassing the proxies"]);
}

#[test]
#[ignore = "long"]
fn a_unix_socket_between_nodes_is_found() {
    with_side_channel("unix", "-").run(CUT).ends(UNDECIDED, &["n2 talked to n1 directly (Unix"]);
}

#[test]
#[ignore = "long"]
fn udp_past_the_proxies_is_found() {
    with_side_channel("udp", "{n1.peer}").run(CUT).ends(UNDECIDED, &["accepts UDP", "only TCP"]);
}

#[test]
#[ignore = "long"]
fn udp_to_a_proxy_is_reported_instead_of_other_advice() {
    let report = with_side_channel("udp", "{n1.dial}")
        .target("timeouts: { settle: 3s }")
        .flaw("read-only-after=40")
        .ends(ENVIRONMENT, &["n2 sent UDP to n1, which was dropped"]);
    assert!(!report.contains("longer `duration`"), "{report}");
}

#[test]
#[ignore = "long"]
fn calls_within_a_node_and_an_idle_connection_are_no_bypass() {
    let own = format!("python3 \"{SCRIPT}\" short {{node}} {{n1.dial}}");
    let idle = format!("python3 \"{SCRIPT}\" idle {{node}} {{n1.client}}");
    Toy::new()
        .nodes(2)
        .target("links: proxies")
        .target(&format!("sidecars: {{ own: '{own}', idle: '{idle}' }}"))
        // The cluster only becomes ready once the idle connection has been used.
        .target("after: [{ command: 'test -e {n2.folder}/../idle-2/joined' }]")
        .run("duration: 7s")
        // If n2 is waiting for responses when the partition starts, it sends nothing until its 2 s
        // timeout.
        .run("faults: [{ partition: { isolate: n2, at: 1s, for: 4s } }]")
        .ends(PASS, &[]);
}

#[test]
#[ignore = "long"]
fn a_daemon_that_a_command_leaves_behind_is_a_bypass() {
    needs!(Namespaces);
    // The first daemon connects while its command is still running. Only a proxy can see the second
    // daemon's connections.
    let cases = [(pair(), "lasting"), (Toy::new().nodes(2).run("duration: 3s"), "short")];
    for (toy, way) in cases {
        let daemon = format!("python3 \"{SCRIPT}\" {way} - {{n1.client}} &");
        toy.target(&format!("files: {{ daemon.sh: '{daemon} sleep 0.3' }}"))
            .target("after: ['sh {folder}/daemon.sh']")
            .run(CUT)
            .ends(UNDECIDED, &["NO EFFECT: process ", "which belongs to no node, talked to n1"]);
    }
}

#[test]
#[ignore = "long"]
fn a_bypass_is_irrelevant_without_network_faults() {
    with_side_channel("lasting", "{n1.peer}")
        .run("faults: [{ pause: { node: n2, at: 1s, for: 300ms } }]")
        .ends(PASS, &[]);
}

#[test]
#[ignore = "long"]
fn a_driver_that_calls_a_node_directly_evades_a_cut_of_clients() {
    pair()
        .target(&format!("driver: 'python3 \"{SCRIPT}\" driver - {{n1.client}}'"))
        .run("faults: [{ partition: { isolate: n1, scope: clients, at: 500ms, for: 500ms } }]")
        .ends(UNDECIDED, &["the driver completed operations at n1, bypassing the proxies"]);
}

#[test]
#[ignore = "long"]
fn a_fault_on_several_nodes_must_affect_each() {
    Toy::new()
        .nodes(3)
        // n3 believes that it is n1, so it talks to no other node.
        .command("sh {folder}/start.sh {client} {peer} [{others.node}={others.dial}...]")
        .target(r#"files: { start.sh: 'exec python3 ../../../../../toy_store.py $(echo {node} | tr 3 1) "$@"' }"#)
        .run("faults: [{ delay: { node: all, by: 5ms, at: 500ms, for: 1s } }]")
        .ends(FAIL, &["NO EFFECT: nothing was delayed between n3 and other nodes"]);
}
