//! Converts a saved `plan.yaml`, so that an earlier build's run can be replayed.
//!
//! A plan is a suite, and suites have only ever had version 1. So we go by the keys that we find.

use serde_json::Value as Json;
use thiserror::Error;

use super::edit::{each, remove, rename};
use super::format_4::{anomaly, required_evidence};

/// A stored file needs a feature that this build no longer has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("it uses {feature}, which has been removed\n  = help: {help}")]
pub struct RemovedFeature {
    pub(super) feature: &'static str,
    pub(super) help: &'static str,
}

/// Converts a plan, and returns a note for the user on each check that a replay lacks. We refuse a plan
/// whose cluster or faults we can't reproduce.
pub fn plan(plan: &mut Json) -> Result<Vec<String>, RemovedFeature> {
    if remove(plan, "hosts").is_some() {
        return Err(RemovedFeature {
            feature: "`hosts` (nodes on other machines)",
            help: "delete `hosts` from the file to run all nodes on this machine",
        });
    }

    let mut has_cut_off_exits = false;
    for path in ["tests/*/target", "tests/*/control"] {
        each(plan, path, &mut |json| target(json, &mut has_cut_off_exits));
    }
    if has_cut_off_exits {
        return Err(RemovedFeature {
            feature: "`exits-by-design.cut-off` (exits that only a node that is cut off may make)",
            help: "to allow those exits under every fault, make them the value of `exits-by-design`",
        });
    }

    for path in ["expect/*", "stop/*", "may-break/*", "known/*/symptoms/*"] {
        anomaly(plan, &format!("tests/*/{path}"));
    }

    each(plan, "tests/*", &mut |test| required_evidence(test, "optional-faults", "any-of"));
    for faults in ["faults/*", "steps/*/faults/*"] {
        rename(plan, &format!("tests/*/{faults}/*/drawn"), "optional");
    }
    Ok(remove_requirements(plan))
}

/// Removes the requirements that we can no longer check from a plan, and returns a note on each.
pub fn remove_requirements(plan: &mut Json) -> Vec<String> {
    let removed = remove(plan, "tests/*/require");
    removed.iter().map(|_| "`require` has been removed, so it is not checked".to_string()).collect()
}

fn target(json: &mut Json, has_cut_off_exits: &mut bool) {
    for path in ["services/*", "sidecars/*"] {
        each(json, path, &mut |inner| target(inner, has_cut_off_exits));
    }

    // If a test tolerated these bugs, its own `known` has a copy.
    remove(json, "explore/known");

    // The exits were listed by fault. Today's list applies under every fault, so it could excuse a
    // crash that the run had recorded. A stop after a disk error needs no entry.
    if json["exits-by-design"].is_object() {
        let exits = remove(json, "exits-by-design").unwrap_or_default();
        *has_cut_off_exits |= exits["cut-off"].as_array().is_some_and(|exits| !exits.is_empty());
    }
}
