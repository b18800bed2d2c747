//! Keeps the passwords that a suite spells out from being saved in its plans.
//!
//! For example, after `--set dsn=postgres://app:hunter2@db`, the plan has
//! `postgres://app:{env.SPLITBRAIN_SECRET_DSN}@db`, and a replay takes the password from that
//! variable. We put the password back before the plan is parsed, so it may stand anywhere, even in
//! a script.

use std::collections::BTreeMap;

use parking_lot::RwLock;
use serde_json::Value as Json;
use splitbrain_record::Diagnostic;

use super::{fields, names};
use crate::url_password;

/// How the variables for these passwords begin.
pub(super) const PREFIX: &str = "SPLITBRAIN_SECRET_";

/// The keys whose entries the user names, so that a name can say that its value is a password.
const NAMED_VALUES: [&str; 4] = ["set", "env", "vars", "headers"];

/// The keys that hold what a request sends. Its fields have names at any depth, and inside its text.
const SENT: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", "body", "form"];

/// The passwords that we have taken out of plans, by variable.
static TAKEN: RwLock<BTreeMap<String, String>> = RwLock::new(BTreeMap::new());

/// Returns the variables that a child process needs to read our plans.
pub fn variables() -> BTreeMap<String, String> {
    TAKEN.read().clone()
}

/// Replaces each password in a suite with a variable, and masks it from now on. Returns whether
/// there were any.
pub fn take_out(suite: &mut Json) -> bool {
    let original = suite.clone();
    visit(suite, Place::default(), &mut take_out_of);

    // A password may be repeated where nothing marks it, such as in a command's arguments.
    let mut repeated: Vec<_> = variables().into_iter().collect();
    repeated.retain(|(_, password)| names::is_distinctive_credential(password));
    repeated.sort_by_key(|(_, password)| std::cmp::Reverse(password.len()));
    visit(suite, Place::default(), &mut |_, text| {
        for (variable, password) in &repeated {
            *text = text.replace(password, &placeholder(variable));
        }
    });
    *suite != original
}

/// Returns whether [`put_back`] has anything to do for a plan with this text.
pub(crate) fn is_in(text: &str) -> bool {
    super::variables_in(text).any(|variable| variable.starts_with(PREFIX))
}

/// Reverses [`take_out`]. Fails if the user has not given us a password again.
pub(crate) fn put_back(suite: &mut Json) -> Result<(), Diagnostic> {
    let text = suite.to_string();
    let mut passwords = BTreeMap::new();
    let mut missing = Vec::new();
    for variable in super::variables_in(&text).filter(|variable| variable.starts_with(PREFIX)) {
        let taken = TAKEN.read().get(variable).cloned();
        match taken.or_else(|| std::env::var(variable).ok()) {
            Some(password) => _ = passwords.insert(variable, password),
            None if missing.contains(&variable) => {}
            None => missing.push(variable),
        }
    }
    if !missing.is_empty() {
        return Err(Diagnostic::new(
            "the plan needs a password, which was not saved with it",
            format!("give it again in the environment: set {}", missing.join(" and ")),
        ));
    }

    for (variable, password) in passwords {
        TAKEN.write().insert(variable.to_string(), password.clone());
        super::remember_password(variable, &password);
        visit(suite, Place::default(), &mut |_, text| {
            *text = text.replace(&placeholder(variable), &password);
        });
    }
    Ok(())
}

/// Returns a setting's value for display, with `***` in place of a password.
pub fn masked_setting(name: &str, value: &str) -> String {
    match password_in_setting(name, value) {
        Some(password) => value.replace(password, "***"),
        None => url_password::masked(value),
    }
}

/// Where a string stands in a suite.
#[derive(Clone, Copy, Default)]
struct Place<'a> {
    /// The nearest key.
    key: &'a str,
    /// Whether that key names a setting, a variable, a header or a field of a request.
    is_named: bool,
    /// Whether it is below one of the [`SENT`] keys.
    is_sent: bool,
}

fn visit(value: &mut Json, place: Place<'_>, change: &mut dyn FnMut(Place<'_>, &mut String)) {
    match value {
        Json::String(text) => change(place, text),
        Json::Array(items) => items.iter_mut().for_each(|item| visit(item, place, change)),
        Json::Object(entries) => {
            // A target such as `redis: { password: x }` has its settings right below its name.
            let is_named_target = ["target", "control"].contains(&place.key) && entries.len() == 1;
            for (key, entry) in entries {
                let inner = match key.as_str() {
                    _ if is_named_target => Place { key: "set", ..Place::default() },
                    "default" if place.is_named => place,
                    key => Place {
                        key,
                        is_named: place.is_sent || NAMED_VALUES.contains(&place.key),
                        is_sent: place.is_sent || SENT.contains(&key),
                    },
                };
                visit(entry, inner, change);
            }
        }
        Json::Null | Json::Bool(_) | Json::Number(_) => {}
    }
}

fn take_out_of(place: Place<'_>, text: &mut String) {
    let is_cookie = place.is_named && place.key.eq_ignore_ascii_case("cookie");
    if place.is_sent || is_cookie {
        take_out_of_fields(text, is_cookie);
    }

    take_out_of_options(text);
    if place.key == "resp" {
        take_out_of_auth(text);
    }

    let in_setting = password_in_setting(place.key, text).filter(|_| place.is_named);
    let ranges = match in_setting {
        Some(password) => {
            // The password is a slice of the text, and an equal word may come before it.
            let start = password.as_ptr().addr() - text.as_ptr().addr();
            std::iter::once(start..start + password.len()).collect()
        }
        None => url_password::find(text.as_bytes()),
    };

    for range in ranges.into_iter().rev() {
        let password = &text[range.clone()];
        if is_literal(password) && (place.is_named || !is_code(password)) {
            let variable = variable_for(place.key, password);
            text.replace_range(range, &placeholder(&variable));
        }
    }
}

/// Replaces the passwords among the fields in a request's text.
fn take_out_of_fields(text: &mut String, is_cookie: bool) {
    let original = text.clone();
    for (name, range) in fields::find(&original).into_iter().rev() {
        let value = &original[range.clone()];
        let is_password = names::holds_credential(name, value)
            || (is_cookie && names::is_distinctive_credential(value));
        if is_password && is_literal(value) {
            text.replace_range(range, &placeholder(&variable_for(name, value)));
        }
    }
}

/// Replaces the password in the Redis command `AUTH [USER] PASSWORD`.
fn take_out_of_auth(command: &mut String) {
    let is_login = command.get(..5).is_some_and(|name| name.eq_ignore_ascii_case("AUTH "));
    let Some((start, word)) = command.trim_end().rsplit_once(' ').filter(|_| is_login) else {
        return;
    };

    let password = word.trim_matches(['"', '\'']);
    if is_literal(password) && !names::is_default(password) {
        let variable = variable_for("auth", password);
        *command = format!("{start} {}", word.replace(password, &placeholder(&variable)));
    }
}

/// Replaces the passwords among a command line's options.
fn take_out_of_options(text: &mut String) {
    let original = text.clone();
    let mut end = original.len();
    for (name, range) in fields::options(&original).into_iter().rev() {
        let value = &original[range.clone()];
        // etcd's token only tells one cluster from another, and `--no-password` has no value.
        let is_password = names::holds_credential(name, value)
            && !name.ends_with("cluster-token")
            && !name.starts_with("no-")
            && !names::is_default(value);
        if is_password && is_literal(value) && !is_code(value) && range.end <= end {
            end = range.start;
            text.replace_range(range, &placeholder(&variable_for(name, value)));
        }
    }
}

/// Finds a password that only its name marks: the whole value, or `password=` in a connection
/// string that is not a URL.
fn password_in_setting<'a>(name: &str, value: &'a str) -> Option<&'a str> {
    let password = if names::holds_credential(name, value) {
        let mut schemes = ["Bearer ", "Basic ", "Token "].into_iter();
        schemes.find_map(|scheme| value.strip_prefix(scheme)).unwrap_or(value)
    } else if url_password::find(value.as_bytes()).is_empty() {
        url_password::in_parameter(value)?
    } else {
        return None;
    };
    is_literal(password).then_some(password)
}

/// Returns false if the password is filled in later, by us or by a shell.
fn is_literal(password: &str) -> bool {
    let has_placeholder = password.split('{').skip(1).any(|rest| {
        let name = rest.split_once('}').map_or("", |(name, _)| name);
        name.starts_with(|c: char| c.is_ascii_lowercase())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._:".contains(c))
    });
    !has_placeholder && !url_password::is_placeholder(password.as_bytes())
}

/// Returns whether a script builds the password, as in `db://app:$pw@db` or `'db://app:'+pw+'@db'`.
fn is_code(password: &str) -> bool {
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    password.strip_prefix('$').is_some_and(is_name)
        || password.starts_with('\'')
        || password.starts_with("%(")
}

/// Returns a password's variable. A new one is named after the `key` that holds the password.
fn variable_for(key: &str, password: &str) -> String {
    let mut taken = TAKEN.write();
    if let Some((variable, _)) = taken.iter().find(|(_, known)| *known == password) {
        return variable.clone();
    }

    let first = format!("{PREFIX}{}", names::as_variable(key));
    let numbered = (2..).map(|number| format!("{first}_{number}"));
    let mut variables = std::iter::once(first.clone()).chain(numbered);
    let variable = variables.find(|name| !taken.contains_key(name)).expect("the names never end");

    taken.insert(variable.clone(), password.to_string());
    super::remember_password(&variable, password);
    variable
}

fn placeholder(variable: &str) -> String {
    format!("{{env.{variable}}}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn passwords_are_taken_out_of_a_suite_and_put_back() {
        // The names are numbered in the whole process, so no other test may use this key.
        let suite = json!({
            "target": { "redis": { "redis-password": "gardenia" } },
            "tests": [{ "target": {
                "run": "kv --upstream db://gardener:Zq81/kkP0x7@db/shop --again Zq81/kkP0x7",
                "set": { "admin-token": { "default": "0041", "about": "a token" } },
                "env": { "CONNECT": "host=db password='wis teria' user=app" },
                "headers": { "Authorization": "Bearer hyacinth-3" },
            }}],
        });

        let mut saved = suite.clone();
        assert!(take_out(&mut saved));
        for password in ["gardenia", "kkP0x7", "0041", "teria", "hyacinth"] {
            assert!(!saved.to_string().contains(password), "{saved}");
        }
        assert_eq!(
            saved["target"]["redis"]["redis-password"],
            "{env.SPLITBRAIN_SECRET_REDIS_PASSWORD}"
        );
        assert_eq!(crate::secret::masked("hyacinth-3"), "{env.SPLITBRAIN_SECRET_AUTHORIZATION}");

        put_back(&mut saved).unwrap();
        assert_eq!(saved, suite);
    }

    #[test]
    fn passwords_are_taken_out_of_every_part_of_a_request() {
        let suite = json!({ "target": {
            "headers": { "Cookie": "theme=dark; session=larkspur-51" },
            "login": { "form": { "password": "larkspur-52" } },
            "http": {
                "read": { "GET": "/{key}?api_key=larkspur-53&access_token=larkspur-54&token={token}" },
                "write": { "body": { "auth": [{ "password": "larkspur-55" }] } },
                "delete": { "body": r#"{"user": "me", "password": "larkspur-56"}"# },
            },
        }});

        let mut saved = suite.clone();
        take_out(&mut saved);
        let text = saved.to_string();
        assert!(!text.contains("larkspur") && text.contains("token={token}"), "{text}");
        assert!(text.contains("theme=dark"), "{text}");

        put_back(&mut saved).unwrap();
        assert_eq!(saved, suite);
    }

    #[test]
    fn passwords_are_taken_out_of_options() {
        let run = "kv --password foxglove-61 --api-token=foxglove-62 -requirepass 'fox glove-63' \
                   --initial-cluster-token blue --password-file words --token {login} --secret -v";
        let suite = json!({ "target": { "run": run } });

        let mut saved = suite.clone();
        take_out(&mut saved);
        let text = saved.to_string();
        assert!(!text.contains("glove"), "{text}");
        assert!(text.contains("blue --password-file words --token {login} --secret -v"), "{text}");

        put_back(&mut saved).unwrap();
        assert_eq!(saved, suite);
    }

    #[test]
    fn placeholders_pointers_and_switches_stay() {
        let mut suite = json!({ "target": {
            "run": "kv db://a:{cluster.password}@h db://a:$PASSWORD@h db://%s:%s@h",
            "files": { "start.sh": "kv db://a:$pw@h", "kv.py": "'db://a:'+pw+'@h'" },
            "set": { "password": { "default": "random" }, "tokens": "ignored" },
            "env": { "PASSWORD": "{cluster.password}" },
            "headers": { "Authorization": "Bearer {env.TOKEN}", "fencing-token": "{token}" },
            "http": { "acquire": { "token": "/token" } },
        }});
        assert!(!take_out(&mut suite), "{suite}");
    }

    #[test]
    fn a_missing_password_is_asked_for() {
        let mut saved = json!({ "run": "db://a:{env.SPLITBRAIN_SECRET_UNSET}@h" });
        let error = put_back(&mut saved).unwrap_err().to_string();
        assert!(error.contains("set SPLITBRAIN_SECRET_UNSET"), "{error}");
    }
}
