//! When a leader steps down after meeting a newer one (`demote`), and whether it leads again after
//! a restart (`resume`).

use super::*;

/// An operator promotes n2 while leader n1 is partitioned away; then the partition heals.
fn an_old_leader_meets_a_later_one(demote: &str) -> Bench {
    let settings =
        Settings::resolve("async", &["election=manual".into(), format!("demote={demote}")]);
    let mut bench = Bench::with(3, &settings.expect("the settings make sense"));
    bench.elect(N1, &[N1, N2, N3]);
    bench.request(N2, 1, Request::Promote);
    bench.settle(&[N2, N3]);
    assert_eq!((bench.role(N1), bench.role(N2)), (RoleName::Leader, RoleName::Leader));
    bench.lose(|_, _| true);
    later(&mut bench, Duration::from_millis(200));
    bench
}

/// Advances time for both leaders and delivers all messages.
fn later(bench: &mut Bench, by: Duration) {
    bench.now += by;
    bench.step(N2, Input::Tick);
    bench.step(N1, Input::Tick);
    bench.settle(&[N1, N2, N3]);
}

#[test]
fn a_leader_steps_down_on_contact_or_after_a_delay_or_never() {
    let bench = an_old_leader_meets_a_later_one("on-contact");
    assert_eq!(bench.role(N1), RoleName::Follower);

    let mut bench = an_old_leader_meets_a_later_one("after 3s");
    assert_eq!(bench.role(N1), RoleName::Leader);
    later(&mut bench, Duration::from_millis(2900));
    assert_eq!(bench.role(N1), RoleName::Leader);
    later(&mut bench, Duration::from_millis(200));
    assert_eq!(bench.role(N1), RoleName::Follower);

    let mut bench = an_old_leader_meets_a_later_one("never");
    for _ in 0..100 {
        later(&mut bench, Duration::from_secs(3600));
        assert_eq!(bench.role(N1), RoleName::Leader);
        bench.put(N1, 7);
        bench.settle(&[N1, N2, N3]);
        assert!(bench.is_done(7), "it goes on acknowledging");
        bench.replies.clear();
    }
}

/// Kills the leader, runs `meanwhile`, and restarts it from its disk.
fn restart(bench: &mut Bench, node: NodeId, meanwhile: impl FnOnce(&mut Bench)) {
    assert_eq!(bench.role(node), RoleName::Leader);
    let old = &bench.cores[&node];
    let (hard, entries) = (old.durable_hard(), old.log.clone());
    let (peers, settings) = (old.membership.peers().to_vec(), old.settings.clone());
    meanwhile(bench);
    let recovered = RecoveredState { hard, log: entries, ..RecoveredState::bootstrapped() };
    let again = Core::new(node, Some(peers), settings, recovered, 1, bench.now);
    bench.cores.insert(node, again);
    bench.unflushed.retain(|(owner, _)| *owner != node);
    bench.step(node, Input::Tick);
    // Messages from other nodes arrive before its claim is durable.
    while let Some(at) = bench.wires.iter().position(|(_, to, _)| *to == node) {
        let (from, to, message) = bench.wires.remove(at).expect("it was found");
        bench.step(to, frame(from, message));
    }
    bench.settle(&[node]);
}

#[test]
fn a_killed_leader_leads_again_only_with_resume() {
    for (resume, role) in [("off", RoleName::Follower), ("on", RoleName::Leader)] {
        let settings =
            Settings::resolve("async", &["election=manual".into(), format!("resume={resume}")]);
        let mut bench = Bench::with(3, &settings.expect("the settings make sense"));
        bench.elect(N1, &[N1, N2, N3]);
        restart(&mut bench, N1, |_| ());
        assert_eq!(bench.role(N1), role, "resume={resume}");
    }
}

#[test]
fn a_resumed_leader_yields_to_its_successor_regardless_of_node_ids() {
    for (old, new) in [(N1, N2), (N3, N1)] {
        let settings = ["election=manual", "resume=on", "demote=after 3s"].map(String::from);
        let settings = Settings::resolve("async", &settings);
        let mut bench = Bench::with(3, &settings.expect("the settings make sense"));
        bench.request(old, 1, Request::Promote);
        bench.settle(&[N1, N2, N3]);
        restart(&mut bench, old, |bench| {
            let others = [N1, N2, N3].into_iter().filter(|node| *node != old).collect::<Vec<_>>();
            bench.request(new, 2, Request::Promote);
            bench.settle(&others);
        });
        assert_eq!((bench.role(old), bench.role(new)), (RoleName::Leader, RoleName::Leader));
        for _ in 0..20 {
            bench.now += Duration::from_millis(200);
            for node in [N1, N2, N3] {
                bench.step(node, Input::Tick);
            }
            bench.settle(&[N1, N2, N3]);
        }
        assert_eq!((bench.role(old), bench.role(new)), (RoleName::Follower, RoleName::Leader));
    }
}
