//! Golden texts of levels of consistency: what is said of histories that keep one and not another.

use super::consistency::{judge, summarize_levels};
use super::testing;
use crate::verdict::Verdict;

pub(crate) fn told(workload: &str, level: &str, lines: &str) -> String {
    let history = testing::history(workload, lines);
    let judgement = judge(&history, level.parse().unwrap());
    let mut text = format!("{}: {}\n", judgement.verdict, judgement.summary);
    for anomaly in &judgement.anomalies {
        let ids: Vec<String> = anomaly.operations.iter().map(|id| id.0.to_string()).collect();
        text += &format!("{}: {} of {}", judgement.checker, anomaly.kind, anomaly.key);
        text += &format!(", culprit {}, operations {}\n", anomaly.culprit.0, ids.join(" "));
        text += &format!("  {}\n", anomaly.explanation.join("\n  "));
    }
    text
}

fn stands(workload: &str, lines: &str) -> String {
    let history = testing::history(workload, lines);
    summarize_levels(&history, &crate::checker::run_all(&history)).unwrap().to_string()
}

#[test]
fn a_history_says_which_levels_it_keeps() {
    let serializable = "
        c0 n1 10-100 txn l:x= l:y=2
        c1 n1 20-30 txn a:x=1
        c1 n1 40-50 txn a:y=2
        ";
    let write_skew = "
        c1 n1 10-100 txn r:x= r:y= w:x=1
        c2 n2 11-101 txn r:x= r:y= w:y=2
        ";
    let long_fork = "
        c1 n1 10-100 txn w:x=1
        c2 n2 11-101 txn w:y=1
        c3 n3 12-102 txn r:x=1 r:y=
        c4 n3 13-103 txn r:x= r:y=1
        ";
    let fractured = "
        c1 n1 10-100 txn w:x=1 w:y=1
        c2 n2 11-101 txn r:x=1 r:y=
        ";
    let stale = "
        c1 n1 10-20 write x=1
        c1 n1 30-40 write x=2
        c2 n2 50-60 read x=1
        ";
    let own = "
        c1 n1 10-20 write x=1
        c1 n1 30-40 write x=2
        c1 n2 50-60 read x=1
        ";
    let repeated = "
        c1 n1 10-20 write x=1
        c1 n1 21-30 write x=1
        c1 n1 31-40 write x=2
        c1 n2 50-60 read x=1
        ";
    insta::assert_snapshot!(
        [
            stands("append", serializable),
            stands("rw-register", write_skew),
            stands("rw-register", long_fork),
            stands("rw-register", fractured),
            stands("register", stale),
            stands("register", own),
            stands("register", repeated),
        ]
        .join("\n"),
        @"
    serializable, but not causal: c0 missed 1 in x, which c1 had appended
    strong-snapshot-isolation, and so snapshot-isolation, but not repeatable-read: c1 missed y=2, which c2 had written
    parallel-snapshot-isolation and causal-convergence and causal-memory, but not snapshot-isolation and not repeatable-read: c3 missed y=1, which c2 had written
    cursor-stability, but not causal and not monotonic-atomic-view: c2 missed y=1, which c1 had written
    sequential, but not linearizable: c2 missed x=2, which c1 had written before c2 began
    monotonic-reads and monotonic-writes, but not read-your-writes: c1 missed x=2, which it had written itself before; undecided: writes-follow-reads
    not causal and not pram: no order of the operations explains every answer; undecided: writes-follow-reads, monotonic-reads, monotonic-writes, read-your-writes, because several operations wrote x=1, so it is not known which of them a read saw
    "
    );
}

#[test]
fn clients_may_disagree_about_independent_writes_but_not_with_themselves() {
    let writes = "
        c1 n1 10-20 write x=1
        c2 n2 30-40 write x=2
        ";
    let disagree = format!(
        "{writes}
        c3 n3 50-60 read x=1
        c3 n3 70-80 read x=2
        c4 n3 51-62 read x=2
        c4 n3 71-81 read x=1
        "
    );
    let goes_back = format!(
        "{writes}
        c3 n3 50-60 read x=1
        c3 n3 70-80 read x=2
        c3 n3 90-99 read x=1
        "
    );
    // When c2 wrote x=2 it had not heard of c1, so for c2 x=1 comes later.
    let own_order = "
        c1 n1 10-20 write z=1
        c1 n1 22-30 write x=1
        c1 n1 32-40 write y=1
        c2 n2 11-21 write x=2
        c2 n2 23-31 read z=absent
        c2 n2 41-50 read y=1
        c2 n2 51-60 read x=2
        ";
    for (lines, kept, broken) in [
        (
            disagree,
            ["causal", "causal-memory", "pram"],
            ["sequential", "causal-convergence", "ccv"],
        ),
        (goes_back, ["monotonic-writes"; 3], ["causal", "pram", "monotonic-reads"]),
        (
            own_order.to_string(),
            ["monotonic-reads", "causal", "causal-convergence"],
            ["causal-memory", "pram", "sequential"],
        ),
    ] {
        let history = testing::history("register", &lines);
        let verdict = |level: &str| judge(&history, level.parse().unwrap()).verdict;
        assert_eq!(kept.map(verdict), [Verdict::Pass; 3], "{kept:?} {lines}");
        assert_eq!(broken.map(verdict), [Verdict::Fail; 3], "{broken:?} {lines}");
    }
}

#[test]
fn sessions_of_transactions_on_lists_are_held_to_their_promises() {
    let own = "
        c1 n1 10-20 txn a:x=1
        c2 n2 11-21 txn a:x=2
        c1 n1 30-40 txn l:x=2
        c2 n2 50-60 txn l:x=2,1
        ";
    let back = "
        c1 n1 10-20 txn a:x=1
        c1 n1 30-40 txn a:x=2
        c2 n2 50-60 txn l:x=1,2
        c2 n2 70-80 txn l:x=1
        ";
    let skipped = "
        c1 n1 10-20 txn a:x=1
        c1 n1 30-40 txn a:y=2
        c2 n2 50-60 txn l:y=2
        c2 n2 70-80 txn l:x=
        c3 n2 90-99 txn l:x=1
        ";
    let swapped = "
        c1 n1 10-20 txn a:x=1
        c1 n1 30-40 txn a:x=2
        c2 n2 50-60 txn l:x=2,1
        ";
    for (lines, level, verdict) in [
        (own, "read-your-writes", Verdict::Fail),
        (own, "monotonic-reads", Verdict::Pass),
        (back, "monotonic-reads", Verdict::Fail),
        (back, "read-your-writes", Verdict::Pass),
        (skipped, "monotonic-writes", Verdict::Fail),
        (skipped, "monotonic-reads", Verdict::Pass),
        (swapped, "monotonic-writes", Verdict::Fail),
        (swapped, "read-your-writes", Verdict::Pass),
    ] {
        let judgement = judge(&testing::history("append", lines), level.parse().unwrap());
        assert_eq!(judgement.verdict, verdict, "{level}: {judgement:?} {lines}");
        let named = judgement.anomalies.iter().all(|anomaly| anomaly.kind.name() == level);
        assert!(named, "{level}: {judgement:?}");
    }
}

#[test]
fn a_judgement_has_the_name_of_the_level_that_was_asked_for() {
    let own = "
        c1 n1 10-20 write x=1
        c1 n1 30-40 write x=2
        c1 n2 50-60 read x=1
        ";
    for level in ["read-your-writes", "pram", "causal", "sequential", "linearizable"] {
        let judgement = judge(&testing::history("register", own), level.parse().unwrap());
        assert_eq!((&*judgement.checker, judgement.verdict), (level, Verdict::Fail));
    }
}

#[test]
fn a_level_is_told_with_what_it_forbids() {
    let lost_update = "
        c1 n1 10-100 txn w:x=1
        c2 n2 110-200 txn r:x=1 w:x=2
        c3 n3 111-201 txn r:x=1 w:x=3
        ";
    let session = "
        c1 n1 10-20 txn w:x=1 w:y=1
        c1 n1 30-40 txn r:x=
        ";
    insta::assert_snapshot!(
        [
            told("rw-register", "cursor-stability", lost_update),
            told("rw-register", "snapshot-isolation", lost_update),
            told("rw-register", "read-committed", lost_update),
            told("rw-register", "strong-session-serializable", session),
            told("rw-register", "causal", session),
            told("rw-register", "serializable", session),
        ]
        .join("\n"),
        @"
    fail: 1 lost-update
    cursor-stability: lost-update of x, culprit 2, operations 1 2
      T1: c2 read x=1, wrote x=2 at n2, acknowledged at 0.200 s.
      T2: c3 read x=1, wrote x=3 at n3, acknowledged at 0.201 s.
      Both read x=1 and then wrote x, so one of the two updates is lost.

    fail: 1 lost-update
    snapshot-isolation: lost-update of x, culprit 2, operations 1 2
      T1: c2 read x=1, wrote x=2 at n2, acknowledged at 0.200 s.
      T2: c3 read x=1, wrote x=3 at n3, acknowledged at 0.201 s.
      Both read x=1 and then wrote x, so one of the two updates is lost.

    pass: 3 transactions keep the level read-committed (Adya's PL-2; for that of AWDIT and Plume ask for awdit-read-committed)

    fail: 1 g-single-process
    strong-session-serializable: g-single-process of x, culprit 1, operations 0 1
      T1: c1 read x=absent at n1 from 0.030 s to 0.040 s.
      T2: c1 wrote x=1, wrote y=1 at n1, acknowledged at 0.020 s.
      T1 must come before T2, because T1 found x absent, and T2 wrote x=1.
      T2 must come before T1, because c1 made T2 before T1: a contradiction.

    fail: 1 g-single-process
    causal: g-single-process of x, culprit 1, operations 0 1
      T1: c1 read x=absent at n1 from 0.030 s to 0.040 s.
      T2: c1 wrote x=1, wrote y=1 at n1, acknowledged at 0.020 s.
      T1 must come before T2, because T1 found x absent, and T2 wrote x=1.
      T2 must come before T1, because c1 made T2 before T1: a contradiction.
      This breaks both causal convergence and causal memory.

    pass: 2 transactions keep the level serializable
    "
    );
}

#[test]
fn a_cycle_is_named_by_the_least_that_it_needs() {
    let session_of_lists = "
        c1 n1 10-20 txn a:x=1
        c1 n1 30-40 txn a:x=2
        c2 n2 50-60 txn l:x=2,1
        ";
    let ring_over_a_session = "
        c2 n2 10-100 txn r:y=1 w:x=1
        c1 n1 11-20 txn r:x=1
        c1 n1 21-30 txn w:y=1
        ";
    let long_fork = "
        c1 n1 10-100 txn w:x=1
        c2 n2 11-101 txn w:y=1
        c3 n3 12-102 txn r:x=1 r:y=
        c4 n3 13-103 txn r:x= r:y=1
        ";
    let long_fork_of_sessions = "
        c1 n1 10-100 txn w:x=1
        c2 n2 11-101 txn w:y=1
        c3 n3 12-20 txn r:x=1
        c3 n3 21-30 txn r:y=
        c4 n3 13-22 txn r:y=1
        c4 n3 23-31 txn r:x=
        ";
    let write_skew_of_a_session = "
        c1 n1 10-20 txn w:y=1
        c1 n1 21-30 txn r:x=
        c2 n2 11-100 txn r:y= w:x=1
        ";
    let long_fork_in_time = "
        c1 n1 10-100 txn w:x=1
        c2 n2 11-101 txn w:y=1
        c3 n3 12-102 txn r:x=1 r:y=
        c4 n3 13-22 txn r:y=1
        c5 n3 23-31 txn r:x=
        ";
    let sessions = "strong-session-serializable";
    insta::assert_snapshot!(
        [
            told("append", sessions, session_of_lists),
            told("rw-register", sessions, ring_over_a_session),
            told("rw-register", "snapshot-isolation", long_fork),
            told("rw-register", sessions, long_fork_of_sessions),
            told("rw-register", sessions, write_skew_of_a_session),
            told("rw-register", "strict-serializable", long_fork_in_time),
        ]
        .join("\n"),
        @"
    fail: 1 g0-process
    strong-session-serializable: g0-process of x, culprit 1, operations 0 1 2
      T1: c1 appended 1 to x at n1, acknowledged at 0.020 s.
      T2: c1 appended 2 to x at n1, acknowledged at 0.040 s.
      T1 must come before T2, because c1 made T1 before T2.
      T2 must come before T1, because c2 read x with 2 of T2 directly before 1 of T1: a contradiction.

    fail: 1 g1c-process
    strong-session-serializable: g1c-process of x, culprit 2, operations 0 1 2
      T1: c2 read y=1, wrote x=1 at n2, acknowledged at 0.100 s.
      T2: c1 read x=1 at n1 from 0.011 s to 0.020 s.
      T3: c1 wrote y=1 at n1, acknowledged at 0.030 s.
      T1 must come before T2, because T2 read x=1, which T1 wrote.
      T2 must come before T3, because c1 made T2 before T3.
      T3 must come before T1, because T1 read y=1, which T3 wrote: a contradiction.

    fail: 1 g-nonadjacent
    snapshot-isolation: g-nonadjacent of y, culprit 3, operations 0 1 2 3
      T1: c3 read x=1, read y=absent at n3 from 0.012 s to 0.102 s.
      T2: c2 wrote y=1 at n2, acknowledged at 0.101 s.
      T3: c4 read x=absent, read y=1 at n3 from 0.013 s to 0.103 s.
      T4: c1 wrote x=1 at n1, acknowledged at 0.100 s.
      T1 must come before T2, because T1 found y absent, and T2 wrote y=1.
      T2 must come before T3, because T3 read y=1, which T2 wrote.
      T3 must come before T4, because T3 found x absent, and T4 wrote x=1.
      T4 must come before T1, because T1 read x=1, which T4 wrote: a contradiction.

    fail: 1 g-nonadjacent-process
    strong-session-serializable: g-nonadjacent-process of y, culprit 5, operations 0 1 2 3 4 5
      T1: c3 read y=absent at n3 from 0.021 s to 0.030 s.
      T2: c2 wrote y=1 at n2, acknowledged at 0.101 s.
      T3: c4 read y=1 at n3 from 0.013 s to 0.022 s.
      T4: c4 read x=absent at n3 from 0.023 s to 0.031 s.
      T5: c1 wrote x=1 at n1, acknowledged at 0.100 s.
      T6: c3 read x=1 at n3 from 0.012 s to 0.020 s.
      T1 must come before T2, because T1 found y absent, and T2 wrote y=1.
      T2 must come before T3, because T3 read y=1, which T2 wrote.
      T3 must come before T4, because c4 made T3 before T4.
      T4 must come before T5, because T4 found x absent, and T5 wrote x=1.
      T5 must come before T6, because T6 read x=1, which T5 wrote.
      T6 must come before T1, because c3 made T6 before T1: a contradiction.

    fail: 1 g2-process
    strong-session-serializable: g2-process of x, culprit 2, operations 0 1 2
      T1: c1 read x=absent at n1 from 0.021 s to 0.030 s.
      T2: c2 read y=absent, wrote x=1 at n2, acknowledged at 0.100 s.
      T3: c1 wrote y=1 at n1, acknowledged at 0.020 s.
      T1 must come before T2, because T1 found x absent, and T2 wrote x=1.
      T2 must come before T3, because T2 found y absent, and T3 wrote y=1.
      T3 must come before T1, because c1 made T3 before T1: a contradiction.

    fail: 1 g-nonadjacent-realtime
    strict-serializable: g-nonadjacent-realtime of y, culprit 4, operations 0 1 2 3 4
      T1: c3 read x=1, read y=absent at n3 from 0.012 s to 0.102 s.
      T2: c2 wrote y=1 at n2, acknowledged at 0.101 s.
      T3: c4 read y=1 at n3 from 0.013 s to 0.022 s.
      T4: c5 read x=absent at n3 from 0.023 s to 0.031 s.
      T5: c1 wrote x=1 at n1, acknowledged at 0.100 s.
      T1 must come before T2, because T1 found y absent, and T2 wrote y=1.
      T2 must come before T3, because T3 read y=1, which T2 wrote.
      T3 must come before T4, because it ended at 0.022 s, before T4 began.
      T4 must come before T5, because T4 found x absent, and T5 wrote x=1.
      T5 must come before T1, because T1 read x=1, which T5 wrote: a contradiction.
    "
    );
}

#[test]
fn a_level_is_broken_by_what_a_single_read_shows() {
    let from_nowhere = "
        c1 n1 10-20 txn r:x=9
        ";
    let twice = "
        c1 n1 10-20 txn a:x=1
        c2 n2 30-40 txn l:x=1,1
        ";
    let forked = "
        c1 n1 10-100 txn a:x=1
        c2 n2 11-101 txn a:x=2
        c3 n3 12-102 txn l:x=1,2
        c4 n3 13-103 txn l:x=2
        ";
    insta::assert_snapshot!(
        [
            told("rw-register", "read-committed", from_nowhere),
            told("append", "read-committed", twice),
            told("append", "read-committed", forked),
        ]
        .join("\n"),
        @"
    fail: 1 phantom
    read-committed: phantom of x, culprit 0, operations 0
      c1 read x=9 at n1 from 0.010 s to 0.020 s, but nobody ever wrote 9 to x.

    fail: 1 duplicate
    read-committed: duplicate of x, culprit 1, operations 0 1
      c1 appended 1 to x at n1, acknowledged at 0.020 s; c2 read x=[1 1] at n2 from 0.030 s to 0.040 s, which includes 1 twice, although it was appended once.

    fail: 1 incompatible-order
    read-committed: incompatible-order of x, culprit 3, operations 0 1 2 3
      c3 read x=[1 2] at n3 from 0.012 s to 0.102 s; c4 read x=[2] at n3 from 0.013 s to 0.103 s: both begin alike, but then one continues with 1 and the other with 2. A list never loses or moves an element.
    "
    );
}
