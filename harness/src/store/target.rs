//! A store that is ready to be tested: its command lines, probes and clients.
//!
//! The built-in store gets no special treatment. [`names`](super::names) expands the templates.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value as Json, json};
use splitbrain_reports::Diagnostic;
use splitbrain_reports::record::{Invariant, Leaders, Role};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::{Capability, Key, NodeId};

use super::client::driver::{DriverClient, DriverNode};
use super::client::exchange;
use super::client::http::{self, HttpClient};
use super::client::prefix::{KeyPrefix, PrefixedClient};
use super::description::keys;
use super::description::node_kinds::{self, NodeKind};
use super::description::request::{Check, Request, Response};
use super::description::{Description, Launch, Status, VARS_FILE, to_json};
use super::loading::spec::TargetSpec;
use super::names::Names;
use super::program::{output, program_of};
use super::template::shell;
use super::{
    Client, GroupId, MemberChange, Members, NodeStatus, Position, Question, Replica, RequestError,
    Sidecar, Topology,
};
use super::{role, template};
use crate::results::nofollow::Dir;
use crate::results::secret;

/// How long a proxy may take to close a connection when nothing listens behind it.
const PROXY_CLOSE_DELAY: Duration = Duration::from_millis(50);

/// The alias under which the topology remembers the last node that reported itself as the leader.
const LAST_LEADER: &str = "the last leader";

/// A description with its settings applied and its programs found.
pub struct Target {
    spec: TargetSpec,
    settings: Arc<BTreeMap<String, String>>,
    description: Arc<Description>,
    program: PathBuf,
    version: String,
    progress: bool,
    invariants: Vec<Invariant>,
    /// The HTTP client for probes, which bypass the proxies.
    sampler: reqwest::Client,
}

impl Target {
    /// Applies the settings, finds the programs, and runs `version` and `check`.
    pub(super) fn open(spec: &TargetSpec, description: &Description) -> Result<Target, Diagnostic> {
        let unusable = |what: String| Diagnostic {
            message: secret::masked(&what),
            help: "see the keys of a target description in docs/targets.md".to_string(),
        };
        let description = description.with(&spec.all_settings()).map_err(unusable)?;
        let description = description.with_constants(&spec.all_settings()).map_err(unusable)?;
        // No node exists yet, so only settings have values.
        let empty = Topology::default();
        let names = Names { topology: &empty, node: NodeId(1), spec, member: None };
        let line = |line: &Option<String>| match line {
            Some(line) => names.words(line).map(Some).map_err(unusable),
            None => Ok(None),
        };
        let missing = |missing: Diagnostic| Diagnostic {
            help: description.general.install.clone().unwrap_or(missing.help),
            message: missing.message,
        };
        let found = |program: &str| program_of(program).map_err(missing);
        let programs =
            description.node_commands().map(|line| found(&names.words(line).map_err(unusable)?[0]));
        let programs = programs.collect::<Result<Vec<_>, _>>()?;
        // An external cluster has no program.
        let program = programs.into_iter().next().unwrap_or_default();
        if let Some(words) = line(&description.client.driver)? {
            found(&words[0])?;
        }
        let version = match &description.general.version {
            Some(line) => {
                version_in(&run_early(line, spec, &description).map_err(unusable).map_err(missing)?)
            }
            None => String::new(),
        };
        let is_promised =
            description.admin.progress.unwrap_or(description.general.leaders == Leaders::Many);
        let answer = match &description.general.check {
            Some(line) => {
                let refused =
                    |why| format!("the target `{}` refuses these settings: {why}", spec.kind);
                let text = run_early(line, spec, &description);
                Response::new(0, text.map_err(refused).map_err(unusable)?)
            }
            None => Response::default(),
        };
        let progress = is_promised || answer.find("/progress") == Json::Bool(true);
        let invariants = match answer.find("/invariants") {
            Json::Bool(false) => Vec::new(),
            _ => description.checked_invariants(),
        };
        Ok(Target {
            spec: spec.clone(),
            settings: Arc::new(spec.all_settings()),
            sampler: http::client(Duration::from_secs(1), &description)
                .map_err(|error| unusable(format!("{error:#}")))?,
            description: Arc::new(description),
            program,
            version,
            progress,
            invariants,
        })
    }

    fn names<'a>(&'a self, topology: &'a Topology, node: NodeId) -> Names<'a> {
        Names { topology, node, spec: &self.spec, member: None }
    }

    /// Sends a probe or an administrative request to a node, bypassing the proxies. The error
    /// quotes an unexpected answer.
    async fn ask(
        &self,
        request: &Request,
        topology: &Topology,
        node: NodeId,
        member: Option<NodeId>,
        limit: Duration,
    ) -> Result<Response, RequestError> {
        self.ask_about(None, request, topology, node, member, limit).await
    }

    /// Like [`ask`](Target::ask), with a value for `{key}`.
    pub(super) async fn ask_about(
        &self,
        key: Option<&Key>,
        request: &Request,
        topology: &Topology,
        node: NodeId,
        member: Option<NodeId>,
        limit: Duration,
    ) -> Result<Response, RequestError> {
        use RequestError::{Permanent, Transient};
        if let Some(remote) = topology.remote.as_ref().filter(|_| request.needs_host()) {
            let (request, key) = (request.clone(), key.map(|key| key.as_str().to_string()));
            let (status, text) = remote.ask(Question { node, request, member, key, limit }).await?;
            return Ok(Response::new(status, text));
        }
        let names = Names { topology, node, spec: &self.spec, member };
        let endpoints = &topology.nodes[&node];
        if let Some(text) = &request.log {
            let is_logged = endpoints.logged(&names.text(text)).then(Response::default);
            return is_logged.ok_or_else(|| Transient(format!("{text:?} is not in its log")));
        }
        let (answer, success) = if let Some(command) = &request.command {
            let commands =
                topology.commands.as_ref().ok_or(Permanent("no command can be run".into()))?;
            let command = key.map_or(command.clone(), |key| command.replace("{key}", key.as_str()));
            let words = names.words(&command).map_err(Permanent)?;
            program_of(&words[0]).map_err(|missing| Permanent(secret::masked(&missing.message)))?;
            let ended = commands.run(&words, limit).await;
            let (status, text) = ended.map_err(|error| Transient(format!("{error:#}")))?;
            (Response::new(status, text), 0..1)
        } else if let Some(operation) = &request.driver {
            let driver =
                topology.driver.as_ref().ok_or(Permanent("the target has no `driver`".into()))?;
            let values = |name: &str| names.value(name).map(Json::String);
            let mut parameters =
                template::json(request.body.as_ref().unwrap_or(&json!({})), &values);
            if let (Some(key), Some(named)) = (key, parameters.as_object_mut()) {
                named.insert("key".to_string(), json!(key));
            }
            (driver.query(endpoints.client, operation, parameters, limit).await?, 200..300)
        } else if request.line().is_none() {
            let connected = tokio::net::TcpStream::connect(endpoints.client);
            let connected = tokio::time::timeout(limit, connected).await;
            let is_open = match connected {
                // A proxy may listen at this address. It closes the connection if the node is down.
                Ok(Ok(stream)) => {
                    match tokio::time::timeout(PROXY_CLOSE_DELAY, stream.peek(&mut [0])).await {
                        Ok(heard) => heard.is_ok_and(|bytes| bytes > 0),
                        Err(_) => true,
                    }
                }
                _ => false,
            };
            let closed = || Transient(format!("nothing listens at {}", endpoints.client));
            return is_open.then(Response::default).ok_or_else(closed);
        } else {
            let base = self.description.base(endpoints.client);
            let values = |name: &str| match name {
                "key" => key.map(|key| key.as_str().into()),
                "timeout-ms" => Some(Json::from(limit.as_millis().max(1) as u64)),
                name => names.value(name).map(Json::String),
            };
            let headers = &self.description.client.headers;
            let built = request.build(&self.sampler, (&base, headers), &values, limit);
            let answer = exchange::send(built.expect("the request has a method")).await;
            let silent = |_| Transient(format!("no answer within {} ms", limit.as_millis()));
            (answer.map_err(silent)?, 200..300)
        };
        let is_success = request.ok.0.contains_key("status") || success.contains(&answer.status);
        if is_success && request.ok.holds(&answer) {
            return Ok(answer);
        }
        let (status, text) = (answer.status, answer.excerpt());
        Err(match (&request.command, status) {
            (None, _) => Transient(format!("status {status}: {text}")),
            // The shell's exit codes for a command that it cannot execute or find.
            (Some(_), 126 | 127) => Permanent(format!("exit code {status}: {text}")),
            (Some(_), _) if text.is_empty() => {
                Transient(format!("exit code {status} and no output"))
            }
            (Some(_), _) => Transient(format!("exit code {status}: {text}")),
        })
    }

    /// Returns the name used in suites and reports.
    pub fn name(&self) -> &str {
        &self.spec.kind
    }

    /// Returns the specification from which the target was opened.
    pub fn spec(&self) -> &TargetSpec {
        &self.spec
    }

    /// Returns the number of initial members.
    pub fn nodes(&self) -> u16 {
        self.spec.nodes
    }

    /// Returns the initial members with their kinds; none if the description has no `kinds`.
    pub fn kinds(&self) -> impl Iterator<Item = (NodeId, &NodeKind)> {
        node_kinds::assign(&self.description.launch.kinds, self.spec.nodes)
    }

    fn kind(&self, node: NodeId) -> Option<&NodeKind> {
        self.kinds().find_map(|(member, kind)| (member == node).then_some(kind))
    }

    /// Returns the initial members to which clients send operations. There is at least one.
    pub fn client_nodes(&self) -> Vec<NodeId> {
        let has_clients = |node: &NodeId| self.kind(*node).is_none_or(|kind| kind.clients);
        NodeId::first(self.nodes()).filter(has_clients).collect()
    }

    /// Returns whether a node holds replicas, unlike a router or a controller.
    pub fn holds_data(&self, node: NodeId) -> bool {
        self.kind(node).is_none_or(|kind| kind.data)
    }

    /// Returns a node's `ready` request, or else its `status`.
    fn ready_request(&self, node: NodeId) -> Option<&Request> {
        let own = self.kind(node).and_then(|kind| kind.ready.as_ref().or(kind.status.as_ref()));
        own.or(self.description.status.ready.as_ref()).or(self.description.status.request.as_ref())
    }

    /// Returns a node's `status` request. That of the description is meant for nodes with data.
    fn status_request(&self, node: NodeId) -> Option<&Request> {
        let common = self.description.status.request.as_ref().filter(|_| self.holds_data(node));
        self.kind(node).and_then(|kind| kind.status.as_ref()).or(common)
    }

    /// Returns the number of nodes that can join later. They are numbered after the initial members.
    pub fn spares(&self) -> u16 {
        self.spec.spares()
    }

    /// Returns the number of all processes: members, spares, services and sidecars.
    pub fn processes(&self) -> u16 {
        self.nodes() + self.spares() + self.sidecars().len() as u16
    }

    /// Returns the services and sidecars. They are numbered after the members and spares.
    pub fn sidecars(&self) -> BTreeMap<NodeId, Sidecar> {
        self.description.numbered_sidecars(self.nodes() + self.spares())
    }

    /// Returns the settings that have a value, for the report.
    pub fn settings(&self) -> BTreeMap<String, String> {
        let settings = self.spec.all_settings().into_iter();
        settings.filter(|(_, value)| !value.is_empty()).collect()
    }

    /// Returns the path of the node program; empty for an external cluster.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// Returns the version that the program reports.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// Returns the description, with the settings applied.
    pub fn description(&self) -> &Description {
        &self.description
    }

    /// Returns whether a client can read a node's local state.
    pub fn reads_locally(&self) -> bool {
        self.description.capabilities().contains(&Capability::LocalRead)
    }

    /// Returns whether the store promises to serve, without an operator, while a majority is up and
    /// connected, or with many leaders at every running node.
    pub fn promises_progress(&self) -> bool {
        self.progress
    }

    /// Returns the invariants that the store's status must satisfy.
    pub fn invariants(&self) -> Vec<Invariant> {
        self.invariants.clone()
    }

    /// Returns the command line that starts a node, sidecar or service.
    pub fn command(
        &self,
        node: NodeId,
        topology: &Topology,
        is_first_start: bool,
    ) -> anyhow::Result<Vec<String>> {
        let Launch { run, first, spare, services, sidecars, .. } = &self.description.launch;
        let names = self.names(topology, topology.owner(node));
        let more = first.as_ref().filter(|_| node == NodeId(1) && is_first_start);
        let line = match topology.sidecars.get(&node) {
            Some(Sidecar { name, of: None }) => Some(&services[name].run),
            Some(Sidecar { name, .. }) => Some(&sidecars[name]),
            None if node.0 > self.spec.nodes || topology.has_rejoined(node) => spare.as_ref(),
            None => self.kind(node).and_then(|kind| kind.run.as_ref()).or(run.as_ref()),
        };
        let mut words = Vec::new();
        for line in [line, more].into_iter().flatten() {
            words.extend(names.words(line).map_err(anyhow::Error::msg)?);
        }
        let program = words.first_mut().context("there is no command that starts a node")?;
        *program = program_of(program)?.display().to_string();
        Ok(words)
    }

    /// Returns the environment variables of a node, sidecar or service.
    pub fn environment(&self, node: NodeId, topology: &Topology) -> BTreeMap<String, String> {
        let names = self.names(topology, topology.owner(node));
        let env = self.description.launch.env.iter();
        let own = env.map(|(name, text)| (name.clone(), names.expand(text).join(",")));
        topology.environment().into_iter().chain(own).collect()
    }

    /// Expands a command line template for a node.
    pub fn argv(
        &self,
        line: &str,
        node: NodeId,
        topology: &Topology,
    ) -> anyhow::Result<Vec<String>> {
        let names = self.names(topology, node);
        names.words(line).map_err(anyhow::Error::msg)
    }

    /// Returns the files to write into a node's directory before its first start, by name.
    ///
    /// # Errors
    ///
    /// If a value cannot be inserted into a script safely.
    pub fn files(
        &self,
        node: NodeId,
        topology: &Topology,
    ) -> anyhow::Result<BTreeMap<String, String>> {
        let names = self.names(topology, node);
        let mut callers = Vec::new();
        keys::visit(&mut to_json(&self.description), &mut |_, _, text| callers.push(text.clone()));
        let file = |(name, text): (&String, &String)| {
            let is_script = shell::is_script_file(name, text, callers.iter().map(String::as_str));
            let text =
                names.file(text, is_script).map_err(|why| anyhow::anyhow!("{name}: {why}"))?;
            Ok((name.clone(), text))
        };
        let Launch { files, vars, .. } = &self.description.launch;
        let vars = (!vars.is_empty()).then(|| {
            Ok((VARS_FILE.to_string(), names.assignments(vars).map_err(anyhow::Error::msg)?))
        });
        files.iter().map(file).chain(vars).collect()
    }

    /// Returns the arguments that enable the store's own disk fault layer, which is controlled through
    /// files in `folder`; `None` if the store has no such layer.
    pub fn disk_layer(&self, folder: &Path) -> Option<Vec<String>> {
        let folder = folder.display().to_string();
        let disk = self.description.launch.disk.as_ref()?;
        Some(disk.split_whitespace().map(|word| word.replace("{folder}", &folder)).collect())
    }

    /// Probes whether a process is ready. The error quotes its answer.
    pub async fn ready(
        &self,
        topology: &Topology,
        node: NodeId,
        limit: Duration,
    ) -> Result<(), String> {
        let services = &self.description.launch.services;
        let request = match topology.sidecars.get(&node) {
            // A sidecar need not listen anywhere.
            Some(Sidecar { of: Some(_), .. }) => return Ok(()),
            Some(Sidecar { name, .. }) => match services.get(name) {
                Some(service) => service.ready.as_ref(),
                // A container, which has no address on this machine.
                None => return Ok(()),
            },
            None => self.ready_request(node),
        };
        let request = request.cloned().unwrap_or_default();
        let answer = self.ask(&request, topology, node, None, limit).await;
        answer.map(drop).map_err(|why| format!("`{}`: {}", request.title(), String::from(why)))
    }

    /// Reads the status of a node, bypassing the proxies; `None` if it does not answer within `limit`.
    pub async fn status(
        &self,
        topology: &Topology,
        node: NodeId,
        limit: Duration,
    ) -> Option<NodeStatus> {
        let description = &*self.description;
        let request = self.status_request(node).or(self.ready_request(node));
        let request = request.cloned().unwrap_or_default();

        let answer = self.ask(&request, topology, node, None, limit).await.ok()?;
        if !self.holds_data(node) {
            return Some(NodeStatus { replicas: Vec::new() });
        }
        if let Some(id) =
            description.status.id.as_ref().map(|at| answer.find(at)).filter(|id| !id.is_null())
        {
            topology.learn(template::plain(&id), node);
        }
        let items = self.replicas_in(&answer);
        let replicas = items.iter().filter_map(|item| self.replica(item, topology, node));
        Some(NodeStatus { replicas: replicas.collect() })
    }

    /// Asks a node for its status, and returns the error if that fails.
    pub async fn status_error(&self, topology: &Topology, node: NodeId) -> Option<String> {
        let request = self.status_request(node).or(self.ready_request(node))?;
        let limit = self.description.timeouts().status;
        self.ask(request, topology, node, None, limit).await.err().map(String::from)
    }

    /// Returns the part of a status for each replica.
    fn replicas_in(&self, status: &Response) -> Vec<Response> {
        let Some(at) = &self.description.status.replicas else { return vec![status.clone()] };
        let item = |json| Response { json, ..Response::default() };
        match status.find(at) {
            Json::Array(items) => items.into_iter().map(item).collect(),
            _ => Vec::new(),
        }
    }

    /// Parses the status of one replica; `None` if the store is sharded and it names no group.
    fn replica(&self, answer: &Response, topology: &Topology, node: NodeId) -> Option<Replica> {
        let description = &*self.description;
        let part = |at: &Option<String>| at.as_ref().map(|at| answer.find(at));
        let group = match part(&description.status.group) {
            Some(name) => group_named(&name)?,
            None => GroupId::DEFAULT,
        };
        let last_leader = format!("{LAST_LEADER}{}", group.suffix());
        let number = |at: &Option<String>| {
            let value = template::plain(&part(at)?);
            value.parse::<u64>().ok()
        };
        let named =
            part(&description.status.leader).map(|name| topology.node_of(&template::plain(&name)));
        let role = match (part(&description.status.role), named) {
            (Some(role), _) => role::of(&template::plain(&role), &description.status.leader_roles),
            (None, Some(leader)) if leader == Some(node) => Role::Leader,
            (None, Some(_)) => Role::Follower,
            (None, None) => Role::Up,
        };
        if role == Role::Leader {
            topology.learn(last_leader.clone(), node);
        }
        let decimal = |at: &Option<String>| {
            let value = template::plain(&part(at)?).parse::<f64>().ok();
            value.filter(|value| *value >= 0.0)
        };
        let position = match (number(&description.status.applied), decimal(&description.status.lag))
        {
            // In some stores only the leader reports a commit index. Applied entries are committed.
            (Some(applied), _) if description.status.committed.is_some() => Position::Log {
                applied,
                committed: number(&description.status.committed).unwrap_or(applied),
            },
            (_, Some(lag)) => Position::Lag(lag.ceil() as u64),
            _ if description.status.lag.is_some() && role == Role::Leader => Position::Lag(0),
            _ => Position::Unknown,
        };
        Some(Replica {
            group,
            role,
            epoch: number(&description.status.epoch),
            // If nodes report only their role, assume that they follow the last known leader.
            leader: match named {
                // A leader need not name itself.
                Some(leader) => leader.or((role == Role::Leader).then_some(node)),
                None => topology.node_of(&last_leader).filter(|_| role != Role::Up),
            },
            position,
            committed: number(&description.status.committed),
            reported_delay: decimal(&description.status.seconds_behind)
                .map(|seconds| Micros((seconds * 1e6) as u64)),
        })
    }

    /// Asks a node which group owns a key, bypassing the proxies. The error quotes its answer.
    pub async fn owner(
        &self,
        topology: &Topology,
        node: NodeId,
        key: &Key,
        limit: Duration,
    ) -> Result<GroupId, String> {
        let request = self.description.status.owner.as_ref().ok_or("the target has no `owner`")?;
        let key = &self.key_prefix(topology).map_or_else(|| key.clone(), |prefix| prefix.add(key));
        let answer = self.ask_about(Some(key), request, topology, node, None, limit).await?;
        let at = request.group.as_deref().unwrap_or("/group");
        let nothing = || format!("`group: {at}` finds nothing in the answer {}", answer.excerpt());
        group_named(&answer.find(at)).ok_or_else(nothing)
    }

    /// Reports a status pointer that matches nothing at any node. After a start timeout (`is_late`),
    /// falls back to quoting the last status.
    pub async fn diagnose_status(
        &self,
        topology: &Topology,
        is_late: bool,
        limit: Duration,
    ) -> Option<String> {
        let Status { leader, role, epoch, applied, committed, lag, .. } = &self.description.status;
        let (mut answers, mut refused) = (Vec::new(), None);
        for node in NodeId::first(self.spec.nodes).filter(|node| self.holds_data(*node)) {
            match self.ask(self.status_request(node)?, topology, node, None, limit).await {
                Ok(answer) => answers.push(answer),
                Err(why) => refused = Some(format!("`status` of {node}: {}", String::from(why))),
            }
        }
        let Some(last) = answers.last() else { return refused };
        let items: Vec<Response> = answers.iter().flat_map(|all| self.replicas_in(all)).collect();
        if let (Some(at), []) = (&self.description.status.replicas, &items[..]) {
            return Some(format!(
                "`replicas: {at}` finds no replica in the status {}",
                last.excerpt()
            ));
        }
        let keys = [
            ("group", &self.description.status.group),
            ("leader", leader),
            ("role", role),
            ("epoch", epoch),
            ("applied", applied),
            ("committed", committed),
            ("lag", lag),
        ];
        let nowhere = keys.into_iter().find_map(|(key, at)| {
            let at = at.as_ref()?;
            // With `role`, only followers need to name the leader.
            let may_lack = key == "leader" && role.is_some() && self.nodes() == 1;
            let is_nowhere = !may_lack && items.iter().all(|item| item.find(at).is_null());
            let what = || format!("`{key}: {at}` finds nothing in the status {}", last.excerpt());
            is_nowhere.then(what)
        });
        nowhere.or(is_late.then(|| format!("the last status was {}", last.excerpt())))
    }

    /// Asks a node to become the leader, bypassing the proxies. The error quotes its answer.
    pub async fn promote(
        &self,
        topology: &Topology,
        node: NodeId,
        limit: Duration,
    ) -> Result<(), String> {
        let request =
            self.description.admin.promote.as_ref().ok_or("the target has no `promote`")?;
        self.ask(request, topology, node, None, limit).await.map(drop).map_err(String::from)
    }

    /// Asks the node `via` to change the membership, bypassing the proxies. The error quotes its answer.
    pub async fn change_members(
        &self,
        topology: &Topology,
        via: NodeId,
        change: MemberChange,
        limit: Duration,
    ) -> Result<(), String> {
        let Some(request) = change.request(&self.description).1 else {
            return match change {
                // The store promotes its learners by itself.
                MemberChange::Promote(_) => Ok(()),
                _ => Err("the target cannot change its members".to_string()),
            };
        };
        let answer = self.ask(request, topology, via, Some(change.member()), limit).await;
        answer.map(drop).map_err(String::from)
    }

    /// Asks a node for the members of the cluster, bypassing the proxies. The error quotes its answer.
    pub async fn members(
        &self,
        topology: &Topology,
        node: NodeId,
        limit: Duration,
    ) -> Result<Members, String> {
        let Status { members, request: status, .. } = &self.description.status;
        let request = members.as_ref().or(status.as_ref()).ok_or("the target has no `members`")?;
        let answer = self.ask(request, topology, node, None, limit).await?;
        Members::parse(&answer, &self.description, topology)
    }

    /// Tries one step of `after`, `after-each` or a task for a node. Returns its output, or the part
    /// that its `value` points to. `ok` applies to an HTTP step that has no check of its own.
    pub async fn try_step(
        &self,
        topology: &Topology,
        step: &Request,
        ok: &Check,
        node: NodeId,
        limit: Duration,
    ) -> Result<String, RequestError> {
        let answer = self.ask(step, topology, node, None, limit).await?;

        // A full URL names another server, whose answers have another form.
        let is_for_the_store = step.line().is_some_and(|(_, path)| !path.starts_with("http"));
        if is_for_the_store && !step.ok.is_given() && !ok.accepts(&answer) {
            let why =
                format!("status {}, but no success by `ok`: {}", answer.status, answer.excerpt());
            return Err(RequestError::Transient(why));
        }

        Ok(match &step.value {
            Some(pointer) => template::plain(&answer.find(pointer)),
            None => answer.text,
        })
    }

    /// Creates a client that sends requests to `address`, with the timeout `limit`. If the target
    /// redirects, `routes` has the address at which this client reaches each node.
    pub fn client(
        &self,
        topology: &Arc<Topology>,
        address: SocketAddr,
        routes: &BTreeMap<NodeId, SocketAddr>,
        limit: Duration,
    ) -> Box<dyn Client> {
        let client = self.plain_client(topology, address, routes, limit);
        match self.key_prefix(topology) {
            Some(prefix) => Box::new(PrefixedClient { prefix, client }),
            None => client,
        }
    }

    /// Returns the prefix that the keys of a run have in the store, if any.
    pub fn key_prefix(&self, topology: &Topology) -> Option<KeyPrefix> {
        let is_wanted =
            self.description.client.key_prefix.unwrap_or(!self.description.has_own_processes());
        is_wanted.then(|| KeyPrefix::of(&topology.token))
    }

    fn plain_client(
        &self,
        topology: &Arc<Topology>,
        address: SocketAddr,
        routes: &BTreeMap<NodeId, SocketAddr>,
        limit: Duration,
    ) -> Box<dyn Client> {
        if let Some(driver) = topology.driver.clone() {
            let nodes = self
                .description
                .client
                .redirect
                .as_ref()
                .map(|_| DriverNode::table(topology, routes));
            return Box::new(DriverClient {
                driver,
                address,
                nodes,
                limit,
                last: None,
                by: None,
                seen: 0,
            });
        }
        Box::new(HttpClient {
            description: self.description.clone(),
            topology: topology.clone(),
            settings: self.settings.clone(),
            client: http::client(limit, &self.description)
                .expect("the same configuration worked when the target was opened"),
            address,
            routes: routes.clone(),
            redirected_to: None,
            limit,
            seen: None,
            login: None,
            last: Response::default(),
        })
    }
}

/// Returns the group that a string or a number names; `None` for `null` and the empty string.
fn group_named(name: &Json) -> Option<GroupId> {
    Some(GroupId::named(&template::plain(name))).filter(|group| !group.is_default())
}

/// Extracts the version number from the output of the `version` command.
fn version_in(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    let is_version =
        |word: &&str| word.trim_start_matches('v').starts_with(|c: char| c.is_ascii_digit());
    line.split([' ', '\t', '=']).find(is_version).unwrap_or(line).to_string()
}

/// Runs the `check` command of a description, if it has one. If a setting comes from the
/// environment, the check is left until the target is opened.
pub(crate) fn check(spec: &TargetSpec, description: &Description) -> Result<(), String> {
    let is_known = spec.all_settings().values().all(|value| template::names(value).is_empty());
    let Some(check) = description.general.check.as_ref().filter(|_| is_known) else {
        return Ok(());
    };
    run_early(check, spec, description).map(drop)
}

/// Runs `version` or `check`, before any node exists, and returns its output. Here `{folder}` is a
/// temporary directory with those `files` that have no placeholders.
fn run_early(line: &str, spec: &TargetSpec, description: &Description) -> Result<String, String> {
    let write_files = || -> std::io::Result<_> {
        let private = std::fs::Permissions::from_mode(0o700);
        let directory = tempfile::Builder::new().permissions(private).tempdir()?;
        let opened = Dir::trusted(directory.path())?;
        for (name, text) in &description.launch.files {
            if template::names(text).is_empty() {
                opened.write(name, template::text(text, &|_| None).as_bytes())?;
            }
        }
        Ok(directory)
    };
    let directory = template::names(line).contains(&"folder").then(write_files).transpose();
    let directory = directory.map_err(|error| format!("cannot write temporary files: {error}"))?;
    let line = match &directory {
        Some(directory) => line.replace("{folder}", &template::of_path(directory.path())),
        None => line.to_string(),
    };
    let names = Names { topology: &Topology::default(), node: NodeId(1), spec, member: None };
    output(&names.words(&line)?)
}
