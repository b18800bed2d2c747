//! The load: logical clients, each pinned to a node, each with one operation open at a time.
//!
//! With a rate the load is open-loop: arrivals come at the instants the seed says, whether or not the
//! store keeps up. Each takes a free client, or waits for one, and that wait belongs to its latency, as
//! in wrk2. An arrival that has waited as long as an operation may take is shed and counted against
//! availability. Without a rate every client asks as soon as it has its answer. A client never
//! retries; one whose operation ended in the unknown goes on under a new id and on a new connection.

use std::collections::BTreeSet;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::RngExt;
use splitbrain_reports::measure::Window;
use splitbrain_reports::record::Bypass;
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::{ClientId, NodeId, Op, Outcome, Reason};
use splitbrain_workloads::seed::Stream;
use splitbrain_workloads::workload::Generator;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::recorder::Recorder;
use crate::store::{Client, Target, Topology};
use crate::testbed::clock::{Clock, micros};
use crate::testbed::network::ClientProxy;

/// What all clients of a run share.
pub struct Callers {
    /// Who is called.
    pub target: Arc<Target>,
    /// Where its nodes are.
    pub topology: Arc<Topology>,
    /// Where every operation is recorded.
    pub recorder: Arc<Recorder>,
    /// When an operation is given up.
    pub timeout: Duration,
    next: AtomicU32,
    /// The nodes at which an operation succeeded without a byte on its lane.
    bypassed: Mutex<BTreeSet<NodeId>>,
}

impl Callers {
    /// Nobody has called yet.
    pub fn new(
        target: Arc<Target>,
        topology: Arc<Topology>,
        recorder: Arc<Recorder>,
        timeout: Duration,
    ) -> Callers {
        Callers {
            target,
            topology,
            recorder,
            timeout,
            next: AtomicU32::new(0),
            bypassed: Mutex::default(),
        }
    }

    /// The nodes that the driver has reached past the proxies.
    pub(super) fn bypasses(&self) -> Vec<Bypass> {
        let bypassed = self.bypassed.lock().expect("no holder of this lock panics");
        bypassed.iter().map(|node| Bypass::Driver { to: *node }).collect()
    }

    /// A new logical client over a lane.
    /// `others` are its lanes to other nodes, for a target that redirects.
    pub fn caller(self: &Arc<Self>, lane: ClientProxy, others: Vec<ClientProxy>) -> Caller {
        let client = self.connect(&lane, &others);
        Caller { callers: self.clone(), lane, others, id: self.next_id(), client }
    }

    fn connect(&self, lane: &ClientProxy, others: &[ClientProxy]) -> Box<dyn Client> {
        let others = others.iter().map(|other| (other.node(), other.addr())).collect();
        self.target.client(&self.topology, lane.addr(), &others, self.timeout)
    }

    /// The id of a new client.
    pub(super) fn next_id(&self) -> ClientId {
        ClientId(self.next.fetch_add(1, Ordering::Relaxed))
    }
}

/// One logical client at a time, pinned to one node.
pub struct Caller {
    callers: Arc<Callers>,
    lane: ClientProxy,
    /// Where redirects lead. A client that was redirected has been heard on its own lane, so only
    /// that one tells whether anything was sent.
    others: Vec<ClientProxy>,
    id: ClientId,
    client: Box<dyn Client>,
}

impl Caller {
    /// Its id, until an operation of it ends in the unknown.
    pub fn id(&self) -> ClientId {
        self.id
    }

    /// The node it is pinned to.
    pub fn node(&self) -> NodeId {
        self.lane.node()
    }

    /// Reads at the end what is left.
    pub async fn read_finally(&mut self, op: &Op) -> Outcome {
        self.call(op, true, Micros(0)).await
    }

    /// Carries out one operation, for which somebody has `waited`, records it and says how it ended.
    async fn call(&mut self, op: &Op, is_final: bool, waited: Micros) -> Outcome {
        let recorder = &self.callers.recorder;
        let node = self.lane.node();
        recorder.invoke(self.id, node, is_final, waited, op);
        let (before, began) = (self.lane.forwarded(), Instant::now());
        let mut outcome = match is_final {
            true => self.client.call_final(op).await,
            false => self.client.call(op).await,
        };
        if matches!(outcome, Outcome::Ok(_)) && self.lane.forwarded() == before {
            self.callers.bypassed.lock().expect("no holder of this lock panics").insert(node);
        }
        let Outcome::Info(_) = outcome else {
            recorder.complete(self.id, node, op, &outcome);
            return outcome;
        };
        let not_sent = match self.callers.topology.driver {
            // The lane ends its connections first, so its count of bytes is final.
            None => self.lane.settle(before).await.is_ok_and(|forwarded| forwarded == 0),
            // The library of a driver can keep a request and send it later, so no count is final.
            // Its connection is reset only after a timeout, when a late answer could be taken for
            // that of the next operation.
            Some(_) => {
                if began.elapsed() >= self.callers.timeout {
                    self.lane.settle(before).await.ok();
                }
                false
            }
        };
        if not_sent {
            outcome = Outcome::Fail(Reason::new(Reason::NOT_SENT));
        }
        recorder.complete(self.id, node, op, &outcome);
        let seen = self.client.session_position();
        self.client = self.callers.connect(&self.lane, &self.others);
        if not_sent {
            // The same client over another connection: what it knows goes with it.
            self.client.resume_session(seen);
        } else {
            self.id = self.callers.next_id();
        }
        outcome
    }
}

/// The load of a run.
pub struct Load {
    /// The clients, in the order of their slots.
    pub callers: Vec<Caller>,
    /// What they ask.
    pub generator: Arc<Mutex<Box<dyn Generator + Send>>>,
    /// Arrivals per second over all clients; `None` is closed-loop.
    pub rate: Option<u32>,
    /// How long an arrival waits for a free client.
    pub patience: Duration,
    /// Randomness of the arrivals.
    pub arrivals: Stream,
    /// The clock of the run.
    pub clock: Clock,
}

/// What a client tells whoever hands out turns.
enum Says {
    /// The client of this slot can take a turn.
    Free(usize),
    /// It asks nothing for a while, or ever again, because the workload says so.
    Rests,
    /// It asks again.
    Works,
}

impl Load {
    /// Keeps the clients at work until `stop` says so or the time is over, then waits for the
    /// operations that are open; each ends within its time-out. Returns the arrivals that were shed,
    /// each with the stretch for which it waited.
    pub async fn drive(self, duration: Duration, mut stop: watch::Receiver<bool>) -> Vec<Window> {
        let end = Instant::now() + duration;
        let (says, mut heard) = mpsc::unbounded_channel();
        let mut workers = JoinSet::new();
        let mut turns = Vec::new();
        for (slot, caller) in self.callers.into_iter().enumerate() {
            // One turn at a time: a client that has not reported itself free gets none.
            let (turn, taken) = mpsc::channel(1);
            turns.push(turn);
            workers.spawn(work(slot, caller, self.generator.clone(), taken, says.clone()));
        }
        let mut shed = Vec::new();
        let dispatch = async {
            match self.rate {
                Some(rate) => {
                    let (random, clock) = (self.arrivals, self.clock);
                    let arrivals = Arrivals { rate, random, clock, patience: self.patience, end };
                    open_loop(&turns, &mut heard, arrivals, &mut shed).await;
                }
                None => closed_loop(&turns, &mut heard, end).await,
            }
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => {}
            () = dispatch => {}
        }
        // Without turns the clients finish what they have open and end.
        drop(turns);
        while workers.join_next().await.is_some() {}
        shed
    }
}

/// One slot's client: an operation a turn.
async fn work(
    slot: usize,
    mut caller: Caller,
    generator: Arc<Mutex<Box<dyn Generator + Send>>>,
    mut turns: mpsc::Receiver<Micros>,
    says: mpsc::UnboundedSender<Says>,
) {
    // The dispatcher may be gone already; then the channel of turns is closed too.
    let say = |what| drop(says.send(what));
    loop {
        say(Says::Free(slot));
        let Some(waited) = turns.recv().await else { return };
        let id = caller.id();
        let (next, pause) = {
            let mut generator = generator.lock().expect("a generator does not panic");
            let next = generator.next(id);
            let pause = next.as_ref().and_then(|op| generator.pause(id, op));
            (next, pause)
        };
        // The workload has nothing more to do; the client rests.
        let Some(op) = next else { return say(Says::Rests) };
        if let Some(pause) = pause {
            say(Says::Rests);
            // Whoever has not reported itself free gets no turn, so all that can come is the end.
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                _ = turns.recv() => return,
            }
            say(Says::Works);
        }
        let outcome = caller.call(&op, false, waited).await;
        generator.lock().expect("a generator does not panic").completed(id, &op, &outcome);
    }
}

/// The arrivals of an open loop.
struct Arrivals {
    rate: u32,
    random: Stream,
    clock: Clock,
    patience: Duration,
    end: Instant,
}

impl Arrivals {
    /// The time to the next one in a Poisson process, as independent users would come.
    fn gap(&mut self) -> Duration {
        let uniform: f64 = self.random.random();
        Duration::from_secs_f64(-(1.0 - uniform).ln() / f64::from(self.rate))
    }
}

/// Gives a free client to each arrival, and after the end to those who still wait.
async fn open_loop(
    turns: &[mpsc::Sender<Micros>],
    heard: &mut mpsc::UnboundedReceiver<Says>,
    mut arrivals: Arrivals,
    shed: &mut Vec<Window>,
) {
    let Arrivals { clock, patience, end, .. } = arrivals;
    let mut free = VecDeque::new();
    let mut resting = 0_usize;
    // Grows by `resting` with each arrival that finds no free client; `turns.len()` drops one.
    let mut excused = 0_usize;
    let mut waiting: VecDeque<Instant> = VecDeque::new();
    let mut due = Instant::now() + arrivals.gap();
    while due < end || !waiting.is_empty() {
        let gives_up = waiting.front().map(|came| *came + patience);
        let next = gives_up.into_iter().chain((due < end).then_some(due)).min().unwrap_or(end);
        let mut said = tokio::select! {
            said = heard.recv() => said,
            () = tokio::time::sleep_until(next) => None,
        };
        while let Some(says) = said {
            match says {
                Says::Free(slot) => free.push_back(slot),
                Says::Rests => resting += 1,
                Says::Works => resting -= 1,
            }
            said = heard.try_recv().ok();
        }
        let now = Instant::now();
        while due < end && due <= now {
            due += arrivals.gap();
            if free.len() <= waiting.len() {
                // The resting clients' share of these arrivals waits for the workload, and not for
                // the store.
                excused += resting;
                if excused >= turns.len() {
                    excused -= turns.len();
                    continue;
                }
            }
            // A late timer of ours is no latency of the store.
            waiting.push_back(now);
        }
        let served = free.len().min(waiting.len());
        for (slot, came) in free.drain(..served).zip(waiting.drain(..served)) {
            give(turns, slot, micros(now - came));
        }
        if resting == turns.len() {
            waiting.clear();
        }
        let given_up = waiting.iter().take_while(|came| now - **came >= patience).count();
        for came in waiting.drain(..given_up) {
            let to = clock.now();
            shed.push(Window { from: Micros(to.0 - micros(now - came).0), to });
        }
    }
    tokio::time::sleep_until(end).await;
}

/// Gives a turn to every client as soon as it is free.
async fn closed_loop(
    turns: &[mpsc::Sender<Micros>],
    heard: &mut mpsc::UnboundedReceiver<Says>,
    end: Instant,
) {
    while let Ok(Some(says)) = tokio::time::timeout_at(end, heard.recv()).await {
        if let Says::Free(slot) = says {
            give(turns, slot, Micros(0));
        }
    }
}

fn give(turns: &[mpsc::Sender<Micros>], slot: usize, waited: Micros) {
    turns[slot].try_send(waited).expect("a client that is free has no turn waiting");
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::seed::Seed;

    use super::*;

    /// How many arrivals are shed if none of four clients is ever free and `resting` of them rest.
    async fn shed(resting: usize) -> usize {
        let (turns, _taken): (Vec<_>, Vec<_>) = (0..4).map(|_| mpsc::channel(1)).unzip();
        let (says, mut heard) = mpsc::unbounded_channel();
        (0..resting).for_each(|_| says.send(Says::Rests).unwrap());
        let arrivals = Arrivals {
            rate: 2000,
            random: Seed(1).stream("arrivals"),
            clock: Clock::start(),
            patience: Duration::from_millis(5),
            end: Instant::now() + Duration::from_millis(100),
        };
        let mut shed = Vec::new();
        open_loop(&turns, &mut heard, arrivals, &mut shed).await;
        shed.len()
    }

    #[tokio::test]
    async fn a_resting_client_excuses_only_its_share_of_the_waiting_arrivals() {
        let (all, beside_one) = (shed(0).await, shed(1).await);
        assert!(all / 2 < beside_one && beside_one < all, "{beside_one} of {all}");
        assert_eq!(shed(4).await, 0);
    }
}
