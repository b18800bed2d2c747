//! Decides when the leader may serve a read. Implements the switches `reads` and `lease-margin`.
//!
//! A new leader first commits an entry from its own epoch, because until then it doesn't know the
//! commit index. With `reads=leader`, it then serves reads immediately.
//!
//! # Read index (Raft thesis, section 6.4)
//!
//! We serve a read once a majority has responded to a heartbeat round that started after the read
//! arrived. For example, a read that arrives while round 7 is in flight waits for round 8. One
//! round serves all the reads that were waiting when it started.
//!
//! # Lease (Raft thesis, section 6.4.1)
//!
//! After hearing from its leader, or after starting, a follower refuses to vote for
//! `election-timeout`, measured on its own clock. The leader serves reads without a round for
//! `election-timeout` minus `lease-margin`, counted from the *start* of the last round that a
//! majority responded to. A successor needs a vote from that majority, so it can't commit anything
//! during the lease, as long as clock rates differ by less than `election-timeout /
//! (election-timeout - lease-margin)`.
//!
//! We must check the lease against a time taken after the read arrived, so the runtime reads the
//! clock after collecting a batch. A later delay is harmless, because the result was correct at
//! some point during the client's call. The lease is unsafe if the clock stands still, as in a
//! frozen virtual machine. The cost is that no node can take over until the lease expires, even
//! after a crash.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Leader, Progress};
use crate::request::{FailureKind, Outcome};
use crate::settings::{Bug, Reads};
use crate::single_leader::backpressure::WAITING_MAX;
use crate::single_leader::context::Context;
use crate::single_leader::routing::Caller;
use crate::state::Query;
use crate::types::Now;

#[derive(Debug, Default)]
pub(crate) struct WaitingReads {
    /// Reads for which no round has started yet.
    queued: Vec<(Caller, Query)>,
    /// Reads that are waiting for a majority, grouped by round.
    confirming: VecDeque<(u64, Vec<(Caller, Query)>)>,
}

impl WaitingReads {
    pub(crate) fn len(&self) -> usize {
        self.queued.len() + self.confirming.iter().map(|(_, reads)| reads.len()).sum::<usize>()
    }

    /// Forgets the reads whose clients have timed out.
    pub(crate) fn expire(&mut self, now: Now) {
        self.queued.retain(|(caller, _)| caller.deadline > now);
        self.confirming.retain_mut(|(_, reads)| {
            reads.retain(|(caller, _)| caller.deadline > now);
            !reads.is_empty()
        });
    }

    pub(crate) fn into_callers(self) -> impl Iterator<Item = Caller> {
        let confirming = self.confirming.into_iter().flat_map(|(_, reads)| reads);
        confirming.chain(self.queued).map(|(caller, _)| caller)
    }
}

impl Leader {
    pub(super) fn queue_read(&mut self, cx: &mut Context, caller: Caller, query: Query) {
        if self.reads.len() >= WAITING_MAX {
            let message = "too many reads wait for other nodes; help: try again later";
            return cx.refuse(caller, FailureKind::Overloaded, message);
        }
        match self.reads.confirming.back_mut() {
            Some((_, started)) if cx.has_bug(Bug::StaleReadIndex) => started.push((caller, query)),
            _ => self.reads.queued.push((caller, query)),
        }
    }

    /// Handles a bounded read when no majority has confirmed this leader within the bound.
    pub(super) fn queue_bounded_read(
        &mut self,
        cx: &mut Context,
        caller: Caller,
        query: Query,
        bound_ms: u64,
    ) {
        match cx.settings.reads {
            Reads::ReadIndex | Reads::Lease => self.queue_read(cx, caller, query),
            Reads::Leader | Reads::Any => {
                let me = cx.me;
                let message =
                    format!("no majority has confirmed {me} as the leader within {bound_ms} ms");
                cx.refuse(caller, FailureKind::TooStale, message);
            }
        }
    }

    /// Whether to start a round now. While one is in flight, we collect new reads for the next.
    pub(super) fn reads_need_a_round(&self, cx: &Context) -> bool {
        self.reads.confirming.is_empty() && self.has_reads_to_confirm(cx)
    }

    fn has_reads_to_confirm(&self, cx: &Context) -> bool {
        !self.reads.queued.is_empty()
            && !self.may_read_without_round(cx)
            && self.knows_commit_index(cx)
    }

    pub(super) fn on_round_started(&mut self, cx: &Context) {
        if self.unconfirmed_round.is_none() {
            self.unconfirmed_round = Some((self.round, cx.now));
            self.followers.values_mut().for_each(Progress::on_round_started);
        }
        if self.has_reads_to_confirm(cx) {
            self.reads.confirming.push_back((self.round, std::mem::take(&mut self.reads.queued)));
        }
    }

    /// Renews the lease and serves the reads for all rounds that a majority has responded to.
    pub(super) fn confirm_rounds(&mut self, cx: &mut Context) {
        if self.unconfirmed_round.is_none() && self.reads.confirming.is_empty() {
            return;
        }
        let confirmed = self.majority_value(cx, self.round, Progress::round);

        if let Some((_, start)) = self.unconfirmed_round.take_if(|(round, _)| *round <= confirmed) {
            self.confirmed_at = Some(start);
            if self.knows_commit_index(cx) {
                self.followers.values_mut().for_each(Progress::on_round_confirmed);
            }
        }

        // A leader applies entries as it commits them, so these reads' read index is already
        // applied.
        let rounds = self.reads.confirming.partition_point(|(round, _)| *round <= confirmed);
        let reads: Vec<_> = self.reads.confirming.drain(..rounds).collect();
        for (caller, query) in reads.into_iter().flat_map(|(_, reads)| reads) {
            self.answer_read(cx, caller, &query);
        }
    }

    pub(super) fn serve_reads_without_round(&mut self, cx: &mut Context) {
        if self.may_read_without_round(cx) && self.knows_commit_index(cx) {
            for (caller, query) in std::mem::take(&mut self.reads.queued) {
                self.answer_read(cx, caller, &query);
            }
        }
    }

    fn may_read_without_round(&self, cx: &Context) -> bool {
        match cx.settings.reads {
            Reads::ReadIndex => false,
            Reads::Lease => self.holds_lease(cx),
            Reads::Leader | Reads::Any => true,
        }
    }

    fn holds_lease(&self, cx: &Context) -> bool {
        let margin = if cx.has_bug(Bug::LeaseWithoutMargin) {
            Duration::ZERO
        } else {
            cx.settings.lease_margin
        };
        let lease = cx.settings.election_timeout.saturating_sub(margin);
        self.last_confirmed(cx).is_some_and(|start| cx.now < start + lease)
    }

    fn knows_commit_index(&self, cx: &Context) -> bool {
        cx.committed >= self.epoch_start || cx.has_bug(Bug::ReadBeforeOwnCommit)
    }

    /// The last time that this node was definitely the only leader.
    fn last_confirmed(&self, cx: &Context) -> Option<Now> {
        let is_sole_voter = cx.membership.majority() == 1 && cx.membership.is_voter(cx.me);
        if is_sole_voter { Some(cx.now) } else { self.confirmed_at }
    }

    /// An upper bound on how stale the state is. Without `majority` or `fencing`, it only accounts
    /// for this leader's writes.
    pub(crate) fn staleness(&self, cx: &Context) -> Option<Duration> {
        if !self.knows_commit_index(cx) {
            return None;
        }
        self.last_confirmed(cx).map(|at| cx.now.saturating_sub(at))
    }

    pub(crate) fn answer_read(&self, cx: &mut Context, caller: Caller, query: &Query) {
        let Some(mut answer) = cx.read_or_refuse(caller, query) else { return };
        if let Query::Lock { name } = query {
            self.locks.add_time_left(name, &mut answer, cx.now);
        }
        let source = self.source(cx, cx.state.applied());
        cx.reply(caller, Outcome::Done { answer, source });
    }
}
