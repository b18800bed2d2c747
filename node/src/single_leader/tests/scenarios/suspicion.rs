//! Failure detection: slow leaders and dead leaders.

use super::*;

/// The slow leader's heartbeat interval in milliseconds.
const SLOW: [u64; 4] = [350, 700, 450, 550];

impl TestCluster {
    /// Advances time at n2, ticking it every few milliseconds.
    fn pass_time_at_n2(&mut self, span: Duration) {
        let end = self.now + span;
        while self.now < end {
            self.now = end.min(self.now + Duration::from_millis(5));
            if self.cores[&N2].next_timer() <= self.now {
                self.step(N2, Input::Tick);
            }
        }
        self.lose(|_, _| true);
    }

    fn n2_hears_n1(&mut self) {
        let leader_id = self.cores[&N1].hard.leader_id();
        let prev = self.cores[&N2].log.last();
        let (round, entries, committed) = (1, Vec::new(), 0);
        let confirmed = RoundId::default();
        let message = Message::Append { leader_id, round, prev, entries, committed, confirmed };
        self.step(N2, frame(N1, message));
    }

    fn counts_of_n2(&self) -> Counters {
        self.cores[&N2].counters
    }
}

/// n2 follows n1, which sends slow heartbeats for a minute.
fn a_follower_of_a_slow_leader(overrides: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::new(3, overrides);
    cluster.elect(N1, &[N1, N2, N3]);
    cluster.lose(|_, _| true);
    for silence in SLOW.repeat(30) {
        cluster.n2_hears_n1();
        cluster.pass_time_at_n2(Duration::from_millis(silence));
    }
    cluster.n2_hears_n1();
    cluster
}

#[test]
fn a_slow_leader_is_suspected_repeatedly_with_fixed_suspicion() {
    let counts = a_follower_of_a_slow_leader(&[]).counts_of_n2();
    assert!(counts.false_suspicions > 20, "{counts:?}");
}

#[test]
fn a_slow_leader_is_never_suspected_with_adaptive_suspicion() {
    let counts = a_follower_of_a_slow_leader(&["suspicion=adaptive"]).counts_of_n2();
    assert_eq!((counts.false_suspicions, counts.elections_started), (0, 0));
}

#[test]
fn a_dead_leader_is_suspected_within_twice_the_longest_tolerated_silence() {
    for longest in [800, 1500] {
        let most = format!("suspicion-max={longest}ms");
        let mut cluster = a_follower_of_a_slow_leader(&["suspicion=adaptive", &most]);
        let before = cluster.counts_of_n2().elections_started;
        cluster.pass_time_at_n2(Duration::from_millis(2 * longest + 5));
        assert!(cluster.counts_of_n2().elections_started > before, "{most}");
    }
}

#[test]
fn a_dead_leader_with_regular_heartbeats_is_suspected_as_early_as_with_fixed_suspicion() {
    let mut cluster = TestCluster::new(3, &["suspicion=adaptive"]);
    cluster.elect(N1, &[N1, N2, N3]);
    for _ in 0..20 {
        cluster.n2_hears_n1();
        cluster.pass_time_at_n2(Duration::from_millis(50));
    }
    cluster.n2_hears_n1();
    let timeout = cluster.cores[&N2].settings.election_timeout;
    cluster.pass_time_at_n2(timeout);
    assert_eq!(cluster.counts_of_n2().elections_started, 0);
    cluster.pass_time_at_n2(timeout + Duration::from_millis(5));
    assert_eq!(cluster.counts_of_n2().elections_started, 1);
}

#[test]
fn a_node_that_tolerates_a_slow_leader_does_not_help_to_depose_it() {
    let mut cluster = a_follower_of_a_slow_leader(&["suspicion=adaptive"]);
    cluster.pass_time_at_n2(Duration::from_millis(500));
    let (epoch, last) = (cluster.cores[&N2].hard.epoch() + 1, cluster.cores[&N2].log.last());
    cluster.step(N2, frame(N3, Message::PreVote { epoch, last }));
    let (_, _, answer) = cluster.take(N2, N3);
    assert!(matches!(answer, Message::PreVoteReply { granted: false, .. }), "{answer:?}");
}
