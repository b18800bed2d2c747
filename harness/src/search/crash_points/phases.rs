//! The phases of a node's life in which a sweep looks for crash points: the faults that bring each about,
//! and the calls of a recording that belong to it.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, EventRecord, FaultId, FaultStep, Phase as RunPhase, Role};
use splitbrain_runner::faults::Selector;
use splitbrain_runner::faults::trigger::{Awaited, During, EventKind, Trigger};
use splitbrain_testbed::FileCall;
use splitbrain_testbed::clock::micros;
use splitbrain_testbed::config::units::Time;
use splitbrain_testbed::target::description::Description;

use super::sites::RecordedCall;

/// The load before a crash, so that there are writes to lose. It ends before the first snapshot.
const LEAD_IN: Time = Time::from_millis(200);

/// The acknowledged writes before the kill that begins a phase: enough for a first snapshot.
const BEFORE_KILL: u32 = 80;

/// How long a killed node stays down: long enough for a client to run into the fault.
pub(super) const DOWN: Time = Time::from_millis(250);

/// The time after the kill of a leader in which the followers still store its last entries.
const LAST_ENTRIES: Time = Time::from_millis(150);

/// A phase in the life of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Phase {
    /// The first start, until the cluster is ready
    FirstStart,
    /// The clients' first writes
    FirstWrites,
    /// The load and its snapshots, at the leader if there is one
    Load,
    /// The same at a follower
    Follower,
    /// The restart after a kill
    Restart,
    /// A node catches up after a long outage
    CatchUp,
    /// The leader was killed
    Election,
    /// An operator runs the target's tasks in order
    Task,
}

/// The properties of a target that decide which phases it has.
pub(super) struct Traits {
    pub nodes: u16,
    /// Whether it has several nodes, and reports which of them leads.
    pub has_roles: bool,
    /// The writes that a node misses before it catches up.
    pub behind: u32,
    /// Whether the other nodes are restarted meanwhile.
    pub restarts_others: bool,
    /// The names of its tasks.
    pub tasks: Vec<String>,
}

impl Traits {
    pub(super) fn new(description: &Description, nodes: u16) -> Traits {
        let has_one_leader = description.general.leaders.is_one() && !description.is_sharded();
        let snapshots = description.launch.snapshots.clone().unwrap_or_default();
        Traits {
            nodes,
            has_roles: nodes > 1 && has_one_leader && description.reports_leader(),
            behind: snapshots.behind(),
            restarts_others: snapshots.restart_others,
            tasks: description.admin.tasks.keys().cloned().collect(),
        }
    }
}

impl Phase {
    /// Returns the name in reports and on the command line.
    pub(super) fn name(self) -> &'static str {
        match self {
            Phase::FirstStart => "first-start",
            Phase::FirstWrites => "first-writes",
            Phase::Load => "load",
            Phase::Follower => "follower",
            Phase::Restart => "restart",
            Phase::CatchUp => "catch-up",
            Phase::Election => "election",
            Phase::Task => "task",
        }
    }

    pub(super) fn exists_in(self, traits: &Traits) -> bool {
        match self {
            Phase::FirstStart | Phase::FirstWrites | Phase::Load | Phase::Restart => true,
            Phase::Follower => traits.has_roles,
            Phase::Task => !traits.tasks.is_empty(),
            Phase::CatchUp => traits.nodes > 2 || traits.has_roles,
            Phase::Election => traits.nodes > 2 && traits.has_roles,
        }
    }

    /// Returns the phase whose recording has the calls of this one.
    pub(super) fn recorded_with(self) -> Phase {
        match self {
            Phase::FirstStart | Phase::FirstWrites | Phase::Follower => Phase::Load,
            other => other,
        }
    }

    /// Returns the phases whose sites occur in this one too, and are not tried again.
    pub(super) fn includes(self) -> &'static [Phase] {
        match self {
            Phase::FirstWrites => &[Phase::FirstStart],
            Phase::CatchUp => &[Phase::Load, Phase::Follower, Phase::Restart],
            Phase::Task => &[Phase::Load, Phase::Follower],
            _ => &[],
        }
    }

    /// Returns the faults that bring the phase about, as in a suite. The first one kills the node that then
    /// restarts or catches up, or the leader. `limit` is the length of the load.
    pub(super) fn causes(self, traits: &Traits, limit: Time) -> Vec<Json> {
        let last = Selector::Node(NodeId(traits.nodes));
        let victim = if traits.has_roles { Selector::Follower } else { last.clone() };
        let until_behind = Downtime::UntilWrites(traits.behind);

        match self {
            Phase::FirstStart | Phase::FirstWrites | Phase::Load | Phase::Follower => Vec::new(),
            Phase::Task => tasks_in_turn(&traits.tasks, limit),
            Phase::Restart => vec![kill(victim, BEFORE_KILL, Downtime::Brief, limit)],
            Phase::CatchUp if traits.restarts_others => {
                let mut kills = vec![kill(last, BEFORE_KILL, until_behind, limit)];
                let halfway = BEFORE_KILL + traits.behind / 2;
                for other in NodeId::first(traits.nodes - 1) {
                    kills.push(kill(Selector::Node(other), halfway, Downtime::Brief, limit));
                }
                kills
            }
            Phase::CatchUp => vec![kill(victim, BEFORE_KILL, until_behind, limit)],
            Phase::Election => {
                vec![kill(Selector::Leader, BEFORE_KILL, Downtime::UntilOtherLeader, limit)]
            }
        }
    }

    /// Returns the trigger on these calls of the phase.
    pub(super) fn trigger(self, traits: &Traits, mut calls: Vec<Awaited>) -> Trigger {
        calls[0].node = self.caller(traits);
        let last = calls.pop().expect("a point has a call");
        let earlier = self.first_event().into_iter().chain(calls).collect();

        let during = if self == Phase::FirstStart { During::FirstStart } else { During::Load };
        Trigger::new(earlier, last, during)
    }

    /// Returns the time from which [`Phase::trigger`] counts.
    pub(super) fn trigger_start(self) -> Time {
        match self {
            Phase::Load | Phase::Follower => LEAD_IN,
            _ => Time::ZERO,
        }
    }

    /// Returns the event with which the phase begins, if a fault brings it about.
    fn first_event(self) -> Option<Awaited> {
        let kill =
            Awaited { pattern: Some("kill".into()), ..Awaited::first(EventKind::FaultActive) };
        match self {
            Phase::FirstStart | Phase::FirstWrites | Phase::Load | Phase::Follower => None,
            Phase::Task => Some(Awaited::first(EventKind::FaultActive)),
            Phase::Restart | Phase::CatchUp => Some(kill),
            Phase::Election => Some(Awaited { delay: Some(LAST_ENTRIES), ..kill }),
        }
    }

    /// Returns the node whose calls belong to the phase; `None` for any node.
    fn caller(self, traits: &Traits) -> Option<Selector> {
        match self {
            Phase::Load if traits.has_roles => Some(Selector::Leader),
            Phase::FirstStart | Phase::FirstWrites | Phase::Load | Phase::Election => None,
            Phase::Follower => Some(Selector::Follower),
            Phase::Task | Phase::Restart | Phase::CatchUp => Some(Selector::Source),
        }
    }

    /// Returns the calls of a recording that [`Phase::trigger`] would count. Their times count from the
    /// start of the load.
    pub(super) fn calls(self, traits: &Traits, events: &[EventRecord]) -> Vec<RecordedCall> {
        let mut state = RecordingState::default();
        let mut calls = Vec::new();

        for EventRecord { us, event } in events {
            if matches!(event, Event::Phase(RunPhase::FinalReads)) {
                break;
            }
            state.update(*us, event);
            let Event::FileCall { node, call, files } = event else { continue };

            // A crash cannot depend on a file that has no name any more.
            let is_linked = !files.iter().any(|file| file.ends_with(" (deleted)"));
            if is_linked
                && state.is_in_phase(self, traits, *node, *us)
                && let Some(family) = FileCall::ALL.into_iter().find(|family| family.name() == call)
            {
                let at = Micros(state.load_began.map_or(0, |began| us.0 - began.0));
                calls.push(RecordedCall { at, node: *node, call: family, files: files.clone() });
            }
        }
        calls
    }
}

/// What the events of a recording have shown so far. Its first fault is the cause of the phase.
#[derive(Default)]
struct RecordingState {
    load_began: Option<Micros>,
    roles: BTreeMap<NodeId, Role>,
    /// The victims of the first fault.
    victims: Vec<NodeId>,
    /// The time at which that fault took effect.
    fault_began: Option<Micros>,
    is_healing: bool,
    is_healed: bool,
}

impl RecordingState {
    fn update(&mut self, now: Micros, event: &Event) {
        match event {
            Event::Phase(RunPhase::Load) => self.load_began = Some(now),
            Event::Role { node, role, .. } => {
                self.roles.insert(*node, *role);
            }
            Event::Fault { fault: FaultId(1), step } => match step {
                FaultStep::Requested { victims, .. } => self.victims.clone_from(victims),
                FaultStep::InForce => self.fault_began = Some(now),
                FaultStep::HealRequested => self.is_healing = true,
                FaultStep::Healed => self.is_healed = true,
                _ => {}
            },
            _ => {}
        }
    }

    /// Returns whether a call that `node` makes `now` belongs to `phase`.
    fn is_in_phase(&self, phase: Phase, traits: &Traits, node: NodeId, now: Micros) -> bool {
        let has_elapsed = |time: Time, since: Option<Micros>| {
            since.is_some_and(|since| now.0 >= since.0 + micros(time.duration()).0)
        };
        let is_after_lead_in = has_elapsed(LEAD_IN, self.load_began);
        let is_leader = self.roles.get(&node) == Some(&Role::Leader);
        let is_victim = self.fault_began.is_some() && self.victims.contains(&node);

        match phase {
            Phase::FirstStart => self.load_began.is_none(),
            Phase::FirstWrites => self.load_began.is_some() && !is_after_lead_in,
            Phase::Load => is_after_lead_in && (is_leader || !traits.has_roles),
            Phase::Follower => is_after_lead_in && !is_leader,
            Phase::Restart => is_victim && !self.is_healed,
            Phase::CatchUp | Phase::Task => is_victim,
            Phase::Election => has_elapsed(LAST_ENTRIES, self.fault_began) && !self.is_healing,
        }
    }
}

/// How long a killed node stays down.
#[derive(Clone, Copy)]
enum Downtime {
    /// For [`DOWN`].
    Brief,
    /// Until this many further writes are acknowledged.
    UntilWrites(u32),
    UntilOtherLeader,
}

/// Returns a fault that kills `node` after this many acknowledged writes. It waits at most for `limit`.
fn kill(node: Selector, writes: u32, downtime: Downtime, limit: Time) -> Json {
    let when = json!({ "acknowledged": writes });
    let mut fault = json!({ "node": node, "at": Time::ZERO, "when": when, "at-most": limit });
    match downtime {
        Downtime::Brief => fault["for"] = json!(DOWN),
        Downtime::UntilWrites(further) => fault["until"] = json!({ "acknowledged": further }),
        Downtime::UntilOtherLeader => fault["until"] = json!({ "other-leader": true }),
    }
    json!({ "kill": fault })
}

/// Returns faults that run the tasks at the first node. Each begins when the one before it is done.
fn tasks_in_turn(names: &[String], limit: Time) -> Vec<Json> {
    let mut faults = Vec::new();
    for (earlier, name) in names.iter().enumerate() {
        let mut task = json!({ "name": name, "at": Time::ZERO, "at-most": limit, "for": limit });
        if earlier == 0 {
            task["when"] = json!({ "acknowledged": BEFORE_KILL });
        } else {
            task["trigger"] = json!({ "event": "fault-healed", "match": "task", "nth": earlier });
        }
        faults.push(json!({ "task": task }));
    }
    faults
}
