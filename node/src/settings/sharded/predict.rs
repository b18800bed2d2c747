//! Predicts which anomalies the settings allow with shards: those of each group, and those between
//! groups. A move counts as a fault. The simulation in `sharded/tests/` checks the predictions.

use super::ShardedSettings;
use crate::settings::{Anomaly, Prediction, predict};

impl ShardedSettings {
    /// The anomalies that a cluster of this size may show; empty if the settings are safe.
    pub fn predict(&self, nodes: u16) -> Vec<Prediction> {
        let mut found = predict(&self.groups, self.group_size(nodes));
        // Idempotency keys are refused.
        found.retain(|one| one.anomaly != Anomaly::Duplicate);
        if self.shards == 1 {
            return found;
        }
        let loses_entries = found.iter().find(|one| one.anomaly == Anomaly::LostWrite);
        let loses_entries = loses_entries.map(|one| one.switches.clone());
        let mut may = |anomaly, switches: &[&'static str], without_faults, why: &str| {
            let (switches, why) = (switches.to_vec(), why.to_string());
            found.push(Prediction { anomaly, switches, why, without_faults });
        };
        if !self.checks_ownership {
            let why = "after a move, a router with an old map sends writes to the previous owner, \
                       where no later read looks for them";
            may(Anomaly::LostWrite, &["ownership-check"], false, why);
        }
        if !self.freezes_first {
            let why = "the source of a move acknowledges writes to keys that it has already copied, \
                       and then deletes them";
            may(Anomaly::LostWrite, &["move-order"], false, why);
        }
        if !self.locks_reads && !self.cross_shard_transactions {
            let why = "a list reads each shard at another moment, so it can hold a write and lack \
                       an earlier one";
            may(Anomaly::NonLinearizable, &["cross-shard-reads"], true, why);
        }
        if !self.cross_shard_transactions {
            return found;
        }
        if !self.locks_reads {
            let why = "a read sees one shard before a transaction and another shard after it";
            may(Anomaly::WrongTotal, &["cross-shard-reads"], true, why);
        }
        if !self.replicates_decision && self.in_doubt_timeout.is_some() {
            let why = "the coordinator fails after it has committed one participant; the others \
                       find no decision and abort";
            may(Anomaly::WrongTotal, &["commit-decision", "in-doubt-timeout"], false, why);
        }
        if let Some(switches) = loses_entries {
            let why = "one group loses its part of a transaction, and the others keep theirs";
            may(Anomaly::WrongTotal, &switches, false, why);
        }
        found
    }
}
