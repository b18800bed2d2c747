//! Turns a recorded plan into a test for the user's suite.
//!
//! The test keeps the plan's load and its faults, which name roles such as `leader`. It leaves out the
//! target and whatever else the suite already says, so that it doesn't go stale.

use std::path::Path;

use serde_json::{Value as Json, json};
use splitbrain_record::Expect;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::{Defaults, Run};
use splitbrain_targets::{KnownTargets, template};

use super::CurrentSuite;

/// The keys that come first, and last. The others lie in between.
const FIRST: [&str; 3] = ["name", "target", "workload"];
const LAST: [&str; 2] = ["faults", "steps"];

/// How much of the original's name fits into the new one.
const STEM_MAX: usize = splitbrain_record::NAME_MAX - "-regression-99".len();

impl CurrentSuite {
    /// Returns the YAML to add to the suite, or a whole suite if there is no file to add it to. The
    /// test leaves out the settings in `fixed`, which the fix has changed.
    pub fn regression_test(
        &self,
        plan: &PlannedRun,
        fixed: &[String],
        kinds: &KnownTargets,
    ) -> String {
        let mut keys = json!(self.own_keys(plan));
        if let Some(target) = self.target_override(plan, fixed, kinds) {
            keys["target"] = target;
        }

        let mut lines = Vec::new();
        if !self.is_editable {
            lines.push("suite: regressions".to_string());
            let target = self.suite.target.as_ref().filter(|target| target.own.is_none());
            let target = target.map_or(json!(self.source), |target| json!(target));
            lines.push(format!("target: {}", flow(&target)));
        } else if self.suite.tests.is_empty() && !self.suite.standard {
            // A suite loses the standard tests with its first test of its own.
            lines.push("standard: true".to_string());
        }
        if !self.is_editable || self.suite.tests.is_empty() {
            lines.push("tests:".to_string());
        }
        lines.extend(list_item(&keys));

        // Loading a suite made its paths absolute.
        let yaml = lines.join("\n") + "\n";
        let file = Path::new(&self.source).canonicalize().ok();
        match file.as_deref().and_then(Path::parent).filter(|parent| parent.parent().is_some()) {
            Some(directory) => template::with_relative_paths(&yaml, directory)
                .replace(&format!("{}/", directory.display()), "./")
                .replace(&json!(directory).to_string(), "\".\""),
            None => yaml,
        }
    }

    /// Returns the plan as a test, without what it would inherit from the suite.
    fn own_keys(&self, plan: &PlannedRun) -> Run {
        let mut test = plan.to_suite(&plan.name()).tests.swap_remove(0);
        if self.is_editable {
            let Defaults { clients, rate, duration, timeout, checks } = &self.suite.defaults;
            test.clients.take_if(|own| own == clients);
            test.rate.take_if(|own| own == rate);
            test.duration.take_if(|own| own == duration);
            test.timeout.take_if(|own| own == timeout);
            test.consistency.take_if(|own| Some(*own) == self.suite.consistency);
            test.regions.take_if(|own| Some(&*own) == self.suite.regions.as_ref());
            let is_own =
                |(name, _): &(String, _)| !checks.clone().into_iter().any(|(it, _)| it == *name);
            test.checks = test.checks.into_iter().filter(is_own).collect();
        }

        let stem: String = plan.name().replace('.', "-").chars().take(STEM_MAX).collect();
        let base = format!("{stem}-regression");
        let mut names =
            std::iter::once(base.clone()).chain((2..).map(|number| format!("{base}-{number}")));
        let name = names.find(|name| self.suite.tests.iter().all(|other| other.name != *name));
        Run {
            name: name.expect("the names never end"),
            target: None,
            known: self.test_for(&plan.id).map(|own| own.known.clone()).unwrap_or_default(),
            expect: Expect::Pass,
            may_break: Vec::new(),
            control: None,
            ..test
        }
    }

    /// Returns the test's `target`, if it needs another size or other settings than the suite has.
    fn target_override(
        &self,
        plan: &PlannedRun,
        fixed: &[String],
        kinds: &KnownTargets,
    ) -> Option<Json> {
        let target = self.target_for(plan, kinds).filter(|target| !target.runs_commands())?;
        let base = self.suite.target.as_ref();
        let Some(base) = base.filter(|base| (&base.kind, &base.own) == (&target.kind, &target.own))
        else {
            // The test has a target of its own, which no other test can refer to.
            return Some(json!(target));
        };

        let inherited = base.with_defaults(kinds).all_settings();
        let mut set = target.with_defaults(kinds).all_settings();
        set.retain(|name, value| {
            inherited.get(name) != Some(value)
                && !fixed.contains(name)
                && !self.given.contains(name)
        });

        let mut keys = serde_json::Map::new();
        if target.nodes != base.nodes {
            keys.insert("nodes".to_string(), json!(target.nodes));
        }
        if !set.is_empty() {
            keys.insert("set".to_string(), json!(set));
        }
        (!keys.is_empty()).then_some(Json::Object(keys))
    }
}

/// Writes a test as an item of `tests`, with one line for each key, fault and step.
fn list_item(test: &Json) -> Vec<String> {
    let mut keys: Vec<_> = test.as_object().into_iter().flatten().collect();
    keys.sort_by_key(|(key, _)| {
        let first = FIRST.iter().position(|first| first == key);
        (LAST.contains(&key.as_str()), first.unwrap_or(FIRST.len()))
    });

    let mut lines = Vec::new();
    for (key, value) in keys {
        let indent = if lines.is_empty() { "  - " } else { "    " };
        match value {
            Json::Array(items) if LAST.contains(&key.as_str()) => {
                lines.push(format!("{indent}{key}:"));
                lines.extend(items.iter().map(|item| format!("      - {}", flow(item))));
            }
            _ => lines.push(format!("{indent}{key}: {}", flow(value))),
        }
    }
    lines
}

/// Writes a value on one line. This is JSON, without the quotes that YAML doesn't need.
fn flow(value: &Json) -> String {
    match value {
        Json::String(text) if is_plain(text) => text.clone(),
        Json::Array(items) => {
            format!("[{}]", items.iter().map(flow).collect::<Vec<_>>().join(", "))
        }
        Json::Object(entries) if !entries.is_empty() => {
            let entry = |(key, value)| format!("{}: {}", flow(&json!(key)), flow(value));
            format!("{{ {} }}", entries.iter().map(entry).collect::<Vec<_>>().join(", "))
        }
        _ => value.to_string(),
    }
}

fn is_plain(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
        && text.parse::<f64>().is_err()
        && !["0x", "0o"].iter().any(|prefix| text.starts_with(prefix))
        && !["true", "false", "null"].contains(&text.to_lowercase().as_str())
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;
    use splitbrain_history::seed::Seed;
    use splitbrain_record::KnownBug;
    use splitbrain_reports::text::{self, Style};
    use splitbrain_runner::suite::{plan, testing};

    use super::*;
    use crate::from_yaml;
    use crate::replay::current::tests::current;

    const PLAN: &str = "\
suite: s
tests:
  - name: partition
    target: { store: { nodes: 5, spares: 1 } }
    workload: { register: { compare-and-sets: 0 } }
    clients: 7
    duration: 30s
    stop: after-faults
    steps:
      - faults: [partition: { isolate: leader, until: { other-leader: true }, at-most: 5s }]
      - faults: [kill: { node: follower, for: 1s }]
";

    #[test]
    fn a_pasted_test_plans_the_same_run_and_keeps_the_other_tests() {
        let kinds = testing::kinds();
        let recorded = from_yaml("plan.yaml", PLAN, &kinds).unwrap();
        let with_test = "suite: s\ntarget: store\ntests:\n  - { name: a, workload: set }\n";

        for text in ["suite: s\ntarget: store\n", with_test] {
            let before = current(text, &[]);
            let test = before.regression_test(&recorded, &[], &kinds);
            assert!(test.contains("isolate: leader") && !test.contains("store"), "{test}");

            let after = current(&format!("{text}{test}"), &[]).suite;
            assert_eq!(after.has_standard_tests(), before.suite.has_standard_tests());
            let pasted = plan::expand(&after, &kinds, Seed(1), None).unwrap().pop().unwrap();
            assert_eq!(PlannedRun { id: recorded.id.clone(), ..pasted }, recorded);
        }
    }

    /// Returns text with the pieces that wrapping, a terminal or a CI runner's rules could change.
    fn awkward_text(random: &mut impl Rng) -> String {
        const PIECES: [&str; 16] = [
            " ",
            "  ",
            "##[",
            "::",
            "\"",
            "'",
            "\\",
            ": ",
            " #",
            "é",
            "日本語",
            "\u{202e}",
            "\u{85}",
            "\t",
            "- ",
            "com.example.IncrementalSnapshotTransferWithChecksumsPlugin",
        ];
        let pieces = (0..random.random_range(1..20)).map(|_| *PIECES.choose(random).unwrap());
        format!("a{}z", pieces.collect::<String>())
    }

    #[test]
    fn a_printed_test_and_its_known_bug_mean_the_same_at_every_width() {
        let kinds = testing::kinds();
        let mut random = Seed(140).stream("yaml");

        for width in 40..=200 {
            let [value, message] = [(); 2].map(|()| awkward_text(&mut random));
            let target =
                json!({ "run": "kv", "driver": "d", "can": ["increment"], "env": { "A": value } });
            let test = json!({ "name": "a", "workload": "unique-ids", "target": target });
            let test = test.to_string().replace('\u{85}', "\\u0085");
            let suite = &format!("suite: s\ntarget: store\ntests:\n  - {test}\n");
            let plan = from_yaml("plan.yaml", suite, &kinds).unwrap();
            let bug = json!({ "symptoms": ["no-crash"], "log": message, "issue": message });
            let bug: KnownBug = splitbrain_config::from_json(&bug).unwrap();

            let test = current(suite, &[]).regression_test(&plan, &[], &kinds);
            let yaml = format!("{test}known:\n  - {bug}\n");
            let printed = text::with_width(Some(width), || text::yaml(&yaml, &Style::default()));

            let mut pasted = current(&format!("{suite}{printed}"), &[]).suite;
            assert_eq!(pasted.known, [bug], "{printed}");
            let own = pasted.tests.pop().unwrap().target.unwrap().own.unwrap();
            assert_eq!(own.launch.env["A"], value, "{printed}");
        }
    }

    #[test]
    fn a_target_without_a_suite_gets_a_whole_suite() {
        let kinds = testing::kinds();
        let recorded = from_yaml("plan.yaml", PLAN, &kinds).unwrap();
        let target = CurrentSuite { is_editable: false, ..current("suite: s\ntarget: store", &[]) };

        let suite = target.regression_test(&recorded, &[], &kinds);
        assert_eq!(from_yaml("new.yaml", &suite, &kinds).unwrap().target, recorded.target);
    }
}
