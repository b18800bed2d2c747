//! The load: the clients of a run, the history that they write, and the reasons to stop them early.
//!
//! | module | purpose |
//! |---|---|
//! | [`clients`] | send operations through the proxies, for the load and for the audit |
//! | [`direct_client`] | sends the harness's own probes straight to a node |
//! | [`routing`] | decides which node a client asks |
//! | [`roaming`] | takes sessions to other nodes |
//! | [`retirement`] | keeps the load from overwriting damage |
//! | [`recorder`] | writes the history |
//! | [`live_check`] | judges the history so far, and can end the load at a violation |
//! | [`after_faults`] | ends the load when more of it would not change the result |
//! | [`extension`] | continues the load after the heal until there is enough evidence |
//!
//! This file decides when each client starts its next operation.
//!
//! With a rate the loop is open: arrivals follow a seeded Poisson process, whether or not the store
//! keeps up. An arrival waits for a free client, and that wait counts towards its latency, as in wrk2.
//! An arrival that waits for a whole timeout is shed and counts against availability. Without a rate
//! the loop is closed: every client sends its next operation as soon as it has a response.

pub(crate) mod after_faults;
pub(crate) mod clients;
pub(crate) mod direct_client;
pub(super) mod drive;
mod extension;
pub(crate) mod live_check;
pub(crate) mod recorder;
mod retirement;
mod roaming;
pub(crate) mod routing;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use rand::RngExt;
use splitbrain_history::operation::{ClientId, Op, Outcome};
use splitbrain_history::seed::Stream;
use splitbrain_history::{Micros, Origin};
use splitbrain_testbed::clock::micros;
use splitbrain_workloads::Generator;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::clients::Worker;
use self::roaming::Roaming;
use self::routing::Router;

/// The source of a workload's operations, which all its clients share.
pub(super) type SharedGenerator = Arc<Mutex<Box<dyn Generator + Send>>>;

/// The parameters and clients of the load.
pub(super) struct Load {
    /// The clients. The index of a client is its slot.
    pub workers: Vec<Worker>,
    /// Moves clients to the leader.
    pub router: Arc<Router>,
    /// The source of operations.
    pub generator: SharedGenerator,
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
    /// Runs the clients until `stop` becomes true, then waits for the open operations
    /// to complete or time out. Returns the number of shed arrivals: requests that were due
    /// within the planned `duration`, but found no free client in time.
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

        // Each client is a task that reports when it is free. It then gets a turn, which allows one
        // operation.
        let (reports, mut states) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        let mut turns = Vec::new();
        for (slot, worker) in self.workers.into_iter().enumerate() {
            // A capacity of one is enough, because only a free client gets a turn.
            let (turn, receiver) = mpsc::channel(1);
            turns.push(turn);
            let router = self.router.clone();
            let generator = self.generator.clone();
            tasks.spawn(work(slot, worker, router, generator, receiver, reports.clone()));
        }

        // The count is outside of `dispatch`, which is dropped if the load is stopped.
        let mut shed = 0;
        let dispatch = async {
            match self.rate {
                Some(rate) => {
                    let queue_timeout = self.queue_timeout;
                    let arrivals = Arrivals { rate, random: self.arrivals, queue_timeout, end };
                    open_loop(&turns, &mut states, arrivals, &mut shed).await;
                }
                None => closed_loop(&turns, &mut states).await,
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
            ended.context("a load client crashed")?;
        }
        Ok(shed)
    }
}

/// Runs the client with the index `slot` until the load ends. It `reports` to the dispatcher when it is
/// free, and executes one operation for each turn that it gets back. A turn carries the time for which its
/// request has waited for a free client.
async fn work(
    slot: usize,
    mut worker: Worker,
    router: Arc<Router>,
    generator: SharedGenerator,
    mut turns: mpsc::Receiver<Micros>,
    reports: mpsc::UnboundedSender<WorkerState>,
) {
    // If the dispatcher is gone, `turns` is closed too and ends the loop.
    let report = |state| drop(reports.send(state));
    let mut has_failed = false;
    let mut roaming = Roaming::new(slot, worker.other_nodes());

    loop {
        report(WorkerState::Free(slot));
        let Some(waited) = turns.recv().await else { return };

        // If followers refuse operations, some clients move to the leader: always, or after a failure.
        if let Some(leader) = router.destination(slot, has_failed)
            && let Err(error) = worker.move_to(leader).await
        {
            tracing::warn!("a client cannot move to {leader}: {error:#}");
        }

        let id = worker.id();
        let Some((op, pause)) = next_operation(&generator, id) else {
            // The workload has run out of operations, so the client pauses for the rest of the run.
            worker.pool.recorder.note_exhausted();
            report(WorkerState::Pausing);
            return;
        };
        if let Some(pause) = pause {
            report(WorkerState::Pausing);
            // A pausing client gets no turn, so `recv` returns only when the load ends.
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                _ = turns.recv() => return,
            }
            report(WorkerState::Resumed);
        }

        let outcome = roaming.call(&mut worker, &op, Origin::Load(waited)).await;
        generator.lock().completed(id, &op, &outcome);
        router.observe(worker.node(), &op, &outcome);

        // An unmet condition, such as the mismatch of a compare-and-set, is a proper answer of the node.
        has_failed = matches!(outcome, Outcome::Fail(_)) && !outcome.is_unmet_condition();
        if has_failed {
            router.back_off(slot, worker.node()).await;
        }
    }
}

/// Returns the next operation of a client, and the pause that the workload wants before it.
fn next_operation(generator: &SharedGenerator, client: ClientId) -> Option<(Op, Option<Duration>)> {
    let mut generator = generator.lock();
    let op = generator.next(client)?;
    let pause = generator.pause(client, &op);
    Some((op, pause))
}

/// The arrival process of an open loop.
struct Arrivals {
    /// Arrivals per second.
    rate: u32,
    random: Stream,
    /// The longest time that an arrival waits for a free client.
    queue_timeout: Duration,
    /// The end of the planned duration. Later arrivals are not counted as shed.
    end: Instant,
}

impl Arrivals {
    /// Returns the time until the next arrival, which is exponentially distributed.
    fn gap(&mut self) -> Duration {
        let uniform: f64 = self.random.random();
        Duration::from_secs_f64(-(1.0 - uniform).ln() / f64::from(self.rate))
    }
}

/// Lets requests arrive at random times, however fast the store answers. Each waits in
/// a queue for a free client, or is dropped after `arrivals.queue_timeout` and counted in `shed`. Clients
/// report in `states` when they are free, and get a request through their entry in `turns`.
async fn open_loop(
    turns: &[mpsc::Sender<Micros>],
    states: &mut mpsc::UnboundedReceiver<WorkerState>,
    mut arrivals: Arrivals,
    shed: &mut u64,
) {
    let Arrivals { queue_timeout, end, .. } = arrivals;
    let mut queue = ArrivalQueue::new(turns);
    let mut next_arrival = Instant::now() + arrivals.gap();

    loop {
        // Sleep until a client reports, the next arrival is due, or the oldest one expires.
        let wake_up = match queue.waiting.front() {
            None => next_arrival,
            Some(oldest) => next_arrival.min(*oldest + queue_timeout),
        };
        let mut report = tokio::select! {
            report = states.recv() => report,
            () = tokio::time::sleep_until(wake_up) => None,
        };
        while let Some(state) = report {
            queue.update_client(state);
            report = states.try_recv().ok();
        }

        // Queue the arrivals that are due. Their wait counts from `now` and not from the planned time,
        // because a late timer of the harness is no latency of the store.
        let now = Instant::now();
        while next_arrival <= now {
            next_arrival += arrivals.gap();
            queue.add_arrival(now);
        }

        queue.dispatch(now);
        *shed += queue.shed_expired(now, queue_timeout, end);
    }
}

/// The arrivals of an open loop that wait for a client, and the clients that wait for an arrival.
struct ArrivalQueue<'a> {
    /// The channel to each client, by its slot.
    turns: &'a [mpsc::Sender<Micros>],
    /// The times of the arrivals that have no client yet, the oldest first.
    waiting: VecDeque<Instant>,
    /// The slots of the clients that can start an operation.
    free: VecDeque<usize>,
    /// The number of clients that the workload makes pause.
    pausing: usize,
    /// Each arrival that finds no free client adds `pausing`; at `turns.len()` one arrival is dropped.
    excused: usize,
}

impl<'a> ArrivalQueue<'a> {
    fn new(turns: &'a [mpsc::Sender<Micros>]) -> Self {
        ArrivalQueue {
            turns,
            waiting: VecDeque::new(),
            free: VecDeque::new(),
            pausing: 0,
            excused: 0,
        }
    }

    fn update_client(&mut self, state: WorkerState) {
        match state {
            WorkerState::Free(slot) => self.free.push_back(slot),
            WorkerState::Pausing => self.pausing += 1,
            WorkerState::Resumed => self.pausing -= 1,
        }
    }

    /// Queues an arrival. Of those that find no free client, the share of the pausing clients is dropped
    /// and not counted as shed: it would wait for the workload, not for the store.
    fn add_arrival(&mut self, now: Instant) {
        let finds_no_client = self.free.len() <= self.waiting.len();
        if finds_no_client {
            self.excused += self.pausing;
            if self.excused >= self.turns.len() {
                self.excused -= self.turns.len();
                return;
            }
        }
        self.waiting.push_back(now);
    }

    /// Gives the oldest arrivals to the free clients. If all clients pause, the rest is dropped.
    fn dispatch(&mut self, now: Instant) {
        let served = self.free.len().min(self.waiting.len());
        for (slot, arrived) in self.free.drain(..served).zip(self.waiting.drain(..served)) {
            dispatch_to(self.turns, slot, micros(now - arrived));
        }

        if self.pausing == self.turns.len() {
            self.waiting.clear();
        }
    }

    /// Removes the arrivals that have waited for `timeout`, and counts those from before `end`.
    fn shed_expired(&mut self, now: Instant, timeout: Duration, end: Instant) -> u64 {
        let expired = self.waiting.iter().take_while(|arrived| now - **arrived >= timeout).count();
        self.waiting.drain(..expired).filter(|arrived| *arrived < end).count() as u64
    }
}

/// Gives a turn to every client as soon as it is free.
async fn closed_loop(
    turns: &[mpsc::Sender<Micros>],
    states: &mut mpsc::UnboundedReceiver<WorkerState>,
) {
    while let Some(state) = states.recv().await {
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
    use splitbrain_history::seed::Seed;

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
        let load = open_loop(&turns, &mut states, arrivals, &mut shed);
        tokio::time::timeout(Duration::from_millis(500), load).await.unwrap_err();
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
