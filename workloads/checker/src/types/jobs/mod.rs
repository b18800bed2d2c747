//! Checks that every accepted job runs exactly once, even if workers crash.
//!
//! A worker that crashes leaves a run with an unknown outcome, and another worker retries the job.
//! That is correct as long as the work is only done once, which is why a job must keep its ID
//! (Helland, "Life beyond distributed transactions", 2007). Google's "Distributed periodic
//! scheduling with cron" (2015) calls the two errors double launches and skipped launches.
//!
//! Reads list the completed runs. For example, suppose jobs 1, 2 and 3 were added, and the last
//! read returns `[1 1 2]`. Job 1 ran twice, which is a `duplicate`. Job 3 never ran (`lost-write`),
//! as long as no job was added or run after that read began. A job that ran during or after the
//! last read is undecided.
//!
//! If there are no reads, each acknowledged run counts as one execution. A job is then undecided if
//! it has no acknowledged run, or has a run that got no response. The check is linear in the number
//! of jobs and runs, and the read lengths.

mod run;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::OperationId;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Key, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::observation::{Observation, numbered};

pub use run::check_run;

pub(crate) const NAME: &str = "jobs";

/// One job operation.
pub type Operation = Observation<Action>;

/// A job request and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A job was submitted.
    Add(Value),
    /// A worker ran a job.
    Run(Value),
    /// A read listed the job for each completed run. Empty if the read got no response.
    Read(Vec<Value>),
}

/// The evidence about one job.
#[derive(Default)]
struct Job {
    /// The first add that may have succeeded, or a failed add if all of them failed.
    added: Option<OperationId>,
    /// The first operation to end that shows the job as done: an acknowledged run, or a read that
    /// listed it.
    done: Option<OperationId>,
    /// The last read that listed the job.
    last_listed_by: Option<OperationId>,
    /// Whether the job has a run with an unknown outcome.
    is_in_doubt: bool,
}

/// An anomaly's proof, apart from its culprit.
#[derive(Clone, Copy, Debug)]
enum JobViolation {
    /// Two runs were acknowledged.
    RunTwice { first: OperationId },
    /// A read lists two runs.
    ListedTwice,
    /// The job was never added, or its add failed.
    NotAdded { failed: Option<OperationId> },
    /// The job ran before it was added.
    RunBeforeAdd { added: OperationId },
    /// The job was added, run or listed, but is missing from the last read.
    NeverRun { last: OperationId },
}

/// Judges all jobs. The verdict is `unknown` if no job is known to have run, or if we can't tell
/// what happened to some job.
pub fn check(operations: &[Operation]) -> Judgement {
    let mut checker = JobChecker::new(operations);
    for (id, operation) in numbered(operations).filter(|(_, operation)| operation.is_done()) {
        let done = match &operation.what {
            Action::Add(_) => continue,
            Action::Run(job) => std::slice::from_ref(job),
            Action::Read(jobs) => jobs,
        };
        for job in done {
            checker.record_done(*job, id);
        }
    }

    let undecided = match checker.last_read {
        Some(last_read) => checker.check_last_read(last_read) + checker.count_run_again(last_read),
        None => checker.count_undecided_without_read(),
    };

    let (verdict, summary) = summarize(&checker.jobs, undecided);
    checker.findings.judge(NAME, verdict, summary, |candidate| explain(operations, candidate))
}

/// Returns the verdict and summary to use if there is no anomaly.
fn summarize(jobs: &FxHashMap<Value, Job>, undecided: u64) -> (Verdict, String) {
    if jobs.values().all(|job| job.done.is_none()) {
        let why = "no job was reported as done, so nothing can be checked";
        return (Verdict::Unknown, why.to_string());
    }

    let number = counted(jobs.len() as u64, "job");
    if undecided > 0 {
        let why = format!(
            "{undecided} of {number} may be undone or done twice: no client read the runs afterwards"
        );
        return (Verdict::Unknown, why);
    }
    (Verdict::Pass, format!("{number}, each done once"))
}

/// Collects the evidence about all jobs, and the anomalies.
struct JobChecker<'o> {
    operations: &'o [Operation],
    jobs: FxHashMap<Value, Job>,
    /// Whether the history records adds. If not, any job may run.
    has_adds: bool,
    /// The last read that got a response.
    last_read: Option<OperationId>,
    findings: Findings<(Value, JobViolation)>,
}

impl<'o> JobChecker<'o> {
    fn new(operations: &'o [Operation]) -> Self {
        let mut jobs = added_jobs(operations);
        let has_adds = !jobs.is_empty();
        for operation in operations.iter().filter(|operation| operation.is_unknown()) {
            if let Action::Run(job) = operation.what {
                jobs.entry(job).or_default().is_in_doubt = true;
            }
        }

        let last_read = operations
            .iter()
            .rposition(|operation| is_read(operation) && operation.is_done())
            .map(|index| OperationId(index as u32));
        JobChecker { operations, jobs, has_adds, last_read, findings: Findings::new() }
    }

    /// Records that the acknowledged operation `id` shows the job `value` as done. The operation
    /// either ran the job, or is a read, in which case this is called once per listed run. Reports
    /// the job if it had not been added, or was done twice.
    fn record_done(&mut self, value: Value, id: OperationId) {
        let operations = self.operations;
        let operation = &operations[id.0 as usize];
        let job = self.jobs.entry(value).or_default();

        // In a history that records no adds, any job may run.
        if self.has_adds
            && let Some(violation) = job.check_added_before(operation, operations)
        {
            report(&mut self.findings, id, value, violation);
        }

        if is_read(operation) {
            let is_listed_twice = job.last_listed_by == Some(id);
            job.last_listed_by = Some(id);
            if is_listed_twice {
                report(&mut self.findings, id, value, JobViolation::ListedTwice);
            }
        } else if let Some(first) = job.done
            && self.last_read.is_none()
        {
            // A worker may run a job again as long as the work is only done once, and a read shows
            // whether it was. We only count each acknowledged run as doing the work if the history
            // has no reads.
            report(&mut self.findings, id, value, JobViolation::RunTwice { first });
        }

        // Among the operations that show the job as done, keep whichever ended first.
        if job.done.is_none_or(|done| operations[done.0 as usize].ended > operation.ended) {
            job.done = Some(id);
        }
    }

    /// Reports the jobs that the read `last` should list but doesn't. Returns how many other jobs
    /// are missing from it, but may have run later.
    fn check_last_read(&mut self, last: OperationId) -> u64 {
        let operations = self.operations;
        let read = &operations[last.0 as usize];
        let has_work_ended = operations.iter().all(|other| is_read(other) || precedes(other, read));

        let mut undecided = 0;
        for (value, job) in self.jobs.iter().filter(|(_, job)| job.last_listed_by != Some(last)) {
            // The last read must list every job that ran before it and, if all work had ended, every
            // job that was added.
            let added = job.acknowledged_add(operations);
            let binding_add = if has_work_ended { added } else { None };
            let mut reasons = job.done.into_iter().chain(binding_add);

            match reasons.find(|id| operations[id.0 as usize].is_before(read)) {
                Some(id) => report(&mut self.findings, id, *value, JobViolation::NeverRun { last }),
                None => undecided += u64::from(added.is_some() || job.done.is_some()),
            }
        }
        undecided
    }

    /// Counts the jobs that the read `last` lists, but that have a run during or after it. No read shows
    /// whether that run did the work again.
    fn count_run_again(&self, last: OperationId) -> u64 {
        let read = &self.operations[last.0 as usize];
        let mut late_jobs = FxHashSet::default();
        for run in self.operations.iter().filter(|run| !run.is_failed && !precedes(run, read)) {
            if let Action::Run(value) = run.what
                && self.jobs.get(&value).is_some_and(|job| job.last_listed_by == Some(last))
            {
                late_jobs.insert(value);
            }
        }
        late_jobs.len() as u64
    }

    /// Counts the jobs that may have run twice or not at all, in a history without a read.
    fn count_undecided_without_read(&self) -> u64 {
        let undecided = self.jobs.values().filter(|job| match job.done {
            Some(_) => job.is_in_doubt,
            None => job.acknowledged_add(self.operations).is_some(),
        });
        undecided.count() as u64
    }
}

impl Job {
    fn acknowledged_add(&self, operations: &[Operation]) -> Option<OperationId> {
        self.added.filter(|id| operations[id.0 as usize].is_done())
    }

    /// Returns a violation if this job can't have been added before `run` ended.
    fn check_added_before(
        &self,
        run: &Operation,
        operations: &[Operation],
    ) -> Option<JobViolation> {
        let Some(added) = self.added else { return Some(JobViolation::NotAdded { failed: None }) };

        let add = &operations[added.0 as usize];
        if add.is_failed {
            Some(JobViolation::NotAdded { failed: Some(added) })
        } else if run.is_before(add) {
            Some(JobViolation::RunBeforeAdd { added })
        } else {
            None
        }
    }
}

fn is_read(operation: &Operation) -> bool {
    matches!(operation.what, Action::Read(_))
}

/// Returns whether an operation ended before `read` began or, if it got no response, was sent
/// before then.
fn precedes(operation: &Operation, read: &Operation) -> bool {
    operation.began < read.began && operation.ended.is_none_or(|ended| ended < read.began)
}

fn report(
    findings: &mut Findings<(Value, JobViolation)>,
    culprit: OperationId,
    job: Value,
    violation: JobViolation,
) {
    let rank = Rank::operations(1 + u64::from(violation.other().is_some()));
    findings.add(violation.kind(), culprit, rank, (job, violation));
}

/// Returns the jobs that a client tried to add.
fn added_jobs(operations: &[Operation]) -> FxHashMap<Value, Job> {
    let mut jobs: FxHashMap<Value, Job> = FxHashMap::default();
    for (id, operation) in numbered(operations) {
        if let Action::Add(job) = operation.what {
            let added = &mut jobs.entry(job).or_default().added;
            if added.is_none_or(|earlier| operations[earlier.0 as usize].is_failed) {
                *added = Some(id);
            }
        }
    }
    jobs
}

impl JobViolation {
    fn kind(self) -> AnomalyKind {
        match self {
            JobViolation::RunTwice { .. } | JobViolation::ListedTwice => AnomalyKind::Duplicate,
            JobViolation::NotAdded { failed: None } => AnomalyKind::Phantom,
            JobViolation::NotAdded { failed: Some(_) } => AnomalyKind::AbortedRead,
            JobViolation::RunBeforeAdd { .. } => AnomalyKind::FutureRead,
            JobViolation::NeverRun { .. } => AnomalyKind::LostWrite,
        }
    }

    /// Returns the operation that, together with the culprit, proves the violation.
    fn other(self) -> Option<OperationId> {
        match self {
            JobViolation::RunTwice { first } => Some(first),
            JobViolation::ListedTwice => None,
            JobViolation::NotAdded { failed } => failed,
            JobViolation::RunBeforeAdd { added } => Some(added),
            JobViolation::NeverRun { last } => Some(last),
        }
    }
}

/// Builds a job's anomaly, with the operations that prove it and a one-sentence explanation.
fn explain(operations: &[Operation], candidate: &Candidate<(Value, JobViolation)>) -> Anomaly {
    let (job, proof) = candidate.proof;
    let client = |id: OperationId| operations[id.0 as usize].client;
    let culprit = &operations[candidate.culprit.0 as usize];
    let actor = culprit.client;
    let did = match culprit.what {
        Action::Add(_) => "added",
        Action::Run(_) => "ran",
        Action::Read(_) => "read a run of",
    };

    let sentence = match proof {
        JobViolation::RunTwice { first } => {
            format!("{} ran job {job}, and {actor} ran it again: it was done twice.", client(first))
        }
        JobViolation::ListedTwice => {
            format!("{actor} read two runs of job {job}: it was done twice.")
        }
        JobViolation::NotAdded { failed: None } => {
            format!("{actor} {did} job {job}, which no client added.")
        }
        JobViolation::NotAdded { failed: Some(failed) } => format!(
            "{actor} {did} job {job}, but {} was told that it had not been accepted.",
            client(failed)
        ),
        JobViolation::RunBeforeAdd { added } => {
            format!("{actor} {did} job {job} before {} began to add it.", client(added))
        }
        JobViolation::NeverRun { last } => format!(
            "{actor} {did} job {job}, but when {} looked at the end, it had not been done.",
            client(last)
        ),
    };

    let mut shown: Vec<OperationId> = proof.other().into_iter().collect();
    if matches!(proof, JobViolation::ListedTwice) {
        // The runs show who repeated the job, and when.
        let runs = numbered(operations)
            .filter(|(_, operation)| operation.what == Action::Run(job) && !operation.is_failed);
        shown.extend(runs.map(|(id, _)| id).take(2));
    }
    candidate.anomaly(&Key::new(job.to_string()), shown, vec![sentence])
}
