//! Generates in-memory histories by simulating a correct register with many busy clients.
//!
//! Every operation takes effect between its invocation and its completion, so the history is
//! linearizable. Half of the operations are reads, a tenth are compare-and-sets that expect the
//! value their client last read, and the rest are writes. Some writes get no response. Half of
//! those never take effect, and the other half may do so at any time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use clap::Args;
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;
use splitbrain_history::{Header, History, Micros, Operation, OperationId, Operations, Origin, Timestamp};
use splitbrain_history::operation::{ClientId, Consistency, Key, Op, Outcome, Reason, Reply, Value};

/// What kind of history to generate.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Parameters {
    /// The number of operations.
    #[arg(long, default_value_t = 1_000_000)]
    pub(crate) ops: u32,
    /// The number of concurrent clients.
    #[arg(long, default_value_t = 20)]
    pub(crate) clients: u32,
    /// The percentage of writes that get no response.
    #[arg(long, default_value_t = 1.0)]
    pub(crate) indeterminate: f64,
    /// Make one read in the last tenth return a stale value.
    #[arg(long)]
    pub(crate) stale: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SimulationEvent {
    Invoke,
    Effect(u32),
    Return(u32),
}

/// An operation takes `SHORTEST` microseconds, plus a random delay that averages `BEYOND`.
const SHORTEST: f64 = 200.0;
const BEYOND: f64 = 1000.0;

/// Generates operations, and passes each to `give` once it is final, in no particular order.
pub(crate) fn generate(parameters: Parameters, mut give: impl FnMut(Operation)) {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(20_261_121);
    let mut unit = move || random.random::<f64>();
    let key = Key::new("r");
    let unanswered = Reason::new("timeout");
    let mut queue = BinaryHeap::new();
    let mut open: Vec<Option<Operation>> = Vec::new();
    let mut free: Vec<u32> = Vec::new();
    let (mut held, mut before, mut next_value) = (None, None, 0);
    // The value that each client read last.
    let mut last_read: Vec<Option<Value>> = vec![None; parameters.clients as usize];
    let (mut seq, mut started, mut client_count) = (0, 0, parameters.clients);
    // Each client's current number. A client gets a new number after an operation without a
    // response.
    let mut number: Vec<u32> = (0..parameters.clients).collect();
    let mut is_stale_due = parameters.stale;
    for client in 0..parameters.clients {
        queue.push(Reverse(((unit() * 100.0) as u64, client, SimulationEvent::Invoke)));
    }
    while let Some(Reverse((time, client, what))) = queue.pop() {
        let stamp = Timestamp { seq, at: Micros(time) };
        match what {
            SimulationEvent::Invoke if started == parameters.ops => {}
            SimulationEvent::Invoke => {
                seq += 1;
                let draw = unit() * 100.0;
                let mut value = || {
                    next_value += 1;
                    Value(next_value)
                };
                let op = if draw < 50.0 {
                    Op::Read { key: key.clone(), consistency: Consistency::Linearizable }
                } else if draw < 60.0 {
                    let expect = last_read[client as usize];
                    Op::CompareAndSet { key: key.clone(), expect, value: value() }
                } else {
                    Op::Write { key: key.clone(), value: value() }
                };
                let is_unanswered = !op.is_read() && unit() * 100.0 < parameters.indeterminate;
                let operation = Operation {
                    id: OperationId(started),
                    client: ClientId(number[client as usize]),
                    node: None,
                    op,
                    origin: Origin::LOAD,
                    via: None,
                    invoked: stamp,
                    completed: None,
                    outcome: Outcome::Info(unanswered.clone()),
                };
                started += 1;
                let slot = free.pop().unwrap_or_else(|| {
                    open.push(None);
                    open.len() as u32 - 1
                });
                let took = SHORTEST - BEYOND * (1.0 - unit()).ln();
                let effect = unit() * took;
                let at = |after: f64| time + after as u64;
                if is_unanswered {
                    number[client as usize] = client_count;
                    client_count += 1;
                    queue.push(Reverse((at(2.0 * took), client, SimulationEvent::Invoke)));
                    if unit() < 0.5 {
                        let late = if unit() < 0.7 { 1.0 } else { 20.0 };
                        open[slot as usize] = Some(operation);
                        queue.push(Reverse((
                            at(effect * late),
                            client,
                            SimulationEvent::Effect(slot),
                        )));
                    } else {
                        give(operation);
                        free.push(slot);
                    }
                } else {
                    open[slot as usize] = Some(Operation {
                        // A placeholder. We set the real outcome when the operation takes effect.
                        outcome: Outcome::Ok(Reply::Written),
                        ..operation
                    });
                    queue.push(Reverse((at(effect), client, SimulationEvent::Effect(slot))));
                    queue.push(Reverse((at(took) + 1, client, SimulationEvent::Return(slot))));
                }
            }
            SimulationEvent::Effect(slot) => {
                let Some(operation) = &mut open[slot as usize] else { continue };
                let mut seen = held;
                if is_stale_due
                    && operation.op.is_read()
                    && operation.id.0 > parameters.ops / 10 * 9
                {
                    is_stale_due = false;
                    seen = before.take();
                }
                let reply = match &operation.op {
                    Op::CompareAndSet { expect, value, .. } => {
                        let swapped = held == *expect;
                        if swapped {
                            held = Some(*value);
                        }
                        Reply::Compared { swapped, observed: seen }
                    }
                    Op::Write { value, .. } => {
                        if before.is_none() && seen.is_some() {
                            before = seen;
                        }
                        held = Some(*value);
                        Reply::Written
                    }
                    _ => Reply::Read(seen),
                };
                if let Outcome::Ok(answer) = &mut operation.outcome {
                    *answer = reply;
                } else if let Some(operation) = open[slot as usize].take() {
                    give(operation);
                    free.push(slot);
                }
            }
            SimulationEvent::Return(slot) => {
                seq += 1;
                let Some(mut operation) = open[slot as usize].take() else { continue };
                operation.completed = Some(stamp);
                if let Outcome::Ok(Reply::Read(seen)) = &operation.outcome {
                    last_read[client as usize] = *seen;
                }
                give(operation);
                free.push(slot);
                queue.push(Reverse((
                    time + (unit() * 200.0) as u64,
                    client,
                    SimulationEvent::Invoke,
                )));
            }
        }
    }
}

/// Returns a whole history, in invocation order.
pub(crate) fn history(parameters: Parameters) -> History {
    let mut operations = Vec::with_capacity(parameters.ops as usize);
    generate(parameters, |operation| operations.push(operation));
    operations.sort_by_key(|operation| operation.id);
    let header = Header::new("register", 0);
    let operations = Operations::new(operations).expect("a generated history is in order");
    History { header, operations, complete: true }
}
