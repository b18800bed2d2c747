//! Checks the merge laws on records that real writers produce in random histories.

use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::prelude::*;

use super::scenario::settings;
use crate::eventual::Engine;
use crate::eventual::placement::NodeSet;
use crate::eventual::record::{Record, VersionVector};
use crate::eventual::writer::Update;
use crate::replica::Startup;
use crate::settings::Bugs;
use crate::types::{NodeId, WallTime};

const KEY: &str = "k";

#[derive(Clone, Debug)]
enum Step {
    /// A put, using the context from a read at node `read_at`, or no context.
    Put {
        read_at: Option<usize>,
    },
    Delete,
    Add(i64),
    Increment,
    Pull {
        from: usize,
    },
}

/// Generates steps, each with the node that takes it and that node's wall-clock time.
fn steps(
    write: impl Strategy<Value = Step> + 'static,
) -> impl Strategy<Value = Vec<(usize, u64, Step)>> {
    let step = prop_oneof![write, (0..3_usize).prop_map(|from| Step::Pull { from })];
    prop::collection::vec((0..3_usize, 0..4_u64, step), 1..30)
}

fn put() -> impl Strategy<Value = Step> {
    prop::option::of(0..3_usize).prop_map(|read_at| Step::Put { read_at })
}

fn any_write() -> impl Strategy<Value = Step> {
    let add = (-3..4_i64).prop_map(Step::Add);
    prop_oneof![8 => put(), 3 => Just(Step::Delete), 1 => add, 1 => Just(Step::Increment)]
}

fn merge(own: &Arc<Record>, incoming: &Arc<Record>) -> Arc<Record> {
    Record::merge(own, incoming, Bugs::NONE)
}

/// Returns every record that a node held, and the values that a writer had read.
fn records(switches: &str, steps: &[(usize, u64, Step)]) -> (Vec<Arc<Record>>, BTreeSet<Arc<str>>) {
    let settings = settings(&format!("raft leaders=many timestamps=wall {switches}"), &[]);
    let mut nodes = [1, 2, 3].map(|me| {
        let others = (1..=3).filter(|node| *node != me).map(NodeId).collect();
        let startup = Startup {
            me: NodeId(me),
            initial_peers: Some(others),
            seed: me.into(),
            ..Startup::default()
        };
        Engine::open(&startup, &settings).expect("an empty node")
    });
    let (mut records, mut read) = (Vec::new(), BTreeSet::new());
    for (number, (node, wall, step)) in steps.iter().enumerate() {
        let held = |node: &Engine| node.store.get(KEY).map(|entry| Arc::clone(&entry.record));
        nodes[*node].clock.wall = WallTime(*wall);
        let update = match *step {
            Step::Pull { from } => Err(held(&nodes[from])),
            Step::Put { read_at } => {
                let found = read_at.and_then(|other| held(&nodes[other]));
                let (values, context) =
                    found.map(|record| record.siblings(KEY)).unwrap_or_default();
                read.extend(values);
                let context = VersionVector::from_context(&context, KEY);
                Ok(Update::Put { value: Some(number.to_string().into()), context })
            }
            Step::Delete => Ok(Update::Put { value: None, context: None }),
            Step::Add(by) => Ok(Update::Add(by)),
            Step::Increment => Ok(Update::Increment(1)),
        };
        let node = &mut nodes[*node];
        if let Some(record) =
            update.map_or_else(|pulled| pulled, |update| node.write(KEY, &update, None).ok())
        {
            node.merge(KEY.into(), &record, NodeSet::EMPTY, None);
            records.extend(held(node));
        }
    }
    (records, read)
}

proptest! {
    #[test]
    fn merging_is_commutative_associative_and_idempotent(
        conflicts in prop::sample::select(&["last-writer-wins", "siblings"][..]),
        steps in prop_oneof![steps(any_write()), steps(put()), steps((-3..4_i64).prop_map(Step::Add))],
        picks in prop::array::uniform3(any::<prop::sample::Index>()),
    ) {
        let (records, _) = records(&format!("conflicts={conflicts}"), &steps);
        prop_assume!(!records.is_empty());
        let [a, b, c] = picks.map(|pick| pick.get(&records));
        prop_assert_eq!(merge(a, b), merge(b, a));
        prop_assert_eq!(merge(&merge(a, b), c), merge(a, &merge(b, c)));
        prop_assert_eq!(merge(&merge(a, b), b), merge(a, b));
    }

    #[test]
    fn the_siblings_are_exactly_the_values_that_no_writer_had_read(steps in steps(put())) {
        let (records, read) = records("conflicts=siblings", &steps);
        let all = records.into_iter().reduce(|all, record| merge(&all, &record));
        let remaining: BTreeSet<_> = all.iter().flat_map(|all| all.siblings(KEY).0).collect();
        let puts = steps.iter().enumerate().filter(|(_, (.., step))| matches!(step, Step::Put { .. }));
        let written: BTreeSet<Arc<str>> = puts.map(|(number, _)| number.to_string().into()).collect();
        prop_assert_eq!(remaining, &written - &read);
    }

    #[test]
    fn a_counter_is_the_sum_of_all_additions(steps in steps((-9..9_i64).prop_map(Step::Add))) {
        let all = records("counters=crdt", &steps).0.into_iter().reduce(|all, record| merge(&all, &record));
        let sum: i64 = steps.iter().map(|(.., step)| if let Step::Add(by) = step { *by } else { 0 }).sum();
        prop_assert_eq!(all.and_then(|all| all.value()).unwrap_or("0".into()), sum.to_string().into());
    }
}

#[test]
fn with_arrival_two_leaders_swap_their_values_and_then_come_to_rest() {
    let put = Step::Put { read_at: None };
    let (records, _) = records("conflicts=arrival", &[(0, 0, put.clone()), (1, 0, put)]);
    let (first, second) = (merge(&records[0], &records[1]), merge(&records[1], &records[0]));
    assert_eq!((first.value(), second.value()), (Some("1".into()), Some("0".into())));
    assert_eq!(merge(&first, &second), first);
}

#[test]
fn with_siblings_a_write_wins_over_a_concurrent_delete_with_a_later_timestamp() {
    let put = Step::Put { read_at: Some(0) };
    let steps =
        [(0, 0, put.clone()), (1, 0, Step::Pull { from: 0 }), (0, 1, put), (1, 3, Step::Delete)];
    for (conflicts, expected) in [("siblings", Some("2".into())), ("last-writer-wins", None)] {
        let (records, _) = records(&format!("conflicts={conflicts}"), &steps);
        assert_eq!(merge(&records[2], &records[3]).value(), expected);
    }
}
