//! Reads the user's Compose file, and derives the project that a run starts. We never change the
//! file itself.
//!
//! For example, if the service `db` is node n1, we add an agent service `splitbrain-n1`. The agent
//! takes over `db`'s networks and publishes its client port, and `db` joins the agent's network and
//! PID namespaces.
//!
//! `docker compose config` resolves variables, includes and short forms, so this module only sees
//! the Compose specification's canonical model.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, bail, ensure};
use serde_json::{Map, Value as Json, json};
use splitbrain_record::Diagnostic;

use super::{agent, engine};

/// The service keys that configure the network namespace. We move them to the agent, which owns the
/// namespace.
const NETWORK_KEYS: [&str; 8] = [
    "networks",
    "hostname",
    "domainname",
    "dns",
    "dns_opt",
    "dns_search",
    "extra_hosts",
    "mac_address",
];

/// The files that Compose looks for if none is named, in its order of preference.
const DEFAULT_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

/// Stands in for a node name in the agent that runs the switch. Services that faults never hit run
/// in this agent's PID namespace.
const SWITCH: &str = "switch";

/// A Compose file in canonical form.
pub struct Project(pub(super) Json);

/// A service that is a node or a dependency.
pub(super) struct Member {
    /// The member's name in the run, such as `n1`.
    pub(super) node: String,
    pub(super) service: String,
    /// The address on this machine at which clients reach a node.
    pub(super) client: Option<SocketAddr>,
    /// The port in the container, if the suite gives it.
    pub(super) client_port: Option<u16>,
}

/// The settings that are specific to one run's project.
pub(super) struct RunProject<'a> {
    pub(super) name: &'a str,
    /// The value of [`engine::LABEL`].
    pub(super) creator: &'a str,
    /// The agents' image, and the program's path inside it.
    pub(super) image: &'a str,
    pub(super) program: &'a str,
    pub(super) members: &'a [Member],
}

impl RunProject<'_> {
    /// Returns the container name for a node's agent.
    fn agent_of(&self, node: &str) -> String {
        format!("{}-{node}-agent", self.name)
    }

    fn member(&self, service: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.service == service)
    }
}

/// What we compare to decide whether two services run the same program.
#[derive(PartialEq, Eq)]
struct ProgramSignature<'a> {
    /// The image without its tag or digest.
    image: &'a str,
    /// The program and its subcommand: at most two words, up to the first option. We ignore
    /// options, because they differ between a seed and the nodes that join it.
    words: Vec<&'a str>,
    /// The ports, if the command may be a shell script.
    ports: Option<Vec<u16>>,
}

/// The project that a run starts.
pub(super) struct Derived {
    /// The Compose file.
    pub(super) model: Json,
    /// The members' agents.
    pub(super) agents: Vec<AgentService>,
    pub(super) switch: AgentService,
    /// The services that are not members.
    pub(super) others: Vec<String>,
}

/// An agent in [`Derived::model`].
pub(super) struct AgentService {
    pub(super) service: String,
    pub(super) container: String,
    pub(super) networks: Vec<String>,
}

impl Project {
    /// Reads a Compose file, with `env` as extra variables for interpolation. This blocks.
    ///
    /// # Errors
    ///
    /// If Docker Compose is missing or rejects the file.
    pub fn read(file: &str, env: &BTreeMap<String, String>) -> anyhow::Result<Project> {
        let mut command = Command::new("docker");
        command.arg("compose");

        // Compose only merges an override file, or follows COMPOSE_FILE, if no file is named.
        let path = std::path::absolute(file)?;
        match path.parent().filter(|directory| is_default_file(&path, directory)) {
            Some(directory) => command.current_dir(directory).env("PWD", directory),
            None => command.args(["--file", file]),
        };

        command.args(["config", "--format", "json"]).envs(env);
        let text = engine::output(&mut command, &format!("read {file}"))?;
        Ok(Project(serde_json::from_str(&text).context("`docker compose config` printed no JSON")?))
    }

    /// Returns the service names, sorted.
    pub fn services(&self) -> Vec<String> {
        keys(&self.0["services"])
    }

    /// Returns a service's image, or its build directory if it has no image.
    pub fn image(&self, service: &str) -> &str {
        let service = &self.0["services"][service];
        service["image"].as_str().or(service["build"]["context"].as_str()).unwrap_or_default()
    }

    /// Returns whether two services look like members of one cluster: they use the same image,
    /// ignoring the version, and run the same program and subcommand.
    pub fn are_alike(&self, first: &str, second: &str) -> bool {
        self.signature(first) == self.signature(second)
    }

    /// Returns a service's image without its tag or digest.
    pub(super) fn unversioned_image(&self, service: &str) -> &str {
        // A colon before the last slash belongs to a registry's port.
        let image = self.image(service);
        let last_part = image.rsplit('/').next().unwrap_or_default();
        let version_length = last_part.find([':', '@']).map_or(0, |at| last_part.len() - at);
        image[..image.len() - version_length]
            .trim_start_matches("docker.io/")
            .trim_start_matches("library/")
    }

    /// Returns the words in a service's entrypoint and command.
    pub(super) fn command(&self, service: &str) -> impl Iterator<Item = &str> {
        let service = &self.0["services"][service];
        items(&service["entrypoint"]).chain(items(&service["command"])).filter_map(Json::as_str)
    }

    /// Returns whether a service's command or variables might change its port, either directly or
    /// by naming a configuration file.
    pub(super) fn may_set_port(&self, name: &str) -> bool {
        let service = &self.0["services"][name];
        let settings = format!(
            "{} {}",
            self.command(name).collect::<Vec<_>>().join(" "),
            service["environment"]
        );
        ["port", "listen", "addr", ".conf", ".cnf"]
            .iter()
            .any(|hint| settings.to_lowercase().contains(hint))
    }

    fn signature(&self, name: &str) -> ProgramSignature<'_> {
        let words = self.command(name).take_while(|word| !word.starts_with('-')).take(2).collect();

        // Any program can be behind `sh -c`.
        let is_script = self.command(name).nth(1).is_some_and(|word| ["-c", "-ec"].contains(&word));
        ProgramSignature {
            image: self.unversioned_image(name),
            words,
            ports: is_script.then(|| self.ports(name)),
        }
    }

    /// Returns the container-side TCP ports that a service publishes. If it publishes none, returns
    /// the ports it exposes.
    pub fn ports(&self, service: &str) -> Vec<u16> {
        let service = &self.0["services"][service];
        let published = items(&service["ports"]).filter(|port| port["protocol"] != "udp");
        let mut ports: Vec<u16> =
            published.filter_map(|port| port["target"].as_u64()?.try_into().ok()).collect();
        if ports.is_empty() {
            let exposed = items(&service["expose"]).filter_map(Json::as_str);
            ports.extend(
                exposed.filter_map(|port| port.trim_end_matches("/tcp").parse::<u16>().ok()),
            );
        }
        ports.dedup();
        ports
    }

    /// Returns a run's Compose project, which shares no names or ports with the user's project.
    ///
    /// We add *agents*: containers that run this program, and whose PID namespaces the services
    /// join. Each *member* (a service that faults can hit) gets its own agent, and one more agent
    /// runs the packet switch.
    pub(super) fn derive(&self, run: &RunProject<'_>) -> anyhow::Result<Derived> {
        for member in run.members {
            self.check_member(&member.service, run)?;
        }

        let mut model = self.0.clone();
        model["name"] = run.name.into();
        isolate_resources(&mut model, run.creator)?;
        for name in self.services() {
            self.adapt_service(&name, &mut model["services"][&name], run);
        }

        // Each member's agent takes over the member's networks, and the switch joins all of them.
        let mut agents = Vec::new();
        let mut switch = agent_service(run);
        for member in run.members {
            let agent = self.member_agent(member, &mut model["services"][&member.service], run)?;
            for network in keys(&agent["networks"]) {
                switch["networks"][network] = json!({});
            }
            let agent = add_agent(&mut model, &member.node, run.agent_of(&member.node), agent);
            super::assertions::add_volume(&mut model, &member.service, &agent.service, run.creator);
            agents.push(agent);
        }
        let switch = add_agent(&mut model, SWITCH, run.agent_of(SWITCH), switch);

        let mut others = self.services();
        others.retain(|service| run.member(service).is_none());
        Ok(Derived { model, agents, switch, others })
    }

    /// Adapts the run's copy of the service `name`, so that it doesn't collide with the user's
    /// project and runs in an agent's PID namespace. An agent is one of our containers, which owns
    /// the namespaces for one *member* (a service that faults can hit).
    fn adapt_service(&self, name: &str, service: &mut Json, run: &RunProject<'_>) {
        let original = &self.0["services"][name];

        // We remove `container_name` and `links` below, so keep the host names they provided as
        // aliases.
        for network in keys(&service["networks"]) {
            let aliases = items(&original["networks"][&network]["aliases"]).cloned();
            let names = self.other_names(name).into_iter().map(Json::from);
            service["networks"][&network]["aliases"] = aliases.chain(names).collect();
        }
        for key in ["container_name", "links", "ports", "expose", "profiles"] {
            remove_key(service, key);
        }

        if service["image"].is_null() {
            // Use the same image name as Compose does in the user's project, so that the image is
            // only built once.
            let project = self.0["name"].as_str().unwrap_or_default();
            service["image"] = format!("{project}-{name}").into();
        }

        // `network_mode: service:db` joins `db`'s network namespace. If `db` is a member, its agent
        // owns that namespace.
        if let Some(mode) = original["network_mode"].as_str()
            && let Some(shared) = mode.strip_prefix("service:")
            && let Some(member) = run.member(shared)
        {
            service["network_mode"] = format!("container:{}", run.agent_of(&member.node)).into();
        }

        // A service that isn't a member has no agent of its own, so it uses the switch's agent.
        let node = run.member(name).map_or(SWITCH, |member| member.node.as_str());
        service["pid"] = format!("container:{}", run.agent_of(node)).into();
        service["labels"][engine::LABEL] = run.creator.into();
    }

    /// Returns the service definition for a member's agent. The agent takes over the network from
    /// the member's `service`, and publishes its client port.
    fn member_agent(
        &self,
        member: &Member,
        service: &mut Json,
        run: &RunProject<'_>,
    ) -> anyhow::Result<Json> {
        let mut agent = agent_service(run);
        hand_over_network(service, &mut agent, &run.agent_of(&member.node));
        service["container_name"] = format!("{}-{}", run.name, member.node).into();

        if let Some(client) = member.client {
            agent["ports"] = json!([{
                "host_ip": client.ip(),
                "published": client.port().to_string(),
                "target": self.client_port(&member.service, member.client_port)?,
            }]);
        }
        Ok(agent)
    }

    /// Checks that the service `name` can be a *member* (a service that faults can hit). It must be
    /// a single container with its own namespaces, and all services that run the same program must
    /// be members too.
    fn check_member(&self, name: &str, run: &RunProject<'_>) -> anyhow::Result<()> {
        let service = &self.0["services"][name];
        if !service.is_object() {
            let services = self.services().join(", ");
            bail!(Diagnostic::new(
                format!("the Compose file has no service `{name}`"),
                format!("it has {services}; COMPOSE_PROFILES enables services with `profiles`"),
            ));
        }

        for key in ["network_mode", "pid"] {
            ensure!(
                service[key].is_null(),
                "the service `{name}` has `{key}`, but faults need it in namespaces of its own"
            );
        }
        let replicas = service["scale"].as_u64().or(service["deploy"]["replicas"].as_u64());
        ensure!(
            replicas.is_none_or(|replicas| replicas == 1),
            "the service `{name}` has replicas, but each node needs a service of its own"
        );

        let mut unlisted = self.services().into_iter().filter(|other| run.member(other).is_none());
        if let Some(other) = unlisted.find(|other| self.are_alike(name, other)) {
            let message = format!(
                "the service `{other}` runs the same program as `{name}`, but no fault would cut its \
                 links"
            );
            let help = "add it to `containers`, or to `dependencies` if it serves no clients";
            bail!(Diagnostic::new(message, help));
        }
        Ok(())
    }

    /// Returns the client port inside the container: `given` if set, or else the service's only
    /// port.
    fn client_port(&self, service: &str, given: Option<u16>) -> anyhow::Result<u16> {
        if let Some(port) = given {
            return Ok(port);
        }
        let ports = self.ports(service);
        if let [port] = ports[..] {
            return Ok(port);
        }

        let count = ports.len();
        let example = ports.first().map_or("PORT".to_string(), u16::to_string);
        bail!(Diagnostic::new(
            format!("the service `{service}` has {count} ports, so its client port is unknown"),
            format!(
                "add `client-port: {example}` to the target, with the port inside the container"
            ),
        ))
    }

    /// Returns the host names that other containers in the user's project can use for a service.
    fn other_names(&self, service: &str) -> Vec<String> {
        let usual = format!("{}-{service}-1", self.0["name"].as_str().unwrap_or_default());
        let container = self.0["services"][service]["container_name"].as_str();
        let mut names = vec![service.to_string(), container.map_or(usual, String::from)];
        for other in self.services() {
            let links = items(&self.0["services"][&other]["links"]).filter_map(Json::as_str);
            let aliases = links.filter_map(|link| link.strip_prefix(service)?.strip_prefix(':'));
            names.extend(aliases.map(String::from));
        }
        names.sort();
        names.dedup();
        names
    }
}

/// Returns whether `docker compose up` would choose `file` in this directory.
fn is_default_file(file: &Path, directory: &Path) -> bool {
    let mut candidates = DEFAULT_FILES.iter().map(|name| directory.join(name));
    candidates.find(|candidate| candidate.exists()).is_some_and(|chosen| chosen == file)
}

/// Gives the run its own networks and volumes. If we kept their names, the run would join or delete
/// the user's. External volumes may hold files that the nodes need, so [`super::mounts`] copies them.
fn isolate_resources(model: &mut Json, creator: &str) -> anyhow::Result<()> {
    for kind in ["networks", "volumes"] {
        for name in keys(&model[kind]) {
            let resource = &mut model[kind][&name];
            if kind == "volumes" && resource["external"] == true {
                continue;
            }

            if kind == "volumes" && may_name_storage(resource) {
                bail!(Diagnostic::new(
                    format!("the volume `{name}` has `driver_opts` that may lead to your data"),
                    "remove them, or use a bind mount or an `external` volume, which a run copies",
                ));
            }
            let driver = resource["driver"].as_str().unwrap_or("bridge");
            ensure!(
                kind == "volumes" || driver == "bridge",
                "the network `{name}` has the driver `{driver}`, but links can be cut only on a `bridge`"
            );

            remove_key(resource, "name");
            remove_key(resource, "external");
            // On an internal network, clients could not reach the published ports.
            remove_key(resource, "internal");
            resource["labels"][engine::LABEL] = creator.into();
        }
    }
    Ok(())
}

/// Returns whether a volume's options may point to existing storage, whatever the volume's name. We
/// don't know what a plugin's options mean.
fn may_name_storage(volume: &Json) -> bool {
    let options = &volume["driver_opts"];
    match volume["driver"].as_str() {
        None | Some("local") => !options["device"].is_null() && options["type"] != "tmpfs",
        Some(_) => !keys(options).is_empty(),
    }
}

fn add_agent(model: &mut Json, node: &str, container: String, agent: Json) -> AgentService {
    let service = format!("splitbrain-{node}");
    let networks = keys(&agent["networks"]);
    model["services"][&service] = agent;
    AgentService { service, container, networks }
}

fn agent_service(run: &RunProject<'_>) -> Json {
    json!({
        "image": run.image,
        "pull_policy": "never",
        "entrypoint": [run.program.replace('$', "$$"), agent::COMMAND],
        // The profile keeps `docker compose up` from starting the agent.
        "profiles": ["splitbrain"],
        "init": false,
        // SYS_PTRACE lets the agent read the files and environment of another user's process.
        "cap_add": ["NET_ADMIN", "NET_RAW", "KILL", "SYS_PTRACE"],
        // The default AppArmor profile forbids signaling a container with a different profile.
        "security_opt": ["apparmor=unconfined"],
        "logging": { "driver": "none" },
        "labels": { engine::LABEL: run.creator },
    })
}

/// Moves a member's network to its agent, and leaves restarts and logs to the harness.
fn hand_over_network(service: &mut Json, agent: &mut Json, container: &str) {
    for key in NETWORK_KEYS {
        if let Some(value) = remove_key(service, key) {
            agent[key] = value;
        }
    }
    for name in keys(&service["sysctls"]).iter().filter(|name| name.starts_with("net.")) {
        agent["sysctls"][name] = remove_key(&mut service["sysctls"], name).into();
    }
    service["network_mode"] = format!("container:{container}").into();

    service["restart"] = "no".into();
    if let Some(deploy) = service.get_mut("deploy") {
        remove_key(deploy, "restart_policy");
    }
    service["logging"] = json!({ "driver": "json-file" });
}

pub(super) fn keys(map: &Json) -> Vec<String> {
    map.as_object().into_iter().flat_map(Map::keys).cloned().collect()
}

pub(super) fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

pub(super) fn remove_key(map: &mut Json, key: &str) -> Option<Json> {
    map.as_object_mut()?.remove(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn derive(model: Json) -> anyhow::Result<Json> {
        let client = Some(([127, 1, 2, 3], 4000).into());
        let members =
            &[Member { node: "n1".into(), service: "kv".into(), client, client_port: None }];
        let (name, creator, image, program) = ("run", "us", "agent", "/splitbrain");
        let run = RunProject { name, creator, image, program, members };
        Ok(Project(model).derive(&run)?.model)
    }

    #[test]
    fn a_member_of_the_cluster_must_be_listed_but_a_client_need_not() {
        let with = |other: Json| {
            let kv =
                json!({ "image": "host:5000/kv:1", "command": ["kv", "--id=1"], "expose": ["80"] });
            derive(json!({ "services": { "kv": kv, "other": other } }))
                .map_err(|error| error.to_string())
        };
        let refusal =
            with(json!({ "image": "host:5000/kv:2", "command": ["kv", "--id=2"] })).unwrap_err();
        assert!(refusal.contains("`other` runs the same program as `kv`"), "{refusal}");
        with(json!({ "image": "host:5000/kv:1", "command": ["kv", "init"] })).unwrap();
        with(json!({ "image": "host:5000/web", "command": ["kv", "--id=2"] })).unwrap();
    }

    #[test]
    fn a_run_shares_no_name_and_no_port_with_the_project_of_the_user() {
        let model = derive(json!({
            "name": "shop",
            "services": {
                "kv": {
                    "image": "kv", "container_name": "store", "hostname": "kv1", "restart": "always",
                    "ports": [{ "target": 80, "published": "8080" }], "networks": { "back": null },
                },
                "web": { "build": {}, "links": ["kv:db"], "ports": [{ "target": 1, "published": "1" }] },
            },
            "networks": { "back": { "name": "production", "external": true } },
            "volumes": { "data": { "name": "precious" }, "keys": { "name": "keys", "external": true } },
        }));
        let model = model.unwrap();
        let ours = json!({ "labels": { engine::LABEL: "us" } });
        assert_eq!((&model["networks"]["back"], &model["volumes"]["data"]), (&ours, &ours));
        assert_eq!(model["volumes"]["keys"], json!({ "name": "keys", "external": true }));
        let [node, agent, web] =
            ["kv", "splitbrain-n1", "web"].map(|name| &model["services"][name]);
        assert_eq!(agent["networks"]["back"]["aliases"], json!(["db", "kv", "store"]));
        assert_eq!(
            agent["ports"],
            json!([{ "host_ip": "127.1.2.3", "published": "4000", "target": 80 }])
        );
        assert_eq!((&agent["hostname"], &node["restart"]), (&json!("kv1"), &json!("no")));
        assert!(node["ports"].is_null() && web["ports"].is_null());
        assert_eq!(web["pid"], "container:run-switch-agent");
        assert_eq!(web["image"], "shop-web");
    }

    #[test]
    fn a_volume_on_a_directory_of_the_user_is_refused() {
        let volumes = json!({ "data": { "driver_opts": { "o": "bind", "device": "/srv/data" } } });
        let model = json!({ "services": { "kv": { "expose": ["1"] } }, "volumes": volumes });
        let error = derive(model).unwrap_err().to_string();
        assert!(error.contains("the volume `data` has `driver_opts`"), "{error}");
    }

    #[test]
    fn a_service_that_cannot_be_a_node_is_refused() {
        for (service, expected) in [
            (json!({ "other": {} }), "has no service `kv`"),
            (json!({ "kv": { "network_mode": "host" } }), "has `network_mode`"),
            (json!({ "kv": { "deploy": { "replicas": 3 } } }), "has replicas"),
            (json!({ "kv": { "expose": ["1", "2"] } }), "add `client-port: 1`"),
        ] {
            let error = derive(json!({ "services": service })).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
