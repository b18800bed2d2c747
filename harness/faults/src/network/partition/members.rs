//! A partition's nodes, groups or links, either listed or chosen at random.

use std::fmt;
use std::marker::PhantomData;

use schemars::JsonSchema;
use serde::de::{DeserializeOwned, Error, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use splitbrain_history::operation::NodeId;
use splitbrain_record::Link;

/// A list of nodes, groups or links, or `random` or `redrawn` for a random one.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema)]
#[schemars(rename_all = "lowercase", inline)]
pub enum ListOrRandom<T = NodeId> {
    /// Random, chosen when the plan is made.
    Random,
    /// Random, chosen again for each cut of a flapping partition.
    Redrawn,
    /// An explicit list.
    #[schemars(untagged)]
    Listed(Vec<T>),
}

impl<T: Clone> ListOrRandom<T> {
    /// Replaces [`ListOrRandom::Random`] with the list that `draw` returns.
    pub(super) fn draw(&mut self, draw: impl FnOnce() -> Vec<T>) {
        if matches!(self, ListOrRandom::Random) {
            *self = ListOrRandom::Listed(draw());
        }
    }

    /// Returns the explicit list. If there is none, calls `draw` for one.
    pub(super) fn listed_or(&self, draw: impl FnOnce() -> Vec<T>) -> Vec<T> {
        match self {
            ListOrRandom::Listed(members) => members.clone(),
            ListOrRandom::Random | ListOrRandom::Redrawn => draw(),
        }
    }
}

/// An element of [`ListOrRandom`].
pub trait ListElement: Serialize + DeserializeOwned {
    /// The accepted values, for error messages.
    const EXPECTED: &'static str;
    /// The separator between two elements in a description.
    const SEPARATOR: &'static str;

    /// Describes the element for reports.
    fn describe(&self) -> String;
}

impl ListElement for NodeId {
    const EXPECTED: &'static str = "`random`, `redrawn` or a list of nodes such as `[n1, n2]`";
    const SEPARATOR: &'static str = "+";

    fn describe(&self) -> String {
        self.to_string()
    }
}

impl ListElement for Vec<NodeId> {
    const EXPECTED: &'static str =
        "`random`, `redrawn` or a list of groups such as `[[n1, n2], [n3]]`";
    const SEPARATOR: &'static str = " | ";

    fn describe(&self) -> String {
        let names: Vec<String> = self.iter().map(NodeId::to_string).collect();
        names.join(NodeId::SEPARATOR)
    }
}

impl ListElement for Link {
    const EXPECTED: &'static str =
        "`random`, `redrawn` or a list of links such as `[n1->n2, client->n3]`";
    const SEPARATOR: &'static str = " ";

    fn describe(&self) -> String {
        self.to_string()
    }
}

impl<T: ListElement> fmt::Display for ListOrRandom<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ListOrRandom::Random => f.write_str("random"),
            ListOrRandom::Redrawn => f.write_str("redrawn"),
            ListOrRandom::Listed(members) => {
                let parts: Vec<String> = members.iter().map(ListElement::describe).collect();
                f.write_str(&parts.join(T::SEPARATOR))
            }
        }
    }
}

impl<T: ListElement> Serialize for ListOrRandom<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            ListOrRandom::Random | ListOrRandom::Redrawn => serializer.collect_str(self),
            ListOrRandom::Listed(members) => members.serialize(serializer),
        }
    }
}

impl<'de, T: ListElement> Deserialize<'de> for ListOrRandom<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ListVisitor(PhantomData))
    }
}

struct ListVisitor<T>(PhantomData<T>);

impl<'de, T: ListElement> Visitor<'de> for ListVisitor<T> {
    type Value = ListOrRandom<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(T::EXPECTED)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<ListOrRandom<T>, E> {
        match text {
            "random" => Ok(ListOrRandom::Random),
            "redrawn" => Ok(ListOrRandom::Redrawn),
            _ => Err(E::invalid_value(Unexpected::Str(text), &self)),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<ListOrRandom<T>, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = seq.next_element()? {
            members.push(member);
        }
        Ok(ListOrRandom::Listed(members))
    }
}
