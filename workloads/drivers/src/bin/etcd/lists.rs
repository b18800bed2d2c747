//! Stores lists in etcd, and supports appends with an idempotency key, which take effect at most
//! once.
//!
//! ```text
//! done-8 = [8,10,9]    a list, as JSON
//! done-8/once/10       exists if the append with idempotency key 10 took effect
//! ```

use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError, Operation};

use super::{Member, elements, text};

impl Member {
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
            let mut list = elements(&text(&entry)?)?;
            list.push(value);

            // etcd runs `success` if everything in `compare` holds, and `failure` otherwise.
            // Revision 0 means that a key is absent.
            let mut compare = vec![self.unchanged(key, &entry)];
            let mut success = vec![self.put(key, &json!(list).to_string())];
            let mut failure = Vec::new();
            if let Some(request) = request {
                let marker = format!("{key}/once/{request}");
                compare.push(self.created_at(&marker, 0));
                success.push(self.put(&marker, ""));
                failure.push(self.range(&marker));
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
