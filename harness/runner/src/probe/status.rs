//! Finds the status fields by comparing all nodes' responses.
//!
//! A name alone is not enough: `leader` may hold a node's name in one store, and `true` in another.
//! So we only take fields whose values agree on one leader, and use the names to break ties. For
//! example, if `is_leader` is true at n2 alone, it is the `role`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use splitbrain_history::operation::NodeId;
use splitbrain_record::Role;
use splitbrain_targets::description::Response;
use splitbrain_targets::role;

use super::fields::{self, is_named};

const LEADER_WORDS: [&str; 5] = ["lead", "primary", "master", "coordinator", "head"];
const MEASURE_WORDS: [&str; 5] = ["seconds", "time", "offset", "count", "changes"];
const ROLE_WORDS: [&str; 3] = ["role", "state", "mode"];

/// The keys whose values are counters, with words that stores use in their names.
const COUNTERS: [(&str, &[&str]); 3] =
    [("epoch", &["term", "epoch", "view"]), ("applied", &["applied"]), ("committed", &["commit"])];

/// Target keys and their values.
pub(super) type Keys = Vec<(&'static str, Json)>;

/// Every node's status at about the same time.
pub(super) struct Statuses<'a> {
    pub responses: BTreeMap<NodeId, Response>,
    /// Returns the node that a name, a number or an address refers to.
    pub node_of: &'a dyn Fn(&str) -> Option<NodeId>,
    /// The only node that accepted writes, if the others refused them.
    pub only_writer: Option<NodeId>,
}

impl Statuses<'_> {
    /// Returns the keys that describe the status, or `None` if it shows no leader.
    pub(super) fn keys(&self) -> Option<Keys> {
        let pointers = self.pointers();
        let role = pointers.iter().find_map(|at| Some((at, self.leader_by_role(at)?)));
        let known = role.map(|(_, leader)| leader).or(self.only_writer);

        let mut keys =
            pointers.iter().find_map(|at| self.leader_keys(at, known)).unwrap_or_default();
        keys.extend(role.map(|(at, _)| ("role", json!(at))));
        if keys.is_empty() {
            if pointers.iter().any(|at| self.all_lead(at)) {
                return Some(vec![("leaders", json!("many"))]);
            }
            keys = pointers.iter().find_map(|at| self.unusual_role(at))?;
        }

        for (key, words) in COUNTERS {
            let is_counter = |at: &&String| {
                is_named(at, words)
                    && self.values(at).all(|(_, value)| value.parse::<u64>().is_ok())
            };
            // `current_term` is a better guess than `last_term`, which is usually the log's.
            let is_log_counter = |at: &str| is_named(at, &["log", "last", "snap"]);
            let best =
                pointers.iter().filter(is_counter).min_by_key(|at| (is_log_counter(at), at.len()));
            keys.extend(best.map(|at| (key, json!(at))));
        }
        Some(keys)
    }

    /// Returns all nodes' fields, starting with the most promising names.
    fn pointers(&self) -> Vec<String> {
        let all: BTreeSet<String> = self.responses.values().flat_map(fields::pointers).collect();
        // A list usually describes the members, and a vote stays the same when its candidate loses.
        let is_in_list = |at: &str| at.split('/').any(|key| key.parse::<u32>().is_ok());
        let mut pointers: Vec<String> =
            all.into_iter().filter(|at| !is_in_list(at) && !is_named(at, &["vote"])).collect();
        pointers.sort_by_key(|at| {
            (!is_named(at, &LEADER_WORDS) && !is_named(at, &ROLE_WORDS), at.len())
        });
        pointers
    }

    fn values(&self, at: &str) -> impl Iterator<Item = (NodeId, String)> {
        self.responses.iter().map(move |(node, status)| (*node, fields::text(status, at)))
    }

    /// Returns the nodes that claim to lead, if this field is a role. Any flag may be true, so a
    /// flag also needs a fitting name, unless the writes have shown who leads.
    fn claimants(&self, at: &str) -> Vec<NodeId> {
        let trusts_flag = is_named(at, &LEADER_WORDS) || self.only_writer.is_some();
        let claims = self.values(at).filter(|(_, value)| {
            role::parse(value, &[]) == Role::Leader
                && (trusts_flag || !value.eq_ignore_ascii_case("true"))
        });
        claims.map(|(node, _)| node).collect()
    }

    fn leader_by_role(&self, at: &str) -> Option<NodeId> {
        let [leader] = self.claimants(at)[..] else { return None };
        self.only_writer.is_none_or(|writer| writer == leader).then_some(leader)
    }

    /// Returns the keys for a field in which all nodes name the same leader. If that leader is
    /// already `known`, it need not name itself.
    fn leader_keys(&self, at: &str, known: Option<NodeId>) -> Option<Keys> {
        let naming =
            self.values(at).filter(|(node, name)| !name.is_empty() || Some(*node) != known);
        let names: Vec<String> = naming.map(|(_, name)| name).collect();
        let first = names.first()?;

        // A term of 1 looks just like a leader named 1, and a seed node's address never changes.
        let is_unmistakable = known.is_none() && names.len() > 1 && first.parse::<u64>().is_err();
        // So does the time since the last message from the leader.
        if (!is_named(at, &LEADER_WORDS) && !is_unmistakable) || is_named(at, &MEASURE_WORDS) {
            return None;
        }

        let mut keys = vec![("leader", json!(at))];
        let by_name = (self.node_of)(first)
            .filter(|node| names.iter().all(|name| (self.node_of)(name) == Some(*node)));
        let leader = match self.owner_of_id(first) {
            Some((id, owner))
                if Some(owner) != by_name && names.iter().all(|name| name == first) =>
            {
                keys.push(("id", json!(id)));
                owner
            }
            _ => by_name?,
        };
        known.is_none_or(|known| known == leader).then_some(keys)
    }

    /// Finds the field in which each node reports an ID of its own, and the node that has `id`.
    fn owner_of_id(&self, id: &str) -> Option<(String, NodeId)> {
        self.pointers().into_iter().find_map(|at| {
            let owners: BTreeMap<String, NodeId> =
                self.values(&at).map(|(node, id)| (id, node)).collect();
            let is_id = is_named(&at, &["id", "name", "node", "self"])
                && !is_named(&at, &LEADER_WORDS)
                && owners.len() == self.responses.len();
            let owner = *owners.get(id)?;
            is_id.then_some((at, owner))
        })
    }

    fn all_lead(&self, at: &str) -> bool {
        let names_itself = |(node, name): (NodeId, String)| (self.node_of)(&name) == Some(node);
        let all_claim =
            self.claimants(at).len() == self.responses.len() && !is_named(at, &["has", "know"]);
        self.only_writer.is_none()
            && (all_claim || (is_named(at, &LEADER_WORDS) && self.values(at).all(names_itself)))
    }

    /// Returns the keys for a role in the store's own words, such as `active` at the only node that
    /// accepts writes, and `passive` at the others.
    fn unusual_role(&self, at: &str) -> Option<Keys> {
        let word = fields::text(&self.responses[&self.only_writer?], at);
        let is_unique = self.values(at).filter(|(_, value)| *value == word).count() == 1;
        let is_role = is_named(at, &ROLE_WORDS) || is_named(at, &LEADER_WORDS);
        (is_role && is_unique).then(|| vec![("role", json!(at)), ("leader-roles", json!([word]))])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the keys for three nodes, given each node's status by its number.
    fn keys(only_writer: Option<NodeId>, status: impl Fn(u16) -> Json) -> Json {
        let response = |node: NodeId| (node, Response::new(200, status(node.0).to_string()));
        let node_of = &|name: &str| name.trim_start_matches('n').parse().ok().map(NodeId);
        let statuses =
            Statuses { responses: NodeId::first(3).map(response).collect(), node_of, only_writer };
        statuses.keys().into_iter().flatten().collect()
    }

    #[test]
    fn a_flag_that_is_true_at_one_node_is_the_role() {
        let found = keys(None, |node| json!({ "is_leader": node == 2, "has_leader": true }));
        assert_eq!(found, json!({ "role": "/is_leader" }));
    }

    #[test]
    fn a_term_is_not_mistaken_for_the_leader() {
        let found = keys(None, |_| json!({ "term": 1, "leader_id": 3, "last_log_term": 1 }));
        assert_eq!(found, json!({ "leader": "/leader_id", "epoch": "/term" }));
    }

    #[test]
    fn a_leader_can_have_an_id_that_the_store_chose() {
        let found = keys(None, |node| json!({ "id": node - 1, "leader": 1 }));
        assert_eq!(found, json!({ "leader": "/leader", "id": "/id" }));
    }

    #[test]
    fn the_only_writer_shows_which_word_means_the_leader() {
        let status = |node| json!({ "mode": if node == 3 { "active" } else { "passive" } });
        assert_eq!(
            keys(Some(NodeId(3)), status),
            json!({ "role": "/mode", "leader-roles": ["active"] })
        );
        assert_eq!(keys(None, status), json!({}));
    }

    #[test]
    fn nodes_that_disagree_show_no_leader() {
        assert_eq!(
            keys(None, |node| json!({ "leader": if node == 1 { "n1" } else { "n2" } })),
            json!({})
        );
        assert_eq!(
            keys(None, |node| json!({ "leader": format!("n{node}") })),
            json!({ "leaders": "many" })
        );
    }
}
