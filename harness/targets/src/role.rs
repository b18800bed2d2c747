//! Parses the role in a node's status. Every store spells roles differently: `StateLeader` and
//! `PRIMARY` mean the leader, but `standby_leader` and `non-Primary` don't.

use splitbrain_record::Role;

const LEADER: [&str; 4] = ["leader", "leading", "primary", "master"];

/// Words that programs put before or after a role without changing it, as in `StateLeader`.
const NEUTRAL: [&str; 10] =
    ["state", "role", "status", "mode", "raft", "node", "server", "cluster", "is", "the"];

/// Words that turn `leader` into something else, as in `Standby Leader`.
const NOT_LEADER: [&str; 14] = [
    "not",
    "non",
    "no",
    "false",
    "ex",
    "former",
    "old",
    "standby",
    "follower",
    "replica",
    "slave",
    "secondary",
    "election",
    "elect",
];

/// Parses a role. If `leader_roles` is not empty, it lists the exact values that mean leader.
/// Otherwise, we accept `true`, or any `LEADER` word that stands alone and isn't negated.
pub fn parse(text: &str, leader_roles: &[String]) -> Role {
    let text = text.trim();
    let is_in_name = |c: char| c.is_alphanumeric() || "-_".contains(c);
    let names: Vec<Vec<String>> = text.split(|c| !is_in_name(c)).map(parts).collect();

    let leads = match leader_roles {
        [] => {
            text.eq_ignore_ascii_case("true")
                || (has_whole_word(&names, &LEADER) && !has_whole_word(&names, &NOT_LEADER))
        }
        listed => listed.iter().any(|role| role == text),
    };

    if leads {
        Role::Leader
    } else if names.iter().flatten().any(|part| part == "candidate" || part == "precandidate") {
        Role::Candidate
    } else {
        Role::Follower
    }
}

/// Returns whether any name, split into its [`parts`], is exactly one of `words`.
fn has_whole_word(names: &[Vec<String>], words: &[&str]) -> bool {
    names.iter().any(|name| name.len() == 1 && words.contains(&name[0].as_str()))
}

/// Splits a name such as `StatePreCandidate` or `standby_leader` into lower-case words, dropping
/// neutral words such as `state`.
fn parts(name: &str) -> Vec<String> {
    let mut separated = String::new();
    let mut follows_lower_case = false;
    for c in name.chars() {
        if follows_lower_case && c.is_uppercase() {
            separated.push('-');
        }
        follows_lower_case = c.is_lowercase();
        separated.extend(c.to_lowercase());
    }

    let parts = separated.split(['-', '_']);
    parts.filter(|part| !part.is_empty() && !NEUTRAL.contains(part)).map(str::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_word_names_a_leader() {
        let leaders = ["leader", "PRIMARY", "StateLeader", "RAFT_LEADER", "true", "Mode: leader"];
        for text in leaders.into_iter().chain(["role:master\nconnected_slaves:2"]) {
            assert_eq!(parse(text, &[]), Role::Leader, "{text}");
        }
        let others = ["non-Primary", "not-leader", "standby_leader", "Standby Leader", "NotLeader"];
        let more = ["not leader", "leaderless", "untrue", "role:slave\nmaster_host:a", "", "false"];
        for text in others.into_iter().chain(more) {
            assert_eq!(parse(text, &[]), Role::Follower, "{text}");
        }
        for text in ["candidate", "pre-candidate", "StatePreCandidate"] {
            assert_eq!(parse(text, &[]), Role::Candidate, "{text}");
        }
    }

    #[test]
    fn a_description_can_list_the_roles_of_its_leader() {
        let listed = ["1".to_string(), "active".to_string()];
        assert_eq!(parse("active", &listed), Role::Leader);
        assert_eq!(parse("primary", &listed), Role::Follower);
    }
}
