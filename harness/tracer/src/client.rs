//! The harness's end of the channel to the tracer of one node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, to_value};
use tokio::time::{Instant, sleep, timeout};

use super::functions::{self, FunctionPattern, Located};
use super::message::{Failed, OnHit, StalledThread, TracerCommand};
use super::{ClockKind, Skew, TRACER, WRAPPER};
use crate::channel::{Channel, Observer};

/// The limit for a call that usually takes a millisecond.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The time between two checks whether a thread has hit a breakpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The most breakpoints of one call. Stopped threads wait while the tracer sets them.
const BREAKPOINTS_AT_ONCE: usize = 500;

/// What a host can be asked to do with a traced node. Most calls are about its *server*: the processes that
/// run the program which listens on the node's client port.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum TraceCall {
    /// Make the clocks wrong, or right again. The node need not run.
    Skew(Skew),
    /// Returns [`ClocksRead`].
    ClocksRead,
    /// Read the names of the functions now, which can take seconds, so that a stall begins on time.
    ReadFunctions,
    /// Wait at most this long until a thread enters the function, and stall it there.
    Stall(FunctionPattern, Duration),
    /// Returns the current [`Stall`], if there is one.
    CurrentStall,
    /// Resume the other threads, and after this time the stalled one.
    EndStall(Duration),
    /// Returns the names of the functions that are entered within this time, apart from those of runtimes.
    RecordFunctions(Duration),
}

/// The evidence of a clock fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClocksRead {
    /// The current error of the clocks.
    pub skew: Skew,
    /// The clocks that the server has read since that was set.
    pub clocks: Vec<ClockKind>,
    /// A source from which the node has since read the real value of a wrong clock, such as `/proc/uptime`.
    pub unshifted: Option<String>,
}

/// A thread that is stopped at the entry of a function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    /// The ID of the thread.
    pub thread: u32,
    /// The full name of the function.
    pub function: String,
    /// The number of other threads in its process.
    pub others: usize,
    /// The number of those that the kernel has reported as stopped. The rest are blocked in the kernel, and
    /// stop before they return from there.
    pub stopped: usize,
}

/// Returns why this machine cannot trace nodes, if it cannot. It is tried only once.
pub fn unavailable() -> Option<&'static str> {
    static WHY: OnceLock<Option<String>> = OnceLock::new();
    WHY.get_or_init(|| {
        #[cfg(target_arch = "x86_64")]
        return super::x86_64::check_machine().err().map(|error| format!("{error:#}"));

        #[cfg(not(target_arch = "x86_64"))]
        Some(format!("the tracer supports only x86_64, and this is {}", std::env::consts::ARCH))
    })
    .as_deref()
}

/// A tracer. Dropping it kills the process, and with it all that it traces.
pub struct Tracer {
    process: Child,
    channel: Arc<Channel<TracerCommand>>,
    /// The functions at which the latest stall aims, by their addresses.
    aimed_at: Mutex<BTreeMap<u64, String>>,
}

impl Tracer {
    /// Starts the tracer of a node.
    pub fn start(node: &str) -> anyhow::Result<Tracer> {
        let (ours, theirs) = UnixStream::pair()?;
        let channel = Channel::open(format!("the tracer of {node}"), ours, None, Failures)?;

        let process = Command::new("/proc/self/exe")
            .arg0("splitbrain")
            .arg(TRACER)
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // Signals from the terminal must not reach it.
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start the tracer of {node}"))?;
        Ok(Tracer { process, channel, aimed_at: Mutex::default() })
    }

    /// Wraps a command line, so that its program is traced from the first instruction.
    pub fn wrap(&self, argv: Vec<String>) -> io::Result<Vec<String>> {
        let own = std::env::current_exe()?.display().to_string();
        let tracer = self.process.id().to_string();
        let wrapper = [own, WRAPPER.to_string(), tracer];
        Ok(wrapper.into_iter().chain(argv).collect())
    }

    /// Names the process that is about to run such a command line.
    pub async fn expect(&self, pid: u32) -> anyhow::Result<()> {
        self.call(TracerCommand::Expect(pid)).await
    }

    /// Returns whether a signal or a stall has stopped a process. `/proc` also shows a process as stopped
    /// that only waits for its tracer.
    pub async fn is_stopped(&self, pid: u32) -> bool {
        self.call(TracerCommand::IsStopped(pid)).await.unwrap_or(false)
    }

    /// Returns why the tracer has ended, if it has.
    pub fn failure(&self) -> Option<String> {
        self.channel.failure()
    }

    /// Executes a call. `server` finds the processes of the node's server, and may take milliseconds.
    pub async fn execute(
        &self,
        call: TraceCall,
        server: impl Future<Output = anyhow::Result<Vec<u32>>>,
    ) -> anyhow::Result<Json> {
        Ok(match call {
            TraceCall::Skew(skew) => self.call(TracerCommand::Skew(skew)).await?,
            TraceCall::ClocksRead => to_value(self.clocks_read(server.await?).await?)?,
            TraceCall::ReadFunctions => {
                // A stall reports any error, if it hits this node.
                locate(server.await?, None).await.ok();
                Json::Null
            }
            TraceCall::Stall(function, within) => {
                to_value(self.stall(server.await?, function, within).await?)?
            }
            TraceCall::CurrentStall => to_value(self.current_stall().await?)?,
            TraceCall::EndStall(late) => to_value(self.end_stall(late).await?)?,
            TraceCall::RecordFunctions(time) => to_value(self.record(server.await?, time).await?)?,
        })
    }

    async fn clocks_read(&self, server: Vec<u32>) -> anyhow::Result<ClocksRead> {
        let mut latest = ClocksRead::default();
        let mut read = Vec::new();
        for pid in server {
            latest = self.call(TracerCommand::ClocksRead(pid)).await?;
            read.append(&mut latest.clocks);
        }

        let clocks = ClockKind::ALL.into_iter().filter(|clock| read.contains(clock)).collect();
        Ok(ClocksRead { clocks, ..latest })
    }

    async fn stall(
        &self,
        server: Vec<u32>,
        function: FunctionPattern,
        within: Duration,
    ) -> anyhow::Result<()> {
        let located = locate(server, Some(function)).await?;
        *self.aimed_at.lock() = names(&located);
        self.set_breakpoints(&located, OnHit::Stall).await?;

        let deadline = Instant::now() + within;
        while self.current_stall().await?.is_none() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        self.call::<Vec<u64>>(TracerCommand::ClearBreakpoints).await.map(drop)
    }

    async fn current_stall(&self) -> anyhow::Result<Option<Stall>> {
        let stalled: Option<StalledThread> = self.call(TracerCommand::StalledThread).await?;
        let Some(StalledThread { thread, address, others, stopped }) = stalled else {
            return Ok(None);
        };

        let function = self.aimed_at.lock().get(&address).cloned();
        let function = function.context("a thread is stalled at an unknown address")?;
        Ok(Some(Stall { thread, function, others, stopped }))
    }

    async fn end_stall(&self, late: Duration) -> anyhow::Result<()> {
        if self.current_stall().await?.is_none() {
            return Ok(());
        }

        self.call::<()>(TracerCommand::ResumeOthers).await?;
        sleep(late).await;
        self.call(TracerCommand::ResumeStalled).await
    }

    async fn record(&self, server: Vec<u32>, time: Duration) -> anyhow::Result<BTreeSet<String>> {
        ensure!(!server.is_empty(), "none of its processes listens on its client port");
        let located = locate(server, None).await?;

        self.set_breakpoints(&located, OnHit::Continue).await?;
        sleep(time).await;
        let hits: Vec<u64> = self.call(TracerCommand::ClearBreakpoints).await?;

        let names = names(&located);
        Ok(hits.iter().filter_map(|address| names.get(address).cloned()).collect())
    }

    async fn set_breakpoints(&self, located: &[Located], on_hit: OnHit) -> anyhow::Result<()> {
        for Located { pid, functions } in located {
            for batch in functions.chunks(BREAKPOINTS_AT_ONCE) {
                let addresses = batch.iter().map(|(address, _)| *address).collect();
                let command = TracerCommand::SetBreakpoints { pid: *pid, addresses, on_hit };
                self.call::<()>(command).await?;
            }
        }
        Ok(())
    }

    async fn call<T: DeserializeOwned>(&self, call: TracerCommand) -> anyhow::Result<T> {
        let answer = timeout(CALL_TIMEOUT, self.channel.call(call)).await;
        answer
            .with_context(|| format!("a tracer did not respond for {} s", CALL_TIMEOUT.as_secs()))?
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        // It may have exited already, but its ID cannot be reused before the wait.
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

/// Finds functions in the processes of a server. Reading a large program takes up to seconds.
async fn locate(
    server: Vec<u32>,
    pattern: Option<FunctionPattern>,
) -> anyhow::Result<Vec<Located>> {
    let in_all =
        move || server.iter().map(|pid| functions::locate(*pid, pattern.as_ref())).collect();
    tokio::task::spawn_blocking(in_all).await?
}

fn names(located: &[Located]) -> BTreeMap<u64, String> {
    located.iter().flat_map(|process| process.functions.iter().cloned()).collect()
}

/// Turns the report of a tracer into the failure of its channel.
struct Failures;

impl Observer<TracerCommand> for Failures {
    type Report = Failed;

    fn report(
        &mut self,
        _: &Arc<Channel<TracerCommand>>,
        why: Failed,
        _: Vec<u8>,
    ) -> anyhow::Result<()> {
        bail!(why.0)
    }

    fn closed(self, _: io::Error) -> String {
        "was it killed? The kernel then kills the node too".to_string()
    }
}
