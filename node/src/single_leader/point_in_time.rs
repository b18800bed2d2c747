//! Point-in-time recovery: computes the state as of some entry, from the snapshot and the log.
//!
//! For example, if entry 18 deleted a key by mistake, `--replay-to 17` starts from the snapshot and
//! applies the log up to entry 17. That fails if the snapshot is already past 17.
//!
//! The log doesn't record which entries were committed, so a late point can include writes that
//! were never acknowledged.

use std::fmt;
use std::str::FromStr;

use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;
use thiserror::Error;

use super::hard_state::HardState;
use super::log::{Entry, RecoveredState, Snapshot};
use crate::state::{ApplyContext, Command};
use crate::types::{EntryId, Gtid, InvalidValue, WallTime};

/// The last entry to replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Point {
    End,
    Index(u64),
    /// Like an index, but the entry there must be this one.
    Gtid(Gtid),
    /// Stop just before the first entry that was written after this time.
    Time(WallTime),
}

impl FromStr for Point {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        if text == "end" {
            Ok(Point::End)
        } else if let Ok(index) = text.parse() {
            Ok(Point::Index(index))
        } else if let Ok(gtid) = text.parse() {
            Ok(Point::Gtid(gtid))
        } else if let Ok(time) = text.parse() {
            Ok(Point::Time(time))
        } else {
            Err(InvalidValue::new(
                "`end`, an index such as 17, a GTID such as n1@3:17 or a time such as \
                 2026-11-21T15:04:05Z",
                text,
            ))
        }
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Point::End => f.write_str("the end"),
            Point::Index(index) => write!(f, "entry {index}"),
            Point::Gtid(gtid) => gtid.fmt(f),
            Point::Time(time) => time.fmt(f),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum PointError {
    #[error(
        "{point}: expected a point at or after {snapshot} of {written}, because a snapshot \
         replaced all earlier entries; help: use an older copy of the data directory"
    )]
    BeforeSnapshot { point: Point, snapshot: EntryId, written: WallTime },
    #[error("{point}: expected a point in the log, which ends with entry {last}")]
    BeyondEnd { point: Point, last: u64 },
    #[error(
        "{point}: the log holds {found} at this place; help: if the entry was removed from the \
         log, it is archived in lost+found"
    )]
    Another { point: Point, found: Gtid },
}

#[derive(Clone, Debug)]
pub(crate) struct ReplayOutcome {
    pub(crate) snapshot: Snapshot,
    /// The first entry that was not replayed.
    pub(crate) next: Option<Entry>,
    /// How many nondeterministic statements we replayed. Their results may differ from the original
    /// ones.
    pub(crate) evaluated: u64,
    /// The hard state from the log's end, not from the chosen point.
    pub(crate) hard: HardState,
}

impl RecoveredState {
    /// Replays the log up to `point`. Statements are evaluated again, using their entry's
    /// timestamp.
    pub(crate) fn replay_to(&self, point: Point) -> Result<ReplayOutcome, PointError> {
        let last = self.index_of(point)?;

        let mut snapshot = Snapshot::clone(&self.snapshot);
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(0);
        let mut evaluated = 0;
        for entry in self.log.after(0).take_while(|entry| entry.id.index <= last) {
            let change = entry.change.decode();
            if let Command::Statement(statement) = &change.command
                && !statement.is_deterministic()
            {
                evaluated += 1;
            }

            let context = &mut ApplyContext { now: entry.written.0, rng: &mut rng };
            snapshot.state.apply_in(entry.id.index, change, context);
            snapshot.last = entry.id;
            snapshot.written = entry.written;
        }
        snapshot.epochs = self.log.epochs().upto(last);

        let next = self.log.get(last + 1).cloned();
        Ok(ReplayOutcome { snapshot, next, evaluated, hard: self.hard })
    }

    /// Finds the last index to replay. Fails if we can't reach that point from the snapshot and the
    /// log.
    fn index_of(&self, point: Point) -> Result<u64, PointError> {
        let first = self.snapshot.last.index;
        let end = self.log.last_index();

        let index = match point {
            Point::End => end,
            Point::Index(index) => index,
            Point::Gtid(Gtid(id)) => id.index,
            // Without a snapshot `first` is 0, and no time is too early.
            Point::Time(time) if first > 0 && time < self.snapshot.written => {
                return Err(self.before_snapshot_error(point));
            }
            Point::Time(time) => {
                let later = self.log.after(0).find(|entry| entry.written > time);
                later.map_or(end, |entry| entry.id.index - 1)
            }
        };

        if index < first {
            return Err(self.before_snapshot_error(point));
        }
        if index > end {
            return Err(PointError::BeyondEnd { point, last: end });
        }
        // A GTID also names the leader that wrote the entry, and a different leader may have
        // written this index.
        if let Point::Gtid(Gtid(asked)) = point
            && let Some(found) = self.log.id_at(index)
            && found != asked
        {
            return Err(PointError::Another { point, found: Gtid(found) });
        }
        Ok(index)
    }

    fn before_snapshot_error(&self, point: Point) -> PointError {
        let snapshot = &self.snapshot;
        PointError::BeforeSnapshot { point, snapshot: snapshot.last, written: snapshot.written }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::log::{EpochCache, Saved, SharedBytes, WalRecord};
    use super::*;
    use crate::state::{Answer, Query, State};
    use crate::types::{LeaderId, NodeId};

    fn id(index: u64) -> EntryId {
        // Entry 6 was written under another leader.
        let leader = if index < 6 { 1 } else { 2 };
        EntryId { leader_id: LeaderId { epoch: leader, node: NodeId(leader as u16) }, index }
    }

    fn entry(index: u64) -> WalRecord {
        let command = match index {
            7 => Command::Statement("set t = now()".parse().expect("it is a statement")),
            _ => Command::Put { key: "k".into(), value: index.to_string().into() },
        };
        // The clock steps back with the second leader.
        let written = WallTime(if index < 6 { 1_000 * index } else { 500 * index });
        WalRecord::Entry(Entry {
            id: id(index),
            written,
            change: SharedBytes::new(&command.into()),
        })
    }

    /// A log with seven entries, the first `snapshot` of which are in a snapshot.
    fn log(snapshot: u64) -> RecoveredState {
        let mut state = State::default();
        let mut epochs = EpochCache::default();
        for index in 1..=snapshot {
            let WalRecord::Entry(entry) = entry(index) else { unreachable!("it is an entry") };
            state.apply(index, entry.change.decode());
            epochs.push(entry.id);
        }
        let last = if snapshot == 0 { EntryId::ORIGIN } else { id(snapshot) };
        let written = WallTime(1_000 * snapshot);
        let snapshot = Arc::new(Snapshot { last, written, epochs, state });
        let saved = Saved { snapshot, received: false };
        RecoveredState::replay(saved, false, (1..=7).map(entry)).expect("the log is whole")
    }

    fn value(log: &RecoveredState, point: Point, key: &str) -> Result<Option<String>, PointError> {
        let state = log.replay_to(point)?.snapshot.state;
        match state.read(&Query::Get { key: key.into() }) {
            Some(Answer::Value(value)) => Ok(value.map(|value| value.to_string())),
            other => panic!("a get is answered with a value, got {other:?}"),
        }
    }

    #[test]
    fn a_log_is_replayed_up_to_an_index_a_gtid_or_a_time_and_no_further() {
        for snapshot in [0, 3] {
            let log = log(snapshot);
            let k = |point| value(&log, point, "k").map(Option::unwrap_or_default);
            for index in 3..=6 {
                assert_eq!(k(Point::Index(index)), Ok(index.to_string()));
                assert_eq!(k(Point::Gtid(Gtid(id(index)))), Ok(index.to_string()));
            }
            assert_eq!(k(Point::Time(WallTime(3_999))), Ok("3".into()));
            assert_eq!(k(Point::Time(WallTime(4_000))), Ok("4".into()));
            assert_eq!(k(Point::Time(WallTime(9_000))), Ok("6".into()));
            assert_eq!(k(Point::End), Ok("6".into()));
            let at_five = log.replay_to(Point::Index(5)).expect("it leads there");
            assert_eq!(at_five.next.map(|entry| entry.id), Some(id(6)));
            assert_eq!(at_five.snapshot.last, id(5));
            assert_eq!(at_five.snapshot.epochs.gtids(0, 5), "n1@1:1-5");
        }
        assert_eq!(value(&log(0), Point::Index(0), "k"), Ok(None));
    }

    #[test]
    fn a_statement_is_evaluated_at_the_time_of_its_entry_and_counted() {
        let log = log(3);
        assert_eq!(value(&log, Point::End, "t"), Ok(Some("3500".into())));
        assert_eq!(log.replay_to(Point::End).map(|replayed| replayed.evaluated), Ok(1));
        assert_eq!(log.replay_to(Point::Index(6)).map(|replayed| replayed.evaluated), Ok(0));
    }

    #[test]
    fn a_point_outside_the_log_is_refused_with_the_available_range() {
        let log = log(3);
        for early in [Point::Index(2), Point::Gtid(Gtid(id(2))), Point::Time(WallTime(2_999))] {
            let error = value(&log, early, "k").expect_err("it is gone");
            assert!(matches!(error, PointError::BeforeSnapshot { .. }), "{error}");
            assert!(error.to_string().contains("after entry 3"), "{error}");
        }
        let error = value(&log, Point::Index(8), "k").expect_err("it is not there yet");
        assert_eq!(error, PointError::BeyondEnd { point: Point::Index(8), last: 7 });
        let cut = EntryId { index: 6, ..id(5) };
        let error = value(&log, Point::Gtid(Gtid(cut)), "k").expect_err("another is there");
        assert!(error.to_string().contains("n2@2:6"), "{error}");
    }

    #[test]
    fn all_forms_of_a_point_are_parsed() {
        assert_eq!("end".parse(), Ok(Point::End));
        assert_eq!("17".parse(), Ok(Point::Index(17)));
        assert_eq!("n1@1:4".parse(), Ok(Point::Gtid(Gtid(id(4)))));
        let time = WallTime(1_763_737_445_000_000);
        assert_eq!("2025-11-21T15:04:05Z".parse(), Ok(Point::Time(time)));
        "yesterday".parse::<Point>().expect_err("it is no point");
    }
}
