//! Predicts which anomalies sharded settings allow, both within a group and between groups. Moving
//! a range counts as a fault. The simulation in `sharded/tests/` checks the predictions.

use super::ShardedSettings;
use crate::settings::{Anomaly, Prediction, predict};

impl ShardedSettings {
    /// The anomalies that a cluster of this size may show; empty if the settings are safe.
    pub fn predict(&self, nodes: u16) -> Vec<Prediction> {
        let mut found = predict(&self.groups, self.group_size(nodes));
        // Duplicates don't apply here, because a sharded store rejects idempotency keys.
        found.retain(|prediction| prediction.anomaly != Anomaly::Duplicate);
        if self.shards == 1 {
            return found;
        }

        // The switches that let a single group lose writes, if there are any.
        let lost_write = found.iter().find(|prediction| prediction.anomaly == Anomaly::LostWrite);
        let loses_entries = lost_write.map(|prediction| prediction.switches.clone());

        self.predict_moves(&mut found);
        if self.cross_shard_transactions {
            self.predict_transactions(loses_entries.as_deref(), &mut found);
        } else if !self.locks_reads {
            found.push(Prediction::without_faults(
                Anomaly::NonLinearizable,
                &["cross-shard-reads"],
                "a list reads each shard at a different time, so it can include a write but miss \
                 an earlier one",
            ));
        }
        found
    }

    fn predict_moves(&self, found: &mut Vec<Prediction>) {
        if !self.checks_ownership {
            found.push(Prediction::with_faults(
                Anomaly::LostWrite,
                &["ownership-check"],
                "after a move, a router with an old map sends writes to the previous owner, where \
                 no later read looks for them",
            ));
        }

        if !self.freezes_first {
            found.push(Prediction::with_faults(
                Anomaly::LostWrite,
                &["move-order"],
                "the source of a move acknowledges writes to keys that it has already copied, and \
                 then deletes them",
            ));
        }
    }

    /// Anomalies in cross-shard transactions. `loses_entries` lists the switches that let a single
    /// group lose writes.
    fn predict_transactions(
        &self,
        loses_entries: Option<&[&'static str]>,
        found: &mut Vec<Prediction>,
    ) {
        if !self.locks_reads {
            found.push(Prediction::without_faults(
                Anomaly::WrongTotal,
                &["cross-shard-reads"],
                "a read sees one shard before a transaction and another shard after it",
            ));
        }

        if !self.replicates_decision && self.in_doubt_timeout.is_some() {
            found.push(Prediction::with_faults(
                Anomaly::WrongTotal,
                &["commit-decision", "in-doubt-timeout"],
                "the coordinator fails after it has committed one participant; the others find no \
                 decision and abort",
            ));
        }

        if let Some(switches) = loses_entries {
            found.push(Prediction::with_faults(
                Anomaly::WrongTotal,
                switches,
                "one group loses its part of a transaction, and the others keep theirs",
            ));
        }
    }
}
