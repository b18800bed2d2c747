//! Recognizes a script that an editor on Windows has made unusable.
//!
//! For example, with CRLF the first line is `#!/bin/sh\r`. The kernel then looks for the interpreter
//! `/bin/sh\r`, and reports "No such file or directory" for a script that exists.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use splitbrain_record::Diagnostic;
use splitbrain_record::page::quoted;

use crate::template::shell;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Checks a file that will be executed.
pub fn check_program(file: &Path) -> Result<(), Diagnostic> {
    let line = first_line(file);
    // Only a script's first line matters to the kernel.
    let is_script = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line).starts_with(b"#!");
    if is_script { check_line(file, &line) } else { Ok(()) }
}

/// Checks the program that a command runs, if it is given by its path. If that is a shell, checks the
/// script that it reads.
pub(crate) fn check_command(words: &[String]) -> Result<(), Diagnostic> {
    let is_prefix = |word: &&String| *word == "env" || word.contains('=');
    let mut words = words.iter().skip_while(is_prefix);

    match words.next() {
        Some(program) if shell::is_shell(program) => {
            let script = words.find(|word| !word.starts_with('-')).map(Path::new);
            script.map_or(Ok(()), |script| check_line(script, &first_line(script)))
        }
        Some(program) if program.contains('/') => check_program(Path::new(program)),
        _ => Ok(()),
    }
}

fn check_line(file: &Path, line: &[u8]) -> Result<(), Diagnostic> {
    let cause = if line.ends_with(b"\r") {
        "has Windows line endings (CRLF)"
    } else if line.starts_with(BYTE_ORDER_MARK) {
        "starts with a byte order mark"
    } else {
        return Ok(());
    };

    let name = file.file_name().unwrap_or_default().display();
    let help =
        format!("convert it, for example with `dos2unix {}`", quoted(&file.to_string_lossy()));
    Err(Diagnostic::new(format!("the script {name} {cause}"), help))
}

/// Returns as much of the first line as the kernel reads. It is empty if we can't read the file,
/// which whoever runs it will report.
fn first_line(file: &Path) -> Vec<u8> {
    let mut start = Vec::new();
    // Opening a FIFO would block.
    if file.is_file() {
        File::open(file).and_then(|file| file.take(256).read_to_end(&mut start)).ok();
    }

    start.truncate(start.iter().position(|byte| *byte == b'\n').unwrap_or(start.len()));
    start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_script_that_cannot_run_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("script").display().to_string();
        for (before, text, cause) in [
            ("", "#!/bin/sh\r\ntrue\r\n", Some("CRLF")),
            ("env A=1", "\u{feff}#!/bin/sh\n", Some("byte order mark")),
            ("bash -e", "cd data\r\n", Some("CRLF")),
            ("python3", "#!/usr/bin/python3\r\n", None),
            ("", "#!/bin/sh\ntrue\n", None),
        ] {
            std::fs::write(&file, text).unwrap();
            let words: Vec<String> =
                before.split_whitespace().chain([file.as_str()]).map(String::from).collect();

            let message = check_command(&words).err().map(|error| error.message);
            assert_eq!(message.is_some(), cause.is_some(), "{before} {text:?}");
            assert!(message.unwrap_or_default().contains(cause.unwrap_or_default()));
        }
    }
}
