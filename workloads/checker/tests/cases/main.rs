//! Runs the cases in the `*.txt` files below this directory the way `splitbrain check` does.
//!
//! ```text
//! === a title
//! # a comment
//! expect: fail
//! workload: register
//! ---
//! c1 n1 10-20 write x=1
//! c2 n2 30-40 read x=absent
//! --- output
//! linearizable: fail: 1 stale-read
//! ...
//! ```
//!
//! | key | meaning |
//! |---|---|
//! | `expect` | the verdict: `pass`, `fail`, `undecided`, or `refused` for an unreadable file |
//! | `checker` | `expect` is this checker's verdict alone |
//! | `keeps`, `breaks` | consistency levels at which the history must pass, or fail |
//! | `at: LEVELS => RESULT` | the verdict at these levels, followed by all kinds of anomaly found; may repeat |
//! | `says`, `never` | a string that the output must contain, or must not; may repeat |
//! | `flags` | options for `splitbrain check` |
//! | `workload` | the history comes from this workload, and is written as in [`notation::history`] |
//! | `show: counts` | the output includes the checkers' counts |
//!
//! Without `workload`, the history is a file in any supported format, where lines in the style of
//! [`notation::jepsen_events`] stand for EDN events.
//!
//! The section `--- output` is optional. `SPLITBRAIN_UPDATE_CASES=1` fills it in; that never changes
//! an expected verdict. `CASE=string` runs only the cases whose file name or title contains the
//! string, and prints their output. The brute-force checker must confirm every reported anomaly.

mod case;
mod coverage;
mod output;

use std::io::Write as _;

use case::{Case, CaseFile};
use splitbrain_history::testing::notation;

/// Compares a case's results with its expectations, and returns the differences.
fn differences(case: &Case, verdict: &str, output: &str) -> Vec<String> {
    let mut differences = Vec::new();
    if let Some(expected) = case.value("expect").filter(|expected| *expected != verdict) {
        differences.push(format!("expected the verdict {expected}, got {verdict}"));
    }
    let joined = output.split_whitespace().collect::<Vec<_>>().join(" ");
    let missing = case.values("says").filter(|part| !joined.contains(part));
    differences.extend(missing.map(|part| format!("expected {part:?} in the output")));
    let unwanted = case.values("never").filter(|part| joined.contains(part));
    differences.extend(unwanted.map(|part| format!("expected no {part:?} in the output")));
    for (key, expected) in [("keeps", "pass"), ("breaks", "fail")] {
        for level in case.values(key).flat_map(str::split_whitespace) {
            let (verdict, output) = output::render(case, &case.check(&case.file(), Some(level)));
            if verdict != expected {
                differences.push(format!("expected {expected} at {level}, got:\n{output}"));
            }
        }
    }
    for (levels, expected) in case.values("at").map(|at| at.split_once(" => ").expect(at)) {
        for level in levels.split_whitespace() {
            let result = case.check(&case.file(), Some(level));
            let judgements = result.iter().flat_map(|judged| &judged.assessment.judgements);
            let kinds = judgements.flat_map(|judgement| judgement.found.keys());
            let (verdict, output) = output::render(case, &result);
            if kinds.fold(verdict.to_string(), |all, kind| format!("{all} {kind}")) != expected {
                differences.push(format!("expected {expected} at {level}, got:\n{output}"));
            }
        }
    }
    differences
}

#[test]
fn every_case_gets_its_verdict_and_output() {
    let filter = std::env::var("CASE").ok();
    let is_update = std::env::var_os("SPLITBRAIN_UPDATE_CASES").is_some();
    let (mut ran, mut failures) = (0, Vec::new());
    for mut file in CaseFile::all() {
        let is_selected =
            |case: &&mut Case| filter.as_ref().is_none_or(|filter| case.name.contains(filter));
        for case in file.cases.iter_mut().filter(is_selected) {
            ran += 1;
            let (verdict, output) = output::render(case, &case.check(&case.file(), None));
            if filter.is_some() {
                writeln!(std::io::stderr(), "{}: {verdict}\n{output}", case.name).unwrap();
            }
            let mut differences = differences(case, verdict, &output);
            match &mut case.output {
                Some(expected) if is_update => expected.clone_from(&output),
                Some(expected) if *expected != output => {
                    differences.push(format!("expected the output:\n{expected}"));
                }
                _ => {}
            }
            if !differences.is_empty() {
                failures.push(format!("{}\n{}\ngot:\n{output}", case.name, differences.join("\n")));
            }
        }
        if is_update {
            file.save();
        }
    }
    assert!(ran > 0, "no case was found");
    assert!(failures.is_empty(), "{} cases failed:\n\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn no_level_means_the_strongest() {
    let cases = CaseFile::all().into_iter().flat_map(|file| file.cases);
    for case in
        cases.filter(|case| case.value("workload").is_none() && case.value("flags").is_none())
    {
        let results =
            [None, Some("strict-serializable")].map(|level| case.check(&case.file(), level));
        // A bank passes only if no level is claimed for it.
        if let [Ok(unnamed), Ok(named)] = results
            && unnamed.assessment.judgements.iter().all(|judgement| judgement.checker != "bank")
        {
            assert_eq!(unnamed.assessment.judgements, named.assessment.judgements, "{}", case.name);
        }
    }
}

#[test]
fn no_importer_panics_on_a_truncated_case() {
    let cases = CaseFile::all().into_iter().flat_map(|file| file.cases);
    for case in cases.filter(|case| !case.name.starts_with("checkers/")) {
        let file = case.file();
        // Cut at every byte of the last two lines; the lines before them are of the same kind.
        let start = file.rmatch_indices('\n').nth(1).map_or(0, |(offset, _)| offset);
        for length in (start..file.len()).filter(|_| file.len() < 1000) {
            let (_, output) = output::render(&case, &case.check(&file.as_bytes()[..length], None));
            assert!(!output.contains("crashed:"), "{}, cut to {length} bytes: {output}", case.name);
        }
    }
}
