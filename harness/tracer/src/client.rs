//! The harness's end of the channel to one node's tracer.
//!
//! For example, to stall a thread, we look up the function's addresses, ask the tracer to set
//! breakpoints there, and poll until a thread hits one.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::functions::{self, FunctionPattern, Located};
use super::message::{Failed, StalledThread, TracerCommand};
use super::{ClockKind, Skew, TRACER, WRAPPER};
use crate::channel::{Channel, Observer};

/// The timeout for a call, which usually takes a millisecond.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How often we check whether a thread has hit a breakpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The maximum number of breakpoints per call. We limit it because stopped threads have to wait
/// while the tracer sets them.
const BREAKPOINTS_AT_ONCE: usize = 500;

/// The evidence for a clock fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClocksRead {
    /// The current clock skew.
    pub skew: Skew,
    /// The clocks that the server has read since the skew was set.
    pub clocks: Vec<ClockKind>,
    /// The clocks that any of the node's programs has read since then, or `None` if we can't see
    /// what the server reads.
    pub by_any_program: Option<Vec<ClockKind>>,
    /// A source such as `/proc/uptime` from which the node has read a skewed clock's real value,
    /// bypassing the skew.
    pub unshifted: Option<String>,
}

/// A thread that is stopped at a function's entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The thread's ID.
    pub thread: u32,
    /// The function's full name.
    pub function: String,
    /// How many other threads the stalled process has.
    pub others: usize,
    /// How many of the other threads the kernel reports as stopped. The rest are blocked in the
    /// kernel, and will stop before they return from it.
    pub stopped: usize,
}

/// Checks that this machine lets us trace a process.
pub fn check_machine() -> anyhow::Result<()> {
    #[cfg(target_arch = "x86_64")]
    return super::x86_64::check_machine();

    #[cfg(not(target_arch = "x86_64"))]
    anyhow::bail!("the tracer supports only x86-64, and this is {}", std::env::consts::ARCH)
}

/// A tracer process. Dropping this kills the tracer, along with everything that it traces.
pub struct Tracer {
    process: Child,
    channel: Arc<Channel<TracerCommand>>,
    /// The functions that the latest stall targets, by address.
    aimed_at: Mutex<BTreeMap<u64, String>>,
}

impl Tracer {
    /// Starts a node's tracer.
    pub fn start(node: &str) -> anyhow::Result<Tracer> {
        let (ours, theirs) = UnixStream::pair()?;
        let channel =
            Channel::open(format!("the tracer of {node}"), ours, None, Arc::new(Failures))?;

        let process = Command::new("/proc/self/exe")
            .arg0("splitbrain")
            .arg(TRACER)
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // Use a separate process group, so that terminal signals don't reach the tracer.
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start the tracer of {node}"))?;
        Ok(Tracer { process, channel, aimed_at: Mutex::default() })
    }

    /// Wraps a command line, so that its program is traced from the first instruction.
    pub fn wrap(&self, argv: Vec<String>) -> Vec<String> {
        let tracer = self.process.id().to_string();
        let wrapper = ["/proc/self/exe".to_string(), WRAPPER.to_string(), tracer];
        wrapper.into_iter().chain(argv).collect()
    }

    /// Tells the tracer which process is about to run a wrapped command line.
    pub async fn expect(&self, pid: u32) -> anyhow::Result<()> {
        self.call(TracerCommand::Expect(pid)).await
    }

    /// Returns whether a signal or a stall has stopped a process. We can't use `/proc` for this,
    /// because it also shows a process as stopped when it is just waiting for its tracer.
    pub async fn is_stopped(&self, pid: u32) -> bool {
        self.call(TracerCommand::IsStopped(pid)).await.unwrap_or(false)
    }

    /// Returns why the tracer exited, if it did.
    pub fn failure(&self) -> Option<String> {
        self.channel.failure()
    }

    /// Skews the clocks, or resets them. The node doesn't have to be running.
    pub async fn skew(&self, skew: Skew) -> anyhow::Result<()> {
        self.call(TracerCommand::Skew(skew)).await
    }

    /// Loads the function names of `server`, so that a later stall starts on time. This can take
    /// seconds.
    pub async fn read_functions(&self, server: Vec<u32>) {
        // Ignore errors here. If a stall hits this node, it reports them.
        locate(server, None).await.ok();
    }

    /// Returns the clocks that the `server` processes have read since the skew was set.
    pub async fn clocks_read(&self, server: Vec<u32>) -> anyhow::Result<ClocksRead> {
        let mut latest = ClocksRead::default();
        let mut read = Vec::new();
        for pid in server {
            latest = self.call(TracerCommand::ClocksRead(pid)).await?;
            read.append(&mut latest.clocks);
        }

        let clocks = ClockKind::ALL.into_iter().filter(|clock| read.contains(clock)).collect();
        Ok(ClocksRead { clocks, ..latest })
    }

    /// Waits at most `within` until a thread of `server` enters the function, and stalls it there.
    pub async fn stall(
        &self,
        server: Vec<u32>,
        function: FunctionPattern,
        within: Duration,
    ) -> anyhow::Result<()> {
        let located = locate(server, Some(function)).await?;
        *self.aimed_at.lock() = names(&located);
        self.set_breakpoints(&located).await?;

        let deadline = Instant::now() + within;
        while self.current_stall().await?.is_none() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        self.call(TracerCommand::ClearBreakpoints).await
    }

    /// Returns the stalled thread, if there is one.
    pub async fn current_stall(&self) -> anyhow::Result<Option<Stall>> {
        let stalled: Option<StalledThread> = self.call(TracerCommand::StalledThread).await?;
        let Some(StalledThread { thread, address, others, stopped }) = stalled else {
            return Ok(None);
        };

        let function = self.aimed_at.lock().get(&address).cloned();
        let function = function.context("a thread is stalled at an unknown address")?;
        Ok(Some(Stall { thread, function, others, stopped }))
    }

    /// Resumes the other threads now, and the stalled thread after `late`.
    pub async fn end_stall(&self, late: Duration) -> anyhow::Result<()> {
        if self.current_stall().await?.is_none() {
            return Ok(());
        }

        self.call::<()>(TracerCommand::ResumeOthers).await?;
        sleep(late).await;
        self.call(TracerCommand::ResumeStalled).await
    }

    async fn set_breakpoints(&self, located: &[Located]) -> anyhow::Result<()> {
        for Located { pid, functions } in located {
            for batch in functions.chunks(BREAKPOINTS_AT_ONCE) {
                let addresses = batch.iter().map(|(address, _)| *address).collect();
                let command = TracerCommand::SetBreakpoints { pid: *pid, addresses };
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
        // The tracer may have exited already, but its PID can't be reused until we wait for it.
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

/// Finds functions in a server's processes. Reading a large program can take seconds.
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

/// Turns a tracer's report into a channel failure.
struct Failures;

impl Observer for Failures {
    type Report = Failed;

    fn report(&self, why: Failed) -> anyhow::Result<()> {
        bail!(why.0)
    }

    fn closed(&self, _: std::io::Error) -> String {
        "was it killed? The kernel then kills the node too".to_string()
    }
}
