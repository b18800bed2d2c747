//! The LOSSES section, which opens the report for `run SUITE --set ...`. It shows what the store
//! lost under each fault with the user's settings, and which other settings lost nothing.
//!
//! For example, if a test loses writes with `--set wait=0` and passes when repeated with `wait=1`,
//! the table shows the lost writes, and a note says `no anomalies with --set wait=1`.
//!
//! We always show anomalies that were found. We only show a zero if a checker that could have found
//! the anomaly reached a verdict, in a run with enough evidence. Everything else is "not measured".

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::Micros;
use splitbrain_history::level::Level;
use splitbrain_history::operation::OpKind;
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_record::{
    CheckName, FaultRecord, Outcome, Purpose, RunRecord, RunResult, SuiteRecord, TargetRecord,
    units,
};

use super::scenarios;
use crate::text::layout::{table, words};
use splitbrain_record::FaultKind;

const NOT_MEASURED: &str = "not measured";

/// The `also found` column's index. The table is wide, so we drop this column if it is empty.
const ALSO_FOUND: usize = 3;

/// The faults that every operator must expect. They get a row even if no run injects them.
const COMMON_FAULTS: [FaultKind; 4] =
    [FaultKind::Kill, FaultKind::Pause, FaultKind::Partition, FaultKind::PowerFailure];

/// The checkers that find lost writes in workloads where `lost-write` doesn't apply.
const FIND_LOSSES: [&str; 4] = ["queue", "counter", "log", "jobs"];

/// We only compare latencies if other programs used at most this share of CPU time. On a busier
/// machine, latencies mostly reflect waiting for a CPU.
const BACKGROUND_CPU_MAX: f64 = 0.5;

/// Returns the suite without the runs that only tried alternatives to the user's settings.
pub(crate) fn without_alternatives(suite: &SuiteRecord) -> Cow<'_, SuiteRecord> {
    let mut own = Cow::Borrowed(suite);
    if suite.has_answer && suite.runs.iter().any(|run| run.purpose == Purpose::Test) {
        let SuiteRecord { runs, plan, .. } = own.to_mut();
        let alternatives: Vec<_> =
            runs.extract_if(.., |run| run.purpose != Purpose::Test).collect();
        plan.goals.retain(|goal| alternatives.iter().all(|run| run.name != goal.name));
    }
    own
}

/// Renders the table and its notes, starting with an empty line. Empty without `--set`.
pub(crate) fn section(suite: &SuiteRecord) -> Vec<String> {
    let runs: Vec<&RunRecord> =
        suite.runs.iter().filter(|run| run.purpose == Purpose::Test).collect();
    if !suite.has_answer || runs.iter().all(|run| run.result == RunResult::Environment) {
        return Vec::new();
    }

    let common = words::common_target(&runs[0].target, &runs);
    let store = store_with_settings(&common, &suite.given_settings);
    let mut lines = table::paragraph("LOSSES  ", &format!("what {store} lost under each fault"));
    lines.extend(loss_table(&runs, &common));

    lines.extend(runs.iter().flat_map(|run| prevention(suite, run)));
    lines.extend(scenarios::left_out(&suite.scenarios, &runs[0].target));
    lines
}

/// Renders a row for each run, and for each common fault that no run tested.
fn loss_table(runs: &[&RunRecord], common: &TargetRecord) -> Vec<String> {
    let mut header =
        vec!["fault", "lost writes", "stale reads", "also found", "writes stopped", "run"];
    let mut rows: Vec<Vec<String>> = runs.iter().map(|run| row(run, common)).collect();
    for fault in COMMON_FAULTS.into_iter().filter_map(|kind| untested(kind, runs)) {
        let cells = [fault.as_str(), NOT_MEASURED, NOT_MEASURED, "-", NOT_MEASURED, "-"];
        rows.push(cells.map(str::to_string).into());
    }

    if rows.iter().all(|row| row[ALSO_FOUND] == "-") {
        table::remove_column(&mut header, &mut rows, ALSO_FOUND);
    }

    let mut lines = table::folded(&header, &rows);
    if rows.iter().flatten().any(|cell| cell == NOT_MEASURED) {
        let why = "no run has this fault, its workload cannot show this, or it has too little \
                   evidence.";
        lines.extend(table::wrapped(&format!("  {NOT_MEASURED}: "), why));
    }
    lines
}

fn row(run: &RunRecord, common: &TargetRecord) -> Vec<String> {
    vec![
        format!("{}{}", faults(run), own_settings(&run.target, common)),
        lost_writes(run),
        stale_reads(run),
        also_found(run),
        writes_stopped(run),
        run.name.clone(),
    ]
}

/// Names a fault kind if no run injected it, or never at the leader. A fault at a follower says
/// little about the same fault at the leader.
fn untested(kind: FaultKind, runs: &[&RunRecord]) -> Option<String> {
    let faults = runs.iter().flat_map(|run| &run.faults);
    let same_kind: Vec<&FaultRecord> = faults.filter(|fault| fault.kind == kind).collect();
    if same_kind.is_empty() {
        return Some(kind.noun().to_string());
    }

    let has_leader = runs.iter().any(|run| run.leaders.is_one() && run.target.nodes > 1);
    let spared_leader = same_kind.iter().all(|fault| fault.leaders.is_empty());
    (has_leader && spared_leader).then(|| format!("{} of leader", kind.noun()))
}

/// Names the store with its non-default settings. Settings `given` with `--set` are always named:
/// `redis with appendonly no (the default)`.
fn store_with_settings(target: &TargetRecord, given: &[String]) -> String {
    let is_given = |name: &str| given.iter().any(|given| given == name);
    let mut settings = Vec::new();
    if target.unusual_nodes().is_some() || is_given("nodes") {
        settings.push(units::counted(target.nodes.into(), "node"));
    }
    // Skip the profile, since it is part of the store's name below.
    for (name, value) in target.settings.iter().filter(|(name, _)| *name != "profile") {
        if !target.defaults.contains(name) {
            settings.push(format!("{name} {value}"));
        } else if is_given(name) {
            settings.push(format!("{name} {value} (the default)"));
        }
    }

    // If a given setting is missing from the record, it was set to an empty value, which we don't
    // record.
    let empty =
        given.iter().filter(|name| *name != "nodes" && !target.settings.contains_key(*name));
    settings.extend(empty.map(|name| format!("no {name}")));

    let store = words::target(target);
    if !settings.is_empty() {
        format!("{store} with {}", words::row(&settings))
    } else if !target.settings.contains_key("profile") {
        format!("{store} with its default settings")
    } else {
        // The store's name already includes the profile.
        store
    }
}

/// Formats the details about a run's target that the title leaves out: ` (with lwt true)`.
fn own_settings(target: &TargetRecord, common: &TargetRecord) -> String {
    let unshared = target.changed().filter(|(name, _)| !common.settings.contains_key(*name));
    let mut own: Vec<String> = unshared.map(|(name, value)| format!("{name} {value}")).collect();
    if target.nodes != common.nodes {
        own.push(units::counted(target.nodes.into(), "node"));
    }
    if target.name != common.name {
        own.push(target.name.clone());
    }

    if own.is_empty() { String::new() } else { format!(" (with {})", words::row(&own)) }
}

/// Names a run's first fault with its victims, and the other faults by kind: `kill of leader,
/// promote`.
pub(crate) fn faults(run: &RunRecord) -> String {
    let mut names = Vec::new();
    let mut named_kinds = BTreeSet::new();
    for (index, fault) in run.faults.iter().enumerate() {
        let is_new_kind = named_kinds.insert(fault.kind);
        if index == 0 {
            names.push(fault_with_victims(fault, run.target.nodes));
        } else if is_new_kind {
            names.push(fault.kind.noun().to_string());
        }
    }

    // Mention the backup, since the run's stale reads may come from the restored copy.
    if let Some(backup) = run.check(&CheckName::Backup) {
        names.push(backup.name.to_string());
    }

    if names.is_empty() { "no fault".to_string() } else { names.join(", ") }
}

/// Formats a fault with its victims: `kill of leader`, `power failure of all nodes`.
fn fault_with_victims(fault: &FaultRecord, cluster_size: u16) -> String {
    let name = fault.kind.noun().to_string();
    let nodes = fault.victims.iter().filter(|node| !fault.sidecars.contains_key(node)).count();
    if nodes > 1 && nodes == usize::from(cluster_size) {
        return format!("{name} of all nodes");
    }
    words::fault_in_short(fault)
}

/// Returns whether the run tested enough that finding no anomaly means something.
pub(crate) fn is_conclusive(run: &RunRecord) -> bool {
    matches!(run.result, RunResult::Pass | RunResult::Fail)
        && run.live_check.stopped.is_none()
        && !run.evidence().any(|evidence| evidence.outcome.is_unknown())
}

fn count(run: &RunRecord, kind: AnomalyKind) -> u64 {
    words::distinct(&run.judgements)
        .iter()
        .find(|(own, _)| *own == kind)
        .map_or(0, |(_, count)| *count)
}

fn has_passed(run: &RunRecord, is_checker: impl Fn(&str) -> bool) -> bool {
    run.judgements
        .iter()
        .any(|judgement| judgement.verdict == Verdict::Pass && is_checker(&judgement.checker))
}

fn is_strongest(checker: &str) -> bool {
    checker.parse().is_ok_and(Level::is_strongest)
}

/// Formats the lost writes, out of all writes whose loss the checkers would have noticed.
fn lost_writes(run: &RunRecord) -> String {
    let lost = count(run, AnomalyKind::LostWrite);
    let acknowledged = lost_write_counter(run, "acknowledged");
    let cell = if lost == 0 {
        none_lost(run, acknowledged)
    } else if lost > acknowledged {
        units::count(lost)
    } else {
        format!("{} of {}", units::count(lost), units::count(acknowledged))
    };

    match discarded_writes(run) {
        0 => cell,
        discarded => format!("{cell}, but {} lost a conflict", units::count(discarded)),
    }
}

/// Formats the cell for a run that found no lost writes. This is only a zero if the run proves it.
fn none_lost(run: &RunRecord, acknowledged: u64) -> String {
    if !is_conclusive(run) {
        return NOT_MEASURED.to_string();
    }

    // Don't count overwritten writes, since they may have been lost before they were overwritten.
    let overwritten = lost_write_counter(run, "superseded");
    let judged = acknowledged.saturating_sub(overwritten + lost_write_counter(run, "unjudged"));

    if judged > 0 {
        format!("0 of {}", units::count(judged))
    } else if has_passed(run, |checker| FIND_LOSSES.contains(&checker)) {
        "0".to_string()
    } else {
        NOT_MEASURED.to_string()
    }
}

/// Returns a counter from the `lost-write` checker, or 0 if that checker was undecided.
fn lost_write_counter(run: &RunRecord, name: &str) -> u64 {
    let checker = AnomalyKind::LostWrite.name();
    match run.judgements.iter().find(|judgement| judgement.checker == checker) {
        Some(judgement) if judgement.verdict != Verdict::Unknown => {
            judgement.counts.get(name).copied().unwrap_or(0)
        }
        _ => 0,
    }
}

/// Counts the acknowledged writes that the store discarded in conflicts, as its consistency level
/// allows.
pub(crate) fn discarded_writes(run: &RunRecord) -> u64 {
    let discarded = run.judgements.iter().find_map(Judgement::discarded_writes);
    discarded.map_or(0, |writes| writes.discarded)
}

/// Formats the stale reads, out of all successful reads in the load.
fn stale_reads(run: &RunRecord) -> String {
    use OpKind::{List, Read, ReadGuarded, ReadList};
    let is_read = |kind| matches!(kind, Read | List | ReadList | ReadGuarded);
    let reads: u64 =
        run.operations.iter().filter(|stats| is_read(stats.kind)).map(|stats| stats.ok).sum();

    let is_checked = has_passed(run, |checker| is_strongest(checker) || checker == "regular");
    match count(run, AnomalyKind::StaleRead) {
        0 if reads > 0 && is_checked && is_conclusive(run) => {
            format!("0 of {}", units::count(reads))
        }
        0 => NOT_MEASURED.to_string(),
        stale => units::count(stale),
    }
}

/// Formats the anomalies that don't have their own column. If a run failed without any anomaly, we
/// name the broken gates instead, so that no failed run looks clean.
fn also_found(run: &RunRecord) -> String {
    let mut found = words::found(&run.judgements);
    if found.is_empty() && run.result == RunResult::Fail {
        let broken = words::gate_names(run, Outcome::is_broken);
        if broken.is_empty() {
            return run.why.clone();
        }
        let gates: Vec<String> = broken.iter().map(|name| format!("gate {name}")).collect();
        return format!("{} broken", words::row(&gates));
    }

    found.retain(|kind, _| !matches!(kind, AnomalyKind::LostWrite | AnomalyKind::StaleRead));
    if found.is_empty() { "-".to_string() } else { words::all(&found) }
}

/// Formats the longest time in which no node accepted a write.
fn writes_stopped(run: &RunRecord) -> String {
    let had_outage = run.unavailability.is_some_and(|outage| outage.at_least > Micros(0));
    if !had_outage && !run.faults.iter().all(FaultRecord::took_effect) {
        return NOT_MEASURED.to_string();
    }
    words::outage(run.unavailability)
}

/// Returns the median latency for the most frequent kind of successful write. Returns `None` unless
/// we know that the machine had CPU to spare.
pub(crate) fn write_latency(run: &RunRecord) -> Option<Micros> {
    let was_idle = run.background_cpu.is_some_and(|share| share <= BACKGROUND_CPU_MAX);
    if !was_idle {
        return None;
    }

    let writes = run.operations.iter().filter(|stats| is_write(stats.kind));
    writes.max_by_key(|stats| stats.ok)?.p50
}

fn is_write(kind: OpKind) -> bool {
    use OpKind::{Add, Append, Enqueue, Increment, Send, Transaction, Write};
    matches!(kind, Write | Add | Append | Increment | Enqueue | Send | Transaction)
        || matches!(kind, OpKind::WriteSiblings | OpKind::WriteGuarded)
}

/// Returns the runs that repeated `run` with other settings.
pub(crate) fn alternatives<'s>(suite: &'s SuiteRecord, run: &RunRecord) -> Vec<&'s RunRecord> {
    let purpose = Purpose::Control { of: run.name.clone() };
    suite.runs.iter().filter(|other| other.purpose == purpose).collect()
}

/// Returns whether a run passed without any anomalies, not even known bugs.
pub(crate) fn is_clean(run: &RunRecord) -> bool {
    run.result == RunResult::Pass && run.verdict == Verdict::Pass
}

/// Renders all anomalies in a run, and the results from its *alternatives*: the runs that repeated
/// it with other settings, under the same faults.
fn prevention(suite: &SuiteRecord, run: &RunRecord) -> Vec<String> {
    let found: BTreeMap<_, _> = words::distinct(&run.judgements).into_iter().collect();
    if found.is_empty() {
        return Vec::new();
    }
    let mut lines = table::paragraph(&format!("  {}: ", run.name), &words::all(&found));

    let alternatives = alternatives(suite, run);
    for other in &alternatives {
        lines.extend(table::wrapped("    ", &alternative_result(run, other)));
        if is_clean(other) {
            // These settings prevent every anomaly in this run. Warn if a suite that ships with the
            // store shows that any of them is unsafe, and say what they cost.
            lines.extend(scenarios::objections(&suite.scenarios, &run.target, &other.target));
            lines.extend(table::wrapped("      ", &cost(run, other)));
        }
    }

    if alternatives.is_empty() {
        lines.push("    no other settings were tried".to_string());
    } else if !alternatives.iter().any(|other| is_clean(other)) {
        lines.push("    no run has shown a setting that prevents this".to_string());
    }
    lines
}

/// Renders the settings that made a failed test pass, for the test's story.
pub(crate) fn remedies(suite: &SuiteRecord, run: &RunRecord) -> Vec<String> {
    let Some(other) =
        alternatives(suite, run).into_iter().find(|other| suite.has_answer && is_clean(other))
    else {
        return Vec::new();
    };

    let is_safe = scenarios::objections(&suite.scenarios, &run.target, &other.target).is_empty();
    let caveat = if is_safe { "" } else { ", but that setting is known to fail other tests" };
    table::wrapped("  ", &format!("This test had {}{caveat}.", alternative_result(run, other)))
}

/// Says what `other` found, and how its settings differ from `run`: `no anomalies with --set wait=1`.
fn alternative_result(run: &RunRecord, other: &RunRecord) -> String {
    let mut phrases = Vec::new();
    for (name, value) in words::differing(&run.target, &other.target) {
        phrases.push(match value {
            Some(value) => format!("with --set {name}={}", words::quoted(value)),
            None => format!("without {name}"),
        });
    }
    // Only the first phrase keeps its `with`, so that the options can be copied together.
    let changes = phrases.join(" ").replace(" with --set", " --set");

    if is_clean(other) {
        format!("no anomalies {changes}")
    } else if other.verdict == Verdict::Fail {
        format!("still {} {changes}", words::finding(other))
    } else {
        format!("undecided {changes}: {}", other.why)
    }
}

/// Describes the write latency and the outage with `other`'s settings.
fn cost(run: &RunRecord, other: &RunRecord) -> String {
    let mut text = match (write_latency(run), write_latency(other)) {
        (Some(before), Some(after)) => {
            format!(
                "median write: {} instead of {}",
                units::duration(after),
                units::duration(before)
            )
        }
        _ => format!("median write: {NOT_MEASURED}, it needs an idle machine"),
    };
    if !other.faults.is_empty() {
        text.push_str(&format!("; writes stopped: {}", writes_stopped(other)));
    }
    text
}

#[cfg(test)]
mod tests {
    use splitbrain_record::{Scenario, Weakness};

    use super::*;
    use crate::tests::samples::release_gate;

    /// Returns a suite like `--set` produces: a run that lost writes, and its passing alternative.
    fn failed() -> SuiteRecord {
        let (mut suite, _) = release_gate();
        suite.runs.retain(|run| matches!(run.purpose, Purpose::Canary | Purpose::Control { .. }));
        suite.runs.truncate(2);
        suite.has_answer = true;
        (suite.runs[0].purpose, suite.runs[0].result) = (Purpose::Test, RunResult::Fail);
        for (run, wait) in suite.runs.iter_mut().zip(["0", "1"]) {
            run.target.settings = [("wait".to_string(), wait.to_string())].into();
        }
        suite
    }

    fn text(suite: &SuiteRecord) -> String {
        section(suite).join(" ").split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_an_alternative_that_passed_is_recommended() {
        let mut suite = failed();
        assert!(text(&suite).contains("no anomalies with --set wait=1"), "{}", text(&suite));
        assert_eq!(without_alternatives(&suite).runs.len(), 1);
        suite.runs[1].result = RunResult::Undecided;
        assert!(!text(&suite).contains("no anomalies with"), "{}", text(&suite));
        assert!(text(&suite).contains("no run has shown a setting"), "{}", text(&suite));
    }

    #[test]
    fn a_setting_that_another_scenario_breaks_is_not_called_safe() {
        let breaks = |value: &str| Scenario {
            suite: "more".into(),
            run: format!("breaks-{value}"),
            is_left_out: true,
            weakness: Some(Weakness {
                anomaly: AnomalyKind::LostWrite,
                setting: "wait".into(),
                value: value.into(),
            }),
        };
        let text = text(&SuiteRecord { scenarios: ["0", "1", "2"].map(breaks).into(), ..failed() });

        assert!(text.contains("wait=1 but not safe: wait=1 in more, breaks-1"), "{text}");
        assert!(text.contains("known to fail: wait=0 in more, breaks-0"), "{text}");
        assert!(text.contains("more: breaks-0, breaks-1, breaks-2"), "{text}");
        assert!(!text.contains("wait=2"), "{text}");
    }

    #[test]
    fn latencies_are_compared_only_on_an_idle_machine() {
        for (share, is_compared) in [(Some(0.1), true), (Some(0.9), false), (None, false)] {
            let mut suite = failed();
            suite.runs[0].background_cpu = Some(0.1);
            suite.runs[1].background_cpu = share;
            assert_eq!(text(&suite).contains(" instead of "), is_compared, "{}", text(&suite));
        }
    }

    #[test]
    fn the_title_names_a_given_setting_that_has_its_default_value() {
        let mut suite = failed();
        suite.runs[0].target.defaults.insert("wait".to_string());
        assert!(text(&suite).contains("store with its default settings lost"), "{}", text(&suite));
        suite.given_settings = vec!["wait".to_string(), "nodes".to_string()];
        let title = "store with 3 nodes and wait 0 (the default) lost";
        assert!(text(&suite).contains(title), "{}", text(&suite));
    }

    #[test]
    fn a_run_that_failed_only_a_gate_does_not_look_clean() {
        let mut suite = SuiteRecord { has_answer: true, ..release_gate().0 };
        suite.runs.truncate(1);
        assert!(!text(&suite).contains("also found"), "{}", text(&suite));
        suite.runs[0].result = RunResult::Fail;
        suite.runs[0].checks[0].outcome = Outcome::broken("");
        assert!(text(&suite).contains("also found"), "{}", text(&suite));
        assert_eq!(
            also_found(&suite.runs[0]),
            format!("gate {} broken", suite.runs[0].checks[0].name)
        );
    }

    #[test]
    fn a_fault_that_no_run_injects_is_not_measured() {
        assert!(text(&failed()).contains("power failure not measured"), "{}", text(&failed()));
        assert_eq!(text(&SuiteRecord { has_answer: false, ..failed() }), "");
    }

    #[test]
    fn a_zero_needs_evidence_and_a_checker_that_decided() {
        let passed = release_gate().0.runs.remove(0);
        let cells = |run: &RunRecord| [lost_writes(run), stale_reads(run)];
        assert!(cells(&passed).iter().all(|cell| cell.starts_with("0 of ")), "{passed:#?}");
        let mut weak = passed.clone();
        weak.result = RunResult::Fail;
        weak.checks[3].outcome =
            Outcome::Unknown(splitbrain_record::Cause::TooLittleLoad, String::new());
        assert_eq!(cells(&weak), [NOT_MEASURED; 2]);
        let mut undecided = passed.clone();
        undecided.judgements.iter_mut().for_each(|one| one.verdict = Verdict::Unknown);
        assert_eq!(cells(&undecided), [NOT_MEASURED; 2]);
        let mut only_writes = passed;
        only_writes.operations.retain(|of| of.kind == OpKind::Write);
        assert_eq!(stale_reads(&only_writes), NOT_MEASURED);
    }
}
