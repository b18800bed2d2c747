//! The gate `progress`: a majority that is up and connected must serve within a bound. With many leaders
//! that holds for every node, and in a sharded store for every group.
//!
//! [`progress`] defines when a majority must serve. That is required only if the target promises it
//! or the suite sets `liveness`.

use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::verdict::Judgement;

use super::facts::Facts;
use super::gates::{self, Reading, implicit, not_measured, unless_starved};
use super::serving;
use crate::measure::groups::Groups;
use crate::measure::progress::{self, MajorityWindow, Progress, Stall};
use crate::record::GateOutcome::{Broken, Held, NotMeasured};
use crate::record::{GateOutcome, GateRecord, Leaders, Quantity, RunSetup};
use crate::units;

/// The number of stalls that a message lists.
const STALLS_MAX: usize = 3;

/// The smallest default bound on a wait: several elections, at the usual timeout of one second.
const BOUND_MIN: Micros = Micros(5_000_000);

/// The same for many leaders, which hold no elections. A client's timeout can raise it.
const BOUND_OF_EACH: Micros = Micros(3_000_000);

/// Evaluates the gates `progress`, if it applies, and `serving`.
pub(super) fn gates(run: &Facts<'_>, judgements: &[Judgement]) -> Vec<GateRecord> {
    let serving = serving::gate(run, judgements);

    let mut gates = Vec::new();
    if run.setup.liveness.is_some() || run.setup.promises_progress {
        gates.push(progress_gate(run, serving::accepts_writes(run, &serving)));
    }
    gates.push(serving);
    gates
}

/// What the gate `progress` requires of a store, which depends on how it replicates.
struct Demand {
    /// The intervals in which it must accept writes.
    windows: Vec<MajorityWindow>,
    /// The longest allowed wait, unless the suite sets `liveness`.
    default_bound: Micros,
    /// These intervals in words, for the rule of the gate.
    condition: &'static str,
}

impl Demand {
    /// Says when the store had to accept writes, and how long a write may wait by default.
    fn for_run(run: &Facts<'_>, groups: &Groups) -> Demand {
        let Facts { setup, history, events, faults, .. } = run;
        let nodes = setup.target.nodes;
        let load = run.load();
        // The default is the time that a healed cluster has to settle. It is lowered to half of the load,
        // so that a short run can break it too, but not below `BOUND_MIN`, the time for several elections.
        let majority_bound = Micros(load.length().0 / 2).max(BOUND_MIN).min(setup.settle_bound);

        if groups.is_sharded() {
            Demand {
                windows: progress::demanded_of_groups(history, groups, load, events, faults),
                default_bound: majority_bound,
                condition: "while a majority of its group is up",
            }
        } else if setup.leaders == Leaders::Many {
            Demand {
                windows: progress::demanded_of_each_node(nodes, load, events, faults),
                // Many leaders hold no elections, so this depends only on the clients' `timeout`.
                default_bound: BOUND_OF_EACH.max(Micros(setup.timeout.0 * 2)),
                condition: "at any running node, even if it is cut off",
            }
        } else {
            Demand {
                windows: progress::demanded(nodes, load, events, faults),
                default_bound: majority_bound,
                condition: "while a majority is up",
            }
        }
    }
}

/// Evaluates the gate `progress`. `accepts_writes` says whether the writes of the final audit succeeded.
fn progress_gate(run: &Facts<'_>, accepts_writes: GateOutcome) -> GateRecord {
    let setup = run.setup;
    let groups = Groups::from_events(run.events);
    let Demand { windows, default_bound, condition } = Demand::for_run(run, &groups);
    let bound = setup.liveness.unwrap_or(default_bound);

    let progress = progress::progress(run.history, &groups, &windows, bound);
    let reading = match run.stopped() {
        Some(stop) => gates::stopped_early(stop),
        None => progress_reading(&progress, &groups, setup, accepts_writes),
    };

    let rule = format!("no write waits longer than {} {condition}", units::duration(bound));
    let record = GateRecord {
        is_implicit: setup.liveness.is_none(),
        ..implicit("progress", &rule, Quantity::Micros(bound), reading)
    };
    let record = unless_starved(record, starved_in_stalls(run, &progress.stalls, bound));

    if setup.liveness.is_some() || accepts_writes == Broken {
        return record;
    }
    unless_clients_were_blocked(record, &progress.stalls, setup.timeout)
}

/// Makes a broken gate undecided if a long `timeout` of the clients can explain all its stalls.
///
/// A request that is lost in a failover blocks its client until the timeout. If that happens to all clients,
/// none notices when the store serves again. A second timeout is allowed for the failover itself.
fn unless_clients_were_blocked(
    record: GateRecord,
    stalls: &[Stall],
    timeout: Micros,
) -> GateRecord {
    let is_proven =
        |stall: &Stall| stall.has_late_failure || stall.window.length() > timeout + timeout;
    if record.outcome != Broken || stalls.iter().any(is_proven) {
        return record;
    }

    let observed = format!(
        "{}. The clients still waited for earlier requests, so the store may have recovered sooner; \
         use a shorter `timeout` or more `clients`",
        record.observed
    );
    GateRecord { observed, outcome: NotMeasured, is_implicit: false, ..record }
}

/// Returns the longest starved time in a stall, if every stall is within `bound` without its starved time.
fn starved_in_stalls(run: &Facts<'_>, stalls: &[Stall], bound: Micros) -> Option<Micros> {
    let starvation = run.starvation();

    let mut longest: Option<Micros> = None;
    for stall in stalls {
        let starved = starvation.within(stall.window);
        if stall.window.length() - starved > bound {
            return None;
        }
        longest = longest.max(Some(starved));
    }
    longest
}

/// Decides the gate `progress`: while the store has to accept writes, clients must not wait longer than a
/// bound for some write to be acknowledged. A longer wait is a *stall*. `accepts_writes` says whether the
/// writes of the final audit succeeded.
fn progress_reading(
    progress: &Progress,
    groups: &Groups,
    setup: &RunSetup,
    accepts_writes: GateOutcome,
) -> Reading {
    let suite_sets_bound = setup.liveness.is_some();
    let measured = progress.longest.map(Quantity::Micros);

    if !progress.stalls.is_empty() {
        return Reading::new(Broken, describe_stalls(&progress.stalls, suite_sets_bound), measured);
    }
    if accepts_writes == Broken {
        return Reading::new(Broken, "no write succeeded after the load".to_string(), None);
    }

    // That there was no stall means something only if the store had to accept writes for longer than the
    // bound. For the default bound, it is also enough that the store accepted writes in the end.
    let had_long_window = progress.windows > 0;
    let is_tested = had_long_window || (!suite_sets_bound && accepts_writes == Held);
    // `longest` is `None` if no write was sent while the store had to accept one.
    match progress.longest {
        Some(longest) if is_tested => {
            Reading::new(Held, describe_waits(longest, progress, groups), measured)
        }
        // With many leaders, each node must accept writes on its own, so the reason names no majority.
        _ if setup.leaders == Leaders::Many => not_measured("no node got writes for that long"),
        Some(_) => not_measured("no majority was up and connected for that long"),
        None => not_measured("no write was sent to a connected majority"),
    }
}

/// Describes the longest wait of a run without stalls, and how much was tested.
fn describe_waits(longest: Micros, progress: &Progress, groups: &Groups) -> String {
    let longest = units::duration(longest);
    if groups.is_sharded() {
        let all = units::counted(groups.all().len() as u64, "group");
        format!("longest wait {longest}; {} of {all} got writes", progress.groups.len())
    } else {
        let total = units::duration(progress.demanded);
        format!("longest wait {longest} in {total}")
    }
}

/// Lists the first stalls. Unless the suite has set the bound, also says how to do that.
fn describe_stalls(stalls: &[Stall], is_bound_explicit: bool) -> String {
    let mut phrases: Vec<String> = stalls.iter().take(STALLS_MAX).map(describe_stall).collect();
    if stalls.len() > STALLS_MAX {
        phrases.push(format!("{} more", stalls.len() - STALLS_MAX));
    }
    if !is_bound_explicit {
        phrases.push("`liveness` sets another bound".to_string());
    }
    format!("no write succeeded: {}", phrases.join("; "))
}

fn describe_stall(stall: &Stall) -> String {
    let names: Vec<String> = stall.nodes.iter().map(NodeId::to_string).collect();
    let nodes = names.join(", ");
    let when = units::stretch(stall.window.from, stall.window.to);

    if stall.group.is_default() {
        format!("{nodes} in {when}")
    } else {
        format!("group {} ({nodes}) in {when}", stall.group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measure::Window;
    use crate::samples::{Events, HistoryBuilder};

    const SECOND: u64 = 1_000_000;

    /// Judges a client that sends unanswered writes of `each` seconds until the eighth second, and then one
    /// that succeeds. `timeout` is in seconds too.
    fn outcome(each: u64, timeout: u64) -> GateOutcome {
        let mut builder = HistoryBuilder::new("register", 1);
        for index in 0..8 / each {
            let sent = index * each * SECOND;
            let ended = sent + each * SECOND - 1;
            builder.write_unknown(index as u32, 1, "r", index as i64, sent, ended, "no-leader");
        }
        builder.write(9, 1, "r", 9, 8 * SECOND, 8 * SECOND + 1_000);

        let mut events = Events::default();
        events.started(0, 1);
        let load = Window { from: Micros(0), to: Micros(10 * SECOND) };
        let windows = progress::demanded(1, load, &events.records(), &[]);
        let progress = progress::progress(&builder.history(), &Groups::NONE, &windows, BOUND_MIN);
        assert_eq!(progress.stalls.len(), 1);

        let reading = Reading::new(Broken, describe_stalls(&progress.stalls, false), None);
        let record = implicit("progress", "", Quantity::Micros(BOUND_MIN), reading);
        unless_clients_were_blocked(record, &progress.stalls, Micros(timeout * SECOND)).outcome
    }

    #[test]
    fn a_stall_in_which_clients_only_waited_for_their_timeout_is_not_charged_to_the_store() {
        assert_eq!(outcome(8, 8), NotMeasured);
    }

    #[test]
    fn a_long_timeout_does_not_excuse_writes_that_keep_failing() {
        assert_eq!(outcome(1, 8), Broken);
    }

    #[test]
    fn a_stall_of_more_than_two_timeouts_is_not_excused() {
        assert_eq!(outcome(4, 4), Broken);
    }
}
