//! Follows the files of each execution: reads its assertions, and caps its output.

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

use crate::run::checks::last_lines;

/// The file with a command's standard output and standard error.
pub(super) const OUTPUT: &str = "output.log";

/// The bytes that are kept at the end of each file.
const KEPT: u64 = 256 << 10;

/// The time between two reads, and so the error in the time of an assertion.
const INTERVAL: Duration = Duration::from_millis(20);

/// The files of all executions in a run, by the execution's number.
pub(super) struct CommandFiles {
    assertions: Arc<Assertions>,
    all: Mutex<BTreeMap<u32, Arc<ExecutionFiles>>>,
    /// The running ones. The files of background processes that a command has left are read only at the end.
    live: Mutex<BTreeMap<u32, Arc<ExecutionFiles>>>,
}

struct ExecutionFiles {
    reporter: Reporter,
    directory: PathBuf,
    assertions: Mutex<Tails>,
    /// Whether the command exited by itself, so that no signal of ours can have torn its last line.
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

    /// Follows the files of running commands.
    pub(super) async fn watch(&self) -> Infallible {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let live = Vec::from_iter(self.live.lock().values().cloned());
            if !live.is_empty() {
                self.read(live, Writer::Running).await;
            }
        }
    }

    /// Reads the assertions of a command that has exited. Returns the end of its output if a report may need it.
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

    /// Reads all files to their ends, because daemons may have written to any of them, and trims them.
    pub(super) async fn close(&self) -> anyhow::Result<()> {
        let all = Vec::from_iter(self.all.lock().values().cloned());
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
                // If the file system cannot do this, the output is still trimmed at the end.
                logs::free_start(&files.directory.join(OUTPUT), KEPT).ok();
            }
        };
        spawn_blocking(read).await.expect("reading does not panic");
    }
}
