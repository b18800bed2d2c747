//! Starts the cluster: the target's `files` and `before` commands, the processes, and the `after`
//! steps.
//!
//! For example, we write n1's configuration files, run its `before` commands and start it. With
//! `one-by-one`, we wait until n1 is ready before doing the same for n2. Once all nodes are
//! started, we run each `after` step (such as a request that forms the cluster), retrying until it
//! succeeds.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail};
use splitbrain_history::operation::NodeId;
use splitbrain_record::Diagnostic;
use splitbrain_results::nofollow::{self, Access};
use splitbrain_results::secret;
use splitbrain_targets::Membership;
use splitbrain_targets::Occasion;
use splitbrain_targets::RequestError;
use splitbrain_targets::description::{Launch, Request};
use tokio::time::Instant;

use super::Cluster;
use super::preview::shell_line;
use crate::host::POLL_INTERVAL;
use crate::host::Start;
use crate::host::files::NodeFile;
use crate::host::log_tail::log_tail;
use crate::interface::Testbed as _;

/// How long we wait for a response to an `after` request before the first retry. A cluster may hold
/// a request forever if it arrives during an election.
const FIRST_RESEND: Duration = Duration::from_secs(5);

/// An `after` or `after-each` request for one node.
struct Step<'a> {
    /// The step's name in logs and errors.
    title: String,
    request: &'a Request,
    node: NodeId,
}

/// Marks an error from a node's `before` command. Unlike `after` steps, these commands are never
/// retried.
#[derive(Debug, thiserror::Error)]
#[error("`before` of {0} failed")]
pub struct BeforeFailed(NodeId);

impl Cluster {
    /// Starts the services and then the members, and runs the steps that form the cluster.
    pub(super) async fn launch_all(&self) -> anyhow::Result<()> {
        tokio::select! {
            biased;
            launched = self.launch_in_order() => launched,
            mistake = self.target_mistake() => Err(mistake),
        }
    }

    async fn launch_in_order(&self) -> anyhow::Result<()> {
        for (name, service) in &self.services {
            service.launch_as_service(name).await?;
        }
        self.forward_service_ports()?;
        self.learn_indexes();

        if !self.target.description().external.urls.is_empty() {
            return self.database.prepare().await;
        }
        if self.target.description().has_pods() {
            return self.await_pods().await;
        }

        // Compose starts its dependencies together with the nodes.
        for (&dependency, _) in
            self.topology.sidecars.iter().filter(|(_, process)| process.parent.is_none())
        {
            self.start_node(dependency).await?;
        }

        let Launch { before, after, .. } = &self.target.description().launch;
        for node in self.target.initial_nodes() {
            let runs_already = !self.host.owns_nodes() && self.is_ready(node).await;
            let description = self.target.description();
            if !runs_already && description.is_external() && description.external.start.is_none() {
                let help = "start the node first, correct `addresses`, or add the command `start`";
                bail!(Diagnostic::new(self.readiness(node).await, help));
            }
            if !runs_already {
                self.launch_member(node, before).await?;
            }
        }
        for spare in self.spares() {
            self.prepare(spare, before).await?;
        }
        self.fetch_logs().await?;

        self.form_cluster(after).await
    }

    /// If the store only knows its nodes by `{index}`, then "1" in a status or a redirect means n2.
    fn learn_indexes(&self) {
        let mentions = |property: &str| {
            self.target.description().mentions(|name| name.rsplit('.').next() == Some(property))
        };
        if mentions("index") && !mentions("id") {
            let nodes = self.target.initial_nodes().chain(self.target.spare_nodes());
            for (index, node) in nodes.enumerate() {
                self.topology.learn(index.to_string(), node);
            }
        }
    }

    /// Runs the `after` steps, and then the target's `after-each` steps.
    pub(super) async fn form_cluster(&self, after: &[Request]) -> anyhow::Result<()> {
        tokio::select! {
            joined = self.run_after_steps(after) => joined,
            // Nothing would restart that node, so fail now rather than wait for the steps to time
            // out.
            exit = self.exit_before_ready() => bail!(exit),
        }
    }

    /// Waits until each pod has its agent and its port-forward.
    async fn await_pods(&self) -> anyhow::Result<()> {
        for node in self.target.initial_nodes() {
            self.start_node(node).await?;
        }
        if self.target.description().pod_url().is_some() {
            self.database.prepare().await?;
        }
        Ok(())
    }

    /// Starts a member for the first time, and waits until the next one may be started.
    pub(super) async fn launch_member(
        &self,
        node: NodeId,
        before: &[String],
    ) -> anyhow::Result<()> {
        self.prepare(node, before).await?;
        let starting = self.starts.starting.lock().await;
        self.start_node(node).await?;
        drop(starting);

        if self.target.description().launch.one_by_one.at_first_start() {
            // If a fault takes the node down during its first start, the fault also restarts it.
            while !self.wait_until_ready(node).await? {
                let exit = tokio::time::timeout(POLL_INTERVAL, self.unexpected_exit()).await;
                if exit.is_ok() {
                    bail!(self.exit_before_ready().await);
                }
            }
        }

        if node == self.topology.first() {
            super::seed::await_seed(&self.target, &self.topology).await;
        }
        Ok(())
    }

    /// Runs the steps in order, retrying each until it succeeds.
    async fn run_after_steps(&self, after: &[Request]) -> anyhow::Result<()> {
        let mut unready: Vec<NodeId> = self.target.initial_nodes().collect();
        for step in self.after_steps(after) {
            self.repeat_step(&step, &mut unready).await?;
        }
        Ok(())
    }

    /// Returns the `after` steps for the first node, followed by each `after-each` step for every
    /// node.
    fn after_steps<'a>(&'a self, after: &'a [Request]) -> Vec<Step<'a>> {
        let after_each = &self.target.description().launch.after_each;
        let mut steps = Vec::new();

        for (number, request) in (1..).zip(after) {
            let title = format!("step {number} of `after` (`{}`)", request.title());
            steps.push(Step { title, request, node: self.topology.first() });
        }
        for (number, request) in (1..).zip(after_each) {
            for node in self.target.initial_nodes() {
                let title =
                    format!("step {number} of `after-each` for {node} (`{}`)", request.title());
                steps.push(Step { title, request, node });
            }
        }
        steps
    }

    /// Retries a setup step until it succeeds, fails permanently, or times out. Each new result
    /// goes to `after.log`. `unready` holds the members that aren't known to be ready yet.
    async fn repeat_step(&self, step: &Step<'_>, unready: &mut Vec<NodeId>) -> anyhow::Result<()> {
        let title = &step.title;
        let log = self.topology.run_directory().join("after.log");
        let help = format!("see {}", log.display());
        let timeout = self.layout.timeouts.start.max(self.layout.timeouts.command);

        let began = Instant::now();
        let mut deadline = began + timeout;
        let mut last_logged = String::new();
        loop {
            let error = match self.attempt_step(step, began.elapsed()).await {
                Ok(answer) => return append(&log, &format!("{title} succeeded: {answer}")),
                Err(error) => error,
            };

            let is_permanent = matches!(error, RequestError::Permanent(_));
            let why = error.to_string();
            if why != last_logged {
                append(&log, &format!("{title} failed: {why}"))?;
            }
            if is_permanent {
                bail!(Diagnostic::new(format!("{title} failed: {why}"), help));
            }

            // A step may need the nodes to be ready, but nodes may also need a step to become
            // ready. So we start the steps right away, and reset their timeout once all nodes are
            // ready.
            if !unready.is_empty() {
                let are_all_ready = self.remove_ready(unready).await;
                if are_all_ready {
                    deadline = Instant::now() + timeout;
                }
            }
            if Instant::now() >= deadline {
                let message =
                    format!("{title} did not succeed within {} s: {why}", timeout.as_secs());
                // If the step's own node is not ready, that is the likely cause.
                if !self.is_ready(step.node).await {
                    let cause = self.why_not_ready(step.node).await;
                    bail!("{message}\n  {cause}");
                }
                let message = match unready.last() {
                    Some(node) => format!("{message}\n  = note: {node} is not ready yet"),
                    None => message,
                };
                bail!(Diagnostic::new(message, help));
            }

            last_logged = why;
            tokio::time::sleep(POLL_INTERVAL * 5).await;
        }
    }

    /// Tries a step once. `spent` is the time since its first attempt.
    async fn attempt_step(&self, step: &Step<'_>, spent: Duration) -> Result<String, RequestError> {
        let limit = self.attempt_timeout(step.request, spent);
        let ok = &self.target.description().client.ok;
        self.target.try_step(&self.topology, step.request, ok, step.node, limit).await
    }

    /// Pops nodes off the end of `unready` for as long as they are ready. Returns whether the list
    /// is now empty.
    async fn remove_ready(&self, unready: &mut Vec<NodeId>) -> bool {
        while let Some(&node) = unready.last()
            && self.is_ready(node).await
        {
            unready.pop();
        }
        unready.is_empty()
    }

    /// Returns the timeout for a step's next attempt. A request's timeout grows with the time
    /// already spent. A command gets the full timeout right away, because it must not be killed
    /// halfway.
    fn attempt_timeout(&self, step: &Request, spent: Duration) -> Duration {
        let whole = self.layout.timeouts.command;
        if step.command.is_some() { whole } else { whole.min(FIRST_RESEND + 2 * spent) }
    }

    /// Explains how a node's readiness check went, and includes its log tail.
    pub async fn why_not_ready(&self, node: NodeId) -> String {
        let mut why = self.readiness(node).await + &self.latest_output(node).await.quoted;

        let description = self.target.description();
        let names_address = description.mentions(|name| name.split('.').next() == Some("client"));
        if description.has_own_processes()
            && !names_address
            && description.containers.client_port.is_none()
        {
            why.push_str(
                "\n  = note: a node must listen at `{client}`, which the target never uses; give its \
                 port in `client-port`, or for a worker without a port, add `ready: { log: TEXT }`",
            );
        }
        why
    }

    async fn readiness(&self, node: NodeId) -> String {
        let answer = self.target.ready(&self.topology, node, self.layout.timeouts.status).await;
        match answer {
            Ok(()) => format!("{node} is ready"),
            Err(why) => format!("{node} failed {why}"),
        }
    }

    /// Writes the target's `copies` into a node's or service's directory.
    async fn copy_inputs(&self, node: NodeId) -> anyhow::Result<()> {
        for (name, original) in &self.target.description().launch.copies {
            let contents = std::fs::read(original)
                .with_context(|| format!("cannot read {original} to copy it for {node}"))?;

            let is_public = std::fs::metadata(original)?.mode() & nix::libc::S_IROTH != 0;
            let file =
                if is_public { NodeFile::Config(name) } else { NodeFile::PrivateConfig(name) };
            self.shared.files.write(node, file, &contents).await?;
        }
        Ok(())
    }

    /// Writes a node's `files`, saves its command line, and runs its `before` commands.
    pub(super) async fn prepare(&self, node: NodeId, before: &[String]) -> anyhow::Result<()> {
        let _guard = self.starts.activity.read().await;
        self.copy_inputs(node).await?;
        self.write_files(node, self.target_of(node)?.files(node, &self.topology)?).await?;
        if self.target.description().has_own_processes() {
            let command = self.target.command(node, &self.topology, Occasion::Bootstrap)?;
            append(&self.shared.directory.command(node), &shell_line(&command)?)?;
        }

        for line in before {
            self.run_before(node, line).await.context(BeforeFailed(node))?;
        }
        Ok(())
    }

    /// Writes the target's `files` for a node. Files that contain a secret are made private.
    pub(super) async fn write_files(
        &self,
        node: NodeId,
        files: BTreeMap<String, String>,
    ) -> anyhow::Result<()> {
        for (name, text) in files {
            let password = self.topology.password.as_ref().filter(|password| !password.is_empty());
            let has_password = password.is_some_and(|password| text.contains(password));
            let has_secret = has_password || secret::masked(&text) != text;
            let file =
                if has_secret { NodeFile::PrivateConfig(&name) } else { NodeFile::Config(&name) };
            self.shared.files.write(node, file, text.as_bytes()).await?;
        }
        Ok(())
    }

    /// Runs one `before` command for a node, and logs its output.
    async fn run_before(&self, node: NodeId, line: &str) -> anyhow::Result<()> {
        let (code, output) = self
            .run_for(node, line, self.layout.timeouts.command)
            .await
            .with_context(|| format!("`{line}`"))?;

        let log = self.shared.directory.node(node).join("before.log");
        append(&log, &output)?;
        if code != 0 {
            let message = format!("`{line}` exited with code {code}{}", log_tail(&log));
            bail!(Diagnostic::new(message, format!("see {}", log.display())));
        }
        Ok(())
    }

    /// Restarts a node. If the target starts its nodes one by one, we first wait for any restart
    /// that is still in progress.
    pub(super) async fn start_in_turn(&self, node: NodeId) -> anyhow::Result<()> {
        if !self.target.description().launch.one_by_one.at_restarts() {
            return self.start_node(node).await;
        }

        // The lock is fair, so nodes get their turns in the order in which they asked.
        let _turn = self.starts.restart_turn.lock().await;
        let previous = self.starts.restarting.lock().take();
        if let Some(previous) = previous.filter(|previous| *previous != node) {
            // If that node never becomes ready, whoever restarted it will report it.
            self.wait_until_ready(previous).await.ok();
        }

        self.start_node(node).await?;
        *self.starts.restarting.lock() = Some(node);
        Ok(())
    }

    /// Starts a node and its sidecars, without waiting for them.
    pub(super) async fn start_node(&self, node: NodeId) -> anyhow::Result<()> {
        let _guard = self.starts.activity.read().await;
        for process in self.with_sidecars(node) {
            let settings = self.shared.processes.borrow()[process].settings.clone();
            let occasion =
                self.starts.occasions.lock().get(&process).copied().unwrap_or(Occasion::Bootstrap);
            self.host.start(process, &Start { settings, occasion }).await?;
            self.starts.occasions.lock().entry(process).or_insert(Occasion::Restart);
        }
        Ok(())
    }

    /// Waits until a node is ready. Returns `false` if its process exits instead, unless that exit
    /// is allowed.
    pub(super) async fn wait_until_ready(&self, node: NodeId) -> anyhow::Result<bool> {
        let deadline = Instant::now() + self.layout.timeouts.start;
        // A line in the log stays there after its process has exited.
        while self.exits.expected().needs_restart(node) || !self.is_ready(node).await {
            self.recovery.goes_on();
            // A node that is still joining may need to be added first.
            if self.membership(node) != Membership::Member {
                return Ok(true);
            }
            if self.host.main_process(node).await.is_none()
                && !self.restart_if_allowed(node).await?
            {
                return Ok(false);
            }
            if Instant::now() >= deadline {
                return Err(self.did_not_respond(node).await);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }

        self.starts.restarting.lock().take_if(|restarting| *restarting == node);
        self.shared.proxies.refresh(self.layout.parent(node)).await?;
        Ok(true)
    }

    /// Returns the error for a node that has not become ready in time. That is not the node's failure
    /// if the driver is silent.
    pub(super) async fn did_not_respond(&self, node: NodeId) -> anyhow::Error {
        if let Err(error) = self.require_responsive_driver() {
            return error;
        }

        let seconds = self.layout.timeouts.start.as_secs();
        let summary = format!("{node} did not respond for {seconds} s");
        let note = format!("\n  {}", self.readiness(node).await);
        self.latest_output(node).await.failure(summary, &note).into()
    }
}

/// Appends a step's output to a log.
pub(super) fn append(log: &Path, output: &str) -> anyhow::Result<()> {
    let file = nofollow::open(log, Access::Append);
    file.and_then(|mut file| writeln!(file, "{}", secret::masked(output)))
        .with_context(|| format!("cannot write {}", log.display()))
}
