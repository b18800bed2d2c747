//! Finds the commands in the user's workload, which is either a directory laid out like an
//! Antithesis test template, or a single command line.
//!
//! A file's prefix says when it runs. For example, `first_setup.py` runs before the load,
//! `parallel_driver_insert.py` is the load, and `eventually_check.py` runs after the heal.
//! `helper_db.py` isn't a command at all.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use splitbrain_config::one_of;
use splitbrain_record::page::quoted;
use splitbrain_record::{CommandKind, Diagnostic};
use splitbrain_targets::script;
use splitbrain_targets::template::{names as placeholders, words};
use splitbrain_testbed::cluster::Place;
use splitbrain_workloads::CommandsSpec;

/// One command in a workload.
#[derive(Clone, Debug)]
pub struct TestCommand {
    /// The command's file name, or the script or program name from its command line.
    pub name: String,
    /// When the command runs.
    pub kind: CommandKind,
    /// The command's executable file, or `None` for the command line in `run`.
    pub file: Option<PathBuf>,
    /// Where the command runs.
    pub place: Place,
}

/// Returns the commands in a local directory, sorted by kind and name.
///
/// # Errors
///
/// If there are none, or a command isn't executable.
pub fn commands(spec: &CommandsSpec) -> Result<Vec<TestCommand>, Diagnostic> {
    let entries = spec.directory.read_dir().map_err(|error| {
        let message = format!("cannot read the directory {}: {error}", spec.directory.display());
        Diagnostic::new(
            message,
            "`in` is relative to the suite's file; for a single script, write `run: ./SCRIPT`",
        )
    })?;

    let mut commands = Vec::new();
    for path in entries.flatten().map(|entry| entry.path()).filter(|path| !path.is_dir()) {
        if let Some(command) = in_file(&path, Place::Local) {
            check_executable(&path, spec)?;
            commands.push(command);
        } else if spec.run.is_none() {
            check_prefix(&path)?;
        }
    }

    if let Some(line) = &spec.run {
        check_line(line, spec, &commands)?;
        commands.extend(in_line(line, spec, Place::Local));
    }
    if commands.is_empty() {
        return Err(no_load(spec));
    }

    commands.sort_by_key(|command| (command.kind, command.name.clone()));
    Ok(commands)
}

/// Returns the error for a directory without drivers.
pub(super) fn no_load(spec: &CommandsSpec) -> Diagnostic {
    Diagnostic::new(
        format!("{} has no command that generates load", spec.directory.display()),
        "name an executable `parallel_driver_NAME`, `serial_driver_NAME` or `singleton_driver_NAME`, or give a command line in `run`",
    )
}

/// Returns the command for a file, if its name has a known prefix.
pub fn in_file(file: &Path, place: Place) -> Option<TestCommand> {
    let name = file.file_name()?.to_string_lossy().into_owned();
    let (_, kind) = CommandKind::PREFIXES.iter().find(|(prefix, _)| name.starts_with(prefix))?;
    (!name.ends_with('~')).then(|| TestCommand {
        name,
        kind: *kind,
        file: Some(file.into()),
        place,
    })
}

/// Returns the commands for a command line. With `repeat`, the line serves as both the load and its
/// own final check.
pub fn in_line(line: &str, spec: &CommandsSpec, place: Place) -> Vec<TestCommand> {
    // For `python3 orders.py`, the script makes a better name than the interpreter.
    let words = words::split(line).unwrap_or_default();
    let script = words.iter().take(2).find(|word| spec.directory.join(word).is_file());
    let name =
        script.or(words.first()).and_then(|word| word.rsplit('/').next()).unwrap_or_default();

    let kinds: &[CommandKind] = if spec.repeat {
        &[CommandKind::SerialDriver, CommandKind::Eventually]
    } else {
        &[CommandKind::Line]
    };
    kinds
        .iter()
        .map(|kind| TestCommand { name: name.into(), kind: *kind, file: None, place })
        .collect()
}

/// Checks that a command line can run, and that it wouldn't displace a driver in `others`.
fn check_line(line: &str, spec: &CommandsSpec, others: &[TestCommand]) -> Result<(), Diagnostic> {
    if let Some(driver) = others.iter().find(|command| command.kind.is_driver()) {
        return Err(Diagnostic::new(
            format!("`run` is the test's only driver, so {} would never run", driver.name),
            "remove `run`, or set `in` to a directory without drivers",
        ));
    }

    let words = words::split(line).unwrap_or_default();
    let Some(program) = words.first() else {
        return Err(Diagnostic::new(
            "`run` is not a command line",
            "give a program and its arguments, and close every quote",
        ));
    };
    locate(program, spec, "`run`")?.map_or(Ok(()), |path| check_executable(&path, spec))
}

/// Rejects an executable whose prefix looks misspelled, since we'd otherwise silently skip a check.
fn check_prefix(path: &Path) -> Result<(), Diagnostic> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let prefixes = CommandKind::PREFIXES.map(|(prefix, _)| prefix);
    let resembles = |prefix: &&str| name.to_lowercase().starts_with(&prefix[..5]);

    if prefixes.iter().any(resembles) && is_executable(path) && !name.ends_with('~') {
        let help =
            format!("{}; start its name with `helper_` if it is not a command", one_of(&prefixes));
        return Err(Diagnostic::new(
            format!("{name} has no known prefix, so it would never run"),
            help,
        ));
    }
    Ok(())
}

fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// Checks what execve(2) will need: the executable bit, a known format, and a script's interpreter.
fn check_executable(path: &Path, spec: &CommandsSpec) -> Result<(), Diagnostic> {
    let name = path.file_name().unwrap_or_default().display().to_string();
    if !is_executable(path) {
        let help = format!("run `chmod +x {}`", quoted(&path.display().to_string()));
        return Err(Diagnostic::new(format!("{name} is not executable"), help));
    }

    script::check_program(path)?;

    // The kernel only looks at the first 256 bytes.
    let mut start = Vec::new();
    let is_readable =
        File::open(path).and_then(|file| file.take(256).read_to_end(&mut start)).is_ok();
    if !is_readable || start.starts_with(b"\x7fELF") {
        return Ok(());
    }

    let start = String::from_utf8_lossy(&start);
    let Some(line) = start.split('\n').next().and_then(|line| line.strip_prefix("#!")) else {
        let help = "start it with a line such as `#!/bin/sh` or `#!/usr/bin/env python3`";
        return Err(Diagnostic::new(format!("{name} names no interpreter"), help));
    };

    let is_program =
        |word: &&str| !word.ends_with("/env") && !word.starts_with('-') && !word.contains('=');
    let interpreter = line.split_whitespace().find(is_program).unwrap_or_default();
    locate(interpreter, spec, &name).map(drop)
}

/// Finds a program that `user` needs, the same way execvp(3) will. Returns `None` if that depends
/// on a placeholder.
fn locate(program: &str, spec: &CommandsSpec, user: &str) -> Result<Option<PathBuf>, Diagnostic> {
    let search_path = spec
        .env
        .get("PATH")
        .map(OsString::from)
        .or_else(|| std::env::var_os("PATH"))
        .unwrap_or_default();
    if !placeholders(&format!("{program} {}", search_path.display())).is_empty() {
        return Ok(None);
    }

    let found = if program.contains('/') {
        Some(spec.directory.join(program)).filter(|path| path.exists())
    } else {
        let mut candidates = std::env::split_paths(&search_path)
            .map(|entry| spec.directory.join(entry).join(program));
        candidates.find(|path| is_executable(path))
    };

    let help = format!(
        "install it, or give its path; a relative path such as `./NAME` starts at {}",
        spec.directory.display()
    );
    found.map(Some).ok_or_else(|| {
        Diagnostic::new(format!("{user} needs `{program}`, which was not found"), help)
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_command_that_could_not_run_is_refused() {
        for (name, mode, text, expected) in [
            ("helper_a", 0o755, "#!/bin/sh", "no command that generates load"),
            ("final_a", 0o755, "#!/bin/sh", "no known prefix"),
            ("serial_driver_a", 0o644, "#!/bin/sh", "not executable"),
            ("serial_driver_a", 0o755, "true", "names no interpreter"),
            ("serial_driver_a", 0o755, "#!/bin/sh\r\n", "line endings"),
            ("serial_driver_a", 0o755, "#!/usr/bin/env -S absent -u", "needs `absent`"),
            ("serial_driver_a", 0o755, "#! /bin/absent", "needs `/bin/absent`"),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join(name);
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();

            let spec = CommandsSpec { directory: directory.path().into(), ..Default::default() };
            let error = commands(&spec).unwrap_err().message;
            assert!(error.contains(expected), "{error}");
        }
    }
}
