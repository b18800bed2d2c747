//! `--replay-to`: prints a data directory's state as of some point, or writes that state to a new
//! directory.
//!
//! We don't modify the source directory. We do lock it, so this fails while a node is running on
//! it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::disk_identity::DiskIdentity;
use super::log::{RecoveredState, WalRecord};
use super::point_in_time::{Point, ReplayOutcome};
use crate::replica::Startup;
use crate::state::{Answer, LIST_ENTRIES_MAX, Query};
use crate::storage::snapshot_file;
use crate::storage::wal::{self, Identity, Options};
use crate::types::Gtid;
use splitbrain_disk::Disk;

/// Returns a report as JSON. With `into`, the values go into a new data directory instead of the
/// report.
pub(crate) fn restore(
    data_dir: &Path,
    identity: Identity,
    point: Point,
    into: Option<&Path>,
) -> Result<Value> {
    let replayed = read(data_dir, identity)?.replay_to(point)?;

    let mut report = describe(&replayed);
    match into {
        Some(into) => write(into, identity, replayed)?,
        None => report["values"] = json!(values(&replayed)?),
    }
    Ok(report)
}

/// The report without the values: where the replay stopped, and which entry comes next.
fn describe(replayed: &ReplayOutcome) -> Value {
    let ReplayOutcome { snapshot, next, evaluated, .. } = replayed;
    let gtid = |id| Gtid(id).to_string();
    let has_entries = snapshot.last.index > 0;

    json!({
        "index": snapshot.last.index,
        "gtid": has_entries.then(|| gtid(snapshot.last)),
        "written": has_entries.then(|| snapshot.written.to_string()),
        "gtid_executed": snapshot.epochs.gtids(0, snapshot.last.index),
        "idempotency_keys": snapshot.state.idempotency_keys(),
        "evaluated": evaluated,
        "next": next.as_ref().map(|entry| {
            json!({ "gtid": gtid(entry.id), "written": entry.written.to_string() })
        }),
    })
}

/// Reads a data directory's log and snapshot.
fn read(data_dir: &Path, identity: Identity) -> Result<RecoveredState> {
    let dir = data_dir.join("log");
    ensure!(
        dir.is_dir(),
        "{} has no log of a node; help: give the --data-dir of a node that has run",
        data_dir.display()
    );
    let found = wal::read(&dir, identity)?;

    let path = data_dir.join("snapshot");
    let saved =
        snapshot_file::read(&path, identity).with_context(|| format!("in {}", path.display()))?;

    let startup = Startup {
        snapshot: saved.image,
        snapshot_stands_alone: saved.stands_alone,
        records: found.records,
        purged: found.purged,
        ..Startup::default()
    };
    RecoveredState::decode(&startup, |_| ()).with_context(|| format!("in {}", data_dir.display()))
}

fn values(replayed: &ReplayOutcome) -> Result<BTreeMap<Arc<str>, Arc<str>>> {
    match replayed.snapshot.state.read(&Query::List { prefix: "".into() }) {
        Some(Answer::Entries(entries)) => Ok(entries.into_iter().collect()),
        _ => bail!(
            "expected at most {LIST_ENTRIES_MAX} keys and a few megabytes to print; help: to \
             export more, write a new data directory with --into"
        ),
    }
}

/// Writes the state as a snapshot with an empty log. We keep the hard state, so that no epoch is
/// used twice.
fn write(into: &Path, identity: Identity, replayed: ReplayOutcome) -> Result<()> {
    let shown = into.display();
    // Treat an unreadable directory as non-empty.
    let has_content =
        into.exists() && fs::read_dir(into).map_or(true, |mut files| files.next().is_some());
    ensure!(
        !has_content,
        "--into {shown}: expected a new or an empty directory, got one with content"
    );
    fs::create_dir_all(into).with_context(|| format!("cannot create {shown}"))?;

    let ReplayOutcome { snapshot, hard, .. } = replayed;
    let base = snapshot.last;
    let context = || format!("cannot write into {shown}");

    // The log refers to the snapshot, so the snapshot is written first.
    if base.index > 0 {
        let image = snapshot.encode();
        // Tell recovery to accept this snapshot even if the log ends before it.
        let stands_alone = true;
        let path = into.join("snapshot");
        snapshot_file::write(&Disk::default(), &path, identity, stands_alone, &image)
            .with_context(context)?;
    }

    let (mut log, _) = wal::open(&into.join("log"), identity, &Options::default())?;
    let records =
        [WalRecord::Reset(base), WalRecord::Hard(hard), WalRecord::Disk(DiskIdentity::restored())];
    let encoded = records.map(|record| record.encode());
    log.append(&encoded).and_then(|()| log.sync()).with_context(context)
}
