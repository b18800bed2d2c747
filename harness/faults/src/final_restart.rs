//! The audit's final restart, which is an ordinary `kill` or `power-failure` of all nodes.
//!
//! It bypasses the injector's schedule, because it isn't one of the test's faults: no trigger waits
//! for it, and it excuses neither an outage nor an exit.

use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Restart;
use splitbrain_testbed::Testbed;

use crate::process::kill::KillAction;
use crate::support::power_failure::PowerFailureAction;
use crate::{Action as _, ResolvedFault};

/// Crashes `nodes` at once, and restarts them.
///
/// # Errors
///
/// [`TargetFailure`](splitbrain_record::TargetFailure) if a node does not come back. Any other error
/// is the environment's.
pub async fn final_restart(
    testbed: &dyn Testbed,
    nodes: Vec<NodeId>,
    restart: Restart,
) -> anyhow::Result<()> {
    let mut fault = match restart {
        Restart::Nothing => return Ok(()),
        Restart::Kill => ResolvedFault::new(nodes, KillAction::default()),
        Restart::PowerFailure => {
            // The load has ended, so stalling syncs first would catch nothing.
            let mut action = PowerFailureAction::new(Time::ZERO, None);
            action.triggered(None);
            ResolvedFault::new(nodes, action)
        }
    };

    let (action, ctx) = fault.on(testbed);
    action.inject(&ctx).await?;
    action.heal(&ctx).await
}
