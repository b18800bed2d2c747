//! Decides when each client starts its next operation.
//!
//! With a rate, we use an open loop: requests arrive according to a seeded Poisson process, whether
//! or not the store keeps up. Each arrival waits for a free client, and that wait counts towards
//! its latency, as in wrk2. For example, if all clients are stuck on a paused node, new arrivals
//! queue up. Any that wait for a whole timeout are shed, and count against availability.
//!
//! Without a rate, we use a closed loop: each client sends its next operation as soon as it gets a
//! response.

use crate::run::loads::operations::readers::Readers;
use crate::run::loads::operations::roaming::Roaming;
use crate::run::loads::operations::routing::Router;
use crate::run::shared::clients::Worker;
use crate::run::shared::workload::SharedGenerator;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use rand::RngExt;
use splitbrain_history::operation::NodeId;
use splitbrain_history::operation::{ClientId, Op, Outcome};
use splitbrain_history::seed::Stream;
use splitbrain_history::{Micros, Origin};
use splitbrain_testbed::clock::micros;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The load's parameters and clients.
pub(super) struct Dispatcher {
    /// The clients. We call a client's index its slot.
    pub workers: Vec<Worker>,
    /// The clients that only read.
    pub readers: Arc<Readers>,
    /// Moves clients to the leader.
    pub router: Arc<Router>,
    /// The source of operations.
    pub generator: SharedGenerator,
    /// Arrivals per second over all clients; `None` for a closed loop.
    pub rate: Option<u32>,
    /// How long an arrival may wait for a free client.
    pub queue_timeout: Duration,
    /// The random stream for the arrival times.
    pub arrivals: Stream,
}

/// A message from a client to the dispatcher.
enum WorkerState {
    /// The client in this slot can start an operation.
    Free(usize),
    /// The workload told the client to pause, possibly until the run ends.
    Pausing,
    /// The pause is over.
    Resumed,
}

impl Dispatcher {
    /// Runs the clients until `stop` becomes true, then waits for in-flight operations to complete
    /// or time out. Returns the number of shed arrivals, which are requests that were due within
    /// the planned `duration` but didn't get a free client in time.
    ///
    /// # Errors
    ///
    /// If a client panicked, since the load then didn't go as planned.
    pub(super) async fn drive(
        self,
        duration: Duration,
        mut stop: watch::Receiver<bool>,
    ) -> anyhow::Result<u64> {
        let end = Instant::now() + duration;

        // Each client is a task that reports when it's free. We then give it a turn, which lets it
        // run one operation.
        let (reports, mut states) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        let mut turns = Vec::new();
        for (slot, worker) in self.workers.into_iter().enumerate() {
            // A capacity of one is enough, because only a free client gets a turn.
            let (turn, receiver) = mpsc::channel(1);
            turns.push(turn);
            let router = self.router.clone();
            let generator = self.generator.clone();
            let readers = self.readers.clone();
            tasks.spawn(work(slot, worker, router, generator, readers, receiver, reports.clone()));
        }

        let mut reader_tasks = JoinSet::new();
        for &node in &self.readers.nodes {
            let readers = self.readers.clone();
            let stop = stop.clone();
            reader_tasks.spawn(async move { readers.read_at(node, stop).await });
        }

        // Keep the count outside `dispatch`, which is dropped when the load stops.
        let mut shed = 0;
        let dispatch = async {
            match self.rate {
                Some(rate) => {
                    let queue_timeout = self.queue_timeout;
                    let arrivals = Arrivals { rate, random: self.arrivals, queue_timeout, end };
                    open_loop(&turns, &mut states, arrivals, &self.router, &mut shed).await;
                }
                None => closed_loop(&turns, &mut states).await,
            }
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => {}
            () = dispatch => {}
        }

        // Closing the channels makes the clients exit once their in-flight operations finish.
        drop(turns);
        while let Some(ended) = tasks.join_next().await {
            ended.context("a load client crashed")?;
        }
        while let Some(ended) = reader_tasks.join_next().await {
            ended.context("a reader crashed")??;
        }
        Ok(shed)
    }
}

/// Runs the client in `slot` until the load ends. The client `reports` to the dispatcher when it's
/// free, and executes one operation for each turn that it gets back. A turn says how long its
/// request waited for a free client.
async fn work(
    slot: usize,
    mut worker: Worker,
    router: Arc<Router>,
    generator: SharedGenerator,
    readers: Arc<Readers>,
    mut turns: mpsc::Receiver<Micros>,
    reports: mpsc::UnboundedSender<WorkerState>,
) {
    // If the dispatcher is gone, `turns` is closed too and ends the loop.
    let report = |state| drop(reports.send(state));
    let mut has_failed = false;
    let mut members = worker.pool.cluster.client_nodes();
    let mut processes = worker.pool.cluster.shared.process_list();
    let mut roaming = Roaming::new(slot, worker.other_nodes());

    loop {
        report(WorkerState::Free(slot));
        let Some(waited) = turns.recv().await else { return };

        if processes.borrow_and_update().has_changed()
            && members != worker.pool.cluster.client_nodes()
        {
            members = worker.pool.cluster.client_nodes();
            spread_over(&members, slot, &mut worker).await;
            roaming = Roaming::new(slot, worker.other_nodes());
        }

        // If followers reject operations, some clients move to the leader, either always or after a
        // failure.
        if let Some(leader) = router.destination(slot, has_failed)
            && let Err(error) = worker.move_to(leader).await
        {
            tracing::warn!("a client cannot move to {leader}: {error:#}");
        }

        let id = worker.id();
        let Some((op, pause)) = next_operation(&generator, id) else {
            // The workload ran out of operations, so the client pauses until the run ends.
            worker.pool.recorder.note_exhausted();
            report(WorkerState::Pausing);
            return;
        };
        if let Some(pause) = pause {
            report(WorkerState::Pausing);
            // A paused client gets no turns, so `recv` only returns when the load ends.
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                _ = turns.recv() => return,
            }
            report(WorkerState::Resumed);
        }

        readers.activity.lock().sent(slot, worker.node(), &op, Instant::now());
        let outcome = roaming.call(&mut worker, &op, Origin::Load(waited)).await;
        readers.activity.lock().completed(slot, &op, &outcome);
        generator.lock().completed(id, &op, &outcome);
        router.observe(worker.node(), &op, &outcome);

        // An unmet condition, such as a compare-and-set mismatch, is a normal response rather than
        // a node failure.
        has_failed = matches!(outcome, Outcome::Fail(_)) && !outcome.is_unmet_condition();
        if has_failed {
            router.back_off(slot, worker.node()).await;
        }
    }
}

/// Moves the client in `slot` after the members have changed. We start with the newest member, in case
/// there are fewer clients than members.
async fn spread_over(members: &[NodeId], slot: usize, worker: &mut Worker) {
    if let Some(&node) = members.iter().rev().cycle().nth(slot)
        && let Err(error) = worker.move_to(node).await
    {
        tracing::warn!("a client cannot move to {node}: {error:#}");
    }
}

/// Returns a client's next operation, and how long the workload wants it to pause first.
fn next_operation(generator: &SharedGenerator, client: ClientId) -> Option<(Op, Option<Duration>)> {
    let mut generator = generator.lock();
    let op = generator.next(client)?;
    let pause = generator.pause(client, &op);
    Some((op, pause))
}

/// The arrival process for an open loop.
struct Arrivals {
    /// Arrivals per second.
    rate: u32,
    random: Stream,
    /// How long an arrival may wait for a free client.
    queue_timeout: Duration,
    /// When the planned duration ends. Later arrivals don't count as shed.
    end: Instant,
}

impl Arrivals {
    /// Returns the time until the next arrival, which is exponentially distributed.
    fn gap(&mut self) -> Duration {
        let uniform: f64 = self.random.random();
        Duration::from_secs_f64(-(1.0 - uniform).ln() / f64::from(self.rate))
    }
}

/// Generates requests at random times, regardless of how fast the store responds. Each request
/// queues for a free client, or is dropped after `arrivals.queue_timeout` and counted in `shed`.
/// Clients report on `states` when they're free, and receive requests on their channel in `turns`.
async fn open_loop(
    turns: &[mpsc::Sender<Micros>],
    states: &mut mpsc::UnboundedReceiver<WorkerState>,
    mut arrivals: Arrivals,
    router: &Router,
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
            () = router.fault_began.notified() => {
                queue.dispatch_to_each_node(router.nodes);
                None
            }
        };
        while let Some(state) = report {
            queue.update_client(state);
            report = states.try_recv().ok();
        }

        // Queue the arrivals that are due. We measure their wait from `now` rather than the planned
        // time, so that a late harness timer doesn't count as store latency.
        let now = Instant::now();
        while next_arrival <= now {
            next_arrival += arrivals.gap();
            queue.add_arrival(now);
        }

        queue.dispatch(now);
        *shed += queue.shed_expired(now, queue_timeout, end);
    }
}

/// Matches an open loop's waiting arrivals with free clients.
struct ArrivalQueue<'a> {
    /// The channel to each client, by its slot.
    turns: &'a [mpsc::Sender<Micros>],
    /// When each waiting request arrived, oldest first.
    waiting: VecDeque<Instant>,
    /// The slots for clients that can start an operation.
    free: VecDeque<usize>,
    /// How many clients the workload has paused.
    pausing: usize,
    /// Tracks when to excuse an arrival. Each arrival that finds no free client adds `pausing`, and
    /// we drop one arrival whenever this reaches `turns.len()`.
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

    /// Queues an arrival. If no client is free, we drop the paused clients' share of the arrivals
    /// without counting them as shed, since they'd be waiting for the workload rather than the
    /// store. For example, if one of four clients is paused, we drop every fourth such arrival.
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

    /// Hands the oldest arrivals to the free clients. If all clients are paused, drops the rest.
    fn dispatch(&mut self, now: Instant) {
        let served = self.free.len().min(self.waiting.len());
        for (slot, arrived) in self.free.drain(..served).zip(self.waiting.drain(..served)) {
            dispatch_to(self.turns, slot, micros(now - arrived));
        }

        if self.pausing == self.turns.len() {
            self.waiting.clear();
        }
    }

    /// Gives an extra turn to a free client at each node. At a low rate, a short fault could
    /// otherwise end before any request runs into it.
    fn dispatch_to_each_node(&mut self, nodes: usize) {
        for node in 0..nodes {
            let started_there = self.free.iter().copied().filter(|slot| slot % nodes == node);
            let Some(slot) = started_there.min() else { continue };
            self.free.retain(|other| *other != slot);
            dispatch_to(self.turns, slot, Micros(0));
        }
    }

    /// Removes arrivals that have waited for `timeout`, and returns how many of them arrived before
    /// `end`.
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

    /// Counts the shed arrivals with four clients that are never free, `pausing` of which are
    /// paused.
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
        let router = Router::new(Default::default(), 1, watch::channel(Default::default()).1);
        let load = open_loop(&turns, &mut states, arrivals, &router, &mut shed);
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
