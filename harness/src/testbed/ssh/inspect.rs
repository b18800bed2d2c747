//! Checks the hosts before the first run: login, architecture, disk space and the store's programs.

use std::path::PathBuf;

use super::HostName;
use super::connection::{Connections, OnReport};
use super::message::{Call, Inspection, PortableTarget};
use crate::store::Target;

/// Agents that run no node. All methods block.
pub struct Inspector {
    hosts: Vec<HostName>,
    agents: Connections,
}

impl Inspector {
    /// Logs in to the hosts, and copies this program to them.
    pub fn open(hosts: &[HostName]) -> anyhow::Result<Inspector> {
        let ignoring =
            |host: &HostName| (host.clone(), None, Box::new(|_: &_, _, _| Ok(())) as OnReport);
        let agents = Connections::open(hosts.iter().map(ignoring).collect())?;
        Ok(Inspector { hosts: hosts.to_vec(), agents })
    }

    /// Returns what each host offers for a target.
    ///
    /// # Errors
    ///
    /// If a host lacks a program of the target, one of `programs`, or disk space.
    pub fn inspect(
        &self,
        target: &Target,
        programs: &[PathBuf],
    ) -> anyhow::Result<Vec<(HostName, Inspection)>> {
        let mut all = Vec::new();
        for (host, agent) in self.hosts.iter().zip(&self.agents.0) {
            let call = Call::Inspect(PortableTarget::of(target), programs.to_vec());
            all.push((host.clone(), agent.call_blocking(call)?));
        }
        Ok(all)
    }
}
