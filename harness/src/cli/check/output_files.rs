//! Writes the files for `--witness` and `--export`.

use std::fs::File;
use std::io::BufWriter;
use std::path::Path;

use anyhow::Context as _;
use splitbrain_reports::units;
use splitbrain_workloads::checker::search::Budget;
use splitbrain_workloads::import::ParsedHistory;
use splitbrain_workloads::import::jepsen_edn::{self, ExportSummary};
use splitbrain_workloads::judge::JudgedFile;
use splitbrain_workloads::judge::witness::{NoWitness, Witness};
use splitbrain_workloads::verdict::Verdict;

use super::Args;
use crate::cli::Failure;

/// The only format of `--export`.
const JEPSEN_EDN: &str = "jepsen-edn";

/// The outcome of writing the files, for the report.
#[derive(Debug, Default)]
pub(super) struct OutputFiles {
    /// The label and the text of each row of the report.
    pub(super) lines: Vec<(&'static str, String)>,
    /// Whether verification rejected the order that the checkers found, which is a bug of ours.
    pub(super) witness_rejected: bool,
}

/// Writes the files that the arguments ask for.
pub(super) fn write(
    judged: &JudgedFile,
    args: &Args,
    budget: Budget<'_>,
) -> Result<OutputFiles, Failure> {
    let parsed = &judged.file.history;
    let mut written = OutputFiles::default();
    if let Some(path) = &args.witness {
        // An order can also exist without a pass, as when no read was answered, but then proves nothing.
        if judged.assessment.verdict == Verdict::Pass {
            write_witness(parsed, path, &mut written, budget)?;
        } else {
            written.lines.push(("witness", "not written: the history did not pass".to_string()));
        }
    }

    if let Some([format, path]) = args.export.as_deref() {
        if format != JEPSEN_EDN {
            let problem = format!("--export: expected the format {JEPSEN_EDN}, got \"{format}\"");
            return Err(Failure::usage(problem));
        }
        written.lines.push(("export", export(parsed, Path::new(path))?));
    }
    Ok(written)
}

/// Writes the order that proves a pass, if there is one, and adds the outcome to `written`.
fn write_witness(
    parsed: &ParsedHistory,
    path: &Path,
    written: &mut OutputFiles,
    budget: Budget<'_>,
) -> Result<(), Failure> {
    let line = match Witness::find(parsed, budget) {
        Ok(witness) => {
            let out = BufWriter::new(create(path)?);
            witness.write(out).with_context(|| format!("cannot write {}", path.display()))?;

            let operations = units::counted(witness.placed() as u64, "operation");
            let orders = units::counted(witness.orders() as u64, "order");
            format!("{}: {operations} in {orders}, verified", path.display())
        }
        Err(reason @ NoWitness::NoOrder(_)) => format!("not written: {reason}"),
        Err(reason @ NoWitness::Refused(_)) => {
            written.witness_rejected = true;
            format!("not written: {reason}")
        }
    };
    written.lines.push(("witness", line));
    Ok(())
}

/// Writes a history of registers in Jepsen's format. Returns the text of the report's row.
fn export(parsed: &ParsedHistory, path: &Path) -> Result<String, Failure> {
    let refuse = |problem: String| Failure::usage(format!("--export: {problem}"));
    let ParsedHistory::Operations(history) = parsed else {
        let model = parsed.model().name();
        return Err(refuse(format!("expected a history of registers, got a history of a {model}")));
    };

    // Try the export first, so that an unsupported history leaves no partial file.
    jepsen_edn::write(history, std::io::sink()).map_err(|error| refuse(error.to_string()))?;
    let out = BufWriter::new(create(path)?);
    let exported = jepsen_edn::write(history, out)
        .with_context(|| format!("cannot write {}", path.display()))?;
    Ok(describe_export(path, exported))
}

/// Says what was exported to `path`, and what the format could not express.
fn describe_export(path: &Path, exported: ExportSummary) -> String {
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
    line
}

fn create(path: &Path) -> Result<File, Failure> {
    Ok(File::create(path).with_context(|| format!("cannot write {}", path.display()))?)
}
