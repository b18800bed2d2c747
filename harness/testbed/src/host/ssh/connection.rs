//! The channels to the agents on the hosts.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::bail;
use splitbrain_record::Diagnostic;
use splitbrain_tracer::channel::errors::find_diagnostic;
use splitbrain_tracer::channel::{Channel, Observer};

use super::HostName;
use super::message::{Report, SILENCE, SshCall};
use super::session::Session;

pub(super) type Connection = Channel<SshCall>;

/// Implements [`Observer::report`].
pub(super) type OnReport =
    Box<dyn FnMut(&Arc<Connection>, Report, Vec<u8>) -> anyhow::Result<()> + Send>;

struct HostObserver {
    session: Session,
    on_report: OnReport,
}

impl Observer<SshCall> for HostObserver {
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

/// A host to connect to.
pub(super) struct Destination {
    pub(super) name: HostName,
    /// A local address to forward to the same address on the host.
    pub(super) forward: Option<SocketAddr>,
    pub(super) on_report: OnReport,
}

/// Blocks until the agent is running; see [`Session::open`].
fn connect(destination: Destination) -> anyhow::Result<Arc<Connection>> {
    let Destination { name, forward, on_report } = destination;
    let session = Session::open(&name, forward)?;
    let stream = session.stream.try_clone()?;
    let observer = HostObserver { session, on_report };
    Ok(Channel::open(format!("host {name}"), stream, Some(SILENCE), observer)?)
}

/// A system call that an agent is holding, identified by number. Dropping this releases the call.
pub(super) struct Held {
    pub(super) agent: Arc<Connection>,
    pub(super) number: u64,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.agent.notify(SshCall::Release(self.number));
    }
}

/// A set of connections. Dropping it shuts down their agents.
#[derive(Default)]
pub(super) struct Connections(pub(super) Vec<Arc<Connection>>);

impl Connections {
    /// Connects to several hosts concurrently, and blocks until all agents are running. The error
    /// lists every host that failed.
    pub(super) fn open(destinations: Vec<Destination>) -> anyhow::Result<Connections> {
        let mut threads = Vec::new();
        for destination in destinations {
            threads.push(std::thread::spawn(move || connect(destination)));
        }

        let mut connections = Connections::default();
        let mut errors = Vec::new();
        for thread in threads {
            match thread.join().expect("connecting does not panic") {
                Ok(connection) => connections.0.push(connection),
                Err(error) => errors.push(error),
            }
        }

        let Some(last) = errors.pop() else { return Ok(connections) };
        let earlier: String = errors.iter().map(|error| format!("{error:#}\n")).collect();
        match find_diagnostic(&last) {
            Some(Diagnostic { message, help }) => bail!(Diagnostic::new(earlier + &message, help)),
            None => bail!("{earlier}{last:#}"),
        }
    }
}

impl Drop for Connections {
    fn drop(&mut self) {
        self.0.iter().for_each(|connection| connection.end());
    }
}
