//! Lets the seed draw each standard test's configuration, so that every run of the suite tests other points.
//!
//! We deal the options instead of drawing them independently. Each test gets the options that the earlier tests
//! have had least, and among those the ones that make new pairs. For example, two settings with two values each
//! have met in all four ways after four tests.

use std::collections::BTreeMap;

use rand::seq::{IndexedRandom as _, SliceRandom as _};
use serde_json::{Value as Json, json};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::Diagnostic;
use splitbrain_runner::suite::Run;
use splitbrain_targets::Settings;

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

/// The size of the cluster that every suite tests at least once. Two of its nodes can fail together.
pub(super) const LARGE: u16 = 5;

/// What varies between tests.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Dimension {
    Nodes,
    /// A variable that has several options in `tests.yaml`.
    Variable(String),
    /// An entry in the target's `vary`.
    Setting(String),
}

/// An option, by its index in its dimension.
type Choice = (Dimension, usize);

/// What one test drew.
#[derive(Clone)]
pub(super) struct Configuration {
    pub nodes: u16,
    /// The test's variables, each with one option.
    pub variables: Choices,
    pub settings: Settings,
    /// Decides the rest, such as the walk.
    pub seed: Seed,
    /// How `nodes` and `variables` differ from the usual ones.
    departures: Vec<String>,
}

impl Configuration {
    /// Returns the target as the user gave it, with each variable's first option.
    pub(super) fn usual(test: &Instance, variant: &Variant, seed: Seed) -> Configuration {
        let mut variables = test.template.choose.clone();
        variables.values_mut().for_each(|options| options.truncate(1));
        let nodes = variant.base.target.nodes;
        Configuration { nodes, variables, settings: Settings::new(), seed, departures: Vec::new() }
    }

    /// Returns the drawn settings that `run` has. Those for frequent snapshots may have replaced some.
    pub(super) fn settings_in(&self, run: &Run) -> Settings {
        let actual = run.target.as_ref().map(|target| target.all_settings()).unwrap_or_default();
        let mut settings = self.settings.clone();
        settings.retain(|name, value| actual.get(name).is_none_or(|actual| actual == value));
        settings
    }

    /// Names what was drawn for `run`, in words that don't depend on any measurement.
    pub(super) fn describe(&self, run: &Run) -> Vec<String> {
        let settings =
            self.settings_in(run).into_iter().map(|(name, value)| format!("{name}={value}"));
        self.departures.iter().cloned().chain(settings).collect()
    }

    fn set(&mut self, dimension: Dimension, usual: &Json, option: &Json) {
        match dimension {
            Dimension::Nodes => {
                let nodes = option.as_u64().expect("this is a size") as u16;
                self.departures.extend((nodes != self.nodes).then(|| format!("{nodes} nodes")));
                self.nodes = nodes;
            }
            Dimension::Variable(name) => {
                self.departures.extend((option != usual).then(|| departure(&name, usual, option)));
                self.variables.insert(name, vec![option.clone()]);
            }
            Dimension::Setting(name) => {
                self.settings.insert(name, option.as_str().expect("this is text").to_string());
            }
        }
    }
}

fn departure(variable: &str, usual: &Json, option: &Json) -> String {
    let factor = |rate: &Json| rate.as_str()?.strip_suffix('R')?.parse::<f64>().ok();
    let words = match variable {
        "rate" if factor(option) < factor(usual) => "a low rate",
        "rate" => "a high rate",
        "timeout" => "patient clients",
        "snapshots" if *option == true => "frequent snapshots",
        "snapshots" => "the store's usual snapshots",
        other => other,
    };
    words.to_string()
}

/// Draws a configuration for each test, by name. The measuring tests get none, because all others are scaled to
/// them. The result depends on no measurement and no selection, so a seed always gives a test the same one.
pub(super) fn deal(
    space: &Space,
    variant: &Variant,
    seed: Seed,
) -> BTreeMap<String, Configuration> {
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

    let mut configurations = BTreeMap::new();
    for test in &tests {
        let mut options = options(&space.subject, variant, test);
        if allows_large && large == Some(test.name()) {
            options.insert(Dimension::Nodes, vec![json!(LARGE)]);
        }

        let mut configuration = Configuration::usual(test, variant, seed.child(&test.name()));
        for (dimension, index) in dealer.deal(&options) {
            let options = &options[&dimension];
            configuration.set(dimension, &options[0], &options[index]);
        }
        configurations.insert(test.name(), configuration);
    }
    configurations
}

impl StandardSuite {
    /// Refuses to rerun tests if `seed` now gives one of them another setting than it has drawn `before`. Its
    /// pass would say nothing about the failure.
    pub fn check_draws(
        &self,
        seed: Seed,
        before: &BTreeMap<String, Vec<String>>,
    ) -> Result<(), Diagnostic> {
        let subject = &self.space.subject;
        for variant in &subject.variants {
            let dealt = deal(&self.space, variant, seed);
            for test in instances(variant) {
                let name = test_name(subject, variant, &test);
                let Some(now) = dealt.get(&test.name()) else { continue };

                let earlier = before.get(&name).into_iter().flatten();
                for (setting, old) in earlier.filter_map(|drawn| drawn.split_once('=')) {
                    if let Some(new) = now.settings.get(setting).filter(|new| *new != old) {
                        return Err(Diagnostic::new(
                            format!(
                                "--failed: {name} failed with {setting}={old}, but would now draw {new}"
                            ),
                            format!("add --set {setting}={old}, or run the whole suite"),
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}

/// Returns the cluster sizes that a test may draw, the usual one first. Each can lose a node.
fn sizes(variant: &Variant) -> Vec<u16> {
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
    for (name, values) in &test.template.choose {
        let applies = name != "snapshots" || variant.description.launch.snapshots.is_some();
        if values.len() > 1 && applies && !keeps_load {
            options.insert(Dimension::Variable(name.clone()), values.clone());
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
