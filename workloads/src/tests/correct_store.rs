//! Takes a correct `register` history, corrupts one read at a time, and verifies that the checker
//! notices.

use std::collections::BTreeMap;

use consistency_checker::check::check_run;
use splitbrain_history::operation::{ClientId, Op, Outcome, Reply, Value};
use splitbrain_history::seed::Seed;
use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_history::{History, Micros, Operation, Operations, Origin, Timestamp, testing};

use crate::WorkloadSpec;

/// Generates a history with overlapping operations, by simulating a correct store.
fn correct_history(count: usize) -> History {
    let spec = WorkloadSpec::Register(Default::default());
    let mut generator = spec.generator(Seed(5));
    let mut store = BTreeMap::<splitbrain_history::operation::Key, _>::new();
    let mut operations = Vec::new();
    let mut finals = Vec::new();
    for i in 0.. {
        if i == count {
            finals = spec.final_reads(&store.keys().cloned().collect(), Default::default());
        }
        let client = ClientId((i % 4) as u32);
        let is_final = i >= count;
        let next = if is_final { finals.pop() } else { generator.next(client) };
        let Some(op) = next else { break };
        let observed = store.get(op.key()).copied();
        let reply = match &op {
            Op::Read { .. } => Reply::Read(observed),
            Op::Write { key, value } => {
                store.insert(key.clone(), *value);
                Reply::Written
            }
            Op::CompareAndSet { key, expect, value } => {
                let swapped = observed == *expect;
                if swapped {
                    store.insert(key.clone(), *value);
                }
                Reply::Compared { swapped, observed }
            }
            other => panic!("{other}"),
        };
        // Each operation's interval surrounds its effect and overlaps its neighbors. The final
        // reads begin after all others have ended. At the same instant, invocations come first.
        let at = |instant: usize, is_end: bool| Timestamp {
            seq: 2 * instant as u64 + u64::from(is_end),
            at: Micros(instant as u64),
        };
        let spread = if is_final { 2 } else { 3 + i % 10 };
        let middle = 20 + 10 * i + if is_final { 100 } else { 0 };
        let outcome = Outcome::Ok(reply);
        generator.completed(client, &op, &outcome);
        operations.push(Operation {
            origin: Origin::final_if(is_final),
            completed: Some(at(middle + spread, true)),
            outcome,
            ..testing::invoked(client.0, op, at(middle - spread, false))
        });
    }
    testing::complete("register", operations)
}

#[test]
fn any_single_altered_read_is_the_culprit() {
    let history = correct_history(600);
    let correct = check_run(&history).judgements;
    assert_eq!(correct[0].verdict, Verdict::Pass, "{:?}", correct[0]);
    assert_eq!(correct[1].verdict, Verdict::Pass, "{:?}", correct[1]);
    let mut stale = 0;
    for read in 0..history.operations.len() {
        let operation = &history.operations[read];
        if !matches!(operation.outcome, Outcome::Ok(Reply::Read(_))) {
            continue;
        }
        // The values whose writes were acknowledged before the read began.
        let acknowledged: Vec<Value> = history
            .operations
            .iter()
            .filter(|other| other.op.key() == operation.op.key())
            .filter(|other| other.completed.unwrap().seq < operation.invoked.seq)
            .filter_map(|other| match (&other.op, other.reply()) {
                (Op::Write { value, .. }, _) => Some(*value),
                (Op::CompareAndSet { value, .. }, Some(Reply::Compared { swapped: true, .. })) => {
                    Some(*value)
                }
                _ => None,
            })
            .collect();
        let altered = |value: Value| {
            let mut operations = history.operations.clone().into_vec();
            operations[read].outcome = Outcome::Ok(Reply::Read(Some(value)));
            let altered =
                History { operations: Operations::new(operations).unwrap(), ..history.clone() };
            check_run(&altered).judgements.remove(0)
        };
        let phantom = altered(Value(1 << 40));
        assert_eq!(phantom.verdict, Verdict::Fail);
        assert_eq!(phantom.anomalies[0].kind, AnomalyKind::Phantom);
        assert_eq!(phantom.anomalies[0].culprit, operation.id);
        // Either of the last two may be current, because their writes may be concurrent.
        for value in acknowledged.iter().rev().skip(2) {
            let judgement = altered(*value);
            assert_eq!(judgement.verdict, Verdict::Fail, "{read} {value}");
            let first = &judgement.anomalies[0];
            assert_eq!(first.kind, AnomalyKind::StaleRead, "{read} {value}: {first:#?}");
            assert_eq!(first.culprit, operation.id, "{read} {value}: {first:#?}");
            stale += 1;
        }
    }
    assert!(stale > 1000, "only {stale} alterations were tried");
}
