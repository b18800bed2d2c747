//! Values that say what they are by one word: `set`, or `register: { keys: 8 }`. A bare word stands
//! for a map with that one key and nothing in it, so that every parameter takes its default.
//!
//! serde_yaml 0.9 wants `!tags` for enums; this reads the plain form, streaming, so that errors
//! keep their exact place. Use as `#[serde(deserialize_with = "tagged::read")]`.

use std::fmt;
use std::iter;
use std::marker::PhantomData;

use serde::de::value::{MapDeserializer, StrDeserializer};
use serde::de::{
    DeserializeSeed, EnumAccess, Error, IgnoredAny, MapAccess, VariantAccess, Visitor,
};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};

/// Reads an externally tagged enum from a word or a map with one key.
pub(crate) fn read<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    deserializer.deserialize_any(WordOrMap(PhantomData))
}

struct WordOrMap<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for WordOrMap<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a word, or a map with one key")
    }

    fn visit_str<E: Error>(self, word: &str) -> Result<T, E> {
        T::deserialize(Tagged(Word { word, error: PhantomData }))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
        T::deserialize(Tagged(OneKey(map)))
    }
}

/// Gives an enum access to whoever asks for an enum.
struct Tagged<A>(A);

impl<'de, A: EnumAccess<'de>> Deserializer<'de> for Tagged<A> {
    type Error = A::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, A::Error> {
        visitor.visit_enum(self.0)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map struct enum identifier
        ignored_any
    }
}

/// A bare word: the variant, with an empty map of parameters.
struct Word<'a, E> {
    word: &'a str,
    error: PhantomData<E>,
}

impl<'de, E: Error> EnumAccess<'de> for Word<'_, E> {
    type Error = E;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), E> {
        Ok((seed.deserialize(StrDeserializer::new(self.word))?, self))
    }
}

impl<'de, E: Error> VariantAccess<'de> for Word<'_, E> {
    type Error = E;

    fn unit_variant(self) -> Result<(), E> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, E> {
        // Workloads have a default for everything, so what is missing is an anomaly.
        seed.deserialize(nothing()).map_err(|_: E| {
            let word = self.word;
            E::custom(format!(
                "`{word}` needs an anomaly, expected a map such as `{{ {word}: stale-read }}`"
            ))
        })
    }

    fn tuple_variant<V: Visitor<'de>>(self, _len: usize, visitor: V) -> Result<V::Value, E> {
        visitor.visit_map(nothing())
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, E> {
        visitor.visit_map(nothing())
    }
}

/// A map with nothing in it.
fn nothing<E: Error>() -> MapDeserializer<'static, iter::Empty<((), ())>, E> {
    MapDeserializer::new(iter::empty())
}

/// A map with one key: the variant and its parameters.
struct OneKey<A>(A);

impl<'de, A: MapAccess<'de>> EnumAccess<'de> for OneKey<A> {
    type Error = A::Error;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(
        mut self,
        seed: V,
    ) -> Result<(V::Value, Self), A::Error> {
        match self.0.next_key_seed(seed)? {
            Some(variant) => Ok((variant, self)),
            None => Err(A::Error::custom("expected a word, or a map with one key, got `{}`")),
        }
    }
}

impl<'de, A: MapAccess<'de>> OneKey<A> {
    fn value<T: DeserializeSeed<'de>>(mut self, seed: T) -> Result<T::Value, A::Error> {
        let value = self.0.next_value_seed(seed)?;
        end(&mut self.0)?;
        Ok(value)
    }
}

/// Makes sure that a map has no further key.
pub(crate) fn end<'de, A: MapAccess<'de>>(map: &mut A) -> Result<(), A::Error> {
    let refuse = |key: &str| -> Result<(), String> {
        Err(format!("this map has the second key `{key}`, expected only one"))
    };
    map.next_key_seed(text("only one key", refuse)).map(drop)
}

/// Reads a text with a function, so that its error stands at the text.
pub(crate) fn text<T, F>(expected: &str, read: F) -> Text<'_, F>
where
    F: FnOnce(&str) -> Result<T, String>,
{
    Text { expected, read }
}

/// What [`text`] returns.
pub(crate) struct Text<'a, F> {
    expected: &'a str,
    read: F,
}

impl<'de, T, F: FnOnce(&str) -> Result<T, String>> DeserializeSeed<'de> for Text<'_, F> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<T, F: FnOnce(&str) -> Result<T, String>> Visitor<'_> for Text<'_, F> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        (self.read)(text).map_err(E::custom)
    }
}

impl<'de, A: MapAccess<'de>> VariantAccess<'de> for OneKey<A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.value(PhantomData::<IgnoredAny>)?;
        Err(A::Error::custom("expected only the word, without parameters"))
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, A::Error> {
        self.value(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _len: usize, visitor: V) -> Result<V::Value, A::Error> {
        self.value(Parameters(visitor))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        self.value(Parameters(visitor))
    }
}

/// Reads parameters with a visitor.
struct Parameters<V>(V);

impl<'de, V: Visitor<'de>> DeserializeSeed<'de> for Parameters<V> {
    type Value = V::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        deserializer.deserialize_any(self.0)
    }
}
