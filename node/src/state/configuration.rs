//! Which nodes are the cluster, as the log says it: every member with its seat. Pure data; what a
//! configuration decides, and from when on, is the core's business (`single_leader/configuration.rs`).

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

/// Most members of a cluster. Real clusters have 3 to 7.
pub(crate) const MEMBERS_MAX: usize = 31;

/// A member's place in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    /// Whether it votes and its confirmations count. One that does not is sent everything and
    /// becomes a voter once it has caught up.
    pub(crate) voter: bool,
    /// Where the others dial it, as whoever added it said. `None` for a founder: every node was
    /// told where to dial those when it was started.
    pub(crate) address: Option<SocketAddr>,
}

/// The members of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Configuration(BTreeMap<NodeId, Member>);

impl Configuration {
    /// Of founders: all of them vote.
    pub(crate) fn initial(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let founder = Member { voter: true, address: None };
        Configuration(nodes.into_iter().map(|node| (node, founder)).collect())
    }

    /// A member's seat; `None` if the node is no member.
    pub(crate) fn member(&self, node: NodeId) -> Option<Member> {
        self.0.get(&node).copied()
    }

    /// All members, in the order of their numbers.
    pub(crate) fn members(&self) -> impl Iterator<Item = (NodeId, Member)> {
        self.0.iter().map(|(node, member)| (*node, *member))
    }

    /// Those that vote, in the order of their numbers.
    pub(crate) fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.members().filter(|(_, member)| member.voter).map(|(node, _)| node)
    }

    /// The member that does not vote yet. Members are added one at a time.
    pub(crate) fn learner(&self) -> Option<NodeId> {
        self.members().find(|(_, member)| !member.voter).map(|(node, _)| node)
    }

    /// The same with a node in this seat.
    #[must_use]
    pub(crate) fn with(&self, node: NodeId, member: Member) -> Self {
        let mut next = self.clone();
        next.0.insert(node, member);
        next
    }

    /// The same without a node.
    #[must_use]
    pub(crate) fn without(&self, node: NodeId) -> Self {
        let mut next = self.clone();
        next.0.remove(&node);
        next
    }
}
