//! What a run is expected to show. This is the only difference between tests, canaries, controls
//! and runs with known bugs.
//!
//! For example, a lost-write canary has `lost-write` in `must_break`, so it fails if no write is
//! lost. A test with a known stale-read bug has `stale-read` in `may_break`, so it can pass either
//! way.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::{AnomalyKind, Judgement};

use super::{Check, CheckName, Outcome};

/// The outcomes that let a run pass. By default, every applicable check must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Expectation {
    /// The symptoms that must appear.
    pub must_break: BTreeSet<Symptom>,
    /// Additional symptoms that may appear.
    pub may_break: BTreeSet<Symptom>,
    /// The nodes that may crash and stay down, because of a known bug or because a fault damaged their data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub may_crash: BTreeSet<NodeId>,
    /// The checks that may be unknown.
    pub optional: BTreeSet<CheckName>,
}

impl Expectation {
    /// Returns whether a run can pass with this symptom.
    pub fn allows(&self, symptom: &Symptom) -> bool {
        self.must_break.contains(symptom) || self.may_break.contains(symptom)
    }

    /// Returns whether a run can pass with this check's outcome.
    pub fn accepts(&self, check: &Check) -> bool {
        if check.outcome.is_unknown() {
            return self.optional.contains(&check.name);
        }
        self.unexpected(check).is_empty()
    }

    /// Returns the symptoms in `check` that would fail the run.
    pub fn unexpected(&self, check: &Check) -> Vec<Symptom> {
        if let Outcome::Broken(proof) = &check.outcome
            && !proof.crashed.is_empty()
            && proof.crashed.is_subset(&self.may_crash)
        {
            return Vec::new();
        }
        check.symptoms().into_iter().filter(|symptom| !self.allows(symptom)).collect()
    }

    /// Returns the anomaly kind that a report should lead with, preferring an unexpected kind over
    /// the expected kind. Returns `None` if nothing is expected or allowed.
    pub fn main_kind(&self, judgements: &[Judgement]) -> Option<AnomalyKind> {
        if self.must_break.is_empty() && self.may_break.is_empty() {
            return None;
        }

        let expected = self.must_break.first().and_then(Symptom::anomaly);
        let found = judgements.iter().flat_map(|judgement| judgement.found.keys().copied());
        found.filter(|kind| !self.allows(&Symptom::Anomaly(*kind))).min().or(expected)
    }
}

/// A way in which a store fails: the name of an anomaly or of a gate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
#[schemars(with = "String")]
pub enum Symptom {
    /// An anomaly of this kind.
    Anomaly(AnomalyKind),
    /// This check fails.
    Check(CheckName),
    /// Any of the above. A replay looks for this if the original run did not fail.
    Anything,
}

impl Symptom {
    /// Returns the anomaly kind, if this symptom is an anomaly.
    pub fn anomaly(&self) -> Option<AnomalyKind> {
        if let Symptom::Anomaly(kind) = self { Some(*kind) } else { None }
    }
}

impl fmt::Display for Symptom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Symptom::Anomaly(kind) => write!(f, "{kind}"),
            Symptom::Check(name) => write!(f, "{name}"),
            Symptom::Anything => f.write_str("any violation"),
        }
    }
}

impl FromStr for Symptom {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Symptom, Infallible> {
        let mut named =
            AnomalyKind::ALL.into_iter().map(Symptom::Anomaly).chain([Symptom::Anything]);
        match named.find(|symptom| symptom.to_string() == text) {
            Some(symptom) => Ok(symptom),
            None => text.parse().map(Symptom::Check),
        }
    }
}

serde_as_string!(Symptom);
