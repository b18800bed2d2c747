//! Tests which findings we derive from a log, without starting any processes.

use std::path::Path;

use splitbrain_history::seed::Seed;
use splitbrain_record::FaultClass::{self, Network, PowerFailure, Restart};

use super::*;
use crate::campaign::log::{Header, Kind};
use crate::campaign::trial::{Failure, FailureCause};

fn passed(plan: &str) -> Trial {
    Trial::new(splitbrain_record::RunId::own(plan), RunResult::Pass, String::new())
}

/// Returns a failed run with these anomalies and gates, most severe first.
fn failed(plan: &str, symptoms: &str, fault_classes: &[FaultClass]) -> Trial {
    let finding = |name: &str| splitbrain_record::Finding {
        faults: fault_classes.iter().copied().map(splitbrain_record::FaultName::Class).collect(),
        outage: Some(splitbrain_record::Outage::Cluster),
        ..splitbrain_record::Finding::new(name.parse().unwrap(), "")
    };
    let findings: Vec<_> = symptoms.split(' ').map(finding).collect();

    let causes = splitbrain_judge::findings::causes(findings.iter()).into_iter().cloned();
    let failure = Failure {
        causes: causes
            .map(|finding| FailureCause { finding, crashed_at: None, log_excerpt: Vec::new() })
            .collect(),
        symptoms: findings.iter().map(|finding| finding.symptom.clone()).collect(),
        ..Failure::default()
    };
    Trial { result: RunResult::Fail, failure: Some(failure), ..passed(plan) }
}

fn with(mut trial: Trial, change: impl FnOnce(&mut Failure)) -> Trial {
    change(trial.failure.as_mut().unwrap());
    trial
}

fn crashed(plan: &str, line: &str, fault_classes: &[FaultClass]) -> Trial {
    with(failed(plan, "no-crash settled", fault_classes), |failure| {
        failure.causes[0].finding.message = Some(line.into())
    })
}

fn again(trial: Trial) -> Trial {
    Trial { name: format!("{}-again", trial.plan), ..trial }
}

fn log(trials: &[Trial]) -> Log {
    let header = Header::new(Kind::Explore, String::new(), String::new(), Seed(1));
    Log { header, trials: trials.to_vec() }
}

fn findings(trials: &[Trial]) -> Vec<Finding> {
    from_log(&log(trials), &SuiteDirectory::at(Path::new("no-such-directory")))
}

/// Returns each finding's example run and plan count.
fn summary(trials: &[Trial]) -> Vec<String> {
    findings(trials).iter().map(|one| format!("{} {}", one.run, one.plans)).collect()
}

#[test]
fn crashes_are_grouped_by_their_fatal_line() {
    let trials = [
        crashed("a", "panic: no entry 7", &[Restart]),
        crashed("b", "panic: bad snapshot", &[Restart]),
        crashed("c", "panic: no entry 123", &[Network]),
    ];
    assert_eq!(summary(&trials), ["a 2", "b 1"]);
}

#[test]
fn the_same_message_from_two_places_is_two_findings() {
    let crashed_at = |plan, frame: &str| {
        let trial = crashed(plan, "panic: nil pointer dereference", &[Restart]);
        with(trial, |failure| failure.causes[0].finding.frames = vec![frame.to_string()])
    };
    let trials = [crashed_at("a", "apply"), crashed_at("b", "restore"), crashed_at("c", "apply")];
    assert_eq!(summary(&trials), ["a 2", "b 1"]);
}

#[test]
fn a_symptom_that_needs_no_fault_is_one_finding_and_says_so() {
    let trials = [
        failed("a", "stale-read", &[Network]),
        failed("b", "stale-read", &[Restart]),
        failed("c", "stale-read", &[]),
    ];
    assert_eq!(summary(&trials), ["c 3"]);
    assert_eq!(findings(&trials)[0].title(), "stale reads, even without faults");
    assert_eq!(findings(&trials[..1])[0].title(), "stale reads");
}

#[test]
fn a_run_joins_only_a_finding_with_the_same_worst_symptom() {
    let trials = [
        failed("a", "lost-write", &[Network, Restart, PowerFailure]),
        failed("b", "lost-write stale-read", &[Restart, PowerFailure]),
        failed("c", "stale-read", &[Restart, PowerFailure]),
        failed("d", "stale-read", &[Network]),
    ];
    assert_eq!(summary(&trials), ["b 2", "d 1", "c 1"]);
}

#[test]
fn a_finding_covers_only_the_runs_that_have_all_its_fault_classes() {
    let trials = [
        failed("a", "stale-read", &[Network, Restart]),
        failed("b", "stale-read", &[Network, FaultClass::Clock]),
        failed("c", "flip-flop", &[Network]),
    ];
    assert_eq!(summary(&trials[..2]), ["a 1", "b 1"]);
    assert_eq!(summary(&trials), ["c 3"]);
    assert_eq!(
        findings(&trials)[0].entry.as_deref(),
        Some(
            r#"{ symptoms: [stale-read, flip-flop], under: [network], issue: "flip-flop, found by c" }"#
        )
    );

    assert!(is_familiar(&log(&trials[2..]), &trials[1]));
    assert!(!is_familiar(&log(&trials), &failed("c", "lost-write stale-read", &[Network])));
}

#[test]
fn losses_under_unrelated_faults_are_two_findings() {
    let trials = [failed("a", "lost-write", &[Network]), failed("b", "lost-write", &[Restart])];

    assert_eq!(summary(&trials), ["a 1", "b 1"]);
    assert!(is_new(&log(&trials[..1]), &trials[1]));
    assert!(!is_new(&log(&trials), &failed("c", "lost-write", &[Restart])));
}

#[test]
fn unreadable_data_ranks_with_lost_writes() {
    let unreadable =
        with(failed("b", "settled", &[Restart]), |failure| failure.is_unreadable = true);
    let trials = [failed("a", "duplicate", &[]), unreadable.clone(), again(unreadable)];
    assert_eq!(summary(&trials), ["b 1", "a 1"]);
}

#[test]
fn a_finding_is_repeated_twice_and_stays_a_finding_if_the_repetitions_pass() {
    let mut trials = vec![failed("a", "came-back", &[Restart]), again(passed("a"))];
    assert_eq!(to_repeat(&log(&trials), &BTreeSet::new()), ["a"]);
    assert!(to_repeat(&log(&trials), &["a"].into()).is_empty());

    trials.push(again(passed("a")));
    assert!(to_repeat(&log(&trials), &BTreeSet::new()).is_empty());
    assert_eq!((findings(&trials)[0].failed, findings(&trials)[0].tried), (1, 3));
}

#[test]
fn a_finding_quotes_no_line_that_a_later_passing_run_has() {
    let line =
        |text: &str| LogLine { pattern: log_lines::pattern(text), example: text.into(), count: 1 };
    let lines = vec![line("new leader"), line("log is short")];
    let trials = [
        with(failed("a", "lost-write", &[]), |failure| failure.lines = lines),
        Trial { new_patterns: vec![line("new leader").pattern], ..passed("b") },
    ];
    assert_eq!(findings(&trials)[0].log_lines, ["log is short"]);
}

#[test]
fn two_different_crashes_in_one_run_are_two_findings() {
    let second = crashed("a", "panic: bad snapshot", &[]).failure.unwrap().causes.remove(0);
    let both =
        with(crashed("a", "panic: no entry 7", &[]), |failure| failure.causes.insert(1, second));
    assert_eq!(findings(&[both]).len(), 2);
}
