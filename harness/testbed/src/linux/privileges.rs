//! Gets the capabilities (capabilities(7)) that namespaces and mounts need.
//!
//! A process that lacks them moves into a new user namespace (user_namespaces(7)), where it has all
//! of them. We don't go by the user ID: in a container, root usually lacks `CAP_SYS_ADMIN` too.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{getegid, geteuid, getppid};
use procfs::process::Process;
use splitbrain_targets::OWN_PROGRAM;

/// The hidden subcommand that writes its parent's ID maps.
pub(crate) const MAP_IDS: &str = "__map-ids";

/// A set of capabilities, with one bit for each.
#[derive(Clone, Copy)]
pub(crate) struct Capabilities(u64);

const DAC_OVERRIDE: u64 = 1 << 1;
const SETGID: u64 = 1 << 6;
const SETUID: u64 = 1 << 7;
const NET_ADMIN: u64 = 1 << 12;
const NET_RAW: u64 = 1 << 13;
const SYS_ADMIN: u64 = 1 << 21;

/// For reading and writing files regardless of their modes.
pub(crate) const FILES: Capabilities = Capabilities(DAC_OVERRIDE);
/// For mount namespaces and mounts.
pub(crate) const MOUNTS: Capabilities = Capabilities(SYS_ADMIN);
/// For network namespaces, their interfaces and packet sockets.
pub(crate) const NETWORKS: Capabilities = Capabilities(SYS_ADMIN | NET_ADMIN | NET_RAW);
const OTHER_USERS: Capabilities = Capabilities(SETUID | SETGID);

/// Makes sure that this process has the `needed` capabilities. It keeps its user and group IDs, and
/// must not have started a thread yet.
pub(crate) fn gain(needed: Capabilities) -> Result<()> {
    if has(needed)? {
        return Ok(());
    }
    if has(OTHER_USERS)? { enter_with_all_ids() } else { enter_with_own_ids() }
}

fn has(Capabilities(needed): Capabilities) -> Result<bool> {
    Ok(Process::myself()?.status()?.capeff & needed == needed)
}

fn enter_with_own_ids() -> Result<()> {
    let user = geteuid();
    let group = getegid();
    unshare(CloneFlags::CLONE_NEWUSER).context("cannot create a user namespace")?;

    fs::write("/proc/self/setgroups", "deny")
        .and_then(|()| fs::write("/proc/self/uid_map", format!("{user} {user} 1")))
        .and_then(|()| fs::write("/proc/self/gid_map", format!("{group} {group} 1")))
        .context("cannot set up a user namespace")
}

/// Enters a user namespace in which a store can still switch to its own user. Only a process
/// outside the namespace may map other users' IDs, so we leave a child behind to do that.
fn enter_with_all_ids() -> Result<()> {
    let mut command = Command::new(OWN_PROGRAM);
    command.arg(MAP_IDS).env_clear().stdin(Stdio::piped()).stderr(Stdio::null());
    let mut mapper = command.spawn().context("cannot start a process for a user namespace")?;

    let entered = unshare(CloneFlags::CLONE_NEWUSER);
    if entered.is_ok() {
        mapper.stdin.as_ref().expect("it is piped").write_all(b"!").ok();
    }
    let mapped = mapper.wait()?;

    entered.context("cannot create a user namespace")?;
    ensure!(mapped.success(), "cannot map the user IDs in a user namespace");
    Ok(())
}

/// Waits for a byte on standard input, and then maps each of our IDs to itself in our parent's new
/// user namespace.
pub(crate) fn map_ids_for_parent() -> Result<()> {
    io::stdin().read_exact(&mut [0])?;
    for map in ["uid_map", "gid_map"] {
        let ours = fs::read_to_string(format!("/proc/self/{map}"))?;
        fs::write(format!("/proc/{}/{map}", getppid()), identity_map(&ours))?;
    }
    Ok(())
}

/// Returns an ID map that keeps all IDs that are valid under the `outer` map.
fn identity_map(outer: &str) -> String {
    let mut map = String::new();
    for line in outer.lines() {
        if let [first, _, count] = line.split_whitespace().collect::<Vec<_>>()[..] {
            map += &format!("{first} {first} {count}\n");
        }
    }
    map
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rootless_container_keeps_all_of_its_ids() {
        let podman = "         0       1000          1\n         1     100000      65536\n";
        assert_eq!(identity_map(podman), "0 0 1\n1 1 65536\n");
    }
}
