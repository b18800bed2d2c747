//! Cells that test every fault against every harmless variant.

use clap::ValueEnum as _;
use serde_json::{Value as Json, json};
use splitbrain_faults::KINDS;
use splitbrain_record::FaultKind;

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
                run: run_with_fault(kind.name.parse().expect("the name is a kind's"), variant),
            });
        }
    }
    cells
}

/// Returns the test for one cell: the `register` workload with a single fault.
fn run_with_fault(fault: FaultKind, variant: Variant) -> Result<Json, Exclusion> {
    // A rolling restart needs time to reach every node, and the workload must outlast a slow stop.
    let seconds = match (fault, variant) {
        (FaultKind::Restart, Variant::SlowStart | Variant::SlowStop) => 42,
        (FaultKind::Restart | FaultKind::Task, _) => 6,
        (FaultKind::Stop, Variant::SlowStop) => 14,
        _ => 2,
    };

    let mut parameters = parameters(fault)?;
    parameters["at"] = json!("1s");
    parameters["for"] = json!(format!("{seconds}s"));

    let faults = [json!({ fault.name(): parameters })];

    Ok(json!({
        "name": "cell",
        "workload": "register",
        "rate": 50,
        "duration": format!("{}s", seconds + 2),
        "faults": faults,
    }))
}

/// Returns fault parameters under which a correct store loses nothing. Only the leader has data
/// that no other node can replace, so we damage a follower.
fn parameters(fault: FaultKind) -> Result<Json, Exclusion> {
    const FIXED: Exclusion = "the test store has fixed leaders and members";

    let on = |node: &str| Ok(json!({ "node": node }));
    let on_sync = json!({ "event": "file-sync", "node": "n3" });
    let pause_by_command = json!({
        "node": "follower",
        "inject": "kill -STOP {pid}",
        "heal": "kill -CONT {pid}",
        "proof": "grep -q stopped /proc/{pid}/status",
    });

    match fault {
        FaultKind::Kill => on("leader"),
        FaultKind::Stop => on("leader"),
        FaultKind::Restart => Ok(json!({ "node": "all", "down": "200ms" })),
        FaultKind::Restore => Err("the store has no backups"),
        FaultKind::Wipe => on("follower"),
        FaultKind::Pause => on("leader"),
        FaultKind::Slow => Ok(json!({ "node": "leader", "stopped": "40ms", "running": "20ms" })),
        FaultKind::Stall => Ok(json!({ "node": "leader", "function": "store::replica::" })),
        FaultKind::Promote => Err(FIXED),
        FaultKind::Membership => Err(FIXED),
        FaultKind::Partition => Ok(json!({ "isolate": "leader" })),
        FaultKind::Delay => Ok(json!({ "node": "leader", "by": "10ms" })),
        FaultKind::Bandwidth => Ok(json!({ "node": "leader", "limit": "2kB" })),
        FaultKind::Reset => on("leader"),
        FaultKind::HalfOpen => on("leader"),
        FaultKind::Packet => Ok(json!({ "node": "leader", "loss": "10%" })),
        FaultKind::PowerFailure => on("all"),
        FaultKind::DiskTorn => on("all"),
        FaultKind::DiskFull => on("follower"),
        FaultKind::DiskError => Ok(json!({ "node": "follower", "on": "syncs" })),
        FaultKind::DiskSlow => Ok(json!({ "node": "leader", "by": "10ms" })),
        FaultKind::DiskFlip => on("follower"),
        FaultKind::DiskTruncate => on("follower"),
        FaultKind::DiskRollback => Ok(json!({ "node": "follower", "age": "500ms" })),
        FaultKind::Syscall => Ok(json!({ "error": "EIO", "trigger": on_sync })),
        FaultKind::ClockDrift => Ok(json!({ "node": "follower", "rate": "200%" })),
        FaultKind::ClockJump => Ok(json!({ "node": "follower", "by": "1h" })),
        FaultKind::ClockStrobe => Ok(json!({ "node": "follower", "by": "2s", "period": "10ms" })),
        FaultKind::Task => Ok(json!({ "name": "maintain" })),
        FaultKind::Command => Ok(pause_by_command),
    }
}
