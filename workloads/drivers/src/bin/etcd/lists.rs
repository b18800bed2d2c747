//! Stores lists in etcd, and supports appends with an idempotency key, which take effect at most
//! once.
//!
//! ```text
//! done-8 = [8,10,9]    a list, as JSON
//! done-8/once/10       exists if the append with idempotency key 10 took effect
//! ```

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError, Operation};

use super::{Member, created_at, encoded, number};

impl Member {
    pub async fn read_list(
        &mut self,
        key: &str,
        consistency: Consistency,
    ) -> Result<Json, OpError> {
        let entry = self.get(key, consistency).await?;
        Ok(json!({ "values": elements(&entry)? }))
    }

    pub async fn once(&mut self, request: u64, operation: Operation) -> Result<Json, OpError> {
        let Operation::Append { key, value } = operation else {
            return Err(OpError::Failed("only an append can have an idempotency key".to_string()));
        };
        self.append(&key, value, Some(request)).await
    }

    /// Appends to a list. If `request` is given, it's an idempotency key, and we do nothing if an
    /// append with that key already took effect. We track this with a marker key, written in the
    /// same transaction as the list so that no crash can separate the two.
    pub async fn append(
        &mut self,
        key: &str,
        value: i64,
        request: Option<u64>,
    ) -> Result<Json, OpError> {
        // Read the list, and write it back if it has not changed; otherwise try again. A failed
        // comparison has no effect, so this loop appends at most once.
        loop {
            let entry = self.get(key, Consistency::Linearizable).await?;
            let revision = if entry.is_null() { 0 } else { number(&entry["mod_revision"])? };
            let mut list = elements(&entry)?;
            list.push(value);

            // etcd runs `success` if everything in `compare` holds, and `failure` otherwise.
            // Revision 0 means that a key is absent.
            let mut compare = vec![changed_at(key, revision)];
            let mut success = vec![put(key, &json!(list).to_string())];
            let mut failure = Vec::new();
            if let Some(request) = request {
                let marker = format!("{key}/once/{request}");
                compare.push(created_at(&marker, 0));
                success.push(put(&marker, ""));
                failure.push(json!({ "request_range": { "key": encoded(&marker) } }));
            }

            let body = json!({ "compare": compare, "success": success, "failure": failure });
            let answer = self.post("kv/txn", body).await?;
            // If the `failure` branch found the marker, an earlier attempt already appended the
            // value.
            let is_repeated = !answer["responses"][0]["response_range"]["kvs"][0].is_null();
            if answer["succeeded"] == true || is_repeated {
                return Ok(json!({}));
            }
        }
    }
}

/// Returns the condition that a key was last changed at this revision. Revision 0 means absent.
fn changed_at(key: &str, revision: u64) -> Json {
    json!({ "key": encoded(key), "target": "MOD", "result": "EQUAL", "mod_revision": revision })
}

fn put(key: &str, value: &str) -> Json {
    json!({ "request_put": { "key": encoded(key), "value": encoded(value) } })
}

/// Parses the list in an entry. An absent key is an empty list.
fn elements(entry: &Json) -> Result<Vec<i64>, OpError> {
    if entry.is_null() {
        return Ok(Vec::new());
    }
    let bytes = entry["value"].as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
    let list = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    list.ok_or_else(|| OpError::Malformed(entry.to_string()))
}
