//! Formats records as short phrases, so that all reports use the same wording.

use std::collections::BTreeMap;

use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::verdict::{AnomalyKind, Verdict};

pub(crate) use crate::judge::wording::{anomalies, fault, found, row, still_held};
use crate::record::{
    CheckEnd, Effect, Expectation, FaultRecord, GateOutcome, Purpose, RunRecord, RunResult,
    SuiteRecord, TargetRecord, process_name,
};
use crate::units;

/// The result of one run.
pub(crate) fn result(result: RunResult) -> &'static str {
    match result {
        RunResult::Pass => "PASS",
        RunResult::Undecided => "UNDECIDED",
        RunResult::Environment => "ENVIRONMENT",
        RunResult::HarnessBug => "HARNESS BUG",
        RunResult::Fail => "FAIL",
    }
}

/// The result of a suite.
pub(crate) fn verdict_of_suite(suite: &SuiteRecord) -> &'static str {
    match suite.result {
        _ if was_stopped(suite) => "STOPPED",
        RunResult::Pass => "PASS",
        RunResult::Fail => "FAIL",
        other => result(other),
    }
}

/// Whether a suite was interrupted without a proven violation. It must not read as a pass, even if
/// all finished runs passed.
pub(super) fn was_stopped(suite: &SuiteRecord) -> bool {
    matches!(suite.exit_code, 130 | 143) || suite.exit_code != 0 && suite.result == RunResult::Pass
}

/// Whether every run of a suite took place and ended as expected.
pub(super) fn passed(suite: &SuiteRecord) -> bool {
    suite.result == RunResult::Pass && !was_stopped(suite)
}

/// Quotes a path for a shell command.
pub(crate) fn quoted(path: &str) -> String {
    shlex::try_quote(path).map_or_else(|_| path.to_string(), Into::into)
}

/// The directory of a run, for a command line.
pub(crate) fn directory(suite: &SuiteRecord, run: &RunRecord) -> String {
    quoted(&format!("{}/{}", suite.directory, run.directory))
}

/// The purpose of a run.
pub(crate) fn purpose(purpose: &Purpose) -> &'static str {
    match purpose {
        Purpose::Test => "test",
        Purpose::Canary => "canary",
        Purpose::Control { .. } => "control",
        Purpose::FaultFree { .. } => "fault-free",
    }
}

/// The name of a target with its profile, if it has one: `store raft`.
pub(crate) fn target(target: &TargetRecord) -> String {
    match target.settings.get("profile") {
        Some(profile) => format!("{} {profile}", target.name),
        None => target.name.clone(),
    }
}

/// Like [`target`], with the names of the changed settings that differ among `runs`: `store raft,
/// bug`.
pub(super) fn target_and_settings(of: &TargetRecord, runs: &[RunRecord]) -> String {
    let in_all = |name: &str| {
        let value = of.settings.get(name);
        runs.len() > 1 && runs.iter().all(|run| run.target.settings.get(name) == value)
    };
    let names =
        of.changed().map(|(name, _)| name).filter(|name| *name != "profile" && !in_all(name));
    let names = names.fold(target(of), |text, name| format!("{text}, {name}"));
    super::table::shortened(&names, TARGET_MAX)
}

/// The targets of runs, each once and with all changed settings.
pub(super) fn targets(runs: &[&RunRecord]) -> String {
    let mut targets: Vec<String> = runs.iter().map(|run| target_in_full(&run.target)).collect();
    targets.sort();
    targets.dedup();
    match &targets[..] {
        few @ ([] | [_] | [_, _]) => few.join(" and "),
        many => units::counted(many.len() as u64, "target"),
    }
}

/// A target with all changed settings: `store raft with bug elect-by-half`.
pub(super) fn target_in_full(of: &TargetRecord) -> String {
    let settings = of.changed().filter(|(name, _)| *name != "profile");
    let settings = settings.map(|(name, value)| format!("{name} {value}"));
    let nodes = of.unusual_nodes().map(|nodes| units::counted(nodes.into(), "node"));
    let settings: Vec<String> = nodes.into_iter().chain(settings).collect();
    match &settings[..] {
        [] => target(of),
        _ => format!("{} with {}", target(of), row(&settings)),
    }
}

/// The control of a canary.
pub(crate) fn control<'s>(suite: &'s SuiteRecord, canary: &RunRecord) -> Option<&'s RunRecord> {
    let is_its =
        |run: &&RunRecord| matches!(&run.purpose, Purpose::Control { of } if *of == canary.name);
    suite.runs.iter().find(is_its)
}

/// Formats the settings in which a canary and its control differ: `wait 0` and `wait 1`.
pub(super) fn contrast(canary: &TargetRecord, control: &TargetRecord) -> (String, String) {
    let describe = |from: &TargetRecord, to: &TargetRecord| {
        let describe = differing(from, to).into_iter().map(|(name, value)| match value {
            Some(value) => format!("{name} {value}"),
            None => format!("no {name}"),
        });
        match &describe.collect::<Vec<_>>()[..] {
            [] if from.nodes != to.nodes => units::counted(to.nodes.into(), "node"),
            [] => target(to),
            describe => row(describe),
        }
    };
    (describe(control, canary), describe(canary, control))
}

/// Returns the settings in which `of` differs from `from`, with their values in `of`.
pub(crate) fn differing<'t>(
    from: &'t TargetRecord,
    of: &'t TargetRecord,
) -> Vec<(&'t str, Option<&'t str>)> {
    let set = of.settings.iter().filter(|(name, value)| from.settings.get(*name) != Some(value));
    let not_set = from.settings.keys().filter(|name| !of.settings.contains_key(*name));
    let set = set.map(|(name, value)| (name.as_str(), Some(value.as_str())));
    set.chain(not_set.map(|name| (name.as_str(), None))).collect()
}

/// Maximum columns of a target in the table of runs.
const TARGET_MAX: usize = 20;

/// An anomaly of a kind: `lost write`.
pub(super) fn anomaly(kind: AnomalyKind) -> String {
    anomalies(1, kind).replacen("1 ", "", 1)
}

/// Anomalies by kind as a row of words, most of them first: `57 lost writes and 3 stale reads`.
pub(super) fn all(found: &BTreeMap<AnomalyKind, u64>) -> String {
    let mut found: Vec<_> = found.iter().filter(|(_, number)| **number > 0).collect();
    found.sort_by_key(|(_, number)| std::cmp::Reverse(**number));
    row(&found.into_iter().map(|(kind, number)| anomalies(*number, *kind)).collect::<Vec<_>>())
}

/// Summarizes the findings of a run: `57 lost writes, 1 more kind`, `nothing` or `undecided`.
pub(crate) fn finding(run: &RunRecord) -> String {
    let mut found: Vec<_> = found(&run.judgements).into_iter().collect();
    // Many stale reads must not hide a few lost writes.
    found.sort_by_key(|(kind, number)| {
        (*kind != AnomalyKind::LostWrite, std::cmp::Reverse(*number))
    });
    if let (Some(check), []) = (failed_check(run), &found[..]) {
        return check;
    }
    match (run.verdict, &found[..]) {
        (Verdict::Unknown, []) => "undecided".to_string(),
        (_, []) => match run.gates.iter().find(|gate| gate.outcome == GateOutcome::Broken) {
            Some(gate) if run.result == RunResult::Fail => format!("broken gate {}", gate.name),
            _ => "nothing".to_string(),
        },
        (_, [(kind, number)]) => anomalies(*number, *kind),
        (_, [(kind, number), others @ ..]) => {
            format!(
                "{}, {}",
                anomalies(*number, *kind),
                units::counted(others.len() as u64, "more kind")
            )
        }
    }
}

/// Names a user's check that failed: the expected one, or else the first.
pub(super) fn failed_check(run: &RunRecord) -> Option<String> {
    let failed = run.checks.iter().filter(|check| check.end == CheckEnd::Exited(1));
    let check =
        failed.min_by_key(|check| run.expectation != Expectation::FailCheck(check.name.clone()))?;
    Some(format!("failed check {}", check.name))
}

/// All operations of a run that had an outcome, final reads left out.
pub(super) fn operations(run: &RunRecord) -> u64 {
    run.operations.iter().map(|kind| kind.ok + kind.fail + kind.info).sum()
}

/// The operations of a run that succeeded, without the final reads. Only these test a promise.
pub(super) fn successes(run: &RunRecord) -> u64 {
    run.operations.iter().map(|kind| kind.ok).sum()
}

/// Returns the number of faults that took effect, and the number planned.
pub(super) fn faults_seen(run: &RunRecord) -> (u64, u64) {
    let seen = run.faults.iter().filter(|fault| fault.took_effect()).count();
    (seen as u64, run.faults.len() as u64)
}

/// Describes the faults that did not take effect, with their reasons if they are few.
pub(super) fn missed(run: &RunRecord) -> Option<String> {
    let missed: Vec<String> = run
        .faults
        .iter()
        .filter_map(|of| match &of.effect {
            Effect::Seen(_) => None,
            // A skipped fault has no victims, so name it by its parameters.
            Effect::Skipped(why) => {
                Some(format!("fault {} ({}: {}) skipped: {why}", of.id.0, of.kind, of.description))
            }
            Effect::None(why) => Some(format!("{} without effect: {why}", fault(of))),
        })
        .collect();
    match missed.len() {
        0 => None,
        1..=MISSED_MAX => Some(missed.join(", ")),
        _ => {
            let skipped = |of: &&FaultRecord| matches!(of.effect, Effect::Skipped(_));
            let skipped = run.faults.iter().filter(skipped).count();
            Some(format!("{skipped} skipped, {} without effect", missed.len() - skipped))
        }
    }
}

/// How many faults without an effect are named with their reasons.
const MISSED_MAX: usize = 3;

/// Formats the victims of a fault: `n1 (leader), n3`.
pub(super) fn victims(fault: &FaultRecord) -> String {
    let named = fault.victims.iter().map(|node| match fault.leaders.contains(node) {
        true => match fault.led.get(node).filter(|_| fault.victims.len() == 1).map(Vec::as_slice) {
            Some([group]) => format!("{node} (leads {group})"),
            Some(groups) => format!("{node} ({} groups)", groups.len()),
            None => format!("{node} (leader)"),
        },
        false => process_name(&fault.sidecars, *node),
    });
    let named: Vec<String> = named.collect();
    if named.is_empty() { "-".to_string() } else { named.join(", ") }
}

/// Formats a list of nodes: `n1`, `n1 and n3`, `n1, n2 and n3`.
pub(super) fn nodes(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    if names.is_empty() { "no node".to_string() } else { row(&names) }
}

/// A fault where there is little room: `kill of leader`, `partition of n2 and n3`.
pub(super) fn fault_in_short(fault: &FaultRecord) -> String {
    if fault.victims.len() == 1 && fault.victims == fault.leaders {
        return format!("{} of leader", fault.kind);
    }
    let victims = fault.victims.iter().map(|node| process_name(&fault.sidecars, *node));
    match &victims.collect::<Vec<_>>()[..] {
        [] => fault.kind.clone(),
        victims => format!("{} of {}", fault.kind, row(victims)),
    }
}
