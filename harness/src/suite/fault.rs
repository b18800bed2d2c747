//! One entry of `faults`: a fault of the registry and its schedule, written as one map:
//! `kill: { node: leader, every: 5s, for: 1s }`.
//!
//! The keys of the schedule are picked out while the map streams by, and the fault reads the rest.
//! (`#[serde(flatten)]` would do the same through a buffer, and errors would lose their place.)

use std::fmt;

use serde::de::value::{Error as ValueError, StrDeserializer};
use serde::de::{DeserializeSeed, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer, forward_to_deserialize_any};
use serde_json::{Value as Json, json};

use crate::config::from_json;
use crate::config::tagged::{self, text};
use crate::faults::schedule::Schedule;
use crate::faults::{AnyFault, KINDS};

/// A fault as a suite writes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultSpec {
    /// What is broken.
    pub fault: AnyFault,
    /// When.
    pub schedule: Schedule,
}

impl FaultSpec {
    /// A fault of a kind with these parameters.
    ///
    /// # Errors
    ///
    /// What is wrong with them.
    pub fn with(kind: &str, parameters: &Json) -> Result<AnyFault, String> {
        from_json(&json!({ kind: parameters })).map(|it: FaultSpec| it.fault)
    }
}

impl Serialize for FaultSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let parameters = self.fault.parameters().map_err(serde::ser::Error::custom)?;
        let body = Body { parameters, schedule: &self.schedule };
        serializer.collect_map([(self.fault.kind(), body)])
    }
}

/// What stands in the map of a fault.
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
        let Some(kind) = map.next_key_seed(text("the name of a fault", kind_named))? else {
            return Err(A::Error::custom("expected a fault such as `kill`, got an empty map"));
        };
        let fault = map.next_value_seed(Parameters { kind })?;
        tagged::end(&mut map)?;
        Ok(fault)
    }
}

fn kind_named(name: &str) -> Result<&'static str, String> {
    KINDS.iter().map(|kind| kind.name).find(|kind| *kind == name).ok_or_else(|| {
        let names: Vec<String> = KINDS.iter().map(|kind| format!("`{}`", kind.name)).collect();
        format!("unknown fault `{name}`, expected one of {}", names.join(", "))
    })
}

/// Reads what belongs to a fault of a kind: its parameters and its schedule.
struct Parameters {
    kind: &'static str,
}

impl<'de> DeserializeSeed<'de> for Parameters {
    type Value = FaultSpec;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<FaultSpec, D::Error> {
        let mut schedule = Schedule::default();
        let picking = PickSchedule { inner: deserializer, fields: &[], schedule: &mut schedule };
        match AnyFault::read(self.kind, picking) {
            Some(fault) => Ok(FaultSpec { fault: fault?, schedule }),
            None => Err(D::Error::custom(format!("unknown fault `{}`", self.kind))),
        }
    }
}

/// Hands a map on without the keys of the schedule: around the deserializer of the map, then around
/// the visitor of the fault, then around the map itself.
struct PickSchedule<'s, I> {
    inner: I,
    /// The keys of the fault.
    fields: &'static [&'static str],
    schedule: &'s mut Schedule,
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for PickSchedule<'_, D> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let schedule = self.schedule;
        self.inner.deserialize_map(PickSchedule { inner: visitor, fields, schedule })
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.deserialize_struct("", &[], visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for PickSchedule<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the parameters of a fault, such as `{ node: leader, at: 2s, for: 1s }`")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        let PickSchedule { inner, fields, schedule } = self;
        inner.visit_map(PickSchedule { inner: map, fields, schedule })
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for PickSchedule<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        mut seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        loop {
            let either = text("a key", |key| Key::read(key, seed, self.fields));
            match self.inner.next_key_seed(either)? {
                None => return Ok(None),
                Some(Key::Own(value)) => return Ok(Some(value)),
                Some(Key::Schedule(key, unused)) => {
                    self.schedule.read(key, &mut self.inner)?;
                    seed = unused;
                }
            }
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.inner.next_value_seed(seed)
    }
}

/// A key of the fault, read by the fault's own seed, or one of the schedule, with the seed unused.
enum Key<T, K> {
    Own(T),
    Schedule(&'static str, K),
}

impl<'de, K: DeserializeSeed<'de>> Key<K::Value, K> {
    fn read(key: &str, own: K, fields: &[&str]) -> Result<Self, String> {
        if let Some(key) = Schedule::KEYS.into_iter().find(|known| *known == key) {
            return Ok(Key::Schedule(key, own));
        }
        if !fields.contains(&key) {
            let known = fields.iter().chain(&Schedule::KEYS).map(|known| format!("`{known}`"));
            let known = known.collect::<Vec<_>>().join(", ");
            return Err(format!("unknown key `{key}`, expected one of {known}"));
        }
        let read = own.deserialize(StrDeserializer::<ValueError>::new(key));
        read.map(Key::Own).map_err(|error| error.to_string())
    }
}
