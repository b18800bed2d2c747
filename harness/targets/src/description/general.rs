//! The target keys for the store as a whole.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;
use serde_with::skip_serializing_none;
use splitbrain_config::Either;
use splitbrain_record::{FaultKind, KnownBug, Leaders};

use super::exploration::Exploration;
use super::timeouts::TimeoutsSpec;

/// The store's name, size, settings and timeouts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct General {
    /// The name in reports; by default the file name or the program name.
    pub name: Option<String>,
    /// Another target, by name or file, from which all other keys are inherited.
    pub like: Option<String>,
    /// One line for `splitbrain list targets`.
    pub about: Option<String>,
    /// The number of nodes, from 1 to 9, unless a suite sets it. By default 3, or the number
    /// implied by `kinds`, `addresses`, `urls` or `containers`.
    pub nodes: Option<u16>,
    /// The number of leaders. With `many` or `none`, roles and positions in the status are ignored.
    pub leaders: Leaders,
    /// The settings that suites can change, with their defaults.
    #[schemars(with = "BTreeMap<String, Either<Option<String>, Setting>>")]
    pub set: BTreeMap<String, Setting>,
    /// JSON merge patches (RFC 7396) to this target, by setting and value.
    pub when: BTreeMap<String, BTreeMap<String, Json>>,
    /// Timeouts for all waits on the store.
    pub timeouts: TimeoutsSpec,
    /// The command that prints the version, for the report.
    pub version: Option<String>,
    /// The store's name in `splitbrain install`. Installed programs take precedence over programs
    /// on `PATH`, and the `version` setting selects among the installed versions.
    pub package: Option<String>,
    /// Installation instructions for a store without `package`, shown when its program is missing.
    pub install: Option<String>,
    /// A command that fails if the settings are invalid. It runs before the first run, and not in
    /// `validate`. It may print `{"progress": true}`, or `{"invariants": false}` if the invariants
    /// do not hold with these settings. If it fails, its first line says why, and the other lines
    /// say what to do.
    pub check: Option<String>,
    /// The settings and guarantees for the standard suite and `splitbrain explore`; see
    /// docs/reference/search.md.
    pub explore: Exploration,
    /// The bugs that you tolerate in every test and search of this store. `like` does not inherit them.
    #[serde(deserialize_with = "KnownBug::one_or_several")]
    #[schemars(with = "Either<KnownBug, Vec<KnownBug>>")]
    pub known: Vec<KnownBug>,
    /// Bugs that a report recognizes and names. They still fail a test, unless its suite has
    /// `accept-bugs`.
    #[serde(deserialize_with = "KnownBug::one_or_several")]
    #[schemars(with = "Either<KnownBug, Vec<KnownBug>>")]
    pub bugs: Vec<KnownBug>,
    /// Faults that the store does not support, with the reason.
    #[schemars(with = "BTreeMap<String, String>")]
    pub refuses: BTreeMap<FaultKind, String>,
    /// The built-in store's switches, which it reports itself; `None` for other stores.
    #[serde(skip)]
    pub switches: Option<Vec<String>>,
}

/// A target's setting. In YAML it is a map, or only the default value.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(default, deny_unknown_fields)]
pub struct Setting {
    /// The default value; empty for none.
    pub default: String,
    /// The allowed values; empty for any. For `value-size`, a range such as `1..4000` allows every size
    /// in it.
    pub values: Vec<String>,
    /// What the value counts, such as nodes. The cluster size then limits the value.
    pub counts: Option<Quantity>,
    /// One line for `splitbrain list targets`.
    pub about: String,
}

/// A quantity that depends on the cluster size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Quantity {
    /// All nodes.
    Nodes,
    /// All nodes except the leader.
    Others,
}

impl<'de> Deserialize<'de> for Setting {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Setting, D::Error> {
        // Our YAML reader gives every tuple element the same value. So we can look at the form first,
        // and then read a default such as `3.10` as text.
        deserializer.deserialize_tuple(2, SettingVisitor)
    }
}

struct SettingVisitor;

impl<'de> Visitor<'de> for SettingVisitor {
    type Value = Setting;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a default value, or a map with `default`")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut passes: A) -> Result<Setting, A::Error> {
        #[derive(Default, Deserialize)]
        #[serde(deny_unknown_fields, default)]
        struct Whole {
            default: Option<String>,
            values: Vec<String>,
            counts: Option<Quantity>,
            about: String,
        }

        let whole = match passes.next_element()? {
            Some(Json::Object(_)) => passes.next_element()?.unwrap_or_default(),
            _ => Whole { default: passes.next_element()?.flatten(), ..Whole::default() },
        };
        let Whole { default, values, counts, about } = whole;
        Ok(Setting { default: default.unwrap_or_default(), values, counts, about })
    }
}

impl super::Description {
    /// Returns the target's `known` and, if the user `accepts` them, its `bugs`.
    pub fn tolerated_bugs(&self, accepts: bool) -> Vec<KnownBug> {
        let accepted = self.general.bugs.iter().filter(|bug| accepts && !bug.artifact);
        self.general.known.iter().chain(accepted).cloned().collect()
    }
}
