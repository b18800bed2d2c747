//! The preflight checks that the harness and the healthy cluster understand each other, before the
//! load starts. It parses the status, runs the [trials](self::trials) for the workload's
//! operations, and waits for [replication] to copy their writes.
//!
//! A mistake in the target makes any store look broken. For example, with a wrong JSON pointer for
//! the value, every read would look like a lost write. By trying a write and a read while all nodes
//! are healthy, we can report that as a target error rather than a store bug.

pub(crate) mod replication;
pub(crate) mod trials;

use std::time::Duration;

use anyhow::bail;
use splitbrain_history::operation::Op;
use splitbrain_history::operation::OpKind;
use splitbrain_record::Diagnostic;
use splitbrain_results::secret;
use splitbrain_targets::Target;
use splitbrain_targets::client::{advice, omissions};
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Cluster;

use self::trials::{Expect, Probe, Rejection, Runner, Scratch, TRIALS, Trial, Usage};
use crate::run::phases::startup::preflight::replication::await_replication;
use crate::run::shared::context::Run;
use crate::run::shared::nodes::data_nodes;
use crate::run::shared::owners::await_owners;
use crate::run::shared::workload::Workload;
use crate::suite::plan::PlannedRun;

/// Checks that the target matches the healthy cluster, by reading the status and trying every kind
/// of operation that the run uses.
///
/// # Errors
///
/// If any of these never works. The message quotes the store's response.
pub(crate) async fn preflight(run: &Run<'_>) -> anyhow::Result<()> {
    let topology = run.cluster.topology();
    let limit = run.target.description().timeouts().settle;
    // Startup didn't time out, so we only get a diagnosis if the status is unreadable.
    let is_late = false;
    if let Some(diagnosis) = run.target.diagnose_status(&topology, is_late, limit).await {
        bail!(Diagnostic::new(diagnosis, "docs/reference/targets.md explains a target's keys"));
    }

    // For an external cluster, the user's `process` command must be able to find each node's
    // process.
    try_process_command(&run.target, &run.cluster).await?;
    for workload in run.workloads() {
        await_owners(workload.plan, &workload.target, &workload.cluster).await?;
    }

    let try_all = async {
        for workload in run.recorded_workloads() {
            try_operations(workload).await?;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        mistake = run.cluster.target_mistake() => Err(mistake),
        result = try_all => result,
    }
}

/// Checks that the store responds to this workload's operations as expected. Each trial is a short
/// script of probes, which are operations with expected responses. Fails if a trial never succeeds.
async fn try_operations(workload: &Workload<'_>) -> anyhow::Result<()> {
    let target = &workload.target;
    let replicas = data_nodes(&workload.target);
    let reads_locally = target.reads_locally() && !replicas.is_empty();
    let mut usage = Usage::for_workload(&workload.plan.workload, workload.plan.seed, reads_locally);
    // A target either ships with the harness, or is the user's own.
    usage.is_shipped = workload.plan.target.own.is_none();

    let connect = |node| workload.clients.direct(node);
    // Each trial attempt has its own keys, named after the attempt number. The loop below uses
    // number 0.
    let first_attempt = 1;
    let mut runner =
        Runner::new(&connect, workload.cluster.client_nodes(), replicas, &usage, first_attempt);

    for trial in TRIALS.iter().filter(|trial| (trial.is_needed)(&usage)) {
        let probes = (trial.script)(&Scratch { usage: &usage, attempt: 0 });

        // If the store ignores keys, for example because it has a single counter, the workload
        // would later see the trial's writes. In that case, we only send the trial's reads.
        let result = if would_be_visible(&workload.target, &probes) {
            runner.send_all(reads_of(probes), trial_limit(workload.plan, &workload.target)).await
        } else {
            runner.run(trial, trial_limit(workload.plan, &workload.target)).await
        };
        result.map_err(|rejection| explain(&workload.target, trial, &rejection))?;
    }

    *workload.scratch_write.lock() = runner.first_write;

    // For the user's own target, also check that the writes reach a second node.
    if !usage.is_shipped {
        await_replication(workload, &runner.local_reads).await;
    }
    Ok(())
}

/// Returns the total time allowed for all attempts at one trial.
fn trial_limit(plan: &PlannedRun, target: &Target) -> Duration {
    let settle = target.description().timeouts().settle;
    let is_weak = plan.consistency.is_some_and(|level| !level.is_strongest());

    // The visibility wait doubles on each attempt, so one attempt gets at least a third of this
    // time.
    if is_weak { 3 * settle } else { settle }
}

/// Returns whether the workload would see a trial's updates, because the store only has one set,
/// counter, lock or log. Registers always need a key, which their trial verifies.
fn would_be_visible(target: &Target, probes: &[Probe]) -> bool {
    let description = target.description();
    let others = probes.iter().map(|(op, _)| op).filter(|op| !is_register_op(op));
    omissions::first_without_key(description, others).is_some()
}

/// Returns the error for a trial that never succeeded.
fn explain(target: &Target, trial: &Trial, rejection: &Rejection) -> Diagnostic {
    let node = rejection.node;
    let key = target.description().client.protocol().key();
    let (subject, help) = match target.description().client.driver {
        Some(_) => {
            (format!("for {node}, the driver"), "docs/guides/drivers.md explains the responses")
        }
        None if rejection.is_unmet_condition() => (
            node.to_string(),
            "a response counts as a mismatch unless it matches `done`; see docs/reference/targets.md",
        ),
        None => (node.to_string(), "docs/reference/targets.md explains pointers and matchers"),
    };

    let message = format!(
        "the store or its target is wrong, before any fault: {}\n  \
             = note: the run needs {}, which never worked",
        rejection.describe(&subject),
        trial.name
    );

    if let Some(help) = advice::for_outcome(&rejection.outcome) {
        return Diagnostic::new(message, help);
    }
    if rejection.is_of_absent_key() {
        let help = match target.description().client.driver {
            Some(_) => {
                "this key was never written, so the driver must return `\"value\":null`".into()
            }
            None => format!(
                "this key was never written; describe the store's response to that with `absent` in \
                 `{key}.read`, such as `absent: {{ status: 500, text: not found }}`"
            ),
        };
        return Diagnostic::new(message, help);
    }

    let read = target.description().client.requests().get(&OpKind::Read);
    if let Some(pointer) = read.and_then(|read| read.value.as_ref())
        && rejection.has_overlooked_value()
    {
        let help = format!("the response has no `{pointer}`; correct `value` in `{key}.read`");
        return Diagnostic::new(message, help);
    }
    if rejection.is_error() {
        let has_slash = rejection.op.keys().iter().any(|key| key.as_str().contains('/'));
        if has_slash && key == "http" && target.description().client.driver.is_none() {
            let advice = "if this key is part of a path, the store's route must accept a `/` in it";
            return Diagnostic::new(message, format!("{help}; {advice}"));
        }
        return Diagnostic::new(message, help);
    }

    // The attempts share the time limit and each makes its own write, so no single write gets the
    // full time.
    let advice =
        "if writes take long to become visible, set `timeouts.settle` to three times that delay";
    Diagnostic::new(message, format!("{help}; {advice}"))
}

/// Checks that the `process` command finds every node, since they're all up now. Later, during a
/// fault, we take a failure to mean that the node is down.
async fn try_process_command(target: &Target, cluster: &Cluster) -> anyhow::Result<()> {
    let Some(line) = &target.description().external.process else { return Ok(()) };
    for node in cluster.client_nodes() {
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

fn is_register_op(op: &Op) -> bool {
    matches!(op, Op::Read { .. } | Op::Write { .. } | Op::CompareAndSet { .. } | Op::Delete { .. })
}

/// Returns just a trial's reads. We accept any valid response, since without the updates the object
/// may not exist yet.
fn reads_of(probes: Vec<Probe>) -> Vec<Probe> {
    probes.into_iter().filter(|(op, _)| op.is_read()).map(|(op, _)| (op, Expect::Valid)).collect()
}
