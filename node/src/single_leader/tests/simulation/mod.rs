//! Deterministic simulation: thousands of seeded schedules with lost, delayed, reordered and
//! duplicated messages, partitions, pauses and crashes.
//!
//! We run the real replicas in the simulated world from `crate::testing::simulation`. After each batch,
//! [`safety`] checks every response and the invariants from the Raft paper (figure 3). If a seed
//! fails, we run it again and print its schedule.
//!
//! With a safeguard off, the simulation must find the anomaly that the safeguard prevents. For
//! example, with `election=lease lock-margin=off reads=leader`, some schedule must produce a stale
//! read.

mod members;
mod random_settings;
mod safety;
mod schedule;
mod seeded_bugs;

use crate::settings::{Settings, predict};
use crate::testing::long_tests::cases as schedules;
use schedule::{Schedule, ScheduleParameters, Wipes};

/// Runs the seeds. If one fails, panics with its schedule.
fn prove(settings: &Settings, seeds: std::ops::Range<u64>) -> Tally {
    let count = seeds.end - seeds.start;
    let tally = prove_each(settings, seeds, ScheduleParameters::from_seed);
    // A single schedule may acknowledge no write, but the average must be well above zero.
    assert!(tally.acknowledged > 10 * count, "only {} in {count} schedules", tally.acknowledged);
    tally
}

/// Like `prove`, for settings that are safe only with three nodes. These settings wait for crashed
/// nodes, so fewer writes succeed.
fn prove_in_threes(settings: &Settings, seeds: std::ops::Range<u64>) {
    let count = seeds.end - seeds.start;
    let tally =
        prove_each(settings, seeds, |seed| ScheduleParameters::from_seed(seed).with_nodes(3));
    assert!(tally.acknowledged > 5 * count, "only {} in {count} schedules", tally.acknowledged);
}

/// Totals from `schedule::Verdict`, which show that the schedules were not vacuous.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    acknowledged: u64,
    installed: usize,
    read_at_followers: usize,
    wiped: usize,
    wiped_voters: usize,
    without_majority: u64,
    failed_syncs: usize,
    relayed: usize,
    changed: usize,
}

fn prove_each(
    settings: &Settings,
    seeds: std::ops::Range<u64>,
    parameters: impl Fn(u64) -> ScheduleParameters,
) -> Tally {
    let mut tally = Tally::default();
    for seed in seeds {
        let predicted = predict(settings, parameters(seed).nodes());
        assert_eq!(predicted, [], "what is held to every promise is predicted to keep it");
        let verdict = Schedule::new(seed, settings.clone(), parameters(seed)).run();
        if let Err(violation) = verdict.safety {
            let again = Schedule::new(seed, settings.clone(), parameters(seed)).traced().run();
            let schedule = again.trace.join("\n");
            panic!("{settings:?}\nseed {seed}: {violation}\n{schedule}");
        }
        tally.acknowledged += verdict.acknowledged as u64;
        tally.installed += verdict.installed;
        tally.read_at_followers += verdict.read_at_followers;
        tally.wiped += verdict.wiped;
        tally.wiped_voters += verdict.wiped_voters;
        let may_be_removed = parameters(seed).changes_members();
        assert!(
            may_be_removed || !verdict.without_majority,
            "seed {seed}: too many disks were lost"
        );
        tally.without_majority += u64::from(verdict.without_majority);
        tally.failed_syncs += verdict.failed_syncs;
        tally.relayed += verdict.relayed;
        tally.changed += verdict.changed;
    }
    tally
}

fn settings(profile: &str, overrides: &[&str]) -> Settings {
    let overrides: Vec<String> = overrides.iter().map(ToString::to_string).collect();
    Settings::resolve(profile, &overrides).expect("the settings make sense")
}

#[test]
fn the_raft_profile_is_safe_in_the_first_half_of_the_schedules() {
    prove(&settings("raft", &[]), 0..schedules(1000));
}

#[test]
fn the_raft_profile_is_safe_in_the_second_half_of_the_schedules() {
    prove(&settings("raft", &[]), 1000..1000 + schedules(1000));
}

#[test]
fn the_raft_profile_is_safe_with_frequent_snapshots() {
    let Tally { installed, .. } =
        prove(&settings("raft", &["snapshot-entries=7"]), 0..schedules(1000));
    assert!(
        installed as u64 > schedules(200),
        "only {installed} snapshots took the place of a log"
    );
}

#[test]
fn a_lock_has_one_holder_at_a_time_and_every_holder_a_greater_token() {
    let mut grants = 0;
    for seed in 0..schedules(400) {
        let settings = settings("raft", &["snapshot-entries=50"]);
        let parameters = ScheduleParameters::from_seed(seed);
        let verdict = Schedule::new(seed, settings.clone(), parameters).with_lock_clients().run();
        if let Err(violation) = verdict.safety {
            let again =
                Schedule::new(seed, settings, parameters).with_lock_clients().traced().run();
            panic!("seed {seed}: {violation}\n{}", again.trace.join("\n"));
        }
        grants += verdict.grants;
    }
    assert!(grants as u64 > schedules(1000), "only {grants} grants");
}

#[test]
fn the_async_profile_converges_with_frequent_snapshots() {
    let mut installed = 0;
    for seed in 0..schedules(300) {
        let settings = settings("async", &["snapshot-entries=5"]);
        let verdict = Schedule::new(seed, settings, ScheduleParameters::from_seed(seed)).run();
        assert!(verdict.converged, "seed {seed}: the replicas differ at the end");
        installed += verdict.installed;
    }
    assert!(installed as u64 > schedules(20), "only {installed} snapshots took the place of a log");
}

#[test]
fn the_raft_profile_is_safe_when_disks_are_lost_one_at_a_time() {
    let settings = settings("raft", &["snapshot-entries=20"]);
    let parameters = |seed| ScheduleParameters::from_seed(seed).with_wipes(Wipes::OneAtATime);
    let Tally { acknowledged, wiped, .. } = prove_each(&settings, 0..schedules(1000), parameters);
    assert!(wiped as u64 > schedules(500), "only {wiped} disks were lost");
    assert!(acknowledged > schedules(10_000), "only {acknowledged} writes were acknowledged");
}

#[test]
fn the_raft_profile_is_safe_when_syncs_fail() {
    let settings = settings("raft", &["snapshot-entries=20"]);
    let parameters = |seed| ScheduleParameters::from_seed(seed).with_failing_syncs();
    let Tally { acknowledged, failed_syncs, .. } =
        prove_each(&settings, 0..schedules(500), parameters);
    assert!(failed_syncs as u64 > schedules(500), "only {failed_syncs} syncs failed");
    assert!(acknowledged > schedules(5000), "only {acknowledged} writes were acknowledged");
}

#[test]
fn a_node_that_votes_at_once_with_an_empty_disk_loses_acknowledged_writes() {
    let settings = settings("raft", &[]);
    let caught = (0..CAUGHT_WITHIN).any(|seed| {
        let parameters = ScheduleParameters::from_seed(seed).with_wipes(Wipes::Unnoticed);
        let verdict = Schedule::new(seed, settings.clone(), parameters).run();
        verdict.safety.is_err_and(|violation| violation.contains("lost"))
    });
    assert!(caught, "no schedule lost an acknowledged write");
}

/// Acknowledged writes may be lost, but the replicas must still converge.
#[test]
fn replicas_converge_when_followers_lose_the_ends_of_their_logs() {
    for overrides in [
        &["fsync=never"][..],
        &["fsync=never", "snapshot-entries=7"],
        &["fsync=never", "topology=chain"],
        &["fsync=never", "replication=isr", "replica-lag=200ms"],
    ] {
        let settings = settings("raft", overrides);
        let mut lost = 0;
        for seed in 0..schedules(300) {
            let verdict =
                Schedule::new(seed, settings.clone(), ScheduleParameters::from_seed(seed)).run();
            if !verdict.converged {
                let again =
                    Schedule::new(seed, settings.clone(), ScheduleParameters::from_seed(seed))
                        .traced()
                        .run();
                panic!("{overrides:?} seed {seed}: they differ\n{}", again.trace.join("\n"));
            }
            lost += verdict.lost_ends;
        }
        assert!(lost as u64 > schedules(100), "only {lost} ends of logs were lost");
    }
}

#[test]
fn other_settings_converge_when_disks_are_lost() {
    for (profile, overrides) in [
        ("async", &[][..]),
        ("async", &["election=ring"]),
        ("raft", &["replication=sync"]),
        ("raft", &["replication=semi-sync", "fallback=after 50ms"]),
        ("raft", &["replication=isr", "replica-lag=200ms"]),
    ] {
        let settings = settings(profile, overrides);
        for seed in 0..schedules(100) {
            let parameters = ScheduleParameters::from_seed(seed).with_wipes(Wipes::OneAtATime);
            let verdict = Schedule::new(seed, settings.clone(), parameters).run();
            assert!(verdict.converged, "{overrides:?} seed {seed}: the replicas differ at the end");
        }
    }
}

#[test]
fn the_raft_profile_is_safe_with_delayed_apply() {
    prove(&settings("raft", &["apply-delay=150ms", "snapshot-entries=20"]), 0..schedules(200));
}

#[test]
fn the_raft_profile_is_safe_with_chain_replication() {
    for snapshots in ["snapshot-entries=20000", "snapshot-entries=20"] {
        let Tally { relayed, .. } =
            prove(&settings("raft", &["topology=chain", snapshots]), 0..schedules(200));
        assert!(relayed as u64 > schedules(1000), "only {relayed} entries were handed on");
    }
    let star = prove(&settings("raft", &[]), 0..10);
    assert_eq!(star.relayed, 0, "in a star no node relays");
}

#[test]
fn a_leader_that_drops_unapplied_entries_loses_acknowledged_writes() {
    is_caught("promote-by=applied", "lost");
}

/// A weakened setting must show its anomaly within this many schedules.
const CAUGHT_WITHIN: u64 = 4000;

/// Run this by hand, with `SPLITBRAIN_SETTINGS=raft,election=ring SPLITBRAIN_SEEDS=0..5000`, and
/// optionally some of `SPLITBRAIN_SHAPE="members wipes failing-syncs"`.
#[test]
#[ignore = "its settings and seeds come from the environment"]
fn a_soak_of_given_seeds() {
    let given = |name| std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set"));
    let (named, seeds) = (given("SPLITBRAIN_SETTINGS"), given("SPLITBRAIN_SEEDS"));
    let mut named = named.split(',');
    let profile = named.next().expect("a profile");
    let settings = settings(profile, &named.collect::<Vec<_>>());
    let seeds =
        seeds.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    let seeds = seeds.expect("seeds such as 0..5000");
    let count = seeds.end - seeds.start;
    let besides = std::env::var("SPLITBRAIN_SHAPE").unwrap_or_default();
    let parameters = |seed| {
        besides.split_whitespace().fold(ScheduleParameters::from_seed(seed), |parameters, one| {
            match one {
                "members" => parameters.with_changes_of_members(),
                "wipes" => parameters.with_wipes(Wipes::OneAtATime),
                "failing-syncs" => parameters.with_failing_syncs(),
                other => panic!("expected members, wipes or failing-syncs, got {other}"),
            }
        })
    };
    let tally = prove_each(&settings, seeds, parameters);
    let Tally { acknowledged, installed, changed, wiped, without_majority, failed_syncs, .. } =
        tally;
    assert!(acknowledged > count, "only {acknowledged} in {count} schedules");
    #[expect(clippy::print_stdout, reason = "the figure that is written down")]
    {
        println!(
            "{count} schedules, {acknowledged} writes acknowledged, {installed} snapshots installed, \
             {changed} changes of members, {wiped} disks lost, {without_majority} times too many, \
             {failed_syncs} syncs failed"
        );
    }
}

#[test]
fn the_async_profile_loses_acknowledged_writes() {
    let async_profile = settings("async", &[]);
    let lossy = (0..100)
        .filter(|seed| {
            Schedule::new(*seed, async_profile.clone(), ScheduleParameters::from_seed(*seed))
                .run()
                .lost
                > 0
        })
        .count();
    assert!(lossy > 10, "acknowledged writes were lost in {lossy} of 100 schedules only");
}

#[test]
fn the_async_profile_ends_with_all_replicas_equal() {
    for seed in 0..schedules(200) {
        let verdict =
            Schedule::new(seed, settings("async", &[]), ScheduleParameters::from_seed(seed)).run();
        assert!(verdict.converged, "seed {seed}: the replicas differ at the end");
    }
}

/// In these settings every election quorum includes a node that has each acknowledged write.
#[test]
fn every_safe_replication_mode_is_safe() {
    let safe: [&[&str]; 7] = [
        &["replication=semi-sync", "fallback=never"],
        &["replication=semi-sync", "fallback=never", "level=applied", "replicas=2"],
        &["replication=sync"],
        &["replication=sync", "level=applied"],
        &["level=applied"],
        &["replication=isr", "min-in-sync=2", "replica-lag=200ms"],
        &["replication=isr", "min-in-sync=1", "replica-lag=200ms"],
    ];
    for overrides in safe {
        prove_in_threes(&settings("raft", overrides), 0..schedules(200));
    }
}

#[test]
fn a_write_acknowledged_in_memory_is_lost_when_enough_nodes_crash() {
    is_caught("level=received", "lost");
}

#[test]
fn semi_sync_loses_writes_after_it_falls_back() {
    are_caught(&["replication=semi-sync", "fallback=after 50ms"], "lost");
}

#[test]
fn a_write_that_is_visible_before_followers_have_it_can_vanish() {
    let overrides = ["replication=semi-sync", "fallback=never", "wait-point=after-commit"];
    are_caught(&overrides, "committed: lost");
}

#[test]
fn a_leader_that_is_the_only_named_standby_loses_writes() {
    are_caught(&["replication=sync", "standbys=n1"], "lost");
}

#[test]
fn an_unclean_election_loses_what_a_shrunken_in_sync_set_acknowledged() {
    let overrides = ["replication=isr", "min-in-sync=1", "replica-lag=100ms"];
    are_caught(&[&overrides[..], &["unclean-election=on"]].concat(), "lost");
}

/// The election methods. The first two need a majority, and the last needs an operator.
const METHODS: [&str; 7] = [
    "election=raft",
    "election=paxos",
    "election=most-recent",
    "election=seniority",
    "election=bully",
    "election=ring",
    "election=manual",
];

#[test]
fn every_election_with_a_majority_and_completeness_keeps_every_promise() {
    for method in &METHODS[..6] {
        prove(&settings("raft", &[method]), 0..schedules(200));
    }
}

#[test]
fn with_adaptive_suspicion_every_promise_is_kept() {
    prove(&settings("raft", &["suspicion=adaptive", "suspicion-max=1s"]), 0..schedules(200));
}

/// A lease short enough to run out within a schedule.
const SHORT_LEASE: [&str; 2] = ["election=lease", "lock-ttl=400ms"];

#[test]
fn election_by_lease_is_safe_even_with_reads_at_the_leader_alone() {
    for reads in ["reads=read-index", "reads=leader"] {
        let switches = [&SHORT_LEASE[..], &["lock-margin=20ms", reads]].concat();
        let tally = prove_each(
            &settings("raft", &switches),
            0..schedules(200),
            ScheduleParameters::from_seed,
        );
        assert!(tally.acknowledged > schedules(1000), "only {} writes", tally.acknowledged);
    }
}

/// A clock that is 20 percent slow shows 300 ms after 375 ms.
#[test]
fn a_lease_with_a_margin_keeps_every_promise_while_clocks_drift() {
    let switches = [&SHORT_LEASE[..], &["lock-margin=100ms", "reads=leader"]].concat();
    let drifting = |seed| ScheduleParameters::from_seed(seed).with_drift(DRIFT);
    prove_each(&settings("raft", &switches), 0..schedules(200), drifting);
}

#[test]
fn a_leader_that_ignores_its_lease_serves_stale_reads() {
    let overrides = [&SHORT_LEASE[..], &["lock-margin=off", "reads=leader"]].concat();
    are_caught(&overrides, "stale read");
}

#[test]
fn election_by_lease_without_a_majority_loses_writes() {
    let without = ["majority=off", "completeness=off", "reads=leader", "lock-margin=20ms"];
    are_caught(&[&SHORT_LEASE[..], &without].concat(), "lost");
}

/// Liveness is not required, because the simulation has no operator.
#[test]
fn manual_election_is_safe_while_it_waits_for_an_operator() {
    for settings in [settings("raft", &["election=manual"]), settings("postgres-sync", &[])] {
        assert_eq!(predict(&settings, 3), []);
        let mut acknowledged = 0;
        for seed in 0..schedules(200) {
            let parameters = ScheduleParameters::from_seed(seed);
            let verdict = Schedule::new(seed, settings.clone(), parameters).run();
            acknowledged += verdict.acknowledged;
            if let Err(violation) = verdict.safety {
                assert!(
                    violation.kind == safety::Kind::Unavailable,
                    "{settings:?} {seed}: {violation}"
                );
            }
        }
        assert!(
            acknowledged as u64 > schedules(1000),
            "only {acknowledged} writes were acknowledged"
        );
    }
}

#[test]
fn every_election_without_a_majority_ends_with_all_replicas_equal() {
    for method in &METHODS[2..6] {
        let settings = settings("async", &[method]);
        for seed in 0..schedules(100) {
            let verdict =
                Schedule::new(seed, settings.clone(), ScheduleParameters::from_seed(seed)).run();
            assert!(verdict.converged, "{method} seed {seed}: the replicas differ at the end");
        }
    }
}

#[test]
fn without_completeness_an_elected_leader_erases_writes() {
    for method in METHODS[3..6].iter().chain([&METHODS[1]]) {
        are_caught(&[method, "completeness=off"], "lost");
    }
}

#[test]
fn without_a_majority_every_election_loses_writes() {
    for method in &METHODS[2..6] {
        let without = [method, "majority=off", "completeness=off", "reads=leader"];
        are_caught(&without, "lost");
    }
}

#[test]
fn every_profile_of_a_real_system_shows_its_predicted_anomaly() {
    for (profile, overrides, expected) in [
        ("mysql-async", &[][..], "lost"),
        ("mysql-semi-sync", &[], "lost"),
        ("redis-sentinel", &[], "lost"),
        ("mongodb-majority", &[], "stale read"),
        // With the default lag, the old leader steps down before the new one can acknowledge
        // anything.
        ("kafka-isr", &["replica-lag=100ms"], "stale read"),
    ] {
        let settings = settings(profile, overrides);
        let shown = (0..500).any(|seed| {
            let verdict =
                Schedule::new(seed, settings.clone(), ScheduleParameters::from_seed(seed)).run();
            let violation = verdict.safety.err().map(|found| found.text).unwrap_or_default();
            violation.contains(expected) || (expected == "lost" && verdict.lost > 0)
        });
        assert!(shown, "{profile}: no schedule showed \"{expected}\"");
    }
}

/// Asserts that some schedule shows a violation with one safeguard off. Violations for `fencing`
/// and `commit-own-epoch` are too rare, so they have scripted scenarios instead.
fn is_caught(switch: &str, expected: &str) {
    are_caught(&[switch], expected);
}

/// Like `is_caught`, with several switches changed.
fn are_caught(switches: &[&str], expected: &str) {
    let settings = settings("raft", switches);
    assert!(!predict(&settings, 3).is_empty(), "{switches:?}: nothing was predicted");
    let caught = (0..CAUGHT_WITHIN).any(|seed| {
        let verdict =
            Schedule::new(seed, settings.clone(), ScheduleParameters::from_seed(seed)).run();
        verdict.safety.is_err_and(|violation| violation.contains(expected))
    });
    assert!(caught, "{switches:?}: no schedule broke the promise of {expected}");
}

#[test]
fn without_completeness_a_leader_lacks_committed_entries() {
    is_caught("completeness=off", "leader completeness");
}

#[test]
fn without_durable_votes_two_leaders_share_an_epoch() {
    is_caught("durable-vote=off", "election safety");
}

#[test]
#[ignore = "long"]
fn without_durable_acceptances_two_leaders_of_one_epoch_are_agreed_on() {
    are_caught(&["election=paxos", "durable-vote=off"], "election safety");
}

#[test]
fn without_log_matching_logs_that_share_an_entry_differ_before_it() {
    is_caught("log-matching=off", "log matching");
}

#[test]
fn reads_at_an_unconfirmed_leader_are_stale() {
    is_caught("reads=leader", "stale read");
}

/// The clock drift in percent, in either direction. Two rates then differ by up to 44 percent, and
/// the default margin allows 50.
const DRIFT: u32 = 18;

#[test]
fn leases_with_a_margin_keep_every_promise_while_clocks_drift() {
    let drifting = |seed| ScheduleParameters::from_seed(seed).with_drift(DRIFT);
    let settings = settings("raft", &["reads=lease"]);
    let tally = prove_each(&settings, 0..schedules(1000), drifting);
    assert!(tally.acknowledged > schedules(20_000), "only {}", tally.acknowledged);
    prove_each(&slow_leases("200ms"), 0..schedules(1000), quiet_and_drifting);
}

/// A longer timeout gives the clocks more time to drift apart.
fn slow_leases(margin: &str) -> Settings {
    let margin = format!("lease-margin={margin}");
    settings("raft", &["reads=lease", "election-timeout=600ms", &margin])
}

fn quiet_and_drifting(seed: u64) -> ScheduleParameters {
    ScheduleParameters::from_seed(seed).with_nodes(3).with_rare_faults().with_drift(DRIFT)
}

#[test]
fn leases_keep_every_promise_with_every_election() {
    for method in &METHODS[1..6] {
        let settings = settings("raft", &["reads=lease", method]);
        prove_each(&settings, 0..schedules(200), |seed| {
            ScheduleParameters::from_seed(seed).with_drift(DRIFT)
        });
    }
}

#[test]
fn a_lease_without_a_margin_serves_stale_reads_when_clocks_drift() {
    let settings = slow_leases("0ms");
    assert!(!predict(&settings, 3).is_empty(), "nothing was predicted");
    let caught = (0..CAUGHT_WITHIN).any(|seed| {
        let verdict = Schedule::new(seed, settings.clone(), quiet_and_drifting(seed)).run();
        verdict.safety.is_err_and(|violation| violation.contains("stale read"))
    });
    assert!(caught, "no schedule showed a stale read");
}

#[test]
fn reads_at_any_node_are_stale() {
    is_caught("reads=any", "stale read");
}

#[test]
fn bounded_and_session_reads_at_followers_keep_their_guarantees() {
    let anywhere =
        |seed| ScheduleParameters::from_seed(seed).with_reads_anywhere().with_drift(DRIFT);
    for overrides in [&[][..], &["snapshot-entries=7"], &["reads=lease"]] {
        let tally = prove_each(&settings("raft", overrides), 0..schedules(300), anywhere);
        assert!(
            tally.read_at_followers as u64 > schedules(1000),
            "only {} at followers",
            tally.read_at_followers
        );
    }
}

#[test]
fn a_forward_that_a_link_delivers_twice_is_done_twice_unless_it_has_a_key() {
    let found = (0..200).filter_map(|seed| {
        let parameters = ScheduleParameters::from_seed(seed).with_doubled_forwards();
        Schedule::new(seed, settings("raft", &[]), parameters).run().safety.err()
    });
    let found: Vec<String> = found.map(|violation| violation.text).collect();
    assert!(found.iter().any(|what| what.contains("was put before: applied twice")), "{found:?}");
    assert!(!found.iter().any(|what| what.contains(safety::ONCE)), "{found:?}");
}

#[test]
fn asynchronous_replication_under_a_raft_election_loses_writes() {
    is_caught("replication=async", "lost");
}

#[test]
fn without_idempotency_a_write_that_is_sent_again_is_done_again() {
    is_caught("idempotency=off", "applied twice");
}

/// Runs a schedule whose clients also send statements.
fn with_statements(overrides: &[&str], seed: u64) -> schedule::Verdict {
    Schedule::new(seed, settings("raft", overrides), ScheduleParameters::from_seed(seed))
        .with_statements()
        .run()
}

#[test]
fn statement_logging_makes_replicas_diverge() {
    let settings = settings("raft", &["log-format=statement"]);
    assert!(!predict(&settings, 3).is_empty(), "nothing was predicted");
    let caught = (0..20).any(|seed| {
        let verdict = with_statements(&["log-format=statement"], seed);
        verdict.safety.is_err_and(|violation| violation.contains("divergence"))
    });
    assert!(caught, "no schedule showed a divergence");
}

#[test]
fn row_and_mixed_logging_keep_replicas_equal() {
    for overrides in [
        &["log-format=row"][..],
        &["log-format=mixed"],
        &["log-format=mixed", "snapshot-entries=7"],
    ] {
        let mut acknowledged = 0;
        for seed in 0..schedules(300) {
            let verdict = with_statements(overrides, seed);
            assert_eq!(verdict.safety, Ok(()), "{overrides:?} seed {seed}");
            acknowledged += verdict.acknowledged;
        }
        assert!(
            acknowledged as u64 > schedules(6000),
            "only {acknowledged} writes were acknowledged"
        );
    }
}
