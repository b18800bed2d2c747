//! This node's group replicas, which share its connections and its disk.
//!
//! In each batch, only the groups that received an input do any work.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use super::disk::SharedDisk;
use super::tag::tag;
use crate::replica::{Effect, Input, Replica, Severity, Startup};
use crate::request::{Outcome, RequestId};
use crate::settings::sharded::ShardedSettings;
use crate::single_leader::SingleLeader;
use crate::state::{Configuration, GroupId, Shard};
use crate::types::{NodeId, Now, WallTime};

pub(super) struct Groups {
    members: BTreeMap<GroupId, Member>,
    disk: SharedDisk,
    snapshot_entries: u64,
    wall: WallTime,
    /// How many frames we rejected because they belong to no group on this node.
    rejected: u64,
    pub(super) effects: Vec<Effect>,
}

struct Member {
    replica: SingleLeader,
    /// Whether the replica received an input since its last batch.
    is_touched: bool,
    /// The replica's next timer, as of its last batch.
    timer: Now,
}

impl Groups {
    /// Recovers a replica for each group that this node hosts. `nodes` lists the whole cluster.
    pub(super) fn open(
        startup: &Startup,
        settings: &ShardedSettings,
        nodes: &[NodeId],
    ) -> Result<Self> {
        let is_hosted = |group: &GroupId| settings.members(*group, nodes).contains(&startup.me);
        let hosted: Vec<GroupId> = settings.group_ids().filter(is_hosted).collect();
        let (disk, startups) = SharedDisk::open(startup, &hosted)?;

        let mut seeds = Xoshiro256PlusPlus::seed_from_u64(startup.seed);
        let mut members = BTreeMap::new();
        for (group, own) in startups {
            let mut peers = settings.members(group, nodes);
            peers.retain(|peer| *peer != startup.me);
            let own = Startup { seed: seeds.random(), initial_peers: Some(peers), ..own };

            let shard = settings.initial_shard(group);
            let replica = SingleLeader::open(&own, &settings.groups, Some(shard));
            let replica = replica.with_context(|| format!("group {group}"))?;
            members.insert(group, Member { replica, is_touched: true, timer: Now::ZERO });
        }

        // The router also needs connections to the nodes that host other groups.
        let all = Configuration::initial(nodes.iter().copied());
        Ok(Groups {
            members,
            disk,
            snapshot_entries: settings.groups.snapshot_entries,
            wall: WallTime::default(),
            rejected: 0,
            effects: vec![Effect::Members(Arc::new(all))],
        })
    }

    /// The groups that this node hosts.
    pub(super) fn hosted(&self) -> impl Iterator<Item = GroupId> {
        self.members.keys().copied()
    }

    pub(super) fn replica(&self, group: GroupId) -> Option<&SingleLeader> {
        self.members.get(&group).map(|member| &member.replica)
    }

    /// A group's applied state on this node, which can be out of date.
    pub(super) fn shard(&self, group: GroupId) -> Option<&Shard> {
        self.replica(group)?.state().shard()
    }

    /// Like [`Groups::shard`], but only if this node leads the group.
    pub(super) fn led_shard(&self, group: GroupId) -> Option<&Shard> {
        self.replica(group).filter(|replica| replica.is_leader())?.state().shard()
    }

    /// Passes an input to one group. Does nothing if this node doesn't host the group.
    pub(super) fn step_one(&mut self, now: Now, group: GroupId, input: Input) {
        let Some(member) = self.members.get_mut(&group) else { return };
        member.replica.step(now, Input::Clock(self.wall));
        member.replica.step(now, input);
        member.is_touched = true;
    }

    /// Passes any input except a frame or a client's request to the groups that it concerns.
    pub(super) fn step(&mut self, now: Now, input: Input) {
        let inputs = match input {
            Input::Clock(wall) => return self.wall = wall,
            Input::Flushed(token) => self.disk.on_flushed(token),
            Input::Saved { number, .. } => self.disk.on_saved(number),
            Input::Computed { number } => {
                // `translate` put the group in the number's lowest byte.
                vec![(GroupId(number as u8), Input::Computed { number: number >> 8 })]
            }
            Input::Tick => {
                let due = self.members.iter().filter(|(_, own)| own.replica.next_timer() <= now);
                due.map(|(group, _)| (*group, Input::Tick)).collect()
            }
            // Each group numbers its receipts from a random start, so only one group will recognize
            // a receipt.
            Input::Unsent(_) | Input::LinkLost(_) | Input::Closed(_) => {
                self.hosted().map(|group| (group, input.clone())).collect()
            }
            Input::Frame { .. } | Input::Request { .. } | Input::Lock { .. } => Vec::new(),
        };

        for (group, input) in inputs {
            self.step_one(now, group, input);
        }
    }

    /// Counts a rejected frame. We log only occasionally, so that an attacker can't fill the disk.
    pub(super) fn reject(&mut self, from: NodeId) {
        self.rejected += 1;
        if self.rejected.is_power_of_two() {
            let line = format!(
                "REJECTED a message from {from} ({} so far): it belongs to no group of this node",
                self.rejected
            );
            self.effects.push(Effect::Log(Severity::Error, line));
        }
    }

    /// Ends the batch for every group that received an input, and collects the replies. Returns
    /// those groups.
    pub(super) fn finish_groups(
        &mut self,
        now: Now,
        replies: &mut Vec<(RequestId, Outcome)>,
    ) -> Vec<GroupId> {
        let mut finished = Vec::new();
        for (group, member) in self.members.iter_mut().filter(|(_, member)| member.is_touched) {
            finished.push((*group, member.replica.finish(now)));
            member.is_touched = false;
            member.timer = member.replica.next_timer();
        }

        let touched = finished.iter().map(|(group, _)| *group).collect();
        for (group, effects) in finished {
            effects.into_iter().for_each(|effect| self.translate(group, effect, replies));
        }
        touched
    }

    /// Turns a group's effect into a node effect. Replies go to `replies` instead, and writes go to
    /// the shared disk.
    fn translate(
        &mut self,
        group: GroupId,
        effect: Effect,
        replies: &mut Vec<(RequestId, Outcome)>,
    ) {
        let effect = match effect {
            Effect::Reply { id, outcome } => return replies.push((id, outcome)),
            Effect::Persist { records, token } => return self.disk.persist(group, records, token),
            Effect::Purge { records } => return self.disk.purge(group, records),
            Effect::Save { number, image, stands_alone, blocks_log } => {
                return self.disk.save(group, number, image, stands_alone, blocks_log);
            }
            Effect::Send { to, mut payload, receipt, .. } => {
                tag(group, &mut payload);
                // One group's heartbeat must not replace another group's.
                Effect::Send { to, payload, replaceable: false, receipt }
            }
            Effect::Archive { name, lines } => {
                Effect::Archive { name: format!("{group}-{name}"), lines }
            }
            Effect::Compute { number, job } => {
                // The number's lowest byte says which group gets the result.
                Effect::Compute { number: number.map(|own| own << 8 | u64::from(group.0)), job }
            }
            Effect::Log(severity, line) => Effect::Log(severity, format!("{group}: {line}")),
            // The node is already connected to all others, and groups cannot use the lock service.
            Effect::Members(_) | Effect::Lock { .. } => return,
        };
        self.effects.push(effect);
    }

    /// Compacts the groups that keep the shared log from being purged. We wait twice as long as
    /// equally loaded groups would need to take snapshots by themselves.
    pub(super) fn compact_laggards(&mut self) {
        let entries =
            |member: &Member| self.snapshot_entries.max(member.replica.state().len() as u64);
        let period = self.members.values().map(entries).fold(0, u64::saturating_add);

        for group in self.disk.laggards(period.saturating_mul(2)) {
            let member = self.members.get_mut(&group).expect("the disk has the same groups");
            member.replica.compact();
            member.is_touched = true;
        }
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        self.disk.finish(&mut self.effects);
        std::mem::take(&mut self.effects)
    }

    pub(super) fn next_timer(&self) -> Now {
        self.members.values().map(|member| member.timer).fold(Now::MAX, Now::min)
    }
}
