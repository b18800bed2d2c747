//! Tests clusters with several kinds of nodes, named ports, and UDP between namespaces.

use crate::support::exit_codes::PASS;
use crate::support::toy::Toy;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/programs/datagrams.py");

/// The router is not an HTTP server, so the run fails if we send it an operation or ask for its
/// position.
#[test]
fn a_node_without_clients_and_data_runs_its_own_command() {
    let router = "{ name: router, nodes: 1, clients: false, data: false, ready: { log: router n3 }, \
                  run: 'sh -c \"echo {kind} {node}; exec sleep 600\"' }";
    Toy::new()
        .nodes(3)
        .command("python3 toy_store.py {node} {client} {log-port} n1={n1.log-port.dial}")
        .with_positions()
        .target("ports: [log-port]")
        .target(&format!("kinds: [{{ name: server }}, {router}]"))
        .run("duration: 3s")
        .run("faults: [{ partition: { isolate: n2, at: 1s, for: 1s } }]")
        .ends(PASS, &["nothing passed"]);
}

/// Runs two nodes that send each other numbered datagrams, and checks what arrived at each.
fn with_datagrams(fault: &str, at_n1: &str, at_n2: &str, expected: &[&str]) {
    let script = format!("python3 \"{SCRIPT}\"");
    Toy::new()
        .nodes(2)
        .target("links: namespaces")
        .target("ports: [gossip]")
        .target(&format!("sidecars: {{ udp: '{script} send {{folder}} {{gossip}} {{next.gossip}}' }}"))
        .target("after-each: ['test -e {folder}/answered']")
        .run("duration: 4s")
        .run(&format!("faults: [{fault}]"))
        .run(&format!(
            "checks: {{ n1: '{script} {at_n1} {{n1.folder}}', n2: '{script} {at_n2} {{n2.folder}}' }}"
        ))
        .ends(PASS, expected);
}

#[test]
#[ignore = "long"]
fn a_one_way_partition_drops_datagrams_in_one_direction() {
    needs!(Namespaces);
    let fault = "{ partition: { links: [n2->n1], at: 1s, for: 1500ms } }";
    with_datagrams(fault, "gap", "complete", &["packets, nothing passed"]);
}

#[test]
#[ignore = "long"]
fn a_delay_makes_datagrams_late_and_loses_none() {
    needs!(Namespaces);
    let fault = "{ delay: { node: n2, by: 300ms, at: 1s, for: 1500ms } }";
    with_datagrams(fault, "late", "late", &[]);
}

#[test]
#[ignore = "long"]
fn a_packet_fault_drops_datagrams_in_one_direction() {
    needs!(Namespaces);
    let fault = "{ packet: { links: [n2->n1], loss: 40%, at: 1s, for: 1500ms } }";
    with_datagrams(fault, "gap", "complete", &["UDP packets: "]);
}
