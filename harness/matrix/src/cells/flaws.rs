//! Cells that test every workload and replication model against every flaw, and against the correct
//! store.

use clap::ValueEnum as _;
use serde_json::{Value as Json, json};
use splitbrain_history::level::Level;
use splitbrain_history::operation::Capability;
use splitbrain_workloads::{WORKLOADS, WorkloadSpec};

use super::{Cell, Exclusion, capabilities};
use crate::store::replica::Settings;
use crate::store::{Flaw, Model, name};

/// Returns all cells, row by row.
pub fn cells() -> Vec<Cell> {
    let mut cells = Vec::new();
    for (workload_name, workload) in workloads() {
        for &model in Model::value_variants() {
            for flaw in columns() {
                cells.push(Cell {
                    row: vec![workload_name.to_string(), name(model)],
                    column: flaw.map_or("correct".to_string(), name),
                    settings: Settings { model, flaw, variant: None },
                    exit_code: i32::from(flaw.is_some()),
                    run: run_with_fault(&workload, model, flaw),
                });
            }
        }
    }
    cells
}

/// Returns the columns: first the correct store (`None`) as a control, then each flaw.
pub fn columns() -> impl Iterator<Item = Option<Flaw>> {
    [None].into_iter().chain(Flaw::value_variants().iter().copied().map(Some))
}

/// Returns every built-in workload with its defaults, plus the workload options that use a
/// different checker.
pub fn workloads() -> Vec<(&'static str, WorkloadSpec)> {
    let defaults = WORKLOADS.map(|(name, _)| (name, json!({ name: {} })));
    let forms = [
        ("set-by-key", json!({ "set": { "by-key": true } })),
        ("set-with-removes", json!({ "set": { "removes": 50 } })),
        ("transactions", json!({ "append": { "steps": 3 } })),
        ("counter-without-sums", json!({ "counter": { "sums": false } })),
    ];

    let parse = |(name, spec)| (name, serde_json::from_value(spec).expect("the parameters exist"));
    defaults.into_iter().filter(|(name, _)| *name != "commands").chain(forms).map(parse).collect()
}

/// Returns the consistency level that a model guarantees, or `None` for the strongest level.
pub fn level(model: Model) -> Option<Level> {
    let name = match model {
        Model::SingleLeader | Model::Sharded => return None,
        Model::MultiLeader => "eventual",
        Model::Leaderless => "regular",
    };
    Some(name.parse().expect("the level exists"))
}

/// Adapts a workload to the test store's replication model and to a flaw (a bug planted in that
/// store). The error says why this cell is excluded from the matrix: either the model can't run the
/// workload, or the flaw breaks no guarantee that the workload tests.
pub fn applicable(
    workload: &WorkloadSpec,
    model: Model,
    flaw: Option<Flaw>,
) -> Result<WorkloadSpec, Exclusion> {
    let capabilities = Capability::with_implied(capabilities(model));
    let mut workload = workload.adapted(&capabilities);
    // Only a leader can decide a compare-and-set, and `groups` counts the groups that have one.
    let supports_compare_and_set = model.groups() > 0;
    if let WorkloadSpec::Register(register) = &mut workload
        && !supports_compare_and_set
    {
        register.compare_and_sets = 0;
    }

    // Use few keys, because a write that is applied twice only shows if its key was written in between. Use
    // few deletes, because with many leaders a key that ends absent proves nothing: a delete at any other
    // node may have won.
    if let WorkloadSpec::Deletes(deletes) = &mut workload
        && flaw == Some(Flaw::AppliesTwice)
    {
        deletes.keys = 8;
        deletes.deletes = 10;
    }

    if !workload.needs().iter().all(|need| capabilities.contains(need)) {
        return Err("the test store lacks an operation of the workload in this model");
    }
    // A model without a `level` guarantees the strongest one.
    if level(model).is_some_and(|level| !workload.supports(level)) {
        return Err("the workload is not defined for the model's level of consistency");
    }

    let exclusion =
        flaw.and_then(|flaw| harmless_in(model, flaw).or(harmless_for(&workload, flaw)));
    match exclusion {
        Some(why) => Err(why),
        None => Ok(workload),
    }
}

/// Returns why a flaw breaks none of a model's guarantees, or `None` if it does break one.
fn harmless_in(model: Model, flaw: Flaw) -> Option<Exclusion> {
    match (model, flaw) {
        (Model::MultiLeader | Model::Leaderless, Flaw::SplitBrain) => {
            Some("every node accepts writes by design")
        }
        (Model::MultiLeader, Flaw::StaleReads) => Some(STALE_IS_ALLOWED),
        _ => None,
    }
}

const STALE_IS_ALLOWED: Exclusion = "the guarantee allows stale reads";

/// Returns why a flaw (a bug planted in the test store) breaks no guarantee that a workload tests,
/// or `None` if the workload must find the flaw.
///
/// Four flaws can be harmless. After a restart, a node executes each write again (`AppliesTwice`),
/// refuses to change the keys in its last entry (`KeyStaysOut`), doesn't apply the entries that it
/// missed (`SkipsEntries`), or serves reads from old data (`StaleReads`).
fn harmless_for(workload: &WorkloadSpec, flaw: Flaw) -> Option<Exclusion> {
    use Flaw::{AppliesTwice, KeyStaysOut, SkipsEntries, StaleReads};
    use WorkloadSpec::*;

    const IDEMPOTENT: (Flaw, Exclusion) =
        (AppliesTwice, "repeating a write of this workload changes nothing");
    const NO_READS: (Flaw, Exclusion) = (StaleReads, "the load has no reads");

    let harmless: &[(Flaw, Exclusion)] = match workload {
        Register(_) | Append(_) | Counter(_) | Sessions(_) | BoundedReads(_) | Deletes(_) => &[],
        IdempotentRetry(_) | Lock(_) | Siblings(_) => &[],
        Set(set) if set.by_key => &[IDEMPOTENT],
        Set(_) => &[IDEMPOTENT, (KeyStaysOut, "no key is ever written again")],
        Bank(_) => &[IDEMPOTENT, (StaleReads, STALE_IS_ALLOWED)],
        Batch(_) => &[IDEMPOTENT, (KeyStaysOut, "the load writes no key twice")],
        Queue(_) => &[IDEMPOTENT, NO_READS],
        Commands(_) => unreachable!("`cells/commands.rs` has its cells"),
        Jobs(_) | Watch(_) => &[NO_READS],
        Log(_) => &[
            (StaleReads, STALE_IS_ALLOWED),
            (SkipsEntries, "a log has no local reads, and a pass says so"),
        ],
        UniqueIds(_) => &[
            NO_READS,
            (AppliesTwice, "IDs may have gaps"),
            (SkipsEntries, "the next entry replaces all data"),
        ],
    };
    harmless.iter().find(|(harmless, _)| *harmless == flaw).map(|(_, why)| *why)
}

/// Returns the test for one cell, including the fault that exposes its flaw (a bug planted in the
/// test store). The error says why the cell is excluded.
fn run_with_fault(
    workload: &WorkloadSpec,
    model: Model,
    flaw: Option<Flaw>,
) -> Result<Json, Exclusion> {
    let workload = applicable(workload, model, flaw)?;

    // Each fault ends long before the workload does, so the harness must find damage that later
    // writes could hide.
    let fault = match flaw {
        // Only one node restarts, while the others keep running.
        Some(Flaw::SkipsEntries | Flaw::NodeStaysOut) => {
            json!({ "kill": { "node": "n3", "at": "1s", "for": "1s" } })
        }
        Some(Flaw::SplitBrain) => {
            json!({ "partition": { "isolate": "n3", "at": "500ms", "for": "2s" } })
        }
        Some(Flaw::NeverSyncs) => {
            json!({ "power-failure": { "node": "all", "at": "1s", "for": "200ms" } })
        }
        // The other flaws need only a restart. The correct store (`None`) gets this fault too.
        _ => json!({ "kill": { "node": "all", "at": "1s", "for": "200ms" } }),
    };

    let mut run = json!({ "name": "cell", "workload": workload, "faults": [fault] });
    if let Some(level) = level(model) {
        run["consistency"] = json!(level.name());
    }
    Ok(run)
}
