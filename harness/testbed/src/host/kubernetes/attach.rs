//! Starts the agent in a pod: adds an ephemeral container, copies this program into it, and runs it there.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use object::Endianness;
use object::elf::{DT_SONAME, FileHeader64};
use object::read::elf::{Dyn as _, FileHeader as _};
use splitbrain_record::Diagnostic;
use splitbrain_results::temporary;
use tokio::task::spawn_blocking;

use super::agent::{COMMAND, PodCall};
use super::kubectl::Kubectl;
use super::members::Member;
use super::session::{Container, Session};
use super::survey::check_isolation;
use crate::host::container::{self, Connection};

const DEFAULT_IMAGE: &str = "busybox:stable";

/// How long the kubelet may take to pull the image and to start the container.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Our own profile. The stock profiles keep the pod's `runAsUser`, but only root gets added
/// capabilities.
const PROFILE: &str = r#"{ "securityContext": {
    "runAsUser": 0, "runAsNonRoot": false, "capabilities": { "add": ["NET_ADMIN", "SYS_PTRACE"] } } }"#;

/// The ephemeral container's main command. Kubernetes can't remove an ephemeral container, so we
/// reuse it: it waits 20 s for the suite's next run before it exits.
const IDLE: &str = r#"idle=0
while [ $((idle += 1)) -le 20 ]; do
    sleep 1
    read -r user </tmp/user && [ -d "/proc/$user" ] && idle=0
done 2>/dev/null; true"#;

const UNPACK: &str = "echo $$ >/tmp/user && mkdir /tmp/agent && exec tar -xof - -C /tmp/agent";

/// Runs the agent. We bring our own C library, so it doesn't matter which one the image has.
const RUN: &str = r#"echo $$ >/tmp/user && cd /tmp/agent || exit
[ ! -e ld-* ] || exec ./ld-* --library-path . ./splitbrain "$0"
exec ./splitbrain "$0""#;

/// A running agent.
#[derive(Clone)]
pub(super) struct Agent {
    pub(super) connection: Connection<PodCall>,
    /// The addresses at which the agent's pod reaches the API server.
    pub(super) api_server: Vec<IpAddr>,
}

pub(super) async fn attach(container: &Container) -> anyhow::Result<Agent> {
    let Container { session, node, pod, .. } = container;
    let member = session.member(*node).expect("a container belongs to a node");
    check_isolation(&member.pod)?;

    // A container from an earlier run already has the program, though it may be about to exit.
    let prefix = name_prefix()?;
    let earlier = &member.pod.status.ephemeral_container_statuses;
    for status in earlier
        .iter()
        .filter(|status| status.name.starts_with(&prefix) && status.state.running.is_some())
    {
        if let Ok(connection) = connect(session, pod, &status.name).await {
            return greet(connection).await;
        }
    }

    let name = format!("{prefix}{:x}", chrono::Utc::now().timestamp_millis());
    add_container(container, &name).await?;
    let (kubectl, in_pod, container) = (session.kubectl.clone(), pod.clone(), name.clone());
    spawn_blocking(move || upload(&kubectl, &in_pod, &container)).await??;
    greet(connect(session, pod, &name).await?).await
}

/// Names containers after this build, because the agent and the harness must match.
fn name_prefix() -> anyhow::Result<String> {
    let program = std::env::current_exe()?.metadata()?;
    let build =
        BuildHasherDefault::<DefaultHasher>::new().hash_one((program.len(), program.modified()?));
    Ok(format!("splitbrain-{:08x}-", build as u32))
}

async fn add_container(
    Container { session, node, pod, .. }: &Container,
    name: &str,
) -> anyhow::Result<()> {
    let profile =
        tempfile::Builder::new().suffix(".json").tempfile().map_err(temporary::unusable)?;
    std::fs::write(&profile, PROFILE)?;
    let image = session.spec.image.as_deref().unwrap_or(DEFAULT_IMAGE);
    let options = [
        format!("--container={name}"),
        format!("--image={image}"),
        format!("--target={}", session.found.container),
        format!("--custom={}", profile.path().display()),
    ];

    let kubectl = session.kubectl.clone();
    let pod = pod.clone();
    let add = move || {
        let options = options.each_ref().map(String::as_str);
        kubectl.output(
            &[&["debug", &pod, "--profile=general"][..], &options, &["--", "sh", "-c", IDLE]]
                .concat(),
        )
    };
    spawn_blocking(add).await?.map_err(|error| {
        Diagnostic::new(error.to_string(), "this needs kubectl 1.31 or later, and a namespace whose pod security level allows NET_ADMIN and SYS_PTRACE")
    })?;

    let state = |member: &Member| member.pod.container(name).map(|status| status.state.clone());
    let has_settled = |member: &Member| {
        state(member).is_some_and(|state| {
            state.waiting.is_none_or(|waiting| {
                ["Err", "BackOff", "Invalid"].iter().any(|word| waiting.reason.contains(word))
            })
        })
    };
    session.await_member(*node, START_TIMEOUT, has_settled).await;

    let state = session.member(*node).as_ref().and_then(state).unwrap_or_default();
    if state.running.is_none() {
        let why = state
            .waiting
            .map(|waiting| format!(": {} {}", waiting.reason, waiting.message))
            .unwrap_or_default();
        bail!(Diagnostic::new(
            format!("the ephemeral container with the image {image} did not start{why}"),
            "set `kubernetes.image` to an image with sh and tar that the cluster can pull",
        ));
    }
    Ok(())
}

/// Copies this program and its libraries into a container. This blocks.
fn upload(kubectl: &Kubectl, pod: &str, container: &str) -> anyhow::Result<()> {
    let program = std::env::current_exe()?;
    let files = temporary::directory()?;
    symlink(&program, files.path().join("splitbrain"))?;

    // The agent needs the same libraries that this process has loaded.
    for map in procfs::process::Process::myself()?.maps()? {
        if let procfs::process::MMapPath::Path(path) = map.pathname
            && let Some(name) = library_name(&path)
        {
            symlink(&path, files.path().join(name)).ok();
        }
    }

    let mut copy: Command = kubectl.shell(
        r#"tar -chf - -C "$FILES" . | "$@""#,
        &["exec", pod, "-i", "-c", container, "--", "sh", "-c", UNPACK],
    );
    let copied =
        copy.env("FILES", files.path()).stdin(Stdio::null()).output().context("cannot run `sh`")?;
    ensure!(
        copied.status.success(),
        "cannot copy the agent: {}",
        String::from_utf8_lossy(&copied.stderr).trim()
    );
    Ok(())
}

/// Returns the name that the loader uses to look for a library, or `None` if the file isn't a
/// library.
///
/// That name is often a symlink to the mapped file. For example, up to glibc 2.33, `libc.so.6`
/// points to `libc-2.31.so`.
fn library_name(path: &Path) -> Option<String> {
    let bytes = std::fs::read(path).ok().filter(|_| path.to_string_lossy().contains(".so"))?;
    let file = FileHeader64::<Endianness>::parse(&*bytes).ok()?;
    let endian = file.endian().ok()?;
    let sections = file.sections(endian, &*bytes).ok()?;

    let (entries, strings) = sections.dynamic(endian, &*bytes).ok()??;
    let strings = sections.strings(endian, &*bytes, strings).ok()?;
    let soname = entries.iter().find(|entry| entry.tag(endian) == DT_SONAME)?;
    String::from_utf8(soname.string(endian, strings).ok()?.to_vec()).ok()
}

/// Connects with `kubectl exec`, because it closes the agent's input when it dies. `kubectl debug
/// -i` doesn't.
async fn connect(
    session: &Session,
    pod: &str,
    container: &str,
) -> anyhow::Result<Connection<PodCall>> {
    let command = session.kubectl.shell(
        r#"exec "$@""#,
        &["exec", pod, "-i", "-c", container, "--", "sh", "-c", RUN, COMMAND],
    );
    container::connect(&format!("in {pod}"), command).await
}

async fn greet(connection: Connection<PodCall>) -> anyhow::Result<Agent> {
    Ok(Agent { api_server: connection.call(PodCall::Begin).await?, connection })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_is_named_by_its_soname_and_not_by_its_file() {
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let libc = maps
            .split_whitespace()
            .find(|path| path.contains("/libc.so") || path.contains("/libc-"));
        let directory = tempfile::tempdir().unwrap();
        let old_style = directory.path().join("libc-2.31.so");
        std::fs::copy(libc.unwrap(), &old_style).unwrap();

        assert_eq!(library_name(&old_style).as_deref(), Some("libc.so.6"));
    }
}
