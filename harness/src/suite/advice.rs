//! What is said about a mistake of form: what is wrong, what was expected, and what to do about it.
//! Called by `form` with the error of a type.

use serde_json::json;
use splitbrain_reports::record::Metric;
use splitbrain_workloads::operation::OpKind;
use splitbrain_workloads::verdict::AnomalyKind;

use super::fault::FaultSpec;
use super::{Suite, workload};
use crate::config::Step;
use crate::config::nearest;
use crate::config::tree::{ITEM, Node, Value};
use crate::config::units::Time;
use crate::faults::KINDS;
use crate::faults::schedule::Schedule;
use crate::store::description::Description;

/// The words for a mistake.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Advice {
    /// What is wrong.
    pub message: String,
    /// What was expected; empty when the message says it.
    pub label: String,
    /// What to do about it.
    pub help: String,
    /// The word that was meant in place of the wrong one, if that is clear.
    pub meant: Option<String>,
}

/// Words of other tools and manuals, and what a suite calls the same.
const SYNONYMS: [(&str, &str); 37] = [
    ("master", "leader"),
    ("primary", "leader"),
    ("slave", "follower"),
    ("replica", "follower"),
    ("secondary", "follower"),
    ("standby", "follower"),
    ("any", "random"),
    ("crash", "kill"),
    ("restart", "rolling-restart"),
    ("reboot", "stop"),
    ("terminate", "stop"),
    ("freeze", "pause"),
    ("hang", "pause"),
    ("suspend", "pause"),
    ("network", "partition"),
    ("network-partition", "partition"),
    ("netsplit", "partition"),
    ("split", "partition"),
    ("latency", "delay"),
    ("latency", "p99"),
    ("duration", "for"),
    ("lasts", "for"),
    ("start", "at"),
    ("after", "at"),
    ("interval", "every"),
    ("threads", "clients"),
    ("concurrency", "clients"),
    ("target", "node"),
    ("nodes", "node"),
    ("id", "name"),
    ("kv", "register"),
    ("rto", "unavailability"),
    ("success", "availability"),
    ("uptime", "availability"),
    ("downtime", "unavailability"),
    ("rpo", "recovery-point"),
    ("qps", "rate"),
];

/// What to say about an error of a type at a place of a document.
pub(crate) fn on(error: &str, path: &[Step], root: &Node) -> Advice {
    let key = path.iter().rev().find_map(|step| match step {
        Step::Key(key) | Step::Name(key) => Some(key.as_str()),
        Step::Index(_) => None,
    });
    let key = key.unwrap_or_default();
    let subject = match path.last() {
        None => "the suite".to_string(),
        Some(Step::Index(_)) => format!("this entry of `{key}`"),
        Some(_) => format!("`{key}`"),
    };
    let error = in_words(error);
    let (what, mut label) = match error.split_once(", expected ") {
        Some((what, expected)) => (what, format!("expected {}", plain(what, expected))),
        None => (error.as_str(), String::new()),
    };
    if let Some(missing) = what.strip_prefix("missing key ") {
        let message = format!("{subject} has no {missing}");
        let help = to_add(missing.trim_matches('`'), key, path, root);
        return Advice { message, help, ..Advice::default() };
    }
    let message = what.to_string();
    if let Some(unknown) = what.strip_prefix("unknown ") {
        let word = quoted(unknown).first().copied().unwrap_or_default();
        let (meant, help) = instead_of(word, &quoted(&label), path, root);
        return Advice { message, help, meant, label };
    }
    if what.starts_with("this map has the second key ") {
        let help = match is_fault(key) {
            true => format!("write `- {key}` for another fault"),
            false => format!("indent `{key}` further if it belongs to the key above"),
        };
        return Advice { message, help, label, meant: None };
    }
    let got = match &root.follow(path).value {
        Value::Scalar(_, text) => text.as_str(),
        Value::List(_) => "a list",
        Value::Map(_) => "a map",
    };
    // Types of text say what they expected and what they got.
    let is_of_text = what.starts_with("expected ") && what.contains(", got ") && label.is_empty();
    if is_of_text {
        label = what.rsplit_once(", got ").map_or(what, |(expected, _)| expected).to_string();
    }
    let message = match got {
        _ if !is_of_text && !what.starts_with("unexpected ") => message,
        "" => format!("{subject} has no value"),
        "a list" | "a map" => format!("{subject} is {got}"),
        got => format!("{subject} cannot be `{got}`"),
    };
    let message = match what.strip_prefix("expected exactly one of ") {
        Some(forms) if forms.ends_with("several") => format!("{subject} has several forms"),
        Some(_) => format!("{subject} has no form"),
        None => message,
    };
    let is_item = matches!(path.last(), Some(Step::Index(_)));
    let (meant, help) = value_instead(key, is_item, got, &label, what);
    Advice { message, help, meant, label }
}

/// What to write in place of a value that an error complains of: that of a key, or an item of its list.
fn value_instead(
    key: &str,
    is_item: bool,
    got: &str,
    expected: &str,
    error: &str,
) -> (Option<String>, String) {
    let assigned = |value: &str| match key {
        _ if is_item => format!("`{value}`"),
        "" => format!("`{value}`"),
        _ => format!("`{key}: {value}`"),
    };
    let write = |value: String| {
        let help = format!("write {}", assigned(&value));
        (Some(value), help)
    };
    let advice = |help: &str| (None, help.to_string());
    if got.contains(['“', '”', '„', '‘', '’']) {
        return advice("write straight quotes, `\"` or `'`: YAML takes others for letters");
    }
    if expected == "expected a list" {
        if ["none", "no", "null", "false"].contains(&got) {
            return (None, format!("leave `{key}` out"));
        }
        if is_item && got != "a map" {
            return (None, format!("put it into brackets: `[{got}]`"));
        }
        let meant = (got == "a map").then(|| ITEM.to_string());
        return (meant, format!("begin each item with `{ITEM}`"));
    }
    if key.is_empty() && expected.contains(super::A_SUITE) {
        return advice("begin with `suite: failover`; `splitbrain init` writes a first suite");
    }
    if is_fault(key) && expected.starts_with("expected the parameters ") {
        let who = match keys_of(key).first().map(String::as_str) {
            Some("node") => "node",
            Some("isolate") => "isolate",
            _ => return (None, format!("`splitbrain explain {key}` shows an example")),
        };
        let help = format!("write for example `{key}: {{ {who}: leader, at: 2s, for: 1s }}`");
        return (None, help);
    }
    if expected.ends_with(A_MAP) {
        let is_operation = serde_json::from_value::<OpKind>(key.into()).is_ok();
        let is_of_target = is_operation || Description::has_key(key);
        if is_of_target && crate::suite::manual::section(key).is_none() {
            return (None, format!("docs/targets.md explains `{key}`"));
        }
        return (None, format!("`splitbrain explain {key}` shows its keys"));
    }
    match (key, got) {
        ("node", "a list") => {
            return advice("name one node or a role; another node needs a fault of its own");
        }
        ("workload", "a list") => {
            return advice("name one workload; another one needs a run of its own");
        }
        ("known", _) if expected.contains("a map") => {
            return advice(
                "say which bug it is: `known: { anomaly: lost-write, issue: https://example.org/1 }`",
            );
        }
        (setting, value) if expected.contains("settings such as") => {
            let help = format!("name the target first: `{{ store: {{ {setting}: {value} }} }}`");
            return (None, help);
        }
        _ => {}
    }
    if error.starts_with("expected exactly one of ") {
        return advice(match error.ends_with("several") {
            true => "keep one of them; the others need a fault of their own",
            false => "say what is cut off, such as `isolate: leader`",
        });
    }
    if let (Ok(metric), false) = (key.parse::<Metric>(), got.starts_with("a ")) {
        // The example stands for the rule while the rest is read.
        let help = format!("write for example `{key}: \"{}\"`", metric.example());
        return (Some(metric.example().to_string()), help);
    }
    if expected.starts_with("expected a time ") {
        return match (Time::meant(got), got.parse::<u32>()) {
            (Some(time), _) => write(time),
            (None, Ok(_)) => {
                let help = format!("add the unit: `{got}s` are seconds, `{got}ms` milliseconds");
                (Some(format!("{got}s")), help)
            }
            _ => advice("write a number and its unit, without a sign, such as `3s`"),
        };
    }
    if error.contains(" needs an anomaly") {
        let help = format!(
            "say which one must be found; `splitbrain list anomalies` prints all. A run that must \
             pass needs no `{key}`"
        );
        return (None, help);
    }
    let number: String = got.chars().take_while(char::is_ascii_digit).collect();
    if expected.contains("number") || expected.contains("operations per second") {
        let is_thousands = got.strip_prefix(&number).is_some_and(|it| it.eq_ignore_ascii_case("k"));
        return match number.is_empty() {
            _ if is_thousands => write(number + "000"),
            true => (None, format!("write the number in digits, such as {}", assigned("10"))),
            false => write(number),
        };
    }
    // Behind "such as" stand examples.
    let (names, examples) = expected.split_once("such as ").unwrap_or((expected, ""));
    if let Some(name) = meant_by(got, quoted(names).into_iter()) {
        return write(name.to_string());
    }
    let help = match examples.split(['`', '"']).nth(1) {
        Some(example) if example.contains(": ") && !example.starts_with('{') => {
            let map = format!("{{ {} }}", examples.trim_matches('`'));
            format!("write for example {}", assigned(&map))
        }
        Some(example) => format!("write for example {}", assigned(example)),
        None if names.contains('`') || names.contains("one of ") => "write one of them".to_string(),
        None if expected == "expected text" => "put the text in quotes".to_string(),
        None => format!("docs/suite-reference.md shows an example of `{key}`"),
    };
    (None, help)
}

/// What to write in place of an unknown word, where some are known.
fn instead_of(word: &str, known: &[&str], path: &[Step], root: &Node) -> (Option<String>, String) {
    if let Some((key, value)) = word.split_once(':') {
        let meant = format!("{key}: {value}");
        let help = format!("write a space behind the colon: `{meant}`");
        return ((!value.is_empty()).then_some(meant), help);
    }
    let is_expected = matches!(path.last(), Some(Step::Key(key)) if key == "expect");
    if is_expected && AnomalyKind::ALL.iter().any(|kind| kind.name() == word) {
        return (None, format!("write `expect: {{ fail: {word} }}`"));
    }
    // A word that has its place elsewhere is no misspelling of one that has it here.
    if let Some(place) = place_of(word).filter(|_| path.len() <= 1) {
        return (None, format!("`{word}` belongs {place}"));
    }
    if let Some(meant) = meant_by(word, known.iter().copied()) {
        return (Some(meant.to_string()), format!("did you mean `{meant}`?"));
    }
    let fault = path.iter().rev().find_map(|step| match step {
        Step::Key(key) if is_fault(key) => Some(key.as_str()),
        _ => None,
    });
    let forms = keys_of("partition");
    let help = match (fault, word) {
        (Some("partition"), "node") => {
            "say how it is cut off: `isolate: leader` separates it from all others".to_string()
        }
        (Some("partition"), "nodes") => {
            "name the nodes on one side: `halves: [n1, n2]` separates them from the others"
                .to_string()
        }
        (None, word) if forms.iter().any(|form| form == word) => {
            format!("it is a form of partition: `partition: {{ {word}: ... }}`")
        }
        _ => match place_of(word).or_else(|| workload_with(word, path, root)) {
            Some(place) => format!("`{word}` belongs {place}"),
            None => match fault {
                Some(fault) => format!("`splitbrain explain {fault}` shows its keys"),
                None => "write one of the names that are expected".to_string(),
            },
        },
    };
    (None, help)
}

/// Where a key has its place, if there is one for it.
fn place_of(key: &str) -> Option<String> {
    let load = ["clients", "rate", "duration", "timeout"];
    let of_target = ["nodes", "profile", "set", "bug", "spares"];
    let of_run = [
        "name", "workload", "regions", "faults", "mix", "gates", "liveness", "backup", "require",
        "known", "stop", "expect", "control",
    ];
    Some(if load.contains(&key) {
        "into a run, or into `defaults` for all runs".to_string()
    } else if of_target.contains(&key) {
        "to the target, as in `target: { store: { nodes: 3 } }`".to_string()
    } else if of_run.contains(&key) {
        "into a run, which begins with `- name: ` under `runs`".to_string()
    } else if is_fault(key) {
        "under `faults` of a run, behind `- `".to_string()
    } else if key.parse::<Metric>().is_ok() {
        "under `gates` of a run".to_string()
    } else if key == "node" || Schedule::KEYS.contains(&key) {
        "into a fault, as in `kill: { node: leader, at: 2s, for: 1s }`".to_string()
    } else if Suite::KEYS.contains(&key) {
        "to the top of the suite, without indentation".to_string()
    } else {
        return None;
    })
}

/// The workload beside which a key stands, if the key is one of its parameters.
fn workload_with(key: &str, path: &[Step], root: &Node) -> Option<String> {
    let run = root.follow(path.get(..2)?);
    let Value::Scalar(_, name) = &run.child(&Step::Key("workload".to_string()))?.value else {
        return None;
    };
    let error = workload(&json!({ name: { "?": 0 } })).err()?;
    let is_its = quoted(&error).iter().skip(1).any(|its| *its == key);
    is_its.then(|| format!("to the workload, as in `workload: {{ {name}: {{ {key}: ... }} }}`"))
}

/// What to add where a key is missing.
fn to_add(missing: &str, key: &str, path: &[Step], root: &Node) -> String {
    match missing {
        "node" => {
            let roles = "`leader`, `follower`, `random`, `minority`, `majority`, `all`";
            let last = nodes(path, root);
            format!(
                "add for example `node: leader`; there are {roles}, and the nodes `n1` to `n{last}`"
            )
        }
        "workload" => {
            "add for example `workload: register`; `splitbrain list workloads` prints all"
                .to_string()
        }
        "name" => "add for example `name: leader-killed`".to_string(),
        "suite" => {
            "begin the file with the name of the suite, such as `suite: failover`".to_string()
        }
        "runs" => {
            "add `runs:` and below it `- name: first`, `workload: register`, and its `faults`"
                .to_string()
        }
        _ if is_fault(key) => format!("`splitbrain explain {key}` shows an example"),
        _ => {
            let of = if key.is_empty() { missing } else { key };
            format!("docs/suite-reference.md shows an example of `{of}`")
        }
    }
}

/// How many nodes the target has under which a path leads, as far as the suite says it.
fn nodes(path: &[Step], root: &Node) -> u16 {
    let target = [Step::Key("target".to_string())];
    let run = root.follow(&path[..path.len().min(2)]);
    let said = |place: &Node| {
        let target = place.child(&target[0])?;
        let inner = match &target.value {
            Value::Map(entries) => entries.first().map(|entry| &entry.value),
            _ => None,
        };
        let nodes = |node: &Node| match &node.child(&Step::Key("nodes".to_string()))?.value {
            Value::Scalar(_, text) => text.parse().ok(),
            _ => None,
        };
        nodes(target).or_else(|| nodes(inner?))
    };
    said(run).or_else(|| said(root)).unwrap_or(crate::store::spec::DEFAULT_NODES)
}

/// The keys of a fault beside those of its schedule, as its type says them to whoever gives a wrong
/// one.
fn keys_of(fault: &str) -> Vec<String> {
    let error = FaultSpec::with(fault, &json!({ "?": 0 })).err().unwrap_or_default();
    let own = quoted(&error).into_iter().skip(1).filter(|key| !Schedule::KEYS.contains(key));
    own.map(str::to_string).collect()
}

pub(crate) fn is_fault(name: &str) -> bool {
    KINDS.iter().any(|kind| kind.name == name)
}

/// The one of some names that a word stands for: by another name, or misspelled.
fn meant_by<'n>(word: &str, names: impl Iterator<Item = &'n str> + Clone) -> Option<&'n str> {
    let lower = word.to_lowercase().replace(['_', ' '], "-");
    let synonym = SYNONYMS.iter().filter(|(theirs, _)| *theirs == lower).map(|(_, ours)| *ours);
    let same = names.clone().find(|name| name.replace('_', "-") == lower);
    let known = same.or_else(|| names.clone().find(|name| synonym.clone().any(|it| it == *name)));
    known.or_else(|| nearest(word, names))
}

/// The message without words that only a programmer of Rust knows.
fn in_words(message: &str) -> String {
    let words = [
        ("unknown field ", "unknown key "),
        ("missing field ", "missing key "),
        ("unknown variant ``", "unexpected nothing"),
        ("unknown variant ", "unknown value "),
        ("invalid type: ", "unexpected "),
        ("invalid value: ", "unexpected "),
    ];
    match words.iter().find_map(|(rust, word)| Some((word, message.strip_prefix(rust)?))) {
        Some((word, rest)) => format!("{word}{rest}"),
        None => message.to_string(),
    }
}

/// What serde expected, without the names of Rust's types and their limits: those of a suite are
/// told once the number fits.
fn plain(message: &str, expected: &str) -> String {
    let number = match message.strip_prefix("unexpected integer `") {
        Some(got) if got.starts_with('-') => "a whole number, zero or greater",
        Some(_) => "a smaller number",
        None => "a whole number",
    };
    let known = [
        ("u8", number),
        ("u16", number),
        ("u32", number),
        ("u64", number),
        ("a boolean", "`true` or `false`"),
        ("a string", "text"),
        ("a sequence", "a list"),
        ("struct Suite", super::A_SUITE),
        ("struct Run", "a run: `name`, `workload`, `faults`"),
        ("struct Defaults", "a map such as `{ clients: 10, duration: 20s }`"),
        ("struct Condition", "a condition such as `{ other_leader: true }`"),
    ];
    match known.iter().find(|(rust, _)| *rust == expected) {
        Some((_, words)) => (*words).to_string(),
        None if expected.starts_with("struct ") => A_MAP.to_string(),
        None => expected.to_string(),
    }
}

/// What is expected where a workload or the like has parameters.
const A_MAP: &str = "a map of its keys";

/// The names in backticks.
pub(crate) fn quoted(text: &str) -> Vec<&str> {
    text.split('`').skip(1).step_by(2).collect()
}
