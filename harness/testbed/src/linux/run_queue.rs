//! Measures how long the threads of a node were runnable but had no processor: the run-queue delay in
//! `/proc/PID/task/TID/schedstat`. A thread that sleeps or is blocked has none.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::process_table::ProcessStat;

/// The total delay of each thread at the previous reading, by the thread's directory.
#[derive(Default)]
pub(crate) struct RunQueueDelays(BTreeMap<PathBuf, Duration>);

impl RunQueueDelays {
    /// Returns the longest delay of any thread of these processes since the previous call. A sum would
    /// make a node with many idle threads look starved.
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
