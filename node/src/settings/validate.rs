//! The combinations of values that we reject, each with its reason.
//!
//! Unsafe settings are allowed; contradictory ones aren't. For example, we reject `fencing=on
//! demote=never`, because fenced followers refuse an old leader, so it has no reason to stay on.

use std::time::Duration;

use super::rule::{DAY, Rule};
use super::{
    ConfigError, Demote, Election, Fallback, Level, Reads, Replication, SWITCHES, Settings,
    Standbys, Suspicion, Switch, Topology, WaitPoint, switch,
};
use crate::settings::CHAIN_TIMEOUT_HEARTBEATS;
use crate::state::{TTL_MAX, TTL_MIN};

impl Settings {
    /// Returns [`ConfigError::Invalid`] for the first rule that the values break.
    pub fn check(&self) -> Result<(), ConfigError> {
        match self.rules().into_iter().find(|rule| rule.is_broken) {
            Some(rule) => Err(rule.refusal(&switch::values(SWITCHES, self))),
            None => Ok(()),
        }
    }

    /// Checks that the settings suit a cluster with these node IDs, for example that each standby
    /// is a member.
    pub fn check_cluster(&self, nodes: &[u16]) -> Result<(), ConfigError> {
        let refuse = |name: &str, expected: String, help| {
            Err(ConfigError::Cluster { what: self.assignment(name), expected, help })
        };
        let count = nodes.len();
        let followers = count.saturating_sub(1);

        if self.replication == Replication::SemiSync && usize::from(self.replicas) > followers {
            let expected = format!("at most {followers}, because the cluster has {count} nodes");
            return refuse("replicas", expected, "lower it, or start more nodes");
        }

        if self.replication == Replication::Isr && usize::from(self.min_in_sync) > count {
            let expected = format!("at most {count}, because the cluster has {count} nodes");
            return refuse("min-in-sync", expected, "lower it, or start more nodes");
        }

        if self.replication == Replication::Sync
            && let Standbys::Named(named) = &self.standbys
            && named.iter().any(|node| !nodes.contains(node))
        {
            let expected = "nodes of this cluster".to_string();
            return refuse("standbys", expected, "name other nodes, or set standbys=all");
        }

        if self.topology == Topology::Chain && count < 3 {
            let expected =
                format!("star, because the cluster has {count} nodes and a chain needs three");
            return refuse("topology", expected, "set topology=star, or start more nodes");
        }
        Ok(())
    }

    /// Checks that the settings keep their guarantees during a membership change, from `before`
    /// voters to the nodes in `after`.
    pub fn check_change(&self, before: usize, after: &[u16]) -> Result<(), ConfigError> {
        if !self.majority {
            return Err(ConfigError::Invalid {
                what: self.assignment("majority"),
                why: "membership changes need a majority, but with majority=off there is none",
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
        self.check_quorum_overlap(before, after.len())
    }

    /// Checks that a change from `before` to `after` voters cannot lose an acknowledged write. A
    /// write must be on a majority, because a smaller set might not overlap the nodes that elect
    /// the next leader.
    fn check_quorum_overlap(&self, before: usize, after: usize) -> Result<(), ConfigError> {
        // The switch that decides how many nodes hold an acknowledged write, and that number.
        let (switch, acknowledging) = match self.replication {
            Replication::Isr if !self.unclean_election => {
                ("min-in-sync", usize::from(self.min_in_sync))
            }
            Replication::SemiSync if self.fallback == Fallback::Never => {
                ("replicas", usize::from(self.replicas) + 1)
            }
            Replication::Sync => match &self.standbys {
                // We don't add one for the leader, because it may be a named standby itself.
                Standbys::Named(named) => ("standbys", named.len()),
                Standbys::All => ("standbys", after),
            },
            // The other settings either wait for a majority, or allow lost writes anyway.
            _ => return Ok(()),
        };

        let majority = before.max(after) / 2 + 1;
        if acknowledging < majority {
            return Err(ConfigError::Cluster {
                what: self.assignment(switch),
                expected: format!(
                    "at least {majority} nodes, leader included, must acknowledge every write: \
                     {before} voters become {after}, and the next leader could otherwise lack it"
                ),
                help: "raise it, or set replication=quorum",
            });
        }
        Ok(())
    }

    /// `name=value` for a switch.
    fn assignment(&self, name: &str) -> String {
        let value = Switch::named(name).map(|switch| switch.get(self)).unwrap_or_default();
        format!("{name}={value}")
    }

    /// All rules, in the order in which they are checked.
    fn rules(&self) -> Vec<Rule> {
        let mut rules = Vec::new();
        rules.extend(self.replication_rules());
        rules.extend(self.in_sync_rules());
        rules.extend(self.voting_rules());
        rules.extend(self.read_rules());
        rules.extend(self.leadership_rules());
        rules.extend(self.interval_rules());
        rules.extend(self.ask_window_rules());
        rules
    }

    fn replication_rules(&self) -> [Rule; 6] {
        let waits_for_followers =
            matches!(self.replication, Replication::SemiSync | Replication::Sync);

        [
            Rule {
                is_broken: self.level == Level::Applied && !self.apply_delay.is_zero(),
                switches: &["level", "apply-delay"],
                why: "every write would wait for apply-delay",
                help: "set level=durable, or apply-delay=0ms",
            },
            Rule {
                is_broken: self.apply_delay > DAY,
                switches: &["apply-delay"],
                why: "entries that wait to be applied are kept in memory",
                help: "set it below 24 hours",
            },
            Rule {
                is_broken: self.replication == Replication::Async && self.level != Level::Durable,
                switches: &["replication", "level"],
                why: "the leader waits for no follower, so level has no effect",
                help: "set level=durable, or replication=semi-sync",
            },
            Rule {
                is_broken: self.wait_point == WaitPoint::AfterCommit && !waits_for_followers,
                switches: &["replication", "wait-point"],
                why: "the followers' confirmation commits a write here, so the write cannot be \
                      visible before it",
                help: "set wait-point=after-sync, or replication=semi-sync or sync",
            },
            Rule {
                is_broken: self.replicas == 0 || self.min_in_sync == 0,
                switches: &["replicas", "min-in-sync"],
                why: "waiting for no follower at all is replication=async",
                help: "set both to at least 1",
            },
            Rule {
                is_broken: self.fallback == Fallback::After(Duration::ZERO),
                switches: &["fallback"],
                why: "no follower can confirm within 0ms, so this would be replication=async",
                help: "set it above 0ms, or fallback=never",
            },
        ]
    }

    fn in_sync_rules(&self) -> [Rule; 4] {
        let isr = self.replication == Replication::Isr;

        [
            Rule {
                is_broken: self.unclean_election && !isr,
                switches: &["unclean-election", "replication"],
                why: "unclean-election has an effect only with replication=isr",
                help: "set unclean-election=off, or replication=isr",
            },
            Rule {
                is_broken: isr && !self.unclean_election && !(self.majority && self.completeness),
                switches: &["replication", "unclean-election", "majority", "completeness"],
                why: "only an election by votes can find the nodes that hold all acknowledged \
                      writes",
                help: "set unclean-election=on, or majority=on and completeness=on",
            },
            Rule {
                is_broken: isr && self.replica_lag < 2 * self.heartbeat,
                switches: &["replica-lag", "heartbeat"],
                why: "an idle follower responds only once per heartbeat, so it would leave the \
                      in-sync set",
                help: "set replica-lag to several times the heartbeat",
            },
            Rule {
                is_broken: isr
                    && self.topology == Topology::Chain
                    && self.replica_lag < (CHAIN_TIMEOUT_HEARTBEATS + 2) * self.heartbeat,
                switches: &["topology", "replication", "replica-lag", "heartbeat"],
                why: "in a chain, the loss of a node is only noticed after three heartbeats; its \
                      followers would leave the in-sync set before then",
                help: "set replica-lag to at least five times the heartbeat, or topology=star",
            },
        ]
    }

    fn voting_rules(&self) -> [Rule; 4] {
        [
            Rule {
                is_broken: self.election == Election::Raft && !self.majority,
                switches: &["election", "majority"],
                why: "an election by votes needs a majority",
                help: "set majority=on, or election=most-recent",
            },
            Rule {
                is_broken: self.election == Election::Paxos && !self.majority,
                switches: &["election", "majority"],
                why: "two minorities could each choose a leader",
                help: "set majority=on, or election=most-recent",
            },
            Rule {
                is_broken: self.completeness && !self.majority,
                switches: &["completeness", "majority"],
                why: "completeness needs the logs of a majority, but with majority=off no majority \
                      is asked",
                help: "set majority=on, or completeness=off",
            },
            Rule {
                is_broken: !self.durable_vote && !self.majority,
                switches: &["durable-vote", "majority"],
                why: "this election has no votes, so durable-vote=off has no effect",
                help: "set durable-vote=on, or majority=on",
            },
        ]
    }

    fn read_rules(&self) -> [Rule; 4] {
        let reads_by_lease = self.reads == Reads::Lease;

        [
            Rule {
                is_broken: self.reads == Reads::ReadIndex && !self.majority,
                switches: &["reads", "majority"],
                why: "read-index asks a majority to confirm the leader, but with majority=off \
                      there is none",
                help: "set reads=leader, or majority=on",
            },
            Rule {
                is_broken: reads_by_lease && !self.majority,
                switches: &["reads", "majority"],
                why: "a majority grants the read lease, but with majority=off there is none",
                help: "set reads=leader, or majority=on",
            },
            Rule {
                is_broken: reads_by_lease && !self.fencing,
                switches: &["reads", "fencing"],
                why: "without fencing, followers that voted for a new leader would still confirm \
                      the old one",
                help: "set fencing=on, or reads=leader",
            },
            Rule {
                is_broken: reads_by_lease
                    && self.election_timeout < self.lease_margin + 2 * self.heartbeat,
                switches: &["reads", "election-timeout", "lease-margin", "heartbeat"],
                why: "the lease would end before the next heartbeat renews it",
                help: "set election-timeout to more than lease-margin plus several heartbeats",
            },
        ]
    }

    /// The rules for when a leader steps down or resumes.
    fn leadership_rules(&self) -> [Rule; 4] {
        let elects_by_lock = self.election == Election::Lease;

        [
            Rule {
                is_broken: self.fencing && self.demote != Demote::OnContact,
                switches: &["fencing", "demote"],
                why: "with fencing=on the followers refuse an old leader, so it has no reason to \
                      continue",
                help: "set demote=on-contact, or fencing=off",
            },
            Rule {
                is_broken: self.resume && self.majority,
                switches: &["resume", "majority"],
                why: "with majority=on no node becomes the leader without votes",
                help: "set resume=off, or majority=off",
            },
            Rule {
                is_broken: elects_by_lock && !(TTL_MIN..=TTL_MAX).contains(&self.lock_ttl),
                switches: &["election", "lock-ttl"],
                why: "a lock service grants locks for 100 ms to 24 hours",
                help: "set lock-ttl to a few seconds",
            },
            Rule {
                is_broken: elects_by_lock
                    && self.lock_margin.is_some_and(|margin| margin > self.lock_ttl / 2),
                switches: &["lock-margin", "lock-ttl"],
                why: "the leader renews its lock after a third of the time; with this margin it \
                      would stop serving before a late renewal completes",
                help: "set lock-margin to at most half of lock-ttl",
            },
        ]
    }

    /// The rules for snapshot intervals, heartbeat intervals and timeouts.
    fn interval_rules(&self) -> [Rule; 5] {
        [
            Rule {
                is_broken: self.snapshot_entries == 0,
                switches: &["snapshot-entries"],
                why: "the node would save a snapshot all the time",
                help: "set snapshot-entries above 0",
            },
            Rule {
                is_broken: self.heartbeat.is_zero() || self.election_timeout.is_zero(),
                switches: &["heartbeat", "election-timeout"],
                why: "there must be some time between heartbeats, and before the leader is \
                      suspected",
                help: "set both above 0ms",
            },
            Rule {
                is_broken: self.election_timeout < 2 * self.heartbeat,
                switches: &["heartbeat", "election-timeout"],
                why: "a single late heartbeat would replace a healthy leader",
                help: "set election-timeout to several times the heartbeat",
            },
            Rule {
                is_broken: self.election_timeout > DAY,
                switches: &["election-timeout"],
                why: "a leader failure would not be noticed within a day",
                help: "set election-timeout below 24 hours",
            },
            Rule {
                is_broken: self.suspicion == Suspicion::Adaptive
                    && (self.suspicion_max < self.election_timeout || self.suspicion_max > DAY),
                switches: &["suspicion", "suspicion-max", "election-timeout"],
                why: "suspicion-max must be at least election-timeout, and at most a day",
                help: "set suspicion-max to at least election-timeout, and below 24 hours",
            },
        ]
    }

    fn ask_window_rules(&self) -> [Rule; 3] {
        let asks_others = !matches!(
            self.election,
            Election::Raft | Election::Paxos | Election::Manual | Election::Lease
        );

        [
            Rule {
                is_broken: asks_others && self.ask_window.is_zero(),
                switches: &["election", "ask-window"],
                why: "no node could respond in time, so every node would become the leader by \
                      itself",
                help: "set ask-window above 0ms",
            },
            Rule {
                is_broken: self.start_grace < self.ask_window,
                switches: &["start-grace", "ask-window"],
                why: "a starting node would wait less than a running node",
                help: "set start-grace to at least ask-window",
            },
            Rule {
                is_broken: self.ask_window > DAY || self.start_grace > DAY,
                switches: &["start-grace", "ask-window"],
                why: "an election could take more than a day",
                help: "set both below 24 hours",
            },
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::super::PROFILES;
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
        for Rule { switches, help, .. } in Settings::profile("raft").expect("it exists").rules() {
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
