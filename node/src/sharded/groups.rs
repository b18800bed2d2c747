//! The replicas of all groups on this node, which share its connections and its disk.
//!
//! Only a group that got an input does any work in a batch.

use anyhow::{Context, Result};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use super::disk::SharedDisk;
use super::tag::Layout;
use crate::replica::{Effect, Input, Replica, Severity, Startup};
use crate::request::{Outcome, RequestId};
use crate::settings::sharded::ShardedSettings;
use crate::single_leader::SingleLeader;
use crate::state::{GroupId, Shard};
use crate::types::{NodeId, Now, WallTime};

pub(super) struct Groups {
    layout: Layout,
    members: Vec<Member>,
    disk: SharedDisk,
    snapshot_entries: u64,
    wall: WallTime,
    /// Frames of nodes with another layout.
    rejected: u64,
    pub(super) effects: Vec<Effect>,
}

struct Member {
    replica: SingleLeader,
    /// Whether it got an input since its last batch.
    is_touched: bool,
    /// Its timer at the end of that batch.
    timer: Now,
}

impl Groups {
    pub(super) fn open(startup: &Startup, settings: &ShardedSettings) -> Result<Self> {
        let layout = Layout::of(settings);
        let (disk, startups) = SharedDisk::open(startup, layout)?;
        let mut seeds = Xoshiro256PlusPlus::seed_from_u64(startup.seed);
        let open = |(group, startup): (GroupId, Startup)| {
            let (startup, shard) =
                (Startup { seed: seeds.random(), ..startup }, settings.initial_shard(group));
            let replica = SingleLeader::open(&startup, &settings.groups, Some(shard));
            let replica = replica.with_context(|| format!("group {group}"))?;
            Ok(Member { replica, is_touched: true, timer: Now::ZERO })
        };
        Ok(Groups {
            layout,
            members: layout.groups().zip(startups).map(open).collect::<Result<_>>()?,
            disk,
            snapshot_entries: settings.groups.snapshot_entries,
            wall: WallTime::default(),
            rejected: 0,
            effects: Vec::new(),
        })
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = GroupId> + use<> {
        self.layout.groups()
    }

    pub(super) fn replica(&self, group: GroupId) -> &SingleLeader {
        &self.members[group.index()].replica
    }

    /// The applied state of a group, which can be out of date.
    pub(super) fn shard(&self, group: GroupId) -> Option<&Shard> {
        self.members.get(group.index())?.replica.state().shard()
    }

    /// Ignores a group that does not exist, which only a forged message can name.
    pub(super) fn step_one(&mut self, now: Now, group: GroupId, input: Input) {
        let Some(member) = self.members.get_mut(group.index()) else { return };
        member.replica.step(now, Input::Clock(self.wall));
        member.replica.step(now, input);
        member.is_touched = true;
    }

    /// Passes any input except a client's request to the groups that it concerns.
    pub(super) fn step(&mut self, now: Now, input: Input) {
        let inputs = match input {
            Input::Frame { from, mut payload } => {
                return match self.layout.untag(&mut payload) {
                    Some(group) => self.step_one(now, group, Input::Frame { from, payload }),
                    None => self.reject(from),
                };
            }
            Input::Clock(wall) => return self.wall = wall,
            Input::Flushed(token) => self.disk.on_flushed(token),
            Input::Saved { number, .. } => self.disk.on_saved(number),
            Input::Computed { number } => {
                vec![(GroupId(number as u8), Input::Computed { number: number >> 8 })]
            }
            Input::Tick => {
                let due = self.ids().filter(|group| self.replica(*group).next_timer() <= now);
                due.map(|group| (group, Input::Tick)).collect()
            }
            // Each group counts its receipts from a random number, so only one knows a receipt.
            Input::Unsent(_) | Input::LinkLost(_) | Input::Closed(_) => {
                self.ids().map(|group| (group, input.clone())).collect()
            }
            Input::Request { .. } | Input::Lock { .. } => Vec::new(),
        };
        inputs.into_iter().for_each(|(group, input)| self.step_one(now, group, input));
    }

    fn reject(&mut self, from: NodeId) {
        self.rejected += 1;
        if self.rejected.is_power_of_two() {
            let line = format!(
                "REJECTED a message from {from} ({} so far): it belongs to no group of this node; \
                 help: give all nodes the same shards, partitioning, splits and ownership-check",
                self.rejected
            );
            self.effects.push(Effect::Log(Severity::Error, line));
        }
    }

    /// Ends the batch of every group that got an input, and collects its replies. Returns those
    /// groups.
    pub(super) fn finish_groups(
        &mut self,
        now: Now,
        replies: &mut Vec<(RequestId, Outcome)>,
    ) -> Vec<GroupId> {
        let touched = self.ids().filter(|group| self.members[group.index()].is_touched);
        let touched: Vec<GroupId> = touched.collect();
        for &group in &touched {
            let member = &mut self.members[group.index()];
            let effects = member.replica.finish(now);
            (member.is_touched, member.timer) = (false, member.replica.next_timer());
            effects.into_iter().for_each(|effect| self.translate(group, effect, replies));
        }
        touched
    }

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
                self.layout.tag(group, &mut payload);
                // The heartbeat of one group must not replace that of another.
                Effect::Send { to, payload, replaceable: false, receipt }
            }
            Effect::Archive { name, lines } => {
                Effect::Archive { name: format!("{group}-{name}"), lines }
            }
            Effect::Compute { number, job } => {
                Effect::Compute { number: number.map(|own| own << 8 | u64::from(group.0)), job }
            }
            Effect::Log(severity, line) => Effect::Log(severity, format!("{group}: {line}")),
            // All groups have the same members.
            Effect::Members(_) if group == GroupId(0) => effect,
            Effect::Members(_) | Effect::Lock { .. } => return,
        };
        self.effects.push(effect);
    }

    /// Compacts the groups that keep the shared log from being purged. The period is twice that in
    /// which groups with equal load take snapshots by themselves.
    pub(super) fn compact_laggards(&mut self) {
        let entries =
            |member: &Member| self.snapshot_entries.max(member.replica.state().len() as u64);
        let period = self.members.iter().map(entries).fold(0, u64::saturating_add);
        for group in self.disk.laggards(period.saturating_mul(2)) {
            let member = &mut self.members[group.index()];
            member.replica.compact();
            member.is_touched = true;
        }
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        self.disk.finish(&mut self.effects);
        std::mem::take(&mut self.effects)
    }

    pub(super) fn next_timer(&self) -> Now {
        self.members.iter().map(|member| member.timer).fold(Now::MAX, Now::min)
    }
}
