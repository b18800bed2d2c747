//! Numbers a target's processes, without opening it: nodes, spares, sidecars, services, commands.

use splitbrain_history::operation::NodeId;

use super::catalog::embedded_targets;
use super::spec::TargetSpec;
use crate::processes::{COMMANDS, Membership, ProcessList, ProcessRole};

impl TargetSpec {
    /// Returns the processes that a run starts with. `has_commands` is whether its workload is the
    /// user's commands. Invalid settings and services are ignored, since validation reports them.
    pub fn processes(&self, has_commands: bool) -> ProcessList {
        let mut list = ProcessList::default();
        if self.role != ProcessRole::Commands {
            self.add_processes(&mut list, None);
        }
        if has_commands || self.role == ProcessRole::Commands {
            list.push(COMMANDS.to_string(), ProcessRole::Commands, Membership::Member);
        }
        list
    }

    /// Appends this target's processes. `service` is its name, if it is a service.
    fn add_processes(&self, list: &mut ProcessList, service: Option<&str>) {
        let kinds = embedded_targets();
        let settings = self.with_defaults(kinds).all_settings();
        let written = self.kind_in(kinds).cloned().unwrap_or_default();
        let description = written.with(&settings).unwrap_or(written);

        let offset = list.count();
        let size = self.nodes.saturating_add(self.spares());
        let prefix = service.map(|service| format!("{service}.")).unwrap_or_default();
        let membership = |node: NodeId| {
            if node.0 <= self.nodes { Membership::Member } else { Membership::Outside }
        };

        for node in NodeId::first(size) {
            let name = match service {
                Some(service) if size == 1 => service.to_string(),
                _ => format!("{prefix}{node}"),
            };
            list.push(name, self.role, membership(node));
        }

        for sidecar in description.numbered_sidecars(size).into_values() {
            let name = format!("{prefix}{sidecar}");
            match sidecar.parent {
                Some(node) => {
                    list.push(name, ProcessRole::Sidecar(NodeId(offset + node.0)), membership(node))
                }
                None => list.push(name, ProcessRole::Service, Membership::Member),
            }
        }

        for (name, spec) in description.service_targets(&settings, kinds).unwrap_or_default() {
            spec.add_processes(list, Some(&format!("{prefix}{name}")));
        }
    }
}
