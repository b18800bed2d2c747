//! Interprets a response using the target's matchers and pointers. We decide whether the
//! operation succeeded, failed or has an unknown outcome, and extract the fields for its
//! [`Answer`].
//!
//! For example, with `fails: [{ text: "not leader" }]`, a 503 response that says "not leader" is a
//! definite failure. Any other 503 is unknown, because the write may still have happened.

use std::time::Instant;

use serde_json::{Value as Json, json};
use splitbrain_history::operation::{Op, OpKind, Outcome, Reason};
use splitbrain_results::secret;

use super::answer::{Answer, malformed, one_line};
use super::body::too_large;
use super::conflicts::CONFLICT;
use super::requests::RequestClient;
use crate::description::request::{ACCEPTED, NO_CONTENT};
use crate::description::{
    Protocol, REDIRECT_BY_LOCATION, Request, Response, ResponseCheck, pointer,
};
use crate::template;

/// The longest error message that we turn into a code.
const CODE_MAX: usize = 40;

impl RequestClient {
    /// Extracts a response's fields. If the response is unsuccessful or malformed, the error is the
    /// operation's outcome.
    pub(super) fn fields(
        &self,
        request: &Request,
        op: &Op,
        response: &Response,
    ) -> Result<Answer, Outcome> {
        let is_absent = if request.absent.is_given() {
            request.absent.holds(response)
        } else {
            response.status == 404
        };
        let is_refused = request.refused.is_given() && request.refused.holds(response);
        ResponseReader { client: self, request, op, response, is_absent, is_refused }.read()
    }

    /// Returns whether a document reports an error or a compaction. A store may leave the stream open
    /// after that.
    pub(super) fn ends_watch(&self, request: &Request, op: &Op, document: &Response) -> bool {
        let Ok(answer) = self.fields(request, op, document) else { return true };
        answer.compacted.as_ref().is_some_and(super::stream::is_revision)
    }

    /// Returns whether a response that has no result of its own, such as a login's, is a success.
    pub(super) fn has_succeeded(&self, request: &Request, response: &Response) -> bool {
        !self.has_failed(request, response) && self.success_check(request).accepts(response)
    }

    /// Returns a request's own `ok` matcher, falling back to the target's.
    fn success_check<'r>(&'r self, request: &'r Request) -> &'r ResponseCheck {
        if request.ok.is_given() { &request.ok } else { &self.description.client.ok }
    }

    /// Returns whether a response proves that the request did not and will not take effect.
    pub(super) fn has_failed(&self, request: &Request, response: &Response) -> bool {
        // Only 307 and 308 ask us to resend the same request. 302 and 303 can follow a success (RFC
        // 9110, section 15.4).
        let is_redirect = self.description.client.redirect.as_deref() == Some(REDIRECT_BY_LOCATION)
            && [307, 308].contains(&response.status);
        let mut fails = request.fails.iter().chain(&self.description.client.fails);
        is_redirect || fails.any(|check| check.holds(response))
    }
}

/// A response, together with its request.
struct ResponseReader<'a> {
    client: &'a RequestClient,
    request: &'a Request,
    op: &'a Op,
    response: &'a Response,
    /// Whether the response says that the key does not exist.
    is_absent: bool,
    /// Whether the response matches `refused`. A refusal is a valid result, even with an error
    /// status.
    is_refused: bool,
}

impl ResponseReader<'_> {
    /// Returns the response's fields. The error is the outcome if the operation failed, may have
    /// failed, or got a malformed response.
    fn read(&self) -> Result<Answer, Outcome> {
        if self.is_too_large() {
            return Err(too_large());
        }

        // First check for a failure that the target declares, or a delete whose effect is
        // uncertain.
        if let Some(outcome) = self.failure() {
            return Err(outcome);
        }
        // An absent key or an empty collection is a valid result, even with a status such as 404.
        if let Some(answer) = self.empty_answer() {
            return Ok(answer);
        }

        // A response that matches `refused` is valid too, such as "the lock is already held".
        if self.is_refused {
            return self.extract_answer();
        }

        // The status is 2xx, but the body isn't the JSON that we expect.
        if let Some(outcome) = self.unparsable() {
            return Err(outcome);
        }
        if self.is_mismatch() {
            // A compare-and-set that found a different value is a valid result too.
            return Ok(Answer {
                done: Some(false.into()),
                value: self.observed(),
                ..Answer::default()
            });
        }
        // After any other error, we don't know whether the operation took effect.
        if !self.success_check().accepts(self.response) {
            return Err(Outcome::Info(self.reason()));
        }
        self.extract_answer()
    }

    /// Extracts the fields from a success or a refusal.
    fn extract_answer(&self) -> Result<Answer, Outcome> {
        match self.op {
            Op::Watch { .. } => Ok(self.watch_answer()),
            Op::Poll { .. } => Ok(self.poll_answer()),
            _ => self.ordinary_answer(),
        }
    }

    /// Returns the outcome if the target declares this response a failure, or if it leaves a
    /// delete's effect uncertain.
    fn failure(&self) -> Option<Outcome> {
        let description = &self.client.description;
        let no_replica = &description.client.no_replica;
        if self.op.is_local() && no_replica.is_given() && no_replica.holds(self.response) {
            return Some(Outcome::Fail(Reason::new(Reason::NO_REPLICA)));
        }
        if !self.is_refused && self.client.has_failed(self.request, self.response) {
            return Some(Outcome::Fail(self.reason()));
        }

        // Another node may have the key, and the response doesn't say whether it was deleted there.
        let is_delete = self.op.kind() == OpKind::Delete;
        if is_delete && self.is_absent && !description.general.leaders.is_one() {
            return Some(Outcome::Info(Reason::new(Reason::ABSENT)));
        }
        None
    }

    /// Returns an empty `Answer` if the response reports an absent key or an empty collection.
    fn empty_answer(&self) -> Option<Answer> {
        // A bare 404 doesn't prove that a collection is empty, because a wrong path returns 404
        // too.
        let is_empty = self.response.status == NO_CONTENT
            || (self.request.absent.is_given() && self.is_absent);

        match self.op.kind() {
            OpKind::List | OpKind::ReadList | OpKind::Watch | OpKind::Poll if is_empty => {
                Some(Answer::empty_collection())
            }
            // Deleting an absent key succeeds.
            OpKind::Read | OpKind::ReadGuarded | OpKind::Delete if self.is_absent => {
                Some(Answer { value: Some(Json::Null), ..Answer::default() })
            }
            OpKind::ReadSiblings if self.is_absent => {
                let context = self.field(&self.request.context);
                Some(Answer { values: Some(Json::Null), context, ..Answer::default() })
            }
            _ => None,
        }
    }

    fn success_check(&self) -> &ResponseCheck {
        self.client.success_check(self.request)
    }

    /// Returns whether the status means a compare-and-set mismatch. Only applies if the request has
    /// no `refused` matcher.
    fn is_mismatch(&self) -> bool {
        if !matches!(self.op, Op::CompareAndSet { .. }) || self.request.refused.is_given() {
            return false;
        }

        let has_value = self.observed().is_some();
        super::conflicts::is_mismatch(self.request, self.response, has_value)
    }

    /// Returns the value that a compare-and-set found; `None` if the response doesn't say. A missing
    /// field means an absent key only if the target's `absent` says so.
    fn observed(&self) -> Option<Json> {
        if self.request.absent.is_given() && self.is_absent {
            return Some(Json::Null);
        }

        let pointer = self.pointer(self.request.value.as_ref()?);
        let value = self.response.lookup(&pointer)?;
        // The empty pointer also finds the text of an error page.
        let is_error_text = !self.response.is_json && self.response.status >= 300;
        if pointer.is_empty() && is_error_text { None } else { Some(value) }
    }

    /// Returns whether parsing what the request's pointers select would take too much memory.
    fn is_too_large(&self) -> bool {
        let Request { value, values, results, context, .. } = self.request;
        let needs_whole_body =
            value.is_none() && matches!(self.op.kind(), OpKind::Read | OpKind::Increment);

        let given = [value, values, results, context].into_iter().flatten();
        let mut pointers =
            given.map(|at| self.pointer(at)).chain(needs_whole_body.then(String::new));
        pointers.any(|at| pointer::selects_too_much(&self.response.text, &at))
    }

    /// Returns the outcome for a 2xx response whose body should be JSON but isn't. Our pointers
    /// would match nothing in that body, and we would mistake that for "absent" or "not done".
    fn unparsable(&self) -> Option<Outcome> {
        let ResponseReader { op, response, .. } = *self;
        let is_success = (200..300).contains(&response.status)
            && (response.status != ACCEPTED || self.success_check().accepts(response));
        if !is_success || response.is_json || response.is_an_error() {
            return None;
        }

        let is_empty = response.text.trim().is_empty();
        let needs_json = self.needs_json();
        if is_empty && response.is_close_delimited && needs_json {
            // The node may have been killed between the header and the body.
            return Some(Outcome::Info(Reason::new("connection-lost")));
        }

        // Some stores report an absent key with an empty body. If the key does exist, the checkers
        // notice.
        let means_absent = is_empty
            && op.is_read()
            && op.kind() != OpKind::Poll
            && !self.success_check().needs_json();
        if (needs_json && !means_absent) || response.is_broken_json() {
            return Some(malformed(&response.text));
        }
        None
    }

    /// Returns whether the request's pointers or matchers need this response to have a JSON body.
    fn needs_json(&self) -> bool {
        let Request { value, values, token, results, offset, done, .. } = self.request;
        // A compare-and-set needs to return the current value only after a mismatch.
        let is_swapped = self.op.kind() == OpKind::CompareAndSet && done.holds(self.response);
        let mut pointers = [value, values, token, results, offset].into_iter().flatten();
        let has_pointer = !is_swapped && pointers.any(|at| at.starts_with(['/', '{']));
        has_pointer || self.success_check().needs_json() || done.needs_json()
    }

    fn watch_answer(&self) -> Answer {
        let Request { revision, key, value, compacted, .. } = self.request;
        let events = self.records(&[("revision", revision), ("key", key), ("value", value)]);
        Answer { events, compacted: self.field(compacted), ..Answer::default() }
    }

    fn poll_answer(&self) -> Answer {
        let Request { offset, value, .. } = self.request;
        let messages = self.records(&[("offset", offset), ("value", value)]);
        Answer { messages, ..Answer::default() }
    }

    /// Extracts the fields for any operation except a watch or a poll, using the JSON pointers in
    /// `request`. The `done` matcher says whether a conditional operation, such as a
    /// compare-and-set, took effect. The error is the outcome for a malformed response.
    fn ordinary_answer(&self) -> Result<Answer, Outcome> {
        let ResponseReader { request, response, is_refused, .. } = *self;
        let kind = self.op.kind();
        let value = match (&request.value, kind) {
            // Without a pointer, the value is the whole body.
            (None, OpKind::Read | OpKind::Increment) => Some(response.find("")),
            (_, OpKind::CompareAndSet) => self.observed(),
            (at, _) => self.field(at),
        };

        // An empty value normally means an absent key. But if the target's `absent` says how the
        // store reports that, any other read response must have a value.
        let lacks_value = matches!(kind, OpKind::Read | OpKind::ReadGuarded)
            && request.absent.is_given()
            && value.as_ref().is_some_and(|value| template::plain(value).is_empty());
        let has_malformed_done = !is_refused && request.done.finds_wrong_type(response);
        if lacks_value || has_malformed_done {
            return Err(malformed(&response.text));
        }

        let is_list = matches!(kind, OpKind::List | OpKind::ReadList);
        let whole_list =
            || (is_list && response.protocol == Protocol::Resp).then(|| response.find(""));
        Ok(Answer {
            done: Some((!is_refused && request.done.holds(response)).into()),
            value,
            values: self.field(&request.values).or_else(whole_list),
            context: self.field(&request.context),
            token: self.field(&request.token),
            holder: self.field(&request.holder),
            results: self.step_results(),
            offset: self.field(&request.offset),
            ..Answer::default()
        })
    }

    /// Returns the `value` from each item in `results`; `null` if there is no such list.
    fn step_results(&self) -> Json {
        // A batch's writes have no results, so its response need not list any.
        if let (Op::Transaction(batch), None) = (self.op, &self.request.results) {
            return Json::Array(vec![Json::Null; batch.then.len()]);
        }

        let Some(Json::Array(results)) = self.field(&self.request.results) else {
            return Json::Null;
        };
        let at = self.request.value.as_deref().unwrap_or_default();
        results
            .iter()
            .map(|result| pointer::find(&result.to_string(), at).unwrap_or_default())
            .collect()
    }

    /// Converts each item in `results` to a [`record`]; `None` if `results` is not a list.
    fn records(&self, fields: &[(&str, &Option<String>)]) -> Option<Json> {
        match self.field(&self.request.results).unwrap_or_default() {
            Json::Array(items) => Some(items.iter().map(|item| record(item, fields)).collect()),
            // Stores omit empty lists.
            Json::Null => Some(json!([])),
            _ => None,
        }
    }

    /// Returns the value at a pointer template; `None` only if the request has no such pointer.
    fn field(&self, at: &Option<String>) -> Option<Json> {
        Some(self.response.find(&self.pointer(at.as_ref()?)))
    }

    /// Expands a pointer template for this operation.
    fn pointer(&self, template: &str) -> String {
        let values = |name: &str| self.client.value(name, self.op, &Json::Null, Instant::now());
        pointer::expand(template, &values)
    }

    /// Returns an error response's reason. A short error field becomes a code, such as `no-leader`.
    /// Otherwise the code is the status, and we quote the error field or the whole body.
    fn reason(&self) -> Reason {
        let response = self.response;
        if response.status == reqwest::StatusCode::TOO_MANY_REQUESTS {
            return Reason::new(Reason::RATE_LIMITED);
        }

        if response.protocol != Protocol::Http {
            let error = response.find("/error");
            return Reason::new(format!(
                "error: {}",
                one_line(error.as_str().unwrap_or(&response.text))
            ));
        }

        let field = match &self.client.description.client.reason {
            Some(at) => response.find(at),
            None => {
                let usual = ["/error", "/message"].map(|at| response.find(at));
                usual.into_iter().find(Json::is_string).unwrap_or_default()
            }
        };

        let text = secret::masked(&template::plain(&field));
        // Drop a prefix that names the server.
        let message = text.split_once(": ").map_or(text.as_str(), |(_, rest)| rest);
        let slug = message.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        let slug = slug.trim_matches('-');
        // `advice` recognizes these two by their status.
        let has_advice = response.status == ACCEPTED
            || (response.status == CONFLICT && self.op.kind() == OpKind::CompareAndSet);
        if (1..=CODE_MAX).contains(&slug.len()) && !has_advice {
            return Reason::new(slug);
        }

        let status = response.status;
        match one_line(if slug.is_empty() { &response.text } else { &text }).as_str() {
            "" => Reason::new(format!("status-{status}")),
            quoted => Reason::new(format!("status-{status}: {quoted}")),
        }
    }
}

/// Returns a JSON object with the named fields, each taken from its pointer into `item`.
fn record(item: &Json, fields: &[(&str, &Option<String>)]) -> Json {
    let item = item.to_string();
    let find = |at: &Option<String>| pointer::find(&item, at.as_deref().unwrap_or_default());
    fields.iter().map(|(name, at)| (*name, find(at).unwrap_or_default())).collect()
}
