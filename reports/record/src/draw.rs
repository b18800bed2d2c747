//! What the seed drew for one standard test.
//!
//! The draw is stored with the run, and passed back to repeat the test. Dealing again would give another one as
//! soon as the target has changed.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::FaultKind;

/// How a test differs from its usual form.
#[skip_serializing_none]
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields, default)]
pub struct Draw {
    /// The number of nodes.
    pub nodes: Option<u16>,
    /// The request rate.
    pub rate: Option<DrawnRate>,
    /// Whether the clients have a long timeout.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub patient: bool,
    /// Whether snapshots are frequent.
    pub snapshots: Option<bool>,
    /// The values from the target's `vary`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub set: BTreeMap<String, String>,
    /// The kind of fault that is left out, because it has already failed the test.
    pub without: Option<FaultKind>,
}

/// A rate other than the usual one.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum DrawnRate {
    /// Half the usual rate.
    Low,
    /// Twice the usual rate.
    High,
}

impl Draw {
    /// Returns whether the test has its usual form.
    pub fn is_usual(&self) -> bool {
        *self == Draw::default()
    }

    /// Names each difference, as in `5 nodes`.
    pub fn phrases(&self) -> Vec<String> {
        let rate = self.rate.map(|rate| match rate {
            DrawnRate::Low => "a low rate",
            DrawnRate::High => "a high rate",
        });
        let snapshots = self.snapshots.map(|are_frequent| {
            if are_frequent { "frequent snapshots" } else { "the store's usual snapshots" }
        });
        let load = [rate, snapshots, self.patient.then_some("patient clients")];

        let mut phrases = Vec::from_iter(self.nodes.map(|nodes| format!("{nodes} nodes")));
        phrases.extend(load.into_iter().flatten().map(String::from));
        phrases.extend(self.set.iter().map(|(name, value)| format!("{name}={value}")));
        phrases.extend(self.without.map(|kind| format!("no {kind}")));
        phrases
    }
}
