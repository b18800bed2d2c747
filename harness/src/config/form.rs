//! The form of a suite: every mistake in it, not only the first.
//!
//! A type stops at the first mistake. So the suite is read from a [`tree`](super::tree) until it can
//! be read: each mistake is noted and mended in the tree, with what was meant where that is clear,
//! else by leaving it out. `advice` says what to do about each.

use std::fmt::{self, Display};

use serde::de::value::StrDeserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, MapAccess, SeqAccess, Unexpected, Visitor};
use serde::{Deserializer, de, forward_to_deserialize_any};
use serde_json::Value as Json;

use super::tree::{Entry, Nested, Node, Place, Scalar, Value};
use super::{Problem, Step};
use crate::suite::advice::{self, Advice};

/// More mistakes than a person mends before reading them again.
const MISTAKES_MAX: usize = 50;

/// A mistake of form.
pub(crate) struct Mistake {
    /// What is said of it.
    pub advice: Advice,
    /// Where it is.
    pub at: Place,
    /// Where the same stood before.
    pub before: Option<Place>,
}

impl Mistake {
    /// What makes no sense in a suite that was read from a tree.
    pub(crate) fn found(finding: Problem, tree: &Node) -> Mistake {
        let Problem { path, message, label, help } = finding;
        let help = help.unwrap_or_default();
        Mistake {
            advice: Advice { message, label, help, meant: None },
            at: tree.place(&path),
            before: None,
        }
    }
}

/// Reads a value. What is left of the tree afterwards is what the value was read from; there is no
/// value where too little is left.
pub(crate) fn read<T: DeserializeOwned>(tree: &mut Node) -> (Option<T>, Vec<Mistake>) {
    let mut mistakes: Vec<Mistake> = Vec::new();
    while mistakes.len() < MISTAKES_MAX {
        let Error { message, mut path } = match T::deserialize(&*tree) {
            Ok(value) => return (Some(value), mistakes),
            Err(error) => error,
        };
        path.reverse();
        if let Some(nested) = tree.nest(&path) {
            let Nested { key, at, above, is_first } = nested;
            let advice = Advice {
                message: format!("`{key}` stands beside `{above}`, not in it"),
                help: format!("indent what belongs to `{above}` further than `{above}` itself"),
                ..Advice::default()
            };
            mistakes.extend(is_first.then_some(Mistake { advice, at, before: None }));
            continue;
        }
        let at = tree.place(&path);
        let map = tree.follow(&path);
        // What is missing because it was taken out is no second mistake, nor is what that leaves.
        let missing = message.strip_prefix("missing field `");
        let is_left = match missing.and_then(|it| it.split('`').next()) {
            Some(key) => map.lost.iter().any(|lost| lost == key),
            None => map.is_partial,
        };
        let is_known = is_left || mistakes.iter().any(|known| known.at == at);
        let advice = advice::on(&message, &path, tree);
        match &advice.meant {
            Some(meant) if !is_known => tree.replace(&path, meant),
            _ if path.is_empty() => {
                mistakes.extend((!is_known).then_some(Mistake { advice, at, before: None }));
                break;
            }
            _ => tree.remove(&path),
        }
        mistakes.extend((!is_known).then_some(Mistake { advice, at, before: None }));
    }
    (None, mistakes)
}

/// Reads from JSON what suites have, as from YAML. With a second way for each of its types the program would
/// be larger.
///
/// # Errors
///
/// What is wrong with it.
pub fn from_json<T: DeserializeOwned>(json: &Json) -> Result<T, String> {
    T::deserialize(&Node::from(json)).map_err(|error| error.message)
}

/// The first thing that is wrong with a value, and the way to it.
pub(crate) fn error_of<T: DeserializeOwned>(tree: &Node) -> Option<(String, Vec<Step>)> {
    let Error { message, mut path } = T::deserialize(tree).err()?;
    path.reverse();
    Some((message, path))
}

/// Why a value cannot be read.
#[derive(Debug)]
pub(crate) struct Error {
    message: String,
    /// The way to it, the last step first.
    path: Vec<Step>,
}

impl Error {
    fn below(mut self, step: Step) -> Error {
        self.path.push(step);
        self
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl de::Error for Error {
    fn custom<T: Display>(message: T) -> Error {
        Error { message: message.to_string(), path: Vec::new() }
    }
}

impl Node {
    /// Whether nothing is written where a value could be.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(&self.value, Value::Scalar(Scalar::Null, text) if text.is_empty())
    }

    fn unexpected<T>(&self, expected: &dyn de::Expected) -> Result<T, Error> {
        let got = match &self.value {
            Value::Scalar(_, text) => Unexpected::Str(text),
            Value::List(_) => Unexpected::Seq,
            Value::Map(_) => Unexpected::Map,
        };
        Err(de::Error::invalid_type(got, expected))
    }
}

impl<'de> Deserializer<'de> for &Node {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.value {
            Value::Scalar(scalar, text) => match *scalar {
                Scalar::Null => visitor.visit_unit(),
                Scalar::Bool(value) => visitor.visit_bool(value),
                Scalar::Unsigned(value) => visitor.visit_u64(value),
                Scalar::Signed(value) => visitor.visit_i64(value),
                Scalar::Float(value) => visitor.visit_f64(value),
                Scalar::Text => visitor.visit_str(text),
            },
            Value::List(items) => visitor.visit_seq(Items { items, next: 0 }),
            Value::Map(entries) => visitor.visit_map(Entries { entries, next: 0 }),
        }
    }

    /// Text is every scalar, as it is written.
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.value {
            Value::Scalar(_, text) => visitor.visit_str(text),
            _ => self.unexpected(&visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.value {
            Value::Scalar(Scalar::Null, _) => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.value {
            Value::List(items) => visitor.visit_seq(Items { items, next: 0 }),
            Value::Scalar(Scalar::Null, _) => visitor.visit_seq(Items { items: &[], next: 0 }),
            _ => self.unexpected(&visitor),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.value {
            Value::Map(entries) => visitor.visit_map(Entries { entries, next: 0 }),
            Value::Scalar(Scalar::Null, _) => visitor.visit_map(Entries { entries: &[], next: 0 }),
            _ => self.unexpected(&visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_map(visitor)
    }

    /// A word. Those with parameters are read by `tagged`.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match &self.value {
            Value::Scalar(_, word) => visitor.visit_enum(StrDeserializer::new(word)),
            _ => self.unexpected(&"one word"),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char bytes byte_buf unit unit_struct
        tuple tuple_struct ignored_any
    }
}

struct Items<'t> {
    items: &'t [Node],
    next: usize,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let Some(item) = self.items.get(self.next) else { return Ok(None) };
        self.next += 1;
        let index = self.next - 1;
        seed.deserialize(item).map(Some).map_err(|error| error.below(Step::Index(index)))
    }
}

struct Entries<'t> {
    entries: &'t [Entry],
    next: usize,
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        let Some(Entry { key, .. }) = self.entries.get(self.next) else { return Ok(None) };
        self.next += 1;
        let read = seed.deserialize(StrDeserializer::<Error>::new(key));
        read.map(Some).map_err(|error| error.below(Step::Name(key.clone())))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let Entry { key, value, .. } = &self.entries[self.next - 1];
        seed.deserialize(value).map_err(|error| error.below(Step::Key(key.clone())))
    }
}
