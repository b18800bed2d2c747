//! Decides how many clusters run at a time.
//!
//! A cluster mostly waits for timers, so several fit on one CPU. We find the right number the way
//! TCP finds its window size. For example, if each cluster keeps 15 % of the CPUs busy, the limit
//! doubles until it is six. We lower it when CPU or memory runs short, or when nodes had to wait for
//! a CPU.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use procfs::process::Process;
use procfs::{Current as _, Meminfo, ProcessCGroup};
use splitbrain_record::RunRecord;
use splitbrain_testbed::linux::{CpuTime, limits};

/// The maximum number of clusters per CPU, and in total.
const PER_PROCESSOR: u32 = 8;
const CLUSTERS_MAX: u32 = 64;

/// How many open files we allow for each cluster that runs beside others.
pub(crate) const FILES_PER_CLUSTER: u64 = 2_048;

/// The time between two measurements.
const INTERVAL: Duration = Duration::from_millis(500);

/// How many measurements the cost of a cluster is averaged over. A run is nearly idle in some
/// phases, and a cluster that we start then can't be taken back.
const COST_SAMPLES: u32 = 30;

/// The limit grows while the expected CPU utilization is below the low mark, and shrinks when the
/// current one is above the high mark.
const BUSY_LOW: f64 = 0.8;
const BUSY_HIGH: f64 = 0.95;

/// The limit also shrinks if a run was starved for more than this fraction of its load phase.
const STARVED_MAX: f64 = 0.25;

/// Limits how many clusters run at a time.
pub struct Parallelism {
    limit: usize,
    /// `None` if the machine cannot be measured.
    meter: Option<Meter>,
}

struct Meter {
    /// The number of pool workers.
    limit_max: usize,
    measured: Instant,
    cpu: CpuTime,
    /// High CPU usage never pushes the limit below this, so that other programs on a busy machine
    /// can't crowd us out. It stays at 1 until a run shows that the nodes aren't starved, because a
    /// single cluster may need every CPU.
    limit_min: usize,
    /// A moving average of CPU utilization, or `None` before the first measurement.
    busy: Option<f64>,
    cost: Cost,
    /// The available memory in bytes before the first cluster started.
    memory: u64,
}

/// The average share of the CPUs that is busy per running cluster.
#[derive(Default)]
struct Cost {
    per_cluster: f64,
    samples: u32,
}

impl Cost {
    fn record(&mut self, busy: f64, running: usize) {
        if running > 0 {
            self.samples = (self.samples + 1).min(COST_SAMPLES);
            let sample = busy / running as f64;
            self.per_cluster += (sample - self.per_cluster) / f64::from(self.samples);
        }
    }
}

impl Parallelism {
    /// Returns a worker count that's certainly enough to keep this machine busy.
    pub fn workers_max() -> u32 {
        let files = limits::raise_open_files().ok().flatten().unwrap_or(u64::MAX);
        let by_files = u32::try_from(files / FILES_PER_CLUSTER).unwrap_or(u32::MAX);
        (processors() * PER_PROCESSOR).min(by_files).clamp(1, CLUSTERS_MAX)
    }

    /// Runs up to `workers` clusters, or one if the machine cannot be measured.
    pub(super) fn new(workers: usize) -> Parallelism {
        let meter = CpuTime::now().zip(available_memory()).map(|(cpu, memory)| Meter {
            limit_max: workers,
            measured: Instant::now(),
            cpu,
            limit_min: 1,
            busy: None,
            cost: Cost::default(),
            memory,
        });
        Parallelism { limit: 1, meter }
    }

    /// Returns whether another cluster may start, given how many are running.
    pub(super) fn allows_another(&mut self, running: usize) -> bool {
        if let Some(meter) = &mut self.meter
            && meter.measured.elapsed() >= INTERVAL
        {
            let busy = meter.measure_busy_share(running);
            let by_processors =
                next_limit(self.limit, running, busy, &meter.cost).max(meter.limit_min);
            let limit = by_processors.min(meter.clusters_in_memory(running));
            self.limit = limit.clamp(1, meter.limit_max);
        }
        running < self.limit
    }

    /// Returns how many clusters will probably run at a time, judging by what they have cost so far.
    pub(super) fn expected(&self) -> usize {
        let Some(meter) = &self.meter else { return self.limit };
        let by_processors = (BUSY_LOW / meter.cost.per_cluster).round() as usize;
        by_processors.max(meter.limit_min).min(meter.limit_max)
    }

    /// Backs off if a finished run's nodes were starved.
    pub(super) fn learn(&mut self, run: &RunRecord) {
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

fn next_limit(limit: usize, running: usize, busy: f64, cost: &Cost) -> usize {
    if busy > BUSY_HIGH {
        limit.min(running.saturating_sub(1))
    } else if cost.per_cluster * (running as f64) < BUSY_LOW && running >= limit {
        let affordable = (BUSY_LOW / cost.per_cluster).ceil() as usize;
        affordable.clamp(limit + 1, 2 * limit)
    } else {
        limit
    }
}

impl Meter {
    fn measure_busy_share(&mut self, running: usize) -> f64 {
        if let Some(now) = CpuTime::now() {
            let share = now.busy_share_since(self.cpu, self.measured.elapsed(), processors());
            self.busy = Some(self.busy.map_or(share, |busy| busy.midpoint(share)));
            self.cost.record(share, running);
            self.cpu = now;
        }
        self.measured = Instant::now();
        self.busy.unwrap_or(1.0)
    }

    /// Returns how many clusters fit in half the memory. We leave headroom because they grow as
    /// they run.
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

/// Returns the memory limit of our container, systemd unit or batch job. `/proc/meminfo` describes
/// the whole machine.
fn memory_limit() -> Option<u64> {
    let cgroups = Process::myself().ok()?.cgroups().ok()?;
    cgroups.0.iter().filter_map(|cgroup| limit_of(cgroup, Path::new("/sys/fs/cgroup"))).min()
}

/// Returns the lowest memory limit among a cgroup and its ancestors. See cgroups(7).
fn limit_of(cgroup: &ProcessCGroup, mount: &Path) -> Option<u64> {
    // Version 2 has the hierarchy 0, and version 1 has a hierarchy for each controller.
    let (root, file) = if cgroup.hierarchy == 0 {
        (mount.to_path_buf(), "memory.max")
    } else if cgroup.controllers.iter().any(|controller| controller == "memory") {
        (mount.join("memory"), "memory.limit_in_bytes")
    } else {
        return None;
    };

    let read = |ancestor: &Path| fs::read_to_string(root.join(ancestor).join(file)).ok();
    let limits = Path::new(cgroup.pathname.trim_start_matches('/')).ancestors().filter_map(read);
    limits.filter_map(|limit| limit.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_grows_only_while_it_is_reached_and_processors_are_free() {
        let cost = |per_cluster| Cost { per_cluster, samples: 1 };

        assert_eq!(next_limit(4, 4, 0.5, &cost(0.125)), 7);
        assert_eq!(next_limit(4, 4, 0.1, &cost(0.025)), 8);
        assert_eq!(next_limit(4, 4, 0.7, &cost(0.175)), 5);
        assert_eq!(next_limit(4, 2, 0.5, &cost(0.25)), 4);
        assert_eq!(next_limit(4, 4, 0.9, &cost(0.225)), 4);
        assert_eq!(next_limit(4, 4, 1.0, &cost(0.25)), 3);
    }

    #[test]
    fn an_idle_moment_does_not_raise_the_limit() {
        let mut cost = Cost::default();
        (0..20).for_each(|_| cost.record(0.5, 1));
        cost.record(0.1, 2);

        assert_eq!(next_limit(2, 2, 0.1, &cost), 2);
    }

    #[test]
    fn the_memory_limit_may_be_on_any_ancestor_of_our_cgroup() {
        let mount = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("jobs/memory.max", "9000"),
            ("jobs/7/memory.max", "2000"),
            ("jobs/7/step/memory.max", "max"),
            ("memory/jobs/memory.limit_in_bytes", "3000"),
        ] {
            let path = mount.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{limit}\n")).unwrap();
        }
        let limit = |hierarchy, controller: &str| {
            let controllers = vec![controller.to_string()];
            let cgroup = ProcessCGroup { hierarchy, controllers, pathname: "/jobs/7/step".into() };
            limit_of(&cgroup, mount.path())
        };

        assert_eq!(
            [limit(0, ""), limit(4, "memory"), limit(5, "cpu")],
            [Some(2000), Some(3000), None]
        );
    }

    #[test]
    fn starvation_lowers_the_limit() {
        let mut parallelism = Parallelism { limit: 8, ..Parallelism::new(8) };

        parallelism.adapt(true);

        assert_eq!(parallelism.limit, 6);
    }

    #[test]
    fn a_busy_machine_gets_several_clusters_only_after_a_run_that_was_not_starved() {
        let limit_min = |parallelism: &Parallelism| parallelism.meter.as_ref().unwrap().limit_min;
        let mut parallelism = Parallelism::new(8);
        assert_eq!(limit_min(&parallelism), 1);

        parallelism.adapt(false);
        assert_eq!(limit_min(&parallelism), processors() as usize);

        parallelism.adapt(true);
        assert_eq!(limit_min(&parallelism), 1);
    }
}
