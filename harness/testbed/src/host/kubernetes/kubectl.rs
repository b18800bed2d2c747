//! Runs `kubectl` in the suite's context and namespace, never in the user's current ones.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use serde::de::DeserializeOwned;
use splitbrain_results::temporary;
use splitbrain_targets::description::Kubernetes;

use super::pod::{List, Pod};
use crate::host::container::text_of;

/// A context name that means "use the service account of the pod that Splitbrain runs in".
const IN_CLUSTER: &str = "in-cluster";

/// How long one request may take. We can't use `--request-timeout`, because it turns off the
/// in-cluster configuration.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A script that runs its arguments as a command, and kills it when standard input closes. That
/// also happens if the harness is killed.
const LEASH: &str =
    r#"exec 3<&0; (read -r _ <&3; kill -KILL 0) >/dev/null 2>&1 & exec "$@" </dev/null"#;

#[derive(Clone)]
pub(super) struct Kubectl {
    context: String,
    pub(super) namespace: String,
}

/// A running `kubectl`, which is killed when `leash` is dropped.
pub(super) struct Stream {
    pub(super) leash: ChildStdin,
    pub(super) output: ChildStdout,
    pub(super) errors: File,
    succeeded: JoinHandle<bool>,
}

impl Kubectl {
    pub(super) fn new(spec: &Kubernetes) -> Kubectl {
        Kubectl { context: spec.context.clone(), namespace: spec.namespace.clone() }
    }

    pub(super) fn in_namespace(&self, namespace: Option<&String>) -> Kubectl {
        Kubectl { namespace: namespace.unwrap_or(&self.namespace).clone(), ..self.clone() }
    }

    /// Returns a shell that runs `script` with a `kubectl` command line as its arguments. It has its own
    /// process group, so that Ctrl-C leaves the connections up for the heal.
    pub(super) fn shell(&self, script: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script, "splitbrain", "kubectl", "--namespace", &self.namespace]);
        match self.context.as_str() {
            IN_CLUSTER => command.env("KUBECONFIG", "/dev/null"),
            context => command.args(["--context", context]),
        };
        command.args(arguments).process_group(0);
        command
    }

    pub(super) fn stream(&self, arguments: &[&str]) -> anyhow::Result<Stream> {
        let errors = temporary::file()?;
        let mut command = self.shell(LEASH, arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors.try_clone()?);

        let mut child = command.spawn().context("cannot run `kubectl`")?;
        Ok(Stream {
            leash: child.stdin.take().expect("it is piped"),
            output: child.stdout.take().expect("it is piped"),
            errors,
            succeeded: thread::spawn(move || child.wait().is_ok_and(|status| status.success())),
        })
    }

    /// Runs one request, and returns its output. This blocks.
    pub(super) fn output(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let Stream { leash: _leash, mut output, mut errors, succeeded } = self.stream(arguments)?;
        let (sender, finished) = mpsc::channel();
        thread::spawn(move || {
            let mut text = String::new();
            sender.send(output.read_to_string(&mut text).map(|_| text))
        });

        let request = format!("`kubectl {}`", arguments[..2].join(" "));
        let Ok(text) = finished.recv_timeout(TIMEOUT) else {
            bail!("{request} got no response within {} s", TIMEOUT.as_secs());
        };

        // `auth can-i` exits with 1 for "no".
        let text = text?;
        let has_responded = succeeded.join().unwrap_or(false) || text.starts_with("no");
        ensure!(
            has_responded,
            "{request} failed: {}",
            text_of(&mut errors).lines().last().unwrap_or_default()
        );
        Ok(text)
    }

    pub(super) fn get<T: DeserializeOwned>(&self, what: &[&str]) -> anyhow::Result<T> {
        let json = self.output(&[&["get"], what, &["--output=json"]].concat())?;
        serde_json::from_str(&json)
            .with_context(|| format!("cannot parse `kubectl get {}`", what[0]))
    }

    /// Returns the pods that match a label selector, in the order of their names.
    pub(super) fn pods(&self, selector: &str) -> anyhow::Result<Vec<Pod>> {
        let List { mut items } = self.get(&["pods", "--selector", selector])?;
        items.sort_by_key(|pod| (pod.name().len(), pod.name().to_string()));
        Ok(items)
    }
}
