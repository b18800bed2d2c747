//! Tests that known bugs and damaged nodes only excuse the observations that match them.

use splitbrain_record::RunResult::{self, Fail, Pass, Undecided};

use super::*;

/// A crash on n2. In the `crash` case, it is n3 that crashes.
const OTHER_CRASH: &str = r#"{"crash-logged":{"node":"n2","line":"panic: bad snapshot"}}"#;
const NEVER_SETTLED: &str = r#"{"settling":{"never":{"behind":["n1"],"why":"n1 has no leader"}}}"#;

/// Gives a run one known bug with these keys.
fn known(keys: &str) -> Edit {
    let new = format!(r##""known":[{{"issue":"#7",{keys}}}],"expectation""##);
    (r#""expectation""#, new.leak())
}

fn logged(node: &str, text: &str) -> String {
    format!(r#"{{"known-bug-logged":{{"node":"{node}","start":1,"text":"{text}"}}}}"#)
}

#[test]
fn a_known_bug_hides_no_other_symptom_and_no_doubt() {
    let loss = known(r#""symptoms":"lost-write""#);
    let result = |edits: &[Edit], added: &[&str]| judge_case("lost-write", edits, added).result;

    assert_eq!(decision("lost-write", &[loss], &[]), "pass: only known bugs: #7");
    assert_eq!(result(&[known(r#""symptoms":["stale-read"]"#)], &[]), Fail);
    assert_eq!(result(&[known(r#""symptoms":["divergence"]"#)], &[]), Fail);
    assert_eq!(result(&[loss], &[OTHER_CRASH]), Fail);
    assert_eq!(result(&[loss], &[r#"{"stop-overdue":{"node":"n1"}}"#]), Undecided);
    assert_eq!(result(&[loss, NO_EFFECT], &[]), Undecided);
}

#[test]
fn a_stall_is_covered_by_a_worse_stall_but_not_by_a_known_loss() {
    let result = |symptom: &str| {
        let entry = known(&format!(r#""symptoms":"{symptom}""#));
        judge_case("pass", &[entry], &[NEVER_SETTLED]).result
    };

    assert_eq!(["serving", "settled"].map(result), [Pass; 2]);
    assert_eq!(["progress", "lost-write"].map(result), [Fail; 2]);
}

fn result_without_final_reads(case: &str, edits: &[Edit], added: &[&str]) -> RunResult {
    let (mut events, _) = load_case(case, edits);
    let us = events[events.len() - 1].us;
    for event in added {
        let event = serde_json::from_str(event).unwrap();
        events.insert(events.len() - 1, EventRecord { us, event });
    }

    let lines = fs::read_to_string(cases().join(case).join("history.jsonl")).unwrap();
    let load: String =
        lines.split_inclusive('\n').take_while(|line| !line.contains("final")).collect();
    let history = History { complete: true, ..jsonl::read(load.as_bytes()).unwrap() };
    evaluate(&events, &history).unwrap().record.result
}

#[test]
fn only_a_known_stall_excuses_missing_final_reads() {
    let bug = [known(r#""symptoms":"settled""#)];

    assert_eq!(result_without_final_reads("pass", &bug, &[NEVER_SETTLED]), Pass);
    assert_eq!(result_without_final_reads("pass", &bug, &[]), Undecided);
}

#[test]
fn a_known_crash_excuses_missing_final_reads_only_if_the_survivors_wait_for_a_promotion() {
    let bug = known(r#""symptoms":"no-crash","log":"no entry""#);
    let no_failover = (r#""guarantees_progress":true"#, r#""guarantees_progress":false"#);
    let result = |edits: &[Edit], followers: &[&str]| {
        let follows = |node| format!(r#"{{"role":{{"node":"{node}","role":"follower"}}}}"#);
        let mut added: Vec<String> = followers.iter().map(follows).collect();
        added.push(logged("n3", "no entry"));

        let added: Vec<&str> = added.iter().map(String::as_str).collect();
        result_without_final_reads("crash", edits, &added)
    };

    assert_eq!(result(&[bug, no_failover], &["n1", "n2"]), Pass);
    assert_eq!(result(&[bug], &["n1", "n2"]), Undecided);
    // In the first case n1 still leads, and in the second we know nothing about n2.
    assert_eq!(result(&[bug, no_failover], &["n2"]), Undecided);
    assert_eq!(result(&[bug, no_failover], &["n1"]), Undecided);
}

#[test]
fn a_known_bug_need_not_appear_but_must_not_outlive_its_date() {
    let absent =
        judge_case("pass", &[known(r#""symptoms":"stale-read","until":"2020-01-01""#)], &[]);
    assert_eq!((absent.result, absent.known_bugs["#7"]), (Pass, false));

    let next_day = (r#""day":"2026-11-21""#, r#""day":"2026-11-22""#);
    insta::assert_snapshot!(decision("known-bug", &[next_day], &[]), @"fail: gate known-bugs: #7 was to be fixed by 2026-11-21 (required: none has expired)");
}

#[test]
fn a_known_bug_needs_its_fault_classes() {
    let under_power_failure = known(r#""symptoms":"lost-write","under":["power-failure"]"#);
    let power_failure =
        (r#""kind":"kill""#, r#""kind":"kill","classes":["restart","power-failure"]"#);

    assert_eq!(judge_case("lost-write", &[under_power_failure], &[]).result, Fail);
    assert_eq!(judge_case("lost-write", &[under_power_failure, power_failure], &[]).result, Pass);
}

#[test]
fn a_known_loss_after_torn_writes_does_not_cover_other_power_failures() {
    let under_torn = known(r#""symptoms":"lost-write","under":["disk-torn"]"#);
    let fault = |kind: &str| -> Edit {
        (
            r#""kind":"kill""#,
            format!(r#""kind":"{kind}","classes":["restart","power-failure"]"#).leak(),
        )
    };

    assert_eq!(judge_case("lost-write", &[under_torn, fault("disk-torn")], &[]).result, Pass);
    assert_eq!(judge_case("lost-write", &[under_torn, fault("power-failure")], &[]).result, Fail);
}

#[test]
fn a_known_bug_does_not_cover_damage_from_before_its_fault() {
    let under_kill = known(r#""symptoms":"lost-write","under":["kill"]"#);
    let (mut events, history) = load_case("lost-write", &[under_kill]);
    assert_eq!(evaluate(&events, &history).unwrap().record.result, Pass);

    let end = events.last().unwrap().us;
    events.retain(|record| record.event != Event::Phase(splitbrain_record::Phase::Restart));
    for record in &mut events {
        if let Event::FaultEnded(fault) = &mut record.event {
            fault.requested = Some(end);
        }
    }
    assert_eq!(evaluate(&events, &history).unwrap().record.result, Fail);
}

#[test]
fn the_suggested_entry_covers_its_failure() {
    for case in ["lost-write", "crash"] {
        let (mut events, history) = load_case(case, &[]);
        let failed = evaluate(&events, &history).unwrap().record;
        assert_eq!(failed.result, Fail);

        let findings = crate::known::Finding::all_in(&failed, &history, &events);
        let Event::Setup(setup) = &mut events[0].event else { panic!("no setup") };
        setup.known = findings.into_iter().map(|finding| finding.entry).collect();
        let tolerated = evaluate(&events, &history).unwrap().record;
        assert_eq!(tolerated.result, Pass, "{case}: {}", tolerated.why);
    }
}

#[test]
fn a_known_crash_covers_only_the_nodes_that_logged_its_text() {
    let bug = [known(r#""symptoms":"no-crash","log":"no entry""#)];
    let result = |added: &[&str]| judge_case("crash", &bug, added).result;

    assert_eq!(result(&[]), Fail);
    assert_eq!(result(&[&logged("n1", "no entry")]), Fail);
    assert_eq!(result(&[&logged("n3", "no entry")]), Pass);
    assert_eq!(result(&[&logged("n3", "no entry").replace(":1,", ":7,")]), Fail);
    insta::assert_snapshot!(decision("crash", &bug, &[&logged("n3", "no entry"), OTHER_CRASH]), @"fail: gate no-crash: n2 logged: panic: bad snapshot (required: no node crashes)");
}

#[test]
fn a_damaged_node_may_crash_but_the_majority_must_go_on() {
    let damage = |how| [(r#""victims":["n2"],"leaders""#, how)];
    let flipped = damage(r#""victims":["n3"],"on_data":"corrupted","leaders""#);
    let truncated = damage(r#""victims":["n3"],"on_data":"damaged","leaders""#);

    let refused = judge_case("crash", &flipped, &[]);
    assert_eq!(refused.result, Pass, "{}", refused.why);
    assert_eq!(refused.remarks, ["n3 refused to run on damaged data, and stayed down"]);

    assert_eq!(judge_case("crash", &truncated, &[]).result, Fail, "n3 had already started");
    assert_eq!(judge_case("crash", &flipped, &[OTHER_CRASH]).result, Fail);
    assert_eq!(judge_case("crash", &flipped, &[NEVER_SETTLED]).result, Fail);

    let no_guarantee = (r#""guarantees_progress":true"#, r#""guarantees_progress":false"#);
    assert_eq!(
        judge_case("crash", &[flipped[0], no_guarantee], &[NEVER_SETTLED]).result,
        Undecided
    );
}

#[test]
fn a_known_failure_of_a_command_does_not_hide_its_hang() {
    let (mut events, history) = load_case("commands", &[]);
    let mut drivers = events.iter_mut().filter_map(|record| match &mut record.event {
        Event::Executed(execution) if execution.kind.is_driver() => Some(execution),
        _ => None,
    });
    let failed = drivers.next().unwrap();
    failed.end = ExecutionEnd::Exited(1);
    let bug = format!(r##"{{"issue":"#7","symptoms":"command:{}"}}"##, failed.name);
    let mut hung = failed.clone();
    hung.end = ExecutionEnd::TimedOut;

    let Event::Setup(setup) = &mut events[0].event else { panic!("no setup") };
    setup.known = vec![serde_json::from_str(&bug).unwrap()];
    assert_eq!(evaluate(&events, &history).unwrap().record.result, Pass);

    let last = events.len() - 1;
    events.insert(last, EventRecord { us: events[last].us, event: Event::Executed(hung) });
    assert_eq!(evaluate(&events, &history).unwrap().record.result, Undecided);
}

/// Judges a case as if the harness had been starved throughout.
fn judge_starved(case: &str, edits: &[Edit], added: &[&str]) -> RunRecord {
    judge_case(case, edits, &[added, &[r#"{"starved":100000000}"#]].concat())
}

#[test]
fn a_time_limit_that_is_missed_under_overload_is_unknown_and_worth_repeating() {
    let unsettled = r#"{"settling":{"never":{"behind":["n1"],"why":"n1 is behind"}}}"#;
    assert_eq!(judge_case("pass", &[], &[unsettled]).result, Fail);

    let starved = judge_starved("pass", &[], &[unsettled]);
    assert_eq!(starved.result, Undecided);
    assert!(starved.why.contains("the machine was overloaded"), "{}", starved.why);
    assert!(was_overloaded(&starved));
}

#[test]
fn overload_explains_neither_a_missed_fault_nor_a_violation() {
    assert!(!was_overloaded(&judge_starved("pass", &[NO_EFFECT], &[])));
    assert!(!was_overloaded(&judge_starved("pass", &[], &[r#""interrupted""#])));

    let lost = judge_starved("lost-write", &[], &[]);
    assert_eq!(lost.result, Fail);
    assert!(!was_overloaded(&lost));
}
