//! The NEXT section with commands to copy, and the last line with the exit code.

use std::collections::BTreeSet;

use splitbrain_history::verdict::Verdict;
use splitbrain_judge::measure::main_anomaly::main_anomaly;
use splitbrain_record::{RunRecord, RunResult, SuiteRecord, page, units};

use crate::text::layout::table::{paragraph, wrapped};
use crate::text::layout::words;

/// Renders the commands for investigating a failed run or a canary.
pub(crate) fn run(suite: &SuiteRecord, run: &RunRecord) -> Vec<String> {
    let folder = words::directory(suite, run);
    let mut lines = vec![String::new(), "NEXT".to_string()];
    let mut add = |label: &str, command: String| lines.extend(page::command(label, &command));

    let anomaly = main_anomaly(&run.judgements, run.main_kind()).map(|main| main.anomaly);
    if let Some(anomaly) = anomaly {
        let key = words::quoted(anomaly.key.as_str());
        add("  explain       ", format!("splitbrain explain {}", anomaly.kind));
        add("  list the key  ", format!("splitbrain report {folder} --key {key}"));
    }
    // Not every anomaly has a minimal history.
    if let Some(file) = run.recheck.as_ref().and_then(|recheck| recheck.file.as_ref()) {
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
    lines
}

/// How many hex digits to show from a suite's hash.
const HASH_SHOWN: usize = 12;

/// Renders the command that repeats the suite.
pub(crate) fn again(suite: &SuiteRecord) -> Vec<String> {
    let SuiteRecord { version, took, .. } = suite;
    let mut lines = page::command("ran          ", &command_with_seed(suite));

    let build = format!("in {} with splitbrain {version}", units::duration(*took));
    lines.extend(wrapped("             ", &build));
    let inputs = inputs(suite);
    if !inputs.is_empty() {
        lines.extend(wrapped("             ", &inputs.join("; ")));
    }

    lines
}

/// Returns a suite's command, adding `--seed` if it would otherwise pick a different seed.
fn command_with_seed(suite: &SuiteRecord) -> String {
    let SuiteRecord { command, seed, .. } = suite;
    // These commands take the seed from the recorded run.
    let repeats = ["replay", "shrink"].map(|name| format!("splitbrain {name} "));
    let has_seed =
        command.contains("--seed") || repeats.iter().any(|start| command.starts_with(start));
    if has_seed { command.clone() } else { format!("{command} --seed {seed}") }
}

/// Lists the inputs that the command doesn't determine: the suite's contents, and the kind of
/// network.
fn inputs(suite: &SuiteRecord) -> Vec<String> {
    let mut inputs = Vec::new();
    if let Some(hash) = suite.suite_sha256.as_ref().and_then(|hash| hash.get(..HASH_SHOWN)) {
        inputs.push(format!("suite sha256 {hash}"));
    }

    let paths = suite.runs.iter().flat_map(|run| &run.target.network);
    let networks: BTreeSet<String> = paths.map(|path| format!("network: {path}")).collect();
    inputs.extend(networks);
    inputs
}

/// Renders the exit code and its reason.
pub(crate) fn exit(code: u8, reason: &str) -> Vec<String> {
    paragraph(&format!("exit {code}: "), reason)
}
