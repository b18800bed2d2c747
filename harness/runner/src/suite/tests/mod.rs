//! Suite tests, and the targets that they use.

mod errors;
mod faults;
mod plans;
mod steps;

use std::collections::BTreeMap;

use indoc::indoc;
use serde_json::json;
use splitbrain_config::{Limits, Path, from_json};
use splitbrain_targets::loading::{TargetSpec, limits as target_limits};
use splitbrain_workloads::WorkloadSpec;

pub(super) use super::testing::kinds;
use super::{Suite, parse};

pub(super) fn parsed(text: &str) -> Suite {
    parse("suite.yaml", text, &kinds()).unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn a_bare_word_takes_every_default() {
    let suite = parsed(indoc! {"
        suite: s
        target: store
        tests:
        - { name: a, workload: set }
    "});
    assert_eq!(suite.target, Some(TargetSpec::named("store")));
    let text = indoc! {"
        suite: s
        target: { store: {} }
        tests:
        - { name: a, workload: { set: {} } }
    "};
    assert_eq!(suite, parsed(text));
}

#[test]
fn absent_settings_equal_their_defaults() {
    let mut full = TargetSpec::named("store");
    full.settings = BTreeMap::from([("profile".to_string(), "raft".to_string())]);
    assert_eq!(TargetSpec::named("store").with_defaults(&kinds()), full);
}

#[test]
fn the_built_in_suite_is_valid() {
    let (file, text) = super::builtin();
    parse(file, text, &kinds()).unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn the_reference_names_every_key_default_and_limit() {
    let reference = concat!(
        include_str!("../../../../../docs/reference/suites.md"),
        include_str!("../../../../../docs/reference/limits.md"),
        include_str!("../../../../../docs/reference/keys.md"),
        include_str!("../../../../../docs/reference/faults.md")
    );
    use super::limits;
    let schema = super::schema::schema(&kinds());
    let run = Path::from_keys(&["tests"]).index(0);
    let maps = [Path::root(), run.key("faults").index(0).key("kill"), run];
    let keys = maps.iter().flat_map(|map| schema.at(map).keys());
    let mut words: Vec<String> = keys.map(|key| format!("`{key}`")).collect();
    words.extend(splitbrain_record::Metric::ALL.iter().map(|metric| format!("`{metric}`")));
    let anomalies = splitbrain_history::verdict::AnomalyKind::ALL;
    words.extend(anomalies.iter().map(|kind| format!("`{kind}`")));
    // That file has every key that a run can have.
    words.extend(keys_of(include_str!("everything.yaml")));
    for (what, value) in [
        ("clients", limits::CLIENTS.to_string()),
        ("rate", limits::RATE.to_string()),
        ("duration", limits::DURATION.to_string()),
        ("timeout", limits::TIMEOUT.to_string()),
    ] {
        words.push(format!("`{what}: {value}`"));
    }
    for (what, value) in [
        ("lead-in", limits::LEAD_IN.to_string()),
        ("tail", limits::TAIL.to_string()),
        ("fault-free", limits::FAULT_FREE.to_string()),
        ("`nodes`", format!("1 to {}", limits::NODES_MAX)),
        ("`clients`", format!("1 to {}", limits::CLIENTS_MAX)),
        ("`rate`", format!("1 to {}", limits::RATE_MAX)),
        ("`duration`", format!("{} to {}", limits::DURATION_MIN, limits::DURATION_MAX)),
        ("`timeout`", format!("{} to {}", limits::TIMEOUT_MIN, limits::TIMEOUT_MAX)),
        ("faults per run", format!("at most {}", limits::FAULTS_MAX)),
        ("tests", format!("at most {}", limits::RUNS_MAX)),
        ("names", format!("1 to {} characters", limits::NAME_MAX)),
        ("`alongside`", format!("at most {}", limits::ALONGSIDE_MAX)),
        ("a suite or target file", format!("{} MiB", Limits::FILE.bytes >> 20)),
        ("a saved plan", format!("{} MiB", Limits::PLAN.bytes >> 20)),
        ("`include`", format!("{} MiB", target_limits::INCLUDED_MAX >> 20)),
        ("services", format!("at most {}", target_limits::SERVICES_MAX)),
        ("processes", format!("at most {}", target_limits::PROCESSES_MAX)),
        ("patches in `when`", format!("at most {}", target_limits::PATCHES_MAX)),
        ("`acknowledged`", format!("1 to {}", limits::ACKNOWLEDGED_MAX)),
    ] {
        words.push(format!("| {what} | {value} |"));
    }
    // Workloads have their own limits, which they state in their error messages.
    for (workload, key, least) in
        [("register", "keys", 1), ("set", "lists", 0), ("set", "elements", 1)]
    {
        let spec: WorkloadSpec = from_json(&json!({ workload: { key: u32::MAX } })).unwrap();
        let most = *spec.validate().unwrap_err().range.end();
        words.push(format!("| `{key}` | {least} to {most} |"));
    }
    let register = splitbrain_workloads::RegisterSpec::default();
    let set = splitbrain_workloads::SetSpec::default();
    words.extend([
        format!("| `nodes` | number | {} |", splitbrain_targets::loading::DEFAULT_NODES),
        format!("| `keys` | whole number | `{}` |", register.keys),
        format!("| `reads` | whole number | `{}` |", register.reads),
        format!("| `compare-and-sets` | whole number | `{}` |", register.compare_and_sets),
        format!("| `hot` | whole number | `{}` |", register.hot),
        format!("| `lists` | whole number | `{}` |", set.lists),
        format!("waits {} s at most", splitbrain_faults::MAX_WAIT.as_secs()),
    ]);
    let missing: Vec<&String> = words.iter().filter(|word| !reference.contains(*word)).collect();
    assert!(missing.is_empty(), "docs/reference/ lacks {missing:#?}");
}

/// Returns the keys in some YAML text, each in backticks.
fn keys_of(text: &str) -> Vec<String> {
    let is_key = |word: &&str| word.ends_with(':') && word.len() > 1;
    text.lines()
        .filter(|line| !line.trim_start().starts_with('#'))
        .flat_map(|line| line.split([' ', '{', ',']))
        .filter(is_key)
        .map(|word| format!("`{}`", word.trim_end_matches(':')))
        .collect()
}

#[test]
fn the_examples_of_the_reference_are_valid() {
    let reference = include_str!("../../../../../docs/reference/suites.md");
    let examples: Vec<&str> = reference
        .split("```yaml\n")
        .skip(1)
        .filter_map(|rest| rest.split("```").next())
        .filter(|example| example.starts_with("suite:"))
        .collect();
    assert!(examples.len() >= 3, "only {} examples", examples.len());
    for example in examples {
        parsed(example);
    }
}
