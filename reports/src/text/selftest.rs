//! The text of `splitbrain selftest`: how often each canary was caught.

use splitbrain_workloads::history::Micros;
use splitbrain_workloads::verdict::AnomalyKind;

use super::{Style, next, table, theme};
use crate::measure::rate::{self, HitRate};
use crate::units;

/// The results of many runs of a canary and of its control.
#[derive(Clone, Debug)]
pub struct CanaryResult {
    /// The name of the canary.
    pub name: String,
    /// The anomaly that the canary must show.
    pub expected: AnomalyKind,
    /// The share of the decided runs that showed it.
    pub caught: HitRate,
    /// The number of undecided runs.
    pub undecided: u64,
    /// For each run that showed it, the time from the start of the load to the first anomaly.
    pub first_anomalies: Vec<Micros>,
    /// The share of the control's runs that failed.
    pub false_alarms: HitRate,
}

/// The statistical power of the harness for one canary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    /// The canary was caught often enough, and its control never failed.
    Enough,
    /// The canary was missed too often, or its control failed.
    TooLittle,
    /// The canary or its control has no decided run.
    Unknown,
}

impl CanaryResult {
    /// Compares the detection rate with the required one.
    pub fn power(&self, min_percent: u64) -> Power {
        let caught_enough = self.caught.hits * 100 >= min_percent * self.caught.of;
        match (self.false_alarms.hits, self.caught.of, self.false_alarms.of) {
            (1.., _, _) => Power::TooLittle,
            (0, 1.., _) if !caught_enough => Power::TooLittle,
            (0, 0, _) | (0, _, 0) => Power::Unknown,
            _ => Power::Enough,
        }
    }
}

/// The results of all canaries.
#[derive(Clone, Copy, Debug)]
pub struct Selftest<'a> {
    /// The number of runs requested for each canary.
    pub runs: u64,
    /// The number of clusters that ran in parallel.
    pub jobs: u64,
    /// The required detection rate.
    pub min_percent: u64,
    /// The result of each canary.
    pub canaries: &'a [CanaryResult],
    /// The exit code and its reason.
    pub exit: (u8, &'a str),
}

/// Renders the table of detection rates.
pub fn selftest(selftest: &Selftest<'_>, style: &Style) -> String {
    let Selftest { runs, jobs, min_percent, canaries, exit } = selftest;
    let stores = units::counted(canaries.len() as u64, "weakened store");
    let runs = units::counted(*runs, "run");
    let head = format!(
        "{stores}, {runs} of each, {jobs} at a time; at least {min_percent} % must catch it"
    );
    let mut lines = table::wrapped("SELFTEST  ", &head);
    let rows: Vec<Vec<String>> = canaries.iter().map(|canary| row(canary, *min_percent)).collect();
    let header = ["store", "expected", "caught", "95 % interval", "after", "accused", ""];
    lines.push(String::new());
    lines.extend(table::blank(&header, &rows, &[2, 3, 4, 5], 0));
    let note = "after: time from the start of the load to the first anomaly, median of the runs in \
                which it was caught; accused: runs with the protection on, under the same plan, in \
                which any violation was found";
    lines.push(String::new());
    lines.extend(table::wrapped("  ", note));
    lines.extend(next::exit(exit.0, exit.1));
    theme::finish(&lines, style)
}

fn row(canary: &CanaryResult, min_percent: u64) -> Vec<String> {
    let (low, high) = canary.caught.interval();
    let after = rate::median(canary.first_anomalies.clone());
    let word = match (canary.power(min_percent), canary.undecided) {
        (Power::TooLittle, _) if canary.false_alarms.hits > 0 => "WRONG".to_string(),
        (Power::TooLittle, _) => "MISSED".to_string(),
        (Power::Unknown, _) => "NOT DECIDED".to_string(),
        (Power::Enough, 0) => String::new(),
        (Power::Enough, undecided) => format!("{undecided} not decided"),
    };
    vec![
        canary.name.clone(),
        canary.expected.to_string(),
        format!("{} of {}", canary.caught.hits, canary.caught.of),
        format!("{:.0}-{:.0} %", low * 100.0, high * 100.0),
        after.map_or("-".to_string(), units::duration),
        format!("{} of {}", canary.false_alarms.hits, canary.false_alarms.of),
        word,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn canary(name: &str, caught: (u64, u64), accused: (u64, u64), undecided: u64) -> CanaryResult {
        CanaryResult {
            name: name.to_string(),
            expected: AnomalyKind::LostWrite,
            caught: HitRate { hits: caught.0, of: caught.1 },
            undecided,
            first_anomalies: (1..=caught.0).map(|n| Micros(n * 700_000)).collect(),
            false_alarms: HitRate { hits: accused.0, of: accused.1 },
        }
    }

    #[test]
    fn the_rates_stand_in_a_table_with_what_is_wrong_behind_them() {
        let canaries = [
            canary("acknowledge-before-replication", (20, 20), (0, 1), 0),
            canary("elect-by-half", (19, 20), (0, 1), 0),
            canary("accept-lower-epoch", (9, 20), (0, 1), 0),
            canary("redis-sentinel", (20, 20), (1, 1), 0),
            canary("mysql-async", (17, 17), (0, 1), 3),
            canary("vote-twice", (0, 0), (0, 1), 20),
        ];
        let exit = (1, "a violation was proven, a gate failed, or a canary was not caught");
        let report = Selftest { runs: 20, jobs: 2, min_percent: 90, canaries: &canaries, exit };
        insta::assert_snapshot!(selftest(&report, &Style::default()));
    }

    #[test]
    fn a_low_detection_rate_or_a_failed_control_is_too_little_power() {
        let power = |caught, accused| canary("x", caught, accused, 0).power(90);
        assert_eq!(power((18, 20), (0, 1)), Power::Enough);
        assert_eq!(power((17, 20), (0, 1)), Power::TooLittle);
        assert_eq!(power((20, 20), (1, 1)), Power::TooLittle);
        assert_eq!(power((0, 0), (0, 1)), Power::Unknown);
        assert_eq!(power((20, 20), (0, 0)), Power::Unknown);
    }
}
