//! The second checker: tries every order of the few operations of a minimal history.
//!
//! It shares only the types of operations with the other checkers, and has its own parser, so a
//! wrong proof would need two wrong programs. Its model is a map from keys to values, lists, queues
//! and locks.
//!
//! - An acknowledged operation takes effect at one instant between its two lines in the file.
//! - An operation of unknown outcome may take effect at any time after its invocation, or never.
//! - A failed operation has no effect, but a compare-and-set that failed with `mismatch` must find
//!   another value than it expected.
//! - A read with a staleness bound may take effect that much before its invocation.
//! - Local reads are not ordered, but final local reads of different nodes must agree.

pub(crate) mod eventual;
pub mod levels;
mod unordered;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::rc::Rc;

use rustc_hash::FxHashSet;
use serde::Deserialize;

use crate::operation::{
    ClientId, Condition, Consistency, Key, NodeId, Op, Outcome, Reason, Reply, RequestKey, Step,
    StepReply, Token, Value,
};

/// The largest history that is tried. A set of operations is one machine word, and the number of
/// orders is too large long before that.
pub const OPERATIONS_MAX: usize = 64;

/// The limit on visited states, about a second of work.
const STATES_MAX: u64 = 50_000;

/// The result of trying every order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BruteForceResult {
    /// Whether some order explains every answer.
    pub possible: bool,
    /// The number of steps tried, over all orders.
    pub orders_tried: u64,
    /// The number of operations in the file.
    pub operations: usize,
}

/// Judges the contents of a history file that is an excerpt of a longer history.
///
/// Omitted operations do not affect registers, sets and lists, because every value has one write.
/// They may have incremented a counter at any time, so counters only have to grow.
///
/// # Errors
///
/// The result is unknown: the file is not a complete history, has more than [`OPERATIONS_MAX`]
/// operations, or needs too many states.
pub fn judge_file(contents: &str) -> Result<BruteForceResult, String> {
    judge(contents, true)
}

/// Like [`judge_file`], but for a history from which nothing was omitted.
pub fn judge_whole_file(contents: &str) -> Result<BruteForceResult, String> {
    judge(contents, false)
}

fn judge(contents: &str, is_part: bool) -> Result<BruteForceResult, String> {
    let (header, operations) = (contents.lines().next().unwrap_or_default(), parse(contents)?);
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
) -> Result<BruteForceResult, String> {
    if operations.len() > OPERATIONS_MAX {
        return Err(format!(
            "undecided: expected at most {OPERATIONS_MAX} operations to try in every order, got {}",
            operations.len()
        ));
    }
    let count = operations.len();
    if nodes_differ(&operations) {
        return Ok(BruteForceResult { possible: false, orders_tried: 0, operations: count });
    }
    let ordered: Vec<ParsedOperation> = operations
        .into_iter()
        .filter(|operation| !is_local(&operation.op))
        .filter(|operation| {
            operation.is_mismatch() || !matches!(operation.outcome, Some(Outcome::Fail(_)))
        })
        .collect();
    let certain = ordered.iter().map(ParsedOperation::is_certain).collect();
    let counter = |operation: &ParsedOperation| match &operation.op {
        Op::Increment { key, .. } if is_part => Some(key.clone()),
        _ => None,
    };
    let growing: BTreeSet<Key> = ordered.iter().filter_map(counter).collect();
    let growing = ordered.iter().map(|operation| growing.contains(operation.op.key())).collect();
    let mut search =
        Search { operations: &ordered, certain, growing, visited: FxHashSet::default(), tried: 0 };
    let possible = search.extend(0, &State::default())?;
    Ok(BruteForceResult { possible, orders_tried: search.tried, operations: count })
}

/// An operation of a file. `began` and `ended` are line numbers.
pub struct ParsedOperation {
    pub client: ClientId,
    pub op: Op,
    pub node: Option<NodeId>,
    pub is_final: bool,
    pub began: usize,
    /// The clock time in microseconds, for locks and staleness bounds.
    pub began_at: u64,
    /// `None` if the operation is still open at the end.
    pub ended: Option<usize>,
    pub ended_at: u64,
    pub outcome: Option<Outcome>,
}

impl ParsedOperation {
    /// Returns the reply of an acknowledged operation.
    fn reply(&self) -> Option<&Reply> {
        match &self.outcome {
            Some(Outcome::Ok(reply)) => Some(reply),
            _ => None,
        }
    }

    /// Moves the invocation of a read with a staleness bound back to the first line within the
    /// bound. `times` has the clock time of every line.
    fn look_back(&mut self, times: &[u64]) {
        let Op::Read { consistency: Consistency::Bounded(ms), .. } = self.op else { return };
        let since = self.began_at.saturating_sub(u64::from(ms) * 1000);
        let early = (1..self.began).find(|line| times[*line] >= since);
        self.began = early.unwrap_or(self.began);
    }

    /// Returns whether this is a compare-and-set that was refused without reporting what it saw.
    fn is_mismatch(&self) -> bool {
        matches!(self.op, Op::CompareAndSet { .. })
            && matches!(&self.outcome, Some(Outcome::Fail(reason)) if &*reason.0 == "mismatch")
    }

    /// Returns whether every legal order must include this operation.
    fn is_certain(&self) -> bool {
        self.reply().is_some() || self.is_mismatch()
    }
}

/// A copy-on-write map.
type Shared<T> = Rc<BTreeMap<Key, T>>;

/// The state of the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    values: Shared<Value>,
    lists: Shared<Vec<Value>>,
    queues: Shared<VecDeque<Value>>,
    /// The idempotency keys of the requests that have been applied.
    done: Rc<BTreeSet<RequestKey>>,
    locks: Shared<Lease>,
    /// The greatest token of each lock that is known to have been granted.
    granted: Shared<Token>,
    /// The greatest token that each resource has seen.
    guarded: Shared<Token>,
    /// The clock time at which the last lock operation took effect. It is as early as the order
    /// allows, which is never worse than later.
    now: u64,
}

/// A lock that is held.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Lease {
    holder: ClientId,
    /// `None` until an answer reveals it.
    token: Option<Token>,
    ttl: u64,
    /// The earliest time at which it can expire.
    until: u64,
    /// Tokens that answers have ruled out while `token` was unknown.
    others: BTreeSet<Token>,
}

struct Search<'o> {
    operations: &'o [ParsedOperation],
    /// For each operation, whether the order must include it.
    certain: Vec<bool>,
    /// For each operation, whether it is on a counter that omitted operations may have incremented.
    growing: Vec<bool>,
    visited: FxHashSet<(u64, State)>,
    tried: u64,
}

impl Search<'_> {
    /// Returns whether the operations in `done`, which led to `state`, can be extended to a full
    /// order.
    fn extend(&mut self, done: u64, state: &State) -> Result<bool, String> {
        let count = self.operations.len();
        let is_left = |index: &usize| done & (1 << index) == 0;
        // The next operation must have begun before the first remaining mandatory one ended.
        let must = (0..count).filter(is_left).filter(|index| self.certain[*index]);
        let deadline = must.filter_map(|index| self.operations[index].ended).min();
        let Some(deadline) = deadline else { return Ok(true) };
        if !self.visited.insert((done, state.clone())) {
            return Ok(false);
        }
        if self.visited.len() as u64 > STATES_MAX {
            return Err(format!("undecided: more than {STATES_MAX} states"));
        }
        if self.try_expiry(done, state)? {
            return Ok(true);
        }
        for index in (0..count).filter(is_left) {
            let operation = &self.operations[index];
            if operation.began > deadline {
                continue;
            }
            self.tried += 1;
            let mut next = state.clone();
            let apply = if self.growing[index] { grow } else { apply };
            if apply(operation, &mut next) && self.extend(done | (1 << index), &next)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether a full order exists if one of the held locks expires now.
    fn try_expiry(&mut self, done: u64, state: &State) -> Result<bool, String> {
        if state.locks.is_empty() {
            return Ok(false);
        }
        let left = (0..self.operations.len()).filter(|index| done & (1 << index) == 0);
        let must = left.filter(|index| self.certain[*index]);
        let deadline = must.map(|index| self.operations[index].ended_at).min();
        let deadline = deadline.unwrap_or(u64::MAX);
        for (key, lease) in state.locks.iter() {
            if lease.until > deadline {
                continue;
            }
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

/// Applies an operation on a lock or a fenced write, and returns whether its reply is correct.
/// Returns `None` for other operations.
fn apply_to_lock(operation: &ParsedOperation, state: &mut State) -> Option<bool> {
    let reply = operation.reply();
    if matches!(operation.op, Op::Acquire { .. } | Op::Renew { .. } | Op::Release { .. }) {
        state.now = state.now.max(operation.began_at);
        if operation.ended.is_some() && operation.is_certain() && state.now > operation.ended_at {
            return Some(false);
        }
    }
    // The time to live counts from when the request was sent.
    let sent = operation.began_at;
    let said = match reply {
        Some(Reply::WasHeld(held)) => Some(*held),
        _ => None,
    };
    Some(match &operation.op {
        Op::Acquire { lock, holder, ttl_ms } => {
            let ttl = u64::from(*ttl_ms) * 1000;
            match Rc::make_mut(&mut state.locks).get_mut(lock) {
                Some(lease) if lease.holder != *holder => match reply {
                    None => true,
                    Some(Reply::Denied { holder, token }) => {
                        *holder == lease.holder && state.is_token(lock, *token)
                    }
                    Some(_) => false,
                },
                Some(lease) => {
                    lease.until = lease.until.max(sent.saturating_add(lease.ttl));
                    match reply {
                        None => true,
                        Some(Reply::Granted { token }) => state.is_token(lock, *token),
                        Some(_) => false,
                    }
                }
                None => {
                    let (until, others) = (sent.saturating_add(ttl), BTreeSet::new());
                    let lease = Lease { holder: *holder, token: None, ttl, until, others };
                    Rc::make_mut(&mut state.locks).insert(lock.clone(), lease);
                    match reply {
                        None => true,
                        Some(Reply::Granted { token }) => state.is_token(lock, *token),
                        Some(_) => false,
                    }
                }
            }
        }
        Op::Renew { lock, holder, token } => {
            let held = state.is_held(lock, *holder, *token, said);
            if let (true, Some(lease)) = (held, Rc::make_mut(&mut state.locks).get_mut(lock)) {
                lease.until = lease.until.max(sent.saturating_add(lease.ttl));
            }
            reply.is_none_or(|reply| *reply == Reply::WasHeld(held))
        }
        Op::Release { lock, holder, token } => {
            let held = state.is_held(lock, *holder, *token, said);
            if held {
                Rc::make_mut(&mut state.locks).remove(lock);
            }
            reply.is_none_or(|reply| *reply == Reply::WasHeld(held))
        }
        Op::WriteGuarded { resource, value, token } => {
            let greatest = state.guarded.get(resource).copied().unwrap_or(Token(0));
            let accepted = *token >= greatest;
            if accepted {
                Rc::make_mut(&mut state.values).insert(resource.clone(), *value);
                Rc::make_mut(&mut state.guarded).insert(resource.clone(), *token);
            }
            let answer = if accepted { Reply::Written } else { Reply::StaleToken };
            reply.is_none_or(|reply| *reply == answer)
        }
        _ => return None,
    })
}

/// Applies an operation on a counter that omitted operations may increment. Returns false if the
/// counter would have shrunk.
fn grow(operation: &ParsedOperation, state: &mut State) -> bool {
    let held = state.values.get(operation.op.key()).copied().unwrap_or(Value(0));
    let (seen, least) = match operation.reply() {
        Some(Reply::Incremented(sum)) => (*sum, held.0.saturating_add(1)),
        Some(Reply::Read(value)) => (value.unwrap_or(Value(0)), held.0),
        // An unanswered increment is no different from an omitted one.
        _ => return true,
    };
    Rc::make_mut(&mut state.values).insert(operation.op.key().clone(), seen);
    seen.0 >= least
}

/// Applies an operation, and returns whether its reply is correct.
fn apply(operation: &ParsedOperation, state: &mut State) -> bool {
    if let (Op::CompareAndSet { key, expect, .. }, true) = (&operation.op, operation.is_mismatch())
    {
        return state.values.get(key) != expect.as_ref();
    }
    if is_missed(operation) {
        return true;
    }
    if let Some(fits) = apply_to_lock(operation, state) {
        return fits;
    }
    let answer = answer(&operation.op, state);
    operation.reply().is_none_or(|reply| answer.as_ref().is_none_or(|answer| answer == reply))
}

/// Returns whether a queue operation lost a race and had no effect. The model has no queue
/// positions, so that is always legal.
fn is_missed(operation: &ParsedOperation) -> bool {
    matches!(operation.reply(), Some(Reply::Missed { .. }))
}

/// Applies a request and returns the correct reply, or `None` if any reply is legal, as for a
/// repeated request.
fn answer(op: &Op, state: &mut State) -> Option<Reply> {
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
            let under = |entry: &(&Key, &Value)| entry.0.as_str().starts_with(prefix.as_str());
            Reply::Listed(state.values.iter().filter(under).map(|entry| *entry.1).collect())
        }
        Op::Increment { key, by } => Reply::Incremented(state.increment(key, *by)),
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
        Op::Transaction(transaction) => {
            let holds = |Condition(key, value): &Condition| state.values.get(key) == value.as_ref();
            let succeeded = transaction.conditions.iter().all(holds);
            let steps = transaction.side(succeeded).iter();
            let results = steps.map(|step| state.step(step)).collect();
            Reply::Transacted { succeeded, results }
        }
        Op::Once { request, op } => {
            if !Rc::make_mut(&mut state.done).insert(*request) {
                return None;
            }
            return answer(op, state);
        }
    })
}

impl State {
    /// Returns whether a held lock can have this token. If its token was unknown, this one is
    /// adopted, and must exceed all earlier ones.
    fn is_token(&mut self, lock: &Key, token: Token) -> bool {
        let Some(lease) = Rc::make_mut(&mut self.locks).get_mut(lock) else { return false };
        if let Some(known) = lease.token {
            return known == token;
        }
        if lease.others.contains(&token) {
            return false;
        }
        lease.token = Some(token);
        let before = Rc::make_mut(&mut self.granted).insert(lock.clone(), token);
        before.is_none_or(|before| before < token)
    }

    /// Returns whether `holder` holds the lock with `token`. If the lock's token is unknown, the
    /// recorded reply `said` decides, and without a reply the token counts as matching.
    fn is_held(&mut self, lock: &Key, holder: ClientId, token: Token, said: Option<bool>) -> bool {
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
            (None, Some(true)) => self.is_token(lock, token),
            (None, None) => true,
        }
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

/// Returns whether two nodes gave different answers to the same final local read.
fn nodes_differ(operations: &[ParsedOperation]) -> bool {
    let local: Vec<&ParsedOperation> = operations
        .iter()
        .filter(|operation| {
            operation.is_final
                && is_local(&operation.op)
                && operation.reply().is_some()
                && operation.node.is_some()
        })
        .collect();
    let differ = |one: &ParsedOperation, two: &ParsedOperation| match (one.reply(), two.reply()) {
        (Some(Reply::Siblings(one)), Some(Reply::Siblings(two))) => one.values != two.values,
        (Some(Reply::Listed(first)), Some(Reply::Listed(second)))
            if matches!(one.op, Op::List { .. }) =>
        {
            let count =
                |list: &[Value], value: &Value| list.iter().filter(|other| *other == value).count();
            first.iter().chain(second).any(|value| count(first, value) != count(second, value))
        }
        (one, two) => one != two,
    };
    local.iter().any(|one| {
        local.iter().any(|two| one.op == two.op && one.node != two.node && differ(one, two))
    })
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

/// The fields of a line that this checker needs.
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

fn parse(contents: &str) -> Result<Vec<ParsedOperation>, String> {
    let mut lines = contents.lines();
    if !lines.next().unwrap_or_default().starts_with("{\"history\":1,") {
        return Err("undecided: the file does not begin with a header of version 1".to_string());
    }
    let mut operations: Vec<ParsedOperation> = Vec::new();
    let mut open: HashMap<ClientId, usize> = HashMap::new();
    let (mut events, mut last_seq) = (0, None);
    let mut times = vec![0];
    for line in lines {
        events += 1;
        let event: Event = serde_json::from_str(line)
            .map_err(|error| format!("undecided: line {}: {error}", events + 1))?;
        times.push(event.us.unwrap_or(0));
        if let Some(end) = event.end {
            for operation in &mut operations {
                operation.look_back(&times);
            }
            return match end.events + 1 == events {
                true => Ok(operations),
                false => Err(format!("undecided: {} events of {}", events - 1, end.events)),
            };
        }
        let broken = || format!("undecided: line {} does not follow from the others", events + 1);
        let client = event.client.ok_or_else(broken)?;
        if event.seq.is_none() || event.seq <= last_seq {
            return Err(broken());
        }
        last_seq = event.seq;
        let outcome = event.ok.map(Outcome::Ok);
        let outcome = outcome.or(event.fail.map(Outcome::Fail)).or(event.info.map(Outcome::Info));
        match (event.invoke, outcome) {
            (Some(op), None) => {
                if open.insert(client, operations.len()).is_some() {
                    return Err(broken());
                }
                let (node, is_final) = (event.node, event.is_final);
                let (began, ended, outcome) = (events, None, None);
                let (began_at, ended_at) = (event.us.unwrap_or(0), u64::MAX);
                operations.push(ParsedOperation {
                    client,
                    op,
                    node,
                    is_final,
                    began,
                    began_at,
                    ended,
                    ended_at,
                    outcome,
                });
            }
            (None, outcome @ Some(_)) => {
                let index = open.remove(&client).ok_or_else(broken)?;
                operations[index].ended = Some(events);
                operations[index].ended_at = event.us.unwrap_or(0);
                operations[index].outcome = outcome;
            }
            _ => return Err(broken()),
        }
    }
    Err("undecided: the file has no trailer".to_string())
}
