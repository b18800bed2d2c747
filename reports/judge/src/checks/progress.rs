//! The `progress` gate: a majority that is up and connected must accept writes within a time limit.
//! In a multi-leader store this applies to every node, and in a sharded store to every group.
//!
//! For example, if n1 is killed in a three-node cluster with a limit of 5 s, n2 and n3 must
//! acknowledge a write within 5 s, even though n1 is still down.
//!
//! [`progress`] defines when a majority must serve. The gate applies if the target guarantees
//! progress, or the test sets `progress` or `liveness`.

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    Bound, Cause, Check, CheckName, Comparison, FaultRecord, Interval, Leaders, Outcome, Window,
    units,
};

use super::reading::{Limit, Reading};
use super::time_limits::missed_despite_extension;
use crate::facts::Facts;
use crate::measure::END;
use crate::measure::progress::{self, MajorityWindow};

/// The lowest default limit on a wait. Allows for several elections at the usual one-second
/// timeout.
const BOUND_MIN: Micros = Micros(5_000_000);
/// The default limit for multi-leader stores, which hold no elections. A long client timeout raises
/// it.
const BOUND_OF_EACH: Micros = Micros(3_000_000);

/// Evaluates the gate, if it applies.
pub(crate) fn gate(run: &Facts<'_>) -> Option<Check> {
    if !run.has_history() {
        return None;
    }

    let setup = run.setup;
    let bound = setup.liveness.or_else(|| default_bound(run))?;
    let condition = match setup.leaders {
        _ if run.groups.is_sharded() => "while a majority of its group is up",
        Leaders::Many => "at any running node, even if it is cut off",
        Leaders::One | Leaders::None => "while a majority is up",
    };
    let rule = format!("no write waits longer than {} {condition}", units::duration(bound));

    let limit = Limit::new(Comparison::AtMost, Bound::Time(bound));
    Some(match longest_wait(run, bound) {
        Some(reading) => {
            let gate = reading.gate(run, CheckName::Progress, rule, limit);
            let Outcome::Broken(proof) = gate.outcome else { return Some(gate) };
            Check { outcome: missed_despite_extension(run, proof, run.load()), ..gate }
        }
        None => {
            let why = "no connected majority got writes for long enough";
            Check::new(CheckName::Progress, rule, run.unknown(Cause::TooLittleLoad, why))
        }
    })
}

/// Returns the limit for a test without `liveness`, or `None` if the gate doesn't apply.
fn default_bound(run: &Facts<'_>) -> Option<Micros> {
    let setup = run.setup;
    if !setup.guarantees_progress {
        // The target has promised nothing, so it gets as long as for any other recovery.
        return setup.expects_progress.then_some(setup.settle_bound);
    }
    if setup.leaders == Leaders::Many {
        return Some(BOUND_OF_EACH.max(setup.timeout + setup.timeout));
    }

    // Use at most half the load's duration, so that even a short run can break the gate.
    Some(Micros(run.planned_load().length().0 / 2).max(BOUND_MIN).min(setup.settle_bound))
}

/// Returns the longest wait for an acknowledgement, or `None` if the run never tested the limit.
fn longest_wait(run: &Facts<'_>, bound: Micros) -> Option<Reading> {
    // TCP backoff and non-blocking faults may be harmless, so waits during them count toward the
    // upper bound.
    let blocking = run.faults.iter().filter(|fault| fault.is_blocking());
    let blocking: Vec<_> =
        blocking.map(|fault| FaultRecord { backoff: None, ..fault.clone() }).collect();
    let possible = demanded(run, &blocking);
    let waits = progress::waits(run.history, &run.groups, &possible);
    let is_tested = waits.iter().any(|(_, demand)| demand.window.length() > bound);
    if run.setup.liveness.is_some() && !is_tested {
        return None;
    }

    let doubt = run.doubt();
    let mut longest = Interval::ZERO;
    for (gap, _) in progress::waits(run.history, &run.groups, &demanded(run, &run.faults)) {
        longest = longest.longer(doubt.interval(gap.certain, gap.waited));
    }

    let (gap, demand) = waits.iter().max_by_key(|(gap, _)| gap.waited.length())?;
    let reading = Reading::time(longest.longer(doubt.interval(Window::default(), gap.waited)));
    if gap.waited.length() <= bound {
        return Some(reading);
    }
    Some(reading.with_note(&describe_stall(gap.waited, demand)))
}

/// Returns the windows in which the store had to accept writes, given these faults.
fn demanded(run: &Facts<'_>, faults: &[FaultRecord]) -> Vec<MajorityWindow> {
    let nodes = run.setup.target.nodes;
    // An early stop pauses the nodes.
    let stopped = run.live_check.stopped.as_ref().map_or(END, |stop| stop.at);
    let load = run.load().within(Window { from: Micros(0), to: stopped });

    if run.groups.is_sharded() {
        progress::demanded_of_groups(run.history, &run.groups, load, run.events, faults)
    } else if run.setup.leaders == Leaders::Many {
        progress::demanded_of_each_node(nodes, load, run.events, faults)
    } else {
        progress::demanded(nodes, load, run.events, faults)
    }
}

fn describe_stall(wait: Window, demand: &MajorityWindow) -> String {
    let nodes = demand.nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
    let when = units::stretch(wait.from, wait.to);
    format!(
        "no write succeeded{} at {nodes} in {when}; `liveness` sets the limit",
        demand.group.suffix()
    )
}
