//! The `known` key, which takes one bug or a list of bugs.

use std::fmt;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use splitbrain_record::KnownBug;

/// Reads one bug, or a list of bugs.
pub(super) fn one_or_several<'de, D: Deserializer<'de>>(
    bugs: D,
) -> Result<Vec<KnownBug>, D::Error> {
    bugs.deserialize_any(BugsVisitor)
}

struct BugsVisitor;

impl<'de> Visitor<'de> for BugsVisitor {
    type Value = Vec<KnownBug>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map, or a list of maps")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        Ok(vec![KnownBug::deserialize(MapAccessDeserializer::new(map))?])
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<Self::Value, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(seq))
    }
}
