//! Public histories with known verdicts, from a directory outside the repository. Its README has a
//! table of files and verdicts.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use bumpalo::Bump;

use crate::import::edn::{Edn, Parser};
use crate::import::{ReadOptions, open, read};
use crate::judge;
use crate::verdict::Verdict;

fn directory() -> PathBuf {
    let default = concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/histories");
    PathBuf::from(std::env::var("SPLITBRAIN_HISTORIES").unwrap_or_else(|_| default.to_string()))
}

fn skipped<T>(directory: &Path) -> Option<T> {
    // The test runner would capture `eprintln!`.
    let mut stderr = std::io::stderr();
    writeln!(stderr, "SKIPPED histories: no {}; set SPLITBRAIN_HISTORIES", directory.display())
        .unwrap();
    None
}

/// Returns the files in the table, and whether each is linearizable.
fn known(directory: &Path) -> Option<Vec<(PathBuf, bool)>> {
    let Ok(table) = fs::read_to_string(directory.join("README.md")) else {
        return skipped(directory);
    };
    let row = |line: &str| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let is_possible = match *cells.get(cells.len().checked_sub(2)?)? {
            "linearizable" => true,
            "NOT-linearizable" => false,
            _ => return None,
        };
        Some((directory.join(cells[1]), is_possible))
    };
    Some(table.lines().filter_map(row).collect())
}

#[test]
fn every_public_history_gets_its_known_verdict() {
    let directory = directory();
    let Some(known) = known(&directory) else { return };
    assert!(known.len() >= 116, "only {} histories in the table", known.len());
    let mut failures = Vec::new();
    for (path, is_possible) in known {
        let bytes = fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let mut reread = |options: &ReadOptions| read(&mut &bytes[..], options);
        // The registers of this file start at 0, which the file does not state.
        let initial = path.ends_with("multi-register.edn").then(|| "0".to_string());
        let options = ReadOptions { initial, ..ReadOptions::default() };
        let judged = reread(&options)
            .and_then(|file| judge::file(file, &options, None, Default::default(), &mut reread));
        let assessment =
            judged.unwrap_or_else(|error| panic!("{}: {error}", path.display())).assessment;
        let agrees = match assessment.verdict {
            Verdict::Pass => is_possible,
            Verdict::Fail => {
                !is_possible && assessment.decisive().is_some_and(|one| !one.anomalies.is_empty())
            }
            // Other tools pass a history without any response.
            Verdict::Unknown => is_possible && !String::from_utf8_lossy(&bytes).contains(":ok"),
        };
        if !agrees {
            failures.push(format!("{}: {assessment:?}", path.display()));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

/// Returns the verdict with its reasons, or the error.
fn outcome(text: &str, initial: Option<&str>) -> String {
    let options = ReadOptions { initial: initial.map(str::to_string), ..ReadOptions::default() };
    let parsed = match open(&mut text.as_bytes(), &options) {
        Ok((parsed, _)) => parsed,
        Err(error) => return format!("refused: {error}"),
    };
    let assessment = judge::assess(&parsed);
    let mut outcome = format!("{}\n{}", assessment.verdict, assessment.reason());
    for anomaly in assessment.judgements.iter().flat_map(|judgement| &judgement.anomalies) {
        outcome += &format!("\n{}: {}", anomaly.kind, anomaly.explanation.join(" "));
    }
    outcome
}

/// Small histories from user reports: file, initial value, verdict, and a part of the expected
/// output.
const CASES: [(&str, Option<&str>, &str, &str); 24] = [
    ("1-named-clients.jsonl", None, "fail", "phantom"),
    ("2-lost-message.edn", None, "fail", "a lost write: 1 was added"),
    ("3-refused-connection.txt", None, "pass", ""),
    ("3-the-same.edn", None, "pass", ""),
    ("4-client-chose-value.edn", None, "pass", ""),
    ("5-nothing-read.edn", None, "unknown", "nothing can be checked"),
    ("6-console-log.txt", None, "pass", ""),
    ("7-wide-writes.edn", None, "pass", ""),
    ("8-lock-story.edn", None, "fail", ""),
    ("9-answer-not-shown.edn", None, "refused", "line 4, column 1: expected a number"),
    ("9-answer-not-shown.edn", None, "refused", "got :read [1]"),
    ("no-process.edn", None, "fail", "stale-read"),
    ("ring-over-a-session.edn", None, "fail", ""),
    ("never-written.edn", None, "fail", ""),
    ("dirty-order.edn", None, "fail", "\ng0: "),
    ("excerpt.txt", Some("7"), "pass", ""),
    ("goes-on-after-info.txt", None, "pass", ""),
    ("long-fork.log", None, "fail", ""),
    ("keyed-stale.edn", None, "fail", "stale-read"),
    ("failed-add-counted.edn", None, "fail", ""),
    ("timeout-called-fail.edn", None, "fail", "was told that it failed (timeout)"),
    ("ids.edn", None, "fail", "duplicate"),
    ("later-insert-alone.edn", None, "fail", "without 1"),
    ("words-as-values.edn", None, "fail", "read register=\"b\""),
];

#[test]
fn every_small_history_gets_its_right_verdict() {
    let directory = directory().join("cases");
    if !directory.is_dir() {
        return skipped(&directory).unwrap_or_default();
    }
    let mut failures = Vec::new();
    for (file, initial, verdict, part) in CASES {
        let outcome = outcome(&fs::read_to_string(directory.join(file)).unwrap(), initial);
        if !outcome.starts_with(verdict) || !outcome.contains(part) {
            failures.push(format!("{file}: expected {verdict} with {part:?}, got {outcome}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Converts EDN events to a Jepsen log and to JSON, if both formats can express them.
fn in_other_formats(text: &str) -> Option<[String; 2]> {
    let arena = Bump::new();
    let mut parser = Parser::new(text.as_bytes(), &arena);
    let mut events = Vec::new();
    while parser.skip_space().unwrap().is_some() {
        match parser.form().unwrap() {
            Edn::Sequence(all) => events.extend(all),
            event => events.push(event),
        }
    }
    let (mut log, mut array) = (String::new(), Vec::new());
    for event in events {
        let part = |name: &str| event.get(name).map(Edn::to_string);
        log += &format!("{}\t{}\t{}", part("process")?, part("type")?, part("f")?);
        log += &format!("\t{}", part("value").unwrap_or("nil".to_string()));
        log += &format!("\t{}\n", part("error").unwrap_or_default());
        array.push(json(&event));
    }
    Some([log, serde_json::Value::from(array).to_string()])
}

fn json(edn: &Edn<'_>) -> serde_json::Value {
    match edn {
        Edn::Nil => serde_json::Value::Null,
        Edn::Bool(is) => (*is).into(),
        Edn::Int(number) => (*number).into(),
        Edn::Text(word) | Edn::Keyword(word) | Edn::Symbol(word) => (*word).into(),
        Edn::Sequence(items) => items.iter().map(json).collect(),
        Edn::Map(entries) => {
            let name = |key: &Edn<'_>| key.to_string().trim_matches([':', '"']).to_string();
            entries.iter().map(|(key, value)| (name(key), json(value))).collect()
        }
    }
}

#[test]
fn the_same_run_gets_the_same_verdict_in_every_format() {
    let directory = directory().join("cases");
    if !directory.is_dir() {
        return skipped(&directory).unwrap_or_default();
    }
    let mut compared = 0;
    for (file, initial, verdict, _) in CASES.iter().filter(|case| case.0.ends_with(".edn")) {
        let text = fs::read_to_string(directory.join(file)).unwrap();
        for other in in_other_formats(&text).into_iter().flatten() {
            let outcome = outcome(&other, *initial);
            assert!(
                outcome.starts_with(verdict),
                "{file}: expected {verdict}, got {outcome}\n{other}"
            );
            compared += 1;
        }
    }
    assert!(compared > 20, "only {compared} files were compared");
}
