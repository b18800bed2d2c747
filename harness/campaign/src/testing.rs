//! Targets for tests that plan runs without starting them.

use splitbrain_runner::suite::testing::kinds;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;

use super::from_yaml;
use super::subject::{Given, Subject};

/// A target with nearly everything that a part can need.
pub(crate) fn full() -> Description {
    let mut store = kinds().get("store").unwrap().clone();
    let extra = "{ run: kv, tasks: { compact: { steps: [{ POST: / }], observe: { GET: / } } } }";
    store.admin.tasks = Description::parse(extra).unwrap().admin.tasks;
    store
}

/// A target with a leader, reads and writes, plus these extra keys.
pub(crate) fn small(keys: &str) -> Description {
    let common = "name: kv, run: 'kv {sync}', set: { sync: never }, status: { GET: / }, leader: /leader, \
                  http: { read: { GET: / }, write: { PUT: / } }";
    Description::parse(&format!("{{ {common}, {keys} }}")).unwrap()
}

pub(crate) fn subject(kind: Description, given: Given) -> Subject {
    let run = "{ name: a, workload: { register: { compare-and-sets: 0 } } }";
    let suite = format!("{{ suite: s, target: {}, tests: [{run}] }}", kind.name());
    let kinds = KnownTargets::from_iter([kind]);
    Subject::new(from_yaml("s.yaml", &suite, &kinds).unwrap(), given, &kinds).unwrap()
}
