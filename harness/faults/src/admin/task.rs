//! The `task` fault: runs one of the target's operator tasks while clients use the store.
//!
//! Successful steps don't prove that a task did anything, so each task has an `observe` request.
//! The evidence is that its response changes after the steps, and doesn't keep changing on its own.
//!
//! For example, for a task that moves a shard, `observe` may return "n1" twice before the steps and
//! "n2" afterwards. That counts. A response that contains the current time doesn't.

use std::time::Duration;

use anyhow::{Context as _, bail};
use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::Problem;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_targets::RequestError;
use splitbrain_targets::description::{Request, Task};
use tokio::time::Instant;

use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Needs, NoEffect,
    Prerequisite, ResolvedFault, Selector, Skip,
};

/// The delay before we retry a step or repeat an observation.
const PAUSE: Duration = Duration::from_millis(250);

/// The minimum time for which the `observe` response must stay the same after a task. Clocks and
/// cached statistics often change once a second.
const STABLE_MIN: Duration = Duration::from_millis(1500);

/// After this many further changes, we conclude that a response changes on its own. Fewer changes
/// could be late effects of the task, or come from another fault.
const CHANGES_MAX: usize = 3;

/// Runs one of the target's operator tasks. The fault is active until the task is done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunTask {
    /// The name of one of the target's `tasks`.
    pub name: String,
    /// The node for which the steps run; `n1` by default.
    #[serde(default = "first_node")]
    pub node: Selector,
}

fn first_node() -> Selector {
    Selector::Node(NodeId(1))
}

impl Fault for RunTask {
    fn examples() -> Vec<Self> {
        // No example fits every target, because each target defines its own tasks.
        Vec::new()
    }

    fn prerequisite() -> Option<Prerequisite> {
        Some(Prerequisite::AnyTask)
    }

    fn needs(&self) -> Needs {
        Needs { task: Some(self.name.clone()), ends_early: true, ..Needs::default() }
    }

    fn describe(&self) -> String {
        format!("{} at {}", self.name, self.node)
    }

    fn describe_parameters(&self) -> Vec<String> {
        vec![self.name.to_string()]
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.node.is_many() {
            let message = "a task runs for one node";
            let help = "select `leader`, `follower`, `random` or a node such as `n2`";
            problems.push(Problem::at(&["node"], message).with_help(help));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let node = self.node.pick_one(view, rng)?;
        let action = TaskAction { name: self.name.clone(), node, state: TaskState::Pending };
        Ok(ResolvedFault::new(vec![node], action))
    }
}

struct TaskAction {
    name: String,
    node: NodeId,
    state: TaskState,
}

enum TaskState {
    Pending,
    /// The steps are running. `before` is the `observe` response from before they started.
    Running {
        task: Box<Task>,
        before: String,
    },
    /// The `observe` response changed within `took`. `seen` describes the change.
    Changed {
        observe: Box<Request>,
        took: Duration,
        seen: String,
    },
    /// The task had no effect, for this reason.
    Failed(NoEffect),
}

impl TaskAction {
    /// Sends a request once. The inner error is the store's error response. The outer error means
    /// that we couldn't run the command, which is an environment error.
    async fn attempt(
        &self,
        ctx: &FaultContext<'_>,
        request: &Request,
    ) -> anyhow::Result<Result<String, NoEffect>> {
        let failed = |why| format!("`{}` failed for {}: {why}", request.title(), self.node);
        match ctx.try_request(self.node, request).await {
            Ok(answer) => Ok(Ok(answer.trim().to_string())),
            Err(RequestError::Transient(why)) => Ok(Err(NoEffect(failed(why)))),
            Err(RequestError::Permanent(why)) => bail!(failed(why)),
        }
    }

    /// Runs the task's control: waits until the `observe` response stays the same for `time`, and
    /// fails if it keeps changing.
    async fn await_stable(
        &self,
        ctx: &FaultContext<'_>,
        observe: &Request,
        time: Duration,
    ) -> Result<(), NoEffect> {
        let mut answers: Vec<String> = Vec::new();
        let mut since = Instant::now();
        while since.elapsed() < time {
            // Another fault may have taken the node down by now.
            if let Ok(answer) = ctx.try_request(self.node, observe).await
                && answers.last() != Some(&answer)
            {
                answers.push(answer);
                since = Instant::now();
            }

            if answers.len() > CHANGES_MAX {
                return Err(NoEffect(changes_by_itself(&answers[0], &answers[1])));
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Runs the steps and waits for their effect. We stop retrying when the period ends, but don't
    /// interrupt a request in flight, because the store may execute it anyway.
    async fn run(
        &self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
        task: &Task,
        before: &str,
    ) -> anyhow::Result<Evidence> {
        for step in &task.steps {
            while let Err(why) = self.attempt(ctx, step).await? {
                if !period.continues_after(PAUSE).await {
                    return Ok(Err(NoEffect(format!("the task did not finish in time: {why}"))));
                }
            }
        }
        self.await_change(ctx, period, &task.observe, before).await
    }

    /// Repeats `observe` until its response differs from `before`, with one last try when the
    /// period ends.
    async fn await_change(
        &self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
        observe: &Request,
        before: &str,
    ) -> anyhow::Result<Evidence> {
        let mut is_active = true;
        loop {
            let answer = self.attempt(ctx, observe).await?;
            let evidence = answer.and_then(|after| evidence_of_change(observe, before, &after));
            if evidence.is_ok() || !is_active {
                return Ok(evidence);
            }
            is_active = period.continues_after(PAUSE).await;
        }
    }
}

/// Compares the `observe` responses before and after a task. An empty response doesn't count as
/// evidence.
fn evidence_of_change(observe: &Request, before: &str, after: &str) -> Evidence {
    let title = observe.title();
    if after == before || after.is_empty() {
        return Err(NoEffect(format!(
            "the steps succeeded, but `{title}` still returns {}",
            excerpt(after)
        )));
    }
    Ok(format!(
        "`{title}` returned {} before the task and {} after it",
        excerpt(before),
        excerpt(after)
    ))
}

fn changes_by_itself(first: &str, second: &str) -> String {
    format!(
        "the response to `observe` changes without the task, from {} to {}, so it proves nothing",
        excerpt(first),
        excerpt(second)
    )
}

/// Returns the first few characters of a response, quoted and on one line.
fn excerpt(answer: &str) -> String {
    let line = answer.split_whitespace().collect::<Vec<_>>().join(" ");
    format!("\"{line:.60}\"")
}

#[async_trait]
impl Action for TaskAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let task = ctx
            .layout()
            .tasks
            .get(&self.name)
            .cloned()
            .with_context(|| format!("there is no task `{}`", self.name))?;

        // Observe twice, to detect a response that changes even without the task.
        let first = self.attempt(ctx, &task.observe).await?;
        tokio::time::sleep(PAUSE).await;
        let second = self.attempt(ctx, &task.observe).await?;

        self.state = match (first, second) {
            (Ok(first), Ok(before)) if first == before => {
                TaskState::Running { task: Box::new(task), before }
            }
            (Ok(first), Ok(second)) => {
                TaskState::Failed(NoEffect(changes_by_itself(&first, &second)))
            }
            (Err(why), _) | (_, Err(why)) => TaskState::Failed(why),
        };
        Ok(())
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        if let TaskState::Running { task, before } = &self.state {
            let began = Instant::now();
            self.state = match self.run(ctx, period, task, before).await? {
                Ok(seen) => TaskState::Changed {
                    observe: Box::new(task.observe.clone()),
                    took: began.elapsed(),
                    seen,
                },
                Err(why) => TaskState::Failed(why),
            };
        }
        Ok(())
    }

    async fn evidence(&self, _ctx: &FaultContext<'_>) -> Evidence {
        match &self.state {
            TaskState::Changed { seen, .. } => Ok(seen.clone()),
            TaskState::Failed(why) => Err(why.clone()),
            TaskState::Pending | TaskState::Running { .. } => {
                Err(NoEffect::new("the task did not finish"))
            }
        }
    }

    async fn control(&mut self, ctx: &FaultContext<'_>) -> Result<(), NoEffect> {
        let TaskState::Changed { observe, took, .. } = &self.state else { return Ok(()) };

        // The judge must also learn when a key moved that clients no longer use.
        if let Some(owners) = ctx.fresh_status().await.owners() {
            owners.request_all();
        }
        self.await_stable(ctx, observe, STABLE_MIN.max(*took + PAUSE)).await
    }
}
