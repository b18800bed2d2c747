//! Reproduction rate: the share of repeated runs that show the same failure, with its confidence
//! interval.
//!
//! A run reproduces a failure if it finds the same kind of anomaly or breaks the same gate. A run
//! that was undecided or aborted counts as neither a hit nor a miss. For example, if 7 of 52 runs
//! lose a write and 2 others are undecided, we report 7 of 50: 14 %, with a 95 % interval of 7-26
//! %.

use std::fmt;

use splitbrain_history::verdict::Verdict;
use splitbrain_history::{History, Micros};
use splitbrain_record::{Check, CheckName, Excuse, RunRecord, RunResult, Symptom};

use super::main_anomaly::main_anomaly;

/// Returns the symptom that identifies a recorded run. We prefer a symptom that fails the run over
/// an expected or known symptom, and an anomaly over a gate.
pub fn symptom_of(run: &RunRecord) -> Symptom {
    let anomaly = main_anomaly(&run.judgements, run.main_kind());
    let anomaly = anomaly.map(|shown| Symptom::Anomaly(shown.anomaly.kind));
    let new_anomaly = anomaly.clone().filter(|symptom| run.fails_for(symptom));
    let new_gate = run.gates().filter(|gate| gate.is_failure()).flat_map(Check::symptoms).next();
    let any_gate = symptoms(run).find(|symptom| symptom.anomaly().is_none());
    new_anomaly.or(new_gate).or(anomaly).or(any_gate).unwrap_or(Symptom::Anything)
}

/// Returns a single workload's anomalies and broken gates. A safe stop is correct behavior.
fn symptoms(run: &RunRecord) -> impl Iterator<Item = Symptom> {
    let checks = run.checks.iter().filter(|check| check.excuse != Some(Excuse::SafeStop));
    checks.flat_map(Check::symptoms)
}

/// Counts how many of the decided runs show the symptom.
pub fn share(symptom: &Symptom, runs: &[RunRecord]) -> HitRate {
    let mut share = HitRate::default();
    runs.iter().filter_map(|run| shows(symptom, run)).for_each(|shows| share.add(shows));
    share
}

/// Returns whether a run shows the symptom, or `None` if the run was undecided.
pub fn shows(symptom: &Symptom, run: &RunRecord) -> Option<bool> {
    let was_observed = was_observed(symptom, run)?;
    if !was_observed && run.result == RunResult::Undecided {
        return None;
    }
    Some(was_observed)
}

/// Returns whether the checkers or the gate saw the symptom, regardless of how little the run
/// tested. Returns `None` if they reached no result.
pub fn was_observed(symptom: &Symptom, run: &RunRecord) -> Option<bool> {
    let answers: Vec<_> =
        run.workloads().map(|record| was_observed_by_workload(symptom, record)).collect();
    if answers.contains(&Some(true)) {
        return Some(true);
    }
    answers.contains(&Some(false)).then_some(false)
}

/// Like [`was_observed`], but for a single workload's record.
fn was_observed_by_workload(symptom: &Symptom, run: &RunRecord) -> Option<bool> {
    if is_in(symptom, run) {
        return Some(true);
    }

    let ended_by_others = matches!(run.result, RunResult::Environment | RunResult::HarnessBug);
    let is_undecided = match symptom {
        // An assertion that is never reached has no check, and commands have no checkers.
        Symptom::Check(CheckName::Assertion(_)) | Symptom::Anything
            if run.result == RunResult::Pass =>
        {
            false
        }
        Symptom::Check(name) => {
            !run.has_held(name) && !run.check(name).is_some_and(|check| check.outcome.is_broken())
        }
        // A different kind of anomaly also counts as decided, since the checkers saw the whole
        // history.
        Symptom::Anomaly(_) | Symptom::Anything => run.verdict == Verdict::Unknown,
    };
    if ended_by_others || is_undecided { None } else { Some(false) }
}

/// Returns whether a single workload's record has this anomaly or broken gate.
fn is_in(symptom: &Symptom, run: &RunRecord) -> bool {
    symptoms(run).any(|found| found == *symptom || *symptom == Symptom::Anything)
}

/// Returns the time from the load's start to the first anomalous operation with this symptom.
/// Returns `None` if there is none, or if the symptom is a gate.
pub fn first_anomaly(run: &RunRecord, history: &History, symptom: &Symptom) -> Option<Micros> {
    let culprits = run.judgements.iter().flat_map(|judgement| &judgement.culprits);
    let wanted = culprits.filter(|(kind, _)| match symptom {
        Symptom::Anomaly(wanted) => *kind == wanted,
        Symptom::Check(_) => false,
        Symptom::Anything => true,
    });
    let begins = wanted
        .filter_map(|(_, culprits)| history.operations.get(culprits.first()?.0 as usize))
        .map(|operation| operation.invoked.at)
        .min()?;
    Some(begins.saturating_sub(run.load_began))
}

/// How many trials were hits, out of how many.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HitRate {
    /// The trials that were hits.
    pub hits: u64,
    /// All trials.
    pub of: u64,
}

/// The 97.5th percentile of the standard normal distribution.
const Z: f64 = 1.959_963_984_540_054;

impl HitRate {
    /// Records one trial.
    pub fn add(&mut self, hit: bool) {
        self.hits += u64::from(hit);
        self.of += 1;
    }

    /// Returns the hit rate from 0 to 1, or `None` if there were no trials.
    pub fn fraction(self) -> Option<f64> {
        (self.of > 0).then(|| self.hits as f64 / self.of as f64)
    }

    /// Returns the 95 % Wilson score interval for the true rate. With no trials, this is 0 to 1.
    ///
    /// See Wilson, "Probable inference, the law of succession, and statistical inference", JASA 22
    /// (1927). Unlike the usual interval, it stays between 0 and 1, and remains meaningful with few
    /// runs or a rate near either end (Brown, Cai, DasGupta, "Interval estimation for a binomial
    /// proportion", Statistical Science 16, 2001).
    pub fn interval(self) -> (f64, f64) {
        let Some(share) = self.fraction() else { return (0.0, 1.0) };
        let n = self.of as f64;
        let scale = 1.0 + Z * Z / n;
        let middle = (share + Z * Z / (2.0 * n)) / scale;
        let half = Z * (share * (1.0 - share) / n + Z * Z / (4.0 * n * n)).sqrt() / scale;
        ((middle - half).clamp(0.0, 1.0), (middle + half).clamp(0.0, 1.0))
    }
}

impl fmt::Display for HitRate {
    /// Formats as e.g. `7 of 50 (14 %, 95 % interval 7-26 %)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(share) = self.fraction() else { return f.write_str("0 of 0") };
        let HitRate { hits, of } = self;
        let (lower_share, upper_share) = self.interval();

        let to_percent = |share: f64| (share * 100.0).round();
        let percent = to_percent(share);
        let low = to_percent(lower_share);
        let high = to_percent(upper_share);
        write!(f, "{hits} of {of} ({percent} %, 95 % interval {low}-{high} %)")
    }
}

/// Returns the lower median, or `None` for an empty list.
pub fn median(mut times: Vec<Micros>) -> Option<Micros> {
    times.sort();
    times.get(times.len().checked_sub(1)? / 2).copied()
}

#[cfg(test)]
mod tests {
    use splitbrain_history::verdict::AnomalyKind;

    use super::*;
    use crate::tests::sample_suite;

    #[test]
    fn the_interval_is_the_published_one() {
        // Newcombe, Statistics in Medicine 17 (1998), table I, method 3.
        for (hits, of, low, high) in
            [(81, 263, 0.2553, 0.3662), (15, 148, 0.0624, 0.1605), (0, 20, 0.0, 0.1611)]
        {
            let (got_low, got_high) = HitRate { hits, of }.interval();
            assert!((got_low - low).abs() < 5e-5, "{hits} of {of}: {got_low}");
            assert!((got_high - high).abs() < 5e-5, "{hits} of {of}: {got_high}");
        }
    }

    #[test]
    fn a_share_is_written_with_its_interval() {
        let text = |hits, of| HitRate { hits, of }.to_string();
        assert_eq!(text(7, 50), "7 of 50 (14 %, 95 % interval 7-26 %)");
        assert_eq!(text(0, 10), "0 of 10 (0 %, 95 % interval 0-28 %)");
        assert_eq!(text(10, 10), "10 of 10 (100 %, 95 % interval 72-100 %)");
        assert_eq!(text(0, 0), "0 of 0");
    }

    #[test]
    fn a_symptom_matches_only_the_same_kind_of_anomaly() {
        let suite = sample_suite("lost-write");
        let failed = suite.runs.iter().find(|run| run.verdict == Verdict::Fail).unwrap();
        let symptom = symptom_of(failed);
        assert_eq!(symptom, Symptom::Anomaly(AnomalyKind::LostWrite));
        assert_eq!(shows(&symptom, failed), Some(true));
        assert_eq!(shows(&Symptom::Anomaly(AnomalyKind::Divergence), failed), Some(false));
        assert_eq!(shows(&Symptom::Anything, failed), Some(true));
    }

    #[test]
    fn an_undecided_run_is_neither_a_hit_nor_a_miss() {
        let suite = sample_suite("lost-write");
        let passed = suite.runs.iter().find(|run| run.verdict == Verdict::Pass).unwrap();
        let symptom = Symptom::Anomaly(AnomalyKind::LostWrite);
        assert_eq!(shows(&symptom, passed), Some(false));
        let untested = RunRecord { result: RunResult::Undecided, ..passed.clone() };
        assert_eq!(shows(&symptom, &untested), None);
        let undecided = RunRecord { verdict: Verdict::Unknown, ..passed.clone() };
        assert_eq!(shows(&symptom, &undecided), None);
        let ended = RunRecord { result: RunResult::Environment, ..passed.clone() };
        assert_eq!(shows(&symptom, &ended), None);
        assert_eq!(shows(&Symptom::Check(splitbrain_record::CheckName::CameBack), passed), None);
    }

    #[test]
    fn the_median_of_an_even_number_is_the_smaller_of_the_two() {
        let times = |times: &[u64]| median(times.iter().map(|us| Micros(*us)).collect());
        assert_eq!(times(&[]), None);
        assert_eq!(times(&[5, 1, 9]), Some(Micros(5)));
        assert_eq!(times(&[5, 1, 9, 7]), Some(Micros(5)));
    }
}
