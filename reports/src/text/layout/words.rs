//! Formats records as short phrases, so that all reports use the same wording.

use std::collections::BTreeMap;

use consistency_checker::types::counter::sums;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::{AnomalyKind, Verdict};

pub(crate) use splitbrain_judge::wording::{anomalies, distinct, fault, found, row, still_held};
pub(crate) use splitbrain_record::page::quoted;
use splitbrain_record::{
    CheckName, Effect, Expect, FaultRecord, Interval, Outcome, Purpose, RunRecord, RunResult,
    SuiteRecord, Symptom, TargetRecord, process_name, units,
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
        RunResult::Pass => "PASS",
        RunResult::Fail => "FAIL",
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

/// Like [`target`], but also names the changed settings that differ among `runs`, for example
/// `built-in raft store, bug`.
pub(crate) fn target_and_settings(of: &TargetRecord, runs: &[RunRecord]) -> String {
    let mut text = target(of);
    for (name, value) in of.changed() {
        let is_shared =
            runs.len() > 1 && runs.iter().all(|run| run.target.settings.get(name) == Some(value));
        if name != "profile" && !is_shared {
            text.push_str(&format!(", {name}"));
        }
    }
    super::table::shortened(&text, TARGET_MAX)
}

/// Formats the runs' distinct targets, with all changed settings.
pub(crate) fn targets(runs: &[&RunRecord]) -> String {
    let mut targets: Vec<String> = runs.iter().map(|run| target_in_full(&run.target)).collect();
    targets.sort();
    targets.dedup();
    match &targets[..] {
        few @ ([] | [_] | [_, _]) => few.join(" and "),
        many => units::counted(many.len() as u64, "target"),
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

/// Returns `first` with only the settings that all `runs` share. If their node counts differ, we
/// use the usual count, which reports don't mention.
pub(crate) fn common_target(first: &TargetRecord, runs: &[&RunRecord]) -> TargetRecord {
    let mut common = first.clone();
    for RunRecord { target, .. } in runs {
        common.settings.retain(|name, value| target.settings.get(name) == Some(value));
        if target.nodes != common.nodes {
            common.nodes = TargetRecord::USUAL_NODES;
        }
    }
    common
}

/// Returns a canary's control.
pub(crate) fn control<'s>(suite: &'s SuiteRecord, canary: &RunRecord) -> Option<&'s RunRecord> {
    let is_its =
        |run: &&RunRecord| matches!(&run.purpose, Purpose::Control { of } if *of == canary.name);
    suite.runs.iter().find(is_its)
}

/// Formats what distinguishes `shown` from `other`, such as a canary from its control: `wait=0`.
pub(crate) fn contrast(shown: &TargetRecord, other: &TargetRecord) -> String {
    let mut settings = Vec::new();
    for (name, value) in differing(other, shown) {
        settings.push(match value {
            Some(value) => format!("{name}={value}"),
            None => format!("no {name}"),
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

/// The maximum width for a target in the table of runs.
const TARGET_MAX: usize = 26;

/// Names a single anomaly of this kind: `lost write`.
pub(crate) fn anomaly(kind: AnomalyKind) -> String {
    anomalies(1, kind).replacen("1 ", "", 1)
}

/// An anomaly's smallest and largest count across a run's repetitions.
#[derive(Clone, Copy)]
pub(crate) struct CountRange {
    least: u64,
    most: u64,
}

impl CountRange {
    /// Returns the range for a single run.
    pub(crate) fn new(count: u64) -> CountRange {
        CountRange { least: count, most: count }
    }

    /// Returns the smallest range that contains both.
    pub(crate) fn union(self, other: CountRange) -> CountRange {
        CountRange { least: self.least.min(other.least), most: self.most.max(other.most) }
    }

    /// Whether all repetitions had the same count.
    pub(crate) fn is_constant(self) -> bool {
        self.least == self.most
    }

    /// Formats the range: `3 lost writes`, or `3 to 57 lost writes`.
    pub(crate) fn describe(self, kind: AnomalyKind) -> String {
        let most = anomalies(self.most, kind);
        if self.is_constant() { most } else { format!("{} to {most}", units::count(self.least)) }
    }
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
    let is_known = |kind: &AnomalyKind| run.expectation.allows(&Symptom::Anomaly(*kind));
    let has_failed = run.result == RunResult::Fail && run.expectation.must_break.is_empty();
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
    let unexpected = run.gates().filter(|gate| !run.expectation.unexpected(gate).is_empty());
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

/// Formats [`faults_seen`] for a table: `2 of 3`, or `none`.
pub(crate) fn faults_cell(run: &RunRecord) -> String {
    let (seen, planned) = faults_seen(run);
    if planned == 0 { "none".to_string() } else { format!("{seen} of {planned}") }
}

/// Counts a run's skipped faults.
pub(crate) fn faults_skipped(run: &RunRecord) -> usize {
    run.faults.iter().filter(|fault| matches!(fault.effect, Effect::Skipped(_))).count()
}

/// Describes the faults that did not take effect, including the reasons if there are only a few.
pub(crate) fn missed(run: &RunRecord) -> Option<String> {
    let missed: Vec<String> = run.faults.iter().filter_map(why_missed).collect();
    match missed.len() {
        0 => None,
        1..=MISSED_MAX => Some(missed.join(", ")),
        _ => {
            let skipped = faults_skipped(run);
            Some(format!("{skipped} skipped, {} without effect", missed.len() - skipped))
        }
    }
}

/// Names a fault with the reason why it did not take effect; `None` if it did.
fn why_missed(record: &FaultRecord) -> Option<String> {
    let FaultRecord { id, kind, description, .. } = record;
    match &record.effect {
        Effect::Seen(_) => None,
        // A skipped fault has no victims, so name it by its parameters.
        Effect::Skipped(why) => {
            Some(format!("fault {} ({kind}: {description}) skipped: {why}", id.0))
        }
        Effect::None(why) => Some(format!("{} without effect: {why}", fault(record))),
    }
}

/// The maximum number of ineffective faults to list with their reasons.
const MISSED_MAX: usize = 3;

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
