//! A thread that periodically inspects the nodes' processes for things the reaper can't see: exits
//! of their [workers](super::workers), and their [run-queue delay](crate::linux::run_queue).

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, ExitCause, WorkerExit};

use super::workers::{Ended, Workers};
use crate::clock::micros;
use crate::events::EventLog;
use crate::host::ExitStatus;
use crate::host::exit_kind::ExitKind;
use crate::linux::process_table::ProcessTable;
use crate::linux::run_queue::RunQueueDelays;
use crate::process::handle::{Exit, Process, Purpose};

/// The time between two surveys. We may miss a worker that lives for less than this.
const INTERVAL: Duration = Duration::from_millis(150);

/// We don't record a smaller share of time spent waiting for a CPU, which is normal when several
/// nodes share a few processors.
const WAITING_SHARE_MIN: f64 = 0.2;

type Nodes = Mutex<BTreeMap<NodeId, Observed>>;

/// A handle to the observer thread. Dropping it stops the thread.
pub(crate) struct Observer {
    nodes: Arc<Nodes>,
    events: Arc<EventLog>,
}

impl Observer {
    /// Starts the thread. `reaper` is the PID of the process that starts the nodes.
    pub(crate) fn start(reaper: u32, events: Arc<EventLog>) -> Observer {
        let observer = Observer { nodes: Arc::default(), events: events.clone() };
        let nodes = Arc::downgrade(&observer.nodes);
        thread::spawn(move || survey_until_dropped(reaper, &nodes, &events));
        observer
    }

    /// Starts observing a node's new main process.
    pub(crate) fn watch(&self, node: NodeId, main: Process, client_port: u16) {
        self.release(node);
        let workers = Workers::new(client_port);
        let observed =
            Observed { node, main, workers, delays: RunQueueDelays::default(), stop_exits: None };
        self.nodes.lock().insert(node, observed);
    }

    /// Notes that we are asking a node to stop. `exits` are the target's exit codes for an orderly
    /// shutdown.
    pub(crate) fn expect_stop(&self, node: NodeId, exits: &[i32]) {
        if let Some(observed) = self.nodes.lock().get_mut(&node) {
            observed.report_exits(&self.events);
            let exits = exits.iter().map(|code| ExitStatus::Code(*code).behind_shell());
            observed.stop_exits = Some(exits.collect());
        }
    }

    /// Reports the exits so far, and stops observing the node, since workers may abort when their
    /// node is killed.
    pub(crate) fn release(&self, node: NodeId) {
        if let Some(mut observed) = self.nodes.lock().remove(&node) {
            observed.report_exits(&self.events);
        }
    }
}

/// One start of a node.
struct Observed {
    node: NodeId,
    main: Process,
    workers: Workers,
    delays: RunQueueDelays,
    /// The allowed exit statuses. Set once we ask the node to stop.
    stop_exits: Option<Vec<ExitStatus>>,
}

impl Observed {
    /// Returns the node's run-queue delay since the previous survey.
    fn survey(&mut self, table: &ProcessTable, events: &EventLog) -> Duration {
        self.report_exits(events);

        let main = self.main.pid();
        self.workers.survey(table.family(main).into_iter().filter(|process| process.pid != main));
        self.delays.longest_since_last(&self.main.family_in(table))
    }

    /// Reports the worker exits that matter: crashes, and any exit by a running node's server
    /// process.
    fn report_exits(&mut self, events: &EventLog) {
        let node = self.node;
        let is_serving = self.stop_exits.is_none() && self.main.exit_status().is_none();

        for Ended { pid, status, was_server, was_resident } in self.workers.take_ended() {
            let lost_server = was_server && is_serving;
            match status {
                Some(status) if lost_server || self.is_hidden_crash(status) => {
                    let purpose = Purpose::Worker(node);
                    self.main.report_worker(Exit { purpose, pid, status, cause: ExitCause::Crash });
                }
                None if lost_server => {
                    events.emit(Event::WorkerExited { node, pid, exit: WorkerExit::Unknown });
                }
                None if was_resident && is_serving => {
                    events.emit(Event::WorkerExited { node, pid, exit: WorkerExit::Hidden });
                }
                _ => {}
            }
        }
    }

    /// Returns whether a worker crashed in a way that the main process's exit status doesn't
    /// already show.
    fn is_hidden_crash(&self, status: ExitStatus) -> bool {
        let status = status.behind_shell();
        let is_passed_on = self.main.exit_status().map(ExitStatus::behind_shell) == Some(status);
        let is_allowed = self.stop_exits.as_ref().is_some_and(|exits| exits.contains(&status));
        status.kind() == ExitKind::Crash && !is_passed_on && !is_allowed
    }
}

fn survey_until_dropped(reaper: u32, nodes: &Weak<Nodes>, events: &EventLog) {
    let mut last = Instant::now();
    while let Some(nodes) = nodes.upgrade() {
        thread::sleep(INTERVAL);
        let table = ProcessTable::read_below(reaper);
        let interval = std::mem::replace(&mut last, Instant::now()).elapsed();

        // Hold the lock until we are done, so that we emit no events after the last node is
        // released.
        let mut nodes = nodes.lock();
        let delays =
            nodes.iter_mut().map(|(node, observed)| (observed.survey(&table, events), *node));
        if let Some((waited, node)) = delays.max()
            && waited >= interval.mul_f64(WAITING_SHARE_MIN)
        {
            // The kernel only accounts for a wait when it ends, so the wait can be longer than our
            // interval.
            let during = micros(interval.max(waited));
            events.emit(Event::NodeStarved { node, waited: micros(waited), during });
        }
    }
}
