//! A packet switch: one thread that reads every node's Ethernet frames, and forwards them.
//!
//! It needs no firewall or queueing discipline. The nodes' own TCP stacks talk to each other, so
//! they react to a fault as they would on a real network. For example, to cut `n1->n2` we simply
//! drop n1's frames to n2. n1's kernel retransmits with backoff, and eventually times out unless we
//! heal the link first.
//!
//! Each port leads either to one node's namespace ([`NamespaceSwitch`]), or to a bridge that
//! containers share.

mod abstract_sockets;
mod connection;
mod forwarder;
mod held;
mod link;
mod namespaces;
mod packet;
mod packet_faults;
mod ports;
mod refusals;
mod replies;

use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::bail;
use async_trait::async_trait;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::unistd::read;
use parking_lot::Mutex;
use splitbrain_record::{Link, NetworkFinding};

use super::{LinkChange, LinkEvidence, Links, ReplyBreakpoints};
use forwarder::Forwarder;
pub use namespaces::NamespaceSwitch;
use ports::Ports;
pub(crate) use ports::{SWITCH_MAC, Station};

/// Large enough for any frame, even with segmentation offload.
const FRAME_MAX: usize = 128 << 10;

/// The most frames we read from one port before giving the others a turn.
const BATCH: usize = 32;

/// A running switch. Dropping it stops the thread.
pub(crate) struct Switch {
    shared: Arc<Shared>,
    /// Writing a byte here makes the thread recheck its timers.
    waker: UnixStream,
    thread: std::thread::JoinHandle<()>,
}

struct Shared {
    forwarder: Mutex<Forwarder>,
    /// The error that stopped the thread.
    failure: OnceLock<Errno>,
}

impl Switch {
    /// Starts forwarding frames between stations. `ports` are packet sockets.
    pub(crate) fn start(ports: Vec<OwnedFd>, stations: Vec<Station>) -> io::Result<Switch> {
        let ports: Arc<[OwnedFd]> = ports.into();
        let forwarder = Forwarder::new(Ports::new(ports.clone(), stations));
        let shared =
            Arc::new(Shared { forwarder: Mutex::new(forwarder), failure: OnceLock::new() });

        let (waker, woken) = UnixStream::pair()?;
        let theirs = shared.clone();
        let thread = std::thread::Builder::new().name("switch".into()).spawn(move || {
            if let Err(error) = forward(&theirs.forwarder, &ports, &woken) {
                theirs.failure.get_or_init(|| error);
            }
        })?;
        Ok(Switch { shared, waker, thread })
    }
}

#[async_trait]
impl Links for Switch {
    async fn change(&self, links: &[Link], change: LinkChange) -> anyhow::Result<()> {
        self.shared.forwarder.lock().change(links, change);
        Ok((&self.waker).write_all(&[0])?)
    }

    fn traffic(&self, link: Link) -> Option<LinkEvidence> {
        Some(self.shared.forwarder.lock().traffic(link))
    }

    /// Always zero. The retransmission timers are in the nodes' kernels, so whoever created the
    /// switch must ask them.
    fn backoff(&self) -> anyhow::Result<Duration> {
        Ok(Duration::ZERO)
    }

    fn watch_requests(&self, breakpoints: &Arc<ReplyBreakpoints>) {
        self.shared.forwarder.lock().watch_requests(breakpoints);
    }

    fn check(&self) -> anyhow::Result<()> {
        match self.shared.failure.get() {
            Some(error) => bail!("the packet switch has failed: {error}"),
            None if self.thread.is_finished() => bail!("the packet switch has panicked"),
            None => Ok(()),
        }
    }

    fn findings(&self) -> anyhow::Result<Vec<NetworkFinding>> {
        self.check()?;
        let frames = self.shared.forwarder.lock().lost()?;
        if frames == 0 {
            return Ok(Vec::new());
        }
        Ok(vec![NetworkFinding::Overflow { frames }])
    }
}

/// Forwards frames until the other end of `woken` closes.
fn forward(forwarder: &Mutex<Forwarder>, ports: &[OwnedFd], woken: &UnixStream) -> nix::Result<()> {
    let sources = ports.iter().map(OwnedFd::as_fd).chain([woken.as_fd()]);
    let mut polled: Vec<_> = sources.map(|source| PollFd::new(source, PollFlags::POLLIN)).collect();
    let mut buffer = vec![0; FRAME_MAX];

    loop {
        let due = forwarder.lock().tick();
        let timeout = due.map(|due| due.saturating_duration_since(Instant::now()).into());
        match ppoll(&mut polled, timeout, None) {
            Err(Errno::EINTR) => continue,
            result => result?,
        };

        let is_woken = polled[ports.len()].any() == Some(true);
        if is_woken && read(woken, &mut buffer)? == 0 {
            return Ok(());
        }

        for (port, socket) in ports.iter().enumerate() {
            if polled[port].any() == Some(true) {
                receive_batch(&mut forwarder.lock(), port, socket, &mut buffer)?;
            }
        }
    }
}

/// Passes up to [`BATCH`] waiting frames from a port to the forwarder.
fn receive_batch(
    forwarder: &mut Forwarder,
    port: usize,
    socket: &OwnedFd,
    buffer: &mut [u8],
) -> nix::Result<()> {
    for _ in 0..BATCH {
        match read(socket, buffer) {
            Ok(length) => forwarder.receive(port, &buffer[..length]),
            Err(Errno::EAGAIN) => break,
            // The kernel discarded a frame that the offload header can't describe.
            Err(Errno::EINVAL) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
