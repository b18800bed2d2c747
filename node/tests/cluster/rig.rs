//! A cluster of three real nodes, killed when the test ends.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;

/// Long enough for a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) const NODES: u16 = 3;

pub(crate) struct Cluster {
    pub(crate) address: String,
    pub(crate) profile: Vec<String>,
    pub(crate) dir: TempDir,
    pub(crate) nodes: Vec<Option<Child>>,
}

/// Each cluster gets its own loopback address, so that parallel tests do not collide.
pub(crate) fn address_of_its_own() -> String {
    static NEXT: LazyLock<AtomicU32> = LazyLock::new(|| {
        let nanos = std::time::UNIX_EPOCH.elapsed().expect("a clock").subsec_nanos();
        (nanos ^ std::process::id().rotate_left(13)).into()
    });
    let [_, a, b, c] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    format!("127.{}.{}.{}", 1 + a % 254, b, 1 + c % 254)
}

impl Cluster {
    pub(crate) fn start(profile: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let address = address_of_its_own();
        let profile = profile.iter().map(ToString::to_string).collect();
        let mut cluster =
            Cluster { address, profile, dir, nodes: (0..NODES).map(|_| None).collect() };
        for node in 1..=NODES {
            cluster.start_node(node);
        }
        cluster
    }

    pub(crate) fn start_node(&mut self, node: u16) {
        let peers = (1..=NODES).filter(|peer| *peer != node);
        let peer = |peer| format!("n{peer}={}:{}", self.address, 22000 + peer);
        let peers = peers.flat_map(|one| ["--peer".to_string(), peer(one)]).collect();
        self.start_with(node, peers);
    }

    /// Starts a node that waits to be added.
    pub(crate) fn join_node(&mut self, node: u16) {
        self.start_with(node, vec!["--join".to_string()]);
    }

    pub(crate) fn start_with(&mut self, node: u16, others: Vec<String>) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_splitbrain-node"));
        command
            .args(["--id", &format!("n{node}"), "--cluster", "test"])
            .arg("--data-dir")
            .arg(self.dir.path().join(format!("n{node}")))
            .args(["--client-listen", &format!("{}:{}", self.address, 21000 + node)])
            .args(["--peer-listen", &format!("{}:{}", self.address, 22000 + node)])
            .args(&self.profile)
            .args(others);
        let log = fs::File::options()
            .append(true)
            .create(true)
            .open(self.dir.path().join(format!("n{node}.log")))
            .expect("a log file");
        let child = command.stdout(Stdio::null()).stderr(log).spawn().expect("a node starts");
        if self.nodes.len() < node as usize {
            self.nodes.resize_with(node as usize, || None);
        }
        self.nodes[node as usize - 1] = Some(child);
    }

    pub(crate) fn kill_node(&mut self, node: u16) {
        let mut child = self.nodes[node as usize - 1].take().expect("it runs");
        child.kill().expect("SIGKILL is sent");
        child.wait().expect("it ends");
    }

    pub(crate) fn signal(&self, node: u16, signal: Signal) {
        let child = self.nodes[node as usize - 1].as_ref().expect("it runs");
        kill(Pid::from_raw(child.id() as i32), signal).expect("the signal is sent");
    }

    /// Sends a request, and returns the response's status and body, if one arrives.
    pub(crate) fn ask(&self, node: u16, request: &str, body: &str) -> Option<(u16, Value)> {
        self.ask_with(node, request, "", body)
    }

    /// Like `ask`, with extra `headers` given as complete lines.
    pub(crate) fn ask_with(
        &self,
        node: u16,
        request: &str,
        headers: &str,
        body: &str,
    ) -> Option<(u16, Value)> {
        let address = format!("{}:{}", self.address, 21000 + node);
        let mut stream = TcpStream::connect(address).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(2))).ok()?;
        let length = body.len();
        write!(
            stream,
            "{request} HTTP/1.1\r\nhost: n{node}\r\nconnection: close\r\n\
             splitbrain-timeout-ms: 1500\r\ncontent-length: {length}\r\n{headers}\r\n{body}"
        )
        .ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let status = answer.split(' ').nth(1)?.parse().ok()?;
        let body = answer.split_once("\r\n\r\n")?.1;
        Some((status, serde_json::from_str(body).ok()?))
    }

    pub(crate) fn put(&self, node: u16, key: &str, value: &str) -> bool {
        let body = format!("{{\"value\":\"{value}\"}}");
        let answer = self.ask(node, &format!("PUT /kv/{key}"), &body);
        answer.is_some_and(|(status, _)| status == 200)
    }

    pub(crate) fn get(&self, node: u16, key: &str) -> Option<Value> {
        let (status, body) = self.ask(node, &format!("GET /kv/{key}"), "")?;
        (status == 200).then(|| body["value"].clone())
    }

    /// Retries until the write is acknowledged, because a busy machine can cause elections.
    pub(crate) fn write(&self, node: u16, key: &str, value: &str) {
        self.wait_for("a write to be acknowledged", || self.put(node, key, value).then_some(()));
    }

    /// Retries until the read succeeds.
    pub(crate) fn read(&self, node: u16, key: &str) -> Value {
        self.wait_for("a read", || self.get(node, key))
    }

    /// Retries while the error is temporary.
    pub(crate) fn answer(
        &self,
        node: u16,
        request: &str,
        headers: &str,
        body: &str,
    ) -> (u16, Value) {
        self.wait_for(request, || {
            let answer = self.ask_with(node, request, headers, body);
            answer.filter(|(status, body)| *status < 500 && body["error"] != "not-leader")
        })
    }

    pub(crate) fn status(&self, node: u16) -> Option<Value> {
        self.ask(node, "GET /status", "").map(|(_, body)| body)
    }

    pub(crate) fn statuses(&self) -> Vec<Option<Value>> {
        (1..=NODES).map(|node| self.status(node)).collect()
    }

    /// Waits for a leader other than `not`.
    pub(crate) fn leader_other_than(&self, not: u16) -> u16 {
        self.wait_for("a leader", || {
            (1..=NODES)
                .filter(|node| *node != not)
                .find(|node| self.status(*node).is_some_and(|status| status["role"] == "leader"))
        })
    }

    /// Waits until all nodes follow one leader and have applied the same entries.
    pub(crate) fn wait_until_equal(&self) -> Value {
        self.wait_for("all nodes to be equal", || {
            let statuses: Vec<Value> = self.statuses().into_iter().collect::<Option<_>>()?;
            let same = |field: &str| statuses.iter().all(|one| one[field] == statuses[0][field]);
            let settled = !statuses[0]["leader"].is_null()
                && ["leader", "applied", "last_entry", "epoch"].iter().all(|field| same(field))
                && statuses[0]["applied"] == statuses[0]["last_entry"]["index"];
            settled.then(|| statuses[0].clone())
        })
    }

    /// Like [`Cluster::wait_until_equal`], and returns the leader.
    pub(crate) fn leader_of_equals(&self) -> u16 {
        let status = self.wait_until_equal();
        let name = status["leader"].as_str().and_then(|name| name.strip_prefix('n'));
        name.and_then(|number| number.parse().ok()).expect("the name of a node")
    }

    pub(crate) fn wait_for<T>(&self, what: &str, mut found: impl FnMut() -> Option<T>) -> T {
        let begin = Instant::now();
        loop {
            if let Some(found) = found() {
                return found;
            }
            assert!(
                begin.elapsed() < PATIENCE,
                "waited {PATIENCE:?} for {what}; statuses {:#?}\n{}",
                self.statuses(),
                self.logs()
            );
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    pub(crate) fn logs(&self) -> String {
        let log = |node| fs::read_to_string(self.dir.path().join(format!("n{node}.log")));
        (1..=NODES).map(|node| format!("n{node}:\n{}", log(node).unwrap_or_default())).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.nodes.iter_mut().flatten() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
