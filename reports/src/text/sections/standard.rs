//! Says what the standard suite saw of the store, and what it did not test. For example:
//!
//! ```text
//! Workloads: register and set.
//! The nodes use the network and their disks. A failover after a partition takes 1.2 s.
//! Not tested:
//!   - clock-skew: not applicable, because no node read its wall clock
//! ```

use std::collections::BTreeSet;

use splitbrain_record::{
    Obstacle, Resources, RunResult, StandardScope, SuiteRecord, Untested, Use,
};

use crate::text::layout::{table, words};

/// Renders a paragraph for each guarantee, or nothing if `suite` has no standard tests.
pub(crate) fn scope(suite: &SuiteRecord) -> Vec<String> {
    suite.plan.standard.iter().flat_map(paragraph).collect()
}

fn paragraph(scope: &StandardScope) -> Vec<String> {
    let mut lines = vec![String::new()];
    lines.extend(scope.guarantee.iter().map(|name| format!("Guarantee {name}:")));
    if let Some(result) = scope.stopped_by {
        lines.extend(table::wrapped("", why_stopped(result)));
        return lines;
    }

    let mut sentences = vec![format!("Workloads: {}.", words::row(&scope.workloads))];
    sentences.extend(resources_in_use(scope.resources));
    sentences.extend(scope.failover.clone());
    lines.extend(table::wrapped("", &sentences.join(" ")));

    lines.extend(untested(&scope.untested));
    lines
}

fn why_stopped(baseline: RunResult) -> &'static str {
    if baseline == RunResult::Fail {
        "This failure needs no fault, so the other standard tests did not run."
    } else {
        "The other standard tests did not run, because the test without faults must pass first."
    }
}

fn resources_in_use(resources: Resources) -> Option<String> {
    let links = match resources.connections {
        Use::Unused => "UDP",
        Use::Unknown | Use::Used => "the network",
    };
    let all = [
        (resources.peer_links, links),
        (resources.disks, "their disks"),
        (resources.wall_clock, "their wall clocks"),
    ];

    let used = all.into_iter().filter(|(usage, _)| *usage == Use::Used);
    let names: Vec<String> = used.map(|(_, name)| name.to_string()).collect();
    (!names.is_empty()).then(|| format!("The nodes use {}.", words::row(&names)))
}

/// Lists what was left out, with one item for each reason.
pub(crate) fn untested(all: &[Untested]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut listed = Vec::new();
    for Untested { obstacle, .. } in all {
        if listed.contains(&obstacle) {
            continue;
        }
        listed.push(obstacle);

        let alike = all.iter().filter(|other| other.obstacle == *obstacle);
        let names: Vec<String> = alike.map(name).collect();
        let reason = match obstacle {
            Obstacle::Machine(why) => format!("not possible on this machine: {}", why.message),
            Obstacle::NotApplicable(why) => format!("not applicable, because {why}"),
            Obstacle::Failover(why) | Obstacle::Target(why) => why.clone(),
        };
        lines.extend(table::wrapped("  - ", &format!("{}: {reason}", names.join(", "))));
    }

    if !lines.is_empty() {
        lines.insert(0, "Not tested:".to_string());
    }
    lines.extend(remedies(all));
    lines
}

/// Says how to get what this machine lacks, with each remedy once.
fn remedies(all: &[Untested]) -> Vec<String> {
    let mut helps = BTreeSet::new();
    for untested in all {
        if let Obstacle::Machine(missing) = &untested.obstacle {
            helps.insert(&missing.help);
        }
    }
    helps.into_iter().map(|help| format!("  = help: {help}")).collect()
}

/// Warns, before the first test, that this machine rules out a pass. Returns `None` if it doesn't.
pub fn machine_warning(untestable: &[Untested]) -> Option<String> {
    let is_machine = |test: &&Untested| matches!(test.obstacle, Obstacle::Machine(_));
    let impossible: Vec<Untested> = untestable.iter().filter(is_machine).cloned().collect();
    if impossible.is_empty() {
        return None;
    }

    let mut lines = table::wrapped(
        "warning: ",
        "this machine cannot run every test. Splitbrain can still find a failure, but it will not \
         report a pass while a test that applies to your store is missing.",
    );
    lines.extend(untested(&impossible).into_iter().skip(1));
    lines.push("  = help: or accept the missing tests with `--waive machine`".to_string());
    Some(lines.join("\n"))
}

fn name(untested: &Untested) -> String {
    if untested.is_partial { format!("part of {}", untested.name) } else { untested.name.clone() }
}
