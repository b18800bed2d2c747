//! The audit's watches, which show whether every node delivers every change.
//!
//! A watch has no natural end, so each one costs its whole wait. For example, a node with 100
//! changes usually delivers them in its first short watch, and a second one shows that no more
//! follow. We only wait longer if the checkers still miss a change.

use crate::run::phases::audit::retries::read_at_any;
use crate::run::shared::history::with_history;
use crate::run::shared::workload::Workload;

use consistency_checker::check::check_run;
use futures_util::future::try_join_all;
use splitbrain_history::History;
use splitbrain_history::operation::{NodeId, Op};
use splitbrain_history::verdict::Verdict;

/// How long a node may take to deliver a change on a busy machine.
const PATIENT_WAIT_MS: u32 = 1_500;

/// Sends the final watches to every node, because each node serves them from its own events.
pub(super) async fn send_final_watches(
    workload: &Workload<'_>,
    nodes: &[NodeId],
    watches: &[Op],
) -> anyhow::Result<()> {
    if watches.is_empty() {
        return Ok(());
    }

    watch_everywhere(workload, nodes, watches).await?;
    if is_undecided(workload).await? {
        let longer: Vec<Op> = watches.iter().map(patient).collect();
        watch_everywhere(workload, nodes, &longer).await?;
    }
    Ok(())
}

/// Returns the same watch, with a wait that is long enough for a busy machine.
pub(super) fn patient(watch: &Op) -> Op {
    let mut watch = watch.clone();
    if let Op::Watch { wait_ms, .. } = &mut watch {
        *wait_ms = PATIENT_WAIT_MS;
    }
    watch
}

async fn watch_everywhere(
    workload: &Workload<'_>,
    nodes: &[NodeId],
    watches: &[Op],
) -> anyhow::Result<()> {
    try_join_all(nodes.chunks(1).map(|node| read_at_any(workload, node, watches))).await.map(drop)
}

async fn is_undecided(workload: &Workload<'_>) -> anyhow::Result<bool> {
    let check = |history| check_run(&History { complete: true, ..history }).judgements;
    let judgements = with_history(workload, check).await?;
    Ok(judgements.iter().any(|judgement| judgement.verdict == Verdict::Unknown))
}
