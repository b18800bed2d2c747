//! The load: decides when each client starts its next operation.
//!
//! With a rate the loop is open: arrivals follow a seeded Poisson process, whether or not the store
//! keeps up. An arrival waits for a free client, and that wait counts towards its latency, as in wrk2.
//! An arrival that waits for a whole timeout is shed and counts against availability. Without a rate
//! the loop is closed: every client sends its next operation as soon as it has a response.

pub(crate) mod after_faults;
pub(crate) mod clients;
pub(crate) mod direct_client;
pub(crate) mod live_check;
pub(crate) mod recorder;
pub(crate) mod routing;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use rand::RngExt;
use splitbrain_workloads::history::{Micros, Origin};
use splitbrain_workloads::operation::Outcome;
use splitbrain_workloads::seed::Stream;
use splitbrain_workloads::workload::Generator;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::clients::Worker;
use self::routing::Router;
use crate::testbed::clock::micros;

/// The parameters and clients of the load.
pub(super) struct Load {
    /// The clients. The index of a client is its slot.
    pub workers: Vec<Worker>,
    /// Moves clients to the leader.
    pub router: Arc<Router>,
    /// The source of operations.
    pub generator: Arc<Mutex<Box<dyn Generator + Send>>>,
    /// Arrivals per second over all clients; `None` for a closed loop.
    pub rate: Option<u32>,
    /// The longest time that an arrival waits for a free client.
    pub queue_timeout: Duration,
    /// The random stream for the arrival times.
    pub arrivals: Stream,
}

/// A message from a client to the dispatcher.
enum WorkerState {
    /// The client in this slot can start an operation.
    Free(usize),
    /// The workload makes the client pause, possibly for the rest of the run.
    Pausing,
    /// The pause is over.
    Resumed,
}

impl Load {
    /// Runs the clients until `duration` is over or `stop` becomes true, then waits for the open
    /// operations to complete or time out. Returns the number of shed arrivals.
    ///
    /// # Errors
    ///
    /// A client panicked, so the load was not the planned one.
    pub(super) async fn drive(
        self,
        duration: Duration,
        mut stop: watch::Receiver<bool>,
    ) -> anyhow::Result<u64> {
        let end = Instant::now() + duration;
        let (reports, mut states) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        let mut turns = Vec::new();
        for (slot, worker) in self.workers.into_iter().enumerate() {
            // A capacity of one is enough, because only a free client gets a turn.
            let (turn, receiver) = mpsc::channel(1);
            turns.push(turn);
            let (router, generator) = (self.router.clone(), self.generator.clone());
            tasks.spawn(work(slot, worker, router, generator, receiver, reports.clone()));
        }
        let mut shed = 0;
        let dispatch = async {
            match self.rate {
                Some(rate) => {
                    let (random, queue_timeout) = (self.arrivals, self.queue_timeout);
                    let arrivals = Arrivals { rate, random, queue_timeout, end };
                    open_loop(&turns, &mut states, arrivals, &mut shed).await;
                }
                None => closed_loop(&turns, &mut states, end).await,
            }
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => {}
            () = dispatch => {}
        }
        // Closing the channels makes the clients exit after their open operations.
        drop(turns);
        while let Some(ended) = tasks.join_next().await {
            ended.context("a client of the load crashed")?;
        }
        Ok(shed)
    }
}

/// Runs one client: one operation per turn. The value of a turn is the time for which it was
/// queued.
async fn work(
    slot: usize,
    mut worker: Worker,
    router: Arc<Router>,
    generator: Arc<Mutex<Box<dyn Generator + Send>>>,
    mut turns: mpsc::Receiver<Micros>,
    reports: mpsc::UnboundedSender<WorkerState>,
) {
    // If the dispatcher is gone, `turns` is closed too and ends the loop.
    let report = |state| drop(reports.send(state));
    let mut has_failed = false;
    loop {
        report(WorkerState::Free(slot));
        let Some(waited) = turns.recv().await else { return };
        if let Some(leader) = router.destination(slot, has_failed)
            && let Err(error) = worker.move_to(leader).await
        {
            tracing::warn!("a client cannot move to {leader}: {error:#}");
        }
        let id = worker.id();
        let (next, pause) = {
            let mut generator = generator.lock().expect("a generator does not panic");
            let next = generator.next(id);
            let pause = next.as_ref().and_then(|op| generator.pause(id, op));
            (next, pause)
        };
        // The workload has run out of operations.
        let Some(op) = next else { return report(WorkerState::Pausing) };
        if let Some(pause) = pause {
            report(WorkerState::Pausing);
            // A pausing client gets no turn, so `recv` returns only when the load ends.
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                _ = turns.recv() => return,
            }
            report(WorkerState::Resumed);
        }
        let outcome = worker.call(&op, Origin::Load(waited)).await;
        generator.lock().expect("a generator does not panic").completed(id, &op, &outcome);
        router.observe(worker.node(), &op, &outcome);
        has_failed = matches!(outcome, Outcome::Fail(_)) && !outcome.is_unmet_condition();
        if has_failed {
            router.back_off(slot, worker.node()).await;
        }
    }
}

/// The arrival process of an open loop.
struct Arrivals {
    rate: u32,
    random: Stream,
    queue_timeout: Duration,
    end: Instant,
}

impl Arrivals {
    /// Returns the time until the next arrival, which is exponentially distributed.
    fn gap(&mut self) -> Duration {
        let uniform: f64 = self.random.random();
        Duration::from_secs_f64(-(1.0 - uniform).ln() / f64::from(self.rate))
    }
}

/// Assigns a free client to each arrival. After the end it only drains the queue.
async fn open_loop(
    turns: &[mpsc::Sender<Micros>],
    states: &mut mpsc::UnboundedReceiver<WorkerState>,
    mut arrivals: Arrivals,
    shed: &mut u64,
) {
    let Arrivals { queue_timeout, end, .. } = arrivals;
    let mut free = VecDeque::new();
    let mut pausing = 0_usize;
    // Each arrival that finds no free client adds `pausing`; at `turns.len()` one arrival is
    // dropped.
    let mut excused = 0_usize;
    let mut waiting: VecDeque<Instant> = VecDeque::new();
    let mut due = Instant::now() + arrivals.gap();
    while due < end || !waiting.is_empty() {
        let expiry = waiting.front().map(|arrived| *arrived + queue_timeout);
        let next = expiry.into_iter().chain((due < end).then_some(due)).min().unwrap_or(end);
        let mut update = tokio::select! {
            update = states.recv() => update,
            () = tokio::time::sleep_until(next) => None,
        };
        while let Some(state) = update {
            match state {
                WorkerState::Free(slot) => free.push_back(slot),
                WorkerState::Pausing => pausing += 1,
                WorkerState::Resumed => pausing -= 1,
            }
            update = states.try_recv().ok();
        }
        let now = Instant::now();
        while due < end && due <= now {
            due += arrivals.gap();
            if free.len() <= waiting.len() {
                // The pausing clients' share of these arrivals would wait for the workload, not for
                // the store.
                excused += pausing;
                if excused >= turns.len() {
                    excused -= turns.len();
                    continue;
                }
            }
            // The wait counts from `now`, because a late timer of the harness is no latency of the
            // store.
            waiting.push_back(now);
        }
        let served = free.len().min(waiting.len());
        for (slot, arrived) in free.drain(..served).zip(waiting.drain(..served)) {
            dispatch_to(turns, slot, micros(now - arrived));
        }
        if pausing == turns.len() {
            waiting.clear();
        }
        let expired = waiting.iter().take_while(|arrived| now - **arrived >= queue_timeout).count();
        waiting.drain(..expired);
        *shed += expired as u64;
    }
    tokio::time::sleep_until(end).await;
}

/// Gives a turn to every client as soon as it is free.
async fn closed_loop(
    turns: &[mpsc::Sender<Micros>],
    states: &mut mpsc::UnboundedReceiver<WorkerState>,
    end: Instant,
) {
    while let Ok(Some(state)) = tokio::time::timeout_at(end, states.recv()).await {
        if let WorkerState::Free(slot) = state {
            dispatch_to(turns, slot, Micros(0));
        }
    }
}

fn dispatch_to(turns: &[mpsc::Sender<Micros>], slot: usize, waited: Micros) {
    turns[slot].try_send(waited).expect("a client that is free has no turn waiting");
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::seed::Seed;

    use super::*;

    /// Counts the shed arrivals if none of four clients is ever free and `pausing` of them pause.
    async fn shed(pausing: usize) -> u64 {
        let (turns, _receivers): (Vec<_>, Vec<_>) = (0..4).map(|_| mpsc::channel(1)).unzip();
        let (reports, mut states) = mpsc::unbounded_channel();
        (0..pausing).for_each(|_| reports.send(WorkerState::Pausing).unwrap());
        let arrivals = Arrivals {
            rate: 2000,
            random: Seed(1).stream("arrivals"),
            queue_timeout: Duration::from_millis(5),
            end: Instant::now() + Duration::from_millis(100),
        };
        let mut shed = 0;
        open_loop(&turns, &mut states, arrivals, &mut shed).await;
        shed
    }

    #[tokio::test]
    async fn a_pausing_client_excuses_only_its_share_of_the_waiting_arrivals() {
        let (all, with_one_pausing) = (shed(0).await, shed(1).await);
        assert!(
            all / 2 < with_one_pausing && with_one_pausing < all,
            "{with_one_pausing} of {all}"
        );
        assert_eq!(shed(4).await, 0);
    }
}
