//! Starts and signals the user's commands, wherever they run.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use nix::sys::signal::Signal as UnixSignal;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Link;
use splitbrain_targets::Routes;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::sleep;

use super::Cluster;
use crate::host::{Containers, POLL_INTERVAL, Signal};
use crate::interface::CommandProcess;
use crate::network::Links as _;
use crate::process::command::shell_exit_code;
use crate::process::command_host::{CONTROL, Invocation, SOCKET};

/// Where a command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// In the process named `commands`.
    Local,
    /// In this container, alongside its main process.
    Container(NodeId),
    /// As this container's main process, which the engine has already started.
    Entrypoint(NodeId),
}

/// One execution of a command. Dropping it kills a local command.
pub struct RunningCommand<'a> {
    cluster: &'a Cluster,
    place: Place,
    /// The execution's number, which we use to find its processes in a container.
    number: u32,
    began: Instant,
    /// The connection to the command's parent process; `None` for an entrypoint.
    parent: Option<(Lines<BufReader<OwnedReadHalf>>, OwnedWriteHalf)>,
}

impl Drop for RunningCommand<'_> {
    fn drop(&mut self) {
        self.cluster.shared.executions.lock().running.remove(&self.number);
    }
}

impl Cluster {
    /// Returns the single-node cluster whose process is the parent of the user's commands.
    pub(super) fn command_host(&self) -> &Cluster {
        self.with_services().find(|cluster| cluster.target.spec().runs_commands()).unwrap_or(self)
    }

    /// Returns the process that a fault must target to affect the commands at `place`.
    pub fn process_at(&self, place: Place) -> NodeId {
        match place {
            Place::Local => self.command_host().topology.first(),
            Place::Container(process) | Place::Entrypoint(process) => process,
        }
    }

    /// Returns the proxies through which local commands connect.
    pub fn command_routes(&self) -> &Routes {
        &self.command_host().topology.nodes[&self.process_at(Place::Local)].routes
    }

    /// Returns the containers, if the nodes have any.
    pub fn containers(&self) -> anyhow::Result<&dyn Containers> {
        self.host.containers().context("the target has no containers")
    }

    /// Returns how many messages `senders` have delivered to each other process.
    pub fn messages_from(&self, senders: &[NodeId]) -> BTreeMap<NodeId, u64> {
        let mut messages = BTreeMap::new();
        for &sender in senders {
            let links = &self.owner(sender).links;
            let receivers = self.with_services().flat_map(|cluster| cluster.topology.nodes.keys());
            for &receiver in receivers.filter(|receiver| !senders.contains(receiver)) {
                if let Some(traffic) = links.traffic(Link::peers(sender, receiver)) {
                    *messages.entry(receiver).or_default() += traffic.messages;
                }
            }
        }
        messages
    }

    /// Waits until no fault prevents a command from starting at `place`.
    pub async fn await_place(&self, place: Place) {
        let process = self.process_at(place);
        let cluster = self.owner(process);
        loop {
            let runs =
                cluster.host.main_process(process).await.is_some_and(|main| !main.is_stopped);
            // An entrypoint may have finished already.
            let is_up =
                matches!(place, Place::Entrypoint(_)) || (runs && self.connect().await.is_ok());
            if is_up && !cluster.exits.is_kept_down(process) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts execution `number` of a command. Returns `None` if a fault just killed the process or
    /// container it would run in.
    pub async fn start_command(
        &self,
        place: Place,
        number: u32,
        mut invocation: Invocation,
    ) -> anyhow::Result<Option<RunningCommand<'_>>> {
        let began = Instant::now();
        let mut running = RunningCommand { cluster: self, place, number, began, parent: None };
        match place {
            Place::Local => {}
            Place::Container(process) => self.containers()?.wrap(process, number, &mut invocation),
            Place::Entrypoint(_) => return Ok(Some(running)),
        }

        let request = serde_json::to_string(&invocation)? + "\n";
        let Ok(mut connection) = self.connect().await else { return Ok(None) };
        if connection.write_all(request.as_bytes()).await.is_err() {
            return Ok(None);
        }

        let (reader, writer) = connection.into_split();
        let mut replies = BufReader::new(reader).lines();
        let Ok(Some(pid)) = replies.next_line().await else { return Ok(None) };
        if place == Place::Local
            && let Ok(pid) = pid.parse()
        {
            let process = CommandProcess { number, name: invocation.name, pid };
            self.shared.executions.lock().running.insert(number, process);
        }

        running.parent = Some((replies, writer));
        Ok(Some(running))
    }

    /// Treats a container's main process as a command, so that its exit is a result rather than a
    /// crash.
    pub fn adopt_entrypoint(&self, process: NodeId) {
        self.exits.allow_exits(process);
    }

    /// Kills the local commands, and any background processes they left behind.
    pub async fn kill_commands(&self) -> anyhow::Result<()> {
        let host = self.command_host();
        let process = host.topology.first();
        if !host.host.processes(process).await.is_empty() {
            host.signal(process, Signal::Kill).await?;
        }

        // Remove the socket, which would break tools that copy the results.
        std::fs::remove_dir_all(self.shared.directory.node(process).join(CONTROL)).ok();
        Ok(())
    }

    async fn connect(&self) -> io::Result<UnixStream> {
        // Socket paths are limited to 107 bytes, so we go through `/proc`.
        let directory =
            File::open(self.shared.directory.node(self.process_at(Place::Local)).join(CONTROL))?;
        UnixStream::connect(format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd())).await
    }
}

impl RunningCommand<'_> {
    /// Waits for the command to exit, and returns the code that a shell would report. Returns
    /// `None` if a fault killed or stopped the command. It is safe to cancel this and call it
    /// again.
    pub async fn wait(&mut self) -> Option<u16> {
        let process = self.cluster.process_at(self.place);
        let owner = self.cluster.owner(process);

        let code = match &mut self.parent {
            Some((replies, _)) => replies.next_line().await.ok()??.parse().ok()?,
            None => {
                shell_exit_code(owner.host.exit_status(process, Duration::from_secs(86_400)).await?)
            }
        };
        let is_by_fault = (code != 0 || self.parent.is_none())
            && owner.exits.was_ended_since(process, self.began);
        let was_singled_out = code == 128 + UnixSignal::SIGKILL as u16
            && owner.shared.executions.lock().killed.contains(&self.number);
        (!is_by_fault && !was_singled_out).then_some(code)
    }

    /// Signals the command and its children. It is not an error if they have exited.
    pub async fn signal(&mut self, signal: UnixSignal) -> anyhow::Result<()> {
        match (self.place, &mut self.parent) {
            (Place::Container(process), _) => {
                self.cluster.containers()?.signal(process, Some(self.number), signal).await
            }
            (Place::Entrypoint(process), _) => {
                self.cluster.containers()?.signal(process, None, signal).await
            }
            (Place::Local, parent) => {
                let (_, requests) = parent.as_mut().expect("a local command has a parent");
                requests.write_all(format!("{}\n", signal as i32).as_bytes()).await.ok();
                Ok(())
            }
        }
    }
}
