//! The transaction checker: decides whether one serial order explains every answer, and if not,
//! which weaker levels hold.
//!
//! ```text
//! objects -> schedule -> one serial order            strictly serializable, and this is the proof
//!                     -> none: graph                 a cycle of certain dependencies, or no cycle
//!                           -> neither: orders       prune and search the orders of the versions
//!                                    -> explain      why each transaction of a cycle comes first
//! ```
//!
//! It accepts transactions over lists and registers with unique values, and treats single
//! operations as transactions of one step. Lists are checked as in Elle (K. Kingsbury and P.
//! Alvaro, "Elle: inferring isolation anomalies from experimental observations", 2020). For
//! registers the unknown version orders are searched, so a pass is a proof for both.
//!
//! [`levels`] decides the weaker levels for [`super::consistency`]. Most of them need no search:
//! see [`commit_order`] and [`client_order`].

mod classes;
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

use super::support::findings::{Candidate, Findings, Rank};
use super::support::time::{LogicalTime, NEVER};
use super::{list, unjudged};
use crate::checker::search::Budget;
use crate::history::level::{self, Cycles, Guarantee, Order, RwEdges};
use crate::history::{History, OperationId};
use crate::names::counted;
use crate::verdict::{AnomalyKind, Judgement, Verdict};

pub(super) use explain::Cycle;
use graph::{CycleSearch, Dependency, Graph, Step};
pub(super) use levels::{forbidden_by, forbids, misses_rows};
use objects::{NO_TRANSACTION, Object, Transactions, TxnEvidence, Version, VersionInfo};
use orders::{Forbidden, OrderSearch, Orders};
pub(super) use session_guarantees::MissedWrite;

/// The name of the checker.
pub(super) const NAME: &str = "transactions";

/// The cycles that strict serializability forbids: all of them, including real-time edges.
pub(super) const STRICT: Cycles =
    Cycles { reads: true, rw_edges: RwEdges::Any, order: Order::RealTime };

/// Checks strict serializability. The check is complete: it passes exactly the histories that have
/// a valid serial order. The verdict is `unknown` if values repeat or the search for version orders
/// exceeds its budget.
pub fn check(history: &History, budget: Budget<'_>) -> Judgement {
    check_unique(history, budget)
        .map_or_else(|why| Judgement::unknown(NAME, why), |(judgement, _)| judgement)
}

/// Checks each list and the transactions over them. Also returns the analysis, for other levels.
pub(crate) fn check_lists<'h>(
    history: &'h History,
    budget: Budget<'h>,
) -> (Vec<Judgement>, Option<Analysis<'h>>) {
    let read = unjudged(NAME, history).is_none().then(|| Analysis::unique(history, budget));
    match read {
        None => (vec![list::check(history), check(history, budget)], None),
        Some(Err(why)) => (vec![list::check(history), Judgement::unknown(NAME, why)], None),
        Some(Ok(mut read)) => (vec![read.judge_lists(), read.judge_strictly()], Some(read)),
    }
}

/// Like [`check`], and also returns the analysis. The error explains why reads do not identify
/// their writers; only the general search can then decide.
pub(super) fn check_unique<'h>(
    history: &'h History,
    budget: Budget<'h>,
) -> Result<(Judgement, Option<Analysis<'h>>), String> {
    match unjudged(NAME, history) {
        Some(unknown) => Ok((unknown, None)),
        None => {
            Analysis::unique(history, budget).map(|mut read| (read.judge_strictly(), Some(read)))
        }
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
    /// The levels decided so far, by name.
    known: BTreeMap<&'static str, Holds>,
}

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
    pub(super) fn of(history: &'h History, budget: Budget<'h>) -> Result<Analysis<'h>, String> {
        let (transactions, findings) = objects::read(history, budget)?;
        let known = BTreeMap::new();
        Ok(Analysis { transactions, findings, spans: Vec::new(), is_serial: None, known })
    }

    /// Like [`Analysis::of`], but rejects ambiguous reads if the general search can judge them by real
    /// time.
    fn unique(history: &'h History, budget: Budget<'h>) -> Result<Analysis<'h>, String> {
        let read = Analysis::of(history, budget)?;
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
        self.transactions.budget = self.transactions.budget.brief();
    }

    /// Whether the scheduler found a serial order that respects real time. `true` is a proof,
    /// `false` is not.
    fn is_serial(&mut self) -> bool {
        self.is_serial.unwrap_or_else(|| self.arrange())
    }

    /// Runs the scheduler, and adopts its order as the assumed version order.
    fn arrange(&mut self) -> bool {
        self.spans = schedule::spans(&self.transactions);
        let schedule = schedule::schedule(&self.transactions, &self.spans);
        self.transactions.adopt_schedule(schedule.order);

        let is_incompatible = self.transactions.objects.iter().any(|object| object.is_incompatible);
        *self.is_serial.insert(schedule.is_serial && !is_incompatible)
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
            (0, ..) | (_, 0, ..) if txns.has_repeated_elements => txns.no_pass_reason.clone(),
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

        let positions = self.transactions.positions();
        let mut is_acyclic = true;
        for found in Graph::of(&self.transactions).find(forbidden) {
            is_acyclic = false;
            if let CycleSearch::Cycle(steps) = found
                && let Some(cycle) = self.certain_cycle(steps, forbidden, &positions)
            {
                return Holds::No(cycle);
            }
        }

        if is_acyclic { Holds::Yes } else { self.search_orders(forbidden.into()) }
    }

    /// Decides a level by a search for version orders. The scheduler must have run.
    fn search_orders(&self, forbidden: Forbidden) -> Holds {
        let orders = Orders::new(&self.transactions);
        match orders.decide(forbidden) {
            OrderSearch::Found => Holds::Yes,
            OrderSearch::OverBudget => Holds::Unknown,
            OrderSearch::Impossible(refutation) => Holds::No(orders.explain(refutation, forbidden)),
        }
    }

    /// Returns whether a step holds under every version order that avoids these cycles.
    fn is_certain(&self, step: &Step, cycles: Cycles, positions: &[usize]) -> bool {
        let pair = self.transactions.pair(step, positions);
        pair.is_none_or(|pair| self.transactions.is_known(pair, positions, &self.spans, cycles))
    }

    /// Returns a cycle of the schedule's version orders as a counterexample, if all its steps are certain.
    /// It is named after the most severe class that also includes the reasons for those orders.
    fn certain_cycle(
        &self,
        steps: Vec<Step>,
        forbidden: Cycles,
        positions: &[usize],
    ) -> Option<Cycle> {
        let are_certain = |class| steps.iter().all(|step| self.is_certain(step, class, positions));
        if !are_certain(forbidden) {
            return None;
        }

        let own = classes::of_steps(&steps);
        let mut candidates = classes::within(forbidden);
        let class =
            candidates.find(|class| classes::includes(*class, own) && are_certain(*class))?;
        let kind = match self.transactions.both_updated(&steps) {
            Some(_) => AnomalyKind::LostUpdate,
            None => classes::anomaly(class),
        };

        let witnesses = self.transactions.witnesses(&steps, positions, &self.spans);
        Some(Cycle { steps, witnesses, ..Cycle::named(kind) })
    }

    fn check_guarantee(&self, guarantee: Guarantee) -> Holds {
        let result = session_guarantees::check(&self.transactions, guarantee);
        let Some(violation) = result.violations.into_iter().next() else {
            return if result.is_complete { Holds::Yes } else { Holds::Unknown };
        };

        let steps = violation.steps(&self.transactions);
        let witnesses = self.transactions.readers_of_lists(&steps);
        Holds::No(Cycle { kind: guarantee.into(), witnesses, ..cycle(steps) })
    }

    /// Returns every read that violates a session guarantee, and whether all reads were judged.
    pub(super) fn missed_writes(&self, guarantee: Guarantee) -> (Vec<MissedWrite>, bool) {
        let result = session_guarantees::check(&self.transactions, guarantee);
        let violations = result.violations.iter();
        let missed = violations.filter_map(|violation| violation.missed_write(&self.transactions));
        (missed.collect(), result.is_complete)
    }

    /// Checks that no two transactions read the same version of an object and then both wrote it. The result
    /// is unknown if the loss of an update depends on the version orders.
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

    /// Returns the cycles that refute a level: a certain one of the most severe class for each strongly
    /// connected component, or else the one of the search. Returns `None` if the budget ended first.
    fn cycles(&mut self, forbidden: Cycles) -> Option<Vec<Cycle>> {
        let first = match self.keeps(forbidden) {
            Holds::Yes => return Some(Vec::new()),
            Holds::No(cycle) => Some(cycle),
            Holds::Unknown => None,
        };

        let certain = self.certain_cycles(forbidden);
        if certain.is_empty() { first.map(|cycle| vec![cycle]) } else { Some(certain) }
    }

    fn certain_cycles(&self, forbidden: Cycles) -> Vec<Cycle> {
        let positions = self.transactions.positions();
        let graph = Graph::of(&self.transactions);
        let mut search = graph.search();
        let mut is_reported = vec![false; self.transactions.is_included.len()];
        let mut cycles = Vec::new();

        let has_order =
            |class: &Cycles| [Order::Dependencies, forbidden.order].contains(&class.order);
        for class in classes::within(forbidden).filter(has_order) {
            if class.rw_edges == RwEdges::None
                && graph.components(Cycles { order: class.order, ..forbidden }).is_empty()
            {
                continue;
            }

            for component in graph.components(class) {
                if self.transactions.budget.is_time_over() {
                    return cycles;
                }
                if component.iter().any(|node| is_reported[*node as usize]) {
                    continue;
                }

                let found = graph.shortest(class, &component, &mut search);
                let CycleSearch::Cycle(mut steps) = found else { continue };
                self.prefer_reads(&mut steps, &positions);
                if let Some(cycle) = self.certain_cycle(steps, forbidden, &positions) {
                    component.iter().for_each(|node| is_reported[*node as usize] = true);
                    cycles.push(cycle);
                }
            }
        }
        cycles
    }

    /// Replaces a step that depends on an inferred version order by a wr dependency between the
    /// same transactions, which is a more direct proof.
    fn prefer_reads(&self, steps: &mut [Step], positions: &[usize]) {
        let txns = &self.transactions;
        let without_times = Cycles { order: Order::Dependencies, ..STRICT };
        for step in steps.iter_mut().filter(|step| !self.is_certain(step, without_times, positions))
        {
            let is_from_source = |read: &&Version| txns.writer(**read) == step.from;
            if let Some(read) = txns.reads.get(step.to).iter().find(is_from_source) {
                step.how = Dependency::Wr(*read);
            }
        }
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
    let kind = classes::anomaly(classes::of_steps(&steps));
    Cycle { steps, ..Cycle::named(kind) }
}
