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
    /// [`Op::Transaction`] with only writes.
    Batch,
    /// [`Op::Transaction`] with conditions, reads and writes. It implies `batch`.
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
    /// Appends and list reads in an [`Op::Transaction`]. A driver's `transaction` implies it.
    #[serde(skip)]
    TransactionalAppend,
    /// Deletes in an [`Op::Transaction`]. A driver's `transaction` implies it.
    #[serde(skip)]
    TransactionalDelete,
    /// A token with each grant of a lock. A driver's `lock` implies it.
    #[serde(skip)]
    LockToken,
}

impl Capability {
    /// Adds the capabilities that follow from those that a driver declares.
    pub fn with_implied(mut declared: Vec<Capability>) -> Vec<Capability> {
        const IMPLIED: [(Capability, Capability); 5] = [
            (Capability::Lock, Capability::LockToken),
            (Capability::AtomicList, Capability::List),
            (Capability::Transaction, Capability::Batch),
            (Capability::Transaction, Capability::TransactionalAppend),
            (Capability::Transaction, Capability::TransactionalDelete),
        ];

        for (stronger, weaker) in IMPLIED {
            if declared.contains(&stronger) && !declared.contains(&weaker) {
                declared.push(weaker);
            }
        }
        declared
    }

    /// Returns the name used on the command line and in reports.
    pub fn name(self) -> &'static str {
        self.into()
    }
}
