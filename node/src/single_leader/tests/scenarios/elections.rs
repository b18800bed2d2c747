//! Elections: message counts per method and the return of a bully.

use super::*;

/// Counts election messages until a leader exists, when the highest node is down and all others
/// time out at once. This is the bully algorithm's worst case.
fn election_messages(nodes: u16, method: &str) -> u64 {
    let mut bench = Bench::new(nodes, &[method, "completeness=off"]);
    let left: Vec<NodeId> = (1..nodes).map(NodeId).collect();
    for node in &left {
        let timeout = bench.cores[node].settings.election_timeout_max();
        bench.now = bench.now.max(timeout);
    }
    for node in &left {
        let now = bench.now;
        bench.cores.get_mut(node).expect("it exists").timer.deadline = now;
        bench.step(*node, Input::Tick);
    }
    for _ in 0..200 {
        bench.settle(&left);
        if left.iter().any(|node| bench.role(*node) == RoleName::Leader) {
            break;
        }
        bench.now += Duration::from_millis(25);
        for node in &left {
            if bench.cores[node].next_timer() <= bench.now {
                bench.step(*node, Input::Tick);
            }
        }
    }
    let leaders = left.iter().filter(|node| bench.role(**node) == RoleName::Leader).count();
    assert_eq!(leaders, 1, "{method} among {nodes}");
    bench.cores.values().map(|core| core.counters.election_messages).sum()
}

#[test]
fn election_message_counts_per_method_and_cluster_size() {
    let mut table = String::new();
    for method in ["raft", "paxos", "most-recent", "seniority", "bully", "ring"] {
        table += &format!("{method:>12}");
        for nodes in [3, 5, 9, 17] {
            table += &format!("{:>6}", election_messages(nodes, &format!("election={method}")));
        }
        table += "\n";
    }
    insta::assert_snapshot!(table, @"
        raft    18    70   300  1178
       paxos    15    63   255  1023
 most-recent    16    66   262  1038
   seniority    16    66   262  1038
       bully    22   109   500  2244
        ring    13    29    61   125
    ");
}

#[test]
fn a_returning_bully_erases_the_writes_it_missed_unless_logs_are_compared() {
    for (completeness, kept) in [("completeness=off", "1"), ("completeness=on", "2")] {
        let all = [N1, N2, N3];
        let mut bench = Bench::new(3, &["election=bully", completeness]);
        bench.elect(N3, &all);
        assert_eq!(bench.role(N3), RoleName::Leader);
        bench.put(N3, 1);
        bench.settle(&all);
        // n3 is unreachable; n2 takes over and acknowledges a write.
        bench.elect(N2, &[N1, N2]);
        bench.now += Duration::from_millis(200);
        bench.step(N2, Input::Tick);
        bench.settle(&[N1, N2]);
        assert_eq!(bench.role(N2), RoleName::Leader);
        bench.put(N2, 2);
        bench.settle(&[N1, N2]);
        assert!(bench.is_done(2));
        bench.wires.clear();
        // n3 returns as if restarted from its log.
        bench.step(N3, frame(N2, bench_refusal(&bench)));
        bench.cores.get_mut(&N3).expect("it exists").timer.has_met_leader = false;
        bench.now += Duration::from_millis(50);
        bench.step(N2, Input::Tick);
        let (from, to, message) = bench.take(N2, N3);
        for message in [message.clone(), message] {
            // Two messages may be handled before the tick.
            bench.step(to, frame(from, message));
        }
        bench.step(N3, Input::Tick);
        bench.settle(&all);
        let leader = all.into_iter().find(|node| bench.role(*node) == RoleName::Leader);
        let leader = leader.expect("there is a leader");
        bench.read(leader, 3);
        bench.settle(&all);
        assert_eq!(bench.value(3).as_deref(), Some(kept), "{completeness}, {leader} leads");
    }
}

/// The reply of n3's successor to a message that n3 sends as leader.
fn bench_refusal(bench: &Bench) -> Message {
    let leader_id = bench.cores[&N2].hard.leader_id();
    Message::Refused { epoch: leader_id.epoch, leader_id }
}
