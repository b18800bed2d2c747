//! How busy others keep the machine. The same store answers later beside a build, so whoever compares latencies
//! has to know.

use std::fs;

use super::process_table::ProcessTable;

/// What the processors have done since the machine started, in clock ticks (proc_stat(5)).
#[derive(Clone, Copy, Debug)]
pub struct ProcessorTime {
    all: u64,
    idle: u64,
    /// What the harness and all that it has started used, also those that have ended.
    ours: u64,
}

impl ProcessorTime {
    /// Reads it now; `None` without a readable `/proc`.
    pub fn now() -> Option<ProcessorTime> {
        let ours =
            ProcessTable::read().family(std::process::id()).iter().map(|entry| entry.ticks).sum();
        let (all, idle) = parse(&fs::read_to_string("/proc/stat").ok()?)?;
        Some(ProcessorTime { all, idle, ours })
    }

    /// The share that others used since an earlier moment, from 0 to 1.
    pub fn taken_since(&self, earlier: ProcessorTime) -> f64 {
        let since = |of: fn(&ProcessorTime) -> u64| of(self).saturating_sub(of(&earlier));
        let (all, idle, ours) = (since(|it| it.all), since(|it| it.idle), since(|it| it.ours));
        all.saturating_sub(idle).saturating_sub(ours) as f64 / all.max(1) as f64
    }
}

/// All ticks, and those without work. Time that a hypervisor gave to other machines is work of others.
fn parse(stat: &str) -> Option<(u64, u64)> {
    let ticks = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace().take(8);
    let ticks: Vec<u64> = ticks.map(str::parse).collect::<Result<_, _>>().ok()?;
    let [_user, _nice, _system, idle, waits_for_disk, ..] = ticks[..] else { return None };
    Some((ticks.iter().sum(), idle + waits_for_disk))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_neither_idle_nor_ours_is_taken() {
        let stat = "cpu  100 0 50 800 50 0 0 100 7 7\ncpu0 1 1 1 1 1 1 1 1 1 1\n";
        assert_eq!(parse(stat), Some((1100, 850)));
        let time = |all, idle, ours| ProcessorTime { all, idle, ours };
        assert_eq!(time(1100, 850, 70).taken_since(time(100, 50, 20)), 0.15);
        assert_eq!(time(100, 50, 70).taken_since(time(100, 50, 70)), 0.0);
    }

    #[test]
    fn our_own_work_is_not_taken() {
        let before = ProcessorTime::now().unwrap();
        while ProcessorTime::now().unwrap().ours < before.ours + 5 {}
    }
}
