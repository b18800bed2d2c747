//! `splitbrain repro`: the plan of a recorded run again and again; how often does it fail?

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::measure::rate::{self, Share};
use splitbrain_reports::record::{RunRecord, SuiteRecord, Symptom};
use splitbrain_reports::text::{self, Repro};
use splitbrain_workloads::history::Micros;

use super::{Ended, Output, ReproArgs, clusters, style};
use crate::results::directory::SuiteDirectory;
use crate::run::batch::{Progress, Series, Targets, numbered};
use crate::run::evaluate::read_history;
use crate::search::replay;
use crate::store;
use crate::suite::stop::Stop;

pub(super) fn main(args: &ReproArgs) -> Ended {
    let prepare = || {
        let recorded = replay::open(&args.run, args.only.as_deref(), &store::kinds()?)?;
        let symptom = recorded.record.as_ref().map_or(Symptom::Anything, Symptom::of);
        let mut plan = recorded.plan.clone();
        if let Symptom::Anomaly(kind) = symptom {
            // A run shows it or does not; what comes after the proof changes neither.
            plan.stop = Stop::once_proven(kind);
        }
        let runs = numbered(&plan, args.runs, args.fresh);
        let targets = Targets::open(&runs, args.jobs)?;
        Ok((recorded, symptom, runs, targets))
    };
    clusters::with(args.jobs, prepare, async |(recorded, symptom, runs, targets), lanes, stop| {
        let suite = format!("{}-repro", recorded.plan.name);
        let (directory, origin) = args.output.folder(&suite, recorded.plan.seed, None)?;
        let asked = runs.len() as u64;
        let series = Series { suite, origin, runs, directory, keep_data: args.keep_data };
        let progress = Counting {
            symptom: symptom.clone(),
            asked,
            output: args.output.clone(),
            so_far: Mutex::default(),
        };
        let work = series.run(&targets, lanes, stop.asked(), Arc::new(progress));
        let Some(summary) = stop.unless_insisted(work).await else {
            return Ok(ExitCode::Undecided);
        };
        let mut summary = summary?;
        let code = stop.outcome(ExitCode::of(summary.result));
        (summary.exit_code, summary.exit_reason) = (code as u8, code.meaning().to_string());
        let first = first_anomalies(&series.directory, &summary, &symptom);
        let of = recorded.directory.path().display().to_string();
        let repro = Repro {
            of: &of,
            symptom: &symptom,
            asked,
            at_a_time: args.jobs.into(),
            fresh: args.fresh,
            suite: &summary,
            first: &first,
        };
        args.output.leave(&series.directory.report(), |style| text::repro(&repro, style))?;
        Ok(code)
    })
}

/// When the first anomaly of each failed run began.
fn first_anomalies(
    directory: &SuiteDirectory,
    summary: &SuiteRecord,
    symptom: &Symptom,
) -> BTreeMap<String, Micros> {
    let failed = summary.runs.iter().filter(|run| symptom.shows(run) == Some(true));
    let first = |run: &RunRecord| {
        let history = read_history(&directory.run(&run.directory).history()).ok()?;
        Some((run.name.clone(), rate::first_anomaly(run, &history, symptom)?))
    };
    failed.filter_map(first).collect()
}

/// One line on stderr for each run that is over.
struct Counting {
    symptom: Symptom,
    asked: u64,
    output: Output,
    /// How many are over, and how many of the decided ones failed.
    so_far: Mutex<(u64, Share)>,
}

impl Progress for Counting {
    fn run_ends(&self, run: &RunRecord, took: Micros) {
        let mut so_far = self.so_far.lock().expect("no holder of this lock panics");
        let (over, share) = &mut *so_far;
        *over += 1;
        if let Some(shows) = self.symptom.shows(run) {
            share.add(shows);
        }
        let (asked, symptom, style) = (self.asked, &self.symptom, style::file(self.output.drawing));
        self.output.say(&text::repeated(*over, asked, run, symptom, *share, took, &style));
    }
}
