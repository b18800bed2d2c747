//! Notices when a program is replaced during a run, for example by a rebuild.
//!
//! A node that restarts would then run another build, or half of one, and the report would describe
//! the wrong program.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use splitbrain_record::Diagnostic;

/// The running program, even if its file has been replaced. This path only works in our own
/// processes.
pub const OWN_PROGRAM: &str = "/proc/self/exe";

/// Returns the path at which Splitbrain is installed, for other programs to run.
pub(crate) fn own_path() -> Option<String> {
    let path = std::env::current_exe().ok()?.display().to_string();
    // The kernel appends this once the file has been replaced (proc_pid_exe(5)).
    Some(path.strip_suffix(" (deleted)").unwrap_or(&path).to_string())
}

/// Identifies one version of a file.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Build {
    inode: u64,
    length: u64,
    modified: i64,
}

impl Build {
    fn read(path: &Path) -> Option<Build> {
        let file = path.metadata().ok()?;
        Some(Build { inode: file.ino(), length: file.len(), modified: file.mtime() })
    }
}

/// Remembers the build that each program had when we first started it.
#[derive(Default)]
pub(crate) struct FirstBuilds(Mutex<BTreeMap<PathBuf, Option<Build>>>);

impl FirstBuilds {
    /// Returns a path that runs the same build as `program` did at first.
    ///
    /// # Errors
    ///
    /// If that build is gone.
    pub(crate) fn same_build(&self, program: PathBuf) -> Result<PathBuf, Diagnostic> {
        let current = Build::read(&program);
        let first = *self.0.lock().entry(program.clone()).or_insert(current);
        if current == first {
            return Ok(program);
        }
        if first == Build::read(OWN_PROGRAM.as_ref()) {
            return Ok(OWN_PROGRAM.into());
        }

        Err(Diagnostic::new(
            format!("{} was replaced while it was being tested", program.display()),
            "run the test again, or test a copy of the program; to test an upgrade, see --upgrade-from",
        ))
    }
}
