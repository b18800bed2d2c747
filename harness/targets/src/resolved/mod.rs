//! A target that is ready to be tested, with its command lines, probes and clients.
//!
//! The built-in store gets no special treatment. [`open()`] creates a target, `names` expands its
//! templates, `direct` sends requests to nodes, and `status_probe` reads their status.

mod open;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use splitbrain_history::operation::{Capability, NodeId};
use splitbrain_record::Invariant;
use splitbrain_results::secret;

pub use self::open::{open, open_after, open_to_show, skip_version_queries};
use super::client::Client;
use super::client::connections::Connections;
use super::client::driver::DriverClient;
use super::client::prefix::{KeyPrefix, PrefixedClient};
use super::client::requests::{Attempt, RequestClient};
use super::description::node_kinds::{self, NodeKind};
use super::description::{Description, Launch, Status, VARS_FILE, keys, to_json};
use super::description::{Request, ResponseCheck};
use super::driver::DriverNode;
use super::loading::spec::TargetSpec;
use super::members::{MemberChange, Members};
use super::names::Names;
use super::processes::{Settings, Sidecar};
use super::programs::Programs;
use super::request_error::RequestError;
use super::template::{self, shell};
use super::topology::{Routes, Topology};
use crate::no_proxy;

/// The occasion on which a node starts, which decides its command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Occasion {
    /// The cluster is being formed.
    Bootstrap,
    /// An original member starts again.
    Restart,
    /// The node joins an existing cluster without any data, or did so earlier.
    Join,
}

/// A target description with its settings applied and its programs found.
pub struct Target {
    spec: TargetSpec,
    settings: Arc<BTreeMap<String, String>>,
    description: Arc<Description>,
    pub(super) programs: Programs,
    program: PathBuf,
    version: String,
    progress: bool,
    invariants: Vec<Invariant>,
    /// See [`Topology::offset`].
    offset: u16,
    /// The services that are targets, by name. Their processes are numbered after ours.
    services: BTreeMap<String, Arc<Target>>,
    /// This target with other settings, each opened once.
    variants: parking_lot::Mutex<BTreeMap<Settings, Arc<Target>>>,
    /// The connections for the harness's own requests, which go directly to the nodes.
    pub(super) direct_connections: Connections,
}

impl Target {
    /// Returns the services, by name.
    pub fn services(&self) -> &BTreeMap<String, Arc<Target>> {
        &self.services
    }

    /// Converts a range of this cluster's own process numbers to run-wide IDs.
    fn numbered(&self, numbers: RangeInclusive<u16>) -> impl Iterator<Item = NodeId> + use<> {
        let offset = self.offset;
        numbers.map(move |number| NodeId(offset + number))
    }

    /// Returns the initial members.
    pub fn initial_nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.numbered(1..=self.nodes())
    }

    /// Returns the nodes that can join later.
    pub fn spare_nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.numbered(self.nodes() + 1..=self.nodes() + self.spares())
    }

    /// Returns whether a process is a member or a spare, and not a sidecar or a service.
    pub fn is_node(&self, process: NodeId) -> bool {
        self.initial_nodes().chain(self.spare_nodes()).any(|node| node == process)
    }

    /// Returns all processes, except those in the [`Target::services`].
    pub fn own_processes(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.numbered(1..=self.nodes() + self.spares() + self.sidecars().len() as u16)
    }

    /// Returns how far our process numbers are shifted, to make room for other clusters in the same run.
    pub fn offset(&self) -> u16 {
        self.offset
    }

    /// Maps each name to its processes, leaving out the [`Target::services`].
    pub fn named_processes(&self) -> BTreeMap<String, Vec<NodeId>> {
        let mut named = self.description.named_processes(&self.spec);
        named.values_mut().flatten().for_each(|process| process.0 += self.offset);
        named
    }

    fn names<'a>(&'a self, topology: &'a Topology, node: NodeId) -> Names<'a> {
        Names { topology, node, spec: &self.spec, member: None, routes: None, is_inside: false }
    }

    fn names_inside<'a>(&'a self, topology: &'a Topology, node: NodeId) -> Names<'a> {
        Names { is_inside: true, ..self.names(topology, node) }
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

    /// Returns the initial members with their kinds. Empty if the target has no `kinds`.
    pub fn kinds(&self) -> impl Iterator<Item = (NodeId, &NodeKind)> {
        let kinds = node_kinds::assign(&self.description.launch.kinds, self.spec.nodes);
        self.initial_nodes().zip(kinds.map(|(_, kind)| kind))
    }

    fn kind(&self, node: NodeId) -> Option<&NodeKind> {
        self.kinds().find(|(member, _)| *member == node).map(|(_, kind)| kind)
    }

    /// Returns whether clients send operations to a node while it is a member.
    pub fn has_clients(&self, node: NodeId) -> bool {
        self.kind(node).is_none_or(|kind| kind.clients)
    }

    /// Returns whether a node holds replicas, unlike a router or a controller.
    pub fn holds_data(&self, node: NodeId) -> bool {
        self.kind(node).is_none_or(|kind| kind.data)
    }

    /// Returns a node's `ready` request, falling back to its `status` request.
    pub(super) fn ready_request(&self, node: NodeId) -> Option<&Request> {
        let own = self.kind(node).and_then(|kind| kind.ready.as_ref().or(kind.status.as_ref()));
        own.or(self.description.status.ready.as_ref()).or(self.description.status.request.as_ref())
    }

    /// Returns a node's `status` request. The top-level `status` only applies to nodes that hold
    /// data.
    pub(super) fn status_request(&self, node: NodeId) -> Option<&Request> {
        let own = self.kind(node).and_then(|kind| kind.status.as_ref());
        if self.holds_data(node) { own.or(self.description.status.request.as_ref()) } else { own }
    }

    /// Returns the number of nodes that can join later. They are numbered after the initial members.
    pub fn spares(&self) -> u16 {
        self.spec.spares()
    }

    /// Returns the total number of processes: members, spares, services and sidecars.
    pub fn processes(&self) -> u16 {
        let service_processes: u16 =
            self.services.values().map(|service| service.processes()).sum();
        self.own_processes().count() as u16 + service_processes
    }

    /// Returns the sidecars, and the dependencies in Compose or Kubernetes. They are numbered after the members and spares.
    pub fn sidecars(&self) -> BTreeMap<NodeId, Sidecar> {
        let in_run = |process: NodeId| NodeId(self.offset + process.0);
        let sidecars = self.description.numbered_sidecars(self.nodes() + self.spares());
        let shifted = sidecars.into_iter().map(|(id, Sidecar { name, parent })| {
            (in_run(id), Sidecar { name, parent: parent.map(in_run) })
        });
        shifted.collect()
    }

    /// Returns the settings that have a value, for the report.
    pub fn settings(&self) -> BTreeMap<String, String> {
        let settings = self.spec.all_settings().into_iter();
        let given = settings.filter(|(_, value)| !value.is_empty());
        given
            .map(|(name, value)| (name.clone(), secret::literal::masked_setting(&name, &value)))
            .collect()
    }

    /// Returns the node program's path; empty for an external cluster.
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

    /// Returns whether the store guarantees to keep serving without an operator while a majority is
    /// up and connected. With many leaders, the guarantee applies to every running node.
    pub fn guarantees_progress(&self) -> bool {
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
        occasion: Occasion,
    ) -> anyhow::Result<Vec<String>> {
        let names = self.names_inside(topology, topology.parent(node));
        let mut words = Vec::new();
        if let Some(line) = self.command_template(node, topology, occasion) {
            words.extend(names.words(line)?);
        }
        if occasion == Occasion::Bootstrap
            && node == topology.first()
            && let Some(arguments) = &self.description.launch.first
        {
            words.extend(names.words(arguments)?);
        }

        let program = words.first_mut().context("there is no command that starts a node")?;
        *program = self.programs.find(program)?.display().to_string();

        // We rewrite the scripts in the run's directory ourselves, whenever a setting changes.
        self.programs.first_builds.pin(&mut words, topology.run_directory())?;
        Ok(words)
    }

    /// Returns the unexpanded command line for a service, sidecar, spare or initial member.
    fn command_template(
        &self,
        process: NodeId,
        topology: &Topology,
        occasion: Occasion,
    ) -> Option<&String> {
        let Launch { run, spare, sidecars, .. } = &self.description.launch;
        match topology.sidecars.get(&process) {
            Some(Sidecar { name, .. }) => sidecars.get(name),
            None if topology.own_name(process).0 > self.spec.nodes => spare.as_ref(),
            None if occasion == Occasion::Join => spare.as_ref(),
            None => self.kind(process).and_then(|kind| kind.run.as_ref()).or(run.as_ref()),
        }
    }

    /// Returns the environment variables for a node, sidecar or service.
    pub fn environment(&self, node: NodeId, topology: &Topology) -> BTreeMap<String, String> {
        let names = self.names_inside(topology, topology.parent(node));
        let env = self.description.launch.env.iter();
        let own = env.map(|(name, text)| (name.clone(), names.expand(text).join(",")));
        self.command_environment(topology).into_iter().chain(own).collect()
    }

    /// Returns the environment variables for the target's commands and its driver.
    pub fn command_environment(&self, topology: &Topology) -> BTreeMap<String, String> {
        let mut variables = self.programs.environment().clone();
        variables.extend(no_proxy::variables(&topology.hosts));
        variables.extend(topology.environment());
        variables
    }

    /// Expands an environment variable's value for the user's commands, which connect through
    /// `routes`. A word that contains a list is repeated with commas.
    pub fn variable(&self, text: &str, topology: &Topology, routes: &Routes) -> String {
        Names { routes: Some(routes), ..self.names_inside(topology, NodeId(1)) }.variable(text)
    }

    /// Like [`Target::variable`], for a command line.
    pub fn command_line(
        &self,
        line: &str,
        topology: &Topology,
        routes: &Routes,
    ) -> anyhow::Result<Vec<String>> {
        let names = Names { routes: Some(routes), ..self.names_inside(topology, NodeId(1)) };
        Ok(names.words(line)?)
    }

    /// Expands a command line template for a node.
    pub fn argv(
        &self,
        line: &str,
        node: NodeId,
        topology: &Topology,
    ) -> anyhow::Result<Vec<String>> {
        let names = self.names(topology, node);
        Ok(names.words(line)?)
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
        let Launch { files, vars, .. } = &self.description.launch;

        // A file counts as a script if any string in the description passes it to a shell.
        let mut callers = Vec::new();
        keys::visit(&mut to_json(&self.description), &mut |_, _, text| callers.push(text.clone()));

        let mut expanded = BTreeMap::new();
        for (name, text) in files {
            let is_script = shell::is_script_file(name, text, callers.iter().map(String::as_str));
            let contents = self
                .names_inside(topology, node)
                .file(text, is_script)
                .map_err(|why| anyhow::anyhow!("{name}: {why}"))?;
            expanded.insert(name.clone(), contents);
        }
        if !vars.is_empty() {
            let assignments = names.assignments(vars)?;
            expanded.insert(VARS_FILE.to_string(), assignments);
        }
        Ok(expanded)
    }

    /// Returns the arguments that enable the store's own disk fault layer, which is controlled through
    /// files in `folder`; `None` if the store has no such layer.
    pub fn disk_layer(&self, folder: &Path) -> Option<Vec<String>> {
        let folder = folder.display().to_string();
        let words = template::words::split(self.description.launch.disk.as_ref()?)?;
        Some(words.iter().map(|word| word.replace("{folder}", &folder)).collect())
    }

    /// Probes whether a process is ready. The error quotes its response.
    pub async fn ready(
        &self,
        topology: &Topology,
        node: NodeId,
        limit: Duration,
    ) -> Result<(), RequestError> {
        // A sidecar may not listen anywhere, and a dependency has no address on this machine.
        if topology.sidecars.contains_key(&node) {
            return Ok(());
        }

        let request = self.ready_request(node).cloned().unwrap_or_default();
        let answer = self.ask(&request, topology, node, None, limit).await;
        answer
            .map(drop)
            .map_err(|why| RequestError::Transient(format!("`{}`: {why}", request.title())))
    }

    /// Asks a node directly to become the leader. The error quotes its response.
    pub async fn promote(
        &self,
        topology: &Topology,
        node: NodeId,
        limit: Duration,
    ) -> Result<(), RequestError> {
        let request = self
            .description
            .admin
            .promote
            .as_ref()
            .ok_or_else(|| RequestError::not_described("promote"))?;
        self.ask(request, topology, node, None, limit).await.map(drop)
    }

    /// Asks the node `via` directly to change the membership. The error quotes its response.
    pub async fn change_members(
        &self,
        topology: &Topology,
        via: NodeId,
        change: MemberChange,
        limit: Duration,
    ) -> Result<(), RequestError> {
        let (_, request) = change.request(&self.description);
        let Some(request) = request else {
            return match change {
                // The store promotes its learners by itself.
                MemberChange::Promote(_) => Ok(()),
                _ => {
                    Err(RequestError::Permanent("the target cannot change its members".to_string()))
                }
            };
        };

        let answer = self.ask(request, topology, via, Some(change.member()), limit).await;
        answer.map(drop)
    }

    /// Asks a node directly for the cluster's members. The error quotes its response.
    pub async fn members(
        &self,
        topology: &Topology,
        node: NodeId,
        limit: Duration,
    ) -> Result<Members, RequestError> {
        let Status { members, request: status, .. } = &self.description.status;
        let request = members
            .as_ref()
            .or(status.as_ref())
            .ok_or_else(|| RequestError::not_described("members"))?;
        let answer = self.ask(request, topology, node, None, limit).await?;
        Members::parse(&answer, &self.description, topology)
    }

    /// Tries one `after`, `after-each` or task step for a node. Returns the step's output, or the
    /// part that its `value` points to. `ok` applies to an HTTP step that has no matcher of its
    /// own.
    pub async fn try_step(
        &self,
        topology: &Topology,
        step: &Request,
        ok: &ResponseCheck,
        node: NodeId,
        limit: Duration,
    ) -> Result<String, RequestError> {
        let answer = self.ask(step, topology, node, None, limit).await?;

        // A full URL names another server, whose responses don't look like the store's.
        let is_for_the_store = step.protocol().is_some()
            && step.line().is_none_or(|(_, path)| !path.starts_with("http"));
        if is_for_the_store && !step.ok.is_given() && !ok.accepts(&answer) {
            let why = format!("`ok` does not match {}", answer.summary());
            return Err(RequestError::Transient(why));
        }

        Ok(match &step.value {
            Some(pointer) => template::plain(&answer.find(pointer)),
            None => answer.text,
        })
    }

    /// Creates a client that reaches `node` at `address`, with the timeout `limit`. If the target
    /// redirects, `routes` has the address at which this client reaches each node.
    pub fn client(
        &self,
        topology: &Arc<Topology>,
        node: NodeId,
        address: SocketAddr,
        routes: &BTreeMap<NodeId, SocketAddr>,
        limit: Duration,
    ) -> Box<dyn Client> {
        let client = self.plain_client(topology, node, address, routes, limit);
        let prefixes_keys = self.key_prefix(topology).is_some();
        if !prefixes_keys && self.description.has_own_processes() {
            return client;
        }

        let prefix = KeyPrefix::for_cluster(&topology.token);
        Box::new(PrefixedClient { prefix, prefixes_keys, client })
    }

    /// Returns the prefix that this run's keys have in the store, if any.
    pub fn key_prefix(&self, topology: &Topology) -> Option<KeyPrefix> {
        let is_wanted =
            self.description.client.key_prefix.unwrap_or(!self.description.has_own_processes());
        is_wanted.then(|| KeyPrefix::for_cluster(&topology.token))
    }

    /// Creates a client that sends requests to `address`, through the driver if there is one, and
    /// otherwise by itself. Unlike [`Target::client`], it adds no key prefix. `routes` has the
    /// address at which the client reaches each node, for following redirects.
    fn plain_client(
        &self,
        topology: &Arc<Topology>,
        node: NodeId,
        address: SocketAddr,
        routes: &BTreeMap<NodeId, SocketAddr>,
        limit: Duration,
    ) -> Box<dyn Client> {
        if let Some(driver) = topology.driver.clone() {
            // A driver follows redirects whenever it gets the node table, so only send the table if
            // the target sets `redirect`.
            let redirect = self.description.client.redirect.as_ref();
            let nodes = redirect.map(|_| DriverNode::table(topology, routes));
            return Box::new(DriverClient::new(driver, address, nodes, limit));
        }

        Box::new(RequestClient {
            description: self.description.clone(),
            topology: topology.clone(),
            settings: self.settings.clone(),
            connections: Connections::new(self.direct_connections.protocols.clone()),
            node,
            address,
            routes: routes.clone(),
            limit,
            seen: None,
            login: None,
            last: Attempt::default(),
        })
    }
}
