//! The agent, which is the first process in the namespaces that a node's container joins.
//!
//! An agent either signals and lists a node's processes, or runs the switch. For example, to pause
//! n1, the harness sends `SignalAll` with SIGSTOP to n1's agent, which signals each of n1's
//! processes.
//!
//! The agent exits when its input closes, and the kernel then kills every other process in its PID
//! namespace (pid_namespaces(7)).

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures_util::FutureExt as _;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::wait;
use nix::unistd::{Gid, Pid, Uid, setresgid, setresuid};
use serde_json::{Value as Json, json};

use super::addresses::AddedAddresses;
use super::assertions::Volume;
use super::message::{ComposeCall, NodeProcesses, ProcessCall};
use super::relays::Partners;
use super::wiring;
use crate::host::{ProcessInfo, container};
use crate::linux::limits;
use crate::linux::process_table::{ProcessStat, ProcessTable};
use crate::network::own_backoff;
use crate::network::switch::Switch;

/// The hidden subcommand.
pub const COMMAND: &str = "__container";

/// How long we sleep when there are no orphans to reap.
const REAP_INTERVAL: Duration = Duration::from_millis(20);

/// Serves requests until `input` closes.
pub fn main(input: impl Read, output: impl Write + Send + 'static, errors: impl Write) -> ExitCode {
    container::exit_code(serve(input, output), errors)
}

fn serve(input: impl Read, output: impl Write + Send + 'static) -> anyhow::Result<()> {
    // Anywhere else, we would signal processes and change routes that aren't ours.
    ensure!(std::process::id() == 1, "the agent must be the first process of a container");
    std::thread::spawn(reap_orphans);

    let mut agent = Agent {
        switch: None,
        main: None,
        added: AddedAddresses::subscribe()?,
        assertions: Volume::new(),
    };
    container::serve(input, output, |call| agent.execute(call))
}

fn reap_orphans() {
    loop {
        if wait().is_err() {
            std::thread::sleep(REAP_INTERVAL);
        }
    }
}

/// Sends the signal with this number. It is not an error if the process has exited.
fn send_signal(pid: u32, number: i32) -> anyhow::Result<()> {
    match kill(Pid::from_raw(pid as i32), Signal::try_from(number)?) {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(error) => Err(error).with_context(|| format!("cannot signal process {pid}")),
    }
}

/// Sets the file size limit for `all` of a node's processes. Only a failure for `main` is an error.
fn forbid_writes_of_node(main: u32, all: &[ProcessInfo], forbid: bool) -> anyhow::Result<()> {
    // The store may be the child of a wrapper. Other processes can exit at any time.
    for process in all.iter().filter(|process| process.pid != main) {
        forbid_writes(process.pid, forbid).ok();
    }
    forbid_writes(main, forbid).context("cannot set the file size limit")
}

/// Sets a process's file size limit. We temporarily take on the process's real user and group,
/// because prlimit(2) otherwise needs `CAP_SYS_RESOURCE`, which not every engine has.
fn forbid_writes(pid: u32, forbid: bool) -> anyhow::Result<()> {
    let set_real_ids = |user: u32, group: u32| {
        setresgid(Gid::from_raw(group), Gid::from_raw(0), Gid::from_raw(0))?;
        setresuid(Uid::from_raw(user), Uid::from_raw(0), Uid::from_raw(0))
    };

    let status = procfs::process::Process::new(pid as i32)?.status()?;
    set_real_ids(status.ruid, status.rgid)?;
    let limited = limits::set_file_size(pid, forbid);
    set_real_ids(0, 0)?;
    Ok(limited?)
}

struct Agent {
    switch: Option<Switch>,
    /// The first process in the node's container since its latest start.
    main: Option<ProcessStat>,
    added: AddedAddresses,
    assertions: Volume,
}

impl Agent {
    fn execute(&mut self, call: ComposeCall) -> anyhow::Result<Json> {
        Ok(match call {
            ComposeCall::Interfaces => json!(wiring::interfaces()?),
            ComposeCall::Divert(peers) => {
                // The engine may have connected more networks since the agent started.
                self.added = AddedAddresses::subscribe()?;
                json!(wiring::divert(&peers)?)
            }
            ComposeCall::AddedAddresses => json!(self.added.so_far()?),
            ComposeCall::Partners => json!(Partners::own()?),
            ComposeCall::StartSwitch(nodes) => {
                self.switch = Some(wiring::start_switch(nodes)?);
                Json::Null
            }
            ComposeCall::Links(call) => {
                let switch = self.switch.as_ref().context("this container has no switch")?;
                call.execute(switch).now_or_never().expect("a switch never waits")?
            }
            ComposeCall::RotateAssertions => json!(self.assertions.rotate()?),
            ComposeCall::ReadAssertions => json!(self.assertions.next_chunk()),
            ComposeCall::Programs(directory) => json!(self.programs(&directory)?),
            ComposeCall::Backoff => json!(own_backoff()?),
            ComposeCall::Processes(call) => json!(self.control_processes(call)?),
        })
    }

    /// Applies a call from the harness to the processes in a node's container, and returns their
    /// state from before the call. `Observe` changes nothing. `Adopt` is sent after each container
    /// start, and makes us look up the node's new main process first.
    fn control_processes(&mut self, call: ProcessCall) -> anyhow::Result<NodeProcesses> {
        let table = ProcessTable::read();
        if let ProcessCall::Adopt = call {
            self.main = find_main(&table);
        }
        let processes = self.processes(&table);

        match call {
            ProcessCall::Adopt | ProcessCall::Observe => {}
            ProcessCall::SignalAll(number) => {
                for process in &processes.all {
                    send_signal(process.pid, number)?;
                }
            }
            // `sample` selects a subset of processes by PID.
            ProcessCall::PauseSome(sample) => {
                for process in processes.all.iter().filter(|process| sample.contains(process.pid)) {
                    send_signal(process.pid, Signal::SIGSTOP as i32)?;
                }
            }
            ProcessCall::SignalMain(number) => {
                if let Some(main) = processes.main {
                    send_signal(main.pid, number)?;
                }
            }
            ProcessCall::SignalMarked(number, mark) => {
                for process in
                    processes.all.iter().filter(|process| has_variable(process.pid, &mark))
                {
                    send_signal(process.pid, number)?;
                }
            }
            ProcessCall::ForbidWrites(forbid) => {
                if let Some(main) = processes.main {
                    forbid_writes_of_node(main.pid, &processes.all, forbid)?;
                }
            }
        }
        Ok(processes)
    }

    fn programs(&self, directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
        let main = self.main.context("the container is not running")?;
        let root = PathBuf::from(format!("/proc/{}/root", main.pid));
        root.read_dir().context("cannot read the files of the container, which may have exited")?;

        let entries = |directory: &Path| {
            let inside = root.join(directory.strip_prefix("/").unwrap_or(directory));
            let entries = inside.read_dir().into_iter().flatten().flatten();
            entries
                .filter_map(|entry| {
                    Some((directory.join(entry.file_name()), entry.metadata().ok()?))
                })
                .collect::<Vec<_>>()
        };
        let mut files = entries(directory);
        files.extend(files.clone().iter().flat_map(|(path, _)| entries(path)));

        files.retain(|(_, file)| !file.is_dir() && file.permissions().mode() & 0o111 != 0);
        Ok(files.into_iter().map(|(path, _)| path).collect())
    }

    fn processes(&self, table: &ProcessTable) -> NodeProcesses {
        let main = self
            .main
            .and_then(|main| ProcessStat::read(main.pid).filter(|now| now.started == main.started));
        NodeProcesses {
            main: main.and_then(ProcessStat::info),
            all: node_processes(table).into_iter().filter_map(ProcessStat::info).collect(),
        }
    }
}

fn has_variable(pid: u32, variable: &str) -> bool {
    let environment = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    environment.split(|byte| *byte == 0).any(|entry| entry == variable.as_bytes())
}

/// Returns the first process in a container that was just started.
fn find_main(table: &ProcessTable) -> Option<ProcessStat> {
    // Processes started by the engine have no parent in this namespace. We take the oldest, because
    // health checks and `docker exec` start after the main process.
    let started = table.children(0).filter(|process| process.pid != 1 && !process.is_dead());
    started.min_by_key(|process| (process.started, process.pid)).copied()
}

/// Returns the main process, the daemons that the agent inherited, the `docker exec` processes, and
/// all their descendants.
fn node_processes(table: &ProcessTable) -> Vec<ProcessStat> {
    // A parent outside the PID namespace shows up as PID 0. The agent itself is PID 1.
    let roots = table.children(0).chain(table.children(1)).filter(|process| process.pid != 1);
    let mut all: Vec<ProcessStat> = roots.flat_map(|root| table.family(root.pid)).collect();
    all.sort_by_key(|process| process.pid);
    all.dedup_by_key(|process| process.pid);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemons_and_the_processes_of_docker_exec_belong_to_the_node() {
        let (agent, main, daemon, executed, its_child) =
            ((1, 0), (7, 0), (8, 1), (20, 0), (21, 20));
        let table = ProcessTable::from_ids(
            [agent, main, daemon, executed, its_child].map(|(pid, parent)| (pid, parent, pid)),
        );
        let pids: Vec<u32> = node_processes(&table).iter().map(|process| process.pid).collect();
        assert_eq!(pids, [7, 8, 20, 21]);
    }
}
