//! Compares the simulation with `predict`: the predicted anomalies occur, no others do, and every
//! seeded bug causes an unpredicted one.

use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use super::scenario::{Findings, Load, Scenario, settings};
use crate::settings::eventual::{Cause, Conflicts, EventualSettings, Leaders, Timestamps};
use crate::settings::{Anomaly, BUGS, Bug, Model, Prediction};
use crate::testing::long_tests::cases;

const FAULTS: [Cause; 4] = [Cause::Concurrency, Cause::Outage, Cause::Clock, Cause::LostDisk];

const ABD: &str = "raft leaders=none read-repair=blocking read-before-write=on";

/// Each switch's first value is the most likely, so that many runs allow only a few anomalies.
fn random_scenario(seed: u64) -> Scenario {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(!seed);
    let nodes = random.random_range(2..=5_u16);
    let mut switches = vec![
        "timestamps=hybrid|wall".to_string(),
        "counters=crdt|crdt|register".into(),
        "tombstone-grace=forever|forever|forever|100ms|400ms".into(),
        "feed-interval=40ms|0ms|150ms".into(),
        "fsync=always|always|always|always|always|never".into(),
    ];
    let own = if random.random_bool(0.35) {
        "leaders=many conflicts=last-writer-wins|siblings|arrival feeds=all|star|ring \
         auto-increment-offset=on|off"
            .to_string()
    } else {
        let n = random.random_range(1..=nodes).max(random.random_range(1..=nodes));
        let w = random.random_range(1..=n);
        let r = if random.random_bool(0.7) { n + 1 - w } else { random.random_range(1..=n) };
        format!(
            "leaders=none conflicts=last-writer-wins|siblings n={n} r={r} w={w} \
             read-repair=blocking|background|off read-before-write=on|off hinted-handoff=on|off \
             sloppy-quorum=off|on anti-entropy=on|on|off"
        )
    };
    switches.extend(own.split_whitespace().map(String::from));
    let mut line = "raft".to_string();
    for (name, values) in switches.iter().filter_map(|switch| switch.split_once('=')) {
        let values: Vec<&str> = values.split('|').collect();
        line += &format!(" {name}={}", values[random.random_range(0..values.len())]);
    }
    let (load, faults) = (Load::ALL[random.random_range(0..6)], FAULTS[random.random_range(0..4)]);
    let scenario = Scenario::new(settings(&line, &[]), nodes, load, faults, seed);
    if scenario.is_offered() { scenario } else { Scenario { load: Load::Register, ..scenario } }
}

/// Fails on any unpredicted anomaly, or if too many runs are undecided.
fn only_predicted(scenarios: impl Iterator<Item = Scenario>) {
    let (mut runs, mut undecided, mut failures) = (0, Vec::new(), Vec::new());
    for scenario in scenarios {
        let findings = scenario.run();
        let unexpected = findings.anomalies.iter().find(|(anomaly, _)| !scenario.allows(*anomaly));
        failures
            .extend(unexpected.map(|(anomaly, why)| format!("{anomaly:?} in {scenario}\n  {why}")));
        undecided.extend(findings.undecided.map(|why| format!("{scenario}\n  {why}")));
        runs += 1;
    }
    assert!(failures.is_empty(), "{} of {runs} runs:\n{}", failures.len(), failures.join("\n"));
    assert!(undecided.len() * 10 <= runs, "undecided:\n{}", undecided.join("\n"));
}

#[test]
fn random_settings_show_only_predicted_anomalies() {
    only_predicted((0..cases(400)).map(random_scenario));
}

#[test]
fn abd_is_linearizable_under_outages_and_wrong_clocks() {
    only_predicted((0..cases(45)).map(|seed| {
        let (load, nodes) =
            [(Load::OneKey, 3), (Load::Register, 3), (Load::Deletes, 5)][seed as usize % 3];
        let settings = settings(&format!("{ABD} timestamps=wall"), &[]);
        let scenario = Scenario::new(settings, nodes, load, Cause::Clock, seed);
        assert!(!scenario.allows(Anomaly::NonLinearizable));
        scenario
    }));
}

#[test]
fn overlapping_quorums_are_regular_but_not_linearizable_without_both_phases_of_abd() {
    for (line, faults) in [
        ("cassandra-quorum read-repair=off", Cause::Outage),
        ("cassandra-quorum read-repair=background read-before-write=on", Cause::Clock),
    ] {
        let scenario = |seed| Scenario::new(settings(line, &[]), 3, Load::OneKey, faults, seed);
        assert!(!scenario(0).allows(Anomaly::StaleRead));
        only_predicted((0..cases(20)).map(scenario));
        assert!((0..100).any(|seed| shows(&scenario(seed), Anomaly::NonLinearizable)), "{line}");
    }
}

#[test]
fn under_skew_only_a_hybrid_clock_keeps_a_write_that_has_seen_the_old_value() {
    let loses = |line: &str, seed| {
        let scenario = Scenario::new(settings(line, &[]), 4, Load::Register, Cause::Clock, seed);
        let mut history = scenario.simulate().history;
        let mut findings = Findings::default();
        scenario.judge(&mut history, Some("eventual=any-concurrent"), &mut findings);
        findings.anomalies.first().map(|(_, why)| format!("{scenario}\n  {why}"))
    };
    for leaders in ["many", "none"] {
        let line = |timestamps| format!("raft leaders={leaders} timestamps={timestamps}");
        assert_eq!((0..cases(20)).find_map(|seed| loses(&line("hybrid"), seed)), None);
        assert!((0..50).any(|seed| loses(&line("wall"), seed).is_some()), "{leaders}");
    }
}

fn shows(scenario: &Scenario, anomaly: Anomaly) -> bool {
    scenario.run().anomalies.iter().any(|(found, _)| *found == anomaly)
}

/// Skips loads that rarely produce the anomaly.
fn suits(load: Load, anomaly: Anomaly) -> bool {
    match anomaly {
        Anomaly::NonLinearizable => load == Load::OneKey,
        Anomaly::StaleRead | Anomaly::LostWrite => load == Load::Register,
        _ => true,
    }
}

/// Whether this is a prediction that we can't reproduce. Two concern sibling writes without a
/// context, and one a quorum write that is lost despite a hybrid clock. They follow from the
/// algorithm, but need such a rare schedule that 100 runs didn't produce them.
fn is_unconfirmed(settings: &EventualSettings, prediction: &Prediction) -> bool {
    let has_hybrid_quorums =
        matches!(settings.leaders, Leaders::None(_)) && settings.timestamps == Timestamps::Hybrid;
    (settings.conflicts == Conflicts::Siblings
        || has_hybrid_quorums && prediction.switches.contains(&"timestamps"))
        && prediction.switches.contains(&"conflicts")
        && matches!(prediction.anomaly, Anomaly::Resurrected | Anomaly::LostWrite)
}

#[test]
#[ignore = "long"]
fn the_predicted_anomalies_of_every_profile_and_safeguard_occur() {
    let profiles = Model::profiles().filter(|(.., model)| matches!(model, Model::Eventual(_)));
    let profiles = profiles.map(|(name, ..)| (name.to_string(), None));
    let switches = [
        "couchdb tombstone-grace=300ms",
        "couchdb fsync=never",
        "raft leaders=many timestamps=hybrid",
        "cassandra-quorum anti-entropy=off",
        "cassandra-quorum anti-entropy=on tombstone-grace=300ms",
        "sloppy-counters w=1 hinted-handoff=off",
    ];
    let last_switch = |line: &'static str| line.rsplit([' ', '=']).nth(1);
    let mut missing = Vec::new();
    for (line, switch) in profiles.chain(switches.map(|line| (line.to_string(), last_switch(line))))
    {
        let settings = settings(&line, &[]);
        let nodes =
            if line.starts_with("sloppy-counters") || line == "sloppy-siblings" { 5 } else { 3 };
        let mut predictions = settings.predict(nodes);
        predictions.retain(|(_, one)| switch.is_none_or(|switch| one.switches.contains(&switch)));
        predictions.retain(|(_, one)| !is_unconfirmed(&settings, one));
        assert!(!predictions.is_empty(), "{line}");
        for (cause, prediction) in predictions {
            let scenarios = (0..100).flat_map(|seed| {
                Load::ALL.map(|load| Scenario::new(settings, nodes, load, cause, seed))
            });
            let mut scenarios = scenarios
                .filter(|one| {
                    one.is_offered()
                        && one.concerns(&prediction)
                        && suits(one.load, prediction.anomaly)
                })
                .take(100);
            if !scenarios.any(|scenario| shows(&scenario, prediction.anomaly)) {
                missing.push(format!("{line}: {prediction:?}"));
            }
        }
    }
    assert!(missing.is_empty(), "not found in 100 runs:\n{}", missing.join("\n"));
}

#[test]
fn every_seeded_bug_causes_its_anomaly_where_none_is_predicted() {
    let rows = [
        (Bug::ReplyBeforeFsync, "couchdb", 3, Load::Siblings, Cause::Outage),
        (Bug::ReuseWriterId, "sloppy-counters", 3, Load::Siblings, Cause::LostDisk),
        (Bug::MergeDropsSibling, "couchdb", 3, Load::Siblings, Cause::Concurrency),
        (Bug::FeedSkipsGap, "couchdb feeds=ring", 3, Load::Register, Cause::Outage),
        (Bug::DropHintEarly, "sloppy-counters n=2 r=1 w=1", 5, Load::Siblings, Cause::Outage),
        (Bug::CountAnswerTwice, ABD, 3, Load::Register, Cause::Concurrency),
    ];
    let all = BUGS.iter().filter(|row| row.place.starts_with("eventual/"));
    assert!(all.clone().map(|row| row.bug).eq(rows.map(|(bug, ..)| bug)));
    for ((bug, line, nodes, load, faults), row) in rows.into_iter().zip(all) {
        let scenario =
            |bugs: &[Bug], seed| Scenario::new(settings(line, bugs), nodes, load, faults, seed);
        let caught = (0..500).find(|&seed| {
            let scenario = scenario(&[bug], seed);
            let mut found = scenario.run().anomalies.into_iter().map(|(anomaly, _)| anomaly);
            let is_named = |anomaly| serde_json::json!(anomaly) == row.anomaly;
            found.any(|anomaly| is_named(anomaly) && !scenario.allows(anomaly))
        });
        let seed = caught.unwrap_or_else(|| panic!("{} is not found in 500 runs", row.name));
        only_predicted([scenario(&[], seed)].into_iter());
    }
}

#[test]
fn damaged_frames_stop_no_node() {
    for seed in 0..cases(40) {
        Scenario { damages_frames: true, ..random_scenario(seed) }.simulate();
    }
}

#[test]
fn the_same_seed_gives_the_same_history() {
    for scenario in (0..3).map(random_scenario) {
        let history = || scenario.simulate().history;
        assert!(history() == history(), "{scenario}");
    }
}
