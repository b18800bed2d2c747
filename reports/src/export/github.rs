//! Exports a suite as GitHub Actions annotations (see "Workflow commands for GitHub Actions",
//! docs.github.com).

use std::cmp::Reverse;
use std::io::{self, Write};

use splitbrain_record::{RunRecord, RunResult, SuiteRecord};

use crate::text::layout::words;

/// Writes one annotation for the suite, and one for each run that did not pass.
///
/// The runner only keeps a step's first 10 annotations of each level, so the verdict comes first,
/// followed by the worst runs.
pub fn write_suite(suite: &SuiteRecord, mut to: impl Write) -> io::Result<()> {
    let verdict = words::verdict_of_suite(suite);
    let text = format!("{}: {}", suite.suite, suite.exit_reason);
    writeln!(to, "{}", annotation(level(suite.result), verdict, &text))?;

    let mut runs: Vec<_> = suite.runs.iter().filter(|run| run.result != RunResult::Pass).collect();
    // A proof's old build is meant to fail.
    runs.retain(|run| suite.plan.proof.is_none() || !splitbrain_judge::proof::is_old(run));
    runs.sort_by_key(|run| Reverse(run.result));
    for run in runs {
        let RunRecord { name, why, .. } = run;
        let again =
            format!("{why}\nTo reproduce: splitbrain replay {}", words::directory(suite, run));
        // A search can pass although one of its runs could not start.
        let level = if words::passed(suite) { "warning" } else { level(run.result) };
        writeln!(to, "{}", annotation(level, name, &again))?;
    }
    Ok(())
}

fn level(result: RunResult) -> &'static str {
    match result {
        RunResult::Pass => "notice",
        RunResult::Undecided => "warning",
        RunResult::Environment | RunResult::Fail | RunResult::HarnessBug => "error",
    }
}

fn annotation(level: &str, title: &str, text: &str) -> String {
    let title = escaped(title).replace(':', "%3A").replace(',', "%2C");
    format!("::{level} title=splitbrain {title}::{}", escaped(text))
}

/// Escapes the characters that would end a workflow command.
fn escaped(text: &str) -> String {
    text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples;

    #[test]
    fn a_line_feed_in_a_name_does_not_split_the_annotation() {
        let line = annotation("error", "a\r\n::b", "c\nd");
        assert_eq!(line, "::error title=splitbrain a%0D%0A%3A%3Ab::c%0Ad");
    }

    #[test]
    fn the_verdict_comes_before_each_failed_run_and_its_replay_command() {
        let mut text = Vec::new();
        write_suite(&samples::lost_write_on_raft().0, &mut text).unwrap();
        insta::assert_snapshot!(String::from_utf8(text).unwrap(), @"
        ::error title=splitbrain FAIL::leader-failover: a violation was proven
        ::error title=splitbrain leader-killed::1 of 125 acknowledged writes lost, sent at 2.996 s, 4.8 ms before fault 1 (kill of the leader n1)%0ATo reproduce: splitbrain replay runs/20261121-095148-leader-failover/leader-killed
        ");
    }
}
