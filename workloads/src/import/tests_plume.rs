//! The text format of Plume, PolySI and AWDIT.

use super::*;
use crate::checker::consistency;
use crate::import::ParsedHistory;
use crate::verdict::Verdict;

fn opened(text: &str) -> Result<ParsedHistory, String> {
    let opened = open(&mut text.as_bytes(), &ReadOptions::default());
    opened.map(|(recording, _)| recording).map_err(|error| error.to_string())
}

fn judged(text: &str, level: &str) -> String {
    let Ok(ParsedHistory::Operations(history)) = opened(text) else { panic!("{text} has levels") };
    let judgement = consistency::judge(&history, level.parse().unwrap());
    let found: String = judgement.found.keys().map(|kind| format!(" {kind}")).collect();
    format!("{}{found}", judgement.verdict)
}

#[test]
fn transactions_are_read_with_their_sessions_and_aborted_writes() {
    let lost_update = "r(4,0,0,10)\r\nr(4,0,1,11)\r\nw(4,8,0,10)\r\n\r\nw(4,9,1,11)";
    assert_eq!(judged(lost_update, "snapshot-isolation"), "fail lost-update");
    assert_eq!(judged(lost_update, "causal"), "pass");
    assert_eq!(judged("w(4,8,0,-1)\nr(4,8,1,0)\n", "read-committed"), "fail g1a");
    assert_eq!(judged("w(4,8,0,-1)\nr(4,7,0,-1)\nr(4,0,0,0)\n", "causal"), "pass");
    assert_eq!(judged("r(4,8,1,0)\n", "read-committed"), "fail phantom");
    // The order of a session is that of its lines, not that of the numbers of its transactions.
    assert_eq!(judged("w(4,8,0,7)\nr(4,0,0,2)\n", "causal"), "fail g-single-process");
}

#[test]
fn a_file_may_write_the_initial_value_itself() {
    let opening = "w(1,0,9,0)\nw(2,0,9,0)\n";
    let rest = "r(1,0,0,1)\nw(1,5,0,1)\nw(2,5,0,1)\nr(1,5,1,2)\n";
    assert_eq!(judged(&format!("{rest}{opening}"), "causal"), "pass");
    assert_eq!(judged(&format!("{rest}r(2,0,1,2)\n{opening}"), "read-atomic"), "fail g-single");
    // A later write of 0 does not take the initial value away.
    assert_eq!(judged("r(1,0,0,0)\nw(1,5,0,1)\nw(1,0,0,2)\n", "causal"), "pass");
}

#[test]
fn the_order_of_the_lines_is_not_taken_for_real_time() {
    let in_order = "w(1,5,0,0)\nr(1,5,1,1)\n";
    let reader_first = "r(1,5,1,1)\nw(1,5,0,0)\n";
    let repeated = "r(1,5,1,1)\nw(1,5,0,0)\nw(1,5,2,2)\n";
    for text in [in_order, reader_first, repeated] {
        for level in [
            "strict-serializable",
            "strong-snapshot-isolation",
            "linearizable",
            "consistent-prefix",
        ] {
            assert_eq!(judged(text, level), "unknown", "{level}: {text}");
        }
        assert_eq!(
            crate::judge::assess(&opened(text).unwrap()).judgements[0].verdict,
            Verdict::Unknown,
            "{text}"
        );
        assert_eq!(judged(text, "strong-session-serializable"), "pass", "{text}");
    }
    let misses_own = "w(1,5,0,0)\nr(1,0,0,1)\n";
    assert_eq!(judged(misses_own, "strict-serializable"), "fail read-your-writes");
    assert_eq!(
        crate::judge::assess(&opened(misses_own).unwrap()).judgements[0].verdict,
        Verdict::Fail
    );
}

#[test]
fn a_wrong_line_is_refused_with_its_place() {
    let wrong =
        ["r(1,5,0", "x(1,5,0,1)", "r(1,5,0,1,2)", "r(1,5,-3,1)", "r(1,5,0,-2)", "r(1,5,1,0)"];
    let errors = wrong.map(|line| opened(&format!("w(1,5,0,0)\n{line}")).unwrap_err());
    insta::assert_snapshot!(errors.join("\n"), @r#"
    line 2, column 1: expected r(key,value,session,transaction) or w(key,value,session,transaction), got "r(1,5,0"
    line 2, column 1: expected r(key,value,session,transaction) or w(key,value,session,transaction), got "x(1,5,0,1)"
    line 2, column 1: expected r(key,value,session,transaction) or w(key,value,session,transaction), got "r(1,5,0,1,2)"
    line 2, column 1: expected a session from 0 to 4294967294, got "r(1,5,-3,1)"
    line 2, column 1: expected a transaction from 0 on, or -1 for an aborted one, got "r(1,5,0,-2)"
    line 2, column 1: expected session 0, which this transaction has in line 1, got "r(1,5,1,0)"
    "#);
}
