//! Transactions: whether one order of all of them explains every answer, and if not, which level of
//! consistency they still keep.
//!
//! ```text
//! objects -> schedule -> one serial order            strictly serializable, and this is the proof
//!                     -> none: orders <-> graph      a cycle of dependencies, whatever the orders
//!                                         -> tell    and why each of its transactions comes first
//! ```
//!
//! It reads transactions over lists and registers whose values are unique, and single operations as
//! transactions of one step. The method for lists is that of Elle (K. Kingsbury and P. Alvaro, "Elle:
//! inferring isolation anomalies from experimental observations", 2020); that of registers tries the
//! orders of which nothing is known, so that a pass is a proof for both.
//!
//! [`levels`] decides the weaker levels for [`super::consistency`]. Most of them need no search:
//! see [`commit_order`] and [`client_order`].

mod client_order;
mod commit_order;
mod components;
mod explain;
mod graph;
mod interleavings;
mod levels;
mod links;
mod objects;
mod orders;
mod paths;
mod schedule;
mod session_guarantees;

use std::collections::BTreeMap;

use super::search::is_time_over;
use super::support::findings::{Candidate, Findings, Rank};
use super::support::time::{LogicalTime, NEVER};
use super::{list, unjudged};
use crate::history::level::{self, Cycles, Missed, Order};
use crate::history::{History, OperationId};
use crate::names::counted;
use crate::verdict::{AnomalyKind, Judgement, Verdict};

pub(super) use explain::Cycle;
use graph::{Dependency, Found, Graph, Step};
pub(super) use levels::{forbidden_by, forbids, misses_rows};
use objects::{NO_TRANSACTION, Object, Proof, Transactions, Version, Written};
use orders::{Decided, NODES_OF_REPORT, decide};
use session_guarantees::Promise;

/// The name of the checker.
pub(super) const NAME: &str = "transactions";

/// The strongest level: nothing is missed that had happened before.
pub(super) const STRICT: Cycles =
    Cycles { reads: true, missed: Missed::Any, order: Order::RealTime };

/// Judges the transactions of a history by strict serializability. Complete: it passes exactly the
/// histories of which one order explains every answer. `unknown` if values repeat, or if the orders of
/// the versions cannot be found out within a limit.
pub fn check(history: &History) -> Judgement {
    check_unique(history).map_or_else(|why| Judgement::unknown(NAME, why), |(it, _)| it)
}

/// Judges lists, and the transactions over them. What was read of the history is given for other levels.
pub(crate) fn check_lists(history: &History) -> (Vec<Judgement>, Option<Read<'_>>) {
    let read = unjudged(NAME, history).is_none().then(|| Read::unique(history));
    match read {
        None => (vec![list::check(history), check(history)], None),
        Some(Err(why)) => (vec![list::check(history), Judgement::unknown(NAME, why)], None),
        Some(Ok(mut read)) => (vec![read.judge_lists(), read.judge_strictly()], Some(read)),
    }
}

/// Judges as [`check`] does, and gives what was read.
///
/// # Errors
///
/// Why it is not known which read saw which write, so that only trying orders can tell.
pub(super) fn check_unique(history: &History) -> Result<(Judgement, Option<Read<'_>>), String> {
    match unjudged(NAME, history) {
        Some(unknown) => Ok((unknown, None)),
        None => Read::unique(history).map(|mut read| (read.judge_strictly(), Some(read))),
    }
}

/// A history that was read once, to be held against several levels.
pub(crate) struct Read<'h> {
    transactions: Transactions<'h>,
    /// What single reads show.
    findings: Findings<Proof>,
    /// Of each version the first end and the last beginning of those who wrote or read it.
    spans: Vec<(LogicalTime, LogicalTime)>,
    /// Whether one order explains every answer within the time of each transaction, once that was asked.
    is_serial: Option<bool>,
    /// Whether one does that lets some of them take effect at any time, once somebody has asked.
    is_serializable: Option<bool>,
    /// What is known of the levels, by their names.
    known: BTreeMap<&'static str, Kept>,
}

/// So many times transactions that do not fit are taken out of time, and so many are then arranged in all.
const FREED_MAX: usize = 8;
const ARRANGED_MAX: usize = 1_000_000;

/// Whether a history keeps a level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kept {
    Yes,
    /// This is forbidden. What a single read shows has no steps.
    No(Cycle),
    /// It was not found out.
    Open,
}

impl<'h> Read<'h> {
    /// Reads a history. Reads that name no writer are left out, see [`Read::ambiguity`].
    ///
    /// # Errors
    ///
    /// Why it is no history of registers and lists.
    pub(super) fn of(history: &'h History) -> Result<Read<'h>, String> {
        let (transactions, findings) = objects::read(history)?;
        let (spans, known) = (Vec::new(), BTreeMap::new());
        Ok(Read { transactions, findings, spans, is_serial: None, is_serializable: None, known })
    }

    /// The same, but it refuses reads that name no writer if a search in real time can judge them.
    fn unique(history: &'h History) -> Result<Read<'h>, String> {
        let read = Read::of(history)?;
        match read.ambiguity().filter(|_| !history.header.lacks_real_time) {
            Some(why) => Err(why.to_string()),
            None => Ok(read),
        }
    }

    /// Why some reads name no writer, if so.
    pub(super) fn ambiguity(&self) -> Option<&str> {
        self.transactions.ambiguity.as_deref()
    }

    /// Leaves levels undecided that take long to decide.
    pub(super) fn hurry(&mut self) {
        (self.transactions.nodes_left, self.transactions.is_hurried) = (NODES_OF_REPORT, true);
    }

    /// Whether one order explains every answer within the time of each transaction. `false` says nothing.
    fn is_serial(&mut self) -> bool {
        self.is_serial.unwrap_or_else(|| self.arrange())
    }

    /// Looks for an order of all transactions that explains every answer within their times, and takes it for
    /// that of the versions.
    fn arrange(&mut self) -> bool {
        let transactions = &mut self.transactions;
        let spans = schedule::spans(transactions);
        let schedule = schedule::schedule(transactions, &spans);
        let mut done_at = vec![0; transactions.takes_part.len()];
        for (place, node) in (0..).zip(&schedule.order) {
            done_at[*node as usize] = place;
        }
        let is_torn = transactions.objects.iter().any(|object| object.is_torn);
        let is_serial = schedule.is_serial && !is_torn;
        (transactions.done, transactions.done_at) = (schedule.order, done_at);
        transactions.turn_all();
        transactions.order_by_schedule();
        (self.spans, self.is_serial) = (spans, Some(is_serial));
        is_serial
    }

    /// Whether one order of all transactions explains every answer, whenever they were open. Those that real
    /// time does not fit are let go to any place, until the others have an order. `false` says nothing.
    fn is_serializable(&mut self) -> bool {
        if let Some(known) = self.is_serializable {
            return known;
        }
        let it = &self.transactions;
        let times = (ARRANGED_MAX / it.takes_part.len().max(1)).clamp(1, FREED_MAX);
        let before = (it.begins.clone(), it.ends.clone(), it.done.clone(), it.done_at.clone());
        let spans = self.spans.clone();
        for _ in (0..times).take_while(|_| !is_time_over()) {
            let found: Vec<Found> = Graph::of(&self.transactions).find(STRICT).collect();
            let cycles = found.iter().filter_map(|found| match found {
                Found::Cycle(steps) => Some(steps),
                _ => None,
            });
            for node in cycles.flatten().map(|step| step.from as usize) {
                (self.transactions.begins[node], self.transactions.ends[node]) = (0, NEVER);
            }
            if self.arrange() || found.is_empty() {
                break;
            }
        }
        let is_serializable = self.is_serial == Some(true);
        (self.spans, self.is_serial) = (spans, Some(false));
        let it = &mut self.transactions;
        (it.begins, it.ends, it.done, it.done_at) = before;
        it.turn_all();
        it.order_by_schedule();
        self.is_serializable = Some(is_serializable);
        is_serializable
    }

    /// Whether an order of the versions has none of these cycles.
    fn decide(&mut self, cycles: Cycles) -> Decided {
        // Of lists the order is known.
        if cycles.order == Order::Dependencies && !self.is_of_lists() && self.is_serializable() {
            return Decided::Kept;
        }
        decide(&mut self.transactions, &self.spans, cycles).0
    }

    /// Judges each list alone. Whoever breaks one shows that in a single read, or is part of a cycle: all other
    /// lists have an order.
    fn judge_lists(&mut self) -> Judgement {
        let is_serial = self.is_serial();
        let it = &self.transactions;
        if !self.is_of_lists() {
            return list::check(it.history);
        }
        let is_acknowledged = |written: &&Written| {
            written.by != NO_TRANSACTION && it.ends[written.by as usize] != NEVER
        };
        let counts = list::Counts {
            appends: it.versions.iter().filter(is_acknowledged).count() as u64,
            reads: it.answers,
            lists: it.objects.len() as u64,
        };
        let is_wrong = |object: &Object<'_>| object.is_torn || object.has_aborted;
        let mut open: Vec<bool> = it.objects.iter().map(is_wrong).collect();
        if !is_serial {
            for node in Graph::of(it).nodes() {
                for version in it.reads.get(*node).iter().chain(it.writes.get(*node)) {
                    open[it.versions[*version as usize].object as usize] = true;
                }
            }
        }
        let open = it.objects.iter().zip(open).filter(|(_, is_open)| *is_open);
        let open: Vec<&Object<'_>> = open.map(|(object, _)| object).collect();
        // Who read or wrote a list is known, unless it has elements that should not be there.
        let mut nodes: Vec<u32> = match open.iter().any(|object| is_wrong(object)) {
            true => (0..it.takes_part.len() as u32).collect(),
            false => {
                let versions = open.iter().flat_map(|object| &object.order);
                let both = versions.flat_map(|version| {
                    let by = it.versions[*version as usize].by;
                    it.readers.get(*version).iter().copied().chain([by])
                });
                both.filter(|node| *node != NO_TRANSACTION).collect()
            }
        };
        nodes.sort_unstable();
        nodes.dedup();
        counts.judge_some(it.history, &open.iter().map(|object| object.key).collect(), &nodes)
    }

    fn is_of_lists(&self) -> bool {
        self.transactions.objects.iter().all(|object| object.is_list)
    }

    /// Judges by strict serializability.
    fn judge_strictly(&mut self) -> Judgement {
        let is_of_lists = self.is_of_lists();
        // The checker of lists tells them.
        let is_told = |single: &Candidate<Proof>| {
            let told =
                [AnomalyKind::Phantom, AnomalyKind::Duplicate, AnomalyKind::IncompatibleOrder];
            is_of_lists && told.contains(&single.kind)
        };
        let cycles = self.counterexamples(&level::STRICT_SERIALIZABLE);
        self.judge(NAME, cycles, is_told, "one order of {} explains every answer")
    }

    /// Why this history proves nothing, if so.
    pub(super) fn doubt(&self) -> Option<String> {
        let it = &self.transactions;
        let torn = it.objects.iter().find(|object| object.is_torn);
        match (it.answered, it.answers, it.ambiguity.as_ref().or(it.doubt.as_ref()), torn) {
            (0, ..) => Some("no transaction was answered, so nothing can be checked".to_string()),
            (_, 0, ..) => Some("nothing was read, so nothing can be checked".to_string()),
            (_, _, Some(doubt), _) => Some(doubt.clone()),
            (.., Some(torn)) => Some(format!(
                "the reads of {} have no order in common, or elements that should not be there",
                torn.key
            )),
            _ => None,
        }
    }

    /// Judges by the cycles that were found, or by why that is undecided, and by what single reads show that
    /// is not allowed. In `proven`, `{}` stands for how many transactions there are.
    fn judge(
        &self,
        name: &str,
        cycles: Result<Vec<Cycle>, String>,
        is_allowed: impl Fn(&Candidate<Proof>) -> bool,
        proven: &str,
    ) -> Judgement {
        let answered = counted(self.transactions.answered, "transaction");
        let (verdict, summary, cycles) = match cycles {
            Ok(cycles) => (Verdict::Pass, proven.replace("{}", &answered), cycles),
            Err(why) => (Verdict::Unknown, why, Vec::new()),
        };
        let (transactions, mut findings) = (&self.transactions, self.findings.clone());
        findings.retain(|single| !is_allowed(single));
        for (index, cycle) in cycles.iter().enumerate() {
            let nodes = cycle.steps.iter().map(|step| step.from);
            let last = nodes.clone().max().unwrap_or_default();
            let span = u64::from(last - nodes.min().unwrap_or_default());
            let culprit = OperationId(cycle.reader.unwrap_or(last));
            let rank = Rank { operations: cycle.steps.len() as u64, span };
            findings.push(Candidate {
                kind: cycle.kind,
                culprit,
                rank,
                proof: Proof::Cycle(index),
            });
        }
        let tell = |candidate: &Candidate<Proof>| transactions.tell(&cycles, candidate);
        let mut judgement = findings.judge(name, verdict, summary, tell);
        judgement.counts = BTreeMap::from([("transactions".to_string(), transactions.answered)]);
        judgement
    }

    /// Whether some order of the versions has none of the cycles that a level forbids.
    pub(super) fn keeps(&mut self, forbidden: Cycles) -> Kept {
        if self.is_serial() {
            return Kept::Yes;
        }
        match self.decide(forbidden) {
            Decided::Kept => Kept::Yes,
            Decided::Open => Kept::Open,
            Decided::Broken(steps) => {
                let supposed = self.supposed(&steps, forbidden);
                Kept::No(Cycle { supposed, ..cycle(steps) })
            }
        }
    }

    /// The steps of a cycle that are only there if versions came in an order that nothing shows.
    fn supposed(&self, steps: &[Step], cycles: Cycles) -> Vec<usize> {
        let (it, places) = (&self.transactions, self.transactions.places());
        let is_open = |step: &Step| {
            it.pair(step, &places)
                .is_some_and(|pair| !it.is_known(pair, &places, &self.spans, cycles))
        };
        (0..steps.len()).filter(|place| is_open(&steps[*place])).collect()
    }

    /// Whether the sessions keep a promise, which has the name of what breaks it.
    fn keeps_promise(&self, promise: AnomalyKind) -> Kept {
        match session_guarantees::check(&self.transactions, promise) {
            Promise::Kept => Kept::Yes,
            Promise::Broken(steps) => {
                let witnesses = self.transactions.readers_of_lists(&steps);
                Kept::No(Cycle { kind: promise, witnesses, ..cycle(steps) })
            }
            Promise::Open => Kept::Open,
        }
    }

    /// Whether no two transactions read the same version of an object and then both wrote it.
    fn loses_no_update(&self) -> Kept {
        let (it, places) = (&self.transactions, self.transactions.places());
        let own = |node: u32, object: u32| {
            let is_of_it = |version: &&u32| it.versions[**version as usize].object == object;
            it.writes.get(node).iter().find(is_of_it).copied()
        };
        let mut is_open = false;
        // Each next version of a list must be of whoever read the one before, if it read the list.
        for node in 0..it.takes_part.len() as u32 {
            for read in it.reads.get(node) {
                let of = it.versions[*read as usize].object;
                let object = &it.objects[of as usize];
                let next = places[*read as usize] + 1;
                if !object.is_list || object.is_torn {
                    continue;
                }
                if next >= object.known {
                    // Of what nobody read it is not known which element came first.
                    let is_of_other = |version: &Version| it.versions[*version as usize].by != node;
                    is_open |=
                        own(node, of).is_some() && object.order[next..].iter().any(is_of_other);
                    continue;
                }
                let missed = object.order[next];
                let by = it.versions[missed as usize].by;
                // What it appended before it read lost nothing.
                let is_later = |own: &u32| by != node && places[*own as usize] > next;
                if let Some(own) = own(node, of).filter(is_later) {
                    let missed = Step { from: node, to: by, how: Dependency::Rw(missed) };
                    let over = Step { from: by, to: node, how: Dependency::Ww(own) };
                    return lost_update(vec![missed, over]);
                }
            }
        }
        for (version, written) in (0..).zip(&it.versions) {
            let readers = it.readers.get(version).iter();
            let updates = readers.filter_map(|node| Some((own(*node, written.object)?, *node)));
            let mut updates: Vec<(u32, u32)> = updates.collect();
            updates.sort_unstable_by_key(|(version, _)| places[*version as usize]);
            updates.dedup();
            if let [(first, one), (second, other), ..] = updates[..] {
                let missed = Step { from: other, to: one, how: Dependency::Rw(first) };
                let over = Step { from: one, to: other, how: Dependency::Ww(second) };
                return lost_update(vec![missed, over]);
            }
            // Nobody knows whether one who wrote without having read came in between, nor whether those
            // orders of several registers in which nothing is lost fit together.
            let is_update = |own: Option<u32>| own.is_some_and(|own| own != version);
            let is_list = it.objects[written.object as usize].is_list;
            is_open |= !is_list
                && is_update(
                    it.readers.get(version).iter().find_map(|it| own(*it, written.object)),
                )
                && it.objects[written.object as usize].order.len() > 2;
        }
        if is_open { Kept::Open } else { Kept::Yes }
    }

    /// What is wrong, in a few words.
    pub(super) fn brief(&self, cycle: &Cycle) -> String {
        self.transactions.brief(cycle)
    }

    /// The name of a cycle of which the versions are only known to have come in their order because of this
    /// one.
    fn name(&self, steps: &[Step], order: Order) -> AnomalyKind {
        match self.transactions.both_updated(steps) {
            Some(_) => AnomalyKind::LostUpdate,
            None => kind(steps, order),
        }
    }

    /// The cycles that a level forbids: of each tangle of transactions one, of the gravest kind. `None` if
    /// it was not found out whether there are any.
    fn cycles(&mut self, forbidden: Cycles) -> Option<Vec<Cycle>> {
        if self.is_serial() {
            return Some(Vec::new());
        }
        match self.decide(forbidden) {
            Decided::Kept => return Some(Vec::new()),
            Decided::Open => return None,
            Decided::Broken(_) => {}
        }
        let it = &self.transactions;
        let places = it.places();
        let is_certain = |steps: &[Step], order: Order| {
            self.supposed(steps, Cycles { order, ..forbidden }).is_empty()
        };
        let graph = Graph::of(it);
        let (mut cycles, mut told) = (Vec::new(), vec![false; it.takes_part.len()]);
        let mut search = graph.search();
        for class in classes(forbidden) {
            if class.missed == Missed::None
                && graph.tangled(Cycles { order: class.order, ..forbidden }).is_empty()
            {
                continue;
            }
            for component in graph.tangled(class) {
                if !cycles.is_empty() && is_time_over() {
                    return Some(cycles);
                }
                if component.iter().any(|node| told[*node as usize]) {
                    continue;
                }
                let Found::Cycle(mut steps) = graph.shortest(class, &component, &mut search) else {
                    continue;
                };
                self.prefer_reads(&mut steps);
                if is_certain(&steps, forbidden.order) {
                    component.iter().for_each(|node| told[*node as usize] = true);
                    let witnesses = it.witnesses(&steps, &places, &self.spans);
                    let orders = [Order::Dependencies, Order::Sessions];
                    let order = orders.into_iter().find(|order| is_certain(&steps, *order));
                    let kind = self.name(&steps, order.unwrap_or(forbidden.order));
                    cycles.push(Cycle { kind, witnesses, ..cycle(steps) });
                }
            }
        }
        if cycles.is_empty() {
            // No cycle stands for itself: some pairs of versions close one whichever comes first.
            cycles.push(self.whichever_came_first(forbidden)?);
        }
        Some(cycles)
    }

    /// Where a transaction read what the one before it in a cycle wrote, that says more than an order of versions
    /// that follows from something else.
    fn prefer_reads(&self, steps: &mut [Step]) {
        let it = &self.transactions;
        let supposed = self.supposed(steps, Cycles { order: Order::Dependencies, ..STRICT });
        for place in supposed {
            let step = &mut steps[place];
            let is_of_it = |read: &&Version| it.versions[**read as usize].by == step.from;
            if let Some(read) = it.reads.get(step.to).iter().find(is_of_it) {
                step.how = Dependency::Wr(*read);
            }
        }
    }

    /// One of the cycles of which every order of the versions has one. It has the name of the weakest order and
    /// the gravest kind that no order of the versions avoids. `None` if that takes too long to find out.
    fn whichever_came_first(&mut self, forbidden: Cycles) -> Option<Cycle> {
        let orders = [Order::Dependencies, Order::Sessions, Order::RealTime];
        let last = orders.iter().position(|order| *order == forbidden.order)?;
        let order = orders[..=last].iter().find(|order| {
            let cycles = Cycles { order: **order, ..forbidden };
            matches!(self.decide(cycles), Decided::Broken(_))
        })?;
        let is_of_it = |class: &Cycles| class.order == *order;
        self.transactions.order_by_schedule();
        for class in classes(Cycles { order: *order, ..forbidden }).into_iter().filter(is_of_it) {
            // These orders have no graver cycle.
            let objects = self.transactions.objects.clone();
            let found = Graph::of(&self.transactions).find(class).next();
            let (decided, witnesses) = decide(&mut self.transactions, &self.spans, class);
            let (Decided::Broken(_), Some(Found::Cycle(steps))) = (decided, found) else {
                continue;
            };
            self.transactions.objects = objects;
            self.transactions.turn_all();
            let witnesses = witnesses.into_iter().map(OperationId).collect();
            let supposed = self.supposed(&steps, class);
            let kind = self.name(&steps, *order);
            return Some(Cycle { steps, witnesses, supposed, ..Cycle::named(kind) });
        }
        None
    }
}

impl Kept {
    /// Broken, as the name alone says.
    pub(super) fn named(kind: AnomalyKind) -> Kept {
        Kept::No(Cycle::named(kind))
    }
}

fn lost_update(steps: Vec<Step>) -> Kept {
    Kept::No(Cycle { kind: AnomalyKind::LostUpdate, ..cycle(steps) })
}

/// A cycle of versions whose order is known.
fn cycle(steps: Vec<Step>) -> Cycle {
    let kind = kind(&steps, Order::Dependencies);
    Cycle { steps, ..Cycle::named(kind) }
}

/// The kinds of cycles that a level forbids, from the gravest on: those of dependencies alone first.
fn classes(forbidden: Cycles) -> Vec<Cycles> {
    let graver = [
        (false, Missed::None),
        (true, Missed::None),
        (true, Missed::One),
        (true, Missed::Apart),
        (true, Missed::Any),
    ];
    let orders = [Order::Dependencies, forbidden.order];
    let orders = &orders[..if forbidden.order == Order::Dependencies { 1 } else { 2 }];
    let classes = orders.iter().flat_map(|order| {
        let is_forbidden = |(reads, missed): &(bool, Missed)| {
            *missed <= forbidden.missed && (forbidden.reads || !reads)
        };
        let graver = graver.into_iter().filter(is_forbidden);
        graver.map(|(reads, missed)| Cycles { reads, missed, order: *order })
    });
    classes.collect()
}

/// The name of a cycle: what is the least that it needs.
fn kind(steps: &[Step], order: Order) -> AnomalyKind {
    let is_missed = |step: &Step| matches!(step.how, Dependency::Rw(_));
    let has = |how: fn(&Dependency) -> bool| steps.iter().any(|step| how(&step.how));
    let next = steps.iter().cycle().skip(1);
    let class = match steps.iter().filter(|step| is_missed(step)).count() {
        // Whichever of the two writes came first, a reader missed one.
        0 if has(|how| matches!(how, Dependency::Superseded { .. })) => 2,
        0 if !has(|how| matches!(how, Dependency::Wr(_))) => 0,
        0 => 1,
        1 => 2,
        _ if !steps.iter().zip(next).any(|(one, two)| is_missed(one) && is_missed(two)) => 3,
        _ => 4,
    };
    let names = if order == Order::RealTime || has(|how| *how == Dependency::RealTime) {
        [
            AnomalyKind::G0RealTime,
            AnomalyKind::G1cRealTime,
            AnomalyKind::GSingleRealTime,
            AnomalyKind::GNonadjacentRealTime,
            AnomalyKind::G2RealTime,
        ]
    } else if order == Order::Sessions || has(|how| *how == Dependency::Session) {
        [
            AnomalyKind::G0Process,
            AnomalyKind::G1cProcess,
            AnomalyKind::GSingleProcess,
            AnomalyKind::GNonadjacentProcess,
            AnomalyKind::G2Process,
        ]
    } else {
        [
            AnomalyKind::G0,
            AnomalyKind::G1c,
            AnomalyKind::GSingle,
            AnomalyKind::GNonadjacent,
            AnomalyKind::G2,
        ]
    };
    names[class]
}
