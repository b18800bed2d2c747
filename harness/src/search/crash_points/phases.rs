//! The phases of a node's life in which a sweep looks for crash points: the faults that bring each about,
//! and the calls of a recording that belong to it.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use splitbrain_reports::record::{Event, EventRecord, FaultId, FaultStep, Phase as RunPhase, Role};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use super::sites::Call;
use crate::config::units::Time;
use crate::faults::Selector;
use crate::faults::trigger::{Awaited, During, EventKind, Trigger};
use crate::store::description::Description;
use crate::testbed::FileCall;
use crate::testbed::clock::micros;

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
    /// The first writes of the clients
    FirstWrites,
    /// The load and its snapshots, at the leader if there is one
    Load,
    /// The same at a follower
    Follower,
    /// The start after a kill
    Restart,
    /// A node that was down for long catches up
    CatchUp,
    /// The leader was killed
    Election,
    /// An operator runs the tasks of the description, one after the other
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
        [
            "first-start",
            "first-writes",
            "load",
            "follower",
            "restart",
            "catch-up",
            "election",
            "task",
        ][self as usize]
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
        let kill = |node: Selector, writes: u32, (key, end): (&str, Json)| {
            let when = json!({ "acknowledged": writes });
            let at = Time::ZERO;
            json!({ "kill": { "node": node, "at": at, "when": when, key: end, "at_most": limit } })
        };
        let briefly = || ("for", json!(DOWN));
        let behind = ("until", json!({ "acknowledged": traits.behind }));
        let last = Selector::Node(NodeId(traits.nodes));
        let node = if traits.has_roles { Selector::Follower } else { last.clone() };
        match self {
            Phase::FirstStart | Phase::FirstWrites | Phase::Load | Phase::Follower => Vec::new(),
            Phase::Task => tasks_in_turn(&traits.tasks, limit),
            Phase::Restart => vec![kill(node, BEFORE_KILL, briefly())],
            Phase::CatchUp if traits.restarts_others => {
                let halfway = BEFORE_KILL + traits.behind / 2;
                let others = NodeId::first(traits.nodes - 1).map(Selector::Node);
                let others = others.map(|other| kill(other, halfway, briefly()));
                [kill(last, BEFORE_KILL, behind)].into_iter().chain(others).collect()
            }
            Phase::CatchUp => vec![kill(node, BEFORE_KILL, behind)],
            Phase::Election => {
                vec![kill(
                    Selector::Leader,
                    BEFORE_KILL,
                    ("until", json!({ "other_leader": true })),
                )]
            }
        }
    }

    /// Returns the trigger on these calls of the phase, and the time from which it counts.
    pub(super) fn trigger(self, traits: &Traits, mut events: Vec<Awaited>) -> (Trigger, Time) {
        let kill =
            Awaited { pattern: Some("kill".into()), ..Awaited::first(EventKind::FaultActive) };
        let (cause, node, from) = match self {
            Phase::FirstStart | Phase::FirstWrites => (None, None, Time::ZERO),
            Phase::Load => (None, traits.has_roles.then_some(Selector::Leader), LEAD_IN),
            Phase::Follower => (None, Some(Selector::Follower), LEAD_IN),
            Phase::Task => {
                (Some(Awaited::first(EventKind::FaultActive)), Some(Selector::Source), Time::ZERO)
            }
            Phase::Restart | Phase::CatchUp => (Some(kill), Some(Selector::Source), Time::ZERO),
            Phase::Election => {
                (Some(Awaited { delay: Some(LAST_ENTRIES), ..kill }), None, Time::ZERO)
            }
        };
        events[0].node = node;
        let last = events.pop().expect("a point has a call");
        let during = if self == Phase::FirstStart { During::FirstStart } else { During::Load };
        (Trigger::new(cause.into_iter().chain(events).collect(), last, during), from)
    }

    /// Returns the calls of a recording that [`Phase::trigger`] would count. Their times count from the
    /// start of the load.
    pub(super) fn calls(self, traits: &Traits, events: &[EventRecord]) -> Vec<Call> {
        let (mut load, mut killed, mut is_healing, mut is_healed) = (None, None, false, false);
        let (mut victims, mut roles, mut calls) = (&[][..], BTreeMap::new(), Vec::new());
        for EventRecord { us, event } in events {
            let is_after = |start: Option<Micros>, time: Time| {
                start.is_some_and(|start| us.0 >= start.0 + micros(time.duration()).0)
            };
            match event {
                Event::Phase(RunPhase::Load) => load = Some(*us),
                Event::Phase(RunPhase::FinalReads) => break,
                Event::Role { node, role, .. } => _ = roles.insert(*node, *role),
                Event::Fault { fault: FaultId(1), step } => match step {
                    FaultStep::Requested { victims: nodes, .. } => victims = nodes,
                    FaultStep::InForce => killed = Some(*us),
                    FaultStep::HealRequested => is_healing = true,
                    FaultStep::Healed => is_healed = true,
                    _ => {}
                },
                Event::FileCall { node, call, files } => {
                    let leads = roles.get(node) == Some(&Role::Leader);
                    let is_in_phase = match self {
                        Phase::FirstStart => load.is_none(),
                        Phase::FirstWrites => load.is_some() && !is_after(load, LEAD_IN),
                        Phase::Load => is_after(load, LEAD_IN) && (leads || !traits.has_roles),
                        Phase::Follower => is_after(load, LEAD_IN) && !leads,
                        Phase::Restart => killed.is_some() && victims.contains(node) && !is_healed,
                        Phase::CatchUp | Phase::Task => killed.is_some() && victims.contains(node),
                        Phase::Election => is_after(killed, LAST_ENTRIES) && !is_healing,
                    };
                    // A crash cannot depend on a file that has no name any more.
                    let is_linked = !files.iter().any(|file| file.ends_with(" (deleted)"));
                    let family = FileCall::ALL.into_iter().find(|family| family.name() == call);
                    if let Some(call) = family.filter(|_| is_in_phase && is_linked) {
                        let at = Micros(load.map_or(0, |load| us.0 - load.0));
                        calls.push(Call { at, node: *node, call, files: files.clone() });
                    }
                }
                _ => {}
            }
        }
        calls
    }
}

/// Returns faults that run the tasks at the first node. Each begins when the one before it is done.
fn tasks_in_turn(names: &[String], limit: Time) -> Vec<Json> {
    let task = |(earlier, name): (usize, &String)| {
        let (key, start) = match earlier {
            0 => ("when", json!({ "acknowledged": BEFORE_KILL })),
            _ => ("trigger", json!({ "event": "fault-healed", "match": "task", "nth": earlier })),
        };
        json!({ "task": { "name": name, "at": Time::ZERO, key: start, "at_most": limit, "for": limit } })
    };
    names.iter().enumerate().map(task).collect()
}
