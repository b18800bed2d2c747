//! Tests `--budget`, `--resume`, `--failed` and `merge` on a suite's own tests.

use splitbrain_record::RunResult::{Fail, Pass, Undecided};
use splitbrain_record::{RunId, RunRole};
use splitbrain_results::directory::SuiteDirectory;

use super::machine::{Script, Signal};
use super::project::{Args, Done, KILL, Project, check, only, passes};

fn within(seconds: u64) -> Args {
    Args { budget: Some(seconds), jobs: Some(1), ..Args::default() }
}

fn resuming(done: &Done, args: Args) -> Args {
    Args { resume: Some(done.directory.clone()), ..args }
}

fn killed_after(runs: usize) -> Args {
    Args { signal: Some((Signal::Kill, runs)), jobs: Some(1), ..Args::default() }
}

#[test]
fn a_budget_leaves_out_the_tests_that_would_end_too_late_and_a_resumed_suite_runs_them() {
    let project = Project::with_kills(&["a", "b", "c"]);

    let done = project.run(&within(25), passes).unwrap();
    assert_eq!((done.names(), done.result()), (vec!["a".to_string(), "b".to_string()], Pass));
    assert!(done.reason().ends_with("the budget left out 1 test"), "{}", done.reason());

    let resumed = project.run(&resuming(&done, Args::default()), passes).unwrap();
    assert_eq!(resumed.names(), ["c"]);
    assert!(!resumed.reason().contains("budget"), "{}", resumed.reason());
}

#[test]
fn a_budget_waits_for_a_test_that_overruns_it() {
    let done =
        Project::with_kills(&["a", "b"]).run(&within(25), only("b", Script::Overruns)).unwrap();

    assert_eq!(done.result(), Fail);
    assert_eq!(done.notes, ["The budget of 25 s is spent. Waiting for b."]);
}

#[test]
fn the_first_test_with_a_fault_that_is_no_canary_runs_under_any_budget() {
    let tests = [
        "name: quiet, workload: set, duration: 1s".to_string(),
        format!(
            "name: canary, {KILL}, expect: {{ fail: lost-write }}, control: {{ set: {{ mode: safe }} }}"
        ),
        format!("name: real, {KILL}"),
    ];
    let done = Project::new(&tests).run(&within(3), only("real", Script::Fails)).unwrap();

    assert_eq!((done.names(), done.result()), (vec!["real".to_string()], Fail));
    assert!(
        done.notes[0].contains("about 10 s, although the budget is 3 s: 10 s for real"),
        "{:?}",
        done.notes
    );
}

#[test]
fn a_canary_that_fits_into_the_budget_keeps_its_supporting_runs() {
    let tests = [
        format!("name: real, {KILL}"),
        format!(
            "name: canary, {KILL}, expect: {{ fail: lost-write }}, control: {{ set: {{ mode: safe }} }}"
        ),
    ];
    let done = Project::new(&tests).run(&within(25), only("canary", Script::Fails)).unwrap();

    assert_eq!(done.names(), ["real", "canary", "canary-control", "canary-fault-free"]);
}

#[test]
fn a_budget_does_not_drop_a_test_that_an_earlier_session_began() {
    let project = Project::with_kills(&["a", "b"]);
    let killed = project.run(&killed_after(1), only("b", Script::Overruns)).unwrap();

    let resumed = project.run(&resuming(&killed, within(1)), only("b", Script::Overruns)).unwrap();
    assert_eq!(resumed.result(), Fail);
}

#[test]
fn an_overloaded_test_gets_one_more_attempt_and_keeps_the_files_of_its_first() {
    for (second, result) in [(Script::Passes, Pass), (Script::Overloaded, Undecided)] {
        let script = |id: &RunId| if id.attempt == 1 { Script::Overloaded } else { second };
        let project = Project::with_kills(&["a"]);
        let done = project.run(&within(1), script).unwrap();

        assert_eq!(
            (done.names().len(), done.result(), check(&done.directory)),
            (2, result, result)
        );
        assert!(done.directory.join("a.first-attempt/events.jsonl").exists());
    }
}

#[test]
fn a_failure_stands_although_a_kill_kept_it_out_of_the_summary() {
    let project = Project::with_kills(&["a", "b"]);
    let killed = project.run(&killed_after(0), only("a", Script::Fails)).unwrap();
    assert_eq!(check(&killed.directory), Fail);
    assert_eq!(project.failed(&Args::default())[0].only, ["a"]);

    let resumed = project.run(&resuming(&killed, Args::default()), passes).unwrap();
    assert_eq!((resumed.names(), resumed.result()), (vec!["b".to_string()], Fail));
}

#[test]
fn after_a_kill_only_the_runs_that_were_cut_short_lose_their_data() {
    let script = |id: &RunId| if id.test.name == "d" { Script::Passes } else { Script::Fails };
    let args = Args { jobs: Some(2), ..killed_after(2) };
    let project = Project::with_kills(&["a", "b", "c", "d"]);
    let killed = project.run(&args, script).unwrap();

    let kept = crate::results::runs_to_keep(&killed.directory);
    assert_eq!(
        ["a", "b", "c", "d"].map(|run| kept.contains(&killed.directory.join(run))),
        [true, true, true, false]
    );
}

#[test]
fn an_interrupted_test_gets_another_attempt() {
    let project = Project::with_kills(&["a"]);
    let interrupted = project
        .run(&Args { signal: Some((Signal::Interrupt, 0)), ..Args::default() }, passes)
        .unwrap();
    assert_eq!(interrupted.result(), Undecided);

    let resumed = project.run(&resuming(&interrupted, Args::default()), passes).unwrap();
    assert_eq!((resumed.started[0].id.attempt, resumed.started[0].id.role), (2, RunRole::Test));
    assert_eq!(resumed.result(), Pass);
}

#[test]
fn a_suite_is_not_resumed_on_another_store_or_beside_another_command() {
    let project = Project::with_kills(&["a", "b"]);
    let resume = resuming(&project.run(&killed_after(1), passes).unwrap(), Args::default());

    let writer = SuiteDirectory::resume(resume.resume.as_ref().unwrap()).unwrap();
    assert!(project.run(&resume, passes).is_err());
    drop(writer);

    project.build("second");
    assert!(project.run(&resume, passes).unwrap_err().to_string().contains("store.sh"));
}

#[test]
fn each_failure_is_rerun_with_its_own_settings_and_seed() {
    let project = Project::with_kills(&["a", "b"]);
    let args = |test: &str, mode: &str, seed| Args {
        only: vec![test.into()],
        mode: Some(mode.into()),
        seed,
        ..Args::default()
    };
    project.run(&args("a", "one", 1), |_| Script::Fails).unwrap();
    project.run(&args("b", "two", 2), |_| Script::Fails).unwrap();
    project.run(&Args { only: Vec::new(), ..args("", "three", 3) }, passes).unwrap();

    let failed = || {
        project
            .failed(&Args::default())
            .into_iter()
            .map(|it| format!("{:?} {} {}", it.only, it.mode.unwrap(), it.seed))
    };
    assert_eq!(failed().collect::<Vec<_>>(), [r#"["b"] two 2"#, r#"["a"] one 1"#]);

    project.run(&project.failed(&Args::default())[0], passes).unwrap();
    assert_eq!(failed().collect::<Vec<_>>(), [r#"["a"] one 1"#]);
}

#[test]
fn a_pass_without_the_fault_does_not_make_up_for_a_failure() {
    let project = Project::with_kills(&["a"]);
    let args = Args { only: vec!["a".into()], ..Args::default() };
    project.run(&args, |_| Script::Fails).unwrap();

    assert_eq!(project.run(&args, |_| Script::Idles).unwrap().result(), Pass);
    assert_eq!(project.failed(&Args::default()).len(), 1);

    project.run(&args, passes).unwrap();
    assert_eq!(project.failed(&Args::default()).len(), 0);
}

#[test]
fn parts_are_only_merged_if_they_tested_the_same_target_and_program() {
    let project = Project::with_kills(&["a", "b"]);
    let part = |part: &str, mode: Option<&str>| {
        let args =
            Args { part: part.parse().ok(), mode: mode.map(String::from), ..Args::default() };
        project.run(&args, passes).unwrap().directory
    };
    let first = part("1/2", None);

    assert_eq!(project.merge(&[first.clone(), part("2/2", None)]).unwrap().result(), Pass);
    assert!(project.merge(&[first.clone(), part("2/2", Some("other"))]).is_err());
    project.build("second");
    assert!(project.merge(&[first, part("2/2", None)]).is_err());
}

#[test]
fn resuming_an_older_pass_does_not_clear_a_newer_failure() {
    let project = Project::with_kills(&["a"]);
    let passed = project.run(&Args::default(), passes).unwrap().directory;
    project.run(&Args::default(), |_| Script::Fails).unwrap();

    project.run(&Args { resume: Some(passed), ..Args::default() }, passes).unwrap();

    assert_eq!(project.failed(&Args::default())[0].only, ["a"]);
}
