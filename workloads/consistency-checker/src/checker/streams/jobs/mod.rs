//! Checks that every accepted job runs exactly once, even if workers crash.
//!
//! A worker that crashes leaves a run of unknown outcome, and another worker retries the job. That
//! is correct as long as the work is done once, which is why a job must keep its ID (Helland, "Life
//! beyond distributed transactions", 2007). Google's "Distributed periodic scheduling with cron"
//! (2015) calls the two errors double launches and skipped launches.
//!
//! Reads list the completed runs. If no job was added or run after the last read began, a job that
//! it lacks never ran (`lost-write`). A job that ran twice is a `duplicate`. Without any read, each
//! acknowledged run counts as one execution, and a job with no such run or with an unanswered one
//! is undecided. The check is linear in the jobs, runs and lengths of the reads.

mod run;

use std::fmt;

use rustc_hash::FxHashMap;

use crate::checker::observation::{Observation, numbered, outcome};
use crate::checker::support::findings::{Candidate, Findings};
use crate::history::OperationId;
use crate::names::counted;
use crate::operation::{Key, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub use run::check_run;

pub(crate) const NAME: &str = "jobs";

/// One operation on jobs.
pub type Operation = Observation<Action>;

/// A request on jobs and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A job was submitted.
    Add(Value),
    /// A worker ran a job.
    Run(Value),
    /// A read listed the job of each completed run. Empty if it was not answered.
    Read(Vec<Value>),
}

impl fmt::Display for Observation<Action> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.what {
            Action::Add(job) => write!(f, "add job {job}")?,
            Action::Run(job) => write!(f, "run job {job}")?,
            Action::Read(jobs) if jobs.len() > SHOWN_MAX => write!(f, "read {} runs", jobs.len())?,
            Action::Read(jobs) => {
                let jobs: Vec<String> = jobs.iter().map(Value::to_string).collect();
                write!(f, "read runs of [{}]", jobs.join(" "))?;
            }
        }
        f.write_str(outcome(self))
    }
}

/// The number of runs above which a read is shown only by its length.
const SHOWN_MAX: usize = 12;

/// The evidence about one job.
#[derive(Default)]
struct Job {
    /// The first add that may have succeeded, or else one that failed.
    added: Option<OperationId>,
    /// The acknowledged run, or read that listed the job, that ended first.
    done: Option<OperationId>,
    /// The last read that listed the job.
    seen: Option<OperationId>,
    /// Whether the job has a run of unknown outcome.
    is_in_doubt: bool,
}

/// The proof of an anomaly, apart from its culprit.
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
    /// The job was added, run or listed, but the last read lacks it.
    NeverRun { last: OperationId },
}

/// Judges all jobs. The verdict is `unknown` if no job is known to have run, or if the fate of one
/// is open.
pub fn check(operations: &[Operation]) -> Judgement {
    let mut jobs = added_jobs(operations);
    let are_added = !jobs.is_empty();
    let is_read =
        |operation: &Operation| matches!(operation.what, Action::Read(_)) && operation.is_done();
    let last = operations.iter().rposition(is_read);
    let mut findings = Findings::new();
    let mut push = |kind, culprit, job, proof: JobViolation| {
        let operations = 1 + u64::from(proof.other().is_some());
        findings.add(kind, culprit, (operations, 0), (job, proof));
    };
    for operation in operations.iter().filter(|operation| operation.is_unknown()) {
        if let Action::Run(job) = operation.what {
            jobs.entry(job).or_default().is_in_doubt = true;
        }
    }
    for (id, operation) in numbered(operations).filter(|(_, operation)| operation.is_done()) {
        let done = match &operation.what {
            Action::Add(_) => continue,
            Action::Run(job) => std::slice::from_ref(job),
            Action::Read(jobs) => jobs,
        };
        for value in done.iter().copied() {
            let job = jobs.entry(value).or_default();
            let added = job.added.map(|id| (id, &operations[id.0 as usize]));
            match added {
                _ if !are_added => {}
                None => {
                    push(AnomalyKind::Phantom, id, value, JobViolation::NotAdded { failed: None })
                }
                Some((failed, add)) if add.is_failed => {
                    let proof = JobViolation::NotAdded { failed: Some(failed) };
                    push(AnomalyKind::AbortedRead, id, value, proof);
                }
                Some((added, add)) if operation.is_before(add) => {
                    push(AnomalyKind::FutureRead, id, value, JobViolation::RunBeforeAdd { added });
                }
                Some(_) => {}
            }
            if is_read(operation) {
                if job.seen.replace(id) == Some(id) {
                    push(AnomalyKind::Duplicate, id, value, JobViolation::ListedTwice);
                }
            } else if let Some(first) = job.done.filter(|_| last.is_none()) {
                // If there is a read, it decides whether the second run repeated the work.
                push(AnomalyKind::Duplicate, id, value, JobViolation::RunTwice { first });
            }
            if job.done.is_none_or(|done| operations[done.0 as usize].ended > operation.ended) {
                job.done = Some(id);
            }
        }
    }
    let last = last.map(|last| (OperationId(last as u32), &operations[last]));
    let is_over = last.is_some_and(|(_, last)| {
        let ended_before =
            |operation: &Operation| operation.ended.is_none_or(|ended| ended < last.began);
        let is_before =
            |operation: &Operation| operation.began < last.began && ended_before(operation);
        operations
            .iter()
            .all(|operation| matches!(operation.what, Action::Read(_)) || is_before(operation))
    });
    let mut undone = 0;
    for (value, job) in &jobs {
        let was_added = job.added.filter(|id| operations[id.0 as usize].is_done());
        let Some((last, read)) = last else {
            undone += u64::from(match job.done {
                Some(_) => job.is_in_doubt,
                None => was_added.is_some(),
            });
            continue;
        };
        if job.seen == Some(last) {
            continue;
        }
        // The last read must list every job that ran before it and, if all work had ended, every
        // job that was added.
        let must = [job.done, was_added.filter(|_| is_over)].into_iter().flatten();
        match must.into_iter().find(|id| operations[id.0 as usize].is_before(read)) {
            Some(id) => push(AnomalyKind::LostWrite, id, *value, JobViolation::NeverRun { last }),
            None => undone += u64::from(was_added.is_some() || job.done.is_some()),
        }
    }
    let number = counted(jobs.len() as u64, "job");
    let (verdict, summary) = if jobs.values().all(|job| job.done.is_none()) {
        (Verdict::Unknown, "no job was said to be done, so nothing can be checked".to_string())
    } else if undone > 0 {
        (
            Verdict::Unknown,
            format!(
                "{undone} of {number} may be undone or done twice: no client read the runs afterwards"
            ),
        )
    } else {
        (Verdict::Pass, format!("{number}, each done once"))
    };
    findings.judge(NAME, verdict, summary, |candidate| explain(operations, candidate))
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

fn explain(operations: &[Operation], candidate: &Candidate<(Value, JobViolation)>) -> Anomaly {
    let (culprit, (job, proof)) = (candidate.culprit, candidate.proof);
    let client = |id: OperationId| operations[id.0 as usize].client;
    let actor = client(culprit);
    let is_read = matches!(operations[culprit.0 as usize].what, Action::Read(_));
    let did = if is_read { "read a run of" } else { "ran" };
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
        JobViolation::NeverRun { last } => {
            let before = match &operations[culprit.0 as usize].what {
                Action::Add(_) => "added",
                Action::Run(_) => "ran",
                Action::Read(_) => "read a run of",
            };
            format!(
                "{actor} {before} job {job}, but when {} looked at the end, it had not been done.",
                client(last)
            )
        }
    };
    // The runs show who repeated the job, and when.
    let is_run = |operation: &Operation| operation.what == Action::Run(job) && !operation.is_failed;
    let runs = numbered(operations).filter(|(_, operation)| is_run(operation)).map(|(id, _)| id);
    let runs = runs.take(if matches!(proof, JobViolation::ListedTwice) { 2 } else { 0 });
    candidate.anomaly(&Key::new(job.to_string()), runs.chain(proof.other()), vec![sentence])
}
