//! A cluster's members, as plain data. `single_leader/membership/` has the rules for changing them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

/// The maximum number of members. Real clusters have 3 to 7.
pub(crate) const MEMBERS_MAX: usize = 31;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    /// Whether the member votes. If not, it is a learner.
    pub(crate) voter: bool,
    /// `None` for an initial member, whose address every node gets on its command line.
    pub(crate) address: Option<SocketAddr>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Configuration(BTreeMap<NodeId, Member>);

impl Configuration {
    /// All initial members are voters.
    pub(crate) fn initial(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let founder = Member { voter: true, address: None };
        Configuration(nodes.into_iter().map(|node| (node, founder)).collect())
    }

    pub(crate) fn member(&self, node: NodeId) -> Option<Member> {
        self.0.get(&node).copied()
    }

    /// The members in ascending order, like [`Configuration::voters`].
    pub(crate) fn members(&self) -> impl Iterator<Item = (NodeId, Member)> {
        self.0.iter().map(|(node, member)| (*node, *member))
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.members().filter(|(_, member)| member.voter).map(|(node, _)| node)
    }

    /// The learner, if any. We add members one at a time, so there is at most one.
    pub(crate) fn learner(&self) -> Option<NodeId> {
        self.members().find(|(_, member)| !member.voter).map(|(node, _)| node)
    }

    #[must_use]
    pub(crate) fn with(&self, node: NodeId, member: Member) -> Self {
        let mut next = self.clone();
        next.0.insert(node, member);
        next
    }

    #[must_use]
    pub(crate) fn without(&self, node: NodeId) -> Self {
        let mut next = self.clone();
        next.0.remove(&node);
        next
    }
}
