//! The faults (Jepsen's nemeses), one per file, and the injector that executes them.
//!
//! A fault passes through three stages:
//!
//! 1. A suite *specifies* it, such as `kill: { node: random }`.
//! 2. The plan makes its *random choices*, so that `random` becomes `n2`. Roles such as `leader`
//!    stay, because they are only known at run time.
//! 3. The injector *resolves* it against a [`ClusterView`] into victims and an [`Action`]. The
//!    action injects the fault (kills n2), heals it (restarts n2), and returns evidence that it
//!    took effect (n2 has a new process).
//!
//! Several faults can be active on one node if they hold different [`Resource`]s
//! (`reservations.rs`). A fault that cannot start yet waits up to [`MAX_WAIT`], and is then
//! skipped.
//!
//! Start with `process/kill.rs`, which is a short, complete fault. To add a fault, give it a
//! [`FaultKind`](splitbrain_record::FaultKind) and follow the compiler; docs/internals/extending.md
//! has the steps.

mod acknowledgements;
mod action;
mod admin;
mod catch_up;
mod clock;
mod disk;
mod final_restart;
mod injector;
mod needs;
mod network;
mod occurrences;
mod process;
mod reference;
mod registry;
mod requests;
mod reservations;
pub mod schedule;
mod selector;
mod support;
#[cfg(test)]
mod tests;
pub mod trigger;
mod view;
mod wait;

use std::time::Duration;

pub use acknowledgements::Acknowledgements;
pub use action::{Action, ActivePeriod, Evidence, FaultContext, NoEffect, ResolvedFault};
pub use final_restart::final_restart;
pub use injector::{DueSteps, Injection, Injector};
pub use needs::{
    Feature, InRandomPlans, Needs, Prerequisite, Refusal, VictimKinds, unsupported_kinds,
};
pub use network::bandwidth::BytesPerSecond;
pub use registry::{AnyFault, KINDS, Kind};
pub use requests::Requests;
pub use reservations::Resource;
pub use selector::{KEYWORDS, Selector};
use splitbrain_config::Problem;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;
pub use view::{ClusterView, GroupView, Skip};

/// How long a fault waits for a leader, or for another fault to heal, before we skip it. This is
/// longer than an election with default timeouts, or a restart on a busy machine.
pub const MAX_WAIT: Duration = Duration::from_secs(5);

/// Gives access to a fault's selector. The registry implements this for faults with a `node` key.
pub trait HasSelector {
    /// Returns the victim selector, if a single selector determines the victims.
    fn selector(&self) -> Option<Selector> {
        None
    }

    /// Returns the `node` key's value, which [`AnyFault`] validates and randomizes.
    fn node_key(&mut self) -> Option<&mut Selector> {
        None
    }
}

/// A kind of fault. It is implemented by the struct that holds the fault's parameters, whose doc
/// comments become the descriptions in the suite JSON Schema.
pub trait Fault: HasSelector {
    /// Returns typical parameters, from which `splitbrain explore` draws its random faults.
    fn examples() -> Vec<Self>
    where
        Self: Sized;

    /// Returns what every fault of this kind needs. Only kinds without examples need this, since we
    /// can't look at an example's needs.
    fn prerequisite() -> Option<Prerequisite>
    where
        Self: Sized,
    {
        None
    }

    /// Returns what the fault needs from the target and the testbed.
    fn needs(&self) -> Needs;

    /// Returns a phrase for each parameter apart from the selector, such as "clients too".
    fn describe_parameters(&self) -> Vec<String> {
        Vec::new()
    }

    /// Describes the selector and the parameters, such as "leader, clients too".
    fn describe(&self) -> String {
        let selector = self.selector().map(|node| node.to_string());
        selector.into_iter().chain(self.describe_parameters()).collect::<Vec<_>>().join(", ")
    }

    /// Returns the variant's name, if this kind of fault has several forms. Reports name the
    /// form.
    fn form(&self) -> Option<&'static str> {
        None
    }

    /// Returns how long the fault must be active to prove its effect on `nodes` nodes.
    fn min_duration(&self, _nodes: u16) -> Time {
        Time::ZERO
    }

    /// Validates the parameters for a cluster of `nodes` nodes, except the `node` key.
    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        Vec::new()
    }

    /// Makes the plan-time random choices, except for the `node` key. Must be idempotent.
    fn draw(&mut self, _nodes: u16, _rng: &mut Stream) {}

    /// Chooses the victims, or returns why the fault cannot be injected in the current state.
    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip>;
}
