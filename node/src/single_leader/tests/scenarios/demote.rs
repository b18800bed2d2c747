//! When a leader steps down after meeting a newer one (`demote`), and whether it leads again after
//! a restart (`resume`).

use super::*;

/// An operator promotes n2 while leader n1 is partitioned away; then the partition heals.
fn an_old_leader_meets_a_later_one(demote: &str) -> TestCluster {
    let settings =
        Settings::resolve("async", &["election=manual".into(), format!("demote={demote}")]);
    let mut cluster = TestCluster::with(3, &settings.expect("the settings make sense"));
    cluster.elect(N1, &[N1, N2, N3]);
    cluster.request(N2, 1, Request::Promote);
    cluster.settle(&[N2, N3]);
    assert_eq!((cluster.role(N1), cluster.role(N2)), (RoleName::Leader, RoleName::Leader));
    cluster.lose(|_, _| true);
    later(&mut cluster, Duration::from_millis(200));
    cluster
}

/// Advances time for both leaders and delivers all messages.
fn later(cluster: &mut TestCluster, by: Duration) {
    cluster.now += by;
    cluster.step(N2, Input::Tick);
    cluster.step(N1, Input::Tick);
    cluster.settle(&[N1, N2, N3]);
}

#[test]
fn a_leader_steps_down_on_contact_or_after_a_delay_or_never() {
    let cluster = an_old_leader_meets_a_later_one("on-contact");
    assert_eq!(cluster.role(N1), RoleName::Follower);

    let mut cluster = an_old_leader_meets_a_later_one("after 3s");
    assert_eq!(cluster.role(N1), RoleName::Leader);
    later(&mut cluster, Duration::from_millis(2900));
    assert_eq!(cluster.role(N1), RoleName::Leader);
    later(&mut cluster, Duration::from_millis(200));
    assert_eq!(cluster.role(N1), RoleName::Follower);

    let mut cluster = an_old_leader_meets_a_later_one("never");
    for _ in 0..100 {
        later(&mut cluster, Duration::from_secs(3600));
        assert_eq!(cluster.role(N1), RoleName::Leader);
        cluster.put(N1, 7);
        cluster.settle(&[N1, N2, N3]);
        assert!(cluster.is_done(7), "it goes on acknowledging");
        cluster.replies.clear();
    }
}

/// Kills the leader, runs `meanwhile`, and restarts it from its disk.
fn restart(cluster: &mut TestCluster, node: NodeId, meanwhile: impl FnOnce(&mut TestCluster)) {
    assert_eq!(cluster.role(node), RoleName::Leader);
    let old = &cluster.cores[&node];
    let (hard, entries) = (old.durable_hard(), old.log.clone());
    let (peers, settings) = (old.membership.peers().to_vec(), old.settings.clone());
    meanwhile(cluster);
    let recovered = RecoveredState { hard, log: entries, ..RecoveredState::bootstrapped() };
    let again = Core::new(node, Some(peers), settings, recovered, 1, cluster.now);
    cluster.cores.insert(node, again);
    cluster.unflushed.retain(|(owner, _)| *owner != node);
    cluster.step(node, Input::Tick);
    // Messages from other nodes arrive before its claim is durable.
    while let Some(at) = cluster.wires.iter().position(|(_, to, _)| *to == node) {
        let (from, to, message) = cluster.wires.remove(at).expect("it was found");
        cluster.step(to, frame(from, message));
    }
    cluster.settle(&[node]);
}

#[test]
fn a_killed_leader_leads_again_only_with_resume() {
    for (resume, role) in [("off", RoleName::Follower), ("on", RoleName::Leader)] {
        let settings =
            Settings::resolve("async", &["election=manual".into(), format!("resume={resume}")]);
        let mut cluster = TestCluster::with(3, &settings.expect("the settings make sense"));
        cluster.elect(N1, &[N1, N2, N3]);
        restart(&mut cluster, N1, |_| ());
        assert_eq!(cluster.role(N1), role, "resume={resume}");
    }
}

#[test]
fn a_resumed_leader_yields_to_its_successor_regardless_of_node_ids() {
    for (old, new) in [(N1, N2), (N3, N1)] {
        let settings = ["election=manual", "resume=on", "demote=after 3s"].map(String::from);
        let settings = Settings::resolve("async", &settings);
        let mut cluster = TestCluster::with(3, &settings.expect("the settings make sense"));
        cluster.request(old, 1, Request::Promote);
        cluster.settle(&[N1, N2, N3]);
        restart(&mut cluster, old, |cluster| {
            let others = [N1, N2, N3].into_iter().filter(|node| *node != old).collect::<Vec<_>>();
            cluster.request(new, 2, Request::Promote);
            cluster.settle(&others);
        });
        assert_eq!((cluster.role(old), cluster.role(new)), (RoleName::Leader, RoleName::Leader));
        for _ in 0..20 {
            cluster.now += Duration::from_millis(200);
            for node in [N1, N2, N3] {
                cluster.step(node, Input::Tick);
            }
            cluster.settle(&[N1, N2, N3]);
        }
        assert_eq!((cluster.role(old), cluster.role(new)), (RoleName::Follower, RoleName::Leader));
    }
}
