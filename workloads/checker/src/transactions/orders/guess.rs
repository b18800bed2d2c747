//! Guesses the version orders from the schedule, and works out which version pairs have a certain
//! order without a search.
//!
//! This decides most histories: either the guessed orders have no cycle, or they have a cycle whose
//! pairs are all certain. For example, if the transaction that wrote `x=2` first read `x=1`, then 1
//! certainly precedes 2 at any level where wr edges count.

use splitbrain_history::OperationId;
use splitbrain_history::level::{Cycles, Order, RwEdges};
use splitbrain_history::operation::Op;

use crate::transactions::graph::{Dependency, Step};
use crate::transactions::objects::{NO_TRANSACTION, Node, Transactions, Version};
use crate::transactions::schedule::Span;

/// Two versions of one object, in the order that a dependency assumes.
#[derive(Clone, Copy)]
struct AssumedOrder {
    earlier: Version,
    later: Version,
}

impl Transactions<'_> {
    /// Adopts a schedule, and sorts the versions with unknown order into the order it wrote them.
    pub(in crate::transactions) fn adopt_schedule(&mut self, order: Vec<Node>) {
        self.schedule_index = vec![0; self.is_included.len()];
        for (position, node) in (0..).zip(&order) {
            self.schedule_index[*node as usize] = position;
        }
        self.schedule = order;

        let Transactions { objects, versions, schedule_index, .. } = self;
        for object in objects {
            object.order[object.known..].sort_by_key(|version| {
                (schedule_index[versions[*version as usize].by as usize], *version)
            });
        }
    }

    /// Whether a transaction is a compare-and-set.
    pub(in crate::transactions) fn is_cas(&self, node: Node) -> bool {
        matches!(self.history.operations[node as usize].op, Op::CompareAndSet { .. })
    }

    /// Returns each version's index in its object's version order.
    pub(in crate::transactions) fn positions(&self) -> Vec<usize> {
        let mut positions = vec![0; self.versions.len()];
        for object in &self.objects {
            for (position, version) in object.order.iter().enumerate() {
                positions[*version as usize] = position;
            }
        }
        positions
    }

    /// Returns the additional transactions that prove a cycle's version order. For a list, that is
    /// the longest read. For a register, it is the transactions that used one version and completed
    /// before others used the next.
    pub(in crate::transactions) fn witnesses(
        &self,
        steps: &[Step],
        positions: &[usize],
        spans: &[Span],
    ) -> Vec<OperationId> {
        let mut witnesses = Vec::new();
        for step in steps {
            let Some(order) = self.assumed_order(step, positions) else { continue };
            let object = self.object_of(order.later);
            if object.is_list {
                if matches!(step.how, Dependency::Ww(_)) {
                    witnesses.extend(object.read_by());
                }
                continue;
            }

            let is_known = positions[order.earlier as usize] < object.known;
            if !is_known && !self.is_read_then_write(order) {
                witnesses.extend(self.real_time_witnesses(order, spans));
            }
        }
        witnesses
    }

    /// Returns the two versions' writers, the first transaction to complete that used the earlier
    /// version, and the last to be invoked that used the later version.
    fn real_time_witnesses(
        &self,
        AssumedOrder { earlier, later }: AssumedOrder,
        spans: &[Span],
    ) -> impl Iterator<Item = OperationId> {
        let first_to_end = self
            .readers_and_writer(earlier)
            .find(|node| self.ends[*node as usize] == spans[earlier as usize].first_end);
        let last_to_begin = self
            .readers_and_writer(later)
            .find(|node| self.begins[*node as usize] == spans[later as usize].last_begin);

        // Without its writer, a value would be a phantom.
        let writers = [self.writer(earlier), self.writer(later)];
        let all = writers.into_iter().chain(first_to_end).chain(last_to_begin);
        all.filter(|node| *node != NO_TRANSACTION).map(OperationId)
    }

    /// Returns whether a step holds under every version order that avoids these cycles.
    pub(in crate::transactions) fn is_certain(
        &self,
        step: &Step,
        positions: &[usize],
        spans: &[Span],
        cycles: Cycles,
    ) -> bool {
        let order = self.assumed_order(step, positions);
        order.is_none_or(|order| self.is_forced(order, positions, spans, cycles))
    }

    /// Returns the version order that a ww or rw dependency assumes.
    fn assumed_order(&self, step: &Step, positions: &[usize]) -> Option<AssumedOrder> {
        let (later, versions_of_source) = match step.how {
            Dependency::Ww(version) => (version, self.writes.get(step.from)),
            Dependency::Rw(version) => (version, self.reads.get(step.from)),
            Dependency::Wr(_)
            | Dependency::Superseded { .. }
            | Dependency::Overwritten(_)
            | Dependency::Session
            | Dependency::RealTime => return None,
        };

        let object = self.object_index(later);
        let earlier = versions_of_source
            .iter()
            .copied()
            .filter(|version| self.object_index(*version) == object)
            .filter(|version| positions[*version as usize] < positions[later as usize])
            .max_by_key(|version| positions[*version as usize])?;
        Some(AssumedOrder { earlier, later })
    }

    /// Whether the later version's writer read the earlier version.
    fn is_read_then_write(&self, order: AssumedOrder) -> bool {
        self.reads.get(self.writer(order.later)).contains(&order.earlier)
    }

    /// Returns whether two versions of one object must be in this order, either because the order
    /// is known, or because the opposite order alone would close one of the forbidden `cycles`.
    /// `positions` holds each version's index in its object's version order.
    fn is_forced(
        &self,
        order: AssumedOrder,
        positions: &[usize],
        spans: &[Span],
        cycles: Cycles,
    ) -> bool {
        let AssumedOrder { earlier, later } = order;
        let first_writer = self.writer(earlier);
        let second_writer = self.writer(later);

        // An object's first `known` versions certainly precede the rest. So does the initial
        // version, which no transaction wrote.
        let is_known = positions[earlier as usize] < self.object_of(earlier).known;
        if is_known || first_writer == NO_TRANSACTION {
            return true;
        }
        // If wr edges count and the second writer read the earlier version, it follows the first writer.
        if cycles.reads && self.is_read_then_write(order) {
            return true;
        }

        match cycles.order {
            Order::Dependencies => false,
            Order::Sessions => {
                self.client(first_writer) == self.client(second_writer)
                    && self.begins[first_writer as usize] < self.begins[second_writer as usize]
            }
            // Without rw edges, only the writers' times count, not the readers'.
            Order::RealTime if cycles.rw_edges == RwEdges::None => {
                self.ends[first_writer as usize] < self.begins[second_writer as usize]
            }
            // A writer or reader of `earlier` ended before a writer or reader of `later` began.
            Order::RealTime => spans[earlier as usize].first_end < spans[later as usize].last_begin,
        }
    }
}
