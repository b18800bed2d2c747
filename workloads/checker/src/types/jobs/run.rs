//! Converts a `jobs` workload history for the checker, and decides whether the test exercised
//! enough.
//!
//! The first request for a job's lease counts as adding the job. The test can end while any job is
//! open, so a job only has to be in its final list if it has an acknowledged run. For example,
//! suppose c1 takes job 7's lease and crashes, and c2 takes over and finishes the job. The final
//! list must then contain 7 exactly once.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::names::counted;
use splitbrain_history::operation::{ClientId, Key, Op, Reply, Token, Value};
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::{self as history, History, Micros, OperationId};

use super::{Action, NAME, Operation};
use crate::support::findings::{restore_ids, with_anomalies};
use crate::support::observation::observe;
use crate::support::unjudged;

/// A lease counts as never expiring after this many times its time to live. A store may restart the
/// timer whenever the leader changes.
const STUCK_AFTER_TTLS: u64 = 10;

/// One job's lease changes and executions.
#[derive(Default)]
struct Attempts {
    /// The client that made the first run that may have taken effect.
    worker: Option<ClientId>,
    /// Whether a run by a different client was acknowledged.
    is_repeated: bool,
    /// The token from the last time the lease was denied, and when it was first denied with that
    /// token.
    denied: Option<(Token, Micros)>,
    is_stuck: bool,
}

impl Attempts {
    /// Records a request for the job's lease with this time to live.
    fn record_acquire(&mut self, acquire: &history::Operation, ttl_ms: u32) {
        match acquire.reply() {
            Some(&Reply::Denied { token, .. }) => {
                let now = acquire.invoked.at;
                let since = match self.denied {
                    Some((last_token, since)) if last_token == token => since,
                    _ => now,
                };
                self.denied = Some((token, since));

                let held_for = now.0.saturating_sub(since.0);
                self.is_stuck = held_for > u64::from(ttl_ms) * 1000 * STUCK_AFTER_TTLS;
            }
            Some(_) => self.is_stuck = false,
            None => {}
        }
    }

    fn record_run(&mut self, run: &history::Operation) {
        let is_acknowledged = run.reply().is_some();
        if is_acknowledged || run.ended().is_none() {
            let first = *self.worker.get_or_insert(run.client);
            self.is_repeated |= is_acknowledged && first != run.client;
        }
    }
}

/// What a history shows about its jobs, besides the operations for the checker.
#[derive(Default)]
struct JobProgress {
    jobs: BTreeMap<Value, Attempts>,
    /// The jobs that a final read listed.
    done: BTreeSet<Value>,
}

impl JobProgress {
    /// Records an operation, and returns the checker's action for it, if any.
    fn convert(&mut self, operation: &history::Operation) -> Option<Action> {
        match (&operation.op, operation.reply()) {
            (Op::Acquire { lock, ttl_ms, .. }, _) => {
                let id = Value(lock.as_str().strip_prefix('j')?.parse().ok()?);
                let is_new = !self.jobs.contains_key(&id);
                self.jobs.entry(id).or_default().record_acquire(operation, *ttl_ms);
                if is_new { Some(Action::Add(id)) } else { None }
            }
            (Op::Once { op, .. }, _) => {
                let Op::Append { value, .. } = **op else { return None };
                if let Some(job) = self.jobs.get_mut(&value) {
                    job.record_run(operation);
                }
                Some(Action::Run(value))
            }
            (op, Some(Reply::Listed(values))) if operation.is_final() && !op.is_local() => {
                self.done.extend(values);
                Some(Action::Read(values.clone()))
            }
            _ => None,
        }
    }
}

/// Judges a `jobs` workload history. A worker takes a job's lease and runs the job. If it crashes,
/// a *successor* takes the lease and runs the job again, but the work must still only be done once.
///
/// To pass, the history also needs final reads, no job that is stuck behind its lease, and at least
/// one job that a successor ran again.
pub fn check_run(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }

    let mut progress = JobProgress::default();
    let (mut operations, original_ids) = observe(history, |operation| progress.convert(operation));
    let JobProgress { jobs, done } = progress;

    // The first request for a job's lease counts as adding it. The checker requires an acknowledged
    // add to lead to a run, but the test can end while any job is open. So give every add an
    // unknown outcome.
    for add in operations.iter_mut().filter(|operation| matches!(operation.what, Action::Add(_))) {
        add.ended = None;
        add.is_failed = false;
    }

    let judgement = check_each_list(history, &operations, &original_ids);
    if judgement.verdict != Verdict::Pass {
        return judgement;
    }

    if let Some((job, _)) = jobs.iter().find(|(id, job)| job.is_stuck && !done.contains(id)) {
        let why = format!(
            "job {job} may never be done: its lease was still held after {STUCK_AFTER_TTLS} times its \
             time to live"
        );
        return Judgement::unknown(NAME, why);
    }

    let repeated = jobs.values().filter(|job| job.is_repeated).count();
    if repeated == 0 {
        return Judgement::unknown(NAME, "no successor ran a job again, so that was not tested");
    }

    let summary = format!(
        "{} done once, although successors ran {repeated} again; {} still open at the end",
        counted(done.len() as u64, "job"),
        jobs.len().saturating_sub(done.len())
    );
    Judgement { summary, ..judgement }
}

/// Runs the job checker on each list separately. Running a job appends it to a list, so that list's
/// final read shows how often it was done. `original_ids` holds the ID in `history` of each of the
/// `operations`.
fn check_each_list(
    history: &History,
    operations: &[Operation],
    original_ids: &[OperationId],
) -> Judgement {
    // These hold indices into `operations`: each job's add, and each list's reads, runs and their
    // jobs' adds.
    let mut adds: BTreeMap<&Value, usize> = BTreeMap::new();
    let mut lists: BTreeMap<&Key, BTreeSet<usize>> = BTreeMap::new();
    for (index, operation) in operations.iter().enumerate() {
        let list = history.operation(original_ids[index]).op.key();
        match &operation.what {
            Action::Add(job) => {
                adds.insert(job, index);
            }
            Action::Run(job) => {
                let indices = lists.entry(list).or_default();
                indices.extend(adds.get(job).copied());
                indices.insert(index);
            }
            Action::Read(_) => {
                lists.entry(list).or_default().insert(index);
            }
        }
    }

    // Pass, unless a list is undecided or has an anomaly. The caller writes the summary for a pass.
    let mut judgement = Judgement { verdict: Verdict::Pass, ..Judgement::unknown(NAME, "") };
    let mut anomalies = Vec::new();
    for (list, mut indices) in lists {
        // The checker only reports a job that was never added if it gets at least one add. Any add
        // will do.
        indices.extend(adds.values().next());
        let list_operations: Vec<Operation> =
            indices.iter().map(|index| operations[*index].clone()).collect();
        let ids: Vec<OperationId> = indices.iter().map(|index| original_ids[*index]).collect();

        // Without a read, the checker would report a job that ran again as done twice.
        if !list_operations.iter().any(|operation| matches!(operation.what, Action::Read(_))) {
            judgement = Judgement::unknown(NAME, format!("no final read of {list} got a response"));
            continue;
        }

        // The checker also says `unknown` if no job is known to have run. That is harmless for a
        // list without an acknowledged run, which may legitimately be empty.
        let checked = restore_ids(super::check(&list_operations), &ids);
        if checked.verdict == Verdict::Unknown && list_operations.iter().any(is_acknowledged_run) {
            judgement = Judgement::unknown(NAME, checked.summary);
        }
        anomalies.extend(checked.anomalies);
    }
    with_anomalies(judgement, anomalies)
}

fn is_acknowledged_run(operation: &Operation) -> bool {
    matches!(operation.what, Action::Run(_)) && operation.is_done()
}
