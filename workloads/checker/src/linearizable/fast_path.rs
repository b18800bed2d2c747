//! Proves register keys linearizable in one pass, without explaining violations.
//!
//! We fold each operation into a slot for the value that it wrote or saw. For example, after `write
//! 1` and a thousand reads of 1, the slot only needs four timestamps: the write's begin and end,
//! the earliest read end, and the latest read begin. This takes 48 bytes per value and nothing per
//! read. At the end, we compare the chains' intervals as in `blocks` and `zones`.
//!
//! Operations may come in any order and are not stored, so the history need not fit in memory. Any
//! key that we can't prove here is judged again by those modules or by the general search.

use rustc_hash::FxHashMap;
use splitbrain_history::Operation;
use splitbrain_history::operation::{ClientId, Key, Op, Outcome, Reason, Reply, Value};

use crate::support::time::{LogicalTime, NEVER, begin, end};

/// The index of a value's slot; zero is the initial absence.
type SlotId = u32;

/// The slot of the initial absence.
const ABSENT: SlotId = 0;

/// No slot.
const NONE: SlotId = SlotId::MAX;

/// The fast path's state for all keys.
#[derive(Debug, Default)]
pub struct FastPath {
    keys: Vec<KeyState>,
    index: FxHashMap<Key, usize>,
    /// The index of the previous operation's key, which often saves a lookup.
    last: usize,
    /// The number of successful prefix reads. They belong to no key, so we don't judge them here.
    pub(super) lists: u64,
    /// What the clients observed, excluding local reads.
    pub(super) observed: ObservationCheck,
    /// The number of client operations, excluding local and final reads.
    pub(super) asked: u64,
    /// The number of final reads that are not local.
    pub(super) final_reads: u64,
    operations: u64,
}

/// Tracks whether a history observed anything. If it didn't, a pass would be vacuous.
#[derive(Clone, Copy, Debug, Default)]
pub struct ObservationCheck {
    is_answered: bool,
    /// Whether there was a read. `has_observation` says whether any response revealed the state.
    has_read: bool,
    has_observation: bool,
}

impl ObservationCheck {
    /// Records an operation. `reveals_state` says whether its response depends on the state.
    pub fn record(&mut self, is_read: bool, is_answered: bool, reveals_state: bool) {
        self.is_answered |= is_answered;
        self.has_read |= is_read;
        self.has_observation |= is_answered && reveals_state;
    }

    /// Returns the reason why the recorded operations cannot be checked, if there is one.
    pub fn vacuous_reason(self) -> Option<&'static str> {
        match self {
            ObservationCheck { is_answered: false, .. } => {
                Some("no operation got a response, so nothing can be checked")
            }
            ObservationCheck { has_read: true, has_observation: false, .. } => {
                Some("no read showed a value, so nothing can be checked")
            }
            _ => None,
        }
    }
}

impl FastPath {
    /// Records an operation. Operations may come in any order.
    pub fn record(&mut self, operation: &Operation) {
        self.operations += 1;
        if operation.op.is_local() && matches!(operation.op, Op::Read { .. } | Op::List { .. }) {
            return;
        }

        let is_ok = matches!(operation.outcome, Outcome::Ok(_));
        if operation.client != ClientId::INITIAL {
            let reveals_state = !matches!(operation.reply(), Some(Reply::Written | Reply::Deleted));
            self.observed.record(matches!(operation.op, Op::Read { .. }), is_ok, reveals_state);
            self.asked += u64::from(!operation.is_final());
            self.final_reads += u64::from(operation.is_final());
        }

        if matches!(operation.op, Op::List { .. }) {
            self.lists += u64::from(is_ok);
            return;
        }
        self.key_state(operation.op.key()).record(operation);
    }

    /// Returns a key's state, creating it if the key is new.
    #[inline]
    fn key_state(&mut self, key: &Key) -> &mut KeyState {
        let is_last = self.keys.get(self.last).is_some_and(|last| last.key == *key);
        if !is_last {
            self.last = match self.index.get(key) {
                Some(index) => *index,
                None => {
                    self.keys.push(KeyState::new(key.clone()));
                    self.index.insert(key.clone(), self.keys.len() - 1);
                    self.keys.len() - 1
                }
            };
        }
        &mut self.keys[self.last]
    }

    /// Returns the number of recorded operations.
    pub fn operations(&self) -> u64 {
        self.operations
    }

    /// Returns the keys in order of first use, along with whether each is proven linearizable.
    /// `false` does not prove a violation.
    pub fn finish(self) -> impl Iterator<Item = (Key, bool)> {
        self.keys.into_iter().map(|register| {
            let key = register.key.clone();
            (key, register.prove())
        })
    }
}

/// The timing of one value's write and reads.
#[derive(Clone, Copy, Debug)]
struct ValueOperations {
    value: Value,
    /// The writer's invocation; [`NEVER`] if no write has been recorded yet.
    begin: LogicalTime,
    /// The writer's completion.
    end: LogicalTime,
    first_read_end: LogicalTime,
    last_read_begin: LogicalTime,
    /// The value that this value's compare-and-set expected.
    parent: SlotId,
    /// The value that a compare-and-set from this value wrote.
    next: SlotId,
}

impl ValueOperations {
    fn new(value: Value) -> Self {
        ValueOperations {
            value,
            begin: NEVER,
            end: NEVER,
            first_read_end: NEVER,
            last_read_begin: 0,
            parent: NONE,
            next: NONE,
        }
    }

    fn is_seen(&self) -> bool {
        self.first_read_end != NEVER || self.next != NONE
    }

    fn is_effective(&self) -> bool {
        self.end != NEVER || self.is_seen()
    }
}

/// The fast path's state for one key.
#[derive(Debug)]
struct KeyState {
    key: Key,
    slots: Vec<ValueOperations>,
    table: SlotTable,
    /// Compare-and-sets that never got a response.
    pending: Vec<SlotId>,
    /// Whether the key has an operation that the fast path cannot prove correct.
    is_unproven: bool,
}

impl KeyState {
    fn new(key: Key) -> Self {
        // The table never points to the absent slot, so its value is never compared.
        let absent = ValueOperations { begin: 0, end: 0, ..ValueOperations::new(Value(0)) };
        let table = SlotTable::default();
        KeyState { key, slots: vec![absent], table, pending: Vec::new(), is_unproven: false }
    }

    #[inline]
    fn record(&mut self, operation: &Operation) {
        if self.is_unproven {
            return;
        }

        // The operations may come from a history that wasn't validated.
        self.is_unproven |= end(operation) < begin(operation);

        match (&operation.op, &operation.outcome) {
            (Op::Read { .. }, Outcome::Ok(Reply::Read(seen))) => self.read(operation, *seen),
            (Op::Write { value, .. }, Outcome::Ok(Reply::Written) | Outcome::Info(_)) => {
                self.write(operation, *value);
            }
            (Op::CompareAndSet { expect, value, .. }, outcome) => {
                self.compare_and_set(operation, *expect, *value, outcome);
            }
            (Op::Delete { .. }, outcome) => {
                self.is_unproven |= !matches!(outcome, Outcome::Fail(_))
            }
            (Op::Read { .. }, Outcome::Fail(_) | Outcome::Info(_))
            | (Op::Write { .. }, Outcome::Fail(_)) => {}
            // Either this is not a register operation, or the reply does not match the request.
            _ => self.is_unproven = true,
        }
    }

    /// Records a compare-and-set: as a read if it was refused, and as a write over `expect` if it
    /// succeeded or may have. An outcome that the fast path cannot judge leaves the key unproven.
    fn compare_and_set(
        &mut self,
        operation: &Operation,
        expect: Option<Value>,
        value: Value,
        outcome: &Outcome,
    ) {
        match outcome {
            // The reply contradicts itself.
            Outcome::Ok(Reply::Compared { swapped, observed })
                if *swapped != (*observed == expect) =>
            {
                self.is_unproven = true;
            }
            Outcome::Ok(Reply::Compared { swapped: false, observed }) => {
                self.read(operation, *observed)
            }
            Outcome::Ok(Reply::Compared { swapped: true, .. }) => {
                let slot = self.write_over(operation, expect, value);
                self.link_to_parent(slot);
            }
            // The outcome is unknown. We link the slot to its parent later, if some operation saw
            // its value.
            Outcome::Info(_) => {
                let slot = self.write_over(operation, expect, value);
                self.pending.push(slot);
            }
            // A failure had no effect. But a mismatch also says that the value was not `expect`,
            // without saying what it was, and the fast path cannot check that.
            Outcome::Fail(reason) => self.is_unproven |= &*reason.0 == Reason::MISMATCH,
            Outcome::Ok(_) => self.is_unproven = true,
        }
    }

    /// Records a compare-and-set's write, with the expected value as its parent.
    #[inline]
    fn write_over(&mut self, operation: &Operation, expect: Option<Value>, value: Value) -> SlotId {
        let parent = self.slot(expect);
        let slot = self.write(operation, value);
        self.slots[slot as usize].parent = parent;
        slot
    }

    #[inline]
    fn read(&mut self, operation: &Operation, seen: Option<Value>) {
        let id = self.slot(seen);
        let slot = &mut self.slots[id as usize];
        let end = end(operation);
        self.is_unproven |= end == NEVER;
        slot.first_read_end = slot.first_read_end.min(end);
        slot.last_read_begin = slot.last_read_begin.max(begin(operation));
    }

    #[inline]
    fn write(&mut self, operation: &Operation, value: Value) -> SlotId {
        let id = self.slot(Some(value));
        let slot = &mut self.slots[id as usize];
        // Give up if a value is written twice.
        self.is_unproven |= slot.begin != NEVER;
        slot.begin = begin(operation);
        slot.end = end(operation);
        self.is_unproven |= matches!(operation.outcome, Outcome::Ok(_)) && slot.end == NEVER;
        id
    }

    /// Records that the compare-and-set that wrote `slot` took effect.
    fn link_to_parent(&mut self, slot: SlotId) {
        let parent = self.slots[slot as usize].parent;
        let next = &mut self.slots[parent as usize].next;
        // Give up if two compare-and-sets replaced the same value.
        self.is_unproven |= *next != NONE;
        *next = slot;
    }

    /// Returns a value's slot, creating it if the value is new.
    #[inline]
    fn slot(&mut self, value: Option<Value>) -> SlotId {
        let Some(value) = value else { return ABSENT };
        let (position, found) = self.table.find(value, &self.slots);
        if let Some(id) = found {
            return id;
        }

        let id = self.slots.len() as SlotId;
        if id == NONE {
            self.is_unproven = true;
            return ABSENT;
        }
        self.slots.push(ValueOperations::new(value));
        self.table.insert(position, id, &self.slots);
        id
    }

    /// Returns whether the recorded operations are certainly linearizable.
    fn prove(mut self) -> bool {
        self.link_observed_pending();
        if self.is_unproven {
            return false;
        }

        let Some(zones) = self.zones() else { return false };
        !zones.have_conflict()
    }

    /// Links the compare-and-sets that got no response but whose values were seen. They must have
    /// taken effect, and so must their ancestors.
    fn link_observed_pending(&mut self) {
        let mut pending = std::mem::take(&mut self.pending);
        pending.retain(|slot| self.slots[*slot as usize].is_seen());

        while let Some(slot) = pending.pop() {
            let parent_id = self.slots[slot as usize].parent;
            let parent = &self.slots[parent_id as usize];
            // Linking makes the parent effective, so this must be tested first.
            let is_parent_pending = !parent.is_effective() && parent.parent != NONE;

            self.link_to_parent(slot);
            if self.is_unproven {
                return;
            }
            if is_parent_pending {
                pending.push(parent_id);
            }
        }
    }

    /// Returns each chain's zone, or `None` if a value or a chain is invalid on its own. A chain is
    /// a written value plus the values that compare-and-sets derived from it. Its zone is the first
    /// completion and the last invocation among its operations.
    fn zones(&self) -> Option<Zones> {
        let mut zones = Zones::default();
        let mut effective_values = 0;
        let mut values_in_chains = 0;

        for (id, slot) in self.slots.iter().enumerate() {
            // If a write got no response and its value was never seen, it need not have taken
            // effect.
            if !slot.is_effective() {
                continue;
            }
            if slot.begin == NEVER {
                // A value was observed but never written.
                return None;
            }

            effective_values += 1;
            let starts_chain = slot.parent == NONE;
            if starts_chain {
                zones.push(self.walk_chain(id, &mut values_in_chains)?);
            }
        }

        // A value that no chain reaches is in a cycle.
        if effective_values != values_in_chains {
            return None;
        }
        Some(zones)
    }

    /// Follows the compare-and-set chain from the value `head`, and returns the first completion
    /// and the last invocation among its operations. Returns `None` if the chain's order
    /// contradicts real time. Adds the chain's length to `count`.
    #[inline]
    fn walk_chain(&self, head: usize, count: &mut usize) -> Option<Zone> {
        let mut first_end = NEVER;
        let mut last_begin = 0;
        let mut slot = &self.slots[head];
        loop {
            *count += 1;

            // The write must not end before an operation on an earlier value begins.
            if slot.end < last_begin {
                return None;
            }
            first_end = first_end.min(slot.end);
            last_begin = last_begin.max(slot.begin);

            // A read of this value must not end before its write, or an operation on an earlier value,
            // begins.
            if slot.first_read_end < last_begin {
                return None;
            }
            first_end = first_end.min(slot.first_read_end);
            last_begin = last_begin.max(slot.last_read_begin);

            if slot.next == NONE {
                return Some(Zone { first_end, last_begin });
            }
            slot = &self.slots[slot.next as usize];
        }
    }
}

/// The first completion and the last invocation among a chain's operations.
#[derive(Clone, Copy)]
struct Zone {
    first_end: LogicalTime,
    last_begin: LogicalTime,
}

/// One key's zones. The `zones` module explains the two kinds.
#[derive(Default)]
struct Zones {
    forward: Vec<Zone>,
    backward: Vec<Zone>,
}

impl Zones {
    #[inline]
    fn push(&mut self, zone: Zone) {
        if zone.first_end < zone.last_begin {
            self.forward.push(zone);
        } else {
            self.backward.push(zone);
        }
    }

    /// Returns whether two chains must each precede the other: two forward zones overlap, or a
    /// backward zone is inside a forward one.
    fn have_conflict(self) -> bool {
        let Zones { mut forward, backward } = self;

        // The zones are nearly sorted already, which the stable sort exploits.
        forward.sort_by_key(|zone| zone.first_end);
        let overlap = |pair: &[Zone]| pair[1].first_end < pair[0].last_begin;
        if forward.windows(2).any(overlap) {
            return true;
        }

        // The forward zones are disjoint, so a backward zone can only be inside the last forward
        // zone that starts before it.
        let mut earlier = 0;
        for zone in &backward {
            earlier = count_starting_before(&forward, zone.last_begin, earlier);
            let candidate = forward[..earlier].last();
            let is_nested = candidate.is_some_and(|outer| zone.first_end < outer.last_begin);
            if is_nested {
                return true;
            }
        }
        false
    }
}

/// Returns the number of sorted forward zones that start before `time`. Consecutive results are
/// usually close together, so we do a galloping search from the previous result, `hint`.
#[inline]
fn count_starting_before(forward: &[Zone], time: LogicalTime, hint: usize) -> usize {
    let is_earlier = |zone: &Zone| zone.first_end < time;
    let mut step = 1;

    if forward[..hint].last().is_none_or(is_earlier) {
        // The result is at least `hint`.
        while hint + step <= forward.len() && is_earlier(&forward[hint + step - 1]) {
            step *= 2;
        }
        let end = (hint + step).min(forward.len());
        hint + forward[hint..end].partition_point(is_earlier)
    } else {
        // The result is below `hint`.
        while step <= hint && !is_earlier(&forward[hint - step]) {
            step *= 2;
        }
        let start = hint.saturating_sub(step);
        start + forward[start..hint].partition_point(is_earlier)
    }
}

/// An open-addressing hash table from values to slots. Most workloads write consecutive values, so
/// we keep groups of sixteen values in one cache line, and only hash to choose the group.
#[derive(Debug)]
struct SlotTable {
    ids: Vec<SlotId>,
    shift: u32,
}

const GROUP: usize = 16;

impl Default for SlotTable {
    fn default() -> Self {
        SlotTable { ids: vec![NONE; GROUP], shift: 64 }
    }
}

impl SlotTable {
    #[inline]
    fn home(&self, value: Value) -> usize {
        let value = value.0 as u64;
        let group = (value >> 4).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        // With a single group, the shift is 64, which would overflow.
        let group = group.checked_shr(self.shift).unwrap_or(0) as usize;
        group * GROUP + (value & 15) as usize
    }

    /// Returns the position at which a value is or would be stored, and its slot if it has one.
    #[inline]
    fn find(&self, value: Value, slots: &[ValueOperations]) -> (usize, Option<SlotId>) {
        let mask = self.ids.len() - 1;
        let mut position = self.home(value);
        loop {
            match self.ids[position] {
                NONE => return (position, None),
                id if slots[id as usize].value == value => return (position, Some(id)),
                _ => position = (position + 1) & mask,
            }
        }
    }

    /// Inserts the newest slot at the position that `find` returned.
    #[inline]
    fn insert(&mut self, position: usize, id: SlotId, slots: &[ValueOperations]) {
        self.ids[position] = id;
        if slots.len() * 2 > self.ids.len() {
            self.grow(slots);
        }
    }

    fn grow(&mut self, slots: &[ValueOperations]) {
        self.ids = vec![NONE; self.ids.len() * 2];
        self.shift = 64 - (self.ids.len() / GROUP).trailing_zeros();
        for (slot, id) in slots.iter().zip(0..).skip(1) {
            let (position, _) = self.find(slot.value, slots);
            self.ids[position] = id;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_is_found_again_however_values_are_spread() {
        for stride in [1, 16, 1 << 20, 0x0123_4567_89AB_CDEF, -3] {
            let mut register = KeyState::new(Key::new("r"));
            let value = |i: i64| Some(Value(i.wrapping_mul(stride)));
            let slots: Vec<SlotId> = (1..5000).map(|i| register.slot(value(i))).collect();
            let again: Vec<SlotId> = (1..5000).map(|i| register.slot(value(i))).collect();
            assert_eq!(slots, again);
            assert_eq!(slots, (1..5000).collect::<Vec<SlotId>>(), "each has a slot of its own");
        }
    }
}
