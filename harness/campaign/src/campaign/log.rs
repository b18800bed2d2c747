//! The campaign log, `campaign.jsonl`, which has a header line followed by one line per run.
//! `--resume` and `merge` read it to find out what a campaign has already done.
//!
//! For example, if a search is killed during its 41st run, the log holds 40 runs. On `--resume`, we
//! check that the header describes the same search and the same programs, and continue from there.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::usage::usage;
use splitbrain_history::seed::Seed;
use splitbrain_record::{
    CAMPAIGN_VERSION, Cause, Diagnostic, RunOutcome, RunRecord, RunResult, RunRole, Store,
    SuitePlan, json,
};
use splitbrain_reports::text::Offer;
use splitbrain_results::directory::{SuiteDirectory, write_masked};
use splitbrain_results::nofollow::{self, Access};
use splitbrain_results::secret;
use splitbrain_runner::batch::selection::Part;
use splitbrain_runner::inputs::cached_hash;
use splitbrain_targets::OWN_PROGRAM;

use super::identity::Identity;
use super::request::Request;
use super::trial::{TestedImage, Trial};

/// A campaign gives up once this many runs in a row fail to start. The first limit applies if no
/// run has started yet, and the second applies later on.
const FIRST_ERRORS_MAX: usize = 4;
const LATER_ERRORS_MAX: usize = 12;

/// The command that started a campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// `run`
    Run,
    /// `explore`
    Explore,
    /// `shrink`
    Shrink,
}

/// The log's first line, which identifies the campaign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Header {
    version: u32,
    /// The command that started the campaign.
    pub kind: Kind,
    /// A human-readable description of what we test.
    pub subject: String,
    /// Everything that must match for `--resume` and `merge`.
    pub identity: Identity,
    /// The stores under test as their targets name them, each with its target's name and settings.
    pub stores: BTreeSet<(String, Store)>,
    /// For a split suite, the runs in all its parts, in order.
    pub tests: Vec<String>,
    /// The seed for the plans.
    pub seed: u64,
    /// This part's number, and the total number of parts.
    pub part: (u64, u64),
    /// The command line; `None` for merged parts.
    pub command: Option<String>,
    /// The arguments of `run`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<Request>,
    /// What `explore` can and cannot try on this target.
    pub offer: Offer,
    /// How many crash images were skipped, because an identical one had been tested.
    pub duplicate_images: u64,
}

impl Header {
    /// Creates a header for a new campaign. `fingerprint` is a hash of what it plans to test.
    pub(crate) fn new(kind: Kind, subject: String, fingerprint: String, seed: Seed) -> Header {
        let mut identity = Identity::default();
        identity.add("command", format!("{kind:?}").to_lowercase());
        // The parts of a search may have different seeds.
        if kind == Kind::Run {
            identity.add("seed", seed);
        }
        identity.add("plan", fingerprint);

        Header {
            version: CAMPAIGN_VERSION,
            kind,
            subject,
            identity,
            stores: BTreeSet::new(),
            tests: Vec::new(),
            seed: seed.0,
            part: (1, 1),
            command: None,
            request: None,
            offer: Offer::default(),
            duplicate_images: 0,
        }
    }

    /// Limits the campaign to one part.
    pub(crate) fn with_part(mut self, part: Option<Part>) -> anyhow::Result<Header> {
        let Part { number, of } = part.unwrap_or(Part { number: 1, of: 1 });
        self.identity.add("number of parts", of);
        if of > 1 {
            let build = cached_hash(OWN_PROGRAM.as_ref())
                .context("cannot read the splitbrain executable")?;
            self.identity.add("build of Splitbrain", build);
        }
        Ok(Header { part: (number as u64, of as u64), ..self })
    }

    /// Records the stores under test. Fails if an earlier session tested others, because its passes would say
    /// nothing about the new ones.
    pub(super) fn add_stores(&mut self, stores: BTreeSet<(String, Store)>) -> anyhow::Result<()> {
        if let Some(difference) = self.other_store(&stores) {
            return Err(other_store(&difference));
        }
        self.stores.extend(stores);
        Ok(())
    }

    /// Returns how one of `stores` differs from every store of the same name in this log, if one does.
    /// Names that this log lacks are fine, since two parts may test different targets.
    pub(super) fn other_store(&self, stores: &BTreeSet<(String, Store)>) -> Option<String> {
        stores.iter().find_map(|(name, theirs)| {
            let alike = self.stores.iter().filter(|(known, _)| known == name);
            alike.map(|(_, ours)| ours.difference(theirs)).min()?
        })
    }
}

/// Returns the error for a campaign that is resumed on another store.
pub(super) fn other_store(difference: &str) -> anyhow::Error {
    let message = format!("the earlier session tested something else: {difference}");
    usage(Diagnostic::new(message, "start again, without --resume"))
}

/// The parsed campaign log.
#[derive(Clone, Debug, PartialEq)]
pub struct Log {
    /// What identifies the campaign.
    pub header: Header,
    /// The runs, in the order in which they ended.
    pub trials: Vec<Trial>,
}

impl Log {
    /// Returns an empty log, or reads the log in the `resume` directory. Fails if that log belongs
    /// to a different campaign than `header`.
    pub fn open(header: Header, resume: Option<&Path>) -> anyhow::Result<Log> {
        let Some(directory) = resume else { return Ok(Log { header, trials: Vec::new() }) };

        let log = Log::read(directory)?;
        let difference = log.header.identity.difference(&header.identity);
        if difference.is_none() && log.header.part == header.part {
            return Ok(log);
        }

        let Header { subject, part: (number, of), command, .. } = &log.header;
        let other = match difference.filter(|_| header.kind == Kind::Run) {
            Some(difference) => format!("other results: {difference}"),
            None => format!("a different search: part {number}/{of} of {subject}"),
        };
        let message = format!("{} holds {other}", directory.display());
        let command = command.as_deref().unwrap_or("the same arguments as before");
        let help = format!("add --resume to {command}, and do not change the files that it names");
        Err(usage(Diagnostic::new(message, help)))
    }

    /// Reads the log in `directory`.
    pub fn read(directory: &Path) -> anyhow::Result<Log> {
        let directory = SuiteDirectory::at(directory);
        let text = directory.read_campaign()?;
        Log::parse(&text)
            .map_err(|problem| usage(format!("{}: {problem}", directory.campaign().display())))
    }

    fn parse(text: &str) -> anyhow::Result<Log> {
        let (header, trials): (Header, Vec<Trial>) = json::read_campaign(text)?;

        let (number, of) = header.part;
        ensure!((1..=of).contains(&number), "line 1: there is no part {number} of {of}");
        for (line, trial) in (2..).zip(&trials) {
            // We use the name as a path, so it must be safe.
            let is_safe = nofollow::stays_below(trial.name.as_ref());
            ensure!(is_safe, "line {line}: expected the name of a run");
        }
        Ok(Log { header, trials })
    }

    /// Replaces the file in `directory`, in order to update its header.
    pub(crate) fn write(&self, directory: &Path) -> anyhow::Result<()> {
        let mut text = serde_json::to_string(&self.header)? + "\n";
        for trial in &self.trials {
            text += &(serde_json::to_string(trial)? + "\n");
        }
        write_masked(&SuiteDirectory::at(directory).campaign(), text)
    }

    /// Appends a run, both in memory and on disk.
    pub(super) fn append(&mut self, directory: &Path, trial: Trial) -> anyhow::Result<()> {
        let path = SuiteDirectory::at(directory).campaign();
        let line = secret::masked_record(&serde_json::to_string(&trial)?) + "\n";
        self.trials.push(trial);

        nofollow::open(&path, Access::Append)
            .and_then(|mut file| file.write_all(line.as_bytes()))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Returns each plan's first run, excluding runs on crash images.
    pub fn plans(&self) -> impl Iterator<Item = &Trial> + Clone {
        self.trials.iter().filter(|trial| !trial.is_repetition() && trial.cut.is_none())
    }

    /// Returns the runs on crash images.
    pub(crate) fn images(&self) -> impl DoubleEndedIterator<Item = (&Trial, &TestedImage)> + Clone {
        self.trials.iter().filter_map(|trial| Some((trial, trial.cut.as_ref()?)))
    }

    /// Returns the next of a sequence of numbers, which `number` finds in a run's role. If a search is split
    /// across n machines, machine i takes the numbers i, i + n, i + 2n and so on.
    pub(crate) fn next_number(&self, number: fn(RunRole) -> Option<u64>) -> u64 {
        let (first, step) = self.header.part;
        let last = self.trials.iter().filter_map(|trial| number(trial.id.role)).max();
        last.map_or(first, |last| last + step)
    }

    /// Returns the attempts at the run with this name.
    pub(crate) fn attempts<'a>(
        &'a self,
        name: &'a str,
    ) -> impl DoubleEndedIterator<Item = &'a Trial> {
        self.trials.iter().filter(move |trial| trial.name == name)
    }

    /// Returns all runs that used the given plan.
    pub fn runs_of<'a>(&'a self, plan: &'a str) -> impl Iterator<Item = &'a Trial> + Clone {
        self.trials.iter().filter(move |trial| trial.plan == plan)
    }

    /// Returns the run that keeps the campaign from continuing, if there is one.
    pub(crate) fn stopped_by(&self) -> Option<&Trial> {
        let is_error = |trial: &&Trial| trial.result == RunResult::Environment;
        let errors = self.trials.iter().rev().take_while(is_error).count();
        if errors == self.trials.len() && errors >= FIRST_ERRORS_MAX {
            return self.trials.first();
        }

        let last = self.trials.last()?;
        (errors >= LATER_ERRORS_MAX || last.result == RunResult::HarnessBug).then_some(last)
    }

    /// Returns a suite plan without goals. If the campaign had to give up, the plan has a gap that
    /// says why.
    pub(crate) fn empty_plan(&self) -> SuitePlan {
        let (_, machines) = self.header.part;
        let mut plan = SuitePlan { is_part: machines > 1, ..SuitePlan::default() };
        if let Some(trial) = self.stopped_by() {
            let is_bug = trial.result == RunResult::HarnessBug;
            let cause = if is_bug { Cause::HarnessBug } else { Cause::Setup };
            plan.add_gap(cause, format!("{}: {}", trial.name, trial.why));
        }
        plan
    }

    /// Returns the outcomes for the runs that are not in `kept`.
    pub(crate) fn discarded(&self, kept: &[RunRecord]) -> Vec<RunOutcome> {
        let is_kept = |trial: &Trial| kept.iter().any(|record| trial.has_record(record));
        self.trials.iter().filter(|trial| !is_kept(trial)).map(Trial::to_outcome).collect()
    }

    /// Returns how long the campaign has taken so far.
    pub fn seconds(&self) -> f64 {
        self.trials.iter().map(|trial| trial.seconds).fold(0.0, f64::max)
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::{RunId, RunResult};

    use super::*;

    #[test]
    fn a_campaign_is_not_resumed_with_another_program() {
        let mut header = Header::new(Kind::Explore, "kv".into(), "one".into(), Seed(7));
        let mut resume = |version: &str| {
            let store = Store { target: None, version: Some(version.into()), files: [].into() };
            header.add_stores([("kv".to_string(), store)].into())
        };

        assert!(resume("1.0").is_ok());
        assert!(resume("1.0").is_ok());
        assert!(resume("2.0").unwrap_err().to_string().contains("is 1.0 in one, and 2.0 in"));
    }

    #[test]
    fn only_the_complete_lines_of_the_same_campaign_are_resumed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let header = |fingerprint: &str, seed| {
            Header::new(Kind::Shrink, "a run".into(), fingerprint.into(), Seed(seed))
        };
        let mut log = Log::open(header("one", 7), None).unwrap();
        log.write(path).unwrap();
        for name in ["a", "b"] {
            log.append(path, Trial::new(RunId::own(name), RunResult::Pass, String::new())).unwrap();
        }

        assert_eq!(Log::open(header("one", 8), Some(path)).unwrap(), log);
        assert!(Log::open(header("two", 7), Some(path)).is_err());

        let text = std::fs::read_to_string(SuiteDirectory::at(path).campaign()).unwrap();
        assert_eq!(Log::parse(&text[..text.len() - 3]).unwrap().trials, log.trials[..1]);
        assert!(
            Log::parse(&text.replace(r#""b""#, r#""../b""#))
                .unwrap_err()
                .to_string()
                .contains("line 3")
        );
    }
}
