//! Compares the consistency level checkers with the levels' definitions, on small random histories
//! from a store that mixes old and new snapshots. The reference checkers share no code with the
//! real checker.
//!
//! We check serializability and snapshot isolation by execution: some order of transactions, or of
//! their snapshots and commits, must produce every response. We check weaker levels against their
//! definitions (A. Adya, "Weak Consistency", 1999; R. Biswas and C. Enea, "On the complexity of
//! checking transactional consistency", 2019) under every version order.

use std::collections::BTreeMap;

use anyhow::bail;
use rand::RngExt;
use splitbrain_history::level::Level;
use splitbrain_history::operation::{
    Key, Op, Outcome, Reason, Reply, Step, StepReply, Transaction, Value,
};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests::cases;
use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_history::{History, Operation};

use crate::check::level::judge;
use crate::recheck::testing::{self, complete, file, invoked, stamp};
use crate::search::Budget;

/// Each key's contents: a list's elements, or a register's single value.
type State = BTreeMap<usize, Vec<i64>>;

/// A step that either writes `wrote` to a key, or reads it and returns `saw`.
#[derive(Clone, Debug)]
struct TestStep {
    key: usize,
    wrote: Option<i64>,
    saw: Vec<i64>,
}

#[derive(Clone, Debug)]
struct TestTransaction {
    client: u32,
    begin: u64,
    /// `None` if the outcome is unknown.
    end: Option<u64>,
    steps: Vec<TestStep>,
}

/// Appends to a list, or overwrites a register.
fn write(held: &mut State, key: usize, value: i64, is_list: bool) {
    let at = held.entry(key).or_default();
    if !is_list {
        at.clear();
    }
    at.push(value);
}

/// Executes a transaction on a state, and returns whether its reads match.
fn runs(txn: &TestTransaction, held: &mut State, is_list: bool) -> bool {
    txn.steps.iter().all(|step| match step.wrote {
        Some(value) => {
            write(held, step.key, value, is_list);
            true
        }
        None => txn.end.is_none() || held.get(&step.key).cloned().unwrap_or_default() == step.saw,
    })
}

/// The only value that several transactions may write.
const REPEATED: i64 = 7;

/// Generates transactions of three clients, which read from current or old snapshots.
fn random(stream: &mut Stream, is_list: bool, most: usize) -> Vec<TestTransaction> {
    let mut all: Vec<TestTransaction> = Vec::new();
    let mut open: [Option<usize>; 3] = [None; 3];
    let mut clients = [0, 1, 2];
    let mut states = vec![State::new()];
    let (mut left, mut seq) = (stream.random_range(2..=most), 0);
    let is_old = stream.random_range(0..7);
    let repeats = !is_list && stream.random_range(0..8) == 0;
    while left > 0 || open.iter().any(Option::is_some) {
        let place = stream.random_range(0..3);
        seq += 1;
        if let Some(index) = open[place].take() {
            all[index].end = (stream.random_range(0..8) > 0).then_some(seq);
            if all[index].end.is_none() {
                clients[place] += 3;
            }
            continue;
        }
        if left == 0 {
            continue;
        }
        left -= 1;
        // Use either one snapshot for all steps, or one per step.
        let mut snapshot = states.last().cloned().unwrap_or_default();
        let mut last = snapshot.clone();
        let mut steps = Vec::new();
        for number in 0..stream.random_range(1..=3) {
            if stream.random_range(0..8) < is_old {
                let own: Vec<TestStep> = steps.clone();
                snapshot = states[stream.random_range(0..states.len())].clone();
                for step in own.iter().filter(|step| step.wrote.is_some()) {
                    write(&mut snapshot, step.key, step.wrote.unwrap_or(0), is_list);
                }
            }
            let key = stream.random_range(0..2);
            let value = if repeats && stream.random_range(0..3) == 0 {
                REPEATED
            } else {
                10 * (all.len() as i64 + 1) + number
            };
            if stream.random_range(0..2) == 0 {
                write(&mut snapshot, key, value, is_list);
                write(&mut last, key, value, is_list);
                steps.push(TestStep { key, wrote: Some(value), saw: Vec::new() });
            } else {
                let saw = snapshot.get(&key).cloned().unwrap_or_default();
                steps.push(TestStep { key, wrote: None, saw });
            }
        }
        // Some commits are lost, and some are ordered before the previous one.
        match stream.random_range(0..10) {
            0 => {}
            1 => states.insert(states.len() - 1, last),
            _ => states.push(last),
        }
        open[place] = Some(all.len());
        all.push(TestTransaction { client: clients[place], begin: seq, end: None, steps });
    }
    all
}

fn history(all: &[TestTransaction], is_list: bool) -> History {
    let key = |step: &TestStep| testing::key(["x", "y"][step.key]);
    let operation = |txn: &TestTransaction| {
        let translate = |step: &TestStep| -> (Step, StepReply) {
            let key: Key = key(step);
            match (step.wrote, is_list) {
                (Some(value), true) => (Step::Append(key, Value(value)), StepReply::Done),
                (Some(value), false) => (Step::Write(key, Value(value)), StepReply::Done),
                (None, true) => {
                    let seen = step.saw.iter().copied().map(Value).collect();
                    (Step::ReadList(key), StepReply::Listed(seen))
                }
                (None, false) => {
                    (Step::Read(key), StepReply::Read(step.saw.last().copied().map(Value)))
                }
            }
        };
        let (then, results) = txn.steps.iter().map(translate).unzip();
        let transaction = Transaction { then, ..Transaction::default() };
        Operation {
            completed: txn.end.map(stamp),
            outcome: match txn.end {
                Some(_) => Outcome::Ok(Reply::Transacted { succeeded: true, results }),
                None => Outcome::Info(Reason::new("timeout")),
            },
            ..invoked(txn.client, Op::Transaction(Box::new(transaction)), stamp(txn.begin))
        }
    };
    complete(if is_list { "append" } else { "rw-register" }, all.iter().map(operation).collect())
}

/// Generates a history of at most `most` transactions.
pub(crate) fn random_history(stream: &mut Stream, is_list: bool, most: usize) -> History {
    history(&random(stream, is_list, most), is_list)
}

/// The order that transactions must respect, in addition to producing their responses.
#[derive(Clone, Copy, PartialEq)]
enum RequiredOrder {
    Free,
    Sessions,
    Real,
}

fn is_before(one: &TestTransaction, two: &TestTransaction, time: RequiredOrder) -> bool {
    match time {
        RequiredOrder::Free => false,
        RequiredOrder::Sessions => one.client == two.client && one.begin < two.begin,
        RequiredOrder::Real => one.end.is_some_and(|end| end < two.begin),
    }
}

/// Returns whether some serial order produces every response. Transactions with unknown outcomes
/// are optional.
fn is_serial(
    all: &[TestTransaction],
    done: usize,
    held: &State,
    time: RequiredOrder,
    is_list: bool,
) -> bool {
    let is_left = |index: usize| done & (1 << index) == 0;
    if (0..all.len()).all(|index| !is_left(index) || all[index].end.is_none()) {
        return true;
    }
    (0..all.len()).filter(|index| is_left(*index)).any(|index| {
        let waits = |other: usize| is_left(other) && is_before(&all[other], &all[index], time);
        let mut next = held.clone();
        !(0..all.len()).any(|other| all[other].end.is_some() && waits(other))
            && runs(&all[index], &mut next, is_list)
            && is_serial(all, done | 1 << index, &next, time, is_list)
    })
}

/// A transaction that has taken its snapshot but has not committed.
#[derive(Clone)]
struct OpenTransaction {
    index: usize,
    snapshot: State,
    /// The keys that other transactions have written since the snapshot.
    overwritten: Vec<usize>,
}

/// Returns whether some order of snapshots and commits produces every response, with no two
/// concurrent writers on the same key.
fn is_isolated(
    all: &[TestTransaction],
    (begun, done): (usize, usize),
    running: &[OpenTransaction],
    held: &State,
    time: RequiredOrder,
    is_list: bool,
) -> bool {
    let is_left = |index: usize| begun & (1 << index) == 0;
    let is_over = |index: usize| done & (1 << index) != 0 || all[index].end.is_none();
    if (0..all.len()).all(is_over) {
        return true;
    }
    let begins = (0..all.len()).filter(|index| is_left(*index)).any(|index| {
        let waits = |other: usize| {
            done & (1 << other) == 0
                && all[other].end.is_some()
                && is_before(&all[other], &all[index], time)
        };
        if (0..all.len()).any(waits) {
            return false;
        }
        let mut running = running.to_vec();
        running.push(OpenTransaction { index, snapshot: held.clone(), overwritten: Vec::new() });
        is_isolated(all, (begun | 1 << index, done), &running, held, time, is_list)
    });
    begins
        || (0..running.len()).any(|place| {
            let OpenTransaction { index, mut snapshot, overwritten } = running[place].clone();
            let wrote: Vec<usize> = all[index]
                .steps
                .iter()
                .filter(|step| step.wrote.is_some())
                .map(|step| step.key)
                .collect();
            if wrote.iter().any(|key| overwritten.contains(key)) {
                return false;
            }
            if !runs(&all[index], &mut snapshot, is_list) {
                return false;
            }
            let mut next = held.clone();
            for key in &wrote {
                next.insert(*key, snapshot[key].clone());
            }
            let mut running = running.to_vec();
            running.remove(place);
            running.iter_mut().for_each(|txn| txn.overwritten.extend(&wrote));
            is_isolated(all, (begun, done | 1 << index), &running, &next, time, is_list)
        })
}

/// The levels that are defined by forbidden dependencies.
#[derive(Clone, Copy, PartialEq)]
enum DefinedLevel {
    ReadCommitted,
    ConsistentView,
    MonotonicReads,
    ReadYourWrites,
}

/// Returns whether a transaction's reads agree with its own earlier reads and writes.
fn sees_itself(txn: &TestTransaction, is_list: bool) -> bool {
    // For each key, the last read and the transaction's writes since then.
    let mut known: BTreeMap<usize, (Option<Vec<i64>>, Vec<i64>)> = BTreeMap::new();
    txn.steps.iter().all(|step| {
        let (read, own) = known.entry(step.key).or_default();
        let Some(value) = step.wrote else {
            let fits = match read {
                Some(read) if !is_list => {
                    step.saw == own.last().map_or(read.clone(), |value| vec![*value])
                }
                Some(read) => step.saw == [&read[..], &own[..]].concat(),
                None if !is_list => own.last().is_none_or(|own| step.saw == [*own]),
                None => step.saw.ends_with(own),
            };
            (*read, *own) = (Some(step.saw.clone()), Vec::new());
            return fits;
        };
        own.push(value);
        true
    })
}

/// Returns all permutations.
fn orders(numbers: &[usize]) -> Vec<Vec<usize>> {
    if numbers.is_empty() {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for (place, first) in numbers.iter().enumerate() {
        let mut rest = numbers.to_vec();
        rest.remove(place);
        for mut order in orders(&rest) {
            order.insert(0, *first);
            all.push(order);
        }
    }
    all
}

/// Returns whether some writer order satisfies the definition. For lists, it must match the element
/// order.
#[expect(clippy::too_many_lines, reason = "the definitions of all levels in one place")]
fn is_defined(all: &[TestTransaction], level: DefinedLevel, is_list: bool) -> bool {
    let count = all.len();
    let last = |txn: &TestTransaction, key: usize| {
        txn.steps
            .iter()
            .rev()
            .find(|step| step.key == key && step.wrote.is_some())
            .and_then(|step| step.wrote)
    };
    let writer = |value: i64| (value / 10 - 1) as usize;
    // The external reads as (reader, key, writer). Intermediate reads violate all of these levels.
    let mut reads: Vec<(usize, usize, Option<usize>)> = Vec::new();
    for (reader, txn) in all.iter().enumerate().filter(|(_, txn)| txn.end.is_some()) {
        for (place, step) in txn.steps.iter().enumerate().filter(|(_, step)| step.wrote.is_none()) {
            let own = txn.steps[..place]
                .iter()
                .rev()
                .find(|own| own.key == step.key && own.wrote.is_some());
            let seen = step.saw.last().copied();
            if let Some(own) = own {
                let all_own = txn.steps[..place].iter().filter(|own| own.key == step.key);
                let all_own: Vec<i64> = all_own.filter_map(|own| own.wrote).collect();
                if seen != own.wrote || is_list && !step.saw.ends_with(&all_own) {
                    return false;
                }
                continue;
            }
            if let Some(value) = seen
                && (writer(value) == reader || last(&all[writer(value)], step.key) != Some(value))
            {
                return false;
            }
            reads.push((reader, step.key, seen.map(writer)));
        }
    }
    let mut answered = all.iter().filter(|txn| txn.end.is_some());
    if level != DefinedLevel::ReadCommitted && !answered.all(|txn| sees_itself(txn, is_list)) {
        return false;
    }
    let answers = all.iter().filter(|txn| txn.end.is_some()).flat_map(|txn| &txn.steps);
    let shown: Vec<usize> =
        answers.flat_map(|step| &step.saw).map(|value| writer(*value)).collect();
    let is_seen = |index: &usize| all[*index].end.is_some() || shown.contains(index);
    let seen: Vec<usize> = (0..count).filter(is_seen).collect();
    let reach = |edges: &[(usize, usize)]| {
        let mut reach = vec![vec![false; count]; count];
        edges.iter().for_each(|(from, to)| reach[*from][*to] = true);
        for middle in 0..count {
            for from in 0..count {
                for to in 0..count {
                    reach[from][to] |= reach[from][middle] && reach[middle][to];
                }
            }
        }
        reach
    };
    let mut wr: Vec<(usize, usize)> =
        reads.iter().filter_map(|(reader, _, by)| Some(((*by)?, *reader))).collect();
    // A list read depends on the writers of all its elements.
    for (reader, txn) in all.iter().enumerate().filter(|(_, txn)| txn.end.is_some()) {
        let by = txn.steps.iter().flat_map(|step| &step.saw).map(|value| writer(*value));
        wr.extend(by.filter(|by| *by != reader).map(|by| (by, reader)));
    }
    let writes = |index: usize, key: usize| last(&all[index], key).is_some();
    // Each list version contains the elements from all earlier versions, in order.
    let fits = |order: &[usize], step: &TestStep| {
        let mut by: Vec<usize> = step.saw.iter().map(|value| writer(*value)).collect();
        by.dedup();
        let until = by.last().and_then(|last| order.iter().position(|index| index == last));
        let writers = order[..until.map_or(0, |last| last + 1)].iter().copied();
        !is_list || by == writers.filter(|index| writes(*index, step.key)).collect::<Vec<_>>()
    };
    let steps = || all.iter().filter(|txn| txn.end.is_some()).flat_map(|txn| &txn.steps);
    let is_later =
        |one: usize, two: usize| is_before(&all[one], &all[two], RequiredOrder::Sessions);
    // Each client needs a version order in which its reads never go back, or never precede its own
    // writes.
    let never_goes_back = |client: u32, key: usize| {
        let writes_key = |index: &usize| writes(*index, key);
        let writers: Vec<usize> = seen.iter().copied().filter(writes_key).collect();
        let own =
            (0..count).filter(|index| all[*index].client == client && all[*index].end.is_some());
        let own: Vec<(usize, Option<usize>)> = if is_list {
            // Skip the reader's own elements to find the version that it saw.
            own.flat_map(|reader| all[reader].steps.iter().map(move |step| (reader, step)))
                .filter(|(_, step)| step.key == key && step.wrote.is_none())
                .map(|(reader, step)| {
                    let by = step.saw.iter().rev().map(|value| writer(*value));
                    (reader, by.into_iter().find(|by| *by != reader))
                })
                .collect()
        } else {
            {
                let own = reads.iter().filter(|read| all[read.0].client == client && read.1 == key);
                own.map(|(reader, _, by)| (*reader, *by)).collect()
            }
        };
        orders(&writers).iter().any(|order| {
            let place = |by: Option<usize>| order.iter().position(|index| Some(*index) == by);
            let is_in_order = |at: usize| order[at..].iter().all(|two| !is_later(*two, order[at]));
            (is_list || (0..order.len()).all(is_in_order))
                && steps().filter(|step| step.key == key).all(|step| fits(order, step))
                && match level {
                    DefinedLevel::MonotonicReads => {
                        own.windows(2).all(|pair| place(pair[0].1) <= place(pair[1].1))
                    }
                    _ => own.iter().all(|(reader, saw)| {
                        let wrote = order.iter().copied().filter(|index| all[*index].end.is_some());
                        let mut wrote = wrote.filter(|index| is_later(*index, *reader));
                        wrote.all(|own| place(Some(own)) <= place(*saw))
                    }),
                }
        })
    };
    let clients = || all.iter().map(|txn| txn.client);
    match level {
        DefinedLevel::MonotonicReads | DefinedLevel::ReadYourWrites => {
            return clients().all(|client| (0..2).all(|key| never_goes_back(client, key)));
        }
        DefinedLevel::ReadCommitted | DefinedLevel::ConsistentView => {}
    }
    orders(&seen).iter().any(|order| {
        let place = |index: usize| order.iter().position(|other| *other == index).unwrap_or(0);
        if !steps().all(|step| fits(order, step)) {
            return false;
        }
        let mut ww = Vec::new();
        for key in 0..2 {
            let writers: Vec<usize> =
                order.iter().copied().filter(|other| writes(*other, key)).collect();
            for (at, one) in writers.iter().enumerate() {
                ww.extend(writers[at + 1..].iter().map(|two| (*one, *two)));
            }
        }
        let missed = |reader: usize, key: usize, by: Option<usize>| {
            let later = order
                .iter()
                .copied()
                .filter(move |other| by.is_none_or(|by| place(by) < place(*other)));
            later
                .filter(move |other| *other != reader && writes(*other, key) && by != Some(*other))
                .collect::<Vec<_>>()
        };
        let all_of: Vec<(usize, usize)> = ww.iter().chain(&wr).copied().collect();
        let reach = reach(&all_of);
        let has_no_cycle = (0..count).all(|index| !reach[index][index]);
        has_no_cycle
            && (level == DefinedLevel::ReadCommitted
                || reads.iter().all(|(reader, key, by)| {
                    missed(*reader, *key, *by).iter().all(|other| !reach[*other][*reader])
                }))
    })
}

/// Returns the weakest of these levels that forbids a kind of cycle.
fn refutes(kind: AnomalyKind) -> Option<&'static str> {
    Some(match kind {
        AnomalyKind::G0 | AnomalyKind::G1c => "read-committed",
        AnomalyKind::GSingle => "consistent-view",
        AnomalyKind::GNonadjacent | AnomalyKind::LostUpdate => "snapshot-isolation",
        AnomalyKind::G2 => "serializable",
        AnomalyKind::GSingleProcess | AnomalyKind::GNonadjacentProcess => {
            "strong-session-snapshot-isolation"
        }
        AnomalyKind::G2Process => "strong-session-serializable",
        AnomalyKind::GSingleRealTime | AnomalyKind::GNonadjacentRealTime => {
            "strong-snapshot-isolation"
        }
        _ => return None,
    })
}

/// Judges a random history at every level, and returns whether it is not strictly serializable.
/// Adds the undecided verdicts to `open`.
pub(crate) fn level_case(
    stream: &mut Stream,
    case: usize,
    open: &mut usize,
) -> anyhow::Result<bool> {
    let is_list = case.is_multiple_of(2);
    let all = random(stream, is_list, 4);
    let history = history(&all, is_list);
    let serial = |time| is_serial(&all, 0, &State::new(), time, is_list);
    let isolated = |time| is_isolated(&all, (0, 0), &[], &State::new(), time, is_list);
    let is_strict = serial(RequiredOrder::Real);
    let steps = || all.iter().flat_map(|txn| &txn.steps);
    let repeats = steps().any(|step| step.wrote == Some(REPEATED));
    // The definitions need a unique writer for each read.
    let is_defined_at_all = !steps().any(|step| step.saw.last() == Some(&REPEATED));
    let defined = |level| is_defined_at_all && is_defined(&all, level, is_list);
    let levels = [
        ("strict-serializable", is_strict),
        ("strong-session-serializable", serial(RequiredOrder::Sessions)),
        ("serializable", serial(RequiredOrder::Free)),
        ("strong-snapshot-isolation", isolated(RequiredOrder::Real)),
        ("strong-session-snapshot-isolation", isolated(RequiredOrder::Sessions)),
        ("snapshot-isolation", isolated(RequiredOrder::Free)),
        ("consistent-view", defined(DefinedLevel::ConsistentView)),
        ("read-committed", defined(DefinedLevel::ReadCommitted)),
        ("monotonic-reads", defined(DefinedLevel::MonotonicReads)),
        ("read-your-writes", defined(DefinedLevel::ReadYourWrites)),
    ];
    let levels = &levels[..if is_defined_at_all { levels.len() } else { 6 }];
    for (level, is_kept) in levels.iter().copied() {
        let judgement = judge(&history, Level::named(level), Budget::default());
        // Each reported anomaly must be one that some violated level forbids.
        let refuted = judgement.found.keys().filter_map(|kind| refutes(*kind));
        let is_wrong = |(name, is_kept): &&(&str, bool)| {
            *is_kept && refuted.clone().any(|level| level == *name)
        };
        if let Some((name, _)) = levels.iter().find(is_wrong) {
            bail!("{name} is kept, but {judgement:#?}\n{}", file(&history));
        }
        let agrees = match judgement.verdict {
            Verdict::Pass => is_kept,
            Verdict::Fail => !is_kept,
            Verdict::Unknown => {
                let is_answered = !judgement.summary.contains("nothing can be checked");
                // Incompatible orders and the session guarantees may stay undecided.
                let is_incompatible = judgement.summary.contains("no order in common");
                let is_session = ["monotonic-reads", "read-your-writes"].contains(&level);
                *open += usize::from(is_answered && !repeats && !is_incompatible && !is_session);
                true
            }
        };
        if !agrees {
            bail!("{level}: {is_kept}, but {judgement:#?}\n{}", file(&history));
        }
    }
    Ok(!is_strict)
}

#[test]
fn every_level_agrees_with_its_definition() {
    let mut stream = Seed(20_261_219).stream("levels");
    let (mut broken, mut open) = (0, 0);
    let count = cases(40_000);
    for case in 0..count {
        let is_broken = level_case(&mut stream, case, &mut open);
        broken += usize::from(is_broken.unwrap_or_else(|why| panic!("{case}: {why}")));
    }
    assert!(broken * 8 > count && broken * 5 < count * 4, "{broken} of {count} are broken");
    assert!(open * 50 < count, "{open} of {count} were left open");
}
