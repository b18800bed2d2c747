//! The checkers of each kind of history, and the anomalies that each can find.

use super::final_state::{agreement, lost_write, sums, transfers};
use super::staleness::bounded;
use super::streams::{jobs, log, watches};
use super::{
    Checker, bank, counter, eventual, insertion_order, linearizable, list, lock, queue,
    rw_register, sessions, siblings, transactions, unique_ids,
};
use crate::history::Kind;
use crate::history::level::{self, Level};
use crate::verdict::AnomalyKind::{self, *};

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

/// Defines one [`Checker`] constant per row: its name, its function and the anomalies that it can find.
macro_rules! checkers {
    ($($vis:vis $id:ident: $name:expr, $check:path, $finds:expr;)*) => {
        $($vis const $id: Checker = Checker { name: $name, check: $check, finds: $finds };)*
    };
}

checkers! {
    REGISTERS: linearizable::NAME, linearizable::check_registers, &[
        LostWrite, StaleRead, FlipFlop, FutureRead, Phantom, AbortedRead, LostUpdate, ChainOrder,
        CyclicCas, SpuriousMismatch, NonLinearizable,
    ];
    BOUNDED_READS: "bounded-staleness", bounded::check_bounds, REGISTERS.finds;
    SET: linearizable::NAME, linearizable::check_set,
        &[LostWrite, StaleRead, FlipFlop, FutureRead, Phantom, AbortedRead, Duplicate, Resurrected];
    INSERTION_ORDER: insertion_order::NAME, insertion_order::check, SET.finds;
    LISTS: list::NAME, list::check, &[
        LostWrite, StaleRead, FutureRead, Phantom, AbortedRead, Duplicate, OutOfOrder,
        IncompatibleOrder,
    ];
    TRANSACTIONS: transactions::NAME, transactions::check, &[
        Internal, G0, G1a, G1b, G1c, GSingle, GNonadjacent, G2, G0RealTime, G1cRealTime,
        GSingleRealTime, GNonadjacentRealTime, G2RealTime,
    ];
    RW_REGISTERS: transactions::NAME, rw_register::check, TRANSACTIONS.finds;
    COUNTER: counter::NAME, counter::check, &[LostWrite, StaleRead, Phantom, LostUpdate];
    TOTALS: counter::NAME, counter::totals::check, &[StaleRead, Phantom, NonLinearizable];
    FINAL_TOTAL: sums::NAME, sums::check, &[LostWrite];
    SIBLINGS: siblings::NAME, siblings::check_reads, &[FutureRead, Phantom, AbortedRead];
    LOST_SIBLINGS: lost_write::NAME, siblings::check_lost, &[LostWrite];
    SUPERSEDED: siblings::SUPERSEDED, siblings::check_superseded, &[Resurrected];
    BANK: bank::NAME, bank::check, &[WrongTotal, Phantom];
    SOLVENT_BANK: bank::NAME, bank::check_solvent, &[WrongTotal, Phantom, Overdraft];
    UNIQUE_IDS: unique_ids::NAME, unique_ids::check, &[Duplicate];
    SESSIONS: sessions::NAME, sessions::check,
        &[ReadYourWrites, MonotonicReads, MonotonicWrites, FutureRead, Phantom];
    QUEUE: queue::NAME, queue::check, &[
        LostWrite, StaleRead, FutureRead, Phantom, AbortedRead, Duplicate, OutOfOrder,
        NonLinearizable,
    ];
    LOCK: lock::NAME, lock::check, &[
        TwoHolders, LockLost, TokenOrder, StaleToken, SpuriousMismatch, Duplicate, Resurrected,
    ];
    LOCKED_VALUES: linearizable::NAME, lock::check_values,
        &[LostWrite, StaleRead, FlipFlop, FutureRead, Phantom, AbortedRead, NonLinearizable];
    WATCH: watches::NAME, watches::check_run, &[
        PollSkip, NonmonotonicPoll, Duplicate, OutOfOrder, InconsistentOffsets, FutureRead, Phantom,
        AbortedRead,
    ];
    WATCHED_DATA: watches::data::NAME, watches::data::check, &[LostWrite];
    LOG: log::NAME, log::check_run, &[
        LostWrite, PollSkip, NonmonotonicPoll, Duplicate, OutOfOrder, InconsistentOffsets, FutureRead,
        Phantom, AbortedRead,
    ];
    LOG_WITH_DUPLICATES: log::NAME, log::check_run, &[
        LostWrite, PollSkip, NonmonotonicPoll, OutOfOrder, InconsistentOffsets, FutureRead, Phantom,
        AbortedRead,
    ];
    JOBS: jobs::NAME, jobs::check_run, &[LostWrite, Duplicate, FutureRead, Phantom];
    pub(crate) LOST_REGISTER_WRITES: lost_write::NAME, lost_write::check_registers, &[LostWrite];
    LOST_WRITES_AND_DELETES: lost_write::NAME, eventual::check_ordered_writes, &[LostWrite, Resurrected];
    LOST_TRANSFERS: lost_write::NAME, transfers::check, &[LostWrite];
    LOST_SET_ELEMENTS: lost_write::NAME, lost_write::check_set, &[LostWrite];
    LOST_APPENDS: lost_write::NAME, lost_write::check_lists, &[LostWrite];
    LOST_LOCKED_WRITES: lost_write::NAME, lock::check_lost, &[LostWrite];
    VALUES: eventual::VALUES, eventual::check_values,
        &[FutureRead, Phantom, AbortedRead, Duplicate, LostUpdate, SpuriousMismatch];
    REGULAR: eventual::REGULAR, eventual::check_regular,
        &[StaleRead, FutureRead, Phantom, AbortedRead, Duplicate, LostUpdate, SpuriousMismatch];
    pub(crate) JUSTIFIED_WRITES: lost_write::NAME, eventual::check_writes, &[LostWrite, Resurrected];
    NOT_CONVERGENT: eventual::VALUES, eventual::refuse, &[];
    AGREEMENT: agreement::NAME, agreement::check, &[Divergence];
}

/// The additional anomalies that [`super::consistency`] can find when a target declares a consistency level.
#[rustfmt::skip]
pub(crate) const FOUND_BY_LEVELS: &[AnomalyKind] = &[
    LostUpdate, ReadYourWrites, MonotonicReads, MonotonicWrites, Internal, G0, G1a, G1b, G1c,
    GSingle, GNonadjacent, G2, G0Process, G1cProcess, GSingleProcess, GNonadjacentProcess,
    G2Process, StaleRead, FutureRead,
];
