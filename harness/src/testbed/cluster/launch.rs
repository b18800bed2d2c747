//! Starts the cluster: the description's `files` and `before` commands, the processes, and its `after` steps.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail};
use splitbrain_workloads::operation::NodeId;
use tokio::time::Instant;

use super::seed::SEED;
use super::{Cluster, lock};
use crate::results::nofollow::{self, Access};
use crate::results::secret;
use crate::store::RequestError;
use crate::store::description::Launch;
use crate::store::description::request::Request;
use crate::testbed::host::POLL_INTERVAL;
use crate::testbed::host::files::NodeFile;
use crate::testbed::host::log_tail::log_tail;
use crate::testbed::interface::Testbed as _;

/// The time after which an unanswered request of `after` is first sent again. A cluster may hold a
/// request for ever if it arrives during an election.
const FIRST_RESEND: Duration = Duration::from_secs(5);

/// The time after which the user is warned that a step still fails.
const STEP_WARNING: Duration = Duration::from_secs(15);

impl Cluster {
    /// Starts the services, then the members, and then runs the steps that join them.
    pub(super) async fn launch_all(&self) -> anyhow::Result<()> {
        if !self.target.description().external.urls.is_empty() {
            return self.prepare_database().await;
        }

        for (service, _) in
            self.topology.sidecars.iter().filter(|(_, process)| process.of.is_none())
        {
            self.copy_inputs(*service).await?;
            self.start_node(*service).await?;
            if !self.wait_until_ready(*service).await? {
                bail!(self.exit_before_ready().await);
            }
        }
        for node in NodeId::first(self.target.nodes()) {
            if !self.host.owns_nodes() && self.is_ready(node).await {
                continue;
            }
            self.prepare(node).await?;
            let starting = self.first_start.lock().await;
            self.start_node(node).await?;
            drop(starting);
            // A fault that ends the node during its first start also starts it again.
            while self.target.description().launch.one_by_one
                && !self.wait_until_ready(node).await?
            {
                let exit = tokio::time::timeout(POLL_INTERVAL, self.unexpected_exit()).await;
                if exit.is_ok() {
                    bail!(self.exit_before_ready().await);
                }
            }
            if node == SEED {
                self.await_seed().await;
            }
        }
        for spare in self.spares() {
            self.prepare(spare).await?;
        }
        self.fetch_logs().await?;
        tokio::select! {
            joined = self.run_after_steps() => joined,
            // Nothing would restart that node, so the steps could only time out.
            exit = self.exit_before_ready() => bail!(exit),
        }
    }

    /// Runs the steps of `after` for the first node, and then each step of `after-each` for every
    /// node. A step is repeated until it succeeds.
    async fn run_after_steps(&self) -> anyhow::Result<()> {
        let timeout = self.timeouts().start.max(self.timeouts().command);
        let log = self.directory.path().join("after.log");
        let mut unready: Vec<NodeId> = NodeId::first(self.target.nodes()).collect();
        let Launch { after, after_each, .. } = &self.target.description().launch;
        let once = (1..).zip(after).map(|(number, step)| {
            (format!("step {number} of `after` (`{}`)", step.title()), step, NodeId(1))
        });
        let mut steps: Vec<_> = once.collect();
        for (number, step) in (1..).zip(after_each) {
            steps.extend(NodeId::first(self.target.nodes()).map(|node| {
                let title = step.title();
                (format!("step {number} of `after-each` for {node} (`{title}`)"), step, node)
            }));
        }
        for (title, step, node) in steps {
            let mut deadline = Instant::now() + timeout;
            let (mut warning, mut last) = (Some(Instant::now() + STEP_WARNING), String::new());
            let began = Instant::now();
            loop {
                let limit = self.attempt_timeout(step, began.elapsed());
                let (why, is_final) = match self
                    .target
                    .try_step(
                        &self.topology,
                        step,
                        &self.target.description().client.ok,
                        node,
                        limit,
                    )
                    .await
                {
                    Ok(answer) => {
                        break append(&log, &format!("{title} succeeded: {answer}"))?;
                    }
                    Err(RequestError::Transient(why)) => (why, false),
                    Err(RequestError::Permanent(why)) => (why, true),
                };
                if why != last {
                    append(&log, &format!("{title} failed: {why}"))?;
                }
                // A step can need ready nodes, and nodes can need a step to become ready. So steps begin
                // at once, and their timeout restarts when all nodes are ready.
                while !is_final
                    && let Some(node) = unready.last()
                    && self.is_ready(*node).await
                {
                    unready.pop();
                    if unready.is_empty() {
                        deadline = Instant::now() + timeout;
                    }
                }
                if is_final {
                    bail!("{title} failed: {why}\n  = help: see {}", log.display());
                } else if Instant::now() >= deadline {
                    let cause = match unready.last() {
                        Some(node) => format!("\n  {}", self.why_not_ready(*node).await),
                        None => format!("\n  = help: see {}", log.display()),
                    };
                    bail!("{title} did not succeed within {} s: {why}{cause}", timeout.as_secs());
                } else if warning.take_if(|warning| Instant::now() >= *warning).is_some() {
                    tracing::warn!("{title} still fails, and is tried again: {why}");
                }
                last = why;
                tokio::time::sleep(POLL_INTERVAL * 5).await;
            }
        }
        Ok(())
    }

    /// Returns the limit for the next attempt of a step. That of a request grows with the time already
    /// spent. A command gets its whole time at once, because it must not be killed halfway.
    fn attempt_timeout(&self, step: &Request, spent: Duration) -> Duration {
        let whole = self.timeouts().command;
        if step.command.is_some() { whole } else { whole.min(FIRST_RESEND + 2 * spent) }
    }

    /// Describes the result of a node's readiness check, with the end of its logs.
    pub async fn why_not_ready(&self, node: NodeId) -> String {
        let mut why = self.readiness(node).await + &self.latest_output(node).await.quoted;

        let description = self.target.description();
        let names_address = description.mentions(|name| name.split('.').next() == Some("client"));
        if description.has_own_processes() && !names_address {
            why.push_str(
                "\n  = note: a node must listen at `{client}`, which the description never uses",
            );
        }
        why
    }

    async fn readiness(&self, node: NodeId) -> String {
        let answer = self.target.ready(&self.topology, node, self.timeouts().status).await;
        match answer {
            Ok(()) => format!("{node} is ready"),
            Err(why) => format!("{node} failed {why}"),
        }
    }

    /// Writes the description's `copies` into the directory of a node or service.
    async fn copy_inputs(&self, node: NodeId) -> anyhow::Result<()> {
        for (name, original) in &self.target.description().launch.copies {
            let contents = std::fs::read(original)
                .with_context(|| format!("cannot read {original}, of which {node} needs a copy"))?;

            let is_public = std::fs::metadata(original)?.mode() & nix::libc::S_IROTH != 0;
            let file =
                if is_public { NodeFile::Config(name) } else { NodeFile::PrivateConfig(name) };
            self.host.files().write(node, file, &contents).await?;
        }
        Ok(())
    }

    /// Writes a node's `files` and runs its `before` commands.
    async fn prepare(&self, node: NodeId) -> anyhow::Result<()> {
        let _guard = self.activity.read().await;
        self.copy_inputs(node).await?;
        for (name, text) in self.target.files(node, &self.topology)? {
            let has_password =
                self.topology.password.as_ref().is_some_and(|password| text.contains(password));
            let file = match has_password || secret::masked(&text) != text {
                true => NodeFile::PrivateConfig(&name),
                false => NodeFile::Config(&name),
            };
            self.host.files().write(node, file, text.as_bytes()).await?;
        }
        for line in &self.target.description().launch.before {
            let failed = || format!("`before` of {node} failed: `{line}`");
            let (code, output) =
                self.run_for(node, line, self.timeouts().command).await.with_context(failed)?;
            let log = self.directory.node(node).join("before.log");
            append(&log, &output)?;
            if code != 0 {
                let (tail, log) = (log_tail(&log), log.display());
                bail!("{} ended with exit code {code}{tail}\n  = help: see {log}", failed());
            }
        }
        Ok(())
    }

    /// Starts a node and its sidecars, without waiting for them.
    pub(super) async fn start_node(&self, node: NodeId) -> anyhow::Result<()> {
        let _guard = self.activity.read().await;
        for process in self.with_sidecars(node) {
            let program = lock(&self.replacements).get(&process).cloned();
            self.host.start(process, program.as_ref()).await?;
        }
        Ok(())
    }

    /// Waits until a node is ready. Returns `false` if its process exits instead.
    pub(super) async fn wait_until_ready(&self, node: NodeId) -> anyhow::Result<bool> {
        let timeout = self.timeouts().start;
        let deadline = Instant::now() + timeout;
        while !self.is_ready(node).await {
            if self.host.main_process(node).await.is_none() {
                return Ok(false);
            }
            if Instant::now() >= deadline {
                let summary = format!("{node} did not answer for {} s", timeout.as_secs());
                let note = format!("\n  {}", self.readiness(node).await);
                bail!(self.latest_output(node).await.failure(summary, &note));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }

        self.proxies.refresh(self.owner(node)).await?;
        Ok(true)
    }
}

/// Appends the output of a step to a log.
pub(super) fn append(log: &Path, output: &str) -> anyhow::Result<()> {
    let file = nofollow::open(log, Access::Append);
    file.and_then(|mut file| writeln!(file, "{}", secret::masked(output)))
        .with_context(|| format!("cannot write {}", log.display()))
}
