//! Turns a deserialization error into a message that tells the user how to fix it. The advice
//! depends on the error kind and on the bad value's schema, and each file format can refine it.
//!
//! For example, `duration: 2min` isn't a valid time. The schema says that a time belongs there, so
//! we suggest `2m`. We also return that suggestion as a repair, so that we can keep reading the
//! file.

use super::de::{ErrorKind, Expected};
use super::schema::Schema;
use super::suggest::{LISTED_MAX, one_near};
use super::tree::{Node, Repair, Scalar, Value};
use super::units::Time;
use super::{Path, Problem, Step, nearest, number};

/// Terms from other tools and manuals, each mapped to our own term.
#[rustfmt::skip]
const SYNONYMS: [(&[&str], &str); 24] = [
    (&["master", "primary"], "leader"),
    (&["slave", "replica", "secondary", "standby"], "follower"),
    (&["any"], "random"),
    (&["crash"], "kill"),
    (&["rolling-restart", "upgrade"], "restart"),
    (&["reboot", "terminate"], "stop"),
    (&["freeze", "hang", "suspend"], "pause"),
    (&["network", "network-partition", "netsplit", "split"], "partition"),
    (&["latency"], "delay"),
    (&["latency"], "p99"),
    (&["duration", "lasts"], "for"),
    (&["start", "after"], "at"),
    (&["interval"], "every"),
    (&["threads", "concurrency"], "clients"),
    (&["target", "nodes"], "node"),
    (&["id"], "name"),
    (&["kv"], "register"),
    (&["rto", "downtime"], "unavailability"),
    (&["success", "uptime"], "availability"),
    (&["rpo"], "recovery-point"),
    (&["qps"], "rate"),
    (&["power-cut"], "power-failure"),
    (&["anomaly"], "symptoms"),
    (&["strong"], "linearizable"),
];

/// What we need to know about a file format to write good error messages for it.
pub struct Format<'a> {
    /// Generates the format's schema. Only called after an error.
    pub schema: &'a dyn Fn() -> Schema,
    /// Adds format-specific detail to the generic advice for an error.
    pub refine: fn(&Failure<'_>, &mut Advice),
}

/// A deserialization error and its context.
pub struct Failure<'a> {
    /// What is wrong.
    pub kind: &'a ErrorKind,
    /// Where the error is in the document.
    pub path: &'a Path,
    /// The whole document.
    pub root: &'a Node,
    /// The document's schema.
    pub schema: &'a Schema,
}

/// The problem to report for a [`Failure`], and a repair that lets us keep reading.
pub struct Advice {
    /// The message for the user.
    pub problem: Problem,
    /// An edit that lets us keep reading, if we know one.
    pub repair: Option<Repair>,
}

impl Failure<'_> {
    /// Returns the last key in the path, or an empty string at the root.
    pub fn key(&self) -> &str {
        self.path.keys().next_back().unwrap_or_default()
    }

    /// Returns the bad value.
    pub fn node(&self) -> &Node {
        self.root.follow(self.path)
    }

    fn is_item(&self) -> bool {
        matches!(self.path.last(), Some(Step::Index(_)))
    }

    fn subject(&self) -> String {
        match self.path.last() {
            None => "the file".to_string(),
            Some(Step::Index(_)) => format!("this entry of `{}`", self.key()),
            Some(_) => format!("`{}`", self.key()),
        }
    }

    /// Returns the headline for a value of the wrong type or form.
    fn wrong_value(&self) -> String {
        let subject = self.subject();
        match &self.node().value {
            Value::Scalar(_, text) if text.is_empty() => format!("{subject} has no value"),
            Value::Scalar(_, text) => format!("{subject} cannot be `{text}`"),
            Value::List(_) => format!("{subject} is a list"),
            Value::Map(_) => format!("{subject} is a map"),
        }
    }

    /// Formats a value the way the user would write it at the error's location.
    fn written(&self, value: &str) -> String {
        let is_plain = value.starts_with(char::is_alphanumeric);
        let value = if is_plain { value.to_string() } else { format!("\"{value}\"") };
        match self.path.last() {
            Some(Step::Key(key)) => format!("`{key}: {value}`"),
            _ => format!("`{value}`"),
        }
    }

    /// Returns the help for a missing key, with an example if the schema has one.
    fn how_to_add(&self, key: &str) -> String {
        let examples = self.schema.at(&self.path.key(key)).strings("examples");
        match examples.first() {
            Some(example) => format!("for example, add `{key}: {example}`"),
            None => self.see_docs(key),
        }
    }

    /// Returns help text that points to the schema's innermost `x-docs` page.
    fn see_docs(&self, key: &str) -> String {
        let page = |length| self.schema.at(&self.path[..length]).strings("x-docs").pop();
        let inner = (0..self.path.len().max(1)).rev().find_map(page);
        format!("{} explains `{key}`", inner.unwrap_or("the documentation"))
    }
}

impl Advice {
    /// Returns the advice that applies to any file format.
    pub(super) fn for_failure(failure: &Failure<'_>) -> Advice {
        let problem = Problem::new(failure.path.clone(), failure.kind.to_string());
        let mut advice = Advice { problem, repair: None };

        match failure.kind {
            ErrorKind::UnknownKey(key, known) => advice.explain_unknown("key", key, known),
            ErrorKind::UnknownVariant(name, known) => advice.explain_unknown("value", name, known),
            ErrorKind::MissingKey(key) => {
                advice.problem.message = format!("{} has no `{key}`", failure.subject());
                advice.help(failure.how_to_add(key));
            }
            ErrorKind::SecondKey(key) => {
                advice.problem.label("expected only one");
                advice.help(format!("indent `{key}` further if it belongs to the key above"));
            }
            ErrorKind::MissingValue(name) => {
                advice.problem.label(format!("expected a map such as `{{ {name}: ... }}`"));
                advice.help(failure.see_docs(failure.key()));
            }
            ErrorKind::WrongType(expected) => advice.explain_wrong_type(failure, expected),
            ErrorKind::Unparsable(error) => {
                advice.problem.message = failure.wrong_value();
                advice.problem.label(format!("expected {}", error.expected));
                advice.suggest_value(failure);
            }
            ErrorKind::Invalid(message) => {
                // The message about a list or a map stays the headline, since we can't quote those.
                if failure.node().text().is_some() {
                    advice.problem.message = failure.wrong_value();
                    advice.problem.label(message);
                }
                advice.suggest_value(failure);
            }
        }
        advice
    }

    /// Replaces the help text, and drops the repair that went with the old text.
    pub fn help(&mut self, help: impl Into<String>) {
        self.problem.help(help);
        self.repair = None;
    }

    fn suggest(&mut self, help: String, repair: Repair) {
        self.problem.help(help);
        self.repair = Some(repair);
    }

    /// Explains an unknown key or value, and suggests what the user probably meant.
    fn explain_unknown(&mut self, noun: &str, name: &str, known: &[&str]) {
        self.problem.message = format!("unknown {noun} `{name}`");
        self.problem.label(one_near(name, known));

        let is_key = matches!(self.problem.path.last(), Some(Step::Name(_)));
        if is_key && let Some((key, value)) = name.split_once(':') {
            let help = format!("write a space after the colon: `{key}: {value}`");
            self.suggest(help, Repair::Split(key.to_string(), value.to_string()));
        } else if let Some(meant) = meant(name, known) {
            self.suggest(format!("did you mean `{meant}`?"), Repair::Replace(meant.to_string()));
        } else if known.len() > LISTED_MAX {
            self.help("docs/reference/keys.md lists them all");
        } else {
            self.help("write one of the expected names");
        }
    }

    /// Sets the message, the label and the help for a value that is not of the `expected` type.
    fn explain_wrong_type(&mut self, failure: &Failure<'_>, expected: &Expected) {
        self.problem.message = failure.wrong_value();
        let node = failure.node();
        // If we expected an integer and rejected one, it must be out of range.
        let unquoted = node.unquoted();
        self.problem.label(match (expected, &unquoted.as_ref().unwrap_or(node).value) {
            (Expected::Integer, Value::Scalar(Scalar::Signed(..0), _)) => {
                "expected a whole number, zero or greater".to_string()
            }
            (Expected::Integer, Value::Scalar(Scalar::Unsigned(1..), _)) => {
                "expected a smaller number".to_string()
            }
            _ => format!("expected {expected}"),
        });

        match (expected, node.text()) {
            (Expected::List, Some("none" | "no" | "null" | "false")) => {
                self.help(format!("omit `{}`", failure.key()));
            }
            // The value is already a list item, so we must be expecting a nested list.
            (Expected::List, Some(item)) if failure.is_item() => {
                self.help(format!("put it in brackets: `[{item}]`"));
            }
            (Expected::List, text) => {
                self.help("start each item with `- `");
                // Only scalars have text. We treat a map as a one-item list, so that we can find
                // more errors.
                if text.is_none() {
                    self.repair = Some(Repair::WrapInList);
                }
            }
            // The label already names `true` and `false`.
            (Expected::Bool, _) => self.help("write one of them"),
            _ => self.suggest_value(failure),
        }
    }

    /// Suggests a valid value, ideally what the user meant to write.
    fn suggest_value(&mut self, failure: &Failure<'_>) {
        let valid = ValidValues::from_schema(failure.schema, failure.path);
        let got = failure.node().text().unwrap_or_default();

        if got.contains(['“', '”', '„', '‘', '’']) {
            self.help(
                "write straight quotes, `\"` or `'`: YAML reads all others as ordinary characters",
            );
        } else if let Some(value) = valid.correct(got, failure.key()) {
            self.suggest(format!("write {}", failure.written(&value)), Repair::Replace(value));
        } else if valid.is_time && got.parse::<u32>().is_ok() {
            let help = format!("add a unit: `{got}s` for seconds, `{got}ms` for milliseconds");
            self.suggest(help, Repair::Replace(format!("{got}s")));
        } else {
            self.help(valid.describe(failure));
        }
    }
}

/// What the schema says about the valid values at one path.
struct ValidValues<'s> {
    examples: Vec<&'s str>,
    /// The keywords that are valid here.
    words: Vec<&'s str>,
    is_time: bool,
    is_number: bool,
}

impl<'s> ValidValues<'s> {
    fn from_schema(schema: &'s Schema, path: &[Step]) -> ValidValues<'s> {
        let forms = schema.at(path);
        let examples = forms.strings("examples");
        let mut words = [forms.strings("enum"), forms.strings("const")].concat();
        // If a type accepts both keywords and other forms, its schema lists the keywords as
        // examples.
        if examples.len() > 1 {
            words.extend_from_slice(&examples);
        }

        ValidValues {
            examples,
            words,
            is_time: forms.strings("format").contains(&Time::FORMAT),
            is_number: forms.strings("type").contains(&"integer"),
        }
    }

    /// Returns the valid value that `got` probably stands for, such as `5000` for `5k`.
    fn correct(&self, got: &str, key: &str) -> Option<String> {
        if self.is_time {
            return Time::with_standard_unit(got);
        }

        if self.is_number
            && let Some(number) = number::meant(got, key).map(|number| number.to_string())
        {
            return (number != got).then_some(number);
        }

        meant(got, &self.words).map(str::to_string)
    }

    /// Returns a help text that says what a valid value looks like.
    fn describe(&self, failure: &Failure<'_>) -> String {
        if self.is_time {
            "write a number and one of the units `ms`, `s`, `m` and `h`, such as `3s` or `1m30s`"
                .to_string()
        } else if let Some(example) = self.examples.first() {
            format!("for example, write {}", failure.written(example))
        } else if self.is_number {
            format!("write the number in digits, such as {}", failure.written("10"))
        } else if !self.words.is_empty() {
            "write one of them".to_string()
        } else if matches!(failure.kind, ErrorKind::WrongType(Expected::Scalar)) {
            "put the text in quotes".to_string()
        } else {
            failure.see_docs(failure.key())
        }
    }
}

/// Returns the name that the user probably meant by `word`, which may be an alternative spelling, a
/// synonym or a typo.
fn meant<'n>(word: &str, names: &[&'n str]) -> Option<&'n str> {
    let normal = word.to_lowercase().replace(['_', ' '], "-");
    let is_synonym = |name: &&str| {
        SYNONYMS.iter().any(|(theirs, ours)| ours == name && theirs.contains(&normal.as_str()))
    };

    let names = || names.iter().copied();
    let same = names().find(|name| name.to_lowercase().replace('_', "-") == normal);
    same.or_else(|| names().find(is_synonym)).or_else(|| nearest(word, names()))
}
