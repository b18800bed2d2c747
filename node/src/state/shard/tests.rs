//! Tests for the parts of a group's state that the simulation doesn't reach or doesn't measure.

use std::sync::Arc;

use super::*;
use crate::state::State;

const FULL: Answer = Answer::Refused(Refusal::QuotaExceeded);

/// One group in a store where g1 owns the keys before `m`, and g2 the rest.
fn shard(group: u8) -> Shard {
    Shard::new(GroupId(group), Partitioning::Range, ShardMap::new(&["m".into()], 2), true)
}

fn range(start: &str, end: &str) -> Range {
    Range { start: start.into(), end: Some(end.into()) }
}

fn first_group() -> State {
    let mut state = State::default();
    state.set_shard(shard(0));
    state
}

fn apply(state: &mut State, command: Command) -> Answer {
    state.apply(state.applied() + 1, command.into())
}

fn control(command: ShardCommand) -> Command {
    Command::Shard(Box::new(command))
}

fn id(number: u64) -> TransactionId {
    TransactionId { coordinator: 1, number }
}

fn lock_list(number: u64) -> Command {
    let listing = Listing { prefix: "a".into(), ranges: vec![range("a", "b")] };
    let scope = Scope { listing: Some(listing), ..Scope::default() };
    control(ShardCommand::Prepare { id: id(number), anchor: GroupId(0), scope })
}

fn put() -> Command {
    Command::Put { key: "a1".into(), value: "v".into() }
}

#[test]
fn a_refused_writer_goes_before_later_readers_until_it_returns_or_expires() {
    for returns in [true, false] {
        let mut state = first_group();
        assert_eq!(apply(&mut state, lock_list(1)), Answer::Entries(Vec::new()));
        assert_eq!(apply(&mut state, put()), BUSY);
        assert_eq!(apply(&mut state, lock_list(2)), BUSY);
        apply(&mut state, control(ShardCommand::Abort { id: id(1) }));
        assert_eq!(apply(&mut state, lock_list(3)), BUSY);

        let end = if returns { put() } else { control(ShardCommand::ExpireWaiting { upto: 2 }) };
        assert_eq!(apply(&mut state, end), Answer::Written);
        assert!(matches!(apply(&mut state, lock_list(4)), Answer::Entries(_)));
    }
}

#[test]
fn a_list_is_refused_only_if_a_part_of_its_own_prefix_is_frozen_or_elsewhere() {
    let mut state = first_group();
    let start = ShardCommand::Move { range: range("b", "c"), to: GroupId(1), freezes: true };
    apply(&mut state, control(start));
    let list = |prefix: &str| state.read(&Query::List { prefix: prefix.into() }).unwrap();

    assert_eq!(list("a"), Answer::Entries(Vec::new()));
    assert_eq!(list("b7"), BUSY);
    assert!(matches!(list(""), Answer::Owner(placement) if placement.group == GroupId(1)));
}

#[test]
fn a_full_target_refuses_a_move_for_good_and_the_source_serves_the_range_again() {
    let mut source = shard(0);
    let mut target = shard(1);
    let mut copied = Values::default();
    let start = ShardCommand::Move { range: range("a", "b"), to: GroupId(1), freezes: true };
    let install = |key: &str, is_last| ShardCommand::Install {
        source: GroupId(0),
        number: 1,
        range: range("a", "b"),
        entries: vec![(Arc::from(key), Arc::from("v"))],
        is_last,
    };
    assert_eq!(source.carry_out(&mut Values::default(), 1, start.clone(), false), BUSY);

    assert_eq!(target.carry_out(&mut copied, 1, install("a1", false), false), Answer::Written);
    assert_eq!(target.carry_out(&mut copied, 2, install("a2", true), true), FULL);
    // A late chunk must not complete the move, even if there is room by then.
    assert_eq!(target.carry_out(&mut copied, 3, install("a2", true), false), FULL);
    assert_eq!(copied.len(), 0);
    assert_eq!(target.map().owner("a1"), GroupId(0));

    source.carry_out(&mut Values::default(), 2, ShardCommand::Cancel { number: 1 }, false);
    assert_eq!(source.refuse_command(3, &put()), None);
    assert_eq!(source.carry_out(&mut Values::default(), 4, start, false), FULL);
    assert_eq!(source.moving(), None);
}
