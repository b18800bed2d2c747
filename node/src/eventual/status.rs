//! The contents of `/status`, `/members` and `/metrics`.

use serde_json::{Value, json};

use super::Engine;
use super::placement::NodeSet;
use crate::replica::{Metric, Status};
use crate::types::NodeId;

/// Counters since the process started. [`Engine::metrics`] explains each one.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) read_repairs: u64,
    pub(super) rejected: u64,
}

impl Engine {
    pub(super) fn names(&self, nodes: NodeSet) -> Vec<String> {
        let peers = self.peers.iter().enumerate().filter(|(place, _)| nodes.contains(*place));
        peers.map(|(_, peer)| peer.id.to_string()).collect()
    }

    pub(super) fn describe(&self) -> Status {
        let store = &self.store;
        let members = self.names((0..self.peers.len()).collect());
        let feed = |(node, lag)| json!({ "node": format!("{node}"), "lag_changes": lag });

        Status {
            members: json!({
                "members": members.iter().map(|node| json!({ "node": node })).collect::<Value>(),
            }),
            fields: json!({
                "members": members,
                "up": self.names(self.up),
                "keys": self.keys_with_value(),
                "tombstones": store.tombstones(),
                "hints": store.hints(),
                "changes": store.sequence(),
                "feeds": self.feed_lags().map(feed).collect::<Value>(),
            }),
            metrics: self.metrics(),
        }
    }

    fn metrics(&self) -> Vec<Metric> {
        let Engine { store, counts, .. } = self;
        vec![
            Metric::single("keys", "keys that have a value on this node", self.keys_with_value()),
            Metric::single("tombstones", "deleted keys that it remembers", store.tombstones()),
            Metric::single("hints", "keys that it must deliver to a replica", store.hints()),
            Metric::single("changes_total", "changes of its records", store.sequence()),
            Metric::single(
                "read_repairs_total",
                "repairs that its reads started",
                counts.read_repairs,
            ),
            Metric::single(
                "messages_rejected_total",
                "invalid frames and records",
                counts.rejected,
            ),
            Metric::per_peer(
                "feed_lag_changes",
                "changes that a peer has not confirmed",
                self.feed_lags(),
            ),
        ]
    }

    fn keys_with_value(&self) -> usize {
        self.store.entries().len() - self.store.tombstones()
    }

    /// Returns each node that we feed, with the number of changes that it hasn't confirmed.
    fn feed_lags(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let last = self.store.sequence();
        let peers = self.peers.iter().enumerate().filter(move |(place, _)| self.feeds(*place));
        peers.map(move |(_, peer)| (peer.id, last - peer.outbound.confirmed()))
    }
}
