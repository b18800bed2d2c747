//! Runs the user's checks on the healed cluster, and records how they ended.

use anyhow::Context as _;
use splitbrain_reports::record::{CheckEnd, CheckRecord, Event};
use splitbrain_workloads::operation::NodeId;

use super::Run;
use crate::results::{nofollow, secret};
use crate::suite::checks::{Check, CheckSpec};
use crate::testbed::local::command::TimedOut;

/// The number of lines of output that an event keeps, and of characters in each.
const LINES_MAX: usize = 20;
const LINE_LENGTH_MAX: usize = 300;

impl Run<'_> {
    /// Completes the history, and runs the checks one after the other. No operation may follow.
    pub(super) async fn run_checks(&self) -> anyhow::Result<()> {
        if self.plan.checks.is_empty() {
            return Ok(());
        }
        let (recorder, events) = (self.clients.recorder.clone(), self.events.clone());
        let written = tokio::task::spawn_blocking(move || recorder.finish().and(events.flush()));
        written.await?.context("cannot write the history and the events")?;
        for (name, CheckSpec(check)) in &self.plan.checks {
            let (end, output) = match self.run_check(check).await {
                Ok((code, output)) => (CheckEnd::Exited(code), output),
                Err(error) => match error.downcast::<TimedOut>() {
                    Ok(TimedOut { output, .. }) => {
                        (CheckEnd::Unfinished(format!("killed after {}", check.timeout)), output)
                    }
                    Err(error) => {
                        (CheckEnd::Unfinished(secret::masked(&format!("{error:#}"))), String::new())
                    }
                },
            };
            let output = secret::masked(&output);
            let log = self.directory.path().join(format!("check-{name}.log"));
            nofollow::write(&log, format!("{output}\n"))
                .with_context(|| format!("cannot write {}", log.display()))?;
            let record = CheckRecord { name: name.clone(), end, output: last_lines(&output) };
            self.events.emit_own(Event::Check(record));
        }
        Ok(())
    }

    /// Runs the command of a check, and returns its exit code and output.
    async fn run_check(&self, check: &Check) -> anyhow::Result<(u16, String)> {
        let (topology, first) = (self.cluster.topology(), NodeId(1));
        // The path of a node's directory, `RUN/nodes/n1`, has no character that needs quoting.
        let run = topology.nodes[&first].folder.ancestors().nth(2).context("no run directory")?;
        let nodes = NodeId::first(self.target.nodes());
        let nodes: Vec<_> = nodes.map(|node| topology.nodes[&node].client.to_string()).collect();
        let (nodes, command) = (nodes.join(","), &check.command);
        let line = format!("env SPLITBRAIN_RUN={{run}} SPLITBRAIN_NODES={nodes} {command}");
        let line = line.replace("{run}", &run.display().to_string());
        let argv = self.target.argv(&line, first, &topology)?;
        let commands = topology.commands.as_ref().context("no command can be run")?;
        commands.run(&argv, check.timeout.duration()).await
    }
}

/// Returns the end of a command's output, without characters that would control a terminal.
fn last_lines(output: &str) -> Vec<String> {
    let printable = |c: char| if c.is_control() { ' ' } else { c };
    let line = |line: &str| line.chars().take(LINE_LENGTH_MAX).map(printable).collect();
    let mut lines: Vec<String> = output.lines().rev().take(LINES_MAX).map(line).collect();
    lines.reverse();
    lines
}
