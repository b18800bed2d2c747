//! Supplies the placeholder values in a client's request, such as `{key}` and `{timeout-ms}`.
//!
//! For example, for a compare-and-set of `r0` from 3 to 4, `{key}` is `r0`, `{expect}` is `3` and
//! `{value}` is `4`.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::{Value as Json, json};
use splitbrain_history::operation::{Condition, Consistency, Key, Op, Step, Value};

use super::locks::holder_name;
use super::pages::Page;
use super::requests::{RequestClient, request_of};
use crate::description::Request;
use crate::template::{self, words};
use crate::value_size::{self, ValueSize};

impl RequestClient {
    /// Returns the value for the placeholder `name` in `op`'s request, or `None` if it has no
    /// value. `version` is the version that we read before a compare-and-set, and `until` is the
    /// operation's deadline.
    pub(super) fn value(
        &self,
        name: &str,
        op: &Op,
        version: &Json,
        until: Instant,
    ) -> Option<Json> {
        // `Once` wraps a write with an idempotency key, which goes into a header rather than a
        // placeholder.
        let op = if let Op::Once { op, .. } = op { op } else { op };
        let text = |text: &dyn ToString| Some(Json::String(text.to_string()));

        match (name, op) {
            ("key" | "prefix" | "lock" | "resource", op) => text(op.key()),
            (
                "value",
                Op::Write { value, .. }
                | Op::CompareAndSet { value, .. }
                | Op::WriteGuarded { value, .. },
            ) => text(&self.padded(*value)),
            (
                "value",
                Op::Append { value, .. } | Op::Send { value, .. } | Op::WriteSiblings { value, .. },
            ) => text(&self.padded_element(*value)),
            // The first key after this prefix's range: `k0` for `k/`.
            ("after", Op::List { prefix, .. } | Op::Watch { prefix, .. }) => {
                text(&range_end(prefix))
            }
            ("cursor", Op::List { .. } | Op::ReadList { .. }) => match &self.last.page {
                Page::Cursor(cursor) => Some(cursor.clone()),
                Page::First | Page::Link(_) => self.constant(name).or(Some(Json::Null)),
            },
            // The key is expected to be absent.
            ("expect", Op::CompareAndSet { expect: None, .. }) => Some(Json::Null),
            ("expect", Op::CompareAndSet { expect: Some(expect), .. }) => {
                text(&self.padded(*expect))
            }
            ("version", _) => Some(version.clone()),
            ("by", Op::Increment { by, .. } | Op::Add { by, .. }) => text(by),
            // The causal context from an earlier read; empty for a blind write.
            ("context", Op::WriteSiblings { seen, .. }) => match seen.context.as_str() {
                "" => Some(Json::Null),
                context => text(&context),
            },
            ("holder", Op::Acquire { holder, .. }) => text(&holder_name(*holder, self.last.label)),
            ("holder", Op::Renew { holder, token, .. } | Op::Release { holder, token, .. }) => {
                text(&holder_name(*holder, Some(*token)))
            }
            ("from", Op::Watch { from, .. } | Op::Poll { from, .. }) => text(from),
            ("wait-ms", Op::Watch { wait_ms, .. }) => text(wait_ms),
            ("ttl-ms", op) => text(&self.time_to_live(op)?),
            ("ttl-s", op) => text(&self.time_to_live(op)?.div_ceil(1000)),
            // With as many digits as the highest token, text order is numeric order.
            ("padded-token", Op::WriteGuarded { token, .. }) => text(&format!("{:020}", token.0)),
            ("prepared", _) if !version.is_null() => Some(version.clone()),
            (
                "token",
                Op::Renew { token, .. }
                | Op::Release { token, .. }
                | Op::WriteGuarded { token, .. },
            ) => text(token),
            ("conditions", Op::Transaction(transaction)) => {
                self.conditions(op, &transaction.conditions)
            }
            ("then", Op::Transaction(transaction)) => self.steps(op, &transaction.then),
            ("else", Op::Transaction(transaction)) => self.steps(op, &transaction.otherwise),
            ("consistency", op) => self.consistency(op),
            // This client's login token, and the latest store position that it has seen.
            ("login", _) => self.login.clone(),
            ("seen", _) => self.seen.as_ref().and_then(|seen| text(seen)),
            ("timeout-ms", _) => text(&time_left(until).as_millis().max(1)),
            ("deadline-us", _) => text(&since_epoch(until).as_micros()),
            _ => self.constant(name),
        }
    }

    /// Returns a lock's time to live in milliseconds. A renewal repeats the acquire's.
    fn time_to_live(&self, op: &Op) -> Option<u32> {
        match op {
            Op::Acquire { ttl_ms, .. } => Some(*ttl_ms),
            other => self.topology.lock_times.lock().get(other.key()).copied(),
        }
    }

    /// Formats a key's value, padded as the `value-size` setting asks.
    fn padded(&self, value: Value) -> String {
        ValueSize::from_settings(&self.settings).pad(value)
    }

    /// Like [`RequestClient::padded`], for one of several values under a key.
    fn padded_element(&self, value: Value) -> String {
        ValueSize::from_settings(&self.settings).pad_element(value)
    }

    /// Returns the value for a placeholder that stays constant during a run.
    fn constant(&self, name: &str) -> Option<Json> {
        Some(Json::String(match name {
            "cluster" => self.topology.token.clone(),
            "cluster.password" => self.topology.password.clone()?,
            _ => value_size::placeholder(name, self.settings.get(name)?),
        }))
    }

    /// Returns the value for `{consistency}`, by filling in the target's template for the read's
    /// consistency level. Returns `None` if `op` isn't a read, or there is no template for its
    /// level.
    ///
    /// For example, the template for session reads may be `session&after={seen}`. `seen` is the
    /// store's position in its last response to this client, and a session read must not return
    /// older data.
    fn consistency(&self, op: &Op) -> Option<Json> {
        let (Op::Read { consistency, .. }
        | Op::List { consistency, .. }
        | Op::ReadList { consistency, .. }
        | Op::ReadSiblings { consistency, .. }
        | Op::ReadGuarded { consistency, .. }) = op
        else {
            return None;
        };

        let level = match consistency {
            Consistency::Linearizable => "linearizable",
            // A new session has no position, so any state is acceptable.
            Consistency::Session if self.seen.is_none() => "local",
            Consistency::Local => "local",
            Consistency::Session => "session",
            Consistency::Bounded(_) => "bounded",
        };

        let value_of = |placeholder: &str| match (placeholder, consistency) {
            ("seen", _) => self.seen.as_ref().map(|seen| json!(percent_encoded(seen))),
            ("max-staleness-ms", Consistency::Bounded(ms)) => Some(json!(ms)),
            _ => self.constant(placeholder),
        };
        let level_template = self.description.client.consistency.get(level)?;
        Some(template::json(level_template, &value_of))
    }

    /// Returns the JSON list for `{conditions}`; `None` if the request lacks a template.
    fn conditions(&self, op: &Op, conditions: &[Condition]) -> Option<Json> {
        let request = request_of(&self.description, op)?;

        let mut list = Vec::new();
        for Condition(key, value) in conditions {
            let form = match value {
                Some(_) => request.condition.as_ref()?,
                None => request.missing.as_ref().or(request.condition.as_ref())?,
            };
            list.push(self.expand_item(request, form, key, value.map(|value| self.padded(value))));
        }
        Some(Json::Array(list))
    }

    /// Returns the JSON list for `{then}` or `{else}`; `None` if the request lacks a template.
    fn steps(&self, op: &Op, steps: &[Step]) -> Option<Json> {
        let request = request_of(&self.description, op)?;

        let mut list = Vec::new();
        for step in steps {
            let (kind, value) = match step {
                Step::Read(_) => ("read", None),
                Step::ReadList(_) => ("read-list", None),
                Step::Write(_, value) => ("write", Some(self.padded(*value))),
                Step::Delete(_) => ("delete", None),
                Step::Increment(_, by) => ("increment", Some(by.to_string())),
                Step::Append(_, value) => ("append", Some(self.padded_element(*value))),
            };
            list.push(self.expand_item(request, request.steps.get(kind)?, step.key(), value));
        }
        Some(Json::Array(list))
    }

    /// Expands the template for one transaction condition or step.
    fn expand_item(
        &self,
        request: &Request,
        form: &Json,
        key: &Key,
        value: Option<String>,
    ) -> Json {
        let values = |name: &str| match name {
            "key" => Some(json!(key.to_string())),
            "value" | "by" => Some(value.as_ref().map_or(Json::Null, |value| json!(value))),
            _ => self.constant(name),
        };
        match form.as_str().filter(|_| !request.resp.is_empty()) {
            Some(command) => template::json(&words::split(command).into(), &values),
            None => template::json(form, &values),
        }
    }
}

/// Returns the end of a prefix's key range. Our prefixes end in an ASCII character.
fn range_end(prefix: &Key) -> String {
    let mut end = prefix.as_str().as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    String::from_utf8_lossy(&end).into_owned()
}

fn time_left(until: Instant) -> Duration {
    until.saturating_duration_since(Instant::now())
}

/// Converts a deadline to wall-clock time. An expired deadline becomes the current time.
fn since_epoch(until: Instant) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now + time_left(until)
}

fn percent_encoded(text: &str) -> String {
    template::url("{text}", &|_| Some(json!(text)), "")
}
