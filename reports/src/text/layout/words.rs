//! Formats records as short phrases, so that all reports use the same wording.

use std::collections::BTreeMap;

use consistency_checker::types::counter::sums;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::{AnomalyKind, Verdict};

pub(crate) use splitbrain_judge::wording::{anomalies, distinct, found, row};
pub(crate) use splitbrain_record::page::quoted;
use splitbrain_record::{
    CheckName, Expect, FaultRecord, Interval, Outcome, Purpose, RunRecord, RunResult, SuiteRecord,
    Symptom, TargetRecord, process_name, release_in, units,
};

/// Formats a run's result.
pub(crate) fn result(result: RunResult) -> &'static str {
    match result {
        RunResult::Pass => "PASS",
        RunResult::Undecided => "UNDECIDED",
        RunResult::Environment => "ERROR",
        RunResult::HarnessBug => "HARNESS BUG",
        RunResult::Fail => "FAIL",
    }
}

/// Formats a suite's result.
pub(crate) fn verdict_of_suite(suite: &SuiteRecord) -> &'static str {
    match suite.result {
        _ if was_stopped(suite) => "STOPPED",
        _ if suite.is_empty_part() => "DONE",
        other => result(other),
    }
}

/// Whether a suite was interrupted without a proven violation. It must not read as a pass, even if
/// all finished runs passed.
pub(crate) fn was_stopped(suite: &SuiteRecord) -> bool {
    matches!(suite.exit_code, 130 | 143) || suite.exit_code != 0 && suite.result == RunResult::Pass
}

/// Whether every run in a suite took place and ended as expected.
pub(crate) fn passed(suite: &SuiteRecord) -> bool {
    suite.result == RunResult::Pass && !was_stopped(suite)
}

/// Formats a run's directory for a command line.
pub(crate) fn directory(suite: &SuiteRecord, run: &RunRecord) -> String {
    quoted(&format!("{}/{}", suite.directory, run.directory))
}

/// Formats a run's purpose.
pub(crate) fn purpose(purpose: &Purpose) -> &'static str {
    match purpose {
        Purpose::Test => "test",
        Purpose::Canary => "canary",
        Purpose::Control { .. } => "control",
        Purpose::FaultFree { .. } => "fault-free",
    }
}

/// Formats a target's name with its profile, if it has one: `built-in raft store`.
pub(crate) fn target(target: &TargetRecord) -> String {
    match target.settings.get("profile") {
        Some(profile) if target.name == "store" => format!("built-in {profile} store"),
        Some(profile) => format!("{} {profile}", target.name),
        None if target.name == "store" => "the built-in store".to_string(),
        None => target.name.clone(),
    }
}

/// Returns a run's target, on which any setting that the user gave counts as changed.
pub(crate) fn target_as_given(suite: &SuiteRecord, run: &RunRecord) -> TargetRecord {
    let mut target = run.target.clone();
    target.defaults.retain(|name| !suite.given_settings.contains(name));
    target
}

/// Formats the runs' distinct targets, with all changed settings.
pub(crate) fn targets(runs: &[&RunRecord]) -> String {
    let mut targets: Vec<String> = runs.iter().map(|run| release_in_full(&run.target)).collect();
    targets.sort();
    targets.dedup();
    match &targets[..] {
        few @ ([] | [_] | [_, _] | [_, _, _] | [_, _, _, _]) => row(few),
        many => units::counted(many.len() as u64, "target"),
    }
}

/// Like [`target_in_full`], with the release: `redis 7.0.15 (wait=0)`. The built-in store's is our own.
pub(crate) fn release_in_full(of: &TargetRecord) -> String {
    match release_in(&of.version).filter(|_| of.name != "store") {
        Some(release) => {
            target_in_full(&TargetRecord { name: format!("{} {release}", of.name), ..of.clone() })
        }
        None => target_in_full(of),
    }
}

/// Formats a target with all changed settings: `redis (wait=0)`.
pub(crate) fn target_in_full(of: &TargetRecord) -> String {
    let mut settings = Vec::new();
    if let Some(nodes) = of.unusual_nodes() {
        settings.push(units::counted(nodes.into(), "node"));
    }
    for (name, value) in of.changed().filter(|(name, _)| *name != "profile") {
        settings.push(format!("{name}={value}"));
    }

    if settings.is_empty() {
        target(of)
    } else {
        format!("{} ({})", target(of), settings.join(", "))
    }
}

/// Returns the runs that repeated `run` with other settings: a canary's control or, with `--set`,
/// the alternatives to the user's settings.
pub(crate) fn controls<'s>(suite: &'s SuiteRecord, run: &RunRecord) -> Vec<&'s RunRecord> {
    let purpose = Purpose::Control { of: run.name.clone() };
    suite.runs.iter().filter(|other| other.purpose == purpose).collect()
}

/// Formats what distinguishes `shown` from `other`, such as a canary from its control: `wait=0`.
pub(crate) fn contrast(shown: &TargetRecord, other: &TargetRecord) -> String {
    let mut settings = Vec::new();
    for (name, value) in differing(other, shown) {
        settings.push(match value {
            Some(value) => format!("{name}={value}"),
            None => format!("{name} unset"),
        });
    }

    if !settings.is_empty() {
        row(&settings)
    } else if other.nodes != shown.nodes {
        units::counted(shown.nodes.into(), "node")
    } else {
        target(shown)
    }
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

/// Names a single anomaly of this kind: `lost write`.
pub(crate) fn anomaly(kind: AnomalyKind) -> String {
    anomalies(1, kind).replacen("1 ", "", 1)
}

/// Counts an anomaly in those repetitions of a run that showed it: `3 lost writes`, or `3 to 57 lost
/// writes`.
pub(crate) fn count_range(runs: &[&RunRecord], kind: AnomalyKind) -> String {
    let counts = || runs.iter().filter_map(|run| found(&run.judgements).remove(&kind));
    let least = counts().min().unwrap_or(0);
    let most = counts().max().unwrap_or(0);

    let found = anomalies(most, kind);
    if least == most { found } else { format!("{} to {found}", units::count(least)) }
}

/// Lists anomalies by kind, most frequent first: `57 lost writes and 3 stale reads`.
pub(crate) fn all(found: &BTreeMap<AnomalyKind, u64>) -> String {
    let mut found: Vec<_> = found.iter().filter(|(_, number)| **number > 0).collect();
    found.sort_by_key(|(_, number)| std::cmp::Reverse(**number));
    row(&found.into_iter().map(|(kind, number)| anomalies(*number, *kind)).collect::<Vec<_>>())
}

/// Names a run's most informative symptom: `57 lost writes`, `a node crashed` or `no anomalies`.
pub(crate) fn finding(run: &RunRecord) -> String {
    if let Some(check) = run.workloads().find_map(failed_check) {
        return check;
    }

    // If a test failed for another reason, don't name its known bugs as the symptom.
    let is_known = |kind: &AnomalyKind| !run.fails_for(&Symptom::Anomaly(*kind));
    let has_failed = run.result == RunResult::Fail && run.expect == Expect::Pass;
    if has_failed && found(&run.judgements).keys().all(is_known) {
        return finding_without_anomaly(run);
    }

    // The sums checker reports one anomaly per counter, however many increments the counter is
    // missing.
    let sums = run.judgements.iter().find(|judgement| judgement.checker == sums::NAME);
    if let Some(counters) = sums.and_then(|sums| sums.found.get(&AnomalyKind::LostWrite)) {
        return format!("lost writes in {}", units::counted(*counters, "counter"));
    }

    let expected = run.main_kind().and_then(|kind| found(&run.judgements).remove_entry(&kind));
    match expected.or(distinct(&run.judgements).first().copied()) {
        Some((kind, number)) => anomalies(number, kind),
        None => finding_without_anomaly(run),
    }
}

fn finding_without_anomaly(run: &RunRecord) -> String {
    let unexpected = run.gates().filter(|gate| gate.is_failure());
    let gates: Vec<_> = unexpected.map(|gate| &gate.name).collect();
    match gates.first() {
        _ if gates.contains(&&CheckName::NoCrash) => "a node crashed".to_string(),
        Some(gate) if run.result == RunResult::Fail => format!("gate {gate} failed"),
        _ if run.verdict == Verdict::Unknown && run.result != RunResult::Pass => {
            "undecided".to_string()
        }
        _ => "no anomalies".to_string(),
    }
}

/// Returns the run's gates, by name, whose outcome `is_wanted` accepts.
pub(crate) fn gate_names(run: &RunRecord, is_wanted: fn(&Outcome) -> bool) -> Vec<String> {
    let gates = run.gates().filter(|gate| is_wanted(&gate.outcome));
    gates.map(|gate| gate.name.to_string()).collect()
}

/// Formats how long writes stopped.
pub(crate) fn outage(outage: Option<Interval>) -> String {
    outage.map_or("-".to_string(), |time| time.to_string())
}

/// Names a user check that failed, preferring the check that was expected to fail.
pub(crate) fn failed_check(run: &RunRecord) -> Option<String> {
    if let Some(incident) = run.main_incident() {
        return Some(match &incident.check {
            CheckName::Assertion(message) => format!("assertion failed: {message}"),
            _ => format!("{} failed", incident.process),
        });
    }

    let has_failed = |name: &str| {
        run.check(&CheckName::User(name.into())).is_some_and(|check| check.outcome.is_broken())
    };
    let failed = run.user_checks.iter().filter(|check| has_failed(&check.name));
    let check = failed.min_by_key(|check| run.expect != Expect::FailCheck(check.name.clone()))?;
    Some(format!("check script {} failed", check.name))
}

/// Counts a run's operations that had an outcome, excluding the final reads.
pub(crate) fn operations(run: &RunRecord) -> u64 {
    let operations = run.operations.iter().map(|kind| kind.ok + kind.fail + kind.info);
    operations.chain(run.commands.iter().map(|command| command.executions)).sum()
}

/// Counts a run's successful operations, excluding the final reads. Only successful operations test
/// a guarantee.
pub(crate) fn successes(run: &RunRecord) -> u64 {
    let operations = run.operations.iter().map(|kind| kind.ok);
    operations.chain(run.commands.iter().map(|command| command.ok)).sum()
}

/// Returns what [`operations`] and [`successes`] count in these runs.
pub(crate) fn unit_of_load(runs: &[&RunRecord]) -> &'static str {
    if runs.iter().any(|run| run.commands.is_empty()) { "operation" } else { "command" }
}

/// Returns the number of faults that took effect, and the number planned.
pub(crate) fn faults_seen(run: &RunRecord) -> (u64, u64) {
    let seen = run.faults.iter().filter(|fault| fault.took_effect()).count();
    (seen as u64, run.faults.len() as u64)
}

/// Formats a fault's victims: `n1 (leader), n3`.
pub(crate) fn victims(fault: &FaultRecord) -> String {
    let named: Vec<String> = fault.victims.iter().map(|node| victim(fault, *node)).collect();
    if named.is_empty() { "-".to_string() } else { named.join(", ") }
}

/// Returns the name of a run's workload, without its parameters.
pub(crate) fn workload_name(run: &RunRecord) -> &str {
    run.workload.split([',', ' ', ':']).next().unwrap_or_default()
}

/// Names a victim with its role. Only includes the groups that it led if it is the only victim.
fn victim(fault: &FaultRecord, node: NodeId) -> String {
    if !fault.leaders.contains(&node) || fault.sidecars.contains_key(&node) {
        return process_name(&fault.sidecars, node);
    }

    let is_alone = fault.victims.len() == 1;
    match fault.led.get(&node).map(Vec::as_slice) {
        Some([group]) if is_alone => format!("{node} (leader of {group})"),
        Some(groups) if is_alone => format!("{node} ({} groups)", groups.len()),
        _ => format!("{node} (leader)"),
    }
}

/// Formats a time to a tenth of a second: `3.8 s`.
pub(crate) fn seconds(time: Micros) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

/// Formats a duration for a table, or `-` if there is none.
pub(crate) fn duration_cell(time: Option<Micros>) -> String {
    time.map_or("-".to_string(), units::duration)
}

/// Formats a list of nodes: `n1`, `n1 and n3`, `n1, n2 and n3`.
pub(crate) fn nodes(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    if names.is_empty() { "no node".to_string() } else { row(&names) }
}

/// Formats a fault compactly: `kill of leader`, `partition of n2 and n3`.
pub(crate) fn fault_in_short(fault: &FaultRecord) -> String {
    if fault.victims.len() == 1 && fault.victims == fault.leaders {
        return format!("{} of leader", fault.kind.noun());
    }
    let victims = fault.victims.iter().map(|node| process_name(&fault.sidecars, *node));
    match &victims.collect::<Vec<_>>()[..] {
        [] => fault.kind.to_string(),
        victims => format!("{} of {}", fault.kind.noun(), row(victims)),
    }
}
