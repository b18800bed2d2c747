//! Jobs: each that was accepted is done, and none is done twice, whoever dies meanwhile.
//!
//! A worker that dies leaves a run of unknown outcome, and another one drives the same job again. That is
//! right as long as the work is done once, which is why the id of a job must stay the same
//! (Helland, "Life beyond distributed transactions", 2007; Google's "Distributed periodic scheduling with
//! cron", 2015, calls the two mistakes double launches and skipped launches).
//!
//! What was done is what reads list. The last read says it of all jobs if nobody added or ran any once it
//! had begun: then a job that it lacks was never done (`lost-write`). Without any read, each run that was
//! acknowledged did the work once; a job that no such run did, or that a worker ran before it died, is
//! undecided. A job that was
//! done twice is a `duplicate`. It takes O(n) time in the jobs, runs and lengths of the reads.

use std::fmt;

use rustc_hash::FxHashMap;

use crate::checker::observation::{Observation, numbered, outcome};
use crate::checker::support::findings::{Candidate, Findings, Rank};
use crate::history::OperationId;
use crate::names::counted;
use crate::operation::{Key, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

const NAME: &str = "jobs";

/// One operation on jobs.
pub type Operation = Observation<Action>;

/// What was asked and answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A job was handed in.
    Add(Value),
    /// A worker did a job.
    Run(Value),
    /// Somebody looked at what had been done: each time a job was done. Empty without an answer.
    Read(Vec<Value>),
}

impl fmt::Display for Observation<Action> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.what {
            Action::Add(job) => write!(f, "add job {job}")?,
            Action::Run(job) => write!(f, "run job {job}")?,
            Action::Read(jobs) if jobs.len() > SHOWN => write!(f, "read {} runs", jobs.len())?,
            Action::Read(jobs) => {
                let jobs: Vec<String> = jobs.iter().map(Value::to_string).collect();
                write!(f, "read runs of [{}]", jobs.join(" "))?;
            }
        }
        f.write_str(outcome(self))
    }
}

/// More runs than this make no line.
const SHOWN: usize = 12;

/// What is known of one job.
#[derive(Default)]
struct Job {
    /// Who added it: the first that may have succeeded, or else one that failed.
    added: Option<OperationId>,
    /// The first acknowledged run, or read that had it, to end.
    done: Option<OperationId>,
    /// The last read that had it.
    seen: Option<OperationId>,
    /// Whether a worker may have done it before it died.
    is_in_doubt: bool,
}

/// What proves an anomaly of a job, beside the culprit.
#[derive(Clone, Copy, Debug)]
enum Proof {
    /// Two runs were acknowledged.
    RunTwice { first: OperationId },
    /// A read lists two runs.
    SeenTwice,
    /// Nobody added it, or only somebody who was told that it failed.
    NotAdded { failed: Option<OperationId> },
    /// It was done before it was added.
    Early { added: OperationId },
    /// It was added, run or seen, but the last read lacks it.
    Undone { last: OperationId },
}

/// Judges all jobs. `unknown` if no work was done, as far as is known, or if some may still be undone.
pub fn check(operations: &[Operation]) -> Judgement {
    let mut jobs = added(operations);
    let are_added = !jobs.is_empty();
    let is_read = |it: &Operation| matches!(it.what, Action::Read(_)) && it.is_done();
    let last = operations.iter().rposition(is_read);
    let mut findings = Findings::new();
    let mut push = |kind, culprit, job, proof: Proof| {
        let operations = 1 + u64::from(proof.other().is_some());
        let rank = Rank { operations, span: 0 };
        findings.push(Candidate { kind, culprit, rank, proof: (job, proof) });
    };
    for operation in operations.iter().filter(|it| it.is_unknown()) {
        if let Action::Run(job) = operation.what {
            jobs.entry(job).or_default().is_in_doubt = true;
        }
    }
    for (id, operation) in numbered(operations).filter(|(_, it)| it.is_done()) {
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
                None => push(AnomalyKind::Phantom, id, value, Proof::NotAdded { failed: None }),
                Some((failed, it)) if it.is_failed => {
                    let proof = Proof::NotAdded { failed: Some(failed) };
                    push(AnomalyKind::AbortedRead, id, value, proof);
                }
                Some((added, it)) if operation.is_before(it) => {
                    push(AnomalyKind::FutureRead, id, value, Proof::Early { added });
                }
                Some(_) => {}
            }
            if is_read(operation) {
                if job.seen.replace(id) == Some(id) {
                    push(AnomalyKind::Duplicate, id, value, Proof::SeenTwice);
                }
            } else if let Some(first) = job.done.filter(|_| last.is_none()) {
                // With a read, that says whether the second run found the work done.
                push(AnomalyKind::Duplicate, id, value, Proof::RunTwice { first });
            }
            if job.done.is_none_or(|it| operations[it.0 as usize].ended > operation.ended) {
                job.done = Some(id);
            }
        }
    }
    let last = last.map(|last| (OperationId(last as u32), &operations[last]));
    let is_over = last.is_some_and(|(_, last)| {
        let ended_before = |it: &Operation| it.ended.is_none_or(|ended| ended < last.began);
        let is_before = |it: &Operation| it.began < last.began && ended_before(it);
        operations.iter().all(|it| matches!(it.what, Action::Read(_)) || is_before(it))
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
        // What was once done must be there, and when all work was over, what was added.
        let must = [job.done, was_added.filter(|_| is_over)].into_iter().flatten();
        match must.into_iter().find(|id| operations[id.0 as usize].is_before(read)) {
            Some(id) => push(AnomalyKind::LostWrite, id, *value, Proof::Undone { last }),
            None => undone += u64::from(was_added.is_some() || job.done.is_some()),
        }
    }
    let number = counted(jobs.len() as u64, "job");
    let (verdict, summary) = if jobs.values().all(|job| job.done.is_none()) {
        (Verdict::Unknown, "no job was said to be done, so nothing can be checked".to_string())
    } else if undone > 0 {
        (
            Verdict::Unknown,
            format!("{undone} of {number} may be undone or done twice: nobody looked afterwards"),
        )
    } else {
        (Verdict::Pass, format!("{number}, each done once"))
    };
    findings.judge(NAME, verdict, summary, |candidate| tell(operations, candidate))
}

/// The jobs that somebody tried to add.
fn added(operations: &[Operation]) -> FxHashMap<Value, Job> {
    let mut jobs: FxHashMap<Value, Job> = FxHashMap::default();
    for (id, operation) in numbered(operations) {
        if let Action::Add(job) = operation.what {
            let added = &mut jobs.entry(job).or_default().added;
            if added.is_none_or(|it| operations[it.0 as usize].is_failed) {
                *added = Some(id);
            }
        }
    }
    jobs
}

impl Proof {
    fn other(self) -> Option<OperationId> {
        match self {
            Proof::RunTwice { first } => Some(first),
            Proof::SeenTwice => None,
            Proof::NotAdded { failed } => failed,
            Proof::Early { added } => Some(added),
            Proof::Undone { last } => Some(last),
        }
    }
}

fn tell(operations: &[Operation], candidate: &Candidate<(Value, Proof)>) -> Anomaly {
    let (culprit, (job, proof)) = (candidate.culprit, candidate.proof);
    let client = |id: OperationId| operations[id.0 as usize].client;
    let who = client(culprit);
    let is_read = matches!(operations[culprit.0 as usize].what, Action::Read(_));
    let did = if is_read { "read a run of" } else { "ran" };
    let sentence = match proof {
        Proof::RunTwice { first } => {
            format!("{} ran job {job}, and {who} ran it again: it was done twice.", client(first))
        }
        Proof::SeenTwice => format!("{who} read two runs of job {job}: it was done twice."),
        Proof::NotAdded { failed: None } => format!("{who} {did} job {job}, which nobody added."),
        Proof::NotAdded { failed: Some(failed) } => format!(
            "{who} {did} job {job}, but {} was told that it had not been accepted.",
            client(failed)
        ),
        Proof::Early { added } => {
            format!("{who} {did} job {job} before {} began to add it.", client(added))
        }
        Proof::Undone { last } => {
            let before = match &operations[culprit.0 as usize].what {
                Action::Add(_) => "added",
                Action::Run(_) => "ran",
                Action::Read(_) => "read a run of",
            };
            format!(
                "{who} {before} job {job}, but when {} looked at the end, it had not been done.",
                client(last)
            )
        }
    };
    let mut operations: Vec<OperationId> = proof.other().into_iter().chain([culprit]).collect();
    operations.sort_unstable();
    Anomaly {
        kind: candidate.kind,
        key: Key::new(job.to_string()),
        culprit,
        operations,
        swaps: Vec::new(),
        explanation: vec![sentence],
    }
}

#[cfg(test)]
mod tests;
