//! `splitbrain explain`: explains a name from `list`, a term of the reports or an entry of the
//! glossary.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use splitbrain_reports::judge::{ExitCode, wording};
use splitbrain_reports::record::Metric;
use splitbrain_reports::text;
use splitbrain_workloads::history::level::Level;
use splitbrain_workloads::verdict::AnomalyKind;
use splitbrain_workloads::workload::WORKLOADS;

use super::{CommandResult, Failure, list, print, terms};
use crate::faults::KINDS;
use crate::store::loading::catalog::{self, Bug, Profile, StoreMetadata, Switch};
use crate::suite;
use crate::suite::manual;

#[derive(clap::Args)]
pub(super) struct Args {
    /// A name from `splitbrain list` or a term from a report; it may contain spaces, as in `brute force`
    #[arg(required = true)]
    name: Vec<String>,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let query = args.name.join(" ");
    let store = catalog::describe()?;
    let topics = topics(&store)?;
    let lookup = |name: String| {
        let text = topics.iter().filter(|topic| topic.name == name).map(|topic| (topic.text)());
        Some(text.collect::<Vec<String>>()).filter(|text| !text.is_empty())
    };
    let name = terms::plain(&query);
    let Some(text) = lookup(name.clone()).or_else(|| lookup(singular(&name))) else {
        return Err(unknown(&query, &topics));
    };
    // A name can have several meanings; print all.
    print(&text::fitted(&text.join("\n")));
    Ok(ExitCode::Pass)
}

/// Returns the singular of a report heading such as `CANARIES`.
fn singular(name: &str) -> String {
    match name.strip_suffix("ies") {
        Some(stem) => format!("{stem}y"),
        None => name.trim_end_matches('s').to_string(),
    }
}

/// A name with a function that renders its explanation.
struct Topic<'a> {
    name: String,
    text: Box<dyn Fn() -> String + 'a>,
}

fn topic<'a>(name: impl ToString, text: impl Fn() -> String + 'a) -> Topic<'a> {
    Topic { name: name.to_string(), text: Box::new(text) }
}

/// Returns the entries of the glossary, without links to other pages.
fn glossary() -> impl Iterator<Item = (&'static str, String)> {
    include_str!("../../../docs/glossary.md").lines().filter_map(|line| {
        let (word, text) = line.strip_prefix("- **")?.split_once("**: ")?;
        let mut parts = text.split(" ([");
        let mut plain = parts.next().unwrap_or_default().to_string();
        plain.extend(parts.filter_map(|link| Some(link.split_once("))")?.1)));
        Some((word, plain))
    })
}

/// Returns all topics.
fn topics(store: &StoreMetadata) -> Result<Vec<Topic<'_>>, Failure> {
    let mut topics = Vec::new();
    for (file, text) in suite::shipped() {
        let name = file.trim_end_matches(".yaml");
        topics.push(topic(name, move || {
            let about = paragraph(&format!("suite {name}: "), &list::introduction(text));
            about + &format!("\n  splitbrain run {name}\n")
        }));
    }
    for kind in KINDS {
        topics.push(topic(kind.name, move || {
            let text = kind.reference();
            paragraph(&format!("fault {}: ", kind.name), kind.summary) + &format!("\n{text}")
        }));
    }
    for (name, summary) in WORKLOADS {
        topics.push(topic(name, move || workload(name, summary)));
    }
    let kinds = catalog::kinds()?;
    for kind in kinds.iter().cloned() {
        topics.push(topic(kind.name(), move || {
            let name = kind.name();
            let about = kind.general.about.as_deref().unwrap_or_default();
            let example = format!("\n  target: {{ {name}: {{ nodes: 3 }} }}\n");
            paragraph(&format!("target {name}: "), about)
                + "\nSettings: splitbrain list targets\n"
                + &example
        }));
    }
    topics.extend(
        store.profiles.iter().map(|entry| topic(&entry.name, move || profile(entry, store))),
    );
    topics.extend(
        store.switches.iter().map(|entry| topic(&entry.name, move || switch(entry, store))),
    );
    topics.extend(store.bugs.iter().map(|entry| topic(&entry.name, move || bug(entry))));
    for (name, text) in terms::all() {
        topics.push(topic(name, move || format!("{text}\n")));
    }
    for kind in AnomalyKind::ALL {
        let names = names(kind).into_iter();
        topics.extend(names.map(|name| topic(name, move || anomaly(kind, store))));
    }
    for (name, meaning) in Level::all() {
        let plain = name.split('=').next().unwrap_or_default().to_string();
        if topics.iter().all(|known| known.name != plain) {
            topics.push(topic(plain.clone(), move || {
                let first = format!("level of consistency {name}: ");
                let [weaker, stronger] = Level::relatives(&plain).map(|names| match *names {
                    [] => "no other level".to_string(),
                    _ => names.join(", "),
                });
                let example = format!("\n  splitbrain check history.edn --consistency {name}\n");
                paragraph(&first, meaning)
                    + "\n"
                    + &paragraph("  It implies: ", &weaker)
                    + &paragraph("  It is implied by: ", &stronger)
                    + &example
            }));
        }
    }
    for metric in Metric::ALL {
        topics.push(topic(metric.name(), move || {
            let (meaning, example) = (metric.meaning(), metric.example());
            let text = manual::section(metric.name()).unwrap_or_default();
            paragraph(&format!("gate {metric}: "), meaning)
                + &format!("\n  gates: {{ {metric}: \"{example}\" }}\n\n{text}\n")
        }));
    }
    for code in ExitCode::ALL {
        topics.push(topic(code as u8, move || {
            paragraph(&format!("exit code {}: ", code as u8), code.meaning())
        }));
    }
    for (word, text) in glossary() {
        let name = terms::plain(word);
        if topics.iter().all(|known| known.name != name) {
            topics.push(topic(name, move || paragraph(&format!("{word}: "), &text)));
        }
    }
    // Settings come last, because they must not hide glossary entries of the same name.
    for kind in kinds.iter() {
        for (setting, text) in list::settings(kind) {
            let example = format!("\n  target: {{ {}: {{ {setting}: ... }} }}\n", kind.name());
            let first = format!("setting {setting}: ");
            topics.push(topic(setting, move || paragraph(&first, &text) + &example));
        }
    }
    Ok(topics)
}

fn workload(name: &str, summary: &str) -> String {
    let mut text = paragraph(&format!("workload {name}: "), summary) + "\n";
    // Every parameter has a default, so the empty map gives the default workload.
    if let Ok(spec) = crate::config::from_json::<splitbrain_workloads::workload::WorkloadSpec>(
        &json!({ name: {} }),
    ) {
        let names = |names: Vec<String>| names.join(", ");
        let needs = names(spec.needs().iter().map(ToString::to_string).collect());
        let checkers = spec.checkers(None).iter().map(|checker| checker.name.to_string()).collect();
        let kinds = names(spec.kinds().iter().map(ToString::to_string).collect());
        text.push_str(&paragraph("Default     ", &spec.describe()));
        text.push_str(&paragraph("Operations  ", &kinds));
        text.push_str(&paragraph("Checkers    ", &names(checkers)));
        if !needs.is_empty() {
            text.push_str(&paragraph("Target      ", &format!("must support {needs}")));
        }
        text.push('\n');
        text.push_str(&paragraph("  workload: ", &flow(&json!(spec))));
    }
    text + "\nParameters: docs/suite-reference.md\n"
}

/// Formats a value without special characters as one line of YAML.
fn flow(value: &Value) -> String {
    let replacements =
        [("\"", ""), (":", ": "), (",", ", "), ("{", "{ "), ("}", " }"), ("{  }", "{}")];
    replacements.iter().fold(value.to_string(), |text, (json, yaml)| text.replace(json, yaml))
}

fn profile(profile: &Profile, store: &StoreMetadata) -> String {
    let mut text = paragraph(&format!("profile {}: ", profile.name), &profile.meaning);
    text.push('\n');
    match &profile.may_show[..] {
        [] => text.push_str("No anomaly is predicted, whatever the faults.\n"),
        some => {
            text.push_str(
                "Anomalies that these settings allow, under faults unless it says otherwise:\n",
            );
            for predicted in some {
                let mut why = predicted.why.clone();
                if predicted.without_faults {
                    why.push_str(" (even without a fault)");
                }
                why.push_str(&format!(" [{}]", predicted.switches.join(", ")));
                text.push_str(&paragraph(&format!("  {}  ", predicted.anomaly), &why));
            }
        }
    }
    let safe = store.profiles.iter().find(|known| known.may_show.is_empty());
    let has_same_switches = |safe: &&Profile| safe.settings.keys().eq(profile.settings.keys());
    if let Some(safe) = safe.filter(has_same_switches).filter(|safe| safe.name != profile.name) {
        let differs = profile.settings.iter().filter(|(k, v)| safe.settings.get(*k) != Some(*v));
        let differs: Vec<String> = differs.map(|(name, value)| format!("{name}={value}")).collect();
        text.push('\n');
        let first = format!("Differs from {} in:  ", safe.name);
        text.push_str(&paragraph(&first, &differs.join(", ")));
    }
    let name = &profile.name;
    text + &format!("\n  target: {{ store: {{ nodes: 3, profile: {name} }} }}\n")
}

fn switch(switch: &Switch, store: &StoreMetadata) -> String {
    let name = &switch.name;
    let mut text = paragraph(&format!("switch {name}: "), &switch.meaning);
    text.push_str(&paragraph("Values    ", &switch.values));
    let mut profiles: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for profile in &store.profiles {
        if let Some(value) = profile.settings.get(name) {
            profiles.entry(value).or_default().push(&profile.name);
        }
    }
    let set =
        profiles.iter().map(|(value, profiles)| match profiles.len() == store.profiles.len() {
            true => format!("{value} in all"),
            false => format!("{value}: {}", profiles.join(", ")),
        });
    text.push_str(&paragraph("Profiles  ", &set.collect::<Vec<_>>().join("; ")));
    text.push_str(&allowed_anomalies(switch));
    text + &format!("\n  target: {{ store: {{ set: {{ {name}: ... }} }} }}\n")
}

/// Lists the anomalies that the profile raft allows if only this switch is changed. Skips numeric
/// values.
fn allowed_anomalies(switch: &Switch) -> String {
    let is_word =
        |value: &&str| value.chars().all(|letter| letter.is_ascii_alphabetic() || letter == '-');
    let mut text = String::new();
    for value in switch.values.split(", ").filter(is_word) {
        let set = format!("{}={value}", switch.name);
        // Some values are invalid with the other settings of raft.
        for predicted in catalog::predicted("raft", &set).unwrap_or_default() {
            let why = format!("{}: {}", predicted.anomaly, predicted.why);
            text.push_str(&paragraph(&format!("  {set}  "), &why));
        }
    }
    match text.is_empty() {
        true => text,
        false => format!("\nWith profile raft, each of these changes allows an anomaly:\n{text}"),
    }
}

fn bug(bug: &Bug) -> String {
    let Bug { name, meaning, anomaly, place } = bug;
    let mut text = paragraph(&format!("seeded bug {name}: "), meaning);
    text.push('\n');
    text.push_str(&paragraph("Causes    ", anomaly));
    text.push_str(&paragraph("Code      ", &format!("node/src/{place}")));
    text + &format!(
        "\n  target: {{ store: {{ bug: {name} }} }}\n\nWhich test catches it: docs/seeded-bugs.md\n"
    )
}

/// Returns the names of an anomaly: the one in suites, and those in reports (`2 own writes not
/// seen`).
fn names(kind: AnomalyKind) -> BTreeSet<String> {
    let counted = |number| terms::plain(&wording::anomalies(number, kind)[2..]);
    BTreeSet::from([kind.name().to_string(), counted(1), counted(2)])
}

fn anomaly(kind: AnomalyKind, store: &StoreMetadata) -> String {
    let mut text = paragraph(&format!("anomaly {kind}: "), kind.meaning());
    text.push_str(&format!("\n{}\n", kind.explain()));
    let shows =
        |profile: &&Profile| profile.may_show.iter().any(|entry| entry.anomaly == kind.name());
    let profiles = store.profiles.iter().filter(shows).map(|profile| profile.name.as_str());
    let bugs = store.bugs.iter().filter(|bug| bug.anomaly == kind.name());
    for (first, names) in [
        ("Predicted for the profiles  ", profiles.collect::<Vec<_>>()),
        ("Caused by the seeded bugs   ", bugs.map(|bug| bug.name.as_str()).collect()),
    ] {
        if !names.is_empty() {
            text.push('\n');
            text.push_str(&paragraph(first, &names.join(", ")));
        }
    }
    text
}

/// Wraps `text` after the label `first`.
fn paragraph(first: &str, text: &str) -> String {
    text::wrapped(first, text).into_iter().map(|line| line + "\n").collect()
}

fn unknown(name: &str, topics: &[Topic<'_>]) -> Failure {
    let near = topics.iter().map(|topic| (strsim::jaro_winkler(&topic.name, name), topic));
    let near = near.filter(|(similarity, _)| *similarity > 0.9).max_by(|a, b| a.0.total_cmp(&b.0));
    let help = match near {
        Some((_, known)) => format!("a similar name exists: {}", known.name),
        None => {
            "`splitbrain list` prints the names; docs/glossary.md has the other words".to_string()
        }
    };
    Failure::usage(format!("unknown name \"{name}\"\n  = help: {help}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_is_explained_with_its_operations_and_checkers() {
        insta::assert_snapshot!(workload("set", "adds of unique elements"), @"
        workload set: adds of unique elements

        Default     set
        Operations  write, list
        Checkers    linearizable, lost-write, agreement

          workload: { set: { lists: 20 } }

        Parameters: docs/suite-reference.md
        ");
        for (name, summary) in WORKLOADS {
            assert!(workload(name, summary).contains("Checkers"), "{name} has defaults");
        }
    }

    #[test]
    fn every_alternative_spelling_has_a_topic() {
        for (_, known) in terms::SPELLINGS {
            let is_kind = AnomalyKind::ALL.into_iter().any(|kind| kind.name() == known);
            let mut words =
                terms::all().map(|entry| entry.0).chain(glossary().map(|entry| entry.0));
            assert!(is_kind || words.any(|word| word == known), "{known}");
        }
    }

    #[test]
    fn an_anomaly_is_found_by_its_name_in_reports() {
        assert!(names(AnomalyKind::ReadYourWrites).contains(&terms::plain("own write not seen")));
        assert!(names(AnomalyKind::GSingle).contains(&terms::plain("Read skews (G-single)")));
        assert!(names(AnomalyKind::G2).contains("g2"));
    }

    #[test]
    fn the_glossary_is_explained_as_plain_text() {
        let words: Vec<_> = glossary().collect();
        assert!(words.len() > 40, "{}", words.len());
        let (_, fault) = words.iter().find(|(word, _)| *word == "fault").expect("it is there");
        assert!(fault.ends_with("until it is healed.") && !fault.contains(".md"), "{fault}");
    }

    #[test]
    fn a_misspelled_name_gets_a_suggestion() {
        let topics = [topic("lost-write", String::new), topic("kill", String::new)];
        assert!(unknown("lost-wirte", &topics).text.contains("a similar name exists: lost-write"));
        assert!(unknown("zzz", &topics).text.contains("splitbrain list"));
    }
}
