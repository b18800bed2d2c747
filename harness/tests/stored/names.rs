//! Fails if a subcommand, a flag, a suite key, an exit code or a driver message goes without an
//! upgrade step in CHANGELOG.md.
//!
//! `names.txt` lists every name that has existed, each with its owner: the flag `--only` is
//! `run --only`, and the key `known` under `explore` is `explore.known`. The list only grows.

use std::collections::BTreeSet;
use std::fs;

use clap::Args as _;
use serde_json::Value as Json;
use splitbrain_record::ExitCode;
use splitbrain_targets::client::protocol;

use super::{file, is_updating, shape};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Name {
    /// `command`, `key`, `exit-code`, `driver-request` or `driver-response`.
    kind: String,
    /// The subcommand or the key that has this name below it. Empty at the top.
    owner: String,
    /// The name, after whatever joins it to its owner, as in `.known`.
    rest: String,
}

impl Name {
    fn new(kind: &str, owner: &str, joint: &str, name: &str) -> Name {
        let joint = if owner.is_empty() { "" } else { joint };
        Name { kind: kind.into(), owner: owner.into(), rest: format!("{joint}{name}") }
    }

    fn parse(line: &str) -> Name {
        let (kind, name) = line.split_once(' ').unwrap();
        let joint = if kind == "command" { name.rfind(' ') } else { name.find(['.', ':']) };
        let (owner, rest) = name.split_at(joint.unwrap_or(0));
        Name { kind: kind.into(), owner: owner.into(), rest: rest.into() }
    }

    /// Returns the name as the changelog must spell it.
    fn spelling(&self) -> String {
        format!("{}{}", self.owner, self.rest)
    }

    /// Returns whether `other` is below this name.
    fn owns(&self, other: &Name) -> bool {
        let own = if self.kind == "command" { self.spelling() } else { self.rest.replace('.', "") };
        self.kind == other.kind && own == other.owner
    }
}

fn add_command(names: &mut BTreeSet<Name>, path: &str, command: &clap::Command) {
    for argument in command.get_arguments().filter(|argument| !argument.is_hide_set()) {
        let short = argument.get_short().map(|letter| format!("-{letter}"));
        let long = argument.get_long().map(|name| format!("--{name}"));
        let values = argument.get_possible_values();
        let values = long.iter().flat_map(|flag| {
            values.iter().map(move |value| format!("{flag}={}", value.get_name()))
        });
        let takes_value = argument.get_action().takes_values();

        let flags = values.filter(|_| takes_value).chain(short).chain(long.clone());
        names.extend(flags.map(|flag| Name::new("command", path, " ", &flag)));
    }

    for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
        let name = Name::new("command", path, " ", inner.get_name());
        add_command(names, &name.spelling(), inner);
        names.insert(name);
    }
}

/// Adds a schema's keys, and the words that they accept.
fn add_keys(names: &mut BTreeSet<Name>, kind: &str, schema: &Json) {
    for (path, place) in shape::flatten(schema) {
        let is_key = |step: &&String| !step.starts_with('[') && *step != shape::ANY_KEY;
        let mut keys = path.iter().filter(is_key).rev();
        let Some(key) = keys.next() else { continue };

        names.insert(Name::new(kind, keys.next().map_or("", String::as_str), ".", key));
        names.extend(place.values.iter().map(|value| Name::new(kind, key, ": ", value)));
    }
}

fn current_names() -> BTreeSet<Name> {
    let mut names = BTreeSet::new();
    add_command(&mut names, "", &splitbrain::cli::command());
    let node = splitbrain_node::NodeArgs::augment_args(clap::Command::new("node"));
    add_command(&mut names, "node", &node);

    add_keys(&mut names, "key", &crate::support::schema::schema());

    let [request, response] = protocol::schemas();
    add_keys(&mut names, "driver-request", request.as_value());
    add_keys(&mut names, "driver-response", response.as_value());

    let codes = ExitCode::ALL.map(|code| format!("exit code {}", code as u8));
    names.extend(codes.iter().map(|code| Name::new("exit-code", "", "", code)));
    names
}

/// Returns the removed names that the changelog's upgrade steps don't mention. A step for a
/// subcommand or a key also covers the names below it.
fn without_upgrade_step(
    listed: &BTreeSet<Name>,
    current: &BTreeSet<Name>,
    changelog: &str,
) -> Vec<String> {
    let sections = changelog.split("\n### Upgrading\n").skip(1);
    let steps: String = sections.filter_map(|section| section.split("\n#").next()).collect();

    let has_owner =
        |name: &&Name| name.owner.is_empty() || current.iter().any(|other| other.owns(name));
    let removed = listed.difference(current).filter(has_owner).map(Name::spelling);
    removed.filter(|name| !steps.contains(&format!("`{name}`"))).collect()
}

#[test]
fn no_name_goes_without_an_upgrade_step() {
    let path = file("names.txt");
    let current = current_names();
    let mut listed: BTreeSet<Name> =
        fs::read_to_string(&path).unwrap().lines().map(Name::parse).collect();

    if is_updating() {
        listed.extend(current.clone());
        let lines = listed.iter().map(|name| format!("{} {}\n", name.kind, name.spelling()));
        fs::write(&path, lines.collect::<String>()).unwrap();
    }

    let missing = without_upgrade_step(&listed, &current, include_str!("../../../CHANGELOG.md"));
    assert!(
        missing.is_empty(),
        "these names are gone, and no \"Upgrading\" section in CHANGELOG.md has a step for them:\n`{}`",
        missing.join("`\n`")
    );

    let new: Vec<String> = current.difference(&listed).map(Name::spelling).collect();
    assert!(new.is_empty(), "to add these to names.txt, set SPLITBRAIN_UPDATE_CASES=1: {new:?}");
}

#[test]
fn only_an_upgrade_step_with_the_exact_name_covers_its_removal() {
    let names = |lines: &[&str]| lines.iter().copied().map(Name::parse).collect();
    let kept = ["command run", "key target", "key target.explore"];
    let removed =
        ["command run --fast", "command compare", "command compare --all", "key explore.known"];
    let listed = names(&[&kept[..], &removed].concat());

    let changelog = "\n### Upgrading\n`compare` and `known` are gone.\n### Added\n`run --fast`";
    assert_eq!(
        without_upgrade_step(&listed, &names(&kept), changelog),
        ["run --fast", "explore.known"]
    );
}
