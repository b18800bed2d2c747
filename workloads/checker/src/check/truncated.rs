//! Judges truncated histories. The harness also uses this to judge a run that is still in progress.
//!
//! A truncated history never passes, because the missing part could contain a violation. But a
//! violation in the prefix remains a violation no matter how the run continued, since we already
//! assume that operations still open at the cut may take effect. This only holds if no event before
//! the cut is missing ([`History::is_prefix`]).
//!
//! Checkers that need the final reads give no verdict. The others name an anomaly based on what the
//! prefix shows. For example, if the prefix ends just after a read misses `x=1`, that may look like
//! a lost write, although a later read could show that it was only a stale read.

use splitbrain_history::History;
use splitbrain_history::verdict::{Judgement, Verdict};

use crate::check::table::needs_final_reads;
use crate::support::findings::summarize;
use crate::support::unjudged;

/// Returns a copy of a truncated history that is marked as complete, for all checkers to share.
/// Returns `None` if the history is already complete, is empty, or has gaps.
pub(crate) fn as_whole(history: &History) -> Option<History> {
    let is_usable = !history.complete && history.is_prefix() && !history.operations.is_empty();
    is_usable.then(|| History { complete: true, ..history.clone() })
}

/// Judges a truncated history. The verdict is `fail` or `unknown`.
pub(crate) fn judge(
    name: &str,
    history: &History,
    as_whole: Option<&History>,
    check: impl FnOnce(&History) -> Judgement,
) -> Judgement {
    let unknown = |why: &str| unknown_because_cut_off(name, history, why);
    if !history.is_prefix() {
        return unknown("; earlier events are missing, too, so nothing in it can be checked");
    }
    if needs_final_reads(name) {
        return unknown("; this checker needs all final reads");
    }
    let Some(prefix) = as_whole else { return unknown("") };

    let judgement = from_prefix_judgement(check(prefix));
    match judgement.verdict {
        Verdict::Fail => judgement,
        _ => unknown("; no violation was found in the available part"),
    }
}

/// Returns an `unknown` judgement saying that the history is truncated, followed by `why`.
fn unknown_because_cut_off(name: &str, history: &History, why: &str) -> Judgement {
    let mut unknown = unjudged(name, history)
        .unwrap_or_else(|| Judgement::unknown(name, "the history is truncated"));
    unknown.summary.push_str(why);
    unknown
}

/// Converts the prefix's judgement into a judgement of the whole truncated history.
pub(crate) fn from_prefix_judgement(mut judgement: Judgement) -> Judgement {
    if judgement.verdict != Verdict::Fail {
        let why = "the history is truncated; no violation was found in the available part";
        return Judgement::unknown(&judgement.checker, why);
    }
    judgement.summary = format!("{}, before the file was truncated", summarize(&judgement.found));
    judgement
}

#[cfg(test)]
mod tests {
    use splitbrain_history::{History, jsonl};

    use crate::check::check_run;
    use crate::recheck::testing::{file, history};

    /// Writes a history to a file, and reads it back without the last `missing` lines.
    fn cut(workload: &str, lines: &str, missing: usize) -> History {
        let text = file(&history(workload, lines));
        let lines: Vec<&str> = text.lines().collect();
        let mut text = lines[..lines.len() - missing].join("\n");
        text.push('\n');
        jsonl::read(text.as_bytes()).unwrap()
    }

    fn summaries(history: &History) -> String {
        check_run(history)
            .judgements
            .iter()
            .map(|judgement| {
                format!("{}: {}: {}\n", judgement.checker, judgement.verdict, judgement.summary)
            })
            .collect()
    }

    const STALE: &str = "
        c1 n1 10-20 write r1=1
        c1 n1 30-40 write r1=2
        c2 n2 50-60 read r1=1
        c3 n2 70-80 final read r1=1
        ";

    #[test]
    fn a_violation_before_the_cut_fails_and_nothing_passes() {
        insta::assert_snapshot!(summaries(&cut("register", STALE, 1)), @"
        linearizable: fail: 1 stale-read, before the file was truncated
        lost-write: unknown: the history is truncated after 4 operations: its trailer is missing; this checker needs all final reads
        agreement: unknown: the history is truncated after 4 operations: its trailer is missing; this checker needs all final reads
        ");
        // Without the stale read's completion, there is no violation.
        insta::assert_snapshot!(summaries(&cut("register", STALE, 4)), @"
        linearizable: unknown: the history is truncated after 3 operations: its trailer is missing; no violation was found in the available part
        lost-write: unknown: the history is truncated after 3 operations: its trailer is missing; this checker needs all final reads
        agreement: unknown: the history is truncated after 3 operations: its trailer is missing; this checker needs all final reads
        ");
    }

    #[test]
    fn a_missing_element_is_a_violation_whatever_follows_the_cut() {
        let lines = "
            c1 n1 10-20 write s/1=1
            c2 n2 30-40 list s/
            c2 n2 50-60 list s/ 1
            ";
        insta::assert_snapshot!(summaries(&history("set", lines)), @"
        linearizable: fail: 1 stale-read
        lost-write: unknown: 1 acknowledged write cannot be checked: no final read shows what the nodes hold
        agreement: unknown: no node was asked for its own data: the history has no final local reads (not every target offers them)
        ");
        insta::assert_snapshot!(summaries(&cut("set", lines, 3)), @"
        linearizable: fail: 1 stale-read, before the file was truncated
        lost-write: unknown: the history is truncated after 2 operations: its trailer is missing; this checker needs all final reads
        agreement: unknown: the history is truncated after 2 operations: its trailer is missing; this checker needs all final reads
        ");
    }

    #[test]
    fn a_truncated_history_with_a_gap_is_not_judged() {
        let whole = file(&history("register", STALE));
        // Remove the second write, which no read returned, and the trailer.
        let lines = whole.lines().filter(|line| !line.contains("\"end\"")).collect::<Vec<_>>();
        let holed = [&lines[..3], &lines[5..]].concat().join("\n");
        let holed = jsonl::read(holed.as_bytes()).unwrap();
        assert!(!holed.complete && !holed.is_prefix());
        insta::assert_snapshot!(summaries(&holed), @"
        linearizable: unknown: the history is truncated after 3 operations: its trailer is missing; earlier events are missing, too, so nothing in it can be checked
        lost-write: unknown: the history is truncated after 3 operations: its trailer is missing; earlier events are missing, too, so nothing in it can be checked
        agreement: unknown: the history is truncated after 3 operations: its trailer is missing; earlier events are missing, too, so nothing in it can be checked
        ");
        assert!(cut("register", STALE, 1).is_prefix());
    }
}
