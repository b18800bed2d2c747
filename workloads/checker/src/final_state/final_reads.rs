//! Selects the reads that show each key's final state.
//!
//! The harness repeats the final local reads until the nodes agree, so only each node's last
//! response counts, and only if it came after the last write. For example, if n2 first returns
//! `x=1`, then catches up and returns `x=2`, we only use the second read.
//!
//! Under `eventual` and `regular`, ordinary final reads count too:
//!
//! - after their key's last local reads, because the nodes had converged by then;
//! - instead of local reads, if the history does not distinguish nodes (an imported history, for
//!   example);
//! - instead of local reads under `regular`, where every read must be up to date.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::level::{EVENTUAL, Level, REGULAR};
use splitbrain_history::operation::{ClientId, Key, NodeId, Op, Reply, StepReply};
use splitbrain_history::{History, Kind, Operation};

use crate::listings::is_lookup;
use crate::support::Undecidable;
use crate::support::diverged::diverged_replicas;
use crate::support::time::{begin, end};

/// The final state of all keys that have a final read.
pub(crate) struct FinalReads<'h> {
    pub(crate) keys: BTreeMap<ObjectId<'h>, Replicas<'h>>,
    /// The nodes that must respond. Empty if the history has no final local reads.
    pub(crate) nodes: BTreeSet<NodeId>,
}

/// The object that a read covers: a single key, or all keys in a set.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectId<'h> {
    pub(crate) key: &'h str,
    /// Whether `key` is a set's prefix.
    pub(crate) is_set: bool,
}

impl<'h> ObjectId<'h> {
    pub(crate) fn for_operation(operation: &'h Operation) -> Self {
        let is_set = matches!(operation.op, Op::List { .. });
        ObjectId { key: operation.op.key().as_str(), is_set }
    }

    /// Returns every object that a read covers. A transaction can read several keys.
    fn all_of(read: &'h Operation) -> Vec<Self> {
        let Op::Transaction(transaction) = &read.op else { return vec![Self::for_operation(read)] };
        transaction
            .then
            .iter()
            .map(|step| ObjectId { key: step.key().as_str(), is_set: false })
            .collect()
    }
}

/// One key's final state.
#[derive(Default)]
pub(crate) struct Replicas<'h> {
    /// The successful reads: first the replicas' local reads in node order, then the ordinary
    /// reads.
    pub(crate) reads: Vec<&'h Operation>,
    /// Why `reads` may not show every replica. If `None`, there is at least one read.
    pub(crate) incomplete: Option<Undecidable>,
}

/// The last final reads of one key that got a response: one local read per node, and one ordinary
/// read per client.
#[derive(Default)]
struct LastReads<'h> {
    local: BTreeMap<NodeId, &'h Operation>,
    ordinary: BTreeMap<ClientId, &'h Operation>,
    /// The nodes that ever responded to a local read as a replica.
    replicas: BTreeSet<NodeId>,
}

impl<'h> FinalReads<'h> {
    /// Selects the reads that decide whether a write is lost. Under `eventual` and `regular`, the
    /// write must be on some replica. Otherwise, its key's last ordinary final read must show it,
    /// or one of its [`diverged_replicas`].
    pub(crate) fn for_durability(history: &'h History) -> Self {
        if convergent_level(history).is_some() {
            return FinalReads::for_replicas(history);
        }

        let is_outdated = history.is_superseded_final_read();
        let mut keys = BTreeMap::new();
        for read in final_reads(history) {
            if read.reply().is_some() && !read.op.is_local() && !is_outdated(read) {
                for object in ObjectId::all_of(read) {
                    keys.insert(object, Replicas { reads: vec![read], incomplete: None });
                }
            }
        }

        for copies in diverged_replicas(history).into_values() {
            if let Some(replicas) = keys.get_mut(&ObjectId::for_operation(copies[0])) {
                replicas.reads.splice(..0, copies);
            }
        }
        FinalReads { keys, nodes: BTreeSet::new() }
    }

    /// Selects the reads that show what each replica holds.
    pub(crate) fn for_replicas(history: &'h History) -> Self {
        let level = convergent_level(history);
        let is_eventual = level.is_some_and(|level| *level.spec == EVENTUAL);

        let mut nodes: BTreeSet<NodeId> = final_reads(history).filter_map(local_node).collect();
        if !nodes.is_empty() {
            nodes.extend(history.header.client_nodes());
        } else if is_eventual && history.header.nodes > 1 {
            // An ordinary read may be stale, so it does not show what the other nodes hold.
            return FinalReads { keys: BTreeMap::new(), nodes };
        }

        // Only in an imported history can each client stand in for a different replica.
        let are_clients_replicas = history.header.nodes == 0 && (is_eventual || level.is_none());
        let mut keys = BTreeMap::new();
        for (object, last) in last_reads(history, level.is_some() || are_clients_replicas) {
            let replicas = if nodes.is_empty() {
                last.select_ordinary(are_clients_replicas)
            } else {
                last.select_local(object.key, &nodes)
            };
            keys.insert(object, replicas);
        }
        FinalReads { keys, nodes }
    }

    /// Returns the reads from all replicas for a key, or the reason why we don't have them.
    pub(crate) fn reads_of(&self, key: &'h str) -> Result<&[&'h Operation], Undecidable> {
        self.reads_of_object(ObjectId { key, is_set: false })
    }

    /// Like [`FinalReads::reads_of`], for a key or a set.
    pub(crate) fn reads_of_object(
        &self,
        object: ObjectId<'h>,
    ) -> Result<&[&'h Operation], Undecidable> {
        match self.keys.get(&object) {
            Some(Replicas { reads, incomplete: None }) => Ok(reads),
            Some(Replicas { incomplete: Some(why), .. }) => Err(why.clone()),
            None if self.keys.is_empty() => Err(Undecidable::NoFinalReads),
            None => Err(Undecidable::NoFinalRead(object.key.to_string())),
        }
    }
}

/// Returns what a read-only transaction found for a key; `None` for any other operation.
pub(super) fn result_for<'h>(read: &'h Operation, key: &str) -> Option<&'h StepReply> {
    let (Op::Transaction(transaction), Reply::Transacted { results, .. }) =
        (&read.op, read.reply()?)
    else {
        return None;
    };
    results.get(transaction.then.iter().rposition(|step| step.key().as_str() == key)?)
}

fn final_reads(history: &History) -> impl Iterator<Item = &Operation> {
    let reads = history.operations.iter().filter(|read| read.is_final() && read.op.is_read());
    // A lookup reads one element, and not the whole set.
    reads.filter(|read| !is_lookup(history, read))
}

/// Returns the node that a local read asked; `None` for any other operation.
fn local_node(read: &Operation) -> Option<NodeId> {
    if read.op.is_local() { read.node } else { None }
}

/// For each key, collects each node's last final local read and, if `with_ordinary` is set, each
/// client's last ordinary final read. A local read asks one node for its own data; all other reads
/// are ordinary. Also notes which nodes acted as replicas of the key.
fn last_reads(history: &History, with_ordinary: bool) -> BTreeMap<ObjectId<'_>, LastReads<'_>> {
    // If keys were rewritten after some final reads, those reads no longer show the final state.
    let is_outdated = history.precedes_last_write();
    let is_superseded = history.is_superseded_final_read();
    let mut last: BTreeMap<ObjectId<'_>, LastReads<'_>> = BTreeMap::new();
    for read in final_reads(history) {
        let object = ObjectId::for_operation(read);
        if let Some(node) = local_node(read) {
            // Add an entry for the key even if there is no response, so that we notice the missing
            // response.
            let answers = last.entry(object).or_default();
            // "I am not a replica of this key" is recorded as a failure, but still counts as a
            // response.
            let is_answered = read.reply().is_some() || read.outcome.is_no_replica();
            if is_answered && !is_outdated(read) {
                answers.local.insert(node, read);
            }
        } else if with_ordinary && read.reply().is_some() && !is_superseded(read) {
            for object in ObjectId::all_of(read) {
                last.entry(object).or_default().ordinary.insert(read.client, read);
            }
        }
    }

    // If a node responded to any local read of a key, final or not, it was a replica of that key.
    for read in history.operations.iter().filter(|read| read.reply().is_some()) {
        if let Some(node) = local_node(read)
            && let Some(answers) = last.get_mut(&ObjectId::for_operation(read))
        {
            answers.replicas.insert(node);
        }
    }
    last
}

/// Returns `eventual` or `regular`, if the final state is judged at either level.
fn convergent_level(history: &History) -> Option<Level> {
    let by_kind = match history.header.kind {
        // A linearizable counter is regular too, and need not offer local reads.
        Kind::CounterWithoutSums => Some(REGULAR.level()),
        Kind::Siblings => Some(EVENTUAL.level()),
        _ => None,
    };
    history.header.consistency.filter(Level::is_convergent).or(by_kind)
}

impl<'h> LastReads<'h> {
    /// Selects the last ordinary read, or each client's last ordinary read if
    /// `are_clients_replicas`.
    fn select_ordinary(self, are_clients_replicas: bool) -> Replicas<'h> {
        let mut reads: Vec<&Operation> = self.ordinary.into_values().collect();
        reads.sort_unstable_by_key(|read| read.id);
        if !are_clients_replicas {
            reads.drain(..reads.len() - 1);
        }
        Replicas { reads, incomplete: None }
    }

    /// Selects the successful local reads, and the ordinary reads that began after all of them
    /// ended.
    fn select_local(self, key: &str, nodes: &BTreeSet<NodeId>) -> Replicas<'h> {
        let incomplete = self.why_incomplete(key, nodes);

        let mut reads: Vec<&Operation> =
            self.local.into_values().filter(|read| read.reply().is_some()).collect();
        if let Some(converged) = reads.iter().map(|read| end(read)).max() {
            reads.extend(self.ordinary.into_values().filter(|read| begin(read) > converged));
        }
        Replicas { reads, incomplete }
    }

    /// If the local reads may not cover every replica of `key`, returns the reason.
    fn why_incomplete(&self, key: &str, nodes: &BTreeSet<NodeId>) -> Option<Undecidable> {
        if let Some(node) = nodes.iter().find(|node| !self.local.contains_key(node)) {
            return Some(Undecidable::NoLocalRead { key: key.to_string(), node: *node });
        }
        if self.local.values().all(|read| read.reply().is_none()) {
            return Some(Undecidable::NoReplica(key.to_string()));
        }

        let denies =
            |node: &&NodeId| self.local.get(*node).is_some_and(|read| read.outcome.is_no_replica());
        let node = self.replicas.iter().find(denies)?;
        Some(Undecidable::FormerReplica { key: key.to_string(), node: *node })
    }
}

/// How a final read ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FinalOutcome {
    /// The read got a response.
    Answered,
    /// The read definitely failed.
    Failed,
    /// The read got no response. In Jepsen, a new process then replaces its client.
    Unknown,
}

/// Finds the clients in an imported history that got no response to a final read, and did not
/// repeat the read. This matters because each client stands in for a node.
#[derive(Default)]
pub struct UnansweredFinals {
    /// Each client's rank, in order of first operation.
    ranks: BTreeMap<ClientId, usize>,
    reads: Vec<UnansweredRead>,
}

/// A final read that got no response, and hasn't been repeated yet.
struct UnansweredRead {
    key: Option<Key>,
    client: ClientId,
    /// The lowest rank that another client needs to repeat the read on this client's behalf.
    first_successor: Option<usize>,
}

impl UnansweredFinals {
    /// Records the next operation. If it is a final read, `read` holds its key and outcome.
    pub fn record(&mut self, client: ClientId, read: Option<(Option<&Key>, FinalOutcome)>) {
        let clients = self.ranks.len();
        let rank = *self.ranks.entry(client).or_insert(clients);
        let Some((key, outcome)) = read else { return };

        let repeated = self.reads.iter().position(|earlier| {
            let is_successor = earlier.first_successor.is_some_and(|first| rank >= first);
            earlier.key.as_ref() == key && (earlier.client == client || is_successor)
        });
        if let Some(index) = repeated {
            self.reads.remove(index);
        }

        let first_successor = match outcome {
            FinalOutcome::Answered => return,
            FinalOutcome::Failed => None,
            FinalOutcome::Unknown => Some(self.ranks.len()),
        };
        self.reads.push(UnansweredRead { key: key.cloned(), client, first_successor });
    }

    /// If the final reads do not cover every node, returns the reason.
    pub fn doubt(&self) -> Option<String> {
        let client = self.reads.first()?.client;
        Some(format!(
            "the final read of {client} got no response, so its node may not have converged"
        ))
    }
}
