//! Measures how much CPU other programs use, so that we can discard measurements taken on a busy
//! machine. The numbers come from `/proc`.
//!
//! For example, if all cores together ran for 1,000 ticks, 600 of them busy, and our processes used
//! 550, the background load is 5 %.

use std::fs;

use anyhow::{Context, Result};

/// Clock ticks since the machine started.
#[derive(Clone, Copy)]
pub struct Sample {
    /// All ticks of all cores, including idle ones.
    total: u64,
    /// The ticks that were not idle.
    busy: u64,
    /// The ticks used by the benchmark's own processes.
    ours: u64,
}

/// Samples the CPU time used by the whole machine and by the given processes.
pub fn sample(pids: &[u32]) -> Result<Sample> {
    let stat = fs::read_to_string("/proc/stat").context("cannot read /proc/stat")?;
    let first = stat.lines().next().unwrap_or_default();
    let ticks: Vec<u64> =
        first.split_whitespace().skip(1).filter_map(|field| field.parse().ok()).collect();
    // user, nice, system, idle, iowait, irq, softirq, steal; see proc_stat(5).
    anyhow::ensure!(ticks.len() >= 8, "/proc/stat: expected eight columns, got \"{first}\"");
    let total: u64 = ticks[..8].iter().sum();
    let busy = total - ticks[3] - ticks[4];
    let ours = pids.iter().filter_map(|pid| process(*pid)).sum();
    Ok(Sample { total, busy, ours })
}

/// Returns a process's user and system time, or `None` if it has exited.
fn process(pid: u32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The process name may contain spaces, so skip to its closing parenthesis.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    Some(fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?)
}

impl Sample {
    /// Returns the background load since an earlier sample, in percent of all cores.
    pub fn since(self, before: Sample) -> f64 {
        let busy = self.busy - before.busy;
        // This includes all interrupts, although some are ours.
        let others = busy.saturating_sub(self.ours.saturating_sub(before.ours));
        100.0 * others as f64 / (self.total - before.total).max(1) as f64
    }
}
