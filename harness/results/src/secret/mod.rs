//! Keeps secrets out of messages and saved files.
//!
//! A secret is any value that a suite reads with `{env.NAME}`, an inherited environment variable
//! with a name like `API_TOKEN`, the password in any variable that holds a URL, or a password that
//! a suite spells out ([`literal`]). Plans contain the name, never the value. But a store or command
//! can print what it was given, so we mask its output before we write it: a whole text with
//! [`masked`], and a stream with a [`Masker`]. We can't mask what a store writes by itself, so that
//! is [withheld](crate::withheld) if it holds a secret.
//!
//! For example, if a suite uses `{env.DB_PASSWORD}` and a node logs its connection URL, our
//! messages and the saved log show `{env.DB_PASSWORD}` in place of the password. This also works if
//! the password was URL-escaped or Base64-encoded.

mod fields;
pub(crate) mod file;
pub mod literal;
mod logins;
mod names;
mod spelling;
mod stream;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use parking_lot::RwLock;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

pub use self::logins::remember_login;
pub use self::stream::Masker;
use super::url_password;

static KNOWN: LazyLock<RwLock<Arc<Secrets>>> =
    LazyLock::new(|| RwLock::new(Arc::new(Secrets::inherited())));

/// Variables set by [`define`]. We keep them here because a multithreaded process can't safely
/// change its own environment.
static DEFINED: RwLock<BTreeMap<String, String>> = RwLock::new(BTreeMap::new());

/// Defines `{env.NAME}` with a value from the command line, and returns that placeholder.
pub fn define(name: &str, value: &str) -> String {
    DEFINED.write().insert(name.to_string(), value.to_string());
    format!("{{env.{name}}}")
}

/// Returns whether the variable was set by [`define`], in which case child processes don't inherit
/// it.
pub fn is_defined(name: &str) -> bool {
    DEFINED.read().contains_key(name)
}

/// A template needs an environment variable that has no usable value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the environment variable {name} {what}, but `{{env.{name}}}` needs it")]
pub struct UnsetVariable {
    name: String,
    what: &'static str,
}

/// Reads an environment variable, and masks its value from now on.
///
/// # Errors
///
/// When the variable is not set, or is not UTF-8.
pub fn read(name: &str) -> Result<String, UnsetVariable> {
    let defined = DEFINED.read().get(name).cloned();
    let value = defined.map_or_else(|| std::env::var(name), Ok).map_err(|error| {
        let what = match error {
            std::env::VarError::NotPresent => "is not set",
            std::env::VarError::NotUnicode(_) => "is not UTF-8",
        };
        UnsetVariable { name: name.to_string(), what }
    })?;
    remember(name, &value);
    Ok(value)
}

/// Reads every variable that a plan names and that is set. A node's log must be masked from its
/// first line, but a command may read a variable, and send it to the node, much later.
pub(crate) fn read_all(plan: &str) {
    let named = variables_in(plan).filter(|name| !name.starts_with(literal::PREFIX));
    named.for_each(|name| _ = read(name));
}

/// Returns the `NAME` of each `{env.NAME}` in `text`.
fn variables_in(text: &str) -> impl Iterator<Item = &str> {
    let rests = text.split("{env.").skip(1);
    rests.filter_map(|rest| rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next())
}

/// Treats `value` as a secret, and prints it as `{env.NAME}` from now on.
pub fn remember(name: &str, value: &str) {
    if !known().spellings.contains_key(value) {
        Arc::make_mut(&mut KNOWN.write()).add(name, value, names::is_distinctive(name, value));
    }
}

fn remember_password(name: &str, password: &str) {
    Arc::make_mut(&mut KNOWN.write()).add_password(name, password);
}

/// Returns the secrets that this process knows by now.
pub fn known() -> Arc<Secrets> {
    KNOWN.read().clone()
}

/// Returns `text` with `{env.NAME}` in place of each secret, and without passwords in URLs. Call it
/// before you shorten or change the text.
pub fn masked(text: &str) -> String {
    masked_in(text, Scope::Output)
}

/// Like [`masked`], for a finished document in one of our own formats, such as a summary. A secret
/// such as `load` or `5432` could be a part of the format, so it must be masked in each field.
pub fn masked_record(text: &str) -> String {
    masked_in(text, Scope::Record)
}

/// Returns the variable of the first known secret in `text`.
pub(crate) fn first_in(text: &str) -> Option<String> {
    let secrets = known();
    let found = secrets.find(text.as_bytes(), Scope::Data);
    found.first()?.variable.map(String::from)
}

fn masked_in(text: &str, scope: Scope) -> String {
    let secrets = known();
    let found = secrets.find(text.as_bytes(), scope);
    String::from_utf8_lossy(&replaced(text.as_bytes(), 0, &found)).into_owned()
}

/// What a text is, which determines what we look for in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// A program's output: all secrets, and the password in any URL.
    Output,
    /// One of our own formats: the distinctive secrets, and the password in any URL.
    Record,
    /// A store's data: only the secrets that we know.
    Data,
    /// A log that was masked as it was written: only the login tokens, which came too late for that.
    MaskedLog,
}

/// A set of secrets. It can be sent to a process that writes logs for us.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Secrets {
    spellings: BTreeMap<String, Secret>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Secret {
    variable: String,
    /// Whether it is too unusual to be a part of our own formats.
    is_distinctive: bool,
}

/// One occurrence of a secret.
struct Found<'a> {
    range: Range<usize>,
    /// `None` for a password that we only know by its position in a URL.
    variable: Option<&'a str>,
}

impl Secrets {
    /// Returns the secrets in our environment.
    fn inherited() -> Secrets {
        let mut secrets = Secrets::default();
        for (name, value) in std::env::vars_os() {
            let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
            if names::looks_secret(name, value) {
                secrets.add(name, value, names::is_distinctive(name, value));
            }
            // A program may print the password without the URL around it.
            if let Some(password) = url_password::in_connection_string(value) {
                secrets.add_password(&format!("{name}.password"), password);
            }
        }
        secrets
    }

    fn add(&mut self, variable: &str, value: &str, is_distinctive: bool) {
        for spelling in spelling::spell(value) {
            let new = || Secret { variable: variable.to_string(), is_distinctive };
            self.spellings.entry(spelling).or_insert_with(new).is_distinctive |= is_distinctive;
        }
    }

    /// Adds a password that may come from a URL, and so may be percent-encoded.
    fn add_password(&mut self, variable: &str, password: &str) {
        let decoded = percent_decode_str(password).decode_utf8_lossy();
        if names::is_default(password) || url_password::is_placeholder(password.as_bytes()) {
            return;
        }
        for value in [password, &decoded] {
            self.add(variable, value, names::is_distinctive_credential(value));
        }
    }

    fn in_scope(&self, scope: Scope) -> impl Iterator<Item = (&String, &Secret)> {
        let all = self.spellings.iter();
        all.filter(move |(_, secret)| match scope {
            Scope::Output | Scope::Data => true,
            Scope::Record => secret.is_distinctive,
            Scope::MaskedLog => false,
        })
    }

    /// Returns the secrets in `text`, in order and without overlaps.
    fn find(&self, text: &[u8], scope: Scope) -> Vec<Found<'_>> {
        let mut found = Vec::new();
        for (spelling, secret) in self.in_scope(scope) {
            let ranges = spelling::find(text, spelling).into_iter();
            found.extend(ranges.map(|range| Found { range, variable: Some(&secret.variable) }));
        }
        if matches!(scope, Scope::Output | Scope::MaskedLog) {
            let ranges = logins::find(text).into_iter();
            found.extend(ranges.map(|range| Found { range, variable: Some(logins::LABEL) }));
        }
        if matches!(scope, Scope::Output | Scope::Record) {
            let ranges = url_password::find(text).into_iter();
            found.extend(ranges.map(|range| Found { range, variable: None }));
        }
        merged(found)
    }

    /// If `text` ends in the middle of what may be a secret, returns where that begins.
    fn find_unfinished(&self, text: &[u8], scope: Scope) -> Option<usize> {
        let spellings = self.in_scope(scope);
        spellings.filter_map(|(spelling, _)| spelling::find_unfinished(text, spelling)).min()
    }

    /// Returns how many bytes of `text` no later bytes can make a part of a secret.
    fn settled_length(&self, text: &[u8], scope: Scope) -> usize {
        let unfinished = [self.find_unfinished(text, scope), url_password::find_unfinished(text)];
        unfinished.into_iter().flatten().min().unwrap_or(text.len())
    }
}

/// Sorts occurrences, and joins those that overlap, because one secret can contain another.
fn merged(mut found: Vec<Found<'_>>) -> Vec<Found<'_>> {
    found.sort_by_key(|found| (found.range.start, Reverse(found.range.end)));
    found.dedup_by(|next, first| {
        let overlaps = next.range.start < first.range.end;
        if overlaps {
            first.range.end = first.range.end.max(next.range.end);
        }
        overlaps
    });
    found
}

/// Returns `text` from the offset `copied` on, with a label in place of each secret.
fn replaced(text: &[u8], mut copied: usize, found: &[Found<'_>]) -> Vec<u8> {
    let mut output = Vec::with_capacity(text.len());
    for Found { range, variable } in found {
        output.extend_from_slice(&text[copied..range.start.max(copied)]);
        match variable {
            Some(logins::LABEL) => output.extend_from_slice(logins::LABEL.as_bytes()),
            Some(name) => output.extend_from_slice(format!("{{env.{name}}}").as_bytes()),
            None => output.extend_from_slice(b"***"),
        }
        copied = range.end.max(copied);
    }
    output.extend_from_slice(&text[copied..]);
    output
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD as BASE64;

    use super::*;

    #[test]
    fn a_value_is_masked_in_every_encoding_and_a_short_one_is_not() {
        remember("WORD", "pa\"ss/wo rd");
        remember("ONE", "1");
        let text = r#"1 pa"ss/wo rd "pa\"ss/wo rd" ?p=pa%22ss%2Fwo%20rd cGEic3Mvd28gcmQ="#;
        assert_eq!(masked(text), r#"1 {env.WORD} "{env.WORD}" ?p={env.WORD} {env.WORD}"#);
    }

    #[test]
    fn any_url_escaping_and_a_basic_header_are_masked() {
        remember("PASS", "s3cr3t-p@ss w!");
        remember("KEY", "BEGIN\n11-long-line\n");
        assert_eq!(masked("111-long-line"), "1{env.KEY}");
        for escaped in ["s3cr3t-p%40ss%20w%21", "s3cr3t%2dp%40ss+w!", r"s3cr3t-p\u0040ss w!"] {
            assert_eq!(masked(&format!("?p={escaped}&q")), "?p={env.PASS}&q");
        }
        for user in ["ab", "abc", "root"] {
            let header = masked(&BASE64.encode(format!("{user}:s3cr3t-p@ss w!")));
            assert!(header.replace("{env.PASS}", "").len() <= 10, "{header}");
        }
    }

    #[test]
    fn a_value_that_was_escaped_twice_is_masked() {
        remember("TWICE", "ir\"is/<42>");
        for escaped in
            [r#"ir\\\"is/<42>"#, r#"ir\\\"is\\/\\u003c42>"#, "ir%2522is%252F%253C42%253E"]
        {
            assert_eq!(masked(escaped), "{env.TWICE}", "{escaped}");
        }
    }

    #[test]
    fn login_tokens_that_begin_or_end_alike_are_all_masked() {
        ["eyJhbGci.one.Xq7sig41", "eyJhbGci.two.Xq7sig41", "ok"]
            .into_iter()
            .for_each(remember_login);

        let text = "ok eyJhbGci.one.Xq7sig41,eyJhbGci.two.Xq7sig41 Xq7sig41";
        assert_eq!(masked(text), "ok {login},{login} Xq7sig41");
    }

    #[test]
    fn a_record_keeps_the_words_and_numbers_of_its_format() {
        remember("STEP_TOKEN", "quiesce");
        remember("PORT", "54329");
        remember("RECORD_TOKEN", "cro\"cus-19");
        let line = r#"{"us":1543290,"phase":"quiesce","note":"cro\"cus-19"}"#;
        let expected = r#"{"us":1543290,"phase":"quiesce","note":"{env.RECORD_TOKEN}"}"#;
        assert_eq!(masked_record(line), expected);
    }
}
