//! Optimistic transactions: we read all keys at one revision, execute the steps in the driver, and
//! write the results unless a key changed meanwhile.
//!
//! We can't send the steps directly, because etcd has no append, and rejects two writes to the same
//! key in one transaction.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use splitbrain_drivers::{OpError, Step, Transaction};

use super::{Member, elements, text, value};

impl Member {
    /// Runs a transaction: the `then` steps if all conditions hold, and `otherwise` if not.
    pub async fn transact(&mut self, request: Transaction) -> Result<Json, OpError> {
        let compared = request.conditions.iter().map(|(key, _)| key);
        let accessed = request.then.iter().chain(&request.otherwise).map(key_of);
        let keys: Vec<&String> = compared.chain(accessed).collect();
        let reads: Vec<Json> = keys.iter().map(|key| self.range(key)).collect();
        let snapshot = self.post("kv/txn", json!({ "success": reads })).await?;

        let mut unchanged = Vec::new();
        let mut stored = BTreeMap::new();
        for (index, key) in keys.into_iter().enumerate() {
            let entry = &snapshot["responses"][index]["response_range"]["kvs"][0];
            unchanged.push(self.unchanged(key, entry));
            stored.insert(key, text(entry)?);
        }

        let mut done = true;
        for (key, expected) in &request.conditions {
            done &= value(&stored[key])? == *expected;
        }

        let mut written = BTreeMap::new();
        let mut results = Vec::new();
        for step in if done { &request.then } else { &request.otherwise } {
            let key = key_of(step);
            if matches!(step, Step::Read(_) | Step::ReadList(_)) {
                let mut held = written.get(key).unwrap_or(&stored[key]).clone();
                results.push(apply(step, &mut held)?);
            } else {
                results.push(apply(step, written.entry(key).or_insert(stored[key].clone()))?);
            }
        }

        // All reads come from one revision, so a read-only transaction needs no conflict check.
        if !written.is_empty() {
            let write = |(key, text): (&String, Option<String>)| match text {
                Some(text) => self.put(key, &text),
                None => self.delete(key),
            };
            let writes: Vec<Json> = written.into_iter().map(write).collect();
            let body = json!({ "compare": unchanged, "success": writes });
            if self.post("kv/txn", body).await?["succeeded"] != true {
                return Err(OpError::Failed("conflict".to_string()));
            }
        }
        Ok(json!({ "done": done, "results": results }))
    }
}

fn key_of(step: &Step) -> &String {
    let (Step::Read(key)
    | Step::ReadList(key)
    | Step::Delete(key)
    | Step::Write(key, _)
    | Step::Increment(key, _)
    | Step::Append(key, _)) = step;
    key
}

/// Executes a step on the text that its key holds, and returns the step's result.
fn apply(step: &Step, held: &mut Option<String>) -> Result<Json, OpError> {
    match step {
        Step::Read(_) => return Ok(json!(value(held)?)),
        Step::ReadList(_) => return Ok(json!(elements(held)?)),
        Step::Increment(_, by) => {
            let sum = value(held)?.unwrap_or(0) + by;
            *held = Some(sum.to_string());
            return Ok(json!(sum));
        }
        Step::Write(_, value) => *held = Some(value.to_string()),
        Step::Delete(_) => *held = None,
        Step::Append(_, value) => {
            *held = Some(json!([elements(held)?, vec![*value]].concat()).to_string());
        }
    }
    Ok(Json::Null)
}
