//! Finds a plan's files if the project is no longer where the plan was made.
//!
//! For example, a plan from CI starts `/home/runner/work/kv/bin/kv`, and says that it was made in
//! `/home/runner/work/kv`. A replay in a developer's checkout starts the `bin/kv` there instead.

use std::path::Path;

/// How the header line with a plan's working directory begins.
const MADE_IN: &str = "made in: ";

/// Returns the header line that [`relocated`] needs.
pub(crate) fn header_line(directory: &Path) -> String {
    format!("{MADE_IN}{}", directory.display())
}

/// Replaces each path in a plan's project that is gone, if it exists below `here`. Returns `None` if
/// there is no such path.
pub(crate) fn relocated(plan: &str, here: &Path) -> Option<String> {
    let mut header = plan.lines().map_while(|line| line.strip_prefix("# "));
    let project = header.find_map(|line| line.strip_prefix(MADE_IN))?;
    // Any other path would need quoting, which differs from key to key.
    let here = here.to_str().filter(|here| here.chars().all(is_in_path))?;

    let (header, body) = plan.split_at(plan.find(MADE_IN)? + MADE_IN.len() + project.len());
    let mut moved = header.to_string();
    for piece in body.split_inclusive(|c| !is_in_path(c)) {
        let path = piece.trim_end_matches(|c| !is_in_path(c));
        match new_path(path, project, here) {
            Some(new) => moved += &piece.replacen(path, &new, 1),
            None => moved += piece,
        }
    }
    (moved != plan).then_some(moved)
}

fn new_path(path: &str, project: &str, here: &str) -> Option<String> {
    let below = path.strip_prefix(project).filter(|it| it.is_empty() || it.starts_with('/'))?;
    let new = format!("{here}{below}");
    (!Path::new(path).exists() && Path::new(&new).exists()).then_some(new)
}

fn is_in_path(character: char) -> bool {
    character.is_ascii_alphanumeric() || "/.-_".contains(character)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_path_that_is_gone_there_and_exists_here_moves() {
        let here = tempfile::tempdir().unwrap();
        std::fs::write(here.path().join("kv"), "").unwrap();
        let plan = |root: &str| {
            format!(
                "# made in: /ci/job\nrun: {root}/kv --home={root} /ci/job/other /ci/jobs /x/ci/job/kv\n"
            )
        };

        let moved = plan(here.path().to_str().unwrap());
        assert_eq!(relocated(&plan("/ci/job"), here.path()), Some(moved.clone()));
        assert_eq!(relocated(&moved, here.path()), None);
    }
}
