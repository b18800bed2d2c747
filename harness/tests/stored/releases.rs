//! Opens the results that earlier builds wrote.
//!
//! Each archive in `results/` is named after the commit whose program wrote it, and never changes.
//! `scripts/dev/record-stored-results.sh` makes one for a new release.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;
use tempfile::TempDir;

use super::file;
use crate::support::exit_codes::{FAIL, PASS, UNDECIDED};
use crate::support::process;
use crate::support::program::{self, ends};

const USAGE: i32 = 2;

/// The builds whose results open whole.
const MIGRATED: [&str; 4] = ["3501ad18", "a55084f0", "c61c4563", "45c76290"];

/// The builds whose summaries are too old to migrate.
const EARLY: [&str; 3] = ["d45eacf", "2db3b3c6", "7c95cac4"];

fn unpack(commit: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let mut tar = process::command("tar");
    tar.args(["--no-same-owner", "--no-overwrite-dir", "-xzf"])
        .arg(file(&format!("results/{commit}.tar.gz")));
    assert!(tar.current_dir(&directory).status().unwrap().success());
    directory
}

/// Replaces the first occurrence of a text in a file.
fn edit(path: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(path).unwrap();
    assert!(text.contains(old), "{} lacks {old}", path.display());
    fs::write(path, text.replacen(old, new, 1)).unwrap();
}

/// Returns the run in a stored search that failed on a crash image.
fn failed_image(results: &Path) -> PathBuf {
    let runs = fs::read_dir(results.join("search")).unwrap().map(|entry| entry.unwrap().path());
    runs.filter(|run| run.join("image/nodes/n1/data").exists()).min().unwrap()
}

#[test]
fn every_command_gives_the_exit_code_that_the_release_gave() {
    for commit in MIGRATED {
        let results = unpack(commit);
        let expected = fs::read_to_string(results.path().join("expected.txt")).unwrap();
        assert!(expected.lines().count() >= 16);

        for (code, command) in expected.lines().map(|line| line.split_once(' ').unwrap()) {
            // We are stricter about these; see the next test.
            if !["check proof", "check budget"].contains(&command) {
                ends(results.path(), command, code.parse().unwrap(), &[]);
            }
        }
    }
}

#[test]
fn a_short_proof_and_a_test_that_a_budget_cut_no_longer_pass_and_check_says_why() {
    let results = unpack("c61c4563");
    ends(
        results.path(),
        "check budget",
        UNDECIDED,
        &["this release is stricter", "cut a test short"],
    );
    ends(results.path(), "report proof", PASS, &["PROOF"]);
    ends(
        results.path(),
        "check proof",
        UNDECIDED,
        &["this release is stricter", "too little evidence"],
    );
}

#[test]
fn migrated_results_keep_their_contents() {
    for commit in MIGRATED.into_iter().chain(["b5ff87fc"]) {
        let results = unpack(commit);
        let path = results.path();

        // The example comes from the history, and the restart from the events.
        ends(
            path,
            "report failure",
            PASS,
            &["acknowledged writes lost", "write s/", "n1 restarted"],
        );
        ends(path, "logs failure", PASS, &["power failure"]);
        ends(path, "check failure", FAIL, &["same result as in the run"]);
        ends(path, "check pass", PASS, &["same result as in the run"]);
        for format in ["json", "junit", "markdown", "svg", "github"] {
            ends(path, &format!("report failure --format {format}"), PASS, &[]);
        }
    }
}

#[test]
fn merged_parts_open_like_new_results_and_never_mix_with_other_builds() {
    let all = MIGRATED.map(unpack);
    let [older, newer, ..] = &all;
    for results in &all {
        ends(results.path(), "merge part-1 part-2", PASS, &["2 tests passed"]);
        ends(
            results.path(),
            "check runs/latest",
            PASS,
            &["killed same result", "healthy same result"],
        );
    }

    let other = newer.path().join("part-2");
    let mixed = format!("merge part-1 {}", other.display());
    ends(older.path(), &mixed, USAGE, &["did not test the same thing"]);

    edit(&older.path().join("part-2/summary.json"), r#""binary": ""#, r#""binary": "0"#);
    ends(older.path(), "merge part-1 part-2", USAGE, &["the file program differs"]);
}

#[test]
fn a_renamed_anomaly_is_still_found() {
    let results = unpack("3501ad18");
    ends(results.path(), "report malformed", PASS, &["malformed response"]);
    ends(results.path(), "check malformed", FAIL, &["same result as in the run"]);
}

#[test]
fn a_stored_failure_replays() {
    for commit in MIGRATED {
        let results = unpack(commit);
        ends(results.path(), "replay failure", FAIL, &["acknowledged writes lost"]);
    }
}

#[test]
#[ignore = "long"]
fn a_stored_pass_replays_without_a_removed_check() {
    let results = unpack("3501ad18");
    ends(results.path(), "replay pass", PASS, &["`require` has been removed"]);
}

#[test]
fn a_stored_crash_image_replays() {
    needs!(Fuse, Namespaces);
    for commit in MIGRATED {
        let results = unpack(commit);
        let replay = format!("replay {}", failed_image(results.path()).display());
        ends(results.path(), &replay, FAIL, &["(FAIL) now", "(FAIL) then"]);
    }
}

#[test]
fn a_plan_with_a_removed_feature_is_refused_by_name() {
    let results = unpack("3501ad18");
    edit(&results.path().join("pass/killed/plan.yaml"), "\ntests:", "\nhosts: [a, b]\ntests:");
    ends(results.path(), "replay pass", USAGE, &["`hosts`", "has been removed"]);
    ends(results.path(), "replay malformed", USAGE, &["`exits-by-design.cut-off`"]);
}

#[test]
fn a_run_without_its_summary_does_not_pass_on_a_removed_requirement() {
    let results = unpack("3501ad18");
    fs::remove_file(results.path().join("pass/summary.json")).unwrap();
    ends(results.path(), "check pass/killed", UNDECIDED, &["`require` has been removed"]);
}

#[test]
fn another_releases_result_can_only_get_worse() {
    let results = unpack("a55084f0");
    let set_result = |suite: &str, result: &str| {
        let path = results.path().join(suite).join("summary.json");
        let mut summary: Json = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        summary["runs"][0]["result"] = result.into();
        fs::write(path, summary.to_string()).unwrap();
    };

    set_result("failure", "pass");
    set_result("pass", "undecided");
    for path in ["failure", "failure/power-failure"] {
        ends(results.path(), &format!("check {path}"), FAIL, &["judges it more strictly"]);
    }
    for path in ["pass", "pass/killed"] {
        ends(results.path(), &format!("check {path}"), UNDECIDED, &["which stands"]);
    }
}

#[test]
fn early_results_print_their_saved_report_and_have_their_histories_checked() {
    let mut suites: Vec<_> = EARLY.map(|commit| (commit, "pass", PASS)).into();
    suites.extend(EARLY.map(|commit| (commit, "failure", FAIL)));
    suites.push(("b5ff87fc", "search", FAIL));

    for (commit, suite, code) in suites {
        let results = unpack(commit);
        let path = results.path();

        let (exit, printed, note) = program::run(path, &["report", suite]);
        assert_eq!(exit, PASS, "{note}");
        assert_eq!(printed, fs::read_to_string(path.join(suite).join("report.txt")).unwrap());
        assert!(note.contains("saved report"), "{note}");

        ends(
            path,
            &format!("check {suite}"),
            code,
            &["same verdict as in the run", "not their gates"],
        );
        for command in ["report --format json", "logs", "replay", "merge"] {
            ends(path, &format!("{command} {suite}"), USAGE, &["an early build"]);
        }
    }
}

#[test]
fn an_early_pass_fails_if_its_history_does() {
    let results = unpack("7c95cac4");
    let history = |run: &str| results.path().join(run).join("history.jsonl.gz");
    fs::copy(history("failure/power-failure"), history("pass/killed")).unwrap();
    ends(results.path(), "check pass", FAIL, &["is now fail"]);

    fs::remove_file(history("pass/killed")).unwrap();
    ends(results.path(), "check pass/killed", UNDECIDED, &["has no history"]);
}

#[test]
fn results_from_a_newer_release_are_refused() {
    let files = [
        ("part-1/summary.json", r#""schema_version": "#, "report part-1"),
        ("part-1/summary.json", r#""schema_version": "#, "replay part-1/killed"),
        ("part-1/killed/events.jsonl", r#""events":"#, "check part-1"),
        ("part-1/campaign.jsonl", r#""version":"#, "merge part-1 part-2"),
    ];
    for (name, field, command) in files {
        let results = unpack("a55084f0");
        edit(&results.path().join(name), field, &format!("{field}99"));
        ends(results.path(), command, USAGE, &["a newer release", "upgrade Splitbrain"]);
    }
}

#[test]
fn the_built_in_store_opens_its_snapshot_and_its_log() {
    for commit in ["a55084f0", "c61c4563", "45c76290"] {
        let results = unpack(commit);
        let arguments = ["node", "--id", "n1", "--data-dir", "data", "--replay-to", "end"];
        let (code, printed, errors) = program::run(results.path(), &arguments);
        assert_eq!(code, PASS, "{errors}");

        let state: Json = serde_json::from_str(&printed).unwrap();
        for number in 1..=50 {
            assert_eq!(state["values"][format!("k{number}")], number.to_string(), "{state}");
        }
    }
}
