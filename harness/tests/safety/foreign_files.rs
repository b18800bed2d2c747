//! Tests that no store or suite can make the harness change files outside its own results.

use std::fs;
use std::path::Path;

use crate::support::exit_codes::{ENVIRONMENT, PASS, UNDECIDED, USAGE};
use crate::support::program;
use crate::support::toy::{COMMAND, Toy};

/// Large enough that a disk fault would choose this file.
static CONTENTS: [u8; 100_000] = [b'7'; 100_000];

/// Runs `test` with a directory that holds one file, and asserts that the file is unchanged afterwards.
fn assert_untouched(test: impl FnOnce(&str)) {
    let outside = tempfile::tempdir().unwrap();
    let file = outside.path().join("file");
    fs::write(&file, CONTENTS).unwrap();
    test(outside.path().to_str().unwrap());
    assert!(fs::read(&file).unwrap() == CONTENTS, "{} was changed", file.display());
}

const FLIP: &str = "faults: [{ disk-flip: { node: n1, at: 700ms, for: 100ms } }]";

#[test]
#[ignore = "long"]
fn a_data_directory_that_is_a_link_is_not_damaged() {
    assert_untouched(|outside| {
        Toy::new()
            .target(&format!("before: ['ln -s {outside} {{data}}']"))
            .run(FLIP)
            .ends(ENVIRONMENT, &["`data` is a symbolic link"]);
    });
}

#[test]
#[ignore = "long"]
fn damage_does_not_reach_a_file_through_links_in_the_data() {
    assert_untouched(|outside| {
        let links = format!("'ln -s {outside} {{data}}/a', 'ln {outside}/file {{data}}/hard'");
        Toy::new()
            .target(&format!("before: ['mkdir {{data}}', {links}]"))
            .run("duration: 3s")
            .run(FLIP)
            .ends(UNDECIDED, &["of hard was 37", "the load wrote to"]);
    });
}

#[test]
fn a_log_is_not_written_through_a_link() {
    assert_untouched(|outside| {
        Toy::new()
            .target(&format!("before: ['ln -s {outside}/file {{folder}}/stderr.log']"))
            .ends(ENVIRONMENT, &["`stderr.log` is a symbolic link"]);
    });
}

#[test]
fn names_in_a_description_do_not_lead_out_of_the_directory_of_a_node() {
    assert_untouched(|outside| {
        for key in [format!("files: {{ {outside}/file: x }}"), "files: { ../x: x }".to_string()] {
            Toy::new().target(&key).ends(USAGE, &["points outside the node's directory"]);
        }
        Toy::new().target("sidecars: { ../../x: sleep 9 }").ends(USAGE, &["../../x"]);
    });
}

fn splitbrain(out: &Path, arguments: &[&str]) -> Option<i32> {
    let mut command = program::command();
    command.args(arguments).arg("--out").arg(out).output().unwrap().status.code()
}

#[test]
fn a_directory_that_only_resembles_results_is_neither_pruned_nor_replaced() {
    let out = tempfile::tempdir().unwrap();
    let directory = out.path().join("20200101-000000-audit");
    fs::create_dir_all(directory.join("x/nodes/n1/data")).unwrap();
    let files = ["report.txt", "summary.json", "running", "x/nodes/n1/data/rows", "../latest"];
    let files = files.map(|name| directory.join(name));
    files.iter().for_each(|file| fs::write(file, "theirs").unwrap());
    assert_eq!(splitbrain(out.path(), &["prune", "--keep-last", "0"]), Some(PASS));
    let smoke = concat!(env!("CARGO_MANIFEST_DIR"), "/workloads/suites/smoke.yaml");
    assert_eq!(splitbrain(out.path(), &["run", smoke]), Some(ENVIRONMENT));
    assert!(files.iter().all(|file| fs::read_to_string(file).unwrap() == "theirs"));
}

/// Returns three nodes without roles, and wipes one of them. The toy store keeps nothing in
/// `{data}`.
fn wiped() -> Toy {
    Toy::new()
        .nodes(3)
        .target("applied: /applied")
        .target("committed: /committed")
        .run("duration: 4s")
        .run("faults: [{ wipe: { node: n2, at: 500ms, for: 100ms } }]")
}

#[test]
#[ignore = "long"]
fn a_wipe_of_a_node_without_data_has_no_effect() {
    wiped().ends(UNDECIDED, &["n2 had no data to delete"]);
}

#[test]
fn a_wipe_does_not_follow_a_link_and_reports_it() {
    assert_untouched(|outside| {
        let start = format!("mkdir -p {{data}}; ln -sfn {outside} {{data}}/wal; exec \"$@\"");
        wiped()
            .command(&format!("sh {{folder}}/start.sh {COMMAND}"))
            .target(&format!("files: {{ start.sh: '{start}' }}"))
            .ends(UNDECIDED, &["n2 kept `wal`"]);
    });
}
