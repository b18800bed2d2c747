//! Sequential consistency of registers whose values repeat, as in Jepsen's test with five values.
//!
//! A read then does not identify its writer, and the problem is NP-complete (P. Gibbons and E.
//! Korach, "Testing shared memories", 1997). This is a beam search over the interleavings of the
//! clients. A state is the progress of each client and the values of the registers. A read takes
//! effect as soon as its value is present. Each round applies one more write, and keeps the states
//! that stay closest to the recorded order. An order that the search finds is a proof. Its failure
//! is a proof only if it dropped no state.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Cycle, Holds};
use crate::checker::search::Budget;
use crate::history::{History, Operation, OperationId};
use crate::operation::{ClientId, Key, Op, Outcome, Reason, Reply, Step, StepReply, Value};
use crate::verdict::AnomalyKind;

/// How many 32-bit words of states a stage generates in the time of one configuration of the general search.
const WORDS_PER_CONFIGURATION: u64 = 50;

/// The limit of a stage in such words, under any budget. States stay in memory.
const WORDS_MAX: u64 = 100_000_000;

/// The beam widths of the successive attempts.
const WIDTHS: [usize; 5] = [8, 64, 512, 4096, 32_768];

/// A register and its value, both as numbers. The value 0 means absent.
type Assignment = (u32, u32);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read(Assignment),
    /// A compare-and-set that failed saw any other value than this.
    ReadOther(Assignment),
    Write(Assignment),
}

#[derive(Clone)]
struct Call {
    id: OperationId,
    client: ClientId,
    accesses: Vec<Access>,
    /// Whether its outcome is unknown, so that it need not take effect.
    is_optional: bool,
}

impl Call {
    fn writes(&self) -> impl Iterator<Item = Assignment> {
        self.accesses.iter().filter_map(|access| match access {
            Access::Write(assignment) => Some(*assignment),
            _ => None,
        })
    }

    fn reads(&self) -> bool {
        self.accesses.iter().any(|access| !matches!(access, Access::Write(_)))
    }

    /// Whether a write can explain one of its reads.
    fn can_see(&self, write: Assignment) -> bool {
        self.accesses.iter().any(|access| match access {
            Access::Read(assignment) => *assignment == write,
            Access::ReadOther(assignment) => assignment.0 == write.0,
            Access::Write(_) => false,
        })
    }

    /// Applies the call to `values`. Returns `false` if its result contradicts them.
    fn apply(&self, values: &mut [u32]) -> bool {
        self.accesses.iter().all(|access| match *access {
            Access::Read((key, value)) => values[key as usize] == value,
            Access::ReadOther((key, value)) => values[key as usize] != value,
            Access::Write((key, value)) => {
                values[key as usize] = value;
                true
            }
        })
    }
}

/// Checks whether one order of all operations explains every answer and respects each client's
/// order.
pub(super) fn check(history: &History, budget: Budget<'_>) -> Holds {
    let Some((calls, mut search)) = read(history, budget) else { return Holds::Unknown };
    let whole = search.stage().has_order(&calls);
    if whole == Some(true) {
        let is_answered = calls.iter().any(|call| !call.is_optional && call.reads());
        return if is_answered && history.header.no_pass_reason.is_none() {
            Holds::Yes
        } else {
            Holds::Unknown
        };
    }
    // One register alone has far fewer states.
    search.stage();
    let mut parts = by_register(&calls).into_values();
    let part = parts.find(|part| part.len() < calls.len() && search.has_order(part) == Some(false));
    match part.or((whole == Some(false)).then_some(calls)) {
        Some(calls) => Holds::No(search.stage().counterexample(calls)),
        None => Holds::Unknown,
    }
}

/// Looks for a client whose reads of one register fit no order of its writes, which refutes PRAM
/// and both causal levels. Histories with transactions are skipped.
pub(super) fn refute_one_client(history: &History, budget: Budget<'_>) -> Option<Cycle> {
    if history.operations.iter().any(|operation| matches!(operation.op, Op::Transaction(_))) {
        return None;
    }
    let (calls, mut search) = read(history, budget)?;
    search.stage();
    for calls in by_register(&calls).into_values() {
        let mut clients: Vec<ClientId> = calls
            .iter()
            .filter(|call| call.reads() && !call.is_optional)
            .map(|call| call.client)
            .collect();
        clients.sort_unstable();
        clients.dedup();
        for client in clients {
            let mut seen = calls.clone();
            for call in seen.iter_mut().filter(|call| call.client != client) {
                call.accesses.retain(|access| matches!(access, Access::Write(_)));
            }
            seen.retain(|call| !call.accesses.is_empty());
            search.spend(calls.len())?;
            if search.has_order(&seen) == Some(false) {
                return Some(search.stage().counterexample(seen));
            }
        }
    }
    None
}

/// Projects the calls onto each register. An order of all calls is also an order of each
/// projection.
fn by_register(calls: &[Call]) -> BTreeMap<u32, Vec<Call>> {
    let mut parts: BTreeMap<u32, Vec<Call>> = BTreeMap::new();
    for call in calls {
        for access in &call.accesses {
            let (Access::Read((key, _)) | Access::ReadOther((key, _)) | Access::Write((key, _))) =
                access;
            let part = parts.entry(*key).or_default();
            if part.last().is_none_or(|last| last.id != call.id) {
                part.push(Call { accesses: Vec::new(), ..*call });
            }
            part.last_mut().expect("a call was just added").accesses.push(*access);
        }
    }
    parts
}

/// Converts a history to calls. Returns `None` if it has operations other than those of registers.
fn read<'b>(history: &History, budget: Budget<'b>) -> Option<(Vec<Call>, Search<'b>)> {
    let mut keys: FxHashMap<Key, u32> = FxHashMap::default();
    let mut values: FxHashMap<Option<Value>, u32> = FxHashMap::from_iter([(None, 0)]);
    let mut assignment = |key: &Key, value: Option<Value>| {
        let next = (keys.len() as u32, values.len() as u32);
        (*keys.entry(key.clone()).or_insert(next.0), *values.entry(value).or_insert(next.1))
    };
    let mut calls = Vec::new();
    for operation in history.operations.iter().filter(|operation| !operation.op.is_local()) {
        let is_optional = matches!(operation.outcome, Outcome::Info(_));
        let accesses = accesses(operation, &mut assignment)?;
        let call = Call { id: operation.id, client: operation.client, accesses, is_optional };
        if call.writes().next().is_some() || call.reads() && !is_optional {
            calls.push(call);
        }
    }
    let mut initial = vec![0; keys.len()];
    calls.retain(|call| call.client != ClientId::INITIAL || !call.apply(&mut initial));
    let work_max = budget.work(WORDS_PER_CONFIGURATION).min(WORDS_MAX) as usize;
    Some((calls, Search { initial, budget, work_max, work_left: 0 }))
}

fn accesses(
    operation: &Operation,
    assignment: &mut impl FnMut(&Key, Option<Value>) -> Assignment,
) -> Option<Vec<Access>> {
    Some(match (&operation.op, &operation.outcome) {
        (Op::CompareAndSet { key, expect, .. }, Outcome::Fail(reason))
            if &*reason.0 == Reason::MISMATCH =>
        {
            vec![Access::ReadOther(assignment(key, *expect))]
        }
        (_, Outcome::Fail(_)) | (Op::Read { .. }, Outcome::Info(_)) => Vec::new(),
        (Op::Read { key, .. }, Outcome::Ok(Reply::Read(seen)))
        | (
            Op::CompareAndSet { key, .. },
            Outcome::Ok(Reply::Compared { swapped: false, observed: seen }),
        ) => vec![Access::Read(assignment(key, *seen))],
        (Op::CompareAndSet { key, expect, value }, outcome) => {
            let seen = match outcome {
                Outcome::Ok(Reply::Compared { observed, .. }) => observed,
                _ => expect,
            };
            vec![Access::Read(assignment(key, *seen)), Access::Write(assignment(key, Some(*value)))]
        }
        (Op::Write { key, value }, _) => vec![Access::Write(assignment(key, Some(*value)))],
        (Op::Delete { key }, _) => vec![Access::Write(assignment(key, None))],
        (Op::Transaction(transaction), _) if transaction.conditions.is_empty() => {
            let results = match operation.reply() {
                Some(Reply::Transacted { results, .. }) => results.as_slice(),
                _ => &[],
            };
            let mut accesses = Vec::new();
            for (at, step) in transaction.then.iter().enumerate() {
                accesses.push(match (step, results.get(at)) {
                    (Step::Read(key), Some(StepReply::Read(seen))) => {
                        Access::Read(assignment(key, *seen))
                    }
                    (Step::Read(_), None) => continue,
                    (Step::Write(key, value), _) => Access::Write(assignment(key, Some(*value))),
                    (Step::Delete(key), _) => Access::Write(assignment(key, None)),
                    _ => return None,
                });
            }
            accesses
        }
        _ => return None,
    })
}

struct Search<'b> {
    /// The initial value of each register.
    initial: Vec<u32>,
    budget: Budget<'b>,
    work_max: usize,
    work_left: usize,
}

/// The number of applied calls of each session, followed by the value of each register.
type State = Vec<u32>;

impl Search<'_> {
    /// Starts a stage with a fresh work limit.
    fn stage(&mut self) -> &mut Self {
        self.work_left = self.work_max;
        self
    }

    /// Counts work. Returns `None` if the work limit or the time limit is reached.
    fn spend(&mut self, work: usize) -> Option<()> {
        self.work_left = self.work_left.saturating_sub(work);
        (self.work_left > 0 && !self.budget.is_time_over()).then_some(())
    }

    /// Whether `calls`, sorted by invocation, have a valid order. Returns `None` if that is
    /// unknown.
    fn has_order(&mut self, calls: &[Call]) -> Option<bool> {
        let mut sessions: BTreeMap<ClientId, Vec<(usize, &Call)>> = BTreeMap::new();
        for (position, call) in calls.iter().enumerate() {
            sessions.entry(call.client).or_default().push((position, call));
        }
        let sessions: Vec<Vec<(usize, &Call)>> = sessions.into_values().collect();
        let is_certain_write = |position: &usize| {
            !calls[*position].is_optional && calls[*position].writes().next().is_some()
        };
        let writes: Vec<usize> = (0..calls.len()).filter(is_certain_write).collect();
        for width in WIDTHS {
            if let Some(known) = self.beam(&sessions, &writes, width)? {
                return Some(known);
            }
        }
        None
    }

    /// Runs one attempt. Returns `Some(None)` if it found no order but dropped states, and `None`
    /// at the limit.
    fn beam(
        &mut self,
        sessions: &[Vec<(usize, &Call)>],
        writes: &[usize],
        width: usize,
    ) -> Option<Option<bool>> {
        let (count, calls) = (sessions.len(), sessions.iter().map(Vec::len).sum());
        let next =
            |state: &State, session: usize| sessions[session].get(state[session] as usize).copied();
        let take_reads = |state: &mut State| {
            for session in 0..count {
                while let Some((_, call)) = next(state, session)
                    && call.writes().next().is_none()
                    && call.apply(&mut state[count..])
                {
                    state[session] += 1;
                }
            }
        };
        let mut start: State = [vec![0; count], self.initial.clone()].concat();
        take_reads(&mut start);
        let (mut states, mut is_exact) = (vec![start], true);
        for round in 0.. {
            // The position in the recorded order after this many writes.
            let now = writes.get(round).copied().unwrap_or(calls);
            let mut reached: FxHashSet<State> = FxHashSet::default();
            for state in &states {
                let heads = (0..count).filter_map(|session| Some((next(state, session)?, session)));
                let mut heads: Vec<((usize, &Call), usize)> = heads.collect();
                if heads.iter().all(|((_, call), _)| call.is_optional) {
                    return Some(Some(true));
                }
                heads.sort_unstable_by_key(|((position, _), _)| *position);
                let mut tried = 0;
                for ((_, call), session) in &heads {
                    // An optional write can always wait until right before a call that sees it.
                    let is_needed = |write: Assignment| {
                        !call.is_optional
                            || heads.iter().any(|((_, other), _)| other.can_see(write))
                    };
                    if !call.writes().any(is_needed) {
                        continue;
                    }
                    if tried == width {
                        is_exact = false;
                        break;
                    }
                    let mut after = state.clone();
                    if call.apply(&mut after[count..]) {
                        after[*session] += 1;
                        take_reads(&mut after);
                        reached.insert(after);
                        tried += 1;
                    }
                }
                self.spend((tried + 1) * (state.len() + 32))?;
            }
            states = reached.into_iter().collect();
            if states.is_empty() {
                break;
            }
            if states.len() > width {
                let lag = |state: &State| -> usize {
                    let heads = (0..count).filter_map(|session| next(state, session));
                    let lags = heads.filter(|(_, call)| !call.is_optional);
                    lags.map(|(position, _)| now.saturating_sub(position).pow(2)).sum()
                };
                states.sort_by_cached_key(lag);
                states.truncate(width);
                is_exact = false;
            }
        }
        Some(is_exact.then_some(false))
    }

    /// Shrinks a counterexample by removing calls while the rest has no order. A write stays as
    /// long as a remaining call may have read it, because removing it would create a false anomaly.
    fn counterexample(&mut self, mut calls: Vec<Call>) -> Cycle {
        let mut size = calls.len().next_power_of_two();
        while self.spend(0).is_some() {
            let before = calls.len();
            let mut end = calls.len();
            while end > 0 && self.spend(calls.len() * 32).is_some() {
                let chunk = end.saturating_sub(size)..end;
                let mut rest = calls.clone();
                for position in chunk.clone().rev() {
                    let is_seen = |write: Assignment| {
                        let mut others = rest.iter().filter(|other| other.id != rest[position].id);
                        others.any(|other| other.can_see(write))
                    };
                    if !rest[position].writes().any(is_seen) {
                        rest.remove(position);
                    }
                }
                if rest.len() < calls.len() && self.has_order(&rest) == Some(false) {
                    calls = rest;
                }
                end = chunk.start;
            }
            if size == 1 && calls.len() == before {
                break;
            }
            size = size.div_ceil(2);
        }
        Cycle {
            reader: calls.iter().rfind(|call| call.reads()).map(|call| call.id.0),
            witnesses: calls.iter().map(|call| call.id).collect(),
            ..Cycle::named(AnomalyKind::NonLinearizable)
        }
    }
}
