//! The worker pool, which every command uses to execute its runs.
//!
//! A [`job`] covers one run, from creating its directory to judging it. The pool also handles
//! process-wide concerns: the [`signals`] that end runs early, and the [`panics`](crate::panics) that keep them
//! from passing.
//!
//! A worker executes one [`Job`] at a time. Each worker has its own reaper, because a reaper
//! reports exits by node ID, and all clusters use the same IDs. The pool owns the async runtime, so
//! callers can use ordinary loops:
//!
//! ```text
//! let mut queue = pool.queue(None);
//! queue.start(job);
//! while queue.wait(TICK)?.is_none() { ... }
//! ```

mod executor;
pub mod job;
pub mod parallelism;
pub mod sandbox;
pub mod signals;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use parking_lot::Mutex;
use splitbrain_history::Micros;
use splitbrain_record::RunRecord;
use splitbrain_results::directory::RunDirectory;
use splitbrain_testbed::clock::micros;
use splitbrain_testbed::process::{Processes, Reaper};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::executor::{Executor, Queue};
use self::job::Job;
use self::parallelism::Parallelism;
use self::signals::Signals;
use crate::suite::plan::PlannedRun;

/// How often a waiting queue checks whether the machine has room for another job.
pub const TICK: Duration = Duration::from_millis(250);

/// The error returned when a second signal aborts the work.
#[derive(Debug, thiserror::Error)]
#[error("aborted by a second signal")]
pub struct Aborted;

/// A fixed number of workers, with the runtime and the signal handlers that they need.
pub struct Pool {
    runtime: Runtime,
    workers: Vec<Arc<Processes>>,
    /// The workers that no queue is using.
    idle: Arc<Mutex<Vec<Arc<Processes>>>>,
    /// How many jobs the machine has room for.
    parallelism: Mutex<Parallelism>,
    /// The user's requests to stop early.
    pub signals: Signals,
}

impl Pool {
    /// Starts a pool. Must be called before any threads are spawned. `notify` shows the user a
    /// message when a signal arrives.
    pub fn start(workers: u32, notify: fn(&str)) -> anyhow::Result<Pool> {
        // No matter how this process ends, the reapers stay alive until they've killed all nodes.
        let reapers = (0..workers)
            .map(|_| Reaper::start())
            .collect::<Result<Vec<Reaper>, _>>()
            .context("cannot start the process that supervises the nodes")?;

        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(processors.min(workers as usize).max(2))
            .enable_all()
            .build()
            .context("cannot start the runtime")?;

        let _context = runtime.enter();
        let signals = Signals::listen(notify).context("cannot listen for signals")?;
        let workers = reapers
            .into_iter()
            .map(|reaper| reaper.into_async().map(Arc::new))
            .collect::<Result<Vec<_>, _>>()
            .context("cannot connect to the process that supervises the nodes")?;
        let idle = Arc::new(Mutex::new(workers.clone()));
        let parallelism = Mutex::new(Parallelism::new(workers.len()));
        Ok(Pool { runtime, workers, idle, parallelism, signals })
    }

    /// Kills all processes that the workers started, and waits until they are gone.
    pub fn shutdown(self) -> anyhow::Result<()> {
        for worker in &self.workers {
            let shutdown = self.runtime.block_on(worker.shutdown());
            shutdown.context("some processes of the run may still be running")?;
        }
        Ok(())
    }

    /// Returns the number of workers.
    pub fn size(&self) -> u32 {
        self.workers.len() as u32
    }

    /// Returns a worker, for commands that start their own processes without a [`Queue`].
    pub fn worker(&self) -> &Arc<Processes> {
        &self.workers[0]
    }

    /// Runs a future to completion, or drops it on the second signal.
    pub fn block_on<T>(&self, work: impl Future<Output = T>) -> Result<T, Aborted> {
        self.signals.make_graceful();
        let mut abort = self.signals.abort.subscribe();
        self.runtime.block_on(async {
            tokio::select! {
                output = work => Ok(output),
                _ = abort.wait_for(|abort| *abort) => Err(Aborted),
            }
        })
    }
}

impl Executor for Pool {
    fn signals(&self) -> &Signals {
        &self.signals
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn expected_parallelism(&self) -> usize {
        self.parallelism.lock().expected()
    }

    fn queue(&self, limit: Option<u32>) -> Box<dyn Queue + '_> {
        let stop = watch::Sender::new(false);
        Box::new(PoolQueue { pool: self, limit, running: JoinSet::new(), stop })
    }
}

/// The jobs that are running on a pool.
struct PoolQueue<'a> {
    pool: &'a Pool,
    limit: Option<u32>,
    running: JoinSet<FinishedJob>,
    /// Asks the running jobs to end early.
    stop: watch::Sender<bool>,
}

/// A worker that is reserved for one job. It returns to the pool when it is dropped.
struct Worker {
    processes: Arc<Processes>,
    idle: Arc<Mutex<Vec<Arc<Processes>>>>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.idle.lock().push(self.processes.clone());
    }
}

/// A job that has ended.
pub struct FinishedJob {
    /// The plan that was executed.
    pub plan: PlannedRun,
    /// The directory with the run's files.
    pub directory: RunDirectory,
    /// The judged run, or the error that prevented writing its directory.
    pub record: anyhow::Result<RunRecord>,
    /// How long the job took, including judging.
    pub took: Micros,
}

impl Queue for PoolQueue<'_> {
    fn wait(&mut self, limit: Duration) -> anyhow::Result<Option<FinishedJob>> {
        let mut interrupt = self.pool.signals.interrupt.subscribe();
        let join = async {
            // On a signal, tell the jobs to stop, and keep waiting.
            tokio::select! {
                joined = self.running.join_next() => return joined,
                _ = interrupt.wait_for(|interrupt| *interrupt) => self.stop.send_replace(true),
            };
            self.running.join_next().await
        };
        let joined =
            self.pool.block_on(async { tokio::time::timeout(limit, join).await.ok().flatten() })?;

        let job = joined.transpose().context("a run crashed")?;
        if let Some(FinishedJob { record: Ok(record), .. }) = &job {
            self.pool.parallelism.lock().learn(record);
        }
        Ok(job)
    }

    fn stop(&mut self) {
        self.stop.send_replace(true);
    }

    fn is_stopped(&self) -> bool {
        *self.stop.borrow()
    }

    fn has_room(&self) -> bool {
        let idle = self.pool.idle.lock().len();
        let running = self.pool.workers.len() - idle;
        let is_allowed = || match self.limit {
            Some(limit) => running < limit as usize,
            None => self.pool.parallelism.lock().allows_another(running),
        };
        (self.running.is_empty() || is_allowed()) && idle > 0
    }

    fn start(&mut self, job: Job) {
        let processes = self.pool.idle.lock().pop().expect("the queue has room");
        let worker = Worker { processes, idle: self.pool.idle.clone() };
        let stop = self.stop.subscribe();

        let task = async move {
            let plan = job.plan.clone();
            let directory = job.directory.clone();
            let began = Instant::now();
            let record = job.execute(worker.processes.clone(), stop).await;
            drop(worker);
            FinishedJob { plan, directory, record, took: micros(began.elapsed()) }
        };
        self.running.spawn_on(task, self.pool.runtime.handle());
    }
}
