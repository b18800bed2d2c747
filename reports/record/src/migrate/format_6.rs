//! Converts version 6 of `summary.json` and `events.jsonl`, and version 10 of `campaign.jsonl`. A run had
//! only a name then, so this is the one place that takes names apart.

use serde_json::{Value as Json, json};

use super::edit::{each, remove, set};
use crate::{Numbered, Rerun, RunId, RunRole, TestId};

/// An event doesn't say what its run's name means, so the whole name becomes the test's. The summary has
/// the better identity.
pub(super) fn event(line: &mut Json) {
    each(line, "event/setup", &mut |setup| {
        let name = remove(setup, "name").unwrap_or_default();
        set(setup, "id", json!(RunId::own(text(&name))));
    });
    each(line, "event/loaded", &mut loaded_files);
}

pub(super) fn summary(summary: &mut Json) {
    let names = Names::of(summary);
    let repeated = remove(summary, "repeated").unwrap_or_default();
    let was_repeated = |name: &Json| items(&repeated).any(|first| first["name"] == *name);

    for path in ["runs/*", "runs/*/alongside/*", "discarded/*"] {
        each(summary, path, &mut |run| {
            let attempt = 1 + u32::from(was_repeated(&run["name"]));
            let id = RunId { attempt, ..names.parse(text(&run["name"])) };
            set(run, "id", json!(id));
            each(run, "loaded", &mut loaded_files);
        });
    }

    let mut discarded: Vec<Json> = items(&summary["discarded"]).cloned().collect();
    for mut first in items(&repeated).cloned() {
        let id = names.parse(text(&first["name"]));
        set(&mut first, "id", json!(id));
        discarded.push(first);
    }
    set(summary, "discarded", discarded);

    if names.is_proof {
        proof(summary);
    }
    if items(&summary["plan"]["over_budget"]).any(is_cut_short) {
        add_gap(summary, "the budget cut a test short, and that test might have failed");
    }
}

/// A log line doesn't say whether its name has a suffix, so we only restore what a search counts on.
pub(super) fn trial(trial: &mut Json) {
    let search = Names { is_search: true, ..Names::default() };
    let (name, plan) = (text(&trial["name"]), text(&trial["plan"]));

    let mut id = search.parse(plan);
    if name != plan {
        id.replay = split_number(name, "-again-").map(|(_, number)| Rerun::Again(number));
    }
    let faults = trial["faults"].clone();
    set(trial, "id", json!(id));
    set(trial, "verified", json!({ "faults": faults }));
}

fn loaded_files(files: &mut Json) {
    *files = items(files).map(|pair| json!({ "name": pair[0], "sha256": pair[1] })).collect();
}

/// A proof listed its runs as tests, and did not record the failure.
fn proof(summary: &mut Json) {
    let has_old = items(&summary["runs"]).any(|run| run["id"]["replay"].get("old").is_some());
    let baseline =
        if has_old { json!("old-build") } else { json!({ "recorded": { "files": [] } }) };
    let goal = json!({
        "of": "the recorded run",
        "symptom": crate::Symptom::Anything,
        "causes": [],
        "needs": {},
        "faults": [],
        "baseline": baseline,
    });

    set(summary, "plan/goals", json!([]));
    set(summary, "plan/proof", goal);
    add_gap(summary, "this proof did not record which checks and faults its replays needed");
}

fn is_cut_short(test: &Json) -> bool {
    test["obstacle"]["target"] == "cut short by the budget, without a verdict"
}

fn add_gap(summary: &mut Json, why: &str) {
    let mut gaps: Vec<Json> = items(&summary["plan"]["gaps"]).cloned().collect();
    gaps.push(json!({ "cause": "fault-missed", "why": why }));
    set(summary, "plan/gaps", gaps);
}

/// What a summary says about its runs' names.
#[derive(Default)]
struct Names {
    is_search: bool,
    is_proof: bool,
    repeat: Option<u32>,
    standard: Vec<TestId>,
    /// Each run's name, with its `purpose`.
    runs: Vec<(String, Json)>,
}

impl Names {
    fn of(summary: &Json) -> Names {
        let mut standard = Vec::new();
        for scope in items(&summary["plan"]["standard"]) {
            let guarantee = scope["guarantee"].as_str().map(String::from);
            let prefix = guarantee.as_ref().map(|name| format!("{name}.")).unwrap_or_default();
            for test in items(&scope["tests"]).filter_map(|test| text(test).strip_prefix(&prefix)) {
                let guarantee = guarantee.clone();
                standard.push(TestId { guarantee, name: test.to_string(), is_standard: true });
            }
        }

        let run = |run: &Json| (text(&run["name"]).to_string(), run["purpose"].clone());
        let has_word = |word| text(&summary["command"]).split(' ').any(|given| given == word);
        Names {
            is_search: summary["suite"] == "explore" && has_word("explore"),
            is_proof: text(&summary["suite"]).ends_with("-proof") && has_word("--prove"),
            repeat: summary["repeat"].as_u64().and_then(|times| times.try_into().ok()),
            standard,
            runs: items(&summary["runs"]).map(run).collect(),
        }
    }

    /// Returns an identity that has this name.
    fn parse(&self, name: &str) -> RunId {
        let parsed = if self.is_search {
            in_search(name)
        } else if self.is_proof {
            in_proof(name)
        } else {
            self.in_suite(name)
        };
        parsed.filter(|id| id.to_string() == name).unwrap_or_else(|| RunId::own(name))
    }

    fn in_suite(&self, name: &str) -> Option<RunId> {
        let purpose = |name: &str| self.runs.iter().find(|run| run.0 == name).map(|run| &run.1);
        let canary = |role: &str| purpose(name)?[role]["of"].as_str();

        let (test, role) = if let Some(canary) = canary("fault-free") {
            (canary, RunRole::FaultFree)
        } else if let Some(canary) = canary("control") {
            let alternative = split_number(name, "-alternative-");
            (canary, alternative.map_or(RunRole::Control, |(_, it)| RunRole::Alternative(it)))
        } else {
            let later = split_number(name, "-final-").filter(|(first, _)| purpose(first).is_some());
            later.map_or((name, RunRole::Test), |(first, number)| (first, RunRole::Final(number)))
        };

        let numbered = self.repeat.zip(split_number(test, "-"));
        let repetition = numbered.map(|(of, (_, number))| Numbered { number, of });
        let test = numbered.map_or(test, |(_, (test, _))| test);

        let standard = self.standard.iter().find(|standard| standard.to_string() == test);
        let id = standard.cloned().map_or_else(|| RunId::own(test), RunId::new);
        Some(RunId { repetition, role, ..id })
    }
}

fn in_search(name: &str) -> Option<RunId> {
    let again = split_number(name, "-again-");
    let plan = again.map_or(name, |(plan, _)| plan);
    let replay = again.map(|(_, number)| Rerun::Again(number));

    let (kind, number) = split_number(plan, "-")?;
    let role = match kind {
        "explored" => RunRole::Explored(number.into()),
        "recording" => RunRole::Recording(number.into()),
        "image" => RunRole::Image(number.into()),
        // A search numbered its standard tests too.
        _ => {
            let test = TestId { guarantee: None, name: plan.to_string(), is_standard: true };
            return Some(RunId::new(test).with_replay(replay));
        }
    };
    Some(RunId::new(TestId::search()).with_role(role).with_replay(replay))
}

fn in_proof(name: &str) -> Option<RunId> {
    let old = split_number(name, "-old-").map(|(test, number)| (test, Rerun::Old(number)));
    let new = split_number(name, "-new-").map(|(test, number)| (test, Rerun::New(number)));
    let (test, replay) = old.or(new)?;
    Some(RunId::own(test).with_replay(Some(replay)))
}

/// Splits a name that ends with `separator` and a number.
fn split_number<'a>(name: &'a str, separator: &str) -> Option<(&'a str, u32)> {
    let (before, number) = name.rsplit_once(separator)?;
    Some((before, number.parse().ok()?))
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_becomes_the_identity_that_its_summary_implies() {
        let run = |name: &str, purpose: Json| json!({ "name": name, "purpose": purpose });
        let mut old = json!({
            "repeat": 2,
            "plan": { "standard": [{ "guarantee": "strict", "tests": ["strict.kill"] }] },
            "repeated": [{ "name": "strict.kill-2" }],
            "runs": [
                run("strict.kill-2", json!("test")),
                run("weak-1", json!("test")),
                run("weak-1-final-2", json!("test")),
                run("stale-1-control", json!({ "control": { "of": "stale-1" } })),
            ],
        });

        summary(&mut old);

        let id = |run: &Json| serde_json::from_value::<RunId>(run["id"].clone()).unwrap();
        let ids: Vec<RunId> = items(&old["runs"]).map(id).collect();
        let tests: Vec<_> = ids.iter().map(|id| (id.test.name.as_str(), id.role)).collect();
        assert_eq!(
            tests,
            [
                ("kill", RunRole::Test),
                ("weak", RunRole::Test),
                ("weak", RunRole::Final(2)),
                ("stale", RunRole::Control)
            ]
        );
        assert!(ids[0].test.is_standard && !ids[1].test.is_standard);
        assert_eq!(id(&old["discarded"][0]), RunId { attempt: 1, ..ids[0].clone() });
        assert_eq!(ids[0].attempt, 2);
    }
}
