//! The client for stores without an HTTP API. A driver is an external program that reads operations
//! and writes answers as JSON lines. Many requests can be in flight, and answers can come in any
//! order:
//!
//! ```text
//! > {"id":7,"node":"127.1.2.3:7001","timeout_ms":1000,"write":{"key":"r0","value":3}}
//! < {"id":7,"ok":true}    or {"id":7,"failed":"not leader"}    or {"id":7,"unknown":"timeout"}
//! ```
//!
//! docs/drivers.md has the protocol. A protocol violation makes the outcome unknown and is blamed
//! on the driver. The contents of a successful answer are attributed to the store.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use serde::Serialize;
use serde_json::{Value as Json, json};
use splitbrain_workloads::operation::{Consistency, NodeId, Op, Outcome, Reason, queue};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use super::answer::{Answer, malformed};
use crate::results::secret;
use crate::store::description::request::Response;
use crate::store::program::program_of;
use crate::store::{Child, Client, Launcher, RequestError, Topology};

/// Extra time after a request's timeout, in which the driver can still report `unknown`.
const GRACE: Duration = Duration::from_millis(250);

/// The maximum length of an answer. Listing a large set takes a few megabytes, and a runaway driver
/// must not exhaust the memory.
const LINE_MAX: u64 = 64 << 20;

/// The number of consecutive unanswered requests that makes a driver broken. A busy machine causes
/// one or two.
const SILENCES_MAX: u64 = 20;

/// A running driver, shared by all clients of a run.
pub struct Driver {
    process: Box<dyn Child>,
    /// The FIFOs for its standard input and output.
    pipes: [PathBuf; 2],
    requests: tokio::sync::Mutex<pipe::Sender>,
    waiting: Mutex<HashMap<u64, oneshot::Sender<Json>>>,
    next: AtomicU64,
    /// With `urls`: the connection string for each address that a request can name.
    urls: Mutex<HashMap<SocketAddr, String>>,
    /// The number of consecutive requests that it did not answer in time.
    silences: AtomicU64,
    /// Its first protocol violation.
    fault: Mutex<Option<String>>,
    /// The task that reads answers. It never sees end-of-file, because we also hold the FIFO open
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
        let (input, output) = (directory.join("driver.in"), directory.join("driver.out"));
        for pipe in [&input, &output] {
            std::fs::remove_file(pipe).ok();
            mkfifo(pipe, Mode::S_IRWXU)
                .with_context(|| format!("cannot make {}", pipe.display()))?;
        }
        // Open both ends, so that neither side blocks in open(2).
        let open = || pipe::OpenOptions::new().read_write(true).clone();
        let requests = open().open_sender(&input).context("cannot open a pipe")?;
        let from = open().open_receiver(&output).context("cannot open a pipe")?;
        // A shell would not look for the program in splitbrain's own directory.
        let program = program_of(&argv[0]).map_or(argv[0].clone(), |at| at.display().to_string());
        // A connection string can name a certificate by a path that is relative to the user's directory.
        let cwd =
            format!("SPLITBRAIN_CWD={}", std::env::current_dir().unwrap_or_default().display());
        let shell = ["env", &cwd, "sh", "-c", "exec \"$@\" <driver.in >driver.out", "sh", &program];
        let argv = [&shell.map(str::to_string), &argv[1..]].concat();
        let process = launcher.spawn(&argv, &directory, &directory.join("driver.log")).await?;
        let pipes = [input, output];
        let (started, driver) = oneshot::channel::<std::sync::Weak<Driver>>();
        let reader = tokio::spawn(async move {
            let Ok(driver) = driver.await else { return };
            let mut from = BufReader::new(from);
            let mut line = Vec::new();
            while let Ok(1..) = (&mut from).take(LINE_MAX).read_until(b'\n', &mut line).await {
                let Some(driver) = driver.upgrade() else { return };
                driver.dispatch(String::from_utf8_lossy(&line).trim_end());
                line.clear();
            }
        });
        let driver = Arc::new(Driver {
            process,
            pipes,
            requests: tokio::sync::Mutex::new(requests),
            waiting: Mutex::default(),
            next: AtomicU64::new(1),
            urls: Mutex::default(),
            silences: AtomicU64::new(0),
            fault: Mutex::default(),
            reader: reader.abort_handle(),
        });
        started.send(Arc::downgrade(&driver)).ok();
        Ok(driver)
    }

    /// Returns a client of the node at `address` that follows no redirects. `limit` is the timeout
    /// of an operation.
    pub fn client(self: &Arc<Self>, address: SocketAddr, limit: Duration) -> Box<dyn Client> {
        let driver = self.clone();
        Box::new(DriverClient {
            driver,
            address,
            nodes: None,
            limit,
            last: None,
            by: None,
            seen: 0,
        })
    }

    /// Makes the driver connect to `url` for the requests that name `address`, which then only tells
    /// its clients apart.
    pub fn route(&self, address: SocketAddr, url: String) {
        self.urls.lock().expect("no holder of this lock panics").insert(address, url);
    }

    /// Returns the connection string that [`Driver::route`] has set for an address.
    pub fn url_of(&self, address: SocketAddr) -> Option<String> {
        self.urls.lock().expect("no holder of this lock panics").get(&address).cloned()
    }

    /// Sends a request without parameters, such as `prepare`. The error is the driver's reason.
    pub async fn carry_out(
        &self,
        address: SocketAddr,
        what: &str,
        limit: Duration,
    ) -> Result<(), String> {
        let Some(answer) = self.exchange(address, json!({ what: {} }), limit).await else {
            return Err(self
                .fault()
                .map_or("no answer".into(), |why| format!("the driver is broken: {why}")));
        };
        if answer["ok"] == true {
            return Ok(());
        }

        let reason = answer["failed"].as_str().or(answer["unknown"].as_str());
        Err(reason.map_or_else(|| excerpt(&answer.to_string()), secret::masked))
    }

    /// Returns the process ID, by which the proxies recognize the driver's connections.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    fn dispatch(&self, line: &str) {
        let answer: Option<Json> = serde_json::from_str(line).ok();
        let id = answer.as_ref().and_then(|answer| answer.get("id")?.as_u64());
        let (Some(answer), Some(id)) = (answer, id) else {
            return self.blame(format!("it wrote a line that is no answer: {}", excerpt(line)));
        };
        let waiting = self.waiting.lock().expect("no holder of this lock panics").remove(&id);
        match waiting {
            // The caller may have timed out and dropped its receiver.
            Some(caller) => drop(caller.send(answer)),
            None if id < self.next.load(Ordering::Relaxed) => {}
            None => self
                .blame(format!("it answered a request that it was never given: {}", excerpt(line))),
        }
    }

    fn blame(&self, what: String) {
        self.fault.lock().expect("no holder of this lock panics").get_or_insert(what);
    }

    /// Returns how the driver exited or violated the protocol, if it did.
    pub fn fault(&self) -> Option<String> {
        let fault = self.fault.lock().expect("no holder of this lock panics").clone();
        let ended = || Some(format!("it ended by itself ({})", self.process.exit_status()?));
        ended().or(fault)
    }

    /// Kills the driver.
    pub async fn stop(&self) {
        self.process.kill().await;
        // A leftover FIFO would block any program that reads the run directory.
        for pipe in &self.pipes {
            std::fs::remove_file(pipe).ok();
        }
    }

    /// Sends a request that is no operation, such as `status`. The error quotes an unsuccessful
    /// answer.
    pub(crate) async fn query(
        &self,
        address: SocketAddr,
        what: &str,
        parameters: Json,
        limit: Duration,
    ) -> Result<Response, RequestError> {
        let Some(answer) = self.exchange(address, json!({ what: parameters }), limit).await else {
            return Err(match self.process.exit_status() {
                Some(status) => RequestError::Permanent(format!("the driver has ended ({status})")),
                None => RequestError::Transient("the driver did not answer".to_string()),
            });
        };
        let text = answer.to_string();
        match answer["ok"].as_bool() {
            Some(true) => Ok(Response::new(200, text)),
            _ => Err(RequestError::Transient(format!("the driver answered {}", excerpt(&text)))),
        }
    }

    /// Sends a request, and waits for the answer until shortly after `limit`.
    async fn exchange(&self, address: SocketAddr, what: Json, limit: Duration) -> Option<Json> {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let mut request = what;
        request["id"] = id.into();
        request["node"] = address.to_string().into();
        if let Some(url) = self.url_of(address) {
            request["url"] = url.into();
        }
        request["timeout_ms"] = (limit.as_millis() as u64).into();
        let (caller, answer) = oneshot::channel();
        self.waiting.lock().expect("no holder of this lock panics").insert(id, caller);
        let asking = async {
            // A write of up to PIPE_BUF bytes is atomic (pipe(7)), so a timeout leaves no partial
            // line. A write error is ignored: a driver that has exited is detected by the timeout.
            self.requests.lock().await.write_all(format!("{request}\n").as_bytes()).await.ok();
            answer.await
        };
        let Ok(Ok(answer)) = tokio::time::timeout(limit + GRACE, asking).await else {
            self.waiting.lock().expect("no holder of this lock panics").remove(&id);
            if self.silences.fetch_add(1, Ordering::Relaxed) + 1 == SILENCES_MAX {
                self.blame(format!("it answered none of {SILENCES_MAX} requests in a row"));
            }
            return None;
        };
        self.silences.store(0, Ordering::Relaxed);
        Some(answer)
    }

    /// Executes one operation at the address of a node or a proxy. `is_final` marks a final read,
    /// which needs the newest value.
    pub async fn ask(
        &self,
        address: SocketAddr,
        op: &Op,
        is_final: bool,
        limit: Duration,
    ) -> Outcome {
        self.outcome(op, self.answer(address, None, op, is_final, 0, limit).await)
    }

    async fn answer(
        &self,
        address: SocketAddr,
        nodes: Option<&[DriverNode]>,
        op: &Op,
        is_final: bool,
        seen: u64,
        limit: Duration,
    ) -> Option<Json> {
        let encoded = queue::encoded(op);
        let sent = encoded.as_ref().unwrap_or(op);
        let mut request = match sent {
            // The values that the client saw are for the checker only.
            Op::WriteSiblings { key, value, seen } => {
                let context = Some(&seen.context).filter(|context| !context.is_empty());
                json!({ "write-siblings": { "key": key, "value": value, "context": context } })
            }
            Op::Read { key, consistency: Consistency::Session } => {
                json!({ "read": { "key": key, "consistency": { "session": seen } } })
            }
            sent => serde_json::to_value(sent).expect("an operation is plain data"),
        };
        if let Some(parameters) = request.as_object_mut().and_then(|op| op.values_mut().next())
            && is_final
            && parameters.get("consistency").is_none()
        {
            parameters["final"] = true.into();
        }
        if let Some(nodes) = nodes {
            request["nodes"] = json!(nodes);
        }
        self.exchange(address, request, limit + op.wait()).await
    }

    fn outcome(&self, op: &Op, answer: Option<Json>) -> Outcome {
        let Some(mut answer) = answer else {
            return Outcome::Info(Reason::new("driver-silent"));
        };
        let text = answer.to_string();
        let mut take = |name: &str| answer.as_object_mut().and_then(|map| map.remove(name));
        take("id");
        take("seen");
        take("by");
        let is_no_replica = take("no_replica") == Some(Json::Bool(true));
        let reason = |why: &Json| Reason::new(secret::masked(why.as_str().unwrap_or("not-told")));
        let outcome = match ["ok", "failed", "unknown", "malformed"].map(take) {
            _ if is_no_replica => {
                op.is_local().then(|| Outcome::Fail(Reason::new(Reason::NO_REPLICA)))
            }
            [Some(Json::Bool(true)), None, None, None] => {
                serde_json::from_value::<Answer>(answer).ok().map(|parts| parts.outcome(op, &text))
            }
            [None, Some(why), None, None] => Some(Outcome::Fail(reason(&why))),
            [None, None, Some(why), None] => Some(Outcome::Info(reason(&why))),
            [None, None, None, Some(Json::String(text))] => Some(malformed(&text)),
            _ => None,
        };
        outcome.unwrap_or_else(|| {
            self.blame(format!("it answered {} to `{op}`", excerpt(&text)));
            Outcome::Info(Reason::new("driver-broken"))
        })
    }
}

/// Returns the beginning of a line with secrets masked, for messages.
fn excerpt(line: &str) -> String {
    format!("{:.300}", secret::masked(line))
}

/// An item of `nodes` in a request, with which a driver follows redirects.
#[derive(Debug, Serialize)]
pub(crate) struct DriverNode {
    name: NodeId,
    /// The addresses by which the store may refer to the node.
    addresses: BTreeSet<SocketAddr>,
    /// The address at which this client reaches the node.
    proxy: SocketAddr,
}

impl DriverNode {
    /// Returns an item for each of a client's routes.
    pub(crate) fn table(
        topology: &Topology,
        routes: &BTreeMap<NodeId, SocketAddr>,
    ) -> Vec<DriverNode> {
        let item = |(&name, &proxy): (&NodeId, &SocketAddr)| {
            let at = &topology.nodes[&name];
            let named = at.ports.values().flat_map(|port| [port.listen, port.advertised]);
            let addresses =
                [at.client, at.peer].into_iter().chain(at.advertised).chain(named).collect();
            DriverNode { name, addresses, proxy }
        };
        routes.iter().map(item).collect()
    }
}

/// One logical client of a driver.
pub(crate) struct DriverClient {
    pub(crate) driver: Arc<Driver>,
    pub(crate) address: SocketAddr,
    /// `None` unless the driver follows redirects.
    pub(crate) nodes: Option<Vec<DriverNode>>,
    pub(crate) limit: Duration,
    /// The node that the last answer names in `by`.
    pub(crate) by: Option<NodeId>,
    /// The driver's answer to the last operation.
    pub(crate) last: Option<Json>,
    /// The highest position in this client's answers. Session reads send it back.
    pub(crate) seen: u64,
}

#[async_trait]
impl Client for DriverClient {
    async fn call(&mut self, op: &Op) -> Outcome {
        self.ask(op, false).await
    }

    async fn call_final(&mut self, op: &Op) -> Outcome {
        self.ask(op, true).await
    }

    fn redirected_to(&self) -> Option<NodeId> {
        self.by
    }

    fn last_answer(&self) -> String {
        self.last.as_ref().map_or("nothing".to_string(), |answer| excerpt(&answer.to_string()))
    }
}

impl DriverClient {
    async fn ask(&mut self, op: &Op, is_final: bool) -> Outcome {
        let nodes = self.nodes.as_deref();
        self.last =
            self.driver.answer(self.address, nodes, op, is_final, self.seen, self.limit).await;
        let seen = self.last.as_ref().and_then(|answer| answer["seen"].as_u64());
        self.seen = self.seen.max(seen.unwrap_or(0));
        let by = self.last.as_ref().and_then(|answer| answer.get("by")).filter(|by| !by.is_null());
        let mut names = nodes.unwrap_or_default().iter().map(|node| node.name);
        self.by = by.and_then(|by| names.find(|name| *by == json!(name)));
        if let (Some(by), None) = (by, self.by) {
            self.driver
                .blame(format!("it answered `{op}` with \"by\":{by}, which is no name in `nodes`"));
            return Outcome::Info(Reason::new("driver-broken"));
        }
        self.driver.outcome(op, self.last.clone())
    }
}
