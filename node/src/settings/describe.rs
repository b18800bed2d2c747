//! The JSON of `--describe` and `--predict`.

use serde_json::{Value, json};

use super::eventual::{self, Leaders};
use super::model::{LEADERS, LEADERS_VALUES};
use super::predict::{Anomaly, predict};
use super::{
    BUGS, Bug, ConfigError, Election, Model, Replication, SWITCHES, Settings, Switch, sharded,
};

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
///  "progress": true, "invariants": true}
/// ```
///
/// `progress` says whether a majority that is up and connected serves requests without operator intervention.
/// `invariants` says whether epochs and commit indices behave as in Raft.
///
/// # Errors
/// When the settings make no sense, alone or for so many nodes.
pub fn prediction(
    profile: &str,
    overrides: &[String],
    bugs: &[Bug],
    nodes: u16,
) -> Result<Value, ConfigError> {
    let model = Model::resolve(profile, overrides, bugs)?;
    model.check_cluster(&(1..=nodes).collect::<Vec<u16>>())?;
    let fails_over = |settings: &Settings| {
        let elects_alone = !matches!(settings.election, Election::Manual | Election::Lease);
        elects_alone && settings.replication == Replication::Quorum
    };
    let progress = match &model {
        Model::SingleLeader(settings) => fails_over(settings),
        Model::Sharded(settings) => {
            // A majority of the nodes need not contain a majority of a smaller group.
            let is_everywhere = settings.group_size(nodes) == nodes;
            is_everywhere && fails_over(&settings.groups) && settings.in_doubt_timeout.is_some()
        }
        Model::Eventual(settings) => match settings.leaders {
            Leaders::Many(_) => true,
            Leaders::None(own) => {
                let minority = (nodes - 1) / 2;
                let usable = if own.sloppy_quorum { nodes } else { own.n };
                own.r.max(own.w) + minority <= usable
            }
        },
    };
    let is_raft = |settings: &Settings| {
        let may_lose = predict(settings, nodes).iter().any(|one| one.anomaly == Anomaly::LostWrite);
        settings.election == Election::Raft && fails_over(settings) && !may_lose
    };
    let invariants = match &model {
        Model::SingleLeader(settings) => is_raft(settings),
        Model::Sharded(settings) => is_raft(&settings.groups),
        Model::Eventual(_) => false,
    };
    Ok(json!({
        "invariants": invariants,
        // With a seeded bug not even progress is guaranteed.
        "progress": progress && bugs.is_empty(),
        "predict": PREDICT_VERSION,
        "profile": profile,
        "nodes": nodes,
        "settings": model.values(),
        "may_show": model.predict(nodes),
    }))
}

/// All profiles, switches and seeded bugs, each with its meaning.
pub fn describe() -> Value {
    let profiles: Vec<Value> = Model::profiles()
        .map(|(name, meaning, model)| {
            json!({
                "name": name,
                "meaning": meaning,
                "settings": model.values(),
                "may_show": model.predict(DESCRIBED_NODES),
            })
        })
        .collect();
    let leaders = "the replication model: one leader orders all writes (one); every node takes \
                   writes and replicates them later (many); any node sends each request to a \
                   quorum of replicas (none)";
    let mut switches = vec![switch(LEADERS, leaders, LEADERS_VALUES)];
    add_switches(SWITCHES, &mut switches);
    add_switches(sharded::SHARDED, &mut switches);
    add_switches(eventual::COMMON, &mut switches);
    add_switches(eventual::MULTI_LEADER, &mut switches);
    add_switches(eventual::LEADERLESS, &mut switches);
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

/// Adds the switches of a table, except those that an earlier table has too.
fn add_switches<S>(table: &[Switch<S>], switches: &mut Vec<Value>) {
    for one in table {
        if !switches.iter().any(|known| known["name"] == one.name) {
            switches.push(switch(one.name, one.meaning, one.values));
        }
    }
}

fn switch(name: &str, meaning: &str, values: &str) -> Value {
    json!({
        "name": name,
        "meaning": meaning,
        "values": values,
        "leaders": Model::having(name),
        "only_with_shards": sharded::SHARDED.iter().any(|one| one.name == name),
    })
}
