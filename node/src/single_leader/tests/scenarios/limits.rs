//! A node's memory stays bounded when a disk hangs or followers are missing.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];
const LIMIT: u64 = 1 << 20;

fn led_by_n1(settings: &Settings) -> TestCluster {
    let mut cluster = TestCluster::with(3, settings);
    cluster.elect(N1, &ALL);
    assert_eq!(cluster.role(N1), RoleName::Leader);
    cluster.cores.values_mut().for_each(|core| core.limits.backlog_bytes = LIMIT);
    cluster
}

fn raft(overrides: &[&str]) -> Settings {
    let overrides: Vec<String> = overrides.iter().map(ToString::to_string).collect();
    Settings::resolve("raft", &overrides).expect("the settings are valid")
}

fn large() -> Command {
    Command::Put { key: "k".into(), value: "v".repeat(VALUE_BYTES_MAX).into() }
}

impl TestCluster {
    /// Sends a command to n1 until n1 refuses it as overloaded. Returns how many were accepted.
    fn fill(
        &mut self,
        command: &Command,
        why: &str,
        mut then: impl FnMut(&mut TestCluster),
    ) -> u64 {
        for id in 100..300 {
            self.request(N1, id, Request::Write(command.clone().into()));
            if let Some(Outcome::Failed(failure)) = self.replies.remove(&id) {
                assert_eq!((failure.kind, failure.definite), (FailureKind::Overloaded, true));
                assert!(failure.message.contains(why), "{}", failure.message);
                return id - 100;
            }
            then(self);
        }
        panic!("no write was refused");
    }

    /// Delivers all messages, but flushes only the given disks.
    fn deliver_all(&mut self, disks: &[NodeId]) {
        while let Some((from, to, message)) = self.wires.pop_front() {
            self.step(to, frame(from, message));
            disks.iter().for_each(|node| self.flush(*node));
        }
    }

    fn accepts_a_write(&mut self) -> bool {
        self.put(N1, 1);
        self.settle(&ALL);
        self.is_done(1)
    }
}

#[test]
fn a_leader_whose_disk_hangs_refuses_writes_although_its_followers_commit_them() {
    let mut cluster = led_by_n1(&raft(&[]));
    let accepted = cluster.fill(&large(), "the disk", |cluster| cluster.deliver_all(&[N2, N3]));
    assert_eq!(accepted, LIMIT / VALUE_BYTES_MAX as u64);
    assert_eq!(cluster.cores[&N1].committed, cluster.cores[&N1].log.last_index());
    cluster.flush(N1);
    assert!(cluster.accepts_a_write());
}

#[test]
fn uncommitted_entries_are_limited_in_bytes() {
    let mut cluster = led_by_n1(&raft(&[]));
    let accepted = cluster.fill(&large(), "other nodes", |cluster| cluster.flush(N1));
    assert_eq!(accepted, LIMIT / VALUE_BYTES_MAX as u64);
    cluster.settle(&ALL);
    assert!(cluster.accepts_a_write());
}

#[test]
fn answers_that_wait_for_a_standby_are_limited_in_bytes_and_expire() {
    let mut cluster = led_by_n1(&raft(&["replication=sync", "wait-point=after-commit"]));
    cluster.request(N1, 2, Request::Write(large().into()));
    cluster.settle(&ALL);
    // The command is small, but its response holds the large value.
    let compare = Command::CompareAndSet { key: "k".into(), expect: None, value: "".into() };
    let accepted = cluster.fill(&compare, "other nodes", |cluster| cluster.settle(&[N1, N2]));
    assert_eq!(accepted, LIMIT / VALUE_BYTES_MAX as u64);
    for _ in 0..25 {
        cluster.now += Duration::from_millis(50);
        cluster.step(N1, Input::Tick);
        cluster.settle(&[N1, N2]);
    }
    cluster.put(N1, 3);
    assert!(!cluster.replies.contains_key(&3), "it is accepted and waits");
}

#[test]
fn writes_are_refused_while_no_snapshot_can_be_saved() {
    let mut cluster = led_by_n1(&raft(&[]));
    cluster.cores.values_mut().for_each(|core| core.limits.log_bytes = LIMIT);
    cluster.fill(&large(), "a snapshot", |cluster| cluster.settle(&ALL));
    for (node, number) in std::mem::take(&mut cluster.unsaved) {
        cluster.step(node, Input::Saved { number, bytes: 0 });
    }
    assert!(cluster.accepts_a_write());
}

#[test]
fn reads_at_a_leader_that_never_commits_are_limited_and_expire() {
    let mut cluster = led_by_n1(&Settings::profile("postgres-sync").expect("it exists"));
    cluster.request(N2, 0, Request::Promote);
    cluster.settle(&[N2, N3]);
    let most = backpressure::WAITING_MAX;
    (1..=most as u64 + 1).for_each(|id| cluster.read(N2, id));
    let waiting = |cluster: &TestCluster| match &cluster.cores[&N2].role {
        Role::Leader(leader) => leader.reads.len(),
        _ => panic!("n2 leads"),
    };
    assert_eq!(waiting(&cluster), most);
    assert!(matches!(&cluster.replies[&(most as u64 + 1)], Outcome::Failed(_)));
    cluster.now += Duration::from_secs(2);
    cluster.step(N2, Input::Tick);
    assert_eq!(waiting(&cluster), 0);
}

#[test]
fn a_follower_whose_disk_hangs_holds_a_limited_number_of_responses() {
    let mut cluster = led_by_n1(&raft(&[]));
    cluster.put(N1, 1);
    let (from, to, message) = cluster.take(N1, N2);
    for _ in 0..40_000 {
        cluster.step(to, frame(from, message.clone()));
    }
    let barrier = &cluster.cores[&N2].barrier;
    assert!(barrier.is_full() && barrier.held() < 66_000, "{}", barrier.held());
}

#[test]
fn a_follower_whose_disk_hangs_stops_taking_entries() {
    let mut cluster = led_by_n1(&raft(&[]));
    for _ in 0..100 {
        let prev = cluster.cores[&N2].log.last();
        let id = EntryId { index: prev.index + 1, ..prev };
        let entries =
            vec![Entry { id, written: WallTime(0), change: SharedBytes::new(&large().into()) }];
        let message = Message::Relayed { leader_id: prev.leader_id, prev, entries, committed: 0 };
        cluster.step(N2, frame(N1, message));
    }
    assert_eq!(cluster.cores[&N2].counters.appended, 1 + 2 * LIMIT / VALUE_BYTES_MAX as u64);
}

#[test]
fn one_batch_builds_a_limited_amount_of_lists() {
    let mut cluster = led_by_n1(&raft(&[]));
    cluster.request(N1, 2, Request::Write(large().into()));
    cluster.settle(&ALL);
    let (now, core) = (cluster.now, cluster.cores.get_mut(&N1).expect("it exists"));
    let mut answered = |count| {
        for id in 0..count {
            let request = Request::ReadLocal(Query::List { prefix: "".into() });
            core.step(now, Input::Request { id, request, deadline: now });
        }
        let done = |effect: &&Action| {
            matches!(effect, Action::Reply { outcome: Outcome::Done { .. }, .. })
        };
        core.finish(now).iter().filter(done).count()
    };
    assert!((1000..=1024).contains(&answered(2000)));
    assert_eq!(answered(10), 10);
}
