//! Terms from the reports and the glossary. `explain` knows them, but `list` does not show them.

use splitbrain_record::{Cause, Metric};
use splitbrain_runner::suite::manual;

use super::{Topic, paragraph};

/// Adds all terms. We skip a glossary entry if its name already has a longer explanation.
pub(in crate::cli) fn add_to(topics: &mut Vec<Topic>) {
    topics.extend(all().map(|(name, text)| Topic::term(name, format!("{text}\n"))));
    topics.extend(Cause::ALL.map(cause));
    for (word, text) in glossary() {
        let name = plain(word);
        if !topics.iter().any(|topic| topic.is_called(&name)) {
            topics.push(Topic::term(name, paragraph(&format!("{word}: "), &text)));
        }
    }
    topics.extend(list_entries().into_iter().map(|(name, text)| Topic::term(name, text)));
}

/// Explains a reason why a check can be unknown, with its remedy.
fn cause(cause: Cause) -> Topic {
    let mut lines = include_str!("../../../../docs/guides/undecided.md").lines();
    let row = lines.find_map(|line| line.strip_prefix(&format!("| `{cause}` | ")));
    let text = row.expect("the page lists every cause").replace(" |", "");
    let topic = Topic::term(cause, paragraph(&format!("{cause}: "), &text));
    Topic { aliases: vec!["undecided".to_string()], ..topic }
}

/// Returns the glossary entries, without links to other pages.
fn glossary() -> impl Iterator<Item = (&'static str, String)> {
    include_str!("../../../../docs/reference/glossary.md").lines().filter_map(|line| {
        let (word, text) = line.strip_prefix("- **")?.split_once("**: ")?;
        Some((word, without_links(text)))
    })
}

/// Removes the Markdown links in parentheses: ` ([title](page.md))`.
fn without_links(text: &str) -> String {
    let mut parts = text.split(" ([");
    let mut plain = parts.next().unwrap_or_default().to_string();
    for part in parts {
        if let Some((_link, after_link)) = part.split_once("))") {
            plain.push_str(after_link);
        }
    }
    plain
}

/// Returns each term with its section in the manual.
fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    manual::sections().filter(|(name, _)| name.parse::<Metric>().is_err())
}

/// Returns each name in the manual's lists, with its entry under the section's title. An entry can
/// have several names: `- send, poll: ...`.
fn list_entries() -> Vec<(String, String)> {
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
const SPELLINGS: [(&str, &str); 13] = [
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
    ("protection", "safeguard"),
];

/// Normalizes a name for lookup: `Read Skew (G-single)` becomes `read-skew`, and `check:mine`
/// becomes `check:`.
pub(in crate::cli) fn plain(name: &str) -> String {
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
    use splitbrain_history::verdict::AnomalyKind;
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
    fn every_alternative_spelling_has_a_topic() {
        let mut topics = Vec::new();
        add_to(&mut topics);

        for (_, known) in SPELLINGS {
            let is_kind = AnomalyKind::ALL.into_iter().any(|kind| kind.name() == known);
            assert!(is_kind || topics.iter().any(|topic| topic.is_called(known)), "{known}");
        }
    }

    #[test]
    fn the_glossary_is_explained_as_plain_text() {
        let words: Vec<_> = glossary().collect();
        assert!(words.len() >= 40, "{}", words.len());
        let (_, fault) = words.iter().find(|(word, _)| *word == "fault").expect("it is there");
        assert!(fault.ends_with("until it is healed.") && !fault.contains(".md"), "{fault}");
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
