//! Reads a workload's history while it is still being recorded.

use splitbrain_history::History;
use splitbrain_history::Operations;
use splitbrain_history::Timestamp;
use splitbrain_judge::final_header;
use tokio::task::spawn_blocking;

use crate::evaluate::read_history;
use crate::run::shared::workload::Workload;

/// Calls a function with the history so far, on a thread where it's safe to block.
pub(crate) async fn with_history<T: Send + 'static>(
    workload: &Workload<'_>,
    function: impl FnOnce(History) -> T + Send + 'static,
) -> anyhow::Result<T> {
    let recorder = workload.clients.recorder.clone();
    let path = workload.directory.history();
    let events = workload.events.records();
    let apply = move || {
        recorder.flush()?;
        let mut history = read_history(&path)?;
        history.header = final_header(&events, &history.header);
        Ok(function(history))
    };
    spawn_blocking(apply).await?
}

/// Ends a running load's in-flight operations, which would otherwise look like a never-ending
/// outage.
pub(crate) fn ended_now(history: History) -> History {
    let mut operations = history.operations.into_vec();
    let at = operations.last().map(|last| last.invoked.at).unwrap_or_default();
    let used = operations.iter().map(|operation| operation.completed.unwrap_or(operation.invoked));
    let next_seq = used.map(|stamp| stamp.seq + 1).max().unwrap_or(0);

    let open = operations.iter_mut().filter(|operation| operation.completed.is_none());
    for (operation, seq) in open.zip(next_seq..) {
        operation.completed = Some(Timestamp { seq, at });
    }
    History { operations: Operations::in_order(operations), ..history }
}
