//! Tests `explore --crash-images` against `toy_store.py`, and `explore --write` against shell commands.

use std::collections::BTreeMap;
use std::fs;

use splitbrain_campaign::campaign::trial::Trial;

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED};
use crate::support::program;
use crate::support::program::ends;
use crate::support::toy::{Toy, crashable_toy};

/// Searches a store's crash images. Returns the directory, and the report with normalized
/// whitespace.
#[track_caller]
fn search(toy: Toy, options: &str, code: i32) -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("suite.yaml"), toy.write_to(&directory)).unwrap();
    ends(directory.path(), &format!("explore suite.yaml --crash-images -j 2 {options}"), code, &[]);

    let report = fs::read_to_string(directory.path().join("runs/latest/report.txt")).unwrap();
    (directory, report.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[test]
fn a_search_finds_the_one_moment_after_which_a_node_does_not_start() {
    needs!(Fuse, Namespaces);
    let (directory, report) = search(crashable_toy().flaw("empty-identity"), "--first", FAIL);
    assert!(report.contains("a crash on recovery from a"), "{report}");

    let pattern = format!("{}/runs/latest/image-*/finding.md", directory.path().display());
    let path = glob::glob(&pattern).unwrap().next().unwrap().unwrap();
    let page = fs::read_to_string(&path).unwrap();
    assert!(page.contains("identity") && page.contains("sh image/start.sh"), "{page}");
    assert!(!page.contains(directory.path().to_str().unwrap()), "{page}");

    ends(path.parent().unwrap(), "replay .", FAIL, &["n1 crashed", "JSONDecodeError"]);
}

#[test]
#[ignore = "long"]
fn a_crash_can_interrupt_a_shutdown() {
    needs!(Fuse, Namespaces);
    let (_, report) = search(crashable_toy().flaw("rewrites-on-stop"), "--first", FAIL);
    assert!(report.contains("state"), "{report}");
}

#[test]
#[ignore = "long"]
fn a_correct_store_passes_and_the_report_counts_its_images() {
    needs!(Fuse, Namespaces);
    let (_, report) = search(crashable_toy(), "-n 20", PASS);
    assert!(
        report.contains("PASS nothing failed;") && report.contains("crash images tested"),
        "{report}"
    );
}

#[test]
#[ignore = "long"]
fn a_search_soon_cuts_a_task_and_still_tries_other_moments() {
    needs!(Fuse, Namespaces);
    let task = r#"tasks: { mark: { steps: ['sh -c "sleep 0.5; echo >>{data}.marks"'], observe: 'sh -c "touch {data}.marks; wc -l <{data}.marks"' } }"#;
    let (directory, _) = search(crashable_toy().with_positions().target(task), "-n 20", PASS);

    let log = fs::read_to_string(directory.path().join("runs/latest/campaign.jsonl")).unwrap();
    let trials = log.lines().skip(1).map(|line| serde_json::from_str::<Trial>(line).unwrap());
    let in_task: BTreeMap<String, bool> =
        trials.filter_map(|trial| Some((trial.plan, trial.cut?.image.is_in_task))).collect();
    assert!(in_task.values().any(|is_in_task| *is_in_task), "{in_task:?}");
    assert!(in_task.values().any(|is_in_task| !is_in_task), "{in_task:?}");
}

#[test]
#[ignore = "long"]
fn a_recording_that_is_cut_short_leaves_the_search_undecided() {
    needs!(Fuse, Namespaces);
    search(crashable_toy(), "--budget 1s", UNDECIDED);
}

/// Searches a shell command's crash images, starting from a file `value` that holds `old`.
#[track_caller]
fn search_program(write: &str, check: &str, code: i32) -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().unwrap();
    let mut command = program::command();
    command.current_dir(&directory).args(["explore", "--first", "-j2"]);
    for (option, script) in [("--setup", "echo old >value"), ("--write", write), ("--check", check)]
    {
        command.arg(option).arg(format!("set -e; cd {{data}}; {script}"));
    }

    let output = command.output().unwrap();
    let screen = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(code), "{screen}");
    (directory, screen)
}

const IS_DURABLE: &str = "if grep -q saved; then grep new value; else grep -e old -e new value; fi";

#[test]
fn a_power_failure_can_empty_a_file_that_was_renamed_without_a_sync() {
    needs!(Fuse, Namespaces);
    let (directory, screen) =
        search_program("echo new >draft; mv draft value", "test -s value", FAIL);
    assert!(screen.contains("`value` is empty, and had 4 bytes"), "{screen}");

    let page = screen.split_whitespace().find(|word| word.ends_with("finding.md")).unwrap();
    ends(directory.path().join(page).parent().unwrap(), "replay .", FAIL, &["is empty"]);
}

#[test]
#[ignore = "long"]
fn a_rename_is_only_durable_once_its_directory_is_synced() {
    needs!(Fuse, Namespaces);
    let replace = "echo new >draft; sync draft; mv draft value";

    search_program(&format!("{replace}; echo saved"), IS_DURABLE, FAIL);

    let (_, screen) = search_program(&format!("{replace}; sync .; echo saved"), IS_DURABLE, PASS);
    assert!(screen.contains("PASS  nothing failed; all "), "{screen}");
}

#[test]
#[ignore = "long"]
fn a_second_crash_can_interrupt_the_recovery_from_the_first() {
    needs!(Fuse, Namespaces);
    let write = "if [ -e running ]; then echo repaired >value; fi; touch running; sleep 1000";

    let (_, screen) = search_program(write, "test -s value", FAIL);

    assert!(screen.contains("`value` is empty"), "{screen}");
}
