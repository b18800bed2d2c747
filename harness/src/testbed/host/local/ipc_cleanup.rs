//! Removes the shared memory that a killed process leaves behind.
//!
//! libfaketime creates POSIX shared memory named after the process ID, and databases create System
//! V segments to keep two servers off the same data. Both clean up only on an orderly exit. The
//! reaper does it instead, because it outlives a killed harness.
//!
//! Process IDs are reused, so objects that are older than the process are left alone.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The directory of named shared memory and semaphores (shm_overview(7), sem_overview(7)).
const SHARED: &str = "/dev/shm";

/// The kernel's table of System V segments (proc(5)). `procfs` cannot read it if any user ID
/// exceeds 16 bits.
const SEGMENTS: &str = "/proc/sysvipc/shm";

/// The error of the objects' timestamps. The kernel's clock is coarse, and segments have whole
/// seconds.
const STAMP_ERROR: Duration = Duration::from_millis(1100);

/// Removes libfaketime's objects for an exited process that started after `since`.
pub(super) fn remove(pid: u32, since: SystemTime) {
    for name in [format!("faketime_shm_{pid}"), format!("sem.faketime_sem_{pid}")] {
        let path = Path::new(SHARED).join(name);
        let changed = path.symlink_metadata().and_then(|metadata| metadata.modified());
        if changed.is_ok_and(|changed| changed + STAMP_ERROR >= since) {
            // The reaper has no way to report a failure.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// Removes the unattached segments of these processes. Each comes with a time before its start.
pub(super) fn remove_segments(creators: &[(u32, SystemTime)]) {
    let table = std::fs::read_to_string(SEGMENTS).unwrap_or_default();
    for segment in unused_segments(&table, creators) {
        let _ = Command::new("ipcrm").args(["-m", segment]).status();
    }
}

fn unused_segments<'t>(table: &'t str, creators: &[(u32, SystemTime)]) -> Vec<&'t str> {
    let segments = table.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let (id, creator, users) =
            (fields.get(1)?, fields.get(4)?.parse::<u32>().ok()?, fields.get(6)?);
        let created = UNIX_EPOCH + Duration::from_secs(fields.get(13)?.parse().ok()?);
        let is_ours = |(pid, since): &(u32, _)| *pid == creator && created + STAMP_ERROR >= *since;
        (*users == "0" && creators.iter().any(is_ours)).then_some(*id)
    });
    segments.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unattached_segments_that_our_own_process_created_are_removed() {
        let table = "
       key shmid perms size  cpid  lpid nattch   uid   gid  cuid  cgid atime dtime ctime
  10199375     5   600   56  9443  9443      0   101   104   101   104     0     0  4000
  10199376     6   600   56  9443  9588      0   101   104   101   104     0     0  5000
  10199377     7   600   56  9443  9588      2   101   104   101   104     0     0  5000
  10199378     8   600   56  9444  9588      0   101   104   101   104     0     0  5000";
        let since = UNIX_EPOCH + Duration::from_millis(5_000_900);
        assert_eq!(unused_segments(table, &[(1, since), (9443, since)]), ["6"]);
    }
}
