//! Maps a data type and a consistency level to their checkers. Any combination that isn't in the
//! table is rejected.
//!
//! For example, registers at the strongest level get `linearizable`, `lost-write` and `agreement`.
//! At `sequential`, a checker for that level replaces `linearizable`, and the other two stay.

use splitbrain_history::level::{self, Level, Rule, RwEdges};
use splitbrain_history::operation::Op;
use splitbrain_history::verdict::AnomalyKind::{self, *};
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::{History, Kind};

use super::{ModelHistory, calls};
use crate::final_state::{agreement, batches, eventual, lost_write, transactional};
use crate::linearizable::staleness::bounded;
use crate::linearizable::{self, list};
use crate::search::Budget;
use crate::transactions::{self, rw_register, sessions};
use crate::types::bank::{self, transfers};
use crate::types::counter::{self, sums};
use crate::types::{jobs, lock, log, queue, siblings, unique_ids, watches};

/// One checker: its name, its role and the function that runs it.
#[derive(Clone, Copy, Debug)]
pub struct Checker {
    /// The name in judgements and reports. Checkers with the same name have the same role.
    pub name: &'static str,
    /// What the checker judges.
    pub role: Role,
    /// Judges a complete, non-empty history.
    pub check: fn(&History, Budget<'_>) -> Judgement,
    /// The anomalies that a canary may expect this checker to find.
    pub finds: &'static [AnomalyKind],
}

/// What a checker judges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The strongest consistency level. Requesting a weaker level replaces this checker.
    Order,
    /// Only the final reads.
    FinalState,
    /// A guarantee that the data type makes at every level.
    Invariant,
}

/// Returns the named checker's role, or `None` if the name belongs to a level's judgement.
pub fn role_of(name: &str) -> Option<Role> {
    ALL.iter().find(|checker| checker.name == name).map(|checker| checker.role)
}

/// Returns whether a checker judges only the final reads.
pub fn needs_final_reads(checker: &str) -> bool {
    role_of(checker) == Some(Role::FinalState)
}

/// A data type and a level for which there is no checker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    /// The history names a workload that this version doesn't know.
    #[error("unknown workload \"{0}\": expected one of {known}", known = Kind::names().join(", "))]
    DataType(String),
    /// The user's commands record no operations.
    #[error("the workload `commands` records no operations; check the run's directory instead")]
    Commands,
    /// The data type has checkers, but not for this level.
    #[error("no checker decides {level} for {data_type} histories; choose one of {}", supported.join(", "))]
    Level {
        /// The workload's or model's name.
        data_type: String,
        /// The requested level.
        level: Level,
        /// The levels that can be checked.
        supported: Vec<&'static str>,
    },
}

impl Unsupported {
    fn level(data_type: &str, level: Level, is_supported: impl Fn(Level) -> bool) -> Self {
        let all = level::LEVELS.iter().map(|spec| spec.level());
        let supported = all.filter(|other| is_supported(*other)).map(Level::name).collect();
        Unsupported::Level { data_type: data_type.to_string(), level, supported }
    }
}

/// Returns the checkers for a data type and level, in the order their judgements are reported.
/// `None` means the strongest level.
pub fn checkers(kind: &Kind, level: Option<Level>) -> Result<Vec<Checker>, Unsupported> {
    match kind {
        Kind::Unknown(name) => return Err(Unsupported::DataType(name.clone())),
        Kind::Commands => return Err(Unsupported::Commands),
        _ => {}
    }
    let level = level.unwrap_or(Level::STRICT_SERIALIZABLE);
    row(kind, level)
        .ok_or_else(|| Unsupported::level(kind.name(), level, |other| row(kind, other).is_some()))
}

fn row(kind: &Kind, level: Level) -> Option<Vec<Checker>> {
    use Kind::*;
    let is_regular = *level.spec == level::REGULAR;

    Some(match (kind, level.spec.rule) {
        _ if level.is_strongest() => for_kind(kind).to_vec(),

        (Register | Deletes | Set | Append, Rule::Convergence(_)) => {
            vec![if is_regular { REGULAR } else { VALUES }, JUSTIFIED_WRITES, AGREEMENT]
        }
        (CounterWithoutSums, Rule::Convergence(_)) => for_kind(kind).to_vec(),
        (Siblings, Rule::Convergence(_)) if !is_regular => for_kind(kind).to_vec(),
        (_, Rule::Convergence(_)) => return None,

        (Register | Deletes | Set | Sessions | BoundedReads, _) => weakened(kind, level),
        (_, Rule::Stale) => return None,
        (Append | RwRegister | IdempotentRetry, _) => weakened(kind, level),
        // Only a level that forbids read skew implies correct totals.
        (Bank | SolventBank, Rule::Cycles(cycles)) if cycles.rw_edges != RwEdges::None => {
            for_kind(kind).to_vec()
        }
        _ => return None,
    })
}

/// Returns a data type's checkers, with a checker for `level` replacing the strongest level's
/// checkers.
fn weakened(kind: &Kind, level: Level) -> Vec<Checker> {
    let level_checker = Checker {
        name: level.name(),
        role: Role::Order,
        check: super::level::check,
        finds: FOUND_BY_LEVELS,
    };
    let others = for_kind(kind).iter().copied().filter(|checker| checker.role != Role::Order);
    [level_checker].into_iter().chain(others).collect()
}

/// A checker that is already bound to its history.
type ModelChecker<'h> = Box<dyn FnOnce(Budget<'_>) -> Judgement + 'h>;

/// Like [`checkers`], for the data types that only other tools have.
pub(super) fn model_checker(
    history: &ModelHistory,
    level: Option<Level>,
) -> Result<ModelChecker<'_>, Unsupported> {
    let level = level.unwrap_or(strongest_of(history));
    model_row(history, level).ok_or_else(|| {
        Unsupported::level(history.name(), level, |other| model_row(history, other).is_some())
    })
}

/// Returns a model history's strongest level. For a log, the level only says whether consumers may
/// see messages from uncommitted transactions.
pub(super) fn strongest_of(history: &ModelHistory) -> Level {
    if matches!(history, ModelHistory::Log(_)) {
        Level::READ_COMMITTED
    } else {
        Level::LINEARIZABLE
    }
}

fn model_row(history: &ModelHistory, level: Level) -> Option<ModelChecker<'_>> {
    use ModelHistory::*;
    let is_strongest = level.is_strongest();

    Some(match history {
        KeyValue(all) if is_strongest => Box::new(|budget| calls::check_linearizable(all, budget)),
        Mutex(all) if is_strongest => Box::new(|budget| calls::check_linearizable(all, budget)),
        UnorderedQueue(all) if is_strongest => {
            Box::new(|budget| calls::check_linearizable(all, budget))
        }
        Counter(all) if is_strongest => Box::new(|budget| calls::check_linearizable(all, budget)),
        Counter(all) if *level.spec == level::EVENTUAL => {
            Box::new(|_| calls::check_convergence(all))
        }
        Log(log) if level == Level::READ_COMMITTED => Box::new(|_| log::check(log)),
        Log(log) if level == Level::READ_UNCOMMITTED => {
            Box::new(|_| log::check(&log::History { reads_uncommitted: true, ..log.clone() }))
        }
        _ => return None,
    })
}

/// Returns whether a run of this data type at this level can show an anomaly.
pub fn can_find(kind: &Kind, level: Option<Level>, anomaly: AnomalyKind) -> bool {
    let mut all = checkers(kind, level).unwrap_or_default();
    // A weaker level's checker can fall back on the strongest level's checkers.
    if !level.is_some_and(|level| level.is_convergent()) {
        all.extend(for_kind(kind));
    }
    all.iter().any(|checker| checker.finds.contains(&anomaly))
}

/// Returns a data type's checkers at its strongest level.
pub fn for_kind(kind: &Kind) -> &'static [Checker] {
    match kind {
        Kind::Register => &[REGISTERS, LOST_REGISTER_WRITES, AGREEMENT],
        Kind::Set => &[SET, LOST_SET_ELEMENTS, AGREEMENT],
        Kind::Append => &[LISTS, TRANSACTIONS, LOST_APPENDS, AGREEMENT],
        Kind::Counter => &[COUNTER, FINAL_TOTAL, AGREEMENT],
        Kind::Bank => &[BANK, LOST_TRANSFERS, AGREEMENT],
        Kind::Batch => &[RW_REGISTERS, WHOLE_BATCHES, LOST_TRANSACTIONS, AGREEMENT],
        Kind::UniqueIds => &[UNIQUE_IDS, FINAL_TOTAL, AGREEMENT],
        Kind::Sessions => &[SESSIONS, LOST_REGISTER_WRITES, AGREEMENT],
        Kind::BoundedReads => &[BOUNDED_READS, LOST_REGISTER_WRITES, AGREEMENT],
        Kind::Deletes => &[REGISTERS, LOST_WRITES_AND_DELETES, AGREEMENT],
        Kind::IdempotentRetry => &[LISTS, LOST_APPENDS, AGREEMENT],
        Kind::Queue => &[QUEUE, AGREEMENT],
        Kind::Lock => &[LOCK, LOCKED_VALUES, LOST_LOCKED_WRITES, AGREEMENT],
        Kind::Siblings => &[SIBLINGS, LOST_SIBLINGS, SUPERSEDED, AGREEMENT],
        Kind::CounterWithoutSums => &[TOTALS, FINAL_TOTAL, AGREEMENT],
        Kind::Watch => &[WATCH, WATCHED_DATA, LOST_WRITES_AND_DELETES, AGREEMENT],
        Kind::Log => &[LOG],
        Kind::LogWithDuplicates => &[LOG_WITH_DUPLICATES],
        Kind::Jobs => &[JOBS, LOCK, LOST_APPENDS, AGREEMENT],
        Kind::SolventBank => &[SOLVENT_BANK, LOST_TRANSFERS, AGREEMENT],
        Kind::RwRegister => &[RW_REGISTERS, LOST_TRANSACTIONS, AGREEMENT],
        Kind::Commands | Kind::Unknown(_) => &[],
    }
}

/// Returns the linearizability checker for the history's data type. The history must not have
/// transactions.
pub(super) fn for_linearizability(history: &History) -> &'static Checker {
    let has = |is_wanted: fn(&Op) -> bool| {
        history.operations.iter().any(|operation| is_wanted(&operation.op))
    };
    let is_on_queue =
        |op: &Op| matches!(op, Op::Enqueue { .. } | Op::Dequeue { .. } | Op::ReadQueue { .. });

    match history.header.kind {
        Kind::Set => &SET,
        Kind::CounterWithoutSums => &TOTALS,
        _ if has(is_on_queue) => &QUEUE,
        _ if has(|op| matches!(op, Op::Increment { .. })) => &COUNTER,
        _ if has(|op| matches!(op, Op::Append { .. } | Op::ReadList { .. })) => &LISTS,
        _ => &REGISTERS,
    }
}

/// Checks for lost register writes. With unique values we can use the more precise rule, which
/// follows compare-and-set chains.
fn lost_register_writes(history: &History) -> Judgement {
    let judgement = lost_write::check_registers(history);
    if judgement.verdict == Verdict::Unknown && !lost_write::has_unique_values(history) {
        return eventual::check_ordered_writes(history);
    }
    judgement
}

/// Defines one [`Checker`] constant per row, and [`ALL`]. Each row gives a checker's name, role and
/// function, and the anomalies that it can find.
macro_rules! checkers {
    ($($id:ident: $name:expr, $role:ident, $check:expr, $finds:expr;)*) => {
        $(const $id: Checker = Checker { name: $name, role: Role::$role, check: $check, finds: $finds };)*

        const ALL: &[Checker] = &[$($id),*];
    };
}

/// Adapts a checker that needs no search, and so no budget.
macro_rules! direct {
    ($check:path) => {
        |history, _| $check(history)
    };
}

checkers! {
    REGISTERS: linearizable::NAME, Order, linearizable::check_registers, &[
        LostWrite, StaleRead, FlipFlop, FutureRead, Phantom, AbortedRead, LostUpdate, ChainOrder,
        CyclicCas, SpuriousMismatch, NonLinearizable,
    ];
    BOUNDED_READS: "bounded-staleness", Invariant, bounded::check_bounds, REGISTERS.finds;
    SET: linearizable::NAME, Order, direct!(linearizable::check_set),
        &[LostWrite, StaleRead, FlipFlop, FutureRead, Phantom, AbortedRead, Duplicate, Resurrected];
    LISTS: list::NAME, Order, direct!(list::check), &[
        LostWrite, StaleRead, FutureRead, Phantom, AbortedRead, Duplicate, OutOfOrder,
        IncompatibleOrder,
    ];
    TRANSACTIONS: transactions::NAME, Order, transactions::check, &[
        Internal, G0, G1a, G1b, G1c, GSingle, GNonadjacent, G2, G0RealTime, G1cRealTime,
        GSingleRealTime, GNonadjacentRealTime, G2RealTime,
    ];
    RW_REGISTERS: transactions::NAME, Order, rw_register::check, TRANSACTIONS.finds;
    COUNTER: counter::NAME, Invariant, direct!(counter::check), &[LostWrite, StaleRead, Phantom, LostUpdate];
    TOTALS: counter::NAME, Invariant, direct!(counter::totals::check), &[StaleRead, Phantom, NonLinearizable];
    FINAL_TOTAL: sums::NAME, FinalState, direct!(sums::check), &[LostWrite];
    SIBLINGS: siblings::NAME, Invariant, direct!(siblings::check_reads), &[FutureRead, Phantom, AbortedRead];
    LOST_SIBLINGS: lost_write::NAME, FinalState, direct!(siblings::check_lost), &[LostWrite];
    SUPERSEDED: siblings::SUPERSEDED, FinalState, direct!(siblings::check_superseded), &[Resurrected];
    BANK: bank::NAME, Invariant, direct!(bank::check), &[WrongTotal, Phantom];
    SOLVENT_BANK: bank::NAME, Invariant, direct!(bank::check_solvent), &[WrongTotal, Phantom, Overdraft];
    WHOLE_BATCHES: batches::NAME, FinalState, direct!(batches::check), &[TornBatch];
    UNIQUE_IDS: unique_ids::NAME, Invariant, direct!(unique_ids::check), &[Duplicate];
    SESSIONS: sessions::NAME, Invariant, sessions::check,
        &[ReadYourWrites, MonotonicReads, MonotonicWrites, FutureRead, Phantom];
    QUEUE: queue::NAME, Invariant, queue::check, &[
        LostWrite, StaleRead, FutureRead, Phantom, AbortedRead, Duplicate, OutOfOrder,
        NonLinearizable,
    ];
    LOCK: lock::NAME, Invariant, lock::check, &[
        TwoHolders, LockLost, TokenOrder, StaleToken, SpuriousMismatch, Duplicate, Resurrected,
    ];
    LOCKED_VALUES: linearizable::NAME, Order, lock::check_values,
        &[LostWrite, StaleRead, FlipFlop, FutureRead, Phantom, AbortedRead, NonLinearizable];
    WATCH: watches::NAME, Invariant, direct!(watches::check_run), &[
        PollSkip, NonmonotonicPoll, Duplicate, OutOfOrder, InconsistentOffsets, FutureRead, Phantom,
        AbortedRead,
    ];
    WATCHED_DATA: watches::data::NAME, FinalState, direct!(watches::data::check), &[LostWrite];
    LOG: log::NAME, Invariant, direct!(log::check_run), &[
        LostWrite, PollSkip, NonmonotonicPoll, Duplicate, OutOfOrder, InconsistentOffsets, FutureRead,
        Phantom, AbortedRead,
    ];
    LOG_WITH_DUPLICATES: log::NAME, Invariant, direct!(log::check_run), &[
        LostWrite, PollSkip, NonmonotonicPoll, OutOfOrder, InconsistentOffsets, FutureRead, Phantom,
        AbortedRead,
    ];
    JOBS: jobs::NAME, Invariant, direct!(jobs::check_run), &[LostWrite, Duplicate, FutureRead, Phantom];
    LOST_REGISTER_WRITES: lost_write::NAME, FinalState, direct!(lost_register_writes), &[LostWrite];
    LOST_TRANSACTIONS: lost_write::NAME, FinalState, direct!(transactional::check), &[LostWrite];
    LOST_WRITES_AND_DELETES: lost_write::NAME, FinalState, direct!(eventual::check_ordered_writes), &[LostWrite, Resurrected];
    LOST_TRANSFERS: lost_write::NAME, FinalState, direct!(transfers::check), &[LostWrite];
    LOST_SET_ELEMENTS: lost_write::NAME, FinalState, direct!(lost_write::check_set), &[LostWrite];
    LOST_APPENDS: lost_write::NAME, FinalState, direct!(lost_write::check_lists), &[LostWrite];
    LOST_LOCKED_WRITES: lost_write::NAME, FinalState, direct!(lock::check_lost), &[LostWrite];
    VALUES: eventual::VALUES, Invariant, direct!(eventual::check_values),
        &[FutureRead, Phantom, AbortedRead, Duplicate, LostUpdate, SpuriousMismatch];
    REGULAR: eventual::REGULAR, Invariant, direct!(eventual::check_regular),
        &[StaleRead, FutureRead, Phantom, AbortedRead, Duplicate, LostUpdate, SpuriousMismatch];
    JUSTIFIED_WRITES: lost_write::NAME, FinalState, direct!(eventual::check_writes), &[LostWrite, Resurrected];
    AGREEMENT: agreement::NAME, FinalState, direct!(agreement::check), &[Divergence];
}

/// The additional anomalies that [`super::level`] can find when a target declares a consistency level.
#[rustfmt::skip]
const FOUND_BY_LEVELS: &[AnomalyKind] = &[
    LostUpdate, ReadYourWrites, MonotonicReads, MonotonicWrites, Internal, G0, G1a, G1b, G1c,
    GSingle, GNonadjacent, G2, G0Process, G1cProcess, GSingleProcess, GNonadjacentProcess,
    G2Process, StaleRead, FutureRead,
];
