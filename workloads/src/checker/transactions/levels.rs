//! Decides a level of [`crate::history::level`] by its own rule and by the other levels: if a weaker level
//! is refuted, so is every stronger one, and if a stronger level is proven, so is every weaker one.

use super::graph::Dependency;
use super::objects::Proof;
use super::{Cycle, Kept, Read, STRICT, client_order, commit_order, interleavings};
use crate::checker::search::is_time_over;
use crate::checker::sessions;
use crate::checker::support::findings::Candidate;
use crate::history::level::{self, Cycles, LEVELS, LevelSpec, Missed, Order, Rule};
use crate::history::{History, OperationId};
use crate::names::counted;
use crate::verdict::{AnomalyKind, Judgement, Verdict};

/// The weakest level that forbids what a single read shows.
pub(in crate::checker) fn forbidden_by(kind: AnomalyKind) -> &'static LevelSpec {
    match kind {
        AnomalyKind::Phantom | AnomalyKind::Duplicate => &level::READ_UNCOMMITTED,
        AnomalyKind::Internal => &level::READ_ATOMIC,
        _ => &level::READ_COMMITTED,
    }
}

/// Whether a level forbids what a single read shows.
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

fn forbids_read(row: &LevelSpec, single: &Candidate<Proof>) -> bool {
    // Read committed allows reads that do not repeat, but not to miss an own write.
    let misses_own_write = matches!(single.proof, Proof::Internal { misses_own_write: true, .. });
    forbids(row, single.kind) || misses_own_write && row.implies(&level::READ_COMMITTED)
}

/// Whether a violation of a level may be none: a transaction that reads rows by a condition may miss some
/// of them, and those reads cannot be told from others here.
pub(in crate::checker) fn misses_rows(history: &History, row: &LevelSpec) -> bool {
    history.header.reads_by_condition && *row == level::REPEATABLE_READ
}

/// Which definition a pass is about, for the names that have several in the literature.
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

impl Read<'_> {
    /// Judges by one level.
    pub(in crate::checker) fn judge_level(&mut self, row: &'static LevelSpec) -> Judgement {
        let cycles = self.counterexamples(row);
        let definition = match row.rule {
            Rule::Causal if self.known.get(level::CAUSAL_CONVERGENCE.name) == Some(&Kept::Yes) => {
                " (causal convergence; causal-memory is a level of its own)"
            }
            Rule::Causal if self.known.get(level::CAUSAL_MEMORY.name) == Some(&Kept::Yes) => {
                " (causal memory; causal-convergence is a level of its own)"
            }
            _ => definition(row),
        };
        let proven = format!("{{}} keep the level {}{definition}", row.name);
        self.judge(row.name, cycles, |single| !forbids_read(row, single), &proven)
    }

    /// What refutes a level beside single reads: nothing if it is kept.
    ///
    /// # Errors
    ///
    /// Why it is neither proven nor refuted by a cycle.
    pub(super) fn counterexamples(
        &mut self,
        row: &'static LevelSpec,
    ) -> Result<Vec<Cycle>, String> {
        let (kept, cycles) = match row.rule {
            Rule::Cycles(cycles) => self.search_all(row, cycles),
            Rule::Linearizable => self.search_all(row, STRICT),
            // Cycles are worth reporting beside what single reads show.
            Rule::WriteOrder | Rule::CommitOrder { .. } if self.forbidden_read(row).is_some() => {
                (self.by_rule(row), Vec::new())
            }
            _ => (self.kept(row), Vec::new()),
        };
        match kept {
            _ if !cycles.is_empty() => Ok(cycles),
            Kept::Yes => Ok(Vec::new()),
            Kept::No(cycle) if !cycle.operations().is_empty() => Ok(vec![cycle]),
            Kept::No(_) | Kept::Open => Err(self.why_open(row)),
        }
    }

    /// Decides a level that needs a search, with every cycle that the search finds.
    fn search_all(&mut self, row: &'static LevelSpec, forbidden: Cycles) -> (Kept, Vec<Cycle>) {
        if self.cannot_search(row) {
            return (self.kept(row), Vec::new());
        }
        if self.refuted_without_search(row).is_some() {
            self.hurry();
        }
        let own = match self.cycles(forbidden) {
            Some(cycles) if !cycles.is_empty() => return (Kept::Open, cycles),
            Some(_) => self.unless_in_doubt(Kept::Yes),
            None => Kept::Open,
        };
        (self.by_other_levels(row, own), Vec::new())
    }

    fn cannot_search(&self, row: &LevelSpec) -> bool {
        self.ambiguity().is_some() || self.lacks_real_time(row)
    }

    fn lacks_real_time(&self, row: &LevelSpec) -> bool {
        self.transactions.history.header.lacks_real_time && row.needs_real_time()
    }

    fn why_open(&self, row: &LevelSpec) -> String {
        let transactions = counted(self.transactions.answered, "transaction");
        match (self.doubt(), row.rule) {
            _ if self.lacks_real_time(row) => format!(
                "the file does not say which transaction ended before another one began, so it cannot \
                 show that it keeps {}; help: ask for a level without real time, such as --consistency \
                 strong-session-serializable",
                row.name
            ),
            _ if is_time_over() => format!("the time was over before {transactions} were judged"),
            (Some(doubt), _) => doubt,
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

    /// Whether the history keeps a level.
    pub(in crate::checker) fn kept(&mut self, row: &'static LevelSpec) -> Kept {
        let is_known = self.known.contains_key(row.name) || self.forbidden_read(row).is_some();
        let kept = match (!is_known).then(|| self.refuted_without_search(row)).flatten() {
            Some(cycle) => Kept::No(cycle),
            None => self.own(row),
        };
        match self.by_other_levels(row, kept) {
            Kept::No(_) if misses_rows(self.transactions.history, row) => Kept::Open,
            kept => kept,
        }
    }

    /// A search without real time may use up the time limit, so the fast algorithms go before it.
    fn refuted_without_search(&mut self, row: &LevelSpec) -> Option<Cycle> {
        let is_slow = is_searched(row) && !row.needs_real_time() && !self.is_serial();
        is_slow.then(|| self.refuted_below(row, false))?
    }

    /// What single reads and the rule of a level say, or the proof of a stronger level that is at hand.
    fn own(&mut self, row: &'static LevelSpec) -> Kept {
        if let Some(kept) = self.known.get(row.name) {
            return kept.clone();
        }
        let kept = self.forbidden_read(row).map_or_else(|| self.by_rule(row), Kept::named);
        if kept == Kept::Yes {
            let weaker = LEVELS.iter().copied().filter(|other| row.implies(other));
            self.known.extend(weaker.map(|other| (other.name, Kept::Yes)));
        }
        self.known.insert(row.name, kept.clone());
        kept
    }

    /// Decides what the rule of a level left open by the weaker and the stronger levels.
    fn by_other_levels(&mut self, row: &'static LevelSpec, own: Kept) -> Kept {
        if own != Kept::Open {
            return own;
        }
        if let Some(cycle) =
            self.refuted_below(row, false).or_else(|| self.refuted_below(row, true))
        {
            return Kept::No(cycle);
        }
        let mut stronger = LEVELS.iter().copied().rev().filter(|other| {
            other.name != row.name && matches!(other.rule, Rule::Cycles(_)) && other.implies(row)
        });
        let is_proven = stronger.any(|other| {
            self.refuted_without_search(other).is_none() && self.own(other) == Kept::Yes
        });
        if is_proven { Kept::Yes } else { Kept::Open }
    }

    /// A cycle that refutes a weaker level: one that needs a search, or one that needs none.
    fn refuted_below(&mut self, row: &LevelSpec, searched: bool) -> Option<Cycle> {
        let weaker =
            LEVELS.iter().copied().filter(|other| other.name != row.name && row.implies(other));
        let mut refuted: Option<(&LevelSpec, Cycle)> = None;
        // From the strongest on, because a proof of one saves all below it. The weakest is reported.
        for other in weaker.filter(|other| is_searched(other) == searched) {
            if let Kept::No(cycle) = self.own(other)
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

    /// What was left out of the history may refute a level, so the rest proves none.
    fn unless_in_doubt(&self, kept: Kept) -> Kept {
        if kept == Kept::Yes && self.doubt().is_some() { Kept::Open } else { kept }
    }

    /// Decides a level by its own rule, without what single reads show.
    fn by_rule(&mut self, row: &'static LevelSpec) -> Kept {
        let history = self.transactions.history;
        let is_ambiguous = self.ambiguity().is_some();
        let is_hurried = self.transactions.is_hurried;
        let kept = match row.rule {
            Rule::Cycles(Cycles { missed: Missed::Any, order: Order::Sessions, .. })
                if is_ambiguous =>
            {
                return interleavings::check(history, is_hurried);
            }
            Rule::Cycles(_) | Rule::Linearizable if self.cannot_search(row) => Kept::Open,
            Rule::Cycles(cycles) => self.keeps(cycles),
            // All objects together are one, on which transactions are the operations.
            Rule::Linearizable => self.keeps(STRICT),
            Rule::WriteOrder => commit_order::check_writes(&self.transactions),
            Rule::CommitOrder { visible, sessions } => {
                commit_order::check(&self.transactions, visible, sessions)
            }
            Rule::CausalMemory | Rule::Pram | Rule::Session(_) | Rule::Implied
                if !history.header.lacks_real_time
                    && self.doubt().is_none()
                    && self.findings.is_empty()
                    && self.is_serial() =>
            {
                Kept::Yes
            }
            Rule::CausalMemory => client_order::check(&self.transactions, true),
            Rule::Pram => client_order::check(&self.transactions, false),
            Rule::Causal => self.is_causal(),
            Rule::LostUpdates => match self.loses_no_update() {
                Kept::Yes => self.own(&level::READ_COMMITTED),
                kept => kept,
            },
            Rule::Session(guarantee) => {
                let kind = guarantee.into();
                let judgement = sessions::check_one(history, kind);
                match (judgement.verdict, self.keeps_promise(kind)) {
                    (Verdict::Pass, _) => Kept::Yes,
                    (_, Kept::No(cycle)) => Kept::No(cycle),
                    (Verdict::Fail, _) => Kept::named(judgement.anomalies[0].kind),
                    (_, Kept::Yes) if !self.findings.is_empty() => Kept::Open,
                    (_, kept) => kept,
                }
            }
            Rule::Implied => match self.own(&level::CAUSAL) {
                Kept::No(cycle) if !cycle.breaks_writes_follow_reads() => Kept::Open,
                Kept::No(cycle) => Kept::No(Cycle { conclusion: None, also: None, ..cycle }),
                kept => kept,
            },
            Rule::Stale | Rule::Atomicity => Kept::Open,
        };
        match self.unless_in_doubt(kept) {
            Kept::Open if is_ambiguous => self.by_one_client(row),
            kept => kept,
        }
    }

    /// Decides a level that the reads of one client can refute although values repeat.
    fn by_one_client(&mut self, row: &LevelSpec) -> Kept {
        let (history, is_hurried) = (self.transactions.history, self.transactions.is_hurried);
        let is_monotonic_reads =
            matches!(row.rule, Rule::Session(level::Guarantee::MonotonicReads));
        if !is_monotonic_reads && !matches!(row.rule, Rule::Causal | Rule::Pram) {
            return Kept::Open;
        }
        // One order for all clients is found faster than one for each.
        if self.own(&level::SEQUENTIAL) == Kept::Yes {
            return Kept::Yes;
        }
        let Some(cycle) = interleavings::refute_one_client(history, is_hurried) else {
            return Kept::Open;
        };
        // If the client wrote as well, it may be another guarantee than monotonic reads that is broken.
        let client = cycle.reader.map(|node| history.operation(OperationId(node)).client);
        let mut proof = cycle.witnesses.iter().map(|id| history.operation(*id));
        let has_written = proof.any(|one| Some(one.client) == client && !one.op.is_read());
        match (is_monotonic_reads, has_written) {
            (false, _) => Kept::No(cycle),
            (true, false) => Kept::No(Cycle { kind: AnomalyKind::MonotonicReads, ..cycle }),
            (true, true) => Kept::Open,
        }
    }

    /// Whether the history keeps causal convergence or causal memory.
    fn is_causal(&mut self) -> Kept {
        let both = || Some("This breaks both causal convergence and causal memory.".to_string());
        let convergence = match self.own(&level::CAUSAL_CONVERGENCE) {
            Kept::Yes => return Kept::Yes,
            Kept::No(cycle) if self.is_of_one_client(&cycle) => {
                return Kept::No(Cycle { conclusion: both(), ..cycle });
            }
            other => other,
        };
        match (convergence, self.own(&level::CAUSAL_MEMORY)) {
            (_, Kept::Yes) => Kept::Yes,
            // Without reasons, the cycle uses nothing but the causal order.
            (_, Kept::No(cycle)) if cycle.reasons.is_empty() && self.is_of_one_client(&cycle) => {
                Kept::No(Cycle { conclusion: both(), ..cycle })
            }
            (Kept::No(first), Kept::No(second)) if !first.steps.is_empty() => {
                let conclusion = Some("This breaks causal memory.".to_string());
                let also = Some(Box::new(Cycle { conclusion, ..second }));
                let text =
                    "This breaks causal convergence. The following breaks the other causal level.";
                Kept::No(Cycle { conclusion: Some(text.to_string()), also, ..first })
            }
            _ => Kept::Open,
        }
    }

    /// Whether a cycle of causal convergence needs the reads of only one client beside the causal order, so
    /// that it is a cycle in the order of this client, too.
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
