//! Predicts which anomalies a combination of settings allows.
//!
//! For example, on three nodes with `replication=async`, an acknowledged write may be on just one
//! node. The other two can elect a leader without it, so we predict `lost-write`. With
//! `replication=quorum`, the write is on two nodes, and every election involves at least one of
//! them.
//!
//! An empty prediction is a guarantee. The simulation checks these guarantees and searches for the
//! predicted anomalies. `workloads/suites/safeguards.yaml` does the same with real processes.

use serde::Serialize;

use super::{
    Election, Fallback, Fsync, Level, LogFormat, PromoteBy, Reads, Replication, Settings, Standbys,
    WaitPoint,
};

/// The anomalies that settings can allow. They are serialized with the names that verdicts use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "docs/reference/checkers.md defines them")]
pub enum Anomaly {
    LostWrite,
    LostUpdate,
    StaleRead,
    StaleToken,
    Divergence,
    Duplicate,
    Resurrected,
    NonLinearizable,
    WrongTotal,
}

/// An anomaly that may occur.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Prediction {
    /// The kind of anomaly.
    pub anomaly: Anomaly,
    /// The switches that allow the anomaly, by name.
    pub switches: Vec<&'static str>,
    /// An explanation of how the anomaly occurs.
    pub why: String,
    /// Whether the anomaly can occur without crashes, partitions or unusual delays.
    pub without_faults: bool,
}

impl Prediction {
    /// An anomaly that needs a crash, a partition or an unusual delay.
    pub(super) fn with_faults(anomaly: Anomaly, switches: &[&'static str], why: &str) -> Self {
        Prediction {
            anomaly,
            switches: switches.to_vec(),
            why: why.to_string(),
            without_faults: false,
        }
    }

    /// An anomaly that can occur in a healthy cluster.
    pub(super) fn without_faults(anomaly: Anomaly, switches: &[&'static str], why: &str) -> Self {
        Prediction { without_faults: true, ..Self::with_faults(anomaly, switches, why) }
    }
}

/// Returns the anomalies that a cluster of this size may show; empty if the settings are safe.
pub fn predict(settings: &Settings, nodes: u16) -> Vec<Prediction> {
    let mut found = Vec::new();
    predict_failovers(settings, nodes, &mut found);
    predict_raft_rules(settings, &mut found);
    predict_disks(settings, &mut found);
    predict_old_leader_reads(settings, nodes, &mut found);
    predict_other_reads(settings, nodes, &mut found);
    predict_commands(settings, nodes, &mut found);
    predict_without_faults(settings, nodes, &mut found);
    found
}

/// Writes that are lost when another node becomes the leader.
fn predict_failovers(settings: &Settings, nodes: u16, found: &mut Vec<Prediction>) {
    // An acknowledged write is on at least `holders` nodes, and an election winner has the entries
    // from at least `covered` nodes. The write is safe only if these two sets must overlap.
    let holders = holders(settings, nodes);
    let covered = compared(settings, nodes);
    let must_overlap = holders.saturating_add(covered) > nodes;
    if !must_overlap {
        let why = format!(
            "an acknowledged write is certain to be on only {holders} of {nodes} nodes; a node \
             without it can become the leader"
        );
        let switches = ["replication", "election", "majority", "completeness"];
        found.push(Prediction::with_faults(Anomaly::LostWrite, &switches, &why));
    }

    // Without fencing, a deposed leader can still get a write confirmed, unless it needs all nodes.
    // With `majority=off`, `covered` is 1, so the prediction above already includes that case.
    if !settings.fencing && settings.majority && holders < nodes {
        found.push(Prediction::with_faults(
            Anomaly::LostWrite,
            &["fencing"],
            "a follower that voted for a new leader still confirms the old leader's writes, and \
             the new leader erases them",
        ));
    }

    if settings.promote_by == PromoteBy::Applied {
        found.push(Prediction::with_faults(
            Anomaly::LostWrite,
            &["promote-by", "apply-delay"],
            "a new leader keeps only the entries that it has applied; it drops an acknowledged \
             entry that it has received and not yet applied",
        ));
    }
}

/// How many nodes are guaranteed to hold an acknowledged write.
fn holders(settings: &Settings, nodes: u16) -> u16 {
    match settings.replication {
        Replication::Async => 1,
        Replication::Quorum => nodes / 2 + 1,
        Replication::SemiSync if settings.fallback == Fallback::Never => {
            settings.replicas.saturating_add(1)
        }
        Replication::SemiSync => 1,
        Replication::Sync => match &settings.standbys {
            Standbys::All => nodes,
            // The leader may itself be a named standby.
            Standbys::Named(named) if named.len() < usize::from(nodes) => {
                u16::try_from(named.len()).unwrap_or(nodes)
            }
            Standbys::Named(_) => nodes,
        },
        Replication::Isr => settings.min_in_sync,
    }
}

/// An election winner is guaranteed to hold the entries from this many nodes, including itself.
fn compared(settings: &Settings, nodes: u16) -> u16 {
    if !settings.completeness {
        return 1;
    }
    let majority = nodes / 2 + 1;
    if settings.replication == Replication::Isr && !settings.unclean_election {
        majority.max(nodes.saturating_sub(settings.min_in_sync) + 1)
    } else {
        majority
    }
}

/// Anomalies from disabling Raft's less obvious safety rules.
fn predict_raft_rules(settings: &Settings, found: &mut Vec<Prediction>) {
    if !settings.durable_vote {
        found.push(Prediction::with_faults(
            Anomaly::LostWrite,
            &["durable-vote"],
            "a node that forgot its vote in a crash can vote a second time, so one epoch can have \
             two leaders",
        ));
    }

    if !settings.log_matching {
        found.push(Prediction::with_faults(
            Anomaly::Divergence,
            &["log-matching"],
            "a follower adds entries to a log that differs from the leader's, and the logs stay \
             different",
        ));
    }

    if !settings.commit_own_epoch {
        found.push(Prediction::with_faults(
            Anomaly::LostWrite,
            &["commit-own-epoch"],
            "a leader counts an entry of an earlier epoch as committed once a majority holds it; a \
             later leader without this entry erases it (Raft, figure 8)",
        ));
    }
}

/// Anomalies from crashes and power failures.
fn predict_disks(settings: &Settings, found: &mut Vec<Prediction>) {
    if settings.level == Level::Received {
        found.push(Prediction::with_faults(
            Anomaly::LostWrite,
            &["level"],
            "followers confirm a write that they have only in memory; if they crash before the next \
             flush, a new leader can lack it",
        ));
    }

    if settings.fsync != Fsync::Always {
        found.push(Prediction::with_faults(
            Anomaly::LostWrite,
            &["fsync"],
            "a power failure loses everything that was not synced; a process crash alone loses \
             nothing",
        ));
    }
}

/// Stale reads with `reads=leader`, at a leader that has been replaced.
fn predict_old_leader_reads(settings: &Settings, nodes: u16, found: &mut Vec<Prediction>) {
    // If every node must confirm a write, nothing commits without the old leader.
    if settings.reads != Reads::Leader || holders(settings, nodes) >= nodes {
        return;
    }

    if settings.election != Election::Lease {
        found.push(Prediction::with_faults(
            Anomaly::StaleRead,
            &["reads"],
            "a deposed leader that has not heard of its successor serves stale data",
        ));
        return;
    }

    // A leader that stops serving before its lease expires never overlaps with its successor.
    if settings.lock_margin.is_none_or(|margin| margin < settings.lock_ttl / 100) {
        found.push(Prediction::with_faults(
            Anomaly::StaleRead,
            &["reads", "election", "lock-margin"],
            "a leader that was paused or cut off for longer than its lease does not check its \
             clock, or its clock is slow; it serves stale data while another node is the leader",
        ));
    }
}

/// Stale reads from read leases, after a restart, and from writes that are visible too early.
fn predict_other_reads(settings: &Settings, nodes: u16, found: &mut Vec<Prediction>) {
    if settings.reads == Reads::Lease && settings.lease_margin < settings.clocks_differ_by() {
        found.push(Prediction::with_faults(
            Anomaly::StaleRead,
            &["reads", "lease-margin"],
            "a follower whose clock runs slightly faster can vote for a new leader before the old \
             leader's lease expires",
        ));
    }

    // With more nodes, `reads=any` is stale even without a fault; `predict_without_faults` lists that.
    if settings.reads == Reads::Any && nodes == 1 {
        found.push(Prediction::with_faults(
            Anomaly::StaleRead,
            &["reads"],
            "a restarted node serves reads before it has replayed its log",
        ));
    }

    if settings.wait_point == WaitPoint::AfterCommit {
        found.push(Prediction::with_faults(
            Anomaly::StaleRead,
            &["wait-point"],
            "a value can be read before followers have it; if the leader then fails, the value is \
             gone and later reads return an older one",
        ));
    }
}

/// Anomalies from statements, resent writes and compare-and-set.
fn predict_commands(settings: &Settings, nodes: u16, found: &mut Vec<Prediction>) {
    if settings.log_format == LogFormat::Statement {
        found.push(Prediction::with_faults(
            Anomaly::Divergence,
            &["log-format"],
            "every node evaluates now(), rand() and uuid() itself and gets a different result",
        ));
    }

    if !settings.idempotency {
        found.push(Prediction::with_faults(
            Anomaly::Duplicate,
            &["idempotency"],
            "a client that got no response retries its write, and the write is applied twice",
        ));
    }

    if holders(settings, nodes) <= nodes / 2 && !settings.majority {
        found.push(Prediction::with_faults(
            Anomaly::LostUpdate,
            &["replication", "majority"],
            "two concurrent leaders can each accept a compare-and-set of the same value",
        ));
    }
}

/// Anomalies that need no fault.
fn predict_without_faults(settings: &Settings, nodes: u16, found: &mut Vec<Prediction>) {
    if settings.reads == Reads::Any && nodes > 1 {
        found.push(Prediction::without_faults(
            Anomaly::StaleRead,
            &["reads"],
            "a follower serves reads from its own data, which can be stale",
        ));
    }

    if !settings.resource_tokens {
        found.push(Prediction::without_faults(
            Anomaly::StaleToken,
            &["resource-tokens"],
            "a client that was paused until its lock had gone to another client still overwrites \
             what that client wrote to the resource",
        ));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn name(anomaly: Anomaly) -> &'static str {
        serde_json::to_string(&anomaly).expect("it has a name").leak().trim_matches('"')
    }

    fn anomalies(profile: &str, overrides: &[&str]) -> BTreeSet<&'static str> {
        anomalies_among(3, profile, overrides)
    }

    fn anomalies_among(nodes: u16, profile: &str, overrides: &[&str]) -> BTreeSet<&'static str> {
        let overrides: Vec<String> = overrides.iter().map(ToString::to_string).collect();
        let settings = Settings::resolve(profile, &overrides).expect("the settings make sense");
        predict(&settings, nodes).into_iter().map(|prediction| name(prediction.anomaly)).collect()
    }

    #[test]
    fn every_disabled_safeguard_predicts_an_anomaly() {
        assert!(anomalies("raft", &[]).is_empty());
        for switch in [
            "replication=async",
            "replication=semi-sync",
            "level=received",
            "completeness=off",
            "durable-vote=off",
            "log-matching=off",
            "promote-by=applied",
            "commit-own-epoch=off",
            "fencing=off",
            "reads=leader",
            "reads=any",
            "resource-tokens=ignored",
            "log-format=statement",
            "fsync=never",
        ] {
            assert!(!anomalies("raft", &[switch]).is_empty(), "{switch}");
        }
        assert!(anomalies("raft", &["reads=lease"]).is_empty());
        assert!(!anomalies("raft", &["reads=lease", "lease-margin=0ms"]).is_empty());
    }

    #[test]
    fn every_profile_predicts_the_anomalies_that_its_model_documents() {
        let all = ["lost-update", "lost-write", "stale-read"];
        for (profile, expected) in [
            ("raft", &[][..]),
            ("async", &all),
            ("mysql-async", &all),
            ("mysql-semi-sync", &all),
            ("postgres-sync", &[]),
            ("redis-sentinel", &all),
            ("mongodb-majority", &["stale-read"]),
            ("kafka-isr", &["lost-write", "stale-read"]),
        ] {
            assert_eq!(anomalies(profile, &[]), expected.iter().copied().collect(), "{profile}");
        }
    }

    /// Returns the text inside `key: {...}` in a line.
    fn braces<'a>(line: &'a str, key: &str) -> Option<&'a str> {
        let rest = line.split_once(&format!("{key}: {{"))?.1;
        Some(rest.split_once('}')?.0)
    }

    #[test]
    fn every_canary_of_the_suite_expects_what_is_predicted() {
        let suite = include_str!("../../../workloads/suites/safeguards.yaml");
        let mut canaries = 0;
        let (mut target, mut expected) = (String::new(), None);
        for line in suite.lines().map(str::trim).filter(|line| !line.starts_with('#')) {
            if let Some(anomaly) = braces(line, "expect") {
                let anomaly = anomaly.trim();
                let by_itself = anomaly.strip_prefix("fail-without-faults: ");
                let by_fault = anomaly.strip_prefix("fail: ");
                expected = by_fault.or(by_itself).map(|anomaly| (anomaly, by_itself.is_some()));
            } else if line.contains("store: {") && !line.starts_with("control") {
                target = line.to_string();
            } else if line.starts_with("control") {
                let mut predicted = suite_anomalies(&target);
                if target.contains("weak-reads") {
                    // Caused by clients that omit their session token, not by a node setting.
                    predicted.extend([("read-your-writes", true), ("stale-read", false)]);
                }
                if target.contains("without-peers") {
                    // Caused by operator error, which the prediction doesn't cover.
                    predicted.insert(("divergence", false));
                }
                let expected = expected.take().expect("a canary expects something");
                assert!(predicted.contains(&expected), "{target}: {expected:?} is not predicted");
                canaries += 1;
            }
        }
        assert!(canaries >= 10, "only {canaries} canaries were read");
    }

    /// The anomalies predicted for a target, each with whether it occurs without faults.
    fn suite_anomalies(line: &str) -> BTreeSet<(&'static str, bool)> {
        let word = line.split_once("profile: ").expect("a profile").1;
        let profile = word.split([',', ' ', '}']).next().expect("a word");
        let overrides: Vec<String> = braces(line, "set")
            .map(|set| set.split(", ").map(|pair| pair.trim().replacen(": ", "=", 1)).collect())
            .unwrap_or_default();
        let nodes = line.split_once("nodes: ").map_or("3", |(_, rest)| &rest[..1]);
        let nodes = nodes.parse().expect("a number");
        let settings = Settings::resolve(profile, &overrides).expect("the settings make sense");
        let predicted = predict(&settings, nodes).into_iter();
        predicted.map(|prediction| (name(prediction.anomaly), prediction.without_faults)).collect()
    }
}
