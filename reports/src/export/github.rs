//! Exports a suite as GitHub Actions annotations (see "Workflow commands for GitHub Actions",
//! docs.github.com).

use std::io::{self, Write};

use splitbrain_record::{RunRecord, RunResult, SuiteRecord};

use crate::text::layout::words;

/// Writes one annotation for each run that did not pass, and one for the suite.
pub fn write_suite(suite: &SuiteRecord, mut to: impl Write) -> io::Result<()> {
    for run in suite.runs.iter().filter(|run| run.result != RunResult::Pass) {
        let RunRecord { name, why, .. } = run;
        let again =
            format!("{why}\nTo reproduce: splitbrain replay {}", words::directory(suite, run));
        writeln!(to, "{}", annotation(run.result, name, &again))?;
    }

    let verdict = words::verdict_of_suite(suite);
    let text = format!("{}: {}", suite.suite, suite.exit_reason);
    writeln!(to, "{}", annotation(suite.result, verdict, &text))
}

fn annotation(result: RunResult, title: &str, text: &str) -> String {
    let level = match result {
        RunResult::Pass => "notice",
        RunResult::Undecided => "warning",
        RunResult::Environment | RunResult::Fail | RunResult::HarnessBug => "error",
    };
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
        let line = annotation(RunResult::Fail, "a\r\n::b", "c\nd");
        assert_eq!(line, "::error title=splitbrain a%0D%0A%3A%3Ab::c%0Ad");
    }

    #[test]
    fn a_failed_run_is_one_annotation_with_its_replay_command() {
        let mut text = Vec::new();
        write_suite(&samples::lost_write_on_raft().0, &mut text).unwrap();
        insta::assert_snapshot!(String::from_utf8(text).unwrap(), @"
        ::error title=splitbrain leader-killed::1 of 125 acknowledged writes lost, sent at 2.996 s, 4.8 ms before fault 1 (kill of the leader n1)%0ATo reproduce: splitbrain replay runs/20261121-095148-leader-failover/leader-killed
        ::error title=splitbrain FAIL::leader-failover: a violation was proven
        ");
    }
}
