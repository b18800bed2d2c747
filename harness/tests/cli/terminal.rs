//! Runs the program in an 80x30 pseudo-terminal, and compares what stays on the screen.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::Child;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use indoc::indoc;
use vt100::{Color, Screen};

use crate::support::terminal::{COLUMNS, ROWS, shows, terminal};
use crate::support::{process, program};

/// Starting three nodes takes a second, and much longer on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

const RED: Color = Color::Idx(1);
const GREEN: Color = Color::Idx(2);

/// The program, running in a terminal.
struct Session {
    child: Child,
    keyboard: File,
    screen: JoinHandle<Screen>,
}

impl Session {
    fn start(directory: &Path, arguments: &str) -> Session {
        let (keyboard, program) = terminal();
        let child = process::command("setsid")
            .args(["--ctty", "--wait", program::PATH])
            .args(arguments.split(' '))
            .current_dir(directory)
            .envs([("TERM", "xterm"), ("LC_ALL", "C.UTF-8")])
            .env_remove("COLUMNS")
            .env_remove("NO_COLOR")
            .stdin(program.try_clone().unwrap())
            .stdout(program.try_clone().unwrap())
            .stderr(program)
            .spawn()
            .unwrap();

        let mut output = keyboard.try_clone().unwrap();
        let screen = std::thread::spawn(move || {
            let mut parser = vt100::Parser::new(ROWS, COLUMNS, 0);
            let mut chunk = [0; 4096];
            while let Ok(length @ 1..) = output.read(&mut chunk) {
                parser.process(&chunk[..length]);
            }
            parser.screen().clone()
        });
        Session { child, keyboard, screen }
    }

    /// Waits for the program to exit, and compares the screen. The last expected line must also be
    /// last on the screen, and must start in `color`.
    fn expect(mut self, code: i32, color: Color, expected: &str) {
        let status = self.child.wait().unwrap();
        let screen = self.screen.join().unwrap();
        let text: String =
            screen.rows(0, COLUMNS.get()).map(|row| format!("{}\n", row.trim_end())).collect();
        assert_eq!(status.code(), Some(code), "{text}");
        shows(&text, expected).unwrap_or_else(|difference| panic!("{difference}"));

        let (row, last) = (0..).zip(text.trim_end().lines()).last().unwrap();
        shows(last, expected.lines().last().unwrap()).unwrap();
        assert_eq!(screen.cell(row, 0).unwrap().fgcolor(), color, "{text}");
    }
}

fn with_suite(text: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("suite.yaml"), format!("suite: it\n{text}")).unwrap();
    directory
}

#[test]
fn a_pass_ends_with_its_verdict() {
    let directory = with_suite(
        "target: store\ntests: [{ name: calm, workload: set, duration: 1s, rate: 100 }]",
    );
    let summary = "\
Results for built-in raft store after ... operations and 0 faults:
  ✓ no anomalies (consistency: linearizable)
  ✓ no lost writes (... verified after restarting all nodes), but no power
Warning: the store was not tested under faults. Add `faults` to a test.
PASS  1 test passed in ... (seed 0x7)";

    let screen = format!("PASS  calm  ... operations, 0 faults\n{summary}");
    Session::start(directory.path(), "run suite.yaml --seed 7").expect(0, GREEN, &screen);
    Session::start(directory.path(), "report --color never").expect(0, Color::Default, summary);
}

#[test]
fn a_failure_tells_its_story_and_leaves_logs_and_plots() {
    let directory = with_suite(
        "target: { store: { profile: async } }
tests:
  - name: cut
    workload: set
    rate: 100
    duration: 60s
    stop: after-faults
    faults:
      - partition: { isolate: leader, scope: peers, at: 1s, until: { other-leader: true, acknowledged-by-victim: 20 }, at-most: 40s }",
    );
    let story = "\
FAIL  cut: built-in async store
... s  partition cut off the leader n...
... s  n... became leader...
  ✗ ... acknowledged writes lost...
  Logs:    splitbrain logs runs/...-it/cut
  Fixed?   splitbrain replay runs/...-it/cut --prove
FAIL  1 of 1 test failed in ... (seed 0x7)";
    Session::start(directory.path(), "run suite.yaml --seed 7").expect(1, RED, story);
    assert!(directory.path().join("runs/latest/cut/timeline.svg").exists());

    let printed = |arguments: &str| {
        let mut command = program::command();
        let output = command.args(arguments.split(' ')).current_dir(&directory).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let report = "FAIL  cut: ...\nCOUNTEREXAMPLE  lost write ...\nTIMELINE ...\nFAIL  1 of 1 ...";
    shows(&printed("report"), report).unwrap();

    let logs = printed("logs");
    shows(&logs, "... n1 | ...\n... >>> partition cut off ...\n... n2 | ...").unwrap();
    assert!(printed("logs --anomaly=1ms").lines().count() < logs.lines().count());
    assert!(!printed("logs --node n2").contains(" n1 | "));
    assert!(printed("logs --node n9").contains("expected one of n1, n2, n3"));
    assert!(printed("report --key s/").contains(": ok  <- lost write"));
}

#[test]
#[ignore = "long"]
fn a_search_ends_with_its_verdict() {
    let directory = tempfile::tempdir().unwrap();
    let arguments = "explore store --focus single-fault --focus pause --set nodes=3 --workload set --election 1s -n 1 -j 1 --seed 7";
    let screen = "...  PASS  ...\nTried 1 plan in ...\nPASS  no plan ...";
    Session::start(directory.path(), arguments).expect(0, GREEN, screen);
}

#[test]
fn ctrl_c_leaves_a_screen_that_shows_the_progress_of_the_suite() {
    let directory = with_suite(indoc! {"
            target: store
            defaults: { clients: 2, rate: 50, duration: 10m }
            tests: [{ name: first, workload: set }, { name: second, workload: set }]
        "});
    let mut session = Session::start(directory.path(), "run suite.yaml --color never -j 1");

    let began = Instant::now();
    let events = directory.path().join("runs/latest/first/events.jsonl");
    while !fs::read_to_string(&events).unwrap_or_default().contains("\"phase\":\"load\"") {
        assert!(began.elapsed() < TIMEOUT, "the load did not begin");
        std::thread::sleep(Duration::from_millis(20));
    }
    session.keyboard.write_all(b"\x03").unwrap();

    let screen = "\
stopping: ...
UNDECIDED  first
Details: splitbrain report runs/...-it
STOPPED  interrupted; no violation was found; 1 of 2 runs did not start: second";
    session.expect(130, Color::Default, screen);
}
