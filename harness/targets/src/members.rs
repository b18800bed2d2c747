//! A cluster's members as one node lists them, and the changes that an operator can request.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use splitbrain_history::operation::NodeId;

use super::description::Description;
use super::description::{Request, Response};
use super::template;
use super::topology::Topology;
use crate::request_error::RequestError;

/// A cluster's members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The members that vote.
    pub voters: BTreeSet<NodeId>,
    /// The members that do not vote yet.
    pub learners: BTreeSet<NodeId>,
}

impl Members {
    /// Reads the lists that `voters` and `learners` point to.
    ///
    /// # Errors
    ///
    /// If there are no voters, or a member isn't one of our nodes. We couldn't prove a change with
    /// such a list.
    pub(super) fn parse(
        answer: &Response,
        description: &Description,
        topology: &Topology,
    ) -> Result<Members, RequestError> {
        let voters = listed_nodes(answer, description.status.voters.as_deref(), topology)?;
        let learners = listed_nodes(answer, description.status.learners.as_deref(), topology)?;
        if voters.is_empty() {
            return Err(RequestError::Transient(format!(
                "`voters` finds no member in {}",
                answer.excerpt()
            )));
        }
        Ok(Members { voters, learners })
    }
}

/// Returns the nodes in the list at `pointer`. The result is empty if there is no pointer or no
/// such list.
fn listed_nodes(
    answer: &Response,
    pointer: Option<&str>,
    topology: &Topology,
) -> Result<BTreeSet<NodeId>, RequestError> {
    let Some(Json::Array(members)) = pointer.map(|pointer| answer.find(pointer)) else {
        return Ok(BTreeSet::new());
    };

    let node_named = |name: String| {
        topology
            .node_of(&name)
            .ok_or_else(|| RequestError::Transient(format!("the member `{name}` is not a node")))
    };
    members.iter().map(template::plain).map(node_named).collect()
}

/// A change of cluster membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds this node, as a voter or as a learner.
    Add(NodeId),
    /// Gives this learner a vote.
    Promote(NodeId),
    /// Removes this node.
    Remove(NodeId),
}

impl MemberChange {
    /// Returns the node that the change concerns.
    pub fn member(self) -> NodeId {
        let (Self::Add(node) | Self::Promote(node) | Self::Remove(node)) = self;
        node
    }

    /// Returns the target key for this change, such as `add`, and its request.
    pub fn request(self, description: &Description) -> (&'static str, Option<&Request>) {
        match self {
            Self::Add(_) => ("add", description.admin.add.as_ref()),
            Self::Promote(_) => ("promote-learner", description.admin.promote_learner.as_ref()),
            Self::Remove(_) => ("remove", description.admin.remove.as_ref()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Endpoints;

    fn parse(answer: &str) -> Result<Members, RequestError> {
        let endpoints = |node: NodeId| {
            let address = ([127, 0, 0, 1], 7000 + node.0).into();
            (node, Endpoints::at(address, address))
        };
        let topology =
            Topology { nodes: NodeId::first(3).map(endpoints).collect(), ..Topology::default() };
        let description = Description::parse("{ voters: /voters, learners: /learners }").unwrap();
        Members::parse(&Response::new(200, answer.to_string()), &description, &topology)
    }

    #[test]
    fn members_are_found_by_name_or_address() {
        let members = parse(r#"{"voters":["n1","http://127.0.0.1:7002"],"learners":[3]}"#).unwrap();
        assert_eq!(members.voters, BTreeSet::from([NodeId(1), NodeId(2)]));
        assert_eq!(members.learners, BTreeSet::from([NodeId(3)]));
    }

    #[test]
    fn an_unknown_member_is_not_mistaken_for_a_removed_one() {
        assert_eq!(
            parse(r#"{"voters":["n1","db2"]}"#).unwrap_err().to_string(),
            "the member `db2` is not a node"
        );
        assert_eq!(parse("{}").unwrap_err().to_string(), "`voters` finds no member in {}");
    }
}
