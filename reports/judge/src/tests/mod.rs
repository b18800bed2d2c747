//! Judges the run directories in `tests/runs/`, and variations of them.
//!
//! Each directory has `events.jsonl`, `history.jsonl` and `expected.txt`. To add a case, copy a run
//! there and run the tests with `SPLITBRAIN_UPDATE_SAMPLES=1`, which writes `expected.txt`.

mod commands;
mod properties;
mod suite;
mod tolerated;

use std::fs;
use std::path::{Path, PathBuf};

use splitbrain_history::{History, jsonl};
use splitbrain_record::*;

use super::*;

/// A text replacement to apply to `events.jsonl`.
type Edit = (&'static str, &'static str);

const CANARY_OF_LOSS: Edit = (r#""expectation":"pass""#, r#""expectation":{"fail":"lost-write"}"#);
const CANARY_OF_STALE: Edit = (r#""expectation":"pass""#, r#""expectation":{"fail":"stale-read"}"#);
const BY_ITSELF: Edit = (r#"{"fail":"#, r#"{"fail-without-faults":"#);
const NO_EFFECT: Edit = (r#"{"seen":"#, r#"{"none":"#);

fn cases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/runs")
}

fn case_names() -> Vec<String> {
    let entries = fs::read_dir(cases()).unwrap().map(Result::unwrap);
    entries
        .filter(|entry| entry.path().is_dir())
        .map(|entry| entry.file_name().into_string().unwrap())
        .collect()
}

/// Reads a case, with `edits` applied to its events.
fn load_case(case: &str, edits: &[Edit]) -> (Vec<EventRecord>, History) {
    let read = |file| fs::read_to_string(cases().join(case).join(file)).unwrap();
    let mut lines = read("events.jsonl");
    for (old, new) in edits {
        assert!(lines.contains(old), "no {old} in {case}");
        lines = lines.replace(old, new);
    }
    (
        json::read_events(&mut lines.as_bytes()).unwrap(),
        jsonl::read(read("history.jsonl").as_bytes()).unwrap(),
    )
}

/// Judges a case after applying `edits`, and inserting the `added` events before the last event.
fn judge_case(case: &str, edits: &[Edit], added: &[&str]) -> RunRecord {
    let (mut events, history) = load_case(case, edits);
    for event in added {
        let (us, event) = (events[events.len() - 1].us, serde_json::from_str(event).unwrap());
        events.insert(events.len() - 1, EventRecord { us, event });
    }
    evaluate(&events, &history).unwrap().record
}

fn decision(case: &str, edits: &[Edit], added: &[&str]) -> String {
    let record = judge_case(case, edits, added);
    format!("{}: {}", record.result, record.why)
}

fn render(run: &RunRecord) -> String {
    let code = ExitCode::from_result(run.result) as u8;
    let mut lines = vec![format!("result {}, exit {code}: {}", run.result, run.why)];
    lines.extend(run.recheck.iter().map(|recheck| format!("recheck {:?}", recheck.opinion)));
    for check in &run.checks {
        let outcome = match &check.outcome {
            Outcome::Held(_) => "held".to_string(),
            Outcome::Broken(_) => format!("broken {}", serde_json::json!(check.symptoms())),
            Outcome::Unknown(cause, _) => format!("unknown ({cause})"),
            Outcome::NotApplicable(_) => "not applicable".to_string(),
        };
        lines.push(format!("{} {outcome}: {}", check.name, check.outcome.text()));
    }
    lines.join("\n") + "\n"
}

#[test]
fn every_case_has_its_expected_result() {
    assert!(!case_names().is_empty());
    for case in case_names() {
        let actual = render(&judge_case(&case, &[], &[]));
        let path = cases().join(&case).join("expected.txt");
        if std::env::var_os("SPLITBRAIN_UPDATE_SAMPLES").is_some() {
            fs::write(&path, &actual).unwrap();
        }
        assert_eq!(actual, fs::read_to_string(path).unwrap(), "{case}");
    }
}

#[test]
fn nodes_that_agree_only_at_the_final_reads_do_not_pass() {
    let round = |keys| {
        format!(r#"{{"compared":{{"began":99000000,"ended":99000001,"compared":2,{keys}}}}}"#)
    };
    let changing = decision("converged", &[], &[&round(r#""differing":0,"changed":true"#)]);
    assert!(changing.starts_with("fail: gate convergence"), "{changing}");
    let silent = decision("converged", &[], &[&round(r#""differing":1,"silent":["n2"]"#)]);
    assert!(silent.starts_with("undecided: gate convergence"), "{silent}");
}

#[test]
fn replicas_that_differ_when_the_audit_is_interrupted_are_undecided() {
    assert_eq!(judge_case("diverged", &[], &[]).result, RunResult::Fail);
    let interrupted = (r#"{"phase":"final-reads"}"#, r#""interrupted""#);
    assert_eq!(judge_case("diverged", &[interrupted], &[]).result, RunResult::Undecided);
}

#[test]
fn nodes_that_never_replicated_on_the_switch_are_not_blamed_for_a_divergence() {
    let finding = [r#"{"network":"no-replication"}"#];
    let on_switch = [(r#""target":{"#, r#""target":{"network":"switch","#)];

    assert_eq!(judge_case("diverged", &on_switch, &finding).result, RunResult::Environment);
    assert_eq!(judge_case("diverged", &on_switch, &[]).result, RunResult::Fail);
    assert_eq!(judge_case("diverged", &[], &finding).result, RunResult::Fail);
    assert_eq!(judge_case("lost-write", &on_switch, &finding).result, RunResult::Fail);
}

#[test]
fn a_problem_of_the_environment_prevents_a_pass_but_hides_no_violation_or_crash() {
    let killed = r#"{"process":{"node":"n1","pid":101,"change":{"exited":{"status":"signal SIGKILL","cause":"environment"}}}}"#;
    let results = |added: &[&str], edits: &[Edit]| {
        ["pass", "gate-broken", "lost-write", "crash"]
            .map(|case| judge_case(case, edits, added).result)
    };
    use RunResult::{Environment, Fail, HarnessBug, Undecided};
    assert_eq!(results(&[r#"{"panicked":"index"}"#], &[]), [HarnessBug, HarnessBug, Fail, Fail]);
    assert_eq!(results(&[killed], &[]), [Environment, Environment, Fail, Fail]);
    assert_eq!(results(&[r#"{"aborted":"no port"}"#], &[]), [Environment, Environment, Fail, Fail]);
    assert_eq!(
        results(
            &[r#"{"backup":{"failed":"no"}}"#],
            &[(r#""has_backup":false"#, r#""has_backup":true"#)]
        ),
        [Environment, Fail, Fail, Fail]
    );
    assert_eq!(results(&[r#""interrupted""#], &[]), [Undecided, Undecided, Fail, Fail]);
    assert_eq!(
        results(&[r#"{"network":{"dropped-udp":{"from":null,"to":"n1"}}}"#], &[])[1..],
        [Environment, Fail, Fail]
    );
    let cut_off = (r#"{"phase":"stopped"}"#, r#"{"note":""}"#);
    assert_eq!(results(&[], &[cut_off]), [Undecided, Undecided, Fail, Fail]);
}

#[test]
fn a_fault_on_data_counts_only_if_it_met_the_data_of_the_load() {
    let power_failure = (r#""kind":"kill""#, r#""kind":"power-failure","on_data":"unsynced-lost""#);
    let changed = r#"{"data-changed":{"node":"n1"}}"#;
    let outside = r#"{"keys-outside-data":{"file":"nodes/n1/wal"}}"#;
    assert_eq!(judge_case("pass", &[power_failure], &[changed]).result, RunResult::Pass);
    assert!(decision("pass", &[power_failure], &[]).contains("changed no file"));
    assert!(decision("pass", &[power_failure], &[changed, outside]).contains("to nodes/n1/wal"));

    let task = (r#""kind":"kill""#, r#""kind":"task","on_data":"moved""#);
    assert!(decision("pass", &[task], &[]).contains("no key that the load had written"));
}

#[test]
fn a_task_may_move_only_the_keys_of_another_workload() {
    let task = (r#""kind":"kill""#, r#""kind":"task","on_data":"moved""#);
    let alongside = (r#""has_backup""#, r#""is_alongside":true,"has_backup""#);
    let moved = r#"{"owner":{"key":"other","group":"g1","moved_after":0}}"#;
    let took_effect =
        |edits: &[Edit], added: &[&str]| judge_case("pass", edits, added).faults[0].took_effect();

    assert!(took_effect(&[task, alongside], &[moved]));
    assert!(!took_effect(&[task, alongside], &[]));
    assert!(!took_effect(&[task], &[moved]));
}

#[test]
fn a_fault_without_effect_does_not_hide_other_doubts_about_a_trial() {
    let without_effect = r#"{"fault-ended":{"id":2,"kind":"pause","form":"","on_links":"cut","description":"n3","victims":[],"leaders":[],"links":[],"planned":4000000,"effect":{"skipped":"the load had ended"}}}"#;
    let as_trial = |added: &[&str]| {
        let record = judge_case("pass", &[], added);
        assert_eq!(record.result, RunResult::Undecided, "{}", record.why);
        judge_case("pass", &[(r#""has_backup""#, r#""optional_faults":true,"has_backup""#)], added)
            .result
    };

    assert_eq!(as_trial(&[without_effect]), RunResult::Pass);
    for doubt in [r#"{"stop-overdue":{"node":"n1"}}"#, r#""interrupted""#] {
        assert_eq!(as_trial(&[without_effect, doubt]), RunResult::Undecided, "{doubt}");
    }
}

#[test]
fn a_crash_before_the_load_is_a_problem_of_the_environment() {
    let no_load = (r#"{"phase":"load"}"#, r#"{"aborted":"n3 did not start"}"#);
    assert_eq!(decision("crash", &[no_load], &[]), "environment: n3 did not start");
}

#[test]
fn a_canary_must_show_its_anomaly_after_a_fault_took_effect() {
    let late_fault = (r#""requested":3000000"#, r#""requested":6000000"#);
    let no_known =
        (r##","known":[{"symptoms":"stale-read","issue":"#7","until":"2026-11-21"}]"##, "");
    let decisions = [
        decision("known-bug", &[no_known, CANARY_OF_STALE], &[]),
        decision("known-bug", &[no_known, CANARY_OF_STALE, late_fault], &[]),
        decision("known-bug", &[no_known, CANARY_OF_STALE, late_fault, BY_ITSELF], &[]),
        decision("canary", &[NO_EFFECT], &[]),
        decision("canary", &[NO_EFFECT, BY_ITSELF], &[]),
        decision("canary", &[(r#""count":5"#, r#""count":0"#)], &[]),
        decision("canary", &[(r#""metric":"lost-writes""#, r#""metric":"lag""#)], &[]),
        decision("lost-write", &[CANARY_OF_STALE], &[]),
    ];
    insta::assert_snapshot!(decisions.join("\n"), @"
    pass: found stale-read, as predicted
    fail: gate caused-by-fault: every stale-read began before the first fault (required: stale-read follows a fault)
    pass: found stale-read, as predicted
    undecided: fault 1 (kill of n2) had no effect: process 102 of n2 ended, process 104 replaced it
    pass: found lost-write, as predicted
    fail: gate lost-writes: 1 (required: <= 0)
    undecided: gate lag (<= 5) is unknown: not every node reported its position
    fail: expected stale-read, but not lost-write: 1 of 17 acknowledged writes lost, sent at 2.850 s, 150 ms before fault 1 (kill of n2)
    ");
}

#[test]
fn a_canary_without_its_anomaly_fails_only_if_every_fault_worked() {
    let hangs =
        (r#""effect""#, r#""failure":{"summary":"n2 hangs","details":"\n  | log"},"effect""#);
    let decisions = [
        decision("pass", &[CANARY_OF_LOSS], &[]),
        decision("pass", &[CANARY_OF_LOSS, NO_EFFECT], &[]),
        decision("pass", &[CANARY_OF_LOSS, NO_EFFECT, BY_ITSELF], &[]),
        decision("pass", &[CANARY_OF_LOSS, hangs], &[]),
    ];
    insta::assert_snapshot!(decisions.join("\n"), @"
    fail: no lost-write was found although every fault took effect
    undecided: fault 1 (kill of n2) had no effect: process 102 of n2 ended, process 104 replaced it
    undecided: fault 1 (kill of n2) had no effect: process 102 of n2 ended, process 104 replaced it
    fail: gate came-back: n2 hangs (fault 1, kill) (required: every node recovers from a fault)
    ");
}

#[test]
fn a_canary_without_its_anomaly_is_undecided_with_too_little_evidence() {
    let no_list_succeeded = (r#""lists":0"#, r#""lists":10"#);
    let decision = decision("pass", &[CANARY_OF_LOSS, no_list_succeeded], &[]);
    let expected = "undecided: not enough evidence";
    assert!(decision.starts_with(expected), "{decision}");
}

#[test]
fn a_canary_without_faults_fails_only_with_enough_evidence() {
    let without_swaps = (r#""compare-and-sets":0"#, r#""compare-and-sets":10"#);
    let enough = decision("dead-group", &[CANARY_OF_LOSS, BY_ITSELF], &[]);
    let too_little = decision("dead-group", &[CANARY_OF_LOSS, BY_ITSELF, without_swaps], &[]);

    assert_eq!(enough, "fail: no lost-write was found");
    let expected = "undecided: not enough evidence";
    assert!(too_little.starts_with(expected), "{too_little}");
}

#[test]
fn a_run_that_stopped_early_needs_the_violation_in_its_whole_history() {
    let stop = [r#"{"stopped-early":{"at":6900000,"kind":"stale-read","frozen":[],"cluster":""}}"#];
    let decisions = [
        decision("pass", &[], &stop),
        decision("lost-write", &[], &stop),
        decision("lost-write", &[CANARY_OF_LOSS], &stop),
        decision("lost-write", &[CANARY_OF_STALE], &stop),
    ];
    insta::assert_snapshot!(decisions.join("\n"), @"
    harness-bug: stopped at 6.900 s because of stale-read, but the checkers do not find it in the whole history
    fail: 1 of 17 acknowledged writes lost, sent at 2.850 s, 150 ms before fault 1 (kill of n2)
    undecided: stopped at 6.900 s because of stale-read, but the checkers do not find it in the whole history
    fail: expected stale-read, but not lost-write: 1 of 17 acknowledged writes lost, sent at 2.850 s, 150 ms before fault 1 (kill of n2)
    ");
}

#[test]
fn progress_is_required_only_if_guaranteed_or_asked_for() {
    let progress = |edits: &[Edit]| {
        let record = judge_case("pass", edits, &[]);
        record.check(&CheckName::Progress).map(|_| record.result)
    };
    let no_guarantee = (r#""guarantees_progress":true"#, r#""guarantees_progress":false"#);
    let within = |bound| progress(&[no_guarantee, (r#""has_backup""#, bound)]);
    assert_eq!(progress(&[]), Some(RunResult::Pass));
    assert_eq!(progress(&[no_guarantee]), None);
    assert_eq!(within(r#""liveness":1000,"has_backup""#), Some(RunResult::Undecided));
    assert_eq!(within(r#""liveness":40000000,"has_backup""#), Some(RunResult::Undecided));
}

const INVARIANTS: Edit = (
    r#""has_backup""#,
    r#""invariants":["election-safety","monotonic-epoch","monotonic-commit"],"has_backup""#,
);

/// Returns the broken gates in the `pass` case, after appending the `added` events a microsecond
/// apart.
fn broken_invariants(edits: &[Edit], added: &[&str]) -> Vec<String> {
    let (mut events, history) = load_case("pass", edits);
    for event in added {
        let mut us = events[events.len() - 1].us;
        us.0 += 1;
        let event = event.replace("RECENTLY", &(us.0 - 1).to_string());
        events.push(EventRecord { us, event: serde_json::from_str(&event).unwrap() });
    }
    let record = evaluate(&events, &history).unwrap().record;
    let broken = record.gates().filter(|gate| gate.outcome.is_broken());
    let broken: Vec<String> = broken.map(|gate| gate.name.to_string()).collect();
    assert_eq!(record.result == RunResult::Pass, broken.is_empty(), "{}", record.why);
    broken
}

#[test]
fn two_leaders_of_one_epoch_and_group_fail_a_run_unless_data_was_destroyed() {
    let (first, second) =
        (r#"{"led":{"node":"n1","epoch":7}}"#, r#"{"led":{"node":"n2","epoch":7}}"#);
    let elsewhere = r#"{"led":{"node":"n2","group":"g2","epoch":7}}"#;
    assert_eq!(broken_invariants(&[INVARIANTS], &[first, second]), ["election-safety"]);
    assert!(broken_invariants(&[INVARIANTS], &[first, first, elsewhere]).is_empty());
    assert!(broken_invariants(&[], &[first, second]).is_empty());
    let wipe = (r#""kind":"kill""#, r#""kind":"wipe","on_data":"damaged""#);
    assert!(broken_invariants(&[INVARIANTS, wipe], &[first, second]).is_empty());
}

#[test]
fn a_restart_may_lower_the_commit_index_but_must_not_bring_back_an_epoch() {
    let broken = |added: &[&str]| broken_invariants(&[INVARIANTS], added);
    let start = r#"{"process":{"node":"n2","pid":9,"change":"started"}}"#;
    let commit = r#"{"commit-fell":{"node":"n2","from":9,"to":0,"since":RECENTLY}}"#;
    let epoch = r#"{"epoch-fell":{"node":"n2","from":9,"to":0,"since":RECENTLY}}"#;
    assert_eq!(broken(&[commit, epoch]), ["monotonic-epoch", "monotonic-commit"]);
    assert!(broken(&[start, commit, start, epoch]).is_empty());
    let (later, earlier) =
        (r#"{"led":{"node":"n1","epoch":7}}"#, r#"{"led":{"node":"n2","epoch":6}}"#);
    assert_eq!(broken(&[later, start, earlier]), ["monotonic-epoch"]);
    assert!(broken(&[start, later, earlier]).is_empty(), "votes can arrive late");
}

#[test]
fn an_epoch_must_survive_a_restart_if_the_target_says_so() {
    let durable = (r#""monotonic-commit""#, r#""durable-epoch""#);
    let fell = r#"{"epoch-fell":{"node":"n2","from":9,"to":8,"since":RECENTLY,"was_silent":true}}"#;

    assert!(broken_invariants(&[INVARIANTS], &[fell]).is_empty());
    assert_eq!(broken_invariants(&[INVARIANTS, durable], &[fell]), ["durable-epoch"]);
}

#[test]
fn a_check_holds_with_exit_code_0_and_fails_with_any_other() {
    use RunResult::{Fail, Pass, Undecided};
    let planned = (r#""has_backup""#, r#""checks":["mine"],"has_backup""#);
    let results = |case, edits: &[Edit]| {
        let ends = [r#""exited":0"#, r#""exited":1"#, r#""exited":2"#, r#""unfinished":"late""#];
        let event = |end| format!(r#"{{"check":{{"name":"mine","end":{{{end}}},"output":[]}}}}"#);
        let edits = [edits, &[planned]].concat();
        assert_ne!(judge_case(case, &edits, &[]).result, Pass, "the record is missing");
        ends.map(|end| judge_case(case, &edits, &[&event(end)]).result)
    };
    assert_eq!(results("pass", &[]), [Pass, Fail, Fail, Undecided]);
    assert_eq!(results("lost-write", &[]), [Fail; 4]);
    assert_eq!(results("lost-write", &[CANARY_OF_LOSS]), [Pass, Pass, Pass, Undecided]);
    let canary = (r#""expectation":"pass""#, r#""expectation":{"fail-check":"mine"}"#);
    assert_eq!(results("pass", &[canary]), [Fail, Pass, Pass, Undecided]);
    assert_eq!(results("pass", &[canary, NO_EFFECT]), [Undecided; 4]);
}

#[test]
fn a_canary_whose_check_held_fails_only_with_enough_evidence() {
    let planned = (r#""has_backup""#, r#""checks":["mine"],"has_backup""#);
    let canary = (r#""expectation":"pass""#, r#""expectation":{"fail-check":"mine"}"#);
    let no_list_succeeded = (r#""lists":0"#, r#""lists":10"#);
    let held = [r#"{"check":{"name":"mine","end":{"exited":0},"output":[]}}"#];

    let enough = decision("pass", &[planned, canary], &held);
    let too_little = decision("pass", &[planned, canary, no_list_succeeded], &held);

    assert_eq!(enough, "fail: check:mine held, but was expected to fail");
    let expected = "undecided: not enough evidence";
    assert!(too_little.starts_with(expected), "{too_little}");
}

#[test]
fn a_group_must_serve_only_the_keys_that_it_owns() {
    // If we move the dead group's key to g1, then g1's other key shows that it is serving.
    let moved = (r#""key":"r2","group":"g3""#, r#""key":"r2","group":"g1""#);
    assert_eq!(judge_case("dead-group", &[moved], &[]).result, RunResult::Pass);
}

#[test]
fn a_group_must_serve_if_the_nodes_that_are_down_are_a_minority_of_it() {
    // With replicas on n1 and n2 as well, g3 keeps three of five nodes.
    let larger = (
        r#"{"group":"g2","role":"leader"}"#,
        r#"{"group":"g2","role":"leader"},{"group":"g3","role":"follower"}"#,
    );
    let largest = (
        r#"{"group":"g1","role":"leader"}"#,
        r#"{"group":"g1","role":"leader"},{"group":"g3","role":"follower"}"#,
    );
    let decision = decision("group-without-majority", &[larger, largest], &[]);
    assert!(decision.contains("no write succeeded in group g3 at n1, n2, n3"), "{decision}");
}

#[test]
fn a_gate_that_holds_only_without_the_backoff_of_tcp_is_undecided() {
    let recovery = (r#""metric":"p99""#, r#""metric":"recovery""#);
    let backoff = (r#""healed":3500000"#, r#""healed":3500000,"backoff":2000000"#);

    assert_eq!(judge_case("gate-broken", &[recovery], &[]).result, RunResult::Fail);
    let excused = judge_case("gate-broken", &[recovery, backoff], &[]);
    assert_eq!(excused.result, RunResult::Undecided, "{}", excused.why);
}

#[test]
fn the_wait_for_tcp_before_the_audit_does_not_help_the_gate_convergence() {
    let gate = (r#""metric":"p99""#, r#""metric":"convergence""#);
    let second = (r#"{"time":1000}"#, r#"{"time":1000000}"#);
    let audit = [
        r#"{"phase":"quiesce"}"#,
        r#"{"compared":{"began":7700000,"ended":7800000,"compared":1,"differing":0}}"#,
        r#"{"compared":{"began":9700000,"ended":9800000,"compared":1,"differing":0}}"#,
        r#"{"phase":"final-reads"}"#,
    ];
    let healed_earlier = (r#"{"us":7100000"#, r#"{"us":5000000"#);

    assert_eq!(judge_case("gate-broken", &[gate, second], &audit).result, RunResult::Pass);
    assert_eq!(
        judge_case("gate-broken", &[gate, second, healed_earlier], &audit).result,
        RunResult::Undecided
    );
}

#[test]
fn a_canary_fails_on_a_crash_unless_the_suite_allows_it() {
    let crash = [r#"{"crash-logged":{"node":"n1","line":"panic","is_listed":true}}"#];
    let allowed = (r#""has_backup""#, r#""may_break":["no-crash"],"has_backup""#);

    assert_eq!(judge_case("canary", &[], &crash).result, RunResult::Fail);
    assert_eq!(judge_case("canary", &[allowed], &crash).result, RunResult::Pass);
}

#[test]
fn traffic_that_evades_a_fault_prevents_a_pass() {
    let peers = (r#""links":[]"#, r#""links":["n1->n2"]"#);
    let clients = (r#""links":[]"#, r#""links":["client->n1"]"#);
    let direct = |from, to| {
        format!(r#"{{"bypass":{{"connection":{{"from":"{from}","to":"{to}","way":""}}}}}}"#)
    };
    let driver = r#"{"bypass":{"driver":{"to":"n1"}}}"#.to_string();
    let port = |node| format!(r#"{{"network":{{"unproxied-port":{{"node":"{node}","port":1}}}}}}"#);

    for (links, event, passes) in [
        (peers, direct("n2", "n1"), false),
        (peers, direct("n2", "n3"), false),
        (peers, direct("n1", "n4"), true),
        (clients, direct("n2", "n1"), true),
        (peers, driver.clone(), true),
        (clients, driver, false),
        (peers, port("n1"), false),
        (peers, port("n3"), true),
        (clients, port("n1"), true),
    ] {
        let result = judge_case("pass", &[links], &[&event]).result;
        assert_eq!(result == RunResult::Pass, passes, "{links:?} {event}");
    }
}

#[test]
fn only_what_precedes_the_failure_of_an_instrument_counts_against_the_store() {
    let early = r#"{"instrument-failed":{"why":"the layer died","within":6500000}}"#;
    let late = r#"{"instrument-failed":{"why":"the layer died","within":0}}"#;

    for case in ["crash", "stale-read-then-abort", "lost-write", "gate-broken", "canary"] {
        let run = judge_case(case, &[], &[early]);
        assert_eq!(
            (run.result, run.why.lines().next()),
            (Cause::Setup.result(), Some("the layer died")),
            "{case}"
        );
    }
    for case in ["crash", "stale-read-then-abort"] {
        assert_eq!(judge_case(case, &[], &[late]).result, RunResult::Fail, "{case}");
    }
    assert_eq!(judge_case("pass", &[], &[early]).result, RunResult::Pass);
}

/// Reads one of the summaries that the report tests generate.
pub(crate) fn sample_suite(name: &str) -> splitbrain_record::SuiteRecord {
    let path = format!("{}/../samples/summary-{name}.json", env!("CARGO_MANIFEST_DIR"));
    splitbrain_record::json::read_suite(&fs::read(path).unwrap()).unwrap()
}

#[test]
fn a_test_whose_later_steps_were_abandoned_cannot_pass() {
    let any_fault: Edit =
        (r#""expectation":"pass""#, r#""expectation":"pass","evidence":"any-fault""#);
    let abandoned = r#"{"steps-abandoned":"n2 served no write"}"#;

    assert_eq!(judge_case("pass", &[any_fault], &[]).result, RunResult::Pass);
    let run = judge_case("pass", &[any_fault], &[abandoned]);
    assert_eq!(run.result, RunResult::Undecided);
    assert!(run.why.contains("n2 served no write"), "{}", run.why);
}
