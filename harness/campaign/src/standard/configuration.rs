//! Lets the seed draw each standard test's configuration, so that every run of the suite tests other points.
//!
//! We deal the options instead of drawing them independently. Each test gets the options that the earlier tests
//! have had least, and among those the ones that make new pairs. For example, two settings with two values each
//! have met in all four ways after four tests.

use std::collections::BTreeMap;

use rand::seq::{IndexedRandom as _, SliceRandom as _};
use serde_json::{Value as Json, json};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::{Diagnostic, Draw, DrawnRate};
use splitbrain_runner::suite::Run;
use splitbrain_runner::suite::plan::PlannedRun;

use super::StandardSuite;
use super::coverage::Coverage;
use super::estimate::Priority;
use super::fit::Store;
use super::list::{Instance, Size, instances};
use super::survey::test_name;
use crate::plans::calibration::Calibration;
use crate::plans::catalog::check_need;
use crate::plans::space::Space;
use crate::plans::template::Choices;
use crate::subject::{Subject, Variant};

/// The size of the cluster that a suite tests at least once, if the target lists it. Two of its nodes can fail together.
pub(super) const LARGE: u16 = 5;

/// What varies between tests.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Dimension {
    Nodes,
    Rate,
    Snapshots,
    Timeout,
    /// An entry in the target's `vary`.
    Setting(String),
}

/// An option, by its index in its dimension.
type Choice = (Dimension, usize);

/// The variables that may have several options in `tests.yaml`.
const VARIABLES: [(Dimension, &str); 3] = [
    (Dimension::Rate, "rate"),
    (Dimension::Snapshots, "snapshots"),
    (Dimension::Timeout, "timeout"),
];

/// The options of `rate` in `tests.yaml`.
const RATES: [Option<DrawnRate>; 3] = [None, Some(DrawnRate::Low), Some(DrawnRate::High)];

/// Each test's draw, by the test's full name.
pub type Draws = BTreeMap<String, Draw>;

/// A draw, applied to a test.
#[derive(Clone)]
pub(super) struct Configuration {
    pub draw: Draw,
    pub nodes: u16,
    /// The test's variables, each with one option.
    pub variables: Choices,
    /// Decides the rest, such as the walk.
    pub seed: Seed,
}

impl Configuration {
    /// Returns the target as the user gave it, with each variable's first option.
    pub(super) fn usual(test: &Instance, variant: &Variant, seed: Seed) -> Configuration {
        Configuration::new(test, variant, Draw::default(), seed)
            .expect("every test has a usual form")
    }

    /// Applies a draw. Returns `None` if the test has no such option, or its guarantee no such size.
    pub(super) fn new(test: &Instance, variant: &Variant, draw: Draw, seed: Seed) -> Option<Self> {
        let mut variables = test.template.choose.clone();
        for (dimension, name) in VARIABLES {
            let options = variables.get_mut(name)?;
            let index = match (dimension, draw.snapshots) {
                (Dimension::Rate, _) => RATES.iter().position(|rate| *rate == draw.rate)?,
                (Dimension::Timeout, _) => draw.patient.into(),
                (_, Some(drawn)) => options.iter().position(|option| *option == drawn)?,
                (_, None) => 0,
            };
            *options = vec![options.get(index)?.clone()];
        }

        let nodes = draw.nodes.unwrap_or(variant.base.target.nodes);
        variant.sizes.contains(&nodes).then_some(Configuration { draw, nodes, variables, seed })
    }

    /// Returns the draw as `run` has it. The settings for frequent snapshots may have replaced some values.
    pub(super) fn draw_in(&self, run: &Run) -> Draw {
        let actual = run.target.as_ref().map(|target| target.all_settings()).unwrap_or_default();
        let mut draw = self.draw.clone();
        draw.set.retain(|name, value| actual.get(name).is_none_or(|actual| actual == value));
        draw
    }
}

/// Adds the option with this index to a draw.
fn choose(draw: &mut Draw, dimension: Dimension, options: &[Json], index: usize, usual_size: u16) {
    let option = &options[index];
    match dimension {
        Dimension::Nodes => {
            draw.nodes = option.as_u64().map(|nodes| nodes as u16).filter(|it| *it != usual_size);
        }
        Dimension::Rate => draw.rate = RATES[index],
        Dimension::Snapshots => draw.snapshots = option.as_bool().filter(|_| index > 0),
        Dimension::Timeout => draw.patient = index > 0,
        Dimension::Setting(name) => {
            draw.set.insert(name, option.as_str().expect("this is text").to_string());
        }
    }
}

/// Deals a draw to each test. The measuring tests get none, because all others are scaled to
/// them. The result depends on no measurement and no selection, so a seed always gives a test the same one.
pub(super) fn deal(space: &Space, variant: &Variant, seed: Seed) -> Draws {
    let may_apply = |test: &Instance| {
        let Instance { template, .. } = test;
        template.measures.is_none()
            && template.images.is_none()
            && template.names().all(|name| !variant.guarantee.skip.contains_key(name))
            && template
                .needs
                .iter()
                .all(|need| check_need(*need, variant, Calibration::ASSUMED).is_ok())
    };

    // The tests that a budget runs first should cover the most.
    let mut tests: Vec<Instance> = instances(variant).filter(may_apply).collect();
    tests.sort_by_key(|test| Priority::new(test.template, None).rank);

    let seed = seed.child(&variant.name);
    let mut dealer = Dealer { rng: seed.stream("configurations"), dealt: Vec::new() };
    let can_run = |test: &&Instance| {
        let configuration = &Configuration::usual(test, variant, seed);
        let store = Store { space, variant, calibration: Calibration::ASSUMED, configuration };
        store.fit(test, &Coverage::default()).run.is_some()
    };
    let candidates: Vec<_> =
        tests.iter().filter(|test| test.template.size == Size::Large).filter(can_run).collect();
    let large = candidates.choose(&mut dealer.rng).map(|test| test.name());
    let allows_large = sizes(variant).contains(&LARGE);

    let mut draws = Draws::new();
    for test in &tests {
        let mut options = options(&space.subject, variant, test);
        if allows_large && large == Some(test.name()) {
            options.insert(Dimension::Nodes, vec![json!(LARGE)]);
        }

        let draw = draws.entry(test_name(&space.subject, variant, test)).or_default();
        for (dimension, index) in dealer.deal(&options) {
            choose(draw, dimension.clone(), &options[&dimension], index, variant.base.target.nodes);
        }
    }
    draws
}

impl StandardSuite {
    /// Gives these tests their stored draws, in place of those that the seed would deal. What the user has set
    /// takes precedence.
    ///
    /// # Errors
    ///
    /// If a test or the target no longer allows its draw.
    pub fn with_draws(mut self, mut draws: Draws) -> Result<StandardSuite, Diagnostic> {
        let Space { subject, .. } = &self.space;
        for variant in &subject.variants {
            for test in instances(variant) {
                let name = test_name(subject, variant, &test);
                let Some(mut draw) = draws.remove(&name) else { continue };
                draw.nodes.take_if(|_| subject.given.settings.contains("nodes"));
                draw.set.retain(|setting, _| !subject.given.settings.contains(setting));

                check_draw(&self.space, variant, &test, &draw).map_err(|why| {
                    Diagnostic::new(
                        format!("{name} cannot run with {}: {why}", draw.phrases().join(", ")),
                        "restore the target, or choose another value with --set",
                    )
                })?;
                self.draws.insert(name, draw);
            }
        }

        let Some(unknown) = draws.keys().next() else { return Ok(self) };
        let help = format!("the tests are {}", self.names().join(", "));
        Err(Diagnostic::new(format!("--draw: there is no standard test `{unknown}`"), help))
    }
}

fn check_draw(
    space: &Space,
    variant: &Variant,
    test: &Instance,
    draw: &Draw,
) -> Result<(), String> {
    let is_drawn = test.template.measures.is_none() && test.template.images.is_none();
    let configuration = Configuration::new(test, variant, draw.clone(), Seed(0));
    if configuration.is_none() || draw.without.is_some() || !(is_drawn || draw.is_usual()) {
        return Err("the test or its guarantee does not allow that".to_string());
    }
    if draw.set.values().any(|value| value.contains("***")) {
        return Err("the results do not keep passwords".to_string());
    }
    draw.set.iter().try_for_each(|(name, value)| check_value(space, variant, name, value))
}

/// Checks every value in the target's `vary`, so that no test has to go without the value that it draws.
pub(super) fn check_variations(space: &Space) -> Result<(), Diagnostic> {
    for variant in &space.subject.variants {
        for (name, values) in space.subject.varied_settings(variant) {
            for value in values {
                check_value(space, variant, &name, &value).map_err(|why| {
                    let message = format!("`vary` in the target: {name}={value}: {why}");
                    Diagnostic::new(message, "list only values that --set accepts")
                })?;
            }
        }
    }
    Ok(())
}

/// Checks a value as `--set` does.
fn check_value(space: &Space, variant: &Variant, name: &str, value: &str) -> Result<(), String> {
    variant.description.check_setting(name, value).map_err(|why| why.message)?;

    let usual = PlannedRun { consistency: None, ..variant.base.clone() };
    let set = [(name.to_string(), value.to_string())].into();
    let target = space.subject.with_settings(&usual.target, &set);
    match space.check(&PlannedRun { target, ..usual.clone() }) {
        Err(why) if space.check(&usual).is_ok() => Err(why.to_string()),
        _ => Ok(()),
    }
}

/// Returns the cluster sizes that a test may draw, the usual one first. Each can lose a node.
pub(super) fn sizes(variant: &Variant) -> Vec<u16> {
    variant.sizes.iter().copied().filter(|size| *size.min(&variant.sizes[0]) >= 3).collect()
}

/// Returns what a test draws from, with the usual option first.
fn options(
    subject: &Subject,
    variant: &Variant,
    test: &Instance,
) -> BTreeMap<Dimension, Vec<Json>> {
    let mut options = BTreeMap::new();
    for (name, values) in subject.varied_settings(variant) {
        options.insert(Dimension::Setting(name), values.into_iter().map(Json::from).collect());
    }

    // An application's tests keep their load, which their faults are timed for.
    let keeps_load = test.victim.is_some();
    for (dimension, name) in VARIABLES {
        let values = &test.template.choose[name];
        let applies =
            dimension != Dimension::Snapshots || variant.description.launch.snapshots.is_some();
        if values.len() > 1 && applies && !keeps_load {
            options.insert(dimension, values.clone());
        }
    }

    // Larger clusters cost more, so the usual size comes up twice.
    if let ([usual, others @ ..], Size::Any) = (&sizes(variant)[..], test.template.size) {
        let sizes = [usual, usual].into_iter().chain(others);
        options.insert(Dimension::Nodes, sizes.map(|size| json!(size)).collect());
    }
    options
}

struct Dealer {
    rng: Stream,
    /// The earlier tests' choices.
    dealt: Vec<Vec<Choice>>,
}

impl Dealer {
    /// Chooses one option in each dimension.
    fn deal(&mut self, options: &BTreeMap<Dimension, Vec<Json>>) -> Vec<Choice> {
        let mut dimensions: Vec<_> = options.iter().collect();
        dimensions.shuffle(&mut self.rng);

        let mut hand: Vec<Choice> = Vec::new();
        for (dimension, options) in dimensions {
            let mut choices: Vec<Choice> =
                (0..options.len()).map(|index| (dimension.clone(), index)).collect();
            choices.shuffle(&mut self.rng);

            let familiarity = |choice: &Choice| {
                let earlier: Vec<_> =
                    self.dealt.iter().filter(|other| other.contains(choice)).collect();
                let has_met = |own: &&Choice| earlier.iter().any(|other| other.contains(own));
                (earlier.len(), hand.iter().filter(has_met).count())
            };
            hand.extend(choices.into_iter().min_by_key(familiarity));
        }

        hand.sort();
        self.dealt.push(hand.clone());
        hand
    }
}
