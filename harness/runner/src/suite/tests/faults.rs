//! Tests how suites describe faults, and which faults we reject.

use indoc::formatdoc;
use splitbrain_faults::{KINDS, Prerequisite};

use crate::suite;

#[test]
fn every_fault_has_a_section_with_its_keys_and_valid_examples() {
    for kind in KINDS {
        let section = kind.markdown();
        let examples = section.split("```").nth(1).unwrap().strip_prefix("yaml").unwrap();
        let target = match (kind.prerequisite)() {
            Some(Prerequisite::AnyTask) => {
                "{ like: store, check: 'true', tasks: { reshard: { steps: [a], observe: b } } }"
            }
            _ => {
                "{ like: store, set: { spares: 1, segment-bytes: 1 }, run: 'kv {segment-bytes}', \
                 check: 'true', restore: { save: 'save {backup}', before: ['load {backup}'] } }"
            }
        };
        let text = formatdoc! {"
            suite: s
            target: {target}
            tests:
            - name: a
              workload: set
              faults:{}", examples.replace('\n', "\n  ")};
        let suite = suite::parse("suite.yaml", &text, &suite::testing::kinds())
            .unwrap_or_else(|error| panic!("{error}"));

        let mut required =
            vec!["**Needs:**".to_string(), "**Evidence:**".into(), "**Heal:**".into()];
        let documented = suite.tests[0].faults.iter().map(|spec| spec.fault.clone());
        for fault in documented.chain((kind.examples)()) {
            assert_eq!(fault.kind().name(), kind.name);
            let parameters = serde_json::to_value(&fault).unwrap();
            let keys = parameters.as_object().unwrap().keys().filter(|key| *key != "node");
            required.extend(keys.map(|key| format!("- `{key}`")));
        }
        required.retain(|item| !section.contains(item));
        assert!(required.is_empty(), "the section of {} lacks {required:?}", kind.name);
    }
}

#[test]
fn an_invalid_membership_change_is_refused_by_validation() {
    for (fault, target, expected) in [
        ("{ change: add, at: 1s, for: 1s }", "store", "needs a spare node"),
        ("{ change: remove, at: 1s, for: 1s }", "store", "`remove` needs a `node`"),
        ("{ change: add, node: leader, at: 1s, for: 1s }", "store", "that is not a member"),
        (
            "{ change: replace, node: all, at: 1s, for: 1s }",
            "store",
            "`all` can select several nodes",
        ),
        (
            "{ change: remove, node: n1, at: 1s, for: 1s }",
            "{ store: { nodes: 1 } }",
            "too small to lose a member",
        ),
        ("{ change: remove, node: n4, at: 1s, for: 1s }", "store", "the cluster has no node `n4`"),
    ] {
        let suite = formatdoc! {"
            suite: s
            target: {target}
            tests:
            - name: a
              workload: set
              faults:
              - membership: {fault}
        "};
        let kinds = suite::testing::kinds();
        let error = suite::parse("suite.yaml", &suite, &kinds).expect_err(fault);
        assert!(error.to_string().contains(expected), "{fault}: {error}");
    }
}

#[test]
fn a_fault_that_another_one_would_block_is_refused() {
    let parse = |second: &str| {
        let suite = formatdoc! {"
            suite: s
            target: store
            tests:
            - name: a
              workload: set
              duration: 20s
              faults:
              - pause: {{ node: n1, at: 1s, for: 10s }}
              - {second}, at: 2s, for: 1s }}
        "};
        suite::parse("suite.yaml", &suite, &suite::testing::kinds())
    };
    for second in ["kill: { node: n1", "partition: { isolate: n1", "stop: { node: n2"] {
        assert!(parse(second).is_ok(), "{second}");
    }
    let error = parse("stop: { node: all").unwrap_err().to_string();
    assert!(
        error.contains("this stop cannot hit a node while an earlier pause is active"),
        "{error}"
    );
}

#[test]
fn damage_needs_a_declared_file_role_and_a_rollback_must_fit_into_the_run() {
    for (target, fault, expected) in [
        ("store", "disk-flip: { node: n1, files: data", "expected `log` or `snapshot`"),
        (
            "cache",
            "disk-truncate: { node: n1, files: log",
            "does not specify which files hold its log",
        ),
        ("store", "disk-rollback: { node: n1, age: 4s", "would restore it 4s later, after the end"),
    ] {
        let suite = formatdoc! {"
            suite: s
            target: {target}
            tests:
            - name: a
              workload: register
              duration: 5s
              faults:
              - {fault}, at: 1s, for: 1s }}
        "};
        let kinds = suite::testing::kinds();
        let error = suite::parse("suite.yaml", &suite, &kinds).expect_err(fault);
        assert!(error.to_string().contains(expected), "{fault}: {error}");
    }
}
