//! Reads the elements of a set by their keys. A list returns only values, so it does not show whether the
//! store keeps each under its own key.
//!
//! The load makes no such read, so the preflight finds out how the healthy store answers one.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use splitbrain_reports::record::{KeyReads, ProbeScope, Purpose};
use splitbrain_workloads::history::{History, Kind};
use splitbrain_workloads::operation::{
    Consistency, Key, NodeId, Op, OpKind, Outcome, Reason, Reply, Value,
};
use splitbrain_workloads::workload::WorkloadSpec;
use tokio::time::Instant;

use super::requirements::{Goal, Refusals, Requirement, refusal};
use crate::run::ActiveRun;

/// The default of `key-reads`. It keeps the audit of a long run short.
const LIMIT: u32 = 5_000;

/// How long the preflight repeats a read that gets only errors, as from a message queue.
const ERROR_PATIENCE: Duration = Duration::from_secs(1);

/// The pause before the preflight repeats a read.
const PAUSE: Duration = Duration::from_millis(50);

/// The levels at which some node returned an element before the load.
pub(in crate::run) type ReadableLevels = HashMap<Consistency, Readers>;

/// How the healthy nodes answered a read of an element.
#[derive(Clone, Default)]
pub(in crate::run) struct Readers {
    /// The nodes that served it.
    nodes: BTreeSet<NodeId>,
    /// The refusals of the others.
    refusals: BTreeSet<Reason>,
}

impl ActiveRun<'_> {
    /// Finds out at which levels a key can be read, given the last write of the preflight.
    pub(in crate::run) async fn try_key_reads(&self, write: Option<(Key, Value)>) {
        let description = self.target.description();
        let may_read = description.client.driver.is_some()
            || description.client.http.contains_key(&OpKind::Read);
        let is_set = self.plan.workload.kind() == Kind::Set;
        if !may_read || !is_set || self.plan.purpose != Purpose::Test {
            return;
        }

        let mut levels = ReadableLevels::new();
        if let Some((key, value)) = write {
            let mut candidates = vec![Consistency::Linearizable];
            if self.target.reads_locally() {
                candidates.push(Consistency::Local);
            }

            for consistency in candidates {
                let read = Op::Read { key: key.clone(), consistency };
                if let Some(readers) = self.await_value(&read, value).await {
                    levels.insert(consistency, readers);
                }
            }
        }
        *self.readable_levels.lock() = Some(levels);
    }

    /// Sends a read to all nodes, in rounds, until one returns `value`. Returns which nodes served the read
    /// in that round and how the others refused it, or `None` if time is up.
    async fn await_value(&self, read: &Op, value: Value) -> Option<Readers> {
        let began = Instant::now();
        loop {
            let mut readers = Readers::default();
            let mut is_found = false;
            for node in self.target.client_nodes() {
                match self.clients.direct(node).call(read).await {
                    Outcome::Ok(reply) => {
                        readers.nodes.insert(node);
                        is_found |= reply == Reply::Read(Some(value));
                    }
                    // A node without a replica of the key neither serves nor refuses a local read.
                    other if other.is_no_replica() && read.is_local() => {}
                    other => readers.refusals.extend(refusal(&other).cloned()),
                }
            }
            if is_found {
                return Some(readers);
            }

            // A node that serves the read may still receive the value, so it gets more time than errors do.
            let may_be_late = !readers.nodes.is_empty();
            let patience = if may_be_late { self.settle_timeout() } else { ERROR_PATIENCE };
            if began.elapsed() >= patience {
                return None;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The workload `set` writes each element to a key of its own, and its final reads list only the
    /// values. Returns the requirements that each listed element can also be read by its key, and for the
    /// report which reads are left out. Of a list with more than `key-reads` elements, only a sample is
    /// read.
    ///
    /// Returns `None` for other workloads, and if the preflight has not tried reads by key.
    pub(super) fn key_reads(&self, history: &History) -> Option<(Vec<Requirement>, KeyReads)> {
        let WorkloadSpec::Set(set) = &self.plan.workload else { return None };
        let limit = set.key_reads.unwrap_or(LIMIT);
        // For each level of consistency at which the preflight could read a key: the nodes that served it.
        let readers_by_level = self.readable_levels.lock().clone()?;
        let key_of: HashMap<Value, &Key> =
            writes(history).map(|(key, value)| (value, key)).collect();

        let mut requirements = Vec::new();
        let mut left_out = KeyReads::default();
        for list in self.final_lists(history) {
            let Some(readers) = readers_by_level.get(&list.consistency) else {
                left_out.is_unsupported = true;
                continue;
            };
            if list.values.len() > limit as usize {
                left_out.limit = Some(limit);
            }

            // A place is a certain node, or any node. It may refuse as healthy nodes did in the preflight.
            // That meets the requirement although nothing was read, so the report must mention it.
            let places = self.where_to_read(&list, readers);
            let may_be_refused = places.iter().any(|(_, refusals)| !refusals.are_excluded());
            left_out.is_unsupported |= may_be_refused;

            for &key in evenly_spaced(list.values, limit).filter_map(|value| key_of.get(value)) {
                for (scope, refusals) in places.iter().cloned() {
                    let example = Op::Read { key: key.clone(), consistency: list.consistency };
                    requirements.push(Requirement { example, goal: Goal::Served(scope), refusals });
                }
            }
        }
        Some((requirements, left_out))
    }

    /// Returns who must answer the reads of a list's elements, and how each may refuse.
    fn where_to_read(&self, list: &FinalList, readers: &Readers) -> Vec<(ProbeScope, Refusals)> {
        let at = |node| (ProbeScope::Node(node), Refusals::Usual(readers.refusals.clone()));
        if let ProbeScope::Node(node) = list.scope {
            return vec![at(node)];
        }

        // A single reader was the leader, and may no longer be. The judge names the others, unless they
        // answered the list.
        let at_leader = (ProbeScope::Key, Refusals::Usual(BTreeSet::new()));
        if readers.nodes.len() < 2 && list.nodes.len() < 2 {
            return vec![at_leader];
        }

        let mut places: Vec<_> = self.target.client_nodes().into_iter().map(at).collect();
        let may_all_refuse = !readers.refusals.is_empty();
        if may_all_refuse {
            places.push(at_leader);
        }
        places
    }

    /// Returns the last final list of each replica, and the ordinary one. Without one leader, each node has its
    /// own ordinary list too.
    fn final_lists<'a>(&self, history: &'a History) -> Vec<FinalList<'a>> {
        let has_one_leader = self.target.description().general.leaders.is_one();

        let mut lists = BTreeMap::<_, FinalList>::new();
        for list in history.operations.iter().filter(|operation| operation.is_final) {
            let Op::List { prefix, consistency } = &list.op else { continue };
            let Some(Reply::Listed(values)) = list.reply() else { continue };
            let scope = match list.node {
                Some(node) if list.op.is_local() || !has_one_leader => ProbeScope::Node(node),
                _ => ProbeScope::Key,
            };

            // An ordinary read can repair a replica, so the local ones come first.
            let order = (!list.op.is_local(), scope, prefix);
            let mut nodes = lists.remove(&order).map(|earlier| earlier.nodes).unwrap_or_default();
            nodes.extend(list.node);
            lists.insert(order, FinalList { scope, consistency: *consistency, values, nodes });
        }
        lists.into_values().collect()
    }
}

/// The last answer to a final list of a set.
struct FinalList<'a> {
    /// The node whose own list it is, or [`ProbeScope::Key`] for the list of the whole cluster.
    scope: ProbeScope,
    consistency: Consistency,
    values: &'a [Value],
    /// The nodes that answered this request at any attempt.
    nodes: BTreeSet<NodeId>,
}

/// Returns the value that the load has written to each key of a set.
pub(super) fn by_key(history: &History) -> HashMap<Key, Value> {
    writes(history).map(|(key, value)| (key.clone(), value)).collect()
}

fn writes(history: &History) -> impl Iterator<Item = (&Key, Value)> {
    history.operations.iter().filter_map(|operation| match &operation.op {
        Op::Write { key, value } => Some((key, *value)),
        _ => None,
    })
}

fn evenly_spaced(values: &[Value], limit: u32) -> impl Iterator<Item = &Value> {
    let count = values.len().min(limit as usize);
    (0..count).map(move |index| &values[index * values.len() / count])
}
