//! Decides from a variable's or a setting's name whether its value is a secret.
//!
//! For example, `DB_PASSWORD` holds a secret whatever it looks like, while `TOKEN_TTL` and
//! `SORT_KEY` only do if the value is more than a word or a number.

use std::path::Path;

/// The endings of names that hold a credential, as in `MYSQL_PWD` or `PGPASSWORD`.
const CREDENTIALS: [&str; 15] = [
    "TOKEN",
    "SECRET",
    "PASSWORD",
    "PASSWD",
    "PASSPHRASE",
    "REQUIREPASS",
    "AUTHORIZATION",
    "_PASS",
    "_PWD",
    "APIKEY",
    "API_KEY",
    "ACCESS_KEY",
    "SECRET_KEY",
    "PRIVATE_KEY",
    "CLI_AUTH",
];

/// The words and the endings of names that may hold one.
const SUSPECT_WORDS: [&str; 3] = ["TOKEN", "SECRET", "PASSWORD"];
const SUSPECT_ENDINGS: [&str; 2] = ["_AUTH", "_KEY"];

/// Values that select a behavior, as in `ALLOW_EMPTY_PASSWORD=true` or `password: random`.
const SWITCHES: [&str; 14] = [
    "", "0", "1", "on", "off", "yes", "no", "true", "false", "none", "null", "random", "enabled",
    "disabled",
];

/// Well-known default passwords. Masking one would hide nothing, and would mangle the paths and
/// host names that contain it.
const DEFAULTS: [&str; 13] = [
    "admin",
    "cassandra",
    "changeme",
    "example",
    "guest",
    "mysql",
    "password",
    "postgres",
    "redis",
    "root",
    "secret",
    "splitbrain",
    "test",
];

/// Returns the name as an environment variable would have it: `X_API_KEY` for `x-api-key`.
pub(super) fn as_variable(name: &str) -> String {
    name.to_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

fn is_credential(name: &str) -> bool {
    let name = as_variable(name);
    name == "PASS" || CREDENTIALS.iter().any(|ending| name.ends_with(ending))
}

/// Returns whether `name` says that `value` is a credential.
pub(super) fn holds_credential(name: &str, value: &str) -> bool {
    is_credential(name) && !SWITCHES.contains(&value.to_lowercase().as_str()) && !is_file(value)
}

/// Returns whether an inherited variable should be masked even though no suite mentions it.
pub(super) fn looks_secret(name: &str, value: &str) -> bool {
    let variable = as_variable(name);
    let is_suspect = SUSPECT_ENDINGS.iter().any(|ending| variable.ends_with(ending))
        || variable.split('_').any(|word| SUSPECT_WORDS.contains(&word));

    (holds_credential(name, value) && !is_default(value)) || (is_suspect && !is_ordinary(value))
}

pub(super) fn is_default(value: &str) -> bool {
    DEFAULTS.contains(&value)
}

/// Returns whether a credential can't be mistaken for a tag, a name or a number in our own formats.
pub(super) fn is_distinctive_credential(value: &str) -> bool {
    value.len() >= 6 && !is_ordinary(value)
}

/// Like [`is_distinctive_credential`], for any variable. One that is not a credential may well hold
/// a part of a test's name, such as `redis7`.
pub(super) fn is_distinctive(name: &str, value: &str) -> bool {
    is_distinctive_credential(value) && (is_credential(name) || value.len() >= 16)
}

/// Returns whether a value could also occur in ordinary text.
fn is_ordinary(value: &str) -> bool {
    let is_word = value.chars().all(|c| c.is_ascii_alphabetic())
        && (value.chars().skip(1).all(|c| c.is_ascii_lowercase())
            || value.chars().all(|c| c.is_ascii_uppercase()));
    let is_number = value.chars().all(|c| c.is_ascii_digit());
    (is_word && value.len() < 12) || (is_number && value.len() < 8) || is_file(value)
}

fn is_file(value: &str) -> bool {
    value.starts_with('/') && Path::new(value).exists()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_secret_whatever_it_looks_like() {
        for name in ["TOKEN", "PGPASSWORD", "AWS_SECRET_ACCESS_KEY", "x-api-key", "MYSQL_PWD"] {
            for value in ["hunter2", "sunflower", "qZrTwXkLmNp", "482913"] {
                assert!(looks_secret(name, value), "{name}={value}");
            }
        }
    }

    #[test]
    fn another_suspect_name_needs_an_unusual_value() {
        for name in ["TOKEN_PROD", "npm_config__auth", "SIGNING_KEY"] {
            assert!(looks_secret(name, "hunter2") && looks_secret(name, "qZrTwXkLmNp"), "{name}");
            assert!(!looks_secret(name, "name") && !looks_secret(name, "3600"), "{name}");
        }
    }

    #[test]
    fn switches_defaults_and_files_are_not_secret() {
        for (name, value) in
            [("PWD", "/a"), ("PGPASSWORD", "postgres"), ("USE_TOKEN", "True"), ("TOKEN", "/")]
        {
            assert!(!looks_secret(name, value), "{name}");
        }
    }
}
