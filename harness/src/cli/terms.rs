//! The terms that only reports use: results, checks, column names and failure reasons.

use splitbrain_record::Metric;
use splitbrain_runner::suite::manual;

/// Returns each term with its section in the manual.
pub(super) fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    manual::sections().filter(|(name, _)| name.parse::<Metric>().is_err())
}

/// Returns each name in the manual's lists, with its entry under the section's title. An entry can
/// have several names: `- send, poll: ...`.
pub(super) fn list_entries() -> Vec<(String, String)> {
    let mut entries = Vec::new();
    for (_, section) in all() {
        let title = section.lines().next().unwrap_or_default();
        for entry in section.split("\n- ").skip(1) {
            let (names, _) = entry.split_once(": ").expect("an entry starts with its names");
            for name in names.split(", ") {
                entries.push((plain(name), format!("{title}\n- {entry}\n")));
            }
        }
    }
    entries
}

/// Alternative spellings from reports and the literature, each with its canonical name.
pub(super) const SPELLINGS: [(&str, &str); 15] = [
    ("cas", "compare-and-set"),
    ("healed", "heal"),
    ("mismatches", "mismatch"),
    ("gsingle", "g-single"),
    ("bruteforce", "brute-force"),
    ("linearizability", "linearizable"),
    ("fault-free-run", "fault-free"),
    ("check-script", "checks"),
    ("crashed", "no-crash"),
    ("downtime", "outage"),
    ("level-of-consistency", "consistency-level"),
    ("nemesis", "fault"),
    ("power-failure", "power-failure"),
    ("guarantee", "guarantee"),
    ("protection", "safeguard"),
];

/// Normalizes a name for lookup: `Read Skew (G-single)` becomes `read-skew`, and `check:mine`
/// becomes `check:`.
pub(super) fn plain(name: &str) -> String {
    let without_remark = name.split(" (").next().unwrap_or_default();
    let generic = without_remark.split_inclusive(':').next().unwrap_or_default();
    let hyphenated = generic.trim().to_lowercase().replace([' ', '_'], "-");

    match SPELLINGS.iter().find(|(spelling, _)| *spelling == hyphenated) {
        Some((_, canonical)) => (*canonical).to_string(),
        None => hyphenated,
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::CheckName;

    use super::*;

    #[test]
    fn every_built_in_check_is_explained() {
        let entries = list_entries();
        for check in CheckName::BUILT_IN.iter().chain(CheckName::EVIDENCE) {
            let name = check.to_string();
            let is_listed = entries.iter().any(|entry| entry.0 == name);
            assert!(is_listed || manual::section(&name).is_some(), "{name}");
        }
    }

    #[test]
    fn names_are_normalized() {
        for (spelled, known) in [
            ("FAIL", "fail"),
            ("G-single", "g-single"),
            ("read skew (G-single)", "read-skew"),
            ("brute force", "brute-force"),
            ("lost-write", "lost-write"),
            ("check:mine", "check:"),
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
