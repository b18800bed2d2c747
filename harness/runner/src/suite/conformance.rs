//! Generates a driver's conformance test. This is an ordinary suite without faults, with one test
//! for each store configuration and each load in `conformance.yaml` that the driver supports.
//!
//! For example, a driver with two configurations that both support the `set` load gets the tests
//! `1-set` and `2-set`. A single healthy node is rarely wrong, so any anomaly in this suite points
//! to the driver.

use anyhow::{anyhow, bail};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::{Configuration, Description};
use splitbrain_targets::loading::TargetSpec;

use super::validate::validate;
use super::{Run, Suite};

/// Returns the suite that tests `target`'s driver. The target lists *configurations*, which are
/// cluster sizes and store settings, and the tests in `conformance.yaml` are the *loads*. The suite
/// has one test per configuration and selected load, with a name such as `2-LOAD`.
///
/// # Errors
///
/// If a configuration names an unknown or unsupported load, or has invalid settings.
pub fn suite(target: &TargetSpec, kinds: &KnownTargets) -> anyhow::Result<Suite> {
    let (mut suite, _) =
        splitbrain_config::parse::<Suite>("conformance.yaml", include_str!("conformance.yaml"))
            .expect("the embedded suite is well-formed");
    let loads = std::mem::take(&mut suite.tests);
    let kind = target.kind_in(kinds).ok_or_else(|| anyhow!("unknown target `{}`", target.kind))?;

    for (number, configuration) in (1..).zip(kind.configurations()) {
        // One node is enough by default, but an external cluster has a fixed size.
        let smallest = if kind.has_own_processes() { 1 } else { target.nodes };
        let nodes = configuration.nodes.unwrap_or(smallest);
        // A nameless spec only overrides another spec's size and settings.
        let change = TargetSpec { nodes, set: configuration.set.clone(), ..TargetSpec::named("") };
        let configured = change.over(target, kinds);
        let description = kind.with(&configured.with_defaults(kinds).all_settings())?;

        for load in select(&loads, &configuration, &description)? {
            suite.tests.push(Run {
                name: format!("{number}-{}", load.name),
                target: Some(configured.clone()),
                consistency: load.consistency.or(configuration.consistency),
                duration: configuration.duration.or(load.duration),
                ..load.clone()
            });
        }
    }

    match validate(&suite, kinds).into_iter().next() {
        Some(problem) => Err(anyhow!(problem.message)),
        None => Ok(suite),
    }
}

/// Returns the loads that a configuration names, or all supported loads if it names none.
fn select<'l>(
    loads: &'l [Run],
    configuration: &Configuration,
    description: &Description,
) -> anyhow::Result<Vec<&'l Run>> {
    if configuration.loads.is_empty() {
        let capabilities = description.capabilities();
        let is_possible = |load: &&Run| {
            load.workload.needs().iter().all(|needed| capabilities.contains(needed))
                && configuration.consistency.is_none_or(|level| load.workload.supports(level))
        };
        return Ok(loads.iter().filter(is_possible).collect());
    }

    let mut selected = Vec::new();
    for name in &configuration.loads {
        let Some(load) = loads.iter().find(|load| load.name == *name) else {
            let names: Vec<&str> = loads.iter().map(|load| load.name.as_str()).collect();
            bail!("expected one of the loads {}, got `{name}`", names.join(", "));
        };
        selected.push(load);
    }
    Ok(selected)
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::Capability;

    use strum::IntoEnumIterator as _;

    use super::*;

    fn runs(description: &str) -> anyhow::Result<Vec<Run>> {
        let description = Description::parse(&format!("run: kv\n{description}")).unwrap();
        let kinds = KnownTargets::default();
        let target = TargetSpec::named("").with_description(description, &kinds);
        suite(&target, &kinds).map(|suite| suite.tests)
    }

    #[test]
    fn every_capability_of_a_driver_has_a_load() {
        use Capability::{AtomicList, IdempotencyKey, List, LocalRead};
        let declarable = Capability::iter().filter(|can| serde_json::to_value(can).is_ok());
        let declarable: Vec<Capability> = declarable.collect();
        let all = declarable.iter().map(|can| can.name()).collect::<Vec<_>>().join(", ");
        let runs = runs(&format!("driver: d\ncan: [{all}]")).unwrap();

        // The first three are used whenever they're available, and the protocol doesn't have the
        // fourth.
        let mut covered = vec![List, AtomicList, LocalRead, IdempotencyKey];
        covered.extend(runs.iter().flat_map(|run| run.workload.needs()));
        for capability in declarable {
            assert!(covered.contains(&capability), "{capability:?}");
        }
    }

    #[test]
    fn every_value_of_a_setting_of_the_driver_is_tested() {
        let description = "driver: d {reads}\nset: { reads: { default: a, values: [a, b, c] } }\n\
                           conformance: [{ loads: [set] }, { set: { reads: c }, loads: [register] }]";
        let title = |run: Run| format!("{}: {}", run.name, run.target.unwrap());
        let titles: Vec<String> = runs(description).unwrap().into_iter().map(title).collect();

        assert_eq!(
            titles,
            ["1-set: kv, 1 node", "2-register: kv, 1 node, reads c", "3-set: kv, 1 node, reads b"]
        );
        assert!(
            runs("driver: d\nconformance: [{ loads: [sett] }]")
                .unwrap_err()
                .to_string()
                .contains("`sett`")
        );
    }
}
