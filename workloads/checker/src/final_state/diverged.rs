//! Finds the keys whose replicas still differ at the end. A write that one of those replicas holds
//! is not lost.
//!
//! For example, if the leader ends with `x=1` but n3 holds the later `x=2`, that write is not gone.
//! The history still fails, because [`super::agreement`] reports the divergence. If all replicas
//! held `x=2`, nothing else might fail, so the ordinary read alone decides.

use std::collections::BTreeMap;

use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Operation};

use super::agreement::agree;
use super::final_reads::{ObjectId, final_reads};

/// An object's last ordinary final read, and what each node held while such reads returned the same
/// data.
struct Copies<'h> {
    served: &'h Operation,
    held: BTreeMap<Option<NodeId>, &'h Operation>,
}

/// Returns the nodes' last local reads, for each object on which those reads differ.
pub(crate) fn diverged_replicas(history: &History) -> BTreeMap<ObjectId<'_>, Vec<&Operation>> {
    let mut objects: BTreeMap<ObjectId<'_>, Copies<'_>> = BTreeMap::new();
    for read in final_reads(history).filter(|read| read.reply().is_some()) {
        let object = ObjectId::for_operation(read);
        let known = objects.get_mut(&object);

        if read.op.is_local() {
            if let Some(copies) = known {
                copies.held.insert(read.node, read);
            }
        } else if known.is_none_or(|copies| !agree(copies.served, read)) {
            // Whatever changed the data, such as the final restart, may have changed the copies too.
            objects.insert(object, Copies { served: read, held: BTreeMap::new() });
        }
    }

    let mut diverged = BTreeMap::new();
    for (object, copies) in objects {
        let reads: Vec<&Operation> = copies.held.into_values().collect();
        if reads.iter().any(|read| !agree(reads[0], read)) {
            diverged.insert(object, reads);
        }
    }
    diverged
}

/// Returns whether the replicas differ in the data that `read` covers. If so, that read alone cannot
/// prove a loss. This scans the history.
pub(crate) fn has_diverged(history: &History, read: &Operation) -> bool {
    read.is_final() && diverged_replicas(history).contains_key(&ObjectId::for_operation(read))
}
