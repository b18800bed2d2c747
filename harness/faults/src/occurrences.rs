//! Observes the events of a [`Trigger`].
//!
//! A system call and an acknowledgement are exact, because the node or the client waits for the fault.
//! A role is seen at the next poll of the status, and a log line within [`POLL_INTERVAL`].

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    CallRecord, Event, EventRecord, FaultId, FaultStep, GroupId, Role, TriggerRecord,
};
use splitbrain_results::logs;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::events::Subscription;
use splitbrain_testbed::status::ClusterStatus;
use splitbrain_testbed::{HeldCall, LogPosition};
use tokio::sync::{mpsc, watch};

use super::acknowledgements::HeldClient;
use super::schedule::PlannedFault;
use super::trigger::{Awaited, EventKind, Trigger};
use super::{Injector, Selector};

/// How often logs are read.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The most characters of a log line that a report quotes.
const QUOTED_MAX: usize = 120;

/// One event that matches a trigger.
pub(super) struct Occurrence {
    /// What happened, where and when.
    pub record: TriggerRecord,
    /// The system call, which waits until this is dropped.
    pub call: Option<HeldCall>,
    /// The client of an acknowledged write, which waits until this is dropped.
    pub client: Option<HeldClient>,
}

impl Occurrence {
    /// Creates an event that happens now, and for which nothing waits.
    fn new(node: NodeId, what: String, clock: Clock) -> Occurrence {
        let record = TriggerRecord { node, what, at: clock.now(), call: None };
        Occurrence { record, call: None, client: None }
    }

    /// Creates the event of a system call that waits.
    fn from_call(call: HeldCall, clock: Clock) -> Occurrence {
        let files = call.files.iter().map(|file| file.display().to_string()).collect();
        let mut began = Occurrence::new(call.node, format!("began the {call}"), clock);
        began.record.call = Some(CallRecord { name: call.call.name().to_string(), files });

        Occurrence { call: Some(call), ..began }
    }
}

/// How far a trigger has got.
pub(super) struct Progress {
    /// The number of remaining steps, including the current one.
    pub steps_left: usize,
    /// The number of events that were counted in the current step.
    pub count: u64,
}

/// The events of one trigger, from the time at which this was created.
pub(super) struct Occurrences<'a> {
    injector: &'a Injector,
    /// The event that is awaited now.
    awaited: Awaited,
    /// The events that are awaited after it. The last one fires.
    later: VecDeque<Awaited>,
    counter: Arc<Counter>,
    /// The faults of the plan.
    faults: &'a BTreeMap<FaultId, PlannedFault>,
    observer: Observer,
    /// The events that were observed, but not yet returned or passed over.
    seen: VecDeque<Occurrence>,
}

/// Counts the events at the nodes that a trigger names, and lets the first `nth - 1` of them pass.
struct Counter {
    node: Option<Selector>,
    /// The processes that `node` names, unless it only gives a role.
    among: Option<Vec<NodeId>>,
    /// The node of the previous event.
    source: Option<NodeId>,
    status: watch::Receiver<ClusterStatus>,
    nth: u64,
    count: AtomicU64,
}

impl Counter {
    fn new(injector: &Injector, awaited: &Awaited, source: Option<NodeId>) -> Arc<Counter> {
        let injector = injector.observing(awaited);
        let names = injector.names();
        let named = |name: &String| names.get(name).cloned().unwrap_or_default();
        let among = match &awaited.node {
            Some(Selector::Named(name)) => Some(named(name)),
            Some(Selector::Within(service, inner)) => Some(match &**inner {
                Selector::Node(own) => {
                    Vec::from_iter(named(service).get(usize::from(own.0) - 1).copied())
                }
                _ => named(service),
            }),
            Some(Selector::Node(node)) => Some(vec![*node]),
            _ => None,
        };

        Arc::new(Counter {
            among,
            node: awaited.node.as_ref().map(|node| node.unqualified().clone()),
            source,
            status: injector.status.clone(),
            nth: awaited.nth.unwrap_or(1).into(),
            count: AtomicU64::new(0),
        })
    }

    /// Counts an event at a node, and returns whether it is the `nth` or a later one.
    fn is_reached(&self, node: NodeId) -> bool {
        let leads = || !self.status.borrow().led_by(node).is_empty();
        let counts = match &self.node {
            Some(Selector::Source) => Some(node) == self.source,
            Some(Selector::Leader) => leads(),
            Some(Selector::Follower) => !leads() && self.status.borrow().answers(node),
            _ => true,
        };
        let is_named = self.among.as_ref().is_none_or(|named| named.contains(&node));
        counts && is_named && self.count.fetch_add(1, Ordering::Relaxed) + 1 >= self.nth
    }
}

/// What is needed to tell a new event from an old one.
enum Observer {
    Status { updates: watch::Receiver<ClusterStatus>, known: KnownRoles },
    Logs(BTreeMap<NodeId, LogPosition>),
    Faults(FaultObserver),
    Writes(mpsc::UnboundedReceiver<HeldClient>),
    Calls(mpsc::UnboundedReceiver<HeldCall>),
}

impl Observer {
    /// Begins to observe the event that a trigger waits for. A system call is observed with a breakpoint,
    /// which holds it only if `counter` says that it is the awaited one or a later one, such as the third
    /// sync at the leader. Returns `None` if the testbed has no breakpoints for that.
    async fn begin(
        injector: &Injector,
        awaited: &Awaited,
        counter: Arc<Counter>,
    ) -> Option<Observer> {
        let injector = &injector.observing(awaited);
        if let Some(call) = awaited.event.call() {
            let files = awaited.files().expect("the suite was validated");
            let condition = move |node| counter.is_reached(node);
            let calls = injector.testbed.breakpoints()?.set(call, files, condition);
            return Some(Observer::Calls(calls));
        }

        Some(match awaited.event {
            EventKind::LogLine => Observer::Logs(ends_of_logs(injector).await),
            EventKind::FaultActive | EventKind::FaultHealed => Observer::Faults(FaultObserver {
                since: injector.clock.now(),
                events: injector.events.subscribe(),
                victims: BTreeMap::new(),
            }),
            EventKind::AcknowledgedWrite => Observer::Writes(injector.acknowledgements.hold()),
            // The remaining events are changes of a role or an epoch. The current status is noted first, so
            // that only later changes count.
            event => {
                let mut updates = injector.status.clone();
                let mut known = KnownRoles::default();
                known.update(&updates.borrow_and_update(), event);
                Observer::Status { updates, known }
            }
        })
    }
}

/// Returns the position at which the log of each process ends now.
async fn ends_of_logs(injector: &Injector) -> BTreeMap<NodeId, LogPosition> {
    let injector = injector.root();
    let mut nodes = injector.testbed.all_processes();
    nodes.extend(injector.status.borrow().nodes());

    let mut positions = BTreeMap::new();
    for node in nodes {
        let position = positions.entry(node).or_default();
        // A long log takes several reads, and a busy node never lets one come back empty.
        while injector.testbed.new_log_lines(node, position).await.len() as u64 > logs::CHUNK / 2 {}
    }
    positions
}

/// Reads the logs from `positions` on, and returns an event for each line that contains `pattern`.
async fn matching_log_lines(
    injector: &Injector,
    positions: &mut BTreeMap<NodeId, LogPosition>,
    pattern: Option<&str>,
) -> Vec<Occurrence> {
    let mut found = Vec::new();
    for (node, position) in positions {
        let text = injector.root().testbed.new_log_lines(*node, position).await;
        for line in text.lines().filter(|line| pattern.is_some_and(|part| line.contains(part))) {
            let quoted: String = line.trim().chars().take(QUOTED_MAX).collect();
            found.push(Occurrence::new(*node, format!("printed {quoted:?}"), injector.clock));
        }
    }
    found
}

/// Observes the steps of other faults in the event log.
struct FaultObserver {
    /// All events of the run, also those from before the wait.
    events: Subscription,
    /// The time at which the wait began.
    since: Micros,
    /// The victims of each fault whose injection has begun.
    victims: BTreeMap<FaultId, Vec<NodeId>>,
}

impl FaultObserver {
    /// Processes an entry of the event log for a trigger that waits until another fault is active or
    /// healed. The trigger may select that fault by its label, and by its kind in `awaited.pattern`.
    ///
    /// Returns one occurrence for each victim of the fault if the entry is the awaited one, and else an
    /// empty list. Returns `None` if the wait is futile, because the fault with the awaited label was
    /// skipped.
    fn update(
        &mut self,
        record: EventRecord,
        awaited: &Awaited,
        faults: &BTreeMap<FaultId, PlannedFault>,
        clock: Clock,
    ) -> Option<Vec<Occurrence>> {
        let Event::Fault { fault, step } = record.event else { return Some(Vec::new()) };
        // `faults` lacks those that hit the cluster's first start, which another injector runs.
        let Some(planned) = faults.get(&fault) else { return Some(Vec::new()) };
        let awaits_label = awaited.label.is_some();
        if awaits_label && awaited.label != planned.label {
            return Some(Vec::new());
        }

        let verb = match (step, awaited.event) {
            (FaultStep::Skipped { .. }, _) if awaits_label => return None,
            // Only this step names the victims, so they are kept for the later ones.
            (FaultStep::Requested { victims, .. }, _) => {
                self.victims.insert(fault, victims);
                return Some(Vec::new());
            }
            (FaultStep::InForce, EventKind::FaultActive) => "was hit by",
            (FaultStep::Healed, EventKind::FaultHealed) => "was healed of",
            _ => return Some(Vec::new()),
        };

        // A labelled fault happens once, so it also counts if that was before the wait began.
        let is_in_time = awaits_label || record.us >= self.since;
        let kind = planned.fault.kind();
        let is_awaited_kind = awaited.pattern.as_deref().is_none_or(|wanted| wanted == kind.name());
        if !is_in_time || !is_awaited_kind {
            return Some(Vec::new());
        }

        let what = format!("{verb} fault {} ({kind})", fault.0);
        let victims = self.victims.get(&fault).into_iter().flatten();
        Some(victims.map(|node| Occurrence::new(*node, what.clone(), clock)).collect())
    }
}

/// The last role that each replica reported, and the highest epoch of each group. A node that was silent
/// for a while and then reports the same role has not changed it.
#[derive(Default)]
struct KnownRoles {
    roles: BTreeMap<(NodeId, GroupId), Role>,
    epochs: BTreeMap<GroupId, u64>,
}

impl KnownRoles {
    /// Takes in a status, and returns its changes of one kind.
    fn update(&mut self, status: &ClusterStatus, event: EventKind) -> Vec<(NodeId, String)> {
        let mut changes = Vec::new();
        for group in status.groups() {
            for (node, replica) in status.replicas(group) {
                let old_role = self.roles.insert((node, group), replica.role);
                let new_role =
                    if old_role == Some(replica.role) { None } else { Some(replica.role) };

                let new_epoch = replica.epoch.filter(|epoch| Some(epoch) > self.epochs.get(&group));
                if let Some(epoch) = new_epoch {
                    self.epochs.insert(group, epoch);
                }

                if let Some(what) = describe_change(event, new_role, new_epoch) {
                    changes.push((node, what));
                }
            }
        }
        changes
    }
}

/// Describes the new role or the new epoch of a replica, if it is an event of the given kind.
fn describe_change(
    event: EventKind,
    new_role: Option<Role>,
    new_epoch: Option<u64>,
) -> Option<String> {
    match (event, new_role) {
        (EventKind::BecameLeader, Some(Role::Leader)) => Some("became the leader".into()),
        (EventKind::BecameFollower, Some(Role::Follower)) => Some("became a follower".into()),
        (EventKind::BecameCandidate, Some(Role::Candidate)) => Some("became a candidate".into()),
        (EventKind::NewEpoch, _) => new_epoch.map(|epoch| format!("reported epoch {epoch}")),
        _ => None,
    }
}

impl<'a> Occurrences<'a> {
    /// Begins to observe. Returns `None` if the testbed has no breakpoints.
    pub(super) async fn begin(
        injector: &'a Injector,
        trigger: &'a Trigger,
        faults: &'a BTreeMap<FaultId, PlannedFault>,
    ) -> Option<Occurrences<'a>> {
        let mut later: VecDeque<Awaited> = trigger.sequence().collect();
        let awaited = later.pop_front().expect("a trigger has an event");
        let counter = Counter::new(injector, &awaited, None);
        let observer = Observer::begin(injector, &awaited, counter.clone()).await?;
        let seen = VecDeque::new();
        Some(Occurrences { injector, awaited, later, counter, faults, observer, seen })
    }

    /// Waits for the events of `after` unless they have happened, and then for the `nth` event or a
    /// later one. Returns `None` if the cluster is gone, or the fault with the awaited label was skipped.
    pub(super) async fn next(&mut self) -> Option<Occurrence> {
        while let Some(following) = self.later.front().cloned() {
            // A held call continues only when the following event is observed, so that is never missed.
            let held = self.next_awaited().await?;
            self.seen.clear();
            if let Some(delay) = self.awaited.delay {
                // Nothing else must be held during the delay.
                self.observer = Observer::Logs(BTreeMap::new());
                tokio::time::sleep(delay.duration()).await;
            }

            self.counter = Counter::new(self.injector, &following, Some(held.record.node));
            self.observer =
                Observer::begin(self.injector, &following, self.counter.clone()).await?;
            self.awaited = following;
            self.later.pop_front();
        }
        self.next_awaited().await
    }

    pub(super) fn progress(&self) -> Progress {
        let count = self.counter.count.load(Ordering::Relaxed);
        Progress { steps_left: self.later.len() + 1, count }
    }

    /// Waits for the `nth` or a later event of the current step.
    async fn next_awaited(&mut self) -> Option<Occurrence> {
        loop {
            while let Some(occurrence) = self.seen.pop_front() {
                // System calls are counted in the breakpoint's condition, so do not count them again.
                if occurrence.call.is_some() || self.counter.is_reached(occurrence.record.node) {
                    return Some(occurrence);
                }
            }
            self.observe().await?;
        }
    }

    /// Waits for one update or one interval, and adds its events to `seen`. Returns `None` if no more
    /// events can come.
    async fn observe(&mut self) -> Option<()> {
        let clock = self.injector.clock;
        match &mut self.observer {
            Observer::Status { updates, known } => {
                updates.changed().await.ok()?;
                let changes = known.update(&updates.borrow_and_update(), self.awaited.event);
                for (node, what) in changes {
                    self.seen.push_back(Occurrence::new(node, what, clock));
                }
            }
            Observer::Logs(positions) => {
                tokio::time::sleep(POLL_INTERVAL).await;
                let pattern = self.awaited.pattern.as_deref();
                let found = matching_log_lines(self.injector, positions, pattern).await;
                self.seen.extend(found);
            }
            Observer::Faults(observer) => {
                let record = observer.events.recv().await?;
                let found = observer.update(record, &self.awaited, self.faults, clock)?;
                self.seen.extend(found);
            }
            Observer::Writes(clients) => {
                let client = clients.recv().await?;
                let write = Occurrence::new(client.node, "acknowledged a write".to_string(), clock);
                self.seen.push_back(Occurrence { client: Some(client), ..write });
            }
            Observer::Calls(calls) => {
                let call = calls.recv().await?;
                self.seen.push_back(Occurrence::from_call(call, clock));
            }
        }
        Some(())
    }
}
