//! A suite's choice of a target and its settings. These forms are possible:
//!
//! ```yaml
//! target: store                                       # known by name
//! target: kv@1.2                                      # short for { kv: { version: 1.2 } }
//! target: { store: { nodes: 5, profile: async } }
//! target: { kv.yaml: { bug: stale-reads } }           # described in a file beside the suite
//! target: { run: "./kv --http {client}", http: ... }  # described here
//! target: { set: { bug: stale-reads } }               # in a test: overrides the suite's settings
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use splitbrain_config::Either;

use super::known_targets::KnownTargets;
use crate::description::{Description, PASSWORD, to_json};
use crate::installed::{Package, VERSION};
use crate::processes::{COMMANDS, ProcessRole, Settings};
use crate::template;

/// A target as a suite specifies it: a description, a cluster size and settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetSpec {
    /// The description's name, such as `store`; empty if this only overrides the suite's target.
    pub kind: String,
    /// The number of nodes. If the suite omits it, this is 0 until the whole suite has been read.
    pub nodes: u16,
    /// Values for the description's settings, such as `profile`. Missing settings use their
    /// default.
    pub settings: BTreeMap<String, String>,
    /// Values for the built-in store's switches.
    pub set: BTreeMap<String, String>,
    /// The description, if the suite provides it instead of naming an embedded one.
    pub own: Option<Arc<Description>>,
    /// What the target's nodes are in a run.
    pub role: ProcessRole,
}

/// The default cluster size: the smallest that can lose a node and keep a majority.
pub const DEFAULT_NODES: u16 = 3;

/// The setting for the number of nodes that can join later.
pub const SPARES: &str = "spares";

/// The value of [`PASSWORD`] that gives each run a new password.
const RANDOM_PASSWORD: &str = "random";

impl TargetSpec {
    /// Returns the password that the settings ask for, or `None` if they want a random one.
    pub fn password(&self) -> Option<String> {
        // A saved plan stores its settings as defaults in its own description.
        let declared = self.own.as_ref().and_then(|own| own.general.set.get(PASSWORD));
        let chosen = self.settings.get(PASSWORD).or(declared.map(|setting| &setting.default));
        chosen.filter(|chosen| *chosen != RANDOM_PASSWORD).map(|chosen| template::setting(chosen))
    }

    /// Returns the number of nodes that can join later.
    pub fn spares(&self) -> u16 {
        // A saved plan stores its settings as defaults in its own description.
        let declared = self.own.as_ref().and_then(|own| own.general.set.get(SPARES));
        let spares = self.settings.get(SPARES).or(declared.map(|setting| &setting.default));
        spares.and_then(|spares| spares.parse().ok()).unwrap_or(0)
    }

    /// Returns a named target with the default size and settings.
    pub fn named(kind: impl Into<String>) -> TargetSpec {
        TargetSpec {
            kind: kind.into(),
            nodes: DEFAULT_NODES,
            settings: BTreeMap::new(),
            set: BTreeMap::new(),
            own: None,
            role: ProcessRole::Node,
        }
    }

    /// Like [`TargetSpec::named`], but also accepts `NAME@VERSION`. A file name is never split.
    pub fn named_with_version(text: &str) -> TargetSpec {
        if text.contains('/') || super::like::is_yaml(text.as_ref()) {
            return TargetSpec::named(text);
        }

        let Package { name, version } = Package::parse(text);
        let settings = version.map(|version| (VERSION.to_string(), version)).into_iter().collect();
        TargetSpec { settings, ..TargetSpec::named(name) }
    }

    /// Returns the description's `package`, in the version that our settings select.
    pub fn package(&self, description: &Description) -> Option<Package> {
        // A saved plan stores its settings as defaults in its own description.
        let default = description.general.set.get(VERSION).map(|setting| &setting.default);
        let version = self.settings.get(VERSION).or(default).filter(|version| !version.is_empty());
        Some(Package { name: description.general.package.clone()?, version: version.cloned() })
    }

    /// Converts an inline description. If it has only `nodes` and `set`, it is an override for
    /// another target.
    fn described(description: Description) -> TargetSpec {
        let mut only_set = Description::default();
        only_set.general.nodes = description.general.nodes;
        only_set.general.set = description.general.set.clone();

        let nodes = description.general.nodes.unwrap_or(0);
        if description != only_set {
            let named = TargetSpec::named(description.name());
            return TargetSpec { nodes, own: Some(Arc::new(description)), ..named };
        }

        let set =
            description.general.set.into_iter().map(|(name, setting)| (name, setting.default));
        TargetSpec { nodes, set: set.collect(), ..TargetSpec::named("") }
    }

    /// Replaces the description with its resolved form.
    pub fn with_description(
        mut self,
        mut description: Description,
        kinds: &KnownTargets,
    ) -> TargetSpec {
        // Only the built-in store has switches. A description passes them on with `{set}`.
        let known_switches = kinds.iter().find_map(|kind| kind.general.switches.clone());
        let passes_switches = description.mentions(|name| name == "set");
        let switches = if passes_switches { known_switches } else { None };

        for switch in switches.iter().flatten() {
            // A name that the description itself uses remains a setting.
            if description.general.set.contains_key(switch)
                && !description.mentions(|name| name == switch)
                && let Some(setting) = description.general.set.remove(switch)
            {
                self.set.entry(switch.clone()).or_insert(setting.default);
            }
        }
        description.general.switches = switches;

        self.sort_settings(&description);
        TargetSpec { kind: description.name(), own: Some(Arc::new(description)), ..self }
    }

    /// Moves settings that were written under `set` to `settings`, so that both spellings compare
    /// equal.
    pub fn sort_settings(&mut self, kind: &Description) {
        self.settings
            .extend(self.set.extract_if(.., |name, _| kind.general.set.contains_key(name)));
    }

    /// Applies this override to `base`. If this is a complete target, returns it unchanged.
    pub fn over(self, base: &TargetSpec, kinds: &KnownTargets) -> TargetSpec {
        if !self.kind.is_empty() {
            return self;
        }

        let mut changed = base.clone();
        if self.nodes > 0 {
            changed.nodes = self.nodes;
        }

        let is_setting = |name: &String| {
            base.kind_in(kinds).is_some_and(|kind| kind.general.set.contains_key(name))
        };
        for (name, value) in self.set {
            let settings = if is_setting(&name) { &mut changed.settings } else { &mut changed.set };
            settings.insert(name, value);
        }
        changed
    }

    /// Returns this target with some settings changed.
    pub fn with_settings(&self, changed: &Settings, kinds: &KnownTargets) -> TargetSpec {
        let change = TargetSpec { nodes: 0, set: changed.clone(), ..TargetSpec::named("") };
        let mut spec = change.over(self, kinds);
        spec.set.retain(|_, value| !value.is_empty());
        spec
    }

    /// Returns this target's own description. If it has none, looks it up by name in `kinds`.
    pub fn kind_in<'k>(&'k self, kinds: &'k KnownTargets) -> Option<&'k Description> {
        self.own.as_deref().or_else(|| kinds.get(&self.kind))
    }

    /// Fills in defaults for missing settings, and completes the version, so that equivalent
    /// targets compare equal.
    pub fn with_defaults(&self, kinds: &KnownTargets) -> TargetSpec {
        let mut full = self.clone();
        let settings = self.kind_in(kinds).into_iter().flat_map(|kind| &kind.general.set);
        for (name, setting) in settings.filter(|(_, setting)| !setting.default.is_empty()) {
            full.settings.entry(name.clone()).or_insert_with(|| setting.default.clone());
        }

        // A saved plan must replay with the same release, even after a newer one has been installed.
        let package = self.kind_in(kinds).and_then(|kind| self.package(kind));
        if let Some(release) = package.and_then(|package| package.installed_release()) {
            full.settings.insert(VERSION.to_string(), release);
        }
        full
    }

    /// Returns the settings and the switches.
    pub fn all_settings(&self) -> BTreeMap<String, String> {
        self.settings.clone().into_iter().chain(self.set.clone()).collect()
    }
}

impl fmt::Display for TargetSpec {
    /// Formats as "store, 3 nodes, profile raft".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.nodes == 1 { "" } else { "s" };
        write!(f, "{}, {} node{plural}", self.kind, self.nodes)?;
        for (name, value) in self.settings.iter().chain(&self.set) {
            write!(
                f,
                ", {name} {}",
                splitbrain_results::secret::literal::masked_setting(name, value)
            )?;
        }
        Ok(())
    }
}

impl Serialize for TargetSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.role == ProcessRole::Commands {
            return serializer.serialize_str(&self.kind);
        }
        if let Some(own) = &self.own {
            let mut description = Description::clone(own);
            description.general.name = Some(self.kind.clone());
            description.general.nodes = Some(self.nodes);
            for (name, value) in self.all_settings() {
                description.general.set.entry(name).or_default().default = value;
            }
            return to_json(&description).serialize(serializer);
        }

        let TargetSpec { kind, nodes, settings, set, .. } = self;
        serializer.collect_map([(kind, Body { nodes: *nodes, settings, set })])
    }
}

/// The map under a named target, such as `{ nodes: 5 }` in `store: { nodes: 5 }`.
#[derive(Serialize)]
struct Body<'a> {
    nodes: u16,
    #[serde(flatten)]
    settings: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    set: &'a BTreeMap<String, String>,
}

impl<'de> Deserialize<'de> for TargetSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Our YAML reader gives every tuple element the same value, so the first element can detect
        // the form before the second parses it.
        deserializer.deserialize_tuple(2, TargetVisitor)
    }
}

const EXPECTED_TARGET: &str = "a target such as `store` or `store: { nodes: 3 }`";

struct TargetVisitor;

impl<'de> Visitor<'de> for TargetVisitor {
    type Value = TargetSpec;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED_TARGET)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut passes: A) -> Result<TargetSpec, A::Error> {
        let target = match passes.next_element()? {
            Some(TargetForm::Name(kind)) if kind == COMMANDS => Some(TargetSpec::embedded()),
            Some(TargetForm::Name(kind)) => {
                Some(TargetSpec { nodes: 0, ..TargetSpec::named_with_version(&kind) })
            }
            Some(TargetForm::NameWithSettings) => {
                passes.next_element()?.map(|NamedTarget(target)| target)
            }
            Some(TargetForm::Description) => passes.next_element()?.map(TargetSpec::described),
            None => None,
        };

        target.ok_or_else(|| A::Error::invalid_length(0, &self))
    }
}

/// How a suite writes its target.
enum TargetForm {
    Name(String),
    NameWithSettings,
    Description,
}

impl<'de> Deserialize<'de> for TargetForm {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FormVisitor)
    }
}

struct FormVisitor;

impl<'de> Visitor<'de> for FormVisitor {
    type Value = TargetForm;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED_TARGET)
    }

    fn visit_str<E: Error>(self, kind: &str) -> Result<TargetForm, E> {
        Ok(TargetForm::Name(kind.to_string()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<TargetForm, A::Error> {
        let Some((first_key, IgnoredAny)) = map.next_entry::<String, _>()? else {
            return Err(A::Error::custom("expected a target such as `store`, got an empty map"));
        };
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}

        if Description::has_key(&first_key) {
            Ok(TargetForm::Description)
        } else {
            Ok(TargetForm::NameWithSettings)
        }
    }
}

/// A target that is written as a map from its name to its settings.
struct NamedTarget(TargetSpec);

impl<'de> Deserialize<'de> for NamedTarget {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(NamedVisitor)
    }
}

struct NamedVisitor;

impl<'de> Visitor<'de> for NamedVisitor {
    type Value = NamedTarget;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED_TARGET)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<NamedTarget, A::Error> {
        let entry = map.next_entry::<String, _>()?;
        let (kind, (CommonSettings { nodes, set }, settings)) =
            entry.ok_or_else(|| A::Error::invalid_length(0, &self))?;

        Ok(NamedTarget(TargetSpec { nodes, settings, set, ..TargetSpec::named(kind) }))
    }
}

/// The keys that every named target accepts besides its own settings.
#[derive(Default, Deserialize)]
#[serde(default)]
struct CommonSettings {
    nodes: u16,
    set: BTreeMap<String, String>,
}

/// A name or a description. The suite's schema adds the named targets' settings.
impl JsonSchema for TargetSpec {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Target".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        Either::<String, Description>::json_schema(generator)
    }
}
