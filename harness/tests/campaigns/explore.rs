//! Tests `explore` against `toy_store.py`.

use std::fs;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, UNDECIDED, USAGE};
use crate::support::program::ends;
use crate::support::toy::Toy;

/// Shapes with one fault each, so that the test doesn't depend on what a search draws.
const SHAPES: &str = "
parts:
  shape:
    - { name: own-kill, faults: [{ kill: { node: n1, for: 100ms } }] }
    - { name: own-stop, faults: [{ stop: { node: n1, for: 100ms } }] }
    - { name: own-pause, faults: [{ pause: { node: n1, for: 500ms } }] }
    - { name: no-successor, faults: [{ pause: { node: n3, until: { other-leader: true, leader-is: n2 }, at-most: 500ms } }] }
    - { name: lost-disk, faults: [{ wipe: { node: n3, for: 100ms } }] }
    - name: idle-mix
      faults: [{ pause: { node: n1, for: 500ms } }]
      choose:
        duration: [3s]
        stop: [at-end]
        mix:
          - pause: 500ms
            at-most: 2
            faults: [{ command: { node: n1, inject: 'true', heal: 'true', proof: 'false', for: 100ms } }]
";

#[track_caller]
fn explore(toy: Toy, arguments: &str, code: i32, expected: &[&str]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let suite = toy.write_to(&directory);
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    fs::write(directory.path().join("shapes.yaml"), SHAPES).unwrap();

    let arguments =
        format!("explore suite.yaml --shapes-from shapes.yaml --no-shrink -j 2 {arguments}");
    ends(directory.path(), &arguments, code, expected);
    directory
}

#[test]
#[ignore = "long"]
fn three_unrelated_bugs_are_three_findings_with_a_page_each() {
    let toy = Toy::new().flaw("drops-after-restart").flaw("on-stop=101").flaw("panic-after-pause");

    let directory =
        explore(toy, "--focus own-* -n 3", FAIL, &["FOUND lost writes", "panic: the lease"]);

    let json = fs::read(directory.path().join("runs/latest/findings.json")).unwrap();
    let json: serde_json::Value = serde_json::from_slice(&json).unwrap();
    let findings = json["findings"].as_array().unwrap();
    assert_eq!(findings.len(), 3, "{findings:#?}");

    for finding in findings {
        let run = directory.path().join(finding["directory"].as_str().unwrap());
        let page = fs::read_to_string(run.join(finding["bug_report"].as_str().unwrap())).unwrap();
        assert!(page.contains("## Steps") && page.lines().count() < 60, "{page}");
    }
}

#[test]
#[ignore = "long"]
fn two_bugs_in_one_run_get_separate_pages() {
    let toy = Toy::new().flaw("drops-after-restart").flaw("on-stop=101");

    let directory = explore(toy, "--focus own-stop --election 200ms -n 1", FAIL, &["finding-2.md"]);

    for (name, title) in [("finding.md", "lost writes"), ("finding-2.md", "crash")] {
        let page =
            fs::read_to_string(directory.path().join("runs/latest/explored-0001").join(name))
                .unwrap();
        assert!(page.lines().next().unwrap().contains(title), "{page}");
        assert_eq!(page.matches("## Steps").count(), 1, "{page}");
    }
}

#[test]
fn a_known_bug_does_not_fail_a_search() {
    // The crash races with the check that the node has resumed, so `came-back` may break too.
    let known =
        "known: [{ symptoms: [no-crash, came-back, settled], log: lease, issue: number-7 }]";
    let toy = Toy::new().flaw("panic-after-pause").target(known);

    explore(toy, "--focus own-kill --focus own-pause -n 2", PASS, &["KNOWN number-7 in 1 plan"]);
}

#[test]
#[ignore = "long"]
fn a_plan_that_waits_in_vain_for_another_leader_is_incomplete() {
    explore(
        Toy::new().nodes(3).with_positions(),
        "--focus no-successor --set nodes=3 --election 500ms -n 1",
        UNDECIDED,
        &["INCOMPLETE", "1 of them did not test enough"],
    );
}

#[test]
#[ignore = "long"]
fn a_plan_is_incomplete_if_only_the_fault_beside_its_mix_took_effect() {
    explore(
        Toy::new(),
        "--focus idle-mix -n 1",
        UNDECIDED,
        &["INCOMPLETE", "1 of them did not test enough"],
    );
}

#[test]
#[ignore = "long"]
fn a_plan_with_a_known_crash_goes_on_to_compare_the_replicas() {
    let known =
        "known: [{ symptoms: [no-crash, came-back, settled], log: lease, issue: number-7 }]";
    let toy = Toy::new().nodes(3).with_positions().flaw("slow-replica=1.5");

    explore(
        toy.flaw("panic-after-pause").target(known),
        "--focus own-pause --set nodes=3 --election 500ms -n 1",
        PASS,
        &["number-7 in 1 plan"],
    );
}

#[test]
#[ignore = "long"]
fn a_node_that_does_not_start_without_its_data_is_no_finding() {
    let toy = Toy::new().nodes(3).with_positions().flaw("data-directory").flaw("needs-data");

    explore(
        toy.target("timeouts: { settle: 5s }"),
        "--focus lost-disk --set nodes=3 --election 500ms -n 1",
        PASS,
        &["wipe in 1 plan"],
    );
}

#[test]
#[ignore = "long"]
fn a_run_that_did_not_start_keeps_its_logs() {
    let toy = Toy::new().command("python3 toy_store.py {client}");

    let directory = explore(toy, "--focus own-kill -n 1", ENVIRONMENT, &[]);

    assert!(directory.path().join("runs/latest/explored-0001/nodes/n1/stderr.log").exists());
}

#[test]
#[ignore = "long"]
fn parts_that_had_other_programs_or_known_bugs_are_not_merged() {
    let directory =
        explore(Toy::new(), "--focus own-pause -n 1 --part 1/2 --seed 1 --out first", PASS, &[]);
    let merge_with_second_part = |expected| {
        let second = "explore suite.yaml --shapes-from shapes.yaml --no-shrink --focus own-pause -n 1 \
                      --part 2/2 --seed 1 --out second";
        ends(directory.path(), second, PASS, &[]);
        ends(directory.path(), "merge first/latest second/latest", USAGE, &[expected]);
    };

    let log = directory.path().join("first/latest/campaign.jsonl");
    let recorded = fs::read_to_string(&log).unwrap();
    fs::write(&log, recorded.replacen(r#"of Splitbrain",""#, r#"of Splitbrain","0"#, 1)).unwrap();
    merge_with_second_part("the build of Splitbrain differs");

    fs::write(&log, recorded).unwrap();
    let known = "known: [{ symptoms: [no-crash], log: lease, issue: number-7 }]";
    let suite = Toy::new().target(known).write_to(&directory);
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    merge_with_second_part("the plan differs");
}
