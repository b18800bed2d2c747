//! The topics that `list` summarizes and `explain` prints.
//!
//! For example, the category `faults` has the topic `kill`. `splitbrain list faults` prints its
//! summary, and `splitbrain explain kill` adds its section of docs/reference/faults.md.

mod store;
pub(super) mod terms;

use consistency_checker::check::table;
use serde_json::{Value, json};
use splitbrain_faults::KINDS;
use splitbrain_history::level::Level;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_judge::wording;
use splitbrain_record::{ExitCode, Metric};
use splitbrain_reports::text;
use splitbrain_runner::suite::{self, manual};
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::catalog;
use splitbrain_workloads::{WORKLOADS, WorkloadSpec};

use super::failure::Failure;

/// A name with its explanation.
pub(super) struct Topic {
    pub(super) name: String,
    /// Other names by which `explain` finds the topic.
    pub(super) aliases: Vec<String>,
    pub(super) summary: String,
    /// Renders the whole explanation, which can take a while.
    pub(super) text: Box<dyn Fn() -> String>,
}

impl Topic {
    /// Returns a topic whose text is `NOUN NAME: SUMMARY`, followed by the details.
    fn new(
        noun: &str,
        name: impl ToString,
        summary: &str,
        details: impl Fn() -> String + 'static,
    ) -> Topic {
        let name = name.to_string();
        let heading = paragraph(&format!("{noun} {name}: "), summary);
        let text = Box::new(move || heading.clone() + &details());
        Topic { name, aliases: Vec::new(), summary: summary.to_string(), text }
    }

    /// Returns a topic that is in no list, and so needs no summary.
    pub(super) fn term(name: impl ToString, text: String) -> Topic {
        let text = Box::new(move || text.clone());
        Topic { name: name.to_string(), aliases: Vec::new(), summary: String::new(), text }
    }

    /// Returns a topic that only a list shows, and so needs no text.
    pub(super) fn row(name: &str, summary: impl ToString) -> Topic {
        Topic { summary: summary.to_string(), ..Topic::term(name, String::new()) }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.aliases.iter().chain([&self.name]).map(String::as_str)
    }

    pub(super) fn is_called(&self, name: &str) -> bool {
        self.names().any(|own| own == name)
    }
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub(super) enum Category {
    /// Suites that you can run by name
    Suites,
    /// Stores that Splitbrain can start
    Targets,
    /// Faults that a test can inject
    Faults,
    /// What the clients can do
    Workloads,
    /// Limits that a test can set, such as the recovery time
    Gates,
    /// What the checkers can find
    Anomalies,
    /// Consistency and isolation levels, stronger ones first
    Levels,
    /// The built-in store's replication modes
    Profiles,
    /// Built-in store safeguards that you can turn off
    Switches,
    /// Bugs that you can plant in the built-in store
    Bugs,
    /// What each exit code means
    ExitCodes,
}

impl Category {
    pub(super) fn topics(self) -> Result<Vec<Topic>, Failure> {
        Ok(match self {
            Category::Suites => suite::shipped().map(suite).collect(),
            Category::Targets => catalog::kinds()?.iter().map(target).collect(),
            Category::Faults => KINDS.iter().map(fault).collect(),
            Category::Workloads => WORKLOADS.map(workload).into(),
            Category::Gates => Metric::ALL.map(gate).into(),
            Category::Anomalies => AnomalyKind::ALL.map(anomaly).into(),
            Category::Levels => Level::all().map(level).collect(),
            Category::Profiles => store::profiles()?,
            Category::Switches => store::switches()?,
            Category::Bugs => store::bugs()?,
            Category::ExitCodes => ExitCode::ALL.map(exit_code).into(),
        })
    }
}

/// Describes a suite by its opening comment, whose first sentence is the summary.
pub(super) fn suite((file, yaml): (&str, &str)) -> Topic {
    let name = file.trim_end_matches(".yaml");
    let comment: Vec<&str> = yaml.lines().map_while(|line| line.strip_prefix("# ")).collect();
    let comment = comment.join(" ");
    let first_sentence = comment.split(". ").next().unwrap_or_default();

    let text = paragraph(&format!("suite {name}: "), &comment);
    let topic = Topic::term(name, format!("{text}\n  splitbrain run {name}\n"));
    Topic { summary: first_sentence.trim_end_matches('.').to_string(), ..topic }
}

fn target(kind: &Description) -> Topic {
    let name = kind.name();
    let details = format!(
        "\nSettings: splitbrain list targets {name}\n\n  target: {{ {name}: {{ nodes: 3 }} }}\n"
    );
    let about = kind.general.about.as_deref().unwrap_or_default();
    Topic::new("target", name, about, move || details.clone())
}

/// Returns a target's settings.
pub(super) fn settings(kind: &Description) -> Vec<Topic> {
    let topic = |name: &str, summary: &str| {
        let example = format!("\n  target: {{ {}: {{ {name}: ... }} }}\n", kind.name());
        Topic::new("setting", name, summary, move || example.clone())
    };

    let mut topics = Vec::new();
    for (name, setting) in &kind.general.set {
        let values = match name.as_str() {
            "profile" => "one of `splitbrain list profiles`".to_string(),
            "bug" => "one of `splitbrain list bugs`".to_string(),
            _ => setting.values.join(", "),
        };
        let default = if setting.default.is_empty() { "none" } else { &setting.default };
        let colon = if values.is_empty() { "" } else { ": " };
        topics.push(topic(name, &format!("{}{colon}{values} (default {default})", setting.about)));
    }

    if kind.general.switches.is_some() {
        let text = "change single switches of the profile: any of `splitbrain list switches`";
        topics.push(topic("set", text));
    }
    topics
}

fn fault(kind: &'static splitbrain_faults::Kind) -> Topic {
    Topic::new("fault", kind.name, kind.summary, || format!("\n{}", kind.reference()))
}

fn workload((name, summary): (&'static str, &str)) -> Topic {
    Topic::new("workload", name, summary, move || {
        // Every parameter has a default, so the empty map gives the default workload.
        match splitbrain_config::from_json::<WorkloadSpec>(&json!({ name: {} })) {
            Ok(spec) if !spec.is_commands() => describe_default_workload(&spec),
            _ => COMMANDS_EXAMPLE.to_string(),
        }
    })
}

const COMMANDS_EXAMPLE: &str = "
  workload: { commands: { in: DIRECTORY } }
  workload: { commands: { run: pytest tests } }

Guide: docs/guides/applications.md
";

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

    let example = paragraph("  workload: ", &flow_style(&json!(spec)));
    format!("\n{text}\n{example}\nParameters: docs/reference/keys.md\n")
}

/// Formats a value as one line of YAML. The value must not contain special characters.
fn flow_style(value: &Value) -> String {
    let replacements =
        [("\"", ""), (":", ": "), (",", ", "), ("{", "{ "), ("}", " }"), ("{  }", "{}")];
    replacements.iter().fold(value.to_string(), |text, (json, yaml)| text.replace(json, yaml))
}

fn gate(metric: Metric) -> Topic {
    Topic::new("gate", metric, metric.meaning(), move || {
        let details = manual::section(metric.name()).unwrap_or_default();
        format!("\n  gates: {{ {metric}: \"{}\" }}\n\n{details}\n", metric.example())
    })
}

fn anomaly(kind: AnomalyKind) -> Topic {
    let details = move || format!("\n{}\n{}", anomaly_section(kind), store::causes_of(kind));
    // Reports count anomalies, as in `2 own writes not seen`. We skip the number and the space.
    let counted = |number| terms::plain(&wording::anomalies(number, kind)[2..]);
    let aliases = vec![counted(1), counted(2)];
    Topic { aliases, ..Topic::new("anomaly", kind, kind.meaning(), details) }
}

/// Returns an anomaly's text in docs/reference/glossary.md. A heading can name several anomalies.
fn anomaly_section(kind: AnomalyKind) -> &'static str {
    let sections = include_str!("../../../../docs/reference/glossary.md").split("\n### ").skip(1);
    let mut blocks = sections.filter_map(|section| section.split_once("\n\n```text\n"));
    let (_, block) = blocks
        .find(|(heading, _)| heading.contains(&format!("`{kind}`")))
        .expect("a test checks that every anomaly has a section");
    block.split_once("\n```").expect("the block is closed").0
}

fn level((level, meaning): (String, &str)) -> Topic {
    // Some levels take a suffix, as in `NAME=BOUND`.
    let name = level.split('=').next().unwrap_or_default();
    let [weaker, stronger] = Level::relatives(name).map(|names| match *names {
        [] => "no other level".to_string(),
        _ => names.join(", "),
    });

    let relatives =
        paragraph("  It implies: ", &weaker) + &paragraph("  It is implied by: ", &stronger);
    let details = format!("\n{relatives}\n  splitbrain check history.edn --consistency {level}\n");
    let topic = Topic::new("consistency level", &level, meaning, move || details.clone());
    Topic { aliases: vec![name.to_string()], ..topic }
}

fn exit_code(code: ExitCode) -> Topic {
    Topic::new("exit code", code as u8, code.meaning(), String::new)
}

/// Wraps `text` after `label`.
fn paragraph(label: &str, text: &str) -> String {
    text::wrapped(label, text).into_iter().map(|line| line + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_is_explained_with_its_operations_and_checkers() {
        insta::assert_snapshot!((workload(("set", "adds of unique elements")).text)(), @"
        workload set: adds of unique elements

        Default     set
        Operations  write, list
        Checkers    linearizable, lost-write, agreement

          workload: { set: { lists: 20 } }

        Parameters: docs/reference/keys.md
        ");
        for (name, summary) in WORKLOADS.into_iter().filter(|(name, _)| *name != "commands") {
            assert!((workload((name, summary)).text)().contains("Checkers"), "{name} has defaults");
        }
    }

    #[test]
    fn an_anomaly_is_found_by_its_name_in_reports() {
        let is_found = |kind, name| anomaly(kind).is_called(&terms::plain(name));
        assert!(is_found(AnomalyKind::ReadYourWrites, "own write not seen"));
        assert!(is_found(AnomalyKind::GSingle, "Read skews (G-single)"));
        assert!(is_found(AnomalyKind::G2, "g2"));
    }

    #[test]
    fn every_anomaly_is_explained_in_lines_that_fit() {
        for kind in AnomalyKind::ALL {
            let text = anomaly_section(kind);
            assert!(text.lines().count() >= 2, "{kind} is hardly explained");
            for line in text.lines() {
                assert!(line.chars().count() <= 80, "{kind}: too wide: {line}");
                assert_eq!(line, line.trim_end(), "{kind}");
            }
        }
    }
}
