//! What checkers return: verdicts and anomalies.
//!
//! For example, if a write was acknowledged but is missing from the final reads, the checker
//! returns the verdict `Fail` with a `lost-write` anomaly that names the write and a read. A
//! verdict depends only on the history, not on the faults or on what the run expected.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::OperationId;
use crate::level::Guarantee;
use crate::operation::Key;

/// A check's result. An undecided check never counts as a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// The whole history satisfies the property.
    Pass,
    /// The history violates the property, as proven by at least one [`Anomaly`].
    Fail,
    /// Undecided: the history is empty, truncated or beyond the checker's abilities, or the checker
    /// crashed.
    Unknown,
}

impl Verdict {
    /// Combines two verdicts. `Fail` takes precedence over `Unknown`, and `Unknown` over `Pass`.
    pub fn and(self, other: Verdict) -> Verdict {
        match (self, other) {
            (Verdict::Fail, _) | (_, Verdict::Fail) => Verdict::Fail,
            (Verdict::Unknown, _) | (_, Verdict::Unknown) => Verdict::Unknown,
            (Verdict::Pass, Verdict::Pass) => Verdict::Pass,
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Verdict::Pass => "pass",
            Verdict::Fail => "fail",
            Verdict::Unknown => "unknown",
        })
    }
}

/// Defines [`AnomalyKind`] from rows of the form `Variant "name" "meaning";`.
macro_rules! anomalies {
    ($($kind:ident $name:literal $meaning:literal;)*) => {
        /// A kind of violation. Suites and reports refer to it by name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
        pub enum AnomalyKind {
            $(#[doc = $meaning] #[serde(rename = $name)] $kind,)*
        }

        impl AnomalyKind {
            /// Every kind, in the order in which `list` prints them.
            pub const ALL: [AnomalyKind; [$(AnomalyKind::$kind,)*].len()] = [$(AnomalyKind::$kind,)*];

            /// Returns the kebab-case name used in suites and reports.
            pub fn name(self) -> &'static str {
                match self { $(AnomalyKind::$kind => $name,)* }
            }

            /// Returns a one-sentence description.
            pub fn meaning(self) -> &'static str {
                match self { $(AnomalyKind::$kind => $meaning,)* }
            }
        }
    };
}

anomalies! {
    LostWrite "lost-write"
        "a write that was acknowledged or read is gone, and nothing overwrote it";
    StaleRead "stale-read" "a read missed a write that had taken effect before the read began";
    FlipFlop "flip-flop" "reads alternate between two values, although each was written only once";
    FutureRead "future-read" "a read returned a value before its write began";
    Phantom "phantom" "a client was given a value that no client ever wrote";
    MalformedResponse "malformed-response"
        "the store reported success, but its response cannot be parsed or lacks a field";
    AbortedRead "aborted-read" "a read returned a value whose write had definitely failed";
    LostUpdate "lost-update" "two updates started from the same value, so one of them is lost";
    ChainOrder "chain-order"
        "an operation on a later version ended before one on an earlier version began";
    CyclicCas "cyclic-cas"
        "successful compare-and-sets each expected what another one wrote, in a cycle";
    SpuriousMismatch "spurious-mismatch" "a request was refused, although its condition was met";
    Duplicate "duplicate" "something that was added, taken or issued only once was seen twice";
    Resurrected "resurrected" "a deleted value or a missing element came back";
    NonLinearizable "non-linearizable" "no order of the operations explains every response";
    Divergence "divergence" "nodes hold different data at the end";
    OutOfOrder "out-of-order" "elements are in a different order than they were added";
    PollSkip "poll-skip"
        "a consumer or a watcher missed something, but was given what came after it";
    NonmonotonicPoll "nonmonotonic-poll"
        "a consumer or a watcher was given something from before its position";
    InconsistentOffsets "inconsistent-offsets" "one offset or revision holds different messages or changes";
    IncompatibleOrder "incompatible-order" "two reads of one list share a prefix and then diverge";
    WrongTotal "wrong-total" "a read of all accounts found the wrong total";
    Overdraft "overdraft"
        "a read of all accounts found a negative balance, which this bank forbids";
    TornBatch "torn-batch" "only some of the keys that one request wrote together are there";
    ReadYourWrites "read-your-writes" "a session read a value older than its own write";
    MonotonicReads "monotonic-reads" "a session read a value and later an older one";
    MonotonicWrites "monotonic-writes"
        "a session saw a later write of another session, but not an earlier one";
    G0 "g0" "transactions overwrite each other in a cycle";
    G1a "g1a" "a transaction read a value from a transaction that had definitely failed";
    G1b "g1b" "a transaction read a value that its writer later replaced in the same transaction";
    G1c "g1c" "transactions read and overwrite each other's values in a cycle";
    GSingle "g-single" "a cycle of transactions in which one missed a write of another";
    GNonadjacent "g-nonadjacent"
        "a cycle of transactions in which several missed a write of another, but no two in a row";
    G2 "g2" "a cycle of transactions in which several missed a write of another";
    G0Process "g0-process" "like g0, in a cycle that also needs session order";
    G1cProcess "g1c-process" "like g1c, in a cycle that also needs session order";
    GSingleProcess "g-single-process"
        "like g-single, in a cycle that also needs session order";
    GNonadjacentProcess "g-nonadjacent-process"
        "like g-nonadjacent, in a cycle that also needs session order";
    G2Process "g2-process" "like g2, in a cycle that also needs session order";
    G0RealTime "g0-realtime" "like g0, in a cycle that also needs real-time order";
    G1cRealTime "g1c-realtime" "like g1c, in a cycle that also needs real-time order";
    GSingleRealTime "g-single-realtime"
        "like g-single, in a cycle that also needs real-time order";
    GNonadjacentRealTime "g-nonadjacent-realtime"
        "like g-nonadjacent, in a cycle that also needs real-time order";
    G2RealTime "g2-realtime" "like g2, in a cycle that also needs real-time order";
    Internal "internal" "a transaction read a value that its own earlier steps rule out";
    TwoHolders "two-holders" "two clients held the same lock at the same time";
    LockLost "lock-lost"
        "a lock was lost before its time to live expired, although it was never released";
    TokenOrder "token-order"
        "a later grant of a lock has a smaller fencing token than an earlier one";
    StaleToken "stale-token"
        "a write with an older fencing token took effect after a write with a newer one";
}

impl From<Guarantee> for AnomalyKind {
    /// Returns the anomaly that violates a session guarantee.
    fn from(guarantee: Guarantee) -> Self {
        match guarantee {
            Guarantee::MonotonicReads => AnomalyKind::MonotonicReads,
            Guarantee::MonotonicWrites => AnomalyKind::MonotonicWrites,
            Guarantee::ReadYourWrites => AnomalyKind::ReadYourWrites,
        }
    }
}

impl fmt::Display for AnomalyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A proven violation, with its counterexample.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Anomaly {
    /// The kind of violation.
    pub kind: AnomalyKind,
    /// The affected key or set.
    pub key: Key,
    /// The main operation, such as the lost write or the stale read. A canary compares when it was
    /// invoked with when the first fault started.
    pub culprit: OperationId,
    /// The counterexample, in invocation order. It has at most six operations, except for
    /// [`AnomalyKind::NonLinearizable`].
    pub operations: Vec<OperationId>,
    /// The chain of successful compare-and-sets that links two versions in the counterexample.
    /// Reports abbreviate it as "k swaps".
    pub swaps: Vec<OperationId>,
    /// The contradiction in one or two sentences, with times in seconds since the run's start.
    pub explanation: Vec<String>,
}

/// One checker's result for one history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Judgement {
    /// The checker's name, such as `linearizable`.
    pub checker: String,
    /// The checker's verdict.
    pub verdict: Verdict,
    /// One line that states what was proven, or why the verdict is unknown.
    pub summary: String,
    /// Up to [`Judgement::ANOMALIES_MAX`] anomalies, clearest first. Every kind that was found has
    /// at least one entry.
    pub anomalies: Vec<Anomaly>,
    /// The number of anomalies of each kind, including unlisted ones.
    pub found: BTreeMap<AnomalyKind, u64>,
    /// Every anomaly's culprit, by kind and in invocation order. This includes unlisted anomalies.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub culprits: BTreeMap<AnomalyKind, Vec<OperationId>>,
    /// Statistics such as `acknowledged` or `lost`, by kebab-case name.
    pub counts: BTreeMap<String, u64>,
}

/// Acknowledged writes that lost a conflict. The conflict rule allows this, so it isn't an anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiscardedWrites {
    /// How many discarded writes the history shows. The store may have discarded more.
    pub discarded: u64,
    /// The total number of acknowledged writes; never zero.
    pub acknowledged: u64,
}

/// How many acknowledged writes the final reads showed to be durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerifiedWrites {
    /// How many writes were read back. Overwritten writes don't count.
    pub verified: u64,
    /// The total number of acknowledged writes.
    pub acknowledged: u64,
}

impl DiscardedWrites {
    /// The key for `discarded` in [`Judgement::counts`].
    pub const COUNT: &str = "discarded";
}

impl Judgement {
    /// The maximum number of listed anomalies. A broken store can cause one for every operation.
    pub const ANOMALIES_MAX: usize = 100;

    /// Records an anomaly in `found` and `culprits`.
    pub fn count(&mut self, kind: AnomalyKind, culprit: OperationId) {
        *self.found.entry(kind).or_insert(0) += 1;
        // IDs are in invocation order.
        let culprits = self.culprits.entry(kind).or_default();
        culprits.insert(culprits.partition_point(|other| *other <= culprit), culprit);
    }

    /// Sets [`Judgement::counts`].
    pub fn with_counts(mut self, counts: &[(&str, u64)]) -> Self {
        self.counts = counts.iter().map(|(name, count)| (name.to_string(), *count)).collect();
        self
    }

    /// Returns the discarded writes. Only `lost-write` counts them, under `eventual` and `regular`,
    /// and only if it could judge every acknowledged write.
    pub fn discarded_writes(&self) -> Option<DiscardedWrites> {
        let count = |name: &str| self.counts.get(name).copied();
        let discarded = count(DiscardedWrites::COUNT)?;
        let acknowledged = count("acknowledged")?;
        if acknowledged == 0 || count("unjudged").unwrap_or(0) > 0 {
            return None;
        }
        Some(DiscardedWrites { discarded, acknowledged })
    }

    /// Returns the verified writes, if this is the durability judgement, which every workload has.
    pub fn verified_writes(&self) -> Option<VerifiedWrites> {
        let count = |name: &str| self.counts.get(name).copied();
        Some(VerifiedWrites { verified: count("observed")?, acknowledged: count("acknowledged")? })
    }

    /// Creates an undecided judgement.
    pub fn unknown(checker: &str, summary: impl ToString) -> Self {
        Judgement {
            checker: checker.to_string(),
            verdict: Verdict::Unknown,
            summary: summary.to_string(),
            anomalies: Vec::new(),
            found: BTreeMap::new(),
            culprits: BTreeMap::new(),
            counts: BTreeMap::new(),
        }
    }
}
