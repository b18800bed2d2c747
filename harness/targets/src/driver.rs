//! A running driver: an external program that reads requests and writes responses as JSON lines.
//! Many requests can be in flight, and responses can arrive in any order:
//!
//! ```text
//! > {"id":7,"node":"127.1.2.3:7001","timeout_ms":1000,"write":{"key":"r0","value":3}}
//! < {"id":7,"ok":true}    or {"id":7,"failed":"not leader"}    or {"id":7,"unknown":"timeout"}
//! ```

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value as Json, json};
use splitbrain_config::Invisible;
use splitbrain_history::operation::{NodeId, Op};
use splitbrain_results::secret;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::description::{Response, pointer};
use crate::launcher::{Child, Launcher};
use crate::program::find_program;
use crate::request_error::RequestError;
use crate::template::Exact;

/// Extra time after a request's timeout, so that the driver can still report `unknown`.
const GRACE: Duration = Duration::from_millis(250);

/// The maximum response length. Listing a large set takes a few megabytes, but a runaway driver
/// must not exhaust our memory.
const LINE_MAX: u64 = 64 << 20;

/// A driver is silent after this many consecutive timeouts, even if it responds to those requests
/// later.
const SILENCES_MAX: u64 = 20;

/// Consecutive requests that a driver did not respond to in time.
#[derive(Clone, Copy)]
struct Silence {
    requests: u64,
    /// When the first of them timed out.
    since: Instant,
}

/// A line that we send to a driver.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Request<'a> {
    pub id: u64,
    pub node: SocketAddr,
    /// The connection string to use instead of `node`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    pub timeout_ms: u64,
    /// Set if the driver follows redirects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<&'a [DriverNode]>,
    /// An object with one field: a client's operation, or a request that the target names.
    #[serde(flatten)]
    #[schemars(with = "Op")]
    pub operation: Json,
}

/// An entry in a request's `nodes` table, which the driver uses to follow redirects.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct DriverNode {
    pub(crate) name: NodeId,
    /// The addresses by which the store may refer to the node.
    pub(crate) addresses: BTreeSet<SocketAddr>,
    /// The address at which this client reaches the node.
    pub(crate) proxy: SocketAddr,
}

/// A running driver, shared by all clients in a run.
pub struct Driver {
    process: Box<dyn Child>,
    /// The FIFOs for the driver's standard input and output.
    pipes: [PathBuf; 2],
    requests: tokio::sync::Mutex<pipe::Sender>,
    /// The callers waiting for a response, by request ID.
    waiting: Mutex<HashMap<u64, oneshot::Sender<Json>>>,
    next_id: AtomicU64,
    /// With `urls`: the connection string for each address that a request can name.
    urls: Mutex<HashMap<SocketAddr, String>>,
    /// The requests that have timed out since the last timely response.
    silence: Mutex<Option<Silence>>,
    /// The driver's first protocol violation.
    fault: Mutex<Option<String>>,
    /// The task that reads responses. It never sees end-of-file, because we also hold the FIFO open
    /// for writing.
    reader: AbortHandle,
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl Driver {
    /// Starts a driver. Its FIFOs and its log are created in `directory`.
    pub async fn start(
        launcher: &dyn Launcher,
        directory: &Path,
        argv: &[String],
    ) -> anyhow::Result<Arc<Driver>> {
        let directory = std::path::absolute(directory)?;
        let input = directory.join("driver.in");
        let output = directory.join("driver.out");
        create_fifo(&input)?;
        create_fifo(&output)?;

        // Open each FIFO for both reading and writing, so that neither we nor the driver block in open(2).
        let open = || pipe::OpenOptions::new().read_write(true).clone();
        let requests = open().open_sender(&input).context("cannot open a pipe")?;
        let answers = open().open_receiver(&output).context("cannot open a pipe")?;

        let command = redirected_command(argv);
        let process = launcher.spawn(&command, &directory, &directory.join("driver.log")).await?;

        // The `Driver` and its reader task refer to each other, so we spawn the task first and then
        // send it the `Driver` through this channel.
        let (started, when_started) = oneshot::channel();
        let reader = tokio::spawn(read_answers(answers, when_started));
        let driver = Arc::new(Driver {
            process,
            pipes: [input, output],
            requests: tokio::sync::Mutex::new(requests),
            waiting: Mutex::default(),
            next_id: AtomicU64::new(1),
            urls: Mutex::default(),
            silence: Mutex::default(),
            fault: Mutex::default(),
            reader: reader.abort_handle(),
        });
        started.send(Arc::downgrade(&driver)).ok();
        Ok(driver)
    }

    /// Makes the driver connect to `url` for requests that name `address`. The address then only
    /// serves to tell the driver's clients apart.
    pub fn route(&self, address: SocketAddr, url: String) {
        self.urls.lock().insert(address, url);
    }

    /// Returns the connection string that [`Driver::route`] set for an address.
    pub fn url_of(&self, address: SocketAddr) -> Option<String> {
        self.urls.lock().get(&address).cloned()
    }

    /// Sends a request without parameters, such as `prepare`. The error is the driver's reason.
    pub async fn carry_out(
        &self,
        address: SocketAddr,
        what: &str,
        limit: Duration,
    ) -> Result<Json, RequestError> {
        let Some(answer) = self.exchange(address, json!({ what: {} }), None, limit).await else {
            return Err(match self.fault() {
                Some(why) => RequestError::Permanent(format!("the driver is broken: {why}")),
                None => RequestError::Transient("no response".to_string()),
            });
        };
        if answer["ok"] == true {
            return Ok(answer);
        }

        let reason = answer["failed"].as_str().or(answer["unknown"].as_str());
        let why = reason.map_or_else(|| excerpt(&answer.to_string()), secret::masked);
        Err(RequestError::Transient(why))
    }

    /// Returns the process ID, by which the proxies recognize the driver's connections.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Passes one line of driver output to the caller that is waiting for it.
    fn dispatch(&self, line: &str) {
        if line.len() as u64 >= LINE_MAX || pointer::selects_too_much(line, "") {
            let limits = "docs/reference/limits.md has the limits";
            return self.blame(format!("it wrote a response that is too large; {limits}"));
        }

        let answer: Json = serde_json::from_str(line).unwrap_or_default();
        let Some(id) = answer["id"].as_u64() else {
            let cause = Invisible::first_in(line).map(|found| format!(", and has {found}"));
            let cause = cause.unwrap_or_default();
            self.blame(format!("it wrote a line that is not a response{cause}: {}", excerpt(line)));
            return;
        };

        let caller = self.waiting.lock().remove(&id);
        if let Some(caller) = caller {
            // The caller may have timed out and dropped its receiver.
            caller.send(answer).ok();
        } else if id >= self.next_id.load(Ordering::Relaxed) {
            self.blame(format!(
                "it responded to a request that it was never given: {}",
                excerpt(line)
            ));
        }
    }

    /// Records a protocol violation. We only keep the first.
    pub(crate) fn blame(&self, what: String) {
        self.fault.lock().get_or_insert(what);
    }

    /// Describes how the driver exited or violated the protocol, if it did.
    pub fn fault(&self) -> Option<String> {
        let fault = self.fault.lock().clone();
        let ended = || Some(format!("it exited unexpectedly ({})", self.process.exit_status()?));
        ended().or(fault)
    }

    /// Returns how long the driver has been silent, if it is.
    pub fn silent_for(&self) -> Option<Duration> {
        let Silence { requests, since } = (*self.silence.lock())?;
        (requests >= SILENCES_MAX).then(|| since.elapsed())
    }

    /// Kills the driver.
    pub async fn stop(&self) {
        self.process.kill().await;
        // A leftover FIFO would block any program that reads the run directory.
        for pipe in &self.pipes {
            std::fs::remove_file(pipe).ok();
        }
    }

    /// Sends a request that isn't a workload operation, such as `status`. On failure, the error
    /// quotes the response.
    pub async fn query(
        &self,
        address: SocketAddr,
        what: &str,
        parameters: Json,
        limit: Duration,
    ) -> Result<Response, RequestError> {
        let Some(answer) = self.exchange(address, json!({ what: parameters }), None, limit).await
        else {
            return Err(match self.process.exit_status() {
                Some(status) => {
                    RequestError::Permanent(format!("the driver has exited ({status})"))
                }
                None => RequestError::Transient("the driver did not respond".to_string()),
            });
        };
        let text = answer.to_string();
        match answer["ok"].as_bool() {
            Some(true) => Ok(Response::new(200, text)),
            _ => Err(RequestError::Transient(format!("the driver returned {}", excerpt(&text)))),
        }
    }

    /// Sends a request, and waits for the response until shortly after `limit`. Returns `None` on
    /// timeout.
    pub(crate) async fn exchange(
        &self,
        address: SocketAddr,
        operation: Json,
        nodes: Option<&[DriverNode]>,
        limit: Duration,
    ) -> Option<Json> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let url = self.url_of(address);
        let timeout_ms = limit.as_millis() as u64;
        let request = json!(Request { id, node: address, url, timeout_ms, nodes, operation });
        let request = serde_json::to_string(&Exact(&request)).expect("plain data");

        let (caller, answer) = oneshot::channel();
        self.waiting.lock().insert(id, caller);
        let asking = async {
            // A write of up to PIPE_BUF bytes is atomic (pipe(7)), so a timeout leaves no partial
            // line. We ignore write errors: if the driver has exited, the timeout detects it.
            self.requests.lock().await.write_all(format!("{request}\n").as_bytes()).await.ok();
            answer.await
        };

        let Ok(Ok(answer)) = tokio::time::timeout(limit + GRACE, asking).await else {
            self.waiting.lock().remove(&id);
            let mut silence = self.silence.lock();
            silence.get_or_insert(Silence { requests: 0, since: Instant::now() }).requests += 1;
            return None;
        };
        *self.silence.lock() = None;
        Some(answer)
    }
}

/// Creates a FIFO, replacing any existing file at that path.
fn create_fifo(path: &Path) -> anyhow::Result<()> {
    std::fs::remove_file(path).ok();
    mkfifo(path, Mode::S_IRWXU).with_context(|| format!("cannot create {}", path.display()))
}

/// Wraps a driver's command line in a shell that connects its input and output to the FIFOs.
fn redirected_command(argv: &[String]) -> Vec<String> {
    // Find the program ourselves, because the shell wouldn't look in splitbrain's own directory.
    let program = find_program(&argv[0]).map_or(argv[0].clone(), |at| at.display().to_string());
    // Pass on the user's directory, because a connection string can name a certificate relative to
    // it.
    let cwd = format!("SPLITBRAIN_CWD={}", std::env::current_dir().unwrap_or_default().display());

    let shell = ["env", &cwd, "sh", "-c", "exec \"$@\" <driver.in >driver.out", "sh", &program];
    [&shell.map(str::to_string), &argv[1..]].concat()
}

/// Reads the driver's output line by line and dispatches it, until the driver is dropped.
async fn read_answers(answers: pipe::Receiver, when_started: oneshot::Receiver<Weak<Driver>>) {
    let Ok(driver) = when_started.await else { return };

    let mut answers = BufReader::new(answers);
    let mut line = Vec::new();
    while let Ok(1..) = (&mut answers).take(LINE_MAX).read_until(b'\n', &mut line).await {
        let Some(driver) = driver.upgrade() else { return };
        driver.dispatch(String::from_utf8_lossy(&line).trim_end());
        line.clear();
    }
}

/// Returns a line's first 300 characters with secrets masked, for error messages.
pub(crate) fn excerpt(line: &str) -> String {
    format!("{:.300}", secret::masked(line))
}
