//! The `timeouts` of a description, which limit every wait on the store.
//!
//! A wait ends as soon as its condition holds, so generous limits cost a healthy store nothing.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;

use super::Description;

/// A target's timeouts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TimeoutsSpec {
    /// The time that a started node may take to become ready, including after a kill and on damaged
    /// data; 30s by default.
    pub start: Option<Time>,
    /// The time that a node may take to exit after its stop signal; 30s by default.
    pub stop: Option<Time>,
    /// The time that a node may take to respond to `status`, `ready`, `owner` or `members`; 2s by
    /// default.
    pub status: Option<Time>,
    /// The time that one command or operator request may take; 60s by default. It applies to
    /// `before`, `after`, `promote`, each step of a task, and the commands of faults.
    pub command: Option<Time>,
    /// The time that the healed cluster may take to catch up and to serve again; 20s by default.
    pub settle: Option<Time>,
}

/// The time limits of a store, with the defaults filled in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// From the start of a node until it is ready.
    pub start: Duration,
    /// From the stop signal until the node has exited.
    pub stop: Duration,
    /// For one answer about the state of a node.
    pub status: Duration,
    /// For one command or operator's request.
    pub command: Duration,
    /// From a heal until the cluster has caught up and serves.
    pub settle: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            start: Duration::from_secs(30),
            stop: Duration::from_secs(30),
            status: Duration::from_secs(2),
            command: Duration::from_secs(60),
            settle: Duration::from_secs(20),
        }
    }
}

impl Timeouts {
    /// Returns the limit for the whole heal of a fault. Each of its waits has a shorter one, so
    /// this is reached only if several nodes are slow in turn.
    pub fn heal(&self) -> Duration {
        2 * (self.stop + self.start + self.command) + self.settle
    }
}

impl Description {
    /// Returns the time limits.
    pub fn timeouts(&self) -> Timeouts {
        let TimeoutsSpec { start, stop, status, command, settle } = self.general.timeouts;
        let mut default = Timeouts::default();
        if self.has_pods() {
            // The kubelet pulls images, and delays a restart by up to five minutes.
            default.start = Duration::from_secs(180);
            default.settle = Duration::from_secs(60);
        }

        Timeouts {
            start: start.map_or(default.start, Time::duration),
            stop: stop.map_or(default.stop, Time::duration),
            status: status.map_or(default.status, Time::duration),
            command: command.map_or(default.command, Time::duration),
            settle: settle.map_or(default.settle, Time::duration),
        }
    }
}
