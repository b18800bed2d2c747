//! The agent in a pod. It shares the pod's network, and the PID namespace of the store's container.
//!
//! Its pauses are ptrace stops and its cuts are in a table that its socket owns, so the kernel undoes both when
//! it exits. It exits when its input closes or falls silent.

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

/// How long the harness's heartbeats may be missing before all faults are undone.
const SILENCE: Duration = Duration::from_secs(10);

/// A call to the agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum PodCall {
    /// Claims the pod for this run. Returns the API server's addresses.
    Begin,
    /// Returns the store's live processes.
    Processes,
    /// Stops all of them, or a sample.
    Pause(Option<ProcessSample>),
    Resume,
    /// Kills process 1, and with it the container and the agent.
    Kill,
    /// Replaces all packet filter rules.
    Filter(Vec<Rule>),
    /// Returns the packets that were dropped on a link since the last such call.
    Dropped(Link),
    /// Returns the remote ends of the accepted TCP connections.
    Callers,
    /// Returns the longest time until one of the pod's connections retransmits.
    Backoff,
}

/// Serves calls until the harness is gone.
pub fn main(input: impl AsFd, output: impl Write + Send + 'static, errors: impl Write) -> ExitCode {
    container::exit_code(serve(input, output), errors)
}

fn serve(input: impl AsFd, output: impl Write + Send + 'static) -> anyhow::Result<()> {
    // Anywhere else it would stop processes that are not the store's.
    let is_beside_store = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
        && fs::read_link("/proc/self/ns/mnt")? != fs::read_link("/proc/1/ns/mnt")?;
    ensure!(is_beside_store, "the agent must run in an ephemeral container that targets the store");

    // A buffer would hide its bytes from the timeout.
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

        // A running thread may create another one, and a thread that waits for the disk stops late.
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

/// Returns the processes of the store's container. Ephemeral containers have other mount namespaces.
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
    let ports =
        BTreeSet::from_iter(with_state(TcpState::Listen).map(|socket| socket.local_address.port()));

    let accepted = with_state(TcpState::Established)
        .filter(|socket| ports.contains(&socket.local_address.port()));
    Ok(accepted
        .map(|socket| {
            (socket.remote_address.ip().to_canonical(), socket.remote_address.port()).into()
        })
        .collect())
}
