//! Decides whether the nodes of a run get network namespaces.
//!
//! Namespaces keep traffic from bypassing a fault, but also keep the nodes from reaching anything
//! except each other. By default they are therefore used only where a verdict depends on the links
//! between nodes, and only if the cluster starts in them.

use std::sync::{Mutex, MutexGuard, PoisonError};

use splitbrain_reports::record::Link;
use splitbrain_workloads::seed::Seed;

use crate::faults::{AnyFault, ClusterView, Feature};
use crate::store::description::{Description, Links};
use crate::store::spec::TargetSpec;
use crate::suite::plan::PlannedRun;
use crate::testbed::cluster::Namespaces;
use crate::testbed::host::local::namespace;

/// The targets that have started only without namespaces, each with the reason. Their later runs do not
/// try again, because each attempt can cost a timeout.
static FAILURES: Mutex<Vec<(TargetSpec, String)>> = Mutex::new(Vec::new());

/// Whether the nodes of a run get network namespaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Isolation {
    /// The description or a fault needs them.
    Required,
    /// They are used unless the cluster does not start in them.
    Preferred,
    /// They would be useful, but are not used for this reason.
    Unavailable(String),
    /// They are of no use, or the description rules them out.
    Off,
}

impl Isolation {
    pub(super) fn of(plan: &PlannedRun, description: &Description) -> Isolation {
        let mut faults = plan.faults.iter().map(|planned| &planned.fault);
        let uses_links =
            plan.regions.is_some() || faults.any(|fault| affects_peers(fault, plan.target.nodes));
        // A start that fails because of the namespaces would be blamed on such a fault.
        let hits_first_start = plan.faults.iter().any(|fault| fault.start.is_in_first_start());
        if is_required(plan, description) {
            Isolation::Required
        } else if !uses_links
            || hits_first_start
            || !plan.hosts.is_empty()
            || !description.allows_namespaces()
        {
            Isolation::Off
        } else {
            let failure = failures().iter().find(|(target, _)| *target == plan.target).cloned();
            let refusal = || namespace::refusal_of_kernel().map(String::from);
            let why = failure.map(|(_, why)| why).or_else(refusal);
            why.map_or(Isolation::Preferred, Isolation::Unavailable)
        }
    }

    pub(super) fn namespaces(&self) -> Namespaces {
        match self {
            Isolation::Required => Namespaces::Always,
            Isolation::Preferred => Namespaces::Transparent,
            Isolation::Unavailable(_) | Isolation::Off => Namespaces::AsDescribed,
        }
    }

    /// Returns the note for the events of the run.
    pub(super) fn note(&self) -> Option<String> {
        match self {
            Isolation::Required | Isolation::Preferred => {
                Some("each node runs in a network namespace of its own".to_string())
            }
            Isolation::Unavailable(why) => {
                Some(format!("the nodes share the network of this machine: {why}"))
            }
            Isolation::Off => None,
        }
    }
}

/// Returns whether a run is impossible without namespaces.
pub(super) fn is_required(plan: &PlannedRun, description: &Description) -> bool {
    description.links == Links::Namespaces
        || plan.faults.iter().any(|planned| planned.fault.needs().has(Feature::Namespaces))
}

/// Makes later runs of a target do without namespaces, unless they require them.
pub(super) fn give_up(target: &TargetSpec, why: String) {
    failures().push((target.clone(), why));
}

fn failures() -> MutexGuard<'static, Vec<(TargetSpec, String)>> {
    FAILURES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns whether `fault` may affect a link between two of `nodes` nodes.
fn affects_peers(fault: &AnyFault, nodes: u16) -> bool {
    let resolve = || fault.resolve(&ClusterView::healthy(nodes), &mut Seed(0).stream("isolation"));
    fault.needs().links.is_some()
        && resolve().map_or(true, |fault| fault.links.iter().any(Link::is_between_nodes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::tests::kinds;
    use crate::suite::{self, plan};

    const CUT: &str = "{ partition: { isolate: n2, at: 1s, for: 1s } }";

    fn planned(nodes: u16, faults: &str) -> PlannedRun {
        let text = format!(
            "suite: s\ntarget: {{ store: {{ nodes: {nodes} }} }}\n\
             runs: [{{ name: a, workload: set, faults: [{faults}] }}]"
        );
        let suite = suite::parse("s.yaml", &text, &kinds()).unwrap_or_else(|e| panic!("{e}"));
        plan::expand(&suite, &kinds(), Seed(1), None).unwrap().remove(0)
    }

    fn isolation(plan: &PlannedRun) -> Isolation {
        Isolation::of(plan, &kinds()[0])
    }

    #[test]
    fn a_failed_start_turns_namespaces_off_only_for_its_target() {
        let (failed, other) = (planned(7, CUT), planned(5, CUT));
        give_up(&failed.target, "it failed".into());
        assert_eq!(isolation(&failed), Isolation::Unavailable("it failed".into()));
        assert_ne!(isolation(&other), isolation(&failed));
    }

    #[test]
    fn a_fault_during_the_first_start_rules_out_the_fallback() {
        let kill = "{ kill: { node: source, trigger: { event: file-sync, during: first-start }, for: 1s } }";
        assert_eq!(isolation(&planned(3, &format!("{CUT}, {kill}"))), Isolation::Off);
        assert_ne!(isolation(&planned(3, CUT)), Isolation::Off);
    }
}
