//! Converts version 4 of `summary.json` and `events.jsonl`, and the histories beside them, to
//! version 5.
//!
//! Several builds wrote version 4 with different fields, so each edit here also accepts a file that
//! doesn't need it.

use serde_json::{Value as Json, json};
use splitbrain_history::operation::{InvalidResponse, Outcome};
use splitbrain_history::{History, Operations};

use super::edit::{each, fill, remove, rename, replace, set};

/// The former name of the anomaly `malformed-response`.
const MALFORMED: &str = "malformed-answer";

pub(super) fn summary(summary: &mut Json) {
    each(summary, "runs/*", &mut run);
    each(summary, "plan/standard/*/resources", &mut resources);
    each(summary, "plan/standard/*/untested/*/obstacle", &mut obstacle);

    // `log_of_suite_part` reads these.
    for field in ["suite_runs", "plans", "inputs", "build"] {
        remove(summary, &format!("part/{field}"));
    }

    each(summary, "repeated/*", &mut |first| {
        if first.is_string() {
            let why = "its reason was not recorded";
            *first = json!({ "name": first, "result": "undecided", "why": why });
        }
    });
}

fn run(run: &mut Json) {
    each(run, "alongside/*", &mut self::run);
    each(run, "target", &mut target);
    each(run, "faults/*", &mut fault);
    each(run, "resources", &mut resources);

    fill(run, "latency", json!({}));
    remove(run, "background_cpu");
    remove(run, "coverage");
    remove(run, "judgements/*/anomalies/*/cycle");

    // The key `require` had a check of its own. An unlisted name would count as a checker's.
    replace(run, "checks/*/name", "coverage", "any-fault");
    replace(run, "expectation/optional/*", "coverage", "any-fault");

    let anomalies = [
        "expect/*",
        "expectation/must_break/*",
        "expectation/may_break/*",
        "judgements/*/anomalies/*/kind",
        "checks/*/outcome/broken/anomalies/*",
        "live_check/*/kind",
    ];
    anomalies.iter().for_each(|path| anomaly(run, path));
    for counts in ["judgements/*/found", "judgements/*/culprits", "operations/*/reasons"] {
        rename(run, &format!("{counts}/{MALFORMED}"), "malformed-response");
    }
    for path in ["judgements/*/checker", "checks/*/name", "expectation/optional/*"] {
        replace(run, path, "answers", "responses");
    }

    super::expectation::replace_in(run);
}

pub(super) fn event(line: &mut Json) {
    each(line, "event/setup", &mut setup);
    each(line, "event/fault-ended", &mut fault);
    each(line, "event/used", &mut resources);

    fill(line, "event/crash-logged/is_listed", true);
    remove(line, "event/load-ended/background_cpu");
    anomaly(line, "event/violation-found/kind");
    anomaly(line, "event/stopped-early/kind");

    // These came from SSH hosts, the sweep over stall points and the search for new states.
    let event = &line["event"];
    let network = &event["network"];
    let is_obsolete =
        ["host", "function-ran", "state"].iter().any(|name| event.get(name).is_some())
            || network.get("unreachable-port").is_some()
            || network == "half-open-tunnel";
    if is_obsolete {
        let note = json!({ "note": event.to_string() });
        set(line, "event", note);
    }
}

fn setup(setup: &mut Json) {
    each(setup, "target", &mut target);
    fill(setup, "duration", 0);
    fill(setup, "restart", "nothing");
    fill(setup, "faults", 0);
    remove(setup, "require");
    required_evidence(setup, "optional_faults", "any_of");

    for path in ["expectation/*", "may_break/*", "known/*/symptoms/*"] {
        anomaly(setup, path);
    }
}

/// Replaces the two fields that said which of a test's faults had to take effect.
pub(super) fn required_evidence(test: &mut Json, any_fault: &str, any_of_kind: &str) {
    let kind = remove(test, any_of_kind).filter(|kind| !kind.is_null());
    if remove(test, any_fault).is_some_and(|is_enough| is_enough == true) {
        set(test, "evidence", kind.map_or(json!("any-fault"), |kind| json!({ "any": kind })));
    }
}

fn target(target: &mut Json) {
    remove(target, "hosts");

    // One hash used to stand for all files.
    each(target, "inputs", &mut |inputs| {
        if inputs.is_string() {
            *inputs = json!([["scripts", inputs]]);
        }
    });
}

fn fault(fault: &mut Json) {
    fill(fault, "form", "");
    fill(fault, "on_links", "cut");
    rename(fault, "from_mix", "optional");
    replace(fault, "kind", "rolling-restart", "restart");
    replace(fault, "kind", "upgrade", "restart");
}

pub(super) fn resources(resources: &mut Json) {
    fill(resources, "mapped_files", "unknown");
}

pub(super) fn obstacle(obstacle: &mut Json) {
    each(obstacle, "machine", &mut |why| {
        if why.is_string() {
            *why = json!({ "message": why, "help": "run the suite again to see the remedy" });
        }
    });
}

/// Updates the names of anomalies at `path`.
pub(super) fn anomaly(json: &mut Json, path: &str) {
    replace(json, path, MALFORMED, "malformed-response");
}

/// Converts a history of any age. Its format has not changed, but the reason that marks a malformed
/// response has, and the checkers would take the old one for a harmless error.
pub fn history(history: &mut History) {
    let mut operations = std::mem::take(&mut history.operations).into_vec();
    for operation in &mut operations {
        if let Outcome::Info(reason) = &operation.outcome
            && let Some((MALFORMED, text)) = reason.0.split_once(": ")
        {
            operation.outcome = Outcome::invalid(InvalidResponse::Form, text);
        }
    }
    history.operations = Operations::in_order(operations);
}
