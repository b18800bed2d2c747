//! Finds settings that have no effect, since a report would misleadingly list them as tested.
//!
//! For example, the user may set `quorum: 2` when nothing in the target uses `{quorum}`. A target
//! can inherit settings that it doesn't use, so we only consider settings that the user wrote or
//! changed.

use splitbrain_config::{Path, Problem, Problems};
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::{SPARES, TargetSpec};
use splitbrain_targets::{KnownTargets, template};

use crate::suite::Suite;

/// Checks the settings that the suite or its tests change from their defaults.
pub(super) fn check_changed(problems: &mut Problems, suite: &Suite, kinds: &KnownTargets) {
    let mut targets = vec![(Path::from_keys(&["target"]), &suite.target)];
    for (index, run) in suite.tests.iter().enumerate() {
        let path = Path::from_keys(&["tests"]).index(index);
        targets.extend([(path.key("target"), &run.target), (path.key("control"), &run.control)]);
    }

    for (path, spec) in targets {
        let Some(spec) = spec else { continue };
        let Some(kind) = spec.kind_in(kinds) else { continue };
        let is_changed = |name: &&String| {
            kind.general
                .set
                .get(*name)
                .is_some_and(|setting| setting.default != spec.settings[*name])
        };
        let changed = spec.settings.keys().filter(is_changed).collect();
        problems
            .0
            .extend(unused(changed, kind, suite).into_iter().map(|name| problem(&path, name)));
    }
}

/// Returns problems with the settings that the suite's target declares with a value. `written` is
/// that target before `like` was resolved.
pub(in crate::suite) fn declared_setting_problems(
    written: Option<&TargetSpec>,
    suite: &Suite,
) -> Vec<Problem> {
    let Some(written) = written.and_then(|spec| spec.own.as_ref()) else { return Vec::new() };
    let Some(kind) = suite.target.as_ref().and_then(|spec| spec.own.as_ref()) else {
        return Vec::new();
    };

    let has_value =
        |name| kind.general.set.get(name).is_some_and(|setting| !setting.default.is_empty());
    let declared = written.general.set.keys().filter(|name| has_value(*name)).collect();
    let path = Path::from_keys(&["target"]);
    unused(declared, kind, suite).into_iter().map(|name| problem(&path, name)).collect()
}

/// Returns the settings among `names` that neither the target nor a test uses.
fn unused<'n>(mut names: Vec<&'n String>, kind: &Description, suite: &Suite) -> Vec<&'n String> {
    // A target with `compose` has its own check for unused settings, with its own advice.
    if names.is_empty() || kind.containers.compose.is_some() {
        return Vec::new();
    }

    let in_target = kind.used_settings();
    names.retain(|name| *name != SPARES && !in_target.contains(*name));
    for run in &suite.tests {
        if names.is_empty() {
            break;
        }

        let fault_commands = run.possible_faults().flat_map(|spec| spec.fault.needs().commands);
        let check_commands = run.load(suite).checks.into_values().map(|check| check.0.command);
        for line in fault_commands.map(|(_, line)| line).chain(check_commands) {
            let used = template::names(&line);
            names.retain(|name| !used.contains(&name.as_str()));
        }
    }
    names
}

fn problem(target: &Path, name: &str) -> Problem {
    let message = format!("the setting `{name}` would have no effect");
    let mut problem = Problem::new(target.key("set").name(name), message);
    problem.help(format!("use `{{{name}}}` in a command, a file or a request, or remove it"));
    problem
}

#[cfg(test)]
mod tests {
    use crate::suite::parse;
    use crate::suite::testing::kinds;

    #[test]
    fn a_written_or_changed_setting_must_be_used_but_an_inherited_one_need_not() {
        for (target, run, is_valid) in [
            ("run: kv, driver: d, set: { sync: a }", "", false),
            ("run: 'kv {sync}', driver: d, set: { sync: a }", "", true),
            ("run: kv, driver: d, set: { sync: a }", "checks: { c: 'audit {sync}' }", true),
            ("like: cache, set: { copeis: 1 }", "", false),
            ("like: cache, run: kv", "", true),
            ("like: cache, run: kv", "target: { set: { copies: 1 } }", false),
        ] {
            let text = format!(
                "suite: s\ntarget: {{ {target} }}\ntests: [{{ name: r, workload: set, {run} }}]"
            );
            match parse("s.yaml", &text, &kinds()) {
                Ok(_) => assert!(is_valid, "{text}"),
                Err(error) => {
                    assert!(!is_valid && error.to_string().contains("no effect"), "{error}")
                }
            }
        }
    }
}
