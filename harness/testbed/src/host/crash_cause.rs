//! Finds the line in a log that says why a process died. The last line rarely does: Go ends with a
//! stack frame, Node.js with its version, and MySQL with `[ERROR] Aborting`.
//!
//! These are guesses from the wording, so they never decide whether a process crashed. They title and
//! group crashes, and a known bug's `message` can refer to them.

use splitbrain_record::log_line::is_memory_error;

/// Substrings that mark a line as an error message.
const ERROR_MARKERS: [&str; 11] = [
    "error",
    "fatal",
    "panic",
    "invalid",
    "unknown",
    "unrecognized",
    "unexpected",
    "not defined",
    "cannot",
    "failed",
    "denied",
];

/// Substrings that mark a program's dying message. None of them appears in its stack frames.
const FATAL_MARKERS: [&str; 15] = [
    ": assertion `",
    "assertion failed: ",
    "' is not true",
    "guru meditation: ",
    "check failed: ",
    "what():  ",
    "assertion failure: ",
    "invariant failure",
    "panic: ",
    "fatal error: ",
    "panicked at ",
    "\"panic\"",
    "\"fatal\"",
    "[ftl]",
    "[fatal]",
];

/// How Go's runtime starts its report of a signal that doesn't become a panic.
const GO_SIGNALS: [&str; 4] = ["SIGSEGV: ", "SIGABRT: ", "SIGBUS: ", "SIGILL: "];

/// Substrings that mark a panic or a failed assertion as a consequence of an earlier one.
const SECONDARY_PANICS: [&str; 6] = [
    "\tpanic: ",
    "PoisonError",
    "JoinError::Panic",
    "cannot unwind",
    "panic in a destructor",
    "ib::fatal triggered",
];

/// The first words of messages that only announce an exit.
const FAREWELLS: [&str; 4] = ["aborting", "exiting", "terminating", "shutting down"];

/// The words with which a banner announces the reason for a crash.
const BANNERS: [&str; 3] = ["PANIC", "FATAL", "ASSERTION FAILED"];

/// How many lines after its banner a reason may come.
const BANNER_LINES: usize = 5;

/// Among how many of the last errors we look for an exception.
const LAST_ERRORS: usize = 5;

/// How many other lines may lie between two errors of the same failure.
const GAP_MAX: usize = 2;

/// Returns the last message with which a runtime or a logger ended the process.
pub(super) fn fatal_line(text: &str) -> Option<String> {
    let lines: Vec<&str> = text.lines().collect();
    let messages = (0..lines.len()).rev().filter_map(|index| fatal_message_at(&lines, index));

    let mut secondary = None;
    for message in messages {
        if !is_secondary_panic(&message) {
            return Some(message);
        }
        secondary.get_or_insert(message);
    }
    secondary
}

/// Returns whether a panic only follows from an earlier one.
pub(crate) fn is_secondary_panic(message: &str) -> bool {
    SECONDARY_PANICS.iter().any(|marker| message.contains(marker))
}

/// Returns the fatal message that the line at `index` starts or, for Node.js, ends.
fn fatal_message_at(lines: &[&str], index: usize) -> Option<String> {
    let line = lines[index];
    if line.starts_with("Node.js v") {
        return uncaught_in_node(&lines[..index]);
    }

    if is_banner(line) && BANNERS.iter().any(|banner| line.contains(banner)) {
        let mut following = lines[index + 1..].iter().take(BANNER_LINES);
        return following.find(|line| !is_banner(line)).map(|line| line.to_string());
    }

    let lowercase = line.to_lowercase();
    let is_fatal = is_memory_error(line)
        || FATAL_MARKERS.iter().any(|marker| lowercase.contains(marker))
        || lowercase.starts_with("fatal: ")
        || GO_SIGNALS.iter().any(|signal| line.starts_with(signal));
    if !is_fatal {
        return None;
    }

    // Rust prints a panic's location on one line, and its message on the next.
    let count = if line.ends_with(':') { 2 } else { 1 };
    Some(lines[index..].iter().take(count).copied().collect::<Vec<_>>().join(" "))
}

/// Returns whether a line has only capitals and decoration, apart from a logger's timestamp.
fn is_banner(line: &str) -> bool {
    let message = line.split_once(" # ").map_or(line.trim_end(), |(_, message)| message);
    message.ends_with(" #") || !message.contains(|c: char| c.is_lowercase() || c == ':')
}

/// Returns the last uncaught exception. Node.js prints it below the source line, which it marks with `^`.
fn uncaught_in_node(lines: &[&str]) -> Option<String> {
    let marker = lines.iter().rposition(|line| line.trim_start().starts_with('^'))?;
    lines[marker + 1..].iter().find(|line| !line.is_empty()).map(|line| line.to_string())
}

/// Returns the error that most likely explains a failure without a [`fatal_line`].
pub(super) fn error_line(text: &str) -> Option<String> {
    let lines: Vec<&str> = text.lines().filter(|line| is_shown(line)).collect();
    let is_thrown = |index: usize| is_exception(lines[index]) || ends_traceback(&lines, index);
    let is_reported = |line: &str| is_error(line) && !is_banner(line);
    let errors: Vec<usize> =
        (0..lines.len()).filter(|index| is_reported(lines[*index]) || is_thrown(*index)).collect();

    // Programs often follow an exception with a generic error that is the same for every cause.
    let exception = errors.iter().rev().take(LAST_ERRORS).find(|index| is_thrown(**index));
    let index = exception.copied().or_else(|| last_informative(&lines, &errors))?;
    Some(lines[index].to_string())
}

/// Returns the last of the `errors`, which are indexes into `lines`. If that one only announces the
/// exit, returns the first of the errors that led up to it, since each layer reports the failure again.
fn last_informative(lines: &[&str], errors: &[usize]) -> Option<usize> {
    let (&last, earlier) = errors.split_last()?;
    if !is_farewell(lines[last]) {
        return Some(last);
    }

    let mut first = last;
    for &index in earlier.iter().rev() {
        // The line right before a farewell may be followed by notes about the shutdown.
        let is_adjacent = first == last || first - index <= GAP_MAX + 1;
        if !is_adjacent || is_farewell(lines[index]) {
            break;
        }
        first = index;
    }
    Some(first)
}

/// Returns whether a line's message, after tags such as `[ERROR]`, only announces an exit.
fn is_farewell(line: &str) -> bool {
    let lowercase = line.to_lowercase();
    let message = lowercase.rsplit(']').next().unwrap_or_default();
    let message = message.trim_start_matches([' ', ':']).trim_start_matches("error");
    let message = message.trim_start_matches([' ', ':']);
    !message.contains(':') && FAREWELLS.iter().any(|farewell| message.starts_with(farewell))
}

/// Returns whether a line looks like an error message.
pub fn is_error(line: &str) -> bool {
    let lowercase = line.to_lowercase();
    is_exception(line) || ERROR_MARKERS.iter().any(|error| lowercase.contains(error))
}

/// Returns whether a line is worth showing: it is neither empty nor a stack frame.
pub(super) fn is_shown(line: &str) -> bool {
    let line = line.trim_start();
    !line.is_empty() && !line.starts_with("at ") && !line.starts_with("... ")
}

/// Returns whether a line starts with an exception name, as Java and Python print it.
fn is_exception(line: &str) -> bool {
    let line = line.strip_prefix("Caused by: ").unwrap_or(line);
    let name = line.split_once(": ").map_or(line, |(name, _)| name);
    let is_name = !name.contains(' ') && (name.ends_with("Exception") || name.ends_with("Error"));
    is_name || line.starts_with("Exception in thread \"")
}

/// Returns whether the line at `index` follows a Python traceback. It is then the exception, whatever
/// its name.
fn ends_traceback(lines: &[&str], index: usize) -> bool {
    let is_unindented = |line: &&&str| !line.starts_with(' ');
    let heading = || lines[..index].iter().rfind(is_unindented);
    is_unindented(&&lines[index]) && heading().is_some_and(|line| line.starts_with("Traceback ("))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(log: &str) -> String {
        fatal_line(log).or_else(|| error_line(log)).unwrap()
    }

    #[test]
    fn node_js_is_named_by_its_uncaught_exception() {
        let log = "\
node:fs:573
  return binding.open(
                 ^

Error: ENOENT: no such file or directory, open 'wal'
    at Object.openSync (node:fs:573:18) {
  errno: -2,
  code: 'ENOENT'
}

Node.js v20.20.2
";
        assert_eq!(cause(log), "Error: ENOENT: no such file or directory, open 'wal'");
        assert_eq!(cause("/kv.js:1\nthrow 'no log'\n^\nno log\n\nNode.js v20.20.2\n"), "no log");
    }

    #[test]
    fn mysql_is_named_by_the_first_error_before_it_aborts() {
        let log = "\
1 [ERROR] [MY-010584] [Repl] an old error
2 [Note] a
2 [Note] b
2 [Note] c
3 [ERROR] [MY-012224] [InnoDB] Checksum mismatch in datafile
3 [Note] [InnoDB] Starting shutdown
3 [ERROR] [MY-010020] [Server] Data Dictionary initialization failed.
3 [ERROR] [MY-010119] [Server] Aborting
4 [System] [MY-010910] [Server] Shutdown complete
";
        let expected = "3 [ERROR] [MY-012224] [InnoDB] Checksum mismatch in datafile";
        assert_eq!(cause(log), expected);
        assert_eq!(cause("[ERROR] Aborting\n"), "[ERROR] Aborting");
    }

    #[test]
    fn innodb_is_named_by_its_failed_assertion_unless_a_fatal_error_caused_that() {
        let advice = "Some pointers may be invalid and cause the dump to abort.";
        let assertion = "[ERROR] [InnoDB] Assertion failure: trx0rec.cc:582:undo_rec_flags == 0x00";
        assert_eq!(cause(&format!("{assertion}\n{advice}\n")), assertion);

        let fatal = "[ERROR] [InnoDB] [FATAL] Tablespace '4' is corrupted";
        let trap = "[ERROR] [InnoDB] Assertion failure: log0recv.cc:1205:ib::fatal triggered";
        assert_eq!(cause(&format!("{fatal}\n{trap}\n{advice}\n")), fatal);
    }

    #[test]
    fn a_last_error_with_a_message_of_its_own_is_the_cause() {
        for last in ["[ERROR] the log is corrupt, aborting", "[ERROR] Exiting: no snapshot"] {
            assert_eq!(cause(&format!("[ERROR] cannot reach n2\n{last}\n")), last);
        }
    }

    #[test]
    fn a_c_program_is_named_by_its_reason_and_not_by_a_banner() {
        let handler =
            "7:M 09 Jan # === REDIS BUG REPORT START ===\n!!! MEMORY ADDRESSING ERROR !!!\n";
        for (before, reason) in [
            ("", "kv: log.c:41: append: Assertion `index > 0' failed."),
            (
                "7:M 09 Jan # === ASSERTION FAILED ===\n",
                "7:M 09 Jan # ==> db.c:9 'key' is not true",
            ),
            ("!!!!!!!!\nREDIS RAFT PANIC\n!!!!!!!!\n\n", "Log initial index does not match"),
            ("fsync failed: Input/output error\n", "realloc(): invalid pointer"),
        ] {
            assert_eq!(cause(&format!("{before}{reason}\n{handler}")), reason);
        }
    }

    #[test]
    fn java_is_named_by_its_innermost_exception() {
        let outer = "Exception in thread \"main\" java.lang.IllegalStateException: cannot start";
        let inner = "Caused by: java.io.IOException: No snapshot found";
        let rest = "\tat kv.Main.main(Main.java:7)\n[main] ERROR Stopped with code 1";

        assert_eq!(cause(&format!("{outer}\n{rest}")), outer);
        assert_eq!(cause(&format!("{outer}\n{inner}\n{rest}")), inner);
    }

    #[test]
    fn python_is_named_by_its_exception_whatever_its_name() {
        let log = "\
Traceback (most recent call last):
  File \"kv.py\", line 9, in <module>
    raise TornRecord(error)
TornRecord: at offset 12
closing the log
";
        assert_eq!(cause(log), "TornRecord: at offset 12");
    }

    #[test]
    fn a_failed_invariant_is_preferred_to_the_report_of_the_abort() {
        let invariant = r#"{"s":"F","msg":"Invariant failure","attr":{"expr":"status.isOK()"}}"#;
        let abort = r#"{"s":"F","msg":"Writing fatal message","attr":{"message":"\n"}}"#;
        assert_eq!(cause(&format!("{invariant}\n{abort}\n")), invariant);
    }

    #[test]
    fn go_and_rust_are_named_by_the_panic_that_caused_the_others() {
        assert_eq!(cause("panic: EOF\n\tpanic: close of nil channel\n"), "panic: EOF");
        assert_eq!(cause("SIGABRT: abort\nPC=0x7f m=0\nruntime.goexit()\n"), "SIGABRT: abort");

        let log = "\
thread 'apply' panicked at src/log.rs:12:5:
no entry
thread 'main' panicked at src/main.rs:40:9:
called `Result::unwrap()` on an `Err` value: PoisonError { .. }
";
        assert_eq!(cause(log), "thread 'apply' panicked at src/log.rs:12:5: no entry");
    }
}
