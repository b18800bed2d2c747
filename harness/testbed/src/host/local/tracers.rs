//! The tracers for the nodes on this machine.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Diagnostic;
use splitbrain_tracer::{PRIVILEGE_HELP, Tracer};
use tokio::time::{Instant, sleep};

use super::workers::listening_on;
use crate::host::ProcessInfo;
use crate::linux::process_table::{self, ProcessStat};
use crate::process::handle::{Process, TIMEOUT};

/// The `/proc` state for a thread that is stopped by its tracer, for any reason.
const TRACING_STOP: char = 't';

#[derive(Default)]
pub(crate) struct Tracers(Mutex<BTreeMap<NodeId, Arc<Tracer>>>);

impl Tracers {
    pub(crate) fn get_or_start(&self, node: NodeId) -> anyhow::Result<Arc<Tracer>> {
        let mut tracers = self.0.lock();
        if let Some(tracer) = tracers.get(&node) {
            return Ok(tracer.clone());
        }

        let tracer = Arc::new(Tracer::start(&node.to_string())?);
        tracers.insert(node, tracer.clone());
        Ok(tracer)
    }

    /// Like [`ProcessStat::info`], but a process that is only waiting for its tracer doesn't count
    /// as stopped.
    pub(crate) async fn info(&self, node: NodeId, process: ProcessStat) -> Option<ProcessInfo> {
        let mut info = process.info()?;
        let tracer = self.0.lock().get(&node).cloned();
        if process.state == TRACING_STOP
            && let Some(tracer) = tracer
        {
            info.is_stopped = tracer.is_stopped(process.pid).await;
        }
        Some(info)
    }

    /// Returns all of a node's live processes.
    pub(crate) async fn family(&self, node: NodeId, main: &Process) -> Vec<ProcessInfo> {
        let mut family = Vec::new();
        for process in main.family() {
            family.extend(self.info(node, process).await);
        }
        family
    }

    /// If a paused node has a tracer, waits until the tracer has passed SIGSTOP on to all
    /// processes.
    pub(crate) async fn await_pause(&self, node: NodeId, main: &Process) -> anyhow::Result<()> {
        if !self.0.lock().contains_key(&node) {
            return Ok(());
        }

        let deadline = Instant::now() + TIMEOUT;
        while !self.family(node, main).await.iter().all(|process| process.is_stopped) {
            ensure!(Instant::now() < deadline, "the tracer of {node} did not confirm its pause");
            sleep(Duration::from_millis(1)).await;
            main.pause().await.ok();
        }
        Ok(())
    }

    /// Stops all tracers.
    pub(crate) fn shutdown(&self) {
        self.0.lock().clear();
    }

    /// Fails if a tracer has failed.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        let failure = self.0.lock().values().find_map(|tracer| tracer.failure());
        failure.map_or(Ok(()), |why| Err(anyhow!(why)))
    }
}

/// Returns a node's server processes: whatever listens on the client port, and any other process
/// running the same program. The rest tell us nothing about the store. For example, a wrapper
/// script may read a false clock even though the server doesn't.
///
/// # Errors
///
/// If we aren't allowed to inspect one of the node's processes.
pub(crate) async fn server(main: Option<Process>, port: u16) -> anyhow::Result<Vec<u32>> {
    let Some(main) = main else { return Ok(Vec::new()) };
    tokio::task::spawn_blocking(move || find_server(&main, port)).await?
}

/// Returns the user's processes in `main`'s family. This is for workers and commands, which have no
/// server.
pub(crate) async fn workers(main: Option<Process>) -> anyhow::Result<Vec<u32>> {
    let Some(main) = main else { return Ok(Vec::new()) };
    let ours = fs::read_link("/proc/self/exe")?;
    let is_users =
        move |pid: &u32| fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|exe| exe != ours);
    let search = move || main.family().into_iter().map(|stat| stat.pid).filter(is_users).collect();
    Ok(tokio::task::spawn_blocking(search).await?)
}

/// Tells the store's server from a node's scripts and helpers. Returns the processes in `main`'s
/// family that run the same program as a process listening on `port`.
fn find_server(main: &Process, port: u16) -> anyhow::Result<Vec<u32>> {
    let mut programs = BTreeMap::new();
    let mut uninspectable = None;
    for ProcessStat { pid, .. } in main.family() {
        match fs::read_link(format!("/proc/{pid}/exe")) {
            Ok(program) => drop(programs.insert(pid, program)),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => uninspectable = Some(pid),
            Err(_) => {}
        }
    }

    // `listening_on` searches one process's network namespace. Use the first namespace with any
    // listeners.
    let mut by_namespace = programs.keys().map(|pid| listening_on(port, *pid));
    let listening = by_namespace.find(|sockets| !sockets.is_empty()).unwrap_or_default();

    let mut server_programs = Vec::new();
    for (&pid, program) in &programs {
        let holds_listener = process_table::sockets(pid).any(|socket| listening.contains(&socket));
        if holds_listener {
            server_programs.push(program);
        }
    }

    // Every process hides its program for a moment while it starts or exits. So we only fail if the
    // process could be the server: the port is open, but we found no other process listening on it.
    if let Some(pid) = uninspectable
        && server_programs.is_empty()
        && !listening_on(port, pid).is_empty()
    {
        bail!(Diagnostic::new(format!("cannot inspect process {pid}"), PRIVILEGE_HELP));
    }

    let servers = programs.iter().filter(|(_, program)| server_programs.contains(program));
    Ok(servers.map(|(pid, _)| *pid).collect())
}
