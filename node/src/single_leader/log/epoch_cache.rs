//! Remembers each leader's first entry in the log, like Kafka's leader epoch cache.
//!
//! Snapshots include the cache, so we still know every entry's ID after compaction. For example, if
//! it holds `n1@1:1` and `n2@2:18`, then entry 12 must be `n1@1:12`.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::{EntryId, LeaderId};

/// Each leader's first entry, in log order. Clones share the memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EpochCache(Arc<Vec<EntryId>>);

impl EpochCache {
    pub(crate) fn push(&mut self, id: EntryId) {
        if self.0.last().is_none_or(|first| first.leader_id != id.leader_id) {
            Arc::make_mut(&mut self.0).push(id);
        }
    }

    /// Whether a decoded cache is sorted, and has no entry after `index`.
    pub(crate) fn is_valid_upto(&self, index: u64) -> bool {
        self.0.is_sorted_by(|previous, next| previous.index < next.index)
            && self.0.iter().all(|first| (1..=index).contains(&first.index))
    }

    pub(crate) fn truncate_after(&mut self, index: u64) {
        let keep = self.0.partition_point(|first| first.index <= index);
        if keep < self.0.len() {
            Arc::make_mut(&mut self.0).truncate(keep);
        }
    }

    pub(crate) fn upto(&self, index: u64) -> Self {
        let mut cache = self.clone();
        cache.truncate_after(index);
        cache
    }

    /// The entry ID at `index`, which must not be past the log's end.
    pub(crate) fn id_at(&self, index: u64) -> Option<EntryId> {
        let started = self.0.partition_point(|first| first.index <= index);
        Some(EntryId { leader_id: self.0[started.checked_sub(1)?].leader_id, index })
    }

    /// The entries in `after + 1..=upto`, written like MySQL's `Executed_Gtid_Set`:
    /// `n1@1:1-17,n2@2:18`.
    pub(crate) fn gtids(&self, after: u64, upto: u64) -> String {
        // One leader's entries end where the next leader's start.
        let ends = self.0.iter().skip(1).map(|next| next.index - 1).chain([u64::MAX]);

        let mut sources: BTreeMap<LeaderId, String> = BTreeMap::new();
        for (EntryId { leader_id, index }, end) in self.0.iter().zip(ends) {
            let first = (after + 1).max(*index);
            let last = end.min(upto);
            if first > last || *leader_id == LeaderId::NONE {
                continue;
            }

            let name = || format!("{}@{}", leader_id.node, leader_id.epoch);
            let range = if first < last { format!(":{first}-{last}") } else { format!(":{first}") };
            sources.entry(*leader_id).or_insert_with(name).push_str(&range);
        }
        sources.into_values().collect::<Vec<_>>().join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    fn id(epoch: u64, node: u16, index: u64) -> EntryId {
        EntryId { leader_id: LeaderId { epoch, node: NodeId(node) }, index }
    }

    #[test]
    fn any_range_of_a_log_is_written_as_a_gtid_set() {
        let mut cache = EpochCache::default();
        let log = [id(1, 1, 1), id(1, 1, 2), id(1, 1, 3), id(2, 2, 4), id(2, 2, 5), id(2, 3, 6)];
        log.into_iter().for_each(|id| cache.push(id));
        assert_eq!(cache.gtids(0, 6), "n1@1:1-3,n2@2:4-5,n3@2:6");
        assert_eq!(cache.gtids(2, 4), "n1@1:3,n2@2:4");
        assert_eq!(cache.gtids(4, 4), "");
        assert_eq!((cache.id_at(0), cache.id_at(5)), (None, Some(id(2, 2, 5))));
        assert_eq!(cache.upto(4).gtids(0, 9), "n1@1:1-3,n2@2:4-9");
        cache.truncate_after(4);
        cache.push(id(1, 1, 5));
        assert_eq!(cache.gtids(0, 5), "n1@1:1-3:5,n2@2:4");
    }
}
