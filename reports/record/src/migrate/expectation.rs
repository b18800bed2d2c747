//! Converts the `expectation` of a run in version 4 of `summary.json` to findings and excuses.
//!
//! An expectation listed what was allowed, but not why. We name the excuse that fits the kind of run,
//! and excuse exactly the checks that were accepted then.

use serde_json::{Value as Json, json};

use super::edit::{each, remove, set};

/// The checks without which a test has verified nothing.
const VERIFYING: [&str; 3] = ["final-reads", "durable", "lost-write"];

pub(super) fn replace_in(run: &mut Json) {
    let Some(expectation) = remove(run, "expectation") else { return };
    let has_known_bug =
        run["known_bugs"].as_object().is_some_and(|bugs| bugs.values().any(|seen| seen == true));
    let (for_broken, for_unknown) = if !items(&expectation["must_break"]).is_empty() {
        ("canary", "canary")
    } else if has_known_bug {
        ("known-bug", "known-consequence")
    } else if run["purpose"].get("control").is_some() {
        ("damaged-data", "control")
    } else {
        ("damaged-data", "any-fault")
    };

    let faults = items(&run["fault_classes"]).to_vec();
    let judgements = items(&run["judgements"]).to_vec();
    let mut findings: Vec<Json> = Vec::new();
    each(run, "checks/*", &mut |check| {
        let name = check["name"].clone();
        if check["outcome"].get("unknown").is_some()
            && items(&expectation["optional"]).contains(&name)
        {
            let is_unverified =
                has_known_bug && VERIFYING.iter().any(|verifying| name == *verifying);
            set(check, "excuse", if is_unverified { "unverified" } else { for_unknown });
        }

        let Some(proof) = check["outcome"].get("broken").cloned() else { return };
        let mut symptoms = items(&proof["anomalies"]).to_vec();
        if symptoms.is_empty() {
            symptoms.push(name);
        }
        if symptoms.iter().all(|symptom| allows(&expectation, symptom, &proof)) {
            set(check, "excuse", for_broken);
        }

        for symptom in symptoms {
            let kind = symptom.as_str().unwrap_or_default();
            let count = judgements.iter().filter_map(|own| own["found"][kind].as_u64()).max();
            if count.is_some() && findings.iter().any(|earlier| earlier["symptom"] == symptom) {
                continue;
            }
            findings.push(json!({
                "what": proof["summary"],
                "count": count.unwrap_or(1),
                "nodes": items(&proof["crashed"]),
                "faults": faults,
                "is_baseline": faults.is_empty(),
                "excuse": allows(&expectation, &symptom, &proof).then_some(for_broken),
                "symptom": symptom,
            }));
        }
    });
    set(run, "findings", findings);
}

fn allows(expectation: &Json, symptom: &Json, proof: &Json) -> bool {
    let lists = |field: &str, item: &Json| items(&expectation[field]).contains(item);
    let crashed = items(&proof["crashed"]);

    lists("must_break", symptom)
        || lists("may_break", symptom)
        || (!crashed.is_empty() && crashed.iter().all(|node| lists("may_crash", node)))
}

fn items(list: &Json) -> &[Json] {
    list.as_array().map_or(&[], Vec::as_slice)
}
