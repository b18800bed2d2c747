//! Validates a run's regions, and the faults that select a region.

use splitbrain_config::{Path, Problems};
use splitbrain_faults::Selector;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::TargetSpec;

use super::names::all_faults;
use crate::suite::regions::Regions;
use crate::suite::{Run, Suite};

/// Checks the run's `regions`, falling back to the suite's, and any faults that select a region.
pub(super) fn check(
    problems: &mut Problems,
    run_path: &Path,
    suite: &Suite,
    run: &Run,
    target: &TargetSpec,
    description: &Description,
) {
    let regions = run.regions.as_ref().or(suite.regions.as_ref());
    if let Some(regions) = regions {
        let path = match run.regions {
            Some(_) => run_path.key("regions"),
            None => Path::root().key("regions"),
        };
        // Each node needs a region. Spares and services, which are numbered after the nodes, may have one.
        let with_services = target.processes(false).count();
        problems.add_under(&path, regions.problems(target.nodes, with_services));

        if !description.has_own_processes() {
            let message = "the nodes of this target cannot be put into regions";
            problems
                .add(path, message)
                .label("splitbrain does not start them, so their traffic does not pass through a proxy")
                .help("let splitbrain start them, with `run`");
        }
    }

    check_selected_regions(problems, run_path, run, regions);
}

/// Checks that every region selected by a fault exists.
fn check_selected_regions(
    problems: &mut Problems,
    run_path: &Path,
    run: &Run,
    regions: Option<&Regions>,
) {
    for (path, spec) in all_faults(run_path, run) {
        let Some(Selector::Region(region)) = spec.fault.selector() else { continue };
        if regions.is_some_and(|regions| regions.nodes.contains_key(&region)) {
            continue;
        }

        let names = regions.iter().flat_map(|regions| regions.nodes.keys());
        let selectors: Vec<String> = names.map(|name| format!("`region {name}`")).collect();
        let label = if selectors.is_empty() {
            "the test has no `regions`".to_string()
        } else {
            format!("expected one of {}", selectors.join(", "))
        };
        problems
            .add(path, format!("there is no region `{region}`"))
            .label(label)
            .help("define regions and their nodes in the test's or the suite's `regions`");
    }
}
