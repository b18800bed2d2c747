//! Validation of a description: missing keys, conflicting keys and unknown placeholders. It starts
//! no process.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use splitbrain_workloads::operation::{NodeId, OpKind};

use super::spec::TargetSpec;
use crate::config::{self, Problem, nearest};
use crate::results::nofollow;
use crate::store::description::keys::{self, Scope};
use crate::store::description::network_needs::RealAddress;
use crate::store::description::node_kinds;
use crate::store::description::request::Request;
use crate::store::description::{
    ClientSpec, Containers, Description, LOCAL_KEYS, Launch, Links, REDIRECT_BY_DRIVER,
    REDIRECT_BY_LOCATION, Status, VARS_FILE, to_json,
};
use crate::store::template;
use crate::store::template::{operators, shell};

/// Validates a description with the target's settings, and with each patch of `when`. `switches`
/// are the names that `{set}` passes on.
pub(crate) fn problems(
    spec: &TargetSpec,
    description: &Description,
    switches: &[String],
) -> Vec<Problem> {
    let of = |settings: &BTreeMap<String, String>| match description.with(settings) {
        Ok(description) => NameChecker { description: &description, spec, switches }.problems(),
        Err(why) => vec![problem(&["when"], why)],
    };
    let mut all = of(&spec.all_settings());
    for (name, patches) in &description.general.when {
        let setting = description.general.set.get(name);
        for value in patches.keys() {
            let mut settings = spec.all_settings();
            settings.insert(name.clone(), value.clone());
            let mut found = of(&settings);
            found.retain(|problem| !all.contains(problem));
            let never = match setting {
                None if !switches.contains(name) => Some(format!("`{name}` is no setting")),
                _ if value == "*" => None,
                Some(setting) if !setting.values.is_empty() && !setting.values.contains(value) => {
                    (*value != setting.default).then(|| format!("`{name}` cannot be `{value}`"))
                }
                _ => None,
            };
            let never = never.map(|why| problem(&[], format!("this never applies: {why}")));
            let at = config::Path::of(&["when", name, value]);
            let found = found.into_iter().chain(never);
            all.extend(found.map(|found| Problem { path: at.join(&found.path), ..found }));
        }
    }
    all
}

fn problem(keys: &[&str], message: String) -> Problem {
    let is_list = matches!(
        keys,
        ["kinds" | "ports" | "before" | "after" | "after-each", ..] | ["tasks", _, "steps", ..]
    );
    let path = keys.iter().fold(config::Path::root(), |path, key| match key.parse() {
        Ok(index) if is_list => path.index(index),
        _ => path.key(key),
    });
    Problem {
        help: Some("docs/targets.md explains every key".into()),
        ..Problem::new(path, message)
    }
}

/// Checks the keys and placeholders of one target.
pub(crate) struct NameChecker<'a> {
    /// The description with the patches of `when` applied.
    pub(crate) description: &'a Description,
    pub(crate) spec: &'a TargetSpec,
    pub(crate) switches: &'a [String],
}

const LISTS: [&str; 3] = ["all", "others", "spares"];
const ADDRESSES: [&str; 4] = ["client", "peer", "dial", "advertised"];
const RELATIVES: [&str; 4] = ["seed", "previous", "next", "member"];
const OF_A_PROCESS: [&str; 5] = ["node", "id", "folder", "data", "log"];
const BEFORE_CLUSTER: [&str; 5] = ["installed", "nodes", "set", "splitbrain", "user"];
const OF_THE_CLUSTER: [&str; 2] = ["cluster", "cluster.password"];

impl NameChecker<'_> {
    fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |keys: &[&str], what: String| {
            let problem = problem(keys, what);
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        };
        self.check_keys(&mut add);
        self.check_compose(&mut add);
        self.check_groups(&mut add);
        self.check_kinds_and_ports(&mut add);
        self.check_answers(&mut add);
        keys::visit(&mut to_json(self.description), &mut |path, scope, text| {
            self.unknown_in(text, scope).into_iter().for_each(|what| add(path, what));
        });
        keys::visit(&mut to_json(self.description), &mut |path, scope, text| {
            if keys::is_command_line(path, scope)
                && let Some(found) = operators::problem(text)
            {
                problems.push(Problem { help: found.help, ..problem(path, found.message) });
            }
        });
        problems
    }

    fn check_keys(&self, add: &mut impl FnMut(&[&str], String)) {
        let Launch { run, files, sidecars, services, .. } = &self.description.launch;
        let addresses = &self.description.external.addresses;
        let ClientSpec { http, driver, .. } = &self.description.client;
        let kinds = &self.description.launch.kinds;
        let has_own_commands = !kinds.is_empty() && kinds.iter().all(|kind| kind.run.is_some());
        if run.is_none() && !has_own_commands && self.description.has_own_processes() {
            add(&["name"], "a target needs `run`, the command that starts a node".into());
        }
        let has_registers = http.contains_key(&OpKind::Read) && http.contains_key(&OpKind::Write);
        if driver.is_none() && !has_registers {
            add(&["http"], "a target needs `http` with `read` and `write`, or a `driver`".into());
        }
        if let Some(read) = http.get(&OpKind::ReadSiblings)
            && (read.values.is_none() || read.context.is_none())
        {
            let what = "`read-siblings` needs the pointers `values` and `context`";
            add(&["http", "read-siblings"], what.into());
        }
        let no_replica = &self.description.client.no_replica.0;
        if let Some(read) = http.get(&OpKind::Read).filter(|_| !no_replica.is_empty()) {
            let by_default = BTreeMap::from([("status".to_string(), 404.into())]);
            let absent = if read.absent.is_given() { &read.absent.0 } else { &by_default };
            if no_replica.iter().all(|(key, wanted)| absent.get(key) == Some(wanted)) {
                let what = "`no-replica` also matches the answer for an absent key, so a node \
                            that has lost a key would not be compared; add a condition";
                add(&["no-replica"], what.into());
            }
        }
        for (kind, request) in http {
            let Request { results, key, revision, offset, value, .. } = request;
            let (pointers, names): (&[_], _) = match kind {
                OpKind::Watch => (
                    &[results, revision, key, value],
                    "pointers `results`, `revision`, `key` and `value`",
                ),
                OpKind::Send => (&[offset], "pointer `offset`"),
                OpKind::Poll => {
                    (&[results, offset, value], "pointers `results`, `offset` and `value`")
                }
                _ => continue,
            };
            if pointers.contains(&&None) {
                add(&["http", kind.name()], format!("`{kind}` needs the {names}"));
            }
        }
        match (self.description.client.redirect.as_deref(), driver) {
            (None, _)
            | (Some(REDIRECT_BY_DRIVER), Some(_))
            | (Some(REDIRECT_BY_LOCATION), None) => {}
            // With a driver, a pointer that `like` has inherited counts as `driver`.
            (Some(pointer), _) if pointer.is_empty() || pointer.starts_with(['/', '{']) => {}
            (Some(other), None) => {
                add(&["redirect"], format!("expected a JSON pointer or `location`, got `{other}`"))
            }
            (Some(other), Some(_)) => add(
                &["redirect"],
                format!("expected `driver` for a target with a driver, got `{other}`"),
            ),
        }
        for (name, _) in
            self.description.admin.tasks.iter().filter(|(_, task)| task.steps.is_empty())
        {
            add(&["tasks", name], format!("the task `{name}` has no step"));
        }
        let (given, nodes) = (addresses.len(), self.spec.nodes);
        if given > 0 && given != usize::from(nodes) {
            add(
                &["addresses"],
                format!("expected one address for each of {nodes} nodes, got {given}"),
            );
        }
        let urls = self.description.external.urls.len();
        if urls > 0 && (urls != usize::from(nodes) || given > 0 || driver.is_none()) {
            let what = format!(
                "expected one URL for each of {nodes} nodes, a `driver` and no `addresses`"
            );
            add(&["urls"], what);
        }
        let is_apart = self.description.launch.links == Links::Namespaces;
        if is_apart && given > 0 {
            add(&["links"], "nodes at given `addresses` cannot be put into namespaces".into());
        }
        if self.description.general.set.contains_key("splitbrain") {
            add(&["set", "splitbrain"], "`splitbrain` cannot be the name of a setting".into());
        }
        if !self.description.launch.include.is_empty() {
            add(&["include"], "`include` cannot depend on a setting; use `files`".into());
        }
        for name in
            self.description.launch.vars.keys().filter(|name| !shell::is_variable_name(name))
        {
            add(&["vars", name], format!("`{name}` is not the name of a shell variable"));
        }
        if files.contains_key(VARS_FILE) && !self.description.launch.vars.is_empty() {
            add(&["vars"], format!("`vars` would replace the file `{VARS_FILE}`"));
        }
        let files = files.keys().map(|name| ("files", name));
        let processes = sidecars.keys().map(|name| ("sidecars", name));
        for (key, name) in
            files.chain(processes).chain(services.keys().map(|name| ("services", name)))
        {
            if !nofollow::stays_below(Path::new(name)) {
                add(
                    &[key, name],
                    format!("`{name}` leads out of the node's directory; use a plain name"),
                );
            } else if !template::names(name).is_empty() {
                add(&[key, name], format!("the name `{name}` cannot have a name in braces"));
            }
        }
        if let Some(why) = self.description.needs_shared_network() {
            for RealAddress { key, name, advice } in self.description.real_addresses() {
                add(
                    &[key],
                    format!(
                        "`{{{name}}}` leads past the proxies, so links could not be cut; write {advice}"
                    ),
                );
            }
            if is_apart {
                add(&["links"], format!("each namespace has its own address, but {why}"));
            }
        }
        for row in self.description.client.consistency.keys() {
            if !["linearizable", "local", "session", "bounded"].contains(&row.as_str()) {
                let expected = "expected `linearizable`, `local`, `session` or `bounded`";
                add(&["consistency", row], format!("{expected}, got `{row}`"));
            }
        }
    }

    /// Checks the keys of a target with `compose`, and that no other target has them.
    fn check_compose(&self, add: &mut impl FnMut(&[&str], String)) {
        let Containers { compose, dependencies, .. } = &self.description.containers;
        let Launch { services, links, .. } = &self.description.launch;
        let set = &self.description.general.set;
        let mut keys = to_json(self.description);
        if *links == Links::default() {
            keys["links"].take();
        }
        let given = |names: &[&'static str]| -> Vec<&'static str> {
            names.iter().copied().filter(|key| !keys[*key].is_null()).collect()
        };
        let external = given(&["process", "paused"]);
        for key in external.into_iter().filter(|_| self.description.external.addresses.is_empty()) {
            add(&[key], format!("`{key}` needs `addresses`"));
        }
        if self.description.external.paused.is_some() && self.description.external.process.is_none()
        {
            add(&["paused"], "`paused` needs `process`".into());
        }
        if compose.is_none() {
            let list = (!services.nodes().is_empty()).then_some("services");
            for key in given(&["client-port", "dependencies"]).into_iter().chain(list) {
                add(&[key], format!("`{key}` in this form needs `compose`, a Compose file"));
            }
            return;
        }
        let others = ["addresses", "start", "kill", "pause", "resume", "logs", "before"];
        for key in [given(&LOCAL_KEYS), given(&others)].concat() {
            add(&[key], format!("`{key}` cannot be used with `compose`, which starts the nodes"));
        }
        if self.description.launch.kinds.iter().any(|kind| kind.run.is_some()) {
            add(
                &["kinds"],
                "a kind cannot have `run` with `compose`, which starts the nodes".into(),
            );
        }
        match (services.nodes().len(), usize::from(self.spec.nodes)) {
            (0, _) => add(&["compose"], "`compose` needs `services`, a list of the nodes".into()),
            (given, nodes) if given == nodes => {}
            (given, nodes) => add(
                &["services"],
                format!("expected one service for each of {nodes} nodes, got {given}"),
            ),
        }
        let mut seen = BTreeSet::new();
        for name in services.nodes().iter().chain(dependencies).filter(|name| !seen.insert(*name)) {
            add(&["services"], format!("the service `{name}` is listed twice"));
        }
        // A report would name it as a setting of the store.
        for name in set.keys().filter(|name| !self.description.uses_setting(name)) {
            let help =
                format!("pass it to the Compose file with `env: {{ NAME: \"{{{name}}}\" }}`");
            add(&["set", name], format!("the setting `{name}` would have no effect; {help}"));
        }
    }

    /// Checks that the keys of a sharded store come together.
    fn check_groups(&self, add: &mut impl FnMut(&[&str], String)) {
        let Status { group, replicas, owner, .. } = &self.description.status;
        for (key, is_given) in [("replicas", replicas.is_some()), ("owner", owner.is_some())] {
            if is_given && group.is_none() {
                add(&[key], format!("`{key}` needs `group`, a pointer to the group of a replica"));
            }
        }
        if group.is_some() && owner.as_ref().is_none_or(|owner| owner.kinds().is_empty()) {
            add(&["group"], "`group` needs `owner`, a request for the group of `{key}`".into());
        }
    }

    fn check_kinds_and_ports(&self, add: &mut impl FnMut(&[&str], String)) {
        let Launch { kinds, ports, sidecars, services, .. } = &self.description.launch;
        let set = &self.description.general.set;
        let addresses = &self.description.external.addresses;
        if let Some(what) = node_kinds::problem(kinds, self.spec.nodes) {
            add(&["kinds"], what);
        }
        if !ports.is_empty() && !addresses.is_empty() {
            add(&["ports"], "nodes at given `addresses` cannot be given more ports".into());
        }
        // The names of kinds and ports become part of placeholders, where they must be unambiguous.
        let others = ["kind", "port", "host", "ipv6", "env", "pid", "run", "timeout-ms"];
        let built_in: [&[&str]; _] = [
            &LISTS,
            &RELATIVES,
            &ADDRESSES,
            &OF_A_PROCESS,
            &BEFORE_CLUSTER,
            &OF_THE_CLUSTER,
            &others,
        ];
        let mut taken = built_in.concat();
        taken.extend(sidecars.keys().chain(services.keys()).chain(set.keys()).map(String::as_str));
        let kinds = kinds.iter().map(|kind| ("kinds", kind.name.as_str()));
        for (key, name) in kinds.chain(ports.iter().map(|port| ("ports", port.as_str()))) {
            if template::names(&format!("{{{name}}}")) != [name] || name.contains('.') {
                add(&[key], format!("expected a name of letters, digits and `-`, got `{name}`"));
            } else if taken.contains(&name) || name.parse::<NodeId>().is_ok() {
                add(&[key], format!("`{name}` already has a meaning in braces; use another name"));
            }
            taken.push(name);
        }
    }

    fn is_kind(&self, name: &str) -> bool {
        self.description.launch.kinds.iter().any(|kind| kind.name == name)
    }

    fn is_port(&self, name: &str) -> bool {
        self.description.launch.ports.iter().any(|port| port == name)
    }

    /// Checks that each request has one kind, and that pointers have the form of RFC 6901.
    fn check_answers(&self, add: &mut impl FnMut(&[&str], String)) {
        let description = self.description;
        let mut pointers = vec![
            (vec!["id"], &description.status.id),
            (vec!["group"], &description.status.group),
            (vec!["replicas"], &description.status.replicas),
            (vec!["leader"], &description.status.leader),
            (vec!["role"], &description.status.role),
            (vec!["epoch"], &description.status.epoch),
            (vec!["applied"], &description.status.applied),
            (vec!["committed"], &description.status.committed),
            (vec!["lag"], &description.status.lag),
            (vec!["seconds-behind"], &description.status.seconds_behind),
            (vec!["voters"], &description.status.voters),
            (vec!["learners"], &description.status.learners),
        ];
        pointers.extend(
            description.status.owner.iter().map(|owner| (vec!["owner", "group"], &owner.group)),
        );
        let http: Vec<(String, &Request)> = description
            .client
            .http
            .iter()
            .map(|(kind, request)| (kind.to_string(), request))
            .collect();
        let Status { ready, request: status, .. } = &description.status;
        let promote = &description.admin.promote;
        let login = &description.client.login;
        let single = [("ready", ready), ("status", status), ("promote", promote), ("login", login)];
        let single =
            single.into_iter().filter_map(|(key, given)| Some((vec![key], given.as_ref()?)));
        let steps = description.launch.after.iter().map(|request| (vec!["after"], request));
        let of_each =
            description.launch.after_each.iter().map(|request| (vec!["after-each"], request));
        let of_clients = http.iter().map(|(kind, request)| (vec!["http", kind.as_str()], *request));
        let of_kinds = description.launch.kinds.iter().flat_map(|kind| [&kind.ready, &kind.status]);
        let single = single.chain(of_kinds.flatten().map(|request| (vec!["kinds"], request)));
        let of_tasks = description.admin.tasks.iter().flat_map(|(name, task)| {
            let steps =
                task.steps.iter().map(move |step| (vec!["tasks", name.as_str(), "steps"], step));
            steps.chain([(vec!["tasks", name.as_str(), "observe"], &task.observe)])
        });
        for (path, request) in single.chain(steps).chain(of_each).chain(of_tasks).chain(of_clients)
        {
            if let [first, second, ..] = request.kinds()[..] {
                add(&path, format!("a request has either `{first}` or `{second}`, not both"));
            }
            let Request {
                value, values, version, context, key, revision, compacted, offset, ..
            } = request;
            let own = [
                ("value", value),
                ("values", values),
                ("version", version),
                ("context", context),
                ("key", key),
                ("revision", revision),
                ("compacted", compacted),
                ("offset", offset),
            ];
            pointers.extend(own.map(|(key, pointer)| ([&path[..], &[key]].concat(), pointer)));
        }
        for (path, pointer) in pointers {
            let Some(text) = pointer else { continue };
            if !text.is_empty() && !text.starts_with(['/', ':', '{']) {
                add(&path, format!("`{text}` is no JSON pointer; write `/{text}`"));
            }
        }
    }

    /// Returns a message for each placeholder in a template that is not valid in its scope.
    pub(crate) fn unknown_in(&self, text: &str, scope: Scope) -> Vec<String> {
        if scope == Scope::Prose {
            return Vec::new();
        }
        let mut messages = Vec::new();
        for name in template::names(text).into_iter().filter(|name| !self.has(name, scope)) {
            let (place, candidates) = self.names(scope);
            let advice = match nearest(name, candidates) {
                _ if name == "pid" && matches!(scope, Scope::Node(["pid"])) => {
                    "the nodes of this target are no processes of this machine".to_string()
                }
                _ if name.starts_with("env.") => {
                    "a variable has letters, digits and `_`".to_string()
                }
                Some(meant) => format!("did you mean `{{{meant}}}`?"),
                None if scope == Scope::Setting => {
                    format!("write `{{{name}:literal}}` for the text")
                }
                None => {
                    format!("a setting needs `set`, and `{{{name}:literal}}` is the text itself")
                }
            };
            messages.push(format!("`{{{name}}}` means nothing {place}; {advice}"));
        }
        for word in text.split_whitespace() {
            let groups =
                template::names(word).into_iter().filter_map(|name| name.split('.').next());
            let groups: BTreeSet<&str> =
                groups.filter(|group| LISTS.contains(group) || self.is_kind(group)).collect();
            if groups.len() > 1 {
                messages.push(format!("`{word}` has lists of different nodes; use only one of `all`, `others`, `spares` and the kinds"));
            }
        }
        for (written, name) in template::near_misses(text) {
            if name == "env" {
                messages.push(format!("`{{{written}}}` means nothing; write `{{env.NAME}}`"));
            } else if self.has(&name, scope) {
                let filters = "`:base64`, `:number` or `:literal`";
                let advice = format!("write `{{{name}}}`, alone or with {filters}");
                messages.push(format!("`{{{written}}}` means nothing; {advice}"));
            }
        }
        messages
    }

    fn has(&self, name: &str, scope: Scope) -> bool {
        if let Some(variable) = name.strip_prefix(template::ENVIRONMENT) {
            return shell::is_variable_name(variable);
        }
        // A command could signal an unrelated process that has this ID here.
        let compose = &self.description.containers.compose;
        let process = &self.description.external.process;
        if name == "pid" && (compose.is_some() || process.is_some()) {
            return false;
        }
        let is_of_a_process = match scope {
            Scope::Node(more) => self.is_of_a_process(name, more.contains(&"member")),
            _ => false,
        };
        is_of_a_process || template::path(name).is_some() || self.names(scope).1.contains(&name)
    }

    /// Returns a phrase for a scope in messages, and its names, except those of other processes.
    fn names(&self, scope: Scope) -> (&'static str, Vec<&str>) {
        let (place, mut names) = match scope {
            Scope::Prose | Scope::Setting => return ("in the value of a setting", Vec::new()),
            Scope::Constant(more) => ("here, where only settings are filled in", more.to_vec()),
            Scope::BeforeCluster => {
                ("before there is a cluster", [&BEFORE_CLUSTER[..], &["folder"]].concat())
            }
            Scope::Node(more) => {
                let names = [more, &ADDRESSES, &OF_A_PROCESS, &BEFORE_CLUSTER, &OF_THE_CLUSTER];
                ("in a command, a file or a request to a node", names.concat())
            }
            Scope::Client(kind) => ("in this request", self.of_client(kind)),
            Scope::Step => {
                ("in a transaction", [&["key", "value", "by"][..], &OF_THE_CLUSTER].concat())
            }
            Scope::Consistency => ("in `consistency`", vec!["seen", "max-staleness-ms"]),
        };
        names.extend(self.description.general.set.keys().chain(self.switches).map(String::as_str));
        (place, names)
    }

    /// Returns the names that have a value in the request for `kind`, or in any request if that is
    /// `None`.
    fn of_client(&self, kind: Option<OpKind>) -> Vec<&'static str> {
        use OpKind::*;
        let ClientSpec { consistency, login, seen, http, .. } = &self.description.client;
        let is = |kinds: &[OpKind]| kind.is_none_or(|kind| kinds.contains(&kind));
        let reads = [Read, List, ReadList, ReadGuarded, ReadSiblings];
        let has_versions = http.get(&Read).is_some_and(|read| read.version.is_some());
        let names: [(bool, &[&str]); _] = [
            (true, &["key", "prefix", "lock", "resource", "timeout-ms", "deadline-us"]),
            (true, &OF_THE_CLUSTER),
            (is(&[Write, CompareAndSet, Append, WriteGuarded, WriteSiblings, Send]), &["value"]),
            (is(&[Watch, Poll]), &["from"]),
            (is(&[Watch]), &["wait-ms"]),
            (is(&[WriteSiblings]), &["context"]),
            (is(&[List, Watch]), &["after"]),
            (is(&[CompareAndSet]), &["expect"]),
            (is(&[CompareAndSet]) && has_versions, &["version"]),
            (is(&[Increment, Add]), &["by"]),
            (is(&[Acquire, Renew, Release]), &["holder"]),
            (is(&[Acquire]), &["ttl-ms"]),
            (is(&[Renew, Release, WriteGuarded]), &["token"]),
            (is(&[Transaction]), &["conditions", "then", "else"]),
            (is(&reads) && !consistency.is_empty(), &["consistency"]),
            (login.is_some(), &["login"]),
            (seen.is_some(), &["seen"]),
        ];
        names.into_iter().filter(|(has, _)| *has).flat_map(|(_, names)| names).copied().collect()
    }

    /// Returns whether a name has the form `[NODES.][PROCESS.]PROPERTY[.host|.port]`.
    fn is_of_a_process(&self, name: &str, has_member: bool) -> bool {
        let Launch { services, sidecars, .. } = &self.description.launch;
        let members = self.spec.nodes + self.spec.spares();
        let processes = usize::from(members) + self.description.numbered_sidecars(members).len();
        let is_node = |word: &str| {
            LISTS.contains(&word)
                || self.is_kind(word)
                || (RELATIVES.contains(&word) && (word != "member" || has_member))
                || word.parse::<NodeId>().is_ok_and(|node| usize::from(node.0) <= processes)
        };
        let parts: Vec<&str> = name.split('.').collect();
        let parts = &parts[usize::from(is_node(parts[0]))..];
        let is_sidecar = |word: &&str| services.contains_key(*word) || sidecars.contains_key(*word);
        match parts[usize::from(parts.first().is_some_and(is_sidecar))..] {
            ["kind"] => !self.description.launch.kinds.is_empty(),
            [port, ref rest @ ..] if self.is_port(port) => matches!(
                rest,
                [] | ["dial" | "advertised" | "host" | "ipv6" | "port"]
                    | ["dial" | "advertised", "host" | "ipv6" | "port"]
            ),
            [property] => ADDRESSES.contains(&property) || OF_A_PROCESS.contains(&property),
            [address, "host" | "ipv6" | "port"] => ADDRESSES.contains(&address),
            _ => false,
        }
    }
}
