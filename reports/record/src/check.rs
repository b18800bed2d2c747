//! A check: one requirement on a run, and its outcome.
//!
//! Checkers, gates, invariants, user checks and evidence requirements all use this type. For
//! example, a `recovery` gate has the rule "<= 3 s", and its outcome is `Held` if the store
//! recovered in 1.2 s.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::operation::{Key, NodeId};
use splitbrain_history::verdict::AnomalyKind;

use super::{CheckName, Excuse, RunResult, Symptom};

/// One requirement on a run, and its outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Check {
    /// The check's name.
    pub name: CheckName,
    /// The requirement in words, such as "<= 3 s".
    pub rule: String,
    /// Whether the run met the requirement.
    pub outcome: Outcome,
    /// The numbers behind the outcome, for a measured gate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measurement: Option<Measurement>,
    /// The rule that applies to a broken or unknown outcome, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excuse: Option<Excuse>,
}

impl Check {
    /// Returns a check without a measurement.
    pub fn new(name: CheckName, rule: impl Into<String>, outcome: Outcome) -> Check {
        Check { name, rule: rule.into(), outcome, measurement: None, excuse: None }
    }

    /// Returns whether a run can pass with this check.
    pub fn is_accepted(&self) -> bool {
        let is_missed = self.outcome.is_broken() || self.outcome.is_unknown();
        !is_missed || self.excuse.is_some_and(Excuse::allows_pass)
    }

    /// Returns whether this check fails its run.
    pub fn is_failure(&self) -> bool {
        self.outcome.is_broken() && self.excuse.is_none()
    }

    /// Returns a broken checker's anomalies or, for any other broken check, its name.
    pub fn symptoms(&self) -> Vec<Symptom> {
        let Outcome::Broken(proof) = &self.outcome else { return Vec::new() };
        if proof.anomalies.is_empty() {
            return vec![Symptom::Check(self.name.clone())];
        }
        proof.anomalies.iter().copied().map(Symptom::Anomaly).collect()
    }
}

/// A check's outcome. The strings are only for display; no logic depends on them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The run met the requirement.
    Held(String),
    /// The run provably did not meet the requirement.
    Broken(Proof),
    /// We can't tell whether the run met the requirement.
    Unknown(Cause, String),
    /// The suite or the target rules the check out, regardless of what happens in the run.
    NotApplicable(String),
}

impl Outcome {
    /// Returns a broken outcome for a check that is not a checker.
    pub fn broken(summary: impl Into<String>) -> Outcome {
        Outcome::Broken(Proof::new(summary))
    }

    /// Returns the outcome for an evidence requirement. Missing evidence makes a check unknown,
    /// never broken.
    pub fn evidence(is_enough: bool, cause: Cause, observed: impl Into<String>) -> Outcome {
        let observed = observed.into();
        if is_enough { Outcome::Held(observed) } else { Outcome::Unknown(cause, observed) }
    }

    /// Returns whether the check held.
    pub fn is_held(&self) -> bool {
        matches!(self, Outcome::Held(_))
    }

    /// Returns whether the check is broken.
    pub fn is_broken(&self) -> bool {
        matches!(self, Outcome::Broken(_))
    }

    /// Returns whether the outcome is unknown.
    pub fn is_unknown(&self) -> bool {
        self.cause().is_some()
    }

    /// Returns why the outcome is unknown, if it is.
    pub fn cause(&self) -> Option<Cause> {
        if let Outcome::Unknown(cause, _) = self { Some(*cause) } else { None }
    }

    /// Returns what was observed, or why nothing was.
    pub fn text(&self) -> &str {
        match self {
            Outcome::Held(text) | Outcome::Unknown(_, text) | Outcome::NotApplicable(text) => text,
            Outcome::Broken(proof) => &proof.summary,
        }
    }
}

/// The proof that a check is broken. For a checker, the counterexample is in its judgement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Proof {
    /// What was observed.
    pub summary: String,
    /// The kinds of anomaly that a checker found.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub anomalies: BTreeSet<AnomalyKind>,
    /// The nodes that crashed, if that is what broke the check.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub crashed: BTreeSet<NodeId>,
    /// The nodes that stalled, unless the whole cluster did.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stalled: BTreeSet<NodeId>,
    /// The keys that could not be read or written, while other keys could.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub keys: BTreeSet<Key>,
    /// When the check was proven broken, if we know that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Micros>,
    /// The parts of `summary` that tell this failure from others of the same check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl Proof {
    /// Returns a proof without details.
    pub fn new(summary: impl Into<String>) -> Proof {
        Proof { summary: summary.into(), ..Proof::default() }
    }
}

/// Why a check's outcome is unknown. A cause early in this list often leads to the later ones, so a
/// result's reason names the earliest. `docs/guides/undecided.md` gives the remedy for each.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// Splitbrain panicked or contradicted itself.
    HarnessBug,
    /// A problem with the machine or the target kept the run from going as planned.
    Setup,
    /// The store missed a time limit while the machine was overloaded.
    Overload,
    /// The run ended early.
    Interrupted,
    /// A fault did not start, take effect or end as planned.
    FaultMissed,
    /// A checker or a user check reached no verdict.
    CheckerLimit,
    /// A node did not give the response or the status that the check needs.
    NoResponse,
    /// Too few operations succeeded.
    TooLittleLoad,
    /// The measured interval includes the limit.
    Imprecise,
}

impl Cause {
    /// Every cause.
    pub const ALL: [Cause; 9] = [
        Cause::HarnessBug,
        Cause::Setup,
        Cause::Overload,
        Cause::Interrupted,
        Cause::FaultMissed,
        Cause::CheckerLimit,
        Cause::NoResponse,
        Cause::TooLittleLoad,
        Cause::Imprecise,
    ];

    /// Returns a run's result when this cause keeps it from passing.
    pub fn result(self) -> RunResult {
        match self {
            Cause::HarnessBug => RunResult::HarnessBug,
            Cause::Setup => RunResult::Environment,
            _ => RunResult::Undecided,
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A gate's limit, and the bounds on the measured value.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Measurement {
    /// The unit of all three numbers.
    pub unit: Unit,
    /// The limit.
    pub limit: f64,
    /// The lower bound.
    pub at_least: f64,
    /// The upper bound; `None` if there is none.
    pub at_most: Option<f64>,
}

/// A [`Measurement`]'s unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Unit {
    /// A duration.
    Microseconds,
    /// A percentage, from 0 to 100.
    Percent,
    /// A count.
    Count,
}
