//! `splitbrain prune`: removes old results. What failed is evidence and is kept longest.

use std::fs;

use chrono::{Local, NaiveDateTime, TimeDelta};
use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::record::RunResult;
use splitbrain_reports::text::Kept;
use splitbrain_reports::units;

use super::{Ended, PruneArgs, print, runs};
use crate::results::abandoned;
use crate::results::directory::{SuiteDirectory, created_at};
use crate::results::nofollow::Dir;

pub(super) fn main(args: &PruneArgs) -> Ended {
    let all = runs::all(&args.out)?;
    let latest = fs::read_link(args.out.join("latest")).unwrap_or_default();
    let mut old = old(&all, args, Local::now().naive_local());
    old.retain(|kept| latest.file_name() != Some(kept.name.as_ref()));
    // A copy of results, or those of an older version, are recognized by a summary that we can read.
    old.retain(|kept| {
        Dir::open(&args.out.join(&kept.name)).is_ok_and(|dir| {
            abandoned::is_ours(&dir) || kept.summary.is_some() && abandoned::is_owned(dir.as_file())
        })
    });
    let (verb, done) = match args.dry_run {
        true => ("would remove", "would remove"),
        false => ("removing", "removed"),
    };
    let (mut stuck, mut bytes) = (0, 0);
    for kept in &old {
        let path = args.out.join(&kept.name);
        print(&format!("{verb} {}, {}\n", path.display(), units::bytes(kept.bytes)));
        if !args.dry_run
            && let Err(error) = SuiteDirectory::at(&args.out).inner(&kept.name).remove()
        {
            stuck += 1;
            super::say(&format!("error: {error:#}"));
            continue;
        }
        bytes += kept.bytes;
    }
    let gone = old.len() - stuck;
    let (removed, stay) = (units::counted(gone as u64, "folder"), all.len() - gone);
    print(&format!("{done} {removed}, {}; {stay} stay\n", units::bytes(bytes)));
    Ok(if stuck == 0 { ExitCode::Pass } else { ExitCode::Environment })
}

/// What may go of all results, which are in the order of time.
fn old<'a>(all: &'a [Kept], args: &PruneArgs, now: NaiveDateTime) -> Vec<&'a Kept> {
    let before = &all[..all.len().saturating_sub(args.keep_last)];
    let is_old = |kept: &&Kept| {
        // Whatever has no summary may have found something, as a search does.
        let passed = kept.summary.as_ref().is_some_and(|suite| suite.result == RunResult::Pass);
        let days = if passed { args.keep_days } else { args.keep_days.max(args.keep_failed_days) };
        let time = created_at(&kept.name);
        !kept.running && time.is_some_and(|time| now - time > TimeDelta::days(days.into()))
    };
    before.iter().filter(is_old).collect()
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use splitbrain_reports::record::SuiteRecord;

    use super::*;
    use crate::cli::gate::tests::suite;

    fn kept(name: &str, summary: Option<SuiteRecord>) -> Kept {
        Kept { name: name.to_string(), summary, running: false, bytes: 1 }
    }

    fn names(all: &[Kept], keep_last: usize) -> Vec<&str> {
        let (out, dry_run) = (PathBuf::new(), false);
        let args = PruneArgs { out, keep_last, keep_days: 1, keep_failed_days: 30, dry_run };
        let now = created_at("20261201-120000-now").unwrap();
        old(all, &args, now).into_iter().map(|kept| kept.name.as_str()).collect()
    }

    #[test]
    fn a_pass_goes_after_a_day_and_everything_else_after_a_month() {
        let all = [
            kept("20261030-120000-failed", Some(suite(RunResult::Fail))),
            kept("20261030-120001-search", None),
            kept("20261110-120000-failed", Some(suite(RunResult::Fail))),
            kept("20261110-120001-search", None),
            kept("20261110-120002-undecided", Some(suite(RunResult::Undecided))),
            kept("20261130-110000-passed", Some(suite(RunResult::Pass))),
            kept("20261130-130000-passed", Some(suite(RunResult::Pass))),
        ];
        let [failed, search, passed] = [&all[0].name, &all[1].name, &all[5].name];
        assert_eq!(names(&all, 0), [failed, search, passed]);
        assert_eq!(names(&all, 6), [failed], "the last stay whatever they are");
        assert_eq!(names(&all, 100), Vec::<&str>::new());
    }

    #[test]
    fn what_still_runs_stays_however_old_it_is() {
        let old = kept("20250101-120000-soak", None);
        assert_eq!(names(&[Kept { running: true, ..old.clone() }], 0), Vec::<&str>::new());
        assert_eq!(names(&[old], 0).len(), 1);
    }
}
