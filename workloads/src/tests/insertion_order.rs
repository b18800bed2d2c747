//! Compares the insertion-order checker with a search of all orders, on random histories.

use rand::RngExt;

use super::jepsen;
use crate::import::{ModelName, ParsedHistory};
use crate::operation::{Op, Outcome, Reply};
use crate::verdict::Verdict;

#[test]
fn random_histories_agree_with_a_search_of_all_orders() {
    jepsen::try_all("insertion-order", |stream| {
        let count = stream.random_range(2..5);
        let mut order: Vec<usize> = (1..=count).collect();
        let mut operations: Vec<(usize, String)> = Vec::new();
        for value in 1..=count {
            let end = ["ok", "ok", "ok", "info", "fail"][stream.random_range(0..5)];
            order.retain(|other| *other != value || end != "fail");
            operations.push((stream.random_range(0..3), format!("write {value} => {end}")));
        }
        for process in [3, 3, 4] {
            if stream.random_range(0..4) == 0 && order.len() > 1 {
                order.swap(0, 1);
            }
            let seen = &order[..stream.random_range(0..=order.len())];
            operations.push((process, format!("read => ok {seen:?}").replace(',', "")));
        }
        let events = jepsen::overlapping(&operations, stream);
        let (recording, judgement) = jepsen::judge(&events, ModelName::InsertionOrder);
        let ParsedHistory::Operations(history) = &recording else { unreachable!() };
        let (mut writes, mut reads) = (Vec::new(), Vec::new());
        for operation in &history.operations {
            let ended = operation.completed.map(|stamp| stamp.seq);
            match (&operation.op, &operation.outcome) {
                (_, Outcome::Fail(_)) => {}
                (Op::Write { value, .. }, outcome) => {
                    let ended = ended.filter(|_| matches!(outcome, Outcome::Ok(_)));
                    writes.push((*value, operation.invoked.seq, ended));
                }
                (_, Outcome::Ok(Reply::Listed(seen))) => reads.push((seen.clone(), ended.unwrap())),
                (op, outcome) => panic!("{op} {outcome:?}"),
            }
        }
        let is_broken = !jepsen::has_order(&writes, &reads, &mut Vec::new());
        assert_eq!(judgement.verdict == Verdict::Fail, is_broken, "{judgement:#?}\n{events}");
        is_broken
    });
}
