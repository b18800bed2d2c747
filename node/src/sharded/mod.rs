//! Shards: several single-leader groups in each process, each of which owns some ranges of the keys.
//! `docs/sharded-store.md` describes the switches.
//!
//! Every node has a replica of every group (`groups.rs`), and all of them share one log
//! (`disk.rs`). There is no service for the shard map: the replicated state of each group says what
//! it owns (`state/shard/`). Whatever involves more than one group is a task (`task.rs`): routing a
//! request (`router.rs`), moving a range (`migration.rs`), and two-phase commit (`two_phase.rs`).

mod disk;
mod groups;
mod migration;
mod router;
mod status;
mod tag;
mod task;
#[cfg(test)]
mod tests;
mod two_phase;

use std::time::Duration;

use anyhow::Result;
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::replica::{Effect, Input, Replica, Startup, Status};
use crate::settings::sharded::ShardedSettings;
use crate::state::{GroupId, TransactionId};
use crate::types::Now;
use groups::Groups;
use task::{Host, Task, TaskId, Tasks, Waits};

/// How often calls without a reply are failed after their deadline.
const EXPIRE_EVERY: Duration = Duration::from_millis(100);

/// After how many of these intervals the router's map is refreshed.
const EXPIRIES_PER_REFRESH: usize = 10;

pub(crate) struct Sharded {
    tasks: Tasks,
    in_doubt_timeout: Option<Duration>,
}

impl Sharded {
    /// Creates the replica at time zero. Fails if the data is damaged or has other shards.
    pub(crate) fn open(startup: &Startup, settings: &ShardedSettings) -> Result<Self> {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(!startup.seed);
        let host = Host {
            now: Now::ZERO,
            groups: Groups::open(startup, settings)?,
            map: settings.initial_map(),
            last_transaction: TransactionId { coordinator: random.random(), number: 0 },
            random,
            waits: Waits::default(),
        };
        let mut tasks = Tasks::new(host, settings.clone());
        tasks.spawn(TaskId::Housekeeping, housekeeping);
        Ok(Sharded { tasks, in_doubt_timeout: settings.in_doubt_timeout })
    }

    /// Starts the tasks that the state of a group demands from its leader.
    fn start_leader_tasks(&mut self, group: GroupId) {
        let host = self.tasks.host.borrow();
        let shard = host.groups.shard(group).filter(|_| host.groups.replica(group).is_leader());
        let Some(shard) = shard else { return };
        let is_moving = shard.moving().is_some();
        let timeout = self.in_doubt_timeout.filter(|_| !shard.prepared().is_empty());
        let decided: Vec<TransactionId> = shard.decisions().keys().copied().collect();
        drop(host);
        if is_moving {
            self.tasks.spawn(TaskId::Migration(group), |task| migration::drive(task, group));
        }
        if let Some(timeout) = timeout {
            let resolve = |task| two_phase::resolve_in_doubt(task, group, timeout);
            self.tasks.spawn(TaskId::InDoubt(group), resolve);
        }
        for id in decided {
            self.tasks.spawn(TaskId::Delivery(id), |task| two_phase::deliver(task, group, id));
        }
    }
}

async fn housekeeping(task: Task) {
    loop {
        task.host().refresh_map();
        for _ in 0..EXPIRIES_PER_REFRESH {
            task.sleep(EXPIRE_EVERY).await;
            let host = &mut *task.host();
            host.waits.expire_calls(host.now);
            host.groups.compact_laggards();
        }
    }
}

impl Replica for Sharded {
    fn step(&mut self, now: Now, input: Input) {
        if let Input::Request { id, request, deadline } = input {
            let serve = |task| router::serve(task, id, request, deadline);
            return self.tasks.spawn(TaskId::Client(id), serve);
        }
        let mut host = self.tasks.host.borrow_mut();
        if matches!(input, Input::Tick) {
            host.waits.on_tick(now);
        }
        host.groups.step(now, input);
    }

    /// The reply of one group can make a task call another, so they take turns until both rest.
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
