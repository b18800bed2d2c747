//! Elections: how many messages each method needs, and what happens when a bully comes back.

use super::*;

/// Counts election messages until a leader exists, when the highest node is down and all others
/// time out at once. This is the bully algorithm's worst case.
fn election_messages(nodes: u16, method: &str) -> u64 {
    let mut cluster = TestCluster::new(nodes, &[method, "completeness=off"]);
    let left: Vec<NodeId> = (1..nodes).map(NodeId).collect();
    for node in &left {
        let timeout = cluster.cores[node].settings.election_timeout_max();
        cluster.now = cluster.now.max(timeout);
    }
    for node in &left {
        let now = cluster.now;
        cluster.cores.get_mut(node).expect("it exists").timer.deadline = now;
        cluster.step(*node, Input::Tick);
    }
    for _ in 0..200 {
        cluster.settle(&left);
        if left.iter().any(|node| cluster.role(*node) == RoleName::Leader) {
            break;
        }
        cluster.now += Duration::from_millis(25);
        for node in &left {
            if cluster.cores[node].next_timer() <= cluster.now {
                cluster.step(*node, Input::Tick);
            }
        }
    }
    let leaders = left.iter().filter(|node| cluster.role(**node) == RoleName::Leader).count();
    assert_eq!(leaders, 1, "{method} among {nodes}");
    cluster.cores.values().map(|core| core.counters.election_messages).sum()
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
        let mut cluster = TestCluster::new(3, &["election=bully", completeness]);
        cluster.elect(N3, &all);
        assert_eq!(cluster.role(N3), RoleName::Leader);
        cluster.put(N3, 1);
        cluster.settle(&all);
        // n3 is unreachable; n2 takes over and acknowledges a write.
        cluster.elect(N2, &[N1, N2]);
        cluster.now += Duration::from_millis(200);
        cluster.step(N2, Input::Tick);
        cluster.settle(&[N1, N2]);
        assert_eq!(cluster.role(N2), RoleName::Leader);
        cluster.put(N2, 2);
        cluster.settle(&[N1, N2]);
        assert!(cluster.is_done(2));
        cluster.wires.clear();
        // n3 returns as if restarted from its log.
        cluster.step(N3, frame(N2, bench_refusal(&cluster)));
        cluster.cores.get_mut(&N3).expect("it exists").timer.has_met_leader = false;
        cluster.now += Duration::from_millis(50);
        cluster.step(N2, Input::Tick);
        let (from, to, message) = cluster.take(N2, N3);
        for message in [message.clone(), message] {
            // Two messages may be handled before the tick.
            cluster.step(to, frame(from, message));
        }
        cluster.step(N3, Input::Tick);
        cluster.settle(&all);
        let leader = all.into_iter().find(|node| cluster.role(*node) == RoleName::Leader);
        let leader = leader.expect("there is a leader");
        cluster.read(leader, 3);
        cluster.settle(&all);
        assert_eq!(cluster.value(3).as_deref(), Some(kept), "{completeness}, {leader} leads");
    }
}

/// The reply that n3's successor sends when n3 still acts as leader.
fn bench_refusal(cluster: &TestCluster) -> Message {
    let leader_id = cluster.cores[&N2].hard.leader_id();
    Message::Refused { epoch: leader_id.epoch, leader_id }
}
