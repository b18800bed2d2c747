//! Decides which plan a search runs next.
//!
//! The search opens with the standard suite, which also measures the failover time.
//! After that, the shapes share the time according to their weights. For example, if a shape with
//! weight 4 and a shape with weight 1 have each had 60 s, the first is further behind and gets the
//! next plan.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use glob::Pattern;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use serde_json::json;
use splitbrain_config::units::Time;
use splitbrain_config::usage::usage;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::{Diagnostic, Obstacle, Resources, RunRole};
use splitbrain_reports::text::{Offer, OfferedPart};
use splitbrain_runner::batch::selection;
use splitbrain_runner::suite::Run;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::stop::Stop;
use splitbrain_targets::Settings;

use super::composer::{self, CANDIDATES};
use super::coverage::Coverage;
use super::survey;
use crate::Refusal;
use crate::campaign::Proposal;
use crate::campaign::log::Log;
use crate::plans::calibration::{Calibration, Cause, Failover};
use crate::plans::catalog::{CRASH_IMAGES, Dimension, Part, size_name};
use crate::plans::chores::allows_visit;
use crate::plans::space::Space;
use crate::standard::survey::Outcomes;
use crate::standard::{Measured, StandardSuite};
use crate::subject::Variant;

/// The workloads that we prefer for a guarantee's first two recordings. With few keys, reading them
/// all after each recovery is quick. Overwritten values and deleted keys also make a store compact
/// its files.
const FIRST_LOADS: [&str; 3] = ["deletes", "registers", "set"];

/// The workloads that we prefer for the third recording. Only these reveal a write that recovery
/// applies twice.
const THIRD_LOADS: [&str; 3] = ["append", "log", "queue"];

/// How many combinations we draw before concluding that a shape has no valid plan.
const ATTEMPTS: usize = 60;

/// How many combinations we draw before ending the search for lack of plans. With `--focus`, few
/// may be valid.
const LAST_ATTEMPTS: usize = 2_000;

/// A combination of parts that competes for the next plan.
struct Candidate {
    /// How much the candidate adds to the coverage; see [`Coverage::gain`].
    gain: f64,
    /// The candidate's part names.
    parts: Vec<String>,
    /// The parts' templates, filled in but not fully validated.
    run: Run,
}

/// Chooses a search's plans.
pub(super) struct Planner {
    pub space: Space,
    pub coverage: Coverage,
    /// The tests that the search opens with.
    pub standard: StandardSuite,
    pub measured: Measured,
    seed: Seed,
    /// The next plan's number, and the increment between plan numbers.
    pub next: u64,
    step: u64,
    /// The parts that the user selected. A dimension with no selection is unrestricted.
    selected: BTreeMap<Dimension, BTreeSet<String>>,
    failover: Option<Failover>,
    /// The parts that fit into no plan, however the store fails over.
    never_usable: BTreeMap<String, Refusal>,
    /// The parts that fit into no plan, given the failover that we measured.
    unusable_now: BTreeMap<String, Refusal>,
}

impl Planner {
    /// Prepares to start or continue the search in `log`. We compose plans from the parts in
    /// `space`, such as a kind of fault or a workload, and `patterns` selects parts by name.
    ///
    /// The times in a plan depend on how long a failover takes. Unless `failover` gives that time,
    /// the search takes it from the standard tests.
    pub(super) fn new(
        space: Space,
        log: &Log,
        patterns: &[String],
        failover: Option<Time>,
    ) -> anyhow::Result<Planner> {
        // Find the parts that fit into no plan, whatever the failover turns out to be. That is only
        // an error if a part's template is malformed.
        let never_usable = survey::unusable(&space, Calibration::ASSUMED);
        for (name, refusal) in &never_usable {
            if let Refusal::Malformed(why) = refusal {
                return Err(usage(format!("a plan with the part {name} is invalid: {why}")));
            }
        }

        let (number, step) = log.header.part;
        let part = selection::Part { number: number as usize, of: step as usize };
        let selected = select(&space, patterns, &never_usable)?;
        let mut planner = Planner {
            standard: StandardSuite::for_search(
                space.clone(),
                part,
                failover,
                !selected.is_empty(),
            ),
            selected,
            // Once we know the failover, it may rule out more parts.
            unusable_now: never_usable.clone(),
            seed: Seed(log.header.seed),
            next: log.next_number(plan_number),
            failover: None,
            measured: Measured::default(),
            space,
            coverage: Coverage::from_log(log),
            step,
            never_usable,
        };

        if !planner.usable().any(|part| part.dimension == Dimension::Workload) {
            let help = "check --workload, --consistency and the target's `guarantees`";
            return Err(usage(Diagnostic::new("no workload fits this target", help)));
        }

        planner.check_selection()?;

        planner.learn(&planner.standard.outcomes(&[]));
        Ok(planner)
    }

    /// Fails if no plan can combine the parts that the user selected.
    fn check_selection(&self) -> anyhow::Result<()> {
        let parts = self.selectable();
        let mut rng = self.seed.stream("selection");
        let mut shapes = parts.iter().filter(|part| part.dimension == Dimension::Shape);
        let has_plan = |shape: &&Part| {
            (0..LAST_ATTEMPTS)
                .any(|_| composer::complete(&[*shape], &parts, &self.coverage, &mut rng).is_some())
        };
        if self.selected.is_empty() || shapes.any(has_plan) {
            return Ok(());
        }

        let mut wanted = Vec::new();
        for (dimension, names) in &self.selected {
            wanted.push(format!(
                "the {dimension} {}",
                names.clone().into_iter().collect::<Vec<_>>().join(" or ")
            ));
        }
        let message = format!("--focus: no plan has {}", wanted.join(" and "));
        let help = "parts of different dimensions must fit into one plan; search them separately";
        Err(usage(Diagnostic::new(message, help)))
    }

    /// Takes the failover time from the standard tests' outcomes.
    pub(super) fn learn(&mut self, outcomes: &Outcomes) {
        self.measured = self.standard.measured(outcomes);
        if let Some(failover) = self.measured.failover
            && self.failover.is_none()
        {
            self.set_failover(failover);
        }
    }

    pub(super) fn is_focused(&self) -> bool {
        !self.selected.is_empty()
    }

    fn set_failover(&mut self, failover: Failover) {
        self.failover = Some(failover);
        self.unusable_now = survey::unusable(
            &self.space,
            Calibration { failover: Some(failover), ..self.assumed_calibration() },
        );
    }

    /// Returns the next plan beyond the standard suite, or `None` if we must wait for a measurement
    /// or have nothing left to try.
    pub(super) fn next(&mut self, log: &Log, time_left: Duration) -> Option<Proposal> {
        if !self.has_live_plans() || self.failover.is_none() {
            return None;
        }
        let proposal = self.regular_plan(time_left, self.calibration(log))?;
        Some(self.start(proposal))
    }

    fn calibration(&self, log: &Log) -> Calibration {
        let latencies = log.trials.iter().filter_map(|trial| trial.latency);
        let rate_limit = log.trials.iter().filter_map(|trial| trial.standard?.rate_limit).min();
        let resources = self.measured.resources;
        Calibration { rate_limit, resources, ..Calibration::new(self.failover, latencies) }
    }

    /// Returns the calibration for deciding which parts are usable.
    fn assumed_calibration(&self) -> Calibration {
        Calibration { resources: self.measured.resources, ..Calibration::ASSUMED }
    }

    /// Returns a plan to record for crash images, for the guarantee with this index. `earlier` is how
    /// many recordings the guarantee has had so far. Returns `None` if recording is impossible or not
    /// selected.
    ///
    /// The first recording has a single node if possible, because no peer can repair what that node
    /// loses. The following ones have the usual size, and the second of those has large values.
    pub(super) fn next_recording(
        &mut self,
        variant: usize,
        earlier: usize,
        is_brief: bool,
        log: &Log,
    ) -> Option<Proposal> {
        let variant = &self.space.subject.variants[variant];
        let guarantee = self.selected_part(&variant.name)?;
        let can_shrink = !is_brief && variant.sizes[1..].contains(&1);
        let single_node = self.selected_part(&size_name(1)).filter(|_| can_shrink);
        let index = earlier.saturating_sub(single_node.is_some().into());
        let size = single_node
            .filter(|_| earlier == 0)
            .or(self.selected_part(&size_name(variant.sizes[0])))?;

        let mut shape = self.selected_part(CRASH_IMAGES)?.clone();
        let mut choices = vec![("large-values", json!(index == 1)), ("outages", json!(!is_brief))];
        let nodes = if single_node.is_some() && earlier == 0 { 1 } else { variant.sizes[0] };
        choices.push(("spare", json!(allows_visit(variant, nodes))));
        if variant.base.target.runs_commands() {
            choices.extend([("duration", json!(variant.base.duration)), ("stop", json!("at-end"))]);
        }
        shape
            .choose
            .extend(choices.into_iter().map(|(name, value)| (name.to_string(), vec![value])));

        let parts = self.selectable();
        let calibration = self.calibration(log);
        let preferred: &[&str] = match index {
            0 | 1 => &FIRST_LOADS,
            2 => &THIRD_LOADS,
            _ => &[],
        };
        let mut loads = preferred.iter().filter_map(|name| self.selected_part(name));
        let recorded = loads
            .find_map(|load| self.compose(&[&shape, guarantee, load, size], &parts, calibration))
            .or_else(|| self.compose(&[&shape, guarantee, size], &parts, calibration))?;
        Some(self.start(recorded))
    }

    /// Returns whether the user wants any plans besides the recordings for crash images.
    pub(super) fn has_live_plans(&self) -> bool {
        self.selected
            .get(&Dimension::Shape)
            .is_none_or(|names| names.iter().any(|name| name != CRASH_IMAGES))
    }

    /// Returns whether the user asked for a shape by name.
    pub(super) fn is_named(&self, shape: &str) -> bool {
        self.selected.get(&Dimension::Shape).is_some_and(|names| names.contains(shape))
    }

    fn start(&mut self, proposal: Proposal) -> Proposal {
        self.next += self.step;
        self.coverage.start(&proposal.parts);
        proposal
    }

    /// Returns a plan for the shape that is furthest behind its time share. A fault that we have
    /// only tried in vain comes first.
    fn regular_plan(&self, time_left: Duration, calibration: Calibration) -> Option<Proposal> {
        let parts = self.selectable();
        let is_by_name = self.selected.contains_key(&Dimension::Shape);
        let mut shapes = self.selected_in(Dimension::Shape);
        shapes.retain(|shape| (is_by_name || shape.weight() > 0) && shape.name != CRASH_IMAGES);
        shapes.sort_by(|a, b| self.time_per_weight(a).total_cmp(&self.time_per_weight(b)));

        let fits_budget = |Proposal { plan, .. }: &Proposal| {
            is_by_name || plan.stop != Stop::AtEnd || 2 * plan.duration.duration() < time_left
        };
        let plan_with = |fixed: &[&Part], attempts| {
            self.compose_within(attempts, fixed, &parts, calibration).filter(fits_budget)
        };

        // The search cannot pass until such a fault takes effect. Repeating its plan doesn't help
        // if another fault was in the way, as when a partition leaves a slow disk nothing to sync.
        let mut faults = self.selected_in(Dimension::Fault);
        faults.retain(|fault| self.coverage.needs_another_plan(&fault.name));
        for fault in faults {
            let with_fault = |shape: &&&Part| shape.dimensions().any(|own| own == Dimension::Fault);
            let mut shapes = shapes.iter().filter(with_fault);
            if let Some(plan) = shapes.find_map(|shape| plan_with(&[shape, fault], ATTEMPTS)) {
                return Some(plan);
            }
        }

        [ATTEMPTS, LAST_ATTEMPTS]
            .into_iter()
            .find_map(|attempts| shapes.iter().find_map(|shape| plan_with(&[shape], attempts)))
    }

    /// Returns the time spent on a shape, relative to its weight. A random offset of less than one
    /// plan breaks ties between shapes.
    fn time_per_weight(&self, shape: &Part) -> f64 {
        let offset: f64 = self.stream(&shape.name).random();
        let weight = f64::from(shape.weight().max(1)) * self.coverage.preference(shape);
        (self.coverage.time_spent(&shape.name) + offset) / weight
    }

    /// Returns a random stream that is the same on every call, but differs between machines in a
    /// split search.
    fn stream(&self, name: &str) -> Stream {
        self.seed.child(name).stream(&format!("part-{}", self.next % self.step))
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

    /// Composes the next plan from the `fixed` parts and some `others`. We draw at most `attempts`
    /// combinations, and prefer one with a high gain, meaning that it adds a lot to what earlier
    /// plans covered. Returns `None` if we find no valid plan.
    fn compose_within(
        &self,
        attempts: usize,
        fixed: &[&Part],
        others: &[&Part],
        calibration: Calibration,
    ) -> Option<Proposal> {
        let role =
            if fixed[0].name == CRASH_IMAGES { RunRole::Recording } else { RunRole::Explored };
        let id = self.space.subject.variants[0].base.id.with_role(role(self.next));
        let name = id.to_string();
        let seed = self.seed.child(&name);
        let mut rng = seed.stream("explore");
        let mut candidates =
            (0..attempts).filter_map(|_| self.draw_candidate(fixed, others, calibration, &mut rng));

        // We only fully validate the best of a few candidates. If it is invalid, we move on to the
        // next few.
        loop {
            let competing = candidates.by_ref().take(CANDIDATES);
            let Candidate { parts, mut run, .. } =
                competing.max_by(|a, b| a.gain.total_cmp(&b.gain))?;
            run.name.clone_from(&name);
            run.seed = Some(seed);
            match self.space.plan(run) {
                Ok(plan) => return Some(Proposal { plan: PlannedRun { id, ..plan }, parts }),
                Err(why) => tracing::info!("skipped a plan with {}: {why}", parts.join(", ")),
            }
        }
    }

    /// Draws a combination that includes the `fixed` parts. Returns `None` if it is impossible, or
    /// if we have given up on it.
    fn draw_candidate(
        &self,
        fixed: &[&Part],
        others: &[&Part],
        calibration: Calibration,
        rng: &mut Stream,
    ) -> Option<Candidate> {
        let parts = composer::complete(fixed, others, &self.coverage, rng)?;

        let names: Vec<String> = parts.iter().map(|part| part.name.clone()).collect();
        // A part that we avoid has many untried pairs, and that alone shouldn't bring it back.
        let preference =
            parts.iter().map(|part| self.coverage.preference(part)).fold(1.0, f64::min);
        let gain = self.coverage.gain(&names)? + preference / 4.0;
        let calibration = Calibration { stretch: self.coverage.stretch(&names), ..calibration };

        let mut shape = parts[0].clone();
        shape.settings = self.draw_settings(&parts, rng);
        let parts = [&[&shape], &parts[1..]].concat();
        let run = self.space.draft(&parts, calibration, rng).ok()?;
        Some(Candidate { gain, parts: names, run })
    }

    /// Draws a value for each setting that may vary under the guarantee among `parts`.
    fn draw_settings(&self, parts: &[&Part], rng: &mut Stream) -> Settings {
        let subject = &self.space.subject;
        let is_chosen = |variant: &&Variant| parts.iter().any(|part| part.name == variant.name);
        let variant = subject.variants.iter().find(is_chosen).expect("every plan has a guarantee");

        let varied = subject.varied_settings(variant).into_iter();
        varied.filter_map(|(name, values)| Some((name, values.choose(rng)?.clone()))).collect()
    }

    fn usable(&self) -> impl Iterator<Item = &Part> {
        self.space.catalog.parts.iter().filter(|part| !self.unusable_now.contains_key(&part.name))
    }

    fn selectable(&self) -> Vec<&Part> {
        self.usable().filter(|part| self.is_selected(part)).collect()
    }

    fn selected_in(&self, dimension: Dimension) -> Vec<&Part> {
        self.usable().filter(|part| part.dimension == dimension && self.is_selected(part)).collect()
    }

    fn selected_part(&self, name: &str) -> Option<&Part> {
        self.usable().find(|part| part.name == name && self.is_selected(part))
    }

    /// Returns whether the user's selection includes a part. A shape is only selected if it uses
    /// every dimension in which the user selected parts.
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
            guarantees: variants
                .map(|variant| (variant.name.clone(), variant.describe()))
                .collect(),
            failover: self.failover.map(Failover::describe),
            standard_tests: Vec::new(),
            parts: self.offered_parts(),
            waived: Vec::new(),
        }
    }

    /// Returns the selected parts that a selected shape can use.
    fn offered_parts(&self) -> Vec<OfferedPart> {
        let selected = || self.space.catalog.parts.iter().filter(|part| self.is_selected(part));
        let shapes = || selected().filter(|part| part.dimension == Dimension::Shape);

        let mut offered = Vec::new();
        for part in selected() {
            let fits = |shape: &Part| {
                // One workload is enough for crash images.
                (shape.name != CRASH_IMAGES || part.dimension != Dimension::Workload)
                    && shape.combines_with(part)
                    && shape.dimensions().any(|dimension| dimension == part.dimension)
            };
            let is_used = part.dimension == Dimension::Shape || shapes().any(fits);
            if is_used {
                offered.push(OfferedPart {
                    dimension: part.dimension,
                    name: part.name.clone(),
                    is_guaranteed: part.is_guaranteed,
                    obstacle: self.obstacle(part),
                });
            }
        }
        offered
    }

    /// Returns what keeps the search from using a part, if anything does.
    fn obstacle(&self, part: &Part) -> Option<Obstacle> {
        let variant = self.space.subject.variants.iter().find(|variant| variant.name == part.name);
        if !self.has_live_plans()
            && let Some(variant) = variant
            && let Err(Refusal::Unsupported(why)) =
                self.space.check_images(variant, Resources::UNKNOWN)
        {
            return Some(Obstacle::NotApplicable(why));
        }

        let why = match self.unusable_now.get(&part.name)? {
            Refusal::Machine(why) => return Some(Obstacle::Machine(why.clone())),
            Refusal::Unsupported(why) | Refusal::Malformed(why) => why.clone(),
        };
        if self.never_usable.contains_key(&part.name) {
            return Some(Obstacle::Target(why));
        }

        // The part fits the target description, so either the store fails over in a different way,
        // or its failover is too slow.
        let is_missing = self.space.subject.variants.iter().any(Variant::fails_over)
            && matches!(
                self.failover,
                Some(Failover::Missing | Failover::Measured(Cause::Promotion, _))
            );
        let is_other_kind = !is_missing && !self.is_possible_if_faster(part);
        Some(if is_other_kind { Obstacle::Target(why) } else { Obstacle::Failover(why) })
    }

    fn is_possible_if_faster(&self, part: &Part) -> bool {
        let usable: Vec<&Part> = self.usable().collect();
        let calibration = Calibration {
            failover: self.failover.map(Failover::at_usual_speed),
            ..self.assumed_calibration()
        };
        survey::try_part(&self.space, part, &usable, calibration).is_ok()
    }
}

/// Returns the number of a plan that a planner made.
pub(super) fn plan_number(role: RunRole) -> Option<u64> {
    if let RunRole::Explored(number) | RunRole::Recording(number) = role {
        Some(number)
    } else {
        None
    }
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

/// Returns the parts that match the pattern `text`. Fails unless at least one of them is supported.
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
        return Err(usage(format!("--focus: expected one of {}, got `{text}`", names.join(", "))));
    };
    Err(match &never_usable[&first.name] {
        Refusal::Machine(why) => anyhow::anyhow!("this machine cannot run {}: {why}", first.name),
        Refusal::Unsupported(why) | Refusal::Malformed(why) => {
            usage(format!("the target does not support {}: {why}", first.name))
        }
    })
}
