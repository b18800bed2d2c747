//! Reads a workload's history while it is still being recorded.

use std::io::{BufReader, Seek as _, SeekFrom};
use std::path::Path;

use anyhow::Context as _;
use splitbrain_history::History;
use splitbrain_history::Operations;
use splitbrain_history::Timestamp;
use splitbrain_history::jsonl::Reader;
use splitbrain_judge::final_header;
use splitbrain_record::migrate;
use splitbrain_results::input;
use tokio::task::spawn_blocking;

use crate::run::shared::workload::Workload;

/// The largest history file that stays parsed between calls, in bytes. A longer run would rather parse
/// its file again than hold a second copy of its operations.
const KEPT_MAX: u64 = 4 << 20;

/// Calls a function with the history so far, on a thread where it's safe to block.
pub(crate) async fn with_history<T: Send + 'static>(
    workload: &Workload<'_>,
    function: impl FnOnce(History) -> T + Send + 'static,
) -> anyhow::Result<T> {
    let recorder = workload.clients.recorder.clone();
    let path = workload.directory.history();
    let events = workload.events.records();
    let reader = workload.history_reader.clone();
    let apply = move || {
        recorder.flush()?;
        let mut history = read_on(&path, &mut reader.lock())
            .with_context(|| format!("cannot read {}", path.display()))?;
        migrate::history(&mut history);
        history.header = final_header(&events, &history.header);
        Ok(function(history))
    };
    spawn_blocking(apply).await?
}

/// Returns the whole history, parsing only the lines that `kept` has not seen.
fn read_on(path: &Path, kept: &mut Option<Reader>) -> anyhow::Result<History> {
    let mut file = BufReader::new(input::open(path)?);
    let mut reader = match kept.take() {
        Some(reader) => reader,
        None => Reader::begin(&mut file)?,
    };

    file.seek(SeekFrom::Start(reader.position()))?;
    reader.read_on(file)?;

    if reader.position() <= KEPT_MAX {
        *kept = Some(reader.clone());
    }
    Ok(reader.end())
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
