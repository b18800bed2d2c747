//! Wraps the core as a [`Replica`]: decodes the state found on disk, and encodes actions as
//! effects.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::Arc;

use anyhow::Result;
use serde_json::json;
use tracing::info;

use super::Core;
use super::action::Action;
use super::log::{Entry, RecoveredState, WalRecord};
use super::message::Message;
use crate::codec;
use crate::replica::{Effect, Input, Job, Replica, Startup, Status};
use crate::settings::Settings;
use crate::state::{Change, Shard, State};
use crate::types::{Gtid, LeaderId, NodeId, Now};

pub(crate) struct SingleLeader {
    pub(super) core: Core,
    purge_points: PurgePoints,
    /// How many entries earlier processes archived.
    archived: u64,
}

impl SingleLeader {
    /// Creates the replica at time zero. In a sharded store, `shard` is the group's initial state.
    /// Fails if the data cannot be decoded.
    pub(crate) fn open(
        startup: &Startup,
        settings: &Settings,
        shard: Option<Shard>,
    ) -> Result<Self> {
        // Purges are expressed as record counts, so we must count the recovered records too.
        let mut purge_points = PurgePoints::default();
        let mut recovered = RecoveredState::decode(startup, |record| purge_points.count(record))?;
        let Startup { me, archived, seed, .. } = *startup;

        match shard {
            Some(shard) if startup.snapshot.is_none() => {
                Arc::make_mut(&mut recovered.snapshot).state.set_shard(shard);
            }
            // The snapshot holds the shard.
            Some(_) => {}
            // The store is not sharded, and this is the node's only log.
            None => info!(
                "{me} has {} entries on disk, {} of them in a snapshot; {archived} removed entries \
                 are in lost+found",
                recovered.log.last_index(),
                recovered.snapshot.last.index,
            ),
        }

        let peers = startup.initial_peers.clone();
        let core = Core::new(me, peers, settings.clone(), recovered, seed, Now::ZERO);
        Ok(SingleLeader { core, purge_points, archived })
    }

    /// The applied state.
    pub(crate) fn state(&self) -> &State {
        &self.core.cx.state
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.core.is_leader()
    }

    /// Starts working towards an [`Effect::Purge`] of all records so far, however few there are.
    /// The first call takes a snapshot, and a later call purges.
    pub(crate) fn compact(&mut self) {
        self.purge_points.sample_now(self.core.cx.log.last_index());
        self.core.cx.compact_early();
    }
}

impl Replica for SingleLeader {
    fn step(&mut self, now: Now, input: Input) {
        self.core.step(now, input);
    }

    fn finish(&mut self, now: Now) -> Vec<Effect> {
        self.core.finish(now).into_iter().filter_map(|action| self.encode(action)).collect()
    }

    fn next_timer(&self) -> Now {
        self.core.next_timer()
    }

    fn status(&self) -> Status {
        self.core.status(self.archived)
    }
}

impl SingleLeader {
    /// Translates a protocol action into an effect for the server, encoding its data as bytes.
    /// Returns `None` if there is nothing to do, because there are no records to purge or no
    /// entries to archive.
    pub(super) fn encode(&mut self, action: Action) -> Option<Effect> {
        Some(match action {
            Action::Send { to, message } => encode_send(to, &message),
            Action::Persist { records, token } => {
                records.iter().for_each(|record| self.purge_points.count(record));
                Effect::Persist { records: records.iter().map(WalRecord::encode).collect(), token }
            }
            // The protocol names a log index, but the disk needs a number of records.
            Action::Purge { upto } => Effect::Purge { records: self.purge_points.take_upto(upto)? },
            Action::Archive { entries, committed, leader_id } => {
                let first = entries.first()?.id;
                let LeaderId { epoch, node } = first.leader_id;
                let lines = Job::new(move || archive_lines(&entries, committed, leader_id));
                Effect::Archive { name: format!("{epoch}-{node}-{}.jsonl", first.index), lines }
            }
            Action::Save { number, snapshot, received, blocks_log } => {
                let image = Job::new(move || snapshot.encode());
                // After a restart, a snapshot from the leader is valid even if our log ends before
                // it.
                Effect::Save { number, image, stands_alone: received, blocks_log }
            }
            Action::Compute { number, job } => Effect::Compute { number, job },
            Action::Reply { id, outcome } => Effect::Reply { id, outcome },
            Action::Lock { number, request } => Effect::Lock { number, request },
            Action::Members(members) => Effect::Members(members),
            Action::Report(event) => {
                let (severity, line) = event.describe();
                Effect::Log(severity, line)
            }
        })
    }
}

/// Encodes a message. A queued heartbeat may be replaced by the next one. A forwarded request gets
/// a receipt, so that it can fail definitely if it is never sent.
fn encode_send(to: NodeId, message: &Message) -> Effect {
    let is_heartbeat = matches!(message, Message::Append { entries, .. } if entries.is_empty());
    let receipt = match message {
        Message::Forward { id, .. } => Some(*id),
        _ => None,
    };
    Effect::Send { to, payload: codec::encode(message), replaceable: is_heartbeat, receipt }
}

/// Translates a log index into how many write-ahead log records we can purge without losing a later
/// entry.
#[derive(Debug, Default)]
struct PurgePoints {
    records: u64,
    /// The highest entry index in the records counted so far.
    highest: u64,
    /// The possible purge points, oldest first.
    samples: VecDeque<PurgePoint>,
}

/// A prefix of the write-ahead log.
#[derive(Debug)]
struct PurgePoint {
    /// The prefix's length in records.
    records: u64,
    /// The highest entry index in the prefix.
    highest: u64,
}

impl PurgePoints {
    /// Sampling is enough, because we only delete whole segments, and each holds thousands of
    /// records. Tests sample more often, since a simulated run has only a few hundred.
    const SAMPLE_EVERY: u64 = if cfg!(test) { 4 } else { 256 };

    fn count(&mut self, record: &WalRecord) {
        if let WalRecord::Entry(entry) = record {
            self.highest = self.highest.max(entry.id.index);
        }
        self.records += 1;
        if self.records.is_multiple_of(Self::SAMPLE_EVERY) {
            self.samples.push_back(PurgePoint { records: self.records, highest: self.highest });
        }
    }

    /// Adds a purge point at the current record. `last` is the log's last index; any higher index
    /// in the records was truncated.
    fn sample_now(&mut self, last: u64) {
        self.highest = last;
        self.samples.retain(|point| point.highest <= last);
        self.samples.push_back(PurgePoint { records: self.records, highest: last });
    }

    /// Removes the samples that contain no entry after `index`, and returns the longest one's
    /// length.
    fn take_upto(&mut self, index: u64) -> Option<u64> {
        let count = self.samples.partition_point(|point| point.highest <= index);
        self.samples.drain(..count).next_back().map(|point| point.records)
    }
}

/// One line of JSON for each truncated entry.
fn archive_lines(entries: &[Entry], committed: u64, winner: LeaderId) -> Vec<u8> {
    let mut lines = Vec::new();
    for Entry { id, written, change } in entries {
        let Change { command, key } = change.decode();
        let line = json!({
            "epoch": id.leader_id.epoch,
            "leader": id.leader_id.node.to_string(),
            "index": id.index,
            "gtid": Gtid(*id).to_string(),
            "written": written.to_string(),
            "committed": id.index <= committed,
            "cut_for": {"epoch": winner.epoch, "leader": winner.node.to_string()},
            "command": command,
            "idempotency_key": key,
        });
        writeln!(lines, "{line}").expect("writing into memory cannot fail");
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::super::log::SharedBytes;
    use super::*;
    use crate::state::Command;
    use crate::types::{EntryId, NodeId, WallTime};

    #[test]
    fn archived_entries_say_whether_they_were_committed_and_which_leader_replaced_them() {
        let [loser, winner] = [1, 2].map(|n| LeaderId { epoch: n.into(), node: NodeId(n) });
        let entries = [6, 7].map(|index| Entry {
            id: EntryId { leader_id: loser, index },
            written: WallTime(index),
            change: SharedBytes::new(&Command::Delete { key: "k".into() }.into()),
        });
        let text = String::from_utf8(archive_lines(&entries, 6, winner)).unwrap();
        let lines: Vec<serde_json::Value> =
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines[0]["gtid"], "n1@1:6");
        assert_eq!(lines[0]["written"], "1970-01-01T00:00:00.000006Z");
        assert_eq!([&lines[0]["committed"], &lines[1]["committed"]], [true, false]);
        assert_eq!(lines[1]["cut_for"]["leader"], "n2");
        assert_eq!(lines[0]["command"]["delete"]["key"], "k");
    }
}
