//! What a store under test is, as data: how its processes are started, when they are ready, how to
//! talk to it, and what else it can do. docs/targets.md explains every key.
//!
//! Required are `run` (or `addresses`, of a cluster that somebody else starts) and a client (`http` or
//! `driver`). Everything else is a capability: it enables faults, workloads and gates.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;
use splitbrain_workloads::operation::{Capability, NodeId, OpKind};

use super::keys::{self, Scope};
use super::merge::merge;
use super::request::{self, Check, Request};
use super::{Sidecar, template};
use crate::config::from_json;
use crate::config::units::Time;
use crate::store::files::{FilePattern, FileRole};

/// The script that assigns [`Description::vars`].
pub(super) const VARS_FILE: &str = "vars.sh";

/// A store under test. Every text is a template; see docs/targets.md for the names in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Description {
    /// Its name in reports.
    pub name: Option<String>,
    /// Another description, by name or file, which says whatever this one does not.
    pub like: Option<String>,
    /// One line for `list`.
    pub about: Option<String>,
    /// How many nodes.
    pub nodes: Option<u16>,
    /// Its settings and what they are unless a suite changes them.
    pub set: BTreeMap<String, Setting>,
    /// What else is different when a setting has a value, as a JSON merge patch (RFC 7396).
    pub when: BTreeMap<String, BTreeMap<String, Json>>,

    /// The command line that starts a node, the first time and every time after a kill.
    pub run: Option<String>,
    /// What is added to it for the very first start of the first node.
    pub first: Option<String>,
    /// The command line of a node that joins later, which is a spare.
    pub spare: Option<String>,
    /// More processes of each node, by name, such as an agent.
    pub sidecars: BTreeMap<String, String>,
    /// Processes that all nodes share, by name, such as a lock service.
    pub services: BTreeMap<String, Service>,
    /// Environment variables.
    pub env: BTreeMap<String, String>,
    /// Files that are written into the folder of a node before its first start.
    pub files: BTreeMap<String, String>,
    /// Files from the description's directory, which are moved into `files` when it is loaded.
    pub include: Vec<String>,
    /// Shell variables for scripts. They are written to `vars.sh` in each node's directory.
    pub vars: BTreeMap<String, String>,
    /// Commands that run once for each node, before its first start.
    pub before: Vec<String>,
    /// What is asked once, after the first start of all nodes: requests and commands.
    #[serde(deserialize_with = "request::steps")]
    pub after: Vec<Request>,
    /// Whether each node is first started when the one before it answers.
    pub one_by_one: bool,
    /// How long a node may take from its start until it is ready, if that is longer than usual.
    pub start_timeout: Option<Time>,
    /// The address at which nodes listen, if it cannot be chosen; by default one of the run's own.
    pub host: Option<Ipv4Addr>,
    /// How nodes reach each other.
    pub links: Links,
    /// The signal that asks a node to end; SIGTERM by default.
    pub stop: Option<String>,
    /// The exit codes of a node that was asked to end; any by default.
    pub exits: Vec<i32>,
    /// Texts in the log of a node that mean a crash or a failed assertion.
    pub crash: Vec<String>,

    /// Where the nodes of a cluster listen for clients that somebody else starts.
    pub addresses: Vec<SocketAddr>,
    /// The command that starts such a node.
    pub start: Option<String>,
    /// The command that kills one.
    pub kill: Option<String>,
    /// The command that pauses one.
    pub pause: Option<String>,
    /// The command that continues one.
    pub resume: Option<String>,
    /// The command that prints the log of one.
    pub logs: Option<String>,

    /// The request that a node answers when it is ready; by default `status`, and a connection
    /// without that.
    pub ready: Option<Request>,
    /// The request that a node answers with what the next keys lead to.
    pub status: Option<Request>,
    /// Whom the node takes for the leader: a name, a number, an address or an `id`.
    pub leader: Option<String>,
    /// What the node says it is, such as `leader`, `primary`, `master` or `candidate`.
    pub role: Option<String>,
    /// The values of `role` that mean the leader, if the store has other words for it.
    pub leader_roles: Vec<String>,
    /// By what `leader` names the node that answers, if that is none of the above.
    pub id: Option<String>,
    /// The epoch or term.
    pub epoch: Option<String>,
    /// The position up to which the node has applied.
    pub applied: Option<String>,
    /// The position up to which it knows entries to be committed.
    pub committed: Option<String>,
    /// How far it is behind, instead of positions; 0 is not at all.
    pub lag: Option<String>,
    /// How many seconds it says that it is behind its leader, for the report and the gate `lag`.
    pub seconds_behind: Option<String>,
    /// The members that vote.
    pub voters: Option<String>,
    /// The members that do not vote yet.
    pub learners: Option<String>,
    /// How many microseconds the node has been running, by its steady clock.
    pub running: Option<String>,
    /// The time of day of the node, RFC 3339.
    pub time: Option<String>,
    /// The command line with which a person talks to a node.
    pub console: Option<String>,
    /// The command that prints the version.
    pub version: Option<String>,
    /// How its program is installed, for whoever does not have it.
    pub install: Option<String>,
    /// A command that fails if the settings make no sense. It may print `{"progress": true}`.
    pub check: Option<String>,

    /// The command that backs up the store, restores a copy, and prints what the copy holds.
    pub backup: Option<String>,

    /// Whether it promises to serve while a majority is up and connected.
    pub progress: bool,
    /// `false` for a store that accepts no write after a fault until an operator acts.
    pub final_write: Option<bool>,
    /// The request that tells a node to lead.
    pub promote: Option<Request>,
    /// The request that makes `{member}` a member.
    pub add: Option<Request>,
    /// The request that removes `{member}`.
    pub remove: Option<Request>,
    /// Arguments that give a node a file layer which takes orders in `{folder}`.
    pub disk: Option<String>,
    /// Arguments that give a node clocks which `{file}` makes wrong, or `libfaketime`.
    pub clock: Option<String>,
    /// The names of the files in `{data}` that the store keeps its log, its data and so on in.
    pub on_disk: BTreeMap<FileRole, FilePattern>,
    /// Faults that it cannot be put under, and why.
    pub refuses: BTreeMap<String, String>,

    /// What clients ask over HTTP, by operation.
    pub http: BTreeMap<OpKind, Request>,
    /// Headers of every request.
    pub headers: BTreeMap<String, String>,
    /// What a client asks before its first operation; `{login}` is what its `value` leads to.
    pub login: Option<Request>,
    /// Whether the store speaks TLS. Whatever certificate it shows is accepted.
    pub tls: bool,
    /// The certificate of the clients and its key, a PEM file.
    pub certificate: Option<String>,
    /// The header that carries an idempotency key.
    pub once: Option<String>,
    /// What `{consistency}` is, by the promise that a read is asked to keep: `linearizable`,
    /// `local`, `session` and `bounded`.
    pub consistency: BTreeMap<String, Json>,
    /// What every successful answer must say.
    pub ok: Check,
    /// Answers after which an operation certainly never happens.
    pub fails: Vec<Check>,
    /// Where an answer says why.
    pub reason: Option<String>,
    /// Where an answer that did nothing names the node to ask instead.
    pub redirect: Option<String>,
    /// Where an answer says how far the node was, for session reads.
    pub seen: Option<String>,

    /// The command line of a program that carries out operations; see docs/drivers.md.
    pub driver: Option<String>,
    /// What the driver can do beside reads and writes.
    pub can: Vec<Capability>,
}

/// How the nodes of a target reach each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Links {
    /// Each is told the addresses of proxies.
    #[default]
    Proxies,
    /// Each has a network of its own, in which proxies have the addresses of the others.
    Namespaces,
}

/// A setting: its default, or a map that says more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Setting {
    /// What it is when a suite does not say; empty if it is then absent.
    pub default: String,
    /// What it may be; empty for anything.
    pub values: Vec<String>,
    /// What it counts, if the cluster has only so many.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub counts: Option<Quantity>,
    /// One line for `list`.
    pub about: String,
}

/// What a setting can count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Quantity {
    /// All nodes.
    Nodes,
    /// The nodes beside the one that leads.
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Service {
    /// Its command line.
    pub run: String,
    /// The request that it answers when it is ready.
    pub ready: Option<Request>,
}

impl Description {
    /// Reads a description without following `like`.
    pub fn parse(text: &str) -> Result<Description, crate::config::DocumentError> {
        crate::config::parse("target", text).map(|(description, _)| description)
    }

    /// What its clients can do.
    pub fn capabilities(&self) -> Vec<Capability> {
        if self.driver.is_some() {
            return self.can.clone();
        }
        let has = |kinds: &[OpKind]| kinds.iter().all(|kind| self.http.contains_key(kind));
        let reads = |consistency: &str| self.consistency.contains_key(consistency);
        let offered = [
            (Capability::CompareAndSet, has(&[OpKind::CompareAndSet])),
            (Capability::Delete, has(&[OpKind::Delete])),
            (Capability::AtomicList, has(&[OpKind::List])),
            (Capability::LocalRead, reads("local")),
            (Capability::SessionRead, reads("session")),
            (Capability::BoundedRead, reads("bounded")),
            (Capability::Increment, has(&[OpKind::Increment])),
            (Capability::ListAppend, has(&[OpKind::Append, OpKind::ReadList])),
            (Capability::Transaction, has(&[OpKind::Transaction])),
            (Capability::IdempotencyKey, self.once.is_some()),
            (Capability::Lock, has(&[OpKind::Acquire, OpKind::Renew, OpKind::Release])),
            (Capability::FencingToken, has(&[OpKind::WriteGuarded, OpKind::ReadGuarded])),
        ];
        offered.into_iter().filter_map(|(capability, has)| has.then_some(capability)).collect()
    }

    /// Its name, or that of its program.
    pub fn name(&self) -> String {
        const INTERPRETERS: [&str; 6] = ["python3", "python", "node", "java", "sh", "bash"];
        let words = self.run.as_deref().unwrap_or_default().split_whitespace();
        let words = words.map(|word| word.trim_matches(['\'', '"']));
        let mut words = words.filter(|word| !word.starts_with('-'));
        let program = words.find(|word| !INTERPRETERS.contains(word));
        let path = program.and_then(|word| template::path(template::names(word).first()?));
        let program = path.as_deref().or(program);
        let program = program.and_then(|program| Path::new(program).file_name()?.to_str());
        self.name.as_deref().or(program).unwrap_or("cluster").to_string()
    }

    /// Whether a description has this key.
    pub fn has_key(key: &str) -> bool {
        static KEYS: LazyLock<Json> =
            LazyLock::new(|| serde_json::to_value(Description::default()).expect("plain data"));
        KEYS.get(key).is_some()
    }

    /// Whether nodes listen for each other at a port of its own: whether anything names it.
    pub fn has_peer_port(&self) -> bool {
        self.mentions(|name| name.split('.').any(|part| part == "peer"))
    }

    /// Whether one of its texts has such a name in braces.
    pub(crate) fn mentions(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        template::names_in(&to_json(self)).into_iter().any(is_wanted)
    }

    /// Whether a process beside the nodes is told where to listen.
    pub fn listens(&self, beside: &str) -> bool {
        to_json(self).to_string().contains(&format!("{{{beside}.client"))
    }

    /// How the address of a node begins.
    pub(super) fn base(&self, address: SocketAddr) -> String {
        format!("{}://{address}", if self.tls { "https" } else { "http" })
    }

    /// The processes that are no nodes. Their numbers follow those of so many members and spares: first
    /// those that all share, then the agents.
    pub fn beside(&self, members: u16) -> BTreeMap<NodeId, Sidecar> {
        let services = self.services.keys().map(|name| Sidecar { name: name.clone(), of: None });
        let agents = self.sidecars.keys().flat_map(|name| {
            NodeId::first(members).map(|node| Sidecar { name: name.clone(), of: Some(node) })
        });
        (members + 1..).map(NodeId).zip(services.chain(agents)).collect()
    }

    /// How long a node may take to be ready where this is the usual bound.
    pub fn start_timeout_or(&self, usual: Duration) -> Duration {
        self.start_timeout.map_or(usual, |timeout| timeout.duration().max(usual))
    }

    /// Whether nodes say who leads.
    pub fn reports_leader(&self) -> bool {
        self.leader.is_some() || self.role.is_some()
    }

    /// Whether nodes say how far they are.
    pub fn reports_position(&self) -> bool {
        self.lag.is_some() || (self.applied.is_some() && self.committed.is_some())
    }

    /// How many nodes it has if a suite does not say; `None` if it does not say either.
    pub fn size(&self) -> Option<u16> {
        let addresses = u16::try_from(self.addresses.len()).ok();
        self.nodes.or(addresses.filter(|count| *count > 0))
    }

    /// The description with settings and environment variables in the keys that are the same for every
    /// node and every request, such as pointers and checks.
    ///
    /// # Errors
    ///
    /// When a variable that any key names is not set, or a value does not suit its key.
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
                *text = template::replace(text, |place| match later.contains(&place.name) {
                    true => place.renamed(place.name),
                    false => template::plain(&place.value(&values)),
                });
            }
        });
        variables?;
        from_json(&json)
    }

    /// The description with what is different under some settings.
    ///
    /// # Errors
    ///
    /// When a patch makes no description.
    pub fn with(&self, settings: &BTreeMap<String, String>) -> Result<Description, String> {
        let mut json = to_json(self);
        for (name, value) in settings {
            if let Some(patch) = self.when.get(name).and_then(|values| values.get(value)) {
                merge(&mut json, patch);
            }
        }
        let mut whole: Description = from_json(&json)?;
        for request in whole.http.values_mut() {
            let create = request.create.take();
            request.create = create.map(|create| Box::new(create.over(request)));
        }
        Ok(whole)
    }
}

/// A description as people write it: without what is not given.
pub(crate) fn to_json(description: &Description) -> Json {
    let mut json = serde_json::to_value(description).expect("plain data");
    strip(&mut json);
    json
}

/// Leaves out what is not said.
pub(super) fn strip(json: &mut Json) {
    let Json::Object(map) = json else { return };
    for (key, value) in map.iter_mut() {
        // Those are the words of a store.
        const WORDS: [&str; 11] = [
            "body",
            "condition",
            "missing",
            "steps",
            "when",
            "consistency",
            "ok",
            "fails",
            "absent",
            "done",
            "refused",
        ];
        if !WORDS.contains(&key.as_str()) {
            strip(value);
            if let Json::Array(items) = value {
                items.iter_mut().for_each(strip);
            }
        }
    }
    map.retain(|key, value| match value {
        Json::Null => false,
        // These say something even if they are empty.
        _ if ["body", "create", "ready", "final-write"].contains(&key.as_str()) => true,
        Json::Bool(false) => false,
        Json::Array(items) => !items.is_empty(),
        Json::Object(map) => !map.is_empty(),
        _ => true,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_create_is_the_compare_and_set_itself() {
        let text = "http: { compare-and-set: { POST: /swap, create: {} } }";
        let description = Description::parse(text).unwrap().with(&BTreeMap::new()).unwrap();
        let create = description.http[&OpKind::CompareAndSet].create.as_ref();
        assert_eq!(create.and_then(|create| create.post.as_deref()), Some("/swap"));
    }

    #[test]
    fn a_slow_store_gets_more_time_and_no_store_gets_less() {
        let usual = Duration::from_secs(15);
        let bound = |timeout: &str| {
            let text = format!(r#"{{"start-timeout": "{timeout}"}}"#);
            serde_json::from_str::<Description>(&text).unwrap().start_timeout_or(usual)
        };
        assert_eq!(bound("50s"), Duration::from_secs(50));
        assert_eq!(bound("1s"), usual);
        assert_eq!(Description::default().start_timeout_or(usual), usual);
    }
}
