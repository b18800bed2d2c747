//! Tests that no command claims more than its runs have verified, on a real store. The campaign crate tests the
//! strategies with scripted results.

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED, USAGE};
use crate::support::flawed::{KILL, KNOWN_CRASH, Project};

/// Returns a project whose store has failed, because it does not serve after a restart.
fn failed() -> Project {
    let project = Project::new("dead", "", KILL);
    project.ends("run suite.yaml", FAIL, &[]);
    project
}

#[test]
#[ignore = "long"]
fn a_build_that_a_known_crash_keeps_from_its_final_checks_is_not_fixed() {
    let project = failed();
    project.write("flaws", "crash");
    project.append("store.py", "# a new build");
    project.append("suite.yaml", &format!("known: {KNOWN_CRASH}"));

    project.ends(
        "replay runs/latest --prove -j 3",
        UNDECIDED,
        &["a known bug kept this run from its final checks"],
    );
}

#[test]
fn a_weaker_target_is_not_a_fix() {
    let project = failed();
    project.append("kv.yaml", "survives: nothing");

    project.ends("replay runs/latest --prove", USAGE, &["`survives` has changed"]);
}

#[test]
fn a_module_is_part_of_the_store_only_if_the_store_imports_it() {
    let project = Project::new("", "", KILL);
    project.write("store.py", &format!("import wal\n{}", project.read("store.py")));
    project.write("wal.py", "");
    project.ends("run suite.yaml", PASS, &[]);
    let resume = "run suite.yaml --resume runs/latest";

    project.write("notes.py", "");
    project.ends(resume, PASS, &[]);
    project.write("wal.py", "SYNC = False");
    project.ends(resume, USAGE, &["the file wal.py differs"]);
}

#[test]
fn merge_reports_a_failure_even_if_it_cannot_write() {
    let project = Project::new("dead", "", KILL);
    project.ends("run suite.yaml --part 1/1 --seed 7", FAIL, &[]);

    project.ends(
        "merge runs/latest --out /dev/null/runs",
        FAIL,
        &["FAIL only", "splitbrain report"],
    );
}

#[test]
fn a_power_failure_that_missed_the_data_gets_no_check_mark() {
    needs!(Fuse, Namespaces);
    let power_failure = "power-failure: { node: all, at: 2s, for: 200ms }";
    let project = Project::new("outside", "", &format!("{KILL} }}, {{ {power_failure}"));
    project.append("suite.yaml", "  evidence: any-fault");
    project.write("store.py", &project.read("store.py").replace("os.write(counter", "(counter"));

    project.ends("run suite.yaml", PASS, &[]);
    assert!(!project.read("runs/latest/report.txt").contains("even after a power failure"));
}
