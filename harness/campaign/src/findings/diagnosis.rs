//! Adds what a search needs to the judge's findings, before a run's files are removed.
//!
//! For example, if n2 crashed, we keep the log lines around its last words, and how it was started.

use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_judge::findings::{Severity, causes};
use splitbrain_record::{CheckName, Finding, RunRecord, RunResult, Symptom};

use super::{excerpts, log_lines};
use crate::campaign::FinishedRun;
use crate::campaign::log::Log;
use crate::campaign::trial::{Failure, FailureCause};
use crate::subject::Subject;

const CRASH: Symptom = Symptom::Check(CheckName::NoCrash);

/// How many unusual log lines we remember from a failed run. Most turn out to be harmless when
/// later passing runs show them too.
const LINES_MAX: usize = 60;

/// Fills in the trial's failure or, if it passed, the new patterns in its logs.
pub(crate) fn diagnose(run: &mut FinishedRun, log: &Log, subject: &Subject) {
    let usual = log_lines::usual_patterns(log);
    let mut lines = log_lines::unusual(&run.directory, run.record.target.nodes, &usual);

    if run.record.result == RunResult::Pass && run.trial.known.is_empty() {
        run.trial.new_patterns = lines.iter().map(|line| line.pattern).collect();
    }
    if run.record.result != RunResult::Fail {
        return;
    }

    let failures = || run.record.workloads().flat_map(RunRecord::failures);
    let causes = causes(failures()).into_iter().map(|finding| with_excerpt(finding, run)).collect();
    let mut symptoms: Vec<Symptom> = failures().map(|finding| finding.symptom.clone()).collect();
    symptoms.sort_by_key(|symptom| (Severity::for_symptom(symptom), symptom.clone()));
    symptoms.dedup();

    lines.truncate(LINES_MAX);
    run.trial.failure = Some(Failure {
        causes,
        symptoms,
        // Final reads without a response count as unreadable data, unless nodes crashed and no
        // restart failed, in which case their data may be fine. On a crash image, a failed start
        // ends the run anyway.
        is_unreadable: run.plan.image().is_none()
            && is_unreadable(&run.record)
            && has_tried_to_recover(&run.record),
        lines,
        setup: excerpts::setup(run, &subject.kinds),
    });
}

fn with_excerpt(finding: &Finding, run: &FinishedRun) -> FailureCause {
    let last_words = finding.nodes.first().zip(finding.message.as_ref());
    let (crashed_at, mut log_excerpt) = match last_words {
        Some((node, line)) if finding.symptom == CRASH => excerpts::around_crash(run, *node, line),
        _ => (None, Vec::new()),
    };
    if log_excerpt.is_empty() {
        log_excerpt = excerpts::around_symptom(run);
    }

    let mut finding = finding.clone();
    if finding.symptom.anomaly().is_none() {
        finding.what = describe_gate(&finding, &run.record);
    } else if let Some(workload) =
        run.record.workloads().find(|own| own.findings.contains(&finding))
        && !run.record.alongside.is_empty()
    {
        finding.what += &format!(" (workload: {})", workload.workload);
    }
    FailureCause { finding, crashed_at, log_excerpt }
}

fn describe_gate(finding: &Finding, record: &RunRecord) -> String {
    let Finding { symptom, what, .. } = finding;
    let Symptom::Check(name @ CheckName::Assertion(message)) = symptom else {
        // A crash without last words is told from others by this text.
        return if *symptom == CRASH { what.clone() } else { format!("gate {symptom}: {what}") };
    };

    let incident = record.incidents.iter().find(|incident| incident.check == *name);
    let details =
        incident.and_then(|incident| incident.details.as_ref()).map(|json| format!(": {json}"));
    format!("assertion \"{message}\" {what}{}", details.unwrap_or_default())
}

/// Returns whether the store had a chance to recover its data. We don't restart a node that
/// crashed, so its data may be fine unless it crashed while starting.
fn has_tried_to_recover(record: &RunRecord) -> bool {
    !record.fails_for(&CRASH)
        || record.faults.iter().any(|fault| fault.may_restart && fault.failure.is_some())
}

/// Returns whether acknowledged data couldn't be read. This only applies to single-leader stores.
/// In other stores, one node that isn't responding leaves the writes unverified, which proves
/// nothing.
fn is_unreadable(record: &RunRecord) -> bool {
    let lacks_reads = record.lacks(&CheckName::FinalReads);
    let durability = record
        .judgements
        .iter()
        .find(|judgement| judgement.checker == AnomalyKind::LostWrite.name());

    record.leaders.is_one()
        && lacks_reads
        && durability.is_some_and(|judgement| judgement.verdict == Verdict::Unknown)
}
