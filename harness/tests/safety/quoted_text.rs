//! A store's text stays text in reports, logs and printed commands. The reports crate has property
//! tests for the renderers; here we check that the program's output passes through them.

use std::fs;

use crate::support::exit_codes::{FAIL, USAGE};
use crate::support::scripts::{BARE_TARGET, Project};
use crate::support::{process, program};

const OUTPUT: &str = "![x](x.png) ` <h1> ##[error]forged";

/// A path that a shell would execute a part of.
const RESULTS: &str = "my `touch executed` $(touch executed)";

#[test]
fn a_commands_output_and_a_path_stay_text_everywhere() {
    let message = "::error::forged ".repeat(12);
    let script = format!("ask; report always '{message}' false; echo '{OUTPUT} {message}'; exit 1");
    let project = Project::new(&[("singleton_driver_a", &script)]);
    project.run(BARE_TARGET, "workload: commands", FAIL, &[]);
    fs::rename(project.path("runs"), project.path(RESULTS)).unwrap();

    let run = format!("{RESULTS}/latest/r");
    let print = |arguments: &[&str], columns: &str| {
        let mut command = program::command();
        command.current_dir(project.path("")).env("COLUMNS", columns).args(arguments).arg(&run);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };

    // GitHub's runner obeys these two forms.
    for arguments in [&["report"][..], &["report", "--verbose"], &["check"], &["logs"]] {
        for columns in ["", "60"] {
            let screen = print(arguments, columns);
            let is_command =
                |line: &str| line.trim_start().starts_with("::") || line.contains("##[");
            assert!(screen.contains("forged") && !screen.lines().any(is_command), "{screen}");
        }
    }

    let markdown = print(&["report", "--format", "markdown"], "");
    assert!(markdown.contains(&format!("```text\n    | {OUTPUT}")), "{markdown}");

    // Without its events, `check` suggests a command for the run's history.
    fs::write(project.path(&run).join("events.jsonl"), "").unwrap();
    let (code, _, errors) = program::run(&project.path(""), &["check", &run]);
    let (_, advice) = errors.split_once("splitbrain check ").expect(&errors);
    let pasted = process::command("sh")
        .args(["-c", &format!("test -e {advice}")])
        .current_dir(project.path(""))
        .status();
    assert!(code == USAGE && pasted.unwrap().success(), "{errors}");
    assert!(!project.path("executed").exists());
}
