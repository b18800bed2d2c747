//! Checks the hosts before the first run: login, architecture, disk space and the store's programs.

use splitbrain_targets::Settings;
use splitbrain_targets::Target;

use super::HostName;
use super::connection::{Connections, Destination};
use super::message::{Inspection, PortableTarget, SshCall};

/// Agents that only inspect their hosts, without running any nodes. All methods block.
pub struct Inspector {
    hosts: Vec<HostName>,
    agents: Connections,
}

impl Inspector {
    /// Logs in to the hosts, and copies this program to them.
    pub fn open(hosts: &[HostName]) -> anyhow::Result<Inspector> {
        let destinations = hosts.iter().map(|host| Destination {
            name: host.clone(),
            forward: None,
            on_report: Box::new(|_: &_, _, _| Ok(())),
        });
        let agents = Connections::open(destinations.collect())?;
        Ok(Inspector { hosts: hosts.to_vec(), agents })
    }

    /// Returns what each host offers for a target.
    ///
    /// # Errors
    ///
    /// If a host lacks one of the target's programs, one of `changes`, or disk space.
    pub fn inspect(
        &self,
        target: &Target,
        changes: &[Settings],
    ) -> anyhow::Result<Vec<(HostName, Inspection)>> {
        let mut all = Vec::new();
        for (host, agent) in self.hosts.iter().zip(&self.agents.0) {
            let call = SshCall::Inspect(PortableTarget::from_target(target), changes.to_vec());
            all.push((host.clone(), agent.call_blocking(call)?));
        }
        Ok(all)
    }
}
