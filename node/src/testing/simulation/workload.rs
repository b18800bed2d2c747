//! Runs a real workload in the simulation, and returns its history.

use std::ops::Range;
use std::time::Duration;

use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;
use splitbrain_history::History;
use splitbrain_history::operation::{Consistency, Op};
use splitbrain_workloads::WorkloadSpec;

use super::clients::Clients;
use super::{Conditions, Latency, Notice, Simulated, World};
use crate::replica::Replica;
use crate::request::{Outcome, Request, RequestId};
use crate::settings::Fsync;
use crate::settings::eventual::Cause;
use crate::types::{NodeId, Now};

/// Clients and faults are active for this long, and the nodes then get as long to converge.
const PHASE: Duration = Duration::from_millis(1500);

const CLIENT_TIMEOUT: Duration = Duration::from_millis(250);

/// Operator request IDs start here, above the clients' IDs.
const OPERATOR: RequestId = 1 << 32;

pub(crate) struct Setup {
    pub(crate) nodes: u16,
    pub(crate) workload: WorkloadSpec,
    /// Which faults to inject. `Clock` and `LostDisk` also include outages.
    pub(crate) faults: Cause,
    /// See [`Conditions::drift`].
    pub(crate) drift: u32,
    pub(crate) damages_frames: bool,
    pub(crate) seed: u64,
    /// A multiplier for phase lengths, client timeouts and fault times, for models whose requests
    /// take several round trips.
    pub(crate) pace: u32,
}

/// What a test adds to the workload.
pub(crate) trait Extension<R> {
    /// The operator's next request, if any. Its outcome is not recorded.
    fn operate(&self, _random: &mut Xoshiro256PlusPlus) -> Option<Request> {
        None
    }

    /// Called with a replica after each batch that it runs.
    fn inspect(&mut self, _replica: &R) {}
}

impl<R> Extension<R> for () {}

pub(crate) struct Finished {
    pub(crate) history: History,
    /// Each node's status before the final reads.
    pub(crate) statuses: Vec<serde_json::Value>,
    /// The longest log on any node at the end, in records.
    pub(crate) longest_log: usize,
}

enum Event {
    /// A client sends its next request.
    Request(usize),
    Timeout(RequestId),
    Fault,
    /// The second step in a lost-disk fault, after the node `behind` has been cut off for a while.
    LoseDisk {
        behind: NodeId,
    },
    Operate(RequestId),
}

struct WorkloadRun<'a, S: Simulated> {
    world: World<S, Event>,
    setup: Setup,
    clients: Clients,
    extension: &'a mut dyn Extension<S::Replica>,
    has_lost_disk: bool,
}

/// Runs the load under faults, heals, waits, and reads everything at every node.
pub(crate) fn run<S: Simulated>(
    model: S,
    setup: Setup,
    extension: &mut dyn Extension<S::Replica>,
) -> Finished {
    let mut run = WorkloadRun {
        world: World::new(model, setup.conditions(), setup.seed),
        clients: Clients::new(&setup),
        setup,
        extension,
        has_lost_disk: false,
    };

    for client in 0..run.clients.count() {
        run.world.after_micros(0..20_000, Event::Request(client));
    }
    // `Concurrency` stands for a run with concurrent clients and no faults.
    if run.setup.faults != Cause::Concurrency {
        run.after_paced(50_000..200_000, Event::Fault);
    }
    // The operator's first request, if `extension` supplies any. `OPERATOR` is its ID.
    run.after_paced(50_000..200_000, Event::Operate(OPERATOR));
    run.run_until(run.setup.phase());

    // In the second phase the nodes converge, without faults and with correct clocks.
    run.world.end_faults();
    run.world.ids().for_each(|node| run.world.skew(node, 0));
    run.run_until(2 * run.setup.phase());
    let statuses = run.world.replicas().map(|replica| replica.status().fields).collect();

    run.read_everything();
    let longest_log = run.world.ids().map(|node| run.world.disk(node).log.len()).max().unwrap_or(0);
    Finished { history: run.clients.into_history(), statuses, longest_log }
}

impl Setup {
    fn phase(&self) -> Duration {
        PHASE * self.pace
    }

    fn conditions(&self) -> Conditions {
        let slow_percent = if self.seed.is_multiple_of(2) { 10 } else { 30 };
        let latency = Latency { usual: 100..2_000, slow_percent };
        let has_faults = self.faults != Cause::Concurrency;

        Conditions {
            nodes: self.nodes,
            spares: 0,
            has_service: false,
            network: latency.clone(),
            sync: latency.clone(),
            background: latency,
            loss: if has_faults { [0, 1, 5][self.seed as usize / 7 % 3] } else { 0 },
            longest_fault: Duration::from_millis(500) * self.pace.div_ceil(2),
            drift: self.drift,
            failing_syncs: false,
            damages_frames: self.damages_frames,
        }
    }
}

impl<S: Simulated> WorkloadRun<'_, S> {
    fn after_paced(&mut self, micros: Range<u64>, event: Event) {
        let pace = u64::from(self.setup.pace);
        self.world.after_micros(micros.start * pace..micros.end * pace, event);
    }

    fn run_until(&mut self, end: Now) {
        while let Some(notice) = self.world.advance(end) {
            match notice {
                Notice::Own(event) => self.happen(event),
                Notice::Stepped(node) => {
                    self.extension.inspect(self.world.replica(node).expect("it has just run"));
                }
                Notice::Reply { id, outcome } if id < OPERATOR => self.complete(id, Some(outcome)),
                Notice::Crashed(node) => self.on_crashed(node),
                Notice::Panicked(node, message) => {
                    panic!("seed {}: {node} panicked: {message}", self.setup.seed)
                }
                Notice::Lock { .. } => panic!("there is no lock service"),
                Notice::Reply { .. } | Notice::Started(_) => {}
            }
        }
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Timeout(request) => self.complete(request, None),
            _ if self.world.now() >= self.setup.phase() => {}
            Event::Request(client) => {
                if let Some((node, request)) = self.clients.invoke(client, self.world.now()) {
                    self.submit(node, request);
                }
            }
            Event::Fault => {
                self.inject_fault();
                self.after_paced(20_000..300_000, Event::Fault);
            }
            Event::LoseDisk { behind } => self.lose_disk(behind),
            Event::Operate(id) => self.operate(id),
        }
    }

    fn timeout(&self) -> Duration {
        CLIENT_TIMEOUT * self.setup.pace
    }

    fn operate(&mut self, id: RequestId) {
        let Some(request) = self.extension.operate(&mut self.world.random) else { return };
        let node = self.world.any_node();

        self.world.request(node, id, request, self.timeout());
        self.after_paced(20_000..300_000, Event::Operate(id + 1));
    }

    fn submit(&mut self, node: NodeId, id: RequestId) {
        if self.world.replica(node).is_none() {
            let client = self.clients.refuse(id, self.world.now());
            return self.world.after_micros(5_000..40_000, Event::Request(client));
        }

        self.world.after(self.timeout(), Event::Timeout(id));
        self.world.request(node, id, self.clients.request(id), self.timeout());
    }

    fn complete(&mut self, request: RequestId, outcome: Option<Outcome>) {
        if let Some(client) = self.clients.complete(request, outcome, self.world.now()) {
            let pause = if self.world.chance(50) { 10..200 } else { 10..40_000 };
            self.world.after_micros(pause, Event::Request(client));
        }
    }

    fn inject_fault(&mut self) {
        let victim = self.world.any_node();
        let changes_clock = self.world.chance(20);
        let loses_disk = !self.has_lost_disk && self.world.chance(50);

        match self.setup.faults {
            Cause::Clock if changes_clock => {
                let skew = self.world.random.random_range(-2_000_000..2_000_000);
                self.world.skew(victim, skew);
            }
            Cause::LostDisk if loses_disk => {
                self.has_lost_disk = true;
                self.world.isolate(victim);
                self.after_paced(20_000..150_000, Event::LoseDisk { behind: victim });
            }
            _ => self.world.inject_fault(victim),
        }
    }

    /// Erases one node and cuts off another, so that with three nodes only `behind` can restore the data.
    fn lose_disk(&mut self, behind: NodeId) {
        let after = |node: NodeId| NodeId(node.0 % self.setup.nodes + 1);
        let erased = after(behind);
        let cut_off = after(erased);

        self.world.wipe(erased);
        self.world.isolate(cut_off);
    }

    fn on_crashed(&mut self, node: NodeId) {
        if self.world.model.fsync() != Fsync::Always {
            let records = self.world.disk(node).log.len();
            let kept = self.world.random.random_range(0..=records);
            self.world.disk(node).log.truncate(kept);
        }

        for request in self.clients.waiting_at(node) {
            self.complete(request, None);
        }
    }

    fn read_everything(&mut self) {
        let written = self.clients.written_keys();
        let local = self.setup.workload.final_reads(&written, Consistency::Local);
        let strong = self.setup.workload.final_reads(&written, Consistency::Linearizable);

        for node in self.world.ids() {
            local.iter().for_each(|op| self.read_finally(node, op.clone()));
        }
        strong.into_iter().for_each(|op| self.read_finally(NodeId(1), op));
    }

    fn read_finally(&mut self, node: NodeId, op: Op) {
        let request = self.clients.invoke_final(node, op, self.world.now());
        self.submit(node, request);

        while self.clients.is_waiting(request) {
            self.run_until(self.world.now() + Duration::from_millis(1));
        }
    }
}
