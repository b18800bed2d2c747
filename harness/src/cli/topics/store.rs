//! The built-in store's profiles, switches and seeded bugs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::Diagnostic;
use splitbrain_targets::loading::{Bug, Profile, StoreMetadata, Switch, catalog};

use super::{Topic, paragraph};

/// Returns the store's description of itself. Asking starts a process, so we do it only once.
fn store() -> Result<&'static StoreMetadata, Diagnostic> {
    static STORE: LazyLock<Result<StoreMetadata, Diagnostic>> = LazyLock::new(catalog::describe);
    STORE.as_ref().map_err(Clone::clone)
}

pub(super) fn profiles() -> Result<Vec<Topic>, Diagnostic> {
    let store = store()?;
    let topic = |profile: &'static Profile| {
        let details = || explain_profile(profile, store);
        Topic::new("profile", &profile.name, &summarize_profile(profile), details)
    };
    Ok(store.profiles.iter().map(topic).collect())
}

pub(super) fn switches() -> Result<Vec<Topic>, Diagnostic> {
    let store = store()?;
    let topic = |switch: &'static Switch| {
        Topic::new("switch", &switch.name, &switch.meaning, || explain_switch(switch, store))
    };
    Ok(store.switches.iter().map(topic).collect())
}

pub(super) fn bugs() -> Result<Vec<Topic>, Diagnostic> {
    let topic = |bug: &'static Bug| {
        let summary = format!("{} (causes {})", bug.meaning, bug.anomaly);
        Topic::new("seeded bug", &bug.name, &summary, || explain_bug(bug))
    };
    Ok(store()?.bugs.iter().map(topic).collect())
}

/// Names the profiles and the seeded bugs that can show an anomaly.
pub(super) fn causes_of(kind: AnomalyKind) -> String {
    let Ok(store) = store() else { return String::new() };
    let may_show =
        |profile: &&Profile| profile.may_show.iter().any(|entry| entry.anomaly == kind.name());
    let profiles = store.profiles.iter().filter(may_show).map(|profile| profile.name.as_str());
    let bugs = store.bugs.iter().filter(|bug| bug.anomaly == kind.name());

    names_after("Predicted for the profiles  ", profiles)
        + &names_after("Caused by the seeded bugs   ", bugs.map(|bug| bug.name.as_str()))
}

/// Returns a blank line followed by `label` and the names, or nothing if there are no names.
fn names_after<'a>(label: &str, names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.collect();
    if names.is_empty() {
        return String::new();
    }
    format!("\n{}", paragraph(label, &names.join(", ")))
}

fn summarize_profile(profile: &Profile) -> String {
    let anomalies: BTreeSet<&str> =
        profile.may_show.iter().map(|predicted| predicted.anomaly.as_str()).collect();
    if anomalies.is_empty() {
        return format!("{}; no anomaly is predicted", profile.meaning);
    }
    let anomalies: Vec<_> = anomalies.into_iter().collect();
    format!("{}; can show {}", profile.meaning, anomalies.join(", "))
}

fn explain_profile(profile: &Profile, store: &StoreMetadata) -> String {
    let name = &profile.name;
    let mut text = format!("\n{}", predicted_anomalies(profile));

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
    let mut text = paragraph("Values    ", &switch.values);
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

fn explain_bug(Bug { name, place, .. }: &Bug) -> String {
    format!(
        "\nCode: node/src/{place}\n\n  target: {{ store: {{ bug: {name} }} }}\n\n\
         Which test catches it: node/README.md\n"
    )
}
