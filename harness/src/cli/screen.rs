//! The only way to stdout and stderr.
//!
//! Much of what we print comes from files that someone else wrote. For example, a run's name in a
//! downloaded `summary.json` could hold an escape sequence that rewrites the reader's screen. So we
//! replace every control character here, except line feeds, tabs and our own colors. We also mask
//! secrets, and disarm any text that a CI runner would take for a command.

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use splitbrain_record::page;
use splitbrain_results::secret;

use super::style;

/// Whether a write to stdout failed even though someone was still reading it.
pub(super) static STDOUT_FAILED: AtomicBool = AtomicBool::new(false);

/// Prints on stdout. A closed pipe or terminal does not change the exit code, but a full disk does.
pub(super) fn print(text: &str) {
    note_failure(try_print(text));
}

/// Like [`print`], for a format that another program reads and that has its own escapes.
pub(super) fn print_export(text: &str) {
    note_failure(write_out(&printable(text, false)));
}

fn note_failure(written: io::Result<()>) {
    const EIO: i32 = nix::errno::Errno::EIO as i32;
    let Err(error) = written else { return };

    let is_closed = error.kind() == io::ErrorKind::BrokenPipe || error.raw_os_error() == Some(EIO);
    if !is_closed && !STDOUT_FAILED.swap(true, Ordering::Relaxed) {
        eprint(&format!("error: cannot print: {error}"));
    }
}

/// Like [`print`], but leaves errors to the caller.
pub(super) fn try_print(text: &str) -> io::Result<()> {
    write_out(&filtered(text, style::stdout_color()))
}

fn write_out(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// Prints a line on stderr, and ignores errors.
pub(super) fn eprint(text: &str) {
    // In a terminal, first erase the progress bar or an echoed `^C`.
    let erase = if style::is_interactive() { "\r\x1b[2K" } else { "" };
    let text = filtered(text, style::stderr_color());
    writeln!(io::stderr().lock(), "{erase}{text}").ok();
}

/// Prints the log on stderr. The logger writes one whole line at a time.
pub(super) struct Log;

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        eprint(String::from_utf8_lossy(line).trim_end());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the text that is safe to show.
pub(super) fn filtered(text: &str, keeps_colors: bool) -> String {
    page::without_workflow_commands(&printable(text, keeps_colors))
}

/// Removes secrets and control characters.
fn printable(text: &str, keeps_colors: bool) -> String {
    let text = secret::masked_record(text);
    let mut pieces = text.split('\x1b');

    let mut shown = page::without_controls(pieces.next().unwrap_or_default());
    for piece in pieces {
        shown.push(if keeps_colors && starts_with_our_color(piece) { '\x1b' } else { ' ' });
        shown += &page::without_controls(piece);
    }
    shown
}

/// Returns whether the text after an ESC selects plain, bold, underlined or colored text. None of
/// these can hide text or move the cursor.
fn starts_with_our_color(sequence: &str) -> bool {
    matches!(
        sequence.as_bytes(),
        [b'[', b'0' | b'1' | b'4', b'm', ..] | [b'[', b'3' | b'9', b'1'..=b'7', b'm', ..]
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_colors_pass_and_only_if_colors_are_on() {
        let text = "\x1b[31mFAIL\x1b[0m\t\x1b[8m\x1b[2J\x1b]0;title\x07\u{9b}\r\n";
        assert_eq!(filtered(text, true), "\x1b[31mFAIL\x1b[0m\t [8m [2J ]0;title   \n");
        assert_eq!(filtered(text, false), " [31mFAIL [0m\t [8m [2J ]0;title   \n");
    }
}
