//! The processes at which we aim an application's faults: its workers, and what they depend on.
//!
//! For example, with `services: { db: redis }`, the nodes are the workers and `db` is their dependency.
//! If the user's commands talk to a store instead, they are the workers, and the store is theirs.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value as Json, json};
use splitbrain_history::operation::NodeId;
use splitbrain_record::CommandKind;
use splitbrain_runner::suite::template;
use splitbrain_targets::COMMANDS;
use splitbrain_workloads::WorkloadSpec;

use super::subject::Variant;

/// A kind of process that gets standard tests of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Role {
    /// A service, or a store that the user's commands talk to.
    Dependency,
    /// A dependency whose requests pass through our network on this machine.
    Server,
    /// A service with a leader and followers.
    ReplicatedService,
    /// An application's node, or one of the user's commands if they are the application.
    Worker,
    /// An application's node.
    Node,
}

/// One or more processes that a fault hits together.
#[derive(Clone, Debug)]
pub(crate) struct Victim {
    /// The first part of a test's name, such as `db`.
    pub name: String,
    /// A selector for the processes.
    selector: String,
    /// The service's name, if they are one.
    service: Option<String>,
}

impl Victim {
    fn service(name: &str) -> Victim {
        Victim { service: Some(name.to_string()), ..Victim::new(name, name) }
    }

    fn new(name: &str, selector: &str) -> Victim {
        Victim { name: name.to_string(), selector: selector.to_string(), service: None }
    }

    /// Returns the `node` of a trigger that waits for a request to these processes.
    pub(crate) fn server(&self) -> Json {
        json!(self.service)
    }

    /// Returns the template variables that refer to these processes.
    pub(crate) fn variables(&self) -> [(&'static str, Json); 4] {
        [
            ("it", json!(self.selector)),
            ("its-leader", json!(format!("{}.leader", self.selector))),
            ("its-follower", json!(format!("{}.follower", self.selector))),
            ("server", self.server()),
        ]
    }
}

impl Variant {
    /// Returns the processes that have a role.
    pub(crate) fn victims(&self, role: Role) -> Vec<Victim> {
        let store = self.serves_commands().then(|| Victim::new("store", "all"));
        let services = self.services.iter();

        match role {
            Role::Dependency => {
                self.services().iter().map(|name| Victim::service(name)).chain(store).collect()
            }
            Role::Server => services.map(|(name, _)| Victim::service(name)).chain(store).collect(),
            Role::ReplicatedService => services
                .filter(|(_, (spec, service))| spec.nodes > 1 && service.reports_leader())
                .map(|(name, _)| Victim::service(name))
                .collect(),
            Role::Worker if self.serves_commands() && self.survives_a_command() => {
                vec![Victim::new(COMMANDS, &format!("{COMMANDS}.random"))]
            }
            Role::Worker | Role::Node if self.description.is_application() => {
                let names = NodeId::first(self.base.target.nodes).map(|node| node.to_string());
                names.map(|name| Victim::new(&name, &name)).collect()
            }
            Role::Worker | Role::Node => Vec::new(),
        }
    }

    /// Returns whether the nodes are a store that the user's commands talk to.
    fn serves_commands(&self) -> bool {
        self.base.workload.is_commands()
            && !self.base.target.runs_commands()
            && !self.description.is_application()
            && self.description.has_own_processes()
    }

    /// Returns whether some check still runs after a fault has hit one of the commands.
    fn survives_a_command(&self) -> bool {
        let WorkloadSpec::Commands(spec) = &self.base.workload else { return false };
        let commands = template::commands(spec).unwrap_or_default();
        commands.iter().any(|command| command.kind == CommandKind::Eventually)
    }
}
