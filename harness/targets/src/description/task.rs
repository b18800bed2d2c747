//! A target's operator tasks, such as resharding or compaction.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::Either;

use super::request::{self, Request};

/// An operator task, which the `task` fault runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Task {
    /// Requests and commands, in order. Each is repeated until it succeeds.
    #[serde(deserialize_with = "request::steps")]
    #[schemars(with = "Vec<Either<String, Request>>")]
    pub steps: Vec<Request>,
    /// A request that changes nothing. The task must change its response, or the part that `value`
    /// points to.
    #[serde(deserialize_with = "request::step")]
    #[schemars(with = "Either<String, Request>")]
    pub observe: Request,
    /// Whether the task is expected to leave every key in its current group, in a sharded store.
    #[serde(default)]
    pub keeps_owners: bool,
}
