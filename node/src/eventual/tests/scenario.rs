//! One simulated run: its settings, load and faults, and the anomalies that the checkers find.

use std::fmt;

use consistency_checker::check::check_run;
use serde_json::json;
use splitbrain_history::History;
use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_workloads::WorkloadSpec;

use crate::eventual::Engine;
use crate::eventual::message::{Frame, Message};
use crate::replica::Startup;
use crate::settings::eventual::{Cause, Conflicts, Counters, EventualSettings, Leaders};
use crate::settings::{Anomaly, Bug, Fsync, Model, Prediction};
use crate::testing::simulation::Simulated;
use crate::testing::simulation::workload::{self, Finished, Setup};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    Register,
    /// One register, so that many operations overlap.
    OneKey,
    Deletes,
    Siblings,
    Counter,
    UniqueIds,
}

impl Load {
    pub(super) const ALL: [Load; 6] = [
        Load::OneKey,
        Load::Register,
        Load::Deletes,
        Load::Siblings,
        Load::Counter,
        Load::UniqueIds,
    ];

    pub(super) fn spec(self) -> WorkloadSpec {
        // With many keys, some are never overwritten after a fault, so its effects last until the
        // end.
        let spec = match self {
            Load::Register => {
                json!({ "register": { "keys": 24, "hot": 60, "compare-and-sets": 0 } })
            }
            Load::OneKey => json!({ "register": { "keys": 1, "compare-and-sets": 0 } }),
            Load::Deletes => json!({ "deletes": { "keys": 24 } }),
            Load::Siblings => json!({ "siblings": { "keys": 8 } }),
            Load::Counter => json!({ "counter": { "keys": 4, "sums": false } }),
            Load::UniqueIds => json!({ "unique-ids": {} }),
        };
        serde_json::from_value(spec).expect("a workload")
    }
}

#[derive(Clone)]
pub(super) struct Scenario {
    pub(super) settings: EventualSettings,
    pub(super) nodes: u16,
    pub(super) load: Load,
    /// Which faults to inject. `Clock` and `LostDisk` also include outages.
    pub(super) faults: Cause,
    pub(super) damages_frames: bool,
    pub(super) seed: u64,
}

/// What the checkers say about a run.
#[derive(Default)]
pub(super) struct Findings {
    /// The anomalies found, each with a counterexample.
    pub(super) anomalies: Vec<(Anomaly, String)>,
    /// The reason, if a checker could not decide.
    pub(super) undecided: Option<String>,
}

/// Parses a profile with switches, such as `sloppy-counters w=1`, and shortens the timers to suit
/// short runs.
pub(super) fn settings(line: &str, bugs: &[Bug]) -> EventualSettings {
    let (profile, switches) = line.split_once(' ').unwrap_or((line, ""));
    let switches =
        format!("failure-timeout=150ms feed-interval=40ms snapshot-entries=30 {switches}");
    let switches: Vec<String> = switches.split_whitespace().map(Into::into).collect();
    match Model::resolve(profile, &switches, bugs) {
        Ok(Model::Eventual(settings)) => settings,
        other => panic!("{line}: {other:?}"),
    }
}

impl Scenario {
    pub(super) fn new(
        settings: EventualSettings,
        nodes: u16,
        load: Load,
        faults: Cause,
        seed: u64,
    ) -> Self {
        Scenario { settings, nodes, load, faults, damages_frames: false, seed }
    }

    pub(super) fn is_offered(&self) -> bool {
        self.load != Load::UniqueIds || matches!(self.settings.leaders, Leaders::Many(_))
    }

    /// Whether a prediction applies to this load's operations.
    pub(super) fn concerns(&self, prediction: &Prediction) -> bool {
        let is_about = |switch| prediction.switches.contains(&switch);
        let has_values = match self.load {
            Load::Counter => self.settings.counters == Counters::Register,
            load => load != Load::UniqueIds,
        };
        match prediction.anomaly {
            Anomaly::Duplicate => self.load == Load::UniqueIds,
            Anomaly::LostUpdate if is_about("counters") => self.load == Load::Counter,
            Anomaly::LostUpdate => self.load == Load::Siblings,
            Anomaly::Resurrected => self.load == Load::Deletes,
            _ if is_about("tombstone-grace") => self.load == Load::Deletes,
            Anomaly::NonLinearizable => true,
            _ => has_values || !is_about("conflicts"),
        }
    }

    /// Whether `predict` allows an anomaly with this load and these faults.
    pub(super) fn allows(&self, anomaly: Anomaly) -> bool {
        let can_happen = |cause: Cause| match cause {
            Cause::Concurrency => true,
            Cause::Outage => self.faults != Cause::Concurrency,
            Cause::Clock | Cause::LostDisk => self.faults == cause,
        };
        self.settings.predict(self.nodes).iter().any(|(cause, prediction)| {
            can_happen(*cause) && self.concerns(prediction) && implies(prediction.anomaly, anomaly)
        })
    }

    pub(super) fn simulate(&self) -> Finished {
        let Scenario { nodes, faults, damages_frames, seed, .. } = *self;
        let drift = if faults == Cause::Clock { 18 } else { 0 };
        let workload = self.load.spec();

        let setup = Setup { nodes, workload, faults, drift, damages_frames, seed, pace: 1 };
        workload::run(self.settings, setup, &mut ())
    }

    /// Judges the history from the weakest level to the strongest.
    pub(super) fn run(&self) -> Findings {
        let Finished { mut history, statuses, .. } = self.simulate();
        // Replication has settled once no hints or unconfirmed changes are left.
        let is_at_rest = statuses.iter().all(|status| {
            let feeds = status["feeds"].as_array().expect("a list");
            status["hints"] == 0 && feeds.iter().all(|feed| feed["lag_changes"] == 0)
        });
        let mut findings = Findings::default();
        if !is_at_rest {
            findings.anomalies.push((Anomaly::Divergence, "replication never came to rest".into()));
        }
        let rule = match self.settings.conflicts {
            Conflicts::LastWriterWins => "last-writer-wins",
            Conflicts::Siblings => "siblings",
            Conflicts::Arrival => "any-concurrent",
        };
        let levels = match self.load {
            Load::UniqueIds => vec![None],
            Load::Siblings => vec![Some("eventual".to_string())],
            _ => vec![Some(format!("regular={rule}")), None],
        };
        for level in levels {
            // A history that isn't regular isn't linearizable either, so we can skip that expensive
            // search.
            if findings.anomalies.is_empty() || level.is_some() {
                self.judge(&mut history, level.as_deref(), &mut findings);
            }
        }
        findings
    }

    pub(super) fn judge(
        &self,
        history: &mut History,
        level: Option<&str>,
        findings: &mut Findings,
    ) {
        history.header.consistency = level.map(|level| level.parse().expect("a level"));
        let assessment = check_run(&*history);
        if assessment.verdict == Verdict::Unknown {
            findings.undecided = Some(assessment.reason());
        }
        let overwrites = match self.load {
            Load::Siblings => self.settings.conflicts != Conflicts::Siblings,
            Load::Counter => self.settings.counters == Counters::Register,
            _ => false,
        };
        let anomalies = assessment.judgements.iter().flat_map(|judgement| &judgement.anomalies);
        let repeats_ids = self.load == Load::UniqueIds
            && anomalies.clone().any(|found| found.kind == AnomalyKind::Duplicate);
        for found in anomalies {
            let explanation = format!("{}: {}", found.kind, found.explanation.join(" "));
            let anomaly = match found.kind {
                // Two increments that return the same ID raise the counter only once.
                AnomalyKind::Duplicate | AnomalyKind::LostWrite if repeats_ids => {
                    Anomaly::Duplicate
                }
                AnomalyKind::Divergence => Anomaly::Divergence,
                AnomalyKind::Phantom | AnomalyKind::AbortedRead | AnomalyKind::FutureRead => {
                    panic!("no setting allows this, in {self}: {explanation}")
                }
                _ if level.is_none() && self.load != Load::UniqueIds => Anomaly::NonLinearizable,
                AnomalyKind::LostWrite | AnomalyKind::LostUpdate | AnomalyKind::Resurrected
                    if overwrites =>
                {
                    Anomaly::LostUpdate
                }
                AnomalyKind::LostWrite | AnomalyKind::LostUpdate => Anomaly::LostWrite,
                AnomalyKind::Resurrected => Anomaly::Resurrected,
                AnomalyKind::StaleRead => Anomaly::StaleRead,
                _ => panic!("no prediction has this name, in {self}: {explanation}"),
            };
            findings.anomalies.push((anomaly, explanation));
        }
    }
}

impl Simulated for EventualSettings {
    type Replica = Engine;

    fn open(&self, startup: &Startup) -> Engine {
        Engine::open(startup, self).expect("its own data")
    }

    fn fsync(&self) -> Fsync {
        self.fsync
    }

    /// We can't duplicate a `Write`, because the replica would execute it twice.
    fn may_repeat(&self, payload: &[u8], _has_receipt: bool) -> bool {
        let is_write = |message: &Message| matches!(message, Message::Write { .. });
        Frame::decode(payload, self).is_some_and(|frame| !frame.messages.iter().any(is_write))
    }
}

/// Whether clients can see `seen` as a consequence of `predicted`.
fn implies(predicted: Anomaly, seen: Anomaly) -> bool {
    use Anomaly::{LostUpdate, LostWrite, NonLinearizable, Resurrected, StaleRead};
    predicted == seen
        || match predicted {
            // The lost write can be a delete.
            LostWrite => matches!(seen, Resurrected | StaleRead | NonLinearizable),
            LostUpdate | Resurrected => matches!(seen, StaleRead | NonLinearizable),
            StaleRead => seen == NonLinearizable,
            _ => false,
        }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Scenario { settings, nodes, load, faults, seed, .. } = self;
        let values = Model::Eventual(*settings).values();
        write!(f, "seed {seed}, {nodes} nodes, {load:?}, {faults:?}, {:?},", settings.bugs)?;
        values.iter().try_for_each(|(name, value)| {
            write!(f, " {name}={}", value.as_str().unwrap_or_default())
        })
    }
}
