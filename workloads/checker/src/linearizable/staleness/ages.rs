//! Measures how stale each register read is.
//!
//! A version is *visible* once its write is acknowledged, or a read that returned it has ended. A
//! read of `v` missed any write that was sent after `v` became visible, and that itself became
//! visible before the read began. For example, if `x=2` replaces `x=1` and is acknowledged at 3 s,
//! a read of 1 that begins at 5 s is 2 s stale.

use splitbrain_history::operation::Reply;
use splitbrain_history::{History, Micros, Operation, OperationId};

use crate::support::time::{LogicalTime, NEVER, begin};
use crate::support::versions::{ABSENT, VersionId, Versions, beyond_registers, by_key};

/// Returns each read's staleness: the time since the first write that it missed became visible.
/// Only covers registers with unique values.
pub fn read_ages(history: &History) -> Vec<(OperationId, Micros)> {
    if beyond_registers(history).is_some() {
        return Vec::new();
    }
    let keys = by_key(history).into_iter();
    let registers =
        keys.filter_map(|(key, operations)| Versions::build(history, key, &operations).ok());
    registers.flat_map(|versions| register_read_ages(&versions)).collect()
}

fn register_read_ages(versions: &Versions<'_>) -> Vec<(OperationId, Micros)> {
    let by_sending = visible_versions_by_sending(versions);
    let first_visible_from = first_visible_by_suffix(versions, &by_sending);

    let mut ages = Vec::new();
    for read in versions.operations.iter().map(|id| versions.operation(*id)) {
        let Some(seen) = observed_version(versions, read) else { continue };
        let visible_at = visible_by(versions, seen);
        let first_newer =
            by_sending.partition_point(|version| versions.versions[*version].begin <= visible_at);

        let age = match first_visible_from.get(first_newer) {
            Some(&missed) if visible_by(versions, missed) < begin(read) => {
                read.invoked.at.saturating_sub(visible_by_clock(versions, missed))
            }
            _ => Micros(0),
        };
        ages.push((read.id, age));
    }
    ages
}

/// Returns the time by which a version was certainly visible.
fn visible_by(versions: &Versions<'_>, version: VersionId) -> LogicalTime {
    match version {
        ABSENT => 0,
        _ => versions.versions[version].end.min(versions.versions[version].first_read_end.0),
    }
}

/// Like [`visible_by`], but returns the clock time.
fn visible_by_clock(versions: &Versions<'_>, version: VersionId) -> Micros {
    let visible = &versions.versions[version];
    let by = if visible.end <= visible.first_read_end.0 {
        visible.writer
    } else {
        visible.first_read_end.1
    };
    let stamp = by.and_then(|id| versions.operation(id).completed);
    stamp.map_or(Micros(0), |stamp| stamp.at)
}

/// Returns the version that a read or a failed compare-and-set observed, if it was written.
fn observed_version(versions: &Versions<'_>, operation: &Operation) -> Option<VersionId> {
    match operation.reply()? {
        Reply::Read(seen) | Reply::Compared { swapped: false, observed: seen } => {
            versions.version_of(*seen)
        }
        _ => None,
    }
}

/// Returns the written versions that ever become visible, ordered by when their writes were
/// invoked.
fn visible_versions_by_sending(versions: &Versions<'_>) -> Vec<VersionId> {
    // Version 0 is the initial absence, which has no write.
    let mut written: Vec<VersionId> = (1..versions.versions.len())
        .filter(|version| visible_by(versions, *version) != NEVER)
        .collect();
    written.sort_unstable_by_key(|version| versions.versions[*version].begin);
    written
}

/// Returns, for each suffix of `written`, the version that became visible first.
fn first_visible_by_suffix(versions: &Versions<'_>, written: &[VersionId]) -> Vec<VersionId> {
    let mut earliest = written.to_vec();
    for index in (0..earliest.len().saturating_sub(1)).rev() {
        if visible_by(versions, earliest[index + 1]) < visible_by(versions, earliest[index]) {
            earliest[index] = earliest[index + 1];
        }
    }
    earliest
}
