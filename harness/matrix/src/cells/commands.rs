//! Cells that use the user's own commands as the workload. They cover flawed stores, flawed
//! commands, and faults that hit the commands.

use std::path::Path;

use serde_json::{Value as Json, json};

use super::{Cell, command_line, description};
use crate::store::replica::Settings;
use crate::store::{Flaw, Model, name};

const PASS: i32 = 0;
const FAIL: i32 = 1;
const UNDECIDED: i32 = 3;
const SETUP_ERROR: i32 = 4;

/// The directory with the scripts, which read their row name from `ROW`.
const TEMPLATE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/template");

/// Returns all cells. `program` is the binary that runs the store and its client.
pub fn cells(program: &Path) -> Vec<Cell> {
    let on_all = |kind: &str| json!({ kind: { "node": "all", "at": "1s", "for": "200ms" } });
    let mut cells = Vec::new();

    for (row, exit_code) in [
        ("correct", PASS),
        ("driver-never-runs", UNDECIDED),
        ("driver-never-connects", SETUP_ERROR),
        // The `eventually_` command shows that the store is not what the driver hangs on.
        ("driver-hangs", PASS),
        ("driver-crashes", FAIL),
        ("malformed-assertion", UNDECIDED),
        ("assertion-then-hang", FAIL),
        ("assertion-in-daemon", FAIL),
    ] {
        cells.push(cell(program, row, None, on_all("kill"), exit_code));
    }

    for (flaw, fault) in [
        (Flaw::ForgetsEverything, "kill"),
        (Flaw::ForgetsTail, "kill"),
        (Flaw::NeverSyncs, "power-failure"),
    ] {
        cells.push(cell(program, &name(flaw), Some(flaw), on_all(fault), FAIL));
    }

    for (kind, key) in [("kill", "node"), ("pause", "node"), ("partition", "isolate")] {
        let fault = json!({ kind: { key: "commands", "at": "1s", "for": "1s" } });
        cells.push(cell(program, &format!("{kind}-of-commands"), None, fault, PASS));
    }

    cells.push(assertion_before_kill(program));
    cells
}

/// Returns a cell in which a node fails an assertion and is killed right away. On restart, the node
/// truncates its assertion file, as older SDKs do.
fn assertion_before_kill(program: &Path) -> Cell {
    let trigger = json!({ "event": "log-line", "match": "has asserted" });
    let fault =
        json!({ "kill": { "node": "source", "at": "0s", "trigger": trigger, "for": "10ms" } });
    let mut cell = cell(program, "assertion-before-kill", None, fault, FAIL);

    let mut target = description(cell.settings, program);
    target["run"] =
        json!(format!("sh \"{TEMPLATE}/helper_node.sh\" {}", command_line(cell.settings, program)));
    if let Ok(run) = &mut cell.run {
        run["target"] = target;
    }
    cell
}

fn cell(program: &Path, row: &str, flaw: Option<Flaw>, fault: Json, exit_code: i32) -> Cell {
    let commands =
        json!({ "in": TEMPLATE, "timeout": "10s", "env": { "ROW": row, "MATRIX": program } });
    Cell {
        row: vec!["commands".to_string(), row.to_string()],
        column: "result".to_string(),
        settings: Settings { model: Model::SingleLeader, flaw, variant: None },
        exit_code,
        run: Ok(
            json!({ "name": "cell", "workload": { "commands": commands }, "clients": 2, "faults": [fault] }),
        ),
    }
}
