//! The startup phase, which ends when the cluster serves requests and the loads have begun.

pub(crate) mod first_start;
pub(crate) mod preflight;
pub(crate) mod ready;

use self::preflight::preflight;
use crate::run::observers::loaded_files;
use crate::run::phases::startup::first_start::start_observed;
use crate::run::phases::startup::ready::await_ready;
use crate::run::shared::context::CleanupState;
use crate::run::shared::context::Run;
use crate::run::shared::injection::pending_faults;
use crate::run::shared::injection::record_ended_faults;
use crate::run::shared::interrupt::unless_interrupted;
use crate::suite::plan::PlannedRun;

use splitbrain_faults::Feature;
use splitbrain_targets::disk::DiskControl;
use splitbrain_testbed::NodeChange;
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Cluster;

/// Gets everything ready for the faults. Returns `false` if they can't start, after recording why.
pub(super) async fn start_up(run: &Run<'_>, unfinished: &mut CleanupState) -> anyhow::Result<bool> {
    if !await_serving(run, unfinished).await? {
        return Ok(false);
    }

    let mut have_begun = false;
    let beginning = async {
        have_begun = begin_loads(run).await?;
        Ok(())
    };
    unless_interrupted(run, beginning).await?;

    if !have_begun {
        record_ended_faults(&run.events, pending_faults(run.plan));
    }
    Ok(have_begun)
}

async fn begin_loads(run: &Run<'_>) -> anyhow::Result<bool> {
    for load in &run.loads {
        if !load.prepare().await? {
            return Ok(false);
        }
    }
    prepare_faults(run.plan, &run.cluster).await?;

    for load in &run.loads {
        if !load.begin().await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Waits until the cluster is ready and has passed the preflight. Returns `false` if the load can't
/// start, after recording why.
async fn await_serving(run: &Run<'_>, unfinished: &mut CleanupState) -> anyhow::Result<bool> {
    if run.plan.hits_first_start() {
        return start_observed(run, unfinished).await;
    }

    let prepare = async {
        await_ready(run.main_workload()).await?;
        let processes = loaded_files::processes(run).await;
        preflight(run).await?;
        loaded_files::record_programs(run, &processes).await;
        Ok(())
    };
    unless_interrupted(run, prepare).await
}

/// Does any slow preparation up front, so that it doesn't delay the faults.
async fn prepare_faults(plan: &PlannedRun, cluster: &Cluster) -> anyhow::Result<()> {
    if plan.sync_before_load {
        sync_disks(cluster).await?;
    }
    if plan.faults.iter().any(|planned| planned.fault.needs().has(Feature::Stalls)) {
        cluster.read_functions().await?;
    }
    Ok(())
}

/// Makes all nodes' files durable. This only applies to nodes with a file layer, since nothing else
/// tracks unsynced data.
async fn sync_disks(cluster: &Cluster) -> anyhow::Result<()> {
    for node in cluster.nodes_with_file_layer() {
        let orders = DiskControl { sync_all: true, ..DiskControl::default() };
        cluster.change(node, NodeChange::Disk(orders)).await?;
    }
    Ok(())
}
