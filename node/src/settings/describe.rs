//! The JSON of `--describe` and `--predict`.

use serde_json::{Map, Value, json};

use super::{ConfigError, Election, PROFILES, Replication, SWITCHES, Settings, predict};
use crate::settings::BUGS;

/// The version of the JSON that [`describe`] returns.
const DESCRIBE_VERSION: u32 = 1;

/// The version of the JSON that [`prediction`] returns.
const PREDICT_VERSION: u32 = 1;

/// The cluster size for the predictions in [`describe`].
const DESCRIBED_NODES: u16 = 3;

/// Returns the output of `--predict` for the given settings and cluster size:
///
/// ```json
/// {"predict": 1, "profile": "raft", "nodes": 3, "settings": {"fencing": "on"},
///  "may_show": [{"anomaly": "stale-read", "switches": ["reads"], "why": "..."}],
///  "progress": true}
/// ```
///
/// `progress` says whether a majority that is up and connected serves requests without operator intervention.
///
/// # Errors
/// When the settings make no sense, alone or for so many nodes.
pub fn prediction(profile: &str, overrides: &[String], nodes: u16) -> Result<Value, ConfigError> {
    let settings = Settings::resolve(profile, overrides)?;
    settings.check_cluster(&(1..=nodes).collect::<Vec<u16>>())?;
    let elects_alone = !matches!(settings.election, Election::Manual | Election::Lease);
    Ok(json!({
        "progress": elects_alone && settings.replication == Replication::Quorum,
        "predict": PREDICT_VERSION,
        "profile": profile,
        "nodes": nodes,
        "settings": settings.values(),
        "may_show": predict(&settings, nodes),
    }))
}

/// All profiles, switches and seeded bugs, each with its meaning.
pub fn describe() -> Value {
    let profiles: Vec<Value> = PROFILES
        .iter()
        .map(|profile| {
            let settings = (profile.row)();
            json!({
                "name": profile.name,
                "meaning": profile.meaning,
                "settings": settings.values(),
                "may_show": predict(&settings, DESCRIBED_NODES),
            })
        })
        .collect();
    let switches: Vec<Value> = SWITCHES
        .iter()
        .map(|switch| {
            json!({"name": switch.name, "meaning": switch.meaning, "values": switch.values})
        })
        .collect();
    let bugs: Vec<Value> = BUGS
        .iter()
        .map(|row| {
            json!({
                "name": row.name,
                "meaning": row.meaning,
                "place": row.place,
                "anomaly": row.anomaly,
            })
        })
        .collect();
    json!({
        "describe": DESCRIBE_VERSION,
        "version": env!("CARGO_PKG_VERSION"),
        "profiles": profiles,
        "switches": switches,
        "bugs": bugs,
    })
}

impl Settings {
    /// Every switch by name with its value, as `/status` and `--describe` print them.
    pub fn values(&self) -> Map<String, Value> {
        SWITCHES
            .iter()
            .map(|switch| (switch.name.to_string(), Value::String(switch.get(self))))
            .collect()
    }
}
