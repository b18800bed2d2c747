//! `splitbrain runs`: what the commands of before have left in a folder, over time.

use std::fs;
use std::path::Path;

use anyhow::Context as _;
use splitbrain_reports::export::verdicts;
use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::text::{self, Kept};

use super::{Ended, Failure, RunsArgs, print, report};
use crate::results::abandoned;
use crate::results::directory::{SuiteDirectory, created_at};
use crate::results::sparse::on_disk;

pub(super) fn main(args: &RunsArgs) -> Ended {
    let all = all(&args.out)?;
    if args.verdicts {
        let suites: Vec<_> = all.into_iter().filter_map(|kept| kept.summary).collect();
        print(&verdicts::table(&suites));
        return Ok(ExitCode::Pass);
    }
    print(&text::fitted(&text::kept(&all)));
    Ok(ExitCode::Pass)
}

/// All results in a folder, the oldest first. What Splitbrain did not make is not among them.
pub(super) fn all(out: &Path) -> Result<Vec<Kept>, Failure> {
    if !out.is_dir() {
        return Err(Failure::usage(format!(
            "{} is not a directory\n  = help: give the --out of earlier commands; `splitbrain run` \
             creates runs",
            out.display()
        )));
    }
    let unreadable = || format!("cannot read {}", out.display());
    let mut all = Vec::new();
    for entry in fs::read_dir(out).with_context(unreadable)? {
        let entry = entry.with_context(unreadable)?;
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        // A link, such as `latest`, is no folder here.
        let is_folder = entry.file_type().with_context(unreadable)?.is_dir();
        if !is_folder || created_at(&name).is_none() || !SuiteDirectory::has_results(&path) {
            continue;
        }
        let suite = SuiteDirectory::open(&path);
        all.push(Kept {
            name,
            summary: suite.and_then(|suite| report::read(&suite).ok()),
            running: abandoned::writer(&path).is_some_and(|writer| writer.alive),
            bytes: on_disk(&path),
        });
    }
    all.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(all)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_what_splitbrain_made_is_listed_and_what_still_runs_is_known() {
        let out = tempfile::tempdir().unwrap();
        let make = |inner: &str| fs::create_dir_all(out.path().join(inner)).unwrap();
        make("20261121-095149-explore/attempts");
        make("20261121-095148-killed/leader-killed/nodes/n1");
        // Those of somebody else.
        make("20261121-095148-notes/drafts");
        make("baseline/leader-killed/nodes/n1");
        make("20261121_095148-release/attempts");
        fs::write(out.path().join("20261121-095150-file"), "").unwrap();
        symlink("20261121-095149-explore", out.path().join("latest")).unwrap();
        let _in_use = SuiteDirectory::resume(&out.path().join("20261121-095149-explore")).unwrap();
        let all = all(out.path()).unwrap_or_else(|failure| panic!("{}", failure.text));
        let all: Vec<_> = all.iter().map(|kept| (kept.name.as_str(), kept.running)).collect();
        assert_eq!(all, [("20261121-095148-killed", false), ("20261121-095149-explore", true)]);
    }
}
