//! A serde deserializer for our YAML tree. Its errors are typed, and carry the path to the bad
//! value.
//!
//! Besides the usual forms, it supports two that suites need:
//!
//! - An enum is a bare word or a single-key map: `set`, or `register: { keys: 8 }`. With a bare
//!   word, every parameter gets its default.
//! - A tuple of structs `(A, B, ...)` is read from one map that holds all their keys. For example,
//!   given `{ x: 1, y: 2 }`, `A` takes its field `x` and `B` gets the remaining `y`. Unlike
//!   `#[serde(flatten)]`, this preserves error paths and lets the last struct reject unknown keys.
//!   A non-struct element sees the whole value and takes no keys, unless it comes last.

use std::cell::RefCell;
use std::fmt::{self, Display};

use serde::de::value::StrDeserializer;
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, EnumAccess, MapAccess, SeqAccess, Unexpected,
    VariantAccess, Visitor,
};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::Value as Json;
use splitbrain_record::InvalidValue;

use super::tree::{Entry, Node, Scalar, Value};
use super::{Path, Step};

/// Reads a value from JSON using the same rules as for YAML. This saves us from compiling a second
/// deserializer for every type.
pub fn from_json<T: DeserializeOwned>(json: &Json) -> Result<T, Error> {
    from_tree(&Node::from(json))
}

pub(super) fn from_tree<T: DeserializeOwned>(node: &Node) -> Result<T, Error> {
    T::deserialize(Reader::new(node))
}

/// Why a value couldn't be read, and where it is.
#[derive(Debug, thiserror::Error)]
#[error("{kind}")]
pub struct Error {
    /// What is wrong.
    pub kind: ErrorKind,
    /// Where the value is.
    pub path: Path,
}

/// The kind of `Error`.
#[derive(Debug, thiserror::Error)]
pub enum ErrorKind {
    /// An unknown key, and the keys that the map accepts.
    #[error("unknown key `{0}`, {expected}", expected = super::suggest::one_near(.0, .1))]
    UnknownKey(String, Vec<&'static str>),
    /// An unknown variant name, and the names that the enum accepts.
    #[error("unknown value `{0}`, {expected}", expected = super::suggest::one_near(.0, .1))]
    UnknownVariant(String, Vec<&'static str>),
    /// A required key is missing.
    #[error("missing key `{0}`")]
    MissingKey(&'static str),
    /// An extra key in a map that must have exactly one.
    #[error("this map has a second key, `{0}`")]
    SecondKey(String),
    /// A variant that needs a value was written as a bare word.
    #[error("`{0}` needs a value")]
    MissingValue(String),
    /// The value has the wrong type. Holds the type that we expected.
    #[error("expected {0}")]
    WrongType(Expected),
    /// A type's parser rejected the text, such as a malformed time. Holds what it expected.
    #[error("expected {}, got `{}`", .0.expected, .0.got)]
    Unparsable(InvalidValue),
    /// Any other error from a type's own code. Serde gives us only its message.
    #[error("{0}")]
    Invalid(String),
}

/// The type of value that a field needs.
#[derive(Debug, PartialEq, Eq)]
pub enum Expected {
    /// `true` or `false`.
    Bool,
    /// A whole number.
    Integer,
    /// Any single value.
    Scalar,
    /// A sequence.
    List,
    /// A mapping.
    Map,
    /// Any other type, as described by its `Visitor::expecting`.
    Other(String),
}

impl Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Expected::Bool => "`true` or `false`",
            Expected::Integer => "a whole number",
            Expected::Scalar => "a single value",
            Expected::List => "a list",
            Expected::Map => "a map",
            Expected::Other(description) => description,
        })
    }
}

impl Error {
    /// Prepends a step to the path.
    fn under(mut self, step: Option<Step>) -> Error {
        self.path.0.splice(..0, step);
        self
    }
}

impl From<ErrorKind> for Error {
    fn from(kind: ErrorKind) -> Error {
        Error { kind, path: Path::root() }
    }
}

impl From<Expected> for Error {
    fn from(expected: Expected) -> Error {
        ErrorKind::WrongType(expected).into()
    }
}

impl de::Error for Error {
    fn custom<T: Display>(message: T) -> Error {
        ErrorKind::Invalid(message.to_string()).into()
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn de::Expected) -> Error {
        Expected::Other(expected.to_string()).into()
    }

    fn invalid_value(got: Unexpected<'_>, expected: &dyn de::Expected) -> Error {
        match got {
            Unexpected::Str(text) => {
                ErrorKind::Unparsable(InvalidValue::new(expected, text)).into()
            }
            _ => Error::invalid_type(got, expected),
        }
    }

    fn unknown_variant(name: &str, expected: &'static [&'static str]) -> Error {
        ErrorKind::UnknownVariant(name.to_string(), expected.to_vec()).into()
    }

    fn unknown_field(key: &str, expected: &'static [&'static str]) -> Error {
        ErrorKind::UnknownKey(key.to_string(), expected.to_vec()).into()
    }

    fn missing_field(key: &'static str) -> Error {
        ErrorKind::MissingKey(key).into()
    }
}

/// Deserializes one tree node.
#[derive(Clone, Copy)]
struct Reader<'t> {
    node: &'t Node,
    keys: KeySubset<'t>,
}

/// Which of a map's keys a struct gets to see.
#[derive(Clone, Copy)]
enum KeySubset<'t> {
    All,
    /// For any tuple element except the last. If the element is a struct, it records its field
    /// names here.
    OwnFields(&'t RefCell<Vec<&'static str>>),
    /// Only these keys.
    Only(&'static [&'static str]),
    /// All keys except the listed ones. Used for the last tuple element.
    Except(&'t [&'static str]),
}

impl KeySubset<'_> {
    fn contains(self, key: &str) -> bool {
        match self {
            KeySubset::All | KeySubset::OwnFields(_) => true,
            KeySubset::Only(fields) => fields.contains(&key),
            KeySubset::Except(taken) => !taken.contains(&key),
        }
    }
}

impl<'t> Reader<'t> {
    fn new(node: &'t Node) -> Reader<'t> {
        Reader { node, keys: KeySubset::All }
    }

    /// Returns the entries to read. A key without a value counts as an empty map.
    fn entries(self) -> Option<Entries<'t>> {
        if !matches!(self.node.value, Value::Map(_) | Value::Scalar(Scalar::Null, _)) {
            return None;
        }

        let all = self.node.entries().iter();
        let selected: Vec<&Entry> = all.filter(|entry| self.keys.contains(&entry.key)).collect();
        Some(Entries { rest: selected.into_iter(), current: None, step: None })
    }
}

/// Implements the methods that read a number or a boolean. Nothing else could be meant there, so we
/// accept one in quotes too. On failure, they report the expected type.
macro_rules! deserialize_scalars {
    ($expected:expr => $($method:ident)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let unquoted = self.node.unquoted();
            let reader = Reader::new(unquoted.as_ref().unwrap_or(self.node));
            reader.deserialize_any(visitor).map_err(|_| $expected.into())
        }
    )+};
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.node.value {
            Value::Scalar(Scalar::Null, _) => visitor.visit_unit(),
            Value::Scalar(Scalar::Bool(value), _) => visitor.visit_bool(*value),
            Value::Scalar(Scalar::Unsigned(value), _) => visitor.visit_u64(*value),
            Value::Scalar(Scalar::Signed(value), _) => visitor.visit_i64(*value),
            Value::Scalar(Scalar::Float(value), _) => visitor.visit_f64(*value),
            Value::Scalar(Scalar::String, text) => visitor.visit_str(text),
            Value::List(_) => self.deserialize_seq(visitor),
            Value::Map(_) => self.deserialize_map(visitor),
        }
    }

    deserialize_scalars!(Expected::Bool => deserialize_bool);
    deserialize_scalars!(Expected::Integer => deserialize_u8 deserialize_u16 deserialize_u32);
    deserialize_scalars!(Expected::Integer => deserialize_u64 deserialize_i32 deserialize_i64);

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str(self.node.text().ok_or(Expected::Scalar)?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.node.value {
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
        let items = match &self.node.value {
            Value::List(items) => items.as_slice(),
            Value::Scalar(Scalar::Null, _) => &[],
            _ => return Err(Expected::List.into()),
        };
        visitor.visit_seq(Items(items.iter().enumerate()))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(TupleElements {
            node: self.node,
            taken: RefCell::default(),
            remaining: len,
        })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Some(mut entries) = self.entries() else {
            return Err(de::Error::invalid_type(Unexpected::Map, &visitor));
        };
        let value = visitor.visit_map(&mut entries);
        let value = value.map_err(|error| error.under(entries.step.take()))?;
        entries.finish().map(|()| value)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.entries().ok_or(Expected::Map)?;
        let KeySubset::OwnFields(taken) = self.keys else {
            return self.deserialize_map(visitor);
        };

        taken.borrow_mut().extend(fields);
        Reader { node: self.node, keys: KeySubset::Only(fields) }.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match (self.node.text(), self.node.entries()) {
            (Some(name), _) if !name.is_empty() => {
                visitor.visit_enum(Variant { name, value: None })
            }
            (_, [Entry { key, value, .. }]) => {
                visitor.visit_enum(Variant { name: key, value: Some(value) })
            }
            (_, [_, second, ..]) => Err(second_key(second)),
            _ => Err(Expected::Other(super::suggest::alternatives(variants)).into()),
        }
    }

    forward_to_deserialize_any! {
        i8 i16 i128 u128 f32 f64 char bytes byte_buf unit unit_struct tuple_struct identifier
        ignored_any
    }
}

fn second_key(entry: &Entry) -> Error {
    Error { kind: ErrorKind::SecondKey(entry.key.clone()), path: Path::root().name(&entry.key) }
}

/// Gives serde access to a list's items.
struct Items<'t>(std::iter::Enumerate<std::slice::Iter<'t, Node>>);

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let Some((index, item)) = self.0.next() else { return Ok(None) };
        let value = seed.deserialize(Reader::new(item));
        value.map(Some).map_err(|error| error.under(Some(Step::Index(index))))
    }
}

/// Gives serde access to a tuple's elements, which all share one map.
struct TupleElements<'t> {
    node: &'t Node,
    /// The field names claimed by the structs that we've read so far.
    taken: RefCell<Vec<&'static str>>,
    /// The number of elements left to read.
    remaining: usize,
}

impl<'de> SeqAccess<'de> for TupleElements<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        self.remaining -= 1;
        if self.remaining > 0 {
            let reader = Reader { node: self.node, keys: KeySubset::OwnFields(&self.taken) };
            return seed.deserialize(reader).map(Some);
        }

        let taken = self.taken.borrow();
        let reader = Reader { node: self.node, keys: KeySubset::Except(&taken) };
        seed.deserialize(reader).map(Some).map_err(|mut error| {
            // The last struct only knows its own keys, but the message should list every struct's
            // keys.
            if let (ErrorKind::UnknownKey(_, known), [_]) = (&mut error.kind, &error.path[..]) {
                known.extend(taken.iter());
            }
            error
        })
    }
}

/// Gives serde access to a map's entries.
struct Entries<'t> {
    rest: std::vec::IntoIter<&'t Entry>,
    current: Option<&'t Entry>,
    /// The most recently read key or value. We attribute any visitor error to it, even an error
    /// that's raised after the read. `None` after the last entry, when errors apply to the whole
    /// map.
    step: Option<Step>,
}

impl Entries<'_> {
    /// Fails if the visitor left an entry unread. That happens when it expects a single-key map and
    /// there are more keys.
    fn finish(mut self) -> Result<(), Error> {
        self.rest.next().map_or(Ok(()), |entry| Err(second_key(entry)))
    }
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        self.current = self.rest.next();
        self.step = self.current.map(|entry| Step::Name(entry.key.clone()));
        self.current.map(|entry| seed.deserialize(StrDeserializer::new(&entry.key))).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let entry = self.current.expect("serde reads a key before its value");
        self.step = Some(Step::Key(entry.key.clone()));
        seed.deserialize(Reader::new(&entry.value))
    }
}

/// Gives serde access to an enum variant.
struct Variant<'t> {
    name: &'t str,
    /// `None` if the variant is written as a bare word.
    value: Option<&'t Node>,
}

impl Variant<'_> {
    fn read_value<T>(self, read: impl FnOnce(Reader<'_>) -> Result<T, Error>) -> Result<T, Error> {
        let Variant { name, value } = self;
        match value {
            Some(value) => read(Reader::new(value))
                .map_err(|error| error.under(Some(Step::Key(name.to_string())))),
            None => {
                let empty = Node::default();
                read(Reader::new(&empty))
                    .map_err(|_| ErrorKind::MissingValue(name.to_string()).into())
            }
        }
    }
}

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Error> {
        match seed.deserialize(StrDeserializer::<Error>::new(self.name)) {
            Ok(variant) => Ok((variant, self)),
            Err(error) if self.value.is_none() => Err(error),
            Err(error) => Err(error.under(Some(Step::Name(self.name.to_string())))),
        }
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        match self.value {
            None => Ok(()),
            Some(_) => Err(Expected::Other(format!("only the word `{}`", self.name)).into()),
        }
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        self.read_value(|reader| seed.deserialize(reader))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.read_value(|reader| reader.deserialize_seq(visitor))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.read_value(|reader| reader.deserialize_struct("", fields, visitor))
    }
}
