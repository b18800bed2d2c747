//! The agent in a pod. It shares the pod's network, and the store container's PID namespace.
//!
//! No fault can outlive the agent: we pause processes with ptrace, and keep cuts in an nftables
//! table that our socket owns, so the kernel undoes both when the agent exits. For example, if the
//! harness is killed during a partition, the agent's input closes or its heartbeats stop. The agent
//! then exits, which heals the partition.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use procfs::net::TcpState;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use splitbrain_record::Link;
use splitbrain_tracer::channel::frame::Timed;
use splitbrain_tracer::hold::Hold;

use super::nftables::{Rule, Table};
use crate::host::{ProcessInfo, ProcessSample, container};
use crate::linux::process_table::ProcessStat;
use crate::network::own_backoff;

/// The hidden subcommand.
pub const COMMAND: &str = "__pod";

/// If we get no heartbeat from the harness for this long, we exit and so undo all faults.
const SILENCE: Duration = Duration::from_secs(10);

/// A call to the agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum PodCall {
    /// Claims the pod for this run. Returns the API server's addresses.
    Begin,
    /// Returns the store's live processes.
    Processes,
    /// Pauses all of the store's processes, or a sample.
    Pause(Option<ProcessSample>),
    Resume,
    /// Kills process 1, and with it the container and the agent.
    Kill,
    /// Replaces all packet filter rules.
    Filter(Vec<Rule>),
    /// Returns how many packets were dropped on a link since the last `Dropped` call.
    Dropped(Link),
    /// Returns the remote addresses of accepted TCP connections.
    Callers,
    /// Returns the longest retransmission delay among the pod's connections.
    Backoff,
}

/// Serves calls until the harness is gone.
pub fn main(input: impl AsFd, output: impl Write + Send + 'static, errors: impl Write) -> ExitCode {
    container::exit_code(serve(input, output), errors)
}

fn serve(input: impl AsFd, output: impl Write + Send + 'static) -> anyhow::Result<()> {
    // Anywhere else, we would stop processes that aren't the store's.
    let is_beside_store = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
        && fs::read_link("/proc/self/ns/mnt")? != fs::read_link("/proc/1/ns/mnt")?;
    ensure!(is_beside_store, "the agent must run in an ephemeral container that targets the store");

    // Read unbuffered, because the timeout couldn't see bytes waiting in a buffer.
    let input = Timed(File::from(input.as_fd().try_clone_to_owned()?), SILENCE);
    let mut agent = Agent::default();
    container::serve(input, output, |call| agent.execute(call))
}

#[derive(Default)]
struct Agent {
    table: Option<Table>,
    hold: Option<Hold>,
}

impl Agent {
    fn execute(&mut self, call: PodCall) -> anyhow::Result<Json> {
        match call {
            PodCall::Begin => {
                let table = Table::create().context("cannot create an nftables table; is another test using this pod, or is Linux older than 5.12?")?;
                self.table = Some(table);
                return Ok(json!(api_server()?));
            }
            PodCall::Processes => return Ok(json!(processes())),
            PodCall::Pause(sample) => self.pause(sample)?,
            PodCall::Resume => self.hold = None,
            PodCall::Kill => {
                self.pause(None)?;
                self.hold.take().expect("it is paused").kill(1).context("cannot kill process 1")?;
            }
            PodCall::Filter(rules) => {
                self.table()?.replace(&rules).context("cannot write the nftables rules")?
            }
            PodCall::Dropped(link) => return Ok(json!(self.table()?.take_dropped(link)?)),
            PodCall::Callers => return Ok(json!(callers()?)),
            PodCall::Backoff => return Ok(json!(own_backoff()?)),
        }
        Ok(Json::Null)
    }

    fn table(&mut self) -> anyhow::Result<&mut Table> {
        self.table.as_mut().context("the run has not begun")
    }

    fn pause(&mut self, sample: Option<ProcessSample>) -> anyhow::Result<()> {
        let hold = self.hold.get_or_insert_with(Hold::start);

        // We must loop: a running thread may spawn another, and a thread that is waiting for the
        // disk stops late.
        for _ in 0..5000 {
            let mut victims = processes();
            victims.retain(|process| sample.is_none_or(|sample| sample.contains(process.pid)));
            let added = hold.add(victims.iter().map(|process| process.pid).collect());
            if added == 0 && victims.iter().all(|process| process.is_stopped) {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(1));
        }

        self.hold = None;
        anyhow::bail!("cannot stop the store's processes; a security policy may forbid ptrace")
    }
}

/// Returns the processes in the store's container. We tell them from ephemeral containers by their
/// mount namespace.
fn processes() -> Vec<ProcessInfo> {
    let mounts = |pid: u32| fs::read_link(format!("/proc/{pid}/ns/mnt")).ok();
    let pids = fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| mounts(*pid) == mounts(1))
        .filter_map(|pid| ProcessStat::read(pid)?.info())
        .collect()
}

fn api_server() -> anyhow::Result<Vec<IpAddr>> {
    let host = std::env::var("KUBERNETES_SERVICE_HOST")?;
    Ok((host, 443).to_socket_addrs()?.map(|address| address.ip()).collect())
}

fn callers() -> anyhow::Result<BTreeSet<SocketAddr>> {
    let sockets = [procfs::net::tcp()?, procfs::net::tcp6().unwrap_or_default()].concat();
    let with_state = |state| sockets.iter().filter(move |socket| socket.state == state);
    let ports: BTreeSet<_> =
        with_state(TcpState::Listen).map(|socket| socket.local_address.port()).collect();

    let accepted = with_state(TcpState::Established)
        .filter(|socket| ports.contains(&socket.local_address.port()));
    Ok(accepted
        .map(|socket| {
            (socket.remote_address.ip().to_canonical(), socket.remote_address.port()).into()
        })
        .collect())
}
