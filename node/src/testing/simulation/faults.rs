//! Simulated faults: power failures, pauses, partitions, broken connections, lost disks and clocks.

use std::time::Duration;

use rand::RngExt;

use super::disk::Disk;
use super::{Event, Notice, SERVICE, Simulated, World};
use crate::types::NodeId;

/// Which of a node's links are cut.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cut {
    Outgoing,
    Incoming,
    BothWays,
    BothWaysToOnePeer,
}

impl<S: Simulated, E> World<S, E> {
    /// Injects a random fault that never destroys synced data. The fault heals automatically.
    pub(crate) fn inject_fault(&mut self, victim: NodeId) {
        self.drift(victim);
        match self.random.random_range(0..12) {
            0..3 => self.crash(victim),
            3..5 => self.pause(victim),
            5 => self.ids().for_each(|node| self.crash(node)),
            6..10 => self.cut_off(victim),
            10 => self.partition(),
            _ => self.reset_connections(victim),
        }
    }

    /// Heals all faults, and makes the network and the disks reliable. Clocks still drift.
    pub(crate) fn end_faults(&mut self) {
        self.conditions.loss = 0;
        self.conditions.failing_syncs = false;
        self.conditions.damages_frames = false;
        self.conditions.sync.usual.end = self.conditions.sync.usual.end.min(5_000);
        self.heal();

        for id in self.ids() {
            self.node(id).paused_until = self.now;
            self.sleep(id);
        }
    }

    /// A random fraction of the longest fault duration.
    fn span(&mut self, share: std::ops::Range<f64>) -> Duration {
        self.conditions.longest_fault.mul_f64(self.random.random_range(share))
    }

    /// Simulates a power failure, and schedules the restart.
    pub(super) fn crash(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).expect("the node exists");
        if node.replica.take().is_none() {
            return;
        }
        node.process += 1;
        node.paused_until = Duration::ZERO;
        node.wakes_at = None;
        node.inbox.clear();
        node.disk.lose_power(&mut self.random);

        self.note(|| format!("{id} CRASHES"));
        self.notices.push_back(Notice::Crashed(id));
        for other in self.ids().filter(|other| *other != id) {
            if self.chance(50) {
                self.break_connections(other, id);
            }
        }

        // Longer than a client's pause, so that a history shows every restart.
        let down = self.span(0.0..0.55) + Duration::from_millis(45);
        self.schedule(down, Event::Start(id));
    }

    /// Crashes a node and erases its disk.
    pub(crate) fn wipe(&mut self, id: NodeId) {
        self.crash(id);
        self.note(|| format!("{id} LOSES ITS DISK"));
        *self.disk(id) = Disk::default();
    }

    fn pause(&mut self, id: NodeId) {
        let span = self.span(0.03..1.0);
        self.note(|| format!("{id} PAUSES for {span:?}"));
        self.node(id).paused_until = self.now + span;
    }

    /// Cuts a node off from one peer or from all of them, in one direction or both.
    fn cut_off(&mut self, victim: NodeId) {
        let cut = match self.random.random_range(0..4) {
            0 => Cut::Outgoing,
            1 => Cut::Incoming,
            2 => Cut::BothWays,
            _ => Cut::BothWaysToOnePeer,
        };
        let mut peers: Vec<NodeId> = if cut == Cut::BothWaysToOnePeer {
            vec![self.any_node()]
        } else {
            self.ids().collect()
        };
        // `SERVICE` is the lock service outside the cluster, which `election=lease` uses.
        if self.conditions.has_service && self.chance(50) {
            peers.push(SERVICE);
        }

        for peer in peers {
            if cut != Cut::Incoming {
                self.network.cuts.insert((victim, peer));
            }
            if cut != Cut::Outgoing {
                self.network.cuts.insert((peer, victim));
            }
        }
        self.heal_later();
    }

    /// Replaces all current cuts with one that isolates `victim`. Frames on the cut links are
    /// dropped.
    pub(crate) fn isolate(&mut self, victim: NodeId) {
        self.network.cuts = self.ids().flat_map(|peer| [(victim, peer), (peer, victim)]).collect();
        self.network.holds = false;
        self.note(|| format!("{victim} IS ISOLATED"));
        self.schedule(self.conditions.longest_fault, Event::Heal);
    }

    /// Splits the nodes into two random sides.
    fn partition(&mut self) {
        let (left, right): (Vec<NodeId>, Vec<NodeId>) = self.ids().partition(|_| self.chance(50));
        for &node in &left {
            for &other in &right {
                self.network.cuts.extend([(node, other), (other, node)]);
            }
        }
        self.heal_later();
    }

    fn heal_later(&mut self) {
        let holds = self.chance(50);
        let cuts = self.network.cuts.clone();
        self.network.holds = holds;
        self.note(|| format!("CUT {cuts:?} holds={holds}"));

        let span = self.span(0.07..1.0);
        self.schedule(span, Event::Heal);
    }

    fn reset_connections(&mut self, victim: NodeId) {
        self.note(|| format!("the connections of {victim} BREAK"));
        for other in self.ids().filter(|other| *other != victim) {
            self.break_connections(victim, other);
            self.break_connections(other, victim);
        }
    }

    /// Changes how fast a node's monotonic clock runs.
    pub(super) fn drift(&mut self, id: NodeId) {
        if self.conditions.drift == 0 {
            return;
        }

        // The extremes find the most bugs.
        let drift = f64::from(self.conditions.drift) / 100.0;
        let rate = 1.0 + [-drift, 0.0, drift][self.random.random_range(0..3)];
        let now = self.now;
        self.note(|| format!("the clock of {id} runs at {rate:.3}"));
        self.node(id).clock.change_rate(now, rate);

        // The node's timer is now due at a different true time.
        self.sleep(id);
    }

    /// Sets a node's wall clock this many microseconds ahead of the true time.
    pub(crate) fn skew(&mut self, id: NodeId, micros: i64) {
        self.node(id).skew = micros;
    }
}
