//! Suite defaults and limits. A test checks them against docs/reference/.

use splitbrain_config::units::{Rate, Time};

/// The default number of clients. This gives three or four per node in a three-node cluster.
pub const CLIENTS: u16 = 10;
/// The default rate: light for any store, but enough to have writes in flight at every fault.
pub const RATE: Rate = Rate::PerSecond(500);
/// The default load duration.
pub const DURATION: Time = Time::from_secs(20);
/// The default operation timeout, which is longer than an election should take.
pub const TIMEOUT: Time = Time::from_secs(1);
/// The default timeout for a user's check.
pub const CHECK_TIMEOUT: Time = Time::from_secs(60);

/// The time before the first repeated or random fault, so that clients can write some data to lose.
pub const LEAD_IN: Time = Time::from_secs(1);
/// The time after the last repeated or random fault, so that we can observe the recovery.
pub const TAIL: Time = Time::from_secs(1);
/// The gap between healing a random fault and the next quiet window. It's long enough for a
/// restart.
pub const QUIET_HEAL: Time = Time::from_secs(1);
/// The maximum duration for a canary's fault-free run.
pub const FAULT_FREE: Time = Time::from_secs(3);

/// The maximum number of nodes. Each is a process on this machine.
pub const NODES_MAX: u16 = 9;
/// The maximum number of clients. Each is a connection.
pub const CLIENTS_MAX: u16 = 1000;
/// The maximum rate. Above it, a run would measure the clients instead of the store.
pub const RATE_MAX: u32 = 100_000;
/// The maximum load duration. We judge the history in memory, and an hour at the default rate
/// produces two million operations.
pub const DURATION_MAX: Time = Time::from_secs(3600);
/// The minimum load duration.
pub const DURATION_MIN: Time = Time::from_secs(1);
/// The maximum timeout. A client that waits longer puts no load on the store.
pub const TIMEOUT_MAX: Time = Time::from_secs(60);
/// The minimum timeout. A shorter one would expire merely because the machine is busy.
pub const TIMEOUT_MIN: Time = Time::from_millis(10);
/// The maximum number of faults in a run, after expanding `every`.
pub const FAULTS_MAX: usize = 1000;
/// The maximum weight for a fault in a mix.
pub const WEIGHT_MAX: u32 = 1000;
/// The maximum number of runs in a suite.
pub const RUNS_MAX: usize = 200;
/// The maximum number of workloads in `alongside`. We compare each with all others.
pub const ALONGSIDE_MAX: usize = 32;
/// The maximum name length. Names become directories, and path lengths are limited.
pub const NAME_MAX: usize = splitbrain_record::NAME_MAX;
/// The maximum number of acknowledged writes in a condition. An hour-long run can't produce more.
pub const ACKNOWLEDGED_MAX: u64 = 1_000_000_000;
