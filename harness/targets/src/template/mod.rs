//! The template syntax in target descriptions: `--http {client}`, `/key/{key:base64}`.
//!
//! A placeholder is a name in braces. Anything else in braces is literal, so JSON needs no escapes,
//! and `${name}` is left to the shell. The caller supplies the values, except for `{env.NAME}` and
//! for paths such as `{file:///My%20Projects/kv}`.
//!
//! A filter can follow a colon. For example, if `value` is 7, `{value:base64}` is `Nw==`,
//! `{value:number}` is the JSON number 7 rather than a string, and `{value:literal}` is the text
//! `{value}`.
//!
//! This file expands text, URLs and JSON. [`words`] splits command lines, and `shell` keeps values
//! from becoming code.

mod error;
pub(crate) mod exact_number;
pub(crate) mod shell;
pub mod words;

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::Value as Json;
use serde_json::value::RawValue;
use splitbrain_results::secret;

pub use error::TemplateError;
pub use exact_number::Exact;

/// Looks up the value of a name.
pub(crate) type Values<'a> = &'a dyn Fn(&str) -> Option<Json>;

/// The prefix that marks a placeholder as an environment variable.
pub const ENVIRONMENT: &str = "env.";

/// The prefix that marks a placeholder as a path (RFC 8089).
const FILE: &str = "file://";

/// The path characters that may be special in a command line or a configuration file.
const SPECIAL: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// All but the unreserved characters (RFC 3986, section 2.3), because some stores decode nothing.
const ESCAPED_IN_URL: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A placeholder, and the text around it.
pub(super) struct Placeholder<'t> {
    pub(super) before: &'t str,
    pub(super) name: &'t str,
    pub(super) filter: Option<&'t str>,
    pub(super) rest: &'t str,
}

/// Returns every word in braces that could be a placeholder, with the offset of its opening brace.
fn braced(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.match_indices('{').filter_map(|(open, _)| Some((open, word_in_braces(text, open)?)))
}

/// Returns the word between the brace at `open` and its closing brace, if it could be a placeholder.
fn word_in_braces(text: &str, open: usize) -> Option<&str> {
    let inside = &text[open + 1..];
    let is_shell_variable = text[..open].ends_with('$');
    if is_shell_variable || !inside.starts_with(|c: char| c.is_ascii_alphabetic()) {
        return None;
    }

    let punctuation = if inside.starts_with(FILE) { "-._:/%" } else { "-._:" };
    let end = inside.find(|c: char| !c.is_ascii_alphanumeric() && !punctuation.contains(c))?;
    let (word, rest) = inside.split_at(end);
    if rest.starts_with('}') { Some(word) } else { None }
}

/// Splits a word in braces into name and filter; `None` if it is not a placeholder.
fn parse(word: &str) -> Option<(&str, Option<&str>)> {
    if !word.starts_with(|c: char| c.is_ascii_lowercase()) && !word.ends_with(":literal") {
        return None;
    }
    // The colon in a path doesn't start a filter.
    if word.starts_with(FILE) {
        return Some((word, None));
    }

    match word.split_once(':') {
        Some((name, filter @ ("base64" | "number" | "literal"))) => Some((name, Some(filter))),
        Some(_) => None,
        None => Some((word, None)),
    }
}

/// Returns a template's first placeholder.
pub(super) fn next_placeholder(text: &str) -> Option<Placeholder<'_>> {
    braced(text).find_map(|(open, word)| {
        let (name, filter) = parse(word)?;
        Some(Placeholder {
            before: &text[..open],
            name,
            filter,
            rest: &text[open + word.len() + 2..],
        })
    })
}

/// Returns the names of the placeholders that need a value.
pub fn names(text: &str) -> Vec<&str> {
    let placeholders = braced(text).filter_map(|(_, word)| parse(word));
    placeholders.filter(|(_, filter)| *filter != Some("literal")).map(|(name, _)| name).collect()
}

/// Finds words in braces that would be placeholders, except for a capital letter or an unknown
/// filter. Returns each with the name that was probably intended.
pub(super) fn near_misses(text: &str) -> impl Iterator<Item = (&str, String)> {
    braced(text).filter(|(_, word)| parse(word).is_none()).filter_map(|(_, word)| {
        let (name, filter) = word.split_once(':').unwrap_or((word, "none"));
        // `{value:1}` is a JavaScript object.
        filter.starts_with(|c: char| c.is_ascii_alphabetic()).then(|| (word, name.to_lowercase()))
    })
}

/// Returns whether a path needs no quoting in any command line or configuration file.
pub fn is_plain(path: &Path) -> bool {
    path.to_str().is_some_and(|path| utf8_percent_encode(path, SPECIAL).to_string() == path)
}

/// Returns a template that expands to this absolute path as a single argument.
pub(super) fn from_path(path: &Path) -> String {
    if is_plain(path) {
        return path.display().to_string();
    }
    format!("{{{FILE}{}}}", utf8_percent_encode(&path.to_string_lossy(), SPECIAL))
}

/// Decodes a placeholder name that is a path.
pub(super) fn path(name: &str) -> Option<String> {
    Some(percent_decode_str(name.strip_prefix(FILE)?).decode_utf8_lossy().into_owned())
}

/// Decodes the paths in a template, and leaves its other placeholders as they are.
pub fn with_paths(text: &str) -> String {
    replace(text, |placeholder| {
        path(placeholder.name).unwrap_or_else(|| placeholder.renamed(placeholder.name))
    })
}

/// Rewrites the encoded paths below `directory` as a user would write them in that directory.
pub fn with_relative_paths(text: &str, directory: &Path) -> String {
    let relative = |name: &str| {
        let path = format!("./{}", Path::new(&path(name)?).strip_prefix(directory).ok()?.display());
        if path.contains(['\'', '"', '\\', '{']) {
            return None;
        }
        let needs_quotes = path.contains(|c: char| !c.is_alphanumeric() && !"/.-_".contains(c));
        Some(if needs_quotes { format!("'{path}'") } else { path })
    };
    replace(text, |placeholder| {
        relative(placeholder.name).unwrap_or_else(|| placeholder.renamed(placeholder.name))
    })
}

/// Reads every environment variable that a template uses. Fails if one is not set.
pub fn require_environment(text: &str) -> Result<(), TemplateError> {
    let mut variables = names(text).into_iter().filter_map(|name| name.strip_prefix(ENVIRONMENT));
    Ok(variables.try_for_each(|variable| secret::read(variable).map(drop))?)
}

/// Expands `{env.NAME}` in a setting's value.
pub(super) fn setting(value: &str) -> String {
    text(value, &|_| None)
}

impl Placeholder<'_> {
    /// Returns the filtered value; `null` if there is none.
    pub(super) fn value(&self, values: Values<'_>) -> Json {
        let Placeholder { name, filter, .. } = *self;
        if filter == Some("literal") {
            return Json::String(format!("{{{name}}}"));
        }
        let value = match name.strip_prefix(ENVIRONMENT) {
            Some(variable) => secret::read(variable).ok().map(Json::String),
            None => path(name).map(Json::String).or_else(|| values(name)),
        };
        filtered(value.unwrap_or_default(), filter)
    }

    /// Formats this placeholder with another name.
    pub(super) fn renamed(&self, name: &str) -> String {
        match self.filter {
            Some(filter) => format!("{{{name}:{filter}}}"),
            None => format!("{{{name}}}"),
        }
    }
}

/// Replaces each placeholder with what `replacement` returns for it.
pub(super) fn replace(mut text: &str, replacement: impl Fn(&Placeholder<'_>) -> String) -> String {
    let mut out = String::with_capacity(text.len() + 16);
    while let Some(placeholder) = next_placeholder(text) {
        out.push_str(placeholder.before);
        out.push_str(&replacement(&placeholder));
        text = placeholder.rest;
    }
    out + text
}

/// Returns the names of all placeholders in a JSON value, including its keys.
pub(super) fn names_in(json: &Json) -> Vec<&str> {
    match json {
        Json::String(text) => names(text),
        Json::Array(items) => items.iter().flat_map(names_in).collect(),
        Json::Object(map) => {
            map.iter().flat_map(|(key, value)| [names(key), names_in(value)].concat()).collect()
        }
        _ => Vec::new(),
    }
}

/// Formats a value without quotes; `null` is the empty string.
pub fn plain(value: &Json) -> String {
    match value {
        Json::Null => String::new(),
        Json::String(text) => {
            exact_number::decode(text).map_or(text.as_str(), RawValue::get).into()
        }
        other => other.to_string(),
    }
}

/// Returns whether a response has the value that a matcher wants. Their types may differ, and
/// `3.10` matches both that text and the number 3.1.
pub fn is_same(found: &Json, wanted: &Json) -> bool {
    let wanted = plain(wanted);
    plain(found) == wanted
        || (found.is_number() && wanted.parse().ok().as_ref() == found.as_number())
}

fn filtered(value: Json, filter: Option<&str>) -> Json {
    match filter {
        Some("base64") if !value.is_null() => Json::String(BASE64.encode(plain(&value))),
        Some("number") => plain(&value).parse::<i64>().map_or(Json::Null, Json::from),
        _ => value,
    }
}

/// Expands a template.
pub(super) fn text(template: &str, values: Values<'_>) -> String {
    replace(template, |placeholder| plain(&placeholder.value(values)))
}

/// Expands a URL template. We percent-encode all values, except for the placeholder named `raw`.
pub(super) fn url(template: &str, values: Values<'_>, raw: &str) -> String {
    replace(template, |placeholder| match plain(&placeholder.value(values)) {
        value if placeholder.name == raw => value,
        value => utf8_percent_encode(&value, ESCAPED_IN_URL).to_string(),
    })
}

/// Expands a JSON template. A string that is a single placeholder becomes the value itself, with
/// its JSON type.
pub(super) fn json(template: &Json, values: Values<'_>) -> Json {
    match template {
        Json::String(text) => match next_placeholder(text) {
            Some(placeholder @ Placeholder { before: "", rest: "", .. }) => {
                placeholder.value(values)
            }
            _ => Json::String(self::text(text, values)),
        },
        Json::Array(items) => items.iter().map(|item| json(item, values)).collect(),
        Json::Object(map) => {
            map.iter().map(|(key, value)| (text(key, values), json(value, values))).collect()
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn values(name: &str) -> Option<Json> {
        match name {
            "key" => Some(json!("s/1")),
            "value" => Some(json!("7")),
            "expect" => Some(Json::Null),
            _ => None,
        }
    }

    #[test]
    fn only_names_in_braces_are_placeholders() {
        assert_eq!(names(r#"{"k": {value}} {} {key:base64} {A} { key }"#), ["value", "key"]);
        assert_eq!(text(r#"{"{key}": {value}}"#, &values), r#"{"s/1": 7}"#);
        assert_eq!(url("/kv/{key}?v={value}", &values, "value"), "/kv/s%2F1?v=7");
        assert_eq!(url("/kv/{key}", &|_| Some("r0-1".into()), "value"), "/kv/r0-1");
    }

    #[test]
    fn shell_variables_literals_and_paths_need_no_value() {
        assert_eq!(text("${key} {key:literal} {{key}}", &values), "${key} {key} {s/1}");
        let path = "/My Projects/{key}/it's $(x).py";
        assert_eq!(text(&from_path(Path::new(path)), &values), path);
        assert_eq!(from_path(Path::new("/opt/kv-1.2/kv")), "/opt/kv-1.2/kv");
    }

    #[test]
    fn only_a_path_below_the_directory_becomes_relative() {
        let [plain, spaced, other] =
            ["/café/é.py", "/café/a b.py", "/thé/a.py"].map(|path| from_path(Path::new(path)));

        let line = with_relative_paths(&format!("{plain} {spaced} {other}"), Path::new("/café"));
        assert_eq!(line, format!("./é.py './a b.py' {other}"));
    }

    #[test]
    fn a_wanted_number_matches_its_text_and_its_value() {
        assert!(is_same(&json!("3.10"), &json!("3.10")) && is_same(&json!(3.1), &json!("3.10")));
        assert!(!is_same(&json!("3.1"), &json!("3.10")) && !is_same(&json!(null), &json!("x")));
    }

    #[test]
    fn a_lone_placeholder_keeps_its_json_type() {
        let template = json!({ "{key}": ["{value}", "{value:number}", "{expect}", "={expect}"] });
        assert_eq!(json(&template, &values), json!({ "s/1": ["7", 7, null, "="] }));
        assert_eq!(json(&json!("{value:base64}"), &values), json!("Nw=="));
    }
}
