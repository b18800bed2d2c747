//! Resource limits: the harness's open files, and the size of the files that a node may write.

use std::io;

use procfs::process::{Limit, LimitValue};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};

use super::process_table;

/// Raises this process's open file limit to the hard limit, and returns the new limit (`None` if
/// unlimited).
///
/// The usual soft limit of 1,024 protects programs that use select(2), which the harness doesn't.
/// Nodes keep the original limit, because their parent, the reaper, starts before this is called.
pub fn raise_open_files() -> io::Result<Option<u64>> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    Ok(maximum)
}

/// Sets a process's soft `RLIMIT_FSIZE` to 0, or back to its hard limit. Needs no privileges.
///
/// # Errors
///
/// If the process is gone or belongs to another user.
pub fn set_file_size(pid: u32, limited: bool) -> io::Result<()> {
    let limit = file_size_limit(pid).ok_or(io::ErrorKind::NotFound)?;
    let pid = Pid::from_raw(pid as i32).ok_or(io::ErrorKind::InvalidInput)?;
    let hard = bytes(limit.hard_limit);
    let soft = if limited { Some(0) } else { hard };
    prlimit(Some(pid), Resource::Fsize, Rlimit { current: soft, maximum: hard })?;
    Ok(())
}

/// Returns a process's soft `RLIMIT_FSIZE` in bytes, or `None` if it is unlimited or the process is
/// gone.
pub(crate) fn file_size(pid: u32) -> Option<u64> {
    bytes(file_size_limit(pid)?.soft_limit)
}

fn file_size_limit(pid: u32) -> Option<Limit> {
    Some(process_table::open(pid)?.limits().ok()?.max_file_size)
}

fn bytes(limit: LimitValue) -> Option<u64> {
    match limit {
        LimitValue::Unlimited => None,
        LimitValue::Value(bytes) => Some(bytes),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn the_file_size_limit_of_a_running_process_is_set_and_lifted() {
        let mut sleeper = Command::new("sleep").arg("60").spawn().unwrap();
        let pid = sleeper.id();
        let before = file_size(pid);
        set_file_size(pid, true).unwrap();
        assert_eq!(file_size(pid), Some(0));
        set_file_size(pid, false).unwrap();
        assert_eq!(file_size(pid), before);
        sleeper.kill().unwrap();
        sleeper.wait().unwrap();
        set_file_size(pid, true).expect_err("the process is gone");
    }
}
