//! Tests a search's plans and its result, without starting any processes.

use std::collections::BTreeSet;

use splitbrain_history::Micros;
use splitbrain_history::testing::long_tests;
use splitbrain_record::{RunId, SuiteRecord};
use splitbrain_reports::text::Offer;
use splitbrain_results::summary;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;

use super::*;
use crate::plans::calibration::Calibration;
use crate::standard::survey::{Outcome, Outcomes};
use crate::subject::Given;
use crate::testing::{full, small, subject};
use crate::{from_yaml, to_yaml};

struct Search {
    planner: Planner,
    log: Log,
    outcomes: Outcomes,
}

impl Search {
    fn new(kind: Description, seed: u64, options: Options) -> Search {
        let subject = subject(kind, Given::default());
        let (explorer, log) = Explorer::new(subject, options, Seed(seed), None, &|_| {}).unwrap();
        Search::of(explorer, log)
    }

    fn of(explorer: Explorer<'_>, log: Log) -> Search {
        let outcomes = explorer.planner.standard.outcomes(&[]);
        Search { planner: explorer.planner, log, outcomes }
    }

    /// Returns a search whose standard tests have all passed.
    fn opened(kind: Description, seed: u64, options: Options) -> Search {
        let mut search = Search::new(kind, seed, options);
        while search.standard_test(None).is_some() {}
        search
    }

    /// Logs the next standard test as passed with the given failover time, and returns its name.
    fn standard_test(&mut self, failover: Option<Time>) -> Option<String> {
        let mut due = self.planner.standard.due(&self.outcomes, Seed(1)).tests.into_iter();
        let (test, _) = due.find(|(test, _)| !self.outcomes.contains_key(&test.plan.name()))?;

        let outcome = Outcome { failover, ..Outcome::assumed() };
        self.planner.coverage.start(&test.parts);
        self.pass(&test, Some(outcome));
        self.outcomes.insert(test.plan.name(), outcome);
        self.planner.learn(&self.outcomes);
        Some(test.plan.name())
    }

    /// Returns the next plan beyond the standard suite, and logs it as passed.
    fn step(&mut self) -> Proposal {
        let proposal = self.planner.next(&self.log, Duration::MAX).unwrap();
        self.pass(&proposal, None);
        proposal
    }

    fn pass(&mut self, proposal: &Proposal, standard: Option<Outcome>) {
        let passed = Trial::new(proposal.plan.id.clone(), RunResult::Pass, String::new());
        let trial =
            Trial { parts: proposal.parts.clone(), standard, took: Micros(5_000_000), ..passed };
        self.planner.coverage.finish(&trial);
        self.log.trials.push(trial);
    }

    fn plans(&mut self, count: usize) -> Vec<Proposal> {
        (0..count).map(|_| self.step()).collect()
    }

    fn result(&mut self, waived: &[Waiver]) -> RunResult {
        self.log.header.offer = Offer { waived: waived.to_vec(), ..self.planner.offer() };
        let (plan, discarded) = (goals::plan(&self.log), self.log.discarded(&[]));
        let empty = summary::empty(RunResult::Undecided);
        splitbrain_judge::conclude(SuiteRecord { plan, discarded, ..empty }).result
    }
}

fn with_election(millis: u32) -> Options {
    Options { election: Some(Time::from_millis(millis)), ..Options::default() }
}

fn focused_on(part: &str) -> Options {
    Options { shapes: vec![part.to_string()], ..with_election(400) }
}

#[test]
fn plans_are_valid_suites_and_use_nearly_every_part_early() {
    let mut search = Search::opened(full(), 1, with_election(400));
    let targets = search.planner.space.targets();

    for Proposal { plan, parts } in search.plans(long_tests::cases(250)) {
        let again =
            from_yaml("plan.yaml", &to_yaml(&plan), &KnownTargets::from_iter([full()])).unwrap();
        assert_eq!(again.faults, plan.faults, "{parts:?}");
        assert!(targets.iter().any(|opened| opened.target == plan.target));
    }

    // Only the full number of plans can reach that many parts.
    if long_tests::are_wanted() {
        let mut unused = search.planner.offer().parts;
        unused.retain(|part| {
            part.obstacle.is_none() && search.planner.coverage.count(&part.name, &part.name) == 0
        });
        assert!(unused.len() <= 8, "{unused:?}");
    }
}

#[test]
fn a_fault_without_effect_gets_two_other_plans() {
    let mut search = Search::opened(full(), 1, with_election(400));
    let fault = "half-open".to_string();
    let mut parts = vec![fault.clone()];
    search.planner.coverage.start(&parts);

    for is_retried in [true, true, false] {
        let passed = Trial::new(RunId::own(""), RunResult::Pass, String::new());
        search.planner.coverage.finish(&Trial { parts, is_complete: false, ..passed });

        parts = search.planner.next(&search.log, Duration::MAX).unwrap().parts;
        assert_eq!(parts.contains(&fault), is_retried, "{parts:?}");
    }
}

#[test]
fn a_recorded_run_visits_each_kind_of_event_that_its_guarantee_allows() {
    let recorded = |kind| {
        let mut search = Search::opened(kind, 1, with_election(400));
        search
            .planner
            .next_recording(0, 2, false, &search.log)
            .map(|recorded| to_yaml(&recorded.plan))
    };

    // This machine may be unable to record.
    let Some(plan) = recorded(full()) else { return };
    for part in ["stop:", "task:", "node: leader", "node: follower", "node: all", "value-size"] {
        assert!(plan.contains(part), "no {part} in {plan}");
    }

    let forgetful = small(
        "survives: kill, explore: { guarantees: [{ except: { kill of majority: no log } }] }",
    );
    assert_eq!(recorded(forgetful), None);
}

#[test]
fn a_load_that_doubles_a_plans_time_is_drawn_half_as_often() {
    let space = Search::opened(full(), 1, with_election(400)).planner.space;
    let mut coverage = super::coverage::Coverage::default();
    for (load, took, audit) in [("set", 10, 1), ("watch", 20, 11)] {
        let [took, audit] = [took, audit].map(|seconds| Micros(seconds * 1_000_000));
        let passed = Trial::new(RunId::own(""), RunResult::Pass, String::new());
        let trial = Trial { parts: vec![load.to_string()], took, audit, ..passed };
        coverage.start(&trial.parts);
        coverage.finish(&trial);
    }

    let preference = |load| coverage.preference(space.catalog.find(load).unwrap());
    assert_eq!(["set", "watch"].map(preference), [1.5, 0.75]);
}

#[test]
fn a_victim_runs_each_task_restarts_and_leads() {
    let shapes = ["fresh", "pause", "follow-up", "3-nodes"].map(String::from).into();
    let plan = Search::opened(full(), 1, Options { shapes, ..with_election(400) }).step().plan;

    let kinds: Vec<_> = plan.faults.iter().map(|planned| planned.fault.kind().name()).collect();
    assert_eq!(kinds, ["pause", "task", "kill", "partition", "partition"]);
}

/// Regression test: most such plans were refused, so the search could conclude by chance that
/// `fresh` is impossible, and blame the failover for it.
#[test]
fn a_workload_with_many_keys_goes_without_optional_snapshots() {
    let mut store = full();
    let extra = "{ run: kv, snapshots: { few-keys: true } }";
    store.launch.snapshots = Description::parse(extra).unwrap().launch.snapshots;
    let space = Search::opened(store, 1, with_election(400)).planner.space;

    let draft = |state: &str, seed: u64| {
        let names = ["composed", state, "kill", "leader", "heal", "guarantee-1", "set", "3-nodes"];
        let parts = space.catalog.named(&names.map(String::from));
        space.draft(&parts, Calibration::ASSUMED, &mut Seed(seed).stream("plan"))
    };
    for seed in 0..20 {
        assert_eq!(draft("fresh", seed).err(), None);
        assert!(draft("serving", seed).is_err());
    }
}

#[test]
fn a_slow_election_removes_no_part() {
    let mut search = Search::opened(full(), 1, with_election(12_000));
    let mut removed = search.planner.offer().parts;
    removed.retain(|part| matches!(part.obstacle, Some(splitbrain_record::Obstacle::Failover(_))));
    assert_eq!(removed, []);

    let mut missing = BTreeSet::from(["figure-8", "diverged-log", "late-responses"]);
    for _ in 0..200 {
        missing.remove(search.step().parts[0].as_str());
        if missing.is_empty() {
            return;
        }
    }
    panic!("no plan has the shapes {missing:?}");
}

#[test]
fn the_documentation_lists_every_part() {
    let page = include_str!("../../../../docs/reference/search.md");
    let catalog = Catalog::load(&subject(full(), Given::default()), None).unwrap();
    for part in
        catalog.parts.iter().filter(|part| part.dimension < splitbrain_record::Dimension::Guarantee)
    {
        assert!(page.contains(&format!("`{}`", part.name)), "{}", part.name);
    }
}

#[test]
fn the_seed_and_the_part_decide_the_plans() {
    let plans = |seed, part: &str| {
        let options = Options { part: part.parse().ok(), ..focused_on("composed") };
        let plans = Search::opened(small("nodes: 3"), seed, options).plans(3);
        plans.into_iter().map(|one| (one.plan.name(), one.parts)).unzip::<_, _, Vec<_>, Vec<_>>()
    };

    assert_eq!(plans(1, ""), plans(1, ""));
    assert_ne!(plans(1, "").1, plans(2, "").1);
    assert_eq!(plans(1, "2/2").0, ["explored-0002", "explored-0004", "explored-0006"]);
}

#[test]
fn the_failover_is_measured_by_a_kill_if_a_cut_causes_none() {
    let options = Options { shapes: vec!["composed".into()], ..Options::default() };
    let mut search = Search::new(small("nodes: 3"), 1, options);

    assert_eq!(search.standard_test(Some(Time::from_secs(6))).unwrap(), "kill");
    assert_eq!(search.standard_test(None).unwrap(), "partition");
    assert_eq!(search.standard_test(None).unwrap(), "failover-after-partition");
    assert_eq!(search.standard_test(None), None);
    assert!(search.planner.offer().failover.unwrap().contains("6s after a kill"));
    assert!(search.plans(20).iter().all(|plan| !plan.parts.contains(&"new-leader".to_string())));
    assert_eq!(search.result(&[Waiver::Machine]), RunResult::Pass);
}

#[test]
fn a_search_without_a_failover_passes_only_if_the_target_has_none() {
    let search = |keys| {
        let options = Options { election: None, ..focused_on("composed") };
        let mut search = Search::opened(small(keys), 1, options);
        assert_eq!(search.result(&[Waiver::Machine]), RunResult::Undecided, "it has only measured");

        search.plans(3);
        search.result(&[Waiver::Machine])
    };

    assert_eq!(search("nodes: 3"), RunResult::Undecided);
    assert_eq!(search("failover: none"), RunResult::Pass);
}

#[test]
fn a_search_whose_runs_cannot_start_is_an_error_until_one_does() {
    let mut search = Search::opened(small("nodes: 3"), 1, focused_on("single-fault"));
    let mut result_after = |result| {
        search.step();
        search.log.trials.last_mut().unwrap().result = result;
        search.result(&[Waiver::Machine])
    };

    assert_eq!(result_after(RunResult::Environment), RunResult::Environment);
    assert_eq!(result_after(RunResult::Pass), RunResult::Pass);
    assert_eq!(result_after(RunResult::HarnessBug), RunResult::HarnessBug);
}

#[test]
fn a_fault_without_a_conclusive_plan_is_repeated_and_prevents_a_pass() {
    let spoilers: [fn(&mut Trial); 2] =
        [|trial| trial.result = RunResult::Undecided, |trial| trial.is_complete = false];

    for spoil in spoilers {
        let mut search = Search::opened(small("nodes: 3"), 1, focused_on("single-fault"));
        search.plans(6);
        search.log.trials[5].faults.insert(splitbrain_record::FaultKind::Stall);
        search.log.trials[5].verified.faults.insert(splitbrain_record::FaultKind::Stall);
        let passed = search.log.trials[5].clone();
        let again = |number| Trial { name: format!("again-{number}"), ..passed.clone() };

        spoil(&mut search.log.trials[5]);
        search.log.trials[5].suite = Some(String::new());
        for number in 1..=REPETITIONS_MAX {
            assert_eq!(search.result(&[Waiver::Machine]), RunResult::Undecided);
            assert_eq!(inconclusive_plans(&search.log), [&passed.plan]);
            search.log.trials.push(again(number));
            spoil(search.log.trials.last_mut().unwrap());
        }
        assert!(inconclusive_plans(&search.log).is_empty());

        search.log.trials.push(again(9));
        assert_eq!(search.result(&[Waiver::Machine]), RunResult::Pass);
    }
}

#[test]
fn the_users_workload_is_not_read_as_a_template() {
    let workload = "{ commands: { run: 'ls ../..', env: { A: 1..5, B: 2R, C: $x + y } } }";
    let suite = format!("{{ suite: s, target: kv, tests: [{{ name: a, workload: {workload} }}] }}");
    let kinds = KnownTargets::from_iter([small("nodes: 3")]);
    let own = from_yaml("s.yaml", &suite, &kinds).unwrap();

    let given = Given { is_suite: true, ..Given::default() };
    let subject = Subject::new(own.clone(), given, &kinds).unwrap();
    let (explorer, log) =
        Explorer::new(subject, focused_on("kill"), Seed(1), None, &|_| {}).unwrap();

    assert_eq!(Search::of(explorer, log).step().plan.workload, own.workload);
}

#[test]
fn plans_have_the_settings_of_the_guarantee_and_none_of_its_exceptions() {
    let kind = small(
        "explore: { set: { sync: always }, guarantees: [{ nodes: [5], except: { kill: it forgets } }] }",
    );

    for Proposal { plan, .. } in Search::opened(kind.clone(), 1, with_election(400)).plans(20) {
        assert_eq!(plan.target.to_string(), "kv, 5 nodes, sync always");
        assert!(
            plan.faults
                .iter()
                .all(|planned| planned.fault.kind() != splitbrain_record::FaultKind::Kill)
        );
    }

    let given = Given { settings: ["sync".to_string()].into(), ..Given::default() };
    assert_eq!(subject(kind, given).variants[0].describe(), "kv, 5 nodes, sync never");
}

#[test]
fn plans_draw_the_settings_that_the_target_varies() {
    let kind = small("explore: { vary: { sync: [a, b] } }");

    let plans = Search::opened(kind, 1, with_election(400)).plans(12);
    let drawn: BTreeSet<String> =
        plans.iter().map(|proposal| proposal.plan.target.all_settings()["sync"].clone()).collect();
    assert_eq!(drawn, ["a", "b"].map(String::from).into());
}

#[test]
fn an_excepted_part_is_in_no_plan_and_must_exist() {
    let kind = |part: &str| {
        small(&format!("explore: {{ guarantees: [{{ skip: {{ {part}: no use }} }}] }}"))
    };

    let plans = Search::opened(kind("pause"), 1, with_election(400)).plans(40);
    assert!(plans.iter().all(|plan| !plan.parts.contains(&"pause".to_string())));

    let misspelled = subject(kind("restar"), Given::default());
    let misspelled = Explorer::new(misspelled, Options::default(), Seed(1), None, &|_| {});
    assert!(misspelled.is_err_and(|error| error.to_string().contains("got `restar`")));
}

#[test]
fn a_search_does_not_pass_with_a_guarantee_that_it_has_not_tested() {
    let kind = small("explore: { guarantees: [{ name: one }, { name: two, workloads: [bank] }] }");
    let mut search = Search::opened(kind, 1, with_election(400));

    search.plans(5);

    assert_eq!(search.result(&[Waiver::Machine]), RunResult::Undecided);
}

#[test]
fn faults_and_partitions_reach_services() {
    let kind = small("services: { locks: { run: 'locks {client}' } }");
    let options =
        Options { shapes: vec!["*service*".into(), "partition".into()], ..with_election(400) };

    let plans = Search::opened(kind, 1, options).plans(20);

    let text: String = plans.iter().map(|proposal| to_yaml(&proposal.plan)).collect();
    assert!(text.contains("peers+services") && text.contains("node: locks"), "{text}");
}

#[test]
fn a_slow_store_gets_less_load() {
    let rate =
        |micros| Calibration { latency: Micros(micros), ..Calibration::ASSUMED }.units().rate;
    assert_eq!([500, 40_000, 900_000].map(rate), [100, 50, 25]);
}

#[test]
fn a_misspelled_fault_in_a_part_is_an_error() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        "parts: { shape: [{ name: mine, faults: [{ kil: { node: n1, for: 1s } }] }] }",
    )
    .unwrap();
    let options = Options { parts_file: Some(file.path().into()), ..Options::default() };

    let error =
        Explorer::new(subject(full(), Given::default()), options, Seed(7), None, &|_| {}).err();

    assert!(error.unwrap().to_string().contains("part mine is invalid"));
}

#[test]
fn another_description_of_the_same_name_is_another_search() {
    let fingerprint = |keys| subject(small(keys), Given::default()).fingerprint("");

    assert_eq!(fingerprint("nodes: 3"), fingerprint("nodes: 3"));
    assert_ne!(fingerprint("nodes: 3"), fingerprint("nodes: 3, one-by-one: true"));
}

#[test]
fn parts_that_fit_into_no_plan_together_are_named() {
    let shapes = ["successor-knows-less", "new-leader"].map(String::from).into();
    let options = Options { shapes, ..with_election(400) };

    let search = Explorer::new(subject(full(), Given::default()), options, Seed(1), None, &|_| {});
    let error = search.map(drop).unwrap_err().to_string();
    assert!(error.contains("the shape successor-knows-less and the state new-leader"), "{error}");
}
