//! Every fault against every harmless variant.

use clap::ValueEnum as _;
use serde_json::{Value as Json, json};
use splitbrain::faults::{AnyFault, KINDS};

use super::{Cell, Exclusion};
use crate::store::replica::Settings;
use crate::store::{Model, Variant, name};

/// Returns all cells, row by row.
pub fn cells() -> Vec<Cell> {
    let mut cells = Vec::new();
    for kind in KINDS {
        let example = (kind.examples)().remove(0);
        for &variant in Variant::value_variants() {
            cells.push(Cell {
                row: vec![kind.name.to_string()],
                column: name(variant),
                settings: Settings {
                    model: Model::SingleLeader,
                    flaw: None,
                    variant: Some(variant),
                },
                run: run(&example, variant),
            });
        }
    }
    cells
}

fn run(fault: &AnyFault, variant: Variant) -> Result<Json, Exclusion> {
    // A rolling restart must have the time to reach every node.
    let seconds = match (fault, variant) {
        (AnyFault::RollingRestart(_), Variant::SlowStart | Variant::SlowStop) => 42,
        (AnyFault::RollingRestart(_) | AnyFault::RunTask(_), _) => 6,
        _ => 2,
    };
    let mut parameters = parameters(fault)?;
    parameters["at"] = json!("1s");
    parameters["for"] = json!(format!("{seconds}s"));

    let mut faults = vec![json!({ fault.kind(): parameters })];
    if let AnyFault::SlowClose(_) = fault {
        // It acts only on connections that end.
        faults.push(json!({ "kill": { "node": "n1", "at": "1500ms", "for": "200ms" } }));
    }
    Ok(
        json!({ "name": "cell", "workload": "register", "rate": 50, "duration": format!("{}s", seconds + 2), "faults": faults }),
    )
}

/// Returns parameters under which a correct store loses nothing. Only the leader has data that no other
/// node can replace, so damage hits a follower.
fn parameters(fault: &AnyFault) -> Result<Json, Exclusion> {
    use AnyFault::*;

    Ok(match fault {
        Kill(_) | Stop(_) | Pause(_) | Reset(_) | HalfOpen(_) => json!({ "node": "leader" }),
        DiskLoss(_) | DiskTorn(_) => json!({ "node": "all" }),
        Wipe(_) | DiskFlip(_) | DiskTruncate(_) | DiskFull(_) => json!({ "node": "follower" }),
        DiskRollback(_) => json!({ "node": "follower", "age": "500ms" }),
        DiskError(_) => json!({ "node": "follower", "on": "syncs" }),
        DiskSlow(_) | Delay(_) => json!({ "node": "leader", "by": "10ms" }),
        Syscall(_) => json!({ "error": "EIO", "trigger": { "event": "file-sync", "node": "n3" } }),
        RollingRestart(_) => json!({ "down": "200ms" }),
        Upgrade(_) => json!({ "node": "follower", "to": "copy" }),
        Slow(_) => json!({ "node": "leader", "stopped": "40ms", "running": "20ms" }),
        Partition(_) => json!({ "isolate": "leader" }),
        Bandwidth(_) => json!({ "node": "leader", "limit": "2kB" }),
        SlowClose(_) => json!({ "node": "follower", "by": "500ms" }),
        Packet(_) => json!({ "node": "leader", "loss": "10%" }),
        ClockJump(_) => json!({ "node": "follower", "by": "1h" }),
        RunTask(_) => json!({ "name": "maintain" }),
        Command(_) => json!({
            "node": "follower",
            "inject": "kill -STOP {pid}",
            "heal": "kill -CONT {pid}",
            "proof": "grep -q stopped /proc/{pid}/status",
        }),
        Promote(_) | Membership(_) => return Err("the test store has fixed leaders and members"),
        ClockDrift(_) => return Err("the monotonic clock of the test store cannot be changed"),
    })
}
