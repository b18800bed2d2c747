//! A known bug: symptoms that we report, but that do not fail a run.
//!
//! ```yaml
//! known:
//!   - { symptoms: stale-read, issue: "https://example.org/7", until: 2027-03-01 }
//!   - { symptoms: lost-write, under: [disk-torn], within: 1s, issue: "https://example.org/8" }
//!   - { symptoms: no-crash, log: bad snapshot, tests: [catch-up], issue: "https://example.org/9" }
//! ```

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::{self, MapAccessDeserializer, SeqAccessDeserializer, StrDeserializer};
use serde::de::{Error, IntoDeserializer as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::InvalidValue;
use splitbrain_history::verdict::AnomalyKind;

use super::quantity::Time;
use super::{
    CheckName, Day, FaultClass, FaultKind, FaultRecord, Invariant, Metric, Symptom, Versions,
};

/// A bug that the store is known to have. It matches a finding that has one of its symptoms, and that
/// meets all its other conditions.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KnownBug {
    /// What the bug causes: anomalies, gates, `assert:MESSAGE`, `command:NAME` or `check:NAME`.
    #[serde(deserialize_with = "symptoms")]
    #[schemars(schema_with = "symptoms_schema")]
    pub symptoms: Vec<Symptom>,
    /// The faults or fault classes that must all have begun before the damage, such as `disk-torn` or
    /// `network`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub under: BTreeSet<FaultName>,
    /// For `lost-write`: only the writes that were acknowledged during a fault, or within this time of one.
    pub within: Option<Time>,
    /// The tests in which the bug is tolerated; by default all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tests: Vec<String>,
    /// The releases that have the bug, such as `3.4` or `3.5.0 to 3.5.27`; by default all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<Versions>,
    /// Text in the crash's or the gate's message, in which `*` stands for anything. For a crash, the
    /// text that Splitbrain prints ends with `$`, and matches only that whole message.
    #[serde(default, deserialize_with = "search_text")]
    pub message: Option<String>,
    /// Text that a node logs when the bug occurs. A crash matches only if the crashed node logged it.
    #[serde(default, deserialize_with = "search_text")]
    pub log: Option<String>,
    /// A reference to the bug report.
    pub issue: String,
    /// The last day, in UTC, on which the bug is tolerated.
    pub until: Option<Day>,
    /// Whether Splitbrain's own instruments cause the failure. A match then leaves the test undecided.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub artifact: bool,
}

impl KnownBug {
    /// Returns the anomalies among the bug's symptoms.
    pub fn anomalies(&self) -> impl Iterator<Item = AnomalyKind> {
        self.symptoms.iter().filter_map(Symptom::anomaly)
    }

    /// Returns whether the bug is tolerated in a test. `kill` also names `sync-always.kill`, the same
    /// standard test under one of several guarantees.
    pub fn applies_to(&self, test: &str) -> bool {
        let short = test.rsplit('.').next().unwrap_or(test);
        self.tests.is_empty() || self.tests.iter().any(|name| name == test || name == short)
    }

    /// Returns whether the release that a store `reported` has the bug.
    pub fn affects(&self, reported: &str) -> bool {
        self.versions.is_empty() || self.versions.iter().any(|versions| versions.include(reported))
    }

    /// Returns whether an entry can name this symptom.
    pub fn can_name(symptom: &Symptom) -> bool {
        matches!(symptom, Symptom::Check(name) if name.is_user_defined())
            || built_in_symptoms().any(|built_in| built_in == *symptom)
    }

    /// Reads one bug, or a list of bugs. For `#[serde(deserialize_with)]`.
    pub fn one_or_several<'de, D: Deserializer<'de>>(bugs: D) -> Result<Vec<KnownBug>, D::Error> {
        bugs.deserialize_any(BugsVisitor)
    }
}

/// Formats as an entry for `known`, in YAML on one line.
impl fmt::Display for KnownBug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{ symptoms: {}", yaml_list(&self.symptoms))?;
        if !self.under.is_empty() {
            write!(f, ", under: {}", yaml_list(&self.under))?;
        }
        if let Some(within) = self.within {
            write!(f, ", within: {within}")?;
        }
        if !self.tests.is_empty() {
            write!(f, ", tests: {}", yaml_list(&self.tests))?;
        }
        if !self.versions.is_empty() {
            write!(f, ", versions: {}", yaml_list(&self.versions))?;
        }
        if let Some(message) = &self.message {
            write!(f, ", message: {}", serde_json::Value::from(message.as_str()))?;
        }
        if let Some(log) = &self.log {
            write!(f, ", log: {}", yaml_string(log))?;
        }
        if let Some(until) = self.until {
            write!(f, ", until: {until}")?;
        }
        write!(f, ", issue: {} }}", yaml_string(&self.issue))
    }
}

fn yaml_list(items: impl IntoIterator<Item: ToString>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| yaml_string(&item.to_string())).collect();
    format!("[{}]", items.join(", "))
}

/// Quotes any text but one of our own names. A JSON string is also a YAML string.
fn yaml_string(text: &str) -> String {
    let is_name = text.chars().all(|c| c.is_ascii_lowercase() || c == '-');
    if is_name { text.to_string() } else { serde_json::Value::from(text).to_string() }
}

/// A kind of fault, or a whole class of them. If a name is both, it means the class: `power-failure`
/// includes `disk-torn`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
#[schemars(with = "String", inline)]
pub enum FaultName {
    /// Any fault in this class.
    Class(FaultClass),
    /// Only this kind of fault.
    Kind(FaultKind),
}

impl FaultName {
    /// Returns all names for a fault.
    pub fn all_of(fault: &FaultRecord) -> impl Iterator<Item = FaultName> {
        fault.classes.iter().copied().map(FaultName::Class).chain([FaultName::Kind(fault.kind)])
    }
}

impl fmt::Display for FaultName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FaultName::Class(class) => class.serialize(f),
            FaultName::Kind(kind) => kind.serialize(f),
        }
    }
}

impl FromStr for FaultName {
    type Err = InvalidValue;

    fn from_str(name: &str) -> Result<FaultName, InvalidValue> {
        let text = || -> StrDeserializer<'_, value::Error> { name.into_deserializer() };
        let class = FaultClass::deserialize(text()).map(FaultName::Class);
        class.or_else(|_| FaultKind::deserialize(text()).map(FaultName::Kind)).map_err(|_| {
            InvalidValue::new("a fault or a fault class, such as `disk-torn` or `network`", name)
        })
    }
}

serde_as_string!(FaultName);

struct BugsVisitor;

impl<'de> Visitor<'de> for BugsVisitor {
    type Value = Vec<KnownBug>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map, or a list of maps")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        Ok(vec![KnownBug::deserialize(MapAccessDeserializer::new(map))?])
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<Self::Value, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(seq))
    }

    /// With `like`, `bugs: null` removes the inherited list.
    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(Vec::new())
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

/// Rejects a text that would match everything.
fn search_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    match Option::<String>::deserialize(deserializer)? {
        Some(text) if text.chars().all(|c| c == '*' || c.is_whitespace()) => {
            Err(D::Error::custom("the text to look for cannot be empty"))
        }
        text => Ok(text),
    }
}
