//! The state that a node keeps across role changes, and its outputs.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;

use super::action::{Action, Computed, Event};
use super::backpressure::Limits;
use super::barrier::{AfterSync, Barrier};
use super::follower::{ChainPosition, Freshness};
use super::hard_state::HardState;
use super::invariants::Invariants;
use super::log::{DelayedApply, Log, RecoveredState, Snapshots, WalRecord};
use super::membership::{DiskStatus, Membership};
use super::message::Message;
use super::status::Counters;
use crate::replica::Job;
use crate::settings::{Bug, Settings};
use crate::state::{Answer, State};
use crate::storage::wal::Token;
use crate::types::{EntryId, LeaderId, NodeId, Now, WallTime};

#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) me: NodeId,
    /// Different after every restart.
    pub(crate) boot_id: u64,
    pub(crate) settings: Settings,
    pub(crate) invariants: Invariants,
    pub(crate) limits: Limits,
    pub(crate) now: Now,
    pub(crate) started_at: Now,
    pub(crate) wall: WallTime,
    /// Randomness for timeouts and identifiers.
    pub(crate) rng: Xoshiro256PlusPlus,
    /// Randomness for `rand()` and `uuid()`. It is separate, so that statements don't affect
    /// timeouts.
    pub(crate) statement_rng: Xoshiro256PlusPlus,

    pub(crate) hard: HardState,
    /// The batch in which the hard state was last written.
    pub(crate) hard_token: Token,
    pub(crate) membership: Membership,
    pub(crate) disk: DiskStatus,
    pub(crate) log: Log,
    pub(crate) durable: u64,
    pub(crate) committed: u64,
    pub(crate) delayed: DelayedApply,
    pub(crate) state: State,
    pub(crate) snapshots: Snapshots,
    pub(crate) chain: ChainPosition,
    pub(crate) freshness: Freshness,
    /// The premature responses that [`Bug::CompareBeforeReplication`] computes.
    pub(crate) early_answers: BTreeMap<EntryId, Answer>,

    pub(crate) barrier: Barrier,
    pub(crate) actions: Vec<Action>,
    pub(crate) jobs: Jobs,
    /// How many bytes of list results we built in this batch.
    pub(crate) listed: usize,
    pub(crate) counters: Counters,
}

/// Jobs running on other threads, each with the cell where it leaves its result.
#[derive(Debug, Default)]
pub(crate) struct Jobs {
    next: u64,
    running: BTreeMap<u64, Arc<OnceLock<Computed>>>,
}

impl Context {
    /// Builds a node's state at startup. Only the entries in the snapshot are known to be
    /// committed.
    pub(crate) fn new(
        me: NodeId,
        initial_peers: Option<Vec<NodeId>>,
        settings: Settings,
        recovered: RecoveredState,
        seed: u64,
        now: Now,
    ) -> Self {
        let mut cx = Context {
            me,
            boot_id: seed,
            // `reload_configuration` below replaces this, once the number of voters is known.
            invariants: Invariants::promised_by(&settings, 0),
            settings,
            limits: Limits::default(),
            now,
            started_at: now,
            wall: WallTime::default(),
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            statement_rng: Xoshiro256PlusPlus::seed_from_u64(seed.rotate_left(32)),
            hard: recovered.hard,
            hard_token: Token::default(),
            membership: Membership::initial(me, initial_peers),
            disk: DiskStatus::default(),
            durable: recovered.log.last_index(),
            log: recovered.log,
            committed: recovered.snapshot.last.index,
            delayed: DelayedApply::default(),
            state: recovered.snapshot.state.clone(),
            snapshots: Snapshots::new(recovered.snapshot),
            chain: ChainPosition::unknown(LeaderId::NONE),
            freshness: Freshness::default(),
            early_answers: BTreeMap::new(),
            barrier: Barrier::default(),
            actions: Vec::new(),
            jobs: Jobs::default(),
            listed: 0,
            counters: Counters::default(),
        };

        // The log on disk ends before the snapshot, so we must reset it before appending anything.
        if recovered.needs_reset {
            cx.barrier.write(WalRecord::Reset(cx.log.base()));
        }
        cx.reload_configuration();
        cx
    }

    /// Submits the batch's records to the disk, and returns all its actions.
    pub(crate) fn finish_batch(&mut self) -> Vec<Action> {
        self.maybe_snapshot();
        self.log.free_some();
        self.check_positions();

        if let Some((records, token)) = self.barrier.submit() {
            self.actions.push(Action::Persist { records, token });
        }
        // This must follow the batch above, which repeats the records that have to survive.
        if let Some(upto) = self.snapshots.purge.take() {
            self.actions.push(Action::Purge { upto });
        }

        self.listed = 0;
        std::mem::take(&mut self.actions)
    }

    pub(crate) fn has_bug(&self, bug: Bug) -> bool {
        self.settings.bugs.has(bug)
    }

    /// Adopts a new [`HardState`], and writes it to the log.
    pub(crate) fn write_hard(&mut self, hard: HardState) {
        if hard != self.hard {
            self.check_vote(&hard);
            self.hard = hard;
            self.barrier.write(WalRecord::Hard(self.durable_hard()));
            self.hard_token = self.barrier.newest();
        }
    }

    /// The hard state as we write it to disk. With `durable-vote=off` or the seeded bug, we leave
    /// out the votes, so a node can vote twice in one epoch after a crash.
    pub(crate) fn durable_hard(&self) -> HardState {
        let keeps_votes = self.settings.durable_vote && !self.has_bug(Bug::VoteNotPersisted);
        if keeps_votes { self.hard } else { self.hard.without_votes() }
    }

    /// Holds an action until everything written so far is on disk. Returns the action if it can run
    /// now.
    pub(crate) fn hold(&mut self, action: AfterSync) -> Option<AfterSync> {
        if self.has_bug(Bug::AcknowledgeBeforeFsync) && action.confirms_entries() {
            return Some(action);
        }
        self.barrier.hold(action)
    }

    /// Marks the log as durable up to entry `id`, once that entry is synced. Returns true if that
    /// happened immediately.
    pub(crate) fn mark_durable_after_sync(&mut self, id: EntryId) -> bool {
        self.hold(AfterSync::Durable(id)).is_some() && self.mark_durable(id)
    }

    /// Returns false if the entry was truncated on its way to the disk.
    pub(crate) fn mark_durable(&mut self, id: EntryId) -> bool {
        let is_in_log = self.log.contains(id);
        if is_in_log {
            self.durable = self.durable.max(id.index);
        }
        is_in_log
    }

    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        let message = self.disk.tag(message);
        self.actions.push(Action::Send { to, message });
    }

    pub(crate) fn send_after_sync(&mut self, to: NodeId, message: Message) {
        if let Some(AfterSync::Send(to, message)) = self.hold(AfterSync::Send(to, message)) {
            self.send(to, message);
        }
    }

    /// Sends a message and counts it as election traffic.
    pub(crate) fn send_for_election(&mut self, to: NodeId, message: Message) {
        self.counters.election_messages += 1;
        self.send(to, message);
    }

    pub(crate) fn report(&mut self, event: Event) {
        self.actions.push(Action::Report(event));
    }

    /// Runs a job in another thread. Its result arrives with `Input::Computed`.
    pub(crate) fn compute(&mut self, work: impl Fn() -> Computed + Send + Sync + 'static) {
        let number = self.jobs.next;
        self.jobs.next += 1;

        let result = Arc::new(OnceLock::new());
        self.jobs.running.insert(number, Arc::clone(&result));
        let job = Job::new(move || drop(result.set(work())));
        self.actions.push(Action::Compute { number: Some(number), job });
    }

    pub(crate) fn take_computed(&mut self, number: u64) -> Option<Computed> {
        self.jobs.running.remove(&number)?.get().cloned()
    }

    /// Drops a value on another thread, because freeing a large state is slow.
    pub(crate) fn free(&mut self, value: impl Any + Send + Sync) {
        let job = Job::new(move || {
            let _captured = &value;
        });
        self.actions.push(Action::Compute { number: None, job });
    }
}
