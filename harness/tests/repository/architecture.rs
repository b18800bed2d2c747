//! Checks the rules in ARCHITECTURE.md on dependencies, output, file sizes and links. `layers.rs`
//! checks the imports within the larger crates.

use std::fs;

use crate::support::root;
use crate::support::sources::{Source, sources};

/// The maximum number of lines in a source file. Longer files should be split.
const LINES_MAX: usize = 800;

/// The crates without I/O.
const PURE: [&str; 7] = [
    "workloads/history",
    "workloads/checker",
    "workloads/import",
    "workloads",
    "reports/record",
    "reports/judge",
    "reports",
];

const HARNESS: [&str; 10] = [
    "harness/config/src",
    "harness/results/src",
    "harness/targets/src",
    "harness/tracer/src",
    "harness/testbed/src",
    "harness/faults/src",
    "harness/runner/src",
    "harness/campaign/src",
    "harness/install/src",
    "harness/src/cli",
];

/// Returns the names in a workspace member's `[dependencies]`, which excludes test dependencies.
fn dependencies(member: &str) -> Vec<String> {
    let manifest = fs::read_to_string(root().join(member).join("Cargo.toml")).unwrap();
    let (_, rest) = manifest.split_once("[dependencies]").expect("a member has dependencies");
    let section = rest.split("\n[").next().unwrap_or(rest);
    let name = |line: &str| {
        let end = line.find(['.', ' ', '='])?;
        Some(line[..end].to_string()).filter(|name| !name.is_empty() && !name.starts_with('#'))
    };
    section.lines().filter_map(name).collect()
}

fn offenders(sources: &[Source], bad: impl Fn(&Source) -> bool) -> Vec<&str> {
    sources.iter().filter(|source| bad(source)).map(|source| source.path.as_str()).collect()
}

#[test]
fn the_harness_shares_no_code_with_the_store_that_it_tests() {
    let mut ours = dependencies("node");
    ours.retain(|name| name.starts_with("splitbrain") || name == "consistency-checker");
    assert_eq!(ours, ["splitbrain-disk"]);
    assert_eq!(
        offenders(&sources(&HARNESS), |source| source.text.contains("splitbrain_node")),
        Vec::<&str>::new()
    );
}

#[test]
fn running_does_not_depend_on_judging() {
    let running =
        ["disk", "file-layer", "tracer", "config", "results", "targets", "testbed", "faults"];
    for member in running {
        for name in dependencies(&format!("harness/{member}")) {
            let judging = ["splitbrain-judge", "splitbrain-reports", "consistency-checker"];
            assert!(!judging.contains(&name.as_str()), "{member} depends on {name}");
        }
    }
}

#[test]
fn workloads_and_reports_are_pure() {
    for member in PURE {
        for name in dependencies(member) {
            let world = ["tokio", "nix", "reqwest", "libc", "axum"];
            assert!(!world.contains(&name.as_str()), "{member} depends on {name}");
        }
        let mut sources = sources(&[&format!("{member}/src")]);
        // The library's entry point needs the clock for its time limit.
        sources.retain(|source| source.path != "workloads/checker/src/api/mod.rs");
        for word in
            ["::now()", "SystemTime", "std::process", "TcpStream", "UdpSocket", "std::thread"]
        {
            let bad = offenders(&sources, |source| source.text.contains(word));
            assert_eq!(bad, Vec::<&str>::new(), "{word} in a pure crate");
        }
    }
}

#[test]
fn only_the_command_prints() {
    // We skip the node's library, which prints its own description and its log.
    let sources = sources(&HARNESS);
    let bad = offenders(&sources, |source| {
        // The process that hosts the user's commands is a separate program, whose output is a log.
        let may = source.path.starts_with("harness/src/cli")
            || source.path.ends_with("/tests.rs")
            || source.path.ends_with("/command_host.rs");
        let prints = ["println!(", "print!(", "eprintln!(", "eprint!(", "io::stdout()"];
        let code = source.text.split("#[cfg(test)]").next().unwrap_or_default();
        !may && prints.iter().any(|print| code.contains(print))
    });
    assert_eq!(bad, Vec::<&str>::new());
}

#[test]
fn one_file_knows_the_yaml_library() {
    let harness = sources(&HARNESS);
    let bad = offenders(&harness, |source| {
        source.path != "harness/config/src/yaml.rs" && source.text.contains("serde_yaml::")
    });
    assert_eq!(bad, Vec::<&str>::new());
}

#[test]
fn every_file_says_what_it_is_and_is_one_idea() {
    let sources = sources(&[
        "harness",
        "node",
        "reports",
        "workloads/history",
        "workloads/checker",
        "workloads/import",
        "workloads/src",
    ]);
    let bad = offenders(&sources, |source| !source.text.starts_with("//!"));
    assert_eq!(bad, Vec::<&str>::new(), "first line is no module doc");
    let bad = offenders(&sources, |source| source.text.lines().count() > LINES_MAX);
    assert_eq!(bad, Vec::<&str>::new(), "over {LINES_MAX} lines");
}
