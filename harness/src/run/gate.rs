//! Evaluates the gates of a run: those that every run has (no node crashes, every node comes back,
//! the cluster settles), and the suite's own gates on measures.
//!
//! A gate is held, broken or not measured. It is not measured without a sample, and also if the time
//! in which Splitbrain itself was starved explains why it is broken. `result` decides what follows.

use splitbrain_reports::measure::recovery::{Recovery, Service};
use splitbrain_reports::measure::restored::Served;
use splitbrain_reports::measure::starvation::Starvation;
use splitbrain_reports::measure::{RunMeasures, Window};
use splitbrain_reports::record::{
    Bound, Comparison, FaultRecord, Gate, GateOutcome, GateRecord, Metric, Settling, StopRecord,
};
use splitbrain_reports::units;
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::verdict::{Judgement, Verdict};

use crate::run::{SETTLE_BOUND, Traces};
use crate::suite::gates::Gates;
use crate::testbed::clock::micros;
use crate::testbed::log_tail::complains;

/// Starvation for this long within a second can cause an election: it is about the shortest election
/// timeout in use.
const DISTURBING: Micros = Micros(250_000);

/// Evaluates every gate: those that every run has, then the suite's own.
pub fn evaluate(
    gates: &Gates,
    judgements: &[Judgement],
    measures: &RunMeasures,
    traces: &Traces,
) -> Vec<GateRecord> {
    let (from, to) = traces.load.unwrap_or_default();
    let starvation = Starvation::of(&traces.events, from);
    // The first one that is broken is the headline, and this one says why a node ended.
    let starved = most_of(micros(SETTLE_BOUND), &starvation);
    let came_back = came_back(&traces.faults);
    let mut records = Vec::from_iter(came_back.map(|record| unless_starved(record, starved)));
    records.extend([crashes(traces), unless_starved(settled(traces), starved)]);
    records.extend(gates.iter().map(|gate| {
        let sample = sample(gate.metric, judgements, measures);
        let (observed, outcome) = match traces.stopped() {
            // What was measured on a part of a run says nothing of the whole.
            Some(stopped) => (stopped_at(stopped), GateOutcome::NotMeasured),
            None => held_against(gate, &sample),
        };
        let record = GateRecord {
            is_close: outcome == GateOutcome::Held && is_close(gate, &sample),
            is_implicit: false,
            ..implicit(gate.metric.name(), rule(gate), observed, outcome)
        };
        unless_starved(record, explaining(gate, &sample, &starvation, Window { from, to }))
    }));
    records
}

/// The record of a gate that the suite did not ask for.
pub(crate) fn implicit(
    name: &str,
    rule: impl Into<String>,
    observed: impl Into<String>,
    outcome: GateOutcome,
) -> GateRecord {
    let (name, rule, observed) = (name.to_string(), rule.into(), observed.into());
    GateRecord { name, rule, observed, outcome, is_close: false, is_implicit: true }
}

/// Does not charge a broken gate to the store if `starved` time of Splitbrain explains it. The run
/// does not pass either.
pub(crate) fn unless_starved(record: GateRecord, starved: Option<Micros>) -> GateRecord {
    let Some(starved) = starved.filter(|_| record.outcome == GateOutcome::Broken) else {
        return record;
    };
    let observed = format!(
        "{}, but the machine did not let Splitbrain run for {}",
        record.observed,
        units::duration(starved)
    );
    GateRecord { observed, outcome: GateOutcome::NotMeasured, is_implicit: false, ..record }
}

/// The starved time that is at least half of a wait of this length, if there is one.
pub(crate) fn most_of(wait: Micros, starvation: &Starvation) -> Option<Micros> {
    Some(starvation.at_most_in(wait)).filter(|starved| starved.0 * 2 >= wait.0)
}

/// The starved time without which the gate might not have been broken, if there is one.
fn explaining(gate: &Gate, sample: &Sample, starved: &Starvation, load: Window) -> Option<Micros> {
    let is_not_broken = |sample| held_against(gate, &sample).1 != GateOutcome::Broken;
    match (gate.metric, sample) {
        // Lost writes are proven, however slow the machine was.
        (Metric::LostWrites | Metric::RecoveryPoint, _) | (_, Sample::Nothing(_)) => None,
        (_, Sample::Time(time) | Sample::AtLeast(time, _)) => {
            let starved = starved.at_most_in(*time);
            let rest = Micros(time.0 - starved.0);
            (starved.0 > 0 && is_not_broken(Sample::Time(rest))).then_some(starved)
        }
        (_, Sample::Share(share)) => {
            let starved = starved.within(load);
            let share = share + starved.as_secs_f64() / load.length().as_secs_f64();
            (starved.0 > 0 && is_not_broken(Sample::Share(share.min(1.0)))).then_some(starved)
        }
        (_, Sample::Count(_) | Sample::Served(_)) => {
            Some(starved.at_most_in(Micros(1_000_000))).filter(|starved| *starved >= DISTURBING)
        }
    }
}

/// A rule in the units of what stands beside it: `<= 4.00 s`, `>= 30 %`.
fn rule(gate: &Gate) -> String {
    let bound = match gate.bound {
        Bound::Time(time) => units::duration(time),
        Bound::Share(share) => format!("{} %", f64::from(share) / 100.0),
        Bound::Count(count) => units::count(count),
        Bound::Within(share, time) => {
            let time = units::duration(time);
            format!("{} % within {time}", f64::from(share) / 100.0)
        }
    };
    format!("{} {bound}", gate.comparison)
}

/// How much of what is allowed may be used before a gate that held is pointed out.
const CLOSE: f64 = 0.8;

/// Whether a gate that held would not have for a quarter more.
fn is_close(gate: &Gate, sample: &Sample) -> bool {
    let (observed, bound) = match (sample, gate.bound) {
        (Sample::Time(time), Bound::Time(bound)) => (time.0 as f64, bound.0 as f64),
        (Sample::Share(share), Bound::Share(bound)) => (*share, f64::from(bound) / 10_000.0),
        (Sample::Count(count), Bound::Count(bound)) => (*count as f64, bound as f64),
        _ => return false,
    };
    match gate.comparison {
        Comparison::AtMost | Comparison::Below => observed > CLOSE * bound,
        Comparison::AtLeast | Comparison::Above => bound > CLOSE * observed,
        Comparison::Equal => false,
    }
}

/// A node that ends by itself breaks a promise of its own, whatever the history says.
fn crashes(traces: &Traces) -> GateRecord {
    let ends = traces.crashes().map(|exit| format!("{} {}", exit.owner, exit.status));
    let ends: Vec<String> = ends.chain(traces.logged.iter().cloned()).collect();
    let (observed, outcome) = match ends.is_empty() {
        false => (ends.join(", "), GateOutcome::Broken),
        true if traces.is_external => {
            ("Splitbrain did not start the nodes".to_string(), GateOutcome::NotMeasured)
        }
        true => ("0".to_string(), GateOutcome::Held),
    };
    implicit("no-crash", "no node ends by itself", observed, outcome)
}

/// What the target failed to do when a fault was injected or healed; no gate where it failed at nothing.
fn came_back(faults: &[FaultRecord]) -> Option<GateRecord> {
    let failed = faults.iter().filter_map(|fault| {
        let failure = fault.failure.as_ref()?;
        let what = failure.lines().next()?;
        // What a node that ended wrote last is quoted line by line.
        let quoted = || failure.lines().filter_map(|line| line.strip_prefix("  | "));
        let quoted = quoted().rfind(|line| complains(line)).or_else(|| quoted().next_back());
        let quoted = quoted.map_or_else(String::new, |line| format!(": {line}"));
        Some(format!("{what} (fault {}, {}){quoted}", fault.id.0, fault.kind))
    });
    let failed: Vec<String> = failed.collect();
    let rule = "every node comes back from a fault";
    (!failed.is_empty())
        .then(|| implicit("came-back", rule, failed.join("; "), GateOutcome::Broken))
}

/// Liveness of replication: in a healed cluster every node catches up, within a bound.
fn settled(traces: &Traces) -> GateRecord {
    let bound = micros(SETTLE_BOUND);
    let rule = format!(
        "every node applies all committed entries <= {} after the heal",
        units::duration(bound)
    );
    let (observed, outcome) = match traces.settling() {
        Some(Settling::After(after)) => (units::after(*after), GateOutcome::Held),
        Some(Settling::Never { why, .. }) => (format!("never: {why}"), GateOutcome::Broken),
        Some(Settling::NoPositions) => (NO_POSITIONS.to_string(), GateOutcome::NotMeasured),
        None => (ENDED_BEFORE.to_string(), GateOutcome::NotMeasured),
    };
    implicit("settled", rule, observed, outcome)
}

const NO_POSITIONS: &str = "the target reports no `applied` and `committed`, and no `lag`";

/// What was observed of a gate whose phase the run did not reach.
pub(crate) const ENDED_BEFORE: &str = "the run ended before this";

/// Why nothing was measured.
pub(crate) fn stopped_at(stopped: &StopRecord) -> String {
    format!("the run was stopped at {}", units::moment(stopped.at))
}

/// What a metric came to.
enum Sample {
    Time(Micros),
    Share(f64),
    Count(u64),
    /// How well the service was in each second after the last heal.
    Served(Vec<Served>),
    /// Only a lower bound is known, for this reason.
    AtLeast(Micros, String),
    /// Nothing was there to measure.
    Nothing(String),
}

/// What was observed in words, and whether the rule held.
fn held_against(gate: &Gate, sample: &Sample) -> (String, GateOutcome) {
    match (sample, gate.bound) {
        (Sample::Time(time), Bound::Time(bound)) => {
            let bound = bound.0;
            (units::duration(*time), held(gate.comparison.holds(time.0, bound)))
        }
        (Sample::Share(share), Bound::Share(bound)) => {
            let holds = gate.comparison.holds(*share, f64::from(bound) / 10_000.0);
            (shown(*share, f64::from(bound) / 10_000.0, gate.comparison), held(holds))
        }
        (Sample::Count(count), Bound::Count(bound)) => {
            (units::count(*count), held(gate.comparison.holds(*count, bound)))
        }
        (Sample::Served(seconds), Bound::Within(share, within)) => {
            let is_back =
                |it: &&Served| gate.comparison.holds(it.share, f64::from(share) / 10_000.0);
            let percent = |share: f64| format!("{:.0} %", share * 100.0);
            if let Some(back) = seconds.iter().find(is_back) {
                let text = format!("{} {}", percent(back.share), units::after(back.after));
                return (text, held(back.after <= within));
            }
            let best = percent(seconds.iter().map(|it| it.share).fold(0.0, f64::max));
            match seconds.last() {
                Some(last) if last.after >= within => {
                    (format!("at most {best}"), GateOutcome::Broken)
                }
                last => {
                    let until = units::duration(last.map_or(Micros(0), |it| it.after));
                    let text =
                        format!("at most {best} until the load ended {until} after the heal");
                    (text, GateOutcome::NotMeasured)
                }
            }
        }
        (Sample::AtLeast(time, why), Bound::Time(bound)) => {
            let bound = bound.0;
            let is_upper = matches!(gate.comparison, Comparison::AtMost | Comparison::Below);
            let outcome = match gate.comparison.holds(time.0, bound) {
                // However much longer it was, it was too long.
                false if is_upper => GateOutcome::Broken,
                _ => GateOutcome::NotMeasured,
            };
            (format!("at least {}; {why}", units::duration(*time)), outcome)
        }
        (Sample::Nothing(why), _) => (why.clone(), GateOutcome::NotMeasured),
        // Suites are read by metric, so a bound always has its metric's unit.
        (_, bound) => unreachable!("{} is bounded by {bound:?}", gate.metric),
    }
}

fn sample(metric: Metric, judgements: &[Judgement], measures: &RunMeasures) -> Sample {
    match metric {
        Metric::Recovery => recovery(measures),
        Metric::Unavailability => unavailability(measures),
        Metric::Availability => match measures.availability.share() {
            Some(share) => Sample::Share(share),
            None => Sample::Nothing("no operation was sent".to_string()),
        },
        Metric::P50 => latency(measures.latency.p50),
        Metric::P99 => latency(measures.latency.p99),
        Metric::LostWrites => {
            lost(judgements, || Sample::Count(measures.loss.as_ref().map_or(0, |loss| loss.count)))
        }
        Metric::RecoveryPoint => lost(judgements, || {
            Sample::Time(measures.loss.as_ref().map_or(Micros(0), |loss| loss.recovery_point))
        }),
        Metric::LeaderChanges => match measures.leader_changes {
            Some(changes) => Sample::Count(changes),
            None => Sample::Nothing("no node said that it leads".to_string()),
        },
        Metric::Lag => match measures.lag {
            Some(lag) => Sample::Time(lag),
            None => Sample::Nothing("not every node reported its position".to_string()),
        },
        Metric::Restored => match &measures.restored {
            Ok(seconds) => Sample::Served(seconds.clone()),
            Err(why) => Sample::Nothing((*why).to_string()),
        },
    }
}

fn recovery(measures: &RunMeasures) -> Sample {
    let samples = measures.faults.iter().filter_map(|fault| match &fault.recovery {
        Recovery::After(time) => Some((*time, None)),
        Recovery::Served(time) => Some((*time, Some(NO_POSITIONS.to_string()))),
        Recovery::Never { missing, at_least } => {
            let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
            Some((*at_least, Some(format!("{} had not come back by then", missing.join(", ")))))
        }
        Recovery::NotWatched => None,
    });
    longest(samples, "no request was sent after a heal")
}

fn unavailability(measures: &RunMeasures) -> Sample {
    let samples = measures.faults.iter().filter_map(|fault| match fault.service {
        Service::Lost { .. } => Some((fault.service.lost_for()?, None)),
        Service::Kept => Some((Micros(0), None)),
        Service::NotRestored { at_least, .. } => {
            Some((at_least, Some("no write succeeded until the load ended".to_string())))
        }
        Service::NotWatched { last_asked: Some(last), at_least: Some(time) } => {
            Some((time, Some(format!("no write was sent after {}", units::moment(last)))))
        }
        Service::NoFault | Service::NotWatched { .. } => None,
    });
    longest(samples, "no fault was active")
}

/// The longest of the times of all faults. A time with a reason is only a lower bound, and then so is
/// the result.
fn longest(samples: impl Iterator<Item = (Micros, Option<String>)>, if_none: &str) -> Sample {
    let samples: Vec<_> = samples.collect();
    let Some(longest) = samples.iter().map(|(time, _)| *time).max() else {
        return Sample::Nothing(if_none.to_string());
    };
    match samples.into_iter().filter(|(_, why)| why.is_some()).max().and_then(|(_, why)| why) {
        Some(why) => Sample::AtLeast(longest, why),
        None => Sample::Time(longest),
    }
}

fn latency(quantile: Option<Micros>) -> Sample {
    quantile.map_or_else(|| Sample::Nothing("no operation succeeded".to_string()), Sample::Time)
}

/// A measure of the lost writes, if a checker decided which they are.
fn lost(judgements: &[Judgement], measure: impl Fn() -> Sample) -> Sample {
    let judged = judgements.iter().find(|judgement| judgement.checker == "lost-write");
    match judged {
        Some(judgement) if judgement.verdict != Verdict::Unknown => measure(),
        Some(judgement) => Sample::Nothing(judgement.summary.clone()),
        None => Sample::Nothing("no checker counts lost writes".to_string()),
    }
}

/// A share with as many digits as it takes to see on which side of the bound it is.
fn shown(share: f64, bound: f64, comparison: Comparison) -> String {
    let holds = comparison.holds(share, bound);
    let digits = (1..6).find(|digits| {
        let text = format!("{:.*}", digits, share * 100.0);
        text.parse::<f64>().is_ok_and(|shown| comparison.holds(shown / 100.0, bound) == holds)
    });
    format!("{:.*} %", digits.unwrap_or(6), share * 100.0)
}

fn held(holds: bool) -> GateOutcome {
    if holds { GateOutcome::Held } else { GateOutcome::Broken }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starvation_excuses_a_gate_only_if_it_explains_the_excess() {
        use splitbrain_reports::record::{Event, EventRecord};
        let gates: Gates = serde_json::from_value(serde_json::json!({ "p99": "<= 1s" })).unwrap();
        let events =
            [EventRecord { us: Micros(3_000_000), event: Event::Starved(Micros(800_000)) }];
        let (starvation, load) =
            (Starvation::of(&events, Micros(0)), Window { from: Micros(0), to: Micros(5_000_000) });
        let excuse = |p99| {
            explaining(gates.iter().next().unwrap(), &Sample::Time(Micros(p99)), &starvation, load)
        };
        assert_eq!(excuse(1_700_000), Some(Micros(800_000)));
        assert_eq!(excuse(1_900_000), None);
    }

    #[test]
    fn a_store_that_nobody_asked_any_more_is_not_accused_of_staying_away() {
        let gate = |rule: &str| {
            let gates: Gates =
                serde_json::from_value(serde_json::json!({ "unavailability": rule })).unwrap();
            *gates.iter().next().unwrap()
        };
        let waited = || {
            let why = "no write was sent after 4.079 s".to_string();
            Sample::AtLeast(Micros(2_300_000), why)
        };
        let (text, outcome) = held_against(&gate("<= 4s"), &waited());
        assert_eq!(outcome, GateOutcome::NotMeasured);
        assert_eq!(text, "at least 2.30 s; no write was sent after 4.079 s");
        let (_, outcome) = held_against(&gate("<= 2s"), &waited());
        assert_eq!(outcome, GateOutcome::Broken, "however long it went on");
    }
}
