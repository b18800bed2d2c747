//! Compares a suite with a baseline of earlier runs, to find performance regressions.
//!
//! Even two runs on the same build differ, so a difference only counts if Student's t-test finds it
//! significant (W. Gosset, "The probable error of a mean", 1908). Noise is multiplicative, so we
//! compare logarithms. For example, if a test's outage was about 0.7 s in five baseline runs, a
//! single run at 2.9 s may just be a failed election, but a run at 12 s is a regression.
//!
//! We compare each test with the baseline tests that have the same name and parameters. We also
//! compare all tests together, which detects smaller changes. Canaries and controls are left out,
//! and so are latencies if the machine was much busier than in the baseline.
//!
//! The measures are:
//!
//! - *unserved*: the share of arrivals that did not succeed;
//! - *recovery* and *unavailability*: the maximum over a run's faults;
//! - *p50* and *p99*: latency over all operations.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_record::{Purpose, RunRecord, SuiteRecord, units};

/// The t-distribution's critical values for p = 0.0001, by degrees of freedom. A comparison makes
/// about 30 t-tests, so comparing identical builds gives a false alarm once in 300 times.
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

/// The minimum standard deviation that we assume for the logarithms. A few runs may happen to be
/// alike, while a later run still hits a split vote.
const DEVIATION_MIN: f64 = 0.14;

/// How far other processes' CPU share may exceed the highest share in the baseline.
const BACKGROUND_TOLERANCE: f64 = 0.1;

/// How much worse a single run must be to count as a regression. One failed election costs a whole
/// timeout, which made one ZooKeeper run 3.3 times as slow.
const SINGLE_RUN_FACTOR: f64 = 10.0;

/// A measure only counts as held if we would have detected a regression by this factor.
const DETECTABLE_MAX: f64 = SINGLE_RUN_FACTOR;

/// A measure that we compare.
#[derive(Clone, Copy)]
struct Measure {
    name: &'static str,
    /// Reads the measure's value from one run.
    read: fn(&RunRecord) -> Option<f64>,
    /// Added before taking the logarithm, so that changes far below this value are ignored.
    noise_floor: f64,
    /// Whether the measure is mostly unaffected by other processes on the machine.
    is_load_independent: bool,
    /// Formats a value.
    show: fn(f64) -> String,
}

/// The measures to compare. Times are in microseconds. Recovery comes from polling the nodes'
/// status, so it has a high noise floor.
const MEASURES: [Measure; 5] = [
    Measure {
        name: "recovery",
        read: recovery,
        noise_floor: 500_000.0,
        is_load_independent: true,
        show: time,
    },
    Measure {
        name: "unavailability",
        read: unavailability,
        noise_floor: 300_000.0,
        is_load_independent: true,
        show: time,
    },
    // On a busy machine, scheduling delays alone are many times a fast store's median.
    Measure {
        name: "p50",
        read: p50,
        noise_floor: 30_000.0,
        is_load_independent: false,
        show: time,
    },
    Measure {
        name: "p99",
        read: p99,
        noise_floor: 10_000.0,
        is_load_independent: false,
        show: time,
    },
    // When a node is down, a slightly slower store is enough to keep all clients busy.
    Measure {
        name: "unserved",
        read: unserved,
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
    /// There are too few runs to tell even a large regression from noise.
    NotMeasured,
}

/// The change in one measure, for one test or for all tests together.
#[derive(Clone, Debug, PartialEq)]
pub struct MeasureChange {
    /// The test, or `None` for all tests together.
    pub test: Option<String>,
    /// The measure's name.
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

/// The result of comparing a suite with its baseline.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Comparison {
    /// Each measure for all tests together, then for each test.
    pub compared: Vec<MeasureChange>,
    /// Tests that cannot be compared, with the reason.
    pub uncompared: Vec<(String, String)>,
    /// Tests that the baseline does not have.
    pub new: Vec<String>,
    /// Other processes' CPU share now, and its maximum in the baseline. Only set if the difference
    /// kept us from comparing latencies.
    pub busier: Option<(f64, f64)>,
}

impl Comparison {
    /// Returns the measures that got worse.
    pub fn worse(&self) -> impl Iterator<Item = &MeasureChange> {
        self.compared.iter().filter(|compared| compared.significance == Significance::Worse)
    }

    /// Returns the measures that are too noisy to compare, even across all tests together.
    pub fn too_noisy(&self) -> Vec<&'static str> {
        let together = self.compared.iter().filter(|compared| compared.test.is_none());
        let unknown =
            together.filter(|compared| compared.significance == Significance::NotMeasured);
        unknown.map(|compared| compared.measure).collect()
    }
}

/// Compares a suite with a baseline. An increase below `least` (0.2 is 20 %) never counts as worse.
pub fn compare(now: &SuiteRecord, baseline: &[SuiteRecord], least: f64) -> Comparison {
    let tests_now = tests([now]);
    let tests_before = tests(baseline);

    let mut comparable = Vec::new();
    let mut uncompared = Vec::new();
    for (name, before) in &tests_before {
        let Some(now) = tests_now.get(name) else {
            uncompared.push((name.clone(), "the new suite has no such test".to_string()));
            continue;
        };
        let other_plan = before.iter().chain(now).find_map(|run| differs(now[0], run));
        match other_plan.or_else(|| missing_measure(before, now)) {
            Some(what) => uncompared.push((name.clone(), what)),
            None => comparable.push(TestRuns { name, before, now }),
        }
    }
    let new = tests_now.keys().filter(|name| !tests_before.contains_key(*name)).cloned().collect();

    let busier = find_busier(&comparable);
    let measures =
        MEASURES.into_iter().filter(|measure| measure.is_load_independent || busier.is_none());
    Comparison { compared: compare_measures(measures, &comparable, least), uncompared, new, busier }
}

/// The runs for a test that is in both the baseline and the new suite, with the same parameters.
struct TestRuns<'a> {
    /// The test's name.
    name: &'a str,
    /// The test's runs in the baseline.
    before: &'a [&'a RunRecord],
    /// The test's runs in the new suite.
    now: &'a [&'a RunRecord],
}

/// Returns other processes' CPU share, now and in the baseline, if it rose beyond the tolerance in
/// any test. If it did in several tests, returns the shares for the busiest test.
fn find_busier(tests: &[TestRuns<'_>]) -> Option<(f64, f64)> {
    let highest =
        |runs: &[&RunRecord]| runs.iter().filter_map(|run| run.background_cpu).reduce(f64::max);

    let shares = tests.iter().filter_map(|test| Some((highest(test.now)?, highest(test.before)?)));
    shares
        .filter(|(now, before)| *now > before + BACKGROUND_TOLERANCE)
        .max_by(|(left, _), (right, _)| left.total_cmp(right))
}

/// Returns each measure's change for all tests together, followed by the changes per test.
fn compare_measures(
    measures: impl Iterator<Item = Measure>,
    tests: &[TestRuns<'_>],
    least: f64,
) -> Vec<MeasureChange> {
    let mut together = Vec::new();
    let mut by_test = Vec::new();
    for measure in measures {
        let samples: Vec<TestSamples<'_>> =
            tests.iter().filter_map(|test| TestSamples::collect(test, measure)).collect();
        if samples.is_empty() {
            continue;
        }

        let t_test = TTest::new(measure, &samples, least);
        together.push(t_test.compare_together(&samples));
        by_test.extend(samples.iter().map(|test| t_test.compare_test(test)));
    }

    together.extend(by_test);
    together
}

/// Returns each test's runs, by test name. `run --repeat` gives a test several runs, and each
/// workload in `alongside` counts as a separate test.
fn tests<'s>(
    suites: impl IntoIterator<Item = &'s SuiteRecord>,
) -> BTreeMap<String, Vec<&'s RunRecord>> {
    let mut tests: BTreeMap<String, Vec<&RunRecord>> = BTreeMap::new();
    for suite in suites {
        let is_repeated = suite.repeat.is_some();
        for run in suite.runs.iter().filter(|run| run.purpose == Purpose::Test) {
            let name = match run.name.rsplit_once('-') {
                Some((without_number, _)) if is_repeated => without_number,
                _ => run.name.as_str(),
            };
            for workload in run.workloads() {
                // Commands have no measures, so we use the workloads that run alongside them
                // instead.
                if !workload.commands.is_empty() && !run.alongside.is_empty() {
                    continue;
                }
                let name = match &workload.subdirectory {
                    Some(subdirectory) => format!("{name}/{subdirectory}"),
                    None => name.to_string(),
                };
                tests.entry(name).or_default().push(workload);
            }
        }
    }
    tests
}

/// Describes how two runs' plans differ, if that makes them different tests.
fn differs(now: &RunRecord, then: &RunRecord) -> Option<String> {
    if now.target.name != then.target.name || now.target.nodes != then.target.nodes {
        return Some("its target or number of nodes differs".to_string());
    }
    if let Some(change) = changed_setting(&now.target.settings, &then.target.settings) {
        return Some(change);
    }

    if now.workload != then.workload {
        return Some(format!("its workload is {}, was {}", now.workload, then.workload));
    }
    if now.clients != then.clients || now.rate != then.rate || now.timeout != then.timeout {
        return Some("its clients, rate or timeout differ".to_string());
    }

    if now.duration != then.duration {
        let [now, then] = [now.duration, then.duration].map(units::duration);
        return Some(format!("its duration is {now}, was {then}"));
    }
    (now.listed_faults != then.listed_faults).then(|| "its faults differ".to_string())
}

/// Returns why a test's measures cannot be compared. A recovery that never ended has no value, for example.
fn missing_measure(before: &[&RunRecord], now: &[&RunRecord]) -> Option<String> {
    let has_value = |run: &&RunRecord, measure: &Measure| (measure.read)(run).is_some();
    let mut measures = MEASURES.to_vec();
    measures.retain(|measure| before.iter().any(|run| has_value(run, measure)));
    if measures.is_empty() {
        return Some(
            "it has no measurements; add a built-in workload with `alongside`".to_string(),
        );
    }

    let missing = measures.iter().find(|measure| !now.iter().all(|run| has_value(run, measure)))?;
    Some(format!("its {} was not measured this time", missing.name))
}

/// Describes the first setting that differs between two targets.
fn changed_setting(
    now: &BTreeMap<String, String>,
    then: &BTreeMap<String, String>,
) -> Option<String> {
    let name = now.keys().chain(then.keys()).find(|name| now.get(*name) != then.get(*name))?;
    let now = now.get(name).map_or("not set", String::as_str);
    let then = then.get(name).map_or("not set", String::as_str);
    Some(format!("its setting {name} is {now}, was {then}"))
}

/// The logarithms of one measure, over some of a test's runs.
struct LogSample {
    /// The number of runs that have a value; never zero.
    runs: usize,
    /// The logarithms' mean.
    mean: f64,
    /// The sum of squared deviations from the mean.
    squares: f64,
}

impl LogSample {
    /// Returns `None` if no run has a value for the measure.
    fn collect(runs: &[&RunRecord], measure: Measure) -> Option<LogSample> {
        let values = runs.iter().copied().filter_map(measure.read);
        let logs: Vec<f64> = values.map(|value| (value + measure.noise_floor).ln()).collect();
        if logs.is_empty() {
            return None;
        }

        let mean = logs.iter().sum::<f64>() / logs.len() as f64;
        let squares = logs.iter().map(|log| (log - mean).powi(2)).sum();
        Some(LogSample { runs: logs.len(), mean, squares })
    }

    /// Formats the value that corresponds to the mean.
    fn show_typical(&self, measure: Measure) -> String {
        (measure.show)((self.mean.exp() - measure.noise_floor).max(0.0))
    }
}

/// One test's samples for one measure, in the baseline and now.
struct TestSamples<'a> {
    /// The test's name.
    name: &'a str,
    /// The baseline's sample.
    before: LogSample,
    /// The new suite's sample.
    now: LogSample,
}

impl<'a> TestSamples<'a> {
    /// Returns `None` unless both sides have a value for the measure.
    fn collect(test: &TestRuns<'a>, measure: Measure) -> Option<TestSamples<'a>> {
        let before = LogSample::collect(test.before, measure)?;
        let now = LogSample::collect(test.now, measure)?;
        Some(TestSamples { name: test.name, before, now })
    }

    fn degrees_of_freedom(&self) -> usize {
        self.before.runs + self.now.runs - 2
    }

    /// Returns the squared deviations of both samples, each from its own mean.
    fn squares(&self) -> f64 {
        self.before.squares + self.now.squares
    }
}

/// The estimated difference in the mean logarithm between now and the baseline.
struct Estimate {
    /// The difference; positive if the measure got worse.
    difference: f64,
    /// The difference's variance.
    variance: f64,
    /// The difference's variance if a single run had variance 1.
    unit_variance: f64,
    /// The number of current runs.
    runs_now: usize,
}

impl Estimate {
    /// Returns the ratio of the current value to the baseline.
    fn ratio(&self) -> f64 {
        self.difference.exp()
    }

    /// Returns the mean of independent estimates.
    fn average(estimates: &[Estimate]) -> Estimate {
        let count = estimates.len() as f64;
        let difference: f64 = estimates.iter().map(|estimate| estimate.ratio().ln()).sum();
        let variance: f64 = estimates.iter().map(|estimate| estimate.variance).sum();
        let unit_variance: f64 = estimates.iter().map(|estimate| estimate.unit_variance).sum();

        Estimate {
            difference: difference / count,
            variance: variance / count.powi(2),
            unit_variance: unit_variance / count.powi(2),
            runs_now: estimates.iter().map(|estimate| estimate.runs_now).sum(),
        }
    }
}

/// Student's t-test for one measure, with the noise estimated from all tests.
struct TTest {
    /// The measure.
    measure: Measure,
    /// The variance of one run, pooled over all tests.
    pooled_variance: f64,
    /// The t-distribution's critical value, or `None` with zero degrees of freedom.
    critical: Option<f64>,
    /// The smallest increase that counts as worse; 0.2 is 20 %.
    least: f64,
}

impl TTest {
    fn new(measure: Measure, tests: &[TestSamples<'_>], least: f64) -> TTest {
        let freedom: usize = tests.iter().map(TestSamples::degrees_of_freedom).sum();
        let squares: f64 = tests.iter().map(TestSamples::squares).sum();
        let pooled_variance = squares / freedom.max(1) as f64;

        let row = CRITICAL_VALUES.iter().rfind(|(degrees, _)| *degrees <= freedom);
        TTest { measure, pooled_variance, critical: row.map(|(_, value)| *value), least }
    }

    /// Compares the measure in one test.
    fn compare_test(&self, test: &TestSamples<'_>) -> MeasureChange {
        MeasureChange {
            test: Some(test.name.to_string()),
            before: test.before.show_typical(self.measure),
            now: test.now.show_typical(self.measure),
            ..self.judge(&self.estimate(test))
        }
    }

    /// Compares the measure across all tests together. `tests` must not be empty.
    fn compare_together(&self, tests: &[TestSamples<'_>]) -> MeasureChange {
        let mut estimates: Vec<Estimate> = tests.iter().map(|test| self.estimate(test)).collect();
        // Drop the worst test, since a single failed election could explain it.
        if tests.len() > 1 && tests.iter().all(|test| test.now.runs == 1) {
            estimates.sort_by(|left, right| left.ratio().total_cmp(&right.ratio()));
            estimates.pop();
        }
        self.judge(&Estimate::average(&estimates))
    }

    /// Estimates the difference for one test. Uses the test's own variance if it exceeds the pooled
    /// variance.
    fn estimate(&self, test: &TestSamples<'_>) -> Estimate {
        let own_variance = test.squares() / test.degrees_of_freedom().max(1) as f64;
        let unit_variance = 1.0 / test.before.runs as f64 + 1.0 / test.now.runs as f64;
        Estimate {
            difference: test.now.mean - test.before.mean,
            variance: own_variance.max(self.pooled_variance) * unit_variance,
            unit_variance,
            runs_now: test.now.runs,
        }
    }

    /// Decides whether a difference is significant. The caller fills in the test name and the
    /// values.
    fn judge(&self, estimate: &Estimate) -> MeasureChange {
        let (seen_from, significance) = match self.threshold(estimate) {
            None => (f64::INFINITY, Significance::NotMeasured),
            Some(threshold) if estimate.difference > threshold => {
                (threshold.exp(), Significance::Worse)
            }
            Some(threshold) if threshold > DETECTABLE_MAX.ln() => {
                (threshold.exp(), Significance::NotMeasured)
            }
            Some(threshold) => (threshold.exp(), Significance::Held),
        };
        MeasureChange {
            test: None,
            measure: self.measure.name,
            before: String::new(),
            now: String::new(),
            change: estimate.ratio(),
            seen_from,
            significance,
        }
    }

    /// Returns the difference above which the measure counts as worse. Returns `None` if the noise is
    /// unknown.
    fn threshold(&self, estimate: &Estimate) -> Option<f64> {
        let measured_noise = self.critical? * estimate.variance.sqrt();
        let (_, lowest_critical) = CRITICAL_VALUES[CRITICAL_VALUES.len() - 1];
        let assumed_noise = lowest_critical * DEVIATION_MIN * estimate.unit_variance.sqrt();
        let least_ratio = if estimate.runs_now == 1 { SINGLE_RUN_FACTOR } else { 1.0 + self.least };

        Some(measured_noise.max(assumed_noise).max(least_ratio.ln()))
    }
}

fn time(micros: f64) -> String {
    units::duration(Micros(micros as u64))
}

fn share(share: f64) -> String {
    format!("{:.1} %", share * 100.0)
}

fn unserved(run: &RunRecord) -> Option<f64> {
    let ok: u64 = run.operations.iter().map(|kind| kind.ok).sum();
    let sent: u64 = run.operations.iter().map(|kind| kind.ok + kind.fail + kind.info).sum();
    let all = sent + run.shed;
    (all > 0).then(|| (all - ok) as f64 / all as f64)
}

fn p50(run: &RunRecord) -> Option<f64> {
    run.latency.p50.map(|time| time.0 as f64)
}

fn p99(run: &RunRecord) -> Option<f64> {
    run.latency.p99.map(|time| time.0 as f64)
}

fn recovery(run: &RunRecord) -> Option<f64> {
    run.recovery?.at_most.map(|time| time.0 as f64)
}

fn unavailability(run: &RunRecord) -> Option<f64> {
    run.unavailability?.at_most.map(|time| time.0 as f64)
}

#[cfg(test)]
mod tests {
    use rand::RngExt;
    use splitbrain_history::seed::Seed;
    use splitbrain_record::Interval;

    use super::*;
    use crate::tests::sample_suite;

    const LEAST: f64 = 0.2;

    /// A suite of six tests whose times vary by up to 50 %.
    fn noisy(seed: u64, slower: f64) -> SuiteRecord {
        let mut random = Seed(seed).stream("noise");
        let mut suite = sample_suite("release-gate");
        let test = suite.runs[0].clone();
        let named = |name: &str| RunRecord { name: name.to_string(), ..test.clone() };
        suite.runs = ["a", "b", "c", "d", "e", "f"].map(named).to_vec();
        for run in &mut suite.runs {
            let mut around =
                |typical: f64| Micros((typical * random.random_range(0.67..1.5)) as u64);
            run.latency.p99 = Some(around(40_000.0));
            run.recovery = Some(Interval::exactly(around(900_000.0 * slower)));
            run.unavailability = Some(Interval::exactly(around(700_000.0)));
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
            assert!(comparison.too_noisy().is_empty());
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
                run.unavailability = Some(Interval::exactly(Micros(time * 1000)));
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
                run.unavailability = Some(Interval::exactly(Micros(time * 1000)));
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
        assert!(
            comparison.too_noisy().len() == MEASURES.len() && comparison.worse().next().is_none()
        );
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
        assert!(comparison.too_noisy().is_empty());
    }

    #[test]
    fn a_test_is_identified_by_its_plan_and_not_by_how_long_it_took() {
        let baseline = noisy(1, 1.0);
        let mut now = baseline.clone();
        now.runs[0].load = Micros(99_000_000);
        now.runs[1].duration = Micros(99_000_000);
        now.runs[2].listed_faults.push("kill for 1s".into());
        now.runs[3].recovery = None;

        let uncompared = compare(&now, &[baseline], LEAST).uncompared;
        assert_eq!(uncompared.iter().map(|(name, _)| name).collect::<Vec<_>>(), ["b", "c", "d"]);
    }

    #[test]
    fn a_workload_alongside_is_compared_too() {
        let with_alongside = |seed, slower| {
            let mut suite = noisy(seed, 1.0);
            let other = noisy(seed, slower).runs.remove(0);
            suite.runs[0].alongside = vec![RunRecord { subdirectory: Some("set".into()), ..other }];
            suite
        };
        let baseline: Vec<_> = (0..5).map(|seed| with_alongside(seed, 1.0)).collect();
        assert_eq!(worse(&compare(&with_alongside(9, 50.0), &baseline, LEAST)), ["a/set recovery"]);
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
