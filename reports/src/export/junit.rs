//! Exports a suite as JUnit XML, with one test case for each run.
//!
//! A failed run is a `failure`. An undecided or aborted run is an `error`, because CI systems show
//! skipped tests as green. It is only `skipped` if the suite passed all the same, as a search does
//! if other runs met its goals. A test that exceeded the budget is `skipped` too. A proof is one test.

use std::io::{self, Write};
use std::time::Duration;

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use splitbrain_judge::measure::main_anomaly::{MainAnomaly, main_anomaly};
use splitbrain_record::{Check, Expect, Purpose, RunRecord, RunResult, SuiteRecord, Untested};

use crate::text::layout::words;

/// Writes a suite as JUnit XML.
pub fn write_suite(suite: &SuiteRecord, mut to: impl Write) -> io::Result<()> {
    let mut tests = TestSuite::new(&suite.suite);
    tests.time = Some(Duration::from_micros(suite.took.0));
    tests.timestamp = suite.started.parse().ok();
    tests.add_properties([
        ("splitbrain", suite.version.as_str()),
        ("seed", &suite.seed),
        ("command", &suite.command),
        ("directory", &suite.directory),
        ("exit-code", &suite.exit_code.to_string()),
    ]);

    tests.add_test_cases(test_cases(suite));

    let mut report = Report::new(&suite.suite);
    report.set_time(Duration::from_micros(suite.took.0)).add_test_suite(tests);

    // The library removes control characters, but not the other two characters that XML 1.0 forbids.
    let xml = report.to_string().map_err(io::Error::other)?;
    to.write_all(xml.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}").as_bytes())
}

fn test_cases(suite: &SuiteRecord) -> Vec<TestCase> {
    if suite.plan.proof.is_some() {
        return vec![verdict_case(suite, "the fix", "proof")];
    }

    let mut cases: Vec<TestCase> = suite.runs.iter().map(|run| test_case(suite, run)).collect();
    cases.extend(suite.plan.over_budget.iter().map(|test| skipped_case(suite, test)));

    // Without this case, a suite that lacks runs or a required assertion would look green.
    let all_passed = suite.runs.iter().all(|run| run.result == RunResult::Pass);
    if !suite.not_started().is_empty() || (suite.exit_code != 0 && all_passed) {
        cases.push(verdict_case(suite, "all runs", "missing"));
    }
    cases
}

/// Returns a test case for the part of the verdict that no single run shows.
fn verdict_case(suite: &SuiteRecord, name: &str, problem: &str) -> TestCase {
    let mut status = match suite.result {
        _ if words::passed(suite) && suite.not_started().is_empty() => TestCaseStatus::success(),
        RunResult::Fail if suite.plan.proof.is_some() => {
            TestCaseStatus::non_success(NonSuccessKind::Failure)
        }
        _ => TestCaseStatus::non_success(NonSuccessKind::Error),
    };
    status.set_type(problem).set_message(&suite.exit_reason);

    let mut case = TestCase::new(name, status);
    case.set_classname(&suite.suite);
    case
}

fn skipped_case(suite: &SuiteRecord, test: &Untested) -> TestCase {
    let mut status = TestCaseStatus::skipped();
    status.set_message(test.obstacle.why());

    let mut case = TestCase::new(&test.name, status);
    case.set_classname(format!("{}.{}", suite.suite, words::purpose(&Purpose::Test)));
    case
}

fn test_case(suite: &SuiteRecord, run: &RunRecord) -> TestCase {
    let mut case = TestCase::new(run.title(), case_status(suite, run));
    case.set_classname(format!("{}.{}", suite.suite, words::purpose(&run.purpose)));
    case.set_time(Duration::from_micros(run.load.0));

    // Some CI systems show only properties, and others only output.
    let known: Vec<&str> = run.known_bugs_seen().into_iter().collect();
    if !known.is_empty() {
        case.add_properties(known.iter().map(|issue| ("known-bug", *issue)));
        case.set_system_out(format!("known bugs: {}", known.join(", ")));
    }
    case
}

fn case_status(suite: &SuiteRecord, run: &RunRecord) -> TestCaseStatus {
    let (kind, name) = match run.result {
        RunResult::Pass => return TestCaseStatus::success(),
        RunResult::Fail => (NonSuccessKind::Failure, violated(run)),
        RunResult::Undecided | RunResult::Environment if words::passed(suite) => {
            let mut status = TestCaseStatus::skipped();
            status.set_message(&run.why).set_description(details(suite, run));
            return status;
        }
        RunResult::Undecided => (NonSuccessKind::Error, "undecided".to_string()),
        RunResult::Environment => (NonSuccessKind::Error, "environment".to_string()),
        RunResult::HarnessBug => (NonSuccessKind::Error, "harness-bug".to_string()),
    };

    let mut status = TestCaseStatus::non_success(kind);
    status.set_type(name).set_message(&run.why).set_description(details(suite, run));
    status
}

/// Names a failure's cause: an anomaly, a gate, or a canary that showed no anomaly.
fn violated(run: &RunRecord) -> String {
    if run.expect == Expect::Pass
        && let Some(shown) = main_anomaly(&run.judgements, None)
    {
        return shown.anomaly.kind.to_string();
    }
    if run.purpose == Purpose::Canary {
        return "canary".to_string();
    }

    let broken = run.gates().find(|gate| gate.is_failure());
    broken.map_or("violation".to_string(), |gate| format!("gate-{}", gate.name))
}

/// Describes the main anomaly, any unmet gates and evidence requirements, and the replay command.
fn details(suite: &SuiteRecord, run: &RunRecord) -> String {
    let mut lines = Vec::new();
    if let Some(MainAnomaly { anomaly: first, .. }) = main_anomaly(&run.judgements, run.main_kind())
    {
        lines.push(format!("{} of \"{}\"", first.kind, first.key));
        lines.extend(first.explanation.iter().cloned());
    }

    for check in run.gates().chain(run.evidence()).filter(|check| !check.is_accepted()) {
        let Check { name, rule, outcome, .. } = check;
        lines.push(format!("{name}: required {rule}, observed {}", outcome.text()));
    }
    for incident in &run.incidents {
        let facts = incident.location.iter().chain(&incident.details).chain(&incident.output);
        lines.extend(facts.map(|line| format!("{}: {line}", incident.process)));
    }
    for check in run.missed_user_checks() {
        lines.extend(check.output.iter().map(|line| format!("{}: {line}", check.name)));
    }

    lines.push(format!("splitbrain replay {}", words::directory(suite, run)));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples;

    fn xml(suite: &SuiteRecord) -> String {
        let mut bytes = Vec::new();
        write_suite(suite, &mut bytes).unwrap();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn a_failed_run_has_its_anomaly_and_replay_command() {
        insta::assert_snapshot!(xml(&samples::lost_write_on_raft().0));
    }

    #[test]
    fn an_undecided_or_aborted_run_is_an_error() {
        let (mut suite, _) = samples::release_gate();
        for (run, result) in suite.runs.iter_mut().zip([
            RunResult::Undecided,
            RunResult::Environment,
            RunResult::HarnessBug,
        ]) {
            run.result = result;
        }
        suite.result = RunResult::HarnessBug;
        let xml = xml(&suite);
        assert!(xml.contains("failures=\"0\" errors=\"3\"") && !xml.contains("<skipped"), "{xml}");
        for kind in ["undecided", "environment", "harness-bug"] {
            assert!(xml.contains(&format!(" type=\"{kind}\">")), "{xml}");
        }
    }

    #[test]
    fn a_search_that_passed_has_no_errors() {
        let (mut search, _) = samples::release_gate();
        search.runs[0].result = RunResult::Undecided;
        search.runs[1].result = RunResult::Environment;
        let xml = xml(&search);
        assert!(xml.contains("skipped=\"2\" failures=\"0\" errors=\"0\""), "{xml}");
    }

    #[test]
    fn runs_that_did_not_take_place_are_an_error() {
        let (mut suite, _) = samples::release_gate();
        let runs = suite.runs.len();
        suite.plan.add_goal(splitbrain_record::Goal::test("b"));
        suite.exit_reason = "1 of 9 runs did not take place: b".into();
        let xml = xml(&suite);
        assert!(
            xml.contains(&format!(
                "tests=\"{}\" skipped=\"0\" failures=\"0\" errors=\"1\"",
                runs + 1
            )),
            "{xml}"
        );
        assert!(xml.contains("message=\"1 of 9 runs did not take place: b\""), "{xml}");
    }

    #[test]
    fn markup_is_escaped_and_control_characters_are_removed() {
        let (mut suite, _) = samples::lost_write_on_raft();
        suite.runs[0].why = "]]> <!-- \"&\u{0}\u{1b}[31m".into();
        let xml = xml(&suite);
        assert!(xml.contains("message=\"]]&gt; &lt;!-- &quot;&amp;\""), "{xml}");
    }
}
