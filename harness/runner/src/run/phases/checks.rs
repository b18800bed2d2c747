//! Runs the user's checks on the healed cluster, and records how they ended.

use anyhow::Context as _;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{CheckEnd, Event, UserCheckRecord};
use splitbrain_results::{nofollow, secret};
use splitbrain_targets::Target;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::process::TimedOut;

use crate::run::shared::output::last_lines;
use crate::run::shared::workload::Workload;
use crate::suite::checks::{Check, CheckSpec};

/// Finalizes the history, then runs the checks one at a time. No operations may be recorded after
/// this.
pub(super) async fn run_checks(workload: &Workload<'_>) -> anyhow::Result<()> {
    if workload.plan.checks.is_empty() {
        return Ok(());
    }

    let recorder = workload.clients.recorder.clone();
    let events = workload.events.clone();
    let written = tokio::task::spawn_blocking(move || recorder.finish().and(events.flush()));
    written.await?.context("cannot write the history and the events")?;

    for (name, CheckSpec(check)) in &workload.plan.checks {
        let (end, raw_output) = run_check(&workload.target, &workload.cluster, check).await;
        let output = secret::masked(&raw_output);

        let log = workload.directory.path().join(format!("check-{name}.log"));
        nofollow::write(&log, format!("{output}\n"))
            .with_context(|| format!("cannot write {}", log.display()))?;

        let record = UserCheckRecord { name: name.clone(), end, output: last_lines(&output) };
        workload.events.emit_own(Event::Check(record));
    }
    Ok(())
}

/// Runs a check, and returns how it ended and what it printed.
async fn run_check(target: &Target, cluster: &Cluster, check: &Check) -> (CheckEnd, String) {
    let error = match run_command_of(target, cluster, check).await {
        Ok((code, output)) => return (CheckEnd::Exited(code), output),
        Err(error) => error,
    };

    match error.downcast::<TimedOut>() {
        Ok(TimedOut { output, .. }) => {
            (CheckEnd::Unfinished(format!("killed after {}", check.timeout)), output)
        }
        Err(error) => (CheckEnd::Unfinished(secret::masked(&format!("{error:#}"))), String::new()),
    }
}

/// Runs a check's command, and returns its exit code and output.
async fn run_command_of(
    target: &Target,
    cluster: &Cluster,
    check: &Check,
) -> anyhow::Result<(u16, String)> {
    let topology = cluster.topology();
    let first = NodeId(1);

    let directory = topology.run_directory();
    let addresses: Vec<String> = cluster
        .current_members()
        .into_iter()
        .map(|node| topology.nodes[&node].client.to_string())
        .collect();
    let nodes = addresses.join(",");

    // The user's command may contain `{run}` too.
    let command = &check.command;
    let template = format!("env SPLITBRAIN_RUN={{run}} SPLITBRAIN_NODES={nodes} {command}");
    let line = template.replace("{run}", &directory.display().to_string());
    let argv = target.argv(&line, first, &topology)?;

    let commands = topology.commands.as_ref().context("no command can be run")?;
    commands.run(&argv, check.timeout.duration()).await
}
