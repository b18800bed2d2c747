//! Compares a suite with a baseline of earlier runs, to find performance regressions.
//!
//! Two runs of one build differ, so a difference counts only if Student's t-test finds it
//! significant (W. Gosset, "The probable error of a mean", 1908). Noise is multiplicative, so
//! logarithms are compared. Each test is compared with the tests of the same name and parameters in
//! the baseline. All tests are also compared together, which detects smaller changes. Canaries and
//! controls are left out.
//!
//! If the machine was much busier than in the baseline, latencies are not compared.
//!
//! The measures: *unserved* is the share of all arrivals that did not succeed; *recovery* and
//! *unavailability* are the maxima over the faults of a run; *p50* and *p99* are over all
//! operations.

use std::collections::BTreeMap;

use splitbrain_workloads::history::Micros;

use crate::record::{Purpose, RunRecord, SuiteRecord};
use crate::units;

/// How much the lengths of two loads may differ, in percent, in addition to one operation timeout.
const LOAD_TOLERANCE: u64 = 10;

/// Critical values of the t-distribution for p = 0.0001, by degrees of freedom. A comparison makes
/// about 30 tests, so one in 300 comparisons of equal builds is a false alarm.
const CRITICAL_VALUES: [(usize, f64); 16] = [
    (1, 3183.1),
    (2, 70.70),
    (3, 22.20),
    (4, 13.03),
    (5, 9.68),
    (6, 8.02),
    (7, 7.06),
    (8, 6.44),
    (9, 6.01),
    (10, 5.69),
    (12, 5.26),
    (15, 4.88),
    (20, 4.54),
    (30, 4.23),
    (60, 3.96),
    (120, 3.84),
];

/// The assumed minimum standard deviation of the logarithm. A few runs may happen to be alike, and
/// a later one may still have a split vote.
const DEVIATION_MIN: f64 = 0.14;

/// How much larger the CPU share of other processes may be than in any run of the baseline.
const BACKGROUND_TOLERANCE: f64 = 0.1;

/// The factor by which a single run must be worse. One failed election costs a whole timeout, which
/// made a run of ZooKeeper 3.3 times as slow.
const SINGLE_RUN_FACTOR: f64 = 10.0;

/// If only a factor above this could be detected, the measure counts as not measured.
const DETECTABLE_MAX: f64 = 100.0;

/// A measure that is compared.
#[derive(Clone, Copy)]
struct Measure {
    name: &'static str,
    of: fn(&RunRecord) -> Option<f64>,
    /// Added before the logarithm is taken, so that changes far below it are ignored.
    noise_floor: f64,
    /// Whether other processes on the machine hardly affect the measure.
    is_load_independent: bool,
    show: fn(f64) -> String,
}

/// Times are in microseconds. Recovery is seen in sampled status, so it has a high noise floor.
const MEASURES: [Measure; 5] = [
    Measure {
        name: "recovery",
        of: recovery,
        noise_floor: 500_000.0,
        is_load_independent: true,
        show: time,
    },
    Measure {
        name: "unavailability",
        of: unavailability,
        noise_floor: 300_000.0,
        is_load_independent: true,
        show: time,
    },
    // On a busy machine, scheduling delays alone are many times the median of a fast store.
    Measure { name: "p50", of: p50, noise_floor: 30_000.0, is_load_independent: false, show: time },
    Measure { name: "p99", of: p99, noise_floor: 10_000.0, is_load_independent: false, show: time },
    // When a node is down, a slightly slower store is enough to keep all clients busy.
    Measure {
        name: "unserved",
        of: unserved,
        noise_floor: 0.25,
        is_load_independent: false,
        show: share,
    },
];

/// The outcome of comparing one measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Significance {
    /// Not significantly worse.
    Held,
    /// Significantly worse.
    Worse,
    /// There are too few runs to estimate the noise.
    NotMeasured,
}

/// The change of one measure, in one test or in all tests together.
#[derive(Clone, Debug, PartialEq)]
pub struct MeasureChange {
    /// The test; `None` for all together.
    pub test: Option<String>,
    /// The name of the measure.
    pub measure: &'static str,
    /// The typical value in the baseline, formatted. Empty for all tests together.
    pub before: String,
    /// The current value, formatted.
    pub now: String,
    /// The ratio of the current value to the baseline.
    pub change: f64,
    /// The smallest ratio that would have been significant; infinite if unknown.
    pub seen_from: f64,
    /// The outcome.
    pub significance: Significance,
}

/// The comparison of a suite with its baseline.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Comparison {
    /// Each measure for all tests together, then for each test.
    pub compared: Vec<MeasureChange>,
    /// Tests of the baseline that cannot be compared, with the reason.
    pub uncompared: Vec<(String, String)>,
    /// Tests that the baseline does not have.
    pub new: Vec<String>,
    /// The CPU share of other processes, now and at most in the baseline. Set if latencies were not
    /// compared for that reason.
    pub busier: Option<(f64, f64)>,
}

impl Comparison {
    /// Returns the measures that got worse.
    pub fn worse(&self) -> impl Iterator<Item = &MeasureChange> {
        self.compared.iter().filter(|compared| compared.significance == Significance::Worse)
    }

    /// Whether there are too few runs to compare any measure.
    pub fn lacks_samples(&self) -> bool {
        let mut together = self.compared.iter().filter(|compared| compared.test.is_none());
        together.all(|compared| compared.significance == Significance::NotMeasured)
    }
}

/// Compares a suite with a baseline. An increase below `least` (0.2 is 20 %) never counts as worse.
pub fn compare(now: &SuiteRecord, baseline: &[SuiteRecord], least: f64) -> Comparison {
    let now = tests([now]);
    let before = tests(baseline);
    let mut comparison = Comparison::default();
    let mut pairs = Vec::new();
    for (name, before) in &before {
        let Some(now) = now.get(name) else {
            comparison.uncompared.push((name.clone(), "the new suite has no such run".to_string()));
            continue;
        };
        let differs = before.iter().chain(now).find_map(|run| differs(now[0], run));
        match differs {
            Some(what) => comparison.uncompared.push((name.clone(), what)),
            None => pairs.push((name, before, now)),
        }
    }
    let taken =
        |runs: &[&RunRecord]| runs.iter().filter_map(|run| run.background_cpu).reduce(f64::max);
    let busier = pairs.iter().filter_map(|(_, before, now)| Some((taken(now)?, taken(before)?)));
    comparison.busier = busier
        .filter(|(now, before)| *now > before + BACKGROUND_TOLERANCE)
        .max_by(|(one, _), (other, _)| one.total_cmp(other));
    comparison.new = now.keys().filter(|name| !before.contains_key(*name)).cloned().collect();
    let mut of_tests = Vec::new();
    let is_compared =
        |measure: &Measure| measure.is_load_independent || comparison.busier.is_none();
    for measure in MEASURES.into_iter().filter(is_compared) {
        let samples = pairs.iter().filter_map(|(name, before, now)| {
            let of = |runs: &[&RunRecord]| -> Vec<f64> {
                runs.iter().filter_map(|run| (measure.of)(run)).collect()
            };
            let (before, now) = (of(before), of(now));
            (!before.is_empty() && !now.is_empty()).then_some(((*name).clone(), before, now))
        });
        let samples: Vec<(String, Vec<f64>, Vec<f64>)> = samples.collect();
        let mut compared = judge(measure, &samples, least);
        of_tests.extend(compared.split_off(compared.len().min(1)));
        comparison.compared.extend(compared);
    }
    comparison.compared.extend(of_tests);
    comparison
}

/// The tests of suites by name. One that `run --repeat` carried out several times is one test.
fn tests<'s>(
    suites: impl IntoIterator<Item = &'s SuiteRecord>,
) -> BTreeMap<String, Vec<&'s RunRecord>> {
    let mut tests: BTreeMap<String, Vec<&RunRecord>> = BTreeMap::new();
    for suite in suites {
        let is_repeated = suite.repeat.is_some();
        for run in suite.runs.iter().filter(|run| run.purpose == Purpose::Test) {
            let base = run.name.rsplit_once('-').filter(|_| is_repeated).map(|(base, _)| base);
            let name = base.unwrap_or(&run.name);
            tests.entry(name.to_string()).or_default().push(run);
        }
    }
    tests
}

/// Returns the parameter in which two runs differ, if that makes them incomparable.
fn differs(now: &RunRecord, then: &RunRecord) -> Option<String> {
    let settings = [now, then].map(|run| &run.target.settings);
    let names = settings.iter().flat_map(|settings| settings.keys());
    let set =
        |of: &BTreeMap<String, String>, name| of.get(name).cloned().unwrap_or("not set".into());
    let mut changed = names.filter(|name| settings[0].get(*name) != settings[1].get(*name));
    let difference = now.load.0.abs_diff(then.load.0);
    if (&now.target.name, now.target.nodes) != (&then.target.name, then.target.nodes) {
        Some("it has another target or another number of nodes".to_string())
    } else if let Some(name) = changed.next() {
        let [now, then] = settings.map(|settings| set(settings, name));
        Some(format!("its setting {name} is {now}, was {then}"))
    } else if now.workload != then.workload {
        Some(format!("its workload is {}, was {}", now.workload, then.workload))
    } else if (now.clients, now.rate, now.timeout) != (then.clients, then.rate, then.timeout) {
        Some("it has other clients, another rate or another timeout".to_string())
    } else if difference > then.load.0 * LOAD_TOLERANCE / 100 + now.timeout.0 {
        let (now, then) = (units::duration(now.load), units::duration(then.load));
        Some(format!("its duration is {now}, was {then}"))
    } else {
        None
    }
}

/// Compares one measure: first for all tests together, then for each.
fn judge(
    measure: Measure,
    tests: &[(String, Vec<f64>, Vec<f64>)],
    least: f64,
) -> Vec<MeasureChange> {
    let log = |value: &f64| (value + measure.noise_floor).ln();
    let mean = |values: &[f64]| values.iter().map(log).sum::<f64>() / values.len() as f64;
    let squares = |values: &[f64]| {
        let mean = mean(values);
        values.iter().map(|value| (log(value) - mean).powi(2)).sum::<f64>()
    };
    // Pool the variance of all tests, but use a test's own variance if that is larger.
    let freedom = |before: &[f64], now: &[f64]| before.len() + now.len() - 2;
    let free: usize = tests.iter().map(|(_, before, now)| freedom(before, now)).sum();
    let sum: f64 = tests.iter().map(|(_, before, now)| squares(before) + squares(now)).sum();
    let critical =
        CRITICAL_VALUES.iter().rfind(|(degrees, _)| *degrees <= free).map(|(_, value)| *value);
    let of_mean = |before: &[f64], now: &[f64]| 1.0 / before.len() as f64 + 1.0 / now.len() as f64;
    let variance = |before: &[f64], now: &[f64]| {
        let own = (squares(before) + squares(now)) / freedom(before, now).max(1) as f64;
        own.max(sum / free.max(1) as f64) * of_mean(before, now)
    };
    // `runs` is the variance of the difference if one run has variance 1. `count` is the number of
    // current runs.
    let significance = |difference: f64, variance: f64, runs: f64, count: usize| match critical {
        None => (f64::INFINITY, Significance::NotMeasured),
        Some(critical) => {
            let measured = critical * variance.sqrt();
            let assumed =
                CRITICAL_VALUES[CRITICAL_VALUES.len() - 1].1 * DEVIATION_MIN * runs.sqrt();
            let least = if count == 1 { SINGLE_RUN_FACTOR } else { 1.0 + least };
            let seen_from = measured.max(assumed).max(least.ln());
            match difference > seen_from {
                _ if seen_from > DETECTABLE_MAX.ln() => (f64::INFINITY, Significance::NotMeasured),
                true => (seen_from.exp(), Significance::Worse),
                false => (seen_from.exp(), Significance::Held),
            }
        }
    };
    let each = tests.iter().map(|(name, before, now)| {
        let difference = mean(now) - mean(before);
        let (seen_from, significance) =
            significance(difference, variance(before, now), of_mean(before, now), now.len());
        let typical =
            |values: &[f64]| (measure.show)((mean(values).exp() - measure.noise_floor).max(0.0));
        MeasureChange {
            test: Some(name.clone()),
            measure: measure.name,
            before: typical(before),
            now: typical(now),
            change: difference.exp(),
            seen_from,
            significance,
        }
    });
    let each: Vec<MeasureChange> = each.collect();
    if each.is_empty() {
        return each;
    }
    let mut together: Vec<_> = each.iter().zip(tests).collect();
    // Drop the worst test, because one failed election can explain it.
    if tests.len() > 1 && tests.iter().all(|(_, _, now)| now.len() == 1) {
        together.sort_by(|(one, _), (other, _)| one.change.total_cmp(&other.change));
        together.pop();
    }
    let count = together.len() as f64;
    let difference = together.iter().map(|(one, _)| one.change.ln()).sum::<f64>() / count;
    let all: f64 = together.iter().map(|(_, (_, before, now))| variance(before, now)).sum();
    let runs: f64 = together.iter().map(|(_, (_, before, now))| of_mean(before, now)).sum();
    let now: usize = together.iter().map(|(_, (_, _, now))| now.len()).sum();
    let (seen_from, significance) =
        significance(difference, all / count.powi(2), runs / count.powi(2), now);
    let all = MeasureChange {
        test: None,
        measure: measure.name,
        before: String::new(),
        now: String::new(),
        change: difference.exp(),
        seen_from,
        significance,
    };
    [all].into_iter().chain(each).collect()
}

fn time(micros: f64) -> String {
    units::duration(Micros(micros as u64))
}

fn share(share: f64) -> String {
    format!("{:.1} %", share * 100.0)
}

fn unserved(run: &RunRecord) -> Option<f64> {
    let ok: u64 = run.operations.iter().map(|kind| kind.ok).sum();
    let all: u64 = run.operations.iter().map(|kind| kind.ok + kind.fail + kind.info).sum();
    let all = all + run.shed;
    (all > 0).then(|| (all - ok) as f64 / all as f64)
}

fn p50(run: &RunRecord) -> Option<f64> {
    run.latency.p50.map(|time| time.0 as f64)
}

fn p99(run: &RunRecord) -> Option<f64> {
    run.latency.p99.map(|time| time.0 as f64)
}

fn recovery(run: &RunRecord) -> Option<f64> {
    run.recovery.map(|time| time.0 as f64)
}

fn unavailability(run: &RunRecord) -> Option<f64> {
    run.unavailability.map(|time| time.0 as f64)
}

#[cfg(test)]
mod tests {
    use rand::RngExt;
    use splitbrain_workloads::seed::Seed;

    use super::*;
    use crate::samples;

    const LEAST: f64 = 0.2;

    /// A suite of six tests whose times vary by up to 50 %.
    fn noisy(seed: u64, slower: f64) -> SuiteRecord {
        let mut random = Seed(seed).stream("noise");
        let mut suite = samples::release_gate().0;
        let test = suite.runs[0].clone();
        let named = |name: &str| RunRecord { name: name.to_string(), ..test.clone() };
        suite.runs = ["a", "b", "c", "d", "e", "f"].map(named).to_vec();
        for run in &mut suite.runs {
            let mut vary = |time: &mut Option<Micros>, typical: f64| {
                *time = Some(Micros((typical * random.random_range(0.67..1.5)) as u64));
            };
            vary(&mut run.latency.p99, 40_000.0);
            vary(&mut run.recovery, 900_000.0 * slower);
            vary(&mut run.unavailability, 700_000.0);
        }
        suite
    }

    fn worse(comparison: &Comparison) -> Vec<String> {
        let name = |change: &MeasureChange| {
            format!("{} {}", change.test.as_deref().unwrap_or("all"), change.measure)
        };
        comparison.worse().map(name).collect()
    }

    #[test]
    fn a_build_is_not_worse_than_itself_however_noisy_the_machine_is() {
        let baseline: Vec<SuiteRecord> = (0..5).map(|seed| noisy(seed, 1.0)).collect();
        for seed in 100..400 {
            let comparison = compare(&noisy(seed, 1.0), &baseline, LEAST);
            assert_eq!(worse(&comparison), Vec::<String>::new(), "{seed}");
            assert!(comparison.uncompared.is_empty() && comparison.new.is_empty());
            assert!(!comparison.lacks_samples());
        }
    }

    #[test]
    fn only_the_measure_that_grew_is_worse() {
        let baseline: Vec<SuiteRecord> = (0..5).map(|seed| noisy(seed, 1.0)).collect();
        for seed in 100..200 {
            let comparison = compare(&noisy(seed, 2.5), &baseline, LEAST);
            assert!(worse(&comparison).contains(&"all recovery".to_string()), "{seed}");
            let is_other = |name: &String| !name.ends_with("recovery");
            assert!(!worse(&comparison).iter().any(is_other), "{seed}");
        }
    }

    #[test]
    fn one_outlier_does_not_make_a_suite_worse() {
        let stopped = |milliseconds: [u64; 3]| {
            let mut suite = noisy(0, 1.0);
            suite.runs.truncate(3);
            for (run, time) in suite.runs.iter_mut().zip(milliseconds) {
                run.unavailability = Some(Micros(time * 1000));
            }
            suite
        };
        let baseline = [stopped([700; 3]), stopped([720; 3]), stopped([680; 3])];
        let baseline = [&baseline[..], &baseline[..]].concat();
        let worse = |now| worse(&compare(&stopped(now), &baseline, LEAST));
        assert_eq!(worse([960, 1000, 1600]), Vec::<String>::new());
        assert_eq!(worse([1500, 1600, 1600]), ["all unavailability"]);
    }

    #[test]
    fn one_slow_election_makes_a_small_suite_no_worse() {
        let stopped = |milliseconds: &[u64]| {
            let mut suite = noisy(0, 1.0);
            suite.runs.truncate(milliseconds.len());
            for (run, time) in suite.runs.iter_mut().zip(milliseconds) {
                run.unavailability = Some(Micros(time * 1000));
            }
            suite
        };
        let worse =
            |before: [&[u64]; 5], now| worse(&compare(&stopped(now), &before.map(stopped), LEAST));
        // Unavailability times measured on ZooKeeper.
        let before: [&[u64]; 5] = [&[660], &[650], &[670], &[700], &[640]];
        assert_eq!(worse(before, &[2860]), Vec::<String>::new());
        assert_eq!(worse(before, &[12_000]), ["all unavailability", "a unavailability"]);
        let before: [&[u64]; 5] = [&[660, 700], &[650, 690], &[670, 710], &[700, 640], &[640, 650]];
        assert_eq!(worse(before, &[2860, 700]), Vec::<String>::new());
    }

    #[test]
    fn latencies_of_a_busier_machine_are_not_compared() {
        let baseline: Vec<SuiteRecord> = (0..5).map(|seed| noisy(seed, 1.0)).collect();
        let mut now = noisy(9, 2.5);
        for run in &mut now.runs {
            run.latency.p99 = Some(Micros(4_000_000));
        }
        assert!(worse(&compare(&now, &baseline, LEAST)).contains(&"all p99".to_string()));
        now.runs[3].background_cpu = Some(0.9);
        let comparison = compare(&now, &baseline, LEAST);
        assert_eq!(comparison.busier, Some((0.9, 0.02)));
        assert!(comparison.compared.iter().all(|change| change.measure != "p99"));
        assert!(worse(&comparison).contains(&"all recovery".to_string()));
    }

    #[test]
    fn a_baseline_of_one_run_is_not_enough() {
        let comparison = compare(&noisy(1, 9.0), &[noisy(2, 1.0)], LEAST);
        assert!(comparison.lacks_samples() && comparison.worse().next().is_none());
    }

    #[test]
    fn a_repeated_test_is_one_test() {
        let mut suite = noisy(0, 1.0);
        let mut runs = Vec::new();
        for number in 1..=5 {
            for mut run in noisy(number, 1.0).runs {
                run.name = format!("{}-{number}", run.name);
                runs.push(run);
            }
        }
        suite.runs = runs;
        let comparison = compare(&noisy(9, 1.0), &[suite.clone()], LEAST);
        assert_eq!(comparison.new.len(), 6, "these numbers are part of the names");
        suite.repeat = Some(5);
        let comparison = compare(&noisy(9, 1.0), &[suite], LEAST);
        assert!(comparison.new.is_empty() && comparison.uncompared.is_empty());
        assert!(!comparison.lacks_samples());
    }

    #[test]
    fn runs_with_different_parameters_are_not_compared() {
        let baseline = noisy(1, 1.0);
        let mut now = baseline.clone();
        now.runs[0].rate = Some(9);
        now.runs[1].name = "another".into();
        let comparison = compare(&now, &[baseline], LEAST);
        assert_eq!(comparison.uncompared.len(), 2);
        assert_eq!(comparison.new, ["another"]);
    }
}
