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

/// The result of comparing a measurement with a limit.
#[derive(Debug, PartialEq)]
pub(super) struct Reading {
    /// Whether the limit was kept.
    outcome: GateOutcome,
    /// The measurement for people, or why there is none.
    observed: String,
    /// The measured value, if it is known exactly.
    measured: Option<Quantity>,
}

impl Reading {
    pub(super) fn new(
        outcome: GateOutcome,
        observed: String,
        measured: Option<Quantity>,
    ) -> Reading {
        Reading { outcome, observed, measured }
    }

    /// Returns the reading of a gate that is held or broken by a known value.
    fn decided(holds: bool, observed: String, measured: Quantity) -> Reading {
        let outcome = if holds { Held } else { Broken };
        Reading::new(outcome, observed, Some(measured))
    }
}

/// Returns the reading of a gate that has no sample.
pub(super) fn not_measured(why: impl Into<String>) -> Reading {
    Reading::new(NotMeasured, why.into(), None)
}

/// Returns the reading of a gate in a run that was stopped early. A part of a run is no sample.
pub(super) fn stopped_early(stop: &StopRecord) -> Reading {
    not_measured(format!("the run was stopped at {}", units::moment(stop.at)))
}

/// Builds the record of a gate that the suite did not ask for.
pub(super) fn implicit(name: &str, rule: &str, limit: Quantity, reading: Reading) -> GateRecord {
    let Reading { outcome, observed, measured } = reading;
    GateRecord {
        name: name.to_string(),
        rule: rule.to_string(),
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
    let Some(starved) = starved else { return record };
    if record.outcome != Broken {
        return record;
    }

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
    let mut gates = Vec::new();
    if let Some(record) = came_back(run) {
        gates.push(unless_starved(record, starved_in_failures(run)));
    }
    gates.push(no_crash(run));
    if let Some(record) = settled(run) {
        let starved = run.starved_until(|event| matches!(event, Event::Settling(_)));
        gates.push(unless_starved(record, starved));
    }
    gates.extend(converged(run, measures));
    gates
}

/// Evaluates the built-in gate that all nodes hold the same data within a timeout after the heal. The
/// checkers cannot judge that, because they see only the final reads.
///
/// Returns `None` if the suite has its own gate on convergence or lists divergence as a known bug. It also
/// does if convergence was not measured and the store has one leader, whose followers the gate `settled`
/// checks.
fn converged(run: &Facts<'_>, measures: &RunMeasures) -> Option<GateRecord> {
    let convergence = measures.convergence.as_ref();
    let has_own_gate = run.setup.gates.iter().any(|gate| gate.metric == Metric::Convergence);
    let is_known_bug = run.setup.known.iter().any(|bug| bug.anomaly == AnomalyKind::Divergence);
    if has_own_gate || is_known_bug {
        return None;
    }
    if run.setup.leaders.is_one() && convergence.is_none() {
        return None;
    }

    let timeout = run.setup.convergence_timeout.unwrap_or_default();
    let observed = wording::convergence(convergence, run.setup.reads_locally);
    let reading = match convergence {
        Some(Convergence::After { at_least, at_most, .. }) => {
            // Only bounds of the time are known, and the gate is broken only if it was certainly too long.
            Reading::decided(*at_least <= timeout, observed, Quantity::Micros(*at_most))
        }
        Some(Convergence::Never { .. }) => Reading::new(Broken, observed, None),
        Some(Convergence::Unknown { .. }) | None => not_measured(observed),
    };

    let rule =
        format!("all nodes hold the same data <= {} after the heal", units::duration(timeout));
    let record = implicit(Metric::Convergence.name(), &rule, Quantity::Micros(timeout), reading);
    // `is_implicit` lets the run pass although the gate is not measured. That is allowed if the run has no
    // final comparison of the nodes (`None`), but not if a node failed to answer it (`Unknown`).
    let record = GateRecord { is_implicit: convergence.is_none(), ..record };

    // A broken gate becomes unmeasured if a lack of processor time until the last comparison explains it.
    let starved = run.starved_until(|event| matches!(event, Event::Compared(_)));
    Some(unless_starved(record, starved))
}

/// Returns a broken gate if the target failed while a fault was injected or healed, and else none.
fn came_back(run: &Facts<'_>) -> Option<GateRecord> {
    let mut failures = Vec::new();
    for fault in &run.faults {
        let Some(failure) = &fault.failure else { continue };
        let logged = failure.log_line.as_ref().map_or_else(String::new, |line| format!(": {line}"));
        failures
            .push(format!("{} (fault {}, {}){logged}", failure.summary, fault.id.0, fault.kind));
    }
    if failures.is_empty() {
        return None;
    }

    let count = Quantity::Count(failures.len() as u64);
    let reading = Reading::new(Broken, failures.join("; "), Some(count));
    Some(implicit("came-back", "every node comes back from a fault", Quantity::Count(0), reading))
}

/// Returns the starved time if it explains every failure during an injection or a heal.
fn starved_in_failures(run: &Facts<'_>) -> Option<Micros> {
    // A fault can also hit the first start, before the load.
    let starvation = Starvation::from_events(run.events, Micros(0));

    let mut longest: Option<Micros> = None;
    for fault in run.faults.iter().filter(|fault| fault.failure.is_some()) {
        let began = if fault.healed.is_some() { fault.requested } else { fault.heal_requested };
        let starved = starvation.explains(Window { from: began?, to: fault.failed? })?;
        longest = longest.max(Some(starved));
    }
    longest
}

fn no_crash(run: &Facts<'_>) -> GateRecord {
    let count = Some(Quantity::Count(run.crashes.len() as u64));
    let reading = if !run.crashes.is_empty() {
        Reading::new(Broken, run.crashes.join(", "), count)
    } else if let Some(exit) = &run.doubtful_exit {
        not_measured(exit)
    } else if run.setup.is_external {
        not_measured("Splitbrain did not start the nodes")
    } else {
        Reading::new(Held, "0".to_string(), count)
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
        Some(Settling::After(time)) => {
            Reading::new(Held, units::after(*time), Some(Quantity::Micros(*time)))
        }
        Some(Settling::Never { why, .. }) => Reading::new(Broken, format!("never: {why}"), None),
        Some(Settling::NoPositions) => not_measured(NO_POSITIONS),
        None => not_measured(ENDED_BEFORE),
    };
    Some(implicit("settled", &rule, Quantity::Micros(bound), reading))
}

/// Evaluates the gates that the suite lists.
pub(super) fn listed_by_suite(
    run: &Facts<'_>,
    judgements: &[Judgement],
    measures: &RunMeasures,
) -> Vec<GateRecord> {
    let starvation = run.starvation();

    let mut records = Vec::new();
    for gate in &run.setup.gates {
        let value = metric_value(gate, run, judgements, measures);
        let record = evaluate(gate, &value, run.stopped());
        records.push(unless_starved(record, excuse(gate, &value, &starvation, run.load())));
    }
    records
}

/// Compares `value` with the bound of a gate that the suite lists, and returns the record for the report.
/// If the run was stopped early (`stop`), the gate is not measured. Starvation is left to the caller.
fn evaluate(gate: &Gate, value: &MetricValue, stop: Option<&StopRecord>) -> GateRecord {
    let mut reading = match stop {
        Some(stop) => stopped_early(stop),
        None => compare(gate, value),
    };
    if gate.metric == Metric::DiscardedWrites && reading.outcome != NotMeasured {
        reading.observed.push_str(", as far as the history shows");
    }

    let (bound, limit) = match gate.bound {
        Bound::Time(time) => (units::duration(time), Quantity::Micros(time)),
        Bound::Share(share) => (format!("{} %", percent(share)), Quantity::Percent(percent(share))),
        Bound::Count(count) => (units::count(count), Quantity::Count(count)),
        Bound::Within(share, time) => {
            let bound = format!("{} % within {}", percent(share), units::duration(time));
            (bound, Quantity::Micros(time))
        }
    };
    let rule = format!("{} {bound}", gate.comparison);

    // `implicit` only fills in the other fields. The suite asked for this gate, so the run cannot pass
    // unless it is measured. `is_close` marks a value that is near its bound.
    GateRecord {
        is_close: reading.outcome == Held && is_close(gate, value),
        is_implicit: false,
        ..implicit(gate.metric.name(), &rule, limit, reading)
    }
}

fn percent(hundredths: u16) -> f64 {
    f64::from(hundredths) / 100.0
}

fn fraction(hundredths: u16) -> f64 {
    f64::from(hundredths) / 10_000.0
}

/// Decides whether a busy machine can explain that `value` breaks a gate. If so, returns for how long the
/// harness or the nodes were starved of processor time.
fn excuse(
    gate: &Gate,
    value: &MetricValue,
    starvation: &Starvation,
    load: Window,
) -> Option<Micros> {
    // Lost writes are proven, however slow the machine was.
    if matches!(gate.metric, Metric::LostWrites | Metric::DiscardedWrites | Metric::RecoveryPoint) {
        return None;
    }

    let is_not_broken = |value: MetricValue| compare(gate, &value).outcome != Broken;
    match value {
        MetricValue::Time(time) | MetricValue::AtLeast(time, _) | MetricValue::Between(time, _) => {
            // `time` is the duration or its lower bound. It does not say when it was measured, so subtract
            // the most starvation that any interval of this length had.
            let starved = starvation.at_most_in(*time);
            let unstarved = MetricValue::Time(*time - starved);
            (starved.0 > 0 && is_not_broken(unstarved)).then_some(starved)
        }
        MetricValue::Share(share) => {
            let starved = starvation.within(load);
            // The share is the availability. Assume that the store would have served while it was starved.
            let starved_share = starved.as_secs_f64() / load.length().as_secs_f64();
            let unstarved = MetricValue::Share((share + starved_share).min(1.0));
            (starved.0 > 0 && is_not_broken(unstarved)).then_some(starved)
        }
        // No time can be subtracted from a number of leader changes or from a service level. They are
        // excused if the starvation within some second could have caused an election.
        MetricValue::Count(_) | MetricValue::Service(_) => {
            let one_second = Micros(1_000_000);
            let starved = starvation.at_most_in(one_second);
            (starved >= ELECTION_TIMEOUT).then_some(starved)
        }
        MetricValue::Missing(_) => None,
    }
}

/// Returns whether the value of a gate that held is near its bound; see [`CLOSE`].
fn is_close(gate: &Gate, value: &MetricValue) -> bool {
    let (measured, bound) = match (value, gate.bound) {
        (MetricValue::Time(time) | MetricValue::Between(_, time), Bound::Time(bound)) => {
            (time.0 as f64, bound.0 as f64)
        }
        (MetricValue::Share(share), Bound::Share(bound)) => (*share, fraction(bound)),
        (MetricValue::Count(count), Bound::Count(bound)) => (*count as f64, bound as f64),
        _ => return false,
    };

    match gate.comparison {
        Comparison::AtMost | Comparison::Below => measured > CLOSE * bound,
        Comparison::AtLeast | Comparison::Above => bound > CLOSE * measured,
        Comparison::Equal => false,
    }
}

/// The measured value of a metric.
enum MetricValue {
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

impl MetricValue {
    /// Returns `value`, or else that it is missing for the reason `why`.
    fn or_missing(value: Option<MetricValue>, why: &str) -> MetricValue {
        value.unwrap_or_else(|| MetricValue::Missing(why.to_string()))
    }

    /// Converts the longest duration among the faults. `why_unknown` explains an unknown one.
    fn from_longest(longest: LongestDuration, why_unknown: &str) -> MetricValue {
        match longest {
            LongestDuration::Exactly(time) => MetricValue::Time(time),
            LongestDuration::AtLeast(time, why) => MetricValue::AtLeast(time, why),
            LongestDuration::Unknown => MetricValue::Missing(why_unknown.to_string()),
        }
    }
}

/// Looks up the value of a gate's metric in the measures of a run.
fn metric_value(
    gate: &Gate,
    run: &Facts<'_>,
    judgements: &[Judgement],
    measures: &RunMeasures,
) -> MetricValue {
    use MetricValue::{Count, Missing, Service, Share, Time};

    let loss = measures.loss.as_ref();
    match gate.metric {
        Metric::Recovery => {
            MetricValue::from_longest(measures.recovery(), "no request was sent after a heal")
        }
        Metric::Unavailability => {
            MetricValue::from_longest(measures.unavailability(), "no fault was active")
        }
        Metric::Availability => MetricValue::or_missing(
            measures.availability.share().map(Share),
            "no operation was sent",
        ),
        Metric::P50 => {
            MetricValue::or_missing(measures.latency.p50.map(Time), "no operation succeeded")
        }
        Metric::P99 => {
            MetricValue::or_missing(measures.latency.p99.map(Time), "no operation succeeded")
        }
        Metric::LostWrites => {
            let count = loss.map_or(0, |loss| loss.count);
            if_loss_is_known(Count(count), judgements)
        }
        Metric::RecoveryPoint => {
            let recovery_point = loss.map_or(Micros(0), |loss| loss.recovery_point);
            if_loss_is_known(Time(recovery_point), judgements)
        }
        Metric::LeaderChanges => MetricValue::or_missing(
            measures.leader_changes.map(Count),
            "no node said that it leads",
        ),
        Metric::Lag => {
            MetricValue::or_missing(measures.lag.map(Time), "not every node reported its position")
        }
        Metric::Restored => match &measures.restored {
            Ok(seconds) => Service(seconds.clone()),
            Err(why) => Missing((*why).to_string()),
        },
        Metric::DiscardedWrites => discarded_writes(gate.bound, judgements),
        Metric::Convergence => convergence_time(run, measures.convergence.as_ref()),
    }
}

/// Returns `value` if the checker of lost writes decided, and else why it did not.
fn if_loss_is_known(value: MetricValue, judgements: &[Judgement]) -> MetricValue {
    match judgements.iter().find(|judgement| judgement.checker == "lost-write") {
        Some(judgement) if judgement.verdict != Verdict::Unknown => value,
        Some(judgement) => MetricValue::Missing(judgement.summary.clone()),
        None => MetricValue::Missing("no checker counts lost writes".to_string()),
    }
}

/// Returns the discarded writes in the unit of `bound`: as a share or as a count.
fn discarded_writes(bound: Bound, judgements: &[Judgement]) -> MetricValue {
    let Some(writes) = judgements.iter().find_map(Judgement::discarded_writes) else {
        return MetricValue::Missing("no checker could count the discarded writes".to_string());
    };
    match bound {
        Bound::Share(_) => MetricValue::Share(writes.discarded as f64 / writes.acknowledged as f64),
        _ => MetricValue::Count(writes.discarded),
    }
}

/// Returns the bounds of the time that the nodes took to converge.
fn convergence_time(run: &Facts<'_>, convergence: Option<&Convergence>) -> MetricValue {
    match convergence {
        Some(Convergence::After { at_least, at_most, .. }) => {
            // The store may or may not have needed the connections for which the audit has waited.
            MetricValue::Between(*at_least, *at_most + wait_for_backoff(run))
        }
        Some(Convergence::Never { at_least, differing, of, .. }) => {
            MetricValue::AtLeast(*at_least, wording::difference(*differing, *of))
        }
        unknown => MetricValue::Missing(wording::convergence(unknown, run.setup.reads_locally)),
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

/// Compares the value of a metric with the bound of its gate.
fn compare(gate: &Gate, value: &MetricValue) -> Reading {
    let comparison = gate.comparison;
    match (value, gate.bound) {
        (MetricValue::Time(time), Bound::Time(bound)) => {
            let holds = comparison.holds(*time, bound);
            Reading::decided(holds, units::duration(*time), Quantity::Micros(*time))
        }
        (MetricValue::Share(share), Bound::Share(bound)) => {
            let holds = comparison.holds(*share, fraction(bound));
            let observed = format_share(*share, fraction(bound), comparison);
            // In percent, with six decimal places.
            let rounded_percent = (share * 1e8).round() / 1e6;
            Reading::decided(holds, observed, Quantity::Percent(rounded_percent))
        }
        (MetricValue::Count(count), Bound::Count(bound)) => {
            let holds = comparison.holds(*count, bound);
            Reading::decided(holds, units::count(*count), Quantity::Count(*count))
        }
        (MetricValue::Service(seconds), Bound::Within(share, within)) => {
            compare_service(seconds, comparison, fraction(share), within)
        }
        (MetricValue::AtLeast(time, why), Bound::Time(bound)) => {
            // The true value may be any higher, so a lower bound can only break a maximum.
            let is_maximum = matches!(comparison, Comparison::AtMost | Comparison::Below);
            let is_exceeded = is_maximum && !comparison.holds(*time, bound);
            let outcome = if is_exceeded { Broken } else { NotMeasured };
            Reading::new(outcome, format!("at least {}; {why}", units::duration(*time)), None)
        }
        (MetricValue::Between(low, high), Bound::Time(bound)) => {
            compare_interval(*low, *high, comparison, bound)
        }
        (MetricValue::Missing(why), _) => not_measured(why),
        // A value and a bound have different units only if the run's files were edited.
        _ => not_measured(format!("the bound of {} has the wrong unit", gate.metric)),
    }
}

/// Decides whether the service level reached `required_share` at most `within` after the heal.
fn compare_service(
    seconds: &[ServiceLevel],
    comparison: Comparison,
    required_share: f64,
    within: Micros,
) -> Reading {
    let rounded = |share: f64| format!("{:.0} %", share * 100.0);

    let restored = seconds.iter().find(|second| comparison.holds(second.share, required_share));
    if let Some(first) = restored {
        let observed = format!("{} {}", rounded(first.share), units::after(first.after));
        return Reading::decided(first.after <= within, observed, Quantity::Micros(first.after));
    }

    // The level was never reached. That breaks the gate only if the load lasted long enough.
    let best = rounded(seconds.iter().map(|second| second.share).fold(0.0, f64::max));
    match seconds.last() {
        Some(last) if last.after >= within => Reading::new(Broken, format!("at most {best}"), None),
        last => {
            let until = units::duration(last.map_or(Micros(0), |second| second.after));
            not_measured(format!("at most {best} until the load ended {until} after the heal"))
        }
    }
}

/// Compares a time that is only known to lie between `low` and `high` with a bound.
fn compare_interval(low: Micros, high: Micros, comparison: Comparison, bound: Micros) -> Reading {
    let from = units::duration(low);
    let to = units::duration(high);

    let holds = comparison.holds(high, bound);
    if !holds && comparison.holds(low, bound) {
        return not_measured(format!(
            "between {from} and {to}; the nodes were not compared in that time, for example while TCP backed off"
        ));
    }
    Reading::decided(holds, to, Quantity::Micros(high))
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
        let starvation = Starvation::from_events(&events, Micros(0));
        let (gate, load) =
            (at_most(Metric::P99, 1), Window { from: Micros(0), to: Micros(5_000_000) });
        let excuse = |p99| excuse(&gate, &MetricValue::Time(Micros(p99)), &starvation, load);
        assert_eq!(excuse(1_700_000), Some(Micros(800_000)));
        assert_eq!(excuse(1_900_000), None);
    }

    #[test]
    fn an_interval_decides_a_gate_only_if_the_limit_is_outside_it() {
        let sample = MetricValue::Between(Micros(1_500_000), Micros(2_500_000));
        let outcome = |seconds| compare(&at_most(Metric::Convergence, seconds), &sample).outcome;
        assert_eq!([1, 2, 3].map(outcome), [Broken, NotMeasured, Held]);
    }

    #[test]
    fn a_lower_bound_can_break_a_gate_but_cannot_hold_it() {
        let sample = MetricValue::AtLeast(Micros(2_300_000), "no write was sent".to_string());
        let reading = |seconds| compare(&at_most(Metric::Unavailability, seconds), &sample);
        assert_eq!(reading(4), not_measured("at least 2.30 s; no write was sent"));
        assert_eq!(reading(2).outcome, Broken);
    }
}
