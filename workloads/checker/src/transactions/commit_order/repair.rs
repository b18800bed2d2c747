//! Decides causal convergence by repairing a commit order, at a cost that does not depend on the
//! number of sessions. Jepsen starts a new session after each timeout, so there can be thousands.
//!
//! We sort the transactions by the dependencies found so far, and otherwise by invocation. A read
//! can only be wrong in this order if another write to its object lies between the writer and the
//! reader. So we search the reader's causal past only that far back:
//!
//! ```text
//!   T1 writes x=1     T2 writes x=2     T3 reads x=1
//!                     |<---- searched ---->|
//! ```
//!
//! If the search reaches T2, then T2 must commit before T1. We add that dependency and sort again.
//! In the end, either the order explains every read, or the dependencies have a cycle.

use super::{CommitOrder, Stop, by_source, topological_order};
use crate::support::rows::Rows;
use crate::transactions::graph::Step;
use crate::transactions::objects::{NO_TRANSACTION, Node, Version};

/// Infers enough dependencies from the causal `past` to decide the level: together with the direct
/// ones, they have a cycle if and only if it is violated. Returns `None` once it has visited more
/// than `work_max` dependencies.
pub(super) fn infer(
    constraints: &CommitOrder<'_, '_>,
    past: &Rows<Step>,
    work_max: usize,
) -> Result<Option<Vec<Step>>, Stop> {
    let transactions = constraints.transactions;
    let past_steps = (0..past.len() as Node).flat_map(|node| past.get(node));
    let mut search = Search {
        constraints,
        predecessors: Rows::collect(past.len(), past_steps.map(|step| (step.to, step.from))),
        places: vec![0; past.len()],
        last_visits: vec![None; past.len()],
        stack: Vec::new(),
        steps: constraints.steps.clone(),
        work: 0,
    };

    // The direct dependencies imply `past`, so each of these orders also respects it.
    while let Some(order) = topological_order(&by_source(transactions, &search.steps)) {
        let known = search.steps.len();
        search.start_round(&order);

        for (version, floor) in (0..).zip(next_writes(constraints, &order)) {
            // Only check the time limit occasionally.
            if version % 1024 == 0 && transactions.budget.is_time_over() {
                return Err(Stop::TimeOver);
            }
            if search.work > work_max {
                return Ok(None);
            }
            search.infer_for_version(version, floor)?;
        }

        if search.steps.len() == known {
            break;
        }
    }
    Ok(Some(search.steps.split_off(constraints.steps.len())))
}

/// Returns, for each version, the place in `order` of the next transaction that writes its object,
/// or the length of `order` if there is none.
fn next_writes(constraints: &CommitOrder<'_, '_>, order: &[Node]) -> Vec<u32> {
    let transactions = constraints.transactions;
    let is_known = |version: Version| {
        constraints.positions[version as usize] < transactions.object_of(version).known
    };
    let end = order.len() as u32;
    let mut by_object = vec![end; transactions.objects.len()];
    let mut first_open = by_object.clone();
    let mut by_version = vec![end; transactions.versions.len()];

    for place in (0..end).rev() {
        let writes = constraints.writes.get(order[place as usize]);
        for write in writes {
            by_version[write.version as usize] = by_object[write.object as usize];
        }
        for write in writes {
            by_object[write.object as usize] = place;
            if !is_known(write.version) {
                first_open[write.object as usize] = place;
            }
        }
    }

    // The initial state precedes all other writes, even though no dependency says so.
    for (version, next) in (0..).zip(&mut by_version) {
        let object = transactions.object_index(version) as usize;
        if transactions.writer(version) == NO_TRANSACTION {
            *next = by_object[object];
        } else if is_known(version) && !transactions.is_list(version) {
            *next = first_open[object];
        }
    }
    by_version
}

/// Searches the causal past for the writes that the current order puts too late.
struct Search<'o, 't, 'h> {
    constraints: &'o CommitOrder<'t, 'h>,
    /// Each transaction's direct predecessors in the causal past.
    predecessors: Rows<Node>,
    /// Each transaction's index in the current order.
    places: Vec<u32>,
    /// For each transaction, the last version in this round whose search reached it.
    last_visits: Vec<Option<Version>>,
    stack: Vec<Node>,
    /// The direct dependencies, followed by the inferred ones.
    steps: Vec<Step>,
    /// How many dependencies we have sorted or followed.
    work: usize,
}

impl Search<'_, '_, '_> {
    fn start_round(&mut self, order: &[Node]) {
        for (place, node) in (0..).zip(order) {
            self.places[*node as usize] = place;
        }
        self.last_visits.fill(None);
        self.work += order.len() + self.steps.len();
    }

    /// Orders the writes that a reader of `version` has in its causal past before that version.
    /// Those before the place `floor` already precede it.
    fn infer_for_version(&mut self, version: Version, floor: u32) -> Result<(), Stop> {
        let constraints = self.constraints;
        let transactions = constraints.transactions;
        let object = transactions.object_index(version);
        if transactions.object_of(version).is_incompatible {
            return Ok(());
        }

        for reader in transactions.readers.get(version).iter().copied() {
            self.visit_predecessors(reader, version, floor);
            while let Some(node) = self.stack.pop() {
                // The search ends at a write, because the writes in its own past precede it.
                match constraints.last_write(node, object) {
                    Some(write) => self.steps.extend(constraints.infer(write, reader, version)?),
                    None => self.visit_predecessors(node, version, floor),
                }
            }
        }
        Ok(())
    }

    /// Pushes the predecessors from the place `floor` on that the search for `version` has not
    /// reached yet.
    fn visit_predecessors(&mut self, node: Node, version: Version, floor: u32) {
        for predecessor in self.predecessors.get(node).iter().copied() {
            self.work += 1;
            let last_visit = &mut self.last_visits[predecessor as usize];
            if self.places[predecessor as usize] >= floor && *last_visit != Some(version) {
                *last_visit = Some(version);
                self.stack.push(predecessor);
            }
        }
    }
}
