//! Finds a program by name, and runs the commands that come before the cluster starts.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail};
use splitbrain_record::Diagnostic;
use splitbrain_results::secret;
use splitbrain_results::temporary;

use super::{installed, script};

/// The timeout for `version` and `check`. A Java program takes several seconds on a busy machine.
const BOUND: Duration = Duration::from_secs(60);

/// Finds a program by path or by name. For a name, we search `PATH`, splitbrain's own directory
/// (where a release keeps its drivers), and the drivers that `splitbrain install` built.
pub fn find_program(word: &str) -> Result<PathBuf, Diagnostic> {
    find_program_in(word, &BTreeMap::new())
}

/// Like [`find_program`], but uses the `PATH` in `environment` if it has one.
pub(crate) fn find_program_in(
    word: &str,
    environment: &BTreeMap<String, String>,
) -> Result<PathBuf, Diagnostic> {
    let is_path = word.contains('/');
    let candidate = if is_path { Some(PathBuf::from(word)) } else { by_name(word, environment) };
    if let Some(candidate) = candidate
        && let Ok(program) = std::path::absolute(candidate)
        && program.is_file()
    {
        script::check_program(&program)?;
        return Ok(program);
    }

    let message = if is_path {
        format!("there is no program {word}")
    } else {
        format!("{word} is not on PATH")
    };
    let help = "install it, or give its path; paths are relative to the current directory";
    Err(Diagnostic::new(message, help))
}

fn by_name(program: &str, environment: &BTreeMap<String, String>) -> Option<PathBuf> {
    let given = environment.get("PATH").map(OsString::from);
    let path = given.or_else(|| std::env::var_os("PATH")).unwrap_or_default();
    let own = std::env::current_exe().ok().and_then(|own| own.parent().map(Path::to_path_buf));
    std::env::split_paths(&path)
        .chain(own)
        .map(|directory| directory.join(program))
        .find(|candidate| candidate.is_file())
        .or_else(|| installed::built_driver(program))
}

/// Runs a command and returns its standard output. If the command fails, the error quotes its
/// output.
pub(super) fn output(
    words: &[String],
    environment: &BTreeMap<String, String>,
) -> anyhow::Result<String> {
    let name = &words[0];
    let program = find_program_in(name, environment).map_err(|error| anyhow!(error.message))?;
    let Finished { status, stdout, stderr } =
        run(&program, &words[1..], environment).map_err(|error| anyhow!("{name}: {error}"))?;
    if status.success() {
        return Ok(stdout);
    }

    match format!("{stdout}\n{stderr}").trim() {
        "" => Err(anyhow!("{name} exited with {status} and printed nothing")),
        printed => bail!("{printed}"),
    }
}

/// A command that has exited. Its output is trimmed, and secrets in it are masked.
struct Finished {
    status: ExitStatus,
    stdout: String,
    stderr: String,
}

fn run(
    program: &Path,
    arguments: &[String],
    environment: &BTreeMap<String, String>,
) -> io::Result<Finished> {
    // Use files instead of pipes, which a surviving grandchild would keep open.
    let stdout = temporary::file()?;
    let stderr = temporary::file()?;
    let mut child = Command::new(program)
        .args(arguments)
        .envs(environment)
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
            return Err(io::Error::other(format!("timed out after {BOUND:?}")));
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
