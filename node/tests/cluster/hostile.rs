//! Real nodes under hostile clients, hostile peers and a hanging disk.

use std::fs;
use std::io::Write;
use std::net::TcpStream;

use nix::sys::signal::Signal;

use crate::rig::Cluster;

fn frame(payload: &[u8]) -> Vec<u8> {
    let (length, checksum) = (payload.len() as u32, crc32c::crc32c(payload));
    [&length.to_le_bytes()[..], &checksum.to_le_bytes(), payload].concat()
}

/// Connects to n1's peer port, posing as another node.
fn connect_as(cluster: &Cluster, from: u16) -> TcpStream {
    // The FNV-1a hashes for the cluster name "test" and the model "leaders=one", and no members.
    let id = (0xf9e6_e6ef_197c_2b25_u64, 0x84e2_283c_75c9_e8ec_u64, None::<u64>);
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], 1));
    let hello = (*b"SPLITNET", 10_u16, id, from, 1_u16, address, address);
    let mut stream = TcpStream::connect((cluster.address.as_str(), 22001)).expect("n1 listens");
    let hello = postcard::to_allocvec(&hello).expect("it encodes");
    stream.write_all(&frame(&hello)).expect("the hello is sent");
    stream
}

fn peak_memory_mib(cluster: &Cluster) -> u64 {
    let pid = cluster.nodes[0].as_ref().expect("n1 runs").id();
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("n1 runs");
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
    peak.expect("its peak memory").trim().parse::<u64>().expect("a number") >> 10
}

#[test]
fn stalled_frames_on_all_connections_take_little_memory_and_do_not_lock_peers_out() {
    let mut cluster = Cluster::start(&[]);
    cluster.wait_until_equal();
    connect_as(&cluster, 9).write_all(&frame(&[0xff; 50])).expect("it is sent");
    cluster.wait_for("the rejection", || cluster.logs().contains("REJECTED").then_some(()));
    cluster.kill_node(2);
    cluster.kill_node(3);
    let announce_16_mib = |_| {
        let mut stream = connect_as(&cluster, 9);
        // The node may have refused the connection.
        let _ = stream.write_all(&[0, 0, 0, 1, 0, 0, 0, 0, 7]);
        stream
    };
    let _stalled: Vec<TcpStream> = (0..300).map(announce_16_mib).collect();
    cluster.start_node(2);
    cluster.write(1, "k", "1");
    assert!(peak_memory_mib(&cluster) < 300, "{} MiB", peak_memory_mib(&cluster));
}

#[test]
fn stalled_uploads_use_up_the_budget_of_large_requests_but_small_ones_are_served() {
    let cluster = Cluster::start(&[]);
    cluster.wait_until_equal();
    let announce_1_mib = |_| {
        let mut stream = TcpStream::connect((cluster.address.as_str(), 21001)).expect("n1 listens");
        let head = "PUT /kv/k HTTP/1.1\r\nhost: n1\r\ncontent-length: 1048576\r\n\r\n{";
        stream.write_all(head.as_bytes()).expect("it is sent");
        stream
    };
    let stalled: Vec<TcpStream> = (0..140).map(announce_1_mib).collect();
    let large = "v".repeat(20_000);
    cluster.wait_for("a large request to be refused", || {
        let (_, body) = cluster.ask(1, "PUT /kv/k", &format!("{{\"value\":\"{large}\"}}"))?;
        (body["error"] == "overloaded" && body["definite"] == true).then_some(())
    });
    cluster.write(1, "k", "small");
    drop(stalled);
    cluster.write(1, "k", &large);
}

#[test]
fn a_node_that_truncates_its_log_keeps_answering_while_its_disk_hangs() {
    let mut cluster = Cluster::start(&["--profile", "async", "--set", "demote=on-contact"]);
    let orders = cluster.dir.path().join("orders");
    fs::create_dir(&orders).expect("a directory");
    cluster.wait_until_equal();
    cluster.kill_node(1);
    let peers = [2, 3].map(|node| format!("--peer=n{node}={}:2200{node}", cluster.address));
    cluster.start_with(1, [&peers[..], &[format!("--disk-faults={}", orders.display())]].concat());
    cluster.wait_for("n1 to lead", || {
        cluster.ask(1, "POST /promote", "");
        (cluster.leader_of_equals() == 1).then_some(())
    });
    cluster.kill_node(2);
    cluster.kill_node(3);
    cluster.write(1, "doomed", "1");
    fs::write(orders.join("new"), r#"{"version":1,"stall-syncs":true}"#).expect("it is written");
    fs::rename(orders.join("new"), orders.join("orders")).expect("it is renamed");
    cluster.signal(1, Signal::SIGSTOP);
    cluster.start_node(2);
    cluster.start_node(3);
    cluster.write(2, "other", "1");
    cluster.signal(1, Signal::SIGCONT);
    cluster.wait_for("a status after the truncation", || {
        (cluster.status(1)?["truncated"].as_u64()? > 0).then_some(())
    });
}
