//! One simulated run: its settings, load and faults, and what the invariants and the checkers find.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consistency_checker::check::check_run;
use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;
use serde_json::{Value, json};
use splitbrain_history::operation::Outcome;
use splitbrain_history::verdict::{AnomalyKind, Verdict};

use crate::replica::Startup;
use crate::request::Request;
use crate::settings::eventual::Cause;
use crate::settings::sharded::{Partitioning, ShardedSettings};
use crate::settings::{Fsync, Model};
use crate::sharded::Sharded;
use crate::state::{Command, GroupId, Range, Shard, ShardCommand};
use crate::testing::simulation::Simulated;
use crate::testing::simulation::workload::{self, Extension, Finished, Setup};

#[derive(Clone, Copy, Debug)]
pub(super) enum Load {
    Bank,
    /// Transactions on lists, which are checked for strict serializability.
    Transactions,
    Registers,
    Deletes,
    /// A set, whose reads list keys across all shards.
    Set,
}

impl Load {
    pub(super) const ALL: [Load; 5] =
        [Load::Bank, Load::Transactions, Load::Registers, Load::Deletes, Load::Set];

    fn spec(self) -> Value {
        match self {
            Load::Bank => json!({ "bank": { "accounts": 12, "reads": 15 } }),
            Load::Transactions => json!({ "append": { "keys": 12, "steps": 3 } }),
            Load::Registers => json!({ "register": { "keys": 8 } }),
            Load::Deletes => json!({ "deletes": { "keys": 12 } }),
            Load::Set => json!({ "set": {} }),
        }
    }
}

/// Parses a profile with switches, such as `sharded shards=2`, and shortens the timers to suit
/// short runs.
pub(super) fn settings(line: &str) -> ShardedSettings {
    let (profile, switches) = line.split_once(' ').unwrap_or((line, ""));
    let switches = format!(
        "heartbeat=40ms election-timeout=140ms lease-margin=20ms ask-window=60ms start-grace=200ms \
         snapshot-entries=30 in-doubt-timeout=200ms {switches}"
    );
    let switches: Vec<String> = switches.split_whitespace().map(Into::into).collect();
    match Model::resolve(profile, &switches, &[]) {
        Ok(Model::Sharded(settings)) => settings,
        other => panic!("{line}: {other:?}"),
    }
}

pub(super) struct Scenario {
    pub(super) settings: ShardedSettings,
    pub(super) load: Load,
    pub(super) faults: Cause,
    pub(super) moves_ranges: bool,
    pub(super) damages_frames: bool,
    pub(super) seed: u64,
    /// For each group, the latest state that any node has applied, and its index.
    pub(super) latest: BTreeMap<GroupId, (u64, Shard)>,
    pub(super) findings: Findings,
}

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The first position that two groups served at the same time.
    pub(super) two_owners: Option<String>,
    /// A move or transaction that was still unfinished long after the heal, or a range with no
    /// owner.
    pub(super) unfinished: Option<String>,
    /// Why the checkers didn't pass the history; `None` if they did.
    pub(super) verdict: Option<String>,
    pub(super) kinds: BTreeSet<AnomalyKind>,
    pub(super) moves: u64,
    pub(super) successes: u64,
    pub(super) longest_log: usize,
}

impl Findings {
    pub(super) fn problem(&self) -> Option<&String> {
        [&self.two_owners, &self.unfinished, &self.verdict].into_iter().flatten().next()
    }
}

impl Scenario {
    pub(super) fn new(line: &str, load: Load, faults: Cause, seed: u64) -> Self {
        Scenario {
            settings: settings(line),
            load,
            faults,
            moves_ranges: true,
            damages_frames: false,
            seed,
            latest: BTreeMap::new(),
            findings: Findings::default(),
        }
    }

    pub(super) fn simulate(&mut self) -> Finished {
        let setup = Setup {
            // With five nodes, every node lacks a replica for some group.
            nodes: if self.settings.replicas_per_shard.is_some() { 5 } else { 3 },
            workload: serde_json::from_value(self.load.spec()).expect("a workload"),
            faults: self.faults,
            // The lease margin tolerates two clocks that differ in rate by one sixth.
            drift: if self.faults == Cause::Concurrency { 0 } else { 7 },
            damages_frames: self.damages_frames,
            seed: self.seed,
            pace: 4,
        };
        workload::run(self.settings.clone(), setup, self)
    }

    pub(super) fn run(mut self) -> Findings {
        let Finished { history, statuses, longest_log } = self.simulate();
        let replicas =
            statuses.iter().flat_map(|node| node["replicas"].as_array().expect("a list"));
        let mut busy = replicas.filter(|one| {
            !one["moving"].is_null() || one["prepared"] != 0 || one["decisions"] != 0
        });
        let ownerless = self.bounds().into_iter().find(|bound| self.owners(bound).is_empty());
        let assessment = check_run(&history);
        let anomalies = assessment.judgements.iter().flat_map(|judgement| &judgement.anomalies);
        let successes =
            history.operations.iter().filter(|one| matches!(one.outcome, Outcome::Ok(_)));
        Findings {
            unfinished: (busy.next().map(Value::to_string))
                .or(ownerless.map(|position| format!("no group owns {position:?}"))),
            verdict: (assessment.verdict != Verdict::Pass).then(|| assessment.reason()),
            kinds: anomalies.map(|anomaly| anomaly.kind).collect(),
            successes: successes.count() as u64,
            longest_log,
            ..self.findings
        }
    }

    /// The positions at which the owners can change.
    fn bounds(&self) -> BTreeSet<Arc<str>> {
        let ranges = self.latest.values().flat_map(|(_, shard)| {
            shard.map().placements().map(|one| one.range).chain(shard.frozen().cloned())
        });
        ranges.flat_map(|range| range.end.into_iter().chain([range.start])).collect()
    }

    /// The groups that would execute a request for a position.
    fn owners(&self, position: &str) -> Vec<GroupId> {
        let owners = self.latest.iter().filter(|(group, (_, shard))| {
            shard.map().owner(position) == **group
                && !shard.frozen().is_some_and(|range| range.contains(position))
        });
        owners.map(|(group, _)| *group).collect()
    }
}

impl Simulated for ShardedSettings {
    type Replica = Sharded;

    fn open(&self, startup: &Startup) -> Sharded {
        Sharded::open(startup, self).expect("its own data")
    }

    fn fsync(&self) -> Fsync {
        self.groups.fsync
    }
}

impl Extension<Sharded> for Scenario {
    fn operate(&self, random: &mut Xoshiro256PlusPlus) -> Option<Request> {
        if !self.moves_ranges {
            return None;
        }

        let bounds = match self.settings.partitioning {
            Partitioning::Hash => ["", "2000", "4000", "7000", "8000", "9000", "c000", "e000"],
            Partitioning::Range => ["", "a2", "a5", "l1", "l3", "r2", "r5", "s/0000000060"],
        };
        let start = random.random_range(0..bounds.len());
        let end = bounds.get(start + random.random_range(1..4)).map(|end| Arc::from(*end));
        let (range, to) = (Range { start: bounds[start].into(), end }, random.random::<u8>());
        let command =
            ShardCommand::Move { range, to: GroupId(to % self.settings.shards), freezes: true };
        Some(Request::Write(Command::Shard(Box::new(command)).into()))
    }

    fn inspect(&mut self, replica: &Sharded) {
        let groups = &replica.tasks.host.borrow().groups;
        let mut has_changed = false;
        for group in groups.hosted() {
            let state = groups.replica(group).expect("it is hosted").state();
            let (applied, shard) = (state.applied(), state.shard().expect("a group is a shard"));
            let known = self.latest.get(&group);
            if known.is_none_or(|(latest, _)| applied > *latest) {
                let was = known.map(|(_, was)| (was.map(), was.moving()));
                has_changed |= was != Some((shard.map(), shard.moving()));
                let was_moving = was.is_some_and(|(_, moving)| moving.is_some());
                self.findings.moves += u64::from(was_moving && shard.moving().is_none());
                self.latest.insert(group, (applied, shard.clone()));
            }
        }
        if has_changed && self.findings.two_owners.is_none() {
            let shared = self.bounds().into_iter().find(|bound| self.owners(bound).len() > 1);
            self.findings.two_owners =
                shared.map(|position| format!("{:?} own {position:?}", self.owners(&position)));
        }
    }
}
