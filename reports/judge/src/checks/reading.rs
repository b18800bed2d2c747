//! Compares a measured value, known only as a lower and an upper bound, with a gate's limit.

use splitbrain_history::Micros;
use splitbrain_record::{
    Bound, Cause, Check, CheckName, Comparison, Interval, Measurement, Outcome, Proof, Unit, units,
};

use crate::facts::Facts;
use crate::measure::gaps::OUTAGE_MIN;

/// The bounds on a measured value, in microseconds, in percent or as a count.
pub(crate) struct Reading {
    pub at_least: f64,
    /// Infinite if there is no upper bound.
    pub at_most: f64,
    /// The value in words.
    pub text: String,
}

impl Reading {
    pub(crate) fn time(interval: Interval) -> Reading {
        Reading {
            at_least: interval.at_least.0 as f64,
            at_most: interval.at_most.map_or(f64::INFINITY, |Micros(time)| time as f64),
            text: interval.to_string(),
        }
    }

    pub(crate) fn count(count: u64) -> Reading {
        Reading { at_least: count as f64, at_most: count as f64, text: units::count(count) }
    }

    pub(crate) fn share(part: u64, all: u64) -> Reading {
        let percent = (100 * part) as f64 / all as f64;
        Reading { at_least: percent, at_most: percent, text: format!("{percent:.2} %") }
    }

    pub(crate) fn with_note(self, note: &str) -> Reading {
        Reading { text: format!("{}; {note}", self.text), ..self }
    }

    /// Returns a gate that holds if every value between the bounds meets the limit, is broken if no
    /// value does, and is unknown otherwise.
    pub(crate) fn gate(
        self,
        run: &Facts<'_>,
        name: CheckName,
        rule: String,
        limit: Limit,
    ) -> Check {
        let Reading { at_least, at_most, text } = self;
        let Limit { comparison, unit, value: limit } = limit;
        let candidates = [at_least, limit.max(at_least).min(at_most), at_most];

        let outcome = match candidates.map(|value| comparison.holds(value, limit)) {
            [true, true, true] => Outcome::Held(text),
            [false, false, false] => {
                run.too_slow(Proof { at: run.load.map(|load| load.to), ..Proof::new(text) })
            }
            _ => run.unknown(Cause::Imprecise, &(text + &hidden_doubts(run))),
        };

        let at_most = at_most.is_finite().then_some(at_most);
        Check {
            name,
            rule,
            outcome,
            measurement: Some(Measurement { unit, limit, at_least, at_most }),
            excuse: None,
        }
    }
}

/// Lists the sources of doubt that the fault list doesn't show: starvation and TCP backoff. Each
/// starts with a semicolon.
fn hidden_doubts(run: &Facts<'_>) -> String {
    let mut text = String::new();
    let starved = run.starvation().within(run.load());
    if starved >= OUTAGE_MIN {
        text += &format!("; {} for {}", run.starvation().cause(), units::duration(starved));
    }
    if let Some(backoff) = run.faults.iter().filter_map(|fault| fault.backoff).max() {
        text += &format!("; TCP backed off for up to {}", units::duration(backoff));
    }
    text
}

/// What a gate requires of a [`Reading`].
#[derive(Clone, Copy)]
pub(crate) struct Limit {
    comparison: Comparison,
    unit: Unit,
    value: f64,
}

impl Limit {
    pub(crate) fn new(comparison: Comparison, bound: Bound) -> Limit {
        let (unit, value) = match bound {
            Bound::Time(time) => (Unit::Microseconds, time.0 as f64),
            Bound::Share(share) => (Unit::Percent, percent(share)),
            Bound::Count(count) => (Unit::Count, count as f64),
        };
        Limit { comparison, unit, value }
    }
}

/// Converts basis points to a percentage, e.g. 9990 to 99.9.
pub(crate) fn percent(hundredths: u16) -> f64 {
    f64::from(hundredths) / 100.0
}
