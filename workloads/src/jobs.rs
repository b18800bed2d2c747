//! The `jobs` workload: workers take a job's lease, do the job, and release the lease. Each job
//! must be done exactly once, even though some workers crash while they hold the lease.
//!
//! For example, a worker acquires the lock `j9`, and does job 9 by appending 9 to the list
//! `done-8`, under the job's idempotency key. It then crashes without releasing the lease. Once the
//! lease expires, another worker does the job again under the same key, and the list must still
//! contain 9 only once.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, Reply, Token, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::{Generator, Workload};
use crate::OutOfRange;
use crate::request_keys::Sender;

/// The `jobs` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct JobsSpec {
    /// A lease's time to live in milliseconds, from 100 to 60000.
    pub ttl_ms: u32,
    /// The percentage of workers that crash while they hold a lease, from 1 to 50.
    pub crashes: u8,
}

impl Default for JobsSpec {
    fn default() -> Self {
        JobsSpec { ttl_ms: 400, crashes: 20 }
    }
}

/// The number of jobs that share a list.
const JOBS_PER_LIST: i64 = 4;

/// The maximum number of open jobs, so that an outage leaves no backlog.
const OPEN_MAX: usize = 24;

impl Workload for JobsSpec {
    fn describe(&self) -> String {
        format!("jobs, leases of {} ms, {} % of workers crash", self.ttl_ms, self.crashes)
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[
            ("ttl-ms", self.ttl_ms, 100, 60_000, "a lease must expire within a run"),
            ("crashes", u32::from(self.crashes), 1, 50, "some jobs need a successor, but not most"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![
            Capability::Lock,
            Capability::LockToken,
            Capability::ListAppend,
            Capability::IdempotencyKey,
        ]
    }

    fn kinds(&self) -> Vec<OpKind> {
        vec![OpKind::Acquire, OpKind::Append, OpKind::Release]
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(JobsGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            started: 0,
            open: Vec::new(),
            workers: FxHashMap::default(),
            restarting: None,
        })
    }

    fn final_reads(&self, written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        let jobs = written.iter().filter_map(job_of_lease);
        let lists: BTreeSet<Key> = jobs.map(list_of_job).collect();
        lists.into_iter().map(|key| Op::ReadList { key, consistency }).collect()
    }
}

/// Returns the list that a job appends to. Half of the jobs get their own list. A job can stay open
/// for a long time, and its late append to a shared list could repair a replica that missed the
/// earlier appends.
fn list_of_job(job: Value) -> Key {
    let block = job.0 / JOBS_PER_LIST;
    let first_job = if block % 2 == 0 { block * JOBS_PER_LIST } else { job.0 };
    Key::new(format!("done-{first_job}"))
}

fn job_of_lease(lease: &Key) -> Option<Value> {
    lease.as_str().strip_prefix('j')?.parse().ok().map(Value)
}

fn lease(job: Value) -> Key {
    Key::new(format!("j{job}"))
}

/// What a client is doing, unless it's looking for a job.
#[derive(Clone, Copy)]
enum Worker {
    Acquiring(Value),
    Running(Value, Token),
    Releasing(Value, Token),
    Crashed,
}

struct JobsGenerator {
    spec: JobsSpec,
    random: Stream,
    /// The newest job's number.
    started: i64,
    /// The jobs that no surviving worker has finished.
    open: Vec<Value>,
    workers: FxHashMap<ClientId, Worker>,
    /// The client that got its first operation after a crash, and has not paused yet.
    restarting: Option<ClientId>,
}

impl JobsGenerator {
    /// Chooses either an open job, whose worker may have crashed, or a new job. The more jobs are
    /// open, the less likely we are to start a new one.
    fn choose(&mut self) -> Value {
        let index = self.random.random_range(0..OPEN_MAX);
        if index >= self.open.len() {
            self.started += 1;
            self.open.push(Value(self.started));
            return Value(self.started);
        }
        self.open[index]
    }

    /// Decides whether the worker crashes now. There are two crash points per job, so each gets
    /// half the probability.
    fn crashes(&mut self) -> bool {
        self.random.random_range(0..200) < self.spec.crashes
    }
}

impl Generator for JobsGenerator {
    fn next(&mut self, client: ClientId) -> Option<Op> {
        let worker = self.workers.get(&client).copied();
        Some(match worker {
            Some(Worker::Running(job, _)) => {
                let op = Box::new(Op::Append { key: list_of_job(job), value: job });
                Op::Once { request: Sender::Jobs.key(job.0 as u32), op }
            }
            Some(Worker::Releasing(job, token)) => {
                Op::Release { lock: lease(job), holder: client, token }
            }
            None | Some(Worker::Acquiring(_) | Worker::Crashed) => {
                let job = self.choose();
                if let Some(Worker::Crashed) = self.workers.insert(client, Worker::Acquiring(job)) {
                    self.restarting = Some(client);
                }
                Op::Acquire { lock: lease(job), holder: client, ttl_ms: self.spec.ttl_ms }
            }
        })
    }

    /// A crashed worker stays away until its lease has expired, so it cannot continue as the holder.
    fn pause(&mut self, client: ClientId, _op: &Op) -> Option<Duration> {
        self.restarting.take_if(|restarting| *restarting == client)?;
        Some(Duration::from_millis(u64::from(self.spec.ttl_ms) * 3 / 2))
    }

    fn completed(&mut self, client: ClientId, _op: &Op, outcome: &Outcome) {
        let Some(worker) = self.workers.remove(&client) else { return };
        let next = match (worker, outcome) {
            (_, Outcome::Ok(Reply::Granted { .. } | Reply::Appended)) if self.crashes() => {
                Worker::Crashed
            }
            (Worker::Acquiring(job), Outcome::Ok(Reply::Granted { token })) => {
                Worker::Running(job, *token)
            }
            (Worker::Running(job, token), Outcome::Ok(_)) => {
                self.open.retain(|open| *open != job);
                Worker::Releasing(job, token)
            }
            // After an error the worker gives up, and leaves the job to a successor.
            _ => return,
        };
        self.workers.insert(client, next);
    }
}
