//! Watches for the events that a [`Trigger`] waits for.
//!
//! For example, for the leader's third `file-sync`, we set a breakpoint on syncs, let the leader's
//! first two through, and hold the third until the fault is ready for it.
//!
//! System calls, acknowledgements and requests have exact timing, because the node, client or reply
//! waits for the fault. We only notice a role change at the next status poll, and a log line or a byte within
//! [`POLL_INTERVAL`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    CallRecord, Event, EventRecord, FaultId, FaultStep, GroupId, Link, Role, StepId, TriggerRecord,
    units,
};
use splitbrain_results::logs;
use splitbrain_targets::Membership;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::events::Subscription;
use splitbrain_testbed::network::HeldReply;
use splitbrain_testbed::status::{ClusterStatus, QuickPolling};
use splitbrain_testbed::{HeldCall, LogPosition};
use tokio::sync::{mpsc, watch};

use super::acknowledgements::HeldClient;
use super::schedule::PlannedFault;
use super::trigger::{Awaited, EventKind, Trigger};
use super::{Injector, Selector, requests};

/// How often logs and traffic counters are read.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The maximum number of characters that a report quotes from a log line.
const QUOTED_MAX: usize = 120;

/// One event that matches a trigger.
pub(super) struct Occurrence {
    /// What happened, where and when.
    pub record: TriggerRecord,
    /// The system call, which stays blocked until this is dropped.
    pub call: Option<HeldCall>,
    /// The client whose write was acknowledged, or the reply to a request.
    pub held: Option<Held>,
}

/// A client or a reply that waits until this is dropped.
pub(super) type Held = Box<dyn Send + Sync>;

impl Occurrence {
    /// Creates an event that happens now and blocks nothing.
    fn new(node: NodeId, what: String, clock: Clock) -> Occurrence {
        let record = TriggerRecord { node, what, at: clock.now(), call: None, request: None };
        Occurrence { record, call: None, held: None }
    }

    /// Creates the event for a held system call.
    fn from_call(call: HeldCall, clock: Clock) -> Occurrence {
        let files = call.files.iter().map(|file| file.display().to_string()).collect();
        let mut began = Occurrence::new(call.node, format!("began the {call}"), clock);
        began.record.call = Some(CallRecord { name: call.call.name().to_string(), files });

        Occurrence { call: Some(call), ..began }
    }

    /// Creates the event for a held reply.
    fn from_reply(reply: HeldReply, clock: Clock) -> Occurrence {
        let request = requests::describe(&reply.request);
        let what = format!("began to reply to {request}");
        let mut began = Occurrence::new(reply.request.server, what, clock);
        began.record.request = Some(request);

        Occurrence { held: Some(Box::new(reply)), ..began }
    }
}

/// What a trigger's labels and its `source` refer to.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Origin {
    /// The waiting fault's step. A label is only visible within its own step, so that a step can be
    /// repeated.
    pub step: Option<StepId>,
    /// The node that `source` selects in the first event.
    pub source: Option<NodeId>,
}

/// A trigger's progress through its sequence of events.
pub(super) struct Progress {
    /// The number of remaining steps, including the current one.
    pub steps_left: usize,
    /// The number of events counted in the current step.
    pub count: u64,
}

/// The stream of events that match one trigger, starting when this value was created.
pub(super) struct Occurrences<'a> {
    injector: &'a Injector,
    /// The event that we are waiting for now.
    awaited: Awaited,
    /// The events to wait for next, in order. The last one fires the trigger.
    later: VecDeque<Awaited>,
    counter: Arc<Counter>,
    /// The plan's faults.
    faults: &'a BTreeMap<FaultId, PlannedFault>,
    step: Option<StepId>,
    observer: Observer,
    /// Events that we observed, but haven't returned or skipped yet.
    seen: VecDeque<Occurrence>,
}

/// Counts the events at the nodes that a trigger names, and lets the first `nth - 1` of them pass.
struct Counter {
    node: Option<Selector>,
    /// The processes that `node` names, unless it only gives a role.
    among: Option<Vec<NodeId>>,
    /// The node where the previous event happened.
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
                Selector::Node(own) => named(service)
                    .get(usize::from(own.0) - 1)
                    .copied()
                    .into_iter()
                    .collect::<Vec<_>>(),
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
        self.is_reached_after(node, 1)
    }

    /// Like [`Counter::is_reached`], for several events at once.
    fn is_reached_after(&self, node: NodeId, events: u64) -> bool {
        let leads = || !self.status.borrow().led_by(node).is_empty();
        let counts = match &self.node {
            Some(Selector::Source) => Some(node) == self.source,
            Some(Selector::Leader) => leads(),
            Some(Selector::Follower) => !leads() && self.status.borrow().answers(node),
            _ => true,
        };
        let is_named = self.among.as_ref().is_none_or(|named| named.contains(&node));
        counts && is_named && self.count.fetch_add(events, Ordering::Relaxed) + events >= self.nth
    }
}

/// The source of one kind of event, with the state needed to tell new events from old ones.
enum Observer {
    Status {
        updates: watch::Receiver<ClusterStatus>,
        known: KnownRoles,
        _quick: Option<QuickPolling>,
    },
    Logs(BTreeMap<NodeId, LogPosition>),
    Bytes(BTreeMap<NodeId, u64>),
    Faults(FaultObserver),
    Voters {
        events: Subscription,
        since: Micros,
        known: Vec<NodeId>,
    },
    Writes(mpsc::UnboundedReceiver<HeldClient>),
    Calls(mpsc::UnboundedReceiver<HeldCall>),
    Replies(mpsc::UnboundedReceiver<HeldReply>),
}

impl Observer {
    /// Starts observing the event that a trigger waits for. For a system call we set a breakpoint,
    /// which holds the call only once `counter` reaches the `nth` occurrence, such as the leader's
    /// third sync. Returns `None` if we need a breakpoint and the testbed has none.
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
            EventKind::ByteReceived => Observer::Bytes(bytes_received(injector)),
            EventKind::FaultActive | EventKind::FaultHealed => Observer::Faults(FaultObserver {
                since: injector.clock.now(),
                events: injector.events.subscribe(),
                victims: BTreeMap::new(),
            }),
            EventKind::BecameVoter => Observer::Voters {
                since: injector.clock.now(),
                events: injector.events.subscribe(),
                known: injector.status.borrow().nodes().collect(),
            },
            EventKind::AcknowledgedWrite => Observer::Writes(injector.acknowledgements.hold()),
            EventKind::Request => Observer::Replies(injector.requests.hold_reply(
                injector.testbed.links(),
                injector.status.borrow().nodes().collect(),
                awaited.pattern.clone(),
                move |server| counter.is_reached(server),
            )),
            // The remaining events are role or epoch changes. Note the current status first, so
            // that only later changes count.
            event => {
                let mut updates = injector.status.clone();
                let mut known = KnownRoles::default();
                known.update(&updates.borrow_and_update(), event);
                Observer::Status { updates, known, _quick: injector.testbed.poll_quickly() }
            }
        })
    }
}

/// Returns how many bytes each node has received from the other nodes so far.
fn bytes_received(injector: &Injector) -> BTreeMap<NodeId, u64> {
    // The status only covers members, and a node that joins gets its data before it is one.
    let testbed = &injector.testbed;
    let mut nodes: BTreeSet<NodeId> = injector.status.borrow().nodes().collect();
    let linked = testbed.layout().link_ends.iter();
    nodes.extend(linked.filter(|node| testbed.membership(**node) == Membership::Joining));

    let received_by = |node: NodeId| -> u64 {
        let inbound =
            nodes.iter().filter(|peer| **peer != node).map(|peer| Link::peers(*peer, node));
        inbound
            .filter_map(|link| injector.testbed.links().traffic(link))
            .map(|seen| seen.passed)
            .sum()
    };
    nodes.iter().map(|node| (*node, received_by(*node))).collect()
}

/// Returns the current end position of each process's log.
async fn ends_of_logs(injector: &Injector) -> BTreeMap<NodeId, LogPosition> {
    let injector = injector.root();
    let mut nodes = injector.testbed.layout().processes.clone();
    nodes.extend(injector.status.borrow().nodes());

    let mut positions = BTreeMap::new();
    for node in nodes {
        let position = positions.entry(node).or_default();
        // A long log takes several reads. Stop at a short read, because a busy node never gives us
        // an empty one.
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

/// Watches the event log for other faults' progress.
struct FaultObserver {
    /// All the run's events, including those from before the wait.
    events: Subscription,
    /// When the wait started.
    since: Micros,
    /// The victims of each fault whose injection has started.
    victims: BTreeMap<FaultId, Vec<NodeId>>,
}

impl FaultObserver {
    /// Processes one event log entry, for a trigger that waits until another fault is active or
    /// healed. The trigger may select that fault by its label, and by its kind in
    /// `awaited.pattern`.
    ///
    /// If this is the entry we are waiting for, returns one occurrence per victim, and otherwise an
    /// empty list. Returns `None` if there is no point in waiting, because the labelled fault was
    /// skipped.
    fn update(
        &mut self,
        record: EventRecord,
        awaited: &Awaited,
        faults: &BTreeMap<FaultId, PlannedFault>,
        own_step: Option<StepId>,
        clock: Clock,
    ) -> Option<Vec<Occurrence>> {
        let Event::Fault { fault, step } = record.event else { return Some(Vec::new()) };
        // Faults during the cluster's first start aren't in `faults`, because another injector runs
        // them.
        let Some(planned) = faults.get(&fault) else { return Some(Vec::new()) };
        let awaits_label = awaited.label.is_some();
        if awaited.label.as_ref().is_some_and(|label| !planned.has_label(label, own_step)) {
            return Some(Vec::new());
        }

        let verb = match (step, awaited.event) {
            (FaultStep::Skipped { .. }, _) if awaits_label => return None,
            // Only this step names the victims, so remember them for the later steps.
            (FaultStep::Requested { victims, .. }, _) => {
                self.victims.insert(fault, victims);
                return Some(Vec::new());
            }
            (FaultStep::InForce, EventKind::FaultActive) => "was hit by",
            (FaultStep::Healed, EventKind::FaultHealed) => "was healed of",
            _ => return Some(Vec::new()),
        };

        // A labelled fault happens only once, so it counts even if it happened before the wait
        // started.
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

/// The last role that each replica reported, and each group's highest epoch. If a node stops
/// responding for a while and then reports the same role, that isn't a role change.
#[derive(Default)]
struct KnownRoles {
    roles: BTreeMap<(NodeId, GroupId), Role>,
    epochs: BTreeMap<GroupId, u64>,
}

impl KnownRoles {
    /// Records a new status, and returns the changes that match `event`.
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

/// Describes a replica's new role or new epoch, if the change matches `event`.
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
    /// Starts observing. Returns `None` if we need a breakpoint and the testbed has none.
    pub(super) async fn begin(
        injector: &'a Injector,
        trigger: &'a Trigger,
        faults: &'a BTreeMap<FaultId, PlannedFault>,
        Origin { step, source }: Origin,
    ) -> Option<Occurrences<'a>> {
        let mut later: VecDeque<Awaited> = trigger.sequence().collect();
        let awaited = later.pop_front().expect("a trigger has an event");
        let counter = Counter::new(injector, &awaited, source);
        let observer = Observer::begin(injector, &awaited, counter.clone()).await?;
        let seen = VecDeque::new();
        Some(Occurrences { injector, awaited, later, counter, faults, step, observer, seen })
    }

    /// Waits for any `after` events that haven't happened yet, and then for the `nth` event or a
    /// later one. Returns `None` if the cluster is gone, or the labelled fault that we wait for was
    /// skipped.
    pub(super) async fn next(&mut self) -> Option<Occurrence> {
        while let Some(following) = self.later.front().cloned() {
            // Keep a held call blocked until we are watching for the next event, so that we can't
            // miss it.
            let held = self.next_awaited().await?;
            self.seen.clear();
            if let Some(delay) = self.awaited.delay {
                // Stop observing, so that no other call or client is held during the delay.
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

    /// Waits for the current step's `nth` event, or a later one.
    async fn next_awaited(&mut self) -> Option<Occurrence> {
        loop {
            while let Some(occurrence) = self.seen.pop_front() {
                // These observers only report an event once they have counted it.
                let is_counted = matches!(
                    self.observer,
                    Observer::Calls(_) | Observer::Replies(_) | Observer::Bytes(_)
                );
                if is_counted || self.counter.is_reached(occurrence.record.node) {
                    return Some(occurrence);
                }
            }
            self.observe().await?;
        }
    }

    /// Waits for one update or one poll interval, and adds any new events to `seen`. Returns `None`
    /// if no more events can arrive.
    async fn observe(&mut self) -> Option<()> {
        let clock = self.injector.clock;
        match &mut self.observer {
            Observer::Status { updates, known, .. } => {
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
            Observer::Bytes(totals) => {
                tokio::time::sleep(POLL_INTERVAL).await;
                for (node, total) in bytes_received(&self.injector.observing(&self.awaited)) {
                    let new = total.saturating_sub(totals.insert(node, total).unwrap_or(total));
                    if new > 0 && self.counter.is_reached_after(node, new) {
                        let what =
                            format!("had received {}", units::counted(self.counter.nth, "byte"));
                        self.seen.push_back(Occurrence::new(node, what, clock));
                    }
                }
            }
            Observer::Faults(observer) => {
                let record = observer.events.recv().await?;
                let found =
                    observer.update(record, &self.awaited, self.faults, self.step, clock)?;
                self.seen.extend(found);
            }
            Observer::Voters { events, since, known } => {
                let record = events.recv().await?;
                if let Event::Members(members) = record.event
                    && record.us >= *since
                {
                    for &node in members.iter().filter(|node| !known.contains(node)) {
                        self.seen.push_back(Occurrence::new(node, "became a voter".into(), clock));
                    }
                    *known = members;
                }
            }
            Observer::Writes(clients) => {
                let client = clients.recv().await?;
                let write = Occurrence::new(client.node, "acknowledged a write".to_string(), clock);
                self.seen.push_back(Occurrence { held: Some(Box::new(client)), ..write });
            }
            Observer::Calls(calls) => {
                let call = calls.recv().await?;
                self.seen.push_back(Occurrence::from_call(call, clock));
            }
            Observer::Replies(replies) => {
                let reply = replies.recv().await?;
                self.seen.push_back(Occurrence::from_reply(reply, clock));
            }
        }
        Some(())
    }
}
