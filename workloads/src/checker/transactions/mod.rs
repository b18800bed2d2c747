//! The transaction checker: decides whether one serial order explains every answer, and if not,
//! which weaker levels hold.
//!
//! ```text
//! objects -> schedule -> one serial order            strictly serializable, and this is the proof
//!                     -> none: orders <-> graph      a cycle of dependencies, whatever the orders
//!                                         -> explain why each of its transactions comes first
//! ```
//!
//! It accepts transactions over lists and registers with unique values, and treats single
//! operations as transactions of one step. Lists are checked as in Elle (K. Kingsbury and P.
//! Alvaro, "Elle: inferring isolation anomalies from experimental observations", 2020). For
//! registers the unknown version orders are searched, so a pass is a proof for both.
//!
//! [`levels`] decides the weaker levels for [`super::consistency`]. Most of them need no search:
//! see [`commit_order`] and [`client_order`].

mod client_order;
mod commit_order;
mod components;
mod dancing_links;
mod explain;
mod graph;
mod interleavings;
mod levels;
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
use crate::history::level::{self, Cycles, Order, RwEdges};
use crate::history::{History, OperationId};
use crate::names::counted;
use crate::verdict::{AnomalyKind, Judgement, Verdict};

pub(super) use explain::Cycle;
use graph::{CycleSearch, Dependency, Graph, Step};
pub(super) use levels::{forbidden_by, forbids, misses_rows};
use objects::{NO_TRANSACTION, Object, Transactions, TxnEvidence, Version, VersionInfo};
use orders::{NODES_OF_REPORT, OrderSearch, decide};
use session_guarantees::GuaranteeResult;

/// The name of the checker.
pub(super) const NAME: &str = "transactions";

/// The cycles that strict serializability forbids: all of them, including real-time edges.
pub(super) const STRICT: Cycles =
    Cycles { reads: true, rw_edges: RwEdges::Any, order: Order::RealTime };

/// Checks strict serializability. The check is complete: it passes exactly the histories that have
/// a valid serial order. The verdict is `unknown` if values repeat or the search for version orders
/// exceeds its limit.
pub fn check(history: &History) -> Judgement {
    check_unique(history)
        .map_or_else(|why| Judgement::unknown(NAME, why), |(judgement, _)| judgement)
}

/// Checks each list and the transactions over them. Also returns the analysis, for other levels.
pub(crate) fn check_lists(history: &History) -> (Vec<Judgement>, Option<Analysis<'_>>) {
    let read = unjudged(NAME, history).is_none().then(|| Analysis::unique(history));
    match read {
        None => (vec![list::check(history), check(history)], None),
        Some(Err(why)) => (vec![list::check(history), Judgement::unknown(NAME, why)], None),
        Some(Ok(mut read)) => (vec![read.judge_lists(), read.judge_strictly()], Some(read)),
    }
}

/// Like [`check`], and also returns the analysis. The error explains why reads do not identify
/// their writers; only the general search can then decide.
pub(super) fn check_unique(history: &History) -> Result<(Judgement, Option<Analysis<'_>>), String> {
    match unjudged(NAME, history) {
        Some(unknown) => Ok((unknown, None)),
        None => Analysis::unique(history).map(|mut read| (read.judge_strictly(), Some(read))),
    }
}

/// A history parsed into transactions and versions, with cached results, so that several levels can
/// be checked.
pub(crate) struct Analysis<'h> {
    transactions: Transactions<'h>,
    /// The anomalies of single reads.
    findings: Findings<TxnEvidence>,
    /// For each version: the first completion and the last invocation among its writer and readers.
    spans: Vec<(LogicalTime, LogicalTime)>,
    /// The cached result of [`Analysis::is_serial`].
    is_serial: Option<bool>,
    /// The cached result of [`Analysis::is_serializable`].
    is_serializable: Option<bool>,
    /// The levels decided so far, by name.
    known: BTreeMap<&'static str, Holds>,
}

/// Limits of [`Analysis::is_serializable`]: its rounds, and the transactions scheduled in all rounds.
const ROUNDS_MAX: usize = 8;
const SCHEDULED_MAX: usize = 1_000_000;

/// Whether a consistency level holds for a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Holds {
    Yes,
    /// Refuted by this cycle. An anomaly of a single read has no steps.
    No(Cycle),
    /// Undecided.
    Unknown,
}

impl<'h> Analysis<'h> {
    /// Parses a history of registers and lists, or explains why it is not one. Reads that do not
    /// identify their writer are left out; see [`Analysis::ambiguity`].
    pub(super) fn of(history: &'h History) -> Result<Analysis<'h>, String> {
        let (transactions, findings) = objects::read(history)?;
        let (spans, known) = (Vec::new(), BTreeMap::new());
        Ok(Analysis {
            transactions,
            findings,
            spans,
            is_serial: None,
            is_serializable: None,
            known,
        })
    }

    /// Like [`Analysis::of`], but rejects ambiguous reads if the general search can judge them by real
    /// time.
    fn unique(history: &'h History) -> Result<Analysis<'h>, String> {
        let read = Analysis::of(history)?;
        match read.ambiguity().filter(|_| !history.header.lacks_real_time) {
            Some(why) => Err(why.to_string()),
            None => Ok(read),
        }
    }

    /// Explains why some reads do not identify their writer, if any do not.
    pub(super) fn ambiguity(&self) -> Option<&str> {
        self.transactions.ambiguity.as_deref()
    }

    /// Lowers the search budget, so that expensive levels stay undecided.
    pub(super) fn lower_budget(&mut self) {
        (self.transactions.nodes_left, self.transactions.is_budget_low) = (NODES_OF_REPORT, true);
    }

    /// Whether the scheduler found a serial order that respects real time. `true` is a proof,
    /// `false` is not.
    fn is_serial(&mut self) -> bool {
        self.is_serial.unwrap_or_else(|| self.arrange())
    }

    /// Runs the scheduler, and adopts its order as the assumed version order.
    fn arrange(&mut self) -> bool {
        let transactions = &mut self.transactions;
        let spans = schedule::spans(transactions);
        let schedule = schedule::schedule(transactions, &spans);
        let mut schedule_index = vec![0; transactions.is_included.len()];
        for (position, node) in (0..).zip(&schedule.order) {
            schedule_index[*node as usize] = position;
        }
        let is_incompatible = transactions.objects.iter().any(|object| object.is_incompatible);
        let is_serial = schedule.is_serial && !is_incompatible;
        (transactions.done, transactions.schedule_index) = (schedule.order, schedule_index);
        transactions.invalidate_orders();
        transactions.order_by_schedule();
        (self.spans, self.is_serial) = (spans, Some(is_serial));
        is_serial
    }

    /// Heuristic: drops the real-time bounds of transactions in cycles and schedules again. `true`
    /// is a proof of serializability, `false` proves nothing.
    fn is_serializable(&mut self) -> bool {
        if let Some(known) = self.is_serializable {
            return known;
        }
        let txns = &self.transactions;
        let times = (SCHEDULED_MAX / txns.is_included.len().max(1)).clamp(1, ROUNDS_MAX);
        let before = (
            txns.begins.clone(),
            txns.ends.clone(),
            txns.done.clone(),
            txns.schedule_index.clone(),
        );
        let spans = self.spans.clone();
        for _ in (0..times).take_while(|_| !is_time_over()) {
            let found: Vec<CycleSearch> = Graph::of(&self.transactions).find(STRICT).collect();
            let cycles = found.iter().filter_map(|found| match found {
                CycleSearch::Cycle(steps) => Some(steps),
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
        let txns = &mut self.transactions;
        (txns.begins, txns.ends, txns.done, txns.schedule_index) = before;
        txns.invalidate_orders();
        txns.order_by_schedule();
        self.is_serializable = Some(is_serializable);
        is_serializable
    }

    /// Decides whether some version order avoids these cycles.
    fn decide(&mut self, cycles: Cycles) -> OrderSearch {
        // Lists have a known version order, so the heuristic cannot help there.
        if cycles.order == Order::Dependencies && !self.is_of_lists() && self.is_serializable() {
            return OrderSearch::Found;
        }
        decide(&mut self.transactions, &self.spans, cycles).0
    }

    /// Checks each list by itself. Only lists with an anomalous read or a part in a cycle need the
    /// full list checker.
    fn judge_lists(&mut self) -> Judgement {
        let is_serial = self.is_serial();
        let txns = &self.transactions;
        if !self.is_of_lists() {
            return list::check(txns.history);
        }
        let is_acknowledged = |written: &&VersionInfo| {
            written.by != NO_TRANSACTION && txns.ends[written.by as usize] != NEVER
        };
        let counts = list::ListCounts {
            appends: txns.versions.iter().filter(is_acknowledged).count() as u64,
            reads: txns.answers,
            lists: txns.objects.len() as u64,
        };
        let is_wrong = |object: &Object<'_>| object.is_incompatible || object.has_aborted;
        let mut open: Vec<bool> = txns.objects.iter().map(is_wrong).collect();
        if !is_serial {
            for node in Graph::of(txns).nodes() {
                for version in txns.reads.get(*node).iter().chain(txns.writes.get(*node)) {
                    open[txns.versions[*version as usize].object as usize] = true;
                }
            }
        }
        let open = txns.objects.iter().zip(open).filter(|(_, is_open)| *is_open);
        let open: Vec<&Object<'_>> = open.map(|(object, _)| object).collect();
        // The readers and writers of a list are known, unless it has invalid elements.
        let mut nodes: Vec<u32> = match open.iter().any(|object| is_wrong(object)) {
            true => (0..txns.is_included.len() as u32).collect(),
            false => {
                let versions = open.iter().flat_map(|object| &object.order);
                let both = versions.flat_map(|version| {
                    let by = txns.versions[*version as usize].by;
                    txns.readers.get(*version).iter().copied().chain([by])
                });
                both.filter(|node| *node != NO_TRANSACTION).collect()
            }
        };
        nodes.sort_unstable();
        nodes.dedup();
        counts.judge_some(txns.history, &open.iter().map(|object| object.key).collect(), &nodes)
    }

    fn is_of_lists(&self) -> bool {
        self.transactions.objects.iter().all(|object| object.is_list)
    }

    /// Checks strict serializability.
    fn judge_strictly(&mut self) -> Judgement {
        let is_of_lists = self.is_of_lists();
        // The list checker already reports these kinds.
        let is_reported = |single: &Candidate<TxnEvidence>| {
            let kinds =
                [AnomalyKind::Phantom, AnomalyKind::Duplicate, AnomalyKind::IncompatibleOrder];
            is_of_lists && kinds.contains(&single.kind)
        };
        let cycles = self.counterexamples(&level::STRICT_SERIALIZABLE);
        self.judge(NAME, cycles, is_reported, "one order of {} explains every answer")
    }

    /// Explains why this history cannot prove any level, if it cannot.
    pub(super) fn no_pass_reason(&self) -> Option<String> {
        let txns = &self.transactions;
        let torn = txns.objects.iter().find(|object| object.is_incompatible);
        match (
            txns.answered,
            txns.answers,
            txns.ambiguity.as_ref().or(txns.no_pass_reason.as_ref()),
            torn,
        ) {
            (0, ..) => Some("no transaction was answered, so nothing can be checked".to_string()),
            (_, 0, ..) => Some("nothing was read, so nothing can be checked".to_string()),
            (_, _, Some(no_pass_reason), _) => Some(no_pass_reason.clone()),
            (.., Some(torn)) => Some(format!(
                "the reads of {} have no order in common, or elements that should not be there",
                torn.key
            )),
            _ => None,
        }
    }

    /// Builds the judgement from the cycles, or the reason for unknown, and from the anomalies of
    /// single reads that are not allowed. `proven` is the summary of a pass, with `{}` for the
    /// number of transactions.
    fn judge(
        &self,
        name: &str,
        cycles: Result<Vec<Cycle>, String>,
        is_allowed: impl Fn(&Candidate<TxnEvidence>) -> bool,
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
                proof: TxnEvidence::Cycle(index),
            });
        }
        let to_anomaly =
            |candidate: &Candidate<TxnEvidence>| transactions.to_anomaly(&cycles, candidate);
        let mut judgement = findings.judge(name, verdict, summary, to_anomaly);
        judgement.counts = BTreeMap::from([("transactions".to_string(), transactions.answered)]);
        judgement
    }

    /// Decides whether some version order avoids the forbidden cycles.
    pub(super) fn keeps(&mut self, forbidden: Cycles) -> Holds {
        if self.is_serial() {
            return Holds::Yes;
        }
        match self.decide(forbidden) {
            OrderSearch::Found => Holds::Yes,
            OrderSearch::OverBudget => Holds::Unknown,
            OrderSearch::Impossible(steps) => {
                let assumed = self.assumed(&steps, forbidden);
                Holds::No(Cycle { assumed, ..cycle(steps) })
            }
        }
    }

    /// Returns the indices of the steps that depend on an assumed version order.
    fn assumed(&self, steps: &[Step], cycles: Cycles) -> Vec<usize> {
        let (txns, positions) = (&self.transactions, self.transactions.positions());
        let is_open = |step: &Step| {
            txns.pair(step, &positions)
                .is_some_and(|pair| !txns.is_known(pair, &positions, &self.spans, cycles))
        };
        (0..steps.len()).filter(|position| is_open(&steps[*position])).collect()
    }

    /// Checks a session guarantee, which is identified by the anomaly that violates it.
    fn check_guarantee(&self, guarantee: AnomalyKind) -> Holds {
        match session_guarantees::check(&self.transactions, guarantee) {
            GuaranteeResult::Holds => Holds::Yes,
            GuaranteeResult::Violated(steps) => {
                let witnesses = self.transactions.readers_of_lists(&steps);
                Holds::No(Cycle { kind: guarantee, witnesses, ..cycle(steps) })
            }
            GuaranteeResult::Unknown => Holds::Unknown,
        }
    }

    /// Checks that no two transactions read the same version of an object and then both wrote it.
    fn loses_no_update(&self) -> Holds {
        let (txns, positions) = (&self.transactions, self.transactions.positions());
        let own = |node: u32, object: u32| {
            let is_same_object =
                |version: &&u32| txns.versions[**version as usize].object == object;
            txns.writes.get(node).iter().find(is_same_object).copied()
        };
        let mut is_open = false;
        // If a transaction read a list and then appended, its element must directly follow what it
        // read.
        for node in 0..txns.is_included.len() as u32 {
            for read in txns.reads.get(node) {
                let of = txns.versions[*read as usize].object;
                let object = &txns.objects[of as usize];
                let next = positions[*read as usize] + 1;
                if !object.is_list || object.is_incompatible {
                    continue;
                }
                if next >= object.known {
                    // The order of elements that were never read is unknown.
                    let is_of_other =
                        |version: &Version| txns.versions[*version as usize].by != node;
                    is_open |=
                        own(node, of).is_some() && object.order[next..].iter().any(is_of_other);
                    continue;
                }
                let missed = object.order[next];
                let by = txns.versions[missed as usize].by;
                // An append before the read is not a lost update.
                let is_later = |own: &u32| by != node && positions[*own as usize] > next;
                if let Some(own) = own(node, of).filter(is_later) {
                    let missed = Step { from: node, to: by, how: Dependency::Rw(missed) };
                    let over = Step { from: by, to: node, how: Dependency::Ww(own) };
                    return lost_update(vec![missed, over]);
                }
            }
        }
        for (version, written) in (0..).zip(&txns.versions) {
            let readers = txns.readers.get(version).iter();
            let updates = readers.filter_map(|node| Some((own(*node, written.object)?, *node)));
            let mut updates: Vec<(u32, u32)> = updates.collect();
            updates.sort_unstable_by_key(|(version, _)| positions[*version as usize]);
            updates.dedup();
            if let [(first, one), (second, other), ..] = updates[..] {
                let missed = Step { from: other, to: one, how: Dependency::Rw(first) };
                let over = Step { from: one, to: other, how: Dependency::Ww(second) };
                return lost_update(vec![missed, over]);
            }
            // It is unknown whether a blind write came in between, and whether the loss-free orders
            // of several registers are compatible.
            let is_update = |own: Option<u32>| own.is_some_and(|own| own != version);
            let is_list = txns.objects[written.object as usize].is_list;
            is_open |= !is_list
                && is_update(
                    txns.readers
                        .get(version)
                        .iter()
                        .find_map(|reader| own(*reader, written.object)),
                )
                && txns.objects[written.object as usize].order.len() > 2;
        }
        if is_open { Holds::Unknown } else { Holds::Yes }
    }

    /// Summarizes a cycle in one clause.
    pub(super) fn brief(&self, cycle: &Cycle) -> String {
        self.transactions.brief(cycle)
    }

    /// Classifies a cycle whose version order is known from `order`.
    fn name(&self, steps: &[Step], order: Order) -> AnomalyKind {
        match self.transactions.both_updated(steps) {
            Some(_) => AnomalyKind::LostUpdate,
            None => kind(steps, order),
        }
    }

    /// Returns one forbidden cycle of the most severe kind for each strongly connected component,
    /// or `None` if the search was inconclusive.
    fn cycles(&mut self, forbidden: Cycles) -> Option<Vec<Cycle>> {
        if self.is_serial() {
            return Some(Vec::new());
        }
        match self.decide(forbidden) {
            OrderSearch::Found => return Some(Vec::new()),
            OrderSearch::OverBudget => return None,
            OrderSearch::Impossible(_) => {}
        }
        let txns = &self.transactions;
        let positions = txns.positions();
        let is_certain = |steps: &[Step], order: Order| {
            self.assumed(steps, Cycles { order, ..forbidden }).is_empty()
        };
        let graph = Graph::of(txns);
        let (mut cycles, mut reported) = (Vec::new(), vec![false; txns.is_included.len()]);
        let mut search = graph.search();
        for class in classes(forbidden) {
            if class.rw_edges == RwEdges::None
                && graph.components(Cycles { order: class.order, ..forbidden }).is_empty()
            {
                continue;
            }
            for component in graph.components(class) {
                if !cycles.is_empty() && is_time_over() {
                    return Some(cycles);
                }
                if component.iter().any(|node| reported[*node as usize]) {
                    continue;
                }
                let CycleSearch::Cycle(mut steps) = graph.shortest(class, &component, &mut search)
                else {
                    continue;
                };
                self.prefer_reads(&mut steps);
                if is_certain(&steps, forbidden.order) {
                    component.iter().for_each(|node| reported[*node as usize] = true);
                    let witnesses = txns.witnesses(&steps, &positions, &self.spans);
                    let orders = [Order::Dependencies, Order::Sessions];
                    let order = orders.into_iter().find(|order| is_certain(&steps, *order));
                    let kind = self.name(&steps, order.unwrap_or(forbidden.order));
                    cycles.push(Cycle { kind, witnesses, ..cycle(steps) });
                }
            }
        }
        if cycles.is_empty() {
            // No cycle is certain by itself, but some pair of versions closes one in either order.
            cycles.push(self.unavoidable_cycle(forbidden)?);
        }
        Some(cycles)
    }

    /// Replaces a step that depends on an inferred version order by a wr dependency between the
    /// same transactions, which is a more direct proof.
    fn prefer_reads(&self, steps: &mut [Step]) {
        let txns = &self.transactions;
        let assumed = self.assumed(steps, Cycles { order: Order::Dependencies, ..STRICT });
        for position in assumed {
            let step = &mut steps[position];
            let is_from_source = |read: &&Version| txns.versions[**read as usize].by == step.from;
            if let Some(read) = txns.reads.get(step.to).iter().find(is_from_source) {
                step.how = Dependency::Wr(*read);
            }
        }
    }

    /// Returns one cycle of a history in which every version order has one. It is named after the
    /// weakest order and the most severe kind that no version order avoids. Returns `None` if the
    /// search exceeds its limit.
    fn unavoidable_cycle(&mut self, forbidden: Cycles) -> Option<Cycle> {
        let orders = [Order::Dependencies, Order::Sessions, Order::RealTime];
        let last = orders.iter().position(|order| *order == forbidden.order)?;
        let order = orders[..=last].iter().find(|order| {
            let cycles = Cycles { order: **order, ..forbidden };
            matches!(self.decide(cycles), OrderSearch::Impossible(_))
        })?;
        let has_order = |class: &Cycles| class.order == *order;
        self.transactions.order_by_schedule();
        for class in classes(Cycles { order: *order, ..forbidden }).into_iter().filter(has_order) {
            // The current version orders have no cycle of a more severe kind.
            let objects = self.transactions.objects.clone();
            let found = Graph::of(&self.transactions).find(class).next();
            let (decided, witnesses) = decide(&mut self.transactions, &self.spans, class);
            let (OrderSearch::Impossible(_), Some(CycleSearch::Cycle(steps))) = (decided, found)
            else {
                continue;
            };
            self.transactions.objects = objects;
            self.transactions.invalidate_orders();
            let witnesses = witnesses.into_iter().map(OperationId).collect();
            let assumed = self.assumed(&steps, class);
            let kind = self.name(&steps, *order);
            return Some(Cycle { steps, witnesses, assumed, ..Cycle::named(kind) });
        }
        None
    }
}

impl Holds {
    /// A refutation with only the kind of its anomaly.
    pub(super) fn named(kind: AnomalyKind) -> Holds {
        Holds::No(Cycle::named(kind))
    }
}

fn lost_update(steps: Vec<Step>) -> Holds {
    Holds::No(Cycle { kind: AnomalyKind::LostUpdate, ..cycle(steps) })
}

/// Creates a cycle from steps whose version order is known.
fn cycle(steps: Vec<Step>) -> Cycle {
    let kind = kind(&steps, Order::Dependencies);
    Cycle { steps, ..Cycle::named(kind) }
}

/// Returns the classes of forbidden cycles, most severe first, and those without session or
/// real-time edges before the others.
fn classes(forbidden: Cycles) -> Vec<Cycles> {
    let by_severity = [
        (false, RwEdges::None),
        (true, RwEdges::None),
        (true, RwEdges::One),
        (true, RwEdges::Apart),
        (true, RwEdges::Any),
    ];
    let orders = [Order::Dependencies, forbidden.order];
    let orders = &orders[..if forbidden.order == Order::Dependencies { 1 } else { 2 }];
    let classes = orders.iter().flat_map(|order| {
        let is_forbidden = |(reads, rw_edges): &(bool, RwEdges)| {
            *rw_edges <= forbidden.rw_edges && (forbidden.reads || !reads)
        };
        let by_severity = by_severity.into_iter().filter(is_forbidden);
        by_severity.map(|(reads, rw_edges)| Cycles { reads, rw_edges, order: *order })
    });
    classes.collect()
}

/// Classifies a cycle as G0, G1c, G-single, G-nonadjacent or G2, with its process or real-time
/// variant.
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
