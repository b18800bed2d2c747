//! Compares the watch checker with a search of all orders, on random histories.

use std::collections::BTreeMap;

use rand::RngExt;

use super::jepsen;
use crate::checker::streams::watches::*;
use crate::import::{ModelName, ParsedHistory};
use crate::operation::ClientId;
use crate::operation::Value;
use crate::seed::Seed;
use crate::testing::history;
use crate::verdict::{Judgement, Verdict};

fn value(change: &Change) -> Value {
    let Change::Value(value) = change else { panic!("an imported history has one key") };
    *value
}

#[test]
fn random_histories_agree_with_a_search_of_all_orders() {
    jepsen::try_all("watch", |stream| {
        let count = stream.random_range(2..5);
        let mut order: Vec<usize> = (1..=count).collect();
        let mut operations: Vec<(usize, String)> = Vec::new();
        for value in 1..=count {
            let end = ["ok", "ok", "ok", "info", "fail"][stream.random_range(0..5)];
            order.retain(|other| *other != value || end != "fail");
            operations.push((stream.random_range(0..3), format!("write {value} => {end}")));
        }
        for process in [3, 4] {
            if stream.random_range(0..4) == 0 && order.len() > 1 {
                order.swap(0, 1);
            }
            let all = stream.random_range(0..=order.len());
            let first = stream.random_range(0..=all);
            for seen in [&order[..first], &order[first..all]] {
                operations.push((process, format!("watch => ok {seen:?}").replace(',', "")));
            }
        }
        let events = jepsen::overlapping(&operations, stream);
        let (recording, judgement) = jepsen::judge(&events, ModelName::Watch);
        let ParsedHistory::Watch(all) = &recording else { unreachable!() };
        let (mut writes, mut reads) = (Vec::new(), Vec::new());
        let mut logs: BTreeMap<ClientId, Vec<Value>> = BTreeMap::new();
        for operation in all.iter().filter(|operation| !operation.is_failed) {
            match &operation.what {
                Action::Write(change) => {
                    writes.push((value(change), operation.began, operation.ended))
                }
                Action::Watch { seen, .. } => {
                    let log = logs.entry(operation.client).or_default();
                    for change in seen {
                        log.push(value(change));
                        reads.push((log.clone(), operation.ended.unwrap()));
                    }
                }
            }
        }
        let is_broken = !jepsen::has_order(&writes, &reads, &mut Vec::new());
        assert_eq!(judgement.verdict == Verdict::Fail, is_broken, "{judgement:#?}\n{events}");
        is_broken
    });
}

/// Overlapping writes get increasing revisions with gaps, and watches show random ranges of them. Without
/// one change the history must not pass, unless compaction explains it.
#[test]
fn random_watches_by_revision_pass_unless_a_change_is_dropped() {
    for seed in 0..500 {
        let mut random = Seed(seed).stream("watches");
        let (mut writes, mut changes, mut revision) =
            (String::new(), Vec::<(u64, u64)>::new(), 0_u64);
        for value in 1..=8_u64 {
            // Write N takes effect at 100 * N + 500. The last digit makes all times distinct.
            let began = 100 * (value + random.random_range(0..5_u64)) + value;
            let ended = 100 * (value + random.random_range(6..9_u64)) + 10 + value;
            writes += &format!("c{value} n1 {began}-{ended} write a={value}\n");
            revision += random.random_range(1..3_u64);
            changes.push((revision, value));
        }
        let oldest = if random.random() { 1 } else { changes[random.random_range(0..4_usize)].0 };
        let mut spans = vec![("final ", oldest, changes.len())];
        spans.extend((0..3).map(|_| ("", random.random_range(1..20), random.random_range(0..5))));
        let verdict = |dropped: u64| {
            let mut lines = writes.clone();
            if oldest > 1 {
                lines += &format!("c20 n1 3000-3001 final watch 1 compacted:{oldest}\n");
            }
            for (index, (mark, from, count)) in spans.iter().enumerate() {
                let shown =
                    changes.iter().filter(|(at, _)| at >= from && *at != dropped).take(*count);
                let shown: Vec<String> =
                    shown.map(|(at, value)| format!("{at}:a={value}")).collect();
                let (began, shown) = (4000 + 2 * index, shown.join(" "));
                lines += &format!("c20 n1 {began}-{} {mark}watch {from} {shown}\n", began + 1);
            }
            (check_run(&history("watch", &lines)), lines)
        };
        let (judgement, lines) = verdict(0);
        assert_eq!(judgement.verdict, Verdict::Pass, "{}\n{lines}", judgement.summary);
        let (Judgement { verdict, summary, .. }, lines) =
            verdict(changes[random.random_range(0..8_usize)].0);
        assert!(
            verdict != Verdict::Pass || oldest > 1 && summary.contains("not checked"),
            "{lines}"
        );
    }
}
