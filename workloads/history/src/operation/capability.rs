//! The optional features of a target.

use serde::{Deserialize, Serialize};

#[cfg(doc)]
use super::{Consistency, Op};

/// An optional target feature that a workload may need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[derive(strum::Display, strum::EnumIter, strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum Capability {
    /// [`Op::CompareAndSet`], returning the observed value.
    CompareAndSet,
    /// [`Op::Delete`].
    Delete,
    /// [`Op::List`], which may miss a concurrent write and still show a later one.
    List,
    /// [`Op::List`] in one snapshot. It implies `list`.
    AtomicList,
    /// [`Consistency::Local`] reads at a node of the client's choice.
    LocalRead,
    /// [`Consistency::Session`] reads.
    SessionRead,
    /// [`Consistency::Bounded`] reads.
    BoundedRead,
    /// [`Op::Increment`], returning the sum.
    Increment,
    /// [`Op::Add`].
    Add,
    /// [`Op::ReadSiblings`] and [`Op::WriteSiblings`].
    Siblings,
    /// [`Op::Append`] and [`Op::ReadList`].
    ListAppend,
    /// [`Op::Transaction`]; its increments and appends need those capabilities as well.
    Transaction,
    /// [`Op::Once`].
    IdempotencyKey,
    /// [`Op::Acquire`], [`Op::Renew`] and [`Op::Release`].
    Lock,
    /// [`Op::WriteGuarded`] and [`Op::ReadGuarded`].
    FencingToken,
    /// [`Op::Watch`].
    Watch,
    /// [`Op::Send`] and [`Op::Poll`].
    Log,
}

impl Capability {
    /// Returns the name used on the command line and in reports.
    pub fn name(self) -> &'static str {
        self.into()
    }
}
