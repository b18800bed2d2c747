//! The preflight, which checks before the load that the harness and the healthy cluster understand each
//! other. It parses the status, runs the [trials](self::trials) of the workload's operations, and waits
//! for the [replication] of their writes.
//!
//! A mistake in the description makes any store look broken. While all nodes are healthy, it can
//! still be distinguished from a bug of the store.

pub(crate) mod replication;
pub(crate) mod trials;

use std::time::Duration;

use anyhow::bail;
use splitbrain_history::operation::OpKind;
use splitbrain_history::operation::{NodeId, Op};
use splitbrain_record::Diagnostic;
use splitbrain_results::secret;
use splitbrain_targets::Target;
use splitbrain_targets::client::omissions;
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Cluster;

use self::trials::{Expect, Probe, Rejection, Runner, Scratch, TRIALS, Trial, Usage};
use crate::run::owners::await_owners;
use crate::run::preflight::replication::await_replication;
use crate::run::{Run, Workload};
use crate::suite::plan::PlannedRun;

/// The time between two looks at the health of the driver.
const DRIVER_POLL: Duration = Duration::from_millis(100);

/// Checks that the description fits the healthy cluster: reads the status, and tries every kind of
/// operation of the run.
///
/// # Errors
///
/// If one of these never works. The message quotes the store's answer.
pub(super) async fn preflight(run: &Run<'_>) -> anyhow::Result<()> {
    let topology = run.cluster.topology();
    let limit = run.target.description().timeouts().settle;
    // The start has not timed out, so there is a diagnosis only if the status cannot be read.
    let is_late = false;
    if let Some(diagnosis) = run.target.diagnose_status(&topology, is_late, limit).await {
        bail!(Diagnostic::new(diagnosis, "docs/reference/targets.md explains a target's keys"));
    }

    // For an external cluster, the user's command `process` must find the process of each node.
    try_process_command(&run.target, &run.cluster).await?;
    for workload in run.workloads() {
        await_owners(workload.plan, &workload.target, &workload.cluster).await?;
    }

    let try_all = async {
        for workload in run.built_in_workloads() {
            try_operations(workload).await?;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        fault = driver_fault(&run.cluster) => bail!("the driver is broken: {fault}"),
        result = try_all => result,
    }
}

/// Checks before the load that the store answers the operations of this workload as expected. Each
/// trial is a short script of probes: operations with their expected answers. Fails if a trial never
/// succeeds.
async fn try_operations(workload: &Workload<'_>) -> anyhow::Result<()> {
    let target = &workload.target;
    let replicas = data_nodes(&workload.target);
    let reads_locally = target.reads_locally() && !replicas.is_empty();
    let mut usage = Usage::for_workload(&workload.plan.workload, workload.plan.seed, reads_locally);
    // A description is either shipped with the harness, or the user's own.
    usage.is_shipped = workload.plan.target.own.is_none();

    let connect = |node| workload.clients.direct(node);
    // Each attempt at a trial has its own keys, named after its number. The loop below uses number 0.
    let first_attempt = 1;
    let mut runner = Runner::new(&connect, target.client_nodes(), replicas, &usage, first_attempt);

    for trial in TRIALS.iter().filter(|trial| (trial.is_needed)(&usage)) {
        let probes = (trial.script)(&Scratch { usage: &usage, attempt: 0 });

        // If the store ignores keys, as with a single counter, the workload would later see the writes
        // of the trial. Then only its reads are sent.
        let result = if would_be_visible(&workload.target, &probes) {
            runner.send_all(reads_of(probes), trial_limit(workload.plan, &workload.target)).await
        } else {
            runner.run(trial, trial_limit(workload.plan, &workload.target)).await
        };
        result.map_err(|rejection| explain(&workload.target, trial, &rejection))?;
    }

    *workload.scratch_write.lock() = runner.first_write;

    // With a description of the user's own, also check that the writes reach a second node.
    if !usage.is_shipped {
        await_replication(workload, &runner.local_reads).await;
    }
    Ok(())
}

/// Returns the nodes that hold data.
pub(super) fn data_nodes(target: &Target) -> Vec<NodeId> {
    NodeId::first(target.nodes()).filter(|node| target.holds_data(*node)).collect()
}

/// Returns the time for all attempts at one trial.
fn trial_limit(plan: &PlannedRun, target: &Target) -> Duration {
    let settle = target.description().timeouts().settle;
    let is_weak = plan.consistency.is_some_and(|level| !level.is_strongest());

    // The waits for visibility double, so one of them gets at least a third of the time.
    if is_weak { 3 * settle } else { settle }
}

/// Returns whether the workload would see the updates of a trial, because the store has only
/// one set, counter, lock or log. Registers always need a key, which their trial verifies.
fn would_be_visible(target: &Target, probes: &[Probe]) -> bool {
    let description = target.description();
    probes.iter().any(|(op, _)| !is_of_register(op) && omissions::ignores_key(description, op))
}

/// Returns the error for a trial that never succeeded.
fn explain(target: &Target, trial: &Trial, rejection: &Rejection) -> Diagnostic {
    let node = rejection.node;
    let (subject, help) = match target.description().client.driver {
        Some(_) => {
            (format!("for {node}, the driver"), "docs/guides/drivers.md explains the responses")
        }
        None if rejection.is_unmet_condition() => (
            node.to_string(),
            "a response counts as a mismatch unless it matches `done`; see docs/reference/targets.md",
        ),
        None => (
            node.to_string(),
            "docs/reference/targets.md explains the pointers and matchers of `http`",
        ),
    };

    let message = format!(
        "the store or its target is wrong, before any fault: {}\n  \
             = note: the run needs {}, which never worked",
        rejection.describe(&subject),
        trial.name
    );

    let read = target.description().client.http.get(&OpKind::Read);
    if let Some(pointer) = read.and_then(|read| read.value.as_ref())
        && rejection.has_overlooked_value()
    {
        let help = format!("the response has no `{pointer}`; correct `value` in `http.read`");
        return Diagnostic::new(message, help);
    }
    if rejection.is_error() {
        return Diagnostic::new(message, help);
    }

    // The attempts share the time, and each has its own write, so no write gets all of it.
    let advice =
        "if writes take long to become visible, set `timeouts.settle` to three times that delay";
    Diagnostic::new(message, format!("{help}; {advice}"))
}

/// Waits until the driver has exited or violated the protocol, and says how.
async fn driver_fault(cluster: &Cluster) -> String {
    let topology = cluster.topology();
    loop {
        if let Some(fault) = topology.driver.as_ref().and_then(|driver| driver.fault()) {
            return fault;
        }
        tokio::time::sleep(DRIVER_POLL).await;
    }
}

/// Requires that the command `process` finds the nodes, which all serve now. During a fault, a
/// failure of this command only means that a node is down.
async fn try_process_command(target: &Target, cluster: &Cluster) -> anyhow::Result<()> {
    let Some(line) = &target.description().external.process else { return Ok(()) };
    for node in target.client_nodes() {
        if cluster.process(node).await.is_none() {
            let limit = target.description().timeouts().command;
            let (code, output) = cluster.run_for(node, line, limit).await?;
            let message = format!(
                "`process: {line}` printed no ID for {node}, which is running (exit code {code}): {}",
                secret::masked(&output)
            );
            let help = "docs/reference/targets.md explains the commands of an external cluster";
            bail!(Diagnostic::new(message, help));
        }
    }
    Ok(())
}

fn is_of_register(op: &Op) -> bool {
    matches!(op, Op::Read { .. } | Op::Write { .. } | Op::CompareAndSet { .. } | Op::Delete { .. })
}

/// Returns the reads of a trial whose updates are left out. Their object may not exist yet.
fn reads_of(probes: Vec<Probe>) -> Vec<Probe> {
    probes.into_iter().filter(|(op, _)| op.is_read()).map(|(op, _)| (op, Expect::Valid)).collect()
}
