//! The harness's end of the reaper's socket. One task reads all reports, matches replies to
//! requests by number, and tracks the state of each process.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use splitbrain_reports::record::ExitCause;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::message::{LINE_LIMIT, Report, Request};
use super::process::{Exit, Owner, ProcessError, TIMEOUT, exit_cause};
use crate::testbed::host::ExitStatus;

/// The callback for every exit.
pub(super) type OnExit = Box<dyn FnMut(Exit) + Send>;

/// The state of one process, as the reaper has reported it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct State {
    pub(super) stopped: bool,
    pub(super) exit: Option<ExitStatus>,
    pub(super) gone: bool,
}

/// The way in which the connection to the reaper ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disconnect {
    /// The reaper confirmed that no process is left.
    Empty,
    /// The socket closed without that confirmation.
    Lost,
}

pub(super) struct Connection {
    pub(super) pid: u32,
    requests: tokio::sync::Mutex<OwnedWriteHalf>,
    next_call: AtomicU64,
    table: Mutex<Table>,
    pub(super) on_exit: Mutex<OnExit>,
    pub(super) ended: watch::Sender<Option<Disconnect>>,
}

#[derive(Default)]
struct Table {
    calls: HashMap<u64, Call>,
    processes: HashMap<u32, (Owner, watch::Sender<State>)>,
    lost: bool,
}

/// A request that has not been answered yet.
struct Call {
    owner: Owner,
    /// The state of a process that is being prepared. It is registered together with the reply, so
    /// that no report about the process is missed.
    state: Option<watch::Sender<State>>,
    answer: oneshot::Sender<Result<u32, String>>,
}

impl Connection {
    /// Starts reading the reports of the reaper with this process ID.
    pub(super) fn open(pid: u32, socket: UnixStream) -> Arc<Connection> {
        let (reports, requests) = socket.into_split();
        let connection = Arc::new(Connection {
            pid,
            requests: tokio::sync::Mutex::new(requests),
            next_call: AtomicU64::new(1),
            table: Mutex::new(Table::default()),
            on_exit: Mutex::new(Box::new(|_| {})),
            ended: watch::Sender::new(None),
        });
        tokio::spawn(listen(Arc::clone(&connection), reports));
        connection
    }

    /// Returns the process groups of all requested processes.
    pub(super) fn started(&self) -> Vec<u32> {
        lock(&self.table).processes.keys().copied().collect()
    }

    /// Returns the commands and drivers that have not exited.
    pub(super) fn commands(&self) -> Vec<u32> {
        let table = lock(&self.table);
        let running = table.processes.iter().filter(|(_, (owner, state))| {
            *owner == Owner::Command && state.borrow().exit.is_none()
        });
        running.map(|(pid, _)| *pid).collect()
    }

    pub(super) async fn call(
        &self,
        owner: Owner,
        operation: &'static str,
        state: Option<watch::Sender<State>>,
        request: impl FnOnce(u64) -> Request,
    ) -> Result<u32, ProcessError> {
        let call = self.next_call.fetch_add(1, Ordering::Relaxed);
        let request = request(call);
        // The reaper would treat a longer line as a protocol error and exit.
        if serde_json::to_vec(&request).map_or(true, |line| line.len() >= LINE_LIMIT) {
            let reason = format!("the request is longer than {LINE_LIMIT} bytes");
            return Err(ProcessError::Refused { owner, operation, reason });
        }
        let (answer, answered) = oneshot::channel();
        {
            let mut table = lock(&self.table);
            if table.lost {
                return Err(ProcessError::ReaperLost);
            }
            table.calls.insert(call, Call { owner, state, answer });
        }
        self.send(&request).await?;
        match timeout(TIMEOUT, answered).await {
            Ok(Ok(Ok(pid))) => Ok(pid),
            Ok(Ok(Err(reason))) => Err(ProcessError::Refused { owner, operation, reason }),
            Ok(Err(_)) => Err(ProcessError::ReaperLost),
            Err(_) => Err(ProcessError::Unconfirmed { owner, operation }),
        }
    }

    pub(super) async fn send(&self, request: &Request) -> Result<(), ProcessError> {
        let mut line = serde_json::to_vec(request).map_err(|_| ProcessError::ReaperLost)?;
        line.push(b'\n');
        let mut requests = self.requests.lock().await;
        requests.write_all(&line).await.map_err(|_| ProcessError::ReaperLost)
    }
}

/// Reads reports until the reaper exits.
async fn listen(connection: Arc<Connection>, reports: OwnedReadHalf) {
    let mut lines = BufReader::new(reports).lines();
    let mut last = Disconnect::Lost;
    while let Ok(Some(line)) = lines.next_line().await {
        match serde_json::from_str(&line) {
            Ok(Report::Empty) => last = Disconnect::Empty,
            Ok(report) => dispatch(&connection, report),
            // Both sides are the same program, so the stream is corrupt and cannot be trusted.
            Err(_) => break,
        }
    }
    let mut table = lock(&connection.table);
    table.lost = true;
    // Dropping the senders wakes all waiters with an error.
    table.calls.clear();
    table.processes.clear();
    connection.ended.send_replace(Some(last));
}

fn dispatch(connection: &Connection, report: Report) {
    let mut table = lock(&connection.table);
    match report {
        Report::Done { call, pid } => {
            if let Some(call) = table.calls.remove(&call) {
                if let Some(state) = call.state {
                    table.processes.insert(pid, (call.owner, state));
                }
                let _ = call.answer.send(Ok(pid));
            }
        }
        Report::Failed { call, error } => {
            if let Some(call) = table.calls.remove(&call) {
                let _ = call.answer.send(Err(error));
            }
        }
        Report::Stopped { pid } => table.update(pid, |state| state.stopped = true),
        Report::Continued { pid } => table.update(pid, |state| state.stopped = false),
        Report::Exited { pid, status, asked } => {
            let owner = table.processes.get(&pid).map(|(owner, _)| *owner);
            // The callback may be slow, and must not block other requests.
            drop(table);
            if let Some(owner) = owner {
                tracing::info!("{owner}: process {pid} has ended ({status})");
                let exit = Exit { owner, pid, status, cause: exit_cause(status, asked) };
                lock(&connection.on_exit)(exit);
            }
            lock(&connection.table).update(pid, |state| state.exit = Some(status));
        }
        Report::Crashed { pid, member, status } => {
            let owner = table.processes.get(&pid).map(|(owner, _)| *owner);
            drop(table);
            if let Some(owner) = owner {
                tracing::info!("{owner}: process {member} has crashed ({status})");
                lock(&connection.on_exit)(Exit {
                    owner,
                    pid: member,
                    status,
                    cause: ExitCause::Crash,
                });
            }
        }
        Report::Gone { pid } => {
            table.update(pid, |state| state.gone = true);
            table.processes.remove(&pid);
        }
        Report::Empty => {}
    }
}

impl Table {
    fn update(&mut self, pid: u32, change: impl FnOnce(&mut State)) {
        if let Some((_, state)) = self.processes.get(&pid) {
            state.send_modify(change);
        }
    }
}

/// Locks a mutex, ignoring poisoning: a panic cannot leave these tables inconsistent.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::NodeId;

    use super::*;

    #[tokio::test]
    async fn no_exit_is_lost_in_a_burst() {
        const PROCESSES: u32 = 3000;
        let (ours, mut reaper) = UnixStream::pair().unwrap();
        let connection = Connection::open(1, ours);
        for pid in 1..=PROCESSES {
            let state = watch::Sender::new(State::default());
            lock(&connection.table).processes.insert(pid, (Owner::Node(NodeId(1)), state));
        }
        let count = Arc::new(AtomicU64::new(0));
        let counter = count.clone();
        *lock(&connection.on_exit) = Box::new(move |_| {
            counter.fetch_add(1, Ordering::Relaxed);
        });
        for pid in 1..=PROCESSES {
            let status = ExitStatus::Code(7);
            let report = Report::Exited { pid, status, asked: false };
            let line = serde_json::to_string(&report).unwrap() + "\n";
            reaper.write_all(line.as_bytes()).await.unwrap();
        }
        drop(reaper);
        connection.ended.subscribe().wait_for(Option::is_some).await.unwrap();
        assert_eq!(count.load(Ordering::Relaxed), u64::from(PROCESSES));
    }
}
