//! Tests the suites and targets that ship with the project.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use splitbrain_config::units::Time;
use splitbrain_faults::schedule::End;
use splitbrain_history::seed::Seed;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::{conformance, plan, scenarios, settings};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::loading::{StoreMetadata, TargetSpec};

use crate::support::shipped::{files_in, kinds, suite_files, suites};
use crate::support::{program, root};

#[test]
fn every_fault_has_a_suite_that_lists_it() {
    let kinds = kinds();
    for fault in splitbrain_faults::KINDS {
        let file = format!("{}.yaml", fault.name);
        let text = fs::read_to_string(suites().join("faults").join(&file)).unwrap_or_else(|error| {
            panic!(
                "the fault `{}` is registered and workloads/suites/faults/{file} cannot be read \
                 ({error}): write it, with a short run for each form of the fault",
                fault.name
            )
        });
        let suite = splitbrain_runner::suite::parse(&file, &text, &kinds)
            .unwrap_or_else(|error| panic!("{error}"));
        for run in &suite.tests {
            let is_listed = run.faults.iter().any(|spec| spec.fault.kind() == fault.id);
            assert!(is_listed, "{file}: {} does not list a `{}`", run.name, fault.name);
        }
    }
}

#[test]
fn every_shipped_suite_is_valid_and_heals_its_faults_before_the_end() {
    let kinds = kinds();
    let mut count = 0;
    for path in suite_files() {
        let text = fs::read_to_string(&path).unwrap();
        let file = path.file_name().unwrap().to_str().unwrap();
        let suite = splitbrain_runner::suite::parse(&path.display().to_string(), &text, &kinds)
            .unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(file, format!("{}.yaml", suite.suite), "a suite's file has its name");
        let runs = plan::expand(&suite, &kinds, Seed(1), None).unwrap();
        // Writes after the heal would overwrite the conflicts that such a suite looks for.
        let has_conflicts =
            runs.iter().any(|run| run.consistency.is_some_and(|level| level.conflicts().is_some()));
        let margin = Time::from_millis(if has_conflicts { 0 } else { 500 });
        for run in runs {
            // The load waits for the steps.
            for fault in run.faults.iter().filter(|fault| fault.step.is_none()) {
                let latest = match &fault.end {
                    End::Complete => continue,
                    plan::End::After(time) => *time,
                    plan::End::Until { at_most, .. } => *at_most,
                };
                let healed = fault.start.earliest().plus(latest).plus(margin);
                assert!(healed <= run.duration, "{file}: {}: fault {:?}", run.name(), fault.id);
            }
        }
        count += 1;
    }
    assert!(count >= 3, "only {count} suites");
}

/// Returns the planned runs of one of the built-in store's suites.
fn plans(path: &Path, kinds: &KnownTargets) -> Vec<PlannedRun> {
    let text = fs::read_to_string(path).unwrap();
    let suite = splitbrain_runner::suite::parse(&path.display().to_string(), &text, kinds).unwrap();
    plan::expand(&suite, kinds, Seed(1), None).unwrap()
}

#[test]
fn some_shipped_test_plans_each_value_of_each_switch() {
    let described = program::command().args(["node", "--describe"]).output().unwrap();
    let store: StoreMetadata = serde_json::from_slice(&described.stdout).unwrap();

    let kinds = kinds();
    let mut planned = BTreeSet::new();
    for run in files_in(&suites()).iter().flat_map(|path| plans(path, &kinds)) {
        let name = run.target.settings.get("profile");
        let profile = store.profiles.iter().find(|profile| Some(&profile.name) == name);
        let mut switches = profile.map(|profile| profile.settings.clone()).unwrap_or_default();
        switches.extend(run.target.set);
        planned.extend(switches);
    }

    let mut missing = Vec::new();
    for switch in &store.switches {
        for value in switch.values.split(", ") {
            let value = value.strip_prefix("or ").unwrap_or(value);
            // `after <duration>` stands for any duration, and `a number such as 3` for any number.
            let is_free =
                ["a ", "nodes such", "n2", "keys "].iter().any(|word| value.starts_with(word));
            let start = if is_free { "" } else { value.split(" <").next().unwrap() };
            if !planned.iter().any(|(name, set)| *name == switch.name && set.starts_with(start)) {
                missing.push(format!("{}={value}", switch.name));
            }
        }
    }
    assert!(missing.is_empty(), "no test of a shipped suite has {missing:?}");
}

/// The nightly part `safeguards` runs these canaries.
#[test]
fn a_seeded_bug_has_a_canary_in_the_suite_that_the_docs_name() {
    let page = fs::read_to_string(root().join("node/README.md")).unwrap();
    let (_, table) = page.split_once("### The bugs, and what finds each").unwrap();
    let rows = table.lines().filter(|line| line.starts_with("| `") && line.contains("suite"));
    let rows: Vec<&str> = rows.collect();
    assert!(rows.len() >= 10, "only {} bugs", rows.len());

    let kinds = kinds();
    for row in rows {
        let bug = row.split('`').nth(1).unwrap();
        let file = if row.contains("suite `disk`") { "disk.yaml" } else { "seeded-bugs.yaml" };
        let is_canary = |run: &PlannedRun| {
            run.control.is_some() && run.target.settings.get("bug").is_some_and(|set| set == bug)
        };
        assert!(plans(&suites().join(file), &kinds).iter().any(is_canary), "{file} lacks {bug}");
    }
}

#[test]
fn every_store_directory_is_embedded_and_equals_its_description_on_disk() {
    let (kinds, stores) = (kinds(), suites().join("../stores"));
    for file in files_in(&stores).into_iter().filter(|path| path.ends_with("target.yaml")) {
        let directory = file.parent().unwrap();
        let name = directory.file_name().unwrap().to_str().unwrap();
        // Skip the built-in target, because its `check` would run this test binary. Every suite in
        // workloads/suites covers it.
        if name == "builtin" {
            continue;
        }
        let text = "suite: s\ntarget: target.yaml\ntests: [{ name: a, workload: { register: { compare-and-sets: 0 } } }]";
        let suite = splitbrain_runner::suite::parse(
            &directory.join("s").display().to_string(),
            text,
            &kinds,
        );
        let on_disk =
            suite.unwrap_or_else(|error| panic!("{name}: {error}")).target.unwrap().own.unwrap();
        let embedded = kinds.get(name).expect(name);
        assert_eq!(embedded.launch.files, on_disk.launch.files, "{name}");
        assert!(
            splitbrain_runner::suite::named(name).is_some(),
            "{name} has no suite of that name"
        );
    }
}

#[test]
fn the_answer_knows_the_other_suites_of_a_store_and_their_weak_settings() {
    let kinds = kinds();
    let (file, text) = splitbrain_runner::suite::named("redis").unwrap();
    let suite = splitbrain_runner::suite::parse(file, text, &kinds).unwrap();
    let (suite, _) = settings::apply(suite, &["wait=1".parse().unwrap()], &kinds).unwrap();

    let scenarios = scenarios::list(&suite, &kinds);
    for scenario in &scenarios {
        assert_eq!(scenario.is_left_out, scenario.suite != "redis", "{scenario:?}");
    }

    let wait = scenarios.into_iter().find(|scenario| scenario.suite == "redis-wait");
    let weakness = wait.unwrap().weakness.unwrap();
    assert_eq!([weakness.setting, weakness.value], ["wait", "1"]);
}

#[test]
fn every_store_with_a_driver_has_a_valid_conformance_test() {
    let kinds = kinds();
    for kind in kinds.iter().filter(|kind| kind.client.driver.is_some()) {
        let suite = conformance::suite(&TargetSpec::named(kind.name()), &kinds);
        suite.unwrap_or_else(|error| panic!("{}: {error}", kind.name()));
    }
}

#[test]
fn ci_runs_the_conformance_test_of_every_driver() {
    for driver in fs::read_dir(suites().join("../drivers/src/bin")).unwrap() {
        let driver = driver.unwrap().path();
        let store = suites().join("../stores").join(driver.file_stem().unwrap());
        let lines = fs::read_to_string(store.join("ci.txt")).unwrap();
        assert!(lines.contains(": driver conform "), "{}", driver.display());
    }
}
