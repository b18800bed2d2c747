//! Tells the harness when a file layer has failed, or has rejected a call that a real disk would
//! accept. Otherwise we would blame the store for our own problem.
//!
//! Each server locks a log file in the control directory, and deletes it on a normal exit. For
//! example, if server 4711 gets SIGKILL, the kernel releases its lock but `layer-4711.log` remains.
//! An unlocked log therefore proves a failure.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use splitbrain_disk::nofollow::{self, Access, Dir, Entry};

/// The file that lists the unsupported calls, one per line.
const UNSUPPORTED: &str = "unsupported";

/// One layer process's error log. Dropping it without calling `remove` reports a failure.
pub struct Log {
    /// The locked file.
    pub file: File,
    entry: Entry,
}

impl Log {
    /// Creates this process's log in the control directory `orders`.
    pub fn create(orders: &Path) -> io::Result<Log> {
        let orders = Dir::open(orders)?;
        let entry = orders.entry(format!("layer-{}.log", std::process::id()))?;

        // Lock the file under a temporary name, so that the harness never sees it unlocked.
        let unfinished = format!("layer-{}.tmp", std::process::id());
        let file = orders.file(&unfinished, Access::UpdatePrivate)?;
        file.lock()?;
        fs::rename(orders.entry(unfinished)?.path(), entry.path())?;
        Ok(Log { file, entry })
    }

    /// Reports a normal exit.
    pub fn remove(self) -> io::Result<()> {
        fs::remove_file(self.entry.path())
    }
}

/// Returns the error message if a layer process has failed.
pub fn failure(orders: &Path) -> Option<String> {
    let paths = fs::read_dir(orders).ok()?.flatten().map(|entry| entry.path());
    let messages =
        paths.filter(|path| path.extension() == Some("log".as_ref())).filter_map(|path| {
            let log = nofollow::open(&path, Access::Read).ok()?;
            log.try_lock_shared().ok()?;
            if log.metadata().ok()?.nlink() == 0 {
                return None;
            }

            let text = io::read_to_string(log).unwrap_or_default();
            Some(if text.is_empty() {
                "it was killed".to_string()
            } else {
                text.trim().replace('\n', " ")
            })
        });
    messages.reduce(|first, second| format!("{first}; {second}"))
}

/// Records a call that the layer cannot support. This must happen before the program gets its error.
pub fn record_unsupported(orders: &Path, call: &str) {
    if !unsupported(orders).contains(call) {
        let file = Dir::open(orders).and_then(|orders| orders.file(UNSUPPORTED, Access::Append));
        // Ignore errors: the harness detects a full disk on its own.
        file.and_then(|mut file| file.write_all(format!("{call}\n").as_bytes())).ok();
    }
}

/// Returns the unsupported calls that the program made, across all its restarts.
pub fn unsupported(orders: &Path) -> BTreeSet<String> {
    let file = nofollow::open(&orders.join(UNSUPPORTED), Access::Read);
    let text = file.and_then(io::read_to_string).unwrap_or_default();
    text.lines().map(String::from).collect()
}
