//! Runs nodes on other machines, which we reach with the system's OpenSSH.
//!
//! ```text
//! harness: clients, client proxies, status --ssh--> agent: LocalHost, proxies --tunnel--> other agents
//! ```
//!
//! For each run, we start this program on each host as an [`agent`]. The agent has its own
//! `LocalHost` and `Proxies`, and executes the harness's calls on them.
//!
//! Every machine uses the same loopback addresses. For example, if n1 runs on host A and n2 on host
//! B, n1 still connects to a loopback address for n2, and A's agent carries that connection through
//! a tunnel to B. So targets need no changes, and no store listens on a public address.

pub mod agent;
mod connection;
mod copy;
mod host;
mod hosts;
mod inspect;
mod message;
mod session;

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::InvalidValue;

pub(crate) use host::SshHost;
pub(crate) use hosts::{Callbacks, Hosts, HostsSpec};
pub use inspect::Inspector;
pub use message::Inspection;

/// An `ssh` destination: a name from `ssh_config`, an address, or `user@host`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct HostName(String);

impl FromStr for HostName {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<HostName, InvalidValue> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-@:/".contains(c);
        if text.is_empty() || text.starts_with('-') || !text.chars().all(is_allowed) {
            return Err(InvalidValue::new("a host such as `db1` or `user@db1`", text));
        }
        Ok(HostName(text.to_string()))
    }
}

impl TryFrom<String> for HostName {
    type Error = InvalidValue;

    fn try_from(text: String) -> Result<HostName, InvalidValue> {
        text.parse()
    }
}

impl From<HostName> for String {
    fn from(name: HostName) -> String {
        name.0
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_cannot_be_an_option_or_a_command() {
        for name in ["db1", "user@10.0.0.1", "ssh://db1:2222"] {
            assert!(name.parse::<HostName>().is_ok(), "{name}");
        }
        for name in ["", "-oProxyCommand", "a b", "a;b", "$(a)"] {
            assert!(name.parse::<HostName>().is_err(), "{name}");
        }
    }
}
