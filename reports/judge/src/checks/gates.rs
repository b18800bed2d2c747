//! Evaluates the gates that a suite lists. We measure each metric as a range, and widen the range
//! for anything that casts doubt on it, such as CPU starvation.
//!
//! For example, take the gate `recovery: "<= 3s"`. If recovery took between 1 s and 2 s, the gate
//! holds. Between 4 s and 5 s, it is broken. Between 2 s and 4 s we can't tell, so its outcome is
//! unknown.

#![expect(clippy::result_large_err, reason = "we read each gate once per run")]

use splitbrain_history::Micros;
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_record::{
    Bound, Cause, Check, CheckName, Convergence, Event, Gate, Interval, Metric, Outcome, Window,
    units,
};

use super::reading::{Limit, Reading, percent};
use crate::facts::Facts;
use crate::measure::cluster::ClusterHistory;
use crate::measure::{self, availability, lag, latency, leaders, loss, recovery};
use crate::wording;

/// With the shortest election timeouts in use, this much starvation within one second can cause an
/// election.
const ELECTION_TIMEOUT: Micros = Micros(250_000);

/// A reading, or an unknown outcome that explains why we have none.
type Measured = Result<Reading, Outcome>;

/// Evaluates one of the suite's gates.
pub(crate) fn check(gate: &Gate, run: &Facts<'_>, judgements: &[Judgement]) -> Check {
    let name = CheckName::Gate(gate.metric);
    let bound = match gate.bound {
        Bound::Time(time) => units::duration(time),
        Bound::Share(share) => format!("{} %", percent(share)),
        Bound::Count(count) => units::count(count),
    };
    let rule = format!("{} {bound}", gate.comparison);

    match read(gate, run, judgements) {
        Ok(reading) => reading.gate(run, name, rule, Limit::new(gate.comparison, gate.bound)),
        Err(unknown) => Check::new(name, rule, unknown),
    }
}

fn read(gate: &Gate, run: &Facts<'_>, judgements: &[Judgement]) -> Measured {
    if run.is_cut_short() {
        return Err(Facts::not_reached());
    }

    let no_success = || run.unknown(Cause::TooLittleLoad, "no operation succeeded");
    match gate.metric {
        Metric::Recovery => recovery(run),
        Metric::Unavailability => longest_during_faults(run, measure::longest_outage(&run.faults)),
        Metric::Availability => availability(run).ok_or_else(no_success),
        Metric::P50 => untimed(run, latency::summarize(run.history).p50).ok_or_else(no_success),
        Metric::P99 => untimed(run, latency::summarize(run.history).p99).ok_or_else(no_success),
        Metric::Lag => untimed(run, lag::longest(run.history.header.nodes, run.events, run.load()))
            .ok_or_else(|| run.unknown(Cause::NoResponse, "not every node reported its position")),
        Metric::LeaderChanges => leader_changes(run),
        Metric::Convergence => convergence(run),
        Metric::LostWrites | Metric::RecoveryPoint => lost_writes(gate.metric, run, judgements),
        Metric::DiscardedWrites => discarded_writes(gate.bound, run, judgements),
    }
}

fn recovery(run: &Facts<'_>) -> Measured {
    let reading = longest_during_faults(run, measure::longest_recovery(&run.faults))?;
    if run.history.header.nodes > 1 && !recovery::reports_positions(run.events) {
        return Ok(reading.with_note(
            "the status has no log positions; set `applied` and `committed`, or `lag`",
        ));
    }
    Ok(reading)
}

fn longest_during_faults(run: &Facts<'_>, longest: Option<Interval>) -> Measured {
    longest
        .map(Reading::time)
        .ok_or_else(|| run.unknown(Cause::FaultMissed, "no fault began and ended"))
}

/// Returns a reading for a duration without a timestamp. We can't tell how much starvation it
/// included, so the lower bound assumes the worst case.
fn untimed(run: &Facts<'_>, time: Option<Micros>) -> Option<Reading> {
    let at_least = time? - run.starvation().at_most_in(time?);
    Some(Reading::time(Interval { at_least, at_most: time }))
}

/// Measures availability. The upper bound assumes that the store would have served requests during
/// the time it was starved.
fn availability(run: &Facts<'_>) -> Option<Reading> {
    let load = run.planned_load();
    let counts = availability::over_load(run.history, load, run.shed);
    let reading = (counts.asked > 0).then(|| Reading::share(counts.ok, counts.asked))?;

    let starved = run.starvation().within(load).as_secs_f64() / load.length().as_secs_f64();
    Some(Reading { at_most: (reading.at_most + 100.0 * starved).min(100.0), ..reading })
}

fn leader_changes(run: &Facts<'_>) -> Measured {
    let changes = leaders::changes(run.events, run.load());
    let changes = changes
        .ok_or_else(|| run.unknown(Cause::NoResponse, "no node claimed to be the leader"))?;
    Ok(from_zero_if_starved(run, Reading::count(changes)))
}

/// Drops a reading's lower bound to zero if the run was starved. For readings where we can't just
/// subtract the starved time.
fn from_zero_if_starved(run: &Facts<'_>, reading: Reading) -> Reading {
    if run.starvation().at_most_in(Micros(1_000_000)) < ELECTION_TIMEOUT {
        return reading;
    }
    Reading { at_least: 0.0, ..reading }
}

fn convergence(run: &Facts<'_>) -> Measured {
    if run.crashed_before_first_write() {
        return Err(Outcome::NotApplicable("the crash came before the first write".to_string()));
    }

    let (from, at_least, agreed) = match run.convergence {
        Some(Convergence::After { from, at_least, at_most }) => (from, at_least, from + at_most),
        Some(Convergence::Never { from, at_least, .. }) => (from, at_least, measure::END),
        ref unknown => {
            let why = wording::convergence(unknown.as_ref(), run.setup.reads_locally);
            return Err(run.unknown(Cause::NoResponse, &why));
        }
    };

    // We only start comparing replicas after TCP's backoff, and the store may have converged before
    // then.
    let is_last_step =
        |event: &Event| matches!(event, Event::LoadEnded { .. } | Event::FaultEnded(_));
    let quiet = run.events.iter().rfind(|record| record.us <= from && is_last_step(&record.event));
    let possible = Window { from: quiet.map_or(from, |record| record.us), to: agreed };
    Ok(Reading::time(run.doubt().interval(Window { from, to: from + at_least }, possible)))
}

fn lost_writes(metric: Metric, run: &Facts<'_>, judgements: &[Judgement]) -> Measured {
    let name = AnomalyKind::LostWrite.name();
    let is_counted =
        |judgement: &Judgement| judgement.checker == name && judgement.verdict != Verdict::Unknown;
    if !judgements.iter().any(is_counted) {
        return Err(run.unknown(Cause::CheckerLimit, "no checker could count the lost writes"));
    }

    let cluster = ClusterHistory::reconstruct(run.history.header.nodes, run.events, &run.faults);
    let lost = loss::lost_writes(judgements).unwrap_or_default();
    let loss = loss::summarize(run.history, &lost, &run.faults, &cluster);
    Ok(match metric {
        Metric::LostWrites => Reading::count(loss.map_or(0, |loss| loss.count)),
        _ => Reading::time(
            loss.map_or(Interval::ZERO, |loss| Interval::exactly(loss.recovery_point)),
        ),
    })
}

fn discarded_writes(bound: Bound, run: &Facts<'_>, judgements: &[Judgement]) -> Measured {
    let Some(writes) = judgements.iter().find_map(Judgement::discarded_writes) else {
        return Err(run.unknown(Cause::CheckerLimit, "no checker could count the discarded writes"));
    };

    let reading = match bound {
        Bound::Share(_) => Reading::share(writes.discarded, writes.acknowledged),
        _ => Reading::count(writes.discarded),
    };
    Ok(reading.with_note("as far as the history shows"))
}
