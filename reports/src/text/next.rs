//! The section NEXT: lines to copy, and the last line, which says the exit code.

use splitbrain_workloads::verdict::Verdict;

use super::table::wrapped;
use super::words;
use crate::measure::shown::shown;
use crate::record::{RunRecord, RunResult, SuiteRecord};
use crate::units;

/// Where to look and what to type after a run that did not come out as expected, or a canary.
pub(super) fn run(suite: &SuiteRecord, run: &RunRecord) -> Vec<String> {
    let folder = words::folder(suite, run);
    let mut lines = vec![String::new(), "NEXT".to_string()];
    lines.push(format!("  check again   splitbrain check {folder}"));
    lines.push(format!("  run again     splitbrain replay {folder}"));
    // Few operations do not always prove it, and then there is no file of them.
    if let Some(recheck) = run.recheck.as_ref().filter(|recheck| !recheck.file.is_empty()) {
        lines.push(format!("  check proof   splitbrain check {folder}/{}", recheck.file));
    }
    if let Some(shown) = shown(&run.judgements, run.expectation.anomaly()) {
        lines.push(format!("  what it is    splitbrain explain {}", shown.anomaly.kind));
    }
    if run.result != RunResult::Pass {
        if run.result != RunResult::Environment {
            lines.push(format!("  how often     splitbrain repro {folder} -n 20"));
        }
        if run.verdict == Verdict::Fail {
            lines.push(format!("  shrink plan   splitbrain shrink {folder}"));
        }
        let mut nodes: Vec<String> =
            run.faults.iter().flat_map(|fault| &fault.victims).map(ToString::to_string).collect();
        nodes.sort();
        nodes.dedup();
        let nodes = if let [one] = &nodes[..] { one.clone() } else { "n*".to_string() };
        lines.push(format!("  node logs     {folder}/nodes/{nodes}/*.log"));
    }
    lines
}

/// So much of a hash tells two suites apart.
const HASH_SHOWN: usize = 12;

/// What ran, how to run it again and where everything is that is known of it.
pub(super) fn again(suite: &SuiteRecord) -> Vec<String> {
    let SuiteRecord { command, seed, version, directory, took, .. } = suite;
    // Those that repeat a recorded run take its seed.
    let repeats = ["repro", "replay", "shrink"].map(|name| format!("splitbrain {name} "));
    let has_seed = command.contains("--seed") || repeats.iter().any(|it| command.starts_with(it));
    let seeded = if has_seed { String::new() } else { format!(" --seed {seed}") };
    let hash = suite.suite_sha256.as_ref().and_then(|hash| hash.get(..HASH_SHOWN));
    let hash = hash.map_or(String::new(), |hash| format!(", suite sha256 {hash}"));
    vec![
        String::new(),
        format!("ran          {command}{seeded}"),
        format!("             in {} with splitbrain {version}{hash}", units::duration(*took)),
        format!("full report  splitbrain report {}", words::quoted(directory)),
    ]
}

/// The exit code and its reason.
pub(super) fn exit(code: u8, reason: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    lines.extend(wrapped(&format!("exit {code}: "), reason));
    lines
}
