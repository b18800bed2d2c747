//! Histories of the models that have a checker of their own: see [`crate::checker`].

use super::{ExplainedCall, Explanation, ModelName};
use crate::checker::observation::Observation;
use crate::checker::streams::{jobs, log, watches};
use crate::history::OperationId;
use crate::verdict::{Anomaly, Judgement};

/// A history in the words of its model.
#[derive(Clone, Debug)]
pub enum Observed {
    /// Logs with offsets.
    Log(log::History),
    /// Jobs.
    Jobs(Vec<jobs::Operation>),
    /// Watches of one key.
    Watch(Vec<watches::Operation>),
}

impl Observed {
    /// The name of the model.
    pub fn model(&self) -> ModelName {
        match self {
            Observed::Log(_) => ModelName::Log,
            Observed::Jobs(_) => ModelName::Jobs,
            Observed::Watch(_) => ModelName::Watch,
        }
    }

    /// How many operations it has.
    pub fn operations(&self) -> usize {
        match self {
            Observed::Log(history) => history.operations.len(),
            Observed::Jobs(operations) => operations.len(),
            Observed::Watch(operations) => operations.len(),
        }
    }

    /// What the checker of the model says.
    pub fn judge(&self) -> Judgement {
        match self {
            Observed::Log(history) => log::check(history),
            Observed::Jobs(operations) => jobs::check(operations),
            Observed::Watch(operations) => watches::check(operations),
        }
    }

    /// An anomaly that [`Observed::judge`] found, with its operations.
    ///
    /// # Panics
    ///
    /// If it is of another history.
    pub fn explain(&self, anomaly: &Anomaly) -> Explanation {
        let call = |id: &OperationId| {
            let index = id.0 as usize;
            let is_refused = *id == anomaly.culprit;
            match self {
                Observed::Log(history) => {
                    let operation = &history.operations[index];
                    call(operation, history.show(operation, &anomaly.key), is_refused)
                }
                Observed::Jobs(all) => call(&all[index], all[index].to_string(), is_refused),
                Observed::Watch(all) => call(&all[index], all[index].to_string(), is_refused),
            }
        };
        let calls = anomaly.operations.iter().map(call).collect();
        let sentence = format!("{}: {}", anomaly.kind, anomaly.explanation.join(" "));
        Explanation { calls, sentences: vec![sentence] }
    }
}

fn call<T>(operation: &Observation<T>, text: String, is_refused: bool) -> ExplainedCall {
    let Observation { client, began, ended, .. } = operation;
    ExplainedCall { client: client.to_string(), text, began: *began, ended: *ended, is_refused }
}
