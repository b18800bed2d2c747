//! Runs the workloads `siblings` and `counter: { sums: false }` on simulated replicas, and compares
//! the checkers with the brute-force checker.

use std::collections::BTreeSet;

use consistency_checker::check::check_run;
use consistency_checker::recheck::brute_force;
use consistency_checker::recheck::counterexample::minimal;
use rand::RngExt;
use splitbrain_history::operation::{
    ClientId, NodeId, Op, Outcome, Reason, Reply, Siblings, Value,
};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::{complete, file, invoked, long_tests, stamp};
use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_history::{History, Operation, Origin};

use crate::WorkloadSpec;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Store {
    Correct,
    /// Correct, and all nodes share one replica.
    Linearizable,
    LastWriterWins,
    KeepsEverything,
}

/// The updates to one key that a replica has received, as operation indices.
type Replica = BTreeSet<usize>;

fn read(store: Store, op: &Op, replica: &Replica, operations: &[Operation]) -> Reply {
    let (mut values, mut seen_by_any) = (BTreeSet::new(), BTreeSet::new());
    for index in replica {
        if let Op::WriteSiblings { value, seen, .. } = &operations[*index].op {
            values.insert(*value);
            seen_by_any.extend(seen.values.iter().copied());
        }
    }
    match (op, store) {
        (Op::Read { .. }, _) => {
            return Reply::Read((!replica.is_empty()).then_some(Value(replica.len() as i64)));
        }
        (_, Store::LastWriterWins) => values = values.pop_last().into_iter().collect(),
        (_, Store::KeepsEverything) => {}
        _ => values.retain(|value| !seen_by_any.contains(value)),
    }
    Reply::Siblings(Box::new(Siblings { values, context: String::new() }))
}

/// Returns a history of `length` operations on one key by three clients, with its final reads.
fn simulate(workload: &str, store: Store, length: usize, random: &mut Stream) -> History {
    let spec: WorkloadSpec = serde_json::from_str(workload).unwrap();
    let final_read = spec.first_reads(splitbrain_history::operation::Consistency::Local).remove(0);
    let mut generator = spec.generator(Seed(random.random()));
    let (mut operations, mut replicas) =
        (Vec::<Operation>::new(), [(); 3].map(|()| Replica::new()));
    let (mut open, mut clients, mut seq) =
        ([const { None::<(usize, Option<Outcome>)> }; 3], [0, 1, 2], 0);
    while operations.len() < length || open.iter().any(Option::is_some) {
        let node = random.random_range(0..3);
        let (client, at) = (clients[node], if store == Store::Linearizable { 0 } else { node });
        if store != Store::Linearizable && random.random_ratio(1, 4) {
            let other = replicas[random.random_range(0..3)].clone();
            replicas[node].extend(other);
        }
        match open[node].take() {
            None if operations.len() >= length => continue,
            None => {
                let mut ops = std::iter::from_fn(|| generator.next(ClientId(client)));
                let op = ops.find(|op| op.key() == final_read.key()).unwrap();
                open[node] = Some((operations.len(), None));
                let node = Some(NodeId(node as u16 + 1));
                operations.push(Operation { node, ..invoked(client, op, stamp(seq)) });
            }
            Some((index, None)) => {
                let (op, fate) = (&operations[index].op, random.random_range(0..12));
                if !op.is_read() && fate > 1 {
                    replicas[at].insert(index);
                }
                let outcome = match fate {
                    0 => Outcome::Fail(Reason::new("refused")),
                    1 | 2 => Outcome::Info(Reason::new("timeout")),
                    _ if op.is_read() => Outcome::Ok(read(store, op, &replicas[at], &operations)),
                    _ => Outcome::Ok(Reply::Written),
                };
                open[node] = Some((index, Some(outcome)));
                continue;
            }
            Some((index, Some(outcome))) => {
                generator.completed(ClientId(client), &operations[index].op, &outcome);
                clients[node] += if matches!(outcome, Outcome::Info(_)) { 3 } else { 0 };
                (operations[index].outcome, operations[index].completed) =
                    (outcome, Some(stamp(seq)));
            }
        }
        seq += 1;
    }
    let merged: Replica = replicas.into_iter().flatten().collect();
    for node in 1..=3 {
        let op = final_read.clone();
        let outcome = Outcome::Ok(read(store, &op, &merged, &operations));
        let (node, completed) = (Some(NodeId(node)), Some(stamp(seq + 1)));
        let read = invoked(u32::MAX - 1, op, stamp(seq));
        operations.push(Operation { node, origin: Origin::Final, completed, outcome, ..read });
        seq += 2;
    }
    complete(spec.kind().name(), operations)
}

const SIBLINGS: &str = r#"{"siblings":{"keys":1}}"#;
const COUNTER: &str = r#"{"counter":{"keys":1,"sums":false,"reads":50}}"#;

/// Changes one read's response, or changes all final reads in the same way.
fn alter(history: History, random: &mut Stream) -> History {
    let mut operations = history.operations.into_vec();
    let (value, by) = (Value(random.random_range(1..9)), random.random_range(-2..3));
    let one = random.random_bool(0.5).then(|| random.random_range(0..operations.len() - 3));
    for (index, operation) in operations.iter_mut().enumerate() {
        if one.map_or(!operation.is_final(), |one| one != index) {
            continue;
        }
        match &mut operation.outcome {
            Outcome::Ok(Reply::Siblings(siblings)) if by < 0 => drop(siblings.values.pop_first()),
            Outcome::Ok(Reply::Siblings(siblings)) => drop(siblings.values.insert(value)),
            Outcome::Ok(Reply::Read(total)) => {
                *total =
                    Some(Value(total.map_or(0, |total| total.0) + by)).filter(|new| new.0 != 0);
            }
            _ => {}
        }
    }
    complete(history.header.kind.name(), operations)
}

/// Returns the kinds of anomaly in a history. The brute-force checker must confirm each anomaly.
fn confirmed_anomalies(history: &History) -> BTreeSet<AnomalyKind> {
    let judgements = check_run(history).judgements;
    for judgement in &judgements {
        assert!(!judgement.summary.contains("crashed"), "{}", file(history));
        for anomaly in &judgement.anomalies {
            let excerpt = file(&minimal(history, judgement, anomaly).unwrap());
            assert!(!brute_force::judge_file(&excerpt).unwrap().possible, "{anomaly:?}\n{excerpt}");
        }
    }
    judgements.iter().flat_map(|judgement| judgement.found.keys().copied()).collect()
}

#[test]
fn a_correct_store_passes_and_no_prefix_of_its_history_fails() {
    let mut random = Seed(1).stream("correct");
    for (workload, store, level) in [
        (SIBLINGS, Store::Correct, None),
        (SIBLINGS, Store::Correct, Some("eventual")),
        (COUNTER, Store::Correct, Some("eventual")),
        (COUNTER, Store::Linearizable, Some("regular")),
        (COUNTER, Store::Linearizable, None),
    ] {
        for _ in 0..long_tests::cases(100) {
            let mut history = simulate(workload, store, 60, &mut random);
            history.header.consistency = level.map(|level| level.parse().unwrap());
            let text = file(&history);
            assert!(
                check_run(&history).judgements.iter().all(|one| one.verdict == Verdict::Pass),
                "{text}"
            );
            let lines: Vec<&str> = text.lines().collect();
            for length in (2..lines.len()).rev().step_by(3) {
                let prefix = splitbrain_history::jsonl::read(lines[..length].join("\n").as_bytes());
                let judgements = check_run(&prefix.unwrap()).judgements;
                assert!(judgements.iter().all(|one| one.verdict == Verdict::Unknown), "{text}");
            }
        }
    }
}

#[test]
fn last_writer_wins_loses_writes_and_a_store_that_keeps_everything_fails_too() {
    let mut random = Seed(2).stream("broken");
    for (store, expected) in [
        (Store::LastWriterWins, AnomalyKind::LostWrite),
        (Store::KeepsEverything, AnomalyKind::Resurrected),
    ] {
        for _ in 0..long_tests::cases(100) {
            let history = simulate(SIBLINGS, store, 60, &mut random);
            assert_eq!(confirmed_anomalies(&history), [expected].into(), "{}", file(&history));
        }
    }
}

#[test]
fn the_verdicts_on_altered_histories_are_those_of_the_brute_force() {
    let mut random = Seed(3).stream("altered");
    for (workload, store, level) in [
        (SIBLINGS, Store::Correct, None),
        (COUNTER, Store::Correct, Some("eventual")),
        (COUNTER, Store::Linearizable, Some("regular")),
        (COUNTER, Store::Linearizable, None),
    ] {
        let (cases, mut invalid) = (long_tests::cases(5000), 0);
        for _ in 0..cases {
            let mut history = alter(simulate(workload, store, 12, &mut random), &mut random);
            history.header.consistency = level.map(|level| level.parse().unwrap());
            let (is_valid, text) = (confirmed_anomalies(&history).is_empty(), file(&history));
            invalid += usize::from(!is_valid);
            let is_possible = brute_force::judge_whole_file(&text).unwrap().possible;
            assert!(is_valid == is_possible, "valid: {is_valid}\n{text}");
        }
        assert!(invalid > cases / 6 && invalid < cases * 5 / 6, "{workload}: {invalid} of {cases}");
    }
}

#[test]
fn counting_the_adds_decides_linearizability_like_trying_every_order() {
    let mut random = Seed(4).stream("orders");
    for _ in 0..long_tests::cases(5000) {
        let store = if random.random_bool(0.3) { Store::Correct } else { Store::Linearizable };
        let history = alter(simulate(COUNTER, store, 10, &mut random), &mut random);
        let load = history.operations.iter().filter(|operation| !operation.is_final());
        let is_possible = |kind: &str| {
            let text = file(&complete(kind, load.clone().cloned().collect()));
            brute_force::judge_whole_file(&text).unwrap().possible
        };
        assert_eq!(
            is_possible("counter-without-sums"),
            is_possible("counter"),
            "{}",
            file(&history)
        );
    }
}
