//! Predicts which anomalies the `leaders=many` and `leaders=none` settings allow, and what kind of
//! fault each one needs. The simulation in `eventual/tests/` checks both.
//!
//! For example, with `n=3 r=1 w=1`, a read can miss a write without any fault, and losing one disk
//! can lose an acknowledged write. We don't list anomalies that merely follow from others, such as
//! the stale reads that a lost write causes.

use super::{
    Conflicts, Counters, EventualSettings, Leaderless, Leaders, MultiLeader, ReadRepair, Timestamps,
};
use crate::settings::{Anomaly, Fsync, Prediction};

/// The kind of fault that an anomaly needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Concurrent clients are enough.
    Concurrency,
    /// A partition, lost messages, or a crash.
    Outage,
    /// Wall clocks that differ or step back.
    Clock,
    /// The loss of one node's data.
    LostDisk,
}

/// The predictions so far, each with the fault that it needs.
#[derive(Default)]
struct Predictions(Vec<(Cause, Prediction)>);

impl Predictions {
    fn add(&mut self, anomaly: Anomaly, cause: Cause, switches: &[&'static str], why: &str) {
        let switches = switches.to_vec();
        let without_faults = cause == Cause::Concurrency;
        self.0.push((cause, Prediction { anomaly, switches, why: why.into(), without_faults }));
    }
}

impl EventualSettings {
    /// The anomalies that a cluster of this size may show, compared with a linearizable store. Each
    /// comes with the kind of fault that it needs, or `Cause::Concurrency` if it needs no fault.
    pub fn predict(&self, nodes: u16) -> Vec<(Cause, Prediction)> {
        let mut found = Predictions::default();
        self.predict_conflicts(&mut found);
        self.predict_clocks(nodes, &mut found);
        match self.leaders {
            Leaders::Many(own) => self.predict_leaders(own, &mut found),
            Leaders::None(own) => {
                own.predict_stale_reads(nodes, &mut found);
                self.predict_read_order(own, nodes, &mut found);
                own.predict_lost_copies(nodes, &mut found);
            }
        }

        if let Some(grace) = self.tombstone_grace {
            // How long a delete can take to reach all nodes without a fault. In a ring, it passes through
            // every node.
            let usual_lag = self.feed_interval * nodes.into() + self.failure_timeout;
            found.add(
                Anomaly::Resurrected,
                if grace > usual_lag { Cause::Outage } else { Cause::Concurrency },
                &["tombstone-grace"],
                "a node that missed a delete for longer than the grace period resurrects the old \
                 value on the other nodes",
            );
        }

        if self.fsync != Fsync::Always {
            found.add(
                Anomaly::LostWrite,
                Cause::Outage,
                &["fsync"],
                "a power failure loses everything that was not synced; a process crash alone \
                 loses nothing",
            );
        }

        found.0
    }

    /// Anomalies from concurrent writes to one key.
    fn predict_conflicts(&self, found: &mut Predictions) {
        if self.conflicts != Conflicts::Siblings {
            found.add(
                Anomaly::LostUpdate,
                Cause::Concurrency,
                &["conflicts"],
                "one of two concurrent writes is discarded",
            );
        }

        if self.counters == Counters::Register {
            found.add(
                Anomaly::LostUpdate,
                Cause::Concurrency,
                &["counters"],
                "two nodes add to the same total, and only one of their sums remains",
            );
        }

        if self.conflicts == Conflicts::Arrival {
            found.add(
                Anomaly::Divergence,
                Cause::Concurrency,
                &["conflicts"],
                "two leaders write the same key, and each then applies the other's write",
            );
        }
    }

    /// Writes that are lost because conflicts are resolved by timestamp.
    fn predict_clocks(&self, nodes: u16, found: &mut Predictions) {
        // A write that first reads from a strict quorum takes a timestamp above all earlier ones.
        let reads_first = match self.leaders {
            Leaders::Many(_) => false,
            Leaders::None(own) => {
                own.read_before_write && own.r + own.w > own.n && !own.has_fallbacks(nodes)
            }
        };

        if self.conflicts == Conflicts::LastWriterWins && !reads_first {
            let why = match self.timestamps {
                Timestamps::Wall => {
                    "a value from a clock that is ahead wins over all later writes, even those \
                     that have seen it"
                }
                Timestamps::Hybrid => {
                    "a value from a clock that is ahead wins over a later write at a node that has \
                     not heard of that clock yet"
                }
            };
            found.add(Anomaly::LostWrite, Cause::Clock, &["conflicts", "timestamps"], why);
        }
    }

    /// Leaderless reads that don't fit any single write order.
    fn predict_read_order(&self, own: Leaderless, nodes: u16, found: &mut Predictions) {
        if self.conflicts == Conflicts::Siblings {
            self.predict_plain_writes(own, nodes, found);
            found.add(
                Anomaly::NonLinearizable,
                Cause::Concurrency,
                &["conflicts"],
                "a plain read returns one of the siblings, and that choice follows no order of \
                 the writes",
            );
        } else if own.read_repair != ReadRepair::Blocking {
            found.add(
                Anomaly::NonLinearizable,
                Cause::Concurrency,
                &["read-repair"],
                "while a write is on too few replicas, one read can return its value and a later \
                 read the old one",
            );
        }
    }

    /// Anomalies from writes without a context. These writes replace only the siblings that their
    /// own read phase finds, so they can miss a value that an earlier read returned.
    fn predict_plain_writes(&self, own: Leaderless, nodes: u16, found: &mut Predictions) {
        // With blocking repair, a value that a read returned is on `w` nodes, and `r + w > n` makes
        // every later read find it. That breaks down if fallbacks stand in, or if the only common
        // replica loses its disk.
        let cause = if own.read_repair != ReadRepair::Blocking || own.r + own.w <= own.n {
            Cause::Concurrency
        } else if own.has_fallbacks(nodes) {
            Cause::Outage
        } else if own.r + own.w == own.n + 1 {
            Cause::LostDisk
        } else {
            return;
        };

        found.add(
            Anomaly::Resurrected,
            cause,
            &["conflicts", "read-repair"],
            "a delete removes only the siblings that r replicas return; a value that an earlier \
             read found on another replica stays",
        );

        // `Cause::Clock` includes outages, but no lost disk. An anomaly that needs both a wrong clock and
        // a lost disk is not listed.
        if self.timestamps == Timestamps::Wall && cause != Cause::LostDisk {
            found.add(
                Anomaly::LostWrite,
                Cause::Clock,
                &["conflicts", "timestamps"],
                "a write without a context can miss a value that an earlier read found; if that \
                 value is from a clock that is ahead, plain reads return it instead",
            );
        }
    }

    fn predict_leaders(&self, own: MultiLeader, found: &mut Predictions) {
        found.add(
            Anomaly::StaleRead,
            Cause::Concurrency,
            &["leaders"],
            "a leader serves reads from its own data, which lacks the other leaders' latest writes",
        );

        found.add(
            Anomaly::LostWrite,
            Cause::LostDisk,
            &["leaders"],
            "a leader acknowledges a write alone; if it loses its disk before it has sent the \
             write, no node has it",
        );

        let (cause, why) = if own.auto_increment_offset {
            let data_loss =
                if self.fsync == Fsync::Always { Cause::LostDisk } else { Cause::Outage };
            (data_loss, "a leader that has lost data generates the same numbers again")
        } else {
            (Cause::Concurrency, "two leaders generate the same next number")
        };
        found.add(Anomaly::Duplicate, cause, &["auto-increment-offset"], why);
    }
}

impl Leaderless {
    /// Reads whose quorum doesn't overlap an acknowledged write's quorum.
    fn predict_stale_reads(self, nodes: u16, found: &mut Predictions) {
        let Leaderless { n, r, w, .. } = self;
        if r + w <= n {
            let why = format!("a read from {r} of {n} replicas can miss a write that is on {w}");
            found.add(Anomaly::StaleRead, Cause::Concurrency, &["n", "r", "w"], &why);
        } else if r + w == n + 1 {
            found.add(
                Anomaly::StaleRead,
                Cause::LostDisk,
                &["n", "r", "w"],
                "a read and a write can share only one replica; if it has lost its disk, it \
                 responds without the write",
            );
        }

        if self.has_fallbacks(nodes) {
            found.add(
                Anomaly::StaleRead,
                Cause::Outage,
                &["sloppy-quorum"],
                "a read and a write can reach different nodes, because others stand in for \
                 replicas that are down",
            );
        }
    }

    /// Writes that are lost, or that never reach some of their replicas.
    fn predict_lost_copies(self, nodes: u16, found: &mut Predictions) {
        if self.w == 1 {
            found.add(
                Anomaly::LostWrite,
                Cause::LostDisk,
                &["w"],
                "an acknowledged write can be on one disk only, and is lost with it",
            );
        }

        if self.has_fallbacks(nodes) && !self.hinted_handoff {
            found.add(
                Anomaly::LostWrite,
                Cause::Outage,
                &["sloppy-quorum", "hinted-handoff"],
                "a node that stands in for a replica acknowledges a write and never delivers it",
            );
        }

        if !self.anti_entropy && self.n > 1 {
            found.add(
                Anomaly::Divergence,
                Cause::Outage,
                &["anti-entropy"],
                "a replica that missed a write stays behind, unless a hint or a read repairs it; \
                 the coordinator can crash before it stores a hint",
            );
        }
    }

    /// Whether other nodes can stand in for replicas that are down.
    fn has_fallbacks(self, nodes: u16) -> bool {
        self.sloppy_quorum && nodes > self.n
    }
}
