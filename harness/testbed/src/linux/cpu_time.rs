//! Measures how busy the CPUs are, so that we know how many runs the machine has room for.

use std::time::Duration;

use procfs::{CurrentSI as _, KernelStats};

use super::process_table::ProcessTable;

/// The CPU time of all cores since boot, in clock ticks.
#[derive(Clone, Copy, Debug)]
pub struct CpuTime {
    /// The time spent working, including the time that a hypervisor gave to other machines.
    busy: u64,
    idle: u64,
    /// The time used by the harness and its descendants, including those that have exited.
    ours: u64,
}

impl CpuTime {
    /// Reads the counters; `None` if `/proc` is unreadable.
    pub fn now() -> Option<CpuTime> {
        let ours = ProcessTable::read_below(std::process::id())
            .family(std::process::id())
            .iter()
            .map(|process| process.ticks)
            .sum();
        let cpu = KernelStats::current().ok()?.total;
        let other: u64 = [cpu.irq, cpu.softirq, cpu.steal].into_iter().flatten().sum();
        let idle = cpu.idle + cpu.iowait.unwrap_or(0);
        Some(CpuTime { busy: cpu.user + cpu.nice + cpu.system + other, idle, ours })
    }

    /// Returns how busy the CPUs were, from 0 to 1: either the whole machine's load or our own use
    /// of our `processors`, whichever is higher. `elapsed` is the time since `earlier`.
    pub fn busy_share_since(&self, earlier: CpuTime, elapsed: Duration, processors: u32) -> f64 {
        let busy = self.busy.saturating_sub(earlier.busy);
        let machine_time =
            busy as f64 / (busy + self.idle.saturating_sub(earlier.idle)).max(1) as f64;

        let ours = self.ours.saturating_sub(earlier.ours).min(busy) as f64
            / procfs::ticks_per_second() as f64;
        machine_time.max(ours / elapsed.as_secs_f64() / f64::from(processors)).min(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_own_cpu_time_is_counted() {
        let before = CpuTime::now().unwrap();
        while CpuTime::now().unwrap().ours < before.ours + 5 {}
    }
}
