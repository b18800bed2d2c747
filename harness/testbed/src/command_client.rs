//! A client of the user's own workload, as faults see it. It runs one command at a time.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Execution;

use crate::local::process::{Process, ProcessError};
use crate::network::proxies::ClientProxy;

/// A client with its own proxies, so that its traffic can be counted and cut.
pub struct CommandClient {
    proxies: Vec<ClientProxy>,
    /// The command that it is running.
    pub running: Mutex<Option<Arc<RunningCommand>>>,
    /// Locked by the fault that has chosen it as its victim.
    pub fault: Arc<tokio::sync::Mutex<()>>,
}

/// A command whose end has not been recorded.
pub struct RunningCommand {
    /// Its record, as far as it is known at the start.
    pub execution: Execution,
    /// Its main process.
    pub process: Process,
    /// [`CommandClient::delivered`] before its start.
    delivered_before: BTreeMap<NodeId, u64>,
    was_killed: AtomicBool,
}

impl CommandClient {
    pub(crate) fn new(proxies: Vec<ClientProxy>) -> CommandClient {
        CommandClient { proxies, running: Mutex::default(), fault: Arc::default() }
    }

    /// Returns the bytes that this client has delivered to each node. It is empty if there are no proxies.
    pub fn delivered(&self) -> BTreeMap<NodeId, u64> {
        let mut bytes = BTreeMap::new();
        for proxy in &self.proxies {
            *bytes.entry(proxy.node).or_default() += proxy.forwarded();
        }
        bytes
    }

    /// Like [`CommandClient::delivered`], since the start of a command.
    pub fn delivered_by(&self, command: &RunningCommand) -> BTreeMap<NodeId, u64> {
        let all = self.delivered().into_iter();
        all.map(|(node, bytes)| (node, bytes - command.delivered_before[&node])).collect()
    }

    /// Holds back all its traffic in both directions, or lets it flow again.
    pub fn set_stalled(&self, is_stalled: bool) {
        self.proxies.iter().for_each(|proxy| proxy.set_stalled(is_stalled));
    }

    /// Resets its connections, so that no held request arrives later.
    pub async fn close_connections(&self) -> io::Result<()> {
        for proxy in &self.proxies {
            proxy.abandon().await?;
        }
        Ok(())
    }
}

impl RunningCommand {
    /// Describes a command that a client has just started.
    pub fn new(
        execution: Execution,
        process: Process,
        delivered_before: BTreeMap<NodeId, u64>,
    ) -> Self {
        RunningCommand { execution, process, delivered_before, was_killed: AtomicBool::new(false) }
    }

    /// Kills it with its children. Returns `false` if it had already exited.
    pub async fn kill(&self) -> Result<bool, ProcessError> {
        self.was_killed.store(true, Ordering::SeqCst);
        self.process.kill().await?;
        Ok(self.was_killed())
    }

    /// Returns whether [`RunningCommand::kill`] ended it.
    pub fn was_killed(&self) -> bool {
        let killed = crate::ExitStatus::Signal(nix::libc::SIGKILL);
        self.was_killed.load(Ordering::SeqCst) && self.process.exit_status() == Some(killed)
    }
}
