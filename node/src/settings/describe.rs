//! The JSON output for `--describe` and `--predict`.

use serde_json::{Value, json};

use super::eventual::Leaders;
use super::model::{LEADERS, LEADERS_VALUES};
use super::predict::{Anomaly, predict};
use super::switch::{EVENTUAL, LEADERLESS, MULTI_LEADER, SHARDED};
use super::{BUGS, Bug, ConfigError, Election, Model, Replication, SWITCHES, Settings, Switch};

/// The format version for [`describe`]'s JSON.
const DESCRIBE_VERSION: u32 = 1;

/// The format version for [`prediction`]'s JSON.
const PREDICT_VERSION: u32 = 1;

/// The cluster size for the predictions in [`describe`].
const DESCRIBED_NODES: u16 = 3;

/// Returns the output of `--predict` for the given settings and cluster size:
///
/// ```json
/// {"predict": 1, "profile": "raft", "nodes": 3, "settings": {"fencing": "on"},
///  "may_show": [{"anomaly": "stale-read", "switches": ["reads"], "why": "..."}],
///  "progress": true, "invariants": true}
/// ```
///
/// `progress` says whether a majority that is up and connected serves requests without operator
/// intervention. `invariants` says whether epochs and commit indices behave as in Raft.
///
/// # Errors
/// If the settings are invalid, either in themselves or for this cluster size.
pub fn prediction(
    profile: &str,
    overrides: &[String],
    bugs: &[Bug],
    nodes: u16,
) -> Result<Value, ConfigError> {
    let model = Model::resolve(profile, overrides, bugs)?;
    model.check_cluster(&(1..=nodes).collect::<Vec<u16>>())?;

    Ok(json!({
        "invariants": keeps_raft_invariants(&model, nodes),
        // With a seeded bug, we can't even guarantee progress.
        "progress": guarantees_progress(&model, nodes) && bugs.is_empty(),
        "predict": PREDICT_VERSION,
        "profile": profile,
        "nodes": nodes,
        "settings": model.values(),
        "may_show": model.predict(nodes),
    }))
}

/// Whether a majority that is up and connected serves requests without an operator.
fn guarantees_progress(model: &Model, nodes: u16) -> bool {
    match model {
        Model::SingleLeader(settings) => fails_over(settings),
        Model::Sharded(settings) => {
            // A majority of all nodes doesn't necessarily include a majority in a smaller group.
            let is_everywhere = settings.group_size(nodes) == nodes;
            is_everywhere && fails_over(&settings.groups) && settings.in_doubt_timeout.is_some()
        }
        Model::Eventual(settings) => match settings.leaders {
            Leaders::Many(_) => true,
            Leaders::None(quorums) => {
                // Both quorums must still be reachable when a minority of nodes is down.
                let minority = (nodes - 1) / 2;
                let usable = if quorums.sloppy_quorum { nodes } else { quorums.n };
                quorums.r.max(quorums.w) + minority <= usable
            }
        },
    }
}

/// Whether a majority can elect a leader and acknowledge writes without outside help.
fn fails_over(settings: &Settings) -> bool {
    let elects_alone = !matches!(settings.election, Election::Manual | Election::Lease);
    elects_alone && settings.replication == Replication::Quorum
}

/// Whether epochs and commit indices behave as in Raft.
fn keeps_raft_invariants(model: &Model, nodes: u16) -> bool {
    let settings = match model {
        Model::SingleLeader(settings) => settings,
        Model::Sharded(settings) => &settings.groups,
        Model::Eventual(_) => return false,
    };

    let predictions = predict(settings, nodes);
    let may_lose = predictions.iter().any(|prediction| prediction.anomaly == Anomaly::LostWrite);
    settings.election == Election::Raft && fails_over(settings) && !may_lose
}

/// All profiles, switches and seeded bugs, each with its meaning.
pub fn describe() -> Value {
    json!({
        "describe": DESCRIBE_VERSION,
        "version": env!("CARGO_PKG_VERSION"),
        "profiles": describe_profiles(),
        "switches": describe_switches(),
        "bugs": describe_bugs(),
    })
}

fn describe_profiles() -> Vec<Value> {
    let mut profiles = Vec::new();
    for (name, meaning, model) in Model::profiles() {
        profiles.push(json!({
            "name": name,
            "meaning": meaning,
            "settings": model.values(),
            "may_show": model.predict(DESCRIBED_NODES),
        }));
    }
    profiles
}

fn describe_switches() -> Vec<Value> {
    let leaders = "the replication model: one leader orders all writes (one); every node accepts \
                   writes and replicates them later (many); any node sends each request to a \
                   quorum of replicas (none)";
    let mut switches = vec![describe_switch(LEADERS, leaders, LEADERS_VALUES)];

    add_switches(SWITCHES, &mut switches);
    add_switches(SHARDED, &mut switches);
    add_switches(EVENTUAL, &mut switches);
    add_switches(MULTI_LEADER, &mut switches);
    add_switches(LEADERLESS, &mut switches);
    switches
}

fn describe_bugs() -> Vec<Value> {
    let mut bugs = Vec::new();
    for row in &BUGS {
        bugs.push(json!({
            "name": row.name,
            "meaning": row.meaning,
            "place": row.place,
            "anomaly": row.anomaly,
        }));
    }
    bugs
}

/// Adds a table's switches, skipping any that an earlier table already added.
fn add_switches<S>(table: &[Switch<S>], switches: &mut Vec<Value>) {
    for switch in table {
        if !switches.iter().any(|known| known["name"] == switch.name) {
            switches.push(describe_switch(switch.name, switch.meaning, &(switch.values)()));
        }
    }
}

fn describe_switch(name: &str, meaning: &str, values: &str) -> Value {
    json!({
        "name": name,
        "meaning": meaning,
        "values": values,
        "leaders": Model::leaders_with_switch(name),
        "only_with_shards": SHARDED.iter().any(|switch| switch.name == name),
    })
}
