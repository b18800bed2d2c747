//! `splitbrain replay`: the plan of a recorded run once more, and how the two compare.

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::measure::schedule;
use splitbrain_reports::record::RunRecord;
use splitbrain_reports::text::{Replay, ReplayedFault, Style, replay as section};

use super::{Ended, Failure, ReplayArgs, clusters, print, run, style};
use crate::results::directory::SuiteDirectory;
use crate::run::batch::{Series, Targets};
use crate::run::evaluate::read_events;
use crate::search::replay::{self, Again, Recorded, Unopened};
use crate::store;
use crate::suite::plan::Start;

pub(super) fn main(args: &ReplayArgs) -> Ended {
    clusters::with(
        1,
        || prepare(args),
        async |(recorded, again, targets), lanes, stop| {
            let suite = format!("{}-replay", again.plan.name);
            let (directory, origin) = args.output.folder(&suite, again.plan.seed, None)?;
            let (runs, keep_data) = (vec![again.plan.clone()], args.keep_data);
            let series = Series { suite, origin, runs, directory, keep_data };
            let work = series.run(&targets, lanes, stop.asked(), args.output.progress());
            let Some(summary) = stop.unless_insisted(work).await else {
                return Ok(ExitCode::Undecided);
            };
            let mut summary = summary?;
            run::say_stopped(&series, &mut summary, stop)?;
            let compared = |now: &RunRecord, style: &Style| {
                let faults = compared(&recorded, &again, &series.directory, now);
                let of = recorded.directory.path().display().to_string();
                let replay = Replay {
                    of: &of,
                    by_name: args.by_name,
                    then: recorded.record.as_ref(),
                    now,
                    faults,
                    notes: &again.notes,
                };
                section(&replay, style)
            };
            // The comparison stands above the report, so that the last line is the exit code's.
            if let Some(now) = summary.runs.first() {
                args.output.leave(&series.directory.replay(), |style| compared(now, style))?;
                print("\n");
            }
            args.output.leave_summary(&series.directory, &summary, false)?;
            Ok(ExitCode::of(summary.result))
        },
    )
}

/// The recorded run, what is to be done again, and on what.
fn prepare(args: &ReplayArgs) -> Result<(Recorded, Again, Targets), Failure> {
    let recorded = replay::open(&args.run, args.only.as_deref(), &store::kinds()?)?;
    let again = match args.by_name {
        true => replay::by_name(&recorded.plan, &recorded.faults),
        false => replay::by_role(&recorded.plan, &recorded.faults),
    };
    if args.by_name && again.plan.faults.is_empty() && !recorded.plan.faults.is_empty() {
        return Err(Failure::usage(format!(
            "{} does not record which nodes the faults hit\n  = help: replay it without --by-name, \
             so that the faults follow the plan",
            recorded.directory.path().display()
        )));
    }
    let targets = Targets::open(std::slice::from_ref(&again.plan), 1)?;
    Ok((recorded, again, targets))
}

/// What became of each fault then and now.
fn compared(
    recorded: &Recorded,
    again: &Again,
    directory: &SuiteDirectory,
    now: &RunRecord,
) -> Vec<ReplayedFault> {
    let events = read_events(&directory.run(&now.directory).events()).unwrap_or_default();
    let lived = schedule::lived(&events);
    let faults = again.plan.faults.iter().zip(&again.were);
    let fault = faults.map(|(fault, was)| ReplayedFault {
        id: fault.id,
        kind: fault.fault.kind().to_string(),
        on_condition: matches!(fault.start, Start::When { .. }),
        then: recorded.faults.get(was).cloned().unwrap_or_default(),
        now: lived.get(&fault.id).cloned().unwrap_or_default(),
    });
    fault.collect()
}

impl From<Unopened> for Failure {
    fn from(error: Unopened) -> Failure {
        match error {
            Unopened::Plan(error) => {
                Failure::new(ExitCode::Usage, error.render(style::stderr_color()))
            }
            error => Failure::usage(error),
        }
    }
}
