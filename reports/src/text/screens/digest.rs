//! What `splitbrain report` prints without `-v`: the story, proof and timeline for each test that
//! did not pass. The check and measurement tables only appear in the full report.

use splitbrain_record::{Purpose, RunRecord, RunResult, SuiteRecord, page};

use super::{brief, database, run};
use crate::text::RunDetail;
use crate::text::failure::story;
use crate::text::failure::symptoms::Medium;
use crate::text::layout::words;
use crate::text::sections::{answer, next, standard, timeline, verdict};

pub(crate) fn lines(
    suite: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
) -> Vec<String> {
    let own = &*answer::without_alternatives(suite);
    let is_single = own.runs.len() == 1;

    let mut problems: Vec<_> =
        own.runs.iter().filter(|run| run.result != RunResult::Pass).collect();
    problems.sort_by_key(|run| std::cmp::Reverse(run.result));
    let mut lines = Vec::new();
    for run in &problems {
        let detail = detail(run);
        lines.extend(story::told(suite, run, detail.as_ref(), Medium::Report));
        lines.extend(proof_and_timeline(run, detail.as_ref()));
        lines.extend(next::run(suite, run));
    }

    if !is_single || problems.is_empty() {
        lines.extend(outcomes(own));
    }
    if let [run] = &own.runs[..]
        && problems.is_empty()
    {
        lines.extend(proof_and_timeline(run, detail(run).as_ref()));
    }

    let has_tests =
        own.runs.iter().any(|run| matches!(run.purpose, Purpose::Test | Purpose::Canary));
    match &suite.database {
        Some(record) => lines.extend(database::section(suite, record)),
        None if suite.result == RunResult::Pass && has_tests => {
            lines.extend(brief::passed(own, detail))
        }
        None => {}
    }
    lines.extend(standard::scope(suite));
    lines.extend(answer::section(suite));

    let path = match &suite.runs[..] {
        [run] => words::directory(suite, run),
        _ => words::quoted(&suite.directory),
    };
    lines.push(String::new());
    lines.extend(page::command("All checks: ", &format!("splitbrain report -v {path}")));
    lines.extend(verdict::suite_lines(own));

    // Every section begins with an empty line.
    lines.split_off(1)
}

fn proof_and_timeline(run: &RunRecord, detail: Option<&RunDetail>) -> Vec<String> {
    let mut lines = run::main_counterexample(run, detail);
    lines.extend(detail.iter().flat_map(|detail| timeline::section(run, detail)));
    lines
}

/// Renders a line for each test, as `run` does.
fn outcomes(suite: &SuiteRecord) -> Vec<String> {
    let width = brief::name_width(suite.runs.iter().map(|run| (run.name.as_str(), &run.purpose)));
    let mut lines = vec![String::new()];
    lines.extend(suite.runs.iter().filter_map(|run| brief::outcome_line(run, width)));

    // A canary's control has no line of its own, but the user may have asked for just that run.
    if let ([run], [_]) = (&suite.runs[..], &lines[..]) {
        lines.push(format!("PASS  {}  a canary's {} run", run.name, words::purpose(&run.purpose)));
    }
    lines
}
