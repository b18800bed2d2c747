//! The channels to the agents on the hosts.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use super::HostName;
use super::message::{Call, Report, SILENCE};
use super::session::Session;
use crate::testbed::channel::{Channel, Observer};

pub(super) type Connection = Channel<Call>;

/// Implements [`Observer::report`].
pub(super) type OnReport =
    Box<dyn FnMut(&Arc<Connection>, Report, Vec<u8>) -> anyhow::Result<()> + Send>;

struct HostObserver {
    session: Session,
    on_report: OnReport,
}

impl Observer<Call> for HostObserver {
    type Report = Report;

    fn report(
        &mut self,
        agent: &Arc<Connection>,
        report: Report,
        bytes: Vec<u8>,
    ) -> anyhow::Result<()> {
        (self.on_report)(agent, report, bytes)
    }

    fn closed(mut self, error: io::Error) -> String {
        self.session.explain(error)
    }
}

/// Blocks until the agent runs; see [`Session::open`].
fn connect(
    name: &HostName,
    forward: Option<SocketAddr>,
    on_report: OnReport,
) -> anyhow::Result<Arc<Connection>> {
    let session = Session::open(name, forward)?;
    let stream = session.stream.try_clone()?;
    Ok(Channel::open(
        format!("host {name}"),
        stream,
        Some(SILENCE),
        HostObserver { session, on_report },
    )?)
}

/// A system call that an agent holds under a number, until this is dropped.
pub(super) struct Held(pub(super) Arc<Connection>, pub(super) u64);

impl Drop for Held {
    fn drop(&mut self) {
        self.0.notify(Call::Release(self.1));
    }
}

/// Connections whose agents end when this is dropped.
#[derive(Default)]
pub(super) struct Connections(pub(super) Vec<Arc<Connection>>);

impl Connections {
    /// Connects to several hosts concurrently, and blocks until all agents run. The error lists every
    /// host that failed.
    pub(super) fn open(
        hosts: Vec<(HostName, Option<SocketAddr>, OnReport)>,
    ) -> anyhow::Result<Connections> {
        let open = |(name, forward, on_report): (HostName, _, _)| {
            std::thread::spawn(move || connect(&name, forward, on_report))
        };
        let threads: Vec<_> = hosts.into_iter().map(open).collect();
        let (mut connections, mut errors) = (Connections::default(), Vec::new());
        for thread in threads {
            match thread.join().expect("connecting does not panic") {
                Ok(connection) => connections.0.push(connection),
                Err(error) => errors.push(format!("{error:#}")),
            }
        }
        anyhow::ensure!(errors.is_empty(), "{}", errors.join("\n"));
        Ok(connections)
    }
}

impl Drop for Connections {
    fn drop(&mut self) {
        self.0.iter().for_each(|connection| connection.end());
    }
}
