//! Histories for data types whose requests [`Op`](splitbrain_history::operation::Op) cannot
//! express.

use splitbrain_history::OperationId;
use splitbrain_history::verdict::Anomaly;

use super::assessment::describe;
use super::calls;
use crate::search::model::Calls;
use crate::search::model::counter::Counter;
use crate::search::model::key_value::KeyValue;
use crate::search::model::mutex::Mutex;
use crate::search::model::queue::Queue;
use crate::support::observation::Observation;
use crate::types::log;

/// A history whose data type only appears in other tools' workloads.
#[derive(Clone, Debug)]
pub enum ModelHistory {
    /// A map of strings.
    KeyValue(Calls<KeyValue>),
    /// Locks without leases.
    Mutex(Calls<Mutex>),
    /// Counters with additions of any amount.
    Counter(Calls<Counter>),
    /// A queue without ordering guarantees.
    UnorderedQueue(Calls<Queue>),
    /// Logs with transactions and consumer groups.
    Log(log::History),
}

/// A counterexample, rendered for a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The calls that prove the violation, in invocation order.
    pub calls: Vec<ExplainedCall>,
    /// Why these calls contradict each other.
    pub sentences: Vec<String>,
}

/// One call in an [`Explanation`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplainedCall {
    /// The client's name, such as `c3`.
    pub client: String,
    /// The request and its response.
    pub text: String,
    /// The invocation's position. This is its line in the file, unless several events share a line.
    pub began: u64,
    /// The completion's position; `None` if the outcome is unknown.
    pub ended: Option<u64>,
    /// Whether this is the call whose response is impossible.
    pub is_refused: bool,
}

impl ModelHistory {
    /// Returns the data type's name.
    pub fn name(&self) -> &'static str {
        match self {
            Self::KeyValue(_) => "key-value",
            Self::Mutex(_) => "mutex",
            Self::Counter(_) => "counter",
            Self::UnorderedQueue(_) => "unordered-queue",
            Self::Log(_) => "log",
        }
    }

    /// Returns the number of client operations.
    pub fn operations(&self) -> usize {
        match self {
            Self::KeyValue(Calls { operations, .. })
            | Self::Mutex(Calls { operations, .. })
            | Self::Counter(Calls { operations, .. })
            | Self::UnorderedQueue(Calls { operations, .. }) => *operations,
            Self::Log(history) => history.operations.len(),
        }
    }

    /// Renders an anomaly found in this history.
    pub fn explain(&self, anomaly: &Anomaly) -> Explanation {
        let calls = anomaly.operations.iter().map(|id| self.render(anomaly, *id)).collect();

        // The other checkers' sentences already name the anomaly.
        let sentences = match self {
            Self::Log(_) => vec![describe(anomaly)],
            _ => anomaly.explanation.clone(),
        };
        Explanation { calls, sentences }
    }

    fn render(&self, anomaly: &Anomaly, id: OperationId) -> ExplainedCall {
        let index = id.0 as usize;
        let is_refused = id == anomaly.culprit;
        match self {
            Self::KeyValue(calls) => calls::render(calls, index, is_refused),
            Self::Mutex(calls) => calls::render(calls, index, is_refused),
            Self::Counter(calls) => calls::render(calls, index, is_refused),
            Self::UnorderedQueue(calls) => calls::render(calls, index, is_refused),
            Self::Log(log) => {
                let Observation { client, began, ended, .. } = log.operations[index];
                let text = log.show(&log.operations[index], &anomaly.key);
                ExplainedCall { client: client.to_string(), text, began, ended, is_refused }
            }
        }
    }
}
