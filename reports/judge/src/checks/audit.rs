//! Decides whether the final audit saw enough for us to trust its results.
//!
//! The checkers only judge the final reads that were actually made. So we also require that every
//! read was made, that there was data to find, and that the reads reached more than one replica.
//! For example, if only n1 responded to the local reads for a key, the checkers see no divergence,
//! but we never compared two replicas, so the run is undecided.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use splitbrain_history::operation::{Consistency, Key, NodeId, Outcome};
use splitbrain_history::verdict::{AnomalyKind, Judgement, VerifiedWrites};
use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::{
    self as record, Cause, Check, CheckName, FaultRecord, Phase, Restart, units,
};
use splitbrain_workloads::written_keys;

use crate::facts::Facts;
use crate::measure::END;
use crate::measure::groups::Groups;
use crate::measure::serving::time_of;

/// If this many writes were sent before a fault, at least one must have been acknowledged. We don't
/// require that with fewer writes, since a fault may come at the very start of the load.
const WRITES_SENT: usize = 20;

/// We consider the load to have stopped writing if it sent no write for this long, plus the
/// operation timeout.
const WRITE_GAP: Micros = Micros(1_000_000);

/// Identifies a final read by its text and, for a local read, its node.
type FinalRead = (String, Option<NodeId>);

/// Checks the evidence behind the audit's three conclusions.
pub(crate) fn evidence(run: &Facts<'_>, judgements: &[Judgement]) -> Vec<Check> {
    let mut checks = final_read_checks(run, judgements);
    checks.insert(1, durability(run, judgements));
    checks
}

/// Checks that every key was read at every node, including after the final restart.
pub(super) fn final_read_checks(run: &Facts<'_>, judgements: &[Judgement]) -> Vec<Check> {
    let written = written_keys(&run.history.operations);
    let reads = run.setup.workload.final_reads(&written, Consistency::Linearizable);
    let mut local_reads = Vec::new();
    if run.setup.reads_locally {
        local_reads = run.setup.workload.final_reads(&written, Consistency::Local);
    }

    let mut required: Vec<FinalRead> = reads.iter().map(|read| (read.to_string(), None)).collect();
    for node in run.history.header.client_nodes() {
        required.extend(local_reads.iter().map(|read| (read.to_string(), Some(node))));
    }

    let rule = "every key and every node responds after the heal";
    let final_reads =
        Check::new(CheckName::FinalReads, rule, responses(run.history, &required, Micros(0)));
    let mut checks = vec![final_reads, durable(run, judgements, &required)];
    if run.history.header.client_nodes().count() > 1 {
        checks.push(replicas(run, &written));
    }
    checks
}

/// Requires that all data was read again after the final restart. The checkers judge those reads.
fn durable(run: &Facts<'_>, judgements: &[Judgement], required: &[FinalRead]) -> Check {
    let has_loss =
        judgements.iter().any(|judgement| judgement.found.contains_key(&AnomalyKind::LostWrite));
    let outcome = match (run.restart_failure, time_of(run.events, Phase::Restart)) {
        (Some(_), _) => {
            let why =
                "the cluster did not come back; if that is by design, set `survives` in its target";
            run.unknown(Cause::NoResponse, why)
        }
        (None, Some(_)) if has_loss => record::Outcome::Broken(record::Proof {
            summary: "writes are missing after the restart".to_string(),
            anomalies: [AnomalyKind::LostWrite].into(),
            ..record::Proof::default()
        }),
        (None, Some(restarted)) => responses(run.history, required, restarted),
        (None, None) => run.unknown(Cause::NoResponse, "the audit stopped at an earlier problem"),
    };

    let event =
        if run.setup.restart == Restart::PowerFailure { "lost power" } else { "were killed" };
    Check::new(CheckName::Durable, format!("every key is read after all nodes {event}"), outcome)
}

/// Requires a response to each `required` read, in any attempt after `since`.
fn responses(history: &History, required: &[FinalRead], since: Micros) -> record::Outcome {
    let best_attempts = best_attempts(history, since);
    let attempts = || required.iter().filter_map(|read| best_attempts.get(read).copied());
    let answered = attempts().filter(|read| is_answered(read)).count();
    let mut observed = format!("{answered} of {}", required.len());
    if let Some(read) = attempts().find(|read| !is_answered(read))
        && let Some(node) = read.node
        && let Outcome::Fail(why) | Outcome::Info(why) = &read.outcome
    {
        observed += &format!("; `{}` at {node}: {why}", read.op);
    }

    record::Outcome::evidence(answered == required.len(), Cause::NoResponse, observed)
}

/// Returns each final read's first attempt that got a response, or else its last attempt.
fn best_attempts(history: &History, since: Micros) -> HashMap<FinalRead, &Operation> {
    let mut attempts: HashMap<FinalRead, &Operation> = HashMap::new();
    let is_outdated = history.precedes_last_write();
    for read in history
        .operations
        .iter()
        .filter(|read| read.is_final() && read.invoked.at >= since && !is_outdated(read))
    {
        let node = if read.op.is_local() { read.node } else { None };
        let best = attempts.entry((read.op.to_string(), node)).or_insert(read);
        if !is_answered(best) {
            *best = read;
        }
    }
    attempts
}

fn is_answered(read: &Operation) -> bool {
    read.reply().is_some() || read.outcome.is_no_replica()
}

/// Requires that every fault overlapped with writes, and that the final reads verified some writes.
fn durability(run: &Facts<'_>, judgements: &[Judgement]) -> Check {
    let check = |observed, is_met| {
        let outcome = record::Outcome::evidence(is_met, Cause::TooLittleLoad, observed);
        Check::new(CheckName::Durability, "writes overlap each fault and are read back", outcome)
    };

    if let Some(why) = run.faults.iter().find_map(|fault| why_missed_by_writes(run, fault)) {
        return check(why, false);
    }

    let VerifiedWrites { verified, acknowledged } =
        judgements.iter().find_map(Judgement::verified_writes).unwrap_or_default();
    let all = units::counted(acknowledged, "acknowledged write");
    check(format!("{} of {all} verified", units::count(verified)), verified > 0)
}

/// Explains why a fault missed the writes: either the load had stopped writing, or no write had
/// been acknowledged yet.
fn why_missed_by_writes(run: &Facts<'_>, fault: &FaultRecord) -> Option<String> {
    let began = fault.in_force?;
    let id = fault.id.0;
    let load = || run.history.operations.iter().take_while(|operation| !operation.is_final());
    let writes = || load().filter(|operation| !operation.op.is_read());

    let last_sent = writes().last()?.invoked.at;
    if last_sent < began && last_sent.0 + run.setup.timeout.0 + WRITE_GAP.0 < run.load().to.0 {
        let time = units::moment(last_sent);
        return Some(format!(
            "no write after {time}, before fault {id} began; remove the workload's limit on its size"
        ));
    }

    let sent_before = writes().filter(|write| write.invoked.at < began).count();
    let first = writes().find(|write| write.op.is_acknowledged_write(&write.outcome));
    let has_data = first.is_some_and(|first| first.invoked.at < fault.healed.unwrap_or(END));
    (sent_before >= WRITES_SENT && !has_data)
        .then(|| format!("no acknowledged write until fault {id} had ended"))
}

/// Requires that every group kept its replicas, and that at least two replicas of each key were compared.
fn replicas(run: &Facts<'_>, written: &BTreeSet<Key>) -> Check {
    let compared = compared_replicas(run.history);
    let shrunken = shrunken_group(&run.groups, run.load().from, written);
    let (is_met, observed) = match (shrunken, least_compared_key(&compared, &run.groups)) {
        (Some(group), _) => (false, group),
        (None, Some((key, 0 | 1))) => (false, format!("only 1 of {key}")),
        (None, Some((_, count))) => (true, format!("{count} of each key")),
        (None, None) if compared.is_empty() => (false, "none".to_string()),
        (None, None) => (true, "each group has only one".to_string()),
    };
    let outcome = record::Outcome::evidence(is_met, Cause::NoResponse, observed);
    Check::new(CheckName::Replicas, "as many as before, and >= 2 of each key compared", outcome)
}

/// Returns the key with the fewest `compared` replicas, and that count. Skips keys in single-node
/// groups, where there is nothing to compare.
fn least_compared_key<'k>(
    compared: &BTreeMap<&'k Key, BTreeSet<NodeId>>,
    groups: &Groups,
) -> Option<(&'k Key, usize)> {
    let members = groups.members(END);
    let is_unreplicated = |key: &Key| {
        let replicas = groups.owner(key, END).and_then(|owner| members.get(&owner));
        replicas.is_some_and(|nodes| nodes.len() == 1)
    };

    let counts = compared.iter().map(|(key, nodes)| (*key, nodes.len()));
    counts.filter(|(key, _)| !is_unreplicated(key)).min_by_key(|(_, count)| *count)
}

/// Describes the first group that ends with fewer replicas than it had at `load_began`. A group is
/// allowed to disappear if it no longer owns any `written` key.
fn shrunken_group(groups: &Groups, load_began: Micros, written: &BTreeSet<Key>) -> Option<String> {
    let members = groups.members(END);
    let owners: BTreeSet<_> = written.iter().filter_map(|key| groups.owner(key, END)).collect();

    for (group, before) in groups.members(load_began) {
        let after = members.get(&group).map_or(0, |nodes| nodes.len());
        let is_dissolved = after == 0 && !owners.contains(&group);
        if after < before.len() && !is_dissolved {
            return Some(format!("group {group} has {after} of its {}", before.len()));
        }
    }
    None
}

/// Returns, for each key, the nodes that responded to a final local read.
fn compared_replicas(history: &History) -> BTreeMap<&Key, BTreeSet<NodeId>> {
    let mut replicas = BTreeMap::<_, BTreeSet<_>>::new();
    let is_outdated = history.precedes_last_write();
    for read in history.operations.iter().filter(|read| read.is_final() && read.op.is_local()) {
        if read.reply().is_some() && !is_outdated(read) {
            replicas.entry(read.op.key()).or_default().extend(read.node);
        }
    }
    replicas
}
