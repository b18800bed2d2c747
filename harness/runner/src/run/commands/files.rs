//! Follows the files of each execution: reads its assertions, and caps its output.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use splitbrain_record::{Execution, Reporter};
use splitbrain_testbed::assertions::Assertions;
use splitbrain_testbed::assertions::files::{FILE, Tail};
use splitbrain_testbed::host::log_tail::tail;
use splitbrain_testbed::local::process::Process;
use splitbrain_testbed::results::logs;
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
    /// Those whose process group may still be running.
    live: Mutex<Vec<(Process, Arc<ExecutionFiles>)>>,
}

struct ExecutionFiles {
    reporter: Reporter,
    directory: PathBuf,
    assertions: Mutex<Tail>,
}

impl CommandFiles {
    pub(super) fn new(assertions: Arc<Assertions>) -> CommandFiles {
        CommandFiles { assertions, all: Mutex::default(), live: Mutex::default() }
    }

    pub(super) fn add(&self, number: u32, directory: PathBuf, process: Process) {
        let assertions = Mutex::new(Tail::new(&directory));
        let files = Arc::new(ExecutionFiles {
            reporter: Reporter::Execution(number),
            directory,
            assertions,
        });
        self.all.lock().insert(number, files.clone());
        self.live.lock().push((process, files));
    }

    pub(super) fn live_processes(&self) -> Vec<Process> {
        self.live.lock().iter().map(|(process, _)| process.clone()).collect()
    }

    /// Follows the files of running commands and their background processes.
    pub(super) async fn watch(&self) -> Infallible {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let live = self.live.lock().iter().map(|(_, files)| files.clone()).collect();
            self.live.lock().retain(|(process, _)| !process.is_gone());
            self.read(live, false).await;
        }
    }

    /// Reads the assertions of a command that has exited. Returns the end of its output if a report may need it.
    pub(super) async fn collect(&self, execution: &Execution) -> Vec<String> {
        let files = self.all.lock()[&execution.number].clone();
        self.read(vec![files.clone()], false).await;

        if execution.succeeded() && !self.assertions.failed().contains(&files.reporter) {
            return Vec::new();
        }
        last_lines(&tail(&files.directory.join(OUTPUT), KEPT).unwrap_or_default())
    }

    /// Reads all files to their ends, because daemons may have written to any of them, and trims them.
    pub(super) async fn close(&self) -> anyhow::Result<()> {
        let all = Vec::from_iter(self.all.lock().values().cloned());
        self.read(all.clone(), true).await;

        let trim = |files: &Arc<ExecutionFiles>| {
            let trimmed = [OUTPUT, FILE]
                .iter()
                .try_for_each(|name| logs::trim_file(&files.directory, name, KEPT));
            trimmed
                .with_context(|| format!("cannot trim the files in {}", files.directory.display()))
        };
        spawn_blocking(move || all.iter().try_for_each(trim)).await?
    }

    async fn read(&self, executions: Vec<Arc<ExecutionFiles>>, are_complete: bool) {
        let assertions = self.assertions.clone();
        let read = move || {
            for files in executions {
                assertions.read(&mut files.assertions.lock(), files.reporter, are_complete);
                // If the file system cannot do this, the output is still trimmed at the end.
                logs::free_start(&files.directory.join(OUTPUT), KEPT).ok();
            }
        };
        spawn_blocking(read).await.expect("reading does not panic");
    }
}
