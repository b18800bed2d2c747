//! What came of a run: reads its files back, has them judged, takes the measures, checks the evidence,
//! evaluates the gates and decides.
//!
//! It starts nothing and waits for nothing. Whatever is judged is what is on disk, so the same
//! files come to the same verdict on another machine.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use anyhow::Context as _;
use splitbrain_reports::measure::shown::{Shown, shown};
use splitbrain_reports::measure::{Measured, RunMeasures, Window, fault_coverage};
use splitbrain_reports::record::{Day, json};
use splitbrain_reports::record::{
    EventRecord, GateOutcome, GateRecord, LatencyRecord, Opinion, Recheck, RunRecord, RunResult,
    Settling, TargetRecord,
};
use splitbrain_workloads::checker::consistency;
use splitbrain_workloads::checker::recheck::brute_force;
use splitbrain_workloads::history::{History, Micros, jsonl};
use splitbrain_workloads::judge::{Options, judge};
use splitbrain_workloads::verdict::Verdict;

use super::Traces;
use crate::results::compressed;
use crate::results::directory::{RunDirectory, write};
use crate::run::result::{self, Facts};
use crate::run::{evidence, gate, liveness};
use crate::suite::plan::PlannedRun;
use crate::testbed::clock::micros;

/// Makes the record of a run from what it left.
pub fn examine(
    plan: &PlannedRun,
    target: TargetRecord,
    directory: &RunDirectory,
    traces: Traces,
) -> RunRecord {
    let record = RunRecord { began: traces.began.clone(), ..blank(plan, target) };
    match read_history(&directory.history()) {
        Ok(history) => judged(plan, record, directory, traces, &history),
        Err(error) => {
            let why = traces.trouble.clone().unwrap_or_else(|| format!("{error:#}"));
            RunRecord { result: RunResult::Environment, why, faults: traces.faults, ..record }
        }
    }
}

/// Reads a history file of ours.
///
/// # Errors
///
/// When it cannot be opened or is no history.
pub fn read_history(path: &Path) -> anyhow::Result<History> {
    let file = compressed::open(path);
    let file = file.with_context(|| format!("cannot read {}", path.display()))?;
    jsonl::read(file).with_context(|| format!("in {}", path.display()))
}

/// Reads an event file of ours.
///
/// # Errors
///
/// When it cannot be opened or holds something else.
pub fn read_events(path: &Path) -> anyhow::Result<Vec<EventRecord>> {
    let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    let events = json::read_events(BufReader::new(file));
    Ok(events.with_context(|| format!("in {}", path.display()))?.records)
}

/// The record of a run of which nothing is known yet.
pub(crate) fn blank(plan: &PlannedRun, target: TargetRecord) -> RunRecord {
    RunRecord {
        name: plan.name.clone(),
        purpose: plan.purpose.clone(),
        began: None,
        target,
        workload: plan.workload.describe(),
        clients: plan.clients,
        rate: plan.rate.per_second(),
        timeout: micros(plan.timeout.duration()),
        load: Micros(0),
        load_began: Micros(0),
        expectation: plan.expect.clone(),
        verdict: Verdict::Unknown,
        result: RunResult::Undecided,
        why: String::new(),
        judgements: Vec::new(),
        levels: None,
        gates: Vec::new(),
        evidence: Vec::new(),
        operations: Vec::new(),
        latency: LatencyRecord::default(),
        shed: 0,
        taken: None,
        faults: Vec::new(),
        coverage: Vec::new(),
        settled_after: None,
        recheck: None,
        regions: None,
        watch: None,
        directory: plan.name.clone(),
    }
}

fn judged(
    plan: &PlannedRun,
    record: RunRecord,
    directory: &RunDirectory,
    mut traces: Traces,
    history: &History,
) -> RunRecord {
    let judgements = judge(history, Options::default()).judgements;
    let verdict = judgements.iter().map(|judgement| judgement.verdict).reduce(Verdict::and);
    let verdict = verdict.unwrap_or(Verdict::Unknown);
    let (began, ended) = traces.load.unwrap_or_default();
    let load = Window { from: began, to: ended };
    let measures = RunMeasures::of(Measured {
        history,
        load,
        shed: &traces.shed,
        events: &traces.events,
        faults: &traces.faults,
        judgements: &judgements,
    });
    measures.fill(&mut traces.faults);
    for fault in &mut traces.faults {
        let hit = record.target.beside.iter().filter(|(node, _)| fault.victims.contains(node));
        fault.beside = hit.map(|(node, name)| (*node, name.clone())).collect();
    }
    let mut gates = gate::evaluate(&plan.gates, &judgements, &measures, &traces);
    gates.extend(liveness::judge(plan.liveness, plan.target.nodes, history, &traces));
    let hits = fault_coverage::hits(plan.target.nodes, &traces.events, &traces.faults);
    let evidence = evidence::judge(plan, history, &traces, &hits);
    let facts = Facts {
        expectation: &plan.expect,
        verdict,
        judgements: &judgements,
        gates: &gates,
        evidence: &evidence,
        faults: &traces.faults,
        events: &traces.events,
        history,
        known: &plan.known,
        today: Day(chrono::Utc::now().date_naive()),
    };
    let decided = match traces.stopped() {
        Some(stopped) => result::with_stop(result::decide(&facts), &facts, stopped),
        None => result::decide(&facts),
    };
    let (result, why) = match with_trouble(decided, verdict, &gates, &traces) {
        (RunResult::Fail, why) if is_proven(verdict, &traces) => (RunResult::Fail, why),
        decided => traces.unproxied.correct(decided),
    };
    let recheck = shown(&judgements, plan.expect.anomaly())
        .map(|shown| second_opinion(history, shown, Some(&directory.minimal())));
    let (result, why) = match &recheck {
        Some(Recheck { opinion: Opinion::Contradicted, how, .. }) => {
            let why = format!("the brute force disagrees with the checker: {how}; before: {why}");
            (RunResult::HarnessBug, why)
        }
        _ => (result, why),
    };
    // The levels are decided without the invalid answers, and would be reported as kept.
    let is_valid = history.operations.iter().all(|op| op.outcome.as_invalid().is_none());
    let levels = (result == RunResult::Fail && verdict == Verdict::Fail && is_valid)
        .then(|| consistency::summarize_levels(history, &judgements))
        .flatten();
    let settled_after = match traces.settling() {
        Some(Settling::After(time)) => Some(*time),
        _ => None,
    };
    RunRecord {
        levels: levels.map(|levels| levels.to_string()),
        load: load.length(),
        load_began: began,
        verdict,
        result,
        why,
        judgements,
        gates,
        evidence,
        operations: measures.operations,
        latency: measures.latency,
        shed: traces.shed.len() as u64,
        taken: traces.taken,
        coverage: fault_coverage::matrix(&traces.faults, &hits),
        faults: traces.faults,
        settled_after,
        recheck,
        regions: traces.regions,
        watch: traces.watch,
        ..record
    }
}

/// Whether the store did something wrong that no problem of the environment explains.
fn is_proven(verdict: Verdict, traces: &Traces) -> bool {
    verdict == Verdict::Fail || traces.crashes().next().is_some() || !traces.logged.is_empty()
}

/// What ended a run early explains why nothing was decided, and why gates do not hold; it never
/// hides what the checkers have proven, nor that a node ended by itself.
fn with_trouble(
    (result, why): result::Decision,
    verdict: Verdict,
    gates: &[GateRecord],
    traces: &Traces,
) -> result::Decision {
    // Before there was a load nothing was tested, and what went wrong is the environment's.
    if let (Some(trouble), None) = (&traces.trouble, traces.load) {
        return (RunResult::Environment, trouble.clone());
    }
    if result == RunResult::Fail && is_proven(verdict, traces) {
        return (result, why);
    }
    if let Some(exit) = traces.foreign_kills().next() {
        let why =
            format!("{} was ended by {}, which Splitbrain did not send", exit.owner, exit.status);
        return (RunResult::Environment, why);
    }
    if let Some(trouble) = &traces.trouble {
        return (RunResult::Environment, trouble.clone());
    }
    // A failed backup breaks no gate, so a broken gate outranks it. It can be why an expected anomaly
    // was not found.
    if let Some(Err(error)) = &traces.copied
        && !(result == RunResult::Fail
            && gates.iter().any(|gate| gate.outcome == GateOutcome::Broken))
    {
        return (RunResult::Environment, error.clone());
    }
    match traces.interrupted {
        true => (RunResult::Undecided, "interrupted".to_string()),
        false => (result, why),
    }
}

/// The independent second opinion on an anomaly. The few operations that prove it are left in a file,
/// if one is named.
pub fn second_opinion(history: &History, shown: Shown<'_>, file: Option<&Path>) -> Recheck {
    recheck(history, shown, file).unwrap_or_else(|error| Recheck {
        file: String::new(),
        opinion: Opinion::NotGiven,
        how: format!("{error:#}"),
    })
}

/// Has the text of a minimal history judged by the brute force, which reads it and nothing else.
fn recheck(history: &History, shown: Shown<'_>, path: Option<&Path>) -> anyhow::Result<Recheck> {
    let minimal = splitbrain_workloads::judge::minimal(history, shown.judgement, shown.anomaly);
    let minimal = minimal.map_err(anyhow::Error::msg)?;
    let bytes = jsonl::write(&minimal, Vec::new()).context("cannot write the minimal history")?;
    if let Some(path) = path {
        write(path, &bytes)?;
    }
    let file = path.and_then(Path::file_name).unwrap_or_default().to_string_lossy().into_owned();
    let (text, level) = (
        String::from_utf8(bytes)?,
        splitbrain_workloads::judge::level_judged(history, shown.judgement),
    );
    let judged = match level {
        Some(level) => brute_force::levels::judge_file(&text, level.name()),
        None => brute_force::judge_file(&text),
    };
    let (opinion, how) = match judged {
        Ok(judged) => {
            let these = match judged.operations {
                // The minimal history leaves out what the checker named only to explain more.
                fewer if fewer < shown.anomaly.operations.len() => format!("just {fewer} of them"),
                1 => "this operation".to_string(),
                several => format!("these {several} operations"),
            };
            let is = level.map_or("is possible".to_string(), |level| format!("keeps {level}"));
            match (judged.possible, judged.orders_tried) {
                (true, _) => (Opinion::Contradicted, format!("an order of {these} {is}")),
                (false, 0) => (Opinion::Confirmed, format!("no order of {these} {is}")),
                (false, tried) => {
                    (Opinion::Confirmed, format!("no order of {these} {is}, {tried} tried"))
                }
            }
        }
        Err(error) => (Opinion::NotGiven, error),
    };
    Ok(Recheck { file, opinion, how })
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::NodeId;

    use super::*;
    use crate::testbed::host::local::ExitStatus;
    use crate::testbed::host::local::process::{Cause, Exit, Owner};

    fn ended(status: ExitStatus, cause: Cause) -> Traces {
        let exit = Exit { owner: Owner::Node(NodeId(2)), pid: 7, status, cause };
        Traces { ends: vec![exit], ..Traces::default() }
    }

    fn result(result: RunResult, verdict: Verdict, traces: &Traces) -> RunResult {
        with_trouble((result, String::new()), verdict, &[], traces).0
    }

    #[test]
    fn a_node_that_somebody_else_killed_says_nothing_of_the_target() {
        let killed = ended(ExitStatus::Signal(9), Cause::Environment);
        let (met, not_met) = (RunResult::Pass, RunResult::Fail);
        assert_eq!(result(met, Verdict::Pass, &killed), RunResult::Environment);
        assert_eq!(result(not_met, Verdict::Pass, &killed), RunResult::Environment);
        assert_eq!(result(not_met, Verdict::Fail, &killed), RunResult::Fail, "proven all the same");
    }

    #[test]
    fn a_node_that_ended_by_itself_is_not_excused_by_the_restart_that_failed_after_it() {
        let mut crashed = ended(ExitStatus::Code(74), Cause::Crash);
        crashed.trouble = Some("n2 did not answer".to_string());
        crashed.load = Some((Micros(1), Micros(2)));
        assert_eq!(result(RunResult::Fail, Verdict::Pass, &crashed), RunResult::Fail);
    }

    #[test]
    fn a_node_that_ended_before_there_was_a_load_is_the_environments() {
        let mut crashed = ended(ExitStatus::Code(64), Cause::Crash);
        crashed.trouble = Some("n2 ended by itself before it was ready".to_string());
        assert_eq!(result(RunResult::Fail, Verdict::Pass, &crashed), RunResult::Environment);
    }

    #[test]
    fn trouble_and_interrupts_are_never_green() {
        let trouble = Traces { trouble: Some("no port".to_string()), ..Traces::default() };
        assert_eq!(result(RunResult::Pass, Verdict::Pass, &trouble), RunResult::Environment);
        let interrupted = Traces { interrupted: true, ..Traces::default() };
        assert_eq!(result(RunResult::Pass, Verdict::Pass, &interrupted), RunResult::Undecided);
        let not_met = RunResult::Fail;
        assert_eq!(result(not_met, Verdict::Fail, &interrupted), not_met, "proven all the same");
    }
}
