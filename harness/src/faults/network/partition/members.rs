//! The nodes, groups or links of a partition, either listed or random.

use std::fmt;
use std::marker::PhantomData;

use schemars::JsonSchema;
use serde::de::{DeserializeOwned, Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use splitbrain_reports::record::Link;
use splitbrain_workloads::operation::NodeId;

/// A list of nodes, groups or links, or `random` or `redrawn` for a random one.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema)]
#[schemars(rename_all = "lowercase", inline)]
pub enum Members<T = NodeId> {
    /// Random, chosen when the plan is made.
    Random,
    /// Random, chosen again for each cut of a flapping partition.
    Redrawn,
    /// An explicit list.
    #[schemars(untagged)]
    Listed(Vec<T>),
}

impl<T: Clone> Members<T> {
    /// Replaces [`Members::Random`] with the list that `draw` returns.
    pub(super) fn draw(&mut self, draw: impl FnOnce() -> Vec<T>) {
        if matches!(self, Members::Random) {
            *self = Members::Listed(draw());
        }
    }

    /// Returns the explicit list, or else the list that `draw` returns.
    pub(super) fn listed_or(&self, draw: impl FnOnce() -> Vec<T>) -> Vec<T> {
        match self {
            Members::Listed(members) => members.clone(),
            Members::Random | Members::Redrawn => draw(),
        }
    }
}

/// An element of [`Members`].
pub trait Member: Serialize + DeserializeOwned {
    /// The accepted values, for error messages.
    const EXPECTED: &'static str;
    /// The separator between two elements in a description.
    const SEPARATOR: &'static str;

    /// Describes the element for reports.
    fn describe(&self) -> String;
}

impl Member for NodeId {
    const EXPECTED: &'static str = "`random`, `redrawn` or a list of nodes such as `[n1, n2]`";
    const SEPARATOR: &'static str = "+";

    fn describe(&self) -> String {
        self.to_string()
    }
}

impl Member for Vec<NodeId> {
    const EXPECTED: &'static str =
        "`random`, `redrawn` or a list of groups such as `[[n1, n2], [n3]]`";
    const SEPARATOR: &'static str = " | ";

    fn describe(&self) -> String {
        let names: Vec<String> = self.iter().map(NodeId::to_string).collect();
        names.join(NodeId::SEPARATOR)
    }
}

impl Member for Link {
    const EXPECTED: &'static str =
        "`random`, `redrawn` or a list of links such as `[n1->n2, client->n3]`";
    const SEPARATOR: &'static str = " ";

    fn describe(&self) -> String {
        self.to_string()
    }
}

impl<T: Member> fmt::Display for Members<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Members::Random => f.write_str("random"),
            Members::Redrawn => f.write_str("redrawn"),
            Members::Listed(members) => {
                let parts: Vec<String> = members.iter().map(Member::describe).collect();
                f.write_str(&parts.join(T::SEPARATOR))
            }
        }
    }
}

impl<T: Member> Serialize for Members<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Members::Random | Members::Redrawn => serializer.collect_str(self),
            Members::Listed(members) => members.serialize(serializer),
        }
    }
}

impl<'de, T: Member> Deserialize<'de> for Members<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(MembersVisitor(PhantomData))
    }
}

struct MembersVisitor<T>(PhantomData<T>);

impl<'de, T: Member> Visitor<'de> for MembersVisitor<T> {
    type Value = Members<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(T::EXPECTED)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Members<T>, E> {
        match text {
            "random" => Ok(Members::Random),
            "redrawn" => Ok(Members::Redrawn),
            _ => Err(E::custom(format!("expected {}, got `{text}`", T::EXPECTED))),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Members<T>, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = seq.next_element()? {
            members.push(member);
        }
        Ok(Members::Listed(members))
    }
}
