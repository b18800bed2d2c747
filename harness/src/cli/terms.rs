//! The terms that only reports use: results, purposes of runs, implicit gates, checkers and kinds
//! of evidence.

use splitbrain_record::Metric;
use splitbrain_runner::suite::manual;

/// Returns each term with its section of the manual.
pub(super) fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    manual::sections().filter(|(name, _)| name.parse::<Metric>().is_err())
}

/// Alternative spellings from reports and the literature, each with its canonical name.
pub(super) const SPELLINGS: [(&str, &str); 7] = [
    ("cas", "compare-and-set"),
    ("healed", "heal"),
    ("mismatches", "mismatch"),
    ("gsingle", "g-single"),
    ("bruteforce", "brute-force"),
    ("linearizability", "linearizable"),
    ("fault-free-run", "fault-free"),
];

/// Normalizes a name for lookup: `Read Skew (G-single)` becomes `read-skew`.
pub(super) fn plain(name: &str) -> String {
    let without_remark = name.split(" (").next().unwrap_or_default();
    let hyphenated = without_remark.trim().to_lowercase().replace([' ', '_'], "-");

    match SPELLINGS.iter().find(|(spelling, _)| *spelling == hyphenated) {
        Some((_, canonical)) => (*canonical).to_string(),
        None => hyphenated,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_normalized() {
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
    fn every_term_has_a_summary_and_an_explanation_that_fits() {
        for (name, text) in all() {
            assert_eq!(plain(name), name);
            let called = plain(text.split([':', ',']).next().unwrap());
            assert!(called.ends_with(name), "{name} has the text of {called}");
            assert!(text.lines().count() >= 3, "{name} is hardly explained");
            assert!(text.lines().all(|line| line.chars().count() <= 80), "{name} is too wide");
        }
    }
}
