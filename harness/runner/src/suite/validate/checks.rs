//! Validates the user's checks, and any canary that refers to one.

use splitbrain_config::{Path, Problems};
use splitbrain_record::CheckName;
use splitbrain_targets::description::keys;
use splitbrain_targets::loading::NameChecker;
use splitbrain_targets::loading::mistakes;
use splitbrain_targets::template::words;

use super::check_name;
use crate::suite::checks::{Check, CheckSpec};
use crate::suite::{Run, Suite, limits};

/// Checks the run at `path`. `known` has its target's placeholder names.
pub(super) fn check(
    problems: &mut Problems,
    path: &Path,
    suite: &Suite,
    run: &Run,
    known: &NameChecker<'_>,
) {
    let checks = run.load(suite).checks;
    for (name, CheckSpec(check)) in &checks {
        let parent =
            if run.checks.contains_key(name) { path.clone() } else { Path::root().key("defaults") };
        check_definition(problems, &parent.key("checks").key(name), name, check, known);
    }

    if let Some(CheckName::User(name)) = &run.expect.check()
        && !checks.contains_key(name)
    {
        problems
            .add(path.key("expect"), format!("the test has no check script `{name}`"))
            .help("name one of `checks` in the test or in `defaults`, or write `assert:MESSAGE` or `command:NAME`");
    }
}

/// Validates the name, command line and timeout for the user's check at `path`.
fn check_definition(
    problems: &mut Problems,
    path: &Path,
    name: &str,
    check: &Check,
    known: &NameChecker<'_>,
) {
    check_name(problems, path.clone(), "check", name);

    if words::split(&check.command).is_none_or(|words| words.is_empty()) {
        problems
            .add(path.clone(), format!("the check script `{name}` has no valid command line"))
            .label("expected a program and its arguments, with every quote closed")
            .help("for example, write `python3 check.py {run} {all.client}`");
    }
    problems.add_under(path, mistakes::problem(&check.command).into_iter().collect::<Vec<_>>());
    for problem in known.unknown_in(&check.command, keys::CHECK) {
        problems.add(path.clone(), problem).help("docs/reference/targets.md lists the names");
    }

    let message = format!("a timeout of {} is out of range", check.timeout);
    let range = limits::TIMEOUT_MIN..=limits::DURATION_MAX;
    problems.range(path.key("timeout"), message, check.timeout, range);
}
