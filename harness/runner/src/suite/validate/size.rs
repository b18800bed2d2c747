//! Refuses a suite that is too large. These checks come first, since the others take time for each
//! test, workload, fault and process.
//!
//! For example, 300 steps that each repeat 200 faults a thousand times take one multiplication to
//! refuse.

use splitbrain_config::{Path, Problem, Problems, SEE_LIMITS, Size};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::loading::limits as target_limits;

use super::target::size_problem;
use crate::suite::fault::FaultSpec;
use crate::suite::{Run, Suite, limits, plan};

/// Checks the number of tests, and each test's number of workloads and faults. The targets need not
/// be loaded yet.
pub(in crate::suite) fn count_problems(suite: &Suite) -> Vec<Problem> {
    let mut problems = Problems::default();
    let tests = Path::from_keys(&["tests"]);

    let count = suite.tests.len();
    if count > limits::RUNS_MAX {
        let message = format!("a suite can have at most {} tests, got {count}", limits::RUNS_MAX);
        problems.add(tests, message).help("split it into several suites");
        return problems.0;
    }

    for (index, run) in suite.tests.iter().enumerate() {
        check_alongside(&mut problems, &tests.index(index), run);
        check_fault_count(&mut problems, &tests.index(index), suite, run);
    }
    problems.0
}

fn check_alongside(problems: &mut Problems, path: &Path, run: &Run) {
    let count = run.alongside.len();
    if count > limits::ALONGSIDE_MAX {
        problems
            .add(path.key("alongside"), format!("`alongside` has {count} workloads"))
            .label(format!("expected at most {}", limits::ALONGSIDE_MAX))
            .help("give some of them a test of their own");
    }
}

fn check_fault_count(problems: &mut Problems, path: &Path, suite: &Suite, run: &Run) {
    let repeated: usize = with_repetitions(suite, run).map(|(_, times)| times).sum();
    let planned = repeated + run.mix.as_ref().map_or(0, |mix| usize::from(mix.at_most));
    let listed = run.possible_faults().count();

    let (message, help) = if listed > limits::FAULTS_MAX {
        (format!("the test lists {listed} faults"), "move some of them to another test")
    } else if planned > limits::FAULTS_MAX {
        (format!("{planned} faults are planned"), "make `every` longer, or lower `repeat`")
    } else {
        return;
    };
    problems
        .add(path.key("faults"), message)
        .label(format!("expected at most {} faults in one test", limits::FAULTS_MAX))
        .help(help);
}

/// Returns the faults in `faults` and `steps`, each with the number of times that it is injected.
fn with_repetitions<'r>(
    suite: &Suite,
    run: &'r Run,
) -> impl Iterator<Item = (&'r FaultSpec, usize)> + use<'r> {
    let duration = run.duration.unwrap_or(suite.defaults.duration);
    let scheduled =
        run.faults.iter().map(move |spec| (spec, plan::repetitions(&spec.schedule, duration)));
    let in_steps =
        run.steps.iter().flat_map(|step| step.faults.iter().map(|spec| (spec, step.times())));
    scheduled.chain(in_steps)
}

/// Checks the size of every loaded target.
pub(in crate::suite) fn target_problems(suite: &Suite, kinds: &KnownTargets) -> Vec<Problem> {
    let mut targets = vec![(Path::from_keys(&["target"]), &suite.target)];
    for (index, run) in suite.tests.iter().enumerate() {
        let path = Path::from_keys(&["tests"]).index(index);
        targets.extend([(path.key("target"), &run.target), (path.key("control"), &run.control)]);
    }

    // Tests often inherit the suite's target, so one problem is enough.
    let first = targets.into_iter().find_map(|(path, spec)| {
        let spec = spec.as_ref()?;
        let problem = target_limits::problem(spec, kinds)?;
        if spec.nodes > limits::NODES_MAX {
            return size_problem(&path, spec);
        }
        Some(Problem { path: path.join(&problem.path), ..problem })
    });
    first.into_iter().collect()
}

/// Checks that each test's faults fit into a plan, which lists every repetition. Otherwise the test
/// would run, but could not be replayed.
pub(in crate::suite) fn plan_problems(suite: &Suite) -> Vec<Problem> {
    let size = |spec: &FaultSpec| Size::in_plan(&serde_json::json!(spec));

    let mut problems = Problems::default();
    for (index, run) in suite.tests.iter().enumerate() {
        let drawn = run.mix.iter().flat_map(|mix| {
            mix.faults.iter().map(|spec| size(spec).times(usize::from(mix.at_most)))
        });
        let most_drawn = drawn.max_by_key(|size| size.bytes).unwrap_or_default();
        let repeated = with_repetitions(suite, run).map(|(spec, times)| size(spec).times(times));

        if let Some(excess) = repeated.fold(most_drawn, Size::plus).excess_over(Size::PLAN_PART) {
            let path = Path::from_keys(&["tests"]).index(index).key("faults");
            let message = format!("in a plan, these faults would take up {excess}");
            problems.add(path, message).help(SEE_LIMITS).spares_plans = true;
        }
    }
    problems.0
}
