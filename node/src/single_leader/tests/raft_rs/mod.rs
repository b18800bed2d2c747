//! Differential testing against raft-rs, TiKV's Raft library.
//!
//! A seed determines a follower's state and a leader's log, with a common prefix. Both
//! implementations then get the same vote requests and appends. They must give the same responses,
//! and end with the same epoch, vote, log and commit index. For example, if the follower's entries
//! have epochs 1, 1, 2 and the leader's 1, 1, 3, both must replace the third entry when the leader
//! sends it.
//!
//! raft-rs differs in two safe ways. It ignores entries below its commit index, so we send none.
//! And it refuses to vote in an epoch whose leader it knows, although figure 2 in the Raft paper
//! allows that; we end the scenario if that happens.

mod members;

use std::time::Duration;

use anyhow::bail;
use raft::StateRole;
use raft::eraftpb::{Entry as TheirEntry, HardState as TheirHardState};
use raft::eraftpb::{Message as TheirMessage, MessageType};
use raft::storage::MemStorage;
use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;

use crate::single_leader::tests::*;
use crate::state::Command;
use crate::testing::long_tests::cases;

const ME: NodeId = NodeId(1);
const OTHERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

/// Each epoch has a fixed leader.
fn leader_of(epoch: u64) -> NodeId {
    OTHERS[(epoch / 2 % 2) as usize]
}

fn claim_of(epoch: u64) -> LeaderId {
    match epoch {
        0 => LeaderId::NONE,
        epoch => LeaderId { epoch, node: leader_of(epoch) },
    }
}

/// Returns the entry ID at `index`. We represent a log as a list of its entries' epochs.
fn id_at(log: &[u64], index: usize) -> EntryId {
    let epoch = index.checked_sub(1).map_or(0, |at| log[at]);
    EntryId { leader_id: claim_of(epoch), index: index as u64 }
}

fn entry_at(log: &[u64], index: usize) -> Entry {
    let change = SharedBytes::new(&Command::Noop.into());
    Entry { id: id_at(log, index), written: WallTime::default(), change }
}

/// The follower's state and the leader's log.
#[derive(Clone, Debug)]
struct InitialState {
    log: Vec<u64>,
    epoch: u64,
    voted_for: Option<NodeId>,
    leaders_log: Vec<u64>,
    leaders_epoch: u64,
}

#[derive(Clone, Debug)]
enum TestRequest {
    Vote {
        from: NodeId,
        epoch: u64,
        last: EntryId,
    },
    /// Sends `count` entries from the leader's log, starting after index `prev`.
    Append {
        prev: usize,
        count: usize,
        committed: usize,
    },
}

/// The response and state that must be equal in both implementations.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ComparedResponse {
    granted: bool,
    /// The index that the response confirms.
    matched: Option<u64>,
    epoch: u64,
    voted_for: Option<NodeId>,
    log: Vec<u64>,
    committed: u64,
}

impl InitialState {
    fn drawn(random: &mut Xoshiro256PlusPlus) -> Self {
        let mut shared = Vec::new();
        let mut epoch = 1;
        for _ in 0..random.random_range(0..5) {
            epoch += random.random_range(0..3);
            shared.push(epoch);
        }
        // After the common prefix the two logs have no epoch in common.
        let mut branch = |first: u64| {
            let (mut log, mut epoch) = (shared.clone(), first);
            for _ in 0..random.random_range(0..4) {
                log.push(epoch);
                epoch += 2 * random.random_range(0..2);
            }
            log
        };
        let (odd, even) = (epoch + 1 + epoch % 2, epoch + 2 - epoch % 2);
        let (log, leaders_log) = (branch(odd), branch(even));
        let last = |log: &[u64]| log.last().copied().unwrap_or(0);
        let leaders_epoch = last(&leaders_log).max(even) + 2 * random.random_range(0..3);
        let voted_for = [None, Some(OTHERS[0]), Some(OTHERS[1])][random.random_range(0..3)];
        InitialState {
            epoch: last(&log).max(1) + random.random_range(0..5),
            voted_for,
            log,
            leaders_log,
            leaders_epoch,
        }
    }

    /// Generates a random message that could arrive now.
    fn told(&self, random: &mut Xoshiro256PlusPlus, now: &ComparedResponse) -> TestRequest {
        if random.random_range(0..2) == 0 {
            let logs = [&now.log, &self.leaders_log];
            let log = logs[random.random_range(0..2)];
            let mut last = id_at(log, random.random_range(0..=log.len()));
            if random.random_range(0..4) == 0 {
                last.index += random.random_range(1..3);
            }
            let epoch = (now.epoch + random.random_range(0..4)).saturating_sub(1);
            let epoch = epoch.max(last.leader_id.epoch).max(1);
            return TestRequest::Vote { from: OTHERS[random.random_range(0..2)], epoch, last };
        }
        let length = self.leaders_log.len();
        let prev = random.random_range((now.committed as usize).min(length)..=length);
        let count = random.random_range(0..=length - prev);
        TestRequest::Append { prev, count, committed: random.random_range(0..=length) }
    }
}

struct OurFollower {
    core: Core,
    now: Now,
}

impl OurFollower {
    fn new(situation: &InitialState, settings: &Settings) -> Self {
        let InitialState { log, epoch, voted_for, .. } = situation;
        let leader_id = id_at(log, log.len()).leader_id;
        let hard = HardState::default().recognize(leader_id).enter(*epoch);
        let hard = voted_for.map_or(hard, |node| hard.vote(*epoch, node));
        let entries = (1..=log.len()).map(|index| WalRecord::Entry(entry_at(log, index)));
        let records = [WalRecord::Disk(DiskIdentity::bootstrapped()), WalRecord::Hard(hard)]
            .into_iter()
            .chain(entries);
        let recovered = RecoveredState::replay(Saved::default(), false, records);
        let recovered = recovered.expect("a situation makes sense");
        let now = Duration::ZERO;
        OurFollower {
            core: Core::new(ME, Some(OTHERS.into()), settings.clone(), recovered, 1, now),
            now,
        }
    }

    fn look(&self, granted: bool, matched: Option<u64>) -> ComparedResponse {
        let core = &self.core;
        ComparedResponse {
            granted,
            matched,
            epoch: core.hard.epoch(),
            voted_for: core.hard.voted_for(),
            log: core.log.after(0).map(|entry| entry.id.leader_id.epoch).collect(),
            committed: core.committed,
        }
    }

    fn hear(&mut self, situation: &InitialState, told: &TestRequest) -> ComparedResponse {
        let (from, message) = match told {
            TestRequest::Vote { from, epoch, last } => {
                (*from, Message::Vote { epoch: *epoch, last: *last })
            }
            TestRequest::Append { prev, count, committed } => {
                let log = &situation.leaders_log;
                let leader_id = claim_of(situation.leaders_epoch);
                let entries = (prev + 1..=prev + count).map(|index| entry_at(log, index));
                let message = Message::Append {
                    leader_id,
                    round: 1,
                    prev: id_at(log, *prev),
                    entries: entries.collect(),
                    committed: *committed as u64,
                    confirmed: RoundId::default(),
                };
                (leader_id.node, message)
            }
        };
        let (mut granted, mut matched) = (false, None);
        let mut inputs = vec![frame(from, message)];
        while let Some(input) = inputs.pop() {
            self.core.step(self.now, input);
            for effect in self.core.finish(self.now) {
                match effect {
                    Action::Persist { token, .. } => inputs.push(Input::Flushed(token)),
                    Action::Send { message: Message::VoteReply { granted: is, .. }, .. } => {
                        granted = is;
                    }
                    Action::Send { message: Message::Matched { upto, .. }, .. } => {
                        matched = Some(upto.index);
                    }
                    _ => {}
                }
            }
        }
        self.look(granted, matched)
    }
}

struct RaftRsFollower(raft::Raft<MemStorage>);

impl RaftRsFollower {
    fn new(situation: &InitialState) -> Self {
        let InitialState { log, epoch, voted_for, .. } = situation;
        let storage = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        let hard = TheirHardState {
            term: *epoch,
            vote: voted_for.map_or(0, |node| node.0.into()),
            ..TheirHardState::default()
        };
        storage.wl().set_hardstate(hard);
        let entries: Vec<TheirEntry> =
            (1..=log.len()).map(|index| their_entry(log, index)).collect();
        storage.wl().append(&entries).expect("a situation makes sense");
        let config = raft::Config::new(ME.0.into());
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raft = raft::Raft::new(&config, storage, &logger);
        RaftRsFollower(raft.expect("a situation makes sense"))
    }

    fn hear(&mut self, situation: &InitialState, told: &TestRequest) -> ComparedResponse {
        let mut message = TheirMessage { to: ME.0.into(), ..TheirMessage::default() };
        match told {
            TestRequest::Vote { from, epoch, last } => {
                message.set_msg_type(MessageType::MsgRequestVote);
                (message.from, message.term) = (from.0.into(), *epoch);
                (message.index, message.log_term) = (last.index, last.leader_id.epoch);
            }
            TestRequest::Append { prev, count, committed } => {
                let log = &situation.leaders_log;
                message.set_msg_type(MessageType::MsgAppend);
                let epoch = situation.leaders_epoch;
                (message.from, message.term) = (leader_of(epoch).0.into(), epoch);
                let prev_id = id_at(log, *prev);
                (message.index, message.log_term) = (prev_id.index, prev_id.leader_id.epoch);
                message.commit = *committed as u64;
                let entries = (prev + 1..=prev + count).map(|index| their_entry(log, index));
                message.set_entries(entries.collect::<Vec<_>>().into());
            }
        }
        self.0.step(message).expect("a message from a member");
        assert_eq!(self.0.state, StateRole::Follower);
        let (mut granted, mut matched) = (false, None);
        for answer in std::mem::take(&mut self.0.msgs) {
            match answer.get_msg_type() {
                MessageType::MsgRequestVoteResponse => granted = !answer.reject,
                MessageType::MsgAppendResponse if !answer.reject => matched = Some(answer.index),
                _ => {}
            }
        }
        ComparedResponse {
            granted,
            matched,
            epoch: self.0.term,
            voted_for: (self.0.vote != 0).then(|| NodeId(self.0.vote as u16)),
            log: self.0.raft_log.all_entries().iter().map(|entry| entry.term).collect(),
            committed: self.0.raft_log.committed,
        }
    }
}

fn their_entry(log: &[u64], index: usize) -> TheirEntry {
    TheirEntry { term: log[index - 1], index: index as u64, ..TheirEntry::default() }
}

/// Counts that show that the comparison was not vacuous.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    granted: u32,
    refused: u32,
    matched: u32,
    mismatched: u32,
    cut: u32,
    /// Votes that only raft-rs refuses.
    stricter: u32,
}

/// Runs one random scenario in our core and in raft-rs.
fn compare(seed: u64, settings: &Settings, tally: &mut Tally) -> anyhow::Result<()> {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let situation = InitialState::drawn(&mut random);
    let (mut ours, mut theirs) =
        (OurFollower::new(&situation, settings), RaftRsFollower::new(&situation));
    let mut now = ours.look(false, None);
    let mut explanation = Vec::new();
    for _ in 0..random.random_range(1..6) {
        let told = situation.told(&mut random, &now);
        explanation.push(told.clone());
        let leader_is_heard = theirs.0.leader_id != 0;
        let (our, their) = (ours.hear(&situation, &told), theirs.hear(&situation, &told));
        if our != their {
            let knows_leader = leader_is_heard && now.epoch == our.epoch;
            let late = ComparedResponse { granted: false, voted_for: None, ..our.clone() };
            if our.granted && now.voted_for.is_none() && knows_leader && their == late {
                tally.stricter += 1;
                return Ok(());
            }
            bail!(
                "seed {seed}: {situation:?}, told {explanation:?}\n  before {now:?}\n  this core {our:?}\n  \
                 raft-rs   {their:?}"
            );
        }
        match (&told, our.matched) {
            (TestRequest::Vote { .. }, _) if our.granted => tally.granted += 1,
            (TestRequest::Vote { .. }, _) => tally.refused += 1,
            (TestRequest::Append { .. }, Some(_)) => tally.matched += 1,
            (TestRequest::Append { .. }, None) => tally.mismatched += 1,
        }
        tally.cut += u32::from(!our.log.starts_with(&now.log));
        now = our;
    }
    Ok(())
}

const SITUATIONS: u64 = 5000;

fn raft_with(bugs: Bugs) -> Settings {
    Settings { bugs, ..Settings::profile("raft").expect("it exists") }
}

#[test]
fn raft_rs_votes_appends_and_truncates_like_this_core() {
    let (settings, mut tally) = (raft_with(Bugs::NONE), Tally::default());
    for seed in 0..cases(SITUATIONS) {
        if let Err(difference) = compare(seed, &settings, &mut tally) {
            panic!("{difference}");
        }
    }
    let Tally { granted, refused, matched, mismatched, cut, stricter } = tally;
    let seldom = [granted, refused, matched, mismatched, cut].into_iter().min();
    assert!(seldom.is_some_and(|least| u64::from(least) > cases(300)), "{tally:?}");
    assert!(stricter * 5 < granted, "{tally:?}");
}

#[test]
fn raft_rs_differs_from_a_core_with_a_seeded_bug() {
    for bug in [
        Bug::VoteTwice,
        Bug::LongerLogWins,
        Bug::AcceptLowerEpoch,
        Bug::TruncateWithoutConflict,
        Bug::CommitUnmatched,
    ] {
        let settings = raft_with(Bugs::NONE.with(bug));
        let differs = |seed| compare(seed, &settings, &mut Tally::default()).is_err();
        assert!((0..SITUATIONS).any(differs), "{bug:?} makes no difference");
    }
}
