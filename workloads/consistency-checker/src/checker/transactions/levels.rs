//! Decides a consistency level by its own rule or by implication: refuting a level refutes every
//! stronger one, and proving a level proves every weaker one.

use super::graph::Dependency;
use super::objects::TxnEvidence;
use super::orders::Forbidden;
use super::{Analysis, Cycle, Holds, STRICT, client_order, commit_order, interleavings};
use crate::checker::support::findings::Candidate;
use crate::history::level::{self, Cycles, LEVELS, LevelSpec, Order, Rule, RwEdges};
use crate::history::{History, OperationId};
use crate::names::counted;
use crate::verdict::{AnomalyKind, Judgement};

/// Returns the weakest level that forbids an anomaly of a single read.
pub(in crate::checker) fn forbidden_by(kind: AnomalyKind) -> &'static LevelSpec {
    match kind {
        AnomalyKind::Phantom | AnomalyKind::Duplicate => &level::READ_UNCOMMITTED,
        AnomalyKind::Internal => &level::READ_ATOMIC,
        _ => &level::READ_COMMITTED,
    }
}

/// Whether a level forbids an anomaly of a single read.
pub(in crate::checker) fn forbids(row: &LevelSpec, kind: AnomalyKind) -> bool {
    match row.rule {
        // Clients may have seen independent writes in different orders.
        Rule::Causal | Rule::CausalMemory | Rule::Pram => kind != AnomalyKind::IncompatibleOrder,
        Rule::Session(_) | Rule::Implied => matches!(
            kind,
            AnomalyKind::Phantom
                | AnomalyKind::AbortedRead
                | AnomalyKind::G1a
                | AnomalyKind::Duplicate
        ),
        _ => row.implies(forbidden_by(kind)),
    }
}

fn forbids_read(row: &LevelSpec, single: &Candidate<TxnEvidence>) -> bool {
    // Read committed allows reads that do not repeat, but not to miss an own write.
    let misses_own_write =
        matches!(single.proof, TxnEvidence::Internal { misses_own_write: true, .. });
    forbids(row, single.kind) || misses_own_write && row.implies(&level::READ_COMMITTED)
}

/// Whether a violation of the level may be spurious: repeatable read allows predicate reads to miss
/// rows, and this checker cannot tell them from other reads.
pub(in crate::checker) fn misses_rows(history: &History, row: &LevelSpec) -> bool {
    history.header.reads_by_condition && *row == level::REPEATABLE_READ
}

/// Returns a note on the definition used, for level names that have several in the literature.
fn definition(row: &LevelSpec) -> &'static str {
    match row {
        _ if *row == level::READ_COMMITTED => {
            " (Adya's PL-2; for that of AWDIT and Plume ask for awdit-read-committed)"
        }
        _ if *row == level::READ_ATOMIC => {
            " (without sessions; for that of AWDIT and Plume ask for awdit-read-atomic)"
        }
        _ => "",
    }
}

fn is_searched(row: &LevelSpec) -> bool {
    matches!(row.rule, Rule::Cycles(_) | Rule::Linearizable)
}

impl Analysis<'_> {
    /// Judges the history by one level.
    pub(in crate::checker) fn judge_level(&mut self, row: &'static LevelSpec) -> Judgement {
        let cycles = self.counterexamples(row);
        let definition = match row.rule {
            Rule::Causal if self.known.get(level::CAUSAL_CONVERGENCE.name) == Some(&Holds::Yes) => {
                " (causal convergence; causal-memory is a level of its own)"
            }
            Rule::Causal if self.known.get(level::CAUSAL_MEMORY.name) == Some(&Holds::Yes) => {
                " (causal memory; causal-convergence is a level of its own)"
            }
            _ => definition(row),
        };
        let proven = format!("{{}} keep the level {}{definition}", row.name);
        self.judge(row.name, cycles, |single| !forbids_read(row, single), &proven)
    }

    /// Returns the cycles that refute a level; none if it holds apart from single reads. The error
    /// explains why the level is undecided.
    pub(super) fn counterexamples(
        &mut self,
        row: &'static LevelSpec,
    ) -> Result<Vec<Cycle>, String> {
        let (holds, cycles) = match row.rule {
            Rule::Cycles(cycles) => self.search_all(row, cycles),
            Rule::Linearizable => self.search_all(row, STRICT),
            // Report cycles in addition to the anomalies of single reads.
            Rule::WriteOrder | Rule::CommitOrder { .. } if self.forbidden_read(row).is_some() => {
                (self.by_rule(row), Vec::new())
            }
            _ => (self.holds(row), Vec::new()),
        };
        match holds {
            _ if !cycles.is_empty() => Ok(cycles),
            Holds::Yes => Ok(Vec::new()),
            Holds::No(cycle) if !cycle.operations().is_empty() => Ok(vec![cycle]),
            Holds::No(_) | Holds::Unknown => Err(self.why_unknown(row)),
        }
    }

    /// Decides a level that needs a search, and returns every cycle found.
    fn search_all(&mut self, row: &'static LevelSpec, forbidden: Cycles) -> (Holds, Vec<Cycle>) {
        if self.cannot_search(row) {
            return (self.holds(row), Vec::new());
        }
        if self.refuted_without_search(row).is_some() {
            self.lower_budget();
        }
        let own = match self.cycles(forbidden) {
            Some(cycles) if !cycles.is_empty() => return (Holds::Unknown, cycles),
            Some(_) => self.unless_incomplete(Holds::Yes),
            None => Holds::Unknown,
        };
        (self.by_other_levels(row, own), Vec::new())
    }

    fn cannot_search(&self, row: &LevelSpec) -> bool {
        self.ambiguity().is_some() || self.lacks_real_time(row)
    }

    fn lacks_real_time(&self, row: &LevelSpec) -> bool {
        self.transactions.history.header.lacks_real_time && row.needs_real_time()
    }

    fn why_unknown(&self, row: &LevelSpec) -> String {
        let transactions = counted(self.transactions.answered, "transaction");
        match (self.no_pass_reason(), row.rule) {
            _ if self.lacks_real_time(row) => format!(
                "the file does not say which transaction ended before another one began, so it cannot \
                 show that it keeps {}; help: ask for a level without real time, such as --consistency \
                 strong-session-serializable",
                row.name
            ),
            _ if self.transactions.budget.is_time_over() => format!("the time was over before {transactions} were judged"),
            (Some(no_pass_reason), _) => no_pass_reason,
            (None, Rule::WriteOrder) => "transactions wrote over uncommitted values that they had read \
                of each other, which is a dirty write only if the store writes in place; read-committed \
                is broken either way"
                .to_string(),
            _ if is_searched(row) => {
                format!("the versions of {transactions} have too many possible orders")
            }
            _ => format!("this history does not show whether it keeps {}", row.name),
        }
    }

    /// Decides whether a level holds.
    pub(in crate::checker) fn holds(&mut self, row: &'static LevelSpec) -> Holds {
        let is_known = self.known.contains_key(row.name) || self.forbidden_read(row).is_some();
        let holds = match (!is_known).then(|| self.refuted_without_search(row)).flatten() {
            Some(cycle) => Holds::No(cycle),
            None => self.own(row),
        };
        match self.by_other_levels(row, holds) {
            Holds::No(_) if misses_rows(self.transactions.history, row) => Holds::Unknown,
            holds => holds,
        }
    }

    /// Tries the fast algorithms of weaker levels first, because a search without real time may use
    /// up the time limit.
    fn refuted_without_search(&mut self, row: &LevelSpec) -> Option<Cycle> {
        let is_slow = is_searched(row) && !row.needs_real_time() && !self.is_serial();
        is_slow.then(|| self.refuted_below(row, false))?
    }

    /// Decides a level by single reads and its own rule, and caches the result. A proof also covers
    /// all weaker levels.
    fn own(&mut self, row: &'static LevelSpec) -> Holds {
        if let Some(holds) = self.known.get(row.name) {
            return holds.clone();
        }
        let holds = self.forbidden_read(row).map_or_else(|| self.by_rule(row), Holds::named);
        if holds == Holds::Yes {
            let weaker = LEVELS.iter().copied().filter(|other| row.implies(other));
            self.known.extend(weaker.map(|other| (other.name, Holds::Yes)));
        }
        self.known.insert(row.name, holds.clone());
        holds
    }

    /// Uses weaker and stronger levels to decide a level that its own rule left unknown.
    fn by_other_levels(&mut self, row: &'static LevelSpec, own: Holds) -> Holds {
        if own != Holds::Unknown {
            return own;
        }
        if let Some(cycle) =
            self.refuted_below(row, false).or_else(|| self.refuted_below(row, true))
        {
            return Holds::No(cycle);
        }
        let mut stronger = LEVELS.iter().copied().rev().filter(|other| {
            other.name != row.name && matches!(other.rule, Rule::Cycles(_)) && other.implies(row)
        });
        let is_proven = stronger.any(|other| {
            self.refuted_without_search(other).is_none() && self.own(other) == Holds::Yes
        });
        if is_proven { Holds::Yes } else { Holds::Unknown }
    }

    /// Returns a cycle that refutes a weaker level, among those that need a search (`searched`) or
    /// those that do not.
    fn refuted_below(&mut self, row: &LevelSpec, searched: bool) -> Option<Cycle> {
        let weaker =
            LEVELS.iter().copied().filter(|other| other.name != row.name && row.implies(other));
        let mut refuted: Option<(&LevelSpec, Cycle)> = None;
        // Start with the strongest level, whose proof covers all below it. Report the weakest
        // refuted one.
        for other in weaker.filter(|other| is_searched(other) == searched) {
            if let Holds::No(cycle) = self.own(other)
                && !cycle.operations().is_empty()
                && refuted.as_ref().is_none_or(|(last, _)| last.implies(other))
            {
                refuted = Some((other, cycle));
            }
        }
        let (weaker, mut cycle) = refuted?;
        let conclusion = format!("This breaks {}, which {} implies.", weaker.name, row.name);
        cycle.conclusion.get_or_insert(conclusion);
        Some(cycle)
    }

    fn forbidden_read(&self, row: &LevelSpec) -> Option<AnomalyKind> {
        let forbidden = self.findings.iter().filter(|single| forbids_read(row, single));
        forbidden.map(|single| single.kind).min()
    }

    /// Downgrades a proof to unknown if parts of the history were left out, since these may refute
    /// it.
    fn unless_incomplete(&self, holds: Holds) -> Holds {
        if holds == Holds::Yes && self.no_pass_reason().is_some() { Holds::Unknown } else { holds }
    }

    /// Decides a level by its own rule, ignoring the anomalies of single reads.
    fn by_rule(&mut self, row: &'static LevelSpec) -> Holds {
        let history = self.transactions.history;
        let is_ambiguous = self.ambiguity().is_some();
        let holds = match row.rule {
            Rule::Cycles(Cycles { rw_edges: RwEdges::Any, order: Order::Sessions, .. })
                if is_ambiguous =>
            {
                return interleavings::check(history, self.transactions.budget);
            }
            Rule::Cycles(_) | Rule::Linearizable if self.cannot_search(row) => Holds::Unknown,
            Rule::Cycles(cycles) => self.keeps(cycles),
            // Treat all objects as one, whose operations are the transactions.
            Rule::Linearizable => self.keeps(STRICT),
            Rule::WriteOrder => commit_order::check_writes(&self.transactions),
            Rule::CommitOrder { visible, sessions } => {
                commit_order::check(&self.transactions, visible, sessions)
            }
            Rule::CausalMemory | Rule::Pram | Rule::Session(_) | Rule::Implied
                if !history.header.lacks_real_time
                    && self.no_pass_reason().is_none()
                    && self.findings.is_empty()
                    && self.is_serial() =>
            {
                Holds::Yes
            }
            Rule::CausalMemory => client_order::check(&self.transactions, true),
            Rule::Pram => client_order::check(&self.transactions, false),
            Rule::Causal => self.is_causal(),
            Rule::LostUpdates => self.keeps_cursor_stability(),
            Rule::Session(guarantee) => match self.check_guarantee(guarantee) {
                Holds::Yes if !self.findings.is_empty() => Holds::Unknown,
                holds => holds,
            },
            Rule::Implied => match self.own(&level::CAUSAL) {
                Holds::No(cycle) if !cycle.breaks_writes_follow_reads() => Holds::Unknown,
                Holds::No(cycle) => Holds::No(Cycle { conclusion: None, also: None, ..cycle }),
                holds => holds,
            },
            Rule::Stale | Rule::Atomicity | Rule::Convergence(_) => Holds::Unknown,
        };
        match self.unless_incomplete(holds) {
            Holds::Unknown if is_ambiguous => self.by_one_client(row),
            holds => holds,
        }
    }

    fn keeps_cursor_stability(&mut self) -> Holds {
        let updates = self.loses_no_update();
        if matches!(updates, Holds::No(_)) {
            return updates;
        }

        match self.own(&level::READ_COMMITTED) {
            Holds::Yes if updates == Holds::Unknown && !self.is_serial() => {
                self.search_orders(Forbidden::LOST_UPDATES)
            }
            holds => holds,
        }
    }

    /// Decides a level that the reads of one client can refute even if values repeat.
    fn by_one_client(&mut self, row: &LevelSpec) -> Holds {
        let history = self.transactions.history;
        let is_monotonic_reads =
            matches!(row.rule, Rule::Session(level::Guarantee::MonotonicReads));
        if !is_monotonic_reads && !matches!(row.rule, Rule::Causal | Rule::Pram) {
            return Holds::Unknown;
        }
        // One order for all clients is found faster than one for each.
        if self.own(&level::SEQUENTIAL) == Holds::Yes {
            return Holds::Yes;
        }
        let Some(cycle) = interleavings::refute_one_client(history, self.transactions.budget)
        else {
            return Holds::Unknown;
        };
        // If the client also wrote, the violated guarantee may be another one than monotonic reads.
        let client = cycle.reader.map(|node| history.operation(OperationId(node)).client);
        let mut proof = cycle.witnesses.iter().map(|id| history.operation(*id));
        let has_written = proof.any(|one| Some(one.client) == client && !one.op.is_read());
        match (is_monotonic_reads, has_written) {
            (false, _) => Holds::No(cycle),
            (true, false) => Holds::No(Cycle { kind: AnomalyKind::MonotonicReads, ..cycle }),
            (true, true) => Holds::Unknown,
        }
    }

    /// Checks whether causal convergence or causal memory holds.
    fn is_causal(&mut self) -> Holds {
        let both = || Some("This breaks both causal convergence and causal memory.".to_string());
        let convergence = match self.own(&level::CAUSAL_CONVERGENCE) {
            Holds::Yes => return Holds::Yes,
            Holds::No(cycle) if self.is_of_one_client(&cycle) => {
                return Holds::No(Cycle { conclusion: both(), ..cycle });
            }
            other => other,
        };
        match (convergence, self.own(&level::CAUSAL_MEMORY)) {
            (_, Holds::Yes) => Holds::Yes,
            // Without reasons, the cycle uses nothing but the causal order.
            (_, Holds::No(cycle)) if cycle.reasons.is_empty() && self.is_of_one_client(&cycle) => {
                Holds::No(Cycle { conclusion: both(), ..cycle })
            }
            (Holds::No(first), Holds::No(second)) if !first.steps.is_empty() => {
                let conclusion = Some("This breaks causal memory.".to_string());
                let also = Some(Box::new(Cycle { conclusion, ..second }));
                let text =
                    "This breaks causal convergence. The following breaks the other causal level.";
                Holds::No(Cycle { conclusion: Some(text.to_string()), also, ..first })
            }
            _ => Holds::Unknown,
        }
    }

    /// Whether a cycle of causal convergence needs only the causal order and one client's reads. It
    /// then refutes causal memory too.
    fn is_of_one_client(&self, cycle: &Cycle) -> bool {
        let client = |node| self.transactions.history.operation(OperationId(node)).client;
        !cycle.steps.is_empty()
            && cycle.steps.iter().all(|step| match step.how {
                Dependency::Superseded { reader, .. } => {
                    Some(client(reader)) == cycle.reader.map(client)
                }
                how => matches!(how, Dependency::Wr(_) | Dependency::Rw(_) | Dependency::Session),
            })
    }
}
