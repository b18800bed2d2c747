//! Handles client requests: rejects the ones that these models don't support, and serves the ones
//! that need only this node.

use std::sync::Arc;

use super::Engine;
use super::disk::AfterSync;
use super::placement::NodeSet;
use super::record::{Record, VersionVector};
use super::writer::Update;
use crate::request::{Failure, FailureKind, MergeableRequest, Outcome, Request, RequestId};
use crate::settings::eventual::Leaders;
use crate::state::{
    Answer, Change, Command, LIST_BYTES_MAX, LIST_ENTRIES_MAX, QUOTA_BYTES, Query, Refusal,
};
use crate::types::Now;

/// The most requests that a coordinator tracks, including requests that are only waiting for late
/// responses.
const PENDING_MAX: usize = 65_536;

/// The most bytes that list requests may read in one batch.
const LISTED_BYTES_MAX: usize = 64 << 20;

/// What a client wants from one key.
#[derive(Debug)]
pub(super) enum Operation {
    Read(View),
    Write(Update),
}

/// The form in which a read returns a record.
#[derive(Clone, Copy, Debug)]
pub(super) enum View {
    Value,
    Siblings,
}

impl View {
    pub(super) fn answer(self, key: &str, record: Option<&Record>) -> Answer {
        match self {
            View::Value => Answer::Value(record.and_then(Record::value)),
            View::Siblings => {
                let (values, context) =
                    record.map(|record| record.siblings(key)).unwrap_or_default();
                Answer::Siblings { values, context }
            }
        }
    }
}

impl Engine {
    pub(super) fn on_request(&mut self, id: RequestId, request: Request, deadline: Now) {
        if self.disk.is_overloaded() || self.pending.len() >= PENDING_MAX {
            let message =
                "too much is waiting for the disk or for other nodes; help: try again later";
            return self.refuse(id, FailureKind::Overloaded, message);
        }

        let is_multi_leader = matches!(self.settings.leaders, Leaders::Many(_));
        match request {
            Request::ReadLocal(Query::Get { key }) => self.read_locally(id, &key, View::Value),
            Request::Mergeable(MergeableRequest::ReadSiblings { key, local: true }) => {
                self.read_locally(id, &key, View::Siblings);
            }
            Request::Read(Query::List { prefix }) | Request::ReadLocal(Query::List { prefix })
                if is_multi_leader =>
            {
                self.list(id, &prefix);
            }
            request => match to_operation(request, is_multi_leader) {
                Ok((key, operation)) => self.execute(id, deadline, key, operation),
                Err(failure) => self.reply(id, Outcome::Failed(failure)),
            },
        }
    }

    /// A leader executes an operation by itself; a leaderless node coordinates it with the
    /// replicas.
    fn execute(&mut self, id: RequestId, deadline: Now, key: Arc<str>, operation: Operation) {
        if self.store.entries().bytes() >= QUOTA_BYTES && self.may_add_data(&key, &operation) {
            return self.answer_refused(id, Refusal::QuotaExceeded);
        }

        match (self.settings.leaders, operation) {
            (Leaders::None(quorums), operation) => {
                self.coordinate(quorums, id, deadline, key, operation);
            }
            (Leaders::Many(_), Operation::Read(view)) => self.read_locally(id, &key, view),
            (Leaders::Many(_), Operation::Write(update)) => self.write_locally(id, key, &update),
        }
    }

    /// Even a delete can add data: if this node doesn't hold the key, it adds a tombstone.
    fn may_add_data(&self, key: &str, operation: &Operation) -> bool {
        match operation {
            Operation::Read(_) => false,
            Operation::Write(Update::Put { value: None, .. }) => self.store.get(key).is_none(),
            Operation::Write(_) => true,
        }
    }

    fn write_locally(&mut self, id: RequestId, key: Arc<str>, update: &Update) {
        let record = match self.write(&key, update, None) {
            Ok(record) => record,
            Err(refusal) => return self.answer_refused(id, refusal),
        };
        let Some(sequence) = self.merge(key, &record, NodeSet::EMPTY, None) else {
            return self.answer_refused(id, Refusal::TooManySiblings);
        };

        let answer = match update {
            Update::Increment(_) => Answer::Value(record.value()),
            Update::Put { .. } | Update::Add(_) => Answer::Written,
        };
        self.after_sync(sequence, AfterSync::Reply(id, answer));
    }

    fn answer_refused(&mut self, id: RequestId, refusal: Refusal) {
        self.reply(id, Outcome::Answered(Answer::Refused(refusal)));
    }

    /// We hold the response until the record is on disk, so that no client sees a value that a
    /// crash could undo.
    fn read_locally(&mut self, id: RequestId, key: &str, view: View) {
        if !self.is_replica(key) {
            let replicas = self.names(self.placement.replicas(key)).join(", ");
            let message =
                format!("this node is not a replica of the key; help: ask one of {replicas}");
            return self.refuse(id, FailureKind::NoReplica, message);
        }

        let entry = self.store.get(key);
        let answer = view.answer(key, entry.map(|entry| &*entry.record));
        self.after_sync(entry.map_or(0, |entry| entry.sequence), AfterSync::Reply(id, answer));
    }

    fn list(&mut self, id: RequestId, prefix: &Arc<str>) {
        if self.listed >= LISTED_BYTES_MAX {
            let message = "too many large lists are read at once; help: try again later";
            return self.refuse(id, FailureKind::Overloaded, message);
        }

        // One more than the limit is enough to know that the list is too long.
        let entries: Vec<_> = (self.store.entries().iter_from(prefix))
            .take_while(|(key, _)| key.starts_with(&**prefix))
            .filter_map(|(key, entry)| Some((Arc::clone(key), entry.record.value()?)))
            .take(LIST_ENTRIES_MAX + 1)
            .collect();
        let bytes: usize = entries.iter().map(|(key, value)| key.len() + value.len()).sum();
        self.listed += bytes;

        if entries.len() > LIST_ENTRIES_MAX || bytes > LIST_BYTES_MAX {
            let message = format!(
                "expected at most {LIST_ENTRIES_MAX} keys and {LIST_BYTES_MAX} bytes; help: use a \
                 longer prefix"
            );
            return self.refuse(id, FailureKind::TooLarge, message);
        }
        self.after_sync(self.store.sequence(), AfterSync::Reply(id, Answer::Entries(entries)));
    }

    pub(super) fn refuse(&mut self, id: RequestId, kind: FailureKind, message: impl AsRef<str>) {
        self.reply(id, Outcome::Failed(Failure::definite(kind, message)));
    }
}

/// Translates a request into a key and an operation on that key. Fails if the model doesn't support
/// the request, or if the request's context is invalid.
fn to_operation(request: Request, is_multi_leader: bool) -> Result<(Arc<str>, Operation), Failure> {
    let put = |value| Operation::Write(Update::Put { value, context: None });

    Ok(match request {
        Request::Read(Query::Get { key }) => (key, Operation::Read(View::Value)),
        // A `Change`'s `key` is an idempotency key, which this model doesn't support.
        Request::Write(Change { command, key: None }) => match command {
            Command::Put { key, value } => (key, put(Some(value))),
            Command::Delete { key } => (key, put(None)),
            // An increment generates the next number in a sequence. A merge keeps the highest
            // number, so a sequence can only grow. A counter that can also shrink uses `Add`.
            Command::Increment { key, by } if is_multi_leader && by > 0 => {
                (key, Operation::Write(Update::Increment(by)))
            }
            command => return Err(unsupported(&Request::Write(command.into()))),
        },
        Request::Mergeable(MergeableRequest::ReadSiblings { key, .. }) => {
            (key, Operation::Read(View::Siblings))
        }
        Request::Mergeable(MergeableRequest::Add { key, by }) => {
            (key, Operation::Write(Update::Add(by)))
        }
        Request::Mergeable(MergeableRequest::WriteSiblings { key, value, context }) => {
            let update = put_with_context(&key, value, &context)?;
            (key, Operation::Write(update))
        }
        request => return Err(unsupported(&request)),
    })
}

/// The update that replaces the siblings in a client's context.
fn put_with_context(key: &str, value: Arc<str>, context: &str) -> Result<Update, Failure> {
    let seen = VersionVector::from_context(context, key);
    let update = seen.map(|seen| Update::Put { value: Some(value), context: Some(seen) });

    let message = "context: expected the context of a read of this key, or null";
    update
        .filter(Update::is_valid)
        .ok_or_else(|| Failure::definite(FailureKind::BadRequest, message))
}

/// Builds the error for an unsupported request, naming the models that do support it.
fn unsupported(request: &Request) -> Failure {
    let (what, leaders) = match request {
        Request::Write(Change { key: Some(_), .. }) => ("an idempotency key", "one"),
        Request::Write(Change { command, .. }) => match command {
            Command::Increment { by: 1.., .. } => ("increment", "one or many"),
            Command::Increment { .. } => ("an increment by less than 1", "one"),
            Command::CompareAndSet { .. } => ("compare-and-set", "one"),
            Command::Append { .. } => ("append", "one"),
            Command::Transaction(_) => ("a transaction", "one"),
            Command::Lock(_) | Command::Resource(_) => ("a lock or resource", "one"),
            _ => ("a statement", "one"),
        },
        Request::Read(Query::List { .. }) | Request::ReadLocal(Query::List { .. }) => {
            ("a list of keys", "one or many")
        }
        Request::Read(Query::Changes { .. }) | Request::ReadLocal(Query::Changes { .. }) => {
            ("a watch", "one")
        }
        Request::ReadBounded { .. } | Request::ReadAfter { .. } => {
            ("a bounded or session read", "one")
        }
        Request::Promote => ("promotion", "one"),
        Request::Configure(_) => ("a change of members", "one"),
        _ => ("a lock or resource", "one"),
    };

    let message = format!(
        "{what} needs leaders={leaders}; help: this node offers /kv/KEY, /siblings/KEY and /add/KEY"
    );
    Failure::definite(FailureKind::Unsupported, message)
}
