//! Sequential consistency of registers whose values repeat, as in Jepsen's test with five values.
//!
//! A read then does not identify its writer, and the problem is NP-complete (P. Gibbons and E.
//! Korach, "Testing shared memories", 1997). This is a beam search over the interleavings of the
//! clients. A state is the progress of each client and the values of the registers. A read takes
//! effect as soon as its value is present. Each round applies one more write, and keeps the states
//! that stay closest to the recorded order. An order that the search finds is a proof. Its failure
//! is a proof only if it dropped no state.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Cycle, Holds};
use crate::checker::search::Budget;
use crate::history::{History, Operation, OperationId};
use crate::operation::{
    ClientId, Key, Op, Outcome, Reason, Reply, Step, StepReply, Transaction, Value,
};
use crate::verdict::AnomalyKind;

/// How many 32-bit words of states a stage generates in the time of one configuration of the general search.
const WORDS_PER_CONFIGURATION: u64 = 50;

/// The limit of a stage in such words, under any budget. States stay in memory.
const WORDS_MAX: u64 = 100_000_000;

/// The work that is counted for a state in addition to its length, in such words.
const OVERHEAD_WORDS: usize = 32;

/// The beam widths of the successive attempts.
const WIDTHS: [usize; 5] = [8, 64, 512, 4096, 32_768];

/// A register and its value, both as numbers. The value 0 means absent.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Assignment {
    register: u32,
    value: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read(Assignment),
    /// A compare-and-set that failed saw any other value than this.
    ReadOther(Assignment),
    Write(Assignment),
}

impl Access {
    fn register(self) -> u32 {
        let (Access::Read(assignment) | Access::ReadOther(assignment) | Access::Write(assignment)) =
            self;
        assignment.register
    }
}

/// An operation on registers, reduced to its accesses.
#[derive(Clone)]
struct RegisterCall {
    id: OperationId,
    client: ClientId,
    accesses: Vec<Access>,
    /// Whether its outcome is unknown, so that it need not take effect.
    is_optional: bool,
}

impl RegisterCall {
    fn writes(&self) -> impl Iterator<Item = Assignment> {
        self.accesses.iter().filter_map(|access| match access {
            Access::Write(assignment) => Some(*assignment),
            _ => None,
        })
    }

    fn has_write(&self) -> bool {
        self.writes().next().is_some()
    }

    fn has_read(&self) -> bool {
        self.accesses.iter().any(|access| !matches!(access, Access::Write(_)))
    }

    /// Whether a search may put the call off until a read can see what it writes. That loses no order if its
    /// outcome is unknown and it has one register. With two, it may have to precede a write of the second
    /// long before the first is read.
    fn can_wait_for_a_reader(&self) -> bool {
        self.is_optional
            && self.accesses.windows(2).all(|pair| pair[0].register() == pair[1].register())
    }

    /// Whether a write can explain one of its reads.
    fn can_see(&self, write: Assignment) -> bool {
        self.accesses.iter().any(|access| match access {
            Access::Read(assignment) => *assignment == write,
            Access::ReadOther(assignment) => assignment.register == write.register,
            Access::Write(_) => false,
        })
    }

    /// Whether one of its writes can explain a read of one of these calls.
    fn can_be_seen_by(&self, readers: &[NextCall<'_>]) -> bool {
        self.writes().any(|write| readers.iter().any(|reader| reader.call.can_see(write)))
    }

    /// Applies the call to `values`. Returns `false` if its result contradicts them.
    fn apply(&self, values: &mut [u32]) -> bool {
        self.accesses.iter().all(|access| match *access {
            Access::Read(Assignment { register, value }) => values[register as usize] == value,
            Access::ReadOther(Assignment { register, value }) => values[register as usize] != value,
            Access::Write(Assignment { register, value }) => {
                values[register as usize] = value;
                true
            }
        })
    }
}

/// Checks whether one order of all operations explains every answer and respects each client's
/// order.
pub(super) fn check(history: &History, budget: Budget<'_>) -> Holds {
    let Some((calls, mut search)) = prepare(history, budget) else { return Holds::Unknown };

    search.begin_stage();
    let has_order = search.has_order(&calls);
    if has_order == Some(true) {
        let has_answered_read = calls.iter().any(|call| !call.is_optional && call.has_read());
        let is_proof = has_answered_read && history.header.no_pass_reason.is_none();
        return if is_proof { Holds::Yes } else { Holds::Unknown };
    }

    // One register alone has far fewer states.
    search.begin_stage();
    for part in by_register(&calls).into_values() {
        if part.len() < calls.len() && search.has_order(&part) == Some(false) {
            return Holds::No(search.counterexample(part));
        }
    }

    if has_order == Some(false) { Holds::No(search.counterexample(calls)) } else { Holds::Unknown }
}

/// Looks for a client whose reads of one register fit no order of its writes, which refutes PRAM
/// and both causal levels. Histories with transactions are skipped.
pub(super) fn refute_one_client(history: &History, budget: Budget<'_>) -> Option<Cycle> {
    if history.operations.iter().any(|operation| matches!(operation.op, Op::Transaction(_))) {
        return None;
    }
    let (calls, mut search) = prepare(history, budget)?;

    search.begin_stage();
    for part in by_register(&calls).into_values() {
        let answered_reads = part.iter().filter(|call| call.has_read() && !call.is_optional);
        let clients: BTreeSet<ClientId> = answered_reads.map(|call| call.client).collect();

        for client in clients {
            let view = without_reads_of_others(&part, client);
            search.spend(part.len())?;
            if search.has_order(&view) == Some(false) {
                return Some(search.counterexample(view));
            }
        }
    }
    None
}

/// Returns all writes, and the reads of one client.
fn without_reads_of_others(calls: &[RegisterCall], client: ClientId) -> Vec<RegisterCall> {
    let mut calls = calls.to_vec();
    for call in calls.iter_mut().filter(|call| call.client != client) {
        call.accesses.retain(|access| matches!(access, Access::Write(_)));
    }
    calls.retain(|call| !call.accesses.is_empty());
    calls
}

/// Projects the calls onto each register. An order of all calls is also an order of each
/// projection.
fn by_register(calls: &[RegisterCall]) -> BTreeMap<u32, Vec<RegisterCall>> {
    let mut parts: BTreeMap<u32, Vec<RegisterCall>> = BTreeMap::new();
    for call in calls {
        for access in &call.accesses {
            let part = parts.entry(access.register()).or_default();
            if part.last().is_none_or(|last| last.id != call.id) {
                part.push(RegisterCall { accesses: Vec::new(), ..*call });
            }
            part.last_mut().expect("a call was just added").accesses.push(*access);
        }
    }
    parts
}

/// Converts a history to calls, and sets up their search. Returns `None` if it has operations other than
/// those of registers.
fn prepare<'b>(history: &History, budget: Budget<'b>) -> Option<(Vec<RegisterCall>, Search<'b>)> {
    let mut numbering =
        Numbering { registers: FxHashMap::default(), values: FxHashMap::from_iter([(None, 0)]) };

    let mut calls = Vec::new();
    for operation in history.operations.iter().filter(|operation| !operation.op.is_local()) {
        let is_optional = matches!(operation.outcome, Outcome::Info(_));
        let accesses = numbering.accesses(operation)?;
        let call =
            RegisterCall { id: operation.id, client: operation.client, accesses, is_optional };
        if call.has_write() || call.has_read() && !is_optional {
            calls.push(call);
        }
    }

    // The calls that set the initial state are applied now, and need no place in the order.
    let mut initial = vec![0; numbering.registers.len()];
    calls.retain(|call| call.client != ClientId::INITIAL || !call.apply(&mut initial));

    let work_max = budget.work(WORDS_PER_CONFIGURATION).min(WORDS_MAX) as usize;
    Some((calls, Search { initial, budget, work_max, work_left: 0 }))
}

/// Numbers registers and values in the order in which they first appear.
struct Numbering {
    registers: FxHashMap<Key, u32>,
    values: FxHashMap<Option<Value>, u32>,
}

impl Numbering {
    fn assignment(&mut self, key: &Key, value: Option<Value>) -> Assignment {
        let next_register = self.registers.len() as u32;
        let next_value = self.values.len() as u32;
        Assignment {
            register: *self.registers.entry(key.clone()).or_insert(next_register),
            value: *self.values.entry(value).or_insert(next_value),
        }
    }

    fn read(&mut self, key: &Key, value: Option<Value>) -> Access {
        Access::Read(self.assignment(key, value))
    }

    fn write(&mut self, key: &Key, value: Option<Value>) -> Access {
        Access::Write(self.assignment(key, value))
    }

    /// Returns the reads and writes of registers that an operation makes if it takes effect. The list is
    /// empty if it neither changed nor showed anything. Returns `None` if this search cannot model the
    /// operation: it is not one on registers, or it is a transaction with conditions.
    fn accesses(&mut self, operation: &Operation) -> Option<Vec<Access>> {
        Some(match (&operation.op, &operation.outcome) {
            // A mismatch shows only that the register held another value than the expected one.
            (Op::CompareAndSet { key, expect, .. }, Outcome::Fail(reason))
                if &*reason.0 == Reason::MISMATCH =>
            {
                vec![Access::ReadOther(self.assignment(key, *expect))]
            }
            (_, Outcome::Fail(_)) | (Op::Read { .. }, Outcome::Info(_)) => Vec::new(),
            (Op::Read { key, .. }, Outcome::Ok(Reply::Read(seen))) => vec![self.read(key, *seen)],
            (Op::CompareAndSet { key, expect, value }, outcome) => match outcome {
                Outcome::Ok(Reply::Compared { swapped: false, observed }) => {
                    vec![self.read(key, *observed)]
                }
                Outcome::Ok(Reply::Compared { observed, .. }) => {
                    vec![self.read(key, *observed), self.write(key, Some(*value))]
                }
                // The outcome is unknown. If it took effect, it saw what it expected.
                _ => vec![self.read(key, *expect), self.write(key, Some(*value))],
            },
            (Op::Write { key, value }, _) => vec![self.write(key, Some(*value))],
            (Op::Delete { key }, _) => vec![self.write(key, None)],
            (Op::Transaction(transaction), _) if transaction.conditions.is_empty() => {
                self.accesses_of_transaction(transaction, operation.reply())?
            }
            _ => return None,
        })
    }

    fn accesses_of_transaction(
        &mut self,
        transaction: &Transaction,
        reply: Option<&Reply>,
    ) -> Option<Vec<Access>> {
        let results = match reply {
            Some(Reply::Transacted { results, .. }) => results.as_slice(),
            _ => &[],
        };

        let mut accesses = Vec::new();
        for (index, step) in transaction.then.iter().enumerate() {
            accesses.push(match (step, results.get(index)) {
                (Step::Read(key), Some(StepReply::Read(seen))) => self.read(key, *seen),
                (Step::Read(_), None) => continue,
                (Step::Write(key, value), _) => self.write(key, Some(*value)),
                (Step::Delete(key), _) => self.write(key, None),
                _ => return None,
            });
        }
        Some(accesses)
    }
}

/// The number of applied calls of each session, followed by the value of each register.
type SearchState = Vec<u32>;

/// The calls of one search, grouped by client. A position is an index in `calls`.
struct ClientCalls<'c> {
    calls: &'c [RegisterCall],
    /// The positions of the calls of each session.
    sessions: Vec<Vec<usize>>,
    /// The positions of the calls that write and are not optional.
    certain_writes: Vec<usize>,
}

/// The first call of a session that a state has not applied.
#[derive(Clone, Copy)]
struct NextCall<'c> {
    session: usize,
    position: usize,
    call: &'c RegisterCall,
}

/// The outcome of [`ClientCalls::expand`].
struct Expansion {
    successors: usize,
    /// Whether no call was skipped because of the beam width.
    is_complete: bool,
}

impl<'c> ClientCalls<'c> {
    fn new(calls: &'c [RegisterCall]) -> Self {
        let mut by_client: BTreeMap<ClientId, Vec<usize>> = BTreeMap::new();
        let mut certain_writes = Vec::new();
        for (position, call) in calls.iter().enumerate() {
            by_client.entry(call.client).or_default().push(position);
            if !call.is_optional && call.has_write() {
                certain_writes.push(position);
            }
        }
        ClientCalls { calls, sessions: by_client.into_values().collect(), certain_writes }
    }

    /// Returns the state before any write, given the initial value of each register.
    fn first_state(&self, values: &[u32]) -> SearchState {
        let mut state = vec![0; self.sessions.len()];
        state.extend_from_slice(values);
        self.apply_reads(&mut state);
        state
    }

    #[inline]
    fn next_call(&self, state: &[u32], session: usize) -> Option<NextCall<'c>> {
        let position = *self.sessions[session].get(state[session] as usize)?;
        Some(NextCall { session, position, call: &self.calls[position] })
    }

    fn next_calls(&self, state: &[u32]) -> impl Iterator<Item = NextCall<'c>> {
        (0..self.sessions.len()).filter_map(move |session| self.next_call(state, session))
    }

    /// Applies a call and advances its session. Returns `false` if its result contradicts the state.
    fn apply(&self, state: &mut [u32], next: NextCall<'_>) -> bool {
        let fits = next.call.apply(&mut state[self.sessions.len()..]);
        if fits {
            state[next.session] += 1;
        }
        fits
    }

    /// Advances each session over the read-only calls whose values are present.
    fn apply_reads(&self, state: &mut [u32]) {
        for session in 0..self.sessions.len() {
            while let Some(next) = self.next_call(state, session) {
                if next.call.has_write() || !self.apply(state, next) {
                    break;
                }
            }
        }
    }

    /// Adds to `reached` up to `width` successors of `state`. `next_calls` has the first call of each
    /// session that `state` has not applied, in the order in which to try them. A successor applies one of
    /// them that writes, and then all read-only calls that fit the new values.
    ///
    /// Returns the number of successors, and whether `width` left no call untried.
    fn expand(
        &self,
        state: &[u32],
        next_calls: &[NextCall<'_>],
        width: usize,
        reached: &mut FxHashSet<SearchState>,
    ) -> Expansion {
        let mut successors = 0;
        for candidate in next_calls {
            // A read-only call that fits `state` was applied already, so this one waits for a write.
            if !candidate.call.has_write() {
                continue;
            }
            // A write of unknown outcome need not take effect. If it uses only one register, no order is
            // lost by putting it off until one of the next calls can read its value.
            if candidate.call.can_wait_for_a_reader() && !candidate.call.can_be_seen_by(next_calls)
            {
                continue;
            }
            if successors == width {
                return Expansion { successors, is_complete: false };
            }

            let mut successor = state.to_vec();
            if self.apply(&mut successor, *candidate) {
                self.apply_reads(&mut successor);
                reached.insert(successor);
                successors += 1;
            }
        }
        Expansion { successors, is_complete: true }
    }

    /// Measures how far a state's sessions are behind the recorded order after `round` writes.
    fn lag(&self, state: &[u32], round: usize) -> usize {
        let now = self.certain_writes.get(round).copied().unwrap_or(self.calls.len());
        let required = self.next_calls(state).filter(|next| !next.call.is_optional);
        required.map(|next| now.saturating_sub(next.position).pow(2)).sum()
    }
}

/// The result of a beam search with one width.
enum Attempt {
    Found,
    Impossible,
    /// It found no order, but dropped states.
    TooNarrow,
    OverBudget,
}

/// The initial state and the budget of the searches on one history.
struct Search<'b> {
    /// The initial value of each register.
    initial: Vec<u32>,
    budget: Budget<'b>,
    work_max: usize,
    work_left: usize,
}

impl Search<'_> {
    /// Starts a stage with a fresh work limit.
    fn begin_stage(&mut self) {
        self.work_left = self.work_max;
    }

    /// Counts work. Returns `None` if the work limit or the time limit is reached.
    fn spend(&mut self, work: usize) -> Option<()> {
        self.work_left = self.work_left.saturating_sub(work);
        (self.work_left > 0 && !self.budget.is_time_over()).then_some(())
    }

    /// Whether `calls`, sorted by invocation, have a valid order. Returns `None` if that is
    /// unknown.
    fn has_order(&mut self, calls: &[RegisterCall]) -> Option<bool> {
        let clients = ClientCalls::new(calls);
        for width in WIDTHS {
            match self.beam_search(&clients, width) {
                Attempt::Found => return Some(true),
                Attempt::Impossible => return Some(false),
                Attempt::OverBudget => return None,
                Attempt::TooNarrow => {}
            }
        }
        None
    }

    /// Searches for an order of the calls that explains every answer. A state is the progress of each
    /// client and the values of the registers. Each round applies one more write, and keeps the `width`
    /// states that are closest to the recorded order. Only a search that dropped nothing proves that there
    /// is no order.
    fn beam_search(&mut self, clients: &ClientCalls<'_>, width: usize) -> Attempt {
        let mut states = vec![clients.first_state(&self.initial)];
        let mut is_exhaustive = true;
        let mut round = 0;

        while !states.is_empty() {
            let mut reached: FxHashSet<SearchState> = FxHashSet::default();
            for state in &states {
                let mut next_calls: Vec<NextCall<'_>> = clients.next_calls(state).collect();
                // A call of unknown outcome is the last of its session and need not take effect, so the
                // order is complete without such calls.
                if next_calls.iter().all(|next| next.call.is_optional) {
                    return Attempt::Found;
                }

                next_calls.sort_unstable_by_key(|next| next.position);
                let expansion = clients.expand(state, &next_calls, width, &mut reached);
                is_exhaustive &= expansion.is_complete;

                // The budget counts work in words of memory, here those of the state and its successors.
                let words = (expansion.successors + 1) * (state.len() + OVERHEAD_WORDS);
                if self.spend(words).is_none() {
                    return Attempt::OverBudget;
                }
            }

            states = reached.into_iter().collect();
            if states.len() > width {
                states.sort_by_cached_key(|state| clients.lag(state, round));
                states.truncate(width);
                is_exhaustive = false;
            }
            round += 1;
        }

        if is_exhaustive { Attempt::Impossible } else { Attempt::TooNarrow }
    }

    /// Builds the counterexample of calls that have no order, in a stage of its own.
    fn counterexample(&mut self, mut calls: Vec<RegisterCall>) -> Cycle {
        self.begin_stage();
        self.shrink(&mut calls);
        Cycle {
            reader: calls.iter().rfind(|call| call.has_read()).map(|call| call.id.0),
            witnesses: calls.iter().map(|call| call.id).collect(),
            ..Cycle::named(AnomalyKind::NonLinearizable)
        }
    }

    /// Removes ever smaller chunks of calls while the rest has no order.
    fn shrink(&mut self, calls: &mut Vec<RegisterCall>) {
        let mut chunk_size = calls.len().next_power_of_two();
        while self.spend(0).is_some() {
            let length_before = calls.len();

            let mut end = calls.len();
            while end > 0 && self.spend(calls.len() * 32).is_some() {
                let start = end.saturating_sub(chunk_size);
                let rest = without_chunk(calls, start..end);
                if rest.len() < calls.len() && self.has_order(&rest) == Some(false) {
                    *calls = rest;
                }
                end = start;
            }

            if chunk_size == 1 && calls.len() == length_before {
                break;
            }
            chunk_size = chunk_size.div_ceil(2);
        }
    }
}

/// Removes the calls of a chunk. A write stays as long as a remaining call may have read it, because
/// removing it would create a false anomaly.
fn without_chunk(calls: &[RegisterCall], chunk: Range<usize>) -> Vec<RegisterCall> {
    let mut rest = calls.to_vec();
    for position in chunk.rev() {
        let call = &calls[position];
        let is_seen = |write: Assignment| {
            rest.iter().any(|other| other.id != call.id && other.can_see(write))
        };
        if !call.writes().any(is_seen) {
            rest.remove(position);
        }
    }
    rest
}
