//! Every fault against every harmless variant.

use clap::ValueEnum as _;
use serde_json::{Value as Json, json};
use splitbrain_runner::faults::KINDS;

use super::{Cell, Exclusion};
use crate::store::replica::Settings;
use crate::store::{Model, Variant, name};

/// Returns all cells, row by row.
pub fn cells() -> Vec<Cell> {
    let mut cells = Vec::new();
    for kind in KINDS {
        for &variant in Variant::value_variants() {
            cells.push(Cell {
                row: vec![kind.name.to_string()],
                column: name(variant),
                settings: Settings {
                    model: Model::SingleLeader,
                    flaw: None,
                    variant: Some(variant),
                },
                exit_code: 0,
                run: run_with_fault(kind.name, variant),
            });
        }
    }
    cells
}

/// Returns the run of a cell: a load of registers, and the fault once.
fn run_with_fault(fault: &str, variant: Variant) -> Result<Json, Exclusion> {
    // A rolling restart must have the time to reach every node, and the load must outlast a stop.
    let seconds = match (fault, variant) {
        ("rolling-restart", Variant::SlowStart | Variant::SlowStop) => 42,
        ("rolling-restart" | "task", _) => 6,
        ("stop", Variant::SlowStop) => 14,
        _ => 2,
    };

    let row = parameters().into_iter().find(|(name, _)| *name == fault);
    let (_, parameters_or_exclusion) = row.expect("every fault has a row");
    let mut parameters = parameters_or_exclusion?;
    parameters["at"] = json!("1s");
    parameters["for"] = json!(format!("{seconds}s"));

    let faults = [json!({ fault: parameters })];

    Ok(json!({
        "name": "cell",
        "workload": "register",
        "rate": 50,
        "duration": format!("{}s", seconds + 2),
        "faults": faults,
    }))
}

/// Returns parameters under which a correct store loses nothing. Only the leader has data that no other
/// node can replace, so damage hits a follower.
fn parameters() -> [(&'static str, Result<Json, Exclusion>); KINDS.len()] {
    const FIXED: Exclusion = "the test store has fixed leaders and members";

    let on = |node: &str| Ok(json!({ "node": node }));
    let on_sync = json!({ "event": "file-sync", "node": "n3" });
    let pause_by_command = json!({
        "node": "follower",
        "inject": "kill -STOP {pid}",
        "heal": "kill -CONT {pid}",
        "proof": "grep -q stopped /proc/{pid}/status",
    });

    [
        ("kill", on("leader")),
        ("stop", on("leader")),
        ("rolling-restart", Ok(json!({ "down": "200ms" }))),
        ("upgrade", Ok(json!({ "node": "follower", "to": "copy" }))),
        ("wipe", on("follower")),
        ("pause", on("leader")),
        ("slow", Ok(json!({ "node": "leader", "stopped": "40ms", "running": "20ms" }))),
        ("stall", Ok(json!({ "node": "leader", "function": "store::replica::" }))),
        ("promote", Err(FIXED)),
        ("membership", Err(FIXED)),
        ("partition", Ok(json!({ "isolate": "leader" }))),
        ("delay", Ok(json!({ "node": "leader", "by": "10ms" }))),
        ("bandwidth", Ok(json!({ "node": "leader", "limit": "2kB" }))),
        ("reset", on("leader")),
        ("half-open", on("leader")),
        ("packet", Ok(json!({ "node": "leader", "loss": "10%" }))),
        ("disk-loss", on("all")),
        ("disk-torn", on("all")),
        ("disk-full", on("follower")),
        ("disk-error", Ok(json!({ "node": "follower", "on": "syncs" }))),
        ("disk-slow", Ok(json!({ "node": "leader", "by": "10ms" }))),
        ("disk-flip", on("follower")),
        ("disk-truncate", on("follower")),
        ("disk-rollback", Ok(json!({ "node": "follower", "age": "500ms" }))),
        ("syscall", Ok(json!({ "error": "EIO", "trigger": on_sync }))),
        ("clock-drift", Ok(json!({ "node": "follower", "rate": "200%" }))),
        ("clock-jump", Ok(json!({ "node": "follower", "by": "1h" }))),
        ("clock-strobe", Ok(json!({ "node": "follower", "by": "2s", "period": "10ms" }))),
        ("task", Ok(json!({ "name": "maintain" }))),
        ("command", Ok(pause_by_command)),
    ]
}
