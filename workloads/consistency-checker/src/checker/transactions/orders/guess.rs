//! The version orders that the schedule suggests, and the pairs of versions whose order is certain without
//! a search. They decide most histories: either they have no cycle, or one whose pairs are all certain.

use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::time::LogicalTime;
use crate::checker::transactions::graph::{Dependency, Step};
use crate::checker::transactions::objects::{NO_TRANSACTION, Node, Transactions, Version};
use crate::history::OperationId;
use crate::history::level::{Cycles, Order, RwEdges};
use crate::operation::Op;

impl Transactions<'_> {
    /// Adopts a schedule, and sorts the versions of unknown order as it wrote them.
    pub(in crate::checker::transactions) fn adopt_schedule(&mut self, order: Vec<Node>) {
        self.schedule_index = vec![0; self.is_included.len()];
        for (position, node) in (0..).zip(&order) {
            self.schedule_index[*node as usize] = position;
        }
        self.done = order;

        let Transactions { objects, versions, schedule_index, .. } = self;
        for object in objects {
            object.order[object.known..].sort_by_key(|version| {
                (schedule_index[versions[*version as usize].by as usize], *version)
            });
        }
    }

    /// Whether a transaction is a compare-and-set.
    pub(in crate::checker::transactions) fn is_cas(&self, node: Node) -> bool {
        matches!(self.history.operations[node as usize].op, Op::CompareAndSet { .. })
    }

    /// Returns the index of each version in its object's version order.
    pub(in crate::checker::transactions) fn positions(&self) -> Vec<usize> {
        let mut positions = vec![0; self.versions.len()];
        for object in &self.objects {
            for (position, version) in object.order.iter().enumerate() {
                positions[*version as usize] = position;
            }
        }
        positions
    }

    /// Returns the further transactions that prove the version order of a cycle: the longest read
    /// of a list, or for a register those that used one version and completed before others used
    /// the next.
    pub(in crate::checker::transactions) fn witnesses(
        &self,
        steps: &[Step],
        positions: &[usize],
        spans: &[(LogicalTime, LogicalTime)],
    ) -> Vec<OperationId> {
        let mut witnesses = Vec::new();
        for step in steps {
            let Some((one, two)) = self.pair(step, positions) else { continue };
            let object = &self.objects[self.versions[two as usize].object as usize];
            if object.is_list {
                if matches!(step.how, Dependency::Ww(_)) {
                    witnesses.extend(object.read_by());
                }
                continue;
            }
            let then = self.versions[two as usize].by;
            if positions[one as usize] < object.known || self.reads.get(then).contains(&one) {
                continue;
            }
            let of = |version: Version| {
                let by = self.versions[version as usize].by;
                self.readers.get(version).iter().copied().chain([by])
            };
            let ended = of(one).find(|node| self.ends[*node as usize] == spans[one as usize].0);
            let began = of(two).find(|node| self.begins[*node as usize] == spans[two as usize].1);
            // Without its writer, a value would be a phantom.
            let writers = [one, two].map(|version| self.versions[version as usize].by);
            let all = writers.into_iter().chain(ended).chain(began);
            witnesses.extend(all.filter(|node| *node != NO_TRANSACTION).map(OperationId));
        }
        witnesses
    }

    /// Returns the (earlier, later) versions that a ww or rw dependency assumes.
    pub(in crate::checker::transactions) fn pair(
        &self,
        step: &Step,
        positions: &[usize],
    ) -> Option<(Version, Version)> {
        let (later, theirs) = match step.how {
            Dependency::Ww(version) => (version, self.writes.get(step.from)),
            Dependency::Rw(version) => (version, self.reads.get(step.from)),
            Dependency::Wr(_)
            | Dependency::Superseded { .. }
            | Dependency::Overwritten(_)
            | Dependency::Session
            | Dependency::RealTime => return None,
        };
        let object = self.versions[later as usize].object;
        let is_before = |version: &&Version| {
            self.versions[**version as usize].object == object
                && positions[**version as usize] < positions[later as usize]
        };
        let earlier =
            theirs.iter().filter(is_before).max_by_key(|version| positions[**version as usize]);
        earlier.map(|earlier| (*earlier, later))
    }

    /// Whether two versions must be in this order, because the opposite order alone would close a
    /// cycle.
    pub(in crate::checker::transactions) fn is_known(
        &self,
        (one, two): (Version, Version),
        positions: &[usize],
        spans: &[(LogicalTime, LogicalTime)],
        cycles: Cycles,
    ) -> bool {
        let written = self.versions[one as usize];
        let by = written.by;
        let then = self.writer(two);
        if positions[one as usize] < self.objects[written.object as usize].known
            || by == NO_TRANSACTION
            || is_seeded(Bug::KnowsEveryOrder)
        {
            return true;
        }
        if cycles.reads && self.reads.get(then).contains(&one) {
            return true;
        }
        match cycles.order {
            Order::Dependencies => false,
            Order::Sessions => {
                let client = |node: Node| self.history.operations[node as usize].client;
                client(by) == client(then) && self.begins[by as usize] < self.begins[then as usize]
            }
            Order::RealTime if cycles.rw_edges == RwEdges::None => {
                self.ends[by as usize] < self.begins[then as usize]
            }
            Order::RealTime => spans[one as usize].0 < spans[two as usize].1,
        }
    }
}
