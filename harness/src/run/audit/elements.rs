//! Reads the elements of a set by their keys. A list returns only values, so it does not show whether the
//! store keeps each under its own key.
//!
//! The load makes no such read, so the preflight finds out how the healthy store answers one.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use splitbrain_reports::record::{KeyReads, ProbeScope, Purpose};
use splitbrain_workloads::history::{History, Kind};
use splitbrain_workloads::operation::{
    Consistency, Key, Op, OpKind, Outcome, Reason, Reply, Value,
};
use splitbrain_workloads::workload::WorkloadSpec;
use tokio::time::Instant;

use super::requirements::{Refusals, Requirement, refusal};
use crate::run::Run;

/// The default of `key-reads`. It keeps the audit of a long run short.
const LIMIT: u32 = 5_000;

/// How long the preflight repeats a read that gets only errors, as from a message queue.
const ERROR_PATIENCE: Duration = Duration::from_secs(1);

/// The pause before the preflight repeats a read.
const PAUSE: Duration = Duration::from_millis(50);

/// The levels at which some node returned an element before the load, each with the refusals of the others.
pub(in crate::run) type ReadableLevels = HashMap<Consistency, BTreeSet<Reason>>;

impl Run<'_> {
    /// Finds out at which levels a key can be read, given the last write of the preflight.
    pub(in crate::run) async fn try_key_reads(&self, write: Option<(Key, Value)>) {
        let description = self.target.description();
        let may_read = description.driver.is_some() || description.http.contains_key(&OpKind::Read);
        if !may_read || self.plan.workload.kind() != Kind::Set || self.plan.purpose != Purpose::Test
        {
            return;
        }

        let mut levels = ReadableLevels::new();
        if let Some((key, value)) = write {
            let local = self.target.reads_locally().then_some(Consistency::Local);
            for consistency in [Consistency::Linearizable].into_iter().chain(local) {
                let read = Op::Read { key: key.clone(), consistency };
                let refusals = self.await_value(&read, value).await;
                levels.extend(refusals.map(|refusals| (consistency, refusals)));
            }
        }
        *self.readable_levels.lock() = Some(levels);
    }

    /// Sends a read to all nodes until one returns `value`. Returns the refusals of the others, or `None` if
    /// time is up.
    async fn await_value(&self, read: &Op, value: Value) -> Option<BTreeSet<Reason>> {
        let began = Instant::now();
        loop {
            let mut outcomes = Vec::new();
            for node in self.target.client_nodes() {
                outcomes.push(self.clients.direct(node).call(read).await);
            }
            if outcomes.contains(&Outcome::Ok(Reply::Read(Some(value)))) {
                let of_replicas = outcomes.iter().filter(|outcome| !outcome.is_no_replica());
                return Some(of_replicas.filter_map(refusal).cloned().collect());
            }

            let may_be_late = outcomes.iter().any(|outcome| matches!(outcome, Outcome::Ok(_)));
            let patience = if may_be_late { self.settle_timeout() } else { ERROR_PATIENCE };
            if began.elapsed() >= patience {
                return None;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns reads of the elements of the final lists, and how much they cover; `None` if the run has no
    /// such reads. Of a list with more than `key-reads` elements, they are evenly spaced.
    pub(super) fn key_reads(&self, history: &History) -> Option<(Vec<Requirement>, KeyReads)> {
        let WorkloadSpec::Set(set) = &self.plan.workload else { return None };
        let limit = set.key_reads.unwrap_or(LIMIT);
        let levels = self.readable_levels.lock().clone()?;
        let keys: HashMap<Value, &Key> = writes(history).map(|(key, value)| (value, key)).collect();

        let mut requirements = Vec::new();
        let mut extent = KeyReads::default();
        for FinalList { scope, consistency, values } in self.final_lists(history) {
            let Some(usual) = levels.get(&consistency) else {
                extent.is_unsupported = true;
                continue;
            };

            let refusals = if scope == ProbeScope::Key { BTreeSet::new() } else { usual.clone() };
            extent.is_unsupported |= !refusals.is_empty();
            if values.len() > limit as usize {
                extent.limit = Some(limit);
            }

            for &key in evenly_spaced(values, limit).filter_map(|value| keys.get(value)) {
                let example = Op::Read { key: key.clone(), consistency };
                requirements.push(Requirement {
                    example,
                    scope,
                    refusals: Refusals::Usual(refusals.clone()),
                });
            }
        }
        Some((requirements, extent))
    }

    /// Returns the last final list of each replica, and the ordinary one. Without one leader, each node has its
    /// own ordinary list too.
    fn final_lists<'a>(&self, history: &'a History) -> Vec<FinalList<'a>> {
        let has_one_leader = self.target.description().leaders.is_one();

        let mut lists = BTreeMap::new();
        for list in history.operations.iter().filter(|operation| operation.is_final) {
            let Op::List { prefix, consistency } = &list.op else { continue };
            let Some(Reply::Listed(values)) = list.reply() else { continue };
            let scope = match list.node {
                Some(node) if list.op.is_local() || !has_one_leader => ProbeScope::Node(node),
                _ => ProbeScope::Key,
            };
            // An ordinary read can repair a replica, so the local ones come first.
            let order = (!list.op.is_local(), scope, prefix);
            lists.insert(order, FinalList { scope, consistency: *consistency, values });
        }
        lists.into_values().collect()
    }
}

struct FinalList<'a> {
    scope: ProbeScope,
    consistency: Consistency,
    values: &'a [Value],
}

/// Returns the value that the load has written to each key of a set.
pub(super) fn by_key(history: &History) -> HashMap<Key, Value> {
    writes(history).map(|(key, value)| (key.clone(), value)).collect()
}

fn writes(history: &History) -> impl Iterator<Item = (&Key, Value)> {
    history.operations.iter().filter_map(|operation| match &operation.op {
        Op::Write { key, value } => Some((key, *value)),
        _ => None,
    })
}

fn evenly_spaced(values: &[Value], limit: u32) -> impl Iterator<Item = &Value> {
    let count = values.len().min(limit as usize);
    (0..count).map(move |index| &values[index * values.len() / count])
}
