//! The target keys for the nodes' processes.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;
use splitbrain_config::Either;

use super::exits::AllowedExit;
use super::files::{FilePattern, FileRole, Snapshots};
use super::node_kinds::NodeKind;
use super::request::{self, Request};

/// How the nodes' processes are started and stopped, and where they keep their data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Launch {
    /// A node's command line, for its first start and every restart.
    pub run: Option<String>,
    /// Extra arguments for the very first start of `n1`, such as `--bootstrap`.
    pub first: Option<String>,
    /// The command line for a spare node, which joins later. The target also needs the `spares`
    /// setting, which says how many there are.
    pub spare: Option<String>,
    /// The kinds of nodes, such as routers and data nodes, in the order in which they are numbered.
    pub kinds: Vec<NodeKind>,
    /// Names for the ports that each node and sidecar has in addition to `{client}` and
    /// `{peer}`, such as `[gossip, bus]`.
    pub ports: Vec<String>,
    /// Command lines for each node's extra processes, such as an agent, by name. A fault on the
    /// node also hits its sidecars.
    pub sidecars: BTreeMap<String, String>,
    /// The targets that the nodes depend on, by name, as in `db: postgres` or `locks: { run: ... }`.
    /// They start first.
    #[serde(deserialize_with = "services")]
    pub services: BTreeMap<String, Json>,
    /// Environment variables for the nodes and sidecars, or for the Compose file.
    pub env: BTreeMap<String, String>,
    /// Files to write into each node's directory before its first start, from name to contents. The
    /// contents can contain placeholders.
    pub files: BTreeMap<String, String>,
    /// More files for `files`, read from the target's directory, such as `[start.sh, kv.conf]`. Paths
    /// and symbolic links are not allowed. `plan.yaml` contains them as `files`.
    pub include: Vec<String>,
    /// Files to copy unchanged into each node's directory, from name to absolute path. The input
    /// files in a node's command line are added when the target is loaded.
    pub copies: BTreeMap<String, String>,
    /// Shell variables for scripts. They are written to `vars.sh` in each node's directory.
    pub vars: BTreeMap<String, String>,
    /// Commands that run once for each node, before its first start. Their output is in `before.log`.
    pub before: Vec<String>,
    /// Requests and commands that run once, for `n1`, after all nodes first start. Each is retried
    /// until it succeeds or times out. Their output is in `after.log`.
    #[serde(deserialize_with = "request::steps")]
    #[schemars(with = "Vec<Either<String, Request>>")]
    pub after: Vec<Request>,
    /// Like `after`, but each step runs for every node, once all `after` steps are done.
    #[serde(deserialize_with = "request::steps")]
    #[schemars(with = "Vec<Either<String, Request>>")]
    pub after_each: Vec<Request>,
    /// Whether a node's start waits until the previous node is ready. With `first-start`, restarts do not wait,
    /// because a restarted node may need the others to become ready.
    pub one_by_one: OneByOne,
    /// A fixed listen address, such as `127.0.0.1` for a program that can listen only there. By default
    /// each run has its own loopback address.
    pub host: Option<Ipv4Addr>,
    /// How nodes reach each other.
    pub links: Links,
    /// The signal that the `stop` and `restart` faults send for a graceful
    /// shutdown; `SIGTERM` by default.
    pub stop: Option<String>,
    /// The allowed exit codes after the `stop` signal, such as `[0, 143]`. Any other code fails the
    /// `no-crash` gate. By default, any code that does not indicate a crash is allowed.
    pub exits: Vec<i32>,
    /// The exits with which a node reacts on purpose to losing its peers or its lease, such as
    /// `[3, SIGABRT]`. They are allowed under any fault, and the node is restarted.
    pub exits_by_design: Vec<AllowedExit>,
    /// Strings in a node's log that indicate a crash or a failed assertion. They fail the `no-crash`
    /// gate.
    pub crash: Vec<String>,
    /// Arguments that enable the store's own disk fault layer, controlled through `{folder}`.
    pub disk: Option<String>,
    /// Glob patterns for the log, data, snapshot and metadata files in `{data}`.
    pub on_disk: BTreeMap<FileRole, FilePattern>,
    /// How a search makes the store write and send snapshots.
    pub snapshots: Option<Snapshots>,
}

/// How traffic travels between nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Links {
    /// `namespaces` if the kernel allows them, unless the target has `host` or names a port at
    /// localhost. Otherwise `proxies`.
    #[default]
    Auto,
    /// Each node is configured with proxy addresses.
    Proxies,
    /// Each node has its own network namespace, and a packet switch connects them.
    Namespaces,
}

/// When nodes start one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "`true`, `false` or `first-start`")]
pub enum OneByOne {
    /// At every start, or never.
    Always(bool),
    /// Only at the first start.
    Only(FirstStart),
}

/// The value `first-start`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum FirstStart {
    /// Only the first start forms the cluster one node at a time.
    FirstStart,
}

impl Default for OneByOne {
    fn default() -> OneByOne {
        OneByOne::Always(false)
    }
}

impl OneByOne {
    /// Returns whether nodes start one by one the first time.
    pub fn at_first_start(self) -> bool {
        self != OneByOne::Always(false)
    }

    /// Returns whether nodes also restart one by one.
    pub fn at_restarts(self) -> bool {
        self == OneByOne::Always(true)
    }
}

/// Reads `services`, with a hint for anyone who lists Compose services there.
fn services<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, Json>, D::Error> {
    match Json::deserialize(deserializer)? {
        Json::Null => Ok(BTreeMap::new()),
        Json::Object(services) => Ok(services.into_iter().collect()),
        _ => Err(D::Error::custom(
            "expected a map such as `{ db: postgres }`; a Compose file's nodes are listed in `containers`",
        )),
    }
}
