//! Simulated disks. Writes take a random time and finish in order. A crash keeps a random prefix of
//! the pending records; torn records are tested in `storage/wal/`. Without fsync, a crash also
//! loses the confirmed end of a follower's log.

use std::time::Duration;

use rand::RngExt;

use super::super::safety::{Kind, Violation};
use super::{Event, World};
use crate::settings::Fsync;
use crate::single_leader::tests::*;

impl World {
    pub(super) fn persist(&mut self, id: NodeId, records: Vec<WalRecord>, token: Token) {
        let flush_max = self.parameters.flush_max.as_micros() as u64;
        let takes = Duration::from_micros(self.random.random_range(50..=flush_max));
        let Some(node) = self.nodes.get_mut(&id) else { return };
        node.pending.push_back((token, records));
        node.disk_busy_until = node.disk_busy_until.max(self.now) + takes;
        let (at, boot_id) = (node.disk_busy_until, node.boot_id);
        self.at(at, Event::Flushed { node: id, boot_id, token });
    }

    pub(super) fn save(
        &mut self,
        id: NodeId,
        number: u64,
        saved: Saved,
        blocks_log: bool,
    ) -> Result<(), Violation> {
        let image = saved.snapshot.encode();
        let again = Snapshot::decode(&image);
        if again.as_ref() != Ok(&*saved.snapshot) {
            return Err(Kind::Divergence
                .of(format!("{id}: a snapshot is not what it was after it was read back")));
        }
        let takes = Duration::from_micros(self.random.random_range(100..200_000));
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        if blocks_log {
            // This supersedes the snapshots that are still being saved.
            node.saves_at = self.now;
            node.saved = saved;
            node.overtaken = number;
            return Ok(());
        }
        node.saves_at = node.saves_at.max(self.now) + takes;
        let (at, boot_id) = (node.saves_at, node.boot_id);
        self.at(at, Event::Written { node: id, boot_id, number, saved });
        Ok(())
    }

    pub(super) fn written(
        &mut self,
        id: NodeId,
        boot_id: u32,
        number: u64,
        saved: Saved,
    ) -> Result<(), Violation> {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        if node.boot_id != boot_id || number < node.overtaken {
            return Ok(());
        }
        node.saved = saved;
        self.step(id, Input::Saved { number, bytes: 0 })
    }

    /// Only entries are lost. A node that lost its votes or its identity would be like one that
    /// lost its disk.
    pub(super) fn lose_end_of_log(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        if self.settings.fsync == Fsync::Always {
            return;
        }
        let last_other = node.disk.iter().rposition(|note| !matches!(note, WalRecord::Entry(_)));
        let least = last_other.map_or(0, |last| last + 1);
        let kept = self.random.random_range(least..=node.disk.len());
        let lost = node.disk.len() - kept;
        node.disk.truncate(kept);
        // A snapshot is always synced, so it counts even if the log does not reach it.
        node.saved.received = true;
        self.lost_ends += usize::from(lost > 0);
        self.note(|| format!("{id} LOSES the last {lost} records of its log"));
    }

    /// Deletes a random number of old records, as a log with tiny segments would.
    pub(super) fn purge(&mut self, id: NodeId, upto: u64) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        // The log writes all pending records before it purges.
        let pending = std::mem::take(&mut node.pending);
        for (token, records) in pending {
            node.disk.extend(records);
            node.pending.push_back((token, Vec::new()));
        }
        let gone = node.disk.iter().position(|note| match note {
            WalRecord::Entry(entry) => entry.id.index > upto,
            _ => false,
        });
        let gone = gone.unwrap_or(node.disk.len());
        let last_hard = node.disk.iter().rposition(|note| matches!(note, WalRecord::Hard(_)));
        let last_member = node.disk.iter().rposition(|note| matches!(note, WalRecord::Disk(_)));
        let gone = gone.min(last_hard.unwrap_or(0)).min(last_member.unwrap_or(0));
        let gone = self.random.random_range(0..=gone);
        if gone > 0 {
            node.disk.drain(..gone);
            node.purged = true;
        }
    }

    pub(super) fn flushed(
        &mut self,
        id: NodeId,
        boot_id: u32,
        token: Token,
    ) -> Result<(), Violation> {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        if node.boot_id != boot_id {
            return Ok(());
        }
        if self.parameters.failing_syncs
            && !self.faults_over
            && self.random.random_range(0..100) == 0
        {
            self.note(|| format!("a sync of {id} FAILS"));
            self.failed_syncs += 1;
            self.crash(id);
            return Ok(());
        }
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        while node.pending.front().is_some_and(|(pending, _)| *pending <= token) {
            let Some((_, records)) = node.pending.pop_front() else { break };
            node.disk.extend(records);
        }
        self.step(id, Input::Flushed(token))
    }
}
