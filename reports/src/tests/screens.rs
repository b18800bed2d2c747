//! Snapshots of the screens that must fit an 80x24 terminal, with and without color.
//! `harness/tests/cli/terminal.rs` runs the program in such a terminal.

use splitbrain_history::operation::NodeId;
use splitbrain_judge::measure::database;
use splitbrain_record::{Check, CheckEnd, CheckName, Outcome, UserCheckRecord};

use super::golden::{golden, on_screen, without_color};
use super::samples;
use crate::text::{self, ExploreReport, Style};

fn snapshot(name: &str, verdict: &str, render: impl Fn(&Style) -> String) {
    let plain = render(&Style::default());
    // The suggested entry for `known` and its blank line may push the first lines off the screen.
    let suggestion = if plain.contains("known:") { 5 } else { 0 };
    assert!(plain.lines().count() < 24 + suggestion, "{plain}");
    assert!(super::golden::wrapped_lines(&plain).all(|line| line.chars().count() <= 80), "{plain}");
    assert!(plain.lines().last().unwrap().starts_with(verdict), "{plain}");
    golden(&format!("screen-{name}-80.txt"), &plain);

    let colored = render(&Style { color: true, ..Style::default() });
    assert_eq!(without_color(&colored), plain);
    golden(&format!("screen-{name}-80-color.txt"), &colored);
}

#[test]
fn a_pass_a_failure_and_an_undecided_run() {
    snapshot("pass", "PASS", |style| on_screen(&samples::release_gate(), 80, style));
    snapshot("fail", "FAIL", |style| on_screen(&samples::lost_write_on_raft(), 80, style));
    snapshot("undecided", "UNDECIDED", |style| {
        on_screen(&samples::partition_without_effect(), 80, style)
    });
}

#[test]
fn an_entry_for_known_is_the_same_at_every_width() {
    let sample = samples::lost_write_on_raft();
    let entry = |columns| {
        let screen = on_screen(&sample, columns, &Style::default());
        screen.lines().find(|line| line.starts_with("  - {")).unwrap().to_string()
    };

    assert!(entry(200).ends_with('}'));
    (40..200).for_each(|columns| assert_eq!(entry(columns), entry(200)));
}

#[test]
fn a_database_summary() {
    let (mut suite, details) = samples::lost_write_on_raft();
    suite.runs.truncate(1);
    suite.plan.goals.truncate(1);
    let detail = &details[&suite.runs[0].name];
    let hosts = ["a:1", "b:1", "c:1"].map(String::from).into();
    suite.database =
        Some(database::summarize(&suite.runs[0], &detail.history, &detail.events, hosts));

    golden("database.md", &crate::export::markdown::suite(&suite, &|_| None));

    let sample = (suite, details);
    snapshot("database", "FAIL", |style| on_screen(&sample, 80, style));
}

#[test]
fn a_search() {
    let report = ExploreReport {
        crash_images: None,
        version: 2,
        seed: "0x7".into(),
        part: None,
        runs: 42,
        undecided: 1,
        incomplete: 2,
        cut_short: 0,
        seconds: 120.0,
        offer: Default::default(),
        coverage: Default::default(),
        faults: [
            (splitbrain_record::FaultKind::Kill, 20),
            (splitbrain_record::FaultKind::PowerFailure, 9),
        ]
        .into(),
        workloads: [("register".into(), 30), ("set".into(), 12)].into(),
        findings: Vec::new(),
        known: Default::default(),
        remarks: Vec::new(),
        never_held: Vec::new(),
        undecided_runs: Vec::new(),
        command: Some("splitbrain explore store".into()),
        directory: "runs/20261121-095148-explore".into(),
        exit: (0, "no plan violated a guarantee".into()),
    };
    snapshot("explore", "PASS", |style| {
        text::with_width(Some(80), || text::explore_brief(&report, style))
    });
}

#[test]
fn the_users_check_leads_and_a_crash_follows_with_its_error() {
    let (mut suite, details) = samples::lost_write_on_raft();
    let run = &mut suite.runs[0];
    for name in [CheckName::NoCrash, CheckName::User("tickets".into())] {
        run.checks.push(Check::new(name, "", Outcome::broken("exit code 1")));
    }
    run.user_checks.push(UserCheckRecord {
        name: "tickets".into(),
        end: CheckEnd::Exited(1),
        output: vec!["37 sold twice".into()],
    });
    run.findings.push(splitbrain_record::Finding {
        nodes: [NodeId(1)].into(),
        message: Some("KeyError: 'term'".into()),
        ..splitbrain_record::Finding::new("no-crash".parse().unwrap(), "n1 exit code 1")
    });

    let screen = on_screen(&(suite, details), 80, &Style::default());
    let parts = ["check script tickets failed", "| 37 sold twice", "| KeyError", "writes lost"];
    assert!(parts.map(|part| screen.find(part).expect(part)).is_sorted(), "{screen}");
}

#[test]
fn the_operations_on_a_key() {
    let (suite, details) = samples::lost_write_on_raft();
    let run = &suite.runs[0];
    let report = |key| text::key_report(run, &details[&run.name].history, key, &Style::default());

    golden("key.txt", &report(run.judgements[0].anomalies[0].key.as_str()).unwrap());
    assert_eq!(report("absent"), None);
}

#[test]
fn the_story_has_all_parameters_of_a_fault() {
    let (mut suite, details) = samples::lost_write_on_raft();
    let fault = &mut suite.runs[0].faults[0];
    fault.kind = splitbrain_record::FaultKind::Delay;
    fault.parameters = vec!["outbound".into(), "200ms".into()];

    let screen = on_screen(&(suite, details), 120, &Style::default());
    assert!(screen.contains("on the leader n1 (outbound, 200ms)"), "{screen}");
}
