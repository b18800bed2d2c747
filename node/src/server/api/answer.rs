//! The JSON body for successful responses.

use std::sync::Arc;

use serde::Serialize;

use super::error::ApiError;
use crate::request::{Acknowledgement, RoleName, Source};
use crate::state::{Answer, Event, LockAction, LockView, Placement, Range};
use crate::types::{Gtid, NodeId};

/// A response body: the result, plus the fields from its [`Source`].
#[derive(Debug, Serialize)]
pub(super) struct Body {
    #[serde(flatten)]
    content: Content,
    node: String,
    role: RoleName,
    epoch: u64,
    index: u64,
    gtid: Option<String>,
    leader: Option<String>,
    lag_entries: Option<u64>,
    lag_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acknowledgement: Option<Acknowledgement>,
    /// If we had seen the idempotency key before, the log index where the command first ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    repeated: Option<u64>,
}

/// A response body for models without roles or log positions: the result, and the node that
/// returned it.
#[derive(Debug, Serialize)]
pub(super) struct PlainBody {
    #[serde(flatten)]
    content: Content,
    node: String,
}

impl PlainBody {
    /// Builds the body, or returns an error if the command was refused.
    pub(super) fn new(answer: Answer, node: NodeId) -> Result<Self, ApiError> {
        Ok(PlainBody { content: content(answer)?, node: node.to_string() })
    }
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Content {
    Value { value: Option<Arc<str>> },
    Entries { entries: Vec<(Arc<str>, Arc<str>)> },
    Compared { swapped: bool, observed: Option<Arc<str>> },
    Deleted { deleted: bool },
    Appended { length: u64 },
    Transacted { succeeded: bool, results: Vec<Content> },
    Lock(LockContent),
    Resource { value: Option<Arc<str>>, greatest_token: Option<u64> },
    Siblings { values: Vec<Arc<str>>, context: Arc<str> },
    Changes { events: Vec<Event> },
    Compacted { compacted: u64 },
    Owner { group: String, start: Arc<str>, end: Option<Arc<str>> },
    Written {},
}

#[derive(Debug, Default, Serialize)]
struct LockContent {
    #[serde(skip_serializing_if = "Option::is_none")]
    acquired: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    renewed: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    released: Option<bool>,
    holder: Option<Arc<str>>,
    #[serde(flatten)]
    held: Option<HeldContent>,
}

#[derive(Debug, Serialize)]
struct HeldContent {
    token: u64,
    ttl_ms: u32,
    left_ms: Option<u32>,
}

impl LockContent {
    fn new(done: Option<(LockAction, bool)>, held: Option<LockView>) -> Self {
        // Only the requested action's field is set.
        let outcome_of = |wanted: LockAction| match done {
            Some((action, succeeded)) if action == wanted => Some(succeeded),
            _ => None,
        };

        LockContent {
            acquired: outcome_of(LockAction::Acquire),
            renewed: outcome_of(LockAction::Renew),
            released: outcome_of(LockAction::Release),
            holder: held.as_ref().map(|view| Arc::clone(&view.lock.holder)),
            held: held.map(|LockView { lock, left_ms }| HeldContent {
                token: lock.token,
                ttl_ms: lock.ttl_ms,
                left_ms,
            }),
        }
    }
}

impl Body {
    /// Builds the body, or returns an error if the command was refused.
    pub(super) fn new(answer: Answer, source: Source) -> Result<Self, ApiError> {
        let (answer, repeated) = match answer {
            Answer::Repeated { first, answer } => (*answer, Some(first)),
            answer => (answer, None),
        };

        Ok(Body {
            content: content(answer)?,
            node: source.node.to_string(),
            role: source.role,
            epoch: source.epoch,
            index: source.index,
            gtid: source.gtid.map(|id| Gtid(id).to_string()),
            leader: source.leader.map(|leader| leader.to_string()),
            lag_entries: source.lag_entries,
            lag_ms: source.lag_ms,
            acknowledgement: source.acknowledgement,
            repeated,
        })
    }
}

/// Converts a result to its JSON fields, or returns an error if the command was refused.
fn content(answer: Answer) -> Result<Content, ApiError> {
    Ok(match answer {
        Answer::Written => Content::Written {},
        Answer::Compared { swapped, observed } => Content::Compared { swapped, observed },
        Answer::Deleted { existed } => Content::Deleted { deleted: existed },
        Answer::Value(value) => Content::Value { value },
        Answer::Entries(entries) => Content::Entries { entries },
        Answer::Appended { length } => Content::Appended { length },
        Answer::Transacted { succeeded, results } => {
            let results = results.into_iter().map(content).collect::<Result<_, _>>()?;
            Content::Transacted { succeeded, results }
        }
        Answer::Repeated { answer, .. } => content(*answer)?,
        Answer::Lock { done, held } => Content::Lock(LockContent::new(done, held)),
        Answer::Resource { value, greatest } => {
            Content::Resource { value, greatest_token: greatest }
        }
        Answer::Siblings { values, context } => Content::Siblings { values, context },
        Answer::Changes { events, .. } => Content::Changes { events },
        Answer::Compacted { oldest } => Content::Compacted { compacted: oldest },
        Answer::Owner(placement) => {
            let Placement { range: Range { start, end }, group } = *placement;
            Content::Owner { group: group.to_string(), start, end }
        }
        Answer::Refused(refusal) => return Err(refusal.into()),
    })
}
