//! The strategy for `explore`: it gives the standard suite's schedule half of the budget, and then runs the explorer's own plans.

use splitbrain_history::seed::Seed;
use splitbrain_record::{Cause, RunResult, SuitePlan};
use splitbrain_reports::text::{ExploreReport, Offer};
use splitbrain_runner::batch::Batch;
use splitbrain_runner::pool::job::Job;

use super::{Explorer, REPETITIONS_MAX, goals, images, outcome};
use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use crate::suite::schedule::{Schedule, is_scheduled};

struct Search<'a> {
    schedule: Schedule,
    explorer: Explorer<'a>,
}

impl Explorer<'_> {
    /// Runs plans until a limit is reached.
    pub fn run(self, campaign: &mut Campaign<'_>) -> anyhow::Result<(ExploreReport, RunResult)> {
        let standard = self.planner.has_live_plans().then(|| self.planner.standard.clone());
        let budget = self.options.budget;
        let mut schedule =
            Schedule::new(standard, Seed(campaign.log.header.seed), Some(budget / 2));
        schedule.attempts_max = 1 + REPETITIONS_MAX;
        schedule.take_over(campaign);

        let mut search = Search { schedule, explorer: self };
        search.learn(campaign)?;
        search.schedule.advance(campaign)?;
        search.save(campaign)?;

        let searched = campaign.run(&mut search, budget);
        images::remove_recordings(&campaign.runs);
        searched?;

        search.save_offer(campaign)?;
        campaign.goals = search.goals(campaign);
        let summary = campaign.conclude()?;
        Ok((outcome::save(&campaign.log, &summary, &campaign.batch.directory)?, summary.result))
    }
}

impl Search<'_> {
    /// Tells the planner what the standard tests have measured.
    fn learn(&mut self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        let planner = &mut self.explorer.planner;
        planner.learn(&planner.standard.outcomes(&campaign.records));
        self.save_offer(campaign)
    }

    fn save_offer(&self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        let Explorer { planner, images, options, .. } = &self.explorer;
        let mut standard_tests = Vec::new();
        if !planner.is_focused() {
            let outcomes = planner.standard.outcomes(&campaign.records);
            let due = planner.standard.due(&outcomes, Seed(campaign.log.header.seed));
            standard_tests.extend(due.tests.iter().map(|(test, _)| test.plan.name()));
        }

        campaign.log.header.offer =
            Offer { standard_tests, waived: options.waived.clone(), ..planner.offer() };
        campaign.log.header.duplicate_images = images.duplicates;
        campaign.log.write(campaign.batch.directory.path())
    }

    fn goals(&self, campaign: &Campaign<'_>) -> SuitePlan {
        let mut plan = goals::plan(&campaign.log);
        if self.explorer.planner.is_focused() {
            return plan;
        }

        // A search must not pass with less evidence than `splitbrain run --budget`.
        let mut standard = self.schedule.final_goals(campaign, &self.explorer.options.waived);
        let is_unfinished = |name: &String| {
            campaign.log.attempts(name).next_back().is_none_or(|it| it.is_cut_short)
        };
        if standard.goals.iter().any(|goal| is_unfinished(&goal.name)) {
            let why = "the standard suite did not finish; raise --budget, or continue the search";
            standard.add_gap(Cause::FaultMissed, why);
        }
        plan.extend(&standard);
        plan
    }

    /// Saves the results so far, since the files must be usable even if this process is killed.
    fn save(&self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        campaign.goals = self.goals(campaign);
        let summary = campaign.save()?;
        outcome::save(&campaign.log, &summary, &campaign.batch.directory).map(drop)
    }
}

impl Strategy for Search<'_> {
    fn advance(&mut self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        self.schedule.advance(campaign)
    }

    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let Search { schedule, explorer } = self;
        if !schedule.has_started_all(campaign) {
            let test = schedule.propose(campaign)?;
            if campaign.log.attempts(&test.plan.name()).next().is_none() {
                explorer.planner.coverage.start(&test.parts);
            }
            return Some(test);
        }

        explorer
            .repetition(&campaign.log, campaign, false)
            .or_else(|| explorer.new_run(campaign))
            .or_else(|| explorer.repetition(&campaign.log, campaign, true))
    }

    fn starting(&mut self, job: &mut Job) {
        if is_scheduled(&job.plan.id) {
            self.schedule.starting(job);
        }
    }

    fn assess(&mut self, campaign: &Campaign<'_>, run: &mut FinishedRun) -> Files {
        let files = self.explorer.assess(&campaign.log, run);
        if is_scheduled(&run.plan.id) { self.schedule.assess(campaign, run) } else { files }
    }

    fn logs_unfinished_runs(&self, _batch: &Batch<'_>) -> bool {
        true
    }

    fn observe(&mut self, campaign: &mut Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        if !trial.is_cut_short {
            self.explorer.show_progress(trial, campaign);
        }
        if is_scheduled(&trial.id) {
            self.schedule.observe(campaign, trial)?;
        }
        if trial.standard.is_some() {
            self.learn(campaign)?;
        }

        let Explorer { planner, options, .. } = &mut self.explorer;
        if let Some(recording) = &trial.recording {
            planner.space.file_operations.extend(recording.operations.clone());
        }
        if !trial.is_repetition() && trial.cut.is_none() {
            planner.coverage.finish(trial);
        }
        let has_enough = (options.first && trial.result == RunResult::Fail)
            || planner.measured.fails_without_faults
            || campaign.log.stopped_by().is_some();

        if trial.result != RunResult::Pass && !(trial.is_familiar && trial.cut.is_some()) {
            self.save(campaign)?;
        }
        Ok(if has_enough { Next::Stop } else { Next::Continue })
    }
}
