//! `splitbrain explain`: explains a name from `list`, a term from a report, or a glossary entry.
//!
//! We collect all topics into one list, and print every topic that matches. For example,
//! `splitbrain explain lost-write` describes that anomaly and lists the built-in store's profiles
//! that allow it.

use std::collections::{BTreeMap, BTreeSet};

use consistency_checker::check::table;
use serde_json::{Value, json};
use splitbrain_faults::{KINDS, Kind};
use splitbrain_history::level::Level;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_judge::{ExitCode, wording};
use splitbrain_record::{Cause, Diagnostic, Metric};
use splitbrain_reports::text;
use splitbrain_runner::suite::{self, manual};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::{Bug, Profile, StoreMetadata, Switch, catalog};
use splitbrain_workloads::{WORKLOADS, WorkloadSpec};

use super::{CommandResult, Failure, list, print, terms};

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

    let name = terms::plain(&query);
    let mut explanations = look_up(&name, &topics);
    if explanations.is_empty() {
        explanations = look_up(&singular(&name), &topics);
    }
    if explanations.is_empty() {
        return Err(unknown(&query, &topics));
    }

    print(&text::fitted(&explanations.join("\n")));
    Ok(ExitCode::Pass)
}

/// Returns all explanations for a name, since one name can have several meanings.
fn look_up(name: &str, topics: &[Topic<'_>]) -> Vec<String> {
    topics.iter().filter(|topic| topic.name == name).map(|topic| (topic.text)()).collect()
}

/// Returns the singular form for a report heading such as `CANARIES`.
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

fn has_topic(topics: &[Topic<'_>], name: &str) -> bool {
    topics.iter().any(|known| known.name == name)
}

/// Returns the glossary entries, without links to other pages.
fn glossary() -> impl Iterator<Item = (&'static str, String)> {
    include_str!("../../../docs/reference/glossary.md").lines().filter_map(|line| {
        let (word, text) = line.strip_prefix("- **")?.split_once("**: ")?;
        Some((word, without_links(text)))
    })
}

/// Returns each reason why a check can be unknown, with its meaning and remedy.
fn causes() -> [(Cause, String); Cause::ALL.len()] {
    Cause::ALL.map(|cause| {
        let mut lines = include_str!("../../../docs/reference/results.md").lines();
        let row = lines.find_map(|line| line.strip_prefix(&format!("| `{cause}` | ")));
        (cause, row.expect("the page lists every cause").replace(" |", ""))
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

/// Returns all topics. If a name has several meanings, we print them in this order.
fn topics(store: &StoreMetadata) -> Result<Vec<Topic<'_>>, Failure> {
    let kinds = catalog::kinds()?;
    let mut topics = Vec::new();
    add_suite_topics(&mut topics, &kinds);
    add_store_topics(&mut topics, store);
    add_report_topics(&mut topics, store);
    add_glossary_topics(&mut topics);
    // Settings come last, because they must not hide glossary entries with the same name.
    add_setting_topics(&mut topics, &kinds);
    Ok(topics)
}

/// Adds the shipped suites, and the faults, workloads and targets that a suite can name.
fn add_suite_topics(topics: &mut Vec<Topic<'_>>, kinds: &KnownTargets) {
    for (file, text) in suite::shipped() {
        let name = file.trim_end_matches(".yaml");
        topics.push(topic(name, move || explain_suite(name, text)));
    }
    for kind in KINDS {
        topics.push(topic(kind.name, move || explain_fault(kind)));
    }
    for (name, summary) in WORKLOADS {
        topics.push(topic(name, move || explain_workload(name, summary)));
    }
    for kind in kinds.iter() {
        let description = kind.clone();
        topics.push(topic(kind.name(), move || explain_target(&description)));
    }
}

/// Adds the built-in store's profiles, switches and seeded bugs.
fn add_store_topics<'a>(topics: &mut Vec<Topic<'a>>, store: &'a StoreMetadata) {
    for profile in &store.profiles {
        topics.push(topic(&profile.name, move || explain_profile(profile, store)));
    }
    for switch in &store.switches {
        topics.push(topic(&switch.name, move || explain_switch(switch, store)));
    }
    for bug in &store.bugs {
        topics.push(topic(&bug.name, move || explain_bug(bug)));
    }
}

/// Adds the words used in reports: terms, anomalies, consistency levels, gates and exit codes.
fn add_report_topics<'a>(topics: &mut Vec<Topic<'a>>, store: &'a StoreMetadata) {
    for (name, text) in terms::all() {
        topics.push(topic(name, move || format!("{text}\n")));
    }
    for (cause, text) in causes() {
        let explanation = move || paragraph(&format!("{cause}: "), &text);
        topics.push(topic("undecided", explanation.clone()));
        topics.push(topic(cause, explanation));
    }
    for kind in AnomalyKind::ALL {
        for name in names(kind) {
            topics.push(topic(name, move || explain_anomaly(kind, store)));
        }
    }
    for (level, meaning) in Level::all() {
        let name = without_bound(&level).to_string();
        if !has_topic(topics, &name) {
            topics.push(topic(name, move || explain_level(&level, meaning)));
        }
    }
    for metric in Metric::ALL {
        topics.push(topic(metric.name(), move || explain_gate(metric)));
    }
    for code in ExitCode::ALL {
        topics.push(topic(code as u8, move || explain_exit_code(code)));
    }
}

/// Adds the glossary entries that have no topic yet, and the entries in the manual's lists.
fn add_glossary_topics(topics: &mut Vec<Topic<'_>>) {
    for (word, text) in glossary() {
        let name = terms::plain(word);
        if !has_topic(topics, &name) {
            topics.push(topic(name, move || paragraph(&format!("{word}: "), &text)));
        }
    }
    for (name, text) in terms::list_entries() {
        topics.push(topic(name, move || text.clone()));
    }
}

/// Adds every target's settings.
fn add_setting_topics(topics: &mut Vec<Topic<'_>>, kinds: &KnownTargets) {
    for kind in kinds.iter() {
        for list::Row { name: setting, meaning } in list::setting_rows(kind) {
            let label = format!("setting {setting}: ");
            let example = format!("\n  target: {{ {}: {{ {setting}: ... }} }}\n", kind.name());
            topics.push(topic(setting, move || paragraph(&label, &meaning) + &example));
        }
    }
}

fn explain_suite(name: &str, text: &str) -> String {
    let about = paragraph(&format!("suite {name}: "), &list::introduction(text));
    about + &format!("\n  splitbrain run {name}\n")
}

fn explain_fault(kind: &Kind) -> String {
    let reference = kind.reference();
    paragraph(&format!("fault {}: ", kind.name), kind.summary) + &format!("\n{reference}")
}

fn explain_workload(name: &str, summary: &str) -> String {
    let mut text = paragraph(&format!("workload {name}: "), summary) + "\n";
    // Every parameter has a default, so the empty map gives the default workload.
    if let Ok(spec) = splitbrain_config::from_json::<WorkloadSpec>(&json!({ name: {} })) {
        if spec.is_commands() {
            return text
                + "  workload: { commands: { in: DIRECTORY } }\n  workload: { commands: { run: pytest tests } }\n\nGuide: docs/guides/your-workload.md\n";
        }
        text += &describe_default_workload(&spec);
    }
    text + "\nParameters: docs/reference/keys.md\n"
}

/// Lists what a workload does and needs, and shows its parameters as they would appear in a suite.
fn describe_default_workload(spec: &WorkloadSpec) -> String {
    let needs: Vec<String> = spec.needs().iter().map(ToString::to_string).collect();
    let operations: Vec<String> = spec.kinds().iter().map(ToString::to_string).collect();
    let checkers: Vec<String> =
        table::for_kind(&spec.kind()).iter().map(|checker| checker.name.to_string()).collect();

    let mut text = paragraph("Default     ", &spec.describe());
    text += &paragraph("Operations  ", &operations.join(", "));
    text += &paragraph("Checkers    ", &checkers.join(", "));
    if !needs.is_empty() {
        text += &paragraph("Target      ", &format!("must support {}", needs.join(", ")));
    }

    text.push('\n');
    text + &paragraph("  workload: ", &flow_style(&json!(spec)))
}

/// Formats a value as one line of YAML. The value must not contain special characters.
fn flow_style(value: &Value) -> String {
    let replacements =
        [("\"", ""), (":", ": "), (",", ", "), ("{", "{ "), ("}", " }"), ("{  }", "{}")];
    replacements.iter().fold(value.to_string(), |text, (json, yaml)| text.replace(json, yaml))
}

fn explain_target(kind: &Description) -> String {
    let name = kind.name();
    let about = kind.general.about.as_deref().unwrap_or_default();

    let mut text = paragraph(&format!("target {name}: "), about);
    text += &format!("\nSettings: splitbrain list targets {name}\n");
    text + &format!("\n  target: {{ {name}: {{ nodes: 3 }} }}\n")
}

fn explain_profile(profile: &Profile, store: &StoreMetadata) -> String {
    let name = &profile.name;
    let mut text = paragraph(&format!("profile {name}: "), &profile.meaning);
    text.push('\n');
    text += &predicted_anomalies(profile);

    // Compare this profile with the first anomaly-free profile, if both have the same switches.
    if let Some(safe) = store.profiles.iter().find(|known| known.may_show.is_empty())
        && safe.settings.keys().eq(profile.settings.keys())
        && safe.name != profile.name
    {
        text.push('\n');
        text += &differences(profile, safe);
    }

    text + &format!("\n  target: {{ store: {{ nodes: 3, profile: {name} }} }}\n")
}

/// Lists the anomalies that a profile allows, each with its reason and the switches that allow it.
fn predicted_anomalies(profile: &Profile) -> String {
    if profile.may_show.is_empty() {
        return "No anomaly is predicted, under any fault.\n".to_string();
    }

    let mut text =
        "Anomalies that these settings allow (under faults, unless noted):\n".to_string();
    for predicted in &profile.may_show {
        let mut why = predicted.why.clone();
        if predicted.without_faults {
            why += " (even without a fault)";
        }
        why += &format!(" [{}]", predicted.switches.join(", "));
        text += &paragraph(&format!("  {}  ", predicted.anomaly), &why);
    }
    text
}

/// Lists the switches whose value in `profile` differs from their value in `safe`.
fn differences(profile: &Profile, safe: &Profile) -> String {
    let mut changed = Vec::new();
    for (name, value) in &profile.settings {
        if safe.settings.get(name) != Some(value) {
            changed.push(format!("{name}={value}"));
        }
    }
    paragraph(&format!("Differs from {} in:  ", safe.name), &changed.join(", "))
}

fn explain_switch(switch: &Switch, store: &StoreMetadata) -> String {
    let name = &switch.name;
    let mut text = paragraph(&format!("switch {name}: "), &switch.meaning);
    text += &paragraph("Values    ", &switch.values);
    text += &paragraph("Profiles  ", &values_in_profiles(switch, store));
    text += &allowed_anomalies(switch);
    text + &format!("\n  target: {{ store: {{ set: {{ {name}: ... }} }} }}\n")
}

/// Describes which value each profile gives a switch.
fn values_in_profiles(switch: &Switch, store: &StoreMetadata) -> String {
    let mut profiles_by_value: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for profile in &store.profiles {
        if let Some(value) = profile.settings.get(&switch.name) {
            profiles_by_value.entry(value).or_default().push(&profile.name);
        }
    }

    let mut clauses = Vec::new();
    for (value, profiles) in profiles_by_value {
        if profiles.len() == store.profiles.len() {
            clauses.push(format!("{value} in all"));
        } else {
            clauses.push(format!("{value}: {}", profiles.join(", ")));
        }
    }
    clauses.join("; ")
}

/// Lists the anomalies that become possible if we start from the `raft` profile and change only
/// this switch. Skips numeric values.
fn allowed_anomalies(switch: &Switch) -> String {
    let is_word =
        |value: &&str| value.chars().all(|letter| letter.is_ascii_alphabetic() || letter == '-');

    let mut text = String::new();
    for value in switch.values.split(", ").filter(is_word) {
        let set = format!("{}={value}", switch.name);
        // Some values are invalid in combination with the `raft` profile's other settings.
        for predicted in catalog::predicted("raft", &set).unwrap_or_default() {
            let why = format!("{}: {}", predicted.anomaly, predicted.why);
            text += &paragraph(&format!("  {set}  "), &why);
        }
    }

    if text.is_empty() {
        return text;
    }
    format!("\nWith profile raft, each of these changes allows an anomaly:\n{text}")
}

fn explain_bug(bug: &Bug) -> String {
    let Bug { name, meaning, anomaly, place } = bug;
    let mut text = paragraph(&format!("seeded bug {name}: "), meaning);
    text.push('\n');
    text += &paragraph("Causes    ", anomaly);
    text += &paragraph("Code      ", &format!("node/src/{place}"));
    text + &format!(
        "\n  target: {{ store: {{ bug: {name} }} }}\n\nWhich test catches it: docs/internals/seeded-bugs.md\n"
    )
}

/// Returns all names for an anomaly: the name used in suites, and the singular and plural used in
/// reports (`2 own writes not seen`).
fn names(kind: AnomalyKind) -> BTreeSet<String> {
    // Skip the first two characters, which are the number and a space.
    let counted = |number| terms::plain(&wording::anomalies(number, kind)[2..]);
    BTreeSet::from([kind.name().to_string(), counted(1), counted(2)])
}

fn explain_anomaly(kind: AnomalyKind, store: &StoreMetadata) -> String {
    let mut text = paragraph(&format!("anomaly {kind}: "), kind.meaning());
    text += &format!("\n{}\n", kind.explain());

    let may_show =
        |profile: &&Profile| profile.may_show.iter().any(|entry| entry.anomaly == kind.name());
    let profiles = store.profiles.iter().filter(may_show).map(|profile| profile.name.as_str());
    text += &names_after("Predicted for the profiles  ", profiles);

    let bugs = store.bugs.iter().filter(|bug| bug.anomaly == kind.name());
    text + &names_after("Caused by the seeded bugs   ", bugs.map(|bug| bug.name.as_str()))
}

/// Returns a blank line followed by `label` and the names, or nothing if there are no names.
fn names_after<'a>(label: &str, names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.collect();
    if names.is_empty() {
        return String::new();
    }
    format!("\n{}", paragraph(label, &names.join(", ")))
}

/// Returns a level's name without the `=BOUND` suffix that some levels take.
fn without_bound(level: &str) -> &str {
    level.split('=').next().unwrap_or_default()
}

fn explain_level(level: &str, meaning: &str) -> String {
    let [weaker, stronger] = Level::relatives(without_bound(level)).map(|names| match *names {
        [] => "no other level".to_string(),
        _ => names.join(", "),
    });

    let mut text = paragraph(&format!("consistency level {level}: "), meaning);
    text.push('\n');
    text += &paragraph("  It implies: ", &weaker);
    text += &paragraph("  It is implied by: ", &stronger);
    text + &format!("\n  splitbrain check history.edn --consistency {level}\n")
}

fn explain_gate(metric: Metric) -> String {
    let example = metric.example();
    let details = manual::section(metric.name()).unwrap_or_default();
    paragraph(&format!("gate {metric}: "), metric.meaning())
        + &format!("\n  gates: {{ {metric}: \"{example}\" }}\n\n{details}\n")
}

fn explain_exit_code(code: ExitCode) -> String {
    paragraph(&format!("exit code {}: ", code as u8), code.meaning())
}

/// Wraps `text` after `label`.
fn paragraph(label: &str, text: &str) -> String {
    text::wrapped(label, text).into_iter().map(|line| line + "\n").collect()
}

/// Returns the error for an unknown name. Suggests the most similar name, if one is close enough.
fn unknown(name: &str, topics: &[Topic<'_>]) -> Failure {
    let most_similar = topics
        .iter()
        .map(|topic| (strsim::jaro_winkler(&topic.name, name), topic))
        .filter(|(similarity, _)| *similarity > 0.9)
        .max_by(|(left, _), (right, _)| left.total_cmp(right));

    let help = match most_similar {
        Some((_, known)) => format!("a similar name exists: {}", known.name),
        None => {
            "`splitbrain list` prints the names; docs/reference/glossary.md has the other words"
                .to_string()
        }
    };
    Failure::usage(Diagnostic::new(format!("unknown name \"{name}\""), help))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_is_explained_with_its_operations_and_checkers() {
        insta::assert_snapshot!(explain_workload("set", "adds of unique elements"), @"
        workload set: adds of unique elements

        Default     set
        Operations  write, list
        Checkers    linearizable, lost-write, agreement

          workload: { set: { lists: 20 } }

        Parameters: docs/reference/keys.md
        ");
        for (name, summary) in WORKLOADS.into_iter().filter(|(name, _)| *name != "commands") {
            assert!(explain_workload(name, summary).contains("Checkers"), "{name} has defaults");
        }
    }

    #[test]
    fn every_alternative_spelling_has_a_topic() {
        let mut topics: Vec<_> = terms::all().map(|(name, _)| topic(name, String::new)).collect();
        add_glossary_topics(&mut topics);

        for (_, known) in terms::SPELLINGS {
            let is_kind = AnomalyKind::ALL.into_iter().any(|kind| kind.name() == known);
            assert!(is_kind || has_topic(&topics, known), "{known}");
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
        assert!((40..=60).contains(&words.len()), "{}", words.len());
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
