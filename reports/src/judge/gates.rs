//! Evaluates gates: the built-in ones (no crash, nodes come back, the cluster settles) and the suite's.
//!
//! A gate is held, broken or not measured. It is not measured if there is no sample, or if starvation
//! of the harness or of a node explains why it is broken.

use splitbrain_workloads::history::Micros;
use splitbrain_workloads::verdict::{AnomalyKind, Judgement, Verdict};

use super::facts::Facts;
use super::wording;
use crate::measure::recovery::{LongestDuration, NO_POSITIONS};
use crate::measure::restored::ServiceLevel;
use crate::measure::starvation::Starvation;
use crate::measure::{RunMeasures, Window};
use crate::record::GateOutcome::{Broken, Held, NotMeasured};
use crate::record::{
    Bound, Comparison, Convergence, Event, Gate, GateOutcome, GateRecord, Metric, Phase, Quantity,
    Settling, StopRecord,
};
use crate::units;

/// Starvation for this long within a second can cause an election: it is about the shortest election
/// timeout in use.
const ELECTION_TIMEOUT: Micros = Micros(250_000);

/// A gate that held is marked as close if the value exceeds this share of its limit.
const CLOSE: f64 = 0.8;

/// The observation of a gate whose phase the run did not reach.
pub(super) const ENDED_BEFORE: &str = "the run ended before this";

/// The result of comparing a measurement with a limit: the outcome, a description, and the number.
pub(super) type Reading = (GateOutcome, String, Option<Quantity>);

/// Returns the reading of a gate that has no sample.
pub(super) fn not_measured(why: impl Into<String>) -> Reading {
    (NotMeasured, why.into(), None)
}

/// Returns the reading of a gate in a run that was stopped early. A part of a run is no sample.
pub(super) fn stopped_early(stop: &StopRecord) -> Reading {
    not_measured(format!("the run was stopped at {}", units::moment(stop.at)))
}

/// Builds the record of a gate that the suite did not ask for.
pub(super) fn implicit(name: &str, rule: &str, limit: Quantity, reading: Reading) -> GateRecord {
    let (outcome, observed, measured) = reading;
    let (name, rule) = (name.to_string(), rule.to_string());
    GateRecord {
        name,
        rule,
        observed,
        limit,
        measured,
        outcome,
        is_close: false,
        is_implicit: true,
    }
}

/// Turns a broken gate into an unmeasured one if `starved` time explains it. The store is not blamed,
/// but the run does not pass either.
pub(super) fn unless_starved(record: GateRecord, starved: Option<Micros>) -> GateRecord {
    let Some(starved) = starved.filter(|_| record.outcome == Broken) else { return record };
    let observed = format!(
        "{}, but the machine did not let Splitbrain or a node run for {}",
        record.observed,
        units::duration(starved)
    );
    GateRecord { observed, outcome: NotMeasured, is_implicit: false, ..record }
}

/// Evaluates the gates of every run. The first broken gate becomes the reason of the result, so
/// `came-back` is first: it explains why a node exited.
pub(super) fn built_in(run: &Facts<'_>, measures: &RunMeasures) -> Vec<GateRecord> {
    let starved = run.starved_until(|event| matches!(event, Event::Settling(_)));
    let came_back = came_back(run).map(|record| unless_starved(record, starved_in_failures(run)));
    let settled = settled(run).map(|record| unless_starved(record, starved));
    let gates = [came_back, Some(no_crash(run)), settled, converged(run, measures)];
    gates.into_iter().flatten().collect()
}

/// Requires that the nodes converge at all, unless the suite has a limit of its own or knows that they do
/// not. The checkers cannot see that nodes agreed only at the moment of the final reads.
fn converged(run: &Facts<'_>, measures: &RunMeasures) -> Option<GateRecord> {
    let has_gate = run.setup.gates.iter().any(|gate| gate.metric == Metric::Convergence);
    let is_known = run.setup.known.iter().any(|bug| bug.anomaly == AnomalyKind::Divergence);
    let convergence = measures.convergence.as_ref();
    if has_gate || is_known || (convergence.is_none() && run.setup.leaders.is_one()) {
        return None;
    }
    let timeout = run.setup.convergence_timeout.unwrap_or_default();
    let observed = wording::convergence(convergence, run.setup.reads_locally);
    let reading = match convergence {
        Some(Convergence::After { at_least, at_most, .. }) => (
            if *at_least > timeout { Broken } else { Held },
            observed,
            Some(Quantity::Micros(*at_most)),
        ),
        Some(Convergence::Never { .. }) => (Broken, observed, None),
        Some(Convergence::Unknown { .. }) | None => not_measured(observed),
    };
    let rule =
        format!("all nodes hold the same data <= {} after the heal", units::duration(timeout));
    let record = implicit(Metric::Convergence.name(), &rule, Quantity::Micros(timeout), reading);
    // If the nodes can be compared, a run passes only if they were.
    let record = GateRecord { is_implicit: convergence.is_none(), ..record };
    Some(unless_starved(record, run.starved_until(|event| matches!(event, Event::Compared(_)))))
}

/// Returns a broken gate if the target failed while a fault was injected or healed, and else none.
fn came_back(run: &Facts<'_>) -> Option<GateRecord> {
    let failures = run.faults.iter().filter_map(|fault| {
        let failure = fault.failure.as_ref()?;
        let logged = failure.log_line.as_ref().map_or_else(String::new, |line| format!(": {line}"));
        Some(format!("{} (fault {}, {}){logged}", failure.summary, fault.id.0, fault.kind))
    });
    let failures: Vec<String> = failures.collect();
    let reading = (Broken, failures.join("; "), Some(Quantity::Count(failures.len() as u64)));
    let rule = "every node comes back from a fault";
    (!failures.is_empty()).then(|| implicit("came-back", rule, Quantity::Count(0), reading))
}

/// Returns the starved time if it explains every failure during an injection or a heal.
fn starved_in_failures(run: &Facts<'_>) -> Option<Micros> {
    // A fault can also hit the first start, before the load.
    let starvation = Starvation::of(run.events, Micros(0));
    let failed = run.faults.iter().filter(|fault| fault.failure.is_some());
    let excuses = failed.map(|fault| {
        let began = if fault.healed.is_some() { fault.requested } else { fault.heal_requested };
        starvation.explains(Window { from: began?, to: fault.failed? })
    });
    excuses.collect::<Option<Vec<Micros>>>()?.into_iter().max()
}

fn no_crash(run: &Facts<'_>) -> GateRecord {
    let count = Some(Quantity::Count(run.crashes.len() as u64));
    let reading = if !run.crashes.is_empty() {
        (Broken, run.crashes.join(", "), count)
    } else if let Some(exit) = &run.doubtful_exit {
        not_measured(exit)
    } else if run.setup.is_external {
        not_measured("Splitbrain did not start the nodes")
    } else {
        (Held, "0".to_string(), count)
    };

    let record = implicit("no-crash", "no node ends by itself", Quantity::Count(0), reading);
    GateRecord { is_implicit: run.doubtful_exit.is_none(), ..record }
}

/// Without one leader there are no committed entries, and the gate is listed only if it is broken.
fn settled(run: &Facts<'_>) -> Option<GateRecord> {
    let bound = run.setup.settle_bound.max(run.setup.convergence_timeout.unwrap_or_default());
    let what = match run.settling {
        _ if run.setup.leaders.is_one() => "applies all committed entries",
        Some(Settling::Never { .. }) => "answers",
        _ => return None,
    };
    let rule = format!("every node {what} <= {} after the heal", units::duration(bound));
    let reading = match run.settling {
        Some(Settling::After(time)) => (Held, units::after(*time), Some(Quantity::Micros(*time))),
        Some(Settling::Never { why, .. }) => (Broken, format!("never: {why}"), None),
        Some(Settling::NoPositions) => not_measured(NO_POSITIONS),
        None => not_measured(ENDED_BEFORE),
    };
    Some(implicit("settled", &rule, Quantity::Micros(bound), reading))
}

/// Evaluates the gates that the suite lists.
pub(super) fn of_suite(
    run: &Facts<'_>,
    judgements: &[Judgement],
    measures: &RunMeasures,
) -> Vec<GateRecord> {
    let starvation = run.starvation();
    let evaluate = |gate: &Gate| {
        let sample = sample(gate, run, judgements, measures);
        let mut reading = run.stopped().map_or_else(|| compare(gate, &sample), stopped_early);
        if gate.metric == Metric::DiscardedWrites && reading.0 != NotMeasured {
            reading.1.push_str(", as far as the history shows");
        }
        let (bound, limit) = match gate.bound {
            Bound::Time(time) => (units::duration(time), Quantity::Micros(time)),
            Bound::Share(share) => {
                (format!("{} %", percent(share)), Quantity::Percent(percent(share)))
            }
            Bound::Count(count) => (units::count(count), Quantity::Count(count)),
            Bound::Within(share, time) => {
                let bound = format!("{} % within {}", percent(share), units::duration(time));
                (bound, Quantity::Micros(time))
            }
        };
        let rule = format!("{} {bound}", gate.comparison);
        let record = GateRecord {
            is_close: reading.0 == Held && is_close(gate, &sample),
            is_implicit: false,
            ..implicit(gate.metric.name(), &rule, limit, reading)
        };
        unless_starved(record, excuse(gate, &sample, &starvation, run.load()))
    };
    run.setup.gates.iter().map(evaluate).collect()
}

fn percent(hundredths: u16) -> f64 {
    f64::from(hundredths) / 100.0
}

fn fraction(hundredths: u16) -> f64 {
    f64::from(hundredths) / 10_000.0
}

/// Returns the starved time without which the gate might not have been broken, if there is one.
fn excuse(gate: &Gate, sample: &Sample, starvation: &Starvation, load: Window) -> Option<Micros> {
    let is_not_broken = |sample| compare(gate, &sample).0 != Broken;
    match (gate.metric, sample) {
        // Lost writes are proven, however slow the machine was.
        (Metric::LostWrites | Metric::DiscardedWrites | Metric::RecoveryPoint, _)
        | (_, Sample::Missing(_)) => None,
        (_, Sample::Time(time) | Sample::AtLeast(time, _) | Sample::Between(time, _)) => {
            let starved = starvation.at_most_in(*time);
            let rest = Micros(time.0 - starved.0);
            (starved.0 > 0 && is_not_broken(Sample::Time(rest))).then_some(starved)
        }
        (_, Sample::Share(share)) => {
            let starved = starvation.within(load);
            let share = share + starved.as_secs_f64() / load.length().as_secs_f64();
            (starved.0 > 0 && is_not_broken(Sample::Share(share.min(1.0)))).then_some(starved)
        }
        (_, Sample::Count(_) | Sample::Service(_)) => {
            let starved = starvation.at_most_in(Micros(1_000_000));
            (starved >= ELECTION_TIMEOUT).then_some(starved)
        }
    }
}

fn is_close(gate: &Gate, sample: &Sample) -> bool {
    let (measured, bound) = match (sample, gate.bound) {
        (Sample::Time(time) | Sample::Between(_, time), Bound::Time(bound)) => {
            (time.0 as f64, bound.0 as f64)
        }
        (Sample::Share(share), Bound::Share(bound)) => (*share, fraction(bound)),
        (Sample::Count(count), Bound::Count(bound)) => (*count as f64, bound as f64),
        _ => return false,
    };
    match gate.comparison {
        Comparison::AtMost | Comparison::Below => measured > CLOSE * bound,
        Comparison::AtLeast | Comparison::Above => bound > CLOSE * measured,
        Comparison::Equal => false,
    }
}

/// The measured value of a metric.
enum Sample {
    Time(Micros),
    /// A share between 0 and 1.
    Share(f64),
    Count(u64),
    /// The quality of service in each second after the last heal.
    Service(Vec<ServiceLevel>),
    /// A lower bound, and the reason why no more is known.
    AtLeast(Micros, String),
    /// A lower and an upper bound.
    Between(Micros, Micros),
    /// The reason why there is no value.
    Missing(String),
}

fn sample(
    gate: &Gate,
    run: &Facts<'_>,
    judgements: &[Judgement],
    measures: &RunMeasures,
) -> Sample {
    let or_missing = |sample: Option<Sample>, why: &str| {
        sample.unwrap_or_else(|| Sample::Missing(why.to_string()))
    };
    let longest = |longest, if_none: &str| match longest {
        LongestDuration::Exactly(time) => Sample::Time(time),
        LongestDuration::AtLeast(time, why) => Sample::AtLeast(time, why),
        LongestDuration::Unknown => Sample::Missing(if_none.to_string()),
    };
    let of_lost_writes = |sample| match judgements.iter().find(|one| one.checker == "lost-write") {
        Some(judgement) if judgement.verdict != Verdict::Unknown => sample,
        Some(judgement) => Sample::Missing(judgement.summary.clone()),
        None => Sample::Missing("no checker counts lost writes".to_string()),
    };
    let loss = measures.loss.as_ref();
    match gate.metric {
        Metric::Recovery => longest(measures.recovery(), "no request was sent after a heal"),
        Metric::Unavailability => {
            longest(measures.unavailability(&run.faults), "no fault was active")
        }
        Metric::Availability => {
            or_missing(measures.availability.share().map(Sample::Share), "no operation was sent")
        }
        Metric::P50 => or_missing(measures.latency.p50.map(Sample::Time), "no operation succeeded"),
        Metric::P99 => or_missing(measures.latency.p99.map(Sample::Time), "no operation succeeded"),
        Metric::LostWrites => of_lost_writes(Sample::Count(loss.map_or(0, |loss| loss.count))),
        Metric::RecoveryPoint => {
            of_lost_writes(Sample::Time(loss.map_or(Micros(0), |loss| loss.recovery_point)))
        }
        Metric::LeaderChanges => {
            or_missing(measures.leader_changes.map(Sample::Count), "no node said that it leads")
        }
        Metric::Lag => {
            or_missing(measures.lag.map(Sample::Time), "not every node reported its position")
        }
        Metric::Restored => match &measures.restored {
            Ok(seconds) => Sample::Service(seconds.clone()),
            Err(why) => Sample::Missing((*why).to_string()),
        },
        Metric::DiscardedWrites => {
            let counted = judgements.iter().find_map(Judgement::discarded_writes);
            let sample = counted.map(|writes| match gate.bound {
                Bound::Share(_) => {
                    Sample::Share(writes.discarded as f64 / writes.acknowledged as f64)
                }
                _ => Sample::Count(writes.discarded),
            });
            or_missing(sample, "no checker could count the discarded writes")
        }
        Metric::Convergence => match &measures.convergence {
            Some(Convergence::After { at_least, at_most, .. }) => {
                // The store may or may not have needed the connections for which the audit has waited.
                Sample::Between(*at_least, Micros(at_most.0 + wait_for_backoff(run).0))
            }
            Some(Convergence::Never { at_least, differing, of, .. }) => {
                Sample::AtLeast(*at_least, wording::difference(*differing, *of))
            }
            unknown => {
                Sample::Missing(wording::convergence(unknown.as_ref(), run.setup.reads_locally))
            }
        },
    }
}

/// Returns the time from the end of the load and of all faults to the start of the audit.
fn wait_for_backoff(run: &Facts<'_>) -> Micros {
    let mut healed = None;
    for record in run.events {
        match record.event {
            Event::Phase(Phase::Heal) | Event::FaultEnded(_) => healed = Some(record.us),
            Event::Phase(Phase::Quiesce) => {
                return Micros(healed.map_or(0, |healed| record.us.0.saturating_sub(healed.0)));
            }
            _ => {}
        }
    }
    Micros(0)
}

fn compare(gate: &Gate, sample: &Sample) -> Reading {
    let comparison = gate.comparison;
    let outcome = |holds| if holds { Held } else { Broken };
    match (sample, gate.bound) {
        (Sample::Time(time), Bound::Time(bound)) => {
            let holds = comparison.holds(*time, bound);
            (outcome(holds), units::duration(*time), Some(Quantity::Micros(*time)))
        }
        (Sample::Share(share), Bound::Share(bound)) => {
            let holds = comparison.holds(*share, fraction(bound));
            let observed = format_share(*share, fraction(bound), comparison);
            (outcome(holds), observed, Some(Quantity::Percent((share * 1e8).round() / 1e6)))
        }
        (Sample::Count(count), Bound::Count(bound)) => {
            let holds = comparison.holds(*count, bound);
            (outcome(holds), units::count(*count), Some(Quantity::Count(*count)))
        }
        (Sample::Service(seconds), Bound::Within(share, within)) => {
            let rounded = |share: f64| format!("{:.0} %", share * 100.0);
            let is_restored =
                |second: &&ServiceLevel| comparison.holds(second.share, fraction(share));
            if let Some(first) = seconds.iter().find(is_restored) {
                let observed = format!("{} {}", rounded(first.share), units::after(first.after));
                return (
                    outcome(first.after <= within),
                    observed,
                    Some(Quantity::Micros(first.after)),
                );
            }
            let best = rounded(seconds.iter().map(|second| second.share).fold(0.0, f64::max));
            match seconds.last() {
                Some(last) if last.after >= within => (Broken, format!("at most {best}"), None),
                last => {
                    let until = units::duration(last.map_or(Micros(0), |second| second.after));
                    not_measured(format!(
                        "at most {best} until the load ended {until} after the heal"
                    ))
                }
            }
        }
        (Sample::AtLeast(time, why), Bound::Time(bound)) => {
            let is_maximum = matches!(comparison, Comparison::AtMost | Comparison::Below);
            let is_exceeded = is_maximum && !comparison.holds(*time, bound);
            let observed = format!("at least {}; {why}", units::duration(*time));
            (if is_exceeded { Broken } else { NotMeasured }, observed, None)
        }
        (Sample::Between(low, high), Bound::Time(bound)) => {
            let (from, to) = (units::duration(*low), units::duration(*high));
            match (comparison.holds(*low, bound), comparison.holds(*high, bound)) {
                (true, false) => not_measured(format!(
                    "between {from} and {to}; the nodes were not compared in that time, for example while TCP backed off"
                )),
                (_, holds) => (outcome(holds), to, Some(Quantity::Micros(*high))),
            }
        }
        (Sample::Missing(why), _) => not_measured(why),
        // Only an edited file can have this.
        _ => not_measured(format!("the bound of {} has the wrong unit", gate.metric)),
    }
}

/// Formats a share with enough digits to show on which side of the bound it is.
fn format_share(share: f64, bound: f64, comparison: Comparison) -> String {
    let holds = comparison.holds(share, bound);
    let digits = (1..6).find(|digits| {
        let rounded = format!("{:.*}", digits, share * 100.0).parse::<f64>();
        rounded.is_ok_and(|rounded| comparison.holds(rounded / 100.0, bound) == holds)
    });
    format!("{:.*} %", digits.unwrap_or(6), share * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::EventRecord;

    fn at_most(metric: Metric, seconds: u64) -> Gate {
        let bound = Bound::Time(Micros(seconds * 1_000_000));
        Gate { metric, comparison: Comparison::AtMost, bound }
    }

    #[test]
    fn starvation_excuses_a_gate_only_if_it_explains_the_excess() {
        let events =
            [EventRecord { us: Micros(3_000_000), event: Event::Starved(Micros(800_000)) }];
        let starvation = Starvation::of(&events, Micros(0));
        let (gate, load) =
            (at_most(Metric::P99, 1), Window { from: Micros(0), to: Micros(5_000_000) });
        let excuse = |p99| excuse(&gate, &Sample::Time(Micros(p99)), &starvation, load);
        assert_eq!(excuse(1_700_000), Some(Micros(800_000)));
        assert_eq!(excuse(1_900_000), None);
    }

    #[test]
    fn an_interval_decides_a_gate_only_if_the_limit_is_outside_it() {
        let sample = Sample::Between(Micros(1_500_000), Micros(2_500_000));
        let outcome = |seconds| compare(&at_most(Metric::Convergence, seconds), &sample).0;
        assert_eq!([1, 2, 3].map(outcome), [Broken, NotMeasured, Held]);
    }

    #[test]
    fn a_lower_bound_can_break_a_gate_but_cannot_hold_it() {
        let sample = Sample::AtLeast(Micros(2_300_000), "no write was sent".to_string());
        let reading = |seconds| compare(&at_most(Metric::Unavailability, seconds), &sample);
        assert_eq!(reading(4), not_measured("at least 2.30 s; no write was sent"));
        assert_eq!(reading(2).0, Broken);
    }
}
