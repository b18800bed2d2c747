//! Tests backups: we back up the store under load, then restore a copy and read it.
//!
//! The history records this as a read of all data that starts before the backup. For example, if
//! `r0 = 7` was acknowledged before the backup started, the copy must have 7 or a later value. The
//! checkers also verify that the store was once in the copy's state.

use crate::run::shared::recorder::Route;
use crate::run::shared::waits::await_writes;
use crate::run::shared::workload::Workload;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, bail};
use splitbrain_history::Origin;
use splitbrain_history::operation::{ClientId, Key, NodeId, Op, Outcome, Value};
use splitbrain_record::{Backup, Event};
use splitbrain_results::secret;
use splitbrain_targets::Target;
use splitbrain_targets::client::backup;
use splitbrain_testbed::cluster::Cluster;

/// The time limit for a backup and its restore, which take seconds even for an empty store.
const BOUND: Duration = Duration::from_secs(60);

/// The node that runs the backup command.
const OPERATOR: NodeId = NodeId(1);

/// Takes the planned backup, if any, at its scheduled time and records the result. We continue
/// after a failed backup, because the run may still prove a violation.
pub(super) async fn back_up_under_load(workload: &Workload<'_>) {
    let Some(at) = workload.plan.backup else { return };
    tokio::time::sleep(at.duration()).await;

    // With no writes, it wouldn't be a backup under load. We skip it, and the evidence reports
    // that.
    let rest_of_load = workload.plan.duration.duration().saturating_sub(at.duration());
    if tokio::time::timeout(rest_of_load, await_writes(&workload.clients, 1)).await.is_err() {
        return;
    }

    let backup = match back_up_and_restore(workload).await {
        Ok(keys) => Backup::Restored { keys },
        Err(error) => Backup::Failed(secret::masked(&format!("{error:#}"))),
    };
    workload.events.emit_own(Event::Backup(backup));
}

/// Backs up the store and records reads of the restored copy. Returns how many keys the copy has.
async fn back_up_and_restore(workload: &Workload<'_>) -> anyhow::Result<u64> {
    let recorder = &workload.clients.recorder;
    let all_data = workload.plan.workload.final_reads(&recorder.written_keys(), Default::default());

    // Each read needs its own client ID, because they're all in flight at once.
    let reads: Vec<(ClientId, Op)> =
        all_data.into_iter().map(|read| (workload.clients.next_id(), read)).collect();
    for (client, read) in &reads {
        recorder.invoke(*client, OPERATOR, Origin::Backup, read);
    }

    let copy = restore(&workload.target, &workload.cluster).await?;

    for (client, read) in &reads {
        let reply =
            backup::answer(&copy, read).with_context(|| format!("a backup cannot serve {read}"))?;
        recorder.complete(*client, Route::to(OPERATOR), &Outcome::Ok(reply));
    }
    Ok(copy.len() as u64)
}

/// Runs the backup command, and parses the restored copy's contents from its output.
async fn restore(target: &Target, cluster: &Cluster) -> anyhow::Result<BTreeMap<Key, Value>> {
    let line = target.description().admin.backup.as_deref();
    let line = line.context("the target has no `backup`")?;
    let (status, output) = cluster.run_for(OPERATOR, line, BOUND).await?;
    if status != 0 {
        bail!("the backup failed with exit code {status}: {output}");
    }

    let copy = parse_copy(&output)?;
    let Some(prefix) = target.key_prefix(&cluster.topology()) else {
        return Ok(copy);
    };
    Ok(copy.iter().filter_map(|(key, value)| Some((prefix.remove(key)?, *value))).collect())
}

/// Parses the backup command's output, which has one key and value per line.
fn parse_copy(output: &str) -> anyhow::Result<BTreeMap<Key, Value>> {
    let mut copy = BTreeMap::new();
    for line in output.lines() {
        let (key, value) = parse_entry(line).with_context(|| {
            format!("`backup` printed `{line}`, expected a key and a number, such as `r0 7`")
        })?;
        copy.insert(key, value);
    }
    Ok(copy)
}

fn parse_entry(line: &str) -> Option<(Key, Value)> {
    let (key, value) = line.split_once(' ')?;
    Some((Key::new(key), Value(value.trim().parse().ok()?)))
}
