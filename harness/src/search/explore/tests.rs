//! Tests the plans of a search, and what it concludes from its runs. No process is started.

use std::collections::BTreeSet;

use splitbrain_reports::record::Symptom;
use splitbrain_reports::text::{self, Style};
use splitbrain_workloads::verdict::AnomalyKind;

use super::*;
use crate::results::directory::SuiteDirectory;
use crate::store::description::Description;
use crate::suite::tests::kinds;
use crate::suite::{self, plan};

/// A target with everything that any shape needs.
fn full() -> Description {
    let mut store = Description { check: None, ..kinds().remove(0) };
    let extra = "{ run: kv, tasks: { compact: { steps: [{ POST: / }], observe: { GET: / } } } }";
    store.tasks = Description::parse(extra).unwrap().tasks;
    let watch = Description::parse("{ run: kv, http: { watch: { GET: / } } }").unwrap();
    store.http.extend(watch.http);
    store
}

fn space(kind: Description) -> Space {
    let text = format!(
        "suite: s\ntarget: {}\nruns:\n- name: a\n  workload: {{ register: {{ compare-and-sets: 0 }} }}\n",
        kind.name()
    );
    let kinds = [kind];
    let suite = suite::parse("s.yaml", &text, &kinds).unwrap_or_else(|error| panic!("{error}"));
    let plan = plan::expand(&suite, &kinds, Seed(1), None).unwrap().remove(0);
    Space::new(plan, (false, false), &kinds).unwrap()
}

fn explorer(part: &str) -> Explorer {
    Explorer::new(space(full()), (None, "*"), (Seed(7), part.parse().ok()), None).unwrap()
}

fn trial(number: u64, shape: &str, symptoms: &[Symptom]) -> Trial {
    Trial {
        number,
        name: space::name(number),
        is_rerun: false,
        shape: shape.to_string(),
        nodes: 3,
        workload: "set".to_string(),
        seconds: number as f64 * 5.0,
        result: if symptoms.is_empty() { RunResult::Pass } else { RunResult::Fail },
        why: format!("the reason of run {number}"),
        symptoms: symptoms.to_vec(),
        is_complete: true,
        election: None,
        states: Vec::new(),
        plan: String::new(),
    }
}

fn rerun(number: u64, symptoms: &[Symptom]) -> Trial {
    Trial { name: "again".to_string(), is_rerun: true, ..trial(number, "restart", symptoms) }
}

#[test]
fn every_shape_gives_valid_suites_for_fast_and_slow_elections() {
    let leaderless =
        "{ name: ring, run: kv, leaders: none, http: { read: { GET: / }, write: { PUT: / } } }";
    for shape in &shapes::load(None).unwrap() {
        let has_leader = shape.leaders.iter().all(|leaders| leaders.is_one());
        let kind = if has_leader { full() } else { Description::parse(leaderless).unwrap() };
        let space = space(kind.clone());
        for (turn, millis) in (0..).zip([200, 400, 3000]) {
            let plan = space.draw((shape, turn), (Seed(3), turn), Time::from_millis(millis), &[]);
            let plan = plan.unwrap_or_else(|error| panic!("{}: {error:?}", shape.name));
            let again =
                crate::search::from_yaml("plan.yaml", &to_yaml(&plan), std::slice::from_ref(&kind));
            assert_eq!(again.unwrap().faults.len(), plan.faults.len(), "{}", shape.name);
            assert!(space.targets().iter().any(|opened| opened.target == plan.target));
        }
    }
}

#[test]
fn the_documentation_lists_every_shape() {
    let page = include_str!("../../../../docs/exploring.md");
    for shape in &shapes::load(None).unwrap() {
        assert!(page.contains(&format!("| `{}` |", shape.name)), "{}", shape.name);
    }
}

#[test]
fn the_other_plans_wait_for_the_election_time_and_then_vary() {
    let mut search = explorer("");
    search.next_plan().unwrap();
    search.running = 1;
    assert_eq!((search.next_plan(), search.started[0].0.as_str()), (None, FAILOVER));
    search.log.trials.push(trial(1, FAILOVER, &[]));
    let plans: Vec<PlannedRun> = (0..150).map(|_| search.next_plan().unwrap()).collect();
    let sizes: BTreeSet<u16> = plans.iter().map(|plan| plan.target.nodes).collect();
    let workloads: BTreeSet<&str> = plans.iter().map(|plan| plan.workload.name()).collect();
    assert!(sizes == BTreeSet::from([3, 4, 5]) && workloads.len() >= 4, "{sizes:?} {workloads:?}");
}

#[test]
fn parts_share_no_plan() {
    let names = |part| {
        let mut search = explorer(part);
        search.log.trials.push(trial(0, FAILOVER, &[]));
        (0..4).map(|_| search.next_plan().unwrap().name).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names("1/2").replace("explored-000", ""), "1 3 5 7");
    assert_eq!(names("2/2").replace("explored-000", ""), "2 4 6 8");
}

#[test]
fn a_shape_that_never_completes_is_given_up() {
    let mut search =
        Explorer::new(space(full()), (None, "restart"), (Seed(7), None), None).unwrap();
    for number in 1..=TRIES as u64 {
        assert!(search.next_plan().is_some());
        search.log.trials.push(Trial { is_complete: false, ..trial(number, "restart", &[]) });
    }
    assert_eq!(search.next_plan(), None);
}

#[test]
fn findings_are_grouped_ranked_and_confirmed() {
    let [lost, stale] = [AnomalyKind::LostWrite, AnomalyKind::StaleRead].map(Symptom::Anomaly);
    let [late, stuck] = ["came-back", "progress"].map(|name| Symptom::Gate(name.to_string()));
    let mut log = explorer("").log;
    log.trials =
        vec![trial(1, "restart", std::slice::from_ref(&late)), rerun(1, &[]), rerun(1, &[])];
    assert!(findings::needs_rerun(&log, 1));
    log.trials.push(rerun(1, &[]));
    assert!(!findings::needs_rerun(&log, 1));
    let directory = SuiteDirectory::at(Path::new("runs/latest"));
    assert!(!findings::findings(&log, &directory)[0].counts());
    assert_eq!(outcome::report(&log, &directory, &[], None).1, RunResult::Undecided);

    log.trials.extend([
        trial(2, "paused-leader", std::slice::from_ref(&stuck)),
        rerun(2, &[stuck]),
        trial(3, "paused-leader", std::slice::from_ref(&stale)),
        rerun(3, &[]),
        trial(4, "figure-8", &[lost.clone(), stale]),
        rerun(4, std::slice::from_ref(&lost)),
        trial(5, "restart", &[lost]),
        trial(6, "restart", &[]),
    ]);
    assert!(findings::needs_rerun(&log, 3) && !findings::needs_rerun(&log, 5));
    let (report, result) = outcome::report(&log, &directory, &[], None);
    let ranked: Vec<(&str, usize, bool)> =
        report.findings.iter().map(|one| (one.kind.as_str(), one.runs, one.counts())).collect();
    let expected = [
        ("lost-write", 2, true),
        ("stale-read", 1, true),
        ("progress", 1, true),
        ("came-back", 1, false),
    ];
    assert_eq!((result, ranked), (RunResult::Fail, expected.to_vec()));
    let text = text::explore(&report, &Style::default());
    assert!(text.contains("FOUND  lost-write in 2 plans"), "{text}");
    assert!(text.contains("UNCONFIRMED  came-back in 1 plan"), "{text}");
}

#[test]
fn a_search_passes_only_if_most_of_its_plans_did() {
    let (mut log, directory) = (explorer("").log, SuiteDirectory::at(Path::new("runs/latest")));
    let mut result_after = |result| {
        log.trials.push(Trial { result, ..trial(log.trials.len() as u64 + 1, "restart", &[]) });
        outcome::report(&log, &directory, &[], None).1
    };
    assert_eq!(result_after(RunResult::Environment), RunResult::Environment);
    assert_eq!(result_after(RunResult::Pass), RunResult::Undecided);
    assert_eq!(result_after(RunResult::Pass), RunResult::Pass);
    assert_eq!(result_after(RunResult::HarnessBug), RunResult::HarnessBug);
}

#[test]
fn a_repetition_that_loses_writes_is_a_finding() {
    let (mut log, directory) = (explorer("").log, SuiteDirectory::at(Path::new("runs/latest")));
    let (late, lost) =
        (Symptom::Gate("came-back".into()), Symptom::Anomaly(AnomalyKind::LostWrite));
    log.trials = vec![trial(1, "restart", &[late]), rerun(1, &[lost])];
    let (report, result) = outcome::report(&log, &directory, &[], None);
    assert_eq!((result, report.findings[0].kind.as_str()), (RunResult::Fail, "lost-write"));
    assert!(report.findings[0].directory.ends_with("again"));
}

#[test]
fn a_starved_run_is_excused_only_by_a_repetition_that_passes() {
    let (mut log, directory) = (explorer("").log, SuiteDirectory::at(Path::new("runs/latest")));
    let late = [Symptom::Gate("came-back".into())];
    let starved = |trial| Trial { result: RunResult::Undecided, ..trial };
    log.trials = vec![trial(1, "restart", &[]), trial(2, "restart", &[])];
    log.trials.extend([starved(trial(3, "restart", &late)), starved(rerun(3, &late))]);
    assert!(findings::needs_rerun(&log, 3));
    assert_eq!(outcome::report(&log, &directory, &[], None).1, RunResult::Undecided);
    log.trials.push(rerun(3, &[]));
    assert!(!findings::needs_rerun(&log, 3));
    assert_eq!(outcome::report(&log, &directory, &[], None).1, RunResult::Pass);
}

#[test]
fn a_search_needs_a_complete_plan_of_a_selected_shape() {
    let (mut log, directory) = (explorer("").log, SuiteDirectory::at(Path::new("runs/latest")));
    log.header.shapes = "restart".to_string();
    log.trials =
        vec![trial(1, FAILOVER, &[]), Trial { is_complete: false, ..trial(2, "restart", &[]) }];
    assert_eq!(outcome::report(&log, &directory, &[], None).1, RunResult::Undecided);
    log.trials.push(trial(3, "restart", &[]));
    assert_eq!(outcome::report(&log, &directory, &[], None).1, RunResult::Pass);
}

#[test]
fn a_misspelled_fault_in_a_shape_is_an_error() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let shapes = include_str!("shapes.yaml").replacen("- disk-flip:", "- disk-flop:", 1);
    std::fs::write(&file, shapes).unwrap();
    let error = Explorer::new(space(full()), (Some(file.path()), "*"), (Seed(7), None), None).err();
    assert!(error.unwrap().to_string().contains("the shape damaged-file is wrong"));
}

#[test]
fn another_description_of_the_same_name_is_another_search() {
    let other = Description { rejoin_empty: !full().rejoin_empty, ..full() };
    assert_eq!(space(full()).fingerprint(), space(full()).fingerprint());
    assert_ne!(space(full()).fingerprint(), space(other).fingerprint());
}
