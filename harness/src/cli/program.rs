//! `splitbrain explore --write COMMAND --check COMMAND`: tests any program's crash images.
//!
//! We write the commands into an ordinary suite of scripts, so that everything else works as usual.
//! As in ALICE (Pillai et al., OSDI 2014), the check reads what the writer had printed before the
//! crash, which tells it what was acknowledged.

use std::fs::{self, Permissions};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use serde_json::json;
use splitbrain_config::usage::usage;
use splitbrain_record::Diagnostic;
use splitbrain_results::directory::write;

/// The variable with the commands' working directory. It is in the plan, and not in the scripts, so
/// that a replay on another machine can change it.
const DIRECTORY: &str = "SPLITBRAIN_PROJECT";

/// The file that collects the writer's output.
const OUTPUT: &str = r#""$SPLITBRAIN_SCRATCH/output""#;

#[derive(clap::Args, Hash)]
pub(super) struct ProgramArgs {
    /// Shell command that changes files in the directory {data}. It is stopped after 10 s
    #[arg(long, value_name = "COMMAND", requires = "check")]
    #[arg(conflicts_with_all = ["target", "only", "commands", "set", "consistency", "focus", "random"])]
    write: Option<String>,
    /// Shell command that fails if {data} is damaged. Its input is what the writer had printed before the crash
    #[arg(long, value_name = "COMMAND", requires = "write")]
    check: Option<String>,
    /// Shell command that fills {data} beforehand. No crash loses what it writes
    #[arg(long, value_name = "COMMAND", requires = "write")]
    setup: Option<String>,
}

impl ProgramArgs {
    pub(super) fn is_given(&self) -> bool {
        self.write.is_some()
    }

    /// Writes the suite below `out` and returns its path, if the user gave any commands.
    pub(super) fn write_suite(&self, out: &Path) -> anyhow::Result<Option<PathBuf>> {
        let Some((writer, check)) = self.write.as_ref().zip(self.check.as_ref()) else {
            return Ok(None);
        };
        for (option, command) in [("--write", writer), ("--check", check)] {
            if !command.contains("{data}") {
                let message =
                    format!("{option} does not mention {{data}}, the directory under test");
                return Err(usage(Diagnostic::new(
                    message,
                    "pass it to your program, or begin with `cd {data} &&`",
                )));
            }
        }

        // A resumed search and a replay must find the same scripts again.
        let here = std::env::current_dir()?;
        let mut hasher = DefaultHasher::new();
        (self, &here).hash(&mut hasher);
        let directory = out.join(format!(".commands-{:016x}", hasher.finish()));
        fs::create_dir_all(&directory)?;

        for (name, command, redirection) in [
            ("first_setup", self.setup.as_deref().unwrap_or("true"), "3>"),
            ("singleton_driver_write", writer, ">>"),
            ("eventually_check", check, "<"),
        ] {
            let path = directory.join(name);
            write(&path, script(command, redirection)?)?;
            fs::set_permissions(path, Permissions::from_mode(0o755))?;
        }

        let suite = directory.join("suite.yaml");
        let workload = json!({ "commands": { "env": { DIRECTORY: here.to_string_lossy() } } });
        let test = json!({ "name": "program", "duration": "10s", "workload": workload });
        write(
            &suite,
            splitbrain_config::write(&json!({ "suite": "program", "tests": [test] }), &[]),
        )?;
        Ok(Some(suite))
    }
}

/// Returns a script that runs `command` in [`DIRECTORY`]. We replace `{data}` before the shell parses
/// the command, so that it works inside any quotes.
fn script(command: &str, redirection: &str) -> anyhow::Result<String> {
    let pieces: Vec<_> = command.split("{data}").map(shlex::try_quote).collect::<Result<_, _>>()?;
    let command = pieces.join(r#""$SPLITBRAIN_DATA""#);

    // Background processes inherit descriptor 9, so the substitution waits for them too.
    Ok(format!(
        "#!/bin/sh\ncd \"${DIRECTORY}\" || exit\n{{ _=$(sh -c {command} 9>&1 >&8 {redirection}{OUTPUT}); }} 8>&1\n"
    ))
}
