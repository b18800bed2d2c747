//! Follows each execution's files, reading its assertions and its last output.

use crate::run::shared::output::last_lines;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use splitbrain_record::{Execution, ExecutionEnd, Reporter};
use splitbrain_results::logs;
use splitbrain_testbed::assertions::{Assertions, FILE, Tails, Writer};
use splitbrain_testbed::host::log_tail::tail;
use tokio::task::spawn_blocking;

/// The file with a command's standard output and standard error.
pub(super) const OUTPUT: &str = "output.log";

/// How many trailing bytes we keep from each file.
pub(super) const KEPT: u64 = 256 << 10;

/// The polling interval, which also limits how accurate an assertion's timestamp is.
const INTERVAL: Duration = Duration::from_millis(20);

/// The files for all executions in a run, by execution number.
pub(super) struct CommandFiles {
    assertions: Arc<Assertions>,
    all: Mutex<BTreeMap<u32, Arc<ExecutionFiles>>>,
    /// The executions that are still running. If a command leaves background processes behind, we
    /// only read their files at the end.
    live: Mutex<BTreeMap<u32, Arc<ExecutionFiles>>>,
}

struct ExecutionFiles {
    reporter: Reporter,
    directory: PathBuf,
    assertions: Mutex<Tails>,
    /// Whether the command exited on its own. If so, our signals can't have cut off its last line.
    has_exited: AtomicBool,
}

impl CommandFiles {
    pub(super) fn new(assertions: Arc<Assertions>) -> CommandFiles {
        CommandFiles { assertions, all: Mutex::default(), live: Mutex::default() }
    }

    pub(super) fn add(&self, number: u32, directory: PathBuf) {
        let assertions = Mutex::new(Tails::new(&directory));
        let files = Arc::new(ExecutionFiles {
            reporter: Reporter::Execution(number),
            directory,
            assertions,
            has_exited: AtomicBool::new(false),
        });
        self.all.lock().insert(number, files.clone());
        self.live.lock().insert(number, files);
    }

    /// Follows the running commands' files.
    pub(super) async fn watch(&self) -> Infallible {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let live: Vec<_> = self.live.lock().values().cloned().collect();
            if !live.is_empty() {
                self.read(live, Writer::Running).await;
            }
        }
    }

    /// Reads an exited command's assertions. Returns its last output lines if a report may need
    /// them.
    pub(super) async fn collect(&self, execution: &Execution) -> Vec<String> {
        let files = self.all.lock()[&execution.number].clone();
        self.live.lock().remove(&execution.number);
        files.has_exited.store(matches!(execution.end, ExecutionEnd::Exited(_)), Ordering::Relaxed);
        self.read(vec![files.clone()], Writer::Running).await;

        if execution.succeeded() && !self.assertions.failed().contains(&files.reporter) {
            return Vec::new();
        }
        last_lines(&tail(&files.directory.join(OUTPUT), KEPT).unwrap_or_default())
    }

    /// Reads all files to the end, since daemons may have written to any of them, and then trims
    /// them.
    pub(super) async fn close(&self) -> anyhow::Result<()> {
        let all: Vec<_> = self.all.lock().values().cloned().collect();
        let (exited, killed) =
            all.iter().cloned().partition(|files| files.has_exited.load(Ordering::Relaxed));
        self.read(exited, Writer::Exited).await;
        self.read(killed, Writer::Killed).await;

        let trim = |files: &Arc<ExecutionFiles>| {
            let trimmed = [OUTPUT, FILE]
                .iter()
                .try_for_each(|name| logs::trim_file(&files.directory, name, KEPT));
            trimmed
                .with_context(|| format!("cannot trim the files in {}", files.directory.display()))
        };
        spawn_blocking(move || all.iter().try_for_each(trim)).await?
    }

    async fn read(&self, executions: Vec<Arc<ExecutionFiles>>, writer: Writer) {
        let assertions = self.assertions.clone();
        let read = move || {
            for files in executions {
                assertions.read(&mut files.assertions.lock(), files.reporter, writer);
            }
        };
        spawn_blocking(read).await.expect("reading does not panic");
    }
}
