//! A YAML document as a tree with the place of every value, so that a suite can be read from it
//! again after each mistake. `yaml` builds it, `form` reads from it.
//!
//! serde does not say where a value stands, but serde_yaml puts line and column on every error. So
//! each scalar is read by a visitor that keeps it and fails on purpose. The reader then stands behind
//! the scalar and goes on.

use std::cell::Cell;
use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value as Json;
use splitbrain_workloads::workload::WORKLOADS;

use super::Step;
use crate::suite::advice::is_fault;
use crate::suite::limits;

/// Line and column, both from one; columns count characters.
pub(crate) type Place = (usize, usize);

/// A value and what was done to it.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    /// Where it begins.
    pub at: Place,
    pub value: Value,
    /// The keys that were taken out of this map because their values are wrong.
    pub lost: Vec<String>,
    /// Whether anything was taken out of it, at whatever depth.
    pub is_partial: bool,
    /// Whether it was put together from keys that stood beside it.
    is_nested: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    /// What YAML takes a scalar for, and its text.
    Scalar(Scalar, String),
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scalar {
    Null,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text,
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub key: String,
    /// Where the key begins.
    pub at: Place,
    pub value: Node,
}

/// A key that its map already has: the key, where it is, and where it was before.
pub(crate) type Repeated = (String, Place, Place);

/// What an item of a list begins with.
pub(crate) const ITEM: &str = "- ";

/// The same value as JSON has it, without places.
impl From<&Json> for Node {
    fn from(json: &Json) -> Node {
        let scalar = |scalar, text: &dyn ToString| Value::Scalar(scalar, text.to_string());
        let value = match json {
            Json::Null => scalar(Scalar::Null, &"null"),
            Json::Bool(value) => scalar(Scalar::Bool(*value), value),
            Json::Number(number) => {
                let signed = || number.as_i64().map(Scalar::Signed);
                let float = || Scalar::Float(number.as_f64().unwrap_or_default());
                let whole = number.as_u64().map(Scalar::Unsigned).or_else(signed);
                scalar(whole.unwrap_or_else(float), number)
            }
            Json::String(text) => scalar(Scalar::Text, text),
            Json::Array(items) => Value::List(items.iter().map(Node::from).collect()),
            Json::Object(entries) => {
                let entry = |(key, value): (&String, &Json)| Entry {
                    key: key.clone(),
                    at: (1, 1),
                    value: Node::from(value),
                };
                Value::Map(entries.iter().map(entry).collect())
            }
        };
        Node::new((1, 1), value)
    }
}

impl Node {
    pub(crate) fn new(at: Place, value: Value) -> Node {
        Node { at, value, lost: Vec::new(), is_partial: false, is_nested: false }
    }

    /// The parts of a value that are written in this tree, from which it was read. The value has the
    /// types, such as text for the version `1.10`, and the tree knows which keys are only defaults.
    pub(crate) fn written_in(&self, value: &Json) -> Json {
        match &self.value {
            Value::Scalar(Scalar::Null, _) => Json::Null,
            // The short form of a map.
            Value::Scalar(_, text) if value.is_object() => Json::from(text.as_str()),
            Value::Map(entries) => {
                let part =
                    |entry: &Entry| (entry.key.clone(), entry.value.written_in(&value[&entry.key]));
                Json::Object(entries.iter().map(part).collect())
            }
            _ => value.clone(),
        }
    }

    /// What a step leads to.
    pub(crate) fn child(&self, step: &Step) -> Option<&Node> {
        match (&self.value, step) {
            (Value::List(items), Step::Index(index)) => items.get(*index),
            (Value::Map(entries), Step::Key(key) | Step::Name(key)) => {
                entries.iter().find(|entry| entry.key == *key).map(|entry| &entry.value)
            }
            _ => None,
        }
    }

    /// What a path leads to; the last value reached where the document ends before the path does.
    pub(crate) fn follow(&self, path: &[Step]) -> &Node {
        match path.split_first().and_then(|(step, rest)| Some((self.child(step)?, rest))) {
            Some((child, rest)) => child.follow(rest),
            None => self,
        }
    }

    /// Where a path leads to.
    pub(crate) fn place(&self, path: &[Step]) -> Place {
        let Some((last, way)) = path.split_last() else { return self.at };
        match (&self.follow(way).value, last) {
            (Value::Map(entries), Step::Name(name)) => {
                let named = entries.iter().find(|entry| entry.key == *name);
                named.map_or(self.follow(way).at, |entry| entry.at)
            }
            _ => self.follow(path).at,
        }
    }

    /// Whether nothing was taken out of what a finding rests on, so that it holds.
    ///
    /// What is said of a fault rests on the fault, and on what its run and the suite say of load and
    /// target. What is said of gates and the like rests on all faults of the run.
    pub(crate) fn is_whole_around(&self, path: &[Step]) -> bool {
        let is_whole = |node: &Node, key: &str| {
            node.child(&Step::Key(key.to_string())).is_none_or(|child| !child.is_partial)
        };
        let [_, Step::Index(_), rest @ ..] = path else { return !self.follow(path).is_partial };
        let run = self.follow(&path[..2]);
        let own = match rest {
            [Step::Key(faults), Step::Index(_), ..] if faults == "faults" => {
                self.follow(&path[..4])
            }
            [Step::Key(_), ..] if is_whole(run, "faults") => self.follow(&path[..3]),
            _ => run,
        };
        // Nothing else depends on these keys.
        let is_alone = |key: &String| ["clients", "rate", "seed"].contains(&key.as_str());
        let is_known = self.lost.iter().chain(&run.lost).all(is_alone);
        is_known && is_whole(self, "target") && is_whole(self, "defaults") && !own.is_partial
    }

    fn follow_mut(&mut self, path: &[Step]) -> Option<&mut Node> {
        let Some((step, rest)) = path.split_first() else { return Some(self) };
        let child = match (&mut self.value, step) {
            (Value::List(items), Step::Index(index)) => items.get_mut(*index),
            (Value::Map(entries), Step::Key(key)) => {
                entries.iter_mut().find(|entry| entry.key == *key).map(|entry| &mut entry.value)
            }
            _ => None,
        };
        child?.follow_mut(rest)
    }

    /// Writes what was meant where a path leads to: another key, a key and its value, another word,
    /// or an [`ITEM`] in front.
    pub(crate) fn replace(&mut self, path: &[Step], meant: &str) {
        let scalar = |text: &str| {
            let number = text.parse().map(Scalar::Unsigned);
            Value::Scalar(number.unwrap_or(Scalar::Text), text.to_string())
        };
        let Some((Step::Name(key), way)) = path.split_last() else {
            let Some(node) = self.follow_mut(path) else { return };
            node.value = match meant {
                ITEM => Value::List(vec![node.clone()]),
                word => scalar(word),
            };
            return;
        };
        let Some(Node { value: Value::Map(entries), .. }) = self.follow_mut(way) else { return };
        let Some(entry) = entries.iter_mut().find(|entry| entry.key == *key) else { return };
        let (key, value) = meant.split_once(": ").unwrap_or((meant, ""));
        entry.key = key.to_string();
        if !value.is_empty() {
            entry.value.value = scalar(value);
        }
    }

    /// Takes out what a path leads to, with its key.
    pub(crate) fn remove(&mut self, path: &[Step]) {
        for length in 0..path.len() {
            self.follow_mut(&path[..length]).into_iter().for_each(|node| node.is_partial = true);
        }
        let Some((last, way)) = path.split_last() else { return };
        let Some(node) = self.follow_mut(way) else { return };
        match (&mut node.value, last) {
            (Value::List(items), Step::Index(index)) if *index < items.len() => {
                items.remove(*index);
            }
            (Value::Map(entries), Step::Key(key) | Step::Name(key)) => {
                entries.retain(|entry| entry.key != *key);
                if let Step::Key(key) = last {
                    node.lost.push(key.clone());
                }
            }
            _ => {}
        }
    }

    /// Puts a key that is not indented far enough into the one above it, which is empty but for
    /// others that were put there. The path leads to either of them.
    pub(crate) fn nest(&mut self, path: &[Step]) -> Option<Nested> {
        let (last, way) = path.split_last()?;
        let Node { value: Value::Map(entries), .. } = self.follow_mut(way)? else { return None };
        let position = |key: &str| entries.iter().position(|entry| entry.key == *key);
        let above = match last {
            Step::Key(key) => position(key)?,
            Step::Name(key) => position(key)?.checked_sub(1)?,
            _ => return None,
        };
        let [upper, lower] = entries.get(above..above + 2)? else { return None };
        // What stands behind an empty key may be right there, but not behind these.
        let belongs = match last {
            Step::Key(key) if key == "workload" => WORKLOADS.iter().any(|(it, _)| *it == lower.key),
            Step::Key(key) => is_fault(key),
            _ => true,
        };
        let is_first = upper.value.is_empty();
        let is_open = is_first || upper.value.is_nested;
        if !belongs || !is_open || upper.at.1 != lower.at.1 || upper.at.0 >= lower.at.0 {
            return None;
        }
        let lower = entries.remove(above + 1);
        let nested = Nested {
            key: lower.key.clone(),
            at: lower.at,
            above: entries[above].key.clone(),
            is_first,
        };
        let upper = &mut entries[above].value;
        upper.is_nested = true;
        match &mut upper.value {
            Value::Map(entries) => entries.push(lower),
            value => *value = Value::Map(vec![lower]),
        }
        Some(nested)
    }
}

/// A key that was put into the one above it.
pub(crate) struct Nested {
    pub key: String,
    pub at: Place,
    pub above: String,
    /// Whether it is the first one there.
    pub is_first: bool,
}

/// What builds a tree.
pub(crate) struct Builder<'t> {
    lines: Vec<&'t str>,
    /// How many values there are. Aliases can make many of a short text.
    count: Cell<usize>,
    /// Where the last scalar begins.
    last: Cell<Place>,
    /// Keys that were given twice.
    repeated: Cell<Vec<Repeated>>,
}

impl<'t> Builder<'t> {
    /// The tree of a text, from its reader, and the keys that were given twice. The first of them
    /// counts.
    pub(crate) fn build<'de, D: Deserializer<'de>>(
        text: &'t str,
        reader: D,
    ) -> Result<(Node, Vec<Repeated>), D::Error> {
        let builder = Builder {
            lines: text.lines().collect(),
            count: Cell::new(0),
            last: Cell::new((1, 1)),
            repeated: Cell::default(),
        };
        let root = builder.node(|seed| seed.deserialize(reader).map(Some))?;
        let root = root.ok_or_else(|| D::Error::custom("there is no value"))?;
        Ok((root, builder.repeated.take()))
    }

    /// The next value, if there is one.
    fn node<E: Error>(
        &self,
        read: impl FnOnce(Reading<'_, 't>) -> Result<Option<Node>, E>,
    ) -> Result<Option<Node>, E> {
        self.count.set(self.count.get() + 1);
        if self.count.get() > limits::FILE_MAX {
            return Err(E::custom("the aliases in this file repeat too many values"));
        }
        let mut scalar = None;
        match read(Reading { builder: self, scalar: &mut scalar }) {
            Err(error) => match scalar {
                Some((scalar, text)) => Ok(Some(self.scalar(scalar, text, &error.to_string()))),
                None => Err(error),
            },
            found => found,
        }
    }

    fn scalar(&self, scalar: Scalar, text: Option<String>, error: &str) -> Node {
        // The first place of a file is not told.
        let numbers = error.rsplit_once(" at line ").and_then(|(_, place)| {
            let (line, column) = place.split_once(" column ")?;
            Some((line.parse().ok()?, column.parse().ok()?))
        });
        let at = numbers.unwrap_or((1, 1));
        self.last.set(at);
        let text = text.unwrap_or_else(|| self.written(scalar, at));
        Node::new(at, Value::Scalar(scalar, text))
    }

    /// How a number or another word of YAML is written: `1.10` is no `1.1` where text is wanted.
    fn written(&self, scalar: Scalar, (line, column): Place) -> String {
        let line = self.lines.get(line - 1).copied().unwrap_or("");
        let rest = line.char_indices().nth(column - 1).map_or("", |(at, _)| &line[at..]);
        let mut words = rest.split([' ', '\t', ',', '}', ']']);
        let word = words.find(|it| !it.is_empty() && !it.starts_with(['&', '!'])).unwrap_or("");
        let word = word.trim_end_matches(':').trim_matches(['"', '\'']);
        match scalar {
            Scalar::Null if !["~", "null", "Null", "NULL"].contains(&word) => String::new(),
            _ => word.to_string(),
        }
    }

    /// Where a list or a map begins, by the first thing in it.
    fn beginning(&self, first: Option<Place>, opening: [char; 2]) -> Place {
        let Some((mut line, column)) = first else {
            let (line, column) = self.last.get();
            let after = self.lines.get(line - 1).map_or("", |text| text).chars().enumerate();
            let found = after.skip(column - 1).find(|(_, c)| *c == opening[0]);
            return (line, found.map_or(column, |(at, _)| at + 1));
        };
        let mut before: Vec<char> =
            self.lines.get(line - 1).map_or("", |text| text).chars().take(column - 1).collect();
        loop {
            match before.iter().rposition(|c| !c.is_whitespace()) {
                Some(at) if opening.contains(&before[at]) => return (line, at + 1),
                None if line > 1 => {
                    line -= 1;
                    before = self.lines[line - 1].chars().collect();
                }
                _ => return first.unwrap_or((1, 1)),
            }
        }
    }
}

/// Reads one value.
struct Reading<'p, 't> {
    builder: &'p Builder<'t>,
    /// What was read when it fails on purpose; the text only where it is not as it is written.
    scalar: &'p mut Option<(Scalar, Option<String>)>,
}

impl Reading<'_, '_> {
    fn keep<E: Error>(self, scalar: Scalar, text: Option<&str>) -> Result<Node, E> {
        *self.scalar = Some((scalar, text.map(str::to_string)));
        Err(E::custom("a scalar"))
    }
}

impl<'de> DeserializeSeed<'de> for Reading<'_, '_> {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reading<'_, '_> {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map, a list or a scalar")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Node, E> {
        self.keep(Scalar::Bool(value), None)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Node, E> {
        self.keep(Scalar::Signed(value), None)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Node, E> {
        self.keep(Scalar::Unsigned(value), None)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Node, E> {
        self.keep(Scalar::Float(value), None)
    }

    fn visit_unit<E: Error>(self) -> Result<Node, E> {
        self.keep(Scalar::Null, None)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Node, E> {
        self.keep(Scalar::Text, Some(text))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Node, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = self.builder.node(|seed| seq.next_element_seed(seed))? {
            items.push(item);
        }
        let at = self.builder.beginning(items.first().map(|item: &Node| item.at), ['[', '-']);
        Ok(Node::new(at, Value::List(items)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node, A::Error> {
        let mut entries: Vec<Entry> = Vec::new();
        while let Some(Node { at, value: key, .. }) =
            self.builder.node(|seed| map.next_key_seed(seed))?
        {
            let Value::Scalar(_, key) = key else {
                return Err(A::Error::custom("a map cannot be a key"));
            };
            let value = self.builder.node(|seed| map.next_value_seed(seed).map(Some))?;
            let value = value.ok_or_else(|| A::Error::custom("there is no value"))?;
            match entries.iter().find(|entry| entry.key == key) {
                Some(first) => {
                    let mut repeated = self.builder.repeated.take();
                    repeated.push((key, at, first.at));
                    self.builder.repeated.set(repeated);
                }
                None => entries.push(Entry { key, at, value }),
            }
        }
        let at = self.builder.beginning(entries.first().map(|entry| entry.at), ['{', '{']);
        Ok(Node::new(at, Value::Map(entries)))
    }
}
