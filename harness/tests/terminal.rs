//! Tests the screen of a terminal after Ctrl-C.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::num::NonZeroU16;
use std::os::fd::OwnedFd;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::fs::{Mode, OFlags};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use crate::docs::shows;

/// Starting three nodes takes a second, and much longer on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The size of the terminal.
const ROWS: NonZeroU16 = NonZeroU16::new(40).unwrap();
const COLUMNS: NonZeroU16 = NonZeroU16::new(80).unwrap();

/// Opens a pseudo-terminal, and returns the user's end and the program's end.
pub(crate) fn terminal() -> (File, OwnedFd) {
    let user = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
    grantpt(&user).unwrap();
    unlockpt(&user).unwrap();
    let name = ptsname(&user, Vec::new()).unwrap();
    let program =
        rustix::fs::open(name.as_c_str(), OFlags::RDWR | OFlags::NOCTTY, Mode::empty()).unwrap();
    let size = Winsize { ws_row: ROWS.get(), ws_col: COLUMNS.get(), ws_xpixel: 0, ws_ypixel: 0 };
    tcsetwinsize(&program, size).unwrap();
    (File::from(user), program)
}

/// Returns the screen that this output leaves.
fn screen(written: &[u8]) -> String {
    let mut terminal = vt100::Parser::new(ROWS, COLUMNS, 0);
    terminal.process(written);
    let rows = terminal.screen().rows(0, COLUMNS.get());
    rows.map(|row| format!("{}\n", row.trim_end())).collect()
}

#[test]
fn ctrl_c_leaves_a_screen_that_shows_the_progress_of_the_suite() {
    let directory = tempfile::tempdir().unwrap();
    let suite = "suite: long\ntarget: store\ndefaults: { clients: 2, rate: 50, duration: 10m }\n\
                 runs: [{ name: first, workload: set }, { name: second, workload: set }]\n";
    fs::write(directory.path().join("long.yaml"), suite).unwrap();
    let (mut user, program) = terminal();
    let mut command = Command::new("setsid");
    command
        .args(["--ctty", "--wait", env!("CARGO_BIN_EXE_splitbrain")])
        .args(["run", "long.yaml", "--seed", "7"])
        .current_dir(directory.path())
        .env("TERM", "xterm")
        .env_remove("COLUMNS")
        .env_remove("NO_COLOR")
        .stdin(program.try_clone().unwrap())
        .stdout(program.try_clone().unwrap())
        .stderr(program);
    let mut child = command.spawn().unwrap();
    // The reader sees the end only when all copies of the program's end are closed.
    drop(command);
    let mut output = user.try_clone().unwrap();
    let reader = std::thread::spawn(move || {
        let (mut written, mut chunk) = (Vec::new(), [0; 4096]);
        while let Ok(length @ 1..) = output.read(&mut chunk) {
            written.extend_from_slice(&chunk[..length]);
        }
        screen(&written)
    });
    let began = Instant::now();
    let events = directory.path().join("runs/latest/first/events.jsonl");
    while !fs::read_to_string(&events).unwrap_or_default().contains("\"phase\":\"load\"") {
        assert!(began.elapsed() < TIMEOUT, "the load did not begin");
        std::thread::sleep(Duration::from_millis(20));
    }
    user.write_all(b"\x03").unwrap();
    let status = child.wait().unwrap();
    let text = reader.join().unwrap();
    assert_eq!(status.code(), Some(130), "{text}");
    let expected = "\
... left  1 of 2  first ...
stopping: healing and checking what was recorded; Ctrl-C again stops at once
UNDECIDED   first  interrupted
STOPPED  interrupted and cleaned up; no violation was found; 1 of 2 runs did not
         take place

ran          splitbrain run long.yaml --seed 7
             in ... with splitbrain ...
             suite sha256 ...
full report  splitbrain report runs/...-long

exit 130: interrupted and cleaned up; no violation was found; 1 of 2 runs did
          not take place
";
    shows(&text, expected).unwrap_or_else(|difference| panic!("{difference}"));
}
