//! Tests that a pass hides nothing: a known bug covers only itself, and only if the user lists it.

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED, USAGE};
use crate::support::flawed::{KILL, KNOWN_CRASH, Project};
use crate::support::toy::Toy;

/// Returns the entries for `known` on a screen whose lines have been joined.
fn entries(screen: &str) -> Vec<String> {
    let entries = screen.split(" - { symptoms").skip(1);
    entries.map(|rest| format!("{{ symptoms{} }}", rest.split(" }").next().unwrap())).collect()
}

#[test]
#[ignore = "long"]
fn the_printed_entry_for_a_locked_key_does_not_cover_a_dead_store() {
    let project = Project::new("locked-key", "", KILL);
    let screen = project.ends("run suite.yaml", FAIL, &[]);
    project.append("suite.yaml", &format!("known: [{}]", entries(&screen).join(", ")));
    project.ends("run suite.yaml", PASS, &["Known bugs that appeared"]);

    project.write("flaws", "locked-key dead");
    project.ends("run suite.yaml", FAIL, &[]);
    assert!(
        project.latest_run().failures().any(|finding| finding.symptom.to_string() == "serving")
    );
}

#[test]
fn a_target_s_bug_fails_until_it_is_accepted_and_then_verifies_nothing() {
    let project = Project::new("crash", &format!("bugs: {KNOWN_CRASH}"), KILL);
    project.ends(
        "run suite.yaml",
        FAIL,
        &["This looks like a bug that the target lists: number-7"],
    );

    let expected = ["crash", "Not tested: - only: a known bug kept it from its final checks"];
    project.ends("run suite.yaml --accept-bugs", UNDECIDED, &expected);
    assert!(project.0.path().join("runs/latest/only/nodes/n1/data/log").exists());
    project.ends("report -v", 0, &["broken (known-bug)", "unknown (unverified)"]);
}

#[test]
#[ignore = "long"]
fn no_entry_lets_the_standard_suite_pass_a_store_that_keeps_nothing() {
    let project = Project::new("forgetful", "known: [{ symptoms: lost-write, issue: all }]", KILL);
    project.ends("run kv.yaml --only kill", UNDECIDED, &["tolerates the loss of every write"]);
}

#[test]
fn validate_refuses_a_target_that_varies_no_setting() {
    let project = Project::new("", "explore: { vary: { mdoe: [a, b] } }", KILL);
    project.ends("validate kv.yaml", USAGE, &["no setting `mdoe`"]);
}

#[test]
fn like_inherits_no_tolerance() {
    let project = Project::new("crash", &format!("known: {KNOWN_CRASH}"), KILL);
    let suite = project.read("suite.yaml").replace("kv.yaml", "{ like: kv.yaml }");
    project.write("suite.yaml", &suite);

    project.ends("run suite.yaml", FAIL, &[]);
}

#[test]
#[ignore = "long"]
fn run_and_explore_print_the_same_entry() {
    let project = Project::new("crash", "", KILL);
    let without_issue =
        |screen: &str| entries(screen)[0].split(", issue:").next().map(String::from);

    let run = project.ends("run suite.yaml", FAIL, &[]);
    let search = "explore suite.yaml --focus single-fault --focus kill --first --no-shrink";
    assert_eq!(without_issue(&run), without_issue(&project.ends(search, FAIL, &[])));
}

#[test]
#[ignore = "long"]
fn a_thread_s_panic_is_quoted_beside_the_failure_without_a_crash_key() {
    Project::new("panic", "", KILL).ends(
        "run suite.yaml",
        FAIL,
        &["panicked at src/log.rs:7:1: no entry 17"],
    );
}

#[test]
fn a_logged_crash_ends_the_test() {
    let project = Project::new("panic", "crash: [panicked at]", KILL);
    project.ends("run suite.yaml", FAIL, &["n1 reported a crash"]);

    let run = project.latest_run();
    let symptoms: Vec<String> = run.failures().map(|finding| finding.symptom.to_string()).collect();
    assert_eq!(symptoms, ["no-crash"], "the run did not wait for the dead store");
}

#[test]
#[ignore = "long"]
fn an_encoded_log_outside_the_data_directory_leaves_a_power_failure_undecided() {
    needs!(Fuse);
    let fault = "power-failure: { node: n1, at: 2s, for: 200ms }";
    Project::new("outside", "", fault).ends("run suite.yaml", UNDECIDED, &["nodes/n1/log"]);
}

#[test]
fn two_leaders_of_one_term_at_the_first_start_are_a_finding() {
    let project = Project::new("", "role: /role\nepoch: /term", KILL);
    project.write("kv.yaml", &project.read("kv.yaml").replace("nodes: 1", "nodes: 2"));

    project.ends("run suite.yaml", FAIL, &[]);
    assert!(project.latest_run().fails_for(&"election-safety".parse().unwrap()));
}

#[test]
fn parts_do_not_merge_if_the_store_behind_a_wrapper_has_changed() {
    let project = Project::new("", "", KILL);
    project.append("suite.yaml", "- { name: other, workload: set, duration: 2s }");

    project.ends("run suite.yaml --part 1/2 --seed 7 --out 1", PASS, &[]);
    project.append("store.py", "# changed");
    project.ends("run suite.yaml --part 2/2 --seed 7 --out 2", PASS, &[]);
    project.ends("merge 1/latest 2/latest", USAGE, &["the file store.py differs"]);
}

#[test]
fn conformance_takes_its_target_from_a_suite_without_tests() {
    let project = Project::new("", "", KILL);
    project.write("suite.yaml", "suite: mine\ntarget: { run: 'false', driver: 'false' }\n");

    project.ends("driver conform suite.yaml", 4, &[]);
}

#[test]
fn the_printed_entry_for_a_crash_covers_no_other_crash() {
    let project = Project::new("says", "", KILL);
    project.write("words", "AssertionError");
    let screen = project.ends("run suite.yaml", FAIL, &[]);
    project.append("suite.yaml", &format!("known: [{}]", entries(&screen).join(", ")));
    project.ends("run suite.yaml", UNDECIDED, &["Known bugs that appeared"]);

    project.write("words", "AssertionError: the checksum is wrong");
    project.ends("run suite.yaml", FAIL, &[]);
}

#[test]
fn a_crash_that_gives_no_reason_is_quoted_but_gets_no_entry() {
    let project = Project::new("says", "", KILL);
    project.write("words", "the manifest is missing");

    let screen =
        project.ends("run suite.yaml", FAIL, &["last line was \"the manifest is missing\""]);
    assert_eq!(entries(&screen), [""; 0]);
}

#[test]
#[ignore = "long"]
fn a_known_crash_does_not_waive_a_fault_that_had_missed_before_it() {
    needs!(Fuse);
    let faults = "power-failure: { node: n1, at: 1s, for: 100ms } }, { pause: { node: n1, at: 3s, for: 100ms }";
    let toy = Toy::new()
        .flaw("panic-after-pause")
        .run("duration: 4s")
        .run(&format!("faults: [{{ {faults} }}]"))
        .run("known: [{ symptoms: no-crash, message: the lease has expired, issue: number-7 }]");
    toy.ends(UNDECIDED, &["Known bugs that appeared", "faults-took-effect UNKNOWN"]);
}
