//! The FINDINGS section: which settings lost what under which fault, and which prevented it.
//!
//! ```text
//! settings       fault                found           prevented by
//! profile=async  partition of leader  31 lost writes  profile=raft
//! ```
//!
//! Each canary gets a row, which compares it with its control. With `--set`, each test gets a row
//! instead, which compares it with its *alternatives*: the runs that repeated it with safer settings.

use std::borrow::Cow;

use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_record::{
    FaultKind, Purpose, RunRecord, RunResult, SuiteRecord, TargetRecord, units,
};

use super::scenarios;
use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::layout::words;

/// The faults that every operator must expect. With `--set`, we name those that no run injected.
const COMMON_FAULTS: [FaultKind; 4] =
    [FaultKind::Kill, FaultKind::Pause, FaultKind::Partition, FaultKind::PowerFailure];

/// Returns whether `run` only tried an alternative to the user's settings.
pub(crate) fn is_alternative(suite: &SuiteRecord, run: &RunRecord) -> bool {
    let has_tests = suite.runs.iter().any(|run| run.purpose == Purpose::Test);
    suite.has_answer && has_tests && run.purpose != Purpose::Test
}

/// Returns the suite without its alternatives.
pub(crate) fn without_alternatives(suite: &SuiteRecord) -> Cow<'_, SuiteRecord> {
    let mut own = Cow::Borrowed(suite);
    for alternative in suite.runs.iter().filter(|run| is_alternative(suite, run)) {
        let SuiteRecord { runs, plan, .. } = own.to_mut();
        runs.retain(|run| run.name != alternative.name);
        plan.goals.retain(|goal| goal.name != alternative.name);
    }
    own
}

/// Whether the findings are a passing suite's main result. This is the case if the suite has only
/// canaries, or if a canary shows what the store does with its default settings. Other canaries
/// only test the checkers.
pub(crate) fn come_first(suite: &SuiteRecord) -> bool {
    let has_tests = suite.runs.iter().any(|run| run.purpose == Purpose::Test);
    let mut canaries = suite.runs.iter().filter(|run| run.purpose == Purpose::Canary);
    canaries.any(|canary| !has_tests || differs_only_by_defaults(suite, canary))
}

/// Whether a canary uses the default value for every setting that its control changes.
fn differs_only_by_defaults(suite: &SuiteRecord, canary: &RunRecord) -> bool {
    let Some(control) = words::controls(suite, canary).pop() else { return false };
    let differing = words::differing(&control.target, &canary.target);
    differing.iter().all(|(name, _)| canary.target.defaults.contains(*name))
}

/// Adds the table, if the suite has canaries or ran with `--set`.
pub(crate) fn section(doc: &mut Document, suite: &SuiteRecord) {
    let purpose = if suite.has_answer { Purpose::Test } else { Purpose::Canary };
    let mut runs: Vec<_> = suite.runs.iter().filter(|run| run.purpose == purpose).collect();
    runs.retain(|run| run.result != RunResult::Environment);
    let Some(first) = runs.first() else { return };

    let common = common_target(suite, &runs);
    let store = common.as_ref().map_or("each store".to_string(), words::target_in_full);
    let caption = if suite.has_answer {
        format!("what {store} lost under each fault")
    } else {
        format!("the expected failures of {store}")
    };
    doc.heading("FINDINGS", &caption);
    let header = ["settings", "fault", "found", "prevented by"];
    doc.table(Table::new(&header, rows(suite, &runs, common.as_ref())));

    if suite.has_answer {
        caveats(doc, suite, &runs);
    } else {
        doc.command(
            "  to see one: ",
            &format!("splitbrain report {}", words::directory(suite, first)),
        );
    }
}

/// Returns the store with the settings that all `runs` and their controls share, or `None` if there
/// are several stores.
fn common_target(suite: &SuiteRecord, runs: &[&RunRecord]) -> Option<TargetRecord> {
    let mut common = words::target_as_given(suite, runs[0]);
    let controls = runs.iter().flat_map(|run| words::controls(suite, run));
    for RunRecord { target, .. } in runs.iter().copied().chain(controls) {
        if target.name != common.name {
            return None;
        }
        common.settings.retain(|name, value| target.settings.get(name) == Some(value));
        // Reports don't mention the usual number of nodes.
        if target.nodes != common.nodes {
            common.nodes = TargetRecord::USUAL_NODES;
        }
    }
    Some(common)
}

/// Returns a row for each run. Repetitions that differ only in their counts share a row.
fn rows(
    suite: &SuiteRecord,
    runs: &[&RunRecord],
    title: Option<&TargetRecord>,
) -> Vec<Vec<String>> {
    let cells = |run: &RunRecord, found: String| {
        let controls = words::controls(suite, run);
        let control = controls.last().map(|control| &control.target);
        let settings = settings(&words::target_as_given(suite, run), control, title);
        vec![settings, faults(run), found, prevented_by(run, &controls)]
    };

    let mut groups: Vec<(_, Vec<&RunRecord>)> = Vec::new();
    for run in runs {
        let key = (cells(run, other_findings(run).join(", ")), anomalies(run));
        match groups.iter_mut().find(|(other, _)| *other == key) {
            Some((_, repetitions)) => repetitions.push(run),
            None => groups.push((key, vec![run])),
        }
    }
    groups.iter().map(|(_, repetitions)| cells(repetitions[0], found(repetitions))).collect()
}

/// Formats what a run's repetitions found.
fn found(repetitions: &[&RunRecord]) -> String {
    let kinds = anomalies(repetitions[0]).into_iter();
    let counts = kinds.map(|kind| words::count_range(repetitions, kind));
    counts.chain(other_findings(repetitions[0])).collect::<Vec<_>>().join(", ")
}

/// Returns the kinds of anomaly to list, starting with lost writes. For a canary, we leave out the
/// unexpected kinds, which are mostly consequences.
fn anomalies(run: &RunRecord) -> Vec<AnomalyKind> {
    let mut kinds: Vec<_> = words::found(&run.judgements).into_keys().collect();
    if let Some(expected) = run.expect.anomaly() {
        kinds.retain(|kind| [AnomalyKind::LostWrite, expected].contains(kind));
    }
    kinds.sort_by_key(|kind| *kind != AnomalyKind::LostWrite);
    kinds
}

/// Returns what a run found besides its [`anomalies`]. Only a run that passed may look clean.
fn other_findings(run: &RunRecord) -> Vec<String> {
    let mut findings: Vec<_> = words::failed_check(run).into_iter().collect();
    if findings.is_empty() && anomalies(run).is_empty() {
        findings.push(match run.result {
            RunResult::Pass => words::finding(run),
            RunResult::Fail => run.why.clone(),
            _ => "not measured".to_string(),
        });
    }

    // The consistency level may allow this, but an operator still wants to know.
    let conflicts = run.judgements.iter().find_map(Judgement::discarded_writes);
    if conflicts.is_some_and(|writes| writes.discarded > 0) && run.purpose == Purpose::Test {
        findings.push("but writes lost conflicts".to_string());
    }
    findings
}

/// Formats the "settings" cell for a run's `target`. We first list the settings that differ from its
/// `control`, and then its other changed settings, unless the table's title already names them.
///
/// `title` holds the store and settings in that title. It is `None` if the table has several
/// stores, in which case each row names its own store.
fn settings(
    target: &TargetRecord,
    control: Option<&TargetRecord>,
    title: Option<&TargetRecord>,
) -> String {
    let mut named = Vec::new();
    if title.is_none() {
        named.push(target.name.clone());
    }
    if let Some(control) = control {
        named.push(words::contrast(target, control));
    }

    // Skip settings that differ from the control, since `contrast` just named them.
    for (name, value) in target.changed() {
        let is_in_title = title.is_some_and(|title| title.settings.get(name) == Some(value));
        let differs_from_control =
            control.is_some_and(|control| control.settings.get(name) != Some(value));
        if !is_in_title && !differs_from_control {
            named.push(format!("{name}={value}"));
        }
    }

    // Treat the node count like a setting.
    let is_in_title = title.is_some_and(|title| title.nodes == target.nodes);
    let differs_from_control = control.is_some_and(|control| control.nodes != target.nodes);
    if let Some(nodes) = target.unusual_nodes()
        && !is_in_title
        && !differs_from_control
    {
        named.push(units::counted(nodes.into(), "node"));
    }
    if named.is_empty() { "as above".to_string() } else { named.join(", ") }
}

/// Names a run's only fault, or the kinds of fault if it had several.
fn faults(run: &RunRecord) -> String {
    let injected: Vec<_> = run.faults.iter().filter(|fault| fault.in_force.is_some()).collect();
    if let [only] = injected[..] {
        return words::fault_in_short(only);
    }

    let mut kinds: Vec<&str> = injected.iter().map(|fault| fault.kind.name()).collect();
    kinds.sort_unstable();
    kinds.dedup();
    if kinds.is_empty() { "none".to_string() } else { kinds.join(", ") }
}

/// Formats each control's settings, and says so if they did not help.
fn prevented_by(run: &RunRecord, controls: &[&RunRecord]) -> String {
    let mut tried = Vec::new();
    for control in controls {
        let settings = words::contrast(&control.target, &run.target);
        tried.push(match control.result {
            _ if is_clean(control) => settings,
            RunResult::Pass | RunResult::Fail => {
                format!("not {settings} ({})", words::finding(control))
            }
            _ => format!("perhaps {settings} (undecided)"),
        });
    }
    if tried.is_empty() { "-".to_string() } else { tried.join("; ") }
}

/// Returns whether a run passed without any anomalies, not even known bugs.
fn is_clean(run: &RunRecord) -> bool {
    run.result == RunResult::Pass && run.verdict != Verdict::Fail
}

/// Says what a run with `--set` did not test, and where the settings are known to fail.
fn caveats(doc: &mut Document, suite: &SuiteRecord, tests: &[&RunRecord]) {
    let untested: Vec<_> =
        COMMON_FAULTS.into_iter().filter_map(|kind| untested(kind, tests)).collect();
    if !untested.is_empty() {
        doc.item("  not measured: ", &untested.join(", "));
    }

    for test in tests {
        for other in words::controls(suite, test).into_iter().filter(|other| is_clean(other)) {
            doc.items(
                "  not safe: ",
                scenarios::objections(&suite.scenarios, &test.target, &other.target),
            );
        }
    }
    scenarios::left_out(doc, &suite.scenarios, &tests[0].target);
}

/// Names a fault kind if no run injected it, or never at the leader. A fault at a follower says
/// little about the same fault at the leader.
fn untested(kind: FaultKind, runs: &[&RunRecord]) -> Option<String> {
    let faults = runs.iter().flat_map(|run| &run.faults);
    let same_kind: Vec<_> = faults.filter(|fault| fault.kind == kind).collect();
    if same_kind.is_empty() {
        return Some(kind.noun().to_string());
    }

    let has_leader = runs.iter().any(|run| run.leaders.is_one() && run.target.nodes > 1);
    let spared_leader = same_kind.iter().all(|fault| fault.leaders.is_empty());
    (has_leader && spared_leader).then(|| format!("{} of leader", kind.noun()))
}

/// Names the settings that made a failed test pass, for the test's story.
pub(crate) fn remedy(suite: &SuiteRecord, run: &RunRecord) -> Option<String> {
    let mut controls = words::controls(suite, run).into_iter();
    let other = controls.find(|other| is_alternative(suite, other) && is_clean(other))?;

    // Keep the options together, so that they can be copied.
    let mut options = Vec::new();
    let mut phrases = Vec::new();
    for (name, value) in words::differing(&run.target, &other.target) {
        match value {
            Some(value) => options.push(format!("--set {name}={}", words::quoted(value))),
            None => phrases.push(format!("without {name}")),
        }
    }
    if !options.is_empty() {
        phrases.insert(0, format!("with {}", options.join(" ")));
    }

    let is_safe = scenarios::objections(&suite.scenarios, &run.target, &other.target).is_empty();
    let caveat = if is_safe { "" } else { ", but that setting is known to fail other tests" };
    Some(format!("This test had no anomalies {}{caveat}.", phrases.join(" ")))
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
        let mut doc = Document::default();
        section(&mut doc, suite);
        doc.lines().join(" ").split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_an_alternative_that_passed_is_recommended() {
        let mut suite = failed();
        assert!(
            text(&suite).contains("wait=0 partition of leader 31 lost writes"),
            "{}",
            text(&suite)
        );
        assert!(!text(&suite).contains("perhaps"), "{}", text(&suite));
        assert_eq!(
            remedy(&suite, &suite.runs[0]).unwrap(),
            "This test had no anomalies with --set wait=1."
        );
        assert_eq!(without_alternatives(&suite).runs.len(), 1);

        suite.runs[1].result = RunResult::Undecided;
        assert!(text(&suite).contains("perhaps wait=1"), "{}", text(&suite));
        assert_eq!(remedy(&suite, &suite.runs[0]), None);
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

        assert!(text.contains("not safe: wait=1 in more, breaks-1"), "{text}");
        assert!(text.contains("known to fail: wait=0 in more, breaks-0"), "{text}");
        assert!(text.contains("more: breaks-0, breaks-1, breaks-2"), "{text}");
        assert!(!text.contains("wait=2"), "{text}");
    }

    #[test]
    fn the_title_names_a_given_setting_that_has_its_default_value() {
        let mut suite = failed();
        suite.runs.truncate(1);
        suite.runs[0].target.defaults.insert("wait".to_string());
        assert!(!text(&suite).contains("wait=0"), "{}", text(&suite));
        suite.given_settings = vec!["wait".to_string()];
        assert!(text(&suite).contains("store (wait=0) lost"), "{}", text(&suite));
    }

    #[test]
    fn only_a_run_that_passed_looks_clean() {
        let mut run = release_gate().0.runs.remove(0);
        assert_eq!(found(&[&run]), "no anomalies");
        run.result = RunResult::Undecided;
        assert_eq!(found(&[&run]), "not measured");
        (run.result, run.why) = (RunResult::Fail, "n1 crashed".into());
        assert_eq!(found(&[&run]), "n1 crashed");
    }

    #[test]
    fn a_fault_that_no_run_injects_is_not_measured() {
        let expected = "not measured: kill, pause, power failure";
        assert!(text(&failed()).contains(expected), "{}", text(&failed()));
        assert_eq!(text(&SuiteRecord { has_answer: false, ..failed() }), "");
    }
}
