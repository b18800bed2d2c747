//! The combinations of values that are refused, each with its reason.

use std::time::Duration;

use super::{
    ConfigError, Demote, Election, Fallback, Level, Reads, Replication, Settings, Standbys,
    Suspicion, Switch, Topology, WaitPoint,
};
use crate::settings::CHAIN_TIMEOUT_HEARTBEATS;
use crate::state::{TTL_MAX, TTL_MIN};

impl Settings {
    /// Returns [`ConfigError::Invalid`] for the first rule that the values break.
    pub fn check(&self) -> Result<(), ConfigError> {
        for (holds, switches, why, help) in self.rules() {
            if holds {
                let what = switches
                    .iter()
                    .filter_map(|name| Switch::named(name).ok())
                    .map(|switch| format!("{}={}", switch.name, switch.get(self)))
                    .collect::<Vec<_>>()
                    .join(", ");
                return Err(ConfigError::Invalid { what, why, help });
            }
        }
        Ok(())
    }

    /// Checks the values against the numbers of all nodes, for example that each standby is one of
    /// them.
    pub fn check_cluster(&self, nodes: &[u16]) -> Result<(), ConfigError> {
        let refuse = |name: &str, expected: String, help| {
            let value = Switch::named(name).map(|switch| switch.get(self)).unwrap_or_default();
            Err(ConfigError::Cluster { what: format!("{name}={value}"), expected, help })
        };
        let (count, followers) = (nodes.len(), nodes.len().saturating_sub(1));
        match self.replication {
            Replication::SemiSync if usize::from(self.replicas) > followers => refuse(
                "replicas",
                format!("at most {followers}, because the cluster has {count} nodes"),
                "lower it, or start more nodes",
            ),
            Replication::Isr if usize::from(self.min_in_sync) > count => refuse(
                "min-in-sync",
                format!("at most {count}, because the cluster has {count} nodes"),
                "lower it, or start more nodes",
            ),
            Replication::Sync => match &self.standbys {
                Standbys::Named(named) if named.iter().any(|node| !nodes.contains(node)) => refuse(
                    "standbys",
                    "nodes of this cluster".to_string(),
                    "name other nodes, or set standbys=all",
                ),
                _ => Ok(()),
            },
            _ => Ok(()),
        }?;
        if self.topology == Topology::Chain && count < 3 {
            return refuse(
                "topology",
                format!("star, because the cluster has {count} nodes and a chain needs three"),
                "set topology=star, or start more nodes",
            );
        }
        Ok(())
    }

    /// Checks that the settings keep their guarantees while `before` voters are changed into the
    /// nodes `after`.
    pub fn check_change(&self, before: usize, after: &[u16]) -> Result<(), ConfigError> {
        let shown = |name: &str| {
            let value = Switch::named(name).map(|switch| switch.get(self)).unwrap_or_default();
            format!("{name}={value}")
        };
        if !self.majority {
            return Err(ConfigError::Invalid {
                what: shown("majority"),
                why: "members are changed by a majority, but with majority=off there is none",
                help: "restart the nodes with other --peer arguments, or set majority=on",
            });
        }
        if after.is_empty() {
            return Err(ConfigError::Invalid {
                what: "members".to_string(),
                why: "no node would be left",
                help: "add another node first",
            });
        }
        self.check_cluster(after)?;
        // A majority of the next configuration intersects every majority of this one, but not every
        // smaller set. Settings that already allow lost writes need no check.
        let (count, most) = (after.len(), before.max(after.len()));
        let (name, acknowledge) = match self.replication {
            Replication::Isr if !self.unclean_election => {
                ("min-in-sync", usize::from(self.min_in_sync))
            }
            Replication::SemiSync if self.fallback == Fallback::Never => {
                ("replicas", usize::from(self.replicas) + 1)
            }
            Replication::Sync => match &self.standbys {
                Standbys::Named(named) => ("standbys", named.len()),
                Standbys::All => ("standbys", count),
            },
            _ => return Ok(()),
        };
        if acknowledge <= most / 2 {
            return Err(ConfigError::Cluster {
                what: shown(name),
                expected: format!(
                    "at least {} nodes, leader included, must acknowledge every write: {before} \
                     voters become {count}, and the next leader could otherwise lack it",
                    most / 2 + 1
                ),
                help: "raise it, or set replication=quorum",
            });
        }
        Ok(())
    }

    /// Each rule: whether it is broken, its switches, the reason, and the advice.
    fn rules(&self) -> [(bool, &'static [&'static str], &'static str, &'static str); 30] {
        let raft = self.election == Election::Raft;
        let lone = [Election::Raft, Election::Paxos, Election::Manual, Election::Lease];
        let asks = !lone.contains(&self.election);
        let by_lock = self.election == Election::Lease;
        let replication = self.replication;
        let waits = matches!(replication, Replication::SemiSync | Replication::Sync);
        let isr = replication == Replication::Isr;
        let lease = self.reads == Reads::Lease;
        let day = Duration::from_secs(24 * 3600);
        [
            (
                self.level == Level::Applied && !self.apply_delay.is_zero(),
                &["level", "apply-delay"],
                "every write would wait for apply-delay",
                "set level=durable, or apply-delay=0ms",
            ),
            (
                self.apply_delay > day,
                &["apply-delay"],
                "entries that wait to be applied are kept in memory",
                "set it below 24 hours",
            ),
            (
                replication == Replication::Async && self.level != Level::Durable,
                &["replication", "level"],
                "the leader waits for no follower, so level has no effect",
                "set level=durable, or replication=semi-sync",
            ),
            (
                self.wait_point == WaitPoint::AfterCommit && !waits,
                &["replication", "wait-point"],
                "the followers' confirmation commits a write here, so the write cannot be visible \
                 before it",
                "set wait-point=after-sync, or replication=semi-sync or sync",
            ),
            (
                self.replicas == 0 || self.min_in_sync == 0,
                &["replicas", "min-in-sync"],
                "waiting for no follower at all is replication=async",
                "set both to at least 1",
            ),
            (
                self.fallback == Fallback::After(Duration::ZERO),
                &["fallback"],
                "no follower can confirm within 0ms, so this would be replication=async",
                "set it above 0ms, or fallback=never",
            ),
            (
                self.unclean_election && !isr,
                &["unclean-election", "replication"],
                "unclean-election has an effect only with replication=isr",
                "set unclean-election=off, or replication=isr",
            ),
            (
                isr && !self.unclean_election && !(self.majority && self.completeness),
                &["replication", "unclean-election", "majority", "completeness"],
                "only an election by votes can find the nodes that hold all acknowledged writes",
                "set unclean-election=on, or majority=on and completeness=on",
            ),
            (
                isr && self.replica_lag < 2 * self.heartbeat,
                &["replica-lag", "heartbeat"],
                "an idle follower is only heard once per heartbeat, so it would leave the in-sync \
                 set",
                "set replica-lag to several times the heartbeat",
            ),
            (
                isr && self.topology == Topology::Chain
                    && self.replica_lag < (CHAIN_TIMEOUT_HEARTBEATS + 2) * self.heartbeat,
                &["topology", "replication", "replica-lag", "heartbeat"],
                "in a chain, the loss of a node is only noticed after three heartbeats; its \
                 followers would leave the in-sync set before",
                "set replica-lag to at least five times the heartbeat, or topology=star",
            ),
            (
                raft && !self.majority,
                &["election", "majority"],
                "an election by votes needs a majority",
                "set majority=on, or election=most-recent",
            ),
            (
                self.election == Election::Paxos && !self.majority,
                &["election", "majority"],
                "two minorities could each choose a leader",
                "set majority=on, or election=most-recent",
            ),
            (
                self.completeness && !self.majority,
                &["completeness", "majority"],
                "completeness needs the logs of a majority, but with majority=off no majority is \
                 asked",
                "set majority=on, or completeness=off",
            ),
            (
                !self.durable_vote && !self.majority,
                &["durable-vote", "majority"],
                "this election has no votes, so durable-vote=off has no effect",
                "set durable-vote=on, or majority=on",
            ),
            (
                self.reads == Reads::ReadIndex && !self.majority,
                &["reads", "majority"],
                "read-index asks a majority whether the leader still leads, but with majority=off \
                 there is none",
                "set reads=leader, or majority=on",
            ),
            (
                lease && !self.majority,
                &["reads", "majority"],
                "a majority grants the read lease, but with majority=off there is none",
                "set reads=leader, or majority=on",
            ),
            (
                lease && !self.fencing,
                &["reads", "fencing"],
                "without fencing, followers that voted for a new leader would still confirm the \
                 old one",
                "set fencing=on, or reads=leader",
            ),
            (
                lease && self.election_timeout < self.lease_margin + 2 * self.heartbeat,
                &["reads", "election-timeout", "lease-margin", "heartbeat"],
                "the lease would end before the next heartbeat renews it",
                "set election-timeout to more than lease-margin plus several heartbeats",
            ),
            (
                self.fencing && self.demote != Demote::OnContact,
                &["fencing", "demote"],
                "with fencing=on the followers refuse an old leader, so it has no reason to \
                 continue",
                "set demote=on-contact, or fencing=off",
            ),
            (
                self.resume && self.majority,
                &["resume", "majority"],
                "with majority=on no node leads without votes",
                "set resume=off, or majority=off",
            ),
            (
                by_lock && !(TTL_MIN..=TTL_MAX).contains(&self.lock_ttl),
                &["election", "lock-ttl"],
                "a lock service grants locks for 100 ms to 24 hours",
                "set lock-ttl to a few seconds",
            ),
            (
                by_lock && self.lock_margin.is_some_and(|margin| margin > self.lock_ttl / 2),
                &["lock-margin", "lock-ttl"],
                "the leader renews its lock after a third of the time; with this margin it would \
                 stop serving before a late renewal is answered",
                "set lock-margin to at most half of lock-ttl",
            ),
            (
                self.snapshot_entries == 0,
                &["snapshot-entries"],
                "the node would save a snapshot all the time",
                "set snapshot-entries above 0",
            ),
            (
                self.heartbeat.is_zero() || self.election_timeout.is_zero(),
                &["heartbeat", "election-timeout"],
                "there must be some time between heartbeats, and before the leader is suspected",
                "set both above 0ms",
            ),
            (
                self.election_timeout < 2 * self.heartbeat,
                &["heartbeat", "election-timeout"],
                "a single late heartbeat would replace a healthy leader",
                "set election-timeout to several times the heartbeat",
            ),
            (
                self.election_timeout > day,
                &["election-timeout"],
                "the failure of a leader would not be noticed within a day",
                "set election-timeout below 24 hours",
            ),
            (
                self.suspicion == Suspicion::Adaptive
                    && (self.suspicion_max < self.election_timeout || self.suspicion_max > day),
                &["suspicion", "suspicion-max", "election-timeout"],
                "suspicion-max must be at least election-timeout, and at most a day",
                "set suspicion-max to at least election-timeout, and below 24 hours",
            ),
            (
                asks && self.ask_window.is_zero(),
                &["election", "ask-window"],
                "no node could answer in time, so every node would become the leader by itself",
                "set ask-window above 0ms",
            ),
            (
                self.start_grace < self.ask_window,
                &["start-grace", "ask-window"],
                "a node that starts would wait for less time than a node that runs",
                "set start-grace to at least ask-window",
            ),
            (
                self.ask_window > day || self.start_grace > day,
                &["start-grace", "ask-window"],
                "an election could take more than a day",
                "set both below 24 hours",
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::super::{PROFILES, SWITCHES};
    use super::*;

    fn refusal(profile: &str, overrides: &[&str]) -> String {
        let overrides: Vec<String> = overrides.iter().map(ToString::to_string).collect();
        Settings::resolve(profile, &overrides).expect_err("it makes no sense").to_string()
    }

    #[test]
    fn every_profile_is_valid() {
        for profile in PROFILES {
            Settings::resolve(profile.name, &[]).expect("a profile makes sense");
        }
    }

    #[test]
    fn invalid_settings_are_refused_with_the_reason() {
        let cases: &[(&str, &[&str], &str)] = &[
            ("raft", &["majority=off"], "election=raft, majority=off: "),
            ("raft", &["election=paxos", "majority=off"], "election=paxos, majority=off: two"),
            ("async", &["reads=read-index"], "reads=read-index, majority=off: "),
            ("async", &["reads=lease"], "reads=lease, majority=off: "),
            ("raft", &["reads=lease", "fencing=off"], "reads=lease, fencing=off: "),
            ("raft", &["reads=lease", "lease-margin=250ms"], "reads=lease, election-timeout=3"),
            ("raft", &["demote=after 3s"], "fencing=on, demote=after 3s: "),
            ("raft", &["resume=on"], "resume=on, majority=on: "),
            ("raft", &["heartbeat=400ms"], "heartbeat=400ms, election-timeout=300ms: "),
            ("async", &["completeness=on"], "completeness=on, majority=off: "),
            ("async", &["durable-vote=off"], "durable-vote=off, majority=off: "),
            ("async", &["ask-window=0ms"], "election=most-recent, ask-window=0ms: "),
            ("async", &["start-grace=10ms"], "start-grace=10ms, ask-window=150ms: "),
            (
                "raft",
                &["suspicion=adaptive", "suspicion-max=9ms"],
                "suspicion=adaptive, suspicion-m",
            ),
            ("raft", &["heartbeat=0ms"], "heartbeat=0ms, election-timeout=300ms: "),
            ("async", &["level=received"], "replication=async, level=received: "),
            ("raft", &["wait-point=after-commit"], "replication=quorum, wait-point=after-"),
            ("raft", &["replicas=0"], "replicas=0, min-in-sync=2: "),
            ("raft", &["fallback=after 0ms"], "fallback=after 0ms: "),
            ("raft", &["unclean-election=on"], "unclean-election=on, replication=quorum: "),
            ("async", &["replication=isr"], "replication=isr, unclean-election=off, maj"),
            ("raft", &["replication=isr", "replica-lag=50ms"], "replica-lag=50ms, heartbeat"),
            ("raft", &["election=lease", "lock-margin=2s"], "lock-margin=2s, lock-ttl=3s: "),
            ("raft", &["election=lease", "lock-ttl=20ms"], "election=lease, lock-ttl=20ms: "),
            ("raft", &["election=lease", "majority=off"], "completeness=on, majority=off: "),
            ("raft", &["level=applied", "apply-delay=1s"], "level=applied, apply-delay=1s: "),
            (
                "raft",
                &["topology=chain", "replication=isr", "replica-lag=200ms"],
                "topology=chain, replication=isr, replica-lag=200ms, heartbeat=50ms: ",
            ),
            ("raft", &["apply-delay=90000s"], "apply-delay=90000s: "),
            ("raft", &["standbys=n2,m3"], "standbys: expected all, or nodes such as n1,n2"),
            (
                "raft",
                &["fencing"],
                "--set: expected NAME=VALUE, such as fencing=off, got \"fencing\"",
            ),
            ("raft", &["fence=off"], "--set: unknown switch \"fence\""),
            ("raft", &["fencing=maybe"], "fencing: expected on, off, got \"maybe\""),
            ("paxos", &[], "profile: expected one of raft, async"),
        ];
        for (profile, overrides, begin) in cases {
            let refusal = refusal(profile, overrides);
            assert!(refusal.starts_with(begin), "expected \"{begin}...\", got \"{refusal}\"");
        }
    }

    #[test]
    fn refusals_name_only_switches_that_exist() {
        for (_, switches, _, help) in Settings::profile("raft").expect("it exists").rules() {
            let advised = help.strip_prefix("set ").and_then(|rest| rest.split([' ', '=']).next());
            let advised = advised.filter(|word| !["it", "both"].contains(word));
            for name in switches.iter().copied().chain(advised) {
                Switch::named(name).expect(help);
            }
        }
    }

    #[test]
    fn every_switch_parses_the_value_that_it_prints() {
        for profile in PROFILES {
            let settings = Settings::profile(profile.name).expect("it exists");
            for switch in SWITCHES {
                let mut other = Settings::profile("raft").expect("it exists");
                switch.set(&mut other, &switch.get(&settings)).expect("its own value is one");
                assert_eq!(switch.get(&other), switch.get(&settings), "{}", switch.name);
            }
        }
    }

    #[test]
    fn settings_that_do_not_fit_the_cluster_are_refused() {
        let cases: &[(&[&str], &str)] = &[
            (&["replication=semi-sync", "replicas=3"], "replicas=3: expected at most 2, "),
            (&["replication=isr", "min-in-sync=4"], "min-in-sync=4: expected at most 3, "),
            (&["replication=sync", "standbys=n2,n4"], "standbys=n2,n4: expected nodes of this "),
        ];
        for (overrides, begin) in cases {
            let overrides: Vec<String> = overrides.iter().map(ToString::to_string).collect();
            let settings = Settings::resolve("raft", &overrides).expect("it makes sense as such");
            let refusal = settings.check_cluster(&[1, 2, 3]).expect_err("not here").to_string();
            assert!(refusal.starts_with(begin), "expected \"{begin}...\", got \"{refusal}\"");
        }
        let settings = Settings::resolve("raft", &[]).expect("it makes sense");
        let chain = Settings::resolve("raft", &["topology=chain".to_string()]).expect("as such");
        let refusal = chain.check_cluster(&[1, 2]).expect_err("no node to relay to").to_string();
        assert!(refusal.starts_with("topology=chain: expected star, because"), "{refusal}");
        settings.check_cluster(&[1]).expect("a cluster of one needs no other node");
    }
}
