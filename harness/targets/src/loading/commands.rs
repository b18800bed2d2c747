//! The pseudo-target that runs the user's commands. Its only node is their parent process
//! (`process/command_host.rs` in the testbed).
//!
//! Alongside another target, it acts as a service. In a suite without a target it is the system
//! under test, and the commands keep an embedded database in its data directory.

use std::sync::Arc;

use serde_json::json;
use splitbrain_config::from_json;
use splitbrain_record::FaultKind;

use super::spec::TargetSpec;
use crate::description::Description;
use crate::description::exploration::Guarantee;
use crate::processes::{COMMANDS, ProcessRole};

/// The faults that would hit only our own program.
const ON_THE_PROGRAM: [FaultKind; 2] = [FaultKind::Restart, FaultKind::Stall];

/// The faults that need a network.
const ON_LINKS: [FaultKind; 6] = [
    FaultKind::Partition,
    FaultKind::Delay,
    FaultKind::Bandwidth,
    FaultKind::Reset,
    FaultKind::HalfOpen,
    FaultKind::Packet,
];

/// Faults that only run if a suite asks for them, because even correct commands may fail under
/// them.
const NOT_EXPLORED: [(&str, &str); 3] = [
    ("disk-error", "a command that exits on a disk error would fail the test"),
    ("disk-full", "a command that exits on a disk error would fail the test"),
    ("clock-*", "an embedded database need not read a clock"),
];

impl TargetSpec {
    /// Returns whether this is the pseudo-target that runs the user's commands.
    pub fn runs_commands(&self) -> bool {
        self.role == ProcessRole::Commands
    }

    /// Returns the pseudo-target for commands that run alongside another target.
    pub fn commands() -> TargetSpec {
        TargetSpec::commands_refusing(&[])
    }

    /// Returns the pseudo-target for a suite that has no target.
    pub fn embedded() -> TargetSpec {
        let mut spec = TargetSpec::commands_refusing(&ON_LINKS);
        let description = Arc::make_mut(spec.own.as_mut().expect("it is described here"));
        let except = NOT_EXPLORED.map(|(fault, reason)| (fault.to_string(), reason.to_string()));
        description.general.explore.guarantees =
            vec![Guarantee { nodes: vec![1], except: except.into(), ..Guarantee::default() }];
        spec
    }

    fn commands_refusing(on_links: &[FaultKind]) -> TargetSpec {
        let run = format!("{{splitbrain}} {COMMAND_HOST} {{client}} {{data}}");
        let keys = json!({ "name": COMMANDS, "nodes": 1, "run": run });
        let mut description: Description = from_json(&keys).expect("these keys are valid");

        let reasons = [
            (&ON_THE_PROGRAM[..], "commands are not a server"),
            (on_links, "a test without a target has no network"),
        ];
        for (faults, reason) in reasons {
            let refusals = faults.iter().map(|fault| (*fault, reason.to_string()));
            description.general.refuses.extend(refusals);
        }
        TargetSpec {
            nodes: 1,
            role: ProcessRole::Commands,
            own: Some(Arc::new(description)),
            ..TargetSpec::named(COMMANDS)
        }
    }
}

/// The hidden subcommand. Its arguments are the address for health checks and the data directory.
pub const COMMAND_HOST: &str = "__commands";
