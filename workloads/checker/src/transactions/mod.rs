//! The transaction checker. It decides whether one serial order explains every response, and if
//! not, which weaker levels hold.
//!
//! ```text
//! objects -> schedule -> one serial order            strictly serializable, and this is the proof
//!                     -> none: graph                 a cycle of certain dependencies, or no cycle
//!                           -> neither: orders       prune and search the version orders
//!                                    -> explain      why each transaction in a cycle comes first
//! ```
//!
//! For example, suppose T1 reads x and writes y, T2 reads y and writes x, and neither sees the
//! other's write. The scheduler finds no serial order, and the graph has a cycle with two rw edges.
//! We report G2, which serializability forbids but snapshot isolation allows.
//!
//! We accept transactions over lists and registers with unique values, and treat single operations
//! as one-step transactions. Lists are checked as in Elle (K. Kingsbury and P. Alvaro, "Elle:
//! inferring isolation anomalies from experimental observations", 2020). For registers, we search
//! the unknown version orders, so a pass is a proof for both.
//!
//! [`levels`] decides the weaker levels for [`super::check::level`]. Most of them need no search:
//! see [`commit_order`].

mod classes;
mod commit_order;
mod components;
mod dancing_links;
mod explain;
mod graph;
mod levels;
mod lost_updates;
mod objects;
mod orders;
mod paths;
pub mod rw_register;
mod schedule;
mod session_guarantees;
pub mod sessions;

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;
use splitbrain_history::level::{self, Cycles, Guarantee, Order, RwEdges};
use splitbrain_history::names::counted;
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, OperationId};

use super::support::findings::{Candidate, Findings, Rank};
use super::support::time::NEVER;
use super::support::unjudged;
use crate::linearizable::list;
use crate::search::Budget;
use crate::support::Undecidable;

pub(crate) use explain::Cycle;
use graph::{CycleSearch, Dependency, Graph, Step};
pub(crate) use levels::{forbidden_by, forbids};
use objects::{NO_TRANSACTION, Node, Object, Transactions, TxnEvidence, Version, VersionInfo};
use orders::{Forbidden, OrderSearch, Orders};
use schedule::Span;
pub(crate) use session_guarantees::MissedWrite;

/// The checker's name.
pub(crate) const NAME: &str = "transactions";

/// The cycles that strict serializability forbids: all of them, including cycles with real-time
/// edges.
pub(crate) const STRICT: Cycles =
    Cycles { reads: true, rw_edges: RwEdges::Any, order: Order::RealTime };

/// Checks strict serializability. The check is complete: it passes exactly the histories that have
/// a valid serial order. The verdict is `unknown` if values repeat or the search for version orders
/// exceeds its budget.
pub fn check(history: &History, budget: Budget<'_>) -> Judgement {
    check_unique(history, budget)
        .map_or_else(|why| Judgement::unknown(NAME, why), |(judgement, _)| judgement)
}

/// Checks each list, and the transactions over the lists. Also returns the analysis, for checking
/// other levels.
pub(crate) fn check_lists<'h>(
    history: &'h History,
    budget: Budget<'h>,
) -> (Vec<Judgement>, Option<Analysis<'h>>) {
    if unjudged(NAME, history).is_some() {
        return (vec![list::check(history), check(history, budget)], None);
    }

    match Analysis::with_unique_values(history, budget) {
        Ok(mut analysis) => {
            (vec![analysis.judge_lists(), analysis.judge_strictly()], Some(analysis))
        }
        Err(why) => (vec![list::check(history), Judgement::unknown(NAME, why)], None),
    }
}

/// Like [`check`], but also returns the analysis. If reads do not identify their writers, the error
/// explains why, and only the general search can decide.
pub(crate) fn check_unique<'h>(
    history: &'h History,
    budget: Budget<'h>,
) -> Result<(Judgement, Option<Analysis<'h>>), Undecidable> {
    if let Some(unknown) = unjudged(NAME, history) {
        return Ok((unknown, None));
    }

    let mut analysis = Analysis::with_unique_values(history, budget)?;
    Ok((analysis.judge_strictly(), Some(analysis)))
}

/// A history parsed into transactions and versions, with cached results, so that several levels can
/// be checked.
pub(crate) struct Analysis<'h> {
    transactions: Transactions<'h>,
    /// The single-read anomalies.
    findings: Findings<TxnEvidence>,
    /// Each version's span. Empty until the scheduler has run.
    spans: Vec<Span>,
    /// The cached result of [`Analysis::is_serial`].
    is_serial: Option<bool>,
    /// The levels decided so far, by name.
    known: BTreeMap<&'static str, Holds>,
}

/// Whether a consistency level holds for a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Holds {
    Yes,
    /// Refuted by this cycle. For a single-read anomaly, the cycle has no steps.
    No(Cycle),
    /// Undecided.
    Unknown,
}

impl<'h> Analysis<'h> {
    /// Parses a history with registers and lists, or explains why we can't. Reads that do not
    /// identify their writer are left out; see [`Analysis::ambiguity`].
    pub(crate) fn parse(
        history: &'h History,
        budget: Budget<'h>,
    ) -> Result<Analysis<'h>, Undecidable> {
        let (transactions, findings) = objects::parse(history, budget)?;
        let known = BTreeMap::new();
        Ok(Analysis { transactions, findings, spans: Vec::new(), is_serial: None, known })
    }

    /// Like [`Analysis::parse`], but rejects ambiguous reads if the history has real time, since
    /// the general search can then judge them.
    fn with_unique_values(
        history: &'h History,
        budget: Budget<'h>,
    ) -> Result<Analysis<'h>, Undecidable> {
        let analysis = Analysis::parse(history, budget)?;
        if let Some(why) = analysis.ambiguity()
            && !history.header.lacks_real_time
        {
            return Err(Undecidable::Ambiguous(why.to_string()));
        }
        Ok(analysis)
    }

    /// If some reads do not identify their writer, explains why.
    pub(crate) fn ambiguity(&self) -> Option<&str> {
        self.transactions.ambiguity.as_deref()
    }

    /// Lowers the search budget, so that expensive levels stay undecided.
    pub(crate) fn lower_budget(&mut self) {
        self.transactions.budget = self.transactions.budget.brief();
    }

    /// Returns whether the scheduler found a serial order that respects real time. `true` is a
    /// proof, but `false` is not.
    fn is_serial(&mut self) -> bool {
        self.is_serial.unwrap_or_else(|| self.run_scheduler())
    }

    /// Runs the scheduler, and adopts its order as the assumed version order.
    fn run_scheduler(&mut self) -> bool {
        self.spans = schedule::spans(&self.transactions);
        let schedule = schedule::schedule(&self.transactions, &self.spans);
        self.transactions.adopt_schedule(schedule.order);

        let is_incompatible = self.transactions.objects.iter().any(|object| object.is_incompatible);
        *self.is_serial.insert(schedule.is_serial && !is_incompatible)
    }

    /// Checks each list on its own. We only need the full list checker for lists that have an
    /// anomalous read or are involved in a cycle.
    fn judge_lists(&mut self) -> Judgement {
        let is_serial = self.is_serial();
        let txns = &self.transactions;
        if !self.uses_lists() {
            return list::check(txns.history);
        }

        let is_acknowledged = |written: &&VersionInfo| {
            written.by != NO_TRANSACTION && txns.ends[written.by as usize] != NEVER
        };
        let counts = list::ListCounts {
            appends: txns.versions.iter().filter(is_acknowledged).count() as u64,
            reads: txns.answered_reads,
            lists: txns.objects.len() as u64,
        };

        let lists = self.suspect_lists(is_serial);
        let keys: FxHashSet<_> = lists.iter().map(|list| list.key).collect();
        counts.judge_some(txns.history, &keys, &self.operations_on(&lists))
    }

    /// Returns the lists that have an invalid read, or are used by a transaction that may be in a
    /// cycle.
    fn suspect_lists(&self, is_serial: bool) -> Vec<&Object<'h>> {
        let txns = &self.transactions;
        let mut is_suspect: Vec<bool> = txns.objects.iter().map(Object::has_invalid_read).collect();

        if !is_serial {
            for node in Graph::new(txns).nodes() {
                for version in txns.reads.get(*node).iter().chain(txns.writes.get(*node)) {
                    is_suspect[txns.object_index(*version) as usize] = true;
                }
            }
        }

        let lists = txns.objects.iter().zip(is_suspect);
        lists.filter(|(_, is_suspect)| *is_suspect).map(|(list, _)| list).collect()
    }

    /// Returns the operations that may have used these lists, sorted.
    fn operations_on(&self, lists: &[&Object<'_>]) -> Vec<Node> {
        let txns = &self.transactions;

        // We know a list's readers and writers, unless it has invalid elements.
        if lists.iter().any(|list| list.has_invalid_read()) {
            return (0..txns.is_included.len() as Node).collect();
        }

        let mut nodes: Vec<Node> = lists
            .iter()
            .flat_map(|list| &list.order)
            .flat_map(|version| txns.readers_and_writer(*version))
            .filter(|node| *node != NO_TRANSACTION)
            .collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    fn uses_lists(&self) -> bool {
        self.transactions.objects.iter().all(|object| object.is_list)
    }

    /// Checks strict serializability.
    fn judge_strictly(&mut self) -> Judgement {
        // The list checker already reports these kinds.
        let list_findings =
            [AnomalyKind::Phantom, AnomalyKind::Duplicate, AnomalyKind::IncompatibleOrder];
        let uses_lists = self.uses_lists();
        let is_reported =
            |single: &Candidate<TxnEvidence>| uses_lists && list_findings.contains(&single.kind);

        let cycles = self.counterexamples(&level::STRICT_SERIALIZABLE);
        self.judge(NAME, cycles, is_reported, "one order of {} explains every response")
    }

    /// If this history cannot prove any level, explains why.
    pub(crate) fn no_pass_reason(&self) -> Option<String> {
        let txns = &self.transactions;

        // If nothing remains because we left objects out, that is the better explanation.
        if txns.has_left_out_objects && (txns.answered == 0 || txns.answered_reads == 0) {
            return txns.no_pass_reason.clone();
        }
        if txns.answered == 0 {
            return Some("no transaction got a response, so nothing can be checked".to_string());
        }
        if txns.answered_reads == 0 {
            return Some("nothing was read, so nothing can be checked".to_string());
        }
        if let Some(reason) = txns.ambiguity.as_ref().or(txns.no_pass_reason.as_ref()) {
            return Some(reason.clone());
        }

        let incompatible = txns.objects.iter().find(|object| object.is_incompatible)?;
        Some(format!(
            "the reads of {} have no order in common, or elements that should not be there",
            incompatible.key
        ))
    }

    /// Builds the judgement. It fails if there is a cycle, or a single-read anomaly that is not
    /// allowed. Otherwise it passes, unless `cycles` is an error, in which case it is unknown for
    /// that reason. `proven` is the summary for a pass, with `{}` standing for the number of
    /// transactions.
    fn judge(
        &self,
        name: &str,
        cycles: Result<Vec<Cycle>, Undecidable>,
        is_allowed: impl Fn(&Candidate<TxnEvidence>) -> bool,
        proven: &str,
    ) -> Judgement {
        let answered = counted(self.transactions.answered, "transaction");
        let (clean_verdict, summary, cycles) = match cycles {
            Ok(cycles) => (Verdict::Pass, proven.replace("{}", &answered), cycles),
            Err(why) => (Verdict::Unknown, why.to_string(), Vec::new()),
        };

        let mut findings = self.findings.clone();
        findings.retain(|single| !is_allowed(single));
        for (index, cycle) in cycles.iter().enumerate() {
            findings.push(cycle_candidate(cycle, index));
        }

        let transactions = &self.transactions;
        let to_anomaly =
            |candidate: &Candidate<TxnEvidence>| transactions.to_anomaly(&cycles, candidate);
        let mut judgement = findings.judge(name, clean_verdict, summary, to_anomaly);
        judgement.counts = BTreeMap::from([("transactions".to_string(), transactions.answered)]);
        judgement
    }

    /// Decides whether some version order avoids the forbidden cycles.
    pub(crate) fn keeps(&mut self, forbidden: Cycles) -> Holds {
        if self.is_serial() {
            return Holds::Yes;
        }

        // Try the schedule's version orders first. We only need to search if a cycle is uncertain.
        let positions = self.transactions.positions();
        let mut is_acyclic = true;
        for found in Graph::new(&self.transactions).find(forbidden) {
            is_acyclic = false;
            if let CycleSearch::Cycle(steps) = found
                && let Some(cycle) = self.certain_cycle(steps, forbidden, &positions)
            {
                return Holds::No(cycle);
            }
        }

        if is_acyclic { Holds::Yes } else { self.search_orders(forbidden.into()) }
    }

    /// Decides a level by searching for version orders. The scheduler must have run.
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
        self.transactions.is_certain(step, positions, &self.spans, cycles)
    }

    /// Turns a cycle under the schedule's version orders into a counterexample, if all its steps
    /// are certain. We name it after the most severe class that also includes the reasons for those
    /// orders.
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

        let own = classes::classify(&steps);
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
        Holds::No(Cycle { steps, witnesses, ..Cycle::named(guarantee.into()) })
    }

    /// Returns every read that violates a session guarantee, and whether all reads were judged.
    pub(crate) fn missed_writes(&self, guarantee: Guarantee) -> (Vec<MissedWrite>, bool) {
        let result = session_guarantees::check(&self.transactions, guarantee);
        let violations = result.violations.iter();
        let missed = violations.filter_map(|violation| violation.missed_write(&self.transactions));
        (missed.collect(), result.is_complete)
    }

    /// Summarizes a cycle in one clause.
    pub(crate) fn brief(&self, cycle: &Cycle) -> String {
        self.transactions.brief(cycle)
    }

    /// Returns the cycles that refute a level: for each strongly connected component, a certain
    /// cycle in the most severe class, or else the cycle that the search found. Returns `None` if
    /// the budget ran out first.
    fn cycles(&mut self, forbidden: Cycles) -> Option<Vec<Cycle>> {
        let first = match self.keeps(forbidden) {
            Holds::Yes => return Some(Vec::new()),
            Holds::No(cycle) => Some(cycle),
            Holds::Unknown => None,
        };

        let certain = self.certain_cycles(forbidden);
        if certain.is_empty() { first.map(|cycle| vec![cycle]) } else { Some(certain) }
    }

    /// Finds forbidden cycles that are certain, meaning that they do not depend on a guessed
    /// version order. Tries the cycle classes that `forbidden` includes (G0, G1c and so on), the
    /// most severe first, and reports at most one cycle per strongly connected component. Stops
    /// early if time runs out.
    fn certain_cycles(&self, forbidden: Cycles) -> Vec<Cycle> {
        let positions = self.transactions.positions();
        let graph = Graph::new(&self.transactions);
        let mut search = graph.new_search();
        let mut is_reported = vec![false; self.transactions.is_included.len()];
        let mut cycles = Vec::new();

        // A class's order says which edges it has besides ww, wr and rw: none, session edges, or
        // real-time edges. We only try the classes with none, or with the same edges as
        // `forbidden`.
        let tried_orders = [Order::Dependencies, forbidden.order];
        for class in classes::within(forbidden).filter(|class| tried_orders.contains(&class.order))
        {
            // As a shortcut, a class without rw edges has no cycle if the widest class with the
            // same order has none.
            let widest = Cycles { order: class.order, ..forbidden };
            if class.rw_edges == RwEdges::None && graph.components(widest).is_empty() {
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
                // The graph uses guessed version orders. Replace each step that depends on an order
                // with a wr edge between the same transactions, if there is one. Drop any cycle
                // that still needs a guess.
                self.prefer_wr_steps(&mut steps, &positions);
                if let Some(cycle) = self.certain_cycle(steps, forbidden, &positions) {
                    for node in &component {
                        is_reported[*node as usize] = true;
                    }
                    cycles.push(cycle);
                }
            }
        }
        cycles
    }

    /// Replaces each step that depends on an inferred version order with a wr dependency between
    /// the same transactions, if there is one. That makes the proof more direct.
    fn prefer_wr_steps(&self, steps: &mut [Step], positions: &[usize]) {
        let txns = &self.transactions;
        let without_times = Cycles { order: Order::Dependencies, ..STRICT };

        for step in steps {
            if self.is_certain(step, without_times, positions) {
                continue;
            }

            let is_from_source = |read: &&Version| txns.writer(**read) == step.from;
            if let Some(read) = txns.reads.get(step.to).iter().find(is_from_source) {
                step.how = Dependency::Wr(*read);
            }
        }
    }
}

impl Holds {
    /// Returns a refutation that only has an anomaly kind.
    pub(crate) fn named(kind: AnomalyKind) -> Holds {
        Holds::No(Cycle::named(kind))
    }
}

/// Ranks the cycle with this index. Its culprit is its reader, or else its last transaction.
fn cycle_candidate(cycle: &Cycle, index: usize) -> Candidate<TxnEvidence> {
    let nodes = cycle.steps.iter().map(|step| step.from);
    let first = nodes.clone().min().unwrap_or_default();
    let last = nodes.max().unwrap_or_default();

    Candidate {
        kind: cycle.kind,
        culprit: OperationId(cycle.reader.unwrap_or(last)),
        rank: Rank { operations: cycle.steps.len() as u64, span: u64::from(last - first) },
        proof: TxnEvidence::Cycle(index),
    }
}
