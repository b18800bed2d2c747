//! What every command that starts clusters needs around them: reapers before any thread, a
//! runtime, an ear for signals, and the certainty at the end that nothing is left.

use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use splitbrain_reports::judge::ExitCode;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::{Ended, Failure, say};
use crate::testbed::host::local::process::{Processes, Reaper};
use crate::testbed::host::local::process_table::ProcessTable;

/// Does some work with so many lanes, each with processes of its own, and cleans up after it.
///
/// What can be refused is refused by `prepare`, which starts no cluster and leaves nothing: a signal
/// that comes meanwhile ends the command at once.
///
/// # Errors
///
/// Those of both, and when processes cannot be started or may be left behind.
pub(super) fn with<P, W>(lanes: u16, prepare: impl FnOnce() -> Result<P, Failure>, work: W) -> Ended
where
    W: AsyncFnOnce(P, &[Arc<Processes>], &Stop) -> Ended,
{
    // Before any thread exists: whatever ends this process, the reapers outlive it for as long as
    // it takes to end all that was started.
    let reapers: Result<Vec<Reaper>, _> = (0..lanes).map(|_| Reaper::start()).collect();
    let reapers = reapers.context("cannot start the process that supervises the nodes")?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(usize::from(lanes.max(2)))
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(async {
        let stop = Stop::listen().context("cannot listen for signals")?;
        let talking: Result<Vec<Processes>, _> =
            reapers.into_iter().map(Reaper::into_async).collect();
        let lanes: Vec<Arc<Processes>> = talking
            .context("cannot connect to the process that supervises the nodes")?
            .into_iter()
            .map(Arc::new)
            .collect();
        let prepared = prepare();
        stop.heals_from_now_on();
        let ended = match prepared {
            Ok(prepared) => work(prepared, &lanes, &stop).await,
            Err(failure) => Err(failure),
        };
        for processes in &lanes {
            processes.shutdown().await.context("some processes of the run may still be running")?;
        }
        Ok::<_, Failure>(stop.outcome(ended?))
    })
}

/// Requests to end early. Before there is a cluster the first one ends the command. Later it is
/// answered with heals, a judgement of what there is and a report, and the second ends everything at
/// once.
pub(super) struct Stop {
    asked: watch::Receiver<bool>,
    state: Arc<Mutex<State>>,
    insisted: watch::Receiver<bool>,
}

#[derive(Default)]
struct State {
    /// Whether there may be something to heal and to report.
    at_work: bool,
    /// The code of the latest request.
    code: Option<ExitCode>,
}

impl Stop {
    fn listen() -> std::io::Result<Stop> {
        let (ask, asked) = watch::channel(false);
        let (insist, insisted) = watch::channel(false);
        let state = Arc::new(Mutex::new(State::default()));
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hang_up = signal(SignalKind::hangup())?;
        let seen = state.clone();
        tokio::spawn(async move {
            loop {
                let code = tokio::select! {
                    _ = interrupt.recv() => ExitCode::Interrupted,
                    _ = terminate.recv() => ExitCode::Terminated,
                    _ = hang_up.recv() => ExitCode::Terminated,
                };
                let mut state = seen.lock().expect("no holder of this lock panics");
                if !state.at_work {
                    end_at_once(code);
                }
                match state.code.replace(code) {
                    None => {
                        say(
                            "stopping: healing and checking what was recorded; Ctrl-C again stops \
                             at once",
                        );
                        ask.send_replace(true);
                    }
                    Some(_) => {
                        insist.send_replace(true);
                    }
                }
            }
        });
        Ok(Stop { asked, state, insisted })
    }

    /// From now on a request does not end the command at once.
    fn heals_from_now_on(&self) {
        self.state.lock().expect("no holder of this lock panics").at_work = true;
    }

    /// Becomes true with the first request.
    pub(super) fn asked(&self) -> watch::Receiver<bool> {
        self.asked.clone()
    }

    /// The end of some work; `None` when it was left where it was, on a second request.
    pub(super) async fn unless_insisted<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut insisted = self.insisted.clone();
        tokio::select! {
            ended = work => Some(ended),
            Ok(_) = insisted.wait_for(|insisted| *insisted) => None,
        }
    }

    /// The code of the command: an interrupt masks no proven violation.
    pub(super) fn outcome(&self, code: ExitCode) -> ExitCode {
        let state = self.state.lock().expect("no holder of this lock panics");
        match (state.code, code) {
            (Some(_), ExitCode::Fail) | (None, _) => code,
            (Some(signal), _) => signal,
        }
    }
}

/// Ends the command while it is being prepared. The programs that it has asked what they are, and the
/// reapers, which have nothing to do yet, are ended with it.
fn end_at_once(code: ExitCode) -> ! {
    for child in ProcessTable::read().children(std::process::id()) {
        // One that has ended by itself is as good.
        kill(Pid::from_raw(child.pid as i32), Signal::SIGKILL).ok();
    }
    say("stopped before anything was started");
    std::process::exit(code as i32)
}
