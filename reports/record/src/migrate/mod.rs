//! Converts the files that earlier builds stored into today's formats. No other module knows those
//! formats.
//!
//! A migration edits a file's JSON before we parse it, and never writes the file. For example,
//! format 4 of `summary.json` may have the field `background_cpu`, so [`summary`] removes it.
//!
//! To change a stored format, raise its version in `lib.rs`, add a module with the step from the
//! previous version, and call that step here. `harness/tests/stored/` has results from each format
//! that must keep opening.

mod campaign_7;
mod campaign_8;
mod edit;
mod expectation;
mod format_4;
mod format_6;
mod format_7;
mod outline;
mod plan;

use serde_json::Value as Json;

pub use self::campaign_7::log_of_suite_part;
pub use self::format_4::history;
pub use self::outline::{Outline, OutlineRun};
pub use self::plan::{RemovedFeature, plan, remove_requirements};

/// The oldest version of `summary.json` that we can convert. Of an older one, we only read the
/// [`Outline`].
pub(crate) const OLDEST_SUMMARY: u32 = 4;

/// The oldest version of `events.jsonl` that we can convert.
pub(crate) const OLDEST_EVENTS: u32 = 4;

/// The oldest version of `campaign.jsonl` that we can convert.
pub(crate) const OLDEST_CAMPAIGN: u32 = 7;

/// The outcome of a migration.
pub(crate) type Migrated = Result<(), RemovedFeature>;

/// Converts a `summary.json` that has this version.
pub(crate) fn summary(version: u32, summary: &mut Json) -> Migrated {
    if version < 5 {
        format_4::summary(summary);
    }
    if version < 7 {
        format_6::summary(summary);
    }
    if version < 8 {
        format_7::summary(summary);
    }
    edit::set(summary, "schema_version", crate::SCHEMA_VERSION);
    Ok(())
}

/// Converts a line of an `events.jsonl` that has this version.
pub(crate) fn event(version: u32, line: &mut Json) -> Migrated {
    if version < 5 {
        format_4::event(line);
    }
    if version < 7 {
        format_6::event(line);
    }
    if version < 8 {
        format_7::event(line);
    }
    Ok(())
}

/// Converts the first line of a `campaign.jsonl` that has this version.
pub(crate) fn campaign_header(version: u32, header: &mut Json) -> Migrated {
    if version < 8 {
        campaign_7::header(header)?;
    }
    if version < 12 {
        format_7::header(header);
    }
    edit::set(header, "version", crate::CAMPAIGN_VERSION);
    Ok(())
}

/// Converts any later line of a `campaign.jsonl` that has this version.
pub(crate) fn trial(version: u32, trial: &mut Json) -> Migrated {
    if version < 8 {
        campaign_7::trial(trial);
    }
    if version < 9 {
        campaign_8::trial(trial);
    }
    if version < 11 {
        format_6::trial(trial);
    }
    if version < 12 {
        format_7::trial(trial);
    }
    Ok(())
}
