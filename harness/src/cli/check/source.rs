//! Finds and reads the history file that a `splitbrain check` argument refers to.

use std::io::{self, BufRead};
use std::path::{Path, PathBuf};

use splitbrain_import::{self as import, Format, ParsedFile, ParsedHistory, ReadOptions};
use splitbrain_record::{Diagnostic, ExitCode, migrate};
use splitbrain_results::compressed;
use splitbrain_results::directory::RunDirectory;
use splitbrain_targets::embedded;

use crate::cli::failure::Failure;

const HELP: &str = "give a history file, or the directory of a run, of a suite or of a Jepsen test";

/// The history files in a Jepsen or Maelstrom test directory. The first is the most detailed.
const JEPSEN_FILES: [&str; 3] = ["history.edn", "history.json", "history.txt"];

/// A history file.
pub(super) struct Source {
    path: PathBuf,
    /// The file's content, if it is an embedded example.
    in_memory: Option<Vec<u8>>,
}

impl Source {
    /// Opens a file, the history in a directory, or else the example with this name.
    pub(super) fn open(path: &Path) -> Result<Source, Failure> {
        if path.is_dir() {
            return Ok(Source { path: history_in(path)?, in_memory: None });
        }

        if !path.exists()
            && let Some(example) = embedded::text(&format!("examples/{}.edn", path.display()))
        {
            return Ok(Source { path: path.to_path_buf(), in_memory: Some(example.into()) });
        }

        Ok(Source { path: path.to_path_buf(), in_memory: None })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn read(&self, options: &ReadOptions) -> Result<ParsedFile, Failure> {
        let mut input = self.input().map_err(|error| self.unreadable(&error))?;
        let mut file = import::read(&mut *input, options).map_err(|error| self.refused(&error))?;
        if let (Format::Jsonl, ParsedHistory::Operations(history)) =
            (file.format, &mut file.history)
        {
            migrate::history(history);
        }
        Ok(file)
    }

    fn input(&self) -> io::Result<Box<dyn BufRead + '_>> {
        match &self.in_memory {
            Some(content) => Ok(Box::new(content.as_slice())),
            None => compressed::open(&self.path),
        }
    }

    /// Returns the error for a file that is not a history or contradicts the arguments.
    pub(super) fn refused(&self, error: &impl std::fmt::Display) -> Failure {
        Failure::usage(format!("{}: {error}", self.path.display()))
    }

    fn unreadable(&self, error: &io::Error) -> Failure {
        let code = match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::InvalidInput => ExitCode::Usage,
            _ => ExitCode::Environment,
        };
        let message = format!("cannot read {}: {error}", self.path.display());
        Failure::error(code, Diagnostic::new(message, HELP))
    }
}

/// Finds the history in a run directory or a Jepsen test directory.
fn history_in(directory: &Path) -> Result<PathBuf, Failure> {
    if let Some(run) = RunDirectory::open(directory) {
        return Ok(run.history());
    }

    // Jepsen links `store/latest` and `store/NAME/latest` to the most recent test's directory.
    let found = jepsen_history(directory).or_else(|| jepsen_history(&directory.join("latest")));
    found.ok_or_else(|| {
        let message = format!(
            "{} has neither a summary.json nor a history.jsonl, history.edn or history.txt",
            directory.display()
        );
        Failure::usage(Diagnostic::new(message, HELP))
    })
}

fn jepsen_history(directory: &Path) -> Option<PathBuf> {
    let mut files = JEPSEN_FILES.iter().map(|name| compressed::find(&directory.join(name)));
    files.find(|file| file.is_file())
}
