//! Manages what a run creates in the Docker engine: the agent's image, and labelled containers,
//! networks and volumes.
//!
//! The label identifies the harness process, so that we can always clean up. For example, if the
//! harness is killed with SIGKILL, a small shell process sees its input close and removes
//! everything with that label. If that fails too, a later run removes the leftovers.
//!
//! We only talk to the engine through the `docker` command, so contexts and `DOCKER_HOST` work as
//! usual. These calls block.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, ensure};
use splitbrain_results::secret;

use crate::linux::process_table::ProcessStat;

/// The label on everything that a run creates. Its value is a [`creator`].
pub(super) const LABEL: &str = "splitbrain.owner";

/// The age at which we consider an idle project abandoned, if its harness ran on another machine or
/// in another container. A live project is only idle for a few seconds, before its first agent
/// starts.
const ABANDONED_AFTER_S: i64 = 600;

/// Removes everything with the label `$1`. We retry because the engine may be removing an agent's
/// container at the same time, and its network stays in use until that is done.
const REMOVE: &str = r#"
for attempt in 1 2 3 4 5 6 7 8 9 10; do
    ok=true
    ids=$(docker ps -aq --filter "label=$1") || exit
    [ -z "$ids" ] || docker rm --force --volumes $ids || ok=false
    for kind in network volume; do
        ids=$(docker $kind ls -q --filter "label=$1") || exit
        [ -z "$ids" ] || docker $kind rm $ids || ok=false
    done
    $ok && exit
    sleep 0.2
done
exit 1"#;

/// For each object with the label `$1`, prints the label's value. For containers, also prints their
/// state.
const LIST: &str = r#"
docker ps -a --filter "label=$1" --format "{{.Label \"$1\"}} {{.State}}" || exit
for kind in network volume; do
    docker $kind ls --filter "label=$1" --format "{{.Label \"$1\"}}" || exit
done"#;

/// Builds the image `$1` from the program `$2` and its libraries, and removes the images for other
/// versions. This is safe because the engine refuses to remove an image that is in use.
const IMPORT: &str = r#"
docker image inspect "$1" >/dev/null 2>&1 && exit
for old in $(docker image ls --format '{{.Repository}}:{{.Tag}}' "${1%:*}"); do docker rmi "$old"; done
libraries=$(ldd "$2" | grep -o '[[:space:]]/[^ ]*')
{ tar -chf - "$2" $libraries || echo 'not an archive'; } | docker import - "$1""#;

/// Runs a command, and returns its standard output. The error quotes its standard error.
pub(super) fn output(command: &mut Command, what: &str) -> anyhow::Result<String> {
    let help = "a target with `compose` needs `docker compose`, and a user who may use the engine";
    let ended = command.stdin(Stdio::null()).output();
    let ended = ended.with_context(|| format!("cannot {what}; {help}"))?;
    let errors = secret::masked(String::from_utf8_lossy(&ended.stderr).trim());
    ensure!(ended.status.success(), "cannot {what}: {errors}\n  = note: {help}");
    Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
}

fn shell(script: &str, argument: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", script, "splitbrain", argument]);
    command
}

/// Builds an image that contains `program` at its usual path, and returns the image's name. Nothing
/// is pulled.
pub(super) fn agent_image(program: &Path) -> anyhow::Result<String> {
    let file = program.metadata().with_context(|| format!("cannot read {}", program.display()))?;
    let mut hasher = DefaultHasher::new();
    (program, file.len(), file.modified()?).hash(&mut hasher);
    let image = format!("splitbrain-agent:{:016x}", hasher.finish());
    output(shell(IMPORT, &image).arg(program), "build the helper container image")?;
    Ok(image)
}

/// Returns the label value for a new project: the PID namespace, the harness's process, and the time.
pub(super) fn creator() -> anyhow::Result<String> {
    let own = ProcessStat::read(std::process::id()).context("cannot read /proc/self")?;
    let now = chrono::Utc::now().timestamp_micros();
    Ok(format!("{}/{}/{}/{now}", pid_namespace()?, own.pid, own.started))
}

/// Returns a name for this PID namespace that is unique across machines.
fn pid_namespace() -> anyhow::Result<String> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let namespace = std::fs::read_link("/proc/self/ns/pid")?;
    let inode = namespace.to_string_lossy().replace(|c: char| !c.is_ascii_digit(), "");
    Ok(format!("{}-{inode}", boot.trim()))
}

/// Returns whether the harness that wrote this label has exited. If we can't parse the label, it
/// isn't ours.
fn is_abandoned(creator: &str, namespace: &str, now_s: i64) -> bool {
    let Some(creator) = parse_creator(creator) else { return false };
    if creator.namespace == namespace {
        let process = ProcessStat::read(creator.pid);
        process.is_none_or(|now| now.started != creator.started || now.is_dead())
    } else {
        // We can't see processes in another namespace, so go by the project's age.
        now_s - creator.created_us / 1_000_000 > ABANDONED_AFTER_S
    }
}

/// A parsed [`LABEL`] value.
struct Creator<'a> {
    /// The harness's [`pid_namespace`].
    namespace: &'a str,
    pid: u32,
    /// When the harness process started, in clock ticks since boot.
    started: u64,
    /// When the project was created, in microseconds since 1970.
    created_us: i64,
}

fn parse_creator(label: &str) -> Option<Creator<'_>> {
    let parts: Vec<&str> = label.split('/').collect();
    let [namespace, pid, started, created] = parts[..] else { return None };
    Some(Creator {
        namespace,
        pid: pid.parse().ok()?,
        started: started.parse().ok()?,
        created_us: created.parse().ok()?,
    })
}

/// Removes projects whose harness has exited, unless they still have a running container.
pub(super) fn remove_leftovers() -> anyhow::Result<()> {
    let listing = output(&mut shell(LIST, LABEL), "reach the Docker engine")?;
    let mut is_running = BTreeMap::new();
    for line in listing.lines() {
        let (creator, state) = line.split_once(' ').unwrap_or((line, ""));
        *is_running.entry(creator).or_insert(false) |= state == "running";
    }

    let namespace = pid_namespace()?;
    let now = chrono::Utc::now().timestamp();
    for (creator, is_running) in is_running {
        if !is_running && is_abandoned(creator, &namespace, now) {
            let mut remove = shell(REMOVE, &format!("{LABEL}={creator}"));
            if let Err(error) = output(&mut remove, "remove the project of an earlier run") {
                tracing::warn!("{error:#}");
            }
        }
    }
    Ok(())
}

/// A process that removes a project when its input closes, which also happens if the harness is
/// killed.
pub(super) struct Cleanup(Child);

impl Cleanup {
    /// `directory` holds nothing but the project's file, and is removed too.
    pub(super) fn start(creator: &str, directory: &Path) -> anyhow::Result<Cleanup> {
        let script = format!("read -r line; rm -rf -- \"$2\"{REMOVE}");
        let mut command = shell(&script, &format!("{LABEL}={creator}"));
        command.arg(directory);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Cleanup(command.process_group(0).spawn().context("cannot run `sh`")?))
    }

    /// Removes the project now.
    pub(super) fn finish(mut self) {
        // `wait` closes the input first.
        if !self.0.wait().is_ok_and(|status| status.success()) {
            tracing::warn!(
                "some containers could not be removed; see `docker ps -af label={LABEL}`"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_project_of_a_harness_that_has_ended_is_abandoned() {
        let (here, now) = (pid_namespace().unwrap(), chrono::Utc::now().timestamp());
        let own = creator().unwrap();
        assert!(!is_abandoned(&own, &here, now + 10 * ABANDONED_AFTER_S));
        assert!(is_abandoned(&format!("{here}/{}/1/0", std::process::id()), &here, now));
        assert!(!is_abandoned(&own, "elsewhere", now));
        assert!(is_abandoned(&own, "elsewhere", now + 2 * ABANDONED_AFTER_S));
        assert!(!is_abandoned("the operator", &here, now));
    }
}
