//! Fault choices that need to know the protocol: which node to hit, and which data to lose.

use std::sync::Arc;

use rand::RngExt;

use super::{Event, LOAD, Schedule, Wipes};
use crate::settings::Fsync;
use crate::single_leader::tests::*;
use crate::state::Configuration;
use crate::storage::wal::Record;
use crate::testing::simulation::Simulated;

impl Schedule {
    pub(super) fn fault(&mut self) {
        if self.world.now() >= LOAD {
            return;
        }
        let next = self.parameters.fault_every.mul_f64(self.world.random.random_range(0.2..1.8));
        self.world.after(next, Event::Fault);

        let victim = self.victim();
        if self.parameters.wipes != Wipes::Never && self.world.chance(20) {
            self.wipe(victim);
        } else {
            self.world.inject_fault(victim);
        }
    }

    /// Picks the leader half of the time, because faults there find more bugs.
    fn victim(&mut self) -> NodeId {
        let leader = self.cores().find(|core| core.is_leader()).map(|core| core.me);
        match leader {
            Some(leader) if self.world.chance(50) => leader,
            _ => self.world.any_node(),
        }
    }

    /// Crashes a node and erases its disk, if the protocol guarantees to survive that.
    fn wipe(&mut self, victim: NodeId) {
        if !self.world.ids().all(|id| self.survives_without(victim, id)) {
            return;
        }
        self.wiped += 1;
        self.wiped_voters += usize::from(self.disk_votes(victim) && self.parameters.spares > 0);

        self.world.wipe(victim);
        if self.parameters.wipes == Wipes::Unnoticed {
            let identity = WalRecord::Disk(DiskIdentity::bootstrapped());
            self.world.disk(victim).log.push(identity.encode());
        }
    }

    /// Whether node `id`'s configuration tolerates losing the victim's disk: either the victim
    /// isn't a voter in it, or the other voters form a majority and all have voting disks. The
    /// caller checks every node, because any logged configuration can take effect.
    fn survives_without(&self, victim: NodeId, id: NodeId) -> bool {
        let members = self.configuration_of(id);
        let voters: Vec<NodeId> = members.voters().collect();
        let others = || voters.iter().filter(|voter| **voter != victim);
        let none_is_lost = others().all(|voter| self.disk_votes(*voter));
        !voters.contains(&victim) || (none_is_lost && others().count() > voters.len() / 2)
    }

    /// Reads a node's configuration from its memory, or from its disk if it is down.
    fn configuration_of(&self, id: NodeId) -> Arc<Configuration> {
        let of = |core: &Core| Arc::clone(core.membership.configuration());
        match self.core(id) {
            Some(core) => of(core),
            None => of(self.world.model.open(&self.world.startup(id)).core()),
        }
    }

    pub(super) fn disk_votes(&self, id: NodeId) -> bool {
        // A forged configuration can name any node.
        if !self.world.ids().any(|known| known == id) {
            return false;
        }
        let recovered = RecoveredState::decode(&self.world.startup(id), |_| ());
        recovered.expect("a disk replays").disk.votes()
    }

    /// Without fsync, a crash can also lose a follower's log tail, even though it was confirmed. We
    /// only drop entries: a node that lost its votes or its identity would be like one that lost
    /// its disk.
    pub(super) fn lose_end_of_log(&mut self, id: NodeId) {
        if self.world.model.fsync() == Fsync::Always || self.leaders.contains(&id) {
            return;
        }
        let is_entry = |record: &&Record| {
            matches!(WalRecord::decode(0, record.kind, &record.payload), Ok(WalRecord::Entry(_)))
        };
        let entries = self.world.disk(id).log.iter().rev().take_while(is_entry).count();
        let lost = self.world.random.random_range(0..=entries);

        let log = &mut self.world.disk(id).log;
        log.truncate(log.len() - lost);
        self.lost_ends += usize::from(lost > 0);
        self.world.note(|| format!("{id} LOSES the last {lost} records of its log"));
    }
}
