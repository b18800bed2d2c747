//! Directed links between nodes, and between nodes and clients.
//!
//! Faults act on links rather than connections: a connection from `n2` to `n1` carries both
//! `n2->n1` and `n1->n2`.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use splitbrain_history::InvalidValue;
use splitbrain_history::operation::NodeId;

/// One end of a link.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    serde::Serialize,
    serde::Deserialize,
    JsonSchema,
)]
pub enum Party {
    /// One of the target's nodes.
    Node(NodeId),
    /// All clients. A node's clients share the same two links to and from that node.
    Clients,
}

impl fmt::Display for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Party::Node(node) => node.fmt(f),
            Party::Clients => f.write_str("client"),
        }
    }
}

/// One direction of the traffic between two endpoints, written `n1->n2` or `client->n3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, JsonSchema)]
#[schemars(with = "String", extend("pattern" = "->", "examples" = ["n1->n2"]))]
pub struct Link {
    /// The sender.
    pub from: Party,
    /// The receiver.
    pub to: Party,
}

impl Link {
    /// Returns the link from one node to another.
    pub fn peers(from: NodeId, to: NodeId) -> Link {
        Link { from: Party::Node(from), to: Party::Node(to) }
    }

    /// Returns the link from the clients to a node.
    pub fn to_node(node: NodeId) -> Link {
        Link { from: Party::Clients, to: Party::Node(node) }
    }

    /// Returns the link from a node to its clients.
    pub fn to_clients(node: NodeId) -> Link {
        Link { from: Party::Node(node), to: Party::Clients }
    }

    /// Returns whether both endpoints are nodes.
    pub fn is_between_nodes(&self) -> bool {
        self.from != Party::Clients && self.to != Party::Clients
    }

    /// Returns the link in the opposite direction.
    pub fn reverse(self) -> Link {
        Link { from: self.to, to: self.from }
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}->{}", self.from, self.to)
    }
}

impl FromStr for Party {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        match text {
            "client" => Ok(Party::Clients),
            node => node.parse().map(Party::Node),
        }
    }
}

impl FromStr for Link {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let parties = text.split_once("->").and_then(|(from, to)| {
            Some(Link { from: from.trim().parse().ok()?, to: to.trim().parse().ok()? })
        });
        match parties {
            Some(link) if link.from != link.to => Ok(link),
            _ => Err(InvalidValue::new(
                "a link such as `n1->n2`, `client->n3` or `n3->client`",
                text,
            )),
        }
    }
}

serde_as_string!(Link);
