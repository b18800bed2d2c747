//! Reads and writes a suite directory's `summary.json`, and reads its `campaign.jsonl`.

use std::io::{BufRead as _, BufReader, ErrorKind, Read as _};
use std::path::Path;

use anyhow::Context as _;
use splitbrain_config::usage::usage;
use splitbrain_record::migrate::{self, Outline};
use splitbrain_record::{Diagnostic, SuiteRecord, json};

use super::directory::{self, RunDirectory, SuiteDirectory};
use super::input;

/// How much of a campaign log we read to find its header.
const CAMPAIGN_HEADER_MAX: u64 = 1 << 20;

/// Reads a text file. One that is not UTF-8 is a usage error.
fn read_text(path: &Path) -> anyhow::Result<String> {
    match input::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::InvalidData => Err(in_file(path, error)),
        read => read.with_context(|| format!("cannot read {}", path.display())),
    }
}

fn in_file(path: &Path, error: impl std::fmt::Display) -> anyhow::Error {
    usage(format!("{}: {error}", path.display()))
}

impl SuiteDirectory {
    /// Reads the summary. A file that does not parse is a usage error.
    pub fn read_summary(&self) -> anyhow::Result<SuiteRecord> {
        let path = self.summary();
        json::read_suite(read_text(&path)?.as_bytes()).map_err(|error| in_file(&path, error))
    }

    /// If the results are too old to migrate, reads the summary's outline.
    fn read_outline(&self) -> anyhow::Result<Option<Outline>> {
        let campaign = input::open(&self.campaign())
            .ok()
            .and_then(|file| BufReader::new(file.take(CAMPAIGN_HEADER_MAX)).lines().next()?.ok());
        let path = self.summary();
        json::read_outline(&read_text(&path)?, campaign.as_deref())
            .map_err(|error| in_file(&path, error))
    }

    /// Reads the text of the campaign log.
    pub fn read_campaign(&self) -> anyhow::Result<String> {
        let path = self.campaign();
        if path.exists() {
            return read_text(&path);
        }

        let migrated =
            read_text(&self.summary()).ok().and_then(|text| migrate::log_of_suite_part(&text));
        migrated.ok_or_else(|| {
            let help = "give the whole directory of a suite, a search or one of their parts";
            usage(Diagnostic::new(format!("{} does not exist", path.display()), help))
        })
    }

    /// Replaces the summary. If that fails, the results count as unfinished until it succeeds.
    pub fn write_summary(&self, summary: &SuiteRecord) -> anyhow::Result<()> {
        let mut bytes = Vec::new();
        json::write_suite(summary, &mut bytes).context("cannot serialize the summary")?;

        let written = directory::write_masked(&self.summary(), bytes);
        if let Some(in_use) = &self.in_use {
            in_use.set_summary_stale(written.is_err());
        }
        written
    }
}

/// Opens a suite directory that the user named, and reads its summary.
pub fn open(path: &Path) -> anyhow::Result<(SuiteDirectory, SuiteRecord)> {
    refuse_if_too_old(path)?;
    let directory = SuiteDirectory::open(path).ok_or_else(|| not_a_suite(path))?;
    let summary = directory.read_summary()?;
    Ok((directory, summary))
}

/// If `path` is a suite that is too old to migrate, or a run in one, returns that suite and its outline.
/// For a run, the outline has only that run and its result.
pub fn open_outline(path: &Path) -> anyhow::Result<Option<(SuiteDirectory, Outline)>> {
    if let Some(suite) = SuiteDirectory::open(path) {
        return Ok(suite.read_outline()?.map(|outline| (suite, outline)));
    }

    let Ok(canonical) = path.canonicalize() else { return Ok(None) };
    let Some(suite) = canonical.parent().and_then(SuiteDirectory::open) else { return Ok(None) };
    let mut runs = suite.read_outline()?.into_iter().flat_map(|outline| outline.runs);
    let run = runs.find(|run| suite.run(&run.directory).path() == canonical);
    Ok(run.map(|run| (suite, Outline { result: run.result, runs: vec![run] })))
}

/// Fails if `path` is a suite that is too old to migrate, or a run in one.
pub fn refuse_if_too_old(path: &Path) -> anyhow::Result<()> {
    if open_outline(path)?.is_none() {
        return Ok(());
    }
    Err(usage(Diagnostic::new(
        format!(
            "an early build of Splitbrain wrote {}, and this command can't read it",
            path.display()
        ),
        "`splitbrain report` still prints the saved report, and `splitbrain check` checks the histories",
    )))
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
    use splitbrain_record::{ExitCode, HostRecord, SCHEMA_VERSION};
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
        part: None,
        repeat: None,
        has_answer: false,
        given_settings: Vec::new(),
        scenarios: Vec::new(),
        database: None,
        result,
        exit_code: ExitCode::from_result(result) as u8,
        exit_reason: String::new(),
    }
}
