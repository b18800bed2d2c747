//! What `splitbrain check` writes beside its report: the witness of a pass, and the history for other
//! tools. Called by [`super`] alone, which prints what came of it.

use std::fs::File;
use std::io::BufWriter;
use std::path::Path;

use anyhow::Context as _;
use splitbrain_reports::units;
use splitbrain_workloads::checker::search::Budget;
use splitbrain_workloads::import::ParsedHistory;
use splitbrain_workloads::import::jepsen_edn::{self, ExportSummary};
use splitbrain_workloads::judge::witness::{NoWitness, Witness};

use super::Args;
use crate::cli::Failure;

/// The one format that histories are written in for others.
const JEPSEN_EDN: &str = "jepsen-edn";

/// What was written, for the report.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// A name and what it is.
    pub(super) lines: Vec<(&'static str, String)>,
    /// Whether the replayer refused the order of the checkers.
    pub(super) is_refused: bool,
}

/// Writes what the arguments ask for.
pub(super) fn write(recording: &ParsedHistory, args: &Args) -> Result<Written, Failure> {
    let mut written = Written::default();
    if let Some(path) = &args.witness {
        witness(recording, path, &mut written)?;
    }
    if let Some([format, path]) = args.export.as_deref() {
        if format != JEPSEN_EDN {
            let what = format!("--export: expected the format {JEPSEN_EDN}, got \"{format}\"");
            return Err(Failure::usage(what));
        }
        written.lines.push(("export", export(recording, Path::new(path))?));
    }
    Ok(written)
}

fn witness(recording: &ParsedHistory, path: &Path, written: &mut Written) -> Result<(), Failure> {
    let line = match Witness::of(recording, Budget::default()) {
        Ok(witness) => {
            let out = BufWriter::new(create(path)?);
            witness.write(out).with_context(|| format!("cannot write {}", path.display()))?;
            let operations = units::counted(witness.placed() as u64, "operation");
            let orders = units::counted(witness.orders() as u64, "order");
            format!("{}: {operations} in {orders}, verified", path.display())
        }
        Err(no @ NoWitness::NoOrder(_)) => format!("not written: {no}"),
        Err(no @ NoWitness::Refused(_)) => {
            written.is_refused = true;
            format!("not written: {no}")
        }
    };
    written.lines.push(("witness", line));
    Ok(())
}

fn export(recording: &ParsedHistory, path: &Path) -> Result<String, Failure> {
    let unfit = |what: String| Failure::usage(format!("--export: {what}"));
    let ParsedHistory::Operations(history) = recording else {
        let model = recording.model().name();
        return Err(unfit(format!("expected a history of registers, got a history of a {model}")));
    };
    // What cannot be said is known before the file is touched.
    jepsen_edn::write(history, std::io::sink()).map_err(|error| unfit(error.to_string()))?;
    let out = BufWriter::new(create(path)?);
    let exported = jepsen_edn::write(history, out)
        .with_context(|| format!("cannot write {}", path.display()))?;
    let ExportSummary { operations, initial, weakened, omitted } = exported;
    let mut line = format!(
        "{}: {JEPSEN_EDN}, {}; check it with the initial value {initial}",
        path.display(),
        units::counted(operations as u64, "operation")
    );
    if omitted > 0 {
        line.push_str(&format!("; left out: {}", units::counted(omitted as u64, "local read")));
    }
    if weakened > 0 {
        let refused = units::counted(weakened as u64, "refused compare-and-set");
        line.push_str(&format!("; written without the value that was seen: {refused}"));
    }
    Ok(line)
}

fn create(path: &Path) -> Result<File, Failure> {
    Ok(File::create(path).with_context(|| format!("cannot write {}", path.display()))?)
}
