//! Copies a bind mount or an external volume into a volume that belongs to the run.
//!
//! The engine does the copying, because it can read files that a container left behind as root, and
//! keeps their owners. `docker cp` reads from one container and writes to another. Neither is ever
//! started, and the first mounts the original read-only. These calls block.

use std::io::{self, Read as _};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use splitbrain_record::{Diagnostic, units};

use super::engine;
use super::mounts::{self, Original};
use super::project::RunProject;

/// The size of the largest mount that we copy, in bytes. Every run makes its own copy.
const SIZE_MAX: u64 = 2_000_000_000;

/// Where the reading container mounts the original, and so the top-level name in its archive.
const ORIGINAL: &str = "original";

/// Copies `original` into a new volume. Returns what to mount in its place: the copy's path for a
/// path, and the new volume's name for a volume.
pub(super) fn create(
    original: &Original,
    number: usize,
    run: &RunProject<'_>,
) -> anyhow::Result<String> {
    let what = format!("copy {original}");
    let docker = |arguments: &[&str]| {
        let output = engine::output(Command::new("docker").args(arguments), &what)?;
        anyhow::Ok(output.trim().to_string())
    };
    let label = format!("--label={}={}", engine::LABEL, run.creator);
    let container = |mount: &str| {
        docker(&["create", &label, "--network=none", "--mount", mount, run.image, run.program])
    };

    let volume = format!("{}-copy-{number}", run.name);
    docker(&["volume", "create", &label, &volume])?;
    let directory = docker(&["volume", "inspect", "--format={{.Mountpoint}}", &volume])?;

    let (source, target, copy) = match original {
        // The engine would create an empty directory.
        Original::Path(path) if mounts::is_missing(path) => return Ok(directory),
        // The path may be a file, which can't be the root of a volume.
        Original::Path(path) => {
            let field = format!("source={}", path.display()).replace('"', "\"\"");
            (
                format!("type=bind,\"{field}\""),
                "/copy".to_string(),
                format!("{directory}/{ORIGINAL}"),
            )
        }
        Original::Volume(name) => {
            // Mounting a volume that doesn't exist would create it.
            docker(&["volume", "inspect", name])?;
            (format!("source={name},volume-nocopy"), format!("/copy/{ORIGINAL}"), volume.clone())
        }
    };

    let reader = container(&format!("{source},target=/{ORIGINAL},readonly"))?;
    let writer = container(&format!("source={volume},target={target}"))?;
    transfer(original, &format!("{reader}:/{ORIGINAL}"), &format!("{writer}:/copy"))?;
    docker(&["rm", &reader, &writer])?;
    Ok(copy)
}

/// Pipes an archive from one `docker cp` to another, up to [`SIZE_MAX`].
fn transfer(original: &Original, from: &str, to: &str) -> anyhow::Result<()> {
    let start = |arguments: [&str; 2], input: Stdio, output: Stdio| {
        let mut command = Command::new("docker");
        command.arg("cp").args(arguments).stdin(input).stdout(output).stderr(Stdio::piped());
        command.spawn().context("cannot run `docker cp`")
    };
    let mut reader = start([from, "-"], Stdio::null(), Stdio::piped())?;
    let mut writer = start(["-", to], Stdio::piped(), Stdio::null())?;

    let mut archive = reader.stdout.take().expect("it is piped").take(SIZE_MAX);
    let copied = io::copy(&mut archive, writer.stdin.as_mut().expect("it is piped"));
    let is_too_large = archive.limit() == 0;
    // Closing the pipe ends a reader that has more to write.
    drop(archive);
    let ends = [writer.wait_with_output()?, reader.wait_with_output()?];

    if is_too_large {
        bail!(Diagnostic::new(
            format!(
                "{original} is too large to copy for each run: the limit is {}",
                units::bytes(SIZE_MAX)
            ),
            "make the mount read-only with `:ro`, or use a named volume, which starts empty",
        ));
    }
    for end in ends {
        let errors = String::from_utf8_lossy(&end.stderr);
        ensure!(end.status.success(), "cannot copy {original}: {}", errors.trim());
    }
    copied.map(drop).with_context(|| format!("cannot copy {original}"))
}
