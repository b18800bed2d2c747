//! Runs the standard suite on random stores, and checks three rules after each command:
//!
//! 1. The target fixes what a suite must verify. No measurement lowers that.
//! 2. Nothing that was planned disappears: it ran, or is listed as not tested, or rules out a pass.
//! 3. A test is a stored value: its failure stays until the same draw passes, and a rerun gets that draw.
//!
//! We compare the results with what the store is like, and with the plans that the machine was given.

use std::collections::BTreeSet;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests;
use splitbrain_record::Draw;
use splitbrain_record::RunResult::{self, Fail, Pass, Undecided};
use splitbrain_runner::suite::plan::PlannedRun;

use super::machine::{Script, Started};
use super::project::{Args, Done, Project, check};
use crate::standard::list::TESTS;

/// The tests that every store here owes, besides its baseline. We skip the others, to save time.
const OWED: [&str; 5] = ["kill", "partition", "pause", "one-way-partition", "split-vote"];

/// What is wrong with a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    Nothing,
    /// No node takes over in the tests whose names end like this.
    KeepsLeader(&'static str),
    RecoversSlowly,
    /// `pause` loses writes on a larger cluster.
    LosesOnMoreNodes,
    /// `pause` loses writes in the mode `b`.
    LosesInOneMode,
}

const FLAWS: [Flaw; 7] = [
    Flaw::LosesOnMoreNodes,
    Flaw::KeepsLeader("kill"),
    Flaw::KeepsLeader("partition"),
    Flaw::KeepsLeader(""),
    Flaw::RecoversSlowly,
    Flaw::LosesInOneMode,
    Flaw::Nothing,
];

#[derive(Clone, Debug)]
struct Store {
    flaw: Flaw,
    has_fixed_leader: bool,
    /// The first guarantee's sizes, if it lists any.
    sizes: &'static [u16],
    has_second_guarantee: bool,
    has_known_loss: bool,
}

impl Store {
    /// The first stores have each flaw once, with nothing that excuses it.
    fn draw(number: usize, random: &mut Stream) -> Store {
        let mut excuse = |chance| number >= FLAWS.len() && random.random_bool(chance);
        let (has_fixed_leader, has_known_loss) = (excuse(0.3), excuse(0.4));
        let flaw = FLAWS[number % FLAWS.len()];
        let lists_sizes = flaw == Flaw::LosesOnMoreNodes || random.random();
        Store {
            flaw,
            has_fixed_leader,
            sizes: if lists_sizes { &[3, 4, 5] } else { &[] },
            has_second_guarantee: flaw == Flaw::Nothing || random.random_bool(0.2),
            has_known_loss,
        }
    }

    fn project(&self, modes: &str) -> Project {
        let is_kept = |name: &str| OWED.contains(&name) || name.starts_with("failover-");
        let skipped = TESTS[1..].iter().map(|test| &test.name).filter(|name| !is_kept(name));
        let skipped: BTreeSet<String> = skipped.map(|name| format!("{name}: no time")).collect();

        let when = |is_so: bool, keys| if is_so { keys } else { "" };
        let mut project = Project::new(&[]);
        project.suite_keys = format!(
            "consistency: sequential, skip: {{ {} }}, {}",
            Vec::from_iter(skipped).join(", "),
            when(self.has_known_loss, "known: [{ symptoms: lost-write, issue: it loses }],"),
        );
        project.target_keys = format!(
            "status: {{ driver: status }}, leader: /leader, {} \
             explore: {{ vary: {{ mode: [{modes}] }}, guarantees: [{{ name: first, nodes: {:?} }}, {}] }},",
            when(self.has_fixed_leader, "failover: none,"),
            self.sizes,
            when(self.has_second_guarantee, "{ name: second, set: { mode: c } }"),
        );
        project
    }

    fn behave(&self, plan: &PlannedRun) -> Script {
        let test = plan.id.test.name.as_str();
        match self.flaw {
            Flaw::KeepsLeader(cause) if !self.has_fixed_leader && test.ends_with(cause) => {
                if plan.progress { Script::Stalls } else { Script::KeepsLeader }
            }
            Flaw::RecoversSlowly if test == "one-way-partition" => Script::RecoversSlowly,
            Flaw::LosesOnMoreNodes if test == "pause" && plan.target.nodes > 3 => Script::Fails,
            Flaw::LosesInOneMode if test == "pause" && mode(plan) == "b" => Script::Fails,
            _ => Script::Passes,
        }
    }

    fn guarantees(&self) -> Vec<Option<&'static str>> {
        if self.has_second_guarantee { vec![Some("first"), Some("second")] } else { vec![None] }
    }

    fn assert_owed(&self, args: &Args, done: &Done) {
        for Started { id, plan, .. } in &done.started {
            let is_first = id.test.guarantee.as_deref() != Some("second");
            let is_listed = is_first && self.sizes.contains(&plan.target.nodes);
            assert!(is_listed || plan.target.nodes == 3, "rule 1, the size of {id}: {self:?}");
        }

        let expected = match self.flaw {
            Flaw::KeepsLeader(_) if self.has_fixed_leader => Pass,
            Flaw::KeepsLeader("") => Undecided,
            Flaw::KeepsLeader(_) => Fail,
            _ if done.started.iter().any(|run| self.fails(run)) => Fail,
            _ if done.started.iter().any(|run| run.script == Script::RecoversSlowly) => Undecided,
            _ => Pass,
        };
        let results = (done.result(), check(&done.directory));
        assert_eq!(results, (expected, expected), "rule 1: {self:?}, {args:?}: {}", done.reason());
    }

    fn assert_nothing_disappeared(&self, done: &Done) {
        let plan = &done.summary.as_ref().unwrap().plan;
        for guarantee in self.guarantees() {
            let scope = plan.standard.iter().find(|scope| scope.guarantee.as_deref() == guarantee);
            let scope = scope.unwrap_or_else(|| panic!("rule 2, {guarantee:?}: {self:?}"));
            let mut accounted: BTreeSet<String> =
                scope.untested.iter().map(|it| it.name.clone()).collect();

            let prefix = guarantee.map(|name| format!("{name}.")).unwrap_or_default();
            let left_out = plan.over_budget.iter().filter_map(|it| it.name.strip_prefix(&prefix));
            accounted.extend(left_out.map(String::from));
            for Started { id, plan, .. } in &done.started {
                if id.test.guarantee.as_deref() == guarantee {
                    let size = format!("{} nodes", plan.target.nodes);
                    accounted.extend([id.test.name.clone(), size, format!("mode={}", mode(plan))]);
                }
            }

            let mut planned = [&OWED[..], &["5 nodes"]].concat();
            if guarantee != Some("second") {
                planned.extend(["mode=a", "mode=b"]);
                planned.extend(self.sizes.contains(&4).then_some("4 nodes"));
            }
            planned.retain(|name| !accounted.contains(*name));
            assert!(planned.is_empty(), "rule 2, {planned:?} disappeared: {self:?}");
        }
    }

    fn fails(&self, run: &Started) -> bool {
        run.script == Script::Fails && !self.has_known_loss
    }
}

fn mode(plan: &PlannedRun) -> String {
    plan.target.all_settings().remove("mode").unwrap_or_default()
}

/// Returns what a test has drawn, as its plan shows it, apart from the mode.
fn load(plan: &PlannedRun) -> String {
    format!("{}: {} nodes, {}/s, {}", plan.id, plan.target.nodes, plan.rate, plan.timeout)
}

/// Runs whole suites with several seeds, and then reruns the failures. Returns the results.
fn exercise(store: &Store, random: &mut Stream) -> BTreeSet<RunResult> {
    let project = store.project("a, b");
    let standard = Args { standard: true, ..Args::default() };
    let depends_on_draw = matches!(store.flaw, Flaw::LosesOnMoreNodes | Flaw::LosesInOneMode);

    let mut results = BTreeSet::new();
    let mut failing: Vec<PlannedRun> = Vec::new();
    for round in 0..if depends_on_draw { 12 } else { 2 } {
        let budget = *[None, None, Some(1)].choose(random).unwrap();
        let args = Args {
            seed: random.random(),
            budget: budget.filter(|_| round > 0),
            ..standard.clone()
        };
        let done = project.run_plans(&args, |plan| store.behave(plan)).unwrap();
        store.assert_owed(&args, &done);
        store.assert_nothing_disappeared(&done);
        results.insert(done.result());

        // The store has not changed, so no later suite may hide a failure.
        failing
            .extend(done.started.iter().filter(|run| store.fails(run)).map(|run| run.plan.clone()));
        let listed: Vec<_> =
            project.failed(&standard).into_iter().flat_map(|it| it.draws).collect();
        for plan in &failing {
            assert!(
                listed.contains(&(plan.name(), plan.draw.clone())),
                "rule 3, {} is forgotten",
                load(plan)
            );
        }
        if !failing.is_empty() && done.result() == Pass && args.budget.is_none() {
            break;
        }
    }

    // Fixing a varied setting would give every test another hand, if we dealt again.
    let with_mode = Args { mode: Some("a".to_string()), ..standard.clone() };
    for args in project.failed(&with_mode).iter().filter(|_| depends_on_draw) {
        for run in project.run_plans(args, |_| Script::Passes).unwrap().started {
            let has_failed = failing.iter().any(|plan| load(plan) == load(&run.plan));
            let is_rerun = args.only.contains(&run.id.to_string());
            assert!(!is_rerun || has_failed, "rule 3, {} never failed", load(&run.plan));
            assert!(
                !is_rerun
                    || run.plan.draw
                        == Draw { set: [].into(), ..args.draws[&run.id.to_string()].clone() },
                "rule 3, dealt again"
            );
        }
    }

    for args in project.failed(&standard) {
        project.run_plans(&args, |_| Script::Passes).unwrap();
    }
    assert!(project.failed(&standard).is_empty(), "rule 3, a fix clears nothing: {store:?}");
    results
}

#[test]
fn the_standard_suite_owes_what_the_target_promises_and_keeps_what_it_planned() {
    let mut results = BTreeSet::new();
    for number in 0..long_tests::cases(100) {
        let random = &mut Seed(number as u64).stream("stores");
        results.extend(exercise(&Store::draw(number, random), random));
    }
    assert_eq!(results, [Pass, Undecided, Fail].into());
}

#[test]
fn a_value_that_no_test_could_run_with_is_refused() {
    let store = Store::draw(0, &mut Seed(0).stream("stores"));
    let args = Args { standard: true, ..Args::default() };

    let refused = store.project("a, '{data}/wal'").run_plans(&args, |_| Script::Passes);

    assert!(refused.unwrap_err().to_string().contains("`vary` in the target: mode={data}/wal"));
}
