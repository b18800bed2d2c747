//! The three kinds of [`Load`]. This is the only code in a run that chooses among them.

mod commands;
mod operations;
pub mod prompt;

use crate::run::loads::commands::CommandLoad;
use crate::run::loads::operations::OperationLoad;
use crate::run::loads::prompt::Prompt;
use crate::run::loads::prompt::PromptLoad;
use crate::run::shared::load::Load;
use crate::run::shared::workload::Workload;

use splitbrain_workloads::WorkloadSpec;

/// Returns each workload's load. A `prompt` replaces the first workload's generator.
pub(super) fn create<'a>(
    workloads: Vec<Workload<'a>>,
    mut prompt: Option<Prompt>,
) -> anyhow::Result<Vec<Box<dyn Load + 'a>>> {
    let mut loads: Vec<Box<dyn Load>> = Vec::new();
    for workload in workloads {
        let is_first_history = !loads.iter().any(|load| load.has_history());
        loads.push(match (prompt.take(), &workload.plan.workload) {
            (Some(prompt), _) => Box::new(PromptLoad::new(prompt, workload)),
            (None, WorkloadSpec::Commands(spec)) => Box::new(CommandLoad::new(spec, workload)?),
            (None, _) => Box::new(OperationLoad::new(workload, is_first_history)),
        });
    }
    Ok(loads)
}
