//! The `checks` key: the user's own commands for examining the healed cluster or the history.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use splitbrain_config::Either;
use splitbrain_config::units::Time;

use super::limits;

/// A run's checks, by name.
pub type Checks = BTreeMap<String, CheckSpec>;

/// A check script, written as its command alone or as a map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(transparent)]
pub struct CheckSpec(#[schemars(with = "Either<String, Check>")] pub Check);

/// A command that runs after the final reads. Exit code 0 means that the check passed, and 1 that it
/// failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "CheckWithOptions")]
pub struct Check {
    /// The command line. `{run}` is the run directory, and `{all.client}` lists the nodes' addresses.
    pub command: String,
    /// The time after which the command is killed, and the run is undecided.
    #[serde(default = "default_timeout")]
    pub timeout: Time,
}

fn default_timeout() -> Time {
    limits::CHECK_TIMEOUT
}

impl<'de> Deserialize<'de> for CheckSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(CheckVisitor).map(CheckSpec)
    }
}

struct CheckVisitor;

impl<'de> Visitor<'de> for CheckVisitor {
    type Value = Check;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a command, or a map with `command` and `timeout`")
    }

    fn visit_str<E>(self, command: &str) -> Result<Check, E> {
        Ok(Check { command: command.to_string(), timeout: default_timeout() })
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Check, A::Error> {
        Check::deserialize(MapAccessDeserializer::new(map))
    }
}
