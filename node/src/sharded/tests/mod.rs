//! A deterministic simulation of sharded clusters, in which an operator moves random ranges while
//! nodes crash and the network fails. It checks the owners of all ranges after every batch, and the
//! real checkers judge the history.

mod scenario;

use std::collections::BTreeSet;

use splitbrain_workloads::verdict::AnomalyKind;

use super::Sharded;
use crate::long_tests::cases;
use crate::replica::{Effect, Replica, Startup};
use crate::settings::Anomaly;
use crate::settings::eventual::Cause;
use crate::types::{NodeId, Now};
use scenario::{Load, Scenario, settings};

const RANGES: &str = "sharded shards=3 partitioning=range splits=a3,a6,l2,r3,s/0000000040";

#[test]
fn with_all_protections_no_key_has_two_owners_and_the_checkers_find_nothing() {
    let (mut moves, mut successes, mut failures) = (0, 0, Vec::new());
    let runs = cases(120);
    for seed in 0..runs {
        let line = ["sharded", RANGES, "cockroachdb", "sharded shards=2"][seed as usize / 5 % 4];
        let faults = [Cause::Outage, Cause::LostDisk, Cause::Concurrency][seed as usize % 3];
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
fn every_protection_that_is_off_causes_its_predicted_anomaly() {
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
    // The log may hold a few records for each key, but far fewer than the load has written.
    assert!(findings.successes > 2000 && findings.longest_log < 500, "{findings:?}");
}

#[test]
fn the_data_of_another_shard_map_is_refused() {
    let startup = Startup { me: NodeId(1), initial_peers: Some(Vec::new()), ..Startup::default() };
    let effects = Sharded::open(&startup, &settings("sharded")).unwrap().finish(Now::ZERO);
    let records = effects.into_iter().flat_map(|effect| match effect {
        Effect::Persist { records, .. } => records,
        _ => Vec::new(),
    });
    let startup = Startup { records: records.collect(), ..startup };
    assert!(Sharded::open(&startup, &settings("sharded")).is_ok());
    for line in ["sharded shards=5", "sharded partitioning=range", "sharded splits=1000"] {
        let error = Sharded::open(&startup, &settings(line)).err().expect(line).to_string();
        assert!(error.starts_with("the data was written with other values of shards"), "{error}");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = || format!("{:?}", Scenario::new("sharded", Load::Bank, Cause::Outage, 7).run());
    assert_eq!(run(), run());
}
