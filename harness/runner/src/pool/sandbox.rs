//! Executes a run in a child process that enters a [`sandbox`].
//!
//! The parent writes the `Request` to the child's standard input as one line, followed by the
//! image's directories. Any byte after that interrupts the run: on Ctrl-C, for example, the parent writes `!`. At end of input, the child
//! exits immediately, so it never outlives its parent.

use std::io::{self, BufRead as _, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use splitbrain_history::seed::Seed;
use splitbrain_record::RunSetup;
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::input;
use splitbrain_results::plan::with_passwords;
use splitbrain_results::secret::literal;
use splitbrain_targets::{OWN_PROGRAM, disk};
use splitbrain_testbed::linux::sandbox;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::images::{Imaging, Source, write_directory};
use crate::pool::Pool;
use crate::run::{self, RunContext};
use crate::suite;
use crate::suite::plan::{self, CrashedDirectory, PlannedRun};

/// The hidden subcommand that runs the child.
pub const COMMAND: &str = "__sandbox";

#[derive(Serialize, Deserialize)]
struct Request {
    /// The run's directory, which contains its plan.
    directory: PathBuf,
    setup: RunSetup,
    /// The length of the encoded directories, in bytes.
    length: usize,
}

/// Like [`run::execute`], but in a sandbox. The plan must have been saved in `directory`.
pub(crate) async fn execute(
    imaging: Imaging,
    setup: RunSetup,
    directory: &RunDirectory,
    mut interrupt: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let mut command = Command::new(OWN_PROGRAM);
    command
        .arg0("splitbrain")
        .arg(COMMAND)
        .envs(literal::variables())
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    // Use a separate process group, so that signals from the terminal only reach us.
    let mut child = command.process_group(0).spawn().context("cannot start a sandbox")?;

    let directories = postcard::to_allocvec(match &imaging {
        Imaging::Recover(_, Source::Recorded(data)) => &data.directories[..],
        _ => &[],
    })?;
    let request = Request { directory: directory.path().into(), setup, length: directories.len() };
    let message = [&serde_json::to_vec(&request)?[..], b"\n", &directories].concat();

    let mut input = child.stdin.take().expect("it is piped");
    let sent = spawn_blocking(move || input.write_all(&message).map(|()| input));
    let mut input = sent.await?.context("the sandbox has exited")?;

    let mut ended = spawn_blocking(|| child.wait_with_output());
    let output = tokio::select! {
        output = &mut ended => output,
        () = async { drop(interrupt.wait_for(|stop| *stop).await) } => {
            // The child may have just exited.
            input.write_all(b"!").ok();
            ended.await
        }
    }??;

    match String::from_utf8_lossy(&output.stderr).trim() {
        _ if output.status.success() => Ok(()),
        "" => bail!("the sandbox of this run has ended with {}", output.status),
        why => bail!("{why}"),
    }
}

/// The child's entry point. Must be called before any threads are spawned.
pub fn main() -> ExitCode {
    let Err(error) = serve() else { return ExitCode::SUCCESS };
    writeln!(io::stderr(), "{}", sandbox::with_outer_paths(format!("{error:#}"))).ok();
    ExitCode::FAILURE
}

fn serve() -> anyhow::Result<()> {
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line)?;
    let Request { directory, setup, length } = serde_json::from_slice(line.as_bytes())?;
    let directory = enter(&directory, length, !setup.is_recorded)?;

    let imaging = match setup.image.clone() {
        Some(image) => {
            Imaging::Recover(Box::new(image), Source::Saved(directory.image().path().into()))
        }
        None => Imaging::Record,
    };
    let plan = PlannedRun { imaging: Some(imaging), ..read_plan(&directory)? };
    let target = splitbrain_targets::open(&plan.target)?;

    let pool = Pool::start(1, |_| {})?;
    let context = RunContext {
        target: target.clone(),
        processes: pool.worker().clone(),
        directory: directory.clone(),
        listener: Box::new(|_, _, _| {}),
        interrupt: follow_parent(),
        prompt: None,
    };
    pool.block_on(run::execute(&plan, setup, context))??;

    // The file layers may still be writing, so wait for them before the reaper kills them.
    if plan.is_recorded() {
        plan.recorded_processes()
            .into_iter()
            .try_for_each(|node| disk::settle(&directory.data(node)))?;
        disk::settle(&directory.scratch())?;
    }
    pool.shutdown()
}

/// Enters the sandbox, and writes the directories that follow the request. Returns the run's
/// directory inside the sandbox.
fn enter(outer: &Path, length: usize, is_temporary: bool) -> anyhow::Result<RunDirectory> {
    let mut encoded = vec![0; length];
    io::stdin().read_exact(&mut encoded)?;
    let directories: Vec<CrashedDirectory> = postcard::from_bytes(&encoded)?;

    // The sandbox may hide the recordings' paths.
    let recordings: Vec<_> =
        directories.iter().map(|crashed| input::open(&crashed.recording)).collect();
    sandbox::enter(outer)?;

    let run = RunDirectory::at(Path::new(sandbox::ROOT));
    for (crashed, recording) in directories.iter().zip(recordings) {
        write_directory(crashed, &recording?, &run, is_temporary)?;
    }
    Ok(run)
}

fn read_plan(directory: &RunDirectory) -> anyhow::Result<PlannedRun> {
    let kinds = splitbrain_targets::kinds()?;
    let file = directory.plan().display().to_string();
    let text = with_passwords(&file, &std::fs::read_to_string(directory.plan())?)?;
    let suite = suite::parse(&file, &text, &kinds)?;

    // A saved plan has its own seed, and no random choices left.
    Ok(plan::expand(&suite, &kinds, Seed(0), None)?.remove(0))
}

/// Returns a flag that the parent sets to interrupt the run. Exits when the parent is gone; the reaper then kills
/// the nodes.
fn follow_parent() -> watch::Receiver<bool> {
    let (interrupt, is_interrupted) = watch::channel(false);
    std::thread::spawn(move || {
        while io::stdin().read_exact(&mut [0]).is_ok() {
            interrupt.send_replace(true);
        }
        std::process::exit(1);
    });
    is_interrupted
}
