//! Snapshots with a large state: no core step may take time proportional to the number of keys.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];

impl TestCluster {
    fn put_key(&mut self, number: u64, key: u64, among: &[NodeId]) {
        let command = Command::Put { key: format!("k{key:04}").into(), value: "v".into() };
        self.request(N1, number, Request::Write(command.into()));
        self.settle(among);
        for (node, number) in std::mem::take(&mut self.unsaved) {
            self.step(node, Input::Saved { number, bytes: 0 });
        }
    }
}

/// A value's reference count; 1 if all copies of the state share their structure.
fn copies(state: &State, key: &str) -> usize {
    match state.read(&Query::Get { key: key.into() }) {
        Some(Answer::Value(Some(value))) => Arc::strong_count(&value) - 1,
        other => panic!("the key is there, got {other:?}"),
    }
}

#[test]
fn taking_a_snapshot_copies_no_key() {
    let mut cluster = TestCluster::new(1, &["snapshot-entries=1000"]);
    cluster.elect(N1, &[N1]);
    // The last entry triggers a snapshot, and the state does not change afterwards.
    (2..=1000).for_each(|number| cluster.put_key(number, number, &[N1]));
    assert_eq!(cluster.cores[&N1].snapshots.newest.last.index, 1000);
    // The bounded list of recent changes holds the value too, in the state and in the snapshot.
    assert_eq!(copies(&cluster.cores[&N1].state, "k0500"), 1 + 2);
}

#[test]
fn a_transferred_snapshot_is_encoded_and_decoded_off_the_event_loop_and_installed_without_a_copy() {
    let mut cluster = TestCluster::new(3, &["snapshot-entries=300"]);
    cluster.elect(N1, &ALL);
    cluster.settle(&ALL);
    // The last entry triggers the third snapshot, and the state does not change afterwards.
    (2..=900).for_each(|number| cluster.put_key(number, number % 200, &[N1, N2]));
    cluster.wires.clear();
    assert!(cluster.cores[&N1].log.base().index > 0, "n3 needs a snapshot");
    assert_eq!(cluster.beside, 0);
    for _ in 0..5 {
        cluster.now += cluster.cores[&N1].settings.heartbeat;
        cluster.step(N1, Input::Tick);
        cluster.settle(&ALL);
        for (node, number) in std::mem::take(&mut cluster.unsaved) {
            cluster.step(node, Input::Saved { number, bytes: 0 });
        }
    }
    assert_eq!(cluster.cores[&N3].state, cluster.cores[&N1].state);
    assert_eq!((cluster.cores[&N3].counters.snapshots_installed, cluster.beside), (1, 2));
    assert_eq!(copies(&cluster.cores[&N3].state, "k0002"), 1);
}
