//! Writes and reads `exchanges.jsonl`.
//!
//! Nobody knows during a run which operations will prove an anomaly, so we write every operation's
//! exchanges. Once the run is judged, we keep only those in its proofs.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::Path;

use serde::Serialize;
use splitbrain_history::History;
use splitbrain_history::operation::Outcome;
use splitbrain_record::{
    EXCHANGES_VERSION, Exchange, Exchanges, ExchangesHeader, ExchangesLine, Invocation, RunRecord,
};
use splitbrain_results::directory::{RunDirectory, write};
use splitbrain_results::write_behind::WriteBehind;
use splitbrain_results::{input, nofollow};

use crate::evaluate::read_history;

const HEADER: ExchangesHeader = ExchangesHeader { version: EXCHANGES_VERSION };

/// Appends to a workload's `exchanges.jsonl`, without waiting for the disk.
pub(crate) struct ExchangeLog(WriteBehind);

impl ExchangeLog {
    pub(crate) fn create(path: &Path) -> io::Result<ExchangeLog> {
        let mut file = WriteBehind::create(path)?;
        file.write_all(&line(&HEADER))?;
        Ok(ExchangeLog(file))
    }

    /// Adds an operation's exchanges. No verdict depends on them, so we ignore a write error.
    pub(crate) fn add(&self, of: Invocation, exchanges: Vec<Exchange>) {
        if !exchanges.is_empty() {
            self.0.clone().write_all(&line(&ExchangesLine { of, exchanges })).ok();
        }
    }

    pub(crate) fn flush(&self) {
        self.0.clone().flush().ok();
    }
}

fn line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).expect("plain data");
    line.push(b'\n');
    line
}

/// Reads the exchanges of the operations that prove `record`'s anomalies. A run from an earlier
/// release has none, and a killed run may lack the last ones.
pub fn read_proofs(directory: &RunDirectory, record: &RunRecord, history: &History) -> Exchanges {
    let anomalies = record.judgements.iter().flat_map(|judgement| &judgement.anomalies);
    let ids = anomalies.flat_map(|anomaly| anomaly.operations.iter().chain([&anomaly.culprit]));
    let operations = ids.filter_map(|id| history.operations.get(id.0 as usize));

    // A crash image cuts off the operations in flight, although the recorded run saw their responses.
    let is_cut_off = |outcome: &Outcome| match outcome {
        Outcome::Info(reason) => &*reason.0 == crate::images::CUT_OFF,
        _ => false,
    };
    let wanted = operations.filter(|operation| !is_cut_off(&operation.outcome));
    read(&directory.exchanges(), &wanted.map(Invocation::from).collect())
}

fn read(path: &Path, wanted: &BTreeSet<Invocation>) -> Exchanges {
    let Ok(file) = input::open(path) else { return Exchanges::new() };
    let mut lines = BufReader::new(file).lines().map_while(Result::ok);
    let header = lines.next().and_then(|line| serde_json::from_str(&line).ok());
    if header != Some(HEADER) {
        return Exchanges::new();
    }

    let lines = lines.map_while(|line| serde_json::from_str::<ExchangesLine>(&line).ok());
    lines.filter(|line| wanted.contains(&line.of)).map(|line| (line.of, line.exchanges)).collect()
}

/// Reduces each workload's file to the operations in its proofs. For a crash image, `origin` is the
/// run that sent the operations before the crash.
pub(crate) fn keep_proofs(
    run: &RunDirectory,
    record: &RunRecord,
    origin: Option<&RunDirectory>,
) -> anyhow::Result<()> {
    for workload in record.workloads() {
        let directory = run.for_workload(workload);

        let mut kept = Exchanges::new();
        if workload.judgements.iter().any(|judgement| !judgement.anomalies.is_empty()) {
            let history = read_history(&directory.history())?;
            for source in origin.into_iter().chain([run]) {
                kept.extend(read_proofs(&source.for_workload(workload), workload, &history));
            }
        }

        nofollow::remove(&directory.exchanges())?;
        if !kept.is_empty() {
            let lines =
                kept.into_iter().flat_map(|(of, exchanges)| line(&ExchangesLine { of, exchanges }));
            write(
                &directory.exchanges(),
                line(&HEADER).into_iter().chain(lines).collect::<Vec<u8>>(),
            )?;
        }
    }
    Ok(())
}
