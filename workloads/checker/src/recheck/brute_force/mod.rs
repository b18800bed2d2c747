//! The second checker, which tries every order of the few operations in a minimal history.
//!
//! It has its own parser, and shares only the operation types with the other checkers, so a wrong
//! proof would take two wrong programs. Its model is a map from keys to values, lists, queues and
//! locks. For example, if `write 1`, `write 2` and `read 1` run one after another, real time allows
//! only one order, and the read is wrong in that order.
//!
//! - An acknowledged operation takes effect at one instant between its two lines in the file.
//! - An operation with an unknown outcome may take effect at any time after its invocation, or
//!   never.
//! - A failed operation has no effect, but a compare-and-set that failed with `mismatch` must find
//!   a different value than it expected.
//! - A read with a staleness bound may take effect that much before its invocation.
//! - Local reads are not ordered, but final local reads from different nodes must agree.

mod error;
pub(crate) mod eventual;
pub mod levels;
mod unordered;

pub use error::NoOpinion;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::rc::Rc;

use rustc_hash::FxHashSet;
use serde::Deserialize;
use splitbrain_history::operation::{
    ClientId, Condition, Consistency, Key, NodeId, Op, Outcome, Reason, Reply, RequestKey, Step,
    StepReply, Token, Transaction, Value,
};

/// The largest history that we try. An operation set must fit in one machine word, and the number
/// of orders gets too large long before that.
pub const OPERATIONS_MAX: usize = 64;

/// The most states we visit. This is about a second of work.
const STATES_MAX: u64 = 50_000;

/// The result of trying every order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BruteForceResult {
    /// Whether some order explains every response.
    pub possible: bool,
    /// The number of steps tried, over all orders.
    pub orders_tried: u64,
    /// The number of operations in the file.
    pub operations: usize,
}

/// Judges a history file that holds an excerpt from a longer history.
///
/// Omitted operations do not affect registers, sets and lists, because every value has one write.
/// But they may have incremented a counter at any time, so we only require counters to grow.
///
/// # Errors
///
/// Fails if the result is unknown: the file is not a complete history, has more than
/// [`OPERATIONS_MAX`] operations, or needs too many states.
pub fn judge_file(contents: &str) -> Result<BruteForceResult, NoOpinion> {
    judge(contents, true)
}

/// Like [`judge_file`], but for a history with nothing omitted.
pub fn judge_whole_file(contents: &str) -> Result<BruteForceResult, NoOpinion> {
    judge(contents, false)
}

fn judge(contents: &str, is_part: bool) -> Result<BruteForceResult, NoOpinion> {
    let operations = parse(contents)?;
    let header = contents.lines().next().unwrap_or_default();
    match unordered::judge(header, &operations, is_part) {
        Some(judged) => judged,
        None => judge_parsed(operations, is_part),
    }
}

/// Judges parsed operations. The random tests call this directly, because writing and parsing a
/// file would dominate their time.
pub fn judge_parsed(
    operations: Vec<ParsedOperation>,
    is_part: bool,
) -> Result<BruteForceResult, NoOpinion> {
    let count = operations.len();
    if count > OPERATIONS_MAX {
        return Err(NoOpinion::TooManyOperations { limit: OPERATIONS_MAX, count });
    }
    if nodes_differ(&operations) {
        return Ok(BruteForceResult { possible: false, orders_tried: 0, operations: count });
    }

    let ordered: Vec<ParsedOperation> = operations
        .into_iter()
        .filter(|operation| !is_local(&operation.op) && !operation.has_failed())
        .collect();

    let mut search = Search::new(&ordered, is_part);
    let possible = search.extend(0, &StoreState::default())?;
    Ok(BruteForceResult { possible, orders_tried: search.tried, operations: count })
}

/// An operation parsed from a file. `began` and `ended` are line numbers.
pub struct ParsedOperation {
    pub client: ClientId,
    pub op: Op,
    pub node: Option<NodeId>,
    pub is_final: bool,
    pub began: usize,
    /// The clock time in microseconds, for locks and staleness bounds.
    pub began_at: u64,
    /// The completion's line number; `None` if the operation is still open at the end.
    pub ended: Option<usize>,
    pub ended_at: u64,
    pub outcome: Option<Outcome>,
}

impl ParsedOperation {
    /// Returns the reply, if the operation was acknowledged.
    fn reply(&self) -> Option<&Reply> {
        match &self.outcome {
            Some(Outcome::Ok(reply)) => Some(reply),
            _ => None,
        }
    }

    /// If this read has a staleness bound, moves its invocation back to the first line within the
    /// bound. `times` holds each line's clock time.
    fn look_back(&mut self, times: &[u64]) {
        let Op::Read { consistency: Consistency::Bounded(ms), .. } = self.op else { return };
        let since = self.began_at.saturating_sub(u64::from(ms) * 1000);
        let early = (1..self.began).find(|line| times[*line] >= since);
        self.began = early.unwrap_or(self.began);
    }

    /// Returns whether this is a compare-and-set that failed without reporting what it saw.
    fn is_mismatch(&self) -> bool {
        matches!(self.op, Op::CompareAndSet { .. })
            && matches!(&self.outcome, Some(Outcome::Fail(reason)) if &*reason.0 == "mismatch")
    }

    /// Returns whether every legal order must include this operation.
    fn is_certain(&self) -> bool {
        self.reply().is_some() || self.is_mismatch()
    }

    /// Returns whether the operation failed in a way that says nothing about the state.
    fn has_failed(&self) -> bool {
        matches!(self.outcome, Some(Outcome::Fail(_))) && !self.is_mismatch()
    }

    /// Returns whether this operation was acknowledged before `other` was sent.
    fn precedes(&self, other: &ParsedOperation) -> bool {
        self.reply().is_some() && self.ended.is_some_and(|ended| ended < other.began)
    }

    /// Returns whether the operation's reply is `expected`, or it has no reply.
    fn allows_reply(&self, expected: &Reply) -> bool {
        self.reply().is_none_or(|reply| reply == expected)
    }
}

/// A copy-on-write map.
type Shared<T> = Rc<BTreeMap<Key, T>>;

/// The store's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct StoreState {
    values: Shared<Value>,
    lists: Shared<Vec<Value>>,
    queues: Shared<VecDeque<Value>>,
    /// The idempotency keys of the requests that were already applied.
    done: Rc<BTreeSet<RequestKey>>,
    locks: Shared<Lease>,
    /// For each lock, the highest token that we know was granted.
    granted: Shared<Token>,
    /// The highest token that each resource has seen.
    guarded: Shared<Token>,
    /// The clock time at which the last lock operation took effect. We pick the earliest time that
    /// the order allows, since a later time never helps.
    now: u64,
}

/// A lock that is held.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Lease {
    holder: ClientId,
    /// The lease's token; `None` until a response reveals it.
    token: Option<Token>,
    ttl: u64,
    /// The earliest time at which the lease can expire.
    until: u64,
    /// Tokens that responses ruled out while `token` was unknown.
    others: BTreeSet<Token>,
}

impl Lease {
    /// Restarts the time to live, which counts from when the request was `sent`.
    fn renew(&mut self, sent: u64) {
        self.until = self.until.max(sent.saturating_add(self.ttl));
    }
}

/// A depth-first search for a legal order. Operation sets are bit sets, with one bit per index.
struct Search<'o> {
    operations: &'o [ParsedOperation],
    /// For each operation, whether the order must include it.
    certain: Vec<bool>,
    /// For each operation, whether it is on a counter that omitted operations may have incremented.
    growing: Vec<bool>,
    visited: FxHashSet<(u64, StoreState)>,
    tried: u64,
}

/// Returns whether an operation set contains the operation at `index`.
fn contains(set: u64, index: usize) -> bool {
    set & (1 << index) != 0
}

impl<'o> Search<'o> {
    fn new(operations: &'o [ParsedOperation], is_part: bool) -> Self {
        let increments =
            operations.iter().filter(|operation| matches!(operation.op, Op::Increment { .. }));
        let counters: BTreeSet<&Key> = increments.map(|operation| operation.op.key()).collect();
        let is_growing =
            |operation: &ParsedOperation| is_part && counters.contains(operation.op.key());

        Search {
            operations,
            certain: operations.iter().map(ParsedOperation::is_certain).collect(),
            growing: operations.iter().map(is_growing).collect(),
            visited: FxHashSet::default(),
            tried: 0,
        }
    }

    /// Returns the operations that the order must include and that are not in `done`.
    fn remaining_certain(&self, done: u64) -> impl Iterator<Item = &ParsedOperation> {
        let remaining = (0..self.operations.len()).filter(move |index| !contains(done, *index));
        remaining
            .filter(move |index| self.certain[*index])
            .map(move |index| &self.operations[index])
    }

    /// Returns whether the operations in the bit set `done`, which led to `state`, can be extended
    /// to an order that explains every response. The order must include the *certain* operations,
    /// which are known to have taken effect, and may include the others. Fails if the search needs
    /// too many states.
    fn extend(&mut self, done: u64, state: &StoreState) -> Result<bool, NoOpinion> {
        // The next operation must have begun before the first remaining certain operation ended. If
        // no certain operation remains, the order is complete.
        let deadline = self.remaining_certain(done).filter_map(|operation| operation.ended).min();
        let Some(deadline) = deadline else { return Ok(true) };

        // If we visited this point before, it failed, because a success ends the search.
        let is_new = self.visited.insert((done, state.clone()));
        if !is_new {
            return Ok(false);
        }
        if self.visited.len() as u64 > STATES_MAX {
            return Err(NoOpinion::OverLimit { limit: STATES_MAX, what: "states" });
        }

        // The next event is either a lock expiring, or an operation.
        if self.extend_by_expiry(done, state)? {
            return Ok(true);
        }

        let operations = self.operations;
        for (index, operation) in operations.iter().enumerate() {
            if contains(done, index) || operation.began > deadline {
                continue;
            }

            self.tried += 1;
            let mut next = state.clone();
            // If the history is an excerpt, omitted operations may have incremented a counter. We
            // then don't know its exact value, so we only require it to grow.
            let fits = if self.growing[index] {
                grow(operation, &mut next)
            } else {
                apply(operation, &mut next)
            };
            if fits && self.extend(done | (1 << index), &next)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether a full order exists if a held lock expires now.
    fn extend_by_expiry(&mut self, done: u64, state: &StoreState) -> Result<bool, NoOpinion> {
        if state.locks.is_empty() {
            return Ok(false);
        }

        // An expiry cannot precede an operation that ended before the lease could run out.
        let first_end = self.remaining_certain(done).map(|operation| operation.ended_at).min();
        let deadline = first_end.unwrap_or(u64::MAX);

        for (key, lease) in state.locks.iter().filter(|(_, lease)| lease.until <= deadline) {
            self.tried += 1;
            let mut next = state.clone();
            next.now = next.now.max(lease.until);
            Rc::make_mut(&mut next.locks).remove(key);
            if self.extend(done, &next)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Applies a lock operation or a fenced write, and returns whether its reply is correct. Returns
/// `None` for other operations.
fn apply_to_lock(operation: &ParsedOperation, state: &mut StoreState) -> Option<bool> {
    // A lock operation takes effect at a clock time between its invocation and its completion.
    // `state.now` is the earliest clock time that the order so far allows.
    if matches!(operation.op, Op::Acquire { .. } | Op::Renew { .. } | Op::Release { .. }) {
        state.now = state.now.max(operation.began_at);
        let is_answered = operation.ended.is_some() && operation.is_certain();
        if is_answered && state.now > operation.ended_at {
            return Some(false);
        }
    }

    // The store chooses a lease's token, so the model only learns it once a response reveals it.
    // Until then, the recorded reply to a renewal or release decides whether the request had the
    // right token.
    let recorded_as_held = match operation.reply() {
        Some(Reply::WasHeld(held)) => Some(*held),
        _ => None,
    };
    let expected = match &operation.op {
        Op::Acquire { lock, holder, ttl_ms } => {
            let owner = state.acquire(lock, *holder, u64::from(*ttl_ms) * 1000, operation.began_at);
            return Some(check_acquire_reply(state, lock, *holder, owner, operation.reply()));
        }
        Op::Renew { lock, holder, token } => {
            let is_held = state.check_held(lock, *holder, *token, recorded_as_held);
            if is_held && let Some(lease) = Rc::make_mut(&mut state.locks).get_mut(lock) {
                lease.renew(operation.began_at);
            }
            Reply::WasHeld(is_held)
        }
        Op::Release { lock, holder, token } => {
            let is_held = state.check_held(lock, *holder, *token, recorded_as_held);
            if is_held {
                Rc::make_mut(&mut state.locks).remove(lock);
            }
            Reply::WasHeld(is_held)
        }
        Op::WriteGuarded { resource, value, token } => {
            state.write_guarded(resource, *value, *token)
        }
        _ => return None,
    };
    Some(operation.allows_reply(&expected))
}

/// Returns whether the reply to `requester`'s acquire is correct, given that `owner` holds the lock
/// afterward.
fn check_acquire_reply(
    state: &mut StoreState,
    lock: &Key,
    requester: ClientId,
    owner: ClientId,
    reply: Option<&Reply>,
) -> bool {
    match reply {
        None => true,
        Some(Reply::Granted { token }) => owner == requester && state.check_token(lock, *token),
        Some(Reply::Denied { holder, token }) => {
            owner != requester && *holder == owner && state.check_token(lock, *token)
        }
        Some(_) => false,
    }
}

/// Applies an operation on a counter that omitted operations may increment. Returns false if the
/// counter would have shrunk.
fn grow(operation: &ParsedOperation, state: &mut StoreState) -> bool {
    let held = state.values.get(operation.op.key()).copied().unwrap_or(Value(0));
    let (seen, least) = match operation.reply() {
        Some(Reply::Incremented(sum)) => (*sum, held.0.saturating_add(1)),
        Some(Reply::Read(value)) => (value.unwrap_or(Value(0)), held.0),
        // An increment with no response is no different from an omitted one.
        _ => return true,
    };
    Rc::make_mut(&mut state.values).insert(operation.op.key().clone(), seen);
    seen.0 >= least
}

/// Applies an operation, and returns whether its reply is correct.
fn apply(operation: &ParsedOperation, state: &mut StoreState) -> bool {
    if let Op::CompareAndSet { key, expect, .. } = &operation.op
        && operation.is_mismatch()
    {
        return state.values.get(key) != expect.as_ref();
    }
    if is_missed(operation) {
        return true;
    }
    if let Some(fits) = apply_to_lock(operation, state) {
        return fits;
    }

    answer(&operation.op, state).is_none_or(|expected| operation.allows_reply(&expected))
}

/// Returns whether a queue operation lost a race and had no effect. The model has no queue
/// positions, so that is always legal.
fn is_missed(operation: &ParsedOperation) -> bool {
    matches!(operation.reply(), Some(Reply::Missed { .. }))
}

/// Applies a request and returns the correct reply. Returns `None` if any reply is legal, such as
/// for a repeated request.
fn answer(op: &Op, state: &mut StoreState) -> Option<Reply> {
    Some(match op {
        Op::Read { key, .. } | Op::ReadGuarded { resource: key, .. } => {
            Reply::Read(state.values.get(key).copied())
        }
        // `apply_to_lock` handles these.
        Op::Acquire { .. } | Op::Renew { .. } | Op::Release { .. } | Op::WriteGuarded { .. } => {
            return None;
        }
        Op::Write { key, value } => {
            Rc::make_mut(&mut state.values).insert(key.clone(), *value);
            Reply::Written
        }
        Op::CompareAndSet { key, expect, value } => {
            let observed = state.values.get(key).copied();
            let swapped = observed == *expect;
            if swapped {
                Rc::make_mut(&mut state.values).insert(key.clone(), *value);
            }
            Reply::Compared { swapped, observed }
        }
        Op::Delete { key } => {
            state.remove(key);
            Reply::Deleted
        }
        Op::List { prefix, .. } => {
            let entries = state.values.iter();
            let matching = entries.filter(|(key, _)| key.as_str().starts_with(prefix.as_str()));
            Reply::Listed(matching.map(|(_, value)| *value).collect())
        }
        Op::Increment { key, by } => Reply::Incremented(state.increment(key, *by)),
        // Like `Increment`, but the reply does not include the new sum.
        Op::Add { key, by } => {
            state.increment(key, *by);
            Reply::Written
        }
        // Siblings have no order.
        Op::ReadSiblings { .. } | Op::WriteSiblings { .. } => return None,
        // The model has no revisions and no offsets.
        Op::Watch { .. } | Op::Send { .. } | Op::Poll { .. } => return None,
        Op::Append { key, value } => {
            state.append(key, *value);
            Reply::Appended
        }
        Op::ReadList { key, .. } => Reply::Listed(state.list(key)),
        Op::Enqueue { queue, value, .. } => {
            Rc::make_mut(&mut state.queues).entry(queue.clone()).or_default().push_back(*value);
            Reply::Enqueued
        }
        Op::Dequeue { queue, .. } => Reply::Dequeued(
            Rc::make_mut(&mut state.queues).get_mut(queue).and_then(VecDeque::pop_front),
        ),
        Op::ReadQueue { queue, .. } => {
            let elements = state.queues.get(queue).into_iter().flatten();
            Reply::Listed(elements.copied().collect())
        }
        Op::Transaction(transaction) => state.transact(transaction),
        // `request` is an idempotency key: only the first request with it takes effect.
        Op::Once { request, op } => {
            let is_first = Rc::make_mut(&mut state.done).insert(*request);
            if !is_first {
                return None;
            }
            return answer(op, state);
        }
    })
}

impl StoreState {
    /// Grants a free lock to `holder`, or renews the lease if it already holds the lock. Returns
    /// who holds the lock afterward.
    fn acquire(&mut self, lock: &Key, holder: ClientId, ttl: u64, sent: u64) -> ClientId {
        let lease = Rc::make_mut(&mut self.locks).entry(lock.clone()).or_insert(Lease {
            holder,
            token: None,
            ttl,
            until: 0,
            others: BTreeSet::new(),
        });
        if lease.holder == holder {
            lease.renew(sent);
        }
        lease.holder
    }

    /// Writes to a resource, unless it has seen a higher token.
    fn write_guarded(&mut self, resource: &Key, value: Value, token: Token) -> Reply {
        if self.guarded.get(resource).is_some_and(|greatest| token < *greatest) {
            return Reply::StaleToken;
        }

        Rc::make_mut(&mut self.values).insert(resource.clone(), value);
        Rc::make_mut(&mut self.guarded).insert(resource.clone(), token);
        Reply::Written
    }

    /// Returns whether a held lock can have this token. If the lock's token was unknown, we adopt
    /// this token, which must be higher than all earlier tokens.
    fn check_token(&mut self, lock: &Key, token: Token) -> bool {
        let Some(lease) = Rc::make_mut(&mut self.locks).get_mut(lock) else { return false };
        if let Some(known) = lease.token {
            return known == token;
        }
        if lease.others.contains(&token) {
            return false;
        }

        lease.token = Some(token);
        let before = Rc::make_mut(&mut self.granted).insert(lock.clone(), token);
        token.as_label().is_some() || before.is_none_or(|before| before < token)
    }

    /// Returns whether `holder` holds the lock with `token`. If the lock's token is unknown, the
    /// recorded reply `said` decides. Without a reply, we assume that the token matches.
    fn check_held(
        &mut self,
        lock: &Key,
        holder: ClientId,
        token: Token,
        said: Option<bool>,
    ) -> bool {
        let leases = Rc::make_mut(&mut self.locks);
        let Some(lease) = leases.get_mut(lock).filter(|lease| lease.holder == holder) else {
            return false;
        };

        match (lease.token, said) {
            (Some(known), _) => known == token,
            // The reply rules this token out.
            (None, Some(false)) => {
                lease.others.insert(token);
                false
            }
            (None, Some(true)) => self.check_token(lock, token),
            (None, None) => true,
        }
    }

    fn transact(&mut self, transaction: &Transaction) -> Reply {
        let holds = |Condition(key, value): &Condition| self.values.get(key) == value.as_ref();
        let succeeded = transaction.conditions.iter().all(holds);
        let results = transaction.side(succeeded).iter().map(|step| self.step(step)).collect();
        Reply::Transacted { succeeded, results }
    }

    fn step(&mut self, step: &Step) -> StepReply {
        match step {
            Step::Read(key) => return StepReply::Read(self.values.get(key).copied()),
            Step::ReadList(key) => return StepReply::Listed(self.list(key)),
            Step::Increment(key, by) => return StepReply::Incremented(self.increment(key, *by)),
            Step::Write(key, value) => {
                Rc::make_mut(&mut self.values).insert(key.clone(), *value);
            }
            Step::Delete(key) => self.remove(key),
            Step::Append(key, value) => self.append(key, *value),
        }
        StepReply::Done
    }

    fn increment(&mut self, key: &Key, by: i64) -> Value {
        let sum = Rc::make_mut(&mut self.values).entry(key.clone()).or_insert(Value(0));
        sum.0 = sum.0.wrapping_add(by);
        *sum
    }

    fn append(&mut self, key: &Key, value: Value) {
        Rc::make_mut(&mut self.lists).entry(key.clone()).or_default().push(value);
    }

    fn list(&self, key: &Key) -> Vec<Value> {
        self.lists.get(key).cloned().unwrap_or_default()
    }

    fn remove(&mut self, key: &Key) {
        Rc::make_mut(&mut self.values).remove(key);
        Rc::make_mut(&mut self.lists).remove(key);
    }
}

/// Returns whether two nodes gave different responses to the same final local read.
fn nodes_differ(operations: &[ParsedOperation]) -> bool {
    let reads: Vec<&ParsedOperation> = operations
        .iter()
        .filter(|operation| operation.is_final && is_local(&operation.op))
        .filter(|operation| operation.reply().is_some() && operation.node.is_some())
        .collect();

    reads.iter().any(|read| {
        let mut other_nodes_reads =
            reads.iter().filter(|other| other.op == read.op && other.node != read.node);
        other_nodes_reads.any(|other| replies_differ(read, other))
    })
}

/// Compares two replies to the same read, ignoring sibling contexts and set order.
fn replies_differ(read: &ParsedOperation, other: &ParsedOperation) -> bool {
    match (read.reply(), other.reply()) {
        (Some(Reply::Siblings(left)), Some(Reply::Siblings(right))) => left.values != right.values,
        (Some(Reply::Listed(left)), Some(Reply::Listed(right)))
            if matches!(read.op, Op::List { .. }) =>
        {
            let count =
                |list: &[Value], value: &Value| list.iter().filter(|other| *other == value).count();
            left.iter().chain(right).any(|value| count(left, value) != count(right, value))
        }
        (left, right) => left != right,
    }
}

fn is_local(op: &Op) -> bool {
    matches!(
        op,
        Op::Read { consistency: Consistency::Local, .. }
            | Op::List { consistency: Consistency::Local, .. }
            | Op::ReadSiblings { consistency: Consistency::Local, .. }
            | Op::ReadList { consistency: Consistency::Local, .. }
            | Op::ReadQueue { consistency: Consistency::Local, .. }
            | Op::ReadGuarded { consistency: Consistency::Local, .. }
    )
}

/// The fields that this checker needs from a line.
#[derive(Deserialize)]
struct Event {
    seq: Option<u64>,
    us: Option<u64>,
    client: Option<ClientId>,
    node: Option<NodeId>,
    #[serde(rename = "final", default)]
    is_final: bool,
    invoke: Option<Op>,
    ok: Option<Reply>,
    fail: Option<Reason>,
    info: Option<Reason>,
    end: Option<Trailer>,
}

#[derive(Deserialize)]
struct Trailer {
    events: usize,
}

/// Parses a history file's contents. Lines are numbered from 0, which is the header.
fn parse(contents: &str) -> Result<Vec<ParsedOperation>, NoOpinion> {
    let mut lines = contents.lines();
    if !lines.next().unwrap_or_default().starts_with("{\"history\":1,") {
        return Err(NoOpinion::NoHeader);
    }

    let mut parser = Parser::default();
    // Each line's clock time. The header has none.
    let mut times = vec![0];
    for (line, text) in (1_usize..).zip(lines) {
        let event: Event = serde_json::from_str(text)
            .map_err(|error| NoOpinion::Malformed { line: line + 1, why: error.to_string() })?;
        times.push(event.us.unwrap_or(0));

        if let Some(trailer) = &event.end {
            // The trailer counts the lines between the header and itself.
            if trailer.events + 1 != line {
                return Err(NoOpinion::MissingEvents { found: line - 1, expected: trailer.events });
            }
            // A read with a staleness bound counts as invoked that much earlier.
            for operation in &mut parser.operations {
                operation.look_back(&times);
            }
            return Ok(parser.operations);
        }

        if parser.add_event(event, line).is_none() {
            return Err(NoOpinion::Inconsistent(line + 1));
        }
    }
    Err(NoOpinion::NoTrailer)
}

/// Pairs invocations with their completions.
#[derive(Default)]
struct Parser {
    operations: Vec<ParsedOperation>,
    /// For each client, the index of its open operation.
    open: HashMap<ClientId, usize>,
    last_seq: Option<u64>,
}

impl Parser {
    /// Adds an invocation or a completion. Returns `None` if it is inconsistent with the earlier
    /// events.
    fn add_event(&mut self, event: Event, line: usize) -> Option<()> {
        let client = event.client?;
        // Sequence numbers must increase.
        if event.seq.is_none() || event.seq <= self.last_seq {
            return None;
        }
        self.last_seq = event.seq;

        let time = event.us.unwrap_or(0);
        let unacknowledged = event.fail.map(Outcome::Fail).or(event.info.map(Outcome::Info));
        let outcome = event.ok.map(Outcome::Ok).or(unacknowledged);

        match (event.invoke, outcome) {
            (Some(op), None) if !self.open.contains_key(&client) => {
                self.open.insert(client, self.operations.len());
                self.operations.push(ParsedOperation {
                    client,
                    op,
                    node: event.node,
                    is_final: event.is_final,
                    began: line,
                    began_at: time,
                    ended: None,
                    ended_at: u64::MAX,
                    outcome: None,
                });
            }
            (None, Some(outcome)) => {
                let index = self.open.remove(&client)?;
                let operation = &mut self.operations[index];
                operation.ended = Some(line);
                operation.ended_at = time;
                operation.outcome = Some(outcome);
            }
            _ => return None,
        }
        Some(())
    }
}
