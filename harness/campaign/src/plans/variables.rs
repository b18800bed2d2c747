//! The template variables whose values depend on the target, such as `$lag`.

use serde_json::{Value as Json, json};
use splitbrain_config::units::Time;
use splitbrain_targets::description::{Description, FileRole};

use super::calibration::Calibration;
use super::template::{Choices, literal};
use crate::application::{Role, Victim};
use crate::subject::Variant;

/// The range for how long a lagging follower misses writes.
const LAG_MIN: Time = Time::from_millis(1500);
const LAG_MAX: Time = Time::from_secs(12);

/// The longest limit for the `progress` gate that fits into a plan, in seconds.
const PROGRESS_LIMIT_MAX: u64 = 80;

/// Returns the template variables that depend on the target description, each with the options that
/// we draw its value from. The comment at the top of `parts.yaml` explains them.
pub(super) fn variables_of(variant: &Variant, nodes: u16, calibration: Calibration) -> Choices {
    let description = &variant.description;
    let tasks = description.admin.tasks.keys().map(|name| literal(name.as_str())).collect();
    let services: Vec<Json> = variant.services().into_iter().map(Json::from).collect();

    // A scope says which links a network fault affects. If there are services, we list the scope
    // that includes them twice, so that it is drawn twice as often.
    let widest_scope = json!(if services.is_empty() { "peers" } else { "peers+services" });
    let mut scopes = vec![json!("peers")];
    if !services.is_empty() {
        scopes.extend([widest_scope.clone(), widest_scope.clone()]);
    }

    // A lagging node only gets a snapshot if the others have dropped their old log entries. Some
    // stores only do that on restart, so their plans need the `$restart-others` fault from
    // `parts.yaml`.
    let snapshots = description.launch.snapshots.as_ref();
    let restarts_others = snapshots.is_some_and(|snapshots| snapshots.restart_others);
    let drop_old_entries = if restarts_others { json!("$restart-others") } else { Json::Null };
    let replica = if description.reports_leader() && nodes > 1 { "follower" } else { "random" };

    // Many stores write a snapshot under a temporary name such as `snapshot.tmp`, and then rename it.
    let snapshot_files = description.launch.on_disk.get(&FileRole::Snapshot);
    let snapshot_files = snapshot_files
        .map(|files| format!("{}*", String::from(files.clone()).trim_end_matches('*')));
    // We can't count the writes that the user's commands make.
    let has_history = !variant.base.workload.is_commands();
    let serving = if has_history { json!({ "acknowledged": 5 }) } else { Json::Null };

    let upgrades = || variant.upgrade.iter();
    let variables = [
        ("old", upgrades().map(|upgrade| literal(json!(upgrade.old))).collect()),
        ("new", upgrades().map(|upgrade| literal(json!(upgrade.new))).collect()),
        ("task", tasks),
        ("service", services),
        ("server", variant.victims(Role::Server).iter().map(Victim::server).collect()),
        ("widest-scope", vec![widest_scope]),
        ("scope", scopes),
        ("lag", vec![json!(lag(description, calibration))]),
        ("drop-old-entries", vec![drop_old_entries]),
        ("replica", vec![json!(replica)]),
        ("snapshot-files", snapshot_files.map(|files| literal(json!(files))).into_iter().collect()),
        ("hold", vec![json!(if description.has_pods() { "drop" } else { "stall" })]),
        ("serving", vec![serving]),
        ("patience", vec![patience(description, description.admin.progress == Some(true))]),
        ("slow-clock", slow_clocks(description)),
    ];
    variables.into_iter().map(|(name, options)| (name.to_string(), options)).collect()
}

/// Returns how long we wait for a majority to accept a write. If it `must_serve`, we wait until the
/// `progress` gate is broken. Otherwise we only allow for a few elections.
pub(crate) fn patience(description: &Description, must_serve: bool) -> Json {
    if !must_serve {
        return json!("4E + 3s");
    }
    let limit = description.timeouts().settle.as_secs().min(PROGRESS_LIMIT_MAX);
    json!(format!("{}s", limit + 5))
}

/// Returns how long a follower must be away to miss as many writes as the target's `snapshots` key
/// asks for.
fn lag(description: &Description, calibration: Calibration) -> Time {
    let behind = description.launch.snapshots.as_ref().map_or(0, |snapshots| snapshots.behind());

    // The parts that use this time send `2R` operations a second, of which about half are writes.
    let millis = behind.saturating_mul(1000) / calibration.units().rate;
    calibration.stretched(Time::from_millis(millis).clamp(LAG_MIN, LAG_MAX))
}

/// Returns how much a node's monotonic clock may drift, in whole percent.
pub(crate) fn max_drift(description: &Description) -> u16 {
    description.general.explore.max_drift.map_or(0, |drift| drift.hundredths() / 100)
}

/// Returns the parameter options for `clock-drift`. Usually both clocks run as slowly as the target
/// allows; otherwise only the wall clock is slow.
fn slow_clocks(description: &Description) -> Vec<Json> {
    let drift = max_drift(description).min(99);
    let both = json!({ "rate": format!("{}%", 100 - drift) });

    let mut options = vec![both; if drift > 0 { 3 } else { 0 }];
    options.push(json!({ "rate": "50%", "clock": "wall" }));
    options
}
