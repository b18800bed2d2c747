//! What a campaign needs from the machine. The [`Pool`](super::Pool) starts real clusters, and a test
//! can script the results instead.

use std::time::{Duration, Instant};

use super::FinishedJob;
use super::job::Job;
use super::signals::Signals;

/// Executes jobs.
pub trait Executor {
    /// Returns the user's requests to stop early.
    fn signals(&self) -> &Signals;

    /// Returns the current time.
    fn now(&self) -> Instant;

    /// Returns how many jobs the machine will probably have room for.
    fn expected_parallelism(&self) -> usize;

    /// Returns an empty queue. It has room while fewer than `limit` jobs are running, or without a
    /// limit, while the machine has room.
    fn queue(&self, limit: Option<u32>) -> Box<dyn Queue + '_>;
}

/// The jobs that are running.
pub trait Queue {
    /// Returns whether another job can start. An empty queue always has room.
    fn has_room(&self) -> bool;

    /// Starts a job. The queue must have room.
    fn start(&mut self, job: Job);

    /// Waits until one job ends. Returns `None` after `limit`, or if no job is running.
    fn wait(&mut self, limit: Duration) -> anyhow::Result<Option<FinishedJob>>;

    /// Asks all jobs to end early.
    fn stop(&mut self);

    /// Returns whether the jobs were asked to end early, by [`Queue::stop`] or by a signal.
    fn is_stopped(&self) -> bool;
}
