//! Judges liveness: a healed cluster must accept a write, and a majority that is up and connected must
//! serve within a bound.
//!
//! It reads events, faults and history, never a verdict. `measure/progress.rs` defines when a majority
//! must serve. That is required only if the target promises it or the suite asks for it.

use splitbrain_reports::measure::Window;
use splitbrain_reports::measure::progress::{self, Progress, Stall};
use splitbrain_reports::measure::starvation::Starvation;
use splitbrain_reports::record::{FinalWrite, GateOutcome, GateRecord};
use splitbrain_reports::units;
use splitbrain_workloads::history::{History, Micros};
use splitbrain_workloads::operation::NodeId;

use crate::config::units::Time;
use crate::run::gate;
use crate::run::{SETTLE_BOUND, Traces};
use crate::testbed::clock::micros;

/// How many stalls are listed one by one.
const STALLS_MAX: usize = 3;

/// The smallest default bound on a wait: several elections, at the usual timeout of one second.
const BOUND_MIN: Micros = Micros(5_000_000);

/// The gates `progress`, where it applies, and `final-write`. `asked` is the run's `liveness`.
pub fn judge(
    asked: Option<Time>,
    nodes: u16,
    history: &History,
    traces: &Traces,
) -> Vec<GateRecord> {
    let (from, to) = traces.load.unwrap_or_default();
    let starvation = Starvation::of(&traces.events, from);
    let asked = asked.map(|bound| micros(bound.duration()));
    let final_write = final_write(asked.unwrap_or(micros(SETTLE_BOUND)), traces, &starvation);
    if asked.is_none() && !traces.promises_progress {
        return vec![final_write];
    }
    let load = Window { from, to };
    // A wait can exceed half of the load, so the default bound can be broken in a short run too.
    let bound = asked.unwrap_or(Micros(load.length().0 / 2).clamp(BOUND_MIN, micros(SETTLE_BOUND)));
    let demanded = progress::demanded(nodes, load, &traces.events, &traces.faults);
    let progress = progress::progress(history, &demanded, bound);
    let (observed, outcome) = match traces.stopped() {
        Some(stopped) => (gate::stopped_at(stopped), GateOutcome::NotMeasured),
        None => observed(&progress, asked.is_some(), &final_write),
    };
    let rule =
        format!("no write waits longer than {} while a majority is up", units::duration(bound));
    let record = GateRecord {
        is_implicit: asked.is_none(),
        ..gate::implicit("progress", rule, observed, outcome)
    };
    let starved = |stall: &Stall| {
        let starved = starvation.within(stall.window);
        (stall.window.length().0 - starved.0 <= bound.0).then_some(starved)
    };
    let starved: Option<Vec<Micros>> = progress.stalls.iter().map(starved).collect();
    vec![gate::unless_starved(record, starved.and_then(|all| all.into_iter().max())), final_write]
}

fn final_write(bound: Micros, traces: &Traces, starvation: &Starvation) -> GateRecord {
    let rule = format!("the healed cluster accepts a write within {}", units::duration(bound));
    let record =
        |observed: String, outcome| gate::implicit("final-write", &rule, observed, outcome);
    match traces.final_write() {
        Some(FinalWrite::Accepted { node, after }) => {
            record(format!("{node} after {}", units::duration(*after)), GateOutcome::Held)
        }
        Some(FinalWrite::Refused { tried_for, last }) => {
            let observed = format!("none in {}; the last was {last}", units::duration(*tried_for));
            let starved = gate::most_of(*tried_for, starvation);
            gate::unless_starved(record(observed, GateOutcome::Broken), starved)
        }
        // The store or its description is wrong, and the history says which if it has such answers too.
        Some(FinalWrite::NotUnderstood(answer)) => {
            GateRecord { is_implicit: false, ..record(answer.clone(), GateOutcome::NotMeasured) }
        }
        Some(FinalWrite::Skipped(why)) => record(why.clone(), GateOutcome::NotMeasured),
        None => record(gate::ENDED_BEFORE.to_string(), GateOutcome::NotMeasured),
    }
}

fn observed(
    progress: &Progress,
    is_asked: bool,
    final_write: &GateRecord,
) -> (String, GateOutcome) {
    if !progress.stalls.is_empty() {
        let mut stalls: Vec<String> = progress.stalls.iter().take(STALLS_MAX).map(stall).collect();
        if progress.stalls.len() > STALLS_MAX {
            stalls.push(format!("{} more", progress.stalls.len() - STALLS_MAX));
        }
        stalls.extend((!is_asked).then(|| "`liveness` sets another bound".to_string()));
        return (format!("no write succeeded: {}", stalls.join("; ")), GateOutcome::Broken);
    }
    if final_write.outcome == GateOutcome::Broken {
        return ("no write succeeded after the load".to_string(), GateOutcome::Broken);
    }
    // The final write ends a wait that was still open. A bound that the suite names must also be
    // tested under load.
    let is_tested = progress.windows > 0 || (!is_asked && final_write.outcome == GateOutcome::Held);
    match progress.longest {
        Some(longest) if is_tested => {
            let (longest, demanded) =
                (units::duration(longest), units::duration(progress.demanded));
            (format!("longest wait {longest} in {demanded}"), GateOutcome::Held)
        }
        Some(_) => {
            ("no majority was up and connected for that long".to_string(), GateOutcome::NotMeasured)
        }
        None => ("no write was sent to a connected majority".to_string(), GateOutcome::NotMeasured),
    }
}

fn stall(stall: &Stall) -> String {
    let nodes: Vec<String> = stall.nodes.iter().map(NodeId::to_string).collect();
    format!("{} in {}", nodes.join(", "), units::stretch(stall.window.from, stall.window.to))
}

#[cfg(test)]
mod tests {
    use splitbrain_reports::record::{Event, EventRecord, ProcessChange};
    use splitbrain_workloads::history::{Header, Operation, OperationId, Operations, Stamp};
    use splitbrain_workloads::operation::{ClientId, Key, Op, Outcome, Reason, Reply, Value};

    use super::*;

    const SECOND: u64 = 1_000_000;

    /// One write each second for 30 s; those after `stuck_from` end unknown.
    fn history(stuck_from: u64) -> History {
        let write = |id: u32| {
            let at = u64::from(id) * SECOND;
            Operation {
                id: OperationId(id),
                client: ClientId(id),
                node: Some(NodeId(1)),
                op: Op::Write { key: Key::new("r"), value: Value(id.into()) },
                is_final: false,
                waited: Micros(0),
                invoked: Stamp { seq: u64::from(id) * 2, at: Micros(at) },
                completed: Some(Stamp { seq: u64::from(id) * 2 + 1, at: Micros(at + 1000) }),
                outcome: match at < stuck_from {
                    true => Outcome::Ok(Reply::Written),
                    false => Outcome::Info(Reason::new("timeout")),
                },
            }
        };
        History {
            header: Header::new("set", 3),
            operations: Operations::new((0..30).map(write).collect()).unwrap(),
            complete: true,
        }
    }

    fn judged(asked: Option<u32>, promises: bool, stuck_from: u64) -> Option<GateRecord> {
        let started = |node| EventRecord {
            us: Micros(0),
            event: Event::Process { node, pid: 7, change: ProcessChange::Started },
        };
        let traces = Traces {
            promises_progress: promises,
            load: Some((Micros(0), Micros(30 * SECOND))),
            events: NodeId::first(3).map(started).collect(),
            ..Traces::default()
        };
        let gates = judge(asked.map(Time::from_secs), 3, &history(stuck_from), &traces);
        gates.into_iter().find(|gate| gate.name == "progress")
    }

    #[test]
    fn a_majority_that_stops_serving_is_told_with_its_window_and_its_nodes() {
        let record = judged(Some(5), false, 10 * SECOND).unwrap();
        assert_eq!(record.outcome, GateOutcome::Broken);
        assert_eq!(record.observed, "no write succeeded: n1, n2, n3 in 10.000 – 30.000 s");
        let held = judged(Some(5), false, 30 * SECOND).unwrap();
        assert_eq!(held.outcome, GateOutcome::Held, "{}", held.observed);
    }

    #[test]
    fn who_promises_nothing_is_held_to_nothing_unless_asked() {
        assert_eq!(judged(None, false, 0), None);
        let promised = judged(None, true, 5 * SECOND).unwrap();
        assert_eq!(promised.outcome, GateOutcome::Broken, "more than half of the load");
        let late = judged(None, true, 16 * SECOND).unwrap();
        assert_eq!(late.outcome, GateOutcome::Held, "{}", late.observed);
    }

    #[test]
    fn what_was_asked_and_never_demanded_is_not_held() {
        let record = judged(Some(40), true, 0).unwrap();
        assert_eq!(record.outcome, GateOutcome::NotMeasured);
    }
}
