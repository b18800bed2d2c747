//! Tests the `cluster up` prompt, in a terminal and from a pipe. `repository/docs.rs` runs the
//! examples from its documentation page.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::{Child, Output};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use crate::support::terminal::{shows, terminal};
use crate::support::{process, program};

const TIMEOUT: Duration = Duration::from_secs(120);

fn pipe(directory: &Path, lines: &str) -> Output {
    let mut command = assert_cmd::Command::from_std(program::command());
    command.args(["cluster", "up"]).current_dir(directory).write_stdin(lines).output().unwrap()
}

#[test]
fn a_typo_changes_nothing_and_a_killed_node_comes_back() {
    let directory = tempfile::tempdir().unwrap();
    let lines = "kil n1\nkill n7\nheal\nkill n1\nget n1 k\nheal\nheal\n";
    let output = pipe(directory.path(), lines);

    let errors = "error: unknown command \"kil\"; did you mean `kill`?\nerror: ...n7...";
    shows(&String::from_utf8_lossy(&output.stderr), errors).unwrap();
    let replies = "no fault is active\nfault 1: kill of n1\nfailed: ...\n\
                   fault 1 is healed: ...\nno fault is active";
    shows(&String::from_utf8_lossy(&output.stdout), replies).unwrap();

    assert_eq!(output.status.code(), Some(2));
    assert_eq!(directory.path().join("runs").read_dir().unwrap().count(), 0);
}

/// `cluster up` running in a terminal. The process is killed on drop.
struct Session {
    child: Child,
    keyboard: File,
    output: Receiver<Vec<u8>>,
    unread: String,
}

impl Session {
    fn start(directory: &Path) -> Session {
        let (keyboard, program) = terminal();
        let mut command = process::command("setsid");
        command.args(["--ctty", "--wait", program::PATH, "cluster", "up"]);
        command.current_dir(directory).env("TERM", "xterm");
        command.stdin(program.try_clone().unwrap()).stdout(program.try_clone().unwrap());
        let child = command.stderr(program).spawn().unwrap();

        let (sender, output) = mpsc::channel();
        let mut screen = keyboard.try_clone().unwrap();
        std::thread::spawn(move || {
            let mut chunk = [0; 4096];
            while let Ok(length @ 1..) = screen.read(&mut chunk) {
                sender.send(chunk[..length].to_vec()).ok();
            }
        });
        Session { child, keyboard, output, unread: String::new() }
    }

    fn expect(&mut self, text: &str) {
        while !self.unread.contains(text) {
            let chunk = self.output.recv_timeout(TIMEOUT);
            let chunk = chunk.unwrap_or_else(|_| panic!("expected {text}, got {}", self.unread));
            self.unread += &String::from_utf8_lossy(&chunk);
        }
        self.unread = self.unread.split_once(text).unwrap().1.to_string();
    }

    fn type_at_prompt(&mut self, keys: &str) {
        self.expect("splitbrain> ");
        self.keyboard.write_all(keys.as_bytes()).unwrap();
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

#[test]
#[ignore = "long"]
fn a_terminal_completes_and_recalls_lines_and_both_keys_stop_the_cluster() {
    for (key, code) in [("\x04", 0), ("\x03", 130)] {
        let directory = tempfile::tempdir().unwrap();
        let mut session = Session::start(directory.path());

        session.type_at_prompt("he\tl\t\r");
        session.expect("show this list");
        session.type_at_prompt("\x1b[A\r");
        session.expect("show this list");
        session.type_at_prompt("pau\tn2\r");
        session.expect("fault 1: pause of n2");
        session.type_at_prompt(key);

        assert_eq!(session.child.wait().unwrap().code(), Some(code));
        assert_eq!(directory.path().join("runs").read_dir().unwrap().count(), 0);
    }
}
