//! Tests the API the way a user would call it, on small histories and on random ones.

use rand::RngExt;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests::cases;

use crate::{
    AnomalyKind, Invocation, Level, Model, NondeterministicModel, Recorder, Request, Response,
    Verdict, check, check_while,
};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Input {
    Get,
    Put(u32),
    Increment,
}

/// A register in which every call returns the resulting value.
struct Register;

impl Model for Register {
    type State = u32;
    type Input = Input;
    type Output = u32;

    fn initial(&self) -> u32 {
        0
    }

    fn step(&self, state: &u32, input: &Input, output: Option<&u32>) -> Option<u32> {
        let next = match input {
            Input::Get => *state,
            Input::Put(value) => *value,
            Input::Increment => state + 1,
        };
        output.is_none_or(|output| *output == next).then_some(next)
    }
}

/// Records 200 overlapping calls from five clients. The first read at or after call number `stale`
/// returns a much older value.
fn overlapping(stream: &mut Stream, update: fn(u32) -> Input, stale: u32) -> Recorder<Input, u32> {
    let recorder = Recorder::new();
    let mut open: [Option<(Invocation<Input, u32>, u32)>; 5] = Default::default();
    let mut values = vec![0];
    let mut stale = Some(stale);

    for number in 0..200 {
        let client = number % 5;
        if let Some((invocation, output)) = open[client as usize].take() {
            invocation.ok(output);
        }

        let input = if stream.random_bool(0.5) { Input::Get } else { update(1000 + number) };
        let mut output = Model::step(&Register, &values[values.len() - 1], &input, None).unwrap();
        if input != Input::Get {
            values.push(output);
        } else if stale.take_if(|stale| number >= *stale).is_some() {
            output = values[values.len() - stream.random_range(12..20)];
        }
        open[client as usize] = Some((recorder.invoke(client, input), output));
    }
    recorder
}

#[test]
fn one_stale_read_among_200_calls_is_shown_in_at_most_ten() {
    let mut stream = Seed(48).stream("stale");
    for _ in 0..cases(100) {
        for update in [Input::Put, |_| Input::Increment] {
            check(&Register, &overlapping(&mut stream, update, u32::MAX)).assert_ok();

            let stale = stream.random_range(100..170);
            let report = check(&Register, &overlapping(&mut stream, update, stale)).to_string();
            let shown = report.lines().filter(|line| line.contains(" events ")).count();
            assert!(report.starts_with("FAIL") && (2..=10).contains(&shown), "{report}");
        }
    }
}

#[test]
fn a_stale_read_is_shown_with_the_write_that_it_saw_and_one_that_it_missed() {
    let recorder = overlapping(&mut Seed(1).stream("stale"), Input::Put, 150);
    insta::assert_snapshot!(check(&Register, &recorder), @r#"
    FAIL  not linearizable: no order explains the 200 calls

    non-linearizable: no order of the operations explains every response

      events 231-240  c2  Put(1117) -> 1117
      events 281-290  c2  Put(1142) -> 1142
    > events 297-306  c0  Get -> 1117

    Earlier calls are left out; they can lead to the state 1119.
    c0's "Get -> 1117" is the first response that no order of all calls explains.
    In one order of all calls, the state is 1142 when this call begins.
    "#);
}

/// Each call pushes a number or pops one.
struct Queue;

impl Model for Queue {
    type State = Vec<u32>;
    type Input = Option<u32>;
    type Output = Option<u32>;

    fn initial(&self) -> Vec<u32> {
        Vec::new()
    }

    fn step(
        &self,
        queue: &Vec<u32>,
        push: &Option<u32>,
        popped: Option<&Option<u32>>,
    ) -> Option<Vec<u32>> {
        match push {
            Some(number) => Some([queue, &[*number][..]].concat()),
            None if popped.is_some_and(|popped| popped.as_ref() != queue.first()) => None,
            None => Some(queue.iter().skip(1).copied().collect()),
        }
    }
}

#[test]
fn a_counterexample_leads_to_the_state_that_the_history_had() {
    let recorder = Recorder::new();
    for number in [1, 3] {
        recorder.invoke(1, Some(number)).ok(None);
    }
    recorder.invoke(2, None).ok(Some(3));

    let report = check(&Queue, &recorder).to_string();
    assert!(report.contains("c1  Some(3)") && report.contains("the state is [1, 3]"), "{report}");
}

#[test]
fn a_search_ends_before_its_states_fill_the_memory() {
    let recorder = Recorder::new();
    for number in 0..12 {
        drop(recorder.invoke(number, Some(number)));
    }
    recorder.invoke(12, None).ok(Some(99));
    assert_eq!(check(&Queue, &recorder).verdict(), Verdict::Unknown);
}

#[test]
fn a_history_without_answers_does_not_pass() {
    let recorder = Recorder::new();
    assert_eq!(check(&Register, &recorder).verdict(), Verdict::Unknown);
    drop(recorder.invoke(1, Input::Put(1)));
    recorder.invoke(2, Input::Get).fail();
    assert_eq!(check(&Register, &recorder).verdict(), Verdict::Unknown);

    let recorder = Recorder::new();
    assert_eq!(check(&Level::SERIALIZABLE, &recorder).verdict(), Verdict::Unknown);
    drop(recorder.invoke(1, Request::read("x")));
    assert_eq!(check(&Level::LINEARIZABLE, &recorder).verdict(), Verdict::Unknown);
}

#[test]
fn a_dropped_call_may_take_effect_and_a_failed_one_may_not() {
    for (end, expected) in [(drop as fn(_), Verdict::Pass), (Invocation::fail, Verdict::Fail)] {
        let recorder = Recorder::new();
        end(recorder.invoke(1, Input::Put(1)));
        recorder.invoke(1, Input::Get).ok(0);
        recorder.invoke(1, Input::Get).ok(1);
        assert_eq!(check(&Register, &recorder).verdict(), expected);
    }
}

/// One register per key. An increment may be applied twice.
struct AtLeastOnce;

impl NondeterministicModel for AtLeastOnce {
    type State = u32;
    type Input = (Option<char>, Input);
    type Output = Option<u32>;

    fn initial(&self) -> Vec<u32> {
        vec![0]
    }

    fn step(
        &self,
        state: &u32,
        (_, input): &Self::Input,
        output: Option<&Option<u32>>,
    ) -> Vec<u32> {
        match (input, output) {
            (Input::Increment, _) => vec![state + 1, state + 2],
            (_, Some(Some(read))) if read != state => Vec::new(),
            _ => vec![*state],
        }
    }

    fn partition(&self, (key, _): &Self::Input) -> Option<String> {
        key.map(String::from)
    }
}

#[test]
fn a_model_may_be_nondeterministic_and_partitioned() {
    let recorder = Recorder::new();
    for (key, read) in [(Some('a'), 1), (Some('b'), 2)] {
        recorder.invoke(1, (key, Input::Increment)).ok(None);
        recorder.invoke(1, (key, Input::Get)).ok(Some(read));
    }
    check(&AtLeastOnce, &recorder).assert_ok();

    assert_eq!(check_while(&AtLeastOnce, &recorder, || false).verdict(), Verdict::Unknown);

    recorder.invoke(1, (Some('a'), Input::Get)).ok(Some(2));
    assert_eq!(check(&AtLeastOnce, &recorder).verdict(), Verdict::Fail);

    recorder.invoke(1, (None, Input::Get)).ok(None);
    assert_eq!(check(&AtLeastOnce, &recorder).verdict(), Verdict::Unknown);
}

#[test]
fn a_search_ends_when_the_caller_says_so() {
    let recorder = Recorder::new();
    let open: Vec<_> = (1..=40).map(|value| recorder.invoke(value, Input::Put(value))).collect();
    for (value, invocation) in (1..).zip(open) {
        invocation.ok(value);
    }
    recorder.invoke(0, Input::Get).ok(0);

    let report = check_while(&Register, &recorder, || false).to_string();
    assert!(report.starts_with("UNDECIDED") && report.contains("it ran out of time"), "{report}");
}

#[test]
fn a_write_skew_breaks_only_serializability() {
    let recorder = Recorder::new();
    let skew =
        |read, write| Request::Transaction(vec![Request::read(read), Request::write(write, 1)]);
    for invocation in [recorder.invoke(1, skew("x", "y")), recorder.invoke(2, skew("y", "x"))] {
        invocation.ok(Response::Transaction(vec![Response::Value(None), Response::Done]));
    }

    check(&Level::SNAPSHOT_ISOLATION, &recorder).assert_ok();
    insta::assert_snapshot!(check(&Level::SERIALIZABLE, &recorder), @r#"
    FAIL  not serializable: 1 g2

    g2: a cycle of transactions in which several missed a write of another

      events 1-3  c1  read x -> absent, write y=1
    > events 2-4  c2  read y -> absent, write x=1

    T1: c1 read x=absent, wrote y=1, acknowledged at 0.003 s.
    T2: c2 read y=absent, wrote x=1, acknowledged at 0.004 s.
    T1 must come before T2, because T1 found x absent, and T2 wrote x=1.
    T2 must come before T1, because T2 found y absent, and T1 wrote y=1: a contradiction.
    (Times stand for event numbers: event 12 is at 0.012 s.)
    "#);
}

#[test]
fn a_final_read_shows_a_lost_write_of_every_data_type() {
    let key = || "x".to_string();
    let none = || Response::Elements(Vec::new());
    let cases = [
        (Request::write("x", 1), Request::read("x"), Response::Value(None)),
        (Request::append("x", 1), Request::read_list("x"), none()),
        (Request::Insert { key: key(), value: 1 }, Request::ReadSet { key: key() }, none()),
        (Request::Increment { key: key() }, Request::read("x"), Response::Value(Some(0))),
    ];

    for (write, read, response) in cases {
        let is_counter = matches!(write, Request::Increment { .. });
        let recorder = Recorder::new();
        recorder.invoke(1, write).ok(Response::Done);
        recorder.invoke_final(2, read).ok(response);

        assert_eq!(check(&Level::LINEARIZABLE, &recorder).verdict(), Verdict::Fail);
        for level in [Level::SEQUENTIAL, Level::READ_COMMITTED, Level::EVENTUAL] {
            let report = check(&level, &recorder);
            if is_counter && level != Level::EVENTUAL {
                assert!(report.to_string().starts_with("UNDECIDED  no checker"), "{report}");
            } else {
                assert_eq!(report.anomaly(), Some(AnomalyKind::LostWrite), "{report}");
            }
        }
    }
}

#[test]
fn a_session_continues_after_a_timeout() {
    for (last, expected) in [(Some(2), Verdict::Pass), (None, Verdict::Fail)] {
        let recorder = Recorder::new();
        recorder.invoke(1, Request::write("x", 1)).ok(Response::Done);
        drop(recorder.invoke(1, Request::write("x", 2)));
        recorder.invoke(1, Request::read("x")).ok(Response::Value(Some(1)));
        recorder.invoke(1, Request::read("x")).ok(Response::Value(last));
        assert_eq!(check(&Level::SEQUENTIAL, &recorder).verdict(), expected);
    }
}

#[test]
fn mistakes_in_recording_are_explained() {
    let overlapping = Recorder::new();
    for invocation in [1, 2].map(|value| overlapping.invoke(1, Request::write("x", value))) {
        invocation.ok(Response::Done);
    }

    let mixed = Recorder::new();
    mixed.invoke(1, Request::write("x", 1)).ok(Response::Done);
    mixed.invoke(1, Request::append("y", 1)).ok(Response::Done);

    let unfit = Recorder::new();
    unfit.invoke(1, Request::read("x")).ok(Response::Done);

    let reports = [overlapping, mixed, unfit]
        .map(|recorder| check(&Level::SEQUENTIAL, &recorder).to_string());
    insta::assert_snapshot!(reports.join("\n"), @r#"
    UNDECIDED  sequential needs the order of each client's calls, but c1 has two open at event 2; give each task a separate client number
    UNDECIDED  expected one data type, got Write { key: "x", value: 1 } and Append { key: "y", value: 1 }; use a recorder for each
    UNDECIDED  the call at event 1: Done is not a valid response to Read { key: "x" }
    "#);
}
