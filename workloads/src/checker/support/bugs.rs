//! Bugs that can be seeded in the checkers, to prove that the tests of the checkers find them. Each is
//! one line at the place that it breaks. Only tests can bug one; in every other build the answer to
//! [`is_seeded`] is a constant.

/// A bug of a checker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// The first look forgets that a read began late.
    ReadsBeginEarly,
    /// The first look lets a value lie inside the time of another.
    LetsInside,
    /// The first look lets the times of two values overlap.
    LetsOverlap,
    /// The first look lets two compare-and-sets swap one value.
    LetsSwapTwice,
    /// The first look does not look at what a refused compare-and-set saw.
    SkipsRefusals,
    /// The first look lets a key be absent at any time.
    LetsVanish,
    /// Chains may be in any order.
    AnyChain,
    /// Conflicts of blocks that all overlap are not looked for.
    OneSidedZones,
    /// Of two configurations the one that used more stays.
    KeepsTheWorse,
    /// Of equal calls neither goes first.
    TwinsWait,
    /// What looks may look whenever it likes.
    LooksAway,
    /// A never-answered call may happen once more than it was called.
    HappensAgain,
    /// At the end of a call it is forgotten which others took effect.
    ForgetsOpen,
    /// A put that is still open excuses nothing.
    NoExcuse,
    /// A state that comes again is held for whoever needs it.
    HoldsForGood,
    /// What avoids a state may miss one that came and went.
    PassesUnmissed,
    /// A never-answered call whose state nobody needs never takes effect.
    NeverIdle,
    /// A lock that was given back is held until its time is over.
    ForgetsReleases,
    /// Three tenures of a lock need not fit together if any two do.
    AnySuccession,
    /// A write may be refused although no order explains that.
    RefusesAnyway,
    /// Sets are judged element by element, without their order.
    SetsUnordered,
    /// An element that is listed before it was added is let through.
    SetsForesee,
    /// The order of the elements of a list does not order their commits.
    IgnoresListOrder,
    /// A read must see what its transaction only reads from later.
    SeesLaterReads,
    /// Under read atomic, a transaction may miss the earlier ones of its session.
    ForgetsOwnSession,
    /// The causal past of a transaction has only its direct predecessors.
    ForgetsIndirectPast,
    /// In the order of a client, a write may come between a read and the write that it saw.
    ReadsKeepNoValue,
    /// A write that a transaction sees over its own orders nothing.
    AllowsDirtyWrites,
    /// The first order that is tried for the versions of a register is taken as known.
    KnowsEveryOrder,
    /// Snapshot isolation allows every cycle with two anti-dependencies.
    AllowsLongFork,
}

impl Bug {
    /// Every bug of the other checkers.
    #[cfg(test)]
    pub(crate) const ALL: [Bug; 22] = [
        Bug::ReadsBeginEarly,
        Bug::LetsInside,
        Bug::LetsOverlap,
        Bug::LetsSwapTwice,
        Bug::SkipsRefusals,
        Bug::LetsVanish,
        Bug::AnyChain,
        Bug::OneSidedZones,
        Bug::KeepsTheWorse,
        Bug::TwinsWait,
        Bug::LooksAway,
        Bug::HappensAgain,
        Bug::ForgetsOpen,
        Bug::NoExcuse,
        Bug::HoldsForGood,
        Bug::PassesUnmissed,
        Bug::NeverIdle,
        Bug::ForgetsReleases,
        Bug::AnySuccession,
        Bug::RefusesAnyway,
        Bug::SetsUnordered,
        Bug::SetsForesee,
    ];

    /// Those of the checker of transactions, which only the weaker levels show.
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
}

#[cfg(test)]
thread_local! {
    static SEEDED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Bugs a bug in the checkers of this thread, or none.
#[cfg(test)]
pub(crate) fn seed_bug(bug: Option<Bug>) {
    SEEDED.set(bug);
}

/// Whether a bug is seeded.
#[cfg(test)]
pub(crate) fn is_seeded(bug: Bug) -> bool {
    SEEDED.get() == Some(bug)
}

/// Whether a bug is seeded: never.
#[cfg(not(test))]
#[inline(always)]
pub(crate) const fn is_seeded(_: Bug) -> bool {
    false
}
