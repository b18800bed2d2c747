//! Translates sets to registers, one per element, so that every consistency level applies to them.
//!
//! An add becomes a write to its element's register, and a set read becomes a transaction that
//! reads all the set's registers. For example, if 1 and 2 were added and a read returns `{1}`, the
//! transaction finds `s/1=1`, and `s/2` absent.
//!
//! [`crate::linearizable::check_set`] is faster, but only decides linearizability.

use rustc_hash::FxHashMap;
use splitbrain_history::operation::{Key, Op, Outcome, Reason, Reply, Step, StepReply, Value};
use splitbrain_history::{History, Kind, Operation};

use crate::support::Undecidable;

/// The most single-element reads that we generate. They take a few hundred megabytes.
const READS_MAX: usize = 1 << 22;

/// The sets that a history reads, identified by key prefix, in the order they are first read.
pub(crate) struct Prefixes<'h> {
    all: Vec<&'h Key>,
    indices: FxHashMap<&'h str, usize>,
}

impl<'h> Prefixes<'h> {
    pub(crate) fn from_history(history: &'h History) -> Self {
        let mut prefixes = Prefixes { all: Vec::new(), indices: FxHashMap::default() };
        for operation in &history.operations {
            let Op::List { prefix, .. } = &operation.op else { continue };
            let next = prefixes.all.len();
            if *prefixes.indices.entry(prefix.as_str()).or_insert(next) == next {
                prefixes.all.push(prefix);
            }
        }
        prefixes
    }

    pub(crate) fn all(&self) -> &[&'h Key] {
        &self.all
    }

    /// Returns the index of the set with this prefix.
    pub(crate) fn index(&self, prefix: &Key) -> usize {
        self.indices[prefix.as_str()]
    }

    /// Returns the index of the set that `element` belongs to (the longest matching prefix), if any
    /// such set was read.
    pub(crate) fn set_of(&self, element: &Key) -> Option<usize> {
        let element = element.as_str();
        if let [only] = *self.all {
            return element.starts_with(only.as_str()).then_some(0);
        }

        let mut ends = (0..=element.len()).rev().filter(|end| element.is_char_boundary(*end));
        ends.find_map(|end| self.indices.get(&element[..end]).copied())
    }

    /// Returns the key that reads would show `key` under. For a set element, that's the prefix.
    pub(crate) fn read_key(&self, key: &'h Key) -> &'h Key {
        self.set_of(key).map_or(key, |set| self.all[set])
    }
}

/// Translates a set history to a history with one register per element. Each set read becomes a
/// transaction that reads the selected elements. Operations keep their IDs. Fails if that takes
/// more than [`READS_MAX`] register reads, or if an element has several keys.
pub(crate) fn as_registers(
    history: &History,
    is_selected: impl Fn(&Key) -> bool,
) -> Result<History, Undecidable> {
    let prefixes = Prefixes::from_history(history);
    let mut sets = collect_elements(history, &prefixes)?;
    for set in &mut sets {
        set.keys.retain(|_, key| is_selected(key));
        set.build_read_steps();
    }

    let reads = sets.iter().map(|set| set.reads.saturating_mul(set.steps.len())).sum::<usize>();
    if reads > READS_MAX {
        return Err(Undecidable::TooManyElementReads(reads));
    }

    let mut operations = history.operations.to_vec();
    for operation in &mut operations {
        let Op::List { prefix, .. } = &operation.op else { continue };
        let set = &sets[prefixes.index(prefix)];
        set.translate_read(operation);
    }
    Ok(history.translated(Kind::RwRegister, operations))
}

/// Returns the elements that were added to or read from each set, in the same order as `prefixes`.
/// Fails if a value was added under several keys, because a set read does not say which key it saw.
fn collect_elements(
    history: &History,
    prefixes: &Prefixes<'_>,
) -> Result<Vec<Elements>, Undecidable> {
    let mut sets: Vec<Elements> = prefixes.all().iter().map(|_| Elements::default()).collect();
    for operation in &history.operations {
        if let Op::Write { key, value } = &operation.op
            && let Some(set) = prefixes.set_of(key)
        {
            let earlier_key = sets[set].keys.insert(*value, key.clone());
            if earlier_key.is_some_and(|earlier| earlier != *key) {
                return Err(Undecidable::AddedUnderSeveralKeys(*value));
            }
        }
    }

    for operation in &history.operations {
        let Op::List { prefix, .. } = &operation.op else { continue };
        let set = &mut sets[prefixes.index(prefix)];
        set.reads += 1;

        // A phantom element needs a register too.
        let Some(Reply::Listed(seen)) = operation.reply() else { continue };
        for value in seen {
            set.keys.entry(*value).or_insert_with(|| Key::new(format!("{prefix}{value}")));
        }
    }
    Ok(sets)
}

/// Returns `elements` in order, minus one occurrence for each entry in `removed`.
pub(crate) fn multiset_difference(elements: &[Value], removed: &[Value]) -> Vec<Value> {
    let mut counts: FxHashMap<Value, u32> = FxHashMap::default();
    for value in removed {
        *counts.entry(*value).or_default() += 1;
    }

    let mut difference = Vec::new();
    for value in elements {
        match counts.get_mut(value) {
            Some(count) if *count > 0 => *count -= 1,
            _ => difference.push(*value),
        }
    }
    difference
}

/// One set's elements.
#[derive(Default)]
struct Elements {
    keys: FxHashMap<Value, Key>,
    /// How many times the set was read.
    reads: usize,
    /// One read step per element, sorted by key. `indices` maps each value to its step.
    steps: Vec<Step>,
    indices: FxHashMap<Value, usize>,
}

impl Elements {
    /// Computes `steps` and `indices` from `keys`.
    fn build_read_steps(&mut self) {
        let mut sorted: Vec<(&Value, &Key)> = self.keys.iter().collect();
        sorted.sort_unstable_by_key(|(_, key)| *key);
        self.steps = sorted.iter().map(|(_, key)| Step::Read((*key).clone())).collect();
        self.indices = sorted.iter().zip(0..).map(|((value, _), index)| (**value, index)).collect();
    }

    /// Turns a read on this set into a transaction that reads each element's register.
    fn translate_read(&self, read: &mut Operation) {
        if read.op.is_local() {
            read.outcome = Outcome::Info(Reason::new("local"));
        }

        if let Outcome::Ok(Reply::Listed(seen)) = &read.outcome {
            let mut results = vec![StepReply::Read(None); self.steps.len()];
            for value in seen {
                if let Some(index) = self.indices.get(value) {
                    results[*index] = StepReply::Read(Some(*value));
                }
            }
            read.outcome = Outcome::Ok(Reply::Transacted { succeeded: true, results });
        }
        read.op = Op::transaction(self.steps.clone());
    }
}
