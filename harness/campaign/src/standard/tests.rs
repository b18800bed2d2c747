//! Tests which standard tests a store gets, without starting any processes.

use splitbrain_history::Micros;
use splitbrain_history::operation::Capability;
use splitbrain_record::{
    FaultId, FaultKind, FaultRecord, Obstacle, Resources, RunResult, SuitePlan, Use,
};
use splitbrain_runner::suite;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;

use super::*;
use crate::subject::Given;
use crate::testing::{full, passed_run, small, subject};

const UNUSED: Resources = Resources {
    peer_links: Use::Unused,
    connections: Use::Unused,
    disks: Use::Unused,
    wall_clock: Use::Unused,
    mapped_files: Use::Unused,
};

fn standard(target: Description) -> StandardSuite {
    StandardSuite::new(subject(target, Given::default()), &[], 1, None).unwrap()
}

/// Returns the survey once the baseline, the kill and the partition have ended, as far as given.
fn after(target: Description, outcomes: &[Outcome]) -> Survey {
    let suite = standard(target);
    let outcomes = suite.names().into_iter().zip(outcomes.iter().copied()).collect();
    suite.surveys(&outcomes).remove(0)
}

/// Returns the plans that are due before any run has ended.
fn first_plans(suite: &StandardSuite) -> Vec<PlannedRun> {
    suite.due(&suite.outcomes(&[]), Seed(0)).tests.into_iter().map(|(test, _)| test.plan).collect()
}

fn passed(resources: Resources) -> Outcome {
    Outcome { failover: Some(Time::from_secs(2)), resources, ..Outcome::assumed() }
}

fn faults(survey: &Survey, test: &str) -> String {
    let test = survey.tests.iter().find(|other| other.run.name == test).unwrap();
    suite::write(&test.run.steps, &[])
}

fn not_applicable(survey: &Survey) -> Vec<&str> {
    let untested = survey.scope.untested.iter();
    let exempt = untested.filter(|test| matches!(test.obstacle, Obstacle::NotApplicable(_)));
    exempt.map(|test| test.name.as_str()).collect()
}

#[test]
fn tests_wait_for_the_measurements_and_follow_the_failover_time() {
    let outcomes = [passed(Resources::default()); 3];
    let survey = |ended| after(small("nodes: 3"), &outcomes[..ended]);

    assert_eq!(survey(0).scope.tests, ["nothing-breaks"]);
    let planned: Vec<String> = survey(2).tests.into_iter().map(|test| test.run.name).collect();
    assert_eq!(planned, ["nothing-breaks", "kill", "partition"]);
    assert!(faults(&survey(3), "pause").contains("for: 5s"));
}

#[test]
fn a_run_for_crash_images_knows_its_test_and_so_the_bugs_listed_for_it() {
    let suite = standard(small("nodes: 3"));
    let template = list::TESTS.iter().find(|test| test.name == "crash-images").unwrap();
    let test = suite.ids().find(|test| test.name == template.name).unwrap();

    let images = suite.image_plans(&test, template, &suite.space.subject.variants[0]).remove(0);

    assert_eq!(images.subject.variants[0].base.id.test, test);
}

#[test]
fn without_a_failover_faults_follow_the_slowest_convergence() {
    let converged =
        |secs| Outcome { convergence: Some(Time::from_secs(secs)), ..Outcome::assumed() };

    let survey = after(small("nodes: 3"), &[converged(1), converged(4), converged(2)]);

    assert!(faults(&survey, "one-way-partition").contains("for: 9s"));
}

#[test]
fn the_tests_stay_within_a_rate_limit_that_the_baseline_hit() {
    let outcomes = [Outcome { rate_limit: Some(30), ..Outcome::assumed() }; 3];

    let survey = after(small("nodes: 3"), &outcomes);

    let rates = survey.tests[1..].iter().map(|test| test.run.rate.unwrap().per_second().unwrap());
    assert_eq!(rates.max(), Some(30));
}

#[test]
fn nothing_follows_a_baseline_that_did_not_pass() {
    for result in [RunResult::Fail, RunResult::Undecided] {
        let scope = after(small("nodes: 3"), &[Outcome { result, ..Outcome::assumed() }]).scope;

        assert_eq!(scope.tests, ["nothing-breaks"]);
        assert_eq!(scope.stopped_by, Some(result));
    }
}

#[test]
fn an_unused_resource_never_exempts_a_store_from_kills_partitions_or_power_failures() {
    let survey = after(small("nodes: 3"), &[passed(UNUSED); 3]);

    assert_eq!(not_applicable(&survey), ["interrupted-catch-up", "clock-skew", "disk-errors"]);
}

#[test]
fn nodes_that_only_talk_to_services_get_no_faults_that_need_traffic_between_them() {
    let resources = Resources { connections: Use::Used, ..UNUSED };
    let survey = after(small("nodes: 3"), &[passed(resources); 3]);

    assert!(not_applicable(&survey).contains(&"interrupted-catch-up"));
    let broken_links = faults(&survey, "broken-links");
    assert!(broken_links.contains("reset") && !broken_links.contains("packet"), "{broken_links}");
}

#[test]
fn a_clock_is_tested_if_a_failover_read_it_or_we_could_not_tell() {
    for wall_clock in [Use::Used, Use::Unknown] {
        let failover = passed(Resources { wall_clock, ..UNUSED });
        let survey = after(small("nodes: 3"), &[passed(UNUSED), passed(UNUSED), failover]);

        assert_eq!(not_applicable(&survey), ["interrupted-catch-up", "disk-errors"]);
    }
}

#[test]
fn an_exception_removes_only_the_steps_that_it_names() {
    let target = small("explore: { guarantees: [{ except: { kill of leader: it forgets } }] }");
    let survey = after(target, &[passed(Resources::default()); 3]);

    let catch_up = faults(&survey, "catch-up");
    assert!(
        catch_up.contains("node: follower") && !catch_up.contains("node: leader"),
        "{catch_up}"
    );
    let listed = survey.scope.untested.iter().find(|test| test.name == "catch-up").unwrap();
    assert!(listed.is_partial && listed.obstacle.why().contains("it forgets"));
}

#[test]
fn each_node_is_hit_if_the_leader_is_unknown() {
    let mut target = small("nodes: 3");
    target.status.leader = None;

    let partitions = faults(&after(target, &[Outcome::assumed()]), "partition");

    assert!(["n1", "n2", "n3"].iter().all(|node| partitions.contains(node)), "{partitions}");
}

fn owes_a_failover(survey: &Survey) -> bool {
    survey.scope.untested.iter().any(|test| matches!(test.obstacle, Obstacle::Failover(_)))
}

#[test]
fn a_store_that_fails_over_in_one_way_must_do_so_in_the_other() {
    let (seen, missed) = (passed(Resources::default()), Outcome::assumed());
    for (outcomes, cause) in [([seen, missed, seen], "kill"), ([seen, seen, missed], "partition")] {
        let survey = after(small("nodes: 3"), &outcomes);

        let last = &survey.tests.last().unwrap().run;
        assert_eq!((&last.name, last.progress), (&format!("failover-after-{cause}"), true));
        assert!(owes_a_failover(&survey));
    }
}

#[test]
fn the_walk_leaves_out_the_crashes_that_a_store_does_not_survive() {
    let walk = |keys| faults(&after(small(keys), &[passed(Resources::default()); 3]), "walk");

    assert!(walk("nodes: 3").contains("kill"));
    assert!(!walk("survives: nothing").contains("kill"));
}

#[test]
fn only_the_target_can_excuse_a_missing_failover() {
    let survey = |keys| after(small(keys), &[Outcome::assumed(); 3]);

    assert!(owes_a_failover(&survey("nodes: 3")));
    assert!(!owes_a_failover(&survey("failover: none")));

    let manual = survey("failover: operator, promote: { POST: / }");
    assert!(!owes_a_failover(&manual) && !faults(&manual, "kill").contains("other-leader"));
    assert!(faults(&manual, "manual-failover").contains("partition"));
}

#[test]
fn without_a_status_only_a_kill_shows_that_a_store_fails_over() {
    let mut target = small("nodes: 3");
    target.status.leader = None;
    let stopped = Outcome { went_on: false, ..Outcome::assumed() };

    let survey = after(target, &[Outcome::assumed(), stopped, Outcome::assumed()]);

    assert!(owes_a_failover(&survey) && survey.tests.iter().all(|test| !test.run.progress));
}

#[test]
fn a_lease_outlasts_a_restart() {
    let survey = after(rich(), &[Outcome { startup: Micros(3_000_000), ..Outcome::assumed() }]);

    let kill = &survey.tests[1].run;
    assert!(kill.alongside.iter().any(|workload| workload.describe().contains("of 8000 ms")));
    assert!(faults(&survey, "kill").contains("node: all"));
}

/// Returns the built-in store's target, with a task and without its list of workloads.
fn rich() -> Description {
    let target = include_str!("../../../../workloads/stores/builtin/target.yaml");
    let mut target = Description::parse(target).unwrap();
    target.general.check = None;
    target.general.switches = Some(vec!["snapshot-entries".to_string()]);
    target.general.explore.guarantees.clear();
    target.admin.tasks = full().admin.tasks;
    target
}

/// Returns the survey for a store whose measurements have all passed.
fn complete(target: Description) -> Survey {
    after(target, &[passed(Resources::default()); 3])
}

#[test]
fn whatever_a_target_declares_is_used_under_faults() {
    let declared = rich().capabilities();

    let survey = complete(rich());

    // The audit, the lock and the set use these without needing them, and a transaction is a batch too.
    let implied = [
        Capability::LocalRead,
        Capability::LockToken,
        Capability::List,
        Capability::AtomicList,
        Capability::Batch,
    ];
    for capability in declared.into_iter().filter(|declared| !implied.contains(declared)) {
        assert!(survey.coverage.uses(capability), "{capability}");
    }

    let mut settings = survey.tests.iter().filter_map(|test| test.run.target.as_ref());
    assert!(settings.any(|target| target.all_settings().contains_key("value-size")));
}

#[test]
fn workloads_that_cannot_run_together_take_turns() {
    let survey = complete(rich());

    let tests_with = |name: &str| {
        let runs = survey.tests[1..].iter().map(|test| &test.run);
        let workloads = runs.flat_map(|run| run.alongside.iter().chain([&run.workload]));
        workloads.filter(|workload| workload.name() == name).count()
    };
    for name in ["register", "deletes", "append", "idempotent-retry", "lock"] {
        assert!(tests_with(name) > 2, "{name}");
    }
}

#[test]
fn what_a_target_lacks_is_listed_with_its_key() {
    let untested = complete(small("nodes: 3")).scope.untested;

    let why = |name| untested.iter().find(|test| test.name == name).unwrap().obstacle.why();
    assert!(why("idempotent-retry").contains("`once` for idempotent-retry"));
    assert!(why("deletes").contains("`http.delete`"));
    assert!(why("large-values").contains("`value-size`"));
    assert!(why("installing a snapshot").contains("`snapshots`"));
}

#[test]
fn every_transition_is_disturbed_in_every_way() {
    let survey = complete(rich());

    let ways = ["", "-crash", "-partition", "-restart"].map(|way| format!("transitions{way}"));

    // A new member, a removal, a snapshot and one task. A learner is hit twice, and the load is held
    // for a fault at a write.
    let aimed = [4, 4, 2, 3];
    for (name, expected) in ways.iter().zip([[2, 2, 1, 1], aimed, aimed, [4, 4, 3, 3]]) {
        let test = survey.tests.iter().find(|test| test.run.name == *name);
        let test = test.unwrap_or_else(|| panic!("{name}: {:?}", survey.scope.untested));
        let faults: Vec<usize> = test.run.steps.iter().map(|step| step.faults.len()).collect();
        assert_eq!(faults, expected, "{name}");
    }
    assert!(faults(&survey, "transitions-crash").contains("became-voter"));
}

fn why_untested<'a>(survey: &'a Survey, name: &str) -> Option<&'a str> {
    Some(survey.scope.untested.iter().find(|test| test.name == name)?.obstacle.why())
}

#[test]
fn a_fault_that_may_have_missed_its_transition_is_listed() {
    const TEST: &str = "transitions-crash";
    assert_eq!(why_untested(&complete(rich()), TEST), None);

    let in_memory =
        after(rich(), &[passed(Resources { disks: Use::Unused, ..Resources::default() }); 3]);
    assert!(why_untested(&in_memory, TEST).unwrap().contains("40 ms"));

    let suite = standard(rich());
    let missed = Outcome { skipped_a_fault: true, ..passed(Resources::default()) };
    let outcomes = suite.names().into_iter().map(|name| (name, missed)).collect();
    let survey = suite.surveys(&outcomes).remove(0);
    assert!(why_untested(&survey, TEST).unwrap().contains("skipped fault"));
}

#[test]
fn the_tests_that_need_more_nodes_are_listed() {
    let survey = complete(small("nodes: 1"));

    assert_eq!(why_untested(&survey, "walk"), Some("needs at least 3 nodes"));
    for test in ["interrupted-catch-up", "catch-up"] {
        assert_eq!(why_untested(&survey, test), Some("needs at least 2 nodes"), "{test}");
    }
    let untested = &survey.scope.untested;
    assert!(untested.iter().all(|test| !test.obstacle.why().contains("`n2`")), "{untested:?}");
    assert_eq!(why_untested(&survey, "mixed-versions"), None);
}

#[test]
fn a_store_without_transitions_has_no_tests_for_them() {
    let scope = complete(small("nodes: 3")).scope;

    assert!(scope.tests.iter().all(|name| !name.starts_with("transitions")), "{:?}", scope.tests);
}

#[test]
fn the_printed_suite_is_an_ordinary_suite() {
    let preview = standard(full()).preview("mine");

    let text = suite::write(&preview, &[]);
    let parsed = suite::parse("mine.yaml", &text, &KnownTargets::from_iter([full()])).unwrap();

    assert!(!parsed.has_standard_tests());
    assert_eq!(parsed.tests, preview.tests);
}

#[test]
fn the_documentation_lists_every_test() {
    let page = include_str!("../../../../docs/reference/standard-suite.md");
    for test in TESTS.iter() {
        // A test for each process appears under an example's name, such as `db-outage`.
        let before = if test.for_each.is_some() { "-" } else { "| `" };
        assert!(page.contains(&format!("{before}{}` |", test.name)), "{}", test.name);
    }
}

#[test]
fn the_parts_share_the_measurements_and_divide_the_other_tests() {
    let part = |number| {
        let subject = subject(small("nodes: 3"), Given::default());
        StandardSuite::new(subject, &[], 1, Some(Part { number, of: 2 })).unwrap()
    };
    let parts = [part(1), part(2)];

    for name in parts[0].names() {
        let is_measurement = TESTS.iter().any(|test| test.name == name && test.measures.is_some());
        let owners = parts
            .iter()
            .filter(|part| part.selection.is_in_part(&part.space.subject, &name))
            .count();
        assert_eq!(owners, if is_measurement { 2 } else { 1 }, "{name}");
    }
}

#[test]
fn guarantees_for_the_same_cluster_share_their_runs_and_keep_their_levels() {
    let suite = |nodes: u16| {
        let first = "{ nodes: [3], workloads: [register] }";
        let second =
            format!("{{ nodes: [{nodes}], workloads: [append], consistency: serializable }}");
        let keys = format!("explore: {{ guarantees: [{first}, {second}] }}");
        let mut target = full();
        target.general.explore = small(&keys).general.explore;
        standard(target)
    };
    assert_eq!(first_plans(&suite(5)).len(), 2);

    let [baseline] = &first_plans(&suite(3))[..] else { panic!("expected one baseline") };
    let level = |plan: &PlannedRun| (plan.workload.name(), plan.consistency);
    let levels: Vec<_> = baseline.by_workload().iter().map(level).collect();
    assert_eq!(levels, [("register", None), ("append", "serializable".parse().ok())]);
}

#[test]
fn only_a_workload_with_parameters_replaces_the_form_that_the_suite_chose() {
    let baseline = |workload: &str| {
        let keys = format!("explore: {{ guarantees: [{{ workloads: [{workload}] }}] }}");
        let mut target = full();
        target.general.explore = small(&keys).general.explore;
        first_plans(&standard(target))[0].workload.describe()
    };

    assert_eq!(baseline("{ append: { elements: 7 } }"), "append, lists of up to 7 elements");
    assert_eq!(
        baseline("append"),
        "append, lists of up to 10 elements, transactions of up to 4 steps"
    );
}

#[test]
fn a_shared_mapping_rules_out_images_if_the_store_only_survives_kills() {
    let mapped = [passed(Resources { mapped_files: Use::Used, ..Resources::default() })];
    let survey = after(small("survives: kill"), &mapped);

    let images = survey.scope.untested.iter().find(|test| test.name == "crash-images").unwrap();
    assert!(images.obstacle.why().contains("shared mapping"));
}

/// Returns a suite that selects `only`, and has reused this outcome for each measuring test.
fn reusing(only: &str, repeat: u32, outcome: Option<Outcome>) -> StandardSuite {
    let subject = subject(small("nodes: 3"), Given::default());
    let mut suite = StandardSuite::new(subject, &[only.to_string()], repeat, None).unwrap();
    let measuring = suite.names().into_iter().take(3);
    suite.reused = measuring.filter_map(|test| Some((test, outcome?))).collect();
    suite
}

fn due_names(suite: &StandardSuite) -> Vec<String> {
    first_plans(suite).iter().map(PlannedRun::name).collect()
}

#[test]
fn only_the_selected_tests_are_repeated_and_reused_measurements_do_not_run() {
    assert_eq!(due_names(&reusing("pause", 2, None)), ["nothing-breaks"]);
    assert_eq!(due_names(&reusing("nothing-breaks", 2, None)).len(), 2);

    let measured = Some(passed(Resources::UNKNOWN));
    assert_eq!(due_names(&reusing("pause", 2, measured)), ["pause-1", "pause-2"]);
}

#[test]
fn we_measure_again_if_a_reused_measurement_rules_out_a_selected_test() {
    let old = Some(passed(Resources { wall_clock: Use::Unused, ..Resources::UNKNOWN }));

    assert!(reusing("pause", 1, old).take_doubtful(&[]).is_none());

    let mut suite = reusing("clock-skew", 1, old);
    assert!(due_names(&suite).is_empty());
    assert!(suite.take_doubtful(&[]).is_some());
    assert_eq!(due_names(&suite), ["nothing-breaks"]);
}

#[test]
fn a_measurement_has_proved_wrong_if_it_changes_a_plan_beyond_noise() {
    let suite = reusing("pause", 1, Some(passed(Resources::UNKNOWN)));
    let misled = |seconds| {
        let mut now = suite.reused.clone();
        now.values_mut().for_each(|outcome| outcome.failover = Some(Time::from_secs(seconds)));
        suite.misled_tests(&suite.reused, &now)
    };

    assert!(misled(3).is_empty());
    assert_eq!(misled(5), ["pause"]);
}

/// Returns the tests that a seed draws for a store with these keys, after the measuring ones.
fn drawn(keys: &str, seed: u64) -> Survey {
    let mut target = small(keys);
    target.launch.run = Description::parse("run: kv {sync} {cache}").unwrap().launch.run;
    target.general.set.insert("cache".to_string(), target.general.set["sync"].clone());
    let suite = standard(target).with_seed(Seed(seed));
    let outcomes = suite.names().into_iter().zip([passed(Resources::default()); 3]).collect();
    suite.surveys(&outcomes).remove(0)
}

fn size(test: &ReadyTest) -> u16 {
    test.run.target.as_ref().unwrap().nodes
}

#[test]
fn one_suite_has_every_pair_of_the_listed_values() {
    for seed in 0..3 {
        let survey = drawn("explore: { vary: { sync: [a, b, c], cache: [small, large] } }", seed);

        let pair = |test: &ReadyTest| {
            let mut settings = test.run.target.as_ref()?.all_settings();
            settings.remove("sync").zip(settings.remove("cache"))
        };
        let pairs: BTreeSet<_> = survey.tests[3..].iter().filter_map(pair).collect();
        assert_eq!(pairs.len(), 6, "{pairs:?}");
    }
}

#[test]
fn a_value_is_listed_unless_a_test_that_ran_has_drawn_it() {
    let suite = standard(small("explore: { vary: { sync: [a, b] } }")).with_seed(Seed(1));
    let listed = |tests: &[&str]| {
        let ids = suite.ids().filter(|test| tests.contains(&test.name.as_str()));
        let finished: Vec<_> = ids.map(|test| passed_run(RunId::new(test))).collect();
        let mut plan = SuitePlan::default();
        suite.conclude(&finished, &[], &[], &mut plan);
        plan.standard[0].untested.iter().filter(|test| test.name.starts_with("sync=")).count()
    };

    assert_eq!(listed(&["nothing-breaks", "kill", "partition"]), 2);
    assert_eq!(listed(&["nothing-breaks", "kill", "partition", "pause"]), 1);
}

#[test]
fn a_stored_draw_outlives_its_line_in_vary_but_not_its_size() {
    let with = |draw: &str| {
        let draws = [("pause".to_string(), serde_json::from_str(draw).unwrap())].into();
        standard(small("nodes: 3")).with_draws(draws)
    };

    let suite = with(r#"{ "set": { "sync": "a" } }"#).unwrap().with_seed(Seed(1));
    let outcomes = suite.names().into_iter().zip([passed(Resources::default()); 3]).collect();
    let (pause, _) = suite
        .due(&outcomes, Seed(1))
        .tests
        .into_iter()
        .find(|(it, _)| it.plan.name() == "pause")
        .unwrap();
    assert_eq!(pause.plan.target.all_settings()["sync"], "a");
    assert!(with(r#"{ "nodes": 5 }"#).is_err());
}

#[test]
fn the_walk_has_five_nodes_if_the_target_lists_them_and_the_measurements_never_do() {
    let listed = drawn("explore: { guarantees: [nodes: [3, 5]] }", 1);
    let walk = listed.tests.iter().find(|test| test.run.name == "walk").unwrap();
    assert_eq!((size(walk), walk.configuration.draw.nodes), (5, Some(5)));
    assert!(listed.tests[..3].iter().all(|test| size(test) == 3));

    let unlisted = drawn("about: kv", 1);
    assert!(unlisted.tests.iter().all(|test| size(test) == 3));
    assert!(why_untested(&unlisted, "5 nodes").unwrap().contains("nodes: [3, 5]"));
}

#[test]
fn a_guarantee_never_runs_at_a_size_that_it_excludes() {
    let target = small("explore: { guarantees: [{ name: alone, nodes: [1] }, { nodes: [5, 3] }] }");
    let given = Given { settings: ["nodes".to_string()].into(), ..Given::default() };

    let suite = StandardSuite::new(subject(target, given), &[], 1, None).unwrap();

    assert_eq!(first_plans(&suite).len(), 1);
    assert!(suite.untestable().iter().any(|untested| untested.name == "the guarantee alone"));
}

#[test]
fn the_seed_decides_the_walk() {
    let walk = |seed| faults(&drawn("nodes: 3", seed), "walk");

    assert_eq!(walk(1), walk(1));
    assert_ne!(walk(1), walk(2));
}

#[test]
fn a_walk_that_a_failure_ended_early_is_tried_again_without_the_last_kind_of_fault() {
    let mut suite = standard(small("nodes: 3")).with_seed(Seed(1));
    suite.reused = suite.names().into_iter().zip([passed(Resources::default()); 3]).collect();
    let walk = RunId::new(suite.ids().find(|test| test.name == "walk").unwrap());

    let rests = |result, prevented| {
        let pending = |id| FaultRecord::pending(FaultId(id), FaultKind::Kill);
        let begun = FaultRecord { in_force: Some(Micros(1)), ..pending(0) };
        let faults = std::iter::once(begun).chain((1..=prevented).map(pending)).collect();
        suite.rests(&[RunRecord { result, faults, ..passed_run(walk.clone()) }], Seed(1))
    };
    assert!(rests(RunResult::Pass, 20).is_empty());
    assert!(rests(RunResult::Fail, 2).is_empty());

    let (rest, _) = rests(RunResult::Fail, 20).remove(0);
    let kinds: Vec<_> = rest.plan.faults.iter().map(|planned| planned.fault.kind()).collect();
    assert_eq!(rest.plan.name(), "walk-rest");
    assert!(
        kinds.contains(&FaultKind::Partition) && !kinds.contains(&FaultKind::Kill),
        "{kinds:?}"
    );
}

#[test]
fn only_nodes_that_know_each_other_by_name_change_their_addresses() {
    let moves = |peers: &str| {
        let mut target = small("nodes: 3");
        target.launch.run =
            Description::parse(&format!("run: 'kv {{sync}} {{peer}} {peers}'")).unwrap().launch.run;
        let scope = complete(target).scope;
        let untested = scope.untested.iter().map(|test| &test.name);
        scope.tests.iter().chain(untested).any(|name| name == "new-address")
    };

    assert!(moves("{others.node}:{others.peer.port}"));
    assert!(!moves("{others.node}:{others.dial}"));
    assert!(!moves("{all.node}:{all.peer.port} {advertised}"));
}

#[test]
fn every_test_in_the_order_by_value_exists() {
    for cost in list::BY_VALUE.iter() {
        assert!(TESTS.iter().any(|test| test.name == cost.test), "{}", cost.test);
    }
}
