//! Remarks: facts that the user should know, even though they don't change the result.
//!
//! A test named `leader-killed` can pass without any failover, for example if the other nodes are
//! not voters. The checkers are right to find nothing, but the user would draw the wrong conclusion
//! from a bare PASS.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::Judgement;
use splitbrain_history::{Micros, Operation};
use splitbrain_record::log_line::{disk_error_in, template};
use splitbrain_record::{
    CommandKind, Event, ExecutionEnd, FaultRecord, Link, OnLinks, Provocation, Window, WorkerExit,
    units,
};
use splitbrain_record::{FaultEnding, Finding, RunRecord};

use crate::facts::Facts;
use crate::findings::crashes::{Crash, Sign};
use crate::measure::{leaders, repeated_write};
use crate::wording;

/// Returns the remarks on a run. Each is a sentence without a final period.
pub(crate) fn all(run: &Facts<'_>, judgements: &[Judgement]) -> Vec<String> {
    if let Some(image) = &run.setup.image {
        let crash = format!("the store restarted after a {image}");
        return std::iter::once(crash).chain(image.damage.clone()).collect();
    }

    let mut remarks = Vec::new();
    if run.setup.leaders.is_one() && run.setup.target.nodes > 1 {
        remarks.extend(missing_failover(run));
        remarks.extend(run.faults.iter().find_map(|fault| writes_in_isolation(fault, run)));
    }
    if run.setup.leaders.is_one() && !run.groups.is_sharded() {
        remarks.extend(repeated_write::explain(run.history, judgements));
    }

    let is_refusal = |crash: &&Finding| crash.provocation == Some(Provocation::DamagedData);
    let refusals = run.crashes_found.iter().filter(is_refusal);
    for node in refusals.flat_map(|crash| &crash.nodes).collect::<BTreeSet<_>>() {
        let end = if run.down.contains(node) { ", and stayed down" } else { "" };
        remarks.push(format!("{node} refused to run on damaged data{end}"));
    }
    remarks.extend(run.overdue_stop.map(|node| {
        format!(
            "{node} did not shut down in time, so it was not restarted; if it is only slow, raise `timeouts.stop`"
        )
    }));
    remarks.extend(unfinished_test(run));
    remarks.extend(extension(run));
    remarks
}

/// The remark on a run in which we could not tell whether a child process crashed.
pub const HIDDEN_EXIT: &str = "a node's child process exited, and Linux before 6.15 hides whether it \
                               crashed; add to `crash` what the store logs when a child dies";

pub(crate) fn has_hidden_exit(run: &Facts<'_>) -> bool {
    let mut events = run.events.iter().map(|record| &record.event);
    let is_hidden =
        events.any(|event| matches!(event, Event::WorkerExited { exit: WorkerExit::Hidden, .. }));
    is_hidden && !run.setup.has_crash_strings
}

/// Returns every kind of remark on a judged run.
pub fn notes(run: &RunRecord) -> Vec<String> {
    let hidden_exit = run.has_hidden_exit.then(|| HIDDEN_EXIT.to_string());
    run.remarks.iter().chain(&run.quotes).cloned().chain(hidden_exit).collect()
}

/// Returns the remarks that quote a safe stop or a panic.
pub(crate) fn quotes(run: &Facts<'_>) -> Vec<String> {
    [safe_stops(run), panics(run)].concat()
}

const PANIC_ADVICE: &str = "if such a line always means a bug, add a part of it to the target, as in \
                            `crash: [panicked at]`, and it fails a test at once";

/// Quotes the distinct panics that the nodes' runtimes reported, and that are neither a finding nor a safe
/// stop. Beside a failure, a thread that has died is often its cause.
fn panics(run: &Facts<'_>) -> Vec<String> {
    const QUOTED_MAX: usize = 8;
    /// ECONNRESET and EPIPE, which our own clients and faults cause in any server.
    const CLOSED_CONNECTION: [&str; 2] = ["Connection reset by peer", "Broken pipe"];

    let is_told = |line: &String| {
        let mut messages = run.crashes_found.iter().filter_map(|crash| crash.message.as_deref());
        messages.any(|message| template(message) == template(line))
            || (disk_error_in(line).is_some() && !safe_stops(run).is_empty())
            || CLOSED_CONNECTION.iter().any(|error| line.contains(error))
    };
    let mut templates = BTreeSet::new();
    let panics = run.crashes.iter().filter_map(|crash| match &crash.sign {
        Sign::Log { line, .. }
            if !is_told(line) && template(line).is_some_and(|new| templates.insert(new)) =>
        {
            Some(format!("a thread on {} failed with \"{line}\"", crash.node))
        }
        _ => None,
    });
    let mut remarks: Vec<String> = panics.take(QUOTED_MAX).collect();

    // Without `crash`, a dead thread only shows as a missed time limit, which a busy machine excuses.
    let is_unlisted = |crash: &Crash| matches!(crash.sign, Sign::Log { is_listed: false, .. });
    if !remarks.is_empty() && run.crashes.iter().any(is_unlisted) {
        remarks.push(PANIC_ADVICE.to_string());
    }
    remarks
}

/// Says why the load took much longer than planned.
fn extension(run: &Facts<'_>) -> Option<String> {
    let lack = run.events.iter().find_map(|record| match &record.event {
        Event::LoadExtended(lack) => Some(lack),
        _ => None,
    })?;
    let length = units::duration(run.load().length());
    Some(format!("the load was extended to {length} for more evidence: {lack}"))
}

/// Describes each distinct safe stop.
fn safe_stops(run: &Facts<'_>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let stops = run.events.iter().filter_map(|record| {
        let Event::SafeStop { node, how, line } = &record.event else { return None };
        let logged = line.as_ref().map(|line| format!("; it logged \"{line}\""));
        seen.insert((how, line.as_deref().and_then(template))).then(|| {
            format!(
                "{node} {how} after a disk error, and was restarted{}",
                logged.unwrap_or_default()
            )
        })
    });
    stops.collect()
}

/// Names a run's only driver if we cut it short. A test runner reports its failures only when it exits.
fn unfinished_test(run: &Facts<'_>) -> Option<String> {
    let test =
        run.executions.iter().find(|test| test.kind.is_only_driver() && test.end.is_cut_short())?;
    // An endless driver leaves the verdict to the `eventually_` commands.
    let has_final_check = run.commands.iter().any(|(_, kind)| *kind == CommandKind::Eventually);
    if test.kind == CommandKind::SingletonDriver && has_final_check {
        return None;
    }

    let how = if test.end == ExecutionEnd::Killed {
        "a fault killed"
    } else {
        "the end of the load stopped"
    };
    (!run.is_cut_short()).then(|| format!("{how} {} before it could report a result", test.name))
}

/// If the leader never changed, describes the longest fault that separated it from its peers.
fn missing_failover(run: &Facts<'_>) -> Option<String> {
    let removes_leader = |fault: &&FaultRecord| {
        let is_removed = |leader: &NodeId| fault.links.is_empty() || isolates(fault, *leader, run);
        let has_successor = fault.victims.len() < usize::from(run.setup.target.nodes)
            && fault.kind.ending() != FaultEnding::Lasting;
        fault.is_blocking() && has_successor && fault.leaders.iter().any(is_removed)
    };
    let faults = run.faults.iter().filter(|fault| fault.took_effect()).filter(removes_leader);
    let (length, fault) = faults
        .filter_map(|fault| Some((active_period(fault)?.length(), fault)))
        .max_by_key(|(length, _)| *length)?;

    (leaders::changes(run.events, run.load()) == Some(0)).then(|| {
        let (fault, length) = (wording::fault(fault), units::duration(length));
        format!("no other node took over during {fault}, which lasted {length}")
    })
}

/// Describes the writes that a leader accepted and acknowledged while `fault` kept it from reaching any peer.
fn writes_in_isolation(fault: &FaultRecord, run: &Facts<'_>) -> Option<String> {
    let leader = fault.leaders.iter().copied().find(|leader| isolates(fault, *leader, run))?;
    let cut = active_period(fault)?;

    let acknowledged_at = |write: &Operation| -> Option<Micros> {
        let at = write.completed?.at;
        let is_during_cut = write.invoked.at > cut.from && at < cut.to;
        let is_acknowledged = write.op.is_acknowledged_write(&write.outcome);
        (is_during_cut && is_acknowledged && write.node == Some(leader)).then_some(at)
    };
    let times: Vec<_> = run.history.operations.iter().filter_map(acknowledged_at).collect();
    let last = times.iter().max()?;

    Some(format!(
        "the isolated leader {leader} acknowledged {} in the first {} of fault {}, although it could reach no other node",
        units::counted(times.len() as u64, "write"),
        units::duration(*last - cut.from),
        fault.id.0
    ))
}

/// Returns whether `fault` cuts all links from `node` to the other nodes.
fn isolates(fault: &FaultRecord, node: NodeId, run: &Facts<'_>) -> bool {
    let is_cut = |other: NodeId| fault.links.contains(&Link::peers(node, other));
    let mut others = NodeId::first(run.setup.target.nodes).filter(|other| *other != node);
    fault.on_links == OnLinks::Cut && others.all(is_cut)
}

fn active_period(fault: &FaultRecord) -> Option<Window> {
    Some(Window { from: fault.in_force?, to: fault.heal_requested? })
}
