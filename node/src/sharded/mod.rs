//! Sharding: each process runs several single-leader groups, and each group owns some key ranges.
//! `splitbrain list switches` describes the switches.
//!
//! A node hosts replicas for some or all groups (`groups.rs`), which share one log (`disk.rs`). It
//! forwards requests for the other groups (`forward.rs`). There is no separate shard map service:
//! each group's replicated state says what that group owns (`state/shard/`).
//!
//! Anything that involves more than one group runs as a task (`task.rs`): routing a request
//! (`router.rs`), listing keys (`list.rs`), moving a range (`migration.rs`), and two-phase commit
//! (`two_phase.rs`). For example, if g1 owns `a` and g2 owns `b`, a put to `a` goes straight to g1,
//! but a transaction on both keys needs two-phase commit.

mod disk;
mod forward;
mod groups;
mod list;
mod migration;
mod router;
mod status;
mod tag;
mod task;
#[cfg(test)]
mod tests;
mod two_phase;

use std::time::Duration;

use anyhow::{Context, Result};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::codec;
use crate::replica::{Effect, Input, Replica, Startup, Status};
use crate::settings::sharded::ShardedSettings;
use crate::state::{GroupId, TransactionId};
use crate::types::{NodeId, Now};
use forward::{Forwards, Message};
use groups::Groups;
use task::{Host, Task, TaskId, Tasks, Waits};

/// How often we check for calls that are past their deadline.
const EXPIRE_EVERY: Duration = Duration::from_millis(100);

/// We refresh the router's map once per this many expiry checks.
const EXPIRIES_PER_REFRESH: usize = 10;

pub(crate) struct Sharded {
    tasks: Tasks,
    in_doubt_timeout: Option<Duration>,
}

impl Sharded {
    /// Creates the replica at time zero. Fails if the data is damaged or belongs to different
    /// shards.
    pub(crate) fn open(startup: &Startup, settings: &ShardedSettings) -> Result<Self> {
        let mut nodes = startup.initial_peers.clone().context("the members cannot change")?;
        nodes.push(startup.me);
        nodes.sort_unstable();
        let members = settings.group_ids().map(|group| settings.members(group, &nodes)).collect();

        let mut random = Xoshiro256PlusPlus::seed_from_u64(!startup.seed);
        let host = Host {
            now: Now::ZERO,
            groups: Groups::open(startup, settings, &nodes)?,
            nodes,
            forwards: Forwards::new(members, random.random(), settings.groups.bugs),
            lists: 0,
            map: settings.initial_map(),
            last_transaction: TransactionId { coordinator: random.random(), number: 0 },
            random,
            waits: Waits::default(),
        };
        let mut tasks = Tasks::new(host, settings.clone());
        tasks.spawn(TaskId::Housekeeping, housekeeping);
        Ok(Sharded { tasks, in_doubt_timeout: settings.in_doubt_timeout })
    }

    /// If this node leads `group`, starts the background tasks that the group's state calls for.
    fn start_leader_tasks(&mut self, group: GroupId) {
        let host = self.tasks.host.borrow();
        let Some(shard) = host.groups.led_shard(group) else { return };
        let is_moving = shard.moving().is_some();
        let timeout = if shard.prepared().is_empty() { None } else { self.in_doubt_timeout };
        let last_waiting = shard.last_waiting_writer();
        let decided: Vec<TransactionId> = shard.decisions().keys().copied().collect();
        drop(host);

        if is_moving {
            self.tasks.spawn(TaskId::Migration(group), |task| migration::drive(task, group));
        }
        if let Some(timeout) = timeout {
            let resolve = |task| two_phase::resolve_in_doubt(task, group, timeout);
            self.tasks.spawn(TaskId::InDoubt(group), resolve);
        }
        if let Some(upto) = last_waiting {
            let expire = |task| two_phase::expire_waiting_writers(task, group, upto);
            self.tasks.spawn(TaskId::WaitingWriters(group), expire);
        }
        for id in decided {
            self.tasks.spawn(TaskId::Delivery(id), |task| two_phase::deliver(task, group, id));
        }
    }

    /// Passes a frame to the group that its tag names, or handles it as a message between routers.
    fn on_frame(&mut self, now: Now, from: NodeId, mut payload: Vec<u8>) {
        let mut host = self.tasks.host.borrow_mut();
        let message = match tag::untag(&mut payload) {
            Some(group) if host.groups.replica(group).is_some() => {
                return host.groups.step_one(now, group, Input::Frame { from, payload });
            }
            Some(tag::ROUTER) if host.nodes.contains(&from) => codec::decode(&payload),
            _ => None,
        };

        match message {
            Some(Message::Call(call)) => {
                drop(host);
                let id = TaskId::Forwarded(from, call.number);
                self.tasks.spawn(id, |task| forward::serve(task, from, call));
            }
            Some(Message::Response { number, outcome }) => host.on_response(from, number, outcome),
            None => host.groups.reject(from),
        }
    }

    /// Passes an input that is neither a request nor a frame to the router, and then to the groups.
    fn on_other_input(&mut self, now: Now, input: Input) {
        let mut host = self.tasks.host.borrow_mut();
        host.now = now;

        match input {
            Input::Tick => host.waits.on_tick(now),
            Input::Unsent(receipt) => host.on_unsent(receipt),
            Input::LinkLost(node) => host.on_link_lost(node),
            _ => {}
        }
        host.groups.step(now, input);
    }
}

async fn housekeeping(task: Task) {
    loop {
        task.host().refresh_map();
        for _ in 0..EXPIRIES_PER_REFRESH {
            task.sleep(EXPIRE_EVERY).await;
            let host = &mut *task.host();
            host.waits.expire_calls(host.now);
            host.forwards.expire(host.now);
            host.groups.compact_laggards();
        }
    }
}

impl Replica for Sharded {
    fn step(&mut self, now: Now, input: Input) {
        match input {
            Input::Request { id, request, deadline } => {
                let serve = |task| router::serve(task, id, request, deadline);
                self.tasks.spawn(TaskId::Client(id), serve);
            }
            Input::Frame { from, payload } => self.on_frame(now, from, payload),
            input => self.on_other_input(now, input),
        }
    }

    /// One group's reply can make a task call another group, so we alternate between tasks and
    /// groups until both are idle.
    fn finish(&mut self, now: Now) -> Vec<Effect> {
        self.tasks.host.borrow_mut().now = now;
        let mut replies = Vec::new();
        loop {
            self.tasks.run();

            let mut host = self.tasks.host.borrow_mut();
            let touched = host.groups.finish_groups(now, &mut replies);
            if touched.is_empty() {
                return host.groups.take_effects();
            }

            replies.drain(..).for_each(|(id, outcome)| host.waits.on_reply(id, outcome));
            drop(host);
            touched.into_iter().for_each(|group| self.start_leader_tasks(group));
        }
    }

    fn next_timer(&self) -> Now {
        let host = self.tasks.host.borrow();
        host.waits.next_timer().into_iter().fold(host.groups.next_timer(), Now::min)
    }

    fn status(&self) -> Status {
        self.tasks.host.borrow().status()
    }
}
