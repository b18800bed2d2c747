//! Tests the watch checker on random histories.

use rand::RngExt;
use splitbrain_history::seed::Seed;
use splitbrain_history::testing::history;
use splitbrain_history::verdict::{Judgement, Verdict};

use crate::types::watches::*;

/// Overlapping writes get increasing revisions with gaps, and watches show random revision ranges.
/// If we drop one change, the history must not pass, unless compaction explains it.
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
