//! The matrix cells. Each cell is a suite with a single test and an expected exit code.
//!
//! For example, `register.sharded.forgets-tail` runs the `register` workload on the sharded test
//! store, which loses its last entries on restart. All nodes are killed at 1 s, and the harness
//! must not pass the run.
//!
//! [`flaws`] matches on the workload enum without a wildcard, and the table in [`variants`] must be
//! as long as the fault registry. So a new workload or fault doesn't compile until it has its
//! cells.

pub mod commands;
pub mod flaws;
pub mod variants;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value as Json, json};
use splitbrain_history::operation::Capability;

use crate::store::replica::Settings;
use crate::store::{Model, Variant, name};

/// The reason why a cell does not apply.
pub type Exclusion = &'static str;

/// One experiment.
pub struct Cell {
    /// A workload and a model, or a fault.
    pub row: Vec<String>,
    /// A flaw or a variant.
    pub column: String,
    /// How the test store is configured.
    pub settings: Settings,
    /// The expected exit code. A run may also be undecided now and then.
    pub exit_code: i32,
    /// The test as it would appear in a suite, or the reason why the cell is excluded.
    pub run: Result<Json, Exclusion>,
}

impl Cell {
    /// Returns a name such as `register.sharded.forgets-tail`.
    pub fn name(&self) -> String {
        format!("{}.{}", self.row.join("."), self.column)
    }

    /// Returns the labels that make up the name: first the row's, then the column's.
    fn labels(&self) -> impl Iterator<Item = &String> {
        self.row.iter().chain([&self.column])
    }

    /// Returns the cell's suite, unless the cell is excluded. `program` is the binary that runs the
    /// store.
    pub fn suite(&self, program: &Path) -> Result<Json, Exclusion> {
        Ok(json!({
            "suite": "matrix",
            "target": description(self.settings, program),
            "defaults": { "clients": 9, "rate": 100, "duration": "4s", "timeout": "1s" },
            "tests": [self.run.clone()?],
        }))
    }
}

/// Picks a small set of cells that together cover every workload, model, fault and column that
/// applies anywhere.
pub fn covering(mut cells: Vec<Cell>) -> Vec<Cell> {
    cells.retain(|cell| cell.run.is_ok());
    let mut uses = BTreeMap::<String, usize>::new();
    let mut chosen = Vec::new();

    while let Some(best) =
        (0..cells.len()).max_by_key(|index| Merit::measure(&cells[*index], &uses))
    {
        if Merit::measure(&cells[best], &uses).new_labels == 0 {
            break;
        }

        let cell = cells.remove(best);
        for label in cell.labels() {
            *uses.entry(label.clone()).or_default() += 1;
        }
        chosen.push(cell);
    }
    chosen
}

/// How much a cell adds to the cells chosen so far. We break ties in favor of the cell with the
/// rarest labels, which spreads the rows across the columns.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Merit {
    /// How many of the cell's labels are not covered yet.
    new_labels: usize,
    /// How often the chosen cells already use this cell's labels. Lower is better.
    earlier_uses: Reverse<usize>,
}

impl Merit {
    /// Rates a cell. `uses` says how often each label occurs in the chosen cells.
    fn measure(cell: &Cell, uses: &BTreeMap<String, usize>) -> Merit {
        Merit {
            new_labels: cell.labels().filter(|label| !uses.contains_key(*label)).count(),
            earlier_uses: Reverse(cell.labels().filter_map(|label| uses.get(label)).sum::<usize>()),
        }
    }
}

/// Returns what the store can do besides reads and writes.
fn capabilities(model: Model) -> Vec<Capability> {
    use Capability::*;

    let mut capabilities = vec![Delete, LocalRead, Add, ListAppend];
    let with_leaders =
        [CompareAndSet, BoundedRead, Increment, IdempotencyKey, Lock, FencingToken, Log];
    match model {
        Model::SingleLeader => capabilities.extend(with_leaders.into_iter().chain([
            List,
            AtomicList,
            Transaction,
            Watch,
        ])),
        Model::Sharded => capabilities.extend(with_leaders),
        Model::MultiLeader | Model::Leaderless => capabilities.extend([List, AtomicList, Siblings]),
    }
    capabilities
}

/// Returns the test store's target description, for a suite's `target` key.
fn description(settings: Settings, program: &Path) -> Json {
    let mut description = match settings.model {
        Model::SingleLeader => json!({
            "leader": "/replicas/0/leader",
            "applied": "/replicas/0/position",
            "committed": "/replicas/0/position",
        }),
        Model::Sharded => json!({
            "replicas": "/replicas",
            "group": "/group",
            "owner": { "driver": "owner" },
            "leader": "/leader",
            "applied": "/position",
            "committed": "/position",
        }),
        Model::MultiLeader => json!({ "leaders": "many", "progress": false }),
        Model::Leaderless => json!({ "leaders": "none" }),
    };

    description["name"] = json!("matrix");
    description["run"] = json!(command_line(settings, program));
    description["driver"] = json!(format!("\"{}\" driver", program.display()));
    description["can"] = json!(capabilities(settings.model));
    description["status"] = json!({ "driver": "status" });
    description["tasks"]["maintain"] = json!({
        "steps": [{ "driver": "maintain" }],
        "observe": { "driver": "status", "value": "/tasks" },
    });

    // The harness must find a flaw from the data and the responses alone, so we turn off the status
    // invariants. A flaw never goes away by itself, so there is no point in waiting long for the
    // cluster to settle.
    if settings.flaw.is_some() {
        description["invariants"] = json!([]);
        description["timeouts"] = json!({ "settle": "3s" });
    }
    description
}

/// Returns the command that starts a node.
fn command_line(Settings { model, flaw, variant }: Settings, program: &Path) -> String {
    let mut words = Vec::new();
    if variant == Some(Variant::BehindShell) {
        // The second command keeps the shell from replacing itself with the first.
        words.push(r#"sh -c '"$@"; exit $?' sh"#.to_string());
    }

    words.push(format!("\"{}\" node --model {}", program.display(), name(model)));
    words.extend(flaw.map(|flaw| format!("--flaw {}", name(flaw))));
    words.extend(variant.map(|variant| format!("--variant {}", name(variant))));
    words.push("{node} {data} {client} {peer} [{others.dial}...]".to_string());
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_few_cells_cover_every_row_and_column() {
        let labels = |cells: &[Cell]| -> BTreeSet<String> {
            cells.iter().filter(|cell| cell.run.is_ok()).flat_map(Cell::labels).cloned().collect()
        };
        let mut cells = flaws::cells();
        cells.extend(variants::cells());
        cells.extend(commands::cells(Path::new("store")));
        let all_labels = labels(&cells);
        let count = cells.len();

        let chosen = covering(cells);

        assert_eq!(labels(&chosen), all_labels);
        assert!(chosen.len() < count / 4, "{} of {count}", chosen.len());
    }
}
