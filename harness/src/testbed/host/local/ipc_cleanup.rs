//! What a process leaves outside of its folder when it is killed, removed as soon as nobody uses it.
//!
//! That is what libfaketime makes in the shared memory of the machine, by process id, and shared memory of
//! System V, which databases make lest two servers use the same data; both remove theirs only at an
//! orderly end. Called by the reaper, which outlives a killed harness.
//!
//! Process ids are reused, so what is older than our process belongs to an earlier one and stays.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Where Linux keeps shared memory that has a name (shm_overview(7), sem_overview(7)).
const SHARED: &str = "/dev/shm";

/// The kernel's table of shared memory of System V (proc(5)).
const SEGMENTS: &str = "/proc/sysvipc/shm";

/// The kernel stamps these objects with a coarse clock, and segments in whole seconds.
const STAMP_ERROR: Duration = Duration::from_millis(1100);

/// Removes what is left of a process that started after `since` and has ended.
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

/// Removes the unattached shared memory of these processes, each with a time before its start.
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
