//! Measures how long a node's threads were runnable but waiting for a CPU. This is the run-queue
//! delay in `/proc/PID/task/TID/schedstat`. Time spent sleeping or blocked doesn't count.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::process_table::ProcessStat;

/// Each thread's total delay at the previous reading, keyed by the thread's `/proc` directory.
#[derive(Default)]
pub(crate) struct RunQueueDelays(BTreeMap<PathBuf, Duration>);

impl RunQueueDelays {
    /// Returns the longest delay that any thread in these processes had since the previous call. We
    /// don't add the delays up, since that would make a node with many idle threads look starved.
    pub(crate) fn longest_since_last(&mut self, processes: &[ProcessStat]) -> Duration {
        let before = std::mem::take(&mut self.0);
        for process in processes {
            let threads = fs::read_dir(format!("/proc/{}/task", process.pid));
            for thread in threads.into_iter().flatten().flatten().map(|entry| entry.path()) {
                self.0.extend(total_delay(&thread).map(|delay| (thread, delay)));
            }
        }

        let growth = self.0.iter().map(|(thread, total)| {
            total.saturating_sub(before.get(thread).copied().unwrap_or_default())
        });
        growth.max().unwrap_or_default()
    }
}

fn total_delay(thread: &Path) -> Option<Duration> {
    let line = fs::read_to_string(thread.join("schedstat")).ok()?;
    Some(Duration::from_nanos(line.split_whitespace().nth(1)?.parse().ok()?))
}
