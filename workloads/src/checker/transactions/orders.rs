//! Finds out whether objects have version orders without a cycle that a level forbids.
//!
//! Of registers nothing says in which order their versions came. So an order is taken, and held against
//! the level. If there is a cycle, one pair of versions in it must stand the other way round, unless it is
//! known that it cannot: then the level is broken, whatever the orders. Pairs are tried one after the other,
//! as in any search of this kind (M. Davis, G. Logemann and D. Loveland, "A machine program for
//! theorem-proving", 1962).
//!
//! In general that is NP-complete (C. Papadimitriou, "The serializability of concurrent database updates",
//! 1979), and the search gives up at a limit. In practice nearly all pairs are known by time, or because a
//! transaction read the one version before it wrote the other.

use rustc_hash::FxHashSet;

use super::graph::{Dependency, Found, Graph, Step};
use super::objects::{NO_TRANSACTION, Node, Object, Transactions, Version};
use crate::checker::search::is_time_over;
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::time::LogicalTime;
use crate::history::OperationId;
use crate::history::level::{Cycles, Missed, Order};
use crate::operation::Op;

/// What the search may cost, counted in transactions of all graphs that it makes: about a second.
const NODES_MAX: usize = 5_000_000;

/// What the searches for all levels of one history may cost together.
pub(super) const NODES_IN_ALL: usize = 3 * NODES_MAX;

/// The same if nobody asked for a level, but a report says which ones are kept. Verdicts do not depend on it.
pub(super) const NODES_OF_REPORT: usize = 1_000_000;

/// More pairs of versions than this are not tried, for each of some twenty levels: small histories are never
/// worth minutes.
const TRIES_MAX: usize = 200;

/// A cycle through more pairs of versions of which the order is not known is not undone by turning one
/// after the other.
const OPEN_MAX: usize = 64;

/// Whether a history keeps a level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decided {
    /// The orders of the versions have no forbidden cycle.
    Kept,
    /// Every order has one; this is one of them.
    Broken(Vec<Step>),
    /// It takes too long to find out.
    Open,
}

/// Holds a history against a level. The objects keep the orders with which it ended. Each search begins with
/// those of the schedule, so that what it finds does not depend on the levels that were asked for before.
pub(super) fn decide(
    transactions: &mut Transactions<'_>,
    spans: &[(LogicalTime, LogicalTime)],
    cycles: Cycles,
) -> (Decided, FxHashSet<Node>) {
    if is_time_over() {
        return (Decided::Open, FxHashSet::default());
    }
    transactions.order_by_schedule();
    let places = transactions.places();
    let (decided, witnesses) = (FxHashSet::default(), FxHashSet::default());
    let least = if transactions.is_hurried { 0 } else { 2 * transactions.takes_part.len() };
    let nodes_max = NODES_MAX.min(transactions.nodes_left).max(least);
    let nodes_left = nodes_max;
    let mut search =
        Search { transactions, spans, cycles, places, decided, witnesses, nodes_left, tries: 0 };
    if Graph::of(search.transactions).cost > search.nodes_left {
        return (Decided::Open, search.witnesses);
    }
    let found = search.approach();
    let decided = search.settle(Some(found));
    let Search { witnesses, nodes_left, transactions, .. } = search;
    transactions.nodes_left = transactions.nodes_left.saturating_sub(nodes_max - nodes_left);
    (decided, witnesses)
}

struct Search<'s, 'h> {
    transactions: &'s mut Transactions<'h>,
    spans: &'s [(LogicalTime, LogicalTime)],
    cycles: Cycles,
    /// Where each version stands in the order of its object.
    places: Vec<usize>,
    /// Pairs of versions of which the first must come first, for now.
    decided: FxHashSet<(Version, Version)>,
    /// The transactions of all cycles that ended a try: they prove that the level is broken.
    witnesses: FxHashSet<Node>,
    nodes_left: usize,
    tries: usize,
}

impl Search<'_, '_> {
    /// Turns one pair in every tangle of transactions at once, and again until that helps no more. Tangles
    /// mostly have nothing to do with each other, and to try the pairs of one after those of another would
    /// take time with the square of the history. Nothing is decided by it. Gives what was found last.
    fn approach(&mut self) -> Found {
        let mut turned: FxHashSet<(Version, Version)> = FxHashSet::default();
        loop {
            let nodes = Graph::of(self.transactions).cost;
            self.nodes_left = self.nodes_left.saturating_sub(nodes);
            let found: Vec<Found> = Graph::of(self.transactions).find(self.cycles).collect();
            let before = turned.len();
            for found in &found {
                let Found::Cycle(steps) = found else { continue };
                let open = self.open(steps);
                // What is turned must be looked at again.
                if open.len() > OPEN_MAX || self.nodes_left < nodes || is_time_over() {
                    continue;
                }
                let mut new = open.into_iter().filter(|pair| !turned.contains(pair));
                let pair = new.clone().find(|pair| self.are_neighbors(*pair)).or(new.next());
                if let Some((one, two)) = pair {
                    // What stands between them comes later, too.
                    while !self.are_neighbors((one, two)) {
                        self.turn(self.before(two), two);
                    }
                    self.turn(one, two);
                    turned.extend([(one, two), (two, one)]);
                }
            }
            if turned.len() == before {
                return found.into_iter().next().unwrap_or(Found::Nothing);
            }
        }
    }

    /// Decides by trying pairs; `found` is what is known of the orders as they are.
    fn settle(&mut self, mut found: Option<Found>) -> Decided {
        let mut added = Vec::new();
        let decided = loop {
            self.tries += 1;
            let steps = match found.take().unwrap_or_else(|| self.look()) {
                Found::Nothing => break Decided::Kept,
                Found::TooLarge => break Decided::Open,
                Found::Cycle(steps) => steps,
            };
            let open = self.open(&steps);
            if open.is_empty() {
                self.witnesses.extend(steps.iter().map(|step| step.from));
                break Decided::Broken(steps);
            }
            // Of others it is not known what stands between them.
            let mut neighbors = open.iter().filter(|pair| self.are_neighbors(**pair));
            let Some((one, two)) = neighbors.next().copied().filter(|_| open.len() <= OPEN_MAX)
            else {
                break Decided::Open;
            };
            self.turn(one, two);
            self.decided.insert((two, one));
            match self.settle(None) {
                Decided::Broken(_) => {}
                other => break other,
            }
            self.decided.remove(&(two, one));
            self.turn(two, one);
            self.decided.insert((one, two));
            added.push((one, two));
        };
        for pair in added {
            self.decided.remove(&pair);
        }
        decided
    }

    /// Looks for a cycle, unless that has been done too often.
    fn look(&mut self) -> Found {
        let nodes = Graph::of(self.transactions).cost;
        if self.nodes_left < nodes || self.tries > TRIES_MAX || is_time_over() {
            return Found::TooLarge;
        }
        self.nodes_left -= nodes;
        Graph::of(self.transactions).find(self.cycles).next().unwrap_or(Found::Nothing)
    }

    /// The pairs of versions in a cycle that may as well stand the other way round.
    fn open(&self, steps: &[Step]) -> Vec<(Version, Version)> {
        let pairs = steps.iter().filter_map(|step| self.transactions.pair(step, &self.places));
        let is_open = |pair: &(Version, Version)| {
            !self.decided.contains(pair)
                && !self.transactions.is_known(*pair, &self.places, self.spans, self.cycles)
        };
        pairs.filter(is_open).collect()
    }

    fn are_neighbors(&self, (one, two): (Version, Version)) -> bool {
        self.places[one as usize] + 1 == self.places[two as usize]
    }

    /// The version that stands before another one.
    fn before(&self, version: Version) -> Version {
        let object = self.transactions.versions[version as usize].object as usize;
        self.transactions.objects[object].order[self.places[version as usize] - 1]
    }

    /// Lets two versions that stand side by side change places.
    fn turn(&mut self, one: Version, two: Version) {
        let object = self.transactions.versions[one as usize].object;
        let (first, second) = (self.places[one as usize], self.places[two as usize]);
        assert_eq!(first + 1, second, "only neighbors are held against each other");
        self.transactions.reorder(object, first..second + 1, &[two, one]);
        self.transactions.turned.push(object);
        self.places.swap(one as usize, two as usize);
    }
}

impl Transactions<'_> {
    /// Forgets what is known of the order that was, as all of it may be another one.
    pub(super) fn turn_all(&mut self) {
        self.turned = (0..self.objects.len() as u32).collect();
        self.dependencies.take();
        self.back.take();
    }

    /// Puts the versions of which nothing is known in the order in which the schedule wrote them.
    pub(super) fn order_by_schedule(&mut self) {
        let mut turned = std::mem::take(&mut self.turned);
        turned.sort_unstable();
        turned.dedup();
        for object in turned {
            let Object { order, known, .. } = &self.objects[object as usize];
            let unknown = *known..order.len();
            let mut order = order[unknown.clone()].to_vec();
            let done_at =
                |version: &Version| self.done_at[self.versions[*version as usize].by as usize];
            order.sort_by_key(|version| (done_at(version), *version));
            self.reorder(object, unknown, &order);
        }
    }

    /// Whether a transaction is a compare-and-set.
    pub(super) fn is_swap(&self, node: Node) -> bool {
        matches!(self.history.operations[node as usize].op, Op::CompareAndSet { .. })
    }

    /// Where each version stands in the order of its object.
    pub(super) fn places(&self) -> Vec<usize> {
        let mut places = vec![0; self.versions.len()];
        for object in &self.objects {
            for (place, version) in object.order.iter().enumerate() {
                places[*version as usize] = place;
            }
        }
        places
    }

    /// Who else shows that the versions in a cycle came in that order: of a list its longest read, of a
    /// register those who ended with one version before others began with the next.
    pub(super) fn witnesses(
        &self,
        steps: &[Step],
        places: &[usize],
        spans: &[(LogicalTime, LogicalTime)],
    ) -> Vec<OperationId> {
        let mut witnesses = Vec::new();
        for step in steps {
            let Some((one, two)) = self.pair(step, places) else { continue };
            let object = &self.objects[self.versions[two as usize].object as usize];
            if object.is_list {
                if matches!(step.how, Dependency::Ww(_)) {
                    witnesses.extend(object.read_by());
                }
                continue;
            }
            let then = self.versions[two as usize].by;
            if places[one as usize] < object.known || self.reads.get(then).contains(&one) {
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

    /// The two versions of which a dependency says that the first came first.
    pub(super) fn pair(&self, step: &Step, places: &[usize]) -> Option<(Version, Version)> {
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
                && places[**version as usize] < places[later as usize]
        };
        let earlier = theirs.iter().filter(is_before).max_by_key(|it| places[**it as usize]);
        earlier.map(|earlier| (*earlier, later))
    }

    /// Whether two versions can only have come in this order, as the other one alone would close a cycle.
    pub(super) fn is_known(
        &self,
        (one, two): (Version, Version),
        places: &[usize],
        spans: &[(LogicalTime, LogicalTime)],
        cycles: Cycles,
    ) -> bool {
        let written = self.versions[one as usize];
        let (by, then) = (written.by, self.versions[two as usize].by);
        if places[one as usize] < self.objects[written.object as usize].known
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
            Order::RealTime if cycles.missed == Missed::None => {
                self.ends[by as usize] < self.begins[then as usize]
            }
            Order::RealTime => spans[one as usize].0 < spans[two as usize].1,
        }
    }
}
