//! Represents a YAML document as a tree that remembers the position of every key and value.
//!
//! The tree is editable. After an error, we repair or remove the bad value and deserialize again,
//! so the user sees all errors at once. For example, `{ at:2s }` parses as the single key `at:2s`.
//! We report it, split it into the key `at` and the value `2s`, and carry on.

use saphyr_parser::Span;
use serde_json::Value as Json;

use super::{Step, yaml};

/// A value in a document.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// The node's contents.
    pub value: Value,
    /// The text to underline in an error.
    pub(super) span: Span,
    /// The keys that were removed from this map because their values were invalid.
    pub removed_keys: Vec<String>,
    /// Whether anything was removed from this value, at any depth.
    pub is_partial: bool,
    /// Whether [`Node::indent`] built this map.
    is_indented: bool,
}

/// The contents of a [`Node`].
#[derive(Clone, Debug)]
pub enum Value {
    /// A scalar and its source text. String fields use the text verbatim, so `1.10` doesn't become
    /// `1.1`.
    Scalar(Scalar, String),
    List(Vec<Node>),
    Map(Vec<Entry>),
}

/// A scalar's YAML type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scalar {
    Null,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    String,
}

/// A key/value pair in a map.
#[derive(Clone, Debug)]
pub struct Entry {
    pub key: String,
    pub(super) key_span: Span,
    pub value: Node,
}

/// A fix for an error, used when it's clear what the user meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Replaces the key or the scalar.
    Replace(String),
    /// Replaces both the key and its value, for example `at:2s` with `at: 2s`.
    Split(String, String),
    /// Wraps the value in a one-item list.
    WrapInList,
}

impl Default for Value {
    fn default() -> Value {
        Value::Scalar(Scalar::Null, String::new())
    }
}

impl Entry {
    fn from_json((key, value): (&String, &Json)) -> Entry {
        Entry { key: key.clone(), key_span: Span::default(), value: Node::from(value) }
    }
}

impl From<&Json> for Node {
    fn from(json: &Json) -> Node {
        let value = match json {
            Json::String(text) => Value::Scalar(Scalar::String, text.clone()),
            Json::Array(items) => Value::List(items.iter().map(Node::from).collect()),
            Json::Object(entries) => Value::Map(entries.iter().map(Entry::from_json).collect()),
            scalar => yaml::plain(&scalar.to_string()),
        };
        Node::new(value, Span::default())
    }
}

impl Node {
    pub(super) fn new(value: Value, span: Span) -> Node {
        Node { value, span, ..Node::default() }
    }

    /// Returns a scalar's source text, which is empty if the key has no value.
    pub fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar(_, text) => Some(text),
            _ => None,
        }
    }

    /// Returns whether the value is a number or a boolean.
    pub fn is_typed_scalar(&self) -> bool {
        !matches!(
            self.value,
            Value::Scalar(Scalar::Null | Scalar::String, _) | Value::List(_) | Value::Map(_)
        )
    }

    /// If the value is a string, returns what it would be without quotes.
    pub(super) fn unquoted(&self) -> Option<Node> {
        let Value::Scalar(Scalar::String, text) = &self.value else { return None };
        Some(Node::new(yaml::plain(text), self.span))
    }

    /// Returns a list's items, or an empty slice for other values.
    pub fn items(&self) -> &[Node] {
        match &self.value {
            Value::List(items) => items,
            _ => &[],
        }
    }

    /// Returns a map's entries, or an empty slice for other values.
    pub fn entries(&self) -> &[Entry] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    /// Finds a key or its old spelling, so that an error about `at-most` also points at `at_most`.
    fn entry(&self, key: &str) -> Option<&Entry> {
        let find = |key: &str| self.entries().iter().find(|entry| entry.key == key);
        find(key).or_else(|| find(&key.replace('-', "_")))
    }

    /// Returns the value under `key`.
    pub fn get(&self, key: &str) -> Option<&Node> {
        self.entry(key).map(|entry| &entry.value)
    }

    /// Returns the value at `path`, or its nearest existing ancestor.
    pub fn follow(&self, path: &[Step]) -> &Node {
        let child = match (&self.value, path.first()) {
            (Value::List(items), Some(Step::Index(index))) => items.get(*index),
            (_, Some(Step::Key(key) | Step::Name(key))) => self.get(key),
            _ => None,
        };
        child.map_or(self, |child| child.follow(&path[1..]))
    }

    /// Returns the position of the key or value at `path`.
    pub(super) fn span_of(&self, path: &[Step]) -> Span {
        let key = match path {
            [parent @ .., Step::Name(key)] => self.follow(parent).entry(key),
            _ => None,
        };
        key.map_or(self.follow(path).span, |entry| entry.key_span)
    }

    /// Returns only the parts of `value` that appear in this tree, dropping fields that were filled
    /// in from defaults. `value` must have been read from this tree.
    pub fn written_in(&self, value: &Json) -> Json {
        match &self.value {
            Value::Scalar(Scalar::Null, _) => Json::Null,
            // A map written in its short form.
            Value::Scalar(_, text) if value.is_object() => Json::from(text.as_str()),
            Value::Map(entries) => {
                let part =
                    |entry: &Entry| (entry.key.clone(), entry.value.written_in(&value[&entry.key]));
                Json::Object(entries.iter().map(part).collect())
            }
            _ => value.clone(),
        }
    }

    fn follow_mut(&mut self, path: &[Step]) -> Option<&mut Node> {
        let Some((step, rest)) = path.split_first() else { return Some(self) };
        let child = match (&mut self.value, step) {
            (Value::List(items), Step::Index(index)) => items.get_mut(*index),
            (Value::Map(entries), Step::Key(key) | Step::Name(key)) => {
                entries.iter_mut().find(|entry| entry.key == *key).map(|entry| &mut entry.value)
            }
            _ => None,
        };
        child?.follow_mut(rest)
    }

    /// Applies a repair to the key or value at `path`.
    pub(super) fn repair(&mut self, path: &[Step], repair: Repair) {
        let Some(node) = self.follow_mut(path) else { return };
        match (repair, path.last()) {
            (Repair::Replace(key), Some(Step::Name(_))) => self.rename_key(path, key),
            (Repair::Replace(value), _) => node.value = yaml::plain(&value),
            (Repair::Split(key, value), _) => {
                node.value = yaml::plain(&value);
                self.rename_key(path, key);
            }
            (Repair::WrapInList, _) => node.value = Value::List(vec![node.clone()]),
        }
    }

    /// Replaces the key at `path`. Does nothing if the path leads to a value.
    fn rename_key(&mut self, path: &[Step], new_key: String) {
        if let [parent @ .., Step::Name(key)] = path
            && let Some(Node { value: Value::Map(entries), .. }) = self.follow_mut(parent)
            && let Some(entry) = entries.iter_mut().find(|entry| entry.key == *key)
        {
            entry.key = new_key;
        }
    }

    /// Removes the item or entry at `path`, and marks all its ancestors as partial.
    pub(super) fn remove(&mut self, path: &[Step]) {
        self.is_partial = true;
        match (&mut self.value, path) {
            (Value::List(items), [Step::Index(index)]) if *index < items.len() => {
                items.remove(*index);
            }
            (Value::Map(entries), [step @ (Step::Key(key) | Step::Name(key))]) => {
                entries.retain(|entry| entry.key != *key);
                if matches!(step, Step::Key(_)) {
                    self.removed_keys.push(key.clone());
                }
            }
            (_, [_, rest @ ..]) if !rest.is_empty() => {
                if let Some(child) = self.follow_mut(&path[..1]) {
                    child.remove(rest);
                }
            }
            _ => {}
        }
    }

    /// Moves the entry after `parent` in the map at `path` into `parent`'s value, as if the user
    /// had indented it. This only happens if `parent` was written without a value and the entry is
    /// directly below it. Returns whether the entry moved.
    pub(super) fn indent(&mut self, path: &[Step], parent: usize) -> bool {
        let Some(Node { value: Value::Map(entries), .. }) = self.follow_mut(path) else {
            return false;
        };

        let Some([upper, lower]) = entries.get(parent..parent + 2) else { return false };
        let is_open = upper.value.text() == Some("") || upper.value.is_indented;
        if !is_open || upper.key_span.start.col() != lower.key_span.start.col() {
            return false;
        }

        let lower = entries.remove(parent + 1);
        let upper = &mut entries[parent].value;
        upper.is_indented = true;
        match &mut upper.value {
            Value::Map(entries) => entries.push(lower),
            value => *value = Value::Map(vec![lower]),
        }
        true
    }
}
