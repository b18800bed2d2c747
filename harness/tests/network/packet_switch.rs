//! Tests the packet switch as the default network, and stores that cannot talk through it.
//!
//! The toy store replicates through the addresses that we give it. `data_channel.py` adds a
//! connection to a port that the target description doesn't mention.

use crate::support::exit_codes::{ENVIRONMENT, PASS, UNDECIDED};
use crate::support::toy::{COMMAND, Toy};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/programs/data_channel.py");

const CUT: &str = "partition: { isolate: n2, at: 1s, for: 1500ms }";

/// Returns two nodes that send data directly to `host`. We run `check` on that data afterwards.
fn with_data_channel(host: &str, fault: &str, check: &str) -> Toy {
    let script = format!("python3 \"{SCRIPT}\"");
    Toy::new()
        .nodes(2)
        .target(&format!("sidecars: {{ direct: '{script} run {{node}} {{n1.folder}} {host}' }}"))
        .target("after: ['test -s {n1.folder}/arrived']")
        .run("duration: 4s")
        .run(&format!("faults: [{{ {fault} }}]"))
        .run(&format!("checks: {{ direct: '{script} {check} {{n1.folder}}' }}"))
}

#[test]
#[ignore = "long"]
fn data_that_goes_directly_to_another_node_is_partitioned() {
    needs!(Namespaces);
    for host in ["{client.host}", "{client.ipv6}"] {
        with_data_channel(host, CUT, "silent")
            .ends(PASS, &["nothing passed", "network packet switch"]);
    }
}

#[test]
#[ignore = "long"]
fn lost_packets_make_the_sender_retransmit() {
    needs!(Namespaces);
    let loss = "packet: { links: [n2->n1], loss: 20%, duplicate: 20%, at: 500ms, for: 2500ms }";
    with_data_channel("{client.host}", loss, "retransmitted").ends(PASS, &["TCP packets: "]);
}

#[test]
#[ignore = "long"]
fn a_store_that_needs_a_service_of_the_machine_gets_proxies_or_the_cause() {
    needs!(Namespaces);
    let service = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = service.local_addr().unwrap().port();
    let code = format!(
        "import socket, time; socket.create_connection((\\\"127.0.0.1\\\", {port})); time.sleep(600)"
    );
    let store = || Toy::new().target(&format!("sidecars: {{ needs: 'python3 -c \"{code}\"' }}"));

    let cause = format!("could not reach the program at 127.0.0.1:{port}");
    store().target("after: ['sleep 30']").ends(ENVIRONMENT, &[&cause]);

    let path = "proxies (the target names a port at localhost)";
    store().target(&format!("env: {{ SERVICE: 'localhost:{port}' }}")).ends(PASS, &[path]);
}

#[test]
#[ignore = "long"]
fn a_packet_fault_without_packets_has_no_effect() {
    needs!(Namespaces);
    // The followers talk only to n1.
    Toy::new()
        .nodes(3)
        .run("faults: [{ packet: { links: [n2->n3], loss: 50%, at: 500ms, for: 500ms } }]")
        .ends(UNDECIDED, &["NO EFFECT: of 0 packets, none was dropped"]);
}

#[test]
#[ignore = "long"]
fn a_node_that_looks_for_its_peer_at_localhost_is_not_blamed() {
    needs!(Namespaces);
    for host in ["127.0.0.1", "::1"] {
        Toy::new()
            .nodes(2)
            .target(&format!(
                "sidecars: {{ direct: 'python3 \"{SCRIPT}\" run {{node}} {{n1.folder}} {host}' }}"
            ))
            .target("after: ['test -e {n1.folder}/refused']")
            .ends(ENVIRONMENT, &["n2 could not reach n1 at", "links: proxies"]);
    }
}

#[test]
#[ignore = "long"]
fn nodes_can_be_given_the_real_addresses_of_their_peers() {
    needs!(Namespaces);
    Toy::new()
        .nodes(2)
        .command(&COMMAND.replace("others.dial", "others.peer"))
        .run("duration: 4s")
        .run(&format!("faults: [{{ {CUT} }}]"))
        .ends(PASS, &["nothing passed"]);
}

#[test]
fn datagrams_are_lost_duplicated_and_reordered() {
    needs!(Namespaces);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/programs/packets.py");
    let fault = "links: [n2->n1], loss: 15%, duplicate: 15%, reorder: 15%, hold: 50ms";
    Toy::new()
        .nodes(2)
        .target(&format!(
            "sidecars: {{ udp: 'python3 \"{script}\" {{node}} {{n1.folder}} {{n1.peer}}' }}"
        ))
        .target("after: ['test -s {n1.folder}/arrived']")
        .run("duration: 3s")
        .run(&format!("faults: [{{ packet: {{ {fault}, at: 500ms, for: 1s }} }}]"))
        .run(&format!("checks: {{ udp: 'python3 \"{script}\" check {{n1.folder}} -' }}"))
        .ends(PASS, &["UDP packets: "]);
}

#[test]
#[ignore = "long"]
fn nodes_that_call_each_other_at_abstract_sockets_get_the_cause() {
    needs!(Namespaces);
    const LISTEN_AND_CALL: &str = r"
import socket, sys, time
own = socket.socket(socket.AF_UNIX)
own.bind('\0' + sys.argv[1])
own.listen()
while not time.sleep(0.1):
    if socket.socket(socket.AF_UNIX).connect_ex('\0' + sys.argv[2]) == 0:
        open(sys.path[0] + '/connected', 'w')
";
    let calling = |peer| {
        Toy::new()
            .nodes(2)
            .target(&format!("files: {{ call.py: {} }}", serde_json::json!(LISTEN_AND_CALL)))
            .target(&format!("sidecars: {{ call: 'python3 {{folder}}/call.py {{node}} {peer}' }}"))
            .target("after: ['test -e {n1.folder}/connected']")
            .run("duration: 4s")
            .run(&format!("faults: [{{ {CUT} }}]"))
    };

    calling("{node}").ends(PASS, &[]);
    calling("n1").ends(ENVIRONMENT, &["n2 tried to reach n1 at the abstract Unix socket @n1"]);
}
