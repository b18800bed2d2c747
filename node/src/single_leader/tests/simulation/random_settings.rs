//! Simulations with random valid settings: no node may panic, and every anomaly must be predicted.

use std::collections::BTreeSet;

use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;

use super::safety::Kind;
use super::schedule::{Schedule, ScheduleParameters, Wipes};
use super::schedules;
use crate::settings::{
    Anomaly, Demote, Election, Fsync, PROFILES, Replication, SWITCHES, Settings, Switch, predict,
};
use crate::single_leader::tests::*;

/// The values to try for a switch. If the switch takes keywords, we get them from the switch table.
fn values(switch: &Switch) -> Vec<String> {
    let keywords = (switch.values)();
    let values = match switch.name {
        "replicas" | "min-in-sync" => "1, 2, 3, 4",
        "fallback" => "never, after 1ms, after 50ms, after 18446744073709551s",
        "standbys" => "all, n1, n1,n2, n2,n3",
        "demote" => "on-contact, after 0ms, after 300ms, never",
        "fsync" => "always, interval 1s, never",
        "snapshot-entries" => "1, 5, 20, 18446744073709551615",
        "apply-delay" => "0ms, 1ms, 150ms",
        "replica-lag" => "100ms, 300ms, 2s",
        "lease-margin" => "0ms, 100ms",
        "lock-ttl" => "400ms, 1s",
        "lock-margin" => "off, 0ms, 100ms",
        "heartbeat" => "20ms, 50ms, 100ms",
        "election-timeout" => "200ms, 300ms, 600ms",
        "suspicion-max" => "600ms, 1s",
        "ask-window" => "20ms, 150ms",
        "start-grace" => "150ms, 1s",
        _ => &keywords,
    };
    values.split(", ").map(String::from).collect()
}

/// Picks a profile with random switch changes and a schedule for it, and describes both as text.
fn draw(seed: u64) -> (Settings, ScheduleParameters, String) {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    // Half start from `raft`, where few anomalies are allowed and the test is strictest.
    let profile = PROFILES[random.random_range(0..PROFILES.len()) * random.random_range(0..2)].name;
    let mut settings = Settings::profile(profile).expect("the profile exists");
    let mut parameters = ScheduleParameters::from_seed(seed);
    if random.random_range(0..8) == 0 {
        parameters = parameters.with_nodes([1, 2, 4][random.random_range(0..3)]);
    }
    let nodes: Vec<u16> = (1..=parameters.nodes()).collect();
    let is_valid =
        |settings: &Settings| settings.check().and(settings.check_cluster(&nodes)).is_ok();
    if !is_valid(&settings) {
        return draw(seed + (1 << 32));
    }
    let mut text = profile.to_string();
    for _ in 0..[3, 10, 30, 100][random.random_range(0..4)] {
        let switch = &SWITCHES[random.random_range(0..SWITCHES.len())];
        let values = values(switch);
        let value = &values[random.random_range(0..values.len())];
        let mut changed = settings.clone();
        switch.set(&mut changed, value).expect("the switch has this value");
        if changed != settings && is_valid(&changed) {
            settings = changed;
            text += &format!(", {}={value}", switch.name);
        }
    }
    parameters = match random.random_range(0..8) {
        0 if settings.majority => parameters.with_changes_of_members(),
        1 => parameters.with_failing_syncs(),
        2 => parameters.with_wipes(Wipes::OneAtATime),
        _ => parameters,
    };
    (settings, parameters, format!("seed {seed}: {text}; {parameters:?}"))
}

/// Whether the prediction for these settings covers a kind of violation.
fn is_allowed(kind: Kind, settings: &Settings, parameters: ScheduleParameters) -> bool {
    let sizes = if parameters.changes_members() {
        1..=parameters.nodes() + 2
    } else {
        parameters.nodes()..=parameters.nodes()
    };
    let predicted: Vec<_> = sizes.flat_map(|nodes| predict(settings, nodes)).collect();
    let predicts = |anomaly| predicted.iter().any(|found| found.anomaly == anomaly);
    // The safety checker assumes a single committed log. Once logs fork, any of its checks can
    // fail.
    let forks =
        predicts(Anomaly::LostWrite) || predicts(Anomaly::LostUpdate) || !settings.log_matching;
    let visible_early = predicted.iter().any(|found| found.switches == ["wait-point"]);
    match kind {
        Kind::Panic | Kind::Rejected => false,
        // On its own, this is invisible to clients.
        Kind::TwoLeaders => {
            !settings.majority
                || !settings.durable_vote
                || settings.fsync != Fsync::Always
                || (forks && parameters.changes_members())
        }
        // A clean election may need every node's vote, and a node with a new disk can't vote.
        Kind::Unavailable
            if parameters.loses_disks() && settings.replication == Replication::Isr =>
        {
            true
        }
        // The first two settings wait for an operator, and the simulation has none.
        Kind::Unavailable => {
            settings.election == Election::Manual || settings.demote == Demote::Never || forks
        }
        Kind::LostWrite | Kind::WrongLog => forks || visible_early,
        Kind::StaleRead => forks || predicts(Anomaly::StaleRead),
        Kind::Duplicate => forks || predicts(Anomaly::Duplicate),
        Kind::Divergence => forks || predicts(Anomaly::Divergence),
    }
}

/// `SPLITBRAIN_SEEDS=17..18` selects other seeds, and prints the schedule if it is a single one.
fn seeds(count: u64) -> std::ops::Range<u64> {
    let given = std::env::var("SPLITBRAIN_SEEDS").ok().and_then(|seeds| {
        let (from, to) = seeds.split_once("..")?;
        Some(from.parse().ok()?..to.parse().ok()?)
    });
    given.unwrap_or(0..schedules(count))
}

fn schedule(seed: u64, settings: &Settings, parameters: ScheduleParameters) -> Schedule {
    let schedule = Schedule::new(seed, settings.clone(), parameters);
    if seeds(0).count() == 1 { schedule.traced() } else { schedule }
}

#[test]
fn random_settings_cause_no_panic_and_only_predicted_anomalies() {
    let (mut failures, mut acknowledged, mut strict) = (Vec::new(), 0, 0);
    for seed in seeds(3000) {
        let (settings, parameters, text) = draw(seed);
        let verdict = schedule(seed, &settings, parameters).run();
        acknowledged += verdict.acknowledged;
        strict += usize::from(!is_allowed(Kind::LostWrite, &settings, parameters));
        let mut found = verdict.violations.iter();
        if let Some(violation) = found.find(|one| !is_allowed(one.kind, &settings, parameters)) {
            failures.push(format!("{violation}\n  {text}\n{}", verdict.trace.join("\n")));
        }
    }
    assert!(failures.is_empty(), "{} schedules failed:\n{}", failures.len(), failures.concat());
    let count = seeds(3000).count();
    assert!(acknowledged > 10 * count, "only {acknowledged} writes in {count} schedules");
    assert!(strict >= count / 10, "only {strict} of {count} settings promise to keep writes");
}

#[test]
fn forged_frames_cause_no_panic_in_any_role() {
    let (mut failures, mut forged) = (Vec::new(), BTreeSet::new());
    for seed in seeds(3000) {
        let (settings, parameters, text) = draw(seed);
        let verdict = schedule(seed, &settings, parameters).with_forger().run();
        forged.extend(verdict.forged);
        if let Some(violation) = verdict.violations.iter().find(|one| one.kind == Kind::Panic) {
            failures.push(format!("{violation}\n  {text}\n{}", verdict.trace.join("\n")));
        }
    }
    assert!(failures.is_empty(), "{} schedules failed:\n{}", failures.len(), failures.concat());
    // A tag is a valid message kind if some byte string that starts with it decodes.
    let decodes = |tag: u8, zeros| {
        let payload = [vec![tag], vec![0; zeros]].concat();
        crate::codec::decode::<Message>(&payload).is_some()
    };
    for tag in (0..128).filter(|tag| (0..30).any(|zeros| decodes(*tag, zeros))) {
        for role in [RoleName::Follower, RoleName::Candidate, RoleName::Leader] {
            assert!(forged.contains(&(role, tag)), "no {role:?} got a message with tag {tag}");
        }
    }
}
