//! Tests the standard suite's schedule, in a suite and at the start of a search.

use std::fs;

use splitbrain_record::RunId;
use splitbrain_record::RunResult::{Fail, Pass, Undecided};

use super::machine::Script;
use super::project::{Args, Project, check, only, passes};

fn standard() -> Args {
    Args { standard: true, ..Args::default() }
}

#[test]
fn any_budget_runs_the_essential_tests_and_the_users_own() {
    let done = Project::with_kills(&["mine"])
        .run(&Args { budget: Some(15), ..standard() }, passes)
        .unwrap();

    // This machine may be unable to simulate a power failure.
    let mut names = done.names();
    names.retain(|name| name != "power-failure");
    names.sort();
    assert_eq!(names, ["kill", "mine", "nothing-breaks", "partition", "pause"]);
    assert_eq!(done.result(), Pass, "{}", done.reason());
    assert!(
        done.notes[0].contains("although the budget is 15 s")
            && done.notes[0].contains("s for pause")
    );
}

#[test]
fn wrong_measurements_give_an_undecided_test_another_attempt_but_not_a_stalled_one() {
    let project = Project::new(&[]);
    let earlier = project.run(&Args { budget: Some(1), ..standard() }, passes).unwrap();
    let log = earlier.directory.join("campaign.jsonl");
    let slower = fs::read_to_string(&log)
        .unwrap()
        .replace(r#""convergence":null"#, r#""convergence":"20s""#);
    fs::write(log, slower).unwrap();

    let selected = Args { only: vec!["pause".into(), "one-way-partition".into()], ..standard() };
    let script = |id: &RunId| match (id.test.name.as_str(), id.attempt) {
        ("pause", 1) => Script::Stalls,
        ("one-way-partition", 1) => Script::Undecided,
        _ => Script::Passes,
    };
    let done = project.run(&selected, script).unwrap();

    let attempts = |test| done.names().iter().filter(|name| *name == test).count();
    assert_eq!((attempts("pause"), attempts("one-way-partition")), (1, 2), "{:?}", done.notes);
    assert_eq!((done.result(), check(&done.directory)), (Fail, Fail));
}

#[test]
fn a_search_runs_the_suite_s_tests_and_then_its_own_plans() {
    let project = Project::new(&[]);
    let suite = project.run(&standard(), passes).unwrap().names();

    let search = project.explore(&standard(), passes).unwrap().names();

    let sorted =
        |names: &[String]| names.iter().cloned().collect::<std::collections::BTreeSet<_>>();
    assert_eq!(sorted(&search[..suite.len()]), sorted(&suite));
    assert_eq!(search[suite.len()], "explored-0001");
}

#[test]
fn a_search_leaves_half_of_its_budget_to_its_own_plans() {
    let project = Project::new(&[]);
    let suite = project.run(&standard(), passes).unwrap().names();

    let search =
        project.explore(&Args { budget: Some(140), ..standard() }, passes).unwrap().names();

    let opening = search.iter().filter(|name| suite.contains(name)).count();
    assert!(opening < suite.len() && search.contains(&"explored-0001".to_string()), "{search:?}");
}

#[test]
fn a_search_cannot_pass_without_the_essential_tests() {
    let project = Project::new(&[]);

    let hurried = project.explore(&Args { budget: Some(20), ..standard() }, passes).unwrap();
    assert_eq!(hurried.result(), Undecided);
    assert!(hurried.reason().contains("the standard suite did not finish"), "{}", hurried.reason());

    let resume = Args { resume: Some(hurried.directory), ..standard() };
    let resumed = project.explore(&resume, only("partial-partition", Script::Undecided)).unwrap();
    let attempts = |test| resumed.names().iter().filter(|name| *name == test).count();
    assert_eq!(
        (attempts("kill"), attempts("partial-partition"), resumed.result()),
        (0, 3, Undecided)
    );
}
