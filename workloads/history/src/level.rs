//! A table of consistency levels: their names, which levels they imply, and how to check each one.
//!
//! Each level implies the ones below it. For example, a `serializable` history also satisfies
//! `snapshot-isolation`, and a history that violates `read-committed` violates both.
//!
//! ```text
//!                        strict-serializable
//!             .-------------------+--------------------.
//!    strong-session-serializable  strong-snapshot-isolation  linearizable
//!        |            '--------.         |                      |
//!   serializable      strong-session-snapshot-isolation     sequential
//!    |        '---------.        |             +----------------'
//! repeatable-read   snapshot-isolation      causal
//!    |        .---------'                      +----------------.
//!    |   parallel-snapshot-isolation           |      the session guarantees
//!    |   consistent-view                       |
//!    '---+----------.                          |
//! cursor-stability  read-atomic <---------- strong-session-read-atomic
//!        |          monotonic-atomic-view <- strong-session-atomic-view
//!        '----------+
//!             read-committed
//!            read-uncommitted
//! ```
//!
//! Transactional levels follow A. Adya, "Weak Consistency" (1999), who defines them by forbidden
//! dependency cycles: a history satisfies a level if some version order has no such cycle. Snapshot
//! isolation follows A. Cerone and A. Gotsman, "Analysing Snapshot Isolation" (2016). The hierarchy
//! comes from jepsen.io/consistency.
//!
//! The diagram omits a few levels. `strong-read-committed` lies between `read-committed` and
//! `strong-snapshot-isolation`, and likewise for their `strong-session` variants. `regular` and
//! `eventual` are directly below `linearizable`, and take a [`Conflicts`] rule as a parameter.
//!
//! A single-object operation counts as a one-step transaction, so transactional levels also apply
//! to registers. Strict serializability then equals linearizability.
//!
//! The checker crate interprets the table. To add a level, add a row.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strum::{IntoEnumIterator as _, VariantNames as _};

use crate::{InvalidValue, Micros};

/// The edges that a cycle may use in addition to data dependencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub enum Order {
    /// No additional edges.
    Dependencies,
    /// Session order: one client issued the two operations in sequence.
    Sessions,
    /// Real-time order: one operation completed before the other was invoked.
    RealTime,
}

/// The anti-dependency (rw) edges that a forbidden cycle may contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub enum RwEdges {
    /// No rw edges.
    None,
    /// At most one.
    One,
    /// Any number, but never two in a row.
    Apart,
    /// Any number.
    Any,
}

/// The cycles that a level forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cycles {
    /// Whether read dependencies (wr) count. Only the check for dirty writes (G0) excludes them.
    pub reads: bool,
    /// The anti-dependencies that count.
    pub rw_edges: RwEdges,
    /// The additional ordering edges that count.
    pub order: Order,
}

/// The transactions whose writes a read must not miss (R. Biswas and C. Enea, "On the complexity of
/// checking transactional consistency", 2019).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VisibleWriters {
    /// No transactions: a read may miss any write.
    None,
    /// The transactions that the reader read from in an earlier step.
    ReadEarlier,
    /// The transactions that the reader read from in any step. With sessions, this also includes
    /// the session's earlier transactions.
    ReadFrom,
    /// The transactions that precede the reader through any chain of reads and session order.
    CausalPast,
}

/// A session guarantee that is checked directly (D. Terry et al., 1994).
#[derive(Clone, Copy, Debug)]
pub enum Guarantee {
    /// A session never reads an older value than before.
    MonotonicReads,
    /// A session's writes become visible in order.
    MonotonicWrites,
    /// A session sees its own writes.
    ReadYourWrites,
}

/// Which of several writes to one key a store may keep, under `eventual` and `regular`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[derive(strum::Display, strum::EnumIter, strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum Conflicts {
    /// A write that no acknowledged write follows in real time. A clock that runs ahead
    /// violates this.
    LastWriterWins,
    /// A write that no acknowledged write had seen. Hybrid logical clocks guarantee this
    /// despite skew.
    AnyConcurrent,
    /// All writes that no acknowledged write had seen. A plain read returns any of them, and a
    /// write wins over a concurrent delete.
    Siblings,
}

impl Conflicts {
    /// Returns the name used on the command line and in reports.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl FromStr for Conflicts {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        Conflicts::iter().find(|rule| rule.name() == text).ok_or_else(|| {
            let names = Conflicts::VARIANTS.join(", ");
            InvalidValue::new(format!("one of the conflict rules {names}"), text)
        })
    }
}

/// The condition that a history must meet to satisfy a level.
#[derive(Clone, Copy, Debug)]
pub enum Rule {
    /// The dependency graph has none of these cycles. For registers, we must search for a version
    /// order.
    Cycles(Cycles),
    /// Write dependencies have no cycle.
    WriteOrder,
    /// Some commit order makes each read return the newest write that is visible to it, or a later
    /// one.
    CommitOrder {
        /// The writes that a read must not miss.
        visible: VisibleWriters,
        /// Whether the commit order must respect session order.
        sessions: bool,
    },
    /// No two transactions both read the same object version and then overwrite it.
    LostUpdates,
    /// Each object is linearizable.
    Linearizable,
    /// Like `Linearizable`, but reads may be stale, up to the level's bound if it has one.
    Stale,
    /// No session violates this guarantee.
    Session(Guarantee),
    /// The replicas converge to a state that the level's conflict rule justifies. The value is the default rule.
    Convergence(Conflicts),
}

/// Which histories list a level in their level summary. Any level can still be requested for any
/// history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Histories of multi-object transactions.
    Transactions,
    /// Histories of single-object operations.
    Operations,
    /// Both kinds of history.
    Both,
    /// No histories: the level is only checked on request.
    OnRequest,
}

/// A consistency level's definition.
#[derive(Debug)]
pub struct LevelSpec {
    /// The name in suites and reports.
    pub name: &'static str,
    /// The level's names in papers and other tools.
    aliases: &'static [&'static str],
    /// The histories whose summary mentions the level.
    pub scope: Scope,
    /// The levels that this one directly implies.
    weaker: &'static [&'static LevelSpec],
    /// The condition that a history must meet.
    pub rule: Rule,
    meaning: &'static str,
}

const fn cycles(rw_edges: RwEdges, order: Order) -> Rule {
    Rule::Cycles(Cycles { reads: true, rw_edges, order })
}

/// Defines one static [`LevelSpec`] per row, and [`LEVELS`]. Each row gives a level's name and
/// aliases, scope, rule, directly implied levels and meaning.
macro_rules! levels {
    ($($id:ident [$name:literal $(, $alias:literal)*], $scope:ident,
       $rule:expr, implies [$($weaker:ident),*], $meaning:literal;)*) => {
        $(#[doc = $meaning] pub static $id: LevelSpec = LevelSpec {
            name: $name,
            aliases: &[$($alias),*],
            scope: Scope::$scope,
            weaker: &[$(&$weaker),*],
            rule: $rule,
            meaning: $meaning,
        };)*

        /// All levels. Each comes before the levels that it implies.
        pub static LEVELS: &[&LevelSpec] = &[$(&$id),*];
    };
}

levels! {
    STRICT_SERIALIZABLE
        ["strict-serializable", "strong-serializable", "strict-1sr", "pl-ss"], Transactions,
        cycles(RwEdges::Any, Order::RealTime),
        implies [STRONG_SESSION_SERIALIZABLE, STRONG_SNAPSHOT_ISOLATION, LINEARIZABLE],
        "transactions take effect one after the other, each between its start and its end";
    STRONG_SESSION_SERIALIZABLE ["strong-session-serializable"], Transactions,
        cycles(RwEdges::Any, Order::Sessions),
        implies [SERIALIZABLE, STRONG_SESSION_SNAPSHOT_ISOLATION],
        "one order of all transactions explains every response and preserves session order";
    SERIALIZABLE ["serializable", "conflict-serializable", "pl-3"], Transactions,
        cycles(RwEdges::Any, Order::Dependencies), implies [REPEATABLE_READ, SNAPSHOT_ISOLATION],
        "one order of all transactions explains every response";
    STRONG_SNAPSHOT_ISOLATION ["strong-snapshot-isolation"], Transactions,
        cycles(RwEdges::Apart, Order::RealTime),
        implies [STRONG_SESSION_SNAPSHOT_ISOLATION, STRONG_READ_COMMITTED],
        "like snapshot-isolation, and a snapshot has everything that was committed before the \
         transaction began";
    STRONG_SESSION_SNAPSHOT_ISOLATION ["strong-session-snapshot-isolation"], Transactions,
        cycles(RwEdges::Apart, Order::Sessions),
        implies [SNAPSHOT_ISOLATION, CAUSAL],
        "like snapshot-isolation, and a snapshot has everything that its session did before";
    SNAPSHOT_ISOLATION ["snapshot-isolation", "si", "pl-si"], Transactions,
        cycles(RwEdges::Apart, Order::Dependencies), implies [PARALLEL_SNAPSHOT_ISOLATION],
        "a transaction reads one snapshot, and no two write the same object at the same time";
    PARALLEL_SNAPSHOT_ISOLATION ["parallel-snapshot-isolation", "psi"], Transactions,
        cycles(RwEdges::One, Order::Dependencies), implies [CONSISTENT_VIEW],
        "like snapshot-isolation, but readers can see independent writes in different orders";
    CONSISTENT_VIEW ["consistent-view", "pl-2+"], Transactions,
        cycles(RwEdges::One, Order::Dependencies), implies [CURSOR_STABILITY, READ_ATOMIC],
        "a transaction that sees another one misses nothing that the other saw or wrote";
    REPEATABLE_READ ["repeatable-read", "pl-2.99"], Transactions,
        cycles(RwEdges::Any, Order::Dependencies), implies [CURSOR_STABILITY, READ_ATOMIC],
        "like serializable, except for predicate reads";
    LINEARIZABLE ["linearizable", "atomic"], Operations,
        Rule::Linearizable, implies [SEQUENTIAL, BOUNDED_STALENESS, REGULAR, EVENTUAL],
        "operations take effect one after the other, each between its start and its end";
    SEQUENTIAL ["sequential", "sequentially-consistent"], Operations,
        cycles(RwEdges::Any, Order::Sessions), implies [CAUSAL],
        "one order of all operations explains every response and preserves each client's order";
    CAUSAL ["causal", "causal-convergence", "causal+", "ccv", "awdit-causal"], Both,
        Rule::CommitOrder { visible: VisibleWriters::CausalPast, sessions: true },
        implies [STRONG_SESSION_READ_ATOMIC, MONOTONIC_READS, MONOTONIC_WRITES, READ_YOUR_WRITES],
        "a client that sees a write sees all that its writer had seen, and all clients agree which \
         of two concurrent writes wins";
    STRONG_SESSION_READ_ATOMIC ["strong-session-read-atomic", "awdit-read-atomic"], OnRequest,
        Rule::CommitOrder { visible: VisibleWriters::ReadFrom, sessions: true },
        implies [READ_ATOMIC, STRONG_SESSION_ATOMIC_VIEW],
        "like read-atomic, and a transaction sees the earlier ones of its session (read atomic \
         in AWDIT and Plume)";
    STRONG_SESSION_ATOMIC_VIEW ["strong-session-atomic-view", "awdit-read-committed"], OnRequest,
        Rule::CommitOrder { visible: VisibleWriters::ReadEarlier, sessions: true },
        implies [MONOTONIC_ATOMIC_VIEW, STRONG_SESSION_READ_COMMITTED],
        "like monotonic-atomic-view, and each session commits in order (read committed in AWDIT \
         and Plume)";
    CURSOR_STABILITY ["cursor-stability", "pl-cs"], Transactions,
        Rule::LostUpdates, implies [READ_COMMITTED],
        "like read-committed, and no update of a value that was read is lost";
    READ_ATOMIC ["read-atomic"], Transactions,
        Rule::CommitOrder { visible: VisibleWriters::ReadFrom, sessions: false },
        implies [MONOTONIC_ATOMIC_VIEW],
        "like read-committed, and a transaction that sees one write of another sees all of them";
    MONOTONIC_ATOMIC_VIEW ["monotonic-atomic-view"], Transactions,
        Rule::CommitOrder { visible: VisibleWriters::ReadEarlier, sessions: false },
        implies [READ_COMMITTED],
        "like read-committed, and a transaction that has seen one write of another sees all of \
         them from then on";
    STRONG_READ_COMMITTED ["strong-read-committed"], OnRequest,
        cycles(RwEdges::None, Order::RealTime), implies [STRONG_SESSION_READ_COMMITTED],
        "like read-committed, and a transaction commits after those that ended before it began";
    STRONG_SESSION_READ_COMMITTED ["strong-session-read-committed"], OnRequest,
        cycles(RwEdges::None, Order::Sessions), implies [READ_COMMITTED],
        "like read-committed, and each session commits in order";
    READ_COMMITTED ["read-committed", "pl-2"], Transactions,
        Rule::CommitOrder { visible: VisibleWriters::None, sessions: false }, implies [READ_UNCOMMITTED],
        "a transaction sees only committed data, and never another transaction's intermediate \
         writes";
    READ_UNCOMMITTED ["read-uncommitted", "pl-1"], Transactions,
        Rule::WriteOrder, implies [],
        "transactions overwrite each other in one order";
    MONOTONIC_READS ["monotonic-reads"], Operations,
        Rule::Session(Guarantee::MonotonicReads), implies [],
        "a session never reads a value older than one it has read before";
    MONOTONIC_WRITES ["monotonic-writes"], Operations,
        Rule::Session(Guarantee::MonotonicWrites), implies [],
        "a session that sees a write also sees the earlier writes of the same client";
    READ_YOUR_WRITES ["read-your-writes"], Operations,
        Rule::Session(Guarantee::ReadYourWrites), implies [],
        "a session sees its own writes";
    BOUNDED_STALENESS ["bounded-staleness"], Operations,
        Rule::Stale, implies [CONSISTENT_PREFIX],
        "reads can be stale by at most this time, such as 500ms";
    CONSISTENT_PREFIX ["consistent-prefix"], Operations,
        Rule::Stale, implies [],
        "reads can be stale, but all see the writes in the same order";
    REGULAR ["regular"], OnRequest,
        Rule::Convergence(Conflicts::LastWriterWins), implies [],
        "a read returns the last acknowledged write or a concurrent one, as with quorums of \
         R + W > N";
    EVENTUAL ["eventual", "eventually-consistent"], OnRequest,
        Rule::Convergence(Conflicts::AnyConcurrent), implies [],
        "reads can be stale, but all nodes eventually agree on a state that the conflict rule \
         allows";
}

/// A consistency or isolation level. The common ones are constants. The others are parsed from their names,
/// which [`Level::all`] lists: `"strong-session-serializable".parse()`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
#[cfg_attr(feature = "full", schemars(extend("examples" = Level::all().map(|(name, _)| name).collect::<Vec<_>>())))]
pub struct Level {
    #[doc(hidden)]
    pub spec: &'static LevelSpec,
    #[doc(hidden)]
    pub bound: Option<Bound>,
}

/// A level's parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// How stale a read may be. Never zero, which would be linearizability.
    Age(Micros),
    /// The conflict rule, if one was named.
    Conflicts(Conflicts),
}

impl Level {
    /// Operations take effect one after the other, each between its start and its end.
    pub const LINEARIZABLE: Level = LINEARIZABLE.level();
    /// One order of all operations explains every response, and preserves each client's order.
    pub const SEQUENTIAL: Level = SEQUENTIAL.level();
    /// A client that sees a write sees everything that its writer had seen and done before.
    pub const CAUSAL: Level = CAUSAL.level();
    /// Reads can be stale, but all clients' final reads agree and include every acknowledged write.
    pub const EVENTUAL: Level = EVENTUAL.level();
    /// Transactions take effect one after the other, each between its start and its end.
    pub const STRICT_SERIALIZABLE: Level = STRICT_SERIALIZABLE.level();
    /// One order of all transactions explains every response.
    pub const SERIALIZABLE: Level = SERIALIZABLE.level();
    /// A transaction reads one snapshot, and no two write the same object at the same time.
    pub const SNAPSHOT_ISOLATION: Level = SNAPSHOT_ISOLATION.level();
    /// A transaction that sees one of another transaction's writes sees all of them.
    pub const READ_ATOMIC: Level = READ_ATOMIC.level();
    /// A transaction sees only what was committed.
    pub const READ_COMMITTED: Level = READ_COMMITTED.level();
    /// Transactions overwrite each other in one order, but may read what is not committed.
    pub const READ_UNCOMMITTED: Level = READ_UNCOMMITTED.level();

    /// Returns whether every history that satisfies this level also satisfies `other`. Ignores
    /// bounds.
    pub fn implies(self, other: Level) -> bool {
        self.spec.implies(other.spec)
    }

    /// Returns whether the level constrains operations by real-time order.
    #[doc(hidden)]
    pub fn needs_real_time(self) -> bool {
        self.spec.needs_real_time()
    }

    /// Returns the time bound, if this is `bounded-staleness`.
    #[doc(hidden)]
    pub fn max_age(self) -> Option<Micros> {
        match self.bound {
            Some(Bound::Age(age)) => Some(age),
            _ => None,
        }
    }

    /// Returns whether the level depends on each client's operation order, but not on real time.
    #[doc(hidden)]
    pub fn needs_sessions(&self) -> bool {
        let weakest = [
            &READ_YOUR_WRITES,
            &MONOTONIC_READS,
            &MONOTONIC_WRITES,
            &STRONG_SESSION_READ_COMMITTED,
        ];
        weakest.iter().any(|other| self.spec.implies(other)) && !self.spec.needs_real_time()
    }

    /// Returns whether the level has a time bound, so that checking it needs timestamps.
    #[doc(hidden)]
    pub fn needs_times(&self) -> bool {
        self.max_age().is_some()
    }

    /// Returns whether this is `eventual` or `regular`.
    #[doc(hidden)]
    pub fn is_convergent(&self) -> bool {
        self.conflicts().is_some()
    }

    /// Returns the conflict rule of `eventual` or `regular`; `None` for other levels.
    #[doc(hidden)]
    pub fn conflicts(self) -> Option<Conflicts> {
        match (self.spec.rule, self.bound) {
            (_, Some(Bound::Conflicts(rule))) | (Rule::Convergence(rule), _) => Some(rule),
            _ => None,
        }
    }

    /// Returns whether the conflict rule was named, as opposed to being the default.
    #[doc(hidden)]
    pub fn names_conflicts(self) -> bool {
        matches!(self.bound, Some(Bound::Conflicts(_)))
    }

    /// Returns this level with another conflict rule; `None` if the level has no such rule.
    #[doc(hidden)]
    pub fn with_conflicts(self, rule: Conflicts) -> Option<Level> {
        self.is_convergent().then_some(Level { bound: Some(Bound::Conflicts(rule)), ..self })
    }

    /// Returns this level with `other`'s explicit conflict rule, unless this level names its own.
    #[doc(hidden)]
    pub fn or_conflicts_of(self, other: Option<Level>) -> Level {
        match (self.bound, other.and_then(|other| other.bound)) {
            (None, Some(Bound::Conflicts(rule))) => self.with_conflicts(rule).unwrap_or(self),
            _ => self,
        }
    }

    /// Returns every level's syntax and meaning. Each comes before the levels that it implies.
    pub fn all() -> impl Iterator<Item = (String, &'static str)> {
        LEVELS.iter().map(|spec| {
            let bound = if **spec == BOUNDED_STALENESS { "=TIME" } else { "" };
            (format!("{}{bound}", spec.name), spec.meaning)
        })
    }

    /// Returns the names of all levels weaker than `name`, and of all stronger levels. Both lists
    /// are empty if `name` isn't a level.
    #[doc(hidden)]
    pub fn relatives(name: &str) -> [Vec<&'static str>; 2] {
        let Some(own) = LEVELS.iter().find(|spec| spec.name == name) else {
            return Default::default();
        };
        let others = || LEVELS.iter().filter(|spec| *spec != own);
        [
            others().filter(|spec| own.implies(spec)).map(|spec| spec.name).collect(),
            others().filter(|spec| spec.implies(own)).map(|spec| spec.name).collect(),
        ]
    }

    /// Returns whether the set checker decides this level directly.
    #[doc(hidden)]
    pub fn applies_to_sets(self) -> bool {
        matches!(self.spec.rule, Rule::Linearizable | Rule::Stale | Rule::Convergence(_))
    }

    /// Returns whether we can check this level for lists. We don't measure staleness for lists.
    #[doc(hidden)]
    pub fn applies_to_lists(self) -> bool {
        !matches!(self.spec.rule, Rule::Stale)
    }

    /// Returns whether this is linearizability or strict serializability.
    #[doc(hidden)]
    pub fn is_strongest(self) -> bool {
        [&STRICT_SERIALIZABLE, &LINEARIZABLE].contains(&self.spec)
    }

    /// Returns the name, without the bound.
    pub fn name(self) -> &'static str {
        self.spec.name
    }

    /// Returns the level with this exact name, without a bound.
    #[doc(hidden)]
    pub fn named(name: &str) -> Level {
        LEVELS.iter().find(|spec| spec.name == name).expect(name).level()
    }
}

impl LevelSpec {
    /// Returns this level without a bound.
    pub const fn level(&'static self) -> Level {
        Level { spec: self, bound: None }
    }

    /// Returns whether the level constrains operations by real-time order.
    pub fn needs_real_time(&self) -> bool {
        match self.rule {
            Rule::Cycles(cycles) => cycles.order == Order::RealTime,
            rule => matches!(rule, Rule::Linearizable | Rule::Stale | Rule::Convergence(_)),
        }
    }

    /// Returns whether every history that satisfies this level satisfies `other`. A level implies itself.
    pub fn implies(&self, other: &LevelSpec) -> bool {
        self == other || self.weaker.iter().any(|weaker| weaker.implies(other))
    }
}

impl PartialEq for LevelSpec {
    fn eq(&self, other: &LevelSpec) -> bool {
        self.name == other.name
    }
}

impl Eq for LevelSpec {}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.spec.name)?;
        match self.bound {
            Some(Bound::Age(age)) => write!(f, "={:?}", Duration::from_micros(age.0)),
            Some(Bound::Conflicts(rule)) => write!(f, "={rule}"),
            None => Ok(()),
        }
    }
}

impl From<Level> for String {
    fn from(level: Level) -> String {
        level.to_string()
    }
}

impl TryFrom<String> for Level {
    type Error = InvalidValue;

    fn try_from(text: String) -> Result<Level, InvalidValue> {
        text.parse()
    }
}

impl FromStr for Level {
    type Err = InvalidValue;

    /// Parses `NAME` or `NAME=BOUND`. `bounded-staleness=500ms` needs its bound. Convergent levels may
    /// name a conflict rule, as in `eventual=last-writer-wins`.
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let (name, bound) = match text.split_once('=') {
            Some((name, bound)) => (name, Some(bound)),
            None => (text, None),
        };

        let is_named = |spec: &&LevelSpec| spec.name == name || spec.aliases.contains(&name);
        let Some(spec) = LEVELS.iter().copied().find(is_named) else {
            let names = Level::all().map(|(name, _)| name).collect::<Vec<_>>().join(", ");
            return Err(InvalidValue::new(format!("one of {names}"), text));
        };

        let bound = match (spec.rule, bound) {
            _ if *spec == BOUNDED_STALENESS => {
                Some(Bound::Age(parse_age(bound.unwrap_or_default())?))
            }
            (_, None) => None,
            (Rule::Convergence(_), Some(rule)) => Some(Bound::Conflicts(rule.parse()?)),
            (_, Some(_)) => {
                return Err(InvalidValue::new(format!("{name} without a bound"), text));
            }
        };
        Ok(Level { spec, bound })
    }
}

/// Parses a `bounded-staleness` bound: a non-zero time such as `500ms`.
fn parse_age(text: &str) -> Result<Micros, InvalidValue> {
    match parse_micros(text) {
        None | Some(0) => Err(InvalidValue::new(
            "a time such as bounded-staleness=500ms, at least 1us (0 would be linearizability)",
            text,
        )),
        Some(time) => Ok(Micros(time)),
    }
}

/// Parses a whole number with a unit, as microseconds.
fn parse_micros(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let unit = match &text[digits.len()..] {
        "us" => 1,
        "ms" => 1000,
        "s" => 1_000_000,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_is_listed_before_the_levels_that_it_implies() {
        for (index, spec) in LEVELS.iter().enumerate() {
            for weaker in spec.weaker {
                assert!(LEVELS[index + 1..].contains(weaker), "{} and {}", spec.name, weaker.name);
            }
        }
    }

    #[test]
    fn a_level_is_read_as_it_is_written() {
        let written = |text: &str| text.parse::<Level>().map(|level| level.to_string());
        for text in ["serializable", "bounded-staleness=500ms", "eventual=siblings"] {
            assert_eq!(written(text), Ok(text.to_string()));
        }
        assert_eq!(written("si"), Ok("snapshot-isolation".to_string()));
        let refused = ["strict", "causal=1", "bounded-staleness=0s"];
        insta::assert_snapshot!(
            refused.map(|text| written(text).unwrap_err().to_string()).join("\n")
        );
    }

    #[test]
    fn strict_serializability_implies_every_level() {
        for spec in LEVELS {
            assert!(STRICT_SERIALIZABLE.implies(spec), "{}", spec.name);
        }
        assert!(!SNAPSHOT_ISOLATION.implies(&SERIALIZABLE));
    }
}
