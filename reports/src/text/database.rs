//! The answer of `run STORE --url URL`: what the run means for the operator of the database.

use consistency_checker::check::{Options, check};
use splitbrain_history::History;
use splitbrain_history::level::Level;
use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_record::{Effect, FaultRecord, RunRecord, RunResult, units};

use super::table::wrapped;

/// Returns the answer, or `None` if the run has none, because it could not take place or was cut short.
pub fn database_answer(run: &RunRecord, history: &History) -> Option<String> {
    if matches!(run.result, RunResult::Environment | RunResult::HarnessBug) {
        return None;
    }

    let rows = match run.faults.first() {
        None if run.result == RunResult::Undecided => return None,
        None => level_rows(history),
        Some(fault) => failover_rows(run, fault, history)?,
    };
    let lines = rows.iter().flat_map(|(name, text)| wrapped(&format!("{name:26}"), text));
    Some(lines.map(|line| line + "\n").collect())
}

/// The rows of the answer, each a label and its text.
type Rows = Vec<(&'static str, String)>;

/// Returns the rows that say which consistency levels held and which broke. For that, the history is
/// judged again at the strongest level, which the run itself did not demand.
fn level_rows(history: &History) -> Rows {
    let options = Options { summarize_levels: true, ..Options::default() };
    let Ok(assessment) = check(history, Some(Level::STRICT_SERIALIZABLE), options) else {
        return Vec::new();
    };
    let Some(summary) = &assessment.levels else {
        return vec![("strongest level that held", format!("unknown: {}", assessment.reason()))];
    };

    let proven = if summary.proven.is_empty() { "none".into() } else { summary.proven.join(", ") };
    let mut rows = vec![("strongest level that held", proven)];
    if !summary.broken.is_empty() {
        rows.push((
            "weakest level that broke",
            format!("{}: {}", summary.broken.join(", "), summary.why),
        ));
    }
    if !summary.open.is_empty() {
        rows.push(("undecided", summary.open.join(", ")));
    }

    let scope = "transactions at the primary, at its default isolation level and without a fault; \
                 a longer run may break a level that held here";
    rows.push(("tested", scope.to_string()));
    rows
}

fn failover_rows(run: &RunRecord, fault: &FaultRecord, history: &History) -> Option<Rows> {
    fault.requested?;
    let (Effect::Seen(seen) | Effect::None(seen) | Effect::Skipped(seen)) = &fault.effect;
    if !fault.took_effect() && run.verdict != Verdict::Fail {
        let advice = "Check what --inject does, or give it more time with --observe. If one URL \
                      always leads to the primary, give only that";
        return Some(vec![("failover", format!("{seen}. {advice}"))]);
    }

    Some(vec![
        ("failover", seen.clone()),
        ("acknowledged writes lost", lost_writes(run, history)),
        ("stale reads", stale_reads(run)),
        ("writes stopped for", super::words::outage(fault.unavailable)),
    ])
}

fn count(run: &RunRecord, kind: AnomalyKind) -> u64 {
    run.judgements
        .iter()
        .filter_map(|judgement| judgement.found.get(&kind).copied())
        .max()
        .unwrap_or(0)
}

fn lost_writes(run: &RunRecord, history: &History) -> String {
    let writes =
        history.operations.iter().filter(|write| write.op.is_acknowledged_write(&write.outcome));
    let acknowledged = units::count(writes.count() as u64);
    let mut judgements = run.judgements.iter();
    let none_is_lost = judgements
        .any(|judgement| judgement.checker == "lost-write" && judgement.verdict == Verdict::Pass);

    match count(run, AnomalyKind::LostWrite) {
        0 if none_is_lost => format!("0 of {acknowledged}"),
        0 => "unknown; see the report".to_string(),
        lost => format!("{} of {acknowledged}", units::count(lost)),
    }
}

fn stale_reads(run: &RunRecord) -> String {
    match count(run, AnomalyKind::StaleRead) {
        0 if run.verdict == Verdict::Pass => "none".to_string(),
        0 if run.verdict == Verdict::Fail => "not told apart from the other anomalies".to_string(),
        0 => "unknown; see the report".to_string(),
        _ => "yes: a read lacked a write that was acknowledged before it began".to_string(),
    }
}
