//! The replicated state machine: an ordered map, locks, protected resources, idempotency keys and
//! the cluster's members.
//!
//! Every node applies the same entries in the same order, and so reaches the same state. For
//! example, if entries 7 and 8 are both "set `x` to 1 if it is absent", then on every node entry 7
//! succeeds and entry 8 fails. The only nondeterminism comes from statements that are logged as
//! text (`statement.rs`).
//!
//! A snapshot is just a clone, which copy-on-write makes cheap (`pages.rs`).

mod command;
mod configuration;
mod idempotency;
mod invalid;
mod lock;
mod operation;
mod pages;
mod resource;
mod shard;
mod statement;
mod validate;
mod watch;

use std::sync::Arc;

#[cfg(test)]
use rand_xoshiro::{Xoshiro256PlusPlus, rand_core::SeedableRng};
use serde::{Deserialize, Serialize};

pub(crate) use command::{
    Answer, Change, Command, IDEMPOTENCY_KEY_BYTES_MAX, KEY_BYTES_MAX, LIST_BYTES_MAX,
    LIST_ENTRIES_MAX, Operation, Query, RESULTS_BYTES_MAX, Refusal, TRANSACTION_MAX, Transaction,
    VALUE_BYTES_MAX,
};
#[cfg(test)]
pub(crate) use command::{Comparison, Relation};
pub(crate) use configuration::{Configuration, MEMBERS_MAX, Member};
pub(crate) use invalid::InvalidRequest;
pub(crate) use lock::{
    LOCKS_MAX, Lock, LockAction, LockCommand, LockView, NAME_BYTES_MAX, TTL_MAX, TTL_MIN,
};
pub(crate) use pages::{HeapSize, Pages};
pub(crate) use resource::ResourceWrite;
pub use shard::Partitioning;
pub(crate) use shard::{
    Chunk, GroupId, Listing, Move, MoveStage, Placement, Range, Scope, Shard, ShardCommand,
    ShardMap, TransactionId, Writes,
};
pub(crate) use statement::{ApplyContext, Expression, Row, Statement};
pub(crate) use validate::TRANSACTION_BYTES_MAX;
pub(crate) use validate::{check_key, check_value, checked_ttl};
pub(crate) use watch::Event;

use idempotency::{Idempotency, fingerprint_of};
use lock::Locks;
use operation::carry_out;
use resource::Resources;
use watch::Values;

/// Once the state reaches this size, we refuse commands that could add data (etcd:
/// `--quota-backend-bytes`). We check when applying an entry, so all replicas agree. The quota
/// keeps snapshots well below the largest size that a follower accepts.
pub(crate) const QUOTA_BYTES: usize = 768 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    values: Values,
    locks: Locks,
    resources: Resources,
    idempotency: Idempotency,
    /// The last applied configuration and its index; `None` while the initial one is in effect.
    configuration: Option<(u64, Arc<Configuration>)>,
    applied: u64,
    /// The group's shard state, in a sharded store. A snapshot encodes it after everything else.
    #[serde(skip)]
    shard: Option<Box<Shard>>,
}

impl State {
    pub(crate) fn shard(&self) -> Option<&Shard> {
        self.shard.as_deref()
    }

    pub(crate) fn set_shard(&mut self, shard: Shard) {
        self.shard = Some(Box::new(shard));
    }

    /// See [`Shard::chunk_to_copy`].
    pub(crate) fn chunk_to_copy(&self, number: u64, from: &Arc<str>) -> Option<Chunk> {
        self.shard()?.chunk_to_copy(&self.values, number, from)
    }

    /// The last applied log index.
    pub(crate) fn applied(&self) -> u64 {
        self.applied
    }

    pub(crate) fn configuration(&self) -> Option<(u64, Arc<Configuration>)> {
        self.configuration.clone()
    }

    /// Whether a state that was decoded from a snapshot can be used.
    pub(crate) fn is_valid(&self) -> bool {
        let valid = |(index, members): &(u64, Arc<Configuration>)| {
            *index <= self.applied && members.validate().is_ok()
        };
        self.configuration.as_ref().is_none_or(valid)
    }

    /// The number of keys.
    pub(crate) fn len(&self) -> usize {
        self.values.len()
    }

    pub(crate) fn idempotency_keys(&self) -> usize {
        self.idempotency.len()
    }

    /// Applies the next entry. Only statements use the context.
    pub(crate) fn apply_in(
        &mut self,
        index: u64,
        change: Change,
        context: &mut ApplyContext<'_>,
    ) -> Answer {
        assert_eq!(index, self.applied + 1, "entries are applied in order, each once");
        self.applied = index;
        self.values.begin_revision(index);
        self.idempotency.forget_before(index);

        let Change { command, key: Some(key) } = change else {
            return self.carry_out(index, change.command, context);
        };
        if let Some(answer) = self.idempotency.recall(&key, &command) {
            return answer;
        }

        let fingerprint = fingerprint_of(&command);
        let answer = self.carry_out(index, command, context);
        self.idempotency.remember(key, fingerprint, index, answer.clone());
        answer
    }

    /// Passes a command to the part of the state that it changes, unless the shard or the quota
    /// refuses it.
    fn carry_out(
        &mut self,
        index: u64,
        command: Command,
        context: &mut ApplyContext<'_>,
    ) -> Answer {
        // Only a group in a sharded store has a `shard`. It refuses keys that are locked, frozen
        // for a move, or owned by another group.
        let refusal = self.shard.as_mut().and_then(|shard| shard.refuse_command(index, &command));
        if let Some(refusal) = refusal {
            return refusal;
        }

        let is_full = self.values.bytes() + self.resources.bytes() >= QUOTA_BYTES;
        if is_full && command.may_add_data() {
            return Answer::Refused(Refusal::QuotaExceeded);
        }

        match command {
            Command::Lock(command) => self.locks.carry_out(index, command),
            Command::Resource(write) => self.resources.write(write),
            Command::Configuration(configuration) => {
                self.configuration = Some((index, Arc::new(configuration)));
                Answer::Written
            }
            Command::Shard(command) => match &mut self.shard {
                Some(shard) => shard.carry_out(&mut self.values, index, *command, is_full),
                // An unsharded store doesn't take part in moves or two-phase commit.
                None => Answer::Refused(Refusal::NotPrepared),
            },
            command => carry_out(&mut self.values, command, context),
        }
    }

    pub(crate) fn lock(&self, name: &str) -> Option<&Lock> {
        self.locks.get(name)
    }

    pub(crate) fn locks(&self) -> impl Iterator<Item = (&Arc<str>, &Lock)> {
        self.locks.iter()
    }

    /// Applies an entry with a fixed clock and seed.
    #[cfg(test)]
    pub(crate) fn apply(&mut self, index: u64, change: Change) -> Answer {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(0);
        self.apply_in(index, change, &mut ApplyContext { now: 0, rng: &mut rng })
    }

    /// For the bug `apply-twice`.
    pub(crate) fn apply_uncounted(&mut self, change: Change, context: &mut ApplyContext<'_>) {
        self.carry_out(self.applied, change.command, context);
    }

    /// For the bug `snapshot-without-keys`.
    pub(crate) fn forget_keys(&mut self) {
        self.idempotency = Idempotency::default();
    }

    /// Runs a query. Returns `None` if a list would exceed [`LIST_ENTRIES_MAX`] or
    /// [`LIST_BYTES_MAX`].
    pub(crate) fn read(&self, query: &Query) -> Option<Answer> {
        if let Some(answer) = self.shard().and_then(|shard| shard.intercept_query(query)) {
            return Some(answer);
        }

        match query {
            Query::Get { key } => Some(Answer::Value(self.values.get(key).cloned())),
            Query::List { prefix } => list_within_limits(self.values.with_prefix(prefix)),
            Query::Lock { name } => Some(Answer::Lock { done: None, held: self.locks.view(name) }),
            Query::Resource { name } => Some(self.resources.read(name)),
            Query::Changes { prefix, from } => {
                Some(self.values.changes(prefix, *from, self.applied))
            }
            Query::Scope(scope) => Some(self.shard()?.read(&self.values, scope)),
            Query::Owner { .. } => None,
        }
    }
}

/// Returns `None` if the entries exceed [`LIST_ENTRIES_MAX`] or [`LIST_BYTES_MAX`].
fn list_within_limits<'a>(
    entries: impl Iterator<Item = (&'a Arc<str>, &'a Arc<str>)>,
) -> Option<Answer> {
    let mut list = Vec::new();
    let mut bytes = 0;
    for (key, value) in entries {
        bytes += key.len() + value.len();
        if list.len() == LIST_ENTRIES_MAX || bytes > LIST_BYTES_MAX {
            return None;
        }
        list.push((Arc::clone(key), Arc::clone(value)));
    }
    Some(Answer::Entries(list))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, value: &str) -> Command {
        Command::Put { key: key.into(), value: value.into() }
    }

    #[test]
    fn a_compare_and_set_says_what_it_observed_and_swaps_only_on_a_match() {
        let mut state = State::default();
        let swap = |expect: Option<&str>, value: &str| Command::CompareAndSet {
            key: "k".into(),
            expect: expect.map(Into::into),
            value: value.into(),
        };
        let first = state.apply(1, swap(None, "1").into());
        assert_eq!(first, Answer::Compared { swapped: true, observed: None });
        let second = state.apply(2, swap(None, "2").into());
        assert_eq!(second, Answer::Compared { swapped: false, observed: Some("1".into()) });
        let third = state.apply(3, swap(Some("1"), "3").into());
        assert_eq!(third, Answer::Compared { swapped: true, observed: Some("1".into()) });
        let read = state.read(&Query::Get { key: "k".into() });
        assert_eq!(read, Some(Answer::Value(Some("3".into()))));
    }

    #[test]
    fn a_full_state_refuses_writes_until_keys_are_deleted() {
        // All keys share one value, so the test needs little memory.
        let value: Arc<str> = "v".repeat(VALUE_BYTES_MAX).into();
        let put = |key: usize| Command::Put { key: key.to_string().into(), value: value.clone() };
        let mut state = State::default();
        let mut apply = |command: Command| state.apply(state.applied() + 1, command.into());
        let most = QUOTA_BYTES / VALUE_BYTES_MAX;
        let stored = (0..=most).take_while(|key| apply(put(*key)) == Answer::Written).count();
        assert!((most - 20..=most).contains(&stored), "{stored} of {most}");
        let refused = Answer::Refused(Refusal::QuotaExceeded);
        let resource = ResourceWrite { name: "r".into(), value: value.clone(), token: None };
        assert_eq!(apply(Command::Resource(resource)), refused);
        assert_eq!(apply(Command::Delete { key: "0".into() }), Answer::Deleted { existed: true });
        assert_eq!(apply(put(0)), Answer::Written);
        assert_eq!(apply(put(most)), refused);
    }

    #[test]
    fn a_list_holds_exactly_the_keys_with_the_prefix_in_order() {
        let mut state = State::default();
        for (index, key) in ["s/2", "s/1", "r/9", "t", "s"].iter().enumerate() {
            state.apply(index as u64 + 1, put(key, "v").into());
        }
        let Some(Answer::Entries(entries)) = state.read(&Query::List { prefix: "s/".into() })
        else {
            panic!("a short list is within the limits");
        };
        let keys: Vec<&str> = entries.iter().map(|(key, _)| &**key).collect();
        assert_eq!(keys, ["s/1", "s/2"]);
    }

    #[test]
    fn a_list_beyond_the_limit_is_refused_and_not_cut() {
        let mut state = State::default();
        for index in 0..=LIST_ENTRIES_MAX as u64 {
            state.apply(index + 1, put(&format!("k{index}"), "").into());
        }
        assert_eq!(state.read(&Query::List { prefix: "k".into() }), None);
        assert!(state.read(&Query::List { prefix: "k1".into() }).is_some());
    }
}
