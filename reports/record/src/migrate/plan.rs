//! Converts a saved `plan.yaml`, so that an earlier build's run can be replayed.
//!
//! A plan is a suite, and suites have only ever had version 1. So we go by the keys that we find.

use serde_json::Value as Json;
use thiserror::Error;

use super::edit::{each, remove};
use super::format_4::anomaly;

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

    let mut notes = Vec::new();
    if remove(plan, "tests/*/require").is_some() {
        notes.push("`require` has been removed, so the replay does not check it".to_string());
    }

    each(plan, "tests/*/target", &mut target);
    each(plan, "tests/*/control", &mut target);
    for path in ["expect/*", "stop/*", "may-break/*", "known/*/symptoms/*"] {
        anomaly(plan, &format!("tests/*/{path}"));
    }
    Ok(notes)
}

fn target(target: &mut Json) {
    each(target, "services/*", &mut self::target);
    each(target, "sidecars/*", &mut self::target);

    // If a test tolerated these bugs, its own `known` has a copy.
    remove(target, "explore/known");

    // The exits used to be listed by the fault that allows them.
    each(target, "exits-by-design", &mut |exits| {
        if let Json::Object(by_fault) = exits {
            *exits = by_fault.values().filter_map(Json::as_array).flatten().cloned().collect();
        }
    });
}
