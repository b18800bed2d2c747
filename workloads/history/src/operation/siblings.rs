//! A key's state in a store that keeps concurrent writes as siblings, as Dynamo does (DeCandia et
//! al., SOSP 2007, section 4.4).

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::Value;

/// The result of reading a key's siblings. The default is what a client knows before any read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Siblings {
    /// All concurrent values; empty if the key is absent.
    pub values: BTreeSet<Value>,
    /// The store's name for the versions that were read, such as a version vector. It is opaque:
    /// a client only sends it back, and checkers ignore it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub context: String,
}

/// Formats the values, showing only the first few if there are many: `{1 2}`, `{1 2 3 4 5 6 ..}`.
impl fmt::Display for Siblings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN_MAX: usize = 6;
        let shown: Vec<String> = self.values.iter().take(SHOWN_MAX).map(Value::to_string).collect();
        let more = if self.values.len() > SHOWN_MAX { " .." } else { "" };
        write!(f, "{{{}{more}}}", shown.join(" "))
    }
}
