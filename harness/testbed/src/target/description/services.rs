//! The key `services` of a description, in its two forms.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::Service;

/// The value of `services`. It dereferences to the shared processes, of which a list has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Services {
    /// Processes that all nodes share, by name.
    Shared(BTreeMap<String, Service>),
    /// The services of a Compose file that are the nodes `n1`, `n2` and so on.
    Nodes(Vec<String>),
}

impl Services {
    /// Returns the services that are nodes.
    pub fn nodes(&self) -> &[String] {
        match self {
            Services::Shared(_) => &[],
            Services::Nodes(names) => names,
        }
    }
}

impl Default for Services {
    fn default() -> Services {
        Services::Shared(BTreeMap::new())
    }
}

impl Deref for Services {
    type Target = BTreeMap<String, Service>;

    fn deref(&self) -> &Self::Target {
        static NONE: BTreeMap<String, Service> = BTreeMap::new();
        match self {
            Services::Shared(processes) => processes,
            Services::Nodes(_) => &NONE,
        }
    }
}

/// Unlike `untagged`, this keeps the position and the message of an error in either form.
impl<'de> Deserialize<'de> for Services {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Services, D::Error> {
        struct EitherForm;
        impl<'de> Visitor<'de> for EitherForm {
            type Value = Services;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map of processes, or with `compose` a list of services")
            }

            fn visit_unit<E>(self) -> Result<Services, E> {
                Ok(Services::default())
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Services, A::Error> {
                BTreeMap::deserialize(MapAccessDeserializer::new(map)).map(Services::Shared)
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Services, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list)).map(Services::Nodes)
            }
        }
        deserializer.deserialize_any(EitherForm)
    }
}
