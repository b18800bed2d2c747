//! The switch table: each switch's name, meaning and values, and how to read and set it.
//!
//! The command line sets switches through this table, and `/status` and `--describe` print it.

use std::time::Duration;

use super::{
    ConfigError, Demote, Election, Fallback, Fsync, Level, LogFormat, PromoteBy, Reads,
    Replication, Routing, Settings, Standbys, Suspicion, Topology, WaitPoint,
};

/// One switch in the settings type `S`.
#[derive(Debug)]
pub struct Switch<S = Settings> {
    /// The switch's name in `--set name=value`.
    pub name: &'static str,
    /// A one-sentence description.
    pub meaning: &'static str,
    /// The allowed values, as text for users.
    pub values: &'static str,
    pub(super) read: fn(&S) -> String,
    pub(super) write: fn(&mut S, &str) -> Option<()>,
}

impl Switch {
    /// Looks up a switch by name.
    /// # Errors
    /// If no switch has that name.
    pub fn named(name: &str) -> Result<&'static Switch, ConfigError> {
        SWITCHES
            .iter()
            .find(|switch| switch.name == name)
            .ok_or_else(|| ConfigError::Switch(name.to_string()))
    }
}

impl<S> Switch<S> {
    /// Formats the switch's value in `settings`.
    pub fn get(&self, settings: &S) -> String {
        (self.read)(settings)
    }

    /// Parses a value and stores it in `settings`.
    /// # Errors
    /// If the value is invalid for this switch.
    pub fn set(&self, settings: &mut S, value: &str) -> Result<(), ConfigError> {
        (self.write)(settings, value).ok_or_else(|| ConfigError::Value {
            name: self.name,
            expected: self.values,
            got: value.to_string(),
        })
    }
}

/// Sets the switch called `name`. Returns `None` if the table has no such switch.
pub(super) fn set<S>(
    table: &[Switch<S>],
    settings: &mut S,
    name: &str,
    value: &str,
) -> Option<Result<(), ConfigError>> {
    table.iter().find(|switch| switch.name == name).map(|switch| switch.set(settings, value))
}

/// Returns the name and value for every switch in a table.
pub(super) fn values<S>(table: &[Switch<S>], settings: &S) -> Vec<(&'static str, String)> {
    table.iter().map(|switch| (switch.name, switch.get(settings))).collect()
}

/// A switch whose values are words.
macro_rules! words {
    (
        $name:literal, $field:ident, $meaning:literal, $values:literal,
        $($word:literal => $value:expr),+
    ) => {
        Switch {
            name: $name,
            meaning: $meaning,
            values: $values,
            read: |settings| {
                $(if settings.$field == $value { return $word.to_string(); })+
                unreachable!("every value has a word")
            },
            write: |settings, text| {
                settings.$field = match text { $($word => $value,)+ _ => return None };
                Some(())
            },
        }
    };
}

/// A switch that is on or off.
macro_rules! on_off {
    ($name:literal, $field:ident, $meaning:literal) => {
        words!($name, $field, $meaning, "on, off", "on" => true, "off" => false)
    };
}

/// A switch whose value is a duration.
macro_rules! span {
    ($name:literal, $field:ident, $meaning:literal) => {
        Switch {
            name: $name,
            meaning: $meaning,
            values: "a duration such as 50ms or 3s",
            read: |settings| duration_text(settings.$field),
            write: |settings, text| {
                settings.$field = duration(text)?;
                Some(())
            },
        }
    };
}

/// A switch that is a number.
macro_rules! number {
    ($name:literal, $field:ident, $meaning:literal) => {
        Switch {
            name: $name,
            meaning: $meaning,
            values: "a number of nodes such as 1 or 2",
            read: |settings| settings.$field.to_string(),
            write: |settings, text| {
                settings.$field = text.parse().ok()?;
                Some(())
            },
        }
    };
}

// The switches that every model has.

macro_rules! fsync {
    () => {
        Switch {
            name: "fsync",
            meaning: "when the log is synced to disk: before anything depends on it (always), at an \
                      interval that no request waits for, or when the kernel decides (never)",
            values: "always, interval <duration>, never",
            read: |settings| match settings.fsync {
                Fsync::Always => "always".to_string(),
                Fsync::Interval(span) => format!("interval {}", duration_text(span)),
                Fsync::Never => "never".to_string(),
            },
            write: |settings, text| {
                settings.fsync = match text.strip_prefix("interval ") {
                    Some(span) => Fsync::Interval(duration(span)?),
                    None if text == "always" => Fsync::Always,
                    None if text == "never" => Fsync::Never,
                    None => return None,
                };
                Some(())
            },
        }
    };
}

macro_rules! snapshot_entries {
    () => {
        Switch {
            name: "snapshot-entries",
            meaning: "number of entries after which the node saves a snapshot and deletes the log \
                      before it",
            values: "a number such as 20000",
            read: |settings| settings.snapshot_entries.to_string(),
            write: |settings, text| {
                settings.snapshot_entries = text.parse().ok()?;
                Some(())
            },
        }
    };
}

macro_rules! heartbeat {
    () => {
        span!(
            "heartbeat",
            heartbeat,
            "how often the leader (or every node, if there is no single leader) sends heartbeats"
        )
    };
}

pub(super) use {fsync, heartbeat, number, on_off, snapshot_entries, span, words};

/// Every `leaders=one` switch, in printing order.
pub static SWITCHES: &[Switch] = &[
    words!(
        "replication", replication,
        "who must have a write before it is acknowledged: a majority (quorum); only the leader \
         (async); also some followers, but not forever (semi-sync); also every standby (sync); \
         also every follower that keeps up (isr)",
        "quorum, async, semi-sync, sync, isr",
        "quorum" => Replication::Quorum, "async" => Replication::Async,
        "semi-sync" => Replication::SemiSync, "sync" => Replication::Sync,
        "isr" => Replication::Isr
    ),
    words!(
        "level", level,
        "what a follower must have done with a write before it confirms it",
        "received, durable, applied",
        "received" => Level::Received, "durable" => Level::Durable, "applied" => Level::Applied
    ),
    words!(
        "wait-point", wait_point,
        "when other clients can read a write that waits for followers: after the followers \
         confirmed it (after-sync), or before (after-commit)",
        "after-sync, after-commit",
        "after-sync" => WaitPoint::AfterSync, "after-commit" => WaitPoint::AfterCommit
    ),
    number!("replicas", replicas, "number of followers that replication=semi-sync waits for"),
    Switch {
        name: "fallback",
        meaning: "when replication=semi-sync stops waiting for followers and continues \
                  asynchronously, until they have caught up",
        values: "never, after <duration>",
        read: |settings| match settings.fallback {
            Fallback::Never => "never".to_string(),
            Fallback::After(span) => format!("after {}", duration_text(span)),
        },
        write: |settings, text| {
            settings.fallback = match text.strip_prefix("after ") {
                Some(span) => Fallback::After(duration(span)?),
                None if text == "never" => Fallback::Never,
                None => return None,
            };
            Some(())
        },
    },
    Switch {
        name: "standbys",
        meaning: "the followers that replication=sync waits for",
        values: "all, or nodes such as n1,n2",
        read: |settings| match &settings.standbys {
            Standbys::All => "all".to_string(),
            Standbys::Named(nodes) => {
                let names: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
                names.join(",")
            }
        },
        write: |settings, text| {
            settings.standbys = if text == "all" { Standbys::All } else { parse_standbys(text)? };
            Some(())
        },
    },
    number!(
        "min-in-sync",
        min_in_sync,
        "minimum size of the in-sync set, leader included, with replication=isr; below it no write \
         is acknowledged"
    ),
    span!(
        "replica-lag",
        replica_lag,
        "how long a follower can be behind before it leaves the in-sync set"
    ),
    on_off!(
        "unclean-election",
        unclean_election,
        "whether a majority can elect a leader from outside the in-sync set, which can lack \
         acknowledged writes"
    ),
    words!(
        "election", election,
        "who becomes a candidate when the leader is suspected: the first node that suspects it \
         (raft); the node that a majority agrees on (paxos); of the nodes that respond, the one \
         with the most recent log (most-recent), the longest-serving one (seniority) or the one \
         with the highest number (bully); the best node that a message around a ring of all nodes \
         finds (ring); the node that an operator promotes (manual); the node that gets a lock in \
         a lock service (lease)",
        "raft, paxos, most-recent, seniority, bully, ring, manual, lease",
        "raft" => Election::Raft, "paxos" => Election::Paxos,
        "most-recent" => Election::MostRecent,
        "seniority" => Election::Seniority, "bully" => Election::Bully, "ring" => Election::Ring,
        "manual" => Election::Manual, "lease" => Election::Lease
    ),
    on_off!(
        "majority",
        majority,
        "whether a leader needs a majority of votes, and steps down when it loses contact with \
         the majority"
    ),
    on_off!(
        "completeness",
        completeness,
        "whether voters refuse a candidate whose log lacks entries that they have"
    ),
    on_off!(
        "durable-vote",
        durable_vote,
        "whether a node writes its vote to disk before it responds"
    ),
    on_off!(
        "log-matching",
        log_matching,
        "whether a follower accepts an entry only if its log has the same previous entry as the \
         leader's"
    ),
    on_off!(
        "members-check",
        members_check,
        "whether a node rejects a restart or a peer whose initial membership differs from the one \
         it first started with"
    ),
    on_off!(
        "commit-own-epoch",
        commit_own_epoch,
        "whether a new leader commits entries of earlier epochs only together with an entry of its \
         own epoch"
    ),
    on_off!(
        "fencing",
        fencing,
        "whether a node that has agreed to follow a later epoch refuses earlier leaders"
    ),
    Switch {
        name: "demote",
        meaning: "when a leader steps down after it has heard of a leader of a later epoch",
        values: "on-contact, after <duration>, never",
        read: |settings| match settings.demote {
            Demote::OnContact => "on-contact".to_string(),
            Demote::After(span) => format!("after {}", duration_text(span)),
            Demote::Never => "never".to_string(),
        },
        write: |settings, text| {
            settings.demote = match text.strip_prefix("after ") {
                Some(span) => Demote::After(duration(span)?),
                None if text == "on-contact" => Demote::OnContact,
                None if text == "never" => Demote::Never,
                None => return None,
            };
            Some(())
        },
    },
    on_off!(
        "resume",
        resume,
        "whether a leader resumes leadership after a restart, without an election"
    ),
    words!(
        "topology", topology,
        "how entries reach the followers: from the leader to all of them (star), or from each \
         follower to the next one (chain)",
        "star, chain",
        "star" => Topology::Star, "chain" => Topology::Chain
    ),
    span!(
        "apply-delay",
        apply_delay,
        "how long a follower waits before it applies an entry, counted from the time at which the \
         leader wrote it"
    ),
    words!(
        "promote-by", promote_by,
        "which entries a new leader keeps: all that it has received, or only those that it has \
         applied",
        "received, applied",
        "received" => PromoteBy::Received, "applied" => PromoteBy::Applied
    ),
    words!(
        "reads", reads,
        "the strongest reads that the store offers: by a leader that asks a majority first \
         (read-index), by a leader with a lease from a majority (lease), by any node that \
         believes it is the leader (leader), or by any node (any)",
        "read-index, lease, leader, any",
        "read-index" => Reads::ReadIndex, "lease" => Reads::Lease, "leader" => Reads::Leader,
        "any" => Reads::Any
    ),
    span!(
        "lease-margin",
        lease_margin,
        "how much shorter the lease of reads=lease is than the election timeout, to allow for \
         clock drift"
    ),
    words!(
        "routing", routing,
        "what a follower does with a request for the leader: forward the request, or redirect the \
         client",
        "forward, redirect",
        "forward" => Routing::Forward, "redirect" => Routing::Redirect
    ),
    on_off!(
        "idempotency",
        idempotency,
        "whether a write that is retried with the same idempotency key is applied only once"
    ),
    words!(
        "resource-tokens", resource_tokens,
        "whether a protected resource refuses a write with a smaller fencing token than it has \
         already seen",
        "checked, ignored",
        "checked" => true, "ignored" => false
    ),
    words!(
        "log-format", log_format,
        "what the log holds for a statement: its text, which every node evaluates (statement); the \
         values that the leader wrote (row); or the text where the result is always the same \
         (mixed)",
        "statement, row, mixed",
        "statement" => LogFormat::Statement, "row" => LogFormat::Row, "mixed" => LogFormat::Mixed
    ),
    fsync!(),
    snapshot_entries!(),
    span!(
        "lock-ttl",
        lock_ttl,
        "time to live of the lock that a leader holds with election=lease; the leader renews it \
         after a third of this time"
    ),
    Switch {
        name: "lock-margin",
        meaning: "with election=lease, how long before the end of its lock a leader stops serving; \
                  with off, it serves until it hears that it has lost the lock",
        values: "off, or a duration such as 50ms or 3s",
        read: |settings| settings.lock_margin.map_or("off".to_string(), duration_text),
        write: |settings, text| {
            settings.lock_margin = if text == "off" { None } else { Some(duration(text)?) };
            Some(())
        },
    },
    heartbeat!(),
    span!(
        "election-timeout",
        election_timeout,
        "the minimum time without a heartbeat before a follower suspects the leader; the maximum \
         is twice this time"
    ),
    words!(
        "suspicion", suspicion,
        "how followers decide that the leader is not responding: after the election timeout \
         (fixed), or after a time that grows with the heartbeat gaps they have seen (adaptive)",
        "fixed, adaptive",
        "fixed" => Suspicion::Fixed, "adaptive" => Suspicion::Adaptive
    ),
    span!(
        "suspicion-max",
        suspicion_max,
        "the longest heartbeat gap that suspicion=adaptive accepts; the leader is suspected after \
         at most twice this time"
    ),
    span!(
        "ask-window",
        ask_window,
        "how long a candidate waits for other nodes to report how recent their logs are"
    ),
    span!(
        "start-grace",
        start_grace,
        "like ask-window, for a candidate that has not heard of a leader since it started"
    ),
];

/// Parses a list of distinct nodes such as `n1,n3`.
fn parse_standbys(text: &str) -> Option<Standbys> {
    let numbers = text.split(',').map(|name| name.trim().strip_prefix('n')?.parse().ok());
    let mut nodes: Vec<u16> = numbers.collect::<Option<_>>()?;

    let count = nodes.len();
    nodes.sort_unstable();
    nodes.dedup();
    let has_duplicates = nodes.len() != count;
    if has_duplicates || nodes[0] == 0 {
        return None;
    }
    Some(Standbys::Named(nodes))
}

/// Parses a duration such as `50ms` or `3s`.
pub(super) fn duration(text: &str) -> Option<Duration> {
    let (digits, unit_millis) = match text.strip_suffix("ms") {
        Some(digits) => (digits, 1),
        None => (text.strip_suffix('s')?, 1000),
    };
    let number: u64 = digits.parse().ok()?;
    Some(Duration::from_millis(number.checked_mul(unit_millis)?))
}

pub(super) fn duration_text(span: Duration) -> String {
    let millis = span.as_millis();
    if millis > 0 && millis.is_multiple_of(1000) {
        format!("{}s", millis / 1000)
    } else {
        format!("{millis}ms")
    }
}
