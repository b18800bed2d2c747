//! The `syscall` fault: one system call is delayed, or fails.

use std::time::Instant;

use async_trait::async_trait;
use nix::errno::Errno;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::seed::Stream;
use splitbrain_record::units;
use splitbrain_testbed::clock::micros;
use splitbrain_testbed::{HeldCall, NodeChange};

use crate::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, HasSelector, Needs, NoEffect,
    Prerequisite, ResolvedFault, Resource, Selector, Skip,
};

/// Delays the system call that triggered the fault, or makes it fail.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Syscall {
    /// The error that the call returns at once. Without it, the call waits until the heal.
    pub error: Option<CallError>,
}

/// The error that a system call returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum CallError {
    /// An input/output error.
    Eio,
    /// No space is left on the device.
    Enospc,
}

impl Syscall {
    fn errno(&self) -> Option<Errno> {
        self.error.map(|error| match error {
            CallError::Eio => Errno::EIO,
            CallError::Enospc => Errno::ENOSPC,
        })
    }
}

impl HasSelector for Syscall {
    fn selector(&self) -> Option<Selector> {
        Some(Selector::Source)
    }
}

impl Fault for Syscall {
    /// There are no examples, because this fault is meaningless without a trigger.
    fn examples() -> Vec<Self> {
        Vec::new()
    }

    fn prerequisite() -> Option<Prerequisite> {
        Some(Prerequisite::Feature(Feature::OwnProcesses))
    }

    fn needs(&self) -> Needs {
        Needs {
            held_call: true,
            fails_call: self.error.is_some(),
            holds: Resource::ProcessesAndDisk,
            ..Needs::from_features(&[Feature::OwnProcesses])
        }
    }

    fn describe(&self) -> String {
        self.errno().map_or("delayed".to_string(), |error| format!("failing with {error:?}"))
    }

    fn describe_parameters(&self) -> Vec<String> {
        vec![self.describe()]
    }

    fn form(&self) -> Option<&'static str> {
        self.error.map(|error| match error {
            CallError::Eio => "EIO",
            CallError::Enospc => "ENOSPC",
        })
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let evidence = Err(NoEffect::new("no system call was waiting"));
        let action = SyscallAction { error: self.errno(), call: None, evidence };
        Ok(ResolvedFault::new(Selector::Source.pick(view, rng)?, action))
    }
}

struct SyscallAction {
    error: Option<Errno>,
    /// The held call, and when this fault started holding it.
    call: Option<(HeldCall, Instant)>,
    evidence: Evidence,
}

#[async_trait]
impl Action for SyscallAction {
    fn triggered(&mut self, call: Option<HeldCall>) {
        self.call = call.map(|call| (call, Instant::now()));
    }

    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let Some(error) = self.error else { return Ok(()) };
        ctx.change_victims(NodeChange::ExpectExit).await?;
        if let Some((call, _)) = self.call.take()
            && call.waiting.fail(error)
        {
            self.evidence = Ok(format!("the {call} returned {error:?}"));
        }
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        if let Some((call, since)) = self.call.take()
            && call.waiting.is_waiting()
        {
            let waited = units::duration(micros(since.elapsed()));
            self.evidence = Ok(format!("the {call} waited for {waited}"));
        }
        if self.error.is_none() {
            return Ok(());
        }

        // The error may have made the node exit.
        let node = ctx.victims[0];
        if let Some(exit) = ctx.exit(node).await
            && let Ok(seen) = &mut self.evidence
        {
            seen.push_str(&format!(", and {node} exited ({exit})"));
        }
        ctx.change_victims(NodeChange::Revive).await
    }

    async fn evidence(&self, _: &FaultContext<'_>) -> Evidence {
        self.evidence.clone()
    }
}
