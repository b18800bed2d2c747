//! Small histories with their right verdicts: runs every case of the `*.txt` files in this directory
//! the way `splitbrain check` does.
//!
//! ```text
//! === a title
//! flags: --consistency causal        optional
//! expect: fail                       pass, fail, undecided or refused
//! says: stale-read                   text that the result must contain; optional, may repeat
//! never: phantom                     text that it must not contain; optional, may repeat
//! ---
//! the history, up to the next title
//! ```
//!
//! A line `PROCESS FUNCTION VALUE => ANSWER` of a history stands for two EDN events: an invocation and its
//! completion. `ANSWER` is a value, or `ok`, `fail` or `info`, which repeat `VALUE`.
//! `CASE=text` runs only the cases whose file name or title contains the text, and prints their results.

use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;

use splitbrain_workloads::history::{self};
use splitbrain_workloads::import::{Format, ReadOptions};
use splitbrain_workloads::judge::{self, JudgedFile};
use splitbrain_workloads::verdict::Verdict;

#[derive(Default)]
struct Case {
    name: String,
    flags: String,
    expect: String,
    says: Vec<String>,
    never: Vec<String>,
    history: String,
}

fn cases() -> Vec<Case> {
    let directory = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases")).unwrap();
    let mut paths: Vec<_> = directory.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    paths.sort();
    let mut cases = Vec::new();
    for path in paths {
        let text = format!("\n{}", fs::read_to_string(&path).unwrap());
        let file = path.file_name().unwrap().to_string_lossy();
        cases.extend(text.split("\n=== ").skip(1).map(|case| parse(&file, case)));
    }
    cases
}

fn parse(file: &str, text: &str) -> Case {
    let (title, rest) = text.split_once('\n').unwrap();
    let mut case = Case { name: format!("{file}: {title}"), ..Case::default() };
    let (head, history) = rest.split_once("\n---\n").expect(&case.name);
    for line in head.lines() {
        match line.split_once(": ") {
            Some(("flags", flags)) => case.flags = flags.to_string(),
            Some(("expect", verdict)) => case.expect = verdict.to_string(),
            Some(("says", part)) => case.says.push(part.to_string()),
            Some(("never", part)) => case.never.push(part.to_string()),
            _ => panic!("{}: expected flags, expect, says or never, got {line:?}", case.name),
        }
    }
    let lines = history.trim_end().lines();
    let lines = lines.map(|line| events(line).unwrap_or_else(|| line.to_string()));
    case.history = lines.collect::<Vec<_>>().join("\n");
    case
}

/// The two events of a line `0 read nil => 3`; `None` for any other line.
fn events(line: &str) -> Option<String> {
    let (call, answer) = line.split_once(" => ")?;
    let (process, call) = call.split_once(' ')?;
    let (function, value) = call.split_once(' ')?;
    let (kind, answer) = match answer {
        "ok" | "fail" | "info" => (answer, value),
        answer => ("ok", answer),
    };
    Some(format!(
        "{{:process {process}, :type :invoke, :f :{function}, :value {value}}}\n\
         {{:process {process}, :type :{kind}, :f :{function}, :value {answer}}}"
    ))
}

fn check(flags: &str, history: &[u8]) -> Result<JudgedFile, history::HistoryError> {
    let (mut reading, mut level) = (ReadOptions::default(), None);
    let words: Vec<&str> = flags.split_whitespace().collect();
    for flag in words.chunks(2) {
        match *flag {
            ["--consistency", name] => level = Some(name.parse().unwrap()),
            ["--initial", value] => reading.initial = Some(value.to_string()),
            ["--model", name] => reading.model = Some(name.parse().unwrap()),
            ["--nil-read", word] => reading.nil_read = Some(word.parse().unwrap()),
            ["--order", word] => reading.order = Some(word.parse().unwrap()),
            ["--sessions", word] => reading.sessions = Some(word.parse().unwrap()),
            ["--ok-false", word] => reading.ok_false = Some(word.parse().unwrap()),
            ["--written", word] => reading.written = Some(word.parse().unwrap()),
            ["--pairs", word] => reading.pairs = Some(word.parse().unwrap()),
            ["--format", name] => {
                let mut formats = Format::ALL.into_iter();
                reading.format = Some(formats.find(|format| format.name() == name).unwrap());
            }
            _ => panic!("unknown flag: {flag:?}"),
        }
    }
    let mut read =
        |reading: &ReadOptions| splitbrain_workloads::import::read(&mut &*history, reading);
    judge::file(read(&reading)?, &reading, level, &mut read)
}

/// The verdict, and everything that a report would be made of.
fn result(flags: &str, history: &[u8]) -> (&'static str, String) {
    let JudgedFile { file: opened, assessment: finding } = match check(flags, history) {
        Ok(judged) => judged,
        Err(error) => return ("refused", error.to_string()),
    };
    let mut text = format!("model {}\n{:?}\n", opened.history.model().name(), opened.remarks);
    match &finding.conclusion {
        None => {
            for judgement in &finding.judgements {
                writeln!(text, "{}: {}", judgement.checker, judgement.summary).unwrap();
                for anomaly in &judgement.anomalies {
                    writeln!(text, "{}: {}", anomaly.kind, anomaly.explanation.join(" ")).unwrap();
                }
            }
            text.extend(finding.levels.iter().map(|levels| format!("levels: {levels}")));
        }
        Some(judge::Conclusion { sentence, explanation }) => {
            writeln!(text, "{sentence}").unwrap();
            text.extend(explanation.iter().map(|explanation| explanation.sentences.join(" ")));
        }
    }
    let verdict = match finding.verdict {
        Verdict::Pass => "pass",
        Verdict::Fail => "fail",
        Verdict::Unknown => "undecided",
    };
    (verdict, text)
}

#[test]
fn every_case_gets_its_verdict() {
    let only = std::env::var("CASE").ok();
    let mut cases = cases();
    cases.retain(|case| only.as_ref().is_none_or(|only| case.name.contains(only)));
    assert!(!cases.is_empty(), "no case was found");
    let mut wrong = Vec::new();
    for Case { name, flags, expect, says, never, history } in cases {
        let (verdict, text) = result(&flags, history.as_bytes());
        if only.is_some() {
            writeln!(std::io::stderr(), "{name}: {verdict}\n{text}\n").unwrap();
        }
        let has = |part: &String| text.contains(part);
        if verdict != expect || !says.iter().all(has) || never.iter().any(has) {
            wrong.push(format!(
                "{name}\nexpected {expect} with {says:?} and without {never:?}, got {verdict}:\n{text}"
            ));
        }
    }
    assert!(wrong.is_empty(), "{} wrong:\n\n{}", wrong.len(), wrong.join("\n\n"));
}

#[test]
fn no_truncated_case_panics() {
    for Case { name, flags, history, .. } in cases() {
        // Every byte of the last two lines; the lines before them are of the same kind.
        let last = history.rmatch_indices('\n').nth(1).map_or(0, |(at, _)| at);
        for length in (last..history.len()).filter(|_| history.len() < 1000) {
            let (_, text) = result(&flags, &history.as_bytes()[..length]);
            assert!(!text.contains("crashed:"), "{name}, the first {length} bytes: {text}");
        }
    }
}
