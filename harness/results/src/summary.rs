//! Reads and writes a suite directory's `summary.json`.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::Context as _;
use splitbrain_config::usage::usage;
use splitbrain_record::{Diagnostic, SuiteRecord, json};

use super::directory::{self, RunDirectory, SuiteDirectory};
use super::{input, url_password};

impl SuiteDirectory {
    /// Reads the summary. A file that does not parse is a usage error.
    pub fn read_summary(&self) -> anyhow::Result<SuiteRecord> {
        let path = self.summary();
        let text = match input::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                return Err(usage(format!("{}: {error}", path.display())));
            }
            read => read.with_context(|| format!("cannot read {}", path.display()))?,
        };
        json::read_suite(text.as_bytes())
            .map_err(|error| usage(format!("{}: {error}", path.display())))
    }

    /// Replaces the summary.
    pub fn write_summary(&self, summary: &SuiteRecord) -> anyhow::Result<()> {
        let mut bytes = Vec::new();
        json::write_suite(summary, &mut bytes).context("cannot serialize the summary")?;
        directory::write(&self.summary(), url_password::masked(&String::from_utf8_lossy(&bytes)))
    }
}

/// Opens a suite directory that the user named, and reads its summary.
pub fn open(path: &Path) -> anyhow::Result<(SuiteDirectory, SuiteRecord)> {
    let directory = SuiteDirectory::open(path).ok_or_else(|| not_a_suite(path))?;
    let summary = directory.read_summary()?;
    Ok((directory, summary))
}

/// Explains why `path` isn't a suite directory.
pub fn not_a_suite(path: &Path) -> anyhow::Error {
    let error = |problem: &str, help: &str| {
        usage(Diagnostic::new(format!("{} {problem}", path.display()), help))
    };

    if !path.exists() {
        let help =
            "`splitbrain run` creates runs/latest; give the directory of a suite that was run";
        return error("does not exist", help);
    }

    if let Some(suite) = path.parent()
        && SuiteDirectory::open(suite).is_some()
        && RunDirectory::open(path).is_some()
    {
        let help = format!("its suite directory is {}", suite.display());
        return error("is the directory of a single run", &help);
    }

    let help = "give a suite directory, such as runs/latest";
    error("is not a suite directory: it has no summary.json", help)
}

/// Returns a summary without runs. It stands in for the suite of a run that was copied elsewhere.
pub fn empty(result: splitbrain_record::RunResult) -> SuiteRecord {
    use splitbrain_record::{HostRecord, SCHEMA_VERSION};
    SuiteRecord {
        schema_version: SCHEMA_VERSION,
        suite: "s".to_string(),
        suite_sha256: None,
        seed: "0x1".to_string(),
        started: String::new(),
        took: Default::default(),
        version: String::new(),
        command: String::new(),
        directory: String::new(),
        host: HostRecord { processors: 2, kernel: String::new() },
        plan: Default::default(),
        runs: Vec::new(),
        discarded: Vec::new(),
        repeated: Vec::new(),
        part: None,
        repeat: None,
        has_answer: false,
        given_settings: Vec::new(),
        scenarios: Vec::new(),
        database: None,
        result,
        exit_code: splitbrain_judge::ExitCode::from_result(result) as u8,
        exit_reason: String::new(),
    }
}
