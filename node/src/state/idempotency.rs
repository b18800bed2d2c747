//! The idempotency key table, which lets a client resend a write without executing it twice.
//!
//! For example, a client sends an increment with key `k1`, times out, and sends it again. Both
//! entries may end up in the log, but the second finds `k1` here, and returns the first one's
//! result without changing anything.
//!
//! The table is part of the replicated state, so it survives a failover. Keys expire by log index
//! and by size, never by time, so that all replicas agree.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::command::{Answer, Command, Refusal};
use super::pages::{HeapSize, Pages};
use crate::fnv::fnv1a;

/// A key expires after this many entries: ten seconds at 10,000 writes per second.
pub(crate) const IDEMPOTENCY_ENTRIES: u64 = 100_000;

/// When keys and responses exceed this size, the oldest expire early.
pub(crate) const IDEMPOTENCY_BYTES: usize = 16 << 20;

/// The memory overhead per row.
const ROW_BYTES: usize = 96;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Vec<(Arc<str>, Row)>", try_from = "Vec<(Arc<str>, Row)>")]
pub(super) struct Idempotency {
    rows: Pages<Arc<str>, Row>,
    /// The keys by [`Row::index`].
    order: Pages<u64, Arc<str>>,
    bytes: usize,
}

/// What we remember about a change's first execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Row {
    fingerprint: u64,
    index: u64,
    answer: Answer,
}

impl HeapSize for Row {}

impl Idempotency {
    /// Expires old keys. Must be called before applying the entry at `index`.
    pub(super) fn forget_before(&mut self, index: u64) {
        let floor = index.saturating_sub(IDEMPOTENCY_ENTRIES);
        while let Some((&oldest, key)) = self.order.first()
            && (self.bytes > IDEMPOTENCY_BYTES || oldest < floor)
        {
            let key = Arc::clone(key);
            self.order.remove(&oldest);
            if let Some(row) = self.rows.remove(&key) {
                self.bytes -= ROW_BYTES + key.len() + row.answer.bytes();
            }
        }
    }

    /// If we know the key, returns the original response, or a refusal if the command is different
    /// this time.
    pub(super) fn recall(&self, key: &str, command: &Command) -> Option<Answer> {
        let Row { fingerprint, index, answer } = self.rows.get(key)?;
        let first = *index;
        if *fingerprint != fingerprint_of(command) {
            return Some(Answer::Refused(Refusal::KeyReused { first }));
        }
        Some(Answer::Repeated { first, answer: Box::new(answer.clone()) })
    }

    /// Records a change's first execution. The key must be new.
    pub(super) fn remember(&mut self, key: Arc<str>, fingerprint: u64, index: u64, answer: Answer) {
        self.bytes += ROW_BYTES + key.len() + answer.bytes();
        self.order.insert(index, Arc::clone(&key));
        let before = self.rows.insert(key, Row { fingerprint, index, answer });
        assert!(before.is_none(), "a known key is answered from the table");
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }
}

/// A snapshot holds the rows, oldest first.
impl From<Idempotency> for Vec<(Arc<str>, Row)> {
    fn from(table: Idempotency) -> Self {
        let Idempotency { rows, order, .. } = table;
        let row = |key: &Arc<str>| Some((Arc::clone(key), rows.get(key)?.clone()));
        order.iter().filter_map(|(_, key)| row(key)).collect()
    }
}

impl TryFrom<Vec<(Arc<str>, Row)>> for Idempotency {
    type Error = &'static str;

    fn try_from(rows: Vec<(Arc<str>, Row)>) -> Result<Self, Self::Error> {
        let mut table = Idempotency::default();
        for (key, Row { fingerprint, index, answer }) in rows {
            if table.rows.get(&key).is_some() {
                return Err("an idempotency key appears twice");
            }
            table.remember(key, fingerprint, index, answer);
        }
        Ok(table)
    }
}

/// Hashes a command, to detect a key that is reused for a different one. A resent statement counts
/// as the same command, even if it evaluates to a different row.
pub(super) fn fingerprint_of(command: &Command) -> u64 {
    fnv1a(&postcard::to_allocvec(&*command.as_asked()).expect("a command encodes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Change, Row, State, Statement};

    fn increment(key: &str, by: i64) -> Change {
        let command = Command::Increment { key: "n".into(), by };
        Change { command, key: Some(key.into()) }
    }

    fn value(text: &str) -> Answer {
        Answer::Value(Some(text.into()))
    }

    #[test]
    fn a_resent_change_is_executed_once_and_gets_the_same_answer() {
        let mut state = State::default();
        assert_eq!(state.apply(1, increment("a", 5)), value("5"));
        assert_eq!(state.apply(2, increment("b", 5)), value("10"));
        let repeated = Answer::Repeated { first: 1, answer: Box::new(value("5")) };
        assert_eq!(state.apply(3, increment("a", 5)), repeated);
        assert_eq!(state.apply(4, increment("c", 0)), value("10"));
    }

    #[test]
    fn a_key_that_is_reused_for_another_change_is_refused() {
        let mut state = State::default();
        state.apply(1, increment("a", 5));
        let refused = Answer::Refused(Refusal::KeyReused { first: 1 });
        assert_eq!(state.apply(2, increment("a", 6)), refused);
        assert_eq!(state.apply(3, increment("b", 0)), value("5"));
    }

    #[test]
    fn a_resent_statement_is_recognized_even_if_it_evaluates_to_another_row() {
        let mut state = State::default();
        let statement: Statement = "set id = uuid()".parse().expect("it is a statement");
        let row = |id: &str| {
            let command = Command::Row { statement: statement.clone(), row: Row::Value(id.into()) };
            Change { command, key: Some("a".into()) }
        };
        assert_eq!(state.apply(1, row("first")), value("first"));
        let repeated = Answer::Repeated { first: 1, answer: Box::new(value("first")) };
        assert_eq!(state.apply(2, row("second")), repeated);
        let refused = Answer::Refused(Refusal::KeyReused { first: 1 });
        assert_eq!(state.apply(3, increment("a", 1)), refused);
    }

    #[test]
    fn a_refusal_is_remembered_too() {
        let mut state = State::default();
        let put = |value: &str| Command::Put { key: "n".into(), value: value.into() };
        state.apply(1, put("x").into());
        let refused = Answer::Refused(Refusal::NotANumber);
        assert_eq!(state.apply(2, increment("a", 1)), refused);
        state.apply(3, put("1").into());
        let repeated = Answer::Repeated { first: 2, answer: Box::new(refused) };
        assert_eq!(state.apply(4, increment("a", 1)), repeated);
    }

    #[test]
    fn a_key_expires_by_its_distance_in_the_log() {
        let mut table = Idempotency::default();
        table.remember("a".into(), 1, 10, Answer::Written);
        table.remember("b".into(), 1, 11, Answer::Written);
        table.forget_before(10 + IDEMPOTENCY_ENTRIES);
        assert_eq!(table.len(), 2);
        table.forget_before(11 + IDEMPOTENCY_ENTRIES);
        assert_eq!((table.len(), table.rows.get("b").is_some()), (1, true));
        table.forget_before(12 + IDEMPOTENCY_ENTRIES);
        assert_eq!(table, Idempotency::default());
    }

    #[test]
    fn large_answers_are_forgotten_early_so_that_memory_is_bounded() {
        let mut table = Idempotency::default();
        let large = || Answer::Value(Some("x".repeat(64 << 10).into()));
        for index in 1..1000 {
            table.forget_before(index);
            table.remember(index.to_string().into(), 1, index, large());
        }
        assert!(table.bytes <= IDEMPOTENCY_BYTES + (65 << 10));
        assert!(table.len() > 200 && table.rows.get("999").is_some());
    }
}
