//! The replication model that the `leaders` switch selects, together with its settings.

use serde_json::{Map, Value};

use super::eventual::{self, EventualSettings, Leaders};
use super::sharded::{self, ShardedSettings};
use super::switch::SHARDED;
use super::{
    Bug, Bugs, ConfigError, Fsync, PROFILES, Prediction, Profile, SWITCHES, Settings, predict,
};

/// The switch that selects the model.
pub(super) const LEADERS: &str = "leaders";
pub(super) const LEADERS_VALUES: &str = "one, many, none";

/// The switch that turns a single leader into several groups.
const SHARDS: &str = "shards";

/// The switches that determine where and how keys are stored. They can't change after the first
/// start.
const FIXED: [&str; 8] = [
    LEADERS,
    SHARDS,
    "replicas-per-shard",
    "partitioning",
    "splits",
    "ownership-check",
    "n",
    "conflicts",
];

/// A node's replication model and settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Model {
    /// `leaders=one`
    SingleLeader(Settings),
    /// `leaders=one` with `shards`: one leader for each shard
    Sharded(ShardedSettings),
    /// `leaders=many` and `leaders=none`
    Eventual(EventualSettings),
}

impl Model {
    /// Lists every profile's name, meaning and settings, with the default profile first.
    pub fn profiles() -> impl Iterator<Item = (&'static str, &'static str, Model)> {
        let single = PROFILES.map(|profile| profile.build(Model::SingleLeader));
        let others = eventual::PROFILES.map(|profile| profile.build(Model::Eventual));
        let sharded = sharded::PROFILES.map(|profile| profile.build(Model::Sharded));
        single.into_iter().chain(others).chain(sharded)
    }

    /// Applies `name=value` overrides and seeded bugs to a profile, and validates the result.
    ///
    /// With the default profile, setting `leaders` switches to another model's defaults. Setting
    /// `shards` turns any single-leader profile into several groups that each use the profile's
    /// settings.
    ///
    /// # Errors
    /// If a name or value is unknown, belongs to another model, or contradicts another value.
    pub fn resolve(profile: &str, overrides: &[String], bugs: &[Bug]) -> Result<Self, ConfigError> {
        let mut model = Self::from_profile(profile)?;
        let assignments = parse_assignments(overrides)?;

        // `leaders` and `shards` come first, because they decide which other switches exist.
        if let Some((_, leaders)) = assignments.iter().rfind(|(name, _)| *name == LEADERS) {
            model = model.with_leaders(profile, leaders)?;
        }
        if let Model::SingleLeader(settings) = &model
            && assignments.iter().any(|(name, _)| *name == SHARDS)
        {
            model = Model::Sharded(ShardedSettings::new(settings.clone()));
        }

        for (name, value) in assignments {
            if name != LEADERS {
                model.set(name, value)?;
            }
        }

        model.set_bugs(bugs)?;
        model.check()?;
        Ok(model)
    }

    fn from_profile(profile: &str) -> Result<Self, ConfigError> {
        if let Some((.., model)) = Self::profiles().find(|(name, ..)| *name == profile) {
            return Ok(model);
        }

        let names: Vec<&str> = Self::profiles().map(|(name, ..)| name).collect();
        Err(ConfigError::Profile { expected: names.join(", "), got: profile.to_string() })
    }

    /// Enables seeded bugs. Fails if a bug is in code that this model never runs.
    fn set_bugs(&mut self, bugs: &[Bug]) -> Result<(), ConfigError> {
        if let Some(bug) = bugs.iter().find(|bug| !bug.leaders().contains(&self.leaders())) {
            return Err(self.other_model_error(format!("bug {}", bug.name()), bug.leaders()));
        }
        if let Some(bug) = bugs.iter().find(|bug| bug.needs_shards())
            && !matches!(self, Model::Sharded(_))
        {
            return Err(ConfigError::Invalid {
                what: format!("bug {}", bug.name()),
                why: "this bug exists only with shards",
                help: "use the profile sharded",
            });
        }

        let enabled = bugs.iter().copied().fold(Bugs::NONE, Bugs::with);
        match self {
            Model::SingleLeader(settings) => settings.bugs = enabled,
            Model::Sharded(settings) => settings.groups.bugs = enabled,
            Model::Eventual(settings) => settings.bugs = enabled,
        }
        Ok(())
    }

    /// Checks that the values do not contradict each other.
    fn check(&self) -> Result<(), ConfigError> {
        match self {
            Model::SingleLeader(settings) => settings.check(),
            Model::Sharded(settings) => settings.check(),
            Model::Eventual(settings) => settings.check(),
        }
    }

    /// Switches to the defaults for a different `leaders` value. Only the default profile allows
    /// that.
    fn with_leaders(self, profile: &str, leaders: &str) -> Result<Self, ConfigError> {
        if leaders == self.leaders() {
            return Ok(self);
        }

        let found = Self::defaults().into_iter().find(|model| model.leaders() == leaders);
        let defaults = found.ok_or_else(|| ConfigError::Value {
            name: LEADERS,
            expected: LEADERS_VALUES.to_string(),
            got: leaders.to_string(),
        })?;

        if profile != PROFILES[0].name {
            return Err(ConfigError::Invalid {
                what: format!("{LEADERS}={leaders}, profile {profile}"),
                why: "the profile belongs to another replication model",
                help: "omit either the profile or leaders",
            });
        }
        Ok(defaults)
    }

    /// The default settings for each value of `leaders`.
    fn defaults() -> [Model; 3] {
        [
            Model::SingleLeader((PROFILES[0].row)()),
            Model::Eventual(eventual::multi_leader()),
            Model::Eventual(eventual::leaderless()),
        ]
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        let known = match self {
            Model::SingleLeader(settings) => super::switch::set(SWITCHES, settings, name, value),
            Model::Sharded(settings) => settings.set(name, value),
            Model::Eventual(settings) => settings.set(name, value),
        };
        known.unwrap_or_else(|| Err(self.missing_switch_error(name, value)))
    }

    /// Explains why this model has no switch with this name.
    fn missing_switch_error(&self, name: &str, value: &str) -> ConfigError {
        let models = Self::leaders_with_switch(name);
        if models.is_empty() {
            return ConfigError::Switch(name.to_string());
        }

        let what = format!("{name}={value}");
        if !models.contains(&self.leaders()) {
            return self.other_model_error(what, &models);
        }
        ConfigError::Invalid {
            what,
            why: "this switch exists only with shards",
            help: "add shards=4, or omit it",
        }
    }

    /// The values of `leaders` for which a switch exists.
    pub(super) fn leaders_with_switch(switch: &str) -> Vec<&'static str> {
        if SHARDED.iter().any(|known| known.name == switch) {
            return vec!["one"];
        }
        let models = Self::defaults().into_iter();
        models
            .filter(|model| model.values().contains_key(switch))
            .map(|model| model.leaders())
            .collect()
    }

    fn other_model_error(&self, what: String, models: &[&str]) -> ConfigError {
        ConfigError::OtherModel { what, needs: models.join(" or "), leaders: self.leaders() }
    }

    /// The `leaders` switch's value.
    pub fn leaders(&self) -> &'static str {
        match self {
            Model::SingleLeader(_) | Model::Sharded(_) => "one",
            Model::Eventual(EventualSettings { leaders: Leaders::Many(_), .. }) => "many",
            Model::Eventual(EventualSettings { leaders: Leaders::None(_), .. }) => "none",
        }
    }

    /// Returns the model's switches and their values, as `/status` and `--describe` print them.
    pub fn values(&self) -> Map<String, Value> {
        let values = match self {
            Model::SingleLeader(settings) => super::switch::values(SWITCHES, settings),
            Model::Sharded(settings) => settings.values(),
            Model::Eventual(settings) => settings.values(),
        };

        let all = [(LEADERS, self.leaders().to_string())].into_iter().chain(values);
        all.map(|(name, value)| (name.to_string(), value.into())).collect()
    }

    /// The values that must be the same on every node and can never change, such as `leaders=none
    /// n=3`.
    pub(crate) fn fixed_values(&self) -> String {
        let values = self.values();
        let assignment = |name| Some(format!("{name}={}", values.get(name)?.as_str()?));
        FIXED.into_iter().filter_map(assignment).collect::<Vec<_>>().join(" ")
    }

    /// Checks that the settings suit a cluster with these node numbers.
    pub fn check_cluster(&self, nodes: &[u16]) -> Result<(), ConfigError> {
        match self {
            Model::SingleLeader(settings) => settings.check_cluster(nodes),
            Model::Sharded(settings) => settings.check_cluster(nodes),
            Model::Eventual(settings) => settings.check_cluster(nodes.len()),
        }
    }

    /// The anomalies that a cluster of this size may show; empty if the settings are safe.
    pub fn predict(&self, nodes: u16) -> Vec<Prediction> {
        match self {
            Model::SingleLeader(settings) => predict(settings, nodes),
            Model::Sharded(settings) => settings.predict(nodes),
            Model::Eventual(settings) => {
                settings.predict(nodes).into_iter().map(|(_, prediction)| prediction).collect()
            }
        }
    }

    pub(crate) fn single_leader(&self) -> Option<&Settings> {
        match self {
            Model::SingleLeader(settings) => Some(settings),
            Model::Sharded(_) | Model::Eventual(_) => None,
        }
    }

    pub(crate) fn fsync(&self) -> Fsync {
        match self {
            Model::SingleLeader(settings) => settings.fsync,
            Model::Sharded(settings) => settings.groups.fsync,
            Model::Eventual(settings) => settings.fsync,
        }
    }

    pub(crate) fn bugs(&self) -> Bugs {
        match self {
            Model::SingleLeader(settings) => settings.bugs,
            Model::Sharded(settings) => settings.groups.bugs,
            Model::Eventual(settings) => settings.bugs,
        }
    }
}

impl<S> Profile<S> {
    /// Returns the profile's name, meaning and settings, with the settings wrapped by `model`.
    fn build(self, model: fn(S) -> Model) -> (&'static str, &'static str, Model) {
        (self.name, self.meaning, model((self.row)()))
    }
}

/// Splits each `name=value`.
fn parse_assignments(overrides: &[String]) -> Result<Vec<(&str, &str)>, ConfigError> {
    overrides
        .iter()
        .map(|text| text.split_once('=').ok_or_else(|| ConfigError::Assignment(text.clone())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(profile: &str, overrides: &str, bugs: &[Bug]) -> Result<Model, ConfigError> {
        let overrides: Vec<String> = overrides.split_whitespace().map(Into::into).collect();
        let model = Model::resolve(profile, &overrides, bugs)?;
        model.check_cluster(&[1, 2, 3]).map(|()| model)
    }

    #[test]
    fn every_profile_is_valid_and_parses_the_values_that_it_prints() {
        for (name, _, model) in Model::profiles() {
            let assignment =
                |(name, value): (String, Value)| format!("{name}={}", value.as_str().unwrap());
            let overrides: Vec<String> = model.values().into_iter().map(assignment).collect();
            assert_eq!(Model::resolve("raft", &overrides, &[]), Ok(model), "{name}");
            resolve(name, "", &[]).expect(name);
        }
    }

    #[test]
    fn settings_of_another_model_and_contradictions_are_refused() {
        for (profile, overrides, begin) in [
            ("raft", "feeds=ring", "feeds=ring: exists only with leaders=many, got leaders=one"),
            (
                "raft",
                "conflicts=siblings",
                "conflicts=siblings: exists only with leaders=many or none",
            ),
            ("raft", "fencing=off leaders=many", "fencing=off: exists only with leaders=one"),
            ("couchdb", "w=1", "w=1: exists only with leaders=none, got leaders=many"),
            ("couchdb", "quorum=1", "--set: unknown switch \"quorum\""),
            ("async", "leaders=none", "leaders=none, profile async: "),
            ("raft", "leaders=two", "leaders: expected one, many, none, got \"two\""),
            ("raft", "splits=m", "splits=m: this switch exists only with shards"),
            (
                "sloppy-counters",
                "shards=4",
                "shards=4: exists only with leaders=one, got leaders=none",
            ),
            ("raft", "shards=0", "shards: expected a number from 1 to 64, got \"0\""),
            ("sharded", "splits=m", "partitioning=hash, splits=m: "),
            ("leased-ranges", "splits=p,g", "partitioning=range, splits=p,g: "),
            ("raft", "routing=redirect shards=2", "shards=2, routing=redirect: "),
            ("sloppy-counters", "conflicts=arrival", "conflicts=arrival: "),
            ("sloppy-counters", "r=4", "n=3, r=4, w=2: "),
            ("sloppy-counters", "w=0", "n=3, r=2, w=0: "),
            ("sloppy-counters", "n=4", "n=4: expected at most 3"),
            ("sloppy-counters", "heartbeat=1s", "heartbeat=1s, failure-timeout=500ms: "),
        ] {
            let refusal = resolve(profile, overrides, &[]).expect_err(overrides).to_string();
            assert!(refusal.starts_with(begin), "expected \"{begin}...\", got \"{refusal}\"");
        }
    }

    #[test]
    fn a_seeded_bug_of_another_model_is_refused() {
        for (profile, bug) in [
            ("sloppy-counters", Bug::VoteTwice),
            ("raft", Bug::FeedSkipsGap),
            ("couchdb", Bug::DropHintEarly),
        ] {
            assert!(matches!(resolve(profile, "", &[bug]), Err(ConfigError::OtherModel { .. })));
        }
        resolve("sloppy-counters", "", &[Bug::SkipChecksum, Bug::DropHintEarly])
            .expect("both exist here");
    }
}
