//! Observes the events of a [`Trigger`].
//!
//! A system call and an acknowledgement are exact, because the node or the client waits for the fault.
//! A role is seen at the next poll of the status, and a log line within [`POLL_INTERVAL`].

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use splitbrain_reports::record::{Event, FaultId, FaultStep, GroupId, Role, TriggerRecord};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;
use tokio::sync::{mpsc, watch};

use super::acknowledgements::HeldClient;
use super::schedule::PlannedFault;
use super::trigger::{Awaited, EventKind, Trigger};
use super::{Injector, Selector};
use crate::testbed::events::Subscription;
use crate::testbed::status::ClusterStatus;
use crate::testbed::{HeldCall, LogPosition};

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
    seen: VecDeque<Occurrence>,
}

/// Counts the events at the nodes that a trigger names, and lets the first `nth - 1` of them pass.
struct Counter {
    node: Option<Selector>,
    /// The node of the previous event.
    source: Option<NodeId>,
    status: watch::Receiver<ClusterStatus>,
    nth: u64,
    count: AtomicU64,
}

impl Counter {
    fn new(injector: &Injector, awaited: &Awaited, source: Option<NodeId>) -> Arc<Counter> {
        Arc::new(Counter {
            node: awaited.node.clone(),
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
            Some(Selector::Node(named)) => node == *named,
            Some(Selector::Leader) => leads(),
            Some(_) => !leads() && self.status.borrow().answers(node),
            None => true,
        };
        counts && self.count.fetch_add(1, Ordering::Relaxed) + 1 >= self.nth
    }
}

/// What is needed to tell a new event from an old one.
enum Observer {
    Status { updates: watch::Receiver<ClusterStatus>, known: Known },
    Logs(BTreeMap<NodeId, LogPosition>),
    Faults { events: Subscription, since: Micros, victims: BTreeMap<FaultId, Vec<NodeId>> },
    Writes(mpsc::UnboundedReceiver<HeldClient>),
    Calls(mpsc::UnboundedReceiver<HeldCall>),
}

/// The last role that each replica reported, and the highest epoch of each group. A node that was silent
/// for a while and then reports the same role has not changed it.
#[derive(Default)]
struct Known {
    roles: BTreeMap<(NodeId, GroupId), Role>,
    epochs: BTreeMap<GroupId, u64>,
}

impl Known {
    /// Takes in a status, and returns its changes of one kind.
    fn update(&mut self, status: &ClusterStatus, event: EventKind) -> Vec<(NodeId, String)> {
        let mut changes = Vec::new();
        for group in status.groups() {
            for (node, replica) in status.replicas(group) {
                let is_new_role =
                    self.roles.insert((node, group), replica.role) != Some(replica.role);
                let new_epoch = replica.epoch.filter(|epoch| Some(epoch) > self.epochs.get(&group));
                self.epochs.extend(new_epoch.map(|epoch| (group, epoch)));
                let what = match (event, is_new_role.then_some(replica.role), new_epoch) {
                    (EventKind::BecameLeader, Some(Role::Leader), _) => "became the leader".into(),
                    (EventKind::BecameFollower, Some(Role::Follower), _) => {
                        "became a follower".into()
                    }
                    (EventKind::BecameCandidate, Some(Role::Candidate), _) => {
                        "became a candidate".into()
                    }
                    (EventKind::NewEpoch, _, Some(epoch)) => format!("reported epoch {epoch}"),
                    _ => continue,
                };
                changes.push((node, what));
            }
        }
        changes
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
        let observer = Occurrences::observer(injector, &awaited, counter.clone()).await?;
        let seen = VecDeque::new();
        Some(Occurrences { injector, awaited, later, counter, faults, observer, seen })
    }

    async fn observer(
        injector: &Injector,
        awaited: &Awaited,
        counter: Arc<Counter>,
    ) -> Option<Observer> {
        let nodes: Vec<NodeId> = injector.status.borrow().nodes().collect();
        Some(match (awaited.event, awaited.event.call()) {
            (_, Some(call)) => {
                let files = awaited.files().expect("the suite was validated");
                let condition = move |node| counter.is_reached(node);
                Observer::Calls(injector.testbed.breakpoints()?.set(call, files, condition))
            }
            (EventKind::LogLine, _) => {
                let mut positions = BTreeMap::new();
                for node in nodes {
                    injector.testbed.new_log_lines(node, positions.entry(node).or_default()).await;
                }
                Observer::Logs(positions)
            }
            (EventKind::FaultActive | EventKind::FaultHealed, _) => Observer::Faults {
                since: injector.clock.now(),
                events: injector.events.subscribe(),
                victims: BTreeMap::new(),
            },
            (EventKind::AcknowledgedWrite, _) => Observer::Writes(injector.acknowledgements.hold()),
            _ => {
                let (mut updates, mut known) = (injector.status.clone(), Known::default());
                known.update(&updates.borrow_and_update(), awaited.event);
                Observer::Status { updates, known }
            }
        })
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
                Occurrences::observer(self.injector, &following, self.counter.clone()).await?;
            self.awaited = following;
            self.later.pop_front();
        }
        self.next_awaited().await
    }

    /// Returns the number of remaining steps of the trigger, and the event count of the current step.
    pub(super) fn progress(&self) -> (usize, u64) {
        (self.later.len() + 1, self.counter.count.load(Ordering::Relaxed))
    }

    async fn next_awaited(&mut self) -> Option<Occurrence> {
        loop {
            match self.seen.pop_front() {
                // System calls are counted in the breakpoint's condition, so do not count them again.
                Some(one) if one.call.is_some() || self.counter.is_reached(one.record.node) => {
                    return Some(one);
                }
                Some(_) => {}
                None => self.observe().await?,
            }
        }
    }

    /// Waits for one update or one interval, and notes its events.
    async fn observe(&mut self) -> Option<()> {
        let Injector { testbed, clock, .. } = self.injector;
        let (event, pattern) = (self.awaited.event, self.awaited.pattern.as_deref());
        let mut note = |node, what: String, call, client| {
            let record = TriggerRecord { node, what, at: clock.now() };
            self.seen.push_back(Occurrence { record, call, client });
        };
        match &mut self.observer {
            Observer::Status { updates, known } => {
                updates.changed().await.ok()?;
                for (node, what) in known.update(&updates.borrow_and_update(), event) {
                    note(node, what, None, None);
                }
            }
            Observer::Logs(positions) => {
                tokio::time::sleep(POLL_INTERVAL).await;
                for (node, position) in positions {
                    let lines = testbed.new_log_lines(*node, position).await;
                    for line in
                        lines.lines().filter(|line| pattern.is_some_and(|p| line.contains(p)))
                    {
                        let quoted: String = line.trim().chars().take(QUOTED_MAX).collect();
                        note(*node, format!("printed {quoted:?}"), None, None);
                    }
                }
            }
            Observer::Faults { events, since, victims } => {
                let record = events.recv().await?;
                let Event::Fault { fault, step } = record.event else { return Some(()) };
                // The faults of the first start have another injector.
                let Some(planned) = self.faults.get(&fault) else { return Some(()) };
                let label = &self.awaited.label;
                if label.is_some() && *label != planned.label {
                    return Some(());
                }

                let verb = match (step, event) {
                    (FaultStep::Skipped { .. }, _) if label.is_some() => return None,
                    (FaultStep::Requested { victims: nodes, .. }, _) => {
                        victims.insert(fault, nodes);
                        return Some(());
                    }
                    (FaultStep::InForce, EventKind::FaultActive) => "was hit by",
                    (FaultStep::Healed, EventKind::FaultHealed) => "was healed of",
                    _ => return Some(()),
                };
                // A labelled fault happens once, so it also counts if that was before the wait began.
                let is_in_time = label.is_some() || record.us >= *since;
                let kind = planned.fault.kind();
                if is_in_time && pattern.is_none_or(|wanted| wanted == kind) {
                    for node in victims.get(&fault).into_iter().flatten() {
                        note(*node, format!("{verb} fault {} ({kind})", fault.0), None, None);
                    }
                }
            }
            Observer::Writes(clients) => {
                let client = clients.recv().await?;
                note(client.node, "acknowledged a write".to_string(), None, Some(client));
            }
            Observer::Calls(hits) => {
                let call = hits.recv().await?;
                note(call.node, format!("began the {call}"), Some(call), None);
            }
        }
        Some(())
    }
}
