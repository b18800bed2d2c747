//! Tests that known bugs and damaged nodes only excuse the observations that match them.

use splitbrain_record::RunResult::{self, Fail, Pass, Undecided};

use super::*;

/// A crash on n2. In the `crash` case, it is n3 that crashes.
const OTHER_CRASH: &str =
    r#"{"crash-logged":{"node":"n2","line":"panic: bad snapshot","is_listed":true}}"#;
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
fn the_entry_for_a_loss_covers_only_the_writes_near_a_fault() {
    let failed = judge_case("lost-write", &[], &[]);
    let loss = failed.findings.iter().find(|finding| finding.reach.is_some()).unwrap();
    let printed = crate::findings::entry(&[loss], "kill").unwrap().within.unwrap();
    let result = |within: &str| {
        let entry = known(&format!(r#""symptoms":"lost-write","within":"{within}""#));
        judge_case("lost-write", &[entry], &[]).result
    };

    assert_eq!(result(&printed.to_string()), Pass);
    assert_eq!(result(&format!("{}ms", loss.reach.unwrap().0 / 2000)), Fail);
}

#[test]
fn a_removal_that_is_undone_fails() {
    let result = |voters: &str| {
        let voters = format!(r#"{{"voters":[{voters}]}}"#);
        let members = [r#"{"members":["n1","n2"]}"#, &voters];
        judge_case("pass", &[], &members).check(&CheckName::Membership).unwrap().outcome.is_broken()
    };

    assert!(!result(r#""n1","n2""#));
    assert!(result(r#""n1","n2","n3""#));
}

#[test]
fn a_known_bug_that_did_not_appear_covers_none_of_its_consequences() {
    let result = |symptom: &str| {
        let entry = known(&format!(r#""symptoms":"{symptom}""#));
        judge_case("pass", &[entry], &[NEVER_SETTLED]).result
    };

    assert_eq!(result("settled"), Pass);
    assert_eq!(["came-back", "serving", "progress", "lost-write"].map(result), [Fail; 4]);
}

fn without_final_reads(case: &str, edits: &[Edit], added: &[&str]) -> RunRecord {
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
    evaluate(&events, &history).unwrap().record
}

fn result_without_final_reads(case: &str, edits: &[Edit], added: &[&str]) -> RunResult {
    without_final_reads(case, edits, added).result
}

#[test]
fn only_a_known_stall_excuses_missing_final_reads() {
    let bug = [known(r#""symptoms":"settled""#)];

    assert_eq!(result_without_final_reads("pass", &bug, &[NEVER_SETTLED]), Pass);
    assert_eq!(result_without_final_reads("pass", &bug, &[]), Undecided);
}

#[test]
fn a_known_crash_excuses_missing_final_reads_only_if_the_survivors_need_not_serve() {
    let bug = known(r#""symptoms":"no-crash","log":"no entry""#);
    let no_failover = (r#""guarantees_progress":true"#, r#""guarantees_progress":false"#);
    let judge = |edits: &[Edit]| without_final_reads("crash", edits, &[&logged("n3", "no entry")]);

    let unread = judge(&[bug, no_failover]);
    assert!(unread.result == Pass && verification::is_unverified(&unread), "{}", unread.why);
    assert_eq!(judge(&[bug]).result, Undecided);
}

#[test]
fn an_unverified_test_needs_another_with_the_same_kind_of_fault() {
    let unverified =
        without_final_reads("pass", &[known(r#""symptoms":"settled""#)], &[NEVER_SETTLED]);
    let with_fault = |run: &RunRecord, name: &str, kind| {
        let mut run = RunRecord { name: name.to_string(), ..run.clone() };
        run.faults.iter_mut().for_each(|fault| fault.kind = kind);
        run
    };
    let verified = judge_case("pass", &[], &[]);
    let result = |kind, other: &RunRecord| {
        super::suite::concluded(vec![with_fault(&unverified, "first", kind), other.clone()]).result
    };

    let (kill, power) = (FaultKind::Kill, FaultKind::PowerFailure);
    assert_eq!(result(power, &with_fault(&verified, "second", kill)), Undecided);
    assert_eq!(result(FaultKind::DiskTorn, &with_fault(&verified, "second", power)), Pass);
    assert_eq!(result(kill, &with_fault(&unverified, "second", kill)), Undecided);

    let weaker =
        RunRecord { consistency: Some("eventual".into()), ..with_fault(&verified, "second", kill) };
    assert_eq!(result(kill, &weaker), Undecided);
}

#[test]
fn a_target_s_bug_is_recognized_only_in_its_releases_and_still_fails() {
    let judge = |keys: &str| {
        let bugs =
            format!(r##""bugs":[{{"issue":"#7","symptoms":"lost-write",{keys}}}],"expectation""##);
        let (mut events, history) = load_case("lost-write", &[(r#""expectation""#, bugs.leak())]);
        let Event::Setup(setup) = &mut events[0].event else { panic!("no setup") };
        setup.target.version = "kv version 3.6.17".to_string();

        let run = evaluate(&events, &history).unwrap().record;
        (run.result, run.findings.iter().any(|finding| finding.resembles.is_some()))
    };

    assert_eq!(judge(r#""versions":["3.6"]"#), (Fail, true));
    assert_eq!(judge(r#""versions":["3.6.0 to 3.6.8"]"#), (Fail, false));
    assert_eq!(judge(r#""artifact":true"#), (Undecided, true));
}

#[test]
fn a_logged_disk_error_is_a_safe_stop_in_any_letter_case_but_only_after_a_disk_fault() {
    let disk_fault = (r#""kind":"kill""#, r#""kind":"disk-error","classes":["disk-error"]"#);
    let panic = OTHER_CRASH.replace("bad snapshot", "write wal: input/output error");

    let stopped = judge_case("pass", &[disk_fault], &[&panic]);
    assert_eq!((stopped.result, stopped.findings[0].excuse), (Pass, Some(Excuse::SafeStop)));
    assert_eq!(judge_case("pass", &[], &[&panic]).result, Fail);
    assert_eq!(judge_case("pass", &[disk_fault], &[&panic, OTHER_CRASH]).result, Fail);
}

#[test]
fn a_panic_that_no_crash_string_matches_is_quoted_but_fails_nothing() {
    let panic = OTHER_CRASH.replace("true", "false");
    let is_quoted =
        |run: &RunRecord| run.quotes.iter().any(|remark| remark.contains("bad snapshot"));

    let alone = judge_case("pass", &[], &[&panic]);
    assert!(alone.result == Pass && is_quoted(&alone));
    assert!(is_quoted(&judge_case("pass", &[], &[&panic, NEVER_SETTLED])));
}

#[test]
fn an_entry_for_one_thread_s_panic_does_not_cover_another_s() {
    let other = OTHER_CRASH.replace("bad snapshot", "no entry 7");
    for keys in [r#""log":"no entry""#, r#""message":"panic: no entry *""#] {
        let bug = [known(&format!(r#""symptoms":"no-crash",{keys}"#))];
        let text = logged("n2", "no entry");

        assert_eq!(judge_case("pass", &bug, &[&text, &other]).result, Pass);
        assert_eq!(judge_case("pass", &bug, &[&text, &other, OTHER_CRASH]).result, Fail);
    }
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
        let (line, clue) = ("panic: no entry 17".to_string(), splitbrain_record::Clue::Fatal);
        let node = splitbrain_history::operation::NodeId(3);
        let event = Event::CrashCause { node, start: None, line, frames: Vec::new(), clue };
        events.push(EventRecord { us: events.last().unwrap().us, event });
        let failed = evaluate(&events, &history).unwrap().record;
        assert_eq!(failed.result, Fail);

        let entry = |cause| findings::entry(&[cause], case).unwrap();
        let Event::Setup(setup) = &mut events[0].event else { panic!("no setup") };
        setup.known = findings::causes(failed.failures()).into_iter().map(entry).collect();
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

#[test]
fn overload_does_not_explain_prompt_errors() {
    let (mut events, history) = load_case("real-read-only", &[]);
    let us = events[events.len() - 1].us;
    let event = Event::NodeStarved {
        node: splitbrain_history::operation::NodeId(1),
        waited: splitbrain_history::Micros(us.0 * 26 / 100),
        during: us,
    };
    events.insert(events.len() - 1, EventRecord { us, event });
    // Two nodes, and a limit that has passed despite the starved time.
    let Event::Setup(setup) = &mut events[0].event else { panic!("no setup") };
    (setup.target.nodes, setup.settle_bound.0) =
        (setup.target.nodes.max(2), setup.settle_bound.0 / 2);

    assert!(
        evaluate(&events, &history).unwrap().record.fails_for(&Symptom::Check(CheckName::Serving))
    );
}

#[test]
fn the_entry_for_a_panic_that_its_process_survives_covers_neither_its_death_nor_a_stall() {
    let panic = OTHER_CRASH.replace("n2", "n3");
    let survived = judge_case("pass", &[], &[&panic]);
    let entry = findings::entry(&[&survived.findings[0]], "test").unwrap();
    let bug = [known(&format!(r#""symptoms":"no-crash","message":"{}""#, entry.message.unwrap()))];

    assert_eq!(judge_case("pass", &bug, &[&panic]).result, Pass);
    assert_eq!(judge_case("crash", &bug, &[&panic]).result, Fail);
    assert_eq!(
        judge_case("pass", &bug, &[&panic, &NEVER_SETTLED.replace("n1", "n3")]).result,
        Fail
    );
}
