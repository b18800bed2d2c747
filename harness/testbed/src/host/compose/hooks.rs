//! A service's lifecycle hooks, as `docker exec` commands.
//!
//! Compose runs hooks itself, so the engine knows nothing of them. For example, `docker compose up`
//! runs `post_start` after n1's first start, but we must run it after each restart. We can't leave
//! restarts to Compose, which would also start the services that n1 depends on.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use serde::Deserialize;
use splitbrain_results::secret;
use splitbrain_targets::Launcher as _;

use crate::process::command::Commands;

/// The hooks in a service's definition.
#[derive(Deserialize)]
pub(super) struct Hooks {
    #[serde(default)]
    pub(super) post_start: Vec<Hook>,
    #[serde(default)]
    pub(super) pre_stop: Vec<Hook>,
}

/// A command that runs in a service's container.
#[derive(Clone, Deserialize)]
pub(super) struct Hook {
    command: Vec<String>,
    user: Option<String>,
    working_dir: Option<String>,
    #[serde(default)]
    privileged: bool,
    #[serde(default)]
    environment: BTreeMap<String, Option<String>>,
}

/// Runs hooks one after the other, until one fails. Each may take up to `limit`.
pub(super) async fn run(
    hooks: &[Hook],
    container: &str,
    commands: &Commands,
    limit: Duration,
) -> anyhow::Result<()> {
    for hook in hooks {
        let (code, output) = commands.run(&hook.argv(container), limit).await?;
        ensure!(code == 0, "it exited with code {code}: {}", secret::masked(output.trim()));
    }
    Ok(())
}

impl Hook {
    /// Returns the command line that runs this hook in `container`.
    fn argv(&self, container: &str) -> Vec<String> {
        let mut argv = vec!["docker".to_string(), "exec".to_string()];
        argv.extend(self.user.iter().map(|user| format!("--user={user}")));
        argv.extend(self.working_dir.iter().map(|directory| format!("--workdir={directory}")));
        if self.privileged {
            argv.push("--privileged".to_string());
        }
        for (name, value) in &self.environment {
            argv.extend(value.iter().map(|value| format!("--env={name}={value}")));
        }
        argv.push(container.to_string());
        argv.extend(self.command.iter().cloned());

        // `docker compose config` doubles every `$`.
        argv.iter().map(|word| word.replace("$$", "$")).collect()
    }
}
