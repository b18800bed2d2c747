//! Keeps a fault active until its end: a time, a condition, or a change of the leader that it follows.

use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{FaultRecord, OnData, OnLinks};
use splitbrain_testbed::status::ClusterStatus;
use tokio::sync::watch;

use super::{Activation, EndReason, FaultTask};
use crate::schedule::{End, FollowRule};
use crate::wait::{Blocked, Scope, Wait};
use crate::{Action, ActivePeriod, FaultContext};

impl FaultTask {
    /// Sustains a fault until it is time to heal or the followed leader changes.
    pub(super) async fn hold(
        &self,
        action: &mut dyn Action,
        ctx: &FaultContext<'_>,
        activation: &Activation,
        record: &mut FaultRecord,
    ) -> anyhow::Result<EndReason> {
        let (end_period, is_over) = watch::channel(false);
        let mut period = ActivePeriod::until(is_over);
        let mut sustain = action.sustain(ctx, &mut period);

        // Whatever happens first ends the active period.
        let longest =
            if self.fault.end == End::Complete { Time::MAX } else { self.fault.end.longest() };
        let deadline = activation.instant + longest.duration();
        let mut wait = self.end_wait(ctx.victims, activation);
        let (reason, early_result) = tokio::select! {
            result = &mut sustain => (EndReason::Over, Some(result)),
            () = until_met(wait.as_mut()) => (EndReason::Over, None),
            () = self.time_up(deadline) => (EndReason::Over, None),
            () = self.quiet_period_begins() => (EndReason::Over, None),
            // This fault had paused its victims, and other faults have now killed them all.
            () = ctx.await_kill_of_victims() => (EndReason::Over, None),
            () = self.await_other_leader(ctx.victims) => (EndReason::LeaderChanged, None),
        };
        record.end_wait = wait.map(Wait::into_result);

        // The action is not cancelled: it may still have work to do at the end of the period.
        end_period.send_replace(true);
        match early_result {
            Some(result) => result?,
            None => sustain.await?,
        }
        Ok(reason)
    }

    /// Waits until the workload asks for a period without faults, with `ANTITHESIS_STOP_FAULTS`.
    async fn quiet_period_begins(&self) {
        if let Some(mut quiet) = self.shared.injector.testbed.quiet_until()
            && quiet.wait_for(|until| *until > std::time::Instant::now()).await.is_ok()
        {
            return self
                .note("ends early, because the workload asked for a quiet period".to_string());
        }
        std::future::pending().await
    }

    /// Waits until a non-victim becomes the leader. Never returns unless the fault has `follow`.
    async fn await_other_leader(&self, victims: &[NodeId]) {
        let (Some(FollowRule::Leader), Some(group)) = (self.fault.follow, self.group) else {
            return std::future::pending().await;
        };

        let mut status = self.shared.injector.status.clone();
        let has_other_leader =
            |now: &ClusterStatus| now.leader(group).is_some_and(|node| !victims.contains(&node));
        let is_cluster_gone = status.wait_for(has_other_leader).await.is_err();
        if is_cluster_gone {
            std::future::pending::<()>().await;
        }
    }

    /// Starts waiting for the `until` condition, if the fault has one.
    pub(super) fn end_wait(&self, victims: &[NodeId], activation: &Activation) -> Option<Wait<'_>> {
        let End::Until { condition, .. } = &self.fault.end else { return None };
        let needs = self.fault.fault.needs();
        let blocked = match (needs.data, needs.links) {
            (Some(OnData::UnsyncedLost), _) => Blocked::All,
            (_, Some(OnLinks::Cut)) => Blocked::Victims,
            _ => Blocked::None,
        };

        let victims = self.shared.nodes_of(victims);
        let before = self.before.clone();
        let baseline = activation.baseline;
        let scope = Scope { victims, before, baseline, blocked, ..self.scope() };
        Some(Wait::new(&self.shared.injector, &self.shared.faults, condition, scope))
    }
}

/// Waits until the condition is met or can no longer be met. Without one, waits forever.
async fn until_met(wait: Option<&mut Wait<'_>>) {
    let Some(wait) = wait else { return std::future::pending().await };
    if wait.event(|_| Ok(())).await.is_ok() {
        wait.state().await;
    }
}
