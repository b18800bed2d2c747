//! The contents of `/status`, `/members` and `/metrics`.

use std::time::Duration;

use serde_json::{Value, json};

use super::context::Context;
use super::leader::{Progress, acknowledgement};
use super::{Core, Role};
use crate::replica::{Metric, Status};
use crate::settings::Switch;
use crate::types::{NodeId, millis};

/// Counters since the process started. [`Core::metrics`] describes each one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counters {
    pub(crate) elections_started: u64,
    pub(crate) elections_won: u64,
    pub(crate) election_messages: u64,
    pub(crate) false_suspicions: u64,
    pub(crate) appended: u64,
    pub(crate) committed: u64,
    pub(crate) applied: u64,
    pub(crate) forwarded: u64,
    pub(crate) redirected: u64,
    pub(crate) rejected: u64,
    pub(crate) messages_rejected: u64,
    pub(crate) fallbacks: u64,
    pub(crate) truncated: u64,
    pub(crate) relayed: u64,
    pub(crate) snapshots_sent: u64,
    pub(crate) snapshots_installed: u64,
}

impl Core {
    /// Builds the status. `archived` is the number of entries that earlier processes truncated.
    pub(crate) fn status(&self, archived: u64) -> Status {
        let truncated = archived + self.cx.counters.truncated;
        Status {
            fields: self.fields(truncated),
            members: self.members(),
            metrics: self.metrics(truncated),
        }
    }

    fn followers(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        let leader = if let Role::Leader(leader) = &self.role { Some(leader) } else { None };
        leader.into_iter().flat_map(|leader| leader.followers())
    }

    /// The fields of `/status`. `truncated` counts the entries archived in lost+found.
    fn fields(&self, truncated: u64) -> Value {
        let cx = &self.cx;
        let last = cx.log.last();
        let applied = cx.state.applied();
        let gtids = |after, upto| cx.log.epochs().gtids(after, upto);
        let members = cx.membership.configuration();
        let followers =
            self.followers().map(|(node, progress)| self.follower_fields(node, progress));
        let is_degraded = matches!(&self.role, Role::Leader(leader) if leader.is_degraded());

        json!({
            "role": self.role_name(),
            "voter": cx.is_voter(),
            "configuration": cx.membership.id().index,
            "members": names(members.members().map(|(node, _)| node)),
            "voters": names(members.voters()),
            "learners": names(members.learner().into_iter()),
            "removed": cx.is_removed(),
            "epoch": self.epoch(),
            "leader": self.leader().map(|node| node.to_string()),
            "upstream": self.followed().map(|leader_id| cx.chain.upstream(leader_id).to_string()),
            "received": last.index,
            "durable": cx.durable,
            "applied": applied,
            "committed": cx.committed,
            "lag_entries": last.index - applied,
            "lag_ms": millis(cx.age_of_entry_after(applied)),
            "last_entry": {
                "epoch": last.leader_id.epoch,
                "leader": (last.index > 0).then(|| last.leader_id.node.to_string()),
                "index": last.index,
            },
            "gtid_received": gtids(0, last.index),
            "gtid_executed": gtids(0, applied),
            "gtid_purged": gtids(0, cx.log.base().index),
            "acknowledgement": acknowledgement(&cx.settings, is_degraded),
            "snapshot": cx.snapshots.newest.last.index,
            "released": cx.log.base().index,
            "lease": self.lock_status(),
            "followers": followers.collect::<Value>(),
            "truncated": truncated,
        })
    }

    /// One element in a leader's `followers` status field.
    fn follower_fields(&self, node: NodeId, progress: &Progress) -> Value {
        let cx = &self.cx;
        let last = cx.log.last_index();
        let matched = progress.matched();

        json!({
            "node": node.to_string(),
            "upstream": progress.parent().unwrap_or(cx.me).to_string(),
            "matched": matched,
            "lag_entries": last - matched,
            "lag_ms": millis(cx.age_of_entry_after(matched)),
            "lacks": cx.log.epochs().gtids(matched, last),
            "voter": progress.counts(),
            "in_sync": progress.is_in_sync(),
            "silent_ms": millis(cx.now.saturating_sub(progress.heard())),
        })
    }

    /// The body of `/members`.
    fn members(&self) -> Value {
        let index = self.cx.membership.id().index;
        let members = self.cx.membership.configuration().members().map(|(node, member)| {
            json!({ "node": node.to_string(), "voter": member.voter, "peer": member.address })
        });
        json!({
            "configuration": index,
            "committed": index <= self.cx.committed,
            "leader": self.leader().map(|node| node.to_string()),
            "members": members.collect::<Value>(),
        })
    }

    fn metrics(&self, truncated: u64) -> Vec<Metric> {
        let cx = &self.cx;
        let count = &cx.counters;

        #[rustfmt::skip]
        let plain = [
            ("elections_started_total", "elections this node started", count.elections_started),
            ("elections_won_total", "elections this node won", count.elections_won),
            ("false_suspicions_total", "suspected leaders heard again", count.false_suspicions),
            ("entries_appended_total", "entries appended to the log", count.appended),
            ("entries_committed_total", "entries known to be committed", count.committed),
            ("entries_applied_total", "entries applied to the state", count.applied),
            ("entries_truncated_total", "entries archived in lost+found", truncated),
            ("fallbacks_total", "fallbacks to asynchronous replication", count.fallbacks),
            ("relayed_entries_total", "entries relayed to another follower", count.relayed),
            ("snapshots_sent_total", "snapshots sent to followers", count.snapshots_sent),
            ("snapshots_installed_total", "snapshots received", count.snapshots_installed),
            ("requests_forwarded_total", "requests forwarded to the leader", count.forwarded),
            ("requests_redirected_total", "requests redirected to the leader", count.redirected),
            ("requests_rejected_total", "requests refused before they were tried", count.rejected),
            ("messages_rejected_total", "invalid messages of other nodes", count.messages_rejected),
            ("epoch", "the epoch the node is in", self.epoch()),
            ("is_leader", "whether the node leads", self.is_leader().into()),
            ("is_voter", "whether the node votes; a learner does not", cx.is_voter().into()),
            ("received_index", "last entry in memory", cx.log.last_index()),
            ("durable_index", "last entry on disk", cx.durable),
            ("committed_index", "last entry known to be committed", cx.committed),
            ("applied_index", "last entry applied", cx.state.applied()),
            ("snapshot_index", "last entry in the snapshot", cx.snapshots.newest.last.index),
            ("released_index", "last entry that is no longer in memory", cx.log.base().index),
        ];

        let mut metrics =
            Vec::from(plain.map(|(name, help, value)| Metric::single(name, help, value)));
        metrics.push(self.election_messages_metric());
        metrics.extend(self.lag_metrics());
        metrics
    }

    /// Counts election messages, labeled by election method so that methods can be compared.
    fn election_messages_metric(&self) -> Metric {
        let method = Switch::named("election").expect("it is a switch").get(&self.cx.settings);
        let labels = format!("{{method=\"{method}\"}}");
        Metric {
            name: "election_messages_total",
            help: "messages sent for elections",
            samples: vec![(labels, self.cx.counters.election_messages.to_string())],
        }
    }

    /// How far this node's applied state, and each follower, lags behind this node's log.
    fn lag_metrics(&self) -> [Metric; 3] {
        let cx = &self.cx;
        let matched = || self.followers().map(|(node, progress)| (node, progress.matched()));

        [
            Metric::single(
                "apply_lag_seconds",
                "age of the oldest entry that is received but not applied",
                cx.age_of_entry_after(cx.state.applied()).as_secs_f64(),
            ),
            Metric::per_peer(
                "follower_lag_seconds",
                "age of the oldest entry that a follower is not known to have",
                matched().map(|(node, index)| (node, cx.age_of_entry_after(index).as_secs_f64())),
            ),
            Metric::per_peer(
                "follower_lag_entries",
                "entries a follower is not known to have",
                matched().map(|(node, index)| (node, cx.log.last_index() - index)),
            ),
        ]
    }
}

impl Context {
    /// The wall-clock age of the first in-memory entry after `index`; zero if there is none.
    fn age_of_entry_after(&self, index: u64) -> Duration {
        let first = self.log.after(index).next();
        first.map_or(Duration::ZERO, |entry| self.wall.since(entry.written))
    }
}

fn names(nodes: impl Iterator<Item = NodeId>) -> Value {
    nodes.map(|node| node.to_string()).collect()
}
