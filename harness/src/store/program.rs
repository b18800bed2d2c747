//! Finds the programs of a target, and runs the commands that precede the cluster.

use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use splitbrain_reports::Diagnostic;

use crate::results::secret;

/// The time limit for `version` and `check`. A Java program on a busy machine takes several
/// seconds.
const BOUND: Duration = Duration::from_secs(60);

/// Finds a program by its path, on `PATH`, or in splitbrain's own directory, which contains the
/// drivers.
pub(crate) fn program_of(word: &str) -> Result<PathBuf, Diagnostic> {
    let (found, what) = match word.contains('/') {
        true => (Some(word.into()), format!("there is no program {word}")),
        false => (on_path(word), format!("{word} is neither on PATH nor beside splitbrain")),
    };
    let found = found.and_then(|path| std::path::absolute(path).ok());
    found.filter(|path| path.is_file()).ok_or_else(|| Diagnostic {
        message: what,
        help: "install it, or give its path; a path begins where splitbrain is started".to_string(),
    })
}

fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let own = std::env::current_exe().ok().and_then(|own| own.parent().map(Path::to_path_buf));
    std::env::split_paths(&path)
        .chain(own)
        .map(|directory| directory.join(program))
        .find(|candidate| candidate.is_file())
}

/// Runs a command and returns its standard output. The error quotes the output of a failed command.
pub(super) fn output(words: &[String]) -> Result<String, String> {
    let program = program_of(&words[0]).map_err(|error| error.message)?;
    let run = || -> std::io::Result<_> {
        // Files instead of pipes, which a surviving grandchild would keep open.
        let mut files = [tempfile::tempfile()?, tempfile::tempfile()?];
        let mut command = Command::new(&program);
        command.args(&words[1..]).stdin(Stdio::null());
        let mut child =
            command.stdout(files[0].try_clone()?).stderr(files[1].try_clone()?).spawn()?;
        let deadline = Instant::now() + BOUND;
        let status = loop {
            match child.try_wait()? {
                Some(status) => break status,
                None if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(2)),
                None => {
                    child.kill().and_then(|()| child.wait())?;
                    return Err(std::io::Error::other(format!("no end within {BOUND:?}")));
                }
            }
        };
        let mut printed = [Vec::new(), Vec::new()];
        for (file, bytes) in files.iter_mut().zip(&mut printed) {
            file.rewind().and_then(|()| file.read_to_end(bytes))?;
        }
        Ok((status, printed.map(|bytes| secret::masked(String::from_utf8_lossy(&bytes).trim()))))
    };
    match run().map_err(|error| format!("{}: {error}", words[0]))? {
        (status, [stdout, _]) if status.success() => Ok(stdout),
        (status, printed) => match printed.join("\n").trim() {
            "" => Err(format!("{} ended with {status} and printed nothing", words[0])),
            printed => Err(printed.to_string()),
        },
    }
}
