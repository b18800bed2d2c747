//! The liveness gates: a healed cluster must accept a write, and a majority that is up and connected
//! must serve within a bound. With many leaders both hold for every node, and in a sharded store for
//! every group.
//!
//! [`progress`] defines when a majority must serve. That is required only if the target promises it
//! or the suite sets `liveness`.

use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use super::facts::Facts;
use super::gates::{self, Reading, implicit, not_measured, unless_starved};
use crate::measure::groups::Groups;
use crate::measure::progress::{self, Progress, Stall};
use crate::record::GateOutcome::{Broken, Held};
use crate::record::{Event, FinalWrite, GateOutcome, GateRecord, Leaders, Quantity, RunSetup};
use crate::units;

/// The number of stalls that a message lists.
const STALLS_MAX: usize = 3;

/// The smallest default bound on a wait: several elections, at the usual timeout of one second.
const BOUND_MIN: Micros = Micros(5_000_000);

/// The same for many leaders, which hold no elections. A client's timeout can raise it.
const BOUND_OF_EACH: Micros = Micros(3_000_000);

/// Evaluates the gates `progress`, if it applies, and `final-write`.
pub(super) fn gates(run: &Facts<'_>) -> Vec<GateRecord> {
    let final_write = final_write(run);
    let applies = run.setup.liveness.is_some() || run.setup.promises_progress;
    let progress = applies.then(|| progress(run, final_write.outcome));
    progress.into_iter().chain([final_write]).collect()
}

fn progress(run: &Facts<'_>, final_write: GateOutcome) -> GateRecord {
    let (setup, load) = (run.setup, run.load());
    // Half of the load, so that a short run can break the default bound too.
    let default = Micros(load.length().0 / 2).max(BOUND_MIN).min(setup.settle_bound);
    let (nodes, events, faults) = (setup.target.nodes, run.events, &run.faults);
    let groups = Groups::of(events);
    let (default, demanded, condition) = match setup.leaders {
        _ if groups.is_sharded() => (
            default,
            progress::demanded_of_groups(run.history, &groups, load, events, faults),
            "while a majority of its group is up",
        ),
        Leaders::Many => (
            BOUND_OF_EACH.max(Micros(setup.timeout.0 * 2)),
            progress::demanded_of_each(nodes, load, events, faults),
            "at any running node, even if it is cut off",
        ),
        Leaders::One | Leaders::None => {
            (default, progress::demanded(nodes, load, events, faults), "while a majority is up")
        }
    };
    let bound = setup.liveness.unwrap_or(default);
    let progress = progress::progress(run.history, &groups, &demanded, bound);
    let reading = match run.stopped() {
        Some(stop) => gates::stopped_early(stop),
        None => read(&progress, &groups, setup, final_write),
    };
    let rule = format!("no write waits longer than {} {condition}", units::duration(bound));
    let record = GateRecord {
        is_implicit: setup.liveness.is_none(),
        ..implicit("progress", &rule, Quantity::Micros(bound), reading)
    };
    let starvation = run.starvation();
    let excuse = |stall: &Stall| {
        let starved = starvation.within(stall.window);
        (stall.window.length().0 - starved.0 <= bound.0).then_some(starved)
    };
    let excuses: Option<Vec<Micros>> = progress.stalls.iter().map(excuse).collect();
    unless_starved(record, excuses.and_then(|all| all.into_iter().max()))
}

fn read(
    progress: &Progress,
    groups: &Groups,
    setup: &RunSetup,
    final_write: GateOutcome,
) -> Reading {
    let is_explicit = setup.liveness.is_some();
    let measured = progress.longest.map(Quantity::Micros);
    if !progress.stalls.is_empty() {
        let mut stalls: Vec<String> = progress.stalls.iter().take(STALLS_MAX).map(stall).collect();
        if progress.stalls.len() > STALLS_MAX {
            stalls.push(format!("{} more", progress.stalls.len() - STALLS_MAX));
        }
        stalls.extend((!is_explicit).then(|| "`liveness` sets another bound".to_string()));
        return (Broken, format!("no write succeeded: {}", stalls.join("; ")), measured);
    }
    if final_write == Broken {
        return (Broken, "no write succeeded after the load".to_string(), None);
    }
    // The final write ends a wait that was still open. An explicit bound must be tested under load.
    let is_tested = progress.windows > 0 || (!is_explicit && final_write == Held);
    match progress.longest {
        Some(longest) if is_tested && groups.is_sharded() => {
            let (longest, all) = (units::duration(longest), groups.all().len() as u64);
            let all = units::counted(all, "group");
            (
                Held,
                format!("longest wait {longest}; {} of {all} got writes", progress.groups.len()),
                measured,
            )
        }
        Some(longest) if is_tested => {
            let (longest, total) = (units::duration(longest), units::duration(progress.demanded));
            (Held, format!("longest wait {longest} in {total}"), measured)
        }
        _ if setup.leaders == Leaders::Many => not_measured("no node got writes for that long"),
        Some(_) => not_measured("no majority was up and connected for that long"),
        None => not_measured("no write was sent to a connected majority"),
    }
}

fn stall(stall: &Stall) -> String {
    let nodes: Vec<String> = stall.nodes.iter().map(NodeId::to_string).collect();
    let (nodes, when) = (nodes.join(", "), units::stretch(stall.window.from, stall.window.to));
    match stall.group.is_default() {
        true => format!("{nodes} in {when}"),
        false => format!("group {} ({nodes}) in {when}", stall.group),
    }
}

fn final_write(run: &Facts<'_>) -> GateRecord {
    let bound = run.setup.liveness.unwrap_or(run.setup.settle_bound);
    let is_of_each = run.setup.leaders == Leaders::Many && run.setup.promises_progress;
    let subject = match is_of_each {
        true => "every healed node",
        false if Groups::of(run.events).is_sharded() => "every healed group",
        false => "the healed cluster",
    };
    let rule = format!("{subject} accepts a write within {}", units::duration(bound));
    let record = |reading| implicit("final-write", &rule, Quantity::Micros(bound), reading);
    match run.final_write {
        Some(FinalWrite::Accepted { node, after }) => {
            let observed = format!("{node} after {}", units::duration(*after));
            record((Held, observed, Some(Quantity::Micros(*after))))
        }
        Some(FinalWrite::Refused { tried_for, last }) => {
            let observed = format!("none in {}; the last was {last}", units::duration(*tried_for));
            let starved = run.starved_until(|event| matches!(event, Event::FinalWrite(_)));
            unless_starved(record((Broken, observed, None)), starved)
        }
        // Either the store or its description is wrong, so the run must not pass.
        Some(FinalWrite::NotUnderstood(answer)) => {
            GateRecord { is_implicit: false, ..record(not_measured(answer)) }
        }
        Some(FinalWrite::Skipped(why)) => record(not_measured(why)),
        None => record(not_measured(gates::ENDED_BEFORE)),
    }
}
