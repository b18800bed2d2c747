//! A finding: one way in which a run went wrong.
//!
//! For example, if a kill is followed by three lost writes and a crash of n2, the run has two
//! findings. The judge describes each once, and every report and search reads that description.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::Micros;
use splitbrain_history::operation::{Key, NodeId};

use super::{CheckName, Excuse, FaultName, KnownBug, Symptom};

/// One kind of anomaly, one distinct crash, or one broken gate.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Finding {
    /// The anomaly or the gate.
    pub symptom: Symptom,
    /// What we observed, in a sentence.
    pub what: String,
    /// How many anomalies or crashes there were; 1 for any other gate.
    pub count: u64,
    /// The nodes that crashed, stalled or gave a wrong response, as far as we know them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub nodes: BTreeSet<NodeId>,
    /// Examples of the affected keys.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub keys: BTreeSet<Key>,
    /// When it was first proven, if we know that.
    pub proven: Option<Micros>,
    /// The kinds and classes of the faults that had begun by then, including the audit's restart.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub faults: BTreeSet<FaultName>,
    /// Whether it was proven before any of the test's own faults had begun.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_baseline: bool,
    /// Whether the final reads returned a deleted value, which makes this `resurrected` a lost write.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lost_delete: bool,
    /// The error of a request in its proof that the target or the driver took for a definite failure.
    pub rests_on: Option<String>,
    /// The text that tells it from other findings with its symptom, such as a crash's last words.
    pub message: Option<String>,
    /// For a crash, the first process that exited and its status, as in `n1 exit code 2`.
    pub exit: Option<String>,
    /// For a crash that gave no reason, the last line in its log.
    pub last_line: Option<String>,
    /// For a loss, the longest time between a lost write's acknowledgement and a fault that can explain it.
    pub reach: Option<Micros>,
    /// For a crash, the innermost frames in the store's own code.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub frames: Vec<String>,
    /// For a crash or a stall, how much of the cluster it took down.
    pub outage: Option<Outage>,
    /// For a crash, the fault to which stopping is a correct response.
    pub provocation: Option<Provocation>,
    /// The entry in `known` that matches it.
    pub bug: Option<KnownBug>,
    /// The entry in the target's `bugs` that matches it, if the user has not accepted those.
    pub resembles: Option<KnownBug>,
    /// Why it does not fail the run.
    pub excuse: Option<Excuse>,
}

impl Finding {
    /// Returns a finding that nothing else is known about.
    pub fn new(symptom: Symptom, what: impl Into<String>) -> Finding {
        Finding {
            symptom,
            what: what.into(),
            count: 1,
            nodes: BTreeSet::new(),
            keys: BTreeSet::new(),
            proven: None,
            faults: BTreeSet::new(),
            is_baseline: false,
            is_lost_delete: false,
            rests_on: None,
            message: None,
            exit: None,
            last_line: None,
            reach: None,
            frames: Vec::new(),
            outage: None,
            provocation: None,
            bug: None,
            resembles: None,
            excuse: None,
        }
    }

    /// Returns whether this is a crash that only a log shows, such as the panic of one thread.
    pub fn is_only_logged(&self) -> bool {
        self.symptom == Symptom::Check(CheckName::NoCrash) && self.outage.is_none()
    }
}

/// How much of a cluster a crash or a stall took down, from least to most.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Outage {
    /// The finding's nodes were down, but came back.
    Temporary,
    /// The finding's nodes stayed down, and the others must serve without them.
    Nodes,
    /// The store is down, or does not guarantee to serve without the finding's nodes.
    Cluster,
}

/// A fault that a correct node may respond to by stopping.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Provocation {
    /// The node's data was damaged.
    DamagedData,
    /// The node's disk returned an error.
    DiskError,
}
