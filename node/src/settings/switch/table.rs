//! Every switch's name, field, syntax and meaning, in printing order.

use super::Switch;
use super::syntax::{
    ENTRIES, Either, NODES, NodeList, Number, ON_OFF, Optional, Splits, Syntax as _, Time, Words,
    words,
};
use crate::settings::eventual::{
    Conflicts, Counters, EventualSettings, Feeds, Leaderless, MultiLeader, ReadRepair, Timestamps,
};
use crate::settings::sharded::{Partitioning, ShardedSettings};
use crate::settings::{
    Demote, Election, Fallback, Fsync, Level, LogFormat, PromoteBy, Reads, Replication, Routing,
    Suspicion, Topology, WaitPoint,
};

/// Builds a [`Switch`] from each row.
macro_rules! switches {
    ($($name:literal => $field:ident: $syntax:expr, $meaning:expr;)+) => {
        &[$(Switch {
            name: $name,
            meaning: $meaning,
            values: || $syntax.describe(),
            read: |settings| $syntax.format(&settings.$field),
            write: |settings, text| $syntax.parse(text).map(|value| settings.$field = value),
        },)+]
    };
}

// The meanings of the switches that every model has.
const FSYNC: &str = "when the log is synced to disk: before anything depends on it (always), at an interval that \
     no request waits for, or when the kernel decides (never)";
const SNAPSHOT_ENTRIES: &str =
    "number of entries after which the node saves a snapshot and deletes the log before it";
const HEARTBEAT: &str =
    "how often the leader (or every node, if there is no single leader) sends heartbeats";

/// The switches for `leaders=one`.
pub static SWITCHES: &[Switch] = switches! {
    "replication" => replication: words::<Replication>(),
        "who must have a write before it is acknowledged: a majority (quorum); only the leader \
         (async); also some followers, but not forever (semi-sync); also every standby (sync); \
         also every follower that keeps up (isr)";
    "level" => level: words::<Level>(),
        "what a follower must have done with a write before it confirms it";
    "wait-point" => wait_point: words::<WaitPoint>(),
        "when other clients can read a write that waits for followers: after the followers \
         confirmed it (after-sync), or before (after-commit)";
    "replicas" => replicas: NODES,
        "number of followers that replication=semi-sync waits for";
    "fallback" => fallback: Words(Fallback::duration),
        "when replication=semi-sync stops waiting for followers and continues asynchronously, \
         until they have caught up";
    "standbys" => standbys: NodeList,
        "the followers that replication=sync waits for";
    "min-in-sync" => min_in_sync: NODES,
        "minimum size of the in-sync set, leader included, with replication=isr; below it no write \
         is acknowledged";
    "replica-lag" => replica_lag: Time,
        "how long a follower can be behind before it leaves the in-sync set";
    "unclean-election" => unclean_election: ON_OFF,
        "whether a majority can elect a leader from outside the in-sync set, which can lack \
         acknowledged writes";
    "election" => election: words::<Election>(),
        "who becomes a candidate when the leader is suspected: the first node that suspects it \
         (raft); the node that a majority agrees on (paxos); of the nodes that respond, the one \
         with the most recent log (most-recent), the longest-serving one (seniority) or the one \
         with the highest number (bully); the best node that a message around a ring of all nodes \
         finds (ring); the node that an operator promotes (manual); the node that gets a lock in a \
         lock service (lease)";
    "majority" => majority: ON_OFF,
        "whether a leader needs a majority of votes, and steps down when it loses contact with the \
         majority";
    "completeness" => completeness: ON_OFF,
        "whether voters refuse a candidate whose log lacks entries that they have";
    "durable-vote" => durable_vote: ON_OFF,
        "whether a node writes its vote to disk before it responds";
    "log-matching" => log_matching: ON_OFF,
        "whether a follower accepts an entry only if its log has the same previous entry as the \
         leader's";
    "members-check" => members_check: ON_OFF,
        "whether a node rejects a restart or a peer whose initial membership differs from the one \
         it first started with";
    "commit-own-epoch" => commit_own_epoch: ON_OFF,
        "whether a new leader commits entries of earlier epochs only together with an entry of its \
         own epoch";
    "fencing" => fencing: ON_OFF,
        "whether a node that has agreed to follow a later epoch refuses earlier leaders";
    "demote" => demote: Words(Demote::duration),
        "when a leader steps down after it has heard of a leader of a later epoch";
    "resume" => resume: ON_OFF,
        "whether a leader resumes leadership after a restart, without an election";
    "topology" => topology: words::<Topology>(),
        "how entries reach the followers: from the leader to all of them (star), or from each \
         follower to the next one (chain)";
    "apply-delay" => apply_delay: Time,
        "how long a follower waits before it applies an entry, counted from the time at which the \
         leader wrote it";
    "promote-by" => promote_by: words::<PromoteBy>(),
        "which entries a new leader keeps: all that it has received, or only those that it has \
         applied";
    "reads" => reads: words::<Reads>(),
        "the strongest reads that the store offers: by a leader that asks a majority first \
         (read-index), by a leader with a lease from a majority (lease), by any node that believes \
         it is the leader (leader), or by any node (any)";
    "lease-margin" => lease_margin: Time,
        "how much shorter the lease of reads=lease is than the election timeout, to allow for \
         clock drift";
    "routing" => routing: words::<Routing>(),
        "what a follower does with a request for the leader: forward the request, or redirect the \
         client";
    "idempotency" => idempotency: ON_OFF,
        "whether a write that is retried with the same idempotency key is applied only once";
    "resource-tokens" => resource_tokens: Either("checked", "ignored"),
        "whether a protected resource refuses a write with a smaller fencing token than it has \
         already seen";
    "log-format" => log_format: words::<LogFormat>(),
        "what the log holds for a statement: its text, which every node evaluates (statement); the \
         values that the leader wrote (row); or the text where the result is always the same \
         (mixed)";
    "fsync" => fsync: Words(Fsync::duration), FSYNC;
    "snapshot-entries" => snapshot_entries: ENTRIES, SNAPSHOT_ENTRIES;
    "lock-ttl" => lock_ttl: Time,
        "time to live of the lock that a leader holds with election=lease; the leader renews it \
         after a third of this time";
    "lock-margin" => lock_margin: Optional("off", Time),
        "with election=lease, how long before the end of its lock a leader stops serving; with \
         off, it serves until it hears that it has lost the lock";
    "heartbeat" => heartbeat: Time, HEARTBEAT;
    "election-timeout" => election_timeout: Time,
        "the minimum time without a heartbeat before a follower suspects the leader; the maximum \
         is twice this time";
    "suspicion" => suspicion: words::<Suspicion>(),
        "how followers decide that the leader is not responding: after the election timeout \
         (fixed), or after a time that grows with the heartbeat gaps they have seen (adaptive)";
    "suspicion-max" => suspicion_max: Time,
        "the longest heartbeat gap that suspicion=adaptive accepts; the leader is suspected after \
         at most twice this time";
    "ask-window" => ask_window: Time,
        "how long a candidate waits for other nodes to report how recent their logs are";
    "start-grace" => start_grace: Time,
        "like ask-window, for a candidate that has not heard of a leader since it started";
};

/// The switches that `shards` adds to [`SWITCHES`].
pub(in crate::settings) static SHARDED: &[Switch<ShardedSettings>] = switches! {
    // Each group sends its own heartbeats, so we limit their number.
    "shards" => shards: Number("a number from 1 to 64", 1..=64),
        "number of replication groups, each with its own leader and its own part of the keys; \
         without this switch the store is not sharded";
    "replicas-per-shard" => replicas_per_shard: Optional("all", Number("a number from 1", 1..=u16::MAX)),
        "number of nodes that have a replica of each group; the other nodes forward its requests";
    "partitioning" => partitioning: words::<Partitioning>(),
        "what the shards are ranges of: the hash slots of the keys (hash), or the keys themselves \
         (range)";
    "splits" => splits: Splits,
        "where the ranges of a new cluster start; the groups get them in turn";
    "ownership-check" => checks_ownership: Either("apply", "router"),
        "where key ownership is checked: when the group applies a write or serves a read (apply), \
         or only in the router, whose map can be out of date (router)";
    "move-order" => freezes_first: Either("freeze-first", "flip-first"),
        "whether the source of a move freezes the range before it is copied (freeze-first), or \
         serves it until after the target has become its owner (flip-first)";
    "cross-shard-transactions" => cross_shard_transactions: ON_OFF,
        "whether a transaction with keys in several shards is executed by two-phase commit, or is \
         refused (Redis Cluster: CROSSSLOT)";
    "commit-decision" => replicates_decision: Either("replicated", "memory"),
        "where two-phase commit keeps its decision: in the log of a group (replicated), or only in \
         the coordinator's memory (memory)";
    "commit-delay" => commit_delay: Time,
        "how long the other participants of a transaction wait for their writes, after the first \
         one has committed";
    "in-doubt-timeout" => in_doubt_timeout: Optional("never", Time),
        "how long a participant holds the locks of a prepared transaction before it aborts it, \
         unless a decision to commit is recorded";
    "cross-shard-reads" => locks_reads: Either("locked", "unlocked"),
        "whether a read of several shards locks its keys in all of them (locked), or reads each \
         shard at a different time (unlocked)";
};

/// The switches that `leaders=many` and `leaders=none` share.
pub(in crate::settings) static EVENTUAL: &[Switch<EventualSettings>] = switches! {
    "conflicts" => conflicts: words::<Conflicts>(),
        "what remains of concurrent writes to one key: the write with the greatest timestamp \
         (last-writer-wins); all of them, until a client merges them (siblings); on each node the \
         write that arrived there last (arrival)";
    "timestamps" => timestamps: words::<Timestamps>(),
        "where a write's timestamp comes from: a hybrid logical clock, which is ahead of \
         everything that the node has seen (hybrid), or the node's wall clock (wall)";
    "counters" => counters: words::<Counters>(),
        "how a counter is stored: as one total for each writer, so that concurrent additions are \
         merged (crdt), or as one number that each addition reads and writes (register)";
    "tombstone-grace" => tombstone_grace: Optional("forever", Time),
        "how long a node remembers that a key was deleted (Cassandra: gc_grace_seconds)";
    "feed-interval" => feed_interval: Time,
        "how long a node collects changes before it sends them to other leaders, or as hints and \
         anti-entropy to other replicas";
    "failure-timeout" => failure_timeout: Time,
        "how long a node can go without responding before it is considered down";
    "heartbeat" => heartbeat: Time, HEARTBEAT;
    "fsync" => fsync: Words(Fsync::duration), FSYNC;
    "snapshot-entries" => snapshot_entries: ENTRIES, SNAPSHOT_ENTRIES;
};

/// The switches that only `leaders=many` has.
pub(in crate::settings) static MULTI_LEADER: &[Switch<MultiLeader>] = switches! {
    "feeds" => feeds: words::<Feeds>(),
        "which leaders send changes to which: each to every other (all), all through the first \
         node (star), or each to the next (ring)";
    "auto-increment-offset" => auto_increment_offset: ON_OFF,
        "whether each leader generates only the numbers that no other leader can generate (MySQL: \
         auto_increment_increment and auto_increment_offset)";
};

/// The switches that only `leaders=none` has.
pub(in crate::settings) static LEADERLESS: &[Switch<Leaderless>] = switches! {
    "n" => n: NODES,
        "number of replicas of each key";
    "r" => r: NODES,
        "number of replicas that must respond to a read";
    "w" => w: NODES,
        "number of replicas that must have a write on disk before it is acknowledged";
    "read-repair" => read_repair: words::<ReadRepair>(),
        "when a read updates replicas that have stale data: after it responds (background); before \
         it responds, until w replicas hold its result (blocking); or never (off)";
    "read-before-write" => read_before_write: ON_OFF,
        "whether a write first reads from r replicas, and takes a timestamp above theirs; with \
         read-repair=blocking this is the ABD algorithm";
    "hinted-handoff" => hinted_handoff: ON_OFF,
        "whether another node keeps a write for a replica that missed it, and delivers it later";
    "sloppy-quorum" => sloppy_quorum: ON_OFF,
        "whether other nodes take the place of replicas that are down, and count towards r and w";
    "anti-entropy" => anti_entropy: ON_OFF,
        "whether the replicas of a key exchange their changes in the background";
};
