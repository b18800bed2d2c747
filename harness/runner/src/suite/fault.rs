//! One entry in `faults`: a fault and its schedule in a single map, such as `kill: { node: leader,
//! every: 5s, for: 1s }`.

use std::borrow::Cow;
use std::fmt;
use std::sync::LazyLock;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value as Json, json};
use splitbrain_config::{ValueError, from_json};
use splitbrain_faults::schedule::Schedule;
use splitbrain_faults::{AnyFault, KINDS};

/// A fault and its schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultSpec {
    /// The kind of fault and its parameters.
    pub fault: AnyFault,
    /// The times or conditions at which the fault starts and ends.
    pub schedule: Schedule,
}

impl FaultSpec {
    /// Reads a fault of this kind from its parameters.
    pub fn with(kind: &str, parameters: &Json) -> Result<AnyFault, ValueError> {
        from_json(&json!({ kind: parameters })).map(|spec: FaultSpec| spec.fault)
    }
}

impl Serialize for FaultSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let parameters = self.fault.parameters().map_err(serde::ser::Error::custom)?;
        let body = Body { parameters, schedule: &self.schedule };
        serializer.collect_map([(self.fault.kind(), body)])
    }
}

/// A fault's map, for serialization.
#[derive(Serialize)]
struct Body<'a> {
    #[serde(flatten)]
    parameters: Json,
    #[serde(flatten)]
    schedule: &'a Schedule,
}

impl<'de> Deserialize<'de> for FaultSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FaultVisitor)
    }
}

struct FaultVisitor;

impl<'de> Visitor<'de> for FaultVisitor {
    type Value = FaultSpec;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a fault such as `kill: { node: leader, at: 2s, for: 1s }`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<FaultSpec, A::Error> {
        static NAMES: LazyLock<Vec<&str>> =
            LazyLock::new(|| KINDS.iter().map(|kind| kind.name).collect());
        match map.next_key::<String>()? {
            Some(kind) if NAMES.contains(&kind.as_str()) => map.next_value_seed(BodyOf(&kind)),
            Some(kind) => Err(A::Error::unknown_variant(&kind, &NAMES)),
            None => Err(A::Error::custom("the map is empty, expected a fault such as `kill`")),
        }
    }
}

/// Reads the map for this fault kind as a pair: the schedule, and the fault's own parameters.
struct BodyOf<'a>(&'a str);

impl<'de> DeserializeSeed<'de> for BodyOf<'_> {
    type Value = FaultSpec;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<FaultSpec, D::Error> {
        deserializer.deserialize_tuple(2, self)
    }
}

impl<'de> Visitor<'de> for BodyOf<'_> {
    type Value = FaultSpec;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the schedule and the parameters of a fault")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut pair: A) -> Result<FaultSpec, A::Error> {
        match (pair.next_element()?, pair.next_element_seed(ParametersOf(self.0))?) {
            (Some(schedule), Some(fault)) => Ok(FaultSpec { fault, schedule }),
            _ => Err(A::Error::invalid_length(0, &self)),
        }
    }
}

/// Reads the parameters for this fault kind.
struct ParametersOf<'a>(&'a str);

impl<'de> DeserializeSeed<'de> for ParametersOf<'_> {
    type Value = AnyFault;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<AnyFault, D::Error> {
        AnyFault::read(self.0, deserializer).expect("the kind is in the registry")
    }
}

impl JsonSchema for FaultSpec {
    fn schema_name() -> Cow<'static, str> {
        "Fault".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let schedule = Schedule::json_schema(generator).to_value();

        let mut faults = Map::new();
        for kind in KINDS {
            let mut schema = (kind.schema)(generator).to_value();
            for (key, value) in schedule["properties"].as_object().into_iter().flatten() {
                schema["properties"][key] = value.clone();
            }
            schema["description"] = json!(kind.summary);
            faults.insert(kind.name.to_string(), schema);
        }

        json_schema!({
            "type": "object",
            "properties": faults,
            "additionalProperties": false,
            "minProperties": 1,
            "maxProperties": 1,
        })
    }
}
