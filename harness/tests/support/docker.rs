//! Starts a Docker engine in its own namespaces, with `scripts/dev/engine.sh`.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use crate::support::{installed, process, program, root};

/// A running engine with the image `etcd-example`, and a working directory with the example's files.
pub(crate) struct Engine {
    script: Child,
    /// A process in the engine's namespaces.
    inside: String,
    pub(crate) directory: tempfile::TempDir,
}

impl Engine {
    pub(crate) fn start() -> Engine {
        let packages =
            std::env::var_os("SPLITBRAIN_TEST_ENGINE").expect("see scripts/dev/engine.sh");
        let etcd = installed::etcd().expect("etcd is installed");
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o777)).unwrap();
        fs::copy(program::PATH, directory.path().join("splitbrain")).unwrap();
        let example = root().join("workloads/examples/compose/compose.yaml");
        fs::copy(example, directory.path().join("compose.yaml")).unwrap();
        let import = r#"PATH=${0%/*}:$PATH
            programs=$(which etcd bash sleep ip)
            tar -ch $programs $(ldd $programs | grep -o '[[:space:]]/[^ ]*' | sort -u) 2>/dev/null |
            docker import --change "ENV PATH=$PATH" - etcd-example && exec cat"#;
        let mut script = process::command(root().join("scripts/dev/engine.sh"));
        script.arg("run").arg(packages).arg(directory.path()).args(["sh", "-c", import]).arg(etcd);
        let mut script = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut image = String::new();
        BufReader::new(script.stdout.as_mut().unwrap()).read_line(&mut image).unwrap();
        assert!(image.starts_with("sha256:"), "the engine did not start");
        let inside = children(script.id()).remove(0).to_string();
        Engine { script, inside, directory }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns a shell command that runs as `nobody`, and can reach the engine and its published ports.
    pub(crate) fn command(&self, line: &str) -> Command {
        let user = nix::unistd::User::from_name("nobody").unwrap().unwrap();
        let mut command = process::command("nsenter");
        command.args(["--target", &self.inside, "--net"]);
        command.args([format!("--setuid={}", user.uid), format!("--setgid={}", user.gid)]);
        command
            .args(["sh", "-c", &format!("cd \"$HOME\" && {line}")])
            .env("HOME", self.directory.path());
        command.env("DOCKER_HOST", format!("unix://{}", self.path("docker.sock").display()));
        let [path, packages] =
            ["PATH", "SPLITBRAIN_TEST_ENGINE"].map(|name| std::env::var(name).unwrap());
        command.env("PATH", format!("{path}:{packages}/root/usr/bin"));
        command.env("DOCKER_CONFIG", self.path("client"));
        command
    }

    /// Runs a command that must succeed, and returns its output with single spaces between words.
    pub(crate) fn output(&self, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{line}: {}\n{text}", output.status);
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// Returns the names of all containers, networks and volumes, except the engine's own.
    pub(crate) fn objects(&self) -> String {
        self.output(
            "docker ps -a --format '{{.Names}}'; docker network ls -f type=custom --format '{{.Name}}'; \
             docker volume ls -q",
        )
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        // This closes the script's input, which ends the namespaces.
        self.script.wait().ok();
    }
}

pub(crate) fn children(pid: u32) -> Vec<u32> {
    let table = splitbrain_testbed::linux::ProcessTable::read();
    table.children(pid).map(|child| child.pid).collect()
}
