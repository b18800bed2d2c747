//! The choice of checkers: those of each kind of history, what each judges, and what it can find.

use super::final_state::{agreement, lost_write, sums, transfers};
use super::search::Budget;
use super::staleness::bounded;
use super::streams::{jobs, log, watches};
use super::{
    bank, counter, eventual, insertion_order, linearizable, list, lock, queue, rw_register,
    sessions, siblings, transactions, unique_ids,
};
use crate::history::level::{self, Level};
use crate::history::{History, Kind};
use crate::operation::Op;
use crate::verdict::AnomalyKind::{self, *};
use crate::verdict::Judgement;

/// A checker.
#[derive(Clone, Copy, Debug)]
pub struct Checker {
    /// The name in judgements and reports. Checkers with the same name have the same role.
    pub name: &'static str,
    /// What it judges.
    pub role: Role,
    /// Judges a complete, non-empty history.
    pub check: fn(&History, Budget<'_>) -> Judgement,
    /// The anomalies that a canary may expect of this checker.
    pub finds: &'static [AnomalyKind],
}

/// What a checker judges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The strongest consistency level. A weaker level that is asked for replaces it.
    Order,
    /// Only the final reads.
    FinalState,
    /// A promise of the data type, at every level.
    Invariant,
}

/// Returns the role of the checker that made a judgement; `None` for that of a level.
pub fn role_of(name: &str) -> Option<Role> {
    ALL.iter().find(|checker| checker.name == name).map(|checker| checker.role)
}

/// Returns the checkers of a kind of history, in the order of their judgements.
pub fn for_kind(kind: &Kind) -> &'static [Checker] {
    match kind {
        Kind::Register => &[REGISTERS, LOST_REGISTER_WRITES, AGREEMENT],
        Kind::Set => &[SET, LOST_SET_ELEMENTS, AGREEMENT],
        Kind::Append => &[LISTS, TRANSACTIONS, LOST_APPENDS, AGREEMENT],
        Kind::Counter => &[COUNTER, FINAL_TOTAL, AGREEMENT],
        Kind::Bank => &[BANK, LOST_TRANSFERS, AGREEMENT],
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
        Kind::SolventBank => &[SOLVENT_BANK],
        Kind::InsertionOrder => &[INSERTION_ORDER],
        Kind::RwRegister => &[RW_REGISTERS],
        Kind::Unknown(_) => &[],
    }
}

/// Returns the checkers of a kind of history under a promise. `eventual` and `regular` have their own, which
/// read the level from the header. [`super::consistency`] judges any other level, next to those of [`for_kind`].
pub fn for_promise(kind: &Kind, level: Option<Level>) -> &'static [Checker] {
    let Some(level) = level.filter(Level::is_convergent) else { return for_kind(kind) };
    match kind {
        Kind::Register | Kind::Deletes | Kind::Set | Kind::Append
            if *level.spec == level::REGULAR =>
        {
            &[REGULAR, JUSTIFIED_WRITES, AGREEMENT]
        }
        Kind::Register | Kind::Deletes | Kind::Set | Kind::Append => {
            &[VALUES, JUSTIFIED_WRITES, AGREEMENT]
        }
        Kind::Siblings if *level.spec == level::EVENTUAL => for_kind(kind),
        Kind::CounterWithoutSums => for_kind(kind),
        _ => &[NOT_CONVERGENT, AGREEMENT],
    }
}

/// Returns the checker of linearizability for the data type of a history without transactions.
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

/// Returns the checkers that can find lost writes in an imported history of single operations. Its registers
/// may have deletes and repeated values.
pub(super) fn for_durability(kind: &Kind) -> impl Iterator<Item = &'static Checker> + use<> {
    let checkers: &[Checker] = match kind {
        Kind::Register => &[LOST_REGISTER_WRITES, LOST_WRITES_AND_DELETES],
        kind => for_kind(kind),
    };
    checkers
        .iter()
        .filter(|checker| checker.finds.contains(&LostWrite) && checker.role == Role::FinalState)
}

/// Defines one [`Checker`] constant per row, and [`ALL`]. A row has the name, the role, the function and the
/// anomalies that it can find.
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
    INSERTION_ORDER: insertion_order::NAME, Invariant, insertion_order::check, SET.finds;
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
    LOST_REGISTER_WRITES: lost_write::NAME, FinalState, direct!(lost_write::check_registers), &[LostWrite];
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
    NOT_CONVERGENT: eventual::VALUES, Invariant, direct!(eventual::refuse), &[];
    AGREEMENT: agreement::NAME, FinalState, direct!(agreement::check), &[Divergence];
}

/// The additional anomalies that [`super::consistency`] can find when a target declares a consistency level.
#[rustfmt::skip]
pub const FOUND_BY_LEVELS: &[AnomalyKind] = &[
    LostUpdate, ReadYourWrites, MonotonicReads, MonotonicWrites, Internal, G0, G1a, G1b, G1c,
    GSingle, GNonadjacent, G2, G0Process, G1cProcess, GSingleProcess, GNonadjacentProcess,
    G2Process, StaleRead, FutureRead,
];
