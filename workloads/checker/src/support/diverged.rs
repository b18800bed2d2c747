//! Finds the keys whose replicas still differ at the end. A write that one of those replicas holds
//! is not lost.
//!
//! For example, if the leader ends with `x=1` but n3 holds the later `x=2`, that write is not gone.
//! The history still fails, because [`crate::final_state::agreement`] reports the divergence. If all replicas
//! held `x=2`, nothing else might fail, so the ordinary read alone decides.

use std::collections::BTreeMap;

use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Operation};

/// A key's last ordinary final read, and what each node held while such reads returned the same
/// data.
struct Copies<'h> {
    served: &'h Operation,
    held: BTreeMap<Option<NodeId>, &'h Operation>,
}

/// Returns the nodes' last local reads, for each key on which those reads differ.
pub(crate) fn diverged_replicas(history: &History) -> BTreeMap<&str, Vec<&Operation>> {
    let mut keys: BTreeMap<&str, Copies<'_>> = BTreeMap::new();
    let finals = history.operations.iter().filter(|read| read.is_final() && read.op.is_read());
    for read in finals.filter(|read| read.reply().is_some()) {
        let key = read.op.key().as_str();
        let known = keys.get_mut(&key);

        if read.op.is_local() {
            if let Some(copies) = known {
                copies.held.insert(read.node, read);
            }
        } else if known.is_none_or(|copies| !agree(copies.served, read)) {
            // Whatever changed the data, such as the final restart, may have changed the copies too.
            keys.insert(key, Copies { served: read, held: BTreeMap::new() });
        }
    }

    let mut diverged = BTreeMap::new();
    for (key, copies) in keys {
        let reads: Vec<&Operation> = copies.held.into_values().collect();
        if reads.iter().any(|read| !agree(reads[0], read)) {
            diverged.insert(key, reads);
        }
    }
    diverged
}

/// Returns whether the replicas differ in the data that `read` covers. If so, that read alone cannot
/// prove a loss. This scans the history.
pub(crate) fn has_diverged(history: &History, read: &Operation) -> bool {
    read.is_final() && diverged_replicas(history).contains_key(read.op.key().as_str())
}

/// Returns whether two successful reads show the same data.
pub(crate) fn agree(read: &Operation, other: &Operation) -> bool {
    let replies = read.reply().zip(other.reply());
    replies.is_some_and(|(first, second)| first.has_same_data(second, &read.op))
}
