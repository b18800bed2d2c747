//! The commands to try next, and the last line with the exit code.

use splitbrain_history::verdict::Verdict;
use splitbrain_judge::measure::main_anomaly::main_anomaly;
use splitbrain_record::{RunRecord, RunResult, SuiteRecord};

use crate::text::layout::document::Document;
use crate::text::layout::words;

/// Adds the few commands that the screen has room for.
pub(crate) fn first_steps(doc: &mut Document, suite: &SuiteRecord, run: &RunRecord) {
    let folder = words::directory(suite, run);
    doc.gap();

    if let Some(command) = advice(run) {
        doc.command("  Advice:  ", &command);
    }
    doc.command("  Details: ", &format!("splitbrain report {folder}"));
    // We only have the nodes' logs if we started them, which is also when their traffic goes
    // through the harness.
    if run.target.network.is_some() {
        doc.command("  Logs:    ", &format!("splitbrain logs {folder}"));
    }
    if run.result == RunResult::Fail {
        doc.command("  Fixed?   ", &format!("splitbrain replay {folder} --prove"));
    }
}

/// Adds the NEXT section, with all commands for investigating a run.
pub(crate) fn section(doc: &mut Document, suite: &SuiteRecord, run: &RunRecord) {
    let folder = words::directory(suite, run);
    doc.heading("NEXT", "");
    let mut add = |label: &str, command: String| doc.command(label, &command);

    if let Some(command) = advice(run) {
        add("  advice        ", command);
    }
    let anomaly = main_anomaly(&run.judgements, run.main_kind()).map(|main| main.anomaly);
    if let Some(anomaly) = anomaly {
        let key = words::quoted(anomaly.key.as_str());
        add("  explain       ", format!("splitbrain explain {}", anomaly.kind));
        add("  list the key  ", format!("splitbrain report {folder} --key {key}"));
    }
    // Not every anomaly has a minimal history.
    if let Some(file) = run.recheck.as_ref().and_then(|recheck| recheck.file.as_ref()) {
        let file = words::quoted(file);
        add("  check proof   ", format!("splitbrain check {folder}/{file}"));
    }

    // Only nodes that we started have logs.
    if run.target.network.is_some() {
        let around = if anomaly.is_some() { " --anomaly" } else { "" };
        add("  logs          ", format!("splitbrain logs {folder}{around}"));
    }
    if run.result == RunResult::Fail {
        add("  plot          ", format!("{folder}/timeline.svg"));
    }

    add("  repeat        ", format!("splitbrain replay {folder}"));
    if run.result == RunResult::Fail
        && (run.verdict == Verdict::Fail || run.main_incident().is_some())
    {
        add("  shrink        ", format!("splitbrain shrink {folder}"));
    }
    if run.result == RunResult::Fail {
        add("  prove a fix   ", format!("splitbrain replay {folder} --prove"));
    }
}

/// Returns the command that explains why a run is undecided.
fn advice(run: &RunRecord) -> Option<String> {
    let cause = run.checks.iter().filter_map(|check| check.outcome.cause()).min()?;
    (run.result == RunResult::Undecided).then(|| format!("splitbrain explain {cause}"))
}

/// Adds the exit code and its reason.
pub(crate) fn exit(doc: &mut Document, code: u8, reason: &str) {
    doc.paragraph(&format!("exit {code}: "), reason);
}
