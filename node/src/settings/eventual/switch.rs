//! The switch tables for `leaders=many` and `leaders=none`.

use super::{
    Conflicts, Counters, EventualSettings, Feeds, Leaderless, Leaders, MultiLeader, ReadRepair,
    Timestamps,
};
use crate::settings::switch::{
    duration, duration_text, fsync, heartbeat, number, on_off, set, snapshot_entries, span, values,
    words,
};
use crate::settings::{ConfigError, Fsync, Switch};

/// The switches that both models share.
pub(in crate::settings) static COMMON: &[Switch<EventualSettings>] = &[
    words!(
        "conflicts", conflicts,
        "what remains of concurrent writes to one key: the write with the greatest timestamp \
         (last-writer-wins); all of them, until a client merges them (siblings); on each node the \
         write that arrived there last (arrival)",
        "last-writer-wins, siblings, arrival",
        "last-writer-wins" => Conflicts::LastWriterWins, "siblings" => Conflicts::Siblings,
        "arrival" => Conflicts::Arrival
    ),
    words!(
        "timestamps", timestamps,
        "where a write's timestamp comes from: a hybrid logical clock, which is ahead of \
         everything that the node has seen (hybrid), or the node's wall clock (wall)",
        "hybrid, wall",
        "hybrid" => Timestamps::Hybrid, "wall" => Timestamps::Wall
    ),
    words!(
        "counters", counters,
        "how a counter is stored: as one total for each writer, so that concurrent additions are \
         merged (crdt), or as one number that each addition reads and writes (register)",
        "crdt, register",
        "crdt" => Counters::Crdt, "register" => Counters::Register
    ),
    Switch {
        name: "tombstone-grace",
        meaning: "how long a node remembers that a key was deleted (Cassandra: gc_grace_seconds)",
        values: "forever, or a duration such as 50ms or 3s",
        read: |settings| settings.tombstone_grace.map_or("forever".to_string(), duration_text),
        write: |settings, text| {
            settings.tombstone_grace = if text == "forever" { None } else { Some(duration(text)?) };
            Some(())
        },
    },
    span!(
        "feed-interval",
        feed_interval,
        "how long a node collects changes before it sends them to other leaders, or as hints and \
         anti-entropy to other replicas"
    ),
    span!(
        "failure-timeout",
        failure_timeout,
        "how long a node can go without responding before it is considered down"
    ),
    heartbeat!(),
    fsync!(),
    snapshot_entries!(),
];

pub(in crate::settings) static MULTI_LEADER: &[Switch<MultiLeader>] = &[
    words!(
        "feeds", feeds,
        "which leaders send changes to which: each to every other (all), all through the first \
         node (star), or each to the next (ring)",
        "all, star, ring",
        "all" => Feeds::All, "star" => Feeds::Star, "ring" => Feeds::Ring
    ),
    on_off!(
        "auto-increment-offset",
        auto_increment_offset,
        "whether each leader generates only the numbers that no other leader can generate (MySQL: \
         auto_increment_increment and auto_increment_offset)"
    ),
];

pub(in crate::settings) static LEADERLESS: &[Switch<Leaderless>] = &[
    number!("n", n, "number of replicas of each key"),
    number!("r", r, "number of replicas that must respond to a read"),
    number!("w", w, "number of replicas that must have a write on disk before it is acknowledged"),
    words!(
        "read-repair", read_repair,
        "when a read updates replicas that have stale data: after it responds (background); \
         before it responds, until w replicas hold its result (blocking); or never (off)",
        "background, blocking, off",
        "background" => ReadRepair::Background, "blocking" => ReadRepair::Blocking,
        "off" => ReadRepair::Off
    ),
    on_off!(
        "read-before-write",
        read_before_write,
        "whether a write first reads from r replicas, and takes a timestamp above theirs; with \
         read-repair=blocking this is the ABD algorithm"
    ),
    on_off!(
        "hinted-handoff",
        hinted_handoff,
        "whether another node keeps a write for a replica that missed it, and delivers it later"
    ),
    on_off!(
        "sloppy-quorum",
        sloppy_quorum,
        "whether other nodes take the place of replicas that are down, and count towards r and w"
    ),
    on_off!(
        "anti-entropy",
        anti_entropy,
        "whether the replicas of a key exchange their changes in the background"
    ),
];

impl EventualSettings {
    /// Sets a switch. Returns `None` if this model has no switch with that name.
    pub(in crate::settings) fn set(
        &mut self,
        name: &str,
        value: &str,
    ) -> Option<Result<(), ConfigError>> {
        set(COMMON, self, name, value).or_else(|| match &mut self.leaders {
            Leaders::Many(own) => set(MULTI_LEADER, own, name, value),
            Leaders::None(own) => set(LEADERLESS, own, name, value),
        })
    }

    pub(in crate::settings) fn values(&self) -> Vec<(&'static str, String)> {
        let own = match &self.leaders {
            Leaders::Many(own) => values(MULTI_LEADER, own),
            Leaders::None(own) => values(LEADERLESS, own),
        };
        [own, values(COMMON, self)].concat()
    }
}
