//! Finds the store that a suite describes: one planned test on it, or the subject of its standard tests.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use splitbrain_config::from_json;
use splitbrain_config::usage::usage;
use splitbrain_history::seed::Seed;
use splitbrain_record::Diagnostic;
use splitbrain_runner::suite::Suite;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::settings::Assignment;
use splitbrain_runner::suite::validate::validate;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::loading::DEFAULT_NODES;

use crate::subject::{Given, Subject};

/// Returns the store that a suite's standard tests run on. The suite must already have the
/// settings in `set`.
pub fn for_standard_suite(
    suite: &Suite,
    set: &[Assignment],
    kinds: &KnownTargets,
) -> anyhow::Result<Subject> {
    let mut settings = names(set);
    let skip = suite.skip.clone();
    let (known, accepts_bugs) = (suite.known.clone(), suite.accept_bugs);

    // The user's commands are the only way to test an application or an embedded database.
    let with_commands = suite.tests.first().filter(|first| first.workload.is_commands());
    if let Some(test) = suite.baseline().or(with_commands.cloned()) {
        let plan = plan_one(&Suite { tests: vec![test], ..suite.clone() }, Seed(0), None, kinds)?;
        return Subject::new(
            plan,
            Given { is_suite: true, settings, skip, known, accepts_bugs },
            kinds,
        );
    }

    let Some(target) = &suite.target else {
        let message = format!("the suite `{}` has no target for the standard tests", suite.suite);
        return Err(usage(Diagnostic::new(message, "add `target` at its top level")));
    };
    settings.extend(target.all_settings().into_keys());
    let usual_size = kinds.get(&target.kind).and_then(|kind| kind.size()).unwrap_or(DEFAULT_NODES);
    if target.nodes != usual_size {
        settings.insert("nodes".to_string());
    }

    let plan = plan_one(&Suite { tests: Vec::new(), ..suite.clone() }, Seed(0), None, kinds)?;
    Subject::new(plan, Given { is_suite: false, settings, skip, known, accepts_bugs }, kinds)
}

/// Adds an upgrade from the release with the `old` settings, if there are any.
pub fn add_upgrade(
    subject: &mut Subject,
    old: &[Assignment],
    rollback: bool,
) -> anyhow::Result<()> {
    if old.is_empty() {
        return Ok(());
    }
    let old = old.iter().map(|setting| (setting.name().to_string(), setting.value())).collect();
    subject.upgrade_from(&old, rollback).map_err(|Diagnostic { message, help }| {
        usage(Diagnostic::new(format!("--upgrade-from: {message}"), help))
    })
}

/// Returns the names of these settings.
pub fn names(set: &[Assignment]) -> BTreeSet<String> {
    set.iter().map(|assignment| assignment.name().to_string()).collect()
}

/// Plans the test whose name is exactly `only`, or by default the first test. A suite without
/// tests gets one without faults.
pub fn plan_one(
    suite: &Suite,
    seed: Seed,
    only: Option<&str>,
    kinds: &KnownTargets,
) -> anyhow::Result<PlannedRun> {
    if suite.tests.is_empty()
        && let Some(baseline) = suite.baseline()
    {
        return plan_one(&Suite { tests: vec![baseline], ..suite.clone() }, seed, only, kinds);
    }
    if suite.tests.is_empty() {
        let suite = with_first_workload(|workload| with_one_test(suite, &workload, kinds))?;
        return plan_one(&suite, seed, only, kinds);
    }

    let runs = plan::expand(suite, kinds, seed, None).map_err(usage)?;
    if let Some(run) = runs.iter().find(|run| only.is_none_or(|only| run.name() == only)) {
        return Ok(run.clone());
    }

    let names: Vec<String> = runs.iter().map(PlannedRun::name).collect();
    Err(usage(Diagnostic::new(
        format!("--only: the suite {} has no test \"{}\"", suite.suite, only.unwrap_or_default()),
        format!("expected one of {}", names.join(", ")),
    )))
}

/// Returns the first suite that `build` can make with a basic workload, trying registers first.
pub fn with_first_workload<E>(build: impl Fn(Json) -> Result<Suite, E>) -> Result<Suite, E> {
    build(json!({ "register": { "compare-and-sets": 0 } })).or_else(|register_failure| {
        let others = ["set", "append", "counter", "log", "queue", "lock", "bank"];
        others.into_iter().find_map(|name| build(json!(name)).ok()).ok_or(register_failure)
    })
}

fn with_one_test(suite: &Suite, workload: &Json, kinds: &KnownTargets) -> anyhow::Result<Suite> {
    let test = from_json(&json!({ "name": "nothing-breaks", "workload": workload }))
        .expect("this is a test");
    let suite = Suite { tests: vec![test], ..suite.clone() };

    let Some(problem) = validate(&suite, kinds).into_iter().next() else { return Ok(suite) };
    Err(usage(Diagnostic::new(problem.message, problem.help.unwrap_or(problem.label))))
}
