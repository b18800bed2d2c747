//! Starts a cluster whose first start is observed: faults hit it, or its file operations are traced.
//!
//! These faults have their own injector, which ends before the load. A cluster that does not become ready
//! after one of them counts against the store, not against the environment.

use std::time::Duration;

use splitbrain_reports::record::{Event, FaultRecord, TargetFailure};
use tokio::sync::watch;

use super::Run;
use crate::config::units::Time;
use crate::faults::schedule::{FaultPlan, Start};
use crate::results::secret;
use crate::suite::plan::PlannedRun;
use crate::testbed::Testbed as _;

/// How long a ready cluster may take to reach the call that a trigger still waits for.
const GRACE: Duration = Duration::from_secs(2);

/// Returns whether the nodes must not start before [`Run::start_observed`].
pub(super) fn is_observed(plan: &PlannedRun) -> bool {
    !plan.traced_calls.is_empty() || plan.faults.iter().any(|fault| fault.start.is_in_first_start())
}

impl Run<'_> {
    /// Starts the nodes and waits until they serve. Returns `false` if there can be no load, because of an
    /// interrupt or a failure of the store; both are recorded.
    pub(super) async fn start_observed(&self) -> anyhow::Result<bool> {
        self.trace_files();
        self.cluster.start_polling().await;
        let (mut faults, ready) = self.launch_under_faults().await?;
        let has_failed = faults.iter().any(|fault| fault.failure.is_some());
        let serve = async {
            if !ready? {
                self.await_ready().await?;
            }
            self.preflight().await
        };
        let mut result = if has_failed { Ok(None) } else { self.unless_interrupted(serve).await };
        if let Err(error) = &result
            && let Some(fault) = faults.iter_mut().rfind(|fault| fault.in_force.is_some())
        {
            let error = secret::masked(&format!("{error:#}"));
            let (first, details) = error.split_at(error.find('\n').unwrap_or(error.len()));
            let summary = format!("the cluster never served: {first}");
            let details = details.to_string();
            fault.failure = Some(TargetFailure { summary, log_line: None, details });
            result = Ok(None);
        }
        let is_serving = result.as_ref().is_ok_and(Option::is_some);
        let never_due =
            self.plan.faults.iter().filter(|fault| !is_serving && !fault.start.is_in_first_start());
        faults.extend(never_due.map(|fault| FaultRecord::pending(fault.id, fault.fault.kind())));
        faults.into_iter().for_each(|fault| self.events.emit(Event::FaultEnded(Box::new(fault))));
        result.map(|_| is_serving)
    }

    /// Launches the cluster while the faults of the first start run. Returns their records, and the error
    /// of the start or whether the cluster became ready after the last of them.
    async fn launch_under_faults(
        &self,
    ) -> anyhow::Result<(Vec<FaultRecord>, anyhow::Result<bool>)> {
        let plan = self.first_start_plan();
        let breakpoints = self.cluster.breakpoints();
        let expected = breakpoints.map_or(0, |set| set.count() + plan.faults.len());
        let injection = self.inject_plan(&plan);
        while breakpoints.is_some_and(|set| set.count() < expected) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }

        let (has_ended, has_failed) = (watch::Sender::new(false), watch::Sender::new(false));
        let given_up = || async {
            let mut has_failed = has_failed.subscribe();
            tokio::select! {
                () = self.interrupted() => {}
                _ = has_failed.wait_for(|has_failed| *has_failed) => {}
            }
        };
        let (is_over, over) = tokio::sync::oneshot::channel::<()>();
        let start = async {
            let _is_over = is_over;
            self.cluster.launch(given_up()).await?;
            tokio::select! {
                ready = self.await_ready() => ready?,
                () = given_up() => return Ok(false),
            }
            let is_undisturbed = *has_ended.borrow();
            if !is_undisturbed {
                // Some stores create their files at the first write. A fault may make this one fail.
                let mut has_ended = has_ended.subscribe();
                let last_chance = async {
                    self.preflight().await.ok();
                    tokio::time::sleep(GRACE).await;
                };
                tokio::select! {
                    _ = has_ended.wait_for(|has_ended| *has_ended) => {}
                    () = last_chance => {}
                    () = given_up() => {}
                }
            }
            anyhow::Ok(is_undisturbed)
        };
        let faults = async {
            tokio::select! {
                () = injection.ended() => {}
                _ = over => {}
            }
            let (faults, healed) = injection.finish().await;
            has_ended.send_replace(true);
            has_failed
                .send_replace(healed.is_err() || faults.iter().any(|one| one.failure.is_some()));
            healed.map(|()| faults)
        };
        let (ready, faults) = tokio::join!(start, faults);
        Ok((faults?, ready))
    }

    fn first_start_plan(&self) -> FaultPlan {
        let mut plan = self.plan.fault_plan();
        plan.faults.retain(|fault| fault.start.is_in_first_start());
        for fault in &mut plan.faults {
            // The wait ends with the start, whose length has its own limits.
            if let Start::When { at_most, .. } = &mut fault.start {
                *at_most = Time::MAX;
            }
        }
        plan
    }

    /// Makes every traced system call on a node's data an event. A call waits for its event, so the
    /// calls of one thread keep their order.
    fn trace_files(&self) {
        let Some(breakpoints) = self.cluster.breakpoints() else { return };
        for &family in &self.plan.traced_calls {
            let (mut calls, events) =
                (breakpoints.set(family, None, |_| true), self.events.clone());
            tokio::spawn(async move {
                while let Some(held) = calls.recv().await {
                    let files = held.files.iter().map(|file| file.display().to_string()).collect();
                    let call = family.name().to_string();
                    events.emit(Event::FileCall { node: held.node, call, files });
                }
            });
        }
    }
}
