//! Decides which plan a search runs next.
//!
//! It begins with short runs without faults, and measures the failover meanwhile. Then the shapes take turns,
//! as often as their weights say, and a share of the time goes to long runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use glob::Pattern;
use rand::RngExt as _;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::Diagnostic;
use splitbrain_reports::text::{Obstacle, Offer, OfferedPart};
use splitbrain_runner::suite::Run;
use splitbrain_testbed::config::usage::usage;

use super::calibration::{Calibration, Cause, Failover};
use super::catalog::{Dimension, Part};
use super::composer::{self, CANDIDATES, Coverage};
use super::file_calls::TRACED;
use super::space::{Refusal, Space};
use super::survey;
use crate::search::campaign::Proposal;
use crate::search::campaign::log::Log;

/// The shape with which a search begins.
pub(super) const NO_FAULTS: &str = "no-faults";

/// The shape that has a part of every dimension.
const COMPOSED: &str = "composed";

/// The share of the budget in which runs without faults come first.
const OPENING_SHARE: f64 = 0.1;

/// The combinations that are drawn before a shape counts as having no plan.
const ATTEMPTS: usize = 60;

/// The combinations that are drawn before the search ends for lack of plans. With `--shape`, few may be valid.
const LAST_ATTEMPTS: usize = 2_000;

/// The state of the campaign on which the next plan depends.
pub(super) struct Situation<'a> {
    pub log: &'a Log,
    /// The names of the parts of all plans in progress.
    pub running: BTreeSet<&'a str>,
    /// The share of the budget that is used, from 0 to 1.
    pub progress: f64,
    pub time_left: Duration,
}

/// A combination of parts that competes for the next plan.
struct Candidate {
    /// What it adds to the coverage; see [`Coverage::gain`].
    gain: f64,
    /// The names of its parts.
    parts: Vec<String>,
    /// Its templates, filled in but not fully validated.
    run: Run,
}

/// Chooses the plans of a search.
pub(super) struct Planner {
    pub space: Space,
    pub coverage: Coverage,
    seed: Seed,
    /// The number of the next plan, and the distance to the one after it.
    next: u64,
    step: u64,
    /// The parts that the user has selected. A dimension without any is not limited.
    selected: BTreeMap<Dimension, BTreeSet<String>>,
    failover: Option<Failover>,
    /// The parts that are in no possible plan, whatever the failover is like.
    never_usable: BTreeMap<String, Refusal>,
    /// The parts that are in no possible plan with the failover that was measured.
    unusable_now: BTreeMap<String, Refusal>,
}

impl Planner {
    /// Prepares to begin or continue the search of `log`. Plans are composed from the parts in `space`,
    /// such as a kind of harm or a workload, and `patterns` select among those by name.
    ///
    /// The times in a plan depend on how long a failover takes. Unless `failover` says that, the search
    /// measures it with runs of its own.
    pub(super) fn new(
        space: Space,
        log: &Log,
        patterns: &[String],
        failover: Option<Failover>,
    ) -> anyhow::Result<Planner> {
        // Find the parts that fit in no plan, whatever the failover turns out to be. That is an error only
        // if the template of a part is malformed.
        let never_usable = survey::unusable(&space, Calibration::ASSUMED);
        for (name, refusal) in &never_usable {
            if let Refusal::Malformed(why) = refusal {
                return Err(usage(format!("a plan with the part {name} is invalid: {why}")));
            }
        }

        // If the search is split among machines, share i of n has the plans i, i + n, i + 2n and so on.
        let (first, step) = log.header.part;
        let mut planner = Planner {
            selected: select(&space, patterns, &never_usable)?,
            // Once the failover is known, it may rule out further parts.
            unusable_now: never_usable.clone(),
            seed: Seed(log.header.seed),
            next: last_plan_number(log).map_or(first, |last| last + step),
            failover: None,
            space,
            coverage: Coverage::from_log(log),
            step,
            never_usable,
        };

        if !planner.usable().any(|part| part.dimension == Dimension::Load) {
            let help = "check --workload, --consistency and the target's `promises`";
            return Err(usage(Diagnostic::new("no workload fits this target", help)));
        }

        planner.check_selection()?;

        match failover {
            Some(given) => planner.set_failover(given),
            None => planner.learn_failover(log),
        }
        Ok(planner)
    }

    /// Fails if the parts that the user has selected fit into no plan together.
    fn check_selection(&self) -> anyhow::Result<()> {
        let parts = self.selectable();
        let mut rng = self.seed.stream("selection");
        let mut shapes = parts.iter().filter(|part| part.dimension == Dimension::Shape);
        let has_plan = |shape: &&Part| {
            (0..LAST_ATTEMPTS).any(|_| composer::complete(&[*shape], &parts, &mut rng).is_some())
        };
        if self.selected.is_empty() || shapes.any(has_plan) {
            return Ok(());
        }

        let mut wanted = Vec::new();
        for (dimension, names) in &self.selected {
            wanted.push(format!("the {dimension} {}", Vec::from_iter(names.clone()).join(" or ")));
        }
        let message = format!("--shape: no plan has {}", wanted.join(" and "));
        let help = "parts of different dimensions must fit into one plan; search them separately";
        Err(usage(Diagnostic::new(message, help)))
    }

    /// Takes the failover from the log, once the runs that measure it have ended.
    pub(super) fn learn_failover(&mut self, log: &Log) {
        if self.failover.is_none()
            && let Some(failover) = Failover::from_log(log, &self.causes())
        {
            self.set_failover(failover);
        }
    }

    fn set_failover(&mut self, failover: Failover) {
        self.failover = Some(failover);
        self.unusable_now = survey::unusable(
            &self.space,
            Calibration { failover: Some(failover), ..Calibration::ASSUMED },
        );
    }

    /// Returns the next plan; `None` if it must wait for a measurement, or if nothing is left to try.
    pub(super) fn next(&mut self, situation: &Situation<'_>) -> Option<Proposal> {
        let calibration = Calibration::new(self.failover, situation.log);
        let proposal = self.choose(situation, calibration)?;

        self.next += self.step;
        self.coverage.start(&proposal.parts);
        Some(proposal)
    }

    /// Returns the most urgent plan that is possible.
    fn choose(&self, situation: &Situation<'_>, calibration: Calibration) -> Option<Proposal> {
        if self.failover.is_none() {
            let measurement = self.measuring_plan(situation, calibration);
            return measurement.or_else(|| self.opening_plan(calibration));
        }

        if situation.progress < OPENING_SHARE
            && let Some(opening) = self.opening_plan(calibration)
        {
            return Some(opening);
        }
        self.tracing_plan(calibration)
            .or_else(|| self.long_plan(situation, calibration))
            .or_else(|| self.regular_plan(calibration))
    }

    /// Returns the causes of a failover that the target supports.
    fn causes(&self) -> Vec<Cause> {
        Cause::ALL
            .into_iter()
            .filter(|cause| !self.never_usable.contains_key(cause.shape()))
            .collect()
    }

    /// Returns a plan that measures the failover after a cause that is still open.
    fn measuring_plan(
        &self,
        situation: &Situation<'_>,
        calibration: Calibration,
    ) -> Option<Proposal> {
        let mut open = self.causes();
        open.retain(|cause| cause.is_open(situation.log));

        // A store that fails over by itself may refuse a promotion, so that is tried last.
        let is_due = |cause: &&Cause| {
            !situation.running.contains(cause.shape())
                && (**cause != Cause::Promotion || open[0] == Cause::Promotion)
        };
        let shape = self.space.catalog.find(open.iter().find(is_due)?.shape())?;

        // Other promises may need a later version of the store.
        let mut promises = self.usable().filter(|part| part.dimension == Dimension::Promise);
        let others: Vec<&Part> = self.usable().collect();
        promises.find_map(|promise| self.compose(&[shape, promise], &others, calibration))
    }

    /// Returns a plan without faults for a load and a promise that have not been in a plan together.
    fn opening_plan(&self, calibration: Calibration) -> Option<Proposal> {
        let parts = self.selectable();
        let shape = *parts.iter().find(|part| part.name == NO_FAULTS)?;

        for &load in parts.iter().filter(|part| part.dimension == Dimension::Load) {
            for &promise in parts.iter().filter(|part| part.dimension == Dimension::Promise) {
                if self.coverage.count(&promise.name, &load.name) == 0
                    && let Some(proposal) =
                        self.compose(&[shape, promise, load], &parts, calibration)
                {
                    return Some(proposal);
                }
            }
        }
        None
    }

    /// Returns a plan that shows which file operations a state has, if that is needed and was not tried yet.
    fn tracing_plan(&self, calibration: Calibration) -> Option<Proposal> {
        let parts = self.selectable();
        let named = |name| parts.iter().copied().find(|part| part.name == name);
        let shape = named(COMPOSED)?;
        let moment = named(TRACED)?;

        let awaiting = parts.iter().filter(|part| part.awaited_call().is_some());
        awaiting
            .flat_map(|awaiting| self.states_of(awaiting))
            .filter(|state| !self.coverage.file_calls.was_tried(&state.name))
            .find_map(|state| self.compose(&[shape, state, moment], &parts, calibration))
    }

    fn states_of(&self, moment: &Part) -> Vec<&Part> {
        let mut parts = self.selectable();
        parts.retain(|part| part.dimension == Dimension::State && part.combines_with(moment));
        parts
    }

    /// Returns whether the file operation that a plan waits for, if any, may come in its state.
    fn may_reach_moment(&self, parts: &[&Part]) -> bool {
        let state = parts.iter().find(|part| part.dimension == Dimension::State);
        let call = parts.iter().find_map(|part| part.awaited_call());
        state
            .zip(call)
            .is_none_or(|(state, call)| self.coverage.file_calls.may_await(&state.name, call))
    }

    /// Returns a plan of a shape that has had less than its share of the time, if that fits into the budget.
    fn long_plan(&self, situation: &Situation<'_>, calibration: Calibration) -> Option<Proposal> {
        let parts = self.selectable();
        for &shape in &parts {
            let is_due = is_behind_its_share(shape, situation.log)
                && !situation.running.contains(shape.name.as_str());
            if is_due
                && let Some(proposal) = self.compose(&[shape], &parts, calibration)
                && 2 * proposal.plan.duration.duration() < situation.time_left
            {
                return Some(proposal);
            }
        }
        None
    }

    /// Returns a plan of the shape that is furthest behind its weight. The seed decides the order at first.
    fn regular_plan(&self, calibration: Calibration) -> Option<Proposal> {
        let parts = self.selectable();
        let is_by_name = self.selected.contains_key(&Dimension::Shape);

        let mut shapes: Vec<(f64, &Part)> = Vec::new();
        for &part in &parts {
            if part.dimension == Dimension::Shape && (is_by_name || part.weight() > 0) {
                shapes.push((self.plans_per_weight(part), part));
            }
        }
        shapes.sort_by(|a, b| a.0.total_cmp(&b.0));

        for attempts in [ATTEMPTS, LAST_ATTEMPTS] {
            for &(_, shape) in &shapes {
                if let Some(proposal) = self.compose_within(attempts, &[shape], &parts, calibration)
                {
                    return Some(proposal);
                }
            }
        }
        None
    }

    /// Returns the number of plans of a shape, relative to its weight. A random offset below one plan, which is
    /// the same in every call, decides between shapes that are equally far behind.
    fn plans_per_weight(&self, shape: &Part) -> f64 {
        let stream_name = format!("part-{}", self.next % self.step);
        let offset: f64 = self.seed.child(&shape.name).stream(&stream_name).random();

        let plans = self.coverage.count(&shape.name, &shape.name);
        (f64::from(plans) + offset) / f64::from(shape.weight().max(1))
    }

    /// Returns the best of a few valid plans that have the `fixed` parts.
    fn compose(
        &self,
        fixed: &[&Part],
        others: &[&Part],
        calibration: Calibration,
    ) -> Option<Proposal> {
        self.compose_within(ATTEMPTS, fixed, others, calibration)
    }

    /// Composes the next plan from the `fixed` parts and some of the `others`. Draws at most `attempts`
    /// combinations, and prefers one with a high gain: one that adds much to what earlier plans have
    /// covered. Returns `None` if it finds no valid plan.
    fn compose_within(
        &self,
        attempts: usize,
        fixed: &[&Part],
        others: &[&Part],
        calibration: Calibration,
    ) -> Option<Proposal> {
        let name = format!("explored-{:04}", self.next);
        let seed = self.seed.child(&name);
        let mut rng = seed.stream("explore");
        let mut candidates =
            (0..attempts).filter_map(|_| self.draw_candidate(fixed, others, calibration, &mut rng));

        // Only the best of a few candidates is fully validated. If it is invalid, the next few compete.
        loop {
            let competing = candidates.by_ref().take(CANDIDATES);
            let Candidate { parts, mut run, .. } =
                competing.max_by(|a, b| a.gain.total_cmp(&b.gain))?;
            run.name.clone_from(&name);
            run.seed = Some(seed);
            let Ok(mut plan) = self.space.plan(run) else { continue };

            // Some parts inject their fault at a system call, such as a rename. A plan with the part
            // `TRACED` records which of those calls the store makes, so that later plans do not wait in
            // vain.
            if parts.iter().any(|part| part == TRACED) {
                plan.traced_calls = self.usable().filter_map(Part::awaited_call).collect();
            }
            return Some(Proposal { plan, parts });
        }
    }

    /// Draws a combination that has the `fixed` parts. Returns `None` if it is impossible or futile.
    fn draw_candidate(
        &self,
        fixed: &[&Part],
        others: &[&Part],
        calibration: Calibration,
        rng: &mut Stream,
    ) -> Option<Candidate> {
        let parts = composer::complete(fixed, others, rng)?;
        if !self.may_reach_moment(&parts) {
            return None;
        }

        let names: Vec<String> = parts.iter().map(|part| part.name.clone()).collect();
        let gain = self.coverage.gain(&names)?;
        let run = self.space.draft(&parts, calibration, rng).ok()?;
        Some(Candidate { gain, parts: names, run })
    }

    fn usable(&self) -> impl Iterator<Item = &Part> {
        self.space.catalog.parts.iter().filter(|part| !self.unusable_now.contains_key(&part.name))
    }

    fn selectable(&self) -> Vec<&Part> {
        self.usable().filter(|part| self.is_selected(part)).collect()
    }

    /// A shape is selected only if its plans have all the dimensions in which the user has selected parts.
    fn is_selected(&self, part: &Part) -> bool {
        let selected = self.selected.get(&part.dimension);
        if selected.is_some_and(|names| !names.contains(&part.name)) {
            return false;
        }
        if part.dimension != Dimension::Shape {
            return true;
        }

        let mut required = self.selected.keys().filter(|dimension| **dimension != Dimension::Shape);
        required.all(|dimension| part.dimensions().any(|own| own == *dimension))
    }

    /// Returns the selected parts, and what keeps the search from using some of them.
    pub(super) fn offer(&self) -> Offer {
        let variants = self.space.subject.variants.iter();
        Offer {
            promises: variants.map(|variant| (variant.name.clone(), variant.describe())).collect(),
            failover: self.failover.map(Failover::describe),
            parts: self.offered_parts(),
            waived: Vec::new(),
        }
    }

    /// Returns the selected parts that a selected shape can use, without the shapes that measure the failover.
    fn offered_parts(&self) -> Vec<OfferedPart> {
        let selected = || self.space.catalog.parts.iter().filter(|part| self.is_selected(part));
        let shapes = selected().filter(|part| part.dimension == Dimension::Shape);
        let dimensions: BTreeSet<Dimension> =
            shapes.flat_map(Part::dimensions).chain([Dimension::Shape]).collect();

        let mut offered = Vec::new();
        for part in selected() {
            let is_measurement = Cause::ALL.iter().any(|cause| cause.shape() == part.name);
            if !is_measurement && dimensions.contains(&part.dimension) {
                offered.push(OfferedPart {
                    dimension: part.dimension.to_string(),
                    name: part.name.clone(),
                    is_promised: part.is_promised,
                    obstacle: self.obstacle(part),
                });
            }
        }
        offered
    }

    /// Returns what keeps the search from using a part, if anything does.
    fn obstacle(&self, part: &Part) -> Option<Obstacle> {
        if self.awaits_absent_call(part) {
            return Some(Obstacle::Target(
                "the runs that recorded its file operations had no such call".to_string(),
            ));
        }

        let why = match self.unusable_now.get(&part.name)? {
            Refusal::Machine(why) => return Some(Obstacle::Machine(why.clone())),
            Refusal::Unsupported(why) | Refusal::Malformed(why) => why.clone(),
        };
        if self.never_usable.contains_key(&part.name) {
            return Some(Obstacle::Target(why));
        }

        // The part fits the description. Either the store has another kind of failover, or it is too slow.
        let is_of_other_kind =
            self.failover != Some(Failover::Missing) && !self.is_possible_if_faster(part);
        Some(if is_of_other_kind { Obstacle::Target(why) } else { Obstacle::Failover(why) })
    }

    fn awaits_absent_call(&self, moment: &Part) -> bool {
        let Some(call) = moment.awaited_call() else { return false };

        let states = self.states_of(moment);
        !states.is_empty()
            && states.iter().all(|state| self.coverage.file_calls.is_absent(&state.name, call))
    }

    fn is_possible_if_faster(&self, part: &Part) -> bool {
        let usable: Vec<&Part> = self.usable().collect();
        let calibration = Calibration {
            failover: self.failover.map(Failover::at_usual_speed),
            ..Calibration::ASSUMED
        };
        survey::try_part(&self.space, part, &usable, calibration).is_ok()
    }
}

/// Returns the highest number in the names of the logged plans.
fn last_plan_number(log: &Log) -> Option<u64> {
    log.plans().filter_map(|trial| trial.plan.strip_prefix("explored-")?.parse::<u64>().ok()).max()
}

/// Returns whether a shape has a `share` of the time, and its plans have not taken more than that.
fn is_behind_its_share(shape: &Part, log: &Log) -> bool {
    let Some(share) = shape.share else { return false };

    let own_plans = log.plans().filter(|trial| trial.has_part(&shape.name));
    let own: f64 = own_plans.map(|trial| trial.took.as_secs_f64()).sum();
    let all: f64 = log.plans().map(|trial| trial.took.as_secs_f64()).sum();
    own <= share * all
}

/// Returns the parts whose names match one of the patterns. Each pattern must match a supported part.
fn select(
    space: &Space,
    patterns: &[String],
    never_usable: &BTreeMap<String, Refusal>,
) -> anyhow::Result<BTreeMap<Dimension, BTreeSet<String>>> {
    let mut selected: BTreeMap<Dimension, BTreeSet<String>> = BTreeMap::new();
    for text in patterns.iter().filter(|text| *text != "*") {
        for part in matching_parts(&space.catalog.parts, text, never_usable)? {
            selected.entry(part.dimension).or_default().insert(part.name.clone());
        }
    }
    Ok(selected)
}

/// Returns the parts that match the pattern `text`. Fails unless one of them is supported.
fn matching_parts<'a>(
    parts: &'a [Part],
    text: &str,
    never_usable: &BTreeMap<String, Refusal>,
) -> anyhow::Result<Vec<&'a Part>> {
    let pattern = Pattern::new(text).unwrap_or_default();
    let matches: Vec<&Part> =
        parts.iter().filter(|part| part.names().any(|name| pattern.matches(name))).collect();
    if matches.iter().any(|part| !never_usable.contains_key(&part.name)) {
        return Ok(matches);
    }

    let Some(first) = matches.first() else {
        let names: Vec<&str> = parts.iter().map(|part| part.name.as_str()).collect();
        return Err(usage(format!("--shape: expected one of {}, got `{text}`", names.join(", "))));
    };
    Err(match &never_usable[&first.name] {
        Refusal::Machine(why) => anyhow::anyhow!("this machine cannot run {}: {why}", first.name),
        Refusal::Unsupported(why) | Refusal::Malformed(why) => {
            usage(format!("the target does not support {}: {why}", first.name))
        }
    })
}
