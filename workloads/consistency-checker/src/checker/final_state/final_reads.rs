//! Selects the reads that show the final state of each key.
//!
//! The harness repeats the final local reads until the nodes agree, so only the last answer of each
//! node counts, and none from before the last write.
//! Under `eventual` and `regular`, ordinary final reads count as well:
//!
//! - after the last local reads of their key, because the nodes had converged by then;
//! - instead of local reads, if the history does not tell nodes apart, as in an imported one;
//! - instead of local reads under `regular`, where any read must be up to date.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::support::time::{begin, end};
use crate::history::level::{EVENTUAL, Level, REGULAR};
use crate::history::{History, Kind, Operation};
use crate::operation::{ClientId, Key, NodeId, Op};

/// The final state of all keys that have a final read.
pub(crate) struct FinalReads<'h> {
    /// By key, and by whether the key is the prefix of a set.
    pub(crate) keys: BTreeMap<(&'h str, bool), Replicas<'h>>,
    /// The nodes that must answer. Empty if the history has no final local reads.
    pub(crate) nodes: BTreeSet<NodeId>,
}

/// The final state of one key.
#[derive(Default)]
pub(crate) struct Replicas<'h> {
    /// Answered reads: those of the replicas in the order of the nodes, then the ordinary ones.
    pub(crate) reads: Vec<&'h Operation>,
    /// Why `reads` may not show every replica. If `None`, there is at least one read.
    pub(crate) incomplete: Option<String>,
}

#[derive(Default)]
struct LastReads<'h> {
    local: BTreeMap<NodeId, &'h Operation>,
    ordinary: BTreeMap<ClientId, &'h Operation>,
    /// The nodes that answered a local read as a replica, at any time.
    replicas: BTreeSet<NodeId>,
}

impl<'h> FinalReads<'h> {
    /// Selects the reads that decide whether a write is lost. Under `eventual` and `regular` it must be
    /// on some replica. Otherwise the last ordinary final read of its key must show it.
    pub(crate) fn for_durability(history: &'h History) -> Self {
        if convergent_level(history).is_some() {
            return FinalReads::of(history);
        }

        let mut keys = BTreeMap::new();
        for read in history.operations.iter().filter(|read| read.is_final && read.op.is_read()) {
            if read.reply().is_some() && !read.op.is_local() {
                let key = (read.op.key().as_str(), matches!(read.op, Op::List { .. }));
                keys.insert(key, Replicas { reads: vec![read], incomplete: None });
            }
        }
        FinalReads { keys, nodes: BTreeSet::new() }
    }

    /// Selects the reads that show what each replica holds.
    pub(crate) fn of(history: &'h History) -> Self {
        let level = convergent_level(history);
        let mut last: BTreeMap<(&str, bool), LastReads<'_>> = BTreeMap::new();
        let mut nodes = BTreeSet::new();
        let is_outdated = history.precedes_last_write();
        for read in history.operations.iter().filter(|read| read.is_final && read.op.is_read()) {
            let key = (read.op.key().as_str(), matches!(read.op, Op::List { .. }));
            if let Some(node) = read.node.filter(|_| read.op.is_local()) {
                let answers = last.entry(key).or_default();
                nodes.insert(node);
                let is_answered = read.reply().is_some() || read.outcome.is_no_replica();
                if is_answered && !is_outdated(read) {
                    answers.local.insert(node, read);
                }
            } else if level.is_some() && read.reply().is_some() {
                last.entry(key).or_default().ordinary.insert(read.client, read);
            }
        }
        for read in history.operations.iter().filter(|read| read.op.is_local()) {
            let key = (read.op.key().as_str(), matches!(read.op, Op::List { .. }));
            if let Some(answers) = last.get_mut(&key) {
                answers.replicas.extend(read.node.filter(|_| read.reply().is_some()));
            }
        }
        let is_eventual = level.is_some_and(|level| *level.spec == EVENTUAL);
        if !nodes.is_empty() {
            nodes.extend(history.header.client_nodes());
        } else if is_eventual && history.header.nodes > 1 {
            // An ordinary read may be stale, so it does not show what the other nodes hold.
            last.clear();
        }
        let select = |key: &str, last: LastReads<'h>| match nodes.is_empty() {
            false => last.of_nodes(key, &nodes),
            true => {
                let mut reads: Vec<&Operation> = last.ordinary.into_values().collect();
                reads.sort_unstable_by_key(|read| read.id);
                // Only in an imported history can each client stand for another replica.
                let keeps_all = is_eventual && history.header.nodes == 0;
                reads.drain(..if keeps_all { 0 } else { reads.len() - 1 });
                Replicas { reads, incomplete: None }
            }
        };
        let keys = last.into_iter().map(|(key, last)| (key, select(key.0, last))).collect();
        FinalReads { keys, nodes }
    }

    /// Returns the reads of all replicas of a key, or the reason why they are not known.
    pub(crate) fn of_key(&self, key: &'h str, is_set: bool) -> Result<&[&'h Operation], String> {
        match self.keys.get(&(key, is_set)) {
            Some(Replicas { reads, incomplete: None }) => Ok(reads),
            Some(Replicas { incomplete: Some(why), .. }) => Err(why.clone()),
            None if self.keys.is_empty() => Err("no final read shows what the nodes hold".into()),
            None => Err(format!("no final read of {key} was answered")),
        }
    }
}

/// Returns `eventual` or `regular`, if the final state is judged by one of them.
fn convergent_level(history: &History) -> Option<Level> {
    let of_kind = match history.header.kind {
        // A linearizable counter is regular too, and need not offer local reads.
        Kind::CounterWithoutSums => Some(REGULAR.level()),
        Kind::Siblings => Some(EVENTUAL.level()),
        _ => None,
    };
    history.header.consistency.filter(Level::is_convergent).or(of_kind)
}

impl<'h> LastReads<'h> {
    fn of_nodes(self, key: &str, nodes: &BTreeSet<NodeId>) -> Replicas<'h> {
        let silent = nodes.iter().find(|node| !self.local.contains_key(node));
        let denies =
            |node: &&NodeId| self.local.get(*node).is_some_and(|read| read.outcome.is_no_replica());
        let former = self.replicas.iter().find(denies);
        let mut reads: Vec<&Operation> =
            self.local.into_values().filter(|read| read.reply().is_some()).collect();
        let incomplete = match silent {
            Some(node) => Some(format!(
                "there is no final local read of {key} from {node}, so it cannot be compared"
            )),
            None if reads.is_empty() => Some(format!("no node says that it is a replica of {key}")),
            None => former.map(|node| {
                format!("{node} answered a local read of {key}, but at the end says that it is not a replica")
            }),
        };
        if let Some(converged) = reads.iter().map(|read| end(read)).max() {
            reads.extend(self.ordinary.into_values().filter(|read| begin(read) > converged));
        }
        Replicas { reads, incomplete }
    }
}

/// How a final read ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FinalOutcome {
    /// With an answer.
    Answered,
    /// With a definite failure.
    Failed,
    /// Without an answer. In Jepsen, a new process then takes the place of its client.
    Unknown,
}

/// Finds the clients of an imported history, each of which stands for a node, that got no answer to a final
/// read and did not repeat it.
#[derive(Default)]
pub struct UnansweredFinals {
    /// The rank of each client by its first operation.
    ranks: BTreeMap<ClientId, usize>,
    /// For each such read: its key, its client, and the least rank of a client that may repeat it instead.
    reads: Vec<(Option<Key>, ClientId, Option<usize>)>,
}

impl UnansweredFinals {
    /// Records the next operation. `read` is its key and its outcome, if it is a final read.
    pub fn record(&mut self, client: ClientId, read: Option<(Option<&Key>, FinalOutcome)>) {
        let clients = self.ranks.len();
        let rank = *self.ranks.entry(client).or_insert(clients);
        let Some((key, outcome)) = read else { return };

        let repeated = self.reads.iter().position(|(other_key, other, successors)| {
            other_key.as_ref() == key
                && (*other == client || successors.is_some_and(|first| rank >= first))
        });
        if let Some(index) = repeated {
            self.reads.remove(index);
        }

        if outcome != FinalOutcome::Answered {
            let successors = (outcome == FinalOutcome::Unknown).then_some(self.ranks.len());
            self.reads.push((key.cloned(), client, successors));
        }
    }

    /// Returns why the final reads do not show every node, if they do not.
    pub fn doubt(&self) -> Option<String> {
        let (_, client, _) = self.reads.first()?;
        Some(format!(
            "the final read of {client} got no answer, so its node may not have converged"
        ))
    }
}
