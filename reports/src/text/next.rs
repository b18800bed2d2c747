//! The section NEXT with commands to copy, and the last line with the exit code.

use std::collections::BTreeSet;

use splitbrain_workloads::verdict::Verdict;

use super::table::wrapped;
use super::{page, words};
use crate::measure::main_anomaly::main_anomaly;
use crate::record::{RunRecord, RunResult, SuiteRecord};
use crate::units;

/// Renders the commands for investigating a failed run or a canary.
pub(super) fn run(suite: &SuiteRecord, run: &RunRecord) -> Vec<String> {
    let folder = words::directory(suite, run);
    let mut lines = vec![String::new(), "NEXT".to_string()];
    lines.extend(page::command("  check again   ", &format!("splitbrain check {folder}")));
    lines.extend(page::command("  run again     ", &format!("splitbrain replay {folder}")));
    // Not every anomaly has a minimal history.
    if let Some(file) = run.recheck.as_ref().and_then(|recheck| recheck.file.as_ref()) {
        lines.extend(page::command(
            "  check proof   ",
            &format!("splitbrain check {folder}/{file}"),
        ));
    }
    if let Some(shown) = main_anomaly(&run.judgements, run.expectation.anomaly()) {
        lines.extend(page::command(
            "  what it is    ",
            &format!("splitbrain explain {}", shown.anomaly.kind),
        ));
    }
    if run.result != RunResult::Pass {
        if run.result != RunResult::Environment {
            lines.extend(page::command(
                "  how often     ",
                &format!("splitbrain replay {folder} -n 20"),
            ));
        }
        if run.verdict == Verdict::Fail {
            lines.extend(page::command("  shrink plan   ", &format!("splitbrain shrink {folder}")));
        }
        let mut nodes: Vec<String> =
            run.faults.iter().flat_map(|fault| &fault.victims).map(ToString::to_string).collect();
        nodes.sort();
        nodes.dedup();
        let node = if let [one] = &nodes[..] { format!("/{one}") } else { String::new() };
        lines.extend(page::command("  node logs     ", &format!("ls {folder}/nodes{node}")));
    }
    lines
}

/// The number of hex digits shown of a suite's hash.
const HASH_SHOWN: usize = 12;

/// Renders the command that repeats the suite and the one that prints its full report.
pub(super) fn again(suite: &SuiteRecord) -> Vec<String> {
    let SuiteRecord { command, seed, version, directory, took, .. } = suite;
    // These commands take the seed from the recorded run.
    let repeats = ["replay", "shrink"].map(|name| format!("splitbrain {name} "));
    let has_seed =
        command.contains("--seed") || repeats.iter().any(|start| command.starts_with(start));
    let seeded = if has_seed { String::new() } else { format!(" --seed {seed}") };
    let hash = suite.suite_sha256.as_ref().and_then(|hash| hash.get(..HASH_SHOWN));
    let paths: BTreeSet<String> = suite
        .runs
        .iter()
        .flat_map(|run| &run.target.network)
        .map(|path| format!("network: {path}"))
        .collect();
    let inputs: Vec<String> =
        hash.map(|hash| format!("suite sha256 {hash}")).into_iter().chain(paths).collect();
    let build = format!("in {} with splitbrain {version}", units::duration(*took));
    [
        vec![String::new()],
        page::command("ran          ", &format!("{command}{seeded}")),
        wrapped("             ", &build),
        if inputs.is_empty() { Vec::new() } else { wrapped("             ", &inputs.join("; ")) },
        page::command("full report  ", &format!("splitbrain report {}", words::quoted(directory))),
    ]
    .concat()
}

/// The exit code and its reason.
pub(super) fn exit(code: u8, reason: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    lines.extend(wrapped(&format!("exit {code}: "), reason));
    lines
}
