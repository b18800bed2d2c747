//! Runs steps of our GitHub Action without GitHub.

use std::fs;
use std::path::Path;

use serde_yaml::Value;

use crate::support::{process, program};

pub(crate) const ACTION: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/.github/actions/splitbrain");

pub(crate) fn action_steps() -> Vec<Value> {
    let action = fs::read_to_string(format!("{ACTION}/action.yml")).unwrap();
    let action: Value = serde_yaml::from_str(&action).unwrap();
    action["runs"]["steps"].as_sequence().unwrap().clone()
}

/// Runs the action's steps for a job that failed in `workspace`, and unpacks the one file that they
/// upload into a new directory.
pub(crate) fn unpacked_artifact(workspace: &Path) -> tempfile::TempDir {
    let [temporary, download] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let programs = Path::new(program::PATH).parent().unwrap();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());

    for step in action_steps().iter().filter(|step| step["if"] == "failure() || cancelled()") {
        let mut command = process::command("bash");
        command.current_dir(workspace).env("PATH", &path);
        command.env("GITHUB_ACTION_PATH", ACTION).env("RUNNER_TEMP", temporary.path());
        match step["with"]["path"].as_str() {
            None => command.args(["-ec", step["run"].as_str().unwrap()]),
            Some(uploaded) => {
                let uploaded = uploaded.replace("${{ runner.temp }}", "$RUNNER_TEMP");
                command.args(["-c", &format!("tar -xf {uploaded} -C \"$0\"")]).arg(download.path())
            }
        };
        program::assert_ends(&mut command, 0, &[]);
    }
    download
}
