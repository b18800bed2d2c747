//! Finds the programs of a target, and runs the commands that precede the cluster.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use splitbrain_reports::Diagnostic;

use crate::results::secret;

/// The time limit for `version` and `check`. A Java program on a busy machine takes several
/// seconds.
const BOUND: Duration = Duration::from_secs(60);

/// Finds a program by its path, on `PATH`, or in splitbrain's own directory, which contains the
/// drivers.
pub(crate) fn find_program(word: &str) -> Result<PathBuf, Diagnostic> {
    let is_path = word.contains('/');
    let candidate = if is_path { Some(PathBuf::from(word)) } else { on_path(word) };
    if let Some(candidate) = candidate
        && let Ok(program) = std::path::absolute(candidate)
        && program.is_file()
    {
        return Ok(program);
    }

    let message = if is_path {
        format!("there is no program {word}")
    } else {
        format!("{word} is neither on PATH nor beside splitbrain")
    };
    let help = "install it, or give its path; a path begins where splitbrain is started";
    Err(Diagnostic::new(message, help))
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
    let name = &words[0];
    let program = find_program(name).map_err(|error| error.message)?;
    let Finished { status, stdout, stderr } =
        run(&program, &words[1..]).map_err(|error| format!("{name}: {error}"))?;
    if status.success() {
        return Ok(stdout);
    }

    match format!("{stdout}\n{stderr}").trim() {
        "" => Err(format!("{name} ended with {status} and printed nothing")),
        printed => Err(printed.to_string()),
    }
}

/// A command that has exited. Its output is trimmed, and secrets in it are masked.
struct Finished {
    status: ExitStatus,
    stdout: String,
    stderr: String,
}

fn run(program: &Path, arguments: &[String]) -> io::Result<Finished> {
    // Files instead of pipes, which a surviving grandchild would keep open.
    let stdout = tempfile::tempfile()?;
    let stderr = tempfile::tempfile()?;
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(stdout.try_clone()?)
        .stderr(stderr.try_clone()?)
        .spawn()?;

    let status = wait_or_kill(&mut child)?;
    Ok(Finished { status, stdout: read_masked(stdout)?, stderr: read_masked(stderr)? })
}

/// Waits for a process to exit. After [`BOUND`], kills it and fails.
fn wait_or_kill(child: &mut Child) -> io::Result<ExitStatus> {
    let deadline = Instant::now() + BOUND;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if Instant::now() >= deadline {
            child.kill()?;
            child.wait()?;
            return Err(io::Error::other(format!("no end within {BOUND:?}")));
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn read_masked(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(secret::masked(String::from_utf8_lossy(&bytes).trim()))
}
