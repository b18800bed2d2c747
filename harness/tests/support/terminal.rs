//! Opens a pseudo-terminal, and compares screens.

use std::fs::File;
use std::num::NonZeroU16;
use std::os::fd::OwnedFd;

use anyhow::bail;
use rustix::fs::{Mode, OFlags};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

/// The terminal size.
pub(crate) const ROWS: NonZeroU16 = NonZeroU16::new(38).unwrap();
pub(crate) const COLUMNS: NonZeroU16 = NonZeroU16::new(80).unwrap();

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

/// Checks that a text has the expected lines in this order. `...` matches any text within a line,
/// or any number of lines if it stands alone.
pub(crate) fn shows(text: &str, expected: &str) -> anyhow::Result<()> {
    let mut lines = text.lines();
    for expected in expected.lines().filter(|line| *line != "...") {
        let is_match = |line: &str| {
            let mut rest = Some(line);
            let mut parts = expected.split("...").peekable();
            let mut is_first = true;
            while let (Some(part), Some(left)) = (parts.next(), rest) {
                rest = match (is_first, parts.peek()) {
                    (true, None) => (left == part).then_some(""),
                    (true, Some(_)) => left.strip_prefix(part),
                    (false, None) => left.ends_with(part).then_some(""),
                    (false, Some(_)) => left.split_once(part).map(|(_, rest)| rest),
                };
                is_first = false;
            }
            rest.is_some()
        };
        if !lines.any(is_match) {
            bail!("expected the line `{expected}`, got\n{text}");
        }
    }
    Ok(())
}
