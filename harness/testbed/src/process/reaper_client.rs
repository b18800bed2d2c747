//! The harness's end of the channel to the reaper. It tracks each process's state.

use std::collections::HashMap;
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use splitbrain_record::ExitCause;
use splitbrain_tracer::channel::{Channel, Observer};
use tokio::sync::watch;
use tokio::time::timeout;

use super::handle::{Exit, ProcessError, Purpose, TIMEOUT, exit_cause};
use super::message::{ReaperCall, Report};
use crate::host::ExitStatus;

/// The callback for every exit.
pub(crate) type OnExit = Box<dyn FnMut(Exit) + Send>;

/// A process's state, as reported by the reaper.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProcessState {
    pub(crate) stopped: bool,
    pub(crate) exit: Option<ExitStatus>,
    /// Whether the whole process group has exited too.
    pub(crate) gone: bool,
}

pub(crate) struct Connection {
    pub(crate) pid: u32,
    channel: Arc<Channel<ReaperCall>>,
    reported: Arc<Reported>,
}

/// What the reaper has reported so far.
struct Reported {
    processes: Mutex<HashMap<u32, Tracked>>,
    on_exit: Mutex<OnExit>,
    /// Whether the reaper has confirmed that no process is left.
    is_empty: AtomicBool,
}

/// A process that was forked and is not gone yet.
struct Tracked {
    purpose: Purpose,
    state: watch::Sender<ProcessState>,
}

impl Connection {
    /// Starts reading reports from the reaper, whose process ID is `pid`.
    pub(crate) fn open(pid: u32, socket: UnixStream) -> io::Result<Arc<Connection>> {
        let reported = Arc::new(Reported {
            processes: Mutex::default(),
            on_exit: Mutex::new(Box::new(|_| {})),
            is_empty: AtomicBool::new(false),
        });
        let channel = Channel::open("the reaper".into(), socket, None, reported.clone())?;
        Ok(Arc::new(Connection { pid, channel, reported }))
    }

    pub(crate) fn on_exit(&self) -> MutexGuard<'_, OnExit> {
        self.reported.on_exit.lock()
    }

    /// Returns the process groups of all requested processes.
    pub(crate) fn started(&self) -> Vec<u32> {
        self.reported.processes.lock().keys().copied().collect()
    }

    /// Returns the commands and drivers that have not exited.
    pub(crate) fn commands(&self) -> Vec<u32> {
        let processes = self.reported.processes.lock();
        let running = processes.iter().filter(|(_, process)| {
            process.purpose == Purpose::Command && process.state.borrow().exit.is_none()
        });
        running.map(|(pid, _)| *pid).collect()
    }

    /// Subscribes to a process's state; `None` if the process is gone.
    pub(crate) fn watch(&self, pid: u32) -> Option<watch::Receiver<ProcessState>> {
        self.reported.processes.lock().get(&pid).map(|process| process.state.subscribe())
    }

    /// Makes a call, and returns the process ID. `purpose` and `operation` are used in errors.
    pub(crate) async fn call(
        &self,
        purpose: Purpose,
        operation: &'static str,
        call: ReaperCall,
    ) -> Result<u32, ProcessError> {
        let Ok(answer) = timeout(TIMEOUT, self.channel.call(call)).await else {
            return Err(ProcessError::Unconfirmed { purpose, operation });
        };

        let reason = match answer {
            Ok(Ok(pid)) => return Ok(pid),
            Ok(Err(refusal)) => refusal,
            Err(_) if self.channel.is_gone() => return Err(ProcessError::ReaperLost),
            Err(error) => error.to_string(),
        };
        Err(ProcessError::Refused { purpose, operation, reason })
    }

    /// Stops the reaper, and returns whether it confirmed that no processes are left.
    pub(crate) async fn end(&self) -> bool {
        self.channel.end();
        self.channel.ended().await;
        self.reported.is_empty.load(Ordering::SeqCst)
    }
}

impl Observer for Reported {
    type Report = Report;

    /// Updates the known process states with a report from the reaper, which starts and supervises
    /// the processes.
    fn report(&self, report: Report) -> anyhow::Result<()> {
        match report {
            Report::Forked { pid, purpose } => {
                let process = Tracked { purpose, state: watch::Sender::default() };
                self.processes.lock().insert(pid, process);
            }
            Report::Stopped { pid } => self.update(pid, |state| state.stopped = true),
            Report::Continued { pid } => self.update(pid, |state| state.stopped = false),
            Report::Exited { pid, status, asked } => {
                // A process that the reaper started leads its own process group, so `pid` names
                // both. `asked` means that a signal from the reaper explains the status.
                self.announce_exit(pid, pid, status, exit_cause(status, asked));
                self.update(pid, |state| state.exit = Some(status));
            }
            // Another process in the group crashed after its parent had exited.
            Report::Crashed { pid: group, member, status } => {
                self.announce_exit(group, member, status, ExitCause::Crash)
            }
            // Unlike `Exited`, this means that the whole process group has exited.
            Report::Gone { pid } => {
                if let Some(process) = self.processes.lock().remove(&pid) {
                    process.state.send_modify(|state| state.gone = true);
                }
            }
            // No children are left, and the reaper is exiting.
            Report::Empty => self.is_empty.store(true, Ordering::SeqCst),
        }
        Ok(())
    }

    fn closed(&self, error: io::Error) -> String {
        // Dropping the senders wakes all waiters with an error.
        self.processes.lock().clear();
        error.to_string()
    }
}

impl Reported {
    fn update(&self, pid: u32, change: impl FnOnce(&mut ProcessState)) {
        if let Some(process) = self.processes.lock().get(&pid) {
            process.state.send_modify(change);
        }
    }

    /// Tells the callback that `pid`, a process in `group`, has exited.
    fn announce_exit(&self, group: u32, pid: u32, status: ExitStatus, cause: ExitCause) {
        let Some(purpose) = self.processes.lock().get(&group).map(|process| process.purpose) else {
            return;
        };
        tracing::info!("{purpose}: process {pid} has exited ({status})");
        self.on_exit.lock()(Exit { purpose, pid, status, cause });
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::sync::atomic::AtomicU64;

    use splitbrain_history::operation::NodeId;
    use splitbrain_tracer::channel::{Message, frame};

    use super::*;

    #[tokio::test]
    async fn no_exit_is_lost_in_a_burst() {
        const PROCESSES: u32 = 3000;
        let (ours, mut reaper) = UnixStream::pair().unwrap();
        let connection = Connection::open(1, ours).unwrap();
        let count = Arc::new(AtomicU64::new(0));
        let counter = count.clone();
        *connection.on_exit() = Box::new(move |_| {
            counter.fetch_add(1, Ordering::Relaxed);
        });
        for pid in 1..=PROCESSES {
            let status = ExitStatus::Code(7);
            let forked = Report::Forked { pid, purpose: Purpose::Node(NodeId(1)) };
            for report in [forked, Report::Exited { pid, status, asked: false }] {
                reaper.write_all(&frame::encode(&Message::Report(report)).unwrap()).unwrap();
            }
        }
        drop(reaper);
        assert!(!connection.end().await);
        assert_eq!(count.load(Ordering::Relaxed), u64::from(PROCESSES));
    }
}
