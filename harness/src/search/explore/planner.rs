//! Decides which plan a search runs next.
//!
//! It begins with short runs without faults, and measures the failover meanwhile. Then the shapes take turns,
//! as often as their weights say, and a share of the time goes to long runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use glob::Pattern;
use rand::RngExt as _;
use splitbrain_reports::text::{Obstacle, Offer, OfferedPart};
use splitbrain_workloads::seed::Seed;

use super::calibration::{Calibration, Cause, Failover};
use super::catalog::{Dimension, Part};
use super::composer::{self, CANDIDATES, Coverage};
use super::file_calls::TRACED;
use super::space::{Refusal, Space};
use super::survey;
use crate::config::usage::usage;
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
    unsupported: BTreeMap<String, Refusal>,
    /// The same with the failover that was measured.
    unusable: BTreeMap<String, Refusal>,
}

impl Planner {
    /// Prepares to continue the search of `log`, with the parts whose names match one of `patterns`.
    pub(super) fn new(
        space: Space,
        log: &Log,
        patterns: &[String],
        failover: Option<Failover>,
    ) -> anyhow::Result<Planner> {
        let unsupported = survey::unusable(&space, Calibration::ASSUMED);
        for (name, refusal) in &unsupported {
            if let Refusal::Malformed(why) = refusal {
                return Err(usage(format!("a plan with the part {name} is wrong: {why}")));
            }
        }

        let mut coverage = Coverage::default();
        for trial in log.plans() {
            coverage.start(&trial.parts);
            coverage.finish(trial);
        }

        let (first, step) = log.header.part;
        let last = log
            .plans()
            .filter_map(|trial| trial.plan.strip_prefix("explored-")?.parse::<u64>().ok())
            .max();
        let mut planner = Planner {
            selected: select(&space, patterns, &unsupported)?,
            unusable: unsupported.clone(),
            seed: Seed(log.header.seed),
            next: last.map_or(first, |last| last + step),
            failover: None,
            space,
            coverage,
            step,
            unsupported,
        };

        if !planner.usable().any(|part| part.dimension == Dimension::Load) {
            let help = "check --workload, --consistency and the promises of the description";
            return Err(usage(format!("no workload fits this target\n  = help: {help}")));
        }
        match failover {
            Some(given) => planner.set_failover(given),
            None => planner.learn_failover(log),
        }
        Ok(planner)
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
        self.unusable = survey::unusable(
            &self.space,
            Calibration { failover: Some(failover), ..Calibration::ASSUMED },
        );
    }

    /// Returns the next plan; `None` if it must wait for a measurement, or if nothing is left to try.
    pub(super) fn next(&mut self, situation: &Situation<'_>) -> Option<Proposal> {
        let calibration = Calibration::new(self.failover, situation.log);
        let proposal = if self.failover.is_none() {
            self.measuring_plan(situation, calibration).or_else(|| self.opening_plan(calibration))
        } else {
            let is_opening = situation.progress < OPENING_SHARE;
            is_opening
                .then(|| self.opening_plan(calibration))
                .flatten()
                .or_else(|| self.tracing_plan(calibration))
                .or_else(|| self.long_plan(situation, calibration))
                .or_else(|| self.regular_plan(calibration))
        }?;

        self.next += self.step;
        self.coverage.start(&proposal.parts);
        Some(proposal)
    }

    fn causes(&self) -> Vec<Cause> {
        Cause::ALL
            .into_iter()
            .filter(|cause| !self.unsupported.contains_key(cause.shape()))
            .collect()
    }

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
        let of = |dimension| parts.iter().copied().filter(move |part| part.dimension == dimension);

        let pairs = of(Dimension::Load)
            .flat_map(|load| of(Dimension::Promise).map(move |promise| (promise, load)));
        pairs
            .filter(|(promise, load)| self.coverage.count(&promise.name, &load.name) == 0)
            .find_map(|(promise, load)| self.compose(&[shape, promise, load], &parts, calibration))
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
        let all: f64 = situation.log.plans().map(|trial| trial.took.as_secs_f64()).sum();
        let is_due = |shape: &&&Part| {
            let own = situation.log.plans().filter(|trial| trial.has_part(&shape.name));
            shape.share.is_some_and(|share| {
                own.map(|trial| trial.took.as_secs_f64()).sum::<f64>() <= share * all
            }) && !situation.running.contains(shape.name.as_str())
        };

        let parts = self.selectable();
        let mut plans = parts
            .iter()
            .filter(is_due)
            .filter_map(|shape| self.compose(&[shape], &parts, calibration));
        plans.find(|proposal| 2 * proposal.plan.duration.duration() < situation.time_left)
    }

    /// Returns a plan of the shape that is furthest behind its weight. The seed decides the order at first.
    fn regular_plan(&self, calibration: Calibration) -> Option<Proposal> {
        let turn = |shape: &Part| {
            let offset: f64 = self
                .seed
                .child(&shape.name)
                .stream(&format!("part-{}", self.next % self.step))
                .random();
            (f64::from(self.coverage.count(&shape.name, &shape.name)) + offset)
                / f64::from(shape.weight().max(1))
        };
        let is_by_name = self.selected.contains_key(&Dimension::Shape);

        let parts = self.selectable();
        let shapes = parts
            .iter()
            .filter(|part| part.dimension == Dimension::Shape && (is_by_name || part.weight() > 0));
        let mut shapes: Vec<(f64, &Part)> = shapes.map(|shape| (turn(shape), *shape)).collect();
        shapes.sort_by(|one, other| one.0.total_cmp(&other.0));

        let first_with_plan = |attempts| {
            let compose = |shape| self.compose_within(attempts, &[shape], &parts, calibration);
            shapes.iter().find_map(|(_, shape)| compose(*shape))
        };
        first_with_plan(ATTEMPTS).or_else(|| first_with_plan(LAST_ATTEMPTS))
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

    fn compose_within(
        &self,
        attempts: usize,
        fixed: &[&Part],
        others: &[&Part],
        calibration: Calibration,
    ) -> Option<Proposal> {
        let name = format!("explored-{:04}", self.next);
        let seed = self.seed.child(&name);
        let rng = &mut seed.stream("explore");

        let mut candidates = (0..attempts).filter_map(|_| {
            let parts = composer::complete(fixed, others, rng)
                .filter(|parts| self.may_reach_moment(parts))?;
            let names: Vec<String> = parts.iter().map(|part| part.name.clone()).collect();
            Some((
                self.coverage.gain(&names)?,
                names,
                self.space.draft(&parts, calibration, rng).ok()?,
            ))
        });
        loop {
            let best =
                candidates.by_ref().take(CANDIDATES).max_by(|one, other| one.0.total_cmp(&other.0));
            let (_, parts, mut run) = best?;
            run.name.clone_from(&name);
            run.seed = Some(seed);
            if let Ok(mut plan) = self.space.plan(run) {
                if parts.iter().any(|name| name == TRACED) {
                    // A moment that awaits a call is usable only if the machine and the target allow tracing.
                    plan.traced_calls = self.usable().filter_map(Part::awaited_call).collect();
                }
                return Some(Proposal { plan, parts });
            }
        }
    }

    fn usable(&self) -> impl Iterator<Item = &Part> {
        self.space.catalog.parts.iter().filter(|part| !self.unusable.contains_key(&part.name))
    }

    fn selectable(&self) -> Vec<&Part> {
        self.usable().filter(|part| self.is_selected(part)).collect()
    }

    /// A shape is selected only if its plans have all the dimensions in which the user has selected parts.
    fn is_selected(&self, part: &Part) -> bool {
        let has = |dimension: &Dimension| {
            *dimension == Dimension::Shape || part.dimensions().any(|own| own == *dimension)
        };
        self.selected.get(&part.dimension).is_none_or(|names| names.contains(&part.name))
            && (part.dimension != Dimension::Shape || self.selected.keys().all(has))
    }

    /// Returns the selected parts, and what keeps the search from using some of them.
    pub(super) fn offer(&self) -> Offer {
        let selected = || self.space.catalog.parts.iter().filter(|part| self.is_selected(part));
        let shapes = selected().filter(|part| part.dimension == Dimension::Shape);
        let dimensions: BTreeSet<Dimension> =
            shapes.flat_map(Part::dimensions).chain([Dimension::Shape]).collect();

        let is_regular = |part: &&Part| Cause::ALL.iter().all(|cause| cause.shape() != part.name);
        let parts =
            selected().filter(is_regular).filter(|part| dimensions.contains(&part.dimension));
        let offered = |part: &Part| OfferedPart {
            dimension: part.dimension.to_string(),
            name: part.name.clone(),
            is_promised: part.is_promised,
            obstacle: self.obstacle(part),
        };

        let variants = &self.space.subject.variants;
        Offer {
            promises: variants
                .iter()
                .map(|variant| (variant.name.clone(), variant.describe()))
                .collect(),
            failover: self.failover.map(Failover::describe),
            parts: parts.map(offered).collect(),
            waived: Vec::new(),
        }
    }

    fn obstacle(&self, part: &Part) -> Option<Obstacle> {
        if self.awaits_absent_call(part) {
            return Some(Obstacle::Target(
                "the runs that recorded its file operations had no such call".to_string(),
            ));
        }

        let why = match self.unusable.get(&part.name)? {
            Refusal::Machine(why) => return Some(Obstacle::Machine(why.clone())),
            Refusal::Unsupported(why) | Refusal::Malformed(why) => why.clone(),
        };
        if self.unsupported.contains_key(&part.name) {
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

/// Returns the parts whose names match one of the patterns. Each pattern must match a supported part.
fn select(
    space: &Space,
    patterns: &[String],
    unsupported: &BTreeMap<String, Refusal>,
) -> anyhow::Result<BTreeMap<Dimension, BTreeSet<String>>> {
    let mut selected: BTreeMap<Dimension, BTreeSet<String>> = BTreeMap::new();
    for text in patterns.iter().filter(|text| *text != "*") {
        let pattern = Pattern::new(text).unwrap_or_default();
        let matches: Vec<&Part> = space
            .catalog
            .parts
            .iter()
            .filter(|part| part.names().any(|name| pattern.matches(name)))
            .collect();

        let Some(first) = matches.first() else {
            let names: Vec<&str> =
                space.catalog.parts.iter().map(|part| part.name.as_str()).collect();
            return Err(usage(format!(
                "--shape: expected one of {}, got `{text}`",
                names.join(", ")
            )));
        };
        if matches.iter().all(|part| unsupported.contains_key(&part.name)) {
            return Err(match &unsupported[&first.name] {
                Refusal::Machine(why) => {
                    anyhow::anyhow!("this machine cannot run {}: {why}", first.name)
                }
                Refusal::Unsupported(why) | Refusal::Malformed(why) => {
                    usage(format!("the target does not support {}: {why}", first.name))
                }
            });
        }

        for part in matches {
            selected.entry(part.dimension).or_default().insert(part.name.clone());
        }
    }
    Ok(selected)
}
