//! Removes the shared memory that a killed process leaves behind.
//!
//! Databases create System V segments to keep two servers off the same data, and only remove them
//! on an orderly exit. So the reaper removes them instead, since it outlives even a killed harness.
//!
//! PIDs are reused, so we leave a segment alone if it is older than the process.

use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The kernel's table of System V segments (proc(5)). `procfs` cannot read it if any user ID
/// exceeds 16 bits.
const SEGMENTS: &str = "/proc/sysvipc/shm";

/// How far off a segment's timestamp can be. The kernel's clock is coarse, and the timestamps are
/// whole seconds.
const STAMP_ERROR: Duration = Duration::from_millis(1100);

/// Removes the unattached segments that these processes created. Each PID comes with a time from
/// before the process started.
pub(crate) fn remove_segments(creators: &[(u32, SystemTime)]) {
    let table = std::fs::read_to_string(SEGMENTS).unwrap_or_default();
    for segment in unused_segments(&table, creators) {
        let _ = Command::new("ipcrm").args(["-m", segment]).status();
    }
}

/// Returns the IDs for the segments in `table` that one of `creators` created and that no process
/// is using.
fn unused_segments<'t>(table: &'t str, creators: &[(u32, SystemTime)]) -> Vec<&'t str> {
    let mut unused = Vec::new();
    for segment in table.lines().filter_map(parse_segment) {
        let is_ours = creators
            .iter()
            .any(|&(pid, since)| pid == segment.creator && segment.created + STAMP_ERROR >= since);
        if is_ours && !segment.is_attached {
            unused.push(segment.id);
        }
    }
    unused
}

/// A row in [`SEGMENTS`].
struct Segment<'t> {
    id: &'t str,
    /// The PID that created the segment.
    creator: u32,
    is_attached: bool,
    created: SystemTime,
}

/// Parses the columns `shmid`, `cpid`, `nattch` and `ctime`. Returns `None` for the heading.
fn parse_segment(line: &str) -> Option<Segment<'_>> {
    let fields: Vec<&str> = line.split_ascii_whitespace().collect();
    Some(Segment {
        id: fields.get(1).copied()?,
        creator: fields.get(4)?.parse().ok()?,
        is_attached: *fields.get(6)? != "0",
        created: UNIX_EPOCH + Duration::from_secs(fields.get(13)?.parse().ok()?),
    })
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
