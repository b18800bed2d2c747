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
use super::limits::{Excess, Limits, Meter, SEE_LIMITS, Size, is_plan};
use super::syntax;
use super::tree::{Entry, Node, Scalar, Value};

/// The key whose value is merged into the map that has it (<https://yaml.org/type/merge.html>).
const MERGE: &str = "<<";

type YamlResult<T> = Result<T, Box<LocatedProblem>>;

/// A parsed document.
#[derive(Debug)]
pub(super) struct Parsed {
    pub root: Node,
    /// The size of the tree.
    pub size: Size,
    /// An error for each duplicate key. The tree has the first value.
    pub duplicates: Vec<LocatedProblem>,
}

/// Parses one YAML document.
///
/// Fails at the first syntax error, because the parser cannot continue after one.
pub(super) fn parse(text: &str) -> YamlResult<Parsed> {
    let limits = Limits::for_text(text);
    let mut meter = Meter::new(limits);
    let mut builder = Builder::new(text, limits);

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
            event => {
                meter.count(&event).map_err(|excess| too_large(span, &excess))?;
                builder.record(event, span)?;
            }
        }
    }

    if builder.events.is_empty() {
        let start = Span::empty(Marker::new(0, 1, 0));
        return fail(start, "the file is empty", "`splitbrain init` writes a first suite");
    }
    let mut next_event = 0;
    let root = builder.build_node(&mut next_event, 0)?;
    Ok(Parsed { root, size: meter.total(), duplicates: builder.duplicates })
}

fn too_large(span: Span, excess: &Excess) -> Box<LocatedProblem> {
    Box::new(LocatedProblem::new(span, excess.to_string(), SEE_LIMITS))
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
struct Builder<'t> {
    text: &'t str,
    lines: Vec<&'t str>,
    depth_max: usize,
    events: Vec<(Event<'t>, Span)>,
    /// Maps the parser's anchor ID to the index of that value's first event.
    anchors: HashMap<usize, usize>,
    duplicates: Vec<LocatedProblem>,
}

impl<'t> Builder<'t> {
    fn new(text: &'t str, limits: Limits) -> Builder<'t> {
        Builder {
            text,
            lines: text.lines().collect(),
            depth_max: limits.depth,
            events: Vec::new(),
            anchors: HashMap::new(),
            duplicates: Vec::new(),
        }
    }

    /// Stores an event for [`Builder::build_node`]. Fails for a value that needs quotes.
    fn record(&mut self, event: Event<'t>, span: Span) -> YamlResult<()> {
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
            return Err(syntax::explain(self.text, &error));
        }

        if let Event::Scalar(value, ScalarStyle::Plain, ..) = &event
            && let Some(line) = self.lines.get(span.end.line().wrapping_sub(1))
        {
            syntax::check_comment_after(value, span, line)?;
        }

        self.events.push((event, span));
        Ok(())
    }

    /// Builds one value from the parser's events. `next` is the index of its first event, and we
    /// advance it past its last event. `depth` counts the enclosing lists, maps and aliases.
    fn build_node(&mut self, next: &mut usize, depth: usize) -> YamlResult<Node> {
        let (event, span) = self.events[*next].clone();
        *next += 1;
        // The meter has seen the depth of the text, to which aliases add.
        if depth > self.depth_max {
            return Err(too_large(span, &Excess::Depth(self.depth_max)));
        }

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
        let mut merged = Vec::new();
        let mut first_spans = HashMap::new();
        while self.events[*next].0 != Event::MappingEnd {
            let is_merge = self.is_merge_key(*next);
            let entry = self.build_entry(next, depth)?;
            if let Some(&first) = first_spans.get(&entry.key) {
                self.duplicates.push(duplicate_key(&entry, first));
                continue;
            }

            first_spans.insert(entry.key.clone(), entry.key_span);
            if is_merge {
                merged = entries_to_merge(entry.value)?;
            } else {
                entries.push(entry);
            }
        }

        // The map's own keys take precedence, and then those that were merged first.
        for entry in merged {
            if first_spans.insert(entry.key.clone(), entry.key_span).is_none() {
                entries.push(entry);
            }
        }
        Ok(entries)
    }

    /// Returns whether the event at `index`, which is a key, is a merge key.
    fn is_merge_key(&self, index: usize) -> bool {
        let Event::Scalar(key, ScalarStyle::Plain, ..) = &self.events[index].0 else {
            return false;
        };
        // `write` leaves a field named `<<` without quotes, but it never writes an alias.
        let is_alias = matches!(self.events[index + 1].0, Event::Alias(_));
        key == MERGE && (is_alias || !is_plan(self.text))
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

/// Returns the entries in a merge key's value, which is a map or a list of maps.
fn entries_to_merge(value: Node) -> YamlResult<Vec<Entry>> {
    let maps = if let Value::List(items) = value.value { items } else { vec![value] };

    let mut entries = Vec::new();
    for map in maps {
        let Value::Map(own) = map.value else {
            let help =
                "write `<<: *NAME` or `<<: [*FIRST, *SECOND]`, where each name is a map's anchor";
            return fail(map.span, "only maps can be merged with `<<`", help);
        };
        entries.extend(own);
    }
    Ok(entries)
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
    let Ok(number) = text.parse::<serde_yaml::Number>() else {
        // serde_yaml has no type for an integer between 64 and 128 bits, but JSON does.
        return serde_json::from_str(text).ok().filter(|_| text.trim() == text).map(Scalar::Float);
    };
    match (number.as_u64(), number.as_i64()) {
        (Some(unsigned), _) => Some(Scalar::Unsigned(unsigned)),
        (None, Some(signed)) => Some(Scalar::Signed(signed)),
        (None, None) => number.as_f64().map(Scalar::Float),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use crate::{Limits, Size, parse};

    #[test]
    fn values_have_the_types_that_serde_yaml_gives_them() {
        let text = r#"
            numbers: [0x10, 0o17, 0b11, -0x10, +5, 007, 1_000, 1.10, 1e3, .5, "1", !!int "2", !!str 3]
            words: [true, False, yes, off, ~, Null, "null", "", 2027-03-01, 1:30]
            anchor: &a { b: [1] }
            alias: *a
            absent:
            folded: >-
              one
              two
        "#;
        let expected: Json = serde_yaml::from_str(text).unwrap();
        assert_eq!(parse::<Json>("a.yaml", text).unwrap().0, expected);
    }

    #[test]
    fn merged_keys_give_way_to_own_and_earlier_ones() {
        let text = "
            a: &a { x: 1, y: 1 }
            b: &b { <<: *a, y: 2, z: 2 }
            own-key-first: { x: 3, <<: *b }
            several: { <<: [{ z: 4 }, *b, *a] }
        ";
        let expected = json!({
            "a": { "x": 1, "y": 1 },
            "b": { "x": 1, "y": 2, "z": 2 },
            "own-key-first": { "x": 3, "y": 2, "z": 2 },
            "several": { "x": 1, "y": 2, "z": 4 },
        });
        assert_eq!(parse::<Json>("a.yaml", text).unwrap().0, expected);
    }

    #[test]
    fn a_field_named_like_a_merge_key_survives_in_a_plan() {
        let (body, _) = parse::<Json>("a.yaml", "'<<': { x: 1 }").unwrap();
        assert_eq!(body, json!({ "<<": { "x": 1 } }));

        let plan = super::write(&body, &["splitbrain 0.2.0, seed 1".to_string()]);
        assert_eq!(parse::<Json>("plan.yaml", &plan).unwrap().0, body);
    }

    #[test]
    fn only_a_comment_that_looks_like_arguments_is_refused() {
        for text in ["run: kv --color #fff", "run: kv --tag a #1 --name {node}"] {
            assert!(super::parse(text).unwrap_err().problem.message.contains("comment"), "{text}");
        }
        for text in ["run: kv --fast # or -v", "run: kv -a #-b", "nodes: 3 #odd", "a: b c #later"] {
            super::parse(text).expect(text);
        }
    }

    #[test]
    fn hostile_input_is_refused() {
        let level =
            |n: usize| format!("a{}: &a{} [{}]\n", n + 1, n + 1, format!("*a{n},").repeat(9));
        let laughs = format!("a0: &a0 x\n{}", (0..12).map(level).collect::<String>());
        let long = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a,".repeat(100));
        let link = |n: usize| format!("a{}: &a{} [*a{n}]\n", n + 1, n + 1);
        let chain = format!("a0: &a0 x\n{}", (0..100).map(link).collect::<String>());
        for (text, expected) in [
            (laughs, "more than 100,000 values"),
            (long, "more than 2 MiB"),
            (chain, "128 levels deep"),
            ("&a [*a]".to_string(), "inside the value"),
            ("- ".repeat(10_000), "128 levels deep"),
            ("- a\n".repeat(10_001), "more than 10,000 entries"),
            ("#".repeat(Limits::FILE.bytes + 1), "larger than 1 MiB"),
            ("```yaml\na: b\n```\n".to_string(), "code fence"),
            ("a: !x b".to_string(), "`!x` as a tag"),
            ("a: { <<: 1 }".to_string(), "only maps"),
        ] {
            let error = parse::<Json>("a.yaml", &text).expect_err(expected).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn the_size_in_a_plan_is_an_upper_bound() {
        for text in ["a\n", "\n", "'", "\u{1}", "é", "\u{2028}", "😀", " \n", "\"\t"] {
            let target = json!({ "files": { "a": text.repeat(500) }, "before": [text, 1, null] });
            let plan = super::write(&json!({ "tests": [{ "target": target }] }), &[]);
            assert!(plan.len() <= Size::in_plan(&target).bytes, "{text:?}");
        }
    }
}
