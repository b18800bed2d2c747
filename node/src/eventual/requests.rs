//! The requests of clients: which ones these models offer, and those that one node answers alone.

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

/// The most requests that a coordinator remembers, including those that await late answers.
const PENDING_MAX: usize = 65_536;

/// The most bytes that the lists of one batch may read.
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
    pub(super) fn of(self, key: &str, record: Option<&Record>) -> Answer {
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
        let put = |value, context| Operation::Write(Update::Put { value, context });
        let (key, operation) = match request {
            Request::ReadLocal(Query::Get { key }) => {
                return self.read_locally(id, &key, View::Value);
            }
            Request::Read(Query::Get { key }) => (key, Operation::Read(View::Value)),
            Request::Read(Query::List { prefix }) | Request::ReadLocal(Query::List { prefix })
                if is_multi_leader =>
            {
                return self.list(id, &prefix);
            }
            Request::Write(Change { command, key: None }) => match command {
                Command::Put { key, value } => (key, put(Some(value), None)),
                Command::Delete { key } => (key, put(None, None)),
                Command::Increment { key, by } if is_multi_leader && by > 0 => {
                    (key, Operation::Write(Update::Increment(by)))
                }
                command => return self.refuse_unsupported(id, &Request::Write(command.into())),
            },
            Request::Mergeable(MergeableRequest::ReadSiblings { key, local: true }) => {
                return self.read_locally(id, &key, View::Siblings);
            }
            Request::Mergeable(MergeableRequest::ReadSiblings { key, local: false }) => {
                (key, Operation::Read(View::Siblings))
            }
            Request::Mergeable(MergeableRequest::Add { key, by }) => {
                (key, Operation::Write(Update::Add(by)))
            }
            Request::Mergeable(MergeableRequest::WriteSiblings { key, value, context }) => {
                let context = VersionVector::from_context(&context, &key);
                let update =
                    context.map(|seen| Update::Put { value: Some(value), context: Some(seen) });
                let Some(update) = update.filter(Update::is_valid) else {
                    let message = "context: expected the context of a read of this key, or null";
                    return self.refuse(id, FailureKind::BadRequest, message);
                };
                (key, Operation::Write(update))
            }
            request => return self.refuse_unsupported(id, &request),
        };
        if self.store.entries().bytes() >= QUOTA_BYTES && self.may_add_data(&key, &operation) {
            return self.reply(id, Outcome::Answered(Answer::Refused(Refusal::QuotaExceeded)));
        }
        match (self.settings.leaders, operation) {
            (Leaders::None(quorums), operation) => {
                self.coordinate(quorums, (id, deadline), key, operation)
            }
            (Leaders::Many(_), Operation::Read(view)) => self.read_locally(id, &key, view),
            (Leaders::Many(_), Operation::Write(update)) => self.write_locally(id, key, &update),
        }
    }

    /// The delete of a key that this node does not hold adds a tombstone.
    fn may_add_data(&self, key: &str, operation: &Operation) -> bool {
        match operation {
            Operation::Read(_) => false,
            Operation::Write(Update::Put { value: None, .. }) => self.store.get(key).is_none(),
            Operation::Write(_) => true,
        }
    }

    fn write_locally(&mut self, id: RequestId, key: Arc<str>, update: &Update) {
        let stored = self.write(&key, update, None).and_then(|record| {
            let answer = match update {
                Update::Increment(_) => Answer::Value(record.value()),
                Update::Put { .. } | Update::Add(_) => Answer::Written,
            };
            let sequence = self.merge(key, &record, NodeSet::EMPTY, None);
            Ok((sequence.ok_or(Refusal::TooManySiblings)?, answer))
        });
        match stored {
            Ok((sequence, answer)) => self.after_sync(sequence, AfterSync::Reply(id, answer)),
            Err(refusal) => self.reply(id, Outcome::Answered(Answer::Refused(refusal))),
        }
    }

    /// The answer waits until the record is on disk, so that no client sees what a crash can undo.
    fn read_locally(&mut self, id: RequestId, key: &str, view: View) {
        if !self.is_replica(key) {
            let replicas = self.names(self.placement.replicas(key)).join(", ");
            let message =
                format!("this node is no replica of the key; help: ask one of {replicas}");
            return self.refuse(id, FailureKind::NoReplica, message);
        }
        let entry = self.store.get(key);
        let answer = view.of(key, entry.map(|entry| &*entry.record));
        self.after_sync(entry.map_or(0, |entry| entry.sequence), AfterSync::Reply(id, answer));
    }

    fn list(&mut self, id: RequestId, prefix: &Arc<str>) {
        if self.listed >= LISTED_BYTES_MAX {
            let message = "too many large lists are read at once; help: try again later";
            return self.refuse(id, FailureKind::Overloaded, message);
        }

        let mut bytes = 0;
        let entries: Vec<_> = (self.store.entries().iter_from(prefix))
            .take_while(|(key, _)| key.starts_with(&**prefix))
            .filter_map(|(key, entry)| Some((Arc::clone(key), entry.record.value()?)))
            .inspect(|(key, value)| bytes += key.len() + value.len())
            .take(LIST_ENTRIES_MAX + 1)
            .collect();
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

    fn refuse_unsupported(&mut self, id: RequestId, request: &Request) {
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
        self.refuse(id, FailureKind::Unsupported, message);
    }

    pub(super) fn refuse(&mut self, id: RequestId, kind: FailureKind, message: impl AsRef<str>) {
        self.reply(id, Outcome::Failed(Failure::definite(kind, message)));
    }
}
