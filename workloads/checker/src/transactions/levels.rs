//! Decides a consistency level, either by its own rule or by implication: refuting a level refutes
//! every stronger level, and proving a level proves every weaker level.
//!
//! For example, deciding serializability can take a long search. But if the fast read committed
//! check already finds a cycle, we know that the history isn't serializable either.

use splitbrain_history::level::{self, Cycles, LEVELS, LevelSpec, Rule};
use splitbrain_history::verdict::{AnomalyKind, Judgement};

use super::objects::TxnEvidence;
use super::orders::Forbidden;
use super::{Analysis, Cycle, Holds, STRICT, commit_order, lost_updates};
use crate::support::Undecidable;
use crate::support::findings::Candidate;

/// Returns the weakest level that forbids a single-read anomaly.
pub(crate) fn forbidden_by(kind: AnomalyKind) -> &'static LevelSpec {
    match kind {
        AnomalyKind::Phantom | AnomalyKind::Duplicate => &level::READ_UNCOMMITTED,
        AnomalyKind::Internal => &level::READ_ATOMIC,
        _ => &level::READ_COMMITTED,
    }
}

/// Returns whether a level forbids a single-read anomaly.
pub(crate) fn forbids(row: &LevelSpec, kind: AnomalyKind) -> bool {
    match row.rule {
        Rule::Session(_) => matches!(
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
    // Read committed allows non-repeatable reads, but a transaction must still see its own writes.
    let misses_own_write =
        matches!(single.proof, TxnEvidence::Internal { misses_own_write: true, .. });
    forbids(row, single.kind) || misses_own_write && row.implies(&level::READ_COMMITTED)
}

/// Returns a note on which definition we use, for level names that have several in the literature.
fn definition(row: &LevelSpec) -> &'static str {
    if *row == level::READ_COMMITTED {
        " (Adya's PL-2; for AWDIT's and Plume's definition, use awdit-read-committed)"
    } else if *row == level::READ_ATOMIC {
        " (without sessions; for AWDIT's and Plume's definition, use awdit-read-atomic)"
    } else {
        ""
    }
}

fn is_searched(row: &LevelSpec) -> bool {
    matches!(row.rule, Rule::Cycles(_) | Rule::Linearizable)
}

/// Selects levels by how they are decided.
#[derive(Clone, Copy, PartialEq)]
enum Method {
    /// The levels that need no search for version orders.
    Fast,
    Search,
}

impl Analysis<'_> {
    /// Judges the history at one level.
    pub(crate) fn judge_level(&mut self, row: &'static LevelSpec) -> Judgement {
        let cycles = self.counterexamples(row);

        let proven = format!("{{}} satisfy {}{}", row.name, definition(row));
        self.judge(row.name, cycles, |single| !forbids_read(row, single), &proven)
    }

    /// Returns the cycles that refute a level, or no cycles if it holds apart from single-read
    /// anomalies. The error explains why the level is undecided.
    pub(super) fn counterexamples(
        &mut self,
        row: &'static LevelSpec,
    ) -> Result<Vec<Cycle>, Undecidable> {
        let (holds, cycles) = match row.rule {
            Rule::Cycles(cycles) => self.search_all(row, cycles),
            Rule::Linearizable => self.search_all(row, STRICT),
            // Report cycles in addition to the single-read anomalies.
            Rule::WriteOrder | Rule::CommitOrder { .. } if self.forbidden_read(row).is_some() => {
                (self.decide_by_rule(row), Vec::new())
            }
            _ => (self.holds(row), Vec::new()),
        };
        if !cycles.is_empty() {
            return Ok(cycles);
        }

        match holds {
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

        // If a weaker level is already refuted, the verdict does not depend on the search.
        if self.refuted_without_search(row).is_some() {
            self.lower_budget();
        }

        let own = match self.cycles(forbidden) {
            Some(cycles) if !cycles.is_empty() => return (Holds::Unknown, cycles),
            Some(_) => self.unless_incomplete(Holds::Yes),
            None => Holds::Unknown,
        };
        (self.decide_by_other_levels(row, own), Vec::new())
    }

    fn cannot_search(&self, row: &LevelSpec) -> bool {
        self.ambiguity().is_some() || self.lacks_real_time(row)
    }

    fn lacks_real_time(&self, row: &LevelSpec) -> bool {
        self.transactions.history.header.lacks_real_time && row.needs_real_time()
    }

    /// Explains to the user why the level `row` could be neither proven nor refuted.
    fn why_unknown(&self, row: &LevelSpec) -> Undecidable {
        let transactions = self.transactions.answered;
        if self.lacks_real_time(row) {
            Undecidable::NoRealTime { level: row.name }
        } else if self.transactions.budget.is_time_over() {
            Undecidable::OutOfTime { transactions }
        } else if let Some(reason) = self.no_pass_reason() {
            Undecidable::Ambiguous(reason)
        } else if matches!(row.rule, Rule::WriteOrder) {
            Undecidable::MaybeDirtyWrite
        } else if is_searched(row) {
            Undecidable::TooManyOrders { transactions }
        } else {
            Undecidable::Inconclusive { level: row.name }
        }
    }

    /// Decides whether a level holds.
    pub(crate) fn holds(&mut self, row: &'static LevelSpec) -> Holds {
        let is_known = self.known.contains_key(row.name) || self.forbidden_read(row).is_some();
        let holds = if !is_known && let Some(cycle) = self.refuted_without_search(row) {
            Holds::No(cycle)
        } else {
            self.decide_directly(row)
        };

        self.decide_by_other_levels(row, holds)
    }

    /// Tries the weaker levels' fast algorithms first, because a search without real time may use
    /// up the time limit.
    fn refuted_without_search(&mut self, row: &LevelSpec) -> Option<Cycle> {
        let is_slow = is_searched(row) && !row.needs_real_time() && !self.is_serial();
        if is_slow { self.refuted_below(row, Method::Fast) } else { None }
    }

    /// Decides a level from the single-read anomalies and its own rule, and caches the result. A
    /// proof also covers all weaker levels.
    fn decide_directly(&mut self, row: &'static LevelSpec) -> Holds {
        if let Some(holds) = self.known.get(row.name) {
            return holds.clone();
        }

        let holds = match self.forbidden_read(row) {
            Some(kind) => Holds::named(kind),
            None => self.decide_by_rule(row),
        };

        if holds == Holds::Yes {
            let weaker = LEVELS.iter().copied().filter(|other| row.implies(other));
            self.known.extend(weaker.map(|other| (other.name, Holds::Yes)));
        }
        self.known.insert(row.name, holds.clone());
        holds
    }

    /// Uses weaker and stronger levels to decide a level that its own rule left unknown.
    fn decide_by_other_levels(&mut self, row: &'static LevelSpec, own: Holds) -> Holds {
        if own != Holds::Unknown {
            return own;
        }

        for method in [Method::Fast, Method::Search] {
            if let Some(cycle) = self.refuted_below(row, method) {
                return Holds::No(cycle);
            }
        }

        for other in LEVELS.iter().copied().rev() {
            let is_stronger = other.name != row.name && other.implies(row);
            if is_stronger
                && matches!(other.rule, Rule::Cycles(_))
                && self.refuted_without_search(other).is_none()
                && self.decide_directly(other) == Holds::Yes
            {
                return Holds::Yes;
            }
        }
        Holds::Unknown
    }

    /// Returns a cycle that refutes a weaker level, among the levels that `method` decides.
    fn refuted_below(&mut self, row: &LevelSpec, method: Method) -> Option<Cycle> {
        let weaker =
            LEVELS.iter().copied().filter(|other| other.name != row.name && row.implies(other));
        let wants_search = method == Method::Search;

        // Start with the strongest level, whose proof covers all levels below it. Report the
        // weakest refuted level.
        let mut refuted: Option<(&LevelSpec, Cycle)> = None;
        for other in weaker.filter(|other| is_searched(other) == wants_search) {
            if let Holds::No(cycle) = self.decide_directly(other)
                && !cycle.operations().is_empty()
                && refuted.as_ref().is_none_or(|(last, _)| last.implies(other))
            {
                refuted = Some((other, cycle));
            }
        }

        let (weakest, mut cycle) = refuted?;
        let conclusion = format!("This violates {}, which {} implies.", weakest.name, row.name);
        cycle.conclusion.get_or_insert(conclusion);
        Some(cycle)
    }

    fn forbidden_read(&self, row: &LevelSpec) -> Option<AnomalyKind> {
        let forbidden = self.findings.iter().filter(|single| forbids_read(row, single));
        forbidden.map(|single| single.kind).min()
    }

    /// Downgrades a proof to unknown if we left out parts of the history, since those parts may
    /// refute it.
    fn unless_incomplete(&self, holds: Holds) -> Holds {
        if holds == Holds::Yes && self.no_pass_reason().is_some() { Holds::Unknown } else { holds }
    }

    /// Decides a level by its own rule, ignoring single-read anomalies.
    fn decide_by_rule(&mut self, row: &'static LevelSpec) -> Holds {
        let holds = self.run_algorithm(row);
        self.unless_incomplete(holds)
    }

    /// Runs the algorithm for a level's rule on the reads that identify their writer.
    fn run_algorithm(&mut self, row: &LevelSpec) -> Holds {
        match row.rule {
            // Some reads do not identify their writer, or the level needs real time and the history has
            // none.
            Rule::Cycles(_) | Rule::Linearizable if self.cannot_search(row) => Holds::Unknown,
            Rule::Cycles(cycles) => self.keeps(cycles),
            // Linearizability of whole transactions is strict serializability.
            Rule::Linearizable => self.keeps(STRICT),
            Rule::WriteOrder => commit_order::check_writes(&self.transactions),
            Rule::CommitOrder { visible, sessions } => {
                commit_order::check(&self.transactions, visible, sessions)
            }
            // As a shortcut, a serial order that respects real time proves every level.
            Rule::Session(_) if self.is_proven_by_schedule() => Holds::Yes,
            Rule::LostUpdates => self.keeps_cursor_stability(),
            Rule::Session(guarantee) => match self.check_guarantee(guarantee) {
                // `findings` holds the single-read anomalies. The check skips reads whose value
                // matches no version, so if there are any such anomalies, a pass proves nothing.
                Holds::Yes if !self.findings.is_empty() => Holds::Unknown,
                holds => holds,
            },
            // These rules have no algorithm for transactions.
            Rule::Stale | Rule::Convergence(_) => Holds::Unknown,
        }
    }

    /// Whether the scheduler proves strict serializability, and with it every weaker level.
    fn is_proven_by_schedule(&mut self) -> bool {
        !self.transactions.history.header.lacks_real_time
            && self.no_pass_reason().is_none()
            && self.findings.is_empty()
            && self.is_serial()
    }

    fn keeps_cursor_stability(&mut self) -> Holds {
        let updates = lost_updates::check(&self.transactions);
        if matches!(updates, Holds::No(_)) {
            return updates;
        }

        match self.decide_directly(&level::READ_COMMITTED) {
            Holds::Yes if updates == Holds::Unknown && !self.is_serial() => {
                self.search_orders(Forbidden::LOST_UPDATES)
            }
            holds => holds,
        }
    }
}
