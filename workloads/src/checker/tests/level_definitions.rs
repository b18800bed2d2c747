//! Levels of consistency against judges that share nothing with the checker: small random histories of a
//! store that mixes old and new snapshots, each held against every level by trying all orders.
//!
//! Serializability and snapshot isolation are tried by running them: some order of the transactions, or of
//! their snapshots and commits, must give every answer. Weaker levels are tried by their definitions
//! (A. Adya, "Weak Consistency", 1999; R. Biswas and C. Enea, "On the complexity of checking
//! transactional consistency", 2019) with every order of the writers of each object.

use std::collections::BTreeMap;

use rand::RngExt;

use crate::checker::consistency::judge;
use crate::checker::testing::{self, file, header};
use crate::history::level::Level;
use crate::history::{History, Micros, Operation, OperationId, Operations, Stamp};
use crate::long_tests::cases;
use crate::operation::{
    ClientId, Key, NodeId, Op, Outcome, Reason, Reply, Step, StepReply, Transaction, Value,
};
use crate::seed::{Seed, Stream};
use crate::verdict::{AnomalyKind, Verdict};

/// What each key holds: the elements of a list, or a register's value alone.
type Held = BTreeMap<usize, Vec<i64>>;

/// One step: of which key, what it wrote, and what it saw if it read.
#[derive(Clone, Debug)]
struct Did {
    key: usize,
    wrote: Option<i64>,
    saw: Vec<i64>,
}

#[derive(Clone, Debug)]
struct Tried {
    client: u32,
    begin: u64,
    /// Of one that was answered.
    end: Option<u64>,
    steps: Vec<Did>,
}

/// Writes into what is held, as a list or as a register.
fn write(held: &mut Held, key: usize, value: i64, is_list: bool) {
    let at = held.entry(key).or_default();
    if !is_list {
        at.clear();
    }
    at.push(value);
}

/// Runs steps on a snapshot; whether they see what they saw.
fn runs(it: &Tried, held: &mut Held, is_list: bool) -> bool {
    it.steps.iter().all(|step| match step.wrote {
        Some(value) => {
            write(held, step.key, value, is_list);
            true
        }
        None => it.end.is_none() || held.get(&step.key).cloned().unwrap_or_default() == step.saw,
    })
}

/// What several transactions may write.
const REPEATED: i64 = 7;

/// Transactions of three clients; each reads what is there, or old things.
fn random(stream: &mut Stream, is_list: bool, most: usize) -> Vec<Tried> {
    let mut all: Vec<Tried> = Vec::new();
    let mut open: [Option<usize>; 3] = [None; 3];
    let mut clients = [0, 1, 2];
    let mut states = vec![Held::new()];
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
        // One snapshot for all steps, or one for each.
        let mut snapshot = states.last().cloned().unwrap_or_default();
        let mut last = snapshot.clone();
        let mut steps = Vec::new();
        for number in 0..stream.random_range(1..=3) {
            if stream.random_range(0..8) < is_old {
                let own: Vec<Did> = steps.clone();
                snapshot = states[stream.random_range(0..states.len())].clone();
                for step in own.iter().filter(|it| it.wrote.is_some()) {
                    write(&mut snapshot, step.key, step.wrote.unwrap_or(0), is_list);
                }
            }
            let key = stream.random_range(0..2);
            let value = match repeats && stream.random_range(0..3) == 0 {
                true => REPEATED,
                false => 10 * (all.len() as i64 + 1) + number,
            };
            if stream.random_range(0..2) == 0 {
                write(&mut snapshot, key, value, is_list);
                write(&mut last, key, value, is_list);
                steps.push(Did { key, wrote: Some(value), saw: Vec::new() });
            } else {
                let saw = snapshot.get(&key).cloned().unwrap_or_default();
                steps.push(Did { key, wrote: None, saw });
            }
        }
        // Some are lost, and some come before others that were there.
        match stream.random_range(0..10) {
            0 => {}
            1 => states.insert(states.len() - 1, last),
            _ => states.push(last),
        }
        open[place] = Some(all.len());
        all.push(Tried { client: clients[place], begin: seq, end: None, steps });
    }
    all
}

fn history(all: &[Tried], is_list: bool) -> History {
    let stamp = |seq: u64| Stamp { seq, at: Micros(seq * 1000) };
    let key = |step: &Did| testing::key(["x", "y"][step.key]);
    let operation = |(id, it): (u32, &Tried)| {
        let asked = |step: &Did| -> (Step, StepReply) {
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
        let (then, results) = it.steps.iter().map(asked).unzip();
        let transaction = Transaction { then, ..Transaction::default() };
        Operation {
            id: OperationId(id),
            client: ClientId(it.client),
            node: Some(NodeId(1)),
            op: Op::Transaction(Box::new(transaction)),
            is_final: false,
            waited: Micros(0),
            invoked: stamp(it.begin),
            completed: it.end.map(stamp),
            outcome: match it.end {
                Some(_) => Outcome::Ok(Reply::Transacted { succeeded: true, results }),
                None => Outcome::Info(Reason::new("timeout")),
            },
        }
    };
    let operations = Operations::in_order((0..).zip(all).map(operation).collect());
    let workload = if is_list { "append" } else { "rw-register" };
    History { header: header(workload), operations, complete: true }
}

/// A random history of at most so many transactions.
pub(crate) fn random_history(stream: &mut Stream, is_list: bool, most: usize) -> History {
    history(&random(stream, is_list, most), is_list)
}

/// What orders two transactions beside their answers.
#[derive(Clone, Copy, PartialEq)]
enum Time {
    Free,
    Sessions,
    Real,
}

fn is_before(one: &Tried, two: &Tried, time: Time) -> bool {
    match time {
        Time::Free => false,
        Time::Sessions => one.client == two.client && one.begin < two.begin,
        Time::Real => one.end.is_some_and(|end| end < two.begin),
    }
}

/// Whether some order of transactions, those of unknown outcome or not, gives every answer.
fn is_serial(all: &[Tried], done: usize, held: &Held, time: Time, is_list: bool) -> bool {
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

/// A transaction that has its snapshot and is not committed.
#[derive(Clone)]
struct Running {
    index: usize,
    snapshot: Held,
    /// What was committed since its snapshot.
    over: Vec<usize>,
}

/// Whether some order of snapshots and commits gives every answer, so that of two transactions that
/// write one key one commits before the other takes its snapshot.
fn is_isolated(
    all: &[Tried],
    (begun, done): (usize, usize),
    running: &[Running],
    held: &Held,
    time: Time,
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
        running.push(Running { index, snapshot: held.clone(), over: Vec::new() });
        is_isolated(all, (begun | 1 << index, done), &running, held, time, is_list)
    });
    begins
        || (0..running.len()).any(|place| {
            let Running { index, mut snapshot, over } = running[place].clone();
            let wrote: Vec<usize> =
                all[index].steps.iter().filter(|it| it.wrote.is_some()).map(|it| it.key).collect();
            if wrote.iter().any(|key| over.contains(key)) {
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
            running.iter_mut().for_each(|it| it.over.extend(&wrote));
            is_isolated(all, (begun, done | 1 << index), &running, &next, time, is_list)
        })
}

/// The levels that are defined by what may not be between transactions.
#[derive(Clone, Copy, PartialEq)]
enum Defined {
    ReadCommitted,
    ConsistentView,
    Causal,
    Pram,
    MonotonicReads,
    ReadYourWrites,
}

/// Whether a transaction sees what it saw and wrote before.
fn sees_itself(it: &Tried, is_list: bool) -> bool {
    // What it wrote since it last read, behind what it read then.
    let mut known: BTreeMap<usize, (Option<Vec<i64>>, Vec<i64>)> = BTreeMap::new();
    it.steps.iter().all(|step| {
        let (read, own) = known.entry(step.key).or_default();
        let Some(value) = step.wrote else {
            let fits = match read {
                Some(read) if !is_list => {
                    step.saw == own.last().map_or(read.clone(), |it| vec![*it])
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

/// Every order of some numbers.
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

/// Whether some order of all writers fits the definition. Of lists, it must also be that of their elements.
fn is_defined(all: &[Tried], level: Defined, is_list: bool) -> bool {
    let count = all.len();
    let last = |it: &Tried, key: usize| {
        it.steps
            .iter()
            .rev()
            .find(|step| step.key == key && step.wrote.is_some())
            .and_then(|it| it.wrote)
    };
    let writer = |value: i64| (value / 10 - 1) as usize;
    // Who read what of whom that was not its own; nobody reads what is not left, or is torn.
    let mut reads: Vec<(usize, usize, Option<usize>)> = Vec::new();
    for (reader, it) in all.iter().enumerate().filter(|(_, it)| it.end.is_some()) {
        for (place, step) in it.steps.iter().enumerate().filter(|(_, it)| it.wrote.is_none()) {
            let own = it.steps[..place]
                .iter()
                .rev()
                .find(|own| own.key == step.key && own.wrote.is_some());
            let seen = step.saw.last().copied();
            if let Some(own) = own {
                let all_own = it.steps[..place].iter().filter(|own| own.key == step.key);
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
    let mut answered = all.iter().filter(|it| it.end.is_some());
    if level != Defined::ReadCommitted && !answered.all(|it| sees_itself(it, is_list)) {
        return false;
    }
    let answers = all.iter().filter(|it| it.end.is_some()).flat_map(|it| &it.steps);
    let shown: Vec<usize> = answers.flat_map(|it| &it.saw).map(|value| writer(*value)).collect();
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
    // Who reads a list sees all its elements.
    for (reader, it) in all.iter().enumerate().filter(|(_, it)| it.end.is_some()) {
        let by = it.steps.iter().flat_map(|step| &step.saw).map(|value| writer(*value));
        wr.extend(by.filter(|by| *by != reader).map(|by| (by, reader)));
    }
    let mut heard = wr.clone();
    for one in &seen {
        let later = seen.iter().filter(|two| is_before(&all[*one], &all[**two], Time::Sessions));
        heard.extend(later.map(|two| (*one, *two)));
    }
    let heard = reach(&heard);
    let writes = |index: usize, key: usize| last(&all[index], key).is_some();
    // A version of a list has the elements of all versions before it, in their order.
    let fits = |order: &[usize], step: &Did| {
        let mut by: Vec<usize> = step.saw.iter().map(|value| writer(*value)).collect();
        by.dedup();
        let until = by.last().and_then(|last| order.iter().position(|it| it == last));
        let writers = order[..until.map_or(0, |last| last + 1)].iter().copied();
        !is_list || by == writers.filter(|it| writes(*it, step.key)).collect::<Vec<_>>()
    };
    let steps = || all.iter().filter(|it| it.end.is_some()).flat_map(|it| &it.steps);
    let is_later = |one: usize, two: usize| is_before(&all[one], &all[two], Time::Sessions);
    // Each client has an order of all writes, and of what it read itself.
    let is_explained = |client: u32, order: &[usize]| {
        let is_kept = |one: usize, two: usize| match level {
            Defined::Causal => !heard[two][one],
            _ => !is_later(two, one),
        };
        let mut held = Held::new();
        (0..order.len()).all(|at| order[at..].iter().all(|two| is_kept(order[at], *two)))
            && order.iter().all(|index| match &all[*index] {
                own if own.client == client => runs(own, &mut held, is_list),
                other => {
                    let writes = other.steps.iter().filter_map(|it| Some((it.key, it.wrote?)));
                    writes.for_each(|(key, value)| write(&mut held, key, value, is_list));
                    true
                }
            })
    };
    // The versions of a key have an order for each client, in which what it read never goes back, or is
    // never older than what it wrote.
    let never_goes_back = |client: u32, key: usize| {
        let of_key = |index: &usize| writes(*index, key);
        let writers: Vec<usize> = seen.iter().copied().filter(of_key).collect();
        let own = (0..count).filter(|it| all[*it].client == client && all[*it].end.is_some());
        let own: Vec<(usize, Option<usize>)> = match is_list {
            // Behind its own elements it saw what was there before.
            true => own
                .flat_map(|reader| all[reader].steps.iter().map(move |step| (reader, step)))
                .filter(|(_, step)| step.key == key && step.wrote.is_none())
                .map(|(reader, step)| {
                    let by = step.saw.iter().rev().map(|value| writer(*value));
                    (reader, by.into_iter().find(|by| *by != reader))
                })
                .collect(),
            false => {
                let own = reads.iter().filter(|it| all[it.0].client == client && it.1 == key);
                own.map(|(reader, _, by)| (*reader, *by)).collect()
            }
        };
        orders(&writers).iter().any(|order| {
            let place = |by: Option<usize>| order.iter().position(|it| Some(*it) == by);
            let is_in_order = |at: usize| order[at..].iter().all(|two| !is_later(*two, order[at]));
            (is_list || (0..order.len()).all(is_in_order))
                && steps().filter(|step| step.key == key).all(|step| fits(order, step))
                && match level {
                    Defined::MonotonicReads => {
                        own.windows(2).all(|pair| place(pair[0].1) <= place(pair[1].1))
                    }
                    _ => own.iter().all(|(reader, saw)| {
                        let wrote = order.iter().copied().filter(|it| all[*it].end.is_some());
                        let mut wrote = wrote.filter(|it| is_later(*it, *reader));
                        wrote.all(|own| place(Some(own)) <= place(*saw))
                    }),
                }
        })
    };
    let clients = || all.iter().map(|it| it.client);
    match level {
        Defined::Causal | Defined::Pram => {
            let orders = orders(&seen);
            return clients().all(|client| orders.iter().any(|it| is_explained(client, it)));
        }
        Defined::MonotonicReads | Defined::ReadYourWrites => {
            return clients().all(|client| (0..2).all(|key| never_goes_back(client, key)));
        }
        Defined::ReadCommitted | Defined::ConsistentView => {}
    }
    orders(&seen).iter().any(|order| {
        let place = |index: usize| order.iter().position(|it| *it == index).unwrap_or(0);
        if !steps().all(|step| fits(order, step)) {
            return false;
        }
        let mut ww = Vec::new();
        for key in 0..2 {
            let writers: Vec<usize> = order.iter().copied().filter(|it| writes(*it, key)).collect();
            for (at, one) in writers.iter().enumerate() {
                ww.extend(writers[at + 1..].iter().map(|two| (*one, *two)));
            }
        }
        let missed = |reader: usize, key: usize, by: Option<usize>| {
            let later =
                order.iter().copied().filter(move |it| by.is_none_or(|by| place(by) < place(*it)));
            later
                .filter(move |it| *it != reader && writes(*it, key) && by != Some(*it))
                .collect::<Vec<_>>()
        };
        let all_of: Vec<(usize, usize)> = ww.iter().chain(&wr).copied().collect();
        let reach = reach(&all_of);
        let has_no_cycle = (0..count).all(|index| !reach[index][index]);
        has_no_cycle
            && (level == Defined::ReadCommitted
                || reads.iter().all(|(reader, key, by)| {
                    missed(*reader, *key, *by).iter().all(|other| !reach[*other][*reader])
                }))
    })
}

/// The weakest of the levels here that forbids a kind of cycle.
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

/// Holds a random history against every level; says at which of them the judges disagree. Counts what the
/// checker leaves open.
pub(crate) fn level_case(
    stream: &mut Stream,
    case: usize,
    open: &mut usize,
) -> Result<bool, String> {
    let is_list = case.is_multiple_of(2);
    let all = random(stream, is_list, 4);
    let history = history(&all, is_list);
    let serial = |time| is_serial(&all, 0, &Held::new(), time, is_list);
    let isolated = |time| is_isolated(&all, (0, 0), &[], &Held::new(), time, is_list);
    let is_strict = serial(Time::Real);
    let steps = || all.iter().flat_map(|it| &it.steps);
    let repeats = steps().any(|step| step.wrote == Some(REPEATED));
    // The definitions ask who wrote what was read.
    let is_defined_at_all = !steps().any(|step| step.saw.last() == Some(&REPEATED));
    let defined = |level| is_defined_at_all && is_defined(&all, level, is_list);
    let levels = [
        ("strict-serializable", is_strict),
        ("strong-session-serializable", serial(Time::Sessions)),
        ("serializable", serial(Time::Free)),
        ("strong-snapshot-isolation", isolated(Time::Real)),
        ("strong-session-snapshot-isolation", isolated(Time::Sessions)),
        ("snapshot-isolation", isolated(Time::Free)),
        ("consistent-view", defined(Defined::ConsistentView)),
        ("read-committed", defined(Defined::ReadCommitted)),
        ("causal-memory", defined(Defined::Causal)),
        ("pram", defined(Defined::Pram)),
        ("monotonic-reads", defined(Defined::MonotonicReads)),
        ("read-your-writes", defined(Defined::ReadYourWrites)),
    ];
    let levels = &levels[..if is_defined_at_all { 12 } else { 6 }];
    for (level, is_kept) in levels.iter().copied() {
        let judgement = judge(&history, Level::named(level));
        // What is found has the name of something that a level forbids which is broken.
        let refuted = judgement.found.keys().filter_map(|kind| refutes(*kind));
        let is_wrong =
            |(name, is_kept): &&(&str, bool)| *is_kept && refuted.clone().any(|it| it == *name);
        if let Some((name, _)) = levels.iter().find(is_wrong) {
            return Err(format!("{name} is kept, but {judgement:#?}\n{}", file(&history)));
        }
        let agrees = match judgement.verdict {
            Verdict::Pass => is_kept,
            Verdict::Fail => !is_kept,
            Verdict::Unknown => {
                let is_answered = !judgement.summary.contains("nothing can be checked");
                // Lists with several orders, and what sessions read that they should never see.
                let is_torn = judgement.summary.contains("no order in common");
                let is_session = ["monotonic-reads", "read-your-writes"].contains(&level);
                *open += usize::from(is_answered && !repeats && !is_torn && !is_session);
                true
            }
        };
        if !agrees {
            return Err(format!("{level}: {is_kept}, but {judgement:#?}\n{}", file(&history)));
        }
    }
    Ok(!is_strict)
}

#[test]
fn every_level_is_judged_as_trying_all_orders_judges_it() {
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
