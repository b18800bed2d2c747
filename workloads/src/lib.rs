//! Workloads decide which operations the clients send. Each has parameters, which come from the
//! suite, and a generator.
//!
//! For example, `register: { keys: 8 }` becomes a [`WorkloadSpec`] whose generator produces reads,
//! writes and compare-and-sets on `r0` to `r7`. The runner asks it for each client's next operation
//! and reports the outcome back, so that a compare-and-set can expect a value that was just read.
//! At the end, the workload lists the final reads that cover everything it wrote.
//!
//! To add a workload, implement [`Workload`] in a new file. Then add a row to `workloads!` below, a
//! [`Kind`] with the same name, and its checkers in the checker crate's `check/table.rs`.
//!
//! Start with `register.rs`.

mod append;
mod bank;
mod batch;
mod bounded_reads;
mod commands;
mod counter;
mod deletes;
mod idempotent_retry;
mod jobs;
mod keys;
mod lock;
mod log;
mod queue;
mod register;
pub mod request_keys;
pub mod rewrite;
pub mod schema;
mod sessions;
mod set;
mod set_by_key;
mod siblings;
#[cfg(test)]
mod tests;
mod unique_ids;
mod watch;

use std::collections::BTreeSet;
use std::ops::{Deref, RangeInclusive};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::level::Level;
use splitbrain_history::operation::{Capability, ClientId, Consistency, Key, Op, OpKind, Outcome};
use splitbrain_history::seed::Seed;
use splitbrain_history::{Kind, Operation};

/// Defines [`WorkloadSpec`] and [`WORKLOADS`] from rows of the form `Kind(module::Parameters) "summary",`.
macro_rules! workloads {
    ($($kind:ident($module:ident::$spec:ident) $summary:literal,)*) => {
        $(pub use $module::$spec;)*

        /// A workload and its parameters, as written in a suite: `set`, or `register: { keys: 8 }`.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "kebab-case")]
        pub enum WorkloadSpec {
            $(#[doc = $summary] $kind($spec),)*
        }

        /// Every workload's name and one-line summary.
        pub const WORKLOADS: [(&str, &str); [$($summary,)*].len()] =
            [$((Kind::name(const { &Kind::$kind }), $summary),)*];

        impl WorkloadSpec {
            /// Returns the name used in suites.
            pub fn name(&self) -> &'static str {
                match self { $(WorkloadSpec::$kind(_) => Kind::name(const { &Kind::$kind }),)* }
            }
        }

        impl Deref for WorkloadSpec {
            type Target = dyn Workload;

            fn deref(&self) -> &Self::Target {
                match self { $(WorkloadSpec::$kind(spec) => spec,)* }
            }
        }
    };
}

workloads! {
    Register(register::RegisterSpec) "reads, writes and compare-and-sets of a few keys",
    Set(set::SetSpec) "adds and reads of unique elements, optionally with removes",
    Append(append::AppendSpec) "appends to lists and reads of lists, alone or in transactions",
    Counter(counter::CounterSpec) "increments by one, with or without sums, and reads",
    Bank(bank::BankSpec)
        "transfers between accounts and reads of all accounts; the total must not change",
    Batch(batch::BatchSpec) "writes several new keys in one request; all or none must be there",
    UniqueIds(unique_ids::UniqueIdsSpec) "takes IDs from a counter; no ID may be issued twice",
    Sessions(sessions::SessionsSpec)
        "each client writes its own keys and reads the keys of other clients",
    BoundedReads(bounded_reads::BoundedReadsSpec)
        "register writes, and reads that may be stale up to a given age",
    Deletes(deletes::DeletesSpec) "writes, reads and deletes of many keys",
    IdempotentRetry(idempotent_retry::IdempotentRetrySpec)
        "appends that are retried with the same idempotency key; each must be applied once",
    Queue(queue::QueueSpec) "enqueues and dequeues elements in FIFO order",
    Lock(lock::LockSpec)
        "takes locks and writes to what they protect, sometimes too late, with an old token",
    Siblings(siblings::SiblingsSpec)
        "writes that replace the values that were read; concurrent writes must all be kept",
    Watch(watch::WatchSpec) "writes and deletes, and watches that must show each change once, in order",
    Log(log::LogSpec) "sends messages to logs, and polls from an offset",
    Jobs(jobs::JobsSpec) "workers crash while they hold a job's lease; each job must be done once",
    Commands(commands::CommandsSpec) "your own scripts or programs, judged by their assertions",
}

/// A workload's behavior. Each workload implements this on its parameter type.
pub trait Workload {
    /// Returns a short description for reports, such as `register, 8 keys`.
    fn describe(&self) -> String;

    /// Checks the parameters. The error names the field, the expected range and the actual value.
    fn validate(&self) -> Result<(), OutOfRange> {
        Ok(())
    }

    /// Returns the capabilities that a target must have. This excludes local reads for the final
    /// audit: without them, we just can't decide whether the replicas agree.
    fn needs(&self) -> Vec<Capability>;

    /// Returns the kinds of operation that clients issue, not counting the final reads.
    fn kinds(&self) -> Vec<OpKind>;

    /// Returns the generator that all clients in a run share. It uses the seed's `workload` stream.
    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send>;

    /// Returns reads that together cover all data under the `written` keys; see [`written_keys`].
    ///
    /// The default reads each key as a register. If the workload's data can't be read from a single
    /// replica, it returns no local reads.
    fn final_reads(&self, written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        written.iter().map(|key| Op::Read { key: key.clone(), consistency }).collect()
    }

    /// Returns whether the workload's histories can be checked against a consistency level.
    fn supports(&self, _level: Level) -> bool {
        false
    }
}

/// Produces client operations.
///
/// All clients in a run share one generator, so values are unique across the run. Its output
/// depends only on the seed and the order in which it's called.
pub trait Generator {
    /// Returns a client's next operation, or `None` once a limit from the suite is reached. The
    /// client then idles until the run ends.
    fn next(&mut self, client: ClientId) -> Option<Op>;

    /// Returns how long the client must sleep before it sends `op`, to simulate a paused process. If the run
    /// ends first, `op` is never sent.
    fn pause(&mut self, _client: ClientId, _op: &Op) -> Option<Duration> {
        None
    }

    /// Records an outcome, so that later operations can build on it. Call this in completion order.
    fn completed(&mut self, _client: ClientId, _op: &Op, _outcome: &Outcome) {}

    /// Stops writing to the most recently written keys, so that later writes can't hide a fault's
    /// damage. Call this when a fault has taken effect, when its heal starts, and when a node has
    /// recovered.
    fn retire_keys(&mut self) {}

    /// Sends the next few writes to keys that are never overwritten. Call this at each step in a
    /// node's recovery.
    fn preserve_next_writes(&mut self, _share: Preserve) {}
}

/// Which writes [`Generator::preserve_next_writes`] preserves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preserve {
    /// Every write.
    All,
    /// Every second write. The others can still conflict with older versions of their keys.
    Half,
}

impl WorkloadSpec {
    /// Returns the kind of history that the workload produces. If a set is read key by key, we
    /// check its elements as registers.
    pub fn kind(&self) -> Kind {
        match self {
            WorkloadSpec::Set(set) if set.removes > 0 => Kind::Deletes,
            WorkloadSpec::Set(set) if set.by_key => Kind::Register,
            WorkloadSpec::Counter(counter) if !counter.sums => Kind::CounterWithoutSums,
            WorkloadSpec::Log(log) if log.duplicates => Kind::LogWithDuplicates,
            other => Kind::from(other.name()),
        }
    }

    /// Returns whether the user's commands are the load, so that there is no history to check.
    pub fn is_commands(&self) -> bool {
        matches!(self, WorkloadSpec::Commands(_))
    }

    /// Returns the workload as it runs on a target with these capabilities.
    pub fn adapted(&self, capabilities: &[Capability]) -> WorkloadSpec {
        match self {
            WorkloadSpec::Set(set) => WorkloadSpec::Set(set.adapted(capabilities)),
            WorkloadSpec::Lock(lock) => WorkloadSpec::Lock(lock.adapted(capabilities)),
            other => other.clone(),
        }
    }

    /// Returns final reads for the workload's first keys. These serve as examples before a run has
    /// a history.
    pub fn first_reads(&self, consistency: Consistency) -> Vec<Op> {
        let keys = self.first_of_load().iter().flat_map(Op::keys).cloned().collect();
        self.final_reads(&keys, consistency)
    }

    /// Returns example operations from both the load and the final reads.
    pub fn first_operations(&self) -> Vec<Op> {
        let mut operations = self.first_of_load();
        let keys = operations.iter().flat_map(Op::keys).cloned().collect();
        operations.extend(self.final_reads(&keys, Consistency::Linearizable));
        operations
    }

    fn first_of_load(&self) -> Vec<Op> {
        const OPERATIONS: u32 = 64;

        let mut generator = self.generator(Seed(0));
        (0..OPERATIONS).map_while(|_| generator.next(ClientId(0))).collect()
    }
}

/// Returns the keys that these operations tried to change.
pub fn written_keys(operations: &[Operation]) -> BTreeSet<Key> {
    let keys = operations.iter().flat_map(|write| write.op.written_keys(&write.outcome));
    keys.cloned().collect()
}

/// A workload parameter whose value is out of range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{parameter}: expected {} to {} ({why}), got {got}", range.start(), range.end())]
pub struct OutOfRange {
    /// The parameter's key in a suite.
    pub parameter: &'static str,
    /// Its value.
    pub got: u32,
    /// The valid values.
    pub range: RangeInclusive<u32>,
    /// The reason for this range.
    pub why: &'static str,
}

/// A parameter's name, value, minimum, maximum, and the reason for this range.
type InRange = (&'static str, u32, u32, u32, &'static str);

/// Returns an error for the first parameter that is out of range.
fn in_ranges(ranges: &[InRange]) -> Result<(), OutOfRange> {
    for &(parameter, got, least, most, why) in ranges {
        let range = least..=most;
        if !range.contains(&got) {
            return Err(OutOfRange { parameter, got, range, why });
        }
    }
    Ok(())
}
