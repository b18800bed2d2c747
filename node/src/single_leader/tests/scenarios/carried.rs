//! Entry metadata: the leader's timestamp and the GTID.

use super::*;

#[test]
fn every_node_sees_the_leaders_timestamp_even_if_the_clock_steps_back() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &[N1, N2, N3]);
    cluster.step(N2, Input::Clock(WallTime(7)));
    for (id, wall) in [(1, 2_000), (2, 1_000)] {
        cluster.step(N1, Input::Clock(WallTime(wall)));
        cluster.put(N1, id);
        cluster.settle(&[N1, N2, N3]);
    }
    for core in cluster.cores.values() {
        let written: Vec<WallTime> = core.log.after(1).map(|entry| entry.written).collect();
        assert_eq!(written, [WallTime(2_000), WallTime(1_000)], "{}", core.me);
    }
}

#[test]
fn a_write_is_acknowledged_with_its_gtid_at_any_node() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &[N1, N2, N3]);
    cluster.put(N2, 5);
    cluster.settle(&[N1, N2, N3]);
    let Some(Outcome::Done { source, .. }) = cluster.replies.get(&5) else { panic!("it is done") };
    let gtid = source.gtid.map(|id| Gtid(id).to_string());
    assert_eq!(gtid.as_deref(), Some("n1@1:2"));
}
