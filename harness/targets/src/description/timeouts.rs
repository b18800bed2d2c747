//! A target's `timeouts`, which limit every wait on the store.
//!
//! A wait ends as soon as its condition holds, so generous timeouts don't slow down a healthy
//! store.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;

use super::Description;

/// A target's timeouts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TimeoutsSpec {
    /// How long a started node may take to become ready, including after a kill and on damaged
    /// data; 30s by default.
    pub start: Option<Time>,
    /// How long a node may take to exit after its stop signal; 30s by default.
    pub stop: Option<Time>,
    /// How long a node may take to respond to `status`, `ready`, `owner` or `members`; 2s by
    /// default.
    pub status: Option<Time>,
    /// How long one command or operator request may take; 60s by default. It applies to `before`,
    /// `after`, `promote`, each task step, and fault commands.
    pub command: Option<Time>,
    /// How long the healed cluster may take to catch up and serve requests again; 20s by default.
    pub settle: Option<Time>,
}

/// A store's timeouts, with the defaults filled in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// How long a node may take to become ready after it starts.
    pub start: Duration,
    /// How long a node may take to exit after the stop signal.
    pub stop: Duration,
    /// How long a node may take to respond to a status request.
    pub status: Duration,
    /// How long one command or operator request may take.
    pub command: Duration,
    /// How long the cluster may take to catch up and serve requests after a heal.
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
    /// Returns the timeout for a fault's entire heal. Each wait within the heal has a shorter
    /// timeout, so we only reach this one if several nodes are slow in turn.
    pub fn heal(&self) -> Duration {
        2 * (self.stop + self.start + self.command) + self.settle
    }
}

impl Description {
    /// Returns the timeouts, with the defaults filled in.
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
