//! Compares our commits, elections and membership changes with raft-rs.
//!
//! raft-rs applies a single-node change when its entry is committed, while our core does so when
//! the entry is appended (Raft thesis, section 4.1). Both are correct. So we let all nodes confirm
//! each change before anything else happens. From then on, both must count confirmations and votes
//! alike.
//!
//! We also avoid two other safe differences: in raft-rs, a new leader may start a change before it
//! has committed an entry of its own, and a removed leader keeps leading.

use std::net::SocketAddr;

use anyhow::{anyhow, bail};
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, EntryType};
use raft::{GetEntriesContext, RawNode};

use super::*;
use crate::settings::Settings;
use crate::testing::long_tests::cases;

/// The number of nodes, both members and non-members.
const NODES: u16 = 6;

#[derive(Clone, Copy, Debug)]
enum Step {
    Write,
    /// A node confirms the leader's log up to an index.
    Confirm {
        from: NodeId,
        upto: u64,
    },
    /// A node is removed, or added as a learner and then promoted.
    Change(NodeId),
    /// The leader hears of a later epoch and campaigns again.
    Stand,
    Vote(NodeId),
}

/// The state that must be equal in both implementations.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ComparedState {
    leads: bool,
    epoch: u64,
    last: u64,
    committed: u64,
    voters: Vec<u64>,
}

struct OurNode {
    core: Core,
    now: Now,
    requests: RequestId,
    /// The last request's outcome.
    outcome: Option<Outcome>,
}

impl OurNode {
    fn new(founders: u16, settings: &Settings) -> Self {
        let others = (2..=founders).map(NodeId).collect();
        let core = Core::new(
            ME,
            Some(others),
            settings.clone(),
            RecoveredState::bootstrapped(),
            1,
            Now::ZERO,
        );
        OurNode { core, now: Now::ZERO, requests: 0, outcome: None }
    }

    fn feed(&mut self, input: Input) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            self.core.step(self.now, input);
            for effect in self.core.finish(self.now) {
                match effect {
                    Action::Persist { token, .. } => inputs.push(Input::Flushed(token)),
                    Action::Reply { outcome, .. } => self.outcome = Some(outcome),
                    _ => {}
                }
            }
        }
    }

    fn ask(&mut self, request: Request) {
        (self.requests, self.outcome) = (self.requests + 1, None);
        let deadline = self.now + Duration::from_secs(60);
        self.feed(Input::Request { id: self.requests, request, deadline });
    }

    fn write(&mut self) {
        let value = self.requests.to_string().into();
        self.ask(Request::Write(Command::Put { key: "k".into(), value }.into()));
    }

    fn change(&mut self, node: NodeId) {
        let address = SocketAddr::from(([127, 0, 0, 1], node.0));
        let change = match self.core.membership.configuration().member(node) {
            Some(_) => ConfigurationChange::Remove { node },
            None => ConfigurationChange::Add { node, address },
        };
        self.ask(Request::Configure(change));
    }

    /// Whether the last request was refused because a change is in progress.
    fn is_put_off(&self) -> bool {
        matches!(&self.outcome,
            Some(Outcome::Failed(failure)) if failure.kind == FailureKind::ChangeInProgress)
    }

    fn confirm(&mut self, from: NodeId, upto: u64) {
        let Role::Leader(leader) = &self.core.role else { return };
        let upto = self.core.log.id_at(upto).expect("it is in the log");
        let message = Message::Matched { leader_id: leader.id, round: 1, boot_id: 1, upto };
        self.feed(frame(from, message));
    }

    fn stand(&mut self) {
        self.core.observe_epoch(self.core.hard.epoch() + 1);
        self.ask(Request::Promote);
    }

    fn vote(&mut self, from: NodeId) {
        let message = Message::VoteReply { epoch: self.core.hard.epoch(), granted: true };
        self.feed(frame(from, message));
    }

    fn look(&self) -> ComparedState {
        ComparedState {
            leads: matches!(self.core.role, Role::Leader(_)),
            epoch: self.core.hard.epoch(),
            last: self.core.log.last_index(),
            committed: self.core.committed,
            voters: self
                .core
                .membership
                .configuration()
                .voters()
                .map(|node| node.0.into())
                .collect(),
        }
    }
}

/// raft-rs, with an application that persists and applies immediately.
struct RaftRsNode {
    node: RawNode<MemStorage>,
    /// The proposed changes, by index.
    proposed: Vec<(u64, ConfChangeV2)>,
}

impl RaftRsNode {
    fn new(founders: u16) -> Self {
        let voters: Vec<u64> = (1..=u64::from(founders)).collect();
        let storage = MemStorage::new_with_conf_state((voters, vec![]));
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&raft::Config::new(ME.0.into()), storage, &logger);
        RaftRsNode { node: node.expect("it makes sense"), proposed: Vec::new() }
    }

    /// Persists and applies, as the application must after each step.
    fn settle(&mut self) {
        let raft = &mut self.node.raft;
        raft.msgs.clear();
        let unstable = raft.raft_log.unstable_entries().to_vec();
        if let Some(last) = unstable.last() {
            raft.mut_store().wl().append(&unstable).expect("it follows");
            raft.raft_log.stable_entries(last.index, last.term);
            raft.on_persist_entries(last.index, last.term);
        }
        while let Some((_, change)) =
            self.proposed.pop_if(|(at, _)| *at <= self.node.raft.raft_log.committed)
        {
            self.node.apply_conf_change(&change).expect("a simple change");
        }
        let committed = self.node.raft.raft_log.committed;
        self.node.raft.commit_apply(committed);
    }

    fn write(&mut self) {
        self.node.propose(Vec::new(), Vec::new()).expect("it leads");
        self.settle();
    }

    /// Returns whether raft-rs refused the change, in which case it appends an empty entry.
    fn propose(&mut self, node: NodeId, kind: ConfChangeType) -> bool {
        let mut single = ConfChangeSingle { node_id: node.0.into(), ..Default::default() };
        single.set_change_type(kind);
        let change = ConfChangeV2 { changes: vec![single].into(), ..Default::default() };
        assert_eq!(change.enter_joint(), None, "one node at a time is simple");
        self.node.propose_conf_change(Vec::new(), change.clone()).expect("it leads");
        let at = self.node.raft.raft_log.last_index();
        let entry =
            self.node.raft.raft_log.slice(at, at + 1, None, GetEntriesContext::empty(false));
        let put_off = entry.expect("it was appended")[0].get_entry_type() == EntryType::EntryNormal;
        if !put_off {
            self.proposed.push((at, change));
        }
        self.settle();
        put_off
    }

    fn confirm(&mut self, from: NodeId, upto: u64) {
        self.tell(from, MessageType::MsgAppendResponse, self.node.raft.term, upto);
    }

    fn stand(&mut self) {
        let mut refusal = TheirMessage { from: 2, to: ME.0.into(), ..Default::default() };
        refusal.set_msg_type(MessageType::MsgRequestVoteResponse);
        (refusal.term, refusal.reject) = (self.node.raft.term + 1, true);
        self.node.raft.step(refusal).expect("it is heard");
        self.node.campaign().expect("it may");
        self.settle();
    }

    fn vote(&mut self, from: NodeId) {
        self.tell(from, MessageType::MsgRequestVoteResponse, self.node.raft.term, 0);
    }

    fn tell(&mut self, from: NodeId, kind: MessageType, term: u64, index: u64) {
        let mut message = TheirMessage {
            from: from.0.into(),
            to: ME.0.into(),
            term,
            index,
            ..Default::default()
        };
        message.set_msg_type(kind);
        self.node.raft.step(message).expect("it is heard, or not");
        self.settle();
    }

    fn look(&self) -> ComparedState {
        let raft = &self.node.raft;
        let mut voters: Vec<u64> = raft.prs().conf().voters().ids().iter().collect();
        voters.sort_unstable();
        ComparedState {
            leads: raft.state == StateRole::Leader,
            epoch: raft.term,
            last: raft.raft_log.last_index(),
            committed: raft.raft_log.committed,
            voters,
        }
    }
}

/// Counts that show that the comparison was not vacuous.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    /// Commits that needed more than one confirmation.
    committed: u32,
    elected: u32,
    added: u32,
    removed: u32,
    put_off: u32,
    /// Confirmations and votes from non-voters.
    strangers: u32,
}

struct Pair {
    ours: OurNode,
    theirs: RaftRsNode,
}

impl Pair {
    fn both(&mut self, ours: impl FnOnce(&mut OurNode), theirs: impl FnOnce(&mut RaftRsNode)) {
        ours(&mut self.ours);
        theirs(&mut self.theirs);
    }

    fn confirm_all(&mut self) {
        let last = self.theirs.look().last;
        for from in (2..=NODES).map(NodeId) {
            self.both(|ours| ours.confirm(from, last), |theirs| theirs.confirm(from, last));
        }
    }

    /// Adds or removes a node. Both implementations must refuse a second change in the meantime; it
    /// is an error if only one does.
    fn change(&mut self, node: NodeId, other: NodeId, tally: &mut Tally) -> anyhow::Result<()> {
        self.confirm_all();
        let before = self.ours.core.membership.voters();
        let adds = self.ours.core.membership.configuration().member(node).is_none();
        self.ours.change(node);
        if self.ours.look().last == self.theirs.look().last {
            // Our core refuses the change permanently, for example because no member would be left.
            return Ok(());
        }
        let kind = if adds { ConfChangeType::AddLearnerNode } else { ConfChangeType::RemoveNode };
        if self.theirs.propose(node, kind) {
            bail!("raft-rs puts the change of {node} off");
        }
        // A sole remaining voter commits the removal immediately.
        if adds && before > 1 || before > 2 {
            self.ours.change(other);
            let put_off = self.theirs.propose(other, ConfChangeType::AddLearnerNode);
            if put_off != self.ours.is_put_off() {
                bail!("a second change is put off in one: {put_off} in raft-rs");
            }
            tally.put_off += 1;
            self.ours.write();
        }
        self.confirm_all();
        if adds {
            // Our core promoted the learner by itself; in raft-rs, the application does that.
            if self.theirs.propose(node, ConfChangeType::AddNode) {
                bail!("raft-rs puts the seat of {node} off");
            }
            self.confirm_all();
        }
        if adds {
            tally.added += 1
        } else {
            tally.removed += 1
        }
        Ok(())
    }

    fn step(
        &mut self,
        step: Step,
        random: &mut Xoshiro256PlusPlus,
        tally: &mut Tally,
    ) -> anyhow::Result<()> {
        let before = self.ours.look();
        let is_stranger = |node: NodeId| !before.voters.contains(&node.0.into());
        match step {
            Step::Write => self.both(OurNode::write, RaftRsNode::write),
            Step::Confirm { from, upto } => {
                self.both(|ours| ours.confirm(from, upto), |theirs| theirs.confirm(from, upto));
                tally.strangers += u32::from(is_stranger(from));
                tally.committed += u32::from(self.ours.look().committed > before.committed);
            }
            Step::Change(node) => {
                let other = NodeId(random.random_range(2..=NODES) + NODES);
                self.change(node, other, tally)?;
            }
            Step::Stand => self.both(OurNode::stand, RaftRsNode::stand),
            Step::Vote(from) => {
                self.both(|ours| ours.vote(from), |theirs| theirs.vote(from));
                tally.strangers += u32::from(is_stranger(from));
                tally.elected += u32::from(self.ours.look().leads);
            }
        }
        let (ours, theirs) = (self.ours.look(), self.theirs.look());
        if ours == theirs {
            return Ok(());
        }
        Err(anyhow!("before {before:?}\n  this core {ours:?}\n  raft-rs   {theirs:?}"))
    }
}

/// Runs one random scenario in our core and in raft-rs.
fn compare(seed: u64, settings: &Settings, tally: &mut Tally) -> anyhow::Result<()> {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let founders = random.random_range(1..=5);
    let mut pair =
        Pair { ours: OurNode::new(founders, settings), theirs: RaftRsNode::new(founders) };
    let mut explanation = Vec::new();
    for _ in 0..random.random_range(10..40) {
        let other = NodeId(random.random_range(2..=NODES));
        let ComparedState { leads, last, .. } = pair.ours.look();
        let step = match random.random_range(0..10) {
            _ if !leads => match explanation.last() {
                Some(Step::Stand | Step::Vote(_)) if random.random_range(0..8) > 0 => {
                    Step::Vote(other)
                }
                _ => Step::Stand,
            },
            0..3 => Step::Write,
            3..8 => Step::Confirm { from: other, upto: random.random_range(1..=last) },
            8 => Step::Change(other),
            _ => Step::Stand,
        };
        explanation.push(step);
        pair.step(step, &mut random, tally)
            .map_err(|why| anyhow!("seed {seed}: {founders} founders, {explanation:?}\n  {why}"))?;
    }
    Ok(())
}

#[test]
fn raft_rs_counts_the_same_confirmations_and_votes_while_members_change() {
    let (settings, mut tally) = (raft_with(Bugs::NONE), Tally::default());
    for seed in 0..cases(SITUATIONS) {
        if let Err(difference) = compare(seed, &settings, &mut tally) {
            panic!("{difference}");
        }
    }
    let Tally { committed, elected, added, removed, put_off, strangers } = tally;
    let seldom = [committed, elected, added, removed, put_off, strangers].into_iter().min();
    assert!(seldom.is_some_and(|least| u64::from(least) > cases(300)), "{tally:?}");
}

#[test]
fn raft_rs_differs_from_a_core_that_counts_wrongly() {
    for bug in [
        Bug::ElectByHalf,
        Bug::AcknowledgeBeforeReplication,
        Bug::CommitOlderEpoch,
        Bug::ChangeTwiceAtOnce,
    ] {
        let settings = raft_with(Bugs::NONE.with(bug));
        let differs = |seed| compare(seed, &settings, &mut Tally::default()).is_err();
        assert!((0..SITUATIONS).any(differs), "{bug:?} makes no difference");
    }
}
