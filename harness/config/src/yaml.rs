//! Parses YAML into a tree using saphyr-parser, and writes YAML using serde_yaml (see
//! docs/internals/extending.md).
//!
//! For example, the parser turns `a: [1]` into the events map start, `a`, list start, `1`, list end
//! and map end. We store the events and then build the tree from them, keeping each value's
//! position for error messages.

use std::collections::HashMap;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Span, Tag};
use serde::Serialize;

use super::error::LocatedProblem;
use super::syntax;
use super::tree::{Entry, Node, Scalar, Value};

/// The maximum file size in bytes. These files are written by hand, so they're small.
pub const FILE_MAX: usize = 1 << 20;

/// The maximum nesting depth, so that recursing over a tree can't overflow the stack.
const DEPTH_MAX: usize = 128;

/// The maximum tree size, counting values plus bytes. Aliases can expand a short file
/// exponentially.
const EXPANSION_MAX: usize = 2 * FILE_MAX;

type YamlResult<T> = Result<T, Box<LocatedProblem>>;

/// Parses one YAML document. Also returns an error for each duplicate key; the first value wins.
///
/// Fails at the first syntax error, because the parser cannot continue after one.
pub(super) fn parse(text: &str) -> YamlResult<(Node, Vec<LocatedProblem>)> {
    let start = Span::empty(Marker::new(0, 1, 0));
    if text.len() > FILE_MAX {
        let message = format!("a file can have at most {FILE_MAX} bytes, got {}", text.len());
        return fail(start, message, "split it into several files");
    }

    let mut builder = Builder::default();
    let mut documents = 0;
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| syntax::explain(text, &error))?;
        match event {
            Event::DocumentStart(is_explicit) => {
                documents += 1;
                if documents > 1 {
                    return Err(syntax::second_document(span, is_explicit));
                }
            }
            Event::StreamStart | Event::StreamEnd | Event::DocumentEnd | Event::Nothing => {}
            event => builder.record(text, event, span)?,
        }
    }

    if builder.events.is_empty() {
        return fail(start, "the file is empty", "`splitbrain init` writes a first suite");
    }
    let mut next_event = 0;
    let root = builder.build_node(&mut next_event, 0)?;
    Ok((root, builder.duplicates))
}

/// Writes a value as YAML, preceded by the `header` lines as comments.
pub fn write(value: &impl Serialize, header: &[String]) -> String {
    let mut out = Vec::new();
    for line in header.iter().flat_map(|text| text.lines()) {
        out.extend_from_slice(format!("# {line}").trim_end().as_bytes());
        out.push(b'\n');
    }

    let mut serializer = serde_yaml::Serializer::new(&mut out);
    // Without this adapter, enums would be written as `!tags`.
    let written = serde_yaml::with::singleton_map_recursive::serialize(value, &mut serializer);
    drop(serializer);
    written.expect("the value consists of maps, lists and scalars");
    String::from_utf8(out).expect("YAML is UTF-8")
}

fn fail<T>(span: Span, message: impl Into<String>, help: &str) -> YamlResult<T> {
    Err(Box::new(LocatedProblem::new(span, message, help)))
}

/// Builds a tree from the parser's events. We expand an alias by replaying its anchor's events.
#[derive(Default)]
struct Builder<'t> {
    events: Vec<(Event<'t>, Span)>,
    /// Maps the parser's anchor ID to the index of that value's first event.
    anchors: HashMap<usize, usize>,
    /// The values and bytes built so far.
    size: usize,
    duplicates: Vec<LocatedProblem>,
}

impl<'t> Builder<'t> {
    /// Stores an event for [`Builder::build_node`]. Fails for a value that needs quotes.
    fn record(&mut self, text: &str, event: Event<'t>, span: Span) -> YamlResult<()> {
        if let Event::Scalar(_, _, anchor, tag)
        | Event::SequenceStart(anchor, tag)
        | Event::MappingStart(anchor, tag) = &event
        {
            self.anchors.insert(*anchor, self.events.len());
            if let Some(tag) = tag.as_deref().filter(|tag| !tag.is_yaml_core_schema()) {
                let message = format!("without quotes, YAML reads `{tag}` as a tag");
                return fail(span, message, "put the value in quotes");
            }
        }

        // The parser accepts these characters inside braces, but the YAML spec and other tools
        // don't.
        if let Event::Scalar(value, ScalarStyle::Plain, ..) = &event
            && value.starts_with(['>', '|'])
        {
            let error = saphyr_parser::ScanError::new_str(span.start, "a value needs quotes");
            return Err(syntax::explain(text, &error));
        }

        self.events.push((event, span));
        Ok(())
    }

    /// Builds one value from the parser's events. `next` is the index of its first event, and we
    /// advance it past its last event. `depth` counts the enclosing lists, maps and aliases.
    fn build_node(&mut self, next: &mut usize, depth: usize) -> YamlResult<Node> {
        let (event, span) = self.events[*next].clone();
        *next += 1;
        // Aliases can expand a small file enormously, so keep track of how much we've built.
        self.size += if let Event::Scalar(text, ..) = &event { 1 + text.len() } else { 1 };
        self.check_limits(span, depth)?;

        let collection = match event {
            Event::Alias(anchor) => {
                // Rebuild the anchored value using a separate index, so that `next` doesn't move.
                let mut anchored = self.anchors[&anchor];
                return self.build_node(&mut anchored, depth + 1);
            }
            Event::Scalar(text, style, _, tag) => {
                return Ok(Node::new(scalar(&text, style, tag.as_deref()), span));
            }
            Event::SequenceStart(..) => Value::List(self.build_items(next, depth + 1)?),
            // The only other event that begins a value is `MappingStart`.
            _ => Value::Map(self.build_entries(next, depth + 1)?),
        };

        // Consume the event that ends the list or map.
        let end = self.events[*next].1.start;
        *next += 1;
        let span = match &collection {
            // A map without braces begins with an empty span, so errors underline its first key.
            Value::Map(entries) if span.is_empty() && !entries.is_empty() => entries[0].key_span,
            // The `+ 1` includes the closing bracket or brace.
            _ => Span::new(span.start, Marker::new(end.index() + 1, end.line(), end.col() + 1)),
        };
        Ok(Node::new(collection, span))
    }

    /// Fails at `span` if the tree is too large or too deep.
    fn check_limits(&self, span: Span, depth: usize) -> YamlResult<()> {
        if self.size > EXPANSION_MAX {
            return fail(span, "the aliases in this file repeat too many values", "use fewer");
        }
        if depth > DEPTH_MAX {
            let message = format!("values are nested more than {DEPTH_MAX} levels deep");
            return fail(span, message, "nest fewer lists, maps and aliases");
        }
        Ok(())
    }

    /// Builds a list's items, leaving `next` at the list's end event.
    fn build_items(&mut self, next: &mut usize, depth: usize) -> YamlResult<Vec<Node>> {
        let mut items = Vec::new();
        while self.events[*next].0 != Event::SequenceEnd {
            items.push(self.build_node(next, depth)?);
        }
        Ok(items)
    }

    /// Builds a map's entries, leaving `next` at the map's end event.
    fn build_entries(&mut self, next: &mut usize, depth: usize) -> YamlResult<Vec<Entry>> {
        let mut entries = Vec::new();
        let mut first_spans = HashMap::new();
        while self.events[*next].0 != Event::MappingEnd {
            let entry = self.build_entry(next, depth)?;
            if let Some(&first) = first_spans.get(&entry.key) {
                self.duplicates.push(duplicate_key(&entry, first));
                continue;
            }

            first_spans.insert(entry.key.clone(), entry.key_span);
            entries.push(entry);
        }
        Ok(entries)
    }

    fn build_entry(&mut self, next: &mut usize, depth: usize) -> YamlResult<Entry> {
        let Node { value: key, span: key_span, .. } = self.build_node(next, depth)?;
        let Value::Scalar(_, key) = key else {
            let help = "put a value that starts with `{` or `[` in quotes";
            return fail(key_span, "a map or a list cannot be a key", help);
        };

        let mut value = self.build_node(next, depth)?;
        // An empty value has nothing to underline, so its errors point just past the key.
        if value.span.is_empty() || value.text() == Some("") {
            value.span = Span::empty(key_span.end);
        }
        Ok(Entry { key, key_span, value })
    }
}

/// Returns the error for a duplicate key that first appeared at `first`.
fn duplicate_key(entry: &Entry, first: Span) -> LocatedProblem {
    let Entry { key, key_span, .. } = entry;
    let message = format!("the key `{key}` is given twice in one map");
    let mut duplicate = LocatedProblem::new(*key_span, message, "remove one of them");
    duplicate.problem.label("given again here");
    LocatedProblem { first: Some(first), ..duplicate }
}

/// Determines a scalar's type. Quotes or a `!!str` tag make it a string, while tags like `!!int`
/// override quotes.
fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Value {
    let is_plain = match tag {
        Some(tag) => ["null", "bool", "int", "float"].contains(&tag.suffix.as_str()),
        None => style == ScalarStyle::Plain,
    };
    if is_plain { plain(text) } else { Value::Scalar(Scalar::String, text.to_string()) }
}

/// Determines an unquoted scalar's type. Numbers follow serde_yaml's rules, since that's what
/// writes our YAML.
pub(super) fn plain(text: &str) -> Value {
    let scalar = match text {
        "" | "~" | "null" | "Null" | "NULL" => Scalar::Null,
        "true" | "True" | "TRUE" => Scalar::Bool(true),
        "false" | "False" | "FALSE" => Scalar::Bool(false),
        _ => parse_number(text).unwrap_or(Scalar::String),
    };
    Value::Scalar(scalar, text.to_string())
}

fn parse_number(text: &str) -> Option<Scalar> {
    let number: serde_yaml::Number = text.parse().ok()?;
    match (number.as_u64(), number.as_i64()) {
        (Some(unsigned), _) => Some(Scalar::Unsigned(unsigned)),
        (None, Some(signed)) => Some(Scalar::Signed(signed)),
        (None, None) => number.as_f64().map(Scalar::Float),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value as Json;

    use crate::parse;

    #[test]
    fn values_have_the_types_that_serde_yaml_gives_them() {
        let text = r#"
            numbers: [0x10, 0o17, 0b11, -0x10, +5, 007, 1_000, 1.10, 1e3, .5, "1", !!int "2", !!str 3]
            words: [true, False, yes, off, ~, Null, "null", "", 2027-03-01, 1:30]
            anchor: &a { b: [1] }
            alias: *a
            merged: { <<: *a }
            absent:
            folded: >-
              one
              two
        "#;
        let expected: Json = serde_yaml::from_str(text).unwrap();
        assert_eq!(parse::<Json>("a.yaml", text).unwrap().0, expected);
    }

    #[test]
    fn hostile_input_is_refused() {
        let level =
            |n: usize| format!("a{}: &a{} [{}]\n", n + 1, n + 1, format!("*a{n},").repeat(9));
        let laughs = format!("a0: &a0 x\n{}", (0..12).map(level).collect::<String>());
        let long = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a,".repeat(100_000));
        for (text, expected) in [
            (laughs, "repeat too many values"),
            (long, "repeat too many values"),
            ("&a [*a]".to_string(), "levels deep"),
            ("- ".repeat(10_000), "levels deep"),
            ("#".repeat(super::FILE_MAX + 1), "at most 1048576 bytes"),
            ("a: !x b".to_string(), "`!x` as a tag"),
        ] {
            let error = super::parse(&text).expect_err(expected);
            assert!(error.problem.message.contains(expected), "{error:?}");
        }
    }
}
