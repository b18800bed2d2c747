//! The leader's state and timers, and how requests enter the log.
//!
//! For example, `propose` appends a client's put to the log. When the batch ends, we send the entry
//! to the followers (`replicate.rs`) and to our own disk. Once enough nodes confirm it, `commit.rs`
//! applies it and responds to the client.
//!
//! A [`Leader`] lives for one epoch. Its methods can't change the node's role, so to step down they
//! tell their caller.

mod chain;
mod commit;
mod lock_timers;
mod membership;
mod progress;
mod reads;
mod replicate;
mod writes;

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use commit::acknowledgement;
pub(crate) use progress::Progress;
pub(crate) use replicate::CHUNK_BYTES;

use super::action::Event;
use super::context::Context;
use super::log::{Entry, SharedBytes};
use super::routing::Caller;
use crate::request::{Failure, FailureKind, Request, RoleName, Source};
use crate::settings::{Bug, Demote, Level, LogFormat};
use crate::state::{ApplyContext, Change, Command};
use crate::types::{EntryId, LeaderId, NodeId, Now};
use lock_timers::LockTimers;
use reads::WaitingReads;
use writes::WaitingWrites;

/// How often we drop requests whose clients have timed out.
const EXPIRE_EVERY: Duration = Duration::from_millis(100);

/// We implement `demote=never` as an ordinary timer with this delay.
const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) id: LeaderId,
    /// Reads wait until this index is committed. It is our own first entry or, without
    /// `commit-own-epoch`, the last entry from earlier leaders.
    epoch_start: u64,
    /// The replication progress for every other member.
    followers: BTreeMap<NodeId, Progress>,
    pub(crate) reads: WaitingReads,
    writes: WaitingWrites,
    locks: LockTimers,

    /// The latest heartbeat round's number.
    pub(crate) round: u64,
    /// A round that is waiting for a majority, and when it started. Responses to later rounds
    /// confirm it too.
    unconfirmed_round: Option<(u64, Now)>,
    /// When the last majority-confirmed round started. No other leader existed at that time.
    confirmed_at: Option<Now>,

    /// Writes up to this index may be acknowledged.
    acknowledged: u64,
    /// The commit index in the last heartbeat.
    announced_commit: u64,
    /// The last index that we asked our own disk to sync.
    sync_requested: u64,
    /// When the semi-sync timeout started. Progress resets it, and time during which this process
    /// was paused doesn't count.
    waiting_since: Option<Now>,
    /// Whether semi-synchronous replication has fallen back to asynchronous.
    degraded: bool,

    heartbeat_at: Now,
    arrange_chain_at: Now,
    expire_at: Now,
    /// When to step down, if we heard from a later leader and `demote` delays stepping down.
    demote_at: Option<Now>,
}

/// Why a leader must give up its role.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StepDown {
    LaterLeader,
    NoMajority,
}

impl StepDown {
    /// Returns the words for the log line that begins with the node's name.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            StepDown::LaterLeader => "steps down for a later leader",
            StepDown::NoMajority => "has lost contact with a majority",
        }
    }
}

impl Leader {
    /// Takes over as leader `id`, and records that in the hard state.
    pub(crate) fn new(cx: &mut Context, id: LeaderId) -> Self {
        // Applies the committed entries or, with `promote-by=applied`, drops all unapplied entries.
        cx.prepare_log_for_leading(id);
        cx.write_hard(cx.hard.recognize(id));
        cx.counters.elections_won += 1;
        cx.report(Event::Leads(id));

        let last = cx.log.last_index();
        let now = cx.now;
        // We assume that each follower has our whole log, until it reports a mismatch.
        let progress = |node| Progress::up_to_date(last + 1, now, cx.membership.is_voter(node));

        Leader {
            id,
            epoch_start: last,
            followers: cx.membership.peers().iter().map(|node| (*node, progress(*node))).collect(),
            reads: WaitingReads::default(),
            writes: WaitingWrites::default(),
            locks: LockTimers::restarted(&cx.state, now),
            round: 0,
            unconfirmed_round: None,
            confirmed_at: None,
            acknowledged: 0,
            announced_commit: 0,
            sync_requested: last,
            waiting_since: None,
            degraded: false,
            heartbeat_at: now,
            arrange_chain_at: now,
            expire_at: now,
            demote_at: None,
        }
    }

    pub(crate) fn start(&mut self, cx: &mut Context) {
        if commit::commits_own_epoch(cx) {
            // Committing this entry commits all earlier ones (Raft paper, section 8).
            self.epoch_start = self.append(cx, &Command::Noop.into()).index;
        }
        self.on_progress(cx);
        self.heartbeat(cx);
    }

    /// Fails all waiting requests. A later leader may still commit the writes.
    pub(crate) fn step_down(self, cx: &mut Context, why: &'static str) {
        cx.report(Event::StepsDown { epoch: self.id.epoch, why });

        let message = "the leader lost its leadership before the request was confirmed";
        let failure = Failure::definite(FailureKind::LeadershipLost, message);
        let definite = cx.has_bug(Bug::DefiniteWhenUnknown);
        for caller in self.writes.into_callers() {
            cx.fail(caller, Failure { definite, ..failure.clone() });
        }
        for caller in self.reads.into_callers() {
            cx.fail(caller, failure.clone());
        }
    }

    /// Whether this leader stays in office despite hearing from a later one.
    pub(crate) fn defies(&mut self, cx: &mut Context, later: LeaderId) -> bool {
        let delay = match cx.settings.demote {
            Demote::OnContact => return false,
            Demote::After(delay) => delay,
            Demote::Never => CENTURY,
        };
        if self.demote_at.is_none() {
            self.demote_at = Some(cx.now + delay);
            cx.report(Event::Outranked { epoch: self.id.epoch, by: later });
        }
        true
    }

    pub(crate) fn is_outranked(&self) -> bool {
        self.demote_at.is_some()
    }

    /// Ends a batch: sends new entries to each follower, and starts one heartbeat round for all the
    /// batch's reads.
    pub(crate) fn finish_batch(&mut self, cx: &mut Context) {
        self.expire_requests(cx.now);

        if self.reads_need_a_round(cx) {
            self.heartbeat(cx);
        }
        // These writes wait for followers to apply them, and followers only learn about a commit
        // from our next message.
        let awaits_apply = cx.settings.level == Level::Applied && self.writes.answer_bytes() > 0;
        if awaits_apply && self.announced_commit < cx.committed {
            self.heartbeat(cx);
        }

        self.replicate(cx);
        self.await_own_disk(cx);

        // The semi-sync timeout runs while any entry is unacknowledged.
        if self.acknowledged < cx.log.last_index() {
            self.waiting_since = Some(self.waiting_since.unwrap_or(cx.now));
        } else {
            self.waiting_since = None;
        }

        self.serve_reads_without_round(cx);
    }

    /// Drops requests whose clients have timed out, at most once per [`EXPIRE_EVERY`].
    fn expire_requests(&mut self, now: Now) {
        if now >= self.expire_at {
            self.expire_at = now + EXPIRE_EVERY;
            self.writes.expire(now);
            self.reads.expire(now);
        }
    }

    /// Arranges for the new entries to count as durable once they are on this node's disk.
    fn await_own_disk(&mut self, cx: &mut Context) {
        let last = cx.log.last();
        if self.sync_requested < last.index {
            self.sync_requested = last.index;
            if cx.mark_durable_after_sync(last) {
                self.on_progress(cx);
            }
        }
    }

    pub(crate) fn next_timer(&self, cx: &Context) -> Now {
        let others = [self.demote_at, self.fallback_at(cx), self.locks.next_expiry()];
        others.into_iter().flatten().fold(self.heartbeat_at, Now::min)
    }

    /// Runs the timers. If the leader must step down, returns the reason as an error.
    pub(crate) fn tick(&mut self, cx: &mut Context) -> Result<(), StepDown> {
        let now = cx.now;
        // We heard from a later leader, and the `demote` delay is over.
        if self.demote_at.is_some_and(|at| now >= at) {
            return Err(StepDown::LaterLeader);
        }

        // A long-overdue heartbeat means that this process was paused. The followers' responses are
        // then still waiting in our sockets, so we must not count the pause against them.
        let grace = 2 * cx.settings.heartbeat;
        let was_paused = now.saturating_sub(self.heartbeat_at) > grace;
        if was_paused {
            self.postpone_fallback(now);
        }
        // Semi-synchronous replication becomes asynchronous if a write has waited too long for followers.
        self.check_fallback(cx);

        // Client locks expire through a log entry, so that all nodes agree on the expiry.
        while let Some(expiry) = self.locks.take_expired(now) {
            self.append(cx, &Command::Lock(expiry).into());
        }

        // The rest is done once per heartbeat.
        if now < self.heartbeat_at {
            return Ok(());
        }
        if was_paused {
            self.excuse_followers(cx, grace);
        }

        if self.has_lost_majority(cx) {
            return Err(StepDown::NoMajority);
        }
        self.shrink_in_sync_set(cx);
        self.heartbeat(cx);
        Ok(())
    }

    /// Extends the semi-sync timeout by the time that this process was paused, from the overdue
    /// heartbeat until `now`.
    fn postpone_fallback(&mut self, now: Now) {
        if let Some(since) = &mut self.waiting_since {
            let pause = now.saturating_sub(self.heartbeat_at.max(*since));
            *since += pause;
        }
    }

    /// Gives the followers `grace` from now before they count as unresponsive or lagging. We do
    /// that by pretending that each one responded and caught up just recently enough.
    fn excuse_followers(&mut self, cx: &Context, grace: Duration) {
        let heard = (cx.now + grace).saturating_sub(cx.settings.election_timeout_max());
        let caught_up = cx.now.saturating_sub(cx.settings.replica_lag.saturating_sub(grace));
        for progress in self.followers.values_mut() {
            progress.excuse_silence(heard, caught_up);
        }
    }

    /// Check-quorum (Raft thesis, section 6.2).
    fn has_lost_majority(&self, cx: &Context) -> bool {
        let since = cx.now.saturating_sub(cx.settings.election_timeout_max());
        let voters = self.followers.values().filter(|progress| progress.counts());
        let heard_followers = voters.filter(|progress| progress.heard() >= since).count();
        let heard = heard_followers + usize::from(cx.membership.is_voter(cx.me));
        cx.settings.majority && heard < cx.membership.majority()
    }

    /// Handles the requests that only a leader can execute.
    pub(crate) fn on_request(&mut self, cx: &mut Context, caller: Caller, request: Request) {
        match request {
            Request::Write(change) => self.propose(cx, caller, change),
            Request::Configure(change) => self.change_members(cx, caller, change),
            Request::Read(query) => self.queue_read(cx, caller, query),
            Request::ReadBounded { query, max_staleness_ms } => {
                self.queue_bounded_read(cx, caller, query, max_staleness_ms);
            }
            Request::ReadLocal(_)
            | Request::ReadAfter { .. }
            | Request::Promote
            | Request::Mergeable(_) => {
                unreachable!("every role executes these")
            }
        }
    }

    /// Appends a client's write. Idempotency keys and fencing tokens are checked when the entry is
    /// applied, so a switch that turns such a check off only removes the key or token from the entry.
    fn propose(&mut self, cx: &mut Context, caller: Caller, mut change: Change) {
        if let Some(why) = cx.overload(self.writes.answer_bytes()) {
            let message = format!("{why}; help: try again later");
            return cx.fail(caller, Failure::definite(FailureKind::Overloaded, message));
        }
        if self.has_too_few_in_sync(cx) {
            let message = "fewer nodes are in sync than min-in-sync requires; help: wait until \
                           more nodes have caught up";
            return cx.fail(caller, Failure::definite(FailureKind::NotEnoughReplicas, message));
        }

        if !cx.settings.idempotency {
            change.key = None;
        }
        if let Command::Resource(write) = &mut change.command
            && !cx.settings.resource_tokens
        {
            write.token = None;
        }
        // Depending on `log-format`, we evaluate a statement such as `set k = now()` here, once for
        // all nodes.
        change.command = in_log_format(cx, change.command);

        let id = self.append(cx, &change);
        // With the seeded bug, we compute a compare-and-set's result now, rather than when its
        // entry is applied.
        if cx.has_bug(Bug::CompareBeforeReplication) {
            cx.answer_early(id, &change);
        }
        self.writes.push(id, caller);
    }

    fn append(&mut self, cx: &mut Context, change: &Change) -> EntryId {
        let id = EntryId { leader_id: self.id, index: cx.log.last_index() + 1 };
        cx.append(Entry { id, written: cx.wall, change: SharedBytes::new(change) });
        if matches!(change.command, Command::Configuration(_)) {
            self.track_members(cx);
        }
        id
    }

    pub(crate) fn followers(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        self.followers.iter().map(|(node, progress)| (*node, progress))
    }

    fn progress(&mut self, node: NodeId) -> &mut Progress {
        self.followers.get_mut(&node).expect("a leader tracks every other member")
    }

    /// The highest value that a majority of voters has reached.
    fn majority_value(&self, cx: &Context, own: u64, value: impl Fn(&Progress) -> u64) -> u64 {
        let own = if cx.membership.is_voter(cx.me) { own } else { 0 };
        let followers = self.followers.values().filter(|progress| progress.counts()).map(value);
        nth_highest(cx.membership.majority(), followers.chain([own]))
    }

    pub(crate) fn source(&self, cx: &Context, index: u64) -> Source {
        let source = cx.source(RoleName::Leader, self.id.epoch, index, self.staleness(cx));
        Source { leader: Some(cx.me), lag_entries: Some(0), ..source }
    }
}

/// Returns the `n`th highest value, counting from 1, or 0 if there are fewer values.
fn nth_highest(n: usize, values: impl Iterator<Item = u64>) -> u64 {
    let mut values: Vec<u64> = values.collect();
    values.sort_unstable_by(|a, b| b.cmp(a));
    values.get(n.saturating_sub(1)).copied().unwrap_or(0)
}

/// Converts a statement as `log-format` requires. Every node evaluates a statement for itself, but
/// a row is evaluated only once, here.
fn in_log_format(cx: &mut Context, command: Command) -> Command {
    let Command::Statement(statement) = command else { return command };
    let as_row = match cx.settings.log_format {
        LogFormat::Statement => false,
        LogFormat::Mixed => !statement.is_deterministic(),
        LogFormat::Row => true,
    };
    if !as_row {
        return Command::Statement(statement);
    }

    let row = statement.row(&mut ApplyContext { now: cx.wall.0, rng: &mut cx.statement_rng });
    Command::Row { statement, row }
}
