//! Prevents two runs on one machine from using the same fixed localhost port. Otherwise, one run's
//! nodes would fail to bind the port, or would join the other run's cluster.

use std::os::fd::{AsRawFd as _, OwnedFd};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, bind, socket};
use splitbrain_targets::description::Description;
use splitbrain_testbed::Placement;
use tokio::sync::watch;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Locks the target's fixed ports, waiting for any other run that's using them. We lock in
/// ascending order to avoid deadlocks.
///
/// # Errors
///
/// If the run is interrupted first, or we can't create a socket.
pub(crate) async fn lock(
    description: &Description,
    interrupt: &watch::Receiver<bool>,
) -> anyhow::Result<Vec<PortLock>> {
    let mut locks = Vec::new();
    if Placement::choose(description).shares_localhost() {
        for port in description.fixed_local_ports() {
            locks.push(PortLock::acquire(port, interrupt).await?);
        }
    }
    Ok(locks)
}

/// A lock on one port, across all users. It's a socket name in the unix(7) abstract namespace,
/// which has the same scope as the port. The kernel releases it no matter how the process ends.
pub(crate) struct PortLock {
    _socket: OwnedFd,
}

impl PortLock {
    async fn acquire(port: u16, interrupt: &watch::Receiver<bool>) -> anyhow::Result<PortLock> {
        if let Some(lock) = PortLock::try_acquire(port)? {
            return Ok(lock);
        }

        tracing::warn!("waiting for another run that uses the same port on localhost");
        loop {
            tokio::time::sleep(RETRY_INTERVAL).await;
            ensure!(!*interrupt.borrow(), "interrupted");
            if let Some(lock) = PortLock::try_acquire(port)? {
                return Ok(lock);
            }
        }
    }

    fn try_acquire(port: u16) -> anyhow::Result<Option<PortLock>> {
        // We never listen, so nobody can connect.
        let name = UnixAddr::new_abstract(format!("splitbrain-port-{port}").as_bytes())?;
        let socket = socket(AddressFamily::Unix, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
        match bind(socket.as_raw_fd(), &name) {
            Ok(()) => Ok(Some(PortLock { _socket: socket })),
            Err(Errno::EADDRINUSE) => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot lock port {port}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_has_one_holder_at_a_time() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let (_, running) = watch::channel(false);
        let (_, interrupted) = watch::channel(true);

        let first = PortLock::acquire(port, &running).await.unwrap();
        assert!(PortLock::acquire(port, &interrupted).await.is_err());

        drop(first);
        PortLock::acquire(port, &running).await.unwrap();
    }
}
