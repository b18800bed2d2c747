//! The description of a store: how to start its processes, probe them and send requests.
//! docs/targets.md explains every key.
//!
//! A description needs `run` (or `compose`, or `addresses` for an external cluster) and a client
//! (`http` or `driver`). The other keys enable more faults, workloads and gates.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::LazyLock;

use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;
use splitbrain_reports::record::{Invariant, Leaders};
use splitbrain_workloads::operation::{Capability, NodeId, OpKind};

use super::conformance::Configuration;
use super::exploration::Exploration;
use super::keys::{self, Scope};
use super::merge::merge;
use super::node_kinds::{self, NodeKind};
use super::request::{self, Check, Request};
use super::task::Task;
use super::unset::strip;
use super::{ExitsByDesign, Services, Sidecar, TimeoutsSpec, template};
use crate::config::units::Time;
use crate::config::{Either, from_json};
use crate::store::files::{FilePattern, FileRole, Snapshots};

/// The script that assigns [`Description::vars`].
pub(super) const VARS_FILE: &str = "vars.sh";

/// The value of [`Description::redirect`] for the header `Location`.
pub(super) const REDIRECT_BY_LOCATION: &str = "location";

/// The value of [`Description::redirect`] for a driver that follows redirects.
pub(super) const REDIRECT_BY_DRIVER: &str = "driver";

/// The keys that have a meaning only for nodes that are local processes.
pub(super) const LOCAL_KEYS: [&str; 8] =
    ["run", "first", "spare", "ports", "sidecars", "one-by-one", "links", "disk"];

/// The description of a store under test. Its strings are templates; docs/targets.md lists the
/// names in braces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
#[schemars(extend("x-docs" = "docs/targets.md"))]
pub struct Description {
    /// The name in reports.
    pub name: Option<String>,
    /// Another description, by name or file, from which all other keys are inherited.
    pub like: Option<String>,
    /// One line for `splitbrain list targets`.
    pub about: Option<String>,
    /// The default number of nodes.
    pub nodes: Option<u16>,
    /// The number of leaders. With `many` or `none`, roles and positions in the status are ignored.
    pub leaders: Leaders,
    /// The settings that suites can change, with their defaults.
    #[schemars(with = "BTreeMap<String, Either<Option<String>, Setting>>")]
    pub set: BTreeMap<String, Setting>,
    /// JSON merge patches (RFC 7396) to this description, by setting and value.
    pub when: BTreeMap<String, BTreeMap<String, Json>>,

    /// The command line of a node, at its first start and after every kill.
    pub run: Option<String>,
    /// Extra arguments for the very first start of the first node.
    pub first: Option<String>,
    /// The command line of a spare node, which joins later.
    pub spare: Option<String>,
    /// The kinds of nodes, such as routers and data nodes, in the order in which they are numbered.
    pub kinds: Vec<NodeKind>,
    /// The names of the ports that each process has in addition to `{client}` and `{peer}`.
    pub ports: Vec<String>,
    /// The command lines of extra processes of each node, such as an agent, by name.
    pub sidecars: BTreeMap<String, String>,
    /// Processes that all nodes share, by name, such as a lock service. With `compose`, the list of
    /// the services that are the nodes.
    #[schemars(with = "Either<BTreeMap<String, Service>, Vec<String>>")]
    pub services: Services,
    /// Environment variables of the nodes, sidecars and services, or of the Compose file.
    pub env: BTreeMap<String, String>,
    /// Files to write into each node's directory before its first start, by name.
    pub files: BTreeMap<String, String>,
    /// Files from the description's directory, which are moved into `files` when it is loaded.
    pub include: Vec<String>,
    /// Files to copy unchanged into each node's directory, from name to absolute path. The input files
    /// in a node's command line are added when the description is loaded.
    pub copies: BTreeMap<String, String>,
    /// Shell variables for scripts. They are written to `vars.sh` in each node's directory.
    pub vars: BTreeMap<String, String>,
    /// Commands that run once for each node, before its first start.
    pub before: Vec<String>,
    /// Requests and commands that run once, after the first start of all nodes.
    #[serde(deserialize_with = "request::steps")]
    #[schemars(with = "Vec<Either<String, Request>>")]
    pub after: Vec<Request>,
    /// Requests and commands that run once for each node, after `after`.
    #[serde(deserialize_with = "request::steps")]
    #[schemars(with = "Vec<Either<String, Request>>")]
    pub after_each: Vec<Request>,
    /// Whether a node's first start waits until the previous node is ready.
    pub one_by_one: bool,
    /// The limits of all waits on the store.
    pub timeouts: TimeoutsSpec,
    /// Another spelling of `start` in `timeouts`, which can only extend the default.
    pub start_timeout: Option<Time>,
    /// Another spelling of `settle` in `timeouts`.
    pub convergence_timeout: Option<Time>,
    /// A fixed listen address. By default each run has its own loopback address.
    pub host: Option<Ipv4Addr>,
    /// How nodes reach each other.
    pub links: Links,
    /// The signal for a graceful shutdown; SIGTERM by default.
    pub stop: Option<String>,
    /// The allowed exit codes after that signal; any by default.
    pub exits: Vec<i32>,
    /// The exits that are the store's intended reaction to a disk error or a partition.
    pub exits_by_design: ExitsByDesign,
    /// Strings in a node's log that indicate a crash or a failed assertion.
    pub crash: Vec<String>,

    /// The Docker Compose file that starts the nodes; see docs/compose.md.
    pub compose: Option<String>,
    /// The port for clients inside a node's container, unless its service has only one.
    pub client_port: Option<u16>,
    /// The other services of the Compose file that faults can hit. They are numbered after the nodes.
    pub dependencies: Vec<String>,
    /// Whether the keys of each run get a prefix; by default with `compose` and `addresses`.
    pub key_prefix: Option<bool>,

    /// The client addresses of an external cluster, which splitbrain does not start.
    pub addresses: Vec<SocketAddr>,
    /// Instead of `addresses`: a connection string for each node, to which the driver connects directly.
    pub urls: Vec<String>,
    /// The command that starts an external node.
    pub start: Option<String>,
    /// The command that kills an external node.
    pub kill: Option<String>,
    /// The command that pauses an external node.
    pub pause: Option<String>,
    /// The command that resumes an external node.
    pub resume: Option<String>,
    /// The command that prints an ID of an external node's current process, and nothing if it has none.
    pub process: Option<String>,
    /// The command that succeeds only while an external node is paused.
    pub paused: Option<String>,
    /// The command that prints the log of an external node.
    pub logs: Option<String>,

    /// The request that succeeds when a node is ready; by default `status`, or else a TCP
    /// connection.
    pub ready: Option<Request>,
    /// The request that returns a node's status.
    pub status: Option<Request>,
    /// A pointer into the status of a sharded store: the name of the replica's group.
    pub group: Option<String>,
    /// A pointer into the status: the list of replicas, if a node is in several groups. The pointers
    /// to groups, roles and positions are then relative to each item.
    pub replicas: Option<String>,
    /// The request that returns the group that owns `{key}`.
    pub owner: Option<Request>,
    /// A pointer into the status: the leader's name, number, address or `id`.
    pub leader: Option<String>,
    /// A pointer into the status: the node's role, such as `leader`, `primary` or `candidate`.
    pub role: Option<String>,
    /// The values of `role` that mean the leader, if the store has other words for it.
    pub leader_roles: Vec<String>,
    /// A pointer into the status: the node's own ID, if `leader` uses IDs that the store generates.
    pub id: Option<String>,
    /// A pointer into the status: the epoch or term.
    pub epoch: Option<String>,
    /// A pointer into the status: the applied position.
    pub applied: Option<String>,
    /// A pointer into the status: the committed position.
    pub committed: Option<String>,
    /// A pointer into the status: the replication lag, for a store without positions.
    pub lag: Option<String>,
    /// A pointer into the status: the replication delay in seconds, for the report and the gate
    /// `lag`.
    pub seconds_behind: Option<String>,
    /// The invariants that `epoch` and `committed` satisfy; by default all that the status has fields
    /// for. A store without consensus needs `[]`.
    pub invariants: Option<Vec<Invariant>>,
    /// The request that lists the members, if the status does not.
    pub members: Option<Request>,
    /// A pointer into the answer to `members`, or into the status: the voting members.
    pub voters: Option<String>,
    /// A pointer into the same answer: the non-voting members.
    pub learners: Option<String>,
    /// The command line of an interactive client.
    pub console: Option<String>,
    /// The command that prints the version.
    pub version: Option<String>,
    /// Installation instructions, shown when the program is missing.
    pub install: Option<String>,
    /// A command that fails if the settings are invalid. It may print `{"progress": true}`, and
    /// `{"invariants": false}` if they do not hold with these settings.
    pub check: Option<String>,

    /// The command that backs up the store, restores a copy, and prints the copy's data.
    pub backup: Option<String>,

    /// Whether the store promises to serve while a majority is up and connected. With
    /// `leaders: many` it is true by default, and means that every running node accepts writes.
    pub progress: Option<bool>,
    /// `false` for a store that accepts no write after a fault until an operator acts.
    pub final_write: Option<bool>,
    /// The request that makes a node the leader.
    pub promote: Option<Request>,
    /// The request that makes `{member}` a member.
    pub add: Option<Request>,
    /// The request that gives the learner `{member}` a vote, if the store does not do that by itself.
    pub promote_learner: Option<Request>,
    /// The request that removes `{member}`.
    pub remove: Option<Request>,
    /// The exit codes with which a member may end when it is removed.
    pub exits_when_removed: Vec<i32>,
    /// Whether a removed member can only join again without its data, as a spare does.
    pub rejoin_empty: bool,
    /// The operator's tasks that the fault `task` can run, by name.
    pub tasks: BTreeMap<String, Task>,
    /// Arguments that enable the store's own disk fault layer, controlled through `{folder}`.
    pub disk: Option<String>,
    /// Glob patterns for the log, data, snapshot and metadata files in `{data}`.
    pub on_disk: BTreeMap<FileRole, FilePattern>,
    /// How a search makes the store write and send snapshots.
    pub snapshots: Option<Snapshots>,
    /// The settings, promises and known bugs for `splitbrain explore`; see docs/exploring.md.
    pub explore: Exploration,
    /// Faults that the store does not support, with the reason.
    pub refuses: BTreeMap<String, String>,

    /// The HTTP request for each operation.
    pub http: BTreeMap<OpKind, Request>,
    /// Headers of every request.
    pub headers: BTreeMap<String, String>,
    /// The first request of each client. Its `value` becomes `{login}`.
    pub login: Option<Request>,
    /// Whether clients use TLS. They accept any server certificate.
    pub tls: bool,
    /// A PEM file with the client certificate and its key.
    pub certificate: Option<String>,
    /// The header that carries an idempotency key.
    pub once: Option<String>,
    /// The value of `{consistency}` for each read level: `linearizable`, `local`, `session` and
    /// `bounded`.
    pub consistency: BTreeMap<String, Json>,
    /// A check that every successful answer must pass.
    pub ok: Check,
    /// Answers that mean that the operation did not and will not take effect.
    pub fails: Vec<Check>,
    /// The answer to a local read at a node that is not a replica of the key.
    pub no_replica: Check,
    /// A pointer to the reason in an error answer.
    pub reason: Option<String>,
    /// How clients follow redirects: a pointer to the node that a failed answer names, `location` for
    /// the header of a status 307 or 308, or `driver`.
    pub redirect: Option<String>,
    /// Which clients move to the leader.
    pub routing: Routing,
    /// A pointer to the node's position in an answer, for session reads.
    pub seen: Option<String>,

    /// The command line of a driver, which executes the operations; see docs/drivers.md.
    pub driver: Option<String>,
    /// The driver's capabilities in addition to reads and writes.
    pub can: Vec<Capability>,
    /// The configurations that `splitbrain driver conform` tests; see docs/drivers.md.
    pub conformance: Vec<Configuration>,

    /// The switches of the built-in store, which it reports itself; `None` for other stores.
    #[serde(skip)]
    pub switches: Option<Vec<String>>,
}

/// The path of the traffic between nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Links {
    /// `namespaces` if the kernel allows them, unless the description has `host` or names a port at
    /// localhost. Otherwise `proxies`.
    #[default]
    Auto,
    /// Each node is configured with the addresses of proxies.
    Proxies,
    /// Each node has its own network namespace, and a packet switch connects them.
    Namespaces,
}

/// Which clients move to the leader of a store that has one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Routing {
    /// If followers refuse writes, all but one client for each node. Otherwise none.
    #[default]
    Mixed,
    /// None: every client stays at one node.
    Stay,
}

/// A parameter of a description. In YAML it is a map, or only the default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(default, deny_unknown_fields)]
pub struct Setting {
    /// The default value; empty for none.
    pub default: String,
    /// The allowed values; empty for any.
    pub values: Vec<String>,
    /// The quantity that the value counts, which limits it by the cluster size.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub counts: Option<Quantity>,
    /// One line for `splitbrain list targets`.
    pub about: String,
}

/// A quantity that depends on the cluster size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Quantity {
    /// All nodes.
    Nodes,
    /// All nodes except the leader.
    Others,
}

impl<'de> Deserialize<'de> for Setting {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Setting, D::Error> {
        #[derive(Default, Deserialize)]
        #[serde(deny_unknown_fields, default)]
        struct Whole {
            default: String,
            values: Vec<String>,
            counts: Option<Quantity>,
            about: String,
        }
        match Json::deserialize(deserializer)? {
            map @ Json::Object(_) => {
                let Whole { default, values, counts, about } =
                    from_json(&map).map_err(D::Error::custom)?;
                Ok(Setting { default, values, counts, about })
            }
            scalar => Ok(Setting { default: template::plain(&scalar), ..Setting::default() }),
        }
    }
}

/// A process that all nodes share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Service {
    /// The command line.
    pub run: String,
    /// The request that succeeds when the service is ready.
    pub ready: Option<Request>,
}

impl Description {
    /// Reads a description without following `like`.
    pub fn parse(text: &str) -> Result<Description, crate::config::DocumentError> {
        crate::config::parse("target", text).map(|(description, _)| description)
    }

    /// Returns the operations and read levels that the store's clients support.
    pub fn capabilities(&self) -> Vec<Capability> {
        // With many leaders every node answers from its own data, so an ordinary read is local.
        let is_always_local = self.leaders == Leaders::Many;
        if self.driver.is_some() {
            let is_implied = is_always_local && !self.can.contains(&Capability::LocalRead);
            let implied = is_implied.then_some(Capability::LocalRead);
            return self.can.iter().copied().chain(implied).collect();
        }
        let has = |kinds: &[OpKind]| kinds.iter().all(|kind| self.http.contains_key(kind));
        let reads = |consistency: &str| self.consistency.contains_key(consistency);
        let offered = [
            (Capability::CompareAndSet, has(&[OpKind::CompareAndSet])),
            (Capability::Delete, has(&[OpKind::Delete])),
            (Capability::AtomicList, has(&[OpKind::List])),
            (Capability::LocalRead, is_always_local || reads("local")),
            (Capability::SessionRead, reads("session")),
            (Capability::BoundedRead, reads("bounded")),
            (Capability::Increment, has(&[OpKind::Increment])),
            (Capability::Add, has(&[OpKind::Add])),
            (Capability::Siblings, has(&[OpKind::ReadSiblings, OpKind::WriteSiblings])),
            (Capability::ListAppend, has(&[OpKind::Append, OpKind::ReadList])),
            (Capability::Transaction, has(&[OpKind::Transaction])),
            (Capability::IdempotencyKey, self.once.is_some()),
            (Capability::Lock, has(&[OpKind::Acquire, OpKind::Renew, OpKind::Release])),
            (Capability::FencingToken, has(&[OpKind::WriteGuarded, OpKind::ReadGuarded])),
            (Capability::Watch, has(&[OpKind::Watch])),
            (Capability::Log, has(&[OpKind::Send, OpKind::Poll])),
        ];
        offered.into_iter().filter_map(|(capability, has)| has.then_some(capability)).collect()
    }

    /// Returns `name`, or else the name of the node program.
    pub fn name(&self) -> String {
        const INTERPRETERS: [&str; 6] = ["python3", "python", "node", "java", "sh", "bash"];
        let words = self.node_commands().next().unwrap_or_default().split_whitespace();
        let words = words.map(|word| word.trim_matches(['\'', '"']));
        let mut words = words.filter(|word| !word.starts_with('-'));
        let program = words.find(|word| !INTERPRETERS.contains(word));
        let path = program.and_then(|word| template::path(template::names(word).first()?));
        let program = path.as_deref().or(program);
        let program = program.and_then(|program| Path::new(program).file_name()?.to_str());
        self.name.as_deref().or(program).unwrap_or("cluster").to_string()
    }

    /// Returns the command lines of the members: `run`, and those of the kinds.
    pub(crate) fn node_commands(&self) -> impl Iterator<Item = &str> {
        let of_kinds = self.kinds.iter().filter_map(|kind| kind.run.as_deref());
        self.run.as_deref().into_iter().chain(of_kinds)
    }

    /// Returns whether `key` is a top-level key of descriptions.
    pub fn has_key(key: &str) -> bool {
        static KEYS: LazyLock<Json> =
            LazyLock::new(|| serde_json::to_value(Description::default()).expect("plain data"));
        KEYS.get(key).is_some()
    }

    /// Returns whether nodes have a separate port for peers, which is so if a template names it.
    pub fn has_peer_port(&self) -> bool {
        self.mentions(|name| name.split('.').any(|part| part == "peer"))
    }

    /// Returns whether any template has a placeholder whose name satisfies `is_wanted`.
    pub(crate) fn mentions(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        template::names_in(&to_json(self)).into_iter().any(is_wanted)
    }

    /// Returns whether a template or a patch depends on a setting.
    pub(crate) fn uses_setting(&self, setting: &str) -> bool {
        self.when.contains_key(setting) || self.mentions(|name| name == setting)
    }

    /// Returns whether a template gives this sidecar or service a listen address.
    pub fn listens(&self, name: &str) -> bool {
        to_json(self).to_string().contains(&format!("{{{name}.client"))
    }

    /// Returns the base URL of a node.
    pub(super) fn base(&self, address: SocketAddr) -> String {
        format!("{}://{address}", if self.tls { "https" } else { "http" })
    }

    /// Returns the services and then the sidecars, numbered after `members` members and spares.
    pub fn numbered_sidecars(&self, members: u16) -> BTreeMap<NodeId, Sidecar> {
        let services = self.service_names().map(|name| Sidecar { name: name.clone(), of: None });
        let sidecars = self.sidecars.keys().flat_map(|name| {
            NodeId::first(members).map(|node| Sidecar { name: name.clone(), of: Some(node) })
        });
        (members + 1..).map(NodeId).zip(services.chain(sidecars)).collect()
    }

    /// Returns the names of the processes or containers that all nodes share.
    pub fn service_names(&self) -> impl Iterator<Item = &String> {
        self.services.keys().chain(&self.dependencies)
    }

    /// Returns whether the nodes are processes that splitbrain itself starts.
    pub fn has_own_processes(&self) -> bool {
        !self.is_external() && self.compose.is_none()
    }

    /// Returns whether another program has started the nodes.
    pub fn is_external(&self) -> bool {
        !self.addresses.is_empty() || !self.urls.is_empty()
    }

    /// Returns whether the status identifies the leader.
    pub fn reports_leader(&self) -> bool {
        self.leader.is_some() || self.role.is_some()
    }

    /// Returns whether the keys are divided among groups, each with its own leader.
    pub fn is_sharded(&self) -> bool {
        self.group.is_some()
    }

    /// Returns whether the status has log positions or a lag.
    pub fn reports_position(&self) -> bool {
        self.lag.is_some() || (self.applied.is_some() && self.committed.is_some())
    }

    /// Returns `invariants`, or else those that the status has the fields for.
    pub(super) fn checked_invariants(&self) -> Vec<Invariant> {
        let has_fields = |invariant: &Invariant| match invariant {
            Invariant::ElectionSafety => self.epoch.is_some() && self.reports_leader(),
            Invariant::MonotonicEpoch => self.epoch.is_some(),
            // One field for both is only the end of the node's log, which a new leader may cut off.
            Invariant::MonotonicCommit => {
                self.committed.is_some() && self.committed != self.applied
            }
        };
        let default = || Invariant::ALL.into_iter().filter(has_fields).collect();
        self.invariants.clone().unwrap_or_else(default)
    }

    /// Returns the default number of nodes, if the description implies one.
    pub fn size(&self) -> Option<u16> {
        let given = self.addresses.len().max(self.urls.len()).max(self.services.nodes().len());
        let addresses = u16::try_from(given).ok();
        self.nodes.or(addresses.filter(|count| *count > 0)).or(node_kinds::size(&self.kinds))
    }

    /// Expands settings and environment variables in the keys that are the same for every node and
    /// request, such as pointers and checks.
    ///
    /// # Errors
    ///
    /// If an environment variable that any key uses is not set, or a value is invalid for its key.
    pub(super) fn with_constants(
        &self,
        settings: &BTreeMap<String, String>,
    ) -> Result<Description, String> {
        let values = |name: &str| Some(Json::String(template::setting(settings.get(name)?)));
        let mut variables =
            settings.values().try_for_each(|value| template::require_environment(value));
        let mut json = to_json(self);
        keys::visit(&mut json, &mut |_, scope, text| {
            if variables.is_ok() && !matches!(scope, Scope::Prose | Scope::Setting) {
                variables = template::require_environment(text);
            }
            if let Scope::Constant(later) = scope {
                *text = template::replace(text, |placeholder| {
                    match later.contains(&placeholder.name) {
                        true => placeholder.renamed(placeholder.name),
                        false => template::plain(&placeholder.value(&values)),
                    }
                });
            }
        });
        variables?;
        from_json(&json)
    }

    /// Applies the patches of `when` that match the settings, completes each `create` request, and
    /// removes the keys that have a meaning only with one leader.
    pub fn with(&self, settings: &BTreeMap<String, String>) -> Result<Description, String> {
        let mut json = to_json(self);
        for (name, value) in settings {
            let Some(patches) = self.when.get(name) else { continue };
            if let Some(patch) =
                patches.get(value).or(patches.get("*").filter(|_| !value.is_empty()))
            {
                merge(&mut json, patch);
            }
        }
        let mut whole: Description = from_json(&json)?;
        for request in whole.http.values_mut() {
            let create = request.create.take();
            request.create = create.map(|create| Box::new(create.over(request)));
        }
        if !whole.leaders.is_one() {
            let Description { leader, role, epoch, applied, committed, lag, .. } = &mut whole;
            for pointer in [leader, role, epoch, applied, committed, lag] {
                *pointer = None;
            }
            (whole.promote, whole.owner) = (None, None);
            (whole.group, whole.replicas) = (None, None);
        }
        if whole.leaders == Leaders::Many
            && let Some(ordinary) = whole.consistency.get("linearizable").cloned()
        {
            whole.consistency.entry("local".to_string()).or_insert(ordinary);
        }
        Ok(whole)
    }
}

/// Serializes a description without its unset keys.
pub(crate) fn to_json(description: &Description) -> Json {
    let mut json = serde_json::to_value(description).expect("plain data");
    strip(&mut json);
    if let (Json::Object(keys), Leaders::One) = (&mut json, description.leaders) {
        keys.retain(|key, _| key != "leaders");
    }
    if let (Json::Object(keys), Routing::Mixed) = (&mut json, description.routing) {
        keys.retain(|key, _| key != "routing");
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_create_inherits_the_compare_and_set_request() {
        let text = "http: { compare-and-set: { POST: /swap, create: {} } }";
        let description = Description::parse(text).unwrap().with(&BTreeMap::new()).unwrap();
        let create = description.http[&OpKind::CompareAndSet].create.as_ref();
        assert_eq!(create.and_then(|create| create.post.as_deref()), Some("/swap"));
    }

    #[test]
    fn invariants_follow_from_the_fields_unless_they_are_listed() {
        let checked = |text: &str| {
            Description::parse(text).unwrap().with(&BTreeMap::new()).unwrap().checked_invariants()
        };
        let raft = "role: /r\nepoch: /e\napplied: /a\ncommitted: /c\n";
        assert_eq!(checked(raft), Invariant::ALL);
        assert!(checked(&format!("{raft}invariants: []")).is_empty());
        assert!(checked("role: /r\napplied: /offset\ncommitted: /offset").is_empty());
    }
}
