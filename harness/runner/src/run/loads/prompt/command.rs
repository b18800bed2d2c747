//! Parses the commands that the user types in `cluster up`.

use std::str::FromStr;

use serde_json::{Value as Json, json};
use splitbrain_config::ValueError;
use splitbrain_config::units::Time;
use splitbrain_faults::AnyFault;
use splitbrain_history::InvalidValue;
use splitbrain_history::operation::{Consistency, Key, NodeId};

use crate::suite::fault::FaultSpec;

/// A command's output, or the reason why it did nothing.
pub type Reply = Result<String, String>;

/// Each command's syntax and description.
pub const COMMANDS: [(&str, &str); 15] = [
    ("status", "show each node's role and position"),
    ("put NODE KEY VALUE", "write a number or a word"),
    ("get NODE KEY [local]", "read a key; with `local`, from that node's own copy"),
    ("partition NODE...", "cut these nodes off from the others; clients still reach them"),
    ("delay NODE TIME", "delay the traffic between a node and the others"),
    ("kill NODE", "send SIGKILL"),
    ("stop NODE", "shut down gracefully"),
    ("pause NODE", "send SIGSTOP"),
    ("wipe NODE", "kill it, and erase its data"),
    ("promote NODE", "ask the store to make it the leader"),
    ("heal", "heal all faults, and restart the nodes that are down"),
    ("wait TIME", "let time pass, such as 2s"),
    ("check", "heal, read everything again, print the verdict, and stop the cluster"),
    ("help", "show this list"),
    ("quit", "stop the cluster without a verdict, as Ctrl-D does"),
];

/// The words that a fault accepts instead of a node name.
pub const ROLES: [&str; 3] = ["leader", "follower", "all"];

/// One line of user input.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "`COMMANDS` describes each variant")]
pub enum PromptCommand {
    Status,
    Put { node: NodeId, key: Key, value: String },
    Get { node: NodeId, key: Key, consistency: Consistency },
    Inject(AnyFault),
    Heal,
    Wait(Time),
    Check,
    Help,
    Quit,
}

/// Returns the first word of each command.
pub fn names() -> impl Iterator<Item = &'static str> {
    COMMANDS.into_iter().filter_map(|(form, _)| form.split(' ').next())
}

/// Why a line is not a command.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each variant's message describes it")]
pub enum InvalidCommand {
    #[error("unknown command \"{0}\"; `help` lists the commands")]
    Unknown(String),
    #[error("unknown command \"{got}\"; did you mean `{meant}`?")]
    Misspelled { got: String, meant: &'static str },
    #[error(transparent)]
    Argument(#[from] InvalidValue),
    #[error(transparent)]
    Fault(#[from] ValueError),
}

impl FromStr for PromptCommand {
    type Err = InvalidCommand;

    /// Parses a line typed at the `cluster up` prompt. The error says what was expected.
    fn from_str(line: &str) -> Result<PromptCommand, InvalidCommand> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let get = |node, key, consistency| {
            Ok(PromptCommand::Get { node: parse_node(node)?, key: parse_key(key)?, consistency })
        };

        match words[..] {
            ["status"] => Ok(PromptCommand::Status),
            ["put", node, key, value] => {
                let value = value.to_string();
                Ok(PromptCommand::Put { node: parse_node(node)?, key: parse_key(key)?, value })
            }
            ["get", node, key] => get(node, key, Consistency::Linearizable),
            ["get", node, key, "local"] => get(node, key, Consistency::Local),
            ["partition", node] => fault("partition", json!({ "isolate": selector(node)? })),
            ["partition", _, _, ..] => {
                let side = words[1..].iter().map(|node| parse_node(node));
                fault("partition", json!({ "halves": side.collect::<Result<Vec<_>, _>>()? }))
            }
            ["delay", node, by] => fault("delay", json!({ "node": selector(node)?, "by": by })),
            [kind @ ("kill" | "stop" | "pause" | "wipe" | "promote"), node] => {
                fault(kind, json!({ "node": selector(node)? }))
            }
            ["heal"] => Ok(PromptCommand::Heal),
            ["wait", time] => Ok(PromptCommand::Wait(time.parse()?)),
            ["check"] => Ok(PromptCommand::Check),
            ["help"] => Ok(PromptCommand::Help),
            ["quit" | "exit"] => Ok(PromptCommand::Quit),
            _ => Err(explain(words.first().copied().unwrap_or_default(), line.trim())),
        }
    }
}

fn fault(kind: &str, parameters: Json) -> Result<PromptCommand, InvalidCommand> {
    Ok(PromptCommand::Inject(FaultSpec::with(kind, &parameters)?))
}

fn selector(word: &str) -> Result<&str, InvalidValue> {
    if ROLES.contains(&word) || parse_node(word).is_ok() {
        return Ok(word);
    }
    Err(InvalidValue::new(format!("a node such as n1, or one of {}", ROLES.join(", ")), word))
}

fn parse_node(word: &str) -> Result<NodeId, InvalidValue> {
    let number = word.strip_prefix('n').and_then(|digits| digits.parse().ok());
    number.map(NodeId).ok_or_else(|| InvalidValue::new("a node such as n1", word))
}

/// Parses a key. Targets insert keys into URLs, paths and queries, so only plain keys are safe with
/// every store.
fn parse_key(word: &str) -> Result<Key, InvalidValue> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_');
    if word.len() <= 32 && word.chars().all(is_plain) {
        return Ok(Key::new(word));
    }
    Err(InvalidValue::new("a key of at most 32 letters, digits, - and _", word))
}

/// Returns the error for a line that isn't a valid command.
fn explain(first: &str, line: &str) -> InvalidCommand {
    if let Some((_, (form, _))) = names().zip(COMMANDS).find(|(name, _)| *name == first) {
        return InvalidValue::new(format!("`{form}`"), line).into();
    }

    let distance = |name: &&str| strsim::damerau_levenshtein(name, &first.to_lowercase());
    match names().min_by_key(distance).filter(|name| distance(name) <= 2) {
        Some(meant) => InvalidCommand::Misspelled { got: first.to_string(), meant },
        None => InvalidCommand::Unknown(first.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_form_is_a_command() {
        for (form, _) in COMMANDS {
            let line = form.replace("NODE...", "n1 n2").replace("NODE", "n1").replace("TIME", "2s");
            line.replace(['[', ']'], "").parse::<PromptCommand>().expect(form);
        }
    }

    #[test]
    fn a_typo_is_explained() {
        for (line, expected) in [
            ("partiton n1", "did you mean `partition`?"),
            ("frobnicate", "`help` lists the commands"),
            ("put n1 k", "expected `put NODE KEY VALUE`, got \"put n1 k\""),
            ("get 1 k", "expected a node such as n1, got \"1\""),
            ("get n1 a/../b", "expected a key"),
            ("kill laeder", "or one of leader, follower, all, got \"laeder\""),
        ] {
            let error = line.parse::<PromptCommand>().expect_err(line).to_string();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
