//! Bugs that tests can seed in the checkers, to show that the random tests find them. Each is one
//! line at the place that it breaks. Outside tests [`is_seeded`] is always false.

/// A deliberate bug in a checker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// The fast path ignores when reads began.
    ReadsBeginEarly,
    /// The fast path allows a backward zone inside a forward zone.
    AllowsNestedZone,
    /// The fast path allows two forward zones to overlap.
    AllowsZoneOverlap,
    /// The fast path allows two compare-and-sets from one value.
    AllowsTwoSwaps,
    /// The fast path ignores the value that a refused compare-and-set saw.
    SkipsRefusals,
    /// The fast path ignores reads that found a key absent.
    IgnoresAbsentReads,
    /// A chain of compare-and-sets is not compared with real time.
    IgnoresChainOrder,
    /// Conflicts of backward zones are not reported.
    OneSidedZones,
    /// Of two comparable configurations the search keeps the dominated one.
    KeepsDominated,
    /// Two identical calls wait for each other.
    TwinsWait,
    /// The search allows a read in any state.
    AllowsAnyRead,
    /// An unanswered call may take effect twice.
    AppliesTwice,
    /// At a completion the search forgets which open calls took effect.
    ForgetsOpen,
    /// Look-ahead ignores that a pending write can reset the state.
    IgnoresResets,
    /// A state is kept for its pending readers even if it can recur.
    PinsRecurringState,
    /// The search skips a state although a call that must avoid it is pending.
    IgnoresHazards,
    /// An unanswered call never takes effect if no read needs its state.
    SkipsUnreadWrites,
    /// A released lock counts as held until its time to live ends.
    ForgetsReleases,
    /// Tenures of a lock are only compared in pairs.
    IgnoresSuccession,
    /// Every refusal of a fenced write counts as explained.
    AllowsAnyRefusal,
    /// Sets are judged element by element, without their order.
    SetsUnordered,
    /// An element may be read before its add begins.
    AllowsFutureElements,
    /// The order of the elements of a list does not order their commits.
    IgnoresListOrder,
    /// A read must see the transactions that its own transaction reads from later.
    SeesLaterReads,
    /// Under read atomic, a transaction may miss the earlier ones of its session.
    ForgetsOwnSession,
    /// The causal past of a transaction has only its direct predecessors.
    ForgetsIndirectPast,
    /// In the order of a client, a write may come between a read and the write that it saw.
    ReadsKeepNoValue,
    /// Reading another write over one's own creates no dependency.
    AllowsDirtyWrites,
    /// The first order that is tried for the versions of a register is taken as known.
    KnowsEveryOrder,
    /// Snapshot isolation allows every cycle with two anti-dependencies.
    AllowsLongFork,
    /// In the polygraph of snapshot isolation, a transaction has only one vertex.
    JoinsStartAndCommit,
    /// The search for version orders never undoes a guess.
    TrustsDecisions,
    /// Pruning treats a transaction that started before a read as if it had committed before it.
    PrunesByStart,
}

impl Bug {
    /// The bugs of all checkers except that of transactions.
    #[cfg(test)]
    pub(crate) const ALL: [Bug; 22] = [
        Bug::ReadsBeginEarly,
        Bug::AllowsNestedZone,
        Bug::AllowsZoneOverlap,
        Bug::AllowsTwoSwaps,
        Bug::SkipsRefusals,
        Bug::IgnoresAbsentReads,
        Bug::IgnoresChainOrder,
        Bug::OneSidedZones,
        Bug::KeepsDominated,
        Bug::TwinsWait,
        Bug::AllowsAnyRead,
        Bug::AppliesTwice,
        Bug::ForgetsOpen,
        Bug::IgnoresResets,
        Bug::PinsRecurringState,
        Bug::IgnoresHazards,
        Bug::SkipsUnreadWrites,
        Bug::ForgetsReleases,
        Bug::IgnoresSuccession,
        Bug::AllowsAnyRefusal,
        Bug::SetsUnordered,
        Bug::AllowsFutureElements,
    ];

    /// The bugs of the transaction checker, which only the weaker levels reveal.
    #[cfg(test)]
    pub(crate) const OF_LEVELS: [Bug; 8] = [
        Bug::IgnoresListOrder,
        Bug::SeesLaterReads,
        Bug::ForgetsOwnSession,
        Bug::ForgetsIndirectPast,
        Bug::ReadsKeepNoValue,
        Bug::AllowsDirtyWrites,
        Bug::KnowsEveryOrder,
        Bug::AllowsLongFork,
    ];

    /// The bugs of the search for version orders.
    #[cfg(test)]
    pub(crate) const OF_ORDERS: [Bug; 3] =
        [Bug::JoinsStartAndCommit, Bug::TrustsDecisions, Bug::PrunesByStart];
}

#[cfg(test)]
thread_local! {
    static SEEDED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Turns a seeded bug on for this thread; `None` turns it off.
#[cfg(test)]
pub(crate) fn seed_bug(bug: Option<Bug>) {
    SEEDED.set(bug);
}

/// Returns whether a test has turned a bug on.
#[cfg(test)]
pub(crate) fn is_seeded(bug: Bug) -> bool {
    SEEDED.get() == Some(bug)
}

/// Returns false: only tests seed bugs.
#[cfg(not(test))]
#[inline(always)]
pub(crate) const fn is_seeded(_: Bug) -> bool {
    false
}
