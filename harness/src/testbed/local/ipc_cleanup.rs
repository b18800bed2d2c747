//! Removes the shared memory that a killed process leaves behind.
//!
//! Databases create System V segments to keep two servers off the same data, and remove them only on an
//! orderly exit. The reaper does it instead, because it outlives a killed harness.
//!
//! Process IDs are reused, so objects that are older than the process are left alone.

use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The kernel's table of System V segments (proc(5)). `procfs` cannot read it if any user ID
/// exceeds 16 bits.
const SEGMENTS: &str = "/proc/sysvipc/shm";

/// The error of the objects' timestamps. The kernel's clock is coarse, and segments have whole
/// seconds.
const STAMP_ERROR: Duration = Duration::from_millis(1100);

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
