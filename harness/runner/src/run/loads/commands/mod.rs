//! Runs the user's own workload: commands in any language, scheduled as in an Antithesis test
//! template.
//!
//! ```text
//! first_ -> drivers and anytime_ -> first request -> faults -> heal -> drivers end -> finally_ or eventually_
//! ```
//!
//! For example, `first_setup.py` runs once to create a table. We then run
//! `parallel_driver_insert.py` over and over, and start the fault schedule at its first request.
//! After the heal, `eventually_check.py` verifies the data.
//!
//! [`scheduler`] decides what runs when. [`schedule`] chooses the commands, [`executor`] runs one and
//! records its outcome, [`activity`] counts their requests, and [`files`] follows their assertions.

mod activity;
mod environment;
mod executor;
mod files;
mod junit;
mod schedule;
mod scheduler;

use std::time::Duration;

use crate::run::loads::commands::scheduler::Scheduler;
use crate::run::shared::demands::settle_timeout;
use crate::run::shared::interrupt::interrupted;
use crate::run::shared::load::Load;
use crate::run::shared::workload::Workload;

use async_trait::async_trait;
use splitbrain_record::CommandKind;
use splitbrain_record::Event;
use splitbrain_record::EventRecord;
use splitbrain_record::Phase;
use splitbrain_testbed::process::Invocation;
use splitbrain_workloads::CommandsSpec;
use tokio::sync::watch;

/// How many requests the user's commands should send after the last heal, to match a built-in
/// workload.
const AFTER_HEAL: u64 = 64;

pub(super) struct CommandLoad<'a> {
    workload: Workload<'a>,
    scheduler: Scheduler,
}

impl<'a> CommandLoad<'a> {
    pub(super) fn new(spec: &CommandsSpec, workload: Workload<'a>) -> anyhow::Result<Self> {
        Ok(CommandLoad { scheduler: Scheduler::new(spec, &workload)?, workload })
    }
}

#[async_trait]
impl Load for CommandLoad<'_> {
    fn workload(&self) -> &Workload<'_> {
        &self.workload
    }

    fn has_history(&self) -> bool {
        false
    }

    async fn supervise(&self) -> anyhow::Error {
        self.scheduler.supervise().await
    }

    async fn prepare(&self) -> anyhow::Result<bool> {
        let succeeded = self.scheduler.prepare(&self.workload).await?;

        self.workload.cluster.shared.read_assertions(false).await;
        self.workload.cluster.shared.assertions.clone().begin_load();
        Ok(succeeded)
    }

    async fn begin(&self) -> anyhow::Result<bool> {
        self.scheduler.begin().await
    }

    async fn drive(&self, mut stop: watch::Receiver<bool>) -> anyhow::Result<u64> {
        let ends = async {
            stop.wait_for(|stop| *stop).await.ok();
            self.scheduler.end().await;
        };
        tokio::select! {
            biased;
            () = interrupted(&self.workload.interrupt) => self.scheduler.abandon(),
            () = ends => {}
        }
        Ok(0)
    }

    async fn await_requests(&self, count: u64) {
        self.scheduler.await_requests(count).await;
    }

    async fn await_evidence(&self, _loads: usize) -> anyhow::Result<()> {
        let Workload { plan, events, target, .. } = &self.workload;
        if !plan.is_recorded() {
            let missing = AFTER_HEAL.saturating_sub(requests_since_heal(&events.records()));
            tokio::time::timeout(settle_timeout(target), self.await_requests(missing)).await.ok();
        }
        Ok(())
    }

    async fn resume_after_crash(&self) -> anyhow::Result<()> {
        self.scheduler.resume_after_crash(&self.workload).await
    }

    fn steps_after_crash(&self) -> anyhow::Result<Vec<(CommandKind, Invocation)>> {
        self.scheduler.steps_after_crash()
    }

    fn time_to_verify(&self) -> Duration {
        self.scheduler.time_for_finals()
    }

    async fn verify(&self) -> anyhow::Result<()> {
        self.scheduler.run_finals().await
    }

    async fn finish(&self) -> anyhow::Result<()> {
        self.scheduler.finish().await
    }
}

/// Counts the commands' requests since the last heal, or since the load started if there were no
/// faults.
fn requests_since_heal(events: &[EventRecord]) -> u64 {
    let ends = events.iter().filter_map(|record| match &record.event {
        Event::Phase(Phase::Load) => Some(record.us),
        Event::FaultEnded(fault) => fault.healed,
        _ => None,
    });
    let healed = ends.max().unwrap_or_default();

    let counts = events.iter().filter_map(|record| match record.event {
        Event::Activity(activity) if activity.since >= healed => Some(activity.count),
        _ => None,
    });
    counts.sum()
}
