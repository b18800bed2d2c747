//! Tests the error messages for invalid suites.
//!
//! Each case file starts with a valid suite. A case then has a `## title`, an edit to that suite, a
//! blank line, and the expected output. In the edit, the `+` lines replace the `-` lines, or are
//! appended if there are no `-` lines. `- *` stands for the whole suite.
//! `SPLITBRAIN_UPDATE_CASES=1` rewrites the expected output.

use std::path::Path;
use std::{env, fs};

use indoc::indoc;
use rand::RngExt;
use splitbrain_history::seed::Seed;
use splitbrain_history::testing::long_tests;

use super::{kinds, parsed};
use crate::suite::parse;

fn edited(suite: &str, edit: &str) -> String {
    let lines = |sign: char| -> String {
        let lines = edit.lines().filter_map(|line| line.strip_prefix(sign));
        lines.map(|line| format!("{}\n", line.strip_prefix(' ').unwrap_or(line))).collect()
    };
    match (lines('-').as_str(), lines('+')) {
        ("*\n", new) => new,
        ("", new) => format!("{suite}{new}"),
        (old, new) => suite.replacen(old, &new, 1),
    }
}

/// Shortens the lists of all faults, so that a new fault does not change the expected output.
fn without_fault_lists(error: &str) -> String {
    let (mut output, mut in_list) = (String::new(), false);
    for line in error.split_inclusive('\n') {
        if let Some(start) = ["`kill`, `stop`, ", "supports kill, stop, "]
            .iter()
            .find_map(|start| Some(line.find(start)? + start.len()))
        {
            output += &format!("{}...\n", &line[..start]);
            in_list = true;
        } else if !(in_list && line.starts_with("          ")) {
            output += line;
            in_list = false;
        }
    }
    output
}

fn check_cases(file: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/suite/tests").join(file);
    let text = fs::read_to_string(&path).unwrap();
    let mut sections = text.split("\n## ");
    let (suite, kinds) = (sections.next().unwrap(), kinds());
    parsed(suite);
    let (mut updated, mut changed) = (suite.to_string(), String::new());
    for case in sections {
        let (edit, expected) = case.split_once("\n\n").unwrap();
        let error = parse("suite.yaml", &edited(suite, edit), &kinds).expect_err(edit);
        assert!(error.problems().all(|problem| problem.help.is_some()), "no help: {error}");
        let error = without_fault_lists(&error.to_string());
        updated += &format!("\n## {edit}\n\n{error}");
        if error != expected {
            changed += &format!("## {edit}\n\nexpected:\n{expected}\ngot:\n{error}\n");
        }
    }
    match env::var_os("SPLITBRAIN_UPDATE_CASES") {
        Some(_) => fs::write(path, updated).unwrap(),
        None => assert!(changed.is_empty(), "{changed}"),
    }
}

#[test]
fn each_rule_has_a_message_with_position_and_help() {
    check_cases("rules.txt");
}

#[test]
fn common_mistakes_get_specific_advice() {
    check_cases("mistakes.txt");
}

#[test]
fn a_byte_order_mark_and_windows_line_ends_are_accepted() {
    let text = include_str!("everything.yaml");
    assert_eq!(parsed(&format!("\u{feff}{}", text.replace('\n', "\r\n"))), parsed(text));
}

#[test]
fn a_string_field_takes_a_number_verbatim() {
    let suite = parsed(indoc! {"
            suite: s
            tests: [{ name: a, workload: set }]
            target: { store: { set: { election: 1.10, fencing: &seed 0x10, fsync: *seed } } }
        "});
    let set = suite.target.unwrap().set.into_values().collect::<Vec<_>>();
    assert_eq!(set, ["1.10", "0x10", "0x10"]);
}

#[test]
fn no_text_makes_the_reader_panic() {
    const INSERTED: [char; 14] =
        ['{', '}', '[', '\n', '\r', '\t', ' ', ':', '0', 'ü', '"', '&', '*', '|'];
    let (kinds, mut rng) = (kinds(), Seed(1).stream("mutations"));
    for _ in 0..long_tests::cases(1500) {
        let mut chars: Vec<char> = include_str!("everything.yaml").chars().collect();
        for _ in 0..rng.random_range(1..4) {
            let at = rng.random_range(0..chars.len());
            match rng.random_range(0..3) {
                0 if chars.len() > 1 => drop(chars.remove(at)),
                1 => chars.insert(at, INSERTED[rng.random_range(0..INSERTED.len())]),
                _ => chars.truncate(at.max(1)),
            }
        }
        if let Err(error) = parse("suite.yaml", &chars.into_iter().collect::<String>(), &kinds) {
            assert!(!error.to_string().is_empty());
        }
    }
}
