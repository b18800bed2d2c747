//! Targets whose drivers take a connection string, and manage their own tables or keys. These
//! targets are mostly alike; each store's `url.yaml` has the keys that differ.

use serde_json::json;
use splitbrain_config::from_json;

use crate::description::{Description, to_json};
use crate::embedded;

const FILE: &str = "url.yaml";

/// Returns a store's target without its URLs; `None` if the store cannot be tested by URL.
pub fn description(store: &str) -> Option<Description> {
    let (own, _) = splitbrain_config::parse(FILE, embedded::file(store, FILE)?)
        .expect("an embedded file is well-formed");

    let mut target = to_json(&own);
    target["status"] = json!({ "driver": "status" });
    // We know nothing about how the store replicates, so we can't check any invariants.
    target["invariants"] = json!([]);
    Some(from_json(&target).expect("these keys are valid"))
}
