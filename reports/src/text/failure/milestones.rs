//! What happened in a run, one sentence per event. Both a failure's story and `splitbrain logs`
//! show these milestones.
//!
//! We pick out the few events that explain a run, and merge in the symptoms. For example:
//!
//! ```text
//! 3.0 s  lost write: write x=901 on n1
//! 3.0 s  killed the leader n1; writes stopped for 0.5 s
//! 3.6 s  n2 became leader
//! 4.0 s  n1 restarted
//! ```

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_history::{Micros, Operation, Origin};
use splitbrain_judge::measure::END;
use splitbrain_judge::measure::cluster::{ClusterHistory, NodeState};
use splitbrain_judge::violation::Violation;
use splitbrain_judge::wording;
use splitbrain_record::{
    Event, ExitCause, FaultId, FaultRecord, GroupId, OnData, ProcessChange, Restart, RunRecord,
    Window, process_name, units,
};
use splitbrain_record::{FaultEnding, FaultKind};

use crate::text::RunDetail;
use crate::text::layout::words;

/// Roles are polled, so shorter outages, overlaps and gaps aren't worth mentioning.
const NOTICEABLE: Micros = Micros(300_000);

/// One notable event in a run.
#[derive(Clone, Debug)]
pub struct Milestone {
    /// The time since the run started.
    pub at: Micros,
    /// What the event is about.
    pub subject: Subject,
    /// What happened: `n3 became leader`.
    pub text: String,
}

/// What a [`Milestone`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// This fault started.
    Fault(FaultId),
    /// This fault ended.
    Heal(FaultId),
    /// The audit killed all nodes, or cut their power.
    FinalRestart,
    /// A restart or a leader change.
    Cluster,
    /// An anomaly, a crash or a failed assertion.
    Symptom,
}

impl Subject {
    fn at(self, at: Micros, text: impl Into<String>) -> Milestone {
        Milestone { at, subject: self, text: text.into() }
    }
}

/// Returns a run's faults, restarts, leader changes and symptoms, in time order.
pub fn milestones(run: &RunRecord, detail: &RunDetail) -> Vec<Milestone> {
    let cluster = ClusterHistory::reconstruct(run.target.nodes, &detail.events, &run.faults);
    let violation = Violation::find(run, &detail.history, &detail.events);

    let mut all: Vec<_> =
        run.faults.iter().flat_map(|fault| fault_milestones(fault, detail)).collect();
    all.extend(process_milestones(run, detail, &cluster));
    all.extend(member_changes(run, detail));
    all.extend(final_restart(detail));

    // In a sharded store, only show the affected group. Other groups' elections would drown it out.
    let affected =
        violation.as_ref().and_then(|violation| cluster.group_of(violation.operations.first()?));
    let groups = match affected {
        None if cluster.groups.is_sharded() => cluster.groups.all().into_keys().collect(),
        group => vec![group.unwrap_or_default()],
    };
    if run.leaders.is_one() {
        all.extend(
            groups.into_iter().flat_map(|group| leader_changes(&cluster, group, run.load_began)),
        );
    }

    all.extend(violation.iter().flat_map(anomaly_milestones));
    if let Some(incident) = run.workloads().find_map(RunRecord::main_incident) {
        all.push(Subject::Symptom.at(
            incident.at,
            match incident.exit_code {
                Some(_) => format!("{} failed", incident.process),
                None => format!("an assertion failed in {}", incident.process),
            },
        ));
    }

    all.sort_by_key(|milestone| milestone.at);
    all
}

/// Says what a fault did, without its parameters: `killed the leader n1`.
pub(crate) fn action(fault: &FaultRecord) -> String {
    let victims = wording::victims(fault);
    match fault.kind {
        FaultKind::Kill => format!("killed {victims}"),
        FaultKind::Stop => format!("shut down {victims}"),
        FaultKind::Restart => format!("began to restart {victims}"),
        FaultKind::Restore => "backup and restore".to_string(),
        FaultKind::Membership => fault.kind.noun().to_string(),
        FaultKind::Pause => format!("paused {victims}"),
        FaultKind::Promote => format!("promoted {victims}"),
        FaultKind::Wipe => format!("wiped the disk of {victims}"),
        FaultKind::Reset => format!("reset the connections of {victims}"),
        FaultKind::HalfOpen => format!("left the connections of {victims} half open"),
        FaultKind::Syscall if !fault.form.is_empty() => format!("I/O error on {victims}"),
        FaultKind::Command => "ran your command".to_string(),
        FaultKind::Partition if fault.form == "isolate" => format!("partition cut off {victims}"),
        FaultKind::Partition => "network partition".to_string(),
        kind if victims.is_empty() => kind.noun().to_string(),
        kind => format!("{} on {victims}", kind.noun()),
    }
}

/// Returns what follows a fault's [`action`]: ` (outbound, 200ms)`. Empty without parameters.
pub(crate) fn parameters(fault: &FaultRecord) -> String {
    if fault.parameters.is_empty() {
        return String::new();
    }
    format!(" ({})", fault.parameters.join(", "))
}

fn fault_milestones(fault: &FaultRecord, detail: &RunDetail) -> Vec<Milestone> {
    let Some(began) = fault.began() else { return Vec::new() };
    let subject = Subject::Fault(fault.id);

    let mut text = action(fault) + &parameters(fault);
    if let Some(request) = fault.trigger.as_ref().and_then(|trigger| trigger.request.as_ref()) {
        text = match fault.kind {
            FaultKind::Reset => format!("lost the reply to {request}: {}", action(fault)),
            FaultKind::HalfOpen => format!("dropped the reply to {request}: {}", action(fault)),
            FaultKind::Delay => format!("delayed the reply to {request}: {text}"),
            _ => format!("{text} during the reply to {request}"),
        };
    }
    // If a node did not come back, the story's next lines say so.
    if !fault.took_effect() && fault.failure.is_none() {
        text.push_str(", without a proven effect");
    }
    if let Some(outage) = fault.unavailable.filter(|outage| outage.at_least >= NOTICEABLE) {
        let bound = if outage.at_most.is_some_and(|most| most - outage.at_least < NOTICEABLE) {
            ""
        } else {
            "at least "
        };
        text.push_str(&format!("; writes stopped for {bound}{}", words::seconds(outage.at_least)));
    }

    // A power failure first holds back syncs, and only cuts the power at the end.
    if fault.on_data == Some(OnData::UnsyncedLost) {
        let cut = first_exit(fault, began, detail).or(fault.heal_requested);
        return vec![subject.at(cut.unwrap_or(began), text)];
    }

    let end = match fault.kind {
        // A restart has its own line.
        kind if kind.ending() == FaultEnding::Restart => None,
        FaultKind::Restore if fault.took_effect() => {
            Some("the cluster now runs on the backup".to_string())
        }
        kind if kind.ending() == FaultEnding::Lasting => None,
        FaultKind::Promote | FaultKind::Reset | FaultKind::HalfOpen | FaultKind::Command => None,
        FaultKind::Pause => Some(format!("resumed {}", resumed(fault))),
        FaultKind::Partition => Some("partition healed".to_string()),
        kind => Some(format!("{} ended", kind.noun())),
    };
    let end = fault.heal_requested.zip(end).map(|(at, text)| Subject::Heal(fault.id).at(at, text));
    [subject.at(began, text)].into_iter().chain(end).collect()
}

fn resumed(fault: &FaultRecord) -> String {
    if fault.sidecars.is_empty() { words::nodes(&fault.victims) } else { wording::victims(fault) }
}

/// Returns a line for each node that joined or left.
fn member_changes(run: &RunRecord, detail: &RunDetail) -> Vec<Milestone> {
    let mut before: BTreeSet<NodeId> = NodeId::first(run.target.nodes).collect();
    let mut lines = Vec::new();
    for record in &detail.events {
        let Event::Members(members) = &record.event else { continue };
        let after: BTreeSet<NodeId> = members.iter().copied().collect();

        for node in before.symmetric_difference(&after) {
            let verb = if after.contains(node) { "joined" } else { "left" };
            lines.push(Subject::Cluster.at(record.us, format!("{node} {verb} the cluster")));
        }
        before = after;
    }
    lines
}

/// Returns when the first of a fault's victims exited, not counting exits before `since`.
fn first_exit(fault: &FaultRecord, since: Micros, detail: &RunDetail) -> Option<Micros> {
    let is_exit = |event: &Event| {
        matches!(event, Event::Process { node, change: ProcessChange::Exited { .. }, .. }
            if fault.victims.contains(node))
    };
    let exit = detail.events.iter().find(|record| record.us >= since && is_exit(&record.event))?;
    Some(exit.us)
}

/// Returns whether a `stop` fault was waiting for the node to exit at this time.
fn is_shutting_down(run: &RunRecord, node: NodeId, at: Micros) -> bool {
    run.faults.iter().any(|fault| {
        fault.kind == FaultKind::Stop
            && fault.victims.contains(&node)
            && fault.requested.is_some_and(|requested| requested <= at)
            && fault.in_force.is_none_or(|stopped| at <= stopped)
    })
}

/// Returns the restarts and crashes. Nodes that do the same thing at the same time share a line.
fn process_milestones(
    run: &RunRecord,
    detail: &RunDetail,
    cluster: &ClusterHistory,
) -> Vec<Milestone> {
    let mut started = BTreeSet::new();
    let mut restarted = BTreeSet::new();
    let mut lines: Vec<(Milestone, Vec<String>)> = Vec::new();

    for record in &detail.events {
        let Event::Process { node, change, .. } = &record.event else { continue };
        let milestone = match change {
            ProcessChange::Started if started.insert(*node) => continue,
            ProcessChange::Started => {
                restarted.insert(*node);
                Subject::Cluster.at(record.us, "restarted")
            }
            ProcessChange::Exited { status, cause: ExitCause::Crash } => {
                let was_starting = restarted.contains(node)
                    && cluster.at(*node, record.us.saturating_sub(Micros(1))) == NodeState::Silent;
                let when = if is_shutting_down(run, *node, record.us) {
                    " during its shutdown"
                } else if was_starting {
                    " on restart"
                } else {
                    ""
                };
                Subject::Symptom.at(record.us, format!("crashed{when} ({status})"))
            }
            _ => continue,
        };

        let name = process_name(&run.target.sidecars, *node);
        match lines.iter_mut().rfind(|(line, _)| line.text == milestone.text) {
            Some((line, names)) if record.us - line.at < NOTICEABLE && !names.contains(&name) => {
                names.push(name)
            }
            _ => lines.push((milestone, vec![name])),
        }
    }

    let with_names = |(line, mut names): (Milestone, Vec<String>)| {
        names.sort();
        Milestone { text: format!("{} {}", words::row(&names), line.text), ..line }
    };
    lines.into_iter().map(with_names).collect()
}

fn final_restart(detail: &RunDetail) -> Option<Milestone> {
    let Event::Setup(setup) = &detail.events.first()?.event else { return None };
    let action = match setup.restart {
        Restart::PowerFailure => "power failure on all nodes",
        Restart::Kill | Restart::Nothing => "killed all nodes",
    };
    let at = splitbrain_judge::measure::final_restart(&detail.events)?;
    Some(Subject::FinalRestart.at(at, format!("{action} (the final restart)")))
}

fn leader_changes(cluster: &ClusterHistory, group: GroupId, since: Micros) -> Vec<Milestone> {
    let roles = cluster.in_group(Some(group));
    let mut changes = Vec::new();
    let mut previous: Option<NodeId> = None;

    for (node, term) in roles.terms() {
        if term.from > since && previous != Some(node) {
            let verb =
                if has_resumed(roles, node, term, since) { "responded again as" } else { "became" };

            let mut text = format!("{node} {verb} leader{}", group.suffix());
            let split = roles.split_brains().iter().find(|split| split.from == term.from);
            if let Some(split) = split.filter(|split| split.length() >= NOTICEABLE) {
                let others: Vec<_> =
                    roles.leaders(term.from).into_iter().filter(|other| *other != node).collect();
                // The split brain may continue between other nodes, so end it when these rivals
                // stop leading.
                let is_rival = |(other, rival): &(NodeId, Window)| {
                    others.contains(other) && rival.contains(term.from)
                };
                let end = roles
                    .terms()
                    .into_iter()
                    .filter(is_rival)
                    .map(|(_, rival)| rival.to)
                    .fold(split.to, Micros::min);
                let length = if end == END {
                    "until the end".to_string()
                } else {
                    format!("for {}", words::seconds(end - term.from))
                };
                text.push_str(&format!(
                    ", but {} also acted as leader {length}",
                    words::nodes(&others)
                ));
            }
            changes.push(Subject::Cluster.at(term.from, text));
        }
        previous = Some(node);

        // A node may miss a poll or two while it changes its role.
        let mut polls =
            (0..10).map(|tenth| roles.at(node, Micros(term.to.0.saturating_add(tenth * 100_000))));
        let next = polls.find(|state| *state != NodeState::Silent);
        if term.to > since
            && matches!(next, Some(NodeState::Follower | NodeState::Candidate | NodeState::CutOff))
        {
            changes.push(
                Subject::Cluster.at(term.to, format!("{node} stepped down{}", group.suffix())),
            );
        }
    }
    changes
}

/// Returns whether `node` stopped responding while it led after `since`, and responds again when `term`
/// begins. In that case, we have seen no election.
fn has_resumed(roles: &ClusterHistory, node: NodeId, term: Window, since: Micros) -> bool {
    let is_silent = |at| matches!(roles.at(node, at), NodeState::Silent | NodeState::Paused);

    let own = roles.terms().into_iter().filter(|(leader, _)| *leader == node);
    let ended = own.map(|(_, earlier)| earlier.to).filter(|end| *end <= term.from).max();
    ended.is_some_and(|end| end > since && is_silent(end))
        && is_silent(term.from.saturating_sub(Micros(1)))
}

fn anomaly_milestones(violation: &Violation<'_>) -> Vec<Milestone> {
    let line = |which: &str, operation: &Operation| {
        let place = match operation.node {
            _ if operation.origin == Origin::Backup => " in the backup".to_string(),
            Some(node) => format!(" on {node}"),
            None => String::new(),
        };
        let request = &operation.op;
        Subject::Symptom
            .at(operation.invoked.at, format!("{which}{}: {request}{place}", violation.label))
    };

    match violation.operations[..] {
        [] => Vec::new(),
        [only] => vec![line("", only)],
        [first, .., last] => vec![line("first ", first), line("last ", last)],
    }
}

/// Describes a run's plan in one sentence: `killed the leader n1, then paused n2 (set workload)`.
pub fn plan_sentence(run: &RunRecord) -> String {
    const NAMED_MAX: usize = 3;

    let mut faults: Vec<_> = run.faults.iter().filter(|fault| fault.began().is_some()).collect();
    faults.sort_by_key(|fault| fault.began());
    let mut steps = Vec::new();
    for fault in faults.iter().take(NAMED_MAX) {
        let call = fault.trigger.as_ref().and_then(|trigger| trigger.call.as_ref());
        steps.push(
            action(fault)
                + &call
                    .map(|call| {
                        format!(
                            " at the {} of {}",
                            call.name,
                            call.files[0].rsplit('/').next().unwrap_or_default()
                        )
                    })
                    .unwrap_or_default(),
        );
    }
    match faults.len() {
        0 => steps.push("no faults".to_string()),
        1..=NAMED_MAX => {}
        all => steps.push(units::counted((all - NAMED_MAX) as u64, "more fault")),
    }

    let name = words::workload_name;
    let workloads = match run.alongside.len() {
        0 => format!("{} workload", name(run)),
        1 => format!("{} and {} workloads", name(run), name(&run.alongside[0])),
        others => format!("{} workloads", others + 1),
    };
    let size = run.target.unusual_nodes().map(|nodes| units::counted(nodes.into(), "node") + ", ");
    format!("{} ({}{workloads})", steps.join(", then "), size.unwrap_or_default())
}
