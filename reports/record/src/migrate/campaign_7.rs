//! Converts version 7 of `campaign.jsonl` to version 8.
//!
//! Only searches had a log then. A part of a suite kept what `merge` compares in its summary.

use serde_json::{Value as Json, json};

use super::edit::{each, fill, remove, replace, set};
use super::{RemovedFeature, format_4};

pub(super) fn header(header: &mut Json) -> Result<(), RemovedFeature> {
    // The parts of a sweep gave different runs the same name.
    if header["kind"] == "stall-sweep" {
        return Err(RemovedFeature {
            feature: "`explore --stall-points`",
            help: "`report` and `check` open each part by itself",
        });
    }

    let fingerprint = remove(header, "fingerprint").unwrap_or_default();
    let programs = remove(header, "programs").unwrap_or_default();
    let identity = json!([
        ["command", text(&header["kind"])],
        plan(&fingerprint),
        ["number of parts", text(&header["part"][1])],
        ["list of programs", text(&programs)],
    ]);
    set(header, "identity", identity);
    set(header, "tests", json!([]));

    replace(header, "kind", "replay", "run");
    each(header, "offer/parts/*/obstacle", &mut format_4::obstacle);
    Ok(())
}

pub(super) fn trial(trial: &mut Json) {
    each(trial, "standard/resources", &mut format_4::resources);
    fill(trial, "standard/went_on", false);
    format_4::anomaly(trial, "failure/symptoms/*/symptom");
}

/// Returns the text of a log without runs, for a part of a suite that has none. `summary` is the
/// text of its `summary.json`. Returns `None` unless that has all we need.
pub fn log_of_suite_part(summary: &str) -> Option<String> {
    let summary: Json = serde_json::from_str(summary).ok()?;
    let part = summary.get("part")?;

    let mut identity = vec![
        json!(["command", "run"]),
        json!(["suite", text(&summary["suite"])]),
        json!(["seed", text(&summary["seed"])]),
        json!(["number of parts", text(&part["of"])]),
        json!(["build of Splitbrain", part.get("build")?]),
        plan(part.get("plans")?),
        json!(["list of files of the tests", text(&part["inputs"])]),
    ];
    for run in summary["runs"].as_array()? {
        let target = &run["target"];
        let name = format!("{} with {}", text(&target["name"]), target["settings"]);
        for (property, field) in
            [("version", "version"), ("program", "binary"), ("list of files", "inputs")]
        {
            identity.push(json!([format!("{property} of {name}"), text(&target[field])]));
        }
    }

    let seed = summary["seed"].as_str()?.trim_start_matches("0x");
    let header = json!({
        "version": 8,
        "kind": "run",
        "subject": "a suite",
        "identity": identity,
        "tests": part.get("suite_runs")?,
        "seed": u64::from_str_radix(seed, 16).ok()?,
        "part": [part["number"], part["of"]],
        "command": summary["command"],
        "offer": { "guarantees": [], "failover": null, "standard_tests": [], "parts": [], "waived": [] },
        "duplicate_images": 0,
    });
    Some(format!("{header}\n"))
}

/// Returns the property that identifies the plan. It never equals a later build's, because `merge`
/// and `--resume` could not compare the programs, whose properties have other names there.
fn plan(fingerprint: &Json) -> Json {
    json!(["plan", format!("{} in version 7", text(fingerprint))])
}

fn text(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_string)
}
