//! Advice for common mistakes in suites. This refines the generic advice from `config`.
//!
//! For example, `- kill: leader` gives a word where a map belongs. The generic advice would only
//! say that a map was expected, but we show how to write the fault with `node: leader` in it.

use splitbrain_config::{Advice, ErrorKind, Expected, Failure, Path, Repair, Step};
use splitbrain_faults::KINDS;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::Metric;

/// Help text for missing keys, by key.
#[rustfmt::skip]
const MISSING: [(&str, &str); 4] = [
    ("node", "for example, add `node: leader`; the choices are `leader`, `follower`, `random`, \
              `minority`, `majority`, `all`, and nodes such as `n1`"),
    ("workload", "for example, add `workload: register`; `splitbrain list workloads` lists them"),
    ("name", "for example, add `name: leader-killed`"),
    ("suite", "start the file with the suite's name, such as `suite: failover`"),
];

/// Help text for values of the wrong type, by key.
#[rustfmt::skip]
const WRONG_TYPE: [(&str, &str); 5] = [
    ("", "start with `suite: failover`; `splitbrain init` writes a first suite"),
    ("node", "name one node or a role; another node needs a fault of its own"),
    ("workload", "name one workload here, and any others in `alongside`"),
    ("gates", "for example, write `gates: { recovery: \"<= 3s\" }`"),
    ("known", "say which bug it is: `known: { symptoms: lost-write, issue: https://example.org/1 }`"),
];

/// Help text for commonly confused fault keys. Each entry has the right key, the wrong key and the
/// help.
#[rustfmt::skip]
const WRONG_KEY: [(&str, &str, &str); 5] = [
    ("evidence", "optional-faults", "write `evidence: any-fault`"),
    ("evidence", "any-of", "write `evidence: { any: KIND }`"),
    ("optional", "drawn", "write `optional: true`"),
    ("isolate", "node", "say how it is cut off: `isolate: leader` separates it from all others"),
    ("halves", "nodes", "name the nodes on one side: `halves: [n1, n2]` separates them from the others"),
];

/// Replaces the generic advice for a suite error, if we have something more specific for this error
/// kind and path.
pub(super) fn refine(failure: &Failure<'_>, advice: &mut Advice) {
    let key = failure.key();
    // `None` keeps the generic help.
    let help = match (failure.kind, &failure.path[..]) {
        (ErrorKind::UnknownKey(word, known) | ErrorKind::UnknownVariant(word, known), _) => {
            unknown(failure, word, known, advice)
        }
        (ErrorKind::MissingKey(missing), _) => missing_key(failure, missing),
        // A list item has two names, for example because the `- ` before the second fault is
        // missing.
        (ErrorKind::SecondKey(second), _) => {
            is_fault(second).then(|| format!("write `- {second}` for another fault"))
        }
        // As in `expect: fail`. The only names that need a value are under `expect` and `stop`, and
        // they need an anomaly.
        (ErrorKind::MissingValue(name), _) => Some(missing_anomaly(key, name, advice)),
        // This pattern excludes the empty path (the whole suite), which `WRONG_TYPE` covers.
        (ErrorKind::WrongType(Expected::Map), [_, ..]) => not_a_map(failure, advice),
        (ErrorKind::WrongType(Expected::List), _) => None,
        (ErrorKind::WrongType(_), [.., Step::Index(_)]) if key == "faults" => {
            Some("for example, write `- kill: { node: leader, at: 2s, for: 1s }`".to_string())
        }
        (ErrorKind::WrongType(_), _) => lookup(&WRONG_TYPE, key),
        (ErrorKind::Unparsable(_), [.., Step::Key(gates), _]) if gates == "gates" => {
            // Replace the invalid rule with an example and keep parsing, so that the gate still
            // gets validated.
            let example = key.parse().map(Metric::example);
            advice.repair = example.ok().map(|rule| Repair::Replace(rule.to_string()));
            None
        }
        (ErrorKind::Invalid(_), _) if key == "partition" => Some(
            "for example, write `isolate: leader`; a second partition needs a fault of its own"
                .to_string(),
        ),
        (ErrorKind::Unparsable(_) | ErrorKind::Invalid(_), _) => None,
    };

    if let Some(help) = help {
        advice.help(help);
    }
}

fn lookup(table: &[(&str, &str)], key: &str) -> Option<String> {
    table.iter().find(|(known, _)| *known == key).map(|(_, help)| help.to_string())
}

/// Returns help for a missing key.
fn missing_key(failure: &Failure<'_>, missing: &str) -> Option<String> {
    if let Some(help) = lookup(&MISSING, missing) {
        return Some(help);
    }
    let kind = fault_at(failure.path)?;
    Some(format!("`splitbrain explain {kind}` shows an example"))
}

/// Rewords the error for when `key: name` is missing its anomaly, and returns help for it.
fn missing_anomaly(key: &str, name: &str, advice: &mut Advice) -> String {
    advice.problem.message = format!("`{name}` needs an anomaly");
    advice.problem.label(format!("expected a map such as `{{ {name}: stale-read }}`"));
    format!(
        "say which one must be found; `splitbrain list anomalies` lists them. A test that must \
         pass needs no `{key}`"
    )
}

fn is_fault(name: &str) -> bool {
    KINDS.iter().any(|kind| kind.name == name)
}

/// Returns whether the path ends where a fault's name belongs.
fn names_fault(path: &[Step]) -> bool {
    match path {
        [.., Step::Key(key), Step::Index(_), Step::Name(_)] => key == "faults",
        [.., Step::Key(key), Step::Name(_)] => key == "refuses",
        [.., Step::Key(key)] => key == "fault",
        _ => false,
    }
}

/// If the path leads into a fault, returns the fault's kind.
fn fault_at(path: &Path) -> Option<&str> {
    path.windows(3).find_map(|steps| match steps {
        [Step::Key(list), Step::Index(_), Step::Key(kind)] if list == "faults" => Some(&**kind),
        _ => None,
    })
}

/// Returns help for a fault, workload or target whose parameters aren't a map, and may also change
/// the label in `advice`. Returns `None` for any other map.
fn not_a_map(failure: &Failure<'_>, advice: &mut Advice) -> Option<String> {
    let key = failure.key();
    let parent = failure.path.keys().rev().nth(1).unwrap_or_default();

    // As in `- kill: leader`. The example uses this fault's own key for naming its victim.
    let valid_keys = failure.schema.at(failure.path).keys();
    let victim_key = ["node", "isolate"].into_iter().find(|name| valid_keys.contains(name));
    if parent == "faults"
        && let Some(victim_key) = victim_key
    {
        advice.problem.label("expected a map with the fault's parameters");
        return Some(format!(
            "for example, write `{key}: {{ {victim_key}: leader, at: 2s, for: 1s }}`"
        ));
    }

    // As in `target: { nodes: 3 }`. There's a setting where the target's name belongs, so the
    // schema doesn't know the path.
    let holds_target = |key: &str| key == "target" || key == "control";
    if let Some(value) = failure.node().text()
        && holds_target(parent)
        && failure.schema.at(failure.path).is_unknown()
    {
        advice.problem.label("expected settings such as `{ nodes: 3 }`");
        return Some(format!("name the target first: `{{ store: {{ {key}: {value} }} }}`"));
    }

    // Only suggest `splitbrain explain` for a test's workload or faults.
    let is_inside_target = failure.path.keys().any(holds_target);
    let is_workload_or_fault = ["workload", "faults"].contains(&parent) && !is_inside_target;
    is_workload_or_fault.then(|| format!("`splitbrain explain {key}` shows its keys"))
}

/// Returns help for the unknown key or name `word`, or `None` to keep the generic help in `advice`.
/// `known` lists the names that are valid here. For a fault or gate, we also reword the message in
/// `advice`.
fn unknown(
    failure: &Failure<'_>,
    word: &str,
    known: &[&str],
    advice: &mut Advice,
) -> Option<String> {
    let is_anomaly = || AnomalyKind::ALL.iter().any(|kind| kind.name() == word);
    match &failure.path[..] {
        path if names_fault(path) => advice.problem.message = format!("unknown fault `{word}`"),
        [.., Step::Key(key), Step::Name(_)] if key == "gates" => {
            advice.problem.message = format!("unknown gate `{word}`");
        }
        [.., Step::Key(key)] if key == "expect" && is_anomaly() => {
            return Some(format!("write `expect: {{ fail: {word} }}`"));
        }
        _ => {}
    }

    // Keep the generic help if it corrects a likely typo. The exception is the suite's top level,
    // where a key that's valid elsewhere is more likely misplaced than misspelled.
    let is_likely_typo = advice.repair.is_some();
    if is_likely_typo {
        let is_at_top = failure.path.len() == 1;
        return if is_at_top { proper_place(failure, word) } else { None };
    }

    // Some keys are often confused, such as `node` with `isolate`.
    for (right_key, wrong_key, help) in WRONG_KEY {
        if word == wrong_key && known.contains(&right_key) {
            return Some(help.to_string());
        }
    }
    if let Some(help) = proper_place(failure, word) {
        return Some(help);
    }
    let kind = fault_at(failure.path)?;
    Some(format!("`splitbrain explain {kind}` shows its keys"))
}

/// Returns help that names the first place in a suite where a misplaced key would be valid, or
/// `None` if there isn't one.
fn proper_place(failure: &Failure<'_>, key: &str) -> Option<String> {
    // We look these paths up in the schema. Index 0 stands for any list item, and we use `store`
    // and `kill` as a typical target and fault.
    let allows_key = |path: &Path| failure.schema.at(path).keys().contains(&key);
    let run = Path::from_keys(&["tests"]).index(0);
    let fault = run.key("faults").index(0);

    let workload = workload_at(failure).unwrap_or_default();
    let in_workload =
        format!("to the workload, as in `workload: {{ {workload}: {{ {key}: ... }} }}`");
    let places = [
        (Path::from_keys(&["defaults"]), "in a test, or in `defaults` for all tests"),
        (
            Path::from_keys(&["target", "store"]),
            "to the target, as in `target: { store: { nodes: 3 } }`",
        ),
        (run.clone(), "in a test, which starts with `- name: ` under `tests`"),
        (fault.clone(), "under a test's `faults`, after `- `"),
        (run.key("gates"), "under a test's `gates`"),
        (fault.key("kill"), "in a fault, as in `kill: { node: leader, at: 2s, for: 1s }`"),
        (Path::root(), "at the top of the suite, without indentation"),
        (run.key("workload").key(workload), &in_workload),
    ];
    if let Some((_, place)) = places.iter().find(|(path, _)| allows_key(path)) {
        return Some(format!("`{key}` belongs {place}"));
    }

    // Finally, look for any fault that has this key. That wouldn't help if the error is already
    // inside another fault.
    if fault_at(failure.path).is_some() {
        return None;
    }
    let kind = KINDS.iter().map(|kind| kind.name).find(|kind| allows_key(&fault.key(kind)))?;
    Some(format!("`{key}` is a key of the fault `{kind}`: `{kind}: {{ {key}: ... }}`"))
}

/// Returns the workload for the test containing the error, if it's written as a plain name.
fn workload_at<'a>(failure: &Failure<'a>) -> Option<&'a str> {
    let run = failure.root.follow(failure.path.get(..2)?);
    run.get("workload")?.text()
}
