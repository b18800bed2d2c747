//! The words that reports print and that name nothing of a suite: results, the parts of a canary,
//! gates that every run has, checkers, requirements of the evidence. `explain` tells them beside what
//! `list` has.

use splitbrain_reports::record::Metric;

use crate::faults::KINDS;
use crate::suite::manual;

/// These words with their texts: the sections of the manual that are on no fault and no gate of a
/// suite.
pub(super) fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    let is_fault = |name| KINDS.iter().any(|kind| kind.name == name);
    manual::sections().filter(move |(name, _)| !is_fault(*name) && name.parse::<Metric>().is_err())
}

/// Other spellings, as stories and literature have them, and the names that `list` has.
pub(super) const SPELLINGS: [(&str, &str); 7] = [
    ("cas", "compare-and-set"),
    ("healed", "heal"),
    ("mismatches", "mismatch"),
    ("gsingle", "g-single"),
    ("bruteforce", "brute-force"),
    ("linearizability", "linearizable"),
    ("fault-free-run", "fault-free"),
];

/// A name as it is looked up: `Read Skew (G-single)` is `read-skew`.
pub(super) fn plain(name: &str) -> String {
    let name = name.split(" (").next().unwrap_or_default();
    let name = name.trim().to_lowercase().split([' ', '_']).collect::<Vec<_>>().join("-");
    let known = SPELLINGS.iter().find(|(spelling, _)| *spelling == name);
    known.map_or(name, |(_, known)| (*known).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_found_as_reports_and_stories_spell_it() {
        for (spelled, known) in [
            ("FAIL", "fail"),
            ("G-single", "g-single"),
            ("read skew (G-single)", "read-skew"),
            ("brute force", "brute-force"),
            ("lost-write", "lost-write"),
        ] {
            assert_eq!(plain(spelled), known);
        }
    }

    #[test]
    fn every_term_is_said_in_one_line_and_explained_in_lines_that_fit() {
        for (name, text) in all() {
            assert_eq!(plain(name), name);
            let called = plain(text.split([':', ',']).next().unwrap());
            assert!(called.ends_with(name), "{name} has the text of {called}");
            assert!(text.lines().count() >= 3, "{name} is hardly explained");
            assert!(text.lines().all(|line| line.chars().count() <= 80), "{name} is too wide");
        }
    }
}
