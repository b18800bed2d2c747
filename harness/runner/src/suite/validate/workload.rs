//! Validates a run's workloads, both individually and for interference with each other.

use std::collections::BTreeSet;

use splitbrain_config::{Path, Problems};
use splitbrain_history::level::Level;
use splitbrain_history::operation::{Key, Op, OpKind};
use splitbrain_record::Expect;
use splitbrain_targets::client::{Omission, omissions};
use splitbrain_targets::description::{Description, transaction};
use splitbrain_targets::loading::TargetSpec;
use splitbrain_workloads::{OutOfRange, WORKLOADS, WorkloadSpec};

use crate::suite::{Run, Suite};

/// Checks that the parameters are in range.
pub(super) fn check_parameters(problems: &mut Problems, path: &Path, workload: &WorkloadSpec) {
    let Err(OutOfRange { parameter: key, range, why, .. }) = workload.validate() else { return };
    problems
        .add(path.key(workload.name()).key(key), format!("the value of {key} is out of range"))
        .label(format!("expected {} to {} ({why})", range.start(), range.end()))
        .help(format!("`splitbrain explain {}` explains its keys", workload.name()));
}

/// Checks that the history can be checked for the guaranteed level.
pub(super) fn check_level(
    problems: &mut Problems,
    path: Path,
    workload: &WorkloadSpec,
    level: Option<Level>,
) {
    let Some(level) = level.filter(|level| !workload.supports(*level)) else { return };

    let message = format!("a history of `{}` cannot be checked for `{level}`", workload.name());
    problems.add(path, message).help(if level.is_convergent() {
        "choose register, set, deletes, append with `steps: 1`, counter with `sums: false`, \
         or for `eventual` siblings"
    } else {
        "choose one of the workloads register, deletes and append"
    });
}

/// Checks that each key under `levels` is the name of a workload.
pub(super) fn check_names_in_levels(problems: &mut Problems, run_path: &Path, run: &Run) {
    for name in run.levels.keys() {
        if WORKLOADS.iter().all(|(known, _)| known != name) {
            problems
                .add(run_path.key("levels").key(name), format!("there is no workload `{name}`"))
                .help("`splitbrain list workloads` prints all of them");
        }
    }
}

/// Checks that the target supports the workload's operations, and sends all their arguments.
pub(super) fn check_needs(
    problems: &mut Problems,
    path: &Path,
    workload: &WorkloadSpec,
    target: &TargetSpec,
    description: &Description,
) {
    if !description.has_client() && !workload.is_commands() {
        let message = format!(
            "the workload `{}` needs a target with `http`, `resp`, `grpc` or a `driver`",
            workload.name()
        );
        problems.add(path.clone(), message).help("describe how to read and write, or run your own client code with the workload `commands`");
        return;
    }

    let capabilities = description.capabilities();
    let request = description.client.requests().get(&OpKind::Transaction);
    for lacking in workload.needs().into_iter().filter(|need| !capabilities.contains(need)) {
        if let Some(parts) = request.and_then(|request| transaction::lacking(request, lacking)) {
            problems
                .add(path.clone(), format!("the target's request for `transaction` lacks {parts}"))
                .label(format!("the workload `{}` needs that", workload.name()))
                .help(format!(
                    "describe it in `{}.transaction`, or choose another workload",
                    description.client.protocol().key()
                ));
            continue;
        }

        let message = format!(
            "the workload `{}` needs {lacking}, which the target `{}` does not support",
            workload.name(),
            target.kind
        );
        problems.add(path.clone(), message).help(match (workload, &target.own) {
            (WorkloadSpec::Register(_), Some(_)) => {
                "describe it in the target, or set `register: { compare-and-sets: 0 }`"
            }
            (_, Some(_)) => "describe it in the target, or choose another workload",
            _ => "choose another workload; `splitbrain list workloads` prints all of them",
        });
    }

    // The generator needs valid parameters.
    if workload.validate().is_err() {
        return;
    }
    for Omission { kind, placeholder } in omissions::find(description, workload, target.nodes) {
        problems
            .add(
                path.clone(),
                format!("the target's request for `{kind}` lacks `{{{placeholder}}}`"),
            )
            .label(format!("the workload `{}` needs it", workload.name()))
            .help(format!(
                "add `{{{placeholder}}}` to the path, the body or a header of `http.{kind}`"
            ));
    }
}

/// Checks the workloads in `alongside`.
pub(super) fn check_alongside(
    problems: &mut Problems,
    run_path: &Path,
    run: &Run,
    target: &TargetSpec,
    description: &Description,
    suite: &Suite,
) {
    if run.alongside.is_empty() {
        return;
    }
    if run.expect != Expect::Pass {
        problems
            .add(run_path.key("alongside"), "a canary can have only one workload")
            .help("remove `alongside`, or `expect` and `control`");
    }

    let mut checked = vec![(&run.workload, KeySpace::of(&run.workload, description))];
    for (index, workload) in run.alongside.iter().enumerate() {
        let path = run_path.key("alongside").index(index);
        check_parameters(problems, &path, workload);
        check_level(problems, path.clone(), workload, run.level_for(workload, suite));
        check_needs(problems, &path, workload, target, description);

        let keys = KeySpace::of(workload, description);
        for (earlier, earlier_keys) in &checked {
            if let Some(why) = earlier_keys.interference(&keys) {
                let names = format!("`{}` and `{}`", earlier.name(), workload.name());
                problems
                    .add(path.clone(), format!("{names} would see each other's data"))
                    .label(why)
                    .help("choose another workload, or give this one a test of its own");
            }
        }
        checked.push((workload, keys));
    }
}

/// The keys that a workload uses on a target.
///
/// Finding them runs the workload's generator, which is too slow to repeat for each pair of
/// workloads in each plan.
pub enum KeySpace {
    /// The workload's parameters are invalid, so its generator can't run.
    Unknown,
    /// The request for this kind of operation has no key, so it could touch any data.
    Everything(OpKind),
    /// The keys in these families.
    Families(BTreeSet<Family>),
}

impl KeySpace {
    /// Finds the keys from the workload's first operations.
    pub fn of(workload: &WorkloadSpec, description: &Description) -> KeySpace {
        if workload.validate().is_err() {
            return KeySpace::Unknown;
        }

        let operations = workload.first_operations();
        match omissions::first_without_key(description, &operations) {
            Some(op) => KeySpace::Everything(op.kind()),
            None => KeySpace::Families(families(&operations)),
        }
    }

    /// If one workload could see the other's data, returns the reason.
    pub fn interference(&self, other: &KeySpace) -> Option<String> {
        match (self, other) {
            // `check_parameters` already refuses the test.
            (KeySpace::Unknown, _) | (_, KeySpace::Unknown) => None,
            (KeySpace::Everything(kind), _) | (_, KeySpace::Everything(kind)) => {
                Some(format!("the request for `{kind}` does not contain the key"))
            }
            (KeySpace::Families(own), KeySpace::Families(others)) => {
                let Family { letters, .. } = own.intersection(others).next()?;
                Some(format!("the keys of both start with `{letters}`"))
            }
        }
    }
}

/// The keys that differ only in their numbers and in the punctuation between those, such as `r3` and
/// `r3-17`, or `s/007` and its prefix `s/`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Family {
    /// The letters at the start.
    letters: String,
    /// Whether more letters follow, which tells `p0.a` from `p000`.
    has_suffix: bool,
}

impl Family {
    fn of(key: &Key) -> Family {
        let is_letter = |c: char| c.is_ascii_alphabetic();
        let rest = key.as_str().trim_start_matches(is_letter);
        let letters = key.as_str().chars().take_while(|c| is_letter(*c)).collect();
        Family { letters, has_suffix: rest.contains(is_letter) }
    }
}

fn families(operations: &[Op]) -> BTreeSet<Family> {
    let keys = operations.iter().flat_map(|op| op.keys().into_iter().chain([op.key()]));
    keys.map(Family::of).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_workloads_with_the_same_key_names_collide() {
        let keys_of = |name: &str| {
            let workload = serde_json::from_value(json!({ name: {} })).unwrap();
            KeySpace::of(&workload, &Description::default())
        };
        let names = WORKLOADS.iter().map(|(name, _)| *name).filter(|name| *name != "commands");
        let spaces: Vec<_> = names.map(|name| (name, keys_of(name))).collect();

        let mut collisions = Vec::new();
        for (index, (name, keys)) in spaces.iter().enumerate() {
            assert!(keys.interference(keys).is_some(), "{name}");
            let later = spaces[index + 1..].iter();
            let colliding = later.filter(|(_, other)| keys.interference(other).is_some());
            collisions.extend(colliding.map(|(other, _)| format!("{name} and {other}")));
        }

        let expected = [
            "register and bounded-reads",
            "register and deletes",
            "append and idempotent-retry",
            "append and lock",
            "bounded-reads and deletes",
            "idempotent-retry and lock",
        ];
        assert_eq!(collisions, expected);
    }
}
