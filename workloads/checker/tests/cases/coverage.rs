//! Checks that every anomaly has a case with expected output, and a row in docs/reference/glossary.md.

use std::collections::BTreeSet;

use splitbrain_history::level::Level;
use splitbrain_history::verdict::AnomalyKind;

use crate::case::{CaseFile, JudgedFile};

/// The anomalies that need a case, by workload or model and by checker.
const REQUIRED: &[(&str, &str, &str)] = &[
    (
        "register",
        "linearizable",
        "stale-read flip-flop future-read phantom aborted-read lost-update chain-order \
         cyclic-cas spurious-mismatch non-linearizable",
    ),
    (
        "set",
        "linearizable",
        "lost-write stale-read flip-flop future-read phantom aborted-read duplicate \
         resurrected",
    ),
    ("register", "lost-write", "lost-write"),
    ("set", "lost-write", "lost-write"),
    ("append", "lost-write", "lost-write"),
    ("register", "values", "phantom aborted-read future-read"),
    ("register", "regular", "stale-read"),
    ("set", "regular", "stale-read"),
    ("deletes", "lost-write", "lost-write resurrected"),
    ("sessions", "lost-write", "lost-write"),
    ("bank", "lost-write", "lost-write"),
    ("batch", "lost-write", "lost-write"),
    ("batch", "atomicity", "torn-batch"),
    ("watch", "watched-data", "lost-write"),
    ("register", "agreement", "divergence"),
    ("set", "agreement", "divergence"),
    (
        "append",
        "list",
        "lost-write stale-read future-read phantom aborted-read duplicate out-of-order \
         incompatible-order",
    ),
    (
        "append",
        "transactions",
        "phantom lost-update duplicate incompatible-order g0 g1c g-single g-nonadjacent g2 \
         g0-process g1c-process g-single-process g-nonadjacent-process g2-process g0-realtime \
         g1c-realtime g-single-realtime g-nonadjacent-realtime g2-realtime internal",
    ),
    ("counter", "counter", "lost-write stale-read phantom lost-update"),
    ("counter-without-sums", "counter", "stale-read phantom non-linearizable"),
    ("counter-without-sums", "final-total", "lost-write"),
    ("siblings", "siblings", "phantom aborted-read future-read"),
    ("siblings", "lost-write", "lost-write"),
    ("siblings", "superseded", "resurrected"),
    ("siblings", "agreement", "divergence"),
    ("unique-ids", "unique-ids", "duplicate"),
    ("bank", "bank", "phantom lost-update wrong-total overdraft"),
    (
        "queue",
        "queue",
        "lost-write stale-read future-read phantom aborted-read duplicate non-linearizable \
         out-of-order",
    ),
    (
        "lock",
        "lock",
        "stale-read future-read phantom spurious-mismatch duplicate resurrected \
         non-linearizable two-holders lock-lost token-order stale-token",
    ),
    (
        "sessions",
        "sessions",
        "future-read phantom read-your-writes monotonic-reads monotonic-writes",
    ),
    ("jobs", "jobs", "lost-write phantom duplicate"),
    (
        "log",
        "log",
        "lost-write future-read phantom aborted-read duplicate out-of-order poll-skip \
         nonmonotonic-poll inconsistent-offsets g1c",
    ),
    (
        "watch",
        "watch",
        "future-read phantom aborted-read duplicate out-of-order poll-skip \
         nonmonotonic-poll inconsistent-offsets",
    ),
    ("key-value", "linearizable", "non-linearizable"),
    ("mutex", "linearizable", "non-linearizable"),
    ("counter", "linearizable", "non-linearizable"),
    ("unordered-queue", "linearizable", "non-linearizable"),
];

/// Returns the workload or model, the checker and the kind of each anomaly in an expected output.
fn covered() -> BTreeSet<(String, String, &'static str)> {
    let mut covered = BTreeSet::new();
    for case in CaseFile::all().iter().flat_map(|file| &file.cases) {
        let judged = case.output.as_ref().and_then(|_| case.check(&case.file(), None).ok());
        let Some(JudgedFile { file, assessment }) = judged else { continue };
        let subject = case.value("workload").unwrap_or(file.history.model().name());
        for judgement in assessment.judgements {
            let checker = judgement.checker;
            let is_level = checker == "transactions" || checker.parse::<Level>().is_ok();
            // The transaction checker decides the levels of both workloads.
            let (subject, checker) = if is_level && ["append", "rw-register"].contains(&subject) {
                ("append", "transactions")
            } else {
                (subject, checker.as_str())
            };
            for anomaly in judgement.anomalies {
                covered.insert((subject.to_string(), checker.to_string(), anomaly.kind.name()));
            }
        }
    }
    covered
}

#[test]
fn every_anomaly_of_every_checker_has_a_case() {
    let covered = covered();
    for (subject, checker, kinds) in REQUIRED {
        for kind in kinds.split_whitespace() {
            let is_covered = covered.contains(&(subject.to_string(), checker.to_string(), kind));
            assert!(is_covered, "no case in which {checker} finds {kind} in {subject}");
        }
    }
    for kind in AnomalyKind::ALL {
        assert!(covered.iter().any(|(_, _, name)| *name == kind.name()), "no case of {kind}");
    }
}

#[test]
fn the_documentation_explains_every_anomaly() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/glossary.md");
    let page = std::fs::read_to_string(path).expect("docs/reference/glossary.md");
    for kind in AnomalyKind::ALL {
        let row = format!("| `{kind}` |");
        assert!(
            page.contains(&row),
            "docs/reference/glossary.md: expected a row that begins {row}"
        );
    }
}
