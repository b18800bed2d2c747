//! The target description, which says how to start a store's processes, probe them and send
//! requests. docs/reference/keys.md explains every key.
//!
//! A target needs `run` (or `compose`, or `addresses` for an external cluster) and a client (`http`
//! or `driver`). The other keys enable more faults, workloads and gates. Here is a minimal target:
//!
//! ```text
//! run: ./kv --http {client} --peers {others.dial} --dir {data}
//! http:
//!   read: { GET: "/keys/{key}" }
//!   write: { PUT: "/keys/{key}", body: "{value}" }
//! ```
//!
//! A [`Description`] is a single map in YAML. We group its keys into parts with one file each, such
//! as [`General`], [`Launch`] and [`ClientSpec`]; complex values such as requests have their own
//! file too. `keys` says which placeholders each key can use, `merge` applies the `like` and `when`
//! patches, and `unset` omits unset keys when we write a description.

mod admin;
mod client;
pub(crate) mod conformance;
mod containers;
pub(crate) mod exits;
pub(crate) mod exploration;
mod external;
pub(crate) mod files;
mod general;
pub mod keys;
mod kubernetes;
mod launch;
pub(crate) mod merge;
pub(crate) mod network_needs;
pub(crate) mod node_kinds;
pub(crate) mod pointer;
pub mod program_name;
pub(crate) mod request;
mod response;
mod status;
pub(crate) mod task;
pub(crate) mod timeouts;
pub mod transaction;
pub(crate) mod unset;

pub use self::conformance::Configuration;
pub use self::exploration::{Exploration, Guarantee};
pub use self::files::{FilePattern, FileRole, Files};
pub use self::keys::Scope;
pub use self::request::{Request, ResponseCheck};
pub use self::response::{Protocol, Response};
pub use self::task::Task;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;
use splitbrain_history::operation::{Capability, NodeId, OpKind};
use splitbrain_record::Diagnostic;
use splitbrain_record::{Invariant, Leaders, Restart};

pub use self::admin::{Administration, FailoverMode, Restore};
pub use self::client::{ClientSpec, Routing};
pub use self::containers::{ClientPort, Containers};
pub use self::external::{External, HostPort};
pub use self::general::{General, Quantity, Setting};
pub use self::kubernetes::Kubernetes;
pub use self::launch::{Launch, Links};
pub use self::status::Status;

use self::merge::merge;
use self::unset::strip;
use super::installed;
use super::processes::Sidecar;
use super::template::{self, Values};
use splitbrain_config::{DocumentError, ValueError, from_json};

/// The setting that makes clients pad values; see [`crate::value_size`].
pub const VALUE_SIZE: &str = "value-size";

/// The setting for `{cluster.password}`, which may be empty.
pub(crate) const PASSWORD: &str = "password";

/// The script that assigns [`Launch::vars`].
pub(super) const VARS_FILE: &str = "vars.sh";

/// The [`ClientSpec::redirect`] value for following the `Location` header.
pub(super) const REDIRECT_BY_LOCATION: &str = "location";

/// The [`ClientSpec::redirect`] value for a driver that follows redirects itself.
pub(super) const REDIRECT_BY_DRIVER: &str = "driver";

/// The keys that only make sense when the nodes are local processes.
pub(super) const LOCAL_KEYS: [&str; 8] =
    ["run", "first", "spare", "ports", "sidecars", "one-by-one", "links", "disk"];

/// How to run and talk to a store. Its strings are templates; docs/reference/targets.md lists the
/// placeholders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields, extend("x-docs" = "docs/reference/targets.md"))]
pub struct Description {
    /// The store's name, size, settings and timeouts.
    #[serde(flatten)]
    pub general: General,
    /// How the nodes' processes are started and stopped, and where they keep their data.
    #[serde(flatten)]
    pub launch: Launch,
    /// The keys for nodes that Docker Compose starts.
    #[serde(flatten)]
    pub containers: Containers,
    /// The keys for nodes that another program starts.
    #[serde(flatten)]
    pub external: External,
    /// How to ask a node for its status, and where to find each value in the response.
    #[serde(flatten)]
    pub status: Status,
    /// What an operator can do to the cluster, and when the cluster needs one.
    #[serde(flatten)]
    pub admin: Administration,
    /// How clients send operations and read the responses.
    #[serde(flatten)]
    pub client: ClientSpec,
}

impl<'de> Deserialize<'de> for Description {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Description, D::Error> {
        // Our YAML reader can fill a tuple of structs from one map, while keeping error paths.
        let (general, launch, containers, external, status, admin, client) =
            Deserialize::deserialize(deserializer)?;

        Ok(Description { general, launch, containers, external, status, admin, client })
    }
}

impl Description {
    /// Parses a target description without following `like`.
    pub fn parse(text: &str) -> Result<Description, DocumentError> {
        splitbrain_config::parse("target", text).map(|(description, _)| description)
    }

    /// Returns whether the target says how to send operations. If not, only the user's commands can
    /// test it.
    pub fn has_client(&self) -> bool {
        self.client.driver.is_some() || !self.client.requests().is_empty()
    }

    /// Returns the operations and read levels that the store's clients support.
    pub fn capabilities(&self) -> Vec<Capability> {
        if !self.has_client() {
            return Vec::new();
        }

        // With many leaders, every node responds from its own data, so an ordinary read is local.
        let is_always_local = self.general.leaders == Leaders::Many;
        if self.client.driver.is_some() {
            let mut capabilities = self.client.can.clone();
            if is_always_local && !capabilities.contains(&Capability::LocalRead) {
                capabilities.push(Capability::LocalRead);
            }
            return Capability::with_implied(capabilities);
        }

        let has =
            |kinds: &[OpKind]| kinds.iter().all(|kind| self.client.requests().contains_key(kind));
        let reads = |consistency: &str| self.client.consistency.contains_key(consistency);
        let has_tokens =
            self.client.requests().get(&OpKind::Acquire).is_some_and(|it| it.token.is_some());
        let offered = [
            (Capability::CompareAndSet, has(&[OpKind::CompareAndSet])),
            (Capability::Delete, has(&[OpKind::Delete])),
            (Capability::List, has(&[OpKind::List])),
            (Capability::AtomicList, has(&[OpKind::List])),
            (Capability::LocalRead, is_always_local || reads("local")),
            (Capability::SessionRead, reads("session")),
            (Capability::BoundedRead, reads("bounded")),
            (Capability::Increment, has(&[OpKind::Increment])),
            (Capability::Add, has(&[OpKind::Add])),
            (Capability::Siblings, has(&[OpKind::ReadSiblings, OpKind::WriteSiblings])),
            (Capability::ListAppend, has(&[OpKind::Append, OpKind::ReadList])),
            (Capability::IdempotencyKey, self.client.once.is_some()),
            (Capability::Lock, has(&[OpKind::Acquire, OpKind::Renew, OpKind::Release])),
            (Capability::LockToken, has_tokens),
            (
                Capability::FencingToken,
                has_tokens && has(&[OpKind::WriteGuarded, OpKind::ReadGuarded]),
            ),
            (Capability::Watch, has(&[OpKind::Watch])),
            (Capability::Log, has(&[OpKind::Send, OpKind::Poll])),
        ];
        let in_transactions = self.client.requests().get(&OpKind::Transaction).into_iter();
        offered
            .into_iter()
            .filter(|(_, is_offered)| *is_offered)
            .map(|(capability, _)| capability)
            .chain(in_transactions.flat_map(transaction::capabilities))
            .collect()
    }

    /// Returns `name`, falling back to the node program's name.
    pub fn name(&self) -> String {
        let program = || program_name::in_command(self.node_commands().next()?, &self.general.set);
        let name = self.general.name.clone().or_else(program);
        name.unwrap_or_else(|| "cluster".to_string())
    }

    /// Returns the members' command lines: the top-level `run`, and each kind's `run`.
    pub fn node_commands(&self) -> impl Iterator<Item = &str> {
        let kind_commands = self.launch.kinds.iter().filter_map(|kind| kind.run.as_deref());
        self.launch.run.as_deref().into_iter().chain(kind_commands)
    }

    /// Returns whether `key` is a valid top-level key in a target description.
    pub fn has_key(key: &str) -> bool {
        static KEYS: LazyLock<Json> =
            LazyLock::new(|| serde_json::to_value(Description::default()).expect("plain data"));
        KEYS.get(key).is_some()
    }

    /// Returns whether nodes have a separate peer port, which they do if any template mentions it.
    pub fn has_peer_port(&self) -> bool {
        self.mentions(|name| name.split('.').any(|part| part == "peer"))
    }

    /// Returns whether a node finds its own client address in a list of members, where it may expect
    /// its peer address.
    pub fn dials_own_client_address(&self) -> bool {
        !self.has_peer_port() && self.mentions(|name| name.starts_with("all.dial"))
    }

    /// Returns whether any template has a placeholder whose name satisfies `is_wanted`.
    pub fn mentions(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        template::names_in(&self.own_keys()).into_iter().any(is_wanted)
    }

    /// Returns whether the nodes are told each other's host names, as in `{others.node}:{others.peer.port}`, and
    /// nothing that would become wrong if a node's address changed.
    pub fn names_peers_by_host(&self) -> bool {
        let is_of_others = |owner: &str| {
            ["all", "others", "spares", "seed", "next", "previous"].contains(&owner)
                || owner.parse::<splitbrain_history::operation::NodeId>().is_ok()
        };
        let is_shared_address = |name: &str| {
            let words: Vec<&str> = name.split('.').collect();
            match words[..] {
                [.., "port" | "node" | "id" | "index" | "kind" | "data" | "folder"] => false,
                [owner, _, ..] if is_of_others(owner) => true,
                _ => words.contains(&"advertised"),
            }
        };

        let launch = serde_json::json!(self.launch);
        let text = launch.to_string();
        ["{all.node}:", "{others.node}:"].iter().any(|list| text.contains(list))
            && !template::names_in(&launch).into_iter().any(is_shared_address)
    }

    /// Returns the keys as JSON, without the services.
    fn own_keys(&self) -> Json {
        let mut keys = to_json(self);
        keys["services"] = Json::Null;
        keys
    }

    /// Checks that a node can be restarted with this setting.
    pub fn check_setting(&self, name: &str, value: &str) -> Result<(), Diagnostic> {
        let is_switch = self.general.switches.iter().flatten().any(|switch| switch == name);
        match self.general.set.get(name) {
            None if !is_switch => Err(Diagnostic::new(
                format!("the target has no setting `{name}`"),
                format!(
                    "declare it with `set: {{ {name}: DEFAULT }}`, and write `{{{name}}}` in `run`"
                ),
            )),
            Some(Setting { values, .. })
                if !values.is_empty()
                    && !value.is_empty()
                    && !values.iter().any(|known| known == value) =>
            {
                Err(Diagnostic::new(
                    format!("`{name}` cannot be `{value}`"),
                    format!("expected one of {}", values.join(", ")),
                ))
            }
            _ => Ok(()),
        }
    }

    /// Returns every name that a template, a patch or the package depends on.
    pub fn used_settings(&self) -> BTreeSet<String> {
        let keys = to_json(self);
        let mut used: BTreeSet<String> =
            template::names_in(&keys).into_iter().map(String::from).collect();
        used.extend(self.general.when.keys().cloned());

        let implied = [
            (installed::VERSION, self.general.package.is_some()),
            (VALUE_SIZE, !self.client.requests().is_empty()),
            (PASSWORD, self.mentions(|name| name == "cluster.password")),
        ];
        used.extend(
            implied.iter().filter(|(_, is_used)| *is_used).map(|(name, _)| name.to_string()),
        );
        used
    }

    /// Returns whether the nodes are an application's workers, which need not listen on any port.
    pub fn is_worker(&self) -> bool {
        !self.has_client() && self.status.ready.as_ref().is_some_and(|ready| ready.log.is_some())
    }

    /// Returns whether a template gives this sidecar or service a listen address.
    pub fn listens(&self, name: &str) -> bool {
        to_json(self).to_string().contains(&format!("{{{name}.client"))
    }

    /// Returns all requests, each with the key path at which to report its problems.
    pub(crate) fn requests(&self) -> Vec<(Vec<&str>, &Request)> {
        let Description { launch, status, admin, client, .. } = self;
        let mut requests = Vec::new();

        let single = [
            ("ready", &status.ready),
            ("status", &status.request),
            ("promote", &admin.promote),
            ("add", &admin.add),
            ("promote-learner", &admin.promote_learner),
            ("remove", &admin.remove),
            ("members", &status.members),
            ("owner", &status.owner),
            ("login", &client.login),
        ];
        for (key, request) in single {
            requests.extend(request.iter().map(|request| (vec![key], request)));
        }
        for kind in &launch.kinds {
            requests.extend(
                kind.ready.iter().chain(&kind.status).map(|request| (vec!["kinds"], request)),
            );
        }

        requests.extend(launch.after.iter().map(|step| (vec!["after"], step)));
        requests.extend(launch.after_each.iter().map(|step| (vec!["after-each"], step)));
        for (name, task) in &admin.tasks {
            let name = name.as_str();
            requests.extend(task.steps.iter().map(|step| (vec!["tasks", name, "steps"], step)));
            requests.push((vec!["tasks", name, "observe"], &task.observe));
        }

        let key = client.protocol().key();
        requests.extend(
            client.requests().iter().map(|(kind, request)| (vec![key, kind.name()], request)),
        );
        requests
    }

    /// Returns the dependencies and then the sidecars, numbered after `members` members and spares.
    pub fn numbered_sidecars(&self, members: u16) -> BTreeMap<NodeId, Sidecar> {
        let services =
            self.dependency_names().map(|name| Sidecar { name: name.clone(), parent: None });
        let sidecars = self.launch.sidecars.keys().flat_map(|name| {
            NodeId::first(members).map(|node| Sidecar { name: name.clone(), parent: Some(node) })
        });
        (members + 1..).map(NodeId).zip(services.chain(sidecars)).collect()
    }

    /// Returns whether the nodes are an application: they use services, and are not a store themselves.
    pub fn is_application(&self) -> bool {
        self.has_services() && !self.has_client() && !self.reports_leader()
    }

    /// Returns whether the nodes depend on other targets.
    pub fn has_services(&self) -> bool {
        !self.launch.services.is_empty()
    }

    /// Returns the names of the services that Compose or Kubernetes runs beside the nodes.
    pub fn dependency_names(&self) -> impl Iterator<Item = &String> {
        let pod_dependencies =
            self.external.kubernetes.iter().flat_map(Kubernetes::dependency_names);
        self.containers.dependencies.iter().chain(pod_dependencies)
    }

    /// Returns whether the nodes are processes that splitbrain itself starts.
    pub fn has_own_processes(&self) -> bool {
        !self.is_external() && self.containers.compose.is_none()
    }

    /// Returns the harshest whole-cluster restart that the store's data must survive.
    pub fn survives(&self) -> Restart {
        let has_data = self.mentions(|name| name == "data");
        self.admin.survives.unwrap_or(if has_data {
            Restart::PowerFailure
        } else {
            Restart::Nothing
        })
    }

    /// Returns whether another program starts the nodes.
    pub fn is_external(&self) -> bool {
        !self.external.addresses.is_empty() || !self.external.urls.is_empty() || self.has_pods()
    }

    /// Returns whether the nodes are pods on Kubernetes.
    pub fn has_pods(&self) -> bool {
        self.external.kubernetes.is_some()
    }

    /// Returns the template for the pods' connection strings, if there is one.
    pub fn pod_url(&self) -> Option<&String> {
        self.external.kubernetes.as_ref()?.url.as_ref()
    }

    /// Returns whether the status identifies the leader.
    pub fn reports_leader(&self) -> bool {
        self.status.leader.is_some() || self.status.role.is_some()
    }

    /// Returns whether the keys are divided among groups, each with its own leader.
    pub fn is_sharded(&self) -> bool {
        self.status.group.is_some()
    }

    /// Returns whether the status has log positions or a lag.
    pub fn reports_position(&self) -> bool {
        self.status.lag.is_some()
            || (self.status.applied.is_some() && self.status.committed.is_some())
    }

    /// Returns the invariants to check: `invariants` if given, or else all that the status has
    /// fields for.
    pub(super) fn checked_invariants(&self) -> Vec<Invariant> {
        match &self.status.invariants {
            Some(listed) => listed.clone(),
            None => Invariant::ALL
                .into_iter()
                .filter(|invariant| self.has_fields_for(invariant))
                .collect(),
        }
    }

    fn has_fields_for(&self, invariant: &Invariant) -> bool {
        let Status { epoch, applied, committed, .. } = &self.status;
        match invariant {
            Invariant::ElectionSafety => epoch.is_some() && self.reports_leader(),
            Invariant::MonotonicEpoch => epoch.is_some(),
            // If one field serves as both, it is just the end of the node's log, which a new leader
            // may truncate.
            Invariant::MonotonicCommit => committed.is_some() && committed != applied,
            // The fields don't tell us whether a node stores its epoch before it reports it.
            Invariant::DurableEpoch => false,
        }
    }

    /// Returns the default number of nodes, if the target implies one.
    pub fn size(&self) -> Option<u16> {
        let External { addresses, urls, .. } = &self.external;
        let longest_list = addresses.len().max(urls.len()).max(self.containers.nodes.len());
        let listed = u16::try_from(longest_list).ok().filter(|count| *count > 0);
        self.general.nodes.or(listed).or(node_kinds::size(&self.launch.kinds))
    }

    /// Expands settings and environment variables in the keys that are the same for every node and
    /// request, such as pointers and matchers.
    ///
    /// # Errors
    ///
    /// If any key uses an environment variable that is not set, or a value is invalid for its key.
    pub(super) fn with_constants(
        &self,
        settings: &BTreeMap<String, String>,
    ) -> anyhow::Result<Description> {
        let values = |name: &str| Some(Json::String(template::setting(settings.get(name)?)));
        let mut environment =
            settings.values().try_for_each(|value| template::require_environment(value));

        let mut json = to_json(self);
        keys::visit(&mut json, &mut |_, scope, text| {
            // The visitor can't fail, so save the first error for later.
            if environment.is_ok() && !matches!(scope, Scope::Prose | Scope::Setting) {
                environment = template::require_environment(text);
            }
            if let Scope::Constant(later) = scope {
                *text = expand_except(text, &values, later);
            }
        });

        environment?;
        Ok(from_json(&json)?)
    }

    /// Applies the `when` patches that match the settings, and completes each `create` request.
    /// Unless the store has a single leader, also removes the keys that need one.
    pub fn with(&self, settings: &BTreeMap<String, String>) -> Result<Description, ValueError> {
        let mut whole = self.patched(settings)?;

        let ClientSpec { http, resp, grpc, .. } = &mut whole.client;
        for request in [http, resp, grpc].into_iter().flat_map(BTreeMap::values_mut) {
            let create = request.create.take();
            request.create = create.map(|create| Box::new(create.over(request)));
        }

        if !whole.general.leaders.is_one() {
            whole.remove_single_leader_keys();
        }
        // With many leaders an ordinary read is local.
        if whole.general.leaders == Leaders::Many
            && let Some(ordinary) = whole.client.consistency.get("linearizable").cloned()
        {
            whole.client.consistency.entry("local".to_string()).or_insert(ordinary);
        }
        Ok(whole)
    }

    /// Applies the `when` patches that match the settings.
    fn patched(&self, settings: &BTreeMap<String, String>) -> Result<Description, ValueError> {
        let patches: Vec<&Json> =
            settings.iter().filter_map(|(name, value)| self.patch_for(name, value)).collect();
        // The round trip through JSON is slow, and planning a suite calls this for every fault.
        if patches.is_empty() {
            return Ok(self.clone());
        }

        let mut json = to_json(self);
        for patch in patches {
            merge(&mut json, patch);
        }
        from_json(&json)
    }

    /// Returns the `when` patch for a setting's value. `*` matches any non-empty value.
    pub(crate) fn patch_for(&self, setting: &str, value: &str) -> Option<&Json> {
        let patches = self.general.when.get(setting)?;
        match patches.get(value) {
            None if !value.is_empty() => patches.get("*"),
            exact => exact,
        }
    }

    fn remove_single_leader_keys(&mut self) {
        let Status { leader, role, epoch, applied, committed, lag, group, replicas, .. } =
            &mut self.status;
        for pointer in [leader, role, epoch, applied, committed, lag, group, replicas] {
            *pointer = None;
        }
        self.status.owner = None;
        self.admin.promote = None;
    }
}

/// Expands a template, but leaves the placeholders named in `later` unexpanded.
fn expand_except(text: &str, values: Values<'_>, later: &[&str]) -> String {
    template::replace(text, |placeholder| {
        if later.contains(&placeholder.name) {
            placeholder.renamed(placeholder.name)
        } else {
            template::plain(&placeholder.value(values))
        }
    })
}

/// Serializes a description without its unset keys.
pub fn to_json(description: &Description) -> Json {
    let mut json = serde_json::to_value(description).expect("plain data");
    strip(&mut json);

    // These two keys have non-empty defaults, so `strip` doesn't remove them.
    if let Json::Object(keys) = &mut json {
        if description.general.leaders == Leaders::One {
            keys.retain(|key, _| key != "leaders");
        }
        if description.client.routing == Routing::Mixed {
            keys.retain(|key, _| key != "routing");
        }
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
        let create = description.client.http[&OpKind::CompareAndSet].create.as_ref();
        assert_eq!(create.and_then(|create| create.post.as_deref()), Some("/swap"));
    }

    #[test]
    fn invariants_follow_from_the_fields_unless_they_are_listed() {
        let checked = |text: &str| {
            Description::parse(text).unwrap().with(&BTreeMap::new()).unwrap().checked_invariants()
        };
        let raft = "role: /r\nepoch: /e\napplied: /a\ncommitted: /c\n";
        assert_eq!(checked(raft), Invariant::ALL[..3]);
        assert!(checked(&format!("{raft}invariants: []")).is_empty());
        assert!(checked("role: /r\napplied: /offset\ncommitted: /offset").is_empty());
    }
}
