//! Finds the lost updates that need no search for version orders.
//!
//! An update is a transaction that reads an object and also writes it. For example, if T1 and T2
//! both read `x=1`, and then write `x=2` and `x=3`, whichever came second overwrote a value that it
//! never saw.

use splitbrain_history::verdict::AnomalyKind;

use super::graph::{Dependency, Step};
use super::objects::{Node, Transactions, Version};
use super::{Cycle, Holds};

/// Checks that no two transactions read the same version and then both wrote its object. The result
/// is unknown if it depends on the version orders whether an update was lost.
pub(super) fn check(txns: &Transactions<'_>) -> Holds {
    let positions = txns.positions();
    let mut is_undecided = false;

    for node in 0..txns.is_included.len() as Node {
        for read in txns.reads.get(node) {
            match check_append_after_read(txns, &positions, node, *read) {
                Holds::Yes => {}
                Holds::Unknown => is_undecided = true,
                refuted @ Holds::No(_) => return refuted,
            }
        }
    }

    for version in 0..txns.versions.len() as Version {
        if let [first, second, ..] = updates_of(txns, &positions, version)[..] {
            return lost_update(txns, first, second);
        }
        is_undecided |= depends_on_version_order(txns, version);
    }

    if is_undecided { Holds::Unknown } else { Holds::Yes }
}

/// Checks one read for a lost update: if the transaction `node` read a list up to the version
/// `read` and then appended to it, its element must directly follow that version. Any other read
/// passes. `positions` holds each version's index in its object's version order.
fn check_append_after_read(
    txns: &Transactions<'_>,
    positions: &[usize],
    node: Node,
    read: Version,
) -> Holds {
    let list = txns.object_of(read);
    if !list.is_list || list.is_incompatible {
        return Holds::Yes;
    }
    let Some(appended) = txns.first_write(node, txns.object_index(read)) else { return Holds::Yes };

    // The elements from position `list.known` on were never read, so their order is unknown. If
    // only those elements follow the read, another transaction's element may have come before the
    // append.
    let after_read = positions[read as usize] + 1;
    if after_read >= list.known {
        let unread = &list.order[after_read..];
        let has_other_writer = unread.iter().any(|element| txns.writer(*element) != node);
        return if has_other_writer { Holds::Unknown } else { Holds::Yes };
    }

    // The update is lost if another transaction's element lies between the read and the append. An
    // append before the read does not count.
    let missed = list.order[after_read];
    if txns.writer(missed) != node && positions[appended as usize] > after_read {
        return lost_update(txns, missed, appended);
    }
    Holds::Yes
}

/// Returns the versions that a version's readers wrote to the same object, in version order.
fn updates_of(txns: &Transactions<'_>, positions: &[usize], version: Version) -> Vec<Version> {
    let object = txns.object_index(version);
    let readers = txns.readers.get(version).iter();
    let mut updates: Vec<Version> =
        readers.filter_map(|reader| txns.first_write(*reader, object)).collect();

    updates.sort_unstable_by_key(|update| positions[*update as usize]);
    updates.dedup();
    updates
}

/// Returns whether a register version has an update, and the register has more than one write. In
/// that case, we don't know whether a blind write came in between, or whether the loss-free orders
/// of several registers are compatible.
fn depends_on_version_order(txns: &Transactions<'_>, version: Version) -> bool {
    let object = txns.object_of(version);
    if object.is_list || object.order.len() <= 2 {
        return false;
    }

    let mut readers = txns.readers.get(version).iter();
    let update = readers.find_map(|reader| txns.first_write(*reader, txns.object_index(version)));
    update.is_some_and(|update| update != version)
}

/// Returns the refutation in which the writer of `later` did not see `missed`, and wrote after it.
fn lost_update(txns: &Transactions<'_>, missed: Version, later: Version) -> Holds {
    let first = txns.writer(missed);
    let second = txns.writer(later);
    let steps = vec![
        Step { from: second, to: first, how: Dependency::Rw(missed) },
        Step { from: first, to: second, how: Dependency::Ww(later) },
    ];
    Holds::No(Cycle { steps, ..Cycle::named(AnomalyKind::LostUpdate) })
}
