//! Decides how many clusters run at a time.
//!
//! A cluster mostly waits for its timers, so several fit on one processor. How many is measured, as TCP
//! does with its window: the limit grows by one while processors and memory are free, and falls when they
//! are not, or when nodes have waited for a processor.

use std::time::{Duration, Instant};

use procfs::{Current as _, Meminfo};
use splitbrain_record::RunRecord;
use splitbrain_testbed::linux::{CpuTime, limits};

/// The most clusters for each processor, and in all.
const PER_PROCESSOR: u32 = 8;
const CLUSTERS_MAX: u32 = 64;

/// More open files than any plan of a search needs.
const FILES_PER_CLUSTER: u64 = 2_048;

/// The time between two measurements.
const INTERVAL: Duration = Duration::from_secs(1);

/// The shares of processor time below which the limit grows, and above which it falls.
const BUSY_LOW: f64 = 0.8;
const BUSY_HIGH: f64 = 0.95;

/// The limit also falls if a run was starved for more than this share of its load.
const STARVED_MAX: f64 = 0.25;

/// The number of clusters at a time.
pub struct Parallelism {
    limit: usize,
    /// `None` if the limit is fixed.
    meter: Option<Meter>,
}

struct Meter {
    /// The number of workers of the pool.
    limit_max: usize,
    measured: Instant,
    cpu: CpuTime,
    /// The limit that holds even on a busy machine, so that other programs do not take all of our share. It is
    /// 1 until a run has shown that the nodes do not starve, because one cluster may need all processors.
    limit_min: usize,
    /// The moving average of the busy share of the processors; `None` before the first measurement.
    busy: Option<f64>,
    /// The bytes that were available before the first cluster.
    memory: u64,
}

impl Parallelism {
    /// Returns the number of workers with which this machine is certainly busy.
    pub fn workers_max() -> u32 {
        let files = limits::raise_open_files().ok().flatten().unwrap_or(u64::MAX);
        let by_files = u32::try_from(files / FILES_PER_CLUSTER).unwrap_or(u32::MAX);
        (processors() * PER_PROCESSOR).min(by_files).clamp(1, CLUSTERS_MAX)
    }

    /// Always runs this many clusters.
    pub fn fixed(clusters: u32) -> Parallelism {
        Parallelism { limit: clusters as usize, meter: None }
    }

    /// Runs up to `workers` clusters, or one if the machine cannot be measured.
    pub fn measured(workers: u32) -> Parallelism {
        let meter = CpuTime::now().zip(available_memory()).map(|(cpu, memory)| Meter {
            limit_max: workers as usize,
            measured: Instant::now(),
            cpu,
            limit_min: 1,
            busy: None,
            memory,
        });
        Parallelism { limit: 1, meter }
    }

    /// Returns whether a cluster may start beside those that are running.
    pub fn allows_another(&mut self, running: usize) -> bool {
        if let Some(meter) = &mut self.meter
            && meter.measured.elapsed() >= INTERVAL
        {
            let busy = meter.measure_busy_share();
            let by_processors = next_limit(self.limit, running, busy).max(meter.limit_min);
            let limit = by_processors.min(meter.clusters_in_memory(running));
            self.limit = limit.clamp(1, meter.limit_max);
        }
        running < self.limit
    }

    /// Backs off if the nodes of a finished run were starved.
    pub fn learn(&mut self, run: &RunRecord) {
        self.adapt(run.starved.as_secs_f64() > STARVED_MAX * run.load.as_secs_f64());
    }

    fn adapt(&mut self, was_starved: bool) {
        let Some(meter) = &mut self.meter else { return };

        if was_starved {
            self.limit = (self.limit * 3 / 4).max(1);
            meter.limit_min = 1;
        } else {
            meter.limit_min = processors() as usize;
        }
    }
}

fn next_limit(limit: usize, running: usize, busy: f64) -> usize {
    if busy > BUSY_HIGH {
        limit.min(running.saturating_sub(1))
    } else if busy < BUSY_LOW && running >= limit {
        limit + 1
    } else {
        limit
    }
}

impl Meter {
    fn measure_busy_share(&mut self) -> f64 {
        if let Some(now) = CpuTime::now() {
            let share = now.busy_share_since(self.cpu, self.measured.elapsed(), processors());
            self.busy = Some(self.busy.map_or(share, |busy| busy.midpoint(share)));
            self.cpu = now;
        }
        self.measured = Instant::now();
        self.busy.unwrap_or(1.0)
    }

    /// Returns how many clusters fit into half of the memory. They grow while they run.
    fn clusters_in_memory(&self, running: usize) -> usize {
        let used = self.memory.saturating_sub(available_memory().unwrap_or(0));
        let per_cluster = used / running.max(1) as u64;
        let allowed = self.memory.min(memory_limit().unwrap_or(u64::MAX)) / 2;
        (allowed / per_cluster.max(1)) as usize
    }
}

fn processors() -> u32 {
    std::thread::available_parallelism().map_or(1, |count| count.get() as u32)
}

fn available_memory() -> Option<u64> {
    Meminfo::current().ok()?.mem_available
}

/// Returns the limit of a container, whose `/proc/meminfo` describes the whole machine.
fn memory_limit() -> Option<u64> {
    std::fs::read_to_string("/sys/fs/cgroup/memory.max").ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_grows_only_while_it_is_reached_and_processors_are_free() {
        assert_eq!(next_limit(4, 4, 0.5), 5);
        assert_eq!(next_limit(4, 2, 0.5), 4);
        assert_eq!(next_limit(4, 4, 0.9), 4);
        assert_eq!(next_limit(4, 4, 1.0), 3);
    }

    #[test]
    fn starvation_lowers_a_measured_limit_but_no_fixed_one() {
        let mut measured = Parallelism { limit: 8, ..Parallelism::measured(8) };
        let mut fixed = Parallelism::fixed(8);

        measured.adapt(true);
        fixed.adapt(true);

        assert_eq!((measured.limit, fixed.limit), (6, 8));
    }

    #[test]
    fn a_busy_machine_gets_several_clusters_only_after_a_run_that_was_not_starved() {
        let limit_min = |parallelism: &Parallelism| parallelism.meter.as_ref().unwrap().limit_min;
        let mut parallelism = Parallelism::measured(8);
        assert_eq!(limit_min(&parallelism), 1);

        parallelism.adapt(false);
        assert_eq!(limit_min(&parallelism), processors() as usize);

        parallelism.adapt(true);
        assert_eq!(limit_min(&parallelism), 1);
    }
}
