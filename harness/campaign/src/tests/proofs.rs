//! Tests `replay --prove`.

use std::path::PathBuf;

use splitbrain_record::RunResult::{Fail, Pass, Undecided};
use splitbrain_record::{Rerun, RunId};

use super::machine::{Script, Signal};
use super::project::{Args, Project, check, only, passes};

/// Returns a project, and the directory of its failed run.
fn failing() -> (Project, PathBuf) {
    let project = Project::with_kills(&["a"]);
    let failed = project.run(&Args::default(), |_| Script::Fails).unwrap().directory.join("a");
    (project, failed)
}

/// Returns a script under which the old build always fails.
fn new_build(script: Script) -> impl FnMut(&RunId) -> Script {
    move |id| if matches!(id.replay, Some(Rerun::Old(_))) { Script::Fails } else { script }
}

#[test]
fn a_fix_takes_24_clean_runs_and_check_agrees() {
    let (project, failed) = failing();

    let done = project
        .prove(&failed, true, &Args { jobs: Some(1), ..Args::default() }, new_build(Script::Passes))
        .unwrap();

    let count = |build| done.names().iter().filter(|name| name.contains(build)).count();
    assert_eq!((count("-new-"), count("-old-")), (24, 7));
    assert_eq!((done.reason(), done.result(), check(&done.directory)), ("fixed", Pass, Pass));
}

#[test]
fn a_replay_without_the_original_fault_is_not_clean() {
    let (project, failed) = failing();

    let done =
        project.prove(&failed, true, &Args::default(), new_build(Script::MissesFault)).unwrap();

    let summary = done.summary.as_ref().unwrap();
    assert_eq!(summary.runs.iter().find(|run| run.name == "a-new-1").unwrap().result, Pass);
    assert_eq!((done.result(), check(&done.directory)), (Undecided, Undecided));
}

#[test]
fn clean_runs_prove_nothing_without_the_store_that_failed() {
    let (project, failed) = failing();
    let answer =
        || project.prove(&failed, false, &Args::default(), passes).unwrap().reason().to_string();

    assert_eq!(answer(), "the store has not changed");
    project.build("second");
    assert_eq!(answer(), "did not recur");
}

#[test]
fn the_executable_that_failed_is_the_old_build_but_stays_out_of_archives() {
    let mut project = Project::with_kills(&["a"]);
    project.compile("first");
    let results = project.run(&Args::default(), |_| Script::Fails).unwrap().directory;
    project.compile("second");

    let prove =
        |script| project.prove(&results.join("a"), false, &Args::default(), script).unwrap();
    assert_eq!(prove(new_build(Script::Passes)).reason(), "fixed");

    let archive = tempfile::NamedTempFile::new().unwrap();
    splitbrain_results::archive::pack(&results, archive.as_file()).unwrap();
    let packed = std::fs::read(archive.path()).unwrap();
    assert!(!packed.windows(4).any(|bytes| bytes == b"\x7fELF"));

    std::fs::remove_dir_all(results.join(splitbrain_results::directory::PROGRAMS)).unwrap();
    assert_eq!(prove(new_build(Script::Passes)).reason(), "did not recur");
}

#[test]
fn a_killed_proof_remembers_that_the_new_build_failed() {
    let (project, failed) = failing();
    project.build("second");
    let killed = Args { signal: Some((Signal::Kill, 0)), ..Args::default() };
    let killed = project.prove(&failed, false, &killed, only("a-new-1", Script::Fails)).unwrap();

    let resume = Args { resume: Some(killed.directory), ..Args::default() };
    let resumed = project.prove(&failed, false, &resume, passes).unwrap();

    assert_eq!((resumed.reason(), resumed.result()), ("not fixed", Fail));
}
