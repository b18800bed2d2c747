//! Converts version 8 of `campaign.jsonl` to version 9, in which a failure holds the judge's findings.

use serde_json::{Value as Json, json};

use super::edit::{each, remove, set};

pub(super) fn trial(trial: &mut Json) {
    each(trial, "failure", &mut |failure| {
        let Some(Json::Array(observations)) = remove(failure, "symptoms") else { return };
        let symptoms: Vec<Json> = observations.iter().map(|seen| seen["symptom"].clone()).collect();

        // Only the worst symptom and the crashes counted as causes.
        let numbered = observations.iter().enumerate();
        let causes = numbered.filter(|(index, seen)| *index == 0 || seen["symptom"] == "no-crash");
        set(failure, "causes", causes.map(|(_, seen)| cause(seen)).collect::<Vec<_>>());
        set(failure, "symptoms", symptoms);
    });
}

fn cause(seen: &Json) -> Json {
    json!({
        "finding": {
            "symptom": seen["symptom"],
            "what": seen["what"],
            "count": 1,
            "faults": seen["fault_classes"],
            "is_baseline": seen["fault_classes"] == json!([]),
            "message": seen["message"],
            "frames": seen["frames"],
            "outage": (seen["symptom"] == "no-crash").then_some("nodes"),
        },
        "crashed_at": seen["crashed_at"],
        "log_excerpt": seen["log_excerpt"],
    })
}
