//! Asks nodes for their status, and uses the target's pointers to read roles, leaders and positions
//! from the responses.
//!
//! For example, with `leader: /leader` and `epoch: /term`, the response `{"leader": "n2", "term":
//! 4}` from n1 means that n1 follows n2 in epoch 4. The same response from n2 means that n2 is the
//! leader.

use std::time::Duration;

use serde_json::Value as Json;
use splitbrain_history::Micros;
use splitbrain_history::operation::{Key, NodeId};
use splitbrain_record::{GroupId, Role};

use super::description::Response;
use super::description::Status;
use super::resolved::Target;
use super::status::{NodeStatus, Position, Replica};
use super::topology::Topology;
use super::{role, template};
use crate::request_error::RequestError;

/// The alias under which the topology remembers the last node that reported itself as the leader.
const LAST_LEADER: &str = "the last leader";

impl Target {
    /// Reads a node's status directly; `None` if it doesn't respond within `limit`.
    pub async fn status(
        &self,
        topology: &Topology,
        node: NodeId,
        limit: Duration,
    ) -> Option<NodeStatus> {
        // Without `status` or `ready`, the empty request only tests whether the node accepts connections.
        let request = self.status_request(node).or(self.ready_request(node));
        let request = request.cloned().unwrap_or_default();

        let answer = self.ask(&request, topology, node, None, limit).await.ok()?;
        // A node such as a router has no replicas. Its response only shows that it is up.
        if !self.holds_data(node) {
            return Some(NodeStatus { replicas: Vec::new() });
        }

        let pointers = &self.description().status;
        // Remember the store's own ID for this node, because a status may use it to name the
        // leader.
        if let Some(id) = pointers.id.as_ref().map(|at| answer.find(at))
            && !id.is_null()
        {
            topology.learn(template::plain(&id), node);
        }

        // In a sharded store, a node reports one replica for each of its groups.
        let items = self.replicas_in(&answer);
        let replicas =
            items.iter().filter_map(|item| ReplicaReader { pointers, item }.read(topology, node));
        Some(NodeStatus { replicas: replicas.collect() })
    }

    /// Asks a node for its status, and returns the error if that fails.
    pub async fn status_error(&self, topology: &Topology, node: NodeId) -> Option<String> {
        let request = self.status_request(node).or(self.ready_request(node))?;
        let limit = self.description().timeouts().status;
        self.ask(request, topology, node, None, limit).await.err().map(|why| why.to_string())
    }

    /// Splits a status response into one part per replica.
    fn replicas_in(&self, status: &Response) -> Vec<Response> {
        let Some(at) = &self.description().status.replicas else { return vec![status.clone()] };
        let item = |json: Json| Response::new(status.status, json.to_string());
        match status.find(at) {
            Json::Array(items) => items.into_iter().map(item).collect(),
            _ => Vec::new(),
        }
    }

    /// Asks a node directly which group owns a key. The error quotes its response.
    pub async fn owner(
        &self,
        topology: &Topology,
        node: NodeId,
        key: &Key,
        limit: Duration,
    ) -> Result<GroupId, RequestError> {
        let request = self
            .description()
            .status
            .owner
            .as_ref()
            .ok_or_else(|| RequestError::not_described("owner"))?;
        let stored =
            self.key_prefix(topology).map_or_else(|| key.clone(), |prefix| prefix.prepend_to(key));
        let answer = self.ask_about(Some(&stored), request, topology, node, None, limit).await?;

        let at = request.group.as_deref().unwrap_or("/group");
        let nothing =
            || format!("`group: {at}` finds nothing in the response {}", answer.excerpt());
        group_named(&answer.find(at)).ok_or_else(nothing).map_err(RequestError::Transient)
    }

    /// Looks for mistakes in how the target reads the status. We ask the nodes, and return a
    /// message if none responds, or if one of the target's JSON pointers matches nothing in any
    /// response.
    ///
    /// If the cluster's start timed out (`is_late`) and we find no mistake, the message quotes the
    /// last status. Returns `None` if there is nothing to report, or if a node has no `status`
    /// request.
    pub async fn diagnose_status(
        &self,
        topology: &Topology,
        is_late: bool,
        limit: Duration,
    ) -> Option<String> {
        let mut answers = Vec::new();
        let mut last_error = None;
        for node in self.initial_nodes().filter(|node| self.holds_data(*node)) {
            let request = self.status_request(node)?;
            match self.ask(request, topology, node, None, limit).await {
                Ok(answer) => answers.push(answer),
                Err(why) => last_error = Some(format!("`status` of {node}: {why}")),
            }
        }
        let Some(last) = answers.last() else { return last_error };
        let status = last.excerpt();

        let replicas: Vec<Response> =
            answers.iter().flat_map(|answer| self.replicas_in(answer)).collect();
        if let Some(at) = &self.description().status.replicas
            && replicas.is_empty()
        {
            return Some(format!("`replicas: {at}` finds no replica in the status {status}"));
        }
        if let Some((key, at)) = self.unmatched_pointer(&replicas) {
            return Some(format!("`{key}: {at}` finds nothing in the status {status}"));
        }

        if !is_late {
            return None;
        }

        // A pointer to the wrong field finds a value too, so show which.
        let Status { leader, role, .. } = &self.description().status;
        let mut message = String::new();
        for (key, pointer) in [("leader", leader), ("role", role)] {
            if let (Some(at), Some(replica)) = (pointer, replicas.last()) {
                message += &format!("`{key}: {at}` finds {}, and ", replica.find(at));
            }
        }
        Some(format!("{message}the last status was {status}"))
    }

    /// Returns the first pointer that matches nothing in any replica's status, along with its key.
    fn unmatched_pointer(&self, items: &[Response]) -> Option<(&'static str, &str)> {
        let Status { group, leader, role, epoch, applied, committed, lag, .. } =
            &self.description().status;
        let pointers = [
            ("group", group),
            ("leader", leader),
            ("role", role),
            ("epoch", epoch),
            ("applied", applied),
            ("committed", committed),
            ("lag", lag),
        ];

        for (key, pointer) in pointers {
            let Some(at) = pointer else { continue };
            // With `role`, only followers need to name the leader, and a single node has no
            // followers.
            let may_lack = key == "leader" && role.is_some() && self.nodes() == 1;
            if !may_lack && items.iter().all(|item| item.find(at).is_null()) {
                return Some((key, at.as_str()));
            }
        }
        None
    }
}

/// Reads one replica's state from its part of a status response.
struct ReplicaReader<'a> {
    pointers: &'a Status,
    item: &'a Response,
}

impl ReplicaReader<'_> {
    /// Reads the replica's state on `node`, using the target's JSON pointers. Returns `None` if the
    /// store is sharded and the status names no group.
    fn read(&self, topology: &Topology, node: NodeId) -> Option<Replica> {
        let pointers = self.pointers;
        let group = match &pointers.group {
            Some(at) => group_named(&self.item.find(at))?,
            None => GroupId::DEFAULT,
        };

        let named_leader = self.text(&pointers.leader).and_then(|name| topology.node_of(&name));
        let role = self.role(named_leader == Some(node));

        // The topology maps names to nodes, so we keep the group's last leader there under a
        // made-up name.
        let last_leader_alias = format!("{LAST_LEADER}{}", group.suffix());
        if role == Role::Leader {
            topology.learn(last_leader_alias.clone(), node);
        }

        let leader = match (&pointers.leader, role) {
            // A leader need not name itself.
            (Some(_), Role::Leader) => named_leader.or(Some(node)),
            (Some(_), _) => named_leader,
            // The status names no leader, and only tells us that the node is up.
            (None, Role::Up) => None,
            // If nodes report only their role, assume that they follow the last known leader.
            (None, _) => topology.node_of(&last_leader_alias),
        };

        let seconds_behind = self.decimal(&pointers.seconds_behind);
        Some(Replica {
            group,
            role,
            epoch: self.integer(&pointers.epoch),
            leader,
            position: self.position(role),
            committed: self.integer(&pointers.committed),
            reported_delay: seconds_behind.map(|seconds| Micros((seconds * 1e6) as u64)),
        })
    }

    /// Returns the reported role. If the store reports none, we infer it from the leader that the
    /// replica names.
    fn role(&self, names_itself_as_leader: bool) -> Role {
        match self.text(&self.pointers.role) {
            Some(text) => role::parse(&text, &self.pointers.leader_roles),
            None if self.pointers.leader.is_none() => Role::Up,
            None if names_itself_as_leader => Role::Leader,
            None => Role::Follower,
        }
    }

    /// Returns the log indices, falling back to the lag.
    fn position(&self, role: Role) -> Position {
        let pointers = self.pointers;
        if pointers.committed.is_some()
            && let Some(applied) = self.integer(&pointers.applied)
        {
            // In some stores only the leader reports a commit index. Fall back to the applied
            // index, since applied entries are committed.
            let committed = self.integer(&pointers.committed).unwrap_or(applied);
            return Position::Log { applied, committed };
        }

        match self.decimal(&pointers.lag) {
            Some(lag) => Position::Lag(lag.ceil() as u64),
            None if pointers.lag.is_some() && role == Role::Leader => Position::Lag(0),
            None => Position::Unknown,
        }
    }

    /// Returns the text at a pointer; `None` only if the target has no such pointer.
    fn text(&self, pointer: &Option<String>) -> Option<String> {
        pointer.as_ref().map(|at| template::plain(&self.item.find(at)))
    }

    fn integer(&self, pointer: &Option<String>) -> Option<u64> {
        self.text(pointer)?.parse().ok()
    }

    /// Returns the number at a pointer, unless it is negative.
    fn decimal(&self, pointer: &Option<String>) -> Option<f64> {
        self.text(pointer)?.parse::<f64>().ok().filter(|value| *value >= 0.0)
    }
}

/// Returns the group that a string or a number names; `None` for `null` and the empty string.
fn group_named(name: &Json) -> Option<GroupId> {
    Some(GroupId::named(&template::plain(name))).filter(|group| !group.is_default())
}
