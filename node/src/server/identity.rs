//! A node's identity: its name, plus its cluster's name, initial members and replication model.
//!
//! The first start stores the identity in the data directory. We refuse to start later with a
//! different identity, and we reject connections from other clusters. As in etcd, the cluster ID is
//! derived from these values, so the nodes agree on it without exchanging messages.
//!
//! For example, if n1 belongs to a three-node cluster and is restarted without its `--peer` list,
//! it would consider itself a majority and accept writes alone. A leaderless node with the wrong
//! list would look for keys on the wrong replicas.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use splitbrain_disk::Disk;

use crate::fnv::fnv1a;
use crate::settings::Model;
use crate::transport::ClusterId;
use crate::types::NodeId;

const FORMAT: u32 = 1;

/// The contents of the JSON file `identity`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeIdentity {
    format: u32,
    node: String,
    cluster: String,
    /// The initial members, such as `n1, n2, n3`; `None` for a node that was started with `--join`.
    members: Option<String>,
    /// See [`Model::fixed_values`].
    model: String,
}

impl NodeIdentity {
    /// `peers` are the other initial members; `None` for a node that waits to be added.
    pub(super) fn new(me: NodeId, cluster: &str, peers: Option<&[NodeId]>, model: &Model) -> Self {
        NodeIdentity {
            format: FORMAT,
            node: me.to_string(),
            cluster: cluster.to_string(),
            members: peers.map(|peers| list_members(me, peers)),
            model: model.fixed_values(),
        }
    }

    /// The cluster ID that this node presents to its peers.
    pub(super) fn cluster_id(&self, model: &Model) -> ClusterId {
        let members = if checks_members(model) { self.members.as_ref() } else { None };
        ClusterId {
            name: fnv1a(self.cluster.as_bytes()),
            model: fnv1a(self.model.as_bytes()),
            members: members.map(|members| fnv1a(members.as_bytes())),
        }
    }

    /// Compares this identity with the one stored in a data directory, if any. Doesn't modify the
    /// directory.
    ///
    /// # Errors
    /// If the identities differ, or the file cannot be read.
    pub(super) fn check(&self, data_dir: &Path, model: &Model) -> Result<()> {
        let Some(stored) = read(&path(data_dir))? else { return Ok(()) };
        let directory = data_dir.display();

        ensure!(
            self.node == stored.node,
            "--id: {directory} belongs to {}, got {}; help: give each node its own --data-dir",
            stored.node,
            self.node
        );
        ensure!(
            self.cluster == stored.cluster,
            "--cluster: {directory} belongs to the cluster \"{}\", got \"{}\"; help: give that \
             name, or another --data-dir",
            stored.cluster,
            self.cluster
        );
        ensure!(
            self.model == stored.model,
            "--profile, --set: {directory} was created with {}, got {}; help: these values cannot \
             change; give them again, or another --data-dir",
            stored.model,
            self.model
        );

        // The initial members may differ only if the switch `members-check` is off.
        if !checks_members(model) || self.members == stored.members {
            return Ok(());
        }
        let describe = |members: &Option<String>| match members {
            Some(members) => format!("the members {members}"),
            None => "--join".to_string(),
        };
        bail!(
            "--peer: {directory} was created with {}, got {}; help: name the same nodes as at the \
             first start, also after a change of members; only their addresses may differ",
            describe(&stored.members),
            describe(&self.members)
        )
    }

    /// Writes the file durably, unless it exists.
    pub(super) fn store(&self, disk: &Disk, data_dir: &Path) -> io::Result<()> {
        let path = path(data_dir);
        if path.exists() {
            return Ok(());
        }

        let text = serde_json::to_string_pretty(self)?;
        disk.replace(&path, &[text.as_bytes(), b"\n"])
    }
}

/// Only the single-leader models have the `members-check` switch. The others always check.
fn checks_members(model: &Model) -> bool {
    match model {
        Model::SingleLeader(settings) => settings.members_check,
        Model::Sharded(settings) => settings.groups.members_check,
        Model::Eventual(_) => true,
    }
}

fn list_members(me: NodeId, peers: &[NodeId]) -> String {
    let mut members = [peers, &[me]].concat();
    members.sort_unstable();

    members.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("identity")
}

/// Returns `None` if there is no such file.
fn read(path: &Path) -> Result<Option<NodeIdentity>> {
    let shown = path.display();
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {shown}")),
    };

    let stored: NodeIdentity = serde_json::from_slice(&bytes).with_context(|| {
        format!("{shown} is damaged; help: delete it, and give the options of the first start")
    })?;
    ensure!(stored.format == FORMAT, "{shown}: expected format {FORMAT}, got {}", stored.format);
    Ok(Some(stored))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns n1's identity in a cluster of `nodes` nodes; 0 means `--join`.
    fn first_of(nodes: u16, profile: &str, switches: &str) -> (NodeIdentity, Model) {
        let switches: Vec<String> = switches.split_whitespace().map(Into::into).collect();
        let model = Model::resolve(profile, &switches, &[]).unwrap();
        let peers: Vec<NodeId> = (2..=nodes).map(NodeId).collect();
        let peers = (nodes > 0).then_some(&peers[..]);
        (NodeIdentity::new(NodeId(1), "test", peers, &model), model)
    }

    fn restart(first: (NodeIdentity, Model), second: (NodeIdentity, Model)) -> Result<()> {
        let directory = tempfile::tempdir().unwrap();
        first.0.store(&Disk::default(), directory.path()).unwrap();
        second.0.check(directory.path(), &second.1)
    }

    #[test]
    fn a_restart_with_other_members_or_another_model_is_refused() {
        for (first, second, expected) in [
            (first_of(3, "raft", ""), first_of(1, "raft", ""), "n1, n2, n3, got the members n1;"),
            (first_of(0, "raft", ""), first_of(1, "raft", ""), "created with --join, got"),
            (first_of(3, "leaderless", ""), first_of(6, "leaderless", ""), "--peer: "),
            (first_of(3, "leaderless", ""), first_of(3, "leaderless", "n=2"), "n=2"),
            (first_of(3, "leaderless", ""), first_of(3, "multi-leader", ""), "got leaders=many"),
            (first_of(3, "raft", ""), first_of(3, "sharded", ""), "with leaders=one, got"),
            (first_of(3, "sharded", ""), first_of(3, "sharded", "splits=1000"), "splits=1000"),
            (first_of(3, "sharded", ""), first_of(3, "sharded", "shards=5"), "shards=5"),
        ] {
            assert_ne!(first.0.cluster_id(&first.1), second.0.cluster_id(&second.1));
            let error = restart(first, second).expect_err(expected).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn safeguards_can_change_at_a_restart_and_members_only_without_the_check() {
        restart(first_of(3, "raft", ""), first_of(3, "async", "")).unwrap();
        restart(first_of(3, "raft", ""), first_of(1, "raft", "members-check=off")).unwrap();
    }
}
