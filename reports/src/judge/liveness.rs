//! The gate `progress`: a majority that is up and connected must serve within a bound. With many leaders
//! that holds for every node, and in a sharded store for every group.
//!
//! [`progress`] defines when a majority must serve. That is required only if the target promises it
//! or the suite sets `liveness`.

use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use super::facts::Facts;
use super::gates::{self, Reading, implicit, not_measured, unless_starved};
use super::serving;
use crate::measure::groups::Groups;
use crate::measure::progress::{self, Progress, Stall};
use crate::record::GateOutcome::{Broken, Held};
use crate::record::{GateOutcome, GateRecord, Leaders, Quantity, RunSetup};
use crate::units;

/// The number of stalls that a message lists.
const STALLS_MAX: usize = 3;

/// The smallest default bound on a wait: several elections, at the usual timeout of one second.
const BOUND_MIN: Micros = Micros(5_000_000);

/// The same for many leaders, which hold no elections. A client's timeout can raise it.
const BOUND_OF_EACH: Micros = Micros(3_000_000);

/// Evaluates the gates `progress`, if it applies, and `serving`.
pub(super) fn gates(run: &Facts<'_>) -> Vec<GateRecord> {
    let serving = serving::gate(run);
    let applies = run.setup.liveness.is_some() || run.setup.promises_progress;
    let progress = applies.then(|| progress(run, serving::accepts_writes(run, &serving)));
    progress.into_iter().chain([serving]).collect()
}

fn progress(run: &Facts<'_>, accepts_writes: GateOutcome) -> GateRecord {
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
        None => read(&progress, &groups, setup, accepts_writes),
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
    accepts_writes: GateOutcome,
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
    if accepts_writes == Broken {
        return (Broken, "no write succeeded after the load".to_string(), None);
    }
    // A write of the final audit ends a wait that was still open. An explicit bound must be tested under load.
    let is_tested = progress.windows > 0 || (!is_explicit && accepts_writes == Held);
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
