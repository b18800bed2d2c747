//! Natural mistakes: what people really do wrong in a suite, and what they are told.

use super::kinds;
use crate::suite::parse;

/// A suite without a mistake.
const SOUND: &str = "\
suite: failover
target: { store: { nodes: 3 } }
defaults: { duration: 10s }
runs:
  - name: leader-killed
    workload: register
    faults:
      - kill: { node: leader, at: 2s, for: 1s }
    gates: { recovery: \"<= 3s\" }
";

/// Each mistake: what it is, and which part of [`SOUND`] is written in which wrong way.
const MISTAKES: [(&str, &str, &str); 91] = [
    ("two documents", "runs:", "runs: []\n---\nsuite: second\nruns:"),
    (
        "a rule that begins with > and has no quotes",
        "{ recovery: \"<= 3s\" }",
        "\n      availability: >= 80%",
    ),
    ("the same in braces", "recovery: \"<= 3s\"", "availability: >= 80%"),
    ("a missing colon", "target:", "target"),
    ("a missing colon of a fault", "- kill:", "- kill"),
    ("no space behind a colon", "at: 2s", "at:2s"),
    ("no space behind the first colon", "suite: ", "suite:"),
    ("a tab", "    workload", "\tworkload"),
    ("a line that is not indented far enough", "    workload", "   workload"),
    ("a line that is indented too far", "    workload", "      workload"),
    (
        "an item that is indented too far",
        "    gates",
        "        - pause: { node: n2, at: 5s, for: 1s }\n    gates",
    ),
    (
        "an item that is not indented far enough",
        "    gates",
        "     - pause: { node: n2, at: 5s, for: 1s }\n    gates",
    ),
    ("a key at the top that is indented", "runs:", "  runs:"),
    ("a brace that is not closed", "for: 1s }", "for: 1s"),
    ("a brace that is not closed at the end", "3s\" }", "3s\""),
    ("a brace too many", "for: 1s }", "for: 1s } }"),
    ("no comma", "leader, at", "leader at"),
    ("a colon in a value", "name: leader-killed", "name: killed: leader"),
    ("a star", "node: leader", "node: *"),
    ("two partitions in one", "kill: { node: leader", "partition: { isolate: leader, bridge: n2"),
    ("a percent sign in front", "recovery: \"<= 3s\"", "availability: %80"),
    ("a quote that is not closed", "3s\"", "3s"),
    ("a key given twice", "at: 2s", "at: 2s, at: 3s"),
    ("a key given twice, lines apart", "    gates", "    workload: set\n    gates"),
    ("a map instead of a list", "- kill", "  kill"),
    ("runs without dashes", "  - name", "    name"),
    ("a fault without a map", "kill: { node: leader, at: 2s, for: 1s }", "kill: leader"),
    ("a fault without a node", "node: leader, ", ""),
    ("a fault without a beginning", "at: 2s, ", ""),
    ("a fault without an end", ", for: 1s", ""),
    ("a fault after the end of the load", "at: 2s", "at: 12s"),
    ("a node that does not exist", "node: leader", "node: n4"),
    ("a role by another name", "node: leader", "node: master"),
    ("a fault that does not exist", "kill:", "crash:"),
    ("a form of partition as a fault", "kill: { node: leader", "isolate: { node: leader"),
    ("a partition of a node", "kill: { node: leader", "partition: { node: leader"),
    ("a time without a unit", "for: 1s", "for: 1"),
    ("a time in words", "for: 1s", "for: 1 second"),
    ("minutes by another name", "duration: 10s", "duration: 2min"),
    ("a misspelled key of a fault", "node: leader", "nod: leader"),
    ("a misspelled key of a run", "    faults:", "    fault:"),
    ("a key in the wrong place", "{ store: { nodes: 3 } }", "store\nnodes: 3"),
    ("a workload that does not exist", "workload: register", "workload: registers"),
    ("a run without a workload", "    workload: register\n", ""),
    ("a run without a name", "- name: leader-killed\n    workload", "- workload"),
    ("a name with a space", "leader-killed", "leader killed"),
    ("a gate that does not exist", "recovery", "recovery-time"),
    ("a gate without a comparison", "<= 3s", "3s"),
    ("a gate without a unit", "<= 3s", "<= 3"),
    ("a share as a fraction", "recovery: \"<= 3s\"", "availability: \">= 0.8\""),
    ("a gate on the wrong side", "<= 3s", ">= 3s"),
    ("an expected failure without an anomaly", "    gates", "    expect: fail\n    gates"),
    (
        "an expected failure by a wrong name",
        "    gates",
        "    expect: { fail: stale-reads }\n    gates",
    ),
    (
        "an expected failure without a control",
        "    gates",
        "    expect: { fail: stale-read }\n    gates",
    ),
    ("a target that does not exist", "store: { nodes: 3 }", "dynamodb: { nodes: 3 }"),
    ("a profile that does not exist", "nodes: 3", "profile: rafd"),
    ("no target", "target: { store: { nodes: 3 } }\n", ""),
    ("a rate with a unit", "duration: 10s", "rate: 500/s"),
    ("clients in words", "duration: 10s", "clients: ten"),
    (
        "a fault whose keys stand beside it",
        "kill: { node: leader, at: 2s, for: 1s }",
        "kill:\n        node: leader\n        at: 2s\n        for: 1s",
    ),
    ("a workload beside its key", "workload: register", "workload:\n    register:"),
    ("two nodes", "node: leader", "node: [n1, n2]"),
    ("an anomaly as the expectation", "    gates", "    expect: stale-read\n    gates"),
    ("a command with braces", "{ store: { nodes: 3 } }", "{ run: ./kv {node} }"),
    ("a description that is not there", "{ store: { nodes: 3 } }", "kv.yaml"),
    ("a target without a name", "{ store: { nodes: 3 } }", "{ nodes: 3 }"),
    ("a setting without a target", "{ store: { nodes: 3 } }", "{ profile: async }"),
    (
        "a change of the target without `set`",
        "    gates",
        "    target: { profile: async }\n    gates",
    ),
    ("more copies than nodes", "{ store: { nodes: 3 } }", "{ cache: { copies: 7 } }"),
    (
        "a setting that names a node too many",
        "{ store: { nodes: 3 } }",
        "{ cache: { prefer: \"n2, n4\" } }",
    ),
    ("an address as the target", "{ store: { nodes: 3 } }", "localhost:2379"),
    ("a version as the target", "{ store: { nodes: 3 } }", "cache:7.2"),
    ("a parameter beside its workload", "    gates", "    keys: 8\n    gates"),
    ("two workloads", "workload: register", "workload: [register, set]"),
    ("typographic quotes", "\"<= 3s\"", "“<= 3s”"),
    ("a comment of another language", "10s }", "10s } // short"),
    ("another format", SOUND, "[suite]\nname = \"failover\"\n"),
    ("a group that is no list", "kill: { node: leader", "partition: { groups: [n1, n2, n3]"),
    (
        "no faults in words",
        "faults:\n      - kill: { node: leader, at: 2s, for: 1s }",
        "faults: none",
    ),
    (
        "a fault by the name of another tool",
        "kill: { node: leader",
        "network-partition: { isolate: leader",
    ),
    ("a gate by the name of another tool", "recovery", "latency"),
    ("a known bug without its issue", "    gates", "    known: lost-write\n    gates"),
    ("a default timeout longer than the load", "duration: 10s", "duration: 10s, timeout: 20s"),
    ("a variable", "nodes: 3", "nodes: $NODES"),
    ("a delay that does not say how long", "kill: { node", "delay: { node"),
    ("a rate in thousands", "duration: 10s", "rate: 2k"),
    ("faults of all runs", "runs:", "faults: [{ kill: { node: leader, at: 2s, for: 1s } }]\nruns:"),
    ("the nodes of a partition", "kill: { node: leader", "partition: { nodes: [n1]"),
    (
        "lost writes where later ones may hide them",
        "gates: { recovery",
        "consistency: causal\n    gates: { lost-writes: \"= 0\", recovery",
    ),
    (
        "an address in an answer without its slash",
        "{ store: { nodes: 3 } }",
        "{ run: \"true\", status: { GET: / }, leader: leader, http: { read: { GET: / }, write: { PUT: \"/{val}\" } } }",
    ),
    ("a fault as a sentence", "kill: { node: leader, at: 2s, for: 1s }", "kill leader at 2s"),
];

#[test]
fn natural_mistakes_get_a_place_a_reason_and_a_remedy() {
    let mut page = String::new();
    for (title, from, to) in MISTAKES {
        assert!(SOUND.contains(from), "{title}");
        let error = parse("suite.yaml", &SOUND.replacen(from, to, 1), &kinds());
        let error = error.expect_err(title);
        for problem in error.problems() {
            assert!(problem.help.is_some(), "{title}: {problem:?}");
        }
        page.push_str(&format!("## {title}\n\n{error}\n"));
    }
    insta::assert_snapshot!(page);
}
