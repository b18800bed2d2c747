//! Tests `splitbrain install`. We replace Go with a script that "builds" a stand-in for etcd.
//! `.ci/run` installs the real stores.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::installed::without_installed_stores;
use crate::support::program;

/// A fake `go` that knows three releases. To build, it copies the file `server`, unless a `build`
/// script overrides that.
const GO: &str = r#"#!/bin/sh
case $1 in
list) echo "$4 v3.5.9 v3.5.21 v3.6.0 v3.7.0-rc.1" ;;
build)
    [ ! -e "$HOME/build" ] || . "$HOME/build"
    while [ "$1" != -o ]; do shift; done
    install -D "$HOME/server" "$2" ;;
esac
"#;

/// A fake `micromamba`, which we ask for the releases that Go doesn't know.
const MICROMAMBA: &str = r#"#!/bin/sh
echo '{"result": {"pkgs": [{"version": "3.4.3"}]}}'
"#;

/// A fake etcd that responds to the status request, always naming n1 as the leader.
const SERVER: &str = r#"#!/usr/bin/env python3
import http.server, json, sys
if "--version" in sys.argv:
    print("etcd Version:", sys.argv[0].split("@")[1].split("/")[0])
    sys.exit()
option = lambda name: sys.argv[sys.argv.index(name) + 1]
class Status(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        status = {"header": {"member_id": option("--name")}, "leader": "n1", "raftTerm": 1, "raftIndex": 1, "raftAppliedIndex": 1}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(status).encode())
host, port = option("--listen-client-urls").removeprefix("http://").split(":")
http.server.ThreadingHTTPServer((host, int(port)), Status).serve_forever()
"#;

/// A home directory in which nothing is installed yet.
struct Home(tempfile::TempDir);

impl Home {
    fn new() -> Home {
        let home = Home(tempfile::tempdir().unwrap());
        fs::create_dir(home.path("bin")).unwrap();
        let programs = [
            ("bin/curl", "#!/bin/sh\n"),
            ("bin/go", GO),
            ("bin/micromamba", MICROMAMBA),
            ("server", SERVER),
        ];
        for (name, text) in programs {
            fs::write(home.path(name), text).unwrap();
            fs::set_permissions(home.path(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        home
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let path = format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap());
        let mut command = program::command();
        command.args(line.split(' ')).current_dir(self.0.path()).env("HOME", self.0.path());
        command.env("PATH", path).env("TMPDIR", self.0.path());
        without_installed_stores(&mut command, self.0.path());
        command
    }

    /// Runs Splitbrain, checks its exit code, and returns everything that it printed.
    fn run(&self, line: &str, code: i32) -> String {
        expect(self.command(line).output().unwrap(), code)
    }

    fn assert_not_installed(&self, package: &str) {
        let error = self.run(&format!("run {package}"), 4);
        assert!(error.contains(&format!("help: run `splitbrain install {package}`")), "{error}");
    }
}

fn expect(output: Output, code: i32) -> String {
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}

#[test]
fn a_failed_step_is_named_with_its_output_and_the_next_call_repeats_it() {
    let home = Home::new();
    fs::write(home.path("build"), "echo connection timed out >&2; exit 7").unwrap();

    let error = home.run("install etcd@3.5", 4);
    assert!(
        error
            .contains("step [1/2] install etcd 3.5 from the Go module proxy or conda-forge failed"),
        "{error}"
    );
    assert!(error.contains("go failed (exit code 7)\n  | connection timed out"), "{error}");
    home.assert_not_installed("etcd@3.5");

    fs::remove_file(home.path("build")).unwrap();
    let installed = home.run("install etcd@3.5", 0);
    assert!(installed.contains("ok: etcd 3.5.21 is installed and starts"), "{installed}");

    let again = home.run("install --dry-run etcd@3.5", 0);
    assert!(again.ends_with("\n[1/1] check that etcd@3.5.21 starts\n"), "{again}");
    let commands = home.run("cluster show etcd@3.5", 0);
    assert!(commands.contains("stores/etcd@3.5.21/bin/etcd --name n1"), "{commands}");
    home.assert_not_installed("etcd@3.6");
}

#[test]
fn a_store_that_does_not_start_is_not_installed() {
    let home = Home::new();
    fs::write(
        home.path("server"),
        "#!/bin/sh\n[ $1 = --version ] || { echo no such module; exit 1; }",
    )
    .unwrap();

    let error = home.run("install etcd@3.6", 4);
    assert!(error.contains("step [2/2] check that etcd@3.6 starts failed"), "{error}");
    assert!(error.contains("no such module"), "{error}");
    home.assert_not_installed("etcd@3.6");
    assert!(!home.path("data/splitbrain/stores/etcd@3.6.0").exists());
}

#[test]
fn an_interrupted_installation_stops_its_tools_and_leaves_nothing_installed() {
    let home = Home::new();
    let hang = "echo $$ >~/pid.new; mv ~/pid.new ~/pid; exec sleep 1000";
    fs::write(home.path("build"), hang).unwrap();

    let mut command = home.command("install etcd@3.6");
    let installer = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while !home.path("pid").exists() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(10));
    }
    let mut second = home
        .command("install etcd@99")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut first_line = String::new();
    BufReader::new(second.stdout.as_mut().unwrap()).read_line(&mut first_line).unwrap();
    assert!(first_line.starts_with("waiting for another"), "{first_line}");

    kill(Pid::from_raw(installer.id() as i32), Signal::SIGINT).unwrap();
    let printed = expect(installer.wait_with_output().unwrap(), 130);
    assert!(printed.contains("interrupted in step [1/2]"), "{printed}");
    // The second installation now proceeds, and finds that its version does not exist.
    expect(second.wait_with_output().unwrap(), 2);

    let tool = fs::read_to_string(home.path("pid")).unwrap();
    assert!(!Path::new("/proc").join(tool.trim()).exists());
    home.assert_not_installed("etcd@3.6");
}

#[test]
fn an_unknown_version_is_refused_with_those_that_exist() {
    let home = Home::new();
    let error = home.run("install etcd@3.7", 2);
    assert!(error.contains("etcd 3.7 is not available"), "{error}");
    assert!(error.contains("3.6.0, 3.5.21\n"), "{error}");

    assert!(home.run("install etcd@newest", 2).contains("expected a version number"));
    assert!(home.run("install galera@4", 2).contains("only one version of galera"));
}

#[test]
fn a_dry_run_and_a_missing_tool_change_nothing() {
    let home = Home::new();
    let steps = home.run("install --dry-run etcd@3.6", 0);
    assert!(steps.contains("[1/2] install etcd 3.6 from the Go module proxy"), "{steps}");

    fs::remove_file(home.path("bin/micromamba")).unwrap();
    let mut without_tools = home.command("install valkey");
    let error = expect(without_tools.env("PATH", home.path("bin")).output().unwrap(), 4);
    assert!(error.contains("micromamba is needed, but is not on PATH"), "{error}");
    assert!(!home.path("data").exists());
}
