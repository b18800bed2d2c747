//! Reads a Compose file, and derives the project that a run starts from it. The file is never changed.
//!
//! `docker compose config` resolves variables, includes and short forms, so this module sees only the
//! canonical model of the Compose specification.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context as _, bail, ensure};
use serde_json::{Map, Value as Json, json};

use super::{agent, engine};

/// The keys of a service that configure its network namespace, which belongs to its agent.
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

/// The name, in place of that of a node, for the agent that runs the switch. The services that faults do
/// not hit are in its PID namespace.
const SWITCH: &str = "switch";

/// A Compose file in canonical form.
pub struct Project(Json);

/// A service that is a node or a dependency.
pub(super) struct Member {
    /// Its name in the run, such as `n1`.
    pub(super) node: String,
    pub(super) service: String,
    /// The address on this machine at which clients reach a node.
    pub(super) client: Option<SocketAddr>,
}

/// What distinguishes the project of one run.
pub(super) struct RunProject<'a> {
    pub(super) name: &'a str,
    /// The value of [`engine::LABEL`].
    pub(super) owner: &'a str,
    /// The image of the agents, and the path of the program in it.
    pub(super) image: &'a str,
    pub(super) program: &'a str,
    pub(super) members: &'a [Member],
    pub(super) client_port: Option<u16>,
}

/// The project that a run starts.
pub(super) struct Derived {
    /// The Compose file.
    pub(super) model: Json,
    /// The agents of the members.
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
    /// Reads a Compose file, with `env` as further variables for its interpolation. This blocks.
    ///
    /// # Errors
    ///
    /// If Docker Compose is missing or rejects the file.
    pub fn read(file: &str, env: &BTreeMap<String, String>) -> anyhow::Result<Project> {
        let mut command = Command::new("docker");
        command.args(["compose", "--file", file, "config", "--format", "json"]).envs(env);
        let text = engine::output(&mut command, &format!("read {file}"))?;
        Ok(Project(serde_json::from_str(&text).context("`docker compose config` printed no JSON")?))
    }

    /// Returns the names of the services, sorted.
    pub fn services(&self) -> Vec<String> {
        keys(&self.0["services"])
    }

    /// Returns the image of a service, or else the directory from which that is built.
    pub fn image(&self, service: &str) -> &str {
        let service = &self.0["services"][service];
        service["image"].as_str().or(service["build"]["context"].as_str()).unwrap_or_default()
    }

    /// Returns whether two services look like members of one cluster: they have the same image in any
    /// version, and their commands begin with the same two words.
    pub fn are_alike(&self, one: &str, other: &str) -> bool {
        let program = |name: &str| {
            let (service, image) = (&self.0["services"][name], self.image(name));
            let file = image.rsplit('/').next().unwrap_or_default();
            let version = file.find([':', '@']).map_or(0, |at| file.len() - at);
            let words = items(&service["entrypoint"]).chain(items(&service["command"]));
            let words = words.filter_map(|word| word.as_str()?.split('=').next());
            let words: Vec<&str> = words.take(2).collect();
            // Any program can be behind `sh -c`.
            let ports = words.contains(&"-c").then(|| self.ports(name));
            (&image[..image.len() - version], words, ports)
        };
        program(one) == program(other)
    }

    /// Returns the TCP ports in the container that a service publishes, or else those that it exposes.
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

    /// Returns the project of a run. It shares no name and no port with the user's own project, and
    /// every service runs in the PID namespace of an agent.
    pub(super) fn derive(&self, run: &RunProject<'_>) -> anyhow::Result<Derived> {
        self.check(run.members)?;
        let mut model = self.0.clone();
        model["name"] = run.name.into();
        isolate_resources(&mut model, run.owner)?;
        let agent_of = |node: &str| format!("{}-{node}-agent", run.name);
        let member = |service: &str| run.members.iter().find(|member| member.service == service);
        for name in self.services() {
            let (service, original) = (&mut model["services"][&name], &self.0["services"][&name]);
            let image = format!("{}-{name}", self.0["name"].as_str().unwrap_or_default());
            for network in keys(&service["networks"]) {
                let aliases = items(&original["networks"][&network]["aliases"]).cloned();
                let names = self.other_names(&name).into_iter().map(Json::from);
                service["networks"][&network]["aliases"] = aliases.chain(names).collect();
            }
            for key in ["container_name", "links", "ports", "expose", "profiles"] {
                take(service, key);
            }
            if service["image"].is_null() {
                // The name that Compose gives it in the user's project, so that it is built only once.
                service["image"] = image.into();
            }
            let shared =
                original["network_mode"].as_str().and_then(|mode| mode.strip_prefix("service:"));
            if let Some(member) = shared.and_then(member) {
                service["network_mode"] = format!("container:{}", agent_of(&member.node)).into();
            }
            let node = member(&name).map_or(SWITCH, |member| &member.node);
            service["pid"] = format!("container:{}", agent_of(node)).into();
            service["labels"][engine::LABEL] = run.owner.into();
        }
        let mut others = self.services();
        others.retain(|service| member(service).is_none());

        let mut agents = Vec::new();
        let mut switch = agent_service(run);
        for member in run.members {
            let mut agent = agent_service(run);
            let service = &mut model["services"][&member.service];
            hand_over_network(service, &mut agent, &agent_of(&member.node));
            service["container_name"] = format!("{}-{}", run.name, member.node).into();
            if let Some(client) = member.client {
                agent["ports"] = json!([{
                    "host_ip": client.ip(),
                    "published": client.port().to_string(),
                    "target": self.client_port(&member.service, run.client_port)?,
                }]);
            }

            for network in keys(&agent["networks"]) {
                switch["networks"][network] = json!({});
            }
            agents.push(add_agent(&mut model, &member.node, agent_of(&member.node), agent));
        }

        let switch = add_agent(&mut model, SWITCH, agent_of(SWITCH), switch);
        Ok(Derived { model, agents, switch, others })
    }

    /// Checks that each member is one container with a network of its own.
    fn check(&self, members: &[Member]) -> anyhow::Result<()> {
        for Member { service: name, .. } in members {
            let service = &self.0["services"][name];
            ensure!(
                service.is_object(),
                "the Compose file has no service `{name}`\n  = help: it has {}; COMPOSE_PROFILES enables \
                 those with `profiles`",
                self.services().join(", ")
            );
            if let Some(key) = ["network_mode", "pid"].iter().find(|key| !service[**key].is_null())
            {
                bail!(
                    "the service `{name}` has `{key}`, but faults need it in namespaces of its own"
                );
            }
            let replicas = service["scale"].as_u64().or(service["deploy"]["replicas"].as_u64());
            ensure!(
                replicas.is_none_or(|replicas| replicas == 1),
                "the service `{name}` has replicas, but each node needs a service of its own"
            );
            let is_listed = |other: &String| members.iter().any(|member| member.service == *other);
            let mut unlisted = self.services().into_iter().filter(|other| !is_listed(other));
            if let Some(other) = unlisted.find(|other| self.are_alike(name, other)) {
                bail!(
                    "the service `{other}` runs the same program as `{name}`, but no fault would cut its \
                     links\n  = help: add it to `services`, or to `dependencies` if it serves no clients"
                );
            }
        }
        Ok(())
    }

    fn client_port(&self, service: &str, given: Option<u16>) -> anyhow::Result<u16> {
        match (given, &self.ports(service)[..]) {
            (Some(port), _) | (None, &[port]) => Ok(port),
            (None, ports) => bail!(
                "the service `{service}` has {} ports, so the one for clients is unknown\n  = help: add \
                 `client-port: {}` to the target, with the port inside the container",
                ports.len(),
                ports.first().map_or("PORT".to_string(), u16::to_string)
            ),
        }
    }

    /// Returns the names under which the other containers of the user's project find a service.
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

/// Makes the networks and volumes the run's own. With their given names, the run would join or delete
/// those of the user. External volumes are kept, because they may hold files that the nodes need.
fn isolate_resources(model: &mut Json, owner: &str) -> anyhow::Result<()> {
    for kind in ["networks", "volumes"] {
        for name in keys(&model[kind]) {
            let resource = &mut model[kind][&name];
            if kind == "volumes" && resource["external"] == true {
                continue;
            }
            ensure!(
                resource["driver_opts"]["device"].is_null(),
                "the volume `{name}` names a `device`, so a run would write to your data; remove its \
                 `driver_opts`, or declare it `external` to allow that"
            );
            let driver = resource["driver"].as_str().unwrap_or("bridge");
            ensure!(
                kind == "volumes" || driver == "bridge",
                "the network `{name}` has the driver `{driver}`, but links can be cut only on a `bridge`"
            );
            take(resource, "name");
            take(resource, "external");
            // Clients could not reach the published ports.
            take(resource, "internal");
            resource["labels"][engine::LABEL] = owner.into();
        }
    }
    Ok(())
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
        // `docker compose up` leaves it out.
        "profiles": ["splitbrain"],
        "init": false,
        "cap_add": ["NET_ADMIN", "NET_RAW", "KILL"],
        // The default profile forbids signals to a container that has another one.
        "security_opt": ["apparmor=unconfined"],
        "logging": { "driver": "none" },
        "labels": { engine::LABEL: run.owner },
    })
}

/// Moves the network of a member to its agent, and leaves restarts and logs to the harness.
fn hand_over_network(service: &mut Json, agent: &mut Json, container: &str) {
    for key in NETWORK_KEYS {
        if let Some(value) = take(service, key) {
            agent[key] = value;
        }
    }
    for name in keys(&service["sysctls"]).iter().filter(|name| name.starts_with("net.")) {
        agent["sysctls"][name] = take(&mut service["sysctls"], name).into();
    }
    service["network_mode"] = format!("container:{container}").into();
    service["restart"] = "no".into();
    service.get_mut("deploy").and_then(|deploy| take(deploy, "restart_policy"));
    service["logging"] = json!({ "driver": "json-file" });
}

fn keys(map: &Json) -> Vec<String> {
    map.as_object().into_iter().flat_map(Map::keys).cloned().collect()
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn take(map: &mut Json, key: &str) -> Option<Json> {
    map.as_object_mut()?.remove(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn derive(model: Json) -> anyhow::Result<Json> {
        let client = Some(([127, 1, 2, 3], 4000).into());
        let members = &[Member { node: "n1".into(), service: "kv".into(), client }];
        let (name, owner, image, program) = ("run", "us", "agent", "/splitbrain");
        let run = RunProject { name, owner, image, program, members, client_port: None };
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
        assert!(error.contains("the volume `data` names a `device`"), "{error}");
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
