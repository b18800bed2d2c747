//! A known bug: symptoms that we report, but that do not fail a run.
//!
//! ```yaml
//! known:
//!   - { symptoms: stale-read, issue: "https://example.org/7", until: 2027-03-01 }
//!   - { symptoms: [no-crash], log: bad snapshot, under: [power-failure], issue: "https://example.org/8" }
//! ```

use std::collections::BTreeSet;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::InvalidValue;
use splitbrain_history::verdict::AnomalyKind;

use super::{CheckName, Day, FaultClass, Invariant, Metric, Symptom};

/// A bug that the store is known to have. The symptoms that match it do not fail a run, and the rest of the
/// run is judged as usual.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KnownBug {
    /// What the bug causes: anomalies, gates, `assert:MESSAGE`, `command:NAME` or `check:NAME`.
    #[serde(deserialize_with = "symptoms")]
    #[schemars(schema_with = "symptoms_schema")]
    pub symptoms: Vec<Symptom>,
    /// The fault classes without which the bug does not occur.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub under: BTreeSet<FaultClass>,
    /// Text that a node logs when the bug occurs. A crash matches only if the crashed node logged it.
    #[serde(default, deserialize_with = "log_text")]
    pub log: Option<String>,
    /// A reference to the bug report.
    pub issue: String,
    /// The last day, in UTC, on which the bug is tolerated.
    pub until: Option<Day>,
}

impl KnownBug {
    /// Returns the anomalies among the bug's symptoms.
    pub fn anomalies(&self) -> impl Iterator<Item = AnomalyKind> {
        self.symptoms.iter().filter_map(Symptom::anomaly)
    }
}

/// Reads one symptom, or a list of them.
fn symptoms<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Symptom>, D::Error> {
    deserializer.deserialize_any(SymptomsVisitor)
}

struct SymptomsVisitor;

impl<'de> Visitor<'de> for SymptomsVisitor {
    type Value = Vec<Symptom>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a symptom, or a list of symptoms")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(vec![parse_symptom(name)?])
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut names: A) -> Result<Self::Value, A::Error> {
        let mut symptoms = Vec::new();
        while let Some(name) = names.next_element::<String>()? {
            symptoms.push(parse_symptom(&name)?);
        }
        if symptoms.is_empty() {
            return Err(A::Error::custom("a known bug needs at least one symptom"));
        }
        Ok(symptoms)
    }
}

fn parse_symptom<E: Error>(name: &str) -> Result<Symptom, E> {
    let user_defined = CheckName::user_defined(name).map(Symptom::Check);
    let built_in = built_in_symptoms().find(|symptom| symptom.to_string() == name);
    user_defined.or(built_in).ok_or_else(|| {
        InvalidValue::new("an anomaly or a gate, such as `lost-write` or `no-crash`", name)
            .into_serde()
    })
}

fn built_in_symptoms() -> impl Iterator<Item = Symptom> {
    let mut gates = CheckName::BUILT_IN.to_vec();
    gates.retain(|gate| *gate != CheckName::KnownBugs);
    gates.extend(Invariant::ALL.map(CheckName::Invariant));
    gates.extend(Metric::ALL.map(CheckName::Gate));

    AnomalyKind::ALL.into_iter().map(Symptom::Anomaly).chain(gates.into_iter().map(Symptom::Check))
}

fn symptoms_schema(_: &mut SchemaGenerator) -> Schema {
    let names: Vec<_> = built_in_symptoms().map(|symptom| symptom.to_string()).collect();
    let user_defined = json_schema!({ "type": "string", "pattern": "^(assert|command|check):" });
    let one = json_schema!({ "anyOf": [{ "type": "string", "enum": names }, user_defined] });
    json_schema!({ "anyOf": [one, { "type": "array", "items": one }] })
}

/// Rejects an empty string, since it would match every log.
fn log_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    match Option::<String>::deserialize(deserializer)? {
        Some(text) if text.trim().is_empty() => Err(D::Error::custom("`log` cannot be empty")),
        text => Ok(text),
    }
}
