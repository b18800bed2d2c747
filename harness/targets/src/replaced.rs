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

/// The file name extensions for code that an interpreter runs.
const SCRIPTS: [&str; 8] = ["jar", "js", "lua", "php", "pl", "py", "rb", "sh"];

/// Identifies one version of a file.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Build {
    inode: u64,
    length: u64,
    modified: i64,
}

impl Build {
    /// Returns `None` unless the path leads to code. A store may well change any other file.
    fn read(path: &Path) -> Option<Build> {
        let file = path.metadata().ok()?;
        let is_script = SCRIPTS.iter().any(|script| path.extension() == Some(script.as_ref()));
        let is_executable = file.mode() & 0o111 != 0;
        if !file.is_file() || !(is_script || is_executable) {
            return None;
        }
        Some(Build { inode: file.ino(), length: file.len(), modified: file.mtime() })
    }
}

/// Remembers the build that each program had when we first started it.
#[derive(Default)]
pub(crate) struct FirstBuilds(Mutex<BTreeMap<PathBuf, Build>>);

impl FirstBuilds {
    /// Checks that a command line runs the same code as it did at first, except for the files below
    /// `ours`. If Splitbrain itself was replaced, we run the build that is still loaded.
    ///
    /// # Errors
    ///
    /// If the program has changed, or a program or script among its arguments has.
    pub(crate) fn pin(&self, argv: &mut [String], ours: &Path) -> Result<(), Diagnostic> {
        for (position, word) in argv.iter_mut().enumerate() {
            let path = Path::new(word);
            if !path.is_absolute() || path.starts_with(ours) {
                continue;
            }

            let mut builds = self.0.lock();
            let current = Build::read(path);
            let Some(first) = builds.get(path) else {
                builds.extend(current.map(|build| (path.to_path_buf(), build)));
                continue;
            };

            if current == Some(*first) {
                continue;
            }
            if Build::read(OWN_PROGRAM.as_ref()) != Some(*first) {
                return Err(replaced(path));
            }
            if position == 0 {
                *word = OWN_PROGRAM.to_string();
            }
        }
        Ok(())
    }
}

fn replaced(program: &Path) -> Diagnostic {
    Diagnostic::new(
        format!("{} was replaced while it was being tested", program.display()),
        "run the test again, or test a copy of the program; to test an upgrade, see --upgrade-from",
    )
}
