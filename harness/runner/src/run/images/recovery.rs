//! The phases of a run that starts from a crash image.
//!
//! To the judge it is a run whose load ends with a crash of all nodes. So the ordinary checks decide whether the
//! nodes come back, and whether they have every write that was acknowledged.

use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use splitbrain_history::operation::{Op, OpKind, Outcome};
use splitbrain_history::{Micros, Origin};
use splitbrain_judge::ongoing;
use splitbrain_record::{
    Crash, CrashImage, Effect, Event, FaultClass, FaultId, FaultRecord, Phase, TargetFailure,
};
use splitbrain_testbed::results::directory::write;
use splitbrain_testbed::status::ClusterStatus;
use tokio::time::timeout;

use crate::run::{ActiveRun, CleanupState};

/// One of this many keys is deleted before the tasks run again.
const DELETED_ONE_IN: usize = 4;

impl ActiveRun<'_> {
    /// Starts the cluster on the image, and examines it.
    pub(in crate::run) async fn recover_from(
        &self,
        image: &CrashImage,
        unfinished: &mut CleanupState,
    ) -> anyhow::Result<()> {
        self.save_start_script(image)?;
        self.cluster.assertions().begin_load();
        self.events.emit(Event::Phase(Phase::Heal));
        self.restart_nodes(image).await?;

        self.restart_tolerated_nodes().await?;
        if ongoing::has_failed_to_recover(&self.events.records()) {
            self.record_ended_faults(self.pending_faults());
            return Ok(());
        }

        if let Some(commands) = &self.commands {
            commands.prepare_checks(self).await?;
        }
        if !self.plan.faults.is_empty() {
            self.repeat_tasks(unfinished).await?;
        }

        let load = Duration::from_micros((image.at - image.load_began).0);
        self.audit(&ClusterStatus::default(), load).await?;
        self.run_checks().await
    }

    fn save_start_script(&self, image: &CrashImage) -> anyhow::Result<()> {
        // An embedded database has no server to start.
        if self.target.description().runs_commands() {
            return Ok(());
        }

        let path = self.directory.image().path().join("start.sh");
        write(&path, self.cluster.start_script(&image.started)?)?;
        Ok(std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755))?)
    }

    /// Starts the nodes, and records the crash as a fault that is healed when they are back.
    async fn restart_nodes(&self, image: &CrashImage) -> anyhow::Result<()> {
        let id = FaultId(self.plan.faults.len() as u32 + 1);
        let mut fault =
            FaultRecord { heal_requested: Some(self.clock.now()), ..crash_as_fault(image, id) };

        let (late, head_start) = image.late.unzip();
        let head_start = Duration::from_micros(head_start.unwrap_or_default().0);
        match self.cluster.recover(&image.started, late, head_start).await {
            Ok(()) => {
                // A timeout is no error here. The audit waits for the cluster to settle, and reports it.
                let limit = self.target.description().timeouts().start;
                timeout(limit, self.cluster.status().wait_for(ClusterStatus::is_ready)).await.ok();
                fault.healed = Some(self.clock.now());
            }
            Err(error) => {
                fault.failure = Some(error.downcast::<TargetFailure>()?);
                fault.failed = Some(self.clock.now());
            }
        }

        self.record_ended_faults(vec![fault]);
        Ok(())
    }

    /// Runs the plan's tasks after a crash in one of them. What an interrupted task leaves behind is read only when
    /// it runs again, and does harm only if it is outdated by then. So we first delete some keys.
    async fn repeat_tasks(&self, unfinished: &mut CleanupState) -> anyhow::Result<()> {
        if self.plan.workload.kinds().contains(&OpKind::Delete) {
            self.delete_some_keys().await?;
        }

        let injection = unfinished.injection.insert(self.inject());
        injection.ended().await;
        self.heal(injection).await?;
        unfinished.injection = None;
        Ok(())
    }

    async fn delete_some_keys(&self) -> anyhow::Result<()> {
        let mut clients = Vec::new();
        for node in self.target.client_nodes() {
            clients.push(self.clients.auditor(node).await?);
        }

        for key in self.clients.recorder.written_keys().into_iter().step_by(DELETED_ONE_IN) {
            let delete = Op::Delete { key };
            for client in &mut clients {
                if matches!(client.call(&delete, Origin::Load(Micros(0))).await, Outcome::Ok(_)) {
                    break;
                }
            }
        }
        Ok(())
    }
}

fn crash_as_fault(image: &CrashImage, id: FaultId) -> FaultRecord {
    let power_cut = (image.crash != Crash::Kill).then_some(FaultClass::PowerCut);
    FaultRecord {
        description: format!("all, just before {}'s {}", image.node, image.operation),
        classes: [FaultClass::Restart].into_iter().chain(power_cut).collect(),
        victims: image.started.clone(),
        may_restart: true,
        requested: Some(image.at),
        in_force: Some(image.at),
        effect: Effect::Seen(format!("the nodes started from the image of a {image}")),
        ..FaultRecord::pending(id, image.crash.fault())
    }
}
