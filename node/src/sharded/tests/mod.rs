//! A deterministic simulation of sharded clusters, where an operator moves random ranges while
//! nodes crash and the network fails. We check every range's owner after each batch, and the real
//! checkers judge the history.

mod scenario;

use std::collections::BTreeSet;

use splitbrain_history::verdict::AnomalyKind;

use crate::settings::eventual::Cause;
use crate::settings::{Anomaly, BUGS, Bug, Bugs};
use crate::testing::long_tests::cases;
use scenario::{Load, Scenario, settings};

const RANGES: &str = "sharded shards=3 partitioning=range splits=a3,a6,l2,r3,s/0000000040";

const SUBSETS: &str = "sharded shards=3 replicas-per-shard=3";

const RANGES_ON_SUBSETS: &str = "leased-ranges replicas-per-shard=3 splits=a4,l2,r2,s/0000000040";

#[test]
fn with_all_safeguards_no_key_has_two_owners_and_the_checkers_find_nothing() {
    let (mut moves, mut successes, mut failures) = (0, 0, Vec::new());
    let runs = cases(180);
    for seed in 0..runs {
        let lines =
            [SUBSETS, RANGES, RANGES_ON_SUBSETS, "sharded", "leased-ranges", "sharded shards=2"];
        let line = lines[seed as usize % lines.len()];
        let faults = [Cause::Outage, Cause::LostDisk, Cause::Concurrency][seed as usize / 6 % 3];
        let scenario = Scenario::new(line, Load::ALL[seed as usize % 5], faults, seed);
        assert_eq!(scenario.settings.predict(3), []);
        let findings = scenario.run();
        let describe = |problem| format!("{line}, {faults:?}, seed {seed}: {problem}");
        failures.extend(findings.problem().map(describe));
        moves += findings.moves;
        successes += findings.successes;
    }
    assert!(failures.is_empty(), "{} of {runs} runs:\n{}", failures.len(), failures.join("\n"));
    assert!(moves >= 2 * runs && successes >= 50 * runs, "{moves} moves, {successes} successes");
}

#[test]
fn every_safeguard_that_is_off_causes_its_predicted_anomaly() {
    use AnomalyKind::{LostWrite, WrongTotal};
    for (switch, load, faults, predicted, kind) in [
        ("ownership-check=router", Load::Set, Cause::Concurrency, Anomaly::LostWrite, LostWrite),
        ("move-order=flip-first", Load::Set, Cause::Concurrency, Anomaly::LostWrite, LostWrite),
        (
            "commit-decision=memory commit-delay=50ms",
            Load::Bank,
            Cause::Outage,
            Anomaly::WrongTotal,
            WrongTotal,
        ),
        (
            "cross-shard-reads=unlocked",
            Load::Bank,
            Cause::Concurrency,
            Anomaly::WrongTotal,
            WrongTotal,
        ),
    ] {
        let line = format!("sharded {switch}");
        let predictions = settings(&line).predict(3).into_iter().map(|one| one.anomaly);
        assert_eq!(predictions.collect::<Vec<_>>(), [predicted], "{switch}");
        let shows = |seed| Scenario::new(&line, load, faults, seed).run().kinds.contains(&kind);
        assert!((0..60).any(shows), "{switch}");
    }
}

#[test]
fn flipping_before_the_freeze_gives_a_key_two_owners() {
    let scenario = Scenario::new("sharded move-order=flip-first", Load::Set, Cause::Concurrency, 0);
    assert!(scenario.run().two_owners.is_some());
}

#[test]
fn without_a_timeout_participants_stay_in_doubt_but_no_money_is_lost() {
    let line = "sharded commit-decision=memory in-doubt-timeout=never";
    assert_eq!(settings(line).predict(3), []);
    let mut stuck = 0;
    for seed in 0..cases(40) {
        let findings = Scenario::new(line, Load::Bank, Cause::Outage, seed).run();
        assert_eq!(findings.kinds, BTreeSet::new(), "seed {seed}");
        stuck += u32::from(findings.unfinished.is_some());
    }
    assert!(stuck > 0);
}

#[test]
fn groups_that_lose_entries_stop_no_node() {
    for seed in 0..cases(40) {
        let line = ["redis-cluster", "async shards=3"][seed as usize % 2];
        Scenario::new(line, Load::Registers, Cause::Outage, seed).run();
    }
}

#[test]
fn idle_groups_do_not_keep_the_log_from_being_purged() {
    // All registers are in the last group.
    let line = "sharded shards=3 partitioning=range snapshot-entries=10";
    let scenario = Scenario::new(line, Load::Registers, Cause::Concurrency, 0);
    let findings = Scenario { moves_ranges: false, ..scenario }.run();
    assert_eq!(findings.problem(), None);
    // The log may hold a few records per key, but far fewer than the load wrote.
    assert!(findings.successes > 2000 && findings.longest_log < 500, "{findings:?}");
}

#[test]
fn every_seeded_bug_causes_its_anomaly() {
    let rows = [
        (Bug::CopyDespiteLocks, "sharded", Load::Bank, Cause::Concurrency),
        (Bug::AbortWithoutAsking, "sharded", Load::Bank, Cause::Outage),
        (Bug::ResendForwardedWrite, SUBSETS, Load::Transactions, Cause::Outage),
    ];
    let all = BUGS.iter().filter(|row| row.place.starts_with("sharded/"));
    assert!(all.clone().map(|row| row.bug).eq(rows.map(|(bug, ..)| bug)));

    for ((bug, line, load, faults), row) in rows.into_iter().zip(all) {
        let shows = |seed: &u64| {
            let mut scenario = Scenario::new(line, load, faults, *seed);
            scenario.settings.groups.bugs = Bugs::NONE.with(bug);
            scenario.run().kinds.iter().any(|kind| serde_json::json!(kind) == row.anomaly)
        };
        let seed = (0..200).find(shows);
        let seed = seed.unwrap_or_else(|| panic!("{} is not found in 200 runs", row.name));

        let control = Scenario::new(line, load, faults, seed).run();
        assert_eq!(control.problem(), None, "{}, seed {seed}", row.name);
    }
}

#[test]
fn damaged_frames_stop_no_node() {
    for seed in 0..cases(40) {
        let load = [Load::Bank, Load::Set][seed as usize % 2];
        let scenario = Scenario::new(SUBSETS, load, Cause::Outage, seed);
        Scenario { damages_frames: true, ..scenario }.simulate();
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = || format!("{:?}", Scenario::new("sharded", Load::Bank, Cause::Outage, 7).run());
    assert_eq!(run(), run());
}
