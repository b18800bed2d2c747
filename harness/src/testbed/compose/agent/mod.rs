//! The agent: the first process of the namespaces that a node's container joins.
//!
//! It signals and lists the node's processes, and relays its packets ([`relay`]). It exits when its input
//! closes, and the kernel then kills every other process of its PID namespace (pid_namespaces(7)).

mod netlink;
mod packet;
mod relay;

use std::io::Write;
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{Gid, Pid, Uid, setresgid, setresuid};

use super::message::{NodeProcesses, Report, Request};
use crate::testbed::host::local::limits;
use crate::testbed::host::local::process_table::{ProcessStat, ProcessTable};
use relay::Relay;

/// The hidden subcommand.
pub const COMMAND: &str = "__container";

/// The interval at which orphans are reaped and, during a link fault, counters are sent.
const TICK: Duration = Duration::from_millis(20);

/// Answers requests until `input` closes.
pub fn main(input: impl AsFd, output: impl Write, mut errors: impl Write) -> ExitCode {
    let Err(error) = serve(input, output) else { return ExitCode::SUCCESS };
    writeln!(errors, "{error:#}").ok();
    ExitCode::FAILURE
}

fn serve(input: impl AsFd, mut output: impl Write) -> anyhow::Result<()> {
    // Anywhere else it would signal processes and change routes that are not ours.
    ensure!(std::process::id() == 1, "the agent must be the first process of a container");
    let mut send = |report: Report| -> anyhow::Result<()> {
        output.write_all((serde_json::to_string(&report)? + "\n").as_bytes())?;
        Ok(output.flush()?)
    };
    let mut agent = Agent { relay: Relay::open()?, main: None };
    send(Report::Started(agent.relay.addresses()))?;
    let (mut unread, mut tick) = (Vec::new(), Instant::now());
    loop {
        let wake = agent.relay.next_due().map_or(tick, |due| due.min(tick));
        let has_input = {
            let sources = std::iter::once(input.as_fd()).chain(agent.relay.sockets());
            let mut polled: Vec<_> = sources.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
            let timeout = wake.saturating_duration_since(Instant::now());
            match ppoll(&mut polled, Some(timeout.into()), None) {
                Ok(_) | Err(Errno::EINTR) => polled[0].any() == Some(true),
                Err(error) => return Err(error).context("cannot wait for input"),
            }
        };
        // First, so that the counters of an answer include all that arrived before its request.
        agent.relay.forward()?;
        if has_input {
            let mut bytes = [0; 4096];
            match nix::unistd::read(&input, &mut bytes)? {
                0 => return Ok(()),
                length => unread.extend_from_slice(&bytes[..length]),
            }
        }
        while let Some(end) = unread.iter().position(|byte| *byte == b'\n') {
            let request = serde_json::from_slice(&unread.drain(..=end).collect::<Vec<u8>>())?;
            let answer = agent.answer(request).map_err(|error| format!("{error:#}"));
            send(Report::Counters(agent.relay.counters()))?;
            send(Report::Answer(answer))?;
        }
        if Instant::now() >= tick {
            tick = Instant::now() + TICK;
            while waitpid(None, Some(WaitPidFlag::WNOHANG)).is_ok_and(|end| end.pid().is_some()) {}
            if agent.relay.has_fault() {
                send(Report::Counters(agent.relay.counters()))?;
            }
        }
    }
}

/// Sets the file size limit of a process. prlimit(2) needs `CAP_SYS_RESOURCE`, which not every engine
/// has, unless the caller has the real user and group of the process.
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
    relay: Relay,
    /// The first process of the node's container at its latest start.
    main: Option<ProcessStat>,
}

impl Agent {
    fn answer(&mut self, request: Request) -> anyhow::Result<NodeProcesses> {
        let table = ProcessTable::read();
        if let Request::Adopt = request {
            // The engine's processes have no parent in this namespace. Health checks and
            // `docker exec` begin after the main process.
            let started =
                table.children(0).filter(|process| process.pid != 1 && !process.is_dead());
            self.main = started.min_by_key(|process| (process.started, process.pid)).copied();
        }
        let processes = self.processes(&table);
        let signal = |pid: u32, number: i32| -> anyhow::Result<()> {
            match kill(Pid::from_raw(pid as i32), Signal::try_from(number)?) {
                Ok(()) | Err(Errno::ESRCH) => Ok(()),
                Err(error) => Err(error).with_context(|| format!("cannot signal process {pid}")),
            }
        };
        match (request, processes.main) {
            (Request::Connect { own, nodes }, _) => self.relay.connect(own, &nodes)?,
            (Request::Links(links, change), _) => self.relay.change(&links, change)?,
            (Request::SignalAll(number), _) => {
                processes.all.iter().try_for_each(|process| signal(process.pid, number))?
            }
            (Request::SignalMain(number), Some(main)) => signal(main.pid, number)?,
            (Request::ForbidWrites(forbid), Some(main)) => {
                // The store may be the child of a wrapper. Other processes can exit at any time.
                for process in processes.all.iter().filter(|process| process.pid != main.pid) {
                    forbid_writes(process.pid, forbid).ok();
                }
                forbid_writes(main.pid, forbid).context("cannot set the file size limit")?
            }
            (Request::SignalMain(_) | Request::ForbidWrites(_), None)
            | (Request::Adopt | Request::Observe, _) => {}
        }
        Ok(processes)
    }

    fn processes(&self, table: &ProcessTable) -> NodeProcesses {
        let main = self
            .main
            .and_then(|main| ProcessStat::read(main.pid).filter(|now| now.started == main.started));
        NodeProcesses {
            main: main.and_then(ProcessStat::info),
            all: of_node(table).into_iter().filter_map(ProcessStat::info).collect(),
        }
    }
}

/// Returns the main process, the daemons that the agent has inherited, the processes of `docker exec`, and
/// their descendants.
fn of_node(table: &ProcessTable) -> Vec<ProcessStat> {
    // A parent outside the PID namespace has the ID 0. The agent itself has the ID 1.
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
        let table = ProcessTable::of(
            [agent, main, daemon, executed, its_child].map(|(pid, parent)| (pid, parent, pid)),
        );
        let pids: Vec<u32> = of_node(&table).iter().map(|process| process.pid).collect();
        assert_eq!(pids, [7, 8, 20, 21]);
    }
}
