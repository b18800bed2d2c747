//! How the processes of a run's cluster are started: their command lines with whatever lets disks and
//! clocks fail, what is prepared before, and the wait until they answer.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use splitbrain_reports::record::ProcessChange;
use splitbrain_workloads::operation::NodeId;
use tokio::time::Instant;

use super::{ASK_BOUND, Cluster};
use crate::results::nofollow::{self, Access};
use crate::results::secret;
use crate::store::clock::{self, ClockControl};
use crate::store::{RequestError, disk};
use crate::testbed::host::local::process::{Owner, ProcessSpec};
use crate::testbed::host::local::process_table::Root;
use crate::testbed::log_tail::{log_tail, node_failure, tail_of_node};
use crate::testbed::{Instrument, Testbed};

/// How long a node that was started may take to answer. A healthy one takes milliseconds; a machine
/// busy with a compiler has been seen to take seconds.
const ANSWER_BOUND: Duration = Duration::from_secs(15);

/// Time between two questions meanwhile.
pub(super) const ASK_INTERVAL: Duration = Duration::from_millis(20);

/// How long a step of a target's own may take that prepares a node or joins it to the others.
const STEP_BOUND: Duration = Duration::from_secs(60);

/// How long one try of such a step may take; a cluster that elects may let a request wait.
const STEP_TRY: Duration = Duration::from_secs(5);

/// After how long the user is told that a step still fails.
const STEP_NOTICE: Duration = Duration::from_secs(15);

impl Cluster {
    /// Starts everything for the first time: what the nodes share, then the nodes, then the steps
    /// that join them.
    pub(super) async fn launch_all(&self) -> anyhow::Result<()> {
        for (shared, _) in self.topology.beside.iter().filter(|(_, it)| it.of.is_none()) {
            self.start_node(*shared).await?;
            if !self.answers(*shared).await? {
                bail!(self.unasked_end().await);
            }
        }
        for node in NodeId::first(self.target.nodes()) {
            if self.is_elsewhere() && self.is_ready(node).await {
                continue;
            }
            self.prepare(node).await?;
            self.start_node(node).await?;
            if self.target.description().one_by_one && !self.answers(node).await? {
                bail!(self.unasked_end().await);
            }
        }
        self.fetch_logs().await?;
        tokio::select! {
            joined = self.join_all() => joined,
            // The others would wait for it in vain.
            ended = self.unasked_end() => bail!(ended),
        }
    }

    /// Runs the steps of `after`, each until it succeeds.
    async fn join_all(&self) -> anyhow::Result<()> {
        let bound = self.target.description().start_timeout_or(STEP_BOUND);
        let log = self.directory.path().join("after.log");
        let mut unready: Vec<NodeId> = NodeId::first(self.target.nodes()).collect();
        for step in 0.. {
            let request = self.target.description().after.get(step);
            let title = request.map(|request| format!(" (`{}`)", request.title()));
            let title = format!("step {} of `after`{}", step + 1, title.unwrap_or_default());
            let mut deadline = Instant::now() + bound;
            let (mut notice, mut last) = (Some(Instant::now() + STEP_NOTICE), String::new());
            loop {
                let (why, is_final) = match self.target.join(&self.topology, step, STEP_TRY).await {
                    None => return Ok(()),
                    Some(Ok(answer)) => break note(&log, &format!("{title} succeeded: {answer}"))?,
                    Some(Err(RequestError::Transient(why))) => (why, false),
                    Some(Err(RequestError::Permanent(why))) => (why, true),
                };
                if why != last {
                    note(&log, &format!("{title} failed: {why}"))?;
                }
                // A step can need ready nodes, and nodes can need a step to become ready. So steps begin
                // at once, and their time begins again when all nodes are ready.
                while !is_final
                    && let Some(node) = unready.last()
                    && self.is_ready(*node).await
                {
                    unready.pop();
                    if unready.is_empty() {
                        deadline = Instant::now() + bound;
                    }
                }
                if is_final {
                    bail!("{title} failed: {why}\n  = help: see {}", log.display());
                } else if Instant::now() >= deadline {
                    let cause = match unready.last() {
                        Some(node) => format!("\n  {}", self.why_not_ready(*node).await),
                        None => format!("\n  = help: see {}", log.display()),
                    };
                    bail!("{title} did not succeed within {} s: {why}{cause}", bound.as_secs());
                } else if notice.take_if(|notice| Instant::now() >= *notice).is_some() {
                    tracing::warn!("{title} still fails, and is tried again: {why}");
                }
                last = why;
                tokio::time::sleep(ASK_INTERVAL * 5).await;
            }
        }
        Ok(())
    }

    /// What a node answers instead of being ready, and the last lines of its logs.
    pub async fn why_not_ready(&self, node: NodeId) -> String {
        self.readiness(node).await + &tail_of_node(&self.directory.node(node))
    }

    async fn readiness(&self, node: NodeId) -> String {
        let answer = self.target.ready(&self.topology, node, ASK_BOUND).await;
        let answer = answer.map_or_else(|why| format!(" failed {why}"), |()| " is ready".into());
        format!("{node}{answer}")
    }

    /// Writes the files of a node and runs its commands, before its first start.
    async fn prepare(&self, node: NodeId) -> anyhow::Result<()> {
        let _may = self.stillness.read().await;
        let folder = self.directory.node(node);
        for (name, text) in self.target.files(node, &self.topology)? {
            let has_password =
                self.topology.password.as_ref().is_some_and(|password| text.contains(password));
            let is_private = has_password || secret::masked(&text) != text;
            let written = self.directory.open_node(node).and_then(|dir| match is_private {
                true => dir.write_private(&name, text.as_bytes()),
                false => dir.write(&name, text.as_bytes()),
            });
            written.with_context(|| format!("cannot write `{name}` in {}", folder.display()))?;
        }
        for line in &self.target.description().before {
            let words = self.target.argv(line, node, &self.topology)?;
            let commands = self.topology.commands.as_ref().context("no command can be run")?;
            let failed = || format!("`before` of {node} failed: `{line}`");
            let (status, text) = commands.run(&words, STEP_BOUND).await.with_context(failed)?;
            let log = folder.join("before.log");
            note(&log, &text)?;
            if status != 0 {
                let (lines, log) = (log_tail(&log), log.display());
                bail!("{} ended with exit code {status}{lines}\n  = help: see {log}", failed());
            }
        }
        Ok(())
    }

    /// Starts a node on whatever data it has, and its agents.
    pub(super) async fn start_node(&self, node: NodeId) -> anyhow::Result<()> {
        let _may = self.stillness.read().await;
        if self.is_elsewhere() {
            return self.operate(node, &self.target.description().start, |it| it.is_some()).await;
        }
        for part in self.parts(node) {
            if self.running(part).ok().is_none_or(|process| process.exit_status().is_some()) {
                self.start_process(part).await?;
            }
        }
        Ok(())
    }

    async fn start_process(&self, node: NodeId) -> anyhow::Result<()> {
        let folder = absolute(&self.directory.node(node))?;
        let is_first = self.running(node).is_err();
        let mut words = self.target.command(node, &self.topology, is_first)?;
        let installed =
            self.installed.lock().expect("no holder of this lock panics").get(&node).cloned();
        if let (Some(program), Some(path)) = (words.first_mut(), installed) {
            *program = path.display().to_string();
        }
        if node.0 <= self.target.nodes() + self.target.spares() {
            words.extend(self.clock_control(node)?);
            words = self.with_disk_layer(node, words)?;
        }
        let owner = self.topology.owner(node);
        if let Some(namespace) = self.network.namespace(owner) {
            words = namespace.wrap(words)?;
        }
        let mut words = words.into_iter();
        let program = words.next().context("a node has no program")?;
        self.topology.nodes[&node].begins_log();
        let spec = ProcessSpec {
            owner: Owner::Node(node),
            program: program.into(),
            args: words.collect(),
            env: self.environment(node)?,
            stdout: folder.join("stdout.log"),
            stderr: folder.join("stderr.log"),
            cwd: folder,
        };
        let prepared = self.processes.prepare(spec).await?;
        let others = self.parts(owner).filter(|part| *part != node);
        let mut roots: Vec<Root> =
            others.filter_map(|it| Some(self.running(it).ok()?.root().clone())).collect();
        roots.push(prepared.root().clone());
        // Known before it runs: its first dial must find its name at the proxy.
        self.network.set_processes(owner, &roots);
        self.tolerance.started(node, prepared.pid());
        let process = prepared.run().await?;
        self.changed(&process, ProcessChange::Started);
        let mut running = self.running.lock().expect("no holder of this lock panics");
        running.insert(node, Arc::new(process));
        Ok(())
    }

    /// The command line of a node whose disk can fail, if a fault of this run wants that: the target's own
    /// layer, or ours under its data.
    fn with_disk_layer(&self, node: NodeId, words: Vec<String>) -> anyhow::Result<Vec<String>> {
        if !self.instruments.contains(&Instrument::Disk) {
            return Ok(words);
        }
        let folder = absolute(&self.directory.disk(node))?;
        std::fs::create_dir_all(&folder)
            .with_context(|| format!("cannot make {}", folder.display()))?;
        Ok(match self.target.disk_layer(&folder) {
            Some(arguments) => [words, arguments].concat(),
            None => disk::under(&absolute(&self.data_directory(node))?, &folder, words)?,
        })
    }

    /// The arguments that let a node's clocks be wrong, if a fault wants that and the target can.
    fn clock_control(&self, node: NodeId) -> anyhow::Result<Vec<String>> {
        if !self.instruments.contains(&Instrument::Clock) {
            return Ok(Vec::new());
        }
        let file = absolute(&self.directory.clock(node))?;
        Ok(self.target.clock_control(&file).unwrap_or_default())
    }

    fn environment(&self, node: NodeId) -> anyhow::Result<BTreeMap<String, String>> {
        let mut environment = self.target.environment(node, &self.topology);
        if self.instruments.contains(&Instrument::Clock) {
            let file = absolute(&self.directory.clock(node))?;
            environment.extend(self.target.clock_environment(&file));
            // A preloaded library needs its file from the start; a node started again keeps its.
            if !file.exists() {
                self.tell_clock(node, |_| ())?;
            }
        }
        Ok(environment)
    }

    /// Makes a node's clocks wrong in another way.
    pub(super) fn tell_clock(
        &self,
        node: NodeId,
        change: impl FnOnce(&mut ClockControl),
    ) -> anyhow::Result<()> {
        let mut clocks = self.clocks.lock().expect("no holder of this lock panics");
        let clock = clocks.entry(node).or_default();
        change(clock);
        let file = self.directory.clock(node);
        clock::tell(&file, &self.target.clock_file_contents(clock))
            .with_context(|| format!("cannot write {}", file.display()))
    }

    /// Waits until a node answers; `false` when its process ends instead.
    pub(super) async fn answers(&self, node: NodeId) -> anyhow::Result<bool> {
        let bound = self.target.description().start_timeout_or(ANSWER_BOUND);
        let deadline = Instant::now() + bound;
        while !self.is_ready(node).await {
            if Testbed::process(self, node).is_none() {
                return Ok(false);
            }
            if Instant::now() >= deadline {
                let summary = format!("{node} did not answer for {} s", bound.as_secs());
                let note = format!("\n  {}", self.readiness(node).await);
                return Err(node_failure(summary, &note, &self.directory.node(node)).into());
            }
            tokio::time::sleep(ASK_INTERVAL).await;
        }
        Ok(true)
    }

    /// What a node is started as.
    pub(super) fn program_of(&self, node: NodeId) -> PathBuf {
        let installed = self.installed.lock().expect("no holder of this lock panics");
        installed.get(&node).cloned().unwrap_or_else(|| self.target.program().to_path_buf())
    }
}

/// Appends the output of a step to a log.
fn note(log: &Path, text: &str) -> anyhow::Result<()> {
    let file = nofollow::open(log, Access::Append);
    file.and_then(|mut file| writeln!(file, "{}", secret::masked(text)))
        .with_context(|| format!("cannot write {}", log.display()))
}

/// A path that means the same to a process with another working directory.
pub(super) fn absolute(folder: &Path) -> anyhow::Result<PathBuf> {
    std::path::absolute(folder)
        .with_context(|| format!("no absolute path for {}", folder.display()))
}
