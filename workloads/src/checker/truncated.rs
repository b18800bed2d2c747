//! Histories without their end: what the part that is there proves all the same.
//!
//! A file that was cut off is never passed: what is missing could change that. But a violation in the
//! part before the cut stays one, however the run went on: what is open there may still happen, as in
//! any history, and what was answered was answered. That holds as long as nothing is missing before the
//! cut, which the numbers of the events tell ([`History::is_prefix`]).
//!
//! Two checkers judge only what is left at the end, and the end is missing: they say nothing. The others
//! name a violation as far as they can see: what looks like a lost write may turn out to be a stale read.
//!
//! Called by [`crate::checker::run_all`] and `promise`; a checker that is called by itself judges no history
//! without its end. The harness has a run judged like this while the run goes on.

use super::support::findings::counted;
use crate::checker::needs_final_reads;
use crate::checker::unjudged;
use crate::history::History;
use crate::verdict::{Judgement, Verdict};

/// A history that is cut off as if that were its end, once for all checkers; `None` if it is not cut
/// off, or if nothing can be said of it.
pub(crate) fn as_whole(history: &History) -> Option<History> {
    let some = !history.complete && history.is_prefix() && !history.operations.is_empty();
    some.then(|| History { complete: true, ..history.clone() })
}

/// Judges a history that is cut off: fails it, or says nothing.
pub(crate) fn judge(
    name: &str,
    history: &History,
    as_whole: Option<&History>,
    check: impl FnOnce(&History) -> Judgement,
) -> Judgement {
    let unknown = |why: &str| {
        let mut unknown = unjudged(name, history)
            .unwrap_or_else(|| Judgement::unknown(name, "the history is cut off"));
        unknown.summary.push_str(why);
        unknown
    };
    if !history.is_prefix() {
        return unknown("; earlier events are missing, too, so nothing in it can be checked");
    }
    if needs_final_reads(name) {
        return unknown("; this checker needs all reads at the end");
    }
    let Some(beginning) = as_whole else { return unknown("") };
    let judgement = of_beginning(check(beginning));
    match judgement.verdict {
        Verdict::Fail => judgement,
        _ => unknown("; no violation was found in the part that is there"),
    }
}

/// What a judgement of the part before the cut says of the whole.
pub(crate) fn of_beginning(mut judgement: Judgement) -> Judgement {
    if judgement.verdict != Verdict::Fail {
        let why = "the history is cut off; no violation was found in the part that is there";
        return Judgement::unknown(&judgement.checker, why);
    }
    judgement.summary = format!("{}, before the file was cut off", counted(&judgement.found));
    judgement
}

#[cfg(test)]
mod tests {
    use crate::checker::run_all as judge;
    use crate::checker::testing::{file, history};
    use crate::history::{History, jsonl};

    /// The file of a history without its last lines.
    fn cut(workload: &str, lines: &str, missing: usize) -> History {
        let text = file(&history(workload, lines));
        let lines: Vec<&str> = text.lines().collect();
        let mut text = lines[..lines.len() - missing].join("\n");
        text.push('\n');
        jsonl::read(text.as_bytes()).unwrap()
    }

    fn told(history: &History) -> String {
        let told = judge(history);
        told.iter().map(|it| format!("{}: {}: {}\n", it.checker, it.verdict, it.summary)).collect()
    }

    const STALE: &str = "
        c1 n1 10-20 write r1=1
        c1 n1 30-40 write r1=2
        c2 n2 50-60 read r1=1
        c3 n2 70-80 final read r1=1
        ";

    #[test]
    fn what_is_wrong_before_the_cut_stays_wrong_and_nothing_is_lost_or_passed() {
        insta::assert_snapshot!(told(&cut("register", STALE, 1)), @"
        linearizable: fail: 1 stale-read, before the file was cut off
        lost-write: unknown: the history is cut off after 4 operations: its trailer is missing; this checker needs all reads at the end
        agreement: unknown: the history is cut off after 4 operations: its trailer is missing; this checker needs all reads at the end
        ");
        // Without the answer of the stale read nothing is wrong.
        insta::assert_snapshot!(told(&cut("register", STALE, 4)), @"
        linearizable: unknown: the history is cut off after 3 operations: its trailer is missing; no violation was found in the part that is there
        lost-write: unknown: the history is cut off after 3 operations: its trailer is missing; this checker needs all reads at the end
        agreement: unknown: the history is cut off after 3 operations: its trailer is missing; this checker needs all reads at the end
        ");
    }

    #[test]
    fn a_list_without_an_acknowledged_element_is_wrong_whatever_comes_after_the_cut() {
        let lines = "
            c1 n1 10-20 write s/1=1
            c2 n2 30-40 list s/
            c2 n2 50-60 list s/ 1
            ";
        insta::assert_snapshot!(told(&history("set", lines)), @"
        linearizable: fail: 1 stale-read
        lost-write: unknown: 1 acknowledged write cannot be checked: no final list was answered
        agreement: unknown: no node was asked for its own data: the history has no final local reads (not every target offers them)
        ");
        insta::assert_snapshot!(told(&cut("set", lines, 3)), @"
        linearizable: fail: 1 lost-write, before the file was cut off
        lost-write: unknown: the history is cut off after 2 operations: its trailer is missing; this checker needs all reads at the end
        agreement: unknown: the history is cut off after 2 operations: its trailer is missing; this checker needs all reads at the end
        ");
    }

    #[test]
    fn a_cut_history_with_a_hole_before_its_end_is_not_judged() {
        let whole = file(&history("register", STALE));
        // The second write, whose value nobody read, and the trailer are gone.
        let lines = whole.lines().filter(|line| !line.contains("\"end\"")).collect::<Vec<_>>();
        let holed = [&lines[..3], &lines[5..]].concat().join("\n");
        let holed = jsonl::read(holed.as_bytes()).unwrap();
        assert!(!holed.complete && !holed.is_prefix());
        insta::assert_snapshot!(told(&holed), @"
        linearizable: unknown: the history is cut off after 3 operations: its trailer is missing; earlier events are missing, too, so nothing in it can be checked
        lost-write: unknown: the history is cut off after 3 operations: its trailer is missing; earlier events are missing, too, so nothing in it can be checked
        agreement: unknown: the history is cut off after 3 operations: its trailer is missing; earlier events are missing, too, so nothing in it can be checked
        ");
        assert!(cut("register", STALE, 1).is_prefix());
    }
}
