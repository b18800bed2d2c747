//! Levels of consistency as data: how each is called, which others it implies, and what it forbids.
//!
//! ```text
//!                        strict-serializable
//!             .-------------------+--------------------.
//!    strong-session-serializable  strong-snapshot-isolation  linearizable
//!        |            '--------.         |                      |
//!   serializable      strong-session-snapshot-isolation     sequential
//!    |        '---------.        |              '-------.-------+
//! repeatable-read   snapshot-isolation      causal-convergence  causal-memory
//!    |        .---------'                      |        '-------+-------.
//!    |   parallel-snapshot-isolation           |             causal    pram
//!    |   consistent-view                       |                '---+---'
//!    '---+----------.                          |          the session guarantees
//! cursor-stability  read-atomic <---------- strong-session-read-atomic
//!        |          monotonic-atomic-view <- strong-session-atomic-view
//!        '----------+
//!             read-committed
//!            read-uncommitted
//! ```
//!
//! Levels of transactions are those of A. Adya, "Weak Consistency" (1999), which says them as cycles of
//! dependencies that may not be: a history keeps a level if its objects have version orders without
//! such a cycle. Snapshot isolation forbids what A. Cerone and A. Gotsman prove of it, "Analysing
//! Snapshot Isolation" (2016). The map is that of jepsen.io/consistency.
//!
//! An operation on one object counts as a transaction of one step, so a history of registers can be
//! asked for a level of transactions: strict serializability of such a history is linearizability.
//!
//! [`crate::checker::consistency`] judges by this table. A new level is a row.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::history::Micros;
use crate::verdict::AnomalyKind;

/// What orders two operations beside what they read and wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// Nothing.
    Dependencies,
    /// One client made them one after the other.
    Sessions,
    /// One ended before the other began.
    RealTime,
}

/// How many anti-dependencies a forbidden cycle has: a transaction missed what the next one wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub(crate) enum Missed {
    None,
    /// One at most.
    One,
    /// Any number, but never two in a row.
    Apart,
    Any,
}

/// The cycles that a level forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cycles {
    /// Whether reading what another one wrote is a dependency. It always is, but for dirty writes.
    pub(crate) reads: bool,
    pub(crate) missed: Missed,
    pub(crate) order: Order,
}

/// The transactions whose writes a read must not miss (R. Biswas and C. Enea, "On the complexity of
/// checking transactional consistency", 2019).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visible {
    None,
    /// Those that an earlier step of its transaction read from.
    ReadEarlier,
    /// Those that any step of its transaction read from, and with sessions the earlier ones of its session.
    ReadFrom,
    /// Those that lead to its transaction through any chain of reads and sessions.
    CausalPast,
}

/// How it is found out whether a history keeps a level.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rule {
    /// Its transactions have no such cycle. For registers this needs a search.
    Cycles(Cycles),
    /// The transactions overwrite each other in one order.
    WriteOrder,
    /// There is one order of commits in which each read returns the newest write that is visible to it, or
    /// a later one. With `sessions` it keeps the order of each session.
    CommitOrder { visible: Visible, sessions: bool },
    /// Each client has its own order of all writes that explains its answers and keeps causality.
    CausalMemory,
    /// The same, but it only keeps the order in which each client wrote.
    Pram,
    /// Causal convergence or causal memory holds.
    Causal,
    /// No two transactions wrote an object after both had read the same version of it.
    LostUpdates,
    /// One order of all operations of each object explains every answer.
    Linearizable,
    /// The same for reads that may be old: by no more than the bound, if there is one.
    Stale,
    /// Each read saw one of the last versions.
    Atomicity,
    /// No session breaks this guarantee.
    Session(AnomalyKind),
    /// Nothing but what follows from other levels, or from a read that missed what the writer of another value
    /// had read before.
    Implied,
}

/// Of which histories one speaks by a level. All can be asked of all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Of {
    /// Of transactions over several objects.
    Transactions,
    /// Of operations on one object each.
    Operations,
    Both,
    /// Reports name it only if it was asked for.
    OnRequest,
}

/// A row of the table.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) of: Of,
    /// What others call it.
    aliases: &'static [&'static str],
    /// Every history that keeps this level keeps these.
    pub(crate) implies: &'static [&'static str],
    pub(crate) rule: Rule,
    meaning: &'static str,
}

const fn cycles(missed: Missed, order: Order) -> Rule {
    Rule::Cycles(Cycles { reads: true, missed, order })
}

/// Every level; one stands before those that it implies.
pub(crate) const ROWS: [Row; 29] = [
    Row {
        name: "strict-serializable",
        of: Of::Transactions,
        aliases: &["strong-serializable", "strict-1sr", "pl-ss"],
        implies: &["strong-session-serializable", "strong-snapshot-isolation", "linearizable"],
        rule: cycles(Missed::Any, Order::RealTime),
        meaning: "transactions take effect one after the other, each between its start and its end",
    },
    Row {
        name: "strong-session-serializable",
        of: Of::Transactions,
        aliases: &[],
        implies: &["serializable", "strong-session-snapshot-isolation"],
        rule: cycles(Missed::Any, Order::Sessions),
        meaning: "one order of all transactions explains every answer and keeps the order of each \
                  session",
    },
    Row {
        name: "serializable",
        of: Of::Transactions,
        aliases: &["conflict-serializable", "pl-3"],
        implies: &["repeatable-read", "snapshot-isolation"],
        rule: cycles(Missed::Any, Order::Dependencies),
        meaning: "one order of all transactions explains every answer",
    },
    Row {
        name: "strong-snapshot-isolation",
        of: Of::Transactions,
        aliases: &[],
        implies: &["strong-session-snapshot-isolation"],
        rule: cycles(Missed::Apart, Order::RealTime),
        meaning: "like snapshot-isolation, and a snapshot has everything that was committed before \
                  the transaction began",
    },
    Row {
        name: "strong-session-snapshot-isolation",
        of: Of::Transactions,
        aliases: &[],
        implies: &["snapshot-isolation", "causal-convergence", "causal-memory"],
        rule: cycles(Missed::Apart, Order::Sessions),
        meaning: "like snapshot-isolation, and a snapshot has everything that its session did before",
    },
    Row {
        name: "snapshot-isolation",
        of: Of::Transactions,
        aliases: &["si", "pl-si"],
        implies: &["parallel-snapshot-isolation"],
        rule: cycles(Missed::Apart, Order::Dependencies),
        meaning: "a transaction reads one snapshot, and no two write the same object at the same time",
    },
    Row {
        name: "parallel-snapshot-isolation",
        of: Of::Transactions,
        aliases: &["psi"],
        implies: &["consistent-view"],
        rule: cycles(Missed::One, Order::Dependencies),
        meaning: "like snapshot-isolation, but readers can see independent writes in different orders",
    },
    Row {
        name: "consistent-view",
        of: Of::Transactions,
        aliases: &["pl-2+"],
        implies: &["cursor-stability", "read-atomic"],
        rule: cycles(Missed::One, Order::Dependencies),
        meaning: "a transaction that sees another one misses nothing that this one saw or wrote",
    },
    Row {
        name: "repeatable-read",
        of: Of::Transactions,
        aliases: &["pl-2.99"],
        implies: &["cursor-stability", "read-atomic"],
        rule: cycles(Missed::Any, Order::Dependencies),
        meaning: "like serializable, except for reads by a condition instead of a key",
    },
    Row {
        name: "linearizable",
        of: Of::Operations,
        aliases: &["atomic"],
        implies: &["sequential", "bounded-staleness", "k-atomicity"],
        rule: Rule::Linearizable,
        meaning: "operations take effect one after the other, each between its start and its end",
    },
    Row {
        name: "sequential",
        of: Of::Operations,
        aliases: &["sequentially-consistent"],
        implies: &["causal-convergence", "causal-memory"],
        rule: cycles(Missed::Any, Order::Sessions),
        meaning: "one order of all operations explains every answer and keeps the order of each client",
    },
    Row {
        name: "causal-convergence",
        of: Of::Both,
        aliases: &["causal+", "ccv", "awdit-causal"],
        implies: &["causal", "strong-session-read-atomic"],
        rule: Rule::CommitOrder { visible: Visible::CausalPast, sessions: true },
        meaning: "causal, and all clients agree which of two concurrent writes wins",
    },
    Row {
        name: "causal-memory",
        of: Of::Both,
        aliases: &[],
        implies: &["causal", "pram"],
        rule: Rule::CausalMemory,
        meaning: "causal, and each client applies concurrent writes in an order of its own",
    },
    Row {
        name: "causal",
        of: Of::Both,
        aliases: &[],
        implies: &[
            "writes-follow-reads",
            "monotonic-reads",
            "monotonic-writes",
            "read-your-writes",
        ],
        rule: Rule::Causal,
        meaning: "a client that sees a write sees everything that its writer had seen and done before: \
                  causal-convergence or causal-memory",
    },
    Row {
        name: "strong-session-read-atomic",
        of: Of::OnRequest,
        aliases: &["awdit-read-atomic"],
        implies: &["read-atomic", "strong-session-atomic-view"],
        rule: Rule::CommitOrder { visible: Visible::ReadFrom, sessions: true },
        meaning: "like read-atomic, and a transaction sees the earlier ones of its session (read atomic \
                  in AWDIT and Plume)",
    },
    Row {
        name: "strong-session-atomic-view",
        of: Of::OnRequest,
        aliases: &["awdit-read-committed"],
        implies: &["monotonic-atomic-view"],
        rule: Rule::CommitOrder { visible: Visible::ReadEarlier, sessions: true },
        meaning: "like monotonic-atomic-view, and each session commits in its order (read committed in \
                  AWDIT and Plume)",
    },
    Row {
        name: "cursor-stability",
        of: Of::Transactions,
        aliases: &["pl-cs"],
        implies: &["read-committed"],
        rule: Rule::LostUpdates,
        meaning: "like read-committed, and no update of a value that was read is lost",
    },
    Row {
        name: "read-atomic",
        of: Of::Transactions,
        aliases: &[],
        implies: &["monotonic-atomic-view"],
        rule: Rule::CommitOrder { visible: Visible::ReadFrom, sessions: false },
        meaning: "like read-committed, and a transaction that sees one write of another sees all of them",
    },
    Row {
        name: "monotonic-atomic-view",
        of: Of::Transactions,
        aliases: &[],
        implies: &["read-committed"],
        rule: Rule::CommitOrder { visible: Visible::ReadEarlier, sessions: false },
        meaning: "like read-committed, and a transaction that has seen one write of another sees all of \
                  them from then on",
    },
    Row {
        name: "read-committed",
        of: Of::Transactions,
        aliases: &["pl-2"],
        implies: &["read-uncommitted"],
        rule: Rule::CommitOrder { visible: Visible::None, sessions: false },
        meaning: "a transaction sees only what was committed, and no half of another one's writes to \
                  an object",
    },
    Row {
        name: "read-uncommitted",
        of: Of::Transactions,
        aliases: &["pl-1"],
        implies: &[],
        rule: Rule::WriteOrder,
        meaning: "transactions overwrite each other in one order",
    },
    Row {
        name: "writes-follow-reads",
        of: Of::Operations,
        aliases: &["session-causality"],
        implies: &[],
        rule: Rule::Implied,
        meaning: "whoever sees a write sees what its writer had read before",
    },
    Row {
        name: "pram",
        of: Of::Operations,
        aliases: &["fifo"],
        implies: &["monotonic-reads", "monotonic-writes", "read-your-writes"],
        rule: Rule::Pram,
        meaning: "everybody sees the writes of each client in their order",
    },
    Row {
        name: "monotonic-reads",
        of: Of::Operations,
        aliases: &[],
        implies: &[],
        rule: Rule::Session(AnomalyKind::MonotonicReads),
        meaning: "a session never reads a value older than one it has read before",
    },
    Row {
        name: "monotonic-writes",
        of: Of::Operations,
        aliases: &[],
        implies: &[],
        rule: Rule::Session(AnomalyKind::MonotonicWrites),
        meaning: "a session that sees a write also sees the earlier writes of the same client",
    },
    Row {
        name: "read-your-writes",
        of: Of::Operations,
        aliases: &[],
        implies: &[],
        rule: Rule::Session(AnomalyKind::ReadYourWrites),
        meaning: "a session sees its own writes",
    },
    Row {
        name: "bounded-staleness",
        of: Of::Operations,
        aliases: &[],
        implies: &["consistent-prefix"],
        rule: Rule::Stale,
        meaning: "reads can be older than their start by at most this time, such as 500ms",
    },
    Row {
        name: "consistent-prefix",
        of: Of::Operations,
        aliases: &[],
        implies: &[],
        rule: Rule::Stale,
        meaning: "reads can be old, but all see the writes in the same order",
    },
    Row {
        name: "k-atomicity",
        of: Of::Operations,
        aliases: &[],
        implies: &[],
        rule: Rule::Atomicity,
        meaning: "reads return one of the last K writes (may stay undecided if writes overlap)",
    },
];

/// A level, with its bound if it has one.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Level {
    pub(crate) row: &'static Row,
    pub(crate) bound: Option<Bound>,
}

/// What a level leaves to whoever promises it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bound {
    /// How old a read may be. Not zero: that would be linearizability.
    Age(Micros),
    /// How many last writes a read may return. At least two: one would be linearizability.
    Versions(u32),
}

impl Level {
    /// Whether it says how old a read may be, which only a history with times shows.
    pub fn needs_times(&self) -> bool {
        matches!(self.bound, Some(Bound::Age(_)))
    }

    /// A level of the table that needs no bound.
    pub(crate) fn named(name: &str) -> Level {
        let row = ROWS.iter().find(|row| row.name == name);
        Level { row: row.expect("the table has every level that the code names"), bound: None }
    }

    /// Every level as it is written, with its meaning. One stands before those that it implies.
    pub fn all() -> impl Iterator<Item = (String, &'static str)> {
        ROWS.iter().map(|row| {
            let bound = match row.rule {
                Rule::Atomicity => "=K",
                Rule::Stale if row.name == BOUNDED => "=TIME",
                _ => "",
            };
            (format!("{}{bound}", row.name), row.meaning)
        })
    }

    /// The names of the levels that a level implies, and of those that imply it.
    pub fn relatives(name: &str) -> [Vec<&'static str>; 2] {
        let own = Level::named(name).row;
        let others = || ROWS.iter().filter(|row| row.name != name);
        let names = |rows: Vec<&Row>| rows.into_iter().map(|row| row.name).collect();
        [
            names(others().filter(|row| implies(own, row)).collect()),
            names(others().filter(|row| implies(row, own)).collect()),
        ]
    }

    /// Whether it can be asked of a set, which has one order of all its operations.
    pub(crate) fn is_of_sets(self) -> bool {
        matches!(self.row.rule, Rule::Linearizable | Rule::Stale | Rule::Atomicity)
    }

    /// Whether a history of single operations that breaks linearizability breaks it for certain.
    pub fn is_strongest(self) -> bool {
        ["strict-serializable", "linearizable"].contains(&self.row.name)
    }

    /// The name without its bound.
    pub fn name(self) -> &'static str {
        self.row.name
    }
}

impl Row {
    /// Whether it depends on which operation ended before another one began.
    pub(crate) fn needs_real_time(&self) -> bool {
        match self.rule {
            Rule::Cycles(cycles) => cycles.order == Order::RealTime,
            rule => matches!(rule, Rule::Linearizable | Rule::Stale | Rule::Atomicity),
        }
    }
}

/// Whether one level is another one or implies it.
pub(crate) fn implies(one: &Row, other: &Row) -> bool {
    one.name == other.name || one.implies.iter().any(|name| implies(Level::named(name).row, other))
}

/// The level of which a time is the bound.
const BOUNDED: &str = "bounded-staleness";

impl PartialEq for Level {
    fn eq(&self, other: &Level) -> bool {
        self.row.name == other.row.name && self.bound == other.bound
    }
}

impl Eq for Level {}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.row.name)?;
        match self.bound {
            Some(Bound::Age(age)) => write!(f, "={:?}", Duration::from_micros(age.0)),
            Some(Bound::Versions(versions)) => write!(f, "={versions}"),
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
    type Error = String;

    fn try_from(text: String) -> Result<Level, String> {
        text.parse()
    }
}

impl FromStr for Level {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, bound) = match text.split_once('=') {
            Some((name, bound)) => (name, Some(bound)),
            None => (text, None),
        };
        let is_it = |row: &&Row| row.name == name || row.aliases.contains(&name);
        let Some(row) = ROWS.iter().find(is_it) else {
            let names = Level::all().map(|(name, _)| name).collect::<Vec<_>>().join(", ");
            return Err(format!("expected one of {names}, got \"{text}\""));
        };
        let bound = match (row.rule, bound) {
            (Rule::Stale, bound) if row.name == BOUNDED => {
                Some(Bound::Age(age(bound.unwrap_or_default())?))
            }
            (Rule::Atomicity, bound) => match bound.unwrap_or_default().parse() {
                Ok(versions) if versions >= 2 => Some(Bound::Versions(versions)),
                _ => {
                    return Err(format!(
                        "{name}: expected a number of writes, at least 2 (1 would be \
                         linearizability), such as {name}=2, got \"{text}\""
                    ));
                }
            },
            (_, None) => None,
            (_, Some(_)) => {
                return Err(format!("{name} has no bound: expected {name}, got \"{text}\""));
            }
        };
        Ok(Level { row, bound })
    }
}

/// A time such as `500ms`, not zero.
fn age(text: &str) -> Result<Micros, String> {
    let wrong = || {
        format!(
            "{BOUNDED}: expected a time such as {BOUNDED}=500ms, at least 1us (0 would be \
             linearizability), got \"{text}\""
        )
    };
    let digits = text.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let unit = match &text[digits.len()..] {
        "us" => 1,
        "ms" => 1000,
        "s" => 1_000_000,
        _ => return Err(wrong()),
    };
    let number: u64 = digits.parse().map_err(|_| wrong())?;
    match number.checked_mul(unit) {
        None | Some(0) => Err(wrong()),
        Some(time) => Ok(Micros(time)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_stands_before_those_that_it_implies() {
        for (place, row) in ROWS.iter().enumerate() {
            for name in row.implies {
                let other = ROWS.iter().position(|row| row.name == *name);
                assert!(other.is_some_and(|other| other > place), "{} and {name}", row.name);
            }
        }
    }

    #[test]
    fn a_level_is_read_as_it_is_written() {
        let written = |text: &str| text.parse::<Level>().map(|level| level.to_string());
        for text in ["serializable", "bounded-staleness=500ms", "k-atomicity=3"] {
            assert_eq!(written(text), Ok(text.to_string()));
        }
        assert_eq!(written("si"), Ok("snapshot-isolation".to_string()));
        let refused = ["strict", "causal=1", "bounded-staleness=0s", "k-atomicity=1"];
        insta::assert_snapshot!(refused.map(|text| written(text).unwrap_err()).join("\n"));
    }

    #[test]
    fn the_strongest_level_implies_all_but_the_bounds_of_others() {
        for row in &ROWS {
            assert!(implies(&ROWS[0], row), "{}", row.name);
        }
        assert!(!implies(Level::named("snapshot-isolation").row, Level::named("serializable").row));
    }
}
