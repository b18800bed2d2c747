//! Decides whether the final audit saw enough for its answers to count.
//!
//! The checkers judge the final reads that were made. These checks require that all were made, that they
//! had something to find, and that they reached more than one replica.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use splitbrain_workloads::checker::needs_final_reads;
use splitbrain_workloads::history::{History, Micros, Operation};
use splitbrain_workloads::operation::{Consistency, Key, NodeId, Op, OpKind, Outcome};
use splitbrain_workloads::verdict::{Judgement, Verdict, VerifiedWrites};
use splitbrain_workloads::workload::written_keys;

use super::evidence::{END, EvidenceCheck};
use super::facts::Facts;
use crate::measure::groups::Groups;
use crate::record::{FaultRecord, KeyReads, Purpose, REPLICAS_EVIDENCE, Serving};
use crate::units;

/// If this many writes were sent before a fault, one must have been acknowledged. A fault at the very
/// start of the load may meet fewer.
const WRITES_SENT: usize = 20;

/// The load has stopped writing if it sent no write for this long, beyond the timeout of an operation.
const WRITE_GAP: Micros = Micros(1_000_000);

/// Checks the evidence for the three answers of the audit.
pub(super) fn evidence(run: &Facts<'_>, judgements: &[Judgement]) -> Vec<EvidenceCheck> {
    let written = written_keys(&run.history.operations);
    let reads = run.setup.workload.final_reads(&written, Consistency::Linearizable);
    let mut local_reads = Vec::new();
    if run.setup.reads_locally {
        local_reads = run.setup.workload.final_reads(&written, Consistency::Local);
    }

    let mut checks =
        vec![final_reads(run.history, &reads, &local_reads), durability(run, judgements)];
    if run.history.header.client_nodes().count() > 1 {
        checks.push(replicas(run, &written, &local_reads));
        checks.extend(nodes_without_baseline(run));
        checks.extend(unanswered_node_reads(run, &reads));
    }
    checks.extend(no_load_after_faults(run));
    checks.extend(missing_key_reads(run));
    checks.extend(later_writes(run));
    checks
}

/// Requires an answer to every final read, at any attempt; to a local read from every node.
fn final_reads(history: &History, reads: &[Op], local_reads: &[Op]) -> EvidenceCheck {
    let best_attempts = best_attempts(history);

    let mut required: Vec<_> = reads.iter().map(|read| (read.to_string(), None)).collect();
    for node in history.header.client_nodes() {
        required.extend(local_reads.iter().map(|read| (read.to_string(), Some(node))));
    }

    let attempts = || required.iter().filter_map(|read| best_attempts.get(read).copied());
    let answered = attempts().filter(|read| is_answered(read)).count();
    let mut observed = format!("{answered} of {}", required.len());
    if let Some(read) = attempts().find(|read| !is_answered(read))
        && let Some(node) = read.node
        && let Outcome::Fail(why) | Outcome::Info(why) = &read.outcome
    {
        observed += &format!("; `{}` at {node}: {why}", read.op);
    }

    let rule = "every key and every node answers after the heal";
    EvidenceCheck::new("final-reads", rule, observed, answered == required.len())
}

/// Returns the first answered attempt of each final read, or else its last attempt. The key is the text of
/// the read and, for a local read, its node.
fn best_attempts(history: &History) -> HashMap<(String, Option<NodeId>), &Operation> {
    let mut attempts: HashMap<(String, Option<NodeId>), &Operation> = HashMap::new();
    let is_outdated = history.precedes_last_write();
    for read in history.operations.iter().filter(|read| read.is_final && !is_outdated(read)) {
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

/// Requires that writes met every fault, and that the final reads verified some.
fn durability(run: &Facts<'_>, judgements: &[Judgement]) -> EvidenceCheck {
    let check = |observed, is_met| {
        EvidenceCheck::new(
            "durability",
            "writes meet each fault, and are read back",
            observed,
            is_met,
        )
    };

    // A canary may need an idle store, and its control has the same plan.
    if run.setup.purpose == Purpose::Test
        && let Some(why) = run.faults.iter().find_map(|fault| why_missed_by_writes(run, fault))
    {
        return check(why, false);
    }

    let VerifiedWrites { verified, acknowledged } =
        judgements.iter().find_map(Judgement::verified_writes).unwrap_or_default();
    let all = units::counted(acknowledged, "acknowledged write");
    check(format!("{} of {all} verified", units::count(verified)), verified > 0)
}

/// Returns why a fault met no writes: the load had stopped writing, or no write was acknowledged yet.
fn why_missed_by_writes(run: &Facts<'_>, fault: &FaultRecord) -> Option<String> {
    let began = fault.in_force?;
    let id = fault.id.0;
    let writes = || run.history.operations.iter().filter(|operation| !operation.op.is_read());

    let last_sent = writes().next_back()?.invoked.at;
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
/// A replica is compared if it answered one of the `local_reads`, the final reads of a node's own data.
fn replicas(run: &Facts<'_>, written: &BTreeSet<Key>, local_reads: &[Op]) -> EvidenceCheck {
    const NAME: &str = REPLICAS_EVIDENCE;
    const RULE: &str = "as many as before, and >= 2 of each key compared";

    let groups = Groups::from_events(run.events);
    if let Some(observed) = shrunken_group(&groups, run.load().from, written) {
        return EvidenceCheck::new(NAME, RULE, observed, false);
    }

    if local_reads.is_empty() {
        let subject = if run.setup.reads_locally { "workload" } else { "target" };
        return EvidenceCheck::not_measured(
            NAME,
            RULE,
            &format!("the {subject} has no local reads"),
        );
    }

    let compared = compared_replicas(run.history);
    // Keys whose group has a single node are left out, so this is `None` if there are only such keys.
    let fewest = least_compared_key(&compared, &groups);

    let is_control = matches!(run.setup.purpose, Purpose::Control { .. });
    match fewest {
        // A control repeats a run with settings that prevent its anomaly, and may do so by not replicating.
        // "Not measured" lets it pass.
        Some((_, count)) if count < 2 && is_control => {
            EvidenceCheck::not_measured(NAME, RULE, "the control keeps only one")
        }
        Some((key, count)) if count < 2 => {
            EvidenceCheck::new(NAME, RULE, format!("only 1 of {key}"), false).with_help(
                "a store that keeps one copy by design needs a description without local reads",
            )
        }
        Some((_, count)) => EvidenceCheck::new(NAME, RULE, format!("{count} of each key"), true),
        None if compared.is_empty() => EvidenceCheck::new(NAME, RULE, "none", false),
        None => EvidenceCheck::not_measured(NAME, RULE, "each group has only one"),
    }
}

/// Returns the key of which the fewest replicas were `compared`, and their number. The keys of a group with
/// only one node are left out, because they have nothing to be compared with.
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

/// Describes the first group that ends with fewer replicas than it had at `load_began`. A group may be
/// dissolved if it no longer owns any of the `written` keys.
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

/// Returns the nodes that answered a final local read of each key.
fn compared_replicas(history: &History) -> BTreeMap<&Key, BTreeSet<NodeId>> {
    let mut replicas = BTreeMap::<_, BTreeSet<_>>::new();
    let is_outdated = history.precedes_last_write();
    for read in history.operations.iter().filter(|read| read.is_final && read.op.is_local()) {
        if read.reply().is_some() && !is_outdated(read) {
            replicas.entry(read.op.key()).or_default().extend(read.node);
        }
    }
    replicas
}

/// Notes if a node that refuses everything would have passed the probes.
fn nodes_without_baseline(run: &Facts<'_>) -> Option<EvidenceCheck> {
    let Some(Serving::Served(probed)) = run.serving else { return None };

    let rule = "each node answers as before the faults";
    let why = "too few operations came before the first fault";
    (run.setup.purpose == Purpose::Test && probed.nodes == 0)
        .then(|| EvidenceCheck::not_measured("serving-nodes", rule, why))
}

/// Notes if an element of a set could be listed, but missing from its key, without being noticed.
fn missing_key_reads(run: &Facts<'_>) -> Option<EvidenceCheck> {
    let Some(Serving::Served(probed)) = run.serving else { return None };

    let KeyReads { limit, is_unsupported } = probed.key_reads?;

    let mut gaps = Vec::new();
    if let Some(limit) = limit {
        gaps.push(format!("beyond {} elements of a list", units::count(limit.into())));
    }
    if is_unsupported {
        gaps.push("where they did not work before the load".to_string());
    }

    let rule = "each listed element is at its key";
    (!gaps.is_empty()).then(|| EvidenceCheck::not_measured("key-reads", rule, &gaps.join(", and ")))
}

/// Notes that a key may have refused one kind of write until the audit sent it another. No run can exclude
/// that, since only one write can be the first.
fn later_writes(run: &Facts<'_>) -> Option<EvidenceCheck> {
    let Some(Serving::Served(probed)) = run.serving else { return None };

    let rule = "each key accepts each kind of write as its first after the faults";
    let why = "a write may repair a key";
    (probed.has_several_writes && !run.faults.is_empty())
        .then(|| EvidenceCheck::not_measured("write-order", rule, why))
}

/// Notes every node that left an ordinary final read unanswered, whether or not it was sent there.
fn unanswered_node_reads(run: &Facts<'_>, reads: &[Op]) -> Option<EvidenceCheck> {
    if run.setup.purpose != Purpose::Test {
        return None;
    }

    let answered = answered_reads(run.history);
    let mut silent = BTreeSet::new();
    let mut most_answers = 0;
    for read in reads {
        let nodes = run.history.header.client_nodes();
        let (answering, others): (Vec<_>, Vec<_>) =
            nodes.partition(|node| answered.contains(&(*node, read.kind(), read.key())));
        most_answers = most_answers.max(answering.len());
        silent.extend(others);
    }

    // If only the leader serves, the silent nodes are just its followers, and are not worth naming.
    let names: Vec<String> = silent.iter().map(ToString::to_string).collect();
    let why = match most_answers {
        1 => "only one node answered each final read".to_string(),
        _ => format!("final reads without an answer at {}", names.join(", ")),
    };
    let rule = "each node answers each final read";
    (!silent.is_empty()).then(|| EvidenceCheck::not_measured("node-reads", rule, &why))
}

/// Returns the ordinary final reads that each node has answered; a stream only if it was read to its end.
fn answered_reads(history: &History) -> BTreeSet<(NodeId, OpKind, &Key)> {
    let is_partial =
        |read: &Operation| read.reply().is_some_and(|reply| read.op.continuation(reply).is_some());

    let reads = history.operations.iter().filter(|read| read.is_final && !read.op.is_local());
    reads
        .filter(|read| is_answered(read) && !is_partial(read))
        .filter_map(|read| Some((read.first_node()?, read.op.kind(), read.op.key())))
        .collect()
}

/// Notes if the checkers have seen no write of the healed cluster, although the audit resumes the load.
fn no_load_after_faults(run: &Facts<'_>) -> Option<EvidenceCheck> {
    let Some(Serving::Served(_)) = run.serving else { return None };
    let healed = run.faults.iter().filter_map(|fault| fault.healed).max()?;
    let mut later = run.history.operations.iter().filter(|op| op.invoked.at > healed);
    let has_write = later.any(|write| write.op.is_acknowledged_write(&write.outcome));

    let rule = "the healed cluster gets writes of the workload";
    (run.setup.purpose == Purpose::Test && !has_write).then(|| {
        EvidenceCheck::not_measured(
            "load-after-faults",
            rule,
            "no write succeeded after the last heal",
        )
    })
}

/// Makes failures of the final state unknown, and returns the verdict that remains. The last reads of an
/// interrupted audit may come from replicas that still had time to converge.
pub(super) fn withdraw_failures(judgements: &mut [Judgement]) -> Verdict {
    let mut verdict = Verdict::Unknown;
    for judgement in judgements.iter_mut().filter(|judgement| judgement.verdict == Verdict::Fail) {
        if needs_final_reads(&judgement.checker) {
            *judgement = Judgement::unknown(&judgement.checker, "the final audit was interrupted");
        } else {
            verdict = Verdict::Fail;
        }
    }
    verdict
}
