//! Validates a target description without starting any process. We look for missing keys,
//! conflicting keys and unknown placeholders.
//!
//! For example, `value: $.data.value` isn't a JSON pointer, so we report it at that key and suggest
//! `/data/value`. We collect all problems rather than stopping at the first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use parking_lot::Mutex;
use serde_json::Value as Json;
use splitbrain_history::operation::{Capability, NodeId, OpKind};
use splitbrain_record::Leaders;

use super::isolation::PatchIsolation;
use super::mistakes;
pub use super::placeholders::NameChecker;
use super::placeholders::reserved_names;
use super::spec::TargetSpec;
use crate::description::ClientPort;
use crate::description::network_needs::RealAddress;
use crate::description::pointer::HEADER;
use crate::description::request::Request;
use crate::description::{
    ClientSpec, Containers, Description, External, LOCAL_KEYS, Launch, Links, Protocol,
    REDIRECT_BY_DRIVER, REDIRECT_BY_LOCATION, Status, VARS_FILE, keys, node_kinds, to_json,
    transaction,
};
use crate::processes::{COMMANDS, Settings};
use crate::template::words::CommandLine;
use crate::template::{self, shell};
use splitbrain_config::Problem;
use splitbrain_results::nofollow;

/// We stop collecting after this many problems, since we compare each with all earlier ones.
const PROBLEMS_MAX: usize = 100;

/// How many results [`VALIDATED`] holds.
const VALIDATED_MAX: usize = 16;

/// The latest results, newest first. Every test that we consider is validated with its target, and
/// a target with many patches takes longer than all the rest.
static VALIDATED: Mutex<VecDeque<Validated>> = Mutex::new(VecDeque::new());

/// The arguments and the result of a call to [`problems`].
struct Validated {
    spec: TargetSpec,
    description: Description,
    switches: Vec<String>,
    problems: Vec<Problem>,
}

/// Validates a description with the target's settings, and again with each of its patches.
///
/// For example, `when: { sync: { "0": PATCH } }` changes the description if the `sync` setting is
/// 0, so we validate it again with that value. `switches` names the built-in store's switches,
/// which also count as settings.
pub fn problems(spec: &TargetSpec, description: &Description, switches: &[String]) -> Vec<Problem> {
    let mut validated = VALIDATED.lock();
    let is_same = |known: &&Validated| {
        known.spec == *spec && known.description == *description && known.switches == switches
    };
    if let Some(known) = validated.iter().find(is_same) {
        return known.problems.clone();
    }

    let problems = problems_with_each_patch(spec, description, switches);
    validated.truncate(VALIDATED_MAX - 1);
    validated.push_front(Validated {
        spec: spec.clone(),
        description: description.clone(),
        switches: switches.to_vec(),
        problems: problems.clone(),
    });
    problems
}

fn problems_with_each_patch(
    spec: &TargetSpec,
    description: &Description,
    switches: &[String],
) -> Vec<Problem> {
    let problems_with = |part: &Description, settings: &Settings| match part.with(settings) {
        Ok(patched) => {
            let mut found = validate(&patched, spec, switches);
            found.extend(check_local_level(description, &patched, spec.nodes));
            found
        }
        Err(why) => vec![problem(&["when"], why.to_string())],
    };

    let mut chosen = spec.all_settings();
    let mut all = problems_with(description, &chosen);
    all.extend(unused_compose_settings(description));

    chosen.retain(|name, value| description.patch_for(name, value).is_some());
    let patches_alone = PatchIsolation::new(description);
    for (name, patches) in &description.general.when {
        for value in patches.keys() {
            let mut settings = chosen.clone();
            settings.insert(name.clone(), value.clone());
            let mut patch_problems = problems_with(&patches_alone.only(&settings), &settings);
            patch_problems.retain(|problem| !all.contains(problem));
            if let Some(why) = why_never_applied(description, switches, name, value) {
                patch_problems.push(problem(&[], format!("this never applies: {why}")));
            }

            // Report the new problems inside the patch that causes them.
            let patch_path = splitbrain_config::Path::from_keys(&["when", name, value]);
            for new in patch_problems {
                all.push(Problem { path: patch_path.join(&new.path), ..new });
            }
        }
    }
    all
}

/// Checks that every setting has an effect. Otherwise the report would list a setting that the store
/// never saw.
fn unused_compose_settings(description: &Description) -> Vec<Problem> {
    if description.containers.compose.is_none() {
        return Vec::new();
    }

    let used = description.used_settings();
    let unused = description.general.set.keys().filter(|name| !used.contains(*name));
    let describe = |name: &String| {
        let help = format!("pass it to the Compose file with `env: {{ NAME: \"{{{name}}}\" }}`");
        problem(&["set", name], format!("the setting `{name}` would have no effect; {help}"))
    };
    unused.take(PROBLEMS_MAX).map(describe).collect()
}

/// Rejects local reads that are sent exactly like linearizable ones. The reverse is fine: a
/// canary's patch may weaken `base`'s ordinary reads to local ones.
fn check_local_level(base: &Description, patched: &Description, nodes: u16) -> Option<Problem> {
    let local = template::plain(patched.client.consistency.get("local")?);
    let is_linearizable_in = |description: &Description| {
        let level = description.client.consistency.get("linearizable");
        level.map(template::plain).unwrap_or_default() == local
    };

    let must_differ =
        nodes > 1 && patched.general.leaders != Leaders::Many && patched.client.driver.is_none();
    if !must_differ || !is_linearizable_in(base) || !is_linearizable_in(patched) {
        return None;
    }

    let message =
        "`local` is the same as `linearizable`, so the leader would be compared with itself";
    let help = "give `local` the value that makes a node read its own data, or remove it";
    Some(Problem::at(&["consistency", "local"], message).with_help(help))
}

/// Returns why the patch for this setting and value can never apply, or `None` if it can.
fn why_never_applied(
    description: &Description,
    switches: &[String],
    name: &str,
    value: &str,
) -> Option<String> {
    let Some(setting) = description.general.set.get(name) else {
        let is_switch = switches.iter().any(|switch| switch == name);
        return if is_switch { None } else { Some(format!("`{name}` is not a setting")) };
    };

    let is_possible = value == "*"
        || value == setting.default
        || setting.values.is_empty()
        || setting.values.iter().any(|allowed| allowed == value);
    if is_possible { None } else { Some(format!("`{name}` cannot be `{value}`")) }
}

/// Validates a description whose `when` patches are already applied.
fn validate(description: &Description, spec: &TargetSpec, switches: &[String]) -> Vec<Problem> {
    let mut validator = Validator { description, nodes: spec.nodes, problems: Vec::new() };

    validator.check_required_keys();
    validator.check_operations();
    validator.check_resp_commands();
    validator.check_read_siblings();
    validator.check_transaction();
    validator.check_no_replica();
    validator.check_stream_pointers();
    validator.check_redirect();
    validator.check_tasks();
    validator.check_addresses();
    validator.check_settings_and_variables();
    validator.check_file_names();
    validator.check_shared_network();
    validator.check_read_levels();

    validator.check_external_commands();
    validator.check_pods();
    if description.containers.compose.is_some() {
        validator.check_compose_conflicts();
        validator.check_compose_services();
    } else {
        validator.check_no_compose_keys();
    }

    validator.check_groups();
    validator.check_kinds_and_ports();
    validator.check_names_of_kinds_and_ports();
    validator.check_request_kinds();
    validator.check_status_pointers();
    validator.check_request_pointers();

    validator.check_placeholders(&NameChecker { description, spec, switches });
    validator.check_command_lines();
    validator.problems
}

/// Creates a problem at a key path.
fn problem(keys: &[&str], message: String) -> Problem {
    Problem::new(key_path(keys), message).with_help("docs/reference/keys.md explains every key")
}

/// Converts keys to a path. Within a list, a numeric key is an index.
fn key_path(keys: &[&str]) -> splitbrain_config::Path {
    let is_list = matches!(
        keys,
        ["kinds" | "ports" | "before" | "after" | "after-each", ..] | ["tasks", _, "steps", ..]
    );
    keys.iter().fold(splitbrain_config::Path::root(), |path, key| match key.parse() {
        Ok(index) if is_list => path.index(index),
        _ => path.key(key),
    })
}

/// Collects one description's problems.
struct Validator<'a> {
    description: &'a Description,
    /// The cluster size.
    nodes: u16,
    problems: Vec<Problem>,
}

impl Validator<'_> {
    /// Adds a problem at a key path, unless we already have it.
    fn add(&mut self, keys: &[&str], message: impl Into<String>) {
        let problem = problem(keys, message.into());
        if self.problems.len() < PROBLEMS_MAX && !self.problems.contains(&problem) {
            self.problems.push(problem);
        }
    }

    /// Checks that the target says how to start the nodes and how to send operations.
    fn check_required_keys(&mut self) {
        let description = self.description;
        let Launch { run, kinds, .. } = &description.launch;
        let has_own_commands = !kinds.is_empty() && kinds.iter().all(|kind| kind.run.is_some());
        if description.has_services() && !description.has_own_processes() {
            self.add(&["services"], "`services` needs nodes that are local processes");
        }
        if run.is_none() && !has_own_commands && description.has_own_processes() {
            self.add(&["name"], "a target needs `run`, the command that starts a node");
        }
    }

    /// Checks that the operations are in one protocol, and include reads and writes.
    fn check_operations(&mut self) {
        let client = &self.description.client;
        let key = client.protocol().key();
        let requests = client.requests();
        if [&client.http, &client.resp, &client.grpc].iter().filter(|it| !it.is_empty()).count() > 1
        {
            self.add(&[key], "a target has only one of `http`, `resp` and `grpc`");
        }

        let has_registers =
            requests.contains_key(&OpKind::Read) && requests.contains_key(&OpKind::Write);
        if client.driver.is_none() && !requests.is_empty() && !has_registers {
            self.add(
                &[key],
                format!("a target needs `{key}` with `read` and `write`, or a `driver`"),
            );
        }

        let needed = match client.protocol() {
            Protocol::Http => return,
            Protocol::Resp => "`resp`, its command",
            Protocol::Grpc => "`call`, its method",
        };
        for (kind, _) in requests.iter().filter(|(_, it)| it.protocol().is_none()) {
            self.add(&[key, kind.name()], format!("`{kind}` needs {needed}"));
        }
    }

    /// Checks the commands in the Redis protocol, which we split into words as a shell would.
    fn check_resp_commands(&mut self) {
        for (path, request) in self.description.requests() {
            let steps = request.steps.values().filter(|_| !request.resp.is_empty());
            let inner = [&request.create, &request.prepare].into_iter().flatten();
            let lines = request.resp.iter().chain(inner.flat_map(|inner| &inner.resp));

            for line in lines.map(String::as_str).chain(steps.filter_map(Json::as_str)) {
                let parsed = CommandLine::parse(line).filter(|it| it.comment.is_none());
                if parsed.is_none_or(|parsed| parsed.words.is_empty()) {
                    let advice = "close every quote, and quote a word that begins with `#`";
                    self.add(&path, format!("`{line}` is not a command; {advice}"));
                }
            }
            if !request.resp.is_empty() && (request.body.is_some() || !request.headers.is_empty()) {
                self.add(&path, "a request with `resp` has neither `body` nor `headers`");
            }
        }
    }

    fn check_read_siblings(&mut self) {
        let Some(read) = self.description.client.requests().get(&OpKind::ReadSiblings) else {
            return;
        };
        if read.values.is_none() || read.context.is_none() {
            let message = "`read-siblings` needs the pointers `values` and `context`";
            self.add(&[self.description.client.protocol().key(), "read-siblings"], message);
        }
    }

    /// Checks that some workload can use the `transaction` request.
    fn check_transaction(&mut self) {
        let description = self.description;
        let Some(request) = description.client.requests().get(&OpKind::Transaction) else { return };
        // Conditional transactions need all that batches do.
        let Some(lacking) = transaction::lacking(request, Capability::Batch) else { return };

        let capabilities = description.capabilities();
        let for_lists = [Capability::TransactionalAppend, Capability::ListAppend];
        if description.client.driver.is_none()
            && !for_lists.iter().all(|need| capabilities.contains(need))
        {
            let message =
                format!("no workload can use this `transaction`; even a batch needs {lacking}");
            self.add(&[self.description.client.protocol().key(), "transaction"], message);
        }
    }

    /// Checks that `no-replica` has a condition that distinguishes it from the response for an
    /// absent key.
    fn check_no_replica(&mut self) {
        let no_replica = &self.description.client.no_replica;
        let Some(read) = self.description.client.requests().get(&OpKind::Read) else { return };
        if !no_replica.is_given() {
            return;
        }

        let by_default = BTreeMap::from([("status".to_string(), Json::from(404))]);
        let absent = if read.absent.is_given() { &read.absent.0 } else { &by_default };
        if no_replica.0.iter().all(|(key, wanted)| absent.get(key) == Some(wanted)) {
            let message = "`no-replica` also matches the response for an absent key, so a node \
                           that has lost a key would not be compared; add a condition";
            self.add(&["no-replica"], message);
        }
    }

    /// Checks that watch and log requests have the pointers that we need to read their responses.
    fn check_stream_pointers(&mut self) {
        let description = self.description;
        for (kind, request) in description.client.requests() {
            let Request { results, key, revision, offset, value, .. } = request;
            let needed = match kind {
                OpKind::Watch if [results, revision, key, value].contains(&&None) => {
                    "pointers `results`, `revision`, `key` and `value`"
                }
                OpKind::Send if offset.is_none() => "pointer `offset`",
                OpKind::Poll if [results, offset, value].contains(&&None) => {
                    "pointers `results`, `offset` and `value`"
                }
                _ => continue,
            };
            self.add(
                &[self.description.client.protocol().key(), kind.name()],
                format!("`{kind}` needs the {needed}"),
            );
        }
    }

    fn check_redirect(&mut self) {
        let ClientSpec { redirect, driver, .. } = &self.description.client;
        let Some(redirect) = redirect.as_deref() else { return };

        // A target with a driver may inherit a pointer through `like`. We treat that as `driver`.
        if redirect.is_empty() || redirect.starts_with(['/', '{']) {
            return;
        }

        if driver.is_some() && redirect != REDIRECT_BY_DRIVER {
            let message = format!("expected `driver` for a target with a driver, got `{redirect}`");
            self.add(&["redirect"], message);
        } else if driver.is_none() && redirect != REDIRECT_BY_LOCATION {
            let message = format!("expected a JSON pointer or `location`, got `{redirect}`");
            self.add(&["redirect"], message);
        }
    }

    fn check_tasks(&mut self) {
        let description = self.description;
        for (name, task) in &description.admin.tasks {
            if task.steps.is_empty() {
                self.add(&["tasks", name], format!("the task `{name}` has no steps"));
            }
        }
    }

    /// Checks an external cluster's `addresses` and `urls`.
    fn check_addresses(&mut self) {
        let description = self.description;
        let External { addresses, urls, .. } = &description.external;
        let nodes = usize::from(self.nodes);

        let given = addresses.len();
        if given > 0 && given != nodes {
            let message = format!("expected one address for each of {nodes} nodes, got {given}");
            self.add(&["addresses"], message);
        }

        let has_driver = description.client.driver.is_some();
        if !urls.is_empty() && (urls.len() != nodes || given > 0 || !has_driver) {
            let message = format!(
                "expected one URL for each of {nodes} nodes, a `driver` and no `addresses`"
            );
            self.add(&["urls"], message);
        }

        if given > 0 && description.launch.links == Links::Namespaces {
            self.add(&["links"], "nodes at given `addresses` cannot be put into namespaces");
        }
    }

    fn check_settings_and_variables(&mut self) {
        let description = self.description;
        let Launch { include, vars, files, .. } = &description.launch;

        if description.general.set.contains_key("splitbrain") {
            self.add(&["set", "splitbrain"], "`splitbrain` cannot be the name of a setting");
        }
        // Loading already inlined `include`, so if it is set, it came from a patch.
        if !include.is_empty() {
            self.add(&["include"], "`include` cannot depend on a setting; use `files`");
        }

        for name in vars.keys().filter(|name| !shell::is_variable_name(name)) {
            self.add(&["vars", name], format!("`{name}` is not a valid shell variable name"));
        }
        if files.contains_key(VARS_FILE) && !vars.is_empty() {
            self.add(&["vars"], format!("`vars` would replace the file `{VARS_FILE}`"));
        }
    }

    /// Checks the names that we use in file paths.
    fn check_file_names(&mut self) {
        let Launch { files, sidecars, services, .. } = &self.description.launch;
        for name in files.keys() {
            self.check_file_name("files", name);
        }
        for name in sidecars.keys() {
            self.check_file_name("sidecars", name);
        }
        for name in services.keys() {
            self.check_file_name("services", name);
            if name == COMMANDS {
                self.add(&["services", name], "`commands` is the name of your workload's commands");
            }
        }
    }

    fn check_file_name(&mut self, key: &str, name: &str) {
        if !nofollow::stays_below(Path::new(name)) {
            let message = format!("`{name}` points outside the node's directory; use a plain name");
            self.add(&[key, name], message);
        } else if !template::names(name).is_empty() {
            self.add(&[key, name], format!("the name `{name}` cannot contain a placeholder"));
        }
    }

    /// If the nodes must share the machine's network, checks that nothing needs namespaces.
    fn check_shared_network(&mut self) {
        let description = self.description;
        let Some(why) = description.needs_shared_network() else { return };

        for RealAddress { key, name, advice } in description.real_addresses() {
            let message = format!(
                "`{{{name}}}` bypasses the proxies, so links could not be cut; write {advice}"
            );
            self.add(&[key], message);
        }
        if description.launch.links == Links::Namespaces {
            self.add(&["links"], format!("each namespace has its own address, but {why}"));
        }
    }

    fn check_read_levels(&mut self) {
        let description = self.description;
        for level in description.client.consistency.keys() {
            if !["linearizable", "local", "session", "bounded"].contains(&level.as_str()) {
                let expected = "expected `linearizable`, `local`, `session` or `bounded`";
                self.add(&["consistency", level], format!("{expected}, got `{level}`"));
            }
        }
    }

    /// Checks the commands that observe an external cluster's nodes.
    fn check_external_commands(&mut self) {
        let description = self.description;
        let External { addresses, process, paused, .. } = &description.external;
        if addresses.is_empty() {
            for key in given_keys(description, &["process", "paused"]) {
                self.add(&[key], format!("`{key}` needs `addresses`"));
            }
        }
        if paused.is_some() && process.is_none() {
            self.add(&["paused"], "`paused` needs `process`");
        }
    }

    fn check_pods(&mut self) {
        let Some(spec) = &self.description.external.kubernetes else { return };

        let others = [
            "addresses",
            "urls",
            "compose",
            "services",
            "start",
            "kill",
            "pause",
            "resume",
            "logs",
            "before",
            "after",
            "after-each",
        ];
        for key in given_keys(self.description, &[&LOCAL_KEYS[..], &others].concat()) {
            self.add(&[key], format!("`{key}` cannot be used with `kubernetes`"));
        }

        // To kubectl, an empty value means the current context or namespace, or all pods.
        for (key, value) in
            [("context", &spec.context), ("namespace", &spec.namespace), ("pods", &spec.pods)]
        {
            if value.trim().is_empty() {
                self.add(&["kubernetes", key], format!("`{key}` cannot be empty"));
            }
        }

        let has_driver = self.description.client.driver.is_some();
        if spec.url.as_ref().is_some_and(|url| !has_driver || !url.contains("{client")) {
            self.add(
                &["kubernetes", "url"],
                "`url` needs a `driver`, and `{client}` as its host and port",
            );
        }
    }

    /// Checks that a target without `compose` has none of the keys that need it.
    fn check_no_compose_keys(&mut self) {
        for key in given_keys(self.description, &["containers", "dependencies"]) {
            self.add(&[key], format!("`{key}` needs `compose`, a Compose file"));
        }
    }

    /// Checks that a target with `compose` has no other way to start or control its nodes.
    fn check_compose_conflicts(&mut self) {
        let others = ["addresses", "start", "kill", "pause", "resume", "logs", "before"];
        let conflicting = [&LOCAL_KEYS[..], &others[..]].concat();
        for key in given_keys(self.description, &conflicting) {
            self.add(
                &[key],
                format!("`{key}` cannot be used with `compose`, which starts the nodes"),
            );
        }

        if self.description.launch.kinds.iter().any(|kind| kind.run.is_some()) {
            let message = "a kind cannot have `run` with `compose`, which starts the nodes";
            self.add(&["kinds"], message);
        }
    }

    /// Checks that each node is one service in the Compose file.
    fn check_compose_services(&mut self) {
        let description = self.description;
        let services = &description.containers.nodes;
        let given = services.len();
        let nodes = usize::from(self.nodes);
        if given == 0 {
            self.add(&["compose"], "`compose` needs `containers`, a list of the nodes");
        } else if given != nodes {
            let message = format!("expected one service for each of {nodes} nodes, got {given}");
            self.add(&["containers"], message);
        }

        let Containers { dependencies, client_port, .. } = &description.containers;
        if let Some(ClientPort::PerNode(ports)) = client_port
            && ports.len() != nodes
        {
            self.add(
                &["client-port"],
                format!("expected one port for each of {nodes} nodes, got {}", ports.len()),
            );
        }

        let mut seen = BTreeSet::new();
        for name in services.iter().chain(dependencies) {
            if !seen.insert(name) {
                self.add(&["containers"], format!("the service `{name}` is listed twice"));
            }
        }
    }

    /// Checks that the sharding keys are used together.
    fn check_groups(&mut self) {
        let Status { group, replicas, owner, .. } = &self.description.status;
        for (key, is_given) in [("replicas", replicas.is_some()), ("owner", owner.is_some())] {
            if is_given && group.is_none() {
                self.add(
                    &[key],
                    format!("`{key}` needs `group`, a pointer to the group of a replica"),
                );
            }
        }
        if group.is_some() && owner.as_ref().is_none_or(|owner| owner.kinds().is_empty()) {
            self.add(&["group"], "`group` needs `owner`, a request for the group of `{key}`");
        }
    }

    fn check_kinds_and_ports(&mut self) {
        let description = self.description;
        if let Some(message) = node_kinds::problem(&description.launch.kinds, self.nodes) {
            self.add(&["kinds"], message);
        }
        if !description.launch.ports.is_empty() && !description.external.addresses.is_empty() {
            self.add(&["ports"], "nodes at given `addresses` cannot be given more ports");
        }
    }

    /// Checks that every node kind and port has a name that works in a placeholder, and doesn't
    /// clash with another name.
    fn check_names_of_kinds_and_ports(&mut self) {
        let description = self.description;
        let Launch { kinds, ports, sidecars, services, .. } = &description.launch;

        let mut taken: Vec<&str> = reserved_names();
        let settings = description.general.set.keys();
        taken.extend(sidecars.keys().chain(services.keys()).chain(settings).map(String::as_str));

        let kinds = kinds.iter().map(|kind| ("kinds", kind.name.as_str()));
        let ports = ports.iter().map(|port| ("ports", port.as_str()));
        for (key, name) in kinds.chain(ports) {
            // A name is well-formed if `{name}` is parsed as exactly this placeholder.
            let is_placeholder = template::names(&format!("{{{name}}}")) == [name];
            if !is_placeholder || name.contains('.') {
                self.add(
                    &[key],
                    format!("expected a name of letters, digits and `-`, got `{name}`"),
                );
            } else if taken.contains(&name) || name.parse::<NodeId>().is_ok() {
                self.add(&[key], format!("`{name}` is already a placeholder; use another name"));
            }
            taken.push(name);
        }
    }

    /// Checks that each request has at most one method, command, driver operation or log text.
    fn check_request_kinds(&mut self) {
        for (path, request) in self.description.requests() {
            if let [first, second, ..] = request.kinds()[..] {
                self.add(&path, format!("a request has either `{first}` or `{second}`, not both"));
            }
        }
    }

    fn check_status_pointers(&mut self) {
        let status = &self.description.status;
        let pointers = [
            ("id", &status.id),
            ("group", &status.group),
            ("replicas", &status.replicas),
            ("leader", &status.leader),
            ("role", &status.role),
            ("epoch", &status.epoch),
            ("applied", &status.applied),
            ("committed", &status.committed),
            ("lag", &status.lag),
            ("seconds-behind", &status.seconds_behind),
            ("voters", &status.voters),
            ("learners", &status.learners),
        ];
        for (key, pointer) in pointers {
            self.check_pointer(&[key], pointer.as_deref());
        }

        if let Some(owner) = &status.owner {
            self.check_pointer(&["owner", "group"], owner.group.as_deref());
        }
    }

    fn check_request_pointers(&mut self) {
        for (path, request) in self.description.requests() {
            let pointers = [
                ("value", &request.value),
                ("values", &request.values),
                ("next", &request.next),
                ("version", &request.version),
                ("context", &request.context),
                ("key", &request.key),
                ("revision", &request.revision),
                ("compacted", &request.compacted),
                ("offset", &request.offset),
                ("token", &request.token),
                ("holder", &request.holder),
                ("results", &request.results),
            ];
            for (key, pointer) in pointers {
                self.check_pointer(&[&path[..], &[key]].concat(), pointer.as_deref());
            }
        }
    }

    /// Checks that a pointer follows RFC 6901, names a header, or starts with a filter or a placeholder.
    fn check_pointer(&mut self, path: &[&str], pointer: Option<&str>) {
        let Some(text) = pointer else { return };
        if text.eq_ignore_ascii_case("etag") || text.to_ascii_lowercase().starts_with("x-") {
            self.add(path, format!("`{text}` is not a JSON pointer; write `{HEADER}{text}`"));
        } else if !text.is_empty()
            && !text.starts_with(['/', ':', '{'])
            && !text.starts_with(HEADER)
        {
            // People often write a jq or JSONPath expression instead, such as `$.data.value`.
            let parts = text.trim_start_matches('$').split(['.', '[', ']']);
            let parts = parts.map(|part| part.trim_matches(['\'', '"']));
            let meant = parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
            self.add(path, format!("`{text}` is not a JSON pointer; write `/{meant}`"));
        }
    }

    fn check_placeholders(&mut self, names: &NameChecker<'_>) {
        let mut json = to_json(self.description);
        keys::visit(&mut json, &mut |path, scope, text| {
            for message in names.unknown_in(text, scope) {
                self.add(path, message);
            }
        });
    }

    fn check_command_lines(&mut self) {
        let mut json = to_json(self.description);
        keys::visit(&mut json, &mut |path, scope, text| {
            if (keys::is_command_line(path, scope) || path == ["disk"])
                && let Some(found) = mistakes::problem(text)
            {
                self.problems.push(Problem { path: key_path(path), ..found });
            }
        });
    }
}

/// Returns which of these top-level `keys` the description sets.
fn given_keys(description: &Description, keys: &[&'static str]) -> Vec<&'static str> {
    let mut json = to_json(description);
    // `links` is serialized even if it has its default.
    if description.launch.links == Links::default() {
        json["links"].take();
    }
    keys.iter().copied().filter(|key| !json[*key].is_null()).collect()
}
